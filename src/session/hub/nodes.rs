//! The members of a cluster, and the ways to them.
//!
//! Kept true: all members are looked for that any node names; whether a node runs that does not answer is not guessed,
//! unless it said itself that it was about to end; another cluster's nodes are never mixed in.
//! Not here: how a node is reached (`member.rs`), what is asked of nodes (`operations.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::time::Instant;

use super::{endpoints, other_clusters};
use crate::model::exchange::{ConnectionState, FollowDetail, Member, NodeEvent, Precondition};
use crate::model::{
    Alarm, AlarmKind, ClusterEvent, ClusterEventKind, EngineInfo, MemberLabel, NodeView, Reach, RunState, observation,
};
use crate::raft::{Configuration, Epoch, NodeId, Role};
use crate::session::member::{Dial, MemberState, NodeHandle, PolledState, Sighting};

/// How long an address that serves another cluster is left alone.
const RECHECK_FOREIGN: Duration = Duration::from_secs(15);

/// The way to one node.
pub(super) struct Node {
    pub(super) address: String,
    pub(super) handle: Arc<dyn NodeHandle>,
    /// What was known of it when this was looked at last.
    pub(super) sighting: Sighting,
    /// How far the session's clock is ahead of the node's since this start of it, in microseconds.
    ahead_us: Option<(Option<Epoch>, i64)>,
}

impl Node {
    pub(super) fn is_live(&self) -> bool {
        self.sighting.connection == ConnectionState::Live
    }

    pub(super) fn polled(&self) -> Option<&PolledState> {
        self.sighting.state.as_ref()?.polled.as_ref()
    }

    /// Whether its address may lead to several members. Such a connection is used only if a member has no other.
    pub(super) fn is_shared(&self) -> bool {
        self.polled().is_some_and(|polled| polled.is_shared_address)
    }

    pub(super) fn is_direct(&self) -> bool {
        self.is_live() && !self.is_shared()
    }

    /// The members that it lists.
    pub(super) fn members(&self) -> impl Iterator<Item = &Member> {
        let of_identity = self.sighting.identity.as_ref().map(|identity| &identity.members);
        self.sighting.state.as_ref().map(|state| &state.members).or(of_identity).into_iter().flatten()
    }

    pub(super) fn id(&self) -> Option<NodeId> {
        // A failure at a shared address says nothing about the member that last responded there.
        self.sighting.identity.as_ref().map(|identity| identity.node).filter(|_| self.is_live() || !self.is_shared())
    }

    pub(super) fn configuration(&self) -> Option<&Configuration> {
        self.sighting.report()?.configuration.as_ref()
    }
}

/// The ways to all members that are known.
pub(super) struct Nodes {
    dial: Dial,
    detail: FollowDetail,
    started: Instant,
    /// The addresses that the user listed.
    listed: Vec<String>,
    open: Vec<Node>,
    members: BTreeMap<NodeId, Member>,
    labels: BTreeMap<NodeId, MemberLabel>,
    /// Who votes, by the newest that any node has reported.
    configuration: Option<Configuration>,
    /// Which cluster, once any node has told; and its name.
    pub(super) cluster: Option<(u128, String)>,
    /// Addresses that are not of this cluster, with their alarms and the time of the last check.
    foreign: BTreeMap<String, (Alarm, Instant)>,
    /// Since when a member has not been reached that has no open way.
    unreached_since: BTreeMap<NodeId, Instant>,
    /// Nodes that confirmed that they crash: the start that ends with it, and when, in microseconds since the start.
    crashed: BTreeMap<NodeId, (Epoch, u64)>,
    /// The node that is asked to tell of clients' commands.
    reporter: Option<NodeId>,
    has_changed: bool,
}

