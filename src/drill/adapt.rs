//! Adapts a drill to a cluster with slower timers, or with a state machine that the drill's clients cannot use.

use super::condition::HoldTime;
use super::file::{Drill, TIME_BOX_US_MAX, TTL_US_MAX, default_steady_state};
use crate::model::ClusterView;
use crate::util::units::exact_duration;

/// The longest election timeout that a member reports.
pub(super) fn election_timeout_us(view: &ClusterView) -> Option<u64> {
    view.nodes.iter().filter_map(|node| node.vitals.election_timeout_us).max()
}

impl Drill {
    /// Scales the time limits, and returns notes on what sets this cluster apart.
    pub(super) fn adapt_to(&mut self, view: &ClusterView) -> Vec<String> {
        let lacks_pre_vote = view.is_polled() && view.nodes.iter().any(|node| node.vitals.pre_vote == Some(false));
        let note = "the members run without pre-vote, so a disconnected follower can cause an election";
        self.scale_to(view).into_iter().chain(lacks_pre_vote.then(|| note.to_owned())).collect()
    }

    /// Lengthens `ttl` and `within` in steps of a half, if another engine's election timeout exceeds `timed_for`. Returns a note.
    fn scale_to(&mut self, view: &ClusterView) -> Option<String> {
        let timeout_us = election_timeout_us(view).filter(|_| view.is_polled())?;
        let halves = Some(timeout_us.saturating_mul(2).div_ceil(self.timed_for_us?)).filter(|halves| *halves > 2)?;
        let scale = |us: &mut u64, most_us| *us = (us.saturating_mul(halves) / 2).min(most_us);
        scale(&mut self.time_box_us, TIME_BOX_US_MAX);
        for step in &mut self.steps {
            scale(&mut step.ttl_us, TTL_US_MAX);
            for condition in step.expect.iter_mut().chain(&mut step.after) {
                if let HoldTime::Within(us) = &mut condition.timing {
                    scale(us, TTL_US_MAX);
                }
            }
        }
        Some(format!(
            "time limits are scaled by {} for the election timeout of {}",
            halves as f64 / 2.0,
            exact_duration(timeout_us)
        ))
    }

    /// Leaves the clients out. Conditions that the user wrote about them stay, and admission refuses them.
    pub(super) fn drop_clients(&mut self) {
        self.clients = 0;
        if self.steady_state == default_steady_state() {
            self.steady_state.retain(|condition| !condition.figure.is_of_clients());
        }
    }
}
