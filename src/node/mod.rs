//! One Raft server: protocol, disk and state machine (paper Figure 1).
//!
//! [`Node`] is synchronous and has no clock, no disk and no network. [`Node::turn`] takes inputs, lets the core decide,
//! applies committed entries and emits what has to be done. The order in which promises become durable is written here and
//! nowhere else: a message that depends on a write stays in the outbox until the disk has confirmed the write.
//!
//! A state machine that needs time works elsewhere: it leaves as [`NodeOutput::Work`] and comes back as [`NodeInput::Worked`].
//! Meanwhile the protocol goes on, and what needs the state waits.
//!
//! Kept true: no message promises anything that is not durable yet; each client gets one answer.
//! Not here: threads, sleeping, channels (`driver.rs`, `writer.rs`, `background.rs`).

mod applier;
mod background;
mod commit_notices;
mod disk_watch;
pub mod driver;
mod failure;
pub(crate) mod group;
mod handle;
pub(crate) mod histogram;
pub(crate) mod inspection;
mod known;
pub(crate) mod meters;
pub(crate) mod opening;
mod paced;
pub mod recent;
mod requests;
pub(crate) mod store_notes;
#[cfg(test)]
mod tests;
mod ticker;
pub mod tracer;
mod trouble;
mod waiting;
#[doc(hidden)]
pub mod writer;

use std::collections::{BTreeMap, VecDeque};

use bytes::{Bytes, BytesMut};
use serde::{Deserialize, Serialize};

use crate::machine::sessions::SessionRequest;
use crate::machine::{Frozen, ReplicatedState, StateMachine};
use crate::raft::{
    Batch, Cause, ChangeMembers, ChunkRequest, Digest, Effects, Entry, EntryKind, Envelope, Event, EventKind, Index,
    Input, LogPosition, MemberChange, Message, NodeId, Outcome, Persist, Proposal, Raft, SESSIONS_SINCE, Send,
    SnapshotMeta, SnapshotRequest, Status, SyncPoint, TICK_US, Ticket, TransferError,
};
use crate::storage::Snapshots;
use crate::util::mutants::mutant;
pub use applier::Applier;
use applier::{AppliedEntry, Done};
pub use failure::FailureReason;
use meters::{LogFacts, Meters};
use trouble::Trouble;
use waiting::WaitingClients;

/// Small commands of sessions share allocations of about this size. A log frees them together too.
const BLOCK_BYTES: usize = 4 << 10;

/// The number of newest entries whose contents a node can report.
pub const TAIL_ENTRIES: u64 = 32;

/// Everything that can happen to a node.
pub enum NodeInput {
    /// 10 ms of cluster time passed.
    Tick,
    /// A message arrived.
    Receive(Envelope),
    /// A client submits a command.
    Submit {
        /// Never used before since the node started.
        ticket: Ticket,
        /// Passed to the machine as it is.
        command: Bytes,
    },
    /// A client opens a session, or submits a command in one.
    InSession {
        /// Never used before since the node started.
        ticket: Ticket,
        /// What it asks for.
        request: SessionRequest,
    },
    /// An operator changes the members of the cluster.
    ChangeMembers {
        /// Never used before since the node started.
        ticket: Ticket,
        /// The changes, which take effect together.
        changes: Vec<MemberChange>,
        /// Index of the configuration that they were decided on.
        decided_on: Option<Index>,
    },
    /// A client asks for a linearizable read.
    Read {
        /// Whether a leader may rely on its lease, and so on clocks, instead of asking a majority.
        by_lease: bool,
        /// Never used before since the node started.
        ticket: Ticket,
        /// Passed to the machine as it is.
        query: Bytes,
    },
    /// A client asks for the applied state of this node, however stale.
    ReadLocal {
        /// Never used before since the node started.
        ticket: Ticket,
        /// Passed to the machine as it is.
        query: Bytes,
    },
    /// The state is to be frozen as it is after the newest applied entry, for the client with this ticket.
    Freeze(Ticket),
    /// An operator wants another node to lead.
    Transfer {
        /// Never used before since the node started.
        ticket: Ticket,
        /// Who is to lead; `None`: whoever is best prepared.
        to: Option<NodeId>,
    },
    /// Which version of entries the other members read, those that are connected.
    Versions(BTreeMap<NodeId, u16>),
    /// The machine comes back, with what it has done.
    Worked(Box<Applier>),
    /// This write, and all before it, are durable.
    Persisted(SyncPoint),
    /// The file of a snapshot of the machine is complete and durable.
    SnapshotWritten(SnapshotMeta),
    /// A machine has been rebuilt from a received snapshot.
    Restored {
        /// The snapshot that it was rebuilt from.
        meta: SnapshotMeta,
        /// Replaces the node's state.
        state: ReplicatedState,
    },
    /// Bytes of a snapshot were read for a follower.
    ChunkRead {
        /// The request that this answers.
        request: ChunkRequest,
        /// As many bytes as were asked for, or fewer at the end of the snapshot.
        chunk: Bytes,
    },
    /// The file of a snapshot of this node is damaged or gone.
    SnapshotDamaged(LogPosition),
}

