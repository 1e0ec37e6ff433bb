//! What clients and operators ask of a running node, and where the outcome goes.
//!
//! Not here: the queues that bring it (`driver.rs`), who waits for which entry (`waiting.rs`).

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
        /// Passed to the machine as it is.
        query: Bytes,
        /// Whether a leader may rely on its lease instead of asking a majority.
        by_lease: bool,
    },
    /// Change the members, if the configuration is still the one at `decided_on`.
    ChangeMembers {
        /// The changes, which take effect together.
        changes: Vec<MemberChange>,
        /// Index of the configuration that they were decided on.
        decided_on: Index,
    },
    /// Answer this query from the applied state of this node, however stale.
    ReadLocal(Bytes),
    /// Send the applied state of this node there; answered with its index.
    Freeze(mpsc::Sender<FrozenState>),
}

impl ClientRequest {
    /// What the node gets, and who wants its frozen state.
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

/// Takes the outcome of a request, on the node's own task: it must not wait. Dropped without one, the node stopped first.
pub trait AnswerTo: Send + 'static {
    /// Passes the outcome on.
    fn answer(self, outcome: ClientOutcome);
}

/// A request, and where its outcome goes.
pub struct PendingRequest<A> {
    /// What the client asks for.
    pub request: ClientRequest,
    /// Is given exactly one outcome.
    pub asker: A,
}

/// An operator wants another node to lead.
#[derive(Debug)]
pub struct PendingTransfer {
    /// Who is to lead; `None`: whoever is best prepared.
    pub to: Option<NodeId>,
    /// Receives who leads now, or why this node did not hand over.
    pub answer: oneshot::Sender<Result<NodeId, TransferError>>,
}
