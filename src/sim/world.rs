//! The event loop of a simulated run, which connects the hosts, network, clients and faults.
//!
//! The world passes each event to the part that handles it, and passes each output of a node to the
//! parts that it affects. Every batch of outputs is checked, and the first violation ends the run.

use super::clients::{Clients, HistorySink, LocalReads, Response};
use super::context::Context;
use super::coverage::{Coverage, Situation};
use super::driven::{Driver, HostEventKind};
use super::events::{Action, HostTask, SimEvent};
use super::faults::{DirReplacement, DiskFault, Nemesis, request_from_stranded_leader, schedule_cpu_stall};
use super::healing::Healing;
use super::host::{Hosts, PlannedCrash, host_index, node_id};
use super::network::Network;
use super::plan::{RunPlan, SECOND};
use super::trace::{LineSink, TextSink};
use crate::node::driver::HaltReason;
use crate::node::{Node, NodeInput, NodeOutput};
use crate::raft::{Envelope, EventKind, Role, TransferError};
use crate::safety::{CheckResult, Violation};

#[cfg(test)]
use super::observers::{InterventionCallback, Observer, StallObserver};

/// The result and statistics of a finished run.
#[derive(Clone, Debug)]
pub struct RunReport {
    /// The seed that the run's plan was drawn from.
    pub seed: u64,
    /// The violation, if any, and the virtual time in microseconds at which it was found.
    pub violation: Option<(Violation, u64)>,
    /// The number of events that ran.
    pub events: u64,
    /// The number of injected faults.
    pub faults: u64,
    /// The elapsed virtual time, in microseconds.
    pub virtual_us: u64,
    /// The number of client operations that ended.
    pub answered: u64,
    /// A hash of all events. Identical runs have the same fingerprint.
    pub fingerprint: u64,
    /// How often each situation occurred.
    pub coverage: Coverage,
}

/// A simulated cluster with its clients, faults and safety checker.
pub(crate) struct World<'a> {
    pub(super) ctx: Context<'a>,
    pub(super) hosts: Hosts,
    pub(super) network: Network,
    /// The requests and events of an external driver, if there is one.
    pub(super) driver: Option<Driver>,
    clients: Clients<'a>,
    local_reads: LocalReads,
    nemesis: Nemesis,
    dir_replacement: Option<DirReplacement>,
    healing: Healing,
    #[cfg(test)]
    observer: Option<Observer<'a>>,
    /// An empty buffer for a node's outputs, kept in order to reuse its allocation.
    output_buffer: Vec<NodeOutput>,
    event_count: u64,
}

impl<'a> World<'a> {
    /// Creates a world that has not started. Each event is written to `sink` as a line of text.
    pub(crate) fn new(plan: RunPlan, sink: Option<TextSink<'a>>) -> Self {
        let dir_replacement = DirReplacement::new(&plan);
        let mut network = Network::new(&plan);
        if let Some(replacement) = &dir_replacement {
            network.enable_handshakes(Some(replacement.refusal_situation()));
        }
        Self {
            hosts: Hosts::new(&plan),
            network,
            driver: None,
            clients: Clients::new(&plan),
            local_reads: LocalReads::new(&plan),
            nemesis: Nemesis::default(),
            dir_replacement,
            healing: Healing::new(&plan),
            #[cfg(test)]
            observer: None,
            output_buffer: Vec::new(),
            event_count: 0,
            ctx: Context::new(plan, sink),
        }
    }

    /// Writes the history of client operations to `sink`.
    pub(crate) fn with_history(mut self, sink: HistorySink<'a>) -> Self {
        self.clients.enable_history(sink);
        self
    }

    /// Writes the trace of every node to `sink`. If `messages` is set, the traces include Raft
    /// messages.
    pub(crate) fn with_node_traces(mut self, messages: bool, sink: LineSink<'a>) -> Self {
        self.ctx.trace.enable_node_traces(messages, sink);
        self
    }

    /// Lets the nodes' traces continue after deliberate damage.
    #[cfg(test)]
    pub(crate) fn with_traces_of_damage(mut self) -> Self {
        self.ctx.trace.show_damage();
        self
    }

