//! The task behind a console's connection to one node. It connects, performs the handshake,
//! subscribes to the node's state, sends requests, and reconnects when the connection is lost.
//!
//! Concurrent requests are batched into one write, and a burst of replies updates the node's
//! last-seen time only once. A request is only resent with its original number, and only to the
//! incarnation of the node that it was first sent to.
//!
//! The task never stops reading to wait for a write. On a slow link that can take minutes, and only
//! what the node sends shows that it is alive.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::FutureExt as _;
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::{Instant, timeout, timeout_at};

use super::client::{
    CONNECT_TIMEOUT, ConnectionSpec, ConnectionState, HANDSHAKE_TIMEOUT, NodeEvent, NodeSnapshot, Outgoing,
    RequestError, SILENCE_TIMEOUT,
};
use super::pings::{BACKLOG_FLAG, Pings};
use super::protocol::{
    Admission, Challenge, ControlReply, ControlRequest, FRAME_BYTES_MAX, FromConsole, FromNode, HELLO_BYTES_MAX, Hello,
    MAGIC, NodeState, Proof, Purpose, Rejection, SubscriptionLevel, VERSIONS, Welcome,
};
use super::tokens::{Claim, Holder, Tokens, proof, random_bytes};
use super::traffic::Traffic;
use super::{state_parts, validate};
use crate::model::node_view::ConnectFailure;
use crate::model::operation::Access;
use crate::model::provenance::Provenance;
use crate::model::refusal::RefusalCode;
use crate::model::{Message, Setting, message};
use crate::raft::{Epoch, NodeId};
use crate::transport::frame::{FrameError, FrameReader, FrameWriter, frames};
use crate::transport::net::{RECONNECT_INTERVAL, Wire};
use crate::transport::tls::{CertificateRejection, Tls};
use crate::util::sync::lock;
/// The connection is dropped if a write waits for this long while the node sends nothing.
const WRITE_TIMEOUT: Duration = Duration::from_secs(5);
/// Progress counts for a request on this many connections. Each starts the transfer from the beginning,
/// so a link that keeps breaking could otherwise make progress forever.
const ATTEMPTS_WITH_PROGRESS: u32 = 3;

/// After a restart of the node, all its clients queue for their handshakes.
const QUEUED_HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);
/// The first delay between connection attempts, which grows to `RECONNECT_INTERVAL`. Random
/// jitter adds up to an eighth to each delay.
const FIRST_BACK_OFF: Duration = Duration::from_millis(75);
/// How old a node's state can be when the node sends it. Nodes sample their state about 30 times
/// per second, and send changes at most 20 times per second.
const MAX_REPORT_AGE: Duration = Duration::from_millis(100);
/// How many tokens of a file are tried. The node audits each one that it refuses.
const TOKENS_TRIED_MAX: usize = 4;
/// The maximum number of requests in one write, and of replies that are delivered in one step.
const MAX_BATCH: usize = 256;
/// Replies update the `NodeSnapshot` at most this often, so that a burst of replies does not keep
/// waking its watchers.
const SNAPSHOT_INTERVAL: Duration = Duration::from_millis(10);
/// The next request number. Numbers must be unique within a session. A session can open several
/// connections to the same node, so the counter is global rather than per connection.
static NEXT_REQUEST_NUMBER: AtomicU64 = AtomicU64::new(1);

impl NodeSnapshot {
    /// Records that a message was received. `bytes` holds the total bytes read and written so far.
    fn record_message(&mut self, at: Instant, bytes: (u64, u64), round_trip: Option<Duration>) {
        self.last_seen_at = Some(at);
        (self.bytes_in, self.bytes_out) = bytes;
        if let Some(round_trip) = round_trip {
            self.round_trip = Some(round_trip);
        }
        let in_transit = self.round_trip.unwrap_or_default();
        self.current_at = at.checked_sub(MAX_REPORT_AGE + in_transit);
    }
}

/// Identifies one run of a node: `(cluster ID, node ID, start count)`. A node forgets request
/// numbers when it restarts, so they are only meaningful within one run.
type Incarnation = (u128, NodeId, Epoch);

struct PendingRequest {
    outgoing: Outgoing,
    sent_to: Option<Incarnation>,
    attempts: u32,
}

