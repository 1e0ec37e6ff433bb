//! State Machine Safety: no two nodes apply different entries at the same index (paper §5.4.3,
//! Figure 3).
//!
//! The first commit of an index determines its entry for all nodes. The property is checked at
//! three points: on commit, by comparing hash chains; on apply, by requiring each command once and
//! in order; and after apply, by comparing state machine digests.

use super::cluster_model::ClusterModel;
use super::{CheckResult, Property, broken};
use crate::raft::{Digest, Index, NodeId, Term};

/// Checks that `node` commits the same entry at `index` as other nodes did. `known` is the entry
/// that they committed.
pub(super) fn committed(node: NodeId, index: Index, entry: (Term, Digest), known: (Term, Digest)) -> CheckResult {
    if entry == known {
        return Ok(());
    }
    broken(Property::StateMachineSafety, || {
        format!("{node} commits {index}@{} where {index}@{} is committed", entry.0, known.0)
    })
}

/// Checks that `command` is committed at `index`, and that no command was skipped since `before`,
/// the index of the node's previous command.
pub(super) fn applied(
    cluster: &ClusterModel,
    node: NodeId,
    before: Index,
    index: Index,
    command: &[u8],
) -> CheckResult {
    if index <= before {
        return broken(Property::StateMachineSafety, || format!("{node} applies {index} after {before}"));
    }
    let mut skipped = before.next();
    while skipped < index {
        if committed_command(cluster, skipped).is_some() {
            return broken(Property::StateMachineSafety, || {
                format!("{node} applies {index} without {skipped} before it")
            });
        }
        skipped = skipped.next();
    }
    match committed_command(cluster, index) {
        Some(known) if known == command => Ok(()),
        None if is_repeated(cluster, index) => broken(Property::ExactlyOnce, || {
            format!("{node} applies {index}, whose command was already applied or came too late for its session")
        }),
        _ => broken(Property::StateMachineSafety, || {
            format!("{node} applies a command at {index} that is not committed there")
        }),
    }
}

fn committed_command(cluster: &ClusterModel, index: Index) -> Option<&[u8]> {
    let (term, _) = cluster.committed_at(index)?;
    cluster.known(index, term)?.command.as_deref()
}

fn is_repeated(cluster: &ClusterModel, index: Index) -> bool {
    let known = cluster.committed_at(index).and_then(|(term, _)| cluster.known(index, term));
    known.is_some_and(|known| known.is_repeated)
}

/// Checks that a node's state machine digest after `index` equals the digests that other nodes
/// reported.
pub(super) fn digest(cluster: &mut ClusterModel, node: NodeId, index: Index, digest: Digest) -> CheckResult {
    let slot = index.0 as usize;
    if cluster.digests.len() <= slot {
        cluster.digests.resize(slot + 1, None);
    }
    let known = *cluster.digests[slot].get_or_insert(digest);
    if known == digest {
        return Ok(());
    }
    broken(Property::StateMachineSafety, || {
        format!("after {index} the state machine of {node} has digest {digest}, another node had {known}")
    })
}
