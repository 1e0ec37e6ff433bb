//! Measures the sustained growth of a member's database.

use std::collections::VecDeque;
use std::time::Duration;

use super::node_view::RecentGrowth;
use crate::util::time::RealTime;

const WINDOW: Duration = Duration::from_hours(1);
const SAMPLE_INTERVAL: Duration = Duration::from_secs(10);

/// Recent database sizes, as (time, bytes), oldest first.
#[derive(Debug, Default)]
pub(crate) struct Growth(VecDeque<(RealTime, u64)>);

impl Growth {
    pub(crate) fn add(&mut self, now: RealTime, bytes: u64) {
        // Larger samples predate a defragmentation, and would distort the growth rate.
        self.0.retain(|(at, size)| *size <= bytes && *at + WINDOW > now);
        if self.0.back().is_none_or(|(at, _)| *at + SAMPLE_INTERVAL <= now) {
            self.0.push_back((now, bytes));
        }
    }

    /// The slower half of the interval sets the rate, so that one burst of writes is not mistaken
    /// for a trend.
    pub(crate) fn sustained(&self, now: RealTime, bytes: u64) -> Option<RecentGrowth> {
        let (first_at, first) = self.0.front()?;
        let (_, middle) = self.0.iter().rfind(|(at, _)| *at <= first_at.midpoint(now))?;
        let slower = middle.saturating_sub(*first).min(bytes.saturating_sub(*middle));
        Some(RecentGrowth { bytes: slower.saturating_mul(2), within: now.since(*first_at) })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::DatabaseSize;

    fn seconds_to_quota(watched_seconds: u64, size_at: fn(u64) -> u64) -> Option<u64> {
        let mut growth = Growth::default();
        for second in 0..=watched_seconds {
            growth.add(RealTime::from_secs(second), size_at(second));
        }
        let bytes = size_at(watched_seconds);
        let growth = growth.sustained(RealTime::from_secs(watched_seconds), bytes);
        let database = DatabaseSize { bytes, in_use_bytes: None, quota_bytes: Some(10_000), growth };
        database.time_to_quota().map(|left| left.as_secs())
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
