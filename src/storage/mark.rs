//! The `mark` file, which records the last log position that the node acknowledged.
//!
//! fjall silently truncates its journal at the first unreadable byte. Recording the last
//! acknowledged position (the "mark") in a separate file exposes such a loss: the recovered log
//! ends before that position, or has a different entry there.
//!
//! The file is written after each batch of entries is synced and before the batch is acknowledged.
//! The file itself is synced lazily: with the first batch that comes 50 ms after its last sync, or
//! after 50 ms of idleness. The recorded position is therefore exact after a process crash, and
//! lags by at most 100 ms after a power failure. Only one of the file's two slots is written
//! between syncs, so the other slot is always durable.
//!
//! A node that has lost part of its log may vote only if it knows exactly how much it had
//! acknowledged (see `raft/quarantine.rs`). The file therefore includes the OS boot ID:
//! if the OS has not rebooted, no write was lost and the recorded position is exact. That finding
//! is then stored as well, so that it survives any number of restarts during quarantine.
//!
//! The recorded position is never ahead of the log, because it is lowered and synced before the log
//! is truncated. The position is reported as exact only if it is certain to cover every
//! acknowledgment.

use std::path::Path;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};

use super::slots::{FileFormat, Slot, Slots};
use super::{StorageError, files::Files};
use crate::raft::{Digest, LogPosition};
use crate::util::codec;
use crate::util::mutants::mutant;

/// The format of the `mark` file. Version 1 contained only the [`MarkRecord`].
const FILE_FORMAT: FileFormat = FileFormat { magic: *b"RAFTMRK1", format: 2 };

/// The interval between syncs of the `mark` file, which records the last acknowledged position. A
/// change may stay unsynced until this long after the previous sync.
pub(crate) const SYNC_INTERVAL: Duration = Duration::from_millis(50);

/// The last acknowledged log position of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MarkRecord {
    /// The ID of the store that this record belongs to.
    pub store: u128,
    /// The position of the last acknowledged entry.
    pub last: LogPosition,
    /// The hash of the log up to `last`.
    pub chain: Digest,
}

/// One stored copy of the last acknowledged position, with the data needed to tell whether it is up
/// to date.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct SlotData {
    record: MarkRecord,
    /// The OS boot ID at the time of writing.
    boot: Option<u128>,
    /// Whether `record` is certain to cover every acknowledged entry, even after a power failure.
    /// To keep this true, the node must sync a newer record before it acknowledges more entries.
    exact: bool,
}

/// An open `mark` file, which records the last log position that the node acknowledged.
#[derive(Debug)]
pub struct Mark {
    slots: Slots,
    sequence: u64,
    data: SlotData,
    /// The current OS boot ID.
    boot: Option<u128>,
    /// Whether one of the two slots was unreadable when the file was opened. That slot may have
    /// held a newer record.
    has_unreadable_slot: bool,
    /// Which of the file's two slots the next write goes to. The other slot holds a durable record
    /// and must stay untouched.
    writable_slot: usize,
    unsynced: bool,
    synced_at: Instant,
}

impl Mark {
    /// Creates the file with `record` as the last acknowledged position. The position is flagged as
    /// possibly outdated, since the new file may be replacing a lost one.
    pub(crate) fn create(
        files: &dyn Files,
        path: &Path,
        record: MarkRecord,
        now: Instant,
    ) -> Result<Self, StorageError> {
        let boot = files.boot_id();
        let data = SlotData { record, boot: None, exact: false };
        let slots = Slots::create(files, path, FILE_FORMAT, 1, &encode(&data, path)?)?;
        Ok(Self {
            slots,
            sequence: 1,
            data,
            boot,
            has_unreadable_slot: false,
            writable_slot: 0,
            unsynced: false,
            synced_at: now,
        })
    }

    /// Opens the file, or returns `None` if both of its redundant slots are unreadable. A single
    /// corrupt slot is left for the next write to repair.
    pub(crate) fn open(files: &dyn Files, path: &Path, now: Instant) -> Result<Option<Self>, StorageError> {
        let (slots, found) = Slots::open(files, path, FILE_FORMAT)?;
        let read = found.map(|slot| slot.as_ref().and_then(decode));
        let has_unreadable_slot = read.iter().any(Option::is_none);
        let newest = read
            .iter()
            .enumerate()
            .filter_map(|(slot_index, slot)| slot.map(|slot| (slot_index, slot)))
            .max_by_key(|(_, s)| s.0);
        let Some((slot_index, (sequence, data))) = newest else {
            return Ok(None);
        };
        // The newest slot may only be in the page cache. Sync it before overwriting the other.
        slots.sync()?;
        let boot = files.boot_id();
        let writable_slot = 1 - slot_index;
        Ok(Some(Self {
            slots,
            sequence,
            data,
            boot,
            has_unreadable_slot,
            writable_slot,
            unsynced: false,
            synced_at: now,
        }))
    }

    pub(crate) fn record(&self) -> MarkRecord {
        self.data.record
    }

