//! A wrapper for user-provided stores. It records the position of the latest committed entry, and
//! whether the node is quarantined after losing data. Both are kept in files in the server's data
//! directory.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use super::commit_bound::CommitBound;
use super::files::{IoContext as _, OsFiles};
use super::node_dir::remove_if_exists;
use super::{Loaded, Snapshots, Storage, StorageError, older_copy};
use crate::raft::{Base, Entry, LogPosition, Persist, Recovered};
use crate::util::durable;

/// The file that identifies a user-provided store. The suffix is the format version.
pub(crate) const IDENTITY_FILE: &str = "external-store-1";
pub(crate) const QUARANTINE_FILE: &str = "quarantine";
const COMMIT_FILE: &str = "commit";

pub(super) fn last_position(recovered: &Recovered) -> LogPosition {
    recovered.entries.last().map_or(recovered.base.position, Entry::position)
}

fn missing_entries(recovered: &Recovered, commit: &CommitBound) -> Option<String> {
    let last = last_position(recovered).index;
    let committed = commit.get().position.index;
    (last < committed).then(|| format!("the store ends at entry {last}, but once had entry {committed}"))
}

/// Says so if a store lacks entries that the data directory records as committed.
pub(crate) fn data_loss(recovered: &Recovered, data_dir: &Path) -> Result<Option<String>, StorageError> {
    Ok(missing_entries(recovered, &CommitBound::open(&OsFiles, &data_dir.join(COMMIT_FILE))?))
}

pub(crate) struct WithSideRecords<S> {
    store: S,
    commit: CommitBound,
    /// The path of the file that holds the quarantine reason. The file exists only during a
    /// quarantine.
    quarantine: PathBuf,
}

impl<S: Storage> WithSideRecords<S> {
    pub(crate) fn open(store: S, data_dir: &Path) -> Result<Self, StorageError> {
        let mut commit = CommitBound::open(&OsFiles, &data_dir.join(COMMIT_FILE))?;
        // When wrapping a built-in store, earlier releases let that store record the latest
        // committed entry. Copy its record, so that an upgrade does not lose it.
        commit.raise(store.committed().unwrap_or_default())?;
        Ok(Self { store, commit, quarantine: data_dir.join(QUARANTINE_FILE) })
    }
}

impl<S: Storage> Storage for WithSideRecords<S> {
    fn load(&mut self) -> Result<Loaded, StorageError> {
        let mut loaded = self.store.load()?;
        let recovered = &mut loaded.recovered;
        if let Some(reason) = missing_entries(recovered, &self.commit).filter(|_| recovered.quarantine.is_none()) {
            self.begin_quarantine(&reason)?;
        }
        match fs::read(&self.quarantine) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {}
            read => {
                let reason = String::from_utf8_lossy(&read.context("reading", &self.quarantine)?).into_owned();
                recovered.quarantine = Some(reason);
                recovered.promised = None;
            }
        }
        Ok(loaded)
    }

    fn persist(&mut self, writes: &[Persist]) -> Result<(), StorageError> {
        self.store.persist(writes)
    }

    fn settle(&mut self) -> Result<(), StorageError> {
        self.store.settle()
    }

    fn idle(&mut self) -> Result<(), StorageError> {
        self.store.idle()?;
        self.commit.sync()
    }

    fn begin_quarantine(&mut self, reason: &str) -> Result<(), StorageError> {
        durable::replace(&self.quarantine, durable::PRIVATE, reason.as_bytes()).context("writing", &self.quarantine)
    }

    fn note_committed(&mut self, entry: Base) -> Result<(), StorageError> {
        self.commit.raise(entry)
    }

    fn committed(&self) -> Option<Base> {
        Some(self.commit.get())
    }

    fn damage(&self) -> Option<String> {
        self.store.damage()
    }

    fn end_quarantine(&mut self) -> Result<(), StorageError> {
        self.store.end_quarantine()?;
        // A repaired copy votes, so the store that it had replaced must not come back.
        remove_if_exists(&self.quarantine.with_file_name(older_copy::FILE), |path| fs::remove_file(path))?;
        remove_if_exists(&self.quarantine, |path| fs::remove_file(path))?;
        let directory = durable::parent(&self.quarantine);
        durable::sync_dir(directory).context("syncing", directory)
    }

    fn snapshots(&self) -> Arc<dyn Snapshots> {
        self.store.snapshots()
    }
}

impl<S> Drop for WithSideRecords<S> {
    fn drop(&mut self) {
        if let Err(error) = self.commit.sync() {
            tracing::warn!(%error, "cannot sync the commit record");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::storage::contract::model::{Log, identity, load, put};
    use crate::storage::memory::{MemoryDisk, MemoryStorage};

    fn open(disk: &MemoryDisk, directory: &Path) -> WithSideRecords<MemoryStorage> {
        WithSideRecords::open(disk.open(&identity()).unwrap(), directory).unwrap()
    }

    #[test]
    fn data_loss_flag_persists_across_restarts_until_cleared() {
        let disk = MemoryDisk::new();
        let directory = tempfile::tempdir().unwrap();
        open(&disk, directory.path()).begin_quarantine("rolled back").unwrap();
        for _ in 0..2 {
            assert_eq!(load(&mut open(&disk, directory.path())).quarantine.as_deref(), Some("rolled back"));
        }
        open(&disk, directory.path()).end_quarantine().unwrap();
        assert_eq!(load(&mut open(&disk, directory.path())).quarantine, None);
    }

    #[test]
    fn store_reports_data_loss_if_entry_recorded_as_committed_is_missing() {
        let disk = MemoryDisk::new();
        let directory = tempfile::tempdir().unwrap();
        let mut log = Log::default();
        put(&mut open(&disk, directory.path()), &[log.append(1, 2, 1)]);
        let older = disk.copy();
        put(&mut open(&disk, directory.path()), &[log.append(1, 1, 1)]);
        let entry = Base { position: log.last(), chain: log.chain() };
        open(&disk, directory.path()).note_committed(entry).unwrap();
        assert_eq!(open(&disk, directory.path()).committed(), Some(entry));
        assert_eq!(load(&mut open(&disk, directory.path())).quarantine, None);
        assert!(load(&mut open(&older, directory.path())).quarantine.is_some());
    }
}
