//! Chooses the charts, and gives each its rows.

use super::series::{Plot, Window};
use crate::insight::Resource;
use crate::insight::trends::Metric;

/// The most charts on the main screen.
pub(super) const CHARTS_MAX: usize = 3;

/// The fewest rows of a chart, without its title.
const ROWS_MIN: usize = 3;

/// The most rows of one lane.
const LANE_ROWS_MAX: usize = 4;

/// The most lanes of a chart that shares the pane with others.
const SHARED_LANES_MAX: usize = 5;

/// The measures of how long requests take. The first one that the cluster has is charted.
const REQUEST_TIMES: [Metric; 5] =
    [Metric::RequestTime, Metric::WriteTime, Metric::CommitTime, Metric::ReadTime, Metric::ResponseTime];

/// Returns the metrics that show trouble with a resource.
const fn metrics_of(resource: Resource) -> &'static [Metric] {
    match resource {
        Resource::Disk => &[Metric::Sync, Metric::DiskWrite],
        Resource::Network => &[Metric::RoundTrip, Metric::LeaderContact],
        Resource::Space => &[Metric::Database],
        Resource::Clients => &[Metric::Commits],
        Resource::Process => &[Metric::ResponseTime],
        Resource::Configuration => &[],
    }
}

/// Returns all charts, the most important first: that of the resource at fault, the time of
/// requests, those with high values, and then the others. With `has_groups`, commits and lag are
/// those of the cluster's Raft groups.
pub(super) fn rank(window: &Window<'_>, at_fault: Option<Resource>, has_groups: bool) -> Vec<Plot> {
    let first_known = |metrics: &[Metric]| metrics.iter().copied().find(|metric| window.has(*metric));
    let suspect = at_fault.and_then(|resource| first_known(metrics_of(resource)));
    let requests = first_known(&REQUEST_TIMES).filter(|metric| Some(*metric) != suspect);
    let plot = |metric: Metric| match metric {
        Metric::Commits | Metric::Lag if has_groups => Plot::of_groups(window, metric),
        _ => Plot::of_members(window, metric),
    };
    let others = Metric::ALL.into_iter().filter(|metric| Some(*metric) != suspect && !REQUEST_TIMES.contains(metric));
    let mut others: Vec<_> = others.filter_map(plot).collect();
    others.sort_by_key(|plot| !plot.is_notable);
    let mut first = suspect.and_then(plot);
    // A cut link leaves the round trips as they were, and shows as lag instead.
    if let (Some(first), Some(other)) = (&mut first, others.first_mut())
        && !first.is_notable
        && other.is_notable
    {
        std::mem::swap(first, other);
    }
    first.into_iter().chain(requests.and_then(plot)).chain(others).collect()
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

/// Fits the first charts into `rows`. A third chart is added only if the earlier ones
/// keep two rows per lane, unless `wants_all` is set.
pub(super) fn place(plots: Vec<Plot>, rows: usize, wants_all: bool) -> Vec<Placed> {
    let mut placed: Vec<Placed> = Vec::new();
    let mut free = rows;
    for plot in plots.into_iter().take(if wants_all { usize::MAX } else { CHARTS_MAX }) {
        if placed.len() == 2 && !wants_all {
            grow(&mut placed, &mut free, 2);
        }
        let lanes_max = if wants_all && placed.is_empty() { rows } else { SHARED_LANES_MAX };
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