    /// Returns whether the recorded position is guaranteed to cover every acknowledged entry.
    /// `was_closed` means that the node's last shutdown synced this file, with no quarantine in
    /// effect.
    pub(crate) fn is_exact(&self, was_closed: bool) -> bool {
        let is_same_boot = mutant!("trust_mark_after_reboot", self.boot.is_some() && self.data.boot == self.boot, true);
        !self.has_unreadable_slot && (self.data.exact || was_closed || is_same_boot)
    }

    /// Advances the recorded end of the log to `last`, which must be durable. Call this before
    /// acknowledging `last`.
    pub(crate) fn advance(&mut self, last: LogPosition, chain: Digest) -> Result<(), StorageError> {
        let data = self.slot_data(MarkRecord { last, chain, ..self.record() }, false);
        if self.data != data {
            self.slots.write(self.writable_slot, self.sequence + 1, &encode(&data, self.slots.path())?)?;
            self.sequence += 1;
            self.data = data;
            self.unsynced = true;
        }
        Ok(())
    }

    /// Returns whether the file has unsynced changes and [`SYNC_INTERVAL`] has elapsed.
    pub(crate) fn is_due(&self, now: Instant) -> bool {
        self.unsynced && now.saturating_duration_since(self.synced_at) >= SYNC_INTERVAL
    }

    /// Durably moves the recorded end of the log back to `last`, in both slots. Call this before
    /// truncating the log.
    pub(crate) fn lower(&mut self, last: LogPosition, chain: Digest, now: Instant) -> Result<(), StorageError> {
        self.set(MarkRecord { last, chain, ..self.record() }, false, now)
    }

    /// Durably replaces the record in both slots. Setting `exact` is a promise not to acknowledge
    /// any entry past `record` until the next call. The promise must hold even after a power
    /// failure.
    pub(crate) fn set(&mut self, record: MarkRecord, exact: bool, now: Instant) -> Result<(), StorageError> {
        let data = self.slot_data(record, exact);
        let payload = encode(&data, self.slots.path())?;
        self.slots.write_both(self.writable_slot, self.sequence + 1, &payload)?;
        self.sequence += 1;
        self.data = data;
        self.has_unreadable_slot = false;
        self.unsynced = false;
        self.synced_at = now;
        Ok(())
    }

    /// Durably records that the node may have acknowledged entries beyond the position in this
    /// file. Used when the node's directory turns out to be an outdated copy.
    pub(crate) fn set_inexact(&mut self) -> Result<(), StorageError> {
        let data = SlotData { boot: None, exact: false, ..self.data };
        self.slots.write_both(self.writable_slot, self.sequence + 1, &encode(&data, self.slots.path())?)?;
        self.sequence += 1;
        self.data = data;
        self.unsynced = false;
        Ok(())
    }

    /// Syncs the file if it has unsynced changes.
    pub(crate) fn sync_if_dirty(&mut self, now: Instant) -> Result<(), StorageError> {
        if self.unsynced { self.sync(now) } else { Ok(()) }
    }

    pub(crate) fn sync(&mut self, now: Instant) -> Result<(), StorageError> {
        if let Err(error) = self.slots.sync() {
            self.invalidate_boot_id();
            return Err(error);
        }
        if self.unsynced {
            self.writable_slot = 1 - self.writable_slot;
            self.unsynced = false;
        }
        self.synced_at = now;
        Ok(())
    }

    /// Tries to clear the stored boot ID after a failed sync. A matching boot ID normally proves
    /// that the record is up to date. After a failed sync, however, the OS may drop the unwritten
    /// pages and return an older record even without a reboot.
    fn invalidate_boot_id(&self) {
        let inexact = SlotData { boot: None, exact: false, ..self.data };
        if let Ok(payload) = encode(&inexact, self.slots.path()) {
            let _ = self.slots.write(self.writable_slot, self.sequence + 1, &payload);
        }
    }

    fn slot_data(&self, record: MarkRecord, exact: bool) -> SlotData {
        SlotData { record, boot: self.boot, exact }
    }
}

fn encode(data: &SlotData, path: &Path) -> Result<Vec<u8>, StorageError> {
    codec::encode(data).map_err(|error| StorageError::Corrupt { path: path.to_owned(), why: error.to_string() })
}

fn decode(slot: &Slot) -> Option<(u64, SlotData)> {
    let data = match slot.format {
        1 => codec::decode(&slot.payload).ok().map(|record| SlotData { record, boot: None, exact: false }),
        _ => codec::decode(&slot.payload).ok(),
    };
    data.map(|data| (slot.sequence, data))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Existing files must stay readable. Add a new format instead of changing these bytes.
    #[test]
    fn last_acked_index_file_decodes_in_format_versions_1_and_2() {
        let record = MarkRecord { store: 3, last: LogPosition::new(7, 2), chain: Digest(9) };
        let slot = |format, payload: &[u8]| Slot { format, sequence: 5, payload: payload.to_vec() };
        let data = SlotData { record, boot: None, exact: false };
        assert_eq!(decode(&slot(1, &[3, 7, 2, 9])), Some((5, data)));
        assert_eq!(decode(&slot(2, &[3, 7, 2, 9, 0, 0])), Some((5, data)));
        let exact = SlotData { record, boot: Some(8), exact: true };
        assert_eq!(decode(&slot(2, &[3, 7, 2, 9, 1, 8, 1])), Some((5, exact)));
    }
}
