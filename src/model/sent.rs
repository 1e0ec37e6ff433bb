//! Summaries of recently sent messages, which the cluster diagram animates. Only the newest message
//! of each kind is kept per link, so memory use is bounded.

use serde::{Deserialize, Serialize};

use crate::raft::message::AppendOutcome;
use crate::raft::{Envelope, Index, Message, MessageKind, NodeId};
use crate::util::time::{ClusterDuration, ClusterTime};

/// How long a sent message stays visible to observers.
pub(crate) const SENT_RETENTION: ClusterDuration = ClusterDuration::from_millis(200);

/// A summary of the newest message of one kind on a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SentMessage {
    pub to: NodeId,
    pub kind: MessageKind,
    /// Whether this reply grants or accepts the request, or `None` if the message is not a
    /// yes-or-no reply.
    #[serde(rename = "says_yes")]
    pub is_success: Option<bool>,
    /// The index of the last log entry that the message carries or acknowledges, if any.
    pub index: Option<Index>,
    #[serde(rename = "sent_us")]
    pub sent_at: ClusterTime,
    /// The delivery time, or `None` if a fault drops the message.
    #[serde(rename = "due_us")]
    pub due_at: Option<ClusterTime>,
}

impl SentMessage {
    /// Summarizes a message that was sent at `sent_at`.
    pub(crate) fn new(envelope: &Envelope, sent_at: ClusterTime, due_at: Option<ClusterTime>) -> Self {
        let (is_success, index) = match &envelope.message {
            Message::PreVoteReply { granted, .. } | Message::RequestVoteReply { granted } => (Some(*granted), None),
            Message::AppendEntries(append) => (None, append.entries.last().map(|entry| entry.index)),
            Message::AppendEntriesReply(reply) => match reply.outcome {
                AppendOutcome::Accepted { match_index } | AppendOutcome::Disputed { match_index, .. } => {
                    (Some(true), Some(match_index))
                }
                AppendOutcome::Rejected { .. } => (Some(false), None),
                AppendOutcome::NotChecked => (None, None),
            },
            Message::PreVote { .. }
            | Message::RequestVote { .. }
            | Message::InstallSnapshot(_)
            | Message::InstallSnapshotReply(_)
            | Message::ReadIndex { .. }
            | Message::ReadIndexReply { .. }
            | Message::LostEntries { .. }
            | Message::TimeoutNow { .. }
            | Message::TransferVote { .. }
            | Message::Removed { .. } => (None, None),
        };
        Self { to: envelope.to, kind: envelope.message.kind(), is_success, index, sent_at, due_at }
    }
}
