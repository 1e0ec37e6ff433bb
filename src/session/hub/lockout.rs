//! Decides whether a session has lost its cluster, although nodes answer at its addresses.
//!
//! A program that exits on a permanent error is usually started again, and then accepts whichever
//! cluster it finds. So one stray node must never make the error permanent. That takes a majority.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::nodes::Node;
use crate::model::exchange::ConnectionState;
use crate::model::{Lockout, Message, RefusalCode, message};
use crate::raft::NodeId;

/// How long the nodes must refuse a session before that is permanent. The files of a token rotation
/// do not all change at the same moment.
const DENIAL_GRACE: Duration = Duration::from_secs(5);

/// A node of another cluster that has just answered at one of the session's addresses.
pub(super) struct Stranger<'a> {
    pub(super) address: &'a str,
    pub(super) cluster: u128,
    pub(super) node: NodeId,
}

/// `known` is the number of nodes that the session expects. `is_settled` is false while an address may
/// still turn out to lead to one of them.
pub(super) fn by_strangers(strangers: &[Stranger<'_>], known: usize, is_settled: bool) -> Option<Lockout> {
    // Several addresses may lead to one node, so count the nodes.
    let mut clusters = BTreeMap::<u128, BTreeSet<NodeId>>::new();
    for stranger in strangers {
        clusters.entry(stranger.cluster).or_default().insert(stranger.node);
    }
    let is_permanent = is_settled && 2 * clusters.values().map(BTreeSet::len).max()? > known;
    let address = strangers.first()?.address;
    let message = if is_permanent {
        "another cluster has taken the place of this one, as after a restore: connect again to use it".to_owned()
    } else {
        format!(
            "another cluster answers at {address}, and no member of this one does: after a restore or a recovery, connect again"
        )
    };
    Some(Lockout { code: RefusalCode::OtherCluster, message: message.into(), is_permanent })
}

/// Returns the refusal if most of the `members` refuse the session.
pub(super) fn denial(open: &[Node], members: usize) -> Option<&Message> {
    let mut refusals = BTreeMap::new();
    for node in open.iter().filter(|node| node.polled().is_none()) {
        if let ConnectionState::Lost { refused: true, message, .. } = &node.snapshot.connection {
            refusals.insert(node.id(), message);
        }
    }
    // Through one forwarded port, a session has never reached the other members.
    let reached: BTreeSet<_> = open.iter().filter_map(Node::id).collect();
    refusals.remove(&None);
    if 2 * refusals.len() > members.min(reached.len()) { refusals.into_values().next() } else { None }
}

pub(super) fn by_denial(reason: &Message, lasted: Duration) -> Lockout {
    let message = message!["the cluster refuses this client: ", reason];
    Lockout { code: RefusalCode::AccessDenied, message, is_permanent: lasted >= DENIAL_GRACE }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_majority_of_one_other_cluster_is_permanent() {
        for (found, known, is_settled, expected) in [
            (&[][..], 3, true, None),
            (&[(7, 1)], 3, true, Some(false)),
            (&[(7, 1), (7, 1)], 3, true, Some(false)),
            (&[(7, 1), (8, 2), (9, 3)], 3, true, Some(false)),
            (&[(7, 1), (7, 2)], 4, true, Some(false)),
            (&[(7, 1), (7, 2)], 3, false, Some(false)),
            (&[(7, 1), (7, 2)], 3, true, Some(true)),
        ] {
            let strangers: Vec<_> =
                found.iter().map(|&(cluster, node)| Stranger { address: "a:1", cluster, node: NodeId(node) }).collect();
            assert_eq!(by_strangers(&strangers, known, is_settled).map(|it| it.is_permanent), expected, "{found:?}");
        }
    }
}
