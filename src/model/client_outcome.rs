//! The outcome of a client request, and the reasons for a failure.

use std::fmt;

use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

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
        #[serde(rename = "why")]
        reason: FailureReason,
    },
    /// The command may take effect later, or never.
    Unknown {
        #[serde(rename = "why")]
        reason: FailureReason,
    },
    /// The read was not answered. It can be repeated, because reads change nothing.
    ReadFailed {
        #[serde(rename = "why")]
        reason: FailureReason,
    },
    /// The client's session has expired, so the command's outcome is unknown. An earlier attempt
    /// may have been applied, but no retry will be.
    SessionExpired,
}

/// Why a request was not applied, or why its outcome is unknown.
///
/// The control protocol sends the reason as text. Each reason that clients act on is deserialized
/// into its own variant, so no other code has to compare strings.
#[derive(Clone, Debug, PartialEq, Eq)]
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
    /// Like `Other`, but the client knows the cause. The code is not serialized.
    Coded(RefusalCode, Message),
    /// Any other reason, as a message for the user. It never counts as transient.
    Other(Message),
}

/// Clients recognize a refusal for lack of space by this start, so it must never change.
const NO_SPACE: &str = "out of disk space";
/// Precedes a refusal for lack of memory on the wire, and is not shown.
const NO_MEMORY: &str = "out of disk space or memory: ";

impl FailureReason {
    pub(crate) fn no_space(shortage: &Shortage) -> Self {
        let nodes = format_node_ids(&shortage.nodes);
        let effect = "commands that add data are refused until data is deleted or";
        let message = match shortage.lack {
            Lack::Disk if shortage.refuses_all => {
                message!["{NO_SPACE} on {nodes}: all commands are refused until space is added"]
            }
            Lack::Disk => message!["{NO_SPACE} on {nodes}: {effect} space is added"],
            Lack::DiskOrMemory => message!["{NO_SPACE} or memory on {nodes}: {effect} room is added; ", Advice::AskWhy],
            Lack::Memory { leader } => {
                let others: Vec<_> = shortage.nodes.iter().copied().filter(|node| *node != leader).collect();
                let too = if others.is_empty() {
                    String::new()
                } else {
                    format!(" (also full: {})", format_node_ids(&others))
                };
                message!["{NO_MEMORY}out of memory on {leader}{too}: {effect} memory is added"]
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

    /// Returns the text sent over the wire. Already released clients match on this text, so it must
    /// never change. To reword a message for users, change the `Display` implementation instead.
    pub(crate) fn wire_text(&self) -> &str {
        match self {
            Self::Replaced => "another leader's entry was committed in its place",
            Self::NotRunning => "the node does not run",
            Self::Unconfirmed => "it is in the leader's log, but no majority confirmed it in time",
            Self::ChangeInProgress => "another change of the members is under way: wait until it is complete",
            Self::SessionFull => "this session has too many pending commands",
            Self::ValueTooLarge => "the response exceeds the frame size limit: request less data",
            Self::ReplyTooLarge => "the command was applied, but its response exceeds the frame size limit",
            Self::StateNotRestored => "this node needs a leader before it can rebuild its state",
            Self::NoLeaderInTime => "no leader was found in time",
            Self::Coded(_, message) | Self::Other(message) => message,
        }
    }

    /// Describes the reason for a person.
    pub(crate) fn message(&self) -> Message {
        match self {
            Self::Replaced => "replaced by a newer leader".into(),
            Self::StateNotRestored => "this node has yet to get its state from a leader".into(),
            Self::NoLeaderInTime => message!["no leader was found in time; check the nodes with ", Advice::Status],
            Self::Coded(RefusalCode::NoSpace, text) if let Some(shown) = text.strip_prefix(NO_MEMORY) => shown.into(),
            Self::Coded(_, message) | Self::Other(message) => message.clone(),
            _ => self.wire_text().into(),
        }
    }
}

impl fmt::Display for FailureReason {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.message())
    }
}

impl Serialize for FailureReason {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.wire_text())
    }
}

impl<'de> Deserialize<'de> for FailureReason {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        if text.starts_with(NO_SPACE) {
            return Ok(Self::Coded(RefusalCode::NoSpace, text.into()));
        }
        let known = [
            Self::Replaced,
            Self::NotRunning,
            Self::Unconfirmed,
            Self::ChangeInProgress,
            Self::SessionFull,
            Self::ValueTooLarge,
            Self::ReplyTooLarge,
            Self::StateNotRestored,
        ];
        Ok(known.into_iter().find(|reason| reason.wire_text() == text).unwrap_or_else(|| text.into()))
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::util::codec::{decode, encode};

    #[test]
    fn failure_reason_wire_format_matches_released_versions() {
        let cases = [
            ("another leader's entry was committed in its place", FailureReason::Replaced, true),
            ("the node does not run", FailureReason::NotRunning, true),
            ("it is in the leader's log, but no majority confirmed it in time", FailureReason::Unconfirmed, false),
            (
                "another change of the members is under way: wait until it is complete",
                ChangeRefusal::UnderWay.into(),
                false,
            ),
            ("any other text", FailureReason::Other("any other text".into()), false),
        ];
        for (text, reason, is_transient) in cases {
            let released = encode(&text).unwrap();
            assert_eq!(encode(&reason).unwrap(), released, "{text}");
            assert_eq!(decode::<FailureReason>(&released).unwrap(), reason);
            assert_eq!(reason.is_transient(), is_transient, "{text}");
        }
    }
}
