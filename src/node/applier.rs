//! The state machine with its work: queries to answer, entries to apply.
//!
//! A node runs the machine itself while that takes no time worth mentioning. Otherwise it gives the machine away, with all that is
//! waiting for it, and takes it back with what was done. So nobody ever waits for a lock, and each step sees one state.
//!
//! Kept true: entries are applied once and in order; between two of them the state is that of one applied index.
//! Not here: who runs it (`mod.rs`, `background.rs`), which entries are committed (`raft/`).

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;

use super::ClientOutcome;
use crate::machine::sessions::KeptReply;
use crate::machine::{ApplyContext, InSession, ReplicatedState};
use crate::raft::{Batch, Digest, Entry, EntryKind, Index, LogPosition, Ticket};

/// Outcomes for which room is made at once. A slow machine does few of the entries that wait.
const RESERVED_MAX: usize = 1_024;

/// The replicated state, and what is to be done with it.
pub struct Applier {
    state: ReplicatedState,
    /// Which state this is: a snapshot from the leader brings another one.
    pub(super) number: u64,
    /// The last entry that is applied.
    applied: Index,
    queries: VecDeque<(Ticket, Bytes)>,
    /// None of them is empty.
    batches: VecDeque<Batch>,
    done: Done,
}

/// What a machine has done.
#[derive(Default)]
pub(super) struct Done {
    pub(super) answers: Vec<(Ticket, ClientOutcome)>,
    pub(super) applied: Vec<AppliedEntry>,
}

impl Done {
    pub(super) fn is_empty(&self) -> bool {
        self.answers.is_empty() && self.applied.is_empty()
    }
}

/// What became of an entry.
pub(super) struct AppliedEntry {
    pub(super) position: LogPosition,
    /// For the client who proposed it.
    pub(super) outcome: ClientOutcome,
    /// The command that changed the machine, if one did.
    pub(super) command: Option<Bytes>,
    /// Of the state after it.
    pub(super) digest: Digest,
}

impl Applier {
    pub(super) fn new(state: ReplicatedState, number: u64, applied: Index) -> Self {
        Self { state, number, applied, queries: VecDeque::new(), batches: VecDeque::new(), done: Done::default() }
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

    /// Gives it more to do, after what it has already. No batch may be empty.
    pub(super) fn ask(&mut self, queries: impl Iterator<Item = (Ticket, Bytes)>, batches: impl Iterator<Item = Batch>) {
        self.queries.extend(queries);
        self.batches.extend(batches);
    }

    pub(super) fn is_idle(&self) -> bool {
        self.queries.is_empty() && self.batches.is_empty()
    }

    /// Answers queries, then applies entries, until all is done or `has_time` says no. It is asked before each.
    pub fn work(&mut self, has_time: &mut dyn FnMut() -> bool) {
        self.done.applied.reserve(self.batches.iter().map(|batch| batch.len()).sum::<usize>().min(RESERVED_MAX));
        while !self.is_idle() && has_time() {
            if let Some((ticket, query)) = self.queries.pop_front() {
                let answer = self.answer(&query);
                self.done.answers.push((ticket, answer));
            } else if let Some(mut batch) = self.batches.pop_front() {
                let applied = self.apply(&batch[0]);
                self.done.applied.push(applied);
                batch.advance(1);
                if !batch.is_empty() {
                    self.batches.push_front(batch);
                }
            }
        }
    }

    pub(super) fn take_done(&mut self) -> Done {
        std::mem::take(&mut self.done)
    }

    /// The answer to a query from the present state.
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

/// What the client hears of an entry of its session at `position`, and the command that the machine applied, if it did.
fn outcome_in_session(position: LogPosition, became: InSession) -> (ClientOutcome, Option<Bytes>) {
    let outcome = match became {
        InSession::Opened => applied_at(position, Bytes::new()),
        InSession::Applied { command, reply } => return (applied_at(position, reply), Some(command)),
        InSession::Repeated(KeptReply { index, term, reply }) => applied_at(LogPosition::new(index, term), reply),
        InSession::Expired => ClientOutcome::SessionExpired,
        InSession::Forgotten => ClientOutcome::Unknown { why: "its reply is no longer cached".into() },
        InSession::TooMany => ClientOutcome::NotApplied { why: "this session has too many pending commands".into() },
    };
    (outcome, None)
}
