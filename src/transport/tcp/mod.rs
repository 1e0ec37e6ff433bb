//! The peer transport between node processes, over TCP or any other [`Net`].
//!
//! Each direction has its own connection, dialed by the sender. Outgoing messages pass through the
//! same delay line as in the in-memory network, and then into the peer's queue. Incoming messages
//! on a link that is cut locally are dropped too, so a cut works even if only one of the two nodes
//! has the rule.
//!
//! The transport never blocks the node, and accepts no message before a handshake has completed.
//!
//! # The peer protocol
//!
//! The protocol is internal to raft-tui, and `tests/golden/wire/` pins its encoding.
//! `transport/frame.rs` describes the frames, `handshake.rs` the handshake, and
//! `transport/probes.rs` the link probes. The limits and timeouts are constants in `dialer.rs`,
//! `redial.rs` and `send_queue.rs`.
//!
//! Because each sender dials, simultaneous dials need no tie-break. If a peer can connect to this
//! node but not the reverse, the node raises an alarm after about three seconds. A listener runs at
//! most 64 handshakes at once, and 8 per address. On overflow, it closes the oldest that has sent
//! no valid message.
//!
//! After the handshake, the dialer sends `PeerFrame` values: `Message(Envelope)`, `Ping(number)`,
//! `Probe`, `Condition`, `Addresses` (its peers' addresses) or `Standing`. The acceptor sends only
//! `Pong(number)`. If an envelope's `from`, `to` or `epoch` differs from the handshake, the message
//! is counted as forged and the connection is closed.
//!
//! A `Condition` says how much room the sender's disk has, and how far its state machine is behind.
//! A leader uses it to refuse commands, to hold back a snapshot, and to choose a successor. It is
//! only advice: one that is late or lost never affects safety. `raft/space.rs` has the thresholds.
//!
//! # Versions
//!
//! Peers use the highest version that both support. Version 7 is that of release 0.8.0. Version 8
//! adds the frame `Standing`, of which a hello has only the predecessor and one outlived successor.
//! Any change to `PeerFrame`, `Pong`, `Envelope` or a message needs a new version. New `PeerRefusal`
//! reasons are appended.
//!
//! Logs of release 0.7.0 and earlier have configurations that raise a *log version*, up to 5. Later
//! releases read those entries but never write them, and use every kind of entry from their first start.
//!
//! A new kind of entry would halt a member of the last release, and a new command of the store
//! would make it diverge by answering "malformed request". Either needs a version gate, and there
//! is none now. Add a version of this protocol. Once every member has negotiated it, the leader
//! commits a configuration with a higher `log_version`. Until then the leader refuses the new kind,
//! and from then on nodes refuse older peers. Test that in `tests/upgrade.sh`, and delete the gate
//! one release later.

mod acceptor;
mod dialer;
mod directory;
pub(crate) mod first_start;
pub mod handshake;
mod incarnation;
pub mod introduction;
pub mod node_info;
mod peer;
pub(crate) mod redial;
pub(crate) mod refusals;
mod roster;
mod send_queue;
pub(crate) mod standing;
pub(crate) mod successors;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use std::{fmt, io};

use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::admission::PendingHandshakes;
use super::alarm::{AlarmKind, Problem};
use super::clock::ClusterClock;
use super::cluster_id;
use super::delay_line::{DelayLine, Receivers as _};
use super::faults::{Faults, Rules};
use super::net::{Listener, Net, cannot_listen};
use super::probes::{ClockReading, LinkMeasurements, Probe};
use super::tls::Tls;
use super::{Dropped, Link};
use crate::model::lineage::{Ancestry, Lineage};
use crate::model::provenance::Provenance;
use crate::model::sent::{SENT_RETENTION, SentMessage};
use crate::model::succession::Sighting;
use crate::model::{HaltReason, Message, Setting, message};
use crate::raft::{Conditions, Configuration, Envelope, Epoch, Incarnation, MessageKind, NodeId};
use crate::util::mutants::mutant;
use crate::util::random;
use crate::util::sync::lock;
use acceptor::Origin;
use handshake::{HandshakeError, MAGIC, Negotiated, PeerHello, PeerRefusal, VERSIONS};
use node_info::{MemberIds, NodeInfo};
use peer::{InboundRefusal, Peer, increment};
use roster::Roster;
use standing::{Standing, StandingReport};
use successors::SuccessorId;

