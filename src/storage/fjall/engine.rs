//! The key-value interface under the log database, and its fjall implementation.
//!
//! The log needs atomic, synced batches and ordered reads. Tests substitute a journal on simulated
//! files, to check the real write order on disks that lose, tear and reorder writes.
//!
//! With fjall 3.1.14, avoid `clear()`, don't use a database after an error, and drop every handle
//! before reopening it. We run a single worker and trigger flushes explicitly
//! (`Fjall::flush_if_full`). A second worker would spin at 100% CPU while the first one flushes,
//! and a worker that receives flush requests from commits fills its own queue and deadlocks.
//!
//! Each replica flushes at a different size, so that their flushes are staggered.

use std::cell::Cell;
use std::fmt::Debug;
use std::path::Path;
use std::time::{Duration, Instant};

use fjall::config::{BlockSizePolicy, CompressionPolicy, FilterPolicy};
use fjall::{AbstractTree as _, CompressionType, Keyspace, KeyspaceCreateOptions, PersistMode, Slice};

use super::worker_failure;
use crate::storage::StorageError;
use crate::storage::files::IoContext as _;
use crate::util::{durable, random};

/// The base memtable size that triggers a flush. A random amount up to [`FLUSH_JITTER_BYTES`] is
/// added.
const FLUSH_BYTES: u64 = 3 << 20;
/// Random jitter for the flush threshold, so that replicas don't all flush at the same moment.
const FLUSH_JITTER_BYTES: u64 = 768 << 10;
/// How long a sync takes on a fast disk. Slower disks flush their memtables proportionally less
/// often, because each flush blocks commits for about ten syncs.
const FAST_SYNC: Duration = Duration::from_micros(600);
/// The memtable size at which fjall itself requests a flush. Fixed when the database is created.
const MEMTABLE_BYTES: u64 = 32 << 20;
/// A marker key in [`Space::Meta`]. If present, the database was created with a memtable size of
/// [`MEMTABLE_BYTES`] rather than the older 4 MiB. The marker is needed because fjall offers no way
/// to read that setting.
const LARGE_MEMTABLES: &str = "large_memtables";
/// The size of a data block in fjall's tables.
const BLOCK_BYTES: u32 = 32 << 10;

/// The two keyspaces of a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Space {
    /// Holds the log in segments of consecutive entries, each keyed by its first index.
    Log,
    /// Holds all records other than log entries.
    Meta,
}

/// A set of changes that become durable atomically. A value of `None` removes the key.
pub type WriteBatch = Vec<(Space, Slice, Option<Slice>)>;

/// A callback that receives each key and value of a scan, and returns `false` to stop.
pub type EachEntry<'a> = dyn FnMut(Result<(&[u8], &[u8]), EngineError>) -> bool + 'a;

/// Why a key-value store could not be opened or read.
#[derive(Debug)]
pub enum EngineError {
    /// The store's files are corrupt.
    Damaged(String),
    /// The operation failed with no sign of corruption, for example because the disk is full or the
    /// process is out of file descriptors.
    Failed(StorageError),
}

impl From<fjall::Error> for EngineError {
    fn from(error: fjall::Error) -> Self {
        use std::io::ErrorKind::{InvalidData, InvalidInput, NotFound, Other, UnexpectedEof};
        let is_damage = match &error {
            fjall::Error::Io(source) | fjall::Error::Storage(fjall::LsmError::Io(source)) => {
                matches!(source.kind(), InvalidData | InvalidInput | NotFound | Other | UnexpectedEof)
            }
            fjall::Error::InvalidVersion(Some(_)) | fjall::Error::Poisoned | fjall::Error::Locked => false,
            _ => true,
        };
        if is_damage {
            Self::Damaged(error.to_string())
        } else {
            Self::Failed(storage_error("reading the database")(error))
        }
    }
}

/// An open key-value store.
pub trait KeyValues: Send {
    /// Writes a batch atomically. The batch is durable when this returns `Ok`.
    fn commit(&self, batch: WriteBatch) -> Result<(), StorageError>;

    /// Frees the space of keys up to `last` in [`Space::Log`], which will never be read again. This
    /// is best effort: some keys may remain, or reappear after a crash.
    fn discard(&self, last: u64) -> Result<(), StorageError>;

    /// Returns the value of a key in [`Space::Meta`].
    fn meta(&self, key: &str) -> Result<Option<Vec<u8>>, EngineError>;

