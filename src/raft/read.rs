//! Linearizable reads without a log entry (paper §8; thesis 6.4): ReadIndex, from any node.
//!
//! A leader remembers its commit index, confirms with a round of heartbeats that it still leads, and lets the read wait
//! until that index is applied. The leader numbers the rounds. One round confirms all reads that arrived before it.
//!
//! Kept true: a leader confirms no read before it has committed an entry of its own term; only replies to a round that
//! started after the read confirm it.
//! Not here: reading the state machine (`node/`).

use std::collections::{BTreeSet, VecDeque};

use super::event::IgnoreReason;
use super::interface::Outcome;
use super::message::{Envelope, Message};
use super::types::{Epoch, Index, NodeId, Ticket, Ticks};
use super::{Raft, RoleState};
use crate::util::mutants::mutant;

/// Maximum number of pending reads. It applies separately to local clients and to a leader's queue.
pub const READS_WAITING_MAX: usize = 65_536;

/// Ticks after which a forwarded read is given up, at least: it takes two round trips, and those may be long.
const FORWARDED_FOR_MIN: Ticks = 100;

#[derive(Clone, Debug)]
struct WaitingRead {
    /// The follower that has forwarded the read, with its epoch; `None` for a client of the leader itself.
    follower: Option<(NodeId, Epoch)>,
    ticket: Ticket,
}

/// Reads that a leader must confirm.
#[derive(Clone, Debug, Default)]
pub(super) struct LeaderReads {
    /// Reads that are not part of a round yet.
    unstarted: Vec<WaitingRead>,
    /// Reads that wait for a round: number of the round, index to read at, the reads.
    rounds: VecDeque<(u64, Index, Vec<WaitingRead>)>,
}

impl FollowerReads {
    /// The read is confirmed: it is answered when this index is applied.
    pub(super) fn wait_for(&mut self, index: Index, ticket: Ticket) {
        self.ready.insert((index, ticket));
    }
}

impl LeaderReads {
    fn waiting(&self) -> usize {
        self.unstarted.len() + self.rounds.iter().map(|(_, _, asked)| asked.len()).sum::<usize>()
    }
}

/// Waiting reads of this node's own clients.
#[derive(Clone, Debug, Default)]
pub(super) struct FollowerReads {
    /// Forwarded to the leader, with the tick, oldest first.
    forwarded: VecDeque<(Ticket, Ticks)>,
    /// Confirmed; they wait until the index is applied.
    ready: BTreeSet<(Index, Ticket)>,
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

    /// A follower forwards a read of its client.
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

    /// Whether the commit index covers all that earlier leaders have committed (§8).
    pub(super) fn has_committed_own_term(&self) -> bool {
        mutant!("skip_leader_noop", self.log.term_at(self.commit) == Some(self.hard_state.current_term), true)
    }

    /// Starts a round of heartbeats for all new reads, once an entry of this leader's term is committed.
    pub(super) fn start_read_round(&mut self) {
        let committed_own_term = self.has_committed_own_term();
        let commit = self.commit;
        let RoleState::Leader(leader) = &mut self.role else { return };
        if leader.reads.unstarted.is_empty() || !committed_own_term {
            return;
        }
        let asked = std::mem::take(&mut leader.reads.unstarted);
        let next = mutant!("read_by_running_round", leader.round + 1, leader.round);
        let round = mutant!("read_by_earlier_round", next, leader.round.saturating_sub(8));
        leader.reads.rounds.push_back((round, commit, asked));
        self.broadcast_heartbeats();
        self.confirm_reads();
    }

    /// Confirms the reads of each round that a majority has answered.
    pub(super) fn confirm_reads(&mut self) {
        let me = self.options.id;
        let mut confirmed = Vec::new();
        let RoleState::Leader(leader) = &mut self.role else { return };
        while let Some((round, _, _)) = leader.reads.rounds.front() {
            let answered = |voter: NodeId| {
                voter == me || leader.progress.get(&voter).is_some_and(|progress| progress.round >= *round)
            };
            let majority = mutant!(
                "read_by_one_reply",
                self.members.current().is_majority(answered),
                self.peers.iter().any(|peer| answered(*peer))
            );
            if mutant!("read_without_quorum", !majority, false) {
                break;
            }
            confirmed.extend(leader.reads.rounds.pop_front());
        }
        for (_, index, asked) in confirmed {
            for WaitingRead { follower, ticket } in asked {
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
        // Replies are mostly in order, so the search ends after a few.
        let asked = self.reads.forwarded.iter().position(|(asked, _)| *asked == ticket);
        let (Some(place), true) = (asked, mutant!("accept_stale_read_reply", your_epoch == self.epoch, true)) else {
            return self.ignore(envelope, IgnoreReason::LateAnswer);
        };
        self.reads.forwarded.remove(place);
        self.reads.wait_for(index, ticket);
        self.answer_ready_reads();
    }

    /// Answers the reads whose index is applied.
    pub(super) fn answer_ready_reads(&mut self) {
        if self.dispute.is_some() {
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

    /// A leader that steps down cannot confirm its reads. Followers abort the reads they have forwarded themselves.
    pub(super) fn abort_leader_reads(&mut self, reads: LeaderReads, leader: Option<NodeId>) {
        mutant!("serve_reads_on_step_down", (), {
            for (_, index, asked) in &reads.rounds {
                for read in asked.iter().filter(|read| read.follower.is_none()) {
                    self.reads.wait_for(*index, read.ticket);
                }
            }
            self.answer_ready_reads();
        });
        let started = reads.rounds.into_iter().flat_map(|(_, _, asked)| asked);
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
        let timeout = FORWARDED_FOR_MIN.max(4 * self.options.election_timeout_ticks);
        let leader = self.leader;
        while let Some(&(ticket, asked_at)) = self.reads.forwarded.front() {
            if self.now - asked_at < timeout {
                break;
            }
            self.reads.forwarded.pop_front();
            self.effects.replies.push((ticket, Outcome::ReadAborted { leader }));
        }
    }
}
