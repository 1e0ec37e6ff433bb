//! The layout, lock and free space check of a node's directory.
//!
//! A directory that is in use or wasn't created by raft-tui is never modified. At most one
//! store can be open in a directory, across all processes.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder, File, OpenOptions, TryLockError};
use std::io;
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::StatVfs;

use super::files::IoContext;
use super::snapshots::is_snapshot_file;
use super::{StorageError, founding};
use crate::util::durable;

/// The name prefix of a corrupt database that was moved aside. The full name ends with a number.
const BROKEN_DATABASE_PREFIX: &str = "db.broken-";

/// With fewer free inodes, a volume counts as full. Work that has begun can still create its files.
const INODES_MIN: u64 = 32;

/// What to tell the operator of such a volume.
pub(crate) const NO_INODES: &str =
    "its file system has run out of inodes; delete files that other programs have left there";

/// The paths in a node's directory.
#[derive(Clone, Debug)]
pub(super) struct NodeDir {
    pub(super) path: PathBuf,
    pub(super) fence: PathBuf,
    pub(super) mark: PathBuf,
    pub(super) commit_bound: PathBuf,
    pub(super) database: PathBuf,
    pub(super) snapshots: PathBuf,
    /// A copy of the active journal as it was found, kept while the store is being opened.
    pub(super) journal_backup: PathBuf,
    /// A scratch database, for testing prefixes of the journal and for building a replacement.
    pub(super) scratch: PathBuf,
}

/// An exclusive lock on a node's directory, held while the store is open.
#[derive(Debug)]
pub(crate) struct Lock {
    _file: File,
}

/// Locks a node's directory without opening its store.
pub(crate) fn lock_directory(path: &Path) -> Result<Lock, StorageError> {
    NodeDir::new(path).lock()
}

/// Locks a node's directory without writing to it. Returns `None` if it has no lock file, which a
/// running node would have created.
pub(crate) fn lock_for_reading(dir: &Path) -> Result<Option<Lock>, StorageError> {
    let path = dir.join("lock");
    match File::open(&path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        opened => match opened.context("opening", &path) {
            // No node can start without opening it either.
            Err(error) if error.bad_sector().is_some() => Ok(None),
            opened => NodeDir::new(dir).take_lock(opened?, path).map(Some),
        },
    }
}

/// Returns whether a directory has any of the files that hold a store's data, however damaged.
pub(crate) fn holds_a_store(path: &Path) -> bool {
    let dir = NodeDir::new(path);
    dir.fence.exists() || dir.sign_of_a_store().is_some()
}

impl NodeDir {
    pub(super) fn new(path: &Path) -> Self {
        Self {
            path: path.to_owned(),
            fence: path.join("fence"),
            mark: path.join("mark"),
            commit_bound: path.join("commit"),
            database: path.join("db"),
            snapshots: path.join("snap"),
            journal_backup: path.join("journal.aside"),
            scratch: path.join("salvage.tmp"),
        }
    }

    /// Validates the directory, creates it if it is missing, and locks it.
    pub(super) fn lock(&self) -> Result<Lock, StorageError> {
        // Follow symbolic links, since the directory itself may be one.
        match fs::metadata(&self.path) {
            Ok(meta) if meta.is_dir() => self.reject_foreign()?,
            Ok(_) => {
                return Err(StorageError::Foreign { path: self.path.clone(), why: "it is not a directory".into() });
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                DirBuilder::new().mode(0o700).create(&self.path).context("creating", &self.path)?;
                let parent = durable::parent(&self.path);
                durable::sync_dir(parent).context("syncing", parent)?;
            }
            Err(source) => return Err(StorageError::Io { doing: "reading", path: self.path.clone(), source }),
        }
        let path = self.path.join("lock");
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .custom_flags(rustix::fs::OFlags::NOFOLLOW.bits().cast_signed())
            .open(&path)
            .context("opening", &path)?;
        self.take_lock(file, path)
    }

