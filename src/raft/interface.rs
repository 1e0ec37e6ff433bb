//! The inputs and effects of the core, as plain data.
//!
//! The core interacts with its environment only through [`Input`] and [`Effects`].

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::batch::Batch;
use super::configuration::{ChangeRefusal, Configuration, MemberChange};
use super::entry::{Entry, EntryKind};
use super::event::{Cause, Event};
use super::message::{Envelope, SnapshotMeta};
use super::read::READS_WAITING_MAX;
use super::transfer::TransferError;
use super::types::{Digest, Epoch, HardState, Index, LogPosition, NodeId, SyncPoint, Ticket, Ticks};

/// The maximum number of times that the election timeout range doubles. With the default options,
/// this caps the timeout at 5 s.
const DOUBLINGS_MAX: u32 = 5;

/// Settings of a node. The defaults are for ticks of 10 ms: heartbeats every 50 ms, election
/// timeouts of 150 to 300 ms.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Options {
    /// Id of this node.
    pub id: NodeId,
    /// The initial membership. A configuration in the log or a snapshot takes precedence.
    pub configuration: Configuration,
    /// Minimum election timeout. A follower also rejects candidates for this long after a message
    /// from the leader.
    pub election_timeout_ticks: Ticks,
    /// The maximum election timeout. `None` means `2 * election_timeout_ticks - 1`. A leader also
    /// steps down after this long without responses from a majority.
    pub election_timeout_max_ticks: Option<Ticks>,
    /// Time between heartbeats.
    pub heartbeat_ticks: Ticks,
    /// A leader steps down once its disk has been stalled for this long, but only if a majority of
    /// the other nodes is making progress.
    pub disk_stall_ticks: Ticks,
    /// Start every campaign with a pre-vote (thesis 9.6).
    pub pre_vote: bool,
    /// Enables CheckQuorum (thesis 6.2): a leader steps down if a majority stops responding, and a
    /// node that hears from a leader refuses candidates.
    pub check_quorum: bool,
    /// Enables lease reads (thesis 6.4.1). A restarted node then refuses to vote for one minimum
    /// election timeout, because a leader's lease may still be valid.
    pub leases: bool,
    /// Maximum clock drift between members, in thousandths. Leases are shortened accordingly.
    pub clock_drift_permille: u32,
    /// Maximum number of entries per `AppendEntries`.
    pub append_entries_max: usize,
    /// Maximum bytes of entries per `AppendEntries`. A single entry may exceed this.
    pub append_bytes_max: u64,
    /// Maximum number of `AppendEntries` in flight per follower.
    pub window_messages: usize,
    /// Maximum bytes of entries in flight per follower.
    pub window_bytes: u64,
    /// Maximum size of a snapshot chunk, in bytes.
    pub chunk_bytes: usize,
    /// The leader refuses proposals once its uncommitted or unapplied entries reach this many
    /// bytes.
    pub uncommitted_bytes_max: u64,
    /// The leader refuses proposals once this many entries are waiting to be applied.
    pub unapplied_entries_max: u64,
    /// Number of applied entries that triggers a snapshot. If the last snapshot exceeded 32 MiB,
    /// the entries must also total a quarter of that snapshot's size.
    pub snapshot_entries: u64,
    /// Total size of applied entries that triggers a snapshot, in bytes. While less than this is in
    /// memory (see `keep_in_memory_bytes`), the entries may total four times as much.
    pub snapshot_bytes: u64,
    /// The number of entries that compaction keeps, so that lagging followers can catch up. Their
    /// total size is capped at 32 MiB.
    pub keep_entries: u64,
    /// The maximum bytes of applied entries to keep in memory. The limit applies only if the latest
    /// snapshot is more than four times this size. It never makes a leader evict entries that a
    /// follower still needs.
    pub keep_in_memory_bytes: u64,
    /// Maximum bytes of entries passed to the state machine per batch.
    pub apply_bytes_max: u64,
}

impl Options {
    /// Returns the default options for node `id` with the given membership.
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

    /// Returns the maximum election timeout, which is never less than the minimum.
    #[must_use]
    pub fn longest_election_timeout_ticks(&self) -> Ticks {
        let shortest = self.election_timeout_ticks;
        self.election_timeout_max_ticks.unwrap_or(2 * shortest - 1).max(shortest)
    }

    /// Returns the maximum election timeout after `terms` terms without a leader. Each such term
    /// doubles the range of random timeouts, for at most five doublings.
    #[must_use]
    pub fn longest_election_timeout_after(&self, terms: u32) -> Ticks {
        let range = self.longest_election_timeout_ticks() - self.election_timeout_ticks + 1;
        self.election_timeout_ticks + (range << terms.min(DOUBLINGS_MAX)) - 1
    }
}

