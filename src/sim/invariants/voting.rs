//! Checks when a node may vote, campaign or change its term (paper §5.1, §5.2, §5.4.1; thesis
//! 4.2.3, 6.4.1, 9.6).

use std::collections::BTreeSet;

use super::{NodeFacts, ROUNDING_TICKS, Step, Turn, is_quorum, knows_removed};
use crate::raft::event::VoteRefusal;
use crate::raft::{Cause, Envelope, Event, EventKind, Message, MessageKind, NodeId, Role, Status, TICK_US, Term};
use crate::safety::{CheckResult, Property};

const RULE: Property = Property::Protocol;

/// For this long after it starts, a node may still be bound by an earlier promise not to vote.
const STARTUP_GRACE_US: u64 = 1_000_000;

/// A follower's promise to support no other candidate for one election timeout. Every message from
/// the leader renews the promise.
#[derive(Clone, Copy, Debug)]
pub(in crate::sim) struct VotingPromise {
    leader: NodeId,
    /// The time at which the promise expires, on the node's clock.
    until_us: u64,
    /// Whether a leader's lease may rely on the promise, in which case it must survive a restart.
    is_for_lease: bool,
}

/// The state needed to check a node's behavior in elections.
pub(super) struct Voting {
    promise: Option<VotingPromise>,
    /// The value of `NodeFacts::awake_us` when the node last had a reason to reset its election
    /// timer.
    timer_from_us: u64,
    /// The value of `NodeFacts::awake_us` when the node last received a message from a leader.
    leader_seen_us: u64,
    campaign_began_us: u64,
    /// The term in which the node last heard from its leader, and the time since which nothing has
    /// kept it from starting an election. The time is a value of `NodeFacts::awake_us`.
    idle: Option<(Term, u64)>,
    /// Whether the node is a voter in its committed or its newest configuration.
    may_lead: bool,
    /// The pre-votes granted to this node, as pairs of term and voter.
    pre_votes: BTreeSet<(Term, NodeId)>,
    /// The term of the election that the node starts for a leadership transfer, on receiving
    /// `TimeoutNow`.
    by_transfer: Option<Term>,
    is_quarantined: bool,
    /// Whether the node found out while running that its log may have lost entries. It then does
    /// not know how long its log was, so it must not vote.
    may_not_vote: bool,
    is_installing: bool,
    is_removed: bool,
}

const fn is_from_leader(message: &Message) -> bool {
    matches!(message, Message::AppendEntries(_) | Message::InstallSnapshot(_))
}

const fn is_caused_by(event: &Event, wanted: MessageKind) -> bool {
    matches!(event.cause, Cause::Message { kind, .. } if kind as u8 == wanted as u8)
}

impl Voting {
    pub(super) fn new(status: &Status, promise: Option<VotingPromise>) -> Self {
        Self {
            // A node sends no reply until its term is durable. So a node that restarts in term 0
            // has never replied to a leader, and has made no promise not to vote.
            promise: promise.filter(|_| status.hard_state.current_term > Term::ZERO),
            timer_from_us: 0,
            leader_seen_us: 0,
            campaign_began_us: 0,
            idle: None,
            may_lead: false,
            pre_votes: BTreeSet::new(),
            by_transfer: None,
            is_quarantined: status.quarantined,
            may_not_vote: false,
            is_installing: false,
            is_removed: false,
        }
    }

    pub(super) fn lasting_promise(&self) -> Option<VotingPromise> {
        self.promise.filter(|promise| promise.is_for_lease)
    }

    /// Returns the value of `NodeFacts::awake_us` when the node last became a candidate.
    pub(super) const fn campaign_began_us(&self) -> u64 {
        self.campaign_began_us
    }

    pub(super) fn receive(&mut self, facts: &NodeFacts, envelope: &Envelope) {
        if let Message::PreVoteReply { campaign_term, granted: true } = envelope.message {
            self.pre_votes.insert((campaign_term, envelope.from));
        }
        if is_from_leader(&envelope.message) && envelope.term >= facts.before.hard_state.current_term {
            self.leader_seen_us = facts.awake_us;
            // A message from a new leader proves that the previous leader's lease has ended.
            self.promise.take_if(|promise| promise.leader != envelope.from);
        }
    }

