//! What a message advises, where that depends on how the program is used.
//!
//! The command line's words are here, because the nodes' logs and the control protocol use them too.
//! The library has its own in `api/advice.rs`, and the dashboard in `tui/advice.rs`.
//!
//! Both enums are encoded by position, so new variants go at the end.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::raft::NodeId;

/// A part of a message that names a command, a key or a setting.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Advice {
    Setting(Setting),
    /// The name of the command that shows each node's state.
    Status,
    /// To ask for a diagnosis.
    AskWhy,
    WaitForLeader,
    /// To replace a member that has lost its data.
    ReplaceMember,
    /// The name of a console command that the library has no method for.
    ConsoleCommand(String),
    /// To repeat the operation that has failed.
    Repeat,
    /// To make a new cluster from one node's data. The path is quoted for a shell.
    Recover {
        data_dir: String,
    },
    /// The alternative of asking another node, to follow other advice.
    OrChooseNode,
    /// The form of a list of peers, to follow other advice.
    PeersExample,
    /// The program that asks.
    ThisProgram,
    /// The logs of `servers`. If that is one member, `member` is its id.
    Logs {
        servers: String,
        member: Option<NodeId>,
    },
}

/// A setting of a node, a cluster or a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Setting {
    Id,
    DataDir,
    Peers,
    /// The members of a restored cluster.
    Members,
    Join,
    Bootstrap,
    Cluster,
    Listen,
    Control,
    Metrics,
    Chaos,
    Insecure,
    TokenFile,
    /// A node's three TLS files.
    TlsFiles,
    NodeCa,
    NodeCertificate,
    /// The CA that a console or a client trusts.
    ClientCa,
    Endpoints,
    /// The number of nodes to start, with a value if one is advised.
    Nodes(Option<u64>),
    Memory,
}

impl fmt::Display for Advice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Setting(setting) => setting.fmt(f),
            Self::Status => f.write_str("`status`"),
            Self::AskWhy => f.write_str("run `why`"),
            Self::WaitForLeader => f.write_str("use `wait leader` to wait for one"),
            Self::ReplaceMember => f.write_str("run `member replace`"),
            Self::ConsoleCommand(command) => write!(f, "`{command}`"),
            Self::Repeat => f.write_str("run the command again"),
            Self::Recover { data_dir } => write!(f, "run `raft-tui recover --data-dir {data_dir} --as-only-member`"),
            Self::OrChooseNode => f.write_str(", or choose another node with --via"),
            Self::PeersExample => f.write_str(", as 1=host:port,2=…"),
            Self::ThisProgram => f.write_str("this console"),
            Self::Logs { servers, .. } => write!(f, "what {servers} logged"),
        }
    }
}

impl fmt::Display for Setting {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Id => "--id",
            Self::DataDir => "--data-dir",
            Self::Peers => "--peers",
            Self::Members => "--members",
            Self::Join => "--join",
            Self::Bootstrap => "--bootstrap",
            Self::Cluster => "--cluster",
            Self::Listen => "--listen",
            Self::Control => "--control",
            Self::Metrics => "--metrics",
            Self::Chaos => "--chaos",
            Self::Insecure => "--insecure-i-know",
            Self::TokenFile => "--token-file",
            Self::TlsFiles => "--tls-ca, --tls-cert, --tls-key",
            Self::NodeCa | Self::ClientCa => "--tls-ca",
            Self::NodeCertificate => "--tls-cert",
            Self::Endpoints => "--endpoints",
            Self::Nodes(None) => "--nodes",
            Self::Nodes(Some(count)) => return write!(f, "--nodes {count}"),
            Self::Memory => "--memory",
        })
    }
}
