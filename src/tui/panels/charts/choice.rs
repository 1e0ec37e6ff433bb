//! Chooses the charts, and gives each its rows.

use super::series::{Plot, Window};
use crate::diagnosis::trends::Metric;
use crate::model::Feature;

/// The fewest rows of a chart, without its title.
const ROWS_MIN: usize = 2;

/// The most rows of one lane.
const LANE_ROWS_MAX: usize = 4;

/// The most lanes of a chart that shares the pane with others.
const SHARED_LANES_MAX: usize = 5;

/// The measures of how long another engine's requests take. The first one that it has is its latency.
const REQUEST_TIMES: [Metric; 4] = [Metric::RequestTime, Metric::CommitTime, Metric::ReadTime, Metric::ResponseTime];

/// Returns the charts of the main screen, which are the same whatever happens: the writes with their
/// latency, and the lag. With `has_groups`, the lag is that of the cluster's Raft groups.
pub(super) fn main(window: &Window<'_>, has_groups: bool) -> Vec<Plot> {
    let latency = if window.view.lacks(Feature::Entries) {
        REQUEST_TIMES.into_iter().find(|metric| window.has(*metric)).unwrap_or(Metric::ResponseTime)
    } else {
        Metric::WriteTime
    };
    let of_groups = |metric| if has_groups { Plot::of_groups(window, metric) } else { None };
    let mut writes = of_groups(Metric::Commits).unwrap_or_else(|| Plot::of_cluster(window, "writes", Metric::Commits));
    writes.lanes_max = ROWS_MIN;
    let lag = of_groups(Metric::Lag).unwrap_or_else(|| Plot::of_members(window, Metric::Lag));
    vec![writes, Plot::of_cluster(window, "latency", latency), lag]
}

/// Returns a chart for everything that is measured, those with high values first.
pub(super) fn all(window: &Window<'_>, has_groups: bool) -> Vec<Plot> {
    let mut plots = Vec::new();
    for metric in Metric::ALL {
        if has_groups && matches!(metric, Metric::Commits | Metric::Lag) {
            plots.extend(Plot::of_groups(window, metric));
        } else if window.has(metric) {
            plots.push(Plot::of_members(window, metric));
        }
    }
    plots.sort_by_key(|plot| !plot.is_notable);
    plots
}

/// A chart with the rows that it was given.
pub(super) struct Placed {
    pub(super) plot: Plot,
    /// The number of lanes before some were dropped to fit.
    pub(super) all_lanes: usize,
    pub(super) lane_rows: usize,
}

impl Placed {
    fn new(mut plot: Plot, lanes_max: usize) -> Self {
        let all_lanes = plot.lanes.len();
        plot.keep_lanes(lanes_max.max(1));
        let lane_rows = ROWS_MIN.div_ceil(plot.lanes.len().max(1));
        Self { plot, all_lanes, lane_rows }
    }

    /// Returns the height, including the title.
    pub(super) fn rows(&self) -> usize {
        1 + self.plot.lanes.len() * self.lane_rows
    }
}

/// Fits the first charts into `rows`. The first one may take them all.
pub(super) fn place(plots: Vec<Plot>, rows: usize) -> Vec<Placed> {
    let mut placed: Vec<Placed> = Vec::new();
    let mut free = rows;
    for plot in plots {
        let lanes_max = plot.lanes_max.min(if placed.is_empty() { rows } else { SHARED_LANES_MAX });
        let next = Placed::new(plot, lanes_max.min(free.saturating_sub(1).max(ROWS_MIN)));
        if next.rows() > free {
            break;
        }
        free -= next.rows();
        placed.push(next);
    }
    for lane_rows in 2..=LANE_ROWS_MAX {
        grow(&mut placed, &mut free, lane_rows);
    }
    placed
}

/// Makes the lanes of each chart `lane_rows` high, as far as the `free` rows allow.
fn grow(placed: &mut [Placed], free: &mut usize, lane_rows: usize) {
    for one in placed {
        let more = one.plot.lanes.len() * lane_rows.saturating_sub(one.lane_rows);
        if more > 0 && more <= *free {
            *free -= more;
            one.lane_rows = lane_rows;
        }
    }
}
