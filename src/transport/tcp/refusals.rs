//! Excludes a node from its cluster while any peer rejects the node's data directory as wiped or
//! outdated. An excluded node sends and accepts no Raft messages, does not lead, and serves no
//! reads. The transport and the simulator share these rules.
//!
//! A peer detects that this node has lost data if it has recorded a different store id, or a later
//! start, for this node. Peers without such a record would still accept the node, so two wiped
//! nodes out of three could elect a leader and serve an empty state. A single refusal therefore
//! excludes the node from the whole cluster.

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
    /// `local_configuration` is the newest configuration in this node's log.
    ///
    /// The refusal counts even if `peer` is missing from that configuration, because a node with a
    /// wiped disk has forgotten the members that joined after bootstrap.
    pub(crate) fn refused(&mut self, peer: NodeId, refusal: PeerRefusal, local_configuration: &Configuration) {
        // Ignore an `OldEpoch` refusal from a removed member. An operator may have restored this
        // node's data directory from a backup and approved it after that member left. The member
        // would not know about the approval.
        let is_outdated = matches!(refusal, PeerRefusal::OldEpoch { .. }) && local_configuration.has_removed(peer);
        if refusal.is_about_store()
            && !is_outdated
            && mutant!("founder_ignores_later_refusals", true, local_configuration.is_member(peer))
        {
            self.0.insert(peer);
        }
    }

    /// Records that `peer` accepts this node. `committed` is the committed membership that the peer
    /// reported. If it shows that a member was removed, that member's refusal of this node is
    /// normally forgotten too.
    pub(crate) fn accepted(
        &mut self,
        peer: NodeId,
        committed: Option<&MemberIds>,
        local_configuration: &Configuration,
    ) {
        // Forget a member's refusal only if `peer` reports the member as removed and the local
        // configuration does not.
        //
        // If both treat it as removed, this node and `peer` may have bootstrapped a separate
        // cluster. The refusing member may then still belong to the real cluster, so its refusal
        // must stand.
        let was_removed =
            |node| committed.is_some_and(|members| members.has_removed(node)) && !local_configuration.has_removed(node);
        self.0.retain(|node| *node != peer && !mutant!("refusal_outlives_member", was_removed(*node), false));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::Epoch;

    #[test]
    fn wiped_node_stays_excluded_after_forming_a_separate_cluster() {
        let second = Configuration::new([1, 4].map(NodeId));
        let mut refusals = Refusals::default();
        refusals.refused(NodeId(2), PeerRefusal::Store, &second);
        refusals.accepted(NodeId(4), Some(&MemberIds::of(&second)), &second);
        assert!(refusals.excludes_node());
    }

    #[test]
    fn node_ignores_removed_member_that_refuses_its_data_as_outdated() {
        let mut refusals = Refusals::default();
        refusals.refused(
            NodeId(2),
            PeerRefusal::OldEpoch { newest: Epoch(3) },
            &Configuration::new([1, 3, 4].map(NodeId)),
        );
        assert!(!refusals.excludes_node());
    }
}
