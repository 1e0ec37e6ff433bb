//! Durable storage for a node's log, term, vote and snapshots (paper Figure 2, §7).
//!
//! [`FjallStorage`](self::fjall::FjallStorage) stores data on disk, and [`memory`] simulates a
//! disk. To add a backend, implement [`Storage`] and [`Snapshots`], test it with [`contract`], and
//! pass it to `ServerBuilder::storage`. `examples/file_store.rs` does all three.
//!
//! # Crash safety
//!
//! Once [`Storage::persist`] returns `Ok`, its writes must survive a process crash or power
//! failure. If a crash interrupts the call, a prefix of the writes survives, each one atomically.
//! The only exception is that a write's term and vote may survive without its log changes. A store
//! is not used again after an error, and a failed sync is never retried.
//!
//! A store that has lost acknowledged entries must report it in [`Recovered::quarantine`].

#[doc(hidden)]
pub mod backup;
pub(crate) mod blockers;
mod checksum;
mod commit_bound;
pub mod contract;
#[doc(hidden)]
pub mod damage;
mod failing_disk;
#[doc(hidden)]
pub mod faults;
#[doc(hidden)]
pub mod faulty;
#[doc(hidden)]
pub mod fence;
#[doc(hidden)]
pub mod files;
pub mod fjall;
#[doc(hidden)]
pub mod founding;
mod log_shape;
#[doc(hidden)]
pub mod mark;
pub mod memory;
mod node_dir;
pub(crate) mod older_copy;
#[doc(hidden)]
pub mod peer_stores;
pub(crate) mod preloaded;
mod records;
pub(crate) mod remains;
pub(crate) mod side_records;
mod slots;
#[doc(hidden)]
pub mod snapshots;
#[cfg(test)]
mod tests;
mod verify;

pub use checksum::{Checksum, checksum};
pub use node_dir::is_empty_data_dir;
pub(crate) use node_dir::{
    Lock as DirectoryLock, NO_INODES, holds_a_store, lacks_inodes, lock_directory, lock_for_reading,
};

use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use rustix::io::Errno;

use crate::machine::Frozen;
use crate::raft::{Base, Configuration, Digest, LogPosition, Persist, Recovered, SnapshotMeta};
use crate::util::units::size;

/// Durable storage for one node's log, term, vote and snapshots.
///
/// # Implementing
///
/// The function that opens a store must:
///
/// - Record the [`Identity`] and a random, nonzero store ID when it creates the store.
/// - Return [`StorageError::WrongIdentity`] if the store belongs to another node or cluster.
/// - Return [`StorageError::Locked`] if the store is already open. Dropping it releases the lock.
///
/// The store also keeps an epoch, which counts successful openings from 1. See the [module
/// documentation](self) for crash safety, and test your store with [`contract::check`].
pub trait Storage: Send {
    /// Returns the stored state. This is called once per opening, before any write.
    ///
    /// The incremented [`Recovered::epoch`] must be durable before this returns. Entries must be
    /// returned unchanged and without gaps, starting right after [`Recovered::base`]. A new store
    /// returns epoch 1, the default hard state and base, and no entries or snapshot.
    fn load(&mut self) -> Result<Loaded, StorageError>;

    /// Applies `writes` in order and makes them durable. One sync is enough for the whole slice,
    /// which may be empty.
    ///
    /// Apply the fields of each [`Persist`] in this order, skipping those that are `None`:
    ///
    /// 1. `hard_state`: replace the term and vote.
    /// 2. `truncate_from`: remove all entries at or after this index.
    /// 3. `entries`: append these to the log.
    /// 4. `pieces`: append these to the incoming snapshot body. Offset 0 starts a new body. Pieces
    ///    need not be durable until their snapshot is recorded.
    /// 5. `snapshot`: record `meta` as the latest snapshot. Use the body from [`Snapshots::write`]
    ///    if one matches `meta`, and the incoming body otherwise. If `discard_log` is set, remove
    ///    all entries and set the log's base to `meta.last` and `meta.chain`.
    /// 6. `compact_to`: remove all entries up to and including this position, and store it as the
    ///    log's base. It is never before the present base.
    ///
    /// Delete older snapshot bodies once the new snapshot is durable. `point` need not be stored.
    fn persist(&mut self, writes: &[Persist]) -> Result<(), StorageError>;

    /// Performs work that can wait until after the acknowledgment, such as writing redundant
    /// copies. This is called after each [`Storage::persist`].
    fn settle(&mut self) -> Result<(), StorageError> {
        Ok(())
    }

    /// Called when no writes are pending. Syncs any data that would otherwise stay unsynced until
    /// the next write.
    fn idle(&mut self) -> Result<(), StorageError> {
        Ok(())
    }

