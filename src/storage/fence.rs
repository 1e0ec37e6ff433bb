//! The `fence` file, which stores a node's identity, term and vote (paper Figure 2: currentTerm,
//! votedFor).
//!
//! The term and vote are kept outside the database, because a leader can restore lost entries but
//! not a lost vote. The file has two slots, each with a full copy of the record. A change is
//! written to one slot and synced, after which the node may send messages that depend on the
//! change. `Fence::settle` updates the other slot right afterwards, and always before the next
//! change. A crash during a change thus leaves either the old or the new record. Once both slots
//! are written, corruption of either one is harmless.
//!
//! The term and the epoch (the number of times that the store was opened) never decrease, and a
//! vote never changes within its term.
//!
//! A vote waits for only one sync, because several can outlast an election. It is lost only if
//! power fails before the other slot is written, and the first slot is also corrupted.

use std::path::Path;

use serde::{Deserialize, Serialize};

use super::records::check_transition;
use super::slots::{FileFormat, Slot, Slots};
use super::{Identity, StorageError, files::Files};
use crate::raft::{Configuration, Epoch, HardState, NodeId};
use crate::util::codec;
use crate::util::mutants::mutant;

const FILE_FORMAT: FileFormat = FileFormat { magic: *b"RAFTFEN1", format: 1 };

/// The initialization state of a node's directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    /// The directory is being initialized. Nothing was acknowledged yet, so it's safe to start
    /// over.
    Initializing,
    /// The directory was fully initialized, so any missing file means data loss.
    Initialized,
}

/// The contents of the `fence` file, which stores the node's identity, term and vote.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FenceRecord {
    pub cluster: u128,
    pub node: NodeId,
    /// The store ID, chosen randomly when the directory was created.
    pub store: u128,
    /// The cluster's initial membership.
    pub configuration: Configuration,
    pub stage: Stage,
    /// The number of times that the store has been opened.
    pub epoch: Epoch,
    /// The current term and vote.
    pub hard_state: HardState,
    /// Whether the store was closed cleanly when the node last stopped.
    pub clean: bool,
    /// The reason why the log is quarantined. Cleared once a leader has restored the lost entries.
    pub quarantine: Option<String>,
}

/// The maximum length of a quarantine reason, so that the record fits in a 4 KiB slot of the file.
const REASON_BYTES_MAX: usize = 600;

/// An open `fence` file, which stores the node's identity, term and vote.
#[derive(Debug)]
pub(crate) struct Fence {
    slots: Slots,
    sequence: u64,
    record: FenceRecord,
    stale: Option<StaleSlot>,
}

/// An out-of-date copy of the term and vote. The file keeps two copies in separate slots, and
/// updates them one after the other.
#[derive(Clone, Copy, Debug)]
struct StaleSlot {
    slot: usize,
    readable: bool,
    /// Whether the up-to-date slot may still need a sync before this stale one is overwritten.
    unsynced: bool,
}

impl Fence {
    /// Creates the file that stores the identity, term and vote of a new node.
    pub(crate) fn create(
        files: &dyn Files,
        path: &Path,
        identity: &Identity,
        store: u128,
    ) -> Result<Self, StorageError> {
        let record = FenceRecord {
            cluster: identity.cluster,
            node: identity.node,
            store,
            configuration: identity.configuration.clone(),
            stage: Stage::Initializing,
            epoch: Epoch::ZERO,
            hard_state: HardState::default(),
            clean: true,
            quarantine: None,
        };
        let slots = Slots::create(files, path, FILE_FORMAT, 1, &encode(&record, path)?)?;
        Ok(Self { slots, sequence: 1, record, stale: None })
    }

