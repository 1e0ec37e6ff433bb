//! Checks what a leader concludes from its followers' replies (paper §5.3, §8; thesis 6.2, 6.4,
//! 10.2.1).

use std::collections::{BTreeMap, VecDeque};

use super::{NodeFacts, ROUNDING_TICKS, Step, Turn, is_quorum};
use crate::raft::event::StepDownReason;
use crate::raft::message::{AppendOutcome, SnapshotOutcome};
use crate::raft::{Configuration, Entry, Envelope, EventKind, Index, Message, NodeId, Role, TICK_US, Term};
use crate::safety::{CheckResult, Property};

const RULE: Property = Property::Protocol;

/// The state of one follower, reconstructed from its replies to the leader.
#[derive(Debug, Default)]
pub(super) struct Follower {
    /// The highest index that the follower has acknowledged since it last started.
    acknowledged: Index,
    /// The follower's highest log index that the leader may count towards a commit while processing
    /// its current inputs.
    pub(super) counted: Index,
    pub(super) is_quarantined: bool,
    /// Whether the follower has reported that its state machine differs from the leader's.
    pub(super) disputes: bool,
    /// The newest heartbeat round that the follower has answered. `round_sent_us` is the leader's
    /// clock when it sent that round.
    pub(super) round: u64,
    round_sent_us: Option<u64>,
    /// The value of `NodeFacts::awake_us` at the follower's last reply.
    replied_us: Option<u64>,
    /// The `stream` number in the last `AppendEntries` that carried entries to this follower.
    /// `in_flight` holds the last index and size of each unacknowledged message with that number.
    stream: u64,
    in_flight: VecDeque<(Index, u64)>,
    /// The number of snapshot bytes that the follower has acknowledged.
    snapshot_bytes: u64,
}

/// The state needed to check a leader during one term.
pub(super) struct LeaderTerm {
    pub(super) term: Term,
    followers: BTreeMap<NodeId, Follower>,
    /// Recent heartbeat rounds, each with the leader's clock when it was sent.
    rounds: VecDeque<(u64, u64)>,
    /// The newest heartbeat round that is too old to support a lease.
    expired_round: u64,
    /// Whether the leader has sent `TimeoutNow` to another node, which ends its lease.
    has_yielded: bool,
    /// The time, in `NodeFacts::awake_us`, from which the leader is expected to hear from its
    /// followers. An election or a membership change resets this time.
    silence_from_us: u64,
    /// The value of `NodeFacts::awake_us` when the leader's newest configuration was committed.
    settled_us: u64,
}

impl LeaderTerm {
    pub(super) fn new(step: &Step<'_>, campaign_began_us: u64) -> Self {
        let awake_us = step.facts.awake_us;
        Self {
            term: step.term(),
            followers: BTreeMap::new(),
            rounds: VecDeque::new(),
            expired_round: 0,
            has_yielded: false,
            // Give the followers a grace period. Their first heartbeat replies may take as long to
            // arrive as their votes did.
            silence_from_us: awake_us + (awake_us - campaign_began_us) + step.facts.options.heartbeat_ticks * TICK_US,
            settled_us: awake_us,
        }
    }

    pub(super) fn follower(&self, id: NodeId) -> Option<&Follower> {
        self.followers.get(&id)
    }

    /// Returns the time, in `NodeFacts::awake_us`, from which a follower counts as silent.
    pub(super) fn silent_since_us(&self, id: NodeId) -> u64 {
        self.follower(id).and_then(|follower| follower.replied_us).unwrap_or(0).max(self.silence_from_us)
    }

    /// Returns the newest heartbeat round that the leader has sent.
    pub(super) fn round(&self) -> u64 {
        self.rounds.back().map_or(self.expired_round, |(round, _)| *round)
    }

    /// Returns whether a majority has answered a heartbeat round later than `round`.
    pub(super) fn is_confirmed_after(&self, step: &Step<'_>, round: u64) -> bool {
        let has_answered = |voter| voter == step.after.id || self.follower(voter).is_some_and(|it| it.round > round);
        step.configurations().any(|members| is_quorum(members, has_answered))
    }

    /// Returns whether the leader has a valid lease. A majority of `members` must still be bound by
    /// their promise not to vote, even if their clocks run at the maximum drift.
    pub(super) fn has_lease(&self, facts: &NodeFacts, members: &Configuration) -> bool {
        let options = &facts.options;
        let promised_us = (options.election_timeout_ticks - 1) * TICK_US;
        let lasts_us = promised_us * u64::from(1000 - options.clock_drift_permille.min(1000)) / 1000;
        let sent_us = |voter| self.follower(voter).and_then(|follower| follower.round_sent_us);
        let protects = |voter| voter == options.id || sent_us(voter).is_some_and(|us| facts.clock_us < us + lasts_us);
        options.leases && options.check_quorum && !self.has_yielded && is_quorum(members, protects)
    }

