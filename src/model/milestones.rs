//! The events that a node keeps in its journal, as consoles receive them.

use serde::{Deserialize, Serialize};

use super::event::ClusterEventKind;
use super::own_report::RunState;
use crate::raft::EventKind;

/// Something that happened to a node, as its journal has it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalEntry {
    /// By the clock of the node's machine: microseconds since 1970.
    pub unix_us: u64,
    /// Cluster time of the node in microseconds.
    pub at_us: u64,
    /// A run of the node ended with it.
    pub last: bool,
    pub what: ClusterEventKind,
}

/// The newest entries of a journal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalPart {
    /// The clock of the node's machine now: microseconds since 1970.
    pub now_unix_us: u64,
    /// The oldest first.
    pub entries: Vec<JournalEntry>,
    /// Lines among them that cannot be read, and events that were never written.
    pub missing: u64,
}

/// Whether this belongs in a journal: what explains later what a cluster went through, and happens seldom.
#[must_use]
pub const fn is_milestone(what: &ClusterEventKind) -> bool {
    match what {
        ClusterEventKind::Node { event, .. } => marks(&event.kind),
        ClusterEventKind::RunState { run_state, .. } => {
            matches!(
                run_state,
                RunState::Halted { .. } | RunState::Crashed { .. } | RunState::Paused | RunState::Sealed
            )
        }
        ClusterEventKind::Note { .. } | ClusterEventKind::Faults { .. } => true,
        ClusterEventKind::Applied { .. }
        | ClusterEventKind::Dropped { .. }
        | ClusterEventKind::Clock { .. }
        | ClusterEventKind::Forecast { .. }
        | ClusterEventKind::Polled { .. }
        | ClusterEventKind::Outage(_) => false,
    }
}

/// Whether an event of a node's protocol is a milestone.
#[must_use]
pub const fn marks(kind: &EventKind) -> bool {
    matches!(
        kind,
        EventKind::Started { .. }
            | EventKind::BecameCandidate
            | EventKind::BecameLeader
            | EventKind::BecameFollower { leader: Some(_) }
            | EventKind::SteppedDown { .. }
            | EventKind::Voted { .. }
            // Pre-votes are asked for again and again where no leader is found.
            | EventKind::VoteRefused { pre: false, .. }
            | EventKind::Truncated { .. }
            | EventKind::MembersChanged { .. }
            | EventKind::Removed { .. }
            | EventKind::TransferStarted { .. }
            | EventKind::TransferFailed { .. }
            | EventKind::SnapshotTaken { .. }
            | EventKind::SnapshotInstalled { .. }
            | EventKind::SnapshotDamaged { .. }
            | EventKind::Quarantined
            | EventKind::QuarantineLeft
            | EventKind::PeerLostData { .. }
            | EventKind::StateDisputed { .. }
            | EventKind::Violated { .. }
    )
}
