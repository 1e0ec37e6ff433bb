//! Refusals, each with a machine-readable code and a message for the user.
//!
//! New codes may be added, but an existing code never changes its meaning.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::client_outcome::{ClientOutcome, FailureReason};
use super::{Advice, Message, message};
use crate::raft::TransferError;

/// The message for a load on a state machine for which any command could be harmful.
pub(crate) const UNKNOWN_COMMANDS: &str =
    "a load needs the key-value store, but this cluster runs a custom state machine: use `submit`";

/// The kind of a refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RefusalCode {
    /// No member has this id.
    UnknownNode,
    NotRunning,
    AlreadyRunning,
    /// The node stopped itself.
    Halted,
    NoLeader,
    /// The node does not answer.
    Unreachable,
    /// The session must first unlock changes with `arm`.
    NotArmed,
    /// The session's access level is too low.
    AccessDenied,
    /// Faults cannot be injected into this cluster or node.
    ChaosDisabled,
    /// The node's state has changed since the operation was planned.
    Changed,
    /// The cluster does not support the operation.
    Unsupported,
    /// A value or the length of a list is out of range.
    OutOfBounds,
    /// The request contradicts itself.
    Invalid,
    /// The operation is not possible yet, for example because no node can take over as leader.
    NotReady,
    /// The contacted node is not the leader.
    NotLeader,
    /// The node has too many pending requests.
    Busy,
    /// The request was not applied and never will be.
    NotApplied,
    /// The state machine refused the command, and changed nothing.
    Rejected,
    /// The request may or may not take effect.
    Unknown,
    /// The request timed out and may or may not take effect.
    TimedOut,
    /// The disks or the memory are too full for the command. A node sends this as a `FailureReason`.
    NoSpace,
    /// Another cluster has taken the place of the session's. No node sends this.
    OtherCluster,
}

/// Why no member serves a session any more, although nodes answer at its addresses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lockout {
    /// `OtherCluster` or `AccessDenied`.
    pub code: RefusalCode,
    pub message: Message,
    /// Whether waiting will not help, so that a program should exit.
    pub is_permanent: bool,
}

impl Lockout {
    /// Returns the error for a request. Only a permanent one has the code `OtherCluster`.
    pub(crate) fn refusal(&self) -> Refused {
        let may_pass = self.code == RefusalCode::OtherCluster && !self.is_permanent;
        Refused::new(if may_pass { RefusalCode::Unreachable } else { self.code }, self.message.clone())
    }
}

impl RefusalCode {
    /// All codes, in the order in which they are documented.
    #[cfg(test)]
    pub(crate) const ALL: [Self; 22] = [
        Self::UnknownNode,
        Self::NotRunning,
        Self::AlreadyRunning,
        Self::Halted,
        Self::NoLeader,
        Self::Unreachable,
        Self::NotArmed,
        Self::AccessDenied,
        Self::ChaosDisabled,
        Self::Changed,
        Self::Unsupported,
        Self::OutOfBounds,
        Self::Invalid,
        Self::NotReady,
        Self::NotLeader,
        Self::Busy,
        Self::NotApplied,
        Self::Rejected,
        Self::Unknown,
        Self::TimedOut,
        Self::NoSpace,
        Self::OtherCluster,
    ];

    /// Returns the name used in JSON output.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::UnknownNode => "unknown_node",
            Self::NotRunning => "not_running",
            Self::AlreadyRunning => "already_running",
            Self::Halted => "halted",
            Self::NoLeader => "no_leader",
            Self::Unreachable => "unreachable",
            Self::NotArmed => "not_armed",
            Self::AccessDenied => "access_denied",
            Self::ChaosDisabled => "chaos_disabled",
            Self::Changed => "changed",
            Self::Unsupported => "unsupported",
            Self::OutOfBounds => "out_of_bounds",
            Self::Invalid => "invalid",
            Self::NotReady => "not_ready",
            Self::NotLeader => "not_leader",
            Self::Busy => "busy",
            Self::NotApplied => "not_applied",
            Self::Rejected => "rejected",
            Self::Unknown => "unknown",
            Self::TimedOut => "timed_out",
            Self::NoSpace => "no_space",
            Self::OtherCluster => "other_cluster",
        }
    }
}

