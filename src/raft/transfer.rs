//! Leadership transfer (thesis 3.10).
//!
//! During a transfer, the leader appends no more commands. Once the target has the whole log, the
//! leader sends it `TimeoutNow`. The target campaigns without a pre-vote, and voters may vote for
//! it even while in contact with the old leader. All other voting rules still apply.
//!
//! Commands that arrive during the transfer are queued. They are appended if the transfer fails,
//! and redirected to the new leader if it succeeds. Every transfer ends by its deadline, and then
//! the queue is drained.
//!
//! The queue keeps clients from searching for a leader that does not exist yet. A transfer ends
//! early if the target's connections close.

use serde::{Deserialize, Serialize};

use super::backlog::Backlog;
use super::event::{EventKind, IgnoreReason, ProgressMode, StepDownReason};
use super::interface::{Outcome, Proposal};
use super::message::{Envelope, Message};
use super::types::{LogPosition, NodeId, Ticket, Ticks};
use super::{Progress, Raft, RoleState};
use crate::util::mutants::mutant;

/// A leadership transfer may take this many round trips or one election timeout, whichever is
/// longer.
const DEADLINE_ROUND_TRIPS: Ticks = 10;
/// The number of sequential disk writes that a leadership transfer is given time for. The target
/// writes its missing entries, then its own vote, and then the other nodes write their votes. One
/// write is spare.
const DEADLINE_WRITES: Ticks = 4;

/// An error from a leadership transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum TransferError {
    /// This node is not the leader.
    #[error("this node is not the leader")]
    NotLeader {
        /// The current leader, if known.
        leader: Option<NodeId>,
    },
    /// The target is already the leader.
    #[error("{0} is already the leader")]
    LeadsAlready(NodeId),
    /// Another leadership transfer is in progress.
    #[error("leadership is already being transferred to {0}")]
    UnderWay(NodeId),
    /// The target is not a voter.
    #[error("{0} is not a voter")]
    NotAVoter(NodeId),
    /// The target has not responded within an election timeout.
    #[error("{0} is not responding to the leader")]
    NotInContact(NodeId),
    /// The target may have lost log entries, or its state differs from the leader's.
    #[error("{0} is in quarantine, or its state differs from the leader's")]
    Quarantined(NodeId),
    /// The target needs entries that have been compacted.
    #[error("{0} is receiving a snapshot")]
    NeedsSnapshot(NodeId),
    /// The target lacks more entries than the leader may have in flight to it at once, or its state
    /// machine is seconds behind.
    #[error("{0} is too far behind")]
    Behind(NodeId),
    /// No other voter is eligible to become the leader.
    #[error("no other node can take over as leader right now")]
    Nobody,
    /// The target did not win its election before the transfer's deadline. It may still win later.
    #[error("{0} did not take over in time")]
    TookTooLong(NodeId),
}

/// A leadership transfer in progress. It lasts until a new leader is known or `deadline` passes.
#[derive(Clone, Debug)]
pub(super) struct Transfer {
    ticket: Ticket,
    to: NodeId,
    deadline: Ticks,
    /// The tick at which `TimeoutNow` was last sent to the target.
    timeout_now_sent_at: Option<Ticks>,
    /// Commands received during the leadership transfer.
    queued: Vec<Proposal>,
    queued_bytes: u64,
}

// Leadership transfer, as handled by the leader.
impl Raft {
    pub(super) fn on_transfer(&mut self, ticket: Ticket, to: Option<NodeId>) {
        match self.transfer_target(to) {
            Ok((to, round_trip)) => {
                let timeout = self.options.election_timeout_ticks.max(DEADLINE_ROUND_TRIPS * round_trip);
                let deadline = self.now + timeout + DEADLINE_WRITES * self.write_ticks;
                self.transfer = Some(Transfer {
                    ticket,
                    to,
                    deadline,
                    timeout_now_sent_at: None,
                    queued: Vec::new(),
                    queued_bytes: 0,
                });
                self.emit(EventKind::TransferStarted { to });
            }
            Err(error) => self.effects.replies.push((ticket, Outcome::Transferred(Err(error)))),
        }
    }

