//! Local reads (paper §8; `docs/reference/formats.md`, `level`).
//!
//! A local read is not linearizable: it is as stale as its node, without a bound. But it returns a state that the
//! cluster has been in: the state after the node's applied index, which comes with the reply. That index is committed,
//! and it does not fall while the node runs.
//!
//! Kept true: a reply is judged when the node gives it, against the judge's own model.
//! Not here: linearizable reads (`linearizable.rs`).

use super::cluster_model::ClusterModel;
use super::kv_model::agrees;
use super::linearizable::Witness;
use super::{CheckResult, Property, broken};
use crate::machine::kv::{KvQuery, KvReply};
use crate::raft::{Index, NodeId};

pub(super) fn check(
    cluster: &ClusterModel,
    witness: &Witness,
    id: NodeId,
    floor: Index,
    query: &KvQuery,
    index: Index,
    reply: &[u8],
) -> CheckResult {
    let frontier = cluster.frontier();
    if index > frontier {
        return broken(Property::LocalReads, || format!("{id} reads at {index}, but only {frontier} is committed"));
    }
    if index < floor {
        return broken(Property::LocalReads, || format!("{id} reads at {index} after it has read at {floor}"));
    }
    let applied = cluster.node(id).applied;
    if index != applied {
        return broken(Property::LocalReads, || format!("{id} reports a read at {index}, but has applied {applied}"));
    }
    let right = witness.expected_reply(index, query);
    match KvReply::decode(reply) {
        Ok(given) if agrees(&right, &given) => Ok(()),
        given => broken(Property::LocalReads, || format!("{id} reads {given:?} at {index}, expected {right:?}")),
    }
}
