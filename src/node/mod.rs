//! One Raft server, which ties together the protocol, the disk and the state machine (paper Figure
//! 1).
//!
//! [`Node`] is synchronous and has no clock, disk or network of its own. [`Node::turn`] feeds
//! inputs to the Raft core, applies committed entries, and emits outputs for a driver to execute.
//! This is the only place that orders messages after writes: a message that depends on a write
//! stays in the outbox until the disk has confirmed that write. Each client request gets exactly
//! one reply.
//!
//! A slow state machine runs on another thread. It leaves as [`NodeOutput::Work`] and returns as
//! [`NodeInput::Worked`]. Meanwhile the protocol continues, and requests that need the state wait.

mod applier;
mod background;
mod commit_notices;
mod disk_watch;
pub mod driver;
pub(crate) mod group_commit;
mod halt_reason;
mod handle;
pub(crate) mod inspection;
mod known_peers;
pub(crate) mod meters;
mod reply_windows;
pub(crate) mod resources;
mod snapshot_guard;
mod snapshot_throttle;
pub(crate) mod startup;
pub(crate) mod store_notes;
#[cfg(test)]
mod tests;
mod ticker;
pub mod tracer;
mod waiting;
#[doc(hidden)]
pub mod writer;

use std::collections::VecDeque;

use bytes::{Bytes, BytesMut};

use crate::machine::sessions::SessionRequest;
use crate::machine::{CommandSet, Frozen, ReplicatedState, StateMachine};
use crate::model::DataSample;
use crate::model::ElectionRules;
use crate::model::RefusalCode;
use crate::model::request::Nudge;
pub use crate::model::{ClientOutcome, FailureReason};
use crate::raft::{
    Batch, Cause, ChangeMembers, ChunkRequest, Digest, Effects, Entry, EntryKind, Envelope, Event, EventKind, Index,
    Input, LogPosition, MemberChange, Message, NodeId, Outcome, OutgoingMessage, Persist, Proposal, Raft, SnapshotMeta,
    SnapshotRequest, Status, SyncPoint, TICK_US, Ticket, TransferError,
};
use crate::storage::Snapshots;
use crate::util::mutants::mutant;
pub use applier::Applier;
use applier::{AppliedEntry, MachineResults};
use halt_reason::HaltReason;
use meters::{LogFacts, Meters};
use waiting::WaitingClients;

/// Small commands from client sessions are packed into shared buffers of about this size.
///
/// A buffer is freed only when all of its commands are. This wastes little memory, because they are
/// neighbors in the log and are compacted at about the same time.
const SESSION_BUFFER_BYTES: usize = 4 << 10;

/// The maximum number of entries from the end of the log that a node includes in a report.
pub(crate) const TAIL_ENTRIES: u64 = 32;

