//! The handle to a running node, and the reports and notifications that the node publishes.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

use super::halt_reason::HaltReason;
use super::meters::{Histograms, LogFacts, Metrics};
use super::requests::{PendingRequest, PendingTransfer};
use crate::raft::{Entry, Event, Index, NodeId, Status};

/// A notification that a node sends to its observer.
#[derive(Debug)]
pub enum Observed {
    /// A Raft protocol event.
    Event {
        node: NodeId,
        /// Cluster time in microseconds.
        at_us: u64,
        /// The event with its cause.
        event: Event,
    },
    /// The node applied a command.
    Applied {
        node: NodeId,
        /// Cluster time in microseconds.
        at_us: u64,
        /// Index of the entry.
        index: Index,
        /// The index of the previous command, or `None` for the first command since the node
        /// started.
        after: Option<Index>,
        /// The command as it was submitted.
        command: Bytes,
    },
    /// A disk write was slow. These notifications are rate-limited.
    SlowWrite {
        node: NodeId,
        /// Cluster time in microseconds.
        at_us: u64,
        /// The duration of the write, in microseconds of real time.
        took_us: u64,
    },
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
        message: String,
        /// The category of the failure, which determines the exit code.
        reason: HaltReason,
    },
}

/// State and measurements of a running node.
#[derive(Clone, Debug)]
pub struct Report {
    /// Status of the protocol core.
    pub status: Status,
    /// What the node has measured since it started.
    pub metrics: Metrics,
    /// Fingerprints of the node's log, for comparison with other nodes.
    pub facts: LogFacts,
    /// The node's newest log entries, if it is configured to report them.
    pub tail: Vec<Entry>,
    /// Histograms of all latencies since the node started.
    #[cfg_attr(not(feature = "metrics"), expect(dead_code, reason = "only monitoring reads them"))]
    pub(crate) histograms: Histograms,
    /// Number of clients that wait for an outcome.
    pub waiting: usize,
    /// See [`Node::present_version`](super::Node::present_version).
    pub present_version: u16,
    /// Messages that describe what the store repaired when it was opened.
    pub notes: Arc<[String]>,
    /// The current disk alarms, one message each.
    pub alarms: Vec<String>,
    /// The real time at which this report was created.
    pub made_at: Instant,
}

/// Controls a running node.
pub struct Handle<A> {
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
    pub fn stop(&mut self, how: Stop) {
        if let Some(stop) = self.stop.take() {
            // The node may have stopped by itself.
            let _ = stop.send(how);
        }
    }
}
