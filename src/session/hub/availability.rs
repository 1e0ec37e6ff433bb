//! Detects when waiting for a leader or a node is futile until the user intervenes.
//!
//! These checks use only the reported state of the cluster, and ignore pending operations.

use std::time::Duration;

use crate::model::topology::Topology;
use crate::model::topology::quorum::Ability;
use crate::model::{
    Advice, AlarmKind, ClusterView, ConnectFailure, Message, RefusalCode, Refused, RunState, SessionMode, message,
};
use crate::raft::{NodeId, format_node_ids};

/// Clients stop waiting for a node that has been unreachable for this long.
const GONE_AFTER: Duration = Duration::from_secs(1);

/// Returns the reason why no leader can be elected until the user restarts a node, heals the
/// network or resumes the clock. Always returns `None` for a remote cluster, which others may
/// repair.
#[must_use]
pub(super) fn cannot_lead(view: &ClusterView) -> Option<String> {
    if view.session.mode != SessionMode::Owner {
        return None;
    }
    if view.stopped {
        return Some("the cluster's clock is stopped: resume it first".into());
    }
    let mut up = Vec::new();
    let mut down = Vec::new();
    let mut paused = Vec::new();
    for node in view.nodes.iter().filter(|node| view.members.is_voter(node.id)) {
        match &node.run_state {
            state if is_down(state) => down.push(node.id),
            RunState::Paused => paused.push(node.id),
            _ => up.push(node.id),
        }
    }
    let all = view.members.voters().len();
    let quorum = view.quorum();
    if !view.members.is_majority(|voter| up.contains(&voter)) {
        let are = |nodes: &[NodeId], text: &str| {
            let are = if let [_] = nodes { "is" } else { "are" };
            (!nodes.is_empty()).then(|| format!("{} {are} {text}, ", format_node_ids(nodes)))
        };
        let reason = [are(&down, "down"), are(&paused, "frozen")].into_iter().flatten().collect::<String>();
        let first = if down.is_empty() { "thaw" } else { "restart" };
        return Some(format!("{reason}and a majority of {all} is {quorum}: {first} first"));
    }
    let is_divided = Topology::of(view).quorum().could_lead(Ability::Hindered).is_empty();
    let has_cuts = view.links.iter().any(|link| link.rule.stops_all());
    (is_divided && has_cuts).then(|| format!("no node reaches a majority, which is {quorum} of {all}: heal first"))
}

/// Returns the reason why a node is unavailable. Returns `None` if the node is up or may respond
/// soon.
#[must_use]
pub(super) fn is_gone(view: &ClusterView, node: NodeId) -> Option<Message> {
    match &view.node(node)?.run_state {
        state if is_down(state) => Some(message!["{node} is down: restart it first"]),
        RunState::Paused => Some(message!["{node} is frozen: thaw it first"]),
        RunState::Unreachable { since, reason } if view.real_now.since(*since) >= GONE_AFTER => {
            Some(message!["{node} cannot be reached: ", reason])
        }
        _ => None,
    }
}

/// Returns how soon a new view is needed, if an unreachable node does not count as gone yet.
pub(super) fn next_gone_in(view: &ClusterView) -> Option<Duration> {
    for node in &view.nodes {
        if matches!(node.run_state, RunState::Unreachable { .. }) && is_gone(view, node.id).is_none() {
            return Some(GONE_AFTER);
        }
    }
    None
}

/// Returns the refusal of the node `via`, or by default the leader, if it has no room for this client.
pub(super) fn is_full(view: &ClusterView, via: Option<NodeId>) -> Option<Message> {
    let node = view.node(via.or_else(|| Some(view.unreachable_leader()?.0))?)?;
    match &node.run_state {
        RunState::Unreachable { reason, .. } if node.failure() == Some(ConnectFailure::FULL) => {
            Some(message![node.id.to_string(), " refuses this client: ", reason])
        }
        _ => None,
    }
}

/// Explains why this client has found no leader, if the view shows more than that there is none.
pub(super) fn obstacle(view: &ClusterView) -> Option<Refused> {
    if let Some(lockout) = &view.session.lockout {
        return Some(lockout.refusal());
    }
    let leader = view.unreachable_leader().map(|(leader, _)| leader);
    for node in view.nodes.iter().filter(|node| leader.is_none_or(|leader| leader == node.id)) {
        let (RunState::Unreachable { reason, .. }, Some(connection)) = (&node.run_state, &node.connection) else {
            continue;
        };
        let id = node.id;
        let message = match connection.failure {
            Some(ConnectFailure::Denied) => message!["{id} refuses this client: ", reason],
            Some(ConnectFailure::Tls) => message!["this client cannot connect to {id}: ", reason],
            _ if leader.is_some() && view.session.mode != SessionMode::Owner => message![
                format!("{id} leads, but this machine cannot reach it at {}: ", connection.address),
                reason,
                ". Every node must be reachable, directly or through a proxy (docs/guide/connecting.md)"
            ],
            _ => continue,
        };
        return Some(Refused::new(RefusalCode::Unreachable, message));
    }
    view.alarms.iter().find_map(|alarm| {
        let cause = match &alarm.kind {
            AlarmKind::Meeting { absent } => {
                format!("the new founder {} waits for {}", alarm.about, format_node_ids(absent))
            }
            AlarmKind::Superseded { address } => {
                format!("the cluster was restored or recovered as the one at {address}")
            }
            AlarmKind::DataDirectory => format!("peers refuse the data directory of {}", alarm.about),
            AlarmKind::Duplicate => format!("two processes are running as {}", alarm.about),
            AlarmKind::OtherCluster { is_member: true } => {
                format!("another cluster answers at the address of {}", alarm.about)
            }
            _ => return None,
        };
        Some(Refused::new(
            RefusalCode::NoLeader,
            message!["no leader was found, and {cause}; ", Advice::AskWhy, " for details"],
        ))
    })
}

pub(super) const fn is_down(state: &RunState) -> bool {
    matches!(state, RunState::Crashed { .. } | RunState::Halted { .. })
}