/// An input that a driver passes to a node.
pub enum NodeInput {
    /// 10 ms of cluster time passed.
    Tick,
    /// A message arrived.
    Receive(Envelope),
    /// A client submits a command.
    Submit {
        /// Identifies the request. Must be unique since the node started.
        ticket: Ticket,
        /// The command, which is passed unchanged to the state machine.
        command: Bytes,
    },
    /// A client opens a session, or submits a command in one.
    InSession {
        /// Identifies the request. Must be unique since the node started.
        ticket: Ticket,
        request: SessionRequest,
    },
    /// An operator changes the members of the cluster.
    ChangeMembers {
        /// Identifies the request. Must be unique since the node started.
        ticket: Ticket,
        /// The membership changes, which take effect together.
        changes: Vec<MemberChange>,
        /// The log index of the configuration that the client saw when it chose these changes.
        decided_on: Option<Index>,
    },
    /// A client asks for a linearizable read.
    Read {
        /// Whether the leader may serve the read under its lease instead of contacting a majority.
        /// Lease reads depend on bounded clock drift.
        by_lease: bool,
        /// Identifies the request. Must be unique since the node started.
        ticket: Ticket,
        /// The query, which is passed unchanged to the state machine.
        query: Bytes,
    },
    /// A client waits as for a linearizable read, but does not query the state machine.
    Barrier(Ticket),
    /// A client queries the local state machine. The answer may be stale.
    ReadLocal {
        /// Identifies the request. Must be unique since the node started.
        ticket: Ticket,
        /// The query, which is passed unchanged to the state machine.
        query: Bytes,
    },
    /// A client requests a point-in-time copy of the state as of the last applied entry.
    Freeze(Ticket),
    /// An operator forces an election timeout or a snapshot.
    Nudge(Ticket, Nudge),
    /// An operator requests a leadership transfer.
    Transfer {
        /// Identifies the request. Must be unique since the node started.
        ticket: Ticket,
        /// The new leader, or `None` to pick the most up-to-date voter.
        to: Option<NodeId>,
    },
    /// The state machine has returned from its background thread, with its results.
    Worked(Box<Applier>),
    /// This write, and all before it, are durable.
    Persisted(SyncPoint),
    /// A snapshot file of this node's state is complete and durable.
    SnapshotWritten(SnapshotMeta),
    /// A snapshot of this node's state was abandoned, because it did not fit on the disk.
    SnapshotPostponed,
    /// A state machine has been rebuilt from a received snapshot.
    Restored {
        /// The snapshot from which the state was rebuilt.
        meta: SnapshotMeta,
        /// The restored state, which replaces the node's current state.
        state: ReplicatedState,
    },
    /// Bytes of a snapshot were read for a follower.
    ChunkRead {
        /// The request for this chunk.
        request: ChunkRequest,
        /// The requested bytes. The chunk is shorter at the end of the snapshot.
        chunk: Bytes,
    },
    /// One of this node's snapshot files is damaged or missing.
    SnapshotDamaged(LogPosition),
}

/// An action or notification that a node passes to its driver.
pub enum NodeOutput {
    /// Send this message. It may be lost.
    Send(Envelope),
    /// Make this write durable, then reply with [`NodeInput::Persisted`]. Writes must become
    /// durable in the order in which they were requested.
    Persist(Persist),
    /// Write the frozen state to a snapshot file without blocking the node.
    TakeSnapshot {
        /// The log position and configuration that the snapshot covers.
        request: SnapshotRequest,
        /// Digest of the frozen state.
        digest: Digest,
        /// A closure that serializes the state.
        frozen: Frozen,
    },
    /// Run the state machine on a background thread, then hand it back with [`NodeInput::Worked`].
    /// Hand it back soon, because new client reads cannot be served until then.
    Work(Box<Applier>),
    /// A point-in-time copy of the state, for the client with this ticket. An `Answer` for the same
    /// ticket follows.
    Frozen(Ticket, Box<FrozenState>),
    /// Rebuild the state machine from this durable snapshot without blocking the node.
    Restore(SnapshotMeta),
    /// Read a chunk of the newest snapshot.
    ReadChunk(ChunkRequest),
    /// The answer to the client with this ticket.
    Answer(Ticket, ClientOutcome),
    /// The result of a leadership transfer: the new leader, or the reason for the failure.
    Transferred(Ticket, Result<NodeId, TransferError>),
    /// A Raft protocol event.
    Event(Event),
    /// The state machine applied a command. A command retried within a session is applied once.
    Applied {
        /// The log index of the command.
        index: Index,
        /// The command as the client submitted it.
        command: Bytes,
    },
}

/// A point-in-time copy of a node's state machine and client sessions.
pub struct FrozenState {
    /// The log position and configuration that the state corresponds to.
    pub covers: SnapshotRequest,
    /// The digest of the frozen state.
    pub digest: Digest,
    /// A human-readable summary of the state's contents.
    pub summary: String,
    /// A closure that serializes the state.
    pub body: Frozen,
}

/// Reads a snapshot chunk for a follower. May block on disk.
pub(crate) fn read_chunk(snapshots: &dyn Snapshots, request: ChunkRequest) -> NodeInput {
    // A file can be corrupted after it is written, so verify it at the start of each transfer.
    let checked = if request.offset == 0 { snapshots.open(&request.meta).map(drop) } else { Ok(()) };
    match checked.and_then(|()| snapshots.read(&request.meta, request.offset, request.length)) {
        Ok(chunk) => NodeInput::ChunkRead { request, chunk },
        // Report every failure as `SnapshotDamaged`. A read also fails if a newer snapshot has
        // replaced the file. That false report is harmless, because the Raft core ignores it.
        Err(error) => {
            tracing::warn!(%error, "a snapshot cannot be sent");
            NodeInput::SnapshotDamaged(request.meta.last)
        }
    }
}

