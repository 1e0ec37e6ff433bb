//! Simulates nodes that move to new network addresses.
//!
//! In a run with such faults, a message arrives only if its sender knows the receiver's current
//! address. Each node uses the TCP transport's [`Directory`] and dials all its peers twice a
//! second. A moved node gets the complete current address list as its `--peers`, while the other
//! nodes keep their old lists.

use std::collections::BTreeMap;

use crate::raft::NodeId;
use crate::sim::context::Context;
use crate::sim::coverage::Situation;
use crate::sim::host::{Hosts, host_index, node_id};
use crate::sim::plan::RunPlan;
use crate::transport::faults::Rules;
use crate::transport::tcp::Directory;

/// The listen address of each host, and the peer addresses that each host knows.
pub(super) struct Addresses {
    listening: Vec<String>,
    /// The `--peers` flag of each host.
    peer_flags: Vec<BTreeMap<NodeId, String>>,
    directories: Vec<Directory>,
    /// The connections, indexed by sender and then receiver. Each holds both hosts' `incarnation`
    /// counters from when they connected.
    connections: Vec<Vec<Option<(u64, u64)>>>,
    moves: u64,
}

impl Addresses {
    /// Returns the initial addresses, or `None` if the plan never changes an address.
    pub(super) fn new(plan: &RunPlan) -> Option<Self> {
        let hosts = plan.all_nodes() as usize;
        let listening: Vec<_> = (0..hosts).map(|host| format!("{}:7000", node_id(host))).collect();
        plan.moves.then(|| Self {
            peer_flags: vec![by_id(&listening); hosts],
            directories: vec![Directory::default(); hosts],
            connections: vec![vec![None; hosts]; hosts],
            moves: 0,
            listening,
        })
    }

    pub(super) fn listen_address(&self, node: NodeId) -> Option<String> {
        self.listening.get(host_index(node)).cloned()
    }

    /// Resets a starting node's address directory to its `--peers` flag.
    pub(super) fn reset_peer_directory(&mut self, host: usize) {
        self.directories[host] = Directory::new(self.peer_flags[host].clone(), BTreeMap::new());
    }

    /// Assigns a new listen address and an up-to-date `--peers` flag to each of the given hosts.
    pub(super) fn move_hosts(&mut self, hosts: &[usize]) {
        self.moves += 1;
        for host in hosts {
            self.listening[*host] = format!("{}:{}", node_id(*host), 7000 + self.moves);
        }
        for host in hosts {
            self.peer_flags[*host] = by_id(&self.listening);
        }
    }

    /// Returns whether `from` is connected to `to`, connecting first if possible.
    pub(super) fn try_connect(
        &mut self,
        ctx: &mut Context<'_>,
        hosts: &Hosts,
        rules: &Rules,
        from: NodeId,
        to: NodeId,
    ) -> bool {
        let sender = host_index(from);
        let receiver = host_index(to);
        let incarnations = Some((hosts[sender].incarnation(), hosts[receiver].incarnation()));
        if self.connections[sender][receiver] == incarnations {
            return true;
        }
        let is_open = hosts[receiver].is_up() && !rules.is_cut(from, to);
        let Some(members) = hosts[sender].members().filter(|_| is_open) else { return false };
        let candidates = self.directories[sender].route(members, to).candidates(None, None);
        let Some(position) = candidates.iter().position(|address| *address == self.listening[receiver]) else {
            return false;
        };
        ctx.coverage.hit_if(Situation::ReachedAtFallback, position > 0);
        self.connections[sender][receiver] = incarnations;
        // In the handshake, each side learns the other side's listen address.
        self.directories[receiver].record_announced(from, vec![self.listening[sender].clone()]);
        self.directories[sender].record_announced(to, vec![self.listening[receiver].clone()]);
        true
    }
}

fn by_id(listening: &[String]) -> BTreeMap<NodeId, String> {
    listening.iter().enumerate().map(|(host, address)| (node_id(host), address.clone())).collect()
}
