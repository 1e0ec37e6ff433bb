//! Passes requests to simulated nodes, and publishes their reports and events.
//!
//! Requests that are pending when a node stops fail instead of hanging. After a leadership change,
//! the node's report is published before the corresponding event.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::time::Instant;

use crate::engine::native::hosted::merge_rules;
use crate::model::request::Nudge;
use crate::model::{ClusterEventKind, RunState};
use crate::node::driver::{
    self, ClientRequest, HaltReason, Observed, PendingRequest, PendingTransfer, Report, Responder,
};
use crate::node::{ClientOutcome, FailureReason, FrozenState, NodeInput};
use crate::raft::{Cause, Event, EventKind, Index, NodeId, Term, Ticket, TransferError};
use crate::server::host::service::{Caller, HostedNode};
use crate::sim::{DrivenWorld, HostEvent, HostEventKind, MessageLabel};
use crate::storage::faults::DiskRules;
use crate::transport::Link;
use crate::transport::clock::{ClockRate, ClusterClock};
use crate::transport::faults::Rules;
use crate::transport::mesh::Mesh;
use crate::util::sync::lock;
use crate::util::time::{ClusterTime, RealTime};

/// The interval between reports of dropped messages.
const DROP_REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// The state of a simulated host, which persists across restarts of its node.
pub(super) struct Host {
    pub(super) service: Arc<HostedNode>,
    /// The control port, for a second console.
    #[cfg(test)]
    pub(super) server: Arc<crate::server::control::port::ServerState>,
    pub(super) requests: mpsc::Sender<PendingRequest<Caller>>,
    pub(super) transfers: mpsc::Sender<PendingTransfer>,
    pub(super) report: watch::Sender<Option<Arc<Report>>>,
    pub(super) reported_at: Option<Instant>,
    /// Whether the node is running or paused.
    pub(super) is_up: bool,
    pub(super) paused: bool,
    /// Whether an injected fault is expected to halt the node.
    pub(super) is_halt_expected: bool,
    /// The disk faults that were last passed to the simulator.
    pub(super) disk: DiskRules,
    /// The clock rate that was last passed to the simulator.
    pub(super) clock_rate: ClockRate,
    /// The log index of the last client command that the node applied.
    pub(super) last_command: Option<Index>,
    /// The node's connection to the network that carries link probes.
    pub(super) link: Option<Link>,
    pub(super) clients: BTreeMap<Ticket, Caller>,
    pub(super) backups: BTreeMap<Ticket, mpsc::Sender<FrozenState>>,
    pub(super) operators: BTreeMap<Ticket, oneshot::Sender<Result<NodeId, TransferError>>>,
}

impl Host {
    /// Drops all pending requests, which tells their callers that the node has stopped.
    fn drop_pending_requests(&mut self) {
        self.clients.clear();
        self.backups.clear();
        self.operators.clear();
        self.link = None;
    }
}

/// The simulator and the state of its hosts.
pub(super) struct Inner {
    pub(super) clock: ClusterClock,
    pub(super) world: DrivenWorld,
    pub(super) hosts: BTreeMap<NodeId, Host>,
    /// The link rules that each node has set.
    pub(super) rules: BTreeMap<NodeId, Rules>,
    /// The seed-generated faults that have not been shown to the user yet, with their times.
    pub(super) planned: Vec<(u64, String)>,
    /// The link rules of the seed-generated faults, as last applied to the `probes` network.
    pub(super) planned_links: Option<Rules>,
    /// A separate network for link probes, with the same rules as the simulated network.
    pub(super) probes: Mesh,
    /// The number of messages dropped by link rules, by sender and receiver.
    pub(super) dropped: BTreeMap<(NodeId, NodeId), u64>,
    pub(super) drops_reported_at: Instant,
    pub(super) started: Instant,
    pub(super) worst_halt: Option<HaltReason>,
}

pub(super) struct Shared {
    pub(super) inner: Mutex<Inner>,
    pub(super) clock: ClusterClock,
    /// Wakes the simulation task after the simulator was accessed, because an earlier event may
    /// have been scheduled.
    pub(super) changed: Notify,
}

