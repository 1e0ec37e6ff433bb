//! What happens when state machines differ that must be equal (paper §5.4.3, State Machine Safety).
//!
//! A leader tells its digest with its entries, and each follower compares it with its own. Which of the two is wrong, a
//! follower alone cannot know. So it answers that it disagrees, and goes on storing entries. A leader that a majority of
//! all members disagrees with stops. A follower whose leader is still there after [`PATIENCE_TIMEOUTS`] stops itself.
//!
//! Kept true: while it disagrees, a follower answers no reads, takes no snapshots and campaigns last; nobody goes on for long with a state
//! that a majority does not share.
//! Not here: keeping digests (`snapshot.rs`).

use super::event::EventKind;
use super::message::AppendOutcome;
use super::types::{Digest, Index, NodeId, Term, Ticks};
use super::{Raft, RoleState};
use crate::util::mutants::mutant;

/// How many election timeouts a majority has to find its leader wrong, before a follower that differs stops itself.
const PATIENCE_TIMEOUTS: Ticks = 10;

/// Two digests after one applied index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Difference {
    pub(super) index: Index,
    pub(super) ours: Digest,
    pub(super) theirs: Digest,
}

/// A follower's disagreement with the leader of a term.
#[derive(Clone, Copy, Debug)]
pub(super) struct Dispute {
    difference: Difference,
    leader: NodeId,
    term: Term,
    since: Ticks,
}

// The follower's side.
impl Raft {
    pub(super) fn dispute(&mut self, difference: Difference) {
        let (None, Some(leader)) = (self.present_dispute(), self.leader) else { return };
        self.emit(EventKind::StateDisputed { index: difference.index });
        let was_delayed_by = self.campaign_delay();
        self.dispute = Some(Dispute { difference, leader, term: self.hard_state.current_term, since: self.now });
        self.election_timeout += self.campaign_delay() - was_delayed_by;
    }

    /// How much longer than usual this node waits before it campaigns. While its state may be wrong, the others go first.
    pub(super) fn campaign_delay(&self) -> Ticks {
        if mutant!("diverged_node_campaigns_early", self.dispute.is_some(), false) {
            2 * self.options.longest_election_timeout_ticks()
        } else {
            0
        }
    }

    /// The disagreement with the present leader; one with an earlier leader says nothing about this one.
    fn present_dispute(&self) -> Option<Dispute> {
        self.dispute
            .filter(|dispute| (self.leader, self.hard_state.current_term) == (Some(dispute.leader), dispute.term))
    }

    /// The answer to accepted entries: with the digest that differs, if one does.
    pub(super) fn accepted(&self, match_index: Index) -> AppendOutcome {
        match self.present_dispute() {
            Some(Dispute { difference: Difference { index, ours, .. }, .. }) => {
                AppendOutcome::Disputed { match_index, index, digest: ours }
            }
            None => AppendOutcome::Accepted { match_index },
        }
    }

    /// Ends a disagreement: with its leader, or by stopping this node.
    pub(super) fn end_dispute(&mut self) {
        // The dispute stays open through an election.
        if self.dispute.is_none() || self.leader.is_none() {
            return;
        }
        let Some(Dispute { difference, since, .. }) = self.present_dispute() else {
            // The next leader tells its digest too.
            self.dispute = None;
            return self.answer_ready_reads();
        };
        // A leader that has gone silent may have stopped because it was the one that was wrong.
        let hears_leader = self.election_elapsed() < self.options.election_timeout_ticks;
        if hears_leader && self.now - since >= PATIENCE_TIMEOUTS * self.options.election_timeout_ticks {
            let Difference { index, ours, theirs } = difference;
            self.violate(format!(
                "State Machine Safety (§5.4.3): after entry {index} the state machine has digest {ours}, but the leader's has {theirs}, and no majority contradicts the leader"
            ));
        }
    }
}

// The leader's side.
impl Raft {
    /// Counts whether a follower agrees with this leader's state; stops if a majority does not.
    pub(super) fn count_dispute(&mut self, follower: NodeId, differs_at: Option<Index>) {
        let RoleState::Leader(leader) = &mut self.role else { return };
        let Some(progress) = leader.progress.get_mut(&follower) else { return };
        progress.disputes = differs_at.is_some();
        let Some(index) = differs_at else { return };
        let disputes = |voter: NodeId| leader.progress.get(&voter).is_some_and(|progress| progress.disputes);
        if self.members.current().is_majority(disputes) {
            self.violate(format!(
                "State Machine Safety (§5.4.3): after entry {index} the state machine of this leader differs from those of a majority"
            ));
        }
    }
}
