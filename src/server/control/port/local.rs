//! A console that runs in the node's own process, and so needs no connection or serialization.
//!
//! Its requests, access checks, leases and events go through the same [`ServerState`] as those of
//! remote consoles.

use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use futures_util::TryFutureExt as _;
use tokio::sync::broadcast::error::TryRecvError;
use tokio::time::Instant;

use super::events::Listener;
use super::handshake::Peer;
use super::reply::Waiter;
use super::state::{STATE_CACHE_TTL, ServerState};
use crate::model::operation::Access;
use crate::node::ClientOutcome;
use crate::raft::{Role, Term};
use crate::server::control::client::NodeEvent;
use crate::server::control::protocol::{
    ControlReply, ControlRequest, NodeState, Precondition, Purpose, Rejection, SubscriptionLevel, Welcome,
};
use crate::util::sync::lock;

/// The maximum number of events returned by one call to `take_events`.
const MAX_EVENT_BATCH: usize = 1_024;

/// An in-process console with full access.
pub(crate) struct LocalConsole {
    server: Arc<ServerState>,
    peer: Peer,
    requests: AtomicU64,
    events: Mutex<Option<Listener>>,
}

impl LocalConsole {
    /// Creates a console for the given session.
    pub(crate) fn new(server: Arc<ServerState>, session: u128, name: &str) -> Result<Self, Rejection> {
        let from = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let guard = server.join_session(session, None, Access::Chaos, Purpose::Console)?;
        let peer = Peer {
            name: name.to_owned(),
            address: from,
            session,
            access: Access::Chaos,
            holder: None,
            resends_commands: false,
            version: crate::server::control::protocol::VERSIONS.1,
            provenance: server.spec.node.provenance(),
            _guard: guard,
        };
        Ok(Self { server, peer, requests: AtomicU64::new(0), events: Mutex::default() })
    }

    /// Returns the node's identity, or `None` while the node is opening its store.
    pub(crate) fn welcome(&self) -> Option<Welcome> {
        self.server.welcome(self.peer.access)
    }

    /// Returns the earliest time at which [`node_state`](Self::node_state) may have been sampled,
    /// or `None` if unknown.
    pub(crate) fn current_at(&self) -> Option<Instant> {
        self.server.spec.node.reported_at()?.checked_sub(STATE_CACHE_TTL)
    }

    /// Returns the node's term if the node considers itself the leader.
    pub(crate) fn leader_term(&self) -> Option<Term> {
        let (now, _) = self.server.spec.node.leadership()?;
        (now.role == Role::Leader).then_some(now.term)
    }

    /// Returns the node's current state, and keeps the session alive.
    pub(crate) fn node_state(&self) -> Arc<NodeState> {
        self.server.keep_alive(self.peer.session);
        self.server.node_state()
    }

    /// Sends a request to the node. Must be called within a Tokio runtime.
    pub(crate) fn request(
        &self,
        request: ControlRequest,
        if_unchanged: Option<Precondition>,
    ) -> impl Future<Output = ControlReply> + Unpin + use<> {
        let number = self.requests.fetch_add(1, Ordering::Relaxed) + 1;
        let (waiter, reply) = Waiter::local();
        self.server.handle_request(&self.peer, number, if_unchanged, request, waiter);
        // A `Waiter` sends a reply even when it is dropped, so this fallback should not be needed.
        reply.unwrap_or_else(|_| {
            ControlReply::Client(ClientOutcome::Unknown { reason: "the server has stopped".into() })
        })
    }

    /// Subscribes to future events at the given level of detail.
    pub(crate) fn follow(&self, detail: SubscriptionLevel) {
        let mut listener = lock(&self.events);
        *listener = self.server.spec.events.subscribe(detail, listener.take());
    }

    /// Returns the events received since the previous call.
    pub(crate) fn take_events(&self) -> Vec<NodeEvent> {
        let mut events = lock(&self.events);
        let Some(listener) = events.as_mut() else { return Vec::new() };
        let mut taken = Vec::new();
        while taken.len() < MAX_EVENT_BATCH {
            match listener.receiver.try_recv() {
                Ok(event) if !listener.wants(&event) => {}
                Ok(event) => taken.push(NodeEvent::Event((*event).clone())),
                Err(TryRecvError::Lagged(count)) => taken.push(NodeEvent::Missed(count)),
                Err(TryRecvError::Empty | TryRecvError::Closed) => break,
            }
        }
        taken
    }
}
