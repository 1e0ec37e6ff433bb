//! The mark: how far the log was promised.
//!
//! fjall cuts its journal at the first byte that it cannot read, and opens without an error. The mark shows that loss: a log
//! that ends before it, or differs at it, has lost acknowledged entries. It is written after the sync of each group of
//! writes and before their acknowledgements are sent, without a sync of its own; it is synced beside the first group that
//! comes 50 ms after its last sync, and by the writer when none has come for 50 ms. So it is exact after a crash of the process,
//! and after a power cut it lacks at most what was promised within a tenth of a second.
//!
//! Between two syncs only one slot is written: the other one is durable.
//!
//! A node that has lost a part of its log may vote only if it knows exactly how far that was promised (`docs/internals/quarantine.md`).
//! So the mark also says in which boot of the machine it was written: until the next boot, no write of it is lost. Once it is
//! known to be exact, that is written down too, and stays true however often the node restarts in quarantine.
//!
//! Kept true: the mark is never ahead of the log; before the log becomes shorter, the mark is lowered and synced; a mark
//! that may lack a promise is not called exact.
//! Not here: the comparison with the log (`judge.rs`).

use std::path::Path;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use super::slots::{Kind, Slot, Slots};
use super::{StorageError, files::Files};
use crate::raft::{Digest, LogPosition};
use crate::util::codec;
use crate::util::mutants::mutant;

/// Format 1 had only the [`MarkRecord`].
const KIND: Kind = Kind { magic: *b"RAFTMRK1", format: 2 };

/// Time after which the mark is synced, with the next group of writes or without one.
pub const SYNC_EVERY: Duration = Duration::from_millis(50);

/// The content of a mark.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MarkRecord {
    /// Id of the store that it belongs to.
    pub store: u128,
    /// The log was promised up to here.
    pub last: LogPosition,
    /// Fingerprint of the log up to there.
    pub chain: Digest,
}

/// What is in a slot.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Written {
    record: MarkRecord,
    /// The boot of the machine in which it was written.
    boot: Option<u128>,
    /// It is known that nothing was promised beyond, and nothing will be before another record is durable.
    exact: bool,
}

/// An open mark.
#[derive(Debug)]
pub struct Mark {
    slots: Slots,
    number: u64,
    written: Written,
    /// This boot of the machine.
    boot: Option<u128>,
    /// A slot was unreadable when the mark was opened: it may have had a newer record.
    is_torn: bool,
    /// The slot that may be overwritten; the other one is durable.
    free: usize,
    unsynced: bool,
    synced_at: Instant,
}

impl Mark {
    /// Creates the mark of a log that was promised up to `record`. It may take the place of one that was lost, so it is not
    /// exact.
    pub fn create(files: &dyn Files, path: &Path, record: MarkRecord, now: Instant) -> Result<Self, StorageError> {
        let boot = files.boot();
        let written = Written { record, boot: None, exact: false };
        let slots = Slots::create(files, path, KIND, 1, &encode(&written, path)?)?;
        Ok(Self { slots, number: 1, written, boot, is_torn: false, free: 0, unsynced: false, synced_at: now })
    }

    /// Opens a mark; `None` when neither slot is readable. Repairs nothing: the next write does.
    pub fn open(files: &dyn Files, path: &Path, now: Instant) -> Result<Option<Self>, StorageError> {
        let (slots, found) = Slots::open(files, path, KIND)?;
        let read = found.map(|slot| slot.as_ref().and_then(decode));
        let is_torn = read.iter().any(Option::is_none);
        let newest =
            read.iter().enumerate().filter_map(|(which, slot)| slot.map(|slot| (which, slot))).max_by_key(|(_, s)| s.0);
        let Some((which, (number, written))) = newest else {
            return Ok(None);
        };
        // What was read may be in the page cache only; the other slot is not free before this one is durable.
        slots.sync()?;
        let (boot, free) = (files.boot(), 1 - which);
        Ok(Some(Self { slots, number, written, boot, is_torn, free, unsynced: false, synced_at: now }))
    }

    /// The current record.
    pub fn record(&self) -> MarkRecord {
        self.written.record
    }

    /// Whether nothing was promised beyond the record. `was_closed`: the mark was synced when the node last stopped, and the log
    /// was trusted until then.
    #[must_use]
    pub fn is_exact(&self, was_closed: bool) -> bool {
        let is_of_this_boot =
            mutant!("trust_mark_after_reboot", self.boot.is_some() && self.written.boot == self.boot, true);
        !self.is_torn && (self.written.exact || was_closed || is_of_this_boot)
    }

