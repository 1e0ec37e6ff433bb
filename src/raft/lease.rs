//! Lease reads (thesis 6.4.1), which let a leader serve reads without a heartbeat round.
//!
//! After a message from its leader, a voter refuses other candidates for the minimum election
//! timeout. A restarted voter waits equally long, because it may have received such a message
//! before the restart. So once a majority acknowledges a heartbeat round, no other leader can be
//! elected for that long after the round was *sent*. The lease is that period, shortened by the
//! allowed clock drift.
//!
//! Checking the clock once per read is enough: the read arrived before the check, and sees at least
//! the entries committed at that time.
//!
//! As long as drift stays within [`Options::clock_drift_permille`], no node holds a lease while
//! another node holds one or commits entries.
//!
//! [`Options::clock_drift_permille`]: super::Options::clock_drift_permille

use std::collections::VecDeque;

use super::types::{HardState, TICK_US, Term, Ticket, Ticks};
use super::{Options, Raft, Remembered, RoleState};
use crate::util::mutants::mutant;

/// The state from which a leader computes its lease.
#[derive(Clone, Debug, Default)]
pub(super) struct Lease {
    /// The round number and send time (in microseconds) of each recent heartbeat round. The round
    /// numbers are consecutive.
    sent: VecDeque<(u64, u64)>,
    /// Whether the leader has sent `TimeoutNow` to transfer its leadership. The transfer target
    /// could then be elected at any time, so the lease is invalid for the rest of the term.
    is_revoked: bool,
}

impl Lease {
    /// Records a heartbeat round, and drops the rounds sent before `keep_from_us`.
    pub(super) fn record_round(&mut self, round: u64, now_us: u64, keep_from_us: u64) {
        while self.sent.front().is_some_and(|(_, sent_at_us)| *sent_at_us < keep_from_us) {
            self.sent.pop_front();
        }
        self.sent.push_back((round, now_us));
    }

    fn sent_at_us(&self, round: u64) -> Option<u64> {
        let (first, _) = self.sent.front()?;
        let position = usize::try_from(round.checked_sub(*first)?).ok()?;
        self.sent.get(position).map(|(_, sent_at_us)| *sent_at_us)
    }
}

/// Returns the first tick at which a restarted node may vote. The node may have acknowledged a
/// leader's heartbeat just before the restart. Voting too soon could break that leader's lease.
pub(super) fn may_vote_at(options: &Options, recovered: HardState, remembered: Remembered) -> Ticks {
    let earlier_timeout = mutant!("shorter_timeout_forgets_lease", remembered.lease_ticks, 0);
    let wait_ticks = earlier_timeout.max(if options.leases { options.election_timeout_ticks } else { 0 });
    // Add one tick, because the node may have started just before a tick boundary.
    if wait_ticks > 0 && recovered.current_term > Term::ZERO { wait_ticks + 1 } else { 0 }
}

impl Raft {
    /// Returns the lease duration in microseconds.
    ///
    /// Voters count their election timeout in whole ticks. If a heartbeat arrives just before a
    /// tick, their timeout is almost one tick short. The lease is therefore one tick shorter too.
    pub(super) fn lease_us(&self) -> u64 {
        let timeout_us = mutant!(
            "lease_of_longest_timeout",
            self.options.election_timeout_ticks,
            self.options.longest_election_timeout_ticks()
        )
        .saturating_sub(1)
            * TICK_US;
        let drift_permille = mutant!("lease_without_drift_margin", self.options.clock_drift_permille.min(1000), 0);
        timeout_us * u64::from(1000 - drift_permille) / 1000
    }

    /// Returns when this node's leader lease expires, in microseconds of cluster time, or `None` if
    /// it has no lease.
    #[must_use]
    pub fn lease_until_us(&self) -> Option<u64> {
        let RoleState::Leader(leader) = &self.role else { return None };
        if !self.options.leases
            || !self.options.check_quorum
            || mutant!("lease_survives_transfer", leader.lease.is_revoked, false)
        {
            return None;
        }
        let own_id = self.options.id;
        let acked_round = |voter| {
            if voter == own_id {
                leader.round
            } else {
                leader.progress.get(&voter).map_or(0, |progress| progress.round)
            }
        };
        let round = self.members.current().reached_by_majority(acked_round);
        let from_us = mutant!("lease_from_reply", leader.lease.sent_at_us(round)?, self.clock.now_us);
        Some(from_us + self.lease_us()).filter(|until_us| *until_us > self.clock.now_us)
    }

    /// Serves a read from the leader's lease, or falls back to ReadIndex if there is no lease.
    pub(super) fn on_lease_read(&mut self, ticket: Ticket) {
        let is_full = mutant!("unbounded_lease_reads", self.pending_reads() >= self.limits.reads_waiting, false);
        if is_full
            || self.lease_until_us().is_none()
            || mutant!("lease_read_before_noop", !self.has_committed_own_term(), false)
        {
            return self.on_read(ticket);
        }
        self.reads.wait_for(self.commit, ticket);
        self.answer_ready_reads();
    }

    /// Returns the number of heartbeat rounds whose send time the leader is tracking.
    pub(crate) fn lease_rounds_kept(&self) -> usize {
        if let RoleState::Leader(leader) = &self.role { leader.lease.sent.len() } else { 0 }
    }

    pub(super) fn revoke_lease(&mut self) {
        if let RoleState::Leader(leader) = &mut self.role {
            leader.lease.is_revoked = true;
        }
    }
}
