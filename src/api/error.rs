//! The errors of clients, clusters and servers.

use std::error::Error;
use std::fmt;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use super::ErrorKind;
use super::advice::for_library;
use super::failure::Failure;
use crate::server::host::{HaltReason, HostError};
use crate::session::ClusterError;

/// An error returned by [`Client::submit`](crate::Client::submit).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SubmitError {
    /// The command was not applied and never will be. It is safe to submit it again.
    NotApplied(Failure),
    /// The outcome is unknown: the command may have been applied, or may still be applied later.
    /// Check the state before retrying, or use idempotent commands.
    Unknown(Failure),
}

impl SubmitError {
    /// Returns the cause of the error.
    pub fn kind(&self) -> ErrorKind {
        *self.cause()
    }

    const fn cause(&self) -> &ErrorKind {
        let (Self::NotApplied(failure) | Self::Unknown(failure)) = self;
        &failure.kind
    }
}

impl fmt::Display for SubmitError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NotApplied(failure) => write!(f, "not applied: {failure}"),
            Self::Unknown(failure) => write!(
                f,
                "it is unknown whether the command was applied: {failure}; check with a read before you submit it again"
            ),
        }
    }
}

impl Error for SubmitError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        Some(self.cause())
    }
}

/// An error returned when a read or a barrier fails. It is always safe to retry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadError(pub(super) Failure);

impl ReadError {
    /// Returns the cause of the error.
    pub fn kind(&self) -> ErrorKind {
        self.0.kind
    }
}

impl fmt::Display for ReadError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0.message)
    }
}

impl Error for ReadError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        Some(&self.0.kind)
    }
}

/// An error returned when a client cannot connect.
///
/// If a token or CA file cannot be read, the source is the [`std::io::Error`].
#[derive(Clone, Debug)]
pub struct ConnectError {
    failure: Failure,
    /// The error from loading a file. It is never mutated, so it is unwind safe.
    file_error: Option<Arc<AssertUnwindSafe<Box<dyn Error + Send + Sync>>>>,
}

impl PartialEq for ConnectError {
    fn eq(&self, other: &Self) -> bool {
        self.failure == other.failure
    }
}

impl Eq for ConnectError {}

impl ConnectError {
    /// Returns the cause of the error.
    pub fn kind(&self) -> ErrorKind {
        self.failure.kind
    }

    pub(super) const fn new(failure: Failure) -> Self {
        Self { failure, file_error: None }
    }

    pub(super) fn from_file(error: impl Error + Send + Sync + 'static) -> Self {
        let failure = Failure::new(ErrorKind::InvalidInput, error.to_string());
        Self { failure, file_error: Some(Arc::new(AssertUnwindSafe(Box::new(error)))) }
    }

    pub(super) fn from_attach(error: &ClusterError) -> Self {
        Self::new(Failure::new(attach_kind(error), for_library(&error.message())))
    }
}

impl fmt::Display for ConnectError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.failure.message)
    }
}

impl Error for ConnectError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        self.file_error.as_ref().and_then(|error| error.0.source()).or(Some(&self.failure.kind))
    }
}

const fn attach_kind(error: &ClusterError) -> ErrorKind {
    match error {
        ClusterError::AccessDenied { .. } => ErrorKind::AccessDenied,
        ClusterError::SeveralClusters { .. } | ClusterError::UncertainCluster { .. } => ErrorKind::InvalidInput,
        ClusterError::Full { .. } => ErrorKind::NotReady,
        _ => ErrorKind::Unreachable,
    }
}

/// An error returned by an operation on a [`Cluster`](crate::Cluster) or a
/// [`ClusterAdmin`](crate::ClusterAdmin).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum OperationError {
    /// The operation was rejected, for example because the node does not exist.
    Refused(Failure),
    /// The operation timed out. It may still take effect.
    TimedOut(String),
    /// A node halted because of a disk failure or a safety violation.
    Halted(String),
    /// The cluster has shut down.
    Ended,
}

impl OperationError {
    /// Returns the cause of the error.
    pub fn kind(&self) -> ErrorKind {
        *self.cause()
    }

    const fn cause(&self) -> &ErrorKind {
        match self {
            Self::Refused(failure) => &failure.kind,
            Self::TimedOut(_) => &ErrorKind::TimedOut,
            Self::Halted(_) => &ErrorKind::Halted,
            Self::Ended => &ErrorKind::Stopped,
        }
    }
}

