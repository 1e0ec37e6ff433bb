//! Holds a cluster: one hub over its members, whichever engine they run and whoever starts them.
//!
//! ```text
//!   Session ◄──► hub/ ──► member.rs ────► an engine's members
//!                 └─────► launcher.rs ──► their parent, if this process started them
//! ```
//!
//! Every session works in the same way, and differs only in its capabilities.

pub mod clock;
pub mod groups;
pub mod handle;
pub(crate) mod hub;
pub mod launcher;
pub mod member;
mod multiplexer;
pub mod outcome;

use std::path::PathBuf;
use std::sync::Arc;

use tokio::sync::{mpsc, watch};

use crate::machine::{CommandSet, default_commands};
use crate::model::{Answer, Capabilities, ClusterView, Observation, Operation, OperationId, Request};
use crate::node::driver::HaltReason;
use crate::storage::StorageError;
pub use handle::SessionHandle;
pub use hub::FaultsLast;
pub use hub::backups::{BackupError, BackupSpec, Backups};
pub use hub::clients::SessionClients;

/// The most nodes that are started for one session.
pub const NODES_MAX: u64 = 25;

/// A cluster as a console or a program holds it.
pub struct Session {
    /// What is asked of it.
    pub operations: mpsc::Sender<Request>,
    /// What happens, and the answers.
    pub observations: mpsc::Receiver<Observation>,
    pub view: watch::Receiver<Arc<ClusterView>>,
    /// What can be done with it.
    pub capabilities: Capabilities,
    /// How the commands of its machine are written and shown.
    pub commands: &'static dyn CommandSet,
    /// Carries out commands and reads without the detour over `operations`.
    pub clients: SessionClients,
    /// Takes backups of it.
    pub backups: Backups,
}

impl Session {
    /// One whose cluster is over: nothing can be asked, and nothing will happen.
    #[must_use]
    pub fn ended(capabilities: Capabilities) -> Self {
        Self {
            operations: mpsc::channel(1).0,
            observations: mpsc::channel(1).1,
            view: watch::channel(Arc::default()).1,
            capabilities,
            commands: default_commands(),
            clients: SessionClients::default(),
            backups: Backups::default(),
        }
    }

    /// Asks and waits for the answer; what happens meanwhile is passed over. `None`: the cluster has ended.
    ///
    /// For programs that do one thing at a time; a console reads `observations` itself.
    pub async fn ask(&mut self, operation: Operation) -> Option<Answer> {
        // Consoles count up from one.
        let id = OperationId::MAX;
        self.operations.send(Request::new(id, operation)).await.ok()?;
        loop {
            match self.observations.recv().await? {
                Observation::Answered { id: answered, answer } if answered == id => return Some(answer),
                Observation::Answered { .. } | Observation::Event(_) | Observation::Branch { .. } => {}
            }
        }
    }
}

/// Ends with the session; tells whether a node stopped on a broken rule.
pub struct Guard {
    hub: tokio::task::JoinHandle<Option<HaltReason>>,
}

impl Guard {
    pub(crate) const fn new(hub: tokio::task::JoinHandle<Option<HaltReason>>) -> Self {
        Self { hub }
    }

    /// Waits until all that the session held has ended: nodes have stopped, stores and connections are closed. Gives the
    /// worst trouble of any node.
    pub async fn ended(self) -> Option<HaltReason> {
        self.hub.await.unwrap_or(Some(HaltReason::Violation))
    }
}

/// Why a cluster cannot be started.
#[derive(Debug, thiserror::Error)]
pub enum ClusterError {
    /// A number that makes no cluster.
    #[error("a cluster cannot have {nodes} nodes here; --nodes takes 1 to {max}")]
    Nodes {
        /// What was asked for.
        nodes: u64,
        /// The most that can be.
        max: u64,
    },
    /// The folder holds another cluster than the one asked for.
    #[error("{path} contains a cluster of {found} nodes, not {wanted}: use --nodes {found}, or another --data-dir")]
    OtherMembers {
        path: PathBuf,
        /// How many members it has.
        found: u64,
        /// How many were asked for.
        wanted: u64,
    },
    /// The endpoints belong to more than one cluster.
    #[error(
        "the endpoints belong to different clusters ({one} and {other}): name the nodes of one cluster; `status` shows the difference"
    )]
    SeveralClusters { one: String, other: String },
    #[error("{why}")]
    UncertainCluster { why: String },
    /// Somebody else has the folder open.
    #[error("{path} is in use by another raft-tui; stop it, or choose another --data-dir")]
    Locked { path: PathBuf },
    /// The folder is there, but it is no cluster's.
    #[error("{path} is not empty and does not contain a cluster; choose an empty or new directory with --data-dir")]
    NotOurs { path: PathBuf },
    /// Whoever is on this machine could put something there.
    #[error("anyone can write to {path}: chmod 700 it, or choose another --data-dir")]
    Open { path: PathBuf },
    /// A newer program made it.
    #[error("{path} has format {found}, this raft-tui reads up to {supported}; use the newer release that wrote it")]
    Newer {
        path: PathBuf,
        found: u32,
        /// The newest that can be read.
        supported: u32,
    },
    /// `cluster.toml` cannot be understood.
    #[error("{path}: {why}")]
    Unreadable { path: PathBuf, why: String },
    /// The list of the nodes' stores cannot be used.
    #[error(transparent)]
    Stores(#[from] StorageError),
    /// Processes cannot share memory.
    #[error("node processes must keep their logs on disk: omit --memory")]
    MemoryProcesses,
    /// Servers of another engine respond, but none reports a Raft state.
    #[error("no Raft state can be read at {why}")]
    NoState {
        /// What each address replied.
        why: String,
    },
    /// Nobody to attach to.
    #[error("no node is reachable at {why}")]
    NoAnswer {
        /// What went wrong at each address.
        why: String,
    },
    /// Somebody is there, and does not let this console in.
    #[error("access denied: {why}")]
    NotLetIn {
        /// What each address said.
        why: String,
    },
    /// A file operation failed.
    #[error("{doing} {path}: {source}")]
    Io {
        /// What was being done.
        doing: &'static str,
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
}
