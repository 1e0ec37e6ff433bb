//! Adds what the survey of all Raft groups has found to the findings of the session's own group.

use crate::diagnosis::evidence::Evidence;
use crate::diagnosis::finding::{Finding, Severity, Subject, describe_groups};
use crate::diagnosis::group_list::{GroupList, LedGroup, SurveyResult};
use crate::diagnosis::kind::{Kind, Trait};
use crate::diagnosis::reasons::next_step::{NextStep, pod_step};
use crate::diagnosis::reasons::procedures::argument;
use crate::diagnosis::reasons::reason::NodeProblem;
use crate::model::{ClusterView, Repair, message};
use crate::raft::{NodeId, format_node_ids};
use crate::util::text::safe;

pub(in crate::diagnosis) fn add(found: &mut Vec<Finding>, evidence: &Evidence<'_>, groups: &SurveyResult) {
    let view = evidence.view;
    let list = match groups {
        Ok(list) => list,
        Err(error) => {
            let step = NextStep::new("check that the servers respond, or ask about one group with --group");
            let text = format!("cannot read the groups: {error}");
            found
                .push(Finding::new(Kind::GroupsUnknown, Subject::Cluster, text, step).with_severity(Severity::Unknown));
            return;
        }
    };
    for finding in list.findings() {
        let mut finding = with_session_ids(finding.clone(), list, view);
        // The session knows better why a server does not respond.
        if let (Kind::Unreachable, Some((node, problem))) = (finding.kind, finding.problems.first()) {
            finding.resource = evidence.resource_of(*node, problem);
        }
        add_pods(&mut finding, view);
        let own = found.iter_mut().find(|own| (own.kind, &own.subjects) == (finding.kind, &finding.subjects));
        match own {
            // The session has watched for longer, so its words and evidence are better.
            Some(own) if own.kind == Kind::WritesStalled => {
                let name = if view.name.is_empty() { "the default group" } else { &view.name };
                let reason = evidence.reason();
                own.text =
                    safe(&format!("writes are stalled in {}; in {name}, {reason}", describe_groups(&finding.groups)));
                own.groups = finding.groups;
            }
            Some(own) if own.severity >= finding.severity => own.groups = finding.groups,
            Some(own) => *own = finding,
            None => found.push(finding),
        }
    }
    found.extend(unreplicated(found, list));
}

/// A slow server delays the writes of every group that it leads, and the session knows only one of them.
pub(in crate::diagnosis) fn add_transfers(findings: &mut [Finding], list: &GroupList, view: &ClusterView) {
    let slow: Vec<_> = findings.iter().flat_map(slow_members).collect();
    for finding in findings {
        for transfer in slow_members(finding).into_iter().filter_map(|member| transfer_step(member, &slow, list, view))
        {
            let step = &finding.next_step;
            let command = step.command.clone().or_else(|| transfer.command.clone());
            finding.next_step = NextStep { text: message![step.message(), ". ", transfer.message()], command };
        }
    }
}

fn slow_members(finding: &Finding) -> Vec<NodeId> {
    let mut members = Vec::new();
    for (member, problem) in &finding.problems {
        if matches!(problem, NodeProblem::Reported(cause) if cause.is_about_speed()) && !members.contains(member) {
            members.push(*member);
        }
    }
    members
}

/// Returns the step that moves the groups of `member` to a server that is not `slow`.
fn transfer_step(member: NodeId, slow: &[NodeId], list: &GroupList, view: &ClusterView) -> Option<NextStep> {
    let led = list.led_by(view, member);
    // The step has the transfer for the session's own group already.
    let is_own = |group: &&LedGroup| view.name.rsplit(':').next() == Some(&group.name);
    let others: Vec<_> = led.iter().filter(|group| !is_own(group)).collect();
    let (group, successor) = others.iter().find_map(|group| {
        let mut successors = group.successors.iter().filter_map(|id| list.same_member_in(view, *id));
        Some((group, successors.find(|id| !slow.contains(id))?))
    })?;
    let transfer = Evidence::of(view).procedure(Repair::MoveLeader, successor)?.command?;
    let names: Vec<_> = others.iter().map(|group| group.name.clone()).collect();
    let step =
        NextStep::new(format!("Move the leadership of {} away from {member}, one at a time", describe_groups(&names)));
    Some(NextStep { command: argument(&group.name).map(|name| format!("{transfer} --group {name}")), ..step })
}

/// Adds what only the session knows about the pods of the servers that do not respond.
fn add_pods(finding: &mut Finding, view: &ClusterView) {
    for id in finding.members() {
        let Some(member) = view.node(id).filter(|member| member.failure().is_some()) else { continue };
        finding.add_evidence(member.pod().map(|pod| pod.summary.clone()));
        if finding.kind == Kind::Unreachable
            && let Some(step) = pod_step(member)
        {
            finding.next_step = step;
        }
    }
}

/// The survey numbers the members by itself. Returns the finding with the session's numbers.
fn with_session_ids(mut finding: Finding, list: &GroupList, view: &ClusterView) -> Finding {
    let translate = |id: &mut NodeId| *id = list.same_member_in(view, *id).unwrap_or(*id);
    for subject in &mut finding.subjects {
        match subject {
            Subject::Member(node) => translate(node),
            Subject::Link { from, to } => [from, to].into_iter().for_each(translate),
            Subject::Cluster | Subject::Endpoint(_) => {}
        }
    }
    finding.problems.iter_mut().for_each(|(node, _)| translate(node));
    finding
}

/// What only one server holds is in no Raft group, so the survey cannot see that it is offline.
fn unreplicated(found: &[Finding], list: &GroupList) -> Option<Finding> {
    let mut servers: Vec<_> = found.iter().filter(|it| it.kind.is(Trait::Offline)).flat_map(Finding::members).collect();
    servers.sort_unstable();
    servers.dedup();
    let subject = Subject::Member(*servers.first()?);
    let words = list.unreplicated()?;
    let text =
        format!("any {} on {} are offline, and cannot be listed from here", words.what, format_node_ids(&servers));
    Some(Finding::new(Kind::Unreplicated, subject, text, NextStep::new(words.step)).with_severity(Severity::Note))
}
