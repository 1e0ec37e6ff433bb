//! Checks that a leader only commits an entry of its own term that is durable on a majority (paper
//! §5.3, §5.4.2, Figure 8).
//!
//! Copies are counted on the modeled disks, not taken from the leader's `match_index`.

use super::cluster_model::ClusterModel;
use super::members::is_quorum;
use super::{CheckResult, Property, broken};
use crate::raft::{Epoch, Index, NodeId, Status, Term, names};

/// Checks the commit of `index` by `node`, which is the first node to commit that index.
pub(super) fn check(cluster: &ClusterModel, node: NodeId, term: Term, index: Index) -> CheckResult {
    if cluster.node(node).leader_term != Some(term) {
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
    let at_entry = cluster.members_at(log, index);
    let latest = cluster.members_at(log, log.last_index());
    // Once a joint configuration is committed, a majority of the next configuration may also commit
    // the entries between the two configurations.
    if is_quorum(at_entry, &holders) || (at_entry.index() < index && is_quorum(latest, &holders)) {
        return Ok(());
    }
    broken(Property::CommitOnQuorum, || {
        format!("{node} commits {index}@{term}, which is durable on [{}] only", names(&holders))
    })
}

/// Checks that once a leader notices a peer's restart, the leader stops counting the entries that
/// the peer lost.
pub(super) fn check_peer_restart(
    cluster: &ClusterModel,
    leader: NodeId,
    peer: NodeId,
    epoch: Epoch,
    status: &Status,
) -> CheckResult {
    let model = cluster.node(peer);
    // A newer leader may have truncated entries that the peer had acknowledged to this leader.
    let is_current = model.epoch == epoch && model.hard_state.current_term <= status.hard_state.current_term;
    let counted = status.peers.iter().find(|progress| progress.id == peer).map_or(Index::ZERO, |peer| peer.match_index);
    let durable = model.durable.last_index();
    if !is_current || counted <= durable {
        return Ok(());
    }
    broken(Property::CommitOnQuorum, || {
        format!("{leader} counts the log of {peer} up to {counted}, but it restarted with {durable}")
    })
}
