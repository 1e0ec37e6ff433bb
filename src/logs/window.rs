//! The part of the logs that `--since` and `--until` select.

use std::io;
use std::str::FromStr;
use std::time::UNIX_EPOCH;

use super::event::{DAY, SECOND};
use super::invalid;
use super::report::Time;
use super::timestamp::{self, Timestamp};
use crate::util::clock_time::ClockTime;
use crate::util::time::parse_go_duration;

/// One end of a window.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Bound {
    Unix(i64),
    /// Microseconds since midnight in UTC, on the one day that the logs cover.
    TimeOfDay(i64),
}

/// Parses a clock time, which may have the punctuation of a log: `2026/03/02 14:05:30,250`.
fn parse_clock_time(text: &str) -> Option<ClockTime> {
    ClockTime::parse(&text.replace('/', "-").replace(',', "."))
}

fn parse_age(text: &str) -> Option<i64> {
    let age = parse_go_duration(text.trim_start_matches('-').trim_end_matches(" ago"))?;
    age.as_micros().try_into().ok()
}

impl Bound {
    pub(super) fn parse(text: &str, now_us: i64) -> Option<Self> {
        let lower = text.trim().to_ascii_lowercase();
        let text = lower.trim_end_matches("utc").trim_end();
        for (word, days) in [("today", 0), ("yesterday", 1)] {
            if let Some(rest) = text.strip_prefix(word) {
                let time = parse_clock_time(if rest.is_empty() { "00:00" } else { rest })?;
                let midnight = now_us - now_us.rem_euclid(DAY) - days * DAY;
                return if time.has_date { None } else { Some(Self::Unix(midnight + time.unix_us)) };
            }
        }

        // A date alone stands for its midnight.
        let is_date = text.len() == "2026-03-02".len() && !text.contains(':');
        let with_time = if is_date { format!("{text} 00:00") } else { text.to_owned() };
        if let Some(ClockTime { unix_us, has_date }) = parse_clock_time(&with_time) {
            return Some(if has_date { Self::Unix(unix_us) } else { Self::TimeOfDay(unix_us.rem_euclid(DAY)) });
        }

        if text.trim_start_matches('@').bytes().all(|byte| byte.is_ascii_digit() || byte == b'.') {
            return timestamp::of_field(text.trim_start_matches('@')).map(|time| Self::Unix(time.us));
        }
        let age = if text == "now" { 0 } else { parse_age(text)? };
        Some(Self::Unix(now_us.saturating_sub(age).max(0)))
    }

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

impl FromStr for Bound {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        Self::parse(text, UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as i64)
            .ok_or("expected a time such as 14:05, '2026-03-02 14:05:30' or yesterday, or an age such as 2h")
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
    /// The times of the earliest and the latest line, and whether two are from different days.
    covered: Option<[Timestamp; 2]>,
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
        let [first, last] = self.covered.get_or_insert([time; 2]);
        if first.has_year == time.has_year {
            self.spans_days |= first.us / DAY != time.us / DAY;
            first.us = first.us.min(time.us);
            last.us = last.us.max(time.us);
        }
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
            let covered = match self.covered {
                Some([first, last]) if first.has_year => {
                    format!("the logs cover {} to {} UTC", Time(first.us), Time(last.us))
                }
                _ => "check their order, and that they are in UTC".to_owned(),
            };
            return Err(invalid(format!("no line has a time from --since to --until: {covered}")));
        }
        Ok(())
    }
}
