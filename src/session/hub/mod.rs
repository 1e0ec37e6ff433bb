//! The hub is the task that coordinates a session.
//!
//! The hub holds the connections to all members. It merges their reports into one view, emits their
//! events, and executes operations through the members or the launcher. Slow work runs in separate
//! tasks, which send their results back as continuations, so the hub never waits for it.
//!
//! Every operation gets exactly one answer. The view shows what the nodes have reported, and not
//! what was requested of them. If the cluster outlives the session, the hub heals the session's
//! faults on exit. The hub reads time only from the launcher's clock.

mod alarms;
pub(crate) mod backups;
mod before;
pub(crate) mod clients;
mod conditions;
mod divergence;
mod endpoints;
mod faults;
mod first_contact;
mod idle;
mod inject;
mod load;
mod members;
mod nodes;
mod operations;
mod other_clusters;
mod safety;
mod sessions;
mod step;
mod targets;
pub(super) mod view;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{mpsc, watch};
use tokio::time::Instant;

use super::clock::SessionClock;
use super::launcher::{Launcher, ProcessControl};
use super::{Guard, Session};
use crate::insight::{self, Findings, History, Scorekeeper};
use crate::machine::{self, CommandSet};
use crate::model::exchange::FollowDetail;
use crate::model::request::ControlRequest;
use crate::model::{
    Access, ActiveFault, Answer, Capabilities, ClusterEvent, ClusterEventKind, ClusterView, EngineInfo, Hosting,
    NodeView, Observation, OperationId, Request, RunState, SafetyRule, SafetyView, SessionMode, SessionView, Topic,
};
use crate::node::driver::HaltReason;
use crate::node::meters::Rate;
use crate::raft::{Epoch, Index, NodeId, Ticks};
use crate::transport::address::is_loopback;
use crate::transport::time::ClusterDuration;
use alarms::{AlarmLog, mark_halted};
use backups::Backups;
use before::Journals;
use clients::{Clients, SessionClients};
use conditions::Wait;
use faults::{OwnFaults, Reported};
use load::Load;
use nodes::Nodes;

/// The real-time interval at which nodes report their state and the view is updated.
const VIEW_EVERY: Duration = Duration::from_millis(50);

/// The interval between view updates while a status or step request is pending.
const VIEW_WHEN_ASKED: Duration = Duration::from_millis(10);

/// How long a status request waits for a report from a running node.
const STATUS_WITHIN: Duration = Duration::from_millis(1_500);

/// The view is published at least this often, so that the displayed ages keep advancing.
const VIEW_AT_LEAST_EVERY: Duration = Duration::from_millis(500);

/// The timeout for requests to nodes, except for client requests.
const ANSWER_WITHIN: Duration = Duration::from_secs(4);

/// The timeout for healing the session's faults during shutdown.
const HEAL_WITHIN: Duration = Duration::from_millis(400);

/// The capacity of the channel that carries events and answers to the session.
const OBSERVATIONS_MAX: usize = 8_192;

/// How long each `Arm` request unlocks a cluster that the console started. The request is renewed
/// after half this time.
const OWN_ARM: Duration = Duration::from_mins(50);

/// How long injected faults last in a remote cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FaultsLast {
    /// Faults last one minute, or 30 seconds if they leave the cluster without a quorum.
    #[default]
    Usual,
    /// Faults last for the given duration.
    For(Duration),
    /// Faults are healed when the CLI command exits. The default duration is an upper limit.
    WithCommand,
}

/// The configuration of a session.
#[derive(Clone, Debug)]
pub(crate) struct HubSpec {
    /// The random ID that identifies the session to all nodes.
    pub(crate) session: u128,
    /// The highest access level that the session may request.
    pub(crate) access: Access,
    pub(crate) faults_last: FaultsLast,
    /// The timeout for client requests, in ticks of 10 ms.
    pub(crate) client_timeout_ticks: Ticks,
    /// Whether to subscribe to node events. One node, preferably the leader, also reports every
    /// applied command.
    pub(crate) follow_events: bool,
    /// Whether to read the nodes' journals for events that predate the session.
    pub(crate) reads_journals: bool,
    /// Whether to mask the values of commands in events. `None` masks them if any node is on
    /// another machine.
    pub(crate) mask_values: Option<bool>,
    /// The Raft implementation that the nodes run.
    pub(crate) engine: Arc<EngineInfo>,
    /// The state machine's command set, or `None` to use the one that the nodes report.
    pub(crate) commands: Option<&'static dyn CommandSet>,
    /// Whether the nodes keep running after the session, which must then heal its faults on exit.
    pub(crate) outlives_session: bool,
}

