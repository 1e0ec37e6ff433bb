//! Non-fatal problems that nodes report. Code must branch on an alarm's kind, never on its text.

use serde::{Deserialize, Serialize};

use super::cause::Cause;
use super::halt_reason::HaltReason;
use super::succession::Succession;
use crate::raft::NodeId;
use crate::util::time::ClusterTime;

/// A non-fatal problem that a node has detected in itself or in a peer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alarm {
    /// The node that reports the alarm.
    pub node: NodeId,
    pub kind: AlarmKind,
    /// The node that has the problem, which may be a peer of the one that reports it.
    pub about: NodeId,
    /// A description of the problem and how to fix it.
    pub text: String,
    /// The sequence number that the session assigns, starting at 1. Nodes leave it at 0.
    pub number: u64,
    /// The cluster time at which the session first saw the alarm.
    #[serde(rename = "since_us")]
    pub since: ClusterTime,
}

impl Alarm {
    /// Returns the display prefix that names the reporting node. Some alarms have none, because
    /// the console raises them itself. Their `node` may be healthy.
    pub(crate) fn prefix(&self) -> String {
        match self.kind {
            AlarmKind::Diverged { .. } | AlarmKind::Endpoint { .. } => String::new(),
            _ if self.kind.is_about_relative() => String::new(),
            AlarmKind::Reported(_) | AlarmKind::Signal { .. } | AlarmKind::NoConnection => format!("{}: ", self.node),
            _ => format!("alarm on {}: ", self.node),
        }
    }

    /// An alarm of no particular kind, about the node that reports it.
    #[must_use]
    pub const fn new(node: NodeId, text: String) -> Self {
        Self::of_kind(node, AlarmKind::Other, text)
    }

    /// An alarm about the node that reports it.
    pub(crate) const fn of_kind(node: NodeId, kind: AlarmKind, text: String) -> Self {
        Self { node, kind, about: node, text, number: 0, since: ClusterTime::ZERO }
    }
}

/// The category of an alarm. The variants are part of the control protocol and of recordings, so
/// only append to them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum AlarmKind {
    /// The alarm has no known kind, because it comes from an older or a newer release.
    #[default]
    Other,
    /// A data directory was wiped, or restored from an old copy. Up to release 0.6.0, it may also be duplicated.
    DataDirectory,
    /// Two nodes cannot complete a TLS handshake.
    Tls,
    /// A certificate expires soon, or the renewed certificate cannot be used.
    Certificate,
    /// A node has the wrong id, belongs to another cluster, or speaks no common protocol version.
    Identity,
    /// A node is not at the address where its peers expect it.
    Address,
    /// Nodes differ in settings or versions.
    Settings,
    /// A node halted, and gave its peers this reason.
    Halted {
        #[serde(rename = "why")]
        reason: String,
        #[serde(skip)]
        cause: Option<HaltReason>,
    },
    /// A node halted on a safety violation.
    Violation { evidence: String },
    /// A disk is slow or failing, or a file is damaged.
    Disk,
    /// The token file is unusable, or a port is unprotected.
    Access,
    /// The database has reached its quota or fills its disks or memory, and the cluster refuses writes.
    NoSpace,
    /// The cluster has detected corrupt data, and refuses writes.
    Corrupt,
    /// Messages from a peer often arrive late, as they do when packets are lost.
    LateMessages,
    /// A certificate is near the end of its lifetime, or past it.
    CertificateExpiry,
    /// Members hold different data. If `is_outlier` is set, the member named in the alarm disagrees
    /// with a majority that holds identical data.
    Diverged { is_outlier: bool },
    /// An address leads to a server of another cluster. `is_member` is set if it is the address of
    /// the member named in the alarm.
    OtherCluster { is_member: bool },
    /// A third-party Raft system, such as etcd, indicates that one of its members has this problem.
    Reported(Cause),
    /// The server at `address` has a problem, but is not a known member. The node id in such an
    /// alarm has no meaning.
    Endpoint { address: String, cause: Cause },
    /// A row of the engine's table of signals has failed. `step` is that row's advice.
    Signal { cause: Cause, step: String },
    /// A node has recently refused a client, because it has too many.
    ClientLimit,
    /// A node's disk has little room for more data, given the size of its state.
    LowSpace,
    /// A node's memory has little room for more data, or for a second copy of its state.
    LowMemory,
    /// Committed entries have waited seconds for a node's state machine.
    Unapplied,
    /// A node's disk has no room for more data. Release 0.5.0 calls this `LowSpace` too.
    FullDisk,
    /// A follower of another engine has no connection to a second one, although both follow the leader.
    NoConnection,
    /// A node's memory has no room for more data.
    FullMemory,
    /// Two processes run on copies of one data directory.
    Duplicate,
    /// A new founder waits for these other founders.
    Meeting { absent: Vec<NodeId> },
    /// A node does not serve, because a successor of its cluster has answered at this peer address.
    Superseded { address: String },
    /// A node of the cluster that the session's has replaced answers at `address`. The node id in
    /// this alarm has no meaning.
    Predecessor { address: String, has_given_way: bool },
    /// What a node that has given way knows about the successor. `is_member` is set if the node
    /// belongs to the session's cluster.
    Succession { facts: Box<Succession>, is_member: bool },
    /// A node of a successor of the session's cluster answers at `address`. The node id in this
    /// alarm has no meaning.
    Successor { address: String },
    /// A node that was restored from a backup, and whose cluster has had no leader since, answers at
    /// `address`. The node id in this alarm has no meaning.
    UnusedRestore { address: String },
}

