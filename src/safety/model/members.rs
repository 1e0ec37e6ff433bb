//! Checks that membership changes are safe (paper §6; thesis 4.1 to 4.3, with the 2015 correction).
//!
//! A leader may append a configuration only after the previous one is committed, and after it has
//! committed an entry of its own term. Voters change through a joint configuration. The IDs of
//! removed members are never reused. Each node uses the newest configuration in its log.
//!
//! Majorities are computed here, independently of the code under test.

use std::collections::BTreeMap;

use super::cluster::{ClusterModel, LogModel};
use crate::raft::{Configuration, Entry, Index, LogPosition, NodeId, Status, Term};
use crate::safety::{CheckResult, Property, violation};

/// All configurations that any node ever wrote.
#[derive(Clone, Debug)]
pub(super) struct Configurations {
    first: Configuration,
    written: BTreeMap<(Index, Term), Configuration>,
    /// The positions of the configurations that a leader created in this iteration of the node
    /// loop.
    new: Vec<LogPosition>,
}

impl Configurations {
    pub(super) fn new(first: Configuration) -> Self {
        Self { first, written: BTreeMap::new(), new: Vec::new() }
    }

    /// Records a newly created entry if it is a configuration.
    pub(super) fn record(&mut self, entry: &Entry) {
        if let Some(configuration) = Configuration::of(entry) {
            self.written.insert((entry.index, entry.term), configuration);
            self.new.push(entry.position());
        }
    }
}

/// Returns whether `nodes` include a majority of the voters. A joint configuration requires a
/// majority of both voter sets.
pub(super) fn is_quorum(configuration: &Configuration, nodes: &[NodeId]) -> bool {
    let voter_sets = [configuration.voters(), configuration.outgoing()];
    voter_sets.into_iter().enumerate().all(|(position, voters)| {
        let agree = voters.iter().filter(|voter| nodes.contains(voter)).count();
        2 * agree > voters.len() || (position == 1 && voters.is_empty())
    })
}

impl ClusterModel {
    fn log_has(&self, log: &LogModel, index: Index, term: Term) -> bool {
        match log.get(index) {
            Some((entry_term, _)) => entry_term == term,
            None => {
                index < log.base().position.index
                    && self.committed_at(index).is_some_and(|(committed_term, _)| committed_term == term)
            }
        }
    }

    /// Returns the configuration that is in effect in `log` at `index`.
    pub(super) fn members_at(&self, log: &LogModel, index: Index) -> &Configuration {
        let written = self.configurations.written.range(..=(index, Term(u64::MAX))).rev();
        let mut in_log = written.filter(|((entry_index, term), _)| self.log_has(log, *entry_index, *term));
        in_log.next().map_or(&self.configurations.first, |(_, configuration)| configuration)
    }

    /// Returns the newest committed configuration.
    pub(super) fn committed_members(&self) -> &Configuration {
        let written = self.configurations.written.iter().rev();
        let mut committed = written.filter(|((entry_index, term), _)| {
            self.committed_at(*entry_index).is_some_and(|(committed_term, _)| committed_term == *term)
        });
        committed.next().map_or(&self.configurations.first, |(_, configuration)| configuration)
    }

    /// Returns the newest committed configuration, and every configuration that may follow it.
    pub(super) fn possible_members(&self) -> impl Iterator<Item = &Configuration> {
        let committed = self.committed_members();
        let later = self.configurations.written.values().filter(|other| other.index() > committed.index());
        std::iter::once(committed).chain(later)
    }

    /// Returns whether an entry stored on `holders` is safe from loss, which normally takes a
    /// quorum of the committed configuration. If that configuration is joint and a leader has
    /// already appended the final one, a majority of the new voters is enough.
    pub(super) fn is_safe_on(&self, holders: &[NodeId]) -> bool {
        let committed = self.committed_members();
        is_quorum(committed, holders)
            || self
                .possible_members()
                .skip(1)
                .any(|next| committed.is_joint() && next.voters() == committed.voters() && is_quorum(next, holders))
    }
}

/// Checks the configurations that were created in this iteration of the node loop.
pub(super) fn check_new(cluster: &mut ClusterModel, id: NodeId) -> CheckResult {
    for LogPosition { index, term } in std::mem::take(&mut cluster.configurations.new) {
        let log = &cluster.node(id).log;
        let before = cluster.members_at(log, index.previous());
        let Some(next) = cluster.configurations.written.get(&(index, term)) else { continue };
        let violation = |reason: &str| {
            violation(Property::Members, || {
                format!("{id} writes `{next}` at {index}@{term} after `{before}`: {reason}")
            })
        };
        if before.index() > cluster.commit_index() {
            return violation("that one is not committed");
        }
        if !cluster.commits.contains_key(&term) {
            return violation("it has committed nothing in its term yet");
        }
        let follows = if before.is_joint() {
            !next.is_joint() && next.voters() == before.voters()
        } else if next.voters() == before.voters() {
            !next.is_joint()
        } else {
            next.outgoing() == before.voters()
        };
        if !follows {
            return violation("their majorities may have no member in common");
        }
        if next.learners().iter().any(|learner| next.voters().contains(learner)) {
            return violation("a voter is a learner too");
        }
        let earlier = cluster.configurations.written.range(..(index, Term::ZERO));
        let in_this_log = earlier
            .filter(|((entry_index, term), _)| cluster.log_has(log, *entry_index, *term))
            .map(|(_, earlier)| earlier);
        let in_this_log: Vec<_> = in_this_log.chain([&cluster.configurations.first]).collect();
        let was_removed =
            |node: &NodeId| !before.is_member(*node) && in_this_log.iter().any(|earlier| earlier.is_member(*node));
        if next.members().iter().any(was_removed) {
            return violation("an id is used again");
        }
    }
    Ok(())
}

/// Checks that a node uses the newest configuration in its log.
pub(super) fn check_active(cluster: &ClusterModel, id: NodeId, status: &Status) -> CheckResult {
    let node = cluster.node(id);
    let newest = cluster.members_at(&node.log, status.last.index);
    // A joining node may not know any configuration yet, because the cluster's initial membership
    // is not stored in the log.
    let is_joining = status.configuration == Configuration::unknown() && newest.is_first();
    if node.installing.is_some() || is_joining || status.configuration == *newest {
        return Ok(());
    }
    violation(Property::Members, || {
        format!("{id} uses `{}`, but the newest configuration in its log is `{newest}`", status.configuration)
    })
}

/// Checks that a snapshot contains the configuration in effect at its last entry.
pub(super) fn check_snapshot(cluster: &ClusterModel, id: NodeId, last: Index, found: &Configuration) -> CheckResult {
    let expected = cluster.members_at(&cluster.node(id).log, last);
    if found == expected {
        return Ok(());
    }
    violation(Property::Snapshots, || {
        format!("{id} takes a snapshot at {last} with `{found}`, the members are `{expected}`")
    })
}

/// Checks that a node is no longer in the committed configuration. Called whenever the node or one
/// of its peers reports the node as removed.
pub(super) fn check_removed(cluster: &ClusterModel, id: NodeId) -> CheckResult {
    let members = cluster.committed_members();
    if id < members.next_id() && !members.is_member(id) {
        return Ok(());
    }
    violation(Property::Members, || format!("{id} is treated as removed, but the committed members are `{members}`"))
}
