//! Finds data at risk: violations of Raft's safety, different data, and second clusters.

use crate::diagnosis::evidence::Evidence;
use crate::diagnosis::finding::{Finding, Severity, Subject};
use crate::diagnosis::kind::Kind;
use crate::diagnosis::reasons::integrity::{SPLIT_STEP, endpoints_disagree};
use crate::diagnosis::reasons::next_step::NextStep;
use crate::model::timing::SECOND_LOOK;
use crate::model::{AlarmKind, ClusterView, SafetyVerdict};
use crate::util::units::counted;

const OVERWRITTEN_STEP: &str = "stop the clients, and copy the data directories of all members before you restart any. \
    If a server with an empty data directory has bootstrapped itself and taken over, restore a backup. To find out, ";

pub(super) fn safety(evidence: &Evidence<'_>) -> Vec<Finding> {
    let view = evidence.view;
    let verdict = view.safety.verdict();
    let SafetyVerdict::Violated { node, .. } = &verdict else { return Vec::new() };
    let kind = if view.data_alarm().is_some() { Kind::Diverged } else { Kind::Safety };
    let step = evidence.data_step().unwrap_or_else(|| {
        NextStep::new("stop the clients, and copy the data directories and logs of all members before you change any")
    });
    let subject = node.map_or(Subject::Cluster, Subject::Member);
    let mut finding = Finding::new(kind, subject, format!("safety {verdict}"), step).with_severity(Severity::Critical);
    finding.alarm = view.data_alarm().cloned();
    let others = view.alarms.iter().filter(|alarm| Some(*alarm) != view.data_alarm());
    let differences = others.filter(|alarm| matches!(alarm.kind, AlarmKind::Diverged { .. }));
    vec![finding.with_evidence(differences.map(|alarm| alarm.text.clone()))]
}

/// Finds the members that have lost committed entries. That is critical unless the leader has them.
///
/// A server reads its two indices one after the other, so a second look must confirm this.
pub(super) fn lost_entries(evidence: &Evidence<'_>) -> Vec<Finding> {
    let mut found = Vec::new();
    for node in &evidence.view.nodes {
        let Some((last, commit)) = evidence.lost_entries(node) else { continue };
        let id = node.id;
        let text = format!("{id} has lost committed entries: its log ends at {last}, but it had committed {commit}");
        let leader_last = evidence.leader().and_then(|leader| leader.last);
        let (severity, step) = if leader_last.is_some_and(|last| last.index >= commit) {
            (
                Severity::Warning,
                format!("restart no other member until {id} has them from the leader again. Meanwhile, "),
            )
        } else {
            (Severity::Critical, OVERWRITTEN_STEP.to_owned())
        };
        let finding = Finding::new(Kind::LostEntries, Subject::Member(id), text, evidence.logs_step(id).after(&step));
        found.push(finding.with_severity(severity).confirmed_after(SECOND_LOOK));
    }
    found
}

/// Returns the texts of the alarms of one kind.
fn alarm_texts<'a>(view: &'a ClusterView, kind: &'a AlarmKind) -> impl Iterator<Item = String> + 'a {
    view.alarms.iter().filter(move |alarm| alarm.kind == *kind).map(|alarm| alarm.text.clone())
}

/// Finds the members whose clients may have reached a different cluster.
pub(super) fn other_clusters(evidence: &Evidence<'_>) -> Vec<Finding> {
    let mut found = Vec::new();
    for node in &evidence.view.nodes {
        let id = node.id;
        let text = if evidence.is_in_other_cluster(id) {
            format!("another cluster responds at the address of {id}")
        } else if evidence.has_formed_second_cluster(node) {
            format!("{id} may have acknowledged writes in a second cluster")
        } else {
            continue;
        };
        let step = evidence.second_cluster_step(node).unwrap_or_else(|| {
            NextStep::new(format!(
                "stop {id}, and keep its data directory, which may hold writes of the second cluster"
            ))
        });
        let finding = Finding::new(Kind::OtherCluster, Subject::Member(id), text, step);
        let alarms = evidence.alarms_about(id, |kind| matches!(kind, AlarmKind::OtherCluster { .. }));
        found.push(finding.with_severity(Severity::Critical).with_evidence(alarms));
    }
    found
}

/// Reports endpoints that belong to another cluster. That is critical if members are missing too.
pub(super) fn split(evidence: &Evidence<'_>) -> Vec<Finding> {
    let view = evidence.view;
    if !endpoints_disagree(view) {
        return Vec::new();
    }
    let members = view.nodes.len();
    let (text, severity) = match view.limits.members {
        Some(expected) if (members as u64) < expected && view.knows_voters() => {
            let members = counted(members, "member", "members");
            let text = format!("the endpoints may belong to different clusters ({members}, {expected} expected)");
            (text + ", so the cluster may have split", Severity::Critical)
        }
        _ => ("the endpoints may belong to different clusters".to_owned(), Severity::Warning),
    };
    let finding = Finding::new(Kind::Split, Subject::Cluster, text, NextStep::new(SPLIT_STEP)).with_severity(severity);
    vec![finding.with_evidence(alarm_texts(view, &AlarmKind::OtherCluster { is_member: false }))]
}
