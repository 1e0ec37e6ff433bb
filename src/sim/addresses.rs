//! Simulates nodes that move to new network addresses.
//!
//! In a run with such faults, a message arrives only if its sender knows the receiver's current
//! address. Each node uses the TCP transport's [`Directory`] and dials all its peers twice a
//! second. A moved node gets the complete current address list as its `--peers`, while the other
//! nodes keep their old lists.

use std::collections::BTreeMap;

use super::coverage::Situation;
use super::plan::RunPlan;
use super::world::{SimEvent, World};
use crate::check::CheckResult;
use crate::raft::NodeId;
use crate::transport::tcp::Directory;

/// The interval at which every node dials its peers, in virtual microseconds.
const DIAL_INTERVAL_US: u64 = 500_000;

/// The listen address of each host, and the peer addresses that each host knows.
pub(super) struct Addresses {
    listening: Vec<String>,
    /// The `--peers` flag of each host.
    peer_flags: Vec<BTreeMap<NodeId, String>>,
    directories: Vec<Directory>,
    /// For each sender and receiver, the incarnation numbers that the two had when they connected.
    connections: Vec<Vec<Option<(u64, u64)>>>,
    moves: u64,
}

impl Addresses {
    /// Returns the initial addresses, or `None` if the plan never changes an address.
    pub(super) fn new(plan: &RunPlan) -> Option<Self> {
        let hosts = plan.all_nodes() as usize;
        let listening: Vec<_> = (0..hosts).map(|host| format!("{}:7000", World::id(host))).collect();
        plan.moves.then(|| Self {
            peer_flags: vec![by_id(&listening); hosts],
            directories: vec![Directory::default(); hosts],
            connections: vec![vec![None; hosts]; hosts],
            moves: 0,
            listening,
        })
    }
}

fn by_id(listening: &[String]) -> BTreeMap<NodeId, String> {
    listening.iter().enumerate().map(|(host, address)| (World::id(host), address.clone())).collect()
}

impl World<'_> {
    /// Returns a node's listen address, or an empty string if the run does not model addresses.
    pub(super) fn address_of(&self, node: NodeId) -> String {
        self.addresses
            .as_ref()
            .and_then(|addresses| addresses.listening.get(node.0 as usize - 1).cloned())
            .unwrap_or_default()
    }

    /// Resets a starting node's address directory to its `--peers` flag.
    pub(super) fn reset_peer_directory(&mut self, host: usize) {
        if let Some(addresses) = &mut self.addresses {
            addresses.directories[host] = Directory::new(addresses.peer_flags[host].clone(), BTreeMap::new());
        }
    }

    /// Stops the given nodes and restarts them at new addresses after `down_us`.
    pub(super) fn move_hosts(&mut self, hosts: &[usize], down_us: u64) -> CheckResult {
        let Some(addresses) = &mut self.addresses else { return Ok(()) };
        addresses.moves += 1;
        for host in hosts {
            addresses.listening[*host] = format!("{}:{}", Self::id(*host), 7000 + addresses.moves);
        }
        for host in hosts {
            addresses.peer_flags[*host] = by_id(&addresses.listening);
        }
        self.coverage.hit_if(Situation::AllMoved, hosts.len() == self.hosts.len() && hosts.len() > 1);
        hosts.iter().try_for_each(|host| self.crash_for(*host, false, Some(down_us)))
    }

    pub(super) fn schedule_dialing(&mut self) {
        if self.addresses.is_some() {
            self.schedule(DIAL_INTERVAL_US, SimEvent::Dial);
        }
    }

    /// Makes every node dial the peers that it is not connected to.
    pub(super) fn dial_all(&mut self) {
        self.schedule_dialing();
        for (from, to) in self.pairs(|_, _| true) {
            self.try_connect(from, to);
        }
    }

    /// Returns whether `from` is connected to `to`, connecting first if possible.
    pub(super) fn try_connect(&mut self, from: NodeId, to: NodeId) -> bool {
        let Some(addresses) = &mut self.addresses else { return true };
        let sender = from.0 as usize - 1;
        let receiver = to.0 as usize - 1;
        let incarnations = Some((self.hosts[sender].incarnation, self.hosts[receiver].incarnation));
        if addresses.connections[sender][receiver] == incarnations {
            return true;
        }
        let is_open = self.hosts[receiver].is_up() && !self.net.rules().is_cut(from, to);
        let Some(members) = self.hosts[sender].members().filter(|_| is_open) else { return false };
        let candidates = addresses.directories[sender].route(members, to).candidates(None, None);
        let Some(position) = candidates.iter().position(|address| *address == addresses.listening[receiver]) else {
            return false;
        };
        self.coverage.hit_if(Situation::ReachedAtFallback, position > 0);
        addresses.connections[sender][receiver] = incarnations;
        // In the handshake, each side learns the other side's listen address.
        addresses.directories[receiver].record_announced(from, vec![addresses.listening[sender].clone()]);
        addresses.directories[sender].record_announced(to, vec![addresses.listening[receiver].clone()]);
        true
    }
}
