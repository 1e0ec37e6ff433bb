//! Detecting and resolving diverged state machines (paper §5.4.3, State Machine Safety).
//!
//! The leader includes its state digest in AppendEntries, and each follower compares it with its
//! own. On a mismatch, the follower cannot know which side is wrong, so it reports a dispute and
//! keeps storing entries. A leader halts if a majority of the voters disputes its state. A follower
//! halts if the disputed leader is still active after [`DISPUTE_TIMEOUTS`] election timeouts. So no
//! node runs for long with a state that the majority does not share.
//!
//! During a dispute, a follower serves no reads, takes no snapshots and delays its campaigns.

use super::event::EventKind;
use super::message::AppendOutcome;
use super::types::{Digest, Index, NodeId, Term, Ticks};
use super::{Raft, RoleState};
use crate::util::mutants::mutant;

/// The number of election timeouts that a diverged follower waits for a majority to dispute the
/// leader's state, before the follower halts itself.
const DISPUTE_TIMEOUTS: Ticks = 10;

/// Two different state machine digests for the same applied index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct DigestMismatch {
    pub(super) index: Index,
    pub(super) ours: Digest,
    pub(super) theirs: Digest,
}

/// A follower's disagreement with the leader of a term.
#[derive(Clone, Copy, Debug)]
pub(super) struct Dispute {
    difference: DigestMismatch,
    leader: NodeId,
    term: Term,
    since: Ticks,
}

// Follower side.
impl Raft {
    pub(super) fn start_dispute(&mut self, difference: DigestMismatch) {
        let (None, Some(leader)) = (self.current_dispute(), self.leader) else { return };
        self.emit(EventKind::StateDisputed { index: difference.index });
        let old_delay = self.campaign_delay();
        self.dispute = Some(Dispute { difference, leader, term: self.hard_state.current_term, since: self.now });
        self.election_timeout += self.campaign_delay() - old_delay;
    }

    /// Returns the extra delay before this node campaigns. A node whose state may be wrong lets the
    /// other nodes campaign first.
    pub(super) fn campaign_delay(&self) -> Ticks {
        if mutant!("diverged_node_campaigns_early", self.dispute.is_some(), false) {
            2 * self.options.longest_election_timeout_ticks()
        } else {
            0
        }
    }

    /// Returns the dispute with the current leader, ignoring any dispute with an earlier leader.
    fn current_dispute(&self) -> Option<Dispute> {
        self.dispute
            .filter(|dispute| (self.leader, self.hard_state.current_term) == (Some(dispute.leader), dispute.term))
    }

    /// Returns the reply outcome for accepted entries, which includes this node's digest during a
    /// dispute.
    pub(super) fn accepted_outcome(&self, match_index: Index) -> AppendOutcome {
        match self.current_dispute() {
            Some(Dispute { difference: DigestMismatch { index, ours, .. }, .. }) => {
                AppendOutcome::Disputed { match_index, index, digest: ours }
            }
            None => AppendOutcome::Accepted { match_index },
        }
    }

    /// Clears the dispute if the leader has changed, or halts this node if the dispute has timed
    /// out.
    pub(super) fn tick_dispute(&mut self) {
        // The dispute stays open through an election.
        if self.dispute.is_none() || self.leader.is_none() {
            return;
        }
        let Some(Dispute { difference, since, .. }) = self.current_dispute() else {
            // The new leader's digest will be compared in turn.
            self.dispute = None;
            return self.answer_ready_reads();
        };
        // A silent leader may have halted because its own state was wrong, so do not halt yet.
        let leader_is_active = self.election_elapsed() < self.options.election_timeout_ticks;
        if leader_is_active && self.now - since >= DISPUTE_TIMEOUTS * self.options.election_timeout_ticks {
            let DigestMismatch { index, ours, theirs } = difference;
            self.halt_on_violation(format!(
                "State Machine Safety (§5.4.3): after entry {index} the state machine has digest {ours}, but the leader's has {theirs}, and no majority contradicts the leader"
            ));
        }
    }
}

// Leader side.
impl Raft {
    /// Records whether a follower disputes this leader's state, and halts if a majority does.
    pub(super) fn count_dispute(&mut self, follower: NodeId, differs_at: Option<Index>) {
        let RoleState::Leader(leader) = &mut self.role else { return };
        let Some(progress) = leader.progress.get_mut(&follower) else { return };
        progress.disputes = differs_at.is_some();
        let Some(index) = differs_at else { return };
        let disputes = |voter: NodeId| leader.progress.get(&voter).is_some_and(|progress| progress.disputes);
        if self.members.current().is_majority(disputes) {
            self.halt_on_violation(format!(
                "State Machine Safety (§5.4.3): after entry {index} the state machine of this leader differs from those of a majority"
            ));
        }
    }
}
