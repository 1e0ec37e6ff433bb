//! The two things that happen only under the paper's rules, which have no pre-vote and no `CheckQuorum`.
//!
//! A node that is cut off campaigns alone, and its higher term deposes a working leader when it
//! returns. And a leader that receives no replies stays, for as long as its heartbeats arrive.

use super::evidence::Evidence;
use super::reasons::reason::Reason;
use crate::model::{ClusterHistory, ClusterView, ElectionRules, LoneCandidate, NodeView, Return};
use crate::raft::event::StepDownReason;
use crate::raft::{Cause, Event, EventKind, NodeId, Term};
use crate::util::time::ClusterTime;

const LONE_CANDIDATES_MAX: usize = 64;

/// Returns the nodes that have campaigned without reaching `leader`, while a majority follows it.
pub(crate) fn campaigning_alone(view: &ClusterView, leader: &NodeView) -> Vec<NodeId> {
    let follows =
        |id| !view.is_parted_by_rule(id, leader.id) && view.node(id).is_some_and(|node| node.term == leader.term);
    if view.rules != Some(ElectionRules::Paper) || !view.members.is_majority(follows) {
        return Vec::new();
    }
    let mut nodes = Vec::new();
    for node in &view.nodes {
        let is_running_voter = node.is_running() && view.members.is_voter(node.id);
        if is_running_voter && node.term > leader.term && view.is_cut_by_rule(node.id, leader.id) {
            nodes.push(node.id);
        }
    }
    nodes
}

/// Remembers the nodes that campaign alone.
pub(super) fn record_view(view: &ClusterView, past: &mut ClusterHistory) {
    let Some(leader) = view.leader() else { return };
    let Some(term) = leader.term else { return };
    let known = &mut past.lone_candidates;
    known.retain(|lone| lone.term == term || lone.returned.is_some());
    for node in campaigning_alone(view, leader) {
        if !known.iter().any(|lone| lone.node == node && lone.term == term) {
            known.push(LoneCandidate { node, leader: leader.id, term, returned: None });
        }
    }
    known.drain(..known.len().saturating_sub(LONE_CANDIDATES_MAX));
}

/// Records how the leadership of `node` has ended. `event` is its step-down or its restart.
pub(super) fn record_end_of_leadership(node: NodeId, event: &Event, at: ClusterTime, past: &mut ClusterHistory) {
    let deposer = deposed_by(past, node, event);
    past.lone_candidates.retain_mut(|lone| {
        if lone.leader == node && lone.returned.is_none() && Some(lone.node) == deposer {
            lone.returned = Some(Return { term: event.term, at });
        }
        lone.leader != node || lone.returned.is_some()
    });
}

/// If `event` says that the leader `node` has stepped down for a returning node, returns that one.
pub(crate) fn deposed_by(past: &ClusterHistory, node: NodeId, event: &Event) -> Option<NodeId> {
    let (EventKind::SteppedDown { why: StepDownReason::HigherTerm }, Cause::Message { from, .. }) =
        (&event.kind, &event.cause)
    else {
        return None;
    };
    let lone = past.lone_candidates.iter().rfind(|lone| lone.leader == node && lone.node == *from)?;
    // The history may already include this event.
    lone.returned.is_none_or(|returned| returned.term == event.term).then_some(lone.node)
}

/// Explains the end of the leadership in `term`, if a returning node caused it.
pub(crate) fn disruption(past: &ClusterHistory, term: Term) -> Option<Reason> {
    let lone = past.lone_candidates.iter().find(|lone| lone.term == term && lone.returned.is_some())?;
    Some(Reason::Disrupted { node: lone.node, leader: lone.leader, term: lone.returned?.term })
}

/// Returns the leader if it cannot commit, and only its heartbeats keep the others from replacing it.
pub(crate) fn irreplaceable_leader(view: &ClusterView) -> Option<NodeId> {
    let evidence = Evidence::of(view);
    let leader = evidence.leader()?;
    if view.rules != Some(ElectionRules::Paper) || evidence.could_commit() {
        return None;
    }
    let winners: Vec<_> = view.nodes.iter().map(|node| node.id).filter(|id| evidence.can_win(*id)).collect();
    if winners.is_empty() || winners.contains(&leader.id) {
        return None;
    }
    // A voter that misses the heartbeats campaigns. Its term then spreads to the nodes that it reaches.
    for node in view.nodes.iter().filter(|node| node.is_running() && node.id != leader.id) {
        let times_out = view.members.is_voter(node.id) && view.is_cut_by_rule(leader.id, node.id);
        let is_heard =
            winners.iter().chain([&leader.id]).any(|to| *to == node.id || !view.is_cut_by_rule(node.id, *to));
        if (times_out || node.term > leader.term) && is_heard {
            return None;
        }
    }
    Some(leader.id)
}
