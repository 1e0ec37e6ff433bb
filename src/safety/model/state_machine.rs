//! Checks the commands that state machines apply, and the snapshots that they produce.
//!
//! State Machine Safety: no two nodes apply different entries at the same index (paper §5.4.3,
//! Figure 3).
//!
//! The first commit of an index determines its entry for all nodes. The property is checked at
//! three points: on commit, by comparing hash chains; on apply, by requiring each command once and
//! in order; and after apply, by comparing state machine digests.

use super::cluster::ClusterModel;
use crate::raft::{Digest, Index, LogPosition, NodeId};
use crate::safety::{CheckResult, Property, violation};

/// Checks a command that a node applies. `command` must be the one committed at `index`. The node
/// applied its previous command at index `before`, and must not have skipped any in between.
pub(super) fn check_applied(
    cluster: &ClusterModel,
    node: NodeId,
    before: Index,
    index: Index,
    command: &[u8],
) -> CheckResult {
    if index <= before {
        return violation(Property::StateMachineSafety, || format!("{node} applies {index} after {before}"));
    }
    let mut skipped = before.next();
    while skipped < index {
        if committed_command(cluster, skipped).is_some() {
            return violation(Property::StateMachineSafety, || {
                format!("{node} applies {index} without {skipped} before it")
            });
        }
        skipped = skipped.next();
    }
    match committed_command(cluster, index) {
        Some(known) if known == command => Ok(()),
        None if is_duplicate(cluster, index) => violation(Property::ExactlyOnce, || {
            format!("{node} applies {index}, whose command was already applied or came too late for its session")
        }),
        _ => violation(Property::StateMachineSafety, || {
            format!("{node} applies a command at {index} that is not committed there")
        }),
    }
}

fn committed_command(cluster: &ClusterModel, index: Index) -> Option<&[u8]> {
    let (term, _) = cluster.committed_at(index)?;
    cluster.entry(index, term)?.command.as_deref()
}

fn is_duplicate(cluster: &ClusterModel, index: Index) -> bool {
    let known = cluster.committed_at(index).and_then(|(term, _)| cluster.entry(index, term));
    known.is_some_and(|known| known.is_duplicate)
}

/// Checks that a node's state machine digest after `index` equals the digests that other nodes
/// reported.
pub(super) fn check_digest(cluster: &mut ClusterModel, node: NodeId, index: Index, digest: Digest) -> CheckResult {
    let slot = index.0 as usize;
    if cluster.digests.len() <= slot {
        cluster.digests.resize(slot + 1, None);
    }
    let known = *cluster.digests[slot].get_or_insert(digest);
    if known == digest {
        return Ok(());
    }
    violation(Property::StateMachineSafety, || {
        format!("after {index} the state machine of {node} has digest {digest}, another node had {known}")
    })
}

/// Checks that a snapshot contains exactly the committed entries up to its last index (paper §7,
/// Figure 13).
///
/// The check runs when a snapshot is taken, when it is written to disk, and when a node starts from
/// it.
pub(super) fn check_snapshot(
    cluster: &mut ClusterModel,
    node: NodeId,
    last: LogPosition,
    chain: Digest,
    digest: Digest,
) -> CheckResult {
    if cluster.committed_at(last.index) != Some((last.term, chain)) {
        return violation(Property::Snapshots, || {
            format!("{node} has a snapshot at {last}, which is not the committed entry")
        });
    }
    let known = cluster.digests.get(last.index.0 as usize).copied().flatten();
    match known {
        Some(known) if known != digest => violation(Property::Snapshots, || {
            format!("{node} has a snapshot at {last} with digest {digest}, but the state machine had {known}")
        }),
        _ => Ok(()),
    }
}
