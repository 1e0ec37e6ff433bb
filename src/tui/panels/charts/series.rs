//! Prepares the lanes and the scale of one chart from the samples in a time window.

use crate::diagnosis::group_trends::{GroupReading, GroupSample};
use crate::diagnosis::trends::{self, Metric, TrendSample};
use crate::model::{ClusterView, NodeView, Unit};
use crate::raft::NodeId;
use crate::util::text::safe;
use crate::util::time::{ClusterDuration, ClusterTime};

/// A sample stands for the time until the next one, but no longer than this.
pub(super) const GAP_MAX: ClusterDuration = ClusterDuration::from_secs(6);

/// The time that the charts cover, and its samples.
pub(super) struct Window<'a> {
    pub(super) view: &'a ClusterView,
    pub(super) members: Vec<&'a NodeView>,
    pub(super) span: ClusterDuration,
    pub(super) samples: Vec<&'a TrendSample>,
    pub(super) group_samples: Vec<&'a GroupSample>,
}

impl Window<'_> {
    /// Maps a time to one of `columns` positions on the time axis.
    pub(super) fn column(&self, at: ClusterTime, columns: u16) -> usize {
        let elapsed = self.span.saturating_sub(self.view.now.since(at));
        usize::from(((elapsed * u64::from(columns) / self.span) as u16).min(columns.saturating_sub(1)))
    }

    /// Returns each sample with the end of the time for which it stands.
    pub(super) fn stretches(&self) -> impl Iterator<Item = (&TrendSample, ClusterTime)> {
        let ends = self
            .samples
            .iter()
            .skip(1)
            .map(|next| next.at.saturating_sub(ClusterDuration::from_micros(1)))
            .chain([self.view.now]);
        self.samples.iter().zip(ends).map(|(sample, end)| (*sample, end.min(sample.at + GAP_MAX)))
    }

    /// Returns whether any member has a value of `metric`.
    pub(super) fn has(&self, metric: Metric) -> bool {
        let has_value = |sample: &TrendSample| self.members.iter().any(|node| sample.value(node.id, metric).is_some());
        self.samples.iter().any(|sample| has_value(sample))
    }
}

/// A value, and the time in which it held.
struct Point {
    from: ClusterTime,
    to: ClusterTime,
    value: f64,
}

/// The values of one member or one Raft group.
pub(super) struct Lane {
    pub(super) name: String,
    pub(super) member: Option<NodeId>,
    pub(super) current: Option<f64>,
    pub(super) quota: Option<f64>,
    points: Vec<Point>,
}

impl Lane {
    fn of_member(window: &Window<'_>, node: &NodeView, metric: Metric) -> Self {
        let mut points = Vec::new();
        for (sample, to) in window.stretches() {
            if let Some(value) = sample.value(node.id, metric) {
                points.push(Point { from: sample.at, to, value });
            }
        }
        Self {
            name: node.id.to_string(),
            member: Some(node.id),
            current: trends::current(window.view, node, metric, window.samples.last().copied()),
            quota: if metric == Metric::Database { trends::quota(node) } else { None },
            points,
        }
    }

    fn of_group(window: &Window<'_>, newest: &GroupReading, read: fn(&GroupReading) -> Option<f64>) -> Self {
        let mut points = Vec::new();
        for sample in &window.group_samples {
            if let Some(value) = sample.groups.iter().find(|group| group.name == newest.name).and_then(read) {
                points.push(Point { from: sample.from, to: sample.to, value });
            }
        }
        Self { name: safe(&newest.name), member: None, current: read(newest), quota: None, points }
    }

    pub(super) fn peak(&self) -> f64 {
        self.points.iter().map(|point| point.value).fold(0.0, f64::max)
    }

    /// Returns the highest value in each column, so that no spike is lost.
    pub(super) fn bars(&self, window: &Window<'_>, columns: u16) -> Vec<Option<f64>> {
        let mut bars = vec![None; usize::from(columns)];
        for point in &self.points {
            let range = window.column(point.from, columns)..=window.column(point.to, columns);
            for bar in bars.get_mut(range).unwrap_or_default() {
                *bar = Some(point.value.max(bar.unwrap_or(0.0)));
            }
        }
        bars
    }
}

