//! The nodes that client requests can be sent to, and which of them leads.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::other_clusters::Witnesses;
use crate::raft::{NodeId, Term};
use crate::session::member::NodeHandle;

/// New requests share one search for the leader for this long. A leader may change while a request
/// travels anyway, and the request is then retried.
const SEARCH_SHARED_FOR: Duration = Duration::from_millis(1);

/// The nodes that are currently connected.
#[derive(Default)]
pub(super) struct Connected {
    pub(super) handles: BTreeMap<NodeId, Arc<dyn NodeHandle>>,
    witnesses: Arc<Witnesses>,
    /// The leader that `witnesses` have last accepted, so that not every search has to ask them.
    accepted: Option<(Term, NodeId)>,
    /// When a new request last searched for the leader.
    searched_at: Option<Instant>,
}

impl Connected {
    pub(super) fn new(handles: BTreeMap<NodeId, Arc<dyn NodeHandle>>, witnesses: Arc<Witnesses>) -> Self {
        Self { handles, witnesses, accepted: None, searched_at: None }
    }

    /// Checks the node's newest report, which the hub may not have seen yet.
    pub(super) fn is_overruled(&self, node: NodeId) -> bool {
        self.handles.get(&node).is_some_and(|handle| self.witnesses.overrule(&handle.snapshot()))
    }

    /// Returns the node of this cluster that claims leadership in the highest term.
    pub(super) fn leader(&mut self) -> Option<NodeId> {
        let claims = self.handles.iter().filter_map(|(id, node)| Some((node.leads()?, *id)));
        let best = claims.filter(|claim| self.accepted == Some(*claim) || !self.is_overruled(claim.1)).max();
        self.accepted = best;
        best.map(|(_, node)| node)
    }

    /// Like [`Self::leader`], but does not ask the nodes again if it has just found one.
    pub(super) fn recent_leader(&mut self, now: Instant) -> Option<NodeId> {
        if let Some((_, leader)) = self.accepted
            && self.searched_at.is_some_and(|at| now < at + SEARCH_SHARED_FOR)
        {
            return Some(leader);
        }

        self.searched_at = Some(now);
        self.leader()
    }

    /// Returns the node after `last`, in round-robin order.
    pub(super) fn next_after(&self, last: Option<NodeId>) -> Option<NodeId> {
        let credible = || self.handles.keys().copied().filter(|node| !self.is_overruled(*node));
        credible().find(|node| last.is_none_or(|last| *node > last)).or_else(|| credible().next())
    }
}
