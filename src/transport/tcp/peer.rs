//! The state that a node keeps for one peer: its send queue, connections, errors and counters.
//!
//! When a peer reconnects, its previous connection delivers no further messages.

use std::collections::VecDeque;
use std::mem::Discriminant;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep};

use super::directory::{ConfiguredAddress, Route};
use super::handshake::{PeerHello, PeerRefusal};
use super::incarnation::{Comparison, PeerIdentity};
use super::node_info::NodeInfo;
use super::redial::PAUSE_MAX;
use super::send_queue::SendQueue;
use super::{KnownPeer, PeerView};
use crate::raft::NodeId;
use crate::transport::alarm::{AlarmKind, Problem};
use crate::transport::probes::Prober;
use crate::transport::{Dropped, address};
use crate::util::sync::lock;
use crate::util::text::sanitize_str;

/// How long the alarm about a refused connection lasts. A refused peer retries three times within
/// this period, and each refusal renews the alarm. The alarm therefore stays active until the cause
/// is fixed.
const REFUSAL_ALARM_TTL: Duration = Duration::from_secs(100);
/// A node of another cluster calls again within this time, unless it has been stopped.
pub(super) const STRANGER_ALARM_TTL: Duration = PAUSE_MAX.saturating_mul(2);
/// The same for a second process with a peer's id. If it keeps running, it retries within seconds.
const SECOND_PROCESS_ALARM_TTL: Duration = Duration::from_secs(20);
/// The number of failed dials after which a one-way link raises an alarm (about three seconds). On
/// such a link, the peer can connect to this node, but not the reverse.
const ONE_WAY_DIALS: u32 = 5;
/// How long a node tries to reach a peer for the first time before it logs the failure.
const START_GRACE: Duration = Duration::from_secs(10);

/// The maximum number of refused-connection alarms per peer. Any client can trigger such an alarm,
/// so without a limit they could pile up.
const REFUSED_MAX: usize = 4;

/// When a peer appears to have restarted, this node waits this long to see whether the old process
/// is still alive. A live process pings every second, so a ping would arrive in time.
const LIVENESS_TIMEOUT: Duration = Duration::from_millis(1_400);
/// How long data from a process may keep arriving after that process has exited.
const LATE_DATA_GRACE: Duration = Duration::from_millis(300);
/// A peer that has started on a new IP address keeps the old one in DNS caches. Kubernetes often has
/// them keep an answer for 30 s, and there may be two in a row.
const STALE_NAME_GRACE: Duration = Duration::from_secs(90);
/// How long nodes may run different versions without an alarm, to allow for a rolling upgrade.
const MIXED_VERSIONS_GRACE: Duration = Duration::from_hours(24);

/// Per-peer counters, in addition to those kept by the `DelayLine`.
#[derive(Debug, Default)]
pub(super) struct PeerCounts {
    pub(super) by_age: AtomicU64,
    pub(super) by_inbox: AtomicU64,
    pub(super) unfit: AtomicU64,
    pub(super) forged: AtomicU64,
    pub(super) bytes_out: AtomicU64,
    pub(super) bytes_in: AtomicU64,
    pub(super) received: AtomicU64,
}

pub(super) fn increment(counter: &AtomicU64, amount: u64) {
    counter.fetch_add(amount, Relaxed);
}

/// Why an attempt to dial a peer failed.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum DialError {
    /// The failure may resolve without an operator's help.
    Transient(String),
    Alarm(Problem),
}

impl DialError {
    fn text(&self) -> &str {
        match self {
            Self::Transient(text) => text,
            Self::Alarm(problem) => &problem.text,
        }
    }
}

/// A configured address that fails while a fallback address works.
#[derive(Debug)]
struct Bypass {
    configured: ConfiguredAddress,
    is_logged: bool,
    alarm: Option<String>,
}

/// The recent connection failures of one peer.
#[derive(Debug, Default)]
struct Errors {
    /// The error of the last attempt to dial the peer.
    last_dial: Option<DialError>,
    bypassed: Option<Bypass>,
    /// The alarm text while two processes run on copies of the peer's data directory.
    duplicate: Option<String>,
    /// The number of consecutive failures to dial the peer while the peer's own connection to this
    /// node was open.
    one_way_failures: u32,
    /// Whether the log says that the peer was lost, and not yet that it is back.
    is_lost: bool,
    /// When dialing the peer first failed.
    failing_since: Option<Instant>,
    /// The most recent refused incoming handshake for each `RefusalKey`, oldest first.
    refused_inbound: VecDeque<RecordedRefusal>,
}