    pub(super) fn check(&mut self, step: &Step<'_>, turn: &Turn<'_>) -> CheckResult {
        self.check_term(step)?;
        for event in step.events() {
            self.check_event(step, event)?;
        }
        for sent in step.sent() {
            let by_transfer = match sent.message {
                Message::RequestVote { .. } => false,
                Message::TransferVote { .. } => true,
                _ => continue,
            };
            step.require(RULE, by_transfer == (self.by_transfer == Some(sent.term)), || {
                format!("sends `{sent}`, which is the wrong kind of request for this campaign")
            })?;
        }
        self.renew_promise(step);
        if step.term() > step.before.hard_state.current_term {
            self.pre_votes.retain(|(term, _)| *term > step.term());
        }
        if turn.status.is_some() {
            self.may_lead = turn.may_lead;
        }
        self.check_idle(step)
    }

    /// Checks that an eligible follower campaigns when its leader has been silent for too long.
    fn check_idle(&mut self, step: &Step<'_>) -> CheckResult {
        let facts = step.facts;
        let is_same = |(term, _): &(Term, u64)| *term == step.term() && step.after.leader.is_some();
        self.idle = self.idle.filter(is_same).filter(|_| step.open_dispute().is_none());
        let Some((_, since_us)) = &mut self.idle else { return Ok(()) };
        let is_able = !(self.is_quarantined || self.is_installing || self.is_removed) && facts.unsynced.is_empty();
        // Granting a vote resets the election timer, even if the same vote was granted before.
        let is_vote_request =
            |it: &Envelope| matches!(it.message, Message::RequestVote { .. } | Message::TransferVote { .. });
        if !(is_able && self.may_lead)
            || facts.inputs.messages.iter().any(is_vote_request)
            || facts.awake_us < STARTUP_GRACE_US
        {
            *since_us = facts.awake_us;
        }
        let waited = facts.ticks_since(*since_us);
        step.require(RULE, waited <= facts.options.longest_election_timeout_ticks() + 3 * ROUNDING_TICKS, || {
            format!("has had no message from its leader for {waited} ticks, and does not campaign")
        })
    }

    /// Renews the node's promise not to vote if its current inputs include a message from its
    /// leader.
    fn renew_promise(&mut self, step: &Step<'_>) {
        let NodeFacts { options, clock_us, inputs, .. } = step.facts;
        let Some(leader) = step.after.leader else { return };
        let is_from_current_leader =
            |it: &Envelope| is_from_leader(&it.message) && (it.from, it.term) == (leader, step.term());
        if !inputs.messages.iter().any(is_from_current_leader) {
            return;
        }
        self.timer_from_us = self.leader_seen_us;
        self.idle = step.facts.disputed_in.is_none().then_some((step.term(), step.facts.awake_us));
        if options.check_quorum {
            // Without leases, the next tick may also count the duration of a pause that ended
            // before this message arrived. The election timer can then fire earlier.
            let early_ticks = if options.leases { 2 } else { 2 + options.heartbeat_ticks };
            let until_us = clock_us + options.election_timeout_ticks.saturating_sub(early_ticks) * TICK_US;
            let promise = VotingPromise { leader, until_us, is_for_lease: options.leases };
            self.promise = Some(self.promise.filter(|earlier| earlier.until_us > until_us).unwrap_or(promise));
        }
    }

    /// Returns the leader that this node has promised to support, if that promise forbids a vote
    /// for `candidate`.
    fn protected_leader(&self, step: &Step<'_>, candidate: NodeId) -> Option<NodeId> {
        let leads = step.before.role == Role::Leader && step.only_message().is_some();
        if leads && step.facts.options.check_quorum {
            return Some(step.before.id);
        }
        let holds = |promise: &VotingPromise| step.facts.clock_us < promise.until_us && promise.leader != candidate;
        self.promise.filter(holds).map(|promise| promise.leader)
    }