/// A running node: its Raft core, state machine, outbox and waiting clients. A restart creates a
/// new `Node`.
pub struct Node {
    raft: Raft,
    /// The state machine, or `None` while it runs on a background thread.
    machine: Option<Box<Applier>>,
    commands: &'static dyn CommandSet,
    /// Incremented whenever a snapshot replaces the state machine. The old machine may still be
    /// running on the background thread. When it returns, its older generation shows that it is
    /// outdated.
    machine_generation: u64,
    /// Committed entries that have not been passed to the state machine yet.
    unapplied: Vec<Batch>,
    /// Queries that have not been passed to the state machine yet.
    queries: Vec<(Ticket, Bytes)>,
    /// The local reads that wait until the state is new enough to be read.
    early_reads: Vec<(Ticket, Bytes)>,
    /// Whether to take a snapshot as soon as the state machine is available.
    is_snapshot_due: bool,
    /// Clients that are waiting for a point-in-time copy of the state.
    freeze_requests: Vec<Ticket>,
    /// Messages that must wait until a disk write is durable, ordered by the sequence number of
    /// that write.
    outbox: VecDeque<(u64, Envelope, Cause)>,
    /// The cause of each message that the current call to [`Self::turn`] has sent. Used for
    /// tracing.
    causes: Vec<Cause>,
    last_durable_write: u64,
    /// A snapshot from the leader that is being saved, paired with the sequence number of its disk
    /// write.
    installing: Option<(u64, SnapshotMeta)>,
    waiting: WaitingClients,
    /// A reusable buffer for encoding commands that belong to a client session.
    session_buffer: BytesMut,
    /// The size of the session table when the state machine was last here.
    session_table_bytes: u64,
    meters: Meters,
    /// The index of the log entry that removed this node from the cluster, if any.
    removed_by: Option<Index>,
}

impl Node {
    /// Creates a node. `state` must match the snapshot that `raft` was created with, or be empty if
    /// there is no snapshot.
    #[must_use]
    pub fn new(raft: Raft, state: ReplicatedState, client_timeout_ticks: u64) -> Self {
        let mut node = Self {
            commands: state.machine().commands(),
            early_reads: Vec::new(),
            machine: Some(Box::new(Applier::new(state, 0, raft.applied()))),
            machine_generation: 0,
            unapplied: Vec::new(),
            queries: Vec::new(),
            is_snapshot_due: false,
            freeze_requests: Vec::new(),
            raft,
            outbox: VecDeque::new(),
            causes: Vec::new(),
            last_durable_write: 0,
            installing: None,
            waiting: WaitingClients::new(client_timeout_ticks * TICK_US),
            session_buffer: BytesMut::new(),
            session_table_bytes: 0,
            meters: Meters::default(),
            removed_by: None,
        };
        node.measure_state();
        node
    }

    #[must_use]
    pub fn status(&self) -> Status {
        self.raft.status()
    }

    pub(crate) fn recently_seen_leader(&self) -> Option<NodeId> {
        self.raft.recently_seen_leader()
    }

    /// Returns the reason that the node must stop, if its core has halted or it was removed from
    /// the cluster.
    pub(crate) fn halt_reason(&self) -> Option<(String, HaltReason)> {
        let halted = self.raft.halted().map(|evidence| (evidence.to_owned(), HaltReason::Violation));
        let id = self.raft.id();
        halted.or_else(|| Some((halt_reason::removal_message(id, self.removed_by?), HaltReason::Removed)))
    }

    /// Sets whether a peer has rejected this node's data directory, in which case this node must
    /// not lead. The next call to [`Self::turn`] emits any resulting outputs.
    pub(crate) fn set_rejected_by_peer(&mut self, is_excluded: bool) {
        self.raft.set_rejected_by_peer(is_excluded);
    }

