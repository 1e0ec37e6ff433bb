//! A storage wrapper that injects disk faults.
//!
//! For each request, `Faulty` gets an outcome from `DiskFaults`, sleeps for its delay, and
//! fails if required. A failed write is passed to the inner store only if the outcome says that its
//! data survives. Without fault rules, the wrapper has no effect.

use std::io::Read;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;

use super::faults::{DiskFaults, DiskRequest, DiskRules, DiskStatus, Survival};
use super::{Loaded, Snapshots, Storage, StorageError};
use crate::machine::Frozen;
use crate::raft::{Base, Digest, LogPosition, Persist, SnapshotMeta};
use crate::util::sync::lock;

/// How often a stalled request checks whether the rules have changed.
const STALL_POLL: Duration = Duration::from_millis(5);

/// A function that blocks the calling thread for the given duration.
pub(crate) type Sleep = Arc<dyn Fn(Duration) + Send + Sync>;

#[derive(Debug)]
struct Shared {
    faults: DiskFaults,
    abandoned: bool,
}

/// A thread-safe handle to one disk's fault rules. Clones refer to the same disk.
#[derive(Clone, Debug)]
pub(crate) struct FaultHandle {
    shared: Arc<Mutex<Shared>>,
}

impl FaultHandle {
    /// Creates a disk without faults. `seed` drives the randomness of any fault rules that are set
    /// later.
    pub(crate) fn new(seed: u64) -> Self {
        Self { shared: Arc::new(Mutex::new(Shared { faults: DiskFaults::new(seed), abandoned: false })) }
    }

    fn lock(&self) -> MutexGuard<'_, Shared> {
        lock(&self.shared)
    }

    /// Replaces the rules. Stalled requests continue under the new rules.
    pub(crate) fn set_rules(&self, rules: DiskRules) {
        self.lock().faults.set_rules(rules);
    }

    pub(crate) fn rules(&self) -> DiskRules {
        self.lock().faults.rules().clone()
    }

    /// Returns whether the current rules differ from `rules`.
    pub(crate) fn differ_from(&self, rules: &DiskRules) -> bool {
        self.lock().faults.rules() != rules
    }

    /// Removes all faults, which resumes any stalled requests.
    #[cfg(test)]
    pub(crate) fn heal(&self) {
        self.set_rules(DiskRules::default());
    }

    /// Makes stalled requests fail until [`Self::revive`] is called, so that the I/O thread of a
    /// stopped node can exit.
    pub(crate) fn abandon(&self) {
        self.lock().abandoned = true;
    }

    /// Undoes [`Self::abandon`] when the node restarts on the same disk. The rules are kept.
    pub(crate) fn revive(&self) {
        self.lock().abandoned = false;
    }

    /// Applies the fault rules to a request, sleeping for its delay. On failure, also returns how
    /// much of the request's data reaches the disk.
    fn inject(&self, request: DiskRequest, sleep: &Sleep) -> Result<(), (StorageError, Survival)> {
        let mut outcome = self.lock().faults.decide(request);
        while outcome.delay_us.is_none() {
            sleep(STALL_POLL);
            let mut shared = self.lock();
            if shared.abandoned {
                let reason = format!("{request:?} timed out: the disk is not responding");
                return Err((StorageError::Injected(reason), Survival::Lost));
            }
            if !shared.faults.is_stalled() {
                outcome = shared.faults.decide(request);
            }
        }
        if let Some(us) = outcome.delay_us.filter(|us| *us > 0) {
            sleep(Duration::from_micros(us));
        }
        match outcome.result {
            DiskStatus::Done => Ok(()),
            DiskStatus::Failed => {
                Err((StorageError::Injected(format!("{} failed", describe(request))), outcome.survives))
            }
            DiskStatus::NoSpace => Err((StorageError::InjectedNoSpace, outcome.survives)),
        }
    }
}

/// Describes a disk request for error messages.
const fn describe(request: DiskRequest) -> &'static str {
    match request {
        DiskRequest::Write { .. } => "a write to the disk",
        DiskRequest::Sync => "a sync of the disk",
        DiskRequest::Read => "a read from the disk",
        DiskRequest::SnapshotWrite { .. } => "writing a snapshot",
    }
}

/// Wraps a store and injects delays and failures into its operations.
pub(crate) struct Faulty<S> {
    inner: S,
    faults: FaultHandle,
    sleep: Sleep,
    failure: Option<String>,
}

impl<S: std::fmt::Debug> std::fmt::Debug for Faulty<S> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Faulty").field("inner", &self.inner).field("faults", &self.faults).finish_non_exhaustive()
    }
}

