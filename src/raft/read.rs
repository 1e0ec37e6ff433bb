//! Linearizable reads on any node without a log entry, using ReadIndex (paper §8; thesis 6.4).
//!
//! The leader records its commit index and confirms its leadership with a numbered heartbeat round.
//! The read then waits until that index is applied. One round confirms all reads that arrived
//! before the round started, and no others. A leader confirms no read until it has committed an
//! entry of its own term.
//!
//! A leader gives up its lease for the rest of the term after sending `TimeoutNow`. Followers abort
//! reads on a leader change, since retrying is cheap. A quarantined node counts for ReadIndex and
//! CheckQuorum, which do not depend on its log.

use std::collections::{BTreeSet, VecDeque};

use super::event::IgnoreReason;
use super::interface::Outcome;
use super::message::{Envelope, Message};
use super::types::{Epoch, Index, NodeId, Ticket, Ticks};
use super::{Raft, RoleState};
use crate::util::mutants::mutant;

/// The maximum number of pending reads on a node. It also limits a leader's queue of reads
/// forwarded by followers.
pub const READS_WAITING_MAX: usize = 65_536;

/// The minimum timeout for a read that a follower forwards to the leader, in ticks. It must allow
/// for two round trips on a slow network.
const FORWARD_TIMEOUT_MIN: Ticks = 100;

#[derive(Clone, Debug)]
struct WaitingRead {
    /// The ID and epoch (start count) of the follower that forwarded the read, or `None` for a
    /// local client.
    follower: Option<(NodeId, Epoch)>,
    ticket: Ticket,
}

/// Reads that a leader must confirm.
#[derive(Clone, Debug, Default)]
pub(super) struct LeaderReads {
    /// Reads that have not been assigned to a heartbeat round yet.
    unstarted: Vec<WaitingRead>,
    /// Reads waiting for a heartbeat round, as (round, read index, reads).
    rounds: VecDeque<(u64, Index, Vec<WaitingRead>)>,
}

impl LeaderReads {
    fn waiting(&self) -> usize {
        self.unstarted.len() + self.rounds.iter().map(|(_, _, batch)| batch.len()).sum::<usize>()
    }
}

/// Pending reads from this node's own clients.
#[derive(Clone, Debug, Default)]
pub(super) struct LocalReads {
    /// Reads forwarded to the leader and the tick at which each was sent, oldest first.
    forwarded: VecDeque<(Ticket, Ticks)>,
    /// Confirmed reads that are waiting for their index to be applied.
    ready: BTreeSet<(Index, Ticket)>,
}

impl LocalReads {
    /// Queues a confirmed read, to be answered once `index` is applied.
    pub(super) fn wait_for(&mut self, index: Index, ticket: Ticket) {
        self.ready.insert((index, ticket));
    }
}

impl Raft {
    pub(super) fn on_read(&mut self, ticket: Ticket) {
        let leader = self.leader;
        if self.pending_reads() >= self.limits.reads_waiting {
            return self.effects.replies.push((ticket, Outcome::ReadAborted { leader }));
        }
        if let RoleState::Leader(state) = &mut self.role {
            return state.reads.unstarted.push(WaitingRead { follower: None, ticket });
        }
        match leader {
            Some(leader) => {
                self.reads.forwarded.push_back((ticket, self.now));
                self.send(leader, Message::ReadIndex { ticket });
            }
            None => self.effects.replies.push((ticket, Outcome::ReadAborted { leader: None })),
        }
    }

    pub(super) fn pending_reads(&self) -> usize {
        let leader = match &self.role {
            RoleState::Leader(leader) => leader.reads.waiting(),
            RoleState::Follower | RoleState::PreCandidate(_) | RoleState::Candidate => 0,
        };
        leader + self.reads.forwarded.len() + self.reads.ready.len()
    }

    /// Handles a read forwarded by a follower.
    pub(super) fn on_read_index(&mut self, from: NodeId, ticket: Ticket) {
        let Some(epoch) = self.epochs.get(&from).copied() else { return };
        mutant!("follower_read_without_quorum", (), {
            if self.is_leader() && self.log.term_at(self.commit) == Some(self.hard_state.current_term) {
                let index = self.commit;
                return self.send(from, Message::ReadIndexReply { ticket, your_epoch: epoch, index });
            }
        });
        if let RoleState::Leader(leader) = &mut self.role
            && leader.reads.waiting() < self.limits.reads_waiting
        {
            leader.reads.unstarted.push(WaitingRead { follower: Some((from, epoch)), ticket });
        }
    }

    /// Returns whether an entry of the current term is committed, which implies that the commit
    /// index covers everything committed by earlier leaders (§8).
    pub(super) fn has_committed_own_term(&self) -> bool {
        mutant!("skip_leader_noop", self.log.term_at(self.commit) == Some(self.hard_state.current_term), true)
    }

