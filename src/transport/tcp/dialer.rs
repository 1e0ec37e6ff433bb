//! This node's connection to one peer: dialed, written to, given up when it fails, dialed again.
//!
//! Kept true: only the task of this connection ever waits for the peer; a peer from which nothing is received for
//! [`SILENCE_TIMEOUT`] is disconnected.
//! Not here: what waits to be sent (`peer.rs`), the peer's connection to this node (`acceptor.rs`).

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::handshake::{self, HELLO_BYTES_MAX, HandshakeError, Negotiated, PROBES_SINCE, PeerRefusal};
use super::peer::{DialError, Peer, count};
use super::{Local, Shared};
use crate::raft::rng::Rng;
use crate::raft::{Envelope, Epoch, MEMBERS_SINCE, NodeId};
use crate::transport::address;
use crate::transport::alarm::{AlarmKind, Problem};
use crate::transport::frame::{FrameError, FrameReader, FrameWriter, frames};
use crate::transport::probes::Probe;
use crate::transport::tls::Distrust;
use crate::util::text::sanitize_str;

/// Longest frame after the handshake, in bytes.
pub const FRAME_BYTES_MAX: usize = 8 << 20;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
pub(super) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);
/// A write that takes longer ends the connection.
pub(super) const WRITE_TIMEOUT: Duration = Duration::from_secs(5);
const PING_INTERVAL: Duration = Duration::from_secs(1);
/// So long a ping waits for something else to be written with.
const PING_SLACK: Duration = Duration::from_millis(250);
/// A connection on which nothing is received for so long is closed.
pub(super) const SILENCE_TIMEOUT: Duration = Duration::from_secs(5);

/// Pause before the first new attempt after a failure; it doubles with each …
const RETRY_FIRST: Duration = Duration::from_millis(100);
/// … up to this.
pub(super) const RETRY_MAX: Duration = Duration::from_secs(5);
/// Pause after one side refused the other: somebody has to correct that first.
const RETRY_REFUSED: Duration = Duration::from_secs(30);
/// A connection that lasted so long resets the pause.
const LASTED: Duration = Duration::from_secs(1);

const SAME_TLS: &str = "pass --tls-ca, --tls-cert and --tls-key to all nodes or to none";

/// Bytes that are written at once, about; a ping may come between.
const BATCH_BYTES: u64 = 1 << 20;

/// What a dialer sends after the handshake.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(clippy::large_enum_variant, reason = "nearly all are messages")]
pub enum PeerFrame {
    /// A message of Raft.
    Message(Envelope),
    /// Asks for a [`Pong`] with the same number.
    Ping(u64),
    /// Where the sender reaches its peers, `host:port`. Since version 3.
    Addresses(Vec<(NodeId, String)>),
    /// Measures the link. Since version 6.
    Probe(Probe),
}

/// The acceptor's answer to [`PeerFrame::Ping`]; it sends nothing else after the handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pong(pub u64);

/// How a connection, or the attempt to make one, ended.
enum Ended {
    /// It was open for at least [`LASTED`].
    Lasted(String),
    Failed(String),
    /// Somebody has to change certificates or TLS settings.
    Distrusted(Problem),
    /// One side refused the other.
    Refused {
        problem: Problem,
        /// The peer is not at this address, so another address may work.
        is_misdirected: bool,
    },
}

impl Ended {
    fn into_reason(self) -> String {
        match self {
            Self::Lasted(why) | Self::Failed(why) => why,
            Self::Distrusted(problem) | Self::Refused { problem, .. } => problem.text,
        }
    }
}

/// A connection whose handshake is complete.
struct Greeted {
    place: String,
    reader: FrameReader,
    writer: FrameWriter,
    negotiated: Negotiated,
}

