//! Repeats a measurement, and summarizes its durations.

use std::fmt;
use std::time::Duration;

/// Returns whether the bench was started with `--test`, which only checks that it runs.
pub(crate) fn is_test() -> bool {
    std::env::args().any(|argument| argument == "--test")
}

/// Durations in ascending order.
pub(crate) struct Samples(Vec<Duration>);

impl Samples {
    /// Takes `count` samples, after a tenth as many to warm up.
    pub(crate) fn take(count: usize, mut measure: impl FnMut() -> Duration) -> Self {
        let count = if is_test() { 1 } else { count };
        for _ in 0..count / 10 {
            measure();
        }
        let mut times: Vec<_> = (0..count).map(|_| measure()).collect();
        times.sort_unstable();
        Self(times)
    }

    fn percentile(&self, percent: usize) -> Duration {
        self.0[self.0.len() * percent / 100]
    }

    /// Returns the median rate, if each sample processed this many items.
    pub(crate) fn per_second(&self, items: u64) -> f64 {
        items as f64 / self.percentile(50).as_secs_f64()
    }
}

impl fmt::Display for Samples {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "p50 {:.2?}, p99 {:.2?} of {} samples", self.percentile(50), self.percentile(99), self.0.len())
    }
}
