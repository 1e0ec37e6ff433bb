//! Lets a new node request the cluster id from a running member.
//!
//! The new node sends a hello with no cluster and no target node. The reply contains only the
//! cluster id and the responder's node id. With TLS, both sides have presented certificates from
//! the same CA by then. Without TLS, the id is not a secret, and nodes listen on loopback only.
//!
//! A node id that was used before is refused, because its previous holder may have cast votes and
//! acknowledged entries that the new node knows nothing about.

use tokio::time::error::Elapsed;
use tokio::time::timeout;

use super::handshake::{
    HELLO_BYTES_MAX, HandshakeError, HelloReply, MAGIC, PeerHello, PeerRefusal, VERSION_ADVICE, VERSIONS,
};
use super::node_info::NodeInfo;
use super::redial::HANDSHAKE_TIMEOUT;
use crate::model::{Message, Setting, message};
use crate::raft::{Epoch, NodeId};
use crate::transport::frame::{FrameError, frames};
use crate::transport::net::{Net, Wire};
use crate::transport::tls::Tls;
use crate::util::random;
use crate::util::text::sanitize_str;

/// The reason that a new node could not obtain the cluster id.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ClusterIdError {
    /// The member did not respond, or gave no id. A retry may succeed.
    #[error("{0}")]
    NoAnswer(String),
    /// The request was refused, and an operator has to fix the cause before a retry.
    #[error("{0}")]
    Refused(Message),
}

/// Builds the hello of a node that has no cluster yet. `listen` lets a member that refuses it say where it runs.
fn request(node: NodeId, listen: &str) -> PeerHello {
    let mut info = NodeInfo::default();
    info.listens = Some(listen.to_owned());
    PeerHello {
        magic: MAGIC,
        versions: VERSIONS,
        cluster: 0,
        from: node,
        to: NodeId(0),
        store: 0,
        epoch: Epoch::ZERO,
        boot: 0,
        control: String::new(),
        nonce: random::id(),
        metadata: info.encode(),
    }
}

/// Requests the cluster id from the member at `address`. `node` is the id of the joining node.
pub(crate) async fn request_cluster_id(
    net: &dyn Net,
    tls: Option<&Tls>,
    node: NodeId,
    listen: &str,
    address: &str,
) -> Result<u128, ClusterIdError> {
    let reason = match exchange(net, tls, request(node, listen), address).await {
        Ok(Ok(cluster)) => return Ok(cluster),
        Ok(Err(HandshakeError::RefusedThere(refusal))) => match refusal {
            PeerRefusal::Store => {
                format!("{node} is or was already a member: a new node needs an id that was never used")
            }
            PeerRefusal::NotRecruiting => {
                let reason = "it is starting, has given way to a newer cluster, or was restored and has had no leader";
                return Err(ClusterIdError::NoAnswer(format!("{address} takes no new members, because {reason}")));
            }
            PeerRefusal::Certificate => format!("the certificate of this node does not belong to {node}"),
            PeerRefusal::Version { .. } => {
                format!("the node at {address} speaks another version of the peer protocol: {VERSION_ADVICE}")
            }
            _ => return Err(ClusterIdError::Refused(not_a_peer(address))),
        },
        Ok(Err(HandshakeError::RefusedHere(_))) => {
            format!("the node at {address} presented another node's certificate: give each node its own certificate")
        }
        Ok(Err(error)) => return Err(ClusterIdError::NoAnswer(sanitize_str(&format!("{address}: {error}")))),
        Err(_) => return Err(ClusterIdError::NoAnswer(format!("{address}: no response in {HANDSHAKE_TIMEOUT:?}"))),
    };
    Err(ClusterIdError::Refused(reason.into()))
}

fn not_a_peer(address: &str) -> Message {
    let peer_address = message!["the peer address of a node (its ", Setting::Listen, ")"];
    message![
        "{address} did not respond as a peer: ",
        Setting::Join,
        " takes ",
        peer_address,
        ", not its control address"
    ]
}

async fn exchange(
    net: &dyn Net,
    tls: Option<&Tls>,
    request: PeerHello,
    address: &str,
) -> Result<Result<u128, HandshakeError>, Elapsed> {
    let nonce = request.nonce;
    net.look_up(address).await;
    let answer = timeout(HANDSHAKE_TIMEOUT, async {
        let wire = net.dial(address).await.map_err(FrameError::from)?;
        let (wire, name) = match tls {
            Some(tls) => tls.connect(wire).await.map(|(wire, name)| (wire, Some(name))).map_err(FrameError::from)?,
            None => (wire, None),
        };
        let (mut reader, mut writer) = frames(wire, HELLO_BYTES_MAX);
        writer.send(&request).await?;
        match reader.next::<HelloReply>().await?.ok_or(HandshakeError::Closed)? {
            HelloReply::Hello { echo, hello, .. } if echo == nonce && name.is_none_or(|name| name.is(hello.from)) => {
                Ok(hello.cluster)
            }
            HelloReply::Hello { .. } => Err(HandshakeError::RefusedHere(PeerRefusal::Certificate)),
            HelloReply::Refused(refusal) => Err(HandshakeError::RefusedThere(refusal)),
        }
    });
    answer.await
}

/// Before bootstrapping, a node asks the other members whether they have ever seen it. This is a
/// member's reply.
pub(crate) enum BootstrapReply {
    New { cluster: u128 },
    Remembered,
}

/// Asks the member at `address` whether it has seen `node` before. Returns `None` if the member
/// does not respond, or its release does not support the request.
pub(crate) async fn check_bootstrap(
    net: &dyn Net,
    tls: Option<&Tls>,
    node: NodeId,
    listen: &str,
    address: &str,
) -> Option<BootstrapReply> {
    match exchange(net, tls, PeerHello { boot: 1, ..request(node, listen) }, address).await.ok()? {
        Ok(cluster) => Some(BootstrapReply::New { cluster }),
        Err(HandshakeError::RefusedThere(PeerRefusal::StartedBefore)) => Some(BootstrapReply::Remembered),
        Err(_) => None,
    }
}

/// Reads the hello on an accepted connection, and returns the sender's node id and cluster id.
pub(crate) async fn caller(wire: Wire, tls: Option<&Tls>) -> Option<(NodeId, u128)> {
    let read = async {
        let wire = match tls {
            Some(tls) => tls.accept_peer(wire).await.ok()?.0,
            None => wire,
        };
        let hello = frames(wire, HELLO_BYTES_MAX).0.next::<PeerHello>().await.ok()??;
        (hello.magic == MAGIC).then_some((hello.from, hello.cluster))
    };
    timeout(HANDSHAKE_TIMEOUT, read).await.ok()?
}
