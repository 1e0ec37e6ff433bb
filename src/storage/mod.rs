//! Storage: what a node still has after a crash (paper Figure 2, persistent state; §7).
//!
//! | file | what |
//! | --- | --- |
//! | `fjall/` | a node's folder, with the log in a database |
//! | `memory.rs` | the same in memory, for simulations and clusters without a disk |
//! | `fence.rs`, `mark.rs` | term and vote; how far the log was promised |
//! | `commit_bound.rs` | how far the log was known to be committed |
//! | `snapshots.rs` | bodies of snapshots |
//! | `known.rs` | the stores of a node's peers |
//! | `backup.rs`, `founding.rs` | the state of a cluster in a file; a folder that begins with a state |
//! | `folder.rs`, `files.rs`, `slots.rs`, `records.rs` | folder, files and bytes under these |
//! | `log_shape.rs`, `judge.rs` | what a group of writes does to a log; whether a log is what was promised |
//! | `salvage.rs`, `strays.rs` | opening a damaged database; files of other programs in it |
//! | `faults.rs`, `faulty.rs` | what a bad disk does; a store with such a disk |
//!
//! The crash contract: when [`Storage::persist`] returns `Ok`, all its writes survive any crash, of the process or of the
//! machine. When the node crashes before that, each write survives whole or not at all, and none survives without the
//! earlier ones. After an error the store is not used any more: nothing is retried, above all no sync.
//!
//! Kept true: a store that has less than it promised is detected ([`Recovered::quarantine`]).
//! Not here: the threads that call this, and what waits for it (`node/`).

#[doc(hidden)]
pub mod backup;
mod commit_bound;
pub mod contract;
pub mod damage;
#[doc(hidden)]
pub mod faults;
#[doc(hidden)]
pub mod faulty;
#[doc(hidden)]
pub mod fence;
#[doc(hidden)]
pub mod files;
pub mod fjall;
mod folder;
#[doc(hidden)]
pub mod founding;
mod judge;
#[doc(hidden)]
pub mod known;
mod log_shape;
#[doc(hidden)]
pub mod mark;
pub mod memory;
pub(crate) mod preloaded;
mod records;
mod salvage;
mod slots;
#[doc(hidden)]
pub mod snapshots;
mod strays;

pub use folder::holds_nothing;

use std::io::{self, Read};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;

use crate::machine::Frozen;
use crate::raft::{Base, Configuration, Digest, LogPosition, Persist, Recovered, SnapshotMeta};
use crate::util::units::size;

/// The store of one node: log, term and vote, snapshots.
pub trait Storage: Send {
    /// Returns what is on the disk. To be called once, before anything is persisted; the epoch has been raised durably.
    fn load(&mut self) -> Result<Loaded, StorageError>;

    /// Makes `writes` durable, in order, as one group with one sync.
    fn persist(&mut self, writes: &[Persist]) -> Result<(), StorageError>;

    /// Does what may follow an acknowledgement, such as writing second copies. Called after each [`Storage::persist`].
    fn settle(&mut self) -> Result<(), StorageError> {
        Ok(())
    }

    /// Syncs what only the next write would have synced. Called when none has come for [`mark::SYNC_EVERY`].
    fn idle(&mut self) -> Result<(), StorageError> {
        Ok(())
    }

    /// Records durably that a leader has found this store to have less than it promised. Every opening then reports the quarantine.
    #[doc(hidden)]
    fn begin_quarantine(&mut self, _why: &str) -> Result<(), StorageError> {
        Ok(())
    }

    /// Records that the log is committed up to this entry, which is durable. The record may be lost in a crash.
    #[doc(hidden)]
    fn note_committed(&mut self, _entry: Base) -> Result<(), StorageError> {
        Ok(())
    }

    /// The newest entry that [`Storage::note_committed`] has recorded, in this run or an earlier one.
    #[doc(hidden)]
    fn committed(&self) -> Option<Base> {
        None
    }

    /// Ends the quarantine durably, when a leader has restored what this store had promised. Until then every opening
    /// reports it again.
    fn end_quarantine(&mut self) -> Result<(), StorageError>;

    /// The snapshots of this store, for use on other threads.
    fn snapshots(&self) -> Arc<dyn Snapshots>;
}

/// The bodies of snapshots. One is used only after a [`Persist`] has named it.
pub trait Snapshots: Send + Sync {
    /// Writes the body of the snapshot that ends at `last`, durably; returns its size in bytes and its checksum.
    fn write(&self, last: LogPosition, body: Frozen) -> Result<(u64, Digest), StorageError>;

    /// Reads `length` bytes of a body from `offset` on; fewer at its end.
    fn read(&self, meta: &SnapshotMeta, offset: u64, length: usize) -> Result<Bytes, StorageError>;

    /// Opens a body for reading, after checking all of it against its checksum.
    fn open(&self, meta: &SnapshotMeta) -> Result<Box<dyn Read + Send>, StorageError>;
}

