//! Why something is refused: a code that programs can rely on, and a sentence for people.
//!
//! Kept true: a code never changes its meaning; new ones may come.
//! Not here: what is refused when (`policy.rs`, `session/hub/`), the table for users (`docs/reference/formats.md`).

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::node::ClientOutcome;
use crate::raft::TransferError;

/// What to do where nobody leads.
pub const NO_LEADER: &str = "there is no leader; use `wait leader` to wait for one";

/// The kind of a refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RefusalCode {
    /// No member has this id.
    UnknownNode,
    /// The node does not run.
    NotRunning,
    /// The node runs already.
    AlreadyRunning,
    /// The node stopped itself.
    Halted,
    NoLeader,
    /// The node does not answer.
    Unreachable,
    /// The session must be armed first.
    NotArmed,
    /// The session's access does not allow it.
    AccessDenied,
    /// Faults cannot be injected into this cluster or node.
    ChaosDisabled,
    /// The node is no longer as it was when this was decided.
    Changed,
    /// This cluster cannot do it at all.
    Unsupported,
    /// A number or a list is beyond its bounds.
    OutOfBounds,
    /// The request contradicts itself.
    Invalid,
    /// It cannot be done now; for example, no node can take leadership over.
    NotReady,
    /// The node that was asked does not lead.
    NotLeader,
    /// Too much waits on the node.
    Busy,
    /// It was not carried out, and never will be.
    NotApplied,
    /// The state machine refused the command, and changed nothing.
    Rejected,
    /// It may take effect, or have done so.
    Unknown,
    /// The same, because nobody answered in time.
    TimedOut,
}

impl RefusalCode {
    /// All, in the order of the documentation.
    pub const ALL: [Self; 20] = [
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
    ];

    /// As programs read it.
    #[must_use]
    pub const fn name(self) -> &'static str {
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
        }
    }
}

impl RefusalCode {
    /// What it means, for the table in `docs/reference/formats.md`.
    #[must_use]
    pub const fn meaning(self) -> &'static str {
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
            Self::Busy => "the node has too many pending requests",
            Self::NotApplied => "the request was not applied and never will be: it is safe to retry",
            Self::Rejected => "the state machine rejected the command and changed nothing",
            Self::Unknown => "the request may or may not take effect: read before you retry",
            Self::TimedOut => "the request timed out and may or may not take effect",
        }
    }
}

impl RefusalCode {
    /// The kind of an outcome that a client did not want; `None` for one that it did.
    #[must_use]
    pub const fn of_client(outcome: &ClientOutcome) -> Option<Self> {
        match outcome {
            ClientOutcome::Applied { .. } | ClientOutcome::Value { .. } => None,
            ClientOutcome::Unknown { .. } | ClientOutcome::SessionExpired => Some(Self::Unknown),
            ClientOutcome::NotApplied { .. } | ClientOutcome::ReadFailed { .. } => Some(Self::NotApplied),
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
#[error("{why}")]
pub struct Refused {
    pub code: RefusalCode,
    /// Why, and what to try; one sentence.
    pub why: String,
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
    #[must_use]
    pub fn new(code: RefusalCode, why: impl Into<String>) -> Self {
        Self { code, why: why.into() }
    }

    /// For an operation that was not confirmed, and may have taken effect or may still do so.
    #[must_use]
    pub fn unknown(why: impl Into<String>) -> Self {
        Self::new(RefusalCode::TimedOut, why)
    }

    /// Whether the operation may take effect despite this. Such an outcome must never be shown as "refused".
    #[must_use]
    pub const fn may_take_effect(&self) -> bool {
        matches!(self.code, RefusalCode::Unknown | RefusalCode::TimedOut)
    }
}
