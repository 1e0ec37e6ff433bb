//! Runs a cluster in this process, with each node as a tokio task on an in-memory network.
//!
//! The cluster clock can be stopped, slowed down and sped up. A node restarts only after its
//! previous incarnation has closed its store.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::Instant;

use super::data_dir::DataDir;
use super::hosted::{self, LocalNodeConfig, merge_rules};
use super::{Spec, member};
use crate::machine::CommandSet;
use crate::model::{
    Capabilities, ClusterEventKind, Dropped, Hosting, LinkMeasurements, NodeView, Pace, PeerTraffic, RunState,
    SentMessage, StoredFile, Supported, Traffic,
};
use crate::node::driver::{self, Ended, HaltReason, Observed, Stop};
use crate::node::writer::OpenStore;
use crate::raft::{Configuration, Epoch, NodeId, Options, Remembered};
use crate::server::control::port::EventBus;
use crate::server::control::tokens::random_session;
use crate::server::host::service::{Caller, HostedNode, Network};
use crate::session::clock::SessionClock;
use crate::session::hub::Hub;
use crate::session::launcher::{
    ClockControl, ClusterInfo, DiskControl, Launcher, MembershipControl, ProcessControl, ProcessStatus,
};
use crate::session::member::{Dial, NodeHandle};
use crate::session::{ClusterError, Guard, NODES_MAX, Session};
use crate::storage::faults::Survival;
use crate::storage::faulty::Faulty;
use crate::storage::fjall::node_dir;
use crate::storage::memory::MemoryDisk;
use crate::storage::{Identity, Storage};
use crate::transport::alarm::Problem;
use crate::transport::clock::ClusterClock;
use crate::transport::faults::Rules;
use crate::transport::mesh::{Mesh, QUEUE_CAPACITY};
use crate::transport::net::BoxFuture;
use crate::transport::timer::Timer;
use crate::util::sync::lock;
use crate::util::time::{ClusterDuration, RealTime};

/// Marks an operation, such as rewinding, as unsupported because it requires a simulated cluster.
pub(crate) const NOT_SIMULATED: Supported =
    Supported::No("only a simulated cluster can do that: raft-tui sim --screen");

/// The capabilities of an in-process cluster.
pub const CAPABILITIES: Capabilities = Capabilities {
    crash: Supported::Yes,
    restart: Supported::Yes,
    pause: Supported::Yes,
    links: Supported::Yes,
    clock: Supported::Yes,
    pace: Supported::Yes,
    disks: Supported::Yes,
    files: Supported::Yes,
    arm: Supported::No("this cluster belongs to the console: there is no need to arm"),
    nudge: Supported::Yes,
    simulation: NOT_SIMULATED,
    clients: Supported::Yes,
    admin: Supported::Yes,
    owns_cluster: true,
};

/// The name of the cluster.
const NAME: &str = "demo";

/// The maximum factor by which cluster time can run faster than real time.
const PACE_MAX: u32 = 10;

/// The maximum factor by which cluster time can run slower than real time.
const PACE_MIN: u32 = 1_000;

/// The real-time interval between reports of dropped messages.
const DROP_REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// How long shutdown waits for the nodes to close their stores.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// The capacity of the queue of node events.
const OBSERVED_MAX: usize = 8_192;

/// Starts a cluster in this process. It runs until the session quits or is dropped. Must be called
/// within a tokio runtime.
pub fn start(spec: Spec) -> Result<(Session, Guard), ClusterError> {
    if spec.nodes == 0 || spec.nodes > NODES_MAX {
        return Err(ClusterError::InvalidNodeCount { nodes: spec.nodes, max: NODES_MAX });
    }
    let data_dir = DataDir::open(&spec.disks, spec.nodes)?;
    let mut tasks = InProcessCluster::new(spec, data_dir, random_session());
    let mut hub = hosted::hub_config(&tasks.spec, tasks.session, tasks.commands);
    hub.rules = tasks.spec.rule_choice();
    for node in tasks.nodes() {
        tasks.start(node);
    }
    Ok(Hub::new(hub, Box::new(tasks)).serve())
}

/// The in-memory network and each node's link rules. A link is cut if either end cuts it.
struct SharedNetwork {
    mesh: Mesh,
    rules: Mutex<BTreeMap<NodeId, Rules>>,
}

