//! Classifies and describes what makes a node halt.

pub use crate::model::HaltReason;
use crate::model::{Message, Setting, message};
use crate::raft::{Index, NodeId};
use crate::storage::StorageError;

impl HaltReason {
    /// Classifies a storage error.
    pub(crate) fn from_storage_error(error: &StorageError) -> Self {
        match error {
            StorageError::Injected(_) => Self::Injected,
            StorageError::InjectedNoSpace => Self::InjectedNoSpace,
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
}