    /// Durably records that a leader found this store to be missing acknowledged entries. Every
    /// later load must report the quarantine.
    #[doc(hidden)]
    fn begin_quarantine(&mut self, _reason: &str) -> Result<(), StorageError> {
        Ok(())
    }

    /// Records that the log is committed up to the given entry. The entry itself is already
    /// durable, but the fact that it is committed need not survive a crash.
    #[doc(hidden)]
    fn note_committed(&mut self, _entry: Base) -> Result<(), StorageError> {
        Ok(())
    }

    /// Returns the latest entry recorded by [`Storage::note_committed`], including in earlier runs.
    #[doc(hidden)]
    fn committed(&self) -> Option<Base> {
        None
    }

    /// Describes the damage that [`load`](Self::load) has found and worked around, if any. A
    /// quarantine need not be repeated here.
    fn damage(&self) -> Option<String> {
        None
    }

    /// Durably clears the quarantine after a leader has restored the lost entries.
    ///
    /// Until this is called, every [`Storage::load`] must report the quarantine again. The call
    /// must also succeed if the store is not quarantined, because the server can quarantine a node
    /// without involving the store.
    fn end_quarantine(&mut self) -> Result<(), StorageError>;

    /// Returns a handle to the snapshot bodies, for concurrent use on other threads.
    fn snapshots(&self) -> Arc<dyn Snapshots>;
}

/// Storage for snapshot bodies, keyed by the position of the last entry they cover.
///
/// A body becomes the current snapshot only when a [`Persist`] records it, so writing one must
/// leave the previous body readable. Bodies received in [`Persist::pieces`] must also be readable
/// through this trait once they are recorded.
pub trait Snapshots: Send + Sync {
    /// Calls `body` and durably stores its output as the snapshot that ends at `last`.
    ///
    /// Returns the size in bytes and the [`checksum()`] of the body.
    fn write(&self, last: LogPosition, body: Frozen) -> Result<(u64, Digest), StorageError>;

    /// Reads `length` bytes of a body, starting at `offset`.
    ///
    /// Returns fewer bytes if the body ends first, and none if `offset` is past the end.
    fn read(&self, meta: &SnapshotMeta, offset: u64, length: usize) -> Result<Bytes, StorageError>;

    /// Verifies a whole body against the size and checksum in `meta`, and returns a reader for it.
    ///
    /// Returns an error if the body is missing, and [`StorageError::Corrupt`] on a mismatch.
    fn open(&self, meta: &SnapshotMeta) -> Result<Box<dyn Read + Send>, StorageError>;

    /// Returns how many more bytes the store can take for its log and snapshots, if it knows.
    ///
    /// With this, a node refuses new data before the store is full. It is called around every write, so
    /// it must be cheap. A store that returns a size must discard the partial body, and remain usable,
    /// if [`write`](Self::write) fails for lack of space or because its `body` has failed.
    fn free_bytes(&self) -> Option<u64> {
        None
    }
}

/// The state returned by [`Storage::load`].
#[derive(Debug)]
pub struct Loaded {
    /// The initial state for the Raft core.
    pub recovered: Recovered,
    /// Human-readable messages about repairs and anomalies. Normally empty.
    pub notes: Vec<String>,
    /// The store ID, chosen randomly at creation. It must be nonzero and stable across openings. A
    /// wiped store must get a new ID.
    pub store: u128,
}

/// The owner of a store, recorded at creation and verified each time the store is opened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The cluster ID.
    pub cluster: u128,
    /// The node ID.
    pub node: crate::raft::NodeId,
    /// The initial membership. Empty for a node that learns the membership from the log.
    pub configuration: Configuration,
}

impl Identity {
    /// Returns an error unless this identity, stored at `path`, matches `wanted`.
    fn check(&self, wanted: &Self, path: &Path) -> Result<(), StorageError> {
        let path = path.to_owned();
        if (self.cluster, self.node) != (wanted.cluster, wanted.node) {
            let name = |identity: &Self| format!("{} of cluster {:032x}", identity.node, identity.cluster);
            return Err(StorageError::WrongIdentity { path, found: name(self), wanted: name(wanted) });
        }
        if self.configuration != wanted.configuration {
            let found = self.configuration.clone();
            let wanted = wanted.configuration.clone();
            return Err(StorageError::OtherMembers { path, found, wanted });
        }
        Ok(())
    }
}

