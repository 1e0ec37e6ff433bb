//! Parses command arguments such as durations, rates, percentages, nodes and links.
//!
//! Errors are sanitized, and show the input, the expected form and an example. Numbers are parsed
//! without floating point, so that a script behaves identically on every machine.

use std::fmt::Write as _;

use crate::raft::NodeId;
use crate::util::text::{Untrusted, nearest};

/// The longest accepted duration, which is one day.
pub const DURATION_MAX_US: u64 = 24 * 60 * 60 * 1_000_000;

/// The highest accepted rate per second.
pub const RATE_MAX: u32 = 1_000_000;

/// The highest accepted clock speed. The lowest is its reciprocal.
pub(crate) const PACE_MAX: u32 = 1_000;

/// An invalid argument, with a sanitized message.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct ValueError(pub String);

fn invalid(read: &str, expected: &str) -> ValueError {
    ValueError(format!("`{}` is {expected}", Untrusted::from(read).display_max(32)))
}

/// The first word of `text` and the rest, both without the white space around them.
pub(crate) fn split_first_word(text: &str) -> (&str, &str) {
    let text = text.trim();
    let cut = text.find(char::is_whitespace).and_then(|at| text.split_at_checked(at));
    cut.map_or((text, ""), |(word, rest)| (word, rest.trim_start()))
}

/// Returns the candidate that is closest to a misspelled `word`.
pub(crate) fn did_you_mean<'a>(word: &str, candidates: &[&'a str]) -> Option<&'a str> {
    nearest(word, candidates)
}

/// Parses a decimal number and multiplies it by `10^places`. Returns `None` if the number is
/// invalid, too precise or too large.
fn decimal(text: &str, places: u32) -> Option<u64> {
    let (whole, fraction) = text.split_once('.').unwrap_or((text, ""));
    let digits = |part: &str| part.bytes().all(|b| b.is_ascii_digit());
    if !digits(whole) || !digits(fraction) || (whole.is_empty() && fraction.is_empty()) {
        return None;
    }
    let fraction = fraction.trim_end_matches('0');
    let missing = places.checked_sub(u32::try_from(fraction.len()).ok()?)?;
    let number = |part: &str| if part.is_empty() { Some(0) } else { part.parse::<u64>().ok() };
    let scaled = number(whole)?.checked_mul(10_u64.checked_pow(places)?)?;
    scaled.checked_add(number(fraction)?.checked_mul(10_u64.pow(missing))?)
}

/// Splits `1.5 GiB rest` into its leading number, the unit after it, and the rest.
fn number_and_unit(text: &str) -> (&str, &str, &str) {
    let (number, rest) = text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len()));
    let rest = rest.trim_start();
    let (unit, rest) = rest.split_at(rest.find(|c: char| !c.is_alphabetic()).unwrap_or(rest.len()));
    (number, unit, rest.trim_start())
}

/// Parses a duration such as `1m30s` into microseconds. The units must be in descending order.
fn compound_duration(mut text: &str) -> Option<u64> {
    let mut sum = 0_u64;
    let mut previous = (u32::MAX, 0);
    loop {
        let (number, unit, rest) = number_and_unit(text);
        let (places, factor) = match unit {
            "us" | "µs" | "μs" => (0, 1),
            "ms" => (3, 1),
            "s" | "sec" => (6, 1),
            "m" | "min" => (6, 60),
            "h" => (6, 60 * 60),
            _ => return None,
        };
        if (places, factor) >= previous {
            return None;
        }
        sum = sum.checked_add(decimal(number, places)?.checked_mul(factor)?)?;
        if rest.is_empty() {
            return Some(sum);
        }
        text = rest;
        previous = (places, factor);
    }
}

/// Parses a displayed time such as `09:58` or `00:01.230` into microseconds.
fn clock_time(text: &str) -> Option<u64> {
    let (minutes, seconds) = text.split_once(':')?;
    let seconds_us = decimal(seconds, 6).filter(|us| *us < 60_000_000)?;
    decimal(minutes, 0)?.checked_mul(60_000_000)?.checked_add(seconds_us)
}

