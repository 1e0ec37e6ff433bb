//! Saves two facts that Raft itself does not persist: the commit index, and whether a leader has
//! reported that this node's log lost entries.

use super::Node;
use super::writer::Job;
use crate::raft::Index;

/// The minimum cluster time between two saves of the commit index, in microseconds.
const COMMIT_RECORD_INTERVAL_US: u64 = 100_000;

/// Decides when to save two notes to the store: the commit index, and the fact that the log has
/// lost entries. Saves of the commit index are rate-limited.
#[derive(Debug, Default)]
pub(crate) struct StoreNotes {
    committed: Index,
    next_at_us: u64,
}

impl StoreNotes {
    /// Queues a disk write if a leader has reported that this node lost entries, or if the commit
    /// index is due to be saved. Call this after each `Node::turn`, before queuing that call's log
    /// writes.
    pub(crate) fn after_turn(&mut self, now_us: u64, node: &mut Node, send: &mut impl FnMut(Job)) {
        if let Some(lost_index) = node.raft.take_reported_loss() {
            let reason =
                format!("its leader reports that the log once reached entry {lost_index}; this may be an older copy");
            send(Job::BeginQuarantine(reason));
        }
        if now_us >= self.next_at_us && self.record_commit(node, send) {
            self.next_at_us = now_us + COMMIT_RECORD_INTERVAL_US;
        }
    }

    /// Queues a write of the commit index if the index has advanced. Returns whether a write was
    /// queued.
    pub(crate) fn record_commit(&mut self, node: &Node, send: &mut impl FnMut(Job)) -> bool {
        let Some(entry) = node.raft.durable_commit().filter(|entry| entry.position.index > self.committed) else {
            return false;
        };
        self.committed = entry.position.index;
        send(Job::Committed(entry));
        true
    }
}
