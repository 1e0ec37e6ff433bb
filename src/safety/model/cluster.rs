//! The checker's model of the whole cluster.
//!
//! The model is built from the disk writes and messages that the simulator observes. A node's own
//! reports are used only for facts that cannot be observed in this way.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::members::Configurations;
use crate::machine::sessions::SessionRequest;
use crate::raft::{
    Base, Configuration, Digest, Epoch, HardState, Index, LogPosition, NodeId, Persist, Recovered, Term,
};

/// The checker's model of one node.
#[derive(Clone, Debug, Default)]
pub(super) struct NodeModel {
    pub(super) is_running: bool,
    pub(super) epoch: Epoch,
    /// The node's log, including all requested writes, whether or not they are durable.
    pub(super) log: LogModel,
    /// The log that is guaranteed to survive a crash.
    pub(super) durable: LogModel,
    /// The term and vote that are guaranteed to survive a crash.
    pub(super) hard_state: HardState,
    /// The writes that are not durable yet, oldest first.
    pub(super) pending: VecDeque<Write>,
    /// The durable log as it was before the node's disk lost data. Kept until the node leaves
    /// quarantine.
    pub(super) log_before_loss: Option<LogModel>,
    pub(super) quarantined: bool,
    /// The highest commit index of each term's leader, captured when this node started in
    /// quarantine. These indexes determine which entries the node must recover before it leaves
    /// quarantine.
    pub(super) commits_at_boot: BTreeMap<Term, Index>,
    /// The index at which a quarantined node's log ended before it lost data, if the node knows it.
    pub(super) last_index_before_loss: Option<Index>,
    /// Whether the quarantine is recorded on the node's disk.
    pub(super) quarantine_on_disk: bool,
    /// The node must recover its log up to this index after a crash. It covers the entries that
    /// were synced or were loaded at startup. An unsynced entry does not count merely because it
    /// survives a crash.
    pub(super) synced_index: Index,
    /// Whether the node's disk was damaged beyond what a crash can cause.
    pub(super) damaged: bool,
    /// The node's term, if it is the leader.
    pub(super) leader_term: Option<Term>,
    pub(super) commit: Index,
    pub(super) applied: Index,
    /// The last index of a received snapshot that is not installed yet.
    pub(super) installing: Option<Index>,
    /// The compactions and snapshot installs from this iteration of the node loop. They are applied
    /// to the modeled log only after the iteration's events are checked, because those events refer
    /// to the old log.
    pub(super) deferred_compactions: Vec<Write>,
    /// The lowest index truncated in this iteration of the node loop.
    pub(super) truncated: Option<Index>,
}

/// An entry that is or was in some node's log.
#[derive(Clone, Debug)]
pub(super) struct EntryModel {
    pub(super) term: Term,
    pub(super) chain: Digest,
    pub(super) proposed_at_us: u64,
    /// The simulator's time, in microseconds, when the first entry with this `proposed_at_us` was
    /// written. That may be an earlier entry, since consecutive entries can share a timestamp.
    pub(super) timestamp_first_seen_us: u64,
    /// The size of the log up to and including this entry.
    pub(super) cumulative_bytes: u64,
    /// Whether this entry precedes the first client command of its term.
    pub(super) is_before_commands: bool,
    /// The command that state machines must apply, or `None` for a no-op. For a session entry, this
    /// field is only set once the entry is committed.
    pub(super) command: Option<Bytes>,
    /// The session request in this entry. Cleared when the entry is committed.
    pub(super) session: Option<SessionRequest>,
    /// Whether this committed entry must be skipped, because its session command is a duplicate or
    /// arrived too late.
    pub(super) is_duplicate: bool,
}

