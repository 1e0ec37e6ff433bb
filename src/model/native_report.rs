//! The state and the environment measurements that a native node reports.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::halt_reason::HaltReason;
use super::message::Message;
use super::metrics::{Dropped, LinkMeasurements, LogFacts, Metrics};
use crate::raft::status::Status;
use crate::raft::{NodeId, Ticks};
use crate::util::time::RealTime;

/// The lifecycle state of a node's process.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RunState {
    /// The console is connecting to the node for the first time.
    Connecting,
    /// The node is opening its storage.
    Starting,
    Running,
    /// The node was paused deliberately.
    Paused,
    /// The node's process exited without a clean shutdown, through an injected or a real crash.
    Crashed {
        /// The time of the crash, in real time since the session began.
        #[serde(rename = "at_us")]
        at: RealTime,
    },
    /// The node stopped itself after a fatal error.
    Halted {
        /// A description of the error and how to fix it.
        #[serde(rename = "why")]
        reason: Message,
        /// `None` if the node has not said.
        #[serde(skip)]
        cause: Option<HaltReason>,
    },
    /// The node does not respond, and may or may not be running.
    Unreachable {
        /// The time at which contact was lost, in real time since the session began.
        #[serde(rename = "since_us")]
        since: RealTime,
        /// The most recent connection error.
        #[serde(rename = "why")]
        reason: Message,
    },
    /// The node responds, but does not participate in Raft until it is unsealed.
    Sealed,
    /// The node shut down cleanly. Only replayed traces have this state.
    Stopped,
}

impl RunState {
    /// Returns why the node has halted, if it has and that is known.
    pub(crate) const fn halt_cause(&self) -> Option<HaltReason> {
        if let Self::Halted { cause, .. } = self { *cause } else { None }
    }

    pub(crate) fn is_halted_by_fault(&self) -> bool {
        self.halt_cause().is_some_and(HaltReason::is_injected)
    }

    /// Returns the name used in text and JSON output.
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Connecting => "connecting",
            Self::Starting => "starting",
            Self::Running => "running",
            Self::Paused => "paused",
            Self::Sealed => "sealed",
            Self::Stopped => "stopped",
            Self::Crashed { .. } => "crashed",
            Self::Halted { .. } => "halted",
            Self::Unreachable { .. } => "unreachable",
        }
    }
}

/// The detailed report of a native raft-tui node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NativeReport {
    /// The state of the node's Raft core.
    pub status: Status,
    /// Ticks between two heartbeats of a leader.
    pub heartbeat_ticks: Ticks,
    /// The shortest election timeout. The longest is nearly twice as long.
    pub election_timeout_ticks: Ticks,
    /// The node's metrics since it started.
    pub metrics: Metrics,
    /// Descriptions of the repairs made when the node opened its storage.
    pub notes: Vec<String>,
    /// What the node found damaged then, if anything.
    #[serde(skip)]
    pub damage: Option<String>,
    /// The node's network counters since it started.
    pub traffic: Option<Traffic>,
    /// Log hashes and acknowledgments, which the safety checks compare across nodes.
    pub facts: LogFacts,
}

/// A node's measurements of its links, disk and certificates. Older releases do not report them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeEnvironment {
    /// The measurements of the link to each peer that supports probes.
    pub links: Vec<LinkMeasurements>,
    pub disk: Option<DiskSpace>,
    /// The days until a certificate expires, either the node's own or its CA's. Negative after
    /// expiry, and `None` without TLS.
    pub certificate_days: Option<i64>,
    /// Whether the node serves lease reads without a quorum check while it is the leader.
    pub lease_reads: bool,
}

/// How long a node has waited for the processor, its disk and its links since it started.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delays {
    /// The time for which the process could not run.
    pub waited_us: u64,
    /// How often that lasted for a tenth of a second or more.
    pub hiccups: u64,
    /// How often that lasted for half a second or more.
    pub pauses: u64,
    pub syncs: u64,
    pub syncs_us: u64,
    /// The number of syncs that took over a second.
    pub stalled_syncs: u64,
    /// For each peer, the round trips that took 150 ms longer than the fastest.
    pub late_round_trips: BTreeMap<NodeId, u64>,
}

/// The size of the file system that holds a node's data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskSpace {
    /// The space available to the node.
    pub free_bytes: u64,
    pub total_bytes: u64,
}

/// A node's network counters.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Traffic {
    /// Traffic with each other member.
    pub peers: Vec<PeerTraffic>,
    /// The number of connections closed because too many handshakes were already in progress.
    #[serde(rename = "turned_away")]
    pub rejected: u64,
    /// The connections that sent invalid data. In-process clusters count corrupt messages instead.
    pub malformed: u64,
    /// For each peer to which the node has no connection, why its last attempt failed.
    #[serde(skip)]
    pub dial_errors: BTreeMap<NodeId, String>,
}

/// The traffic between a node and one peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerTraffic {
    pub id: NodeId,
    /// The bytes received and sent, or `None` if the transport does not serialize messages.
    pub bytes: Option<(u64, u64)>,
    /// The number of messages received from the peer.
    pub received: u64,
    /// The number of dropped messages, by reason.
    pub dropped: Dropped,
}