pub use acceptor::HANDSHAKE_LIMITS;
pub use dialer::FRAME_BYTES_MAX;
#[cfg(test)]
pub(super) use dialer::{PeerFrame, Pong};
pub(crate) use directory::Directory;
pub(crate) use incarnation::PeerStoreRecord;
#[cfg(test)]
pub(super) use send_queue::QUEUE_BYTES_MAX;
pub(super) use send_queue::QUEUE_MESSAGES_MAX;

/// The capacity of the node's inbox, in messages.
const INBOX_CAPACITY: usize = 4_096;
/// The maximum number of alarms about connections from non-members. Without a limit, a client could
/// raise any number of alarms by making up node ids.
const NON_MEMBERS_MAX: usize = 4;
/// How long the alarm about a non-member's connection attempt lasts.
const NON_MEMBER_ALARM_TTL: Duration = Duration::from_secs(100);

/// What a node needs to communicate with its peers.
#[derive(Clone)]
pub struct TcpSpec {
    pub net: Arc<dyn Net>,
    /// The clock that times injected message delays.
    pub clock: ClusterClock,
    pub cluster: u128,
    pub node: NodeId,
    /// `host:port` to listen on; port 0 takes any free one.
    pub listen: String,
    /// The initial addresses of all members, including this node. A configuration in the log takes
    /// precedence.
    pub peers: BTreeMap<NodeId, String>,
    /// The member addresses that this node knew before it restarted. They have lower priority than
    /// addresses reported by peers.
    pub previous_addresses: BTreeMap<NodeId, String>,
    /// The addresses from `--join`. The node id behind each address is not known yet.
    pub seeds: Vec<String>,
    /// This node's control address. Peers replace a wildcard host, such as `0.0.0.0`, with this
    /// node's actual host.
    pub control: String,
    /// The random seed for injected faults and reconnection jitter.
    pub seed: u64,
    /// The initial fault rules.
    pub rules: Rules,
    /// The TLS configuration, or `None` for plain TCP.
    pub tls: Option<Arc<Tls>>,
    /// The durable record of the peers' store ids.
    pub peer_records: Arc<dyn KnownPeers>,
    /// Named settings that should be equal on all nodes. A peer that differs raises an alarm.
    pub settings: Vec<(String, String)>,
    /// This node's raft-tui version.
    pub release: String,
}

/// The recorded identity of a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownPeer {
    pub node: NodeId,
    /// The id of the peer's store.
    pub store: u128,
    /// The peer's control address.
    pub control: String,
    /// Identifies the newest run of the peer's process, if this node has seen any run.
    pub incarnation: Option<Incarnation>,
}

/// Durable storage for the identities of a node's peers.
pub trait KnownPeers: Send + Sync + 'static {
    /// Saves a peer's identity durably. Fails if the peer was saved earlier with a different store
    /// id. May block on disk.
    fn remember(&self, peer: &KnownPeer) -> Result<(), KnownPeerError>;

    /// Returns all recorded peers, ordered by id.
    fn list(&self) -> Vec<KnownPeer>;

    /// Returns the most recent starts of this node on its current data directory, oldest first.
    fn incarnations(&self) -> Vec<Incarnation>;

    /// Returns the text of a small file beside these records, or `None` if it does not exist.
    fn read_file(&self, name: &str) -> Option<String>;

    /// Durably replaces such a file, or removes it if `text` is `None`. May block on disk.
    fn write_file(&self, name: &str, text: Option<&str>) -> Result<(), KnownPeerError>;
}

/// A failure to record a peer's identity.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KnownPeerError {
    /// The peer was recorded earlier with a different store id.
    #[error("a different store is on record")]
    OtherStore {
        /// The store id on record.
        remembered: u128,
    },
    /// The record could not be written to disk.
    #[error("{0}")]
    NotSaved(String),
}

/// What a node tells its peers when it halts.
#[derive(Debug)]
pub(crate) struct Halt {
    pub message: String,
    pub cause: HaltReason,
    /// Whether `message` is the evidence of a safety violation. That of a panic is not.
    pub is_violation: bool,
}

/// Why a node cannot communicate with its peers.
#[derive(Debug, thiserror::Error)]
pub enum TcpError {
    /// The address cannot be listened on.
    #[error("{}", self.message())]
    Listen {
        address: String,
        /// The operating system's error.
        #[source]
        source: io::Error,
    },
    /// The control address does not fit into a handshake.
    #[error("{}", self.message())]
    Control { bytes: usize },
}

