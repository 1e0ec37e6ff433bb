//! The session of a hub's clients: it numbers commands, so that one that is sent again acts once (thesis 6.3).
//!
//! All clients of a hub share a session, which the first command opens. It is left for a new one when it was idle for so
//! long that it may have expired, or when too many later commands were answered while an earlier one waits. Commands that
//! may have acted keep their number, and are never sent in another session.
//!
//! Kept true: a number is given to one command; a session is left before a command is sent, never after.
//! Not here: sending and asking again (`clients.rs`), what nodes do with a number (`machine/sessions.rs`).

use std::sync::{Arc, Mutex};

use bytes::Bytes;

use crate::machine::sessions::{SessionLimits, SessionRequest, Stamp};
use crate::raft::Index;
use crate::session::member::NodeRequest;
use crate::util::queue_map::QueueMap;
use crate::util::sync::lock;

/// A session that was not used for so long, in microseconds of cluster time, is left: half of what nodes keep it for, since
/// its commands may take a while, and no two clocks are equal.
const IDLE_US: u64 = SessionLimits::DEFAULT.idle.as_micros() as u64 / 2;

/// How long clients do without sessions where a member does not know them, in microseconds of cluster time.
const WITHOUT_US: u64 = 10_000_000;

/// The present session, if there is one.
#[derive(Default)]
pub(super) struct ClientSessions {
    present: Mutex<Present>,
    /// Held by the one who opens a session; the others wait for it.
    pub(super) opening: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct Present {
    session: Option<Arc<ClientSession>>,
    /// Until then no session is asked for.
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

/// How a command can be sent now.
pub(super) enum Place {
    /// Under a number of the session.
    Numbered(Numbered),
    /// Without a session, because a member knows none.
    Without,
    /// A session must be opened first.
    NotOpen,
}

/// The number of a command. Nodes keep its reply until this is dropped, and later commands tell them so.
pub(super) struct Numbered {
    session: Arc<ClientSession>,
    stamp: Stamp,
}

impl ClientSessions {
    /// A number for a command that is about to be sent.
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

    /// A session was opened by the entry `id`; new commands belong to it.
    pub(super) fn opened(&self, id: Index, now_us: u64) {
        let numbers = Mutex::new(Numbers { used_us: now_us, ..Numbers::default() });
        lock(&self.present).session = Some(Arc::new(ClientSession { id, numbers }));
    }

    /// The cluster has no sessions for now.
    pub(super) fn unsupported(&self, now_us: u64) {
        lock(&self.present).without_until_us = now_us + WITHOUT_US;
    }

    /// The cluster has sessions again.
    pub(super) fn supported(&self) {
        lock(&self.present).without_until_us = 0;
    }

    /// The session of this command has expired: later ones need another.
    pub(super) fn expired(&self, numbered: &Numbered) {
        lock(&self.present).session.take_if(|session| Arc::ptr_eq(session, &numbered.session));
    }
}

impl Numbered {
    /// What is sent, each time.
    pub(super) fn request(&self, command: Bytes) -> NodeRequest {
        NodeRequest::InSession(SessionRequest::Submit { stamp: self.stamp, command })
    }
}

impl Drop for Numbered {
    fn drop(&mut self) {
        lock(&self.session.numbers).waiting.remove(self.stamp.number);
    }
}