/// The version that it takes to read a state.
fn state_version(state: &ReplicatedState) -> u16 {
    if state.sessions().is_empty() { 1 } else { SESSIONS_SINCE }
}

/// Everything that a node asks of its driver.
pub enum NodeOutput {
    /// Send this message. It may be lost.
    Send(Envelope),
    /// Make this durable, in the order of the requests, and answer with [`NodeInput::Persisted`].
    Persist(Persist),
    /// Write the frozen state to a snapshot file without blocking the node.
    TakeSnapshot {
        /// What the core knows of the snapshot.
        request: SnapshotRequest,
        /// Digest of the frozen state.
        digest: Digest,
        /// Writes the state.
        frozen: Frozen,
    },
    /// Let the machine work without blocking the node, for as long as a client's read may wait, and answer with
    /// [`NodeInput::Worked`].
    Work(Box<Applier>),
    /// The frozen state for the client with this ticket. Its answer follows.
    Frozen(Ticket, Box<FrozenState>),
    /// Rebuild a machine from this durable snapshot without blocking the node.
    Restore(SnapshotMeta),
    /// Read a piece of the newest snapshot.
    ReadChunk(ChunkRequest),
    /// The answer to the client with this ticket.
    Answer(Ticket, ClientOutcome),
    /// What became of a transfer: who leads now, or why this node did not hand over.
    Transferred(Ticket, Result<NodeId, TransferError>),
    /// An event of the protocol.
    Event(Event),
    /// The machine applied a command. One that is repeated in a session is applied once.
    Applied {
        /// Index of its entry.
        index: Index,
        /// As the client submitted it.
        command: Bytes,
    },
}

/// What became of a client's request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClientOutcome {
    /// The command was applied on this node.
    Applied {
        /// Index and term of its entry.
        position: LogPosition,
        /// The machine's reply.
        reply: Bytes,
    },
    /// The answer to a query.
    Value {
        /// Applied index when the machine was asked.
        index: Index,
        /// The machine's reply.
        reply: Bytes,
    },
    /// This node is not the leader. The request had no effect.
    NotLeader {
        /// The leader, if this node knows it.
        leader: Option<NodeId>,
    },
    /// Too many commands wait to be committed or applied. The request had no effect.
    Busy {
        /// Size of the entries that wait.
        uncommitted_bytes: u64,
    },
    /// The command had no effect and never will.
    NotApplied {
        /// The cause.
        why: FailureReason,
    },
    /// The command may take effect later, or never.
    Unknown {
        /// The cause.
        why: FailureReason,
    },
    /// The read was not answered. It can be repeated, because reads change nothing.
    ReadFailed {
        /// The cause.
        why: FailureReason,
    },
    /// The client's session has expired. The command does not act any more, but may have acted before: its outcome is
    /// unknown.
    SessionExpired,
}

/// The state of a node, machine and sessions, frozen after one entry.
pub struct FrozenState {
    /// What a snapshot of it covers.
    pub covers: SnapshotRequest,
    /// Its digest.
    pub digest: Digest,
    /// How much there is in it, for people.
    pub summary: String,
    /// Writes it.
    pub body: Frozen,
}