/// The task that maintains the connection to one node.
pub(super) struct ConnectionTask {
    spec: ConnectionSpec,
    /// The access level to request, which is lowered if the node has fault injection disabled.
    access: Access,
    /// The cluster that has answered first. Requests go to no other.
    cluster: Option<u128>,
    /// What its nodes at this address have said about it.
    provenance: Provenance,
    /// The version of the protocol on the latest connection.
    version: u16,
    /// Whether another cluster answers now.
    is_foreign: bool,
    /// The level of detail to subscribe to.
    detail: watch::Receiver<SubscriptionLevel>,
    snapshot: watch::Sender<NodeSnapshot>,
    event_tx: mpsc::Sender<NodeEvent>,
    /// Notified when an event is queued or the connection is lost, and for a client at every state.
    pub(super) changed: Arc<Notify>,
    /// Makes an idle connection ping at once.
    pub(super) check_alive: Arc<Notify>,
    missed: u64,
    requests: mpsc::Receiver<Outgoing>,
    /// The requests still awaiting a reply, by number.
    pending: BTreeMap<u64, PendingRequest>,
    /// The bytes read and written on earlier connections.
    bytes: (u64, u64),
    traffic: Arc<Traffic>,
}

struct Established {
    reader: FrameReader,
    writer: FrameWriter,
    welcome: Arc<Welcome>,
}

/// The reason why a connection failed or was lost.
struct ConnectError {
    /// A message that is safe to display.
    text: Message,
    /// Whether the node is only opening its store, which is not a failure.
    is_starting: bool,
    /// Whether the node rejected this console permanently, so that retrying will not help.
    refused: bool,
    failure: ConnectFailure,
}

impl ConnectError {
    fn lost(text: impl Into<Message>) -> Self {
        Self { text: text.into(), is_starting: false, refused: false, failure: ConnectFailure::Other }
    }

    fn with_failure(self, failure: ConnectFailure) -> Self {
        Self { failure, ..self }
    }

    fn refused(text: impl Into<Message>) -> Self {
        Self { text: text.into(), is_starting: false, refused: true, failure: ConnectFailure::Denied }
    }
}

impl From<FrameError> for ConnectError {
    fn from(error: FrameError) -> Self {
        let mut text = match &error {
            FrameError::Wire(error) if error.kind() == std::io::ErrorKind::InvalidData => {
                message!["this is not the control port of a node ({error})"]
            }
            // A process that exits does not end its TLS sessions first.
            FrameError::Wire(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => {
                "it closed the connection".into()
            }
            FrameError::Tls => message!["it uses TLS: pass the cluster's CA with ", Setting::ClientCa],
            FrameError::NoTls => message!["it does not use TLS: omit ", Setting::ClientCa],
            error => error.to_string().into(),
        };
        text.clean_with(|text| validate::sanitize(text, 200));
        let is_tls = matches!(error, FrameError::Tls | FrameError::NoTls);
        Self::lost(text).with_failure(if is_tls { ConnectFailure::Tls } else { ConnectFailure::Other })
    }
}

impl From<validate::ListTooLong> for ConnectError {
    fn from(error: validate::ListTooLong) -> Self {
        Self::lost(error.to_string())
    }
}

impl ConnectionTask {
    pub(super) fn new(
        spec: ConnectionSpec,
        detail: watch::Receiver<SubscriptionLevel>,
        snapshot: watch::Sender<NodeSnapshot>,
        event_tx: mpsc::Sender<NodeEvent>,
        requests: mpsc::Receiver<Outgoing>,
    ) -> Self {
        Self {
            access: spec.access,
            cluster: None,
            provenance: Provenance::default(),
            version: VERSIONS.1,
            is_foreign: false,
            spec,
            detail,
            snapshot,
            event_tx,
            changed: Arc::default(),
            check_alive: Arc::default(),
            missed: 0,
            requests,
            pending: BTreeMap::new(),
            bytes: (0, 0),
            traffic: Traffic::new(),
        }
    }