/// The checker's model of all nodes and of the committed log.
#[derive(Clone, Debug)]
pub(super) struct ClusterModel {
    pub(super) configurations: Configurations,
    nodes: Vec<NodeModel>,
    /// The committed entries by index. Index 0 is the position before the first entry.
    pub(super) committed: Vec<(Term, Digest)>,
    /// The highest index committed by the leader of each term.
    pub(super) commits: BTreeMap<Term, Index>,
    /// All entries that any node ever wrote, by index.
    pub(super) entries: Vec<Vec<EntryModel>>,
    /// The virtual time, in microseconds.
    pub(super) now_us: u64,
    /// The state machine's digest after each index, once a node has reported it.
    pub(super) digests: Vec<Option<Digest>>,
}

impl ClusterModel {
    /// Creates a model of `nodes` nodes, including those that may become members later.
    pub(super) fn new(first: Configuration, nodes: usize) -> Self {
        Self {
            configurations: Configurations::new(first),
            nodes: vec![NodeModel::default(); nodes],
            committed: vec![(Term::ZERO, Digest::default())],
            commits: BTreeMap::new(),
            entries: vec![Vec::new()],
            now_us: 0,
            digests: vec![None],
        }
    }

    pub(super) fn node(&self, id: NodeId) -> &NodeModel {
        &self.nodes[id.0 as usize - 1]
    }

    pub(super) fn node_mut(&mut self, id: NodeId) -> &mut NodeModel {
        &mut self.nodes[id.0 as usize - 1]
    }

    pub(super) fn nodes(&self) -> impl Iterator<Item = (NodeId, &NodeModel)> {
        self.nodes.iter().enumerate().map(|(position, node)| (NodeId(position as u64 + 1), node))
    }

    pub(super) fn commit_index(&self) -> Index {
        Index(self.committed.len() as u64 - 1)
    }

    pub(super) fn committed_at(&self, index: Index) -> Option<(Term, Digest)> {
        self.committed.get(index.0 as usize).copied()
    }

    pub(super) fn entry(&self, index: Index, term: Term) -> Option<&EntryModel> {
        self.entries.get(index.0 as usize)?.iter().find(|entry| entry.term == term)
    }

    pub(super) fn entry_mut(&mut self, index: Index, term: Term) -> Option<&mut EntryModel> {
        self.entries.get_mut(index.0 as usize)?.iter_mut().find(|entry| entry.term == term)
    }

    /// Returns the nodes whose copy of an entry counts toward a commit. A node that is quarantined
    /// after data loss counts only if it had the entry before the loss.
    pub(super) fn counted_holders(&self, index: Index, entry: (Term, Digest)) -> Vec<NodeId> {
        let counts = |id: &NodeId| {
            let node = self.node(*id);
            !node.quarantined || node.log_before_loss.as_ref().is_some_and(|lost| lost.covers(index, entry))
        };
        self.holders(index, entry).into_iter().filter(counts).collect()
    }

    /// Returns the nodes that have the entry on disk, or had it there before losing data.
    pub(super) fn holders(&self, index: Index, entry: (Term, Digest)) -> Vec<NodeId> {
        let holds = |node: &NodeModel| {
            node.durable.covers(index, entry)
                || node.log_before_loss.as_ref().is_some_and(|lost| lost.covers(index, entry))
        };
        self.nodes().filter(|(_, node)| holds(node)).map(|(id, _)| id).collect()
    }
}

/// The checker's model of a log, which stores terms and hash chains but no commands (paper §5.3).
///
/// A modeled log has contiguous indexes, starting right after the last compacted entry.
#[derive(Clone, Debug, Default)]
pub(super) struct LogModel {
    base: Base,
    entries: VecDeque<(Term, Digest)>,
}

impl LogModel {
    pub(super) fn recovered(recovered: &Recovered) -> Self {
        Self {
            base: recovered.base,
            entries: recovered.entries.iter().map(|entry| (entry.term, entry.chain)).collect(),
        }
    }

    pub(super) fn base(&self) -> Base {
        self.base
    }

    pub(super) fn last(&self) -> LogPosition {
        match self.entries.back() {
            None => self.base.position,
            Some((term, _)) => LogPosition { index: self.last_index(), term: *term },
        }
    }

