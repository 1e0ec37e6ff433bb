//! Cross-node safety properties (paper Figure 3), checked after every step of a test cluster.
//!
//! A violation panics at the step that caused it, and names the property.

use std::collections::BTreeMap;

use crate::harness::{Core, Stored};
use crate::raft::event::EventKind;
use crate::raft::message::{AppendOutcome, SnapshotOutcome};
use crate::raft::{Configuration, Digest, Entry, Envelope, Index, LogPosition, Message, NodeId, Outcome, Term, Ticket};

#[derive(Clone, Default)]
pub(crate) struct SafetyChecker {
    leaders: BTreeMap<Term, NodeId>,
    votes: BTreeMap<(NodeId, Term), NodeId>,
    chains: BTreeMap<LogPositionKey, Digest>,
    /// The chain hash and term of each committed entry.
    pub committed: BTreeMap<Index, (Digest, Term)>,
    commit_indexes: BTreeMap<NodeId, Index>,
    digests: BTreeMap<Index, Digest>,
    /// The highest commit index in the cluster at the time each read was requested.
    reads: BTreeMap<Ticket, Index>,
    /// Set by tests that violate Raft's rules on purpose.
    pub violations_are_expected: bool,
}

type LogPositionKey = (u64, u64);

fn key(position: LogPosition) -> LogPositionKey {
    (position.index.0, position.term.0)
}

impl SafetyChecker {
    /// Checks Log Matching: an index and term always identify the same entry and log prefix, on
    /// every node.
    pub(crate) fn appended(&mut self, entry: &Entry) {
        let known = *self.chains.entry(key(entry.position())).or_insert(entry.chain);
        assert_eq!(known, entry.chain, "Log Matching: two entries are {}", entry.position());
    }

    pub(crate) fn applied(&mut self, id: NodeId, index: Index, digest: Digest) {
        let known = *self.digests.entry(index).or_insert(digest);
        assert!(
            self.violations_are_expected || known == digest,
            "State Machine Safety: {id} has another state after entry {index}"
        );
    }

    pub(crate) fn read_requested(&mut self, read: Ticket) {
        self.reads.insert(read, self.committed.last_key_value().map_or(Index::ZERO, |(index, _)| *index));
    }

    /// Checks that a read sees every entry that was committed before the read was requested.
    pub(crate) fn check_reply(&mut self, id: NodeId, ticket: Ticket, outcome: &Outcome) {
        if let Outcome::ReadReady(index) = outcome {
            let floor = self.reads.remove(&ticket).unwrap_or_else(|| panic!("read {ticket} is answered twice"));
            assert!(*index >= floor, "{id} reads at {index}; {floor} was committed when {ticket} was asked for");
        }
    }

    pub(crate) fn event(&mut self, id: NodeId, term: Term, event: &EventKind, nodes: &BTreeMap<NodeId, Core>) {
        match event {
            EventKind::Started { snapshot, .. } => {
                self.commit_indexes.insert(id, *snapshot);
            }
            EventKind::BecameLeader => {
                let known = *self.leaders.entry(term).or_insert(id);
                assert_eq!(known, id, "Election Safety: {known} and {id} lead term {term}");
                self.check_leader_completeness(id, &nodes[&id]);
            }
            EventKind::Violated { evidence } => {
                assert!(self.violations_are_expected, "{id} halts: {evidence}");
            }
            EventKind::Committed { index } => self.commit(id, term, *index, nodes),
            EventKind::SnapshotInstalled { last } => {
                self.commit_indexes.insert(id, last.index);
            }
            _ => {}
        }
    }

    fn check_leader_completeness(&self, id: NodeId, node: &Core) {
        let (Some((index, (chain, _))), Some(raft)) = (self.committed.last_key_value(), &node.raft) else { return };
        let has = match raft.entry(*index) {
            Some(entry) => entry.chain == *chain,
            None => *index < raft.status().first_index,
        };
        assert!(has, "Leader Completeness: {id} leads and does not have the committed entry {index}");
    }

