//! Checks the values that must never decrease (paper Figure 2).
//!
//! The term, the vote within a term and the epoch are monotonic across restarts; at startup, they
//! are compared with what was last synced to disk. The commit and applied indexes are monotonic
//! between restarts.

use super::cluster_model::NodeModel;
use super::{CheckResult, Property, broken};
use crate::raft::{Epoch, HardState, Index, NodeId, Status};

/// The monotonic values from a node's last status.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct LastStatus {
    hard_state: HardState,
    commit: Index,
    applied: Index,
}

impl LastStatus {
    /// Checks the term, vote and epoch that a node recovered at startup.
    pub(super) fn booted(&mut self, node: &NodeModel, id: NodeId, hard_state: HardState, epoch: Epoch) -> CheckResult {
        if epoch <= node.epoch {
            return broken(Property::Monotonic, || {
                format!("{id} starts with epoch {epoch} after epoch {}", node.epoch)
            });
        }
        check_hard_state(id, node.hard_state, hard_state)?;
        *self = Self { hard_state, commit: Index::ZERO, applied: Index::ZERO };
        Ok(())
    }

    /// Checks the node's status after an iteration of the node loop.
    pub(super) fn check(&mut self, id: NodeId, status: &Status) -> CheckResult {
        check_hard_state(id, self.hard_state, status.hard_state)?;
        for (what, old, new) in
            [("commit index", self.commit, status.commit), ("applied index", self.applied, status.applied)]
        {
            if new < old {
                return broken(Property::Monotonic, || format!("the {what} of {id} falls from {old} to {new}"));
            }
        }
        *self = Self { hard_state: status.hard_state, commit: status.commit, applied: status.applied };
        Ok(())
    }
}

fn check_hard_state(id: NodeId, old: HardState, new: HardState) -> CheckResult {
    if new.current_term < old.current_term {
        return broken(Property::Monotonic, || {
            format!("the term of {id} falls from {} to {}", old.current_term, new.current_term)
        });
    }
    if new.current_term == old.current_term && old.voted_for.is_some() && new.voted_for != old.voted_for {
        return broken(Property::Monotonic, || {
            format!(
                "the vote of {id} in term {} changes from {:?} to {:?}",
                new.current_term, old.voted_for, new.voted_for
            )
        });
    }
    Ok(())
}
