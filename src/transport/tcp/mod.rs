//! Messages between node processes, over TCP or any other [`Net`].
//!
//! | file | what |
//! | --- | --- |
//! | `handshake.rs` | how two nodes verify each other, and why one refuses the other |
//! | `introduction.rs` | how a new node learns to which cluster it belongs |
//! | `about.rs` | what a node tells of itself besides who it is |
//! | `incarnation.rs` | which store of a peer, and which start of it, is the right one |
//! | `first_start.rs` | whether a node with an empty data directory may found the cluster |
//! | `refusals.rs`, `exclusion.rs` | what a node does when a peer refuses its store |
//! | `roster.rs`, `directory.rs`, `route.rs` | who the peers are, and where they are reached |
//! | `peer.rs` | what is kept of one peer: queue, connections that count, errors, counters |
//! | `dialer.rs` | this node's connection to a peer, for what it sends |
//! | `acceptor.rs` | the peers' connections to this node, for what they send |
//!
//! Each direction has a connection of its own, dialed by the sender. What a node sends goes through the same delay line
//! as in one process, then into the queue of its peer. A message that was received over a link that is cut here is
//! dropped too, so that a cut holds when only one of the two nodes knows of it.
//!
//! Kept true: nothing here blocks the node; no message is taken from a node that has not completed a handshake.
//! Not here: bytes (`frame.rs`), certificates (`tls.rs`), the file that remembers peers (`storage/known.rs`).

pub mod about;
mod acceptor;
mod dialer;
mod directory;
mod exclusion;
pub(crate) mod first_start;
pub mod handshake;
mod incarnation;
pub mod introduction;
mod peer;
pub(crate) mod refusals;
mod roster;
mod route;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicU16, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;
use std::{fmt, io};

use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::admission::PendingHandshakes;
use super::alarm::{AlarmKind, Problem};
use super::clock::ClusterClock;
use super::delay_line::{DelayLine, Receivers as _};
use super::faults::{Faults, Rules};
use super::net::{Listener, Net, instead_of};
use super::probes::{ClockReading, Probe, Probed};
use super::tls::Tls;
use super::{Dropped, Link, cluster_id};
use crate::raft::{Configuration, Envelope, Epoch, Incarnation, MessageKind, NodeId, VERSION};
use crate::util::mutants::mutant;
use crate::util::random;
use crate::util::sync::lock;
use about::{About, MemberIds};
use exclusion::Exclusion;
use handshake::{HandshakeError, MAGIC, PeerHello, PeerRefusal, VERSIONS};
use peer::{Peer, count};
use roster::Roster;

pub use acceptor::HANDSHAKE_LIMITS;
pub use dialer::{FRAME_BYTES_MAX, PeerFrame, Pong};
pub(crate) use directory::Directory;
pub use incarnation::MetStore;
pub use peer::{QUEUE_BYTES_MAX, QUEUE_MESSAGES_MAX};

/// Messages that may wait for the node.
const LINK_CAPACITY: usize = 4_096;
/// Alarms about nodes that are not members: anybody can make up ids.
const NON_MEMBERS_MAX: usize = 4;
/// How long the attempt of a node that is not a member stays an alarm.
const NON_MEMBER_FOR: Duration = Duration::from_secs(100);

/// What a node needs to communicate with its peers.
#[derive(Clone)]
pub struct TcpSpec {
    pub net: Arc<dyn Net>,
    /// The clock that delays are measured by.
    pub clock: ClusterClock,
    /// Id of the cluster.
    pub cluster: u128,
    pub node: NodeId,
    /// `host:port` to listen on; port 0 takes any free one.
    pub listen: String,
    /// Where members are reached until a configuration in the log says it, this node too.
    pub peers: BTreeMap<NodeId, String>,
    /// Where members were reached before this start; what peers say counts more.
    pub heard: BTreeMap<NodeId, String>,
    /// Addresses of members whose ids are not known.
    pub seeds: Vec<String>,
    /// Where this node's consoles connect. Peers replace a wildcard address by the one that they see.
    pub control: String,
    /// Seed of the faults and of the pauses between attempts to connect.
    pub seed: u64,
    /// Faults in force at the start.
    pub rules: Rules,
    /// Encryption and certificates; `None`: plain TCP.
    pub tls: Option<Arc<Tls>>,
    /// Remembers the stores of peers.
    pub known: Arc<dyn KnownPeers>,
    /// Settings that should be the same on all nodes, by name: peers with others are named in an alarm.
    pub settings: Vec<(String, String)>,
    /// Version of the program.
    pub program: String,
    /// The newest version of the wire that it uses.
    pub version: u16,
}