    /// Connects to the node and reconnects after failures, until all client handles are dropped.
    pub(super) async fn run(mut self) {
        let mut back_off = FIRST_BACK_OFF;
        loop {
            let mut waiting_since = Instant::now();
            let mut is_crowded = false;
            let result = match self.connect().await {
                Ok(connection) => {
                    let result = self.run_connection(connection).await;
                    if self.is_client() {
                        // The node caches no replies to these, so the caller must learn of each attempt.
                        self.fail_sent_requests(|request| matches!(request, ControlRequest::InSession(_)));
                    }
                    back_off = FIRST_BACK_OFF;
                    waiting_since = Instant::now();
                    result
                }
                Err(error) => {
                    is_crowded = self.is_returning_client() && error.failure == ConnectFailure::Other;
                    Err(error)
                }
            };
            // `Ok` means that all client handles have been dropped.
            let Err(ConnectError { text: why, is_starting, refused, failure }) = result else { return };
            let failure = if is_starting { None } else { Some(failure) };
            tracing::debug!(address = ?self.spec.address, %why, "a node is not there");
            let is_repeated =
                matches!(&self.snapshot.borrow().connection, ConnectionState::Lost { message, .. } if *message == why);
            self.snapshot.send_modify(|snapshot| {
                let since = match snapshot.connection {
                    ConnectionState::Lost { since, .. } => since,
                    ConnectionState::Connecting | ConnectionState::Live => Instant::now(),
                };
                snapshot.connection = ConnectionState::Lost { message: why, failure, since, refused };
            });
            if !is_repeated {
                self.changed.notify_waiters();
            }
            if failure == Some(ConnectFailure::Refused) {
                back_off = back_off.min(self.spec.net.redial_interval());
            }
            let jitter = f64::from(random_bytes::<1>()[0]) / 256.0;
            if is_crowded && failure.is_some() {
                // A node drops handshakes when too many clients return at once, so they must spread out.
                tokio::time::sleep(back_off.mul_f64(0.5 + 3.0 * jitter)).await;
            } else {
                tokio::time::sleep_until(waiting_since + back_off.mul_f64(1.0 + jitter / 8.0)).await;
            }
            back_off = (back_off * 9 / 4).min(RECONNECT_INTERVAL);
        }
    }

    /// Returns the tokens that the token file has for this connection now: the one in use first, and
    /// then the weakest. An unreadable file has none.
    async fn usable_tokens(&self) -> Vec<Holder> {
        let Some(path) = self.spec.token_file.clone() else { return Vec::new() };
        // Reload only a regular file. If the path is a pipe, its contents were consumed by the
        // first read.
        let read = tokio::task::spawn_blocking(move || path.is_file().then(|| Tokens::read(&path))).await;
        let Ok(Some(Ok(tokens))) = read else { return Vec::new() };
        let mut holders: Vec<_> =
            tokens.holders().iter().filter(|holder| holder.access >= self.access).cloned().collect();
        holders.sort_by_key(|holder| (!self.uses(holder), holder.access));
        holders.truncate(TOKENS_TRIED_MAX);
        holders
    }

    fn uses(&self, holder: &Holder) -> bool {
        self.spec.token.as_deref() == Some(&holder.token)
    }

    /// Connects with the first token that the node accepts. During a rotation, the file may have one
    /// that the node knows no longer, or not yet.
    async fn connect(&mut self) -> Result<Established, ConnectError> {
        let mut holders = self.usable_tokens().await.into_iter();
        loop {
            if let Some(holder) = holders.next().filter(|holder| !self.uses(holder)) {
                self.spec.name.clone_from(&holder.name);
                self.spec.token = Some(Arc::new(holder.token.clone()));
            }
            match self.connect_once().await {
                Err(error) if error.refused && holders.len() > 0 => {}
                result => return result,
            }
        }
    }

