//! The checker's model of the whole cluster.
//!
//! The model is built from disk writes and messages. A node's own reports are used only for facts
//! that those do not reveal.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::log_model::{LogModel, Write};
use super::members::Configurations;
use crate::machine::sessions::SessionRequest;
use crate::raft::{Configuration, Digest, Epoch, HardState, Index, NodeId, Term};

/// The checker's model of one node.
#[derive(Clone, Debug, Default)]
pub(super) struct NodeModel {
    pub(super) up: bool,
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
    pub(super) lost: Option<LogModel>,
    pub(super) quarantined: bool,
    /// For each term, the highest index that its leader had committed when this node last started.
    pub(super) committed_before: BTreeMap<Term, Index>,
    /// The last index of a quarantined node's log before the data loss, if the node knows that
    /// index.
    pub(super) known_last_index: Option<Index>,
    /// Whether the quarantine is recorded on the node's disk.
    pub(super) quarantine_on_disk: bool,
    /// The last index that was synced, or loaded at startup. An unsynced entry that happens to
    /// survive a crash does not count.
    pub(super) promised: Index,
    /// Whether the node's disk was damaged beyond what a crash can cause.
    pub(super) damaged: bool,
    /// The node's term, if it is the leader.
    pub(super) leader_term: Option<Term>,
    pub(super) commit: Index,
    pub(super) applied: Index,
    /// The last index of a received snapshot that is not installed yet.
    pub(super) installing: Option<Index>,
    /// The writes from this iteration of the node loop that move the start of the log. They are
    /// applied after the iteration's events are checked, because those events refer to the old log.
    pub(super) start_moves: Vec<Write>,
    /// The lowest index truncated in this iteration of the node loop.
    pub(super) truncated: Option<Index>,
}

/// An entry that is or was in some node's log.
#[derive(Clone, Debug)]
pub(super) struct KnownEntry {
    pub(super) term: Term,
    pub(super) chain: Digest,
    pub(super) proposed_at_us: u64,
    /// The virtual time at which an entry with this timestamp was first written, in microseconds.
    pub(super) stamped_us: u64,
    /// The size of the log up to and including this entry.
    pub(super) bytes_to: u64,
    /// Whether this entry precedes the first client command of its term.
    pub(super) is_before_commands: bool,
    /// The command that state machines must apply, or `None` for a no-op. For a session entry, this
    /// field is only set once the entry is committed.
    pub(super) command: Option<Bytes>,
    /// The session request in this entry. Cleared when the entry is committed.
    pub(super) session: Option<SessionRequest>,
    /// Whether this committed entry is a duplicate or late session command, which must not be
    /// applied.
    pub(super) is_repeated: bool,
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
    pub(super) entries: Vec<Vec<KnownEntry>>,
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

    pub(super) fn frontier(&self) -> Index {
        Index(self.committed.len() as u64 - 1)
    }

    pub(super) fn committed_at(&self, index: Index) -> Option<(Term, Digest)> {
        self.committed.get(index.0 as usize).copied()
    }

    pub(super) fn known(&self, index: Index, term: Term) -> Option<&KnownEntry> {
        self.entries.get(index.0 as usize)?.iter().find(|known| known.term == term)
    }

    pub(super) fn known_mut(&mut self, index: Index, term: Term) -> Option<&mut KnownEntry> {
        self.entries.get_mut(index.0 as usize)?.iter_mut().find(|known| known.term == term)
    }

    /// Returns the nodes whose copy of an entry counts toward a commit. A copy received in
    /// quarantine does not count.
    pub(super) fn counted_holders(&self, index: Index, entry: (Term, Digest)) -> Vec<NodeId> {
        let counts = |id: &NodeId| {
            let node = self.node(*id);
            !node.quarantined || node.lost.as_ref().is_some_and(|lost| lost.covers(index, entry))
        };
        self.holders(index, entry).into_iter().filter(counts).collect()
    }

    /// Returns the nodes that have the entry on disk, or had it there before losing data.
    pub(super) fn holders(&self, index: Index, entry: (Term, Digest)) -> Vec<NodeId> {
        let holds = |node: &NodeModel| {
            node.durable.covers(index, entry) || node.lost.as_ref().is_some_and(|lost| lost.covers(index, entry))
        };
        self.nodes().filter(|(_, node)| holds(node)).map(|(id, _)| id).collect()
    }
}
