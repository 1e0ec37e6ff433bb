//! Accepts, verifies and reads the connections that peers make to this node.
//!
//! A message is only accepted if its sender and epoch match the connection's handshake. If a peer
//! has several connections, only the newest delivers messages.

use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc::error::TrySendError;
use tokio::task::{JoinSet, yield_now};
use tokio::time::{Instant, sleep, timeout};

use super::dialer::{FRAME_BYTES_MAX, PeerFrame, Pong, SILENCE_TIMEOUT, WRITE_TIMEOUT};
use super::handshake::{self, HELLO_BYTES_MAX, HandshakeError, Negotiated, NonceProof, PeerHello, PeerRefusal};
use super::node_info::NodeInfo;
use super::peer::{Peer, increment};
use super::redial::HANDSHAKE_TIMEOUT;
use super::{LocalNode, Shared, listen_address};
use crate::raft::{Envelope, NodeId};
use crate::transport::admission::{Handshake, HandshakeAborted, HandshakeLimits};
use crate::transport::frame::{FrameReader, FrameWriter, frames};
use crate::transport::net::Wire;

/// The limits on concurrent incoming handshakes on the peer port.
pub const HANDSHAKE_LIMITS: HandshakeLimits =
    HandshakeLimits { total: 64, per_address: 8, duration: HANDSHAKE_TIMEOUT };

/// The pause after a failed accept, which usually means that file descriptors have run out.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);

/// Where an incoming handshake comes from.
pub(super) struct Origin {
    pub(super) from: SocketAddr,
    /// The peer address of the calling process, if its hello has one.
    pub(super) listens: Option<String>,
}

/// Accepts connections of peers for as long as the node is attached.
pub(super) async fn run(shared: Arc<Shared>, local: Arc<LocalNode>) {
    let mut listener = shared.listener.lock().await;
    let mut connections = JoinSet::new();
    loop {
        let (wire, from) = match listener.accept().await {
            Ok(accepted) => accepted,
            Err(error) => {
                tracing::warn!("accepting a peer's connection: {error}");
                sleep(ACCEPT_PAUSE).await;
                continue;
            }
        };
        while connections.try_join_next().is_some() {}
        let handshake = shared.handshakes.admit(from.ip());
        connections.spawn(serve(Arc::clone(&shared), Arc::clone(&local), wire, from, handshake));
        // Yield so that the spawned task can read the peer's hello. Otherwise a burst of new
        // connections could evict this handshake before it has run.
        yield_now().await;
    }
}

async fn serve(shared: Arc<Shared>, local: Arc<LocalNode>, wire: Wire, from: SocketAddr, handshake: Handshake) {
    let mut origin = Origin { from, listens: None };
    let result = handshake.run(accept_handshake(&shared, &local, wire, &mut origin, &handshake)).await;
    match result {
        Ok(Ok((reader, writer, negotiated))) => {
            if let Some(peer) = shared.roster.get(negotiated.peer.from) {
                receive(&shared, &local, &peer, reader, writer, &negotiated).await;
            }
        }
        Ok(Err((error, claimed))) => shared.record_failed_handshake(&error, claimed, &origin),
        Err(HandshakeAborted::TimedOut) => increment(&shared.malformed, 1),
        Err(HandshakeAborted::Evicted) => {}
    }
}

type Accepted = (FrameReader, FrameWriter, Negotiated);

async fn accept_handshake(
    shared: &Arc<Shared>,
    local: &LocalNode,
    wire: Wire,
    origin: &mut Origin,
    handshake: &Handshake,
) -> Result<Accepted, (HandshakeError, Option<NodeId>)> {
    let host = origin.from.ip().to_string();
    let (wire, name) = match &shared.spec.tls {
        Some(tls) => {
            let accepted = tls.accept_peer(wire).await;
            accepted
                .map(|(wire, name)| (wire, Some(name)))
                .map_err(|error| (HandshakeError::Frame(error.into()), None))?
        }
        None => (wire, None),
    };
    let (mut reader, mut writer) = frames(wire, HELLO_BYTES_MAX);
    let ours = local.hello(shared, shared.spec.node);
    let check = |theirs: &PeerHello| {
        origin.listens = listen_address(theirs, &host);
        if theirs.is_bootstrap_check() {
            if shared.roster.has_seen(theirs.from) {
                return Err(PeerRefusal::StartedBefore);
            }
        } else if theirs.is_cluster_id_request() {
            if !shared.standing.state().may_recruit() {
                return Err(PeerRefusal::NotRecruiting);
            }
            if !shared.roster.is_id_available(theirs.from) {
                return Err(PeerRefusal::Store);
            }
        } else if !shared.roster.admits(theirs.from, NodeInfo::decode(&theirs.metadata).membership.as_ref()) {
            return Err(PeerRefusal::NotAMember);
        }
        if name.is_some_and(|name| !name.is(theirs.from)) {
            return Err(PeerRefusal::Certificate);
        }
        handshake.mark_valid();
        Ok(())
    };
    let identify = async |theirs: PeerHello| {
        let peer = shared.get_or_add_peer(&theirs, &host);
        shared.identify(&peer, &theirs, &host).await
    };
    let echo = NonceProof::Echo(ours.nonce);
    let ancestry = shared.standing.state().ancestry.clone();
    let accepted = handshake::accept(&mut reader, &mut writer, ours, &ancestry, check, identify).await;
    match &accepted {
        Ok(negotiated) => shared.on_accepted_by(negotiated),
        Err((HandshakeError::RefusedThere(refusal), Some(peer))) if refusal.is_about_store() => {
            // Act on the peer's refusal only if it is not a replay of an old one. TLS rules out
            // replays. Without TLS, the peer must echo our nonce.
            if shared.spec.tls.is_some() || reader.next().await.is_ok_and(|proof| proof == Some(echo)) {
                shared.on_refused_by(*peer, *refusal);
            }
        }
        Err(_) => {}
    }
    Ok((reader, writer, accepted?))
}

