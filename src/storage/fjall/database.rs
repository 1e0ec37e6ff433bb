//! The layout of the log in the key-value database.
//!
//! The `log` keyspace maps an index to a segment of entries. The `meta` keyspace holds the log's
//! bounds, the snapshot pointer, the owner, and a copy of the term and vote.
//!
//! Every batch writes to both keyspaces, so that neither pins old journals of the other, and a
//! truncated journal affects both equally. [`Database::commit`] is atomic and durable.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use fjall::Slice;

use super::engine::{EngineError, Fjall, KeyValues, Space, WriteBatch};
use super::segments;
use crate::raft::{Entry, HardState, Index, SnapshotMeta};
use crate::storage::StorageError;
use crate::storage::records::{
    Bounds, Owner, Unreadable, encode_segment, seal, segment_from_bytes, snapshot_from_bytes, snapshot_to_bytes, unseal,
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
        EngineError::Damaged(why) => Unreadable::Damaged(format!("unreadable: {why}")),
        EngineError::Failed(error) => Unreadable::Failed(error.to_string()),
    }
}

/// An open database.
pub(in crate::storage) struct Database(Box<dyn KeyValues>);

/// The full contents of a log database.
pub(super) struct Contents {
    pub(super) owner: Owner,
    pub(super) bounds: Bounds,
    pub(super) hard_state: HardState,
    pub(super) snapshot: Option<SnapshotMeta>,
    /// The log entries, up to the first unreadable one.
    pub(super) entries: Vec<Entry>,
    pub(super) unreadable: Option<String>,
}

/// The changes to write in one atomic batch.
pub(super) struct Change<'a> {
    pub(super) puts: Vec<&'a Entry>,
    /// The indexes truncated from the end of the log, including those that `puts` overwrites.
    pub(super) removes: Vec<Index>,
    pub(super) bounds: Bounds,
    pub(super) hard_state: HardState,
    pub(super) pointer: SnapshotPointer<'a>,
}

/// How a batch updates the pointer to the latest snapshot.
#[derive(Clone, Copy)]
pub(super) enum SnapshotPointer<'a> {
    Keep,
    Set(&'a SnapshotMeta),
    Clear,
}

impl<'a> SnapshotPointer<'a> {
    pub(super) fn to(meta: Option<&'a SnapshotMeta>) -> Self {
        meta.map_or(Self::Clear, Self::Set)
    }
}

/// Returns a no-op write to the `log` keyspace, for batches that change no entry. The write deletes
/// the unused key right after the last entry. A key far from the end of the log would make fjall's
/// next table overlap all older tables.
fn noop_log_write(bounds: Bounds) -> (Space, Slice, Option<Slice>) {
    (Space::Log, key(bounds.last.index.next()), None)
}

fn key(index: Index) -> Slice {
    Slice::new(&index.0.to_be_bytes())
}

impl Database {
    /// Wraps an open key-value store.
    pub(super) fn new(store: Box<dyn KeyValues>) -> Self {
        Self(store)
    }

    /// Creates an empty database.
    pub(in crate::storage) fn create(path: &Path) -> Result<Self, StorageError> {
        Ok(Self(Box::new(Fjall::create(path)?)))
    }

    /// Opens an existing database. A panic in fjall is reported as corruption.
    pub(in crate::storage) fn open(path: &Path) -> Result<Self, EngineError> {
        match catch_unwind(AssertUnwindSafe(|| Fjall::open(path))) {
            Ok(Ok(Ok(store))) => Ok(Self(Box::new(store))),
            Ok(Ok(Err(name))) => Err(EngineError::Damaged(format!("keyspace `{name}` is missing"))),
            Ok(Err(error)) => Err(open_error(error, path)),
            Err(_) => Err(EngineError::Damaged("opening the database panicked".to_owned())),
        }
    }

    fn meta<T>(&self, key: &str, read: impl Fn(&[u8]) -> Result<T, Unreadable>) -> Result<Option<T>, Unreadable> {
        let value = self.0.meta(key).map_err(|error| unreadable(error).with_subject(&format!("`{key}`")))?;
        value.map(|bytes| read(&bytes).map_err(|why| why.with_subject(&format!("`{key}`")))).transpose()
    }