struct Armed {
    access: Access,
    until: Instant,
    reason: String,
}

/// A callback that runs on the hub's task when a background request completes.
type Continuation = Box<dyn FnOnce(&mut Hub) + Send>;

pub(crate) struct Hub {
    spec: HubSpec,
    launcher: Box<dyn Launcher>,
    capabilities: Capabilities,
    engine: Arc<EngineInfo>,
    clock: Arc<dyn SessionClock>,
    addresses: Vec<String>,
    nodes: Nodes,
    clients: Clients,
    started: Instant,
    /// The time of day at which cluster time began, in microseconds since 1970.
    began_unix_us: u64,
    journals: Journals,
    own: OwnFaults,
    /// When nodes answered last that something on their links was healed.
    healed_at: Option<Instant>,
    reported: Reported,
    faults: Vec<ActiveFault>,
    armed: Option<Armed>,
    /// Which start of which node was told that this session is armed, and when.
    armed_nodes: BTreeMap<NodeId, (Epoch, Instant)>,
    load: Option<(Option<OperationId>, Load)>,
    waits: Vec<Wait>,
    steps: Vec<step::Step>,
    /// Who asked for the state of the cluster, or for what it explains, and when.
    statuses: Vec<(OperationId, Instant, Option<Topic>)>,
    pending: Vec<operations::Pending>,
    run_states: BTreeMap<NodeId, RunState>,
    alarms: AlarmLog,
    history: History,
    findings: Findings,
    score: Scorekeeper,
    events: u64,
    applied_told: Index,
    missed: u64,
    judge: safety::SharedJudge,
    violations_told: BTreeSet<SafetyRule>,
    traffic: Rate,
    traffic_before: u64,
    observations: mpsc::Sender<Observation>,
    observed: Option<mpsc::Receiver<Observation>>,
    published: watch::Sender<Arc<ClusterView>>,
    published_at: Instant,
    /// When something happened or was asked last.
    busy_at: Instant,
    views: u64,
    continuations: mpsc::UnboundedSender<Continuation>,
    continued: Option<mpsc::UnboundedReceiver<Continuation>>,
    ended: bool,
}

impl Hub {
    /// Connects to the launcher's nodes. Must be called within a tokio runtime.
    pub(crate) fn new(spec: HubSpec, launcher: Box<dyn Launcher>) -> Self {
        let clock = launcher.clock();
        let started = clock.now();
        let uptime = clock.to_real(ClusterDuration::from_micros(clock.cluster_now().0));
        let began_unix_us = clock.unix_us().saturating_sub(uptime.as_micros() as u64);
        let addresses = launcher.addresses();
        let every_ms = VIEW_EVERY.as_millis() as u32;
        let detail =
            if spec.follow_events { FollowDetail::Events { every_ms } } else { FollowDetail::States { every_ms } };
        let (observations, observed) = mpsc::channel(OBSERVATIONS_MAX);
        let (continuations, continued) = mpsc::unbounded_channel();
        let (published, view) = watch::channel(Arc::new(ClusterView::default()));
        let judge = safety::SharedJudge::default();
        let nodes = Nodes::new(launcher.dial(), detail, &addresses, started);
        Self {
            capabilities: nodes.all().iter().fold(launcher.capabilities(), |all, node| node.handle.restrict(all)),
            engine: Arc::clone(&spec.engine),
            nodes,
            clients: Clients::new(Arc::clone(&clock), spec.client_timeout_ticks, view, Arc::clone(&judge)),
            launcher,
            clock,
            addresses,
            started,
            began_unix_us,
            journals: Journals::default(),
            own: OwnFaults::default(),
            healed_at: None,
            reported: Reported::default(),
            faults: Vec::new(),
            armed: None,
            armed_nodes: BTreeMap::new(),
            load: None,
            waits: Vec::new(),
            steps: Vec::new(),
            statuses: Vec::new(),
            pending: Vec::new(),
            run_states: BTreeMap::new(),
            alarms: AlarmLog::default(),
            history: History::default(),
            findings: Findings::default(),
            score: Scorekeeper::default(),
            events: 0,
            applied_told: Index::ZERO,
            missed: 0,
            judge,
            violations_told: BTreeSet::new(),
            traffic: Rate::default(),
            traffic_before: 0,
            observations,
            observed: Some(observed),
            published,
            published_at: started,
            busy_at: started,
            views: 0,
            continuations,
            continued: Some(continued),
            ended: false,
            spec,
        }
    }

