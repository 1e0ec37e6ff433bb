//! Checks that a message is only sent once the state it relies on is durable (paper §5, Figure 2:
//! "updated on stable storage before responding to RPCs").
//!
//! Each outgoing message is compared with what the sender's disk would contain after a crash at
//! that moment. A message passes only if the sender could send it again after such a crash.

use std::fmt::Display;

use super::cluster_model::ClusterModel;
use super::{CheckResult, Property, broken};
use crate::raft::message::{AppendOutcome, SnapshotOutcome};
use crate::raft::{Envelope, Index, LogPosition, Message, NodeId, Term};

pub(super) fn check(cluster: &ClusterModel, envelope: &Envelope) -> CheckResult {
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
        Message::ReadIndexReply { index, .. } if *index > cluster.frontier() => {
            not_durable(envelope, &format!("only {} is committed", cluster.frontier()))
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
    broken(Property::Promise, || format!("`{envelope}` was sent, but {reason}"))
}

fn entry_is_durable(cluster: &ClusterModel, envelope: &Envelope, last: LogPosition) -> CheckResult {
    let durable = &cluster.node(envelope.from).durable;
    if durable.base().position.index > last.index || durable.at(last.index).is_some_and(|(term, _)| term == last.term) {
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
    match (leader.log.at(index), durable.at(index)) {
        (Some(theirs), Some(ours)) if theirs != ours => {
            not_durable(envelope, &format!("the disk has {index}@{}, the leader {index}@{}", ours.0, theirs.0))
        }
        _ => Ok(()),
    }
}

fn leader_of(cluster: &ClusterModel, id: NodeId, term: Term) -> Option<&super::cluster_model::NodeModel> {
    Some(cluster.node(id)).filter(|node| node.up && node.leader_term == Some(term))
}

/// Checks that a node has not acknowledged entries beyond its `durable` index.
pub(super) fn acknowledged(node: impl Display, index: u64, durable: u64) -> CheckResult {
    if index <= durable {
        return Ok(());
    }
    broken(Property::Promise, || {
        format!("{node} acknowledges entries up to {index}, but only {durable} is durable (§5.3)")
    })
}