    async fn connect_once(&mut self) -> Result<Established, ConnectError> {
        let ConnectionSpec { net, address, tls, .. } = &self.spec;
        net.look_up(address).await;
        let dialled = timeout(CONNECT_TIMEOUT, net.dial(address)).await;
        let io = |error: std::io::Error| ConnectError::from(FrameError::from(error));
        let wire = match dialled {
            Ok(Err(error)) if error.kind() == std::io::ErrorKind::ConnectionRefused => {
                // The process that received the requests is gone, and its successor cannot answer them.
                self.fail_sent_requests(|_| true);
                return Err(io(error).with_failure(ConnectFailure::Refused));
            }
            Ok(wire) => self.traffic.record(wire.map_err(io)?),
            Err(_) => return Err(ConnectError::lost("no connection within 2 s").with_failure(ConnectFailure::Timeout)),
        };
        let connection = match tls.clone() {
            Some(tls) => self.handshake_over_tls(tls, wire).await?,
            None => self.handshake(frames(wire, HELLO_BYTES_MAX)).await?,
        };
        let welcome = Arc::clone(&connection.welcome);
        self.snapshot.send_modify(|snapshot| {
            snapshot.connection = ConnectionState::Live;
            snapshot.welcome = Some(welcome);
            snapshot.last_seen_at = Some(Instant::now());
        });
        Ok(connection)
    }

    async fn handshake_over_tls(&mut self, tls: Arc<Tls>, wire: Wire) -> Result<Established, ConnectError> {
        let (wire, certified) = match self.round_trip(tls.connect(wire)).await? {
            Ok(connected) => connected,
            Err(error) => {
                let Some(CertificateRejection::Theirs(why)) =
                    CertificateRejection::from_error(&error, Setting::ClientCa)
                else {
                    return Err(FrameError::from(error).into());
                };
                // The CA may have been rotated since startup, so reload it for the next attempt.
                let _ = tokio::task::spawn_blocking(move || tls.reload_roots()).await;
                return Err(ConnectError::lost(message!["its certificate ", why]).with_failure(ConnectFailure::Tls));
            }
        };
        let connection = self.handshake(frames(wire, HELLO_BYTES_MAX)).await?;
        let node = connection.welcome.node;
        if !certified.is(node) {
            let problem = format!("it claims to be {node}, but has no certificate for it");
            return Err(ConnectError::lost(message!["{problem}: check ", Setting::NodeCertificate, " there"]));
        }
        Ok(connection)
    }

    /// Waits for one answer of a handshake. Each has its own time limit, so that a frozen node is
    /// noticed soon, and a distant one can still be reached.
    async fn round_trip<T>(&self, answer: impl Future<Output = T>) -> Result<T, ConnectError> {
        let limit = if self.is_returning_client() { QUEUED_HANDSHAKE_TIMEOUT } else { HANDSHAKE_TIMEOUT };
        timeout(limit, answer).await.map_err(|_| {
            ConnectError::lost(format!("connected, but no response within {} s", limit.as_secs()))
                .with_failure(ConnectFailure::NoAnswer)
        })
    }

    fn is_client(&self) -> bool {
        self.spec.detail == SubscriptionLevel::Leadership
    }

    fn is_returning_client(&self) -> bool {
        self.is_client() && self.snapshot.borrow().welcome.is_some()
    }

    /// Fails the selected requests if they were sent but not answered.
    fn fail_sent_requests(&mut self, is_selected: fn(&ControlRequest) -> bool) {
        for (_, pending) in self
            .pending
            .extract_if(.., |_, pending| pending.sent_to.is_some() && is_selected(&pending.outgoing.request))
        {
            let message = "the connection to the node was lost before it responded".into();
            // Ignore a failed send, because the caller may have stopped waiting.
            let _ = pending.outgoing.reply_tx.send(Err(RequestError { was_sent: true, message }));
        }
    }

