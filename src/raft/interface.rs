//! The inputs and effects of the core, as plain data.
//!
//! Kept true: the core learns of everything through an [`Input`], and asks for everything through [`Effects`].
//! Not here: what the core does with an input (`mod.rs` and the files it names).

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::batch::Batch;
use super::configuration::{ChangeRefusal, Configuration, MemberChange};
use super::entry::{Entry, EntryKind};
use super::event::{Cause, Event};
use super::message::{Envelope, SnapshotMeta};
use super::transfer::TransferError;
use super::types::{Digest, Epoch, HardState, Index, LogPosition, NodeId, SyncPoint, Ticket, Ticks};
use super::versions::VERSION;

/// How often the range of election timeouts doubles at most: to 5 s with the default options.
const DOUBLINGS_MAX: u32 = 5;

/// Settings of a node. The defaults are for ticks of 10 ms: heartbeats every 50 ms, election timeouts of 150 to 300 ms.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// Id of this node.
    pub id: NodeId,
    /// The members of a new cluster. Those in its log and in a snapshot take precedence.
    pub configuration: Configuration,
    /// Shortest election timeout. Also how long a follower that hears a leader refuses other candidates.
    pub election_timeout_ticks: Ticks,
    /// Longest election timeout; with `None` it is one tick less than twice the shortest. Also how long a leader stays
    /// leader without answers from a majority.
    pub election_timeout_max_ticks: Option<Ticks>,
    /// Time between heartbeats.
    pub heartbeat_ticks: Ticks,
    /// How long a leader's disk may be stalled, while a majority of the others makes progress, before it steps down.
    pub disk_stall_ticks: Ticks,
    /// Start every campaign with a pre-vote (thesis 9.6).
    pub pre_vote: bool,
    /// Step down without answers from a majority, and refuse candidates while a leader is in contact (thesis 6.2).
    pub check_quorum: bool,
    /// Make lease reads possible: as a voter, give no vote for one shortest election timeout after a start (thesis 6.4.1).
    pub leases: bool,
    /// The newest version of entries that this node reads: [`VERSION`], except in tests of upgrades.
    pub reads: u16,
    /// The newest version of entries that all members of a new cluster read for certain. Whoever starts all of them knows it;
    /// nodes on machines of their own begin with 1, and raise it when they have heard each other (`versions.rs`).
    pub log_version: u16,
    /// By how much clocks of members may run at different speeds, in thousandths. A lease is shorter by that.
    pub clock_drift_permille: u32,
    /// Most entries in one AppendEntries.
    pub append_entries_max: usize,
    /// Most bytes of entries in one AppendEntries. A single entry may exceed it.
    pub append_bytes_max: u64,
    /// Most AppendEntries in flight to one follower.
    pub window_messages: usize,
    /// Most bytes of entries in flight to one follower.
    pub window_bytes: u64,
    /// Most bytes of a snapshot in one message.
    pub chunk_bytes: usize,
    /// Proposals are refused while this many bytes or more are uncommitted, or not applied by the leader.
    pub uncommitted_bytes_max: u64,
    /// Proposals are refused while the leader's state machine has this many entries or more to apply.
    pub unapplied_entries_max: u64,
    /// Entries applied since the last snapshot after which the next is due. After a snapshot of more than 32 MiB they must also
    /// add up to a quarter of its size.
    pub snapshot_entries: u64,
    /// Bytes of entries applied since the last snapshot after which the next is due.
    pub snapshot_bytes: u64,
    /// Entries that are kept in the log behind a snapshot, for followers that are slightly behind; 32 MiB of them at most.
    pub keep_entries: u64,
    /// Bytes of applied entries that stay in memory once a snapshot is more than four times as large. A leader keeps more while a
    /// follower lacks them.
    pub keep_in_memory_bytes: u64,
    /// Most bytes of entries handed to the state machine at once.
    pub apply_bytes_max: u64,
}

impl Options {
    /// The default settings for node `id` in a cluster with these members.
    #[must_use]
    pub fn new(id: NodeId, configuration: Configuration) -> Self {
        Self {
            id,
            configuration,
            election_timeout_ticks: 15,
            election_timeout_max_ticks: None,
            heartbeat_ticks: 5,
            disk_stall_ticks: 100,
            pre_vote: true,
            check_quorum: true,
            leases: false,
            reads: VERSION,
            log_version: VERSION,
            clock_drift_permille: 200,
            append_entries_max: 256,
            append_bytes_max: 1 << 20,
            window_messages: 64,
            window_bytes: 8 << 20,
            chunk_bytes: 256 << 10,
            uncommitted_bytes_max: 32 << 20,
            unapplied_entries_max: 5_000,
            snapshot_entries: 50_000,
            snapshot_bytes: 64 << 20,
            keep_entries: 5_000,
            keep_in_memory_bytes: 8 << 20,
            apply_bytes_max: 4 << 20,
        }
    }

