//! A queue ordered by due time. Items with equal due times leave in insertion order.

use std::collections::BTreeMap;
use std::collections::btree_map::OccupiedEntry;

#[derive(Debug)]
pub(super) struct DelayQueue<T> {
    /// The queued items, keyed by due time in microseconds and then by insertion order.
    items: BTreeMap<(u64, u64), T>,
    pushed: u64,
}

impl<T> Default for DelayQueue<T> {
    fn default() -> Self {
        Self { items: BTreeMap::new(), pushed: 0 }
    }
}

impl<T> DelayQueue<T> {
    pub(super) fn push(&mut self, due_us: u64, item: T) {
        self.pushed += 1;
        self.items.insert((due_us, self.pushed), item);
    }

    /// Removes and returns the next item, if it is due by `now_us`.
    pub(super) fn pop_due(&mut self, now_us: u64) -> Option<T> {
        self.items.first_entry().filter(|first| first.key().0 <= now_us).map(OccupiedEntry::remove)
    }

    /// Returns the due time of the next item, in microseconds of cluster time.
    pub(super) fn next_due_us(&self) -> Option<u64> {
        self.items.first_key_value().map(|((due_us, _), _)| *due_us)
    }

    /// Removes and returns all items that match the predicate.
    pub(super) fn extract(&mut self, predicate: impl Fn(&T) -> bool) -> Vec<T> {
        self.items.extract_if(.., |_, item| predicate(item)).map(|(_, item)| item).collect()
    }

    pub(super) fn len(&self) -> usize {
        self.items.len()
    }
}
