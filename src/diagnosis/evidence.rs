//! The evidence from which a diagnosis is made: the members and links, and the verdict on writes.

use std::cell::OnceCell;
use std::ops::Deref;
use std::time::Duration;

use super::reasons::reason::{NodeProblem, Reason};
use super::verdict::Verdict;
use crate::model::topology::members::{is_lost_by_peers, is_rejected};
use crate::model::topology::quorum::QuorumMargin;
use crate::model::topology::{Presence, Topology};
use crate::model::{ClusterView, ConnectFailure, NodeView, RunState};
use crate::raft::{NodeId, format_node_ids};
use crate::util::time::ClusterDuration;

/// A disk is slow if its median sync time reaches the election timeout divided by this value. That
/// threshold is about one heartbeat interval.
const SLOW_SYNC_FRACTION: u64 = 10;

pub(super) struct Evidence<'a> {
    topology: Topology<'a>,
    /// The verdict on writes and its reason. Each is decided once, when it is first needed.
    pub(super) verdict: OnceCell<Verdict>,
    pub(super) reason: OnceCell<Reason>,
}

impl<'a> Deref for Evidence<'a> {
    type Target = Topology<'a>;

    fn deref(&self) -> &Topology<'a> {
        &self.topology
    }
}

impl<'a> Evidence<'a> {
    pub(super) fn of(view: &'a ClusterView) -> Self {
        Self { topology: Topology::of(view), verdict: OnceCell::new(), reason: OnceCell::new() }
    }

    /// Returns a problem if a disk write on `node` takes longer than the election timeout, or if
    /// its syncs are slow.
    pub(super) fn disk_problem(&self, node: &NodeView) -> Option<NodeProblem> {
        self.blocked_disk_problem(node).or_else(|| self.slow_syncs(node))
    }

    /// Decides whether a disk is slow. The user's threshold, if there is one, decides alone.
    pub(super) fn slow_syncs(&self, node: &NodeView) -> Option<NodeProblem> {
        let limits = &self.view.limits;
        if !self.is_reporting(node) {
            return None;
        }
        if limits.sync.is_none()
            && let Some(latency) = self.slow_median(node)
        {
            return Some(NodeProblem::SlowSync { latency, is_p99: false });
        }
        let latency = node.vitals.sync.p99.filter(|p99| *p99 > limits.max_sync())?;
        Some(NodeProblem::SlowSync { latency, is_p99: true })
    }

    /// Returns the median time of a member's recent syncs, if it is too long for its election timeout.
    pub(super) fn slow_median(&self, node: &NodeView) -> Option<Duration> {
        node.vitals
            .recent_sync
            .filter(|median| self.to_cluster(*median) >= self.max_election_timeout / 2 / SLOW_SYNC_FRACTION)
    }

    /// Returns a problem if a disk write on the node takes longer than the election timeout.
    pub(super) fn blocked_disk_problem(&self, node: &NodeView) -> Option<NodeProblem> {
        let duration = self.slow_disk_latency(node)?;
        Some(if node.vitals.polling.is_some() {
            NodeProblem::DiskStuck { duration }
        } else {
            NodeProblem::Disk { duration, is_stalled: self.is_disk_stalled(node.id) }
        })
    }
}

/// Determines whether a node participates in the cluster.
#[must_use]
pub fn presence(view: &ClusterView, node: &NodeView) -> Presence {
    Evidence::of(view).presence(node)
}

/// Whether anything is known about the present state of the cluster.
pub(crate) fn is_known(view: &ClusterView) -> bool {
    Evidence::of(view).is_known()
}

/// Returns the number of nodes that are up, or `None` if the reports are insufficient.
#[must_use]
pub fn count_up(view: &ClusterView) -> Option<usize> {
    Topology::of(view).count_up()
}

/// Returns how many more nodes can fail without stopping writes, if the reports show that.
pub(crate) fn tolerated_failures(view: &ClusterView) -> Option<usize> {
    Topology::of(view).tolerated_failures()
}

/// Like `tolerated_failures`, but takes the reports as they are. Returns 0 if there is no leader.
#[must_use]
pub fn spare_voters(view: &ClusterView) -> usize {
    Topology::of(view).spare_voters()
}

/// Compares the current voters, or a planned set, with the majority that they need.
pub(crate) fn quorum_margin(view: &ClusterView, voters: &[NodeId], added: Option<NodeId>) -> Option<QuorumMargin> {
    let evidence = Evidence::of(view);
    evidence.margin(voters, added, evidence.verdict().is_healthy())
}

/// Classifies an unreachable member by its connection error or by its peers' reports.
pub(super) fn unreachable_problem(node: &NodeView, silence: Option<ClusterDuration>) -> Option<NodeProblem> {
    match node.failure() {
        Some(ConnectFailure::Reported(cause)) => Some(NodeProblem::Reported(cause)),
        None | Some(ConnectFailure::Route) => is_lost_by_peers(node).then_some(NodeProblem::Lost),
        Some(failure) => Some(NodeProblem::Unreachable { failure, silence }),
    }
}

/// Whether a member is out of this console's reach, but is up according to its peers.
pub(crate) fn is_up_by_peers(view: &ClusterView, node: &NodeView) -> bool {
    node.indirect().is_out_of_reach && Evidence::of(view).presence(node) == Presence::Up
}

/// Returns a note that names the members that are up only according to their peers.
pub(super) fn indirect_evidence_note(view: &ClusterView) -> Option<String> {
    let nodes: Vec<_> = view.nodes.iter().filter(|node| is_up_by_peers(view, node)).map(|node| node.id).collect();
    let rejection = nodes.iter().filter_map(|id| view.node(*id)).find_map(|node| match &node.run_state {
        RunState::Unreachable { reason, .. } if is_rejected(node) => {
            Some(format!(" ({}: {})", node.id, crate::util::text::safe(reason)))
        }
        _ => None,
    });
    let names = format_node_ids(&nodes);
    (!nodes.is_empty()).then(|| {
        format!(
            "only the other members confirm {names}, which this console cannot ask{}",
            rejection.unwrap_or_default()
        )
    })
}
