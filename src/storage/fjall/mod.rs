//! The on-disk store, which keeps the log in a fjall database (paper Figure 2, §7).
//!
//! Each `node-N/` directory contains `lock`, `fence` (the term and vote), `mark` (the last
//! acknowledged log position), `commit` (the known commit position), `snap/` and `db/`.
//!
//! A write proceeds in this order:
//!
//! 1. Write the term and vote to the `fence` file, if they changed.
//! 2. Write any snapshot pieces, and the record beside a complete snapshot file.
//! 3. If the log is being truncated, lower the last acknowledged position in the `mark` file.
//! 4. Write and sync one database batch, which includes the body of a small snapshot.
//! 5. Record the new end of the log in the `mark` file.
//! 6. Remove the snapshot files that the batch has made unnecessary.
//!
//! A vote is durable once it is in the `fence` file, which holds the authoritative term and vote.
//! The database gets a copy with the next batch.
//!
//! Either every acknowledged write is recovered, or the node is quarantined.

pub(super) mod copies;
mod database;
#[doc(hidden)]
pub mod engine;
mod opening;
mod salvage;
mod template;
#[doc(hidden)]
pub mod worker_failure;

pub(super) use salvage::copy_without_trailing_zeros;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use database::{Change, Database, SnapshotPointer};
#[doc(hidden)]
pub use engine::{EachEntry, Engine, EngineError, KeyValues, Space, WriteBatch};
use salvage::Salvaged;

use super::commit_bound::CommitBound;
use super::fence::Fence;
use super::files::{Files, OsFiles};
use super::log_shape::{LogShape, plan};
use super::mark::{Mark, MarkRecord};
use super::node_dir::{Lock, NodeDir};
use super::records::{Bounds, Owner, StoredSnapshot, check_transition};
use super::snapshots::SnapshotBodies;
use super::{Identity, Loaded, Snapshots, Storage, StorageError};
use crate::raft::{Base, Configuration, Epoch, FixedLimits, HardState, NodeId, Persist, SnapshotMeta};
use crate::util::mutants::mutant;

/// The default minimum free disk space required for writes: 256 MiB.
pub const MIN_FREE_BYTES: u64 = 256 << 20;

/// The size of the largest snapshot body that the database holds. Larger ones are files, for the
/// reasons in `docs/internals/design.md`.
#[doc(hidden)]
pub const DATABASE_BODY_BYTES_MAX: u64 = 128 << 10;

/// Options for [`FjallStorage`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct FjallOptions {
    /// Minimum free disk space required for writes, in bytes. A server keeps its reserve on top of this.
    pub min_free_bytes: u64,
    /// The file system layer for the files outside the database, such as snapshots and the term and
    /// vote.
    pub files: Arc<dyn Files>,
    /// The expected store ID and epoch, if this node has run before. Used to reject a wiped or
    /// outdated directory. If `None`, an empty directory is initialized as a new node.
    pub former: Option<Former>,
    /// A replacement for fjall as the log's key-value store, for tests on simulated disks.
    #[doc(hidden)]
    pub engine: Option<Arc<dyn Engine>>,
    /// The clock that schedules syncs of the `mark` file, which stores the last acknowledged log
    /// position.
    #[doc(hidden)]
    pub now: fn() -> Instant,
}

/// The store ID and epoch from a node's previous run. They are kept outside the node's directory,
/// so that a wiped or outdated directory can be detected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Former {
    /// The store ID, if known.
    pub store: Option<u128>,
    /// A lower bound on the store's epoch, the number of times that it has been opened.
    pub epoch: Epoch,
}

impl Default for FjallOptions {
    fn default() -> Self {
        Self { min_free_bytes: MIN_FREE_BYTES, files: Arc::new(OsFiles), former: None, engine: None, now: Instant::now }
    }
}

/// A node's store on disk.
pub struct FjallStorage {
    // Field order matters: the database must be dropped first, and the lock last.
    database: Option<Database>,
    node_dir: NodeDir,
    owner: Owner,
    fence: Fence,
    mark: Mark,
    commit_bound: CommitBound,
    snapshots: Arc<SnapshotBodies>,
    shape: LogShape,
    min_free_bytes: u64,
    database_body_bytes_max: u64,
    now: fn() -> Instant,
    /// Whether the disk is simulated, in which case I/O must happen in a deterministic order.
    is_simulated: bool,
    loaded: Option<Loaded>,
    damage: Option<String>,
    failure: Option<String>,
    _lock: Lock,
}

