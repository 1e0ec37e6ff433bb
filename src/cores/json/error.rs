//! The errors of the JSON interface. Each has a message for people and a code for programs.
//!
//! The codes are stable, and are listed under "Errors" in `docs/internals/core-harness.md`.

use super::commands;
use crate::raft::{Index, NodeId};

/// The reason why a command is malformed or cannot be executed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum CommandError {
    #[error("{0}; write one command per line, such as {{\"cmd\":\"nodes\",\"n\":3}}")]
    NotAnObject(String),
    #[error("the field `cmd` is missing; the commands are {}", commands::NAMES.join(", "))]
    NoCommand,
    #[error("there is no command `{0}`; the commands are {names}", names = commands::NAMES.join(", "))]
    UnknownCommand(String),
    #[error("the field `{field}` is missing; it should be {expected}")]
    MissingField { field: &'static str, expected: &'static str },
    #[error("the field `{field}` is {value}; it should be {expected}")]
    InvalidValue { field: &'static str, value: String, expected: &'static str },
    #[error("`{0}` and `{1}` are mutually exclusive; omit one of them")]
    ConflictingFields(&'static str, &'static str),
    #[error("there are no nodes yet; begin with {{\"cmd\":\"nodes\",\"n\":3}}")]
    NoNodes,
    #[error("there is no node {id}; the nodes are n1 to {last}")]
    UnknownNode { id: NodeId, last: NodeId },
    #[error("{0} has crashed; restart it first")]
    NodeCrashed(NodeId),
    #[error("{id} has halted: {why}; give it another log with `log`")]
    NodeHalted { id: NodeId, why: String },
    #[error("{0} is already the leader; let another node campaign, or crash it first")]
    AlreadyLeader(NodeId),
    #[error("{0} is not a voter; let a voter campaign, or make it one with `conf`")]
    NotAVoter(NodeId),
    #[error("{id} has applied entries up to {applied}, not up to {at}; choose a lower index, or commit more first")]
    NotApplied { id: NodeId, at: Index, applied: Index },
    #[error("{0} has applied nothing yet; propose a command and deliver the messages first")]
    NothingApplied(NodeId),
    #[error("{id} already has a snapshot up to {snapshot}; apply more first, or choose a higher index")]
    SnapshotExists { id: NodeId, snapshot: Index },
    #[error("the commands of {0} exceed the snapshot limit of 64 MiB; start over with `nodes`")]
    SnapshotTooLarge(NodeId),
    #[error("the nodes are still sending after {0} messages; use `deliver` to inspect them")]
    NotStable(usize),
}

impl CommandError {
    /// Returns the stable, machine-readable code of the error.
    pub(super) const fn code(&self) -> &'static str {
        match self {
            Self::NotAnObject(_) => "invalid_json",
            Self::NoCommand | Self::MissingField { .. } => "missing_field",
            Self::UnknownCommand(_) => "unknown_command",
            Self::InvalidValue { .. } => "invalid_value",
            Self::ConflictingFields(..) => "conflicting_fields",
            Self::NoNodes => "no_nodes",
            Self::UnknownNode { .. } => "unknown_node",
            Self::NodeCrashed(_) => "node_crashed",
            Self::NodeHalted { .. } => "node_halted",
            Self::AlreadyLeader(_) => "already_leader",
            Self::NotAVoter(_) => "not_a_voter",
            Self::NothingApplied(_) | Self::NotApplied { .. } => "not_applied",
            Self::SnapshotExists { .. } => "snapshot_exists",
            Self::SnapshotTooLarge(_) => "snapshot_too_large",
            Self::NotStable(_) => "not_stable",
        }
    }
}
