//! A node as its consoles see it, through all its starts.
//!
//! Kept true: nothing here waits; what the state says was reported by the node or its network.
//! Not here: who is told (`server/control/port/`), how a node is started (`mod.rs`, `engine/native/in_process.rs`).

use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;

use super::log_tail::LogTail;
use super::space::SpaceMeter;
use crate::machine::CommandSet;
use crate::machine::sessions::SessionRequest;
use crate::model::{
    ClockRate, ClusterEventKind, LinkState, OwnReport, PeerTraffic, Probed, RefusalCode, Refused, RunState, STALLED_US,
    SentMessage, Surroundings, Traffic, milestones, narrate,
};
use crate::node::driver::{
    AnswerTo, ClientRequest, FAILED_ASSERTION, Handle, Observed, PendingRequest, PendingTransfer, Report,
};
use crate::node::{ClientOutcome, FailureReason, FrozenState};
use crate::raft::{Index, LogVersion, MemberChange, NodeId, Role, SESSIONS_SINCE};
use crate::server::Timing;
use crate::server::control::live_tokens::LiveTokens;
use crate::server::control::port::{EventBus, LeasedDisk, NodeService, ReplyTo};
use crate::server::control::protocol::{AlarmText, ControlReply, Level, Member, NodeState, Precondition};
use crate::storage::faults::{DiskRules, Failure, Kind, Stall, When};
use crate::storage::faulty::FaultHandle;
use crate::transport::alarm::{AlarmKind, Problem};
use crate::transport::clock::ClusterClock;
use crate::transport::faults::Rules;
use crate::transport::net::BoxFuture;
use crate::transport::renewal::Renewal;
use crate::transport::tcp::{PeerView, Peers};
use crate::util::mutants::mutant;
use crate::util::sync::lock;
use crate::util::units::duration;

/// Runs of terms in a node's state at most, the newest; a longer list would not fit into a frame.
const RUNS_MAX: usize = 4_096;

/// Time between two attempts to hand leadership over.
const HANDING_OVER_AGAIN: Duration = Duration::from_millis(20);

/// How long the members of a new cluster may take to connect before clients do without sessions.
const CONNECTING_FOR: Duration = Duration::from_secs(1);

/// A node's place in the network of its cluster.
pub(crate) trait Network: Send + Sync {
    /// What is done to messages there.
    fn rules(&self) -> Rules;

    /// What is done to messages there from now on.
    fn set_rules(&self, rules: Rules);

    /// What it has counted.
    fn traffic(&self) -> Traffic;

    /// What was measured of the links between the node and its peers.
    fn probed(&self) -> Vec<Probed>;

    /// What the node has sent just now, where cluster time can be slowed until a message is seen to travel.
    fn sent(&self) -> Vec<SentMessage> {
        Vec::new()
    }

    /// What is wrong there.
    fn problems(&self) -> Vec<Problem>;

    /// Where consoles reach another node, once that is known.
    fn control_address(&self, peer: NodeId) -> Option<String>;

    /// Where another node is reached by its peers, where they have addresses.
    fn peer_address(&self, _peer: NodeId) -> Option<String> {
        None
    }

    /// Why the node must not serve, if a peer refuses its store.
    fn exclusion(&self) -> Option<String> {
        None
    }

    /// Whether the other nodes run with the settings of this one, as far as they were heard.
    fn settings_agree(&self) -> bool {
        true
    }
}

impl Network for Peers {
    fn rules(&self) -> Rules {
        Self::rules(self)
    }

    fn set_rules(&self, rules: Rules) {
        Self::set_rules(self, rules);
    }

    fn traffic(&self) -> Traffic {
        let of_peer = |peer: PeerView| PeerTraffic {
            id: peer.id,
            bytes: Some((peer.bytes_in, peer.bytes_out)),
            received: peer.received,
            dropped: peer.dropped,
        };
        let listener = self.listener();
        Traffic {
            peers: self.view().into_iter().map(of_peer).collect(),
            turned_away: listener.turned_away,
            malformed: listener.malformed,
        }
    }

