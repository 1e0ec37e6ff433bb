//! The state machine together with its pending queries and committed entries.
//!
//! A node runs the state machine inline while that is fast. Otherwise it moves the [`Applier`] to
//! another thread, and later gets it back with the results. No lock is needed, and each step sees a
//! consistent state. Entries are applied exactly once and in order.
//!
//! A thread handoff takes about 10 µs, so a state machine that declares `is_quick` runs inline, for
//! at most 10 ms per turn. Others run on a thread in slices of 2 ms or one command. Speed is not
//! auto-detected, because the first slow command could cause an election.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;

use super::{ClientOutcome, FailureReason};
use crate::machine::sessions::KeptReply;
use crate::machine::{ApplyContext, InSession, ReplicatedState};
use crate::raft::{Batch, Digest, Entry, EntryKind, Index, LogPosition, Ticket};

/// The maximum number of results to preallocate space for. Reserving space for every pending entry
/// would be wasteful, because a slow state machine applies only a few at a time.
const RESERVED_MAX: usize = 1_024;

/// The replicated state, together with the queries to answer and the entries to apply.
pub struct Applier {
    state: ReplicatedState,
    /// A counter that increases each time that a snapshot from the leader replaces the state.
    pub(super) generation: u64,
    /// The index of the last applied entry.
    applied: Index,
    queries: VecDeque<(Ticket, Bytes)>,
    /// Committed entries waiting to be applied. No batch is empty.
    batches: VecDeque<Batch>,
    results: MachineResults,
}

/// The query replies and applied entries that the state machine has produced.
#[derive(Default)]
pub(super) struct MachineResults {
    pub(super) query_replies: Vec<(Ticket, ClientOutcome)>,
    pub(super) applied: Vec<AppliedEntry>,
}

impl MachineResults {
    pub(super) fn is_empty(&self) -> bool {
        self.query_replies.is_empty() && self.applied.is_empty()
    }
}

/// The result of applying one entry.
pub(super) struct AppliedEntry {
    pub(super) position: LogPosition,
    /// The outcome for the client that proposed the entry.
    pub(super) outcome: ClientOutcome,
    /// The command that the state machine executed, if any.
    pub(super) command: Option<Bytes>,
    /// The digest of the state after the entry was applied.
    pub(super) digest: Digest,
}

impl Applier {
    pub(super) fn new(state: ReplicatedState, generation: u64, applied: Index) -> Self {
        Self {
            state,
            generation,
            applied,
            queries: VecDeque::new(),
            batches: VecDeque::new(),
            results: MachineResults::default(),
        }
    }

    pub(super) fn state(&self) -> &ReplicatedState {
        &self.state
    }

    pub(super) fn state_mut(&mut self) -> &mut ReplicatedState {
        &mut self.state
    }

    pub(super) const fn applied(&self) -> Index {
        self.applied
    }

    /// Appends queries and entry batches to the pending work. No batch may be empty.
    pub(super) fn enqueue(
        &mut self,
        queries: impl Iterator<Item = (Ticket, Bytes)>,
        batches: impl Iterator<Item = Batch>,
    ) {
        self.queries.extend(queries);
        self.batches.extend(batches);
    }

    pub(super) fn is_idle(&self) -> bool {
        self.queries.is_empty() && self.batches.is_empty()
    }

    /// Answers pending queries and then applies pending entries. Calls `has_time` before each item,
    /// and stops early if it returns false.
    pub(crate) fn work(&mut self, has_time: &mut dyn FnMut() -> bool) {
        self.results.applied.reserve(self.batches.iter().map(|batch| batch.len()).sum::<usize>().min(RESERVED_MAX));
        while !self.is_idle() && has_time() {
            if let Some((ticket, query)) = self.queries.pop_front() {
                let answer = self.answer(&query);
                self.results.query_replies.push((ticket, answer));
            } else if let Some(mut batch) = self.batches.pop_front() {
                let applied = self.apply(&batch[0]);
                self.results.applied.push(applied);
                batch.advance(1);
                if !batch.is_empty() {
                    self.batches.push_front(batch);
                }
            }
        }
    }

    /// Removes the unanswered queries, so that the state that replaces this one can answer them.
    pub(super) fn take_queries(&mut self) -> VecDeque<(Ticket, Bytes)> {
        std::mem::take(&mut self.queries)
    }

    pub(super) fn take_results(&mut self) -> MachineResults {
        std::mem::take(&mut self.results)
    }

    /// Answers a query from the current state.
    pub(super) fn answer(&self, query: &[u8]) -> ClientOutcome {
        ClientOutcome::Value { index: self.applied, reply: self.state.machine().query(query) }
    }

    fn apply(&mut self, entry: &Entry) -> AppliedEntry {
        let position = entry.position();
        let context = ApplyContext::new(entry.index.0, entry.term.0, Duration::from_micros(entry.proposed_at_us));
        let (outcome, command) = match entry.kind {
            EntryKind::NoOp | EntryKind::Configuration => (applied_at(position, Bytes::new()), None),
            EntryKind::Command => {
                let reply = self.state.apply(&entry.command, context);
                (applied_at(position, reply), Some(entry.command.clone()))
            }
            EntryKind::Session => outcome_in_session(position, self.state.apply_in_session(&entry.command, context)),
        };
        self.applied = entry.index;
        AppliedEntry { position, outcome, command, digest: Digest(self.state.digest()) }
    }
}

fn applied_at(position: LogPosition, reply: Bytes) -> ClientOutcome {
    ClientOutcome::Applied { position, reply }
}

/// Converts the result of a client session request into the reply for the client. Also returns the
/// command if the state machine executed one.
fn outcome_in_session(position: LogPosition, result: InSession) -> (ClientOutcome, Option<Bytes>) {
    let outcome = match result {
        InSession::Opened => applied_at(position, Bytes::new()),
        InSession::Applied { command, reply } => return (applied_at(position, reply), Some(command)),
        InSession::Repeated(KeptReply { index, term, reply }) => applied_at(LogPosition::new(index, term), reply),
        InSession::Expired => ClientOutcome::SessionExpired,
        InSession::Forgotten => ClientOutcome::Unknown { reason: "its reply is no longer cached".into() },
        InSession::TooMany => ClientOutcome::NotApplied { reason: FailureReason::SessionFull },
    };
    (outcome, None)
}
