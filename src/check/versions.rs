//! No entry is of a kind that a member cannot read, while members run different versions of the program.
//!
//! Kept true: who is removed by an entry need not read it.
//! Not here: which kinds there are (`raft/versions.rs`).

use std::collections::BTreeMap;

use super::cluster_model::ClusterModel;
use super::{CheckResult, Property, broken};
use crate::raft::{Entry, NodeId};

/// Checks the entries that a node writes. `older`: what nodes read whose program is not the newest.
pub(super) fn check(
    cluster: &ClusterModel,
    older: &BTreeMap<NodeId, u16>,
    id: NodeId,
    entries: &[Entry],
) -> CheckResult {
    if older.is_empty() {
        return Ok(());
    }
    for entry in entries.iter().filter(|entry| entry.version() > 1) {
        let members = cluster.members_at(&cluster.node(id).log, entry.index).after_joint();
        let cannot = |node: &NodeId| older.get(node).is_some_and(|reads| *reads < entry.version());
        if let Some(node) = members.members().into_iter().find(cannot) {
            return broken(Property::Versions, || {
                let (at, version) = (entry.position(), entry.version());
                format!("{id} writes entry {at}, which requires version {version}, but {node} does not support it")
            });
        }
    }
    Ok(())
}
