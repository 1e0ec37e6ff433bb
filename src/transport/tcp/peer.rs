//! The state that a node keeps for one peer: its send queue, connections, errors and counters.
//!
//! The queue is bounded in both messages and bytes, and drops what does not fit. A connection that
//! has been replaced delivers no further messages.

use std::collections::VecDeque;
use std::mem::Discriminant;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU16, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep};

use super::handshake::{PROBES_SINCE, PeerHello, PeerRefusal};
use super::incarnation::{Comparison, KnownIncarnation};
use super::node_info::NodeInfo;
use super::route::{Configured, Route};
use super::{KnownPeer, PeerView};
use crate::raft::{Envelope, NodeId};
use crate::transport::Dropped;
use crate::transport::alarm::{AlarmKind, Problem};
use crate::transport::delay_line::Undelivered;
use crate::transport::probes::{Probe, Prober};
use crate::util::sync::lock;
use crate::util::text::sanitize_str;

/// The maximum number of messages queued for one peer.
pub const QUEUE_MESSAGES_MAX: usize = 4_096;
/// The approximate maximum size of the messages queued for one peer.
pub const QUEUE_BYTES_MAX: u64 = 32 << 20;
/// The maximum number of probes queued for one peer.
const PROBES_MAX: usize = 64;
/// Messages that wait longer than this for a connection are dropped, since Raft has sent newer ones
/// by then.
const STALE_AFTER: Duration = Duration::from_secs(2);

/// How long the alarm about a refused connection lasts. A peer that is still refused retries three
/// times within this period.
const REFUSAL_ALARM_TTL: Duration = Duration::from_secs(100);
/// An alarm is raised after this many failed dials (about three seconds) to a peer whose own
/// connection to this node works.
const ONE_WAY_DIALS: u32 = 5;
/// The maximum number of refused-connection alarms per peer. It is limited because any client can
/// cause such alarms.
const REFUSED_MAX: usize = 4;

/// When a peer appears to have restarted, how long to wait for data that shows that its old process
/// is still alive. A live process pings every second.
const LIVENESS_TIMEOUT: Duration = Duration::from_millis(1_400);
/// How long data from a process may keep arriving after that process has exited.
const LATE_DATA_GRACE: Duration = Duration::from_millis(300);
/// How long nodes may run different versions without an alarm, to allow for a rolling upgrade.
const MIXED_VERSIONS_GRACE: Duration = Duration::from_hours(24);

#[derive(Debug, Default)]
struct Queue {
    waiting: VecDeque<(Instant, Envelope)>,
    bytes: u64,
}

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

pub(super) fn count(counter: &AtomicU64, amount: u64) {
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
            Self::Transient(text) | Self::Alarm(Problem { text, .. }) => text,
        }
    }
}

/// The recent connection failures of one peer.
#[derive(Debug, Default)]
struct Errors {
    /// The error of the last attempt to dial the peer.
    dialing: Option<DialError>,
    /// Set if the configured address failed but a fallback address worked. Holds the configured
    /// address and an optional alarm text.
    bypassed: Option<(Configured, Option<String>)>,
    /// The number of consecutive failed dials while the peer was connected to this node.
    one_way: u32,
    /// The most recent refused incoming handshake for each `RefusalKey`, oldest first.
    accepting: VecDeque<(RefusalKey, Problem, Instant)>,
}

/// The key that groups similar refusals: the source address, whether this node refused, and the
/// reason.
pub(super) type RefusalKey = (IpAddr, bool, Discriminant<PeerRefusal>);

