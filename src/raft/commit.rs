//! Committing entries and passing them to the state machine (paper §5.3, §5.4.2, Figure 8).
//!
//! A leader counts replicas only for entries of its own term; earlier entries are committed
//! indirectly. Like any other replica, the leader's own copy counts only once it is durable.
//!
//! The commit index never decreases while a node runs. An entry is applied only when it is both
//! committed and durable on this node.

use super::event::EventKind;
use super::types::Index;
use super::{Raft, RoleState};
use crate::util::mutants::mutant;

impl Raft {
    /// Advances the leader's commit index to the highest entry that is durable on a majority,
    /// provided that the entry is from the current term.
    pub(super) fn advance_commit(&mut self) {
        let RoleState::Leader(leader) = &self.role else { return };
        let own_id = self.options.id;
        let durable = mutant!("count_self_before_sync", self.log.durable(), self.log.last().index);
        let configuration = mutant!("commit_ignores_new_config", self.members.current(), self.members.at(self.commit));
        let index = configuration.reached_by_majority(|voter| {
            if voter == own_id {
                durable
            } else {
                leader.progress.get(&voter).map_or(Index::ZERO, super::Progress::counted_match)
            }
        });
        let is_current_term =
            mutant!("commit_earlier_term", self.log.term_at(index) == Some(self.hard_state.current_term), true);
        if index > self.commit && is_current_term {
            self.commit_to(index);
            self.confirm_reads();
        }
    }

    /// Commits all entries up to and including `index`.
    pub(super) fn commit_to(&mut self, index: Index) {
        assert!(index <= self.log.last().index, "{index} is not in the log and cannot be committed");
        if index <= self.commit {
            return;
        }
        let bytes = self.log.bytes_between(self.commit, index);
        self.machine.unapplied_bytes += bytes;
        if let RoleState::Leader(leader) = &mut self.role {
            leader.uncommitted_bytes -= bytes;
        }
        self.commit = index;
        // Drop a partly received snapshot once all the entries it covers are committed locally.
        self.receiving.take_if(|receiving| receiving.meta.last.index <= index);
        self.emit(EventKind::Committed { index });
        self.check_removal();
    }

    /// Passes committed, durable entries to the state machine, one batch at a time.
    pub(super) fn dispatch_committed(&mut self) {
        let limit = self.commit.min(self.log.durable());
        let must_wait = self.installing.is_some() || self.quarantine.blocks_apply(self.dispatched);
        if self.dispatched != self.applied || self.dispatched >= limit || must_wait {
            return;
        }
        let count = (limit.0 - self.dispatched.0) as usize;
        let batch = self.log.slice(self.dispatched.next(), count, self.options.apply_bytes_max);
        if let Some(last) = batch.last() {
            self.machine.bytes_since_snapshot += batch.iter().map(super::Entry::cost_bytes).sum::<u64>();
            self.dispatched = last.index;
            self.effects.apply = batch;
        }
    }
}
