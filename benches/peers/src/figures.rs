//! Summary statistics for rounds and latencies. An empty input gives `None`.

use hdrhistogram::Histogram;
use serde::Serialize;

/// The upper limit of the latency histogram.
const LATENCY_MAX_US: u64 = 3_600_000_000;

/// The minimum, median and maximum of a set of values.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(crate) struct Spread {
    pub(crate) min: f64,
    pub(crate) median: f64,
    pub(crate) max: f64,
}

impl Spread {
    pub(crate) fn of(figures: impl IntoIterator<Item = f64>) -> Option<Self> {
        let mut sorted: Vec<_> = figures.into_iter().collect();
        sorted.sort_by(f64::total_cmp);
        let min = *sorted.first()?;
        let max = *sorted.last()?;
        let middle = sorted.len() / 2;
        let median =
            if sorted.len() % 2 == 1 { sorted[middle] } else { f64::midpoint(sorted[middle - 1], sorted[middle]) };
        Some(Self { min, median, max })
    }
}

/// Returns `ours / theirs` for each round. Rounds with a missing value or a zero divisor are
/// skipped.
pub(crate) fn ratios(ours: &[(u64, f64)], theirs: &[(u64, f64)]) -> Vec<f64> {
    let other = |round| theirs.iter().find(|(of, figure)| *of == round && *figure > 0.0);
    ours.iter().filter_map(|(round, figure)| Some(figure / other(*round)?.1)).collect()
}

/// Latencies in microseconds, exact to three digits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
#[expect(clippy::struct_field_names, reason = "the suffix is the unit")]
pub(crate) struct Latencies {
    pub(crate) p50_us: u64,
    pub(crate) p99_us: u64,
    pub(crate) p999_us: u64,
    pub(crate) max_us: u64,
}

impl Latencies {
    pub(crate) fn of(all_us: impl IntoIterator<Item = u64>) -> Option<Self> {
        let mut histogram = Histogram::<u64>::new_with_bounds(1, LATENCY_MAX_US, 3).ok()?;
        for us in all_us {
            histogram.saturating_record(us.max(1));
        }
        let at = |percentile| histogram.value_at_percentile(percentile);
        let all = Self { p50_us: at(50.0), p99_us: at(99.0), p999_us: at(99.9), max_us: histogram.max() };
        (!histogram.is_empty()).then_some(all)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn median_is_middle_value_or_mean_of_the_two_middle_values() {
        assert_eq!(Spread::of([]), None);
        assert_eq!(Spread::of([9.0, 1.0, 2.0]), Some(Spread { min: 1.0, median: 2.0, max: 9.0 }));
        assert_eq!(Spread::of([4.0, 1.0, 2.0, 9.0]), Some(Spread { min: 1.0, median: 3.0, max: 9.0 }));
    }

    #[test]
    fn ratios_pair_values_from_the_same_round() {
        let ours = [(1, 10.0), (2, 30.0), (3, 50.0), (4, 8.0)];
        let theirs = [(3, 25.0), (1, 20.0), (4, 0.0)];
        assert_eq!(ratios(&ours, &theirs), [0.5, 2.0]);
    }

    #[test]
    fn latency_percentiles_are_accurate_to_one_part_in_a_thousand() {
        let latencies = Latencies::of(1..=100_000).expect("there are some");
        for (got, wanted) in [
            (latencies.p50_us, 50_000_u64),
            (latencies.p99_us, 99_000),
            (latencies.p999_us, 99_900),
            (latencies.max_us, 100_000),
        ] {
            assert!(got.abs_diff(wanted) <= wanted / 1_000, "{got} is not {wanted}");
        }
        assert_eq!(Latencies::of([]), None);
    }

    #[test]
    fn one_percent_of_slow_operations_raises_p999_but_not_p99() {
        let latencies = Latencies::of((0..1_000).map(|number| if number % 100 == 99 { 50_000 } else { 100 }));
        let latencies = latencies.expect("there are some");
        assert_eq!((latencies.p50_us, latencies.p99_us), (100, 100));
        assert!(latencies.p999_us >= 49_950, "{latencies:?}");
    }
}
