//! Samples each member's metrics once per second, for the dashboard's charts.
//!
//! A sample comes from the first view of its second. Recordings keep that view, so a replay has the
//! same samples as the live session.

use std::collections::VecDeque;

use crate::model::topology::Topology;
use crate::model::{ClusterView, Figure, NodeView, Unit};
use crate::raft::{Index, NodeId, Term};
use crate::util::time::{ClusterDuration, ClusterTime, Span};

const INTERVAL: ClusterDuration = ClusterDuration::from_secs(1);

/// A value that is charted per member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Metric {
    Commits,
    Lag,
    Sync,
    DiskWrite,
    RoundTrip,
    LeaderContact,
    Database,
    RequestTime,
    WriteTime,
    CommitTime,
    ReadTime,
    ResponseTime,
}

impl Metric {
    pub(crate) const ALL: [Self; 12] = [
        Self::Commits,
        Self::Lag,
        Self::Sync,
        Self::DiskWrite,
        Self::RoundTrip,
        Self::LeaderContact,
        Self::Database,
        Self::RequestTime,
        Self::WriteTime,
        Self::CommitTime,
        Self::ReadTime,
        Self::ResponseTime,
    ];

    pub(crate) const fn label(self) -> &'static str {
        match self {
            Self::Commits => "commits",
            Self::Lag => "lag",
            Self::Sync => "sync p99",
            Self::DiskWrite => "time to store entries",
            Self::RoundTrip => "round trip to peers",
            Self::LeaderContact => "time since the leader's last contact",
            Self::Database => "database",
            Self::RequestTime => "request time",
            Self::WriteTime => "write p99",
            Self::CommitTime => "commit time",
            Self::ReadTime => "read time",
            Self::ResponseTime => "response time",
        }
    }

    pub(crate) const fn unit(self) -> Unit {
        match self {
            Self::Commits => Unit::PerSecond,
            Self::Lag => Unit::Count,
            Self::Database => Unit::Bytes,
            Self::Sync
            | Self::DiskWrite
            | Self::RoundTrip
            | Self::LeaderContact
            | Self::RequestTime
            | Self::WriteTime
            | Self::CommitTime
            | Self::ReadTime
            | Self::ResponseTime => Unit::Microseconds,
        }
    }
}

#[derive(Clone, Debug, PartialEq)]
struct MemberSample {
    id: NodeId,
    commit: Option<Index>,
    /// The value of each metric, in the order of [`Metric::ALL`].
    values: [Option<f32>; Metric::ALL.len()],
}

/// The metrics of the members that reported at one moment.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct TrendSample {
    pub at: ClusterTime,
    pub leader: Option<(NodeId, Option<Term>)>,
    members: Vec<MemberSample>,
}

impl TrendSample {
    fn member(&self, id: NodeId) -> Option<&MemberSample> {
        self.members.iter().find(|member| member.id == id)
    }

    pub(crate) fn value(&self, id: NodeId, metric: Metric) -> Option<f64> {
        self.member(id)?.values[metric as usize].map(f64::from)
    }
}

/// The samples of a session, oldest first.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Trends(VecDeque<TrendSample>);

impl Trends {
    /// Returns whether `view` is the first of its second.
    pub(crate) fn is_due(&self, view: &ClusterView) -> bool {
        self.0.back().is_none_or(|last| last.at.periods(INTERVAL) < view.now.periods(INTERVAL))
    }

    /// Adds a sample of `view`, and drops those older than `retention`.
    pub(crate) fn record(&mut self, view: &ClusterView, retention: ClusterDuration) {
        let member = |node: &NodeView| MemberSample {
            id: node.id,
            commit: node.commit,
            values: Metric::ALL.map(|metric| {
                let value = match metric {
                    Metric::Commits if node.vitals.polling.is_none() => self.commit_rate(view, node),
                    _ => measure(view, node, metric),
                };
                value.map(|value| value as f32).filter(|value| value.is_finite())
            }),
        };
        let members: Vec<_> = view.nodes.iter().filter(|node| is_current(node)).map(member).collect();
        let leader = view.known_leader().filter(|(id, _)| !view.node(*id).is_some_and(NodeView::is_stale));
        self.0.push_back(TrendSample { at: view.now, leader, members });
        while self.0.pop_front_if(|first| first.at + retention < view.now).is_some() {}
    }

