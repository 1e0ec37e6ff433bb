//! Discovers the members of a cluster, and maintains the connections to them.
//!
//! The session connects to every member that any node lists, and ignores nodes of other clusters.
//! An unresponsive node is shown as unreachable instead of down, unless it announced its own exit.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::endpoints;
use super::lockout::{self, Stranger};
use super::other_clusters::{self, Cluster, Witnesses};
use crate::model::exchange::{ConnectionState, Member, NodeEvent, Precondition, SubscriptionLevel, WAITING_EPOCH};
use crate::model::signal::Reading;
use crate::model::{
    Alarm, AlarmKind, ClusterEvent, ClusterEventKind, ConnectionInfo, EngineInfo, InjectedKind, Lockout, MemberLabel,
    NodeView, RunState, cluster_view,
};
use crate::model::{Setting, message};
use crate::node::meters::Rate;
use crate::raft::{Configuration, Epoch, NodeId, Role};
use crate::session::launcher::Pods;
use crate::session::member::{Dial, MemberSnapshot, MemberState, NodeHandle, PolledState};
use crate::util::time::{ClusterTime, RealTime, whole_micros};

/// The delay before reconnecting to an address that belongs to another cluster.
const RECHECK_FOREIGN: Duration = Duration::from_secs(15);
/// The same while no member of the session's own cluster answers.
pub(super) const RECHECK_LOCKOUT: Duration = Duration::from_secs(1);

/// A node closes its connections when a timed crash begins and when it ends. For this long afterwards,
/// it counts as being in the state that it has announced.
const RECONNECT_GRACE: Duration = Duration::from_secs(5);

/// The connection to one node.
pub(super) struct Node {
    pub(super) address: String,
    pub(super) handle: Arc<dyn NodeHandle>,
    /// The node's state as of the last poll.
    pub(super) snapshot: MemberSnapshot,
    /// The node's epoch (start count), and how far the session's clock is ahead of the node's, in
    /// microseconds. The offset is valid only for that epoch.
    ahead_us: Option<(Option<Epoch>, i64)>,
    /// The last state that had a report. A node that a fault keeps down sends none.
    last_reported: Option<Arc<MemberState>>,
    /// Whether the address comes from another node.
    is_discovered: bool,
}

impl Node {
    /// Returns the epoch of the node's latest run.
    pub(super) fn last_epoch(&self) -> Option<Epoch> {
        match self.snapshot.identity.as_ref()?.epoch {
            WAITING_EPOCH => Some(self.last_reported.as_ref()?.report.as_ref()?.epoch),
            epoch => Some(epoch),
        }
    }

    /// Whether an injected fault has halted the node only a moment ago, so that it may yet begin to wait.
    pub(super) fn has_just_halted(&self, now: Instant) -> bool {
        let since = if let ConnectionState::Lost { since, .. } = self.snapshot.connection { since } else { now };
        let run_state = self.snapshot.state.as_ref().map(|state| &state.run_state);
        now < since + RECONNECT_GRACE && run_state.is_some_and(RunState::is_halted_by_fault)
    }

    /// Returns the state of a node that is entering a timed crash, is in one, or is leaving it.
    fn waiting_state(&self, now: Instant) -> Option<&MemberState> {
        let state = self.snapshot.state.as_deref().filter(|state| self.snapshot.is_remote && state.polled.is_none())?;
        let epoch = self.snapshot.identity.as_ref()?.epoch;
        let is_entering = matches!(state.run_state, RunState::Crashed { .. })
            && state.faults.iter().any(|fault| fault.kind == InjectedKind::TimedCrash)
            && state.report.as_ref().is_some_and(|report| report.epoch == epoch);
        let is_current = match &self.snapshot.connection {
            ConnectionState::Lost { failure: Some(_), since, .. } => now < *since + RECONNECT_GRACE,
            _ => true,
        };
        let is_waiting = epoch == WAITING_EPOCH && state.run_state != RunState::Running;
        (is_current && (is_entering || is_waiting)).then_some(state)
    }

    pub(super) fn is_live(&self) -> bool {
        self.snapshot.connection == ConnectionState::Live
    }

    pub(super) fn polled(&self) -> Option<&PolledState> {
        self.snapshot.state.as_ref()?.polled.as_ref()
    }

    /// Returns whether the address may lead to several members. Such a connection is used only if
    /// there is no direct one.
    pub(super) fn is_shared(&self) -> bool {
        self.polled().is_some_and(|polled| polled.is_shared_address)
    }

    pub(super) fn is_direct(&self) -> bool {
        self.is_live() && !self.is_shared()
    }

    /// Returns the members that this node lists.
    pub(super) fn members(&self) -> impl Iterator<Item = &Member> {
        let of_identity = self.snapshot.identity.as_ref().map(|identity| &identity.members);
        self.snapshot.state.as_ref().map(|state| &state.members).or(of_identity).into_iter().flatten()
    }