    /// Longest election timeout; never below the shortest.
    #[must_use]
    pub fn longest_election_timeout_ticks(&self) -> Ticks {
        let shortest = self.election_timeout_ticks;
        self.election_timeout_max_ticks.unwrap_or(2 * shortest - 1).max(shortest)
    }

    /// Longest election timeout after this many terms without a leader: the range doubles with each, up to
    /// five times.
    #[must_use]
    pub fn longest_election_timeout_after(&self, terms: u32) -> Ticks {
        let range = self.longest_election_timeout_ticks() - self.election_timeout_ticks + 1;
        self.election_timeout_ticks + (range << terms.min(DOUBLINGS_MAX)) - 1
    }
}

/// The position just before the first entry of a log. Compaction moves it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Base {
    /// Index and term of the last removed entry; zero if there is none.
    pub position: LogPosition,
    /// Hash chain of the log up to and including it.
    pub chain: Digest,
}

/// What a store gives back when a node starts.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Recovered {
    /// Number of this start; higher than at every earlier start.
    pub epoch: Epoch,
    /// The last durable term and vote.
    pub hard_state: HardState,
    /// The newest durable snapshot.
    pub snapshot: Option<SnapshotMeta>,
    /// The position just before the first of `entries`.
    pub base: Base,
    /// The log without gaps. It may start before the end of the snapshot, but not after it.
    pub entries: Vec<Entry>,
    /// Why the log may be incomplete; `None` if it is whole.
    pub quarantine: Option<String>,
    /// If it may be incomplete: the last entry that it had, if that is known exactly.
    pub promised: Option<LogPosition>,
}

impl Recovered {
    /// The members by the newest configuration in the log; `first` are those of the new cluster.
    #[must_use]
    pub fn configuration(&self, first: &Configuration) -> Configuration {
        let newest = self.entries.iter().rev().find_map(Configuration::of);
        let from_snapshot = || self.snapshot.as_ref().map_or(first, |meta| &meta.configuration).clone();
        newest.unwrap_or_else(from_snapshot)
    }
}

/// A client's command that is to be appended to the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal {
    /// Names the request in [`Effects::replies`].
    pub ticket: Ticket,
    /// A command, or of a session.
    pub kind: EntryKind,
    /// What the entry holds.
    pub command: Bytes,
    /// Cluster time of the proposal in microseconds.
    pub proposed_at_us: u64,
}

/// A request to change the members (§6).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeMembers {
    /// Names the request in [`Effects::replies`].
    pub ticket: Ticket,
    /// The changes, which take effect together.
    pub changes: Vec<MemberChange>,
    /// Index of the configuration that they were decided on. If another one is in force, nothing changes, so that a request
    /// that is repeated acts once.
    pub decided_on: Option<Index>,
}

/// Everything that can happen to the core.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Input {
    /// Time has passed: the timers are looked at. Expected about once a tick; a few more or less do no harm.
    Tick,
    /// A message arrived.
    Receive(Envelope),
    /// A client submits a command.
    Propose(Proposal),
    /// An operator changes the members.
    ChangeMembers(ChangeMembers),
    /// A client wants to read, linearizably.
    Read(Ticket),
    /// The same, if the leader may rely on its lease, and so on the clocks of the members.
    LeaseRead(Ticket),
    /// An operator wants another node to lead (thesis 3.10).
    Transfer {
        /// Names the request in [`Effects::replies`].
        ticket: Ticket,
        /// Who is to lead; `None`: whoever is best prepared.
        to: Option<NodeId>,
    },
    /// Which version of entries the other members read, those that are connected. Only a leader uses it.
    Versions(BTreeMap<NodeId, u16>),
    /// The disk has made this write, and all before it, durable.
    Persisted(SyncPoint),
    /// The state machine has applied entries. For each, in order: its index, and the digest of the state after it.
    Applied(Vec<(Index, Digest)>),
    /// A snapshot of the state machine is durable in its file.
    SnapshotTaken(SnapshotMeta),
    /// A received snapshot is durable, and the state machine was restored from it.
    SnapshotInstalled(SnapshotMeta),
    /// A chunk of a snapshot for a follower, as requested in [`Effects::read_chunks`].
    ChunkRead {
        /// Last entry of the snapshot.
        last: LogPosition,
        /// Follower that needs it.
        to: NodeId,
        /// Offset of the chunk in the snapshot, in bytes.
        offset: u64,
        /// Bytes from there on.
        chunk: Bytes,
    },
    /// The file of a snapshot of this node is damaged or gone.
    SnapshotDamaged {
        /// Last entry of the snapshot.
        last: LogPosition,
    },
}

