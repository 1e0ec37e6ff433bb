//! Tells clusters apart where their ids cannot, and says which one has replaced which.
//!
//! A cluster's id is derived from its name and its founders' ids, so two clusters can share it. The
//! ids of their stores are random, and every member knows those of the peers that it has met.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::raft::NodeId;

/// What a node knows about where its cluster comes from. Nodes of release 0.7.0 and other engines
/// report nothing, which matches any cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Provenance {
    /// The store ids of the node and of the peers that it has met. A node that waits for the other
    /// founders, or whose store is refused, reports none: it serves nothing, and needs a repair as
    /// the member that it claims to be.
    pub stores: BTreeMap<NodeId, u128>,
    pub predecessor: Option<Predecessor>,
    /// Whether the node has found a successor of its cluster, and therefore does not serve.
    pub is_superseded: bool,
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
        self.predecessor = self.predecessor.or(other.predecessor);
    }
}

/// The cluster from which another one was restored or recovered.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Predecessor {
    pub cluster: u128,
    /// When that was done, in microseconds of Unix time.
    pub replaced_at_us: u64,
}

impl Predecessor {
    /// The file in a data directory that holds this, as `Display` writes it.
    pub(crate) const FILE: &str = "predecessor";

    pub(crate) fn parse(text: &str) -> Option<Self> {
        let (cluster, replaced_at_us) = text.trim().split_once(' ')?;
        Some(Self { cluster: u128::from_str_radix(cluster, 16).ok()?, replaced_at_us: replaced_at_us.parse().ok()? })
    }
}

impl fmt::Display for Predecessor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:032x} {}", self.cluster, self.replaced_at_us)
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