    /// Spawns the hub's task, which runs until the session ends.
    pub(crate) fn serve(mut self) -> (Session, Guard) {
        let (operations, asked) = mpsc::channel(256);
        self.publish();
        let observations = self.observed.take().expect("a hub serves once");
        let continued = self.continued.take().expect("a hub serves once");
        let (capabilities, commands) = (self.capabilities, self.commands());
        if machine::is_foreign(commands) {
            self.clients.translate();
        }
        // Values can be checked only if no other client can reach the cluster.
        let has_all_clients = self.launcher.origin().hosting == Hosting::InProcess;
        if has_all_clients && commands.name() == machine::default_commands().name() {
            crate::util::sync::lock(&self.judge).enable_value_checks();
        }
        let backups = Backups::new(self.clients.clone(), self.spec.mask_values == Some(true));
        let (view, clients) = (self.published.subscribe(), SessionClients(Some(self.clients.clone())));
        let session = Session { operations, observations, view, capabilities, commands, clients, backups };
        (session, Guard::new(tokio::spawn(self.run(asked, continued))))
    }

    async fn run(
        mut self,
        mut asked: mpsc::Receiver<Request>,
        mut continued: mpsc::UnboundedReceiver<Continuation>,
    ) -> Option<HaltReason> {
        let mut next_look = self.clock.now();
        while !self.ended {
            if self.clock.now() >= next_look {
                self.on_tick();
                if continued.is_empty()
                    && let Some(request) = self.idle(&mut asked).await
                {
                    self.take(request).await;
                    continue;
                }
                next_look = (next_look + self.view_interval()).max(self.clock.now());
            }
            tokio::select! {
                            // So that equal runs stay equal. Each look that is due lets one of
                            // these pass.
                            biased;
                            Some(then) = continued.recv() => then(&mut self),
                            request = asked.recv() => match request {
                                Some(request) => {
            next_look = next_look.min(self.clock.now() + VIEW_EVERY);
            self.take(request).await;
            }
                                None => self.leave(0).await,
                            },
                            () = self.clock.sleep_until(next_look) => {}
                        }
        }
        self.launcher.process_status()?.worst()
    }

    async fn take(&mut self, request: Request) {
        self.busy_at = self.clock.now();
        match request.operation {
            crate::model::Operation::Quit => self.leave(request.id).await,
            _ => self.operate(request),
        }
    }

    /// Heals the session's faults, and stops any nodes that should not outlive the session.
    async fn leave(&mut self, id: OperationId) {
        self.ended = true;
        self.end_load();
        if self.spec.outlives_session {
            if let Some(clock) = self.launcher.clock_control() {
                clock.set_stopped(false);
            }
            let own: Vec<_> = std::mem::take(&mut self.own.all);
            let heal = |fault: &faults::OwnFault| {
                let request = ControlRequest::HealFault { fault: fault.number };
                fault.nodes.iter().map(|node| (*node, request.clone(), None)).collect::<Vec<_>>()
            };
            let mut asks: Vec<_> = own.iter().flat_map(heal).collect();
            if self.armed.is_some() {
                asks.extend(self.nodes.ids().into_iter().map(|node| (node, ControlRequest::Disarm, None)));
            }
            if !asks.is_empty() {
                self.ask_nodes(asks, HEAL_WITHIN).await;
            }
        }
        let said = self.launcher.shutdown().await;
        self.publish();
        let _ = self.observations.try_send(Observation::Answered { id, answer: Answer::Done(said) });
    }