#[derive(Debug)]
pub(super) struct Peer {
    pub(super) id: NodeId,
    /// The addresses at which to dial the peer.
    pub(super) route: watch::Sender<Route>,
    /// The address of the last successful connection to the peer.
    reached_at: Mutex<Option<String>>,
    /// The task that dials the peer.
    dialer: Mutex<Option<AbortHandle>>,
    /// The last negotiated protocol version, or 0 before the first handshake.
    version: AtomicU16,
    pub(super) counts: PeerCounts,
    /// Notified when a message or probe is queued for the peer.
    pub(super) queued: Notify,
    /// Notified to skip the reconnection delay, for example when the peer has connected to this
    /// node.
    pub(super) dial_now: Notify,
    /// Incremented when the peer restarts, which closes the connections to its old process.
    pub(super) restarts: watch::Sender<u64>,
    /// The sequence number of the peer's newest connection. Only that connection may deliver
    /// messages.
    pub(super) inbound: watch::Sender<u64>,
    /// The number of open connections to the peer.
    outbound: AtomicUsize,
    /// The sequence number of the open connection from the peer, or 0 if there is none.
    inbound_open: AtomicU64,
    queue: Mutex<Queue>,
    /// The probes waiting to be sent. When the queue is full, the oldest is dropped.
    probes: Mutex<VecDeque<Probe>>,
    prober: Mutex<Prober>,
    /// The next message to send with injected corruption.
    damaged: Mutex<Option<Envelope>>,
    /// Held while a hello is compared with the peer's recorded identity and the record is updated.
    pub(super) identifying: tokio::sync::Mutex<()>,
    incarnation: Mutex<KnownIncarnation>,
    about: Mutex<Option<(NodeInfo, Instant)>>,
    errors: Mutex<Errors>,
    control: Mutex<Option<String>>,
}

