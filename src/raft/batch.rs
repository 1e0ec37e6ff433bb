//! Consecutive entries that are handed on together (thesis §10.2.2).
//!
//! The log, the messages to all followers, the disk and the state machine need the same entries. They share one batch, so handing
//! it on costs the same however long it is.
//!
//! Kept true: a batch never changes; it is encoded as the list of its entries.
//! Not here: where a log begins a new batch (`log.rs`).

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
    /// `None` if there are none, so that a heartbeat allocates nothing.
    shared: Option<Arc<[Entry]>>,
    /// The entries of `shared` that belong to this batch.
    places: Range<usize>,
}

impl Batch {
    /// Returns a subrange without copying.
    ///
    /// # Panics
    ///
    /// Panics if `places` is out of bounds.
    #[must_use]
    pub fn slice(&self, places: Range<usize>) -> Self {
        if self[places.clone()].is_empty() {
            return Self::default();
        }
        let start = self.places.start;
        Self { shared: self.shared.clone(), places: start + places.start..start + places.end }
    }

    /// Removes the first `count` entries.
    ///
    /// # Panics
    ///
    /// Panics if there are fewer than `count` entries.
    pub fn advance(&mut self, count: usize) {
        assert!(count <= self.places.len(), "a batch of {} has no {count} entries", self.places.len());
        self.places.start += count;
    }

    /// Takes `next` in if both were cut from one batch, side by side. False otherwise.
    pub(super) fn rejoin(&mut self, next: &Self) -> bool {
        let is_same = self.shared.as_ref().zip(next.shared.as_ref()).is_some_and(|(a, b)| Arc::ptr_eq(a, b));
        let fits = is_same && self.places.end == next.places.start;
        if fits {
            self.places.end = next.places.end;
        }
        fits
    }
}

impl Deref for Batch {
    type Target = [Entry];

    #[inline]
    fn deref(&self) -> &[Entry] {
        match &self.shared {
            Some(shared) => &shared[self.places.start..self.places.end],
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
        Self { places: 0..shared.len(), shared: Some(shared) }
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
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        (**self).serialize(to)
    }
}

/// The commands share one allocation too.
impl<'de> Deserialize<'de> for Batch {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        // Text has no bytes to borrow.
        if from.is_human_readable() {
            return Vec::deserialize(from).map(Self::from);
        }
        let fields = Vec::<(Term, Index, EntryKind, u64, &[u8], Digest)>::deserialize(from)?;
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