impl TcpError {
    pub(crate) fn message(&self) -> Message {
        match self {
            Self::Listen { address, source } => cannot_listen(address, source, Setting::Listen),
            Self::Control { bytes } => {
                message!["a control address of {bytes} bytes is too long; use a shorter name with ", Setting::Control]
            }
        }
    }
}

/// A snapshot of the connection state and counters of one peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerView {
    pub id: NodeId,
    /// The address at which the peer is dialed.
    pub address: String,
    /// The peer's control address, once known.
    pub control: Option<String>,
    /// Whether this node's connection to the peer is open.
    pub connected: bool,
    /// Whether the peer's connection to this node is open.
    pub inbound: bool,
    /// The error message of the last failed connection attempt.
    pub connect_error: Option<String>,
    /// Bytes sent to the peer.
    pub bytes_out: u64,
    /// Bytes received from the peer.
    pub bytes_in: u64,
    /// The number of messages received from the peer.
    pub received: u64,
    /// The number of messages queued for the peer.
    pub queued: usize,
    /// Counts of the messages dropped since this node started.
    pub dropped: Dropped,
}

/// The state of the port on which peers connect.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ListenerView {
    pub handshakes: usize,
    /// The number of handshakes that were evicted by newer connections.
    pub evicted: u64,
    /// The number of connections that sent invalid data or timed out in the handshake.
    pub malformed: u64,
}

/// The identity and inbox of the local node. They are replaced each time that the node restarts.
struct LocalNode {
    incarnation: Incarnation,
    store: u128,
    info: NodeInfo,
    inbox: mpsc::Sender<Envelope>,
    conditions: watch::Sender<Conditions>,
}

impl LocalNode {
    fn hello(&self, shared: &Shared, to: NodeId) -> PeerHello {
        let listens = shared.address.to_string();
        let mut info = self.info.with_membership(shared.roster.own_membership(&listens));
        info.listens = Some(listens);
        info.committed_members = lock(&shared.committed).as_ref().map(MemberIds::of);
        let standing = shared.standing.state().clone();
        info.predecessor = standing.ancestry.predecessor();
        let latest = standing.successors.outlived().iter().max_by_key(|id| id.created_at_us);
        info.outlived = latest.map(|id| id.cluster);
        match shared.halt.get() {
            Some(halt) if halt.is_violation => info.violation = Some(halt.message.clone()),
            Some(halt) => {
                info.halted = Some(halt.message.clone());
                info.halt_cause = Some(halt.cause);
            }
            None => {}
        }
        PeerHello {
            magic: MAGIC,
            versions: VERSIONS,
            cluster: shared.spec.cluster,
            from: shared.spec.node,
            to,
            store: self.store,
            epoch: self.incarnation.epoch,
            boot: self.incarnation.boot,
            control: shared.spec.control.clone(),
            nonce: random::id(),
            metadata: info.encode(),
        }
    }
}

struct Shared {
    spec: TcpSpec,
    listener: tokio::sync::Mutex<Box<dyn Listener>>,
    address: SocketAddr,
    roster: Arc<Roster>,
    delay_line: DelayLine<Arc<Roster>>,
    handshakes: Arc<PendingHandshakes>,
    standing: Arc<Standing>,
    /// The store ids of this node and of its recorded peers. Unlike the records, they can be read
    /// while the disk hangs.
    stores: Mutex<BTreeMap<NodeId, u128>>,
    /// The newest configuration that is known to be committed.
    committed: Mutex<Option<Configuration>>,
    /// Why this node has halted, and whether that was a safety violation.
    halt: OnceLock<Halt>,
    malformed: AtomicU64,
    /// The id and alarm text of recent connection attempts by non-members, and when the alarm ends. The oldest is first.
    non_members: Mutex<VecDeque<(NodeId, String, Instant)>>,
    /// The local node, or `None` while it is detached from the transport.
    local: Mutex<Option<Arc<LocalNode>>>,
    tasks: Mutex<JoinSet<()>>,
}

impl Shared {
    fn lineage(&self) -> Lineage {
        self.standing.state().lineage(self.spec.cluster)
    }

    /// Builds the metadata that this node sends in handshakes. `incarnations` lists the node's
    /// recent starts.
    fn node_info(&self, incarnations: &[Incarnation]) -> NodeInfo {
        NodeInfo::new(incarnations, self.spec.settings.clone(), self.spec.release.clone())
    }