impl Peer {
    pub(super) fn new(id: NodeId, route: Route, known: Option<KnownPeer>) -> Self {
        let incarnation =
            KnownIncarnation::new(known.as_ref().map(|known| known.store), known.as_ref().and_then(|k| k.incarnation));
        Self {
            id,
            route: watch::Sender::new(route),
            reached_at: Mutex::default(),
            dialer: Mutex::default(),
            version: AtomicU16::new(0),
            counts: PeerCounts::default(),
            queued: Notify::new(),
            dial_now: Notify::new(),
            restarts: watch::Sender::new(0),
            inbound: watch::Sender::new(0),
            outbound: AtomicUsize::new(0),
            inbound_open: AtomicU64::new(0),
            queue: Mutex::default(),
            probes: Mutex::default(),
            prober: Mutex::default(),
            damaged: Mutex::default(),
            identifying: tokio::sync::Mutex::default(),
            incarnation: Mutex::new(incarnation),
            about: Mutex::default(),
            errors: Mutex::default(),
            control: Mutex::new(known.map(|known| known.control)),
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

    /// Sets the peer's addresses. An open connection is kept until a preferred address connects.
    pub(super) fn set_route(&self, route: Route) {
        lock(&self.errors).bypassed.take_if(|(failed, _)| Some(&*failed) != route.configured.as_ref());
        let is_new = self.route.send_if_modified(|current| std::mem::replace(current, route) != *current);
        if is_new && self.outbound.load(Relaxed) == 0 {
            self.dial_now.notify_one();
        }
    }

    /// Records that the configured address failed while the peer is reachable at another address.
    /// An outdated `--peers` entry raises an alarm only if a different server responds there, and
    /// is otherwise just logged.
    pub(super) fn note_bypassed(&self, configured: Configured, error: &str, is_misdirected: bool) {
        let advice = sanitize_str(&configured.advice(self.id, &self.address(), error));
        let bypassed = &mut lock(&self.errors).bypassed;
        if bypassed.is_none() {
            tracing::warn!("{advice}");
        }
        let is_alarm = configured.is_in_log || is_misdirected;
        *bypassed = Some((configured, is_alarm.then_some(advice)));
    }

    /// Returns the last negotiated protocol version.
    pub(super) fn version(&self) -> Option<u16> {
        Some(self.version.load(Relaxed)).filter(|version| *version > 0)
    }

    pub(super) fn set_version(&self, version: u16) {
        self.version.store(version, Relaxed);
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
    pub(super) fn known(&self) -> Option<KnownPeer> {
        let (store, incarnation) = lock(&self.incarnation).known()?;
        Some(KnownPeer { node: self.id, store, control: self.control()?, incarnation })
    }

    /// Puts a message at the end of the queue.
    pub(super) fn push(&self, envelope: Envelope) -> Result<(), Undelivered> {
        let cost = envelope.message.cost_bytes();
        let mut queue = lock(&self.queue);
        if queue.waiting.len() >= QUEUE_MESSAGES_MAX || queue.bytes + cost > QUEUE_BYTES_MAX {
            return Err(Undelivered::QueueFull);
        }
        queue.bytes += cost;
        queue.waiting.push_back((Instant::now(), envelope));
        drop(queue);
        self.queued.notify_one();
        Ok(())
    }

    /// Dequeues messages until their total size reaches `bytes_max` or the queue is empty.
    pub(super) fn take(&self, bytes_max: u64) -> Vec<Envelope> {
        let mut queue = lock(&self.queue);
        let mut batch = Vec::new();
        let mut bytes = 0;
        while bytes < bytes_max
            && let Some((_, envelope)) = queue.waiting.pop_front()
        {
            bytes += envelope.message.cost_bytes();
            batch.push(envelope);
        }
        queue.bytes -= bytes;
        batch
    }

    /// Whether the peer's protocol version supports probes. True while the version is unknown.
    pub(super) fn supports_probes(&self) -> bool {
        self.version().is_none_or(|version| version >= PROBES_SINCE)
    }

    pub(super) fn prober(&self) -> MutexGuard<'_, Prober> {
        lock(&self.prober)
    }

    pub(super) fn push_probe(&self, probe: Probe) {
        let mut probes = lock(&self.probes);
        if probes.len() == PROBES_MAX {
            probes.pop_front();
        }
        probes.push_back(probe);
        drop(probes);
        self.queued.notify_one();
    }

    pub(super) fn take_probes(&self) -> VecDeque<Probe> {
        std::mem::take(&mut *lock(&self.probes))
    }

    pub(super) fn push_damaged(&self, envelope: Envelope) {
        *lock(&self.damaged) = Some(envelope);
        self.queued.notify_one();
    }

    pub(super) fn take_damaged(&self) -> Option<Envelope> {
        lock(&self.damaged).take()
    }

    /// Drops messages older than [`STALE_AFTER`]. Also drops all queued probes, because their time
    /// in the queue would distort the measurements.
    pub(super) fn drop_stale(&self) {
        self.take_probes();
        let mut queue = lock(&self.queue);
        let now = Instant::now();
        let mut dropped = 0;
        while let Some((since, envelope)) = queue.waiting.front()
            && now.duration_since(*since) > STALE_AFTER
        {
            let cost = envelope.message.cost_bytes();
            queue.bytes -= cost;
            queue.waiting.pop_front();
            dropped += 1;
        }
        count(&self.counts.by_age, dropped);
    }

    /// Discards all queued messages and probes, and resets the link measurements.
    pub(super) fn clear(&self) {
        *lock(&self.queue) = Queue::default();
        *lock(&self.prober) = Prober::default();
        self.take_damaged();
        self.take_probes();
    }

    /// Compares a verified hello with the peer's last recorded run. Returns `true` if the peer has
    /// restarted, in which case the caller must save the new run before calling [`Self::replace`].
    pub(super) fn compare(&self, hello: &PeerHello) -> Result<bool, PeerRefusal> {
        let compared = lock(&self.incarnation).compare(hello, self.is_connected());
        match compared {
            Comparison::Current => Ok(false),
            Comparison::Newer => Ok(true),
            Comparison::Refused(refusal) => Err(refusal),
            Comparison::Duplicate => Err(self.refuse_both(hello)),
        }
    }

    /// Refuses two processes that run with the same identity: the sender of `hello` and the one
    /// already known.
    pub(super) fn refuse_both(&self, hello: &PeerHello) -> PeerRefusal {
        let mut incarnation = lock(&self.incarnation);
        incarnation.note_rival(hello);
        self.disconnect();
        PeerRefusal::Duplicate
    }

    pub(super) fn is_connected(&self) -> bool {
        self.outbound.load(Relaxed) > 0 || self.inbound_open.load(Relaxed) > 0
    }

    /// Checks whether the peer's old process is still alive after a newer one has connected. An
    /// open connection is no proof, because connections linger after a power loss, so data must
    /// arrive. The connection must then stay open a little longer, because that data could be the
    /// last that a dead process sent.
    pub(super) async fn is_still_alive(&self) -> bool {
        let received = || self.counts.bytes_in.load(Relaxed);
        let began = Instant::now();
        let before = received();
        let mut received_at: Option<Instant> = None;
        while self.is_connected() && (received_at.is_some() || began.elapsed() < LIVENESS_TIMEOUT) {
            match received_at {
                Some(at) if at.elapsed() >= LATE_DATA_GRACE => return true,
                None if received() > before => received_at = Some(Instant::now()),
                Some(_) | None => {}
            }
            sleep(LATE_DATA_GRACE / 10).await;
        }
        false
    }

    /// Makes the sender of `hello` the peer's current process, and closes connections to earlier
    /// ones.
    pub(super) fn replace(&self, hello: &PeerHello) {
        let mut incarnation = lock(&self.incarnation);
        incarnation.replace(hello);
        self.disconnect();
    }

    fn disconnect(&self) {
        self.restarts.send_modify(|restarts| *restarts += 1);
        self.inbound.send_modify(|number| *number += 1);
    }

    /// Whether the sender of `hello` is still the peer's current process.
    pub(super) fn is_current(&self, hello: &PeerHello) -> bool {
        lock(&self.incarnation).compare(hello, true) == Comparison::Current
    }

    /// Stores the peer's metadata, and tracks how long the peer has run its current version.
    pub(super) fn set_info(&self, about: NodeInfo) {
        let mut known = lock(&self.about);
        let since = known.take().filter(|(previous, _)| previous.program == about.program).map(|(_, since)| since);
        *known = Some((about, since.unwrap_or_else(Instant::now)));
    }

    /// Returns the peer's control address, if known.
    pub(super) fn control(&self) -> Option<String> {
        lock(&self.control).clone()
    }

    /// Sets the peer's control address, in a form that is reachable from this node.
    pub(super) fn set_control(&self, control: String) {
        *lock(&self.control) = Some(control);
    }

    /// Makes a new connection from the peer the active one, and returns its sequence number.
    /// Returns `None` if another process has connected as this peer since the handshake.
    pub(super) fn open_inbound(&self, hello: &PeerHello) -> Option<u64> {
        let incarnation = lock(&self.incarnation);
        if incarnation.compare(hello, true) != Comparison::Current {
            return None;
        }
        self.inbound.send_modify(|number| *number += 1);
        let number = *self.inbound.borrow();
        self.inbound_open.store(number, Relaxed);
        drop(incarnation);
        lock(&self.errors).accepting.clear();
        if self.outbound.load(Relaxed) == 0 {
            self.dial_now.notify_one();
        }
        Some(number)
    }

    pub(super) fn close_inbound(&self, number: u64) {
        // Do nothing if a newer connection is open.
        let _ = self.inbound_open.compare_exchange(number, 0, Relaxed, Relaxed);
    }

    pub(super) fn open_outbound(&self, address: &str) -> Outbound<'_> {
        self.outbound.fetch_add(1, Relaxed);
        *lock(&self.reached_at) = Some(address.to_owned());
        let errors = &mut *lock(&self.errors);
        errors.bypassed.take_if(|(configured, _)| configured.address == address);
        errors.dialing = None;
        errors.one_way = 0;
        Outbound(self)
    }

    /// Records why dialing the peer failed.
    pub(super) fn note_connect_error(&self, error: DialError) {
        let errors = &mut *lock(&self.errors);
        errors.one_way = if self.inbound_open.load(Relaxed) > 0 { errors.one_way + 1 } else { 0 };
        if matches!(error, DialError::Alarm(_)) && errors.dialing.as_ref() != Some(&error) {
            tracing::warn!("{}", error.text());
        }
        errors.dialing = Some(error);
    }

    /// Records a refused incoming handshake of this peer, replacing any earlier one with the same
    /// `key`.
    pub(super) fn note_refused(&self, key: RefusalKey, problem: Problem) {
        let accepting = &mut lock(&self.errors).accepting;
        accepting.retain(|(previous, ..)| *previous != key);
        accepting.push_back((key, problem, Instant::now()));
        let excess = accepting.len().saturating_sub(REFUSED_MAX);
        accepting.drain(..excess);
    }

    /// Whether the peer last reported these settings. True if the peer has never reported any.
    pub(super) fn has_settings(&self, ours: &[(String, String)]) -> bool {
        lock(&self.about).as_ref().is_none_or(|(theirs, _)| theirs.settings == ours)
    }

    /// Returns the current alarms about the peer. `ours` is this node's own metadata.
    pub(super) fn problems(&self, ours: &NodeInfo) -> Vec<Problem> {
        let id = self.id;
        let explain_refused_peer = |kind, text| Problem::explain_refused_peer(kind, id, text);
        let mut problems = Vec::new();
        if let Some((theirs, since)) = &*lock(&self.about) {
            if self.is_connected() {
                let mut differences = theirs.settings_that_differ(ours, id);
                if theirs.program != ours.program && since.elapsed() > MIXED_VERSIONS_GRACE {
                    differences.push(format!(
                        "{id} has run version {} for more than a day, and this node runs {}: finish the upgrade",
                        theirs.program, ours.program
                    ));
                }
                problems.extend(differences.into_iter().map(|text| explain_refused_peer(AlarmKind::Settings, text)));
            }
            if let Some(evidence) = theirs.violation.as_deref().map(sanitize_str) {
                let text = format!("{id} halted on a safety violation: {evidence}");
                problems.push(explain_refused_peer(AlarmKind::Violation { evidence }, text));
            }
            if let Some(why) = theirs.halted.as_deref().map(sanitize_str) {
                let text = format!("{id} halted: {why}");
                problems.push(explain_refused_peer(AlarmKind::Halted { why }, text));
            }
        }
        if let Some((late, of)) = self.prober().often_late().filter(|_| self.is_connected()) {
            let text =
                format!("{late} of the last {of} probes from {id} arrived late: look for packet loss or overload");
            problems.push(explain_refused_peer(AlarmKind::LateMessages, text));
        }
        if lock(&self.incarnation).is_duplicated() {
            problems.push(explain_refused_peer(
                AlarmKind::DataDirectory,
                PeerRefusal::Duplicate.explain_refused_peer(id, &self.address()),
            ));
        }
        let errors = lock(&self.errors);
        let bypassed = errors.bypassed.as_ref().filter(|_| self.outbound.load(Relaxed) > 0);
        problems.extend(
            bypassed.and_then(|(_, alarm)| alarm.clone()).map(|text| explain_refused_peer(AlarmKind::Address, text)),
        );
        match &errors.dialing {
            Some(DialError::Alarm(problem)) => problems.push(problem.clone()),
            Some(DialError::Transient(reason)) if errors.one_way >= ONE_WAY_DIALS => {
                let advice = format!("if it has moved, run `member move {id} HOST:PORT`");
                let text = format!("{id} can reach this node, but this node cannot reach {id} ({reason}): {advice}");
                problems.push(explain_refused_peer(AlarmKind::Address, text));
            }
            _ => {}
        }
        let recent = errors.accepting.iter().filter(|(.., at)| at.elapsed() < REFUSAL_ALARM_TTL);
        // The same refusal occurs on the incoming and the outgoing connection, and the two messages
        // differ only in the address. Report it once.
        let dialed = errors.dialing.as_ref().and_then(|error| self.after_address(error.text()));
        let others = recent.filter(|(_, reason, _)| dialed.is_none() || self.after_address(&reason.text) != dialed);
        problems.extend(others.map(|(_, reason, _)| reason.clone()));
        problems
    }

    /// Strips this peer's id and address from the start of an error message.
    fn after_address<'a>(&self, message: &'a str) -> Option<&'a str> {
        Some(message.strip_prefix(&format!("{} at ", self.id))?.split_once(' ')?.1)
    }

    /// Returns the peer's state, without the drop counts that the delay line keeps.
    pub(super) fn view(&self) -> PeerView {
        let queued = lock(&self.queue).waiting.len();
        let connected = self.outbound.load(Relaxed) > 0;
        let counts = &self.counts;
        PeerView {
            id: self.id,
            address: self.address(),
            control: self.control(),
            connected,
            inbound: self.inbound_open.load(Relaxed) > 0,
            connect_error: lock(&self.errors).dialing.as_ref().map(|error| error.text().to_owned()),
            bytes_out: counts.bytes_out.load(Relaxed),
            bytes_in: counts.bytes_in.load(Relaxed),
            received: counts.received.load(Relaxed),
            queued,
            dropped: Dropped {
                by_age: counts.by_age.load(Relaxed),
                by_inbox: counts.by_inbox.load(Relaxed),
                unfit: counts.unfit.load(Relaxed),
                forged: counts.forged.load(Relaxed),
                ..Dropped::default()
            },
        }
    }
}

/// A guard that counts one outgoing connection to the peer as open until the guard is dropped.
pub(super) struct Outbound<'a>(&'a Peer);

impl Drop for Outbound<'_> {
    fn drop(&mut self) {
        self.0.outbound.fetch_sub(1, Relaxed);
    }
}
