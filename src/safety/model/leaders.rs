//! Checks the three safety properties that concern leaders.
//!
//! Election Safety: at most one leader can be elected in a given term (paper §5.2, Figure 3).
//!
//! Election Safety is checked in two ways: against the nodes that claim to be leader, and against
//! the votes that were cast. Each vote is recorded before any candidate can count it.
//!
//! Leader Append-Only: a leader never overwrites or deletes entries in its log (paper §5.3,
//! Figure 3). This is checked against the leader's disk writes.
//!
//! Leader Completeness: a committed entry is in the logs of the leaders of all higher terms (paper
//! §5.4, Figure 3).
//!
//! Leader Completeness is checked when a leader is elected, and when an entry is committed while a
//! newer leader exists. One comparison is enough, because an entry's hash chain covers all earlier
//! entries.

use super::cluster::{ClusterModel, NodeModel};
use super::members::is_quorum;
use crate::raft::{Index, NodeId, Role, Status, Term, format_node_ids};
use crate::safety::rules::Elections;
use crate::safety::{CheckResult, Property, violation};

/// Records that `node` claims to lead `term`, and checks that it has the votes of a majority.
pub(super) fn check_election(
    cluster: &ClusterModel,
    elections: &mut Elections,
    node: NodeId,
    term: Term,
) -> CheckResult {
    elections.record_election(&node, term)?;
    let voters = elections.voters_for(node, term);
    let log = &cluster.node(node).log;
    let members = cluster.members_at(log, log.last_index());
    // A voter that is being removed may still have to lead until its removal is committed (thesis
    // 4.2.2). Accept a node that is a voter in its committed configuration or any later one.
    let mut index = cluster.node(node).commit;
    let mut may_lead = cluster.members_at(log, index).is_voter(node);
    while index < log.last_index() {
        index = index.next();
        may_lead |= cluster.members_at(log, index).is_voter(node);
    }
    if is_quorum(members, &voters) && may_lead {
        return Ok(());
    }
    violation(Property::ElectionSafety, || {
        format!(
            "{node} leads term {term} with votes from [{}], which is not a majority of {members}",
            format_node_ids(&voters)
        )
    })
}

pub(super) fn check_append_only(node: &NodeModel, id: NodeId, was_leader: bool, status: &Status) -> CheckResult {
    let Some(from) = node.truncated else { return Ok(()) };
    // The node was the leader of the same term both before and after this iteration of its loop. It
    // must therefore have been the leader when it truncated its log.
    if was_leader && status.role == Role::Leader && node.leader_term == Some(status.hard_state.current_term) {
        return violation(Property::LeaderAppendOnly, || {
            format!("{id} leads term {} and truncates its log starting at {from}", status.hard_state.current_term)
        });
    }
    Ok(())
}

/// Checks that `node`, elected in `term`, has every entry committed in earlier terms.
pub(super) fn check_new_leader_log(cluster: &ClusterModel, node: NodeId, term: Term) -> CheckResult {
    // Only consider commits from terms before `term`. If this leader's votes were delayed, a newer
    // leader may already have committed entries that this one lacks.
    let earlier = cluster.commits.range(..term).map(|(_, index)| *index).max();
    has_committed(cluster, node, term, earlier.unwrap_or_default())
}

/// Checks that the leaders of all terms after `term` have the entry just committed at `index`.
pub(super) fn check_later_leader_logs(cluster: &ClusterModel, index: Index, term: Term) -> CheckResult {
    for (id, node) in cluster.nodes() {
        if let Some(leader_term) = node.leader_term.filter(|leader_term| *leader_term > term && node.is_running) {
            has_committed(cluster, id, leader_term, index)?;
        }
    }
    Ok(())
}

fn has_committed(cluster: &ClusterModel, node: NodeId, term: Term, index: Index) -> CheckResult {
    let Some(entry) = cluster.committed_at(index) else { return Ok(()) };
    if cluster.node(node).log.covers(index, entry) {
        return Ok(());
    }
    violation(Property::LeaderCompleteness, || {
        let actual =
            cluster.node(node).log.get(index).map_or_else(|| "nothing".to_owned(), |(term, _)| format!("term {term}"));
        format!(
            "{node} leads term {term} without the committed entry {index}@{}; it has {actual} at that index",
            entry.0
        )
    })
}