    async fn handshake(
        &mut self,
        (mut reader, mut writer): (FrameReader, FrameWriter),
    ) -> Result<Established, ConnectError> {
        let ConnectionSpec { name, session, token, .. } = &self.spec;
        let nonce = random_bytes();
        let hello = Hello {
            magic: MAGIC,
            versions: VERSIONS,
            access: self.access,
            name: name.clone(),
            session: *session,
            nonce,
        };
        let closed =
            || ConnectError::lost("it closed the connection immediately: check the port, and whether it requires TLS");
        writer.send(&hello).await?;
        let (node_nonce, proof_wanted) = match self.round_trip(reader.next()).await??.ok_or_else(closed)? {
            Challenge::Prove { version, .. } if version < VERSIONS.0 || version > VERSIONS.1 => {
                return Err(ConnectError::refused(Rejection::Version.to_string()));
            }
            Challenge::Prove { version, nonce, proof_wanted } => {
                self.version = version;
                (nonce, proof_wanted)
            }
            Challenge::Refused(refusal) => return Err(self.refused(refusal)),
        };
        let claim = Claim { console_nonce: nonce, node_nonce, session: *session, access: self.access };
        let hmac = token.as_ref().map_or_default(|token| proof(token, &claim));
        if hmac.is_empty() && proof_wanted {
            let chaos = if self.access == Access::Chaos { "; faults also need a node with --enable-chaos" } else { "" };
            return Err(ConnectError::refused(message![
                "it requires a token: pass yours with ",
                Setting::TokenFile,
                chaos
            ]));
        }
        writer.feed(&Proof { hmac }).await?;
        writer.feed(&if self.is_client() { Purpose::Client } else { Purpose::Console }).await?;
        writer.flush().await?;
        reader.set_max_bytes(FRAME_BYTES_MAX);
        writer.set_max_bytes(FRAME_BYTES_MAX);
        let mut welcome = match self.round_trip(reader.next()).await??.ok_or_else(closed)? {
            Admission::Unused => return Err(ConnectError::refused(Rejection::Version.to_string())),
            Admission::Welcome10(welcome, provenance) => Welcome { provenance: provenance.into(), ..*welcome },
            Admission::Welcome(welcome, provenance) => Welcome { provenance, ..*welcome },
            Admission::Refused(refusal) => return Err(self.refused(refusal)),
        };
        validate::welcome(&mut welcome)?;
        Ok(Established { reader, writer, welcome: Arc::new(welcome) })
    }

    fn replace_provenance(&mut self, mut provenance: Provenance) {
        let Some(earlier) = self.snapshot.borrow().welcome.clone() else { return };
        validate::provenance(&mut provenance);
        let welcome = Arc::new(Welcome { provenance, ..(*earlier).clone() });
        self.recognize(&welcome);
        self.snapshot.send_modify(|snapshot| snapshot.welcome = Some(welcome));
    }

    /// Compares the node's cluster with the one that has answered first.
    fn recognize(&mut self, welcome: &Welcome) {
        let cluster = *self.cluster.get_or_insert(welcome.cluster);
        self.is_foreign = cluster != welcome.cluster || self.provenance.is_separate_from(&welcome.provenance);
        if !self.is_foreign {
            self.provenance.learn_from(&welcome.provenance);
        }
    }

    fn refused(&mut self, refusal: Rejection) -> ConnectError {
        if refusal == Rejection::ChaosDisabled {
            self.access = self.access.min(Access::Operator);
        }
        let failure = match refusal {
            Rejection::NotAConsole | Rejection::Version | Rejection::NotAllowed | Rejection::OtherUser { .. } => {
                return ConnectError::refused(refusal.message());
            }
            // The other rejections are not permanent: a retry, or a lower access level, may succeed.
            Rejection::Full | Rejection::TooManyClients { .. } | Rejection::TooFewFiles { .. } => ConnectFailure::FULL,
            Rejection::ChaosDisabled | Rejection::Starting => ConnectFailure::Other,
        };
        ConnectError { is_starting: refusal == Rejection::Starting, failure, ..ConnectError::lost(refusal.message()) }
    }

    /// Exchanges messages with the node until the connection is lost. Returns `Ok` if all client
    /// handles have been dropped.
    async fn run_connection(&mut self, connection: Established) -> Result<(), ConnectError> {
        let Established { mut reader, writer, welcome } = connection;
        let mut output = Output { writer, unsent: VecDeque::new(), must_subscribe: true, unflushed_since: None };
        let (read, written) = self.bytes;
        let result = self.exchange_messages(&mut reader, &mut output, &welcome).await;
        self.bytes = (read + reader.bytes(), written + output.writer.bytes());
        result
    }

