//! Who the peers of a node are, and where they are reached.
//!
//! The newest configuration of the node's log says who is a member. The addresses of a member come from that
//! configuration, `--peers`, the member's own hello, other peers, the previous run and `--join`, and are tried in that order.
//!
//! A node that is not known can be a member all the same: this node may lack the entry that added it, and its vote may be needed
//! (thesis 4.1). And one that was removed has to be told so. Both are let in as *guests* ([`Roster::admits`]).
//!
//! Kept true: a member is a peer for as long as the configuration says so; who is in none is forgotten when nothing has been
//! heard of it for [`KEPT_FOR`]; guests are few.
//! Not here: how they prove who they are (`handshake.rs`), connections (`dialer.rs`, `acceptor.rs`).

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::time::Instant;

use super::about::Membership;
use super::peer::Peer;
use super::route::{Configured, Route};
use super::{KnownPeers, TcpSpec};
use crate::raft::{Configuration, Envelope, Index, NodeId};
use crate::sync::lock;
use crate::transport::delay_line::{ProbeOnLink, Receivers, Undelivered};
use crate::transport::faults::Rules;
use crate::transport::probes::{ClockReading, due};

/// How long a node that is in no configuration stays a peer after it was connected last: what a leader tells it arrives.
const KEPT_FOR: Duration = Duration::from_secs(30);
/// Most peers that are in no configuration.
const GUESTS_MAX: usize = 16;
/// Most addresses that are kept because peers told them.
const HEARD_MAX: usize = 64;

/// The peers of one node.
pub(super) struct Roster {
    node: NodeId,
    /// Where members are reached at first.
    first: BTreeMap<NodeId, String>,
    /// Where members were reached before this start.
    previous: BTreeMap<NodeId, String>,
    known: Arc<dyn KnownPeers>,
    present: Mutex<Present>,
}

struct Present {
    configuration: Configuration,
    peers: BTreeMap<NodeId, Arc<Peer>>,
    /// The peers that are in no configuration, and when they were there last.
    guests: BTreeMap<NodeId, Instant>,
    /// Where peers say that they are reached.
    claimed: BTreeMap<NodeId, Vec<String>>,
    /// Where peers say that they reach others.
    heard: BTreeMap<NodeId, String>,
    /// Addresses of members, until it is known whose they are.
    seeds: Vec<String>,
}

/// What a change of the members means for connections.
#[derive(Default)]
pub(super) struct Changes {
    pub(super) added: Vec<Arc<Peer>>,
    pub(super) removed: Vec<Arc<Peer>>,
    /// Guests that are members now: their stores are to be remembered.
    pub(super) settled: Vec<Arc<Peer>>,
}

impl Roster {
    pub(super) fn new(spec: &TcpSpec) -> Self {
        let present = Present {
            configuration: Configuration::unknown(),
            peers: BTreeMap::new(),
            guests: BTreeMap::new(),
            claimed: BTreeMap::new(),
            heard: BTreeMap::new(),
            seeds: spec.seeds.clone(),
        };
        let (node, first, known) = (spec.node, spec.peers.clone(), Arc::clone(&spec.known));
        let roster = Self { node, first, previous: spec.heard.clone(), known, present: Mutex::new(present) };
        let mut present = lock(&roster.present);
        for id in roster.first.keys().filter(|id| **id != node) {
            roster.enter(&mut present, *id);
        }
        drop(present);
        roster
    }

    fn enter(&self, present: &mut Present, id: NodeId) -> Arc<Peer> {
        let known = self.known.list().into_iter().find(|known| known.node == id);
        let peer = Arc::new(Peer::new(id, self.route(present, id), known));
        present.peers.insert(id, Arc::clone(&peer));
        peer
    }

    /// The addresses that are known to be those of a node.
    fn own_route(&self, present: &Present, id: NodeId) -> Route {
        let (in_log, in_flag) = (present.configuration.addresses().get(&id), self.first.get(&id));
        let configured =
            in_log.or(in_flag).map(|address| Configured { address: address.clone(), is_in_log: in_log.is_some() });
        let claimed = present.claimed.get(&id).into_iter().flatten();
        let fallbacks = in_flag.into_iter().chain(claimed).chain(present.heard.get(&id)).chain(self.previous.get(&id));
        Route { configured, fallbacks: fallbacks.cloned().collect() }
    }

    /// The same, followed by the seeds that may be anyone's.
    fn route(&self, present: &Present, id: NodeId) -> Route {
        let is_assigned = |seed: &String| {
            let mut nodes = present.configuration.members().into_iter().chain(present.peers.keys().copied());
            nodes.any(|node| self.own_route(present, node).candidates(None, None).contains(seed))
        };
        let mut route = self.own_route(present, id);
        route.fallbacks.extend(present.seeds.iter().filter(|seed| !is_assigned(seed)).cloned());
        route
    }

    /// Takes up the newest configuration of the node's log.
    pub(super) fn follow(&self, configuration: &Configuration) -> Changes {
        let mut changes = Changes::default();
        let present = &mut *lock(&self.present);
        if present.configuration != *configuration {
            present.configuration = configuration.clone();
            for id in configuration.members().into_iter().filter(|id| *id != self.node) {
                if !present.peers.contains_key(&id) {
                    changes.added.push(self.enter(present, id));
                } else if present.guests.remove(&id).is_some() {
                    changes.settled.extend(present.peers.get(&id).cloned());
                }
            }
            self.readdress(present);
        }
        let now = Instant::now();
        let knows_members = !configuration.members().is_empty();
        for id in present.peers.keys().filter(|id| knows_members && !configuration.is_member(**id)) {
            present.guests.entry(*id).or_insert(now);
        }
        for (id, seen) in &mut present.guests {
            if present.peers.get(id).is_some_and(|peer| peer.is_connected()) {
                *seen = now;
            }
        }
        for (id, _) in present.guests.extract_if(.., |_, seen| now.duration_since(*seen) > KEPT_FOR) {
            changes.removed.extend(present.peers.remove(&id));
            present.heard.remove(&id);
            present.claimed.remove(&id);
        }
        changes
    }

