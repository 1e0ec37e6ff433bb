//! Messages between nodes: the RPCs of Figures 2 and 13, PreVote (thesis 9.6) and ReadIndex (thesis
//! 6.4).
//!
//! A request and its reply are two messages; the names of replies end in `Reply`. Every message is
//! sent in an [`Envelope`].
//!
//! Receivers detect stale messages by the term, the sender's start count (`epoch`), and two
//! counters that replies echo (`stream` and `round`).

use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::batch::Batch;
use super::configuration::Configuration;
use super::entry::Entry;
use super::types::{Digest, Epoch, Index, LogPosition, NodeId, Term, Ticket};

/// A message with its sender and receiver.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Envelope {
    /// Sender of the message.
    pub from: NodeId,
    /// Receiver of the message.
    pub to: NodeId,
    /// The sender's epoch (its start count). Receivers ignore messages sent before the sender's
    /// latest known restart.
    pub epoch: Epoch,
    /// The message's sequence number since the sender started. Traces use it to link effects to
    /// this message.
    pub number: u64,
    /// The sender's current term. In a [`Message::PreVote`] and in a granted
    /// [`Message::PreVoteReply`] it is the term of the election that would follow.
    pub term: Term,
    /// The RPC with its fields.
    pub message: Message,
}

/// An RPC of the protocol.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Message {
    /// Asks whether the receiver would vote for the sender. Does not change the receiver's state
    /// (thesis 9.6).
    PreVote {
        /// Last entry of the sender's log.
        last: LogPosition,
    },
    /// Reply to [`Message::PreVote`]. The envelope carries the requested term if the pre-vote is
    /// granted, and the voter's own term otherwise.
    PreVoteReply {
        /// The `campaign_term` of the pre-vote request.
        campaign_term: Term,
        /// Whether the voter would vote for the sender of the request.
        granted: bool,
    },
    /// A candidate asks for a vote (§5.2, §5.4.1).
    RequestVote {
        /// The last entry of the candidate's log. It is durable before the message is sent.
        last: LogPosition,
    },
    /// Reply to [`Message::RequestVote`].
    RequestVoteReply {
        /// Whether the vote was granted. The vote is durable before the message is sent.
        granted: bool,
    },
    /// New entries for a follower; without entries it is a heartbeat (§5.2, §5.3).
    AppendEntries(AppendEntries),
    /// Reply to [`Message::AppendEntries`].
    AppendEntriesReply(AppendEntriesReply),
    /// A chunk of a snapshot (§7).
    InstallSnapshot(InstallSnapshot),
    /// Reply to [`Message::InstallSnapshot`].
    InstallSnapshotReply(InstallSnapshotReply),
    /// A follower asks the leader for the index at which a read is linearizable (thesis 6.4).
    ReadIndex {
        /// The follower's identifier for the read.
        ticket: Ticket,
    },
    /// Reply to [`Message::ReadIndex`].
    ReadIndexReply {
        /// The follower's identifier for the read, echoed from the request.
        ticket: Ticket,
        /// The follower's epoch (its start count) when it sent the request.
        your_epoch: Epoch,
        /// The follower may read once it has applied this index.
        index: Index,
    },
    /// Notifies a restarted follower that it has lost acknowledged entries. There is no reply.
    LostEntries {
        /// The last index that the follower had acknowledged.
        had: Index,
        /// The follower's epoch (its start count), as last seen by the leader.
        your_epoch: Epoch,
    },
    /// Asks the target of a leadership transfer to campaign immediately (thesis 3.10). There is no
    /// reply.
    TimeoutNow {
        /// The last entry of the leader's log. The leader appends nothing during a leadership
        /// transfer.
        last: LogPosition,
    },
    /// A [`Message::RequestVote`] for a leadership transfer, which voters may grant even while in
    /// contact with the leader (thesis 3.10, 4.2.3).
    TransferVote {
        /// The last entry of the candidate's log.
        last: LogPosition,
    },
    /// Notifies a candidate that it was removed from the cluster. There is no reply.
    Removed {
        /// The index of a committed configuration that excludes the receiver.
        index: Index,
    },
}

