//! The requests that clients and operators send to a running node.

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot};

use super::{ClientOutcome, FrozenState, NodeInput};
use crate::machine::sessions::SessionRequest;
use crate::raft::{Index, MemberChange, NodeId, Ticket, TransferError};

/// A client's request.
#[derive(Clone, Debug)]
pub enum ClientRequest {
    /// Apply this command.
    Submit(Bytes),
    /// Open a session, or apply a command in one.
    InSession(SessionRequest),
    /// Answer this query, linearizably.
    Read {
        /// The query, which is passed unchanged to the state machine.
        query: Bytes,
        /// Whether a leader may rely on its lease instead of asking a majority.
        by_lease: bool,
    },
    /// Change the members, if the configuration is still the one at `decided_on`.
    ChangeMembers {
        /// The changes, which take effect together.
        changes: Vec<MemberChange>,
        /// The index of the configuration that the changes are based on.
        decided_on: Index,
    },
    /// Answer this query from the applied state of this node, however stale.
    ReadLocal(Bytes),
    /// Send a point-in-time copy of this node's state to the channel, and reply with the applied
    /// index.
    Freeze(mpsc::Sender<FrozenState>),
}

impl ClientRequest {
    /// Converts the request into a node input and, for `Freeze`, the channel for the frozen state.
    pub(crate) fn input(self, ticket: Ticket) -> (NodeInput, Option<mpsc::Sender<FrozenState>>) {
        let input = match self {
            Self::Submit(command) => NodeInput::Submit { ticket, command },
            Self::InSession(request) => NodeInput::InSession { ticket, request },
            Self::Read { query, by_lease } => NodeInput::Read { by_lease, ticket, query },
            Self::ChangeMembers { changes, decided_on } => {
                NodeInput::ChangeMembers { ticket, changes, decided_on: Some(decided_on) }
            }
            Self::ReadLocal(query) => NodeInput::ReadLocal { ticket, query },
            Self::Freeze(to) => return (NodeInput::Freeze(ticket), Some(to)),
        };
        (input, None)
    }
}

/// Receives the outcome of a request. The callback runs on the node's task, so it must not block.
/// If the node stops first, the responder is dropped without being called.
pub trait Responder: Send + 'static {
    /// Delivers the outcome to the client.
    fn answer(self, outcome: ClientOutcome);
}

/// A client's request, together with the receiver of its outcome.
pub struct PendingRequest<A> {
    pub request: ClientRequest,
    /// Receives the request's single outcome.
    pub responder: A,
}

/// An operator's request to transfer leadership.
#[derive(Debug)]
pub struct PendingTransfer {
    /// The new leader, or `None` to pick the most up-to-date voter.
    pub to: Option<NodeId>,
    /// Receives the id of the new leader, or the reason that the transfer failed.
    pub answer: oneshot::Sender<Result<NodeId, TransferError>>,
}
