//! Checks that every acknowledged write is on a majority of disks at all times (paper §5.3, §8;
//! Figure 2).
//!
//! The check runs after every crash, after every start and at the end of a run. A recovered log is
//! compared entry by entry with what had been synced to that disk.

use super::cluster_model::{ClusterModel, NodeModel};
use super::log_model::LogModel;
use super::{CheckResult, Property, broken};
use crate::raft::{Index, NodeId, Recovered, Term, names};

/// Checks that everything up to `acknowledged` is on a majority of the disks.
pub(super) fn check(cluster: &ClusterModel, acknowledged: Index) -> CheckResult {
    let Some(entry) = cluster.committed_at(acknowledged) else { return Ok(()) };
    let holders = cluster.holders(acknowledged, entry);
    if cluster.keeps_committed(&holders) {
        return Ok(());
    }
    broken(Property::Durability, || {
        format!("{acknowledged}@{} is committed but only on the disks of [{}]", entry.0, names(&holders))
    })
}

/// Checks that a node either recovered everything that it had synced, or starts in quarantine.
pub(super) fn check_recovery(node: &NodeModel, id: NodeId, recovered: &Recovered) -> CheckResult {
    let log = LogModel::recovered(recovered);
    let is_complete = log.last() == node.durable.last() && log.base() == node.durable.base();
    // Disk damage may remove entries that survived a crash but were never synced.
    let has_all_synced = node.damaged && log.last_index() >= node.promised;
    if recovered.quarantine.is_none() && !is_complete && !has_all_synced {
        return broken(Property::Durability, || {
            format!(
                "{id} starts with {}..{} and without quarantine, but its disk had promised {}..{}",
                log.base().position,
                log.last(),
                node.durable.base().position,
                node.promised
            )
        });
    }
    if recovered.quarantine.is_some() && !node.damaged && !node.quarantine_on_disk {
        return broken(Property::Durability, || {
            format!(
                "{id} starts in quarantine although its disk is undamaged: {}",
                recovered.quarantine.as_deref().unwrap_or_default()
            )
        });
    }
    let mut chain = recovered.base.chain;
    // Only disk damage can alter a stored entry, so undamaged nodes skip this check.
    for entry in recovered.entries.iter().filter(|_| node.damaged) {
        if !entry.continues(chain) {
            return broken(Property::Detection, || format!("{id} starts with the damaged entry {}", entry.position()));
        }
        chain = entry.chain;
    }
    let mut index = log.base().position.index;
    while index <= log.last_index() {
        if let (Some(actual), Some(promised)) = (log.at(index), node.durable.at(index))
            && actual != promised
        {
            return broken(Property::Durability, || format!("{id} recovers a different entry {index} than it wrote"));
        }
        index = index.next();
    }
    Ok(())
}

/// Checks that a node leaving quarantine has every entry that it may have acknowledged. These are
/// the entries committed in `term` or earlier, before the node last started. If the node knows
/// where its log ended before the loss, later entries are not required.
pub(super) fn check_quarantine_exit(cluster: &ClusterModel, id: NodeId, term: Term) -> CheckResult {
    let node = cluster.node(id);
    let mut needed = node.committed_before.range(..=term).map(|(_, index)| *index).max().unwrap_or_default();
    if let (Some(lost), Some(promised)) = (&node.lost, node.known_last_index) {
        needed = needed.min(promised);
        while needed > Index::ZERO && cluster.committed_at(needed).is_some_and(|entry| !lost.covers(needed, entry)) {
            needed = needed.previous();
        }
    }
    let last = node.durable.last_index();
    if last >= needed {
        return Ok(());
    }
    broken(Property::Durability, || {
        format!("{id} leaves quarantine with a log up to {last}, but {needed} was committed before it started")
    })
}
