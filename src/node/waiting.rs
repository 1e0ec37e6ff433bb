//! Tracks the client requests that are waiting for a reply (paper §8). Each request gets exactly
//! one reply.
//!
//! A command is applied, not applied, or its outcome is unknown. It is *not applied* if another
//! entry was applied at its index. It is *unknown* if the request times out first, because the
//! entry may still be committed later.

use bytes::Bytes;

use super::{ClientOutcome, FailureReason};
use crate::model::{Advice, message};
use crate::raft::{COMMAND_BYTES_MAX, Index, LogPosition, Outcome, Ticket};
use crate::util::mutants::mutant;
use crate::util::queue_map::QueueMap;

fn stalled() -> FailureReason {
    message!["the node's state machine is too far behind; ", Advice::AskWhy, " for details"].into()
}

type ReplyFn<'a> = &'a mut dyn FnMut(Ticket, ClientOutcome);

#[derive(Debug)]
enum RequestState {
    /// A command, with its position once it is in the log.
    Command(Option<LogPosition>),
    /// A read that is waiting for the leader's confirmation. A barrier has no query.
    Query(Option<Bytes>),
    /// A read that is waiting for the state machine.
    Machine,
}

/// The waiting clients of one node.
#[derive(Debug)]
pub(super) struct WaitingClients {
    timeout_us: u64,
    /// The deadline (in microseconds of cluster time) and state of each pending request.
    tickets: QueueMap<Ticket, (u64, RequestState)>,
    /// The ticket of each pending command, keyed by log index and term. The index alone is not
    /// unique, because commands from different terms may share it.
    commands: QueueMap<(Index, crate::raft::Term), Ticket>,
}

impl WaitingClients {
    /// Creates a tracker with no waiting clients. Requests time out after `timeout_us` microseconds
    /// of cluster time.
    #[must_use]
    pub(super) fn new(timeout_us: u64) -> Self {
        Self { timeout_us, tickets: QueueMap::default(), commands: QueueMap::default() }
    }

    pub(super) fn len(&self) -> usize {
        self.tickets.len()
    }

    pub(super) fn contains(&self, ticket: Ticket) -> bool {
        self.tickets.get(ticket).is_some()
    }

    /// Returns the number of log entries whose outcome a client is waiting for, and the lowest
    /// index among them.
    pub(super) fn positions(&self) -> (usize, Option<Index>) {
        (self.commands.len(), self.commands.iter().next().map(|((index, _), _)| index))
    }

    pub(super) fn add_command(&mut self, now_us: u64, ticket: Ticket) {
        self.tickets.insert(ticket, (now_us + self.timeout_us, RequestState::Command(None)));
    }

    /// Registers a linearizable read.
    pub(super) fn add_query(&mut self, now_us: u64, ticket: Ticket, query: Option<Bytes>) {
        self.tickets.insert(ticket, (now_us + self.timeout_us, RequestState::Query(query)));
    }

    /// Registers a local read, which needs no confirmation from the leader.
    pub(super) fn add_local_read(&mut self, now_us: u64, ticket: Ticket) {
        self.tickets.insert(ticket, (now_us + self.timeout_us, RequestState::Machine));
    }

    /// Handles the Raft core's reply to a client request. If the request is a read that may now be
    /// served, returns its query for the state machine.
    pub(super) fn on_core_reply(&mut self, ticket: Ticket, outcome: Outcome, answer: ReplyFn<'_>) -> Option<Bytes> {
        let (_, state) = self.tickets.get_mut(ticket)?;
        let client_outcome = match (outcome, &mut *state) {
            (Outcome::Appended(position), RequestState::Command(appended_at)) => {
                *appended_at = Some(position);
                self.commands.insert((position.index, position.term), ticket);
                mutant!("reply_on_append", return None, ClientOutcome::Applied { position, reply: Bytes::new() })
            }
            (Outcome::NotLeader { leader }, _) | (Outcome::ReadAborted { leader }, RequestState::Command(_)) => {
                ClientOutcome::NotLeader { leader }
            }
            (Outcome::ChangeRefused(refusal), _) => ClientOutcome::NotApplied { reason: refusal.into() },
            (Outcome::TooLong { bytes }, _) => {
                let reason = format!("a command of {bytes} bytes is too long; the limit is {COMMAND_BYTES_MAX}");
                ClientOutcome::NotApplied { reason: reason.into() }
            }
            (Outcome::Busy { uncommitted_bytes }, _) => ClientOutcome::Busy { uncommitted_bytes },
            (Outcome::ReadReady(index), RequestState::Query(None)) => {
                ClientOutcome::Value { index, reply: Bytes::new() }
            }
            (Outcome::ReadReady(_), RequestState::Query(Some(query))) => {
                let query = std::mem::take(query);
                *state = RequestState::Machine;
                return Some(query);
            }
            (Outcome::ReadAborted { .. }, RequestState::Query(_)) => {
                ClientOutcome::ReadFailed { reason: "no leader confirmed the read".into() }
            }
            (Outcome::ReadReady(_), RequestState::Command(_))
            | (Outcome::Appended(_), RequestState::Query(_))
            | (Outcome::Appended(_) | Outcome::ReadReady(_) | Outcome::ReadAborted { .. }, RequestState::Machine)
            | (Outcome::Transferred(_), _) => return None,
        };
        self.tickets.remove(ticket);
        answer(ticket, client_outcome);
        None
    }

