//! The handshake by which two nodes verify each other before any Raft message is sent.
//!
//! ```text
//! dialer                                    acceptor
//! PeerHello {identity, versions, nonce}  →
//!                                        ←  HelloReply: Hello {identity, echo} | Refused
//! NonceProof: Echo | Refused             →
//!                                        ←  HandshakeEnd: Welcome | Refused
//! ```
//!
//! Each frame is at most [`HELLO_BYTES_MAX`] long. The nonces prevent replay: neither side trusts a
//! [`PeerHello`] until its own nonce is echoed, and both nonces seed the checksums of all later
//! frames ([`Negotiated::seed`]). A side that refuses sends the reason before it closes.
//!
//! An acceptor that refuses another cluster then sends its `Announcement` and, since version 8, its
//! [`Ancestry`]. By these the dialer recognizes a successor.
//!
//! The encodings of [`PeerHello`], `HelloReply`, `NonceProof`, `HandshakeEnd` and
//! [`PeerRefusal`] must never change. New versions add data to [`PeerHello::metadata`] instead.
//!
//! The seed is the xxh3-64 of the dialer's nonce followed by the acceptor's, each as 16 bytes in
//! little endian. Only TLS protects against tampering, or authenticates a peer. Without it, the
//! first store to claim an id is trusted, and an eavesdropper can impersonate a node. A refusal
//! raises an alarm on both sides, as does an untrusted certificate, or TLS on only one side.
//!
//! Before accepting a peer, a node saves its store id and latest start in the `peers` file, which
//! also has the node's own last 32 starts. A dialer that refuses the acceptor's store sends an
//! `Echo` after its `Refused`. The acceptor stops serving only with that echo or with TLS, so a
//! replayed refusal has no effect. A refused node repeats its handshakes every 3 s to learn of
//! removed members.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use super::node_info::NodeInfo;
use crate::model::lineage::{Ancestry, Lineage, Predecessor};
use crate::raft::{Epoch, Incarnation, NodeId};
use crate::transport::alarm::{AlarmKind, Problem};
use crate::transport::frame::{FrameError, FrameReader, FrameWriter};
use crate::util::mutants::mutant;
use crate::util::text::is_safe;

/// First bytes of a node's first frame.
pub const MAGIC: [u8; 8] = *b"RAFTPEER";

/// The oldest and the newest peer protocol version that this build supports.
pub const VERSIONS: (u16, u16) = (7, 8);

/// What to do about a peer without a common version.
pub(super) const VERSION_ADVICE: &str = "run the same release on both nodes";

/// Longest frame of a handshake, in bytes.
pub const HELLO_BYTES_MAX: usize = 1024;

/// Longest control address, in bytes.
pub(crate) const CONTROL_BYTES_MAX: usize = 255;

/// The identity that a node claims in a handshake. Both sides send one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerHello {
    /// Always [`MAGIC`].
    pub magic: [u8; 8],
    /// The oldest and the newest peer protocol version that the sender supports.
    pub versions: (u16, u16),
    pub cluster: u128,
    /// The id of the sending node.
    pub from: NodeId,
    /// The node that the sender expects at the other end.
    pub to: NodeId,
    /// The random id that the sender's store was given at creation.
    pub store: u128,
    /// The number of times that the sender has started on its current store.
    pub epoch: Epoch,
    /// A random id that is generated at each start. It distinguishes two processes that run on
    /// copies of one data directory.
    pub boot: u128,
    /// The sender's control address, as `host:port`.
    pub control: String,
    /// A random value for each connection, which the other side must echo.
    pub nonce: u128,
    /// The sender's encoded `NodeInfo`. Readers skip unknown parts.
    #[serde(rename = "more")]
    pub metadata: Bytes,
}

impl PeerHello {
    /// Returns the epoch and boot id, which identify the current run of the sender.
    pub(crate) const fn incarnation(&self) -> Incarnation {
        Incarnation { epoch: self.epoch, boot: self.boot }
    }

    fn lineage(&self) -> Lineage {
        Lineage { cluster: self.cluster, ancestry: Ancestry::of(NodeInfo::decode(&self.metadata).predecessor) }
    }

    /// Whether this hello only requests the cluster id, as a new node does before it joins.
    pub(crate) const fn is_cluster_id_request(&self) -> bool {
        self.cluster == 0 && self.to.0 == 0
    }

