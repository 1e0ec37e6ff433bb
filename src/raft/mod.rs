//! The Raft consensus protocol, implemented without I/O.
//!
//! This text is for readers who do not know the paper. It explains what Raft does and names the
//! file for each part. "§" is a section of the paper (Ongaro and Ousterhout, "In Search of an
//! Understandable Consensus Algorithm", extended version, 2014), "thesis" one of Ongaro's
//! dissertation ("Consensus: Bridging Theory and Practice", 2014).
//!
//! # The problem
//!
//! A service on one machine stops when that machine fails. So it runs on several machines, called
//! nodes. Clients should not notice that there are several: whatever the service has confirmed must
//! stay true, even though nodes crash, restart, and lose the connection to each other.
//!
//! Raft does this with a replicated log (§2). The service is a state machine: it applies commands
//! one after another, and the same commands in the same order always lead to the same state. The
//! nodes agree on one list of commands, the log. Every node applies the log to its own copy of the
//! state machine, so all copies go through the same states. Raft only keeps the logs equal. What a
//! command means does not matter to it (`machine/`).
//!
//! # Roles and terms
//!
//! A node is a follower, a candidate or a leader (§5.1). The leader takes commands from clients and
//! sends them to the others. Followers answer leaders and candidates. A candidate wants to become
//! the leader.
//!
//! Time is divided into terms, with numbers that rise. A term starts with an election and has at
//! most one leader; it has none if nobody wins. Every message carries the term of its sender. A
//! node that sees a higher term than its own moves to that term, and if it was leader or candidate
//! it becomes a follower. A message from a lower term is refused. So a leader that was cut off for
//! a while finds out that the others have moved on, and cannot do any harm. (`types.rs`,
//! `receive.rs`)
//!
//! # Elections
//!
//! A leader sends heartbeats. A follower that receives none for some time, the election timeout,
//! assumes that the leader has failed. It becomes a candidate: it raises its term, votes for
//! itself, and asks all others for their votes (§5.2). Each node has one vote per term. A candidate
//! with the votes of a majority is the leader of that term. If the votes are split and nobody wins,
//! a new election follows in the next term. The timeouts are random, so usually one node is first.
//!
//! A node writes its term and its vote to disk before it answers. Otherwise it could restart,
//! forget its vote, and vote again.
//!
//! A voter refuses a candidate whose log is less up to date than its own (§5.4.1). The log whose
//! last entry has the higher term is more up to date; if the terms are equal, the longer log is.
//! The next sections show why this matters.
//!
//! Two extensions help during network partitions. A node checks that it could win before it
//! increments its term (`PreVote`, thesis 9.6), and a leader that cannot reach a majority steps
//! down (`CheckQuorum`, thesis 6.2). (`election.rs`)
//!
//! # Why a majority
//!
//! Three of five nodes are a majority, and so are two of three. Any two majorities of one cluster
//! have at least one node in common. That is the idea behind everything else:
//!
//! - Two candidates cannot both win a term. The common node would have to vote for both.
//! - An entry that a majority has stored is not forgotten. Every later leader needs the votes of a
//!   majority, so at least one of its voters has the entry, and that voter refuses candidates whose
//!   logs are less up to date. (The section "Committed" has the one exception.)
//!
//! A cluster of five therefore works with two nodes down, a cluster of three with one. When no
//! majority can talk to each other, the cluster waits: it gives no answer rather than a wrong one.
//! (`configuration.rs`)
//!
//! # Replication
//!
//! The leader appends each command to its log, as an entry with an index (its place in the log) and
//! a term. Then it sends the entry to its followers in an AppendEntries message (§5.3). The message
//! also names the entry just before the new ones. A follower accepts it only if its own log has
//! that entry. If not, it refuses, and the leader tries again from an earlier place until it has
//! found where the two logs agree. From there on, the follower replaces whatever differs by the
//! leader's entries. A leader never changes its own log; it only appends.
//!
//! This has a useful result, called Log Matching: if two logs have an entry with the same index and
//! the same term, they are equal up to that entry. A heartbeat is an AppendEntries without entries.
//! (`replication.rs`, `progress.rs`, `log.rs`)
//!
//! # Committed
//!
//! An entry is committed when no failure that Raft tolerates can remove it any more. The leader
//! knows this once a majority, which may include itself, has the entry on disk. Only then do nodes
//! apply the entry to their state machines, and only then does the client get its answer. Before
//! that, the leader could crash and the entry could be replaced by another one. The followers learn
//! with the next messages how far the log is committed.
//!
//! There is one trap. An entry of an earlier term can be on a majority and still be replaced
//! (§5.4.2, Figure 8). So a leader counts copies only for entries of its own term. When such an
//! entry is committed, all entries before it are committed too. To have one, each new leader starts
//! with an empty entry, the no-op (§8). (`commit.rs`)
//!
//! # Reads
//!
//! A read changes nothing, so it needs no entry in the log. But a leader that was cut off may not
//! know yet that there is a newer one, and its state may be out of date. So a leader answers a read
//! only after a majority has answered a heartbeat that it sent after the read arrived (§8, thesis
//! 6.4). (`read.rs`)
//!
//! # Snapshots
//!
//! The log grows with every command, but the disk does not. From time to time a node writes the
//! state of its state machine to a file, the snapshot, and removes the entries that the snapshot
//! covers (§7). After a restart the node loads the snapshot and applies only the entries after it.
//! If a follower needs an entry that the leader has already removed, the leader sends its snapshot
//! instead. (`snapshot.rs`)
//!
//! # How this module is used
//!
//! [`Raft`] is one node's part in the protocol. [`Input`]s go in through [`Raft::step`], and
//! [`Raft::take_effects`] returns [`Effects`]: messages to send, entries to write, commands to
//! apply. It has no clock, disk, network or thread. Time is a count of ticks and randomness comes
//! from a seed, so the same inputs always give the same effects.
//!
//! Disk writes are asynchronous: the core emits a [`Persist`], and the caller returns its
//! [`SyncPoint`] once it is durable. A message that depends on a write carries the sync point it
//! must wait for, so no message is sent before the state it depends on is durable.