impl StorageError {
    /// Returns `true` if the error was caused by a full disk or an exceeded quota.
    #[must_use]
    pub fn is_no_space(&self) -> bool {
        match self {
            Self::NoSpace { .. } => true,
            Self::Io { source, .. } => {
                matches!(source.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
            }
            _ => false,
        }
    }

    /// Returns the file and the cause if a disk has failed, or a file system has found itself damaged.
    pub(crate) fn bad_sector(&self) -> Option<(&Path, &io::Error)> {
        /// `EUCLEAN`, which ext4 and XFS report for damaged metadata. Only Linux has it.
        const NEEDS_CLEANING: Errno = Errno::from_raw_os_error(117);
        let Self::Io { path, source, .. } = self else { return None };
        [Errno::IO, Errno::BADMSG, NEEDS_CLEANING].contains(&Errno::from_io_error(source)?).then_some((path, source))
    }
}

/// An error from opening, reading or writing a store. It causes the node to stop.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StorageError {
    /// A file operation failed.
    #[error("{doing} {path}: {source}")]
    Io {
        /// The operation that failed, such as "reading".
        doing: &'static str,
        /// The file or directory.
        path: PathBuf,
        /// The operating system's error.
        #[source]
        source: io::Error,
    },
    /// The log's database failed.
    #[error("{doing}: {why}")]
    Database {
        /// The operation that failed, such as "writing the log".
        doing: &'static str,
        /// The database's error.
        why: String,
    },
    /// There is not enough free space.
    #[error(
        "the disk is full: {} are free for {path}, but a node needs {}; free some space",
        size(*.free_bytes), size(*.needed_bytes)
    )]
    NoSpace {
        /// The node's directory.
        path: PathBuf,
        /// The number of free bytes on the directory's file system.
        free_bytes: u64,
        /// Bytes that must be free.
        needed_bytes: u64,
    },
    /// The directory is already open in this or another process.
    #[error("{path} is in use by another process; stop it, or choose another data directory")]
    Locked {
        /// The node's directory.
        path: PathBuf,
    },
    /// The directory was not created by raft-tui.
    #[error("{path} is not a raft-tui data directory: {why}; nothing was changed")]
    Foreign {
        /// The directory.
        path: PathBuf,
        /// A description of the problem.
        why: String,
    },
    /// A file belongs to another cluster, node or store.
    #[error("{path} belongs to {found}, not to {wanted}; nothing was changed")]
    WrongIdentity {
        /// The file.
        path: PathBuf,
        /// The cluster, node or store that the file belongs to.
        found: String,
        /// The cluster, node or store that the file should belong to.
        wanted: String,
    },
    /// The stored membership differs from the configured one, which could allow two leaders.
    #[error(
        "{path} belongs to a cluster of {found}, but the node was started with {wanted}: pass the \
         cluster's initial or current members"
    )]
    OtherMembers {
        /// The file that records the membership.
        path: PathBuf,
        /// The stored membership.
        found: Configuration,
        /// The configured membership.
        wanted: Configuration,
    },
    /// The directory is missing data that the node previously stored.
    #[error(
        "{path} {why}; the node cannot vote safely without its later votes and entries: restore its \
         latest data directory, or start a new cluster in another directory; nothing was changed"
    )]
    Outdated {
        /// The directory.
        path: PathBuf,
        /// A description of the problem.
        why: String,
    },
    /// A newer release wrote the file.
    #[error(
        "{path} has format {found}, but this version of raft-tui supports formats up to {supported}; \
     nothing was changed; use the newer release"
    )]
    NewerFormat {
        /// The file.
        path: PathBuf,
        /// The file's format version.
        found: u32,
        /// The newest format version that this release can read.
        supported: u32,
    },
    /// The store contains unsupported data written by a newer version.
    #[error("{path} was written by a newer version of raft-tui ({why}); use that version")]
    NewerData {
        /// The path of the database.
        path: PathBuf,
        /// A description of the unsupported data.
        why: String,
    },
    /// The term and vote are lost, so the node must never vote again under its ID.
    #[error("{path}: the vote of this node is lost ({why}); it must not vote again under its id")]
    Amnesia {
        /// The file that stores the term and vote.
        path: PathBuf,
        /// A description of how the term and vote were lost.
        why: String,
    },
    /// A file is corrupt.
    #[error("{path} is damaged: {why}")]
    Corrupt {
        /// The file or directory.
        path: PathBuf,
        /// A description of the corruption.
        why: String,
    },
    /// An injected fault caused the operation to fail.
    #[error("injected fault: {0}")]
    Injected(String),
    /// An injected fault has filled the disk.
    #[error("injected fault: the disk is full")]
    InjectedNoSpace,
    /// The store is unusable because of an earlier failure.
    #[error("the store is unusable after an earlier failure: {0}")]
    Poisoned(String),
}