/// Content of an AppendEntries request (Figure 2).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppendEntries {
    /// Position of the entry just before `entries`.
    pub prev: LogPosition,
    /// Hash chain of the leader's log at `prev`; `None` if the leader no longer has it.
    pub prev_chain: Option<Digest>,
    /// Consecutive entries, starting at `prev.index + 1`.
    pub entries: Batch,
    /// The leader's commit index.
    pub commit: Index,
    /// A counter that the follower echoes, so that the leader can recognize stale replies. It
    /// increases whenever the follower's [`ProgressMode`](super::event::ProgressMode) changes.
    ///
    /// Zero marks a keep-alive heartbeat, which resets the follower's election timer but does not
    /// check its log.
    pub stream: u64,
    /// The number of the leader's latest heartbeat round. The follower echoes it, which confirms
    /// that the sender was still its leader when that round started.
    pub round: u64,
    /// The receiver's epoch (its start count), as last seen by the leader.
    pub your_epoch: Epoch,
    /// An index that the leader has applied, and the leader's state digest at that index.
    pub applied: Option<(Index, Digest)>,
}

/// Content of an AppendEntries reply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AppendEntriesReply {
    /// The request's `stream` number, echoed so that the leader can recognize stale replies.
    pub stream: u64,
    /// The heartbeat round number, echoed from the request.
    pub round: u64,
    /// Whether the follower's log counts towards a commit. False while the follower is quarantined
    /// because it may have lost entries.
    pub counted: bool,
    /// What the follower did with the request.
    pub outcome: AppendOutcome,
}

/// What a follower did with an AppendEntries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum AppendOutcome {
    /// The follower's log matches the leader's and is durable up to `match_index`.
    Accepted {
        /// The last index at which the follower's log matches the leader's. It never exceeds the
        /// request's last index.
        match_index: Index,
    },
    /// The follower's log does not contain the entry that precedes the new ones (§5.3).
    Rejected {
        /// `prev.index` of the request.
        prev: Index,
        /// A hint for where the leader should retry: the follower's last entry that could match the
        /// leader's log. Its index and term are at most those of the request's `prev` entry.
        hint: LogPosition,
    },
    /// The follower did not compare the request with its log. Either the request's term is old, or
    /// the follower is installing a snapshot, or its disk or state machine can take no more.
    NotChecked,
    /// Like [`Self::Accepted`], but the follower's state machine differs from the leader's.
    Disputed {
        /// The last matching index, which never exceeds the last index of the request.
        match_index: Index,
        /// A log index at which the follower's state machine digest differs from the leader's.
        index: Index,
        /// The follower's state digest at `index`.
        digest: Digest,
    },
}

/// Metadata of a snapshot.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotMeta {
    /// The last entry that the snapshot covers.
    pub last: LogPosition,
    /// The hash chain of the log up to and including `last`.
    pub chain: Digest,
    /// The configuration as of `last`.
    pub configuration: Configuration,
    /// The timestamp of the entry at `last`, in microseconds.
    pub proposed_at_us: u64,
    /// Digest of the state machine.
    pub digest: Digest,
    /// Size of the snapshot's content.
    pub size_bytes: u64,
    /// The xxh3-128 hash of the snapshot's contents.
    pub checksum: Digest,
}

/// Content of an InstallSnapshot request (Figure 13).
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstallSnapshot {
    /// Metadata of the snapshot.
    pub meta: SnapshotMeta,
    /// Offset of `chunk` in the snapshot, in bytes.
    pub offset: u64,
    /// Bytes of the snapshot. The last chunk ends at `meta.size_bytes`.
    pub chunk: Bytes,
    /// An ID for this chunk, which the follower echoes in its reply.
    pub stream: u64,
    /// The number of the leader's latest heartbeat round, which the follower echoes in its reply.
    pub round: u64,
    /// The receiver's epoch (its start count), as last seen by the leader.
    pub your_epoch: Epoch,
}

/// Content of an InstallSnapshot reply.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstallSnapshotReply {
    /// Last entry of the snapshot.
    pub last: LogPosition,
    /// The request's `stream` number, which identifies the chunk being acknowledged.
    pub stream: u64,
    /// The heartbeat round number, echoed from the request.
    pub round: u64,
    /// Whether the follower's log counts towards a commit. False while the follower may be missing
    /// entries that it once acknowledged.
    pub counted: bool,
    /// How much of the snapshot the follower has.
    pub outcome: SnapshotOutcome,
}

/// A follower's progress with a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum SnapshotOutcome {
    /// The follower needs more chunks.
    Continue {
        /// Offset of the next chunk in bytes; zero if the follower has to start again.
        next_offset: u64,
    },
    /// All chunks have arrived, and the snapshot is being installed.
    Installing,
    /// The follower's log matches the leader's and is durable up to `match_index`.
    Installed {
        /// The last index of the snapshot, or the follower's commit index if that is higher.
        match_index: Index,
    },
    /// The received snapshot failed its checksum.
    Corrupt,
}

