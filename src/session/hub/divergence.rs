//! Detects diverged data by comparing the revisions that the members of an external engine report.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::model::{Alarm, AlarmKind, ClusterView, SafetyVerdict};
use crate::raft::NodeId;
use crate::safety::live::SafetyRule;
use crate::safety::revisions::{RevisionSample, outliers};
use crate::session::member::MemberState;

/// Returns the newest pair of revision samples, one from each member, that satisfies `test`.
fn find_pair(
    one: &MemberState,
    other: &MemberState,
    test: fn(RevisionSample, RevisionSample) -> bool,
) -> Option<(RevisionSample, RevisionSample)> {
    one.revisions.iter().find_map(|ours| Some((*ours, *other.revisions.iter().find(|theirs| test(*ours, **theirs))?)))
}

pub(super) fn alarms(states: &[Arc<MemberState>], voters: &[NodeId]) -> Vec<Alarm> {
    let mut evidence = BTreeMap::new();
    for one in states {
        for other in states.iter().filter(|other| other.id != one.id) {
            if let Some((ours, theirs)) = find_pair(one, other, RevisionSample::contradicts) {
                evidence.insert((one.id, other.id), format!("{} has {ours}, but {} has {theirs}", one.id, other.id));
            }
        }
    }
    let Some(found) = outliers(&evidence.keys().copied().collect(), voters) else {
        let unresolved = evidence.pop_first().map(|((node, _), example)| {
            let text = format!("the members hold different data, and no majority is known to agree ({example})");
            Alarm::of_kind(node, AlarmKind::Diverged { is_outlier: false }, text)
        });
        return Vec::from_iter(unresolved);
    };
    let alarm = |node: &NodeId| {
        let (_, example) = evidence.iter().find(|((one, other), _)| one == node && !found.contains(other))?;
        let text = format!("the data of {node} differs from the majority's ({example})");
        Some(Alarm::of_kind(*node, AlarmKind::Diverged { is_outlier: true }, text))
    };
    found.iter().filter_map(alarm).collect()
}

/// Updates the verdict of the "equal states" safety rule. Unlike other violations, a divergence is
/// cleared when the diverged member is replaced.
pub(super) fn update_safety(view: &mut ClusterView, states: &[Arc<MemberState>]) {
    let verdict = if let Some(alarm) = view.data_alarm() {
        let node = (alarm.kind == AlarmKind::Diverged { is_outlier: true }).then_some(alarm.about);
        SafetyVerdict::Violated { evidence: alarm.text.clone(), node, at: alarm.since }
    } else if states.iter().any(|state| !state.revisions.is_empty()) {
        let all_agree_with = |one: &Arc<MemberState>| {
            states.iter().all(|other| find_pair(one, other, RevisionSample::confirms).is_some())
        };
        let are_equal = states.len() == view.nodes.len() && states.iter().any(all_agree_with);
        let reason =
            if are_equal { "revisions are equal, which does not prove equal data" } else { "revisions not compared" };
        SafetyVerdict::Unknown { reason: reason.to_owned() }
    } else {
        return;
    };
    if let Some(line) = view.safety.rules.iter_mut().find(|line| line.rule == SafetyRule::EqualStates) {
        line.verdict = verdict;
    }
}
