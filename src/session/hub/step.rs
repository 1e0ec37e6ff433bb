//! Implements `step` for real nodes: the clock runs until the next event, and then stops.
//!
//! The nodes keep running until the hub notices the event. That takes about 10 ms of real time, or
//! 2 ms of cluster time at the demo's pace.

use std::sync::Arc;

use super::Hub;
use crate::model::{Answer, ClusterEvent, OperationId, narrate};
use crate::session::member::MemberState;
use crate::util::units::duration;

/// The maximum length of a step, in microseconds of cluster time. It exceeds a typical election
/// timeout.
const STEP_US_MAX: u64 = 400_000;

/// A `step` operation in progress.
pub(super) struct Step {
    id: OperationId,
    began_us: u64,
}

impl Hub {
    pub(super) fn begin_step(&mut self, id: OperationId) {
        self.steps.push(Step { id, began_us: self.clock.cluster_now().0 });
        self.stop_clock(false);
    }

    /// Returns whether a step is in progress and any of the events would be shown to the user.
    pub(super) fn ends_step(&self, events: &[ClusterEvent]) -> bool {
        !self.steps.is_empty() && events.iter().any(|event| narrate::sentence(event).is_some())
    }

    /// Completes all steps if an event occurred, a message was sent, or the time limit was reached.
    pub(super) fn settle_steps(&mut self, has_happened: bool) {
        let Some(first) = self.steps.first() else { return };
        let (now_us, is_stopped) = self.clock.cluster_now();
        let passed_us = now_us.saturating_sub(first.began_us);
        let has_sent = |state: &Arc<MemberState>| state.sent.iter().any(|message| message.sent_us > first.began_us);
        let has_happened = has_happened || self.nodes.states().iter().any(has_sent);
        if !has_happened && !is_stopped && passed_us < STEP_US_MAX {
            return;
        }
        self.stop_clock(true);
        self.publish();
        let but = if has_happened { "" } else { " in which nothing happened" };
        for Step { id, .. } in std::mem::take(&mut self.steps) {
            self.answer(id, Answer::Done(format!("stopped after {}{but}", duration(passed_us / 1_000 * 1_000))));
        }
    }

    /// Stops or resumes the cluster clock.
    pub(super) fn stop_clock(&mut self, stopped: bool) {
        if let Some(clock) = self.launcher.clock_control() {
            clock.set_stopped(stopped);
        }
        if !stopped {
            self.own.put_again(|_| true);
        }
    }
}
