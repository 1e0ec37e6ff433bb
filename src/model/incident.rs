//! The record of an incident: whom it concerns, what happened, from when and until when.

use super::kind::{Kind, Trait};
use super::native_report::RunState;
use crate::raft::NodeId;
use crate::util::time::{ClusterDuration, ClusterTime};
use crate::util::units::age;

/// What an incident is, as far as any decision depends on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FaultKind {
    Partition,
    Isolation,
    /// The injected fault that keeps a node down for some time. The node's own state is another incident.
    TimedCrash,
    /// Any other injected fault.
    Injected,
    /// What the console has found.
    Found(Kind),
}

impl FaultKind {
    /// Classifies an injected fault by the verb of its command, which is all that nodes and recordings
    /// keep of it. Verbs are never renamed. A partition that was partly healed is a list of cuts.
    pub(crate) fn of_command(command: &str) -> Self {
        match command.split(' ').next() {
            Some("partition") => Self::Partition,
            Some("isolate") => Self::Isolation,
            Some("crash") => Self::TimedCrash,
            _ => Self::Injected,
        }
    }
}

/// How the length that was measured relates to the true one.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bound {
    Exact,
    /// The figure that shows the problem follows it with a delay.
    About,
    AtLeast,
    AtMost,
}

impl Bound {
    /// Returns the words before the length. Recordings hold only these, so they must never change.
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

    /// Reads the bound back from such a line.
    pub(crate) fn of_ending(text: &str) -> Self {
        let length = text.rsplit_once(" after ").map_or("", |(_, length)| length);
        let bounds = [Self::About, Self::AtLeast, Self::AtMost];
        bounds.into_iter().find(|bound| length.starts_with(bound.words())).unwrap_or(Self::Exact)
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
}

impl Incident {
    pub(crate) const fn new(members: Vec<NodeId>, kind: FaultKind, text: String, began: ClusterTime) -> Self {
        Self { members, kind, text, began, ended: None, bound: Bound::Exact, is_restart: false }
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
        if self.is_restart { format!("{}, then restarted", self.text) } else { self.text.clone() }
    }
}

/// The word in the line that ends an incident with a new process. Recordings hold only that line.
pub(crate) const RESTARTS: &str = " restarts";

impl RunState {
    /// Returns the kind of incident, if the node is known to be out of service.
    pub(crate) fn incident(&self) -> Option<Kind> {
        match self {
            Self::Connecting | Self::Starting | Self::Running => None,
            Self::Unreachable { reason, .. } if *reason == Self::NOT_RECORDED => None,
            Self::Unreachable { .. } => Some(Kind::Unreachable),
            Self::Crashed { .. } | Self::Stopped => Some(Kind::Down),
            Self::Halted { .. } => Some(Kind::Halted),
            Self::Paused => Some(Kind::Paused),
            Self::Sealed => Some(Kind::Sealed),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::model::grammar::print;
    use crate::model::{Operation, Target};

    #[test]
    fn faults_are_classified_by_the_commands_that_the_grammar_prints() {
        let target = Target::Node(NodeId(1));
        for (operation, kind) in [
            (Operation::Partition(vec![vec![NodeId(1)]]), FaultKind::Partition),
            (Operation::Isolate(target), FaultKind::Isolation),
            (Operation::CrashFor { target, duration: Duration::from_secs(1) }, FaultKind::TimedCrash),
            (Operation::SlowDisk { node: target, delay: ClusterDuration::from_millis(1) }, FaultKind::Injected),
        ] {
            assert_eq!(FaultKind::of_command(&print(&operation)), kind);
        }
    }
}