    pub(super) fn receive(&mut self, facts: &NodeFacts, envelope: &Envelope, has_restarted: bool) {
        let Some(follower) = self.followers.get_mut(&envelope.from) else { return };
        if has_restarted {
            follower.acknowledged = Index::ZERO;
            follower.disputes = false;
        }
        let (round, counted, acknowledged) = match &envelope.message {
            _ if envelope.term != self.term => return,
            Message::AppendEntriesReply(reply) => match reply.outcome {
                AppendOutcome::Accepted { match_index } | AppendOutcome::Disputed { match_index, .. } => {
                    follower.disputes = matches!(reply.outcome, AppendOutcome::Disputed { .. });
                    (reply.round, reply.counted, match_index)
                }
                AppendOutcome::Rejected { .. } | AppendOutcome::NotChecked => (reply.round, reply.counted, Index::ZERO),
            },
            Message::InstallSnapshotReply(reply) => match reply.outcome {
                SnapshotOutcome::Installed { match_index } => (reply.round, reply.counted, match_index),
                SnapshotOutcome::Continue { next_offset } => {
                    follower.snapshot_bytes = follower.snapshot_bytes.max(next_offset);
                    (reply.round, reply.counted, Index::ZERO)
                }
                SnapshotOutcome::Installing | SnapshotOutcome::Corrupt => (reply.round, reply.counted, Index::ZERO),
            },
            _ => return,
        };
        follower.replied_us = Some(facts.awake_us);
        follower.is_quarantined = !counted;
        follower.acknowledged = follower.acknowledged.max(acknowledged);
        if counted {
            follower.counted = follower.counted.max(follower.acknowledged);
        }
        follower.in_flight.retain(|(last, _)| *last > acknowledged);
        if round > follower.round {
            follower.round = round;
            follower.round_sent_us = self.rounds.iter().find(|(sent, _)| *sent == round).map(|(_, us)| *us);
        }
    }

    pub(super) fn check(&mut self, step: &Step<'_>, turn: &Turn<'_>) -> CheckResult {
        for sent in step.sent().filter(|sent| sent.term == step.term()) {
            self.check_sent(step, sent)?;
        }
        for event in step.events().filter(|event| event.term == self.term) {
            match event.kind {
                EventKind::Committed { index } => self.check_commit(step, index)?,
                EventKind::MembersChanged { .. } => {
                    self.silence_from_us = self.silence_from_us.max(step.facts.awake_us);
                }
                EventKind::SteppedDown { why } if !turn.is_excluded => self.check_step_down(step, why)?,
                _ => {}
            }
        }
        if step.after.role == Role::Leader {
            if turn.status.is_some() {
                self.check_followers(step)?;
            }
            self.check_may_still_lead(step)?;
            // A node reads its clock only when its Raft core receives an input. Without a tick or
            // message, `holds_lease` may be out of date, so don't check it.
            let is_fresh = step.facts.inputs.has_tick || !step.facts.inputs.messages.is_empty();
            step.require(
                Property::Confirmation,
                !(turn.holds_lease && is_fresh) || self.has_lease(step.facts, &step.after.configuration),
                || "holds a lease, but no majority has promised to protect it until now".to_owned(),
            )?;
            let rounds = self.round() - self.expired_round + 1;
            step.require(
                Property::Bounds,
                turn.status.is_none_or(|status| status.peers.is_empty()) || turn.held.lease_rounds as u64 <= rounds,
                || format!("keeps {} rounds of heartbeats for its lease, but needs {rounds}", turn.held.lease_rounds),
            )?;
        }
        for follower in self.followers.values_mut() {
            follower.counted = if follower.is_quarantined { Index::ZERO } else { follower.acknowledged };
        }
        Ok(())
    }

    fn record_round(&mut self, facts: &NodeFacts, round: u64) {
        if round > self.round() {
            let oldest_us = facts.clock_us.saturating_sub(facts.options.election_timeout_ticks * TICK_US);
            while let Some((expired, _)) = self.rounds.pop_front_if(|(_, sent_us)| *sent_us < oldest_us) {
                self.expired_round = expired;
            }
            self.rounds.push_back((round, facts.clock_us));
        }
    }

    /// Records a sent message, and checks that the data in flight fits the follower's window.
    fn check_sent(&mut self, step: &Step<'_>, sent: &Envelope) -> CheckResult {
        let options = &step.facts.options;
        match &sent.message {
            Message::TimeoutNow { .. } => self.has_yielded = true,
            Message::AppendEntries(append) => {
                self.record_round(step.facts, append.round);
                let follower = self.followers.entry(sent.to).or_default();
                let Some(last) = append.entries.last() else { return Ok(()) };
                if std::mem::replace(&mut follower.stream, append.stream) != append.stream {
                    follower.in_flight.clear();
                }
                // While probing a follower's log, the leader resends entries if the reply is lost.
                // Don't count them as in flight twice.
                follower.in_flight.retain(|(earlier, _)| *earlier <= append.prev.index);
                let messages = follower.in_flight.len();
                let bytes = follower.in_flight.iter().map(|it| it.1).sum::<u64>();
                if last.index > follower.acknowledged {
                    follower.in_flight.push_back((last.index, append.entries.iter().map(Entry::cost_bytes).sum()));
                }
                return step.require(
                    Property::Bounds,
                    messages < options.window_messages && bytes < options.window_bytes,
                    || format!("sends `{sent}` while {messages} messages with {bytes} bytes are not acknowledged"),
                );
            }
            Message::InstallSnapshot(piece) => {
                self.record_round(step.facts, piece.round);
                let follower = self.followers.entry(sent.to).or_default();
                if piece.offset == 0 && step.facts.inputs.count == 1 {
                    follower.snapshot_bytes = 0;
                }
                let ahead = piece.offset.saturating_sub(follower.snapshot_bytes);
                return step.require(Property::Bounds, ahead <= options.window_bytes, || {
                    format!("sends `{sent}` while {ahead} bytes are not acknowledged")
                });
            }
            _ => {}
        }
        Ok(())
    }

