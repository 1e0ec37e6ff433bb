//! What nodes tell each other about their room and state machines, and what a leader makes of it.
//!
//! Conditions travel beside the protocol's messages, and are only advice. One that is late, lost or
//! wrong can cost time or a refused command, but never safety. A node that has sent none counts as
//! being in good condition.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::backlog::Backlog;
use super::space::Room;
use super::types::{Index, NodeId, Ticks};
use super::{Raft, RoleState};

/// The time between two attempts of a leader to hand over on its own.
const HANDOVER_INTERVAL: Ticks = 100;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct PeerResources {
    pub(super) room: Room,
    pub(super) backlog: Backlog,
    /// The last index of a leader's snapshot that does not fit on this node's disk.
    pub(super) refused_snapshot: Option<Index>,
    /// Whether this node leads, and has no majority without the voters whose room is scarce.
    pub(super) needs_every_voter: bool,
}

impl PeerResources {
    /// Whether a majority that needs this node can accept data.
    pub(crate) fn can_carry_majority(self) -> bool {
        self.room >= Room::Little && self.backlog != Backlog::Stalled
    }
}

pub(crate) type Conditions = BTreeMap<NodeId, PeerResources>;

/// Why a leader refuses commands for lack of room.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Shortage {
    pub(crate) nodes: Vec<NodeId>,
    /// Whether there is not even room for commands that add no data.
    pub(crate) refuses_all: bool,
    pub(crate) lack: Lack,
}

/// What is missing, as far as a leader knows. Its peers only say how much room they have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Lack {
    Disk,
    /// The leader itself lacks memory.
    Memory {
        leader: NodeId,
    },
    DiskOrMemory,
}

impl Raft {
    /// Returns what this node's peers should know.
    pub(crate) fn condition(&self) -> PeerResources {
        let refused_snapshot = self.refused_snapshot();
        let room = if refused_snapshot.is_some() { self.room().min(Room::Scarce) } else { self.room() };
        PeerResources {
            room,
            backlog: self.backlog.level(),
            refused_snapshot,
            needs_every_voter: self.lacks_majority_with(Room::Reserve),
        }
    }

    /// Replaces what is known of the peers. An entry for this node itself is ignored.
    pub(crate) fn set_conditions(&mut self, mut conditions: Conditions) {
        conditions.remove(&self.options.id);
        self.conditions = conditions;
    }

    pub(super) fn condition_of(&self, peer: NodeId) -> PeerResources {
        self.conditions.get(&peer).copied().unwrap_or_default()
    }

    /// Returns the nodes, including this one, that are known to be unable to carry a majority.
    pub(crate) fn hindered_nodes(&self) -> Vec<NodeId> {
        let all = self.conditions.iter().map(|(node, condition)| (*node, *condition));
        let all = all.chain([(self.options.id, self.condition())]);
        all.filter(|(_, condition)| !condition.can_carry_majority()).map(|(node, _)| node).collect()
    }

    /// On a leader, returns the room of a member that responds.
    pub(super) fn room_of(&self, node: NodeId) -> Option<Room> {
        let RoleState::Leader(leader) = &self.role else { return None };
        if node == self.options.id {
            return Some(self.room());
        }
        let is_responsive =
            leader.progress.get(&node)?.silent_ticks(self.now) < self.options.longest_election_timeout_ticks();
        is_responsive.then(|| self.condition_of(node).room)
    }

    fn has_majority_with(&self, room: Room) -> bool {
        self.members.current().is_majority(|voter| self.room_of(voter) >= Some(room))
    }

    /// Whether a majority responds to this leader, but no majority has this much room.
    fn lacks_majority_with(&self, room: Room) -> bool {
        if self.room() >= room && self.conditions.values().all(|peer| peer.room >= room) {
            return false;
        }
        self.members.current().is_majority(|voter| self.room_of(voter).is_some()) && !self.has_majority_with(room)
    }

    /// On a leader, returns why it must refuse commands. It needs room itself and on a majority.
    pub(crate) fn shortage(&self) -> Option<Shortage> {
        if !self.is_leader() {
            return None;
        }
        for (needed, refuses_all) in [(Room::Scarce, true), (Room::Little, false)] {
            if self.room() < needed || self.lacks_majority_with(needed) {
                let mut nodes = self.members.current().members();
                nodes.retain(|node| self.room_of(*node).is_some_and(|room| room < needed));
                let lack = self.lack_of(&nodes, refuses_all);
                return Some(Shortage { nodes, refuses_all, lack });
            }
        }
        None
    }

    /// Only a disk can take a node's room below its reserve.
    fn lack_of(&self, nodes: &[NodeId], refuses_all: bool) -> Lack {
        if refuses_all || self.disk_room() < Room::Little {
            Lack::Disk
        } else if self.room() < Room::Little {
            Lack::Memory { leader: self.options.id }
        } else if nodes.iter().all(|node| self.condition_of(*node).room < Room::Reserve) {
            Lack::Disk
        } else {
            Lack::DiskOrMemory
        }
    }

    /// Whether only this leader's own room keeps the cluster from accepting data.
    ///
    /// Disks of the same size fill together, and the followers report that a moment later. A majority
    /// with little room must therefore keep it for a while, or the election would gain nothing.
    fn is_outgrown(&mut self) -> bool {
        if self.room() >= Room::Little || !self.has_majority_with(Room::Little) {
            self.outgrown_since = None;
            return false;
        }
        let since = *self.outgrown_since.get_or_insert(self.now);
        self.has_majority_with(Room::Plenty) || self.now >= since + HANDOVER_INTERVAL
    }

    /// Returns a follower to which this leader should transfer its leadership now.
    ///
    /// A leader gives way if only its own room keeps the cluster from accepting data. So does one that
    /// was elected with a backlog, and has yet to reach its own term. A backlog that arises later is
    /// no reason, because the followers have to apply the same commands.
    pub(crate) fn take_handover(&mut self) -> Option<NodeId> {
        let is_too_small = self.is_outgrown();
        if !self.is_leader() || self.now < self.handover_at {
            return None;
        }

        let is_behind = self.backlog.level() == Backlog::Stalled
            && self.log.term_at(self.applied) < Some(self.hard_state.current_term);
        if !is_too_small && !is_behind {
            return None;
        }
        let (successor, _) = self.transfer_target(None).ok()?;
        let theirs = self.conditions.get(&successor)?;
        if !theirs.can_carry_majority() || (is_behind && theirs.backlog != Backlog::Small) {
            return None;
        }
        self.handover_at = self.now + HANDOVER_INTERVAL;
        Some(successor)
    }
}