/// Keeps a connection to `peer` for as long as the node is attached.
pub(super) async fn run(shared: Arc<Shared>, local: Arc<Local>, peer: Arc<Peer>) {
    let mut rng = Rng::new(shared.spec.seed).fork(shared.spec.node.0.rotate_left(32) ^ peer.id.0);
    let mut retry = RETRY_FIRST;
    loop {
        let ended = connect(&shared, &local, &peer).await;
        let pause = match &ended {
            Ended::Lasted(_) => {
                retry = RETRY_FIRST;
                retry
            }
            Ended::Failed(_) | Ended::Distrusted(_) => {
                let pause = retry;
                retry = (retry * 2).min(RETRY_MAX);
                pause
            }
            Ended::Refused { is_misdirected: true, .. } if peer.candidates().len() > 1 => RETRY_MAX,
            Ended::Refused { .. } => RETRY_REFUSED,
        };
        peer.note_connect_error(match ended {
            Ended::Lasted(why) | Ended::Failed(why) => DialError::Transient(sanitize_str(&why)),
            Ended::Distrusted(problem) | Ended::Refused { problem, .. } => {
                DialError::Alarm(Problem { text: sanitize_str(&problem.text), ..problem })
            }
        });
        // Between 75 and 125 percent, so that nodes that lost each other together do not all dial at once.
        let pause = pause * u32::try_from(750 + rng.below(500)).unwrap_or(1_000) / 1_000;
        tokio::select! {
            () = sleep(pause) => {}
            () = peer.dial_now.notified() => {}
        }
    }
}

const fn failed(why: String) -> Ended {
    Ended::Failed(why)
}

fn handshake_failed(error: &HandshakeError, peer: NodeId, place: &str) -> Ended {
    let alarm = |why| Ended::Distrusted(Problem::of_peer(AlarmKind::Tls, peer, why));
    let refused = |refusal: &PeerRefusal, why| Ended::Refused {
        problem: refusal.problem(peer, !matches!(error, HandshakeError::RefusedThere(_)), why),
        is_misdirected: matches!(
            refusal,
            PeerRefusal::NotAPeer | PeerRefusal::Cluster | PeerRefusal::WrongNode { .. } | PeerRefusal::Certificate
        ),
    };
    let distrust = match error {
        HandshakeError::RefusedHere(refusal) => return refused(refusal, refusal.of_peer(peer, place)),
        HandshakeError::OtherCluster(_) => {
            return refused(&PeerRefusal::Cluster, PeerRefusal::Cluster.of_peer(peer, place));
        }
        HandshakeError::RefusedThere(refusal) => return refused(refusal, refusal.of_this_node(peer, place)),
        HandshakeError::Frame(FrameError::Wire(error)) => Distrust::of(error),
        HandshakeError::Frame(FrameError::Tls) => {
            return alarm(format!("{peer} at {place} uses TLS, but this node does not: {SAME_TLS}"));
        }
        HandshakeError::Frame(FrameError::NoTls) => {
            return alarm(format!("{peer} at {place} does not use TLS, but this node does: {SAME_TLS}"));
        }
        HandshakeError::Frame(_) | HandshakeError::Closed | HandshakeError::Introduced => None,
    };
    match distrust {
        Some(Distrust::OfTheirs(why)) => alarm(format!("the certificate of {peer} at {place} {why}")),
        Some(Distrust::OfOurs(why)) => {
            let text = format!("{peer} at {place} does not accept the certificate of this node: {why}");
            Ended::Distrusted(Problem::own(AlarmKind::Tls, text))
        }
        None => failed(format!("handshake with {place}: {error}")),
    }
}

/// Connects at the first address that works, and uses the connection until it ends.
async fn connect(shared: &Arc<Shared>, local: &Local, peer: &Peer) -> Ended {
    let mut greeted = match greet_anywhere(shared, local, peer).await {
        Ok(greeted) => greeted,
        Err(ended) => return ended,
    };
    loop {
        let Greeted { place, mut reader, mut writer, negotiated } = greeted;
        let mut restarts = peer.restarts.subscribe();
        // Another incarnation may have connected to this node since the handshake.
        if !peer.is_current(&negotiated.peer) {
            return failed(format!("{} restarted during the handshake", peer.id));
        }
        peer.set_version(negotiated.version);
        reader.set_max_bytes(FRAME_BYTES_MAX);
        writer.set_max_bytes(FRAME_BYTES_MAX);
        reader.set_seed(negotiated.seed);
        writer.set_seed(negotiated.seed);
        peer.drop_stale();
        let (begun, _open) = (Instant::now(), peer.open_outbound(&place));
        let why = tokio::select! {
            biased;
            better = Box::pin(greet_at_configured(shared, local, peer, &place)) => {
                greeted = better;
                continue;
            }
            _ = restarts.changed() => "the peer restarted".to_owned(),
            () = shared.exclusion.recheck_due() => "reconnecting to check the membership".to_owned(),
            why = exchange(shared, peer, (local.incarnation.epoch, negotiated.version), reader, writer) => why,
        };
        let why = format!("connection to {place}: {why}");
        return if begun.elapsed() >= LASTED { Ended::Lasted(why) } else { failed(why) };
    }
}

