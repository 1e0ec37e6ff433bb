//! What a session has measured and what it could not, so that a healthy answer can say so.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::cause::Cause;
use crate::raft::NodeId;
use crate::util::time::UnixTime;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Coverage {
    /// How far back the readings of earlier runs reach, or `None` if there are none.
    pub past: Option<Duration>,
    /// The resources that were measured on at least one member.
    pub measured: Vec<String>,
    pub not_checked: Vec<String>,
    /// The part of `not_checked` that the user can change, and that no other message mentions.
    pub avoidable: Vec<String>,
    /// Facts that are not a problem by themselves, such as a recent election.
    pub notes: Vec<String>,
    pub suspicions: Vec<Suspicion>,
    /// The members that have just answered a call that needs neither Raft nor the disk.
    pub responsive: Vec<NodeId>,
    /// When the counters of a member were last seen to begin anew, on engines that report no start time.
    pub restarts: Vec<(NodeId, UnixTime)>,
    /// The recent changes of leader that no restart explains, if they are worth a warning.
    pub elections: Option<Repeats>,
}

/// A sign of a problem that needs more watching.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Suspicion {
    pub member: NodeId,
    pub cause: Cause,
    pub text: String,
    /// Whether healthy clusters show it too often for it to delay a `check`.
    pub is_faint: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Repeats {
    pub times: usize,
    pub within: Duration,
}
