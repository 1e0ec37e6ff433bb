//! Operations that only simulated clusters support, such as rewinding time and holding messages.

use std::fmt;

use super::faults::MessagePattern;
use crate::raft::{NodeId, Role};
use crate::util::time::ClusterTime;
use crate::util::units::exact_duration;

/// An operation on a simulated cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SimulationOperation {
    /// Run until the next message or event, then stop the clock.
    Step,
    /// Start a new branch from an earlier time. The original run is kept as a separate branch.
    Rewind {
        to: ClusterTime,
        /// The name of the new branch.
        branch: Option<String>,
    },
    /// Switch to the named branch, or list all branches if no name is given.
    Branch(Option<String>),
    /// Show the first difference between the current branch and the named one.
    Compare(String),
    /// Set a breakpoint that stops the clock. `None` turns breakpoints off.
    Break(Option<Breakpoint>),
    /// Expire a node's election timeout immediately. The console's own nodes support this too.
    Campaign(NodeId),
    /// Crash a node after `effects` more disk writes, messages or replies.
    CrashAfter { node: NodeId, effects: u64 },
    /// Hold the next matching message until it is released.
    Hold(MessagePattern),
    /// Release the oldest held message.
    Release(Release),
}

/// What to do with a message that the simulation has held back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Release {
    #[default]
    Deliver,
    Drop,
    Twice,
}

/// A condition that stops the simulation's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Breakpoint {
    /// The number of nodes that claim to be leader exceeds this value. Their terms may differ.
    LeadersOver(u64),
    /// A node has reached this term.
    Term(u64),
    /// A node knows that this index is committed.
    Commit(u64),
    Becomes {
        node: NodeId,
        role: Role,
    },
    /// A matching message is sent.
    Message(MessagePattern),
    /// The checker has found a Raft safety violation.
    Violation,
}

impl fmt::Display for Breakpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LeadersOver(count) => write!(f, "leaders>{count}"),
            Self::Term(term) => write!(f, "term>={term}"),
            Self::Commit(index) => write!(f, "commit>={index}"),
            Self::Becomes { node, role } => write!(f, "{node} becomes {}", role.name()),
            Self::Message(pattern) => write!(f, "message {pattern}"),
            Self::Violation => write!(f, "violation"),
        }
    }
}

/// Formats the operation in command syntax.
impl fmt::Display for SimulationOperation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Step => write!(f, "step"),
            Self::Rewind { to, branch: None } => write!(f, "rewind {}", exact_duration(to.since_start())),
            Self::Rewind { to, branch: Some(branch) } => {
                write!(f, "rewind {} {branch}", exact_duration(to.since_start()))
            }
            Self::Branch(None) => write!(f, "branch"),
            Self::Branch(Some(branch)) => write!(f, "branch {branch}"),
            Self::Compare(branch) => write!(f, "compare {branch}"),
            Self::Break(None) => write!(f, "break off"),
            Self::Break(Some(breakpoint)) => write!(f, "break {breakpoint}"),
            Self::Campaign(node) => write!(f, "campaign {node}"),
            Self::CrashAfter { node, effects } => write!(f, "crash-after {node} {effects}"),
            Self::Hold(pattern) => write!(f, "hold {pattern}"),
            Self::Release(Release::Deliver) => write!(f, "release"),
            Self::Release(Release::Drop) => write!(f, "release drop"),
            Self::Release(Release::Twice) => write!(f, "release twice"),
        }
    }
}
