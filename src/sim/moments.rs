//! Faults that wait for a delicate moment.
//!
//! An election, a transfer or the installation of a snapshot takes milliseconds, so faults at random times rarely meet one, and
//! almost never two. A fault with a [`Trigger`] is armed at its planned time, and strikes just after the next such event.

use super::coverage::Situation;
use super::world::{SimEvent, World};
use crate::raft::event::ProgressMode;
use crate::raft::rng::Rng;
use crate::raft::{EventKind, NodeId};

/// An event that a fault can wait for.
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
    /// Those that last longest, or are the most complex, are listed twice.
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

    /// The trigger that matches an event of `node`, and the node that it concerns most.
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
    /// Lets the first armed fault strike that waits for this event.
    pub(super) fn note_moment(&mut self, host: usize, event: &EventKind) {
        let Some((moment, involved)) = Trigger::of(Self::id(host), event) else { return };
        let Some(armed) = self.armed.iter().position(|place| self.plan.faults[*place].when == Some(moment)) else {
            return;
        };
        let place = self.armed.remove(armed);
        self.coverage.hit(Situation::FaultAtMoment);
        let within_us = 100 << self.timing.below(9);
        let wait_us = self.timing.below(within_us);
        self.after(wait_us, SimEvent::Fault { place, involved: Some(involved.0 as usize - 1) });
    }
}
