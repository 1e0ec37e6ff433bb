//! State Machine Safety: no two nodes apply different entries at the same index (paper §5.4.3, Figure 3).
//!
//! Checked at commit (one chain for each index), when a command is applied (each once, in order) and after it (the
//! state machine's digest).
//!
//! Kept true: the first commit of an index decides its entry for all nodes.
//! Not here: whether the entry could be committed (`commit_quorum.rs`).

use super::cluster_model::ClusterModel;
use super::{CheckResult, Property, broken};
use crate::raft::{Digest, Index, NodeId, Term};

/// `node` commits `entry` at `index`, where `known` is already committed.
pub(super) fn committed(node: NodeId, index: Index, entry: (Term, Digest), known: (Term, Digest)) -> CheckResult {
    if entry == known {
        return Ok(());
    }
    broken(Property::StateMachineSafety, || {
        format!("{node} commits {index}@{} where {index}@{} is committed", entry.0, known.0)
    })
}

/// `node` applied `command` at `index`; the last command before it was at `before`.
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

/// `node` reports the digest of its state machine after `index`.
pub(super) fn digest(cluster: &mut ClusterModel, node: NodeId, index: Index, digest: Digest) -> CheckResult {
    let place = index.0 as usize;
    if cluster.digests.len() <= place {
        cluster.digests.resize(place + 1, None);
    }
    let known = *cluster.digests[place].get_or_insert(digest);
    if known == digest {
        return Ok(());
    }
    broken(Property::StateMachineSafety, || {
        format!("after {index} the state machine of {node} has digest {digest}, another node had {known}")
    })
}
