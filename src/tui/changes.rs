//! Distinguishes real cluster changes from the timers and counters that differ in every view.
//!
//! Redrawing, recording and exporting use this to skip work while the cluster is idle.

use crate::diagnosis::{self, Verdict};
use crate::model::{ClusterView, NodeView};
use crate::recording::{Record, SessionRecorder};
use crate::util::time::ClusterDuration;

/// The write rate above which nobody follows single writes.
const BUSY_PER_SECOND: f32 = 10.0;

/// The cluster time between the recorded or drawn views of a cluster under steady load.
pub(crate) const STEADY_INTERVAL: ClusterDuration = ClusterDuration::from_millis(250);

/// Returns whether two views differ only in timers, ages and message counts.
pub(crate) fn is_unchanged(old: &ClusterView, new: &ClusterView) -> bool {
    let log = |node: &NodeView| (node.first_index, node.last, node.commit, node.applied);
    old.nodes.iter().map(log).eq(new.nodes.iter().map(log))
        && (&old.clients, &old.load, old.dropped_details) == (&new.clients, &new.load, new.dropped_details)
        && differs_only_in_writes(old, new)
}

fn differs_only_in_writes(old: &ClusterView, new: &ClusterView) -> bool {
    let state = |node: &NodeView| {
        let is_known = (node.is_stale(), node.is_quarantined(), node.native.is_some());
        (node.id, node.role, node.is_learner, node.term, node.voted_for, node.leader, is_known)
    };
    old.nodes.len() == new.nodes.len()
        && old.nodes.iter().zip(&new.nodes).all(|(old, new)| state(old) == state(new) && old.run_state == new.run_state)
        && old.faults == new.faults
        && old.links == new.links
        && (old.stopped, old.pace, &old.name) == (new.stopped, new.pace, &new.name)
        && (old.session.hosting, old.session.chaos, &old.alarms)
            == (new.session.hosting, new.session.chaos, &new.alarms)
        && (&old.session.mode, old.session.values_masked) == (&new.session.mode, new.session.values_masked)
}

/// Returns whether a recording needs `new`, which directly follows `old`. One view per second is
/// enough for a healthy, idle cluster.
pub(crate) fn is_worth_recording(old: &ClusterView, new: &ClusterView) -> bool {
    let is_same_second = old.now.as_secs() == new.now.as_secs();
    new.stopped || !(is_same_second && is_unchanged(old, new) && diagnosis::is_idle(old) && diagnosis::is_idle(new))
}

/// Returns whether writes succeed, and faster than a person can follow.
pub(crate) fn is_busy(view: &ClusterView) -> bool {
    !view.stopped
        && !view.pace.is_slow()
        && matches!(diagnosis::verdict(view), Verdict::Ok { per_second: Some(rate), .. } if rate > BUSY_PER_SECOND)
}

/// Returns whether two views of a busy cluster differ only in the progress of writes.
pub(crate) fn is_steady(old: &ClusterView, new: &ClusterView) -> bool {
    differs_only_in_writes(old, new) && is_busy(old) && is_busy(new)
}

/// Records `new`, which directly follows `old`, unless a replay can do without it.
pub(crate) fn record_view(recorder: &mut SessionRecorder, at_ms: u64, old: &ClusterView, new: &ClusterView) {
    if !is_worth_recording(old, new) {
        recorder.record_idle(at_ms, new);
    } else if is_steady(old, new) {
        recorder.record_steady(at_ms, new, STEADY_INTERVAL);
    } else {
        recorder.record(at_ms, Record::View(Box::new(new.clone())));
    }
}