    /// Whether the sender is about to bootstrap, and is asking if its node id has been seen before.
    pub(crate) const fn is_bootstrap_check(&self) -> bool {
        self.is_cluster_id_request() && self.boot == 1
    }

    /// Clears the fields that a joining node is not allowed to see. The protocol versions, the
    /// cluster id and the node ids remain.
    fn into_introduction(self) -> Self {
        Self { store: 0, epoch: Epoch::ZERO, boot: 0, control: String::new(), nonce: 0, metadata: Bytes::new(), ..self }
    }
}

/// The acceptor's answer to a [`PeerHello`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum HelloReply {
    /// The accepting node found the hello valid, and replies with its own identity.
    Hello {
        /// The negotiated protocol version.
        version: u16,
        echo: u128,
        /// The acceptor's identity.
        hello: PeerHello,
    },
    /// The acceptor refuses the dialer.
    Refused(PeerRefusal),
}

/// What an acceptor tells a dialer of another cluster about its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Announcement {
    pub(crate) cluster: u128,
    pub(crate) predecessor: Option<Predecessor>,
}

/// The dialer's answer to a [`HelloReply`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum NonceProof {
    /// Echoes the acceptor's nonce, which proves that the handshake is not a replay.
    Echo(u128),
    /// The dialer refuses the acceptor.
    Refused(PeerRefusal),
}

/// The acceptor's final handshake message.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum HandshakeEnd {
    /// The handshake succeeded, and the dialer may send Raft messages.
    Welcome,
    /// The acceptor refuses the dialer.
    Refused(PeerRefusal),
}

/// Why a node refuses another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PeerRefusal {
    /// The other side does not speak this protocol.
    NotAPeer,
    /// The two sides have no protocol version in common.
    Version {
        /// The oldest and the newest protocol version that the refusing side supports.
        supported: (u16, u16),
    },
    /// The other side belongs to another cluster.
    Cluster,
    /// The dialed address belongs to a different node than the dialer expected.
    WrongNode {
        /// The node that actually responded at the dialed address.
        here: NodeId,
    },
    /// The other side is not a member of the cluster.
    NotAMember,
    /// The refused node presented a TLS certificate that was issued for a different node.
    Certificate,
    /// The other side echoed the wrong nonce. This indicates a replay of a handshake from another
    /// connection.
    Replayed,
    /// The other side's store id has changed, so its data directory was wiped or replaced.
    Store,
    /// The other side is an old process, or runs on an older copy of its data directory.
    OldEpoch {
        /// The highest epoch (start count) that has been seen from the refused node.
        newest: Epoch,
    },
    /// Two processes are running as the same node, on copies of one data directory.
    Duplicate,
    /// The refusing node could not save the refused node's store id to disk.
    NotRemembered,
    /// The dialing node is about to bootstrap, but the accepting node has already seen that node
    /// id.
    StartedBefore,
    /// The dialing node wants to join, but the accepting node's cluster may not be the one in use.
    /// Release 0.8.0 cannot decode this, and goes on to its next address too.
    NotRecruiting,
}

impl PeerRefusal {
    /// Whether the refused node may have lost votes or entries, because its store was replaced or
    /// is an older copy.
    pub(crate) const fn is_about_store(self) -> bool {
        matches!(self, Self::Store | Self::StartedBefore | Self::OldEpoch { .. })
    }

    /// Builds the alarm for a refused handshake with `peer`, attributed to the side at fault.
    pub(super) fn problem(self, peer: NodeId, refused_here: bool, text: String) -> Problem {
        let (kind, is_fault_of_refused) = match self {
            Self::Store | Self::StartedBefore | Self::OldEpoch { .. } => (AlarmKind::DataDirectory, true),
            Self::Duplicate => (AlarmKind::Duplicate, true),
            Self::Certificate => (AlarmKind::Tls, true),
            Self::NotRemembered => (AlarmKind::Disk, false),
            Self::NotAMember | Self::NotRecruiting | Self::Replayed | Self::Version { .. } => {
                (AlarmKind::Identity, true)
            }
            Self::Cluster => return Problem::about_peer(AlarmKind::Identity, peer, text),
            Self::NotAPeer | Self::WrongNode { .. } => {
                return Problem::about_peer(AlarmKind::Address, peer, text);
            }
        };
        Problem { kind, about: (refused_here == is_fault_of_refused).then_some(peer), text: text.into() }
    }

