//! Infers the state of members that this console cannot query. An unreachable member may still be
//! up.

use super::evidence::{Evidence, Presence};
use super::reason::Hold;
use crate::model::{ClusterView, ConnectFailure, NodeView, PeerContact};
use crate::raft::{NodeId, format_node_ids};

pub(super) fn is_lost_by_peers(node: &NodeView) -> bool {
    node.indirect().peers == Some(PeerContact::Lost)
}

/// Whether a peer reports contact with a member. If the console normally reaches the member, the
/// contact must be less than `lost_us` old.
pub(super) fn is_confirmed_by_peers(node: &NodeView, lost_us: u64) -> bool {
    let evidence = node.indirect();
    match evidence.peers {
        Some(PeerContact::Within(us)) => evidence.is_out_of_reach || is_rejected(node) || us < lost_us,
        Some(PeerContact::Connected) => evidence.is_out_of_reach || is_rejected(node),
        Some(PeerContact::Pending | PeerContact::Lost) | None => false,
    }
}

/// Whether a member responds, but TLS or the credentials fail.
fn is_rejected(node: &NodeView) -> bool {
    matches!(node.failure(), Some(ConnectFailure::Tls | ConnectFailure::Denied))
}

/// Classifies an unreachable member by its connection error or by its peers' reports.
pub(super) fn unreachable_problem(node: &NodeView, silent_us: Option<u64>) -> Option<Hold> {
    match node.failure() {
        Some(ConnectFailure::Reported(cause)) => Some(Hold::Reported(cause)),
        Some(failure) => Some(Hold::Unreachable { failure, silent_us }),
        None => is_lost_by_peers(node).then_some(Hold::Lost),
    }
}

impl Evidence<'_> {
    /// Whether the reports of a polled cluster are inconsistent: it has a leader, but no majority
    /// is up.
    pub(super) fn leads_without_majority(&self) -> bool {
        let is_up = |voter| self.view.node(voter).is_some_and(|node| self.presence(node) == Presence::Up);
        self.view.is_polled()
            && self.view.knows_voters()
            && self.commit_source().is_some()
            && !self.view.members.is_majority(is_up)
    }

    /// Whether it is unknown if a polled member is up or down.
    pub(super) fn is_state_unknown(&self, node: &NodeView) -> bool {
        node.label.is_some()
            && self.presence(node) == Presence::Unheard
            && !is_lost_by_peers(node)
            && !matches!(node.failure(), Some(ConnectFailure::Reported(_)))
            && (node.indirect().is_out_of_reach || is_rejected(node) || self.leads_without_majority())
    }

    pub(super) fn unknown_members(&self) -> Vec<NodeId> {
        self.view.nodes.iter().filter(|node| self.is_state_unknown(node)).map(|node| node.id).collect()
    }
}

/// Whether a member is up according to its peers, and this console was not expected to reach it.
#[must_use]
pub fn is_up_by_peers(view: &ClusterView, node: &NodeView) -> bool {
    node.indirect().is_out_of_reach && Evidence::of(view).presence(node) == Presence::Up
}

/// A note that names the members which were not checked directly.
pub(super) fn indirect_evidence_note(view: &ClusterView) -> Option<String> {
    let nodes: Vec<_> = view.nodes.iter().filter(|node| is_up_by_peers(view, node)).map(|node| node.id).collect();
    (!nodes.is_empty())
        .then(|| format!("only the other members confirm {}, which this console cannot ask", format_node_ids(&nodes)))
}
