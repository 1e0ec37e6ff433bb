//! Saves the last known addresses of the other members, so that a restarted node can reach them.
//!
//! The founding members' addresses come from `--peers`, and those of later members come from the
//! log. A node that joined later has no `--peers`, so it learns the founders' addresses from other
//! nodes. Without this file, it would forget them on restart. It could then not request a vote from
//! a founder that does not know about it yet.
//!
//! The file is only a hint: the log and `--peers` take precedence, and I/O errors are not fatal.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};

use crate::raft::NodeId;
use crate::util::durable;

/// The name of the address file in the data directory. Each line has a member's ID and address.
const NAME: &str = "addresses";
/// The maximum size of the address file, which is more than any cluster needs.
const BYTES_MAX: u64 = 64 << 10;

/// The saved peer addresses.
pub(super) struct AddressBook {
    path: PathBuf,
    saved: BTreeMap<NodeId, String>,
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
        Self { path, saved: text.lines().filter_map(entry).collect() }
    }

    pub(super) fn addresses(&self) -> BTreeMap<NodeId, String> {
        self.saved.clone()
    }

    /// Saves the addresses in the background, if they have changed.
    pub(super) fn save(&mut self, addresses: BTreeMap<NodeId, String>) {
        if addresses.is_empty() || addresses == self.saved {
            return;
        }
        let lines: Vec<_> = addresses.iter().map(|(id, address)| format!("{} {address}\n", id.0)).collect();
        self.saved = addresses;
        let path = self.path.clone();
        // Write on a blocking thread, since the disk may be slow.
        tokio::task::spawn_blocking(move || {
            if let Err(error) = durable::replace(&path, durable::PRIVATE, lines.concat().as_bytes()) {
                tracing::warn!(%error, "cannot save the addresses of the other members");
            }
        });
    }
}