    /// Explains why this node refused `peer` at `address`, and what to do.
    pub(crate) fn explain_refused_peer(self, peer: NodeId, address: &str) -> String {
        let peer_at_address = format!("{peer} at {address}");
        match self {
            Self::NotAPeer => format!("{address} does not speak the peer protocol: check --peers for {peer}"),
            Self::Version { .. } => {
                format!("{peer_at_address} speaks another version of the peer protocol: {VERSION_ADVICE}")
            }
            Self::Cluster => format!(
                "{peer_at_address} belongs to another cluster: check --data-dir on both nodes, and that both were \
                 bootstrapped with the same --cluster, members and --chaos"
            ),
            Self::WrongNode { here } => format!("{here} is at {address}, where {peer} is expected: check --peers"),
            Self::NotAMember | Self::NotRecruiting => {
                format!("{peer_at_address} is not a member of this cluster: check --id and --peers there")
            }
            Self::Certificate => {
                format!("the certificate at {address} does not belong to {peer}: give each node its own certificate")
            }
            Self::Replayed => format!(
                "a client at {address} replayed an old handshake of {peer}: find out what is running at that address"
            ),
            Self::Store | Self::StartedBefore => format!(
                "{peer_at_address} has a different store than before: its disk was wiped, or it is using the wrong data \
                 directory; start it with its own directory, or use `member replace` (`raft-tui recover` if a \
                 majority is wiped)"
            ),
            Self::OldEpoch { newest } => format!(
                "{peer_at_address} is using an older copy of its data directory (a restored backup?), or an old process is \
                 still running: it is missing its votes and entries since epoch {newest}; stop it, and start it \
                 only with its latest directory"
            ),
            Self::Duplicate => format!(
                "{peer_at_address} is one of two processes on copies of one data directory: stop both, and restart \
                 only the original"
            ),
            Self::NotRemembered => {
                format!(
                    "this node cannot save the store id of {peer}: check this node's disk, and its log for the error"
                )
            }
        }
    }

    /// Explains this refusal for the case that `peer` itself is connected meanwhile. Returns `None`
    /// if the same process could be both connected and refused.
    pub(super) fn explain_second_process(self, peer: NodeId, address: &str) -> Option<String> {
        let flaw = match self {
            Self::Store | Self::StartedBefore => "has an empty or different data directory",
            Self::OldEpoch { .. } => "runs on an older copy of its data directory",
            Self::Cluster => "belongs to another cluster",
            _ => return None,
        };
        Some(format!(
            "a second process at {address} uses the id {peer}, and was refused because it {flaw}; the member {peer} \
             needs no repair: stop that process, or give it an empty directory and an id that was never used"
        ))
    }

    /// Explains why `peer` at `address` refused this node, and what to do.
    pub(crate) fn explain_refused_by_peer(self, peer: NodeId, address: &str) -> String {
        let peer_at_address = format!("{peer} at {address}");
        match self {
            Self::NotAPeer => {
                format!(
                    "{peer_at_address} does not understand this node: check that this is its --listen address, not its --control address"
                )
            }
            Self::Version { .. } | Self::Cluster | Self::WrongNode { .. } => self.explain_refused_peer(peer, address),
            Self::NotAMember | Self::NotRecruiting => {
                format!("{peer_at_address} does not recognize this node as a member: check --id here and --peers there")
            }
            Self::Certificate => {
                format!(
                    "{peer_at_address} does not accept the certificate of this node: give each node its own certificate"
                )
            }
            Self::Replayed => {
                format!(
                    "{peer_at_address} rejected this node's handshake as a replay: check what is between the two nodes on the network"
                )
            }
            Self::Store | Self::StartedBefore => format!(
                "{peer_at_address} has a different store on record for this node: this node's disk was wiped, or --data-dir \
                 is wrong; start it with its own directory, or use `member replace` (`raft-tui recover` if a \
                 majority is wiped)"
            ),
            Self::OldEpoch { newest } => format!(
                "{peer_at_address} has already seen epoch {newest} of this node, so this data directory is an older copy (a \
                 restored backup?) that is missing later votes and entries: stop this process, and start the \
                 node with its latest directory"
            ),
            Self::Duplicate => format!(
                "{peer_at_address} sees two processes with the identity of this node: stop both, remove the copied data \
                 directory, and restart one"
            ),
            Self::NotRemembered => {
                format!("{peer_at_address} cannot save the store id of this node: check the disk there")
            }
        }
    }
}

