//! What the log's database needs of a key-value store: atomic batches with a sync, and reading in order.
//!
//! In a node that is fjall. Tests put a journal on simulated files in its place, so that the order of real writes is judged
//! on disks that lose, tear and reorder them.
//!
//! fjall 3.1.13 needs no `clear()`, no further use after an error, and every handle dropped before it is opened again. It gets
//! one worker and is told when to flush (`Fjall::flush_if_full`): of two workers, one would spin at 100 % of a core while
//! the other flushes; and one that gets its requests from commits fills its own queue with them, and deadlocks.
//!
//! Kept true: a batch is on disk whole, synced, when [`KeyValues::commit`] returns `Ok`.
//! Not here: keys and records (`database.rs`), opening a damaged database (`salvage.rs`).

use std::cell::Cell;
use std::fmt::Debug;
use std::path::Path;
use std::time::{Duration, Instant};

use fjall::config::{BlockSizePolicy, CompressionPolicy, FilterPolicy};
use fjall::{AbstractTree as _, CompressionType, Keyspace, KeyspaceCreateOptions, PersistMode, Slice};

use super::worker_failure;
use crate::storage::StorageError;
use crate::storage::files::Doing as _;
use crate::util::{durable, random};

/// Size of a memtable from which on it is flushed, in bytes: 3 MiB, and up to [`FLUSH_SPREAD`] more.
const FLUSH_BYTES: u64 = 3 << 20;
/// Replicas write the same, and must not all flush at the same moment.
const FLUSH_SPREAD: u64 = 768 << 10;
/// A flush blocks commits for ten syncs. Where a sync takes n times this long, flushes are n times as rare.
const FAST_SYNC: Duration = Duration::from_micros(600);
/// Size from which on a commit asks for a flush itself. It is fixed when a database is made.
const MEMTABLE_BYTES: u64 = 32 << 20;
/// A database without this key in [`Space::Meta`] was made with 4 MiB instead; fjall does not tell.
const LARGE_MEMTABLES: &str = "large_memtables";
/// Size of a block of a table.
const BLOCK_BYTES: u32 = 32 << 10;

/// The two keyspaces of a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Space {
    /// Index → the entries from there on.
    Log,
    /// All else.
    Meta,
}

/// Changes that become durable together; `None` removes a key.
pub type WriteBatch = Vec<(Space, Slice, Option<Slice>)>;

/// Takes keys with their values, and says whether it wants more.
pub type EachEntry<'a> = dyn FnMut(Result<(&[u8], &[u8]), EngineError>) -> bool + 'a;

/// Why a key-value store could not be opened or read.
#[derive(Debug)]
pub enum EngineError {
    /// Its files are not what was written.
    Damaged(String),
    /// Nothing shows that they are damaged: the disk may be full, or the process may be out of file descriptors.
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
        if is_damage { Self::Damaged(error.to_string()) } else { Self::Failed(failed("reading the database")(error)) }
    }
}

/// An open key-value store.
pub trait KeyValues: Send {
    /// Writes a batch and syncs it.
    fn commit(&self, batch: WriteBatch) -> Result<(), StorageError>;

    /// Frees the space of entries of [`Space::Log`] up to `last`, which are never read again. Some may stay, or come back after a
    /// crash.
    fn discard(&self, last: u64) -> Result<(), StorageError>;

    /// The value of a key in [`Space::Meta`].
    fn meta(&self, key: &str) -> Result<Option<Vec<u8>>, EngineError>;

    /// Passes the entries of [`Space::Log`] from `first` to `last` on, in order, until `each` returns false.
    fn log(&self, first: u64, last: u64, each: &mut EachEntry<'_>);
}

/// Makes and opens key-value stores somewhere else than in files of fjall.
pub trait Engine: Send + Sync + Debug {
    /// An empty store, in place of what was there.
    fn create(&self, path: &Path) -> Result<Box<dyn KeyValues>, StorageError>;

