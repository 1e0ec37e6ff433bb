//! The kinds of errors, and the kind of each error type of the lower layers.

use std::error::Error;

use super::{ConnectError, NodeError, OperationError, ReadError, SubmitError};
use crate::machine::kv::{KvError, ParseError};
use crate::model::{RefusalCode, Refused};
use crate::raft::types::InvalidNodeId;
use crate::raft::{ChangeRefusal, TransferError};
use crate::storage::StorageError;

/// The cause of an error. Every error type of this crate has a `kind` method that returns one.
///
/// A kind does not say whether a command was applied; the variant of [`SubmitError`] does.
///
/// `Server::run`, `barrier` and `read_local` report whether that server is `Removed` or `Halted`.
/// Its `Client` keeps using the other nodes.
///
/// `source()` returns the `io::Error` of a `StorageError::Io`, or of a `ConnectError` about an
/// unreadable file. Other errors of clients, clusters and servers return their kind, and have the
/// details in their message, which may change in any release.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, thiserror::Error)]
#[non_exhaustive]
pub enum ErrorKind {
    /// The request did not complete in time, and no more specific cause is known.
    #[error("timed out")]
    TimedOut,
    /// The cluster has no leader, because an election is in progress or no majority is connected.
    #[error("no leader")]
    NoLeader,
    /// The call works only on the leader, and this node does not lead.
    #[error("not the leader")]
    NotLeader,
    /// A node that the request needs cannot be reached, or the TLS handshake with it fails.
    #[error("unreachable")]
    Unreachable,
    /// The cluster cannot do this yet: a queue is full, another change is in progress, or a node
    /// must first catch up or be restarted, as one whose state has diverged.
    #[error("not ready")]
    NotReady,
    /// The servers reject this client. Usually its token is missing, revoked or too weak.
    #[error("access denied")]
    AccessDenied,
    /// The node is unknown to the cluster, or is still waiting to be added.
    #[error("not a member")]
    NotMember,
    /// The node was removed from its cluster, and can never start again.
    #[error("node removed")]
    Removed,
    /// The node stopped itself after a disk failure, a panic or a safety violation.
    #[error("node halted")]
    Halted,
    /// The server or cluster was shut down.
    #[error("stopped")]
    Stopped,
    /// An argument, a setting, or a token or certificate file is invalid.
    #[error("invalid input")]
    InvalidInput,
    /// A data directory, store or backup file cannot be used.
    #[error("storage error")]
    Storage,
    /// A listen address cannot be bound.
    #[error("address unavailable")]
    AddressUnavailable,
    /// Any other cause. A later release may give such an error a more specific kind.
    #[error("other error")]
    Other,
    /// The nodes' disks or memory are too full for the command. It works again once data is deleted or room is added.
    #[error("no space")]
    NoSpace,
    /// Another cluster has taken the place of the client's, as after a restore: it answers at most of the
    /// addresses and the old one at none, or an answer shows that the history has gone backward. The client
    /// never follows it: connect a new one.
    #[error("another cluster")]
    OtherCluster,
}

