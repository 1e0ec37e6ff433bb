//! The state shared by all consoles of a node: connections, sessions, leases and the cached node
//! state.
//!
//! Every collection that consoles can grow is bounded. No lock is held across an `await`.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::Duration;

use tokio::sync::{Notify, mpsc, watch};
use tokio::time::Instant;

use super::backup::BackupStream;
use super::budget::Budget;
use super::capacity::{CLIENTS_MAX, Capacity};
use super::crashes::DiskFailure;
use super::reply::{CompletedRequest, Waiter};
use super::requests::{REPLIES_MAX, Requests};
use super::routing::Routing;
use super::{ControlConfig, LocalUsers};
use crate::model::operation::Access;
use crate::model::policy::Armed;
use crate::server::control::audit::AuditEntry;
use crate::server::control::leases::Leases;
use crate::server::control::protocol::{NodeState, Purpose, Rejection, Welcome};
use crate::transport::alarm::{AlarmKind, Problem};

/// The maximum number of sessions that a node remembers. All connections can be lost at once, and
/// still find their sessions when they return.
const SESSIONS_MAX: usize = CLIENTS_MAX + 512;

/// How long the replies of a disconnected session stay cached, in milliseconds.
const REPLY_RETENTION_MS: u64 = 120_000;

/// The maximum number of cached replies across all disconnected sessions. The least recently seen
/// sessions lose their replies first.
const RETAINED_REPLIES_MAX: usize = 4 * REPLIES_MAX;

/// How long a computed node state is reused for other consoles.
pub(super) const STATE_CACHE_TTL: Duration = Duration::from_millis(15);

#[derive(Default)]
pub(super) struct Session {
    /// The name of the token that opened the session. Later connections must authenticate with the
    /// same name.
    verified_name: Option<String>,
    /// Whether any of its connections could change the cluster.
    is_operator: bool,
    connections: usize,
    last_seen_ms: u64,
    pub(super) armed: Option<Armed>,
    pub(super) requests: Requests<Waiter>,
}

pub(super) struct Inner {
    pub(super) sessions: BTreeMap<u128, Session>,
    capacity: Capacity,
    pub(super) leases: Leases,
    pub(super) disk_failure: Option<DiskFailure>,
    /// The cached node state, as (time of caching, time of the underlying node report, state).
    cached_state: Option<(Instant, Option<Instant>, Arc<NodeState>)>,
}

impl Inner {
    /// Returns the next time at which a disconnected session's replies expire, in milliseconds. The
    /// time may be in the past if the session still has a request in flight.
    pub(super) fn next_eviction_ms(&self) -> Option<u64> {
        let disconnected =
            self.sessions.values().filter(|session| session.connections == 0 && session.requests.has_entries());
        disconnected.map(|session| session.last_seen_ms + REPLY_RETENTION_MS).min()
    }

    /// Evicts the cached replies of disconnected sessions. A session loses its replies after
    /// `REPLY_RETENTION_MS` of silence. If these sessions hold more than `RETAINED_REPLIES_MAX`
    /// replies in total, the least recently seen ones lose theirs sooner.
    pub(super) fn evict_replies(&mut self, now_ms: u64) {
        let is_disconnected = |session: &&mut Session| session.connections == 0 && session.requests.reply_count() > 0;
        let mut disconnected: Vec<_> = self.sessions.values_mut().filter(is_disconnected).collect();
        disconnected.sort_unstable_by_key(|session| Reverse(session.last_seen_ms));
        let mut reply_count = 0;
        for session in disconnected {
            reply_count += session.requests.reply_count();
            if reply_count > RETAINED_REPLIES_MAX || now_ms.saturating_sub(session.last_seen_ms) >= REPLY_RETENTION_MS {
                session.requests.evict_replies();
            }
        }
    }
}