impl fmt::Display for OperationError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Refused(failure) => failure.fmt(f),
            Self::TimedOut(text) => write!(f, "timed out: {text}"),
            Self::Halted(text) => write!(f, "a node halted: {text}; see the log (`tracing`) for details"),
            Self::Ended => f.write_str("the cluster has stopped; start another one"),
        }
    }
}

impl Error for OperationError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        Some(self.cause())
    }
}

/// An error returned when a node fails to start or halts.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum NodeError {
    /// A setting is missing or conflicts with another.
    Settings(String),
    /// The data directory is locked, corrupt or full, or belongs to another node.
    Folder(String),
    /// A listen address could not be bound, or no node to join could be reached.
    Address(Failure),
    /// The node was removed from its cluster, could not open its store, or halted because of a disk
    /// failure or a safety violation. [`kind`](Self::kind) tells these three apart.
    Halted(Failure),
    /// The nodes started but did not elect a leader in time.
    NoLeader(String),
}

impl NodeError {
    /// Returns the cause of the error.
    pub fn kind(&self) -> ErrorKind {
        *self.cause()
    }

    const fn cause(&self) -> &ErrorKind {
        match self {
            Self::Settings(_) => &ErrorKind::InvalidInput,
            Self::Folder(_) => &ErrorKind::Storage,
            Self::Address(failure) | Self::Halted(failure) => &failure.kind,
            Self::NoLeader(_) => &ErrorKind::NoLeader,
        }
    }
}

impl fmt::Display for NodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Settings(text) | Self::Folder(text) => f.write_str(text),
            Self::Address(failure) | Self::Halted(failure) => failure.fmt(f),
            Self::NoLeader(text) => {
                write!(f, "no leader was elected: {text}; check that the machine is not overloaded")
            }
        }
    }
}

impl Error for NodeError {
    fn source(&self) -> Option<&(dyn Error + 'static)> {
        Some(self.cause())
    }
}

impl From<ClusterError> for NodeError {
    fn from(error: ClusterError) -> Self {
        let text = for_library(&error.message());
        match error {
            ClusterError::InvalidNodeCount { .. }
            | ClusterError::NodeCountMismatch { .. }
            | ClusterError::MemoryProcesses => Self::Settings(text),
            ClusterError::Unreachable { .. }
            | ClusterError::NoRaftState { .. }
            | ClusterError::Full { .. }
            | ClusterError::AccessDenied { .. }
            | ClusterError::SeveralClusters { .. }
            | ClusterError::UncertainCluster { .. } => Self::Address(Failure::new(attach_kind(&error), text)),
            ClusterError::Locked { .. }
            | ClusterError::StillRunning { .. }
            | ClusterError::NotAClusterDir { .. }
            | ClusterError::WorldWritable { .. }
            | ClusterError::NewerFormat { .. }
            | ClusterError::Unreadable { .. }
            | ClusterError::Stores(_)
            | ClusterError::Create { .. }
            | ClusterError::Io { .. } => Self::Folder(text),
        }
    }
}

impl From<HostError> for NodeError {
    fn from(error: HostError) -> Self {
        let text = for_library(&error.message());
        match error {
            HostError::Members(_)
            | HostError::Exposed { .. }
            | HostError::NotBootstrapped { .. }
            | HostError::OtherCluster { .. }
            | HostError::NoChaos { .. }
            | HostError::Tokens(_)
            | HostError::Tls(_)
            | HostError::Halted { reason: HaltReason::Settings, .. } => Self::Settings(text),
            HostError::Peers(_) | HostError::Listen { .. } => {
                Self::Address(Failure::new(ErrorKind::AddressUnavailable, text))
            }
            HostError::JoinUnreachable { .. } => Self::Address(Failure::new(ErrorKind::Unreachable, text)),
            HostError::DataDir { .. } | HostError::DataLost { .. } | HostError::Audit { .. } => Self::Folder(text),
            HostError::Halted { reason: reason @ (HaltReason::Removed | HaltReason::Violation), message } => {
                Self::Halted(Failure::halted(reason, &message))
            }
            HostError::Halted { .. } => Self::Halted(Failure::new(ErrorKind::Storage, text)),
        }
    }
}