impl std::fmt::Debug for FjallStorage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("FjallStorage")
            .field("folder", &self.node_dir.path)
            .field("last", &self.shape.last())
            .field("failed", &self.failure)
            .finish_non_exhaustive()
    }
}

impl FjallStorage {
    /// Opens the store in `dir`, creating it if `dir` is missing or empty. The parent must exist.
    ///
    /// Fails without modifying the directory if it is locked, has a newer format, or belongs to
    /// another program, node or cluster.
    pub fn open(dir: &Path, identity: &Identity, options: FjallOptions) -> Result<Self, StorageError> {
        let min_free_bytes = options.min_free_bytes;
        opening::open(dir, identity, options, min_free_bytes)
            .map_err(|error| explain_full_disk(&NodeDir::new(dir), min_free_bytes, error))
    }

    /// Opens the store of a node, which keeps most of [`MIN_FREE_BYTES`] as its own reserve.
    pub(crate) fn open_for_node(dir: &Path, identity: &Identity, former: Option<Former>) -> Result<Self, StorageError> {
        let min_free_bytes = MIN_FREE_BYTES - FixedLimits::DEFAULT.reserve_bytes;
        let options = FjallOptions { min_free_bytes, former, ..FjallOptions::default() };
        opening::open(dir, identity, options, MIN_FREE_BYTES)
            .map_err(|error| explain_full_disk(&NodeDir::new(dir), MIN_FREE_BYTES, error))
    }

    /// Returns the store ID and epoch.
    #[must_use]
    pub fn store(&self) -> (u128, Epoch) {
        let record = self.fence.record();
        (record.store, record.epoch)
    }

    fn usable_database(&self) -> Result<&Database, StorageError> {
        match (&self.failure, &self.database) {
            (None, Some(database)) => Ok(database),
            (reason, _) => Err(StorageError::Poisoned(reason.clone().unwrap_or_default())),
        }
    }

    fn write(&mut self, writes: &[Persist]) -> Result<(), StorageError> {
        self.node_dir.check_space(self.min_free_bytes)?;
        let old_base = self.shape.base();
        let mut shape = std::mem::take(&mut self.shape);
        let plan = plan(&mut shape, writes).map_err(|why| StorageError::Database { doing: "planning a write", why })?;
        self.shape = shape;
        let hard_state = self.change_hard_state(writes)?;
        for piece in writes.iter().flat_map(|write| &write.pieces) {
            self.snapshots.write_piece(piece)?;
        }
        if writes.iter().all(skips_database) {
            return Ok(());
        }
        let snapshot = plan.snapshot.map(|snapshot| self.prepare_snapshot(snapshot.meta)).transpose()?;
        let is_log_complete = self.fence.record().quarantine.is_none();
        if let Some((position, chain)) = plan.last_kept
            && is_log_complete
            && self.mark.record().last.index > position.index
        {
            mutant!("truncate_before_lowering_mark", self.mark.lower(position, chain, (self.now)())?);
        }
        mutant!("raise_mark_before_sync", (), self.mark.advance(self.shape.last(), self.shape.chain())?);
        mutant!("delete_old_snapshot_early", (), {
            if let Some(snapshot) = &snapshot {
                self.snapshots.remove_others(Some(snapshot.meta.last), false)?;
            }
        });
        self.commit(&Change {
            puts: plan.puts,
            removes: plan.removes.into_iter().collect(),
            bounds: Bounds::from_shape(&self.shape),
            hard_state,
            pointer: snapshot.as_ref().map_or(SnapshotPointer::Keep, SnapshotPointer::Set),
        })?;
        self.raise_mark(is_log_complete)?;
        if self.shape.base() != old_base {
            self.usable_database()?.discard_before(self.shape.first())?;
        }
        if let Some(snapshot) = snapshot
            && let Err(error) = self.snapshots.make_current(snapshot)
        {
            // A leftover snapshot only wastes space, and the next open retries the removal.
            tracing::warn!(%error, "an old snapshot was not removed");
        }
        Ok(())
    }

