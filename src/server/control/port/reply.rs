//! Replies on their way to those who asked.
//!
//! A node answers many requests in one turn. The outcomes of commands go through a queue to a task that remembers them with their
//! sessions, many at a time; from there, and from reads directly, they go to whoever waits. So a turn of the node wakes each
//! reader of its outcomes once, not once for each request.
//!
//! Kept true: whoever waits gets one reply; where the node gives none it has stopped, and the reply says so. Nothing here waits
//! for a console.
//! Not here: which requests are known (`requests.rs`), the way to a console (`outbox.rs`).

use std::sync::{Arc, Weak};

use tokio::sync::{mpsc, oneshot};

use super::outbox::Outbox;
use super::state::{ByteBudget, ServerState};
use crate::node::ClientOutcome;
use crate::server::control::protocol::{ControlReply, FromNode};

/// Replies that are remembered at a time.
const AT_ONCE: usize = 256;

const GONE: &str = "the node stopped before it responded";

/// Somebody who waits for one reply.
pub(super) struct Waiter(Option<Place>);

enum Place {
    /// In this process.
    Local(oneshot::Sender<ControlReply>),
    /// Behind a connection, on which the request has this number.
    Console { outbox: Arc<Outbox>, id: u64 },
}

impl Waiter {
    pub(super) fn local() -> (Self, oneshot::Receiver<ControlReply>) {
        let (tell, told) = oneshot::channel();
        (Self(Some(Place::Local(tell))), told)
    }

    pub(super) fn console(outbox: &Arc<Outbox>, id: u64) -> Self {
        outbox.begin();
        Self(Some(Place::Console { outbox: Arc::clone(outbox), id }))
    }

    pub(super) fn tell(mut self, reply: ControlReply) {
        self.give(|| reply);
    }

    fn give(&mut self, reply: impl FnOnce() -> ControlReply) {
        match self.0.take() {
            Some(Place::Local(tell)) => {
                // Whoever has gone needs no reply.
                let _ = tell.send(reply());
            }
            Some(Place::Console { outbox, id }) => {
                outbox.end();
                outbox.say(FromNode::Answered { id, reply: reply() });
            }
            None => {}
        }
    }
}

impl Drop for Waiter {
    fn drop(&mut self) {
        self.give(|| ControlReply::Client(ClientOutcome::Unknown { why: GONE.into() }));
    }
}

/// The reply to a request of a session.
pub(super) struct Settled {
    session: u128,
    number: u64,
    reply: ControlReply,
}

enum Destination {
    /// A read: nobody asks for the same reply again.
    Asker(Waiter),
    /// A command: the reply is remembered.
    Session { session: u128, number: u64, answers: mpsc::UnboundedSender<Settled> },
}

/// Where the reply to a client's request goes. Dropped without one, it says that the node has stopped.
pub struct ReplyTo {
    destination: Option<Destination>,
    _room: ByteBudget,
}

impl ReplyTo {
    pub(super) const fn asker(waiter: Waiter, room: ByteBudget) -> Self {
        Self { destination: Some(Destination::Asker(waiter)), _room: room }
    }

    /// Never waits.
    pub fn reply(mut self, reply: ControlReply) {
        self.give(reply);
    }

    fn give(&mut self, reply: ControlReply) {
        match self.destination.take() {
            Some(Destination::Asker(waiter)) => waiter.tell(reply),
            Some(Destination::Session { session, number, answers }) => {
                // The server ends when nobody is served any more.
                let _ = answers.send(Settled { session, number, reply });
            }
            None => {}
        }
    }
}

impl Drop for ReplyTo {
    fn drop(&mut self) {
        let outcome = match self.destination {
            Some(Destination::Asker(_)) => ClientOutcome::ReadFailed { why: GONE.into() },
            Some(Destination::Session { .. }) => ClientOutcome::Unknown { why: GONE.into() },
            None => return,
        };
        self.give(ControlReply::Client(outcome));
    }
}

impl ServerState {
    /// Where the reply to a command goes. Must be called within a tokio runtime.
    pub(super) fn reply_to(self: &Arc<Self>, session: u128, number: u64, room: ByteBudget) -> ReplyTo {
        let answers = self.answers.get_or_init(|| {
            let (answers, settled) = mpsc::unbounded_channel();
            tokio::spawn(settle(Arc::downgrade(self), settled));
            answers
        });
        ReplyTo { destination: Some(Destination::Session { session, number, answers: answers.clone() }), _room: room }
    }

    /// Remembers replies, and tells them to those who wait.
    fn settle_all(&self, settled: impl Iterator<Item = Settled>) {
        let mut told = Vec::new();
        let mut inner = self.lock();
        for Settled { session, number, reply } in settled {
            if let Some(session) = inner.sessions.get_mut(&session) {
                let waiting = session.requests.answer(number, reply.clone());
                told.extend(waiting.into_iter().flatten().map(|waiter| (waiter, reply.clone())));
            }
        }
        drop(inner);
        for (waiter, reply) in told {
            waiter.tell(reply);
        }
    }

    pub(super) fn settle(&self, session: u128, number: u64, reply: ControlReply) {
        self.settle_all(std::iter::once(Settled { session, number, reply }));
    }
}

async fn settle(state: Weak<ServerState>, mut settled: mpsc::UnboundedReceiver<Settled>) {
    let mut batch = Vec::new();
    while settled.recv_many(&mut batch, AT_ONCE).await > 0 {
        let Some(state) = state.upgrade() else { return };
        state.settle_all(batch.drain(..));
    }
}