impl<S: Storage> Faulty<S> {
    /// Wraps `inner`, using `sleep` to simulate delays.
    pub(crate) fn new(inner: S, faults: FaultHandle, sleep: Sleep) -> Self {
        Self { inner, faults, sleep, failure: None }
    }

    fn check_usable(&self) -> Result<(), StorageError> {
        match &self.failure {
            Some(reason) => Err(StorageError::Poisoned(reason.clone())),
            None => Ok(()),
        }
    }

    fn poison_on_error<T>(&mut self, result: Result<T, StorageError>) -> Result<T, StorageError> {
        if let Err(error) = &result {
            self.failure = Some(error.to_string());
        }
        result
    }

    fn persist_with_faults(&mut self, writes: &[Persist]) -> Result<(), StorageError> {
        let injected = self
            .faults
            .inject(DiskRequest::Write { bytes: batch_size_bytes(writes) }, &self.sleep)
            .and_then(|()| self.faults.inject(DiskRequest::Sync, &self.sleep));
        match injected {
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

/// Returns the approximate size on disk of a batch of writes, in bytes.
pub(crate) fn batch_size_bytes(writes: &[Persist]) -> u64 {
    let write_size = |write: &Persist| {
        let pieces = write.pieces.iter().map(|piece| piece.bytes.len() as u64).sum::<u64>();
        64 + pieces + write.entries.iter().map(crate::raft::Entry::cost_bytes).sum::<u64>()
    };
    writes.iter().map(write_size).sum()
}

impl<S: Storage> Storage for Faulty<S> {
    fn load(&mut self) -> Result<Loaded, StorageError> {
        self.check_usable()?;
        let loaded = self
            .faults
            .inject(DiskRequest::Read, &self.sleep)
            .map_err(|(error, _)| error)
            .and_then(|()| self.inner.load());
        self.poison_on_error(loaded)
    }

    fn persist(&mut self, writes: &[Persist]) -> Result<(), StorageError> {
        self.check_usable()?;
        let persisted = self.persist_with_faults(writes);
        self.poison_on_error(persisted)
    }

    fn settle(&mut self) -> Result<(), StorageError> {
        self.check_usable()?;
        let settled = self.inner.settle();
        self.poison_on_error(settled)
    }

    fn idle(&mut self) -> Result<(), StorageError> {
        self.check_usable()?;
        let result = self.inner.idle();
        self.poison_on_error(result)
    }

    fn begin_quarantine(&mut self, reason: &str) -> Result<(), StorageError> {
        self.check_usable()?;
        let begun = self.inner.begin_quarantine(reason);
        self.poison_on_error(begun)
    }

    fn note_committed(&mut self, entry: Base) -> Result<(), StorageError> {
        self.check_usable()?;
        let noted = self.inner.note_committed(entry);
        self.poison_on_error(noted)
    }

    fn committed(&self) -> Option<Base> {
        self.inner.committed()
    }

    fn damage(&self) -> Option<String> {
        self.inner.damage()
    }

    fn end_quarantine(&mut self) -> Result<(), StorageError> {
        self.check_usable()?;
        let ended = self
            .faults
            .inject(DiskRequest::Sync, &self.sleep)
            .map_err(|(e, _)| e)
            .and_then(|()| self.inner.end_quarantine());
        self.poison_on_error(ended)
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
    fn inject(&self, request: DiskRequest) -> Result<(), StorageError> {
        self.faults.inject(request, &self.sleep).map_err(|(error, _)| error)
    }
}

impl Snapshots for FaultySnapshots {
    fn write(&self, last: LogPosition, body: Frozen) -> Result<(u64, Digest), StorageError> {
        // Fault injection needs the snapshot's size, which is only known after writing it. An
        // injected failure therefore leaves the file behind. That is harmless, since the store
        // never records the file as its snapshot.
        let written = self.inner.write(last, body)?;
        self.inject(DiskRequest::SnapshotWrite { bytes: written.0 })?;
        Ok(written)
    }

    fn read(&self, meta: &SnapshotMeta, offset: u64, length: usize) -> Result<Bytes, StorageError> {
        self.inject(DiskRequest::Read)?;
        self.inner.read(meta, offset, length)
    }

    fn open(&self, meta: &SnapshotMeta) -> Result<Box<dyn Read + Send>, StorageError> {
        self.inject(DiskRequest::Read)?;
        self.inner.open(meta)
    }

    fn free_bytes(&self) -> Option<u64> {
        self.inner.free_bytes()
    }
}
