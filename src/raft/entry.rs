//! Log entries (paper §5.3) and the hash chain that links them.
//!
//! Each entry stores a hash of the whole log up to itself. Comparing two such hashes verifies Log
//! Matching (Figure 3) and detects corruption.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::types::{Digest, Index, LogPosition, Term};

/// The kind of a log entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum EntryKind {
    /// An empty entry that each new leader appends (§8). The state machine does not see it.
    NoOp,
    /// A client's command.
    Command,
    /// A new [`Configuration`](super::Configuration) (§6). The state machine does not see it.
    Configuration,
    /// A request to open a client session, or to apply a command within a session (thesis 6.3).
    Session,
}

impl EntryKind {
    /// Returns `true` if clients propose entries of this kind.
    #[must_use]
    pub const fn is_from_client(self) -> bool {
        matches!(self, Self::Command | Self::Session)
    }
}

/// One entry of the replicated log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry {
    /// The term of the leader that created the entry.
    pub term: Term,
    /// The log index, starting at 1.
    pub index: Index,
    /// The kind of entry.
    pub kind: EntryKind,
    /// When the leader appended the entry, in microseconds. Timestamps never decrease along the
    /// log, even across leaders.
    pub proposed_at_us: u64,
    /// The payload: a command or an encoded configuration. Empty for a no-op.
    pub command: Bytes,
    /// Hash of the log up to and including this entry.
    pub chain: Digest,
}

impl Entry {
    /// Creates an entry whose chain hash extends `before`, the previous entry's chain hash.
    #[must_use]
    pub fn chained(
        before: Digest,
        position: LogPosition,
        kind: EntryKind,
        proposed_at_us: u64,
        command: Bytes,
    ) -> Self {
        let chain = chain(before, position, kind, proposed_at_us, &command);
        Self { term: position.term, index: position.index, kind, proposed_at_us, command, chain }
    }

    /// Returns the index and term.
    #[must_use]
    pub const fn position(&self) -> LogPosition {
        LogPosition { index: self.index, term: self.term }
    }

    /// Returns `true` if this entry's chain hash correctly extends `before`, the previous entry's
    /// chain hash.
    #[must_use]
    pub fn continues(&self, before: Digest) -> bool {
        self.chain == chain(before, self.position(), self.kind, self.proposed_at_us, &self.command)
    }

    /// Returns the approximate size in bytes, in a message or in memory.
    #[must_use]
    pub fn cost_bytes(&self) -> u64 {
        self.command.len() as u64 + 48
    }
}

fn chain(before: Digest, position: LogPosition, kind: EntryKind, proposed_at_us: u64, command: &[u8]) -> Digest {
    let mut head = [0_u8; 41];
    head[..16].copy_from_slice(&before.0.to_le_bytes());
    head[16..24].copy_from_slice(&position.term.0.to_le_bytes());
    head[24..32].copy_from_slice(&position.index.0.to_le_bytes());
    head[32..40].copy_from_slice(&proposed_at_us.to_le_bytes());
    head[40] = match kind {
        EntryKind::NoOp => 0,
        EntryKind::Command => 1,
        EntryKind::Configuration => 2,
        EntryKind::Session => 3,
    };
    Digest(crate::util::codec::hash_of_parts(&[&head, command]))
}
