//! Tells clusters apart where their ids cannot.
//!
//! A cluster's id is derived from its name and its founders' ids, so two clusters can share it. The
//! ids of their stores are random, and every member knows those of the peers that it has met.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::lineage::Ancestry;
use super::succession::Succession;
use crate::raft::NodeId;

/// The file in a data directory that lists the peers that refuse its node, one id on each line.
pub(crate) const REFUSED_FILE: &str = "refused-by";
/// The file that exists while a node is held for a successor. It has the address and the id of one.
pub(crate) const SUPERSEDED_FILE: &str = "superseded";

/// What a node knows about where its cluster comes from. Other engines report nothing, which
/// matches any cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Provenance {
    /// The store ids of the node and of the peers that it has met. A node that waits for the other
    /// founders, or whose store is refused, reports none: it serves nothing, and needs a repair as
    /// the member that it claims to be.
    pub stores: BTreeMap<NodeId, u128>,
    pub ancestry: Ancestry,
    /// Whether the node has found a successor of its cluster, and therefore does not serve.
    pub is_superseded: bool,
    /// What it knows about that successor. Nodes of release 0.8.0 do not say.
    pub succession: Option<Succession>,
}

impl Provenance {
    /// Whether the two come from clusters that were founded separately. One store that both know
    /// shows that they are not, even if they disagree about a member that was wiped.
    pub(crate) fn is_separate_from(&self, other: &Self) -> bool {
        let mut differs = false;
        for (node, store) in &self.stores {
            match other.stores.get(node) {
                Some(theirs) if theirs == store => return false,
                Some(_) => differs = true,
                None => {}
            }
        }
        differs
    }

    /// Adds what another node of the same cluster knows. The first store of each member stands.
    pub(crate) fn learn_from(&mut self, other: &Self) {
        for (node, store) in &other.stores {
            self.stores.entry(*node).or_insert(*store);
        }
        self.ancestry.learn_from(&other.ancestry);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn knowing(stores: &[(u64, u128)]) -> Provenance {
        Provenance {
            stores: stores.iter().map(|(node, store)| (NodeId(*node), *store)).collect(),
            ..Provenance::default()
        }
    }

    #[test]
    fn clusters_are_separate_if_their_stores_differ_and_none_is_shared() {
        let ours = knowing(&[(1, 10), (2, 20), (3, 30)]);
        for (theirs, is_separate) in [
            (&[][..], false),
            (&[(4, 41)], false),
            (&[(1, 10), (2, 21)], false),
            (&[(2, 21), (3, 30)], false),
            (&[(2, 21)], true),
            (&[(1, 11), (2, 21), (4, 41)], true),
        ] {
            let theirs = knowing(theirs);
            assert_eq!(
                [ours.is_separate_from(&theirs), theirs.is_separate_from(&ours)],
                [is_separate; 2],
                "{theirs:?}"
            );
        }
    }
}
