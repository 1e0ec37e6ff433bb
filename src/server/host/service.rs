//! The adapter between a node and its control port. The adapter outlives restarts of the node.
//!
//! No request handler blocks, and the state shown to consoles comes only from the node's reports
//! and its network.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

use super::crashed::{self, NodeProcess};
use super::delays::DelayMeter;
use super::disk_space::SpaceMeter;
use super::memory::MemoryMeter;
use crate::machine::CommandSet;
use crate::machine::sessions::SessionRequest;
use crate::model::exchange::WAITING_EPOCH;
use crate::model::provenance::Provenance;
use crate::model::request::Nudge;
use crate::model::succession::{Sighting, Succession};
use crate::model::{
    ClockRate, ClusterEventKind, LinkMeasurements, LinkState, LogEntry, NativeReport, NodeEnvironment, PeerTraffic,
    RefusalCode, Refused, RunState, STALLED, SentMessage, Traffic, journal, narrate,
};
use crate::node::driver::{ClientRequest, Handle, Observed, PendingRequest, PendingTransfer, Report, Responder};
use crate::node::{ClientOutcome, FailureReason, FrozenState};
use crate::raft::{Entry, Index, MemberChange, NodeId, Role, Term};
use crate::server::Timing;
use crate::server::control::live_tokens::LiveTokens;
use crate::server::control::port::{EventBus, LeasedDisk, NodeService, ReplyTo};
use crate::server::control::protocol::{ControlReply, Member, NodeState, Precondition, ReadLevel};
use crate::storage::faults::{DiskRules, Failure, Kind, Stall, When};
use crate::storage::faulty::FaultHandle;
use crate::transport::alarm::{AlarmKind, Problem};
use crate::transport::clock::ClusterClock;
use crate::transport::faults::Rules;
use crate::transport::net::BoxFuture;
use crate::transport::renewal::Renewal;
use crate::transport::tcp::{PeerView, Peers};
use crate::util::facts::Facts;
use crate::util::mutants::mutant;
use crate::util::sync::lock;
use crate::util::text::absolute_shell_path;
use crate::util::time::ClusterDuration;
use crate::util::units::duration;

/// The maximum number of term runs in the state sent to consoles. A run is a range of log entries
/// with the same term. Older runs are dropped so that the state fits in a frame.
const TERM_RUNS_MAX: usize = 4_096;

/// The delay between attempts to transfer leadership on shutdown.
const TRANSFER_RETRY_INTERVAL: Duration = Duration::from_millis(20);

/// How many successors a leader tries when it is told to stop.
const TRANSFER_ATTEMPTS: usize = 3;

/// A node's view of its cluster's network.
pub(crate) trait Network: Send + Sync {
    /// Returns the link rules that currently apply to the node's messages.
    fn rules(&self) -> Rules;

    /// Replaces the link rules that apply to the node's messages.
    fn set_rules(&self, rules: Rules);

    /// Returns the node's traffic counters.
    fn traffic(&self) -> Traffic;

    /// Returns the measurements of the links between the node and its peers.
    fn link_measurements(&self) -> Vec<LinkMeasurements>;

    /// Returns for each peer how many round trips were late. Only real sockets can cause that.
    fn late_round_trips(&self) -> BTreeMap<NodeId, u64> {
        BTreeMap::new()
    }

    /// Returns the messages that the node has just sent, for display while in flight. A network
    /// implements this only if its clock can be slowed enough to see them.
    fn sent(&self) -> Vec<SentMessage> {
        Vec::new()
    }

    /// Returns the problems that the transport has detected.
    fn problems(&self) -> Vec<Problem>;

    /// Returns a peer's control address, if known.
    fn control_address(&self, peer: NodeId) -> Option<String>;

    /// Returns a peer's Raft address, if the network uses addresses.
    fn peer_address(&self, _peer: NodeId) -> Option<String> {
        None
    }

    /// Returns why this node must not serve, if its data directory may belong to another history.
    fn exclusion(&self) -> Option<Problem> {
        None
    }

    fn provenance(&self) -> Provenance {
        Provenance::default()
    }

    /// Returns the successor to which this node has given way.
    fn superseded_by(&self) -> Option<Sighting> {
        None
    }