    pub(super) fn id(&self) -> Option<NodeId> {
        // A shared address may lead to several members. Return no ID once its connection has
        // failed. Otherwise the failure would be blamed on whichever member last responded there.
        self.snapshot.identity.as_ref().map(|identity| identity.node).filter(|_| self.is_live() || !self.is_shared())
    }

    pub(super) fn configuration(&self) -> Option<&Configuration> {
        self.snapshot.report()?.configuration.as_ref()
    }
}

/// What was last found at an address that belongs to another cluster.
struct Foreign {
    alarm: Alarm,
    /// What it knows about the session's cluster, if it has given way to that.
    succession: Option<Alarm>,
    /// The ID of that cluster, unless it has the session's ID and stores.
    cluster: Option<u128>,
    checked_at: Instant,
}

impl Foreign {
    /// Whether it is a node of a cluster that the session's has replaced, and no longer serves.
    const fn has_given_way(&self) -> bool {
        matches!(self.alarm.kind, AlarmKind::Predecessor { has_given_way: true, .. })
    }
}

/// What the nodes have sent since the hub last asked.
pub(super) struct Taken {
    /// The events, in time order.
    pub events: Vec<ClusterEvent>,
    pub missed: u64,
    pub readings: Vec<(NodeId, Reading)>,
}

/// The connections to all known members.
pub(super) struct Nodes {
    dial: Dial,
    pods: Option<Arc<dyn Pods>>,
    detail: SubscriptionLevel,
    started: Instant,
    /// The addresses that the user listed.
    listed: Vec<String>,
    open: Vec<Node>,
    /// The listed addresses that were closed because another one led to the same node. They may be
    /// names that outlast that other address.
    spare: BTreeSet<String>,
    /// The node that answered at each advertised address that was closed as a duplicate.
    answered_by: BTreeMap<String, NodeId>,
    members: BTreeMap<NodeId, Member>,
    labels: BTreeMap<NodeId, MemberLabel>,
    /// The newest configuration that the nodes have reported.
    configuration: Option<Configuration>,
    /// The session's cluster, once a node has named one.
    cluster: Option<Cluster>,
    foreign: BTreeMap<String, Foreign>,
    /// Since when no member has answered.
    alone_since: Option<Instant>,
    /// Since when most members have refused the session.
    denied_since: Option<Instant>,
    witnesses: Arc<Witnesses>,
    /// When each member without a connection was first found unreachable.
    unreached_since: BTreeMap<NodeId, Instant>,
    /// The nodes that acknowledged a crash request, each with its epoch and the session time of the
    /// crash.
    crashed: BTreeMap<NodeId, (Epoch, RealTime)>,
    /// When each node was first seen in its timed crash.
    waiting_since: BTreeMap<NodeId, RealTime>,
    /// The node that reports applied client commands.
    reporter: Option<NodeId>,
    has_changed: bool,
    traffic: Rate,
    /// The total bytes transferred when the throughput was last measured.
    traffic_before: u64,
}

impl Nodes {
    /// Connects to the given addresses.
    pub(super) fn new(
        dial: Dial,
        pods: Option<Arc<dyn Pods>>,
        detail: SubscriptionLevel,
        addresses: &[String],
        started: Instant,
    ) -> Self {
        let mut nodes = Self {
            dial,
            pods,
            detail,
            started,
            listed: addresses.to_vec(),
            open: Vec::new(),
            spare: BTreeSet::new(),
            answered_by: BTreeMap::new(),
            members: BTreeMap::new(),
            labels: BTreeMap::new(),
            configuration: None,
            cluster: None,
            foreign: BTreeMap::new(),
            alone_since: None,
            denied_since: None,
            witnesses: Arc::default(),
            unreached_since: BTreeMap::new(),
            crashed: BTreeMap::new(),
            waiting_since: BTreeMap::new(),
            reporter: None,
            has_changed: false,
            traffic: Rate::default(),
            traffic_before: 0,
        };
        for address in addresses {
            nodes.open(address);
        }
        nodes
    }

    pub(super) fn open(&mut self, address: &str) {
        self.connect(address, false);
    }

    fn connect(&mut self, address: &str, is_discovered: bool) {
        if self.open.iter().any(|node| node.address == address) || self.open.len() >= cluster_view::MEMBERS_MAX {
            return;
        }
        let handle = (self.dial)(address);
        handle.follow(self.detail);
        let snapshot = handle.snapshot();
        let address = address.to_owned();
        self.open.push(Node { address, handle, snapshot, ahead_us: None, last_reported: None, is_discovered });
    }

    pub(super) fn listed(&self) -> &[String] {
        &self.listed
    }

    pub(super) const fn cluster(&self) -> Option<&Cluster> {
        self.cluster.as_ref()
    }

