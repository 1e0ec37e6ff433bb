//! Draws a drill's faults, probes, leaders, throughput and latency over time as an SVG chart.
//!
//! Horizontal positions are percentages and text has a fixed size, so the chart fits any screen
//! width. All text from a cluster or a file is escaped. The colors are defined in `page.css`.

use std::fmt::Write as _;
use std::time::Duration;

use super::DrillReport;
use super::measured::per_second;
use super::probe::{MAX_FAILURES, Period, ProbeReport};
use crate::drill::verify::ledger::{LoadCurve, LoadSlot};
use crate::util::text::{escape_markup, safe};
use crate::util::time::Span as _;
use crate::util::units::duration;

/// The vertical position of the faults row, in pixels from the top.
const FAULTS_Y: u32 = 16;
/// The vertical distances from a lane, and from a plot, to the next row.
const LANE_STEP: u32 = 48;
const PLOT_STEP: u32 = 96;
const PLOT_HEIGHT: u32 = 60;
const SPAN_HEIGHT: u32 = 24;

/// The minimum width for a label, as a percentage of the chart's width.
const MIN_LABEL_WIDTH: f64 = 5.0;

/// The tick intervals to choose from for the time axis, in seconds.
const TICK_INTERVALS_S: [u64; 9] = [1, 2, 5, 10, 20, 30, 60, 120, 300];

/// The maximum number of tick intervals that fit on a phone screen.
const MAX_TICKS: u64 = 7;

/// The number of leader colors in the style sheet.
const COLORS: usize = 6;

/// The lower end of the latency axis.
const MIN_LATENCY: Duration = Duration::from_millis(1);

/// Divides two spans. An empty `divisor` counts as a microsecond.
fn ratio(span: Duration, divisor: Duration) -> f64 {
    span.micros() as f64 / divisor.micros().max(1) as f64
}

struct Chart {
    duration: Duration,
    /// The vertical position of the time axis.
    bottom: u32,
    svg: String,
}

// The results of `write!` are ignored because writing to a `String` cannot fail.

impl Chart {
    /// Converts a time to a percentage of the chart's width.
    fn x(&self, at: Duration) -> f64 {
        at.min(self.duration).micros() as f64 * 100.0 / self.duration.micros().max(1) as f64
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
        let bottom = self.bottom;
        self.title(FAULTS_Y, "Faults", "");
        for (index, step) in report.steps.iter().enumerate() {
            let from = self.x(step.at);
            let to = self.x(step.at + step.duration);
            let width = to - from;
            let _ = write!(
                self.svg,
                "<rect class=\"band\" x=\"{from:.2}%\" y=\"{FAULTS_Y}\" width=\"{width:.2}%\" height=\"{}\"/>",
                bottom - FAULTS_Y
            );
            for x in [from, to] {
                let _ = write!(
                    self.svg,
                    "<line class=\"edge\" x1=\"{x:.2}%\" x2=\"{x:.2}%\" y1=\"{FAULTS_Y}\" y2=\"{bottom}\"/>"
                );
            }
            // The label may extend to the start of the next step.
            let label_end = report.steps.get(index + 1).map_or(100.0, |next| self.x(next.at));
            self.clipped_label(from, label_end, FAULTS_Y, &step.faults.join("; "));
        }
    }

    fn rectangle(&mut self, class: &str, period: Period, top: u32, height: u32) {
        let from = self.x(period.from);
        let width = self.x(period.to) - from;
        let _ = write!(
            self.svg,
            "<rect class=\"{class}\" x=\"{from:.2}%\" y=\"{top}\" width=\"{width:.2}%\" height=\"{height}\"/>"
        );
    }

    fn probe(&mut self, top: u32, probe: &ProbeReport) {
        self.title(top, &format!("Probe {} (failed: red)", escape_markup(&safe(&probe.name))), "");
        let Some(mut ran) = probe.ran else { return };
        // The list of failures may be cut short, and what follows it must not look healthy.
        if let Some(last) = probe.failures.get(MAX_FAILURES - 1) {
            ran.to = last.to;
        }
        self.rectangle("works", ran, top, SPAN_HEIGHT);
        for failure in &probe.failures {
            self.rectangle("failed", *failure, top, SPAN_HEIGHT);
        }
    }

    fn leaders(&mut self, top: u32, report: &DrillReport) {
        self.title(top, "Leader and term", "");
        let mut known: Vec<&str> = Vec::new();
        for (index, change) in report.leaders.iter().enumerate() {
            let until = report.leaders.get(index + 1).map_or(self.duration, |next| next.at);
            let from = self.x(change.at);
            let to = self.x(until);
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
            self.rectangle(&class, Period { from: change.at, to: until }, top, SPAN_HEIGHT);
            if to - from >= MIN_LABEL_WIDTH {
                self.clipped_label(from, to, top, &text);
            }
        }
    }

    /// Opens a nested SVG that is 100 units high, with one unit of width per time slot. The last
    /// slot may be partial.
    fn plot(&mut self, y: u32, load: &LoadCurve) {
        let width = ratio(self.duration, load.slot_length);
        let _ = write!(
            self.svg,
            "<svg x=\"0\" y=\"{y}\" width=\"100%\" height=\"{PLOT_HEIGHT}\" viewBox=\"0 0 {width:.2} 100\" \
             preserveAspectRatio=\"none\">"
        );
    }

