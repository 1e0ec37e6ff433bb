//! What a node remembers of its earlier runs, in addition to the persistent state of the paper.
//!
//! Raft assumes that no node forgets and that settings never change. Operators break both assumptions: they restore a volume from
//! a snapshot, or restart a node with a shorter election timeout. None of this is needed while the assumptions hold.

use super::Raft;
use super::event::StepDownReason;
use super::interface::Base;
use super::types::{Index, Ticks};
use crate::util::mutants::mutant;

/// See the module.
#[doc(hidden)]
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Remembered {
    /// An entry that this node knew to be committed. It halts if a leader contradicts the log up to there.
    pub committed: Option<Base>,
    /// The longest election timeout under which this node may have granted a lease that is still running.
    pub lease_ticks: Ticks,
    /// The cluster has had other members, even if a damaged log no longer shows them.
    pub has_met_peers: bool,
}

impl Raft {
    /// Sets whether a peer refuses this node's store. While one does, the node neither leads nor campaigns, even as the only voter.
    pub(crate) fn set_excluded(&mut self, is_excluded: bool) {
        if !std::mem::replace(&mut self.is_excluded, is_excluded) && is_excluded {
            self.votes = None;
            mutant!("refused_node_keeps_leading", self.step_down(StepDownReason::LostQuorum, None));
        }
    }

    /// The index up to which this log is known to be committed, in this run or an earlier one.
    pub(super) fn known_commit(&self) -> Index {
        let is_in_log =
            |known: &Base| self.log.has(known.position) && self.log.chain_at(known.position.index) == Some(known.chain);
        let earlier = mutant!("restart_forgets_commit", self.remembered.committed, None);
        let earlier = earlier.filter(|known| known.position.index > self.commit).filter(is_in_log);
        earlier.map_or(self.commit, |known| known.position.index)
    }

    /// The last entry that is both committed and durable here: the next [`Remembered::committed`].
    ///
    /// Returns `None` until the current term is durable. A commit binds only the leaders of its own and later terms, so a node
    /// that restarted in an earlier term could halt on a legitimate leader (Figure 8).
    pub(crate) fn durable_commit(&self) -> Option<Base> {
        if mutant!("record_commit_before_term", self.promise().is_some(), false) {
            return None;
        }
        self.log.base_at(self.commit.min(self.log.durable()))
    }
}