    /// Checks that a message raises the node's term if and only if the protocol requires it.
    fn check_term(&self, step: &Step<'_>) -> CheckResult {
        let Some(message) = step.only_message() else { return Ok(()) };
        let before = step.before.hard_state.current_term;
        let must_stay = knows_removed(step.before, message.from)
            || match message.message {
                Message::PreVote { .. } | Message::PreVoteReply { granted: true, .. } => true,
                Message::PreVoteReply { .. } | Message::RequestVoteReply { .. } => step.before.leader.is_some(),
                Message::RequestVote { .. } => self.protected_leader(step, message.from).is_some(),
                _ => false,
            };
        // A rejected pre-vote may raise the term even if its sender was removed from the cluster.
        // The Raft core handles that reply before it checks the sender's membership.
        let is_exempt = matches!(message.message, Message::PreVoteReply { .. }) && step.before.leader.is_none();
        let campaigns = step.events().any(|event| event.kind == EventKind::BecameCandidate);
        if must_stay {
            return step.require(RULE, step.term() == before || campaigns || is_exempt, || {
                format!("leaves term {before} because of `{message}`")
            });
        }
        let may_stay = matches!(message.message, Message::RequestVote { .. } | Message::Removed { .. });
        step.require(RULE, may_stay || step.term() >= message.term, || {
            format!("stays in term {before} after `{message}`")
        })
    }

    fn check_event(&mut self, step: &Step<'_>, event: &Event) -> CheckResult {
        match event.kind {
            EventKind::Quarantined => {
                self.may_not_vote = event.cause != Cause::Boot;
                self.is_quarantined = true;
            }
            EventKind::QuarantineLeft => (self.is_quarantined, self.may_not_vote) = (false, false),
            EventKind::SnapshotReceived { .. } => self.is_installing = true,
            EventKind::SnapshotInstalled { .. } => self.is_installing = false,
            EventKind::Removed { .. } => self.is_removed = true,
            EventKind::ElectionTimeout { .. } => return self.check_timeout(step),
            EventKind::BecameCandidate => return self.check_campaign(step, event),
            EventKind::PreVoteGranted { candidate } => return self.check_vote(step, event, candidate),
            EventKind::Voted { candidate } => {
                // Granting a vote resets the election timer. A tick in the same batch may have come
                // after the vote, so allow for that tick to count towards the new timeout.
                let tick_us = step.facts.options.heartbeat_ticks * TICK_US * u64::from(step.facts.inputs.has_tick);
                self.timer_from_us = step.facts.awake_us.saturating_sub(tick_us);
                return self.check_vote(step, event, candidate);
            }
            EventKind::VoteRefused { why: VoteRefusal::AlreadyVoted(voted), candidate, .. } => {
                return step.require(RULE, voted != candidate, || format!("refuses {candidate}, which has its vote"));
            }
            EventKind::VoteRefused { why: VoteRefusal::HearsLeader(leader), candidate, pre: true } => {
                let silent = step.facts.ticks_since(self.leader_seen_us);
                let is_recent = silent < step.facts.options.election_timeout_ticks + 3 * ROUNDING_TICKS;
                return step.require(RULE, leader == step.after.id || (is_recent && leader != candidate), || {
                    format!("refuses {candidate} to protect {leader}, which has been silent for {silent} ticks")
                });
            }
            EventKind::VoteRefused { why: VoteRefusal::LogBehind, .. } => {
                return step.require(RULE, is_candidate_behind(step) != Some(false), || {
                    format!("refuses a candidate whose log is as recent as its own, {}", step.before.last)
                });
            }
            _ => {}
        }
        Ok(())
    }

