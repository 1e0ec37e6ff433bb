//! What is answered to other questions than those about writes, nodes and entries: reads, refused
//! commands, leadership, and what may fail next.
//!
//! Kept true: `None` where the reason is the same as that of the writes.
//! Not here: the record of the past itself (`history.rs`).

use super::entries::apply_lag;
use super::evidence::{Evidence, spare};
use super::reason::{Hold, Reason};
use super::verdict::verdict;
use crate::model::NodeView;
use crate::raft::{NodeId, Role};

impl Evidence<'_> {
    /// Detects stale leaders that coexist with the leader of the newest term.
    pub(super) fn two_leaders(&self) -> Option<Reason> {
        let leader = self.leader()?;
        let stale = |node: &NodeView| {
            let is_stale = node.id != leader.id && node.role == Some(Role::Leader) && self.is_reporting(node);
            let since_us = node.vitals.since_leader_us.unwrap_or(0);
            is_stale.then_some((node.id, node.term?, self.max_election_timeout_us.saturating_sub(since_us)))
        };
        let stale: Vec<_> = self.view.nodes.iter().filter_map(stale).collect();
        let term = leader.term?;
        (!stale.is_empty()).then_some(Reason::TwoLeaders { leader: leader.id, term, stale })
    }

    /// Diagnoses reads. Returns `None` if the diagnosis for writes applies instead.
    pub(super) fn explain_reads_wait(&self) -> Option<Reason> {
        let leader = self.leader()?;
        if !self.could_commit()
            || self.since_leader_us().is_some_and(|since_us| since_us > self.max_election_timeout_us)
        {
            return None;
        }
        let term = leader.term?;
        if leader.term_at(leader.commit?).is_some_and(|committed| committed < term) {
            return Some(Reason::ReadsNeedCommit { leader: leader.id, term });
        }
        let problem = |node: &NodeView| self.fails_reads(node).then_some(Hold::NotServing).or_else(|| apply_lag(node));
        let missing: Vec<_> = self.view.nodes.iter().filter_map(|node| Some((node.id, problem(node)?))).collect();
        if !missing.is_empty() {
            return Some(Reason::NodeBehind { missing });
        }
        if leader.status().is_none() && leader.vitals.read_probe.is_none() {
            return None;
        }
        let waiting = self.view.nodes.iter().filter_map(|node| Some(node.status()?.pending_reads)).sum();
        Some(Reason::ReadsFlow { waiting })
    }

    /// Explains why the leader refuses or delays commands. Returns `None` without a working leader.
    pub(super) fn explain_refused(&self) -> Option<Reason> {
        let leader = self.leader().filter(|_| self.could_commit())?;
        let recent = &leader.own.as_ref()?.metrics.recent;
        let status = leader.status()?;
        if let Some(to) = recent.transfer {
            return Some(Reason::HandsOver { leader: leader.id, to });
        }
        if recent.is_busy {
            let problem_of = |voter: &NodeId| Some((*voter, self.replication_problem(leader, *voter, None)?));
            let mut missing: Vec<_> = self.view.members.voters().iter().filter_map(problem_of).collect();
            missing.extend(apply_lag(leader).map(|problem| (leader.id, problem)));
            return Some(Reason::Busy { leader: leader.id, bytes: status.uncommitted_bytes, missing });
        }
        let members = &status.configuration;
        if members.is_joint() || members.index() > status.commit {
            return Some(Reason::MembersChange { index: members.index() });
        }
        Some(Reason::NothingRefused)
    }

    /// Reports which node failures would stop writes. Returns `None` if writes are already
    /// unhealthy.
    pub(super) fn explain_fault_tolerance(&self) -> Option<Reason> {
        let leader = self.leader().filter(|_| verdict(self.view).is_good() && self.view.knows_voters())?;
        let spare = spare(self.view);
        let is_critical = |node: &NodeId| self.can_acknowledge(leader, *node) && !self.survives(leader, &[*node]);
        let voters = self.view.nodes.iter().map(|node| node.id).filter(|node| self.view.members.is_voter(*node));
        let critical = if spare == 0 { voters.filter(is_critical).collect() } else { Vec::new() };
        Some(Reason::MayFail { spare, critical })
    }
}
