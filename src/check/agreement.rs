//! A map of facts that all nodes must agree on, such as the entry at a committed index.
//!
//! The first report of each fact is the reference for later ones. The map can be bounded, in which
//! case the lowest keys are evicted.

use std::collections::BTreeMap;
use std::ops::RangeBounds;

/// A map from each key to the first value reported for it and the node that reported it.
#[derive(Clone, Debug)]
pub(super) struct Agreement<K, V, N> {
    facts: BTreeMap<K, (V, N)>,
    capacity: usize,
}

impl<K, V, N> Default for Agreement<K, V, N> {
    fn default() -> Self {
        Self::bounded(usize::MAX)
    }
}

impl<K, V, N> Agreement<K, V, N> {
    /// Creates a map that keeps only the `capacity` highest keys.
    pub(super) const fn bounded(capacity: usize) -> Self {
        Self { facts: BTreeMap::new(), capacity }
    }
}

impl<K: Ord, V, N> Agreement<K, V, N> {
    /// Records that `reporter` reported `value` for `key`. If that conflicts with the first report,
    /// returns the first value and its reporter.
    pub(super) fn record(
        &mut self,
        key: K,
        value: V,
        reporter: N,
        is_consistent: impl Fn(&V, &V) -> bool,
    ) -> Option<&(V, N)> {
        if self.facts.len() >= self.capacity && !self.facts.contains_key(&key) {
            if self.facts.first_key_value().is_some_and(|(lowest, _)| key < *lowest) {
                return None;
            }
            self.facts.pop_first();
        }
        match self.facts.entry(key) {
            std::collections::btree_map::Entry::Vacant(slot) => {
                slot.insert((value, reporter));
                None
            }
            std::collections::btree_map::Entry::Occupied(known) => {
                let known = known.into_mut();
                (!is_consistent(&known.0, &value)).then_some(known)
            }
        }
    }

    /// Returns the facts in a range of keys, in key order.
    pub(super) fn range(&self, keys: impl RangeBounds<K>) -> impl DoubleEndedIterator<Item = (&K, &(V, N))> {
        self.facts.range(keys)
    }

    pub(super) fn len(&self) -> usize {
        self.facts.len()
    }
}
