//! The layout of the log in the key-value database.
//!
//! The `log` keyspace maps an index to a segment of entries. The `meta` keyspace holds the log's
//! bounds, the latest snapshot, the owner, and a copy of the term and vote. Only a small snapshot
//! has its body there.
//!
//! Every batch writes to both keyspaces. They share fjall's journals, so an idle keyspace would
//! prevent old journals from being deleted. Writing to both also means that a truncated journal
//! rolls both back to the same batch. [`Database::commit`] is atomic and durable.
//!
//! Log entries are grouped into segments, each stored under the index of its first entry.
//!
//! For small entries, a key costs fjall more than the entry itself, in the journal, memtable and
//! tables. Entries that are written together therefore share a key. Segments are immutable: if the
//! log is truncated within one, the next segment and the log's bounds determine where it ends.
//!
//! To find an entry, take the last segment that starts at or before the entry's index.
//! [`lowest_segment_key`] limits how far back that segment can start.
//!
//! Compaction drops only whole tables. A node never reads leftover entries, because the log's
//! bounds are synced first.

use std::ops::RangeInclusive;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use bytes::Bytes;
use fjall::Slice;

use super::engine::{EngineError, Fjall, KeyValues, Space, WriteBatch};
use crate::raft::{Entry, HardState, Index};
use crate::storage::StorageError;
use crate::storage::records::{
    Bounds, Owner, StoredSnapshot, Unreadable, decode_record, encode_record, encode_segment, segment_from_bytes,
};
use crate::storage::verify::VerifiedLog;

/// The approximate size of each batch of entries when populating a new database.
const FILL_BYTES: u64 = 4 << 20;

fn open_error(error: fjall::Error, path: &Path) -> EngineError {
    let path = path.to_owned();
    match error {
        fjall::Error::Locked => EngineError::Failed(StorageError::Locked { path }),
        error => match error.into() {
            EngineError::Failed(StorageError::Io { source, .. }) => {
                EngineError::Failed(StorageError::Io { doing: "opening", path, source })
            }
            other => other,
        },
    }
}

fn unreadable(error: EngineError) -> Unreadable {
    match error {
        EngineError::Damaged(reason) => Unreadable::Damaged(format!("unreadable: {reason}")),
        EngineError::Failed(error) => Unreadable::Failed(error.to_string()),
    }
}

/// Runs a read, and reports a panic in fjall as corruption.
fn catching_panics<T>(read: impl FnOnce() -> Result<T, Unreadable>) -> Result<T, Unreadable> {
    catch_unwind(AssertUnwindSafe(read)).unwrap_or_else(|_| Err("reading the database panicked".into()))
}

/// An open database.
pub(super) struct Database(Box<dyn KeyValues>);

/// The full contents of a log database.
pub(super) struct Contents {
    pub(super) owner: Owner,
    pub(super) bounds: Bounds,
    pub(super) hard_state: HardState,
    pub(super) snapshot: Option<StoredSnapshot>,
    /// The log entries, up to the first unreadable one.
    pub(super) entries: Vec<Entry>,
    pub(super) unreadable: Option<String>,
}

/// The changes to write in one atomic batch.
pub(super) struct Change<'a> {
    pub(super) puts: Vec<&'a Entry>,
    /// The indexes truncated from the end of the log. This includes indexes that the same batch
    /// refills with new entries.
    pub(super) removes: Vec<Index>,
    pub(super) bounds: Bounds,
    pub(super) hard_state: HardState,
    pub(super) pointer: SnapshotPointer<'a>,
}

/// How a batch updates the pointer to the latest snapshot.
#[derive(Clone, Copy)]
pub(super) enum SnapshotPointer<'a> {
    Keep,
    Set(&'a StoredSnapshot),
    Clear,
}

impl<'a> Change<'a> {
    /// Returns a change that leaves the entries as they are.
    pub(super) const fn of_pointer(bounds: Bounds, hard_state: HardState, pointer: SnapshotPointer<'a>) -> Self {
        Self { puts: Vec::new(), removes: Vec::new(), bounds, hard_state, pointer }
    }
}

/// Returns a no-op write to the `log` keyspace, for batches that change no entry. The write deletes
/// an unused key.
///
/// It uses the key right after the last entry. With a more distant key, the key range of fjall's
/// next table would overlap all older tables.
fn noop_log_write(bounds: Bounds) -> (Space, Slice, Option<Slice>) {
    (Space::Log, key(bounds.last.index.next()), None)
}

fn key(index: Index) -> Slice {
    Slice::new(&index.0.to_be_bytes())
}

impl Database {
    pub(super) fn new(store: Box<dyn KeyValues>) -> Self {
        Self(store)
    }