impl Nodes {
    /// Opens the ways to these addresses.
    pub(super) fn new(dial: Dial, detail: FollowDetail, addresses: &[String], started: Instant) -> Self {
        let mut nodes = Self {
            dial,
            detail,
            started,
            listed: addresses.to_vec(),
            open: Vec::new(),
            members: BTreeMap::new(),
            labels: BTreeMap::new(),
            configuration: None,
            cluster: None,
            foreign: BTreeMap::new(),
            unreached_since: BTreeMap::new(),
            crashed: BTreeMap::new(),
            reporter: None,
            has_changed: false,
        };
        for address in addresses {
            nodes.open(address);
        }
        nodes
    }

    pub(super) fn open(&mut self, address: &str) {
        if self.open.iter().any(|node| node.address == address) || self.open.len() >= observation::MEMBERS_MAX {
            return;
        }
        let handle = (self.dial)(address);
        handle.follow(self.detail);
        let sighting = handle.sighting();
        self.open.push(Node { address: address.to_owned(), handle, sighting, ahead_us: None });
    }

    pub(super) fn all(&self) -> &[Node] {
        &self.open
    }

    /// The best connection to a node.
    pub(super) fn get(&self, id: NodeId) -> Option<&Node> {
        self.open.iter().filter(|node| node.id() == Some(id)).min_by_key(|node| (!node.is_live(), node.is_shared()))
    }

    pub(super) fn direct(&self, id: NodeId) -> Option<&Node> {
        self.get(id).filter(|node| node.is_direct())
    }

    pub(super) fn live(&self, id: NodeId) -> Option<&Node> {
        self.get(id).filter(|node| node.is_live())
    }

    /// All members, by id.
    pub(super) fn ids(&self) -> Vec<NodeId> {
        self.members.keys().copied().collect()
    }

    /// Where the other nodes reach a member, if any of them has said so.
    pub(super) fn peer_address(&self, id: NodeId) -> Option<&str> {
        self.members.get(&id).map(|member| member.peer_address.as_str()).filter(|address| !address.is_empty())
    }

    /// The ways to all nodes that can be asked now.
    pub(super) fn handles(&self) -> BTreeMap<NodeId, Arc<dyn NodeHandle>> {
        let handle = |id: NodeId| Some((id, Arc::clone(&self.live(id)?.handle)));
        self.members.keys().copied().filter_map(handle).collect()
    }

    /// A node as it is now, so that what is decided on it is done only while it stays so.
    pub(super) fn precondition(&self, node: NodeId) -> Option<Precondition> {
        let report = self.live(node)?.sighting.report()?;
        Some(Precondition { epoch: report.epoch, term: report.term?, role: report.role? })
    }

    /// The node that calls itself leader in the newest term.
    pub(super) fn leader(&self) -> Option<NodeId> {
        let leads = |node: &Node| {
            let report = node.sighting.report().filter(|report| report.role == Some(Role::Leader))?;
            Some((report.term, node.sighting.state.as_ref()?.id))
        };
        self.open.iter().filter(|node| node.is_live()).filter_map(leads).max().map(|(_, node)| node)
    }

    /// The newest configuration that nodes report. Before the first report all nodes count as voters; if reports come without
    /// one, it stays unknown.
    pub(super) fn configuration(&self, all: &[NodeView]) -> Configuration {
        let is_untold = |node: &Node| node.sighting.report().is_some_and(|report| report.configuration.is_none());
        self.configuration.clone().unwrap_or_else(|| {
            if all.is_empty() || self.open.iter().any(is_untold) {
                Configuration::unknown()
            } else {
                Configuration::new(all.iter().map(|node| node.id))
            }
        })
    }

    /// Reads the latest state of each connection.
    pub(super) fn read_sightings(&mut self) {
        for node in &mut self.open {
            let sighting = node.handle.sighting();
            self.has_changed |=
                sighting.heard_at != node.sighting.heard_at || sighting.connection != node.sighting.connection;
            node.sighting = sighting;
        }
    }

