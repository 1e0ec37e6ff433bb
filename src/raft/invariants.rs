//! Assertions checked on a node after every step (paper Figures 2 and 3), also in release builds.
//!
//! A failed assertion means a bug in this crate, and stops the node. Violations by other nodes are
//! reported as `EventKind::Violated` instead.

use super::event::ProgressMode;
use super::types::{Index, LogPosition, NodeId, Term};
use super::{Raft, RoleState};

/// A node's state before a step. It is compared with the state afterwards, to check that nothing
/// has moved backwards.
pub(super) struct StateBeforeStep {
    term: Term,
    voted_for: Option<NodeId>,
    commit: Index,
    applied: Index,
    leader_log_end: Option<(Term, LogPosition)>,
}

impl StateBeforeStep {
    pub(super) fn capture(raft: &Raft) -> Self {
        Self {
            term: raft.hard_state.current_term,
            voted_for: raft.hard_state.voted_for,
            commit: raft.commit,
            applied: raft.applied,
            leader_log_end: raft.is_leader().then(|| (raft.hard_state.current_term, raft.log.last())),
        }
    }
}

pub(super) fn check(raft: &Raft, before: &StateBeforeStep) {
    let term = raft.hard_state.current_term;
    assert!(term >= before.term, "current_term fell from {} to {term}", before.term);
    assert!(
        term > before.term || before.voted_for.is_none() || raft.hard_state.voted_for == before.voted_for,
        "the vote of term {term} changed from {:?} to {:?}",
        before.voted_for,
        raft.hard_state.voted_for
    );
    assert!(raft.commit >= before.commit, "commit index fell from {} to {}", before.commit, raft.commit);
    assert!(raft.applied >= before.applied, "applied index fell from {} to {}", before.applied, raft.applied);
    let last = raft.log.last();
    assert!(last.term <= term, "the log's last entry {last} is above the term {term}");
    assert!(raft.commit <= last.index, "commit index {} is beyond the log's end {last}", raft.commit);
    assert!(
        raft.applied <= raft.dispatched,
        "applied index {} is beyond what was handed out, {}",
        raft.applied,
        raft.dispatched
    );
    assert!(
        raft.dispatched <= raft.commit,
        "entries up to {} were handed out, but only {} is committed",
        raft.dispatched,
        raft.commit
    );
    assert!(raft.log.durable() <= last.index, "durable index {} is beyond the log's end {last}", raft.log.durable());
    let snapshot = raft.snapshot.as_ref().map_or(Index::ZERO, |meta| meta.last.index);
    assert!(snapshot <= raft.applied, "the snapshot ends at {snapshot}, but only {} is applied", raft.applied);
    assert!(
        raft.log.first_index() <= snapshot.next(),
        "the log starts at {}, but the snapshot ends at {snapshot}",
        raft.log.first_index()
    );
    let RoleState::Leader(leader) = &raft.role else { return };
    assert!(!raft.quarantine.is_active(), "this node leads term {term} in quarantine");
    if let Some((leader_term, end)) = before.leader_log_end
        && leader_term == term
    {
        assert!(raft.log.contains(end), "a leader removed or changed its own entry {end} (Leader Append-Only)");
    }
    for (peer, progress) in &leader.progress {
        let matched = progress.match_index;
        let next = progress.next_index;
        assert!(matched < next, "{peer}: match {matched} is not below next {next}");
        assert!(next <= last.index.next(), "{peer}: next {next} is beyond the log's end {last}");
        assert!(
            progress.mode == ProgressMode::Replicate || progress.in_flight() == (0, 0),
            "{peer}: {:?} is in flight while {:?}",
            progress.in_flight(),
            progress.mode
        );
    }
}