    /// Scans `first..=last` in [`Space::Log`] in order, until `each` returns `false`.
    fn log(&self, first: u64, last: u64, each: &mut EachEntry<'_>);
}

/// Creates and opens key-value stores that replace fjall in tests.
pub trait Engine: Send + Sync + Debug {
    /// Creates an empty store, replacing any existing one at `path`.
    fn create(&self, path: &Path) -> Result<Box<dyn KeyValues>, StorageError>;

    /// Opens an existing store. The inner error explains why the store is unusable.
    fn open(&self, path: &Path) -> Result<Result<Box<dyn KeyValues>, String>, StorageError>;
}

/// The fjall implementation of [`KeyValues`].
pub(super) struct Fjall {
    // The keyspaces must be dropped before `inner`, or they would keep the database locked.
    log: Keyspace,
    meta: Keyspace,
    flush_bytes: u64,
    has_large_memtables: bool,
    /// An estimate of how long a disk sync takes: the duration of the fastest batch commit since
    /// the last memtable flush.
    fastest_commit: Cell<Duration>,
    inner: fjall::Database,
}

pub(super) fn storage_error(doing: &'static str) -> impl Fn(fjall::Error) -> StorageError {
    move |error| match error {
        fjall::Error::Poisoned => match worker_failure::newest() {
            Some(source) => StorageError::Io { doing: "writing a table of", path: "db".into(), source },
            None => StorageError::Poisoned(format!("{doing}: an earlier write of the database failed")),
        },
        fjall::Error::Io(source) | fjall::Error::Storage(fjall::LsmError::Io(source)) => {
            StorageError::Io { doing, path: "db".into(), source }
        }
        other => StorageError::Database { doing, why: other.to_string() },
    }
}

fn builder(path: &Path) -> fjall::DatabaseBuilder<fjall::Database> {
    fjall::Database::builder(path)
        .worker_threads(1)
        .cache_size(4 << 20)
        .max_journaling_size(64 << 20)
        .max_cached_files(Some(64))
        .journal_compression(CompressionType::None)
}

/// Returns the factor by which to raise the memtable flush threshold, given how long a disk sync
/// takes. Slower disks flush less often. The factor is capped so that memtables stay below
/// [`MEMTABLE_BYTES`].
fn flush_factor(sync: Duration) -> u64 {
    (sync.div_duration_f64(FAST_SYNC) as u64).clamp(1, MEMTABLE_BYTES / (FLUSH_BYTES + FLUSH_JITTER_BYTES))
}

impl Fjall {
    fn new(inner: fjall::Database, log: Keyspace, meta: Keyspace) -> Self {
        let flush_bytes = FLUSH_BYTES + random::id() as u64 % FLUSH_JITTER_BYTES;
        let has_large_memtables = meta.contains_key(LARGE_MEMTABLES).unwrap_or(false);
        Self { log, meta, flush_bytes, has_large_memtables, fastest_commit: Cell::new(Duration::MAX), inner }
    }

    pub(super) fn create(path: &Path) -> Result<Self, StorageError> {
        // The modes of fjall's files follow the umask, so the directory must keep others out.
        durable::create_dir_all(path).context("creating", path)?;
        let inner = builder(path).open().map_err(storage_error("creating the database"))?;
        let keyspace = |name| {
            // Tables are only scanned once, at startup, so filters and small blocks don't help.
            let options = || {
                KeyspaceCreateOptions::default()
                    .max_memtable_size(MEMTABLE_BYTES)
                    .filter_policy(FilterPolicy::disabled())
                    .data_block_size_policy(BlockSizePolicy::all(BLOCK_BYTES))
                    .data_block_compression_policy(CompressionPolicy::disabled())
            };
            inner.keyspace(name, options).map_err(storage_error("creating a keyspace"))
        };
        let log = keyspace("log")?;
        let meta = keyspace("meta")?;
        meta.insert(LARGE_MEMTABLES, []).map_err(storage_error("creating a keyspace"))?;
        // fjall syncs this directory before it creates the keyspaces in it, but not afterwards.
        // Sync it again to make them durable.
        let keyspaces = path.join("keyspaces");
        durable::sync_dir(&keyspaces).context("syncing", &keyspaces)?;
        Ok(Self::new(inner, log, meta))
    }

    /// Opens an existing database. The inner error is the name of a missing keyspace.
    pub(super) fn open(path: &Path) -> Result<Result<Self, &'static str>, fjall::Error> {
        let inner = builder(path).open()?;
        for name in ["log", "meta"] {
            if !inner.keyspace_exists(name) {
                return Ok(Err(name));
            }
        }
        let keyspace = |name| inner.keyspace(name, KeyspaceCreateOptions::default);
        let log = keyspace("log")?;
        let meta = keyspace("meta")?;
        Ok(Ok(Self::new(inner, log, meta)))
    }

