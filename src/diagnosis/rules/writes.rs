//! Reports that writes are slow, stalled or cannot be observed.

use crate::diagnosis::evidence::Evidence;
use crate::diagnosis::finding::{Finding, Severity, Subject};
use crate::diagnosis::kind::{Kind, Resource, Role};
use crate::diagnosis::reasons::next_step::NextStep;
use crate::diagnosis::reasons::reason::{NodeProblem, Reason};
use crate::diagnosis::verdict::Verdict;
use crate::model::AlarmKind;
use crate::model::timing::LEADERLESS_STALL;
use crate::model::topology::members::route_failure;
use crate::raft::NodeId;
use crate::util::time::ClusterDuration;

pub(super) fn verdict(evidence: &Evidence<'_>) -> Vec<Finding> {
    let Some(reason) = evidence.obstacle() else { return Vec::new() };
    let verdict = evidence.verdict();
    let is_full = matches!(reason, Reason::BlockedByAlarm { kind: AlarmKind::NoSpace, .. });
    let (kind, severity) = match verdict {
        Verdict::Stalled { .. } if is_full => (Kind::NoSpace, Severity::Critical),
        Verdict::Stalled { .. } => (Kind::WritesStalled, Severity::Critical),
        Verdict::Slow { .. } => (Kind::WritesSlow, Severity::Warning),
        Verdict::Unknown { .. } | Verdict::Idle | Verdict::Ok { .. } => (Kind::WritesUnknown, Severity::Unknown),
    };

    let mut named = reason.clone();
    if let Reason::NodeBehind { problems } = &mut named {
        *problems = without_symptoms(problems);
    }
    let text = match named {
        // The finding about the data quotes the alarm.
        Reason::BlockedByAlarm { kind: AlarmKind::Corrupt, .. } => {
            "writes stalled: the alarm CORRUPT makes the cluster refuse them".to_owned()
        }
        _ => format!("writes {verdict}: {named}"),
    };
    vec![finding(evidence, kind, &text, &named).with_severity(severity)]
}

pub(super) fn stalled_group(evidence: &Evidence<'_>) -> Vec<Finding> {
    let is_stalled = matches!(evidence.verdict(), Verdict::Stalled { .. });
    if !is_stalled && evidence.view.known_leader().is_some() {
        return Vec::new();
    }
    let no_leader = Reason::NoLeader { not_reporting: Vec::new() };
    let reason = evidence.obstacle().unwrap_or(&no_leader);
    let finding = finding(evidence, Kind::WritesStalled, &reason.to_string(), reason);

    // One reading cannot tell an election from an outage.
    let wait = if is_stalled { ClusterDuration::ZERO } else { evidence.timeouts(LEADERLESS_STALL) };
    vec![finding.with_severity(Severity::Critical).confirmed_after(wait)]
}

/// Keeps only the symptoms of members that have no other problem.
fn without_symptoms(problems: &[(NodeId, NodeProblem)]) -> Vec<(NodeId, NodeProblem)> {
    let mut kept = problems.to_vec();
    kept.retain(|(node, problem)| {
        let kind = problem.kind();
        kind.row().role == Role::Fault || problems.iter().all(|(other, cause)| other != node || cause.kind() >= kind)
    });
    kept
}

/// Builds the finding for the state of writes. `reason` is the part of the reason that the text names.
fn finding(of: &Evidence<'_>, kind: Kind, text: &str, reason: &Reason) -> Finding {
    let whole = of.obstacle().unwrap_or(reason);
    let remedy = of.remedy_for_writes();
    let next_step = if remedy.is_none() { of.next_step(whole) } else { None };
    let step = next_step.unwrap_or_else(|| {
        let has_lasted = kind == Kind::WritesStalled;
        if remedy.is_some() {
            NextStep::new("undo the fault")
        } else if of.view.is_demo() && kind != Kind::NoSpace {
            // No fault is left to undo, so the nodes are catching up.
            NextStep::new("wait a moment")
        } else if reason.is_transient() && !has_lasted {
            of.all_logs_step().after("wait a moment, because this usually passes by itself. If it does not, ")
        } else {
            of.all_logs_step()
        }
    });
    let mut finding = Finding::new(kind, Subject::Cluster, text, step).with_evidence(of.evidence_lines(whole));
    finding.resource = match (reason, reason.problems().first()) {
        (Reason::Partitioned { .. }, _) => Some(Resource::Network),
        (_, Some((node, problem))) => of.resource_of(*node, problem),
        (_, None) => finding.resource,
    };
    finding.problems = reason.problems().to_vec();
    if let Reason::NoLeader { not_reporting } = reason {
        finding.problems.extend(not_reporting.iter().map(|node| (*node, NodeProblem::NoData)));
    }
    finding.remedy = remedy;
    finding
}

pub(super) fn lockout(evidence: &Evidence<'_>) -> Option<Finding> {
    let lockout = evidence.view.session.lockout.as_ref()?;
    let kind = if lockout.code == crate::model::RefusalCode::OtherCluster { Kind::OtherCluster } else { Kind::NoData };
    let finding = Finding::new(kind, Subject::Cluster, lockout.message.as_str(), evidence.lockout_step()?);
    Some(finding.with_severity(Severity::Unknown))
}

/// A failed route says nothing about the members behind it.
pub(super) fn route(evidence: &Evidence<'_>) -> Vec<Finding> {
    let Some((node, cause)) = route_failure(evidence.view) else { return Vec::new() };
    let step = NextStep::new("restore the proxy or kubectl, or run raft-tui on a member's host over ssh");
    let text = format!("the route to {node} is down: {cause}");
    vec![Finding::new(Kind::RouteDown, Subject::Cluster, text, step).with_severity(Severity::Unknown)]
}
