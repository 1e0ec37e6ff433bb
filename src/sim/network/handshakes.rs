//! Simulates connection handshakes between nodes, using the TCP transport's logic without sockets.

use std::collections::BTreeMap;
use std::time::Duration;

use crate::raft::rng::Rng;
use crate::raft::{Epoch, Incarnation, NodeId};
use crate::sim::context::Context;
use crate::sim::coverage::Situation;
use crate::sim::host::{Hosts, node_id};
use crate::sim::plan::{MS, SECOND, log_uniform};
use crate::transport::cluster_id;
use crate::transport::faults::Rules;
use crate::transport::tcp::PeerStoreRecord;
use crate::transport::tcp::first_start::FirstStart;
use crate::transport::tcp::introduction::BootstrapReply;
use crate::transport::tcp::node_info::MemberIds;
use crate::transport::tcp::redial::{Attempt, Backoff, CONNECT_TIMEOUT, HANDSHAKE_TIMEOUT, listen_for_members};
use crate::transport::tcp::refusals::Refusals;

const CLUSTER_NAME: &str = "sim";

/// The handshake records that a data directory holds in addition to the store.
#[derive(Clone, Debug, Default)]
pub(in crate::sim) struct PeerRecords {
    /// One record for each time the node started on this store, oldest first. Each record has a
    /// random number, and the first record's number is the store's id.
    starts: Vec<Incarnation>,
    /// The last known state of each peer's store, by host.
    met: BTreeMap<usize, PeerStoreRecord>,
    refusals: Refusals,
    /// Only the first-start check looks at the cluster's ID.
    cluster: Option<ClusterChange>,
}

/// How a store's cluster differs from the one that the founders would bootstrap.
#[derive(Clone, Copy, Debug)]
pub(in crate::sim) enum ClusterChange {
    /// It was recovered, and so has the same name but another ID.
    Recovered,
    /// It has another name.
    Unrelated,
}

pub(in crate::sim) struct Handshakes {
    /// The handshake records of each host.
    records: Vec<PeerRecords>,
    /// The last handshake between each dialing host and accepting host: both hosts' `incarnation`
    /// counters at the time, and whether the handshake succeeded.
    last: BTreeMap<(usize, usize), ([u64; 2], bool)>,
    starts: u128,
    /// The coverage counter for refused handshakes, if they are counted.
    refusal_situation: Option<Situation>,
}

impl Handshakes {
    pub(super) fn new(hosts: usize, refusal_situation: Option<Situation>) -> Self {
        Self { records: vec![PeerRecords::default(); hosts], last: BTreeMap::new(), starts: 0, refusal_situation }
    }

    pub(super) fn record_start(&mut self, host: usize) {
        self.starts += 1;
        let starts = &mut self.records[host].starts;
        starts.push(Incarnation { epoch: Epoch(starts.len() as u64 + 1), boot: self.starts });
    }

    pub(super) fn has_met_peers(&self, host: usize) -> bool {
        !self.records[host].met.is_empty()
    }

    pub(super) fn is_excluded(&self, host: usize) -> bool {
        self.records[host].refusals.excludes_node()
    }

    pub(in crate::sim) fn copy_records(&self, host: usize) -> PeerRecords {
        self.records[host].clone()
    }

    pub(in crate::sim) fn replace_records(&mut self, host: usize, records: PeerRecords) {
        self.records[host] = records;
    }

    /// Erases what a host has recorded about its peers' stores.
    pub(in crate::sim) fn forget_peers(&mut self, host: usize) {
        self.records[host].met.clear();
    }

    /// Returns whether a node has started, and every peer has seen its latest start.
    pub(in crate::sim) fn is_latest_start_known(&self, host: usize) -> bool {
        let newest = self.records[host].starts.last().copied();
        let mut peers = (0..self.records.len()).filter(|peer| *peer != host);
        newest.is_some()
            && peers.all(|peer| self.records[peer].met.get(&host).and_then(PeerStoreRecord::newest) == newest)
    }

    /// Returns whether the transport would deliver a message, performing a handshake if needed.
    pub(super) fn is_admitted(&mut self, ctx: &mut Context<'_>, hosts: &Hosts, from: usize, to: usize) -> bool {
        let is_connected = match self.last.get(&(from, to)) {
            Some((incarnations, success)) if *incarnations == [from, to].map(|host| hosts[host].incarnation()) => {
                *success
            }
            _ => self.shake_hands(ctx, hosts, from, to),
        };
        is_connected && !self.is_excluded(from) && !self.is_excluded(to)
    }