    fn readdress(&self, present: &Present) {
        for (id, peer) in &present.peers {
            peer.set_route(self.route(present, *id));
        }
    }

    /// Whether `from`, which belongs to the same cluster and has the right certificate, may connect. Who is not known must say
    /// by which configuration it is a member, unless it was one once.
    pub(super) fn admits(&self, from: NodeId, claim: Option<&Membership>) -> bool {
        let present = lock(&self.present);
        let is_guest = claim.is_some_and(|claim| claim.index > Index::ZERO) || present.configuration.has_removed(from);
        from != self.node && (present.peers.contains_key(&from) || is_guest && present.guests.len() < GUESTS_MAX)
    }

    /// Whether nobody has had this id yet but a member that was added and has never come: a new node may take it.
    pub(super) fn is_free(&self, id: NodeId) -> bool {
        let present = lock(&self.present);
        let is_used = present.configuration.is_voter(id) || present.configuration.has_removed(id) || id == self.node;
        !is_used && !self.first.contains_key(&id) && self.known.list().iter().all(|known| known.node != id)
    }

    /// The peer with this id, which has proved who it is; true: it is new here.
    pub(super) fn meet(&self, id: NodeId) -> (Arc<Peer>, bool) {
        let present = &mut *lock(&self.present);
        if let Some(peer) = present.peers.get(&id) {
            return (Arc::clone(peer), false);
        }
        present.guests.insert(id, Instant::now());
        (self.enter(present, id), true)
    }

    /// A verified peer tells where it is reached.
    pub(super) fn hear_claim(&self, id: NodeId, addresses: Vec<String>) {
        let present = &mut *lock(&self.present);
        present.claimed.insert(id, addresses);
        self.readdress(present);
    }

    /// A peer tells where it reaches others.
    pub(super) fn hear(&self, addresses: Vec<(NodeId, String)>) {
        let present = &mut *lock(&self.present);
        for (id, address) in addresses {
            if present.heard.len() < HEARD_MAX || present.heard.contains_key(&id) {
                present.heard.insert(id, address);
            }
        }
        self.readdress(present);
    }

    /// Node `id` has answered at `address`. If that is a seed, it is no longer tried for other nodes.
    pub(super) fn locate(&self, id: NodeId, address: &str) {
        let present = &mut *lock(&self.present);
        if let Some(place) = present.seeds.iter().position(|seed| seed == address) {
            present.heard.insert(id, present.seeds.remove(place));
            self.readdress(present);
        }
    }

    /// What this node says of itself: by which configuration it is a member, and where it is reached. `listens`: its port.
    pub(super) fn claim(&self, listens: &str) -> Option<Membership> {
        let present = lock(&self.present);
        // One that was removed has to be told that this is committed, where it is now.
        let is_known = present.configuration.is_member(self.node) || present.configuration.has_removed(self.node);
        let told = self.own_route(&present, self.node).candidates(None, None).into_iter().next();
        let address = told.unwrap_or_else(|| listens.to_owned());
        is_known.then(|| Membership { index: present.configuration.index(), address })
    }

    /// Where this node reaches its peers, as far as it knows.
    pub(super) fn addresses(&self) -> Vec<(NodeId, String)> {
        let all = self.all().into_iter().map(|peer| (peer.id, peer.address()));
        all.filter(|(_, address)| !address.is_empty()).collect()
    }

    /// Whether a node is in the newest configuration, or may be because none is known.
    pub(super) fn is_member(&self, id: NodeId) -> bool {
        !lock(&self.present).guests.contains_key(&id)
    }

    pub(super) fn get(&self, id: NodeId) -> Option<Arc<Peer>> {
        lock(&self.present).peers.get(&id).cloned()
    }

    /// All peers, by id.
    pub(super) fn all(&self) -> Vec<Arc<Peer>> {
        lock(&self.present).peers.values().cloned().collect()
    }
}

impl Receivers for Arc<Roster> {
    fn deliver(&mut self, envelope: Envelope) -> Result<(), Undelivered> {
        self.get(envelope.to).ok_or(Undelivered::NoReceiver)?.push(envelope)
    }

    fn deliver_damaged(&mut self, envelope: Envelope) {
        if let Some(peer) = self.get(envelope.to) {
            peer.push_damaged(envelope);
        }
    }

    fn clock_us(&self) -> Option<u64> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Some(now.as_micros() as u64)
    }

    fn probes(&mut self, now: ClockReading, rules: &Rules, all: bool) -> Vec<ProbeOnLink> {
        let mut probes = Vec::new();
        for peer in self.all().into_iter().filter(|peer| peer.reads_probes()) {
            for _ in 0..due(rules, self.node, peer.id, all) {
                let probe = peer.prober().next(now, rules.is_cut(peer.id, self.node));
                probes.push(ProbeOnLink { from: self.node, to: peer.id, probe });
            }
        }
        probes
    }

    fn deliver_probe(&mut self, ProbeOnLink { to, probe, .. }: ProbeOnLink, _: ClockReading) {
        if let Some(peer) = self.get(to) {
            peer.push_probe(probe);
        }
    }
}
