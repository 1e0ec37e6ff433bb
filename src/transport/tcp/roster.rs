//! Tracks a node's set of peers and their addresses.
//!
//! The newest configuration in the node's log defines the members. Their addresses come from the
//! [`Directory`], followed by the `--join` addresses.
//!
//! An unknown node may still be a member: this node may lack the entry that added it, and its vote
//! may be needed (thesis §4.1). A removed node must also be able to learn of its removal. Both are
//! admitted as *guests* ([`Roster::admits`]). The number of guests is limited, and a guest is
//! forgotten after it has been disconnected for [`GUEST_TTL`].

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::time::Instant;

use super::directory::{Directory, Route};
use super::node_info::Membership;
use super::peer::Peer;
use super::{KnownPeers, TcpSpec};
use crate::raft::{Configuration, Envelope, Index, NodeId};
use crate::transport::delay_line::{ProbeOnLink, Receivers, Undelivered};
use crate::transport::faults::Rules;
use crate::transport::probes::{ClockReading, probes_due};
use crate::util::sync::lock;

/// How long a node outside the configuration stays in the peer list after it disconnects. During
/// this time, the leader can still send it messages.
const GUEST_TTL: Duration = Duration::from_secs(30);
/// The maximum number of guests. A guest is a peer that is not in the cluster configuration.
const GUESTS_MAX: usize = 16;

/// The peers of one node.
pub(super) struct Roster {
    node: NodeId,
    peer_records: Arc<dyn KnownPeers>,
    state: Mutex<State>,
}

struct State {
    configuration: Configuration,
    peers: BTreeMap<NodeId, Arc<Peer>>,
    /// The peers that are not in the configuration, with the time that each was last connected.
    guests: BTreeMap<NodeId, Instant>,
    directory: Directory,
    /// Member addresses that have not been matched to a node id yet.
    seeds: Vec<String>,
}

/// The peers affected by a configuration change.
#[derive(Default)]
pub(super) struct Changes {
    pub(super) added: Vec<Arc<Peer>>,
    pub(super) removed: Vec<Arc<Peer>>,
    /// Existing peers that have just become cluster members. The caller must save their store ids
    /// to disk.
    pub(super) promoted: Vec<Arc<Peer>>,
}

impl State {
    /// Returns the addresses that are known to belong to node `id`.
    fn known_route(&self, id: NodeId) -> Route {
        self.directory.route(&self.configuration, id)
    }

    /// Returns the known addresses of node `id`, followed by the `--join` addresses not yet matched
    /// to any node.
    fn route(&self, id: NodeId) -> Route {
        let is_assigned = |seed: &String| {
            let mut nodes = self.configuration.members().into_iter().chain(self.peers.keys().copied());
            nodes.any(|node| self.known_route(node).candidates(None, None).contains(seed))
        };
        let mut route = self.known_route(id);
        route.fallbacks.extend(self.seeds.iter().filter(|seed| !is_assigned(seed)).cloned());
        route
    }

    fn update_routes(&self) {
        for (id, peer) in &self.peers {
            peer.set_route(self.route(*id));
        }
    }
}

impl Roster {
    pub(super) fn new(spec: &TcpSpec) -> Self {
        let state = State {
            configuration: Configuration::unknown(),
            peers: BTreeMap::new(),
            guests: BTreeMap::new(),
            directory: Directory::new(spec.peers.clone(), spec.previous_addresses.clone()),
            seeds: spec.seeds.clone(),
        };
        let roster = Self { node: spec.node, peer_records: Arc::clone(&spec.peer_records), state: Mutex::new(state) };
        let mut state = lock(&roster.state);
        for id in spec.peers.keys().filter(|id| **id != spec.node) {
            roster.add_peer(&mut state, *id);
        }
        drop(state);
        roster
    }

    fn add_peer(&self, state: &mut State, id: NodeId) -> Arc<Peer> {
        let record = self.peer_records.list().into_iter().find(|record| record.node == id);
        let peer = Arc::new(Peer::new(id, state.route(id), record));
        state.peers.insert(id, Arc::clone(&peer));
        peer
    }

    /// Applies the newest configuration in the node's log, and forgets non-members that have been
    /// disconnected for too long.
    pub(super) fn apply_configuration(&self, configuration: &Configuration) -> Changes {
        let mut changes = Changes::default();
        let state = &mut *lock(&self.state);
        if state.configuration != *configuration {
            state.configuration = configuration.clone();
            for id in configuration.members().into_iter().filter(|id| *id != self.node) {
                if !state.peers.contains_key(&id) {
                    changes.added.push(self.add_peer(state, id));
                } else if state.guests.remove(&id).is_some() {
                    changes.promoted.extend(state.peers.get(&id).cloned());
                }
            }
            state.update_routes();
        }
        let now = Instant::now();
        let knows_members = !configuration.members().is_empty();
        for id in state.peers.keys().filter(|id| knows_members && !configuration.is_member(**id)) {
            state.guests.entry(*id).or_insert(now);
        }
        for (id, connected_at) in &mut state.guests {
            if state.peers.get(id).is_some_and(|peer| peer.is_connected()) {
                *connected_at = now;
            }
        }
        for (id, _) in state.guests.extract_if(.., |_, connected_at| now.duration_since(*connected_at) > GUEST_TTL) {
            changes.removed.extend(state.peers.remove(&id));
            state.directory.forget(id);
        }
        changes
    }

