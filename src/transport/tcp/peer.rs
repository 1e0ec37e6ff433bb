//! What a node keeps of one peer: the queue to it, which connections count, errors and counters.
//!
//! Kept true: the queue is bounded in messages and bytes, and what does not fit is dropped; a connection that was
//! replaced delivers nothing more.
//! Not here: dialing (`dialer.rs`), accepting (`acceptor.rs`).

use std::collections::VecDeque;
use std::mem::Discriminant;
use std::net::IpAddr;
use std::sync::atomic::{AtomicU16, AtomicU64, AtomicUsize, Ordering::Relaxed};
use std::sync::{Mutex, MutexGuard};
use std::time::Duration;

use tokio::sync::{Notify, watch};
use tokio::task::AbortHandle;
use tokio::time::{Instant, sleep};

use super::about::About;
use super::handshake::{PROBES_SINCE, PeerHello, PeerRefusal};
use super::incarnation::{Compared, KnownIncarnation};
use super::route::{Configured, Route};
use super::{KnownPeer, PeerView};
use crate::raft::{Envelope, NodeId};
use crate::transport::Dropped;
use crate::transport::alarm::{AlarmKind, Problem};
use crate::transport::delay_line::Undelivered;
use crate::transport::probes::{Probe, Prober};
use crate::util::sync::lock;
use crate::util::text::sanitize_str;

/// Messages that may wait for one peer.
pub const QUEUE_MESSAGES_MAX: usize = 4_096;
/// Bytes that may wait for one peer, about.
pub const QUEUE_BYTES_MAX: u64 = 32 << 20;
/// Probes that may wait for one peer.
const PROBES_MAX: usize = 64;
/// Messages that have waited longer for a connection are not sent: Raft has sent newer ones since.
const STALE: Duration = Duration::from_secs(2);

/// How long a refused connection stays an alarm: a peer that is still refused has tried three times by then.
const REFUSED_FOR: Duration = Duration::from_secs(100);
/// So many failed attempts to dial a peer that is connected to this node are an alarm: about three seconds.
const ONE_WAY_DIALS: u32 = 5;
/// Alarms about refused connections in the name of one peer: anybody can cause them.
const REFUSED_MAX: usize = 4;

/// How long a newer incarnation waits at most for a sign of the one before, which pings every second.
const PROOF_OF_LIFE: Duration = Duration::from_millis(1_400);
/// How much later than its end something of a process may arrive.
const LATE: Duration = Duration::from_millis(300);
/// How long nodes of different versions are normal: they are upgraded one by one.
const MIXED_FOR: Duration = Duration::from_hours(24);

#[derive(Debug, Default)]
struct Queue {
    waiting: VecDeque<(Instant, Envelope)>,
    bytes: u64,
}

/// Counters of one peer that the delay line does not keep.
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

pub(super) fn count(counter: &AtomicU64, more: u64) {
    counter.fetch_add(more, Relaxed);
}

/// Why an attempt to dial a peer failed.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum DialError {
    /// It may pass without anybody's help.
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

/// Why there is no connection.
#[derive(Debug, Default)]
struct Errors {
    /// The last attempt to dial the peer.
    dialing: Option<DialError>,
    /// The configured address that failed while another one worked, and the alarm about it, if it deserves one.
    bypassed: Option<(Configured, Option<String>)>,
    /// Attempts that failed one after the other while the peer was connected to this node.
    one_way: u32,
    /// Handshakes of incoming connections that ended with a refusal: the last of each sort, oldest first.
    accepting: VecDeque<(RefusalSort, Problem, Instant)>,
}

/// Where a connection came from, whether this node refused it (or the peer this node), and why.
pub(super) type RefusalSort = (IpAddr, bool, Discriminant<PeerRefusal>);

