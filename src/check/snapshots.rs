//! Checks that a snapshot contains exactly the committed entries up to its last index (paper §7,
//! Figure 13).
//!
//! The check runs when a snapshot is taken, when it is written to disk, and when a node starts from
//! it.

use super::cluster_model::ClusterModel;
use super::{CheckResult, Property, broken};
use crate::raft::{Digest, LogPosition, NodeId};

pub(super) fn check(
    cluster: &mut ClusterModel,
    node: NodeId,
    last: LogPosition,
    chain: Digest,
    digest: Digest,
) -> CheckResult {
    if cluster.committed_at(last.index) != Some((last.term, chain)) {
        return broken(Property::Snapshots, || {
            format!("{node} has a snapshot at {last}, which is not the committed entry")
        });
    }
    let known = cluster.digests.get(last.index.0 as usize).copied().flatten();
    match known {
        Some(known) if known != digest => broken(Property::Snapshots, || {
            format!("{node} has a snapshot at {last} with digest {digest}, but the state machine had {known}")
        }),
        _ => Ok(()),
    }
}