    /// Returns the peers whose connections are closed, if the network has connections.
    fn disconnected(&self) -> Vec<NodeId> {
        Vec::new()
    }

    /// Returns whether all peers seen so far use the same settings as this node.
    fn settings_agree(&self) -> bool {
        true
    }
}

impl Network for Peers {
    fn disconnected(&self) -> Vec<NodeId> {
        self.view().iter().filter(|peer| !peer.connected || !peer.inbound).map(|peer| peer.id).collect()
    }

    fn rules(&self) -> Rules {
        Self::rules(self)
    }

    fn set_rules(&self, rules: Rules) {
        Self::set_rules(self, rules);
    }

    fn traffic(&self) -> Traffic {
        let peer_traffic = |peer: PeerView| PeerTraffic {
            id: peer.id,
            bytes: Some((peer.bytes_in, peer.bytes_out)),
            received: peer.received,
            dropped: peer.dropped,
        };
        let listener = self.listener();
        let peers = self.view();
        let dial_errors = peers.iter().filter_map(|peer| Some((peer.id, peer.connect_error.clone()?))).collect();
        Traffic {
            dial_errors,
            peers: peers.into_iter().map(peer_traffic).collect(),
            rejected: listener.evicted,
            malformed: listener.malformed,
        }
    }

    fn link_measurements(&self) -> Vec<LinkMeasurements> {
        Self::link_measurements(self)
    }

    fn late_round_trips(&self) -> BTreeMap<NodeId, u64> {
        Self::late_round_trips(self)
    }

    fn sent(&self) -> Vec<SentMessage> {
        Self::sent(self)
    }

    fn problems(&self) -> Vec<Problem> {
        Self::problems(self)
    }

    fn control_address(&self, peer: NodeId) -> Option<String> {
        self.view().into_iter().find(|known| known.id == peer)?.control
    }

    fn peer_address(&self, peer: NodeId) -> Option<String> {
        self.address_of(peer)
    }

    fn exclusion(&self) -> Option<Problem> {
        Self::exclusion(self)
    }

    fn provenance(&self) -> Provenance {
        Self::provenance(self)
    }

    fn superseded_by(&self) -> Option<Sighting> {
        Self::superseded_by(self)
    }

    fn settings_agree(&self) -> bool {
        Self::settings_agree(self)
    }
}

/// The parts of a hosted node that persist across its restarts.
pub(crate) struct HostedNodeSpec {
    pub(crate) id: NodeId,
    /// The ID and peer address of each member that was listed at startup, including this node.
    pub(crate) members: Vec<(NodeId, String)>,
    /// The state machine's command set, used to describe commands.
    pub(crate) commands: &'static dyn CommandSet,
    pub(crate) clock: ClusterClock,
    pub(crate) timing: Timing,
    pub(crate) disk: FaultHandle,
    /// Sending on this channel terminates the node as if it had been killed.
    pub(crate) crashes: mpsc::Sender<()>,
    /// Whether other machines can connect without authentication or encryption.
    pub(crate) insecure: bool,
    pub(crate) renewal: Option<Arc<Renewal>>,
    /// The data directory, if the node's store is on disk.
    pub(crate) data_dir: Option<PathBuf>,
}

/// The channels to the node's driver task. After a restart, they are replaced once the node has
/// opened its store.
struct DriverChannels {
    requests: mpsc::Sender<PendingRequest<Caller>>,
    transfers: mpsc::Sender<PendingTransfer>,
    report: watch::Receiver<Option<Arc<Report>>>,
}

/// A node together with its disk and its network.
pub(crate) struct HostedNode {
    pub(crate) spec: HostedNodeSpec,
    pub(crate) events: EventBus,
    /// The number of events dropped because the observer's queue was full.
    pub(crate) dropped: Arc<AtomicU64>,
    started: Instant,
    run_state: Mutex<RunState>,
    driver: Mutex<Option<DriverChannels>>,
    control: OnceLock<String>,
    network: OnceLock<Arc<dyn Network>>,
    tokens: OnceLock<LiveTokens>,
    process: OnceLock<Arc<dyn NodeProcess>>,
    /// Set while a fault keeps the node down.
    members_before_crash: OnceLock<Vec<Member>>,
    space: Option<SpaceMeter>,
    pub(super) delays: DelayMeter,
    pub(super) memory: MemoryMeter,
    tail: LogTail,
}

