//! A sorted map for keys that are mostly inserted and removed in ascending order, such as tickets,
//! log indexes and request numbers.
//!
//! Each request passes through several such maps, and a B-tree would search, shift and allocate
//! every time. This map is a deque, so accessing the oldest or newest key takes one comparison. Any
//! other key needs a search, and inserting or removing it shifts the shorter side of the deque, so
//! only use this for maps of at most a few thousand entries.

use std::cmp::Ordering;
use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A deque-backed sorted map that behaves and serializes like a `BTreeMap`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct QueueMap<K, V>(VecDeque<(K, V)>);

impl<K, V> Default for QueueMap<K, V> {
    fn default() -> Self {
        Self(VecDeque::new())
    }
}

impl<K: Ord + Copy, V> QueueMap<K, V> {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the position of `key`, or the position at which it would be inserted.
    fn position(&self, key: K) -> Result<usize, usize> {
        match (self.0.front(), self.0.back()) {
            (_, Some((last, _))) if key > *last => Err(self.0.len()),
            (_, Some((last, _))) if key == *last => Ok(self.0.len() - 1),
            (Some((first, _)), _) if key == *first => Ok(0),
            _ => self.search(key),
        }
    }

    /// Like `position`, but uses an exponential search from the end, since lookups are usually for
    /// recent keys.
    fn search(&self, key: K) -> Result<usize, usize> {
        let mut low = 0;
        let mut high = self.0.len();
        let mut step = 4;
        while low < high {
            let position = high.saturating_sub(step).max(low.midpoint(high));
            match self.0[position].0.cmp(&key) {
                Ordering::Equal => return Ok(position),
                Ordering::Less => low = position + 1,
                Ordering::Greater => {
                    high = position;
                    step = step.saturating_mul(4);
                }
            }
        }
        Err(low)
    }

    pub(crate) fn get(&self, key: K) -> Option<&V> {
        self.position(key).ok().map(|position| &self.0[position].1)
    }

    pub(crate) fn get_mut(&mut self, key: K) -> Option<&mut V> {
        self.position(key).ok().map(|position| &mut self.0[position].1)
    }

    pub(crate) fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.position(key) {
            Ok(position) => return Some(std::mem::replace(&mut self.0[position].1, value)),
            Err(position) if position == self.0.len() => self.0.push_back((key, value)),
            Err(position) => self.0.insert(position, (key, value)),
        }
        None
    }

    pub(crate) fn remove(&mut self, key: K) -> Option<V> {
        let position = self.position(key).ok()?;
        if position == 0 { self.0.pop_front() } else { self.0.remove(position) }.map(|(_, value)| value)
    }

    /// Removes and returns the entry with the lowest key if `predicate` returns `true` for it.
    pub(crate) fn pop_first_if(&mut self, predicate: impl FnOnce(K, &V) -> bool) -> Option<(K, V)> {
        self.0.pop_front_if(|(key, value)| predicate(*key, value))
    }

    pub(crate) fn retain(&mut self, mut keep: impl FnMut(&V) -> bool) {
        self.0.retain(|(_, value)| keep(value));
    }

    /// Releases spare capacity if most of it is unused.
    pub(crate) fn shrink(&mut self) {
        let needed = self.0.len().max(8);
        if self.0.capacity() > 8 * needed {
            self.0.shrink_to(2 * needed);
        }
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = (K, &V)> {
        self.0.iter().map(|(key, value)| (*key, value))
    }

    /// Iterates over the entries with keys up to and including `last`.
    pub(crate) fn up_to(&self, last: K) -> impl DoubleEndedIterator<Item = (K, &V)> {
        let end = self.position(last).map_or_else(|position| position, |position| position + 1);
        self.0.range(..end).map(|(key, value)| (*key, value))
    }
}

impl<K: Ord + Copy + Serialize, V: Serialize> Serialize for QueueMap<K, V> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_map(self.iter())
    }
}

impl<'de, K: Ord + Deserialize<'de>, V: Deserialize<'de>> Deserialize<'de> for QueueMap<K, V> {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        BTreeMap::deserialize(from).map(|map| Self(map.into_iter().collect()))
    }
}

#[cfg(test)]
mod tests {
    use std::collections::btree_map::OccupiedEntry;

    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn queue_map_returns_same_results_as_btree_map_for_random_operations(steps in prop::collection::vec((0..4_u8, 0..24_u8, any::<u8>()), 0..200)) {
            let mut ours = QueueMap::default();
            let mut tree = BTreeMap::new();
            for (step, key, value) in steps {
                match step {
                    0 | 1 => prop_assert_eq!(ours.insert(key, value), tree.insert(key, value)),
                    2 => prop_assert_eq!(ours.remove(key), tree.remove(&key)),
                    _ => {
                        let first = tree.first_entry().filter(|first| *first.key() < key).map(OccupiedEntry::remove_entry);
                        prop_assert_eq!(ours.pop_first_if(|first, _| first < key), first);
                    }
                }
                let other = value % 24;
                prop_assert_eq!(ours.get(other), tree.get(&other));
                prop_assert!(ours.up_to(other).eq(tree.range(..=other).map(|(key, value)| (*key, value))));
            }
            let bytes = crate::util::codec::encode(&tree).unwrap();
            prop_assert_eq!(&crate::util::codec::encode(&ours).unwrap(), &bytes);
            prop_assert_eq!(crate::util::codec::decode(&bytes).ok(), Some(ours));
        }
    }
}