    /// Opens the term and vote file without modifying it. Fails unless the file belongs to
    /// `identity`.
    pub(crate) fn open(files: &dyn Files, path: &Path, identity: &Identity) -> Result<Self, StorageError> {
        let (slots, found) = Slots::open(files, path, FILE_FORMAT)?;
        let read = found.map(|slot| slot.as_ref().and_then(decode));
        let newest = read
            .iter()
            .enumerate()
            .filter_map(|(slot_index, slot)| Some((slot_index, slot.as_ref()?)))
            .max_by_key(|(_, s)| s.0);
        let Some((slot_index, (sequence, record))) = newest else {
            return Err(StorageError::Amnesia {
                path: path.to_owned(),
                why: "both slots of the fence are unreadable".to_owned(),
            });
        };
        Identity { cluster: record.cluster, node: record.node, configuration: record.configuration.clone() }
            .check(identity, path)?;
        let stale = match &read[1 - slot_index] {
            Some(other) if other == &(*sequence, record.clone()) => None,
            other => Some(StaleSlot { slot: 1 - slot_index, readable: other.is_some(), unsynced: true }),
        };
        Ok(Self { sequence: *sequence, record: record.clone(), slots, stale })
    }

    /// Returns which of the file's two redundant slots was unreadable on opening, if any. Call this
    /// before the first update, which repairs the slot.
    pub(crate) fn unreadable_slot(&self) -> Option<usize> {
        self.stale.filter(|stale| !stale.readable).map(|stale| stale.slot)
    }

    /// Brings both of the file's slots up to date. If one is stale, overwrites it with the current
    /// record and syncs it.
    pub(crate) fn settle(&mut self) -> Result<(), StorageError> {
        let Some(StaleSlot { slot, unsynced, .. }) = self.stale else { return Ok(()) };
        if unsynced {
            // The up-to-date slot must be durable before the stale one is overwritten.
            self.slots.sync()?;
        }
        self.slots.write(slot, self.sequence, &encode(&self.record, self.slots.path())?)?;
        self.slots.sync()?;
        self.stale = None;
        Ok(())
    }

    pub(crate) fn record(&self) -> &FenceRecord {
        &self.record
    }

    /// Updates the record and makes it durable in the first of the file's two slots. Writes nothing
    /// if the record is unchanged.
    ///
    /// # Panics
    /// Panics if the term or epoch would decrease, or the vote would change within a term.
    /// Persisting that could violate Election Safety.
    pub(crate) fn update(&mut self, change: impl FnOnce(&mut FenceRecord)) -> Result<(), StorageError> {
        let mut next = self.record.clone();
        change(&mut next);
        if let Some(reason) = &mut next.quarantine {
            let end = reason.floor_char_boundary(REASON_BYTES_MAX);
            reason.truncate(end);
        }
        if next == self.record {
            return Ok(());
        }
        let old = self.record.hard_state;
        let new = next.hard_state;
        assert!(next.epoch >= self.record.epoch, "boot epoch falls from {} to {}", self.record.epoch, next.epoch);
        if let Err(why) = check_transition(old, new) {
            panic!("{why}");
        }
        let payload = encode(&next, self.slots.path())?;
        mutant!("overwrite_unsynced_fence", self.settle()?);
        self.slots.write(0, self.sequence + 1, &payload)?;
        mutant!("vote_before_fence_sync", self.slots.sync()?);
        self.sequence += 1;
        self.record = next;
        self.stale = Some(StaleSlot { slot: 1, readable: true, unsynced: false });
        Ok(())
    }
}

/// Reads a node's identity, term and vote without locking its directory. Returns `None` if the file
/// is missing or unreadable.
#[must_use]
pub fn peek(files: &dyn Files, path: &Path) -> Option<FenceRecord> {
    read(files, path).ok()?
}

/// Like [`peek`], but returns `None` only if both slots are damaged.
pub(crate) fn read(files: &dyn Files, path: &Path) -> Result<Option<FenceRecord>, StorageError> {
    let (_, found) = Slots::open(files, path, FILE_FORMAT)?;
    let read = found.iter().filter_map(|slot| slot.as_ref().and_then(decode));
    Ok(read.max_by_key(|(sequence, _)| *sequence).map(|(_, record)| record))
}

fn encode(record: &FenceRecord, path: &Path) -> Result<Vec<u8>, StorageError> {
    codec::encode(record).map_err(|error| StorageError::Corrupt { path: path.to_owned(), why: error.to_string() })
}

fn decode(slot: &Slot) -> Option<(u64, FenceRecord)> {
    codec::decode(&slot.payload).ok().map(|record| (slot.sequence, record))
}
