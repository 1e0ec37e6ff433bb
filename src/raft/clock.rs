//! Time as the core knows it: a clock that its caller reads, and ticks that all timers count.
//!
//! The clock goes on while the node or its machine is suspended, and leases count by it. Timers that judge the silence of
//! others count only a heartbeat interval of such a gap: who did not run could not hear anybody.
//!
//! Kept true: neither falls.
//! Not here: the length of cluster time against real time (`transport/clock.rs`).

use super::entry::EntryKind;
use super::types::{TICK_US, Ticks};
use super::{Progress, Raft, RoleState};
use crate::util::mutants::mutant;

/// The clock at the newest input.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Clock {
    /// Cluster time in microseconds.
    pub(super) now_us: u64,
    /// Up to where ticks were counted; `None` before the first.
    counted_to_us: Option<u64>,
    /// When a client's command was last added to the log on this node, in microseconds.
    last_command: Option<u64>,
}

impl Clock {
    /// An input was taken at `now_us`.
    pub(super) fn read(&mut self, now_us: u64) {
        let awake_us = now_us.saturating_sub(self.now_us).min(TICK_US);
        self.now_us = mutant!("lease_survives_suspension", self.now_us.max(now_us), self.now_us + awake_us);
    }

    /// Records that a client's command was just added to the log, or arrived in a snapshot.
    pub(super) fn note_command(&mut self) {
        self.last_command = Some(self.now_us);
    }

    /// Of the time up to now, at most one more tick will be counted.
    pub(super) fn forget_gap(&mut self) {
        self.counted_to_us = self.counted_to_us.map(|us| us.max(self.now_us.saturating_sub(TICK_US)));
    }

    /// Ticks since the last call, but at most `most`.
    pub(super) fn count_ticks(&mut self, most: Ticks) -> Ticks {
        let counted_to_us = self.counted_to_us.unwrap_or_else(|| self.now_us.saturating_sub(TICK_US));
        // To the nearest tick, because inputs come a little early or late.
        let ticks = (self.now_us.saturating_sub(counted_to_us) + TICK_US / 2) / TICK_US;
        self.counted_to_us = Some(counted_to_us + ticks * TICK_US);
        mutant!("campaign_on_resume", ticks.min(most), ticks)
    }
}

impl Raft {
    /// The timestamp for a new entry of this leader. `own_us` is its own clock when the entry was proposed.
    ///
    /// Each process counts time from its own start. A new leader therefore continues from the last entry, and adds only the time
    /// that it has seen pass since that entry. Otherwise a leader with a longer uptime would expire all sessions at once.
    pub(super) fn log_time_us(&mut self, kind: EntryKind, own_us: u64) -> u64 {
        let of_snapshot = || self.snapshot.as_ref().map(|meta| meta.proposed_at_us);
        let last_us = self.log.last_proposed_at_us().or_else(of_snapshot).unwrap_or(0);
        let RoleState::Leader(leader) = &mut self.role else { return last_us };
        if !kind.is_from_client() {
            return last_us;
        }
        let passed_us = self.clock.last_command.map_or(0, |at_us| self.clock.now_us - at_us);
        let first_us = if last_us == 0 {
            own_us
        } else {
            own_us.clamp(last_us, mutant!("log_time_jumps", last_us.saturating_add(passed_us), u64::MAX))
        };
        let (log_from_us, own_from_us) = *leader.time_origin_us.get_or_insert((first_us, own_us));
        self.clock.note_command();
        log_from_us.saturating_add(own_us.saturating_sub(own_from_us)).max(last_us)
    }

    /// Returns how many ticks will have no effect unless another input arrives, or 0 if unknown.
    ///
    /// The caller may sleep through these ticks and step them before the next input.
    #[must_use]
    pub fn idle_ticks(&self) -> Ticks {
        let (last, heartbeat) = (self.log.last().index, self.options.heartbeat_ticks);
        let is_waiting = self.transfer.is_some() || self.dispute.is_some() || self.pending_reads() > 0;
        if is_waiting || self.applied != last || !self.unsynced.is_empty() {
            return 0;
        }
        match &self.role {
            RoleState::Leader(leader) => {
                let follows = |peer: &Progress| peer.match_index == last && peer.silent_ticks(self.now) <= heartbeat;
                let is_calm = leader.catch_up.is_none() && leader.progress.values().all(follows);
                if is_calm { leader.heartbeat_at.saturating_sub(self.now + 1) } else { 0 }
            }
            // Until two heartbeats are late.
            RoleState::Follower if self.leader.is_some() => {
                // Even a pause of the process on top of these ticks must not end the election timeout.
                let most = self.options.election_timeout_ticks.saturating_sub(heartbeat + 1);
                (2 * heartbeat + 2).min(most).saturating_sub(self.election_elapsed())
            }
            RoleState::Follower | RoleState::PreCandidate(_) | RoleState::Candidate => 0,
        }
    }
}
