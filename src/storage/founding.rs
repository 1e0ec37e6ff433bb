//! The folder of a node whose cluster begins with a state, and not with nothing: after a restore, or with one survivor.
//!
//! The folder is made aside, inside the one that it is to be, and its parts are moved to their places with the fence last.
//! Without a fence a folder that holds the rest is refused ([`StorageError::Amnesia`]), so half of one is never started.
//!
//! What a survivor has is read from a copy of its folder, because opening a store repairs it, and removes what is not used any
//! more.
//!
//! Kept true: a folder that holds anything stays as it is; what the new node has is what it was given, checked.
//! Not here: which identity a new cluster gets (`session/`), the files in the folder (`fjall/`).

use std::fs;
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use super::files::{Doing, Files as _, OsFiles};
use super::fjall::{FjallOptions, FjallStorage};
use super::folder::{Folder, Lock, holds_nothing, remove_if_there};
use super::{Identity, Storage as _, StorageError, fence};
use crate::raft::{Entry, Epoch, HardState, Index, Persist, PersistSnapshot, SnapshotMeta, SyncPoint};
use crate::util::durable;

/// What is made first, and the copy of a survivor's folder; a crash may leave them.
pub(super) const ASIDE: &str = "founding.tmp";
const COPY: &str = "survivor.tmp";
/// The parts of a node's folder that a new one needs, in the order in which they are put in place.
const PARTS: [&str; 5] = ["snap", "db", "mark", ORIGIN, "fence"];
/// The file that says what the directory was made from.
const ORIGIN: &str = "origin";
/// Bytes of entries that are written at a time, about.
const WRITE_BYTES: u64 = 4 << 20;

/// With what a node begins.
pub struct InitialState {
    /// Describes its source exactly, so that a repeated command can recognize its own result.
    pub origin: String,
    /// A term that no entry exceeds, and no vote.
    pub hard_state: HardState,
    /// A snapshot and its body.
    pub snapshot: Option<(SnapshotMeta, Box<dyn Read + Send>)>,
    /// The log after the snapshot, without gaps.
    pub entries: Vec<Entry>,
}

/// Whether a node can be founded in a folder: it is missing, or has nothing in it but what an interrupted attempt has left.
#[must_use]
pub fn is_free(path: &Path) -> bool {
    // The fence is moved last. While it is still aside, the parts that are in place belong to that attempt.
    let was_moving = path.join(ASIDE).join("fence").exists();
    let is_left = |entry: fs::DirEntry| {
        let name = entry.file_name();
        let is_part = was_moving && name != "fence" && PARTS.iter().any(|part| name == *part);
        is_part || name == ASIDE || name == COPY || name == "lock" || durable::is_of_file_system(&name)
    };
    holds_nothing(path) || fs::read_dir(path).is_ok_and(|mut entries| entries.all(|entry| entry.is_ok_and(is_left)))
}

/// Whether a node was founded in this directory from `origin`, and has never been started.
#[must_use]
pub fn is_founded(path: &Path, origin: &str) -> bool {
    // Founding opens the store once.
    let is_unstarted = fence::peek(&OsFiles, &path.join("fence")).is_some_and(|record| record.epoch == Epoch(1));
    is_unstarted && fs::read_to_string(path.join(ORIGIN)).is_ok_and(|found| found == origin)
}

/// Makes the folder of a node that begins so. It must be free.
pub fn found(
    path: &Path,
    identity: &Identity,
    initial: InitialState,
    options: FjallOptions,
) -> Result<(), StorageError> {
    if !is_free(path) {
        let source = io::Error::new(io::ErrorKind::AlreadyExists, "it is not empty; choose a new directory");
        return Err(StorageError::Io { doing: "creating a node in", path: path.to_owned(), source });
    }
    let aside = path.join(ASIDE);
    for part in PARTS.map(|part| path.join(part)) {
        remove_if_there(&part, |part| if part.is_dir() { fs::remove_dir_all(part) } else { fs::remove_file(part) })?;
    }
    remove_if_there(&aside, |path| fs::remove_dir_all(path))?;
    options.files.create_dir(path).doing("creating", path)?;
    let made = fill(&aside, identity, initial, options);
    if made.is_err() {
        // What is wrong has been found already.
        let _ = fs::remove_dir_all(&aside);
        return made;
    }
    for part in PARTS {
        let (from, to) = (aside.join(part), path.join(part));
        fs::rename(&from, &to).doing("renaming", &from)?;
        durable::sync_dir(path).doing("syncing", path)?;
    }
    remove_if_there(&aside, |path| fs::remove_dir_all(path))?;
    let parent = durable::parent(path);
    durable::sync_dir(parent).doing("syncing", parent)
}

