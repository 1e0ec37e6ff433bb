//! How two nodes verify each other before any message of Raft is sent, version 1.
//!
//! ```text
//! dialer                                        acceptor
//!   PeerHello {who, versions, nonce}         →
//!                                            ←  HelloReply: Hello {who, …, the dialer's nonce, version}, or Refused
//!   NonceProof: the acceptor's nonce, or Refused  →
//!                                            ←  HandshakeEnd: Welcome, or Refused
//! ```
//!
//! Each frame is at most [`HELLO_BYTES_MAX`] long. The nonces make a recorded connection worthless: without its echo
//! neither side believes a [`PeerHello`], and the checksums of all later frames start from both ([`Negotiated::seed`]).
//! [`PeerHello`], [`HelloReply`], [`NonceProof`], [`HandshakeEnd`] and [`PeerRefusal`] stay as they are in every later
//! version; what those add goes into [`PeerHello::more`], which a reader ignores.
//!
//! Kept true: a side that refuses says why before it closes; a hello that was not proved changes nothing.
//! Not here: which store or incarnation of a peer is the right one (`incarnation.rs`), connections (`acceptor.rs`,
//! `dialer.rs`).

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64;

use crate::raft::{Epoch, Incarnation, NodeId, VERSION};
use crate::transport::alarm::{AlarmKind, Problem};
use crate::transport::frame::{FrameError, FrameReader, FrameWriter};
use crate::util::mutants::mutant;
use crate::util::text::is_safe;

/// First bytes of a node's first frame.
pub const MAGIC: [u8; 8] = *b"RAFTPEER";

/// The oldest and the newest version of the wire that this program supports.
pub const VERSIONS: (u16, u16) = (1, PROBES_SINCE);

/// Since then nodes probe the links between them. Nothing in the log needs it.
pub const PROBES_SINCE: u16 = VERSION + 1;

/// Longest frame of a handshake, in bytes.
pub const HELLO_BYTES_MAX: usize = 1024;

/// Longest control address, in bytes.
pub const CONTROL_BYTES_MAX: usize = 255;

/// Who a node claims to be; both sides send one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PeerHello {
    /// Always [`MAGIC`].
    pub magic: [u8; 8],
    /// The oldest and the newest version that the sender supports.
    pub versions: (u16, u16),
    /// Id of the cluster.
    pub cluster: u128,
    /// The node that sends this.
    pub from: NodeId,
    /// The node that the sender expects at the other end.
    pub to: NodeId,
    /// Id of the sender's store, drawn when that was made.
    pub store: u128,
    /// How often the sender's store has been started.
    pub epoch: Epoch,
    /// Random for each start: it tells two processes with the same store and epoch apart.
    pub boot: u128,
    /// Where the sender's consoles connect, `host:port`.
    pub control: String,
    /// Random for each connection.
    pub nonce: u128,
    /// What the sender tells besides ([`About`](super::about::About)); a reader ignores what it does not know.
    pub more: Bytes,
}

impl PeerHello {
    /// The start of the sender's store that this comes from.
    #[must_use]
    pub const fn incarnation(&self) -> Incarnation {
        Incarnation { epoch: self.epoch, boot: self.boot }
    }

    /// Whether the sender is a new node that has no cluster yet, and asks for the id of this one.
    #[must_use]
    pub const fn asks_for_cluster(&self) -> bool {
        self.cluster == 0 && self.to.0 == 0
    }

    /// Whether that new node is about to create itself as a founding member.
    #[must_use]
    pub const fn asks_before_founding(&self) -> bool {
        self.asks_for_cluster() && self.boot == 1
    }

    /// What is told to a new node: the cluster, and who tells it.
    fn introducing(self) -> Self {
        Self { store: 0, epoch: Epoch::ZERO, boot: 0, control: String::new(), nonce: 0, more: Bytes::new(), ..self }
    }
}

/// The acceptor's answer to a [`PeerHello`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HelloReply {
    /// The acceptor agrees so far.
    Hello {
        /// The version that both use from now on.
        version: u16,
        echo: u128,
        /// Who the acceptor is.
        hello: PeerHello,
    },
    /// The acceptor refuses the dialer.
    Refused(PeerRefusal),
}