/// Why a handshake failed.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    /// The connection failed, or the data received was not a handshake.
    #[error("{0}")]
    Frame(#[from] FrameError),
    /// The other side closed the connection without a reason.
    #[error("the other side closed the connection during the handshake")]
    Closed,
    /// This node refused the peer.
    #[error("refused by this node: {0:?}")]
    RefusedHere(PeerRefusal),
    /// The acceptor refused the dialer, and the peer belongs to this other cluster.
    #[error("the peer belongs to another cluster")]
    OtherCluster(Lineage),
    /// The other side only wanted the cluster id, and this node has sent it.
    #[error("the other side requested the cluster id")]
    Introduced,
    /// The peer refused this node.
    #[error("refused by the peer: {0:?}")]
    RefusedThere(PeerRefusal),
}

/// The result of a handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Negotiated {
    /// The verified identity of the other side.
    pub peer: PeerHello,
    /// The negotiated protocol version.
    pub version: u16,
    /// The checksum seed for all frames after the handshake.
    pub seed: u64,
}

impl Negotiated {
    /// Whether the two sides exchange `PeerFrame::Standing`.
    pub(super) const fn has_standing_reports(&self) -> bool {
        self.version >= 8
    }
}

/// Returns the newest protocol version in both ranges, if they overlap.
pub(crate) fn common_version(ours: (u16, u16), theirs: (u16, u16)) -> Option<u16> {
    let newest = ours.1.min(theirs.1);
    (newest >= ours.0.max(theirs.0)).then_some(newest)
}

fn seed(dialer_nonce: u128, acceptor_nonce: u128) -> u64 {
    xxh3_64(&[dialer_nonce.to_le_bytes(), acceptor_nonce.to_le_bytes()].concat())
}

fn is_valid_control_address(control: &str) -> bool {
    control.len() <= CONTROL_BYTES_MAX && control.is_ascii() && is_safe(control)
}

/// Checks that `theirs` is a well-formed peer hello, and returns the newest protocol version that
/// both sides support.
fn check_version(ours: &PeerHello, theirs: &PeerHello) -> Result<u16, PeerRefusal> {
    if theirs.magic != MAGIC || !is_valid_control_address(&theirs.control) {
        return Err(PeerRefusal::NotAPeer);
    }
    let supported = ours.versions;
    common_version(supported, theirs.versions).ok_or(PeerRefusal::Version { supported })
}

/// Checks the fields of a hello that need no authentication: protocol, version, cluster and target
/// node.
fn check_claims(ours: &PeerHello, theirs: &PeerHello) -> Result<u16, PeerRefusal> {
    let version = check_version(ours, theirs)?;
    if mutant!("accept_other_cluster", theirs.cluster != ours.cluster, false) {
        return Err(PeerRefusal::Cluster);
    }
    if theirs.to != ours.from {
        return Err(PeerRefusal::WrongNode { here: ours.from });
    }
    Ok(version)
}

/// Runs the dialer's side of the handshake with node `ours.to`. Once the peer has echoed the nonce,
/// `identify` compares the peer's identity with the recorded one.
pub async fn connect<M: Future<Output = Result<(), PeerRefusal>>>(
    reader: &mut FrameReader,
    writer: &mut FrameWriter,
    ours: PeerHello,
    identify: impl FnOnce(PeerHello) -> M,
) -> Result<Negotiated, HandshakeError> {
    writer.send(&ours).await?;
    let (version, echo, theirs) = match reader.next::<HelloReply>().await?.ok_or(HandshakeError::Closed)? {
        HelloReply::Hello { version, echo, hello } => (version, echo, hello),
        HelloReply::Refused(refusal) => {
            if refusal == PeerRefusal::Cluster
                && let Ok(Some(Announcement { cluster, predecessor })) = reader.next().await
            {
                let ancestry = reader.next().await.ok().flatten().unwrap_or_else(|| Ancestry::of(predecessor));
                return Err(HandshakeError::OtherCluster(Lineage { cluster, ancestry }));
            }
            return Err(HandshakeError::RefusedThere(refusal));
        }
    };
    let checked = match check_claims(&ours, &theirs) {
        Ok(_) if echo != ours.nonce => Err(PeerRefusal::Replayed),
        Ok(_) if theirs.from != ours.to => Err(PeerRefusal::WrongNode { here: theirs.from }),
        Ok(best) if best != version => Err(PeerRefusal::NotAPeer),
        Ok(_) => identify(theirs.clone()).await,
        Err(refusal) => Err(refusal),
    };
    if let Err(refusal) = checked {
        writer.send(&NonceProof::Refused(refusal)).await?;
        if refusal.is_about_store() {
            // This refusal rejects the peer's data directory, which makes the peer stop serving.
            // The peer therefore needs proof that the refusal is not a replay, so echo its nonce.
            //
            // Ignore send errors. The peer may already have closed the connection.
            let _ = writer.send(&NonceProof::Echo(theirs.nonce)).await;
        }
        return Err(HandshakeError::RefusedHere(refusal));
    }
    writer.send(&NonceProof::Echo(theirs.nonce)).await?;
    match reader.next::<HandshakeEnd>().await?.ok_or(HandshakeError::Closed)? {
        HandshakeEnd::Welcome => Ok(Negotiated { seed: seed(ours.nonce, theirs.nonce), version, peer: theirs }),
        HandshakeEnd::Refused(refusal) => Err(HandshakeError::RefusedThere(refusal)),
    }
}

