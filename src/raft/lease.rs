//! Lease reads (thesis 6.4.1): a leader that a majority has just answered reads without asking again.
//!
//! A voter that hears its leader gives no other candidate a vote for one shortest election timeout, and one that has just
//! started waits as long, because it may have heard a leader before. So nobody else can be elected for that time after a
//! round of heartbeats was *sent* that a majority has answered: the lease. It is shorter by what clocks may differ.
//!
//! One look at the clock is enough: a read is asked for before the look, and sees at least what was committed then.
//!
//! Kept true: while clocks stay within [`Options::clock_drift_permille`], no two nodes hold a lease at once, nor one a
//! lease while another commits.
//! Not here: what voters refuse (`election.rs`), reads by a round of heartbeats (`read.rs`).
//!
//! [`Options::clock_drift_permille`]: super::Options::clock_drift_permille

use std::collections::VecDeque;

use super::types::{HardState, TICK_US, Term, Ticket, Ticks};
use super::{Options, Raft, Remembered, RoleState};
use crate::util::mutants::mutant;

/// What a leader's lease depends on.
#[derive(Clone, Debug, Default)]
pub(super) struct Lease {
    /// The newest rounds of heartbeats, without gaps: number, and cluster time in microseconds when it was sent.
    sent: VecDeque<(u64, u64)>,
    /// Another node was told to campaign. It may do so at any later time, and voters do not protect this leader from it.
    given_up: bool,
}

impl Lease {
    /// A round of heartbeats is sent. Those before `useful_from_us` are forgotten.
    pub(super) fn sent(&mut self, round: u64, now_us: u64, useful_from_us: u64) {
        while self.sent.front().is_some_and(|(_, sent_at_us)| *sent_at_us < useful_from_us) {
            self.sent.pop_front();
        }
        self.sent.push_back((round, now_us));
    }

    fn sent_at_us(&self, round: u64) -> Option<u64> {
        let (first, _) = self.sent.front()?;
        let place = usize::try_from(round.checked_sub(*first)?).ok()?;
        self.sent.get(place).map(|(_, sent_at_us)| *sent_at_us)
    }
}

/// The tick from which on a node that starts may vote for others. Before, it may have promised a leader to protect it.
pub(super) fn votes_from(options: &Options, recovered: HardState, remembered: Remembered) -> Ticks {
    let before = mutant!("shorter_timeout_forgets_lease", remembered.lease_ticks, 0);
    let promised = before.max(if options.leases { options.election_timeout_ticks } else { 0 });
    // One tick more, because the first may be almost over.
    if promised > 0 && recovered.current_term > Term::ZERO { promised + 1 } else { 0 }
}

impl Raft {
    /// How long a lease lasts, in microseconds. Voters count in ticks, of which the first may be almost over.
    pub(super) fn lease_us(&self) -> u64 {
        let promised_us = mutant!(
            "lease_of_longest_timeout",
            self.options.election_timeout_ticks,
            self.options.longest_election_timeout_ticks()
        )
        .saturating_sub(1)
            * TICK_US;
        let drift_permille = mutant!("lease_without_drift_margin", self.options.clock_drift_permille.min(1000), 0);
        promised_us * u64::from(1000 - drift_permille) / 1000
    }

    /// Returns when this node's leader lease expires, in microseconds of cluster time, or `None` if
    /// it has no lease.
    #[must_use]
    pub fn lease_until_us(&self) -> Option<u64> {
        let RoleState::Leader(leader) = &self.role else { return None };
        if !self.options.leases
            || !self.options.check_quorum
            || mutant!("lease_survives_transfer", leader.lease.given_up, false)
        {
            return None;
        }
        let me = self.options.id;
        let answered = |voter| {
            if voter == me { leader.round } else { leader.progress.get(&voter).map_or(0, |progress| progress.round) }
        };
        let round = self.members.current().reached_by_majority(answered);
        let from_us = mutant!("lease_from_reply", leader.lease.sent_at_us(round)?, self.clock.now_us);
        Some(from_us + self.lease_us()).filter(|until_us| *until_us > self.clock.now_us)
    }

    /// A client wants to read, and trusts the clocks. Without a lease its read is like every other.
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

    /// The number of rounds whose time a leader keeps.
    pub(crate) fn lease_rounds_kept(&self) -> usize {
        if let RoleState::Leader(leader) = &self.role { leader.lease.sent.len() } else { 0 }
    }

    pub(super) fn give_up_lease(&mut self) {
        if let RoleState::Leader(leader) = &mut self.role {
            leader.lease.given_up = true;
        }
    }
}
