//! Creates a node directory from existing state, for restoring a backup or recovering a cluster
//! from a single surviving node.
//!
//! The store is built in a staging subdirectory, and its files are then moved into place. The
//! `fence` file, which holds the term and vote, is moved last. A directory without that file is
//! rejected, so a partially created node never starts. A non-empty directory is never modified, and
//! the initial state is verified as it is written.

use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use super::files::{Files as _, IoContext, OsFiles};
use super::fjall::{FjallOptions, FjallStorage};
use super::node_dir::{is_empty_data_dir, remove_if_exists};
use super::{Identity, Storage, StorageError, fence};
use crate::model::lineage::{Ancestry, Predecessor};
use crate::raft::{Entry, Epoch, HardState, Index, Persist, PersistSnapshot, SnapshotMeta, SyncPoint};
use crate::util::durable;

/// The temporary subdirectory in which a new store is built. A crash may leave it behind.
pub(super) const STAGING_DIR: &str = "founding.tmp";
/// The temporary subdirectory for copies of the surviving node's databases, when recovering a cluster
/// from that node. A crash may leave it behind.
const COPY_DIR: &str = "survivor.tmp";
/// The files and directories of a new node, in the order in which they are moved into place.
const PARTS: [&str; 7] = ["snap", "db", "mark", ORIGIN_FILE, Predecessor::FILE, Ancestry::FILE, "fence"];
/// The name of the file that records [`InitialState::origin`].
const ORIGIN_FILE: &str = "origin";
/// The approximate size of each batch of entries.
const BATCH_BYTES: u64 = 4 << 20;

/// The state that a new node directory is created with.
pub(crate) struct InitialState {
    /// Identifies where the state came from, so that rerunning a restore or recovery can recognize
    /// a directory that it already created.
    pub origin: String,
    pub ancestry: Ancestry,
    /// The initial term and vote. The term must be at least that of every entry, and the vote must
    /// be empty.
    pub hard_state: HardState,
    /// A snapshot and its body.
    pub snapshot: Option<(SnapshotMeta, Box<dyn Read + Send>)>,
    /// The log after the snapshot, without gaps.
    pub entries: Vec<Entry>,
}

/// Returns whether a node can be created at `path`: the directory must be missing, empty, or
/// contain only leftovers from an interrupted attempt.
pub(crate) fn is_unused(path: &Path) -> bool {
    // The term and vote file (`fence`) is moved into place last. If it is still in the staging
    // directory, the move was interrupted, and the files that were already moved are leftovers too.
    let was_moving = path.join(STAGING_DIR).join("fence").exists();
    let is_leftover = |entry: fs::DirEntry| {
        let name = entry.file_name();
        let is_part = was_moving && name != "fence" && PARTS.iter().any(|part| name == *part);
        is_part || name == STAGING_DIR || name == COPY_DIR || name == "lock" || durable::is_system_entry(&name)
    };
    is_empty_data_dir(path)
        || fs::read_dir(path).is_ok_and(|mut entries| entries.all(|entry| entry.is_ok_and(is_leftover)))
}

/// Returns whether the node at `path` was created from `origin` and has never been started.
pub(crate) fn is_created_from(path: &Path, origin: &str) -> bool {
    // The epoch counts how often the store was opened. Creating the node opens it once, so a node
    // that has never started has epoch 1.
    let is_unstarted = fence::peek(&OsFiles, &path.join("fence")).is_some_and(|record| record.epoch == Epoch(1));
    is_unstarted && fs::read_to_string(path.join(ORIGIN_FILE)).is_ok_and(|found| found == origin)
}