/// A peer whose store is remembered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownPeer {
    pub node: NodeId,
    /// Id of its store.
    pub store: u128,
    /// Where its consoles connect.
    pub control: String,
    /// Its newest start that was met, if that is known.
    pub incarnation: Option<Incarnation>,
}

/// The stores of a node's peers, remembered across restarts.
pub trait KnownPeers: Send + Sync + 'static {
    /// Remembers a peer durably, unless another store is remembered under its id. May block on a disk.
    fn remember(&self, peer: &KnownPeer) -> Result<(), KnownPeerError>;

    /// All that are remembered, by id.
    fn list(&self) -> Vec<KnownPeer>;

    /// The last starts of this node's own store, oldest first.
    fn incarnations(&self) -> Vec<Incarnation>;

    /// The peers that refused this node's store, as they were stored last.
    fn refused_by(&self) -> BTreeSet<NodeId> {
        BTreeSet::new()
    }

    /// Stores them durably. May block on a disk.
    fn store_refused_by(&self, _peers: &BTreeSet<NodeId>) -> Result<(), KnownPeerError> {
        Ok(())
    }
}

/// Why a peer is not accepted as the one that is remembered.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KnownPeerError {
    /// Its store is not the one that is remembered.
    #[error("a different store is on record")]
    OtherStore {
        /// Id of the store that is remembered.
        remembered: u128,
    },
    /// The store could not be saved.
    #[error("{0}")]
    NotSaved(String),
}

/// Why a node cannot communicate with its peers.
#[derive(Debug, thiserror::Error)]
pub enum TcpError {
    /// The address cannot be listened on.
    #[error("listening on {address}: {source}; {} with --listen", instead_of(.source))]
    Listen {
        address: String,
        /// The operating system's error.
        #[source]
        source: io::Error,
    },
    /// The control address does not fit into a handshake.
    #[error("a control address of {bytes} bytes is too long; use a shorter name with --control")]
    Control { bytes: usize },
}

/// A peer as the transport sees it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PeerView {
    pub id: NodeId,
    /// Where it is dialed.
    pub address: String,
    /// Where its consoles connect, once it is known.
    pub control: Option<String>,
    /// Whether this node's connection to it is open.
    pub connected: bool,
    /// Whether its connection to this node is open.
    pub inbound: bool,
    /// Why the last attempt to connect failed, in words.
    pub connect_error: Option<String>,
    /// Bytes sent to it.
    pub bytes_out: u64,
    /// Bytes received from it.
    pub bytes_in: u64,
    /// Messages of it that this node has got.
    pub received: u64,
    /// Messages that wait for the connection.
    pub queued: usize,
    /// Messages that did not arrive, since the start.
    pub dropped: Dropped,
}

/// The state of the port on which peers connect.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ListenerView {
    pub handshakes: usize,
    /// Connections that were closed during their handshake because too many others came.
    pub turned_away: u64,
    /// Connections on which something was received that no node sends.
    pub malformed: u64,
}

/// The incarnation of this node that is attached.
struct Local {
    incarnation: Incarnation,
    store: u128,
    about: About,
    inbox: mpsc::Sender<Envelope>,
}

impl Local {
    fn hello(&self, shared: &Shared, to: NodeId) -> PeerHello {
        let listens = shared.address.to_string();
        let mut about = self.about.with(shared.roster.claim(&listens));
        about.listens = Some(listens);
        about.committed_members = lock(&shared.committed).as_ref().map(MemberIds::of);
        if let Some((why, is_violation)) = shared.halt.get() {
            *(if *is_violation { &mut about.violation } else { &mut about.halted }) = Some(why.clone());
        }
        PeerHello {
            magic: MAGIC,
            versions: (shared.oldest_version.load(Relaxed), shared.spec.version),
            cluster: shared.spec.cluster,
            from: shared.spec.node,
            to,
            store: self.store,
            epoch: self.incarnation.epoch,
            boot: self.incarnation.boot,
            control: shared.spec.control.clone(),
            nonce: random::id(),
            more: about.encode(),
        }
    }
}