    fn probed(&self) -> Vec<Probed> {
        Self::probed(self)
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

    fn exclusion(&self) -> Option<String> {
        Self::exclusion(self)
    }

    fn settings_agree(&self) -> bool {
        Self::settings_agree(self)
    }
}

/// What stays the same through all starts of a node.
pub(crate) struct HostedNodeSpec {
    pub(crate) id: NodeId,
    /// The members that were named at its start, with their peer addresses, this node too.
    pub(crate) members: Vec<(NodeId, String)>,
    /// How the commands of its machine are shown.
    pub(crate) commands: &'static dyn CommandSet,
    pub(crate) clock: ClusterClock,
    pub(crate) timing: Timing,
    pub(crate) disk: FaultHandle,
    /// Asked to end the node as if it were killed.
    pub(crate) crashes: mpsc::Sender<()>,
    /// It is open beyond this machine without proof and encryption.
    pub(crate) insecure: bool,
    pub(crate) renewal: Option<Arc<Renewal>>,
    /// Where its store is, if that is on a disk.
    pub(crate) folder: Option<PathBuf>,
}

/// The present start of the node, once its store is open, or the last one.
struct Open {
    requests: mpsc::Sender<PendingRequest<Asker>>,
    transfers: mpsc::Sender<PendingTransfer>,
    report: watch::Receiver<Option<Arc<Report>>>,
}

/// A node with its disk and its network.
pub(crate) struct HostedNode {
    pub(crate) spec: HostedNodeSpec,
    pub(crate) events: EventBus,
    /// Details that no observer had room for.
    pub(crate) dropped: Arc<AtomicU64>,
    started: Instant,
    run_state: Mutex<RunState>,
    open: Mutex<Option<Open>>,
    control: OnceLock<String>,
    network: OnceLock<Arc<dyn Network>>,
    tokens: OnceLock<LiveTokens>,
    /// Since when clients have asked for sessions in vain.
    without_sessions_since: Mutex<Option<Instant>>,
    space: Option<SpaceMeter>,
    tail: LogTail,
}

impl HostedNode {
    pub(crate) fn new(spec: HostedNodeSpec) -> Self {
        Self {
            space: spec.folder.clone().map(SpaceMeter::new),
            spec,
            tail: LogTail::default(),
            events: EventBus::default(),
            dropped: Arc::default(),
            started: Instant::now(),
            run_state: Mutex::new(RunState::Starting),
            open: Mutex::default(),
            control: OnceLock::new(),
            network: OnceLock::new(),
            tokens: OnceLock::new(),
            without_sessions_since: Mutex::default(),
        }
    }

    /// Set once, by the one who starts the node.
    pub(crate) fn set_control(&self, address: String) {
        let _ = self.control.set(address);
    }

    /// The disk space that the data directory takes, as last measured.
    pub(super) fn data_bytes(&self) -> Option<u64> {
        self.space.as_ref()?.data_bytes()
    }

    /// Set once, by the one who starts the node.
    pub(crate) fn set_network(&self, network: Arc<dyn Network>) {
        let _ = self.network.set(network);
    }

    /// Set once, by the one who starts the node.
    pub(crate) fn set_tokens(&self, tokens: LiveTokens) {
        let _ = self.tokens.set(tokens);
    }

    /// Its store is open: it takes part from now on.
    pub(crate) fn opened(&self, handle: &Handle<Asker>) {
        self.attach(handle.requests.clone(), handle.transfers.clone(), handle.report.clone());
    }

    pub(crate) fn attach(
        &self,
        requests: mpsc::Sender<PendingRequest<Asker>>,
        transfers: mpsc::Sender<PendingTransfer>,
        report: watch::Receiver<Option<Arc<Report>>>,
    ) {
        *lock(&self.open) = Some(Open { requests, transfers, report });
        self.set_run_state(RunState::Running);
    }

    pub(crate) fn set_run_state(&self, run_state: RunState) {
        *lock(&self.run_state) = run_state;
    }

