//! The reasons why a node can fail to start.

use std::path::PathBuf;

use super::HaltReason;
use crate::model::{Advice, Message, Setting, message};
use crate::raft::NodeId;
use crate::server::control::tokens::TokenError;
use crate::storage::StorageError;
use crate::transport::net::cannot_listen;
use crate::transport::tcp::TcpError;
use crate::transport::tls::TlsError;

/// An error that prevents a node from starting.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HostError {
    /// The membership or address settings are invalid.
    #[error("{}", self.message())]
    Members(Message),
    /// Other machines could connect without authentication or encryption.
    #[error("{}", self.message())]
    Exposed {
        /// The listen address that other machines can reach.
        address: String,
        missing: &'static str,
    },
    /// The data directory cannot be used.
    #[error("{}", self.message())]
    DataDir {
        path: PathBuf,
        /// A description of the problem and how to fix it.
        reason: Message,
    },
    /// The data directory is empty, and bootstrapping was not requested.
    #[error("{}", self.message())]
    NotBootstrapped { path: PathBuf },
    /// The data directory is empty, but the cluster has run before.
    #[error("{}", self.message())]
    DataLost { path: PathBuf, node: NodeId, by: NodeId },
    /// The node could not reach any member of the cluster that it is trying to join.
    #[error("{}", self.message())]
    JoinUnreachable {
        /// The errors from all attempts to reach a node.
        reason: String,
    },
    /// The data directory belongs to a different cluster.
    #[error("{}", self.message())]
    OtherCluster {
        path: PathBuf,
        /// The name of the requested cluster.
        name: String,
    },
    /// Fault injection was requested, but the cluster was bootstrapped without it.
    #[error("{}", self.message())]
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
    #[error("{}", self.message())]
    Listen {
        address: String,
        setting: Setting,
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
    #[error("{}", self.message())]
    Halted {
        /// A description of the cause and how to fix it.
        message: Message,
        /// The category of the failure.
        reason: HaltReason,
    },
}

impl HostError {
    pub(crate) fn message(&self) -> Message {
        use Setting::{Bootstrap, Chaos, Cluster, DataDir, Insecure, Join, Peers, TlsFiles, TokenFile};
        match self {
            Self::Members(message) | Self::Halted { message, .. } => message.clone(),
            Self::Exposed { address, missing } => message![
                "{address} can be reached from other machines, but {missing}: pass ",
                TlsFiles,
                " and ",
                TokenFile,
                ", or listen on 127.0.0.1 (",
                Insecure,
                " allows anyone to connect)"
            ],
            Self::DataDir { path, reason } => message![path, " ", reason],
            Self::NotBootstrapped { path } => message![
                path,
                " contains no node data: check that its volume is mounted. If this node was a member and its data is \
                 lost, it must not rejoin under its old id: start it with a new id and ",
                Advice::ReplaceMember,
                ". Only for a new cluster, pass ",
                Bootstrap
            ],
            Self::DataLost { path, node, by } => message![
                path,
                " is empty, but {by} shows that this cluster was founded before. If the data of {node} is lost, start \
                 this node with a new id and ",
                Advice::ReplaceMember,
                "; otherwise check ",
                DataDir,
                " and ",
                Peers,
                ". If the cluster is new and has never had a leader, stop all founders, move all their data \
                 directories aside, and start them again"
            ],
            Self::JoinUnreachable { reason } => message![
                "cannot reach any node to join: {reason}; check that ",
                Join,
                ", or else ",
                Peers,
                ", names a running member"
            ],
            Self::OtherCluster { path, name } => message![
                path,
                " does not belong to cluster {name}: check ",
                Cluster,
                " and ",
                DataDir,
                "; nothing was changed"
            ],
            Self::NoChaos { path } => message![
                "the cluster in ",
                path,
                " was bootstrapped without ",
                Chaos,
                ", which cannot be changed: omit ",
                Chaos
            ],
            Self::Tls(error) => error.message(),
            Self::Peers(error) => error.message(),
            Self::Listen { address, setting, source } => cannot_listen(address, source, *setting),
            Self::Tokens(_) | Self::Audit { .. } => self.to_string().into(),
        }
    }
}

impl From<StorageError> for HostError {
    fn from(error: StorageError) -> Self {
        Self::Halted { message: error.to_string().into(), reason: HaltReason::from_storage_error(&error) }
    }
}
