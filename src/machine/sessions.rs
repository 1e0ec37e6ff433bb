//! Client sessions, which deduplicate retried commands (paper §8; thesis 6.3).
//!
//! A client opens a session with a log entry, whose index becomes the session ID. Each command then
//! carries that ID and a sequence number (a [`Stamp`]). The session table caches each reply until
//! the client acknowledges it. A retry through any leader returns the cached reply instead of
//! applying the command again.
//!
//! Expiration uses the timestamps of log entries, which are monotonic and identical on every node.
//!
//! Each sequence number is applied at most once. Identical logs produce identical tables, so a
//! session expires at the same entry on every node.
//!
//! The limits of sessions are constants, so replicas cannot diverge. Until the first session opens,
//! snapshots and digests contain no session data, so that old logs replay to the same digest.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{BufMut, Bytes, BytesMut};
use imbl::OrdMap;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_128;

use super::ApplyContext;
use crate::util::codec;
use crate::util::mutants::mutant;
use crate::util::queue_map::QueueMap;

/// The encoded length of a command's session header ([`Stamp`]).
pub(crate) const STAMP_BYTES: usize = 24;

/// The overhead charged for each cached reply, in addition to its length.
const REPLY_COST_BYTES: u64 = 64;

/// Identifies a command by its session and sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stamp {
    /// Index of the entry that opened the session.
    pub session: u64,
    /// The command's sequence number. Retries reuse it.
    pub number: u64,
    /// The lowest sequence number still awaiting a reply. Earlier replies can be discarded.
    pub unanswered: u64,
}

/// The request in a session log entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SessionRequest {
    /// Opens a session, whose ID is the index of the log entry.
    Open,
    /// Applies a command, unless it was already applied.
    Submit {
        /// The command's session and sequence number.
        stamp: Stamp,
        /// Bytes for the state machine.
        command: Bytes,
    },
}

impl SessionRequest {
    /// Encodes the request. `Open` encodes to no bytes. `Submit` encodes to its session ID and
    /// sequence numbers in little endian, followed by the command.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        self.encode_in(&mut BytesMut::new(), 0)
    }

    /// Like [`Self::encode`], but allocates the result from the shared buffer `block`. If `block`
    /// is too small, it is replaced by a new buffer of at least `block_bytes`.
    pub(crate) fn encode_in(&self, block: &mut BytesMut, block_bytes: usize) -> Bytes {
        let Self::Submit { stamp, command } = self else { return Bytes::new() };
        let bytes = STAMP_BYTES + command.len();
        if block.capacity() < bytes {
            *block = BytesMut::with_capacity(block_bytes.next_multiple_of(bytes).max(bytes));
        }
        for number in [stamp.session, stamp.number, stamp.unanswered] {
            block.put_u64_le(number);
        }
        block.put_slice(command);
        block.split().freeze()
    }

    /// Decodes a request. Returns `None` if its session header is truncated.
    #[must_use]
    pub fn decode(entry: &Bytes) -> Option<Self> {
        if entry.is_empty() {
            return Some(Self::Open);
        }
        let number = |slot: usize| Some(u64::from_le_bytes(entry.get(slot * 8..slot * 8 + 8)?.try_into().ok()?));
        let stamp = Stamp { session: number(0)?, number: number(1)?, unanswered: number(2)? };
        Some(Self::Submit { stamp, command: entry.slice(STAMP_BYTES..) })
    }
}

/// Limits on the session table.
///
/// These affect how entries are applied, so they must match across all nodes and versions in a
/// cluster. Changing [`SessionLimits::DEFAULT`] requires a new entry kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SessionLimits {
    /// Maximum number of open sessions. Opening another evicts the least recently used.
    pub sessions: usize,
    /// Maximum number of cached replies per session. Further commands are rejected.
    pub in_flight: usize,
    /// Maximum total size of cached replies. Exceeding it evicts the least recently used sessions.
    pub kept_bytes: u64,
    /// Idle time after which a session expires.
    pub idle: Duration,
}

impl SessionLimits {
    /// The limits used by every cluster.
    pub const DEFAULT: Self =
        Self { sessions: 10_000, in_flight: 4_096, kept_bytes: 16 << 20, idle: Duration::from_hours(1) };
}

/// A cached reply and the log entry that produced it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct KeptReply {
    /// The index of the entry that produced the reply.
    pub index: u64,
    /// The term of the entry that produced the reply.
    pub term: u64,
    /// The state machine's reply.
    pub reply: Bytes,
}