    pub(super) fn all(&self) -> &[Node] {
        &self.open
    }

    /// Returns the best connection to a node, preferring live and direct ones.
    pub(super) fn get(&self, id: NodeId) -> Option<&Node> {
        self.open.iter().filter(|node| node.id() == Some(id)).min_by_key(|node| (!node.is_live(), node.is_shared()))
    }

    pub(super) fn direct(&self, id: NodeId) -> Option<&Node> {
        self.get(id).filter(|node| node.is_direct())
    }

    pub(super) fn live(&self, id: NodeId) -> Option<&Node> {
        self.get(id).filter(|node| node.is_live())
    }

    /// Returns the IDs of all members, in ascending order.
    pub(super) fn ids(&self) -> Vec<NodeId> {
        self.members.keys().copied().collect()
    }

    /// Returns the address at which a member's peers reach it, if known.
    pub(super) fn peer_address(&self, id: NodeId) -> Option<&str> {
        self.members.get(&id).map(|member| member.peer_address.as_str()).filter(|address| !address.is_empty())
    }

    /// Returns the handles of all connected members.
    pub(super) fn handles(&self) -> BTreeMap<NodeId, Arc<dyn NodeHandle>> {
        let handle = |id: NodeId| Some((id, Arc::clone(&self.live(id)?.handle)));
        self.members.keys().copied().filter_map(handle).collect()
    }

    /// Returns a precondition built from the node's current epoch (start count), term and role.
    pub(super) fn precondition(&self, node: NodeId) -> Option<Precondition> {
        let report = self.live(node)?.snapshot.report()?;
        Some(Precondition { epoch: report.epoch, term: report.term?, role: report.role? })
    }

    pub(super) fn witnesses(&self) -> Arc<Witnesses> {
        Arc::clone(&self.witnesses)
    }

    /// Returns the connected nodes that no other node overrules.
    fn credible(&self) -> impl Iterator<Item = &Node> {
        self.open.iter().filter(|node| node.is_live() && !self.witnesses.overrule(&node.snapshot))
    }

    /// Returns the node of this cluster that claims leadership in the highest term.
    pub(super) fn leader(&self) -> Option<NodeId> {
        let leads = |node: &Node| {
            let report = node.snapshot.report().filter(|report| report.role == Some(Role::Leader))?;
            Some((report.term, node.snapshot.state.as_ref()?.id))
        };
        self.credible().filter_map(leads).max().map(|(_, node)| node)
    }

    /// Returns the newest reported configuration. Before the first report, all nodes count as
    /// voters. If the reports contain no configuration, returns `Configuration::unknown()`.
    pub(super) fn configuration(&self, all: &[NodeView]) -> Configuration {
        let lacks_configuration =
            |node: &Node| node.snapshot.report().is_some_and(|report| report.configuration.is_none());
        self.configuration.clone().unwrap_or_else(|| {
            if all.is_empty() || self.open.iter().any(lacks_configuration) {
                Configuration::unknown()
            } else {
                Configuration::new(all.iter().map(|node| node.id))
            }
        })
    }

    /// Reads the latest state of each connection.
    pub(super) fn read_snapshots(&mut self) {
        for node in &mut self.open {
            let snapshot = node.handle.snapshot();
            self.has_changed |=
                snapshot.last_seen_at != node.snapshot.last_seen_at || snapshot.connection != node.snapshot.connection;
            if self.detail == SubscriptionLevel::Leadership {
                self.has_changed |=
                    snapshot.state.as_ref().map(Arc::as_ptr) != node.snapshot.state.as_ref().map(Arc::as_ptr);
            }
            if snapshot.report().is_some() {
                node.last_reported.clone_from(&snapshot.state);
            }
            node.snapshot = snapshot;
        }
    }