    /// Returns how many entries a node has committed per second since the last sample.
    fn commit_rate(&self, view: &ClusterView, node: &NodeView) -> Option<f64> {
        let last = self.0.back()?;
        let entries = node.commit?.0.checked_sub(last.member(node.id)?.commit?.0)?;
        Some(entries as f64 * 1e6 / view.now.checked_since(last.at)?.as_micros() as f64)
    }

    /// Returns the samples from `from` to `to`, inclusive.
    pub(crate) fn between(&self, from: ClusterTime, to: ClusterTime) -> impl Iterator<Item = &TrendSample> {
        let first = self.0.partition_point(|sample| sample.at < from);
        self.0.range(first..).take_while(move |sample| sample.at <= to)
    }
}

fn measure(view: &ClusterView, node: &NodeView, metric: Metric) -> Option<f64> {
    let vitals = &node.vitals;
    let figure = |figure| vitals.figures.get(&figure).copied();
    match metric {
        Metric::Commits => vitals.applied_per_second.map(f64::from),
        Metric::Lag => view.lag(node).map(|lag| lag as f64),
        Metric::Sync => vitals.sync.p99.map(plotted),
        Metric::DiskWrite => figure(Figure::DiskWrite),
        Metric::RoundTrip if vitals.polling.is_some() => figure(Figure::PeerRoundTrip),
        Metric::RoundTrip => {
            let peers = view.nodes.iter().filter(|peer| peer.id != node.id);
            peers.filter_map(|peer| Topology::of(view).measured_link(node.id, peer.id).round_trip).max().map(plotted)
        }
        Metric::LeaderContact => figure(Figure::LeaderContact),
        Metric::Database => vitals.database.map(|database| database.bytes as f64).or_else(|| figure(Figure::Storage)),
        Metric::RequestTime => figure(Figure::RequestTime),
        Metric::WriteTime => {
            let metrics = &node.native.as_ref()?.metrics;
            let has_writes = node.is_leader() && metrics.applied_per_second > 0.0;
            if has_writes { metrics.apply_latency.p99.map(plotted) } else { None }
        }
        Metric::CommitTime => figure(Figure::CommitTime),
        Metric::ReadTime => figure(Figure::ReadTime),
        Metric::ResponseTime if vitals.polling.is_some() => figure(Figure::ResponseTime),
        Metric::ResponseTime => node.connection.as_ref()?.round_trip.map(plotted),
    }
}

/// Returns a member's present value, which is the one that the tables show. A rate that needs two
/// reports comes from the `last` sample.
pub(crate) fn current(view: &ClusterView, node: &NodeView, metric: Metric, last: Option<&TrendSample>) -> Option<f64> {
    match metric {
        Metric::Lag => measure(view, node, metric),
        _ if !is_current(node) => None,
        Metric::Commits if node.vitals.polling.is_none() => last?.value(node.id, metric),
        _ => measure(view, node, metric),
    }
}

fn is_current(node: &NodeView) -> bool {
    node.is_running() && !node.is_stale()
}

/// Returns the size in bytes at which a member's database stops accepting writes.
pub(crate) fn quota(node: &NodeView) -> Option<f64> {
    let bytes = node.vitals.database.and_then(|database| database.quota_bytes);
    bytes.map(|bytes| bytes as f64).or_else(|| node.vitals.figures.get(&Figure::StorageLimit).copied())
}

/// Charts show times in microseconds.
fn plotted(time: impl Span) -> f64 {
    time.micros() as f64
}