/// Reads a piece of a snapshot for a follower; may block on the disk.
pub(crate) fn read_chunk(snapshots: &dyn Snapshots, request: ChunkRequest) -> NodeInput {
    // A file may rot after it was written. It is checked whenever it is sent from its start.
    let checked = if request.offset == 0 { snapshots.open(&request.meta).map(drop) } else { Ok(()) };
    match checked.and_then(|()| snapshots.read(&request.meta, request.offset, request.length)) {
        Ok(chunk) => NodeInput::ChunkRead { request, chunk },
        // Or a newer one has replaced it: then the core ignores this.
        Err(error) => {
            tracing::warn!(%error, "a snapshot cannot be sent");
            NodeInput::SnapshotDamaged(request.meta.last)
        }
    }
}

/// Protocol, machine, outbox and waiting clients of one node, from its start to its end.
pub struct Node {
    raft: Raft,
    /// `None` while it works elsewhere.
    machine: Option<Box<Applier>>,
    /// Number of the present state. A machine that comes back with another one was replaced meanwhile.
    machine_number: u64,
    /// Committed entries that the core has handed out, for the machine.
    unapplied: Vec<Batch>,
    /// Queries for the machine.
    queries: Vec<(Ticket, Bytes)>,
    /// A snapshot is to be taken when the machine is here.
    is_snapshot_due: bool,
    /// Clients that wait for the frozen state.
    freezes: Vec<Ticket>,
    /// Messages that wait for a write, in the order of its number.
    outbox: VecDeque<(u64, Envelope, Cause)>,
    /// One for each message sent in this turn.
    causes: Vec<Cause>,
    persisted: u64,
    /// A received snapshot, and the number of the write that makes it durable.
    installing: Option<(u64, SnapshotMeta)>,
    waiting: WaitingClients,
    /// Room for the next commands of sessions.
    block: BytesMut,
    meters: Meters,
    /// The entry that removed this node from the cluster.
    removed_by: Option<Index>,
}

impl Node {
    /// A node that starts. `state` is that of the snapshot that `raft` was given, or empty.
    #[must_use]
    pub fn new(raft: Raft, state: ReplicatedState, client_timeout_ticks: u64) -> Self {
        let mut raft = raft;
        raft.has_version(state_version(&state));
        Self {
            machine: Some(Box::new(Applier::new(state, 0, raft.applied()))),
            machine_number: 0,
            unapplied: Vec::new(),
            queries: Vec::new(),
            is_snapshot_due: false,
            freezes: Vec::new(),
            raft,
            outbox: VecDeque::new(),
            causes: Vec::new(),
            persisted: 0,
            installing: None,
            waiting: WaitingClients::new(client_timeout_ticks * TICK_US),
            block: BytesMut::new(),
            meters: Meters::default(),
            removed_by: None,
        }
    }

    /// Status of the core.
    #[must_use]
    pub fn status(&self) -> Status {
        self.raft.status()
    }

    /// Why the node cannot go on, if it cannot: its core halted, or it was removed from the cluster.
    #[must_use]
    pub fn ended(&self) -> Option<(String, Trouble)> {
        let halted = self.raft.halted().map(|evidence| (evidence.to_owned(), Trouble::Violation));
        let id = self.raft.id();
        halted.or_else(|| Some((trouble::removed(id, self.removed_by?), Trouble::Removed)))
    }

    /// Sets whether a peer refuses this node's store. The next turn reports the effects.
    pub(crate) fn set_excluded(&mut self, is_excluded: bool) {
        self.raft.set_excluded(is_excluded);
    }

    /// The newest entries up to `last` that are in memory.
    pub(crate) fn tail(&self, last: Index) -> Vec<Entry> {
        let indexes = last.0.saturating_sub(TAIL_ENTRIES) + 1..=last.0;
        indexes.filter_map(|index| self.raft.entry(Index(index))).cloned().collect()
    }

    /// What it tells of its log when its status is this.
    pub(crate) fn log_facts(&self, status: &Status) -> LogFacts {
        let places = LogFacts::places(status.last.index, status.commit);
        let entries = places.filter_map(|index| self.raft.entry(index));
        let marks = entries.map(|entry| (entry.position(), entry.chain)).collect();
        LogFacts { marks, acknowledged: self.meters.acknowledged }
    }

    pub(crate) fn meters(&mut self) -> &mut Meters {
        &mut self.meters
    }

    /// Whether this node leads and may answer reads by its lease, as of its last input.
    #[must_use]
    pub fn holds_lease(&self) -> bool {
        self.raft.lease_until_us().is_some()
    }