    /// Creates an empty database.
    pub(super) fn create(path: &Path) -> Result<Self, StorageError> {
        let store = match crate::util::durable::disposable_root(path) {
            Some(root) => super::template::copy(root, path)?,
            None => Fjall::create(path)?,
        };
        Ok(Self(Box::new(store)))
    }

    /// Opens an existing database. A panic in fjall is reported as corruption.
    pub(super) fn open(path: &Path) -> Result<Self, EngineError> {
        match catch_unwind(AssertUnwindSafe(|| Fjall::open(path))) {
            Ok(Ok(Ok(store))) => Ok(Self(Box::new(store))),
            Ok(Ok(Err(name))) => Err(EngineError::Damaged(format!("keyspace `{name}` is missing"))),
            Ok(Err(error)) => Err(open_error(error, path)),
            Err(_) => Err(EngineError::Damaged("opening the database panicked".to_owned())),
        }
    }

    fn meta<T>(&self, key: &str, read: impl Fn(&[u8]) -> Result<T, Unreadable>) -> Result<Option<T>, Unreadable> {
        let value =
            catching_panics(|| self.0.meta(key).map_err(|error| unreadable(error).with_subject(&format!("`{key}`"))))?;
        value.map(|bytes| read(&bytes).map_err(|reason| reason.with_subject(&format!("`{key}`")))).transpose()
    }

    pub(super) fn owner(&self) -> Result<Option<Owner>, Unreadable> {
        self.meta("owner", decode_record)
    }

    pub(super) fn bounds(&self) -> Result<Option<Bounds>, Unreadable> {
        self.meta("bounds", decode_record)
    }

    pub(super) fn hard_state(&self) -> Result<Option<HardState>, Unreadable> {
        self.meta("hard", decode_record)
    }

    pub(super) fn snapshot(&self) -> Result<Option<StoredSnapshot>, Unreadable> {
        let read = |bytes: &[u8]| if bytes.is_empty() { Ok(None) } else { StoredSnapshot::from_bytes(bytes).map(Some) };
        Ok(self.meta("snap", read)?.flatten())
    }

    /// Reads the whole database.
    pub(super) fn read_all(&self) -> Result<Contents, Unreadable> {
        let missing = |key: &str| format!("the database has lost its record `{key}`");
        let owner = self.owner()?.ok_or_else(|| missing("owner"))?;
        let bounds = self.bounds()?.ok_or_else(|| missing("bounds"))?;
        let hard_state = self.hard_state()?.ok_or_else(|| missing("hard"))?;
        let snapshot = self.snapshot()?;
        let first = bounds.base.position.index.next();
        let mut entries = Vec::new();
        let unreadable = match self.scan(lowest_segment_key(first), first..=bounds.last.index, &mut entries) {
            Ok(()) => None,
            Err(Unreadable::Damaged(reason)) => Some(reason),
            Err(other @ (Unreadable::Newer(_) | Unreadable::Failed(_))) => return Err(other),
        };
        Ok(Contents { owner, bounds, hard_state, snapshot, entries, unreadable })
    }

    /// Appends the `wanted` entries to `entries`, up to the first unreadable one. Reads no earlier
    /// segment than it must, so that damage there has no effect.
    pub(super) fn read_entries(
        &self,
        wanted: RangeInclusive<Index>,
        entries: &mut Vec<Entry>,
    ) -> Result<(), Unreadable> {
        let first = *wanted.start();
        let mut keys = (lowest_segment_key(first).0..=first.0).rev().map(Index);
        let first_key = keys.find(|key| self.has_segment(*key..=*key)).unwrap_or(first);
        self.scan(first_key, wanted, entries)
    }

    /// Returns whether a readable segment starts at one of `keys`.
    pub(super) fn has_segment(&self, keys: RangeInclusive<Index>) -> bool {
        let mut found = false;
        let scanned = catching_panics(|| {
            self.0.log(keys.start().0, keys.end().0, &mut |segment| {
                found = segment.is_ok();
                false
            });
            Ok(())
        });
        scanned.is_ok() && found
    }

    /// Appends the `wanted` entries of the segments from `first_key` on to `entries`.
    fn scan(
        &self,
        first_key: Index,
        wanted: RangeInclusive<Index>,
        entries: &mut Vec<Entry>,
    ) -> Result<(), Unreadable> {
        if wanted.is_empty() {
            return Ok(());
        }
        catching_panics(|| {
            let mut result = Ok(());
            self.0.log(first_key.0, wanted.end().0, &mut |found| {
                result = found.map_err(unreadable).and_then(|(key, value)| {
                    let key = <[u8; 8]>::try_from(key).map_err(|_| "the log has a key that is not a valid index")?;
                    let key = Index(u64::from_be_bytes(key));
                    append_segment(entries, key, segment_from_bytes(key, value)?, wanted.clone());
                    Ok(())
                });
                result.is_ok()
            });
            result
        })
    }

