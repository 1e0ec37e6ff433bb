//! The record of an incident: whom it concerns, what happened, from when and until when.

use serde::{Deserialize, Serialize};

use super::event::RunEnd;
use super::kind::{Kind, Trait};
use super::native_report::RunState;
use crate::raft::NodeId;
use crate::util::time::{ClusterDuration, ClusterTime};
use crate::util::units::age;

/// The operation that has injected a fault, as far as any decision depends on it. It is encoded by
/// position, so new variants go at the end.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum InjectedKind {
    /// Any other fault, including what is left of a partition that was partly healed.
    #[default]
    Other,
    Partition,
    Isolation,
    /// The fault that keeps a node down for some time. The node's own state is another incident.
    TimedCrash,
}

/// What an incident is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultKind {
    Injected(InjectedKind),
    /// What the console has found.
    Found(Kind),
}

/// How the length that was measured relates to the true one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Bound {
    Exact,
    /// The figure that shows the problem follows it with a delay.
    About,
    AtLeast,
    AtMost,
}

impl Bound {
    /// Returns the words before the length.
    pub(crate) const fn words(self) -> &'static str {
        match self {
            Self::Exact => "",
            Self::About => "about ",
            Self::AtLeast => "at least ",
            Self::AtMost => "at most ",
        }
    }

    /// Formats the line that ends an incident.
    pub(crate) fn ending(self, what: &str, lasted: ClusterDuration) -> String {
        format!("{what} after {}{}", self.words(), age(lasted))
    }
}

/// An injected fault, or something that was wrong with a member, a link or the cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Incident {
    /// Empty if it concerns the whole cluster. A link is filed under one of its ends.
    pub members: Vec<NodeId>,
    pub kind: FaultKind,
    /// The fault's command, a run state such as `n3 crashed`, or the text of a finding.
    pub text: String,
    pub began: ClusterTime,
    /// `None` while it lasts.
    pub ended: Option<ClusterTime>,
    pub bound: Bound,
    /// Whether it ended with a new process.
    pub is_restart: bool,
    /// Whether the process that had stopped responding is known to have resumed.
    pub is_same_process: bool,
    /// How the member's run ended, if its journal has said so.
    pub run_end: Option<RunEnd>,
}

impl Incident {
    pub(crate) const fn new(members: Vec<NodeId>, kind: FaultKind, text: String, began: ClusterTime) -> Self {
        let (is_restart, is_same_process) = (false, false);
        Self {
            members,
            kind,
            text,
            began,
            ended: None,
            bound: Bound::Exact,
            is_restart,
            is_same_process,
            run_end: None,
        }
    }

    /// Returns the kind of finding, unless the fault was injected.
    pub(crate) const fn finding(&self) -> Option<Kind> {
        if let FaultKind::Found(kind) = self.kind { Some(kind) } else { None }
    }

    /// Whether a member did not run, or did not answer.
    pub(crate) fn is_run_state(&self) -> bool {
        self.finding().is_some_and(|kind| kind.is(Trait::RunState))
    }

    /// Formats what happened.
    pub(crate) fn describe(&self) -> String {
        match (self.run_end, self.members.first()) {
            (Some(end), Some(member)) => format!("{member} {}, then restarted", end.words()),
            (None, Some(member)) if self.is_same_process => {
                format!("{member} was frozen or cut off: it stopped responding, and resumed without a restart")
            }
            _ if self.is_restart => format!("{}, then restarted", self.text),
            _ => self.text.clone(),
        }
    }
}

impl RunState {
    /// Returns the kind of incident, if the node is known to be out of service.
    pub(crate) fn incident(&self) -> Option<Kind> {
        match self {
            Self::Connecting | Self::Starting | Self::Running => None,
            Self::Unreachable { .. } => Some(Kind::Unreachable),
            Self::Crashed { .. } | Self::Stopped => Some(Kind::Down),
            Self::Halted { .. } => Some(Kind::Halted),
            Self::Paused => Some(Kind::Paused),
            Self::Sealed => Some(Kind::Sealed),
        }
    }
}