    /// Passes a node's report to `sink` each time the node has processed a batch of inputs.
    #[cfg(test)]
    pub(crate) fn with_reports(mut self, sink: super::trace::ReportSink<'a>) -> Self {
        self.ctx.trace.enable_reports(sink);
        self
    }

    /// Installs a callback that suggests remedies when writes stall.
    #[must_use]
    #[cfg(test)]
    pub(crate) fn with_stall_observer(mut self, observer: StallObserver<'a>) -> Self {
        self.observer = Some(Observer::for_stalls(observer));
        self
    }

    /// Installs a callback that acts on the cluster at random times and receives the results.
    #[must_use]
    #[cfg(test)]
    pub(crate) fn with_interventions(mut self, callback: InterventionCallback<'a>) -> Self {
        self.observer = Some(Observer::for_interventions(callback, self.ctx.plan.seed));
        self
    }

    /// Runs to the end, or to the first violation.
    pub(crate) fn run(mut self) -> RunReport {
        self.schedule_plan();
        let verdict = self.run_events(u64::MAX);
        let mut ctx = self.ctx;
        ctx.trace.flush_node_traces();
        self.clients.finish(&mut ctx);
        let fingerprint = ctx.trace.fingerprint();
        let verdict = verdict.and_then(|()| super::disasters::run(&mut ctx));
        let violation = verdict.err().map(|violation| (*violation, ctx.now_us()));
        if let Some((violation, _)) = &violation {
            ctx.log(|| violation.to_string());
        }
        RunReport {
            seed: ctx.plan.seed,
            violation,
            events: self.event_count,
            faults: self.nemesis.injected(),
            virtual_us: ctx.now_us(),
            answered: self.clients.answered(),
            fingerprint,
            coverage: ctx.coverage,
        }
    }

    /// Schedules the initial events: node starts, client operations, faults and periodic tasks.
    pub(super) fn schedule_plan(&mut self) {
        let Self { ctx, hosts, network, .. } = self;
        ctx.coverage.hit_if(Situation::SingleNodeCluster, ctx.plan.nodes == 1);
        ctx.coverage.hit_if(Situation::EvenCluster, ctx.plan.nodes.is_multiple_of(2));
        ctx.coverage.hit_if(Situation::BeyondModel, ctx.plan.beyond_model);
        for host in hosts.iter() {
            let wait_us = ctx.timing.below(20_000);
            host.start_later(ctx, wait_us);
        }
        for client in 0..ctx.plan.clients as usize {
            let wait_us = ctx.timing.below(300_000);
            ctx.schedule(wait_us, SimEvent::Invoke { client });
        }
        for fault_index in 0..ctx.plan.faults.len() {
            let at_us = ctx.plan.faults[fault_index].at_us;
            ctx.schedule(at_us, SimEvent::Fault { fault_index, involved: None });
        }
        self.local_reads.schedule_next(ctx);
        schedule_cpu_stall(ctx);
        #[cfg(test)]
        if let Some(observer) = &mut self.observer {
            observer.start(ctx);
        }
        if let Some(replacement) = &mut self.dir_replacement {
            replacement.schedule(ctx);
        }
        network.schedule_dialing(ctx);
        network.heal_all();
        ctx.schedule(ctx.plan.faults_us, SimEvent::EndOfFaults);
    }

    /// Runs all events that are due by `now_us`, and advances the virtual time to it.
    pub(super) fn run_until(&mut self, now_us: u64) -> CheckResult {
        self.run_events(now_us)?;
        self.ctx.queue.advance_to(now_us);
        Ok(())
    }

    fn run_events(&mut self, deadline_us: u64) -> CheckResult {
        while !self.ctx.is_over()
            && let Some((sequence, event)) = self.ctx.queue.pop(deadline_us)
        {
            self.event_count += 1;
            self.ctx.trace.add_to_fingerprint([self.ctx.now_us(), sequence]);
            self.handle(event)?;
            self.ctx.trace.flush_node_traces();
        }
        Ok(())
    }