impl SharedNetwork {
    fn rules_of(&self, node: NodeId) -> Rules {
        let rules = lock(&self.rules);
        rules.get(&node).cloned().unwrap_or_else(|| self.mesh.rules())
    }

    fn set_rules(&self, node: NodeId, new: Rules) {
        let mut rules = lock(&self.rules);
        let base_rules = Rules::new([], new.base_delay_us());
        rules.insert(node, new);
        self.mesh.set_rules(merge_rules(&rules, base_rules));
    }
}

struct NodeNetwork {
    node: NodeId,
    clock: ClusterClock,
    network: Arc<SharedNetwork>,
}

impl Network for NodeNetwork {
    fn rules(&self) -> Rules {
        self.network.rules_of(self.node)
    }

    fn set_rules(&self, rules: Rules) {
        self.network.set_rules(self.node, rules);
    }

    fn traffic(&self) -> Traffic {
        let totals = self.network.mesh.totals_of(self.node);
        let received = |peer: NodeId| {
            let here = totals.iter().find(|(from, to, _)| (*from, *to) == (peer, self.node));
            here.map_or(0, |(.., counts)| counts.delivered)
        };
        let to_peer = |(_, to, counts): &(NodeId, NodeId, crate::transport::mesh::Counts)| PeerTraffic {
            id: *to,
            bytes: None,
            received: received(*to),
            dropped: Dropped {
                by_rule: counts.dropped_by_rule,
                by_queue: counts.dropped_by_queue,
                by_detach: counts.dropped_by_death,
                ..Dropped::default()
            },
        };
        let peers = totals.iter().filter(|(from, ..)| *from == self.node).map(to_peer).collect();
        Traffic { peers, malformed: self.network.mesh.damaged(self.node), ..Traffic::default() }
    }

    fn link_measurements(&self) -> Vec<LinkMeasurements> {
        hosted::to_node_time(&self.clock, self.network.mesh.link_measurements(self.node))
    }

    fn sent(&self) -> Vec<SentMessage> {
        self.network.mesh.sent(self.node)
    }

    fn problems(&self) -> Vec<Problem> {
        Vec::new()
    }

    fn control_address(&self, peer: NodeId) -> Option<String> {
        Some(peer.to_string())
    }
}

/// The state of an in-process node that persists across its restarts.
struct NodeTask {
    service: Arc<HostedNode>,
    handle: Arc<dyn NodeHandle>,
    memory: MemoryDisk,
    /// The running node, or `None` once it has been asked to stop.
    incarnation: Option<driver::Handle<Caller>>,
    /// The number of times that the node has been started in this session.
    starts: u64,
    /// Whether the node has been asked to stop, but has not closed its store yet.
    is_stopping: bool,
    /// Whether to restart the node once it has closed its store.
    restart_pending: bool,
}

/// The ID, start count and exit reason of a node that has stopped.
type NodeExit = (NodeId, u64, Ended);

/// A map that is shared with background tasks, and that grows when nodes are added.
type Shared<K, V> = Arc<Mutex<BTreeMap<K, V>>>;

struct InProcessCluster {
    spec: Spec,
    session: u128,
    /// The link rules without any faults.
    base_rules: Rules,
    handles: Shared<String, Arc<dyn NodeHandle>>,
    services: Shared<NodeId, Arc<HostedNode>>,
    data_dir: Option<DataDir>,
    cluster_id: u128,
    clock: ClusterClock,
    started: Instant,
    network: Arc<SharedNetwork>,
    commands: &'static dyn CommandSet,
    nodes: BTreeMap<NodeId, NodeTask>,
    observer: mpsc::Sender<Observed>,
    exit_sender: mpsc::UnboundedSender<NodeExit>,
    ended: mpsc::UnboundedReceiver<NodeExit>,
    worst_halt: Option<HaltReason>,
}