#![deny(clippy::wildcard_enum_match_arm)]

mod backlog;
mod batch;
mod chunks;
mod clock;
mod commit;
mod condition;
pub mod configuration;
mod divergence;
mod election;
pub mod entry;
pub mod event;
pub mod interface;
mod invariants;
mod lease;
mod log;
mod membership;
mod memory;
pub mod message;
mod progress;
mod quarantine;
mod read;
mod receive;
#[doc(hidden)]
pub mod remembered;
mod replication;
#[doc(hidden)]
pub mod rng;
mod snapshot;
mod space;
pub mod status;
#[cfg(test)]
pub(crate) mod tests;
mod transfer;
pub mod types;

pub use batch::Batch;
pub(crate) use chunks::BodyHash;
pub(crate) use condition::{Conditions, Lack, PeerResources, Shortage};
pub use configuration::{ChangeRefusal, Configuration, MemberChange};
pub use entry::{Entry, EntryKind};
pub use event::{Cause, Event, EventKind};
pub(crate) use interface::FixedLimits;
pub use interface::{
    Base, COMMAND_BYTES_MAX, ChangeMembers, ChunkRequest, Effects, Input, Options, Outcome, OutgoingMessage, Persist,
    PersistSnapshot, Proposal, Recovered, SnapshotPiece, SnapshotRequest,
};
#[cfg(test)]
pub(crate) use memory::capacity_bytes as memory_capacity_bytes;
pub(crate) use memory::{MemoryStatus, MemoryUse};
pub use message::{Envelope, Message, MessageKind, SnapshotMeta};
pub use read::READS_WAITING_MAX;
#[doc(hidden)]
pub use remembered::Remembered;
pub(crate) use space::{Room, SpaceStatus};
#[doc(hidden)]
pub use status::LogVersion;
pub use status::{PeerStatus, Role, Status, TermRun};
pub use transfer::TransferError;
pub use types::{
    Digest, Epoch, HardState, Incarnation, Index, LogPosition, NodeId, SyncPoint, TICK_US, Term, Ticket, Ticks,
    format_node_ids,
};

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use crate::util::mutants::mutant;
use event::{IgnoreReason, StepDownReason};
use log::Log;
use membership::ConfigurationHistory;
use progress::Progress;
use rng::Rng;

