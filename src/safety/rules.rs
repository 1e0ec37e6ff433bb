//! Safety rules that need no model of the cluster. The checkers for simulations, live clusters and
//! traces share them.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::ops::RangeBounds;

use super::{CheckResult, Property, violation};
use crate::raft::{Digest, Epoch, HardState, Index, LogPosition, NodeId, Status, Term};

/// A map of facts that all nodes must agree on, such as the entry at a committed index.
///
/// The first report of each fact is the reference for later ones. The map can be bounded, in which
/// case the lowest keys are evicted.
#[derive(Clone, Debug)]
pub(super) struct Agreement<K, V, N> {
    /// The first value reported for each key, and the node that reported it.
    facts: BTreeMap<K, (V, N)>,
    capacity: usize,
}

impl<K, V, N> Default for Agreement<K, V, N> {
    fn default() -> Self {
        Self::bounded(usize::MAX)
    }
}

impl<K, V, N> Agreement<K, V, N> {
    /// Creates a map that keeps only the `capacity` highest keys.
    pub(super) const fn bounded(capacity: usize) -> Self {
        Self { facts: BTreeMap::new(), capacity }
    }
}

impl<K: Ord, V, N> Agreement<K, V, N> {
    /// Records that `reporter` reported `value` for `key`. If that conflicts with the first report,
    /// returns the first value and its reporter.
    pub(super) fn record(
        &mut self,
        key: K,
        value: V,
        reporter: N,
        is_consistent: impl Fn(&V, &V) -> bool,
    ) -> Option<&(V, N)> {
        if self.facts.len() >= self.capacity && !self.facts.contains_key(&key) {
            if self.facts.first_key_value().is_some_and(|(lowest, _)| key < *lowest) {
                return None;
            }
            self.facts.pop_first();
        }
        match self.facts.entry(key) {
            std::collections::btree_map::Entry::Vacant(slot) => {
                slot.insert((value, reporter));
                None
            }
            std::collections::btree_map::Entry::Occupied(known) => {
                let known = known.into_mut();
                (!is_consistent(&known.0, &value)).then_some(known)
            }
        }
    }

    /// Returns the recorded values for a range of keys, in key order.
    pub(super) fn range(&self, keys: impl RangeBounds<K>) -> impl DoubleEndedIterator<Item = (&K, &(V, N))> {
        self.facts.range(keys)
    }

    pub(super) fn len(&self) -> usize {
        self.facts.len()
    }
}

/// The values from a node's last status that must never go backward (paper Figure 2).
///
/// The term and the epoch (the number of starts) never decrease, and a vote never changes within
/// its term. This holds even across a restart, where they are compared with what was last synced to
/// disk. The commit and applied indexes may only decrease on a restart.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LastStatus {
    hard_state: HardState,
    commit: Index,
    applied: Index,
}

impl LastStatus {
    /// Checks the term, vote and epoch that a node recovered at startup against those from before
    /// the restart.
    pub(super) fn booted(
        &mut self,
        id: NodeId,
        synced: HardState,
        previous_epoch: Epoch,
        hard_state: HardState,
        epoch: Epoch,
    ) -> CheckResult {
        if epoch <= previous_epoch {
            return violation(Property::Monotonic, || {
                format!("{id} starts with epoch {epoch} after epoch {previous_epoch}")
            });
        }
        check_hard_state(id, synced, hard_state)?;
        *self = Self { hard_state, commit: Index::ZERO, applied: Index::ZERO };
        Ok(())
    }

    /// Checks the node's status after an iteration of the node loop.
    pub(super) fn check(&mut self, id: NodeId, status: &Status) -> CheckResult {
        check_hard_state(id, self.hard_state, status.hard_state)?;
        for (what, old, new) in
            [("commit index", self.commit, status.commit), ("applied index", self.applied, status.applied)]
        {
            if new < old {
                return violation(Property::Monotonic, || format!("the {what} of {id} falls from {old} to {new}"));
            }
        }
        *self = Self { hard_state: status.hard_state, commit: status.commit, applied: status.applied };
        Ok(())
    }
}

fn check_hard_state(id: NodeId, old: HardState, new: HardState) -> CheckResult {
    if new.current_term < old.current_term {
        return violation(Property::Monotonic, || {
            format!("the term of {id} falls from {} to {}", old.current_term, new.current_term)
        });
    }
    if new.current_term == old.current_term && old.voted_for.is_some() && new.voted_for != old.voted_for {
        return violation(Property::Monotonic, || {
            format!(
                "the vote of {id} in term {} changes from {:?} to {:?}",
                new.current_term, old.voted_for, new.voted_for
            )
        });
    }
    Ok(())
}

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
    pub(super) fn record_vote(&mut self, voter: &N, term: Term, candidate: &N) -> CheckResult {
        let vote = self.votes.entry((term, voter.clone())).or_insert_with(|| candidate.clone());
        if vote == candidate {
            return Ok(());
        }
        violation(Property::ElectionSafety, || format!("{voter} votes for {vote} and for {candidate} in term {term}"))
    }

    /// Records that `node` won the election for `term`, and checks that the term had no earlier
    /// winner.
    pub(super) fn record_election(&mut self, node: &N, term: Term) -> CheckResult {
        match self.leaders.insert(term, node.clone()) {
            Some(other) => violation(Property::ElectionSafety, || format!("{other} and {node} both lead term {term}")),
            None => Ok(()),
        }
    }

    /// Like [`record_election`](Self::record_election), but accepts repeated reports of the same
    /// leader.
    pub(super) fn record_leader(&mut self, node: &N, term: Term) -> CheckResult {
        if self.leaders.get(&term) == Some(node) { Ok(()) } else { self.record_election(node, term) }
    }

    /// Bounds memory use by forgetting all but the newest `terms` leaders and `8 * terms` votes.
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
    /// Returns the nodes that voted for `node` in `term`.
    pub(super) fn voters_for(&self, node: NodeId, term: Term) -> Vec<NodeId> {
        (self.votes.range((term, NodeId(0))..=(term, NodeId(u64::MAX))))
            .filter(|(_, candidate)| **candidate == node)
            .map(|((_, voter), _)| *voter)
            .collect()
    }
}

