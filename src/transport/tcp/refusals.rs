//! Decides when a peer's refusal of this node's store begins and ends. The transport and the
//! simulator share these rules.
//!
//! If one peer has a different store or a later incarnation on record, this node has lost data.
//! Peers without that record would still accept it, so two wiped nodes out of three could elect a
//! leader and serve an empty state. A single refusal therefore excludes the node from the whole
//! cluster.

use std::collections::BTreeSet;

use super::handshake::PeerRefusal;
use super::node_info::MemberIds;
use crate::raft::{Configuration, NodeId};
use crate::util::mutants::mutant;

/// The peers that have rejected this node's data directory as wiped or outdated.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Refusals(pub(super) BTreeSet<NodeId>);

impl Refusals {
    pub(crate) fn excludes_node(&self) -> bool {
        !self.0.is_empty()
    }

    /// Records that `peer` has refused this node, on either an incoming or an outgoing connection.
    /// `own` is the newest configuration in this node's log.
    ///
    /// `peer` need not be in `own`, because a founding member whose disk was wiped has forgotten
    /// the members that joined later.
    pub(crate) fn refused(&mut self, peer: NodeId, refusal: PeerRefusal, own: &Configuration) {
        // Ignore a removed member's complaint about an old epoch: it cannot know that an operator
        // has since readmitted this node's restored data directory.
        let is_outdated = matches!(refusal, PeerRefusal::OldEpoch { .. }) && own.has_removed(peer);
        if refusal.is_about_store()
            && !is_outdated
            && mutant!("founder_ignores_later_refusals", true, own.is_member(peer))
        {
            self.0.insert(peer);
        }
    }

    /// Records that `peer` accepts this node. Also forgets refusals by nodes that have been
    /// removed, according to the peer's `committed` membership.
    pub(crate) fn accepted(&mut self, peer: NodeId, committed: Option<&MemberIds>, own: &Configuration) {
        // Do not trust a removal that this node's own configuration also shows. This node and the
        // peer may have formed a second cluster that never had that member.
        let was_removed = |node| committed.is_some_and(|members| members.has_removed(node)) && !own.has_removed(node);
        self.0.retain(|node| *node != peer && !mutant!("refusal_outlives_member", was_removed(*node), false));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::Epoch;

    #[test]
    fn node_stays_excluded_when_only_a_second_cluster_accepts_it() {
        let second = Configuration::new([1, 4].map(NodeId));
        let mut refusals = Refusals::default();
        refusals.refused(NodeId(2), PeerRefusal::Store, &second);
        refusals.accepted(NodeId(4), Some(&MemberIds::of(&second)), &second);
        assert!(refusals.excludes_node());
    }

    #[test]
    fn old_epoch_refusal_from_removed_member_is_ignored() {
        let mut refusals = Refusals::default();
        refusals.refused(
            NodeId(2),
            PeerRefusal::OldEpoch { newest: Epoch(3) },
            &Configuration::new([1, 3, 4].map(NodeId)),
        );
        assert!(!refusals.excludes_node());
    }
}
