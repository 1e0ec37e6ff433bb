//! Leader election (paper §5.2, §5.4.1), PreVote (thesis 9.6), CheckQuorum and stickiness (thesis 6.2, 4.2.3).
//!
//! A node that has lost contact with its leader first asks whether it could win. It raises its term only when a
//! majority says yes. A voter answers a pre-vote without changing its own state. A node that has contact with a leader
//! refuses candidates, so a node that was cut off cannot depose a working leader.
//!
//! Kept true: one vote per term, durable before it is sent or counted; a vote goes only to a candidate whose log is at
//! least as up to date.
//! Not here: what a new leader sends (`replication.rs`).

use std::collections::BTreeMap;

use super::event::{EventKind, IgnoreReason, StepDownReason, VoteRefusal};
use super::message::{Envelope, Message};
use super::types::{Index, LogPosition, NodeId, Term, Ticks};
use super::{Leader, Progress, Raft, RoleState, lease, read};
use crate::util::mutants::mutant;

/// An election or a pre-vote, as its candidate sees it: the first answer of each voter.
pub(super) type Votes = BTreeMap<NodeId, bool>;

/// How long this node's campaigns take: slow disks and long round trips show here.
#[derive(Clone, Debug, Default)]
pub(super) struct CampaignTimes {
    /// When it first asked for pre-votes, or, without PreVote, raised its term.
    began_at: Ticks,
    /// When its own vote became durable, and its requests for votes left.
    voted_at: Ticks,
    /// Ticks between the two.
    took_ticks: Ticks,
    /// When voters were asked last.
    asked_at: Ticks,
    /// The leader told this node to campaign.
    by_transfer: bool,
}

impl Raft {
    /// Restarts the election timer with a random timeout from the shortest to the longest (§5.2).
    pub(super) fn reset_election_timer(&mut self) {
        self.timer_reset_at = self.now;
        let (shortest, longest) = (self.options.election_timeout_ticks, self.longest_timeout());
        self.election_timeout =
            mutant!("equal_election_timeouts", shortest + self.rng.below(longest - shortest + 1), shortest);
        self.election_timeout += self.campaign_delay();
    }

    /// Each term without a leader widens the range of timeouts, at once to several times what a campaign takes here.
    /// Otherwise, where answers or disks are slow, the nodes would campaign against each other for ever.
    fn longest_timeout(&self) -> Ticks {
        let longest = self.options.longest_election_timeout_after(self.terms_without_leader);
        if self.terms_without_leader == 0 {
            return longest;
        }
        let measured = self.options.election_timeout_ticks + 4 * self.campaign.took_ticks;
        longest.max(measured.min(self.options.longest_election_timeout_after(u32::MAX)))
    }

    pub(super) fn election_elapsed(&self) -> u64 {
        self.now - self.timer_reset_at
    }

    /// Why this node protects a leader from `candidate`: it leads, or it has heard another leader within the shortest
    /// election timeout, or may have before its start. A lease relies on that, whatever terms were seen since.
    pub(super) fn protects_leader_from(&self, candidate: NodeId) -> Option<VoteRefusal> {
        if !mutant!("support_candidate_despite_leader", self.options.check_quorum, false) {
            return None;
        }
        if mutant!("leader_supports_candidate", self.is_leader(), false) {
            return Some(VoteRefusal::HearsLeader(self.options.id));
        }
        if mutant!("restart_forgets_lease", self.now < self.votes_from, false) {
            return Some(VoteRefusal::JustStarted);
        }
        let (leader, heard_at) = self.heard_leader?;
        let is_recent = self.now - heard_at < self.options.election_timeout_ticks;
        (is_recent && leader != candidate).then_some(VoteRefusal::HearsLeader(leader))
    }

    pub(super) fn tick_election(&mut self) {
        if self.election_elapsed() < self.election_timeout {
            return self.ask_again();
        }
        let waited_ticks = self.election_elapsed();
        // Its vote for itself would break an earlier promise too. The tick that `votes_from` adds is spent on the pre-vote.
        let can_campaign = self.can_campaign() && self.now + 1 >= self.votes_from;
        self.reset_election_timer();
        if mutant!("removal_ignored_in_quarantine", self.quarantine.is_on(), false) {
            self.ask_whether_removed();
        }
        if !can_campaign {
            return;
        }
        if mutant!("learner_campaigns", !self.members.may_lead(self.options.id, self.commit), false) {
            return self.ask_whether_removed();
        }
        self.emit(EventKind::ElectionTimeout { waited_ticks });
        // A pre-candidate only asks again.
        if !matches!(self.role, RoleState::PreCandidate(_)) {
            self.campaign.began_at = self.now;
        }
        if self.options.pre_vote { self.start_pre_vote() } else { self.campaign(false) }
    }

