//! An immutable, shared run of consecutive log entries (thesis §10.2.2).
//!
//! The log, outgoing messages, disk writes and the state machine all need the same entries. They
//! share one batch, so passing entries around takes constant time. A batch is encoded as a plain
//! list of its entries.

use std::fmt;
use std::ops::{Deref, Range};
use std::sync::Arc;

use bytes::Bytes;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::entry::{Entry, EntryKind};
use super::types::{Digest, Index, Term};

/// A reference-counted sequence of entries, freed when its last clone or slice is dropped.
#[derive(Clone, Default)]
pub struct Batch {
    /// The shared entries, or `None` for an empty batch, so that a heartbeat allocates nothing.
    shared: Option<Arc<[Entry]>>,
    /// The range of `shared` that this batch covers.
    range: Range<usize>,
}

impl Batch {
    /// Returns a subrange without copying.
    ///
    /// # Panics
    ///
    /// Panics if `range` is out of bounds.
    #[must_use]
    pub fn slice(&self, range: Range<usize>) -> Self {
        if self[range.clone()].is_empty() {
            return Self::default();
        }
        let start = self.range.start;
        Self { shared: self.shared.clone(), range: start + range.start..start + range.end }
    }

    /// Removes the first `count` entries.
    ///
    /// # Panics
    ///
    /// Panics if there are fewer than `count` entries.
    pub fn advance(&mut self, count: usize) {
        assert!(count <= self.range.len(), "a batch of {} has no {count} entries", self.range.len());
        self.range.start += count;
    }

    /// Extends this batch with `next` if the two are adjacent slices of the same allocation.
    /// Returns whether the batch was extended.
    pub(super) fn try_extend(&mut self, next: &Self) -> bool {
        let is_same = self.shared.as_ref().zip(next.shared.as_ref()).is_some_and(|(a, b)| Arc::ptr_eq(a, b));
        let is_adjacent = is_same && self.range.end == next.range.start;
        if is_adjacent {
            self.range.end = next.range.end;
        }
        is_adjacent
    }
}

impl Deref for Batch {
    type Target = [Entry];

    #[inline]
    fn deref(&self) -> &[Entry] {
        match &self.shared {
            Some(shared) => &shared[self.range.start..self.range.end],
            None => &[],
        }
    }
}

impl FromIterator<Entry> for Batch {
    fn from_iter<I: IntoIterator<Item = Entry>>(entries: I) -> Self {
        let entries = entries.into_iter();
        if entries.size_hint().1 == Some(0) {
            return Self::default();
        }
        let shared: Arc<[Entry]> = entries.collect();
        Self { range: 0..shared.len(), shared: Some(shared) }
    }
}

impl From<Vec<Entry>> for Batch {
    fn from(entries: Vec<Entry>) -> Self {
        entries.into_iter().collect()
    }
}

impl<'a> IntoIterator for &'a Batch {
    type Item = &'a Entry;
    type IntoIter = std::slice::Iter<'a, Entry>;

    fn into_iter(self) -> Self::IntoIter {
        self.iter()
    }
}

impl PartialEq for Batch {
    fn eq(&self, other: &Self) -> bool {
        **self == **other
    }
}

impl Eq for Batch {}

impl fmt::Debug for Batch {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}

impl Serialize for Batch {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (**self).serialize(serializer)
    }
}

/// Deserializes a batch so that all its commands share one allocation.
impl<'de> Deserialize<'de> for Batch {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        // Human-readable formats cannot be deserialized into borrowed byte slices.
        if deserializer.is_human_readable() {
            return Vec::deserialize(deserializer).map(Self::from);
        }
        let fields = Vec::<(Term, Index, EntryKind, u64, &[u8], Digest)>::deserialize(deserializer)?;
        let mut commands = Vec::with_capacity(fields.iter().map(|(.., command, _)| command.len()).sum());
        for (.., command, _) in &fields {
            commands.extend_from_slice(command);
        }
        let mut commands = Bytes::from(commands);
        let entries = fields.into_iter().map(|(term, index, kind, proposed_at_us, command, chain)| Entry {
            term,
            index,
            kind,
            proposed_at_us,
            command: commands.split_to(command.len()),
            chain,
        });
        Ok(entries.collect())
    }
}
