//! A latency histogram with fixed buckets, for export to monitoring systems.

/// The upper bounds of the buckets in microseconds, ranging from a fast disk sync to an election
/// that takes several terms.
const BOUNDS_US: [u64; 16] = [
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000,
    5_000_000, 10_000_000,
];

/// Sample counts per latency bucket. The last bucket has no upper bound.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Histogram {
    counts: [u64; BOUNDS_US.len() + 1],
    sum_us: u64,
}

#[cfg_attr(not(feature = "metrics"), allow(dead_code, reason = "only monitoring reads them"))]
impl Histogram {
    /// Adds a sample in microseconds.
    pub(crate) fn add(&mut self, us: u64) {
        self.counts[BOUNDS_US.partition_point(|recovery_timeout_us| *recovery_timeout_us < us)] += 1;
        self.sum_us = self.sum_us.saturating_add(us);
    }

    /// Sum of all samples in microseconds.
    #[must_use]
    pub(crate) const fn sum_us(&self) -> u64 {
        self.sum_us
    }

    /// Returns each bucket's upper bound in microseconds (`None` for the last) and its
    /// non-cumulative count.
    pub(crate) fn buckets(&self) -> impl Iterator<Item = (Option<u64>, u64)> {
        BOUNDS_US.into_iter().map(Some).chain([None]).zip(self.counts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn histogram_sample_goes_into_smallest_fitting_bucket() {
        let mut histogram = Histogram::default();
        for us in [0, 100, 101, 10_000_000, 10_000_001] {
            histogram.add(us);
        }
        let filled: Vec<_> = histogram.buckets().filter(|(_, count)| *count > 0).collect();
        assert_eq!(filled, [(Some(100), 2), (Some(250), 1), (Some(10_000_000), 1), (None, 1)]);
        assert_eq!(histogram.sum_us(), 20_000_202);
    }
}
