//! Decides whether the links that an incident stands for work again.
//!
//! A dead link is worded by who leads: as a member that has lost its leader, or as a link. The words
//! change with every election, and so say nothing about its end.

use std::collections::BTreeSet;

use crate::diagnosis::evidence::Evidence;
use crate::model::topology::links::Link;
use crate::raft::NodeId;

/// Both directions of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Pair {
    low: NodeId,
    high: NodeId,
}

impl Pair {
    pub(super) fn of(one: NodeId, other: NodeId) -> Self {
        Self { low: one.min(other), high: one.max(other) }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Recovery {
    Shown,
    NotShown,
    /// The engine shows only the leader's links, and these are not among them any more.
    CannotShow,
}

impl Evidence<'_> {
    /// Returns the links of a member that are broken in either direction.
    pub(super) fn broken_pairs(&self, node: NodeId) -> BTreeSet<Pair> {
        let peers = self.view.nodes.iter().map(|peer| peer.id);
        peers.filter(|peer| !self.are_connected(node, *peer)).map(|peer| Pair::of(node, peer)).collect()
    }

    /// Whether the members at both ends of a link are there, so that the link itself must be at fault.
    pub(super) fn has_both_ends(&self, link: Pair) -> bool {
        [link.low, link.high].into_iter().all(|id| self.view.node(id).is_some_and(|node| !self.is_absent(node)))
    }

    pub(super) fn recovery_of(&self, links: &BTreeSet<Pair>) -> Recovery {
        let mut has_working = false;
        let mut has_absent_end = false;
        let mut has_hidden = false;
        for Pair { low, high } in links.iter().copied() {
            let Some((one, other)) = self.view.node(low).zip(self.view.node(high)) else { continue };
            match [self.link(low, high), self.link(high, low)] {
                [Link::Working, Link::Working] => has_working = true,
                [Link::Broken { .. }, _] | [_, Link::Broken { .. }] => return Recovery::NotShown,
                _ if self.is_absent(one) || self.is_absent(other) => has_absent_end = true,
                _ if self.leader().is_some() && !self.shows_link(one, other) => has_hidden = true,
                _ => return Recovery::NotShown,
            }
        }

        // A member that was cut off from all is back once a link works, even if another peer has died.
        if has_working {
            Recovery::Shown
        } else if has_absent_end {
            Recovery::NotShown
        } else if has_hidden {
            Recovery::CannotShow
        } else {
            Recovery::Shown
        }
    }
}