    /// Closes the databases to other users. A copy or an earlier release may have left them open.
    pub(super) fn make_private(&self) {
        for entry in fs::read_dir(&self.path).into_iter().flatten().flatten() {
            let path = entry.path();
            let is_database = path == self.database || entry.file_name().to_string_lossy().starts_with("db.broken");
            let holds_data = is_database || path == self.snapshots || path == self.journal_backup;
            if holds_data && let Ok(meta) = path.metadata() {
                // Only the owner may change a mode, and a node may write through its group.
                let _ = fs::set_permissions(path, fs::Permissions::from_mode(meta.permissions().mode() & !0o077));
            }
        }
    }

    fn take_lock(&self, file: File, path: PathBuf) -> Result<Lock, StorageError> {
        match durable::lock(&file) {
            Ok(()) => Ok(Lock { _file: file }),
            Err(TryLockError::WouldBlock) => Err(StorageError::Locked { path: self.path.clone() }),
            Err(TryLockError::Error(source)) => Err(StorageError::Io { doing: "locking", path, source }),
        }
    }

    /// Rejects a directory that lacks the `fence` file, which holds a node's identity, term and
    /// vote. An empty directory is accepted, and so are the leftovers of a crash while creating
    /// that file.
    fn reject_foreign(&self) -> Result<(), StorageError> {
        if !self.fence.exists() && self.path.join(founding::STAGING_DIR).exists() {
            let why = "`snapshot restore` or `recover` was interrupted here; run that command again".to_owned();
            return Err(StorageError::Foreign { path: self.path.clone(), why });
        }
        let mut unexpected = None;
        for found in fs::read_dir(&self.path).context("listing", &self.path)? {
            let name = found.context("listing", &self.path)?.file_name();
            if durable::is_system_entry(&name) {
                continue;
            }
            let name = name.to_string_lossy().into_owned();
            match name.as_str() {
                "fence" => return Ok(()),
                "lock" | "fence.tmp" => {}
                "mark" | "mark.tmp" | "commit" | "commit.tmp" | "db" | "snap" | "journal.aside" | "salvage.tmp"
                | "peers" | "peers.tmp" => {
                    unexpected = Some(Ok(name));
                }
                _ if name.starts_with(BROKEN_DATABASE_PREFIX) => unexpected = Some(Ok(name)),
                _ => {
                    unexpected = Some(Err(name));
                    if self.fence.exists() {
                        return Ok(());
                    }
                    break;
                }
            }
        }
        // A node also keeps logs and other files here, which must not make its directory look foreign.
        if let Some(name) = self.sign_of_a_store() {
            unexpected = Some(Ok(name.to_owned()));
        }
        match unexpected {
            None => Ok(()),
            Some(Ok(name)) => Err(StorageError::Amnesia {
                path: self.fence.clone(),
                why: format!("the fence is missing although `{name}` exists"),
            }),
            Some(Err(name)) => Err(StorageError::Foreign {
                path: self.path.clone(),
                why: format!("it contains `{name}` but no fence file"),
            }),
        }
    }

    /// Fails when less than `needed_bytes` are free.
    pub(super) fn check_space(&self, needed_bytes: u64) -> Result<(), StorageError> {
        if let Some(free_bytes) = free_bytes(&self.path).context("checking the data directory", &self.path)?
            && free_bytes < needed_bytes
        {
            if rustix::fs::statvfs(&self.path).is_ok_and(|space| lacks_inodes(&space)) {
                let source = io::Error::new(io::ErrorKind::StorageFull, NO_INODES);
                return Err(StorageError::Io { doing: "the disk is full at", path: self.path.clone(), source });
            }
            return Err(StorageError::NoSpace { path: self.path.clone(), free_bytes, needed_bytes });
        }
        Ok(())
    }

    /// Makes the directory's entries durable.
    pub(super) fn sync(&self) -> Result<(), StorageError> {
        durable::sync_dir(&self.path).context("syncing", &self.path)
    }