    /// Returns up to [`TAIL_ENTRIES`] log entries that end at index `last`, skipping any that are
    /// no longer in memory.
    pub(crate) fn tail(&self, last: Index) -> Vec<Entry> {
        let indexes = last.0.saturating_sub(TAIL_ENTRIES) + 1..=last.0;
        indexes.filter_map(|index| self.raft.entry(Index(index))).cloned().collect()
    }

    /// Returns a few keys of the state machine, if it has keys and is not running in the background.
    pub(crate) fn data_sample(&self) -> Option<DataSample> {
        Some(DataSample::new(&self.machine()?.sample(DataSample::KEYS_MAX)?))
    }

    /// Returns hashes of the log at a few indexes, so that an observer can compare the nodes' logs.
    pub(crate) fn log_facts(&self, status: &Status) -> LogFacts {
        let indexes = LogFacts::hash_indexes(status.last.index, status.commit);
        let entries = indexes.filter_map(|index| self.raft.entry(index));
        let hashes = entries.map(|entry| (entry.position(), entry.chain)).collect();
        LogFacts { hashes, acknowledged: self.meters.acknowledged }
    }

    pub(crate) fn meters(&mut self) -> &mut Meters {
        &mut self.meters
    }

    /// Whether this node is a leader that holds a read lease, as of the last input that it
    /// processed.
    pub(crate) fn holds_lease(&self) -> bool {
        self.raft.lease_until_us().is_some()
    }

    /// Returns the number of upcoming ticks that the node can sleep through. This is 0 while any
    /// client is waiting.
    pub(crate) fn idle_ticks(&self) -> u64 {
        if self.waiting.len() == 0 { self.raft.idle_ticks() } else { 0 }
    }

    /// Makes a leadership transfer fail at the next tick if its target is no longer connected.
    pub(crate) fn abandon_transfer_if_disconnected(&mut self, is_connected: impl FnOnce(NodeId) -> bool) {
        self.raft.abandon_transfer_if_disconnected(is_connected);
    }

    /// Index of the last applied entry.
    #[cfg(test)]
    pub(crate) fn applied(&self) -> Index {
        self.raft.applied()
    }

    /// Returns the state machine, unless it is running in the background. Reading it directly is
    /// not linearizable.
    pub(crate) fn machine(&self) -> Option<&dyn StateMachine> {
        self.machine.as_ref().map(|machine| machine.state().machine())
    }

    /// Answers a query from this node's state alone, or returns `None` if the state machine is
    /// running in the background, has diverged or is being rebuilt.
    /// The answer may be stale, but never reflects uncommitted entries.
    pub(crate) fn read_local(&self, query: &[u8]) -> Option<ClientOutcome> {
        if self.raft.has_diverged() || self.raft.applied() < self.raft.first_readable() {
            return None;
        }
        let answer = self.machine.as_ref()?.answer(query);
        Some(mutant!("local_read_before_apply", answer, {
            let ClientOutcome::Value { reply, .. } = answer else { return None };
            ClientOutcome::Value { index: self.raft.status().commit, reply }
        }))
    }

    /// Returns the input that triggered each message sent by the last call to [`Self::turn`], in
    /// sending order.
    pub(crate) fn causes(&self) -> &[Cause] {
        &self.causes
    }

    /// Processes the inputs that arrived by `now_us` (cluster time, in microseconds) and emits the
    /// resulting outputs.
    pub fn turn(
        &mut self,
        now_us: u64,
        inputs: impl IntoIterator<Item = NodeInput>,
        emit: &mut impl FnMut(NodeOutput),
    ) {
        self.turn_within(now_us, inputs, &mut || true, emit);
    }

    /// Like [`Self::turn`], but runs the state machine inline only while `has_time` returns true.
    /// Any remaining work is emitted as [`NodeOutput::Work`].
    pub(crate) fn turn_within(
        &mut self,
        now_us: u64,
        inputs: impl IntoIterator<Item = NodeInput>,
        has_time: &mut dyn FnMut() -> bool,
        emit: &mut impl FnMut(NodeOutput),
    ) {
        self.causes.clear();
        for input in inputs {
            self.handle_input(now_us, input, emit);
        }
        // Applying entries may make the Raft core hand over more committed entries, so repeat until
        // none are left.
        loop {
            self.emit_effects(now_us, emit);
            if !self.run_machine(now_us, has_time, emit) {
                return;
            }
        }
    }

