//! Hooks through which the simulator inspects and corrupts a node. Real drivers do not use them.

use super::Node;
use crate::machine::StateMachine;
use crate::raft::{Index, NodeId, SpaceStatus};

/// The sizes of a node's internal collections, which are not part of its `Status`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CollectionSizes {
    /// The number of clients that are waiting for a reply.
    pub(crate) clients: usize,
    /// The number of log entries whose outcome a client is waiting for.
    pub(crate) positions: usize,
    /// The lowest log index that a client is waiting for.
    pub(crate) first_position: Option<Index>,
    /// The number of messages held until a write is durable.
    pub(crate) outbox: usize,
    pub(crate) digests: usize,
    /// The number of heartbeat send times that the leader has stored to compute its lease.
    pub(crate) lease_rounds: usize,
}

impl Node {
    pub(crate) fn collection_sizes(&self) -> CollectionSizes {
        let (positions, first_position) = self.waiting.positions();
        CollectionSizes {
            clients: self.waiting.len(),
            positions,
            first_position,
            outbox: self.outbox.len(),
            digests: self.raft.digests_kept(),
            lease_rounds: self.raft.lease_rounds_kept(),
        }
    }

    /// Whether the node is the leader and is waiting for a learner to catch up.
    pub(crate) const fn is_promoting(&self) -> bool {
        self.raft.is_promoting()
    }

    pub(crate) fn transfer_in_progress(&self) -> Option<NodeId> {
        self.raft.transfer_in_progress()
    }

    pub(crate) fn space_status(&self) -> Option<SpaceStatus> {
        self.raft.space_status()
    }

    /// Whether the node is the leader and refuses commands for lack of disk space.
    pub(crate) fn is_short_of_space(&self) -> bool {
        self.raft.shortage().is_some()
    }

    pub(crate) fn machine_mut(&mut self) -> Option<&mut dyn StateMachine> {
        self.machine.as_mut().map(|machine| machine.state_mut().machine_mut())
    }

    /// Corrupts the last log entry in memory. Returns `false` if the log is empty.
    pub(crate) fn corrupt_last_entry(&mut self) -> bool {
        self.raft.corrupt_last_entry()
    }
}