    /// Updates the membership, connects to new members, and closes connections that are no longer needed.
    pub(super) fn look(&mut self, at: Instant) {
        self.read_sightings();
        self.refuse_foreign(at);
        let live = self.open.iter().filter(|node| node.is_live()).filter_map(Node::configuration);
        let known = live.filter(|known| !known.voters().is_empty());
        // That of a leader counts; who was cut off may have a later one that will be undone.
        let of_leader = self.leader().and_then(|leader| self.live(leader)?.configuration());
        if let Some(newest) = of_leader.or_else(|| known.max_by_key(|known| known.index())) {
            self.configuration = Some(newest.clone());
        }
        // Who was greeted long ago, or lags, may still name nodes that were removed since.
        let now = self.configuration.clone().unwrap_or_else(Configuration::unknown);
        // A polled server that has never joined is not a member either.
        let is_polled = self.open.iter().any(|node| node.polled().is_some());
        let is_outside = |id| now.has_removed(id) || (is_polled && !now.voters().is_empty() && !now.is_member(id));
        let mut wanted = BTreeSet::new();
        for node in &self.open {
            let of_identity = node.sighting.identity.iter().flat_map(|identity| &identity.members);
            let of_state = node.sighting.state.iter().flat_map(|state| &state.members);
            for member in of_identity.chain(of_state).filter(|member| !is_outside(member.id)) {
                if let Some(address) = &member.control_address {
                    wanted.insert((member.id, address.clone()));
                }
                if self.members.len() < observation::MEMBERS_MAX || self.members.contains_key(&member.id) {
                    let known = self.members.entry(member.id).or_insert_with(|| member.clone());
                    let is_news = if node.polled().is_some() {
                        node.is_live() && node.configuration().is_some()
                    } else {
                        member.control_address.is_some()
                    };
                    if is_news && known != member {
                        *known = member.clone();
                    }
                }
            }
        }
        for state in self.open.iter().filter_map(|node| node.sighting.state.as_ref()) {
            self.labels.extend(state.labels.iter().cloned());
        }
        self.labels.retain(|id, _| self.members.contains_key(id));
        for (id, address) in wanted {
            if self.direct(id).is_none() && !self.foreign.contains_key(&address) {
                self.open(&address);
            }
        }
        let gone: Vec<_> = self.members.extract_if(.., |id, _| is_outside(*id)).collect();
        let is_gone = |node: &Node| {
            let is_place_of = |(_, member): &(NodeId, Member)| member.control_address.as_ref() == Some(&node.address);
            node.id().is_some_and(|id| now.has_removed(id)) || gone.iter().any(is_place_of)
        };
        self.open.retain(|node| {
            node.is_live() || !is_gone(node) || (!self.labels.is_empty() && self.listed.contains(&node.address))
        });
        self.drop_doubles();
        self.choose_reporter();
    }

    /// All nodes apply the same commands: the leader, which is the first, tells of them; while there is none, who told
    /// before, or any.
    fn choose_reporter(&mut self) {
        let FollowDetail::Events { every_ms } = self.detail else { return };
        let any = || self.open.iter().filter(|node| node.is_live()).find_map(Node::id);
        let before = self.reporter.filter(|node| self.live(*node).is_some());
        let now = self.leader().or(before).or_else(any);
        self.reporter = now;
        for node in &self.open {
            let reports = now.is_some() && node.id() == now;
            node.handle.follow(if reports { FollowDetail::Everything { every_ms } } else { self.detail });
        }
    }

    /// Nodes whose events are followed send their states so often from now on.
    pub(super) fn report_every(&mut self, every: Duration) {
        let wanted_ms = every.as_millis() as u32;
        if let FollowDetail::Events { every_ms } = &mut self.detail
            && std::mem::replace(every_ms, wanted_ms) != wanted_ms
        {
            self.choose_reporter();
        }
    }