    /// Updates the membership, connects to new members, and closes connections that are no longer
    /// needed.
    pub(super) fn poll(&mut self, at: Instant) {
        self.read_snapshots();
        self.close_foreign(at);
        let live = self.credible().filter_map(Node::configuration);
        let known = live.filter(|known| !known.voters().is_empty());
        // Prefer the leader's configuration. A partitioned node may have a configuration with a
        // higher index, but that one will be rolled back.
        let of_leader = self.leader().and_then(|leader| self.live(leader)?.configuration());
        if let Some(newest) = of_leader.or_else(|| known.max_by_key(|known| known.index())) {
            self.configuration = Some(newest.clone());
        }
        // Old handshakes and lagging nodes may still list members that have been removed.
        let configuration = self.configuration.clone().unwrap_or_else(Configuration::unknown);
        // In an external engine, a server may respond without ever having joined. Count it as a
        // member only if the configuration lists it.
        let is_polled = self.open.iter().any(|node| node.polled().is_some());
        let is_outside = |id| {
            configuration.has_removed(id)
                || (is_polled && !configuration.voters().is_empty() && !configuration.is_member(id))
        };
        let mut wanted = BTreeSet::new();
        for node in &self.open {
            let of_identity = node.snapshot.identity.iter().flat_map(|identity| &identity.members);
            let of_state = node.snapshot.state.iter().flat_map(|state| &state.members);
            for member in of_identity.chain(of_state).filter(|member| !is_outside(member.id)) {
                let in_pod = self.in_pod(member).filter(|_| !is_polled);
                let member = in_pod.as_ref().unwrap_or(member);
                if let Some(address) = &member.control_address {
                    wanted.insert((member.id, address.clone()));
                }
                if self.members.len() < cluster_view::MEMBERS_MAX || self.members.contains_key(&member.id) {
                    let known = self.members.entry(member.id).or_insert_with(|| member.clone());
                    let is_authoritative = if node.polled().is_some() {
                        node.is_live() && node.configuration().is_some()
                    } else {
                        member.control_address.is_some()
                    };
                    if is_authoritative && known != member {
                        *known = member.clone();
                    }
                }
            }
        }
        for state in self.open.iter().filter_map(|node| node.snapshot.state.as_ref()) {
            self.labels.extend(state.labels.iter().cloned());
        }
        self.labels.retain(|id, _| self.members.contains_key(id));
        self.follow_addresses(&wanted);
        let gone: Vec<_> = self.members.extract_if(.., |id, _| is_outside(*id)).collect();
        let is_gone = |node: &Node| {
            let is_address_of = |(_, member): &(NodeId, Member)| member.control_address.as_ref() == Some(&node.address);
            node.id().is_some_and(|id| configuration.has_removed(id)) || gone.iter().any(is_address_of)
        };
        self.open.retain(|node| {
            node.is_live() || !is_gone(node) || (!self.labels.is_empty() && self.listed.contains(&node.address))
        });
        self.close_duplicates();
        self.choose_reporter();
    }

    /// Returns a native node with the address of its pod, which outlasts the one that it advertises.
    fn in_pod(&self, member: &Member) -> Option<Member> {
        let address = self.pods.as_ref()?.control_address(member)?;
        Some(Member { control_address: Some(address), ..member.clone() })
    }

    /// Connects to the addresses that the nodes give for members without a connection. Those change
    /// whenever a pod is replaced, so it also drops the outdated ones, and returns to the listed
    /// addresses if no other works.
    fn follow_addresses(&mut self, wanted: &BTreeSet<(NodeId, String)>) {
        let is_wanted = |address: &String| wanted.iter().any(|(_, wanted)| wanted == address);
        self.open.retain(|node| is_wanted(&node.address) || !node.is_discovered || node.snapshot.identity.is_some());
        self.answered_by.retain(|address, _| is_wanted(address));
        for (id, address) in wanted {
            if self.direct(*id).is_none() && !self.foreign.contains_key(address) {
                self.connect(address, !self.listed.contains(address));
            }
        }
        if self.alone_since.is_some() {
            for address in std::mem::take(&mut self.spare) {
                self.open(&address);
            }
        }
    }

    /// Chooses the one node that reports applied commands. Prefers the leader, because it applies
    /// them first. Without a leader, keeps the previous choice if it is still connected, or else
    /// picks any connected node.
    fn choose_reporter(&mut self) {
        let SubscriptionLevel::Events { interval_ms } = self.detail else { return };
        let any = || self.credible().find_map(Node::id);
        let before = self.reporter.filter(|node| self.live(*node).is_some());
        self.reporter = self.leader().or(before).or_else(any);
        for node in &self.open {
            let reports = self.reporter.is_some() && node.id() == self.reporter;
            node.handle.follow(if reports { SubscriptionLevel::Everything { interval_ms } } else { self.detail });
        }
    }

    /// Changes the subscription on all present and future connections.
    pub(super) fn follow(&mut self, detail: SubscriptionLevel) {
        self.detail = detail;
        for node in &self.open {
            node.handle.follow(detail);
        }
    }

    /// Sets the interval at which nodes report their state, unless the session follows only the leadership.
    pub(super) fn set_report_interval(&mut self, interval: Duration) {
        let wanted_ms = interval.as_millis() as u32;
        match self.detail {
            SubscriptionLevel::Events { interval_ms } if interval_ms != wanted_ms => {
                self.detail = SubscriptionLevel::Events { interval_ms: wanted_ms };
                self.choose_reporter();
            }
            SubscriptionLevel::States { interval_ms } if interval_ms != wanted_ms => {
                self.follow(SubscriptionLevel::States { interval_ms: wanted_ms });
            }
            _ => {}
        }
    }