    fn on_tick(&mut self) {
        self.look();
        for (node, note) in self.launcher.process_control().map(ProcessControl::poll).unwrap_or_default() {
            tracing::info!(%node, %note, "a node has exited");
            if !note.is_empty() {
                self.tell(ClusterEventKind::Note { node, note });
            }
        }
        let (events, missed) = self.nodes.take_events(self.clock.cluster_now().0);
        self.miss(missed);
        crate::util::sync::lock(&self.judge).record_missed(missed);
        let ends_step = self.ends_step(&events);
        let any = !events.is_empty();
        for event in events {
            self.on_event(event);
        }
        self.settle_steps(ends_step);
        if self.load.as_ref().is_some_and(|(_, load)| load.view(0).is_none()) {
            self.load = None;
        }
        self.keep_armed();
        self.keep_faults();
        self.ask_journals();
        let age = self.clock.now().saturating_duration_since(self.published_at);
        if self.nodes.take_changed() || any || age >= VIEW_AT_LEAST_EVERY {
            self.publish();
        }
        self.settle_pending();
        self.settle_waits();
        self.settle_statuses();
    }

    /// Answers those who asked for the state, as soon as every node has reported since: what was
    /// acknowledged before they asked is in it. A node that is silent is not waited for longer than
    /// [`STATUS_WITHIN`]; its age tells.
    fn settle_statuses(&mut self) {
        if self.statuses.is_empty() {
            return;
        }
        let now = self.clock.now();
        let view = self.published.borrow().clone();
        // As for those who wait.
        let within = if view.stopped { VIEW_EVERY } else { STATUS_WITHIN };
        let running: Vec<_> = view.nodes.iter().filter(|node| node.is_running()).map(|node| node.id).collect();
        let has_journals = !self.awaits_journals();
        let (ready, waiting): (Vec<_>, Vec<_>) =
            std::mem::take(&mut self.statuses).into_iter().partition(|(_, asked, _)| {
                now.saturating_duration_since(*asked) >= within
                    || has_journals && running.iter().all(|node| self.nodes.is_current(*node, *asked))
            });
        self.statuses = waiting;
        if !ready.is_empty() {
            self.publish();
        }
        for (id, _, topic) in ready {
            let view = self.published.borrow().clone();
            let answer = match topic {
                None => Answer::Status(view),
                Some(topic) => {
                    let why = insight::answer(&view, topic);
                    match why.refusal() {
                        Some(code) => Answer::Refused { code, why: why.sentence() },
                        None => Answer::Done(why.with_next_step()),
                    }
                }
            };
            self.answer(id, answer);
        }
    }

    fn look(&mut self) {
        self.nodes.look(self.clock.now());
        safety::look(&self.judge, &self.nodes, self.clock.cluster_now().0);
        self.clients.set_nodes(self.nodes.handles());
    }

    fn on_event(&mut self, event: ClusterEvent) {
        safety::happened(&self.judge, &event);
        let ClusterEvent { at_us, mut what, .. } = event;
        let (masks, commands) = (self.masks_values(), self.commands());
        if let ClusterEventKind::Applied { index, after, command, .. } = &mut what {
            // Skip commands that another node has already reported.
            if *index <= self.applied_told {
                return;
            }
            let told = std::mem::replace(&mut self.applied_told, *index);
            if told > Index::ZERO {
                // Count the commands that were applied while no node was reporting to the console.
                self.miss(after.0.saturating_sub(told.0));
            }
            if masks {
                // Mask values at the source, so that no screen or log can leak them.
                *command = commands.mask_values(command);
            }
        }
        self.tell_at(at_us, what);
    }

    /// A gap in the numbers shows where something is missing.
    fn miss(&mut self, count: u64) {
        // Nodes are not believed beyond what can be counted.
        let count = count.min(u64::from(u32::MAX));
        self.missed = self.missed.saturating_add(count);
        self.events = self.events.saturating_add(count);
    }

    fn tell(&mut self, what: ClusterEventKind) {
        self.tell_at(self.clock.cluster_now().0, what);
    }

    fn tell_at(&mut self, at_us: u64, what: ClusterEventKind) {
        self.events += 1;
        self.busy_at = self.clock.now();
        let event = Arc::new(ClusterEvent { number: self.events, at_us, what });
        self.history.event(&event);
        self.score.event(&event);
        self.note_first(&event);
        // Answers need room too: events give way before the queue is full.
        let room = self.observations.capacity() > OBSERVATIONS_MAX / 4;
        if !room || self.observations.try_send(Observation::Event(event)).is_err() {
            self.missed += 1;
        }
    }

