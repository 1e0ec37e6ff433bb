//! What all consoles of a node share: connections, sessions, leases, and the newest state of the node.
//!
//! Kept true: everything that consoles can make grow has a bound; a lock here is never held across an `await`.
//! Not here: what a request does (`ask.rs`), how leases take effect (`enforce.rs`), frames (`console.rs`).

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use tokio::sync::{Notify, mpsc};
use tokio::time::Instant;

use super::backup::BackupStream;
use super::reply::{Settled, Waiter};
use super::requests::{ANSWERS_MAX, Requests};
use super::{CONSOLES_MAX, CONSOLES_OF_ONE_ADDRESS_MAX, HANDSHAKES_MAX, ServerSpec, is_here};
use crate::model::operation::Access;
use crate::model::policy::Armed;
use crate::server::control::audit::AuditEntry;
use crate::server::control::leases::Leases;
use crate::server::control::protocol::{NodeState, Rejection, Welcome};

/// Sessions that are remembered.
const SESSIONS_MAX: usize = 256;

/// How long a session that has no connection may ask for former answers, in milliseconds.
const ANSWERS_KEPT_MS: u64 = 120_000;

/// Answers that are kept for all such sessions together. Those that were heard last keep theirs.
const ANSWERS_KEPT_MAX: usize = 4 * ANSWERS_MAX;

/// Commands and queries under way, over all consoles, in bytes.
pub(super) const UNDER_WAY_BYTES_MAX: u64 = 64 << 20;

/// The state of a node that is not older than this serves for another console too.
pub(super) const STATE_AGE: Duration = Duration::from_millis(15);

#[derive(Default)]
pub(super) struct Session {
    /// The name that a token proved; whoever comes with this session must prove the same.
    proved: Option<String>,
    connections: usize,
    heard_ms: u64,
    pub(super) armed: Option<Armed>,
    pub(super) requests: Requests<Waiter>,
}

pub(super) struct Inner {
    pub(super) sessions: BTreeMap<u128, Session>,
    /// Connections by address, with those that still knock.
    addresses: BTreeMap<IpAddr, usize>,
    pub(super) leases: Leases,
    /// When it was made, of which report of the node, and the state.
    newest: Option<(Instant, Option<Instant>, Arc<NodeState>)>,
}

impl Inner {
    /// When the answers of a session that is gone are too old next, in milliseconds. That may be past, if it still waits for one.
    pub(super) fn next_forgetting_ms(&self) -> Option<u64> {
        let gone = self.sessions.values().filter(|session| session.connections == 0 && session.requests.has_any());
        gone.map(|session| session.heard_ms + ANSWERS_KEPT_MS).min()
    }

    /// Frees the answers of sessions that are gone.
    pub(super) fn forget_answers(&mut self, now_ms: u64) {
        let is_gone = |session: &&mut Session| session.connections == 0 && session.requests.answers() > 0;
        let mut gone: Vec<_> = self.sessions.values_mut().filter(is_gone).collect();
        gone.sort_unstable_by_key(|session| Reverse(session.heard_ms));
        let mut answers = 0;
        for session in gone {
            answers += session.requests.answers();
            if answers > ANSWERS_KEPT_MAX || now_ms.saturating_sub(session.heard_ms) >= ANSWERS_KEPT_MS {
                session.requests.forget_answers();
            }
        }
    }
}

/// The shared half of a server.
pub struct ServerState {
    pub(super) spec: ServerSpec,
    started: Instant,
    inner: Mutex<Inner>,
    /// Leases have changed, or a connection has ended.
    pub(super) changed: Notify,
    under_way_bytes: AtomicU64,
    console_bytes: AtomicU64,
    /// Replies to commands, on their way to be remembered.
    pub(super) answers: OnceLock<mpsc::UnboundedSender<Settled>>,
    /// The backup that is being read, and by which session.
    pub(super) backup: Mutex<Option<(u128, Arc<BackupStream>)>>,
}

