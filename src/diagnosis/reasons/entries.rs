//! Explains why an entry is not committed: which voters lack the entry, and what delays each voter.
//!
//! An entry from an earlier term commits only together with one from the leader's term (§5.4.2).

use super::reason::{NodeProblem, Reason, VoterSet};
use crate::diagnosis::evidence::{Evidence, unreachable_problem};
use crate::model::topology::Presence;
use crate::model::{Cause, NodeView};
use crate::raft::event::ProgressMode;
use crate::raft::{Index, NodeId, Role, Term};

/// The replication progress of one entry toward a quorum.
struct ReplicaCount {
    have: usize,
    needed: usize,
    missing: Vec<(NodeId, NodeProblem)>,
}

impl Evidence<'_> {
    /// Explains the commit status of the entry at `index`. Returns `None` if this requires a report
    /// from the leader and no such report is available.
    pub(super) fn explain_not_committed(&self, index: Index) -> Option<Reason> {
        if let Some(reason) = self.explain_replaced(index) {
            return Some(reason);
        }
        if self.commit_source()?.commit? >= index {
            return Some(Reason::Committed { index });
        }
        let leader = self.leader()?;
        let last = leader.last?.index;
        Some(if index > last { Reason::NotWritten { index, last } } else { self.explain_leader_waits(leader, index) })
    }

    /// Detects an entry at `index` that a later leader has overwritten or will overwrite.
    fn explain_replaced(&self, index: Index) -> Option<Reason> {
        let leader = self.leader()?;
        let leader_term = leader.term_at(index);
        // Terms cannot be compared if the leader has compacted the entry.
        let is_known = leader_term.is_some() || leader.last.is_some_and(|last| last.index < index);
        let other = |node: &&NodeView| {
            let node_term = node.term_at(index).filter(|node_term| is_known && Some(*node_term) < leader.term);
            node_term.is_some() && node_term != leader_term && node.commit.is_some_and(|commit| commit < index)
        };
        if let Some(node) = self.view.nodes.iter().filter(|node| node.id != leader.id).find(other) {
            let by = Some(leader.id);
            let term = leader.term?;
            return Some(Reason::Replaced { index, node: node.id, by, term, is_gone: false });
        }
        self.view.nodes.iter().find_map(|node| {
            let recent = &node.native.as_ref()?.metrics.recent;
            let run = recent.replaced.iter().rev().find(|run| run.from <= index && index <= run.to)?;
            Some(Reason::Replaced { index, node: node.id, by: run.by, term: run.term, is_gone: true })
        })
    }

    /// Returns `Reason::Deposed` if `node` still claims to be leader although `leader` has a newer
    /// term.
    pub(super) fn explain_deposed(&self, node: &NodeView, leader: &NodeView) -> Option<Reason> {
        let term = node.term?;
        let newer = leader.term?;
        if node.role != Some(Role::Leader) || term >= newer || !self.is_reporting(node) {
            return None;
        }
        let from = node.commit.map(|commit| (commit.0 + 1..=node.last.map_or(0, |last| last.index.0)).map(Index));
        let from = from.and_then(|mut indexes| indexes.find(|index| node.term_at(*index) != leader.term_at(*index)));
        Some(Reason::Deposed { node: node.id, term, leader: leader.id, newer, from })
    }

    /// Explains why the leader has not yet committed the entry at `index`.
    pub(super) fn explain_leader_waits(&self, leader: &NodeView, index: Index) -> Reason {
        let view = self.view;
        let reaches = |voter: NodeId| {
            voter == leader.id
                || (self.counts_toward_quorum(leader, voter)
                    && self.silence(voter).is_none_or(|silence| silence <= self.max_election_timeout))
        };
        if view.knows_voters() && !view.members.is_majority(reaches) {
            if view.nodes.iter().all(|node| !self.reaches_majority(node.id)) {
                return self.explain_partition(view.quorum());
            }
            let voters = view.members.weakest(reaches);
            let problems = voters.iter().copied().filter(|voter| !reaches(*voter));
            let problems: Vec<_> =
                problems.filter_map(|voter| Some((voter, self.replication_problem(leader, voter, None)?))).collect();
            let reaches = voters.iter().filter(|voter| reaches(**voter)).count();
            let needed = voters.len() / 2 + 1;
            let term = leader.term;
            let voter_set = self.voter_set(voters);
            return Reason::LeaderCutOff { leader: leader.id, term, voter_set, reaches, needed, problems };
        }
        let (copies, voter_set) = self.count_replicas(leader, index);
        let ReplicaCount { have, needed, missing: problems } = copies;
        if have < needed {
            return Reason::NotReplicated { voter_set, index, have, needed, problems };
        }
        let term = leader.term_at(index);
        let term_start = first_of_own_term(leader);
        if let Some((term, term_start)) = term.zip(term_start).filter(|(_, term_start)| *term_start > index) {
            let ReplicaCount { have, needed, missing: problems } = self.count_replicas(leader, term_start).0;
            // If only slow disks prevent a majority, blame them. That the entry is from an earlier
            // term is then beside the point.
            if have < needed
                && !problems.is_empty()
                && problems.iter().all(|(_, problem)| matches!(problem, NodeProblem::Disk { .. }))
            {
                return Reason::NotReplicated { voter_set, index: term_start, have, needed, problems };
            }
            if have < needed {
                return Reason::EarlierTerm { index, term, term_start, have, needed, problems };
            }
        }
        Reason::Committing { index }
    }

    fn count_replicas(&self, leader: &NodeView, index: Index) -> (ReplicaCount, VoterSet) {
        let has = |voter: NodeId| match leader.follower(voter) {
            Some(follower) => follower.counted && follower.match_index >= Some(index),
            None => voter == leader.id && durable(leader) >= Some(index),
        };
        let voters = self.view.members.weakest(has);
        let lacks = voters.iter().copied().filter(|voter| !has(*voter));
        let problems =
            lacks.filter_map(|voter| Some((voter, self.replication_problem(leader, voter, Some(index))?))).collect();
        let have = voters.iter().filter(|voter| has(**voter)).count();
        let needed = voters.len() / 2 + 1;
        (ReplicaCount { have, needed, missing: problems }, self.voter_set(voters))
    }

    /// Returns the problem that keeps a node from acknowledging entries up to `index`, which
    /// defaults to the leader's last entry. Returns `None` if the node is up to date.
    pub(crate) fn replication_problem(
        &self,
        leader: &NodeView,
        node: NodeId,
        index: Option<Index>,
    ) -> Option<NodeProblem> {
        let view = self.view;
        let member = view.node(node)?;
        if let Some(problem) = self.presence_problem(member) {
            return Some(problem);
        }
        let directions = [(leader.id, node), (node, leader.id)];
        let directions = directions.into_iter().filter(|(from, to)| from != to);
        if let Some((from, to)) = directions.clone().find(|(from, to)| view.is_cut_by_rule(*from, *to)) {
            return Some(self.cut_problem(from, to));
        }
        let faulty = directions.clone().find_map(|(from, to)| self.link_fault_problem(from, to));
        let broken: Vec<_> = directions.filter(|(from, to)| self.is_broken(*from, *to)).collect();
        let of_network = match broken[..] {
            [] => None,
            _ if let Some(cause) = self.disabling_cause(node) => Some(cause),
            [(from, to)] => Some(self.broken_link_problem(from, to)),
            _ => Some(NodeProblem::Isolated { leader: leader.id }),
        };
        if let Presence::Silent { lasted } = self.presence(member) {
            // Prefer a specific cause of the silence, such as a stalled disk that the node reports.
            let excluded = || self.exclusion_problem(node);
            let cause = self
                .disabling_cause(node)
                .or_else(|| self.blocked_disk_problem(member))
                .or(faulty)
                .or_else(excluded)
                .or(of_network);
            // The leader's heartbeats can wait behind the data that the member is copying.
            let received = member.traffic_with(leader.id).and_then(|link| link.received_within);
            let is_receiving = received.is_some_and(|within| within <= self.max_election_timeout);
            if cause.is_none() && is_receiving && self.is_copying_from_leader(member) {
                return Some(NodeProblem::Reported(Cause::CatchingUp));
            }
            return Some(
                cause
                    .or_else(|| unreachable_problem(member, Some(lasted)))
                    .unwrap_or(NodeProblem::Silent { duration: lasted }),
            );
        }
        // A polled member that has no leader still sends vote requests, so the silence check above
        // can miss it.
        let is_leaderless = self.is_leaderless(member) && !self.is_copying_from_leader(member);
        let leaderless = is_leaderless.then(|| self.disabling_cause(node).unwrap_or(NodeProblem::Leaderless));
        if let Some(problem) = of_network.filter(|_| member.vitals.polling.is_some()).or(leaderless) {
            return Some(problem);
        }
        let is_about_log =
            |cause: &Cause| matches!(cause, Cause::LogError | Cause::CatchingUp | Cause::Defragmenting | Cause::Stuck);
        if let Some(cause) = self.causes(member).into_iter().find(is_about_log) {
            return self.disk_problem(member).or(Some(NodeProblem::Reported(cause)));
        }
        if self.is_quarantined(leader, node) {
            return Some(NodeProblem::Quarantined);
        }
        let follower = leader.follower(node);
        if let Some(sent) = follower.filter(|one| one.mode == Some(ProgressMode::Snapshot)).and_then(|one| one.snapshot)
        {
            return Some(NodeProblem::snapshot(sent));
        }
        let has = follower.map_or_else(|| durable(member), |follower| follower.match_index);
        let wanted = index.or_else(|| leader.last.map(|last| last.index))?;
        let entries = wanted.0.saturating_sub(has?.0);
        if entries == 0 {
            return None;
        }
        if let Some(problem) = self.disk_problem(member) {
            return Some(problem);
        }
        Some(faulty.unwrap_or_else(|| match follower {
            Some(one) if one.mode == Some(ProgressMode::Probe) => NodeProblem::Probing { entries },
            // Messages are in flight, and further entries are still unsent. That happens only if
            // the flow-control window is full.
            Some(one) if one.in_flight.is_some_and(|(messages, _)| messages > 0) && one.next_index <= Some(wanted) => {
                NodeProblem::WindowFull { entries }
            }
            _ => NodeProblem::Behind { entries, remaining: self.catches_up_in(node, entries) },
        }))
    }
}

/// Returns the last index on a node's disk, or its last log index if durability is not reported.
fn durable(node: &NodeView) -> Option<Index> {
    node.status().map(|status| status.durable).or_else(|| node.last.map(|last| last.index))
}

/// Returns the index of the first entry in the leader's current term.
pub(crate) fn first_of_own_term(leader: &NodeView) -> Option<Index> {
    let term: Term = leader.term?;
    leader.status()?.terms.iter().find(|run| run.term == term).map(|run| run.first)
}

/// Returns a problem if a node's state machine lags far behind its commit index.
pub(in crate::diagnosis) fn apply_lag(node: &NodeView) -> Option<NodeProblem> {
    let entries = node.commit?.0.saturating_sub(node.applied?.0);
    (entries > APPLY_LAG_MAX).then_some(NodeProblem::Applying { entries })
}

/// A node is reported as lagging if more committed entries than this are waiting to be applied.
const APPLY_LAG_MAX: u64 = 256;
