//! Assigns sequence numbers to commands, so that a retried command is applied once (thesis §6.3).
//!
//! All clients of a hub share one client session, which the first command opens. A new session is
//! opened if the current one may have expired, or if an unanswered command falls too far behind
//! later ones.
//!
//! Each number belongs to one command. A command that may have been applied keeps its number, and
//! is never resent in another session.

use std::future::pending;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use tokio::sync::oneshot;

use crate::machine::sessions::{SessionLimits, SessionRequest, Stamp};
use crate::model::request::ControlRequest;
use crate::raft::Index;
use crate::util::queue_map::QueueMap;
use crate::util::sync::lock;
use crate::util::time::{ClusterDuration, ClusterTime};

/// A client session is replaced after being idle for this long. This is half of the nodes' expiry
/// time, to allow for slow commands and clock drift.
const IDLE_MAX: ClusterDuration = ClusterDuration::from_micros(SessionLimits::DEFAULT.idle.as_micros() as u64 / 2);

/// Holds the current client session, if one is open.
#[derive(Default)]
pub(super) struct ClientSessions {
    current: Mutex<Option<Arc<ClientSession>>>,
    /// Locked while a client session is being opened, so that only one is opened at a time.
    pub(super) opening: tokio::sync::Mutex<()>,
}

struct ClientSession {
    id: Index,
    numbers: Mutex<Numbers>,
}

#[derive(Default)]
struct Numbers {
    last: u64,
    /// The unanswered commands. One that waits to become the oldest has a sender.
    waiting: QueueMap<u64, Option<oneshot::Sender<()>>>,
    used_at: ClusterTime,
}

impl Numbers {
    fn unanswered(&self) -> u64 {
        self.waiting.iter().next().map_or(self.last + 1, |(first, _)| first)
    }
}

/// A command's sequence number. The nodes cache the command's reply for as long as this `Sequence`
/// exists. After it is dropped, a later command tells the nodes to discard the reply.
pub(super) struct Sequence {
    session: Arc<ClientSession>,
    stamp: Stamp,
}

impl ClientSessions {
    /// Assigns a sequence number to a command that is about to be sent. Returns `None` if a session
    /// must be opened first.
    pub(super) fn assign(&self, now: ClusterTime) -> Option<Sequence> {
        let current = lock(&self.current);
        let session = current.as_ref()?;
        let mut numbers = lock(&session.numbers);
        let unanswered = numbers.unanswered();
        let is_full = numbers.last + 1 - unanswered >= SessionLimits::DEFAULT.in_flight as u64;
        if is_full || now.since(numbers.used_at) > IDLE_MAX {
            return None;
        }
        numbers.used_at = now;
        numbers.last += 1;
        let number = numbers.last;
        numbers.waiting.insert(number, None);
        let stamp = Stamp { session: session.id.0, number, unanswered };
        Some(Sequence { session: Arc::clone(session), stamp })
    }

    /// Switches to the client session that was opened by the log entry at index `id`.
    pub(super) fn opened(&self, id: Index, now: ClusterTime) {
        let numbers = Mutex::new(Numbers { used_at: now, ..Numbers::default() });
        *lock(&self.current) = Some(Arc::new(ClientSession { id, numbers }));
    }

    /// Discards the expired session of a command, so that later commands open a new one.
    pub(super) fn expired(&self, sequence: &Sequence) {
        lock(&self.current).take_if(|session| Arc::ptr_eq(session, &sequence.session));
    }
}

impl Sequence {
    /// Builds the request for `command`.
    pub(super) fn request(&self, command: Bytes) -> ControlRequest {
        ControlRequest::InSession(SessionRequest::Submit { stamp: self.stamp, command })
    }

    /// Returns `request` for a retry, if replies have arrived since it was built. The retry releases them,
    /// which a leader that holds back the session is waiting for.
    pub(super) fn renewed(&self, request: &ControlRequest) -> Option<ControlRequest> {
        let ControlRequest::InSession(SessionRequest::Submit { stamp, command }) = request else { return None };
        let unanswered = lock(&self.session.numbers).unanswered();
        if unanswered == stamp.unanswered {
            return None;
        }
        let stamp = Stamp { unanswered, ..*stamp };
        Some(ControlRequest::InSession(SessionRequest::Submit { stamp, command: command.clone() }))
    }

    /// Completes once this command is the oldest unanswered one, unless it already was in `request`. A leader
    /// always admits that command, so it need not wait before its retry.
    pub(super) async fn comes_first(&self, request: &ControlRequest) {
        let ControlRequest::InSession(SessionRequest::Submit { stamp, .. }) = request else { return pending().await };
        if stamp.unanswered == stamp.number {
            return pending().await;
        }
        let (sender, receiver) = oneshot::channel();
        {
            let mut numbers = lock(&self.session.numbers);
            if numbers.unanswered() == stamp.number {
                return;
            }
            numbers.waiting.insert(stamp.number, Some(sender));
        }
        let _ = receiver.await;
    }
}

impl Drop for Sequence {
    fn drop(&mut self) {
        let mut numbers = lock(&self.session.numbers);
        numbers.waiting.remove(self.stamp.number);
        let oldest = numbers.unanswered();
        if let Some(sender) = numbers.waiting.get_mut(oldest).and_then(Option::take) {
            let _ = sender.send(());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The nodes would have forgotten such a session, and could not tell a retry from a new command.
    #[test]
    fn session_is_used_only_until_it_has_been_idle_for_too_long() {
        let sessions = ClientSessions::default();
        let mut now = ClusterTime::default();
        sessions.opened(Index(7), now);
        for _ in 0..3 {
            now += IDLE_MAX;
            assert!(sessions.assign(now).is_some());
        }
        assert!(sessions.assign(now + IDLE_MAX + ClusterDuration::from_micros(1)).is_none());
    }
}
