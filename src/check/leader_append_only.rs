//! Leader Append-Only: a leader never overwrites or deletes entries in its log (paper §5.3, Figure
//! 3).
//!
//! In a simulation, the check uses the leader's disk writes. In a live cluster, it compares two
//! consecutive status reports.

use super::cluster_model::NodeModel;
use super::{CheckResult, Property, broken};
use crate::raft::{LogPosition, NodeId, Role, Status, Term};

pub(super) fn check(node: &NodeModel, id: NodeId, led_before: bool, status: &Status) -> CheckResult {
    let Some(from) = node.truncated else { return Ok(()) };
    // The node led the same term before and after this iteration of its loop, so it was the leader
    // when it truncated its log.
    if led_before && status.role == Role::Leader && node.leader_term == Some(status.hard_state.current_term) {
        return broken(Property::LeaderAppendOnly, || {
            format!("{id} leads term {} and truncates its log starting at {from}", status.hard_state.current_term)
        });
    }
    Ok(())
}

/// Checks that a leader's log still contains `before`, which was its last entry earlier in the same
/// term. `current_term` is the term of the entry now at that index, or `None` if that index was
/// compacted.
pub(super) fn check_reports(
    id: NodeId,
    before: LogPosition,
    last: LogPosition,
    current_term: Option<Term>,
) -> CheckResult {
    if last.index >= before.index && current_term.is_none_or(|term| term == before.term) {
        return Ok(());
    }
    broken(Property::LeaderAppendOnly, || format!("{id} leads, had the entry {before}, and now ends with {last}"))
}
