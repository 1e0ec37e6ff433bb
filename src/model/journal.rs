//! The events that a node keeps in its journal, as consoles receive them.

use serde::{Deserialize, Serialize};

use super::event::ClusterEventKind;
use super::event::RunEnd;
use super::native_report::RunState;
use crate::raft::{EventKind, NodeId};

/// One event in a node's journal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalEntry {
    /// The Unix time of the event, by the node's clock.
    pub unix_us: u64,
    /// Cluster time of the node in microseconds.
    pub at_us: u64,
    /// Whether this was the last event before the node stopped.
    #[serde(rename = "last")]
    pub is_last: bool,
    #[serde(rename = "what")]
    pub kind: ClusterEventKind,
}

/// The newest entries of a journal.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct JournalPart {
    /// The current Unix time, by the node's clock.
    pub now_unix_us: u64,
    /// The journal entries, oldest first.
    pub entries: Vec<JournalEntry>,
    /// The number of events that were unreadable or never written.
    pub missing: u64,
}

impl JournalPart {
    /// Returns how the run before the node's present one ended, unless the journal leaves that open or a
    /// console has crashed the node.
    pub(crate) fn end_of_previous_run(&self) -> Option<RunEnd> {
        let is_start = |entry: &JournalEntry| matches!(&entry.kind, ClusterEventKind::Node { event, .. } if matches!(event.kind, EventKind::Started { .. }));
        let present = self.entries.iter().rposition(is_start)?;
        let earlier = &self.entries[..present];
        let previous_run = &earlier[earlier.iter().rposition(is_start).unwrap_or(0)..];

        match previous_run.iter().rfind(|entry| entry.is_last).map(|entry| &entry.kind) {
            Some(ClusterEventKind::ShuttingDown { .. }) => Some(RunEnd::Shutdown),
            Some(ClusterEventKind::RunState { run_state: RunState::Halted { .. }, .. }) => Some(RunEnd::Halt),
            // An entry that could not be written, as on a full disk, may have been the last one.
            None if self.missing == 0 && !previous_run.is_empty() => Some(RunEnd::Kill),
            _ => None,
        }
    }
}

/// Returns the times of the restarts of `id` that followed neither a requested stop nor an injected
/// fault. `events` are those of a journal, oldest first, each with its time.
pub(crate) fn unplanned_restarts<'a, T>(id: NodeId, events: impl Iterator<Item = (&'a ClusterEventKind, T)>) -> Vec<T> {
    let mut restarts = Vec::new();
    let mut is_planned = false;
    for (kind, time) in events {
        match kind {
            ClusterEventKind::ShuttingDown { node } if *node == id => is_planned = true,
            // A node can record its own crash only if it was asked to crash.
            ClusterEventKind::RunState { node, run_state: RunState::Crashed { .. } } if *node == id => {
                is_planned = true;
            }
            ClusterEventKind::RunState { node, run_state: halted @ RunState::Halted { .. } } if *node == id => {
                is_planned = halted.is_halted_by_fault();
            }
            ClusterEventKind::Node { node, event }
                if *node == id
                    && let EventKind::Started { epoch, .. } = event.kind =>
            {
                if epoch.0 > 1 && !is_planned {
                    restarts.push(time);
                }
                is_planned = false;
            }
            _ => {}
        }
    }
    restarts
}

/// Whether an event belongs in the journal, which keeps only rare events that help explain
/// incidents.
pub(crate) const fn is_milestone(kind: &ClusterEventKind) -> bool {
    match kind {
        ClusterEventKind::Node { event, .. } => is_raft_milestone(&event.kind),
        ClusterEventKind::RunState { run_state, .. } => {
            matches!(
                run_state,
                RunState::Halted { .. } | RunState::Crashed { .. } | RunState::Paused | RunState::Sealed
            )
        }
        ClusterEventKind::Note { .. } | ClusterEventKind::ShuttingDown { .. } | ClusterEventKind::Faults { .. } => true,
        ClusterEventKind::Applied { .. }
        | ClusterEventKind::RunEnded { .. }
        | ClusterEventKind::Dropped { .. }
        | ClusterEventKind::Clock { .. }
        | ClusterEventKind::Forecast { .. }
        | ClusterEventKind::Finding { .. }
        | ClusterEventKind::Polled { .. }
        | ClusterEventKind::LeaderGone { .. }
        | ClusterEventKind::LostElection { .. }
        | ClusterEventKind::Outage(_) => false,
    }
}

/// Whether an entry of a journal is news by itself. Snapshots and votes can be so many that they hide the rest.
pub(crate) const fn is_notable(kind: &ClusterEventKind) -> bool {
    let ClusterEventKind::Node { event, .. } = kind else { return true };
    !matches!(
        event.kind,
        EventKind::SnapshotTaken { .. }
            | EventKind::BecameCandidate
            | EventKind::Voted { .. }
            | EventKind::VoteRefused { .. }
    )
}

/// Whether a Raft protocol event belongs in the journal.
pub(crate) const fn is_raft_milestone(kind: &EventKind) -> bool {
    matches!(
        kind,
        EventKind::Started { .. }
            | EventKind::BecameCandidate
            | EventKind::BecameLeader
            | EventKind::BecameFollower { leader: Some(_) }
            | EventKind::SteppedDown { .. }
            | EventKind::Voted { .. }
            // Refused pre-votes are omitted, because they repeat for as long as there is no leader.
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
