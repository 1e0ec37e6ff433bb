//! Runs real nodes on simulated disks and links, and checks the safety rules after every event.
//!
//! Simulated time follows tokio's clock. If that clock is paused, time jumps to the next event
//! whenever all tasks are idle, so minutes pass in seconds. On a single thread, the same seed and
//! requests then produce the same run. Otherwise, the cluster runs in real time.
//!
//! Requests, faults and events pass through the same server code as in a real cluster. If a safety
//! rule is violated, all nodes halt and report the violation.

pub mod exact;
mod hosts;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, Weak};
use std::time::Duration;

use tokio::sync::{Notify, mpsc, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::hosted::{self, LocalNodeConfig};
use super::member::{self, ControlPort, Direct};
use super::{Spec, in_process};
use crate::machine::{self, CommandSet};
use crate::model::{
    Capabilities, Dropped, Hosting, LinkMeasurements, NodeView, Pace, PeerTraffic, RunState, SentMessage, StoredFile,
    Traffic,
};
use crate::node::driver::HaltReason;
use crate::raft::{Epoch, NodeId, Term};
use crate::server::Timing;
use crate::server::control::client::{NodeEvent, NodeSnapshot};
use crate::server::control::port::NodeService as _;
use crate::server::control::protocol::{ControlRequest, Precondition, SubscriptionLevel};
use crate::server::host::service::{HostedNode, Network};
use crate::session::clock::SessionClock;
use crate::session::hub::{Hub, HubConfig};
use crate::session::launcher::{
    ClockControl, ClusterInfo, DiskControl, Launcher, MembershipControl, ProcessControl, ProcessStatus,
};
use crate::session::member::{Dial, NodeHandle, ReplyFuture};
use crate::session::{ClusterError, Guard, NODES_MAX, Session};
use crate::sim::RunPlan;
use crate::sim::{DrivenPlan, DrivenWorld};
use crate::transport::alarm::Problem;
use crate::transport::clock::{ClockRate, ClusterClock};
use crate::transport::faults::Rules;
use crate::transport::mesh::{Mesh, QUEUE_CAPACITY};
use crate::transport::net::BoxFuture;
use crate::util::sync::lock;
use crate::util::time::{ClusterDuration, ClusterTime, UnixTime};
use hosts::{Host, Inner, Shared};

/// The name of the cluster.
const NAME: &str = "simulated";

/// The wall-clock time at which a simulation starts (2026-01-01), in microseconds since the Unix
/// epoch.
const START_UNIX_US: u64 = 1_767_225_600_000_000;

/// The maximum number of queued requests per node. Further requests are rejected as busy.
const REQUESTS_MAX: usize = 4_096;

/// Starts a simulated cluster, which runs until the session quits or is dropped. The nodes always
/// use in-memory logs and the default state machine, regardless of `spec`. Must be called within a
/// tokio runtime.
pub fn start(spec: &Spec) -> Result<(Session, Guard), ClusterError> {
    if spec.nodes == 0 || spec.nodes > NODES_MAX {
        return Err(ClusterError::InvalidNodeCount { nodes: spec.nodes, max: NODES_MAX });
    }
    Ok(serve(spec, Simulated::started(spec)))
}

/// A simulated cluster, and two ways for other sessions to reach its nodes.
#[cfg(test)]
pub(super) struct Reachable {
    pub owner: Session,
    /// The owner's connections, which are armed. An event that one session reads is lost to the other.
    pub owners_dial: Dial,
    /// Opens new connections.
    pub dial: Dial,
}

/// Like [`start`], for tests with a second session.
#[cfg(test)]
pub(super) fn start_reachable(spec: &Spec, view_interval: Duration) -> Reachable {
    let simulated = Simulated::started(spec);
    let (shared, session) = (Arc::clone(&simulated.shared), !simulated.session);
    let dial: Dial = Arc::new(move |address| {
        let inner = lock(&shared.inner);
        let (_, host) = inner.hosts.iter().find(|(id, _)| id.to_string() == address).expect("the node should exist");
        let direct = hosted::connect(Arc::clone(&host.server), session);
        member::handle(SimulatedPort { direct, service: Arc::clone(&host.service) })
    });

    let owners_dial = simulated.dial();
    let hub = HubConfig { view_interval, ..hub_config(spec, &simulated) };
    Reachable { owner: Hub::new(hub, Box::new(simulated)).serve().0, owners_dial, dial }
}

/// Derives the session ID from the seed, to keep the run deterministic.
fn session_id(spec: &Spec) -> u128 {
    u128::from(spec.seed) + 1
}

fn hub_config(spec: &Spec, simulated: &Simulated) -> HubConfig {
    HubConfig { follow_events: true, ..hosted::hub_config(spec, session_id(spec), simulated.commands) }
}

fn serve(spec: &Spec, simulated: Simulated) -> (Session, Guard) {
    Hub::new(hub_config(spec, &simulated), Box::new(simulated)).serve()
}

/// A clock that follows tokio's time, and whose wall-clock time starts at a fixed date.
struct SimulatedClock {
    clock: ClusterClock,
    started: Instant,
}

impl SessionClock for SimulatedClock {
    fn now(&self) -> Instant {
        Instant::now()
    }

    fn unix_time(&self) -> UnixTime {
        UnixTime::from_micros(START_UNIX_US) + self.started.elapsed()
    }

    fn sleep_until(&self, at: Instant) -> BoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep_until(at))
    }

    fn cluster_now(&self) -> (ClusterTime, bool) {
        self.clock.cluster_now()
    }

    fn cluster_sleep_until(&self, at: ClusterTime) -> BoxFuture<'static, ()> {
        SessionClock::cluster_sleep_until(&self.clock, at)
    }

    fn to_real(&self, duration: ClusterDuration) -> Duration {
        self.clock.to_real(duration)
    }
}

