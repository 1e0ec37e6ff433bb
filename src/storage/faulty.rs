//! A store with a bad disk.
//!
//! [`Faulty`] wraps a store. It asks `faults.rs` what happens to each request, waits that long and fails if it has to. A
//! request that leaves nothing on the disk never reaches the store.
//!
//! Kept true: without fault rules the store behaves as if it were not wrapped.
//! Not here: the rules (`faults.rs`).

use std::io::Read;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;

use super::faults::{DiskFaults, DiskRequest, DiskRules, DiskVerdict, Survival};
use super::{Loaded, Snapshots, Storage, StorageError};
use crate::machine::Frozen;
use crate::raft::{Base, Digest, LogPosition, Persist, SnapshotMeta};
use crate::util::sync::lock;

/// How often a stalled request checks whether the rules have changed.
const STALL_POLL: Duration = Duration::from_millis(5);

/// Waits so long, on the thread that calls it.
pub type Sleep = Arc<dyn Fn(Duration) + Send + Sync>;

#[derive(Debug)]
struct Shared {
    faults: DiskFaults,
    abandoned: bool,
}

/// A handle to the faults of one disk, for any thread; clones are handles to the same.
#[derive(Clone, Debug)]
pub struct FaultHandle {
    shared: Arc<Mutex<Shared>>,
}

impl FaultHandle {
    /// A disk without faults; later ones use random numbers from `seed`.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        Self { shared: Arc::new(Mutex::new(Shared { faults: DiskFaults::new(seed), abandoned: false })) }
    }

    fn lock(&self) -> MutexGuard<'_, Shared> {
        lock(&self.shared)
    }

    /// Replaces the rules; requests that are stalled continue under the new ones.
    pub fn set_rules(&self, rules: DiskRules) {
        self.lock().faults.set_rules(rules);
    }

    /// The rules in force.
    #[must_use]
    pub fn rules(&self) -> DiskRules {
        self.lock().faults.rules().clone()
    }

    /// Whether other rules are in force than these.
    #[must_use]
    pub fn differ_from(&self, rules: &DiskRules) -> bool {
        self.lock().faults.rules() != rules
    }

    /// Removes all faults; requests that are stalled continue.
    pub fn heal(&self) {
        self.set_rules(DiskRules::default());
    }

    /// Fails requests that are stalled, so that the thread of a node that is gone can end, until [`Self::revive`].
    pub fn abandon(&self) {
        self.lock().abandoned = true;
    }

    /// The node starts again on the same disk, under the same rules.
    pub fn revive(&self) {
        self.lock().abandoned = false;
    }

    /// Waits for a request as the rules say; the error comes with what of it is left on the disk.
    fn ask(&self, request: DiskRequest, sleep: &Sleep) -> Result<(), (StorageError, Survival)> {
        let mut fate = self.lock().faults.decide(request);
        while fate.delay_us.is_none() {
            sleep(STALL_POLL);
            let mut shared = self.lock();
            if shared.abandoned {
                let why = format!("{request:?} timed out: the disk is not responding");
                return Err((StorageError::Injected(why), Survival::Lost));
            }
            if !shared.faults.is_stalled() {
                fate = shared.faults.decide(request);
            }
        }
        if let Some(us) = fate.delay_us.filter(|us| *us > 0) {
            sleep(Duration::from_micros(us));
        }
        match fate.result {
            DiskVerdict::Done => Ok(()),
            DiskVerdict::Failed => Err((StorageError::Injected(format!("{} failed", what(request))), fate.survives)),
            DiskVerdict::NoSpace => Err((StorageError::Injected("the disk is full".to_owned()), fate.survives)),
        }
    }
}

/// What was asked of the disk, in words.
const fn what(request: DiskRequest) -> &'static str {
    match request {
        DiskRequest::Write { .. } => "a write to the disk",
        DiskRequest::Sync => "a sync of the disk",
        DiskRequest::Read => "a read from the disk",
        DiskRequest::SnapshotWrite { .. } => "writing a snapshot",
    }
}

/// A store with a bad disk.
pub struct Faulty<S> {
    inner: S,
    faults: FaultHandle,
    sleep: Sleep,
    failed: Option<String>,
}

impl<S: std::fmt::Debug> std::fmt::Debug for Faulty<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Faulty").field("inner", &self.inner).field("faults", &self.faults).finish_non_exhaustive()
    }
}

impl<S: Storage> Faulty<S> {
    /// Wraps `inner`; `sleep` waits for requests that take time.
    pub fn new(inner: S, faults: FaultHandle, sleep: Sleep) -> Self {
        Self { inner, faults, sleep, failed: None }
    }