    pub(crate) fn run_state(&self) -> RunState {
        lock(&self.run_state).clone()
    }

    pub(crate) fn report(&self) -> Option<Arc<Report>> {
        lock(&self.open).as_ref()?.report.borrow().clone()
    }

    /// The broken safety rule that halted the node, if there was one. A panic is not one.
    pub(crate) fn violation(&self) -> Option<String> {
        self.report()?.status.halted.clone().filter(|why| !why.starts_with(FAILED_ASSERTION))
    }

    /// Its peers are the members by its newest configuration.
    pub(crate) fn follow(&self, peers: &Peers) {
        if let Some(report) = self.report() {
            peers.follow(&report.status.configuration);
            if report.status.configuration.index() <= report.status.commit {
                peers.set_committed(&report.status.configuration);
            }
            peers.need(report.present_version);
        }
    }

    /// Tells what its store repaired when it was opened.
    pub(crate) fn tell_notes(&self) {
        let node = self.spec.id;
        for note in self.report().iter().flat_map(|report| report.notes.iter()) {
            tracing::warn!(%node, %note, "found while opening the store");
            self.tell(ClusterEventKind::Note { node, note: note.clone() });
        }
    }

    pub(crate) fn tell(&self, what: ClusterEventKind) {
        self.events.tell(self.spec.clock.now_us(), what);
    }

    /// Tells its consoles what the node observed, as far as any of them follows it.
    pub(crate) fn observed(&self, observed: Observed) {
        if matches!(&observed, Observed::Event { event, .. } if event.kind.is_about_leadership()) {
            self.events.tell_leadership();
        }
        let stays = match &observed {
            Observed::Applied { .. } => false,
            Observed::Event { event, .. } => milestones::marks(&event.kind),
            Observed::SlowWrite { .. } => true,
        };
        if !stays && !self.events.has_subscribers() {
            return;
        }
        match observed {
            Observed::Event { node, at_us, event } if narrate::is_told(&event) => {
                self.events.tell(at_us, ClusterEventKind::Node { node, event });
            }
            Observed::Applied { node, at_us, index, after, command } if self.events.wants_commands() => {
                let after = after.unwrap_or_else(|| Index(index.0.saturating_sub(1)));
                let command = self.spec.commands.describe_command(&command);
                self.events.tell(at_us, ClusterEventKind::Applied { node, index, after, command });
            }
            Observed::SlowWrite { node, at_us, took_us } => {
                let note = format!("a disk write took {}", duration(took_us));
                self.events.write_down(at_us, ClusterEventKind::Note { node, note }, false);
            }
            Observed::Event { .. } | Observed::Applied { .. } => {}
        }
    }

    /// The journal says that the present run of the node ends because somebody wished it.
    pub(crate) fn write_down_end(&self) {
        let what = ClusterEventKind::Note { node: self.spec.id, note: "it is shutting down on request".into() };
        self.events.write_down(self.spec.clock.now_us(), what, true);
    }

    /// The same where it did not end as it should.
    pub(crate) fn write_down_run_state(&self, run_state: RunState) {
        let what = ClusterEventKind::RunState { node: self.spec.id, run_state };
        self.events.write_down(self.spec.clock.now_us(), what, true);
    }

    fn surroundings(&self) -> Surroundings {
        Surroundings {
            links: self.network.get().map(|network| network.probed()).unwrap_or_default(),
            disk: self.space.as_ref().and_then(SpaceMeter::space),
            certificate_days: self.spec.renewal.as_ref().and_then(|renewal| renewal.days_left()),
            lease_reads: self.spec.timing.lease_reads,
        }
    }