impl RefusalCode {
    /// Returns the description for the table in `docs/reference/formats.md`.
    #[cfg(test)]
    pub(crate) const fn description(self) -> &'static str {
        match self {
            Self::UnknownNode => "no member has this id",
            Self::NotRunning => "the node is not running",
            Self::AlreadyRunning => "the node is already running",
            Self::Halted => "the node stopped itself after a disk failure or a safety violation",
            Self::NoLeader => "there is no leader",
            Self::Unreachable => "the node is not responding",
            Self::NotArmed => "the session must be armed first",
            Self::AccessDenied => "the session's access level does not allow the operation",
            Self::ChaosDisabled => "faults cannot be injected into this cluster or node",
            Self::Changed => "the node's state has changed since the operation was planned",
            Self::Unsupported => "this cluster does not support the operation",
            Self::OutOfBounds => "a value is out of bounds, or too many requests are in progress",
            Self::Invalid => "the request is invalid",
            Self::NotReady => "the operation is not possible yet; for example, no other node can become leader",
            Self::NotLeader => "the node is not the leader",
            Self::Busy => "the node has too many pending requests, or too many clients",
            Self::NotApplied => "the request was not applied and never will be: it is safe to retry",
            Self::Rejected => "the state machine rejected the command and changed nothing",
            Self::Unknown => "the request may or may not take effect: read before you retry",
            Self::TimedOut => "the request timed out and may or may not take effect",
            Self::NoSpace => "disks or memory are too full, and the command was not applied: delete data or add room",
            Self::OtherCluster => "another cluster has taken the place of this one, as after a restore: connect again",
        }
    }
}

impl RefusalCode {
    /// Returns the code for a failed client request, or `None` if the request succeeded.
    pub(crate) const fn from_outcome(outcome: &ClientOutcome) -> Option<Self> {
        use ClientOutcome::{NotApplied, ReadFailed, Unknown};
        match outcome {
            ClientOutcome::Applied { .. } | ClientOutcome::Value { .. } => None,
            NotApplied { reason } | ReadFailed { reason } | Unknown { reason }
                if matches!(reason, FailureReason::Coded(Self::OtherCluster, _)) =>
            {
                Some(Self::OtherCluster)
            }
            Unknown { .. } | ClientOutcome::SessionExpired => Some(Self::Unknown),
            NotApplied { reason: FailureReason::Coded(Self::NoSpace, _) } => Some(Self::NoSpace),
            NotApplied { .. } | ReadFailed { .. } => Some(Self::NotApplied),
            ClientOutcome::NotLeader { .. } => Some(Self::NotLeader),
            ClientOutcome::Busy { .. } => Some(Self::Busy),
        }
    }
}

impl fmt::Display for RefusalCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Refused {
    pub code: RefusalCode,
    /// The reason for the refusal and a suggested alternative.
    pub message: Message,
}

impl From<TransferError> for Refused {
    fn from(error: TransferError) -> Self {
        let code = match error {
            TransferError::NotLeader { .. } | TransferError::LeadsAlready(_) | TransferError::UnderWay(_) => {
                RefusalCode::Changed
            }
            TransferError::NotAVoter(_) => RefusalCode::Invalid,
            TransferError::NotInContact(_) => RefusalCode::Unreachable,
            TransferError::Quarantined(_)
            | TransferError::NeedsSnapshot(_)
            | TransferError::Behind(_)
            | TransferError::Nobody => RefusalCode::NotReady,
            TransferError::TookTooLong(_) => {
                return Self::unknown(format!("{error}, but the transfer may still complete"));
            }
        };
        Self::new(code, format!("leadership was not transferred: {error}"))
    }
}

impl Refused {
    pub(crate) fn new(code: RefusalCode, message: impl Into<Message>) -> Self {
        Self { code, message: message.into() }
    }

    pub(crate) fn no_leader() -> Self {
        Self::new(RefusalCode::NoLeader, message!["there is no leader; ", Advice::WaitForLeader])
    }

    /// Creates the error for an unconfirmed operation, which may or may not take effect.
    pub(crate) fn unknown(message: impl Into<Message>) -> Self {
        Self::new(RefusalCode::TimedOut, message)
    }

    /// Whether the operation may still take effect. Such an outcome must never be shown as
    /// "refused".
    pub(crate) const fn may_take_effect(&self) -> bool {
        matches!(self.code, RefusalCode::Unknown | RefusalCode::TimedOut)
    }
}
