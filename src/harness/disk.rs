//! The simulated disk of the harness. Synced writes survive a crash, and queued writes do not.
//!
//! Each write must continue the log without a gap, and no entry may be written before its term
//! (paper Figure 2).

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_128;

use super::Machine;
use crate::raft::{
    Base, ChunkRequest, Configuration, Digest, Entry, EntryKind, Epoch, HardState, Index, Input, LogPosition, Persist,
    PersistSnapshot, Recovered, SnapshotMeta, SnapshotPiece, SnapshotRequest,
};

/// The durable contents of a disk.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stored {
    /// The number of times the node has started.
    pub epoch: Epoch,
    /// The current term and vote.
    pub hard_state: HardState,
    /// The newest snapshot and its body.
    pub snapshot: Option<(SnapshotMeta, Bytes)>,
    /// The entry before the first of `entries`.
    pub base: Base,
    /// The log entries after `base`.
    pub entries: Vec<Entry>,
}

impl Stored {
    /// Creates a log with one command per item of `terms`, starting at index 1. The current term is
    /// that of the last entry, with no vote.
    ///
    /// If `commands` is shorter than `terms`, each remaining entry gets its own position (such as
    /// `3@2`) as its command. Two logs built from the same terms are therefore identical.
    #[must_use]
    pub fn from_terms(terms: &[u64], commands: &[Bytes]) -> Self {
        let mut stored = Self::default();
        let mut chain = Digest::default();
        for (offset, term) in terms.iter().enumerate() {
            let position = LogPosition::new(offset as u64 + 1, *term);
            let command = commands.get(offset).cloned().unwrap_or_else(|| Bytes::from(position.to_string()));
            let entry = Entry::chained(chain, position, EntryKind::Command, 0, command);
            chain = entry.chain;
            stored.entries.push(entry);
        }
        stored.hard_state.current_term = stored.last().term;
        stored
    }

    /// Adds a snapshot that covers the first `count` entries, without removing them from the log.
    /// The log must begin at index 1.
    #[must_use]
    pub fn with_snapshot(mut self, count: usize, configuration: Configuration) -> Self {
        let covered = &self.entries[..count.min(self.entries.len())];
        if let Some(last) = covered.last() {
            let mut machine = Machine::default();
            for entry in covered {
                machine.apply(entry);
            }
            self.snapshot = Some(machine.snapshot(request_at(last, configuration)));
        }
        self
    }

    /// Returns the position of the last entry.
    #[must_use]
    pub fn last(&self) -> LogPosition {
        self.entries.last().map_or(self.base.position, Entry::position)
    }

    /// Returns `true` if the entry at `index` has the chain hash `chain`, or is covered by a
    /// snapshot.
    #[must_use]
    pub fn holds(&self, index: Index, chain: Digest) -> bool {
        let base = &self.base;
        let entry = self.entries.iter().find(|entry| entry.index == index);
        let found = entry.map(|entry| entry.chain).or_else(|| (index == base.position.index).then_some(base.chain));
        found.map_or(index < base.position.index, |found| found == chain)
    }

    /// Returns the initial state for a core. `quarantine` is the reason the log may be incomplete.
    #[must_use]
    pub fn recovered(&self, quarantine: Option<String>) -> Recovered {
        Recovered {
            epoch: self.epoch,
            hard_state: self.hard_state,
            snapshot: self.snapshot.as_ref().map(|(meta, _)| meta.clone()),
            base: self.base,
            entries: self.entries.clone(),
            quarantine,
            promised: None,
        }
    }

