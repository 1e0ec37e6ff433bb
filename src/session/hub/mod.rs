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
mod arming;
mod attempts;
mod availability;
pub(crate) mod backups;
mod client_mode;
pub(crate) mod clients;
pub(crate) mod conditions;
mod connect;
mod connected;
mod crashes;
mod divergence;
pub(crate) mod dry_run;
mod endpoints;
mod events;
mod faults;
mod idle;
mod inject;
mod journals;
mod load;
mod lockout;
mod membership;
mod nodes;
mod operations;
mod other_clusters;
mod pending;
mod remote_messages;
mod requests;
pub(crate) mod rollback;
mod rules;
mod safety;
mod sessions;
mod steering;
mod targets;
#[cfg(test)]
mod tests;
mod view;

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::time::Instant;

pub(crate) use self::rules::RuleChoice;
use super::Guard;
use super::analysis::Analysis;
use super::clock::SessionClock;
use super::launcher::{Launcher, ProcessControl};
use super::past_file::PastFile;
use crate::machine::{self, CommandSet};
use crate::model::exchange::SubscriptionLevel;
use crate::model::request::ControlRequest;
use crate::model::signal::SignalTable;
use crate::model::{
    Access, Answer, Capabilities, ClusterEventKind, EngineInfo, Hosting, Operation, OperationId, Request,
};
use crate::node::driver::HaltReason;
use crate::raft::Ticks;
use crate::session::{Channels, Session};
use crate::util::sync::lock;
use crate::util::time::RealTime;
use alarms::AlarmLog;
use arming::Arming;
use backups::Backups;
use clients::Clients;
use events::EventStream;
use faults::{InjectedFaults, ReportedFaults};
use journals::Journals;
use load::Load;
use nodes::{Nodes, Taken};
use pending::PendingOperations;
use remote_messages::RemoteMessages;
use requests::Continuations;
use rollback::Rollback;
use safety::SafetyMonitor;
use steering::NodeClocks;
use view::Publisher;

/// The real-time interval at which nodes report their state and the view is updated.
pub(crate) const VIEW_INTERVAL: Duration = Duration::from_millis(50);

/// The interval between view updates while a status or step request is pending.
const URGENT_VIEW_INTERVAL: Duration = Duration::from_millis(10);

/// The timeout for requests to nodes, except for client requests.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(4);

/// The timeout for healing the session's faults during shutdown.
const HEAL_TIMEOUT: Duration = Duration::from_millis(400);

/// How long injected faults last in a remote cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FaultDuration {
    /// Faults last one minute, or 30 seconds if they leave the cluster without a quorum.
    #[default]
    Default,
    /// Faults last for the given duration.
    Fixed(Duration),
    /// Faults last as long as with `Default`, or until the CLI command exits if that is sooner.
    UntilExit,
}

/// The configuration of a session.
#[derive(Clone, Debug)]
pub(crate) struct HubConfig {
    /// The random ID that identifies the session to all nodes.
    pub(crate) session: u128,
    /// The highest access level that the session may request.
    pub(crate) access: Access,
    pub(crate) fault_duration: FaultDuration,
    /// The timeout for client requests, in ticks of 10 ms.
    pub(crate) client_timeout_ticks: Ticks,
    /// Whether the session follows only the leader and the members, until an operation needs more.
    pub(crate) is_client: bool,
    pub(crate) rules: RuleChoice,
    /// Whether to subscribe to node events. One node, preferably the leader, also reports every
    /// applied command.
    pub(crate) follow_events: bool,
    /// The time between two views, and between two reports of a node.
    pub(crate) view_interval: Duration,
    /// Whether to read the nodes' journals for events that predate the session.
    pub(crate) reads_journals: bool,
    /// Whether to mask the values of commands in events. `None` masks them unless the cluster is
    /// `demo_cluster`.
    pub(crate) mask_values: Option<bool>,
    /// Whether any key may be someone's data, as in production or on another engine.
    pub(crate) holds_users_keys: bool,
    /// The id of a cluster that a demo has started.
    pub(crate) demo_cluster: Option<u128>,
    pub(crate) limits: crate::model::Limits,
    pub(crate) signals: &'static SignalTable,
    /// The file with the readings of earlier runs. A session that reads journals also writes it.
    pub(crate) past_file: Option<PastFile>,
    /// The Raft implementation that the nodes run.
    pub(crate) engine: Arc<EngineInfo>,
    /// The state machine's command set, or `None` to use the one that the nodes report.
    pub(crate) commands: Option<&'static dyn CommandSet>,
    /// Whether the nodes keep running after the session ends. If so, the session must heal its
    /// faults on exit.
    pub(crate) outlives_session: bool,
}

