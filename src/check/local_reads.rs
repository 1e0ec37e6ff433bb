//! Checks local reads (paper §8; `level` in `docs/reference/formats.md`).
//!
//! A local read is not linearizable, and can be arbitrarily stale. It must still return a state
//! that the cluster has been in: the state after the node's applied index, which is included in the
//! reply. That index must be committed, and must not decrease while the node runs. Each reply is
//! compared with the checker's reference model at the moment the node produces it.

use super::cluster_model::ClusterModel;
use super::kv_model::replies_match;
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
    let expected = witness.expected_reply(index, query);
    match KvReply::decode(reply) {
        Ok(actual) if replies_match(&expected, &actual) => Ok(()),
        actual => broken(Property::LocalReads, || format!("{id} reads {actual:?} at {index}, expected {expected:?}")),
    }
}