    fn check_vote(&self, step: &Step<'_>, event: &Event, candidate: NodeId) -> CheckResult {
        let supports = |reason: &str| format!("supports {candidate}, although {reason}");
        let protected_leader =
            self.protected_leader(step, candidate).filter(|_| !is_caused_by(event, MessageKind::TransferVote));
        if let Some(leader) = protected_leader {
            return step.require(Property::Confirmation, false, || supports(&format!("it must protect {leader}")));
        }
        step.require(RULE, !self.may_not_vote, || supports("it is in quarantine"))?;
        step.require(RULE, is_candidate_behind(step) != Some(true), || supports("that node's log is behind"))?;
        let Some(request) = step.only_message() else { return Ok(()) };
        step.require(RULE, !knows_removed(step.before, candidate), || supports("that node was removed"))?;
        let is_old = is_caused_by(event, MessageKind::PreVote) && request.term <= event.term;
        step.require(RULE, !is_old, || supports("that term has begun already"))
    }

    fn check_timeout(&mut self, step: &Step<'_>) -> CheckResult {
        let options = &step.facts.options;
        let waited = step.facts.ticks_since(std::mem::replace(&mut self.timer_from_us, step.facts.awake_us));
        let delay = if step.disputes_throughout() { options.longest_election_timeout_ticks() } else { 0 };
        let min_ticks = options.election_timeout_ticks + delay;
        step.require(RULE, waited + ROUNDING_TICKS >= min_ticks, || {
            format!("starts an election after {waited} ticks of silence, but must wait for {min_ticks}")
        })?;
        if step.facts.inputs.count == 1 {
            self.pre_votes.clear();
        }
        self.check_eligible(step)
    }

    fn check_eligible(&self, step: &Step<'_>) -> CheckResult {
        let is_no_voter = |status: &Status| {
            status.configuration.index() <= status.commit && !status.configuration.is_voter(status.id)
        };
        let obstacles = [
            (self.is_quarantined, "it is in quarantine"),
            (self.is_installing, "it is installing a snapshot"),
            (self.is_removed, "it was removed"),
            (step.facts.inputs.count == 1 && is_no_voter(step.before), "it is not a voter"),
        ];
        obstacles
            .iter()
            .try_for_each(|(holds, reason)| step.require(RULE, !holds, || format!("campaigns, although {reason}")))
    }

    fn check_campaign(&mut self, step: &Step<'_>, event: &Event) -> CheckResult {
        self.campaign_began_us = step.facts.awake_us;
        let id = step.after.id;
        if is_caused_by(event, MessageKind::TimeoutNow) {
            self.by_transfer = Some(event.term);
            self.check_eligible(step)?;
            let Some(order @ Envelope { message: Message::TimeoutNow { last }, .. }) = step.only_message() else {
                return Ok(());
            };
            let before = step.before;
            let is_ready = (before.leader, before.hard_state.current_term) == (Some(order.from), order.term)
                && (before.last, before.durable) == (*last, last.index)
                && before.configuration.is_voter(id)
                && step.facts.disputed_in.is_none();
            return step.require(RULE, is_ready, || format!("follows `{order}`, but is not ready to lead"));
        }
        // By the time its pre-vote succeeds, the node may be following a leader again. It must not
        // start an election then.
        if let Some(leader) = self.protected_leader(step, id) {
            return step.require(Property::Confirmation, false, || format!("campaigns, but must protect {leader}"));
        }
        let agrees = |voter| voter == id || self.pre_votes.contains(&(event.term, voter));
        let has_pre_vote_quorum = step.configurations().any(|members| is_quorum(members, agrees));
        step.require(RULE, has_pre_vote_quorum || !step.facts.options.pre_vote, || {
            format!("campaigns in term {} without a majority of pre-votes", event.term)
        })
    }
}

/// Returns whether the candidate's log is behind this node's. Returns `Some` only if a vote request
/// was the only input in the batch.
fn is_candidate_behind(step: &Step<'_>) -> Option<bool> {
    let (Message::PreVote { last } | Message::RequestVote { last } | Message::TransferVote { last }) =
        step.only_message()?.message
    else {
        return None;
    };
    let local = step.before.last;
    Some(last.term < local.term || (last.term == local.term && last.index < local.index))
}
