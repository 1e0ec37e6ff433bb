//! Numbers the alarms of a session, and notes since when each has been active.
//!
//! An alarm is identified by its kind and its nodes, so its text may change while it is active. An
//! alarm stays active if it is missing from only a few reports.

use std::mem::discriminant;
use std::sync::Arc;
use std::time::Duration;

use super::Hub;
use crate::model::{Alarm, AlarmKind, HaltReason, NodeView, RunState};
use crate::raft::NodeId;
use crate::session::member::MemberState;
use crate::util::time::{ClusterTime, RealTime};

/// An alarm is cleared if it is not reported for this long. The period spans several node reports
/// and heartbeats.
const CLEAR_AFTER: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub(super) struct AlarmLog {
    last_number: u64,
    /// The active alarms, each with the real time at which it was last reported.
    known: Vec<(Alarm, RealTime)>,
}

/// Returns whether two alarms have the same kind and concern the same nodes.
fn is_same_kind(one: &Alarm, other: &Alarm) -> bool {
    (one.node, one.about, discriminant(&one.kind)) == (other.node, other.about, discriminant(&other.kind))
        && one.kind.cause() == other.kind.cause()
}

/// Marks an unreachable node as halted if an alarm says why it exited. A halting node sends that
/// reason to its peers.
pub(super) fn mark_halted(nodes: &mut [NodeView], alarms: &[Alarm]) {
    for alarm in alarms {
        let (reason, cause) = match &alarm.kind {
            AlarmKind::Halted { reason, cause } => (reason, *cause),
            AlarmKind::Violation { evidence } => (evidence, Some(HaltReason::Violation)),
            _ => continue,
        };
        let is_gone =
            |node: &&mut NodeView| node.id == alarm.about && matches!(node.run_state, RunState::Unreachable { .. });
        if let Some(node) = nodes.iter_mut().find(is_gone) {
            node.run_state = RunState::Halted { reason: reason.as_str().into(), cause };
        }
    }
}

impl AlarmLog {
    /// Records the currently reported alarms. Returns the active alarms.
    pub(super) fn merge(&mut self, found: Vec<Alarm>, real_now: RealTime, now: ClusterTime) -> Vec<Alarm> {
        // Match unchanged alarms first. Otherwise an alarm of the same kind with a new text could
        // take over an unchanged alarm's entry in `known`.
        let mut found = found;
        let is_unchanged = |known: &Alarm, alarm: &Alarm| is_same_kind(known, alarm) && known.text == alarm.text;
        found.sort_by_key(|alarm| !self.known.iter().any(|(known, _)| is_unchanged(known, alarm)));
        for alarm in found {
            let unchanged = self.known.iter().position(|(known, _)| is_unchanged(known, &alarm));
            let changed =
                || self.known.iter().position(|(known, seen)| *seen != real_now && is_same_kind(known, &alarm));
            if let Some((known, seen)) = unchanged.or_else(changed).and_then(|index| self.known.get_mut(index)) {
                known.kind = alarm.kind;
                known.text = alarm.text;
                *seen = real_now;
                continue;
            }
            self.last_number += 1;
            self.known.push((Alarm { number: self.last_number, since: now, ..alarm }, real_now));
        }
        // Clear a `Diverged` alarm as soon as it is no longer reported, because new evidence may
        // point to a different member. Founders that have met never wait again.
        let grace = |alarm: &Alarm| match alarm.kind {
            AlarmKind::Diverged { .. } | AlarmKind::Meeting { .. } => Duration::ZERO,
            _ => CLEAR_AFTER,
        };
        self.known.retain(|(alarm, seen)| real_now.since(*seen) <= grace(alarm));
        self.known.iter().map(|(alarm, _)| alarm.clone()).collect()
    }
}

impl Hub {
    /// Collects the alarms raised by the nodes and by the session's own checks.
    pub(super) fn collect_alarms(
        &mut self,
        states: &[Arc<MemberState>],
        voters: &[NodeId],
        now: ClusterTime,
    ) -> Vec<Alarm> {
        let mut found = self.nodes.alarms(&self.config.engine);
        found.extend(super::other_clusters::too_small(self.nodes.all(), &self.launcher.addresses()));
        found.extend(states.iter().flat_map(|state| state.alarms.iter().cloned()));
        found.extend(super::divergence::alarms(states, voters));
        found.extend_from_slice(self.analysis.alarms());

        // Founders wait for each other in every start. While the console is starting them, that is no fault.
        let are_all_alive = self.launcher.nodes().iter().all(|node| self.launcher.is_alive(*node));
        if self.capabilities.owns_cluster && are_all_alive {
            found.retain(|alarm| !matches!(alarm.kind, AlarmKind::Meeting { .. }));
        }
        self.alarms.merge(found, self.real_now(), now)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alarm_keeps_its_number_as_text_changes_and_gets_new_one_if_it_recurs() {
        let mut log = AlarmLog::default();
        let alarm = |seconds: u64| Alarm::new(NodeId(2), format!("waits for {seconds} s"));
        let at = |ms: u64| ms * 1_000;
        let alarms = log.merge(vec![alarm(1)], RealTime::from_micros(at(0)), ClusterTime::from_secs(5));
        assert_eq!((alarms[0].number, alarms[0].since), (1, ClusterTime::from_secs(5)));
        let alarms = log.merge(vec![alarm(2)], RealTime::from_micros(at(900)), ClusterTime::from_millis(5_900));
        assert_eq!((alarms[0].number, alarms[0].text.as_str()), (1, "waits for 2 s"));
        assert_eq!(
            log.merge(Vec::new(), RealTime::from_micros(at(1_000)), ClusterTime::from_secs(6)).len(),
            1,
            "the alarm should survive one missing report"
        );
        assert_eq!(log.merge(Vec::new(), RealTime::from_micros(at(2_000)), ClusterTime::from_secs(7)), []);
        assert_eq!(log.merge(vec![alarm(1)], RealTime::from_micros(at(3_000)), ClusterTime::from_secs(8))[0].number, 2);
        let about = |node: u64| Alarm { about: NodeId(node), ..Alarm::new(NodeId(2), "another clock".to_owned()) };
        assert_eq!(
            log.merge(
                vec![about(3), about(4), alarm(7), alarm(8)],
                RealTime::from_micros(at(3_100)),
                ClusterTime::from_secs(8)
            )
            .len(),
            4
        );
    }
}
