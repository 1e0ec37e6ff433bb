//! Where a node reached the other members last, so that it finds them when it is started again.
//!
//! The log has the addresses of members that were added, and `--peers` those of the first ones. A node that has joined lacks the
//! latter: its peers tell them. Without this file, it could not ask a member for its vote that does not know it yet.
//!
//! Kept true: it is a hint, and what the log or `--peers` says counts more; a file that cannot be read or written costs nothing else.
//! Not here: who counts as a member, and which address counts (`transport/tcp/roster.rs`).

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use crate::raft::NodeId;
use crate::util::durable;

/// The file in the node's folder: a line for each member, its id and its address.
const NAME: &str = "addresses";
/// More than any cluster needs.
const BYTES_MAX: u64 = 64 << 10;

/// The addresses that are in the file.
pub(super) struct AddressBook {
    path: PathBuf,
    kept: BTreeMap<NodeId, String>,
}

impl AddressBook {
    pub(super) fn open(data_dir: &Path) -> Self {
        let path = data_dir.join(NAME);
        let is_sane = fs::metadata(&path).is_ok_and(|meta| meta.is_file() && meta.len() <= BYTES_MAX);
        let text = if is_sane { fs::read_to_string(&path).unwrap_or_default() } else { String::new() };
        let entry = |line: &str| {
            let (id, address) = line.split_once(' ')?;
            Some((NodeId(id.parse().ok()?), address.to_owned()))
        };
        Self { path, kept: text.lines().filter_map(entry).collect() }
    }

    pub(super) fn addresses(&self) -> BTreeMap<NodeId, String> {
        self.kept.clone()
    }

    /// Writes these addresses down, if any is new.
    pub(super) fn keep(&mut self, now: BTreeMap<NodeId, String>) {
        if now.is_empty() || now == self.kept {
            return;
        }
        let lines: Vec<_> = now.iter().map(|(id, address)| format!("{} {address}\n", id.0)).collect();
        self.kept = now;
        let path = self.path.clone();
        // The disk may be slow.
        tokio::task::spawn_blocking(move || {
            if let Err(error) = durable::replace(&path, durable::PRIVATE, lines.concat().as_bytes()) {
                tracing::warn!(%error, "cannot save the addresses of the other members");
            }
        });
    }
}