    fn handle_input(&mut self, now_us: u64, input: NodeInput, emit: &mut impl FnMut(NodeOutput)) {
        match input {
            NodeInput::Tick => {
                self.raft.step(now_us, Input::Tick);
                let is_stalled = self.raft.stall().is_some();
                self.waiting
                    .expire(now_us, is_stalled, &mut |ticket, outcome| emit(NodeOutput::Answer(ticket, outcome)));
                self.early_reads.retain(|(ticket, _)| self.waiting.contains(*ticket));
            }
            NodeInput::Receive(envelope) => {
                self.meters.record_received(&envelope, now_us);
                self.raft.step(now_us, Input::Receive(envelope));
            }
            NodeInput::Submit { ticket, command } => match self.refusal(|| self.commands.adds_data(&command)) {
                Some(refusal) => emit(NodeOutput::Answer(ticket, refusal)),
                None => self.propose(now_us, ticket, EntryKind::Command, command),
            },
            NodeInput::InSession { ticket, request } => {
                if let Some(refusal) = self.refusal(|| self.adds_data_in_session(&request)) {
                    return emit(NodeOutput::Answer(ticket, refusal));
                }
                let command = request.encode_in(&mut self.session_buffer, SESSION_BUFFER_BYTES);
                self.propose(now_us, ticket, EntryKind::Session, command);
            }
            NodeInput::ChangeMembers { ticket, changes, decided_on } => {
                self.waiting.add_command(now_us, ticket);
                self.raft.step(now_us, Input::ChangeMembers(ChangeMembers { ticket, changes, decided_on }));
            }
            NodeInput::Read { by_lease, ticket, query } => {
                self.waiting.add_query(now_us, ticket, Some(query));
                let read = if by_lease { Input::LeaseRead(ticket) } else { Input::Read(ticket) };
                self.raft.step(now_us, read);
            }
            NodeInput::Barrier(ticket) => {
                self.waiting.add_query(now_us, ticket, None);
                self.raft.step(now_us, mutant!("barrier_by_lease", Input::Read(ticket), Input::LeaseRead(ticket)));
            }
            NodeInput::ReadLocal { ticket, query } => self.begin_local_read(now_us, ticket, query, emit),
            NodeInput::Freeze(ticket) => {
                self.waiting.add_local_read(now_us, ticket);
                self.freeze_requests.push(ticket);
            }
            NodeInput::Nudge(ticket, nudge) => {
                match nudge {
                    Nudge::Timeout => self.raft.expire_election_timeout(now_us),
                    Nudge::Snapshot => self.raft.request_snapshot(),
                    Nudge::Rules(rules) => self.raft.set_election_guards(rules == ElectionRules::Production),
                }
                let index = self.raft.applied();
                emit(NodeOutput::Answer(ticket, ClientOutcome::Value { index, reply: Bytes::new() }));
            }
            NodeInput::Worked(machine) => self.reclaim_machine(now_us, machine, emit),
            NodeInput::Transfer { ticket, to } => self.raft.step(now_us, Input::Transfer { ticket, to }),
            NodeInput::Persisted(point) => self.on_persisted(now_us, point, emit),
            NodeInput::SnapshotWritten(meta) => self.raft.step(now_us, Input::SnapshotTaken(meta)),
            NodeInput::SnapshotPostponed => self.raft.on_snapshot_postponed(),
            NodeInput::Restored { meta, state } => {
                let last = meta.last.index;
                self.machine_generation += 1;
                self.queries.extend(self.machine.iter_mut().flat_map(|old| old.take_queries()));
                self.machine = Some(Box::new(Applier::new(state, self.machine_generation, last)));
                self.measure_state();
                self.unapplied.clear();
                self.is_snapshot_due = false;
                self.raft.step(now_us, Input::SnapshotInstalled(meta));
                self.waiting
                    .on_snapshot_installed(last, &mut |ticket, outcome| emit(NodeOutput::Answer(ticket, outcome)));
            }
            NodeInput::SnapshotDamaged(last) => self.raft.step(now_us, Input::SnapshotDamaged { last }),
            NodeInput::ChunkRead { request, chunk } => {
                let ChunkRequest { meta, to, offset, .. } = request;
                self.raft.step(now_us, Input::ChunkRead { last: meta.last, to, offset, chunk });
            }
        }
    }