/// Parses a duration such as `80ms`, `3m05s` or `01:30` into microseconds, up to
/// [`DURATION_MAX_US`].
pub fn duration(word: &str) -> Result<u64, ValueError> {
    let lower = word.trim().to_lowercase();
    match compound_duration(&lower).or_else(|| clock_time(&lower)) {
        Some(us) if us <= DURATION_MAX_US => Ok(us),
        Some(_) => Err(invalid(word, "too long: at most 24h")),
        None if decimal(&lower, 6).is_some() => {
            Err(invalid(word, "a number without a unit: write us, ms, s, m or h after it, as in 80ms"))
        }
        None => Err(invalid(word, "not a duration: write 250us, 80ms, 1.5s or 2m")),
    }
}

/// Parses a rate such as `200/s`, from 1 to [`RATE_MAX`].
pub fn rate(word: &str) -> Result<u32, ValueError> {
    let number = word.strip_suffix("/s").or_else(|| word.strip_suffix("/S")).map(str::trim);
    let number = number.and_then(|number| {
        number.strip_suffix('k').map_or_else(|| decimal(number, 0), |thousands| decimal(thousands, 3))
    });
    match number {
        Some(0) => Err(invalid(word, "not a rate: write 1/s or more")),
        Some(number) => match u32::try_from(number) {
            Ok(rate) if rate <= RATE_MAX => Ok(rate),
            _ => Err(invalid(word, "too fast: at most 1000000/s")),
        },
        None => Err(invalid(word, "not a rate: write a whole number per second, as in 200/s")),
    }
}

/// Units of sizes, the largest first.
const SIZES: [(&str, u64); 5] =
    [("TB", 1_000_000_000_000), ("GB", 1_000_000_000), ("MB", 1_000_000), ("kB", 1_000), ("B", 1)];

const BINARY_SIZES: [(&str, u64); 4] = [("TiB", 1 << 40), ("GiB", 1 << 30), ("MiB", 1 << 20), ("KiB", 1 << 10)];

/// Parses a size such as `200MB` or `57.4 GiB` into bytes, rounding down.
pub fn size(word: &str) -> Result<u64, ValueError> {
    let read = || {
        let (number, unit, "") = number_and_unit(word.trim()) else { return None };
        let (_, bytes) = SIZES.iter().chain(&BINARY_SIZES).find(|(name, _)| name.eq_ignore_ascii_case(unit))?;
        let places = if number.contains('.') && *bytes > 1 { 6 } else { 0 };
        u64::try_from(u128::from(decimal(number, places)?) * u128::from(*bytes) / 10_u128.pow(places)).ok()
    };
    read().ok_or_else(|| invalid(word, "not a size: write a number and a unit, as in 200MB or 1.5GiB"))
}

/// Parses a bandwidth such as `100kB/s` into bytes per second.
pub(crate) fn bandwidth(word: &str) -> Result<u64, ValueError> {
    let read = word.to_ascii_lowercase().strip_suffix("/s").and_then(|bytes| size(bytes).ok());
    read.ok_or_else(|| {
        invalid(word, "not a bandwidth: write a whole number of bytes per second, as in 100kB/s, with B, kB, MB or GB")
    })
}

/// Formats a size in the syntax that [`size`] parses.
#[must_use]
pub fn print_size(bytes: u64) -> String {
    let fits = |(_, unit): &&(&str, u64)| bytes >= *unit && bytes.is_multiple_of(*unit);
    let (name, unit) = SIZES.iter().find(fits).copied().unwrap_or(("B", 1));
    format!("{}{name}", bytes / unit)
}

/// Parses a percentage such as `20%` or `0.5%` into parts per million.
pub(crate) fn percent(word: &str) -> Result<u32, ValueError> {
    let read = word.strip_suffix('%').and_then(|number| decimal(number.trim(), 4));
    match read.map(u32::try_from) {
        Some(Ok(ppm)) if ppm <= 1_000_000 => Ok(ppm),
        Some(_) => Err(invalid(word, "too high: at most 100%")),
        None => Err(invalid(word, "not a percentage: write 20% or 0.5%, with at most four decimals")),
    }
}