/// The protocol state of a single node.
#[derive(Clone, Debug)]
pub struct Raft {
    options: Options,
    limits: FixedLimits,
    rng: Rng,
    epoch: Epoch,
    remembered: Remembered,
    /// The index that this node must apply before it answers a local read.
    first_readable: Index,
    members: ConfigurationHistory,
    /// The nodes that this node sends messages to: the other members and, on a leader, recently
    /// removed members.
    peers: Arc<[NodeId]>,
    /// Whether this node's removal from the cluster is committed.
    removed: bool,
    /// Whether this node is excluded because a peer refuses to accept its data directory. An
    /// excluded node may not lead or campaign.
    is_excluded: bool,
    hard_state: HardState,
    hard_state_changed: bool,
    /// The number of the latest disk write that contains the term and vote, or `None` once that
    /// write is durable.
    hard_state_write: Option<u64>,
    log: Log,
    commit: Index,
    /// The last index passed to the state machine.
    dispatched: Index,
    /// Last index that the state machine has applied.
    applied: Index,
    snapshot: Option<SnapshotMeta>,
    machine: snapshot::MachineState,
    role: RoleState,
    leader: Option<NodeId>,
    /// The votes for this node in the current term. Cleared once that term's leader is known.
    votes: Option<election::Votes>,
    /// The number of terms that have started since this node last had a leader.
    terms_without_leader: u32,
    campaign: election::CampaignTimes,
    clock: clock::Clock,
    /// The current time in ticks. However long the process is suspended, this advances by at most
    /// one heartbeat interval.
    now: Ticks,
    /// When the election timer was reset.
    timer_reset_at: Ticks,
    election_timeout: Ticks,
    /// The sender and arrival tick of the last message from a leader.
    last_leader_contact: Option<(NodeId, Ticks)>,
    /// The first tick at which this node may vote after a restart. Voting sooner could elect a new
    /// leader while the old leader's lease is still valid.
    may_vote_at: Ticks,
    last_write_number: u64,
    /// The pending disk writes, as (write number, tick at which the write was requested).
    unsynced: VecDeque<(u64, Ticks)>,
    /// How long the last write took, up to [`Options::disk_stall_ticks`].
    write_ticks: Ticks,
    /// Whether the disk has stalled. The node does not campaign until a write completes.
    is_disk_stalled: bool,
    epochs: BTreeMap<NodeId, Epoch>,
    receiving: Option<chunks::SnapshotReceiver>,
    installing: Option<SnapshotMeta>,
    reads: read::LocalReads,
    quarantine: quarantine::Quarantine,
    divergence: Option<divergence::Divergence>,
    transfer: Option<transfer::Transfer>,
    space: space::Space,
    memory: memory::Memory,
    backlog: backlog::BacklogState,
    /// What the peers have said about their disks and state machines.
    conditions: Conditions,
    /// The first tick at which this node may try again to hand over on its own.
    handover_at: Ticks,
    /// Since when this node leads without room for more data, while a majority has some.
    outgrown_since: Option<Ticks>,
    last_message_number: u64,
    cause: Cause,
    pending_write: PendingWrite,
    effects: Effects,
    halted: Option<String>,
}

#[derive(Clone, Debug, Default)]
struct PendingWrite {
    snapshot: Option<PersistSnapshot>,
    compact_to: Option<Base>,
    pieces: Vec<SnapshotPiece>,
}

impl PendingWrite {
    fn is_empty(&self) -> bool {
        self.snapshot.is_none() && self.compact_to.is_none() && self.pieces.is_empty()
    }
}

#[derive(Clone, Debug)]
enum RoleState {
    Follower,
    /// A pre-candidate, with the pre-vote responses received so far.
    PreCandidate(election::Votes),
    /// A candidate. The votes received so far are in [`Raft::votes`].
    Candidate,
    Leader(Box<Leader>),
}

/// State of a leader (Figure 2, volatile state on leaders).
#[derive(Clone, Debug)]
struct Leader {
    progress: BTreeMap<NodeId, Progress>,
    heartbeat_at: Ticks,
    /// The number of the latest heartbeat round.
    round: u64,
    reads: read::LeaderReads,
    lease: lease::Lease,
    uncommitted_bytes: u64,
    /// The timestamp of this term's first command, and the local clock reading at that moment.
    /// Later entries are timestamped relative to this pair.
    time_origin_us: Option<(u64, u64)>,
    /// A membership change that is waiting for learners to catch up.
    catch_up: Option<membership::CatchUp>,
    /// The index of the latest configuration, and the tick at which it was first seen committed.
    members_committed_at: Option<(Index, Ticks)>,
}

impl Raft {
    /// Creates a node from its recovered state. The seed determines its election timeouts.
    #[must_use]
    pub fn new(options: Options, recovered: Recovered, seed: u64) -> Self {
        Self::resume(options, recovered, Remembered::default(), seed)
    }