#[derive(Debug)]
pub(super) struct Peer {
    pub(super) id: NodeId,
    /// Where it is dialed.
    pub(super) route: watch::Sender<Route>,
    /// Where this node's last connection to it was made.
    reached_at: Mutex<Option<String>>,
    /// The task that dials it.
    dialer: Mutex<Option<AbortHandle>>,
    /// The version of the wire that was agreed on last; 0 before that.
    version: AtomicU16,
    pub(super) counts: PeerCounts,
    /// A message was put into the queue.
    pub(super) queued: Notify,
    /// The peer has connected to this node, so dialing it makes sense at once.
    pub(super) dial_now: Notify,
    /// Counts newer incarnations of the peer: a connection to an earlier one is to be closed.
    pub(super) restarts: watch::Sender<u64>,
    /// Number of the newest connection from the peer: only that one delivers.
    pub(super) inbound: watch::Sender<u64>,
    /// Open connections to the peer.
    outbound: AtomicUsize,
    /// Number of the open connection from the peer; 0 when there is none.
    inbound_open: AtomicU64,
    queue: Mutex<Queue>,
    /// The probes that are to be sent next: newer ones take the place of older ones.
    probes: Mutex<VecDeque<Probe>>,
    prober: Mutex<Prober>,
    /// The next message that is to be damaged on its way.
    damaged: Mutex<Option<Envelope>>,
    /// Held while somebody is compared with what is known of the peer, and what is new is saved.
    pub(super) identifying: tokio::sync::Mutex<()>,
    incarnation: Mutex<KnownIncarnation>,
    about: Mutex<Option<(About, Instant)>>,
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

    /// Where it was reached last, or else where it is dialed first; empty while nobody has said it.
    pub(super) fn address(&self) -> String {
        let reached_at = lock(&self.reached_at).clone();
        reached_at.or_else(|| self.candidates().into_iter().next()).unwrap_or_default()
    }

    /// The addresses to dial, in order. The one that worked last comes first if the configured one is known to fail.
    pub(super) fn candidates(&self) -> Vec<String> {
        let (reached_at, is_bypassed) = (lock(&self.reached_at).clone(), lock(&self.errors).bypassed.is_some());
        self.route.borrow().candidates(reached_at.as_ref().filter(|_| is_bypassed), reached_at.as_ref())
    }

    /// Sets where it is dialed. An open connection stays until a better one is made.
    pub(super) fn set_route(&self, route: Route) {
        lock(&self.errors).bypassed.take_if(|(failed, _)| Some(&*failed) != route.configured.as_ref());
        let is_new = self.route.send_if_modified(|current| std::mem::replace(current, route) != *current);
        if is_new && self.outbound.load(Relaxed) == 0 {
            self.dial_now.notify_one();
        }
    }

    /// Remembers that the configured address has failed while the peer is connected at another one. An outdated `--peers` is only
    /// logged, unless someone else answers there.
    pub(super) fn note_bypassed(&self, configured: Configured, error: &str, is_misdirected: bool) {
        let advice = sanitize_str(&configured.advice(self.id, &self.address(), error));
        let bypassed = &mut lock(&self.errors).bypassed;
        if bypassed.is_none() {
            tracing::warn!("{advice}");
        }
        let is_alarm = configured.is_in_log || is_misdirected;
        *bypassed = Some((configured, is_alarm.then_some(advice)));
    }

    /// The version of the wire that was agreed on last.
    pub(super) fn version(&self) -> Option<u16> {
        Some(self.version.load(Relaxed)).filter(|version| *version > 0)
    }

    pub(super) fn set_version(&self, version: u16) {
        self.version.store(version, Relaxed);
    }

    /// Keeps the task that dials it, to end it with [`Self::leave`].
    pub(super) fn set_dialer(&self, dialer: AbortHandle) {
        *lock(&self.dialer) = Some(dialer);
    }

    /// It is no peer any more: all connections with it end.
    pub(super) fn leave(&self) {
        if let Some(dialer) = lock(&self.dialer).take() {
            dialer.abort();
        }
        self.disconnect();
        self.clear();
    }

    /// Its store, as it is to be remembered.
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

    /// Takes messages from the front of the queue: one if there is any, and more until they have `bytes_max`.
    pub(super) fn take(&self, bytes_max: u64) -> Vec<Envelope> {
        let mut queue = lock(&self.queue);
        let (mut batch, mut bytes) = (Vec::new(), 0);
        while bytes < bytes_max
            && let Some((_, envelope)) = queue.waiting.pop_front()
        {
            bytes += envelope.message.cost_bytes();
            batch.push(envelope);
        }
        queue.bytes -= bytes;
        batch
    }

