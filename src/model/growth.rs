//! Measures the sustained growth of a member's database.

use std::collections::VecDeque;

const WINDOW_US: u64 = 3_600_000_000;
const SAMPLE_INTERVAL_US: u64 = 10_000_000;

/// Recent database sizes, as (time, bytes), oldest first.
#[derive(Debug, Default)]
pub(crate) struct Growth(VecDeque<(u64, u64)>);

impl Growth {
    pub(crate) fn add(&mut self, now_us: u64, bytes: u64) {
        // Larger samples predate a defragmentation, and would distort the growth rate.
        self.0.retain(|(at_us, size)| *size <= bytes && at_us + WINDOW_US > now_us);
        if self.0.back().is_none_or(|(at_us, _)| at_us + SAMPLE_INTERVAL_US <= now_us) {
            self.0.push_back((now_us, bytes));
        }
    }

    /// Returns the growth as (bytes, interval in microseconds). The slower half of the interval
    /// sets the rate, so that one burst of writes is not mistaken for a trend.
    pub(crate) fn sustained(&self, now_us: u64, bytes: u64) -> Option<(u64, u64)> {
        let (first_us, first) = self.0.front()?;
        let (_, middle) = self.0.iter().rfind(|(at_us, _)| *at_us <= first_us.midpoint(now_us))?;
        let slower = middle.saturating_sub(*first).min(bytes.saturating_sub(*middle));
        Some((slower.saturating_mul(2), now_us.saturating_sub(*first_us)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::DatabaseSize;

    fn seconds_to_quota(watched_seconds: u64, size_at: fn(u64) -> u64) -> Option<u64> {
        let mut growth = Growth::default();
        for second in 0..=watched_seconds {
            growth.add(second * 1_000_000, size_at(second));
        }
        let bytes = size_at(watched_seconds);
        let growth = growth.sustained(watched_seconds * 1_000_000, bytes);
        let database = DatabaseSize { bytes, in_use_bytes: None, quota_bytes: Some(10_000), growth };
        database.time_to_quota_us().map(|us| us / 1_000_000)
    }

    #[test]
    fn forecast_needs_ten_minutes_of_sustained_growth() {
        assert_eq!(seconds_to_quota(600, |second| second), Some(9_400));
        assert_eq!(seconds_to_quota(599, |second| second), None);
        assert_eq!(seconds_to_quota(900, |second| second.min(300)), None, "the growth has stopped");
        assert_eq!(seconds_to_quota(900, |second| second / 890 * 5_000), None, "one burst is no trend");
        assert_eq!(seconds_to_quota(900, |second| 100 + second % 800 - second / 800 * 50), None, "defragmented");
    }
}