    /// Whether `envelope` may be sent. It must be addressed to a known peer, and carry this node's
    /// id and current epoch.
    ///
    /// `sender` identifies the run of this node that produced the message. Nothing is sent once
    /// that run is detached from the transport, or while this node is [held](standing).
    fn may_send(&self, sender: Incarnation, envelope: &Envelope) -> bool {
        let is_attached = lock(&self.local).as_ref().is_some_and(|local| local.incarnation == sender);
        let Some(peer) = self.roster.get(envelope.to).filter(|_| is_attached) else { return false };
        let is_ours = (envelope.from, envelope.epoch) == (self.spec.node, sender.epoch);
        if !is_ours {
            increment(&peer.counts.unfit, 1);
        }
        is_ours && self.standing.may_send(&envelope.message)
    }

    /// Returns the peer that sent `hello`, which must already be verified. If the peer is unknown,
    /// adds it and starts dialing it.
    fn get_or_add_peer(self: &Arc<Self>, hello: &PeerHello, host: &str) -> Arc<Peer> {
        let (peer, is_new) = self.roster.get_or_add_guest(hello.from);
        if is_new {
            tracing::info!("accepted {} at {host}, which is not in this node's configuration yet", peer.id);
            self.spawn_dialer(&peer);
        }
        peer
    }

    /// Spawns the task that maintains the connection to a peer. Does nothing while no running node
    /// is attached to the transport.
    fn spawn_dialer(self: &Arc<Self>, peer: &Arc<Peer>) {
        if let Some(local) = &*lock(&self.local) {
            let dialer = dialer::run(Arc::clone(self), Arc::clone(local), Arc::clone(peer));
            peer.set_dialer(lock(&self.tasks).spawn(dialer));
        }
    }

    /// Checks the identity in `hello` against the one saved for `peer`, and updates the saved
    /// identity. The hello must already be authenticated. `host` is the host that it came from.
    async fn identify(self: &Arc<Self>, peer: &Peer, hello: &PeerHello, host: &str) -> Result<(), PeerRefusal> {
        let _guard = peer.identity_lock.lock().await;
        let address = listen_address(hello, host).unwrap_or_else(|| host.to_owned());
        let is_new = peer.compare(hello, &address)?;
        if is_new && peer.is_old_process_alive().await {
            return Err(peer.refuse_duplicate(hello, &address));
        }
        // A peer's control address does not change until the peer restarts. Reuse the known address
        // to avoid rewriting the record on disk.
        let previous = if is_new { None } else { peer.control() };
        let control = previous.unwrap_or_else(|| resolve_wildcard(&hello.control, host));
        // Save a peer's identity only if it is a cluster member. Otherwise a client could fill the
        // disk by making up node ids.
        if self.roster.is_member(peer.id) {
            let store = hello.store;
            let incarnation = Some(hello.incarnation());
            self.remember(KnownPeer { node: peer.id, store, control: control.clone(), incarnation }).await?;
        }
        if is_new {
            peer.record_restart(hello);
        }
        peer.set_control(control);
        peer.set_listen_address(address);
        let info = NodeInfo::decode(&hello.metadata);
        let claimed = info.membership.iter().map(|membership| &membership.address).chain(&info.listens);
        self.roster.record_announced(peer.id, claimed.map(|address| resolve_wildcard(address, host)).collect());
        peer.set_info(info);
        Ok(())
    }

    /// Records that a verified peer has refused this node.
    fn on_refused_by(&self, peer: NodeId, refusal: PeerRefusal) {
        let configuration = self.roster.configuration();
        self.standing.update(|state| state.refusals.refused(peer, refusal, &configuration));
    }

    /// Records that a peer has completed a handshake with this node.
    fn on_accepted_by(&self, negotiated: &Negotiated) {
        let hello = &negotiated.peer;
        let info = NodeInfo::decode(&hello.metadata);
        let configuration = self.roster.configuration();
        self.standing.update(|state| {
            state.refusals.accepted(hello.from, info.committed_members.as_ref(), &configuration);
            state.answered(hello.from);
            if !negotiated.has_standing_reports() {
                state.learn_from(StandingReport::of_hello(Ancestry::of(info.predecessor), info.outlived));
            }
        });
    }

    /// Records a probe from a peer, unless a local fault rule cuts the link.
    fn receive_probe(&self, peer: &Peer, probe: Probe) {
        let is_cut = self.delay_line.lock().rules().is_cut(peer.id, self.spec.node);
        if !is_cut {
            let now = ClockReading { now_us: self.spec.clock.now().as_micros(), unix_us: self.roster.unix_us() };
            peer.prober().receive(probe, now);
        }
    }