    /// Closes the connections to nodes of other clusters, and tries those addresses again from time
    /// to time.
    fn close_foreign(&mut self, now: Instant) {
        if self.cluster.is_none() {
            self.cluster = other_clusters::most_common(&self.open);
        }
        let Some(cluster) = &mut self.cluster else { return };
        cluster.learn_from(&self.open);
        let witnesses = Witnesses::new(&self.open, cluster);
        let alarms: Vec<_> =
            self.open.iter().map(|node| other_clusters::alarm(node, &self.open, &witnesses, cluster)).collect();
        for (index, alarm) in alarms.into_iter().enumerate().rev() {
            let node = &self.open[index];
            let is_unreported =
                node.is_live() && (node.snapshot.state.is_none() || !other_clusters::is_comparable(node));
            if let Some(alarm) = alarm {
                let other = if cluster.has(&node.snapshot) { None } else { Cluster::of(node).map(|it| it.id) };
                let mut foreign = Foreign { alarm, succession: None, cluster: other, checked_at: now };
                if foreign.has_given_way() {
                    foreign.succession = other_clusters::succession_alarm(node, cluster);
                }
                self.foreign.insert(self.open.remove(index).address, foreign);
            } else if node.snapshot.connection != ConnectionState::Connecting && !is_unreported {
                self.foreign.remove(&node.address);
            }
        }
        self.witnesses = Arc::new(witnesses);
        let is_alone = !self.open.iter().any(Node::is_live);
        self.alone_since = if is_alone { self.alone_since.or(Some(now)) } else { None };
        let interval = if is_alone { RECHECK_LOCKOUT } else { RECHECK_FOREIGN };
        let due = self.foreign.iter().filter(|(_, foreign)| now - foreign.checked_at >= interval);
        for address in due.map(|(address, _)| address.clone()).collect::<Vec<_>>() {
            self.open(&address);
        }
    }

    /// Returns why no member serves the session, if the cause is not an outage.
    pub(super) fn lockout(&mut self, now: Instant) -> Option<Lockout> {
        let denial = lockout::denial(&self.open, self.members.len());
        self.denied_since = if denial.is_some() { self.denied_since.or(Some(now)) } else { None };
        let alone_since = self.alone_since?;
        if let Some((reason, since)) = denial.zip(self.denied_since) {
            return Some(lockout::by_denial(reason, now - since));
        }
        let mut strangers = Vec::new();
        // A member may have returned to an address since that was checked.
        let mut is_settled = true;
        for (address, foreign) in &self.foreign {
            is_settled &= foreign.checked_at >= alone_since + RECHECK_LOCKOUT;
            strangers.extend(foreign.cluster.map(|cluster| Stranger { address, cluster, node: foreign.alarm.node }));
        }
        for node in self.open.iter().filter(|node| !self.foreign.contains_key(&node.address)) {
            is_settled &= node.snapshot.connection.has_failed();
        }
        lockout::by_strangers(&strangers, self.members.len().max(self.listed.len()), is_settled)
    }

    /// Closes duplicate connections to each node, keeping the first live one. That waits until
    /// `close_foreign` has had the chance to find that they lead to different servers.
    fn close_duplicates(&mut self) {
        let mut served = BTreeSet::new();
        let mut live: BTreeSet<_> = self.open.iter().filter(|node| node.is_direct()).filter_map(Node::id).collect();
        for node in self.open.iter().filter(|node| node.is_direct() && !other_clusters::is_comparable(node)) {
            live.retain(|id| Some(*id) != node.id());
        }
        let duplicates = self.open.extract_if(.., |node| match node.id() {
            Some(id) if live.contains(&id) && !node.is_shared() => !(node.is_live() && served.insert(id)),
            Some(_) | None => false,
        });
        for node in duplicates.filter(|node| node.polled().is_none()) {
            if let Some(id) = node.id().filter(|_| node.is_live()) {
                self.answered_by.insert(node.address.clone(), id);
            }
            if self.listed.contains(&node.address) {
                self.spare.insert(node.address);
            }
        }
    }

    /// Returns the subset of `addresses` that belong to another cluster.
    pub(super) fn foreign_among(&self, addresses: &[String]) -> Vec<String> {
        addresses.iter().filter(|address| self.foreign.contains_key(*address)).cloned().collect()
    }

    /// Whether the node at each of these foreign addresses has given way to the session's cluster.
    pub(super) fn have_all_given_way(&self, addresses: &[String]) -> bool {
        addresses.iter().all(|address| self.foreign.get(address).is_some_and(Foreign::has_given_way))
    }

    /// Returns whether the first attempt to connect to any of `addresses` is still in progress.
    pub(super) fn is_connecting(&self, addresses: &[String]) -> bool {
        let is_connecting = |node: &Node| node.snapshot.connection == ConnectionState::Connecting;
        self.open.iter().any(|node| addresses.contains(&node.address) && is_connecting(node))
    }