    /// Whether node `from` may connect. Known peers always may. An unknown node may connect if it
    /// is a former member, or if it claims to have joined through a membership change. At most
    /// `GUESTS_MAX` such nodes are admitted.
    ///
    /// The caller checks the node's cluster id and certificate.
    pub(super) fn admits(&self, from: NodeId, claim: Option<&Membership>) -> bool {
        let state = lock(&self.state);
        let is_guest = claim.is_some_and(|claim| claim.index > Index::ZERO) || state.configuration.has_removed(from);
        from != self.node && (state.peers.contains_key(&from) || (is_guest && state.guests.len() < GUESTS_MAX))
    }

    /// Whether a new node may take this id: it is unused, or belongs to a learner that has never
    /// connected.
    pub(super) fn is_id_available(&self, id: NodeId) -> bool {
        let state = lock(&self.state);
        let is_used = state.configuration.is_voter(id) || state.configuration.has_removed(id) || id == self.node;
        !is_used && !state.directory.is_listed(id) && self.peer_records.list().iter().all(|record| record.node != id)
    }

    pub(super) fn configuration(&self) -> Configuration {
        lock(&self.state).configuration.clone()
    }

    pub(super) fn has_removed(&self, id: NodeId) -> bool {
        lock(&self.state).configuration.has_removed(id)
    }

    /// Whether a node with this id has connected before, or was removed.
    pub(super) fn has_seen(&self, id: NodeId) -> bool {
        self.has_removed(id) || self.peer_records.list().iter().any(|record| record.node == id)
    }

    /// Returns the peer with this id, and whether it was newly added. An unknown peer is added as a
    /// guest (a non-member). The id must have been verified by a handshake.
    pub(super) fn get_or_add_guest(&self, id: NodeId) -> (Arc<Peer>, bool) {
        let state = &mut *lock(&self.state);
        if let Some(peer) = state.peers.get(&id) {
            return (Arc::clone(peer), false);
        }
        state.guests.insert(id, Instant::now());
        (self.add_peer(state, id), true)
    }

    /// Records the addresses that a verified peer has announced for itself.
    pub(super) fn record_announced(&self, id: NodeId, addresses: Vec<String>) {
        let state = &mut *lock(&self.state);
        state.directory.record_announced(id, addresses);
        state.update_routes();
    }

    /// Records the addresses that a peer has reported for other nodes.
    pub(super) fn record_reported(&self, addresses: Vec<(NodeId, String)>) {
        let state = &mut *lock(&self.state);
        for (id, address) in addresses {
            state.directory.record_reported(id, address);
        }
        state.update_routes();
    }

    /// Records that node `id` responded at `address`. If that is a `--join` address, it is no
    /// longer tried for other nodes.
    pub(super) fn record_reached(&self, id: NodeId, address: &str) {
        let state = &mut *lock(&self.state);
        if let Some(position) = state.seeds.iter().position(|seed| seed == address) {
            state.directory.record_reached(id, state.seeds.remove(position));
            state.update_routes();
        }
    }

    /// Returns the membership information that this node sends in a handshake. `listen_address` is
    /// announced only if this node has no other address.
    pub(super) fn own_membership(&self, listen_address: &str) -> Option<Membership> {
        let state = lock(&self.state);
        // A removed node still announces its address, so that any member can tell the node that its
        // removal is committed.
        let was_ever_member = state.configuration.is_member(self.node) || state.configuration.has_removed(self.node);
        let known_address = state.known_route(self.node).candidates(None, None).into_iter().next();
        let address = known_address.unwrap_or_else(|| listen_address.to_owned());
        was_ever_member.then(|| Membership { index: state.configuration.index(), address })
    }

    /// Returns the address of each peer for which one is known.
    pub(super) fn addresses(&self) -> Vec<(NodeId, String)> {
        let all = self.all().into_iter().map(|peer| (peer.id, peer.address()));
        all.filter(|(_, address)| !address.is_empty()).collect()
    }

    /// Whether a peer is a cluster member. Until a configuration is known, every peer in `--peers`
    /// counts as one.
    pub(super) fn is_member(&self, id: NodeId) -> bool {
        !lock(&self.state).guests.contains_key(&id)
    }

    pub(super) fn get(&self, id: NodeId) -> Option<Arc<Peer>> {
        lock(&self.state).peers.get(&id).cloned()
    }

    /// Returns all peers, ordered by id.
    pub(super) fn all(&self) -> Vec<Arc<Peer>> {
        lock(&self.state).peers.values().cloned().collect()
    }
}

impl Receivers for Arc<Roster> {
    fn deliver(&mut self, envelope: Envelope) -> Result<(), Undelivered> {
        self.get(envelope.to).ok_or(Undelivered::NoReceiver)?.send_queue.push(envelope)
    }

    fn deliver_corrupted(&mut self, envelope: Envelope) {
        if let Some(peer) = self.get(envelope.to) {
            peer.send_queue.push_corrupted(envelope);
        }
    }

    fn unix_us(&self) -> Option<u64> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        Some(now.as_micros() as u64)
    }

    fn probes(&mut self, now: ClockReading, rules: &Rules, probe_all_links: bool) -> Vec<ProbeOnLink> {
        let mut probes = Vec::new();
        for peer in self.all() {
            for _ in 0..probes_due(rules, self.node, peer.id, probe_all_links) {
                let probe = peer.prober().next_probe(now, rules.is_cut(peer.id, self.node));
                probes.push(ProbeOnLink { from: self.node, to: peer.id, probe });
            }
        }
        probes
    }

    fn deliver_probe(&mut self, ProbeOnLink { to, probe, .. }: ProbeOnLink, _: ClockReading) {
        if let Some(peer) = self.get(to) {
            peer.send_queue.push_probe(probe);
        }
    }
}