    /// See [`Raft::idle_ticks`].
    pub(crate) fn idle_ticks(&self) -> u64 {
        if self.waiting.len() == 0 { self.raft.idle_ticks() } else { 0 }
    }

    /// Number of clients that wait for an outcome.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.waiting.len()
    }

    /// The version that it takes to read its log and its state.
    #[must_use]
    pub fn present_version(&self) -> u16 {
        self.raft.present_version()
    }

    /// Whether it leads, and would append newer kinds of entries if all members read them.
    #[must_use]
    pub fn wants_versions(&self) -> bool {
        self.raft.wants_versions()
    }

    /// Index of the last applied entry.
    #[must_use]
    pub fn applied(&self) -> Index {
        self.raft.applied()
    }

    /// The machine, unless it works elsewhere. Reading it directly is not linearizable.
    #[must_use]
    pub fn machine(&self) -> Option<&dyn StateMachine> {
        self.machine.as_ref().map(|machine| machine.state().machine())
    }

    /// Answers at once from the state of this node alone, unless the machine works elsewhere. The answer may be stale, but never
    /// holds anything uncommitted.
    #[must_use]
    pub fn read_local(&self, query: &[u8]) -> Option<ClientOutcome> {
        let answer = self.machine.as_ref()?.answer(query);
        Some(mutant!("local_read_before_apply", answer, {
            let ClientOutcome::Value { reply, .. } = answer else { return None };
            ClientOutcome::Value { index: self.raft.status().commit, reply }
        }))
    }

    /// The causes of the messages that the last turn sent, in the same order.
    #[must_use]
    pub fn causes(&self) -> &[Cause] {
        &self.causes
    }

    /// Processes the inputs that came by `now_us` (cluster time, in microseconds) and emits everything that follows.
    pub fn turn(
        &mut self,
        now_us: u64,
        inputs: impl IntoIterator<Item = NodeInput>,
        emit: &mut impl FnMut(NodeOutput),
    ) {
        self.turn_within(now_us, inputs, &mut || true, emit);
    }

    /// The same, but the machine works here only while `has_time` says so. Then it is given away if anything is left.
    pub fn turn_within(
        &mut self,
        now_us: u64,
        inputs: impl IntoIterator<Item = NodeInput>,
        has_time: &mut dyn FnMut() -> bool,
        emit: &mut impl FnMut(NodeOutput),
    ) {
        self.causes.clear();
        for input in inputs {
            self.take(now_us, input, emit);
        }
        // Applying entries may allow more of them, so repeat until nothing is left.
        loop {
            self.carry_out(now_us, emit);
            if !self.run_machine(now_us, has_time, emit) {
                return;
            }
        }
    }

    fn take(&mut self, now_us: u64, input: NodeInput, emit: &mut impl FnMut(NodeOutput)) {
        match input {
            NodeInput::Tick => {
                self.raft.step(now_us, Input::Tick);
                self.waiting.expire(now_us, &mut |ticket, outcome| emit(NodeOutput::Answer(ticket, outcome)));
            }
            NodeInput::Receive(envelope) => {
                self.meters.received(&envelope, now_us);
                self.raft.step(now_us, Input::Receive(envelope));
            }
            NodeInput::Submit { ticket, command } => self.propose(now_us, ticket, EntryKind::Command, command),
            NodeInput::InSession { ticket, request } => {
                let command = request.encode_in(&mut self.block, BLOCK_BYTES);
                self.propose(now_us, ticket, EntryKind::Session, command);
            }
            NodeInput::ChangeMembers { ticket, changes, decided_on } => {
                self.waiting.submitted(now_us, ticket);
                self.raft.step(now_us, Input::ChangeMembers(ChangeMembers { ticket, changes, decided_on }));
            }
            NodeInput::Read { by_lease, ticket, query } => {
                self.waiting.queried(now_us, ticket, query);
                let read = if by_lease { Input::LeaseRead(ticket) } else { Input::Read(ticket) };
                self.raft.step(now_us, read);
            }
            NodeInput::ReadLocal { ticket, query } => {
                self.waiting.asked(now_us, ticket);
                self.queries.push((ticket, query));
            }
            NodeInput::Freeze(ticket) => {
                self.waiting.asked(now_us, ticket);
                self.freezes.push(ticket);
            }
            NodeInput::Worked(machine) => self.take_back(now_us, machine, emit),
            NodeInput::Versions(heard) => self.raft.step(now_us, Input::Versions(heard)),
            NodeInput::Transfer { ticket, to } => self.raft.step(now_us, Input::Transfer { ticket, to }),
            NodeInput::Persisted(point) => self.persisted(now_us, point, emit),
            NodeInput::SnapshotWritten(meta) => self.raft.step(now_us, Input::SnapshotTaken(meta)),
            NodeInput::Restored { meta, state } => {
                let last = meta.last.index;
                self.raft.has_version(state_version(&state));
                self.machine_number += 1;
                self.machine = Some(Box::new(Applier::new(state, self.machine_number, last)));
                self.unapplied.clear();
                self.is_snapshot_due = false;
                self.raft.step(now_us, Input::SnapshotInstalled(meta));
                self.waiting.covered(last, &mut |ticket, outcome| emit(NodeOutput::Answer(ticket, outcome)));
            }
            NodeInput::SnapshotDamaged(last) => self.raft.step(now_us, Input::SnapshotDamaged { last }),
            NodeInput::ChunkRead { request, chunk } => {
                let ChunkRequest { meta, to, offset, .. } = request;
                self.raft.step(now_us, Input::ChunkRead { last: meta.last, to, offset, chunk });
            }
        }
    }

    fn propose(&mut self, now_us: u64, ticket: Ticket, kind: EntryKind, command: Bytes) {
        self.waiting.submitted(now_us, ticket);
        self.raft.step(now_us, Input::Propose(Proposal { ticket, kind, command, proposed_at_us: now_us }));
    }

    fn persisted(&mut self, now_us: u64, point: SyncPoint, emit: &mut impl FnMut(NodeOutput)) {
        self.persisted = self.persisted.max(point.number);
        self.raft.step(now_us, Input::Persisted(point));
        self.meters.durable(self.raft.durable(), now_us);
        let term = self.raft.current_term();
        while self
            .outbox
            .front()
            .is_some_and(|(number, ..)| *number <= mutant!("send_one_write_early", self.persisted, self.persisted + 1))
        {
            let Some((_, envelope, cause)) = self.outbox.pop_front() else { break };
            // A promise made in an old term is useless by now (T-44). So is a request for votes if the election is over, and
            // the log may have changed since.
            let asks = matches!(envelope.message, Message::RequestVote { .. } | Message::TransferVote { .. });
            let over = asks && !self.raft.is_candidate();
            if envelope.term >= term && !over && self.raft.halted().is_none() {
                self.send(now_us, envelope, cause, emit);
            }
        }
        if let Some((_, meta)) = self.installing.take_if(|(number, _)| *number <= self.persisted) {
            emit(NodeOutput::Restore(meta));
        }
    }

    fn send(&mut self, now_us: u64, envelope: Envelope, cause: Cause, emit: &mut impl FnMut(NodeOutput)) {
        self.meters.sent(&envelope, now_us);
        self.causes.push(cause);
        emit(NodeOutput::Send(envelope));
    }

    /// Carries out one round of effects.
    fn carry_out(&mut self, now_us: u64, emit: &mut impl FnMut(NodeOutput)) {
        let Effects { sends, persist, apply, replies, events, take_snapshot, read_chunks } = self.raft.take_effects();
        for event in events {
            self.meters.event(&event, now_us);
            if let EventKind::Removed { index } = event.kind {
                self.removed_by = Some(index);
            }
            emit(NodeOutput::Event(event));
        }
        // A leader sends its entries before it writes them itself (thesis §10.2.1).
        for Send { after, envelope, cause } in sends {
            match after {
                Some(number) if number > self.persisted => self.outbox.push_back((number, envelope, cause)),
                Some(_) | None => self.send(now_us, envelope, cause, emit),
            }
        }
        if let Some(persist) = persist {
            if let Some(snapshot) = persist.snapshot.as_ref().filter(|snapshot| snapshot.discard_log) {
                self.installing = Some((persist.point.number, snapshot.meta.clone()));
            }
            emit(NodeOutput::Persist(persist));
        }
        for (ticket, outcome) in replies {
            if let Outcome::Transferred(outcome) = outcome {
                emit(NodeOutput::Transferred(ticket, outcome));
                continue;
            }
            if let Outcome::Busy { .. } = outcome {
                self.meters.busy(now_us);
            }
            let query =
                self.waiting.replied(ticket, outcome, &mut |ticket, outcome| emit(NodeOutput::Answer(ticket, outcome)));
            self.queries.extend(query.map(|query| (ticket, query)));
        }
        for request in read_chunks {
            emit(NodeOutput::ReadChunk(request));
        }
        self.freeze(take_snapshot, emit);
        if !apply.is_empty() {
            self.unapplied.push(mutant!("expire_sessions_by_local_clock", apply, {
                apply.iter().map(|entry| Entry { proposed_at_us: now_us, ..entry.clone() }).collect()
            }));
        }
    }
}

