//! Tells the store what the core has learned about the log, apart from the writes themselves.

use super::Node;
use super::writer::Job;
use crate::raft::Index;

/// The least cluster time between two records of the commit index, in microseconds.
const COMMIT_EVERY_US: u64 = 100_000;

/// The last recorded commit index, and when the next may be recorded.
#[derive(Debug, Default)]
pub(crate) struct StoreNotes {
    committed: Index,
    next_at_us: u64,
}

impl StoreNotes {
    /// To be called after each turn, before the writes of that turn are queued.
    pub(crate) fn after_turn(&mut self, now_us: u64, node: &mut Node, send: &mut impl FnMut(Job)) {
        if let Some(had) = node.raft.take_reported_loss() {
            let why = format!("its leader reports that the log once reached entry {had}; this may be an older copy");
            send(Job::BeginQuarantine(why));
        }
        if now_us >= self.next_at_us && self.record_commit(node, send) {
            self.next_at_us = now_us + COMMIT_EVERY_US;
        }
    }

    /// Records the commit index if it has risen, and returns whether it has.
    pub(crate) fn record_commit(&mut self, node: &Node, send: &mut impl FnMut(Job)) -> bool {
        let Some(entry) = node.raft.durable_commit().filter(|entry| entry.position.index > self.committed) else {
            return false;
        };
        self.committed = entry.position.index;
        send(Job::Committed(entry));
        true
    }
}
