//! The fence: the identity of a node, its term and vote (paper Figure 2: currentTerm, votedFor).
//!
//! It is a file outside the database, because a lost vote is the one loss that cannot be repaired. A change is written to
//! one slot and synced; then promises may be sent. The other slot follows at once ([`Fence::settle`]), and always before the
//! next change. So a crash during a change leaves the old record or the new one, and once both are written one may rot.
//!
//! Kept true: term, vote within a term and boot epoch never fall.
//! Not here: how far the log was promised (`mark.rs`).

use std::path::Path;

use serde::{Deserialize, Serialize};

use super::records::may_follow;
use super::slots::{Kind, Slot, Slots};
use super::{Identity, StorageError, files::Files};
use crate::raft::{Configuration, Epoch, HardState, NodeId};
use crate::util::codec;
use crate::util::mutants::mutant;

const KIND: Kind = Kind { magic: *b"RAFTFEN1", format: 1 };

/// How far a node's folder has been made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Stage {
    /// The rest of the folder is being made. Nothing was promised yet, so it may be made again.
    Forming,
    /// The folder was complete once: what is missing now was lost.
    Formed,
}

/// What the fence keeps.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct FenceRecord {
    /// Id of the cluster.
    pub cluster: u128,
    /// Id of the node.
    pub node: NodeId,
    /// Id of the store: random, drawn when the folder was made.
    pub store: u128,
    /// The members with which the cluster started.
    pub configuration: Configuration,
    /// How far the folder is made.
    pub stage: Stage,
    /// How often the store has been started.
    pub epoch: Epoch,
    /// Current term, and the vote in it.
    pub hard_state: HardState,
    /// Whether the store was closed when the node last stopped.
    pub clean: bool,
    /// Why the log is not trusted; cleared when a leader has restored what was promised.
    pub quarantine: Option<String>,
}

/// Longest reason for a quarantine, so that the record fits into a slot.
const REASON_BYTES_MAX: usize = 600;

/// An open fence.
#[derive(Debug)]
pub struct Fence {
    slots: Slots,
    number: u64,
    record: FenceRecord,
    behind: Option<Behind>,
}

/// The slot that does not have the current record.
#[derive(Clone, Copy, Debug)]
struct Behind {
    slot: usize,
    readable: bool,
    /// The other slot may be in the page cache only.
    unsynced: bool,
}

impl Fence {
    /// Creates the fence of a new folder.
    pub fn create(files: &dyn Files, path: &Path, identity: &Identity, store: u128) -> Result<Self, StorageError> {
        let record = FenceRecord {
            cluster: identity.cluster,
            node: identity.node,
            store,
            configuration: identity.configuration.clone(),
            stage: Stage::Forming,
            epoch: Epoch::ZERO,
            hard_state: HardState::default(),
            clean: true,
            quarantine: None,
        };
        let slots = Slots::create(files, path, KIND, 1, &encode(&record, path)?)?;
        Ok(Self { slots, number: 1, record, behind: None })
    }

    /// Opens a fence; changes nothing.
    pub fn open(files: &dyn Files, path: &Path, identity: &Identity) -> Result<Self, StorageError> {
        let (slots, found) = Slots::open(files, path, KIND)?;
        let read = found.map(|slot| slot.as_ref().and_then(decode));
        let newest =
            read.iter().enumerate().filter_map(|(which, slot)| Some((which, slot.as_ref()?))).max_by_key(|(_, s)| s.0);
        let Some((which, (number, record))) = newest else {
            return Err(StorageError::Amnesia {
                path: path.to_owned(),
                why: "both slots of the fence are unreadable".to_owned(),
            });
        };
        let (cluster, node, configuration) = (record.cluster, record.node, record.configuration.clone());
        Identity { cluster, node, configuration }.check(identity, path)?;
        let behind = match &read[1 - which] {
            Some(other) if other == &(*number, record.clone()) => None,
            other => Some(Behind { slot: 1 - which, readable: other.is_some(), unsynced: true }),
        };
        Ok(Self { number: *number, record: record.clone(), slots, behind })
    }

    /// Says which slot was unreadable, if one was. To be asked before the first change.
    #[must_use]
    pub fn unreadable_slot(&self) -> Option<usize> {
        self.behind.filter(|behind| !behind.readable).map(|behind| behind.slot)
    }

    /// Writes the current record to the slot that does not have it, if there is one.
    pub fn settle(&mut self) -> Result<(), StorageError> {
        let Some(Behind { slot, unsynced, .. }) = self.behind else { return Ok(()) };
        if unsynced {
            // The record must be durable where it is before the other slot is touched.
            self.slots.sync()?;
        }
        self.slots.write(slot, self.number, &encode(&self.record, self.slots.path())?)?;
        self.slots.sync()?;
        self.behind = None;
        Ok(())
    }

    /// The current record.
    pub fn record(&self) -> &FenceRecord {
        &self.record
    }

    /// Changes the record, durably in one slot; writes nothing when nothing changes.
    ///
    /// # Panics
    /// When term, vote within a term or epoch would fall: written, that could break Election Safety.
    pub fn change(&mut self, change: impl FnOnce(&mut FenceRecord)) -> Result<(), StorageError> {
        let mut next = self.record.clone();
        change(&mut next);
        if let Some(reason) = &mut next.quarantine {
            let end = reason.floor_char_boundary(REASON_BYTES_MAX);
            reason.truncate(end);
        }
        if next == self.record {
            return Ok(());
        }
        let (old, new) = (self.record.hard_state, next.hard_state);
        assert!(next.epoch >= self.record.epoch, "boot epoch falls from {} to {}", self.record.epoch, next.epoch);
        if let Err(why) = may_follow(old, new) {
            panic!("{why}");
        }
        let payload = encode(&next, self.slots.path())?;
        mutant!("overwrite_unsynced_fence", self.settle()?);
        self.slots.write(0, self.number + 1, &payload)?;
        mutant!("vote_before_fence_sync", self.slots.sync()?);
        self.number += 1;
        self.record = next;
        self.behind = Some(Behind { slot: 1, readable: true, unsynced: false });
        Ok(())
    }
}

/// Reads a fence without opening its folder; `None` when there is none, or none that is readable.
#[must_use]
pub fn peek(files: &dyn Files, path: &Path) -> Option<FenceRecord> {
    let (_, found) = Slots::open(files, path, KIND).ok()?;
    let read = found.iter().filter_map(|slot| slot.as_ref().and_then(decode));
    read.max_by_key(|(number, _)| *number).map(|(_, record)| record)
}

fn encode(record: &FenceRecord, path: &Path) -> Result<Vec<u8>, StorageError> {
    codec::encode(record).map_err(|error| StorageError::Corrupt { path: path.to_owned(), why: error.to_string() })
}

fn decode(slot: &Slot) -> Option<(u64, FenceRecord)> {
    codec::decode(&slot.payload).ok().map(|record| (slot.number, record))
}