    async fn exchange_messages(
        &mut self,
        reader: &mut FrameReader,
        output: &mut Output,
        welcome: &Welcome,
    ) -> Result<(), ConnectError> {
        let incarnation = (welcome.cluster, welcome.node, welcome.epoch);
        self.recognize(welcome);
        self.fail_requests_to_others(incarnation);
        output.unsent.extend(self.pending.keys());
        let mut pings = Pings::new();
        let mut published_at = Instant::now();
        let mut subscription = Subscription::default();
        loop {
            self.fill(output, incarnation).await?;
            tokio::select! {
                flushed = output.flush(&self.traffic), if output.unflushed_since.is_some() => flushed?,
                message = reader.next::<FromNode>() => {
                    let message = self.deliver_replies(message, reader, &mut subscription)?;
                    let received_at = Instant::now();
                    pings.record_message(received_at);
                    let round_trip = match &message {
                        Some(FromNode::Alive { echo }) => pings.record_echo(*echo),
                        _ => None,
                    };
                    // Do not wake the watchers of the `NodeSnapshot` for every burst of replies.
                    let is_reply = matches!(message, None | Some(FromNode::Reply { .. } | FromNode::WithFacts(_)));
                    let should_publish = !is_reply || received_at - published_at >= SNAPSHOT_INTERVAL;
                    let resubscribe = match message {
                        Some(message) => self.handle_message(message, &mut subscription)?,
                        None => false,
                    };
                    if should_publish {
                        published_at = received_at;
                        let bytes = (self.bytes.0 + reader.bytes(), self.bytes.1 + output.writer.bytes());
                        self.snapshot.send_modify(|snapshot| snapshot.record_message(received_at, bytes, round_trip));
                    }
                    if resubscribe {
                        subscription.last = None;
                        output.must_subscribe = true;
                    }
                }
                Ok(()) = self.detail.changed() => output.must_subscribe = true,
                outgoing = self.requests.recv() => {
                    let Some(outgoing) = outgoing else { return Ok(()) };
                    pings.expect_answer();
                    self.take_batch(output, outgoing).await;
                }
                () = self.check_alive.notified(), if pings.is_idle() => {
                    pings.expect_answer();
                    self.ping(output, &mut pings).await?;
                }
                () = pings.due() => self.ping(output, &mut pings).await?,
            }
        }
    }

    /// Delivers the replies that have arrived together, beginning with `first`. Returns the message
    /// after them, if there is one already.
    fn deliver_replies(
        &mut self,
        first: Result<Option<FromNode>, FrameError>,
        reader: &mut FrameReader,
        subscription: &mut Subscription,
    ) -> Result<Option<FromNode>, ConnectError> {
        let mut next = first;
        let mut delivered = 0;
        loop {
            let Some(message) = next? else { return Err(ConnectError::lost("it closed the connection")) };
            if delivered == MAX_BATCH || !matches!(message, FromNode::Reply { .. }) {
                return Ok(Some(message));
            }
            self.handle_message(message, subscription)?;
            delivered += 1;

            // An empty buffer ends the burst, which saves a read from the socket.
            if !reader.has_partial_frame() {
                return Ok(None);
            }
            let Some(read) = reader.next().now_or_never() else { return Ok(None) };
            next = read;
        }
    }

    /// Fails if the node is silent, and otherwise pings it unless the connection is idle.
    async fn ping(&mut self, output: &mut Output, pings: &mut Pings) -> Result<(), ConnectError> {
        let received_at = self.traffic.received_at();
        pings.record_bytes(received_at);
        if pings.is_silent() {
            return Err(ConnectError::lost(format!("nothing received for {} s", SILENCE_TIMEOUT.as_secs())));
        }
        self.pending.retain(|_, pending| !pending.outgoing.reply_tx.is_closed());
        let has_backlog = pings.has_backlog(received_at);
        if has_backlog {
            self.report_progress(received_at);
        }
        // The replies to abandoned requests may still be arriving, and the node must hear that they do.
        let is_waiting = has_backlog || !self.pending.is_empty();
        let may_idle = !is_waiting && *self.detail.borrow() == SubscriptionLevel::Leadership;
        let Some(number) = pings.next(may_idle) else { return Ok(()) };
        // A ping would add nothing to the bytes that already wait for the node.
        if output.writer.is_full() {
            return Ok(());
        }
        let echo = if has_backlog { number | BACKLOG_FLAG } else { number };
        Ok(output.feed(&FromConsole::Alive { echo }).await?)
    }