    /// Starts a round of heartbeats for all new reads, once an entry of this leader's term is
    /// committed.
    pub(super) fn start_read_round(&mut self) {
        let committed_own_term = self.has_committed_own_term();
        let commit = self.commit;
        let RoleState::Leader(leader) = &mut self.role else { return };
        if leader.reads.unstarted.is_empty() || !committed_own_term {
            return;
        }
        let batch = std::mem::take(&mut leader.reads.unstarted);
        let next = mutant!("read_by_running_round", leader.round + 1, leader.round);
        let round = mutant!("read_by_earlier_round", next, leader.round.saturating_sub(8));
        leader.reads.rounds.push_back((round, commit, batch));
        self.broadcast_heartbeats();
        self.confirm_reads();
    }

    /// Confirms the reads of each heartbeat round that a majority has acknowledged.
    pub(super) fn confirm_reads(&mut self) {
        let own_id = self.options.id;
        let mut confirmed = Vec::new();
        let RoleState::Leader(leader) = &mut self.role else { return };
        while let Some((round, _, _)) = leader.reads.rounds.front() {
            let has_acked = |voter: NodeId| {
                voter == own_id || leader.progress.get(&voter).is_some_and(|progress| progress.round >= *round)
            };
            let majority = mutant!(
                "read_by_one_reply",
                self.members.current().is_majority(has_acked),
                self.peers.iter().any(|peer| has_acked(*peer))
            );
            if mutant!("read_without_quorum", !majority, false) {
                break;
            }
            confirmed.extend(leader.reads.rounds.pop_front());
        }
        for (_, index, batch) in confirmed {
            for WaitingRead { follower, ticket } in batch {
                match follower {
                    Some((node, your_epoch)) => {
                        self.send(node, Message::ReadIndexReply { ticket, your_epoch, index });
                    }
                    None => self.reads.wait_for(index, ticket),
                }
            }
        }
        self.answer_ready_reads();
    }

    pub(super) fn on_read_index_reply(&mut self, envelope: &Envelope, ticket: Ticket, your_epoch: Epoch, index: Index) {
        // Replies mostly arrive in order, so this search is short.
        let position = self.reads.forwarded.iter().position(|(forwarded, _)| *forwarded == ticket);
        let (Some(position), true) = (position, mutant!("accept_stale_read_reply", your_epoch == self.epoch, true))
        else {
            return self.ignore(envelope, IgnoreReason::LateAnswer);
        };
        self.reads.forwarded.remove(position);
        self.reads.wait_for(index, ticket);
        self.answer_ready_reads();
    }

    /// Answers the reads whose index is applied.
    pub(super) fn answer_ready_reads(&mut self) {
        if self.divergence.is_some() {
            return;
        }
        while let Some(&(index, ticket)) = self.reads.ready.first() {
            if mutant!("read_before_apply", index > self.applied, false) {
                break;
            }
            self.reads.ready.pop_first();
            self.effects.replies.push((ticket, Outcome::ReadReady(self.applied)));
        }
    }

    /// Aborts local reads when the leader steps down. Followers abort their own forwarded reads.
    pub(super) fn abort_leader_reads(&mut self, reads: LeaderReads, leader: Option<NodeId>) {
        mutant!("serve_reads_on_step_down", (), {
            for (_, index, batch) in &reads.rounds {
                for read in batch.iter().filter(|read| read.follower.is_none()) {
                    self.reads.wait_for(*index, read.ticket);
                }
            }
            self.answer_ready_reads();
        });
        let started = reads.rounds.into_iter().flat_map(|(_, _, batch)| batch);
        for WaitingRead { follower, ticket } in started.chain(reads.unstarted) {
            if follower.is_none() {
                self.effects.replies.push((ticket, Outcome::ReadAborted { leader }));
            }
        }
    }

    /// Aborts forwarded reads, because the leader has changed.
    pub(super) fn abort_follower_reads(&mut self, leader: Option<NodeId>) {
        for (ticket, _) in std::mem::take(&mut self.reads.forwarded) {
            self.effects.replies.push((ticket, Outcome::ReadAborted { leader }));
        }
    }

    /// Aborts forwarded reads whose request or reply was lost.
    pub(super) fn expire_follower_reads(&mut self) {
        let timeout = FORWARD_TIMEOUT_MIN.max(4 * self.options.election_timeout_ticks);
        let leader = self.leader;
        while let Some(&(ticket, sent_at)) = self.reads.forwarded.front() {
            if self.now - sent_at < timeout {
                break;
            }
            self.reads.forwarded.pop_front();
            self.effects.replies.push((ticket, Outcome::ReadAborted { leader }));
        }
    }
}
