//! What really happened during a walk, from the nodes' own reports and events.

use std::collections::{BTreeMap, BTreeSet};

use super::claims::reaches_majority;
use crate::model::{ClusterView, EntryContent};
use crate::raft::{Cause, Event, EventKind, Index, NodeId, Term};

/// Something that the screen said, which only the end of the walk can confirm.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Promise {
    /// The entry of this term at this index is never committed.
    Lost(Index, Term),
    /// A node that has applied this index has this value of `city`.
    City(Index, Option<String>),
}

#[derive(Default)]
pub(super) struct Truth {
    /// Every entry that a node has reported, by index and term.
    entries: BTreeMap<(Index, Term), EntryContent>,
    /// The term of each entry that a node has committed.
    pub(super) committed: BTreeMap<Index, Term>,
    pub(super) leaders: BTreeMap<Term, NodeId>,
    pub(super) candidates: BTreeSet<(Term, NodeId)>,
    /// The terms in which a candidate has crashed. It may have won, without any event that says so.
    pub(super) undecidable: BTreeSet<Term>,
    /// Whose message made a node step down, by that node and its new term.
    pub(super) step_downs: BTreeMap<(NodeId, Term), NodeId>,
    /// The number of campaigns since a majority last followed a leader.
    pub(super) campaigns_without_leader: u64,
    pub(super) promises: BTreeSet<Promise>,
}

/// The last report of a crashed node still names a leader.
fn follows(view: &ClusterView, id: NodeId, leader: NodeId) -> bool {
    view.node(id).is_some_and(|node| node.is_running() && node.leader == Some(leader))
}

impl Truth {
    pub(super) fn record_view(&mut self, view: &ClusterView) {
        if let Some(leader) = view.leader()
            && reaches_majority(view, leader)
            && view.members.is_majority(|id| follows(view, id, leader.id))
        {
            self.campaigns_without_leader = 0;
        }
        for node in &view.nodes {
            let Some(status) = node.status() else { continue };
            for entry in node.tail.iter() {
                let position = entry.position;
                self.entries.insert((position.index, position.term), entry.content.clone());
                if position.index <= status.commit {
                    let before = self.committed.insert(position.index, position.term);
                    assert!(before.is_none_or(|term| term == position.term), "{position:?} replaces {before:?}");
                }
            }
        }
    }

    pub(super) fn record_event(&mut self, node: NodeId, event: &Event) {
        match event.kind {
            EventKind::BecameLeader => drop(self.leaders.insert(event.term, node)),
            EventKind::BecameCandidate => {
                self.candidates.insert((event.term, node));
                self.campaigns_without_leader += 1;
            }
            EventKind::SteppedDown { .. } if let Cause::Message { from, .. } = event.cause => {
                self.step_downs.entry((node, event.term)).or_insert(from);
            }
            EventKind::Started { .. } => {
                let is_open = |(term, id): &&(Term, NodeId)| *id == node && *term >= event.term;
                self.undecidable.extend(self.candidates.iter().filter(is_open).map(|(term, _)| *term));
            }
            _ => {}
        }
    }

    /// Returns the text of a command, such as `SET city Oslo`.
    pub(super) fn command(&self, index: Index, term: Term) -> Option<&str> {
        match self.entries.get(&(index, term))? {
            EntryContent::Command { text, .. } => Some(text),
            _ => None,
        }
    }

    pub(super) fn committed_command(&self, index: Index) -> Option<&str> {
        self.command(index, *self.committed.get(&index)?)
    }

    /// Returns whether every committed entry up to `last` was seen. A snapshot can replace an entry
    /// between two frames.
    pub(super) fn knows_log_up_to(&self, last: Index) -> bool {
        (1..=last.0).all(|index| self.committed.contains_key(&Index(index)))
    }

    /// Replays the committed commands up to `last`. The walk writes each value once, so a command
    /// that appears twice was sent again, and has no second effect.
    pub(super) fn city_at(&self, last: Index) -> Option<&str> {
        let mut city = None;
        let mut seen = BTreeSet::new();
        for command in (1..=last.0).filter_map(|index| self.committed_command(Index(index))) {
            match command.split(' ').collect::<Vec<_>>()[..] {
                _ if !seen.insert(command) => {}
                ["SET", "city", value] => city = Some(value),
                ["CAS", "city", old, new] if city == Some(old) => city = Some(new),
                _ => {}
            }
        }
        city
    }
}