/// A connection to a simulated node. As with a remote node, its last report grows stale while the
/// node is paused.
struct SimulatedPort {
    direct: Direct,
    service: Arc<HostedNode>,
}

impl ControlPort for SimulatedPort {
    fn snapshot(&self) -> NodeSnapshot {
        // Reports do not age while the cluster clock is stopped.
        let is_stopped = self.service.spec.clock.is_stopped();
        let last_seen_at = if is_stopped { Some(Instant::now()) } else { self.service.reported_at() };
        NodeSnapshot { last_seen_at, is_remote: true, ..self.direct.snapshot() }
    }

    fn leads(&self) -> Option<Term> {
        self.direct.leads()
    }

    fn send(&self, request: ControlRequest, if_unchanged: Option<Precondition>) -> Box<dyn ReplyFuture> {
        self.direct.send(request, if_unchanged)
    }

    fn take_events(&self) -> Vec<NodeEvent> {
        self.direct.take_events()
    }

    fn follow(&self, detail: SubscriptionLevel) {
        self.direct.follow(detail);
    }
}

/// One node's interface to the simulated network.
struct NodeNetwork {
    node: NodeId,
    clock: ClusterClock,
    base_rules: Rules,
    shared: Weak<Shared>,
}

impl NodeNetwork {
    fn with_inner<T: Default>(&self, action: impl FnOnce(&mut Inner) -> T) -> T {
        self.shared.upgrade().map_or_else(T::default, |shared| action(&mut lock(&shared.inner)))
    }
}

impl Network for NodeNetwork {
    fn rules(&self) -> Rules {
        let node_rules = |inner: &mut Inner| {
            let planned = inner.world.follows_plan().then(|| inner.world.links().clone());
            planned.or_else(|| inner.rules.get(&self.node).cloned())
        };
        self.with_inner(node_rules).unwrap_or_else(|| self.base_rules.clone())
    }

    fn set_rules(&self, rules: Rules) {
        self.with_inner(|inner| inner.set_rules(self.node, rules));
    }