/// A copy of the folder of a node that does not run, removed when this is dropped. Until then the folder itself is locked.
pub struct FolderCopy {
    path: PathBuf,
    /// The folder that it is in was made for it.
    is_new: bool,
    _lock: Lock,
}

impl FolderCopy {
    /// Copies the store in `from` into the folder `to`, which must be free.
    pub fn new(from: &Path, to: &Path) -> Result<Self, StorageError> {
        let folder = Folder::new(from);
        let lock = folder.enter()?;
        let (path, is_new) = (to.join(COPY), !to.exists());
        remove_if_there(&path, |path| fs::remove_dir_all(path))?;
        OsFiles.create_dir(&path).doing("creating", &path)?;
        // From here on it is removed, whatever fails.
        let copy = Self { path, is_new, _lock: lock };
        let parts = [&folder.fence, &folder.mark, &folder.database, &folder.snapshots, &folder.journal_aside];
        for part in parts.into_iter().filter(|part| part.exists()) {
            copy_all(part, &copy.path.join(part.file_name().unwrap_or_default())).doing("copying", part)?;
        }
        Ok(copy)
    }

    /// Where it is.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for FolderCopy {
    fn drop(&mut self) {
        if let Err(error) = fs::remove_dir_all(&self.path) {
            tracing::warn!(%error, path = %self.path.display(), "cannot remove a temporary copy");
        }
        if self.is_new {
            // Fails if a node was founded there.
            let _ = fs::remove_dir(durable::parent(&self.path));
        }
    }
}

fn copy_all(from: &Path, to: &Path) -> io::Result<()> {
    if !from.is_dir() {
        return fs::copy(from, to).map(drop);
    }
    fs::create_dir(to)?;
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        copy_all(&entry.path(), &to.join(entry.file_name()))?;
    }
    Ok(())
}

fn fill(aside: &Path, identity: &Identity, initial: InitialState, options: FjallOptions) -> Result<(), StorageError> {
    let InitialState { origin, hard_state, snapshot, entries } = initial;
    let mut store = FjallStorage::open(aside, identity, options)?;
    store.load()?;
    durable::create(&aside.join(ORIGIN), durable::PRIVATE, origin.as_bytes()).doing("writing", aside)?;
    let mut number = 0;
    let mut write = |store: &mut FjallStorage, snapshot, entries: Vec<Entry>| {
        number += 1;
        let point = SyncPoint { number, term: hard_state.current_term, index: Index::ZERO };
        let hard_state = Some(hard_state);
        let (entries, truncate_from, compact_to, pieces) = (entries.into(), None, None, Vec::new());
        store.persist(&[Persist { point, hard_state, truncate_from, entries, snapshot, compact_to, pieces }])?;
        store.settle()
    };
    let snapshot = match snapshot {
        Some((meta, mut body)) => {
            let copy = Box::new(move |to: &mut dyn io::Write| io::copy(&mut body, to).map(drop));
            let written = store.snapshots().write(meta.last, copy)?;
            if written != (meta.size_bytes, meta.checksum) {
                let why = format!("the state up to {} changed while it was copied; try again", meta.last);
                return Err(StorageError::Corrupt { path: aside.to_owned(), why });
            }
            Some(PersistSnapshot { meta, discard_log: true })
        }
        None => None,
    };
    write(&mut store, snapshot, Vec::new())?;
    let (mut some, mut bytes) = (Vec::new(), 0);
    for entry in entries {
        bytes += entry.cost_bytes();
        some.push(entry);
        if bytes >= WRITE_BYTES {
            write(&mut store, None, std::mem::take(&mut some))?;
            bytes = 0;
        }
    }
    if some.is_empty() { Ok(()) } else { write(&mut store, None, some) }
}