    fn handle(&mut self, event: SimEvent) -> CheckResult {
        let Self { ctx, hosts, network, clients, nemesis, healing, .. } = self;
        let mut actions = Vec::new();
        match event {
            SimEvent::Host { host, incarnation, task } => {
                if hosts[host].incarnation() == incarnation {
                    self.run_host_task(host, task)?;
                }
            }
            SimEvent::Deliver { envelope, receiver_incarnation } => self.deliver(envelope, receiver_incarnation)?,
            SimEvent::Dial => network.dial_all(ctx, hosts),

            SimEvent::Invoke { client } => clients.invoke(ctx, client),
            SimEvent::RequestArrives { operation, host } => {
                actions.extend(clients.deliver_request(ctx, hosts, operation, host));
            }
            SimEvent::LateCopy { host, request } => {
                ctx.coverage.hit_if(Situation::LateCopy, hosts[host].leader_term().is_some());
                actions.push(hosts[host].request(|ticket| NodeInput::InSession { ticket, request }));
            }
            SimEvent::Respond { operation, response } => clients.on_response(ctx, hosts, operation, response)?,
            SimEvent::ClientTimeout { operation } => clients.on_response(ctx, hosts, operation, Response::Timeout)?,
            SimEvent::LocalRead => actions.extend(self.local_reads.read(ctx, hosts, clients)?),

            SimEvent::Fault { fault_index, involved } => {
                if let Some(fault) = nemesis.activate(ctx, fault_index, involved) {
                    actions = nemesis.inject(ctx, hosts, network, fault, involved);
                    self.report_planned(0, || HostEventKind::Planned(fault.to_string()));
                }
            }
            SimEvent::Heal { heal, generation } => actions.extend(nemesis.heal(ctx, hosts, network, heal, generation)),
            SimEvent::CpuStall => nemesis.stall_cpu(ctx, hosts),
            SimEvent::RequestFromStranded { host } => {
                actions.extend(request_from_stranded_leader(ctx, hosts, network, host));
            }
            SimEvent::ReplaceDataDir => self.replace_data_dir()?,

            SimEvent::EndOfFaults if ctx.observer.suspends_faults => ctx.schedule(SECOND, SimEvent::EndOfFaults),
            SimEvent::EndOfFaults if ctx.observer.is_installed => ctx.finish(),
            SimEvent::EndOfFaults => {
                nemesis.stop();
                actions = healing.begin(ctx, hosts, network);
            }
            SimEvent::CheckProgress => actions = healing.check_progress(ctx, hosts, network, clients)?,
            SimEvent::SecondFault { host } => actions.extend(healing.second_fault(ctx, hosts, host)),
            #[cfg(test)]
            SimEvent::Observer(event) => {
                if let Some(observer) = &mut self.observer {
                    actions = observer.handle(ctx, hosts, network, clients, nemesis, event)?;
                }
            }
        }
        self.perform_all(actions)
    }

    fn run_host_task(&mut self, index: usize, task: HostTask) -> CheckResult {
        let ctx = &mut self.ctx;
        let host = &mut self.hosts[index];
        match task {
            HostTask::Start => self.start_node(index),
            HostTask::Tick => {
                host.schedule_tick(ctx);
                let handover = self.hosts.report_peers(ctx, index);
                self.perform_all(handover)?;
                self.send_input(index, NodeInput::Tick)
            }
            HostTask::ProcessInputs => self.process_queued_inputs(index),
            HostTask::Synced { point, result, survives } => {
                let actions = host.finish_sync(ctx, point, result, survives)?;
                self.perform_all(actions)
            }
            HostTask::SnapshotWritten { request, digest, frozen, result } => {
                let action = host.finish_snapshot(ctx, request, digest, frozen, result)?;
                self.perform_all(action)
            }
            HostTask::Restore(meta) => {
                let action = host.begin_restore(ctx, meta)?;
                self.perform_all(action)?;
                self.hosts[index].end_restore();
                Ok(())
            }
            HostTask::ReadChunk(request) => {
                let action = host.read_snapshot_chunk(ctx, request);
                self.perform_all(action)
            }
            HostTask::Work(mut machine) => {
                let mut is_first = true;
                machine.work(&mut || std::mem::take(&mut is_first) || ctx.timing.chance(2, 3));
                self.send_input(index, NodeInput::Worked(machine))
            }
        }
    }

