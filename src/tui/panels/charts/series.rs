//! Prepares the lines and the scale of one chart from the samples in a time window.

use crate::insight::trends::{self, Metric, TrendSample};
use crate::model::{NodeView, Unit};
use crate::raft::NodeId;

/// Samples that are further apart are not joined, because nothing was observed between them.
pub(super) const GAP_US: u64 = 6_000_000;

/// The time that the charts cover, and its samples.
pub(super) struct Window<'a> {
    pub(super) now_us: u64,
    pub(super) span_us: u64,
    pub(super) samples: Vec<&'a TrendSample>,
}

impl Window<'_> {
    /// Maps a time to one of `steps` positions on the time axis.
    pub(super) fn position(&self, at_us: u64, steps: u16) -> u16 {
        let elapsed_us = self.span_us.saturating_sub(self.now_us.saturating_sub(at_us));
        ((elapsed_us * u64::from(steps) / self.span_us) as u16).min(steps.saturating_sub(1))
    }
}

/// One member's values of one metric.
pub(super) struct Series {
    pub(super) id: NodeId,
    /// The points of each stretch in which the value was known.
    pub(super) runs: Vec<Vec<(f64, f64)>>,
    pub(super) peak: f64,
    pub(super) current: Option<f64>,
    pub(super) quota: Option<f64>,
}

impl Series {
    /// Samples that share a position are reduced to their maximum, so that no spike is lost.
    fn new(window: &Window<'_>, node: &NodeView, metric: Metric, steps: u16) -> Self {
        let quota = trends::quota(node).filter(|_| metric == Metric::Database);
        let mut series = Self { id: node.id, runs: Vec::new(), peak: 0.0, current: None, quota };
        let mut previous_us = 0;
        for sample in &window.samples {
            let is_joined = series.current.is_some() && sample.at_us - previous_us <= GAP_US;
            previous_us = sample.at_us;
            series.current = sample.value(node.id, metric);
            let Some(value) = series.current else { continue };
            series.peak = series.peak.max(value);
            let x = f64::from(window.position(sample.at_us, steps));
            match series.runs.last_mut().filter(|_| is_joined) {
                Some(run) => match run.last_mut() {
                    Some(point) if point.0 >= x => point.1 = point.1.max(value),
                    _ => run.push((x, value)),
                },
                None => series.runs.push(vec![(x, value)]),
            }
        }
        series
    }
}

/// All members' values of one metric.
pub(super) struct Plot {
    pub(super) metric: Metric,
    pub(super) series: Vec<Series>,
    /// The value at the top edge. The bottom edge is zero.
    pub(super) top: f64,
    pub(super) quota: Option<f64>,
    /// Whether the values are high enough to keep this chart when not all charts fit.
    pub(super) is_notable: bool,
}

impl Plot {
    /// Returns `None` if no member has a value in the window.
    pub(super) fn new(window: &Window<'_>, nodes: &[&NodeView], metric: Metric, steps: u16) -> Option<Self> {
        let series: Vec<_> = nodes.iter().map(|node| Series::new(window, node, metric, steps)).collect();
        let peak = series.iter().filter(|one| !one.runs.is_empty()).map(|one| one.peak).reduce(f64::max)?;
        let quota = series.iter().filter_map(|one| one.quota).reduce(f64::min);
        // The smallest scale keeps ordinary noise looking small.
        let smallest = match metric {
            Metric::Commits => 10.0,
            Metric::Lag => 20.0,
            Metric::Sync | Metric::DiskWrite | Metric::RoundTrip => 10_000.0,
            Metric::LeaderContact => 1_000_000.0,
            Metric::Database => 1_048_576.0,
        };
        let top = quota.map_or_else(|| round_up(peak.max(smallest), metric.unit()), |quota| quota.max(peak));
        let is_notable = match metric {
            Metric::Commits => false,
            Metric::Database => quota.is_some_and(|quota| peak > quota / 2.0),
            _ => peak > 5.0 * smallest,
        };
        Some(Self { metric, series, top, quota, is_notable })
    }
}

/// Rounds a size up to a power of two, and anything else to 1, 2 or 5 times a power of ten.
fn round_up(value: f64, unit: Unit) -> f64 {
    if unit == Unit::Bytes {
        return value.log2().ceil().exp2();
    }
    let decade = 10_f64.powf(value.log10().floor());
    decade * [1.0, 2.0, 5.0].into_iter().find(|factor| factor * decade >= value).unwrap_or(10.0)
}
