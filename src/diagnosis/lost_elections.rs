//! Finds the elections that nobody wins (Raft paper §5.2), from the events of all nodes.
//!
//! A term is reported only when it cannot be won any more: a majority has moved on to later terms,
//! and no candidate has counted a majority or still can.

use std::collections::{BTreeMap, BTreeSet};

use crate::model::ClusterEventKind;
use crate::raft::{Configuration, Event, EventKind, NodeId, Term};

/// The most undecided terms that are remembered.
const TERMS_MAX: usize = 64;

#[derive(Debug, Default)]
struct Candidacy {
    /// The nodes that voted for the candidate, including itself.
    voters: BTreeSet<NodeId>,
    /// The number of votes that reached the candidate, including its own.
    counted: usize,
    /// Whether the candidate has moved to a later term without a restart.
    has_given_up: bool,
    has_restarted: bool,
}

/// Follows the votes of the terms that have no leader yet.
#[derive(Debug, Default)]
pub(crate) struct LostElections {
    /// The term of each node's latest event.
    terms: BTreeMap<NodeId, Term>,
    undecided: BTreeMap<Term, BTreeMap<NodeId, Candidacy>>,
    /// The terms that were won or reported.
    decided: BTreeSet<Term>,
}

impl LostElections {
    /// Records an event of `node`, and returns an event for each election that is now lost.
    pub(crate) fn record(&mut self, node: NodeId, event: &Event, members: &Configuration) -> Vec<ClusterEventKind> {
        let has_new_term = self.terms.insert(node, event.term) != Some(event.term);
        for (term, candidates) in &mut self.undecided {
            if let Some(candidacy) = candidates.get_mut(&node) {
                candidacy.has_restarted |= matches!(event.kind, EventKind::Started { .. });
                candidacy.has_given_up |= event.term > *term && !candidacy.has_restarted;
            }
        }
        if !self.decided.contains(&event.term) {
            self.count(node, event);
        }
        if has_new_term { self.take_lost(members) } else { Vec::new() }
    }

    fn count(&mut self, node: NodeId, event: &Event) {
        let candidate = match event.kind {
            EventKind::BecameCandidate | EventKind::VoteCounted { pre: false, .. } => node,
            EventKind::Voted { candidate } => candidate,
            EventKind::BecameLeader | EventKind::BecameFollower { leader: Some(_) } => return self.decide(event.term),
            _ => return,
        };
        let candidacy = self.undecided.entry(event.term).or_default().entry(candidate).or_default();
        candidacy.voters.extend([candidate, node]);
        let counted = if let EventKind::VoteCounted { have, .. } = event.kind { have } else { 1 };
        candidacy.counted = candidacy.counted.max(counted);
        if self.undecided.len() > TERMS_MAX {
            self.undecided.pop_first();
        }
    }

    fn decide(&mut self, term: Term) {
        self.undecided.remove(&term);
        self.decided.insert(term);
        if self.decided.len() > TERMS_MAX {
            self.decided.pop_first();
        }
    }

    fn take_lost(&mut self, members: &Configuration) -> Vec<ClusterEventKind> {
        let mut lost = Vec::new();
        for (term, candidates) in &self.undecided {
            let has_moved_on = |node: NodeId| self.terms.get(&node).is_some_and(|now| now > term);
            // A node that has not moved on may still cast its vote, unless it already has.
            let may_vote =
                |node: NodeId| !has_moved_on(node) && !candidates.values().any(|other| other.voters.contains(&node));
            let cannot_win = |candidacy: &Candidacy| {
                candidacy.has_given_up
                    || !members.is_majority(|node| candidacy.voters.contains(&node) || may_vote(node))
            };
            if members.is_majority(has_moved_on) && candidates.values().all(cannot_win) {
                let votes = candidates.iter().map(|(node, candidacy)| (*node, candidacy.counted)).collect();
                lost.push((*term, votes));
            }
        }
        let mut events = Vec::new();
        for (term, votes) in lost {
            self.decide(term);
            events.push(ClusterEventKind::LostElection { term, votes, needed: members.majority() });
        }
        events
    }
}
