//! Stops a snapshot before it fills the disk.
//!
//! A node begins a snapshot only if it should fit. But the size of a state can be unknown, and other
//! programs use the disk too.

use std::io::{self, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use crate::machine::Frozen;
use crate::raft::{Digest, FixedLimits, LogPosition};
use crate::storage::snapshots::SYNCING;
use crate::storage::{Snapshots, StorageError};

/// The bytes that are written between two measurements of the free space.
const STEP_BYTES: usize = 1 << 20;

/// Like [`Snapshots::write`], but returns `None` if the snapshot was abandoned for lack of space.
pub(super) fn write(
    snapshots: &Arc<dyn Snapshots>,
    last: LogPosition,
    body: Frozen,
) -> Result<Option<(u64, Digest)>, StorageError> {
    if snapshots.free_bytes().is_none() {
        return snapshots.write(last, body).map(Some);
    }
    // A flag reports the stop, because a state machine or a store may wrap the error in its own.
    let was_stopped = Arc::new(AtomicBool::new(false));
    let guard = Guard { snapshots: Arc::clone(snapshots), was_stopped: Arc::clone(&was_stopped), allowed_bytes: 0 };
    match snapshots.write(last, Box::new(move |inner| body(&mut GuardedWriter { inner, guard }))) {
        Err(error @ StorageError::Io { doing: SYNCING, .. }) => Err(error),
        _ if was_stopped.load(Ordering::Relaxed) => Ok(None),
        Err(error) if error.is_no_space() => Ok(None),
        written => written.map(Some),
    }
}

struct Guard {
    snapshots: Arc<dyn Snapshots>,
    was_stopped: Arc<AtomicBool>,
    /// How much may be written before the next measurement.
    allowed_bytes: usize,
}

struct GuardedWriter<'a> {
    inner: &'a mut dyn Write,
    guard: Guard,
}

impl Write for GuardedWriter<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let guard = &mut self.guard;
        if guard.allowed_bytes == 0 {
            if guard.snapshots.free_bytes().is_some_and(|free| free < FixedLimits::DEFAULT.stop_floor_bytes()) {
                guard.was_stopped.store(true, Ordering::Relaxed);
                return Err(io::ErrorKind::StorageFull.into());
            }
            guard.allowed_bytes = STEP_BYTES;
        }
        let written = self.inner.write(&bytes[..bytes.len().min(guard.allowed_bytes)])?;
        guard.allowed_bytes -= written;
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.inner.flush()
    }
}