/// Creates a node directory that contains `initial`. Fails if `path` already holds data (see
/// [`is_unused`]).
pub(crate) fn create_node_dir(
    path: &Path,
    identity: &Identity,
    initial: InitialState,
    options: FjallOptions,
) -> Result<(), StorageError> {
    if !is_unused(path) {
        let source = io::Error::new(io::ErrorKind::AlreadyExists, "it is not empty; choose a new directory");
        return Err(StorageError::Io { doing: "creating a node in", path: path.to_owned(), source });
    }
    let staging = path.join(STAGING_DIR);
    for part in PARTS.map(|part| path.join(part)) {
        remove_if_exists(&part, |part| if part.is_dir() { fs::remove_dir_all(part) } else { fs::remove_file(part) })?;
    }
    remove_if_exists(&staging, |path| fs::remove_dir_all(path))?;
    options.files.create_dir(path).context("creating", path)?;
    let result = write_initial_state(&staging, identity, initial, options);
    if result.is_err() {
        // Ignore cleanup errors, since the original error is more useful.
        let _ = fs::remove_dir_all(&staging);
        return result;
    }
    for part in PARTS {
        let from = staging.join(part);
        let to = path.join(part);
        // A cluster that has yet to elect a leader names no predecessor.
        if part == Predecessor::FILE && !from.exists() {
            continue;
        }
        fs::rename(&from, &to).context("renaming", &from)?;
        durable::sync_dir(path).context("syncing", path)?;
    }
    remove_if_exists(&staging, |path| fs::remove_dir_all(path))?;
    let parent = durable::parent(path);
    durable::sync_dir(parent).context("syncing", parent)
}

/// A temporary directory inside a future node directory. Dropping it deletes it.
pub(crate) struct Scratch {
    path: PathBuf,
    /// Whether the parent directory was created just for this one.
    created_parent: bool,
}

impl Scratch {
    /// Creates an empty subdirectory of `to`, which must not hold any data (see [`is_unused`]).
    pub(crate) fn new(to: &Path) -> Result<Self, StorageError> {
        let path = to.join(COPY_DIR);
        let created_parent = !to.exists();
        remove_if_exists(&path, |path| fs::remove_dir_all(path))?;
        OsFiles.create_dir(&path).context("creating", &path)?;
        Ok(Self { path, created_parent })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for Scratch {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.path) {
            tracing::warn!(%error, path = %self.path.display(), "cannot remove a temporary copy");
        }
        if self.created_parent {
            // This fails harmlessly if something else has been put there.
            let _ = fs::remove_dir(durable::parent(&self.path));
        }
    }
}

fn write_initial_state(
    staging: &Path,
    identity: &Identity,
    initial: InitialState,
    options: FjallOptions,
) -> Result<(), StorageError> {
    let mut store = FjallStorage::open(staging, identity, options)?;
    store.load()?;
    durable::create(&staging.join(ORIGIN_FILE), durable::PRIVATE, initial.origin.as_bytes())
        .context("writing", staging)?;
    write_ancestry(staging, &initial.ancestry)?;
    fill(&mut store, initial, staging)
}

pub(crate) fn write_ancestry(dir: &Path, ancestry: &Ancestry) -> Result<(), StorageError> {
    for (name, text) in ancestry.files() {
        let Some(text) = text else { continue };
        let path = dir.join(name);
        durable::replace(&path, durable::PRIVATE, text.as_bytes()).context("writing", &path)?;
    }
    Ok(())
}

/// Writes the initial state to a store that has been loaded. `path` is for error messages.
pub(crate) fn fill(store: &mut dyn Storage, initial: InitialState, path: &Path) -> Result<(), StorageError> {
    let InitialState { hard_state, snapshot, entries, .. } = initial;
    let mut number = 0;
    let mut write = |store: &mut dyn Storage, snapshot, entries: Vec<Entry>| {
        number += 1;
        let point = SyncPoint { number, term: hard_state.current_term, index: Index::ZERO };
        let hard_state = Some(hard_state);
        let entries = entries.into();
        let pieces = Vec::new();
        store.persist(&[Persist {
            point,
            hard_state,
            truncate_from: None,
            entries,
            snapshot,
            compact_to: None,
            pieces,
        }])?;
        store.settle()
    };
    let snapshot = match snapshot {
        Some((meta, mut body)) => {
            let copy = Box::new(move |to: &mut dyn io::Write| io::copy(&mut body, to).map(drop));
            let written = store.snapshots().write(meta.last, copy)?;
            if written != (meta.size_bytes, meta.checksum) {
                let why = format!("the state up to {} changed while it was copied; try again", meta.last);
                return Err(StorageError::Corrupt { path: path.to_owned(), why });
            }
            Some(PersistSnapshot { meta, discard_log: true })
        }
        None => None,
    };
    write(store, snapshot, Vec::new())?;
    let mut batch = Vec::new();
    let mut bytes = 0;
    for entry in entries {
        bytes += entry.cost_bytes();
        batch.push(entry);
        if bytes >= BATCH_BYTES {
            write(store, None, std::mem::take(&mut batch))?;
            bytes = 0;
        }
    }
    if batch.is_empty() { Ok(()) } else { write(store, None, batch) }
}