impl ErrorKind {
    /// Returns the kind of a boxed or wrapped error, or `None` if neither the error nor any of its
    /// sources comes from this crate.
    pub fn of(error: &(dyn Error + 'static)) -> Option<Self> {
        error
            .downcast_ref()
            .copied()
            .or_else(|| error.downcast_ref().map(SubmitError::kind))
            .or_else(|| error.downcast_ref().map(ReadError::kind))
            .or_else(|| error.downcast_ref().map(ConnectError::kind))
            .or_else(|| error.downcast_ref().map(OperationError::kind))
            .or_else(|| error.downcast_ref().map(NodeError::kind))
            .or_else(|| error.downcast_ref().map(StorageError::kind))
            .or_else(|| error.downcast_ref().map(TransferError::kind))
            .or_else(|| error.downcast_ref().map(ChangeRefusal::kind))
            .or_else(|| error.downcast_ref().map(InvalidNodeId::kind))
            .or_else(|| error.downcast_ref().map(KvError::kind))
            .or_else(|| error.downcast_ref().map(ParseError::kind))
            .or_else(|| Self::of(error.source()?))
    }

    pub(super) const fn from_code(code: RefusalCode) -> Self {
        use RefusalCode as Code;
        match code {
            Code::TimedOut => Self::TimedOut,
            Code::NoLeader => Self::NoLeader,
            Code::NotLeader => Self::NotLeader,
            Code::Unreachable | Code::NotRunning => Self::Unreachable,
            // The client arms its session itself, so `NotArmed` lasts only until it has done so.
            Code::Busy | Code::NotReady | Code::Changed | Code::NotArmed => Self::NotReady,
            Code::AccessDenied | Code::ChaosDisabled => Self::AccessDenied,
            Code::UnknownNode => Self::NotMember,
            Code::Halted => Self::Halted,
            Code::NoSpace => Self::NoSpace,
            Code::OtherCluster => Self::OtherCluster,
            Code::AlreadyRunning | Code::Unsupported | Code::OutOfBounds | Code::Invalid | Code::Rejected => {
                Self::InvalidInput
            }
            Code::NotApplied | Code::Unknown => Self::Other,
        }
    }
}

impl TransferError {
    /// Returns the cause of the error.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::NotLeader { .. } => ErrorKind::NotLeader,
            Self::LeadsAlready(_) => ErrorKind::InvalidInput,
            Self::TookTooLong(_) => ErrorKind::TimedOut,
            other => ErrorKind::from_code(Refused::from(*other).code),
        }
    }
}

impl ChangeRefusal {
    /// Returns the cause of the error.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::Behind { .. } => ErrorKind::NotReady,
            other => ErrorKind::from_code(Refused::from(other).code),
        }
    }
}

impl StorageError {
    /// Returns the cause of the error. The variant has the details.
    pub fn kind(&self) -> ErrorKind {
        match self {
            Self::OtherMembers { .. } => ErrorKind::InvalidInput,
            _ => ErrorKind::Storage,
        }
    }
}

impl InvalidNodeId {
    /// Returns [`ErrorKind::InvalidInput`].
    pub fn kind(&self) -> ErrorKind {
        ErrorKind::InvalidInput
    }
}

impl KvError {
    /// Returns [`ErrorKind::InvalidInput`].
    pub fn kind(&self) -> ErrorKind {
        ErrorKind::InvalidInput
    }
}

impl ParseError {
    /// Returns [`ErrorKind::InvalidInput`].
    pub fn kind(&self) -> ErrorKind {
        ErrorKind::InvalidInput
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::kv::KvReply;
    use crate::raft::NodeId;

    #[test]
    fn errors_of_lower_layers_have_specific_kinds() {
        let node = NodeId(2);
        let cases: [(&(dyn Error + 'static), _); _] = [
            (&TransferError::NotLeader { leader: None }, ErrorKind::NotLeader),
            (&TransferError::TookTooLong(node), ErrorKind::TimedOut),
            (&TransferError::NotInContact(node), ErrorKind::Unreachable),
            (&TransferError::UnderWay(node), ErrorKind::NotReady),
            (&TransferError::NotAVoter(node), ErrorKind::InvalidInput),
            (&ChangeRefusal::NotAMember(node), ErrorKind::NotMember),
            (&ChangeRefusal::UnderWay, ErrorKind::NotReady),
            (&ChangeRefusal::NoVoters, ErrorKind::InvalidInput),
            (&"leader".parse::<NodeId>().unwrap_err(), ErrorKind::InvalidInput),
            (&KvReply::decode(&[0xff]).unwrap_err(), ErrorKind::InvalidInput),
        ];
        for (error, kind) in cases {
            assert_eq!(ErrorKind::of(error), Some(kind), "{error}");
        }
        assert_eq!(ErrorKind::of(&std::fmt::Error), None);
    }
}
