//! Decides whether a voter that runs can carry a majority.
//!
//! `topology/quorum.rs` adds whether the voter runs, and whom it reaches.

use super::{AlarmKind, Cause, ClusterView, ConnectFailure, NodeView};
use crate::raft::NodeId;
use crate::raft::event::ProgressMode;

/// Why a majority that needs this voter cannot accept writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Hindrance {
    Quarantined,
    /// Its disk has no room for more data.
    FullDisk,
    /// Its memory has no room for more data.
    FullMemory,
    /// Its state machine is seconds behind, so it declines entries, or soon will.
    Backlog,
    /// Its engine reports a problem that keeps entries from it.
    Disabled,
}

impl Hindrance {
    /// Returns the words that follow the voter's name.
    pub(crate) const fn description(self) -> &'static str {
        match self {
            Self::Quarantined => "is in quarantine",
            Self::FullDisk => "has a full disk",
            Self::FullMemory => "has no memory for more data",
            Self::Backlog => "is far behind with applying",
            Self::Disabled => "takes no entries",
        }
    }

    /// Whether a leader refuses new data rather than depend on this voter.
    pub(crate) const fn is_lack_of_room(self) -> bool {
        matches!(self, Self::FullDisk | Self::FullMemory)
    }
}

impl ClusterView {
    /// Returns why a voter cannot carry a majority even while it runs, if there is a reason.
    pub(crate) fn hindrance(&self, voter: NodeId) -> Option<Hindrance> {
        if self.node(voter).is_some_and(NodeView::is_quarantined) {
            Some(Hindrance::Quarantined)
        } else if self.has_full_disk(voter) {
            Some(Hindrance::FullDisk)
        } else if self.has_alarm(voter, &AlarmKind::FullMemory) {
            Some(Hindrance::FullMemory)
        } else if self.has_alarm(voter, &AlarmKind::Unapplied) {
            Some(Hindrance::Backlog)
        } else if self.is_disabled(voter) {
            Some(Hindrance::Disabled)
        } else {
            None
        }
    }

    /// Whether a member has a problem that disables it, or is seen to stay at one entry.
    fn is_disabled(&self, node: NodeId) -> bool {
        if let Some(ConnectFailure::Reported(cause)) = self.node(node).and_then(NodeView::failure) {
            return cause.disables();
        }
        let mut causes = self.alarms.iter().filter(|alarm| alarm.about == node).filter_map(|alarm| alarm.kind.cause());
        causes.any(|cause| cause.disables() || cause == Cause::Stuck)
    }

    /// A node of release 0.5.0 has one alarm for a low and a full disk. Its disk is known to be full only
    /// once it has fallen so far behind that it needs a snapshot.
    fn has_full_disk(&self, node: NodeId) -> bool {
        let progress = self.leader().and_then(|leader| leader.follower(node));
        let needs_snapshot = progress.is_some_and(|progress| progress.mode == Some(ProgressMode::Snapshot));
        self.has_alarm(node, &AlarmKind::FullDisk) || (needs_snapshot && self.has_alarm(node, &AlarmKind::LowSpace))
    }

    pub(crate) fn has_alarm(&self, node: NodeId, kind: &AlarmKind) -> bool {
        self.alarms.iter().any(|alarm| alarm.about == node && alarm.kind == *kind)
    }
}