/// One chart: the lanes of one metric, on one scale.
pub(super) struct Plot {
    pub(super) title: &'static str,
    pub(super) unit: Unit,
    pub(super) lanes: Vec<Lane>,
    /// The value at the top edge of each lane. The bottom edge is zero.
    pub(super) top: f64,
    /// Whether the values are high enough to show this chart before an ordinary one.
    pub(super) is_notable: bool,
    pub(super) lanes_max: usize,
}

impl Plot {
    /// Charts the highest value of any member, in one lane with the given name.
    pub(super) fn of_cluster(window: &Window<'_>, name: &str, metric: Metric) -> Self {
        let mut highest = Lane { name: name.to_owned(), member: None, current: None, quota: None, points: Vec::new() };
        for node in &window.view.nodes {
            let mut lane = Lane::of_member(window, node, metric);
            // A follower that catches up commits many old entries at once.
            if metric == Metric::Commits {
                let sample_at = |at| window.samples[window.samples.partition_point(|sample| sample.at < at)];
                lane.points.retain(|point| sample_at(point.from).leader.is_none_or(|(leader, _)| leader == node.id));
                if window.view.leader().is_some_and(|leader| leader.id != node.id) {
                    lane.current = None;
                }
            }
            highest.current = [highest.current, lane.current].into_iter().flatten().reduce(f64::max);
            highest.points.extend(lane.points);
        }
        Self::new(metric.label(), metric, vec![highest])
    }

    pub(super) fn of_members(window: &Window<'_>, metric: Metric) -> Self {
        let mut lanes = Vec::new();
        for node in &window.members {
            let lane = Lane::of_member(window, node, metric);
            // Some metrics exist only on a leader, or only on followers.
            if !lane.points.is_empty() || !node.is_running() {
                lanes.push(lane);
            }
        }
        Self::new(metric.label(), metric, lanes)
    }

    /// Charts the commits or the lag of the Raft groups. Returns `None` before the second survey.
    pub(super) fn of_groups(window: &Window<'_>, metric: Metric) -> Option<Self> {
        let (title, read): (_, fn(&GroupReading) -> Option<f64>) = match metric {
            Metric::Lag => ("largest lag of each group", |group| group.lag),
            _ => ("commits of each group", |group| group.commits_per_second),
        };
        let newest = window.group_samples.last()?;
        let lanes: Vec<_> = newest.groups.iter().map(|group| Lane::of_group(window, group, read)).collect();
        (!lanes.is_empty()).then(|| Self::new(title, metric, lanes))
    }

    fn new(title: &'static str, metric: Metric, lanes: Vec<Lane>) -> Self {
        let peak = lanes.iter().map(Lane::peak).fold(0.0, f64::max);
        let quota = lanes.iter().filter_map(|lane| lane.quota).reduce(f64::min);
        // The smallest scale keeps ordinary noise looking small.
        let smallest = match metric {
            Metric::Commits => 10.0,
            Metric::Lag => 20.0,
            Metric::Sync | Metric::DiskWrite | Metric::RoundTrip => 10_000.0,
            Metric::RequestTime | Metric::WriteTime | Metric::CommitTime | Metric::ReadTime | Metric::ResponseTime => {
                20_000.0
            }
            Metric::LeaderContact => 1_000_000.0,
            Metric::Database => 1_048_576.0,
        };
        let unit = metric.unit();
        let top = quota.map_or_else(|| round_up(peak.max(smallest), unit), |quota| quota.max(peak));
        let is_notable = match metric {
            Metric::Commits => false,
            Metric::Lag => peak > smallest,
            Metric::Database => quota.is_some_and(|quota| peak > quota / 2.0),
            _ => peak > 5.0 * smallest,
        };
        Self { title, unit, lanes, top, is_notable, lanes_max: usize::MAX }
    }

    /// Drops all but `count` lanes, which keep their order. Of members, those with the highest values
    /// remain. Groups are already ranked.
    pub(super) fn keep_lanes(&mut self, count: usize) {
        if self.lanes.iter().all(|lane| lane.member.is_some()) {
            let mut ranked: Vec<_> = self.lanes.iter().map(|lane| (lane.peak(), lane.member)).collect();
            ranked.sort_by(|one, other| other.0.total_cmp(&one.0));
            ranked.truncate(count);
            self.lanes.retain(|lane| ranked.iter().any(|(_, member)| *member == lane.member));
        }
        self.lanes.truncate(count);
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
