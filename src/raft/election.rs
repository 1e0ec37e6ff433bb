//! Leader election (paper §5.2, §5.4.1), PreVote (thesis 9.6), CheckQuorum and leader stickiness
//! (thesis 6.2, 4.2.3).
//!
//! A node that has lost contact with its leader first runs a pre-vote, and increments its term only
//! if a majority would vote for it. Answering a pre-vote does not change the voter's state. A node
//! in contact with a leader refuses candidates, so a partitioned node cannot depose a healthy
//! leader.
//!
//! A node casts one vote per term, only for a candidate whose log is at least as up to date as its
//! own. The vote is durable before it is sent or counted.
//!
//! The timer starts once a node's own vote is durable, late votes count, and each failed term
//! widens the timeout range. CheckQuorum waits for the longest election timeout, and at least as
//! long as the election took. A late vote reply with a higher term does not depose a leader,
//! because a node that cannot receive could do that repeatedly.

use std::collections::BTreeMap;

use super::event::{Cause, EventKind, IgnoreReason, StepDownReason, VoteRefusal};
use super::message::{Envelope, Message};
use super::types::{Index, LogPosition, NodeId, Term, Ticks};
use super::{Leader, Progress, Raft, RoleState, lease, read};
use crate::util::mutants::mutant;

/// The first response from each voter in an election or pre-vote.
pub(super) type Votes = BTreeMap<NodeId, bool>;

/// Timing of this node's latest campaign, used to adapt timeouts to slow disks and networks.
#[derive(Clone, Debug, Default)]
pub(super) struct CampaignTimes {
    /// The tick at which the campaign began, including its pre-vote if it had one.
    started_at: Ticks,
    /// The tick at which this node's own vote became durable and its vote requests were sent.
    voted_at: Ticks,
    /// The number of ticks from the start of the campaign until this node's own vote was durable.
    duration_ticks: Ticks,
    /// The tick at which vote or pre-vote requests were last sent.
    requested_at: Ticks,
    /// Whether a leadership transfer triggered the campaign.
    by_transfer: bool,
}

impl Raft {
    /// Restarts the election timer with a randomized timeout (§5.2).
    pub(super) fn reset_election_timer(&mut self) {
        self.timer_reset_at = self.now;
        let shortest = self.options.election_timeout_ticks;
        let longest = self.longest_timeout();
        self.election_timeout =
            mutant!("equal_election_timeouts", shortest + self.rng.below(longest - shortest + 1), shortest);
        self.election_timeout += self.campaign_delay();
    }

    /// Returns the upper bound of the random election timeout.
    ///
    /// The bound grows with each term that has no leader. After such a term, it also leaves room
    /// for a campaign four times as long as this node's last one. Otherwise nodes with slow disks
    /// or networks would keep interrupting each other's campaigns.
    fn longest_timeout(&self) -> Ticks {
        let longest = self.options.longest_election_timeout_after(self.terms_without_leader);
        if self.terms_without_leader == 0 {
            return longest;
        }
        let measured = self.options.election_timeout_ticks + 4 * self.campaign.duration_ticks;
        longest.max(measured.min(self.options.longest_election_timeout_after(u32::MAX)))
    }

    pub(super) fn election_elapsed(&self) -> u64 {
        self.now - self.timer_reset_at
    }

    /// Returns the leader, unless it has been silent for longer than any election timeout.
    ///
    /// A voter forgets such a leader when it campaigns. A learner never does, and must not report that it follows one.
    pub(crate) fn recently_seen_leader(&self) -> Option<NodeId> {
        let longest = self.options.longest_election_timeout_after(0);
        match self.last_leader_contact {
            Some((leader, heard_at)) if self.leader == Some(leader) && self.now - heard_at > longest => None,
            _ => self.leader,
        }
    }

