//! Finds the members that do not take part in Raft as they should.

use super::problems::finding;
use crate::diagnosis::evidence::{Evidence, is_up_by_peers};
use crate::diagnosis::finding::{Finding, Severity, Subject};
use crate::diagnosis::kind::{Kind, Resource};
use crate::diagnosis::maintenance::time_unseen;
use crate::diagnosis::reasons::next_step::NextStep;
use crate::diagnosis::reasons::reason::NodeProblem;
use crate::model::timing::{FINDING_LEADER, SECOND_LOOK};
use crate::model::topology::Presence;
use crate::model::{Bounds, Cause, ConnectFailure, NodeView, RunState};
use crate::util::time::ClusterDuration;
use crate::util::units::age;

/// The least time that a member gets to learn of a new leader.
const NEW_LEADER_WAIT: ClusterDuration = ClusterDuration::from_secs(1);

pub(super) fn problems(evidence: &Evidence<'_>) -> Vec<Finding> {
    let mut problems = evidence.raft_problems();
    for node in &evidence.view.nodes {
        if !evidence.is_in_other_cluster(node.id) {
            problems.extend(own_problem(evidence, node).map(|problem| (node.id, problem)));
            // A quarantine outlasts the member's other problems, so none of them may hide it.
            if node.is_running() && node.is_quarantined() {
                problems.push((node.id, NodeProblem::Quarantined));
            }
        }
    }
    problems.extend(evidence.reported_problems(|_| true));
    // The rules about integrity report these.
    problems.retain(|(_, problem)| !matches!(problem, NodeProblem::Diverged | NodeProblem::OtherCluster));
    problems.iter().map(|(node, problem)| finding(evidence, *node, problem)).collect()
}

/// A replica that is stopped for a reason of its own sends nothing, but its links are not at fault.
pub(super) fn problems_of_replicas(evidence: &Evidence<'_>) -> Vec<Finding> {
    let disabled = evidence.reported_problems(Cause::can_disable);
    let mut found = problems(evidence);
    found.retain(|finding| {
        finding.resource != Some(Resource::Network)
            || disabled.iter().all(|(node, _)| !finding.members().contains(node))
    });
    found
}

/// Returns a problem that also shows on a learner, or without a leader.
fn own_problem(evidence: &Evidence<'_>, node: &NodeView) -> Option<NodeProblem> {
    if let Some(problem) = evidence.presence_problem(node) {
        return Some(problem);
    }
    if let Presence::Silent { .. } = evidence.presence(node) {
        return evidence.replication_problem(evidence.leader()?, node.id, None);
    }
    if evidence.has_stuck_disk(node) {
        return evidence.blocked_disk_problem(node);
    }
    matches!(node.run_state, RunState::Starting | RunState::Connecting).then_some(NodeProblem::Starting)
}

/// Finds the members that are in contact with their peers, but not with this console.
pub(super) fn hidden_from_console(evidence: &Evidence<'_>) -> Vec<Finding> {
    let mut found = Vec::new();
    for node in &evidence.view.nodes {
        let RunState::Unreachable { reason, .. } = &node.run_state else { continue };
        let is_expected = !is_up_by_peers(evidence.view, node) && node.failure() != Some(ConnectFailure::Route);
        let runs = match evidence.presence(node) {
            Presence::Up => true,
            Presence::Silent { .. } => evidence.is_heard_only_by_followers(node),
            _ => false,
        };
        if is_expected && runs && !evidence.is_in_other_cluster(node.id) {
            let text = format!("this console cannot reach {}: {reason}", node.id);
            let finding = Finding::new(Kind::OnlyHere, Subject::Member(node.id), text, evidence.reconnect_step(node));
            found.push(finding.with_evidence(node.pod().map(|pod| pod.summary.clone())));
        }
    }
    found
}

