//! The engine-independent values that a session exchanges with one member.
//!
//! The control protocol serializes some of these types directly, so `tests/golden/wire` pins their
//! layout.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::client_outcome::ClientOutcome;
use super::event::ClusterEvent;
use super::incident::InjectedKind;
use super::journal::JournalPart;
use super::message::Message;
use super::node_view::ConnectFailure;
use super::operation::{ClockRate, LinkRule, Links};
use super::refusal::RefusalCode;
use crate::raft::{Digest, Epoch, NodeId, Role, SnapshotMeta, Term};

/// The epoch in the handshake of a node that a fault keeps down. No run of a node has it, so a request
/// that the crash has left unanswered is never sent again, and then reported as not applied.
pub(crate) const WAITING_EPOCH: Epoch = Epoch(0);

/// The state of the console's connection to a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ConnectionState {
    /// The first connection attempt is in progress.
    Connecting,
    Live,
    /// The last connection attempt failed, and the console will retry.
    Lost {
        /// The sanitized error message.
        message: Message,
        /// The kind of failure, or `None` if the node is still starting.
        failure: Option<ConnectFailure>,
        since: Instant,
        /// Whether the node rejected this console, so that retrying will not help.
        refused: bool,
    },
}

impl ConnectionState {
    /// Returns the error of the last connection attempt, if it failed.
    pub(crate) const fn failure(&self) -> Option<ConnectFailure> {
        if let Self::Lost { failure, .. } = self { *failure } else { None }
    }

    /// Whether the last connection attempt failed. A node that is still starting does not count.
    pub(crate) const fn has_failed(&self) -> bool {
        self.failure().is_some()
    }
}

/// The ID and addresses of a member, as reported by a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub id: NodeId,
    /// The address on which the member accepts Raft connections.
    pub peer_address: String,
    /// The address on which the member accepts consoles, if known. A wildcard host is replaced by
    /// the IP address from which the member connects.
    pub control_address: Option<String>,
}

/// The level of detail that a console subscribes to.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SubscriptionLevel {
    /// Periodic state reports without events.
    States {
        /// The minimum real time between two state reports.
        #[serde(rename = "every_ms")]
        interval_ms: u32,
    },
    /// State reports and all events except applied commands. Every node applies the same commands,
    /// so only one node needs to send them.
    Events {
        /// The minimum real time between two state reports.
        #[serde(rename = "every_ms")]
        interval_ms: u32,
    },
    /// State reports and all events, including every applied command.
    Everything {
        /// The minimum real time between two state reports.
        #[serde(rename = "every_ms")]
        interval_ms: u32,
    },
    /// A state report only when the leader or the members change. This is all that a client needs.
    Leadership,
}

/// A condition on a request: the node must still be in the state that the operator saw.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Precondition {
    pub epoch: Epoch,
    pub term: Term,
    pub role: Role,
}

impl Precondition {
    /// Whether the precondition is still met: the node has not restarted, and its leadership is
    /// unchanged. The term matters only for a leader.
    pub(crate) fn holds(self, now: Self) -> bool {
        let led = |state: Self| (state.role == Role::Leader).then_some(state.term);
        (self.epoch, led(self)) == (now.epoch, led(now))
    }
}

/// An injected fault, held as a lease. It expires after its TTL or soon after its session
/// disconnects.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fault {
    /// The fault's ID, chosen by the session. A fault replaces an earlier one with the same ID.
    pub number: u64,
    /// The command that injected the fault.
    pub text: String,
    #[serde(skip)]
    pub kind: InjectedKind,
    /// The network fault rules. A node ignores rules for links between other nodes.
    pub links: Vec<(Links, LinkRule)>,
    /// The delay added to each batch of disk writes, in cluster time. `u64::MAX` blocks all writes.
    pub disk_delay_us: Option<u64>,
    /// Whether to simulate a full disk.
    pub disk_full: bool,
    /// The speed of the node's clock, if it is skewed.
    pub clock_rate: Option<ClockRate>,
    /// The real time until the fault expires.
    pub ttl_ms: u64,
}

/// An active fault, as reported by a node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FaultView {
    /// The user who injected the fault. An unauthenticated name is prefixed with `~`.
    #[serde(rename = "by")]
    pub injected_by: String,
    pub session: u128,
    pub number: u64,
    /// The command that injected the fault.
    pub text: String,
    #[serde(skip)]
    pub kind: InjectedKind,
    /// See [`Fault::disk_delay_us`].
    pub disk_delay_us: Option<u64>,
    pub disk_full: bool,
    /// The real time until the fault expires.
    #[serde(rename = "left_ms")]
    pub remaining_ms: u64,
}

/// One message of a streamed backup.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum BackupPart {
    /// The node has frozen its state for the backup.
    Begun {
        /// The snapshot's metadata. Its size and checksum are still unset.
        #[serde(rename = "covers")]
        meta: Box<SnapshotMeta>,
        /// The state machine's summary of the backup's contents.
        summary: String,
    },
    Piece(Bytes),
    End {
        size_bytes: u64,
        /// The xxh3-128 checksum of all backup data.
        checksum: Digest,
    },
}

/// The answer of a node to a request.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ControlReply {
    /// The outcome of a client command or query.
    Client(ClientOutcome),
    /// The request succeeded, with a message for the user.
    Done(String),
    /// The request is not permitted, or its precondition is no longer met.
    Refused {
        code: RefusalCode,
        /// The reason for the refusal and a suggested alternative.
        #[serde(rename = "why")]
        message: Message,
    },
    /// One message of a streamed backup.
    Backup(BackupPart),
    /// The newest entries of the node's event journal.
    Journal(Box<JournalPart>),
    /// The node has sent the state that `ControlRequest::Report` asked for.
    Reported,
}

impl From<ClientOutcome> for ControlReply {
    fn from(outcome: ClientOutcome) -> Self {
        Self::Client(outcome)
    }
}

/// An item in a node's event stream.
#[derive(Clone, Debug, PartialEq)]
pub enum NodeEvent {
    Event(ClusterEvent),
    /// The number of events dropped because a buffer was full.
    Missed(u64),
    /// New values for the table of signals.
    Readings(Vec<super::signal::Reading>),
}

/// The error for a request that received no reply.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct RequestError {
    /// Whether the request was sent, in which case the node may have executed it.
    pub was_sent: bool,
    /// The sanitized error message.
    pub message: Message,
}
