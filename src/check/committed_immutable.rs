//! Checks that no truncation removes a committed entry from a log (paper §5.3, §5.4.3).

use super::cluster_model::ClusterModel;
use super::log_model::LogModel;
use super::{CheckResult, Property, broken};
use crate::raft::{Index, NodeId, Term};

/// Checks that `node` removed no committed entry when it truncated its log at `from` in `term`.
/// `before` is the log before the truncation, and the model holds the log after it.
///
/// A lagging node may still follow the leader of an earlier term, so entries that were committed
/// only in later terms are ignored.
pub(super) fn check(cluster: &ClusterModel, node: NodeId, before: &LogModel, from: Index, term: Term) -> CheckResult {
    let after = &cluster.node(node).log;
    let commit = cluster.node(node).commit;
    if from <= commit && after.at(commit) != before.at(commit) {
        return broken(Property::CommittedImmutable, || {
            format!("{node} truncates its log starting at {from}, but its commit index is {commit}")
        });
    }
    // The node may have handled messages from several leaders in one batch. Take the leader's term
    // from the entry that replaced the truncated entry.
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