    fn traffic(&self) -> Traffic {
        let (peers, malformed) = self.with_inner(|inner| {
            let peers = inner.hosts.keys().copied().filter(|peer| *peer != self.node);
            let peer_traffic = |id| PeerTraffic {
                id,
                bytes: None,
                received: inner.world.received(id, self.node).messages,
                dropped: Dropped {
                    by_rule: inner.dropped.get(&(self.node, id)).copied().unwrap_or(0),
                    ..Dropped::default()
                },
            };
            (peers.map(peer_traffic).collect(), inner.world.damaged(self.node))
        });
        Traffic { peers, malformed, ..Traffic::default() }
    }

    fn link_measurements(&self) -> Vec<LinkMeasurements> {
        let probed = self.with_inner(|inner| {
            let mut probed = inner.probes.link_measurements(self.node);
            for link in &mut probed {
                // Raft messages bypass the network that carries probes, so take their byte count
                // from the simulator.
                link.counts.message_bytes = inner.world.received(link.peer, self.node).bytes;
            }
            probed
        });
        hosted::to_node_time(&self.clock, probed)
    }

    fn sent(&self) -> Vec<SentMessage> {
        self.with_inner(|inner| inner.world.sent(self.node))
    }

    fn problems(&self) -> Vec<Problem> {
        Vec::new()
    }

    fn control_address(&self, peer: NodeId) -> Option<String> {
        Some(peer.to_string())
    }
}

/// The node handles by address. The map grows when nodes are added.
type Handles = Arc<Mutex<BTreeMap<String, Arc<dyn NodeHandle>>>>;

struct Simulated {
    spec: Spec,
    session: u128,
    base_rules: Rules,
    shared: Arc<Shared>,
    handles: Handles,
    commands: &'static dyn CommandSet,
    started: Instant,
    /// The background tasks, which are aborted on drop.
    tasks: JoinSet<()>,
}

impl Simulated {
    /// Creates a simulated cluster and starts its nodes.
    fn started(spec: &Spec) -> Self {
        let mut simulated = Self::new(spec.clone(), session_id(spec));
        for node in (1..=spec.nodes).map(NodeId) {
            simulated.create_node(node);
            simulated.shared.lock().start(node);
        }
        simulated
    }

    /// Creates a simulated cluster that runs the clients and faults in `plan`.
    fn from_plan(spec: &Spec, plan: RunPlan) -> Self {
        let timing = Timing {
            election_timeout_ticks: plan.options.election_timeout_ticks,
            heartbeat_ticks: plan.options.heartbeat_ticks,
            lease_reads: plan.options.leases,
        };
        let spec = Spec { nodes: plan.nodes, link_delay_us: plan.base_delay_us, timing, ..spec.clone() };
        let nodes = plan.all_nodes();
        let mut simulated = Self::with_world(spec.clone(), session_id(&spec), DrivenWorld::from_plan(plan));
        for node in (1..=nodes).map(NodeId) {
            simulated.create_node(node);
        }
        simulated
    }

    fn new(spec: Spec, session: u128) -> Self {
        let mut options = in_process::options(NodeId(1), &spec);
        options.pre_vote = spec.rules == crate::model::ElectionRules::Production;
        options.check_quorum = options.pre_vote;
        let world = DrivenWorld::new(&DrivenPlan {
            seed: spec.seed,
            nodes: spec.nodes,
            spares: NODES_MAX - spec.nodes,
            options,
            client_timeout_ticks: spec.client_timeout_ticks,
            link_delay_us: spec.link_delay_us,
        });
        Self::with_world(spec, session, world)
    }

    fn with_world(spec: Spec, session: u128, world: DrivenWorld) -> Self {
        let clock = ClusterClock::on_tokio_time(spec.pace.cluster, spec.pace.real);
        let base_rules = Rules::new((1..=spec.nodes).map(NodeId), spec.link_delay_us);
        let started = Instant::now();
        let inner = Inner {
            clock: clock.clone(),
            world,
            hosts: BTreeMap::new(),
            rules: BTreeMap::new(),
            probes: Mesh::new(clock.clone(), spec.seed, base_rules.clone(), QUEUE_CAPACITY),
            planned: Vec::new(),
            planned_links: None,
            dropped: BTreeMap::new(),
            drops_reported_at: started,
            started,
            worst_halt: None,
        };
        let shared = Arc::new(Shared { inner: Mutex::new(inner), clock, changed: Notify::new() });
        let mut tasks = JoinSet::new();
        let driven = Arc::clone(&shared);
        tasks.spawn(async move { driven.drive().await });
        let commands = machine::default_commands();
        Self { spec, session, base_rules, shared, handles: Arc::default(), commands, started, tasks }
    }