    /// Returns the reason to refuse `candidate` in favor of an existing leader, if any.
    ///
    /// A node refuses if it is the leader, or if it heard from a leader within the minimum election
    /// timeout. A node that just restarted also refuses, because it may have heard from a leader
    /// before the restart. Leader leases rely on these refusals, so they apply even if the term has
    /// changed.
    pub(super) fn leader_stickiness_refusal(&self, candidate: NodeId) -> Option<VoteRefusal> {
        if !mutant!("support_candidate_despite_leader", self.options.check_quorum, false) {
            return None;
        }
        if mutant!("leader_supports_candidate", self.is_leader(), false) {
            return Some(VoteRefusal::HearsLeader(self.options.id));
        }
        if mutant!("restart_forgets_lease", self.now < self.may_vote_at, false) {
            return Some(VoteRefusal::JustStarted);
        }
        let (leader, heard_at) = self.last_leader_contact?;
        let is_recent = self.now - heard_at < self.options.election_timeout_ticks;
        (is_recent && leader != candidate).then_some(VoteRefusal::HearsLeader(leader))
    }

    /// Lets a follower's election timeout expire now, for demonstrations.
    pub(crate) fn expire_election_timeout(&mut self, now_us: u64) {
        if self.halted.is_some() || !matches!(self.role, RoleState::Follower) {
            return;
        }
        self.cause = Cause::Tick;
        self.clock.advance(now_us);
        self.time_out();
    }

    /// Turns pre-vote and CheckQuorum on or off, for demonstrations. Leases rely on them, so a node
    /// with leases keeps both.
    pub(crate) const fn set_election_guards(&mut self, are_on: bool) {
        if !self.options.leases {
            self.options.pre_vote = are_on;
            self.options.check_quorum = are_on;
        }
    }

    pub(super) fn tick_election(&mut self) {
        if self.election_elapsed() < self.election_timeout {
            return self.resend_vote_requests();
        }
        self.time_out();
    }

    fn time_out(&mut self) {
        let waited_ticks = self.election_elapsed();
        // A leader's lease may rely on a restarted node not voting before `may_vote_at`, even for
        // itself. A campaign begins with a pre-vote and votes only afterwards, so it may start one
        // tick before that.
        let can_campaign = self.can_campaign() && self.now + 1 >= self.may_vote_at;
        self.reset_election_timer();
        if mutant!("removal_ignored_in_quarantine", self.quarantine.is_active(), false) {
            self.probe_for_removal();
        }
        if !can_campaign {
            return;
        }
        if mutant!("learner_campaigns", !self.members.may_stand_for_election(self.options.id, self.commit), false) {
            return self.probe_for_removal();
        }
        self.emit(EventKind::ElectionTimeout { waited_ticks });
        // If this node is already a pre-candidate, this is a retry. Keep the campaign's original
        // start time.
        if !matches!(self.role, RoleState::PreCandidate(_)) {
            self.campaign.started_at = self.now;
        }
        if self.options.pre_vote { self.start_pre_vote() } else { self.campaign(false) }
    }

    /// Resends vote requests to voters that have not replied within the minimum election timeout
    /// (§5.5). If only a bare majority is running, one lost message would otherwise fail the
    /// election.
    fn resend_vote_requests(&mut self) {
        if self.now - self.campaign.requested_at < self.options.election_timeout_ticks {
            return;
        }
        let last = self.log.last();
        let silent =
            |votes: &Votes| self.other_voters().into_iter().filter(|voter| !votes.contains_key(voter)).collect();
        let silent: Vec<NodeId> = match (&self.role, &self.votes) {
            (RoleState::PreCandidate(votes), _) => silent(votes),
            // A candidate sends vote requests only once its own vote is durable.
            (RoleState::Candidate, Some(votes)) if votes.contains_key(&self.options.id) => silent(votes),
            _ => return,
        };
        self.campaign.requested_at = self.now;
        let is_pre_vote = matches!(self.role, RoleState::PreCandidate(_));
        for voter in silent {
            if is_pre_vote {
                self.send_after(voter, self.hard_state.current_term.next(), Message::PreVote { last }, None);
            } else if self.campaign.by_transfer {
                self.send(voter, Message::TransferVote { last });
            } else {
                self.send(voter, Message::RequestVote { last });
            }
        }
    }