/// The kinds of message, for counters and filters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[allow(missing_docs, reason = "each is the message of the same name; a heartbeat is an AppendEntries without entries")]
#[non_exhaustive]
pub enum MessageKind {
    PreVote,
    PreVoteReply,
    RequestVote,
    RequestVoteReply,
    Heartbeat,
    AppendEntries,
    AppendEntriesReply,
    InstallSnapshot,
    InstallSnapshotReply,
    ReadIndex,
    ReadIndexReply,
    LostEntries,
    TimeoutNow,
    TransferVote,
    Removed,
}

impl MessageKind {
    /// All kinds, in the order of their declaration.
    pub const ALL: [Self; 15] = [
        Self::PreVote,
        Self::PreVoteReply,
        Self::RequestVote,
        Self::RequestVoteReply,
        Self::Heartbeat,
        Self::AppendEntries,
        Self::AppendEntriesReply,
        Self::InstallSnapshot,
        Self::InstallSnapshotReply,
        Self::ReadIndex,
        Self::ReadIndexReply,
        Self::LostEntries,
        Self::TimeoutNow,
        Self::TransferVote,
        Self::Removed,
    ];

    /// Returns the name used in the paper.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::PreVote => "PreVote",
            Self::PreVoteReply => "PreVoteReply",
            Self::RequestVote => "RequestVote",
            Self::RequestVoteReply => "RequestVoteReply",
            Self::Heartbeat => "Heartbeat",
            Self::AppendEntries => "AppendEntries",
            Self::AppendEntriesReply => "AppendEntriesReply",
            Self::InstallSnapshot => "InstallSnapshot",
            Self::InstallSnapshotReply => "InstallSnapshotReply",
            Self::ReadIndex => "ReadIndex",
            Self::ReadIndexReply => "ReadIndexReply",
            Self::LostEntries => "LostEntries",
            Self::TimeoutNow => "TimeoutNow",
            Self::TransferVote => "TransferVote",
            Self::Removed => "Removed",
        }
    }
}

impl fmt::Display for MessageKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

impl Message {
    /// Returns the kind of this message. An empty `AppendEntries` is a heartbeat.
    #[must_use]
    pub fn kind(&self) -> MessageKind {
        match self {
            Self::PreVote { .. } => MessageKind::PreVote,
            Self::PreVoteReply { .. } => MessageKind::PreVoteReply,
            Self::RequestVote { .. } => MessageKind::RequestVote,
            Self::RequestVoteReply { .. } => MessageKind::RequestVoteReply,
            Self::AppendEntries(append) if append.entries.is_empty() => MessageKind::Heartbeat,
            Self::AppendEntries(_) => MessageKind::AppendEntries,
            Self::AppendEntriesReply(_) => MessageKind::AppendEntriesReply,
            Self::InstallSnapshot(_) => MessageKind::InstallSnapshot,
            Self::InstallSnapshotReply(_) => MessageKind::InstallSnapshotReply,
            Self::ReadIndex { .. } => MessageKind::ReadIndex,
            Self::ReadIndexReply { .. } => MessageKind::ReadIndexReply,
            Self::LostEntries { .. } => MessageKind::LostEntries,
            Self::TimeoutNow { .. } => MessageKind::TimeoutNow,
            Self::TransferVote { .. } => MessageKind::TransferVote,
            Self::Removed { .. } => MessageKind::Removed,
        }
    }

    /// Returns the approximate encoded size in bytes.
    #[must_use]
    pub fn cost_bytes(&self) -> u64 {
        64 + match self {
            Self::AppendEntries(append) => append.entries.iter().map(Entry::cost_bytes).sum(),
            Self::InstallSnapshot(install) => install.chunk.len() as u64,
            Self::PreVote { .. }
            | Self::PreVoteReply { .. }
            | Self::RequestVote { .. }
            | Self::RequestVoteReply { .. }
            | Self::AppendEntriesReply(_)
            | Self::InstallSnapshotReply(_)
            | Self::ReadIndex { .. }
            | Self::ReadIndexReply { .. }
            | Self::LostEntries { .. }
            | Self::TimeoutNow { .. }
            | Self::TransferVote { .. }
            | Self::Removed { .. } => 0,
        }
    }
}

