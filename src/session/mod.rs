//! Connects a console or a program to a cluster, regardless of its engine or who started it.
//!
//! A [`Session`] sends operations to a coordinator task, the hub. The hub reaches each member
//! through a [`member::NodeHandle`], and controls processes through a `launcher::Launcher`. All
//! sessions work in the same way, and differ only in their capabilities.

mod analysis;
pub mod clock;
#[cfg(feature = "console")]
pub(crate) mod group_checklist;
#[cfg(feature = "console")]
pub mod groups;
pub mod handle;
pub(crate) mod hub;
pub mod launcher;
pub mod member;
pub mod outcome;
pub mod past_file;
mod router;
#[cfg(test)]
mod tests;

use std::path::PathBuf;

use crate::model::{Advice, Message, Setting, message};
use crate::node::driver::HaltReason;
use crate::storage::StorageError;
use analysis::NoService;
pub use handle::{NoReply, Reply, Session};
pub use hub::FaultDuration;
pub use hub::backups::{BackupError, BackupSpec, Backups};
pub use router::Channels;

/// The maximum number of nodes that one session starts.
pub const NODES_MAX: u64 = 25;

/// A handle for awaiting the shutdown of a session.
pub struct Guard {
    hub: tokio::task::JoinHandle<Option<HaltReason>>,
}

impl Guard {
    pub(crate) const fn new(hub: tokio::task::JoinHandle<Option<HaltReason>>) -> Self {
        Self { hub }
    }

    /// Waits until the session's nodes have stopped and its stores and connections are closed.
    /// Returns the most severe reason for which a node halted unexpectedly, if any.
    pub async fn join(self) -> Option<HaltReason> {
        self.hub.await.unwrap_or(Some(HaltReason::Violation))
    }
}

/// An error from starting a cluster or attaching to one.
#[derive(Debug, thiserror::Error)]
pub enum ClusterError {
    /// The requested number of nodes is out of range.
    #[error("{}", self.message())]
    InvalidNodeCount { nodes: u64, max: u64 },
    /// The data directory contains a cluster with a different number of nodes.
    #[error("{}", self.message())]
    NodeCountMismatch { path: PathBuf, found: u64, wanted: u64 },
    /// The endpoints belong to more than one cluster.
    #[error("{}", self.message())]
    SeveralClusters { one: String, other: String },
    #[error("{reason}")]
    UncertainCluster { reason: String },
    /// Another process is using the data directory.
    #[error("{}", self.message())]
    Locked { path: PathBuf },
    #[error("the nodes in {path} are still running; {commands}")]
    StillRunning { path: PathBuf, commands: String },
    /// The data directory contains files, but no cluster.
    #[error("{}", self.message())]
    NotAClusterDir { path: PathBuf },
    /// The data directory is world-writable.
    #[error("{}", self.message())]
    WorldWritable { path: PathBuf },
    /// The data directory was written in a newer format than this release supports.
    #[error("{path} has format {found}, this raft-tui reads up to {supported}; use the newer release that wrote it")]
    NewerFormat {
        path: PathBuf,
        found: u32,
        /// The newest format version that this release can read.
        supported: u32,
    },
    /// `cluster.toml` or `ports.toml` cannot be parsed.
    #[error("{path}: {reason}")]
    Unreadable { path: PathBuf, reason: String },
    /// The file that records the identity of each node's store cannot be opened.
    #[error(transparent)]
    Stores(#[from] StorageError),
    /// In-memory storage was requested for nodes that run as separate processes.
    #[error("{}", self.message())]
    MemoryProcesses,
    /// The servers of an external engine respond, but none reports a Raft state.
    #[error("no Raft state can be read at {reason}")]
    NoRaftState {
        /// The reply from each address.
        reason: String,
        /// Set if the replies show that the cluster is at fault.
        outage: Option<Box<NoService>>,
    },
    /// No node responds at any of the addresses.
    #[error("{}", self.message())]
    Unreachable {
        /// The connection error for each address.
        reason: Message,
        silence: Silence,
    },
    /// The nodes that respond have no room for another connection.
    #[error("{}", self.message())]
    Full { reason: Message },
    /// All nodes rejected the console's connection.
    #[error("{}", self.message())]
    AccessDenied {
        /// The reason that each node gave for the rejection.
        reason: Message,
    },
    /// The data directory or its lock file cannot be created.
    #[error("creating {path}: {source}")]
    Create { path: PathBuf, source: std::io::Error },
    /// Any other file operation failed.
    #[error("{doing} {path}: {source}")]
    Io {
        /// The operation that failed, such as "reading".
        doing: &'static str,
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
}

/// What is known about addresses at which no node is reachable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Silence {
    /// They may be wrong.
    Unexplained,
    /// A cluster belongs there.
    Outage,
    /// A server runs there, but TLS or the credentials fail.
    ServerResponds,
}

impl ClusterError {
    pub(crate) fn message(&self) -> Message {
        use Setting::{DataDir, Memory, Nodes};
        match self {
            Self::InvalidNodeCount { nodes, max } => {
                message!["a cluster cannot have {nodes} nodes here; ", Nodes(None), " takes 1 to {max}"]
            }
            Self::NodeCountMismatch { path, found, wanted } => message![
                path,
                " contains a cluster of {found} nodes, not {wanted}: use ",
                Nodes(Some(*found)),
                ", or another ",
                DataDir
            ],
            Self::SeveralClusters { one, other } => message![
                "the endpoints belong to different clusters ({one} and {other}): name the nodes of one cluster; ",
                Advice::Status,
                " shows the difference"
            ],
            Self::Locked { path } => {
                message![path, " is in use by another raft-tui; stop it, or choose another ", DataDir]
            }
            Self::NotAClusterDir { path } => message![
                path,
                " is not empty and does not contain a cluster; choose an empty or new directory with ",
                DataDir
            ],
            Self::WorldWritable { path } => {
                message!["anyone can write to ", path, ": chmod 700 it, or choose another ", DataDir]
            }
            Self::MemoryProcesses => message!["node processes must keep their logs on disk: omit ", Memory],
            Self::Unreachable { reason, .. } => message!["no node is reachable at ", reason],
            Self::Full { reason } => message!["refused by ", reason],
            Self::AccessDenied { reason } => message!["access denied: ", reason],
            Self::UncertainCluster { .. }
            | Self::StillRunning { .. }
            | Self::NewerFormat { .. }
            | Self::Unreadable { .. }
            | Self::Stores(_)
            | Self::NoRaftState { .. }
            | Self::Create { .. }
            | Self::Io { .. } => self.to_string().into(),
        }
    }
}
