//! Checks that the contract test suite rejects flawed stores.

use std::io::{Cursor, Read};
use std::sync::Arc;

use bytes::Bytes;

use crate::machine::Frozen;
use crate::raft::{Digest, LogPosition, Persist, SnapshotMeta};
use crate::storage::memory::{MemoryDisk, MemoryStorage};
use crate::storage::{Loaded, Snapshots, Storage, StorageError};

/// A deliberately flawed store. With `Some(id)`, it always reports that store ID. With `None`, it
/// skips the verification of snapshots.
struct Flawed(MemoryStorage, Option<u128>);

struct Unverified(Arc<dyn Snapshots>);

impl Storage for Flawed {
    fn load(&mut self) -> Result<Loaded, StorageError> {
        self.0.load().map(|loaded| Loaded { store: self.1.unwrap_or(loaded.store), ..loaded })
    }

    fn persist(&mut self, writes: &[Persist]) -> Result<(), StorageError> {
        self.0.persist(writes)
    }

    fn end_quarantine(&mut self) -> Result<(), StorageError> {
        self.0.end_quarantine()
    }

    fn snapshots(&self) -> Arc<dyn Snapshots> {
        if self.1.is_some() { self.0.snapshots() } else { Arc::new(Unverified(self.0.snapshots())) }
    }
}

impl Snapshots for Unverified {
    fn write(&self, last: LogPosition, body: Frozen) -> Result<(u64, Digest), StorageError> {
        self.0.write(last, body)
    }

    fn read(&self, meta: &SnapshotMeta, offset: u64, length: usize) -> Result<Bytes, StorageError> {
        self.0.read(meta, offset, length)
    }

    fn open(&self, meta: &SnapshotMeta) -> Result<Box<dyn Read + Send>, StorageError> {
        Ok(Box::new(Cursor::new(self.read(meta, 0, usize::MAX)?)))
    }
}

#[test]
#[should_panic(expected = "random ID")]
fn store_with_fixed_id_fails_contract_tests() {
    super::check(MemoryDisk::new, |disk, identity| Ok(Flawed(disk.open(identity)?, Some(7))));
}

#[test]
#[should_panic(expected = "checksum does not match")]
fn store_that_skips_snapshot_verification_fails_contract_tests() {
    super::check(MemoryDisk::new, |disk, identity| Ok(Flawed(disk.open(identity)?, None)));
}
