//! The core's two monotonic time sources: a caller-supplied clock, and the ticks that drive timers.
//!
//! The clock keeps advancing while the process or host is suspended, and leases are measured
//! against it. Tick-based timers advance by at most one heartbeat interval per suspension. A
//! suspended node cannot receive messages, so it must not conclude that its peers failed.

use super::entry::EntryKind;
use super::types::{TICK_US, Ticks};
use super::{Progress, Raft, RoleState};
use crate::util::mutants::mutant;

/// The clock reading as of the latest input.
#[derive(Clone, Copy, Debug, Default)]
#[allow(clippy::struct_field_names, reason = "the suffix is the unit")]
pub(super) struct Clock {
    /// The current time on the cluster's clock, in microseconds.
    pub(super) now_us: u64,
    /// The clock reading up to which ticks have been counted, or `None` before the first tick.
    counted_to_us: Option<u64>,
    /// When a client's command was last added to the log on this node, in microseconds.
    last_command_us: Option<u64>,
}

impl Clock {
    /// Advances the clock to `now_us`, the time of the current input.
    pub(super) fn advance(&mut self, now_us: u64) {
        let awake_us = now_us.saturating_sub(self.now_us).min(TICK_US);
        self.now_us = mutant!("lease_survives_suspension", self.now_us.max(now_us), self.now_us + awake_us);
    }

    /// Records the current time as the arrival time of the latest client command. A command can
    /// arrive as a log entry or as part of a snapshot.
    pub(super) fn record_command(&mut self) {
        self.last_command_us = Some(self.now_us);
    }

    /// Discards all overdue ticks but one, so that they do not advance the timers. Ticks become
    /// overdue when the process is paused, for example.
    pub(super) fn discard_overdue_ticks(&mut self) {
        self.counted_to_us = self.counted_to_us.map(|us| us.max(self.now_us.saturating_sub(TICK_US)));
    }

    /// Returns the number of ticks since the last call, capped at `max_ticks`.
    pub(super) fn count_ticks(&mut self, max_ticks: Ticks) -> Ticks {
        let counted_to_us = self.counted_to_us.unwrap_or_else(|| self.now_us.saturating_sub(TICK_US));
        // Round to the nearest tick, because tick inputs arrive slightly early or late.
        let ticks = (self.now_us.saturating_sub(counted_to_us) + TICK_US / 2) / TICK_US;
        self.counted_to_us = Some(counted_to_us + ticks * TICK_US);
        mutant!("campaign_on_resume", ticks.min(max_ticks), ticks)
    }
}

impl Raft {
    /// Returns the timestamp for a new entry on this leader. `local_us` is the leader's clock
    /// reading when the entry was proposed.
    ///
    /// Each node's clock counts from the start of its process. If timestamps used it directly, a
    /// new leader with a longer uptime would make them jump and expire all client sessions. A new
    /// leader instead continues from the last entry's timestamp, and adds at most the time that it
    /// has observed since then.
    pub(super) fn log_time_us(&mut self, kind: EntryKind, local_us: u64) -> u64 {
        let snapshot_time = || self.snapshot.as_ref().map(|meta| meta.proposed_at_us);
        let last_us = self.log.last_proposed_at_us().or_else(snapshot_time).unwrap_or(0);
        let RoleState::Leader(leader) = &mut self.role else { return last_us };
        if !kind.is_from_client() {
            return last_us;
        }
        let elapsed_us = self.clock.last_command_us.map_or(0, |at_us| self.clock.now_us - at_us);
        let first_us = if last_us == 0 {
            local_us
        } else {
            local_us.clamp(last_us, mutant!("log_time_jumps", last_us.saturating_add(elapsed_us), u64::MAX))
        };
        let (log_origin_us, local_origin_us) = *leader.time_origin_us.get_or_insert((first_us, local_us));
        self.clock.record_command();
        log_origin_us.saturating_add(local_us.saturating_sub(local_origin_us)).max(last_us)
    }

    /// Returns the number of upcoming ticks in which the node has nothing to do, assuming that no
    /// other input arrives. Returns 0 if that number is unknown.
    ///
    /// The caller may sleep through these ticks and step them before the next input.
    #[must_use]
    pub fn idle_ticks(&self) -> Ticks {
        let last = self.log.last().index;
        let heartbeat = self.options.heartbeat_ticks;
        let is_waiting = self.transfer.is_some() || self.divergence.is_some() || self.pending_reads() > 0;
        if is_waiting || self.applied != last || !self.unsynced.is_empty() {
            return 0;
        }
        match &self.role {
            RoleState::Leader(leader) => {
                let is_caught_up =
                    |peer: &Progress| peer.match_index == last && peer.silent_ticks(self.now) <= heartbeat;
                let is_idle = leader.catch_up.is_none() && leader.progress.values().all(is_caught_up);
                if is_idle { leader.heartbeat_at.saturating_sub(self.now + 1) } else { 0 }
            }
            // A follower needs no ticks until it has missed two heartbeats.
            RoleState::Follower if self.leader.is_some() => {
                // The caller sleeps through idle ticks, so end them well before the election
                // timeout. Otherwise oversleeping a little could trigger an election.
                let max_ticks = self.options.election_timeout_ticks.saturating_sub(heartbeat + 1);
                (2 * heartbeat + 2).min(max_ticks).saturating_sub(self.election_elapsed())
            }
            RoleState::Follower | RoleState::PreCandidate(_) | RoleState::Candidate => 0,
        }
    }
}