    /// Queues a local read. After a start, it waits until the node has applied its own log again.
    fn begin_local_read(&mut self, now_us: u64, ticket: Ticket, query: Bytes, emit: &mut impl FnMut(NodeOutput)) {
        if self.raft.commit() < self.raft.first_readable() {
            return emit(NodeOutput::Answer(
                ticket,
                ClientOutcome::ReadFailed { reason: FailureReason::StateNotRestored },
            ));
        }
        self.waiting.add_local_read(now_us, ticket);
        self.early_reads.push((ticket, query));
    }

    fn propose(&mut self, now_us: u64, ticket: Ticket, kind: EntryKind, command: Bytes) {
        self.waiting.add_command(now_us, ticket);
        self.raft.step(now_us, Input::Propose(Proposal { ticket, kind, command, proposed_at_us: now_us }));
    }

    fn on_persisted(&mut self, now_us: u64, point: SyncPoint, emit: &mut impl FnMut(NodeOutput)) {
        self.last_durable_write = self.last_durable_write.max(point.number);
        self.raft.step(now_us, Input::Persisted(point));
        self.meters.record_durable(self.raft.durable(), now_us);
        let term = self.raft.current_term();
        while self.outbox.front().is_some_and(|(number, ..)| {
            *number <= mutant!("send_one_write_early", self.last_durable_write, self.last_durable_write + 1)
        }) {
            let Some((_, envelope, cause)) = self.outbox.pop_front() else { break };
            // A message may have become obsolete while it waited for the disk. Drop it if its term
            // has passed. Also drop a vote request if the election is over, because the log may
            // have changed since.
            let is_vote_request =
                matches!(envelope.message, Message::RequestVote { .. } | Message::TransferVote { .. });
            let is_election_over = is_vote_request && !self.raft.is_candidate();
            if envelope.term >= term && !is_election_over && self.raft.halted().is_none() {
                self.send(now_us, envelope, cause, emit);
            }
        }
        if let Some((_, meta)) = self.installing.take_if(|(number, _)| *number <= self.last_durable_write) {
            emit(NodeOutput::Restore(meta));
        }
    }

    fn send(&mut self, now_us: u64, envelope: Envelope, cause: Cause, emit: &mut impl FnMut(NodeOutput)) {
        self.meters.record_sent(&envelope, now_us);
        self.causes.push(cause);
        emit(NodeOutput::Send(envelope));
    }

