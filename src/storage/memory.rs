//! An in-memory store with simulated crashes.
//!
//! A [`MemoryDisk`] persists across node restarts, and a [`MemoryStorage`] is an open handle to it.
//! [`MemoryDisk::crash`] invalidates the handle and lets the caller choose which unsynced writes
//! survive. Lost entries are detected by the same checks as in the on-disk store.
//!
//! An unsynced write survives a crash only if all earlier writes do.

use std::collections::{BTreeMap, VecDeque};
use std::io::{Cursor, Read};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_128;

use super::faults::Survival;
use super::log_shape::{LogShape, plan};
use super::records::check_transition;
use super::verify::{StoredLog, verify_log};
use super::{Identity, Loaded, Snapshots, Storage, StorageError};
use crate::machine::Frozen;
use crate::raft::{
    Base, Batch, Digest, Entry, Epoch, HardState, Index, LogPosition, Persist, Recovered, SnapshotMeta, SnapshotPiece,
};
use crate::util::mutants::mutant;
use crate::util::random;
use crate::util::sync::lock;

/// The log and snapshot pointer, corresponding to the on-disk store's database.
#[derive(Clone, Debug, Default)]
struct Contents {
    shape: LogShape,
    entries: VecDeque<Entry>,
    snapshot: Option<SnapshotMeta>,
}

impl Contents {
    /// Applies writes. If they truncate the log, returns the last position that was kept.
    fn apply(&mut self, writes: &[Persist]) -> Result<Option<(LogPosition, Digest)>, String> {
        let plan = plan(&mut self.shape, writes)?;
        self.truncate_from(plan.puts.first().map_or_else(|| self.shape.last().index.next(), |entry| entry.index));
        self.entries.extend(plan.puts.into_iter().cloned());
        while self.entries.pop_front_if(|entry| entry.index < self.shape.first()).is_some() {}
        if let Some(snapshot) = plan.snapshot {
            self.snapshot = Some(snapshot.meta);
        }
        Ok(plan.last_kept)
    }

    fn truncate_from(&mut self, from: Index) {
        while self.entries.pop_back_if(|entry| entry.index >= from).is_some() {}
    }

    /// Applies writes that are known to be valid, because an identical copy of the log has accepted
    /// them.
    fn apply_accepted(&mut self, writes: &[Persist]) {
        let accepted = self.apply(writes);
        assert!(accepted.is_ok(), "a write that was accepted is refused: {accepted:?}");
    }
}

#[derive(Clone, Debug, Default)]
struct Disk {
    owner: Option<Identity>,
    /// The store ID, chosen randomly on the first open.
    id: u128,
    committed: Option<Base>,
    epoch: Epoch,
    /// The synced term and vote, which survive every crash.
    synced_hard_state: HardState,
    synced: Contents,
    /// The latest term and vote, which may not be synced yet.
    hard_state: HardState,
    written: Contents,
    /// Writes that are not synced, oldest first.
    unsynced: Vec<Persist>,
    /// The last acknowledged log position and its hash.
    acknowledged: (LogPosition, Digest),
    /// Whether the node may have acknowledged entries beyond the recorded position.
    is_acknowledged_inexact: bool,
    vote_lost: bool,
    quarantine: Option<String>,
    bodies: BTreeMap<LogPosition, Bytes>,
    /// The partial body of a snapshot that is being received from a leader.
    incoming: Option<(LogPosition, Vec<u8>)>,
    /// Identifies the current handle to the disk. Older handles may not write.
    handle: u64,
    open: bool,
    failure: Option<String>,
}

impl Disk {
    fn append_piece(&mut self, piece: &SnapshotPiece) -> Result<(), StorageError> {
        if piece.offset == 0 {
            self.incoming = Some((piece.last, Vec::new()));
        }
        let is_next_piece =
            |(last, body): &&mut (LogPosition, Vec<u8>)| (*last, body.len() as u64) == (piece.last, piece.offset);
        let Some((_, body)) = self.incoming.as_mut().filter(is_next_piece) else {
            return Err(StorageError::Corrupt { path: path(), why: "a piece of a snapshot is missing".to_owned() });
        };
        body.extend_from_slice(&piece.bytes);
        Ok(())
    }

