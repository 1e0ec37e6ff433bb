//! Draws a drill's faults, leaders, throughput and latency over time as an SVG chart.
//!
//! Horizontal positions are percentages and text has a fixed size, so the chart fits any screen
//! width. All text from a cluster or a file is escaped. The colors are defined in `page.css`.

use std::fmt::Write as _;

use super::DrillReport;
use crate::drill::verify::ledger::{LoadCurve, LoadSlot};
use crate::util::text::{escape_markup, safe};
use crate::util::units::duration;

/// The vertical position of the faults row, in pixels from the top.
const FAULTS_Y: u32 = 16;
const LEADERS_Y: u32 = 56;
const WRITES_Y: u32 = 108;
const LATENCY_Y: u32 = 204;
const PLOT_HEIGHT: u32 = 60;
const SPAN_HEIGHT: u32 = 24;

/// The minimum width for a label, as a percentage of the chart's width.
const MIN_LABEL_WIDTH: f64 = 5.0;
const BOTTOM_Y: u32 = LATENCY_Y + PLOT_HEIGHT;
const HEIGHT: u32 = BOTTOM_Y + 24;

/// The tick intervals to choose from for the time axis, in seconds.
const TICK_INTERVALS_S: [u64; 9] = [1, 2, 5, 10, 20, 30, 60, 120, 300];

/// The maximum number of tick intervals that fit on a phone screen.
const MAX_TICKS: u64 = 7;

/// The number of leader colors in the style sheet.
const COLORS: usize = 6;

/// The lower end of the latency axis.
const MIN_LATENCY_US: u64 = 1_000;

struct Chart {
    duration_us: u64,
    svg: String,
}

// The results of `write!` are ignored because writing to a `String` cannot fail.

impl Chart {
    /// Converts a time to a percentage of the chart's width.
    fn x(&self, at_us: u64) -> f64 {
        at_us.min(self.duration_us) as f64 * 100.0 / self.duration_us.max(1) as f64
    }

    /// Draws a label clipped to the range `from..to`, with the full text as a tooltip.
    fn clipped_label(&mut self, from: f64, to: f64, y: u32, text: &str) {
        let text = escape_markup(&safe(text));
        let width = (to - from).max(0.0);
        let _ = write!(
            self.svg,
            "<svg x=\"{from:.2}%\" y=\"{y}\" width=\"{width:.2}%\" height=\"{SPAN_HEIGHT}\"><title>{text}</title>\
             <text x=\"6\" y=\"16\">{text}</text></svg>"
        );
    }

    fn title(&mut self, y: u32, title: &str, scale: &str) {
        let y = y - 6;
        let _ = write!(self.svg, "<text class=\"title\" x=\"0\" y=\"{y}\">{title}</text>");
        let _ = write!(self.svg, "<text class=\"title\" x=\"100%\" y=\"{y}\" text-anchor=\"end\">{scale}</text>");
    }

    fn faults(&mut self, report: &DrillReport) {
        self.title(FAULTS_Y, "Faults", "");
        for (index, step) in report.steps.iter().enumerate() {
            let from = self.x(step.at_us);
            let to = self.x(step.at_us + step.duration_us);
            let width = to - from;
            let _ = write!(
                self.svg,
                "<rect class=\"band\" x=\"{from:.2}%\" y=\"{FAULTS_Y}\" width=\"{width:.2}%\" height=\"{}\"/>",
                BOTTOM_Y - FAULTS_Y
            );
            for x in [from, to] {
                let _ = write!(
                    self.svg,
                    "<line class=\"edge\" x1=\"{x:.2}%\" x2=\"{x:.2}%\" y1=\"{FAULTS_Y}\" y2=\"{BOTTOM_Y}\"/>"
                );
            }
            // The label may extend to the start of the next step.
            let label_end = report.steps.get(index + 1).map_or(100.0, |next| self.x(next.at_us));
            self.clipped_label(from, label_end, FAULTS_Y, &step.faults.join("; "));
        }
    }

    fn leaders(&mut self, report: &DrillReport) {
        self.title(LEADERS_Y, "Leader and term", "");
        let mut known: Vec<&str> = Vec::new();
        for (index, change) in report.leaders.iter().enumerate() {
            let until_us = report.leaders.get(index + 1).map_or(self.duration_us, |next| next.at_us);
            let from = self.x(change.at_us);
            let to = self.x(until_us);
            let (class, text) = match &change.leader {
                Some(leader) => {
                    let number = known.iter().position(|name| name == leader).unwrap_or(known.len());
                    if number == known.len() {
                        known.push(leader);
                    }
                    let term = change.term.map_or_else(String::new, |term| format!(", term {term}"));
                    (format!("span c{}", number % COLORS), format!("{leader}{term}"))
                }
                None => ("nobody".to_owned(), "none".to_owned()),
            };
            let width = to - from;
            let _ = write!(
                self.svg,
                "<rect class=\"{class}\" x=\"{from:.2}%\" y=\"{LEADERS_Y}\" width=\"{width:.2}%\" height=\"{SPAN_HEIGHT}\"/>"
            );
            if to - from >= MIN_LABEL_WIDTH {
                self.clipped_label(from, to, LEADERS_Y, &text);
            }
        }
    }