    fn commit(&mut self, id: NodeId, term: Term, index: Index, nodes: &BTreeMap<NodeId, Core>) {
        let Some(raft) = &nodes[&id].raft else { return };
        let previous = self.commit_indexes.get(&id).copied().unwrap_or_default();
        assert!(index > previous, "{id} commits {index} again, it was at {previous}");
        self.commit_indexes.insert(id, index);
        for at in previous.next().0..=index.0 {
            let Some(entry) = raft.entry(Index(at)) else { continue };
            let this = (entry.chain, entry.term);
            let known = *self.committed.entry(Index(at)).or_insert(this);
            assert_eq!(known, this, "State Machine Safety: {id} commits another entry {at}");
        }
        // The checks below apply only to a leader that is still in the event's term. The node may
        // have been deposed since it committed.
        if raft.is_leader() && raft.current_term() == term {
            let Some(entry) = raft.entry(index) else { return };
            // A node that lost an acknowledged entry still counts as holding it. This is safe
            // because such a node never votes for a candidate that lacks the entry.
            let holds = |id: &&NodeId| {
                nodes.get(id).is_some_and(|node| node.disk.synced.holds(index, entry.chain) || node.disk.lost)
            };
            let is_on_majority = |members: &Configuration| {
                let voter_sets = [members.voters(), members.outgoing()].into_iter().filter(|set| !set.is_empty());
                voter_sets.into_iter().all(|set| 2 * set.iter().filter(holds).count() > set.len())
            };
            // Entries appended under a joint configuration may also be committed by a majority of
            // the configuration that follows it.
            let then = raft.configuration_at(index);
            let now = raft.status().configuration;
            let is_durable = is_on_majority(then) || (then.index() < index && is_on_majority(&now));
            assert!(is_durable, "{id} commits {index}, which is not durable on a majority of {then}");
            assert_eq!(entry.term, term, "{id} commits entry {} by counting in term {term}", entry.position());
        }
    }

    /// Checks an outgoing message. The term, vote and entries that it depends on must already be
    /// durable.
    pub(crate) fn check_send(&mut self, envelope: &Envelope, disk: &Stored) {
        let Envelope { from, to, term, message, .. } = envelope;
        let durable = disk.hard_state;
        match message {
            Message::PreVote { .. } | Message::PreVoteReply { granted: true, .. } => {}
            _ => assert!(
                durable.current_term >= *term,
                "{from} sends in term {term}, but only {} is durable: {envelope}",
                durable.current_term
            ),
        }
        if let Message::AppendEntries(append) = message {
            let mut before = append.prev.index;
            for entry in &append.entries {
                assert_eq!(entry.index, before.next(), "{from} sends entries with a gap: {envelope}");
                before = entry.index;
            }
        }
        let vote = match message {
            Message::RequestVote { last } => {
                assert!(
                    durable.current_term > *term || *last <= disk.last(),
                    "{from} asks for votes with {last}, durable is {}",
                    disk.last()
                );
                Some(*from)
            }
            Message::RequestVoteReply { granted: true } => Some(*to),
            _ => None,
        };
        if let Some(candidate) = vote {
            assert!(
                durable.current_term > *term || durable.voted_for == Some(candidate),
                "{from} votes for {candidate} in term {term}, durable is {durable:?}"
            );
            let known = *self.votes.entry((*from, *term)).or_insert(candidate);
            assert_eq!(known, candidate, "{from} votes twice in term {term}");
        }
        let acknowledged = match message {
            Message::AppendEntriesReply(reply) => match reply.outcome {
                AppendOutcome::Accepted { match_index } | AppendOutcome::Disputed { match_index, .. } => {
                    Some(match_index)
                }
                AppendOutcome::Rejected { .. } | AppendOutcome::NotChecked => None,
            },
            Message::InstallSnapshotReply(reply) => match reply.outcome {
                SnapshotOutcome::Installed { match_index } => Some(match_index),
                SnapshotOutcome::Continue { .. } | SnapshotOutcome::Installing | SnapshotOutcome::Corrupt => None,
            },
            _ => None,
        };
        if let Some(index) = acknowledged {
            assert!(
                durable.current_term > *term || index <= disk.last().index,
                "{from} acknowledges {index}, durable is {}",
                disk.last()
            );
        }
    }
}