    fn sync(&mut self) {
        let unsynced = std::mem::take(&mut self.unsynced);
        self.synced.apply_accepted(&unsynced);
        self.synced_hard_state = self.hard_state;
    }
}

/// An in-memory disk. Clones share the same contents.
#[derive(Clone, Debug, Default)]
pub struct MemoryDisk {
    state: Arc<Mutex<Disk>>,
}

impl MemoryDisk {
    /// Creates an empty disk.
    #[must_use]
    pub fn new() -> Self {
        Self::default()
    }

    fn lock(&self) -> MutexGuard<'_, Disk> {
        lock(&self.state)
    }

    /// Returns the size of the log and of all snapshots, including one that is being received.
    pub(crate) fn used_bytes(&self) -> u64 {
        let disk = self.lock();
        let incoming = disk.incoming.as_ref().map_or(0, |(_, body)| body.len());
        let snapshots = incoming + disk.bodies.values().map(Bytes::len).sum::<usize>();
        snapshots as u64 + disk.written.entries.iter().map(Entry::cost_bytes).sum::<u64>()
    }

    /// Opens the store, initializing it on first use.
    pub fn open(&self, identity: &Identity) -> Result<MemoryStorage, StorageError> {
        let mut state = self.lock();
        if state.open {
            return Err(StorageError::Locked { path: path() });
        }
        if state.owner.is_none() {
            state.id = random::id();
        }
        state.owner.get_or_insert_with(|| identity.clone()).check(identity, &path())?;
        if state.vote_lost {
            return Err(StorageError::Amnesia { path: path(), why: "the fence is unreadable".to_owned() });
        }
        state.open = true;
        state.handle += 1;
        state.failure = None;
        state.incoming = None;
        state.epoch = state.epoch.next();
        Ok(MemoryStorage { disk: self.clone(), handle: state.handle, damage: None })
    }

    /// Simulates a power failure and invalidates the open handle.
    ///
    /// `choose` receives the index of each unsynced write (0 is the oldest) and returns its
    /// outcome. All writes after a torn or lost one are lost.
    pub fn crash(&self, mut choose: impl FnMut(usize) -> Survival) {
        let mut state = self.lock();
        let unsynced = std::mem::take(&mut state.unsynced);
        for (position, write) in unsynced.iter().enumerate() {
            let survival = choose(position);
            // The term and vote are synced before the log, so they survive a torn write.
            if mutant!("entries_before_term", survival != Survival::Lost, survival == Survival::Kept)
                && let Some(hard_state) = write.hard_state
            {
                state.synced_hard_state = hard_state;
            }
            if survival == Survival::Torn {
                let without_vote = || Persist { hard_state: None, ..write.clone() };
                mutant!("entries_before_term", (), state.synced.apply_accepted(&[without_vote()]));
                mutant!("gap_after_truncate", (), {
                    state.synced.apply_accepted(&[Persist { entries: Batch::default(), ..without_vote() }]);
                });
            }
            if survival != Survival::Kept {
                break;
            }
            state.synced.apply_accepted(std::slice::from_ref(write));
        }
        state.written = state.synced.clone();
        state.hard_state = state.synced_hard_state;
        state.open = false;
        state.handle += 1;
    }

    /// Returns an independent copy of the disk, like a backup of a stopped node.
    #[must_use]
    pub fn copy(&self) -> Self {
        Self { state: Arc::new(Mutex::new(self.lock().clone())) }
    }

    /// Returns a copy of the disk as if its process had just crashed, like a snapshot of a live
    /// volume.
    #[must_use]
    pub(crate) fn copy_after_crash(&self) -> Self {
        let copy = self.copy();
        copy.crash(|_| Survival::Kept);
        copy
    }

    /// Returns the number of unsynced writes.
    #[must_use]
    pub fn unsynced(&self) -> usize {
        self.lock().unsynced.len()
    }

    /// Silently discards synced entries at or after `from`. The disk must not be open.
    pub fn lose_synced_from(&self, from: Index) {
        let mut state = self.lock();
        state.synced.truncate_from(from);
        state.synced.shape.truncate_from(from);
        state.written = state.synced.clone();
    }

    /// Flips a bit in the synced entry at `index`, if there is one.
    pub fn rot_entry(&self, index: Index) {
        let mut state = self.lock();
        let Disk { synced, written, .. } = &mut *state;
        for contents in [synced, written] {
            if let Some(entry) = contents.entries.iter_mut().find(|entry| entry.index == index) {
                entry.proposed_at_us ^= 1;
            }
        }
    }

    /// Marks the last acknowledged log position as possibly stale, as after a power failure.
    pub fn doubt_mark(&self) {
        self.lock().is_acknowledged_inexact = true;
    }

    /// Corrupts an entry in the middle of the log and returns a description of the change.
    pub fn flip_log_byte(&self) -> Result<String, String> {
        let (first, last) = {
            let state = self.lock();
            (state.synced.shape.first(), state.synced.shape.last().index)
        };
        if last < first {
            return Err("there is no log on its disk yet".to_owned());
        }
        let index = Index(first.0.midpoint(last.0));
        self.rot_entry(index);
        Ok(format!("a byte of entry {index} is flipped"))
    }

    /// Corrupts the snapshots and returns a description of the change.
    pub fn flip_snapshot_byte(&self) -> Result<String, String> {
        if self.lock().bodies.is_empty() {
            return Err("there is no snapshot on its disk yet".to_owned());
        }
        self.rot_snapshots();
        Ok("a byte of its snapshot is flipped".to_owned())
    }

    /// Flips a bit in each snapshot body.
    pub fn rot_snapshots(&self) {
        for body in self.lock().bodies.values_mut() {
            let mut bytes = body.to_vec();
            match bytes.first_mut() {
                Some(first) => *first ^= 1,
                None => bytes.push(0),
            }
            *body = Bytes::from(bytes);
        }
    }

    /// Makes the term and vote unreadable.
    pub fn lose_fence(&self) {
        self.lock().vote_lost = true;
    }

    /// Returns the durable term and vote, last log position, and log hash.
    #[must_use]
    pub fn durable(&self) -> (HardState, LogPosition, Digest) {
        let state = self.lock();
        (state.synced_hard_state, state.synced.shape.last(), state.synced.shape.chain())
    }
}

