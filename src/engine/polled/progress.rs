//! Detects stuck followers from the log indices that the leader periodically reports. Contact times
//! are not enough, because a follower can answer heartbeats without storing new entries.

use std::collections::BTreeMap;
use std::time::Duration;

use tokio::time::Instant;

use super::reading::SourceReading;
use crate::model::{Cause, PeerContact};

/// A lagging follower counts as stuck if its index does not change for this long. The leader
/// reports follower indices with a delay, so this must be longer than that delay.
const STUCK_AFTER: Duration = Duration::from_secs(9);

#[derive(Clone)]
struct Follower {
    index: u64,
    behind_since: Option<Instant>,
    has_kept_up: bool,
    is_stuck: bool,
}

#[derive(Clone, Default)]
pub(in crate::engine) struct ReportedProgress(BTreeMap<String, Follower>);

impl ReportedProgress {
    /// Records the last index of each follower. Followers are compared only with each other,
    /// because the leader's index may include entries that followers do not count.
    pub(in crate::engine) fn update(&mut self, indices: BTreeMap<String, u64>) {
        let highest = indices.values().max().copied();
        let former = std::mem::take(&mut self.0);
        for (id, index) in indices {
            let before = former.get(&id);
            let since = before.filter(|before| before.index == index).and_then(|before| before.behind_since);
            let behind_since = (Some(index) < highest).then(|| since.unwrap_or_else(Instant::now));
            let has_kept_up =
                behind_since.is_none() || before.is_some_and(|before| before.has_kept_up || before.index != index);
            let is_stuck = behind_since.is_some_and(|since| since.elapsed() >= STUCK_AFTER);
            self.0.insert(id, Follower { index, behind_since, has_kept_up, is_stuck });
        }
    }

    /// Adds the stuck followers to a reading, and marks possibly stuck followers as pending.
    pub(in crate::engine) fn apply(&self, reading: &mut SourceReading) {
        for (id, follower) in &self.0 {
            let Some(contact @ PeerContact::Within(_)) = reading.peers.get_mut(id) else { continue };
            // Treat index 0 as unknown. A new leader initially reports every follower as recently
            // seen and at index 0, even if the follower is dead.
            if follower.is_stuck && follower.index > 0 {
                reading.peer_problems.push((
                    id.clone(),
                    Cause::Stuck,
                    format!("the leader reports that it stays at entry {}", follower.index),
                ));
            } else if !follower.has_kept_up || follower.index == 0 {
                *contact = PeerContact::Pending;
            }
        }
    }
}