    /// Records a peer's identity, syncing it to disk if it has changed.
    async fn remember(&self, identity: KnownPeer) -> Result<(), PeerRefusal> {
        let known = Arc::clone(&self.spec.peer_records);
        let KnownPeer { node, store, .. } = identity;
        match tokio::task::spawn_blocking(move || known.remember(&identity)).await {
            Ok(Ok(())) => {
                lock(&self.stores).insert(node, store);
                Ok(())
            }
            Ok(Err(KnownPeerError::OtherStore { .. })) => mutant!("accept_wiped_node", Err(PeerRefusal::Store), Ok(())),
            Ok(Err(KnownPeerError::NotSaved(reason))) => {
                tracing::error!("cannot save the store id of {node}: {reason}");
                Err(PeerRefusal::NotRemembered)
            }
            Err(_) => Err(PeerRefusal::NotRemembered),
        }
    }

    /// Records why an incoming handshake failed. `claimed` is the node id that the dialer claimed.
    fn record_failed_handshake(&self, error: &HandshakeError, claimed: Option<NodeId>, origin: &Origin) {
        let remote = origin.from.to_string();
        if matches!(error, HandshakeError::Introduced) {
            return tracing::info!("sent the cluster id to a new node at {remote}");
        }
        if matches!(error, HandshakeError::RefusedHere(PeerRefusal::NotRecruiting)) {
            return tracing::debug!("withheld the cluster id from a new node at {remote}");
        }
        let (node, refused_here, refusal) = match (claimed, error) {
            // The dialing node meant to reach a different node. Raise no alarm here, because only
            // the dialing node knows which address is wrong.
            (_, HandshakeError::RefusedHere(PeerRefusal::WrongNode { .. })) => return,
            (Some(node), HandshakeError::OtherCluster(_)) => (node, true, &PeerRefusal::Cluster),
            (Some(node), HandshakeError::RefusedHere(refusal)) => (node, true, refusal),
            (Some(node), HandshakeError::RefusedThere(refusal)) => (node, false, refusal),
            _ => {
                increment(&self.malformed, 1);
                tracing::debug!("a connection from {remote}: {error}");
                return;
            }
        };
        let reason = match error {
            HandshakeError::OtherCluster(theirs) if self.lineage().succeeds(theirs) => {
                format!(
                    "{node} at {remote} belongs to another cluster, which this one has replaced from a backup or by a recovery: \
                     stop it, unless this one is a trial"
                )
            }
            HandshakeError::OtherCluster(theirs) => {
                let difference = cluster_id::difference(self.spec.cluster, theirs.cluster);
                format!("{node} at {remote} belongs to another cluster: {difference}; check --data-dir on both nodes")
            }
            _ if refused_here => refusal.explain_refused_peer(node, &remote),
            _ => refusal.explain_refused_by_peer(node, &remote),
        };
        tracing::debug!("{reason}");
        if let Some(peer) = self.roster.get(node) {
            if !refused_here && refusal.is_about_store() && !self.standing.state().refusals.excludes_node() {
                // The peer rejected this node's data directory, but the rejection could be a
                // replay. An older release proves that a rejection is fresh only on connections
                // that it accepts. So dial the peer to confirm the rejection.
                peer.dial_now.notify_one();
            }
            let address = origin.listens.as_ref().unwrap_or(&remote);
            peer.record_refusal(InboundRefusal {
                key: (origin.from.ip(), refused_here, std::mem::discriminant(refusal)),
                problem: refusal.problem(node, refused_here, reason),
                second_process: if refused_here { refusal.explain_second_process(node, address) } else { None },
            });
            return;
        }
        let is_stranger = matches!(refusal, PeerRefusal::Cluster);
        let reason = if node == self.spec.node && !is_stranger {
            format!("a node at {remote} claims to be {node}, which is this node: check --id there")
        } else {
            reason
        };
        let until = Instant::now() + if is_stranger { peer::STRANGER_ALARM_TTL } else { NON_MEMBER_ALARM_TTL };
        let mut non_members = lock(&self.non_members);
        non_members.retain(|(previous, ..)| *previous != node);
        non_members.push_back((node, reason, until));
        let excess = non_members.len().saturating_sub(NON_MEMBERS_MAX);
        non_members.drain(..excess);
    }
}

/// Returns the peer address of the process that sent `hello` from `host`, if it gives one.
fn listen_address(hello: &PeerHello, host: &str) -> Option<String> {
    let listens: SocketAddr = NodeInfo::decode(&hello.metadata).listens?.parse().ok()?;
    Some(resolve_wildcard(&listens.to_string(), host))
}