    /// Returns whether this node may stand for election and is able to persist a new term.
    pub(super) fn can_campaign(&self) -> bool {
        // Campaigning requires writing a new term. Do not try if an earlier write has been pending
        // for a whole election timeout.
        let disk_stuck =
            self.unsynced.front().is_some_and(|(_, requested_at)| self.now - requested_at >= self.election_timeout);
        !self.quarantine.is_active()
            && self.installing.is_none()
            && !self.is_disk_stalled
            && !disk_stuck
            && !self.is_vote_pending()
            && !self.removed
            && !self.is_excluded
    }

    fn start_pre_vote(&mut self) {
        let term = self.hard_state.current_term.next();
        self.abort_follower_reads(None);
        self.leader = None;
        self.role = RoleState::PreCandidate(Votes::from([(self.options.id, true)]));
        self.emit(EventKind::BecamePreCandidate { campaign_term: term });
        self.campaign.requested_at = self.now;
        let last = self.log.last();
        for voter in self.other_voters() {
            self.send_after(voter, term, Message::PreVote { last }, None);
        }
        self.decide_pre_vote();
    }

    /// Starts an election: increments the term, votes for this node and requests votes. The
    /// requests are sent once the vote is durable (§5.2). `by_transfer` is set for a leadership
    /// transfer.
    pub(super) fn campaign(&mut self, by_transfer: bool) {
        if by_transfer {
            self.campaign.started_at = self.now;
        }
        self.campaign.by_transfer = by_transfer;
        let term = self.hard_state.current_term.next();
        self.adopt_term(term);
        self.hard_state.voted_for = Some(self.options.id);
        self.abort_follower_reads(None);
        self.leader = None;
        self.votes = Some(Votes::new());
        self.role = RoleState::Candidate;
        self.emit(EventKind::BecameCandidate);
        // The last entry may not be durable yet, but it will be when the vote requests are sent.
        // They wait for this node's own vote to be written, and disk writes complete in order.
        let last = self.log.last();
        for voter in self.other_voters() {
            self.send(voter, if by_transfer { Message::TransferVote { last } } else { Message::RequestVote { last } });
        }
    }

    fn other_voters(&self) -> Vec<NodeId> {
        let configuration = self.members.current();
        self.peers.iter().copied().filter(|peer| configuration.is_voter(*peer)).collect()
    }

    /// Returns whether this node has cast a vote in this term that is not durable yet.
    fn is_vote_pending(&self) -> bool {
        self.hard_state.voted_for.is_some() && self.hard_state_barrier().is_some()
    }

    /// Called when this node's vote becomes durable. Restarts the election timer, because the
    /// messages that depend on the vote are only sent now.
    pub(super) fn on_vote_durable(&mut self) {
        if self.leader.is_some() {
            return;
        }
        if self.votes.is_some() {
            self.campaign.voted_at = self.now;
            self.campaign.requested_at = self.now;
            self.campaign.duration_ticks = self.now - self.campaign.started_at;
        }
        self.reset_election_timer();
        if let Some(votes) = &mut self.votes {
            votes.insert(self.options.id, true);
            self.decide_election();
        }
    }

    /// Returns the reason to refuse a candidate whose log ends at `last`, or `None` if that log is
    /// acceptable.
    fn log_refusal(&self, last: LogPosition) -> Option<VoteRefusal> {
        if mutant!("vote_in_quarantine", self.quarantine.forbids_vote(last), false) {
            return Some(VoteRefusal::Quarantined);
        }
        let behind = mutant!("compare_index_before_term", last < self.log.last(), last.index < self.log.last().index);
        mutant!("vote_for_stale_log", behind, false).then_some(VoteRefusal::LogBehind)
    }

