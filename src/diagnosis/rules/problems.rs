//! Turns the problem of a member into a finding.

use std::fmt::Write as _;

use crate::diagnosis::evidence::Evidence;
use crate::diagnosis::finding::{Finding, Severity};
use crate::diagnosis::kind::{Kind, Resource};
use crate::diagnosis::reasons::next_step::NextStep;
use crate::diagnosis::reasons::reason::NodeProblem;
use crate::diagnosis::text::reason::describe_problems;
use crate::model::HaltReason;
use crate::model::hindrance::Hindrance;
use crate::model::timing::{SECOND_LOOK, SUSPECT_POLL};
use crate::model::{Cause, ConnectFailure, Figure, Hosting, InjectedKind};
use crate::raft::NodeId;
use crate::util::time::ClusterDuration;

pub(super) fn finding(evidence: &Evidence<'_>, node: NodeId, problem: &NodeProblem) -> Finding {
    let kind = problem.kind();
    let problems = vec![(node, problem.clone())];
    // While members hold different data, the usual advice for an absent one could destroy the only
    // good copy.
    let careful_step = match problem {
        NodeProblem::Unreachable { .. } | NodeProblem::Lost | NodeProblem::NotJoined => evidence.data_step(),
        // Waiting does not help a follower that has stopped taking entries.
        _ if kind == Kind::CatchingUp && evidence.view.hindrance(node) == Some(Hindrance::FullDisk) => {
            Some(super::alarms::full_disk_step(node))
        }
        _ => None,
    };
    let step =
        careful_step.or_else(|| evidence.step_for(node, problem)).unwrap_or_else(|| usual_step(evidence, node, kind));
    let mut text = describe_problems(&problems);
    // The alarm says which of several things is wrong, and `check` prints no evidence.
    if let Some(alarm) = evidence.exclusion_alarm(node, problem) {
        let _ = write!(text, " ({})", alarm.text);
    }
    let mut faults = evidence.view.faults.iter().filter(|fault| fault.nodes.contains(&node));
    if *problem == NodeProblem::Down
        && let Some(fault) = faults.find(|fault| fault.kind == InjectedKind::TimedCrash)
    {
        let _ = write!(text, " by an injected fault ({})", fault.text);
    }
    let mut finding = Finding::new(kind, problem.subject(node), text, step)
        .with_evidence(evidence.evidence_of(node, problem))
        .confirmed_after(confirm_after(evidence, node, problem));
    finding.resource = evidence.resource_of(node, problem);
    finding.remedy = evidence.remedy_of(node, problem);
    finding.problems = problems;
    if matches!(problem, NodeProblem::Reported(cause) if cause.is_note()) {
        finding.severity = Severity::Note;
    }
    if matches!(kind, Kind::Memory | Kind::Overloaded) {
        finding.add_evidence(many_watchers(evidence, node));
    }
    finding
}

/// Leaked watches use memory, although their clients send nothing.
fn many_watchers(evidence: &Evidence<'_>, node: NodeId) -> Option<String> {
    let count = *evidence.view.node(node)?.vitals.figures.get(&Figure::Watchers)?;
    (count >= 1_000.0).then(|| format!("{node} has {count} watchers"))
}

/// Returns how long a problem must last, if a race between two readings could produce it.
fn confirm_after(evidence: &Evidence<'_>, node: NodeId, problem: &NodeProblem) -> ClusterDuration {
    // The sender may have begun to send only after the receiver's counters were read.
    if let NodeProblem::Blocked { from, to } = problem
        && counters_age(evidence, *to) > counters_age(evidence, *from)
    {
        return evidence.timeouts(SUSPECT_POLL) + SECOND_LOOK / 4;
    }
    let may_be_race = match problem {
        // One late report, or a connection that is still being made, looks like these.
        NodeProblem::NoData | NodeProblem::Starting => evidence.view.session.hosting == Hosting::Attached,
        // A member that is starting opens its ports one after the other.
        NodeProblem::Reported(Cause::Disconnected) => true,
        // A member that has just started connects to its peers one after the other.
        NodeProblem::Blocked { from, to } if evidence.lacks_connection(*from, *to) => true,
        // Counters and probes are read less often than roles, so they show a recovery later.
        NodeProblem::Blocked { .. }
        | NodeProblem::Isolated { .. }
        | NodeProblem::NotServing
        | NodeProblem::Reported(Cause::Stuck)
        | NodeProblem::DiskStuck { .. } => {
            problem.subject(node).members().iter().any(|member| evidence.has_just_found_leader(*member))
        }
        _ => false,
    };
    if may_be_race { SECOND_LOOK } else { ClusterDuration::ZERO }
}

fn counters_age(evidence: &Evidence<'_>, node: NodeId) -> Option<ClusterDuration> {
    evidence.view.node(node)?.vitals.polling.as_ref()?.counters_age
}

/// Returns the advice for a problem that needs no repair of the member itself.
fn usual_step(evidence: &Evidence<'_>, node: NodeId, kind: Kind) -> NextStep {
    let logs = evidence.logs_step(node);
    match kind {
        Kind::LinkFault => NextStep::new("heal the injected fault"),
        Kind::Starting => logs.after(&format!("wait for {node} to start. If that takes long, ")),
        Kind::Quarantined => {
            NextStep::new(format!("keep the other voters running until the leader has repaired the log of {node}"))
        }
        Kind::CatchingUp => logs.after(&format!("wait for {node} to catch up. If it does not, ")),
        _ => logs,
    }
}

impl Evidence<'_> {
    pub(in crate::diagnosis) fn has_just_found_leader(&self, node: NodeId) -> bool {
        let Some(node) = self.view.node(node) else { return false };
        node.leader.is_some() && node.vitals.in_role_for.is_some_and(|held| held < self.max_election_timeout)
    }

    pub(super) fn resource_of(&self, node: NodeId, problem: &NodeProblem) -> Option<Resource> {
        match problem {
            // Lost packets can keep a reply away just as a frozen process does.
            NodeProblem::Unreachable { failure: ConnectFailure::NoAnswer, .. } if self.may_lose_packets(node) => None,
            // The host answers in both cases. After a timeout, it is unknown whether it does.
            NodeProblem::Unreachable { failure: ConnectFailure::Refused | ConnectFailure::NoAnswer, .. } => {
                Some(Resource::Process)
            }
            NodeProblem::Halted => self
                .view
                .node(node)?
                .run_state
                .halt_cause()
                .is_some_and(HaltReason::is_full_disk)
                .then_some(Resource::Space),
            _ => problem.kind().row().resource,
        }
    }

    fn may_lose_packets(&self, node: NodeId) -> bool {
        self.view.coverage.as_ref().is_some_and(|coverage| coverage.responsive.contains(&node))
            || self.seems_lossy(node)
    }
}