    fn read(&self) -> Result<Contents, Unreadable> {
        let missing = |key: &str| format!("`{key}` is missing");
        let owner = self.meta("owner", unseal)?.ok_or_else(|| missing("owner"))?;
        let bounds: Bounds = self.meta("bounds", unseal)?.ok_or_else(|| missing("bounds"))?;
        let hard_state = self.meta("hard", unseal)?.ok_or_else(|| missing("hard"))?;
        let snapshot =
            self.meta("snap", |bytes| if bytes.is_empty() { Ok(None) } else { snapshot_from_bytes(bytes).map(Some) })?;
        let mut entries = Vec::new();
        let mut unreadable = None;
        let first = bounds.base.position.index.next();
        let last = bounds.last.index;
        if first <= last {
            self.0.log(segments::lowest_key(first).0, last.0, &mut |found| {
                let joined = found.map_err(self::unreadable).and_then(|(key, value)| {
                    let key = <[u8; 8]>::try_from(key).map_err(|_| "the log has a key that is not a valid index")?;
                    let key = Index(u64::from_be_bytes(key));
                    segments::join(&mut entries, key, segment_from_bytes(key, value)?, first..=last);
                    Ok(())
                });
                joined.map_err(|why| unreadable = Some(why)).is_ok()
            });
        }
        let unreadable = match unreadable {
            Some(other @ (Unreadable::Newer(_) | Unreadable::Failed(_))) => return Err(other),
            Some(Unreadable::Damaged(why)) => Some(why),
            None => None,
        };
        Ok(Contents { owner, bounds, hard_state, snapshot: snapshot.flatten(), entries, unreadable })
    }

    /// Reads the whole database. A panic in fjall is reported as corruption.
    pub(super) fn read_all(&self) -> Result<Contents, Unreadable> {
        catch_unwind(AssertUnwindSafe(|| self.read())).unwrap_or_else(|_| Err("reading the database panicked".into()))
    }

    /// Returns whether the database has the first on-disk format, which is recognized by a
    /// placeholder at log key 0.
    pub(super) fn is_first_format(&self) -> bool {
        let mut found = false;
        self.0.log(0, 0, &mut |placeholder| {
            found = placeholder.is_ok();
            false
        });
        found
    }

    /// Writes one batch and syncs it.
    pub(super) fn commit(&self, change: &Change<'_>) -> Result<(), StorageError> {
        let encoding = |why| StorageError::Database { doing: "encoding", why };
        let mut batch = WriteBatch::with_capacity(change.removes.len() + 4);
        let mut record = Vec::new();
        for segment in segments::split(&change.puts) {
            encode_segment(segment, &mut record).map_err(encoding)?;
            batch.push((Space::Log, key(segment[0].index), Some(Slice::new(&record))));
        }
        // A batch must not both write and remove a key.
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
            SnapshotPointer::Set(snapshot) => meta("snap", snapshot_to_bytes(snapshot).map_err(encoding)?),
            SnapshotPointer::Clear => meta("snap", Vec::new()),
        }
        meta("hard", seal(&change.hard_state).map_err(encoding)?);
        meta("bounds", seal(&change.bounds).map_err(encoding)?);
        self.0.commit(batch)
    }

    /// Frees the space of entries before `first`. The log's new start index must already be
    /// durable.
    pub(super) fn discard_before(&self, first: Index) -> Result<(), StorageError> {
        match segments::lowest_key(first).previous() {
            Index::ZERO => Ok(()),
            last => self.0.discard(last.0),
        }
    }

    /// Populates an empty database with `log`. The owner record is written last, because a database
    /// without one is treated as incomplete.
    pub(super) fn fill(self, owner: Owner, log: &VerifiedLog, hard_state: HardState) -> Result<Self, StorageError> {
        let bounds = Bounds::of(&log.shape);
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
        let pointer = SnapshotPointer::to(log.snapshot.as_ref());
        self.commit(&Change { puts, removes: Vec::new(), bounds, hard_state, pointer })?;
        let sealed = seal(&owner).map_err(|why| StorageError::Database { doing: "encoding", why })?;
        self.0.commit(vec![(Space::Meta, "owner".into(), Some(sealed.into())), noop_log_write(bounds)])?;
        Ok(self)
    }
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;
    use std::collections::BTreeMap;

    use super::*;
    use crate::raft::{EntryKind, LogPosition, NodeId};
    use crate::storage::fjall::EachEntry;
    use crate::storage::log_shape::LogShape;

    /// An in-memory store that discards compacted keys immediately. fjall usually keeps them
    /// longer, which would hide a bug that discards a key too early.
    #[derive(Default)]
    struct Strict(RefCell<BTreeMap<(Space, Slice), Slice>>);

    impl KeyValues for Strict {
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
        let database = Database::new(Box::<Strict>::default()).fill(owner, &log, hard_state).unwrap();
        for first in [2, 255, 256, 257, 511, 512, 600] {
            let (position, chain) = log.shape.at(Index(first - 1)).unwrap();
            let start = Bounds::of(&LogShape::new(crate::raft::Base { position, chain }));
            let bounds = Bounds { last: log.shape.last(), chain: log.shape.chain(), ..start };
            let pointer = SnapshotPointer::Keep;
            let change = Change { puts: Vec::new(), removes: Vec::new(), bounds, hard_state, pointer };
            database.commit(&change).and_then(|()| database.discard_before(Index(first))).unwrap();
            assert_eq!(database.read().unwrap().entries, log.entries[first as usize - 1..], "{first}");
        }
    }
}