    /// Returns whether the database uses the oldest on-disk format. That format has an empty
    /// placeholder at log key 0.
    pub(super) fn is_first_format(&self) -> bool {
        self.has_segment(Index::ZERO..=Index::ZERO)
    }

    /// Writes one batch and syncs it.
    pub(super) fn commit(&self, change: &Change<'_>) -> Result<(), StorageError> {
        let encoding = |why| StorageError::Database { doing: "encoding", why };
        let mut batch = WriteBatch::with_capacity(change.removes.len() + 4);
        let mut record = Vec::new();
        for segment in split_into_segments(&change.puts) {
            encode_segment(segment, &mut record).map_err(encoding)?;
            batch.push((Space::Log, key(segment[0].index), Some(Slice::new(&record))));
        }
        // A batch must not both write and remove the same key, so don't remove keys that were just
        // written.
        let written = batch.len();
        for removed in change.removes.iter().copied().map(key) {
            if batch[..written].binary_search_by(|(_, key, _)| key.cmp(&removed)).is_err() {
                batch.push((Space::Log, removed, None));
            }
        }
        if batch.is_empty() {
            batch.push(noop_log_write(change.bounds));
        }
        let mut meta = |key: &str, value: Vec<u8>| batch.push((Space::Meta, key.into(), Some(value.into())));
        match change.pointer {
            SnapshotPointer::Keep => {}
            SnapshotPointer::Set(snapshot) => meta("snap", snapshot.to_bytes().map_err(encoding)?),
            SnapshotPointer::Clear => meta("snap", Vec::new()),
        }
        meta("hard", encode_record(&change.hard_state).map_err(encoding)?);
        meta("bounds", encode_record(&change.bounds).map_err(encoding)?);
        self.0.commit(batch)
    }

    /// Frees the space of entries before `first`. The log's new start index must already be
    /// durable.
    pub(super) fn discard_before(&self, first: Index) -> Result<(), StorageError> {
        match lowest_segment_key(first).previous() {
            Index::ZERO => Ok(()),
            last => self.0.discard(last.0),
        }
    }

    /// Populates an empty database with `log`. The `owner` record marks the database as complete,
    /// so it is written last. `body` is that of the log's snapshot, unless it is a file.
    pub(super) fn fill(
        self,
        owner: Owner,
        log: &VerifiedLog,
        body: Option<Bytes>,
        hard_state: HardState,
    ) -> Result<Self, StorageError> {
        let bounds = Bounds::from_shape(&log.shape);
        let mut puts = Vec::new();
        let mut bytes = 0;
        for entry in &log.entries {
            puts.push(entry);
            bytes += entry.cost_bytes();
            if bytes >= FILL_BYTES {
                let puts = std::mem::take(&mut puts);
                self.commit(&Change { puts, removes: Vec::new(), bounds, hard_state, pointer: SnapshotPointer::Keep })?;
                bytes = 0;
            }
        }
        let snapshot = log.snapshot.clone().map(|meta| StoredSnapshot { meta, body });
        let pointer = snapshot.as_ref().map_or(SnapshotPointer::Clear, SnapshotPointer::Set);
        self.commit(&Change { puts, removes: Vec::new(), bounds, hard_state, pointer })?;
        let encoded = encode_record(&owner).map_err(|why| StorageError::Database { doing: "encoding", why })?;
        self.0.commit(vec![(Space::Meta, "owner".into(), Some(encoded.into())), noop_log_write(bounds)])?;
        Ok(self)
    }
}

/// A new segment starts at every log index that is a multiple of this. The value is part of the
/// on-disk format.
const SEGMENT_ALIGNMENT: u64 = 256;
/// A log segment (a run of entries stored under one key) ends once it reaches this size.
const SEGMENT_BYTES: u64 = 64 << 10;

/// Returns the lowest possible key of the segment that contains `index`. A segment's key is its
/// first index.
///
/// Never returns 0. No entry has that index, and the oldest on-disk format stores an empty
/// placeholder there.
fn lowest_segment_key(index: Index) -> Index {
    Index((index.0 / SEGMENT_ALIGNMENT * SEGMENT_ALIGNMENT).max(1))
}

