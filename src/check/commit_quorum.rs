//! A leader commits an entry of its own term that is durable on a majority (paper §5.3, §5.4.2, Figure 8).
//!
//! Kept true: copies are counted on the disks, not in the leader's `match_index`.
//! Not here: whether all nodes agree on the entry (`state_machine_safety.rs`).

use super::cluster_model::ClusterModel;
use super::members::is_quorum;
use super::{CheckResult, Property, broken};
use crate::raft::{Epoch, Index, NodeId, Status, Term, names};

/// `node` is the first to commit everything up to `index`.
pub(super) fn check(cluster: &ClusterModel, node: NodeId, term: Term, index: Index) -> CheckResult {
    if cluster.node(node).leads != Some(term) {
        return broken(Property::CommitOnQuorum, || {
            format!("{node} commits {index} in term {term}, which no leader has committed")
        });
    }
    let Some(entry) = cluster.committed_at(index) else { return Ok(()) };
    if entry.0 != term {
        return broken(Property::CommitOnQuorum, || {
            format!("{node} leads term {term} and commits {index}@{} by counting (Figure 8)", entry.0)
        });
    }
    let holders = cluster.counted_holders(index, entry);
    let log = &cluster.node(node).log;
    let (then, now) = (cluster.members_at(log, index), cluster.members_at(log, log.last_index()));
    // Once a joint configuration is committed, the next one decides, also on the entries between them.
    if is_quorum(then, &holders) || then.index() < index && is_quorum(now, &holders) {
        return Ok(());
    }
    broken(Property::CommitOnQuorum, || {
        format!("{node} commits {index}@{term}, which is durable on [{}] only", names(&holders))
    })
}

/// `leader` has noticed that `peer` has started again: it must not go on counting what that has lost.
pub(super) fn counts_what_is_there(
    cluster: &ClusterModel,
    leader: NodeId,
    peer: NodeId,
    epoch: Epoch,
    status: &Status,
) -> CheckResult {
    let model = cluster.node(peer);
    // A newer leader may have removed what the peer had acknowledged to this one.
    let is_current = model.epoch == epoch && model.hard_state.current_term <= status.hard_state.current_term;
    let counted = status.peers.iter().find(|progress| progress.id == peer).map_or(Index::ZERO, |peer| peer.match_index);
    let there = model.durable.last_index();
    if !is_current || counted <= there {
        return Ok(());
    }
    broken(Property::CommitOnQuorum, || {
        format!("{leader} counts the log of {peer} up to {counted}, but it restarted with {there}")
    })
}
