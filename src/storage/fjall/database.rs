//! The log and what belongs to it as keys and records, in two keyspaces: `log`, index → segment, and `meta` with bounds, snapshot
//! pointer, owner and a copy of term and vote.
//!
//! Both are in every batch, so that neither keeps journals of the other alive, and a journal that is cut cuts both alike.
//!
//! Kept true: what one [`Database::commit`] changes is on disk together, synced, when it returns `Ok`.
//! Not here: the store below (`engine.rs`), opening a damaged database (`salvage.rs`), the bytes of records (`records.rs`),
//! segments (`segments.rs`).

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;

use fjall::Slice;

use super::engine::{EngineError, Fjall, KeyValues, Space, WriteBatch};
use super::segments;
use crate::raft::{Entry, HardState, Index, SnapshotMeta};
use crate::storage::StorageError;
use crate::storage::judge::VerifiedLog;
use crate::storage::records::{
    Bounds, Owner, Unreadable, encode_segment, seal, segment_from_bytes, snapshot_from_bytes, snapshot_to_bytes, unseal,
};

/// Bytes of entries in one batch when a new database is filled, about.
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

/// All that a database holds.
pub(super) struct Contents {
    pub(super) owner: Owner,
    pub(super) bounds: Bounds,
    pub(super) hard_state: HardState,
    pub(super) snapshot: Option<SnapshotMeta>,
    /// Up to the first that is unreadable.
    pub(super) entries: Vec<Entry>,
    pub(super) unreadable: Option<String>,
}

/// What one batch changes.
pub(super) struct Change<'a> {
    pub(super) puts: Vec<&'a Entry>,
    /// All entries that the log loses at its end, also those that `puts` replace.
    pub(super) removes: Vec<Index>,
    pub(super) bounds: Bounds,
    pub(super) hard_state: HardState,
    pub(super) pointer: SnapshotPointer<'a>,
}

/// What happens to the pointer to the newest snapshot.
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

/// A change of `log` for batches that change no entry: it removes the key after the last entry, which is not in use. A key far
/// from the end would make the next table overlap all older ones.
fn touch(bounds: Bounds) -> (Space, Slice, Option<Slice>) {
    (Space::Log, key(bounds.last.index.next()), None)
}

fn key(index: Index) -> Slice {
    Slice::new(&index.0.to_be_bytes())
}

impl Database {
    /// A database in an open store.
    pub(super) fn new(store: Box<dyn KeyValues>) -> Self {
        Self(store)
    }

    /// Creates an empty database.
    pub(in crate::storage) fn create(path: &Path) -> Result<Self, StorageError> {
        Ok(Self(Box::new(Fjall::create(path)?)))
    }

    /// Opens a database that exists. A panic of fjall counts as damage.
    pub(in crate::storage) fn open(path: &Path) -> Result<Self, EngineError> {
        match catch_unwind(AssertUnwindSafe(|| Fjall::open(path))) {
            Ok(Ok(Ok(store))) => Ok(Self(Box::new(store))),
            Ok(Ok(Err(name))) => Err(EngineError::Damaged(format!("keyspace `{name}` is missing"))),
            Ok(Err(error)) => Err(open_error(error, path)),
            Err(_) => Err(EngineError::Damaged("opening the database panicked".to_owned())),
        }
    }

    fn meta<T>(&self, key: &str, read: impl Fn(&[u8]) -> Result<T, Unreadable>) -> Result<Option<T>, Unreadable> {
        let value = self.0.meta(key).map_err(|error| unreadable(error).of(&format!("`{key}`")))?;
        value.map(|bytes| read(&bytes).map_err(|why| why.of(&format!("`{key}`")))).transpose()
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
        let (first, last) = (bounds.base.position.index.next(), bounds.last.index);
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

    /// Reads everything; the error says why that is impossible. A panic of fjall counts as damage.
    pub(super) fn read_all(&self) -> Result<Contents, Unreadable> {
        catch_unwind(AssertUnwindSafe(|| self.read())).unwrap_or_else(|_| Err("reading the database panicked".into()))
    }

    /// Whether the log has the placeholder under key 0 that only the first format wrote.
    pub(super) fn is_of_first_format(&self) -> bool {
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
            batch.push(touch(change.bounds));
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

    /// Frees the space of compacted entries. Bounds that begin with `first` must be durable already.
    pub(super) fn discard_before(&self, first: Index) -> Result<(), StorageError> {
        match segments::lowest_key(first).previous() {
            Index::ZERO => Ok(()),
            last => self.0.discard(last.0),
        }
    }

    /// Fills an empty database with `log`. Its owner is written last: a database without one is not used.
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
        self.0.commit(vec![(Space::Meta, "owner".into(), Some(sealed.into())), touch(bounds)])?;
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

    /// Discards all that it may, and at once. fjall mostly keeps more, which would hide a key that is still needed.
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
    fn compaction_keeps_the_segment_in_which_the_log_begins() {
        let mut log = VerifiedLog::default();
        for index in 1..=600 {
            let position = LogPosition::new(index, 1);
            let entry = Entry::chained(log.shape.chain(), position, EntryKind::Command, 0, "x".into());
            log.shape.push(&entry).expect("it is the next one");
            log.entries.push(entry);
        }
        let (owner, hard_state) = (Owner { cluster: 1, node: NodeId(1), store: 1 }, HardState::default());
        let database = Database::new(Box::<Strict>::default()).fill(owner, &log, hard_state).expect("it is written");
        for first in [2, 255, 256, 257, 511, 512, 600] {
            let (position, chain) = log.shape.at(Index(first - 1)).expect("it is in the log");
            let start = Bounds::of(&LogShape::new(crate::raft::Base { position, chain }));
            let bounds = Bounds { last: log.shape.last(), chain: log.shape.chain(), ..start };
            let pointer = SnapshotPointer::Keep;
            let change = Change { puts: Vec::new(), removes: Vec::new(), bounds, hard_state, pointer };
            database.commit(&change).and_then(|()| database.discard_before(Index(first))).expect("it is written");
            assert_eq!(database.read().expect("it is whole").entries, log.entries[first as usize - 1..], "{first}");
        }
    }
}