    /// Returns the first name for a damaged database that is not taken.
    pub(super) fn next_aside(&self) -> PathBuf {
        (1..u32::MAX)
            .map(|number| self.path.join(format!("{BROKEN_DATABASE_PREFIX}{number}")))
            .find(|path| !path.exists())
            .unwrap_or_else(|| self.path.join(format!("{BROKEN_DATABASE_PREFIX}0")))
    }

    /// Moves a corrupt database to `aside`, along with its original journal. Returns `false` if there
    /// is no database.
    pub(super) fn put_database_aside(&self, aside: &Path) -> Result<bool, StorageError> {
        if !self.database.exists() {
            return Ok(false);
        }
        fs::rename(&self.database, aside).context("renaming", &self.database)?;
        if self.journal_backup.exists() {
            fs::rename(&self.journal_backup, aside.join("journal.aside")).context("renaming", &self.journal_backup)?;
        }
        self.sync()?;
        Ok(true)
    }

    /// Returns the paths of the databases that were moved aside, oldest first.
    pub(super) fn databases_aside(&self) -> Result<Vec<PathBuf>, StorageError> {
        let mut numbered = BTreeMap::new();
        for found in fs::read_dir(&self.path).context("listing", &self.path)? {
            let found = found.context("listing", &self.path)?;
            let name = found.file_name();
            if let Some(number) = name.to_str().and_then(|name| name.strip_prefix(BROKEN_DATABASE_PREFIX))
                && let Ok(number) = number.parse::<u32>()
            {
                numbered.insert(number, found.path());
            }
        }
        Ok(numbered.into_values().collect())
    }

    /// Returns the name of a file that only a store has, even if the fence is lost.
    fn sign_of_a_store(&self) -> Option<&'static str> {
        if self.database.join("keyspaces").is_dir() {
            return Some("db");
        }
        let mut snapshots = fs::read_dir(&self.snapshots).into_iter().flatten().flatten();
        if snapshots.any(|file| is_snapshot_file(&file.path())) {
            return Some("snap");
        }
        self.databases_aside().is_ok_and(|aside| !aside.is_empty()).then_some("db.broken-N")
    }

    /// Removes the temporary files that are only needed during recovery.
    pub(super) fn remove_temp_files(&self) -> Result<(), StorageError> {
        remove_if_exists(&self.journal_backup, |path| fs::remove_file(path))?;
        remove_if_exists(&self.scratch, |path| fs::remove_dir_all(path))
    }
}

/// Returns the free space at `path`. Some file systems, such as ramfs, report no size at all.
pub(super) fn free_bytes(path: &Path) -> io::Result<Option<u64>> {
    let space = rustix::fs::statvfs(path)?;
    if lacks_inodes(&space) {
        return Ok(Some(0));
    }
    Ok((space.f_blocks > 0).then(|| space.f_bavail.saturating_mul(space.f_frsize)))
}

/// Whether a file system can take too few more files. Some do not count them: btrfs reports none, and
/// exFAT on macOS one.
pub(crate) const fn lacks_inodes(space: &StatVfs) -> bool {
    space.f_files >= INODES_MIN && space.f_favail < INODES_MIN
}

/// Returns `true` if a directory is missing, empty, or contains only files from an interrupted
/// first start.
#[must_use]
pub fn is_empty_data_dir(path: &Path) -> bool {
    let Ok(entries) = fs::read_dir(path) else { return !path.exists() };
    entries
        .flatten()
        .map(|entry| entry.file_name())
        .all(|name| durable::is_system_entry(&name) || ["lock", "fence.tmp"].iter().any(|leftover| name == *leftover))
}

/// Calls `remove` on `path`, ignoring the error if the path doesn't exist.
pub(super) fn remove_if_exists(path: &Path, remove: impl Fn(&Path) -> io::Result<()>) -> Result<(), StorageError> {
    match remove(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        done => done.context("removing", path),
    }
}
