//! The course of a drill as a picture: faults, leaders and terms, writes and latencies over time. PURE.
//!
//! Times are shares of the width and texts keep their size, so the same picture fits a phone and a wide screen.
//!
//! Kept true: text from a cluster or a file is only text; the size is bounded by what a report holds.
//! Not here: colours (`page.css`), the page around it (`html.rs`).

use std::fmt::Write as _;

use super::DrillReport;
use crate::drill::ledger::{LoadCurve, LoadSlot};
use crate::util::text::{escape_markup, safe};
use crate::util::units::duration;

/// Heights of the rows, in pixels, from the top.
const FAULTS_Y: u32 = 16;
const LEADERS_Y: u32 = 56;
const WRITES_Y: u32 = 108;
const LATENCY_Y: u32 = 204;
const PLOT_HEIGHT: u32 = 60;
const SPAN_HEIGHT: u32 = 24;

/// A text needs so much of the width, in percent.
const TEXT_ROOM: f64 = 5.0;
const BOTTOM_Y: u32 = LATENCY_Y + PLOT_HEIGHT;
const HEIGHT: u32 = BOTTOM_Y + 24;

/// Seconds between two marks of the time axis.
const MARKS_S: [u64; 9] = [1, 2, 5, 10, 20, 30, 60, 120, 300];

/// The most marks: more do not fit on a phone.
const MARKS_MAX: u64 = 7;

/// As many colours as the style sheet has.
const COLORS: usize = 6;

/// Latencies are drawn from here on, in microseconds.
const LATENCY_FROM_US: u64 = 1_000;

struct Chart {
    whole_us: u64,
    svg: String,
}

// Writing to a string cannot fail: what `write!` gives is of no interest here.

impl Chart {
    /// Where a moment is, in percent of the width.
    fn x(&self, at_us: u64) -> f64 {
        at_us.min(self.whole_us) as f64 * 100.0 / self.whole_us.max(1) as f64
    }

    /// A text that ends where its room does; all of it is shown to whoever points at it.
    fn text_within(&mut self, from: f64, to: f64, y: u32, text: &str) {
        let (text, width) = (escape_markup(&safe(text)), (to - from).max(0.0));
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
        for (place, step) in report.steps.iter().enumerate() {
            let (from, to) = (self.x(step.at_us), self.x(step.at_us + step.lasted_us));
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
            // The text may go on where nothing follows.
            let room = report.steps.get(place + 1).map_or(100.0, |next| self.x(next.at_us));
            self.text_within(from, room, FAULTS_Y, &step.faults.join("; "));
        }
    }

    fn leaders(&mut self, report: &DrillReport) {
        self.title(LEADERS_Y, "Leader and term", "");
        let mut known: Vec<&str> = Vec::new();
        for (place, change) in report.leaders.iter().enumerate() {
            let until_us = report.leaders.get(place + 1).map_or(self.whole_us, |next| next.at_us);
            let (from, to) = (self.x(change.at_us), self.x(until_us));
            let (class, text) = match &change.leader {
                Some(leader) => {
                    let number = known.iter().position(|one| one == leader).unwrap_or(known.len());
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
            if to - from >= TEXT_ROOM {
                self.text_within(from, to, LEADERS_Y, &text);
            }
        }
    }

    /// Opens a plot in which a slot is one wide and 100 is the whole height. The last slot may not be over.
    fn plot(&mut self, y: u32, load: &LoadCurve) {
        let width = self.whole_us as f64 / load.every_us.max(1) as f64;
        let _ = write!(
            self.svg,
            "<svg x=\"0\" y=\"{y}\" width=\"100%\" height=\"{PLOT_HEIGHT}\" viewBox=\"0 0 {width:.2} 100\" \
             preserveAspectRatio=\"none\">"
        );
    }

    fn writes(&mut self, load: &LoadCurve) {
        let per_second = |count: u64| count * 1_000_000 / load.every_us.max(1);
        let most = load.slots.iter().map(|slot| slot.writes.max(slot.failed)).max().unwrap_or(0).max(1);
        self.title(WRITES_Y, "Writes per second (failed: red)", &format!("up to {}", per_second(most)));
        self.plot(WRITES_Y, load);
        for (class, of) in
            [("writes", (|slot| slot.writes) as fn(&LoadSlot) -> u64), ("failed", |slot: &LoadSlot| slot.failed)]
        {
            let mut path = String::from("M0 100");
            for (slot, place) in load.slots.iter().zip(1..) {
                let _ = write!(path, "V{:.1}H{place}", 100.0 - of(slot) as f64 * 100.0 / most as f64);
            }
            let _ = write!(self.svg, "<path class=\"{class}\" d=\"{path}V100Z\"/>");
        }
        self.svg.push_str("</svg>");
    }

    /// Latencies on a scale on which each line is ten times the one below.
    fn latencies(&mut self, load: &LoadCurve) {
        self.title(LATENCY_Y - 8, "Latency, 99th percentile", "");
        let most_us = load.slots.iter().filter_map(|slot| slot.p99_us).max().unwrap_or(0);
        let mut lines = vec![LATENCY_FROM_US * 10];
        while lines[lines.len() - 1] < most_us {
            lines.push(lines[lines.len() - 1] * 10);
        }
        let tens = lines.len() as f64;
        let share = |us: u64| (us.max(LATENCY_FROM_US) as f64 / LATENCY_FROM_US as f64).log10() / tens;
        for us in &lines {
            let y = f64::from(BOTTOM_Y) - share(*us) * f64::from(PLOT_HEIGHT);
            let _ = write!(self.svg, "<line class=\"rule\" x1=\"0\" x2=\"100%\" y1=\"{y:.1}\" y2=\"{y:.1}\"/>");
        }
        self.plot(LATENCY_Y, load);
        let (mut path, mut is_open) = (String::new(), false);
        for (slot, place) in load.slots.iter().zip(0..) {
            let Some(us) = slot.p99_us else {
                is_open = false;
                continue;
            };
            let y = 100.0 - share(us) * 100.0;
            let begin = if is_open { format!("V{y:.1}") } else { format!("M{place} {y:.1}") };
            let _ = write!(path, "{begin}H{}", place + 1);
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
        let seconds = self.whole_us / 1_000_000;
        let every_s = MARKS_S.into_iter().find(|every| seconds / every <= MARKS_MAX).unwrap_or(600);
        let y = BOTTOM_Y + 16;
        for at_s in (0..=seconds).step_by(every_s as usize) {
            let x = self.x(at_s * 1_000_000);
            // A text at the edge would be cut.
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

/// The picture of a drill; nothing where it did not begin.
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
    let mut chart = Chart { whole_us: report.took_us, svg };
    chart.faults(report);
    chart.leaders(report);
    chart.writes(&report.load);
    chart.latencies(&report.load);
    chart.axis();
    chart.svg + "</svg>"
}