    /// Validates the transfer target, or picks the best one if `to` is `None`. Returns the target
    /// and its round-trip time.
    pub(super) fn transfer_target(&self, to: Option<NodeId>) -> Result<(NodeId, Ticks), TransferError> {
        let RoleState::Leader(leader) = &self.role else {
            return Err(TransferError::NotLeader { leader: self.leader });
        };
        if let Some(transfer) = &self.transfer {
            return Err(TransferError::UnderWay(transfer.to));
        }
        let round_trip = |progress: &Progress| progress.flow.round_trip_ticks().unwrap_or(0);
        if let Some(to) = to {
            if to == self.options.id {
                return Err(TransferError::LeadsAlready(to));
            }
            let progress = leader.progress.get(&to).filter(|_| self.members.current().is_voter(to));
            let progress = progress.ok_or(TransferError::NotAVoter(to))?;
            if self.condition_of(to).backlog == Backlog::Stalled && self.backlog.level() != Backlog::Stalled {
                return Err(TransferError::Behind(to));
            }
            return self.check_eligible(to, progress).map(|()| (to, round_trip(progress)));
        }
        let voters = leader.progress.iter().filter(|(peer, _)| self.members.current().is_voter(**peer));
        let eligible = voters.filter(|(peer, progress)| self.check_eligible(**peer, progress).is_ok());
        // A follower that has just died stays eligible for an election timeout, but misses the next heartbeat.
        let latest = eligible.clone().map(|(_, progress)| progress.silent_ticks(self.now)).min().unwrap_or(0);
        let best = eligible.max_by_key(|(peer, progress)| {
            let condition = self.condition_of(**peer);
            let is_responsive = progress.silent_ticks(self.now) < latest + self.options.heartbeat_ticks;
            (
                is_responsive,
                condition.can_carry_majority(),
                condition.backlog,
                condition.room,
                progress.match_index,
                std::cmp::Reverse(round_trip(progress)),
            )
        });
        best.map(|(peer, progress)| (*peer, round_trip(progress))).ok_or(TransferError::Nobody)
    }

    fn check_eligible(&self, peer: NodeId, progress: &Progress) -> Result<(), TransferError> {
        if progress.silent_ticks(self.now) >= self.options.election_timeout_ticks {
            return Err(TransferError::NotInContact(peer));
        }
        if !progress.counted || progress.has_diverged {
            return Err(TransferError::Quarantined(peer));
        }
        if progress.mode == ProgressMode::Snapshot {
            return Err(TransferError::NeedsSnapshot(peer));
        }
        let mut missing_bytes = 0;
        let mut index = progress.match_index.next();
        while missing_bytes <= self.options.window_bytes {
            let Some(entry) = self.log.get(index) else { break };
            missing_bytes += entry.cost_bytes();
            index = index.next();
        }
        let is_behind =
            missing_bytes > self.options.window_bytes || progress.match_index < self.log.base().position.index;
        if is_behind { Err(TransferError::Behind(peer)) } else { Ok(()) }
    }

    /// Returns the target of the transfer in progress.
    pub(crate) fn transfer_in_progress(&self) -> Option<NodeId> {
        self.transfer.as_ref().map(|transfer| transfer.to)
    }

    /// Holds back a proposal during a leadership transfer: queues it, or rejects it if the queue is
    /// full. If there is no transfer, hands the proposal back to the caller.
    pub(super) fn queue_during_transfer(&mut self, proposal: Proposal) -> Option<Proposal> {
        let uncommitted_bytes = match &self.role {
            RoleState::Leader(leader) => leader.uncommitted_bytes,
            RoleState::Follower | RoleState::PreCandidate(_) | RoleState::Candidate => 0,
        };
        let bytes_max = self.waiting_bytes_max();
        let Some(transfer) = &mut self.transfer else { return Some(proposal) };
        let uncommitted_bytes = uncommitted_bytes + transfer.queued_bytes;
        if uncommitted_bytes >= bytes_max {
            self.effects.replies.push((proposal.ticket, Outcome::Busy { uncommitted_bytes }));
        } else {
            transfer.queued_bytes += proposal.command.len() as u64;
            transfer.queued.push(proposal);
        }
        None
    }