    fn write(&mut self, write: &Persist, files: &BTreeMap<LogPosition, Bytes>) {
        if let Some(hard_state) = write.hard_state {
            self.hard_state = hard_state;
        }
        if let Some(from) = write.truncate_from {
            self.entries.retain(|entry| entry.index < from);
        }
        for entry in &write.entries {
            assert_eq!(entry.index, self.last().index.next(), "a write leaves a gap: {write:?}");
            let term = self.hard_state.current_term;
            assert!(entry.term <= term, "entry {} is written while term {term} is durable", entry.position());
            self.entries.push(entry.clone());
        }
        if let Some(snapshot) = &write.snapshot {
            let meta = snapshot.meta.clone();
            let body = files.get(&meta.last).cloned().unwrap_or_default();
            assert_eq!(Digest(xxh3_128(&body)), meta.checksum, "snapshot {} has another body", meta.last);
            if snapshot.discard_log {
                self.entries.clear();
                self.base = Base { position: meta.last, chain: meta.chain };
            }
            self.snapshot = Some((meta, body));
        }
        if let Some(base) = write.compact_to {
            self.entries.retain(|entry| entry.index > base.position.index);
            self.base = base;
        }
    }
}

/// A simulated disk and its pending writes.
#[derive(Clone, Debug, Default)]
pub struct Disk {
    /// The state that survives a crash.
    pub synced: Stored,
    /// Writes that are not synced yet, oldest first.
    pub queue: VecDeque<Persist>,
    /// Whether writes wait in the queue until they are explicitly synced.
    pub held: bool,
    /// Whether the node knows that it has lost log entries and is still waiting for a leader to
    /// restore them.
    pub lost: bool,
    /// Where the log ended before the node lost entries. The node may have promised a leader that
    /// it stores everything up to here. `None` if nothing was lost or the exact position is
    /// unknown.
    pub promised: Option<LogPosition>,
    /// The contents of the snapshot files, keyed by each snapshot's last entry. Includes the latest
    /// durable snapshot and any that are still being recorded.
    pub files: BTreeMap<LogPosition, Bytes>,
    /// A partially received snapshot. It is kept out of `files`, where it could collide with a
    /// snapshot that the node itself takes at the same log position.
    pub incoming: Option<(LogPosition, Vec<u8>)>,
}

impl Disk {
    /// Makes the oldest write durable and returns it.
    pub fn sync_one(&mut self) -> Option<Persist> {
        let write = self.queue.pop_front()?;
        for SnapshotPiece { last, offset, bytes } in &write.pieces {
            if *offset == 0 {
                self.incoming = Some((*last, Vec::new()));
            }
            let body =
                self.incoming.as_mut().filter(|(position, body)| (*position, body.len() as u64) == (*last, *offset));
            body.expect("a piece continues those before it").1.extend_from_slice(bytes);
        }
        if let Some(PersistSnapshot { meta, .. }) = &write.snapshot
            && let Some((last, body)) = self.incoming.take_if(|(last, _)| *last == meta.last)
            && Digest(xxh3_128(&body)) == meta.checksum
        {
            self.files.insert(last, body.into());
        }
        self.synced.write(&write, &self.files);
        self.promised = self.promised.max(self.promised.map(|_| self.synced.last()));
        if let Some((meta, body)) = self.synced.snapshot.as_ref().filter(|_| write.snapshot.is_some()) {
            self.files.insert(meta.last, body.clone());
            self.files.retain(|last, _| last.index >= meta.last.index);
        }
        Some(write)
    }

    /// Reads a chunk of a snapshot, and returns the result as an input for the core.
    pub(super) fn read_chunk(&self, request: ChunkRequest) -> Input {
        let ChunkRequest { meta, to, offset, length } = request;
        let last = meta.last;
        match self.files.get(&last) {
            Some(body) if offset > 0 || Digest(xxh3_128(body)) == meta.checksum => {
                let from = (offset as usize).min(body.len());
                let chunk = body.slice(from..from.saturating_add(length).min(body.len()));
                Input::ChunkRead { last, to, offset, chunk }
            }
            Some(_) | None => Input::SnapshotDamaged { last },
        }
    }
}

/// Builds the request that a core would make for a snapshot whose last entry is `last`.
pub(super) fn request_at(last: &Entry, configuration: Configuration) -> SnapshotRequest {
    SnapshotRequest { last: last.position(), chain: last.chain, configuration, proposed_at_us: last.proposed_at_us }
}
