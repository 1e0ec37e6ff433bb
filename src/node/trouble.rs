//! Why a node halted, as a class.
//!
//! Kept true: each class has one exit code (`cli/exit.rs`).
//! Not here: the sentences for people (each error has its own).

use crate::raft::{Index, NodeId};
use crate::storage::StorageError;

/// Why a node halted, as a class for exit codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// A read, write or sync failed.
    Disk,
    /// The disk is full.
    NoSpace,
    /// Data on the disk is damaged.
    Corrupt,
    /// The folder is in use by another process.
    Locked,
    /// The store belongs to another cluster or node.
    WrongStore,
    /// The store has a newer format than this program knows.
    Newer,
    /// The settings do not fit the store.
    Settings,
    /// A rule of Raft was broken, or an assertion failed.
    Violation,
    /// The node is no member of its cluster any more.
    Removed,
    /// A fault that the operator injected.
    OnPurpose,
}

impl Trouble {
    /// Whether somebody has asked for it.
    #[must_use]
    pub const fn is_wished(self) -> bool {
        matches!(self, Self::OnPurpose | Self::Removed)
    }

    /// The class of a storage error.
    #[must_use]
    pub fn of(error: &StorageError) -> Self {
        match error {
            StorageError::Injected(_) => Self::OnPurpose,
            error if error.is_no_space() => Self::NoSpace,
            StorageError::Locked { .. } => Self::Locked,
            StorageError::WrongIdentity { .. } | StorageError::Foreign { .. } | StorageError::Outdated { .. } => {
                Self::WrongStore
            }
            StorageError::OtherMembers { .. } => Self::Settings,
            StorageError::NewerFormat { .. } | StorageError::NewerData { .. } => Self::Newer,
            StorageError::Amnesia { .. } | StorageError::Corrupt { .. } => Self::Corrupt,
            _ => Self::Disk,
        }
    }
}

/// What is said of a node that is no member any more.
pub(super) fn removed(node: NodeId, by: Index) -> String {
    format!(
        "{node} was removed from its cluster by entry {by}: it has stopped permanently, and its data \
     directory can be deleted"
    )
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;

    use super::*;

    /// The system, a quota and the check before each write say it in different words.
    #[test]
    fn a_full_disk_is_no_space_whoever_says_it() {
        let io = |kind: ErrorKind| StorageError::Io { doing: "writing", path: "fence".into(), source: kind.into() };
        for kind in [ErrorKind::StorageFull, ErrorKind::QuotaExceeded] {
            assert_eq!(Trouble::of(&io(kind)), Trouble::NoSpace);
        }
        assert_eq!(Trouble::of(&io(ErrorKind::Other)), Trouble::Disk);
        let checked = StorageError::NoSpace { path: "n1".into(), free_bytes: 100 << 20, needed_bytes: 256 << 20 };
        assert_eq!(Trouble::of(&checked), Trouble::NoSpace);
        let told = "the disk is full: 100.0 MiB are free for n1, but a node needs 256.0 MiB; free some space";
        assert_eq!(checked.to_string(), told);
    }
}
