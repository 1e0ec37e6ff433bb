//! The categories of reasons for which a node halts.

use serde::{Deserialize, Serialize};

/// The category of a node's halt. Each category maps to one process exit code.
///
/// It is encoded by position, so new variants go at the end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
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
    /// An injected fault has filled the disk.
    InjectedNoSpace,
}

impl HaltReason {
    /// Whether an operator caused the halt deliberately.
    pub(crate) const fn is_intentional(self) -> bool {
        self.is_injected() || matches!(self, Self::Removed)
    }

    pub(crate) const fn is_injected(self) -> bool {
        matches!(self, Self::Injected | Self::InjectedNoSpace)
    }

    pub(crate) const fn is_full_disk(self) -> bool {
        matches!(self, Self::NoSpace | Self::InjectedNoSpace)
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
            Self::InjectedNoSpace => "an injected fault has filled its disk",
        }
    }
}
