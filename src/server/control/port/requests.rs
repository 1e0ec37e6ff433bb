//! Deduplicates a session's requests, so that each takes effect once even if it is resent on
//! another connection.
//!
//! The newest [`REPLIES_MAX`] replies are cached. A repeated request whose reply has been evicted
//! is not executed again.

use crate::node::ClientOutcome;
use crate::util::mutants::mutant;
use crate::util::queue_map::QueueMap;

use crate::server::control::protocol::ControlReply;

/// The maximum number of cached replies per session.
pub(super) const REPLIES_MAX: usize = 4_096;
/// The maximum total size of the cached replies per session.
const BYTES_MAX: usize = 1 << 20;

/// The state of a request. `W` is the type of a client waiting for the reply.
enum RequestState<W> {
    InFlight(Waiting<W>),
    Completed(ControlReply),
}

/// The clients waiting for one reply. There is rarely more than one.
pub(super) struct Waiting<W> {
    first: W,
    others: Vec<W>,
}

impl<W> IntoIterator for Waiting<W> {
    type Item = W;
    type IntoIter = std::iter::Chain<std::iter::Once<W>, std::vec::IntoIter<W>>;

    fn into_iter(self) -> Self::IntoIter {
        std::iter::once(self.first).chain(self.others)
    }
}

/// The result of looking up an incoming request by its number. `W` is the client that waits for the
/// reply. If a variant contains it, the caller must reply to it right away.
pub(super) enum Lookup<W> {
    /// The request is new, and the caller must execute it.
    New,
    /// The request is already running. The caller's waiter will also receive its reply.
    InFlight,
    /// The request has already completed with this reply.
    Completed(W, ControlReply),
    /// The request is so old that its reply may have been evicted.
    TooOld(W),
}

/// The in-flight requests and cached replies of one session.
pub(super) struct Requests<W> {
    known: QueueMap<u64, RequestState<W>>,
    completed: usize,
    bytes: usize,
    /// The highest request number whose reply was evicted from the cache. A request with this
    /// number or lower may already have run, even if it is not in the cache.
    evicted_up_to: u64,
}

impl<W> Default for Requests<W> {
    fn default() -> Self {
        Self { known: QueueMap::default(), completed: 0, bytes: 0, evicted_up_to: 0 }
    }
}

impl<W> Requests<W> {
    /// Returns whether any request is in flight or has a cached reply.
    pub(super) fn has_entries(&self) -> bool {
        !self.known.is_empty()
    }

    /// Returns whether the session has never made a request.
    pub(super) fn is_unused(&self) -> bool {
        self.known.is_empty() && self.evicted_up_to == 0
    }

    /// Returns the number of cached replies.
    pub(super) const fn reply_count(&self) -> usize {
        self.completed
    }

    /// Looks up an incoming request, and marks it as in flight if it is new.
    pub(super) fn register(&mut self, number: u64, waiter: W) -> Lookup<W> {
        match self.known.get_mut(number) {
            Some(RequestState::Completed(reply)) => {
                let reply = reply.clone();
                mutant!("execute_request_twice", Lookup::Completed(waiter, reply), Lookup::New)
            }
            Some(RequestState::InFlight(waiting)) => {
                waiting.others.push(waiter);
                Lookup::InFlight
            }
            None if number <= self.evicted_up_to => Lookup::TooOld(waiter),
            None => {
                self.known.insert(number, RequestState::InFlight(Waiting { first: waiter, others: Vec::new() }));
                Lookup::New
            }
        }
    }

    /// Removes a request that was registered but never executed, so that a retry counts as new.
    /// Returns the clients that were waiting for its reply.
    pub(super) fn forget(&mut self, number: u64) -> Option<Waiting<W>> {
        match self.known.remove(number) {
            Some(RequestState::InFlight(waiting)) => Some(waiting),
            Some(completed @ RequestState::Completed(_)) => {
                self.known.insert(number, completed);
                None
            }
            None => None,
        }
    }

    /// Evicts all cached replies. Called when the session is not expected to retry.
    pub(super) fn evict_replies(&mut self) {
        let newest = self
            .known
            .iter()
            .filter(|(_, known)| matches!(known, RequestState::Completed(_)))
            .map(|(number, _)| number)
            .max();
        self.known.retain(|known| matches!(known, RequestState::InFlight(_)));
        self.known.shrink();
        self.completed = 0;
        self.bytes = 0;
        self.evicted_up_to = self.evicted_up_to.max(newest.unwrap_or(0));
    }

    /// Caches the reply to a request, and returns the request's waiters.
    pub(super) fn complete(&mut self, number: u64, reply: ControlReply) -> Option<Waiting<W>> {
        let size = size(&reply);
        let previous = self.known.insert(number, RequestState::Completed(reply));
        self.completed += 1;
        self.bytes += size;
        while self.completed > REPLIES_MAX || self.bytes > BYTES_MAX {
            let oldest = self.known.iter().find_map(|(number, known)| match known {
                RequestState::Completed(reply) => Some((number, self::size(reply))),
                RequestState::InFlight(_) => None,
            });
            let Some((oldest, size)) = oldest else { break };
            self.known.remove(oldest);
            self.completed -= 1;
            self.bytes -= size;
            self.evicted_up_to = self.evicted_up_to.max(oldest);
        }
        match previous {
            Some(RequestState::InFlight(waiting)) => Some(waiting),
            Some(RequestState::Completed(_)) | None => None,
        }
    }
}

fn size(reply: &ControlReply) -> usize {
    match reply {
        ControlReply::Done(text) => text.len(),
        ControlReply::Refused { message, .. } => message.len(),
        ControlReply::Client(outcome) => match outcome {
            ClientOutcome::Applied { reply, .. } | ClientOutcome::Value { reply, .. } => reply.len(),
            ClientOutcome::NotApplied { reason }
            | ClientOutcome::Unknown { reason }
            | ClientOutcome::ReadFailed { reason } => reason.message().len(),
            ClientOutcome::NotLeader { .. } | ClientOutcome::Busy { .. } | ClientOutcome::SessionExpired => 0,
        },
        // These replies are never cached, so their size does not matter.
        ControlReply::Backup(_) | ControlReply::Journal(_) | ControlReply::Reported => 0,
    }
}
