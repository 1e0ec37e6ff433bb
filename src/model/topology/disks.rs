//! Decides whether a member waits for its disk.

use super::Topology;
use crate::model::timing::{COMMIT_STALL, STOPPED_TIMER};
use crate::model::{NodeView, RunState, STALLED};
use crate::raft::NodeId;
use crate::util::time::ClusterDuration;

impl Topology<'_> {
    /// Whether an injected fault blocks all writes to a node's disk.
    pub(crate) fn is_disk_stalled(&self, node: NodeId) -> bool {
        self.view.faults.iter().any(|fault| fault.disk_delay == Some(STALLED) && fault.nodes.contains(&node))
    }

    /// Returns a node's disk write latency in cluster time, if it exceeds the shortest election
    /// timeout.
    pub(crate) fn slow_disk_latency(&self, node: &NodeView) -> Option<ClusterDuration> {
        // The last report of a member that no longer answers says nothing about its disk now.
        let is_current = match node.vitals.polling {
            Some(_) => self.is_reporting(node),
            None => !matches!(node.run_state, RunState::Unreachable { .. }),
        };
        let waited = if is_current { node.vitals.unsynced_for.map(|real| self.to_cluster(real)) } else { None };

        let of_node = self.view.faults.iter().filter(|fault| fault.nodes.contains(&node.id));
        // A stalled disk has no finite delay. Substitute the longest election timeout, which passes
        // the filter below.
        let length = |delay| if delay == STALLED { self.max_election_timeout } else { delay };
        let injected = of_node.filter_map(|fault| fault.disk_delay).map(length).max();
        waited
            .max(injected)
            .max(self.timers_stopped_for(node))
            .filter(|latency| *latency > self.max_election_timeout / 2)
    }

    /// Returns a lower bound on how long a member's election timer has been blocked.
    ///
    /// The member runs its timer and waits for disk writes in the same loop. A blocked timer
    /// therefore reveals a hung disk, even when no entry can be committed.
    fn timers_stopped_for(&self, node: &NodeView) -> Option<ClusterDuration> {
        let vitals = &node.vitals;
        // Only polled members with a database report both syncs and traffic.
        let is_measured = vitals.polling.is_some() && vitals.database.is_some();
        if !is_measured || node.is_learner || !self.is_reporting(node) {
            return None;
        }
        let limit = self.timeouts(STOPPED_TIMER);
        let is_silent = |peer| node.traffic_with(peer).is_some_and(|link| link.silence > limit);
        let leader = self.view.node(node.leader?).filter(|leader| self.is_reporting(leader))?;
        let is_overdue = if leader.id == node.id {
            // The member list can be stale, and a leader does not wait for members it does not track.
            let is_awaited = |voter| node.followers.is_none() || node.follower(voter).is_some();
            self.view.knows_voters() && !self.view.members.is_majority(|voter| !(is_awaited(voter) && is_silent(voter)))
        } else {
            is_silent(leader.id) || (!leader.is_leader() && leader.vitals.in_role_for? > limit)
        };
        (is_overdue && vitals.in_role_for? > limit).then_some(limit)
    }

    /// Whether a write that waits this long for a disk counts as stalled.
    pub(crate) fn is_stall(&self, waited: ClusterDuration) -> bool {
        waited > self.timeouts(COMMIT_STALL)
    }

    /// Whether a member's disk has stopped. A sync that is merely slow happens on any busy machine.
    pub(crate) fn has_stuck_disk(&self, node: &NodeView) -> bool {
        self.is_disk_stalled(node.id)
            || self.timers_stopped_for(node).is_some()
            || self.slow_disk_latency(node).is_some_and(|waited| self.is_stall(waited))
    }
}