/// What a store found when it was opened.
#[derive(Debug)]
pub struct Loaded {
    /// What the core starts with.
    pub recovered: Recovered,
    /// What was repaired or is unusual, a sentence each, for people.
    pub notes: Vec<String>,
    /// Id of the store: random, drawn when it was formatted. A wiped disk gets another one.
    pub store: u128,
}

/// The node that a store belongs to; written when it is formatted, checked at each opening.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// Id of the cluster, random.
    pub cluster: u128,
    /// Id of the node.
    pub node: crate::raft::NodeId,
    /// The members that the node knew when it was new; none if it was to learn them from the log.
    pub configuration: Configuration,
}

impl Identity {
    /// Refuses to open the store at `path`, which has this identity, for another one.
    fn check(&self, wanted: &Self, path: &Path) -> Result<(), StorageError> {
        let path = path.to_owned();
        if (self.cluster, self.node) != (wanted.cluster, wanted.node) {
            let name = |identity: &Self| format!("{} of cluster {:032x}", identity.node, identity.cluster);
            return Err(StorageError::WrongIdentity { path, found: name(self), wanted: name(wanted) });
        }
        if self.configuration != wanted.configuration {
            let (found, wanted) = (self.configuration.clone(), wanted.configuration.clone());
            return Err(StorageError::OtherMembers { path, found, wanted });
        }
        Ok(())
    }
}

impl StorageError {
    /// Whether the reason is a full disk or a used up quota.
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
}

/// Why a store cannot be opened, read or written. The node stops with each of them.
#[derive(Debug, thiserror::Error)]
pub enum StorageError {
    /// A file operation failed.
    #[error("{doing} {path}: {source}")]
    Io {
        /// The operation, as in "reading".
        doing: &'static str,
        /// The file or folder.
        path: PathBuf,
        /// The operating system's error.
        #[source]
        source: io::Error,
    },
    /// The log's database failed.
    #[error("{doing}: {why}")]
    Database {
        /// The operation, as in "writing the log".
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
        /// The node's folder.
        path: PathBuf,
        /// Free bytes on its file system.
        free_bytes: u64,
        /// Bytes that must be free.
        needed_bytes: u64,
    },
    /// Another process, or another store in this one, has the folder open.
    #[error("{path} is in use by another process; stop it, or choose another directory with --data-dir")]
    Locked {
        /// The node's folder.
        path: PathBuf,
    },
    /// The folder was not made by this program.
    #[error("{path} is not a raft-tui data directory: {why}; nothing was changed")]
    Foreign {
        /// The folder.
        path: PathBuf,
        /// The evidence, for people.
        why: String,
    },
    /// A file belongs to another cluster, node or store.
    #[error("{path} belongs to {found}, not to {wanted}; nothing was changed")]
    WrongIdentity {
        /// The file.
        path: PathBuf,
        /// To whom it belongs.
        found: String,
        /// To whom it should belong.
        wanted: String,
    },
    /// The folder belongs to a cluster of other members. A node that counts another majority than its peers could lead beside
    /// their leader.
    #[error(
        "{path} belongs to a cluster of {found}, but the node was started with {wanted}: pass the \
         cluster's initial or current members with --peers"
    )]
    OtherMembers {
        /// The file that knows its members.
        path: PathBuf,
        /// The members that it knows.
        found: Configuration,
        /// The members that were named.
        wanted: Configuration,
    },
    /// The folder has less than the node had in it.
    #[error(
        "{path} {why}; the node cannot vote safely without its later votes and entries: restore its \
         latest data directory, or start a new cluster in another directory; nothing was changed"
    )]
    Outdated {
        /// The folder.
        path: PathBuf,
        /// The evidence, for people.
        why: String,
    },
    /// A newer version of this program wrote the file.
    #[error(
        "{path} has format {found}, but this version of raft-tui supports formats up to {supported}; \
     nothing was changed"
    )]
    NewerFormat {
        /// The file.
        path: PathBuf,
        /// The format of the file.
        found: u32,
        /// The newest format that this program reads.
        supported: u32,
    },
    /// A newer version of this program wrote something that this one does not know.
    #[error("{path} was written by a newer version of raft-tui ({why}); use that version")]
    NewerData {
        /// The database.
        path: PathBuf,
        /// What is not known.
        why: String,
    },
    /// Term and vote are lost: the node must never vote again under its id.
    #[error(
        "{path}: the vote of this node is lost ({why}); it must not vote again under its id: remove the \
         node from the cluster, delete its data directory, and add a new node"
    )]
    Amnesia {
        /// The fence.
        path: PathBuf,
        /// How they were lost.
        why: String,
    },
    /// A file is not what was written.
    #[error("{path} is damaged: {why}")]
    Corrupt {
        /// The file or folder.
        path: PathBuf,
        /// The evidence, for people.
        why: String,
    },
    /// A fault was injected on purpose.
    #[error("injected fault: {0}")]
    Injected(String),
    /// The store failed before, and is not used any more.
    #[error("the store is unusable after an earlier failure: {0}")]
    Poisoned(String),
}