/// The part of a control server that all its connections share.
pub struct ServerState {
    pub(super) spec: ControlConfig,
    started: Instant,
    inner: Mutex<Inner>,
    /// Notified when the leases change or a connection closes.
    pub(super) changed: Notify,
    /// Wakes a node that waits for the end of its crash.
    pub(super) leases_changed: Notify,
    pub(super) crash_due: Notify,
    /// Has one receiver for each client.
    pub(super) routing: watch::Sender<Option<Routing>>,
    pub(super) client_subscribed: Notify,
    pub(super) budget: Budget,
    console_bytes: AtomicU64,
    /// The queue of command replies waiting to be stored in their sessions.
    pub(super) reply_tx: OnceLock<mpsc::UnboundedSender<CompletedRequest>>,
    /// The backup being downloaded, and the ID of the session that owns it.
    pub(super) backup: Mutex<Option<(u128, Arc<BackupStream>)>>,
}

/// Represents one authenticated connection of a session. Dropping it decrements the session's
/// connection count.
pub(super) struct SessionGuard {
    state: Arc<ServerState>,
    session: u128,
    purpose: Purpose,
}

impl Drop for SessionGuard {
    fn drop(&mut self) {
        let mut inner = self.state.lock();
        inner.capacity.remove(self.purpose);
        if let Some(session) = inner.sessions.get_mut(&self.session) {
            session.connections = session.connections.saturating_sub(1);
        }
        self.state.changed.notify_one();
    }
}

