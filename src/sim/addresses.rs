//! Nodes that move to other addresses.
//!
//! In a run with such faults, a message arrives only if its sender knows where the receiver is now. Each node has the
//! [`Directory`] of the TCP transport, and dials all its peers twice a second. A node that is moved gets the complete current list
//! as its `--peers`; the others keep theirs.

use std::collections::BTreeMap;

use super::coverage::Situation;
use super::plan::RunPlan;
use super::world::{SimEvent, World};
use crate::check::CheckResult;
use crate::raft::NodeId;
use crate::transport::tcp::Directory;

/// Virtual time between two attempts to dial every peer, in microseconds.
const DIAL_EVERY_US: u64 = 500_000;

/// Where each host listens, and what it knows of the others.
pub(super) struct Addresses {
    listens: Vec<String>,
    /// The `--peers` of each host.
    flags: Vec<BTreeMap<NodeId, String>>,
    directories: Vec<Directory>,
    /// For each sender and receiver: their incarnations when the connection was made.
    connections: Vec<Vec<Option<(u64, u64)>>>,
    moves: u64,
}

impl Addresses {
    /// For a run whose plan has moves.
    pub(super) fn new(plan: &RunPlan) -> Option<Self> {
        let hosts = plan.all_nodes() as usize;
        let listens: Vec<_> = (0..hosts).map(|host| format!("{}:7000", World::id(host))).collect();
        plan.moves.then(|| Self {
            flags: vec![by_id(&listens); hosts],
            directories: vec![Directory::default(); hosts],
            connections: vec![vec![None; hosts]; hosts],
            moves: 0,
            listens,
        })
    }
}

fn by_id(listens: &[String]) -> BTreeMap<NodeId, String> {
    listens.iter().enumerate().map(|(host, address)| (World::id(host), address.clone())).collect()
}

impl World<'_> {
    /// Where a node listens; empty if the run has no addresses.
    pub(super) fn address_of(&self, node: NodeId) -> String {
        self.addresses.as_ref().and_then(|all| all.listens.get(node.0 as usize - 1).cloned()).unwrap_or_default()
    }

    /// A node that starts knows only its `--peers`.
    pub(super) fn read_peers(&mut self, host: usize) {
        if let Some(all) = &mut self.addresses {
            all.directories[host] = Directory::new(all.flags[host].clone(), BTreeMap::new());
        }
    }

    /// Stops these nodes and starts them again at new addresses.
    pub(super) fn move_hosts(&mut self, hosts: &[usize], down_us: u64) -> CheckResult {
        let Some(all) = &mut self.addresses else { return Ok(()) };
        all.moves += 1;
        for host in hosts {
            all.listens[*host] = format!("{}:{}", Self::id(*host), 7000 + all.moves);
        }
        for host in hosts {
            all.flags[*host] = by_id(&all.listens);
        }
        self.coverage.hit_if(Situation::AllMoved, hosts.len() == self.hosts.len() && hosts.len() > 1);
        hosts.iter().try_for_each(|host| self.crash_for(*host, false, Some(down_us)))
    }

    pub(super) fn schedule_dialing(&mut self) {
        if self.addresses.is_some() {
            self.after(DIAL_EVERY_US, SimEvent::Dial);
        }
    }

    /// Every node dials the peers that it is not connected to.
    pub(super) fn dial_all(&mut self) {
        self.schedule_dialing();
        for (from, to) in self.pairs(|_, _| true) {
            self.reaches(from, to);
        }
    }

    /// Whether `from` has a connection to `to`, or can make one now.
    pub(super) fn reaches(&mut self, from: NodeId, to: NodeId) -> bool {
        let Some(all) = &mut self.addresses else { return true };
        let (sender, receiver) = (from.0 as usize - 1, to.0 as usize - 1);
        let incarnations = Some((self.hosts[sender].incarnation, self.hosts[receiver].incarnation));
        if all.connections[sender][receiver] == incarnations {
            return true;
        }
        let is_open = self.hosts[receiver].is_up() && !self.net.rules().is_cut(from, to);
        let Some(members) = self.hosts[sender].members().filter(|_| is_open) else { return false };
        let candidates = all.directories[sender].route(members, to).candidates(None, None);
        let Some(place) = candidates.iter().position(|address| *address == all.listens[receiver]) else { return false };
        self.coverage.hit_if(Situation::ReachedAtFallback, place > 0);
        all.connections[sender][receiver] = incarnations;
        // The handshake tells each side where the other one listens.
        all.directories[receiver].hear_claim(from, vec![all.listens[sender].clone()]);
        all.directories[sender].hear_claim(to, vec![all.listens[receiver].clone()]);
        true
    }
}
