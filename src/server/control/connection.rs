//! The task behind a console's line to one node: it connects, greets, follows and asks, and begins again when the connection is
//! lost.
//!
//! Requests that many clients make at the same moment leave with one write, and of the answers that come together only the first
//! tells that the node is there.
//!
//! Kept true: a request goes out again only under its number, and only to the incarnation that was asked first.
//! Not here: who asks and how long he waits (`client.rs`), what a node may say (`validate.rs`).

use std::collections::BTreeMap;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures_util::FutureExt as _;
use tokio::sync::{Notify, mpsc, watch};
use tokio::time::{Instant, MissedTickBehavior, timeout};

use super::client::{
    CONNECT_WITHIN, ConnectionSpec, ConnectionState, HANDSHAKE_WITHIN, NodeEvent, NodeSnapshot, Outgoing, RequestError,
    SILENT_MAX,
};
use super::protocol::{
    Admission, Challenge, ControlReply, FRAME_BYTES_MAX, FollowDetail, FromConsole, FromNode, HELLO_BYTES_MAX, Hello,
    MAGIC, NodeState, Proof, Rejection, VERSIONS, Welcome,
};
use super::tokens::{Claim, Tokens, proof, random_bytes};
use super::{state_parts, validate};
use crate::model::node_view::ConnectFailure;
use crate::model::operation::Access;
use crate::model::refusal::RefusalCode;
use crate::raft::{Epoch, NodeId};
use crate::transport::frame::{FrameError, FrameReader, FrameWriter, frames};
use crate::transport::tls::Distrust;

/// Between two questions whether it is there.
const ALIVE_EVERY: Duration = Duration::from_secs(1);
/// How long a node may take to take in what is sent.
const WRITE_WITHIN: Duration = Duration::from_secs(5);
/// From one try to the next, at first and at last; up to half of it is random.
const BACK_OFF: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(2));
/// Nodes look at themselves some thirty times a second, and send what changed at most twenty times.
const REPORTED_WITHIN: Duration = Duration::from_millis(100);
/// Requests that leave with one write.
const ASKED_AT_ONCE: usize = 256;
/// How often it is told at most that a node is there, as long as it only answers.
const TOLD_EVERY: Duration = Duration::from_millis(10);
/// Numbers of requests: a session has many lines, and may open one to the same node again.
static REQUESTS: AtomicU64 = AtomicU64::new(1);

impl NodeSnapshot {
    /// Something came from the node; `bytes` were read from it and written to it so far.
    fn hear(&mut self, at: Instant, bytes: (u64, u64), round_trip: Option<Duration>) {
        self.heard_at = Some(at);
        (self.bytes_in, self.bytes_out) = bytes;
        if let Some(round_trip) = round_trip {
            self.round_trip_us = Some(round_trip.as_micros() as u64);
        }
        let on_its_way = Duration::from_micros(self.round_trip_us.unwrap_or(0));
        self.current_at = at.checked_sub(REPORTED_WITHIN + on_its_way);
    }
}

/// Cluster, node and incarnation: requests of one mean nothing to another.
type Addressee = (u128, NodeId, Epoch);

struct Open {
    asked: Outgoing,
    sent_to: Option<Addressee>,
}

/// The task that holds a line to one address.
pub(super) struct ConnectionTask {
    spec: ConnectionSpec,
    /// What is asked for by now.
    access: Access,
    /// What the node speaks, since the last handshake.
    version: u16,
    /// What is to be followed.
    detail: watch::Receiver<FollowDetail>,
    heard: watch::Sender<NodeSnapshot>,
    tell: mpsc::Sender<NodeEvent>,
    /// An event was told, or a connection lost.
    pub(super) news: Arc<Notify>,
    missed: u64,
    asked: mpsc::Receiver<Outgoing>,
    /// Requests without an answer, by number.
    open: BTreeMap<u64, Open>,
    /// Read and written over earlier connections.
    bytes: (u64, u64),
}

struct Established {
    reader: FrameReader,
    writer: FrameWriter,
    welcome: Arc<Welcome>,
}

/// Why a line is lost.
struct ConnectError {
    /// A sentence that is safe to show.
    text: String,
    /// The node will not let this console in however often it asks.
    refused: bool,
    failure: ConnectFailure,
}

impl ConnectError {
    fn lost(text: impl Into<String>) -> Self {
        Self { text: text.into(), refused: false, failure: ConnectFailure::Other }
    }

