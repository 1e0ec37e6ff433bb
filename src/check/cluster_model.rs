//! The judge's model of the whole cluster.
//!
//! Kept true: it is built from disk writes and messages; a node's own reports are used only where those show nothing.
//! Not here: the checks (one file for each property).

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use super::log_model::{LogModel, Write};
use super::members::Configurations;
use crate::machine::sessions::SessionRequest;
use crate::raft::{Configuration, Digest, Epoch, HardState, Index, NodeId, Term};

/// The judge's model of one node.
#[derive(Clone, Debug, Default)]
pub(super) struct NodeModel {
    pub(super) up: bool,
    pub(super) epoch: Epoch,
    /// The log with all writes that the node has asked for since its start.
    pub(super) log: LogModel,
    /// The log that is certain to survive a crash.
    pub(super) durable: LogModel,
    /// The term and vote that are certain to survive a crash.
    pub(super) hard_state: HardState,
    /// Writes that are not durable yet, oldest first.
    pub(super) pending: VecDeque<Write>,
    /// The log it had promised before its disk lost a part of it; kept until the log is whole again.
    pub(super) lost: Option<LogModel>,
    pub(super) quarantined: bool,
    /// What the leader of each term had committed when this incarnation began.
    pub(super) committed_before: BTreeMap<Term, Index>,
    /// In quarantine: the last index that it had, as far as it knows that.
    pub(super) knows_promised: Option<Index>,
    /// The quarantine is recorded on its disk.
    pub(super) quarantine_on_disk: bool,
    /// Last index that was promised: synced, or loaded at a start. An unsynced entry that survives a crash is not
    /// promised.
    pub(super) promised: Index,
    /// Its disk was damaged in a way that a crash does not explain.
    pub(super) damaged: bool,
    /// The term in which it leads, if it does.
    pub(super) leads: Option<Term>,
    pub(super) commit: Index,
    pub(super) applied: Index,
    /// Last index of a received snapshot that is not installed yet.
    pub(super) installing: Option<Index>,
    /// Writes of this turn that move the start of the log. They are applied after the turn's events, which refer to the
    /// log before them.
    pub(super) start_moves: Vec<Write>,
    /// Lowest index truncated in this turn.
    pub(super) truncated: Option<Index>,
}

/// An entry that some node has or had in its log.
#[derive(Clone, Debug)]
pub(super) struct Known {
    pub(super) term: Term,
    pub(super) chain: Digest,
    pub(super) proposed_at_us: u64,
    /// Virtual time at which an entry with this timestamp was first written, in microseconds.
    pub(super) stamped_us: u64,
    /// The size of the log up to and including it.
    pub(super) bytes_to: u64,
    /// No client command of its term comes before it, and it is none itself.
    pub(super) is_before_commands: bool,
    /// What the machine must apply; `None` for a no-op. For an entry of a session it is known when that is committed.
    pub(super) command: Option<Bytes>,
    /// Of an entry of a session that is not committed yet.
    pub(super) session: Option<SessionRequest>,
    /// It is committed, and repeats a command or comes too late: no machine must apply it.
    pub(super) is_repeated: bool,
}

/// The judge's model of the cluster.
#[derive(Clone, Debug)]
pub(super) struct ClusterModel {
    pub(super) configurations: Configurations,
    nodes: Vec<NodeModel>,
    /// Committed entries by index; index 0 is the position before the log.
    pub(super) committed: Vec<(Term, Digest)>,
    /// Highest index that the leader of each term has committed.
    pub(super) commits: BTreeMap<Term, Index>,
    /// All entries that any node ever wrote, by index.
    pub(super) entries: Vec<Vec<Known>>,
    /// Virtual time in microseconds.
    pub(super) now_us: u64,
    /// Digest of the state machine after each index, once a node has reported it.
    pub(super) digests: Vec<Option<Digest>>,
}

impl ClusterModel {
    /// `nodes`: how many there are, also those that may become members later.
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
        self.nodes.iter().enumerate().map(|(place, node)| (NodeId(place as u64 + 1), node))
    }

    pub(super) fn frontier(&self) -> Index {
        Index(self.committed.len() as u64 - 1)
    }

    pub(super) fn committed_at(&self, index: Index) -> Option<(Term, Digest)> {
        self.committed.get(index.0 as usize).copied()
    }

    pub(super) fn known(&self, index: Index, term: Term) -> Option<&Known> {
        self.entries.get(index.0 as usize)?.iter().find(|known| known.term == term)
    }

    pub(super) fn known_mut(&mut self, index: Index, term: Term) -> Option<&mut Known> {
        self.entries.get_mut(index.0 as usize)?.iter_mut().find(|known| known.term == term)
    }

    /// The holders that count for a commit: not those that received the entry in quarantine.
    pub(super) fn counted_holders(&self, index: Index, entry: (Term, Digest)) -> Vec<NodeId> {
        let counts = |id: &NodeId| {
            let node = self.node(*id);
            !node.quarantined || node.lost.as_ref().is_some_and(|lost| lost.covers(index, entry))
        };
        self.holders(index, entry).into_iter().filter(counts).collect()
    }

    /// Nodes whose disk has this entry, or had promised it.
    pub(super) fn holders(&self, index: Index, entry: (Term, Digest)) -> Vec<NodeId> {
        let holds = |node: &NodeModel| {
            node.durable.covers(index, entry) || node.lost.as_ref().is_some_and(|lost| lost.covers(index, entry))
        };
        self.nodes().filter(|(_, node)| holds(node)).map(|(id, _)| id).collect()
    }
}
