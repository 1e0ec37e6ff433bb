//! Problems that a node reports while it keeps running. Code must branch on an alarm's kind, never
//! on its text.

pub use crate::model::{AlarmKind, Cause};
use crate::raft::NodeId;

/// An alarm raised by a node, about either itself or one of its peers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Problem {
    pub kind: AlarmKind,
    /// The peer that has the problem; `None` if the reporting node has it.
    pub about: Option<NodeId>,
    /// A message that describes the problem and its remedy.
    pub text: String,
}

impl Problem {
    /// Creates an alarm about the reporting node itself.
    pub(crate) const fn local(kind: AlarmKind, text: String) -> Self {
        Self { kind, about: None, text }
    }

    /// Creates an alarm about a peer of the reporting node.
    pub(crate) const fn about_peer(kind: AlarmKind, peer: NodeId, text: String) -> Self {
        Self { kind, about: Some(peer), text }
    }
}
