//! A committed entry is never removed from a log that has it (paper §5.3, §5.4.3).
//!
//! Kept true: checked at every truncation.
//! Not here: the leader's own log (`leader_append_only.rs`).

use super::cluster_model::ClusterModel;
use super::log_model::LogModel;
use super::{CheckResult, Property, broken};
use crate::raft::{Index, NodeId, Term};

/// `node` truncated its log from `from` on, in `term`. Its log was `before`; the model has the log after it.
///
/// A node that is behind may still follow the leader of an earlier term, so entries that only higher terms have
/// committed do not count.
pub(super) fn check(cluster: &ClusterModel, node: NodeId, before: &LogModel, from: Index, term: Term) -> CheckResult {
    let after = &cluster.node(node).log;
    let commit = cluster.node(node).commit;
    if from <= commit && after.at(commit) != before.at(commit) {
        return broken(Property::CommittedImmutable, || {
            format!("{node} truncates its log starting at {from}, but its commit index is {commit}")
        });
    }
    // Several messages may have arrived in one turn: the entry in the same place shows the leader's term.
    let term = after.at(from).map_or(term, |(replacing, _)| replacing);
    let frontier = cluster.commits.range(..=term).map(|(_, index)| *index).max().unwrap_or_default();
    let mut index = from;
    while index <= before.last_index().min(frontier) {
        let committed = cluster.committed_at(index);
        if before.at(index) == committed && after.at(index) != committed {
            return broken(Property::CommittedImmutable, || format!("{node} removes the committed entry {index}"));
        }
        index = index.next();
    }
    Ok(())
}
