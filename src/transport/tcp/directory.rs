//! The addresses that a node has learned for its peers. This module does no I/O, so the simulator
//! can run the same rules.
//!
//! The handshake proves which node responds, so trying a wrong address is harmless. A node
//! therefore tries every address that it knows, so that one mistyped or outdated address cannot
//! make a peer unreachable.
//!
//! A member's addresses are tried in this order: the configuration in the log, `--peers`, the
//! member's own hello, reports from other peers, and the previous run.

use std::collections::BTreeMap;

use crate::raft::{Configuration, NodeId};
use crate::transport::address;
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
    announced: BTreeMap<NodeId, Vec<String>>,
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
        let configured = in_log
            .or(in_flag)
            .map(|address| ConfiguredAddress { address: address.clone(), is_in_log: in_log.is_some() });
        let announced = mutant!("ignore_announced_address", self.announced.get(&id), None).into_iter().flatten();
        let fallbacks =
            in_flag.into_iter().chain(announced).chain(self.reported.get(&id)).chain(self.previous.get(&id));
        let fallbacks = mutant!("dial_one_address", fallbacks.cloned().collect(), Vec::new());
        Route { configured, fallbacks }
    }

    /// Records the addresses that a verified peer has announced for itself.
    pub(crate) fn record_announced(&mut self, id: NodeId, addresses: Vec<String>) {
        self.announced.insert(id, addresses);
    }

    /// Records an address that a peer has reported for node `id`.
    pub(super) fn record_reported(&mut self, id: NodeId, address: String) {
        if self.reported.len() < REPORTED_MAX || self.reported.contains_key(&id) {
            self.record_reached(id, address);
        }
    }

    /// Records that node `id` has responded at this address.
    pub(super) fn record_reached(&mut self, id: NodeId, address: String) {
        self.reported.insert(id, address);
    }

    /// Forgets the learned addresses of a node that is no longer a peer.
    pub(super) fn forget(&mut self, id: NodeId) {
        self.reported.remove(&id);
        self.announced.remove(&id);
    }
}

/// The address that the operator has configured for a peer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ConfiguredAddress {
    pub(super) address: String,
    /// Whether the address comes from `member add` or `member move`, rather than from `--peers`.
    pub(super) is_in_log: bool,
}

impl ConfiguredAddress {
    /// Returns the warning that the configured address failed with `error`, and that the peer was
    /// reached at `fallback` instead.
    pub(super) fn advice(&self, peer: NodeId, fallback: &str, error: &str) -> String {
        let (source, advice) = if self.is_in_log {
            ("the cluster's log", format!("start it there, or run `member move {peer} {fallback}`"))
        } else if address::is_name(&self.address) {
            ("--peers", "check what that name resolves to, and --peers on this node".to_owned())
        } else {
            ("--peers", "correct --peers on this node".to_owned())
        };
        format!("{peer} is reachable at {fallback}, not at {} as {source} says ({error}): {advice}", self.address)
    }
}

/// All addresses of one peer.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Route {
    pub(super) configured: Option<ConfiguredAddress>,
    /// The addresses to try if the configured address fails, most reliable source first.
    pub(super) fallbacks: Vec<String>,
}

impl Route {
    /// Returns the addresses in the order in which to dial them, without duplicates: `first`, the
    /// configured address, the fallbacks, then `last`.
    pub(crate) fn candidates(&self, first: Option<&String>, last: Option<&String>) -> Vec<String> {
        let configured = self.configured.as_ref().map(|configured| &configured.address);
        let mut candidates: Vec<String> = Vec::new();
        for address in first.into_iter().chain(configured).chain(&self.fallbacks).chain(last) {
            if !address.is_empty() && !candidates.contains(address) {
                candidates.push(address.clone());
            }
        }
        candidates
    }
}
