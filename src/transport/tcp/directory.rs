//! The addresses that a node has learned for its peers. This module does no I/O, so the simulator
//! can run the same rules.
//!
//! A member's addresses are tried in this order: the configuration in the log, `--peers`, the
//! member's own hello, reports from other peers, and the previous run.

use std::collections::BTreeMap;

use super::route::{Configured, Route};
use crate::raft::{Configuration, NodeId};
use crate::util::mutants::mutant;

/// The maximum number of addresses kept from other peers' reports.
const REPORTED_MAX: usize = 64;

/// The peer addresses that a node knows from sources other than its log.
#[derive(Clone, Debug, Default)]
pub(crate) struct Directory {
    /// The addresses given in `--peers`.
    from_flag: BTreeMap<NodeId, String>,
    /// The addresses at which members were reached in this node's previous run.
    previous: BTreeMap<NodeId, String>,
    /// The addresses that peers have announced for themselves.
    claimed: BTreeMap<NodeId, Vec<String>>,
    /// The addresses that peers have reported for other nodes.
    reported: BTreeMap<NodeId, String>,
}

impl Directory {
    pub(crate) fn new(from_flag: BTreeMap<NodeId, String>, previous: BTreeMap<NodeId, String>) -> Self {
        Self { from_flag, previous, ..Self::default() }
    }

    /// Whether `--peers` names this node.
    pub(super) fn is_listed(&self, id: NodeId) -> bool {
        self.from_flag.contains_key(&id)
    }

    /// Returns all addresses of node `id`, given the newest `configuration` in the log.
    pub(crate) fn route(&self, configuration: &Configuration, id: NodeId) -> Route {
        let in_log = configuration.addresses().get(&id);
        let in_flag = self.from_flag.get(&id);
        let configured =
            in_log.or(in_flag).map(|address| Configured { address: address.clone(), is_in_log: in_log.is_some() });
        let claimed = mutant!("ignore_announced_address", self.claimed.get(&id), None).into_iter().flatten();
        let fallbacks = in_flag.into_iter().chain(claimed).chain(self.reported.get(&id)).chain(self.previous.get(&id));
        let fallbacks = mutant!("dial_one_address", fallbacks.cloned().collect(), Vec::new());
        Route { configured, fallbacks }
    }

    /// Records the addresses that a verified peer has announced for itself.
    pub(crate) fn record_announced(&mut self, id: NodeId, addresses: Vec<String>) {
        self.claimed.insert(id, addresses);
    }

    /// Records an address that a peer has reported for node `id`.
    pub(super) fn record_reported(&mut self, id: NodeId, address: String) {
        if self.reported.len() < REPORTED_MAX || self.reported.contains_key(&id) {
            self.locate(id, address);
        }
    }

    /// Records that node `id` has responded at this address.
    pub(super) fn locate(&mut self, id: NodeId, address: String) {
        self.reported.insert(id, address);
    }

    /// Forgets the learned addresses of a node that is no longer a peer.
    pub(super) fn forget(&mut self, id: NodeId) {
        self.reported.remove(&id);
        self.claimed.remove(&id);
    }
}