    /// Waits for fjall's background worker to catch up, so that the next write does not block
    /// inside fjall. A write that blocks there hangs forever if the worker fails.
    fn wait_for_worker(&self) -> Result<(), StorageError> {
        let is_backlogged =
            |keyspace: &&Keyspace| keyspace.tree.sealed_memtable_count() >= 4 || keyspace.tree.l0_run_count() >= 30;
        while [&self.log, &self.meta].iter().any(is_backlogged) {
            self.inner.persist(PersistMode::Buffer).map_err(storage_error("writing the log"))?;
            std::thread::sleep(Duration::from_millis(2));
        }
        Ok(())
    }

    /// Hands full memtables to the background worker to be flushed.
    fn flush_if_full(&self) -> Result<(), StorageError> {
        let factor = if self.has_large_memtables { flush_factor(self.fastest_commit.get()) } else { 1 };
        for keyspace in [&self.log, &self.meta] {
            if keyspace.tree.active_memtable().size() >= self.flush_bytes * factor {
                self.fastest_commit.set(Duration::MAX);
                keyspace.rotate_memtable().map_err(storage_error("flushing the log"))?;
            }
        }
        Ok(())
    }
}

impl KeyValues for Fjall {
    fn commit(&self, changes: WriteBatch) -> Result<(), StorageError> {
        let mut batch = self.inner.batch().durability(Some(PersistMode::SyncData));
        for (space, key, value) in changes {
            let keyspace = match space {
                Space::Log => &self.log,
                Space::Meta => &self.meta,
            };
            match value {
                Some(value) => batch.insert(keyspace, key, value),
                None => batch.remove(keyspace, key),
            }
        }
        self.wait_for_worker()?;
        let started = Instant::now();
        batch.commit().map_err(storage_error("writing the log"))?;
        self.fastest_commit.set(self.fastest_commit.get().min(started.elapsed()));
        self.flush_if_full()
    }

    /// Discards log entries by dropping whole tables. Tombstones would cost a write per entry, and
    /// would make fjall's background worker merge every table with older ones.
    fn discard(&self, last: u64) -> Result<(), StorageError> {
        // A full journal is deleted only once both keyspaces are flushed, and `meta` rarely fills.
        if self.inner.journal_count() > 1 {
            for keyspace in [&self.log, &self.meta] {
                keyspace.rotate_memtable().map_err(storage_error("flushing the log"))?;
            }
        }
        let tree = &self.log.tree;
        let last = last.to_be_bytes();
        // `drop_range` syncs even if there is nothing to drop, so check first.
        if tree.current_version().iter_tables().all(|table| **table.metadata.key_range.max() > last[..]) {
            return Ok(());
        }
        tree.drop_range(..=last).map_err(fjall::Error::from).map_err(storage_error("compacting the log"))?;
        // fjall keeps the files for its old versions until the next flush, which never comes while the disk
        // is full. Only this thread reads, so no old version is in use.
        if let Err(error) = tree.get_version_history_lock().maintenance(self.log.path(), self.inner.visible_seqno()) {
            tracing::warn!(%error, "old tables of the log were not removed");
        }
        Ok(())
    }

    fn meta(&self, key: &str) -> Result<Option<Vec<u8>>, EngineError> {
        self.meta.get(key).map(|value| value.map(|bytes| bytes.to_vec())).map_err(EngineError::from)
    }

    fn log(&self, first: u64, last: u64, each: &mut EachEntry<'_>) {
        for guard in self.log.range(first.to_be_bytes()..=last.to_be_bytes()) {
            let keep_going = match guard.into_inner() {
                Ok((key, value)) => each(Ok((&key, &value))),
                Err(error) => each(Err(error.into())),
            };
            if !keep_going {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn discarded_tables_leave_the_disk_without_another_write() {
        let directory = tempfile::tempdir().unwrap();
        let store = Fjall::create(directory.path()).unwrap();
        store.commit(vec![(Space::Log, Slice::new(&1_u64.to_be_bytes()), Some("entry".into()))]).unwrap();
        store.log.rotate_memtable_and_wait().unwrap();
        let tables = store.log.path().join("tables");
        assert_eq!(tables.read_dir().unwrap().count(), 1);
        store.discard(1).unwrap();
        crate::support::wait::until("the removal of the table", || tables.read_dir().unwrap().count() == 0);
    }
}