/// A message, with the write that must be durable before it leaves.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Send {
    /// Number of the sync point to wait for; with `None` it may leave at once.
    pub after: Option<u64>,
    /// The message.
    pub envelope: Envelope,
    /// The input that caused the message.
    pub cause: Cause,
}

/// One atomic disk write. Its parts apply in this order: hard state, truncation, entries, pieces, snapshot, compaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Persist {
    /// The sync point to return in [`Input::Persisted`].
    pub point: SyncPoint,
    /// Term and vote, if they have changed.
    pub hard_state: Option<HardState>,
    /// First index to remove from the log, before `entries` are added.
    pub truncate_from: Option<Index>,
    /// Entries to append.
    pub entries: Batch,
    /// A snapshot to record as the newest.
    pub snapshot: Option<PersistSnapshot>,
    /// Last entry to remove from the start of the log; the snapshot covers it.
    pub compact_to: Option<Base>,
    /// Parts of a snapshot from a leader, in order, for its file. They need not survive a crash before the snapshot is
    /// recorded.
    pub pieces: Vec<SnapshotPiece>,
}

/// A part of a snapshot from a leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotPiece {
    /// Last entry of the snapshot.
    pub last: LogPosition,
    /// Where it begins. Zero begins the snapshot anew; all others continue it.
    pub offset: u64,
    /// The bytes.
    pub bytes: Bytes,
}

/// A snapshot to record as the newest.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PersistSnapshot {
    /// Metadata of the snapshot.
    pub meta: SnapshotMeta,
    /// Whether the snapshot replaces the whole log (Figure 13, rule 7). Its file is complete with this write.
    pub discard_log: bool,
}

/// Longest command in bytes, with what its session adds. An entry travels as one message, which must fit into a frame on the wire.
#[doc(hidden)]
pub const COMMAND_BYTES_MAX: usize = 4 << 20;

/// The core's answer to a client's request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// The command, or the new configuration, is in the leader's log. It has succeeded when the entry at this position is
    /// applied.
    Appended(LogPosition),
    /// This node does not lead, so it has appended nothing.
    NotLeader {
        /// The leader, if it is known.
        leader: Option<NodeId>,
    },
    /// The members do not change.
    ChangeRefused(ChangeRefusal),
    /// Not every member is known to read an entry of this kind, so it was not appended.
    Unread,
    /// The command is longer than [`COMMAND_BYTES_MAX`], so it was not appended.
    TooLong {
        /// Its length in bytes.
        bytes: usize,
    },
    /// Too much waits to be committed or applied, so the command was not appended.
    Busy {
        /// Bytes in the leader's log that are uncommitted, or that it has not applied.
        uncommitted_bytes: u64,
    },
    /// A read of the state machine is linearizable now. Holds the applied index.
    ReadReady(Index),
    /// No leader has confirmed the read. The client can retry.
    ReadAborted {
        /// The leader, if it is known.
        leader: Option<NodeId>,
    },
    /// Another node leads, or why leadership was not transferred.
    Transferred(Result<NodeId, TransferError>),
}

/// Everything that the core asks for after a number of steps.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Effects {
    /// Messages to send, in order.
    pub sends: Vec<Send>,
    /// At most one disk write.
    pub persist: Option<Persist>,
    /// Committed entries to apply to the state machine, in order.
    pub apply: Batch,
    /// Answers to clients.
    pub replies: Vec<(Ticket, Outcome)>,
    /// Events since the last call, in order.
    pub events: Vec<Event>,
    /// A snapshot to take of the state machine, before `apply` is applied.
    pub take_snapshot: Option<SnapshotRequest>,
    /// Chunks of the newest snapshot to read for followers.
    pub read_chunks: Vec<ChunkRequest>,
}

/// A snapshot to take, with the metadata that the core knows.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotRequest {
    /// The last applied entry.
    pub last: LogPosition,
    /// Hash chain of the log up to and including that entry.
    pub chain: Digest,
    /// The members at that entry.
    pub configuration: Configuration,
    /// Cluster time of that entry in microseconds.
    pub proposed_at_us: u64,
}

/// A chunk of a snapshot to read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChunkRequest {
    /// Metadata of the snapshot.
    pub meta: SnapshotMeta,
    /// Follower that needs it.
    pub to: NodeId,
    /// Offset in the snapshot, in bytes.
    pub offset: u64,
    /// Most bytes to read.
    pub length: usize,
}