/// Returns the placeholder path used in error messages.
fn path() -> PathBuf {
    PathBuf::from("memory")
}

/// An open handle to a [`MemoryDisk`], valid until the disk crashes or is reopened.
#[derive(Debug)]
pub struct MemoryStorage {
    disk: MemoryDisk,
    handle: u64,
    damage: Option<String>,
}

impl MemoryStorage {
    /// Returns the underlying disk.
    #[must_use]
    pub fn disk(&self) -> MemoryDisk {
        self.disk.clone()
    }

    fn state(&self) -> Result<MutexGuard<'_, Disk>, StorageError> {
        let state = self.disk.lock();
        if state.handle != self.handle {
            return Err(StorageError::Poisoned("the node crashed".to_owned()));
        }
        if let Some(reason) = &state.failure {
            return Err(StorageError::Poisoned(reason.clone()));
        }
        Ok(state)
    }

    /// Applies `writes` without syncing them.
    pub fn write(&mut self, writes: &[Persist]) -> Result<(), StorageError> {
        let mut state = self.state()?;
        for write in writes {
            for piece in &write.pieces {
                state.append_piece(piece)?;
            }
            let Some(meta) = write.snapshot.as_ref().map(|snapshot| &snapshot.meta) else { continue };
            // The node may have taken its own snapshot at this entry while it was receiving one
            // from the leader. If the local body matches `meta`, keep it.
            let is_local = state.bodies.get(&meta.last).is_some_and(|body| is_body_of(meta, body));
            if let Some((last, body)) = state.incoming.take_if(|(last, _)| *last == meta.last)
                && !is_local
            {
                state.bodies.insert(last, Bytes::from(body));
            }
        }
        let state = &mut *state;
        let written = writes
            .iter()
            .filter_map(|write| write.hard_state)
            .try_fold(state.hard_state, |old, new| check_transition(old, new).map(|()| new))
            .and_then(|hard_state| Ok((hard_state, state.written.apply(writes)?)));
        match written {
            Ok((hard_state, last_kept)) => {
                state.hard_state = hard_state;
                // Like the on-disk store, move the recorded end of the log back before truncating.
                if let Some(last_kept) = last_kept
                    && state.quarantine.is_none()
                    && state.acknowledged.0.index > last_kept.0.index
                {
                    state.acknowledged = last_kept;
                }
                state.unsynced.extend_from_slice(writes);
                mutant!("mark_ahead_of_log", (), {
                    if state.quarantine.is_none() {
                        state.acknowledged = (state.written.shape.last(), state.written.shape.chain());
                    }
                });
                mutant!("delete_old_snapshot_early", (), {
                    let newest = state.written.snapshot.as_ref().map(|meta| meta.last);
                    state.bodies.retain(|position, _| newest.is_none_or(|newest| *position >= newest));
                });
                Ok(())
            }
            Err(why) => {
                state.failure = Some(why.clone());
                Err(StorageError::Database { doing: "writing", why })
            }
        }
    }

    /// Makes all previous writes durable.
    pub fn sync(&mut self) -> Result<(), StorageError> {
        let mut state = self.state()?;
        state.sync();
        // During quarantine, the recorded end of the log never moves back, so that it still shows
        // how much was acknowledged.
        if state.quarantine.is_none() || state.synced.shape.last() > state.acknowledged.0 {
            state.acknowledged = (state.synced.shape.last(), state.synced.shape.chain());
        }
        let newest = state.synced.snapshot.as_ref().map(|meta| meta.last);
        state.bodies.retain(|position, _| newest.is_none_or(|newest| *position >= newest));
        Ok(())
    }
}

