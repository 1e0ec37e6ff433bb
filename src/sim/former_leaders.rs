//! Clients that read from nodes that have missed a leader change.
//!
//! After each acknowledged write, the written key is read from every node that still leads an
//! earlier term or follows such a leader. The result must not be older than the write (paper §8,
//! thesis 6.4). Ordinary clients almost never reach such a node at the right time.
//!
//! Each node has one such client, with at most one open operation.

use bytes::Bytes;

use super::coverage::Situation;
use super::plan::{RunPlan, Stream};
use super::world::World;
use crate::raft::rng::Rng;
use crate::raft::{LogPosition, NodeId};

/// The random number generator that chooses when to read from nodes that missed a leader change.
pub(super) struct FormerLeaders {
    rng: Rng,
}

impl FormerLeaders {
    pub(super) fn new(plan: &RunPlan) -> Self {
        Self { rng: plan.rng(Stream::FormerLeaders) }
    }
}

impl World<'_> {
    /// Reads `key` from outdated nodes after a write to it was acknowledged at `position`. Also
    /// reads from some nodes that have not yet applied the write.
    pub(super) fn read_from_former_leaders(&mut self, position: LogPosition, key: &Bytes) {
        let LogPosition { index, term } = position;
        for host in 0..self.hosts.len() {
            let Some(status) = self.hosts[host].node().map(crate::node::Node::status) else { continue };
            let leader: Option<NodeId> = status.leader;
            let missed = status.hard_state.current_term < term && leader.is_some();
            let behind = status.applied < index && leader.is_some();
            if !(missed || (behind && self.former_leaders.rng.chance(1, 8))) {
                continue;
            }
            let client = self.plan.clients as usize + 1 + host;
            // Delay some reads, so that they arrive just as the node learns of the new leader.
            let wait_us = self.former_leaders.rng.below(2) * self.former_leaders.rng.below(60_000);
            if self.read_at(client, key, host, wait_us) && missed {
                let leads = leader == Some(Self::id(host));
                self.coverage.hit(if leads { Situation::ReadAtFormerLeader } else { Situation::ReadAtFormerFollower });
            }
        }
    }
}
