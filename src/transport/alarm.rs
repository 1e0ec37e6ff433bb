//! Problems that a node reports while it keeps running. Code must branch on an alarm's kind, never
//! on its text.

use crate::model::Message;
pub use crate::model::{AlarmKind, Cause};
use crate::raft::NodeId;

/// An alarm raised by a node, about either itself or one of its peers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Problem {
    pub kind: AlarmKind,
    /// The peer that has the problem; `None` if the reporting node has it.
    pub about: Option<NodeId>,
    /// A message that describes the problem and its remedy.
    pub text: Message,
}

impl Problem {
    /// Creates an alarm about the reporting node itself.
    pub(crate) fn local(kind: AlarmKind, text: impl Into<Message>) -> Self {
        Self { kind, about: None, text: text.into() }
    }

    /// Creates an alarm about a peer of the reporting node.
    pub(crate) fn about_peer(kind: AlarmKind, peer: NodeId, text: impl Into<Message>) -> Self {
        Self { kind, about: Some(peer), text: text.into() }
    }
}