/// Makes a peer's announced address dialable, by replacing a wildcard with the peer's actual host.
fn resolve_wildcard(announced: &str, host: &str) -> String {
    match announced.parse::<SocketAddr>() {
        Ok(address) if address.ip().is_unspecified() => {
            let port = address.port();
            if host.contains(':') && !host.starts_with('[') {
                format!("[{host}]:{port}")
            } else {
                format!("{host}:{port}")
            }
        }
        Ok(_) | Err(_) => announced.to_owned(),
    }
}

/// Aborts all tasks when the last handle is dropped. [`Shared`] cannot do this, because the tasks
/// keep it alive.
struct AbortOnDrop(Arc<Shared>);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        lock(&self.0.tasks).abort_all();
    }
}

/// A handle to a node's peer connections. Clones share the connections, which close when the last
/// clone is dropped.
#[derive(Clone)]
pub struct Peers {
    shared: Arc<AbortOnDrop>,
}

impl fmt::Debug for Peers {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let node = self.shared().spec.node;
        f.debug_struct("Peers").field("node", &node).field("address", &self.address()).finish_non_exhaustive()
    }
}

/// Binds the peer port. No connections are accepted or dialed until [`Peers::attach`] is called.
pub async fn open(spec: TcpSpec) -> Result<Peers, TcpError> {
    if spec.control.len() > handshake::CONTROL_BYTES_MAX {
        return Err(TcpError::Control { bytes: spec.control.len() });
    }
    let listener = spec.net.listen(&spec.listen).await;
    let listener = listener.map_err(|source| TcpError::Listen { address: spec.listen.clone(), source })?;
    let address = listener.address();
    let roster = Arc::new(Roster::new(&spec));
    let faults = Faults::new(spec.seed, spec.rules.clone());
    let shared = Arc::new(Shared {
        listener: tokio::sync::Mutex::new(listener),
        delay_line: DelayLine::new(spec.clock.clone(), QUEUE_MESSAGES_MAX, faults, Arc::clone(&roster)),
        address,
        roster,
        handshakes: Arc::new(PendingHandshakes::new(HANDSHAKE_LIMITS)),
        standing: Arc::new(Standing::new(Arc::clone(&spec.peer_records))),
        stores: Mutex::new(spec.peer_records.list().iter().map(|peer| (peer.node, peer.store)).collect()),
        committed: Mutex::default(),
        halt: OnceLock::new(),
        malformed: AtomicU64::new(0),
        non_members: Mutex::default(),
        local: Mutex::default(),
        tasks: Mutex::new(JoinSet::new()),
        spec,
    });
    Ok(Peers { shared: Arc::new(AbortOnDrop(shared)) })
}

impl Peers {
    fn shared(&self) -> &Arc<Shared> {
        &self.shared.0
    }