struct Shared {
    spec: TcpSpec,
    listener: tokio::sync::Mutex<Box<dyn Listener>>,
    address: SocketAddr,
    roster: Arc<Roster>,
    line: DelayLine<Arc<Roster>>,
    handshakes: Arc<PendingHandshakes>,
    exclusion: Exclusion,
    /// The newest configuration that is known to be committed.
    committed: Mutex<Option<Configuration>>,
    /// Why this node has halted, and whether that was a safety violation.
    halt: OnceLock<(String, bool)>,
    malformed: AtomicU64,
    /// The oldest version of the wire that can say all that this node has in its log.
    oldest_version: AtomicU16,
    /// The nodes that are not members and tried to connect last: id, alarm, time of the attempt; newest last.
    non_members: Mutex<VecDeque<(NodeId, String, Instant)>>,
    /// The incarnation of this node that is attached.
    local: Mutex<Option<Arc<Local>>>,
    tasks: Mutex<JoinSet<()>>,
}

impl Shared {
    /// What this node tells of itself, with the starts of its store.
    fn about(&self, incarnations: &[Incarnation]) -> About {
        About::new(incarnations, self.spec.settings.clone(), self.spec.program.clone())
    }

    /// Whether an incarnation of this node may send this: while it is attached, to a peer, in its own name and epoch.
    fn may_send(&self, sender: Incarnation, envelope: &Envelope) -> bool {
        let is_attached = lock(&self.local).as_ref().is_some_and(|local| local.incarnation == sender);
        let Some(peer) = self.roster.get(envelope.to).filter(|_| is_attached) else { return false };
        let is_ours = (envelope.from, envelope.epoch) == (self.spec.node, sender.epoch);
        if !is_ours {
            count(&peer.counts.unfit, 1);
        }
        is_ours && !self.exclusion.is_on()
    }

    /// The peer that has proved to be there with this hello, at `host`. One that is new here is dialed from now on.
    fn meet(self: &Arc<Self>, hello: &PeerHello, host: &str) -> Arc<Peer> {
        let (peer, is_new) = self.roster.meet(hello.from);
        if is_new {
            tracing::info!("accepted {} at {host}, which is not in this node's configuration yet", peer.id);
            self.dial(&peer);
        }
        peer
    }

    /// Keeps a connection to a peer, if this node is attached.
    fn dial(self: &Arc<Self>, peer: &Arc<Peer>) {
        if let Some(local) = &*lock(&self.local) {
            let dialer = dialer::run(Arc::clone(self), Arc::clone(local), Arc::clone(peer));
            peer.set_dialer(lock(&self.tasks).spawn(dialer));
        }
    }

    /// Decides whether `peer`, which has proved to be at `host` now, is the one that is known.
    async fn identify(self: &Arc<Self>, peer: &Peer, hello: &PeerHello, host: &str) -> Result<(), PeerRefusal> {
        let _alone = peer.identifying.lock().await;
        let is_new = peer.compare(hello)?;
        if is_new && peer.is_still_there().await {
            return Err(peer.refuse_both(hello));
        }
        // The same start has the same address, whichever of the two nodes dialled: what is known is not written again.
        let known = if is_new { None } else { peer.control() };
        let control = known.unwrap_or_else(|| reachable(&hello.control, host));
        // A guest is forgotten again: nobody can fill the disk with names.
        if self.roster.is_member(peer.id) {
            let (store, incarnation) = (hello.store, Some(hello.incarnation()));
            self.remember(KnownPeer { node: peer.id, store, control: control.clone(), incarnation }).await?;
        }
        if is_new {
            peer.replace(hello);
        }
        peer.set_control(control);
        let about = About::decode(&hello.more);
        let claimed = about.membership.iter().map(|own| &own.address).chain(&about.listens);
        self.roster.hear_claim(peer.id, claimed.map(|address| reachable(address, host)).collect());
        peer.set_about(about);
        Ok(())
    }

    /// Records that a verified peer has refused this node.
    async fn refused_by(&self, peer: NodeId, refusal: PeerRefusal) {
        let own = self.roster.configuration();
        self.exclusion.update(|refusals| refusals.refused(peer, refusal, &own)).await;
    }

    /// Records that a peer has completed a handshake with this node.
    async fn accepted_by(&self, hello: &PeerHello) {
        let (committed, own) = (About::decode(&hello.more).committed_members, self.roster.configuration());
        self.exclusion.update(|refusals| refusals.accepted(hello.from, committed.as_ref(), &own)).await;
    }

