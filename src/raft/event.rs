//! Events that a node reports, each with its cause.
//!
//! Events report completed actions, never requests. `Display` produces the short form used in
//! transcripts and traces.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::configuration::Configuration;
use super::message::MessageKind;
use super::types::{Epoch, Index, LogPosition, NodeId, Term, Ticket};

/// The input that caused an event or a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum Cause {
    /// The node started.
    Boot,
    /// A tick of the clock.
    Tick,
    /// A message arrived.
    Message {
        /// Sender of the message.
        from: NodeId,
        /// The message's sequence number. Numbering starts over when the sender restarts.
        number: u64,
        /// Kind of the message.
        kind: MessageKind,
    },
    /// A client's request.
    Client(Ticket),
    /// The disk completed a write.
    Disk {
        /// The sequence number of the completed write.
        number: u64,
    },
    /// The state machine applied entries, or a snapshot was written, read or restored.
    Machine,
}

impl fmt::Display for Cause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Boot => write!(f, "boot"),
            Self::Tick => write!(f, "tick"),
            Self::Message { from, number, kind } => write!(f, "{kind} {from}/{number}"),
            Self::Client(ticket) => write!(f, "client {ticket}"),
            Self::Disk { number } => write!(f, "disk {number}"),
            Self::Machine => write!(f, "machine"),
        }
    }
}

/// An event in one node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Event {
    /// The node's term right after the event.
    pub term: Term,
    /// The input that caused the event.
    pub cause: Cause,
    /// What happened, with the details.
    pub kind: EventKind,
}

/// Why a leader or candidate became a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum StepDownReason {
    /// Another node is in a higher term (§5.1).
    HigherTerm,
    /// No majority responded within an election timeout (`CheckQuorum`, thesis 6.2).
    LostQuorum,
    /// The leader's disk is stalled while a majority of the other nodes makes progress.
    DiskStalled,
    /// A candidate received a message from the leader of its term (§5.2).
    LeaderExists,
    /// The target of a leadership transfer started its election (thesis 3.10).
    HandedOver,
    /// The leader has committed a configuration in which it is not a voter (thesis 4.2.2).
    NotAVoter,
}

/// Why a vote or pre-vote was refused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum VoteRefusal {
    /// The candidate is in a lower term.
    OldTerm,
    /// The voter has already voted for the given node in this term.
    AlreadyVoted(NodeId),
    /// The candidate's log is less up to date than the voter's (§5.4.1).
    LogBehind,
    /// The voter has contact with this leader (thesis 4.2.3, 6.2).
    HearsLeader(NodeId),
    /// The voter may have lost log entries, so it cannot be sure that the candidate's log is up to
    /// date.
    Quarantined,
    /// The voter just started, so an earlier leader's lease may still be valid (thesis 6.4.1).
    JustStarted,
}

/// Why a message had no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum IgnoreReason {
    /// The sender is in a lower term.
    OldTerm,
    /// The sender has restarted since sending the message.
    OldEpoch,
    /// The message replies to a request that is no longer outstanding.
    LateAnswer,
    /// The sender was removed from the cluster.
    NotAMember,
    /// The message names this node as its sender.
    WrongSender,
    /// The message is addressed to another node.
    WrongReceiver,
    /// The message is invalid, for example because its entries have a gap.
    Malformed,
    /// A checksum or an entry's hash chain does not match.
    Corrupt,
    /// The receiver was asked to campaign, but is missing entries or cannot write.
    NotReady,
}

/// How a leader sends its log to a follower.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum ProgressMode {
    /// The leader searches for the last matching entry, one message at a time.
    Probe,
    /// The logs agree; several messages are in flight at a time.
    Replicate,
    /// The entries that the follower needs are compacted, so it gets a snapshot.
    Snapshot,
}