    /// Performs a handshake and returns whether both sides accept each other. The dialer checks the
    /// acceptor's store first.
    fn shake_hands(&mut self, ctx: &mut Context<'_>, hosts: &Hosts, dialer: usize, acceptor: usize) -> bool {
        let Self { records, last, .. } = self;
        let sides = [(dialer, acceptor), (acceptor, dialer)];
        let success = sides.into_iter().all(|(checker, checked)| {
            let starts = records[checked].starts.clone();
            let Some(first) = starts.first() else { return false };
            let result = records[checker].met.entry(checked).or_default().check(first.boot, &starts);
            if let (Err(refusal), Some(local_members)) = (result, hosts[checked].members()) {
                records[checked].refusals.refused(node_id(checker), refusal, local_members);
            }
            result.is_ok()
        });
        for (peer, host) in sides.into_iter().filter(|_| success) {
            let committed = hosts[peer].members().filter(|members| Some(members.index()) <= hosts[peer].commit());
            if let Some(local_members) = hosts[host].members() {
                records[host].refusals.accepted(node_id(peer), committed.map(MemberIds::of).as_ref(), local_members);
            }
        }
        last.insert((dialer, acceptor), ([dialer, acceptor].map(|host| hosts[host].incarnation()), success));
        if !success && let Some(situation) = self.refusal_situation {
            ctx.coverage.hit(situation);
        }
        success
    }

    /// Makes every node dial the members of its configuration, even if it has no message for them.
    pub(in crate::sim) fn redial(&mut self, ctx: &mut Context<'_>, hosts: &Hosts, rules: &Rules) {
        for from in 0..hosts.len() {
            for to in 0..hosts.len() {
                if dials(hosts, rules, from, to) && hosts[to].is_up() {
                    self.shake_hands(ctx, hosts, from, to);
                }
            }
        }
    }

    /// Gives a host's store another cluster ID, as `recover` does or as another cluster has.
    pub(in crate::sim) fn change_cluster(&mut self, host: usize, change: ClusterChange) {
        self.records[host].cluster = Some(change);
        self.forget_peers(host);
    }

    /// Runs the `--bootstrap-once` check for a host with an empty data directory. On failure,
    /// returns the member that shows that the cluster already exists.
    pub(in crate::sim) fn check_first_start(
        &self,
        rng: &mut Rng,
        hosts: &Hosts,
        rules: &Rules,
        host: usize,
    ) -> Result<(), NodeId> {
        let founders = &hosts[host].options.configuration;
        let founded = cluster_id::derive(CLUSTER_NAME, founders, false);
        let mut evidence = FirstStart::new(CLUSTER_NAME, founded, founders.members());
        let downtime = Duration::from_micros(log_uniform(rng, MS, 120 * SECOND));
        for peer in (0..hosts.len()).filter(|peer| *peer != host && hosts[*peer].is_up()) {
            let cluster = match self.records[peer].cluster {
                None => founded,
                Some(ClusterChange::Recovered) => cluster_id::successor(founded, 1),
                Some(ClusterChange::Unrelated) => cluster_id::with_name(founded, "other"),
            };
            let was_refused = self.last.get(&(peer, host)).is_some_and(|(_, success)| !success);
            if dials(hosts, rules, peer, host) && wait_for_dial(rng, was_refused, downtime) <= listen_for_members() {
                evidence.on_call(node_id(peer), cluster);
            }
            if founders.is_member(node_id(peer)) && !rules.is_cut(node_id(host), node_id(peer)) {
                let remembers = self.records[peer].met.contains_key(&host);
                let reply = if remembers { BootstrapReply::Remembered } else { BootstrapReply::New { cluster } };
                evidence.on_reply(node_id(peer), &reply)?;
            }
        }
        evidence.decide()
    }
}

/// Returns how long a host that has been down for `downtime` listens until one peer dials it. The
/// peer pauses as the transport does. While the host is down, its attempts fail at once, or hang
/// until they time out.
fn wait_for_dial(rng: &mut Rng, was_refused: bool, downtime: Duration) -> Duration {
    let failing = [Duration::ZERO, CONNECT_TIMEOUT, CONNECT_TIMEOUT + HANDSHAKE_TIMEOUT][rng.below(3) as usize];
    let mut backoff = Backoff::new();
    let mut dials_at = backoff.pause_after(if was_refused { Attempt::Refused } else { Attempt::WasStable }, rng);
    while dials_at < downtime {
        dials_at += failing + backoff.pause_after(Attempt::Failed, rng);
    }
    dials_at.saturating_sub(downtime)
}

/// Returns whether `from` is running, has `to` in its configuration and can reach it.
fn dials(hosts: &Hosts, rules: &Rules, from: usize, to: usize) -> bool {
    let is_listed = hosts[from].members().is_some_and(|members| members.is_member(node_id(to)));
    from != to && is_listed && !rules.is_cut(node_id(from), node_id(to))
}