    /// Asks the voters again that have not answered for a shortest election timeout: a message may have been lost (§5.5). Without
    /// this, an election that takes every node that runs would fail with each lost message.
    fn ask_again(&mut self) {
        if self.now - self.campaign.asked_at < self.options.election_timeout_ticks {
            return;
        }
        let last = self.log.last();
        let silent =
            |votes: &Votes| self.other_voters().into_iter().filter(|voter| !votes.contains_key(voter)).collect();
        let silent: Vec<NodeId> = match (&self.role, &self.votes) {
            (RoleState::PreCandidate(votes), _) => silent(votes),
            // Its requests leave when its own vote is durable.
            (RoleState::Candidate, Some(votes)) if votes.contains_key(&self.options.id) => silent(votes),
            _ => return,
        };
        self.campaign.asked_at = self.now;
        let is_pre = matches!(self.role, RoleState::PreCandidate(_));
        for voter in silent {
            if is_pre {
                self.send_after(voter, self.hard_state.current_term.next(), Message::PreVote { last }, None);
            } else if self.campaign.by_transfer {
                self.send(voter, Message::TransferVote { last });
            } else {
                self.send(voter, Message::RequestVote { last });
            }
        }
    }

    /// Whether this node may stand for election, and could store a new term.
    pub(super) fn can_campaign(&self) -> bool {
        // While the disk has not completed a write for that long, it would not store a new term either.
        let disk_stuck =
            self.unsynced.front().is_some_and(|(_, asked_at)| self.now - asked_at >= self.election_timeout);
        !self.quarantine.is_on()
            && self.installing.is_none()
            && !self.wait_for_disk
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
        self.campaign.asked_at = self.now;
        let last = self.log.last();
        for voter in self.other_voters() {
            self.send_after(voter, term, Message::PreVote { last }, None);
        }
        self.decide_pre_vote();
    }

    /// Raises the term, votes for itself and requests votes. The requests leave when the vote is durable (§5.2).
    /// `by_transfer`: the leader has told this node to.
    pub(super) fn campaign(&mut self, by_transfer: bool) {
        if by_transfer {
            self.campaign.began_at = self.now;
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
        // The vote's write comes after all earlier writes, so `last` is durable too when the message leaves.
        let last = self.log.last();
        for voter in self.other_voters() {
            self.send(voter, if by_transfer { Message::TransferVote { last } } else { Message::RequestVote { last } });
        }
    }

    fn other_voters(&self) -> Vec<NodeId> {
        let configuration = self.members.current();
        self.peers.iter().copied().filter(|peer| configuration.is_voter(*peer)).collect()
    }

    /// Whether this node has voted in this term and its vote is not durable yet.
    fn is_vote_pending(&self) -> bool {
        self.hard_state.voted_for.is_some() && self.promise().is_some()
    }

    /// This node's vote is durable and leaves now, so the election begins now for this node.
    pub(super) fn on_vote_durable(&mut self) {
        if self.leader.is_some() {
            return;
        }
        if self.votes.is_some() {
            (self.campaign.voted_at, self.campaign.asked_at) = (self.now, self.now);
            self.campaign.took_ticks = self.now - self.campaign.began_at;
        }
        self.reset_election_timer();
        if let Some(votes) = &mut self.votes {
            votes.insert(self.options.id, true);
            self.decide_election();
        }
    }

    /// Why this node would refuse its vote to a candidate whose log ends there; `None` if it would grant it.
    fn refusal_for(&self, last: LogPosition) -> Option<VoteRefusal> {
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
            self.protects_leader_from(candidate).or_else(|| self.refusal_for(last))
        };
        let granted = refusal.is_none();
        match refusal {
            None => self.emit(EventKind::PreVoteGranted { candidate }),
            Some(why) => self.emit(EventKind::VoteRefused { candidate, pre: true, why }),
        }
        let (term, after) =
            if granted { (campaign_term, None) } else { (self.hard_state.current_term, self.promise()) };
        self.send_after(candidate, term, Message::PreVoteReply { campaign_term, granted }, after);
    }

