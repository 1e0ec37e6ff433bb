//! Checks that, in a cluster of mixed releases, the log contains no entry that a member cannot
//! read.
//!
//! A member does not need to be able to read the entry that removes it.

use std::collections::BTreeMap;

use super::cluster_model::ClusterModel;
use super::{CheckResult, Property, broken};
use crate::raft::{Entry, NodeId};

/// Checks the entries that a node writes. `log_versions` holds the newest entry version supported
/// by each node that runs an older release.
pub(super) fn check(
    cluster: &ClusterModel,
    log_versions: &BTreeMap<NodeId, u16>,
    id: NodeId,
    entries: &[Entry],
) -> CheckResult {
    if log_versions.is_empty() {
        return Ok(());
    }
    for entry in entries.iter().filter(|entry| entry.version() > 1) {
        let members = cluster.members_at(&cluster.node(id).log, entry.index).after_joint();
        let cannot_read = |node: &NodeId| log_versions.get(node).is_some_and(|supported| *supported < entry.version());
        if let Some(node) = members.members().into_iter().find(cannot_read) {
            return broken(Property::Versions, || {
                let at = entry.position();
                let version = entry.version();
                format!("{id} writes entry {at}, which requires version {version}, but {node} does not support it")
            });
        }
    }
    Ok(())
}