/// Parses a clock speed such as `1/10`, `0.5`, `2x` or `real` into a reduced (numerator,
/// denominator) pair, from 1/[`PACE_MAX`] to [`PACE_MAX`].
pub(crate) fn pace(word: &str) -> Result<(u32, u32), ValueError> {
    let lower = word.to_lowercase();
    if lower == "real" {
        return Ok((1, 1));
    }
    let number = lower.strip_suffix(['x', '×']).unwrap_or(&lower);
    let read = match number.split_once('/') {
        Some((numerator, denominator)) => {
            decimal(numerator, 0).zip(decimal(denominator, 0)).filter(|(_, denominator)| *denominator > 0)
        }
        None => decimal(number, 3).map(|thousandths| (thousandths, 1_000)),
    };
    let Some((numerator, denominator)) = read else {
        return Err(invalid(word, "not a pace: write 1/10, 0.5, 2 or real"));
    };
    if numerator == 0 {
        return Err(invalid(word, "not a pace: stop the clock with `stop`, or write 1/10, 0.5, 2 or real"));
    }
    let mut a = numerator;
    let mut b = denominator;
    while b > 0 {
        (a, b) = (b, a % b);
    }
    let numerator = numerator / a;
    let denominator = denominator / a;
    let max = u64::from(PACE_MAX);
    if numerator > denominator.saturating_mul(max) || denominator > numerator.saturating_mul(max) {
        return Err(invalid(word, "out of range: from 1/1000 to 1000"));
    }
    match (u32::try_from(numerator), u32::try_from(denominator)) {
        (Ok(numerator), Ok(denominator)) => Ok((numerator, denominator)),
        _ => Err(invalid(word, "too precise: write 1/10, 0.5, 2 or real")),
    }
}

/// Parses a node such as `n2` or `2`.
pub(crate) fn node(word: &str) -> Result<NodeId, ValueError> {
    if let Some(id) = crate::util::labels::find(word) {
        return Ok(NodeId(id));
    }
    word.parse().map_err(|_| invalid(word, "not a node: write n1 or 1, counting from 1"))
}

/// Parses a list of distinct nodes such as `1,2` or `n1,n2`, preserving the order.
pub(crate) fn nodes(word: &str) -> Result<Vec<NodeId>, ValueError> {
    let mut all = Vec::new();
    list(word, word, &mut all)?;
    Ok(all)
}

/// Parses partition groups such as `1,2/3,4,5`. Each node may appear only once.
pub(crate) fn groups(word: &str) -> Result<Vec<Vec<NodeId>>, ValueError> {
    let mut all = Vec::new();
    let mut group = |part| {
        let from = all.len();
        list(word, part, &mut all)?;
        Ok(all.iter().skip(from).copied().collect())
    };
    word.split('/').map(&mut group).collect()
}

/// Parses a link such as `n3>n2` into its sender and receiver.
pub(crate) fn link(word: &str) -> Result<(NodeId, NodeId), ValueError> {
    let Some((from, to)) = word.split_once('>') else {
        return Err(invalid(word, "not a link: write n3>n2, from the sender to the receiver"));
    };
    let from = node(from)?;
    let to = node(to)?;
    if from == to {
        return Err(invalid(word, "a link from a node to itself: write two nodes, as in n3>n2"));
    }
    Ok((from, to))
}

/// Appends the comma-separated nodes in `part` to `all`. Errors quote the whole argument, `word`.
fn list(word: &str, part: &str, all: &mut Vec<NodeId>) -> Result<(), ValueError> {
    for item in part.split(',').map(str::trim) {
        if item.is_empty() {
            return Err(invalid(word, "missing a node: write 1,2 or 1,2/3,4,5"));
        }
        let node = node(item)?;
        if all.contains(&node) {
            return Err(invalid(
                word,
                &format!("invalid because it names {node} twice: list each node once, as in 1,2/3,4,5"),
            ));
        }
        all.push(node);
    }
    Ok(())
}

/// Formats parts per million as a percentage such as `20%` or `0.5%`.
pub(crate) fn print_percent(per_million: u32) -> String {
    let mut text = format!("{}", per_million / 10_000);
    let rest = per_million % 10_000;
    if rest > 0 {
        let digits = format!("{rest:04}");
        // Writing to a string cannot fail.
        let _ = write!(text, ".{}", digits.trim_end_matches('0'));
    }
    text.push('%');
    text
}