/// The kinds of event.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum EventKind {
    /// The node started.
    Started {
        /// The number of times this node has started.
        epoch: Epoch,
        /// Last entry of the log found on disk.
        last: LogPosition,
        /// Last entry of the snapshot found on disk.
        snapshot: Index,
        /// Whether the log may be incomplete.
        quarantined: bool,
    },
    /// The election timer expired.
    ElectionTimeout {
        /// Ticks since the timer was last reset.
        waited_ticks: u64,
    },
    /// Started a pre-vote (thesis 9.6).
    BecamePreCandidate {
        /// The term that the node will campaign in if it wins the pre-vote.
        campaign_term: Term,
    },
    /// Started an election (§5.2).
    BecameCandidate,
    /// A candidate or pre-candidate received an answer from a voter.
    VoteCounted {
        /// The node that replied.
        from: NodeId,
        /// Whether the voter granted the vote.
        granted: bool,
        /// Whether the reply was to a pre-vote.
        pre: bool,
        /// Votes granted so far.
        have: usize,
        /// The number of votes needed for a majority.
        need: usize,
    },
    /// Won an election (§5.2).
    BecameLeader,
    /// The node became a follower, or started to follow a different leader.
    BecameFollower {
        /// The current leader, if known.
        leader: Option<NodeId>,
    },
    /// Stopped leading or campaigning.
    SteppedDown {
        /// Reason for stepping down.
        why: StepDownReason,
    },
    /// Voted for another node. The vote is durable before the reply is sent.
    Voted {
        /// Node that got the vote.
        candidate: NodeId,
    },
    /// Refused a vote or pre-vote.
    VoteRefused {
        /// The node that requested the vote.
        candidate: NodeId,
        /// Whether the request was for a pre-vote.
        pre: bool,
        /// Reason for the refusal.
        why: VoteRefusal,
    },
    /// Granted a pre-vote (thesis 9.6).
    PreVoteGranted {
        /// The node that requested the pre-vote.
        candidate: NodeId,
    },
    /// Appended entries to the log; they are not durable yet.
    Appended {
        /// First new entry.
        first: LogPosition,
        /// Last new entry.
        last: LogPosition,
    },
    /// Removed conflicting entries (§5.3).
    Truncated {
        /// First removed index.
        from: Index,
        /// Last removed index.
        to: Index,
    },
    /// The last durable log index advanced.
    Durable {
        /// Last durable index.
        index: Index,
    },
    /// Entries are committed (§5.3, §5.4.2).
    Committed {
        /// The new commit index.
        index: Index,
    },
    /// Entries were applied to the state machine.
    Applied {
        /// The new applied index.
        index: Index,
    },
    /// A follower's log does not match, so the leader tries an earlier index.
    PeerRejected {
        /// The follower that rejected the entries.
        peer: NodeId,
        /// Next index that the leader will send.
        next: Index,
    },
    /// The leader changed how it sends its log to a follower.
    PeerMode {
        /// The follower whose replication mode changed.
        peer: NodeId,
        /// The follower's new replication mode.
        mode: ProgressMode,
    },
    /// A peer has restarted.
    PeerRestarted {
        /// The peer that restarted.
        peer: NodeId,
        /// The peer's new epoch, which is the number of times it has started.
        epoch: Epoch,
    },
    /// A follower has lost entries that it had acknowledged.
    PeerLostData {
        /// The follower that lost entries.
        peer: NodeId,
        /// The last index that the follower had acknowledged.
        had: Index,
        /// The last index that the follower still has.
        has: Index,
    },
    /// A snapshot of this node's state machine is durable.
    SnapshotTaken {
        /// The last entry that the snapshot covers.
        last: LogPosition,
        /// Size of the snapshot.
        size_bytes: u64,
    },
    /// All chunks of a snapshot from the leader have arrived.
    SnapshotReceived {
        /// The last entry that the snapshot covers.
        last: LogPosition,
    },
    /// A received snapshot replaced the log and the state machine (§7).
    SnapshotInstalled {
        /// The last entry that the snapshot covers.
        last: LogPosition,
    },
    /// Removed entries that a snapshot covers.
    Compacted {
        /// First index that is left in the log.
        first: Index,
    },
    /// The node's log may be incomplete, so the node neither campaigns nor counts towards a commit.
    Quarantined,
    /// The node's log is complete again, so the node may campaign and count towards commits.
    QuarantineLeft,
    /// A message had no effect.
    Ignored {
        /// Sender of the message.
        from: NodeId,
        /// Kind of the message.
        message: MessageKind,
        /// The reason the message was ignored.
        why: IgnoreReason,
    },
    /// This node halted because it detected a safety violation by another node.
    Violated {
        /// The violated safety property and the evidence.
        evidence: String,
    },
    /// This node's latest snapshot file is corrupt or missing, so a new snapshot is taken
    /// immediately.
    SnapshotDamaged {
        /// The last entry that the damaged snapshot covers.
        last: LogPosition,
    },
    /// A new configuration is active on this node. It may not be committed yet.
    MembersChanged {
        /// The new configuration.
        configuration: Configuration,
    },
    /// This node was permanently removed from the cluster.
    Removed {
        /// The index of a committed configuration that excludes this node.
        index: Index,
    },
    /// This node's state machine differs from its leader's. The majority determines which of the
    /// two has diverged.
    StateDisputed {
        /// A log index at which this node's state machine digest differs from the leader's.
        index: Index,
    },
    /// The leader started a leadership transfer and stopped accepting commands (thesis 3.10).
    TransferStarted {
        /// The target of the leadership transfer.
        to: NodeId,
    },
    /// A leadership transfer timed out.
    TransferFailed {
        /// The target of the leadership transfer.
        to: NodeId,
    },
}

impl fmt::Display for StepDownReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::HigherTerm => "higher term",
            Self::LostQuorum => "lost quorum",
            Self::DiskStalled => "disk stalled",
            Self::LeaderExists => "leader exists",
            Self::HandedOver => "handed over",
            Self::NotAVoter => "not a voter",
        })
    }
}

