//! Detects when waiting for a leader or a node is futile until the user intervenes.
//!
//! These checks use only the reported state of the cluster, and ignore pending operations.

use std::time::Duration;

use crate::model::{AlarmKind, ClusterView, ConnectFailure, RunState, SessionMode};
use crate::raft::{NodeId, format_node_ids};

/// Clients stop waiting for a node that has been unreachable for this many microseconds.
const GONE_AFTER_US: u64 = 1_000_000;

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
    let reaches = |node: NodeId, other: NodeId| up.contains(&other) && view.are_connected(node, other);
    (!up.iter().any(|node| view.members.is_majority(|other| reaches(*node, other))))
        .then(|| format!("no node reaches a majority, which is {quorum} of {all}: heal first"))
}

/// Returns the reason why a node is unavailable. Returns `None` if the node is up or may respond
/// soon.
#[must_use]
pub(super) fn is_gone(view: &ClusterView, node: NodeId) -> Option<String> {
    match &view.node(node)?.run_state {
        state if is_down(state) => Some(format!("{node} is down: restart it first")),
        RunState::Paused => Some(format!("{node} is frozen: thaw it first")),
        RunState::Unreachable { since_us, reason } if view.real_us.saturating_sub(*since_us) >= GONE_AFTER_US => {
            Some(format!("{node} cannot be reached: {reason}"))
        }
        _ => None,
    }
}

/// Returns how soon a new view is needed, if an unreachable node does not count as gone yet.
pub(super) fn next_gone_in(view: &ClusterView) -> Option<Duration> {
    for node in &view.nodes {
        if matches!(node.run_state, RunState::Unreachable { .. }) && is_gone(view, node.id).is_none() {
            return Some(Duration::from_micros(GONE_AFTER_US));
        }
    }
    None
}

/// Returns the refusal of the node `via`, or by default the leader, if it has no room for this client.
pub(super) fn is_full(view: &ClusterView, via: Option<NodeId>) -> Option<String> {
    let node = view.node(via.or_else(|| Some(view.unreachable_leader()?.0))?)?;
    match &node.run_state {
        RunState::Unreachable { reason, .. } if node.failure() == Some(ConnectFailure::FULL) => {
            Some(format!("{} refuses this client: {reason}", node.id))
        }
        _ => None,
    }
}

/// Returns a refusal that may explain why no leader was found. Either a node has refused this
/// client, or a node's data directory was rejected by its peers.
pub(super) fn refusal(view: &ClusterView) -> Option<String> {
    let denied = view.nodes.iter().find_map(|node| match (&node.run_state, node.connection.as_ref()?.failure?) {
        (RunState::Unreachable { reason, .. }, ConnectFailure::Denied) => {
            Some(format!("{} refuses this client: {reason}", node.id))
        }
        _ => None,
    });
    denied.or_else(|| {
        let node = view.alarms.iter().find(|alarm| alarm.kind == AlarmKind::DataDirectory)?.about;
        Some(format!("no leader was found, and peers refuse the data directory of {node}; run `why` for details"))
    })
}

pub(super) const fn is_down(state: &RunState) -> bool {
    matches!(state, RunState::Crashed { .. } | RunState::Halted { .. })
}