    /// What is wrong with this node itself.
    pub(crate) fn own_alarms(&self) -> impl Iterator<Item = Problem> {
        let text = "INSECURE: reachable from other machines without authentication or encryption; restart without \
         --insecure-i-know";
        let insecure = self.spec.insecure.then(|| text.to_owned());
        let of_renewal = self.spec.renewal.iter().flat_map(|renewal| renewal.alarms());
        let of_kind = |kind: AlarmKind| move |text| Problem::own(kind.clone(), text);
        insecure
            .map(of_kind(AlarmKind::Access))
            .into_iter()
            .chain(self.events.journal_alarm().map(of_kind(AlarmKind::Disk)))
            .chain(of_renewal.map(|(kind, text)| Problem::own(kind, text)))
            .chain(self.tokens.get().and_then(LiveTokens::alarm).map(of_kind(AlarmKind::Access)))
    }

    /// Lets another node lead, if this one does and any other can.
    pub(crate) async fn hand_over(&self) {
        let leads = || self.report().is_some_and(|report| report.status.role == Role::Leader);
        tracing::info!(node = %self.spec.id, "shutdown requested");
        while leads() {
            match self.transfer(None).await {
                Ok(leader) => return tracing::info!(node = %self.spec.id, %leader, "leadership was transferred"),
                Err(Refused { code: RefusalCode::NotReady | RefusalCode::TimedOut, why }) => {
                    tracing::warn!(node = %self.spec.id, "{why}");
                    return;
                }
                // Somebody else has asked for it already.
                Err(_) => tokio::time::sleep(HANDING_OVER_AGAIN).await,
            }
        }
    }

    /// Why clients cannot open sessions at this leader now, if not every member is known to read them. Members may still be
    /// connecting, so only after a while clients are told to do without.
    fn cannot_open_sessions(&self) -> Option<ControlReply> {
        let report = self.report()?;
        let mut since = lock(&self.without_sessions_since);
        let LogVersion { version, waits_for } = report.status.log_version;
        if report.status.role != Role::Leader || version >= SESSIONS_SINCE {
            *since = None;
            return None;
        }
        let since = *since.get_or_insert_with(Instant::now);
        if since.elapsed() < CONNECTING_FOR {
            return Some(ControlReply::Client(ClientOutcome::NotApplied { why: FailureReason::SessionsUnavailable }));
        }
        let who = waits_for.map_or_else(|| "a member".to_owned(), |node| node.to_string());
        let why = format!("{who} is not connected, or runs an older version without client sessions");
        Some(ControlReply::Refused { code: RefusalCode::Unsupported, why })
    }

    /// Asks the node; where nothing comes, it has stopped.
    pub(crate) fn ask(&self, request: ClientRequest) -> oneshot::Receiver<ClientOutcome> {
        let (tell, told) = oneshot::channel();
        self.send(request, Asker::Task(tell));
        told
    }

    /// Gives a request to the node; one that does not run, or has too many, is no reason to wait.
    fn send(&self, request: ClientRequest, asker: Asker) {
        let not_running = || ClientOutcome::NotApplied { why: FailureReason::NotRunning };
        let Some(requests) = lock(&self.open).as_ref().map(|open| open.requests.clone()) else {
            return asker.answer(not_running());
        };
        match requests.try_send(PendingRequest { request, asker }) {
            Ok(()) => {}
            Err(mpsc::error::TrySendError::Full(refused)) => {
                refused.asker.answer(ClientOutcome::Busy { uncommitted_bytes: 0 });
            }
            Err(mpsc::error::TrySendError::Closed(refused)) => refused.asker.answer(not_running()),
        }
    }
}

/// Who waits for the outcome of a request.
pub(crate) enum Asker {
    /// A client of the control server.
    Client(ReplyTo),
    /// A task in this process.
    Task(oneshot::Sender<ClientOutcome>),
}

impl AnswerTo for Asker {
    fn answer(self, outcome: ClientOutcome) {
        match self {
            Self::Client(to) => to.reply(ControlReply::Client(outcome)),
            // Whoever asked may have gone.
            Self::Task(tell) => drop(tell.send(outcome)),
        }
    }
}

impl NodeService for HostedNode {
    fn standing(&self) -> Option<(Precondition, Option<NodeId>)> {
        let report = self.report()?;
        let status = &report.status;
        let standing = Precondition { epoch: status.epoch, term: status.hard_state.current_term, role: status.role };
        Some((standing, status.leader))
    }

