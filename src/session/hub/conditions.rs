//! Evaluates the conditions of the `wait` operation.
//!
//! Only reports made after the wait began can satisfy a condition.

use std::time::Duration;

use tokio::time::Instant;

use super::availability;
use crate::model::topology::Topology;
use crate::model::{
    Answer, ClusterView, Condition, Hosting, NodeView, OperationId, RefusalCode, Refused, RunState, SessionMode,
    message,
};
use crate::raft::{NodeId, format_node_ids};
use crate::session::analysis;
use crate::util::units::or_dash;

pub(super) struct Wait {
    pub(super) id: OperationId,
    pub(super) condition: Condition,
    pub(super) started: Instant,
    pub(super) timeout: Duration,
}

/// Removes the waits that have succeeded or failed, and returns their answers. `fresh` returns
/// whether a node has reported since a given time.
pub(super) fn resolve(
    waits: &mut Vec<Wait>,
    view: &ClusterView,
    now: Instant,
    fresh: impl Fn(NodeId, Instant) -> bool,
) -> Vec<(OperationId, Answer)> {
    let mut settled = Vec::new();
    waits.retain(|wait| {
        let answer = match evaluate(wait, view, now, &fresh) {
            Ok(text) => Answer::Done(text),
            Err(reason) if now.saturating_duration_since(wait.started) >= wait.timeout => {
                timed_out(wait.timeout, &reason)
            }
            // New reports may show that the condition can no longer be met.
            Err(_) => match impossible(wait.condition, view).or_else(|| entry_unreachable(wait, view, &fresh)) {
                Some(refused) => refused.into(),
                None => return true,
            },
        };
        settled.push((wait.id, answer));
        false
    });
    settled
}

/// Returns the answer to a wait whose time is up.
pub(crate) fn timed_out(timeout: Duration, reason: &str) -> Answer {
    Answer::TimedOut { message: format!("condition not met within {} s: {reason}", timeout.as_secs_f32()).into() }
}

/// Returns an error if the condition cannot be met by waiting alone.
pub(super) fn impossible(condition: Condition, view: &ClusterView) -> Option<Refused> {
    let is_member = |node: NodeId| {
        let ids = || format_node_ids(view.nodes.iter().map(|node| &node.id));
        let reason = || format!("there is no {node}; members are {}", ids());
        // While the member list is still empty, any node might be a member.
        (!view.nodes.is_empty() && view.node(node).is_none()).then(|| Refused::new(RefusalCode::UnknownNode, reason()))
    };
    match condition {
        Condition::Leader | Condition::Converged | Condition::Healthy { .. } => availability::cannot_lead(view)
            .map(|reason| Refused::new(RefusalCode::NoLeader, format!("the condition cannot be met: {reason}"))),
        Condition::Applied { node, index } => is_member(node).or_else(|| {
            // Someone else may restart a remote node, so waiting for it can still succeed. Fail
            // early only in a cluster that the console started.
            let is_local = view.session.mode == SessionMode::Owner;
            let has = view.node(node).and_then(|node| node.applied);
            let stands = view.stopped && has < Some(index);
            let stopped = || stands.then(|| "the cluster's clock is stopped: resume it first".into());
            let gone = availability::is_gone(view, node).or_else(stopped).filter(|_| is_local)?;
            Some(Refused::new(RefusalCode::NotRunning, message!["the condition cannot be met: ", gone]))
        }),
        Condition::Down(node) => is_member(node),
    }
}

/// Returns an error if no node has the entry that `wait` is waiting for, and no leader can be
/// elected to write it. Returns `None` until all running nodes have sent fresh reports.
fn entry_unreachable(wait: &Wait, view: &ClusterView, fresh: &impl Fn(NodeId, Instant) -> bool) -> Option<Refused> {
    let Condition::Applied { index, .. } = wait.condition else { return None };
    let reports = fresh_reports(wait, view, fresh).ok()?;
    let has = |node: &&NodeView| node.last.is_none_or(|last| last.index >= index);
    let reason = availability::cannot_lead(view).filter(|_| !reports.iter().any(has))?;
    Some(Refused::new(
        RefusalCode::NoLeader,
        format!("the condition cannot be met: no node has entry {index}, and {reason}"),
    ))
}

/// Returns the reports of all running nodes. Fails if a node has not reported since `wait` started.
fn fresh_reports<'a>(
    wait: &Wait,
    view: &'a ClusterView,
    fresh: &impl Fn(NodeId, Instant) -> bool,
) -> Result<Vec<&'a NodeView>, String> {
    let mut reports = Vec::new();
    for node in &view.nodes {
        match node.run_state {
            RunState::Running if fresh(node.id, wait.started) => reports.push(node),
            RunState::Running | RunState::Starting | RunState::Connecting => {
                return Err(format!("{} has not sent a new report yet", node.id));
            }
            RunState::Paused
            | RunState::Sealed
            | RunState::Crashed { .. }
            | RunState::Stopped
            | RunState::Halted { .. }
            | RunState::Unreachable { .. } => {}
        }
    }
    Ok(reports)
}