    /// Closes the connections to nodes of other clusters, and tries those addresses again from time to time.
    fn refuse_foreign(&mut self, now: Instant) {
        if self.cluster.is_none() {
            self.cluster = other_clusters::most_common(&self.open);
        }
        let Some(cluster) = &self.cluster else { return };
        let alarms: Vec<_> = self.open.iter().map(|node| other_clusters::alarm(node, &self.open, cluster)).collect();
        for (place, alarm) in alarms.into_iter().enumerate().rev() {
            if let Some(alarm) = alarm {
                self.foreign.insert(self.open.remove(place).address, (alarm, now));
            } else if self.open[place].sighting.connection != ConnectionState::Connecting {
                self.foreign.remove(&self.open[place].address);
            }
        }
        let due = self.foreign.iter().filter(|(_, (_, checked_at))| now - *checked_at > RECHECK_FOREIGN);
        for address in due.map(|(address, _)| address.clone()).collect::<Vec<_>>() {
            self.open(&address);
        }
    }

    /// Of several live ways to one node the first stays; where one is live, dead ones to it go.
    fn drop_doubles(&mut self) {
        let mut served = BTreeSet::new();
        let live: BTreeSet<_> = self.open.iter().filter(|node| node.is_direct()).filter_map(Node::id).collect();
        self.open.retain(|node| match node.id() {
            Some(id) if live.contains(&id) && !node.is_shared() => node.is_live() && served.insert(id),
            Some(_) | None => true,
        });
    }

    /// Those of `addresses` that belong to another cluster.
    pub(super) fn foreign_among(&self, addresses: &[String]) -> Vec<String> {
        addresses.iter().filter(|address| self.foreign.contains_key(*address)).cloned().collect()
    }

    /// Whether the first attempt to connect to one of `addresses` is still under way.
    pub(super) fn is_connecting(&self, addresses: &[String]) -> bool {
        let is_connecting = |node: &Node| node.sighting.connection == ConnectionState::Connecting;
        self.open.iter().any(|node| addresses.contains(&node.address) && is_connecting(node))
    }

    /// What the console itself finds wrong.
    pub(super) fn alarms(&self, engine: &EngineInfo) -> Vec<Alarm> {
        let attribute = |(address, (alarm, _)): (&String, &(Alarm, Instant))| {
            // The ids of another engine's members are unique across clusters; ours are not.
            let is_it = |member: &&Member| {
                member.control_address.as_ref() == Some(address)
                    || member.id == alarm.node && self.labels.contains_key(&member.id)
            };
            match self.members.values().find(is_it).filter(|member| self.live(member.id).is_none()) {
                Some(member) => {
                    Alarm::of_kind(member.id, AlarmKind::OtherCluster { is_member: true }, alarm.text.clone())
                }
                None => alarm.clone(),
            }
        };
        let leader = self.leader().and_then(|id| self.live(id));
        self.foreign.iter().map(attribute).chain(endpoints::alarms(&self.open, &self.listed, leader, engine)).collect()
    }

