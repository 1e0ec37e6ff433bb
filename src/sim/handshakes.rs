//! Simulates connection handshakes between nodes, using the TCP transport's logic without sockets.

use std::collections::BTreeMap;

use super::world::World;
use crate::raft::{Epoch, Incarnation, NodeId};
use crate::transport::cluster_id;
use crate::transport::tcp::PeerStoreRecord;
use crate::transport::tcp::first_start::FirstStart;
use crate::transport::tcp::introduction::BootstrapReply;
use crate::transport::tcp::node_info::MemberIds;
use crate::transport::tcp::refusals::Refusals;

const CLUSTER_NAME: &str = "sim";

/// The handshake records that a data directory holds in addition to the store.
#[derive(Clone, Debug, Default)]
pub(super) struct PeerRecords {
    /// One record for each time the node started on this store, oldest first. The random number in
    /// the first record serves as the store's id.
    pub(super) starts: Vec<Incarnation>,
    /// The last known state of each peer's store, by host.
    pub(super) met: BTreeMap<usize, PeerStoreRecord>,
    refusals: Refusals,
}

pub(super) struct Handshakes {
    /// The handshake records of each host.
    pub(super) records: Vec<PeerRecords>,
    /// For each pair of dialer and acceptor, their incarnations at the last handshake and whether
    /// that handshake succeeded.
    last: BTreeMap<(usize, usize), ([u64; 2], bool)>,
    starts: u128,
}

impl Handshakes {
    pub(super) fn new(hosts: usize) -> Self {
        Self { records: vec![PeerRecords::default(); hosts], last: BTreeMap::new(), starts: 0 }
    }

    pub(super) fn record_start(&mut self, host: usize) {
        self.starts += 1;
        let starts = &mut self.records[host].starts;
        starts.push(Incarnation { epoch: Epoch(starts.len() as u64 + 1), boot: self.starts });
    }

    pub(super) fn has_met_peers(&self, host: usize) -> bool {
        !self.records[host].met.is_empty()
    }
}

impl World<'_> {
    pub(super) fn is_excluded(&self, host: usize) -> bool {
        self.handshakes.as_ref().is_some_and(|handshakes| handshakes.records[host].refusals.excludes_node())
    }

    /// Returns whether the transport would deliver a message, performing a handshake if needed.
    pub(super) fn is_admitted(&mut self, from: usize, to: usize) -> bool {
        let Some(handshakes) = &self.handshakes else { return true };
        let is_connected = match handshakes.last.get(&(from, to)) {
            Some((incarnations, success)) if *incarnations == [from, to].map(|host| self.hosts[host].incarnation) => {
                *success
            }
            _ => self.shake_hands(from, to),
        };
        is_connected && !self.is_excluded(from) && !self.is_excluded(to)
    }

    /// Performs a handshake and returns whether both sides accept each other. The dialer checks the
    /// acceptor's store first.
    fn shake_hands(&mut self, dialer: usize, acceptor: usize) -> bool {
        let Self { handshakes: Some(Handshakes { records, last, .. }), hosts, .. } = self else { return true };
        let sides = [(dialer, acceptor), (acceptor, dialer)];
        let success = sides.into_iter().all(|(checker, checked)| {
            let starts = records[checked].starts.clone();
            let Some(first) = starts.first() else { return false };
            let result = records[checker].met.entry(checked).or_default().check(first.boot, &starts);
            if let (Err(refusal), Some(local_members)) = (result, hosts[checked].members()) {
                records[checked].refusals.refused(Self::id(checker), refusal, local_members);
            }
            result.is_ok()
        });
        for (peer, host) in sides.into_iter().filter(|_| success) {
            let committed = hosts[peer].members().filter(|members| Some(members.index()) <= hosts[peer].commit());
            if let Some(local_members) = hosts[host].members() {
                records[host].refusals.accepted(Self::id(peer), committed.map(MemberIds::of).as_ref(), local_members);
            }
        }
        last.insert((dialer, acceptor), ([dialer, acceptor].map(|host| hosts[host].incarnation), success));
        if !success {
            self.count_refused_store();
        }
        success
    }

    /// Returns whether `from` is running, has `to` in its configuration and can reach it.
    fn dials(&self, from: usize, to: usize) -> bool {
        let is_listed = self.hosts[from].members().is_some_and(|members| members.is_member(Self::id(to)));
        from != to && is_listed && !self.net.rules().is_cut(Self::id(from), Self::id(to))
    }

    /// Makes every node dial the members of its configuration, even if it has no message for them.
    pub(super) fn redial(&mut self) {
        for from in 0..self.hosts.len() {
            for to in 0..self.hosts.len() {
                if self.dials(from, to) && self.hosts[to].is_up() {
                    self.shake_hands(from, to);
                }
            }
        }
    }

    /// Runs the `--bootstrap-once` check for a host with an empty data directory. On failure,
    /// returns the member that shows that the cluster already exists.
    pub(super) fn check_first_start(&self, host: usize) -> Result<(), NodeId> {
        let founders = &self.hosts[host].options.configuration;
        let cluster = cluster_id::of(CLUSTER_NAME, founders, false);
        let mut evidence = FirstStart::new(CLUSTER_NAME, cluster, founders.members());
        for peer in (0..self.hosts.len()).filter(|peer| self.dials(*peer, host)) {
            evidence.on_call(Self::id(peer), cluster);
            if founders.is_member(Self::id(peer)) {
                let remembers = self.handshakes.as_ref().is_some_and(|all| all.records[peer].met.contains_key(&host));
                let reply = if remembers { BootstrapReply::Remembered } else { BootstrapReply::New { cluster } };
                evidence.on_reply(Self::id(peer), &reply)?;
            }
        }
        evidence.decide()
    }
}