    fn perform_all(&mut self, actions: impl IntoIterator<Item = Action>) -> CheckResult {
        actions.into_iter().try_for_each(|action| self.perform(action))
    }

    fn perform(&mut self, action: Action) -> CheckResult {
        let Self { ctx, hosts, .. } = self;
        match action {
            Action::Input { host, input } => self.send_input(host, input)?,
            Action::Crash { host, power, down_us } => self.crash(host, power, down_us)?,
            Action::Halt { host, reason, cause } => self.halt(host, reason, cause)?,
            #[cfg(test)]
            Action::Start { host } => self.start_node(host)?,
            Action::StartLater { host, wait_us } => hosts[host].start_later(ctx, wait_us),
            Action::Pause { host, for_us } => self.nemesis.pause(ctx, hosts, host, for_us),
            Action::Resume { host } => self.resume(host)?,
            Action::StartWriting { host } => hosts[host].start_writing(ctx)?,
            Action::BreakDisk { host, fault } => hosts[host].break_disk(ctx, fault),
            Action::HealDisk { host } => hosts[host].heal_disk(ctx)?,
            Action::DamageDisk { host, damage } => hosts[host].damage_disk(ctx, damage),
            Action::RollBackDisk { host, copy } => hosts[host].roll_back_disk(ctx, copy),
            Action::Probe => self.healing.send_probe(ctx, hosts, &mut self.clients),
            Action::Announce { host, description } => self.report_planned(host, || HostEventKind::Planned(description)),
            Action::Schedule { wait_us, event } => ctx.schedule(wait_us, event),
        }
        Ok(())
    }
}

