//! Maintains this node's outgoing connection to one peer, and reconnects when it fails.
//!
//! Only the connection's own task ever waits for the peer. The connection is closed if nothing is
//! received for [`SILENCE_TIMEOUT`].

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::handshake::{self, HELLO_BYTES_MAX, HandshakeError, Negotiated, PeerRefusal};
use super::peer::{DialError, Peer, increment};
use super::redial::{Attempt, Backoff, CONNECT_TIMEOUT, HANDSHAKE_TIMEOUT, PAUSE_MAX};
use super::standing::StandingReport;
use super::successors::{Answer, unix_us};
use super::{LocalNode, Shared};
use crate::model::Setting;
use crate::model::succession::Occupant;
use crate::raft::rng::Rng;
use crate::raft::{Envelope, NodeId, PeerResources};
use crate::transport::address;
use crate::transport::alarm::{AlarmKind, Problem};
use crate::transport::frame::{FrameError, FrameReader, FrameWriter, frames};
use crate::transport::probes::Probe;
use crate::transport::tls::CertificateRejection;
use crate::util::text::sanitize_str;

/// Longest frame after the handshake, in bytes.
pub const FRAME_BYTES_MAX: usize = 8 << 20;

/// A connection is closed if a single write takes longer than this.
pub(super) const WRITE_TIMEOUT: Duration = Duration::from_secs(5);
const PING_INTERVAL: Duration = Duration::from_secs(1);
/// How long a ping may be delayed so that it can be sent in one write with other frames.
const PING_SLACK: Duration = Duration::from_millis(250);
/// A connection is closed if nothing is received on it for this long.
pub(super) const SILENCE_TIMEOUT: Duration = Duration::from_secs(5);

/// A connection that stays open this long resets the reconnection delay.
const STABLE_AFTER: Duration = Duration::from_secs(1);

const TLS_MISMATCH_ADVICE: &str = "pass --tls-ca, --tls-cert and --tls-key to all nodes or to none";

/// The approximate maximum size of a batch of messages written to the socket. The limit keeps a
/// long queue from delaying pings, which are sent between batches.
const BATCH_BYTES: u64 = 1 << 20;

/// A frame that the connecting side sends after the handshake.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[allow(clippy::large_enum_variant, reason = "nearly all are messages")]
pub(crate) enum PeerFrame {
    /// A Raft message.
    Message(Envelope),
    /// Asks for a [`Pong`] with the same number.
    Ping(u64),
    /// The `host:port` at which the sender reaches each of its peers.
    Addresses(Vec<(NodeId, String)>),
    /// A probe that measures the link.
    Probe(Probe),
    /// The sender's condition, first and whenever it changes.
    Condition(PeerResources),
    /// What the sender knows about its cluster's ancestry and successors, first and whenever it changes.
    Standing(StandingReport),
}

/// The reply to [`PeerFrame::Ping`]. After the handshake, the accepting side of a connection sends
/// only this frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Pong(pub u64);

/// How a connection, or the attempt to make one, ended.
enum Disconnect {
    /// The connection was open for at least [`STABLE_AFTER`].
    WasStable(String),
    Failed(String),
    /// TLS failed, and an operator has to fix certificates or TLS settings.
    TlsFailed(Problem),
    /// The handshake was refused by this node or by the peer.
    Refused {
        problem: Problem,
        /// Whether the address led to a server other than the peer. If so, another address may
        /// work.
        is_misdirected: bool,
    },
}

impl Disconnect {
    fn into_reason(self) -> String {
        match self {
            Self::WasStable(reason) | Self::Failed(reason) => reason,
            Self::TlsFailed(problem) | Self::Refused { problem, .. } => problem.text.into(),
        }
    }
}

/// A connection whose handshake is complete.
struct Connection {
    peer_address: String,
    reader: FrameReader,
    writer: FrameWriter,
    negotiated: Negotiated,
}

/// Keeps a connection to `peer` for as long as the node is attached.
pub(super) async fn run(shared: Arc<Shared>, local: Arc<LocalNode>, peer: Arc<Peer>) {
    let mut rng = Rng::new(shared.spec.seed).fork(shared.spec.node.0.rotate_left(32) ^ peer.id.0);
    let mut backoff = Backoff::new();
    loop {
        let disconnect = connect(&shared, &local, &peer).await;
        let attempt = match &disconnect {
            Disconnect::WasStable(_) => Attempt::WasStable,
            Disconnect::Failed(_) | Disconnect::TlsFailed(_) => Attempt::Failed,
            Disconnect::Refused { .. } => Attempt::Refused,
        };
        peer.record_dial_error(match disconnect {
            Disconnect::WasStable(reason) | Disconnect::Failed(reason) => DialError::Transient(sanitize_str(&reason)),
            Disconnect::TlsFailed(problem) | Disconnect::Refused { problem, .. } => {
                DialError::Alarm(Problem { text: sanitize_str(&problem.text).into(), ..problem })
            }
        });
        tokio::select! {
            () = sleep(backoff.pause_after(attempt, &mut rng)) => {}
            () = peer.dial_now.notified() => {}
        }
    }
}

