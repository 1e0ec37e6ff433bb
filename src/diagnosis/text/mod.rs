//! Formats cluster summaries, diagnoses and forecasts as text.

pub(super) mod forecast;
pub(super) mod gate;
pub(super) mod reason;

use super::diagnose::{Diagnosis, diagnose};
use super::evidence::{Evidence, count_up};
use super::verdict::verdict;
use crate::model::narrate::describe_leader;
use crate::model::{ClusterView, Feature, SafetyVerdict};
use crate::util::units::{counted, or_dash};

/// What a statement about a majority adds if it rests on links that nothing shows.
pub(super) const ASSUMED_LINKS: &str = "this assumes that the followers reach each other, which was not measured";

/// Formats the membership, such as `3 voters` or `2 voters and 1 learner`.
pub(crate) fn describe_membership(view: &ClusterView) -> String {
    let voters = counted(view.members.voters().len(), "voter", "voters");
    match view.members.learners().len() {
        0 => voters,
        learners => format!("{voters} and {}", counted(learners, "learner", "learners")),
    }
}

/// Summarizes the leader, the number of nodes that are up and the write status in one line.
#[must_use]
pub fn summary(view: &ClusterView) -> String {
    summary_with(view, &describe_writes(view))
}

/// Like [`summary`], with other words for the write status.
pub(super) fn summary_with(view: &ClusterView, writes: &str) -> String {
    let evidence = Evidence::of(view);
    let count = match count_up(view) {
        Some(up) if view.may_have_unknown_members() => format!("{up} up of an unknown number of nodes"),
        Some(up) => format!("{up} of {} nodes up", view.nodes.len()),
        None if evidence.is_known() => {
            format!("the state of {} is unknown", crate::raft::format_node_ids(&evidence.unknown_members()))
        }
        None => return writes.to_owned(),
    };
    let leads = match evidence.leader() {
        Some(leader) if view.running_count() == 0 => format!("{} led at its last report", leader.id),
        Some(_) | None => describe_leader(view),
    };
    format!("{leads}, {count}, {writes}")
}

/// Says who leads and how many members are up and may fail, as far as that is known.
pub(crate) fn standing(view: &ClusterView) -> String {
    let mut parts = vec![view.leader().map_or_else(|| describe_leader(view), |leader| format!("{} leads", leader.id))];
    if let Some(up) = Evidence::of(view).count_known_up() {
        parts.push(format!("{up} of {} up", view.nodes.len()));
    }
    if verdict(view).is_healthy() {
        match super::tolerated_failures(view) {
            Some(0) => parts.push("none may fail".to_owned()),
            Some(spare) => parts.push(format!("{spare} may fail")),
            None if view.knows_voters() => parts.push("unknown how many may fail".to_owned()),
            None => {}
        }
    }
    parts.join(", ")
}

/// Returns a suffix for `safety ok` that says what was checked on a polled cluster. The suffix is
/// empty for native nodes, where all rules are checked.
pub(crate) fn safety_scope(view: &ClusterView) -> String {
    let is_partial = view.lacks(Feature::Entries) && view.safety.verdict() == SafetyVerdict::Ok;
    if is_partial { " (terms and indices, not data)".to_owned() } else { String::new() }
}

/// Summarizes the cluster without volatile values such as ages, rates and write activity.
pub(crate) fn stable_summary(view: &ClusterView) -> String {
    let Diagnosis { verdict, reason, .. } = diagnose(view, None);
    let (status, reason) = if verdict.is_healthy() { ("good", "") } else { (verdict.name(), reason.name()) };
    let mut summary = format!("{}, {} up, {status} {reason}", describe_leader(view), or_dash(count_up(view)));
    // A lockout changes the cause of "no node reports", but not the name of that reason.
    if let Some(lockout) = &view.session.lockout {
        summary.push(' ');
        summary += lockout.code.name();
    }
    summary
}

/// Formats the write status with its reason, such as `writes stalled for 4.2s: …`.
#[must_use]
pub fn describe_writes(view: &ClusterView) -> String {
    let verdict = verdict(view);
    if verdict.is_healthy() {
        return format!("writes {verdict}");
    }
    format!("writes {verdict}: {}", diagnose(view, None).message())
}