/// The dialer's answer to a [`HelloReply`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum NonceProof {
    /// The acceptor's nonce: the dialer is there now.
    Echo(u128),
    /// The dialer refuses the acceptor.
    Refused(PeerRefusal),
}

/// The acceptor's last word.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum HandshakeEnd {
    /// The dialer may send messages.
    Welcome,
    /// The acceptor refuses the dialer.
    Refused(PeerRefusal),
}

/// Why a node refuses another.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PeerRefusal {
    /// The other side does not speak this protocol.
    NotAPeer,
    /// The two sides have no version in common.
    Version {
        /// The oldest and the newest that the refusing side supports.
        supported: (u16, u16),
    },
    /// The other side belongs to another cluster.
    Cluster,
    /// The other side is not the node that was expected, or expects another one here.
    WrongNode {
        /// The node that is at the address.
        here: NodeId,
    },
    /// The other side is not a member of the cluster.
    NotAMember,
    /// The certificate belongs to another node.
    Certificate,
    /// The echo of the nonce is wrong: this was recorded on another connection.
    Replayed,
    /// The other side has another store than the one that is remembered.
    Store,
    /// The other side is an old process, or runs on an older copy of its folder.
    OldEpoch {
        /// The newest epoch that is known.
        newest: Epoch,
    },
    /// Two processes run with the same store and epoch.
    Duplicate,
    /// The refusing side cannot save which store the other side has.
    NotRemembered,
    /// The dialer asked before its first start, and the acceptor has known a node with its id.
    StartedBefore,
}

impl PeerRefusal {
    /// Whether the refused node has lost what it promised: its store is another one, or an older copy.
    #[must_use]
    pub const fn is_about_store(self) -> bool {
        matches!(self, Self::Store | Self::StartedBefore | Self::OldEpoch { .. })
    }

    /// The alarm for a refusal on a connection with `peer`, by this node or by the peer.
    pub(super) fn problem(self, peer: NodeId, refused_here: bool, text: String) -> Problem {
        let (kind, is_fault_of_refused) = match self {
            Self::Store | Self::StartedBefore | Self::OldEpoch { .. } | Self::Duplicate => {
                (AlarmKind::DataDirectory, true)
            }
            Self::Certificate => (AlarmKind::Tls, true),
            Self::NotRemembered => (AlarmKind::Disk, false),
            Self::NotAMember | Self::Replayed | Self::Version { .. } => (AlarmKind::Identity, true),
            Self::Cluster => return Problem::of_peer(AlarmKind::Identity, peer, text),
            Self::NotAPeer | Self::WrongNode { .. } => return Problem::of_peer(AlarmKind::Address, peer, text),
        };
        Problem { kind, about: (refused_here == is_fault_of_refused).then_some(peer), text }
    }

    /// What is wrong with `peer`, which is at `place` and was refused by this node, and what to do.
    #[must_use]
    pub fn of_peer(self, peer: NodeId, place: &str) -> String {
        let at = format!("{peer} at {place}");
        match self {
            Self::NotAPeer => format!("{place} does not speak the peer protocol: check --peers for {peer}"),
            Self::Version { supported: (oldest, newest) } => {
                format!(
                    "{at} supports none of the peer protocol versions {oldest} to {newest}: run compatible releases"
                )
            }
            Self::Cluster => format!(
                "{at} belongs to another cluster: check --data-dir on both nodes, and that both were \
                 bootstrapped with the same --cluster, members and --chaos"
            ),
            Self::WrongNode { here } => format!("{here} is at {place}, where {peer} is expected: check --peers"),
            Self::NotAMember => format!("{at} is not a member of this cluster: check --id and --peers there"),
            Self::Certificate => {
                format!("the certificate at {place} does not belong to {peer}: give each node its own certificate")
            }
            Self::Replayed => format!(
                "a client at {place} replayed an old handshake of {peer}: find out what is running at that address"
            ),
            Self::Store | Self::StartedBefore => format!(
                "{at} has a different store than before: its disk was wiped, or it is using the wrong data \
                 directory; start it with its own directory, or use `member replace` (`raft-tui recover` if a \
                 majority is wiped)"
            ),
            Self::OldEpoch { newest } => format!(
                "{at} is using an older copy of its data directory (a restored backup?), or an old process is \
                 still running: it is missing its votes and entries since epoch {newest}; stop it, and start it \
                 only with its latest directory"
            ),
            Self::Duplicate => format!(
                "two processes are running as {peer} on copies of one data directory, most recently at {place}: \
                 stop both, remove the copy, and restart one"
            ),
            Self::NotRemembered => {
                format!(
                    "this node cannot save the store id of {peer}: check this node's disk, and its log for the error"
                )
            }
        }
    }