// The state machine.
impl Node {
    /// Freezes the state for whoever needs it, if the machine is here.
    fn freeze(&mut self, asked: Option<SnapshotRequest>, emit: &mut impl FnMut(NodeOutput)) {
        self.is_snapshot_due |= asked.is_some();
        let Some(machine) = &self.machine else { return };
        let frozen = |covers| {
            let state = machine.state();
            let (digest, summary) = (Digest(state.digest()), state.machine().summary());
            FrozenState { covers, digest, summary, body: state.snapshot() }
        };
        // The machine may have come back since it was asked for, with a newer state.
        let asked = asked.filter(|request| request.last.index == machine.applied());
        let due = asked.or_else(|| self.is_snapshot_due.then(|| self.raft.snapshot_request()).flatten());
        if let Some(request) = due {
            self.is_snapshot_due = false;
            let FrozenState { covers: request, digest, body: frozen, .. } = frozen(request);
            emit(NodeOutput::TakeSnapshot { request, digest, frozen });
        }
        for ticket in std::mem::take(&mut self.freezes) {
            let outcome = match self.raft.snapshot_request() {
                Some(covers) => {
                    let index = covers.last.index;
                    emit(NodeOutput::Frozen(ticket, Box::new(frozen(covers))));
                    ClientOutcome::Value { index, reply: Bytes::new() }
                }
                None => ClientOutcome::ReadFailed { why: "the state of this node is being replaced".into() },
            };
            self.waiting.answered(ticket, outcome, &mut |ticket, outcome| emit(NodeOutput::Answer(ticket, outcome)));
        }
    }