fn handshake_failed(error: &HandshakeError, peer: NodeId, peer_address: &str) -> Disconnect {
    let alarm = |reason| Disconnect::TlsFailed(Problem::about_peer(AlarmKind::Tls, peer, reason));
    let refused = |refusal: &PeerRefusal, reason| Disconnect::Refused {
        problem: refusal.problem(peer, !matches!(error, HandshakeError::RefusedThere(_)), reason),
        is_misdirected: matches!(
            refusal,
            PeerRefusal::NotAPeer | PeerRefusal::Cluster | PeerRefusal::WrongNode { .. } | PeerRefusal::Certificate
        ),
    };
    let rejection = match error {
        HandshakeError::RefusedHere(refusal) => {
            return refused(refusal, refusal.explain_refused_peer(peer, peer_address));
        }
        HandshakeError::OtherCluster(_) => {
            return refused(&PeerRefusal::Cluster, PeerRefusal::Cluster.explain_refused_peer(peer, peer_address));
        }
        HandshakeError::RefusedThere(refusal) => {
            return refused(refusal, refusal.explain_refused_by_peer(peer, peer_address));
        }
        HandshakeError::Frame(FrameError::Wire(error)) => CertificateRejection::from_error(error, Setting::NodeCa),
        HandshakeError::Frame(FrameError::Tls) => {
            return alarm(format!("{peer} at {peer_address} uses TLS, but this node does not: {TLS_MISMATCH_ADVICE}"));
        }
        HandshakeError::Frame(FrameError::NoTls) => {
            return alarm(format!(
                "{peer} at {peer_address} does not use TLS, but this node does: {TLS_MISMATCH_ADVICE}"
            ));
        }
        HandshakeError::Frame(_) | HandshakeError::Closed | HandshakeError::Introduced => None,
    };
    match rejection {
        Some(CertificateRejection::Theirs(reason)) => {
            alarm(format!("the certificate of {peer} at {peer_address} {reason}"))
        }
        Some(CertificateRejection::Ours(reason)) => {
            let text = format!("{peer} at {peer_address} does not accept the certificate of this node: {reason}");
            Disconnect::TlsFailed(Problem::local(AlarmKind::Tls, text))
        }
        None => Disconnect::Failed(format!("handshake with {peer_address}: {error}")),
    }
}

/// Connects at the first address that works, and uses the connection until it closes.
async fn connect(shared: &Arc<Shared>, local: &LocalNode, peer: &Peer) -> Disconnect {
    let mut connection = match dial_any(shared, local, peer).await {
        Ok(connection) => connection,
        Err(disconnect) => return disconnect,
    };
    loop {
        let Connection { peer_address, mut reader, mut writer, negotiated } = connection;
        let mut restarts = peer.restarts.subscribe();
        // The peer may have restarted since this handshake. If its new process has already
        // connected to this node, drop this connection to the old one.
        if !peer.is_current(&negotiated.peer) {
            return Disconnect::Failed(format!("{} restarted during the handshake", peer.id));
        }
        reader.set_max_bytes(FRAME_BYTES_MAX);
        writer.set_max_bytes(FRAME_BYTES_MAX);
        reader.set_seed(negotiated.seed);
        writer.set_seed(negotiated.seed);
        increment(&peer.counts.by_age, peer.send_queue.drop_stale());
        let started = Instant::now();
        let _open = peer.open_outbound(&peer_address);
        let reason = tokio::select! {
            biased;
            preferred = Box::pin(dial_configured(shared, local, peer, &peer_address)) => {
                connection = preferred;
                continue;
            }
            _ = restarts.changed() => "the peer restarted".to_owned(),
            () = shared.standing.recheck_due(negotiated.has_standing_reports()) => "reconnecting to check the membership".to_owned(),
            reason = exchange(shared, peer, local, reader, writer, &negotiated) => reason,
        };
        let reason = format!("connection to {peer_address}: {reason}");
        return if started.elapsed() >= STABLE_AFTER {
            Disconnect::WasStable(reason)
        } else {
            Disconnect::Failed(reason)
        };
    }
}