/// The result of checking a command against the session table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decision {
    /// The command is new. Apply it and cache the reply with [`keep`](Sessions::keep).
    Act,
    /// The command was already applied and produced this reply.
    Repeated(KeptReply),
    /// The session has expired. The command may or may not have been applied earlier.
    Expired,
    /// The client already acknowledged or abandoned the command, so it is skipped.
    Forgotten,
    /// The session has too many cached replies, so the command is rejected.
    TooMany,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Session {
    /// The log index of the session's latest entry.
    active_at: u64,
    /// The timestamp of the session's latest entry, in microseconds.
    active_us: u64,
    unanswered: u64,
    replies: QueueMap<u64, KeptReply>,
}

/// The open sessions, keyed by session ID. Snapshots store only this part of the session table.
type SessionMap = OrdMap<u64, Arc<Session>>;

/// The open sessions of a cluster.
#[derive(Clone, Debug)]
pub struct Sessions {
    limits: SessionLimits,
    /// The open sessions. The map is copy-on-write, so taking a snapshot only copies a pointer.
    open: SessionMap,
    /// Session IDs keyed by the index of their latest entry, least recently used first.
    by_activity: BTreeMap<u64, u64>,
    kept_bytes: u64,
    /// The wrapping sum of one hash per session and one per cached reply.
    digest: u128,
}

impl Sessions {
    /// Creates an empty session table.
    #[must_use]
    pub fn new(limits: SessionLimits) -> Self {
        Self { limits, open: SessionMap::new(), by_activity: BTreeMap::new(), kept_bytes: 0, digest: 0 }
    }

    pub(super) fn limits(&self) -> SessionLimits {
        self.limits
    }

    /// Returns the number of open sessions.
    #[must_use]
    pub fn len(&self) -> usize {
        self.open.len()
    }