impl Shared {
    /// Locks the simulator, and advances it to the current time.
    pub(super) fn lock(&self) -> MutexGuard<'_, Inner> {
        let mut inner = lock(&self.inner);
        inner.catch_up();
        self.changed.notify_one();
        inner
    }

    /// Runs simulator events as they become due. Never returns.
    pub(super) async fn drive(&self) {
        loop {
            let next_us = lock(&self.inner).world.next_us();
            let next = async {
                match next_us {
                    Some(at_us) => self.clock.sleep_until(ClusterTime::from_micros(at_us)).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                biased;
                () = next => {}
                () = self.changed.notified() => {}
            }
            lock(&self.inner).catch_up();
        }
    }

    /// Forwards client requests and leadership transfers to `node`, until both `requests` and
    /// `transfers` are closed.
    pub(super) async fn serve(
        &self,
        node: NodeId,
        mut requests: mpsc::Receiver<PendingRequest<Caller>>,
        mut transfers: mpsc::Receiver<PendingTransfer>,
    ) {
        loop {
            tokio::select! {
                biased;
                // Requests wait while the cluster clock is stopped.
                Some(request) = requests.recv() => {
                    self.clock.running().await;
                    self.lock().submit(node, request);
                }
                Some(transfer) = transfers.recv() => {
                    self.clock.running().await;
                    self.lock().transfer(node, transfer);
                }
                else => return,
            }
        }
    }
}

impl Inner {
    pub(super) fn start(&mut self, node: NodeId) {
        if let Some(host) = self.hosts.get(&node) {
            host.service.set_run_state(RunState::Starting);
            self.world.start(node);
        }
    }

    pub(super) fn crash(&mut self, node: NodeId) {
        let at_us = self.started.elapsed().as_micros() as u64;
        self.world.crash(node);
        self.on_stopped(node, RunState::Crashed { at: RealTime::from_micros(at_us) });
    }

    /// Records that a node has stopped.
    fn on_stopped(&mut self, node: NodeId, run_state: RunState) {
        self.probes.detach(node);
        if let Some(host) = self.hosts.get_mut(&node) {
            host.drop_pending_requests();
            host.is_up = false;
            host.paused = false;
            host.service.set_run_state(run_state);
        }
    }

    pub(super) fn pause(&mut self, node: NodeId, pause: bool) {
        let Some(host) = self.hosts.get_mut(&node).filter(|host| host.paused != pause) else { return };
        host.paused = pause;
        if pause {
            self.probes.detach(node);
        } else if host.service.report().is_some() {
            host.link = Some(self.probes.attach(node));
        }
        self.world.set_paused(node, pause);
        self.dispatch_events();
    }

    /// Submits a client request to a node.
    fn submit(&mut self, node: NodeId, PendingRequest { request, responder }: PendingRequest<Caller>) {
        // The simulator checks that no timer fires early, so it must advance the clock itself.
        if matches!(request, ClientRequest::Nudge(Nudge::Timeout)) {
            let _ = self.world.campaign(node);
            return self.dispatch_events();
        }
        let mut backup = None;
        let ticket = self.world.request(node, |ticket| {
            let (input, to) = request.input(ticket);
            backup = to;
            input
        });
        match (ticket, self.hosts.get_mut(&node)) {
            (Some(ticket), Some(host)) => {
                host.clients.insert(ticket, responder);
                host.backups.extend(backup.map(|to| (ticket, to)));
            }
            _ => responder.answer(ClientOutcome::NotApplied { reason: FailureReason::NotRunning }),
        }
        self.dispatch_events();
    }

    fn transfer(&mut self, node: NodeId, PendingTransfer { to, answer }: PendingTransfer) {
        let ticket = self.world.request(node, |ticket| NodeInput::Transfer { ticket, to });
        if let (Some(ticket), Some(host)) = (ticket, self.hosts.get_mut(&node)) {
            host.operators.insert(ticket, answer);
        }
        self.dispatch_events();
    }

    pub(super) fn set_rules(&mut self, node: NodeId, new: Rules) {
        let base_rules = Rules::new([], new.base_delay_us());
        self.rules.insert(node, new);
        self.probes.set_rules(merge_rules(&self.rules, base_rules));
        self.world.set_links(merge_rules(&self.rules, self.world.clean_links()));
    }

