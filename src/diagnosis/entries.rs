//! Compares the nodes' logs to find the state of each entry on each node.
//!
//! A follower's report may be newer than the leader's, so the follower could appear to be ahead.
//! Its entries from the current term are therefore hidden until the leader's report includes them.

use crate::model::{ClusterView, EntryContent, LogEntry, NodeView};
use crate::raft::{Index, LogPosition, NodeId, Role, Term};

/// Above this write rate, log entries scroll by too fast to read.
const READABLE_PER_SECOND: f32 = 20.0;

/// The state of one log entry on one node. The number in a variant is the entry's term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cell {
    Unknown,
    Missing,
    Snapshot,
    /// The entry's term differs from that of the leader's entry at the same index.
    Conflict(u64),
    Pending(u64),
    Committed(u64),
    Applied(u64),
}

impl Cell {
    /// Returns whether the node knows that the entry is committed.
    pub(crate) const fn is_committed(self) -> bool {
        matches!(self, Self::Snapshot | Self::Committed(_) | Self::Applied(_))
    }

    /// Formats the entry's label or term in brackets that show its state. Returns `None` if the log
    /// does not have the entry.
    pub(crate) fn marked(self, label: Option<String>) -> Option<String> {
        let (open, term, close) = match self {
            Self::Unknown | Self::Missing | Self::Snapshot => return None,
            Self::Conflict(term) => ('!', term, '!'),
            Self::Pending(term) => (' ', term, ' '),
            Self::Committed(term) => ('(', term, ')'),
            Self::Applied(term) => ('[', term, ']'),
        };
        Some(format!("{open}{}{close}", label.unwrap_or_else(|| term.to_string())))
    }
}

/// Returns `leader` if it is running and `node` follows it. Callers cap the follower's progress at
/// this leader's, so that the follower never appears to be ahead.
fn followed_leader<'a>(node: &NodeView, leader: Option<&'a NodeView>) -> Option<&'a NodeView> {
    let follows = |leader: &&NodeView| {
        node.role != Some(Role::Leader) && node.leader == Some(leader.id) && node.term == leader.term
    };
    leader.filter(follows).filter(|leader| leader.is_running() && !leader.is_stale())
}

/// Returns whether the log of `leader` takes precedence over that of `node`. It does not if the
/// node has seen a later term, which the leader has not seen yet.
fn is_overruled(node: &NodeView, leader: &NodeView) -> bool {
    node.term <= leader.term
}

/// Returns the state of the entry at `index` on a node.
pub(crate) fn cell(node: &NodeView, leader: Option<&NodeView>, index: Index) -> Cell {
    let Some(status) = node.status() else { return Cell::Unknown };
    let Some(term) = node.term_at(index) else {
        return if index < status.first_index { Cell::Snapshot } else { Cell::Missing };
    };
    let leaders = leader.filter(|leader| leader.id != node.id).and_then(|leader| leader.term_at(index));
    if leaders.is_some_and(|leaders| leaders != term) && leader.is_some_and(|leader| is_overruled(node, leader)) {
        return Cell::Conflict(term.0);
    }
    let of_leader = followed_leader(node, leader);
    if of_leader.and_then(|leader| leader.last).is_some_and(|last| index > last.index) {
        return Cell::Missing;
    }
    // Cap the node's commit index at the leader's, but only for entries from the leader's current
    // term. For older entries, the leader's commit index may be too low after a restart.
    let commit = of_leader
        .filter(|leader| leader.term == Some(term))
        .and_then(|leader| leader.commit)
        .map_or(status.commit, |commit| commit.min(status.commit));
    if index <= status.applied.min(commit) {
        Cell::Applied(term.0)
    } else if index <= commit {
        Cell::Committed(term.0)
    } else {
        Cell::Pending(term.0)
    }
}

/// A range of entries on one node that are conflicting, missing or uncommitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct LogAnomaly {
    pub from: u64,
    pub to: u64,
    pub node: NodeId,
    /// True if the entries conflict with the leader's log, and false if they are missing or
    /// uncommitted.
    pub is_conflict: bool,
}

/// Returns the index ranges in which a node's terms differ from the leader's.
fn conflicts(node: &NodeView, leader: &NodeView) -> Vec<(u64, u64)> {
    let (Some(node_status), Some(leader_status)) = (node.status(), leader.status()) else { return Vec::new() };
    let first = node_status.first_index.max(leader_status.first_index).0;
    let last = node_status.last.index.min(leader_status.last.index).0;
    let mut starts: Vec<u64> = node_status.terms.iter().chain(&leader_status.terms).map(|run| run.first.0).collect();
    starts.extend([first, last.saturating_add(1)]);
    starts.retain(|start| (first..=last.saturating_add(1)).contains(start));
    starts.sort_unstable();
    starts.dedup();
    let mut found: Vec<(u64, u64)> = Vec::new();
    for pair in starts.windows(2) {
        let from = pair[0];
        let to = pair[1] - 1;
        if node.term_at(Index(from)) == leader.term_at(Index(from)) {
            continue;
        }
        match found.last_mut() {
            Some(before) if before.1 + 1 == from => before.1 = to,
            _ => found.push((from, to)),
        }
    }
    found
}