impl HostedNode {
    pub(crate) fn new(spec: HostedNodeSpec) -> Self {
        Self {
            space: spec.data_dir.clone().map(SpaceMeter::new),
            spec,
            delays: DelayMeter::default(),
            memory: MemoryMeter::default(),
            tail: LogTail::default(),
            events: EventBus::default(),
            dropped: Arc::default(),
            started: Instant::now(),
            run_state: Mutex::new(RunState::Starting),
            driver: Mutex::default(),
            control: OnceLock::new(),
            network: OnceLock::new(),
            tokens: OnceLock::new(),
            process: OnceLock::new(),
            members_before_crash: OnceLock::new(),
        }
    }

    /// Sets the advertised control address. Only the first call has an effect.
    pub(crate) fn set_control(&self, address: String) {
        let _ = self.control.set(address);
    }

    /// Returns the disk space used by the data directory, as last measured.
    pub(super) fn data_bytes(&self) -> Option<u64> {
        let log = self.report().map(|report| [report.status.first_index, report.status.last.index]);
        self.space.as_ref()?.data_bytes(log)
    }

    /// Sets the node's network. Only the first call has an effect.
    pub(crate) fn set_network(&self, network: Arc<dyn Network>) {
        let _ = self.network.set(network);
    }

    /// Gives the node its access tokens, so that it can raise alarms about the token file. Only the
    /// first call has an effect.
    pub(crate) fn set_tokens(&self, tokens: LiveTokens) {
        let _ = self.tokens.set(tokens);
    }

    /// Tells the node that it has a process to itself, which it may crash. Only the first call has an effect.
    pub(crate) fn set_process(&self, process: Arc<dyn NodeProcess>) {
        let _ = self.process.set(process);
    }

    pub(super) fn process(&self) -> Option<&Arc<dyn NodeProcess>> {
        self.process.get()
    }

    /// Admits consoles although the node has no store, because a fault keeps it down.
    pub(super) fn mark_waiting(&self, members: Vec<Member>) {
        let _ = self.members_before_crash.set(members);
    }

    pub(super) fn is_waiting(&self) -> bool {
        self.members_before_crash.get().is_some()
    }

    /// Reloads the node's certificates when their files change.
    pub(super) async fn watch_certificates(&self) -> Infallible {
        match self.spec.renewal.clone() {
            Some(renewal) => renewal.watch().await,
            None => std::future::pending().await,
        }
    }

    /// Marks the node as running, and starts forwarding requests to its driver.
    pub(crate) fn mark_open(&self, handle: &Handle<Caller>) {
        self.attach(handle.requests.clone(), handle.transfers.clone(), handle.report.clone());
    }

    pub(crate) fn attach(
        &self,
        requests: mpsc::Sender<PendingRequest<Caller>>,
        transfers: mpsc::Sender<PendingTransfer>,
        report: watch::Receiver<Option<Arc<Report>>>,
    ) {
        *lock(&self.driver) = Some(DriverChannels { requests, transfers, report });
        self.set_run_state(RunState::Running);
    }

    pub(crate) fn set_run_state(&self, run_state: RunState) {
        *lock(&self.run_state) = run_state;
    }

    pub(crate) fn run_state(&self) -> RunState {
        lock(&self.run_state).clone()
    }

    pub(crate) fn report(&self) -> Option<Arc<Report>> {
        lock(&self.driver).as_ref()?.report.borrow().clone()
    }

    /// Returns the reason why this node must not serve reads, if there is one.
    pub(crate) fn exclusion(&self) -> Option<Problem> {
        self.network.get()?.exclusion()
    }

    fn succession(&self) -> Option<Succession> {
        let sighting = self.network.get()?.superseded_by()?;
        let data_dir = absolute_shell_path(self.spec.data_dir.as_ref()?);
        Some(Succession { sighting, last: self.report()?.status.last, data_dir })
    }

    /// Returns the safety violation that halted the node, if any. A panic does not count as one.
    pub(crate) fn violation(&self) -> Option<String> {
        self.report()?.violation.clone()
    }

