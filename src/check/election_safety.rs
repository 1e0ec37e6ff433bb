//! Election Safety: at most one leader can be elected in a given term (paper §5.2, Figure 3).
//!
//! The property is checked in two ways: against the nodes that claim to be leader, and against the
//! votes that were cast. Each vote is recorded here before any candidate can count it.

use std::collections::BTreeMap;
use std::fmt::Display;

use super::cluster_model::ClusterModel;
use super::members::is_quorum;
use super::{CheckResult, Property, broken};
use crate::raft::{NodeId, Term, names};

/// The leader and the votes of each term. `N` is the type that identifies a node.
#[derive(Clone, Debug)]
pub(super) struct Elections<N = NodeId> {
    leaders: BTreeMap<Term, N>,
    votes: BTreeMap<(Term, N), N>,
}

impl<N> Default for Elections<N> {
    fn default() -> Self {
        Self { leaders: BTreeMap::new(), votes: BTreeMap::new() }
    }
}

impl<N: Ord + Clone + Display> Elections<N> {
    /// Records a vote seen on disk or in a message, and checks that `voter` has cast no other vote
    /// in the term.
    pub(super) fn voted(&mut self, voter: &N, term: Term, candidate: &N) -> CheckResult {
        let vote = self.votes.entry((term, voter.clone())).or_insert_with(|| candidate.clone());
        if vote == candidate {
            return Ok(());
        }
        broken(Property::ElectionSafety, || format!("{voter} votes for {vote} and for {candidate} in term {term}"))
    }

    /// Records that `node` won the election for `term`, and checks that the term had no earlier
    /// winner.
    pub(super) fn elected(&mut self, node: &N, term: Term) -> CheckResult {
        match self.leaders.insert(term, node.clone()) {
            Some(other) => broken(Property::ElectionSafety, || format!("{other} and {node} both lead term {term}")),
            None => Ok(()),
        }
    }

    /// Like [`elected`](Self::elected), but accepts repeated reports of the same leader.
    pub(super) fn leads(&mut self, node: &N, term: Term) -> CheckResult {
        if self.leaders.get(&term) == Some(node) { Ok(()) } else { self.elected(node, term) }
    }

    /// Keeps only the newest `terms` terms that had a leader, and a proportional number of votes.
    pub(super) fn keep_newest(&mut self, terms: usize) {
        while self.leaders.len() > terms {
            self.leaders.pop_first();
        }
        while self.votes.len() > terms * 8 {
            self.votes.pop_first();
        }
    }

    /// Returns the number of terms that had a leader.
    pub(super) fn count(&self) -> usize {
        self.leaders.len()
    }
}

impl Elections {
    /// Records that `node` claims to lead `term`, and checks that it has the votes of a majority.
    pub(super) fn claimed(&mut self, cluster: &ClusterModel, node: NodeId, term: Term) -> CheckResult {
        self.elected(&node, term)?;
        let voters: Vec<_> = (self.votes.range((term, NodeId(0))..=(term, NodeId(u64::MAX))))
            .filter(|(_, candidate)| **candidate == node)
            .map(|((_, voter), _)| *voter)
            .collect();
        let log = &cluster.node(node).log;
        let members = cluster.members_at(log, log.last_index());
        // A voter that is being removed may be needed as leader until its removal is committed
        // (thesis 4.2.2).
        let mut at = cluster.node(node).commit;
        let mut may_lead = cluster.members_at(log, at).is_voter(node);
        while at < log.last_index() {
            at = at.next();
            may_lead |= cluster.members_at(log, at).is_voter(node);
        }
        if is_quorum(members, &voters) && may_lead {
            return Ok(());
        }
        broken(Property::ElectionSafety, || {
            format!(
                "{node} leads term {term} with votes from [{}], which is not a majority of {members}",
                names(&voters)
            )
        })
    }
}