impl InProcessCluster {
    fn new(spec: Spec, data_dir: Option<DataDir>, session: u128) -> Self {
        let cluster_id =
            data_dir.as_ref().map_or_else(|| u128::from(spec.seed) << 1 | 1, |data_dir| data_dir.cluster_id);
        let clock = ClusterClock::new(spec.pace.cluster, spec.pace.real);
        let members = Configuration::first(spec.nodes).members();
        let base_rules = Rules::new(members.iter().copied(), spec.link_delay_us);
        let mesh = Mesh::new(clock.clone(), spec.seed, base_rules.clone(), QUEUE_CAPACITY);
        let network = Arc::new(SharedNetwork { mesh, rules: Mutex::default() });
        let (exit_sender, ended) = mpsc::unbounded_channel();
        let (observer, observed) = mpsc::channel(OBSERVED_MAX);
        let commands = (spec.machine)().commands();
        let services = Arc::default();
        tokio::spawn(forward_events(observed, Arc::clone(&services), Arc::clone(&network)));
        let later = data_dir.as_ref().map_or_default(|data_dir| data_dir.added(spec.nodes));
        let mut tasks = Self {
            spec,
            session,
            base_rules,
            handles: Arc::default(),
            services,
            data_dir,
            cluster_id,
            clock,
            started: Instant::now(),
            network,
            commands,
            nodes: BTreeMap::new(),
            observer,
            exit_sender,
            ended,
            worst_halt: None,
        };
        for id in members.into_iter().chain(later) {
            tasks.create_node(id);
        }
        tasks
    }

    /// Registers a node without starting it.
    fn create_node(&mut self, id: NodeId) {
        let task = NodeTask::new(id, self);
        lock(&self.handles).insert(id.to_string(), Arc::clone(&task.handle));
        lock(&self.services).insert(id, Arc::clone(&task.service));
        self.nodes.insert(id, task);
    }

    fn start(&mut self, id: NodeId) {
        let open = self.store(id);
        let has_met_peers = self.nodes.len() > 1;
        let Some(task) = self.nodes.get_mut(&id) else { return };
        let mesh = self.network.mesh.clone();
        let service = Arc::clone(&task.service);
        let is_followed = service.events.commands_wanted();
        let is_wanted = self.spec.wants_commands.clone();
        let mut handle = driver::start(driver::NodeSpec {
            options: options(id, &self.spec),
            remembered: Remembered { has_met_peers, ..Remembered::default() },
            seed: self.spec.seed,
            client_timeout_ticks: self.spec.client_timeout_ticks,
            open,
            data_dir: self.data_dir.as_ref().map(|data_dir| node_dir(&data_dir.path, id)),
            machine: Arc::clone(&self.spec.machine),
            clock: service.spec.clock.clone(),
            idle_timer: Timer::default(),
            connect: Box::new(move |_, _| mesh.attach(id)),
            disk_faults: service.spec.disk.clone(),
            observer: self.observer.clone(),
            wants_commands: Box::new(move |_| is_followed() && is_wanted.as_ref().is_none_or(|is_wanted| is_wanted())),
            reports_tail_until: crate::raft::Index(if self.spec.follow_events && self.spec.wants_commands.is_none() {
                u64::MAX
            } else {
                0
            }),
            dropped: Arc::clone(&service.dropped),
            trace: self.spec.trace.as_ref().map(|sink| sink.for_node(id)),
            // The in-process network has no connections that could close.
            is_connected: Box::new(|_| true),
            // The nodes share their memory with each other and the console.
            measure_memory: Box::new(|_| None),
        });
        task.starts += 1;
        task.is_stopping = false;
        task.restart_pending = false;
        service.set_run_state(RunState::Starting);
        let ended = std::mem::replace(&mut handle.ended, tokio::spawn(async { Ended::Stopped }));
        let requests = handle.requests.clone();
        let transfers = handle.transfers.clone();
        let mut report = handle.report.clone();
        let exit_sender = self.exit_sender.clone();
        let start = task.starts;
        tokio::spawn(async move {
            if report.wait_for(Option::is_some).await.is_ok() {
                service.attach(requests, transfers, report);
                service.emit_store_notes();
            }
            let ended = ended.await.unwrap_or_else(|panic| Ended::Halted {
                message: format!("the node's task failed: {panic}").into(),
                reason: HaltReason::Violation,
            });
            let _ = exit_sender.send((id, start, ended));
        });
        task.incarnation = Some(handle);
    }

