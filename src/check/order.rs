//! Checks the relative order of a node's indexes (paper Figure 2).
//!
//! Every status must satisfy `first ≤ snapshot + 1`, `snapshot ≤ applied ≤ commit ≤ last` and
//! `applied ≤ durable`. A leader must also have `match < next ≤ last + 1` for each follower. The
//! log that a node reports must be the log that it has written to disk.

use super::cluster_model::NodeModel;
use super::{CheckResult, Property, broken};
use crate::raft::{Index, NodeId, Status};

pub(super) fn check(node: &NodeModel, id: NodeId, status: &Status) -> CheckResult {
    indexes(id, status)?;
    let Status { first_index, last, durable, .. } = *status;
    if node.installing.is_some() {
        return Ok(());
    }
    if last != node.log.last() || first_index != node.log.base().position.index.next() {
        return broken(Property::Order, || {
            format!(
                "{id} reports the log {first_index}..{last}, but has written {}..{}",
                node.log.base().position.index.next(),
                node.log.last()
            )
        });
    }
    if durable > node.durable.last_index() {
        return broken(Property::Promise, || {
            format!("{id} reports {durable} as durable, but its disk has synced only up to {}", node.durable.last())
        });
    }
    Ok(())
}

/// Checks the order of the indexes within one status, without using the cluster model.
pub(super) fn indexes(id: NodeId, status: &Status) -> CheckResult {
    let Status { first_index, last, commit, applied, snapshot, durable, .. } = *status;
    let ordered: [(&str, Index, Index); 6] = [
        ("first ≤ snapshot + 1", first_index, snapshot.next()),
        ("snapshot ≤ applied", snapshot, applied),
        ("applied ≤ commit", applied, commit),
        ("commit ≤ last", commit, last.index),
        ("durable ≤ last", durable, last.index),
        ("applied ≤ durable", applied, durable),
    ];
    for (rule, low, high) in ordered {
        if low > high {
            return broken(Property::Order, || format!("{id}: {rule} does not hold: {low}, {high}"));
        }
    }
    for peer in &status.peers {
        if peer.match_index >= peer.next_index || peer.next_index > last.index.next() {
            return broken(Property::Order, || {
                format!(
                    "{id}: {} has match {} and next {}, but the last entry is {last}",
                    peer.id, peer.match_index, peer.next_index
                )
            });
        }
    }
    Ok(())
}