    /// Makes every later snapshot a file, so that tests which visit each byte can use small ones.
    #[cfg(test)]
    pub(crate) const fn with_snapshot_files(mut self) -> Self {
        self.database_body_bytes_max = 0;
        self
    }

    /// Returns what the database must hold of a snapshot that has been written or received.
    fn prepare_snapshot(&self, meta: SnapshotMeta) -> Result<StoredSnapshot, StorageError> {
        self.snapshots.complete(&meta)?;
        if meta.size_bytes > self.database_body_bytes_max {
            self.snapshots.write_record(self.owner, &meta)?;
            return Ok(StoredSnapshot { meta, body: None });
        }
        let body = self.snapshots.read_whole(&meta)?;
        Ok(StoredSnapshot { meta, body: Some(body) })
    }

    /// Commits a batch to the database. If the `mark` file (the last acknowledged position) is due
    /// for a sync, that runs in parallel with the commit. A write thus never waits for two syncs in
    /// a row.
    fn commit(&mut self, change: &Change<'_>) -> Result<(), StorageError> {
        let now = (self.now)();
        let (Some(database), true) = (&self.database, self.mark.is_due(now)) else {
            return self.usable_database()?.commit(change);
        };
        std::thread::scope(|scope| {
            let thread = (!self.is_simulated).then(|| std::thread::Builder::new().name("mark".into()));
            let mark = &mut self.mark;
            let syncing = thread.and_then(|thread| thread.spawn_scoped(scope, move || mark.sync(now)).ok());
            database.commit(change)?;
            syncing.map_or(Ok(()), |thread| thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic)))
        })?;
        // Sync the `mark` file here if the thread above was not spawned.
        self.mark.sync_if_dirty(now)
    }

    fn change_hard_state(&mut self, writes: &[Persist]) -> Result<HardState, StorageError> {
        let hard_state = writes
            .iter()
            .filter_map(|write| write.hard_state)
            .try_fold(self.fence.record().hard_state, |old, new| check_transition(old, new).map(|()| new))
            .map_err(|why| StorageError::Database { doing: "planning a write", why })?;
        mutant!("vote_skips_fence", self.fence.update(|record| record.hard_state = hard_state)?);
        Ok(hard_state)
    }

    fn poison_on_error<T>(&mut self, result: Result<T, StorageError>) -> Result<T, StorageError> {
        let result = result.map_err(|error| explain_full_disk(&self.node_dir, self.min_free_bytes, error));
        if let Err(error) = &result {
            self.failure = Some(error.to_string());
        }
        result
    }

    /// Records the current end of the log as the last acknowledged position. Call this after
    /// syncing the log and before acknowledging the entries.
    fn raise_mark(&mut self, is_log_complete: bool) -> Result<(), StorageError> {
        let last = self.shape.last();
        let chain = self.shape.chain();
        if is_log_complete {
            return self.mark.advance(last, chain);
        }
        // Keep the last acknowledged position up to date even during a quarantine. The Raft core
        // may end the quarantine and acknowledge these entries at any moment, and the node could
        // crash before the store is notified.
        let record = self.mark.record();
        if self.mark.is_exact(false) && last > record.last {
            self.mark.set(MarkRecord { last, chain, ..record }, true, (self.now)())?;
        }
        Ok(())
    }

    fn clear_quarantine(&mut self) -> Result<(), StorageError> {
        let last = self.shape.last();
        let chain = self.shape.chain();
        self.mark.set(MarkRecord { store: self.fence.record().store, last, chain }, false, (self.now)())?;
        self.fence.update(|record| record.quarantine = None)
    }
}

impl FjallStorage {
    /// Returns the newest cluster configuration in the recovered state. Falls back to `first`, the
    /// cluster's initial configuration.
    #[must_use]
    pub fn configuration(&self, first: &Configuration) -> Configuration {
        self.loaded.as_ref().map_or_else(|| first.clone(), |loaded| loaded.recovered.configuration(first))
    }
}

impl Storage for FjallStorage {
    fn load(&mut self) -> Result<Loaded, StorageError> {
        self.usable_database()?;
        self.loaded.take().ok_or_else(|| StorageError::Poisoned("it was already loaded".to_owned()))
    }

    fn persist(&mut self, writes: &[Persist]) -> Result<(), StorageError> {
        self.usable_database()?;
        if writes.is_empty() {
            return Ok(());
        }
        let written = self.write(writes);
        self.poison_on_error(written)
    }