    fn store(&self, id: NodeId) -> OpenStore {
        let identity = Identity { cluster: self.cluster_id, node: id, configuration: initial_members(id, &self.spec) };
        let Some(task) = self.nodes.get(&id) else {
            return Box::new(|_| Err(crate::storage::StorageError::Injected("no such node".into())));
        };
        let faults = task.service.spec.disk.clone();
        let disk = task.memory.clone();
        match &self.data_dir {
            Some(data_dir) => {
                let open = data_dir.store(identity);
                let dir = node_dir(&data_dir.path, id);
                let events = task.service.events.clone();
                Box::new(move |sleep| {
                    let store = open()?;
                    // Open the journal only after the store has confirmed that the directory
                    // belongs to this node.
                    events.open_journal(id, &dir);
                    Ok(Box::new(Faulty::new(store, faults, sleep)) as Box<dyn Storage>)
                })
            }
            None => Box::new(move |sleep| {
                let store = disk.open(&identity)?;
                Ok(Box::new(Faulty::new(store, faults, sleep)) as Box<dyn Storage>)
            }),
        }
    }

    fn stop(&mut self, id: NodeId, mode: Stop) {
        self.network.mesh.detach(id);
        let at_us = self.started.elapsed().as_micros() as u64;
        let Some(task) = self.nodes.get_mut(&id) else { return };
        let Some(mut incarnation) = task.incarnation.take() else { return };
        incarnation.stop(mode);
        task.service.spec.clock.set_frozen(false);
        task.is_stopping = true;
        task.service.set_run_state(RunState::Crashed { at: RealTime::from_micros(at_us) });
        match mode {
            Stop::Crash => task.service.journal_run_state(RunState::Crashed { at: RealTime::from_micros(at_us) }),
            Stop::Shutdown => task.service.journal_shutdown(),
        }
        // In a crash, an in-memory disk loses its unsynced writes, as a real disk can.
        if mode == Stop::Crash {
            task.memory.crash(|_| Survival::Lost);
        }
    }

    fn on_exit(&mut self, (id, start, end): NodeExit) {
        let Some(task) = self.nodes.get_mut(&id).filter(|task| task.starts == start) else { return };
        task.incarnation = None;
        task.is_stopping = false;
        task.service.spec.clock.set_frozen(false);
        if let Ended::Halted { message, reason: halt_reason } = end {
            tracing::error!(node = %id, why = %message, "the node halted");
            task.service.set_run_state(RunState::Halted { reason: message.clone(), cause: Some(halt_reason) });
            task.service.journal_run_state(RunState::Halted { reason: message, cause: Some(halt_reason) });
            self.network.mesh.detach(id);
            if self.worst_halt != Some(HaltReason::Violation) && !halt_reason.is_intentional() {
                self.worst_halt = Some(halt_reason);
            }
        }
        if self.nodes.get(&id).is_some_and(|task| task.restart_pending) {
            self.start(id);
        }
    }

    /// Returns the p99 sync latency if the disk is too slow for `pace`, and otherwise `None`.
    ///
    /// Speeding up the cluster shortens the election timeout in real time. The disk is too slow if
    /// 20 syncs no longer fit into that timeout.
    fn slow_sync(&self, pace: Pace) -> Option<Duration> {
        if pace.cluster <= pace.real {
            return None;
        }
        let reports = self.nodes.values().filter_map(|task| task.service.report());
        let sync = reports.filter_map(|report| report.metrics.sync.p99).max()?;
        let election = pace.to_real(ClusterDuration::from_millis(150));
        (election < 20 * sync).then_some(sync)
    }
}

/// Checks that the pace is within the supported range.
pub(super) fn check_pace(Pace { cluster, real }: Pace) -> Result<(), String> {
    if cluster == 0 || real == 0 || cluster > PACE_MAX * real || real > PACE_MIN * cluster {
        return Err(format!("the pace must be from 1/{PACE_MIN} to {PACE_MAX}; try 1/5"));
    }
    Ok(())
}

/// Returns a node's initial configuration. A node that is added later starts with no known members.
fn initial_members(id: NodeId, spec: &Spec) -> Configuration {
    if id.0 <= spec.nodes { Configuration::first(spec.nodes) } else { Configuration::unknown() }
}

pub(super) fn options(id: NodeId, spec: &Spec) -> Options {
    let snapshot_entries = spec.snapshot_entries;
    let keep_entries = spec.keep_entries;
    let configuration = initial_members(id, spec);
    spec.timing.applied_to(Options { snapshot_entries, keep_entries, ..Options::new(id, configuration) })
}