// Passing inputs to nodes and routing their outputs.
impl World<'_> {
    fn deliver(&mut self, envelope: Envelope, receiver_incarnation: u64) -> CheckResult {
        if !self.network.admit(&mut self.ctx, &self.hosts, &envelope) {
            return Ok(());
        }
        self.hosts.record_arrival(&mut self.ctx, &envelope, receiver_incarnation);
        self.send_input(host_index(envelope.to), NodeInput::Receive(envelope))
    }

    /// Passes an input to a node. The input is queued if the node is paused or the plan batches
    /// inputs, and is processed immediately otherwise.
    pub(super) fn send_input(&mut self, host: usize, input: NodeInput) -> CheckResult {
        if self.hosts[host].is_up() && !self.hosts[host].is_paused() && self.ctx.plan.batch_us == 0 {
            return self.turn(host, std::iter::once(input));
        }
        self.hosts[host].queue_input(&mut self.ctx, input);
        Ok(())
    }

    fn process_queued_inputs(&mut self, host: usize) -> CheckResult {
        let Some(inputs) = self.hosts[host].take_queued_inputs(&mut self.ctx) else { return Ok(()) };
        self.turn(host, inputs)
    }

    /// Runs a node on one batch of inputs, checks its outputs and then executes them.
    fn turn(&mut self, host: usize, inputs: impl IntoIterator<Item = NodeInput>) -> CheckResult {
        if let Some(driver) = &mut self.driver {
            driver.set_last_host(host);
        }
        let mut outputs = std::mem::take(&mut self.output_buffer);
        self.hosts[host].run_node(&mut self.ctx, self.network.is_excluded(host), inputs, &mut outputs)?;
        self.check_turn(host, &outputs)
            .inspect_err(|_| self.clients.record_last_answers(&self.ctx, &self.hosts[host], &outputs))?;
        if !outputs.is_empty() {
            self.execute_all(host, &mut outputs)?;
            self.stop_if_removed(host)?;
        }
        self.output_buffer = outputs;
        self.hosts[host].start_writing(&mut self.ctx)
    }

    fn check_turn(&mut self, host: usize, outputs: &[NodeOutput]) -> CheckResult {
        let Self { ctx, hosts, network, .. } = self;
        let led_before = hosts[host].role() == Some(Role::Leader);
        let status = hosts[host].refresh_status(outputs);
        if let Some(status) = &status
            && !outputs.is_empty()
            && hosts[host].is_modeled(ctx)
        {
            hosts.check_outputs(ctx, network.rules(), host, led_before, status, outputs)?;
        }
        for output in outputs {
            let NodeOutput::Event(event) = output else { continue };
            self.healing.check_event(ctx, hosts, host, &event.kind)?;
            self.nemesis.fire_trigger(ctx, host, &event.kind);
            if matches!(event.kind, EventKind::BecameCandidate | EventKind::BecameLeader) {
                network.message_faults().replay_earlier_terms(ctx, node_id(host), hosts[host].term());
            }
        }
        hosts[host].check_invariants(ctx, network.is_excluded(host), status.as_ref(), outputs)
    }

    /// Executes a node's outputs in order, stopping early if a planned crash occurs.
    fn execute_all(&mut self, host: usize, outputs: &mut Vec<NodeOutput>) -> CheckResult {
        for (position, output) in outputs.drain(..).enumerate() {
            if let Some(PlannedCrash { power, down_us, .. }) = self.hosts[host].count_down_to_crash() {
                self.ctx.coverage.hit_if(Situation::CrashBetweenOutputs, position > 0);
                self.crash(host, power, (!self.is_driven()).then_some(down_us))?;
                if self.is_driven() {
                    self.notify_driver(host, HostEventKind::Crashed);
                }
                break;
            }
            self.execute(host, output)?;
        }
        Ok(())
    }

    fn execute(&mut self, host: usize, output: NodeOutput) -> CheckResult {
        let Self { ctx, hosts, .. } = self;
        let output = match &mut self.driver {
            Some(driver) => driver.route_output(ctx, host, output)?,
            None => Some(output),
        };
        let Some(output) = output else { return Ok(()) };
        #[cfg(test)]
        if let Some(observer) = &mut self.observer {
            observer.on_output(host, &output);
        }
        match output {
            NodeOutput::Send(envelope) => self.network.send(ctx, hosts, envelope),
            NodeOutput::Answer(ticket, outcome) => {
                self.healing.check_answer(ctx, hosts, host, ticket, &outcome)?;
                if let Some(operation) = hosts[host].finish_request(ctx, ticket, &outcome) {
                    self.clients.respond(ctx, operation, Response::Outcome(outcome));
                }
            }
            NodeOutput::Transferred(_, outcome) => {
                ctx.coverage.hit(match outcome {
                    Ok(_) => Situation::TransferDone,
                    Err(TransferError::TookTooLong(_)) => Situation::TransferFailed,
                    Err(_) => Situation::TransferRefused,
                });
                self.healing.record_transfer(outcome);
            }
            output => hosts[host].execute(ctx, output),
        }
        Ok(())
    }
}