/// Identifies a group of similar handshake refusals: `(source address, whether this node was the
/// refusing side, reason)`.
type RefusalKey = (IpAddr, bool, Discriminant<PeerRefusal>);

/// A refused incoming handshake in the name of a peer.
#[derive(Debug)]
pub(super) struct InboundRefusal {
    pub(super) key: RefusalKey,
    pub(super) problem: Problem,
    /// The alarm text to use instead if the peer turns out to be running elsewhere.
    pub(super) second_process: Option<String>,
}

#[derive(Debug)]
struct RecordedRefusal {
    refusal: InboundRefusal,
    at: Instant,
    /// How much the peer's accepted process had sent by then.
    bytes_in: u64,
}

#[derive(Debug)]
pub(super) struct Peer {
    pub(super) id: NodeId,
    /// The addresses at which to dial the peer.
    pub(super) route: watch::Sender<Route>,
    /// The address of the last successful connection to the peer.
    reached_at: Mutex<Option<String>>,
    /// The task that dials the peer.
    dialer: Mutex<Option<AbortHandle>>,
    pub(super) counts: PeerCounts,
    pub(super) send_queue: SendQueue,
    /// Notified to skip the reconnection delay, for example when the peer has connected to this
    /// node.
    pub(super) dial_now: Notify,
    /// Incremented when the peer restarts, which closes the connections to its old process.
    pub(super) restarts: watch::Sender<u64>,
    /// The sequence number of the peer's newest connection. Only that connection may deliver
    /// messages.
    pub(super) inbound: watch::Sender<u64>,
    /// The number of open connections to the peer.
    outbound_count: AtomicUsize,
    /// The sequence number of the open connection from the peer, or 0 if there is none.
    open_inbound_id: AtomicU64,
    prober: Mutex<Prober>,
    /// Held while a hello is compared with the peer's recorded identity and the record is updated.
    pub(super) identity_lock: tokio::sync::Mutex<()>,
    incarnation: Mutex<PeerIdentity>,
    /// When this node started, or last saw that the peer had.
    started_at: Mutex<Instant>,
    info: Mutex<Option<(NodeInfo, Instant)>>,
    errors: Mutex<Errors>,
    control: Mutex<Option<String>>,
    /// The peer address that the accepted process gives for itself.
    listen_address: Mutex<String>,
}

impl Peer {
    pub(super) fn new(id: NodeId, route: Route, record: Option<KnownPeer>) -> Self {
        let incarnation = PeerIdentity::new(
            record.as_ref().map(|record| record.store),
            record.as_ref().and_then(|record| record.incarnation),
        );
        Self {
            id,
            route: watch::Sender::new(route),
            reached_at: Mutex::default(),
            dialer: Mutex::default(),
            counts: PeerCounts::default(),
            send_queue: SendQueue::default(),
            dial_now: Notify::new(),
            restarts: watch::Sender::new(0),
            inbound: watch::Sender::new(0),
            outbound_count: AtomicUsize::new(0),
            open_inbound_id: AtomicU64::new(0),
            prober: Mutex::default(),
            identity_lock: tokio::sync::Mutex::default(),
            incarnation: Mutex::new(incarnation),
            started_at: Mutex::new(Instant::now()),
            info: Mutex::default(),
            errors: Mutex::default(),
            control: Mutex::new(record.map(|record| record.control)),
            listen_address: Mutex::default(),
        }
    }

    /// Returns the address at which the peer was last reached, or else the first address to try.
    /// Returns an empty string if no address is known.
    pub(super) fn address(&self) -> String {
        let reached_at = lock(&self.reached_at).clone();
        reached_at.or_else(|| self.candidates().into_iter().next()).unwrap_or_default()
    }

    /// Returns the addresses to dial, in order. If the configured address is known to fail, the
    /// last working address comes first.
    pub(super) fn candidates(&self) -> Vec<String> {
        let reached_at = lock(&self.reached_at).clone();
        let is_bypassed = lock(&self.errors).bypassed.is_some();
        self.route.borrow().candidates(reached_at.as_ref().filter(|_| is_bypassed), reached_at.as_ref())
    }