    /// Like [`Raft::new`], but also restores the extra state in `remembered`, such as the last
    /// commit index known before the restart.
    #[doc(hidden)]
    #[must_use]
    pub fn resume(options: Options, recovered: Recovered, remembered: Remembered, seed: u64) -> Self {
        let quarantine = quarantine::Quarantine::new(&recovered);
        let Recovered { epoch, hard_state, snapshot, base, entries, .. } = recovered;
        let mut members = ConfigurationHistory::recovered(
            &options.configuration,
            snapshot.as_ref(),
            mutant!("restart_ignores_logged_config", &entries, &[]),
        );
        let mut log = Log::recovered(base, entries);
        let mut commit = Index::ZERO;
        if let Some(meta) = &snapshot {
            if !log.contains(meta.last) {
                log.reset(Base { position: meta.last, chain: meta.chain });
                members = ConfigurationHistory::recovered(&options.configuration, snapshot.as_ref(), &[]);
            }
            commit = meta.last.index;
        }
        let mut raft = Self {
            rng: Rng::new(seed).fork(options.id.0),
            limits: FixedLimits::DEFAULT,
            epoch,
            remembered,
            first_readable: Index::ZERO,
            peers: members.current().members_except(options.id),
            members,
            removed: false,
            is_excluded: false,
            hard_state,
            hard_state_changed: false,
            hard_state_write: None,
            commit,
            dispatched: commit,
            applied: commit,
            machine: snapshot::MachineState::new(snapshot.as_ref()),
            snapshot,
            role: RoleState::Follower,
            leader: None,
            votes: None,
            terms_without_leader: 0,
            campaign: election::CampaignTimes::default(),
            clock: clock::Clock::default(),
            now: 0,
            timer_reset_at: 0,
            election_timeout: options.election_timeout_ticks,
            last_leader_contact: None,
            may_vote_at: lease::may_vote_at(&options, hard_state, remembered),
            last_write_number: 0,
            unsynced: VecDeque::new(),
            write_ticks: 0,
            is_disk_stalled: false,
            epochs: BTreeMap::new(),
            receiving: None,
            installing: None,
            reads: read::LocalReads::default(),
            quarantine,
            divergence: None,
            transfer: None,
            space: space::Space::default(),
            memory: memory::Memory::default(),
            backlog: backlog::BacklogState::default(),
            conditions: Conditions::new(),
            handover_at: 0,
            outgrown_since: None,
            last_message_number: 0,
            cause: Cause::Boot,
            pending_write: PendingWrite::default(),
            effects: Effects::default(),
            halted: None,
            log,
            options,
        };
        raft.first_readable = raft.first_readable_at_start();
        raft.reset_election_timer();
        raft.emit_started();
        raft.restore_commit();
        raft
    }

    /// Overrides the limits. Must be called before the first step.
    pub(crate) fn with_limits(self, limits: FixedLimits) -> Self {
        Self { limits, ..self }
    }

    fn emit_started(&mut self) {
        let quarantined = self.quarantine.is_active();
        self.emit(EventKind::Started { epoch: self.epoch, last: self.log.last(), snapshot: self.commit, quarantined });
        if quarantined {
            self.emit(EventKind::Quarantined);
            if self.members.current().voters() == [self.options.id] && !self.remembered.has_met_peers {
                self.halt_on_violation(
                    "the only voter has lost a part of its log, and no other node can restore it".to_owned(),
                );
            }
        }
    }

    /// Processes one input without blocking. Call [`Raft::take_effects`] to collect the results.
    ///
    /// `now_us` is the current time in microseconds, real or simulated. It must keep advancing
    /// while the process or host is suspended.
    pub fn step(&mut self, now_us: u64, input: Input) {
        if self.halted.is_some() {
            return;
        }
        let before = invariants::StateBeforeStep::capture(self);
        self.cause = cause_of(&input);
        self.clock.advance(now_us);
        match input {
            Input::Tick => {
                self.now += self.clock.count_ticks(self.options.heartbeat_ticks);
                self.on_tick();
            }
            Input::Receive(envelope) => self.on_envelope(envelope),
            Input::Propose(proposal) => self.on_propose(proposal),
            Input::ChangeMembers(request) => self.on_change_members(request),
            Input::Transfer { ticket, to } => self.on_transfer(ticket, to),
            Input::Read(ticket) => self.on_read(ticket),
            Input::LeaseRead(ticket) => self.on_lease_read(ticket),
            Input::Persisted(point) => self.on_persisted(point),
            Input::Applied(applied) => self.on_applied(&applied),
            Input::SnapshotTaken(meta) => self.on_snapshot_taken(meta),
            Input::SnapshotInstalled(meta) => self.on_snapshot_installed(meta),
            Input::ChunkRead { last, to, offset, chunk } => self.on_chunk_read(last, to, offset, chunk),
            Input::SnapshotDamaged { last } => self.on_snapshot_damaged(last),
        }
        invariants::check(self, &before);
    }

