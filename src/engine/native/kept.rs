//! Finds the nodes that an earlier console has left running with `--keep`.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use super::data_dir::{self, Ports};
use crate::raft::NodeId;
use crate::storage::fjall::node_dir;
use crate::storage::{StorageError, holds_a_store, lock_directory};
use crate::util::{durable, input};

/// The details that another console needs to attach to the cluster, displayed as a shell command.
#[derive(Clone, Debug)]
pub(crate) struct AttachHint {
    pub addresses: Vec<String>,
    pub token_file: PathBuf,
    /// The processes that were left running, once the session has ended.
    pub kept: Arc<OnceLock<Vec<u32>>>,
}

impl std::fmt::Display for AttachHint {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(
            f,
            "raft-tui attach {} --token-file {}",
            self.addresses.join(","),
            crate::util::text::shell_path(&self.token_file)
        )?;
        if let Some(kept) = self.kept.get().filter(|kept| !kept.is_empty()) {
            write!(f, "\nto stop them: kill {}", kept.iter().map(u32::to_string).collect::<Vec<_>>().join(" "))?;
        }
        Ok(())
    }
}

impl AttachHint {
    /// Describes the given nodes of the cluster in `data_dir`, which are running.
    pub(super) fn of_running(data_dir: &Path, ports: &Ports, nodes: &[NodeId]) -> Self {
        let process_ids: Vec<_> = nodes.iter().filter_map(|node| process_id(data_dir, *node)).collect();
        Self {
            addresses: nodes.iter().map(|node| ports.control_address(*node)).collect(),
            token_file: token_file(data_dir),
            kept: Arc::new(process_ids.into()),
        }
    }
}

pub(super) fn token_file(data_dir: &Path) -> PathBuf {
    data_dir.join("console.token")
}

/// Returns the id of the demo cluster that has this token file in its directory, if there is one.
pub(in crate::engine) fn cluster_of_token(file: &Path) -> Option<u128> {
    data_dir::cluster_id(durable::parent(&durable::link_target(file)))
}

pub(super) fn ready_file(data_dir: &Path, node: NodeId) -> PathBuf {
    data_dir.join(format!("{node}.ready"))
}

fn process_id(data_dir: &Path, node: NodeId) -> Option<u32> {
    let text = input::read_text(&ready_file(data_dir, node), input::SETTINGS).ok()?;
    serde_json::from_str::<serde_json::Value>(&text).ok()?["pid"].as_u64()?.try_into().ok()
}

/// Returns the nodes whose directories another process has locked.
pub(super) fn running_nodes(data_dir: &Path, ports: &Ports) -> Vec<NodeId> {
    let mut running = Vec::new();
    for node in (1..=ports.control.len() as u64).map(NodeId) {
        let path = node_dir(data_dir, node);
        if holds_a_store(&path) && matches!(lock_directory(&path), Err(StorageError::Locked { .. })) {
            running.push(node);
        }
    }
    running
}