/// Tries all addresses of the peer. The error is that of the address at which the peer answered, or else that of the first.
async fn greet_anywhere(shared: &Arc<Shared>, local: &Local, peer: &Peer) -> Result<Greeted, Ended> {
    let mut first_error = None;
    for place in peer.candidates() {
        match greet(shared, local, peer, &place).await {
            Ok(greeted) => return Ok(greeted),
            Err(refused @ Ended::Refused { is_misdirected: false, .. }) => return Err(refused),
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }
    Err(first_error.unwrap_or_else(|| failed(format!("the address of {} is not known yet", peer.id))))
}

/// While the peer is connected at `used`, keeps trying its configured address if that is another one.
async fn greet_at_configured(shared: &Arc<Shared>, local: &Local, peer: &Peer, used: &str) -> Greeted {
    let mut route = peer.route.subscribe();
    loop {
        let configured = route.borrow_and_update().configured.clone().filter(|configured| configured.address != used);
        let Some(configured) = configured else {
            // The sender lives as long as the peer.
            let _ = route.changed().await;
            continue;
        };
        match greet(shared, local, peer, &configured.address).await {
            Ok(greeted) => return greeted,
            Err(error) if peer.route.borrow().configured.as_ref() == Some(&configured) => {
                let is_misdirected = matches!(error, Ended::Refused { .. });
                peer.note_bypassed(configured, &error.into_reason(), is_misdirected);
            }
            Err(_) => {}
        }
        let _ = timeout(RETRY_MAX, route.changed()).await;
    }
}

/// Shakes hands with the peer once more, so that it learns what this node now says of itself.
pub(super) async fn greet_again(shared: &Arc<Shared>, local: &Local, peer: &Peer) {
    if let Err(error) = greet_anywhere(shared, local, peer).await {
        tracing::debug!("{} was not told: {}", peer.id, error.into_reason());
    }
}

/// Connects to one address and shakes hands.
async fn greet(shared: &Arc<Shared>, local: &Local, peer: &Peer, place: &str) -> Result<Greeted, Ended> {
    shared.spec.net.look_up(place).await;
    let wire = match timeout(CONNECT_TIMEOUT, shared.spec.net.dial(place)).await {
        Ok(Ok(wire)) => wire,
        Ok(Err(error)) => return Err(failed(format!("connecting to {place}: {error}"))),
        Err(_) => return Err(failed(format!("connecting to {place}: no response in {CONNECT_TIMEOUT:?}"))),
    };
    let handshake = timeout(HANDSHAKE_TIMEOUT, async {
        let (wire, name) = match &shared.spec.tls {
            Some(tls) => tls.connect(wire).await.map(|(wire, name)| (wire, Some(name))).map_err(FrameError::from)?,
            None => (wire, None),
        };
        let (mut reader, mut writer) = frames(wire, HELLO_BYTES_MAX);
        let ours = local.hello(shared, peer.id);
        let negotiated = handshake::connect(&mut reader, &mut writer, ours, async |theirs| {
            if name.is_some_and(|name| !name.is(peer.id)) {
                return Err(PeerRefusal::Certificate);
            }
            shared.identify(peer, &theirs, address::host(place)).await
        })
        .await?;
        Ok::<_, HandshakeError>(Greeted { place: place.to_owned(), reader, writer, negotiated })
    });
    let Ok(mut greeted) = handshake.await else {
        return Err(failed(format!("handshake with {place}: no response in {HANDSHAKE_TIMEOUT:?}")));
    };
    match &mut greeted {
        Ok(greeted) => {
            shared.roster.locate(peer.id, place);
            shared.accepted_by(&greeted.negotiated.peer).await;
        }
        Err(HandshakeError::RefusedThere(PeerRefusal::WrongNode { here })) => shared.roster.locate(*here, place),
        Err(HandshakeError::RefusedThere(refusal)) => shared.refused_by(peer.id, *refusal).await,
        Err(_) => {}
    }
    greeted.map_err(|error| handshake_failed(&error, peer.id, place))
}

/// Sends what waits, and pings, until something fails; returns what.
async fn exchange(
    shared: &Shared,
    peer: &Peer,
    spoken: (Epoch, u16),
    reader: FrameReader,
    writer: FrameWriter,
) -> String {
    tokio::select! {
        why = read_pongs(peer, reader) => why,
        why = write_queue(shared, peer, spoken, writer) => why,
    }
}

async fn read_pongs(peer: &Peer, mut reader: FrameReader) -> String {
    loop {
        let before = reader.bytes();
        let pong = timeout(SILENCE_TIMEOUT, reader.next::<Pong>()).await;
        count(&peer.counts.bytes_in, reader.bytes() - before);
        match pong {
            // A sign of life; probes measure the link.
            Ok(Ok(Some(Pong(_)))) => {}
            Ok(Ok(None)) => return "the peer closed it".to_owned(),
            Ok(Err(error)) => return error.to_string(),
            Err(_) => return format!("nothing received for {SILENCE_TIMEOUT:?}"),
        }
    }
}

async fn write_queue(shared: &Shared, peer: &Peer, (epoch, version): (Epoch, u16), mut writer: FrameWriter) -> String {
    let (mut ping_at, mut pings) = (Instant::now(), 0);
    let mut ping_late = pin!(sleep_until(ping_at));
    let mut told = Vec::new();
    loop {
        let batch = peer.take(BATCH_BYTES);
        let mut probes = peer.take_probes();
        probes.retain(|_| version >= PROBES_SINCE);
        let damaged = peer.take_damaged().filter(|envelope| envelope.epoch == epoch);
        // Probes come as often as pings, which go along with them: each write wakes the peer.
        let is_ping_due =
            Instant::now() + if probes.is_empty() { Duration::ZERO } else { PING_INTERVAL / 2 } >= ping_at;
        if batch.is_empty() && probes.is_empty() && damaged.is_none() && !is_ping_due {
            // Whichever comes first: a message, a probe, or the time for a ping.
            tokio::select! {
                biased;
                () = peer.queued.notified() => {}
                () = &mut ping_late => {}
            }
            continue;
        }
        if is_ping_due {
            (ping_at, pings) = (Instant::now() + PING_INTERVAL, pings + 1);
            ping_late.set(sleep_until(ping_at + PING_SLACK));
        }
        let before = writer.bytes();
        let written = timeout(WRITE_TIMEOUT, async {
            // Messages of an earlier epoch, still in the queue when the node restarted, must not be sent in this one.
            for envelope in batch.into_iter().filter(|envelope| envelope.epoch == epoch) {
                let Some(message) = envelope.message.for_version(version) else { continue };
                let envelope = Envelope { message, ..envelope };
                match writer.feed(&PeerFrame::Message(envelope)).await {
                    Err(FrameError::TooLong { .. } | FrameError::Value(_)) => count(&peer.counts.unfit, 1),
                    fed => fed?,
                }
            }
            if let Some(envelope) =
                damaged.and_then(|it| Some(Envelope { message: it.message.for_version(version)?, ..it }))
            {
                writer.feed_damaged(&PeerFrame::Message(envelope)).await?;
            }
            for probe in probes {
                writer.feed(&PeerFrame::Probe(probe)).await?;
            }
            if is_ping_due {
                writer.feed(&PeerFrame::Ping(pings)).await?;
                let addresses = shared.roster.addresses();
                if version >= MEMBERS_SINCE && addresses != told {
                    told.clone_from(&addresses);
                    writer.feed(&PeerFrame::Addresses(addresses)).await?;
                }
            }
            writer.flush().await
        })
        .await;
        count(&peer.counts.bytes_out, writer.bytes() - before);
        match written {
            Ok(Ok(())) => {}
            Ok(Err(error)) => return error.to_string(),
            Err(_) => return format!("write timed out after {WRITE_TIMEOUT:?}"),
        }
    }
}
