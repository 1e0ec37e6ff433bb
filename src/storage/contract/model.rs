//! A model of the Raft log that generates writes for storage tests.

use crate::raft::{
    Base, Batch, Configuration, Digest, Entry, EntryKind, HardState, Index, LogPosition, NodeId, Persist,
    PersistSnapshot, Recovered, SnapshotMeta, SnapshotPiece, SyncPoint, Term,
};
use crate::storage::{Identity, Storage};
use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_128;

pub fn identity() -> Identity {
    Identity { cluster: 0xC1u128, node: NodeId(1), configuration: Configuration::first(3) }
}

pub(crate) fn hard(term: u64, vote: Option<u64>) -> HardState {
    HardState { current_term: Term(term), voted_for: vote.map(NodeId) }
}

/// An in-memory log. Each mutating method returns the write that the Raft core would issue.
#[derive(Clone, Debug, Default)]
pub struct Log {
    pub base: Base,
    pub entries: Vec<Entry>,
    pub hard_state: HardState,
    pub snapshot: Option<SnapshotMeta>,
    pub number: u64,
}

impl Log {
    pub(crate) fn last(&self) -> LogPosition {
        self.entries.last().map_or(self.base.position, Entry::position)
    }

    pub(crate) fn chain(&self) -> Digest {
        self.entries.last().map_or(self.base.chain, |entry| entry.chain)
    }

    pub(crate) fn entry(&self, index: u64) -> &Entry {
        self.entries.iter().find(|entry| entry.index.0 == index).expect("the entry should be in the log")
    }

    pub fn persist(&mut self) -> Persist {
        self.number += 1;
        Persist {
            point: SyncPoint { number: self.number, term: self.hard_state.current_term, index: self.last().index },
            hard_state: None,
            truncate_from: None,
            entries: Batch::default(),
            snapshot: None,
            compact_to: None,
            pieces: Vec::new(),
        }
    }

    /// Appends `count` entries of `bytes` bytes each at `term`.
    pub fn append(&mut self, term: u64, count: usize, bytes: usize) -> Persist {
        let mut entries = Vec::new();
        for _ in 0..count {
            let index = self.last().index.next();
            // Give each command distinct bytes, so that tests can locate an entry by searching the
            // database's journal file.
            let seed = xxh3_128(&[index.0.to_le_bytes(), term.to_le_bytes()].concat());
            let command: Vec<u8> =
                (0..bytes as u64).map(|at| xxh3_128(&(seed + u128::from(at)).to_le_bytes()) as u8 | 1).collect();
            let position = LogPosition { index, term: Term(term) };
            let entry = Entry::chained(self.chain(), position, EntryKind::Command, index.0 * 10, Bytes::from(command));
            self.entries.push(entry.clone());
            entries.push(entry);
        }
        Persist { entries: entries.into(), ..self.persist() }
    }

    pub fn vote(&mut self, term: u64, vote: Option<u64>) -> Persist {
        self.hard_state = hard(term, vote);
        Persist { hard_state: Some(self.hard_state), ..self.persist() }
    }

    /// Replaces the entries at and after `from` with `count` entries of `term`.
    pub(crate) fn replace(&mut self, from: u64, term: u64, count: usize) -> Persist {
        self.entries.retain(|entry| entry.index.0 < from);
        Persist { truncate_from: Some(Index(from)), ..self.append(term, count, 20) }
    }

    pub(crate) fn meta(&self, index: u64, body: &[u8]) -> SnapshotMeta {
        let entry = self.entry(index);
        SnapshotMeta {
            last: entry.position(),
            chain: entry.chain,
            configuration: Configuration::first(3),
            proposed_at_us: entry.proposed_at_us,
            digest: Digest(7),
            size_bytes: body.len() as u64,
            checksum: Digest(xxh3_128(body)),
        }
    }

    /// Records a snapshot whose body is already written, and compacts the log up to `compact_to`.
    pub(crate) fn take_snapshot(&mut self, meta: &SnapshotMeta, compact_to: u64) -> Persist {
        if let Some(at) = self.entries.iter().position(|entry| entry.index.0 == compact_to) {
            self.base = Base { position: self.entries[at].position(), chain: self.entries[at].chain };
            self.entries.drain(..=at);
        }
        self.snapshot = Some(meta.clone());
        let snapshot = Some(PersistSnapshot { meta: meta.clone(), discard_log: false });
        Persist { snapshot, compact_to: Some(self.base), ..self.persist() }
    }

    /// Replaces the whole log with a snapshot received from a leader.
    pub(crate) fn install(&mut self, meta: &SnapshotMeta, body: &[u8]) -> Persist {
        self.base = Base { position: meta.last, chain: meta.chain };
        self.entries.clear();
        self.snapshot = Some(meta.clone());
        let (begin, end) = body.split_at(body.len() / 2);
        let piece = |offset, bytes| SnapshotPiece { last: meta.last, offset, bytes: Bytes::copy_from_slice(bytes) };
        let pieces = vec![piece(0, begin), piece(begin.len() as u64, end)];
        Persist { pieces, snapshot: Some(PersistSnapshot { meta: meta.clone(), discard_log: true }), ..self.persist() }
    }

    /// Returns a write with only the first chunk of a snapshot from a leader.
    pub(crate) fn receive(&mut self, last: LogPosition, begin: &'static [u8]) -> Persist {
        let pieces = vec![SnapshotPiece { last, offset: 0, bytes: Bytes::from_static(begin) }];
        Persist { pieces, ..self.persist() }
    }

    /// Asserts that the recovered state matches this log and is not quarantined.
    pub fn assert_is(&self, recovered: &Recovered) {
        assert_eq!(recovered.quarantine, None);
        self.assert_content_is(recovered);
    }

    fn assert_content_is(&self, recovered: &Recovered) {
        assert_eq!(recovered.hard_state, self.hard_state);
        assert_eq!(recovered.base, self.base);
        assert_eq!(
            recovered.entries.iter().map(Entry::position).collect::<Vec<_>>(),
            self.entries.iter().map(Entry::position).collect::<Vec<_>>()
        );
        assert_eq!(recovered.entries, self.entries);
        assert_eq!(recovered.snapshot, self.snapshot);
    }
}

/// Persists `writes`, panicking on failure.
pub fn put(store: &mut dyn Storage, writes: &[Persist]) {
    store.persist(writes).expect("the writes should be persisted");
}

/// Loads the store's recovered state, panicking on failure.
pub fn load(store: &mut dyn Storage) -> Recovered {
    store.load().expect("the store should load").recovered
}

/// Writes the body of a locally taken snapshot.
pub(crate) fn write_body(store: &dyn Storage, last: LogPosition, body: &'static [u8]) -> (u64, Digest) {
    store.snapshots().write(last, Box::new(move |to| to.write_all(body))).expect("the body should be written")
}

/// Reads an entire snapshot body.
pub(crate) fn read_body(store: &dyn Storage, meta: &SnapshotMeta) -> Vec<u8> {
    let mut body = Vec::new();
    let mut reader = store.snapshots().open(meta).expect("the body should open");
    reader.read_to_end(&mut body).expect("the body should be readable");
    body
}
