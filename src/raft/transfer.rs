//! Leadership transfer (thesis 3.10).
//!
//! A leader that is to hand over appends no more commands. Once the other node has the whole log, the leader tells it to
//! campaign at once. That campaign needs no pre-vote, and voters do not protect the old leader from it. Commands that
//! arrive meanwhile wait here: they go into the log if the transfer fails, and to the new leader otherwise.
//!
//! Kept true: each transfer ends, by its deadline at the latest, and then nothing waits any more; a node that is told to
//! campaign gets no vote that it would not get otherwise, except from those that hear the old leader.
//! Not here: the campaign (`election.rs`), when a node hands over by itself (`server/host/`).

use serde::{Deserialize, Serialize};

use super::event::{EventKind, IgnoreReason, ProgressMode, StepDownReason};
use super::interface::{Outcome, Proposal};
use super::message::{Envelope, Message};
use super::types::{LogPosition, NodeId, Ticket, Ticks};
use super::{Progress, Raft, RoleState};
use crate::util::mutants::mutant;

/// Round trips that a transfer may take, if that is longer than an election timeout.
const ROUND_TRIPS: Ticks = 10;
/// Disk writes in a row that a transfer also waits for: the last entries, the candidate's vote, the others' votes, and one spare.
const WRITES: Ticks = 4;

/// An error from a leadership transfer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum TransferError {
    /// This node is not the leader.
    #[error("this node is not the leader")]
    NotLeader {
        /// The leader, if it is known.
        leader: Option<NodeId>,
    },
    /// The target is already the leader.
    #[error("{0} is already the leader")]
    LeadsAlready(NodeId),
    /// Another transfer is in progress.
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
    /// The target lags by more than one replication window.
    #[error("{0} is too far behind")]
    Behind(NodeId),
    /// No other voter is eligible.
    #[error("no other node can take over as leader right now")]
    Nobody,
    /// The target did not win an election in time, but may still win it.
    #[error("{0} did not take over in time")]
    TookTooLong(NodeId),
}

/// A transfer that is under way, until a new leader is known.
#[derive(Clone, Debug)]
pub(super) struct Transfer {
    ticket: Ticket,
    to: NodeId,
    ends_at: Ticks,
    /// When the other node was last told to campaign.
    told_at: Option<Ticks>,
    /// Commands that have arrived since.
    waiting: Vec<Proposal>,
    waiting_bytes: u64,
}

// The leader's side.
impl Raft {
    pub(super) fn on_transfer(&mut self, ticket: Ticket, to: Option<NodeId>) {
        match self.transfer_target(to) {
            Ok((to, round_trip)) => {
                let takes = self.options.election_timeout_ticks.max(ROUND_TRIPS * round_trip);
                let ends_at = self.now + takes + WRITES * self.write_ticks;
                let (told_at, waiting, waiting_bytes) = Default::default();
                self.transfer = Some(Transfer { ticket, to, ends_at, told_at, waiting, waiting_bytes });
                self.emit(EventKind::TransferStarted { to });
            }
            Err(why) => self.effects.replies.push((ticket, Outcome::Transferred(Err(why)))),
        }
    }