/// Limits that cannot be configured through [`Options`].
///
/// Real clusters reach these limits only under heavy load or with a large state. The simulator
/// lowers them so that its small clusters reach them too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FixedLimits {
    /// The maximum number of pending reads on a node. It also limits a leader's queue of reads
    /// forwarded by followers.
    pub(crate) reads_waiting: usize,
    /// The maximum number of state machine digests to keep.
    pub(crate) digests: usize,
    /// The maximum bytes of entries kept for lagging followers after compaction. Limiting only
    /// their number is not enough: a few thousand large commands would take gigabytes of memory.
    pub(crate) keep_bytes: u64,
    /// The size above which a snapshot counts as large. After a large snapshot, the log must grow
    /// by a quarter of that snapshot's size before the next one is taken.
    pub(crate) large_snapshot_bytes: u64,
    /// The minimum size of a follower's flow control window.
    pub(crate) flow_bytes_min: u64,
    /// A request to promote learners to voters is refused if they make no progress for this long.
    pub(crate) promotion_stall_ticks: Ticks,
    /// The disk space that commands which add data must leave, beside room for a snapshot.
    pub(crate) reserve_bytes: u64,
}

impl FixedLimits {
    pub(crate) const DEFAULT: Self = Self {
        reads_waiting: READS_WAITING_MAX,
        digests: 1024,
        keep_bytes: 32 << 20,
        large_snapshot_bytes: 32 << 20,
        // 64 KiB takes a quarter of a second to send at 2 Mbit/s.
        flow_bytes_min: 64 << 10,
        // 30 s, enough to write or restore a large snapshot.
        promotion_stall_ticks: 3_000,
        // The store itself keeps another 8 MiB.
        reserve_bytes: 248 << 20,
    };
}

/// The position just before the first entry of a log. It advances when the log is compacted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Base {
    /// The index and term of the last compacted entry, or zero if there is none.
    pub position: LogPosition,
    /// The hash chain of the log up to and including `position`.
    pub chain: Digest,
}

/// The state recovered from storage when a node starts.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
pub struct Recovered {
    /// The number of times the store has been opened, starting at 1.
    pub epoch: Epoch,
    /// The last durable term and vote.
    pub hard_state: HardState,
    /// The newest durable snapshot.
    pub snapshot: Option<SnapshotMeta>,
    /// The position just before the first of `entries`.
    pub base: Base,
    /// The consecutive log entries. They may overlap the snapshot, but must not leave a gap after
    /// it.
    pub entries: Vec<Entry>,
    /// The reason the log may be incomplete, or `None` if it is intact.
    pub quarantine: Option<String>,
    /// Where the log ended before the node lost entries. The node may have promised a leader that
    /// it stores everything up to here. `None` if nothing was lost or the exact position is
    /// unknown.
    pub promised: Option<LogPosition>,
}

impl Recovered {
    /// Returns the latest configuration in the recovered log or snapshot. If there is none, returns
    /// `first`, the cluster's initial configuration.
    #[must_use]
    pub fn configuration(&self, first: &Configuration) -> Configuration {
        let newest = self.entries.iter().rev().find_map(Configuration::of);
        let from_snapshot = || self.snapshot.as_ref().map_or(first, |meta| &meta.configuration).clone();
        newest.unwrap_or_else(from_snapshot)
    }
}

/// A client's command to append to the log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Proposal {
    /// Identifies the request in [`Effects::replies`].
    pub ticket: Ticket,
    /// The entry kind: a plain command or a session request.
    pub kind: EntryKind,
    /// The entry's payload.
    pub command: Bytes,
    /// The time of the proposal, in microseconds on this node's clock.
    pub proposed_at_us: u64,
}

/// A membership change request (§6).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangeMembers {
    /// Identifies the request in [`Effects::replies`].
    pub ticket: Ticket,
    /// The changes, which take effect together.
    pub changes: Vec<MemberChange>,
    /// The log index of the configuration that this request is based on. The request is rejected if
    /// the members have changed since, which makes retries safe.
    pub decided_on: Option<Index>,
}

/// An input to the core.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Input {
    /// Checks the timers. Send this approximately once per tick.
    Tick,
    /// A message arrived.
    Receive(Envelope),
    /// A client submits a command.
    Propose(Proposal),
    /// An operator changes the members.
    ChangeMembers(ChangeMembers),
    /// A client requests a linearizable read.
    Read(Ticket),
    /// A client requests a read that may use the leader's lease, which relies on clocks.
    LeaseRead(Ticket),
    /// An operator requests a leadership transfer (thesis 3.10).
    Transfer {
        /// Identifies the request in [`Effects::replies`].
        ticket: Ticket,
        /// The target node, or `None` to let the leader choose.
        to: Option<NodeId>,
    },
    /// The given write and all earlier writes are durable.
    Persisted(SyncPoint),
    /// The state machine has applied entries. Lists each entry's index and the resulting state
    /// digest, in order.
    Applied(Vec<(Index, Digest)>),
    /// A snapshot of the state machine is durable in its file.
    SnapshotTaken(SnapshotMeta),
    /// A received snapshot is durable, and the state machine was restored from it.
    SnapshotInstalled(SnapshotMeta),
    /// A chunk of a snapshot for a follower, as requested in [`Effects::read_chunks`].
    ChunkRead {
        /// Last entry of the snapshot.
        last: LogPosition,
        /// The follower that the chunk is for.
        to: NodeId,
        /// Offset of the chunk in the snapshot, in bytes.
        offset: u64,
        /// The chunk's contents.
        chunk: Bytes,
    },
    /// A local snapshot file is corrupt or missing.
    SnapshotDamaged {
        /// Last entry of the snapshot.
        last: LogPosition,
    },
}