    /// Answers a pre-vote without changing this node's term, vote or timer.
    pub(super) fn on_pre_vote(&mut self, candidate: NodeId, campaign_term: Term, last: LogPosition) {
        mutant!("pre_vote_raises_term", (), {
            if campaign_term > self.hard_state.current_term {
                self.adopt_term(campaign_term);
                self.step_down(StepDownReason::HigherTerm, None);
            }
        });
        let refusal = if campaign_term <= self.hard_state.current_term {
            Some(VoteRefusal::OldTerm)
        } else {
            self.leader_stickiness_refusal(candidate).or_else(|| self.log_refusal(last))
        };
        let granted = refusal.is_none();
        match refusal {
            None => self.emit(EventKind::PreVoteGranted { candidate }),
            Some(reason) => self.emit(EventKind::VoteRefused { candidate, pre: true, why: reason }),
        }
        let (term, after) =
            if granted { (campaign_term, None) } else { (self.hard_state.current_term, self.hard_state_barrier()) };
        self.send_after(candidate, term, Message::PreVoteReply { campaign_term, granted }, after);
    }

    pub(super) fn on_pre_vote_reply(&mut self, envelope: &Envelope, campaign_term: Term, granted: bool) {
        // A pre-vote refusal carries the voter's term, so that this node can adopt it if it is
        // higher. Do not adopt it if this node has found a leader in the meantime, because the node
        // would stop following that leader.
        let has_newer_term = !granted
            && envelope.term > self.hard_state.current_term
            && mutant!("late_pre_vote_drops_leader", self.leader.is_none(), true);
        if mutant!("ignore_term_in_pre_vote", has_newer_term, false) {
            self.adopt_term(envelope.term);
            return self.step_down(StepDownReason::HigherTerm, None);
        }
        match &mut self.role {
            RoleState::PreCandidate(votes) if self.hard_state.current_term.next() == campaign_term => {
                votes.entry(envelope.from).or_insert(granted);
                let have = count_granted(votes);
                self.report_vote(envelope.from, granted, true, have);
                self.decide_pre_vote();
            }
            RoleState::PreCandidate(_) | RoleState::Follower | RoleState::Candidate | RoleState::Leader(_) => {
                self.ignore(envelope, IgnoreReason::LateAnswer);
            }
        }
    }

    pub(super) fn on_request_vote(&mut self, candidate: NodeId, last: LogPosition) {
        let refusal = match (self.hard_state.voted_for, self.leader) {
            (Some(other), _) if mutant!("vote_twice", other != candidate, false) => {
                Some(VoteRefusal::AlreadyVoted(other))
            }
            (_, Some(leader)) if leader != candidate => Some(VoteRefusal::HearsLeader(leader)),
            (Some(_) | None, Some(_) | None) => self.log_refusal(last),
        };
        if let Some(reason) = refusal {
            self.emit(EventKind::VoteRefused { candidate, pre: false, why: reason });
            return self.send(candidate, Message::RequestVoteReply { granted: false });
        }
        if self.hard_state.voted_for.is_none() {
            self.hard_state.voted_for = Some(candidate);
            self.hard_state_changed = true;
            self.emit(EventKind::Voted { candidate });
        }
        self.reset_election_timer();
        let after = mutant!("vote_before_sync", self.hard_state_barrier(), None);
        self.send_after(candidate, self.hard_state.current_term, Message::RequestVoteReply { granted: true }, after);
    }

    /// Handles a vote reply for the current term. Late votes still count until a leader is known,
    /// even if this node has since started another pre-vote.
    pub(super) fn on_request_vote_reply(&mut self, envelope: &Envelope, granted: bool) {
        let Some(votes) = &mut self.votes else { return self.ignore(envelope, IgnoreReason::LateAnswer) };
        votes.entry(envelope.from).or_insert(granted);
        let have = count_granted(votes);
        self.report_vote(envelope.from, granted, false, have);
        self.decide_election();
    }

    fn report_vote(&mut self, from: NodeId, granted: bool, pre: bool, have: usize) {
        let need = self.members.current().majority();
        self.emit(EventKind::VoteCounted { from, granted, pre, have, need });
    }