    /// What is there; the text says why that cannot be used.
    fn open(&self, path: &Path) -> Result<Result<Box<dyn KeyValues>, String>, StorageError>;
}

/// fjall.
pub(super) struct Fjall {
    // Dropped before `inner`: a surviving keyspace would keep its lock.
    log: Keyspace,
    meta: Keyspace,
    flush_bytes: u64,
    has_large_memtables: bool,
    /// The fastest commit since the last flush: about one sync.
    fastest: Cell<Duration>,
    inner: fjall::Database,
}

pub(super) fn failed(doing: &'static str) -> impl Fn(fjall::Error) -> StorageError {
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

/// How many times larger memtables get where a sync takes so long. They stay below [`MEMTABLE_BYTES`].
fn flush_factor(sync: Duration) -> u64 {
    (sync.div_duration_f64(FAST_SYNC) as u64).clamp(1, MEMTABLE_BYTES / (FLUSH_BYTES + FLUSH_SPREAD))
}

impl Fjall {
    fn new(inner: fjall::Database, log: Keyspace, meta: Keyspace) -> Self {
        let flush_bytes = FLUSH_BYTES + random::id() as u64 % FLUSH_SPREAD;
        let has_large_memtables = meta.contains_key(LARGE_MEMTABLES).unwrap_or(false);
        Self { log, meta, flush_bytes, has_large_memtables, fastest: Cell::new(Duration::MAX), inner }
    }

    pub(super) fn create(path: &Path) -> Result<Self, StorageError> {
        let inner = builder(path).open().map_err(failed("creating the database"))?;
        let keyspace = |name| {
            // Tables are read once, from start to end, when the node starts: filters and small blocks would only cost time.
            let options = || {
                KeyspaceCreateOptions::default()
                    .max_memtable_size(MEMTABLE_BYTES)
                    .filter_policy(FilterPolicy::disabled())
                    .data_block_size_policy(BlockSizePolicy::all(BLOCK_BYTES))
                    .data_block_compression_policy(CompressionPolicy::disabled())
            };
            inner.keyspace(name, options).map_err(failed("creating a keyspace"))
        };
        let (log, meta) = (keyspace("log")?, keyspace("meta")?);
        meta.insert(LARGE_MEMTABLES, []).map_err(failed("creating a keyspace"))?;
        // fjall syncs this directory before it creates the keyspaces in it, and not afterwards.
        let keyspaces = path.join("keyspaces");
        durable::sync_dir(&keyspaces).doing("syncing", &keyspaces)?;
        Ok(Self::new(inner, log, meta))
    }

    /// Opens what exists; `Ok(Err(..))` names a missing keyspace.
    pub(super) fn open(path: &Path) -> Result<Result<Self, &'static str>, fjall::Error> {
        let inner = builder(path).open()?;
        for name in ["log", "meta"] {
            if !inner.keyspace_exists(name) {
                return Ok(Err(name));
            }
        }
        let keyspace = |name| inner.keyspace(name, KeyspaceCreateOptions::default);
        let (log, meta) = (keyspace("log")?, keyspace("meta")?);
        Ok(Ok(Self::new(inner, log, meta)))
    }

    /// Waits while fjall would halt a write for its worker. fjall's own wait never ends if the worker fails meanwhile.
    fn wait_for_worker(&self) -> Result<(), StorageError> {
        let is_halted =
            |keyspace: &&Keyspace| keyspace.tree.sealed_memtable_count() >= 4 || keyspace.tree.l0_run_count() >= 30;
        while [&self.log, &self.meta].iter().any(is_halted) {
            self.inner.persist(PersistMode::Buffer).map_err(failed("writing the log"))?;
            std::thread::sleep(Duration::from_millis(2));
        }
        Ok(())
    }

    /// Lets the worker write full memtables to tables.
    fn flush_if_full(&self) -> Result<(), StorageError> {
        let factor = if self.has_large_memtables { flush_factor(self.fastest.get()) } else { 1 };
        for keyspace in [&self.log, &self.meta] {
            if keyspace.tree.active_memtable().size() >= self.flush_bytes * factor {
                self.fastest.set(Duration::MAX);
                keyspace.rotate_memtable().map_err(failed("flushing the log"))?;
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
        batch.commit().map_err(failed("writing the log"))?;
        self.fastest.set(self.fastest.get().min(started.elapsed()));
        self.flush_if_full()
    }

    /// Drops whole tables. Tombstones would cost a write for each entry, and make the worker merge every table with older ones.
    fn discard(&self, last: u64) -> Result<(), StorageError> {
        let (tree, last) = (&self.log.tree, last.to_be_bytes());
        // Dropping costs syncs even if there is nothing to drop.
        if tree.current_version().iter_tables().all(|table| **table.metadata.key_range.max() > last[..]) {
            return Ok(());
        }
        tree.drop_range(..=last).map_err(fjall::Error::from).map_err(failed("compacting the log"))
    }

    fn meta(&self, key: &str) -> Result<Option<Vec<u8>>, EngineError> {
        self.meta.get(key).map(|value| value.map(|bytes| bytes.to_vec())).map_err(EngineError::from)
    }

    fn log(&self, first: u64, last: u64, each: &mut EachEntry<'_>) {
        for guard in self.log.range(first.to_be_bytes()..=last.to_be_bytes()) {
            let goes_on = match guard.into_inner() {
                Ok((key, value)) => each(Ok((&key, &value))),
                Err(error) => each(Err(error.into())),
            };
            if !goes_on {
                return;
            }
        }
    }
}