    /// Why `peer`, which is at `place`, refuses this node, and what to do.
    #[must_use]
    pub fn of_this_node(self, peer: NodeId, place: &str) -> String {
        let at = format!("{peer} at {place}");
        match self {
            Self::NotAPeer => {
                format!(
                    "{at} does not understand this node: check that this is its --listen address, not its --control address"
                )
            }
            Self::Version { supported: (oldest, newest) } => format!(
                "{at} supports peer protocol versions {oldest} to {newest}, but this node supports {} to {}: run \
                 compatible releases",
                VERSIONS.0, VERSIONS.1
            ),
            Self::Cluster | Self::WrongNode { .. } => self.of_peer(peer, place),
            Self::NotAMember => {
                format!("{at} does not recognize this node as a member: check --id here and --peers there")
            }
            Self::Certificate => {
                format!("{at} does not accept the certificate of this node: give each node its own certificate")
            }
            Self::Replayed => {
                format!(
                    "{at} rejected this node's handshake as a replay: check what is between the two nodes on the network"
                )
            }
            Self::Store | Self::StartedBefore => format!(
                "{at} has a different store on record for this node: this node's disk was wiped, or --data-dir \
                 is wrong; start it with its own directory, or use `member replace` (`raft-tui recover` if a \
                 majority is wiped)"
            ),
            Self::OldEpoch { newest } => format!(
                "{at} has already seen epoch {newest} of this node, so this data directory is an older copy (a \
                 restored backup?) that is missing later votes and entries: stop this process, and start the \
                 node with its latest directory"
            ),
            Self::Duplicate => format!(
                "{at} sees two processes with the identity of this node: stop both, remove the copied data \
                 directory, and restart one"
            ),
            Self::NotRemembered => format!("{at} cannot save the store id of this node: check the disk there"),
        }
    }
}

/// Why a handshake failed.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    /// The connection failed, or something else than a handshake was received.
    #[error("{0}")]
    Frame(#[from] FrameError),
    /// The other side closed the connection without a reason.
    #[error("the other side closed the connection during the handshake")]
    Closed,
    /// This side refuses the other.
    #[error("refused by this node: {0:?}")]
    RefusedHere(PeerRefusal),
    /// This side refuses the other, which belongs to the cluster with this id.
    #[error("refused by this node: the peer belongs to another cluster")]
    OtherCluster(u128),
    /// The other side had only asked for the cluster's id, and has got it.
    #[error("the other side requested the cluster id")]
    Introduced,
    /// The other side refuses this one.
    #[error("refused by the peer: {0:?}")]
    RefusedThere(PeerRefusal),
}

/// The result of a handshake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Negotiated {
    /// Who the other side is.
    pub peer: PeerHello,
    /// The version that both use.
    pub version: u16,
    /// The seed of the checksums of all later frames.
    pub seed: u64,
}

/// The newest version that both support.
#[must_use]
pub fn common_version(ours: (u16, u16), theirs: (u16, u16)) -> Option<u16> {
    let newest = ours.1.min(theirs.1);
    (newest >= ours.0.max(theirs.0)).then_some(newest)
}

fn seed(dialer_nonce: u128, acceptor_nonce: u128) -> u64 {
    xxh3_64(&[dialer_nonce.to_le_bytes(), acceptor_nonce.to_le_bytes()].concat())
}

fn is_address(control: &str) -> bool {
    control.len() <= CONTROL_BYTES_MAX && control.is_ascii() && is_safe(control)
}

/// Checks protocol and version.
fn check_version(ours: &PeerHello, theirs: &PeerHello) -> Result<u16, PeerRefusal> {
    if theirs.magic != MAGIC || !is_address(&theirs.control) {
        return Err(PeerRefusal::NotAPeer);
    }
    let supported = ours.versions;
    common_version(supported, theirs.versions).ok_or(PeerRefusal::Version { supported })
}

