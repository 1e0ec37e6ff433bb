//! Checks client sessions: a command takes effect once, however often it is committed, and its
//! reply never changes (thesis 6.3).
//!
//! This is a simple reference implementation of the session table that nodes keep. It remembers
//! every applied command, and scans all sessions to choose one to evict. The caller must pass it
//! each committed session entry exactly once, in log order.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::cluster::EntryModel;
use crate::machine::kv::KvReply;
use crate::machine::sessions::{SessionLimits, SessionRequest, Stamp};
use crate::raft::{Index, LogPosition};
use crate::safety::{CheckResult, Property, violation};

/// The overhead charged for a cached reply, in addition to its length.
const REPLY_COST_BYTES: u64 = 64;

#[derive(Clone, Debug, Default)]
struct Session {
    last_used_index: Index,
    time_us: u64,
    unanswered: u64,
    /// Maps each applied command's sequence number to its log index and the bytes charged for its
    /// cached reply.
    applied_commands: BTreeMap<u64, (Index, u64)>,
}

/// The state of all client sessions after the newest committed entry.
#[derive(Clone, Debug)]
pub(crate) struct SessionModel {
    limits: SessionLimits,
    open: BTreeMap<u64, Session>,
    stats: SessionStats,
    /// The session command that was just applied and whose reply is not recorded yet. `None` if the
    /// newest entry applied no session command.
    pending_reply: Option<Stamp>,
    /// The first reply that a client received for each operation.
    first_replies: BTreeMap<u64, (LogPosition, Bytes)>,
}

/// Statistics about a cluster's client sessions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct SessionStats {
    /// The number of duplicate commands that were committed but not applied.
    pub repeated: u64,
    /// The number of sessions that expired because they were idle.
    pub expired: u64,
    /// The number of sessions that were evicted to stay within the limits.
    pub replaced: u64,
}

impl SessionModel {
    pub(super) fn new(limits: SessionLimits) -> Self {
        Self {
            limits,
            open: BTreeMap::new(),
            stats: SessionStats::default(),
            pending_reply: None,
            first_replies: BTreeMap::new(),
        }
    }

    pub(super) fn stats(&self) -> SessionStats {
        self.stats
    }

    /// Applies the committed session entry at `index`, and sets `entry.command` to the command that
    /// state machines must apply, if any.
    pub(super) fn committed(&mut self, index: Index, entry: &mut EntryModel) {
        let Some(request) = entry.session.take() else { return };
        let time_us = entry.proposed_at_us;
        let before = self.open.len();
        let idle_us = self.limits.idle.as_micros() as u64;
        self.open.retain(|_, session| time_us - session.time_us <= idle_us);
        self.stats.expired += (before - self.open.len()) as u64;
        match request {
            SessionRequest::Open => {
                self.open.insert(index.0, Session { last_used_index: index, time_us, ..Session::default() });
                if self.open.len() > self.limits.sessions {
                    self.evict_oldest();
                }
            }
            SessionRequest::Submit { stamp, command } => {
                entry.command = self.admit_command(index, time_us, stamp).then_some(command);
                entry.is_duplicate = entry.command.is_none();
                self.pending_reply = entry.command.is_some().then_some(stamp);
            }
        }
    }

    /// Records the reply to the newest entry, and evicts sessions until the cached replies fit
    /// their limit.
    pub(super) fn replied(&mut self, reply: Option<&KvReply>) {
        let (Some(stamp), Some(reply)) = (self.pending_reply.take(), reply) else { return };
        if let Some(session) = self.open.get_mut(&stamp.session) {
            session
                .applied_commands
                .insert(stamp.number, (session.last_used_index, reply.encode().len() as u64 + REPLY_COST_BYTES));
        }
        let cached = |session: &Session| {
            session.applied_commands.range(session.unanswered..).map(|(_, (_, bytes))| bytes).sum::<u64>()
        };
        while self.open.values().map(cached).sum::<u64>() > self.limits.kept_bytes {
            self.evict_oldest();
        }
    }

    fn evict_oldest(&mut self) {
        let oldest = self.open.iter().min_by_key(|(_, session)| session.last_used_index).map(|(id, _)| *id);
        oldest.and_then(|oldest| self.open.remove(&oldest));
        self.stats.replaced += 1;
    }

    fn admit_command(&mut self, index: Index, time_us: u64, stamp: Stamp) -> bool {
        let Some(session) = self.open.get_mut(&stamp.session) else { return false };
        session.last_used_index = index;
        session.time_us = time_us;
        session.unanswered = session.unanswered.max(stamp.unanswered);
        if session.applied_commands.contains_key(&stamp.number) {
            self.stats.repeated += 1;
            return false;
        }
        let cached = session.applied_commands.range(session.unanswered..).count();
        stamp.number >= session.unanswered && cached < self.limits.in_flight
    }

    /// Checks that a session reported as expired is not open.
    pub(crate) fn check_expired(&self, stamp: Stamp) -> CheckResult {
        if !self.open.contains_key(&stamp.session) {
            return Ok(());
        }
        violation(Property::ExactlyOnce, || format!("session {} is reported as expired, but is open", stamp.session))
    }

    /// Verifies a "not applied" reply: the command must not have taken effect at or before the
    /// index `applied`.
    pub(crate) fn check_not_applied(&self, stamp: Stamp, applied: Index) -> CheckResult {
        match self.open.get(&stamp.session).and_then(|session| session.applied_commands.get(&stamp.number)) {
            Some((index, _)) if *index <= applied => violation(Property::ExactlyOnce, || {
                format!("{stamp:?} is reported as not applied, but took effect at {index}")
            }),
            _ => Ok(()),
        }
    }

    /// Checks that a reply matches any earlier reply to the same operation.
    pub(super) fn check_reply(&mut self, operation: u64, position: LogPosition, reply: &Bytes) -> CheckResult {
        let actual = (position, reply.clone());
        let first = self.first_replies.entry(operation).or_insert_with(|| actual.clone());
        if *first == actual {
            return Ok(());
        }
        violation(Property::ExactlyOnce, || {
            format!("operation {operation} got one reply from entry {} and a different one from {position}", first.0)
        })
    }
}
