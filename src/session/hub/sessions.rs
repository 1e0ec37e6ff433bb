//! Assigns sequence numbers to commands, so that a retried command is applied once (thesis §6.3).
//!
//! All clients of a hub share one client session, which the first command opens. A new session is
//! opened if the current one may have expired, or if an unanswered command falls too far behind
//! later ones.
//!
//! Each number belongs to one command. A command that may have been applied keeps its number, and
//! is never resent in another session.

use std::sync::{Arc, Mutex};

use bytes::Bytes;

use crate::machine::sessions::{SessionLimits, SessionRequest, Stamp};
use crate::model::request::ControlRequest;
use crate::raft::Index;
use crate::util::queue_map::QueueMap;
use crate::util::sync::lock;

/// A client session is replaced after being idle for this many microseconds of cluster time. This
/// is half of the nodes' expiry time, to allow for slow commands and clock drift.
const IDLE_US: u64 = SessionLimits::DEFAULT.idle.as_micros() as u64 / 2;

/// How long client sessions stay disabled after the cluster reports that it does not support them,
/// in microseconds of cluster time.
const WITHOUT_US: u64 = 10_000_000;

/// Holds the current client session, if one is open.
#[derive(Default)]
pub(super) struct ClientSessions {
    present: Mutex<Present>,
    /// Locked while a client session is being opened, so that only one is opened at a time.
    pub(super) opening: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct Present {
    session: Option<Arc<ClientSession>>,
    /// No attempt is made to open a client session before this time.
    without_until_us: u64,
}

struct ClientSession {
    id: Index,
    numbers: Mutex<Numbers>,
}

#[derive(Default)]
struct Numbers {
    last: u64,
    waiting: QueueMap<u64, ()>,
    used_us: u64,
}

/// The result of requesting a sequence number for a command.
pub(super) enum Place {
    /// The command has a sequence number in the current session.
    Numbered(Numbered),
    /// The command must be sent without a session, because some member does not support sessions.
    Without,
    /// A session must be opened first.
    NotOpen,
}

/// A command's sequence number. The nodes cache the command's reply until this value is dropped and
/// a later command reports that.
pub(super) struct Numbered {
    session: Arc<ClientSession>,
    stamp: Stamp,
}

impl ClientSessions {
    /// Assigns a sequence number to a command that is about to be sent.
    pub(super) fn place(&self, now_us: u64) -> Place {
        let present = lock(&self.present);
        let Some(session) = &present.session else {
            return if now_us < present.without_until_us { Place::Without } else { Place::NotOpen };
        };
        let mut numbers = lock(&session.numbers);
        let unanswered = numbers.waiting.iter().next().map_or(numbers.last + 1, |(first, ())| first);
        let is_full = numbers.last + 1 - unanswered >= SessionLimits::DEFAULT.in_flight as u64;
        if is_full || now_us.saturating_sub(numbers.used_us) > IDLE_US {
            return Place::NotOpen;
        }
        numbers.used_us = now_us;
        numbers.last += 1;
        let number = numbers.last;
        numbers.waiting.insert(number, ());
        let stamp = Stamp { session: session.id.0, number, unanswered };
        Place::Numbered(Numbered { session: Arc::clone(session), stamp })
    }

    /// Switches to the client session that was opened by the log entry at index `id`.
    pub(super) fn opened(&self, id: Index, now_us: u64) {
        let numbers = Mutex::new(Numbers { used_us: now_us, ..Numbers::default() });
        lock(&self.present).session = Some(Arc::new(ClientSession { id, numbers }));
    }

    /// Disables client sessions temporarily.
    pub(super) fn unsupported(&self, now_us: u64) {
        lock(&self.present).without_until_us = now_us + WITHOUT_US;
    }

    /// Re-enables client sessions.
    pub(super) fn supported(&self) {
        lock(&self.present).without_until_us = 0;
    }

    /// Discards the expired session of a command, so that later commands open a new one.
    pub(super) fn expired(&self, numbered: &Numbered) {
        lock(&self.present).session.take_if(|session| Arc::ptr_eq(session, &numbered.session));
    }
}

impl Numbered {
    /// Returns the request to send on every attempt of the command.
    pub(super) fn request(&self, command: Bytes) -> ControlRequest {
        ControlRequest::InSession(SessionRequest::Submit { stamp: self.stamp, command })
    }
}

impl Drop for Numbered {
    fn drop(&mut self) {
        lock(&self.session.numbers).waiting.remove(self.stamp.number);
    }
}
