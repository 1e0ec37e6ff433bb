//! Collects what needs an operator's attention, from the same findings as `why` and `check`.

use std::sync::Arc;

use super::group_list::{GroupList, GroupState};
use super::{
    Explanation, MaintenanceLimits, NextStep, NodeProblem, Reason, Verdict, broken_links, diagnose_topic, flapping,
    is_electing, maintenance_metrics, mixed_versions, second_clusters, too_few_voters, verdict,
};
use crate::model::{Alarm, AlarmKind, ClusterView, RunState, SafetyVerdict, Topic};
use crate::util::text::{safe, shell_word};

/// What is wrong with a cluster, and what to do about it.
#[derive(Clone, Debug)]
pub(crate) struct Attention {
    /// Whether writes are stalled or data is at risk.
    pub is_critical: bool,
    /// The findings, most important first. There is at least one.
    pub causes: Vec<String>,
    pub explanation: Explanation,
}

/// Returns what needs attention. Returns `None` for a healthy cluster, during a normal election,
/// and before the first reports have arrived.
pub(crate) fn attention(view: &ClusterView, groups: Option<&Result<Arc<GroupList>, String>>) -> Option<Attention> {
    let writes = verdict(view);
    let is_connecting =
        view.nodes.iter().all(|node| matches!(node.run_state, RunState::Connecting | RunState::Starting));
    if is_connecting {
        return None;
    }
    let mut explanation = diagnose_topic(view, Topic::Writes);
    let is_warming_up = view
        .nodes
        .iter()
        .filter(|node| node.is_running())
        .filter_map(|node| node.vitals.polling.as_ref())
        .any(|polling| !polling.is_warm);
    let diagnosis = match &explanation.reason {
        Reason::Healthy { .. } => explanation.reason.problems_text(),
        Reason::NotMeasured if is_warming_up => String::new(),
        _ if is_electing(view) => String::new(),
        reason => reason.to_string(),
    };
    let mut findings = second_clusters(view).into_iter().collect::<Vec<_>>();
    if let violated @ SafetyVerdict::Violated { .. } = view.safety.verdict() {
        findings.push(format!("safety {violated}"));
    }
    let list = groups.and_then(|groups| groups.as_ref().ok());
    let stalled = list.and_then(|list| list.stalled());
    let is_critical = !findings.is_empty() || stalled.is_some() || matches!(writes, Verdict::Stalled { .. });
    let group_causes = list.map(|list| list.causes()).unwrap_or_default();
    let mut in_groups = group_causes.iter().map(|(cause, groups)| format!("{cause} in {groups}"));
    if !is_explained(&explanation) {
        findings.extend(in_groups.next());
    }
    findings.insert(if writes.is_healthy() { findings.len() } else { 0 }, diagnosis);
    findings.extend(stalled);
    findings.extend(cluster_warnings(view));
    findings.extend(maintenance_metrics(view).iter().flat_map(|node| node.warnings(&MaintenanceLimits::default())));
    findings.extend(explanation.reason.problems().is_empty().then(|| broken_links(view)));
    findings.extend(other_alarms(view));

    let mut causes: Vec<String> = Vec::new();
    for finding in findings {
        // The same finding may come with different measurements in parentheses.
        let subject = finding.split(" (").next().unwrap_or_default();
        if !finding.is_empty() && !causes.iter().any(|cause| cause.contains(subject)) {
            causes.push(finding);
        }
    }
    // A member that only this console cannot reach has advice, but is no problem of the cluster.
    if causes.is_empty() && writes.is_healthy() && explanation.next_step.is_some() {
        causes.extend(explanation.evidence.first().cloned());
    }
    if let Some(groups) = groups.filter(|groups| groups.is_ok()) {
        let own_evidence = explanation.evidence.clone();
        add_groups(&mut explanation, view, groups);
        explanation.evidence = own_evidence.into_iter().chain(in_groups).collect();
    }
    if explanation.next_step.is_none() && flapping(view).is_some() {
        explanation.next_step = diagnose_topic(view, Topic::Elections).next_step;
    }
    let settings = super::engine_warnings(view);
    explanation.evidence.retain(|line| !settings.contains(line) && !causes.iter().any(|cause| cause.contains(line)));
    (!causes.is_empty()).then_some(Attention { is_critical, causes, explanation })
}

/// Returns the warnings that concern the cluster as a whole.
pub(crate) fn cluster_warnings(view: &ClusterView) -> impl Iterator<Item = String> {
    let changes = flapping(view).map(|times| format!("the leader changed {times} times in the last minute"));
    [changes, mixed_versions(view), too_few_voters(view)].into_iter().flatten()
}

/// Describes the alarms that no diagnosis or maintenance warning covers.
pub(crate) fn other_alarms(view: &ClusterView) -> Vec<String> {
    let is_uncovered = |alarm: &&Alarm| {
        view.data_alarm() != Some(alarm)
            && !alarm.kind.stops_writes()
            && !matches!(alarm.kind, AlarmKind::Halted { .. } | AlarmKind::CertificateExpiry | AlarmKind::Reported(_))
    };
    view.distinct_alarms().into_iter().filter(is_uncovered).map(|alarm| alarm.prefix() + &safe(&alarm.text)).collect()
}

/// Returns whether a diagnosis has a cause of its own, rather than none or only a symptom.
fn is_explained(explanation: &Explanation) -> bool {
    let is_specific =
        |(_, problem): &(_, NodeProblem)| !matches!(problem, NodeProblem::Reported(cause) if cause.is_secondary());
    explanation.next_step.is_some()
        && (!explanation.reason.is_healthy() || explanation.reason.problems().iter().any(is_specific))
}

/// Adds the problems of all Raft groups to `explanation`. Returns text to prepend to the
/// explanation's message, such as `in GROUP, `.
pub(crate) fn add_groups(
    explanation: &mut Explanation,
    view: &ClusterView,
    list: &Result<Arc<GroupList>, String>,
) -> String {
    let followed = format!("in {}, ", safe(if view.name.is_empty() { "the default group" } else { &view.name }));
    let list = match list {
        Ok(list) => list,
        Err(error) => {
            explanation.evidence.push(format!("cannot read the other groups: {error}"));
            return followed;
        }
    };
    let causes: Vec<_> = list.causes().iter().map(|(cause, groups)| format!("{cause} in {groups}")).collect();
    let is_explained = is_explained(explanation);
    if let Some(worst) = list.groups().first().filter(|group| group.state != GroupState::Ok)
        && (!is_explained
            || (worst.state == GroupState::Critical && explanation.reason.is_healthy() && worst.next_step.is_some()))
    {
        let text = format!("ask about the worst group with --group {}", shell_word(&safe(&worst.name)));
        explanation.next_step = worst.next_step.clone().or(Some(NextStep { text, command: None }));
    }
    let headline = list.stalled().or_else(|| causes.first().filter(|_| !is_explained).cloned());
    explanation.evidence.splice(..0, causes.into_iter().filter(|cause| Some(cause) != headline.as_ref()));
    headline.map(|headline| format!("{headline}; {followed}")).unwrap_or(followed)
}