    /// Returns alarms for the addresses that do not lead to a member of this cluster.
    pub(super) fn alarms(&self, engine: &EngineInfo) -> Vec<Alarm> {
        let mut alarms = Vec::new();
        for (address, Foreign { alarm, succession, .. }) in &self.foreign {
            alarms.extend(succession.clone());

            // Only external engines have member IDs that are unique across clusters. So match by ID
            // only if the member has a label, which marks it as external.
            let is_same_member = |member: &&Member| {
                member.control_address.as_ref() == Some(address)
                    || (member.id == alarm.node && self.labels.contains_key(&member.id))
            };
            let member = self.members.values().find(is_same_member).filter(|member| self.live(member.id).is_none());
            if member.is_none() || alarm.kind.is_about_relative() {
                alarms.push(alarm.clone());
            }
            if let Some(member) = member {
                alarms.push(Alarm::of_kind(member.id, AlarmKind::OtherCluster { is_member: true }, alarm.text.clone()));
            }
        }
        if let Some(cluster) = &self.cluster {
            let live = self.open.iter().filter(|node| node.is_live());
            alarms.extend(live.filter_map(|node| other_clusters::succession_alarm(node, cluster)));
        }
        let leader = self.leader().and_then(|id| self.live(id));
        alarms.extend(endpoints::alarms(&self.open, &self.listed, leader, engine));
        alarms
    }

    pub(super) fn take_events(&mut self, now: ClusterTime) -> Taken {
        let mut readings = Vec::new();
        let mut events = Vec::new();
        let mut missed = 0_u64;
        let direct: Vec<_> = self.open.iter().filter(|node| node.is_direct()).map(Node::id).collect();
        let mut served = BTreeSet::new();
        for node in &mut self.open {
            let is_duplicate = node.is_direct() && !served.insert(node.id());
            if is_duplicate || (node.is_shared() && direct.contains(&node.id())) {
                node.handle.take_events();
                continue;
            }
            // A node's clock starts at zero when the node starts, so estimate its offset from the
            // session's clock. Network delay can only make a sample too large. A sample below the
            // estimate is therefore more accurate, and replaces it at once. Larger samples are
            // blended in slowly to follow drift.
            if let Some(state) = &node.snapshot.state {
                let sample = now.as_signed_micros().saturating_sub(state.now.as_signed_micros());
                let epoch = state.report.as_ref().map(|report| report.epoch);
                let ahead = match node.ahead_us {
                    Some((of, ahead)) if of == epoch && ahead < sample => {
                        ahead.saturating_add(sample.saturating_sub(ahead) / 8)
                    }
                    Some(_) | None => sample,
                };
                node.ahead_us = Some((epoch, ahead));
            }
            let ahead = node.ahead_us.map_or(0, |(_, ahead)| ahead);
            for event in node.handle.take_events() {
                match event {
                    NodeEvent::Event(mut event) => {
                        let at_us = event.at.as_signed_micros().saturating_add(ahead);
                        event.at = ClusterTime::from_micros(at_us.max(0).cast_unsigned()).min(now);
                        events.push(event);
                    }
                    NodeEvent::Missed(count) => missed = missed.saturating_add(count),
                    NodeEvent::Readings(new) => {
                        if let Some(id) = node.id() {
                            readings.extend(new.into_iter().map(|reading| (id, reading)));
                        }
                    }
                }
            }
        }
        events.retain(|event| {
            matches!(
                event.kind,
                ClusterEventKind::Node { .. }
                    | ClusterEventKind::Note { .. }
                    | ClusterEventKind::Applied { .. }
                    | ClusterEventKind::Dropped { .. }
                    | ClusterEventKind::Polled { .. }
                    | ClusterEventKind::Finding { .. }
            )
        });
        events.sort_by_key(|event| event.at);
        Taken { events, missed, readings }
    }

    pub(super) const fn has_changed(&self) -> bool {
        self.has_changed
    }