    fn because(self, failure: ConnectFailure) -> Self {
        Self { failure, ..self }
    }

    fn refused(text: impl Into<String>) -> Self {
        Self { text: text.into(), refused: true, failure: ConnectFailure::Denied }
    }
}

impl From<FrameError> for ConnectError {
    fn from(error: FrameError) -> Self {
        let mut why = match &error {
            FrameError::Wire(error) if error.kind() == std::io::ErrorKind::InvalidData => {
                format!("this is not the control port of a node ({error})")
            }
            FrameError::Tls => "it uses TLS: pass the cluster's CA with --tls-ca".to_owned(),
            FrameError::NoTls => "it does not use TLS: omit --tls-ca".to_owned(),
            error => error.to_string(),
        };
        validate::clean(&mut why, 200);
        let is_tls = matches!(error, FrameError::Tls | FrameError::NoTls);
        Self::lost(why).because(if is_tls { ConnectFailure::Tls } else { ConnectFailure::Other })
    }
}

impl From<validate::TooMuch> for ConnectError {
    fn from(error: validate::TooMuch) -> Self {
        Self::lost(error.to_string())
    }
}

impl ConnectionTask {
    pub(super) fn new(
        spec: ConnectionSpec,
        detail: watch::Receiver<FollowDetail>,
        heard: watch::Sender<NodeSnapshot>,
        tell: mpsc::Sender<NodeEvent>,
        asked: mpsc::Receiver<Outgoing>,
    ) -> Self {
        let (access, version, open, bytes) = (spec.access, VERSIONS.0, BTreeMap::new(), (0, 0));
        Self { access, version, spec, detail, heard, tell, news: Arc::default(), missed: 0, asked, open, bytes }
    }

    /// Connects and talks, again and again, until nobody holds the line any more.
    pub(super) async fn run(mut self) {
        let (first, most) = BACK_OFF;
        let mut back_off = first;
        loop {
            let talked = match self.connect().await {
                Ok(connection) => {
                    back_off = first;
                    self.talk(connection).await
                }
                Err(why) => Err(why),
            };
            // Otherwise nobody holds the line any more.
            let Err(ConnectError { text: why, refused, failure }) = talked else { return };
            let failure = (why != Rejection::Starting.to_string()).then_some(failure);
            tracing::debug!(address = ?self.spec.address, %why, "a node is not there");
            self.heard.send_modify(|heard| {
                let since = match heard.connection {
                    ConnectionState::Lost { since, .. } => since,
                    ConnectionState::Connecting | ConnectionState::Live => Instant::now(),
                };
                heard.connection = ConnectionState::Lost { why, failure, since, refused };
            });
            self.news.notify_waiters();
            let jitter = f64::from(random_bytes::<1>()[0]) / 510.0;
            tokio::time::sleep(back_off.mul_f64(0.5 + jitter)).await;
            back_off = (back_off * 2).min(most);
        }
    }

    /// Takes a new token if the current one has left the token file. An unreadable file changes nothing.
    async fn reload_token(&mut self) {
        let Some(path) = self.spec.token_file.clone() else { return };
        // A pipe cannot be read twice.
        let read = tokio::task::spawn_blocking(move || path.is_file().then(|| Tokens::read(&path))).await;
        if let Ok(Some(Ok(tokens))) = read
            && let Some(holder) = tokens.for_access(self.access)
            && self.spec.token.as_ref().is_none_or(|token| !tokens.has(token))
        {
            self.spec.name.clone_from(&holder.name);
            self.spec.token = Some(Arc::new(holder.token.clone()));
        }
    }