    /// Applies any new clock and disk faults, and runs the simulator up to the current time.
    fn catch_up(&mut self) {
        for (node, host) in &mut self.hosts {
            let rate = host.service.spec.clock.rate();
            if rate != host.clock_rate {
                host.clock_rate = rate;
                self.world.set_clock(*node, 1_000 * u64::from(rate.cluster) / u64::from(rate.node));
            }
            let disk = &host.service.spec.disk;
            if disk.differ_from(&host.disk) {
                host.disk = disk.rules();
                self.world.set_disk(*node, host.disk.clone());
            }
        }
        self.world.run_until(self.clock.now().as_micros());
        self.dispatch_events();
    }

    /// Delivers the simulator's new events, replies and reports.
    pub(super) fn dispatch_events(&mut self) {
        let now = Instant::now();
        let events = self.world.take_events();
        for HostEvent { node, kind, .. } in &events {
            match kind {
                HostEventKind::Started => self.on_started(*node),
                HostEventKind::Event(event) if event.kind.is_about_leadership() => self.publish(*node, None),
                _ => {}
            }
        }
        for HostEvent { node, at_us, kind } in events {
            self.on_event(node, at_us, kind);
        }
        for MessageLabel { from, to, kind } in self.world.take_newly_held() {
            if let Some(host) = self.hosts.get(&from) {
                let note = format!("its {kind} to {to} is being held: use release, release drop or release twice");
                host.service.emit(ClusterEventKind::Note { node: from, note });
            }
        }
        if let Some((violation, node)) = self.world.violation().cloned()
            && self.worst_halt != Some(HaltReason::Violation)
        {
            self.worst_halt = Some(HaltReason::Violation);
            self.on_violation(node, &violation.to_string());
        }
        let is_due = |host: &Host| host.reported_at.is_none_or(|at| now.duration_since(at) >= driver::REPORT_INTERVAL);
        let reports = |node: NodeId, host: &Host| host.is_up && !host.paused && !self.world.is_paused(node);
        let due = self.hosts.iter().filter(|(node, host)| reports(**node, host) && is_due(host));
        for node in due.map(|(node, _)| *node).collect::<Vec<_>>() {
            self.publish(node, None);
        }
        if self.world.follows_plan() && self.planned_links.as_ref() != Some(self.world.links()) {
            self.probes.set_rules(self.world.links().clone());
            self.planned_links = Some(self.world.links().clone());
        }
        if now.duration_since(self.drops_reported_at) >= DROP_REPORT_INTERVAL {
            self.drops_reported_at = now;
            self.report_drops();
        }
    }

    /// Publishes a report for every running node.
    pub(super) fn publish_all(&mut self) {
        let up = self.hosts.iter().filter(|(_, host)| host.is_up && !host.paused);
        for node in up.map(|(node, _)| *node).collect::<Vec<_>>() {
            self.publish(node, None);
        }
    }

    /// Connects a node that has just started, and publishes its first report.
    fn on_started(&mut self, node: NodeId) {
        let Some(host) = self.hosts.get_mut(&node) else { return };
        host.is_up = true;
        host.last_command = None;
        host.report = watch::Sender::new(None);
        host.service.attach(host.requests.clone(), host.transfers.clone(), host.report.subscribe());
        self.publish(node, None);
        if let Some(host) = self.hosts.get_mut(&node).filter(|host| host.service.report().is_some()) {
            host.link = Some(self.probes.attach(node));
        }
    }

    fn publish(&mut self, node: NodeId, violation: Option<&str>) {
        let (Some(report), Some(host)) = (self.world.report(node), self.hosts.get_mut(&node)) else { return };
        let made_at = Instant::now();
        let mut status = report.status;
        status.halted = status.halted.or_else(|| violation.map(str::to_owned));
        let unsynced = report.metrics.unsynced_us.map(Duration::from_micros);
        host.reported_at = Some(made_at);
        host.report.send_replace(Some(Arc::new(Report {
            halt: None,
            violation: status.halted.clone(),
            damage: report.damage,
            status,
            metrics: report.metrics,
            facts: report.facts,
            tail: report.tail,
            data: report.data,
            histograms: report.histograms,
            notes: report.notes,
            alarms: unsynced.and_then(driver::slow_disk).into_iter().collect(),
            sizes: report.sizes,
            hindered: Vec::new(),
            made_at,
        })));
        if let Some((message, halt_reason)) = report.ended {
            self.world.crash(node);
            self.on_halted(node, message, halt_reason);
        }
    }