    /// Sets the peer's addresses. An open connection stays in use until dialing a higher-priority
    /// address succeeds.
    pub(super) fn set_route(&self, route: Route) {
        lock(&self.errors).bypassed.take_if(|bypass| Some(&bypass.configured) != route.configured.as_ref());
        let is_new = self.route.send_if_modified(|current| std::mem::replace(current, route) != *current);
        if is_new && self.outbound_count.load(Relaxed) == 0 {
            self.dial_now.notify_one();
        }
    }

    /// Records that the peer's configured address failed and that another address worked.
    ///
    /// This raises an alarm if the failed address comes from the Raft log, or if a different server
    /// responds there. Otherwise it only logs a warning. A name gets time to follow a peer that has moved.
    pub(super) fn record_fallback_used(&self, configured: ConfiguredAddress, error: &str, is_misdirected: bool) {
        let advice = sanitize_str(&configured.advice(self.id, &self.address(), error));
        let may_be_stale = address::is_name(&configured.address) && lock(&self.started_at).elapsed() < STALE_NAME_GRACE;
        let bypassed = &mut lock(&self.errors).bypassed;
        if may_be_stale {
            *bypassed = Some(Bypass { configured, is_logged: false, alarm: None });
            return;
        }
        if !bypassed.as_ref().is_some_and(|bypass| bypass.is_logged) {
            tracing::warn!("{advice}");
        }
        let is_alarm = configured.is_in_log || is_misdirected;
        *bypassed = Some(Bypass { configured, is_logged: true, alarm: is_alarm.then_some(advice) });
    }

    /// Stores the task that dials the peer, so that [`Self::close`] can abort it.
    pub(super) fn set_dialer(&self, dialer: AbortHandle) {
        *lock(&self.dialer) = Some(dialer);
    }

    /// Closes all connections to a node that is no longer a peer.
    pub(super) fn close(&self) {
        if let Some(dialer) = lock(&self.dialer).take() {
            dialer.abort();
        }
        self.disconnect();
        self.clear();
    }

    /// Returns the peer's identity in the form that is saved to disk.
    pub(super) fn to_record(&self) -> Option<KnownPeer> {
        let (store, incarnation) = lock(&self.incarnation).recorded()?;
        Some(KnownPeer { node: self.id, store, control: self.control()?, incarnation })
    }