/// Receives a peer's messages until the connection ends or a newer one replaces it.
async fn receive(
    shared: &Shared,
    local: &LocalNode,
    peer: &Arc<Peer>,
    mut reader: FrameReader,
    mut writer: FrameWriter,
    negotiated: &Negotiated,
) {
    // Give up if the peer has restarted and reconnected since this handshake.
    let Some(connection_id) = peer.open_inbound(&negotiated.peer) else { return };
    // The peer may have gone back to a release that sends no condition.
    local.conditions.send_if_modified(|all| all.remove(&peer.id).is_some());
    reader.set_max_bytes(FRAME_BYTES_MAX);
    reader.expect_bulk();
    reader.set_seed(negotiated.seed);
    writer.set_seed(negotiated.seed);
    let mut newest = peer.inbound.subscribe();
    let reason = tokio::select! {
        reason = read_frames(shared, local, peer, &mut reader, &mut writer, negotiated, connection_id) => reason,
        _ = newest.wait_for(|newest| *newest != connection_id) => REPLACED.to_owned(),
    };
    peer.close_inbound(connection_id);
    tracing::debug!("connection from {}: {reason}", peer.id);
}

const REPLACED: &str = "a newer connection replaced it";

/// Reads frames until the connection fails, and returns the reason.
async fn read_frames(
    shared: &Shared,
    local: &LocalNode,
    peer: &Peer,
    reader: &mut FrameReader,
    writer: &mut FrameWriter,
    negotiated: &Negotiated,
    connection_id: u64,
) -> String {
    let expected = (peer.id, shared.spec.node, negotiated.peer.epoch);
    // Resetting one timer costs less than creating a new one for each frame.
    let mut silence_timer = pin!(sleep(SILENCE_TIMEOUT));
    loop {
        let before = reader.bytes();
        silence_timer.as_mut().reset(Instant::now() + SILENCE_TIMEOUT);
        let frame = tokio::select! {
            biased;
            frame = reader.next::<PeerFrame>() => frame,
            () = &mut silence_timer => return format!("nothing received for {SILENCE_TIMEOUT:?}"),
        };
        increment(&peer.counts.bytes_in, reader.bytes() - before);
        let envelope = match frame {
            Ok(Some(PeerFrame::Message(envelope))) => envelope,
            Ok(Some(PeerFrame::Ping(ping))) => {
                let before = writer.bytes();
                let answered = timeout(WRITE_TIMEOUT, writer.send(&Pong(ping))).await;
                increment(&peer.counts.bytes_out, writer.bytes() - before);
                match answered {
                    Ok(Ok(())) => continue,
                    Ok(Err(error)) => return error.to_string(),
                    Err(_) => return format!("write timed out after {WRITE_TIMEOUT:?}"),
                }
            }
            Ok(Some(PeerFrame::Addresses(addresses))) => {
                shared.roster.record_reported(addresses);
                continue;
            }
            Ok(Some(PeerFrame::Probe(probe))) => {
                shared.receive_probe(peer, probe);
                continue;
            }
            Ok(Some(PeerFrame::Condition(condition))) => {
                local.conditions.send_if_modified(|all| all.insert(peer.id, condition) != Some(condition));
                continue;
            }
            Ok(Some(PeerFrame::Standing(report))) => {
                shared.standing.update(|state| state.learn_from(report));
                continue;
            }
            Ok(None) => return "the peer closed it".to_owned(),
            Err(error) => {
                increment(&shared.malformed, 1);
                return error.to_string();
            }
        };
        if (envelope.from, envelope.to, envelope.epoch) != expected {
            increment(&peer.counts.forged, 1);
            let Envelope { from, to, epoch, .. } = envelope;
            tracing::warn!("{} sent a message from {from} to {to} in epoch {}: connection closed", peer.id, epoch.0);
            return "it sent a message that is not its own".to_owned();
        }
        if !shared.delay_line.lock().admits(&envelope) || !shared.standing.may_receive(&envelope.message) {
            continue;
        }
        // `borrow` locks the id of the peer's newest connection. Hold the lock until the message is
        // delivered, so that this connection cannot be replaced in the meantime.
        let newest = peer.inbound.borrow();
        if *newest != connection_id {
            return REPLACED.to_owned();
        }
        peer.prober().receive_message(envelope.message.cost_bytes());
        match local.inbox.try_send(envelope) {
            Ok(()) => increment(&peer.counts.received, 1),
            Err(TrySendError::Full(_)) => increment(&peer.counts.by_inbox, 1),
            Err(TrySendError::Closed(_)) => return "the node was detached".to_owned(),
        }
    }
}