    fn reported_at(&self) -> Option<Instant> {
        self.report().map(|report| report.made_at)
    }

    fn node_state(&self) -> NodeState {
        let run_state = self.run_state();
        let network = self.network.get();
        let report = self.report();
        let tail = self.tail.describe(report.as_ref().map_or(&[], |report| &report.tail), self.spec.commands);
        let own = report.map(|report| {
            let mut status = report.status.clone();
            status.terms.drain(..status.terms.len().saturating_sub(RUNS_MAX));
            let mut metrics = report.metrics.clone();
            if run_state != RunState::Running {
                (metrics.in_per_second, metrics.out_per_second) = (0.0, 0.0);
            }
            OwnReport {
                status,
                heartbeat_ticks: self.spec.timing.heartbeat_ticks,
                election_timeout_ticks: self.spec.timing.election_timeout_ticks,
                metrics,
                notes: report.notes.to_vec(),
                traffic: network.map(|network| network.traffic()),
                facts: report.facts.clone(),
            }
        });
        let links =
            network.map(|network| network.rules().list().map(|(links, rule)| LinkState { links, rule }).collect());
        let of_disk = self.report().filter(|_| run_state == RunState::Running).map(|report| report.alarms.clone());
        let problems = self
            .own_alarms()
            .chain(of_disk.into_iter().flatten().map(|text| Problem::own(AlarmKind::Disk, text)))
            .chain(network.map(|network| network.problems()).unwrap_or_default());
        let node = self.spec.id;
        let (alarms, alarm_kinds) = problems
            .map(|Problem { kind, about, text }| {
                let kind = Bytes::from(crate::util::codec::encode(&kind).unwrap_or_default());
                (AlarmText { node, text }, (kind, about.unwrap_or(node)))
            })
            .unzip();
        NodeState {
            id: self.spec.id,
            run_state,
            own,
            now_us: self.spec.clock.now_us(),
            up_us: self.started.elapsed().as_micros() as u64,
            links: links.unwrap_or_default(),
            faults: Vec::new(),
            alarms,
            alarm_kinds,
            tail,
            data_bytes: self.data_bytes(),
            members: self.members(),
            consoles: 0,
            console_bytes: 0,
            dropped_details: self.dropped.load(Ordering::Relaxed),
            surroundings: self.surroundings(),
            sent: network.map(|network| network.sent()).unwrap_or_default(),
        }
    }

    fn members(&self) -> Vec<Member> {
        let member = |id: NodeId, address: String| {
            let of_peer = || self.network.get().and_then(|network| network.control_address(id));
            let own = if id == self.spec.id { self.control.get().cloned() } else { None };
            Member { id, peer_address: address, control_address: own.or_else(of_peer) }
        };
        let first = |wanted: NodeId| self.spec.members.iter().find(|(id, _)| *id == wanted).map(|(_, at)| at.clone());
        let now = self.report().map(|report| report.status.configuration.clone());
        match now.filter(|now| !now.voters().is_empty()) {
            Some(now) => {
                let heard = |id: NodeId| self.network.get().and_then(|network| network.peer_address(id));
                let told = |id: &NodeId| now.addresses().get(id).cloned().or_else(|| first(*id));
                let address = |id: &NodeId| told(id).or_else(|| heard(*id)).unwrap_or_default();
                now.members().into_iter().map(|id| member(id, address(&id))).collect()
            }
            None => self.spec.members.iter().map(|(id, address)| member(*id, address.clone())).collect(),
        }
    }

    fn submit(&self, command: Bytes, to: ReplyTo) {
        self.send(ClientRequest::Submit(command), Asker::Client(to));
    }

    fn in_session(&self, request: SessionRequest, to: ReplyTo) {
        match (request == SessionRequest::Open).then(|| self.cannot_open_sessions()).flatten() {
            Some(refusal) => to.reply(refusal),
            None => self.send(ClientRequest::InSession(request), Asker::Client(to)),
        }
    }