fn evaluate(
    wait: &Wait,
    view: &ClusterView,
    now: Instant,
    fresh: &impl Fn(NodeId, Instant) -> bool,
) -> Result<String, String> {
    match wait.condition {
        Condition::Leader => {
            // Fresh reports from a majority are enough, so an unresponsive node does not delay the
            // wait.
            let has_fresh_report =
                |node: &&NodeView| node.run_state == RunState::Running && fresh(node.id, wait.started);
            let leader = working_leader(view, &view.nodes.iter().filter(has_fresh_report).collect::<Vec<_>>())?;
            Ok(format!("{} leads term {}", leader.id, or_dash(leader.term)))
        }
        Condition::Converged => {
            let reports = fresh_reports(wait, view, fresh)?;
            let leader = working_leader(view, &reports)?;
            let last = leader.last;
            let end = last.map(|last| last.index).or(leader.commit);
            let digest = |node: &NodeView| node.status().map(|status| status.digest);
            for node in &reports {
                if end.is_none()
                    || node.last.is_some_and(|its| Some(its) != last)
                    || node.commit != end
                    || node.applied != end
                {
                    let id = node.id;
                    let at = or_dash(node.last);
                    let applied = or_dash(node.applied);
                    return Err(format!("{id} is at {at}, applied {applied}; the leader is at {}", or_dash(last)));
                }
                if node.is_quarantined() {
                    return Err(format!("{} is in quarantine", node.id));
                }
                if digest(node) != digest(leader) {
                    return Err(format!("{} has a different state than the leader", node.id));
                }
            }
            let state = digest(leader).map_or_else(String::new, |digest| format!(" with state {digest}"));
            let of_all =
                if reports.len() < view.nodes.len() { format!(" of {}", view.nodes.len()) } else { String::new() };
            Ok(format!("{}{of_all} nodes are at {}{state}", reports.len(), or_dash(last)))
        }
        Condition::Healthy { voters } => {
            let since = view.pace.to_cluster(now.saturating_duration_since(wait.started));
            let text = analysis::health(view, voters, since)?;

            // Nodes in this process have no connection whose age would date their reports.
            if view.session.hosting != Hosting::Attached {
                fresh_reports(wait, view, fresh)?;
            }
            Ok(text)
        }
        Condition::Applied { node, index } => {
            let reports = fresh_reports(wait, view, fresh)?;
            let applied = reports.iter().find(|report| report.id == node).and_then(|report| report.applied);
            match applied {
                Some(applied) if applied >= index => Ok(format!("{node} has applied {applied}")),
                Some(applied) => Err(format!("{node} has applied {applied}")),
                None => Err(format!("{node} is not running")),
            }
        }
        Condition::Down(node) => match view.node(node).map(|node| &node.run_state) {
            Some(RunState::Crashed { .. } | RunState::Stopped) => Ok(format!("{node} is down")),
            Some(RunState::Halted { reason, .. }) => Ok(format!("{node} halted: {reason}")),
            Some(
                RunState::Running | RunState::Starting | RunState::Connecting | RunState::Paused | RunState::Sealed,
            ) => Err(format!("{node} is running")),
            Some(RunState::Unreachable { reason, .. }) => {
                Err(format!("it is unknown whether {node} is running: {reason}"))
            }
            None => Err(format!("there is no {node}")),
        },
    }
}

/// Returns the leader if a majority follows it over links that work in both directions.
fn working_leader<'a>(view: &ClusterView, reports: &[&'a NodeView]) -> Result<&'a NodeView, String> {
    let leaders = reports.iter().copied().filter(|report| report.is_leader());
    let Some(leader) = leaders.max_by_key(|report| report.term) else {
        return Err(match view.refusing_node() {
            Some(node) => format!("no leader is known, and {node} refuses the connection"),
            None => "there is no leader".into(),
        });
    };
    let reaches = |node: NodeId| Topology::of(view).are_connected(leader.id, node);
    let follows =
        |report: &&&NodeView| report.leader == Some(leader.id) && report.term == leader.term && reaches(report.id);
    let have = reports.iter().filter(follows).count();
    if have < view.quorum() {
        return Err(format!("{} leads, but only {have} of {} follow it", leader.id, view.nodes.len()));
    }
    Ok(leader)
}