/// An outgoing message and the write that must be durable before it is sent.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct OutgoingMessage {
    /// The number of the disk write to wait for, or `None` to send immediately.
    pub after: Option<u64>,
    /// The message.
    pub envelope: Envelope,
    /// The input that caused the message.
    pub cause: Cause,
}

/// An atomic disk write.
///
/// The fields apply in this order: `hard_state`, `truncate_from`, `entries`, `pieces`, `snapshot`,
/// `compact_to`. See `Storage::persist` for details.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Persist {
    /// Identifies this write. Pass it back in [`Input::Persisted`] once the write is durable.
    pub point: SyncPoint,
    /// Term and vote, if they have changed.
    pub hard_state: Option<HardState>,
    /// First index to remove from the log, before `entries` are added.
    pub truncate_from: Option<Index>,
    /// Entries to append.
    pub entries: Batch,
    /// A snapshot to store as the node's latest snapshot.
    pub snapshot: Option<PersistSnapshot>,
    /// Compacts the log up to and including this entry. A snapshot must cover the entry.
    pub compact_to: Option<Base>,
    /// Chunks of a snapshot from the leader, to write to the snapshot file in order. They only need
    /// to be durable once a write sets `snapshot` to that snapshot.
    pub pieces: Vec<SnapshotPiece>,
}

/// A part of a snapshot from a leader.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotPiece {
    /// Last entry of the snapshot.
    pub last: LogPosition,
    /// The byte offset of this chunk in the snapshot. Offset zero starts a new snapshot file.
    pub offset: u64,
    /// The contents of this part of the snapshot.
    pub bytes: Bytes,
}

/// A request to store a snapshot as the node's latest snapshot.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PersistSnapshot {
    /// Metadata of the snapshot.
    pub meta: SnapshotMeta,
    /// Whether the snapshot replaces the whole log (Figure 13, rule 7). If so, this write also
    /// completes the snapshot file.
    pub discard_log: bool,
}

/// The maximum size of a command in bytes, including its session header. An entry is sent in a
/// single message, which must fit in one wire frame.
#[doc(hidden)]
pub const COMMAND_BYTES_MAX: usize = 4 << 20;

/// The outcome of a client request.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Outcome {
    /// The command or configuration was appended to the leader's log. The request succeeds once an
    /// entry with this index and term is applied.
    Appended(LogPosition),
    /// This node is not the leader, so nothing was appended.
    NotLeader {
        /// The current leader, if known.
        leader: Option<NodeId>,
    },
    /// The membership change was rejected.
    ChangeRefused(ChangeRefusal),
    /// The command was not appended because it exceeds 4 MiB.
    TooLong {
        /// The command's length in bytes.
        bytes: usize,
    },
    /// The command was not appended, because too many entries are waiting to be committed or
    /// applied.
    Busy {
        /// Bytes in the leader's log that are not yet committed or not yet applied.
        uncommitted_bytes: u64,
    },
    /// The caller may now read the state machine, and the read is linearizable. Holds the node's
    /// applied index.
    ReadReady(Index),
    /// No leader has confirmed the read. The client can retry.
    ReadAborted {
        /// The current leader, if known.
        leader: Option<NodeId>,
    },
    /// The result of a leadership transfer: the new leader, or an error.
    Transferred(Result<NodeId, TransferError>),
}

/// The actions that the caller must perform after one or more steps.
#[derive(Clone, Debug, PartialEq, Eq, Default)]
#[non_exhaustive]
pub struct Effects {
    /// Messages to send, in order.
    pub sends: Vec<OutgoingMessage>,
    /// The disk write to perform, if any.
    pub persist: Option<Persist>,
    /// Committed entries to apply to the state machine, in order.
    pub apply: Batch,
    /// Responses to clients.
    pub replies: Vec<(Ticket, Outcome)>,
    /// Events since the last call, in order.
    pub events: Vec<Event>,
    /// A request to snapshot the state machine. Take the snapshot before applying the entries in
    /// the `apply` field.
    pub take_snapshot: Option<SnapshotRequest>,
    /// Chunks of the newest snapshot to read for followers.
    pub read_chunks: Vec<ChunkRequest>,
}

/// A request from the core to take a snapshot. It carries the snapshot's Raft metadata.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotRequest {
    /// The last applied entry.
    pub last: LogPosition,
    /// The hash chain of the log up to and including `last`.
    pub chain: Digest,
    /// The configuration as of `last`.
    pub configuration: Configuration,
    /// The timestamp of the entry at `last`, in microseconds.
    pub proposed_at_us: u64,
}

/// A chunk of a snapshot to read.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ChunkRequest {
    /// Metadata of the snapshot.
    pub meta: SnapshotMeta,
    /// The follower that the chunk is for.
    pub to: NodeId,
    /// Offset in the snapshot, in bytes.
    pub offset: u64,
    /// Maximum number of bytes to read.
    pub length: usize,
}