    /// Lets the machine work here, or gives it away if there is no time. True if it has done something, so that more may follow.
    fn run_machine(
        &mut self,
        now_us: u64,
        has_time: &mut dyn FnMut() -> bool,
        emit: &mut impl FnMut(NodeOutput),
    ) -> bool {
        let Some(machine) = &mut self.machine else { return false };
        machine.ask(self.queries.drain(..), self.unapplied.drain(..));
        if machine.is_idle() {
            return false;
        }
        machine.work(has_time);
        let done = machine.take_done();
        if done.is_empty() {
            self.machine.take().into_iter().for_each(|machine| emit(NodeOutput::Work(machine)));
            return false;
        }
        self.machine_has_done(now_us, done, emit);
        true
    }

    fn take_back(&mut self, now_us: u64, mut machine: Box<Applier>, emit: &mut impl FnMut(NodeOutput)) {
        let mut done = machine.take_done();
        if machine.number == self.machine_number {
            self.machine = Some(machine);
        } else {
            // A snapshot covers what it has applied. Its answers are as good as when they were asked for.
            done.applied.clear();
        }
        self.machine_has_done(now_us, done, emit);
    }

    fn machine_has_done(&mut self, now_us: u64, done: Done, emit: &mut impl FnMut(NodeOutput)) {
        let Done { answers, applied } = done;
        for (ticket, outcome) in answers {
            self.waiting.answered(ticket, outcome, &mut |ticket, outcome| emit(NodeOutput::Answer(ticket, outcome)));
        }
        if applied.is_empty() {
            return;
        }
        let digests = applied.iter().map(|entry| (entry.position.index, entry.digest)).collect();
        for AppliedEntry { position, outcome, command, .. } in applied {
            self.meters.applied(position.index, now_us);
            self.waiting.applied(position, outcome, &mut |ticket, outcome| emit(NodeOutput::Answer(ticket, outcome)));
            if let Some(command) = command {
                emit(NodeOutput::Applied { index: position.index, command });
            }
        }
        self.raft.step(now_us, Input::Applied(digests));
    }
}