    fn answer(&mut self, id: OperationId, answer: Answer) {
        if matches!(answer, Answer::Refused { .. }) {
            self.score.refused(id);
        }
        let answered = Observation::Answered { id, answer };
        if let Err(mpsc::error::TrySendError::Full(answered)) = self.observations.try_send(answered) {
            let observations = self.observations.clone();
            tokio::spawn(async move {
                // A session that has gone away needs no answer.
                let _ = observations.send(answered).await;
            });
        }
    }

    fn real_us(&self) -> u64 {
        self.clock.now().saturating_duration_since(self.started).as_micros() as u64
    }

    fn settle_waits(&mut self) {
        if self.waits.is_empty() {
            return;
        }
        let view = self.published.borrow().clone();
        // A cluster whose clock stands still reports nothing new, and has nothing new to report.
        let fresh = |node: NodeId, moment: Instant| view.stopped || self.nodes.is_current(node, moment);
        let now = self.clock.now();
        for (id, answer) in conditions::settle(&mut self.waits, &view, now, fresh) {
            self.answer(id, answer);
        }
    }

    /// Nodes that came back hear that the session is armed.
    fn keep_armed(&mut self) {
        let now = self.clock.now();
        if self.armed.as_ref().is_some_and(|armed| armed.until <= now) {
            self.armed = None;
        }
        let own = self.capabilities.is_own;
        let request = match &self.armed {
            _ if own => ControlRequest::Arm {
                access: Access::Chaos,
                duration_ms: OWN_ARM.as_millis() as u64,
                reason: "the console's own cluster".into(),
            },
            Some(armed) => ControlRequest::Arm {
                access: armed.access,
                duration_ms: (armed.until.saturating_duration_since(now).as_millis() as u64).max(1),
                reason: armed.reason.clone(),
            },
            None => return,
        };
        let mut asks = Vec::new();
        for node in self.nodes.ids() {
            let Some(epoch) = self.nodes.greeted(node) else { continue };
            let told = self.armed_nodes.get(&node);
            let lasts = |at: &Instant| !own || now.saturating_duration_since(*at) < OWN_ARM / 2;
            if !told.is_some_and(|(told, at)| *told == epoch && lasts(at)) {
                self.armed_nodes.insert(node, (epoch, now));
                asks.push((node, request.clone(), None));
            }
        }
        if !asks.is_empty() {
            let asked = self.ask_nodes(asks, ANSWER_WITHIN);
            tokio::spawn(async move {
                for (node, refused) in operations::refusals(&asked.await) {
                    tracing::warn!(%node, %refused, "not armed");
                }
            });
        }
    }