    fn usable(&self) -> Result<(), StorageError> {
        match &self.failed {
            Some(why) => Err(StorageError::Poisoned(why.clone())),
            None => Ok(()),
        }
    }

    fn note<T>(&mut self, done: Result<T, StorageError>) -> Result<T, StorageError> {
        if let Err(error) = &done {
            self.failed = Some(error.to_string());
        }
        done
    }

    fn persist_with_faults(&mut self, writes: &[Persist]) -> Result<(), StorageError> {
        let asked = self
            .faults
            .ask(DiskRequest::Write { bytes: bytes_of(writes) }, &self.sleep)
            .and_then(|()| self.faults.ask(DiskRequest::Sync, &self.sleep));
        match asked {
            Ok(()) => self.inner.persist(writes),
            Err((error, survives)) => {
                if survives == Survival::Kept {
                    self.inner.persist(writes)?;
                }
                Err(error)
            }
        }
    }
}

/// The size of a group of writes on a disk, in bytes, about.
#[must_use]
pub fn bytes_of(writes: &[Persist]) -> u64 {
    let of_write = |write: &Persist| {
        let pieces = write.pieces.iter().map(|piece| piece.bytes.len() as u64).sum::<u64>();
        64 + pieces + write.entries.iter().map(crate::raft::Entry::cost_bytes).sum::<u64>()
    };
    writes.iter().map(of_write).sum()
}

impl<S: Storage> Storage for Faulty<S> {
    fn load(&mut self) -> Result<Loaded, StorageError> {
        self.usable()?;
        let loaded = self
            .faults
            .ask(DiskRequest::Read, &self.sleep)
            .map_err(|(error, _)| error)
            .and_then(|()| self.inner.load());
        self.note(loaded)
    }

    fn persist(&mut self, writes: &[Persist]) -> Result<(), StorageError> {
        self.usable()?;
        let persisted = self.persist_with_faults(writes);
        self.note(persisted)
    }

    fn settle(&mut self) -> Result<(), StorageError> {
        self.usable()?;
        let settled = self.inner.settle();
        self.note(settled)
    }

    fn idle(&mut self) -> Result<(), StorageError> {
        self.usable()?;
        let done = self.inner.idle();
        self.note(done)
    }

    fn begin_quarantine(&mut self, why: &str) -> Result<(), StorageError> {
        self.usable()?;
        let begun = self.inner.begin_quarantine(why);
        self.note(begun)
    }

    fn note_committed(&mut self, entry: Base) -> Result<(), StorageError> {
        self.usable()?;
        let noted = self.inner.note_committed(entry);
        self.note(noted)
    }

    fn committed(&self) -> Option<Base> {
        self.inner.committed()
    }

    fn end_quarantine(&mut self) -> Result<(), StorageError> {
        self.usable()?;
        let ended = self
            .faults
            .ask(DiskRequest::Sync, &self.sleep)
            .map_err(|(e, _)| e)
            .and_then(|()| self.inner.end_quarantine());
        self.note(ended)
    }

    fn snapshots(&self) -> Arc<dyn Snapshots> {
        Arc::new(FaultySnapshots {
            inner: self.inner.snapshots(),
            faults: self.faults.clone(),
            sleep: Arc::clone(&self.sleep),
        })
    }
}

struct FaultySnapshots {
    inner: Arc<dyn Snapshots>,
    faults: FaultHandle,
    sleep: Sleep,
}

impl FaultySnapshots {
    fn ask(&self, request: DiskRequest) -> Result<(), StorageError> {
        self.faults.ask(request, &self.sleep).map_err(|(error, _)| error)
    }
}

impl Snapshots for FaultySnapshots {
    fn write(&self, last: LogPosition, body: Frozen) -> Result<(u64, Digest), StorageError> {
        // The size is only known after the write; a file that no pointer names is not used.
        let written = self.inner.write(last, body)?;
        self.ask(DiskRequest::SnapshotWrite { bytes: written.0 })?;
        Ok(written)
    }

    fn read(&self, meta: &SnapshotMeta, offset: u64, length: usize) -> Result<Bytes, StorageError> {
        self.ask(DiskRequest::Read)?;
        self.inner.read(meta, offset, length)
    }

    fn open(&self, meta: &SnapshotMeta) -> Result<Box<dyn Read + Send>, StorageError> {
        self.ask(DiskRequest::Read)?;
        self.inner.open(meta)
    }
}