/// Checks what needs no proof: protocol, version, cluster, and whether this node is the one that `theirs` expects.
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

/// The dialer's side. `ours.to` is the expected node; `identify` decides, after the proof, whether it is the one that is
/// known.
pub async fn connect<M: Future<Output = Result<(), PeerRefusal>>>(
    reader: &mut FrameReader,
    writer: &mut FrameWriter,
    ours: PeerHello,
    identify: impl FnOnce(PeerHello) -> M,
) -> Result<Negotiated, HandshakeError> {
    writer.send(&ours).await?;
    let (version, echo, theirs) = match reader.next::<HelloReply>().await?.ok_or(HandshakeError::Closed)? {
        HelloReply::Hello { version, echo, hello } => (version, echo, hello),
        HelloReply::Refused(refusal) => return Err(HandshakeError::RefusedThere(refusal)),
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
            // The acceptor stops serving, so it needs proof that this is not a replay. An earlier release may have closed already.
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

/// The acceptor's side. `check` decides whether such a node may go on at all, `identify`, after the proof, whether it is
/// the one that is known. An error comes with the node that the dialer claimed to be, if it claimed any.
pub async fn accept<M: Future<Output = Result<(), PeerRefusal>>>(
    reader: &mut FrameReader,
    writer: &mut FrameWriter,
    ours: PeerHello,
    check: impl FnOnce(&PeerHello) -> Result<(), PeerRefusal>,
    identify: impl FnOnce(PeerHello) -> M,
) -> Result<Negotiated, (HandshakeError, Option<NodeId>)> {
    let nobody = |error: FrameError| (HandshakeError::from(error), None);
    let theirs = match reader.next::<PeerHello>().await {
        Err(FrameError::Tls) => {
            // Anything that is not TLS tells the other side that none is spoken here.
            let _ = writer.send(&HelloReply::Refused(PeerRefusal::NotAPeer)).await;
            return Err(nobody(FrameError::Tls));
        }
        heard => heard.map_err(nobody)?.ok_or((HandshakeError::Closed, None))?,
    };
    let from = theirs.from;
    let claimed = |error: HandshakeError| (error, Some(from));
    let is_new = theirs.asks_for_cluster();
    let claims = if is_new { check_version(&ours, &theirs) } else { check_claims(&ours, &theirs) };
    let version = match claims.and_then(|version| check(&theirs).map(|()| version)) {
        Ok(version) => version,
        Err(refusal) => {
            writer.send(&HelloReply::Refused(refusal)).await.map_err(nobody)?;
            let error = match refusal {
                PeerRefusal::Cluster => HandshakeError::OtherCluster(theirs.cluster),
                refusal => HandshakeError::RefusedHere(refusal),
            };
            let is_a_claim = refusal != PeerRefusal::NotAPeer;
            return Err((error, is_a_claim.then_some(from)));
        }
    };
    let (echo, nonce) = (theirs.nonce, ours.nonce);
    let hello = PeerHello { to: from, ..ours };
    let hello = if is_new { hello.introducing() } else { hello };
    writer.send(&HelloReply::Hello { version, echo, hello }).await.map_err(nobody)?;
    if is_new {
        return Err((HandshakeError::Introduced, None));
    }
    let proof = reader.next::<NonceProof>().await.map_err(nobody)?.ok_or_else(|| claimed(HandshakeError::Closed))?;
    let checked = match proof {
        NonceProof::Refused(refusal) => return Err(claimed(HandshakeError::RefusedThere(refusal))),
        NonceProof::Echo(echoed) if echoed != nonce => Err(PeerRefusal::Replayed),
        NonceProof::Echo(_) => identify(theirs.clone()).await,
    };
    if let Err(refusal) = checked {
        writer.send(&HandshakeEnd::Refused(refusal)).await.map_err(nobody)?;
        return Err(claimed(HandshakeError::RefusedHere(refusal)));
    }
    writer.send(&HandshakeEnd::Welcome).await.map_err(nobody)?;
    Ok(Negotiated { seed: seed(echo, nonce), version, peer: theirs })
}