    fn decide_pre_vote(&mut self) {
        let RoleState::PreCandidate(votes) = &self.role else { return };
        if mutant!(
            "joint_votes_pooled",
            self.members.current().is_majority(|voter| votes.get(&voter) == Some(&true)),
            count_granted(votes) >= self.members.current().majority()
        ) {
            self.campaign(false);
        } else if self.members.current().is_majority(|voter| votes.get(&voter) == Some(&false)) {
            self.become_follower(None);
        }
    }

    fn decide_election(&mut self) {
        let Some(votes) = &self.votes else { return };
        if mutant!(
            "joint_votes_pooled",
            self.members.current().is_majority(|voter| votes.get(&voter) == Some(&true)),
            count_granted(votes) >= self.members.current().majority()
        ) {
            self.become_leader();
        } else if self.is_candidate() && self.members.current().is_majority(|voter| votes.get(&voter) == Some(&false)) {
            // Another candidate may still win this term. Do not reset the election timer.
            self.become_follower(None);
        }
    }

    pub(super) fn become_leader(&mut self) {
        let next_index = self.log.last().index.next();
        // The first heartbeat replies will take about as long as the votes did. Extend the first
        // CheckQuorum deadline by that time, so that a slow network does not make the new leader
        // step down.
        let max_ticks = self.options.longest_election_timeout_after(u32::MAX);
        let first_replies_at = self.now + (self.now - self.campaign.voted_at).min(max_ticks);
        let progress = self
            .peers()
            .iter()
            .map(|&peer| {
                let epoch = self.epochs.get(&peer).copied().unwrap_or_default();
                (peer, Progress::new(epoch, next_index, first_replies_at, &self.limits))
            })
            .collect();
        let uncommitted_bytes =
            mutant!("forget_inherited_bytes", self.log.bytes_between(self.commit, self.log.last().index), 0);
        self.leader = Some(self.options.id);
        self.votes = None;
        self.terms_without_leader = 0;
        self.receiving = None;
        self.role = RoleState::Leader(Box::new(Leader {
            progress,
            // Send a heartbeat immediately. Followers answer it without a disk write, unlike the
            // no-op, so the leader learns sooner where their logs match.
            heartbeat_at: self.now,
            round: 0,
            reads: read::LeaderReads::default(),
            lease: lease::Lease::default(),
            uncommitted_bytes,
            time_origin_us: None,
            catch_up: None,
            members_committed_at: None,
        }));
        self.emit(EventKind::BecameLeader);
        // A leader learns what is committed by committing an entry of its own term (§8).
        mutant!("skip_leader_noop", self.append(super::EntryKind::NoOp, 0, bytes::Bytes::new()));
        self.end_transfer();
    }

    /// Steps down if no majority has replied within the maximum election timeout, or if this node's
    /// disk is stalled while a majority of the other nodes makes progress.
    pub(super) fn check_quorum(&mut self) {
        let RoleState::Leader(leader) = &self.role else { return };
        let own_id = self.options.id;
        let timeout = self.options.longest_election_timeout_ticks();
        let in_contact = |voter: NodeId| {
            voter == own_id || leader.progress.get(&voter).is_some_and(|peer| peer.silent_ticks(self.now) < timeout)
        };
        let lost_quorum = self.options.check_quorum && !self.members.current().is_majority(in_contact);
        if mutant!("no_check_quorum", lost_quorum, false) {
            return self.step_down(StepDownReason::LostQuorum, None);
        }
        let stalled_after = self.options.disk_stall_ticks.max(2 * self.options.election_timeout_ticks);
        let stalled = self.unsynced.front().is_some_and(|(_, requested_at)| self.now - requested_at > stalled_after);
        let durable: Index = self.log.durable();
        let others_progress = self
            .members
            .current()
            .is_majority(|voter| leader.progress.get(&voter).is_some_and(|peer| peer.counted_match() > durable));
        if mutant!("lead_with_stalled_disk", stalled && others_progress, false) {
            self.is_disk_stalled = true;
            self.step_down(StepDownReason::DiskStalled, None);
        }
    }
}

fn count_granted(votes: &Votes) -> usize {
    votes.values().filter(|granted| **granted).count()
}