    /// Delivers the state machine's reply to a query, if the client is still waiting.
    pub(super) fn on_query_reply(&mut self, ticket: Ticket, outcome: ClientOutcome, answer: ReplyFn<'_>) {
        if self.tickets.remove(ticket).is_some() {
            answer(ticket, outcome);
        }
    }

    /// Replies to the client that proposed the entry at `position`. Any other pending command at or
    /// below that index was overwritten, so its client is told that it was not applied.
    pub(super) fn on_applied(&mut self, position: LogPosition, outcome: ClientOutcome, answer: ReplyFn<'_>) {
        let mut outcome = Some(outcome);
        while let Some(((index, term), ticket)) = self.commands.pop_first_if(|(index, _), _| index <= position.index) {
            if self.tickets.remove(ticket).is_none() {
                continue;
            }
            let is_match = mutant!(
                "match_command_by_index",
                (index, term) == (position.index, position.term),
                index == position.index
            );
            match outcome.take_if(|_| is_match) {
                Some(outcome) => answer(ticket, outcome),
                None => answer(ticket, ClientOutcome::NotApplied { reason: FailureReason::Replaced }),
            }
        }
    }

    /// Reports an unknown outcome for commands up to index `last`, because a snapshot has replaced
    /// their entries.
    pub(super) fn on_snapshot_installed(&mut self, last: Index, answer: ReplyFn<'_>) {
        while let Some((_, ticket)) = self.commands.pop_first_if(|(index, _), _| index <= last) {
            if self.tickets.remove(ticket).is_some() {
                let reason = "a snapshot from the leader replaced the log in the meantime".into();
                answer(
                    ticket,
                    mutant!(
                        "snapshot_means_not_applied",
                        ClientOutcome::Unknown { reason },
                        ClientOutcome::NotApplied { reason }
                    ),
                );
            }
        }
    }

    /// Fails the requests that have timed out, and stops at the first one that has not. The queue
    /// is almost sorted by deadline, so this delays a timeout by at most one tick.
    /// `is_stalled` says that the state machine is the likely cause.
    pub(super) fn expire(&mut self, now_us: u64, is_stalled: bool, answer: ReplyFn<'_>) {
        while let Some((ticket, (_, state))) = self.tickets.pop_first_if(|_, (until_us, _)| *until_us <= now_us) {
            let outcome = match state {
                RequestState::Command(appended) => {
                    let reason = match appended {
                        Some(position) => {
                            self.commands.remove((position.index, position.term));
                            if is_stalled { stalled() } else { FailureReason::Unconfirmed }
                        }
                        None => "no response in time".into(),
                    };
                    mutant!(
                        "timeout_means_not_applied",
                        ClientOutcome::Unknown { reason },
                        ClientOutcome::NotApplied { reason }
                    )
                }
                RequestState::Query(_) if is_stalled => ClientOutcome::ReadFailed { reason: stalled() },
                RequestState::Query(_) => {
                    ClientOutcome::ReadFailed { reason: "no majority confirmed the leader in time".into() }
                }
                RequestState::Machine => {
                    ClientOutcome::ReadFailed { reason: "the state machine did not respond in time".into() }
                }
            };
            answer(ticket, outcome);
        }
    }
}