    /// Updates the transport's peers to match the node's latest configuration.
    pub(crate) fn update_peers(&self, peers: &Peers) {
        if let Some(report) = self.report() {
            peers.apply_configuration(&report.status.configuration);
            if report.status.configuration.index() <= report.status.commit {
                peers.set_committed(&report.status.configuration);
            }
        }
    }

    /// Reports the repairs that the store made when it was opened.
    pub(crate) fn emit_store_notes(&self) {
        let node = self.spec.id;
        for note in self.report().iter().flat_map(|report| report.notes.iter()) {
            tracing::warn!(%node, "found while opening the store: {note}");
            self.emit(ClusterEventKind::Note { node, note: note.clone() });
        }
    }

    pub(crate) fn emit(&self, what: ClusterEventKind) {
        self.events.emit(self.spec.clock.now(), what);
    }

    /// Forwards an event from the node's driver to the subscribed consoles and the journal.
    pub(crate) fn forward_event(&self, observed: Observed) {
        if matches!(&observed, Observed::Event { event, .. } if event.kind.is_about_leadership()) {
            self.events.notify_leadership_change();
        }
        let is_journaled = match &observed {
            Observed::Applied { .. } => false,
            Observed::Event { event, .. } => journal::is_raft_milestone(&event.kind),
            Observed::SlowWrite { .. } => true,
        };
        if !is_journaled && !self.events.has_subscribers() {
            return;
        }
        match observed {
            Observed::Event { node, at, event } if narrate::is_displayed(&event) => {
                self.events.emit(at, ClusterEventKind::Node { node, event });
            }
            Observed::Applied { node, at, index, after, command } if self.events.wants_commands() => {
                let after = after.unwrap_or_else(|| Index(index.0.saturating_sub(1)));
                let command = self.spec.commands.describe_command(&command);
                self.events.emit(at, ClusterEventKind::Applied { node, index, previous_index: after, command });
            }
            Observed::SlowWrite { node, at, elapsed } => {
                let note = format!("a disk write took {}", duration(elapsed.as_micros() as u64));
                self.events.write_journal(at, ClusterEventKind::Note { node, note }, false);
            }
            Observed::Event { .. } | Observed::Applied { .. } => {}
        }
    }

    /// Records in the journal that the node is shutting down on request.
    pub(crate) fn journal_shutdown(&self) {
        let what = ClusterEventKind::ShuttingDown { node: self.spec.id };
        self.events.write_journal(self.spec.clock.now(), what, true);
    }

    /// Records in the journal that the node stopped abnormally. `run_state` says how.
    pub(crate) fn journal_run_state(&self, run_state: RunState) {
        let what = ClusterEventKind::RunState { node: self.spec.id, run_state };
        self.events.write_journal(self.spec.clock.now(), what, true);
    }

    fn environment(&self) -> NodeEnvironment {
        NodeEnvironment {
            links: self.network.get().map_or_default(|network| network.link_measurements()),
            disk: self.space.as_ref().and_then(SpaceMeter::space),
            certificate_days: self.spec.renewal.as_ref().and_then(|renewal| renewal.days_left()),
            lease_reads: self.spec.timing.lease_reads,
        }
    }

    /// Returns the alarms about the node's disk, memory and state machine.
    fn resource_alarms(&self) -> Vec<Problem> {
        let Some(report) = self.report() else { return Vec::new() };
        let mut alarms = report.alarms.clone();
        if let Some(meter) = &self.space {
            let full = alarms.iter_mut().find(|alarm| alarm.kind == AlarmKind::FullDisk);
            meter.set_full(full.is_some());
            // The node counts such a disk as having no space, which `df` would contradict.
            if meter.lacks_inodes()
                && let Some(alarm) = full
            {
                alarm.text = crate::storage::NO_INODES.into();
            }
        }
        // A node without a data directory may be simulated, and must not depend on this machine.
        let is_known = alarms.iter().any(|alarm| matches!(alarm.kind, AlarmKind::LowMemory | AlarmKind::FullMemory));
        if self.spec.data_dir.is_some()
            && !is_known
            && let Some(memory) = self.memory.memory()
            && let Some(text) = memory.alarm(report.sizes.state_bytes)
        {
            alarms.push(Problem::local(AlarmKind::LowMemory, text));
        }
        alarms
    }