impl fmt::Display for Message {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::PreVote { last } => write!(f, "PreVote last={last}"),
            Self::PreVoteReply { campaign_term, granted } => {
                write!(f, "PreVoteReply {} for {campaign_term}", granted_label(*granted))
            }
            Self::RequestVote { last } => write!(f, "RequestVote last={last}"),
            Self::RequestVoteReply { granted } => write!(f, "RequestVoteReply {}", granted_label(*granted)),
            Self::AppendEntries(append) => {
                let name = if append.entries.is_empty() { "Heartbeat" } else { "AppendEntries" };
                write!(f, "{name} prev={}", append.prev)?;
                match &*append.entries {
                    [] => {}
                    entries if entries.len() <= 4 => {
                        let all: Vec<_> = entries.iter().map(|entry| entry.position().to_string()).collect();
                        write!(f, " [{}]", all.join(" "))?;
                    }
                    [first, .., last] => write!(f, " [{}..{}]", first.position(), last.position())?,
                    [_] => {}
                }
                write!(f, " commit={}", append.commit)
            }
            Self::AppendEntriesReply(reply) => {
                match reply.outcome {
                    AppendOutcome::Accepted { match_index } => write!(f, "AppendEntriesReply match={match_index}")?,
                    AppendOutcome::Rejected { prev, hint } => {
                        write!(f, "AppendEntriesReply reject prev={prev} hint={hint}")?;
                    }
                    AppendOutcome::NotChecked => write!(f, "AppendEntriesReply not checked")?,
                    AppendOutcome::Disputed { match_index, index, .. } => {
                        write!(f, "AppendEntriesReply match={match_index} other state at {index}")?;
                    }
                }
                if reply.counted { Ok(()) } else { write!(f, " (quarantine)") }
            }
            Self::InstallSnapshot(install) => write!(
                f,
                "InstallSnapshot last={} bytes={}..{} of {}",
                install.meta.last,
                install.offset,
                install.offset.saturating_add(install.chunk.len() as u64),
                install.meta.size_bytes
            ),
            Self::InstallSnapshotReply(reply) => {
                write!(f, "InstallSnapshotReply last={}", reply.last)?;
                match reply.outcome {
                    SnapshotOutcome::Continue { next_offset } => write!(f, " next={next_offset}"),
                    SnapshotOutcome::Installing => write!(f, " installing"),
                    SnapshotOutcome::Installed { match_index } => write!(f, " match={match_index}"),
                    SnapshotOutcome::Corrupt => write!(f, " corrupt"),
                }
            }
            Self::ReadIndex { ticket } => write!(f, "ReadIndex {ticket}"),
            Self::ReadIndexReply { ticket, index, .. } => write!(f, "ReadIndexReply {ticket} index={index}"),
            Self::LostEntries { had, .. } => write!(f, "LostEntries had={had}"),
            Self::TimeoutNow { last } => write!(f, "TimeoutNow last={last}"),
            Self::TransferVote { last } => write!(f, "TransferVote last={last}"),
            Self::Removed { index } => write!(f, "Removed by={index}"),
        }
    }
}

const fn granted_label(granted: bool) -> &'static str {
    if granted { "granted" } else { "refused" }
}

/// The largest index or term accepted in a message. No real cluster reaches this value, and it
/// leaves enough headroom to rule out overflow.
const COUNT_MAX: u64 = 1 << 62;

impl Envelope {
    /// Returns whether the message's indexes and terms are at most [`COUNT_MAX`].
    pub(super) fn is_within_bounds(&self) -> bool {
        let in_bounds = |position: LogPosition| position.index.0 <= COUNT_MAX && position.term.0 <= COUNT_MAX;
        self.term.0 <= COUNT_MAX
            && match &self.message {
                Message::PreVote { last }
                | Message::RequestVote { last }
                | Message::TimeoutNow { last }
                | Message::TransferVote { last } => in_bounds(*last),
                Message::AppendEntries(append) => in_bounds(append.prev),
                Message::InstallSnapshot(install) => in_bounds(install.meta.last),
                Message::LostEntries { had, .. } => had.0 <= COUNT_MAX,
                Message::Removed { index } => index.0 <= COUNT_MAX,
                Message::PreVoteReply { .. }
                | Message::RequestVoteReply { .. }
                | Message::AppendEntriesReply(_)
                | Message::InstallSnapshotReply(_)
                | Message::ReadIndex { .. }
                | Message::ReadIndexReply { .. } => true,
            }
    }
}

impl fmt::Display for Envelope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{} → {} {}", self.from, self.term, self.to, self.message)
    }
}