impl AlarmKind {
    /// Returns the name used in JSON output.
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Other => "other",
            Self::DataDirectory | Self::Duplicate => "data-directory",
            Self::Tls => "tls",
            Self::Certificate | Self::CertificateExpiry => "certificate",
            Self::Identity => "identity",
            Self::Address => "address",
            Self::Settings
            | Self::OtherCluster { .. }
            | Self::UnusedRestore { .. }
            | Self::Successor { .. }
            | Self::Predecessor { has_given_way: false, .. } => "settings",
            Self::Meeting { .. } => "meeting",
            Self::Superseded { .. } | Self::Predecessor { .. } | Self::Succession { .. } => "superseded",
            Self::Diverged { .. } => "diverged",
            Self::Reported(cause) | Self::Endpoint { cause, .. } | Self::Signal { cause, .. } => cause.name(),
            Self::Halted { .. } => "halted",
            Self::Violation { .. } => "violation",
            Self::Disk => "disk",
            Self::Access => "access",
            Self::NoSpace => "no-space",
            Self::Corrupt => "corrupt",
            Self::LateMessages => "late-messages",
            Self::ClientLimit => "client-limit",
            Self::LowSpace | Self::FullDisk => "low-space",
            Self::LowMemory | Self::FullMemory => "low-memory",
            Self::Unapplied => "unapplied",
            Self::NoConnection => "no-connection",
        }
    }

    /// Returns the cause of an alarm about a member.
    pub(crate) const fn cause(&self) -> Option<Cause> {
        match self {
            Self::Reported(cause) | Self::Signal { cause, .. } => Some(*cause),
            _ => None,
        }
    }

    /// Whether the alarm is about a cluster from which the session's comes, or one that comes from it.
    pub(crate) const fn is_about_relative(&self) -> bool {
        matches!(
            self,
            Self::Predecessor { .. } | Self::Succession { .. } | Self::Successor { .. } | Self::UnusedRestore { .. }
        )
    }

    /// Whether the cluster refuses all writes while the alarm lasts.
    pub(crate) const fn stops_writes(&self) -> bool {
        matches!(self, Self::NoSpace | Self::Corrupt)
    }

    /// Whether this kind of problem keeps the affected node from communicating with its peers.
    pub(crate) const fn excludes_node(&self) -> bool {
        matches!(
            self,
            Self::DataDirectory
                | Self::Duplicate
                | Self::Tls
                | Self::Identity
                | Self::Address
                | Self::Meeting { .. }
                | Self::Superseded { .. }
        )
    }
}