    /// Returns the command set of the cluster's state machine, or the default if it is unknown.
    fn commands(&self) -> &'static dyn CommandSet {
        let told = || self.nodes.all().iter().find_map(|node| node.sighting.identity.as_ref());
        let by_name = || Some(machine::by_name(told()?.machine.as_ref()?));
        self.spec.commands.or_else(by_name).unwrap_or_else(machine::default_commands)
    }

    fn masks_values(&self) -> bool {
        let found = self.nodes.all().iter().map(|node| node.address.as_str());
        let mut addresses = self.addresses.iter().map(String::as_str).chain(found);
        self.capabilities.clients.is_yes()
            && self.spec.mask_values.unwrap_or_else(|| addresses.any(|address| !is_loopback(address)))
    }

    fn mode(&self) -> SessionMode {
        match &self.armed {
            _ if self.capabilities.is_own => SessionMode::Own,
            Some(armed) => {
                let left = armed.until.saturating_duration_since(self.clock.now());
                let (access, reason) = (armed.access, armed.reason.clone());
                SessionMode::Armed { access, left_us: left.as_micros() as u64, reason }
            }
            None => SessionMode::Observe,
        }
    }

    /// The most that can be armed; as long as no node has said what it grants, what it was asked
    /// for.
    fn may(&self) -> Access {
        let granted = |node: &nodes::Node| node.sighting.identity.as_ref().map(|identity| identity.access);
        let most = self.nodes.all().iter().filter_map(granted).max();
        most.map_or(self.spec.access, |most| most.min(self.spec.access))
    }

    fn node_views(&mut self) -> Vec<NodeView> {
        let mut views = self.nodes.views(self.clock.now());
        for id in self.launcher.nodes() {
            if !views.iter().any(|view| view.id == id) {
                views.push(NodeView::new(id, RunState::Starting, None));
            }
        }
        views.sort_by_key(|view| view.id);
        let masks_values = self.masks_values();
        for view in &mut views {
            if masks_values {
                view.tail = Arc::default();
            }
            if let Some(run_state) = self.launcher.process_status().and_then(|status| status.run_state(view)) {
                view.run_state = run_state;
            }
        }
        views
    }

    fn view(&mut self) -> ClusterView {
        self.views += 1;
        let mut nodes = self.node_views();
        let members = self.nodes.configuration(&nodes);
        nodes.retain(|node| !members.has_removed(node.id));
        for node in &mut nodes {
            node.is_learner = !members.voters().is_empty() && !members.is_voter(node.id);
        }
        let states = self.nodes.states();
        let (now_us, stopped) = self.clock.cluster_now();
        let (mut faults, told) = self.reported.merge(self.spec.session, &states, &self.faults, now_us);
        if self.capabilities.is_own {
            // In a cluster that the console started, all faults belong to this session and never
            // expire.
            for fault in &mut faults {
                (fault.left_us, fault.by) = (None, None);
            }
        }
        self.faults.clone_from(&faults);
        for what in told {
            self.tell(ClusterEventKind::Faults { what });
        }
        let links = self.links(&states);
        let alarms = self.look_for_alarms(&states, members.voters(), now_us);
        mark_halted(&mut nodes, &alarms);
        let identities = || self.nodes.all().iter().filter_map(|node| node.sighting.identity.as_ref());
        let chaos = identities().any(|identity| identity.chaos);
        let chaos_allowed = identities().any(|identity| identity.chaos_allowed);
        let dropped = states.iter().fold(self.missed, |sum, state| sum.saturating_add(state.dropped_details));
        let origin = self.launcher.origin();
        let cluster = self.nodes.cluster.as_ref();
        let name = cluster.map_or(origin.name, |(_, name)| name.clone());
        let mut view = ClusterView {
            branch: String::new(),
            version: self.views,
            name,
            engine: Arc::clone(&self.engine),
            now_us,
            real_us: self.real_us(),
            unix_us: self.clock.unix_us(),
            pace: origin.pace,
            stopped,
            seed: origin.seed,
            nodes,
            members,
            faults,
            links,
            load: self.load.as_ref().and_then(|(_, load)| load.view(now_us)),
            clients: self.clients.view(now_us),
            data_dir: origin.data_dir,
            dropped_details: dropped,
            alarms,
            safety: SafetyView::default(),
            session: SessionView {
                hosting: origin.hosting,
                mode: self.mode(),
                may: self.may(),
                chaos_allowed,
                chaos,
                values_masked: self.masks_values(),
                console_bytes_per_second: self.bytes_per_second(),
            },
            past: Arc::default(),
            forecast_log: Arc::default(),
        };
        self.add_board(&mut view);
        divergence::update_safety(&mut view, &states);
        view
    }

    /// Reads the latest state of the nodes, and publishes a new view.
    fn publish(&mut self) {
        self.look();
        let mut view = self.view();
        if let Some(outage) = self.history.see(&mut view) {
            self.tell(ClusterEventKind::Outage(outage));
        }
        if let Some(past) = self.score.see(&mut view) {
            self.tell_forecast(&past);
        }
        // In a cluster that the console started, the injected faults are known and need not be
        // inferred.
        for (node, note) in
            if self.capabilities.is_own && view.is_polled() { Vec::new() } else { self.findings.see(&view) }
        {
            self.tell(ClusterEventKind::Note { node, note });
        }
        // Emit run state changes, except during shutdown, when they would look like crashes.
        for node in &view.nodes {
            let before = self.run_states.get(&node.id);
            // Emit no event for a node that the console has not reached yet or has no route to.
            if before.is_none() && (node.run_state == RunState::Connecting || node.indirect().is_out_of_reach) {
                continue;
            }
            let changed =
                before.is_none_or(|state| std::mem::discriminant(state) != std::mem::discriminant(&node.run_state));
            if changed && !self.ended {
                self.run_states.insert(node.id, node.run_state.clone());
                self.tell(ClusterEventKind::RunState { node: node.id, run_state: node.run_state.clone() });
            }
        }
        self.published_at = self.clock.now();
        self.published.send_replace(Arc::new(view));
    }
}