    /// Returns the effects accumulated since the last call. Some messages must be held back until a
    /// disk write is durable (see `OutgoingMessage::after`).
    pub fn take_effects(&mut self) -> Effects {
        if self.halted.is_none() {
            self.flush_leader();
            self.take_write();
            self.dispatch_committed();
        }
        std::mem::take(&mut self.effects)
    }

    fn take_write(&mut self) {
        if !self.hard_state_changed && !self.log.has_changes() && self.pending_write.is_empty() {
            return;
        }
        let PendingWrite { snapshot, compact_to, pieces } = std::mem::take(&mut self.pending_write);
        self.last_write_number += 1;
        let number = self.last_write_number;
        let hard_state = std::mem::take(&mut self.hard_state_changed).then_some(self.hard_state);
        if hard_state.is_some() {
            self.hard_state_write = Some(number);
        }
        let (truncate_from, entries) = self.log.take_changes(number);
        self.unsynced.push_back((number, self.now));
        let point = SyncPoint { number, term: self.hard_state.current_term, index: self.log.last().index };
        self.effects.persist =
            Some(Persist { point, hard_state, truncate_from, entries, snapshot, compact_to, pieces });
    }

    /// Returns the write that must complete for the current term and vote to be durable, if any.
    /// Outgoing messages wait for this write.
    fn hard_state_barrier(&self) -> Option<u64> {
        if self.hard_state_changed { Some(self.last_write_number + 1) } else { self.hard_state_write }
    }

    /// Returns the disk write that must complete before a message may acknowledge the log up to
    /// `index`.
    fn log_barrier(&self, index: Index) -> Option<u64> {
        let log = if index <= self.log.durable() {
            None
        } else {
            Some(self.log.pending_write_for(index).unwrap_or(self.last_write_number + 1))
        };
        log.max(self.hard_state_barrier())
    }

    fn on_persisted(&mut self, point: SyncPoint) {
        let number = point.number.min(self.last_write_number);
        while self
            .unsynced
            .front()
            .is_some_and(|(write, _)| mutant!("one_completion_per_write", *write <= number, *write == number))
        {
            let requested_at = self.unsynced.pop_front().map_or(self.now, |(_, requested_at)| requested_at);
            self.write_ticks = (self.now - requested_at).min(self.options.disk_stall_ticks);
        }
        let is_hard_state_durable = self.hard_state_write.take_if(|write| *write <= number).is_some();
        self.is_disk_stalled = false;
        let durable = self.log.durable();
        self.log.persisted(number);
        if self.log.durable() > durable {
            self.emit(EventKind::Durable { index: self.log.durable() });
        }
        self.leave_quarantine_if_repaired();
        if is_hard_state_durable && self.hard_state.voted_for.is_some() && !self.hard_state_changed {
            self.on_vote_durable();
        }
        self.advance_commit();
    }

    fn emit(&mut self, kind: EventKind) {
        self.effects.events.push(Event { term: self.hard_state.current_term, cause: self.cause, kind });
    }

    fn ignore(&mut self, envelope: &Envelope, reason: IgnoreReason) {
        self.emit(EventKind::Ignored { from: envelope.from, message: envelope.message.kind(), why: reason });
    }

    /// Reports a safety violation and halts this node.
    fn halt_on_violation(&mut self, evidence: String) {
        self.emit(EventKind::Violated { evidence: evidence.clone() });
        self.effects.sends.clear();
        self.halted = Some(evidence);
    }

    fn send_after(&mut self, to: NodeId, term: Term, message: Message, after: Option<u64>) {
        self.last_message_number += 1;
        let envelope =
            Envelope { from: self.options.id, to, epoch: self.epoch, number: self.last_message_number, term, message };
        self.effects.sends.push(OutgoingMessage { after, envelope, cause: self.cause });
    }

    /// Sends a message in the current term. The message waits for the term and vote to be durable,
    /// but not for log entries.
    fn send(&mut self, to: NodeId, message: Message) {
        let after = self.hard_state_barrier();
        self.send_after(to, self.hard_state.current_term, message, after);
    }

