//! When each entry of the log reached each node, as far as events have shown it.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;

use crate::model::{ClusterView, LogEntry};
use crate::raft::{Digest, Index, NodeId, Term};

/// Entries of which the command or the times are remembered.
const TOLD_MAX: usize = 2_000;

/// The most uncommitted entries that are remembered.
const UNCOMMITTED_MAX: usize = 256;

/// Indices in rising order, each with the moment in which a log had come so far, in microseconds of cluster time.
type Reached = VecDeque<(Index, u64)>;

fn reach(log: &mut Reached, index: Index, at_us: u64) {
    if log.back().is_none_or(|(last, _)| *last < index) {
        log.push_back((index, at_us));
        if log.len() > TOLD_MAX {
            log.pop_front();
        }
    }
}

/// When a log had an entry; `None` if it had it before this console looked.
fn reached_us(log: &Reached, index: Index) -> Option<u64> {
    let place = log.partition_point(|(reached, _)| *reached < index);
    let (reached, at_us) = log.get(place)?;
    (place > 0 || *reached == index).then_some(*at_us)
}

/// What was told of entries since this console looks: the newest.
#[derive(Clone, Debug, Default)]
pub struct ToldEntries {
    /// Up to which entry a leader committed.
    commits: Reached,
    /// Clients' commands with the moment in which they were applied first; clean.
    commands: VecDeque<(Index, u64, String)>,
    /// The leader's term: what another one has replaced does not count.
    term: Option<Term>,
    /// The leader's log, as it reported it.
    proposed: Reached,
    /// What each node has on disk, as the leader counts it.
    on_disk: BTreeMap<NodeId, Reached>,
    /// Fingerprints of the leader's log up to some entries.
    chains: VecDeque<(Index, Digest)>,
    /// Entries that a node reported before they were committed. They are kept so that a discarded one can be named.
    uncommitted: VecDeque<(NodeId, LogEntry)>,
}

impl ToldEntries {
    /// A leader has committed everything up to there.
    pub fn committed(&mut self, index: Index, at_us: u64) {
        reach(&mut self.commits, index, at_us);
    }

    /// A client's command was applied.
    pub fn applied(&mut self, index: Index, at_us: u64, command: String) {
        self.commands.push_back((index, at_us, command));
        if self.commands.len() > TOLD_MAX {
            self.commands.pop_front();
        }
    }

    /// The first command among these entries of a node, which a leader of `term` has replaced.
    pub fn discarded(&mut self, node: NodeId, indexes: &RangeInclusive<Index>, term: Term) -> Option<String> {
        let is_gone = |(holder, entry): &(NodeId, LogEntry)| {
            *holder == node && indexes.contains(&entry.position.index) && entry.position.term < term
        };
        let command = self.uncommitted.iter().find(|known| is_gone(known) && known.1.content.value().is_some());
        let command = command.map(|(_, entry)| entry.content.text().to_owned());
        self.uncommitted.retain(|known| !is_gone(known));
        command
    }

    fn note_uncommitted(&mut self, view: &ClusterView) {
        for node in &view.nodes {
            let is_committed = |entry: &LogEntry| {
                Some(entry.position.index) <= node.commit
                    && node.term_at(entry.position.index) == Some(entry.position.term)
            };
            self.uncommitted.retain(|(holder, entry)| *holder != node.id || !is_committed(entry));
            for entry in node.tail.iter().filter(|entry| !is_committed(entry)) {
                if !self
                    .uncommitted
                    .iter()
                    .any(|(holder, known)| *holder == node.id && known.position == entry.position)
                {
                    self.uncommitted.push_back((node.id, entry.clone()));
                }
            }
        }
        self.uncommitted.drain(..self.uncommitted.len().saturating_sub(UNCOMMITTED_MAX));
    }

    /// Takes from a leader's report how far the logs are.
    pub fn reported(&mut self, view: &ClusterView) {
        self.note_uncommitted(view);
        let Some((leader, status, own)) = view.leader().and_then(|it| Some((it, it.status()?, it.own.as_ref()?)))
        else {
            return;
        };
        if self.term != leader.term {
            self.term = leader.term;
            for log in self.on_disk.values_mut().chain([&mut self.proposed]) {
                log.retain(|(index, _)| *index <= status.commit);
            }
            self.chains.retain(|(index, _)| *index <= status.commit);
        }
        let at_us = leader.reported_us;
        reach(&mut self.proposed, status.last.index, at_us);
        reach(self.on_disk.entry(leader.id).or_default(), status.durable, at_us);
        for follower in leader.followers.iter().flatten() {
            let Some(has) = follower.match_index else { continue };
            reach(self.on_disk.entry(follower.id).or_default(), has, at_us);
        }
        let known = self.chains.back().map_or(Index::ZERO, |(index, _)| *index);
        let mut new: Vec<_> = own.facts.hashes.iter().map(|(position, chain)| (position.index, *chain)).collect();
        new.retain(|(index, _)| *index > known);
        new.sort_unstable_by_key(|(index, _)| *index);
        self.chains.extend(new);
        let too_many = self.chains.len().saturating_sub(TOLD_MAX);
        self.chains.drain(..too_many);
    }

    /// What of it had been told at a moment.
    #[must_use]
    pub fn until(&self, now_us: u64) -> Self {
        let until = |log: &Reached| log.iter().take_while(|(_, at_us)| *at_us <= now_us).copied().collect::<Reached>();
        let proposed = until(&self.proposed);
        let last = proposed.back().map_or(Index::ZERO, |(index, _)| *index);
        Self {
            commits: until(&self.commits),
            commands: self.commands.iter().take_while(|(_, at_us, _)| *at_us <= now_us).cloned().collect(),
            term: self.term,
            uncommitted: VecDeque::new(),
            on_disk: self.on_disk.iter().map(|(node, log)| (*node, until(log))).collect(),
            chains: self.chains.iter().take_while(|(index, _)| *index <= last).copied().collect(),
            proposed,
        }
    }

    /// When an entry was committed, if that was told.
    #[must_use]
    pub fn committed_us(&self, index: Index) -> Option<u64> {
        reached_us(&self.commits, index)
    }

    /// When it was in the leader's log: at the latest, as leaders report now and then.
    #[must_use]
    pub fn proposed_us(&self, index: Index) -> Option<u64> {
        // It cannot have been later than what is known exactly.
        Some(reached_us(&self.proposed, index)?.min(self.committed_us(index).unwrap_or(u64::MAX)))
    }

    /// When the leader knew that a node has it on disk: at the latest.
    #[must_use]
    pub fn on_disk_us(&self, node: NodeId, index: Index) -> Option<u64> {
        reached_us(self.on_disk.get(&node)?, index)
    }

    /// A fingerprint of the leader's log up to this entry, or to the next one that has one.
    #[must_use]
    pub fn chain(&self, index: Index) -> Option<(Index, Digest)> {
        self.chains.get(self.chains.partition_point(|(marked, _)| *marked < index)).copied()
    }

    /// The client's command in an entry, and when it was applied, if that was told.
    #[must_use]
    pub fn command(&self, index: Index) -> Option<(&str, u64)> {
        let found = self.commands.iter().rev().find(|(applied, ..)| *applied == index)?;
        Some((found.2.as_str(), found.1))
    }
}