/// The state of the task that coordinates a session.
pub(crate) struct Hub {
    config: HubConfig,
    launcher: Box<dyn Launcher>,
    capabilities: Capabilities,
    clock: Arc<dyn SessionClock>,
    nodes: Nodes,
    clients: Clients,
    arming: Arming,
    faults: InjectedFaults,
    /// How long a fault of the operation that is being started lasts.
    fault_duration: FaultDuration,
    reported_faults: ReportedFaults,
    load: Option<Load>,
    node_clocks: NodeClocks,
    rules: rules::Rules,
    pending: PendingOperations,
    continuations: Continuations,
    journals: Journals,
    /// Each backup holds a clone of this while it runs.
    backup_token: Arc<()>,
    alarms: AlarmLog,
    analysis: Analysis,
    safety: SafetyMonitor,
    rollback: Arc<Rollback>,
    remote_messages: RemoteMessages,
    events: EventStream,
    publisher: Publisher,
    started: Instant,
    /// The time of the most recent event or operation.
    busy_at: Instant,
    ended: bool,
}

impl Hub {
    /// Connects to the launcher's nodes. Must be called within a tokio runtime.
    pub(crate) fn new(config: HubConfig, launcher: Box<dyn Launcher>) -> Self {
        let clock = launcher.clock();
        let started = clock.now();
        let journals = Journals::new(&*clock);
        let addresses = launcher.addresses();
        let interval_ms = config.view_interval.as_millis() as u32;
        let detail = if config.is_client {
            SubscriptionLevel::Leadership
        } else if config.follow_events {
            SubscriptionLevel::Events { interval_ms }
        } else {
            SubscriptionLevel::States { interval_ms }
        };
        let publisher = Publisher::new(started);
        let safety = SafetyMonitor::default();
        let rollback = Arc::new(Rollback::new(launcher.info().hosting == Hosting::Attached));
        let nodes = Nodes::new(launcher.dial(), launcher.pods(), detail, &addresses, started);
        Self {
            capabilities: nodes.all().iter().fold(launcher.capabilities(), |all, node| node.handle.restrict(all)),
            rules: rules::Rules::new(config.rules),
            clients: Clients::new(
                Arc::clone(&clock),
                config.client_timeout_ticks,
                publisher.subscribe(),
                if config.is_client { None } else { Some(Arc::clone(safety.checker())) },
                Arc::clone(&rollback),
                nodes.all().iter().all(|node| node.handle.capabilities().sessions),
            ),
            analysis: Analysis::new(&config, clock.unix_time()),
            fault_duration: config.fault_duration,
            config,
            launcher,
            clock,
            nodes,
            arming: Arming::default(),
            faults: InjectedFaults::default(),
            reported_faults: ReportedFaults::default(),
            load: None,
            node_clocks: NodeClocks::new(),
            pending: PendingOperations::default(),
            continuations: Continuations::new(),
            journals,
            backup_token: Arc::default(),
            alarms: AlarmLog::default(),
            safety,
            rollback,
            remote_messages: RemoteMessages::default(),
            events: EventStream::new(),
            publisher,
            started,
            busy_at: started,
            ended: false,
        }
    }

    /// Spawns the hub's task, which runs until the session ends.
    pub(crate) fn serve(mut self) -> (Session, Guard) {
        let (operations, receiver) = mpsc::channel(256);
        self.publish();
        let observations = self.events.take_receiver();
        let capabilities = self.capabilities;
        let commands = self.commands();
        if machine::is_foreign(commands) {
            self.clients.enable_translation();
        }
        // To verify the values that reads return, the checker must see every write. That holds only
        // in an in-process cluster, which no other client can reach.
        let has_all_clients = self.launcher.info().hosting == Hosting::InProcess;
        if has_all_clients && commands.name() == machine::default_commands().name() {
            lock(self.safety.checker()).enable_value_checks();
        }
        let backups = Backups::new(self.clients.clone(), &self.backup_token, self.config.mask_values == Some(true));
        let view = self.publisher.subscribe();
        let session = Session::new(Channels { requests: operations, observations }, view, capabilities, commands)
            .with_hub(self.clients.clone(), backups, Arc::clone(&self.journals.wanted));
        (session, Guard::new(tokio::spawn(self.run(receiver))))
    }