/// Tracks the earliest term in which each log index was seen to be committed. Leaders of all later
/// terms must have the entry at that index.
#[derive(Clone, Debug, Default)]
pub(super) struct CommitTerms {
    /// Maps a commit index to the earliest term in which it was reported. Committing an index also
    /// commits all lower ones, so a lower index is only kept if its term is earlier. Terms
    /// therefore increase strictly with the index.
    terms: BTreeMap<Index, Term>,
}

impl CommitTerms {
    /// Records that a node in `term` knows that `index` is committed.
    pub(super) fn record(&mut self, index: Index, term: Term) {
        if self.term_of(index).is_some_and(|recorded| recorded <= term) {
            return;
        }
        while let Some((before, _)) = self.terms.range(..=index).next_back().filter(|(_, recorded)| **recorded >= term)
        {
            let before = *before;
            self.terms.remove(&before);
        }
        self.terms.insert(index, term);
    }

    /// Keeps only the newest `terms` terms.
    pub(super) fn keep_newest(&mut self, terms: usize) {
        while self.terms.len() > terms {
            self.terms.pop_first();
        }
    }

    /// Returns the lowest term in which `index` was known to be committed.
    pub(super) fn term_of(&self, index: Index) -> Option<Term> {
        self.terms.range(index..).next().map(|(_, term)| *term)
    }

    /// Returns the last index committed before `term`. The leader of `term` must have all entries
    /// up to that index.
    pub(super) fn before(&self, term: Term) -> Option<Index> {
        self.terms.iter().rev().find(|(_, recorded)| **recorded < term).map(|(index, _)| *index)
    }
}

/// Checks the order of the indexes within one status, without using the cluster model.
pub(super) fn check_index_order(id: NodeId, status: &Status) -> CheckResult {
    let Status { first_index, last, commit, applied, snapshot, durable, .. } = *status;
    let ordered: [(&str, Index, Index); 6] = [
        ("first ≤ snapshot + 1", first_index, snapshot.next()),
        ("snapshot ≤ applied", snapshot, applied),
        ("applied ≤ commit", applied, commit),
        ("commit ≤ last", commit, last.index),
        ("durable ≤ last", durable, last.index),
        ("applied ≤ durable", applied, durable),
    ];
    for (rule, low, high) in ordered {
        if low > high {
            return violation(Property::Order, || format!("{id}: {rule} does not hold: {low}, {high}"));
        }
    }
    for peer in &status.peers {
        if peer.match_index >= peer.next_index || peer.next_index > last.index.next() {
            return violation(Property::Order, || {
                format!(
                    "{id}: {} has match {} and next {}, but the last entry is {last}",
                    peer.id, peer.match_index, peer.next_index
                )
            });
        }
    }
    Ok(())
}

/// Checks that a node has not acknowledged entries beyond its `durable` index.
pub(super) fn check_acknowledgment(node: impl Display, index: u64, durable: u64) -> CheckResult {
    if index <= durable {
        return Ok(());
    }
    violation(Property::Promise, || {
        format!("{node} acknowledges entries up to {index}, but only {durable} is durable (§5.3)")
    })
}

/// Checks that a leader has not removed entries between two status reports in the same term.
/// `before` is the last entry in the earlier report. `current_term` is the term of the entry now at
/// that index, or `None` if that index was compacted.
pub(super) fn check_append_only(
    id: NodeId,
    before: LogPosition,
    last: LogPosition,
    current_term: Option<Term>,
) -> CheckResult {
    if last.index >= before.index && current_term.is_none_or(|term| term == before.term) {
        return Ok(());
    }
    violation(Property::LeaderAppendOnly, || format!("{id} leads, had the entry {before}, and now ends with {last}"))
}

/// Checks that a write took effect after `floor`, the highest index known to be committed when the
/// write was invoked.
pub(super) fn check_write_index(label: impl Display, floor: Index, index: Index) -> CheckResult {
    if index > floor {
        return Ok(());
    }
    violation(Property::Linearizability, || {
        format!("{label} was invoked after {floor} was committed, but took effect at {index}")
    })
}

/// Checks that a read saw at least `floor`, the highest index known to be committed when the read
/// was invoked.
pub(super) fn check_read_index(label: impl Display, floor: Index, index: Index) -> CheckResult {
    if index >= floor {
        return Ok(());
    }
    violation(Property::Linearizability, || {
        format!("{label} was invoked after {floor} was committed, but reads at {index}")
    })
}

/// Checks that `node` commits the same entry at `index` as other nodes did. `known` is the entry
/// that they committed.
pub(super) fn check_same_commit(
    node: NodeId,
    index: Index,
    entry: (Term, Digest),
    known: (Term, Digest),
) -> CheckResult {
    if entry == known {
        return Ok(());
    }
    violation(Property::StateMachineSafety, || {
        format!("{node} commits {index}@{} where {index}@{} is committed", entry.0, known.0)
    })
}
