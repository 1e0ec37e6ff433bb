//! The `commit` file, which records the latest entry that the node knew to be committed.
//!
//! Raft itself doesn't need to persist the commit index. However, a node that was restored from an
//! old copy can help elect a leader that lacks committed entries. This file stops the other nodes
//! from truncating those entries after a restart, which could delete the only remaining copy.
//!
//! The recorded entry may lag behind the real commit index, so the file is synced only when the
//! disk is idle. A missing or unreadable file means that no entry is known to be committed.

use std::io::ErrorKind;
use std::path::Path;

use super::StorageError;
use super::files::Files;
use super::slots::{FileFormat, Slots};
use crate::raft::Base;
use crate::util::codec;

const FILE_FORMAT: FileFormat = FileFormat { magic: *b"RAFTCMT1", format: 1 };

/// An open `commit` file.
#[derive(Debug)]
pub(super) struct CommitBound {
    slots: Slots,
    sequence: u64,
    committed: Base,
    is_synced: bool,
}

impl CommitBound {
    /// Opens the `commit` file, creating it if it is missing. New directories lack it, as do those
    /// written by earlier releases.
    pub(super) fn open(files: &dyn Files, path: &Path) -> Result<Self, StorageError> {
        let (slots, found) = match Slots::open(files, path, FILE_FORMAT) {
            Err(StorageError::Io { source, .. }) if source.kind() == ErrorKind::NotFound => {
                (Slots::create(files, path, FILE_FORMAT, 0, &encode(Base::default())?)?, [None, None])
            }
            opened => opened?,
        };
        let read =
            found.into_iter().flatten().filter_map(|slot| Some((slot.sequence, codec::decode(&slot.payload).ok()?)));
        let (sequence, committed) = read.max_by_key(|(sequence, _)| *sequence).unwrap_or_default();
        Ok(Self { slots, sequence, committed, is_synced: true })
    }

    pub(super) fn get(&self) -> Base {
        self.committed
    }

    /// Advances the recorded commit position to `committed`, unless it is already that far.
    /// Overwrites the older of the file's two slots.
    pub(super) fn raise(&mut self, committed: Base) -> Result<(), StorageError> {
        if committed.position.index > self.committed.position.index {
            let sequence = self.sequence + 1;
            self.slots.write((sequence % 2) as usize, sequence, &encode(committed)?)?;
            self.sequence = sequence;
            self.committed = committed;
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

fn encode(committed: Base) -> Result<Vec<u8>, StorageError> {
    codec::encode(&committed).map_err(|error| StorageError::Database { doing: "encoding", why: error.to_string() })
}