/// Runs the acceptor's side of the handshake. `check` validates the dialer's hello before it is
/// authenticated. Once the dialer has echoed the nonce, `identify` compares the dialer's identity
/// with the recorded one. An error includes the node id that the dialer claimed, if any.
pub(crate) async fn accept<M: Future<Output = Result<(), PeerRefusal>>>(
    reader: &mut FrameReader,
    writer: &mut FrameWriter,
    ours: PeerHello,
    ancestry: &Ancestry,
    check: impl FnOnce(&PeerHello) -> Result<(), PeerRefusal>,
    identify: impl FnOnce(PeerHello) -> M,
) -> Result<Negotiated, (HandshakeError, Option<NodeId>)> {
    let anonymous = |error: FrameError| (HandshakeError::from(error), None);
    let theirs = match reader.next::<PeerHello>().await {
        Err(FrameError::Tls) => {
            // The dialer uses TLS, but this node does not. Send a plaintext reply so that the
            // dialer can detect the mismatch. The content does not matter.
            let _ = writer.send(&HelloReply::Refused(PeerRefusal::NotAPeer)).await;
            return Err(anonymous(FrameError::Tls));
        }
        received => received.map_err(anonymous)?.ok_or((HandshakeError::Closed, None))?,
    };
    let from = theirs.from;
    let claimed = |error: HandshakeError| (error, Some(from));
    let is_id_request = theirs.is_cluster_id_request();
    let claims = if is_id_request { check_version(&ours, &theirs) } else { check_claims(&ours, &theirs) };
    let version = match claims.and_then(|version| check(&theirs).map(|()| version)) {
        Ok(version) => version,
        Err(refusal) => {
            writer.send(&HelloReply::Refused(refusal)).await.map_err(anonymous)?;
            if refusal == PeerRefusal::Cluster {
                let announcement = Announcement { cluster: ours.cluster, predecessor: ancestry.predecessor() };
                writer.feed(&announcement).await.map_err(anonymous)?;
                // Ignore send errors, because the dialer may have left.
                let _ = writer.send(ancestry).await;
                return Err(claimed(HandshakeError::OtherCluster(theirs.lineage())));
            }
            let error = HandshakeError::RefusedHere(refusal);
            let has_valid_id = refusal != PeerRefusal::NotAPeer;
            return Err((error, has_valid_id.then_some(from)));
        }
    };
    let echo = theirs.nonce;
    let nonce = ours.nonce;
    let hello = PeerHello { to: from, ..ours };
    let hello = if is_id_request { hello.into_introduction() } else { hello };
    writer.send(&HelloReply::Hello { version, echo, hello }).await.map_err(anonymous)?;
    if is_id_request {
        return Err((HandshakeError::Introduced, None));
    }
    let proof = reader.next::<NonceProof>().await.map_err(anonymous)?.ok_or_else(|| claimed(HandshakeError::Closed))?;
    let checked = match proof {
        NonceProof::Refused(refusal) => return Err(claimed(HandshakeError::RefusedThere(refusal))),
        NonceProof::Echo(echoed) if echoed != nonce => Err(PeerRefusal::Replayed),
        NonceProof::Echo(_) => identify(theirs.clone()).await,
    };
    if let Err(refusal) = checked {
        writer.send(&HandshakeEnd::Refused(refusal)).await.map_err(anonymous)?;
        return Err(claimed(HandshakeError::RefusedHere(refusal)));
    }
    writer.send(&HandshakeEnd::Welcome).await.map_err(anonymous)?;
    Ok(Negotiated { seed: seed(echo, nonce), version, peer: theirs })
}
