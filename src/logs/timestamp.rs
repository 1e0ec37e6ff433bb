//! Parses the timestamps of servers and log collectors.

use time::{Date, Month, OffsetDateTime};

use super::event::{DAY, SECOND};

const MONTHS: [&str; 12] = ["Jan", "Feb", "Mar", "Apr", "May", "Jun", "Jul", "Aug", "Sep", "Oct", "Nov", "Dec"];

/// Stands in for a missing year. It is a leap year, so that every date is valid.
const PLACEHOLDER_YEAR: i64 = 1972;

#[derive(Clone, Copy, Debug)]
pub(super) struct Timestamp {
    /// Unix time. A time without a zone is taken as UTC.
    pub us: i64,
    pub has_year: bool,
    pub has_zone: bool,
    pub has_fraction: bool,
}

impl Timestamp {
    /// Compares two times. Without a year, December is before January.
    pub(super) fn is_before(self, other: Self) -> bool {
        let wraps = !self.has_year && !other.has_year && (self.us - other.us).abs() > 183 * DAY;
        (self.us < other.us) != wraps
    }

    /// Returns how far this time is ahead of another reading of the same moment, in the steps of time zones.
    pub(super) const fn zone_offset_from(self, other: Self) -> i64 {
        const STEP: i64 = 15 * 60 * SECOND;
        (self.us - other.us + STEP / 2).div_euclid(STEP) * STEP
    }

    /// Supplies the latest year that puts this time before `limit`.
    pub(super) fn assume_year(&mut self, limit: i64) {
        let year = civil(limit).year();
        let dates = (year - 4..=year).rev().filter_map(|year| civil(self.us).replace_year(year).ok());
        let mut times = dates.map(|date| date.unix_timestamp() * SECOND + self.us % SECOND);
        self.us = times.find(|us| *us <= limit).unwrap_or(self.us);
    }
}

fn civil(us: i64) -> OffsetDateTime {
    OffsetDateTime::from_unix_timestamp(us.div_euclid(SECOND)).unwrap_or(OffsetDateTime::UNIX_EPOCH)
}

struct Cursor<'a>(&'a str);

impl Cursor<'_> {
    #[inline]
    fn digits(&mut self, count: usize) -> Option<i64> {
        let (digits, rest) = self.0.split_at_checked(count)?;
        let value =
            digits.bytes().try_fold(0, |sum, byte| byte.is_ascii_digit().then(|| sum * 10 + i64::from(byte - b'0')))?;
        self.0 = rest;
        Some(value)
    }

    #[inline]
    fn skip(&mut self, any: &[u8]) -> Option<()> {
        let first = self.0.bytes().next()?;
        any.iter().find(|byte| **byte == first)?;
        self.0 = self.0.get(1..)?;
        Some(())
    }

    /// Reads `2026-12-28`, `2026/12/28`, syslog's `Dec 28` or klog's `I1228`.
    fn date(&mut self) -> Option<(Option<i64>, i64, i64)> {
        if let Some(year) = self.digits(4) {
            self.skip(b"-/")?;
            let month = self.digits(2)?;
            self.skip(b"-/")?;
            return Some((Some(year), month, self.digits(2)?));
        }
        if let [b'A'..=b'Z', b'a'..=b'z', _, b' ', ..] = self.0.as_bytes()
            && let Some((month, rest)) =
                (1..).zip(MONTHS).find_map(|(month, name)| Some((month, self.0.strip_prefix(name)?)))
        {
            self.0 = rest.trim_start();
            return Some((None, month, self.digits(2).or_else(|| self.digits(1))?));
        }
        self.skip(b"IWEF")?;
        Some((None, self.digits(2)?, self.digits(2)?))
    }

    fn fraction(&mut self) -> Option<i64> {
        self.skip(b".,")?;
        self.0.starts_with(|c: char| c.is_ascii_digit()).then(|| self.decimals())
    }

    /// Reads the digits of a fraction of a second, and returns it in microseconds.
    fn decimals(&mut self) -> i64 {
        let (digits, rest) = self.0.split_at(self.0.bytes().take_while(u8::is_ascii_digit).count());
        self.0 = rest;
        digits.bytes().zip([100_000, 10_000, 1_000, 100, 10, 1]).map(|(digit, us)| i64::from(digit - b'0') * us).sum()
    }

    /// Reads an offset from UTC, and returns it in seconds.
    fn zone(&mut self) -> Option<i64> {
        if self.skip(b"Z").is_some() {
            return Some(0);
        }
        self.skip(b" ");
        let sign = if self.0.starts_with('-') { -1 } else { 1 };
        self.skip(b"+-")?;
        let hours = self.digits(2)?;
        self.skip(b":");
        Some(sign * (hours * 60 + self.digits(2).unwrap_or(0)) * 60)
    }
}

/// Parses the timestamp at the start of `text`, and returns it with the remaining text.
#[inline]
pub(super) fn parse(text: &str) -> Option<(Timestamp, &str)> {
    // This is asked of many words, and few have a digit or a space as their fourth byte.
    if matches!(text.as_bytes().get(3)?, b'0'..=b'9' | b' ') { parse_fully(text) } else { None }
}

fn parse_fully(text: &str) -> Option<(Timestamp, &str)> {
    let mut cursor = Cursor(text);
    let (year, month, day) = cursor.date()?;
    let mut clock = [0; 3];
    for part in &mut clock {
        cursor.skip(b"T :")?;
        *part = cursor.digits(2)? as u8;
    }
    let (fraction, zone) = (cursor.fraction(), cursor.zone());
    let month = Month::try_from(month as u8).ok()?;
    let date = Date::from_calendar_date(year.unwrap_or(PLACEHOLDER_YEAR) as i32, month, day as u8).ok()?;
    let seconds = date.with_hms(clock[0], clock[1], clock[2]).ok()?.assume_utc().unix_timestamp();
    let us = (seconds - zone.unwrap_or(0)) * SECOND + fraction.unwrap_or(0);
    Some((
        Timestamp { us, has_year: year.is_some(), has_zone: zone.is_some(), has_fraction: fraction.is_some() },
        cursor.0,
    ))
}

/// Parses the value of a time field, which may also be Unix time in seconds or a finer unit.
pub(super) fn of_field(text: &str) -> Option<Timestamp> {
    parse(text).map(|(time, _)| time).or_else(|| {
        let mut cursor = Cursor(text);
        let seconds = cursor.digits(10)?;
        let has_fraction = !cursor.0.is_empty();
        let us = seconds * SECOND + cursor.fraction().unwrap_or_else(|| cursor.decimals());
        // hashicorp/raft has a field named `time` for durations.
        (1_000_000_000..2_500_000_000).contains(&seconds).then_some(Timestamp {
            us,
            has_year: true,
            has_zone: true,
            has_fraction,
        })
    })
}

/// Returns every timestamp in `text`.
#[cfg(test)]
pub(super) fn all(mut text: &str) -> impl Iterator<Item = Timestamp> {
    std::iter::from_fn(move || {
        let mut starts = text.bytes().enumerate().filter(|(_, byte)| matches!(byte, b'1' | b'2' | b'A'..=b'Z'));
        let (time, rest) = starts.find_map(|(start, _)| parse(text.get(start..)?))?;
        text = rest;
        Some(time)
    })
}
