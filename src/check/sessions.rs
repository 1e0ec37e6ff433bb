//! Sessions of clients: a command acts once, however often it is committed, and its reply never changes (thesis 6.3).
//!
//! A second implementation of the table that nodes keep. It remembers every command that acted, and looks through all
//! sessions for the one to close.
//!
//! Kept true: it gets every committed entry of a session once, in order.
//! Not here: whether nodes do as this says (`state_machine_safety.rs`), replies (`linearizable.rs`).

use std::collections::BTreeMap;

use bytes::Bytes;

use super::cluster_model::Known;
use super::{CheckResult, Property, broken};
use crate::machine::kv::KvReply;
use crate::machine::sessions::{SessionLimits, SessionRequest, Stamp};
use crate::raft::{Index, LogPosition};

/// What a kept reply costs besides its own length.
const REPLY_COST_BYTES: u64 = 64;

#[derive(Clone, Debug, Default)]
struct Seen {
    at: Index,
    us: u64,
    unanswered: u64,
    /// The commands that have acted, with the entry of each and what its reply costs in bytes.
    acted: BTreeMap<u64, (Index, u64)>,
}

/// The sessions of a cluster after its newest committed entry.
#[derive(Clone, Debug)]
pub(crate) struct SessionModel {
    limits: SessionLimits,
    open: BTreeMap<u64, Seen>,
    seen: SessionsSeen,
    /// The command of the newest entry, if it acts and its reply is not known yet.
    acting: Option<Stamp>,
    /// What clients were told, by operation.
    told: BTreeMap<u64, (LogPosition, Bytes)>,
}

/// What has happened to the sessions of a cluster, in numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SessionsSeen {
    /// Commands that were committed again, and did not act.
    pub repeated: u64,
    /// Sessions that ended because they were idle.
    pub expired: u64,
    /// Sessions that ended to make room for another.
    pub replaced: u64,
}

impl SessionModel {
    pub(super) fn new(limits: SessionLimits) -> Self {
        Self { limits, open: BTreeMap::new(), seen: SessionsSeen::default(), acting: None, told: BTreeMap::new() }
    }

    pub(super) fn seen(&self) -> SessionsSeen {
        self.seen
    }

    /// The entry of a session at `index` is committed. What is left of it is what the machine must apply.
    pub(super) fn committed(&mut self, index: Index, entry: &mut Known) {
        let Some(request) = entry.session.take() else { return };
        let us = entry.proposed_at_us;
        let before = self.open.len();
        let idle_us = self.limits.idle.as_micros() as u64;
        self.open.retain(|_, session| us - session.us <= idle_us);
        self.seen.expired += (before - self.open.len()) as u64;
        match request {
            SessionRequest::Open => {
                self.open.insert(index.0, Seen { at: index, us, ..Seen::default() });
                if self.open.len() > self.limits.sessions {
                    self.close_oldest();
                }
            }
            SessionRequest::Submit { stamp, command } => {
                entry.command = self.acts(index, us, stamp).then_some(command);
                entry.is_repeated = entry.command.is_none();
                self.acting = entry.command.is_some().then_some(stamp);
            }
        }
    }

    /// The newest entry has this reply. Sessions are closed while the kept replies are too large.
    pub(super) fn replied(&mut self, reply: Option<&KvReply>) {
        let (Some(stamp), Some(reply)) = (self.acting.take(), reply) else { return };
        if let Some(session) = self.open.get_mut(&stamp.session) {
            session.acted.insert(stamp.number, (session.at, reply.encode().len() as u64 + REPLY_COST_BYTES));
        }
        let kept = |session: &Seen| session.acted.range(session.unanswered..).map(|(_, (_, bytes))| bytes).sum::<u64>();
        while self.open.values().map(kept).sum::<u64>() > self.limits.kept_bytes {
            self.close_oldest();
        }
    }

    fn close_oldest(&mut self) {
        let oldest = self.open.iter().min_by_key(|(_, session)| session.at).map(|(id, _)| *id);
        oldest.and_then(|oldest| self.open.remove(&oldest));
        self.seen.replaced += 1;
    }

    fn acts(&mut self, index: Index, us: u64, stamp: Stamp) -> bool {
        let Some(session) = self.open.get_mut(&stamp.session) else { return false };
        (session.at, session.us) = (index, us);
        session.unanswered = session.unanswered.max(stamp.unanswered);
        if session.acted.contains_key(&stamp.number) {
            self.seen.repeated += 1;
            return false;
        }
        let kept = session.acted.range(session.unanswered..).count();
        stamp.number >= session.unanswered && kept < self.limits.in_flight
    }

    /// A client was told that its session has expired.
    pub(crate) fn check_expired(&self, stamp: Stamp) -> CheckResult {
        if !self.open.contains_key(&stamp.session) {
            return Ok(());
        }
        broken(Property::ExactlyOnce, || format!("session {} is reported as expired, but is open", stamp.session))
    }

    /// A client was told that its command has had no effect, by an entry after `applied`.
    pub(crate) fn check_not_applied(&self, stamp: Stamp, applied: Index) -> CheckResult {
        match self.open.get(&stamp.session).and_then(|session| session.acted.get(&stamp.number)) {
            Some((at, _)) if *at <= applied => broken(Property::ExactlyOnce, || {
                format!("{stamp:?} is reported as not applied, but took effect at {at}")
            }),
            _ => Ok(()),
        }
    }

    /// A client was told the reply to its operation, perhaps not for the first time.
    pub(super) fn told(&mut self, operation: u64, position: LogPosition, reply: &Bytes) -> CheckResult {
        let told = (position, reply.clone());
        let first = self.told.entry(operation).or_insert_with(|| told.clone());
        if *first == told {
            return Ok(());
        }
        broken(Property::ExactlyOnce, || {
            format!("operation {operation} got one reply from entry {} and a different one from {position}", first.0)
        })
    }
}
