//! The outcome of a client request, and the reasons for a failure.

use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Advice, Message, RefusalCode, message};
use crate::raft::{ChangeRefusal, Index, Lack, LogPosition, NodeId, Shortage, format_node_ids};

/// The outcome of a client's request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ClientOutcome {
    /// The command was applied on this node.
    Applied {
        /// The index and term of the command's log entry.
        position: LogPosition,
        /// The state machine's reply.
        reply: Bytes,
    },
    /// The answer to a query.
    Value {
        /// The applied index at the time of the query.
        index: Index,
        /// The state machine's reply.
        reply: Bytes,
    },
    /// This node is not the leader. The request had no effect.
    NotLeader {
        /// The leader, if this node knows it.
        leader: Option<NodeId>,
    },
    /// The request was rejected and had no effect, because too many commands are waiting to be
    /// committed or applied.
    Busy {
        /// The total size of the pending entries.
        uncommitted_bytes: u64,
    },
    /// The command had no effect and never will.
    NotApplied {
        #[serde(rename = "why", with = "as_text")]
        reason: FailureReason,
    },
    /// The command may take effect later, or never.
    Unknown {
        #[serde(rename = "why", with = "as_text")]
        reason: FailureReason,
    },
    /// The read was not answered. It can be repeated, because reads change nothing.
    ReadFailed {
        #[serde(rename = "why", with = "as_text")]
        reason: FailureReason,
    },
    /// The client's session has expired, so the command's outcome is unknown. An earlier attempt
    /// may have been applied, but no retry will be.
    SessionExpired,
}

impl ClientOutcome {
    pub(crate) const fn reason_mut(&mut self) -> Option<&mut FailureReason> {
        match self {
            Self::NotApplied { reason } | Self::Unknown { reason } | Self::ReadFailed { reason } => Some(reason),
            _ => None,
        }
    }
}

/// An outcome is encoded with the text of its reason. The reason itself is a fact, so a client that
/// does not know it still has the text.
mod as_text {
    use serde::{Deserialize as _, Deserializer, Serializer};

    use super::FailureReason;

    pub(super) fn serialize<S: Serializer>(reason: &FailureReason, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&reason.message())
    }

    pub(super) fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<FailureReason, D::Error> {
        String::deserialize(deserializer).map(FailureReason::from)
    }
}

/// Why a request was not applied, or why its outcome is unknown. It is encoded by position, so new
/// variants go at the end.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FailureReason {
    /// A later leader committed a different entry at the command's index.
    Replaced,
    /// The node is starting or stopping.
    NotRunning,
    /// The leader appended the command, but the request timed out before it was committed.
    Unconfirmed,
    /// An earlier membership change has not finished.
    ChangeInProgress,
    /// The client's session has too many pending commands.
    SessionFull,
    /// The result of a read does not fit in a frame.
    ValueTooLarge,
    /// The command was applied, but its reply does not fit in a frame.
    ReplyTooLarge,
    /// The node has not applied enough of the log to answer a local read.
    StateNotRestored,
    /// The client has found no leader before its timeout.
    NoLeaderInTime,
    /// Like `Other`, but with a category.
    Coded(RefusalCode, Message),
    /// Any other reason, as a message for the user. It never counts as transient.
    Other(Message),
}

impl FailureReason {
    pub(crate) fn no_space(shortage: &Shortage) -> Self {
        let nodes = format_node_ids(&shortage.nodes);
        let effect = "commands that add data are refused until data is deleted or";
        let message = match shortage.lack {
            Lack::Disk if shortage.refuses_all => {
                message!["out of disk space on {nodes}: all commands are refused until space is added"]
            }
            Lack::Disk => message!["out of disk space on {nodes}: {effect} space is added"],
            Lack::DiskOrMemory => {
                message!["out of disk space or memory on {nodes}: {effect} room is added; ", Advice::AskWhy]
            }
            Lack::Memory { leader } => {
                let others: Vec<_> = shortage.nodes.iter().copied().filter(|node| *node != leader).collect();
                let too = if others.is_empty() {
                    String::new()
                } else {
                    format!(" (also full: {})", format_node_ids(&others))
                };
                message!["out of memory on {leader}{too}: {effect} memory is added"]
            }
        };
        Self::Coded(RefusalCode::NoSpace, message)
    }

    /// Whether the same request may succeed if the client sends it again, to any node.
    pub(crate) const fn is_transient(&self) -> bool {
        matches!(self, Self::Replaced | Self::NotRunning)
    }

    /// Returns the category of the reason, if it is known.
    pub(crate) const fn code(&self) -> Option<RefusalCode> {
        Some(match self {
            Self::Replaced => RefusalCode::Changed,
            Self::NotRunning => RefusalCode::NotRunning,
            Self::ChangeInProgress | Self::StateNotRestored => RefusalCode::NotReady,
            Self::Unconfirmed => RefusalCode::TimedOut,
            Self::SessionFull => RefusalCode::Busy,
            Self::ValueTooLarge | Self::ReplyTooLarge => RefusalCode::OutOfBounds,
            Self::NoLeaderInTime => RefusalCode::NoLeader,
            Self::Coded(code, _) => *code,
            Self::Other(_) => return None,
        })
    }

    /// Gives the reason a category, unless it already has one.
    pub(crate) fn or_code(self, code: RefusalCode) -> Self {
        match self {
            Self::Other(message) => Self::Coded(code, message),
            known => known,
        }
    }

    /// Describes the reason for a person.
    pub(crate) fn message(&self) -> Message {
        match self {
            Self::Replaced => "replaced by a newer leader".into(),
            Self::NotRunning => "the node does not run".into(),
            Self::Unconfirmed => "it is in the leader's log, but no majority confirmed it in time".into(),
            Self::ChangeInProgress => "another change of the members is under way: wait until it is complete".into(),
            Self::SessionFull => "this session has too many pending commands".into(),
            Self::ValueTooLarge => "the response exceeds the frame size limit: request less data".into(),
            Self::ReplyTooLarge => "the command was applied, but its response exceeds the frame size limit".into(),
            Self::StateNotRestored => "this node has yet to get its state from a leader".into(),
            Self::NoLeaderInTime => message!["no leader was found in time; check the nodes with ", Advice::Status],
            Self::Coded(_, message) | Self::Other(message) => message.clone(),
        }
    }

    /// Returns the message of a reason that has one of its own.
    pub(crate) const fn text_mut(&mut self) -> Option<&mut Message> {
        if let Self::Coded(_, message) | Self::Other(message) = self { Some(message) } else { None }
    }
}

impl fmt::Display for FailureReason {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.message())
    }
}

impl From<ChangeRefusal> for FailureReason {
    fn from(refusal: ChangeRefusal) -> Self {
        match refusal {
            ChangeRefusal::UnderWay => Self::ChangeInProgress,
            other => other.to_string().into(),
        }
    }
}

impl From<Message> for FailureReason {
    fn from(message: Message) -> Self {
        Self::Other(message)
    }
}

impl From<String> for FailureReason {
    fn from(message: String) -> Self {
        Self::Other(message.into())
    }
}

impl From<&'static str> for FailureReason {
    fn from(message: &'static str) -> Self {
        Self::Other(message.into())
    }
}
