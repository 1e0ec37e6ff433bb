//! Sender and receiver state for a chunked snapshot transfer (paper §7, Figure 13).
//!
//! The leader pipelines chunks, as it does AppendEntries (thesis §10.2.1). Each chunk has its own
//! `stream` number. The reply echoes that number and reports how many bytes the follower has. From
//! this the leader detects a lost chunk, rewinds to it, and sends one chunk at a time until a reply
//! arrives. The follower accepts a chunk only if it starts where the previous one ended.
//!
//! Only in-flight chunks are held in memory: the leader reads each chunk from the snapshot file,
//! and the follower writes each chunk to disk before replying.

use std::collections::VecDeque;
use std::fmt;

use xxhash_rust::xxh3::Xxh3;

use super::message::SnapshotMeta;
use super::types::{Digest, Ticks};

/// The leader's state for sending a snapshot to one follower.
#[derive(Clone, Debug)]
pub(super) struct SnapshotSender {
    pub(super) meta: SnapshotMeta,
    /// The number of snapshot bytes that the follower has acknowledged.
    pub(super) acked: u64,
    /// The byte offset of the next chunk to send.
    next_offset: u64,
    /// The byte offset of the chunk currently being read from disk, if any.
    reading: Option<u64>,
    /// Whether the final chunk has been sent.
    is_all_sent: bool,
    /// Whether only one chunk may be in flight. Cleared when a chunk is acknowledged.
    is_probing: bool,
    /// The ID (the message's `stream` field) and byte offset of each unacknowledged chunk.
    in_flight: VecDeque<(u64, u64)>,
    /// The tick at which a chunk was last requested from disk, sent or acknowledged.
    active_at: Ticks,
    /// The sequence number of the leader's latest heartbeat when a chunk was last requested, sent
    /// or acknowledged. It tells a lost chunk from a slow one: messages arrive in order, so a
    /// follower that answers a later heartbeat should already have received the chunk.
    active_round: u64,
}

impl SnapshotSender {
    pub(super) const fn new(meta: SnapshotMeta) -> Self {
        Self {
            meta,
            acked: 0,
            next_offset: 0,
            reading: None,
            is_all_sent: false,
            is_probing: true,
            in_flight: VecDeque::new(),
            active_at: 0,
            active_round: 0,
        }
    }

    /// Decides whether to read the next chunk of `length` bytes now, given that at most
    /// `window_bytes` may be in flight.
    pub(super) fn next_read(&mut self, length: u64, window_bytes: u64) -> NextRead {
        if self.is_all_sent || self.reading == Some(self.next_offset) {
            return NextRead::Nothing;
        }
        let in_flight = self.next_offset - self.acked;
        if in_flight > 0 && self.is_probing {
            return NextRead::Nothing;
        }
        if in_flight > 0 && in_flight + length > window_bytes {
            return NextRead::WindowIsFull;
        }
        self.reading = Some(self.next_offset);
        NextRead::At(self.next_offset)
    }

    /// Records that the chunk at `offset` was read from disk. Returns `false` if the chunk is no
    /// longer needed.
    pub(super) fn finish_read(&mut self, offset: u64) -> bool {
        self.reading.take_if(|reading| *reading == offset && offset == self.next_offset).is_some()
    }

    /// Records that the pending chunk read failed.
    pub(super) fn read_failed(&mut self) {
        self.reading = None;
    }

    /// Records that the next chunk was sent. `stream` is the chunk's ID, which the follower echoes
    /// in its reply.
    pub(super) fn on_sent(&mut self, stream: u64, length: u64) {
        self.in_flight.push_back((stream, self.next_offset));
        self.next_offset += length;
        self.is_all_sent = self.next_offset >= self.meta.size_bytes;
    }

    /// Handles a follower's reply to a snapshot chunk. `stream` identifies the chunk, and
    /// `next_offset` is the number of bytes that the follower has. Returns `false` if the reply
    /// carries no new information.
    pub(super) fn on_reply(&mut self, stream: u64, next_offset: u64) -> bool {
        let position = self.in_flight.iter().position(|(sent, _)| *sent == stream);
        let acked_chunk = position.and_then(|position| self.in_flight.drain(..=position).next_back());
        if acked_chunk.is_some_and(|(_, offset)| next_offset < offset) {
            self.rewind(next_offset);
            return true;
        }
        let advanced = next_offset > self.acked;
        if advanced {
            self.acked = next_offset;
            if self.next_offset < next_offset {
                self.next_offset = next_offset;
                self.is_all_sent = false;
            }
        }
        self.is_probing &= acked_chunk.is_none();
        advanced || acked_chunk.is_some()
    }

    /// Restarts sending at `offset`, treating all later chunks as lost.
    pub(super) fn rewind(&mut self, offset: u64) {
        self.acked = offset;
        self.next_offset = offset;
        self.reading = None;
        self.is_all_sent = false;
        self.is_probing = true;
        self.in_flight.clear();
    }

    pub(super) const fn mark_active(&mut self, now: Ticks, round: u64) {
        self.active_at = now;
        self.active_round = round;
    }

    /// Returns whether a chunk's reply is overdue. `acked_round` is the latest heartbeat round that
    /// the follower has acknowledged.
    pub(super) fn is_overdue(&self, now: Ticks, timeout: Ticks, acked_round: u64) -> bool {
        self.reading.is_none() && now - self.active_at >= timeout && acked_round > self.active_round
    }
}

/// The leader's next step in sending a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum NextRead {
    /// Read the chunk at this offset.
    At(u64),
    /// Another chunk is due, but the flow control window is full.
    WindowIsFull,
    Nothing,
}

/// A partially received snapshot. The received bytes are in the snapshot file or in pending disk
/// writes.
#[derive(Clone, Debug)]
pub(super) struct SnapshotReceiver {
    pub(super) meta: SnapshotMeta,
    /// The number of bytes received so far.
    pub(super) next_offset: u64,
    hash: BodyHash,
    /// The sequence number of the disk write that contains the latest chunk.
    pub(super) last_write: u64,
}

impl SnapshotReceiver {
    pub(super) fn new(meta: SnapshotMeta) -> Self {
        Self { meta, next_offset: 0, hash: BodyHash::default(), last_write: 0 }
    }

    /// Accepts a chunk if it starts at the expected offset. Returns whether it was accepted.
    pub(super) fn accept(&mut self, offset: u64, chunk: &[u8], write: u64) -> bool {
        let length = chunk.len() as u64;
        let size_bytes = self.meta.size_bytes;
        let is_next = offset == self.next_offset && length <= size_bytes - self.next_offset;
        // A zero-length chunk is valid only if the whole snapshot is empty.
        let accepted = is_next && (length > 0 || size_bytes == 0);
        if accepted {
            self.hash.update(chunk);
            self.next_offset += length;
            self.last_write = write;
        }
        accepted
    }

    pub(super) fn is_complete(&self) -> bool {
        self.next_offset == self.meta.size_bytes
    }

    /// Returns the checksum of the bytes received so far.
    pub(super) fn checksum(&self) -> Digest {
        self.hash.digest()
    }
}

/// An incremental checksum of a snapshot body.
#[derive(Clone, Default)]
pub(crate) struct BodyHash(Box<Xxh3>);

impl BodyHash {
    pub(crate) fn update(&mut self, bytes: &[u8]) {
        self.0.update(bytes);
    }

    pub(crate) fn digest(&self) -> Digest {
        Digest(self.0.digest128())
    }
}

impl fmt::Debug for BodyHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.digest().fmt(f)
    }
}