    /// A probe has come, unless the link is cut here.
    fn hear_probe(&self, peer: &Peer, probe: Probe) {
        let is_cut = self.line.lock().rules().is_cut(peer.id, self.spec.node);
        if !is_cut {
            let now = ClockReading { now_us: self.spec.clock.now_us(), clock_us: self.roster.clock_us() };
            peer.prober().receive(probe, now);
        }
    }

    /// What is new is written to disk and synced.
    async fn remember(&self, met: KnownPeer) -> Result<(), PeerRefusal> {
        let (known, node) = (Arc::clone(&self.spec.known), met.node);
        match tokio::task::spawn_blocking(move || known.remember(&met)).await {
            Ok(Ok(())) => Ok(()),
            Ok(Err(KnownPeerError::OtherStore { .. })) => mutant!("accept_wiped_node", Err(PeerRefusal::Store), Ok(())),
            Ok(Err(KnownPeerError::NotSaved(why))) => {
                tracing::error!("cannot save the store id of {node}: {why}");
                Err(PeerRefusal::NotRemembered)
            }
            Err(_) => Err(PeerRefusal::NotRemembered),
        }
    }

    /// Remembers why the handshake of a connection from `from` failed; `claimed` is the node that it claimed to be.
    fn note_failed_handshake(&self, error: &HandshakeError, claimed: Option<NodeId>, from: SocketAddr) {
        let place = from.to_string();
        if matches!(error, HandshakeError::Introduced) {
            return tracing::info!("sent the cluster id to a new node at {place}");
        }
        let (node, refused_here, refusal) = match (claimed, error) {
            // The dialer raises this alarm: only it knows which address it has for which node.
            (_, HandshakeError::RefusedHere(PeerRefusal::WrongNode { .. })) => return,
            (Some(node), HandshakeError::OtherCluster(_)) => (node, true, &PeerRefusal::Cluster),
            (Some(node), HandshakeError::RefusedHere(refusal)) => (node, true, refusal),
            (Some(node), HandshakeError::RefusedThere(refusal)) => (node, false, refusal),
            _ => {
                count(&self.malformed, 1);
                tracing::debug!("a connection from {place}: {error}");
                return;
            }
        };
        let why = match error {
            HandshakeError::OtherCluster(theirs) => {
                let difference = cluster_id::difference(self.spec.cluster, *theirs);
                format!("{node} at {place} belongs to another cluster: {difference}; check --data-dir on both nodes")
            }
            _ if refused_here => refusal.of_peer(node, &place),
            _ => refusal.of_this_node(node, &place),
        };
        tracing::debug!("{why}");
        if let Some(peer) = self.roster.get(node) {
            if !refused_here && refusal.is_about_store() && !self.exclusion.is_on() {
                // Earlier releases do not prove a refusal unless this node dials them.
                peer.dial_now.notify_one();
            }
            peer.note_refused(
                (from.ip(), refused_here, std::mem::discriminant(refusal)),
                refusal.problem(node, refused_here, why),
            );
            return;
        }
        let why = if node == self.spec.node {
            format!("a node at {place} claims to be {node}, which is this node: check --id there")
        } else {
            why
        };
        let mut non_members = lock(&self.non_members);
        non_members.retain(|(former, ..)| *former != node);
        non_members.push_back((node, why, Instant::now()));
        let too_many = non_members.len().saturating_sub(NON_MEMBERS_MAX);
        non_members.drain(..too_many);
    }
}

/// An address that a peer has told, as seen from here: a wildcard is replaced by the host that the peer connected from.
fn reachable(told: &str, host: &str) -> String {
    match told.parse::<SocketAddr>() {
        Ok(address) if address.ip().is_unspecified() => {
            let port = address.port();
            if host.contains(':') && !host.starts_with('[') {
                format!("[{host}]:{port}")
            } else {
                format!("{host}:{port}")
            }
        }
        Ok(_) | Err(_) => told.to_owned(),
    }
}

/// Ends all tasks when the last handle is dropped; the tasks themselves hold [`Shared`].
struct AbortOnDrop(Arc<Shared>);

impl Drop for AbortOnDrop {
    fn drop(&mut self) {
        lock(&self.0.tasks).abort_all();
    }
}

/// A handle to a node's connections with its peers; clones are handles to the same. They end with the last of them.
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

