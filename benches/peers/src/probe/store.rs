//! The append-only log of a probe node, with one fjall key per command.
//!
//! All pending commands are written in one batch, and reported only after it is synced.

use std::path::Path;
use std::sync::mpsc::Receiver;

use bytes::Bytes;
use fjall::config::{BlockSizePolicy, CompressionPolicy, FilterPolicy};
use fjall::{CompressionType, Database, Keyspace, KeyspaceCreateOptions, PersistMode};

const MEMTABLE_BYTES: u64 = 16 << 20;
/// Each node's memtable size differs from the previous node's by this much, so that the nodes do
/// not all flush at once.
const MEMTABLE_STEP_BYTES: u64 = 2 << 20;
const BLOCK_BYTES: u32 = 32 << 10;

pub(super) struct Store {
    log: Keyspace,
    database: Database,
}

impl Store {
    /// Creates the log without Bloom filters or compression, to match raft-tui's configuration.
    pub(super) fn create(dir: &Path, id: usize) -> anyhow::Result<Self> {
        let database = Database::builder(dir).worker_threads(1).journal_compression(CompressionType::None).open()?;
        let log = database.keyspace("log", || {
            KeyspaceCreateOptions::default()
                .max_memtable_size(MEMTABLE_BYTES + id as u64 * MEMTABLE_STEP_BYTES)
                .filter_policy(FilterPolicy::disabled())
                .data_block_size_policy(BlockSizePolicy::all(BLOCK_BYTES))
                .data_block_compression_policy(CompressionPolicy::disabled())
        })?;
        Ok(Self { log, database })
    }

    /// Appends commands until the channel closes, and reports the log's length after each sync.
    pub(super) fn append(
        &self,
        waiting: &Receiver<Vec<Bytes>>,
        synced: impl Fn(u64) -> anyhow::Result<()>,
    ) -> anyhow::Result<()> {
        let mut index = 0_u64;
        while let Ok(first) = waiting.recv() {
            let mut batch = self.database.batch().durability(Some(PersistMode::SyncData));
            for command in first.into_iter().chain(waiting.try_iter().flatten()) {
                index += 1;
                batch.insert(&self.log, &index.to_be_bytes()[..], &command[..]);
            }
            batch.commit()?;
            synced(index)?;
        }
        Ok(())
    }
}