    /// Returns the address that the peer port is bound to.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.shared().address
    }

    /// Updates the set of peers from the newest configuration in the node's log. Call this when the
    /// configuration changes, and about once a second so that removed members eventually expire.
    pub(crate) fn apply_configuration(&self, configuration: &Configuration) {
        let shared = self.shared();
        let roster::Changes { added, removed, promoted } = shared.roster.apply_configuration(configuration);
        for peer in &added {
            shared.spawn_dialer(peer);
        }
        for peer in &removed {
            peer.close();
        }
        for record in promoted.iter().filter_map(|peer| peer.to_record()) {
            let shared = Arc::clone(shared);
            // Ignore the result of saving the record. If the store id conflicts with the saved one,
            // the peer is refused at its next handshake anyway.
            tokio::spawn(async move { shared.remember(record).await });
        }
    }

    /// Sets the committed membership that this node reports in handshakes.
    pub(crate) fn set_committed(&self, configuration: &Configuration) {
        *lock(&self.shared().committed) = Some(configuration.clone());
    }

    /// Returns the known addresses of the other members.
    pub(crate) fn addresses(&self) -> BTreeMap<NodeId, String> {
        let roster = &self.shared().roster;
        roster.addresses().into_iter().filter(|(id, _)| roster.is_member(*id)).collect()
    }

    /// Returns the address at which a peer is dialed, if known.
    pub(crate) fn address_of(&self, peer: NodeId) -> Option<String> {
        self.shared().roster.get(peer).map(|peer| peer.address()).filter(|address| !address.is_empty())
    }

    /// Returns whether a connection to or from a peer is open.
    pub(crate) fn is_connected(&self, peer: NodeId) -> bool {
        self.shared().roster.get(peer).is_some_and(|peer| peer.is_connected())
    }

    /// Connects the node to the network after a start or restart, closing any earlier connections.
    /// `epoch` (the start count) must be higher than before, or peers would see two processes with
    /// one identity. Must be called within a tokio runtime.
    pub fn attach(&self, epoch: Epoch, store: u128) -> Link {
        self.detach();
        let shared = self.shared();
        lock(&shared.stores).insert(shared.spec.node, store);
        let (inbox, incoming) = mpsc::channel(INBOX_CAPACITY);
        // Each start of the node is identified by a random boot id. Generate one, unless the store
        // has already recorded one for this `epoch`.
        let mut incarnations = shared.spec.peer_records.incarnations();
        if incarnations.last().is_none_or(|last| last.epoch != epoch) {
            incarnations.push(Incarnation { epoch, boot: random::id() });
        }
        let incarnation = incarnations[incarnations.len() - 1];
        let info = shared.node_info(&incarnations);
        let conditions = watch::Sender::default();
        let local = Arc::new(LocalNode { incarnation, store, info, inbox, conditions: conditions.clone() });
        let others = shared.roster.configuration().members().into_iter().filter(|id| *id != shared.spec.node);
        let mut tasks = lock(&shared.tasks);
        tasks.spawn(shared.standing.begin(others.collect()));
        tasks.spawn({
            let shared = Arc::clone(shared);
            async move { shared.delay_line.run().await }
        });
        tasks.spawn(acceptor::run(Arc::clone(shared), Arc::clone(&local)));
        drop(tasks);
        *lock(&shared.local) = Some(local);
        for peer in shared.roster.all() {
            shared.spawn_dialer(&peer);
        }
        let is_excluded = Arc::clone(&shared.standing.is_held);
        let shared = Arc::downgrade(shared);
        let outgoing = Box::new(move |envelope| {
            if let Some(shared) = shared.upgrade().filter(|shared| shared.may_send(incarnation, &envelope)) {
                shared.delay_line.send(envelope);
            }
        });
        Link { outgoing, incoming, is_excluded, conditions }
    }

    /// Tells the peers why this node halted. Each peer raises an alarm until this node reconnects.
    pub(crate) async fn announce_halt(&self, halt: Halt) {
        let shared = self.shared();
        shared.halt.get_or_init(|| halt);
        let Some(local) = lock(&shared.local).clone() else { return };
        let peers = shared.roster.all();
        futures_util::future::join_all(peers.iter().map(|peer| dialer::repeat_handshake(shared, &local, peer))).await;
    }

    /// Returns why this node neither votes nor serves, if it is [held](standing).
    pub(crate) fn exclusion(&self) -> Option<Problem> {
        let shared = self.shared();
        if !shared.standing.is_held.load(Relaxed) {
            return None;
        }
        let connected: Vec<_> =
            shared.roster.all().iter().filter(|peer| peer.is_connected()).map(|peer| peer.id).collect();
        shared.standing.state().problem(&connected)
    }

    /// Returns what tells this node's cluster from others.
    pub(crate) fn provenance(&self) -> Provenance {
        let shared = self.shared();
        let state = shared.standing.state().clone();
        let stores = if state.has_doubtful_store() { BTreeMap::new() } else { lock(&shared.stores).clone() };
        Provenance { stores, is_superseded: state.is_superseded(), ancestry: state.ancestry, succession: None }
    }

    /// Returns the successor to which this node has given way.
    pub(crate) fn superseded_by(&self) -> Option<Sighting> {
        self.shared().standing.state().superseded_by()
    }

    /// Waits until the cluster has to prove that it runs beside some successors, and returns them.
    pub(crate) async fn unproven_successors(&self) -> BTreeSet<SuccessorId> {
        self.shared().standing.unproven().await
    }

    /// Records that a majority has answered heartbeats since [`Self::unproven_successors`] returned these.
    pub(crate) fn outlive(&self, successors: BTreeSet<SuccessorId>) {
        self.shared().standing.update(|state| state.successors.outlive(successors));
    }

    /// Closes all connections. Messages in flight are lost.
    pub(crate) fn detach(&self) {
        let shared = self.shared();
        *lock(&shared.local) = None;
        *lock(&shared.tasks) = JoinSet::new();
        shared.delay_line.lock().discard(|_| true);
        for peer in shared.roster.all() {
            peer.clear();
        }
    }

    /// Returns the current fault rules.
    pub(crate) fn rules(&self) -> Rules {
        self.shared().delay_line.lock().rules().clone()
    }

    /// Replaces the fault rules, for messages that are sent or received from now on.
    pub(crate) fn set_rules(&self, rules: Rules) {
        self.shared().delay_line.lock().set_rules(rules);
    }

    /// Returns the newest message of each kind on each link, if the clock is slow enough to see them.
    pub(crate) fn sent(&self) -> Vec<SentMessage> {
        let shared = self.shared();
        let clock = &shared.spec.clock;
        let (cluster, real) = clock.pace();
        if cluster >= real && !clock.is_stopped() {
            return Vec::new();
        }
        let since = clock.now().saturating_sub(SENT_RETENTION);
        shared.delay_line.lock().sent_by(shared.spec.node, since).collect()
    }

    /// Returns and resets the counts of messages dropped by local fault rules, by sender, receiver
    /// and kind.
    pub(crate) fn take_drops(&self) -> Vec<(NodeId, NodeId, MessageKind, u64)> {
        self.shared().delay_line.lock().take_drops()
    }

    /// Returns the link measurements for each peer.
    pub(crate) fn link_measurements(&self) -> Vec<LinkMeasurements> {
        let now_us = self.shared().spec.clock.now().as_micros();
        let peers = self.shared().roster.all();
        peers.iter().filter_map(|peer| peer.prober().measurements(peer.id, now_us)).collect()
    }

    /// Returns for each peer how many round trips were late.
    pub(crate) fn late_round_trips(&self) -> BTreeMap<NodeId, u64> {
        self.shared().roster.all().iter().map(|peer| (peer.id, peer.prober().late_round_trips())).collect()
    }

    /// Returns the state of all peers, ordered by id.
    #[must_use]
    pub fn view(&self) -> Vec<PeerView> {
        let shared = self.shared();
        let mut views: BTreeMap<_, _> = shared.roster.all().iter().map(|peer| (peer.id, peer.view())).collect();
        for (from, to, counts) in shared.delay_line.lock().totals() {
            let peer = if from == shared.spec.node { to } else { from };
            if let Some(view) = views.get_mut(&peer) {
                view.dropped.by_rule += counts.dropped_by_rule;
                view.dropped.by_queue += counts.dropped_by_queue;
            }
        }
        views.into_values().collect()
    }

    /// Returns the counters of the peer port.
    #[must_use]
    pub fn listener(&self) -> ListenerView {
        let shared = self.shared();
        ListenerView {
            handshakes: shared.handshakes.count(),
            evicted: shared.handshakes.evicted(),
            malformed: shared.malformed.load(Relaxed),
        }
    }

    /// Whether all peers that have completed a handshake use the same settings as this node.
    pub(crate) fn settings_agree(&self) -> bool {
        let shared = self.shared();
        shared.roster.all().iter().all(|peer| peer.has_settings(&shared.spec.settings))
    }

    /// The texts of [`Self::problems`].
    #[must_use]
    pub fn alarms(&self) -> Vec<String> {
        self.problems().into_iter().map(|problem| problem.text.into()).collect()
    }

    /// Returns all current alarms about peer connections, sorted and deduplicated.
    pub(crate) fn problems(&self) -> Vec<Problem> {
        let shared = self.shared();
        let ours = shared.node_info(&[]);
        // Removed members stay in the peer list for a while, but must not raise alarms.
        let is_current = |peer: &&Arc<Peer>| !shared.roster.has_removed(peer.id);
        let mut alarms: Vec<_> =
            shared.roster.all().iter().filter(is_current).flat_map(|peer| peer.problems(&ours)).collect();
        let non_members = lock(&shared.non_members);
        let recent = non_members.iter().filter(|(.., until)| Instant::now() < *until);
        // The node id in a refused connection may be forged. So attribute these alarms to this
        // node, not to the claimed id.
        alarms.extend(recent.map(|(_, reason, _)| Problem::local(AlarmKind::Access, reason.clone())));
        drop(non_members);
        // Those alarms would look for the mistake in the successor.
        if shared.standing.state().is_superseded() {
            alarms.retain(|alarm| alarm.kind != AlarmKind::Identity);
        }
        alarms.extend(self.exclusion());
        alarms.sort_by(|one, other| one.text.cmp(&other.text));
        alarms.dedup_by(|one, other| one.text == other.text);
        alarms
    }
}