impl Storage for MemoryStorage {
    fn load(&mut self) -> Result<Loaded, StorageError> {
        let mut state = self.state()?;
        let mut notes = Vec::new();
        let contents = state.synced.clone();
        let snapshot = contents.snapshot.filter(|meta| {
            let is_intact = state.bodies.get(&meta.last).is_some_and(|body| is_body_of(meta, body));
            if !is_intact {
                notes.push(format!("the body of snapshot {} is damaged", meta.last));
            }
            is_intact
        });
        let verified = verify_log(StoredLog {
            base: contents.shape.base(),
            last: contents.shape.last(),
            chain: contents.shape.chain(),
            entries: contents.entries.into(),
            unreadable: None,
            snapshot,
            // A quarantined log is already known to be incomplete, so don't compare it with the
            // last acknowledged position.
            acknowledged: Some(if state.quarantine.is_some() {
                (LogPosition::ZERO, Digest::default())
            } else {
                state.acknowledged
            }),
        });
        if let Some(reason) = &verified.quarantine {
            notes.push(format!("the log is damaged: {reason}"));
            state.quarantine.clone_from(&verified.quarantine);
        }
        state.synced = Contents {
            shape: verified.shape.clone(),
            entries: verified.entries.clone().into(),
            snapshot: verified.snapshot.clone(),
        };
        state.written = state.synced.clone();
        if state.quarantine.is_none() {
            state.is_acknowledged_inexact = false;
            // The node may now acknowledge any recovered entry without writing it again, so record
            // the whole log as acknowledged.
            state.acknowledged = (state.synced.shape.last(), state.synced.shape.chain());
        }
        let loaded = Loaded {
            recovered: Recovered {
                epoch: state.epoch,
                hard_state: state.synced_hard_state,
                snapshot: verified.snapshot,
                base: verified.shape.base(),
                entries: verified.entries,
                quarantine: state.quarantine.clone(),
                promised: (state.quarantine.is_some() && !state.is_acknowledged_inexact)
                    .then_some(state.acknowledged.0),
            },
            notes,
            store: state.id,
        };
        drop(state);

        // Every note of this store is about damage.
        self.damage = loaded.notes.first().cloned();
        Ok(loaded)
    }

