//! The nodes that an operation or a question is about.

use std::fmt;

use crate::raft::NodeId;

/// The nodes to which an operation applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Target {
    Node(NodeId),
    /// The leader of the newest term at the time the operation runs.
    Leader,
    All,
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Node(node) => write!(f, "{node}"),
            Self::Leader => write!(f, "leader"),
            Self::All => write!(f, "all"),
        }
    }
}