    /// Returns whether, since the previous call, any node has sent a report or any connection has
    /// changed state.
    pub(super) fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.has_changed)
    }

    /// Returns the latest states of the connected nodes.
    pub(super) fn states(&self, now: Instant) -> Vec<Arc<MemberState>> {
        let is_preferred =
            |node: &Node| node.id().and_then(|id| self.live(id)).is_some_and(|best| best.address == node.address);
        let live =
            self.open.iter().filter(|node| node.is_direct() || is_preferred(node) || node.waiting_state(now).is_some());
        live.filter_map(|node| node.snapshot.state.clone()).collect()
    }

    /// Returns the last states of the nodes that an injected fault has just halted. Their faults are still active.
    pub(super) fn halting_states(&self, now: Instant) -> Vec<Arc<MemberState>> {
        let halting = self
            .open
            .iter()
            .filter(|node| !node.is_live() && node.has_just_halted(now) && node.waiting_state(now).is_none());
        halting.filter_map(|node| node.snapshot.state.clone()).collect()
    }

    /// Returns the bytes transferred over all connections, or `None` if all nodes are in this
    /// process.
    fn bytes(&self) -> Option<u64> {
        let remote = self.open.iter().map(|node| &node.snapshot).filter(|snapshot| snapshot.is_remote);
        remote.map(|snapshot| snapshot.bytes).reduce(u64::saturating_add)
    }

    /// Returns the epoch from a connected node's latest handshake.
    pub(super) fn epoch(&self, node: NodeId) -> Option<Epoch> {
        self.live(node)?.snapshot.identity.as_ref().map(|identity| identity.epoch)
    }

    /// Records that a node acknowledged a crash request, so that its disconnection is shown as a
    /// crash.
    pub(super) fn confirm_crash(&mut self, node: NodeId, now: Instant) {
        let epoch = self.get(node).and_then(|node| node.snapshot.identity.as_ref()).map(|identity| identity.epoch);
        if let Some(epoch) = epoch {
            let at = self.real_time(now);
            self.crashed.insert(node, (epoch, at));
        }
    }

    /// Returns whether a node that acknowledged a crash request has since disconnected or
    /// restarted.
    pub(super) fn has_crashed(&self, node: NodeId) -> bool {
        let Some((epoch, _)) = self.crashed.get(&node) else { return false };
        self.epoch(node) != Some(*epoch)
    }

    /// Returns a view of each member.
    pub(super) fn views(&mut self, now: Instant) -> Vec<NodeView> {
        let ids = self.ids();
        let labeled = |id| NodeView { label: self.labels.get(&id).cloned(), ..self.view_of(id, now) };
        let mut views: Vec<_> = ids.into_iter().map(labeled).collect();
        for view in &mut views {
            endpoints::add_indirect_evidence(view, &self.open, &self.listed, self.pods.is_some());
            if let Some(pods) = &self.pods
                && let Some(connection) = &mut view.connection
            {
                let name = view.label.as_ref().map_or("", |label| &label.name);
                connection.pod = pods.trouble(&[&connection.address, &connection.peer_address, name]);
            }
        }
        views
    }

    fn real_time(&self, moment: Instant) -> RealTime {
        RealTime::after(moment.saturating_duration_since(self.started))
    }

    fn view_of(&mut self, id: NodeId, now: Instant) -> NodeView {
        let Some(node) = self.get(id) else { return self.unreached(id, now) };
        let mut snapshot = node.snapshot.clone();
        if self.detail == SubscriptionLevel::Leadership && node.is_live() {
            // The node is silent because nothing that a client needs has changed.
            snapshot.last_seen_at = Some(now);
        }
        let waiting = node.waiting_state(now).map(|state| state.run_state.clone());
        if snapshot.report().is_none() && node.polled().is_none() && node.last_reported.is_some() {
            snapshot.state.clone_from(&node.last_reported);
        }
        let address = node.address.clone();
        self.unreached_since.remove(&id);
        let identity = snapshot.identity.as_deref();
        let epoch = identity.map(|identity| identity.epoch);
        let state = snapshot.state.as_deref();
        let is_present = snapshot.report().is_some_and(|report| Some(report.epoch) == epoch);
        let run_state = state.map_or(RunState::Starting, |state| state.run_state.clone());
        // Use the node ID from the handshake, even if the report contains a different one.
        let mut view = NodeView::from_report(id, run_state, snapshot.report().cloned().unwrap_or_default());
        view.native = state.and_then(|state| state.native.clone()).map(Box::new);
        let failure = snapshot.connection.failure();
        view.run_state = match snapshot.connection {
            ConnectionState::Live if is_present => view.run_state,
            ConnectionState::Live | ConnectionState::Connecting => RunState::Starting,
            ConnectionState::Lost { message: reason, since, .. } => match (&view.run_state, self.crashed.get(&id)) {
                // The node reported why it halted before it disconnected.
                (RunState::Halted { .. }, _) if is_present => view.run_state,
                (_, Some((of, at))) if Some(*of) == epoch => RunState::Crashed { at: *at },
                _ => RunState::Unreachable { since: self.real_time(since), reason },
            },
        };
        let is_waiting = waiting.is_some();
        if let Some(RunState::Crashed { .. }) = waiting {
            let now = self.real_time(now);
            view.run_state = RunState::Crashed { at: *self.waiting_since.entry(id).or_insert(now) };
        } else {
            self.waiting_since.remove(&id);
            view.run_state = waiting.unwrap_or(view.run_state);
        }
        let age = |at: Instant| whole_micros(now.saturating_duration_since(at));
        if let Some(state) = state {
            view.environment = state.environment.clone();
            view.reported_at = state.now;
            view.sent.clone_from(&state.sent);
            view.tail = Arc::clone(&state.tail);
            view.data.clone_from(&state.data);
        }
        view.connection = snapshot.is_remote.then(|| ConnectionInfo {
            peer_address: self.peer_address(view.id).unwrap_or_default().to_owned(),
            address,
            age: snapshot.last_seen_at.map(age),
            round_trip: snapshot.round_trip,
            version: identity.map_or_default(|identity| identity.version.clone()),
            chaos: identity.map(|identity| identity.chaos),
            is_waiting,
            failure,
            ..ConnectionInfo::default()
        });
        view
    }

    /// Returns the view of a member that has never been reached.
    fn unreached(&mut self, id: NodeId, now: Instant) -> NodeView {
        let address = self.members.get(&id).and_then(|member| member.control_address.clone());
        let tried = address.as_ref().and_then(|address| self.open.iter().find(|node| node.address == *address));
        let foreign =
            address.as_ref().and_then(|address| self.foreign.get(address)).map(|foreign| foreign.alarm.text.clone());
        let failure = tried.and_then(|node| node.snapshot.connection.failure());
        let polled = tried.filter(|node| node.polled().is_some() && !node.is_shared()).and_then(Node::id);
        let native = address.as_ref().and_then(|address| self.answered_by.get(address)).filter(|other| **other != id);
        let other = polled.or_else(|| native.copied());
        let run_state = match (tried.map(|node| &node.snapshot.connection), &address) {
            _ if let Some(reason) = foreign => {
                let since = *self.unreached_since.entry(id).or_insert(now);
                RunState::Unreachable { since: self.real_time(since), reason: reason.into() }
            }
            // The user may have listed another way to this member, such as a tunnel.
            (Some(ConnectionState::Lost { .. }), Some(address))
                if !self.listed.contains(address) && self.is_connecting(&self.listed) =>
            {
                RunState::Connecting
            }
            (Some(ConnectionState::Lost { message: reason, since, .. }), _) => {
                RunState::Unreachable { since: self.real_time(*since), reason: reason.clone() }
            }
            _ if let Some(other) = other => {
                let since = *self.unreached_since.entry(id).or_insert(now);
                RunState::Unreachable {
                    since: self.real_time(since),
                    reason: format!("{other} responds at its address").into(),
                }
            }
            (Some(ConnectionState::Connecting | ConnectionState::Live), _) | (None, Some(_)) => RunState::Connecting,
            (None, None) if self.labels.contains_key(&id) && self.is_connecting(&self.listed) => RunState::Connecting,
            (None, None) => {
                let since = *self.unreached_since.entry(id).or_insert(now);
                let reason = match self.labels.get(&id).and_then(|label| label.pending_address.as_ref()) {
                    Some(address) => message!["it was added with the peer address {address}, and has not joined"],
                    None if self.labels.contains_key(&id) => self.describe_missing_endpoint().into(),
                    None => message!["its address is unknown: add it to ", Setting::Endpoints],
                };
                RunState::Unreachable { since: self.real_time(since), reason }
            }
        };
        let reach = ConnectionInfo {
            peer_address: self.peer_address(id).unwrap_or_default().to_owned(),
            address: address.unwrap_or_default(),
            failure,
            ..ConnectionInfo::default()
        };
        NodeView { connection: Some(reach), ..NodeView::new(id, run_state, None) }
    }

    /// Says that a member has no known address. A listed one that has never responded may be its own.
    fn describe_missing_endpoint(&self) -> String {
        let mut failures = Vec::new();
        for node in self.open.iter().filter(|node| self.listed.contains(&node.address) && node.id().is_none()) {
            let is_taken = self.members.values().any(|member| member.control_address.as_ref() == Some(&node.address));
            if let ConnectionState::Lost { message, .. } = &node.snapshot.connection
                && !is_taken
            {
                failures.push((node.address.clone(), message.clone()));
            }
        }
        if failures.is_empty() {
            return "no endpoint is known to lead to it".to_owned();
        }
        format!("it may be at a listed address that fails ({})", super::requests::group_by_message(failures))
    }

    /// Returns whether a node's latest report was made after `moment`.
    pub(super) fn is_current(&self, node: NodeId, moment: Instant) -> bool {
        self.live(node).and_then(|node| node.snapshot.current_at).is_some_and(|at| at > moment)
    }

    /// Returns the session's network throughput, or `None` if all nodes are in this process.
    pub(super) fn bytes_per_second(&mut self, now: Instant) -> Option<u64> {
        let bytes = self.bytes()?;
        // `bytes` covers only open connections, so it can decrease when one closes.
        self.traffic.add(bytes.saturating_sub(self.traffic_before));
        self.traffic_before = bytes;
        let real_now = self.real_time(now);
        Some(self.traffic.per_second(real_now.as_micros()) as u64)
    }
}