    pub(super) fn on_pre_vote_reply(&mut self, envelope: &Envelope, campaign_term: Term, granted: bool) {
        // A refusal has the voter's own term, so that a node in a lower term can catch up (T-17). One that comes late must
        // not part this node from the leader that it has by now.
        let is_news = !granted
            && envelope.term > self.hard_state.current_term
            && mutant!("late_pre_vote_drops_leader", self.leader.is_none(), true);
        if mutant!("ignore_term_in_pre_vote", is_news, false) {
            self.adopt_term(envelope.term);
            return self.step_down(StepDownReason::HigherTerm, None);
        }
        match &mut self.role {
            RoleState::PreCandidate(votes) if self.hard_state.current_term.next() == campaign_term => {
                votes.entry(envelope.from).or_insert(granted);
                let have = granted_in(votes);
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
            (Some(_) | None, Some(_) | None) => self.refusal_for(last),
        };
        if let Some(why) = refusal {
            self.emit(EventKind::VoteRefused { candidate, pre: false, why });
            return self.send(candidate, Message::RequestVoteReply { granted: false });
        }
        if self.hard_state.voted_for.is_none() {
            self.hard_state.voted_for = Some(candidate);
            self.hard_state_changed = true;
            self.emit(EventKind::Voted { candidate });
        }
        self.reset_election_timer();
        let after = mutant!("vote_before_sync", self.promise(), None);
        self.send_after(candidate, self.hard_state.current_term, Message::RequestVoteReply { granted: true }, after);
    }

    /// A vote of the current term counts until a leader is known, even if this node asks for pre-votes again by now.
    pub(super) fn on_request_vote_reply(&mut self, envelope: &Envelope, granted: bool) {
        let Some(votes) = &mut self.votes else { return self.ignore(envelope, IgnoreReason::LateAnswer) };
        votes.entry(envelope.from).or_insert(granted);
        let have = granted_in(votes);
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
            granted_in(votes) >= self.members.current().majority()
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
            granted_in(votes) >= self.members.current().majority()
        ) {
            self.become_leader();
        } else if self.is_candidate() && self.members.current().is_majority(|voter| votes.get(&voter) == Some(&false)) {
            // Another candidate may win; the timer keeps running.
            self.become_follower(None);
        }
    }

    pub(super) fn become_leader(&mut self) {
        let next_index = self.log.last().index.next();
        // CheckQuorum gives the first answers as much time as the votes took, however long a round trip is.
        let most = self.options.longest_election_timeout_after(u32::MAX);
        let first_answers_at = self.now + (self.now - self.campaign.voted_at).min(most);
        let progress = self
            .peers()
            .iter()
            .map(|&peer| {
                let epoch = self.epochs.get(&peer).copied().unwrap_or_default();
                (peer, Progress::new(epoch, next_index, first_answers_at, &self.limits))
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
            // At once: its answer waits for no disk, and then entries need not wait for that to the no-op.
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

    /// Steps down if no majority has answered within the longest election timeout, or if this node's disk is stalled while a
    /// majority of the others makes progress.
    pub(super) fn check_quorum(&mut self) {
        let RoleState::Leader(leader) = &self.role else { return };
        let me = self.options.id;
        let timeout = self.options.longest_election_timeout_ticks();
        let in_contact = |voter: NodeId| {
            voter == me || leader.progress.get(&voter).is_some_and(|peer| peer.silent_ticks(self.now) < timeout)
        };
        let lost_quorum = self.options.check_quorum && !self.members.current().is_majority(in_contact);
        if mutant!("no_check_quorum", lost_quorum, false) {
            return self.step_down(StepDownReason::LostQuorum, None);
        }
        let stalled_after = self.options.disk_stall_ticks.max(2 * self.options.election_timeout_ticks);
        let stalled = self.unsynced.front().is_some_and(|(_, asked_at)| self.now - asked_at > stalled_after);
        let durable: Index = self.log.durable();
        let others_go_on = self
            .members
            .current()
            .is_majority(|voter| leader.progress.get(&voter).is_some_and(|peer| peer.counted_match() > durable));
        if mutant!("lead_with_stalled_disk", stalled && others_go_on, false) {
            self.wait_for_disk = true;
            self.step_down(StepDownReason::DiskStalled, None);
        }
    }
}

fn granted_in(votes: &Votes) -> usize {
    votes.values().filter(|granted| **granted).count()
}