    /// Sends `TimeoutNow` once the target has the whole log, and repeats it every heartbeat
    /// interval in case it is lost.
    pub(super) fn advance_transfer(&mut self) {
        let last = self.log.last();
        let RoleState::Leader(leader) = &self.role else { return };
        let Some(transfer) = &mut self.transfer else { return };
        let is_caught_up = leader.progress.get(&transfer.to).is_some_and(|progress| progress.match_index == last.index);
        let is_due = transfer
            .timeout_now_sent_at
            .is_none_or(|timeout_now_sent_at| self.now - timeout_now_sent_at >= self.options.heartbeat_ticks);
        if is_caught_up && is_due {
            transfer.timeout_now_sent_at = Some(self.now);
            let to = transfer.to;
            self.revoke_lease();
            self.send(to, Message::TimeoutNow { last });
        }
    }

    /// Returns the `StepDownReason` to report when node `from` has sent a higher term.
    pub(super) fn step_down_reason(&self, from: NodeId) -> StepDownReason {
        let is_handed_over = |transfer: &Transfer| transfer.to == from && transfer.timeout_now_sent_at.is_some();
        if self.is_leader() && self.transfer.as_ref().is_some_and(is_handed_over) {
            StepDownReason::HandedOver
        } else {
            StepDownReason::HigherTerm
        }
    }

    /// Moves the transfer's deadline to the next tick if its target is no longer connected. A closed
    /// connection shows that the target has died long before its silence does.
    pub(crate) fn abandon_transfer_if_disconnected(&mut self, is_connected: impl FnOnce(NodeId) -> bool) {
        if let Some(transfer) = &mut self.transfer
            && !is_connected(transfer.to)
        {
            transfer.deadline = self.now;
        }
    }

    /// Ends the transfer if its deadline has passed.
    pub(super) fn expire_transfer(&mut self) {
        let is_expired = self.transfer.as_ref().is_some_and(|transfer| self.now >= transfer.deadline);
        if mutant!("transfer_without_deadline", is_expired, false) {
            self.end_transfer();
        }
    }

    /// Ends the transfer, reports its result and resubmits the queued proposals. Called when a
    /// leader is known or the deadline passes.
    pub(super) fn end_transfer(&mut self) {
        let Some(Transfer { ticket, to, queued, .. }) = self.transfer.take() else { return };
        let leader = self.leader;
        let outcome = leader.filter(|leader| *leader != self.options.id).ok_or(TransferError::TookTooLong(to));
        if outcome.is_err() {
            self.emit(EventKind::TransferFailed { to });
        }
        self.effects.replies.push((ticket, Outcome::Transferred(outcome)));
        for proposal in queued {
            mutant!(
                "append_refused_command",
                (),
                self.effects.replies.push((proposal.ticket, Outcome::NotLeader { leader }))
            );
            self.on_propose(proposal);
        }
    }
}

// Leadership transfer, as handled by the target node.
impl Raft {
    /// Campaigns immediately at the leader's request, if this node is eligible and up to date.
    pub(super) fn on_timeout_now(&mut self, envelope: &Envelope, last: LogPosition) {
        let is_voter = self.members.current().is_voter(self.options.id);
        let is_up_to_date = self.log.last() == last && self.log.durable() == last.index;
        if self.leader != Some(envelope.from)
            || !is_up_to_date
            || !self.can_campaign()
            || !is_voter
            || self.divergence.is_some()
        {
            return self.ignore(envelope, IgnoreReason::NotReady);
        }
        self.campaign(true);
        mutant!("lead_on_timeout_now", (), self.become_leader());
    }
}