    fn persist(&mut self, writes: &[Persist]) -> Result<(), StorageError> {
        self.write(writes)?;
        self.sync()
    }

    fn begin_quarantine(&mut self, reason: &str) -> Result<(), StorageError> {
        let mut state = self.state()?;
        state.quarantine = Some(reason.to_owned());
        state.is_acknowledged_inexact = true;
        Ok(())
    }

    fn note_committed(&mut self, entry: Base) -> Result<(), StorageError> {
        let mut state = self.state()?;
        if state.committed.is_none_or(|known| known.position.index < entry.position.index) {
            state.committed = Some(entry);
        }
        Ok(())
    }

    fn committed(&self) -> Option<Base> {
        self.disk.lock().committed
    }

    fn damage(&self) -> Option<String> {
        self.damage.clone()
    }

    fn end_quarantine(&mut self) -> Result<(), StorageError> {
        let mut state = self.state()?;
        state.quarantine = None;
        state.is_acknowledged_inexact = false;
        state.acknowledged = (state.synced.shape.last(), state.synced.shape.chain());
        Ok(())
    }

    fn snapshots(&self) -> Arc<dyn Snapshots> {
        Arc::new(MemorySnapshots { disk: self.disk.clone(), last_read: Mutex::new(None) })
    }
}

impl Drop for MemoryStorage {
    fn drop(&mut self) {
        let mut state = self.disk.lock();
        if state.handle == self.handle {
            // Unsynced writes survive a process exit, because the OS still has them.
            state.sync();
            state.open = false;
        }
    }
}

fn is_body_of(meta: &SnapshotMeta, body: &Bytes) -> bool {
    (body.len() as u64, Digest(xxh3_128(body))) == (meta.size_bytes, meta.checksum)
}

#[derive(Debug)]
struct MemorySnapshots {
    disk: MemoryDisk,
    /// The most recently read snapshot body. Like an open file, it stays readable after a newer
    /// snapshot replaces it.
    last_read: Mutex<Option<(LogPosition, Bytes)>>,
}

impl MemorySnapshots {
    fn body(&self, meta: &SnapshotMeta) -> Result<Bytes, StorageError> {
        let mut last_read = lock(&self.last_read);
        let body = self.disk.lock().bodies.get(&meta.last).cloned();
        let replaced = || last_read.clone().filter(|(last, _)| *last == meta.last).map(|(_, body)| body);
        let body = body.or_else(replaced).ok_or_else(|| StorageError::Io {
            doing: "opening",
            path: path(),
            source: std::io::ErrorKind::NotFound.into(),
        })?;
        *last_read = Some((meta.last, body.clone()));
        Ok(body)
    }
}

impl Snapshots for MemorySnapshots {
    fn write(&self, last: LogPosition, body: Frozen) -> Result<(u64, Digest), StorageError> {
        let mut bytes = Vec::new();
        body(&mut bytes).map_err(|source| StorageError::Io { doing: "writing", path: path(), source })?;
        let written = (bytes.len() as u64, Digest(xxh3_128(&bytes)));
        self.disk.lock().bodies.insert(last, Bytes::from(bytes));
        Ok(written)
    }

    fn read(&self, meta: &SnapshotMeta, offset: u64, length: usize) -> Result<Bytes, StorageError> {
        let body = self.body(meta)?;
        let from = (offset as usize).min(body.len());
        Ok(body.slice(from..from.saturating_add(length).min(body.len())))
    }

    fn open(&self, meta: &SnapshotMeta) -> Result<Box<dyn Read + Send>, StorageError> {
        let body = self.body(meta)?;
        if !is_body_of(meta, &body) {
            return Err(StorageError::Corrupt {
                path: path(),
                why: "the checksum of the body does not match".to_owned(),
            });
        }
        Ok(Box::new(Cursor::new(body)))
    }
}