impl NodeTask {
    fn new(id: NodeId, tasks: &InProcessCluster) -> Self {
        let clock = tasks.clock.for_node();
        let interface = NodeNetwork { node: id, clock: clock.clone(), network: Arc::clone(&tasks.network) };
        let node = LocalNodeConfig {
            id,
            cluster: tasks.cluster_id,
            name: NAME,
            seed: tasks.spec.seed,
            timing: tasks.spec.timing,
            clock,
            commands: tasks.commands,
            base_rules: &tasks.base_rules,
            data_dir: tasks.data_dir.as_ref().map(|data_dir| data_dir.path.clone()),
        };
        let (service, server) = node.create_node(Arc::new(interface));
        Self {
            service,
            handle: member::handle(hosted::connect(server, tasks.session)),
            memory: MemoryDisk::new(),
            incarnation: None,
            starts: 0,
            is_stopping: false,
            restart_pending: false,
        }
    }
}

/// Forwards node events and reports of dropped messages until the cluster shuts down.
async fn forward_events(
    mut observed: mpsc::Receiver<Observed>,
    services: Shared<NodeId, Arc<HostedNode>>,
    network: Arc<SharedNetwork>,
) {
    let service = |node: &NodeId| lock(&services).get(node).cloned();
    let mut drops = tokio::time::interval(DROP_REPORT_INTERVAL);
    drops.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Skip);
    let mut batch = Vec::new();
    loop {
        tokio::select! {
            count = observed.recv_many(&mut batch, 256) => {
                if count == 0 {
                    return;
                }
                for one in batch.drain(..) {
                    let (Observed::Event { node, .. }
                    | Observed::Applied { node, .. }
                    | Observed::SlowWrite { node, .. }) = &one;
                    if let Some(service) = service(node) {
                        service.forward_event(one);
                    }
                }
            }
            _ = drops.tick() => for (from, to, kind, count) in network.mesh.take_drops() {
                if let Some(service) = service(&from) {
                    service.emit(ClusterEventKind::Dropped { from, to, kind, count });
                }
            }
        }
    }
}

impl Launcher for InProcessCluster {
    fn capabilities(&self) -> Capabilities {
        CAPABILITIES
    }

    fn info(&self) -> ClusterInfo {
        let data_dir = self.data_dir.as_ref().map_or_else(|| "memory".to_owned(), DataDir::display_path);
        let (cluster, real) = self.clock.pace();
        ClusterInfo {
            name: NAME.into(),
            hosting: Hosting::InProcess,
            seed: self.spec.seed,
            data_dir,
            pace: Pace { cluster, real },
        }
    }

    fn clock(&self) -> Arc<dyn SessionClock> {
        Arc::new(self.clock.clone())
    }

    fn dial(&self) -> Dial {
        let handles = Arc::clone(&self.handles);
        Arc::new(move |address| Arc::clone(&lock(&handles)[address]))
    }

    fn addresses(&self) -> Vec<String> {
        self.nodes.keys().map(ToString::to_string).collect()
    }

    fn shutdown(&mut self) -> BoxFuture<'_, String> {
        Box::pin(async move {
            for node in self.nodes() {
                self.stop(node, Stop::Shutdown);
            }
            let deadline = Instant::now() + CLOSE_TIMEOUT;
            while self.nodes().into_iter().any(|node| self.is_alive(node)) {
                match tokio::time::timeout_at(deadline, self.ended.recv()).await {
                    Ok(Some(end)) => {
                        if let Some(task) = self.nodes.get_mut(&end.0) {
                            task.restart_pending = false;
                        }
                        self.on_exit(end);
                    }
                    Ok(None) | Err(_) => break,
                }
            }
            let journals: Vec<_> = self.nodes.values().map(|task| task.service.events.clone()).collect();
            let close = tokio::task::spawn_blocking(move || journals.iter().for_each(EventBus::close_journal));
            // Do not let a hung disk block the shutdown.
            let _ = tokio::time::timeout_at(deadline, close).await;
            // Drop `data_dir` last. If the directory is temporary, dropping it deletes the files.
            drop(self.data_dir.take());
            crate::session::launcher::SHUTDOWN_MESSAGE.to_owned()
        })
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

impl ProcessStatus for InProcessCluster {
    fn nodes(&self) -> Vec<NodeId> {
        self.nodes.keys().copied().collect()
    }

    fn is_alive(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|task| task.incarnation.is_some() || task.is_stopping)
    }