    /// Tells the watchers and the callers that the node is still sending.
    fn report_progress(&self, at: Instant) {
        self.snapshot.send_modify(|snapshot| snapshot.last_seen_at = snapshot.last_seen_at.max(Some(at)));
        for pending in self.pending.values() {
            if pending.attempts <= ATTEMPTS_WITH_PROGRESS {
                *lock(&pending.outgoing.delivery.progress_at) = Some(at);
            }
        }
    }

    /// Fails the requests that were sent before the node restarted.
    fn fail_requests_to_others(&mut self, incarnation: Incarnation) {
        let sent_to_other =
            |_: &u64, pending: &mut PendingRequest| pending.sent_to.is_some_and(|sent_to| sent_to != incarnation);
        for (_, pending) in self.pending.extract_if(.., sent_to_other) {
            let message = "the node restarted before it responded".into();
            // Ignore a failed send, because the caller may have stopped waiting.
            let _ = pending.outgoing.reply_tx.send(Err(RequestError { was_sent: true, message }));
        }
    }

    /// Numbers a request and any other queued ones, so that they share one write.
    async fn take_batch(&mut self, output: &mut Output, first: Outgoing) {
        // Tasks that got their replies together tend to send their next requests together. Yield,
        // so that those requests can join this batch.
        if !self.pending.is_empty() {
            tokio::task::yield_now().await;
        }
        let mut next = Some(first);
        let mut taken = 0;
        while let Some(outgoing) = next {
            let number = NEXT_REQUEST_NUMBER.fetch_add(1, Ordering::Relaxed);
            self.pending.insert(number, PendingRequest { outgoing, sent_to: None, attempts: 0 });
            output.unsent.push_back(number);
            taken += 1;
            next = if taken < MAX_BATCH { self.requests.try_recv().ok() } else { None };
        }
    }

    /// Buffers the subscription and the unsent requests, as far as they fit without waiting.
    async fn fill(&mut self, output: &mut Output, incarnation: Incarnation) -> Result<(), ConnectError> {
        if output.must_subscribe && !output.writer.is_full() {
            output.must_subscribe = false;
            let detail = *self.detail.borrow_and_update();
            output.feed(&FromConsole::Follow(detail)).await?;
        }
        while !output.writer.is_full()
            && let Some(number) = output.unsent.pop_front()
        {
            self.buffer_request(output, number, incarnation).await?;
        }
        Ok(())
    }

    async fn buffer_request(
        &mut self,
        output: &mut Output,
        number: u64,
        incarnation: Incarnation,
    ) -> Result<(), ConnectError> {
        if self.is_foreign
            && let Some(pending) = self.pending.remove(&number)
        {
            let message = "another cluster answers at its address".into();
            let _ = pending.outgoing.reply_tx.send(Err(RequestError { was_sent: false, message }));
        }
        let Some(pending) = self.pending.get_mut(&number) else { return Ok(()) };
        let Outgoing { request, if_unchanged, delivery, reply_tx } = &pending.outgoing;
        delivery.sent.store(true, Ordering::SeqCst);
        // Drop the request if its caller has stopped waiting. The caller may already have been told
        // that it was never sent, and that must stay true.
        if reply_tx.is_closed() {
            self.pending.remove(&number);
            return Ok(());
        }
        let ask = FromConsole::Request { id: number, if_unchanged: *if_unchanged, request: request.clone() };
        let ask = ask.for_wire(self.version);
        pending.sent_to = Some(incarnation);
        pending.attempts += 1;
        match output.feed(&ask).await {
            Err(FrameError::TooLong { bytes, max }) => {
                if let Some(pending) = self.pending.remove(&number) {
                    let message = format!("the request is {bytes} bytes; the limit is {max}");
                    let _ = pending
                        .outgoing
                        .reply_tx
                        .send(Ok(ControlReply::Refused { code: RefusalCode::OutOfBounds, message: message.into() }));
                }
                Ok(())
            }
            fed => Ok(fed?),
        }
    }