    async fn connect(&mut self) -> Result<Established, ConnectError> {
        self.reload_token().await;
        let ConnectionSpec { net, address, tls, .. } = &self.spec;
        net.look_up(address).await;
        let dialled = timeout(CONNECT_WITHIN, net.dial(address)).await;
        let io = |error: std::io::Error| ConnectError::from(FrameError::from(error));
        let wire = match dialled {
            Ok(Err(error)) if error.kind() == std::io::ErrorKind::ConnectionRefused => {
                self.give_up_sent();
                return Err(io(error).because(ConnectFailure::Refused));
            }
            Ok(wire) => wire.map_err(io)?,
            Err(_) => return Err(ConnectError::lost("no connection within 2 s").because(ConnectFailure::Timeout)),
        };
        let tls = tls.clone();
        let welcomed = timeout(HANDSHAKE_WITHIN, async {
            let Some(tls) = tls else { return self.handshake(frames(wire, HELLO_BYTES_MAX)).await };
            let (wire, certified) = match tls.connect(wire).await {
                Ok(connected) => connected,
                Err(error) => {
                    let Some(Distrust::OfTheirs(why)) = Distrust::of(&error) else { return Err(io(error)) };
                    // The CA may be another since this console began. The next time will tell.
                    let _ = tokio::task::spawn_blocking(move || tls.trust_anew()).await;
                    return Err(ConnectError::lost(format!("its certificate {why}")).because(ConnectFailure::Tls));
                }
            };
            let connection = self.handshake(frames(wire, HELLO_BYTES_MAX)).await?;
            let node = connection.welcome.node;
            if !certified.is(node) {
                return Err(ConnectError::lost(format!("it claims to be {node}, but has no certificate for it")));
            }
            Ok(connection)
        });
        let connection = welcomed.await.unwrap_or_else(|_| {
            Err(ConnectError::lost("connected, but no response within 2 s").because(ConnectFailure::NoAnswer))
        })?;
        let welcome = Arc::clone(&connection.welcome);
        self.heard.send_modify(|heard| {
            heard.connection = ConnectionState::Live;
            heard.welcome = Some(welcome);
            heard.heard_at = Some(Instant::now());
        });
        Ok(connection)
    }

