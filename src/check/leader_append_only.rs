//! Leader Append-Only: a leader never overwrites or deletes entries in its log (paper §5.3, Figure 3).
//!
//! Kept true: judged by the leader's disk writes; of a cluster that is only watched, by two of its reports.
//! Not here: what a follower may remove (`committed_immutable.rs`).

use super::cluster_model::NodeModel;
use super::{CheckResult, Property, broken};
use crate::raft::{LogPosition, NodeId, Role, Status, Term};

pub(super) fn check(node: &NodeModel, id: NodeId, led_before: bool, status: &Status) -> CheckResult {
    let Some(from) = node.truncated else { return Ok(()) };
    // It led this term before the turn and still does, so it truncated its own log.
    if led_before && status.role == Role::Leader && node.leads == Some(status.hard_state.current_term) {
        return broken(Property::LeaderAppendOnly, || {
            format!("{id} leads term {} and truncates its log starting at {from}", status.hard_state.current_term)
        });
    }
    Ok(())
}

/// A leader whose last entry was `before` has `here` at that index now, in the same term; `None` where a snapshot covers it.
pub(super) fn kept(id: NodeId, before: LogPosition, last: LogPosition, here: Option<Term>) -> CheckResult {
    if last.index >= before.index && here.is_none_or(|term| term == before.term) {
        return Ok(());
    }
    broken(Property::LeaderAppendOnly, || format!("{id} leads, had the entry {before}, and now ends with {last}"))
}