/// Tries each address of the peer. On failure, returns the peer's refusal if there was one, or else
/// the first error.
async fn dial_any(shared: &Arc<Shared>, local: &LocalNode, peer: &Peer) -> Result<Connection, Disconnect> {
    let mut first_error = None;
    for peer_address in peer.candidates() {
        let dialed = dial(shared, local, peer, &peer_address).await;
        shared.standing.update(|state| state.tried(peer.id));
        match dialed {
            Ok(connection) => return Ok(connection),
            Err(refused @ Disconnect::Refused { is_misdirected: false, .. }) => return Err(refused),
            Err(error) => first_error = first_error.or(Some(error)),
        }
    }
    // The peer may have no address at all.
    shared.standing.update(|state| state.tried(peer.id));
    Err(first_error.unwrap_or_else(|| Disconnect::Failed(format!("the address of {} is not known yet", peer.id))))
}

/// Retries the peer's configured address while the peer is connected through a `fallback` address.
/// Returns the new connection once the configured address works.
async fn dial_configured(shared: &Arc<Shared>, local: &LocalNode, peer: &Peer, fallback: &str) -> Connection {
    let mut route = peer.route.subscribe();
    loop {
        let configured =
            route.borrow_and_update().configured.clone().filter(|configured| configured.address != fallback);
        let Some(configured) = configured else {
            // This cannot fail, because `peer` owns the channel's sender.
            let _ = route.changed().await;
            continue;
        };
        match dial(shared, local, peer, &configured.address).await {
            Ok(connection) => return connection,
            Err(error) if peer.route.borrow().configured.as_ref() == Some(&configured) => {
                let is_misdirected = matches!(error, Disconnect::Refused { .. });
                peer.record_fallback_used(configured, &error.into_reason(), is_misdirected);
            }
            Err(_) => {}
        }
        let _ = timeout(PAUSE_MAX, route.changed()).await;
    }
}

/// Repeats the handshake with a peer, so that the peer receives this node's current metadata.
pub(super) async fn repeat_handshake(shared: &Arc<Shared>, local: &LocalNode, peer: &Peer) {
    if let Err(error) = dial_any(shared, local, peer).await {
        tracing::debug!("{} was not told: {}", peer.id, error.into_reason());
    }
}

/// Connects to one address and performs the handshake.
async fn dial(
    shared: &Arc<Shared>,
    local: &LocalNode,
    peer: &Peer,
    peer_address: &str,
) -> Result<Connection, Disconnect> {
    let unanswered = |reason| {
        shared.standing.update(|state| state.successors.record_answer(peer_address, &Answer::Known(Occupant::Nobody)));
        Disconnect::Failed(reason)
    };

    shared.spec.net.look_up(peer_address).await;
    let wire = match timeout(CONNECT_TIMEOUT, shared.spec.net.dial(peer_address)).await {
        Ok(Ok(wire)) => wire,
        Ok(Err(error)) => return Err(unanswered(format!("connecting to {peer_address}: {error}"))),
        Err(_) => return Err(unanswered(format!("connecting to {peer_address}: no response in {CONNECT_TIMEOUT:?}"))),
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
            shared.identify(peer, &theirs, address::host(peer_address)).await
        })
        .await?;
        Ok::<_, HandshakeError>(Connection { peer_address: peer_address.to_owned(), reader, writer, negotiated })
    });
    let Ok(connection) = handshake.await else {
        return Err(unanswered(format!("handshake with {peer_address}: no response in {HANDSHAKE_TIMEOUT:?}")));
    };
    let answer = learn_from_handshake(shared, peer, peer_address, connection.as_ref());
    shared.standing.update(|state| state.successors.record_answer(peer_address, &answer));
    connection.map_err(|error| handshake_failed(&error, peer.id, peer_address))
}

/// Records what a handshake shows about the peer and about this node, and returns who has answered.
fn learn_from_handshake<'a>(
    shared: &Shared,
    peer: &Peer,
    peer_address: &str,
    result: Result<&Connection, &'a HandshakeError>,
) -> Answer<'a> {
    let occupant = match result {
        Ok(connection) => {
            shared.roster.record_reached(peer.id, peer_address);
            shared.on_accepted_by(&connection.negotiated);
            Occupant::Member(peer.id)
        }
        Err(HandshakeError::RefusedThere(PeerRefusal::WrongNode { here })) => {
            shared.roster.record_reached(*here, peer_address);
            Occupant::Member(*here)
        }
        Err(HandshakeError::RefusedThere(refusal)) => {
            shared.on_refused_by(peer.id, *refusal);
            Occupant::Other
        }
        Err(HandshakeError::OtherCluster(theirs)) => {
            // Any other address may have been given to a copy of the cluster since the peer had it.
            let is_own_address =
                peer.route.borrow().candidates(None, None).first().is_some_and(|first| first == peer_address);
            if is_own_address && shared.roster.is_member(peer.id) {
                let ours = shared.lineage();
                shared.standing.update(|state| state.successors.meet(&ours, theirs, peer.id, peer_address, unix_us()));
            }
            return Answer::Stranger(theirs);
        }
        Err(_) => Occupant::Other,
    };
    Answer::Known(occupant)
}

