//! The state machine of the harness, which records its commands and hashes them into a digest.
//!
//! Entries must be applied in log order, each exactly once (paper §5.3).

use bytes::Bytes;
use xxhash_rust::xxh3::xxh3_128;

use crate::raft::{Digest, Entry, EntryKind, Index, SnapshotMeta, SnapshotRequest};
use crate::util::codec;

/// A state machine that records the commands it applies.
#[derive(Clone, Debug, Default)]
pub struct Machine {
    /// Every command that was applied, with its log index.
    pub commands: Vec<(Index, Bytes)>,
    /// A hash of all applied commands.
    pub digest: Digest,
    /// The index of the last applied entry.
    pub applied: Index,
    /// Whether the state machine is paused, so that committed entries wait in `queue`.
    pub held: bool,
    /// Committed entries that are not applied yet.
    pub queue: Vec<Entry>,
}

impl Machine {
    /// Applies the next entry of the log.
    pub fn apply(&mut self, entry: &Entry) {
        assert_eq!(entry.index, self.applied.next(), "entries reach the machine in order, each once");
        self.applied = entry.index;
        if entry.kind == EntryKind::Command {
            self.push(entry.index, entry.command.clone());
        }
    }

    fn push(&mut self, index: Index, command: Bytes) {
        self.digest = Digest(xxh3_128(&[&self.digest.0.to_le_bytes()[..], &command[..]].concat()));
        self.commands.push((index, command));
    }

    /// Returns the state as of `index`.
    #[must_use]
    pub fn at(&self, index: Index) -> Self {
        let mut machine = Self { applied: index.min(self.applied), ..Self::default() };
        for (at, command) in self.commands.iter().filter(|(at, _)| *at <= index) {
            machine.push(*at, command.clone());
        }
        machine
    }

    /// Takes a snapshot of the current state. The last applied entry must be `request.last`.
    ///
    /// # Panics
    ///
    /// Panics if the commands exceed [`codec::LIMIT_BYTES`].
    #[must_use]
    pub fn snapshot(&self, request: SnapshotRequest) -> (SnapshotMeta, Bytes) {
        let SnapshotRequest { last, chain, configuration, proposed_at_us } = request;
        assert_eq!(self.applied, last.index, "a snapshot is taken of what is applied");
        let body = codec::encode(&self.commands).unwrap_or_else(|error| panic!("a snapshot of all commands: {error}"));
        let body = Bytes::from(body);
        let meta = SnapshotMeta {
            last,
            chain,
            configuration,
            proposed_at_us,
            digest: self.digest,
            size_bytes: body.len() as u64,
            checksum: Digest(xxh3_128(&body)),
        };
        (meta, body)
    }

    /// Restores a state machine from a snapshot.
    #[must_use]
    pub fn restore(meta: &SnapshotMeta, body: &[u8]) -> Self {
        let mut machine = Self { applied: meta.last.index, ..Self::default() };
        let commands: Vec<(Index, Bytes)> = codec::decode(body).unwrap_or_default();
        for (index, command) in commands {
            machine.push(index, command);
        }
        assert_eq!(machine.digest, meta.digest, "the snapshot at {} is another state", meta.last);
        machine
    }
}