    /// Returns `true` if no session is open.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.open.is_empty()
    }

    /// Returns a hash of the table, or 0 if it is empty.
    #[must_use]
    pub fn digest(&self) -> u128 {
        self.digest
    }

    /// Returns an upper bound on the size of the encoded table.
    pub(crate) fn size_bytes(&self) -> u64 {
        self.kept_bytes + self.len() as u64 * REPLY_COST_BYTES
    }

    /// Returns `true` if the command was applied, so that a retry only fetches its reply.
    pub(crate) fn has_reply(&self, stamp: Stamp) -> bool {
        self.open.get(&stamp.session).is_some_and(|session| session.replies.get(stamp.number).is_some())
    }

    /// Opens a session, whose id is the index of this entry.
    pub fn open(&mut self, context: ApplyContext) {
        self.expire(context);
        let session = Session { active_at: 0, active_us: 0, unanswered: 0, replies: QueueMap::default() };
        self.open.insert(context.index, Arc::new(session));
        self.touch(context.index, 0, context);
        self.enforce_limits();
    }

    /// Determines whether a command should be applied.
    pub fn decide(&mut self, stamp: Stamp, context: ApplyContext) -> Decision {
        self.expire(context);
        let Some(session) = self.touch(stamp.session, stamp.unanswered, context) else { return Decision::Expired };
        if let Some(cached) = session.replies.get(stamp.number) {
            return Decision::Repeated(cached.clone());
        }
        if mutant!("apply_acknowledged_command", stamp.number < session.unanswered, false) {
            return Decision::Forgotten;
        }
        if session.replies.len() >= self.limits.in_flight { Decision::TooMany } else { Decision::Act }
    }

    /// Caches the reply to a command that was just applied.
    pub fn keep(&mut self, stamp: Stamp, context: ApplyContext, reply: &Bytes) {
        let Some(session) = self.open.get_mut(&stamp.session) else { return };
        let cached = KeptReply { index: context.index, term: context.term, reply: reply.clone() };
        self.kept_bytes += cost_bytes(&cached);
        self.digest = self.digest.wrapping_add(reply_hash(stamp.session, stamp.number, &cached));
        Arc::make_mut(session).replies.insert(stamp.number, cached);
        self.enforce_limits();
    }

    /// Records activity in a session, and drops the replies that its client has acknowledged.
    fn touch(&mut self, id: u64, unanswered: u64, context: ApplyContext) -> Option<&Session> {
        let session = Arc::make_mut(self.open.get_mut(&id)?);
        if self.by_activity.remove(&session.active_at).is_some() {
            self.digest = self.digest.wrapping_sub(session_hash(id, session));
        }
        session.active_at = context.index;
        session.active_us = micros(context.time);
        session.unanswered = session.unanswered.max(unanswered);
        let unanswered = session.unanswered;
        let is_acked = |number, _: &KeptReply| mutant!("drop_awaited_reply", number < unanswered, number <= unanswered);
        while let Some((number, cached)) = session.replies.pop_first_if(is_acked) {
            self.kept_bytes -= cost_bytes(&cached);
            self.digest = self.digest.wrapping_sub(reply_hash(id, number, &cached));
        }
        // Release the spare capacity left by a burst of replies, since the session limits don't
        // account for it.
        session.replies.shrink();
        self.by_activity.insert(session.active_at, id);
        self.digest = self.digest.wrapping_add(session_hash(id, session));
        Some(session)
    }

    fn expire(&mut self, context: ApplyContext) {
        let idle_us = micros(self.limits.idle);
        while let Some((_, id)) = self.by_activity.first_key_value() {
            let is_idle = |session: &Arc<Session>| micros(context.time).saturating_sub(session.active_us) > idle_us;
            if !self.open.get(id).is_none_or(is_idle) {
                break;
            }
            self.evict_oldest();
        }
    }

    fn enforce_limits(&mut self) {
        while self.open.len() > self.limits.sessions || self.kept_bytes > self.limits.kept_bytes {
            self.evict_oldest();
        }
    }

    /// Closes the least recently used session.
    fn evict_oldest(&mut self) {
        let Some((_, id)) = self.by_activity.pop_first() else { return };
        let Some(session) = self.open.remove(&id) else { return };
        self.digest = self.digest.wrapping_sub(session_hash(id, &session));
        for (number, cached) in session.replies.iter() {
            self.kept_bytes -= cost_bytes(cached);
            self.digest = self.digest.wrapping_sub(reply_hash(id, number, cached));
        }
    }

    /// Captures the current session table so that it can be encoded later.
    pub(super) fn frozen(&self) -> FrozenSessions {
        FrozenSessions(self.open.clone())
    }

    /// Decodes a table written by [`FrozenSessions::encode`].
    pub(super) fn decode(body: &[u8], limits: SessionLimits) -> io::Result<Self> {
        let open: Vec<(u64, Session)> = codec::decode(body).map_err(io::Error::other)?;
        let mut sessions = Self::new(limits);
        for (id, session) in open {
            sessions.digest = sessions.digest.wrapping_add(session_hash(id, &session));
            for (number, cached) in session.replies.iter() {
                sessions.kept_bytes += cost_bytes(cached);
                sessions.digest = sessions.digest.wrapping_add(reply_hash(id, number, cached));
            }
            mutant!("forget_session_order", sessions.by_activity.insert(session.active_at, id));
            sessions.open.insert(id, Arc::new(session));
        }
        Ok(sessions)
    }
}

/// The session table as of one log entry.
pub(super) struct FrozenSessions(SessionMap);

impl FrozenSessions {
    pub(super) fn encode(&self) -> io::Result<Vec<u8>> {
        let open: Vec<(u64, &Session)> = self.0.iter().map(|(id, session)| (*id, &**session)).collect();
        codec::encode(&open).map_err(io::Error::other)
    }
}

fn micros(time: Duration) -> u64 {
    time.as_micros() as u64
}

/// Returns how much of [`SessionLimits::kept_bytes`] a reply takes.
pub(crate) fn reply_cost_bytes(reply: &[u8]) -> u64 {
    reply.len() as u64 + REPLY_COST_BYTES
}

fn cost_bytes(cached: &KeptReply) -> u64 {
    reply_cost_bytes(&cached.reply)
}

fn session_hash(id: u64, session: &Session) -> u128 {
    let mut bytes = [0; 32];
    let numbers = [id, session.active_at, session.active_us, session.unanswered];
    for (slot, number) in bytes.as_chunks_mut::<8>().0.iter_mut().zip(numbers) {
        slot.copy_from_slice(&number.to_le_bytes());
    }
    xxh3_128(&bytes)
}

fn reply_hash(id: u64, number: u64, cached: &KeptReply) -> u128 {
    let numbers = [id, number, cached.index, cached.term].map(u64::to_le_bytes);
    codec::hash_of_parts(&[numbers.as_flattened(), &cached.reply])
}