    fn on_event(&mut self, node: NodeId, at_us: u64, kind: HostEventKind) {
        let Some(host) = self.hosts.get_mut(&node) else { return };
        let at = host.service.spec.clock.to_local(ClusterTime::from_micros(at_us));
        match kind {
            HostEventKind::Started => {}
            HostEventKind::Crashed => {
                let at_us = self.started.elapsed().as_micros() as u64;
                self.on_stopped(node, RunState::Crashed { at: RealTime::from_micros(at_us) });
            }
            HostEventKind::Planned(fault) => self.planned.push((at_us, fault)),
            HostEventKind::Halted(message, halt_reason) => self.on_halted(node, message, halt_reason),
            HostEventKind::Event(event) => host.service.forward_event(Observed::Event { node, at, event }),
            HostEventKind::Applied(index, command) => {
                let after = host.last_command.replace(index);
                host.service.forward_event(Observed::Applied { node, at, index, after, command });
            }
            HostEventKind::Answered(ticket, outcome) => {
                host.backups.remove(&ticket);
                if let Some(caller) = host.clients.remove(&ticket) {
                    caller.answer(outcome);
                }
            }
            HostEventKind::Frozen(ticket, state) => {
                if let Some(to) = host.backups.remove(&ticket) {
                    // Ignore send errors, because the caller may have stopped waiting for the
                    // backup.
                    let _ = to.try_send(*state);
                }
            }
            HostEventKind::Transferred(ticket, outcome) => {
                let _ = host.operators.remove(&ticket).map(|operator| operator.send(outcome));
            }
        }
    }

    /// Records that a node has halted on an error.
    fn on_halted(&mut self, node: NodeId, message: String, halt_reason: HaltReason) {
        // If the faults are generated from the seed, treat every halt as intentional. Those faults
        // halt nodes on purpose, and the simulator checks the halts itself.
        let is_planned = self.world.follows_plan();
        let is_intentional = is_planned
            || halt_reason.is_intentional()
            || self.hosts.get(&node).is_some_and(|host| host.is_halt_expected);
        if !is_intentional && self.worst_halt != Some(HaltReason::Violation) {
            self.worst_halt = Some(halt_reason);
        }
        self.on_stopped(node, RunState::Halted { reason: message.into(), cause: Some(halt_reason) });
    }

    /// Halts all nodes after a safety violation. The violation is attributed to `node`, which acted
    /// last.
    fn on_violation(&mut self, node: NodeId, evidence: &str) {
        let term = self.world.report(node).map_or(Term::ZERO, |report| report.status.hard_state.current_term);
        self.publish(node, Some(evidence));
        if let Some(host) = self.hosts.get(&node) {
            let kind = EventKind::Violated { evidence: evidence.to_owned() };
            let event = Event { term, cause: Cause::Tick, kind };
            host.service.forward_event(Observed::Event { node, at: self.clock.now(), event });
        }
        let message = format!("the simulation stopped on a safety violation: {evidence}");
        let is_alive = |host: &Host| matches!(host.service.run_state(), RunState::Starting | RunState::Running);
        let alive = self.hosts.iter().filter(|(_, host)| is_alive(host));
        for node in alive.map(|(node, _)| *node).collect::<Vec<_>>() {
            self.on_stopped(
                node,
                RunState::Halted { reason: message.as_str().into(), cause: Some(HaltReason::Violation) },
            );
        }
    }

    fn report_drops(&mut self) {
        for ((from, to, kind), count) in self.world.take_dropped() {
            *self.dropped.entry((from, to)).or_default() += count;
            if let Some(host) = self.hosts.get(&from) {
                host.service.emit(ClusterEventKind::Dropped { from, to, kind, count });
            }
        }
    }
}