/// A connection's place; given back when it is dropped.
pub(super) struct ConnectionPermit {
    state: Arc<ServerState>,
    ip: IpAddr,
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        let mut inner = self.state.lock();
        if let Some(count) = inner.addresses.get_mut(&self.ip) {
            *count -= 1;
            if *count == 0 {
                inner.addresses.remove(&self.ip);
            }
        }
    }
}

/// A connection that has come in counts with its session until this is dropped.
pub(super) struct SessionGuard {
    state: Arc<ServerState>,
    session: u128,
}

impl Drop for SessionGuard {
    fn drop(&mut self) {
        if let Some(session) = self.state.lock().sessions.get_mut(&self.session) {
            session.connections = session.connections.saturating_sub(1);
        }
        self.state.changed.notify_one();
    }
}

impl ServerState {
    /// Nobody is there yet.
    #[must_use]
    pub fn new(spec: ServerSpec) -> Arc<Self> {
        let inner = Inner {
            sessions: BTreeMap::new(),
            addresses: BTreeMap::new(),
            leases: Leases::new(spec.clean.members().collect::<Vec<_>>()),
            newest: None,
        };
        Arc::new(Self {
            spec,
            started: Instant::now(),
            inner: Mutex::new(inner),
            changed: Notify::new(),
            under_way_bytes: AtomicU64::new(0),
            console_bytes: AtomicU64::new(0),
            answers: OnceLock::new(),
            backup: Mutex::default(),
        })
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Inner> {
        crate::util::sync::lock(&self.inner)
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.started.elapsed().as_millis() as u64
    }

    /// A place for a connection from there, if there is one.
    pub(super) fn admit(self: &Arc<Self>, from: SocketAddr) -> Option<ConnectionPermit> {
        let ip = from.ip().to_canonical();
        let max = if is_here(ip) { CONSOLES_MAX + HANDSHAKES_MAX } else { CONSOLES_OF_ONE_ADDRESS_MAX };
        let mut inner = self.lock();
        let count = inner.addresses.entry(ip).or_default();
        if *count >= max {
            return None;
        }
        *count += 1;
        drop(inner);
        Some(ConnectionPermit { state: Arc::clone(self), ip })
    }

    /// Whether the token file no longer has a token of this name.
    fn is_revoked(&self, name: &str) -> bool {
        self.spec
            .tokens
            .as_ref()
            .is_some_and(|live| live.with(|tokens| tokens.holders().iter().all(|it| it.name != name)))
    }

    /// One more connection of a session.
    pub(super) fn enter(
        self: &Arc<Self>,
        session: u128,
        proved: Option<&str>,
        access: Access,
    ) -> Result<SessionGuard, Rejection> {
        let now_ms = self.now_ms();
        let mut inner = self.lock();
        let connections: usize = inner.sessions.values().map(|session| session.connections).sum();
        inner.forget_answers(now_ms);
        if connections >= CONSOLES_MAX {
            return Err(Rejection::Full);
        }
        if !inner.sessions.contains_key(&session) && inner.sessions.len() >= SESSIONS_MAX {
            let gone = inner.sessions.iter().filter(|(_, session)| session.connections == 0);
            let oldest = gone.min_by_key(|(_, session)| (!session.requests.is_empty(), session.heard_ms));
            let Some(oldest) = oldest.map(|(id, _)| *id) else { return Err(Rejection::Full) };
            inner.sessions.remove(&oldest);
        }
        let known = inner
            .sessions
            .entry(session)
            .or_insert_with(|| Session { proved: proved.map(str::to_owned), ..Session::default() });
        if known.proved.as_deref() != proved {
            // A client whose token was rotated keeps its session, so that a repeated request still acts only once.
            if access < Access::Operator || !known.proved.as_deref().is_some_and(|name| self.is_revoked(name)) {
                return Err(Rejection::NotAllowed);
            }
            known.proved = proved.map(str::to_owned);
        }
        known.connections += 1;
        known.heard_ms = now_ms;
        inner.leases.alive(session, now_ms);
        Ok(SessionGuard { state: Arc::clone(self), session })
    }

    /// How the node greets a console with this access; `None` while it opens its store.
    pub(super) fn welcome(&self, access: Access) -> Option<Welcome> {
        let (now, _) = self.spec.node.standing()?;
        Some(Welcome {
            node: self.spec.id,
            cluster: self.spec.cluster,
            name: self.spec.name.clone(),
            epoch: now.epoch,
            program: env!("CARGO_PKG_VERSION").to_owned(),
            machine: self.spec.commands.name().to_owned(),
            access,
            chaos: self.spec.keys.both(),
            members: self.spec.node.members(),
            insecure: self.spec.insecure,
        })
    }

    pub(super) fn is_connected(&self, session: u128) -> bool {
        self.lock().sessions.get(&session).is_some_and(|session| session.connections > 0)
    }

    /// The session was heard.
    pub(super) fn alive(&self, session: u128) {
        let now_ms = self.now_ms();
        let mut inner = self.lock();
        inner.leases.alive(session, now_ms);
        if let Some(session) = inner.sessions.get_mut(&session) {
            session.heard_ms = now_ms;
        }
    }

    pub(super) fn add_bytes(&self, bytes: u64) {
        self.console_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(super) fn tell(&self, entry: AuditEntry) {
        self.spec.audit.tell(entry);
    }

    /// Room for a request of so many bytes, if there is any; given back when it is dropped.
    pub(super) fn take_room(self: &Arc<Self>, bytes: usize) -> Option<ByteBudget> {
        let bytes = bytes as u64 + 64;
        let room = ByteBudget { state: Arc::clone(self), bytes };
        let before = self.under_way_bytes.fetch_add(bytes, Ordering::Relaxed);
        (before + bytes <= UNDER_WAY_BYTES_MAX).then_some(room)
    }

    /// The node as it is now, or was a moment ago.
    pub(super) fn node_state(&self) -> Arc<NodeState> {
        let reported_at = self.spec.node.reported_at();
        // Who waits for a report must not get the one before it.
        if let Some((at, of, state)) = &self.lock().newest
            && at.elapsed() < STATE_AGE
            && *of == reported_at
        {
            return Arc::clone(state);
        }
        let mut state = self.spec.node.node_state();
        let now_ms = self.now_ms();
        let mut inner = self.lock();
        state.faults = inner.leases.views(now_ms);
        state.consoles = inner.sessions.values().map(|session| session.connections as u32).sum();
        state.console_bytes = self.console_bytes.load(Ordering::Relaxed);
        let state = Arc::new(state);
        inner.newest = Some((Instant::now(), reported_at, Arc::clone(&state)));
        state
    }
}

/// Room that a request takes while it is under way.
pub(super) struct ByteBudget {
    state: Arc<ServerState>,
    bytes: u64,
}

impl Drop for ByteBudget {
    fn drop(&mut self) {
        self.state.under_way_bytes.fetch_sub(self.bytes, Ordering::Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::control::protocol::ControlReply;

    #[test]
    fn answers_are_gone_at_the_time_that_was_named_and_only_without_a_connection() {
        let session = |connections, heard_ms| {
            let mut session = Session { connections, heard_ms, ..Session::default() };
            session.requests.answer(1, ControlReply::Done(String::new()));
            session
        };
        let sessions = [(1, session(1, 0)), (2, session(0, 9)), (3, session(0, 5)), (4, Session::default())].into();
        let mut inner = Inner { sessions, addresses: BTreeMap::new(), leases: Leases::new(Vec::new()), newest: None };
        for heard_ms in [5, 9] {
            inner.forget_answers(heard_ms + ANSWERS_KEPT_MS - 1);
            assert_eq!(inner.next_forgetting_ms(), Some(heard_ms + ANSWERS_KEPT_MS));
            inner.forget_answers(heard_ms + ANSWERS_KEPT_MS);
        }
        assert_eq!(inner.next_forgetting_ms(), None);
    }
}
