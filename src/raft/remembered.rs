//! State that a node keeps across restarts in addition to the paper's persistent state.
//!
//! Raft assumes that nodes never lose data and that settings never change. Operators break both
//! assumptions, by restoring a volume from a backup or restarting a node with a shorter election
//! timeout. This state is only needed in such cases.

use super::Raft;
use super::event::StepDownReason;
use super::interface::Base;
use super::types::{Index, Ticks};
use crate::util::mutants::mutant;

/// State from a node's earlier runs that guards against restored disks and changed settings.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Remembered {
    /// An entry known to be committed. The node halts if a leader contradicts the log up to this
    /// entry.
    pub committed: Option<Base>,
    /// The election timeout that this node used before it restarted, or the longest if there were
    /// several. A leader's lease may still rely on that timeout, so the node waits this long before
    /// voting.
    pub lease_ticks: Ticks,
    /// Whether the cluster has ever had other members. Stored separately because a damaged log may
    /// no longer show them.
    pub has_met_peers: bool,
}

impl Raft {
    /// Records whether a peer has rejected this node because of its data directory. A rejected node
    /// neither leads nor campaigns, even as the only voter.
    pub(crate) fn set_rejected_by_peer(&mut self, is_excluded: bool) {
        if !std::mem::replace(&mut self.is_excluded, is_excluded) && is_excluded {
            self.votes = None;
            mutant!("refused_node_keeps_leading", self.step_down(StepDownReason::LostQuorum, None));
        }
    }

    /// Returns the highest index known to be committed, from this run or an earlier one.
    pub(super) fn highest_known_commit(&self) -> Index {
        let is_in_log = |saved: &Base| {
            self.log.contains(saved.position) && self.log.chain_at(saved.position.index) == Some(saved.chain)
        };
        let earlier = mutant!("restart_forgets_commit", self.remembered.committed, None);
        let earlier = earlier.filter(|saved| saved.position.index > self.commit).filter(is_in_log);
        earlier.map_or(self.commit, |saved| saved.position.index)
    }

    /// Returns the last entry that is both committed and durable on this node, to be saved as
    /// [`Remembered::committed`].
    ///
    /// Returns `None` until the current term is durable. Otherwise the node could restart in an
    /// earlier term, whose leader may legitimately lack the committed entry (Figure 8). The node
    /// would mistake that for a safety violation and halt.
    pub(crate) fn durable_commit(&self) -> Option<Base> {
        if mutant!("record_commit_before_term", self.hard_state_barrier().is_some(), false) {
            return None;
        }
        self.log.base_at(self.commit.min(self.log.durable()))
    }
}