// Starting and stopping nodes.
impl World<'_> {
    /// Starts a node, whose disk may still be stalled.
    fn start_node(&mut self, host: usize) -> CheckResult {
        self.boot(host)?;
        if self.healing.keeps_disk_stalled(host) {
            self.hosts[host].break_disk(&self.ctx, DiskFault::Stall);
        }
        Ok(())
    }

    /// Starts a node from the contents of its disk.
    pub(super) fn boot(&mut self, host: usize) -> CheckResult {
        let Self { ctx, hosts, network, .. } = self;
        if hosts[host].is_permanently_down() || hosts[host].is_up() {
            return Ok(());
        }
        if let Some(replacement) = &mut self.dir_replacement {
            replacement.maybe_copy(hosts, network, host);
        }
        network.record_store_start(host);
        let Some((storage, recovered)) = hosts[host].open_disk(ctx)? else {
            let reason = "its store has lost the vote of its node, so it cannot run again";
            self.notify_driver(host, HostEventKind::Halted(reason.to_owned(), HaltReason::Corrupt));
            return Ok(());
        };
        hosts[host].boot(ctx, storage, recovered, network.has_met_peers(host))?;
        if !hosts[host].is_up() {
            return Ok(());
        }
        network.on_node_started(ctx, host);
        self.notify_driver(host, HostEventKind::Started);
        // Run the node once without inputs, so that it reports what it found on disk.
        self.turn(host, std::iter::empty())
    }

    /// Crashes a node, and restarts it after `down_us` if that is set. If `power` is set, the host
    /// loses power and unsynced writes may be lost.
    pub(super) fn crash(&mut self, host: usize, power: bool, down_us: Option<u64>) -> CheckResult {
        let Some(unanswered) = self.hosts.crash(&mut self.ctx, host, power)? else { return Ok(()) };
        if let Some(driver) = &mut self.driver {
            driver.drop_pending_requests(host);
        }
        for operation in unanswered {
            self.clients.respond(&mut self.ctx, operation, Response::Disconnected);
        }
        if let Some(down_us) = down_us {
            self.hosts[host].start_later(&mut self.ctx, down_us);
        }
        self.report_planned(host, || HostEventKind::Crashed);
        Ok(())
    }

    /// Stops a node after a disk failure. In a seeded run, the disk is then healed and the node
    /// restarts later.
    fn halt(&mut self, host: usize, reason: &str, cause: HaltReason) -> CheckResult {
        self.hosts[host].trace_halt(&mut self.ctx, reason);
        if self.is_driven() {
            // The external driver decides when to heal the disk and restart the node.
            self.notify_driver(host, HostEventKind::Halted(reason.to_owned(), cause));
            return self.crash(host, true, None);
        }
        let down_us = 100_000 + self.ctx.timing.below(900_000);
        self.crash(host, true, if self.ctx.observer.suspends_restarts { None } else { Some(down_us) })?;
        self.hosts[host].set_disk_rules(self.ctx.plan.disk.clone());
        Ok(())
    }

    /// Stops a node that has learned of its removal, as a real node would. Sometimes restarts it,
    /// as a process supervisor would.
    fn stop_if_removed(&mut self, host: usize) -> CheckResult {
        let is_removed = |node: &Node| matches!(node.halt_reason(), Some((_, HaltReason::Removed)));
        if self.is_driven() || self.ctx.observer.is_installed || !self.hosts[host].node().is_some_and(is_removed) {
            return Ok(());
        }
        let restarts = !self.ctx.is_healing() && self.ctx.timing.chance(1, 4);
        self.ctx.coverage.hit_if(Situation::RemovedNodeEnded, !restarts);
        if !restarts {
            self.hosts[host].retire();
        }
        self.crash(host, false, restarts.then_some(300_000))
    }

    pub(super) fn resume(&mut self, host: usize) -> CheckResult {
        let was_paused = self.hosts[host].is_paused();
        self.hosts[host].set_paused(false);
        self.ctx
            .coverage
            .hit_if(Situation::ResumedWithBacklog, was_paused && self.hosts[host].role() != Some(Role::Leader));
        self.process_queued_inputs(host)
    }

    fn replace_data_dir(&mut self) -> CheckResult {
        let Self { ctx, hosts, network, dir_replacement: Some(replacement), .. } = self else { return Ok(()) };
        let Some(crash) = replacement.crash_victim(ctx, hosts, network) else { return Ok(()) };
        self.perform(crash)?;
        if let Some(replacement) = self.dir_replacement.take() {
            replacement.replace(&mut self.ctx, &mut self.hosts, &mut self.network);
        }
        Ok(())
    }

    /// Returns whether the external driver is the only source of requests and faults.
    fn is_driven(&self) -> bool {
        self.driver.as_ref().is_some_and(|driver| !driver.follows_plan())
    }

    /// Reports an event to the external driver, but only if the run follows a seeded plan.
    fn report_planned(&mut self, host: usize, event: impl FnOnce() -> HostEventKind) {
        if self.driver.as_ref().is_some_and(Driver::follows_plan) {
            self.notify_driver(host, event());
        }
    }

    pub(super) fn notify_driver(&mut self, host: usize, kind: HostEventKind) {
        if let Some(driver) = &mut self.driver {
            driver.notify(&self.ctx, host, kind);
        }
    }
}
