//! Checks that data is on disk before a node relies on it, and that the data stays there.
//!
//! Every acknowledged write must be on a majority of disks at all times (paper §5.3, §8;
//! Figure 2).
//!
//! Durability is checked after every crash, after every start and at the end of a run. A recovered
//! log is compared entry by entry with what had been synced to that disk.

use super::cluster::{ClusterModel, LogModel, NodeModel};
use crate::raft::message::{AppendOutcome, SnapshotOutcome};
use crate::raft::{Envelope, Index, LogPosition, Message, NodeId, Recovered, Term, format_node_ids};
use crate::safety::{CheckResult, Property, violation};

/// Checks that everything up to `acknowledged` is on a majority of the disks.
pub(super) fn check_on_majority(cluster: &ClusterModel, acknowledged: Index) -> CheckResult {
    let Some(entry) = cluster.committed_at(acknowledged) else { return Ok(()) };
    let holders = cluster.holders(acknowledged, entry);
    if cluster.is_safe_on(&holders) {
        return Ok(());
    }
    violation(Property::Durability, || {
        format!("{acknowledged}@{} is committed but only on the disks of [{}]", entry.0, format_node_ids(&holders))
    })
}

/// Checks that a node either recovered everything that it had synced, or starts in quarantine.
pub(super) fn check_recovery(node: &NodeModel, id: NodeId, recovered: &Recovered) -> CheckResult {
    let log = LogModel::recovered(recovered);
    let is_complete = log.last() == node.durable.last() && log.base() == node.durable.base();
    // If the disk was damaged, only require the synced entries. The damage may have destroyed
    // unsynced entries that had survived the crash.
    let has_all_synced = node.damaged && log.last_index() >= node.synced_index;
    if recovered.quarantine.is_none() && !is_complete && !has_all_synced {
        return violation(Property::Durability, || {
            format!(
                "{id} starts with {}..{} and without quarantine, but its disk had promised {}..{}",
                log.base().position,
                log.last(),
                node.durable.base().position,
                node.synced_index
            )
        });
    }
    if recovered.quarantine.is_some() && !node.damaged && !node.quarantine_on_disk {
        return violation(Property::Durability, || {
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
            return violation(Property::Detection, || {
                format!("{id} starts with the damaged entry {}", entry.position())
            });
        }
        chain = entry.chain;
    }
    let mut index = log.base().position.index;
    while index <= log.last_index() {
        if let (Some(actual), Some(promised)) = (log.get(index), node.durable.get(index))
            && actual != promised
        {
            return violation(Property::Durability, || {
                format!("{id} recovers a different entry {index} than it wrote")
            });
        }
        index = index.next();
    }
    Ok(())
}

/// Checks that a node has recovered its lost entries before it leaves quarantine. The node needs
/// every entry that was committed before its last start, in terms up to `term`. If the node knows
/// where its log ended before the loss, entries past that point are not required.
pub(super) fn check_quarantine_exit(cluster: &ClusterModel, id: NodeId, term: Term) -> CheckResult {
    let node = cluster.node(id);
    let mut needed = node.commits_at_boot.range(..=term).map(|(_, index)| *index).max().unwrap_or_default();
    if let (Some(lost), Some(promised)) = (&node.log_before_loss, node.last_index_before_loss) {
        needed = needed.min(promised);
        while needed > Index::ZERO && cluster.committed_at(needed).is_some_and(|entry| !lost.covers(needed, entry)) {
            needed = needed.previous();
        }
    }
    let last = node.durable.last_index();
    if last >= needed {
        return Ok(());
    }
    violation(Property::Durability, || {
        format!("{id} leaves quarantine with a log up to {last}, but {needed} was committed before it started")
    })
}

/// Checks that a message is only sent once the state it relies on is durable (paper §5, Figure 2:
/// "updated on stable storage before responding to RPCs").
///
/// Each outgoing message is compared with what the sender's disk would contain after a crash at
/// that moment. A message passes only if the sender could send it again after such a crash.
pub(super) fn check_message(cluster: &ClusterModel, envelope: &Envelope) -> CheckResult {
    let Envelope { from, to, term, ref message, .. } = *envelope;
    let node = cluster.node(from);
    let uses_own_term = !matches!(message, Message::PreVote { .. } | Message::PreVoteReply { granted: true, .. });
    if uses_own_term && node.hard_state.current_term < term {
        return not_durable(envelope, &format!("the disk has term {}", node.hard_state.current_term));
    }
    let is_uncounted = matches!(message, Message::AppendEntriesReply(reply) if !reply.counted);
    if is_uncounted && node.quarantined && !node.quarantine_on_disk {
        return not_durable(envelope, "the disk has no record of the quarantine");
    }
    match message {
        Message::Removed { .. } => super::members::check_removed(cluster, to),
        Message::RequestVote { last } | Message::TransferVote { last } => {
            if node.hard_state.current_term == term && node.hard_state.voted_for != Some(from) {
                return not_durable(envelope, &format!("the disk has the vote {:?}", node.hard_state.voted_for));
            }
            entry_is_durable(cluster, envelope, *last)
        }
        Message::RequestVoteReply { granted: true } => {
            if node.hard_state.current_term == term && node.hard_state.voted_for != Some(to) {
                return not_durable(envelope, &format!("the disk has the vote {:?}", node.hard_state.voted_for));
            }
            Ok(())
        }
        Message::AppendEntriesReply(reply) => match reply.outcome {
            AppendOutcome::Accepted { match_index } | AppendOutcome::Disputed { match_index, .. } => {
                log_is_durable(cluster, envelope, match_index)
            }
            AppendOutcome::Rejected { .. } | AppendOutcome::NotChecked => Ok(()),
        },
        Message::InstallSnapshotReply(reply) => match reply.outcome {
            SnapshotOutcome::Installed { match_index } => log_is_durable(cluster, envelope, match_index),
            SnapshotOutcome::Continue { .. } | SnapshotOutcome::Installing | SnapshotOutcome::Corrupt => Ok(()),
        },
        Message::ReadIndexReply { index, .. } if *index > cluster.commit_index() => {
            not_durable(envelope, &format!("only {} is committed", cluster.commit_index()))
        }
        Message::PreVote { .. }
        | Message::PreVoteReply { .. }
        | Message::RequestVoteReply { granted: false }
        | Message::AppendEntries(_)
        | Message::InstallSnapshot(_)
        | Message::ReadIndex { .. }
        | Message::ReadIndexReply { .. }
        | Message::LostEntries { .. }
        | Message::TimeoutNow { .. } => Ok(()),
    }
}

fn not_durable(envelope: &Envelope, reason: &str) -> CheckResult {
    violation(Property::Promise, || format!("`{envelope}` was sent, but {reason}"))
}

fn entry_is_durable(cluster: &ClusterModel, envelope: &Envelope, last: LogPosition) -> CheckResult {
    let durable = &cluster.node(envelope.from).durable;
    if durable.base().position.index > last.index || durable.get(last.index).is_some_and(|(term, _)| term == last.term)
    {
        return Ok(());
    }
    not_durable(envelope, &format!("the disk has synced only up to {}", durable.last()))
}

/// Checks that the sender's log is durable up to `index`, and matches the leader's log at that
/// index.
fn log_is_durable(cluster: &ClusterModel, envelope: &Envelope, index: Index) -> CheckResult {
    let durable = &cluster.node(envelope.from).durable;
    if index > durable.last_index() {
        return not_durable(envelope, &format!("the disk has synced only up to {}", durable.last()));
    }
    let Some(leader) = leader_of(cluster, envelope.to, envelope.term) else { return Ok(()) };
    match (leader.log.get(index), durable.get(index)) {
        (Some(theirs), Some(ours)) if theirs != ours => {
            not_durable(envelope, &format!("the disk has {index}@{}, the leader {index}@{}", ours.0, theirs.0))
        }
        _ => Ok(()),
    }
}

fn leader_of(cluster: &ClusterModel, id: NodeId, term: Term) -> Option<&NodeModel> {
    Some(cluster.node(id)).filter(|node| node.is_running && node.leader_term == Some(term))
}
