//! Records when each log entry reached each node, as far as this console has observed.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;

use crate::model::{ClusterView, LogEntry};
use crate::raft::{Digest, Index, NodeId, Term};
use crate::util::time::ClusterTime;

/// The maximum number of entries whose command or timestamps are kept.
const MAX_ENTRIES: usize = 2_000;

/// The most uncommitted entries that are remembered.
const UNCOMMITTED_MAX: usize = 256;

/// Log indexes in ascending order, each with the cluster time at which it was reached.
type IndexTimes = VecDeque<(Index, ClusterTime)>;

fn record_index(log: &mut IndexTimes, index: Index, at: ClusterTime) {
    if log.back().is_none_or(|(last, _)| *last < index) {
        log.push_back((index, at));
        if log.len() > MAX_ENTRIES {
            log.pop_front();
        }
    }
}

/// Returns when the log reached `index`, or `None` if the console did not observe that moment.
fn reached_at(log: &IndexTimes, index: Index) -> Option<ClusterTime> {
    let place = log.partition_point(|(reached, _)| *reached < index);
    let (reached, at) = log.get(place)?;
    (place > 0 || *reached == index).then_some(*at)
}

/// The timestamps and commands of the most recent log entries that this console observed.
#[derive(Clone, Debug, Default)]
pub struct EntryHistory {
    /// When the leader's commit index advanced.
    commits: IndexTimes,
    /// Sanitized client commands, each with the time at which it was first applied.
    commands: VecDeque<(Index, ClusterTime, String)>,
    /// The leader's term. When the term changes, data about uncommitted entries is discarded.
    term: Option<Term>,
    /// When the leader's last log index advanced.
    proposed: IndexTimes,
    /// When each node's durable index advanced, according to the leader.
    on_disk: BTreeMap<NodeId, IndexTimes>,
    /// Pairs of an index and the hash of the leader's log up to that index. Only some indexes are
    /// included.
    chains: VecDeque<(Index, Digest)>,
    /// Entries that a node reported while they were uncommitted. If one is later overwritten, the
    /// event log can still show its command.
    uncommitted: VecDeque<(NodeId, LogEntry)>,
}

impl EntryHistory {
    /// Records that the leader has committed up to `index`.
    pub(crate) fn committed(&mut self, index: Index, at: ClusterTime) {
        record_index(&mut self.commits, index, at);
    }

    /// Records that a client's command was applied.
    pub(crate) fn applied(&mut self, index: Index, at: ClusterTime, command: String) {
        self.commands.push_back((index, at, command));
        if self.commands.len() > MAX_ENTRIES {
            self.commands.pop_front();
        }
    }

    /// Records that the leader of `term` overwrote the entries at `indexes` on `node`. Forgets
    /// those entries, and returns the first command among them.
    pub(crate) fn discarded(&mut self, node: NodeId, indexes: &RangeInclusive<Index>, term: Term) -> Option<LogEntry> {
        let is_gone = |(holder, entry): &(NodeId, LogEntry)| {
            *holder == node && indexes.contains(&entry.position.index) && entry.position.term < term
        };
        let command = self.uncommitted.iter().find(|known| is_gone(known) && known.1.content.value().is_some());
        let command = command.map(|(_, entry)| entry.clone());
        self.uncommitted.retain(|known| !is_gone(known));
        command
    }

    fn track_uncommitted(&mut self, view: &ClusterView) {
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

    /// Records the replication progress from the leader's report.
    pub(crate) fn reported(&mut self, view: &ClusterView) {
        self.track_uncommitted(view);
        let Some((leader, status, own)) = view.leader().and_then(|it| Some((it, it.status()?, it.native.as_ref()?)))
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
        let at = leader.reported_at;
        record_index(&mut self.proposed, status.last.index, at);
        record_index(self.on_disk.entry(leader.id).or_default(), status.durable, at);
        for follower in leader.followers.iter().flatten() {
            let Some(has) = follower.match_index else { continue };
            record_index(self.on_disk.entry(follower.id).or_default(), has, at);
        }
        let known = self.chains.back().map_or(Index::ZERO, |(index, _)| *index);
        let mut new: Vec<_> = own.facts.hashes.iter().map(|(position, chain)| (position.index, *chain)).collect();
        new.retain(|(index, _)| *index > known);
        new.sort_unstable_by_key(|(index, _)| *index);
        self.chains.extend(new);
        let too_many = self.chains.len().saturating_sub(MAX_ENTRIES);
        self.chains.drain(..too_many);
    }

    /// Returns the history as it was known at `now`.
    pub(crate) fn until(&self, now: ClusterTime) -> Self {
        let until = |log: &IndexTimes| log.iter().take_while(|(_, at)| *at <= now).copied().collect::<IndexTimes>();
        let proposed = until(&self.proposed);
        let last = proposed.back().map_or(Index::ZERO, |(index, _)| *index);
        Self {
            commits: until(&self.commits),
            commands: self.commands.iter().take_while(|(_, at, _)| *at <= now).cloned().collect(),
            term: self.term,
            uncommitted: VecDeque::new(),
            on_disk: self.on_disk.iter().map(|(node, log)| (*node, until(log))).collect(),
            chains: self.chains.iter().take_while(|(index, _)| *index <= last).copied().collect(),
            proposed,
        }
    }

    /// Returns when an entry was committed, if known.
    pub(crate) fn committed_at(&self, index: Index) -> Option<ClusterTime> {
        reached_at(&self.commits, index)
    }

    /// Returns when the leader appended an entry. This is an upper bound, because reports are
    /// periodic.
    pub(crate) fn proposed_at(&self, index: Index) -> Option<ClusterTime> {
        // The entry cannot have been proposed after it was committed. The commit time is known
        // exactly, so cap the estimate at that time.
        Some(reached_at(&self.proposed, index)?.min(self.committed_at(index).unwrap_or(ClusterTime::MAX)))
    }

    /// Returns an upper bound on when the leader learned that `node` had persisted the entry.
    pub(crate) fn on_disk_at(&self, node: NodeId, index: Index) -> Option<ClusterTime> {
        reached_at(self.on_disk.get(&node)?, index)
    }

    /// Returns the first known hash of the leader's log at or after `index`.
    pub(crate) fn chain(&self, index: Index) -> Option<(Index, Digest)> {
        self.chains.get(self.chains.partition_point(|(marked, _)| *marked < index)).copied()
    }

    /// Returns the applied client commands, the newest first.
    pub(crate) fn commands(&self) -> impl Iterator<Item = &str> {
        self.commands.iter().rev().map(|(.., command)| command.as_str())
    }

    /// Returns an entry's client command and the time at which it was applied, if known.
    pub(crate) fn command(&self, index: Index) -> Option<(&str, ClusterTime)> {
        let found = self.commands.iter().rev().find(|(applied, ..)| *applied == index)?;
        Some((found.2.as_str(), found.1))
    }
}