    fn settle(&mut self) -> Result<(), StorageError> {
        self.usable_database()?;
        let settled = self.fence.settle();
        self.poison_on_error(settled)
    }

    fn idle(&mut self) -> Result<(), StorageError> {
        self.usable_database()?;
        let synced = self.mark.sync_if_dirty(Instant::now()).and_then(|()| self.commit_bound.sync());
        self.poison_on_error(synced)
    }

    fn begin_quarantine(&mut self, reason: &str) -> Result<(), StorageError> {
        self.usable_database()?;
        // A quarantined node may still vote if it knows the last log position that it acknowledged.
        // The position in this store's `mark` file is outdated, so flag it as inexact before
        // recording the quarantine.
        let begun = self
            .mark
            .set_inexact()
            .and_then(|()| self.fence.update(|record| record.quarantine = Some(reason.to_owned())));
        self.poison_on_error(begun)
    }

    fn note_committed(&mut self, entry: Base) -> Result<(), StorageError> {
        self.usable_database()?;
        let raised = self.commit_bound.raise(entry);
        self.poison_on_error(raised)
    }

    fn committed(&self) -> Option<Base> {
        Some(self.commit_bound.get())
    }

    fn damage(&self) -> Option<String> {
        self.damage.clone()
    }

    fn end_quarantine(&mut self) -> Result<(), StorageError> {
        self.usable_database()?;
        let cleared = self.clear_quarantine();
        self.poison_on_error(cleared)
    }

    fn snapshots(&self) -> Arc<dyn Snapshots> {
        Arc::clone(&self.snapshots) as Arc<dyn Snapshots>
    }
}

impl Drop for FjallStorage {
    fn drop(&mut self) {
        drop(self.database.take());
        if self.failure.is_some() {
            return;
        }
        let closed = self
            .mark
            .sync((self.now)())
            .and_then(|()| self.commit_bound.sync())
            .and_then(|()| self.fence.update(|record| record.clean = true))
            .and_then(|()| self.fence.settle());
        if let Err(error) = closed {
            tracing::warn!(%error, "the store was not closed cleanly");
        }
    }
}

/// Replaces a disk-full error with one that reports the free space, if that is below the minimum.
/// Does the same for a `Poisoned` error, which doesn't say why background work failed: a full disk
/// is the likely cause.
fn explain_full_disk(node_dir: &NodeDir, min_free_bytes: u64, error: StorageError) -> StorageError {
    let is_disk_full = matches!(error, StorageError::Io { .. }) && error.is_no_space();
    if is_disk_full || matches!(error, StorageError::Poisoned(_)) {
        return node_dir.check_space(min_free_bytes).err().unwrap_or(error);
    }
    error
}

/// Returns whether a write needs no database batch. The term and vote go to the `fence` file, and
/// snapshot pieces go to the snapshot's file.
fn skips_database(write: &Persist) -> bool {
    let Persist { point: _, hard_state: _, truncate_from, entries, snapshot, compact_to, pieces: _ } = write;
    truncate_from.is_none() && entries.is_empty() && snapshot.is_none() && compact_to.is_none()
}

/// Lets `change` alter the snapshot body in a closed store's database. Returns `None` if the database
/// is unreadable or holds no body.
pub(super) fn alter_body<T>(dir: &Path, change: impl FnOnce(&mut [u8]) -> T) -> Result<Option<T>, StorageError> {
    let Salvaged::Usable(database) = salvage::open_without_truncating(&NodeDir::new(dir).database)? else {
        return Ok(None);
    };
    let Ok(contents) = database.read_all() else { return Ok(None) };
    let Some(StoredSnapshot { meta, body: Some(body) }) = contents.snapshot else { return Ok(None) };
    let mut body = Vec::from(body);
    let changed = change(&mut body);
    let altered = StoredSnapshot { meta, body: Some(body.into()) };
    database.commit(&Change::of_pointer(contents.bounds, contents.hard_state, SnapshotPointer::Set(&altered)))?;
    Ok(Some(changed))
}

/// Returns the path of a node's directory within a data directory.
#[must_use]
pub fn node_dir(data: &Path, node: NodeId) -> PathBuf {
    data.join(format!("node-{}", node.0))
}
