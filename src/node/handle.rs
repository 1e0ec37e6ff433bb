//! The handle to a running node, the requests that the node accepts, and the reports and
//! notifications that it publishes.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

use super::halt_reason::HaltReason;
use super::meters::{Histograms, LogFacts, Metrics};
use super::resources::Sizes;
use super::{ClientOutcome, FrozenState, NodeInput};
use crate::machine::sessions::SessionRequest;
use crate::model::request::Nudge;
use crate::model::{DataSample, Message};
use crate::raft::{Entry, Event, Index, MemberChange, NodeId, Status, Ticket, TransferError};
use crate::transport::alarm::Problem;
use crate::util::time::ClusterTime;

/// A notification that a node sends to its observer.
#[derive(Debug)]
pub enum Observed {
    /// A Raft protocol event.
    Event {
        node: NodeId,
        at: ClusterTime,
        /// The event that the Raft core emitted.
        event: Event,
    },
    /// The node applied a command.
    Applied {
        node: NodeId,
        at: ClusterTime,
        /// Index of the entry.
        index: Index,
        /// The log index of the previously applied command, or `None` if this is the first command
        /// since the node started.
        after: Option<Index>,
        /// The command as it was submitted.
        command: Bytes,
    },
    /// A disk write was slow. These notifications are rate-limited.
    SlowWrite { node: NodeId, at: ClusterTime, elapsed: Duration },
}

/// How to stop a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stop {
    /// Stop as if the process were killed, discarding queued writes.
    Crash,
    /// Stop after finishing the queued writes.
    Shutdown,
}

/// How a node stopped.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ended {
    /// The node stopped on request.
    Stopped,
    /// The node stopped because of a failure.
    Halted {
        /// A message that gives the cause of the halt and its remedy.
        message: Message,
        /// The category of the failure, which determines the exit code.
        reason: HaltReason,
    },
}

/// State and measurements of a running node.
#[derive(Clone, Debug)]
pub(crate) struct Report {
    /// Status of the protocol core.
    pub status: Status,
    /// What the node has measured since it started.
    pub metrics: Metrics,
    /// Hashes of the node's log, for comparison with other nodes.
    pub facts: LogFacts,
    /// The node's newest log entries, if it is configured to report them.
    pub tail: Vec<Entry>,
    /// A few keys of the state machine. They are reported whenever `tail` is.
    pub data: Option<DataSample>,
    /// Histograms of all latencies since the node started.
    pub(crate) histograms: Histograms,
    /// Messages that describe what the store repaired when it was opened.
    pub notes: Arc<[String]>,
    /// What it found damaged then, if anything.
    pub damage: Option<String>,
    /// The safety violation that has halted the core. Unlike `status.halted`, this is never a panic.
    pub violation: Option<String>,
    /// The active alarms about the disk and the state machine.
    pub alarms: Vec<Problem>,
    pub sizes: Sizes,
    /// The nodes whose disk or state machine keeps them from carrying a majority.
    pub hindered: Vec<NodeId>,
    /// The real time at which this report was created.
    pub made_at: Instant,
    /// The message and reason of the halt, if this is the last report of a halted node.
    pub halt: Option<(Message, HaltReason)>,
}

/// Controls a running node.
pub(crate) struct Handle<A> {
    /// The queue for client requests. A full queue means that the node is busy.
    pub requests: mpsc::Sender<PendingRequest<A>>,
    /// The queue for leadership transfer requests.
    pub transfers: mpsc::Sender<PendingTransfer>,
    /// The newest status report, or `None` until the store is open. While the node is idle, the
    /// report is updated without waking subscribers.
    pub report: watch::Receiver<Option<Arc<Report>>>,
    /// Completes when the node has stopped and its store is closed.
    pub ended: tokio::task::JoinHandle<Ended>,
    pub(super) stop: Option<oneshot::Sender<Stop>>,
}

impl<A> Handle<A> {
    /// Asks the node to stop; `ended` completes when it has.
    pub(crate) fn stop(&mut self, mode: Stop) {
        if let Some(stop) = self.stop.take() {
            // Ignore a failed send, because the node may already have stopped.
            let _ = stop.send(mode);
        }
    }
}

/// A client's request.
#[derive(Clone, Debug)]
pub(crate) enum ClientRequest {
    /// Apply this command.
    Submit(Bytes),
    /// Open a session, or apply a command in one.
    InSession(SessionRequest),
    /// Answer this query, linearizably.
    Read {
        /// The query, which is passed unchanged to the state machine.
        query: Bytes,
        /// Whether a leader may rely on its lease instead of asking a majority.
        by_lease: bool,
    },
    /// Wait like a linearizable read, but do not query the state machine.
    Barrier,
    /// Change the membership. The request fails if the configuration has changed since log index
    /// `decided_on`.
    ChangeMembers {
        /// The membership changes, which take effect together.
        changes: Vec<MemberChange>,
        /// The log index of the configuration that the client saw when it chose these changes.
        decided_on: Index,
    },
    /// Answer this query from the local state machine. The answer may be stale.
    ReadLocal(Bytes),
    /// Send a point-in-time copy of this node's state to the channel, and reply with the applied
    /// index.
    Freeze(mpsc::Sender<FrozenState>),
    Nudge(Nudge),
    /// Publish a report now. The driver answers this by itself.
    Report,
}

impl ClientRequest {
    /// Converts the request into a node input. For `Freeze`, also returns the channel that receives
    /// the copy of the state.
    pub(crate) fn input(self, ticket: Ticket) -> (NodeInput, Option<mpsc::Sender<FrozenState>>) {
        let input = match self {
            Self::Submit(command) => NodeInput::Submit { ticket, command },
            Self::InSession(request) => NodeInput::InSession { ticket, request },
            Self::Read { query, by_lease } => NodeInput::Read { by_lease, ticket, query },
            Self::ChangeMembers { changes, decided_on } => {
                NodeInput::ChangeMembers { ticket, changes, decided_on: Some(decided_on) }
            }
            Self::Barrier | Self::Report => NodeInput::Barrier(ticket),
            Self::ReadLocal(query) => NodeInput::ReadLocal { ticket, query },
            Self::Nudge(nudge) => NodeInput::Nudge(ticket, nudge),
            Self::Freeze(to) => return (NodeInput::Freeze(ticket), Some(to)),
        };
        (input, None)
    }
}

/// Receives the outcome of a request. The callback runs on the node's task, so it must not block.
/// If the node stops first, the responder is dropped without being called.
pub(crate) trait Responder: Send + 'static {
    /// Delivers the outcome to the client.
    fn answer(self, outcome: ClientOutcome);
}

/// A client's request, together with the receiver of its outcome.
pub(crate) struct PendingRequest<A> {
    pub request: ClientRequest,
    /// Receives the request's single outcome.
    pub responder: A,
}

/// An operator's request to transfer leadership.
#[derive(Debug)]
pub(crate) struct PendingTransfer {
    /// The new leader, or `None` to pick the most up-to-date voter.
    pub to: Option<NodeId>,
    /// Receives the id of the new leader, or the reason that the transfer failed.
    pub answer: oneshot::Sender<Result<NodeId, TransferError>>,
}