    /// Registers a host without starting its node.
    fn create_node(&mut self, id: NodeId) {
        let clock = self.shared.clock.for_node();
        let network = NodeNetwork {
            node: id,
            clock: clock.clone(),
            base_rules: self.base_rules.clone(),
            shared: Arc::downgrade(&self.shared),
        };
        let node = LocalNodeConfig {
            id,
            cluster: u128::from(self.spec.seed) << 1 | 1,
            name: NAME,
            seed: self.spec.seed,
            timing: self.spec.timing,
            clock,
            commands: self.commands,
            base_rules: &self.base_rules,
            data_dir: None,
        };
        let (service, server) = node.create_node(Arc::new(network));
        let direct = hosted::connect(Arc::clone(&server), self.session);
        let handle = member::handle(SimulatedPort { direct, service: Arc::clone(&service) });
        lock(&self.handles).insert(id.to_string(), handle);
        let (requests, request_receiver) = mpsc::channel(REQUESTS_MAX);
        let (transfers, transfer_receiver) = mpsc::channel(16);
        let shared = Arc::clone(&self.shared);
        self.tasks.spawn(async move { shared.serve(id, request_receiver, transfer_receiver).await });
        let host = Host {
            disk: service.spec.disk.rules(),
            clock_rate: ClockRate::NORMAL,
            service,
            #[cfg(test)]
            server,
            requests,
            transfers,
            report: watch::Sender::new(None),
            reported_at: None,
            is_up: false,
            paused: false,
            is_halt_expected: false,
            last_command: None,
            link: None,
            clients: BTreeMap::new(),
            backups: BTreeMap::new(),
            operators: BTreeMap::new(),
        };
        lock(&self.shared.inner).hosts.insert(id, host);
    }
}

impl Launcher for Simulated {
    fn capabilities(&self) -> Capabilities {
        in_process::CAPABILITIES
    }

    fn info(&self) -> ClusterInfo {
        let (cluster, real) = self.shared.clock.pace();
        ClusterInfo {
            name: NAME.into(),
            hosting: Hosting::InProcess,
            seed: self.spec.seed,
            data_dir: "simulated disks".into(),
            pace: Pace { cluster, real },
        }
    }

    fn clock(&self) -> Arc<dyn SessionClock> {
        Arc::new(SimulatedClock { clock: self.shared.clock.clone(), started: self.started })
    }

    fn dial(&self) -> Dial {
        let handles = Arc::clone(&self.handles);
        Arc::new(move |address| Arc::clone(&lock(&handles)[address]))
    }

    fn addresses(&self) -> Vec<String> {
        self.nodes().iter().map(ToString::to_string).collect()
    }

    fn shutdown(&mut self) -> BoxFuture<'_, String> {
        self.tasks.abort_all();
        Box::pin(std::future::ready(crate::session::launcher::SHUTDOWN_MESSAGE.to_owned()))
    }

    fn process_status(&self) -> Option<&dyn ProcessStatus> {
        Some(self)
    }

    fn process_control(&mut self) -> Option<&mut dyn ProcessControl> {
        Some(self)
    }

    fn clock_control(&mut self) -> Option<&mut dyn ClockControl> {
        Some(self)
    }

    fn disk_control(&mut self) -> Option<&mut dyn DiskControl> {
        Some(self)
    }

    fn membership_control(&mut self) -> Option<&mut dyn MembershipControl> {
        Some(self)
    }
}

impl ProcessStatus for Simulated {
    fn nodes(&self) -> Vec<NodeId> {
        lock(&self.shared.inner).hosts.keys().copied().collect()
    }