    pub(super) fn prober(&self) -> MutexGuard<'_, Prober> {
        lock(&self.prober)
    }

    /// Discards all queued messages and probes, and resets the link measurements.
    pub(super) fn clear(&self) {
        self.send_queue.clear();
        *lock(&self.prober) = Prober::default();
    }

    /// Checks an authenticated hello against the peer's recorded identity, and returns `true` if
    /// the peer has restarted. After a restart, the caller must save the new identity to disk and
    /// then call [`Self::record_restart`]. `address` is that of the process that sent the hello.
    pub(super) fn compare(&self, hello: &PeerHello, address: &str) -> Result<bool, PeerRefusal> {
        let compared = lock(&self.incarnation).compare(hello, self.is_connected());
        match compared {
            Comparison::Current => Ok(false),
            Comparison::Newer => Ok(true),
            Comparison::Refused(refusal) => Err(refusal),
            Comparison::Duplicate => Err(self.refuse_duplicate(hello, address)),
        }
    }

    /// Handles a second process that connects with this peer's identity. Both processes are
    /// disconnected and refused.
    pub(super) fn refuse_duplicate(&self, hello: &PeerHello, address: &str) -> PeerRefusal {
        let text = format!(
            "two processes are running as {} on copies of one data directory: a second one appeared at {address} while \
             the one at {} was connected; stop both, and restart only the original",
            self.id,
            lock(&self.listen_address)
        );
        tracing::warn!("{text}");
        lock(&self.errors).duplicate = Some(text);
        let mut incarnation = lock(&self.incarnation);
        incarnation.record_duplicate(hello);
        self.disconnect();
        PeerRefusal::Duplicate
    }

    pub(super) fn is_connected(&self) -> bool {
        self.outbound_count.load(Relaxed) > 0 || self.open_inbound_id.load(Relaxed) > 0
    }

    /// Checks whether the peer's old process is still alive after a newer process has connected.
    /// The old process counts as alive if it sends data and then stays connected for
    /// [`LATE_DATA_GRACE`]. Both are required: a connection can linger after a power loss, and data
    /// can arrive after its sender has exited.
    pub(super) async fn is_old_process_alive(&self) -> bool {
        let received = || self.counts.bytes_in.load(Relaxed);
        let started = Instant::now();
        let before = received();
        let mut received_at: Option<Instant> = None;
        while self.is_connected() && (received_at.is_some() || started.elapsed() < LIVENESS_TIMEOUT) {
            match received_at {
                Some(time) if time.elapsed() >= LATE_DATA_GRACE => return true,
                None if received() > before => received_at = Some(Instant::now()),
                Some(_) | None => {}
            }
            sleep(LATE_DATA_GRACE / 10).await;
        }
        false
    }

    /// Records that the peer has restarted, and that `hello` comes from its new process. Closes the
    /// connections to its old process.
    pub(super) fn record_restart(&self, hello: &PeerHello) {
        lock(&self.errors).duplicate = None;
        let mut incarnation = lock(&self.incarnation);
        incarnation.replace(hello);
        *lock(&self.started_at) = Instant::now();
        self.disconnect();
    }

    fn disconnect(&self) {
        self.restarts.send_modify(|restarts| *restarts += 1);
        self.inbound.send_modify(|connection_id| *connection_id += 1);
    }

    /// Whether the sender of `hello` is still the peer's current process.
    pub(super) fn is_current(&self, hello: &PeerHello) -> bool {
        lock(&self.incarnation).compare(hello, true) == Comparison::Current
    }

    /// Stores the peer's metadata. Also tracks how long the peer has been running its current
    /// raft-tui release.
    pub(super) fn set_info(&self, info: NodeInfo) {
        let mut stored = lock(&self.info);
        let since = stored.take().filter(|(previous, _)| previous.program == info.program).map(|(_, since)| since);
        *stored = Some((info, since.unwrap_or_else(Instant::now)));
    }

    /// Returns the peer's control address, if known.
    pub(super) fn control(&self) -> Option<String> {
        lock(&self.control).clone()
    }

    /// Sets the peer's control address, in a form that is reachable from this node.
    pub(super) fn set_control(&self, control: String) {
        *lock(&self.control) = Some(control);
    }

    pub(super) fn set_listen_address(&self, address: String) {
        *lock(&self.listen_address) = address;
    }

    /// Makes a new connection from the peer the active one, and returns its sequence number.
    /// Returns `None` if another process has connected as this peer since the handshake.
    pub(super) fn open_inbound(&self, hello: &PeerHello) -> Option<u64> {
        let incarnation = lock(&self.incarnation);
        if incarnation.compare(hello, true) != Comparison::Current {
            return None;
        }
        self.inbound.send_modify(|connection_id| *connection_id += 1);
        let connection_id = *self.inbound.borrow();
        self.open_inbound_id.store(connection_id, Relaxed);
        drop(incarnation);
        lock(&self.errors).refused_inbound.clear();
        if self.outbound_count.load(Relaxed) == 0 {
            self.dial_now.notify_one();
        }
        Some(connection_id)
    }

    pub(super) fn close_inbound(&self, connection_id: u64) {
        // Do nothing if a newer connection is open.
        let _ = self.open_inbound_id.compare_exchange(connection_id, 0, Relaxed, Relaxed);
    }

    pub(super) fn open_outbound(&self, address: &str) -> OutboundGuard<'_> {
        self.outbound_count.fetch_add(1, Relaxed);
        *lock(&self.reached_at) = Some(address.to_owned());
        let errors = &mut *lock(&self.errors);
        errors.bypassed.take_if(|bypass| bypass.configured.address == address);
        if std::mem::take(&mut errors.is_lost) {
            tracing::info!("{} is reachable again at {address}", self.id);
        }
        errors.last_dial = None;
        errors.one_way_failures = 0;
        OutboundGuard(self)
    }

    /// Records why dialing the peer failed.
    pub(super) fn record_dial_error(&self, error: DialError) {
        let was_reached = lock(&self.reached_at).is_some();
        let errors = &mut *lock(&self.errors);
        errors.one_way_failures = if self.open_inbound_id.load(Relaxed) > 0 { errors.one_way_failures + 1 } else { 0 };
        if matches!(error, DialError::Alarm(_)) && errors.last_dial.as_ref() != Some(&error) {
            tracing::warn!("{}", error.text());
        }

        // The first error is the end of the connection, which may be opened again at once. A peer that
        // was never reached may be starting too.
        let failing_since = *errors.failing_since.get_or_insert_with(Instant::now);
        let is_lasting = if was_reached { errors.last_dial.is_some() } else { failing_since.elapsed() > START_GRACE };
        if is_lasting && !errors.is_lost {
            errors.is_lost = true;
            if was_reached {
                tracing::warn!("lost contact with {}: {}", self.id, error.text());
            } else {
                tracing::warn!("cannot reach {}: {}", self.id, error.text());
            }
        }
        errors.last_dial = Some(error);
    }

    /// Records a refused incoming handshake of this peer, replacing any earlier one with the same
    /// `key`.
    pub(super) fn record_refusal(&self, refusal: InboundRefusal) {
        let refused_inbound = &mut lock(&self.errors).refused_inbound;
        let mut bytes_in = self.counts.bytes_in.load(Relaxed);
        for previous in refused_inbound.iter().filter(|previous| previous.refusal.key == refusal.key) {
            // A retry must not interrupt the alarm about a second process.
            if self.is_connected() {
                bytes_in = previous.bytes_in;
            }
        }
        refused_inbound.retain(|previous| previous.refusal.key != refusal.key);
        refused_inbound.push_back(RecordedRefusal { refusal, at: Instant::now(), bytes_in });
        let excess = refused_inbound.len().saturating_sub(REFUSED_MAX);
        refused_inbound.drain(..excess);
    }

    /// Returns the alarm about a refusal. An open connection may only linger, so it takes data from
    /// the accepted process to show that the refused one is not its successor.
    fn refusal_problem(&self, RecordedRefusal { refusal, at, bytes_in }: &RecordedRefusal) -> Option<Problem> {
        if let Some(text) = &refusal.second_process {
            if self.counts.bytes_in.load(Relaxed) > *bytes_in {
                // As for a non-member, no member is at fault.
                return (at.elapsed() < SECOND_PROCESS_ALARM_TTL)
                    .then(|| Problem::local(AlarmKind::Access, text.clone()));
            }
            if self.is_connected() {
                return None;
            }
        }
        (at.elapsed() < REFUSAL_ALARM_TTL).then(|| refusal.problem.clone())
    }

    /// Whether the peer's settings equal `ours`. Also true if the peer has not reported its
    /// settings yet.
    pub(super) fn has_settings(&self, ours: &[(String, String)]) -> bool {
        lock(&self.info).as_ref().is_none_or(|(theirs, _)| theirs.settings == ours)
    }

    /// Returns the current alarms about the peer. `ours` is this node's own metadata.
    pub(super) fn problems(&self, ours: &NodeInfo) -> Vec<Problem> {
        let id = self.id;
        let about_peer = |kind, text| Problem::about_peer(kind, id, text);
        let mut problems = Vec::new();
        if let Some((theirs, since)) = &*lock(&self.info) {
            if self.is_connected() {
                let mut differences = theirs.settings_that_differ(ours, id);
                if theirs.program != ours.program && since.elapsed() > MIXED_VERSIONS_GRACE {
                    differences.push(format!(
                        "{id} has run version {} for more than a day, and this node runs {}: finish the upgrade",
                        theirs.program, ours.program
                    ));
                }
                problems.extend(differences.into_iter().map(|text| about_peer(AlarmKind::Settings, text)));
            }
            if let Some(evidence) = theirs.violation.as_deref().map(sanitize_str) {
                let text = format!("{id} halted on a safety violation: {evidence}");
                problems.push(about_peer(AlarmKind::Violation { evidence }, text));
            }
            if let Some(why) = theirs.halted.as_deref().map(sanitize_str) {
                let text = format!("{id} halted: {why}");
                problems.push(about_peer(AlarmKind::Halted { reason: why, cause: theirs.halt_cause }, text));
            }
        }
        if let Some((late, total)) = self.prober().frequent_lateness().filter(|_| self.is_connected()) {
            let text =
                format!("{late} of the last {total} probes from {id} arrived late: look for packet loss or overload");
            problems.push(about_peer(AlarmKind::LateMessages, text));
        }
        let errors = lock(&self.errors);
        let bypassed = errors.bypassed.as_ref().filter(|_| self.outbound_count.load(Relaxed) > 0);
        problems
            .extend(bypassed.and_then(|bypass| bypass.alarm.clone()).map(|text| about_peer(AlarmKind::Address, text)));
        match &errors.last_dial {
            Some(DialError::Alarm(problem)) => problems.push(problem.clone()),
            Some(DialError::Transient(reason)) if errors.one_way_failures >= ONE_WAY_DIALS => {
                let advice = format!("if it has moved, run `member move {id} HOST:PORT`");
                let text = format!("{id} can reach this node, but this node cannot reach {id} ({reason}): {advice}");
                problems.push(about_peer(AlarmKind::Address, text));
            }
            _ => {}
        }
        // A node of another cluster that neither calls again nor answers has been stopped.
        let is_silent = matches!(errors.last_dial, Some(DialError::Transient(_)));
        let is_stranger =
            |recorded: &RecordedRefusal| recorded.refusal.key.2 == std::mem::discriminant(&PeerRefusal::Cluster);
        let has_left = |recorded: &RecordedRefusal| {
            is_stranger(recorded) && is_silent && recorded.at.elapsed() > STRANGER_ALARM_TTL
        };

        // One refusal can show up on both the incoming and the outgoing connection.
        let is_dialed = |problem: &Problem| match &errors.last_dial {
            Some(DialError::Alarm(dialed)) => (&dialed.kind, dialed.about) == (&problem.kind, problem.about),
            Some(DialError::Transient(_)) | None => false,
        };
        for recorded in errors.refused_inbound.iter().filter(|recorded| !has_left(recorded)) {
            let Some(problem) = self.refusal_problem(recorded) else { continue };

            // Only a stranger's own call shows how its cluster differs.
            let (_, is_refused_here, _) = recorded.refusal.key;
            let says_more = is_stranger(recorded) && is_refused_here;
            if says_more || !is_dialed(&problem) {
                problems.push(problem);
            }
        }

        // The refusal of either process names only that one.
        problems.retain(|problem| problem.kind != AlarmKind::Duplicate || problem.about.is_none());
        problems.extend(errors.duplicate.clone().map(|text| about_peer(AlarmKind::Duplicate, text)));
        problems
    }

    /// Returns the peer's connection state and counters. The caller adds the counts of messages
    /// dropped by fault rules and full queues.
    pub(super) fn view(&self) -> PeerView {
        let queued = self.send_queue.message_count();
        let connected = self.outbound_count.load(Relaxed) > 0;
        let counts = &self.counts;
        PeerView {
            id: self.id,
            address: self.address(),
            control: self.control(),
            connected,
            inbound: self.open_inbound_id.load(Relaxed) > 0,
            connect_error: lock(&self.errors).last_dial.as_ref().map(|error| error.text().to_owned()),
            bytes_out: counts.bytes_out.load(Relaxed),
            bytes_in: counts.bytes_in.load(Relaxed),
            received: counts.received.load(Relaxed),
            queued,
            dropped: Dropped {
                by_age: counts.by_age.load(Relaxed),
                by_inbox: counts.by_inbox.load(Relaxed),
                invalid: counts.unfit.load(Relaxed),
                forged: counts.forged.load(Relaxed),
                ..Dropped::default()
            },
        }
    }
}

