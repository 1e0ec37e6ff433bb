//! Problems that a node reports while it keeps running. Code decides by their kind; their text is only for people.

use serde::{Deserialize, Serialize};

use crate::raft::NodeId;

/// What an alarm is about. The variants are part of the control protocol and of recordings: only append to them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum AlarmKind {
    /// The node runs a release that reports no kinds, or one with a kind that this release does not know.
    #[default]
    Other,
    /// A data directory was wiped, restored from an old copy, or duplicated.
    DataDirectory,
    /// Two nodes cannot complete a TLS handshake.
    Tls,
    /// A certificate expires soon, or its renewal cannot be used.
    Certificate,
    /// A node has the wrong id, belongs to another cluster, or speaks no common protocol version.
    Identity,
    /// A node is not at the address where its peers expect it.
    Address,
    /// Nodes differ in settings or versions.
    Settings,
    /// A node halted, and gave its peers this reason.
    Halted { why: String },
    /// A node halted on a safety violation.
    Violation { evidence: String },
    /// A disk is slow or failing, or a file is damaged.
    Disk,
    /// The token file is unusable, or a port is unprotected.
    Access,
    /// The database has reached its quota, and the cluster refuses writes.
    NoSpace,
    /// The cluster has detected corrupt data, and refuses writes.
    Corrupt,
    /// Messages from a peer often arrive late, as they do when packets are lost.
    LateMessages,
    /// A certificate is near the end of its lifetime, or past it.
    CertificateExpiry,
    /// Members hold different data. If `is_outlier`, the one that the alarm is about differs from a majority that agrees.
    Diverged { is_outlier: bool },
    /// An address serves another cluster. If `is_member`, it is the address of the member that the alarm is about.
    OtherCluster { is_member: bool },
}

impl AlarmKind {
    /// Its name in JSON output.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Other => "other",
            Self::DataDirectory => "data-directory",
            Self::Tls => "tls",
            Self::Certificate | Self::CertificateExpiry => "certificate",
            Self::Identity => "identity",
            Self::Address => "address",
            Self::Settings | Self::OtherCluster { .. } => "settings",
            Self::Diverged { .. } => "diverged",
            Self::Halted { .. } => "halted",
            Self::Violation { .. } => "violation",
            Self::Disk => "disk",
            Self::Access => "access",
            Self::NoSpace => "no-space",
            Self::Corrupt => "corrupt",
            Self::LateMessages => "late-messages",
        }
    }

    /// Whether the cluster refuses all writes while the alarm lasts.
    #[must_use]
    pub const fn stops_writes(&self) -> bool {
        matches!(self, Self::NoSpace | Self::Corrupt)
    }

    /// Whether it keeps the node that it is about from talking to its peers.
    #[must_use]
    pub const fn excludes_node(&self) -> bool {
        matches!(self, Self::DataDirectory | Self::Tls | Self::Identity | Self::Address)
    }
}

/// An alarm, as the node that raises it sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    pub kind: AlarmKind,
    /// The peer that has the problem; `None` if the reporting node has it.
    pub about: Option<NodeId>,
    /// What is wrong, and what to do.
    pub text: String,
}

impl Problem {
    /// A problem of the reporting node.
    #[must_use]
    pub const fn own(kind: AlarmKind, text: String) -> Self {
        Self { kind, about: None, text }
    }

    /// A problem of one of its peers.
    #[must_use]
    pub const fn of_peer(kind: AlarmKind, peer: NodeId, text: String) -> Self {
        Self { kind, about: Some(peer), text }
    }
}