/// Returns all ranges of conflicting, missing or uncommitted entries, sorted by index.
pub(crate) fn find_anomalies(view: &ClusterView) -> Vec<LogAnomaly> {
    let leader = view.leader();
    let mut all = Vec::new();
    for node in &view.nodes {
        let Some(status) = node.status() else { continue };
        let others = leader.filter(|leader| leader.id != node.id && is_overruled(node, leader));
        let mut add = |from: u64, to: u64, is_conflict| {
            if from <= to {
                all.push(LogAnomaly { from, to, node: node.id, is_conflict });
            }
        };
        let conflicts = others.map_or_default(|leader| conflicts(node, leader));
        let agreed = conflicts.first().map_or(status.last.index.0, |(from, _)| from - 1);
        for (from, to) in conflicts {
            add(from, to, true);
        }
        // A stopped node is expected to lack entries, so only running nodes are checked.
        if node.is_running() {
            let clipped = followed_leader(node, leader)
                .and_then(|leader| leader.last)
                .map_or(agreed, |last| last.index.0.min(agreed));
            add(status.commit.0 + 1, clipped, false);
            let last = others.and_then(|leader| leader.last).map_or(0, |last| last.index.0);
            add(status.last.index.0 + 1, last, false);
        }
    }
    all.sort_unstable();
    all
}

/// Whether log cells show each entry's value instead of its term. Under load, values scroll by too
/// fast to read, so the narrower terms are shown.
pub(crate) fn shows_values(view: &ClusterView) -> bool {
    let is_empty =
        |node: &NodeView| node.last.is_none_or(|last| last.index == Index::ZERO || Some(last.index) < node.first_index);
    view.nodes.iter().all(is_empty)
        || (view.nodes.iter().any(|node| !node.tail.is_empty())
            && view.load.is_none()
            && (view.pace.is_slow() || view.clients.applied_per_second < READABLE_PER_SECOND))
}

pub(crate) fn leader_of(view: &ClusterView, term: Term) -> Option<NodeId> {
    view.history.leaders.iter().rfind(|past| past.term == term).map(|past| past.leader)
}

/// Returns a short label for an entry: its value, or else its term. Internal entries begin with
/// `*`.
pub(crate) fn label(view: &ClusterView, node: &NodeView, index: Index) -> Option<String> {
    let term = node.term_at(index)?;
    Some(match node.content_at(index) {
        Some(EntryContent::Command { label, .. }) => label.clone(),
        Some(EntryContent::Elected) => {
            leader_of(view, term).map_or_else(|| "*election".into(), |id| format!("*{id} elected"))
        }
        Some(EntryContent::NewClient) => "*new client".into(),
        Some(EntryContent::Members) => "*members".into(),
        None => format!("term {term}"),
    })
}

/// A write in the log of some nodes, at or after an index where the leader has another entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ConflictingWrite {
    pub value: String,
    pub index: Index,
    pub holders: Vec<NodeId>,
    /// Whether the leader has committed its own entry. Until then, either entry may survive.
    pub is_lost: bool,
    /// The entry of a later term that has the same command. It may be a retry, or another write.
    pub repeated_as: Option<Index>,
}

/// Returns the first write that conflicts with the leader's log.
pub(crate) fn conflicting_write(view: &ClusterView) -> Option<ConflictingWrite> {
    let conflicts = find_anomalies(view).into_iter().filter(|one| one.is_conflict);
    let mut writes = conflicts.filter_map(|one| {
        let mut entries = view.node(one.node)?.tail.iter();
        let write = entries.find(|entry| entry.position.index.0 >= one.from && entry.content.value().is_some())?;
        Some((write, Index(one.from)))
    });
    let (write, first_conflict) = writes.next()?;
    let LogPosition { index, term } = write.position;
    Some(ConflictingWrite {
        value: write.content.value()?.to_owned(),
        index,
        holders: view.nodes.iter().filter(|node| node.term_at(index) == Some(term)).map(|node| node.id).collect(),
        is_lost: view.leader()?.commit >= Some(first_conflict),
        repeated_as: repeated_as(view, write),
    })
}

/// Returns the index at which the leader has the same command as `lost`, from a later term.
pub(crate) fn repeated_as(view: &ClusterView, lost: &LogEntry) -> Option<Index> {
    let mut entries = view.leader().into_iter().chain(&view.nodes).flat_map(|node| node.tail.iter());
    let again = entries.find(|entry| entry.position.term > lost.position.term && entry.content == lost.content)?;
    Some(again.position.index)
}