    fn run_state(&self, view: &NodeView) -> Option<RunState> {
        let service = &self.nodes.get(&view.id)?.service;
        let run_state = service.run_state();
        // The node runs on another thread, and may have restarted since the view's report was read.
        let epoch = service.report().map(|report| report.status.epoch);
        let is_outdated = view.status().is_some_and(|status| Some(status.epoch) != epoch);
        Some(match run_state {
            RunState::Running if service.spec.clock.is_frozen() => RunState::Paused,
            RunState::Running if is_outdated => RunState::Starting,
            run_state => run_state,
        })
    }

    fn worst_halt(&self) -> Option<HaltReason> {
        self.worst_halt
    }
}

impl ProcessControl for InProcessCluster {
    fn poll(&mut self) -> Vec<(NodeId, String)> {
        while let Ok(end) = self.ended.try_recv() {
            self.on_exit(end);
        }
        Vec::new()
    }

    fn kill(&mut self, node: NodeId) {
        self.stop(node, Stop::Crash);
    }

    fn restart(&mut self, node: NodeId, _: Option<Epoch>) {
        let Some(task) = self.nodes.get_mut(&node) else { return };
        if task.is_stopping {
            task.restart_pending = true;
            task.service.set_run_state(RunState::Starting);
        } else if task.incarnation.is_none() {
            self.start(node);
        }
    }

    fn pause(&mut self, node: NodeId, pause: bool) {
        if let Some(task) = self.nodes.get(&node) {
            task.service.spec.clock.set_frozen(pause);
        }
    }
}

impl ClockControl for InProcessCluster {
    fn set_stopped(&mut self, stopped: bool) {
        if stopped {
            self.clock.stop();
        } else {
            self.clock.resume();
        }
    }

    fn set_pace(&mut self, pace: Pace) -> Result<(), String> {
        check_pace(pace)?;
        if let Some(sync) = self.slow_sync(pace) {
            return Err(format!(
                "at {pace} an election timeout would be shorter than 20 syncs of the disk, whose p99 is {} µs",
                sync.as_micros()
            ));
        }
        self.clock.set_pace(pace.cluster, pace.real);
        Ok(())
    }
}

impl DiskControl for InProcessCluster {
    fn flip_byte(&mut self, node: NodeId, file: StoredFile) -> Result<String, String> {
        let Some(task) = self.nodes.get(&node) else { return Err(format!("there is no {node}")) };
        match (&self.data_dir, file) {
            (Some(data_dir), file) => data_dir.flip_byte(node, file),
            (None, StoredFile::Log) => task.memory.flip_log_byte(),
            (None, StoredFile::Snapshot) => task.memory.flip_snapshot_byte(),
        }
    }

    /// Does nothing. When an in-process node halts, its `HaltReason` is enough to classify the
    /// halt, so no advance notice is needed.
    fn expect_halt(&mut self, _: &[NodeId]) {}
}

impl MembershipControl for InProcessCluster {
    fn add(&mut self, node: NodeId) -> Result<String, String> {
        if !self.nodes.contains_key(&node) {
            if self.nodes.len() as u64 >= NODES_MAX {
                return Err(format!("this process can run at most {NODES_MAX} nodes: remove one first"));
            }
            self.create_node(node);
            self.start(node);
        }
        Ok(String::new())
    }

    fn forget(&mut self, node: NodeId) {
        self.stop(node, Stop::Shutdown);
        self.nodes.remove(&node);
        lock(&self.services).remove(&node);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::support::views;
    use crate::support::wait::until_async;

    #[tokio::test(flavor = "multi_thread")]
    async fn node_counts_as_starting_while_the_view_has_the_report_of_an_earlier_run() {
        let spec = Spec::new(1).real_time().in_memory();
        let data_dir = DataDir::open(&spec.disks, spec.nodes).unwrap();
        let mut cluster = InProcessCluster::new(spec, data_dir, random_session());
        cluster.start(NodeId(1));
        let service = &cluster.nodes[&NodeId(1)].service;
        until_async("the first report", || service.run_state() == RunState::Running && service.report().is_some())
            .await;
        let present = service.report().unwrap().status.epoch;

        let mut view = views::healthy(3).nodes.remove(0);
        for (epoch, expected) in [(Epoch(present.0 - 1), RunState::Starting), (present, RunState::Running)] {
            views::change(&mut view, |native| native.status.epoch = epoch);
            assert_eq!(cluster.run_state(&view), Some(expected));
        }
        cluster.kill(NodeId(1));
    }
}