/// Finds the running members that do not follow the newest leader. They add no fault tolerance.
pub(super) fn leaders(evidence: &Evidence<'_>) -> Vec<Finding> {
    let Some(leader) = evidence.view.leader() else { return Vec::new() };
    let mut found = Vec::new();
    for node in &evidence.view.nodes {
        let id = node.id;
        if id == leader.id || !node.is_running() {
            continue;
        }
        let step = || evidence.peer_logs_step(id).after("send clients to the other members, and ");
        let is_same_term = node.term.zip(leader.term).is_none_or(|(one, other)| one == other);
        let is_following = node.leader == Some(leader.id) && is_same_term;
        if node.is_leader() {
            let text = match node.term {
                Some(term) => format!("{id} still acts as the leader of term {term}, and cannot commit"),
                None => format!("{id} still acts as a leader, and cannot commit"),
            };
            // Polled members are read one after the other, so both can appear to lead.
            let wait = if node.vitals.polling.is_some() { SECOND_LOOK } else { ClusterDuration::ZERO };
            let finding = Finding::new(Kind::StaleLeader, Subject::Member(id), text, step());
            found.push(finding.confirmed_after(wait));
        } else if !node.is_stale()
            && node.vitals.since_leader.is_some()
            && !evidence.is_copying_from_leader(node)
            && !is_following
        {
            let text = match node.leader {
                Some(other) if is_same_term => format!("{id} follows {other}"),
                _ => format!("{id} follows no leader"),
            };
            // A member that says why it cannot take part will find no leader, however long it gets.
            let wait = if evidence.disabling_cause(id).is_some() {
                SECOND_LOOK
            } else {
                NEW_LEADER_WAIT.max(evidence.timeouts(FINDING_LEADER))
            };
            let finding = Finding::new(Kind::NoLeader, Subject::Member(id), text, step());
            found.push(finding.confirmed_after(wait));
        }
    }
    found
}

fn exceeded<T: Copy + Ord>(bounds: Bounds<T>, value: T) -> Option<Severity> {
    if bounds.critical.is_some_and(|limit| value > limit) {
        Some(Severity::Critical)
    } else if bounds.warning.is_some_and(|limit| value > limit) {
        Some(Severity::Warning)
    } else {
        None
    }
}

/// Compares each member's lag with the user's thresholds.
pub(super) fn lag(evidence: &Evidence<'_>) -> Vec<Finding> {
    let view = evidence.view;
    let mut found = Vec::new();
    if !view.limits.lag.is_given() {
        return found;
    }
    for node in view.nodes.iter().filter(|node| node.is_running()) {
        let id = node.id;
        if let Some(lag) = view.lag(node) {
            let Some(severity) = exceeded(view.limits.lag, lag) else { continue };
            let step = NextStep::new(format!("check the disk and the load of {id}, and its network to the leader"));
            let finding = Finding::new(Kind::Lag, Subject::Member(id), format!("{id} lags {lag} entries"), step);
            found.push(finding.with_severity(severity));
        } else if view.leader().is_some() {
            let step = NextStep::new(format!("enable the API calls of {id} that return no data; `status` lists them"));
            found.push(Finding::new(Kind::Lag, Subject::Member(id), format!("the lag of {id} is unknown"), step));
        }
    }
    found
}

/// Compares the time since each member was last heard from with the user's thresholds.
pub(super) fn last_seen(evidence: &Evidence<'_>) -> Vec<Finding> {
    let mut found = Vec::new();
    for node in &evidence.view.nodes {
        let Some(unseen) = time_unseen(evidence.view, node) else { continue };
        let Some(severity) = exceeded(evidence.view.limits.seen, unseen) else { continue };
        let id = node.id;
        let step = NextStep::new(format!("check that {id} is running, and that the leader and this console reach it"));
        let text = format!("{id} was last seen {} ago", age(unseen));
        found.push(Finding::new(Kind::LastSeen, Subject::Member(id), text, step).with_severity(severity));
    }
    found
}
