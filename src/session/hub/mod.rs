//! The one coordinator of a cluster, whoever runs its nodes.
//!
//! One task, the hub, holds the ways to all members: it publishes what they report as one view, tells what happens on the
//! session's own clock, and carries operations out by asking nodes, or the launcher where that takes a parent. Nothing
//! that takes time stops it: what was asked of nodes comes back to it as something to do.
//!
//! | file | what |
//! | --- | --- |
//! | `mod.rs` | the task, its ticks and its view |
//! | `nodes.rs` | members and the ways to them |
//! | `operations.rs`, `targets.rs` | what an operator asks, and which nodes are meant |
//! | `inject.rs`, `faults.rs` | faults on links and disks; what is kept of them |
//! | `clients.rs` | clients find the leader and ask once |
//! | `idle.rs` | fewer looks while nothing happens |
//! | `before.rs` | what was before the session |
//! | `backups.rs` | the state of the cluster in a file |
//! | `safety.rs` | whether the rules of Raft hold |
//! | `conditions.rs`, `step.rs` | what is waited for |
//! | `view.rs` | what can never be until somebody acts |
//!
//! Kept true: each operation gets one answer; what is in the view was reported by a node; a session that ends heals its
//! own faults where the cluster goes on without it; time comes from the launcher's clock alone.
//! Not here: connections (`member.rs`), starting and killing nodes (`launcher.rs`).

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
use super::launcher::Launcher;
use super::member::NodeRequest;
use super::{Guard, Session};
use crate::insight::{self, Findings, History, Scorekeeper};
use crate::machine::{self, CommandSet};
use crate::model::exchange::FollowDetail;
use crate::model::{
    Access, ActiveFault, Answer, Capabilities, ClusterEvent, ClusterEventKind, ClusterView, EngineInfo, NodeView,
    Observation, OperationId, Request, RunState, SafetyRule, SafetyView, SessionMode, SessionView, Topic,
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

/// Real time between two looks at the nodes, and between two of their reports.
const VIEW_EVERY: Duration = Duration::from_millis(50);

/// The same while somebody waits for the state of the cluster.
const VIEW_WHEN_ASKED: Duration = Duration::from_millis(10);

/// How long the state of the cluster waits for a node that runs and is silent.
const STATUS_WITHIN: Duration = Duration::from_millis(1_500);

/// A view is published so often even if nothing is heard: ages grow.
const VIEW_AT_LEAST_EVERY: Duration = Duration::from_millis(500);

/// How long a node may take to answer what is no command.
const ANSWER_WITHIN: Duration = Duration::from_secs(4);

/// How long healing the session's own faults may take at the end.
const HEAL_WITHIN: Duration = Duration::from_millis(400);

/// Queue of a session's observations.
const OBSERVATIONS_MAX: usize = 8_192;

/// How long the nodes of the session's own cluster are armed each time; they are armed again at half of it.
const OWN_ARM: Duration = Duration::from_mins(50);

/// How long the faults of a session last, in a cluster that runs elsewhere.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FaultsLast {
    /// A minute, and half of that where they take the majority away.
    #[default]
    Usual,
    /// So long.
    For(Duration),
    /// As `Usual`, but the session is that of one command, which is over before.
    WithCommand,
}

/// How a session behaves.
#[derive(Clone, Debug)]
pub(crate) struct HubSpec {
    /// The session's number on all nodes; random.
    pub(crate) session: u128,
    /// The most that may be armed.
    pub(crate) access: Access,
    /// How long faults last.
    pub(crate) faults_last: FaultsLast,
    /// How long a client waits at most, in ticks of 10 ms.
    pub(crate) client_timeout_ticks: Ticks,
    /// Follow what happens on nodes: one of them, the leader where it can be, tells of each command that is applied.
    pub(crate) follow_events: bool,
    /// Read what happened before the session.
    pub(crate) reads_journals: bool,
    /// Hide the values of commands in what happens; `None`: where any node is not on this machine.
    pub(crate) mask_values: Option<bool>,
}

struct Armed {
    access: Access,
    until: Instant,
    reason: String,
}