    /// Returns a shared copy of the peer list, so that iterating over it does not borrow `self`.
    fn peers(&self) -> Arc<[NodeId]> {
        Arc::clone(&self.peers)
    }

    /// Moves to a higher term, without a vote (§5.1).
    fn adopt_term(&mut self, term: Term) {
        assert!(term > self.hard_state.current_term, "{term} is not above {}", self.hard_state.current_term);
        if self.leader.is_none() {
            self.terms_without_leader += 1;
        }
        self.votes = None;
        self.hard_state = HardState { current_term: term, voted_for: None };
        self.hard_state_changed = true;
    }

    fn become_follower(&mut self, leader: Option<NodeId>) {
        let was_follower = matches!(self.role, RoleState::Follower);
        let changed = !was_follower || self.leader != leader;
        if let RoleState::Leader(state) = std::mem::replace(&mut self.role, RoleState::Follower) {
            let Leader { reads, catch_up, .. } = *state;
            self.abort_leader_reads(reads, leader);
            self.abort_catch_up(catch_up.as_ref(), leader);
            self.on_members_changed();
        }
        if self.leader != leader {
            self.abort_follower_reads(leader);
        }
        self.leader = leader;
        if changed {
            self.emit(EventKind::BecameFollower { leader });
        }
    }

    /// Stops leading or campaigning, and becomes a follower.
    fn step_down(&mut self, reason: StepDownReason, leader: Option<NodeId>) {
        if matches!(self.role, RoleState::Leader(_) | RoleState::Candidate) {
            self.emit(EventKind::SteppedDown { why: reason });
        }
        // A node that is already a follower keeps its election timer running. Otherwise a candidate
        // that cannot win could delay elections forever by raising the term.
        if !matches!(self.role, RoleState::Follower) {
            self.reset_election_timer();
        }
        self.become_follower(leader);
    }

    fn on_tick(&mut self) {
        match self.role {
            RoleState::Leader(_) => self.tick_leader(),
            RoleState::Follower | RoleState::PreCandidate(_) | RoleState::Candidate => self.tick_election(),
        }
        self.expire_follower_reads();
        self.expire_transfer();
        self.tick_divergence();
        self.tick_backlog();
        self.tick_space();
        self.log.drop_some_garbage();
    }

    fn on_propose(&mut self, proposal: Proposal) {
        let bytes = proposal.command.len();
        if bytes > COMMAND_BYTES_MAX {
            return self.effects.replies.push((proposal.ticket, Outcome::TooLong { bytes }));
        }
        let Some(proposal) = self.queue_during_transfer(proposal) else { return };
        let leader_id = self.leader;
        let RoleState::Leader(leader) = &self.role else {
            return self.effects.replies.push((proposal.ticket, Outcome::NotLeader { leader: leader_id }));
        };
        // A leader that is being removed or demoted appends no more commands. This lets a follower
        // catch up, and take over as soon as the membership change commits.
        if mutant!("leaving_leader_appends", !self.members.current().is_voter(self.options.id), false) {
            return self.effects.replies.push((proposal.ticket, Outcome::NotLeader { leader: None }));
        }
        let uncommitted_bytes = leader.uncommitted_bytes + self.machine.unapplied_bytes;
        let unapplied = self.unapplied_entries();
        let is_full = uncommitted_bytes >= self.waiting_bytes_max();
        if mutant!("unbounded_proposals", is_full, false) || unapplied >= self.options.unapplied_entries_max {
            return self.effects.replies.push((proposal.ticket, Outcome::Busy { uncommitted_bytes }));
        }
        let position = self.append(proposal.kind, proposal.proposed_at_us, proposal.command);
        self.effects.replies.push((proposal.ticket, Outcome::Appended(position)));
    }
}

fn cause_of(input: &Input) -> Cause {
    match input {
        Input::Tick => Cause::Tick,
        Input::Receive(envelope) => {
            Cause::Message { from: envelope.from, number: envelope.number, kind: envelope.message.kind() }
        }
        Input::Propose(Proposal { ticket, .. })
        | Input::ChangeMembers(ChangeMembers { ticket, .. })
        | Input::Transfer { ticket, .. }
        | Input::Read(ticket)
        | Input::LeaseRead(ticket) => Cause::Client(*ticket),
        Input::Persisted(point) => Cause::Disk { number: point.number },
        Input::Applied(_)
        | Input::SnapshotTaken(_)
        | Input::SnapshotInstalled(_)
        | Input::ChunkRead { .. }
        | Input::SnapshotDamaged { .. } => Cause::Machine,
    }
}
