//! The clock times that users type, as in `replay --at` and `logs --since`.

use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

const DAY_MS: i64 = 24 * 60 * 60 * 1_000;

/// A time of day, with or without a date.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ClockTime {
    /// A time without a date is on 1 January 1970 in its own zone.
    pub unix_us: i64,
    pub has_date: bool,
}

impl ClockTime {
    /// Parses RFC 3339 with an optional date, seconds and zone. The default zone is UTC, which the
    /// dashboard shows.
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let text = text.trim().to_ascii_uppercase().replace("UTC", "Z");
        let (date, rest) = match text.split_once(['T', ' ']) {
            Some((date, rest)) if !date.contains(':') => (Some(date), rest),
            _ => (None, text.as_str()),
        };
        let (time, zone) = rest.find(['Z', '+', '-']).map_or((rest, "Z"), |at| rest.split_at(at));

        // Fill in what RFC 3339 requires and people leave out.
        let day = date.unwrap_or("1970-01-01");
        let (hour, rest) = time.trim().split_once(':')?;
        let seconds = if rest.contains(':') { "" } else { ":00" };
        let zone = match zone.split_at_checked(3) {
            Some((hours, minutes)) => format!("{hours}:{:0>2}", minutes.trim_start_matches(':')),
            None => zone.to_owned(),
        };

        let at = OffsetDateTime::parse(&format!("{day}T{hour:0>2}:{rest}{seconds}{zone}"), &Rfc3339).ok()?;
        Some(Self { unix_us: (at.unix_timestamp_nanos() / 1_000).try_into().ok()?, has_date: date.is_some() })
    }

    /// Returns the Unix time in milliseconds. A time without a date is its last occurrence in the
    /// given span, or else the occurrence nearest to it.
    pub(crate) fn resolve(self, first_ms: u64, last_ms: u64) -> u64 {
        let unix_ms = self.unix_us / 1_000;
        let [first, last] = [first_ms, last_ms].map(u64::cast_signed);
        let before = last - (last - unix_ms).rem_euclid(DAY_MS);
        let nearest = if first - before > before + DAY_MS - last { before + DAY_MS } else { before };
        u64::try_from(if self.has_date { unix_ms } else { nearest }).unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clock_times_resolve_across_zones_and_midnight() {
        let at = |text| ClockTime::parse(text).unwrap().resolve(0, 0);
        let resolve = |text| Some(ClockTime::parse(text)?.resolve(at("2026-02-28 22:00"), at("2026-03-01 06:00")));
        for text in ["3:12", "03:12:00.000 UTC", "22:12-05", "2026-03-01T04:12+01:00", "2026-03-01 08:42:00 +0530"] {
            assert_eq!(resolve(text), Some(1_772_334_720_000), "{text}");
        }
        assert_eq!(resolve("23:00"), Some(at("2026-02-28 23:00")));
        assert_eq!(resolve("06:05"), Some(at("2026-03-01 06:05")));
        for text in ["", "90s", "00:01.230", "25:00", "2026-02-30 01:00", "03:12 CET", "03:12+é"] {
            assert_eq!(resolve(text), None, "{text}");
        }
    }
}