    fn check_commit(&self, step: &Step<'_>, index: Index) -> CheckResult {
        let has_entry = |voter| {
            let local = (voter == step.after.id).then(|| step.after.durable.max(step.before.durable));
            local.or_else(|| self.follower(voter).map(|follower| follower.counted)) >= Some(index)
        };
        let is_acknowledged = step.configurations().any(|members| is_quorum(members, has_entry));
        step.require(Property::CommitOnQuorum, is_acknowledged, || {
            format!("commits {index}, which no majority of voters has acknowledged")
        })
    }

    fn check_followers(&mut self, step: &Step<'_>) -> CheckResult {
        let members = &step.after.configuration;
        if members.index() > step.after.commit || step.before.commit < members.index() {
            self.settled_us = step.facts.awake_us;
        }
        let longest = step.facts.options.longest_election_timeout_ticks();
        for peer in &step.after.peers {
            let id = peer.id;
            let (acknowledged, is_quarantined) =
                self.follower(id).map_or((Index::ZERO, false), |it| (it.acknowledged, it.is_quarantined));
            step.require(Property::CommitOnQuorum, peer.match_index <= acknowledged, || {
                format!("counts the log of {id} up to {}, but it has acknowledged {acknowledged}", peer.match_index)
            })?;
            step.require(Property::CommitOnQuorum, !(peer.counted && is_quarantined), || {
                format!("counts the log of {id}, which is in quarantine")
            })?;
            let is_wanted = members.is_member(id) || step.facts.ticks_since(self.settled_us) < 2 * longest;
            step.require(Property::Bounds, is_wanted, || format!("still replicates to {id}, long after its removal"))?;
        }
        if step.after.peers.len() != step.before.peers.len() {
            self.followers.retain(|id, _| step.after.peers.iter().any(|peer| peer.id == *id));
        }
        Ok(())
    }

    /// Returns whether a majority of the voters has replied within the last `ticks`.
    fn is_in_contact(&self, step: &Step<'_>, ticks: u64) -> bool {
        let replied_us = |voter| self.follower(voter).and_then(|follower| follower.replied_us);
        let is_recent = |us| step.facts.ticks_since(us) < ticks;
        is_quorum(&step.after.configuration, |voter| voter == step.after.id || replied_us(voter).is_some_and(is_recent))
    }

    /// Checks that a leader steps down once it loses its quorum or is no longer a voter.
    fn check_may_still_lead(&self, step: &Step<'_>) -> CheckResult {
        let options = &step.facts.options;
        let members = &step.after.configuration;
        let max_ticks = options.longest_election_timeout_ticks() + 2 * ROUNDING_TICKS;
        let may_be_silent = !options.check_quorum || step.facts.ticks_since(self.silence_from_us) < max_ticks;
        step.require(RULE, may_be_silent || self.is_in_contact(step, max_ticks), || {
            format!("still leads, although no majority of voters has replied for {max_ticks} ticks")
        })?;
        step.require(RULE, members.is_voter(step.after.id) || members.index() > step.after.commit, || {
            "still leads, although it has committed a configuration in which it does not vote".to_owned()
        })
    }

    /// Checks that the reason a leader gives for stepping down is true.
    fn check_step_down(&self, step: &Step<'_>, why: StepDownReason) -> CheckResult {
        let facts = step.facts;
        let members = &step.after.configuration;
        let is_justified = match why {
            StepDownReason::LostQuorum => {
                let min_ticks = facts.options.longest_election_timeout_ticks().saturating_sub(ROUNDING_TICKS);
                !self.is_in_contact(step, min_ticks) || facts.inputs.count > 1
            }
            StepDownReason::DiskStalled => {
                let waited = facts.unsynced.front().map_or(0, |(_, requested_us)| facts.ticks_since(*requested_us));
                waited + 2 * ROUNDING_TICKS >= facts.options.disk_stall_ticks
            }
            StepDownReason::NotAVoter => !members.is_voter(step.after.id) && members.index() <= step.after.commit,
            StepDownReason::HigherTerm | StepDownReason::LeaderExists | StepDownReason::HandedOver => true,
        };
        step.require(RULE, is_justified, || format!("steps down for a reason that does not hold: {why:?}"))
    }
}
