//! The `commit` file, which records the latest entry that the node knew to be committed.
//!
//! Raft itself doesn't need this. It matters when another node was restored from an old copy and
//! helped elect a leader that lacks committed entries. Without this bound, a restarted node would
//! delete the only remaining copy of those entries.
//!
//! The recorded entry may lag behind the real commit index, so the file is synced only when the
//! disk is idle. A missing or unreadable file means that no entry is known to be committed.

use std::io::ErrorKind;
use std::path::Path;

use super::StorageError;
use super::files::Files;
use super::slots::{Kind, Slots};
use crate::raft::Base;
use crate::util::codec;

const KIND: Kind = Kind { magic: *b"RAFTCMT1", format: 1 };

/// An open `commit` file.
#[derive(Debug)]
pub(super) struct CommitBound {
    slots: Slots,
    number: u64,
    bound: Base,
    is_synced: bool,
}

impl CommitBound {
    /// Opens the file, or creates it if the directory is new or comes from an earlier release.
    pub(super) fn open(files: &dyn Files, path: &Path) -> Result<Self, StorageError> {
        let (slots, found) = match Slots::open(files, path, KIND) {
            Err(StorageError::Io { source, .. }) if source.kind() == ErrorKind::NotFound => {
                (Slots::create(files, path, KIND, 0, &encode(Base::default())?)?, [None, None])
            }
            opened => opened?,
        };
        let read =
            found.into_iter().flatten().filter_map(|slot| Some((slot.number, codec::decode(&slot.payload).ok()?)));
        let (number, bound) = read.max_by_key(|(number, _)| *number).unwrap_or_default();
        Ok(Self { slots, number, bound, is_synced: true })
    }

    pub(super) fn get(&self) -> Base {
        self.bound
    }

    /// Records `bound` as committed if it is past the recorded entry. Overwrites the older of the
    /// file's two slots.
    pub(super) fn raise(&mut self, bound: Base) -> Result<(), StorageError> {
        if bound.position.index > self.bound.position.index {
            let number = self.number + 1;
            self.slots.write((number % 2) as usize, number, &encode(bound)?)?;
            self.number = number;
            self.bound = bound;
            self.is_synced = false;
        }
        Ok(())
    }

    pub(super) fn sync(&mut self) -> Result<(), StorageError> {
        if !self.is_synced {
            self.slots.sync()?;
            self.is_synced = true;
        }
        Ok(())
    }
}

fn encode(bound: Base) -> Result<Vec<u8>, StorageError> {
    codec::encode(&bound).map_err(|error| StorageError::Database { doing: "encoding", why: error.to_string() })
}