    /// Returns the alarms about this node's own security settings, journal, certificates and
    /// tokens.
    pub(crate) fn local_alarms(&self) -> impl Iterator<Item = Problem> {
        let text = "INSECURE: reachable from other machines without authentication or encryption; restart without \
         --insecure-i-know";
        let insecure = self.spec.insecure.then(|| text.to_owned());
        let renewal_alarms = self.spec.renewal.iter().flat_map(|renewal| renewal.alarms());
        let of_kind = |kind: AlarmKind| move |text| Problem::local(kind.clone(), text);
        insecure
            .map(of_kind(AlarmKind::Access))
            .into_iter()
            .chain(self.events.journal_alarm().map(of_kind(AlarmKind::Disk)))
            .chain(self.events.client_alarm().map(of_kind(AlarmKind::ClientLimit)))
            .chain(renewal_alarms.map(|(kind, text)| Problem::local(kind, text)))
            .chain(self.tokens.get().and_then(LiveTokens::alarm).map(of_kind(AlarmKind::Access)))
    }

    /// Transfers leadership to another node, if this node is the leader and a successor is
    /// available.
    pub(crate) async fn step_down(&self) {
        let is_leader = || self.report().is_some_and(|report| report.status.role == Role::Leader);
        tracing::info!(node = %self.spec.id, "shutdown requested");
        let mut attempts = 0;
        let mut failed = Vec::new();
        while is_leader() && attempts < TRANSFER_ATTEMPTS {
            let successor = self.connected_successor(&failed);
            match self.transfer(successor).await {
                Ok(leader) => return tracing::info!(node = %self.spec.id, %leader, "leadership was transferred"),
                Err(Refused {
                    code: RefusalCode::NotReady | RefusalCode::TimedOut | RefusalCode::Unreachable,
                    message,
                }) => {
                    attempts += 1;
                    failed.extend(successor);
                    if attempts == TRANSFER_ATTEMPTS {
                        tracing::warn!(node = %self.spec.id, "{message}");
                    }
                }
                // Another transfer is probably in progress, so wait and check again.
                Err(_) => tokio::time::sleep(TRANSFER_RETRY_INTERVAL).await,
            }
        }
    }

    /// A closed connection shows that a voter has died before the Raft core can know. In that case,
    /// returns the best connected voter that has not `failed` yet. Otherwise the core chooses.
    fn connected_successor(&self, failed: &[NodeId]) -> Option<NodeId> {
        let status = &self.report()?.status;
        let disconnected = self.network.get()?.disconnected();
        let voters = status.peers.iter().filter(|peer| status.configuration.is_voter(peer.id));
        let (lost, mut connected): (Vec<_>, Vec<_>) = voters.partition(|peer| disconnected.contains(&peer.id));
        if lost.is_empty() {
            return None;
        }
        connected.sort_by_key(|peer| (std::cmp::Reverse(peer.match_index), peer.silent_ticks));
        connected.iter().map(|peer| peer.id).find(|id| !failed.contains(id))
    }

    /// Sends a request to the node. The channel closes without a reply if the node stops.
    pub(crate) fn request(&self, request: ClientRequest) -> oneshot::Receiver<ClientOutcome> {
        let (reply_tx, reply_rx) = oneshot::channel();
        self.send(request, Caller::Task(reply_tx));
        reply_rx
    }

    /// Queues a request for the node. Replies immediately if the node is not running or its queue
    /// is full.
    fn send(&self, request: ClientRequest, responder: Caller) {
        let not_running = || ClientOutcome::NotApplied { reason: FailureReason::NotRunning };
        let Some(requests) = lock(&self.driver).as_ref().map(|driver| driver.requests.clone()) else {
            return responder.answer(not_running());
        };
        match requests.try_send(PendingRequest { request, responder }) {
            Ok(()) => {}
            Err(mpsc::error::TrySendError::Full(refused)) => {
                refused.responder.answer(ClientOutcome::Busy { uncommitted_bytes: 0 });
            }
            Err(mpsc::error::TrySendError::Closed(refused)) => refused.responder.answer(not_running()),
        }
    }
}