    fn change_members(&self, changes: Vec<MemberChange>, decided_on: Index) -> BoxFuture<'static, ControlReply> {
        let told = self.ask(ClientRequest::ChangeMembers { changes, decided_on });
        let gone = || ClientOutcome::Unknown { why: "the node stopped before it responded".into() };
        Box::pin(async move { ControlReply::Client(told.await.unwrap_or_else(|_| gone())) })
    }

    fn read(&self, query: Bytes, level: Level, to: ReplyTo) {
        if let Some(why) = self.network.get().and_then(|network| network.exclusion()) {
            return to.reply(ControlReply::Client(ClientOutcome::ReadFailed { why: why.into() }));
        }
        let request = match level {
            Level::Linearizable => ClientRequest::Read { query, by_lease: false },
            Level::Lease => {
                // A member with another election timeout, or without leases, would not keep what a lease relies on.
                let by_lease = self.network.get().is_some_and(|network| network.settings_agree());
                ClientRequest::Read { query, by_lease }
            }
            Level::Local => ClientRequest::ReadLocal(query),
        };
        self.send(request, Asker::Client(to));
    }

    fn freeze(&self) -> BoxFuture<'static, Result<FrozenState, Refused>> {
        let requests = lock(&self.open).as_ref().map(|open| open.requests.clone());
        Box::pin(async move {
            let gone = || Refused::new(RefusalCode::NotRunning, "the node is not running");
            let requests = requests.ok_or_else(gone)?;
            let (to, mut state) = mpsc::channel(1);
            // A read waits until the node has applied all that was acknowledged before it; what is read does not matter.
            let read = ClientRequest::Read { query: Bytes::new(), by_lease: false };
            for request in [read, ClientRequest::Freeze(to)] {
                let (tell, answered) = oneshot::channel();
                let asker = Asker::Task(tell);
                let sent = requests.try_send(PendingRequest { request, asker });
                sent.map_err(|_| Refused::new(RefusalCode::NotReady, "the node is busy or not running"))?;
                match answered.await.map_err(|_| gone())? {
                    ClientOutcome::Value { .. } => {}
                    ClientOutcome::ReadFailed { why } => {
                        return Err(Refused::new(RefusalCode::NotReady, why.to_string()));
                    }
                    _ => return Err(Refused::new(RefusalCode::NoLeader, "no leader is known to this node")),
                }
            }
            state.recv().await.ok_or_else(gone)
        })
    }

    fn transfer(&self, to: Option<NodeId>) -> BoxFuture<'static, Result<NodeId, Refused>> {
        let (answer, answered) = oneshot::channel();
        let sent = lock(&self.open).as_ref().map(|open| open.transfers.try_send(PendingTransfer { to, answer }));
        let is_sent = matches!(sent, Some(Ok(())));
        Box::pin(async move {
            match answered.await {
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
        let is_stalled = disk.delay_us == Some(STALLED_US);
        let real_us = disk.delay_us.filter(|_| !is_stalled).map_or(0, |us| self.spec.clock.real_us(us));
        let former = self.spec.disk.rules();
        // A group is a write and a sync; each takes half.
        let wanted = DiskRules {
            latency_us: real_us / 2,
            stall: is_stalled.then_some(Stall::UntilHealed),
            space_bytes: disk.is_full.then_some(0),
            ..former.clone()
        };
        if wanted != former {
            mutant!("skip_disk_fault", self.spec.disk.set_rules(wanted));
        }
    }

    fn fail_disk(&self) {
        let failure = Failure { kind: Kind::Write, when: When::Nth(1) };
        let rules = DiskRules { failures: vec![failure], ..self.spec.disk.rules() };
        mutant!("skip_write_failure", self.spec.disk.set_rules(rules));
    }

    fn spare_disk(&self) {
        self.spec.disk.set_rules(DiskRules { failures: Vec::new(), ..self.spec.disk.rules() });
    }

    fn crash(&self) {
        // Whoever asks second asks for nothing new.
        let _ = self.spec.crashes.try_send(());
    }
}
