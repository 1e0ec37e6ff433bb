//! The reasons why a node can fail to start.

use std::path::PathBuf;

use super::HaltReason;
use crate::raft::NodeId;
use crate::server::control::tokens::TokenError;
use crate::storage::StorageError;
use crate::transport::net::bind_advice;
use crate::transport::tcp::TcpError;
use crate::transport::tls::TlsError;

/// An error that prevents a node from starting.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HostError {
    /// The membership or address settings are invalid.
    #[error("{0}")]
    Members(String),
    /// Other machines could connect without authentication or encryption.
    #[error(
        "{address} can be reached from other machines, but {missing}: pass --tls-ca, --tls-cert, \
         --tls-key and --token-file, or listen on 127.0.0.1 (--insecure-i-know allows anyone to connect)"
    )]
    Exposed {
        /// The listen address that other machines can reach.
        address: String,
        missing: &'static str,
    },
    /// The data directory cannot be used.
    #[error("{path} {reason}")]
    DataDir {
        path: PathBuf,
        /// A description of the problem and how to fix it.
        reason: String,
    },
    /// The data directory is empty, and bootstrapping was not requested.
    #[error(
        "{path} contains no node data: check that its volume is mounted. If this node was a member and its data is \
         lost, it must not rejoin under its old id: start it with a new id and run `member replace`. Only for a new \
         cluster, pass --bootstrap"
    )]
    NotBootstrapped { path: PathBuf },
    /// The data directory is empty, but the cluster has run before.
    #[error(
        "{path} is empty, but {by} shows that this cluster was founded before. If the data of {node} is lost, start this node \
             with a new id and run `member replace`; otherwise check --data-dir and --peers. If the cluster is new and \
             has never had a leader, stop all founders, move all their data directories aside, and start them again"
    )]
    DataLost { path: PathBuf, node: NodeId, by: NodeId },
    /// The node could not reach any member of the cluster that it is trying to join.
    #[error("cannot reach any node to join: {reason}; check that --join, or else --peers, names a running member")]
    JoinUnreachable {
        /// The errors from all attempts to reach a node.
        reason: String,
    },
    /// The data directory belongs to a different cluster.
    #[error("{path} does not belong to cluster {name}: check --cluster and --data-dir; nothing was changed")]
    OtherCluster {
        path: PathBuf,
        /// The name of the requested cluster.
        name: String,
    },
    /// Fault injection was requested, but the cluster was bootstrapped without it.
    #[error("the cluster in {path} was bootstrapped without --chaos, which cannot be changed: omit --chaos")]
    NoChaos { path: PathBuf },
    /// The token file is unreadable or invalid.
    #[error(transparent)]
    Tokens(#[from] TokenError),
    /// The TLS files are unreadable or invalid.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The peer transport could not be started.
    #[error(transparent)]
    Peers(#[from] TcpError),
    /// A listen address could not be bound.
    #[error("listening on {address}: {source}; {} with {flag}", bind_advice(.source))]
    Listen {
        address: String,
        /// The command-line flag that sets the address.
        flag: &'static str,
        #[source]
        source: std::io::Error,
    },
    /// The audit log cannot be written.
    #[error("opening the audit log in {path}: {source}; check the directory's owner, permissions and free space")]
    Audit {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    /// The node halted during startup.
    #[error("{message}")]
    Halted {
        /// A description of the cause and how to fix it.
        message: String,
        /// The category of the failure.
        reason: HaltReason,
    },
}

impl From<StorageError> for HostError {
    fn from(error: StorageError) -> Self {
        Self::Halted { message: error.to_string(), reason: HaltReason::from_storage_error(&error) }
    }
}