/// The recipient of a request's outcome.
pub(crate) enum Caller {
    /// A client of the control server.
    Client(ReplyTo),
    /// A task in this process.
    Task(oneshot::Sender<ClientOutcome>),
}

impl Responder for Caller {
    fn answer(self, outcome: ClientOutcome) {
        match self {
            Self::Client(to) => to.reply(ControlReply::Client(outcome)),
            // Ignore a failed send, because the caller may have stopped waiting.
            Self::Task(reply_tx) => drop(reply_tx.send(outcome)),
        }
    }
}

impl NodeService for HostedNode {
    fn leadership(&self) -> Option<(Precondition, Option<NodeId>)> {
        if self.is_waiting() {
            return Some((Precondition { epoch: WAITING_EPOCH, term: Term::default(), role: Role::Follower }, None));
        }
        let report = self.report()?;
        let status = &report.status;
        let precondition =
            Precondition { epoch: status.epoch, term: status.hard_state.current_term, role: status.role };
        Some((precondition, status.leader))
    }

    fn reported_at(&self) -> Option<Instant> {
        self.report().map(|report| report.made_at)
    }

    fn report_now(&self) -> BoxFuture<'static, ControlReply> {
        let outcome = self.request(ClientRequest::Report);
        Box::pin(async move {
            match outcome.await {
                Ok(ClientOutcome::Value { .. }) => ControlReply::Reported,
                _ => ControlReply::Refused { code: RefusalCode::NotReady, message: "it cannot report now".into() },
            }
        })
    }

    fn node_state(&self) -> NodeState {
        let run_state = self.run_state();
        let network = self.network.get();
        let report = self.report();
        let tail = self.tail.describe(report.as_ref().map_or(&[], |report| &report.tail), self.spec.commands);
        let late_round_trips = network.map_or_default(|network| network.late_round_trips());
        let delays = report.as_ref().and_then(|report| self.delays.totals(&report.histograms.sync, late_round_trips));
        let data = report.as_ref().and_then(|report| report.data.clone());
        let own = report.map(|report| {
            let mut status = report.status.clone();
            status.terms.drain(..status.terms.len().saturating_sub(TERM_RUNS_MAX));
            let mut metrics = report.metrics.clone();
            if run_state != RunState::Running {
                (metrics.in_per_second, metrics.out_per_second) = (0.0, 0.0);
            }
            NativeReport {
                status,
                heartbeat_ticks: self.spec.timing.heartbeat_ticks,
                election_timeout_ticks: self.spec.timing.election_timeout_ticks,
                metrics,
                notes: report.notes.to_vec(),
                damage: report.damage.clone(),
                traffic: network.map(|network| network.traffic()),
                facts: report.facts.clone(),
            }
        });
        let links =
            network.map(|network| network.rules().list().map(|(links, rule)| LinkState { links, rule }).collect());
        let resource_alarms = if run_state == RunState::Running { self.resource_alarms() } else { Vec::new() };
        let problems =
            self.local_alarms().chain(resource_alarms).chain(network.map_or_default(|network| network.problems()));
        let mut state = NodeState {
            facts: Facts::default(),
            id: self.spec.id,
            run_state,
            own,
            now_us: self.spec.clock.now().as_micros(),
            up_us: self.started.elapsed().as_micros() as u64,
            links: links.unwrap_or_default(),
            faults: Vec::new(),
            alarms: Vec::new(),
            alarm_kinds: Vec::new(),
            tail,
            data_bytes: self.data_bytes(),
            delays,
            data,
            members: self.members(),
            consoles: 0,
            console_bytes: 0,
            dropped_details: self.dropped.load(Ordering::Relaxed),
            environment: self.environment(),
            sent: network.map_or_default(|network| network.sent()),
        };
        for problem in problems {
            state.add_alarm(problem);
        }
        state
    }

    fn members(&self) -> Vec<Member> {
        if let Some(members) = self.members_before_crash.get() {
            return members.clone();
        }
        let member = |id: NodeId, address: String| {
            let announced = || self.network.get().and_then(|network| network.control_address(id));
            let own = if id == self.spec.id { self.control.get().cloned() } else { None };
            Member { id, peer_address: address, control_address: own.or_else(announced) }
        };
        let listed = |wanted: NodeId| self.spec.members.iter().find(|(id, _)| *id == wanted).map(|(_, at)| at.clone());
        let configuration = self.report().map(|report| report.status.configuration.clone());
        match configuration.filter(|configuration| !configuration.voters().is_empty()) {
            Some(configuration) => {
                let learned = |id: NodeId| self.network.get().and_then(|network| network.peer_address(id));
                let configured = |id: &NodeId| configuration.addresses().get(id).cloned().or_else(|| listed(*id));
                let address = |id: &NodeId| configured(id).or_else(|| learned(*id)).unwrap_or_default();
                configuration.members().into_iter().map(|id| member(id, address(&id))).collect()
            }
            None => self.spec.members.iter().map(|(id, address)| member(*id, address.clone())).collect(),
        }
    }

    fn provenance(&self) -> Provenance {
        let provenance = self.network.get().map_or_default(|network| network.provenance());
        Provenance { succession: self.succession(), ..provenance }
    }

    fn submit(&self, command: Bytes, to: ReplyTo) {
        self.send(ClientRequest::Submit(command), Caller::Client(to));
    }

    fn in_session(&self, request: SessionRequest, to: ReplyTo) {
        self.send(ClientRequest::InSession(request), Caller::Client(to));
    }

    fn change_members(&self, changes: Vec<MemberChange>, decided_on: Index) -> BoxFuture<'static, ControlReply> {
        let reply_rx = self.request(ClientRequest::ChangeMembers { changes, decided_on });
        let gone = || ClientOutcome::Unknown { reason: "the node stopped before it responded".into() };
        Box::pin(async move { ControlReply::Client(reply_rx.await.unwrap_or_else(|_| gone())) })
    }

    fn read(&self, query: Bytes, level: ReadLevel, to: ReplyTo) {
        // A founder that waits only lacks a leader, so a client may try any read again but a local one.
        if let Some(Problem { kind, text, .. }) = self.exclusion()
            && (level == ReadLevel::Local || !matches!(kind, AlarmKind::Meeting { .. }))
        {
            return to.reply(ControlReply::Client(ClientOutcome::ReadFailed { reason: text.into() }));
        }
        let request = match level {
            ReadLevel::Linearizable => ClientRequest::Read { query, by_lease: false },
            ReadLevel::Lease => {
                // A lease relies on the followers not voting for one election timeout. A member
                // with a different timeout, or with leases disabled, might vote sooner. So use the
                // lease only if all members have the same settings.
                let by_lease = self.network.get().is_some_and(|network| network.settings_agree());
                ClientRequest::Read { query, by_lease }
            }
            ReadLevel::Local => ClientRequest::ReadLocal(query),
        };
        self.send(request, Caller::Client(to));
    }

    fn freeze(&self) -> BoxFuture<'static, Result<FrozenState, Refused>> {
        let requests = lock(&self.driver).as_ref().map(|driver| driver.requests.clone());
        Box::pin(async move {
            let gone = || Refused::new(RefusalCode::NotRunning, "the node is not running");
            let requests = requests.ok_or_else(gone)?;
            let (to, mut state) = mpsc::channel(1);
            // Do a linearizable read before freezing the state, and ignore its value. The read
            // completes only once the node has applied every acknowledged write.
            let read = ClientRequest::Read { query: Bytes::new(), by_lease: false };
            for request in [read, ClientRequest::Freeze(to)] {
                let (reply_tx, reply_rx) = oneshot::channel();
                let responder = Caller::Task(reply_tx);
                let sent = requests.try_send(PendingRequest { request, responder });
                sent.map_err(|_| Refused::new(RefusalCode::NotReady, "the node is busy or not running"))?;
                match reply_rx.await.map_err(|_| gone())? {
                    ClientOutcome::Value { .. } => {}
                    ClientOutcome::ReadFailed { reason } => {
                        return Err(Refused::new(RefusalCode::NotReady, reason.to_string()));
                    }
                    _ => return Err(Refused::new(RefusalCode::NoLeader, "no leader is known to this node")),
                }
            }
            state.recv().await.ok_or_else(gone)
        })
    }

    fn transfer(&self, to: Option<NodeId>) -> BoxFuture<'static, Result<NodeId, Refused>> {
        let (answer, reply_rx) = oneshot::channel();
        let sent = lock(&self.driver).as_ref().map(|driver| driver.transfers.try_send(PendingTransfer { to, answer }));
        let is_sent = matches!(sent, Some(Ok(())));
        Box::pin(async move {
            match reply_rx.await {
                Ok(outcome) => Ok(outcome?),
                Err(_) if is_sent => Err(Refused::unknown("the node stopped before it responded")),
                Err(_) => Err(Refused::new(RefusalCode::NotRunning, "the node is not running, or is busy")),
            }
        })
    }

    fn set_faults(&self, rules: Rules, disk: LeasedDisk, clock_rate: ClockRate) {
        if let Some(network) = self.network.get() {
            mutant!("skip_link_fault", network.set_rules(rules));
        }
        mutant!("skip_clock_fault", self.spec.clock.set_rate(clock_rate));
        let is_stalled = disk.delay_us == Some(STALLED.as_micros());
        let delay = ClusterDuration::from_micros(disk.delay_us.filter(|_| !is_stalled).unwrap_or(0));
        let previous = self.spec.disk.rules();
        // `delay` applies to a whole batch, but `latency_us` applies to each disk operation. A
        // batch takes two operations, a write and a sync, so halve the delay.
        let wanted = DiskRules {
            latency_us: self.spec.clock.to_real(delay).as_micros() as u64 / 2,
            stall: is_stalled.then_some(Stall::UntilHealed),
            space_bytes: disk.is_full.then_some(0),
            ..previous.clone()
        };
        if wanted != previous {
            mutant!("skip_disk_fault", self.spec.disk.set_rules(wanted));
        }
    }

    fn fail_disk(&self) {
        let failure = Failure { kind: Kind::Write, when: When::Nth(1) };
        let rules = DiskRules { failures: vec![failure], ..self.spec.disk.rules() };
        mutant!("skip_write_failure", self.spec.disk.set_rules(rules));
    }

    fn cancel_disk_failure(&self) {
        self.spec.disk.set_rules(DiskRules { failures: Vec::new(), ..self.spec.disk.rules() });
    }

    fn nudge(&self, nudge: Nudge) {
        drop(self.request(ClientRequest::Nudge(nudge)));
    }

    fn set_clock_stopped(&self, is_stopped: bool) {
        if is_stopped { self.spec.clock.stop() } else { self.spec.clock.resume() }
    }

    fn check_return(&self) -> BoxFuture<'static, Result<(), Refused>> {
        let process = self.process().cloned();
        let report = self.report();
        Box::pin(async move {
            let report = report.ok_or_else(|| Refused::new(RefusalCode::NotRunning, "it is not running"))?;
            let Some(process) = process else {
                let reason = "it is embedded in another program, which only its own machine can start again";
                return Err(Refused::new(RefusalCode::Unsupported, reason));
            };
            let members = report.status.configuration.clone();
            let checked = tokio::task::spawn_blocking(move || crashed::check_return(&*process, members)).await;
            checked
                .unwrap_or_else(|panic| Err(panic.to_string()))
                .map_err(|reason| Refused::new(RefusalCode::Unsupported, format!("it might not come back: {reason}")))
        })
    }

    fn crash(&self) {
        // If the channel is full, a crash has already been requested.
        let _ = self.spec.crashes.try_send(());
    }
}

/// Caches the display form of the newest log entries. Consoles poll many times per second, and the
/// cache avoids formatting the same entry each time.
#[derive(Default)]
struct LogTail(Mutex<Arc<[LogEntry]>>);

impl LogTail {
    fn describe(&self, entries: &[Entry], commands: &dyn CommandSet) -> Arc<[LogEntry]> {
        let mut cached = lock(&self.0);
        if !entries.iter().map(Entry::position).eq(cached.iter().map(|entry| entry.position)) {
            let describe = |entry: &Entry| {
                let before = cached.iter().find(|cached| cached.position == entry.position());
                before.cloned().unwrap_or_else(|| LogEntry::describe(entry, commands))
            };
            *cached = entries.iter().map(describe).collect();
        }
        Arc::clone(&cached)
    }
}