/// A guard that counts one outgoing connection to the peer as open until the guard is dropped.
pub(super) struct OutboundGuard<'a>(&'a Peer);

impl Drop for OutboundGuard<'_> {
    fn drop(&mut self) {
        self.0.outbound_count.fetch_sub(1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::support::wire::{N1, N2, hello};

    fn has_alarm_after_failure(peer: &Peer, address: &str) -> bool {
        let _open = peer.open_outbound("10.0.0.12:7001");
        peer.record_fallback_used(ConfiguredAddress { address: address.into(), is_in_log: true }, "no response", false);
        let has_alarm = !peer.problems(&NodeInfo::default()).is_empty();
        assert_eq!(lock(&peer.errors).bypassed.as_ref().unwrap().is_logged, has_alarm);
        has_alarm
    }

    #[tokio::test(start_paused = true)]
    async fn name_may_lag_behind_a_restarted_peer_for_a_while() {
        let peer = Peer::new(N2, Route::default(), None);
        for _ in 0..2 {
            assert!(!has_alarm_after_failure(&peer, "raft-1.raft:7001"));
            sleep(STALE_NAME_GRACE).await;
            assert!(has_alarm_after_failure(&peer, "raft-1.raft:7001"));
            peer.record_restart(&hello(N2, N1));
        }
        assert!(has_alarm_after_failure(&peer, "10.0.0.2:7001"));
    }
}