    pub(super) fn last_index(&self) -> Index {
        Index(self.base.position.index.0 + self.entries.len() as u64)
    }

    /// Returns the term and hash chain at `index`, which may be any entry in the log or the last
    /// compacted entry. Returns `None` for other indexes.
    pub(super) fn get(&self, index: Index) -> Option<(Term, Digest)> {
        let offset = index.0.checked_sub(self.base.position.index.0)?;
        if offset == 0 {
            return Some((self.base.position.term, self.base.chain));
        }
        self.entries.get(offset as usize - 1).copied()
    }

    /// Returns whether the log has `entry` at `index`, or has compacted that index.
    pub(super) fn covers(&self, index: Index, entry: (Term, Digest)) -> bool {
        index < self.base.position.index || self.get(index) == Some(entry)
    }

    /// Applies a write, or returns the reason why it is inconsistent with the log.
    pub(super) fn apply(&mut self, write: &Write) -> Result<(), String> {
        self.apply_end(write)?;
        self.apply_start(write)
    }

    /// Applies the parts of a write that change the end of the log: truncation and new entries.
    pub(super) fn apply_end(&mut self, write: &Write) -> Result<(), String> {
        if let Some(from) = write.truncate_from {
            let keep = from.0.checked_sub(self.base.position.index.0 + 1);
            let Some(keep) = keep else {
                return Err(format!("truncation from {from} reaches below the log's base {}", self.base.position));
            };
            self.entries.truncate(keep as usize);
        }
        if let Some(first) = write.first {
            if first != self.last_index().next() {
                return Err(format!("entries starting at {first} do not follow the last entry {}", self.last()));
            }
            self.entries.extend(&write.entries);
        }
        Ok(())
    }

    /// Applies the parts of a write that change the start of the log: a received snapshot and
    /// compaction.
    pub(super) fn apply_start(&mut self, write: &Write) -> Result<(), String> {
        if let Some(base) = write.replaced_by {
            *self = Self { base, entries: VecDeque::new() };
        }
        if let Some(to) = write.compact_to {
            if to.position.index > self.last_index() {
                return Err(format!("compaction to {} goes beyond the log's end {}", to.position, self.last()));
            }
            while self.base.position.index < to.position.index {
                let Some((term, chain)) = self.entries.pop_front() else { break };
                let index = self.base.position.index.next();
                self.base = Base { position: LogPosition { index, term }, chain };
            }
        }
        Ok(())
    }
}

/// A disk write, without the commands of its entries.
#[derive(Clone, Debug)]
pub(super) struct Write {
    pub(super) number: u64,
    pub(super) hard_state: Option<HardState>,
    truncate_from: Option<Index>,
    first: Option<Index>,
    entries: Vec<(Term, Digest)>,
    replaced_by: Option<Base>,
    compact_to: Option<Base>,
}

impl Write {
    pub(super) fn from_persist(persist: &Persist) -> Self {
        let replaced_by = persist
            .snapshot
            .as_ref()
            .filter(|snapshot| snapshot.discard_log)
            .map(|snapshot| Base { position: snapshot.meta.last, chain: snapshot.meta.chain });
        Self {
            number: persist.point.number,
            hard_state: persist.hard_state,
            truncate_from: persist.truncate_from,
            first: persist.entries.first().map(|entry| entry.index),
            entries: persist.entries.iter().map(|entry| (entry.term, entry.chain)).collect(),
            replaced_by,
            compact_to: persist.compact_to,
        }
    }

    /// Returns the last index that the write does not change.
    pub(super) fn last_unchanged(&self) -> Index {
        let end = self.replaced_by.map(|base| base.position.index);
        self.truncate_from.map(Index::previous).or(end).unwrap_or(Index(u64::MAX))
    }

    /// Returns whether the write changes the first index of the log.
    pub(super) fn moves_start(&self) -> bool {
        self.replaced_by.is_some() || self.compact_to.is_some()
    }
}
