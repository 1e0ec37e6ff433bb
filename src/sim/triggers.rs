//! Faults that are triggered by protocol events.
//!
//! An election, a leadership transfer or a snapshot installation takes milliseconds, so a fault at
//! a random time rarely hits one, and almost never two. A fault with a [`Trigger`] is armed at its
//! planned time, and strikes just after the next matching event.

use super::coverage::Situation;
use super::world::{SimEvent, World};
use crate::raft::event::ProgressMode;
use crate::raft::rng::Rng;
use crate::raft::{EventKind, NodeId};

/// An event that a fault can wait for. The variant names appear in traces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trigger {
    Start,
    Campaign,
    Vote,
    Election,
    StepDown,
    Truncation,
    MembersChange,
    Transfer,
    SnapshotTaken,
    SnapshotNeeded,
    SnapshotReceived,
    Quarantine,
    QuarantineEnd,
}

impl Trigger {
    /// The events that a fault may be chosen to wait for. Events of the longest and most complex
    /// protocol phases are listed twice, to make them more likely.
    const DRAWN: [Self; 16] = [
        Self::Start,
        Self::Campaign,
        Self::Vote,
        Self::Election,
        Self::Election,
        Self::StepDown,
        Self::Truncation,
        Self::MembersChange,
        Self::MembersChange,
        Self::Transfer,
        Self::SnapshotTaken,
        Self::SnapshotNeeded,
        Self::SnapshotReceived,
        Self::SnapshotReceived,
        Self::Quarantine,
        Self::QuarantineEnd,
    ];

    pub(super) fn draw(rng: &mut Rng) -> Self {
        Self::DRAWN[rng.below(Self::DRAWN.len() as u64) as usize]
    }

    /// Returns the `Trigger` variant that matches an event of `node`, and the node most affected by
    /// the event.
    const fn of(node: NodeId, event: &EventKind) -> Option<(Self, NodeId)> {
        Some(match *event {
            EventKind::Started { .. } => (Self::Start, node),
            EventKind::BecameCandidate => (Self::Campaign, node),
            EventKind::Voted { .. } => (Self::Vote, node),
            EventKind::BecameLeader => (Self::Election, node),
            EventKind::SteppedDown { .. } => (Self::StepDown, node),
            EventKind::Truncated { .. } => (Self::Truncation, node),
            EventKind::MembersChanged { .. } => (Self::MembersChange, node),
            EventKind::TransferStarted { to } => (Self::Transfer, to),
            EventKind::SnapshotTaken { .. } => (Self::SnapshotTaken, node),
            EventKind::PeerMode { peer, mode: ProgressMode::Snapshot } => (Self::SnapshotNeeded, peer),
            EventKind::SnapshotReceived { .. } => (Self::SnapshotReceived, node),
            EventKind::Quarantined => (Self::Quarantine, node),
            EventKind::QuarantineLeft => (Self::QuarantineEnd, node),
            _ => return None,
        })
    }
}

impl World<'_> {
    /// Schedules the first of the faults that are waiting for this protocol event.
    pub(super) fn fire_trigger(&mut self, host: usize, event: &EventKind) {
        let Some((trigger, involved)) = Trigger::of(Self::id(host), event) else { return };
        let Some(armed) =
            self.armed.iter().position(|fault_index| self.plan.faults[*fault_index].trigger == Some(trigger))
        else {
            return;
        };
        let fault_index = self.armed.remove(armed);
        self.coverage.hit(Situation::TriggeredFault);
        let within_us = 100 << self.timing.below(9);
        let wait_us = self.timing.below(within_us);
        self.schedule(wait_us, SimEvent::Fault { fault_index, involved: Some(involved.0 as usize - 1) });
    }
}