    /// Handles a message from the node. Returns true if the client must resubscribe to get a full
    /// state.
    fn handle_message(&mut self, message: FromNode, subscription: &mut Subscription) -> Result<bool, ConnectError> {
        let unreadable = |error| ConnectError::lost(format!("it sent a message that cannot be read: {error}"));
        match message.received(self.version).map_err(unreadable)? {
            FromNode::State { number, mut state, parts } => {
                if state_parts::apply(&mut state, &parts).is_err() {
                    return Ok(subscription.should_resubscribe());
                }
                *subscription = Subscription { last: Some((number, state)), resubscribed: false };
                self.publish(subscription)?;
            }
            FromNode::Change { number, parts } => {
                let Some((last, state)) = &mut subscription.last else { return Ok(subscription.should_resubscribe()) };
                if number != *last + 1 || state_parts::apply(state, &parts).is_err() {
                    return Ok(subscription.should_resubscribe());
                }
                *last = number;
                self.publish(subscription)?;
            }
            FromNode::Event(mut event) => {
                validate::event(&mut event);
                self.emit(NodeEvent::Event(event), 1);
            }
            FromNode::Missed { count } => self.emit(NodeEvent::Missed(count), count),
            FromNode::Reply { id, mut reply } => {
                validate::reply(&mut reply);
                if let Some(pending) = self.pending.remove(&id) {
                    let _ = pending.outgoing.reply_tx.send(Ok(reply));
                }
            }
            FromNode::Provenance10(provenance) => self.replace_provenance(provenance.into()),
            FromNode::Provenance(provenance) => self.replace_provenance(provenance),
            FromNode::Alive { .. } | FromNode::Unused | FromNode::WithFacts(_) => {}
        }
        Ok(false)
    }

    fn publish(&self, subscription: &Subscription) -> Result<(), ConnectError> {
        let Some((_, state)) = &subscription.last else { return Ok(()) };
        let mut state = state.clone();
        state.restore_facts(self.version);
        validate::node_state(&mut state)?;
        self.snapshot.send_modify(|snapshot| snapshot.node_state = Some(Arc::from(state)));
        if self.is_client() {
            self.changed.notify_waiters();
        }
        Ok(())
    }

    /// Queues an event for the consumer. If the queue is full, drops the event and counts it as
    /// `weight` missed events.
    fn emit(&mut self, event: NodeEvent, weight: u64) {
        if self.missed > 0 && self.event_tx.try_send(NodeEvent::Missed(self.missed)).is_ok() {
            self.missed = 0;
        }
        if self.missed > 0 || self.event_tx.try_send(event).is_err() {
            self.missed = self.missed.saturating_add(weight);
        }
        self.changed.notify_waiters();
    }
}

/// The state subscription on one connection.
#[derive(Default)]
struct Subscription {
    last: Option<(u64, Box<NodeState>)>,
    resubscribed: bool,
}

impl Subscription {
    /// Returns `true` if the caller should resubscribe now. Returns `false` if it already has, and
    /// is still waiting for the full state.
    const fn should_resubscribe(&mut self) -> bool {
        !std::mem::replace(&mut self.resubscribed, true)
    }
}

/// What waits to be written on one connection.
struct Output {
    writer: FrameWriter,
    /// The numbers of the requests that are not in the writer's buffer yet.
    unsent: VecDeque<u64>,
    must_subscribe: bool,
    unflushed_since: Option<Instant>,
}

impl Output {
    /// Buffers a message. This does not wait unless the writer is full.
    async fn feed(&mut self, message: &FromConsole) -> Result<(), FrameError> {
        self.unflushed_since.get_or_insert_with(Instant::now);
        self.writer.feed(message).await
    }

    /// Writes the buffer, for as long as the node keeps sending. Cancel safe.
    async fn flush(&mut self, traffic: &Traffic) -> Result<(), ConnectError> {
        while let Some(since) = self.unflushed_since {
            let received_at = traffic.received_at();
            match timeout_at(since.max(received_at) + WRITE_TIMEOUT, self.writer.flush()).await {
                Ok(flushed) => {
                    flushed?;
                    self.unflushed_since = None;
                }
                Err(_) if traffic.received_at() == received_at => return Err(ConnectError::lost("it stopped reading")),
                Err(_) => {}
            }
        }
        Ok(())
    }
}
