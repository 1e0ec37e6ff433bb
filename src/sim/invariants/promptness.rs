//! Checks rules that only affect latency. A node that breaks one still gives correct results,
//! because a later heartbeat makes up for the omission.

use std::collections::BTreeMap;

use super::{ROUNDING_TICKS, Step, is_quorum};
use crate::raft::event::ProgressMode;
use crate::raft::message::AppendOutcome;
use crate::raft::{EventKind, Index, Message, NodeId, Role, Status, Term};
use crate::safety::{CheckResult, Property};

const RULE: Property = Property::Protocol;

#[derive(Default)]
pub(super) struct Promptness {
    /// For each follower, when the last `AppendEntries` was sent (in `NodeFacts::awake_us`) and the
    /// highest commit index sent in this term.
    sent: BTreeMap<NodeId, (u64, Index)>,
    /// The replies in the node's current campaign: whether each voter granted its vote.
    votes: BTreeMap<NodeId, bool>,
}

fn term_at(status: &Status, index: Index) -> Option<Term> {
    let run = status.terms.iter().rfind(|run| run.first <= index)?;
    (index <= status.last.index).then_some(run.term)
}

impl Promptness {
    /// Checks a node's response to one batch of inputs. `is_current` is false if the node's status
    /// was not refreshed, which happens after a tick without output.
    pub(super) fn check(&mut self, step: &Step<'_>, is_current: bool) -> CheckResult {
        if !step.leads_throughout() {
            self.sent.clear();
        }
        if !is_current {
            return Ok(());
        }
        check_reply(step)?;
        check_backtracking(step)?;
        self.check_election(step)?;
        if step.after.role == Role::Leader {
            check_commit(step)?;
            self.check_replication(step)?;
        }
        Ok(())
    }

    /// Checks that a campaign ends as soon as a majority has voted for the candidate, or a majority
    /// has refused.
    fn check_election(&mut self, step: &Step<'_>) -> CheckResult {
        if step.before.role != Role::Candidate || step.before.hard_state != step.after.hard_state {
            self.votes.clear();
            return Ok(());
        }
        let Some(reply) = step.only_message().filter(|reply| reply.term == step.term()) else { return Ok(()) };
        let Message::RequestVoteReply { granted } = reply.message else { return Ok(()) };
        self.votes.entry(reply.from).or_insert(granted);
        let is_decided = is_quorum(&step.after.configuration, |voter| self.votes.get(&voter) == Some(&granted));
        step.require(RULE, !is_decided || step.after.role != Role::Candidate, || {
            "is still a candidate, although a majority has given the same answer".to_owned()
        })
    }

    /// Checks that a leader sends heartbeats on time, and immediately sends new entries and commit
    /// indexes to a follower with nothing in flight.
    fn check_replication(&mut self, step: &Step<'_>) -> CheckResult {
        let facts = step.facts;
        let status = step.after;
        self.sent.retain(|id, _| status.peers.iter().any(|peer| peer.id == *id));
        for peer in &status.peers {
            let (sent_us, commit) = self.sent.entry(peer.id).or_insert((facts.awake_us, Index::ZERO));
            let silent = facts.ticks_since(*sent_us);
            step.require(RULE, silent <= 2 * facts.options.heartbeat_ticks + ROUNDING_TICKS, || {
                format!("has sent {} no heartbeat for {silent} ticks", peer.id)
            })?;
            for sent in step.sent().filter(|sent| sent.to == peer.id) {
                if let Message::AppendEntries(append) = &sent.message {
                    *sent_us = facts.awake_us;
                    *commit = append.commit.max(*commit);
                }
            }
            let is_idle = peer.mode == ProgressMode::Replicate && peer.in_flight_messages == 0;
            let is_up_to_date = peer.next_index > status.last.index && *commit >= status.commit;
            step.require(RULE, !is_idle || is_up_to_date, || {
                format!("has not sent its last entry and commit index to {}, which is idle", peer.id)
            })?;
        }
        Ok(())
    }
}

/// Checks that a leader commits an entry of its own term as soon as a majority has the entry.
fn check_commit(step: &Step<'_>) -> CheckResult {
    let status = step.after;
    let Some(leader_run) = status.terms.last().filter(|run| run.term == step.term()) else { return Ok(()) };
    let next = leader_run.first.max(status.commit.next());
    let has_majority = |status: &Status| {
        is_quorum(&step.after.configuration, |voter| match status.peers.iter().find(|peer| peer.id == voter) {
            Some(peer) => peer.counted && peer.match_index >= next,
            None => voter == status.id && status.durable >= next,
        })
    };
    let same_voters = status.configuration == step.before.configuration
        && status.peers.iter().map(|peer| peer.counted).eq(step.before.peers.iter().map(|peer| peer.counted));
    let is_due = step.facts.inputs.count == 1 && same_voters && has_majority(status) && !has_majority(step.before);
    step.require(RULE, !is_due, || format!("does not commit entry {next}, which a majority has acknowledged"))
}

/// Checks that a node with no unsynced writes answers every heartbeat immediately, even one from an
/// old term. If the heartbeat matches the node's log, the node must also advance its commit index.
fn check_reply(step: &Step<'_>) -> CheckResult {
    let Some(request) = step.only_message().filter(|request| request.term <= step.term()) else { return Ok(()) };
    let Message::AppendEntries(append) = &request.message else { return Ok(()) };
    let outcome = step.sent().find_map(|sent| match &sent.message {
        Message::AppendEntriesReply(reply) => Some(reply.outcome),
        _ => None,
    });
    let is_prompt = match outcome {
        None => !append.entries.is_empty() || !step.facts.unsynced.is_empty(),
        Some(AppendOutcome::Accepted { .. }) => step.after.commit >= append.commit.min(append.prev.index),
        // The rejection hint must be the last entry that can match the leader's log.
        Some(AppendOutcome::Rejected { hint, .. })
            if !step.after.quarantined && hint.index >= step.after.first_index =>
        {
            let next = term_at(step.after, hint.index.next()).filter(|_| hint.index < append.prev.index);
            hint.term <= append.prev.term && next.is_none_or(|term| term > append.prev.term)
        }
        Some(_) => true,
    };
    step.require(RULE, is_prompt, || format!("wastes a round trip by answering `{request}` with {outcome:?}"))
}

/// Checks that after a rejection, a leader skips every entry that the follower's hint rules out.
fn check_backtracking(step: &Step<'_>) -> CheckResult {
    let Some(Message::AppendEntriesReply(reply)) = step.only_message().map(|it| &it.message) else { return Ok(()) };
    let AppendOutcome::Rejected { hint, .. } = reply.outcome else { return Ok(()) };
    for event in step.events() {
        let EventKind::PeerRejected { peer, next } = event.kind else { continue };
        let probed = next.previous();
        let is_sent = step.sent().any(|sent| {
            sent.to == peer && matches!(&sent.message, Message::AppendEntries(append) if append.prev.index == probed)
        });
        let is_acknowledged = step.after.peers.iter().any(|it| it.id == peer && it.match_index >= probed);
        // Skip the term check if the probed index is committed. The leader can only probe entries
        // that it has in memory, and it may have evicted the committed ones.
        let can_match =
            probed <= hint.index && (probed <= step.before.commit || term_at(step.before, probed) <= Some(hint.term));
        step.require(RULE, !is_sent || is_acknowledged || can_match, || {
            format!("probes {peer} at {probed}, despite the hint {hint}")
        })?;
    }
    Ok(())
}