    fn writes(&mut self, top: u32, load: &LoadCurve) {
        let max = load.slots.iter().filter_map(|slot| slot.writes.max(slot.failed)).max().unwrap_or(0).max(1);
        self.title(top, "Writes per second (failed: red)", &format!("up to {}", per_second(max, load.slot_length)));
        self.plot(top, load);
        for (class, count) in [
            ("writes", (|slot| slot.writes) as fn(&LoadSlot) -> Option<u64>),
            ("failed", |slot: &LoadSlot| slot.failed),
        ] {
            let mut path = String::from("M0 100");
            for (slot, index) in load.slots.iter().zip(1..) {
                let _ = write!(path, "V{:.1}H{index}", 100.0 - count(slot).unwrap_or(0) as f64 * 100.0 / max as f64);
            }
            let _ = write!(self.svg, "<path class=\"{class}\" d=\"{path}V100Z\"/>");
        }
        self.svg.push_str("</svg>");
    }

    /// Draws the latencies on a logarithmic scale.
    fn latencies(&mut self, top: u32, load: &LoadCurve) {
        self.title(top - 8, "Latency, 99th percentile", "");
        let max = load.slots.iter().filter_map(|slot| slot.p99).max().unwrap_or_default();
        let mut lines = vec![MIN_LATENCY * 10];
        while lines[lines.len() - 1] < max {
            lines.push(lines[lines.len() - 1] * 10);
        }
        let decades = lines.len() as f64;
        let share = |latency: Duration| ratio(latency.max(MIN_LATENCY), MIN_LATENCY).log10() / decades;
        for line in &lines {
            let y = f64::from(self.bottom) - share(*line) * f64::from(PLOT_HEIGHT);
            let _ = write!(self.svg, "<line class=\"rule\" x1=\"0\" x2=\"100%\" y1=\"{y:.1}\" y2=\"{y:.1}\"/>");
        }
        self.plot(top, load);
        let mut path = String::new();
        let mut is_open = false;
        for (slot, index) in load.slots.iter().zip(0..) {
            let Some(latency) = slot.p99 else {
                is_open = false;
                continue;
            };
            let y = 100.0 - share(latency) * 100.0;
            let begin = if is_open { format!("V{y:.1}") } else { format!("M{index} {y:.1}") };
            let _ = write!(path, "{begin}H{}", index + 1);
            is_open = true;
        }
        let _ = write!(self.svg, "<path class=\"latency\" d=\"{path}\"/></svg>");
        for line in &lines {
            let y = f64::from(self.bottom) - share(*line) * f64::from(PLOT_HEIGHT) + 4.0;
            let text = duration(*line);
            let _ = write!(self.svg, "<text class=\"scale\" x=\"0\" y=\"{y:.1}\">{text}</text>");
        }
    }

    fn axis(&mut self) {
        let seconds = self.duration.as_secs();
        let interval_s = TICK_INTERVALS_S.into_iter().find(|interval| seconds / interval <= MAX_TICKS).unwrap_or(600);
        let bottom = self.bottom;
        let y = bottom + 16;
        for at_s in (0..=seconds).step_by(interval_s as usize) {
            let x = self.x(Duration::from_secs(at_s));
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
        let _ = write!(self.svg, "<line class=\"rule\" x1=\"0\" x2=\"100%\" y1=\"{bottom}\" y2=\"{bottom}\"/>");
    }
}

/// Renders the chart, or returns an empty string if the drill never started.
#[must_use]
pub(super) fn svg(report: &DrillReport) -> String {
    if report.load.slots.is_empty() || report.leaders.is_empty() {
        return String::new();
    }
    let name = escape_markup(&safe(&report.name));
    let leaders_y = FAULTS_Y + LANE_STEP * (report.probes.len() as u32 + 1);
    let bottom = leaders_y + if report.has_clients() { LANE_STEP + PLOT_STEP + PLOT_HEIGHT } else { SPAN_HEIGHT };
    let height = bottom + SPAN_HEIGHT;
    let svg =
        format!("<svg class=\"chart\" role=\"img\" height=\"{height}\" aria-label=\"The course of the drill {name}\">");
    let mut chart = Chart { duration: report.duration, bottom, svg };
    chart.faults(report);
    for (number, probe) in (1..).zip(&report.probes) {
        chart.probe(FAULTS_Y + number * LANE_STEP, probe);
    }
    chart.leaders(leaders_y, report);
    if report.has_clients() {
        chart.writes(leaders_y + LANE_STEP, &report.load);
        chart.latencies(leaders_y + LANE_STEP + PLOT_STEP, &report.load);
    }
    let top = FAULTS_Y + LANE_STEP;
    for spot in &report.blind_spots {
        chart.rectangle("blind", Period { from: spot.from, to: spot.to }, top, bottom - top);
        chart.clipped_label(chart.x(spot.from), chart.x(spot.to), top, "not observed");
    }
    chart.axis();
    chart.svg + "</svg>"
}
