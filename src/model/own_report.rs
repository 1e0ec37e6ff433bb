//! What a node reports about itself and its surroundings.

use serde::{Deserialize, Serialize};

use crate::node::meters::{LogFacts, Metrics};
use crate::raft::status::Status;
use crate::raft::{NodeId, Ticks};
use crate::transport::Dropped;
use crate::transport::probes::LinkMeasurements;

/// Whether a node runs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunState {
    /// It is being reached for the first time.
    Connecting,
    /// It is opening its store.
    Starting,
    Running,
    /// It is frozen where it stands, on purpose.
    Paused,
    /// Its process has ended without having been asked to end: crashed on purpose, or found dead, at this real time
    /// since the start, in microseconds.
    Crashed {
        /// Real time since the session began, in microseconds.
        at_us: u64,
    },
    /// It stopped itself; a sentence says why and what to do.
    Halted {
        /// A sentence: why, and what to do.
        why: String,
    },
    /// Nothing is heard of it; whether it runs cannot be known from here.
    Unreachable {
        /// Since when, real time since the start, in microseconds.
        since_us: u64,
        /// What went wrong when it was asked last.
        why: String,
    },
    /// Its process responds, but takes no part in Raft until it is unsealed.
    Sealed,
}

impl RunState {
    /// Its word, in output for people and programs.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Connecting => "connecting",
            Self::Starting => "starting",
            Self::Running => "running",
            Self::Paused => "paused",
            Self::Sealed => "sealed",
            Self::Crashed { .. } => "crashed",
            Self::Halted { .. } => "halted",
            Self::Unreachable { .. } => "unreachable",
        }
    }
}

/// What a node of this program reports of itself.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct OwnReport {
    /// The state of its Raft core.
    pub status: Status,
    /// Ticks between two heartbeats of a leader.
    pub heartbeat_ticks: Ticks,
    /// Its shortest election timeout; the longest is nearly twice as long.
    pub election_timeout_ticks: Ticks,
    /// What it has measured since it started.
    pub metrics: Metrics,
    /// What its store repaired when it was opened; sentences.
    pub notes: Vec<String>,
    /// What its connections have counted since it started.
    pub traffic: Option<Traffic>,
    /// What it tells of its log, to be compared with others.
    pub facts: LogFacts,
}

/// What a node has measured around it. Nodes of earlier releases do not tell it.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Surroundings {
    /// The links between it and each peer; none where the network or the peer has no probes.
    pub links: Vec<LinkMeasurements>,
    pub disk: Option<DiskSpace>,
    /// Days until the first of its certificates ends, its CA's too; negative afterwards. `None` without TLS.
    pub certificate_days: Option<i64>,
    /// Whether it answers lease reads without asking a majority when it leads.
    pub lease_reads: bool,
}

/// The disk on which a node has its folder.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskSpace {
    /// What the node may still write.
    pub free_bytes: u64,
    pub total_bytes: u64,
}

/// What a node's place in the network has counted.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Traffic {
    /// Traffic with each other member.
    pub peers: Vec<PeerTraffic>,
    /// Connections that had to go before their handshake was over, because too many came.
    pub turned_away: u64,
    /// Connections on which something else came than a node says; in one process, messages that arrived damaged.
    pub malformed: u64,
}

/// What went between a node and one of its peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerTraffic {
    pub id: NodeId,
    /// Bytes received and sent; `None` where no bytes travel.
    pub bytes: Option<(u64, u64)>,
    /// Messages of the peer that have reached this node.
    pub received: u64,
    /// Messages that did not arrive.
    pub dropped: Dropped,
}