    fn is_alive(&self, node: NodeId) -> bool {
        let run_state = lock(&self.shared.inner).hosts.get(&node).map(|host| host.service.run_state());
        matches!(run_state, Some(RunState::Starting | RunState::Running))
    }

    fn run_state(&self, view: &NodeView) -> Option<RunState> {
        let inner = lock(&self.shared.inner);
        let host = inner.hosts.get(&view.id)?;
        Some(if host.paused { RunState::Paused } else { host.service.run_state() })
    }

    fn worst_halt(&self) -> Option<HaltReason> {
        lock(&self.shared.inner).worst_halt
    }
}

impl ProcessControl for Simulated {
    fn poll(&mut self) -> Vec<(NodeId, String)> {
        Vec::new()
    }

    fn kill(&mut self, node: NodeId) {
        self.shared.lock().crash(node);
    }

    fn restart(&mut self, node: NodeId, _: Option<Epoch>) {
        if !self.is_alive(node) {
            self.shared.lock().start(node);
        }
    }

    fn pause(&mut self, node: NodeId, pause: bool) {
        self.shared.lock().pause(node, pause);
    }
}

impl ClockControl for Simulated {
    fn set_stopped(&mut self, stopped: bool) {
        if stopped {
            self.shared.clock.stop();
            // Publish the current state, because the nodes will not report again until the clock
            // resumes.
            self.shared.lock().publish_all();
        } else {
            self.shared.clock.resume();
        }
    }

    fn set_pace(&mut self, pace: Pace) -> Result<(), String> {
        in_process::check_pace(pace)?;
        self.shared.clock.set_pace(pace.cluster, pace.real);
        Ok(())
    }
}

impl DiskControl for Simulated {
    fn flip_byte(&mut self, node: NodeId, file: StoredFile) -> Result<String, String> {
        self.shared.lock().world.flip_byte(node, file == StoredFile::Snapshot)
    }

    fn expect_halt(&mut self, nodes: &[NodeId]) {
        let mut inner = self.shared.lock();
        for node in nodes {
            if let Some(host) = inner.hosts.get_mut(node) {
                host.is_halt_expected = true;
            }
        }
    }
}

impl MembershipControl for Simulated {
    fn add(&mut self, node: NodeId) -> Result<String, String> {
        if !self.nodes().contains(&node) {
            if node.0 > NODES_MAX {
                return Err(format!("a simulated cluster has at most {NODES_MAX} nodes, including removed ones"));
            }
            self.create_node(node);
            self.shared.lock().start(node);
        }
        Ok(String::new())
    }

    fn forget(&mut self, node: NodeId) {
        let mut inner = self.shared.lock();
        inner.crash(node);
        inner.hosts.remove(&node);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{Answer, ClusterView, SafetyVerdict, grammar};

    #[tokio::test(start_paused = true)]
    async fn safety_violation_halts_all_nodes() {
        let spec = Spec { seed: 5, ..Spec::new(3).real_time() };
        let simulated = Simulated::started(&spec);
        let shared = Arc::clone(&simulated.shared);
        let (session, guard) = serve(&spec, simulated);
        let done = async |line: &str| {
            let answer = session.request(grammar::parse(line).expect("the operation should parse"), None).await;
            assert!(matches!(answer, Ok(Answer::Done(_) | Answer::Client { .. })), "{line}: {answer:?}");
        };
        for line in ["wait leader", "submit SET k v", "wait converged", "crash n2"] {
            done(line).await;
        }
        // Erase the node's log in a way that the node cannot detect.
        lock(&shared.inner).world.lose_log(NodeId(2));
        lock(&shared.inner).start(NodeId(2));
        let mut view = session.view.clone();
        let is_broken = |view: &ClusterView| matches!(view.safety.verdict(), SafetyVerdict::Violated { .. });
        let broken = view.wait_for(|view| is_broken(view)).await.expect("the session should be open").clone();
        let is_halted = |node: &NodeView| matches!(node.run_state, RunState::Halted { .. });
        assert!(broken.nodes.iter().all(is_halted), "{:#?}", broken.nodes);
        drop((session, view));
        assert_eq!(guard.join().await, Some(HaltReason::Violation));
    }
}