    /// Opens a nested SVG that is 100 units high, with one unit of width per time slot. The last
    /// slot may be partial.
    fn plot(&mut self, y: u32, load: &LoadCurve) {
        let width = self.duration_us as f64 / load.slot_us.max(1) as f64;
        let _ = write!(
            self.svg,
            "<svg x=\"0\" y=\"{y}\" width=\"100%\" height=\"{PLOT_HEIGHT}\" viewBox=\"0 0 {width:.2} 100\" \
             preserveAspectRatio=\"none\">"
        );
    }

    fn writes(&mut self, load: &LoadCurve) {
        let per_second = |count: u64| count * 1_000_000 / load.slot_us.max(1);
        let max = load.slots.iter().map(|slot| slot.writes.max(slot.failed)).max().unwrap_or(0).max(1);
        self.title(WRITES_Y, "Writes per second (failed: red)", &format!("up to {}", per_second(max)));
        self.plot(WRITES_Y, load);
        for (class, count) in
            [("writes", (|slot| slot.writes) as fn(&LoadSlot) -> u64), ("failed", |slot: &LoadSlot| slot.failed)]
        {
            let mut path = String::from("M0 100");
            for (slot, index) in load.slots.iter().zip(1..) {
                let _ = write!(path, "V{:.1}H{index}", 100.0 - count(slot) as f64 * 100.0 / max as f64);
            }
            let _ = write!(self.svg, "<path class=\"{class}\" d=\"{path}V100Z\"/>");
        }
        self.svg.push_str("</svg>");
    }

    /// Draws the latencies on a logarithmic scale.
    fn latencies(&mut self, load: &LoadCurve) {
        self.title(LATENCY_Y - 8, "Latency, 99th percentile", "");
        let max_us = load.slots.iter().filter_map(|slot| slot.p99_us).max().unwrap_or(0);
        let mut lines = vec![MIN_LATENCY_US * 10];
        while lines[lines.len() - 1] < max_us {
            lines.push(lines[lines.len() - 1] * 10);
        }
        let decades = lines.len() as f64;
        let share = |us: u64| (us.max(MIN_LATENCY_US) as f64 / MIN_LATENCY_US as f64).log10() / decades;
        for us in &lines {
            let y = f64::from(BOTTOM_Y) - share(*us) * f64::from(PLOT_HEIGHT);
            let _ = write!(self.svg, "<line class=\"rule\" x1=\"0\" x2=\"100%\" y1=\"{y:.1}\" y2=\"{y:.1}\"/>");
        }
        self.plot(LATENCY_Y, load);
        let mut path = String::new();
        let mut is_open = false;
        for (slot, index) in load.slots.iter().zip(0..) {
            let Some(us) = slot.p99_us else {
                is_open = false;
                continue;
            };
            let y = 100.0 - share(us) * 100.0;
            let begin = if is_open { format!("V{y:.1}") } else { format!("M{index} {y:.1}") };
            let _ = write!(path, "{begin}H{}", index + 1);
            is_open = true;
        }
        let _ = write!(self.svg, "<path class=\"latency\" d=\"{path}\"/></svg>");
        for us in &lines {
            let y = f64::from(BOTTOM_Y) - share(*us) * f64::from(PLOT_HEIGHT) + 4.0;
            let text = duration(*us);
            let _ = write!(self.svg, "<text class=\"scale\" x=\"0\" y=\"{y:.1}\">{text}</text>");
        }
    }

    fn axis(&mut self) {
        let seconds = self.duration_us / 1_000_000;
        let interval_s = TICK_INTERVALS_S.into_iter().find(|interval| seconds / interval <= MAX_TICKS).unwrap_or(600);
        let y = BOTTOM_Y + 16;
        for at_s in (0..=seconds).step_by(interval_s as usize) {
            let x = self.x(at_s * 1_000_000);
            // A centered label would be clipped at either edge.
            let anchor = if at_s == 0 {
                "start"
            } else if x > 95.0 {
                "end"
            } else {
                "middle"
            };
            let _ = write!(
                self.svg,
                "<text class=\"title\" x=\"{x:.2}%\" y=\"{y}\" text-anchor=\"{anchor}\">{at_s} s</text>"
            );
        }
        let _ = write!(self.svg, "<line class=\"rule\" x1=\"0\" x2=\"100%\" y1=\"{BOTTOM_Y}\" y2=\"{BOTTOM_Y}\"/>");
    }
}

/// Renders the chart, or returns an empty string if the drill never started.
#[must_use]
pub(super) fn svg(report: &DrillReport) -> String {
    if report.load.slots.is_empty() || report.leaders.is_empty() {
        return String::new();
    }
    let name = escape_markup(&safe(&report.name));
    let svg = format!(
        "<svg class=\"chart\" role=\"img\" height=\"{HEIGHT}\" aria-label=\"Faults, leaders, writes and latencies during \
         the drill {name}\">"
    );
    let mut chart = Chart { duration_us: report.duration_us, svg };
    chart.faults(report);
    chart.leaders(report);
    chart.writes(&report.load);
    chart.latencies(&report.load);
    chart.axis();
    chart.svg + "</svg>"
}