    /// Whether it is probed: one of an older version is not, once that is known.
    pub(super) fn reads_probes(&self) -> bool {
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

    /// Drops the messages that have waited longer than [`STALE`], and the probes, which would measure the wait.
    pub(super) fn drop_stale(&self) {
        self.take_probes();
        let mut queue = lock(&self.queue);
        let now = Instant::now();
        let mut dropped = 0;
        while let Some((since, envelope)) = queue.waiting.front()
            && now.duration_since(*since) > STALE
        {
            let cost = envelope.message.cost_bytes();
            queue.bytes -= cost;
            queue.waiting.pop_front();
            dropped += 1;
        }
        count(&self.counts.by_age, dropped);
    }

    /// Empties the queue: the node was detached.
    pub(super) fn clear(&self) {
        *lock(&self.queue) = Queue::default();
        *lock(&self.prober) = Prober::default();
        self.take_damaged();
        self.take_probes();
    }

    /// Compares a peer that has proved to be there now with what is known of it. `true`: it was started again since, which is
    /// to be saved before it is taken for the current one ([`Self::replace`]).
    pub(super) fn compare(&self, hello: &PeerHello) -> Result<bool, PeerRefusal> {
        let compared = lock(&self.incarnation).compare(hello, self.is_connected());
        match compared {
            Compared::Current => Ok(false),
            Compared::Newer => Ok(true),
            Compared::Refused(refusal) => Err(refusal),
            Compared::Duplicate => Err(self.refuse_both(hello)),
        }
    }

    /// Refuses a process and the current one, which run at the same time.
    pub(super) fn refuse_both(&self, hello: &PeerHello) -> PeerRefusal {
        let mut incarnation = lock(&self.incarnation);
        incarnation.note_rival(hello);
        self.disconnect();
        PeerRefusal::Duplicate
    }

    pub(super) fn is_connected(&self) -> bool {
        self.outbound.load(Relaxed) > 0 || self.inbound_open.load(Relaxed) > 0
    }

    /// Whether the current incarnation is there while a newer one claims its place. Its connection alone does not show
    /// that: it stays open for a while when a machine has lost its power. So something must be received, and the
    /// connection must outlast that: what a dead process had sent may arrive late, but then comes its end.
    pub(super) async fn is_still_there(&self) -> bool {
        let received = || self.counts.bytes_in.load(Relaxed);
        let (began, before) = (Instant::now(), received());
        let mut heard_at: Option<Instant> = None;
        while self.is_connected() && (heard_at.is_some() || began.elapsed() < PROOF_OF_LIFE) {
            match heard_at {
                Some(at) if at.elapsed() >= LATE => return true,
                None if received() > before => heard_at = Some(Instant::now()),
                Some(_) | None => {}
            }
            sleep(LATE / 10).await;
        }
        false
    }

    /// Takes the incarnation of `hello` for the current one: connections with an earlier one are closed.
    pub(super) fn replace(&self, hello: &PeerHello) {
        let mut incarnation = lock(&self.incarnation);
        incarnation.replace(hello);
        self.disconnect();
    }

    fn disconnect(&self) {
        self.restarts.send_modify(|restarts| *restarts += 1);
        self.inbound.send_modify(|number| *number += 1);
    }

    /// Whether no other incarnation has taken the place of this one since it was identified.
    pub(super) fn is_current(&self, hello: &PeerHello) -> bool {
        lock(&self.incarnation).compare(hello, true) == Compared::Current
    }

    /// Keeps what the peer tells of itself, and since when it has had this version of the program.
    pub(super) fn set_about(&self, about: About) {
        let mut known = lock(&self.about);
        let since = known.take().filter(|(former, _)| former.program == about.program).map(|(_, since)| since);
        *known = Some((about, since.unwrap_or_else(Instant::now)));
    }

    /// Where the peer's consoles connect, if that is known.
    pub(super) fn control(&self) -> Option<String> {
        lock(&self.control).clone()
    }

    /// Sets where the peer's consoles connect, as it can be reached from here.
    pub(super) fn set_control(&self, control: String) {
        *lock(&self.control) = Some(control);
    }

    /// Makes a new connection from the peer the one that delivers; returns its number. `None`: another incarnation has
    /// come since this one was identified.
    pub(super) fn open_inbound(&self, hello: &PeerHello) -> Option<u64> {
        let incarnation = lock(&self.incarnation);
        if incarnation.compare(hello, true) != Compared::Current {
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
        // Unless a newer one is open.
        let _ = self.inbound_open.compare_exchange(number, 0, Relaxed, Relaxed);
    }

    pub(super) fn open_outbound(&self, address: &str) -> Outbound<'_> {
        self.outbound.fetch_add(1, Relaxed);
        *lock(&self.reached_at) = Some(address.to_owned());
        let errors = &mut *lock(&self.errors);
        errors.bypassed.take_if(|(configured, _)| configured.address == address);
        (errors.dialing, errors.one_way) = (None, 0);
        Outbound(self)
    }

    /// Remembers why there is no connection to the peer.
    pub(super) fn note_connect_error(&self, error: DialError) {
        let errors = &mut *lock(&self.errors);
        errors.one_way = if self.inbound_open.load(Relaxed) > 0 { errors.one_way + 1 } else { 0 };
        if matches!(error, DialError::Alarm(_)) && errors.dialing.as_ref() != Some(&error) {
            tracing::warn!("{}", error.text());
        }
        errors.dialing = Some(error);
    }

    /// Remembers that a connection in the peer's name was refused, in place of the last one of the same sort.
    pub(super) fn note_refused(&self, sort: RefusalSort, why: Problem) {
        let accepting = &mut lock(&self.errors).accepting;
        accepting.retain(|(former, ..)| *former != sort);
        accepting.push_back((sort, why, Instant::now()));
        let too_many = accepting.len().saturating_sub(REFUSED_MAX);
        accepting.drain(..too_many);
    }

    /// Whether the peer told these settings when it was heard last; also if it never was.
    pub(super) fn has_settings(&self, ours: &[(String, String)]) -> bool {
        lock(&self.about).as_ref().is_none_or(|(theirs, _)| theirs.settings == ours)
    }

    /// What is wrong with the peer now. `ours` is what this node tells of itself.
    pub(super) fn problems(&self, ours: &About) -> Vec<Problem> {
        let id = self.id;
        let of_peer = |kind, text| Problem::of_peer(kind, id, text);
        let mut problems = Vec::new();
        if let Some((theirs, since)) = &*lock(&self.about) {
            if self.is_connected() {
                let mut differences = theirs.settings_that_differ(ours, id);
                if theirs.program != ours.program && since.elapsed() > MIXED_FOR {
                    differences.push(format!(
                        "{id} has run version {} for more than a day, and this node runs {}: finish the upgrade",
                        theirs.program, ours.program
                    ));
                }
                problems.extend(differences.into_iter().map(|text| of_peer(AlarmKind::Settings, text)));
            }
            if let Some(evidence) = theirs.violation.as_deref().map(sanitize_str) {
                let text = format!("{id} halted on a safety violation: {evidence}");
                problems.push(of_peer(AlarmKind::Violation { evidence }, text));
            }
            if let Some(why) = theirs.halted.as_deref().map(sanitize_str) {
                let text = format!("{id} halted: {why}");
                problems.push(of_peer(AlarmKind::Halted { why }, text));
            }
        }
        if let Some((late, of)) = self.prober().often_late().filter(|_| self.is_connected()) {
            let text =
                format!("{late} of the last {of} probes from {id} arrived late: look for packet loss or overload");
            problems.push(of_peer(AlarmKind::LateMessages, text));
        }
        if lock(&self.incarnation).is_duplicated() {
            problems.push(of_peer(AlarmKind::DataDirectory, PeerRefusal::Duplicate.of_peer(id, &self.address())));
        }
        let errors = lock(&self.errors);
        let bypassed = errors.bypassed.as_ref().filter(|_| self.outbound.load(Relaxed) > 0);
        problems.extend(bypassed.and_then(|(_, alarm)| alarm.clone()).map(|text| of_peer(AlarmKind::Address, text)));
        match &errors.dialing {
            Some(DialError::Alarm(problem)) => problems.push(problem.clone()),
            Some(DialError::Transient(why)) if errors.one_way >= ONE_WAY_DIALS => {
                let advice = format!("if it has moved, run `member move {id} HOST:PORT`");
                let text = format!("{id} can reach this node, but this node cannot reach {id} ({why}): {advice}");
                problems.push(of_peer(AlarmKind::Address, text));
            }
            _ => {}
        }
        let recent = errors.accepting.iter().filter(|(.., at)| at.elapsed() < REFUSED_FOR);
        // A refusal happens on the connections of both sides, and the two messages differ only in the address.
        let dialed = errors.dialing.as_ref().and_then(|error| self.after_address(error.text()));
        let others = recent.filter(|(_, why, _)| dialed.is_none() || self.after_address(&why.text) != dialed);
        problems.extend(others.map(|(_, why, _)| why.clone()));
        problems
    }

    /// The rest of a message that begins with this peer's id and address.
    fn after_address<'a>(&self, message: &'a str) -> Option<&'a str> {
        Some(message.strip_prefix(&format!("{} at ", self.id))?.split_once(' ')?.1)
    }

    /// The peer without what the delay line counts.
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

/// A connection to the peer counts as open until this is dropped.
pub(super) struct Outbound<'a>(&'a Peer);

impl Drop for Outbound<'_> {
    fn drop(&mut self) {
        self.0.outbound.fetch_sub(1, Relaxed);
    }
}
