//! Who the peers of a node are, and where they are reached.
//!
//! The newest configuration of the node's log says who is a member. Its addresses are in the [`Directory`], followed by
//! those of `--join`.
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
use super::directory::Directory;
use super::peer::Peer;
use super::route::Route;
use super::{KnownPeers, TcpSpec};
use crate::raft::{Configuration, Envelope, Index, NodeId};
use crate::transport::delay_line::{ProbeOnLink, Receivers, Undelivered};
use crate::transport::faults::Rules;
use crate::transport::probes::{ClockReading, due};
use crate::util::sync::lock;

/// How long a node that is in no configuration stays a peer after it was connected last: what a leader tells it arrives.
const KEPT_FOR: Duration = Duration::from_secs(30);
/// Most peers that are in no configuration.
const GUESTS_MAX: usize = 16;

/// The peers of one node.
pub(super) struct Roster {
    node: NodeId,
    known: Arc<dyn KnownPeers>,
    present: Mutex<Present>,
}

struct Present {
    configuration: Configuration,
    peers: BTreeMap<NodeId, Arc<Peer>>,
    /// The peers that are in no configuration, and when they were there last.
    guests: BTreeMap<NodeId, Instant>,
    directory: Directory,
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

impl Present {
    /// The addresses that are known to be those of a node.
    fn own_route(&self, id: NodeId) -> Route {
        self.directory.route(&self.configuration, id)
    }

    /// The same, followed by the seeds that may be anyone's.
    fn route(&self, id: NodeId) -> Route {
        let is_assigned = |seed: &String| {
            let mut nodes = self.configuration.members().into_iter().chain(self.peers.keys().copied());
            nodes.any(|node| self.own_route(node).candidates(None, None).contains(seed))
        };
        let mut route = self.own_route(id);
        route.fallbacks.extend(self.seeds.iter().filter(|seed| !is_assigned(seed)).cloned());
        route
    }

    fn readdress(&self) {
        for (id, peer) in &self.peers {
            peer.set_route(self.route(*id));
        }
    }
}

impl Roster {
    pub(super) fn new(spec: &TcpSpec) -> Self {
        let present = Present {
            configuration: Configuration::unknown(),
            peers: BTreeMap::new(),
            guests: BTreeMap::new(),
            directory: Directory::new(spec.peers.clone(), spec.heard.clone()),
            seeds: spec.seeds.clone(),
        };
        let roster = Self { node: spec.node, known: Arc::clone(&spec.known), present: Mutex::new(present) };
        let mut present = lock(&roster.present);
        for id in spec.peers.keys().filter(|id| **id != spec.node) {
            roster.enter(&mut present, *id);
        }
        drop(present);
        roster
    }

    fn enter(&self, present: &mut Present, id: NodeId) -> Arc<Peer> {
        let known = self.known.list().into_iter().find(|known| known.node == id);
        let peer = Arc::new(Peer::new(id, present.route(id), known));
        present.peers.insert(id, Arc::clone(&peer));
        peer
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
            present.readdress();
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
            present.directory.forget(id);
        }
        changes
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
        !is_used && !present.directory.is_listed(id) && self.known.list().iter().all(|known| known.node != id)
    }

    pub(super) fn configuration(&self) -> Configuration {
        lock(&self.present).configuration.clone()
    }

    pub(super) fn has_removed(&self, id: NodeId) -> bool {
        lock(&self.present).configuration.has_removed(id)
    }

    /// Whether a node with this id has connected before, or was removed.
    pub(super) fn remembers(&self, id: NodeId) -> bool {
        self.has_removed(id) || self.known.list().iter().any(|known| known.node == id)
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
        present.directory.hear_claim(id, addresses);
        present.readdress();
    }

    /// A peer tells where it reaches others.
    pub(super) fn hear(&self, addresses: Vec<(NodeId, String)>) {
        let present = &mut *lock(&self.present);
        for (id, address) in addresses {
            present.directory.hear(id, address);
        }
        present.readdress();
    }

    /// Node `id` has answered at `address`. If that is a seed, it is no longer tried for other nodes.
    pub(super) fn locate(&self, id: NodeId, address: &str) {
        let present = &mut *lock(&self.present);
        if let Some(place) = present.seeds.iter().position(|seed| seed == address) {
            present.directory.locate(id, present.seeds.remove(place));
            present.readdress();
        }
    }

    /// What this node says of itself: by which configuration it is a member, and where it is reached. `listens`: its port.
    pub(super) fn claim(&self, listens: &str) -> Option<Membership> {
        let present = lock(&self.present);
        // One that was removed has to be told that this is committed, where it is now.
        let is_known = present.configuration.is_member(self.node) || present.configuration.has_removed(self.node);
        let told = present.own_route(self.node).candidates(None, None).into_iter().next();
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