    /// Who is to lead, and the round trip to it.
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
            return self.is_prepared(to, progress).map(|()| (to, round_trip(progress)));
        }
        let voters = leader.progress.iter().filter(|(peer, _)| self.members.current().is_voter(**peer));
        let prepared = voters.filter(|(peer, progress)| self.is_prepared(**peer, progress).is_ok());
        let best = prepared.max_by_key(|(_, progress)| (progress.match_index, std::cmp::Reverse(round_trip(progress))));
        best.map(|(peer, progress)| (*peer, round_trip(progress))).ok_or(TransferError::Nobody)
    }

    fn is_prepared(&self, peer: NodeId, progress: &Progress) -> Result<(), TransferError> {
        if progress.silent_ticks(self.now) >= self.options.election_timeout_ticks {
            return Err(TransferError::NotInContact(peer));
        }
        if !progress.counted || progress.disputes {
            return Err(TransferError::Quarantined(peer));
        }
        if progress.mode == ProgressMode::Snapshot {
            return Err(TransferError::NeedsSnapshot(peer));
        }
        let mut lacks_bytes = 0;
        let mut index = progress.match_index.next();
        while lacks_bytes <= self.options.window_bytes {
            let Some(entry) = self.log.get(index) else { break };
            lacks_bytes += entry.cost_bytes();
            index = index.next();
        }
        let is_behind =
            lacks_bytes > self.options.window_bytes || progress.match_index < self.log.base().position.index;
        if is_behind { Err(TransferError::Behind(peer)) } else { Ok(()) }
    }

    /// Keeps a command while a transfer is under way. Returns it if none is.
    pub(super) fn hold_back(&mut self, proposal: Proposal) -> Option<Proposal> {
        let uncommitted_bytes = match &self.role {
            RoleState::Leader(leader) => leader.uncommitted_bytes,
            RoleState::Follower | RoleState::PreCandidate(_) | RoleState::Candidate => 0,
        };
        let Some(transfer) = &mut self.transfer else { return Some(proposal) };
        let uncommitted_bytes = uncommitted_bytes + transfer.waiting_bytes;
        if uncommitted_bytes >= self.options.uncommitted_bytes_max {
            self.effects.replies.push((proposal.ticket, Outcome::Busy { uncommitted_bytes }));
        } else {
            transfer.waiting_bytes += proposal.command.len() as u64;
            transfer.waiting.push(proposal);
        }
        None
    }

    /// Tells the other node to campaign once it has the whole log, and again with each heartbeat: a message may be lost.
    pub(super) fn advance_transfer(&mut self) {
        let last = self.log.last();
        let RoleState::Leader(leader) = &self.role else { return };
        let Some(transfer) = &mut self.transfer else { return };
        let has_all = leader.progress.get(&transfer.to).is_some_and(|progress| progress.match_index == last.index);
        let is_due = transfer.told_at.is_none_or(|told_at| self.now - told_at >= self.options.heartbeat_ticks);
        if has_all && is_due {
            transfer.told_at = Some(self.now);
            let to = transfer.to;
            self.give_up_lease();
            self.send(to, Message::TimeoutNow { last });
        }
    }

    /// Why this node stops leading when it sees a higher term.
    pub(super) fn reason_of_higher_term(&self, from: NodeId) -> StepDownReason {
        let is_handed_over = |transfer: &Transfer| transfer.to == from && transfer.told_at.is_some();
        if self.is_leader() && self.transfer.as_ref().is_some_and(is_handed_over) {
            StepDownReason::HandedOver
        } else {
            StepDownReason::HigherTerm
        }
    }

    /// Ends a transfer whose time is up.
    pub(super) fn expire_transfer(&mut self) {
        let is_over = self.transfer.as_ref().is_some_and(|transfer| self.now >= transfer.ends_at);
        if mutant!("transfer_without_deadline", is_over, false) {
            self.end_transfer();
        }
    }

    /// A leader is known, or the time is up: whoever waits for the transfer is answered.
    pub(super) fn end_transfer(&mut self) {
        let Some(Transfer { ticket, to, waiting, .. }) = self.transfer.take() else { return };
        let leader = self.leader;
        let outcome = leader.filter(|leader| *leader != self.options.id).ok_or(TransferError::TookTooLong(to));
        if outcome.is_err() {
            self.emit(EventKind::TransferFailed { to });
        }
        self.effects.replies.push((ticket, Outcome::Transferred(outcome)));
        for proposal in waiting {
            mutant!(
                "append_refused_command",
                (),
                self.effects.replies.push((proposal.ticket, Outcome::NotLeader { leader }))
            );
            self.on_propose(proposal);
        }
    }
}

// The other node's side.
impl Raft {
    /// The leader hands over to this node.
    pub(super) fn on_timeout_now(&mut self, envelope: &Envelope, last: LogPosition) {
        let is_voter = self.members.current().is_voter(self.options.id);
        let is_whole = self.log.last() == last && self.log.durable() == last.index;
        if self.leader != Some(envelope.from)
            || !is_whole
            || !self.can_campaign()
            || !is_voter
            || self.dispute.is_some()
        {
            return self.ignore(envelope, IgnoreReason::NotReady);
        }
        self.campaign(true);
        mutant!("lead_on_timeout_now", (), self.become_leader());
    }
}
