//! The timeline panel, which shows terms, leaders, faults and writes in lanes along a time axis.
//!
//! Times are cluster time in microseconds, and are negative before the session began. The cursor is
//! always visible. Periods without data are left blank.

use super::event_log::EventLine;

/// The zoom levels, each as a duration in microseconds and a label.
pub const SPANS: [(u64, &str); 6] = [
    (5_000_000, "5 s"),
    (15_000_000, "15 s"),
    (60_000_000, "1 min"),
    (300_000_000, "5 min"),
    (900_000_000, "15 min"),
    (3_600_000_000, "1 h"),
];

/// The maximum number of timeline marks. A further mark replaces the oldest.
pub const MARKS_MAX: usize = 20;

/// The open timeline.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timeline {
    /// The zoom level, as an index into [`SPANS`].
    pub span: usize,
    /// The time under the cursor, or `None` to follow the present.
    pub at_us: Option<i64>,
}

impl Timeline {
    /// Opens with the shortest span that shows the whole session, up to five minutes.
    #[must_use]
    pub fn opened(now_us: u64, has_earlier_events: bool) -> Self {
        let is_too_short = |(us, _): &&(u64, &str)| *us < 300_000_000 && (has_earlier_events || *us < now_us);
        Self { span: SPANS.iter().take_while(is_too_short).count(), at_us: None }
    }

    /// Returns the visible duration, in microseconds.
    #[must_use]
    pub fn span_us(&self) -> i64 {
        SPANS.get(self.span).map_or(60_000_000, |(us, _)| us.cast_signed())
    }

    /// Returns the start and end of the visible period. The period ends now, unless that would put
    /// the cursor in its first quarter.
    #[must_use]
    pub fn window(&self, now_us: u64) -> (i64, i64) {
        let (span_us, now_us) = (self.span_us(), now_us.cast_signed());
        let to_us = self.at_us.map_or(now_us, |at_us| now_us.min(at_us + span_us / 4 * 3));
        (to_us - span_us, to_us)
    }

    /// Moves the cursor by `by_us`. On reaching the present, the timeline follows live data again.
    pub fn go(&mut self, by_us: i64, now_us: u64, oldest_us: i64) {
        let now_us = now_us.cast_signed();
        let at_us = self.at_us.unwrap_or(now_us).saturating_add(by_us).max(oldest_us);
        self.at_us = (at_us < now_us).then_some(at_us);
    }
}

/// Returns an event's cluster time, which is negative for events before this session.
#[must_use]
pub fn happened_us(line: &EventLine) -> i64 {
    if line.earlier { -line.at_us.cast_signed() } else { line.at_us.cast_signed() }
}