/// What comes back to the hub when nodes have answered.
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
    /// Opens the ways to the launcher's nodes; must be called within a tokio runtime.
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
            engine: Arc::new(launcher.engine()),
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

    /// Serves a session until it ends.
    pub(crate) fn serve(mut self) -> (Session, Guard) {
        let (operations, asked) = mpsc::channel(256);
        self.publish();
        let observations = self.observed.take().expect("a hub serves once");
        let continued = self.continued.take().expect("a hub serves once");
        let (capabilities, commands) = (self.capabilities, self.commands());
        if machine::is_foreign(commands) {
            self.clients.translate();
        }
        if self.launcher.has_all_clients() && commands.name() == machine::default_commands().name() {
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
                            // So that equal runs stay equal. Each look that is due lets one of these pass.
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
        self.launcher.worst()
    }

    async fn take(&mut self, request: Request) {
        self.busy_at = self.clock.now();
        match request.operation {
            crate::model::Operation::Quit => self.leave(request.id).await,
            _ => self.operate(request),
        }
    }

    /// Heals what this session did, and ends what ends with it.
    async fn leave(&mut self, id: OperationId) {
        self.ended = true;
        self.end_load();
        if self.launcher.outlives_session() {
            self.launcher.set_stopped(false);
            let own: Vec<_> = std::mem::take(&mut self.own.all);
            let heal = |fault: &faults::OwnFault| {
                let request = NodeRequest::HealFault { fault: fault.number };
                fault.nodes.iter().map(|node| (*node, request.clone(), None)).collect::<Vec<_>>()
            };
            let mut asks: Vec<_> = own.iter().flat_map(heal).collect();
            if self.armed.is_some() {
                asks.extend(self.nodes.ids().into_iter().map(|node| (node, NodeRequest::Disarm, None)));
            }
            if !asks.is_empty() {
                self.ask_nodes(asks, HEAL_WITHIN).await;
            }
        }
        let said = self.launcher.end().await;
        self.publish();
        let _ = self.observations.try_send(Observation::Answered { id, answer: Answer::Done(said) });
    }

    fn on_tick(&mut self) {
        self.look();
        for (node, note) in self.launcher.poll() {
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

    /// Answers those who asked for the state, as soon as every node has reported since: what was acknowledged before they
    /// asked is in it. A node that is silent is not waited for longer than [`STATUS_WITHIN`]; its age tells.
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
            // Who told before may have told it already.
            if *index <= self.applied_told {
                return;
            }
            let told = std::mem::replace(&mut self.applied_told, *index);
            if told > Index::ZERO {
                // Applied when nobody was there who told this console.
                self.miss(after.0.saturating_sub(told.0));
            }
            if masks {
                // Here, before it is handed to anybody, so that no screen, line or log can forget to.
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
            _ if own => NodeRequest::Arm {
                access: Access::Chaos,
                duration_ms: OWN_ARM.as_millis() as u64,
                reason: "the console's own cluster".into(),
            },
            Some(armed) => NodeRequest::Arm {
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

    /// The commands of the cluster's machine, as far as it is known.
    fn commands(&self) -> &'static dyn CommandSet {
        let told = || self.nodes.all().iter().find_map(|node| node.sighting.identity.as_ref());
        let by_name = || Some(machine::by_name(told()?.machine.as_ref()?));
        self.launcher.commands().or_else(by_name).unwrap_or_else(machine::default_commands)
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

    /// The most that can be armed; as long as no node has said what it grants, what it was asked for.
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
            if let Some(run_state) = self.launcher.run_state(view) {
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
            // The session renews them for as long as it lives, and nobody else is asked for.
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
            pace: self.launcher.pace(),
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

    /// Looks at the nodes and tells the session what they are now.
    fn publish(&mut self) {
        self.look();
        let mut view = self.view();
        if let Some(outage) = self.history.see(&mut view) {
            self.tell(ClusterEventKind::Outage(outage));
        }
        if let Some(past) = self.score.see(&mut view) {
            self.tell_forecast(&past);
        }
        // On its own cluster, the console reports the faults themselves, and need not infer them.
        for (node, note) in
            if self.capabilities.is_own && view.is_polled() { Vec::new() } else { self.findings.see(&view) }
        {
            self.tell(ClusterEventKind::Note { node, note });
        }
        // What ends at the end has not crashed.
        for node in &view.nodes {
            let before = self.run_states.get(&node.id);
            // Nothing has happened to a node that this console has not reached yet, or has no route to.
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