    /// Takes the core's pending effects and turns them into outputs.
    fn emit_effects(&mut self, now_us: u64, emit: &mut impl FnMut(NodeOutput)) {
        let Effects { sends, persist, apply, replies, events, take_snapshot, read_chunks } = self.raft.take_effects();
        for event in events {
            self.meters.record_event(&event, now_us);
            if let EventKind::Removed { index } = event.kind {
                self.removed_by = Some(index);
            }
            emit(NodeOutput::Event(event));
        }
        // Emit the messages before the disk write. A leader can then replicate entries in parallel
        // with writing them to its own disk (thesis §10.2.1).
        for OutgoingMessage { after, envelope, cause } in sends {
            match after {
                Some(number) if number > self.last_durable_write => self.outbox.push_back((number, envelope, cause)),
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
                self.meters.record_busy(now_us);
            }
            let query = self
                .waiting
                .on_core_reply(ticket, outcome, &mut |ticket, outcome| emit(NodeOutput::Answer(ticket, outcome)));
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

    /// Copies the current state if a snapshot is due or a client has requested a copy. Does nothing
    /// while the state machine runs on a background thread.
    fn freeze(&mut self, requested: Option<SnapshotRequest>, emit: &mut impl FnMut(NodeOutput)) {
        self.is_snapshot_due |= requested.is_some();
        let Some(machine) = &self.machine else { return };
        let frozen = |covers| {
            let state = machine.state();
            let digest = Digest(state.digest());
            let summary = state.machine().summary();
            FrozenState { covers, digest, summary, body: state.snapshot() }
        };
        // Discard the snapshot request if the state machine has applied more entries since it was
        // made. The request would no longer match the state.
        let requested = requested.filter(|request| request.last.index == machine.applied());
        let due = requested.or_else(|| self.is_snapshot_due.then(|| self.raft.snapshot_request()).flatten());
        if let Some(request) = due {
            self.is_snapshot_due = false;
            let FrozenState { covers: request, digest, body: frozen, .. } = frozen(request);
            emit(NodeOutput::TakeSnapshot { request, digest, frozen });
        }
        for ticket in std::mem::take(&mut self.freeze_requests) {
            let outcome = match self.raft.snapshot_request() {
                Some(covers) => {
                    let index = covers.last.index;
                    emit(NodeOutput::Frozen(ticket, Box::new(frozen(covers))));
                    ClientOutcome::Value { index, reply: Bytes::new() }
                }
                None => ClientOutcome::ReadFailed { reason: "the state of this node is being replaced".into() },
            };
            self.waiting
                .on_query_reply(ticket, outcome, &mut |ticket, outcome| emit(NodeOutput::Answer(ticket, outcome)));
        }
    }

    /// Runs the state machine on this thread until `has_time` returns false, and moves any
    /// remaining work to the background. Returns whether the machine made progress. If it did, the
    /// Raft core may have new effects to process.
    fn run_machine(
        &mut self,
        now_us: u64,
        has_time: &mut dyn FnMut() -> bool,
        emit: &mut impl FnMut(NodeOutput),
    ) -> bool {
        if self.raft.applied() >= self.raft.first_readable() {
            self.queries.append(&mut self.early_reads);
        }
        let Some(machine) = &mut self.machine else { return false };
        machine.enqueue(self.queries.drain(..), self.unapplied.drain(..));
        if machine.is_idle() {
            return false;
        }
        machine.work(has_time);
        let results = machine.take_results();
        if results.is_empty() {
            self.machine.take().into_iter().for_each(|machine| emit(NodeOutput::Work(machine)));
            return false;
        }
        self.handle_machine_results(now_us, results, emit);
        true
    }

    fn reclaim_machine(&mut self, now_us: u64, mut machine: Box<Applier>, emit: &mut impl FnMut(NodeOutput)) {
        let mut results = machine.take_results();
        if machine.generation == self.machine_generation {
            self.machine = Some(machine);
        } else {
            // A snapshot replaced this state machine while it ran in the background. Discard the
            // results of the entries that it applied. Its query replies are still valid, so keep
            // them.
            results.applied.clear();
            self.queries.extend(machine.take_queries());
        }
        self.handle_machine_results(now_us, results, emit);
    }

    fn handle_machine_results(&mut self, now_us: u64, results: MachineResults, emit: &mut impl FnMut(NodeOutput)) {
        let MachineResults { query_replies, applied } = results;
        for (ticket, mut outcome) in query_replies {
            if self.raft.has_diverged() {
                let reason = FailureReason::Coded(
                    RefusalCode::NotReady,
                    "the state of this node differs from the leader's".into(),
                );
                outcome = ClientOutcome::ReadFailed { reason };
            }
            self.waiting
                .on_query_reply(ticket, outcome, &mut |ticket, outcome| emit(NodeOutput::Answer(ticket, outcome)));
        }
        if applied.is_empty() {
            return;
        }
        let digests = applied.iter().map(|entry| (entry.position.index, entry.digest)).collect();
        for AppliedEntry { position, outcome, command, .. } in applied {
            self.meters.record_applied(position.index, now_us);
            self.waiting
                .on_applied(position, outcome, &mut |ticket, outcome| emit(NodeOutput::Answer(ticket, outcome)));
            if let Some(command) = command {
                emit(NodeOutput::Applied { index: position.index, command });
            }
        }
        self.measure_state();
        self.raft.step(now_us, Input::Applied(digests));
    }
}