    /// Raises the mark to a position that is durable in the log; to be called before that is acknowledged.
    pub fn advance(&mut self, last: LogPosition, chain: Digest) -> Result<(), StorageError> {
        let written = self.at(MarkRecord { last, chain, ..self.record() }, false);
        if self.written != written {
            self.slots.write(self.free, self.number + 1, &encode(&written, self.slots.path())?)?;
            self.number += 1;
            self.written = written;
            self.unsynced = true;
        }
        Ok(())
    }

    /// Whether it is time for a sync.
    #[must_use]
    pub fn is_due(&self, now: Instant) -> bool {
        self.unsynced && now.saturating_duration_since(self.synced_at) >= SYNC_EVERY
    }

    /// Lowers the mark to `last`, durably in both slots; to be called before the log becomes shorter.
    pub fn lower(&mut self, last: LogPosition, chain: Digest, now: Instant) -> Result<(), StorageError> {
        self.set(MarkRecord { last, chain, ..self.record() }, false, now)
    }

    /// Replaces the record, durably in both slots. `exact`: whatever happens to the machine, nothing is promised beyond it
    /// before the next call.
    pub fn set(&mut self, record: MarkRecord, exact: bool, now: Instant) -> Result<(), StorageError> {
        let written = self.at(record, exact);
        let payload = encode(&written, self.slots.path())?;
        self.slots.write_both(self.free, self.number + 1, &payload)?;
        self.number += 1;
        self.written = written;
        self.is_torn = false;
        self.unsynced = false;
        self.synced_at = now;
        Ok(())
    }

    /// Records durably that more was promised than the mark says: it belongs to an older copy of the store.
    pub fn distrust(&mut self) -> Result<(), StorageError> {
        let written = Written { boot: None, exact: false, ..self.written };
        self.slots.write_both(self.free, self.number + 1, &encode(&written, self.slots.path())?)?;
        (self.number, self.written, self.unsynced) = (self.number + 1, written, false);
        Ok(())
    }

    /// Syncs what was written since the last sync, if anything was.
    pub fn catch_up(&mut self, now: Instant) -> Result<(), StorageError> {
        if self.unsynced { self.sync(now) } else { Ok(()) }
    }

    /// Syncs the file.
    pub fn sync(&mut self, now: Instant) -> Result<(), StorageError> {
        if let Err(error) = self.slots.sync() {
            self.doubt();
            return Err(error);
        }
        if self.unsynced {
            self.free = 1 - self.free;
            self.unsynced = false;
        }
        self.synced_at = now;
        Ok(())
    }

    /// After a failed sync the system may forget what it could not write, and give back an older record in the same boot. So
    /// the record takes back what it says about the boot, if this disk still takes anything.
    fn doubt(&self) {
        let doubtful = Written { boot: None, exact: false, ..self.written };
        if let Ok(payload) = encode(&doubtful, self.slots.path()) {
            let _ = self.slots.write(self.free, self.number + 1, &payload);
        }
    }

    fn at(&self, record: MarkRecord, exact: bool) -> Written {
        Written { record, boot: self.boot, exact }
    }
}

fn encode(written: &Written, path: &Path) -> Result<Vec<u8>, StorageError> {
    codec::encode(written).map_err(|error| StorageError::Corrupt { path: path.to_owned(), why: error.to_string() })
}

fn decode(slot: &Slot) -> Option<(u64, Written)> {
    let written = match slot.format {
        1 => codec::decode(&slot.payload).ok().map(|record| Written { record, boot: None, exact: false }),
        _ => codec::decode(&slot.payload).ok(),
    };
    written.map(|written| (slot.number, written))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// What is on disks already must be read for ever: a change here is a new format, not a new expectation.
    #[test]
    fn both_formats_are_read() {
        let record = MarkRecord { store: 3, last: LogPosition::new(7, 2), chain: Digest(9) };
        let slot = |format, payload: &[u8]| Slot { format, number: 5, payload: payload.to_vec() };
        let written = Written { record, boot: None, exact: false };
        assert_eq!(decode(&slot(1, &[3, 7, 2, 9])), Some((5, written)));
        assert_eq!(decode(&slot(2, &[3, 7, 2, 9, 0, 0])), Some((5, written)));
        let exact = Written { record, boot: Some(8), exact: true };
        assert_eq!(decode(&slot(2, &[3, 7, 2, 9, 1, 8, 1])), Some((5, exact)));
    }
}
