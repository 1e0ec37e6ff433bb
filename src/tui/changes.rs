//! Distinguishes real cluster changes from the timers and counters that differ in every view.
//!
//! Redrawing, recording and exporting use this to skip work while the cluster is idle.

use crate::insight;
use crate::model::{ClusterView, NodeView};

/// Returns whether two views differ only in timers, ages and message counts.
pub(crate) fn is_unchanged(old: &ClusterView, new: &ClusterView) -> bool {
    let state = |node: &NodeView| {
        let log = (node.first_index, node.last, node.commit, node.applied);
        let is_known = (node.is_stale(), node.is_quarantined(), node.native.is_some());
        (node.id, node.role, node.is_learner, node.term, node.voted_for, node.leader, log, is_known)
    };
    old.nodes.len() == new.nodes.len()
        && old.nodes.iter().zip(&new.nodes).all(|(old, new)| state(old) == state(new) && old.run_state == new.run_state)
        && old.faults == new.faults
        && old.links == new.links
        && old.clients == new.clients
        && old.load == new.load
        && (old.stopped, old.pace, &old.name) == (new.stopped, new.pace, &new.name)
        && (old.session.hosting, old.session.chaos, &old.alarms)
            == (new.session.hosting, new.session.chaos, &new.alarms)
        && (&old.session.mode, old.session.values_masked) == (&new.session.mode, new.session.values_masked)
        && old.dropped_details == new.dropped_details
}

/// Returns whether a recording needs `new`, which directly follows `old`. One view per second is
/// enough for a healthy, idle cluster.
pub(crate) fn is_worth_recording(old: &ClusterView, new: &ClusterView) -> bool {
    let is_same_second = old.now_us / 1_000_000 == new.now_us / 1_000_000;
    new.stopped || !(is_same_second && is_unchanged(old, new) && insight::is_idle(old) && insight::is_idle(new))
}
