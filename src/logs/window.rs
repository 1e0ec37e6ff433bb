//! The part of the logs that `--since` and `--until` select.

use std::io;
use std::str::FromStr;
use std::time::UNIX_EPOCH;

use super::event::{DAY, SECOND};
use super::invalid;
use super::timestamp::{self, Timestamp};
use crate::model::values;

/// One end of a window.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Bound {
    Unix(i64),
    /// Microseconds since midnight in UTC, on the one day that the logs cover.
    TimeOfDay(i64),
}

fn parse_whole(text: &str) -> Option<i64> {
    for rest in ["", ":00", " 00:00:00"] {
        if let Some((time, "")) = timestamp::parse(&format!("{text}{rest}"))
            && time.has_year
        {
            return Some(time.us);
        }
    }
    None
}

impl FromStr for Bound {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim();
        if let Some(us) = parse_whole(text) {
            return Ok(Self::Unix(us));
        }
        if let Some(us) = parse_whole(&format!("1970-01-01 {text}")) {
            return Ok(Self::TimeOfDay(us.rem_euclid(DAY)));
        }
        let ago = match values::duration(text) {
            Ok(us) if !text.contains(':') => us,
            _ => return Err("expected a time in UTC, such as 14:05 or '2026-03-02 14:05:30', or an age such as 2h"),
        };
        let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64;
        Ok(Self::Unix(now.saturating_sub(ago).cast_signed()))
    }
}

impl Bound {
    /// Returns how long after this bound `time` is.
    fn distance_to(self, mut time: Timestamp) -> i64 {
        match self {
            Self::TimeOfDay(us) => time.us.rem_euclid(DAY) - us,
            Self::Unix(us) => {
                if !time.has_year {
                    time.assume_year(us + 183 * DAY);
                }
                time.us - us
            }
        }
    }

    /// Returns the Unix time of this bound, for logs that end at `end`.
    pub(super) const fn resolve(self, end: i64) -> i64 {
        match self {
            Self::Unix(us) => us,
            Self::TimeOfDay(us) => end - end.rem_euclid(DAY) + us,
        }
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Side {
    Before,
    #[default]
    Inside,
    After,
}

#[derive(Debug, Default)]
pub(crate) struct Window {
    pub(super) since: Option<Bound>,
    until: Option<Bound>,
    /// The time of the first line, and whether another is from a different day.
    first: Option<Timestamp>,
    spans_days: bool,
    has_lines: bool,
}

impl Window {
    pub(crate) fn new(since: Option<Bound>, until: Option<Bound>) -> Self {
        Self { since, until, ..Self::default() }
    }

    pub(super) const fn has_bounds(&self) -> bool {
        self.since.is_some() || self.until.is_some()
    }

    pub(super) fn place(&mut self, time: Timestamp) -> Side {
        if !self.has_bounds() {
            return Side::Inside;
        }
        let first = *self.first.get_or_insert(time);
        self.spans_days |= first.has_year == time.has_year && first.us / DAY != time.us / DAY;
        // The report prints whole seconds, so the last one is included.
        if self.until.is_some_and(|until| until.distance_to(time) >= SECOND) {
            return Side::After;
        }
        if self.since.is_some_and(|since| since.distance_to(time) < 0) {
            return Side::Before;
        }
        self.has_lines = true;
        Side::Inside
    }

    /// Fails if the bounds are ambiguous for the lines that were placed, or select none of them.
    pub(super) fn check(&self) -> io::Result<()> {
        if !self.has_bounds() {
            return Ok(());
        }
        if self.spans_days && [self.since, self.until].iter().any(|bound| matches!(bound, Some(Bound::TimeOfDay(_)))) {
            return Err(invalid(
                "these logs cover several days: add the date to the time, as in '2026-03-02 14:05'".into(),
            ));
        }
        if !self.has_lines {
            return Err(invalid(
                "no line has a time from --since to --until: check their order, and that they are in UTC".into(),
            ));
        }
        Ok(())
    }
}