impl fmt::Display for VoteRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OldTerm => write!(f, "old term"),
            Self::AlreadyVoted(other) => write!(f, "already voted for {other}"),
            Self::LogBehind => write!(f, "log is behind"),
            Self::HearsLeader(leader) => write!(f, "{leader} leads"),
            Self::Quarantined => write!(f, "in quarantine"),
            Self::JustStarted => write!(f, "just started"),
        }
    }
}

impl fmt::Display for IgnoreReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::OldTerm => "old term",
            Self::OldEpoch => "old epoch",
            Self::LateAnswer => "late reply",
            Self::NotAMember => "not a member any more",
            Self::WrongSender => "wrong sender",
            Self::WrongReceiver => "wrong receiver",
            Self::Malformed => "malformed",
            Self::Corrupt => "corrupt",
            Self::NotReady => "not ready",
        })
    }
}

impl EventKind {
    /// Returns `true` if this event reports a change of leadership. The caller must publish the
    /// node's new status before it passes such an event on.
    #[must_use]
    pub const fn is_about_leadership(&self) -> bool {
        matches!(self, Self::BecameLeader | Self::BecameFollower { .. } | Self::SteppedDown { .. })
    }
}

impl fmt::Display for EventKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Started { epoch, last, snapshot, quarantined } => {
                write!(f, "started epoch={epoch} last={last} snapshot={snapshot}")?;
                if *quarantined { write!(f, " quarantined") } else { Ok(()) }
            }
            Self::ElectionTimeout { waited_ticks } => write!(f, "election timeout after {waited_ticks} ticks"),
            Self::BecamePreCandidate { campaign_term } => write!(f, "pre-candidate for term {campaign_term}"),
            Self::BecameCandidate => write!(f, "candidate"),
            Self::VoteCounted { from, granted, pre, have, need } => {
                let what = if *pre { "pre-vote" } else { "vote" };
                let answer = if *granted { "yes" } else { "no" };
                write!(f, "{what} from {from}: {answer}, {have} of {need}")
            }
            Self::BecameLeader => write!(f, "leader"),
            Self::BecameFollower { leader: Some(leader) } => write!(f, "follows {leader}"),
            Self::BecameFollower { leader: None } => write!(f, "follower"),
            Self::SteppedDown { why } => write!(f, "steps down: {why}"),
            Self::Voted { candidate } => write!(f, "votes for {candidate}"),
            Self::VoteRefused { candidate, pre, why } => {
                let what = if *pre { "pre-vote" } else { "vote" };
                write!(f, "refuses {what} for {candidate}: {why}")
            }
            Self::PreVoteGranted { candidate } => write!(f, "grants pre-vote to {candidate}"),
            Self::Appended { first, last } if first == last => write!(f, "append {first}"),
            Self::Appended { first, last } => write!(f, "append {first}..{last}"),
            Self::Truncated { from, to } => write!(f, "truncate {from}..{to}"),
            Self::Durable { index } => write!(f, "durable {index}"),
            Self::Committed { index } => write!(f, "commit {index}"),
            Self::Applied { index } => write!(f, "apply {index}"),
            Self::PeerRejected { peer, next } => write!(f, "{peer} rejects, next={next}"),
            Self::PeerMode { peer, mode } => write!(f, "{peer} mode={mode:?}"),
            Self::PeerRestarted { peer, epoch } => write!(f, "{peer} restarted, epoch={epoch}"),
            Self::PeerLostData { peer, had, has } => write!(f, "{peer} lost data: had {had}, has {has}"),
            Self::SnapshotTaken { last, size_bytes } => write!(f, "snapshot {last} of {size_bytes} bytes"),
            Self::SnapshotReceived { last } => write!(f, "snapshot {last} received"),
            Self::SnapshotInstalled { last } => write!(f, "snapshot {last} installed"),
            Self::Compacted { first } => write!(f, "compacted, first={first}"),
            Self::Quarantined => write!(f, "quarantined"),
            Self::QuarantineLeft => write!(f, "leaves quarantine"),
            Self::Ignored { from, message, why } => write!(f, "ignores {message} from {from}: {why}"),
            Self::Violated { evidence } => write!(f, "VIOLATED {evidence}"),
            Self::SnapshotDamaged { last } => write!(f, "snapshot {last} damaged"),
            Self::MembersChanged { configuration } => write!(f, "members {configuration}"),
            Self::Removed { index } => write!(f, "removed by entry {index}"),
            Self::StateDisputed { index } => write!(f, "state differs from the leader's at {index}"),
            Self::TransferStarted { to } => write!(f, "hands over to {to}"),
            Self::TransferFailed { to } => write!(f, "{to} has not taken over"),
        }
    }
}