    /// What happened since it was asked last, in the order of the session's clock; and how much was missed.
    pub(super) fn take_events(&mut self, now_us: u64) -> (Vec<ClusterEvent>, u64) {
        let (mut events, mut missed) = (Vec::new(), 0_u64);
        let direct: Vec<_> = self.open.iter().filter(|node| node.is_direct()).map(Node::id).collect();
        for node in &mut self.open {
            if node.is_shared() && direct.contains(&node.id()) {
                node.handle.take_events();
                continue;
            }
            // Each node counts from its own start; the state that was fastest on its way tells best how far its clock is
            // from this one. Clocks that run apart are followed slowly.
            if let Some(state) = &node.sighting.state {
                let sample = now_us.cast_signed().saturating_sub(state.now_us.cast_signed());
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
                        let at_us = event.at_us.cast_signed().saturating_add(ahead);
                        event.at_us = at_us.clamp(0, now_us.cast_signed()).cast_unsigned();
                        events.push(event);
                    }
                    NodeEvent::Missed(count) => missed = missed.saturating_add(count),
                }
            }
        }
        events.retain(|event| {
            matches!(
                event.what,
                ClusterEventKind::Node { .. }
                    | ClusterEventKind::Note { .. }
                    | ClusterEventKind::Applied { .. }
                    | ClusterEventKind::Dropped { .. }
                    | ClusterEventKind::Polled { .. }
            )
        });
        events.sort_by_key(|event| event.at_us);
        (events, missed)
    }

    /// Whether anything was heard since this was asked last.
    pub(super) fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.has_changed)
    }

    /// Newest states of the nodes that are there.
    pub(super) fn states(&self) -> Vec<Arc<MemberState>> {
        let is_preferred =
            |node: &Node| node.id().and_then(|id| self.live(id)).is_some_and(|best| best.address == node.address);
        let live = self.open.iter().filter(|node| node.is_direct() || is_preferred(node));
        live.filter_map(|node| node.sighting.state.clone()).collect()
    }

    /// Bytes read and written over all connections; `None` where all nodes are in this process.
    pub(super) fn bytes(&self) -> Option<u64> {
        let remote = self.open.iter().map(|node| &node.sighting).filter(|sighting| sighting.is_remote);
        remote.map(|sighting| sighting.bytes).reduce(u64::saturating_add)
    }

    /// The start of a node that greeted last, if it is there now.
    pub(super) fn greeted(&self, node: NodeId) -> Option<Epoch> {
        self.live(node)?.sighting.identity.as_ref().map(|identity| identity.epoch)
    }

    /// A node has confirmed that it crashes: when it is not there any more, that is why.
    pub(super) fn confirm_crash(&mut self, node: NodeId, now: Instant) {
        let epoch = self.get(node).and_then(|node| node.sighting.identity.as_ref()).map(|identity| identity.epoch);
        if let Some(epoch) = epoch {
            let at_us = self.since_us(now);
            self.crashed.insert(node, (epoch, at_us));
        }
    }

    /// Whether a node that confirmed a crash is gone, or there again since another start.
    pub(super) fn has_crashed(&self, node: NodeId) -> bool {
        let Some((epoch, _)) = self.crashed.get(&node) else { return false };
        self.greeted(node) != Some(*epoch)
    }

    /// All members as they are known at `now`.
    pub(super) fn views(&mut self, now: Instant) -> Vec<NodeView> {
        let ids = self.ids();
        let labeled = |id| NodeView { label: self.labels.get(&id).cloned(), ..self.view_of(id, now) };
        let mut views: Vec<_> = ids.into_iter().map(labeled).collect();
        for view in &mut views {
            endpoints::add_indirect_evidence(view, &self.open, &self.listed);
        }
        views
    }

    fn since_us(&self, moment: Instant) -> u64 {
        moment.saturating_duration_since(self.started).as_micros() as u64
    }

    fn view_of(&mut self, id: NodeId, now: Instant) -> NodeView {
        let Some(node) = self.get(id) else { return self.unreached(id, now) };
        let (sighting, address) = (node.sighting.clone(), node.address.clone());
        self.unreached_since.remove(&id);
        let identity = sighting.identity.as_deref();
        let epoch = identity.map(|identity| identity.epoch);
        let state = sighting.state.as_deref();
        let is_present = sighting.report().is_some_and(|report| Some(report.epoch) == epoch);
        let run_state = state.map_or(RunState::Starting, |state| state.run_state.clone());
        // Whatever it reports, it is who it greeted as.
        let mut view = NodeView::reported(id, run_state, sighting.report().cloned().unwrap_or_default());
        view.own = state.and_then(|state| state.own.clone()).map(Box::new);
        let failure = sighting.connection.failure();
        view.run_state = match sighting.connection {
            ConnectionState::Live if is_present => view.run_state,
            ConnectionState::Live | ConnectionState::Connecting => RunState::Starting,
            ConnectionState::Lost { why, since, .. } => match (&view.run_state, self.crashed.get(&id)) {
                // Its last words.
                (RunState::Halted { .. }, _) if is_present => view.run_state,
                (_, Some((of, at_us))) if Some(*of) == epoch => RunState::Crashed { at_us: *at_us },
                _ => RunState::Unreachable { since_us: self.since_us(since), why },
            },
        };
        let age = |at: Instant| now.saturating_duration_since(at).as_micros() as u64;
        if let Some(state) = state {
            (view.surroundings, view.reported_us) = (state.surroundings.clone(), state.now_us);
            view.sent.clone_from(&state.sent);
            view.tail = Arc::clone(&state.tail);
        }
        view.reach = sighting.is_remote.then(|| Reach {
            peer_address: self.peer_address(view.id).unwrap_or_default().to_owned(),
            address,
            age_us: sighting.heard_at.map(age),
            round_trip_us: sighting.round_trip_us,
            version: identity.map(|identity| identity.version.clone()).unwrap_or_default(),
            chaos: identity.map(|identity| identity.chaos),
            failure,
            ..Reach::default()
        });
        view
    }

    /// A member that has never been reached.
    fn unreached(&mut self, id: NodeId, now: Instant) -> NodeView {
        let address = self.members.get(&id).and_then(|member| member.control_address.clone());
        let tried = address.as_ref().and_then(|address| self.open.iter().find(|node| node.address == *address));
        let foreign =
            address.as_ref().and_then(|address| self.foreign.get(address)).map(|(alarm, _)| alarm.text.clone());
        let failure = tried.and_then(|node| node.sighting.connection.failure());
        let run_state = match (tried.map(|node| &node.sighting.connection), &address) {
            _ if let Some(why) = foreign => {
                let since = *self.unreached_since.entry(id).or_insert(now);
                RunState::Unreachable { since_us: self.since_us(since), why }
            }
            (Some(ConnectionState::Lost { why, since, .. }), _) => {
                RunState::Unreachable { since_us: self.since_us(*since), why: why.clone() }
            }
            _ if let Some(other) =
                tried.filter(|node| node.polled().is_some() && !node.is_shared()).and_then(Node::id) =>
            {
                let since = *self.unreached_since.entry(id).or_insert(now);
                RunState::Unreachable {
                    since_us: self.since_us(since),
                    why: format!("{other} responds at its address"),
                }
            }
            (Some(ConnectionState::Connecting | ConnectionState::Live), _) | (None, Some(_)) => RunState::Connecting,
            (None, None) if self.labels.contains_key(&id) && self.is_connecting(&self.listed) => RunState::Connecting,
            (None, None) => {
                let since = *self.unreached_since.entry(id).or_insert(now);
                let why = match self.labels.get(&id).and_then(|label| label.awaited_at.as_ref()) {
                    Some(address) => format!("it was added with the peer address {address}, and has not joined"),
                    None if self.labels.contains_key(&id) => "no endpoint is known to lead to it".to_owned(),
                    None => "its address is unknown: add it to --endpoints".to_owned(),
                };
                RunState::Unreachable { since_us: self.since_us(since), why }
            }
        };
        let reach = Reach {
            peer_address: self.peer_address(id).unwrap_or_default().to_owned(),
            address: address.unwrap_or_default(),
            failure,
            ..Reach::default()
        };
        NodeView { reach: Some(reach), ..NodeView::new(id, run_state, None) }
    }

    /// Whether what a node reported last was reported after `moment`.
    pub(super) fn is_current(&self, node: NodeId, moment: Instant) -> bool {
        self.live(node).and_then(|node| node.sighting.current_at).is_some_and(|at| at > moment)
    }
}

impl super::Hub {
    /// What the session costs; `None` where nothing goes over a wire.
    pub(super) fn bytes_per_second(&mut self) -> Option<u64> {
        let bytes = self.nodes.bytes()?;
        // Connections that were closed take their counts with them.
        self.traffic.add(bytes.saturating_sub(self.traffic_before));
        self.traffic_before = bytes;
        let real_us = self.real_us();
        Some(self.traffic.per_second(real_us) as u64)
    }
}
