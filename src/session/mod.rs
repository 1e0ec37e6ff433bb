//! Connects a console or a program to a cluster, regardless of its engine or who started it.
//!
//! A [`Session`] sends operations to a coordinator task, the hub. The hub reaches each member
//! through a [`member::NodeHandle`], and controls processes through a `launcher::Launcher`. All
//! sessions work in the same way, and differ only in their capabilities.

mod analysis;
pub mod clock;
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
    #[error("a cluster cannot have {nodes} nodes here; --nodes takes 1 to {max}")]
    InvalidNodeCount { nodes: u64, max: u64 },
    /// The data directory contains a cluster with a different number of nodes.
    #[error("{path} contains a cluster of {found} nodes, not {wanted}: use --nodes {found}, or another --data-dir")]
    NodeCountMismatch { path: PathBuf, found: u64, wanted: u64 },
    /// The endpoints belong to more than one cluster.
    #[error(
        "the endpoints belong to different clusters ({one} and {other}): name the nodes of one cluster; `status` shows the difference"
    )]
    SeveralClusters { one: String, other: String },
    #[error("{reason}")]
    UncertainCluster { reason: String },
    /// Another process is using the data directory.
    #[error("{path} is in use by another raft-tui; stop it, or choose another --data-dir")]
    Locked { path: PathBuf },
    #[error("the nodes in {path} are still running; {commands}")]
    StillRunning { path: PathBuf, commands: String },
    /// The data directory contains files, but no cluster.
    #[error("{path} is not empty and does not contain a cluster; choose an empty or new directory with --data-dir")]
    NotAClusterDir { path: PathBuf },
    /// The data directory is world-writable.
    #[error("anyone can write to {path}: chmod 700 it, or choose another --data-dir")]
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
    #[error("node processes must keep their logs on disk: omit --memory")]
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
    #[error("no node is reachable at {reason}")]
    Unreachable {
        /// The connection error for each address.
        reason: String,
    },
    /// The nodes that respond have no room for another connection.
    #[error("refused by {reason}")]
    Full { reason: String },
    /// All nodes rejected the console's connection.
    #[error("access denied: {reason}")]
    AccessDenied {
        /// The reason that each node gave for the rejection.
        reason: String,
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
