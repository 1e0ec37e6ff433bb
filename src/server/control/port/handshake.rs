//! The server side of the handshake, which authenticates a console and grants its access level.
//!
//! Until the proof has been checked, the server decodes only frames of at most [`HELLO_BYTES_MAX`]
//! bytes, and reveals nothing except which protocol it speaks.

use std::net::SocketAddr;
use std::sync::Arc;

use tokio::time::timeout;

use super::HANDSHAKE_TIMEOUT;
use super::local_users::Caller;
use super::state::{ServerState, SessionGuard};
use crate::model::operation::Access;
use crate::model::provenance::Provenance;
use crate::server::control::audit::AuditEntry;
use crate::server::control::protocol::{
    Admission, Challenge, FRAME_BYTES_MAX, HELLO_BYTES_MAX, Hello, MAGIC, Proof, Purpose, Rejection, VERSIONS, Welcome,
};
use crate::server::control::tokens::{Claim, Holder, is_valid_name, random_bytes};
use crate::transport::frame::{FrameReader, FrameWriter, frames};
use crate::transport::net::Wire;

/// A console that has completed the handshake.
pub(super) struct Peer {
    /// The console's name: `name` if authenticated, or `~name` if not.
    pub(super) name: String,
    pub(super) address: SocketAddr,
    pub(super) session: u128,
    pub(super) access: Access,
    /// The token that the console authenticated with, if any.
    pub(super) holder: Option<Holder>,
    /// Whether its connection may send a command of a client session again under the same request number.
    pub(super) resends_commands: bool,
    /// The version of the protocol that both sides use.
    pub(super) version: u16,
    /// What the handshake has said about the cluster.
    pub(super) provenance: Provenance,
    pub(super) _guard: SessionGuard,
}

/// Performs the handshake with a console. Returns `None` if it fails or the console is rejected.
pub(super) async fn accept(
    state: &Arc<ServerState>,
    wire: Wire,
    listener: SocketAddr,
    from: SocketAddr,
) -> Option<(Peer, FrameReader, FrameWriter)> {
    let wire = match &state.spec.tls_acceptor {
        Some(accept_tls) => match timeout(HANDSHAKE_TIMEOUT, accept_tls(wire)).await.ok()? {
            Ok(wire) => wire,
            Err(error) => {
                tracing::debug!(%from, %error, "the TLS handshake with a console failed");
                return None;
            }
        },
        None => wire,
    };
    let (mut reader, mut writer) = frames(wire, HELLO_BYTES_MAX);
    let hello = match timeout(HANDSHAKE_TIMEOUT, reader.next::<Hello>()).await.ok()? {
        Ok(Some(hello)) if hello.magic == MAGIC && is_valid_name(&hello.name) => hello,
        Ok(None) => return None,
        Ok(Some(_)) | Err(_) => {
            // Ignore write errors, since an unknown client may not be reading.
            let _ = writer.send(&Challenge::Refused(Rejection::NotAConsole)).await;
            return None;
        }
    };
    let version = VERSIONS.1.min(hello.versions.1);
    if version < VERSIONS.0.max(hello.versions.0) {
        let _ = writer.send(&Challenge::Refused(Rejection::Version)).await;
        return None;
    }
    let claim =
        Claim { console_nonce: hello.nonce, node_nonce: random_bytes(), session: hello.session, access: hello.access };
    let proof_wanted = wants_proof(state, &hello);
    writer.send(&Challenge::Prove { version, nonce: claim.node_nonce, proof_wanted }).await.ok()?;
    let proof = timeout(HANDSHAKE_TIMEOUT, reader.next::<Proof>()).await.ok()?.ok()??;
    let purpose = reader.next::<Purpose>().await.ok()??;
    let is_allowed = check_user(state, listener, from).await;
    match is_allowed.and_then(|()| authenticate(state, &hello, &claim, &proof, purpose, from)) {
        Ok((peer, welcome)) => {
            let peer = Peer { version, ..peer };
            let admission = Admission::welcome(version, welcome);
            writer.set_max_bytes(FRAME_BYTES_MAX);
            writer.send(&admission).await.ok()?;
            reader.set_max_bytes(FRAME_BYTES_MAX);
            Some((peer, reader, writer))
        }
        Err(rejection) => {
            state.audit(AuditEntry {
                actor: format!("~{}", hello.name),
                address: from.to_string(),
                access: hello.access.to_string(),
                session: hello.session,
                action: "connect".into(),
                result: format!("refused: {rejection}"),
            });
            let _ = writer.send(&Admission::Refused(rejection)).await;
            None
        }
    }
}

/// Refuses another user of this machine, if the port has no other protection.
async fn check_user(state: &ServerState, listener: SocketAddr, from: SocketAddr) -> Result<(), Rejection> {
    let Some(users) = &state.spec.local_users else { return Ok(()) };
    match users.identify(listener, from).await {
        Caller::Trusted | Caller::Unknown => Ok(()),
        Caller::Other => Err(Rejection::OtherUser { own_user: users.own_user }),
    }
}

/// Fault injection always requires a token.
fn wants_proof(state: &ServerState, hello: &Hello) -> bool {
    state.spec.tokens.is_some() || hello.access == Access::Chaos
}

fn authenticate(
    state: &Arc<ServerState>,
    hello: &Hello,
    claim: &Claim,
    proof: &Proof,
    purpose: Purpose,
    address: SocketAddr,
) -> Result<(Peer, Welcome), Rejection> {
    let holder = match &state.spec.tokens {
        Some(tokens) => {
            Some(tokens.with(|tokens| tokens.check(claim, &proof.hmac).cloned()).ok_or(Rejection::NotAllowed)?)
        }
        None => None,
    };
    let verified_name = holder.as_ref().map(|holder| holder.name.clone());
    if hello.access == Access::Chaos && !state.spec.keys.is_enabled() {
        return Err(Rejection::ChaosDisabled);
    }
    if wants_proof(state, hello) && verified_name.is_none() {
        return Err(Rejection::NotAllowed);
    }
    let Some(welcome) = state.welcome(hello.access) else { return Err(Rejection::Starting) };
    let name = verified_name.clone().unwrap_or_else(|| format!("~{}", hello.name));
    let guard = state.join_session(hello.session, verified_name.as_deref(), hello.access, purpose)?;
    let peer = Peer {
        name,
        address,
        session: hello.session,
        access: hello.access,
        holder,
        resends_commands: purpose != Purpose::Client,
        version: VERSIONS.1,
        provenance: welcome.provenance.clone(),
        _guard: guard,
    };
    Ok((peer, welcome))
}
