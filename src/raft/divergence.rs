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

/// How long a follower whose state differs from the leader's waits before halting, in election
/// timeouts. The wait gives a majority time to show that the leader's state is the wrong one.
const DISPUTE_TIMEOUTS: Ticks = 10;

/// Two different state machine digests for the same applied index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct DigestMismatch {
    pub(super) index: Index,
    pub(super) ours: Digest,
    pub(super) theirs: Digest,
}

/// A mismatch between a follower's state machine digest and that of one term's leader.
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

    /// Returns this node's state digest mismatch with the current leader, if any. Mismatches with
    /// earlier leaders are ignored.
    fn current_dispute(&self) -> Option<Dispute> {
        self.dispute
            .filter(|dispute| (self.leader, self.hard_state.current_term) == (Some(dispute.leader), dispute.term))
    }

    /// Returns the reply outcome for accepted entries. If this node's state digest differs from the
    /// leader's, the outcome includes the local digest.
    pub(super) fn accepted_outcome(&self, match_index: Index) -> AppendOutcome {
        match self.current_dispute() {
            Some(Dispute { difference: DigestMismatch { index, ours, .. }, .. }) => {
                AppendOutcome::Disputed { match_index, index, digest: ours }
            }
            None => AppendOutcome::Accepted { match_index },
        }
    }

    /// Clears a state digest mismatch if the leader has changed, or halts this node if the mismatch
    /// has lasted too long.
    pub(super) fn tick_dispute(&mut self) {
        // Keep the recorded digest mismatch while there is no leader.
        if self.dispute.is_none() || self.leader.is_none() {
            return;
        }
        let Some(Dispute { difference, since, .. }) = self.current_dispute() else {
            // The mismatch was with an earlier leader. The new leader's digest is checked afresh.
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
    /// Records whether a follower's state digest differs from this leader's. The leader halts if a
    /// majority of the voters reports a difference.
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
