//! Formats durations, sizes, rates and counts for display.
//!
//! The corresponding parsers are in the `model` module.

use super::time::{ClusterTime, Span};

const MS: u64 = 1_000;
const SECOND: u64 = 1_000 * MS;
const MINUTE: u64 = 60 * SECOND;
const HOUR: u64 = 60 * MINUTE;

/// Formats a rounded duration: `250us`, `1.2ms`, `80ms`, `1.5s`, `12s`, `3m05s`, `2h04m`.
#[must_use]
pub fn duration(span: impl Span) -> String {
    let us = span.micros();
    match us {
        0 => String::from("0ms"),
        1..MS => format!("{us}us"),
        MS..10_000 if !us.is_multiple_of(MS) => format!("{:.1}ms", us as f64 / 1e3),
        MS..SECOND => format!("{}ms", us / MS),
        SECOND..10_000_000 if !us.is_multiple_of(SECOND) => format!("{:.1}s", us as f64 / 1e6),
        SECOND..MINUTE => format!("{}s", us / SECOND),
        MINUTE..HOUR => format!("{}m{:02}s", us / MINUTE, us / SECOND % 60),
        _ => format!("{}h{:02}m", us / HOUR, us / MINUTE % 60),
    }
}

/// Formats a duration losslessly, in the syntax that commands accept: `80ms`, `15m`, `1500us`.
#[must_use]
pub fn exact_duration(span: impl Span) -> String {
    let us = span.micros();
    match us {
        0 => "0ms".into(),
        us if us.is_multiple_of(MINUTE) && us > MINUTE => format!("{}m", us / MINUTE),
        us if us.is_multiple_of(SECOND) => format!("{}s", us / SECOND),
        us if us.is_multiple_of(MS) => format!("{}ms", us / MS),
        us => format!("{us}us"),
    }
}

/// Formats a duration rounded down to whole seconds: `0s`, `12s`, `3m05s`.
pub(crate) fn seconds(span: impl Span) -> String {
    let us = span.micros();
    if us < SECOND { String::from("0s") } else { duration(us / SECOND * SECOND) }
}

/// Formats an age in tenths of a second below ten seconds, and in whole seconds above that.
pub(crate) fn age(span: impl Span) -> String {
    let us = span.micros();
    if us < 10 * SECOND { format!("{:.1}s", us as f64 / 1e6) } else { seconds(us) }
}

/// Formats a measured latency with about three digits: `0.12ms`, `34.5ms`, `2.10s`.
#[must_use]
pub fn latency(span: impl Span) -> String {
    let us = span.micros();
    match us {
        0..10_000 => format!("{:.2}ms", us as f64 / 1e3),
        10_000..SECOND => format!("{:.1}ms", us as f64 / 1e3),
        _ => format!("{:.2}s", us as f64 / 1e6),
    }
}

/// Formats a cluster timestamp as `mm:ss.mmm`.
#[must_use]
pub fn clock(time: ClusterTime) -> String {
    format!("{}.{:03}", minutes(time.since_start()), time.as_millis() % 1_000)
}

/// Formats a time as minutes and seconds: `09:58`.
pub(crate) fn minutes(span: impl Span) -> String {
    let us = span.micros();
    format!("{:02}:{:02}", us / MINUTE, us / SECOND % 60)
}

/// Formats a size in binary units: `900 B`, `12.5 KiB`, `3.0 MiB`, `57.4 GiB`.
#[must_use]
pub fn size(bytes: u64) -> String {
    match bytes {
        0..1_024 => format!("{bytes} B"),
        1_024..1_048_576 => format!("{:.1} KiB", bytes as f64 / 1_024.0),
        1_048_576..1_073_741_824 => format!("{:.1} MiB", bytes as f64 / 1_048_576.0),
        _ => format!("{:.1} GiB", bytes as f64 / 1_073_741_824.0),
    }
}

/// Formats a size in the largest unit that divides it exactly: `64 KiB`, `1500 B`.
#[must_use]
pub fn exact_size(bytes: u64) -> String {
    let divides = |(_, shift): &(&str, u32)| bytes > 0 && bytes.trailing_zeros() >= *shift;
    let (unit, shift) = [("GiB", 30), ("MiB", 20), ("KiB", 10)].into_iter().find(divides).unwrap_or(("B", 0));
    format!("{} {unit}", bytes >> shift)
}

/// Formats a per-second rate in at most four columns: `0`, `9.8`, `120`, `1.2k`.
#[must_use]
pub fn rate(per_second: f32) -> String {
    let value = f64::from(per_second);
    if value >= 9_999.5 {
        format!("{:.0}k", value / 1e3)
    } else if value >= 999.5 {
        format!("{:.1}k", value / 1e3)
    } else if value >= 9.95 || value <= 0.0 {
        format!("{value:.0}")
    } else {
        format!("{value:.1}")
    }
}

/// Returns `done` as a percentage of `total`, rounded down, or 100 if `total` is zero.
pub(crate) fn percent(done: u64, total: u64) -> u64 {
    if total == 0 { 100 } else { (u128::from(done) * 100 / u128::from(total)) as u64 }
}

/// Formats a count with a singular or plural noun: `1 node`, `2 nodes`.
pub(crate) fn counted(count: usize, singular: &str, plural: &str) -> String {
    format!("{count} {}", if count == 1 { singular } else { plural })
}

/// Formats a number of safety checks: `8,412 checks`.
pub(crate) fn checks(count: u64) -> String {
    format!("{} {}", grouped(count), if count == 1 { "check" } else { "checks" })
}

/// Formats a number with thousands separators: `8,412`.
#[must_use]
pub fn grouped(number: u64) -> String {
    let digits = number.to_string();
    let mut text = String::new();
    for (position, digit) in digits.chars().enumerate() {
        if position > 0 && (digits.len() - position).is_multiple_of(3) {
            text.push(',');
        }
        text.push(digit);
    }
    text
}

/// Formats an optional value, using a dash for `None`.
pub(crate) fn or_dash(value: Option<impl ToString>) -> String {
    value.map_or_else(|| String::from("–"), |value| value.to_string())
}

/// Formats a count in at most five characters: `99999`, `123k`, `45M`.
pub(crate) fn short_count(count: u64) -> String {
    match count {
        0..100_000 => count.to_string(),
        100_000..10_000_000 => format!("{}k", count / 1_000),
        10_000_000..10_000_000_000 => format!("{}M", count / 1_000_000),
        _ => format!("{}G", count / 1_000_000_000),
    }
}