/// Splits consecutive entries into non-empty segments.
fn split_into_segments<'a>(entries: &'a [&'a Entry]) -> impl Iterator<Item = &'a [&'a Entry]> {
    let mut bytes = 0;
    entries.chunk_by(move |entry, next| {
        bytes += entry.cost_bytes();
        let continues = bytes < SEGMENT_BYTES && lowest_segment_key(next.index) != next.index;
        if !continues {
            bytes = 0;
        }
        continues
    })
}

/// Appends a segment to `log`, replacing any entries at or after `key` and skipping those outside
/// `bounds`. Segments must be passed in key order.
fn append_segment(log: &mut Vec<Entry>, key: Index, segment: Vec<Entry>, bounds: RangeInclusive<Index>) {
    while log.pop_if(|replaced| replaced.index >= key).is_some() {}
    log.extend(segment.into_iter().filter(|entry| bounds.contains(&entry.index)));
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::collections::BTreeMap;

    use super::*;
    use crate::raft::{Digest, EntryKind, LogPosition, NodeId};
    use crate::storage::fjall::EachEntry;
    use crate::storage::log_shape::LogShape;

    /// An in-memory store that discards compacted keys immediately. fjall usually keeps them
    /// longer, which would hide a bug that discards a key too early.
    #[derive(Default)]
    struct EagerDiscardStore(RefCell<BTreeMap<(Space, Slice), Slice>>);

    impl KeyValues for EagerDiscardStore {
        fn commit(&self, batch: WriteBatch) -> Result<(), StorageError> {
            let mut all = self.0.borrow_mut();
            for (space, key, value) in batch {
                match value {
                    Some(value) => all.insert((space, key), value),
                    None => all.remove(&(space, key)),
                };
            }
            Ok(())
        }

        fn discard(&self, last: u64) -> Result<(), StorageError> {
            self.0.borrow_mut().retain(|(space, at), _| *space == Space::Meta || *at > key(Index(last)));
            Ok(())
        }

        fn meta(&self, key: &str) -> Result<Option<Vec<u8>>, EngineError> {
            Ok(self.0.borrow().get(&(Space::Meta, key.into())).map(|value| value.to_vec()))
        }

        fn log(&self, first: u64, last: u64, each: &mut EachEntry<'_>) {
            let [first, last] = [first, last].map(|index| (Space::Log, key(Index(index))));
            self.0.borrow().range(first..=last).all(|((_, key), value)| each(Ok((key, value))));
        }
    }

    #[test]
    fn compaction_keeps_segment_holding_first_remaining_entry() {
        let mut log = VerifiedLog::default();
        for index in 1..=600 {
            let position = LogPosition::new(index, 1);
            let entry = Entry::chained(log.shape.chain(), position, EntryKind::Command, 0, "x".into());
            log.shape.push(&entry).unwrap();
            log.entries.push(entry);
        }
        let owner = Owner { cluster: 1, node: NodeId(1), store: 1 };
        let hard_state = HardState::default();
        let database = Database::new(Box::<EagerDiscardStore>::default()).fill(owner, &log, None, hard_state).unwrap();
        for first in [2, 255, 256, 257, 511, 512, 600] {
            let (position, chain) = log.shape.at(Index(first - 1)).unwrap();
            let start = Bounds::from_shape(&LogShape::new(crate::raft::Base { position, chain }));
            let bounds = Bounds { last: log.shape.last(), chain: log.shape.chain(), ..start };
            let pointer = SnapshotPointer::Keep;
            let change = Change { puts: Vec::new(), removes: Vec::new(), bounds, hard_state, pointer };
            database.commit(&change).and_then(|()| database.discard_before(Index(first))).unwrap();
            assert_eq!(database.read_all().unwrap().entries, log.entries[first as usize - 1..], "{first}");
        }
    }

    fn entries(indexes: RangeInclusive<u64>, term: u64, bytes: usize) -> Vec<Entry> {
        let entry = |index| {
            let position = LogPosition::new(index, term);
            Entry::chained(Digest::default(), position, EntryKind::Command, 0, vec![0; bytes].into())
        };
        indexes.map(entry).collect()
    }

    #[test]
    fn log_segment_ends_at_aligned_index_or_size_limit() {
        let keys = |entries: Vec<Entry>| -> Vec<_> {
            split_into_segments(&entries.iter().collect::<Vec<_>>()).map(|segment| segment[0].index.0).collect()
        };
        assert_eq!(keys(entries(250..=600, 1, 10)), [250, 256, 512]);
        assert_eq!(keys(entries(253..=260, 1, 32 << 10)), [253, 255, 256, 258, 260]);
    }

    #[test]
    fn reading_segments_drops_overwritten_and_out_of_bounds_entries() {
        let mut log = Vec::new();
        for (key, last, term) in [(1, 9, 1), (5, 8, 2)] {
            append_segment(&mut log, Index(key), entries(key..=last, term, 0), Index(4)..=Index(6));
        }
        let positions: Vec<_> = log.iter().map(|entry| (entry.index.0, entry.term.0)).collect();
        assert_eq!(positions, [(4, 1), (5, 2), (6, 2)]);
    }
}
