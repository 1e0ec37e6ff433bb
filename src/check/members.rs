//! Configurations follow each other safely (paper §6; thesis 4.1 to 4.3, with the correction of 2015).
//!
//! A leader appends a configuration only when the one before is committed, and after it has committed an entry of its own
//! term. Voters change through a joint configuration. Ids of removed members never come back. Each node uses the newest
//! configuration in its log.
//!
//! Kept true: majorities are counted here, not by the code under test.
//! Not here: what majorities decide (`commit_quorum.rs`, `election_safety.rs`).

use std::collections::BTreeMap;

use super::cluster_model::ClusterModel;
use super::log_model::LogModel;
use super::{CheckResult, Property, broken};
use crate::raft::{Configuration, Entry, Index, LogPosition, NodeId, Status, Term};

/// All configurations that any node ever wrote.
#[derive(Clone, Debug)]
pub(super) struct Configurations {
    first: Configuration,
    written: BTreeMap<(Index, Term), Configuration>,
    /// Written for the first time in this turn, by the leader that made them.
    new: Vec<LogPosition>,
}

impl Configurations {
    pub(super) fn new(first: Configuration) -> Self {
        Self { first, written: BTreeMap::new(), new: Vec::new() }
    }

    /// An entry was written for the first time.
    pub(super) fn note(&mut self, entry: &Entry) {
        if let Some(configuration) = Configuration::of(entry) {
            self.written.insert((entry.index, entry.term), configuration);
            self.new.push(entry.position());
        }
    }
}

/// Whether these nodes decide: more than half of the voters, and while joint of both sets.
pub(super) fn is_quorum(configuration: &Configuration, nodes: &[NodeId]) -> bool {
    let halves = [configuration.voters(), configuration.outgoing()];
    halves.into_iter().enumerate().all(|(place, half)| {
        let agree = half.iter().filter(|voter| nodes.contains(voter)).count();
        2 * agree > half.len() || place == 1 && half.is_empty()
    })
}

impl ClusterModel {
    fn log_has(&self, log: &LogModel, index: Index, term: Term) -> bool {
        match log.at(index) {
            Some((here, _)) => here == term,
            None => {
                index < log.base().position.index && self.committed_at(index).is_some_and(|(there, _)| there == term)
            }
        }
    }

    /// The configuration of this log after the entry at `index`.
    pub(super) fn members_at(&self, log: &LogModel, index: Index) -> &Configuration {
        let known = self.configurations.written.range(..=(index, Term(u64::MAX))).rev();
        let mut here = known.filter(|((at, term), _)| self.log_has(log, *at, *term));
        here.next().map_or(&self.configurations.first, |(_, configuration)| configuration)
    }

    /// The newest committed configuration.
    pub(super) fn committed_members(&self) -> &Configuration {
        let known = self.configurations.written.iter().rev();
        let mut committed =
            known.filter(|((at, term), _)| self.committed_at(*at).is_some_and(|(there, _)| there == *term));
        committed.next().map_or(&self.configurations.first, |(_, configuration)| configuration)
    }

    /// The newest committed configuration, and all that may follow it.
    pub(super) fn possible_members(&self) -> impl Iterator<Item = &Configuration> {
        let committed = self.committed_members();
        let later = self.configurations.written.values().filter(|other| other.index() > committed.index());
        std::iter::once(committed).chain(later)
    }

    /// Whether what these nodes have is safe now. When a joint configuration is committed, the next one decides alone as soon
    /// as a leader has written it.
    pub(super) fn keeps_committed(&self, holders: &[NodeId]) -> bool {
        let committed = self.committed_members();
        is_quorum(committed, holders)
            || self
                .possible_members()
                .skip(1)
                .any(|next| committed.is_joint() && next.voters() == committed.voters() && is_quorum(next, holders))
    }
}

/// Checks the configurations that were made in this turn.
pub(super) fn check_new(cluster: &mut ClusterModel, id: NodeId) -> CheckResult {
    for LogPosition { index, term } in std::mem::take(&mut cluster.configurations.new) {
        let log = &cluster.node(id).log;
        let before = cluster.members_at(log, index.previous());
        let Some(next) = cluster.configurations.written.get(&(index, term)) else { continue };
        let told = |why: &str| {
            broken(Property::Members, || format!("{id} writes `{next}` at {index}@{term} after `{before}`: {why}"))
        };
        if before.index() > cluster.frontier() {
            return told("that one is not committed");
        }
        if !cluster.commits.contains_key(&term) {
            return told("it has committed nothing in its term yet");
        }
        let follows = if before.is_joint() {
            !next.is_joint() && next.voters() == before.voters()
        } else if next.voters() == before.voters() {
            !next.is_joint()
        } else {
            next.outgoing() == before.voters()
        };
        if !follows {
            return told("their majorities may have no member in common");
        }
        if next.learners().iter().any(|learner| next.voters().contains(learner)) {
            return told("a voter is a learner too");
        }
        let earlier = cluster.configurations.written.range(..(index, Term::ZERO));
        let in_this_log =
            earlier.filter(|((at, term), _)| cluster.log_has(log, *at, *term)).map(|(_, earlier)| earlier);
        let in_this_log: Vec<_> = in_this_log.chain([&cluster.configurations.first]).collect();
        let was_removed =
            |node: &NodeId| !before.is_member(*node) && in_this_log.iter().any(|earlier| earlier.is_member(*node));
        if next.members().iter().any(was_removed) {
            return told("an id is used again");
        }
    }
    Ok(())
}

/// Checks that a node uses the newest configuration in its log.
pub(super) fn in_force(cluster: &ClusterModel, id: NodeId, status: &Status) -> CheckResult {
    let node = cluster.node(id);
    let newest = cluster.members_at(&node.log, status.last.index);
    // A new node is sent the log from its start, and the first members are not in it.
    let knows_nobody = status.configuration == Configuration::unknown() && newest.is_first();
    if node.installing.is_some() || knows_nobody || status.configuration == *newest {
        return Ok(());
    }
    broken(Property::Members, || {
        format!("{id} uses `{}`, but the newest configuration in its log is `{newest}`", status.configuration)
    })
}

/// Checks that a snapshot has the members of its last entry.
pub(super) fn in_snapshot(cluster: &ClusterModel, id: NodeId, last: Index, found: &Configuration) -> CheckResult {
    let right = cluster.members_at(&cluster.node(id).log, last);
    if found == right {
        return Ok(());
    }
    broken(Property::Snapshots, || format!("{id} takes a snapshot at {last} with `{found}`, the members are `{right}`"))
}

/// Checks that a node which is told that it was removed, or concludes so, really was.
pub(super) fn was_removed(cluster: &ClusterModel, id: NodeId) -> CheckResult {
    let members = cluster.committed_members();
    if id < members.next_id() && !members.is_member(id) {
        return Ok(());
    }
    broken(Property::Members, || format!("{id} is treated as removed, but the committed members are `{members}`"))
}