/// Starts to listen. Connections are accepted and made once the node is attached ([`Peers::attach`]).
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
        line: DelayLine::new(spec.clock.clone(), QUEUE_MESSAGES_MAX, faults, Arc::clone(&roster)),
        address,
        roster,
        handshakes: Arc::new(PendingHandshakes::new(HANDSHAKE_LIMITS)),
        exclusion: Exclusion::new(Arc::clone(&spec.known)),
        committed: Mutex::default(),
        halt: OnceLock::new(),
        malformed: AtomicU64::new(0),
        oldest_version: AtomicU16::new(VERSIONS.0),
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

    /// The address it listens on.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.shared().address
    }

    /// Makes those peers who are members by the newest configuration in the node's log. To be called when that changes, and
    /// every second or so: who was removed is forgotten after a while.
    pub fn follow(&self, configuration: &Configuration) {
        let shared = self.shared();
        self.need(configuration.version());
        let roster::Changes { added, removed, settled } = shared.roster.follow(configuration);
        for peer in &added {
            shared.dial(peer);
        }
        for peer in &removed {
            peer.leave();
        }
        for known in settled.iter().filter_map(|peer| peer.known()) {
            let shared = Arc::clone(shared);
            // One that has another store than is remembered is refused at its next handshake.
            tokio::spawn(async move { shared.remember(known).await });
        }
    }

    /// Sets the committed membership that this node reports in handshakes.
    pub(crate) fn set_committed(&self, configuration: &Configuration) {
        *lock(&self.shared().committed) = Some(configuration.clone());
    }

    /// It takes this version to read the node's log and state: peers that speak only older ones are refused from now on.
    pub fn need(&self, version: u16) {
        self.shared().oldest_version.fetch_max(version, Relaxed);
    }

    /// Where the other members are reached, as far as it is known.
    #[must_use]
    pub fn addresses(&self) -> BTreeMap<NodeId, String> {
        let roster = &self.shared().roster;
        roster.addresses().into_iter().filter(|(id, _)| roster.is_member(*id)).collect()
    }

    /// Where a peer is dialed.
    #[must_use]
    pub fn address_of(&self, peer: NodeId) -> Option<String> {
        self.shared().roster.get(peer).map(|peer| peer.address()).filter(|address| !address.is_empty())
    }

    /// Which version of the log each member reads that is connected.
    #[must_use]
    pub fn versions(&self) -> BTreeMap<NodeId, u16> {
        let peers = self.shared().roster.all();
        peers
            .iter()
            .filter(|peer| peer.is_connected())
            .filter_map(|peer| Some((peer.id, peer.version()?.min(VERSION))))
            .collect()
    }

    /// Connects a new incarnation of this node, with its store. A former one is detached first, and must have had a lower
    /// epoch: peers take two incarnations of one epoch for two processes. Must be called within a tokio runtime.
    pub fn attach(&self, epoch: Epoch, store: u128) -> Link {
        self.detach();
        let shared = self.shared();
        let (inbox, incoming) = mpsc::channel(LINK_CAPACITY);
        // Without a store that remembers its starts, this one is told apart from others all the same.
        let mut incarnations = shared.spec.known.incarnations();
        if incarnations.last().is_none_or(|last| last.epoch != epoch) {
            incarnations.push(Incarnation { epoch, boot: random::id() });
        }
        let incarnation = incarnations[incarnations.len() - 1];
        let about = shared.about(&incarnations);
        let local = Arc::new(Local { incarnation, store, about, inbox });
        let mut tasks = lock(&shared.tasks);
        tasks.spawn({
            let shared = Arc::clone(shared);
            async move { shared.line.run().await }
        });
        tasks.spawn(acceptor::run(Arc::clone(shared), Arc::clone(&local)));
        drop(tasks);
        *lock(&shared.local) = Some(local);
        for peer in shared.roster.all() {
            shared.dial(&peer);
        }
        let (is_excluded, shared) = (Arc::clone(&shared.exclusion.flag), Arc::downgrade(shared));
        let outgoing = Box::new(move |envelope| {
            if let Some(shared) = shared.upgrade().filter(|shared| shared.may_send(incarnation, &envelope)) {
                shared.line.send(envelope);
            }
        });
        Link { outgoing, incoming, is_excluded }
    }

    /// Gives the peers the reason why this node has halted. They raise an alarm until it connects again.
    pub async fn announce_halt(&self, why: &str, is_violation: bool) {
        let shared = self.shared();
        shared.halt.get_or_init(|| (why.to_owned(), is_violation));
        let Some(local) = lock(&shared.local).clone() else { return };
        let peers = shared.roster.all();
        futures_util::future::join_all(peers.iter().map(|peer| dialer::greet_again(shared, &local, peer))).await;
    }

    /// Why this node takes no part in its cluster, if a peer refuses its store.
    #[must_use]
    pub fn exclusion(&self) -> Option<String> {
        self.shared().exclusion.alarm()
    }

    /// Closes all connections; messages under way are lost.
    pub fn detach(&self) {
        let shared = self.shared();
        *lock(&shared.local) = None;
        *lock(&shared.tasks) = JoinSet::new();
        shared.line.lock().discard(|_| true);
        for peer in shared.roster.all() {
            peer.clear();
        }
    }

    /// The fault rules in force.
    #[must_use]
    pub fn rules(&self) -> Rules {
        self.shared().line.lock().rules().clone()
    }

    /// Replaces the fault rules, for messages that are sent or received from now on.
    pub fn set_rules(&self, rules: Rules) {
        self.shared().line.lock().set_rules(rules);
    }

    /// Messages dropped by a rule here since this was called last, by sender, receiver and kind.
    #[must_use]
    pub fn take_drops(&self) -> Vec<(NodeId, NodeId, MessageKind, u64)> {
        self.shared().line.lock().take_drops()
    }

    /// What was measured of the links between this node and each peer that reads probes.
    #[must_use]
    pub fn probed(&self) -> Vec<Probed> {
        let now_us = self.shared().spec.clock.now_us();
        let peers = self.shared().roster.all();
        let probed = peers.iter().filter(|peer| peer.reads_probes());
        probed.filter_map(|peer| peer.prober().view(peer.id, now_us)).collect()
    }

    /// All peers, by id.
    #[must_use]
    pub fn view(&self) -> Vec<PeerView> {
        let shared = self.shared();
        let mut views: BTreeMap<_, _> = shared.roster.all().iter().map(|peer| (peer.id, peer.view())).collect();
        for (from, to, counts) in shared.line.lock().totals() {
            let peer = if from == shared.spec.node { to } else { from };
            if let Some(view) = views.get_mut(&peer) {
                view.dropped.by_rule += counts.dropped_by_rule;
                view.dropped.by_queue += counts.dropped_by_queue;
            }
        }
        views.into_values().collect()
    }

    /// The port on which peers connect.
    #[must_use]
    pub fn listener(&self) -> ListenerView {
        let shared = self.shared();
        ListenerView {
            handshakes: shared.handshakes.count(),
            turned_away: shared.handshakes.evicted(),
            malformed: shared.malformed.load(Relaxed),
        }
    }

    /// Whether all peers that were heard run with the settings of this node.
    #[must_use]
    pub fn settings_agree(&self) -> bool {
        let shared = self.shared();
        shared.roster.all().iter().all(|peer| peer.has_settings(&shared.spec.settings))
    }

    /// The texts of [`Self::problems`].
    #[must_use]
    pub fn alarms(&self) -> Vec<String> {
        self.problems().into_iter().map(|problem| problem.text).collect()
    }

    /// What is wrong with peers now.
    #[must_use]
    pub fn problems(&self) -> Vec<Problem> {
        let shared = self.shared();
        let ours = shared.about(&[]);
        // A removed member stays in the roster for a while, but needs no repair.
        let is_current = |peer: &&Arc<Peer>| !shared.roster.has_removed(peer.id);
        let mut alarms: Vec<_> =
            shared.roster.all().iter().filter(is_current).flat_map(|peer| peer.problems(&ours)).collect();
        let non_members = lock(&shared.non_members);
        let recent = non_members.iter().filter(|(.., at)| at.elapsed() < NON_MEMBER_FOR);
        // An intruder may claim any id, so its alarm must not be read as one that excludes that member.
        alarms.extend(recent.map(|(_, why, _)| Problem::own(AlarmKind::Access, why.clone())));
        drop(non_members);
        alarms.extend(self.exclusion().map(|text| Problem::own(AlarmKind::DataDirectory, text)));
        alarms.sort_by(|one, other| one.text.cmp(&other.text));
        alarms.dedup_by(|one, other| one.text == other.text);
        alarms
    }
}
