//! Turns the successive measurements of one source into figures, such as a counter into a rate.

use std::collections::{BTreeMap, VecDeque};

use super::reading::Measurement;
use crate::model::{Figure, Figures};

/// Rates and means cover at least this much time, once there are enough samples.
const WINDOW_US: u64 = 2_000_000;

/// The figures of one source, and the samples from which they are derived.
#[derive(Debug, Default)]
pub(super) struct Rates {
    samples: BTreeMap<Figure, VecDeque<(u64, Measurement)>>,
    pub(super) figures: Figures,
}

impl Rates {
    /// Replaces the figures with those of a new reading. Figures that it lacks become unknown.
    pub(super) fn update(&mut self, now_us: u64, measurements: impl IntoIterator<Item = (Figure, Measurement)>) {
        let mut before = std::mem::take(self);
        for (figure, measurement) in measurements {
            let mut samples = before.samples.remove(&figure).unwrap_or_default();
            // A counter falls when its process restarts.
            if samples.back().is_some_and(|(_, last)| totals(*last).1 > totals(measurement).1) {
                samples.clear();
            }
            while samples.get(1).is_some_and(|(at_us, _)| at_us + WINDOW_US <= now_us) {
                samples.pop_front();
            }
            let (sum, count) = totals(measurement);
            let oldest = samples.front().map(|(at_us, old)| (*at_us, totals(*old)));
            let mean = oldest.filter(|(_, old)| old.1 < count).map(|(_, old)| (sum - old.0) / (count - old.1));
            let value = match measurement {
                Measurement::Gauge(value) => Some(value),
                Measurement::Counter(_) => {
                    oldest.map(|(at_us, old)| (count - old.1) * 1e6 / now_us.saturating_sub(at_us) as f64)
                }
                Measurement::Mean { .. } => mean,
                Measurement::SparseMean { .. } => mean.or_else(|| before.figures.remove(&figure)).or(Some(sum / count)),
            };
            self.figures.extend(value.filter(|value| value.is_finite() && *value >= 0.0).map(|value| (figure, value)));
            samples.push_back((now_us, measurement));
            self.samples.insert(figure, samples);
        }
    }
}

/// Returns the cumulative sum and count of a measurement.
const fn totals(measurement: Measurement) -> (f64, f64) {
    match measurement {
        Measurement::Gauge(_) => (0.0, 0.0),
        Measurement::Counter(count) => (0.0, count),
        Measurement::Mean { sum, count } | Measurement::SparseMean { sum, count } => (sum, count),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the figure after each measurement. The measurements are five seconds apart.
    fn figures<const N: usize>(measurements: [Measurement; N]) -> [Option<f64>; N] {
        let mut rates = Rates::default();
        std::array::from_fn(|index| {
            rates.update(index as u64 * 5_000_000, [(Figure::Requests, measurements[index])]);
            rates.figures.get(&Figure::Requests).copied()
        })
    }

    #[test]
    fn rate_is_unknown_at_first_and_after_a_restart() {
        let counts = [100.0, 150.0, 150.0, 5.0, 10.0].map(Measurement::Counter);
        assert_eq!(figures(counts), [None, Some(10.0), Some(0.0), None, Some(1.0)]);
    }

    #[test]
    fn only_a_sparse_mean_outlasts_an_interval_without_observations() {
        let totals = [(10.0, 5.0), (26.0, 7.0), (26.0, 7.0)];
        assert_eq!(figures(totals.map(|(sum, count)| Measurement::Mean { sum, count })), [None, Some(8.0), None]);
        let sparse = totals.map(|(sum, count)| Measurement::SparseMean { sum, count });
        assert_eq!(figures(sparse), [2.0, 8.0, 8.0].map(Some));
    }

    #[test]
    fn invalid_values_are_unknown() {
        assert_eq!(figures([f64::NAN, f64::INFINITY, -1.0].map(Measurement::Gauge)), [None; 3]);
    }
}
