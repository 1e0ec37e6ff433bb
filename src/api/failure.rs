//! A kind and a message, from which the public errors are built.

use std::fmt;

use super::ErrorKind;
use super::advice::for_library;
use crate::model::{Answer, ClusterView, ConnectFailure, Lockout, Message, NodeView, RunState, SessionMode, narrate};
use crate::node::ClientOutcome;
use crate::node::driver::HaltReason;

/// The details of an error whose variant can have several kinds. It displays as its message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub(super) kind: ErrorKind,
    pub(super) message: String,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

impl Failure {
    /// Builds a failure, for example for a test of your own error handling.
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> Self {
        Self { kind, message: message.into() }
    }

    pub(super) fn cluster_stopped() -> Self {
        Self::new(ErrorKind::Stopped, "the cluster has stopped")
    }

    pub(super) fn not_added() -> Self {
        Self::new(ErrorKind::NotMember, "the node is waiting to be added: call add_voter() through a current member")
    }

    /// Describes the halt of a node that was running.
    pub(super) fn halted(reason: HaltReason, message: &Message) -> Self {
        let kind = if reason == HaltReason::Removed { ErrorKind::Removed } else { ErrorKind::Halted };
        Self::new(kind, for_library(message))
    }

    pub(super) fn from_answer(answer: &Answer) -> Self {
        use ClientOutcome::{NotApplied, ReadFailed, Unknown};
        let (kind, message) = match answer {
            Answer::Client { outcome: NotApplied { reason } | ReadFailed { reason } | Unknown { reason }, .. } => {
                (reason.code().map_or(ErrorKind::Other, ErrorKind::from_code), reason.message())
            }
            Answer::Refused { code, message } => (ErrorKind::from_code(*code), message.clone()),
            Answer::TimedOut { message } => (ErrorKind::TimedOut, message.clone()),
            answer => (ErrorKind::Other, narrate::describe_answer(answer).into()),
        };
        Self::new(kind, for_library(&message))
    }

    /// Whether the cluster failed to serve the request, rather than rejecting it.
    pub(super) fn is_unavailable(&self) -> bool {
        matches!(self.kind, ErrorKind::TimedOut | ErrorKind::NoLeader | ErrorKind::Unreachable | ErrorKind::NotReady)
    }

    /// Replaces a symptom, such as a timeout, with its cause if the state of the cluster shows one.
    pub(super) fn explained_by(self, view: &ClusterView) -> Self {
        if view.leader().is_some() || view.nodes.is_empty() {
            return self;
        }
        if let Some(cause) = view.session.lockout.as_ref().map(Lockout::refusal) {
            return Self::new(ErrorKind::from_code(cause.code), for_library(&cause.message));
        }
        let describe = |kind, node: &NodeView, verb: &str| match &node.run_state {
            RunState::Unreachable { reason, .. } | RunState::Halted { reason, .. } => {
                Self::new(kind, format!("{} {verb}: {}", node.id, for_library(reason)))
            }
            _ => Self::new(kind, format!("{} {verb}", node.id)),
        };
        let denies = |node: &&NodeView| {
            node.connection.as_ref().is_some_and(|connection| connection.failure == Some(ConnectFailure::Denied))
        };
        if let Some(node) = view.nodes.iter().find(denies) {
            describe(ErrorKind::AccessDenied, node, "refuses this client")
        } else if view.nodes.iter().all(|node| matches!(node.run_state, RunState::Halted { .. })) {
            describe(ErrorKind::Halted, &view.nodes[0], "halted")
        } else if view.session.mode == SessionMode::Owner {
            self
        } else if let Some(leader) = view.unreachable_leader().and_then(|(leader, _)| view.node(leader)) {
            describe(ErrorKind::Unreachable, leader, "is the last known leader, but cannot be reached")
        } else if view.nodes.iter().any(NodeView::is_running) {
            Self { kind: ErrorKind::NoLeader, ..self }
        } else {
            describe(ErrorKind::Unreachable, &view.nodes[0], "cannot be reached, nor can any other node")
        }
    }
}