    /// Nobody listens there: the incarnation that was asked is over, and no other can answer for it.
    fn give_up_sent(&mut self) {
        for (_, open) in self.open.extract_if(.., |_, open| open.sent_to.is_some()) {
            let why = "the connection to the node was lost before it responded".into();
            // Who asked may have gone.
            let _ = open.asked.answer.send(Err(RequestError { maybe_acted: true, why }));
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
        let (node_nonce, proof_wanted) = match reader.next().await?.ok_or_else(closed)? {
            Challenge::Prove { version, .. } if version < VERSIONS.0 || version > VERSIONS.1 => {
                return Err(ConnectError::refused(Rejection::Version.to_string()));
            }
            Challenge::Prove { nonce, proof_wanted, version } => {
                self.version = version;
                (nonce, proof_wanted)
            }
            Challenge::Refused(refusal) => return Err(self.refused(refusal)),
        };
        let claim = Claim { console_nonce: nonce, node_nonce, session: *session, access: self.access };
        let hmac = token.as_ref().map(|token| proof(token, &claim)).unwrap_or_default();
        if hmac.is_empty() && proof_wanted {
            let chaos = if self.access == Access::Chaos { "; faults also need a node with --enable-chaos" } else { "" };
            return Err(ConnectError::refused(format!("it requires a token: pass yours with --token-file{chaos}")));
        }
        writer.send(&Proof { hmac }).await?;
        reader.set_max_bytes(FRAME_BYTES_MAX);
        writer.set_max_bytes(FRAME_BYTES_MAX);
        match reader.next().await?.ok_or_else(closed)? {
            Admission::Welcome(mut welcome) => {
                validate::welcome(&mut welcome)?;
                Ok(Established { reader, writer, welcome: Arc::from(welcome) })
            }
            Admission::Refused(refusal) => Err(self.refused(refusal)),
        }
    }

    fn refused(&mut self, refusal: Rejection) -> ConnectError {
        if refusal == Rejection::ChaosDisabled {
            self.access = self.access.min(Access::Operator);
        }
        let for_good = match refusal {
            Rejection::Version | Rejection::NotAllowed => true,
            // It is asked again for less, or later.
            Rejection::NotAConsole | Rejection::ChaosDisabled | Rejection::Full | Rejection::Starting => false,
        };
        ConnectError {
            failure: if for_good { ConnectFailure::Denied } else { ConnectFailure::Other },
            text: refusal.to_string(),
            refused: for_good,
        }
    }

    /// Speaks with the node until the connection is lost. `Ok`: nobody holds the line any more.
    async fn talk(&mut self, connection: Established) -> Result<(), ConnectError> {
        let Established { mut reader, mut writer, welcome } = connection;
        let (read, written) = self.bytes;
        let talked = self.talk_over(&mut reader, &mut writer, &welcome).await;
        self.bytes = (read + reader.bytes(), written + writer.bytes());
        talked
    }

    async fn talk_over(
        &mut self,
        reader: &mut FrameReader,
        writer: &mut FrameWriter,
        welcome: &Welcome,
    ) -> Result<(), ConnectError> {
        let incarnation = (welcome.cluster, welcome.node, welcome.epoch);
        self.begin(writer, incarnation).await?;
        let mut alive = tokio::time::interval(ALIVE_EVERY);
        alive.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let (mut echo, mut echo_sent) = (0_u64, Instant::now());
        let mut heard_at = Instant::now();
        let mut told_at = heard_at;
        let mut following = Following::default();
        loop {
            tokio::select! {
                said = reader.next::<FromNode>() => {
                    let Some(said) = said? else { return Err(ConnectError::lost("it closed the connection")) };
                    heard_at = Instant::now();
                    let round_trip = match &said {
                        FromNode::Alive { echo: answered } if *answered == echo => Some(echo_sent.elapsed()),
                        _ => None,
                    };
                    // Clients who get many answers need not be told of each that the node is there.
                    let is_news = !matches!(said, FromNode::Answered { .. }) || heard_at - told_at >= TOLD_EVERY;
                    let anew = self.on_said(said, &mut following)?;
                    if is_news {
                        told_at = heard_at;
                        let bytes = (self.bytes.0 + reader.bytes(), self.bytes.1 + writer.bytes());
                        self.heard.send_modify(|heard| heard.hear(heard_at, bytes, round_trip));
                    }
                    if anew {
                        following.last = None;
                        self.follow(writer).await?;
                    }
                }
                Ok(()) = self.detail.changed() => self.follow(writer).await?,
                asked = self.asked.recv() => {
                    let Some(asked) = asked else { return Ok(()) };
                    self.send_asked(writer, asked, incarnation).await?;
                }
                _ = alive.tick() => {
                    if heard_at.elapsed() > SILENT_MAX {
                        return Err(ConnectError::lost(format!("nothing received for {} s", SILENT_MAX.as_secs())));
                    }
                    self.open.retain(|_, open| !open.asked.answer.is_closed());
                    echo += 1;
                    echo_sent = Instant::now();
                    send(writer, &FromConsole::Alive { echo }).await?;
                }
            }
        }
    }

    /// Follows, and sends again what this incarnation has not answered.
    async fn begin(&mut self, writer: &mut FrameWriter, incarnation: Addressee) -> Result<(), ConnectError> {
        self.follow(writer).await?;
        let elsewhere = |_: &u64, open: &mut Open| open.sent_to.is_some_and(|sent_to| sent_to != incarnation);
        for (_, open) in self.open.extract_if(.., elsewhere) {
            let why = "the node restarted before it responded".into();
            // Who asked may have gone.
            let _ = open.asked.answer.send(Err(RequestError { maybe_acted: true, why }));
        }
        let numbers: Vec<_> = self.open.keys().copied().collect();
        for number in numbers {
            self.send_open(writer, number, incarnation).await?;
        }
        flush(writer).await
    }

    /// Sends a request, and with the same write those that others make at this moment.
    async fn send_asked(
        &mut self,
        writer: &mut FrameWriter,
        first: Outgoing,
        incarnation: Addressee,
    ) -> Result<(), ConnectError> {
        // Clients who were answered together ask again together, if they are let.
        if !self.open.is_empty() {
            tokio::task::yield_now().await;
        }
        let (mut next, mut taken) = (Some(first), 0);
        while let Some(asked) = next {
            let number = REQUESTS.fetch_add(1, Ordering::Relaxed);
            self.open.insert(number, Open { asked, sent_to: None });
            self.send_open(writer, number, incarnation).await?;
            taken += 1;
            next = if taken < ASKED_AT_ONCE { self.asked.try_recv().ok() } else { None };
        }
        flush(writer).await
    }

    async fn follow(&mut self, writer: &mut FrameWriter) -> Result<(), ConnectError> {
        let detail = *self.detail.borrow_and_update();
        send(writer, &FromConsole::Follow(detail)).await
    }

    /// Buffers a request for the next [`flush`].
    async fn send_open(
        &mut self,
        writer: &mut FrameWriter,
        number: u64,
        incarnation: Addressee,
    ) -> Result<(), ConnectError> {
        let Some(open) = self.open.get_mut(&number) else { return Ok(()) };
        let Outgoing { request, if_unchanged, sent, answer } = &open.asked;
        sent.store(true, Ordering::SeqCst);
        // Who has given up was told that nothing was sent, unless it had been before.
        if answer.is_closed() {
            self.open.remove(&number);
            return Ok(());
        }
        if request.since() > self.version {
            if let Some(open) = self.open.remove(&number) {
                let why =
                    String::from("this node runs an older version of raft-tui that does not support this request");
                let _ = open.asked.answer.send(Ok(ControlReply::Refused { code: RefusalCode::Unsupported, why }));
            }
            return Ok(());
        }
        let ask = FromConsole::Ask { id: number, if_unchanged: *if_unchanged, request: request.clone() };
        open.sent_to = Some(incarnation);
        let mut feeding = pin!(writer.feed(&ask));
        // Mostly the buffer has room, and no timer is needed.
        let fed = match feeding.as_mut().now_or_never() {
            Some(fed) => Ok(fed),
            None => timeout(WRITE_WITHIN, feeding).await,
        };
        match fed {
            Ok(Err(FrameError::TooLong { bytes, max })) => {
                if let Some(open) = self.open.remove(&number) {
                    let why = format!("the request is {bytes} bytes; the limit is {max}");
                    let _ = open.asked.answer.send(Err(RequestError { maybe_acted: false, why }));
                }
                Ok(())
            }
            Ok(sent) => Ok(sent?),
            Err(_) => Err(stalled()),
        }
    }

    /// Takes in what the node said; true: it must be followed anew.
    fn on_said(&mut self, said: FromNode, following: &mut Following) -> Result<bool, ConnectError> {
        match said {
            FromNode::State { number, state } => {
                *following = Following { last: Some((number, state)), asked_anew: false };
                self.publish(following)?;
            }
            FromNode::StateWith { number, mut state, parts } => {
                if state_parts::apply(&mut state, &parts).is_err() {
                    return Ok(following.ask_anew());
                }
                *following = Following { last: Some((number, state)), asked_anew: false };
                self.publish(following)?;
            }
            FromNode::Change { number, parts } => {
                let Some((last, state)) = &mut following.last else { return Ok(following.ask_anew()) };
                if number != *last + 1 || state_parts::apply(state, &parts).is_err() {
                    return Ok(following.ask_anew());
                }
                *last = number;
                self.publish(following)?;
            }
            FromNode::Event(mut happened) => {
                validate::event(&mut happened);
                self.tell(NodeEvent::Event(happened), 1);
            }
            FromNode::Missed { count } => self.tell(NodeEvent::Missed(count), count),
            FromNode::Answered { id, mut reply } => {
                validate::reply(&mut reply);
                if let Some(open) = self.open.remove(&id) {
                    let _ = open.asked.answer.send(Ok(reply));
                }
            }
            FromNode::Alive { .. } => {}
        }
        Ok(false)
    }

    fn publish(&self, following: &Following) -> Result<(), ConnectError> {
        let Some((_, state)) = &following.last else { return Ok(()) };
        let mut state = state.clone();
        validate::node_state(&mut state)?;
        self.heard.send_modify(|heard| heard.node_state = Some(Arc::from(state)));
        Ok(())
    }

    /// Hands over what happened; what finds no room is counted.
    fn tell(&mut self, told: NodeEvent, weight: u64) {
        if self.missed > 0 && self.tell.try_send(NodeEvent::Missed(self.missed)).is_ok() {
            self.missed = 0;
        }
        if self.missed > 0 || self.tell.try_send(told).is_err() {
            self.missed = self.missed.saturating_add(weight);
        }
        self.news.notify_waiters();
    }
}

/// What is followed over one connection.
#[derive(Default)]
struct Following {
    last: Option<(u64, Box<NodeState>)>,
    asked_anew: bool,
}

impl Following {
    /// Whether to ask: once is enough until the whole state has come.
    const fn ask_anew(&mut self) -> bool {
        !std::mem::replace(&mut self.asked_anew, true)
    }
}

async fn send(writer: &mut FrameWriter, said: &FromConsole) -> Result<(), ConnectError> {
    match timeout(WRITE_WITHIN, writer.send(said)).await {
        Ok(sent) => Ok(sent?),
        Err(_) => Err(stalled()),
    }
}

async fn flush(writer: &mut FrameWriter) -> Result<(), ConnectError> {
    match timeout(WRITE_WITHIN, writer.flush()).await {
        Ok(flushed) => Ok(flushed?),
        Err(_) => Err(stalled()),
    }
}

fn stalled() -> ConnectError {
    ConnectError::lost("it stopped reading")
}
