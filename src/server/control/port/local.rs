//! A console in the node's own process: it asks and follows as one on a wire does, without bytes in between.
//!
//! Kept true: requests, rights, leases and events are those of every other console (`state.rs`).
//! Not here: who holds the node (`session/`).

use crate::node::ClientOutcome;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};

use futures_util::TryFutureExt as _;
use tokio::sync::broadcast::error::TryRecvError;
use tokio::time::Instant;

use super::handshake::Peer;
use super::reply::Waiter;
use super::state::{STATE_AGE, ServerState};
use super::{Listener, commands_wanted, events_wanted};
use crate::model::event::ClusterEventKind;
use crate::model::operation::Access;
use crate::raft::{Role, Term};
use crate::server::control::client::NodeEvent;
use crate::server::control::protocol::{
    ControlReply, ControlRequest, FollowDetail, NodeState, Precondition, Rejection, VERSIONS, Welcome,
};
use crate::util::sync::lock;

/// Events that are taken at a time.
const EVENTS_AT_ONCE: usize = 1_024;

/// The console; it may do everything.
pub struct LocalConsole {
    server: Arc<ServerState>,
    peer: Peer,
    requests: AtomicU64,
    events: Mutex<Option<Listener>>,
}

impl LocalConsole {
    /// A console of this session.
    pub fn new(server: Arc<ServerState>, session: u128, name: &str) -> Result<Self, Rejection> {
        let from = SocketAddr::from((Ipv4Addr::LOCALHOST, 0));
        let guard = server.enter(session, None, Access::Chaos)?;
        let peer = Peer {
            who: name.to_owned(),
            from,
            session,
            access: Access::Chaos,
            holder: None,
            version: VERSIONS.1,
            _guard: guard,
        };
        Ok(Self { server, peer, requests: AtomicU64::new(0), events: Mutex::default() })
    }

    /// Who the node is; `None` while it opens its store.
    #[must_use]
    pub fn welcome(&self) -> Option<Welcome> {
        self.server.welcome(self.peer.access)
    }

    /// What [`node_state`](Self::node_state) says is not older than this; `None`: nothing is known.
    #[must_use]
    pub fn current_at(&self) -> Option<Instant> {
        self.server.spec.node.reported_at()?.checked_sub(STATE_AGE)
    }

    /// The term in which the node calls itself leader, if it does.
    #[must_use]
    pub fn leads(&self) -> Option<Term> {
        let (now, _) = self.server.spec.node.standing()?;
        (now.role == Role::Leader).then_some(now.term)
    }

    /// The node as it is now.
    #[must_use]
    pub fn node_state(&self) -> Arc<NodeState> {
        self.server.alive(self.peer.session);
        self.server.node_state()
    }

    /// Asks; must be called within a tokio runtime.
    pub fn ask(
        &self,
        request: ControlRequest,
        if_unchanged: Option<Precondition>,
    ) -> impl Future<Output = ControlReply> + Unpin + use<> {
        let number = self.requests.fetch_add(1, Ordering::Relaxed) + 1;
        let (waiter, reply) = Waiter::local();
        self.server.ask(&self.peer, number, if_unchanged, request, waiter);
        // Whoever waits is told in any case.
        reply.unwrap_or_else(|_| ControlReply::Client(ClientOutcome::Unknown { why: "the server has stopped".into() }))
    }

    /// Follows what happens from now on, in this detail.
    pub fn follow(&self, detail: FollowDetail) {
        let bus = &self.server.spec.events;
        let mut events = lock(&self.events);
        *events = match events.take() {
            _ if !events_wanted(detail) => None,
            Some(Listener { told, .. }) => Some(Listener { told, commands: bus.commands(commands_wanted(detail)) }),
            None => Some(bus.listen(commands_wanted(detail))),
        };
    }

    /// What happened since this was asked last.
    #[must_use]
    pub fn take_events(&self) -> Vec<NodeEvent> {
        let mut events = lock(&self.events);
        let Some(listener) = events.as_mut() else { return Vec::new() };
        let mut taken = Vec::new();
        while taken.len() < EVENTS_AT_ONCE {
            match listener.told.try_recv() {
                Ok(event) if listener.commands.is_none() && matches!(event.what, ClusterEventKind::Applied { .. }) => {}
                Ok(event) => taken.push(NodeEvent::Event((*event).clone())),
                Err(TryRecvError::Lagged(count)) => taken.push(NodeEvent::Missed(count)),
                Err(TryRecvError::Empty | TryRecvError::Closed) => break,
            }
        }
        taken
    }
}