impl ServerState {
    /// Creates the state of a server with no connections.
    #[must_use]
    pub fn new(spec: ControlConfig) -> Arc<Self> {
        let inner = Inner {
            sessions: BTreeMap::new(),
            capacity: Capacity::new(spec.open_files),
            leases: Leases::new(spec.base_rules.members().collect::<Vec<_>>()),
            disk_failure: None,
            cached_state: None,
        };
        Arc::new(Self {
            spec,
            started: Instant::now(),
            inner: Mutex::new(inner),
            changed: Notify::new(),
            leases_changed: Notify::new(),
            crash_due: Notify::new(),
            routing: watch::Sender::new(None),
            client_subscribed: Notify::new(),
            budget: Budget::default(),
            console_bytes: AtomicU64::new(0),
            reply_tx: OnceLock::new(),
            backup: Mutex::default(),
        })
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, Inner> {
        crate::util::sync::lock(&self.inner)
    }

    pub(super) fn now_ms(&self) -> u64 {
        self.started.elapsed().as_millis() as u64
    }

    /// Returns whether the token file no longer has a token with this name.
    fn is_revoked(&self, name: &str) -> bool {
        self.spec
            .tokens
            .as_ref()
            .is_some_and(|live| live.with(|tokens| tokens.holders().iter().all(|holder| holder.name != name)))
    }

    /// Adds a connection to a session, creating the session if necessary.
    pub(super) fn join_session(
        self: &Arc<Self>,
        session: u128,
        verified_name: Option<&str>,
        access: Access,
        purpose: Purpose,
    ) -> Result<SessionGuard, Rejection> {
        let now_ms = self.now_ms();
        let mut inner = self.lock();
        if let Err(rejection) = inner.capacity.check(purpose) {
            if purpose == Purpose::Client {
                self.spec.events.record_refused_client(rejection);
            }
            return Err(rejection);
        }
        inner.evict_replies(now_ms);
        if !inner.sessions.contains_key(&session) && inner.sessions.len() >= SESSIONS_MAX {
            let disconnected = inner.sessions.iter().filter(|(_, session)| session.connections == 0);
            let oldest = disconnected.min_by_key(|(_, session)| (!session.requests.is_unused(), session.last_seen_ms));
            let Some(oldest) = oldest.map(|(id, _)| *id) else { return Err(Rejection::Full) };
            inner.sessions.remove(&oldest);
        }
        let known = inner
            .sessions
            .entry(session)
            .or_insert_with(|| Session { verified_name: verified_name.map(str::to_owned), ..Session::default() });
        if known.verified_name.as_deref() != verified_name {
            // This session was opened with a different token. Allow that only for token rotation:
            // the old token must be revoked, and a viewer cannot continue an operator's session.
            // Keeping the session ensures that a resent request still takes effect only once.
            let is_weaker = known.is_operator && access < Access::Operator;
            if is_weaker || !known.verified_name.as_deref().is_some_and(|name| self.is_revoked(name)) {
                return Err(Rejection::NotAllowed);
            }
            known.verified_name = verified_name.map(str::to_owned);
        }
        known.is_operator |= access >= Access::Operator;
        known.connections += 1;
        known.last_seen_ms = now_ms;
        inner.leases.keep_alive(session, now_ms);
        inner.capacity.add(purpose);
        Ok(SessionGuard { state: Arc::clone(self), session, purpose })
    }

    /// Builds the welcome message for a console, or returns `None` while the node is opening its
    /// store.
    pub(super) fn welcome(&self, access: Access) -> Option<Welcome> {
        let (now, _) = self.spec.node.leadership()?;
        Some(Welcome {
            node: self.spec.id,
            cluster: self.spec.cluster,
            name: self.spec.name.clone(),
            epoch: now.epoch,
            program: env!("CARGO_PKG_VERSION").to_owned(),
            machine: self.spec.commands.name().to_owned(),
            access,
            chaos: self.spec.keys.is_enabled(),
            members: self.spec.node.members(),
            insecure: self.spec.insecure,
            provenance: self.spec.node.provenance(),
        })
    }

    pub(super) fn is_connected(&self, session: u128) -> bool {
        self.lock().sessions.get(&session).is_some_and(|session| session.connections > 0)
    }

    /// Records a message from the session, which keeps the session and its leases alive.
    pub(super) fn keep_alive(&self, session: u128) {
        let now_ms = self.now_ms();
        let mut inner = self.lock();
        inner.leases.keep_alive(session, now_ms);
        if let Some(session) = inner.sessions.get_mut(&session) {
            session.last_seen_ms = now_ms;
        }
    }

    pub(super) fn add_bytes(&self, bytes: u64) {
        self.console_bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    pub(super) fn audit(&self, entry: AuditEntry) {
        self.spec.audit.record(entry);
    }

    /// Audits an action that no console requested.
    pub(super) fn audit_own(&self, session: u128, action: String, result: String) {
        let actor = "node".to_owned();
        self.audit(AuditEntry { actor, address: String::new(), access: String::new(), session, action, result });
    }

    /// Sends the node's present state to all consoles and clients.
    pub(crate) fn publish_now(&self) {
        self.lock().cached_state = None;
        self.spec.events.notify_leadership_change();
    }

    /// Returns the node's state, which may have been cached for up to [`STATE_CACHE_TTL`].
    pub(super) fn node_state(&self) -> Arc<NodeState> {
        let reported_at = self.spec.node.reported_at();
        // Use the cached state only if it was built from the node's newest report. Otherwise a
        // caller that has just waited for a report could get a state from before it.
        if let Some((at, based_on, state)) = &self.lock().cached_state
            && at.elapsed() < STATE_CACHE_TTL
            && *based_on == reported_at
        {
            return Arc::clone(state);
        }
        let mut state = self.spec.node.node_state();
        if let Some(text) = self.spec.local_users.as_ref().and_then(LocalUsers::alarm) {
            state.add_alarm(Problem::local(AlarmKind::Access, text));
        }
        let now_ms = self.now_ms();
        let mut inner = self.lock();
        state.faults = inner.leases.views(now_ms);
        state.consoles = inner.capacity.consoles() as u32;

        state.console_bytes = self.console_bytes.load(Ordering::Relaxed);
        state.save_facts();
        let state = Arc::new(state);
        inner.cached_state = Some((Instant::now(), reported_at, Arc::clone(&state)));
        state
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::control::protocol::ControlReply;

    #[test]
    fn cached_replies_expire_only_for_disconnected_sessions() {
        let session = |connections, last_seen_ms| {
            let mut session = Session { connections, last_seen_ms, ..Session::default() };
            session.requests.complete(1, ControlReply::Done(String::new()));
            session
        };
        let sessions = [(1, session(1, 0)), (2, session(0, 9)), (3, session(0, 5)), (4, Session::default())].into();
        let mut inner = Inner {
            sessions,
            capacity: Capacity::default(),
            leases: Leases::new(Vec::new()),
            disk_failure: None,
            cached_state: None,
        };
        for last_seen_ms in [5, 9] {
            inner.evict_replies(last_seen_ms + REPLY_RETENTION_MS - 1);
            assert_eq!(inner.next_eviction_ms(), Some(last_seen_ms + REPLY_RETENTION_MS));
            inner.evict_replies(last_seen_ms + REPLY_RETENTION_MS);
        }
        assert_eq!(inner.next_eviction_ms(), None);
    }
}
