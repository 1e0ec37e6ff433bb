//! The responses and events that a session sends to its user.

use std::sync::Arc;

use super::client_outcome::ClientOutcome;
use super::cluster_view::ClusterView;
use super::event::ClusterEvent;
use super::message::Message;
use super::operation::OperationId;
use super::refusal::RefusalCode;
use crate::machine::{CommandSet, ReplyValue};
use crate::raft::NodeId;
use crate::util::time::{ClusterDuration, ClusterTime};

/// The result of an operation.
#[derive(Clone, Debug)]
pub enum Answer {
    /// The operation succeeded, with a message for the user.
    Done(String),
    /// The outcome of a client command or query.
    Client {
        outcome: ClientOutcome,
        /// The last node to which the request was sent, if any.
        node: Option<NodeId>,
        /// The duration of the request, in cluster time.
        elapsed: ClusterDuration,
    },
    /// The current state of the cluster.
    Status(Arc<ClusterView>),
    /// The operation was refused.
    Refused {
        code: RefusalCode,
        /// The reason for the refusal and a suggested alternative.
        message: Message,
    },
    /// The awaited condition was not met before the timeout.
    TimedOut { message: Message },
}

impl Answer {
    /// Whether the operation succeeded, including in the state machine. A failed compare-and-swap
    /// and a rejected command are failures.
    pub(crate) fn is_success(&self, commands: &dyn CommandSet) -> bool {
        let was_done = match self {
            Self::Client { outcome: ClientOutcome::Applied { reply, .. }, .. } => {
                commands.swapped(reply) != Some(false) && !matches!(commands.reply_value(reply), ReplyValue::Refused(_))
            }
            _ => true,
        };
        self.is_ok() && was_done
    }

    /// Whether the operation completed, regardless of the state machine's reply.
    #[must_use]
    pub const fn is_ok(&self) -> bool {
        match self {
            Self::Done(_) | Self::Status(_) => true,
            Self::Client { outcome, .. } => {
                matches!(outcome, ClientOutcome::Applied { .. } | ClientOutcome::Value { .. })
            }
            Self::Refused { .. } | Self::TimedOut { .. } => false,
        }
    }

    /// Whether the command's outcome is unknown. It may have been applied, or may be applied later.
    pub(crate) const fn is_uncertain(&self) -> bool {
        matches!(self, Self::Client { outcome: ClientOutcome::Unknown { .. } | ClientOutcome::SessionExpired, .. })
    }
}

/// A notification from a session, delivered separately from the cluster views.
#[derive(Clone, Debug)]
pub enum Observation {
    Event(Arc<ClusterEvent>),
    /// The simulation switched branches. All later notifications refer to the new branch.
    Branch {
        name: String,
        /// The current cluster time of the branch.
        at: ClusterTime,
    },
    /// An operation has completed.
    Answered {
        /// The ID from the operation's request.
        id: OperationId,
        answer: Answer,
    },
}
