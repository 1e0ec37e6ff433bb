//! Decides whether a member keeps up with its leader.

use super::Topology;
use crate::model::lag_trend::LAG_MIN;
use crate::model::{AlarmKind, Cause, NodeView};
use crate::raft::event::ProgressMode;

/// One of our followers may always lack this many committed entries.
const STREAMED_LAG_MAX: u64 = 20;

/// Two polled members may have been read this many seconds apart.
const READINGS_APART: f32 = 3.0;

impl Topology<'_> {
    /// Whether a member would have to catch up before it could help to commit anything.
    pub(crate) fn is_behind(&self, node: &NodeView) -> bool {
        if self.is_copying_from_leader(node) || self.view.has_alarm(node.id, &AlarmKind::Reported(Cause::FallingBehind))
        {
            return true;
        }
        if node.vitals.polling.is_some() {
            return self.is_seconds_behind(node);
        }

        let Some(leader) = self.leader().filter(|leader| leader.native.is_some()) else { return false };
        let Some((progress, commit)) = leader.follower(node.id).zip(leader.commit) else { return false };

        // Some lag is normal. Allow as many entries as are written in one election timeout.
        let per_second = f64::from(leader.vitals.applied_per_second.unwrap_or(0.0));
        let usual = STREAMED_LAG_MAX.max((per_second * self.max_election_timeout.as_secs_f64()) as u64);
        progress.mode != Some(ProgressMode::Replicate)
            || progress.match_index.is_none_or(|has| has.0 + usual < commit.0)
    }

    /// Whether a polled member lags by more than the time between two readings explains.
    pub(crate) fn is_seconds_behind(&self, node: &NodeView) -> bool {
        let per_second = node.vitals.applied_per_second.unwrap_or(0.0);
        self.view.lag(node).is_some_and(|lag| lag >= LAG_MIN && lag as f32 > READINGS_APART * per_second)
    }

    /// Whether a polled member lacks a committed entry, and was not seen to advance.
    pub(crate) fn lags_without_advancing(&self, node: &NodeView) -> bool {
        let lags = node.commit.is_some() && node.commit < self.leader().and_then(|leader| leader.commit);
        lags && node.vitals.polling.is_some() && node.vitals.applied_per_second.is_none_or(|rate| rate <= 0.0)
    }
}
