//! The categories of reasons for which a node halts.

use crate::model::{Message, Setting, message};
use crate::raft::{Index, NodeId};
use crate::storage::StorageError;

/// The category of a node's halt. Each category maps to one process exit code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HaltReason {
    /// A read, write or sync failed.
    Disk,
    /// The disk is full.
    NoSpace,
    /// Data on the disk is damaged.
    Corrupt,
    /// The data directory is in use by another process.
    Locked,
    /// The store belongs to another cluster or node.
    WrongStore,
    /// The store has a newer format than this version supports.
    Newer,
    /// The member list in the node's settings differs from the one saved in its store.
    Settings,
    /// A Raft safety rule was violated, or an assertion failed.
    Violation,
    /// The node was removed from its cluster.
    Removed,
    /// A fault that the operator injected.
    Injected,
}

impl HaltReason {
    /// Whether an operator caused the halt deliberately.
    pub(crate) const fn is_intentional(self) -> bool {
        matches!(self, Self::Injected | Self::Removed)
    }

    /// Describes the reason, for a caller that does not have the node's own message.
    pub(crate) const fn describe(self) -> &'static str {
        match self {
            Self::Disk => "a disk operation failed",
            Self::NoSpace => "its disk is full",
            Self::Corrupt => "its data is damaged",
            Self::Locked => "its data directory is in use",
            Self::WrongStore => "its store belongs to another cluster or node",
            Self::Newer => "its store was written by a newer release",
            Self::Settings => "its settings and its store list different members",
            Self::Violation => "it panicked or found a safety violation",
            Self::Removed => "it was removed from its cluster",
            Self::Injected => "a fault was injected",
        }
    }

    /// Classifies a storage error.
    pub(crate) fn from_storage_error(error: &StorageError) -> Self {
        match error {
            StorageError::Injected(_) => Self::Injected,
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

/// Returns the message for a store that cannot be opened, with the flag that corrects the error.
pub(super) fn open_failure_message(error: &StorageError) -> Message {
    match error {
        StorageError::Locked { .. } => message!["{error} with ", Setting::DataDir],
        StorageError::OtherMembers { .. } => message!["{error} with ", Setting::Peers],
        _ => error.to_string().into(),
    }
}

/// Returns the halt message of a node that was removed by the entry at index `index`.
pub(super) fn removal_message(node: NodeId, index: Index) -> String {
    format!(
        "{node} was removed from its cluster by entry {index}: it has stopped permanently, and its data \
     directory can be deleted"
    )
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;

    use super::*;
    use crate::model::{HaltCause, RunState};

    /// A full disk can show up as three errors: `StorageFull`, `QuotaExceeded`, or `NoSpace` from
    /// the store's own free-space check.
    #[test]
    fn disk_full_errors_are_classified_as_no_space() {
        let io = |kind: ErrorKind| StorageError::Io { doing: "writing", path: "fence".into(), source: kind.into() };
        for kind in [ErrorKind::StorageFull, ErrorKind::QuotaExceeded] {
            assert_eq!(HaltReason::from_storage_error(&io(kind)), HaltReason::NoSpace);
        }
        assert_eq!(HaltReason::from_storage_error(&io(ErrorKind::Other)), HaltReason::Disk);
        let checked = StorageError::NoSpace { path: "n1".into(), free_bytes: 100 << 20, needed_bytes: 256 << 20 };
        assert_eq!(HaltReason::from_storage_error(&checked), HaltReason::NoSpace);
        let expected = "the disk is full: 100.0 MiB are free for n1, but a node needs 256.0 MiB; free some space";
        assert_eq!(checked.to_string(), expected);
    }

    #[test]
    fn console_can_tell_the_cause_of_a_halt_from_its_text() {
        let causes = [HaltCause::InjectedFault, HaltCause::DiskFull];
        assert_eq!(
            causes.map(HaltCause::phrase),
            ["injected fault: ", "the disk is full"],
            "released nodes send these"
        );
        let no_space =
            StorageError::Io { doing: "the disk is full at", path: "n1".into(), source: ErrorKind::StorageFull.into() };
        let denied =
            StorageError::Io { doing: "cannot write", path: "n1".into(), source: ErrorKind::PermissionDenied.into() };
        for (error, expected) in [
            (StorageError::Injected("a write failed".to_owned()), [true, false]),
            (StorageError::Injected("the disk is full".to_owned()), [true, true]),
            (no_space, [false, true]),
            (denied, [false, false]),
        ] {
            let state = RunState::Halted { reason: error.to_string().into() };
            assert_eq!(causes.map(|cause| state.has_halted_for(cause)), expected, "{error}");
        }
    }
}