/// Sends queued messages and pings until the connection fails, and returns the reason.
async fn exchange(
    shared: &Shared,
    peer: &Peer,
    local: &LocalNode,
    reader: FrameReader,
    writer: FrameWriter,
    negotiated: &Negotiated,
) -> String {
    tokio::select! {
        reason = read_pongs(peer, reader) => reason,
        reason = write_queue(shared, peer, local, writer, negotiated) => reason,
    }
}

async fn read_pongs(peer: &Peer, mut reader: FrameReader) -> String {
    loop {
        let before = reader.bytes();
        let pong = timeout(SILENCE_TIMEOUT, reader.next::<Pong>()).await;
        increment(&peer.counts.bytes_in, reader.bytes() - before);
        match pong {
            // A pong only shows that the peer is alive. Latency is measured by probes.
            Ok(Ok(Some(Pong(_)))) => {}
            Ok(Ok(None)) => return "the peer closed it".to_owned(),
            Ok(Err(error)) => return error.to_string(),
            Err(_) => return format!("nothing received for {SILENCE_TIMEOUT:?}"),
        }
    }
}

async fn write_queue(
    shared: &Shared,
    peer: &Peer,
    local: &LocalNode,
    mut writer: FrameWriter,
    negotiated: &Negotiated,
) -> String {
    let mut ping_at = Instant::now();
    let mut pings = 0;
    let mut ping_deadline = pin!(sleep_until(ping_at));
    let mut sent_addresses = Vec::new();
    let epoch = local.incarnation.epoch;
    let mut sent_condition = None;
    let mut standing = shared.standing.changes();
    standing.mark_changed();
    loop {
        // A change goes out with the next message or ping. A leader and its followers exchange
        // messages at every heartbeat.
        let condition = local.conditions.borrow().get(&shared.spec.node).copied();
        let batch = peer.send_queue.take_batch(BATCH_BYTES);
        let probes = peer.send_queue.take_probes();
        let corrupted = peer.send_queue.take_corrupted().filter(|envelope| envelope.epoch == epoch);
        // If probes are about to be sent, send the next ping with them, up to half an interval
        // early. A separate socket write would wake the peer a second time.
        let is_ping_due =
            Instant::now() + if probes.is_empty() { Duration::ZERO } else { PING_INTERVAL / 2 } >= ping_at;
        if batch.is_empty() && probes.is_empty() && corrupted.is_none() && !is_ping_due {
            // Wait for a message, a probe, or the next ping.
            tokio::select! {
                biased;
                () = peer.send_queue.wait_for_push() => {}
                () = &mut ping_deadline => {}
            }
            continue;
        }
        if is_ping_due {
            ping_at = Instant::now() + PING_INTERVAL;
            pings += 1;
            ping_deadline.set(sleep_until(ping_at + PING_SLACK));
        }
        let before = writer.bytes();
        let written = timeout(WRITE_TIMEOUT, async {
            if let Some(condition) = condition
                && sent_condition.replace(condition) != Some(condition)
            {
                writer.feed(&PeerFrame::Condition(condition)).await?;
            }
            if negotiated.has_standing_reports() && standing.has_changed().unwrap_or(false) {
                let report = standing.borrow_and_update().report();
                writer.feed(&PeerFrame::Standing(report)).await?;
            }
            // Skip messages that were queued in an earlier epoch, before this node restarted.
            for envelope in batch.into_iter().filter(|envelope| envelope.epoch == epoch) {
                match writer.feed(&PeerFrame::Message(envelope)).await {
                    Err(FrameError::TooLong { .. } | FrameError::Value(_)) => increment(&peer.counts.unfit, 1),
                    result => result?,
                }
            }
            if let Some(envelope) = corrupted {
                writer.feed_corrupted(&PeerFrame::Message(envelope)).await?;
            }
            for probe in probes {
                writer.feed(&PeerFrame::Probe(probe)).await?;
            }
            if is_ping_due {
                writer.feed(&PeerFrame::Ping(pings)).await?;
                let addresses = shared.roster.addresses();
                if addresses != sent_addresses {
                    sent_addresses.clone_from(&addresses);
                    writer.feed(&PeerFrame::Addresses(addresses)).await?;
                }
            }
            writer.flush().await
        })
        .await;
        increment(&peer.counts.bytes_out, writer.bytes() - before);
        match written {
            Ok(Ok(())) => {}
            Ok(Err(error)) => return error.to_string(),
            Err(_) => return format!("write timed out after {WRITE_TIMEOUT:?}"),
        }
    }
}
