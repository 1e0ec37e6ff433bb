//! Every address that a node has learned for its peers. Pure, so that the simulator runs the same rules.
//!
//! The addresses of a member come from the configuration in the log, `--peers`, the member's own hello, other peers and the previous
//! run. They are tried in that order.

use std::collections::BTreeMap;

use super::route::{Configured, Route};
use crate::raft::{Configuration, NodeId};
use crate::util::mutants::mutant;

/// Most addresses that are kept because peers reported them.
const HEARD_MAX: usize = 64;

/// The addresses that one node knows, apart from those in its log.
#[derive(Clone, Debug, Default)]
pub(crate) struct Directory {
    /// From `--peers`.
    first: BTreeMap<NodeId, String>,
    /// Where members were reached before this start.
    previous: BTreeMap<NodeId, String>,
    /// Where peers say that they are reached.
    claimed: BTreeMap<NodeId, Vec<String>>,
    /// Where peers say that they reach others.
    heard: BTreeMap<NodeId, String>,
}

impl Directory {
    pub(crate) fn new(first: BTreeMap<NodeId, String>, previous: BTreeMap<NodeId, String>) -> Self {
        Self { first, previous, ..Self::default() }
    }

    /// Whether `--peers` names this node.
    pub(super) fn is_listed(&self, id: NodeId) -> bool {
        self.first.contains_key(&id)
    }

    /// The addresses of a node, when `configuration` is the newest one in the log.
    pub(crate) fn route(&self, configuration: &Configuration, id: NodeId) -> Route {
        let (in_log, in_flag) = (configuration.addresses().get(&id), self.first.get(&id));
        let configured =
            in_log.or(in_flag).map(|address| Configured { address: address.clone(), is_in_log: in_log.is_some() });
        let claimed = mutant!("ignore_announced_address", self.claimed.get(&id), None).into_iter().flatten();
        let fallbacks = in_flag.into_iter().chain(claimed).chain(self.heard.get(&id)).chain(self.previous.get(&id));
        let fallbacks = mutant!("dial_one_address", fallbacks.cloned().collect(), Vec::new());
        Route { configured, fallbacks }
    }

    /// A verified peer has said where it is reached.
    pub(crate) fn hear_claim(&mut self, id: NodeId, addresses: Vec<String>) {
        self.claimed.insert(id, addresses);
    }

    /// A peer has said where it reaches another node.
    pub(super) fn hear(&mut self, id: NodeId, address: String) {
        if self.heard.len() < HEARD_MAX || self.heard.contains_key(&id) {
            self.locate(id, address);
        }
    }

    /// A node has answered at this address.
    pub(super) fn locate(&mut self, id: NodeId, address: String) {
        self.heard.insert(id, address);
    }

    /// A node is no longer a peer.
    pub(super) fn forget(&mut self, id: NodeId) {
        self.heard.remove(&id);
        self.claimed.remove(&id);
    }
}