    async fn run(mut self, mut receiver: mpsc::Receiver<Request>) -> Option<HaltReason> {
        let mut next_tick = self.clock.now();
        while !self.ended {
            if self.may_act_as_client() {
                self.run_as_client(&mut receiver).await;
                continue;
            }
            if self.clock.now() >= next_tick {
                self.on_tick();
                if self.continuations.is_empty()
                    && let Some(request) = self.idle(&mut receiver).await
                {
                    self.on_request(request).await;
                    continue;
                }
                next_tick = (next_tick + self.view_interval()).max(self.clock.now());
            }
            tokio::select! {
                // Polling the branches in a fixed order keeps simulated runs deterministic.
                // Requests are checked here between any two ticks, so they are served even when
                // ticks are overdue.
                biased;
                Some(continuation) = self.continuations.recv() => continuation(&mut self),
                request = receiver.recv() => match request {
                    Some(request) => {
                        next_tick = next_tick.min(self.clock.now() + VIEW_INTERVAL);
                        self.on_request(request).await;
                    }
                    None => self.shutdown(0).await,
                },
                () = self.clock.sleep_until(next_tick) => {}
            }
        }
        self.launcher.process_status()?.worst_halt()
    }

    async fn on_request(&mut self, request: Request) {
        self.busy_at = self.clock.now();
        match request.operation {
            Operation::Quit => self.shutdown(request.id).await,
            _ => self.execute(request),
        }
    }

    /// Heals the session's faults, and stops any nodes that should not outlive the session.
    async fn shutdown(&mut self, id: OperationId) {
        self.ended = true;
        self.stop_load();
        if self.config.outlives_session {
            if let Some(clock) = self.launcher.clock_control() {
                clock.set_stopped(false);
            }
            let mut requests = self.faults.remove(&self.faults.numbers());
            let stopped = self.node_clocks.keys();
            requests.extend(stopped.map(|node| (*node, ControlRequest::SetClock { is_stopped: false }, None)));
            if self.arming.is_armed() {
                requests.extend(self.nodes.ids().into_iter().map(|node| (node, ControlRequest::Disarm, None)));
            }
            if !requests.is_empty() {
                self.send_all(requests, HEAL_TIMEOUT).await;
            }
        }
        let message = self.launcher.shutdown().await;
        self.publish();
        self.analysis.save().await;
        self.events.try_answer(id, Answer::Done(message));
    }

    fn on_tick(&mut self) {
        self.poll();
        for (node, note) in self.launcher.process_control().map_or_default(ProcessControl::poll) {
            tracing::info!(%node, %note, "a node has exited");
            if !note.is_empty() {
                self.emit(ClusterEventKind::Note { node, note });
            }
        }
        let Taken { events, missed, readings } = self.nodes.take_events(self.clock.cluster_now().0);
        let has_readings = self.analysis.receive(readings);
        self.events.record_missed(missed);
        lock(self.safety.checker()).record_missed(missed);
        let ends_step = self.ends_step(&events);
        let any = !events.is_empty();
        for event in events {
            self.on_event(event);
        }
        self.resolve_steps(ends_step);
        self.load.take_if(|load| load.is_finished());
        self.sync_node_clocks();
        self.sync_rules();
        self.hurry_first_election();
        self.renew_faults();
        self.restart_due_nodes();
        self.request_journals();
        if self.nodes.take_changed() || any || has_readings || self.publisher.is_stale(self.clock.now()) {
            self.publish();
        }
        self.resolve_transitions();
        self.resolve_waits();
        self.resolve_statuses();
    }

    fn poll(&mut self) {
        self.nodes.poll(self.clock.now());
        if self.rollback.is_possible() && !self.config.is_client {
            self.safety.follow_runs(&self.nodes, &self.rollback);
        }
        self.safety.record_reports(&self.nodes, self.clock.cluster_now().0);
        // A node handles requests in order, so arm a newly connected one before anything can use it.
        self.renew_arming();
        self.clients.set_nodes(self.nodes.handles(), self.nodes.witnesses());
    }

    fn real_now(&self) -> RealTime {
        RealTime::after(self.clock.now().saturating_duration_since(self.started))
    }

    /// Returns the command set of the cluster's state machine, or the default if it is unknown.
    fn commands(&self) -> &'static dyn CommandSet {
        let identity = || self.nodes.all().iter().find_map(|node| node.snapshot.identity.as_ref());
        let by_name = || Some(machine::by_name(identity()?.machine.as_ref()?));
        self.config.commands.or_else(by_name).unwrap_or_else(machine::default_commands)
    }
}
