//! The state and event loop of one simulated run.
//!
//! Virtual time jumps from one event to the next. Events that are due at the same time run in the
//! order in which they were scheduled, so a run depends only on its plan. The safety checker
//! verifies every batch of outputs from a node, and the first violation ends the run.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::addresses::Addresses;
use super::coverage::{Coverage, Situation};
use super::dir_replacement::DirReplacement;
use super::driven::DriverState;
use super::former_leaders::FormerLeaders;
use super::handshakes::Handshakes;
use super::history::{HistorySink, HistoryWriter};
use super::host::Host;
use super::interventions::{InterventionCallback, Interventions};
use super::liveness::Healing;
use super::local_reads::LocalReads;
use super::message_faults::MessageFaults;
use super::nemesis::Heal;
use super::operations::Operations;
use super::plan::{RunPlan, Stream};
use super::stalls::{StallObserver, Stalls};
use super::trace::{LineSink, NodeTraces, ReportSink, TextSink, Trace};
use super::workload::{Response, Workload};
use crate::check::{CheckResult, Checker, Violation};
use crate::machine::Frozen;
use crate::machine::sessions::SessionRequest;
use crate::node::{Applier, NodeInput, NodeOutput};
use crate::raft::rng::Rng;
use crate::raft::{ChunkRequest, Configuration, Digest, Envelope, NodeId, SnapshotMeta, SnapshotRequest, SyncPoint};
use crate::storage::faults::{DiskStatus, Survival};
use crate::transport::faults::{DropReason, Fate, Faults, Rules};

/// A scheduled event of a run. `host` is an index into the list of hosts. An event with an
/// `incarnation` is ignored once that incarnation has ended.
pub(super) enum SimEvent {
    Tick {
        host: usize,
        incarnation: u64,
    },
    Deliver {
        envelope: Envelope,
        receiver_incarnation: u64,
    },
    Turn {
        host: usize,
        incarnation: u64,
    },
    Synced {
        host: usize,
        incarnation: u64,
        point: SyncPoint,
        result: DiskStatus,
        survives: Survival,
    },
    SnapshotDone {
        host: usize,
        incarnation: u64,
        request: SnapshotRequest,
        digest: Digest,
        frozen: Frozen,
        result: DiskStatus,
    },
    Restore {
        host: usize,
        incarnation: u64,
        meta: SnapshotMeta,
    },
    Chunk {
        host: usize,
        incarnation: u64,
        request: ChunkRequest,
    },
    Work {
        host: usize,
        incarnation: u64,
        machine: Box<Applier>,
    },
    Start {
        host: usize,
        incarnation: u64,
    },
    /// Restarts a node with the newest version.
    Upgrade {
        host: usize,
    },
    /// Injects a planned fault. `involved` is the host whose event triggered the fault, if any.
    Fault {
        fault_index: usize,
        involved: Option<usize>,
    },
    /// An operator sends a request to a leader that is cut off.
    RequestFromStranded {
        host: usize,
    },
    /// Injects a second fault after this host has noticed in-memory corruption.
    SecondFault {
        host: usize,
    },
    /// Every node dials its peers.
    Dial,
    Heal {
        heal: Heal,
        era: u64,
    },
    /// A client starts its next operation.
    Invoke {
        client: usize,
    },
    LocalRead,
    CpuStall,
    RequestArrives {
        operation: u64,
        host: usize,
    },
    /// A timed-out attempt of a session command finally reaches a node.
    LateCopy {
        host: usize,
        request: SessionRequest,
    },
    /// A response reaches its client.
    Respond {
        operation: u64,
        response: Response,
    },
    GiveUp {
        operation: u64,
    },
    /// Faults stop and healing begins.
    EndOfFaults,
    CheckProgress,
    /// Calls the stall observer with the nodes' reports.
    PollStalls,
    /// Starts an intervention, or reports the result of the last one.
    Intervention,
    /// Submits a background write that no client waits for.
    Write,
    /// Replaces a node's data directory with an older copy or an empty one.
    ReplaceDataDir,
}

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
pub struct World<'a> {
    pub(super) plan: RunPlan,
    pub(super) now_us: u64,
    queue: BinaryHeap<Reverse<(u64, u64, u32)>>,
    slots: Vec<Option<SimEvent>>,
    free: Vec<u32>,
    scheduled: u64,
    pub(super) hosts: Vec<Host>,
    pub(super) net: Faults,
    pub(super) timing: Rng,
    pub(super) checker: Checker,
    pub(super) coverage: Coverage,
    pub(super) trace: Trace<'a>,
    pub(super) node_traces: Option<NodeTraces<'a>>,
    pub(super) reports: Option<ReportSink<'a>>,
    pub(super) history: HistoryWriter<'a>,
    pub(super) workload: Workload,
    pub(super) local_reads: LocalReads,
    pub(super) former_leaders: FormerLeaders,
    pub(super) message_faults: MessageFaults,
    pub(super) healing: Healing,
    pub(super) operations: Operations,
    pub(super) dir_replacement: Option<DirReplacement>,
    pub(super) handshakes: Option<Handshakes>,
    /// Whether a script from the `disasters` module controls this run. The script then checks the
    /// results instead of the safety checker.
    pub(super) is_disaster: bool,
    pub(super) addresses: Option<Addresses>,
    /// The faults that are waiting for a protocol event, as indexes into the plan's fault list.
    pub(super) armed: Vec<usize>,
    pub(super) stalls: Stalls<'a>,
    pub(super) interventions: Interventions<'a>,
    /// The state kept for an external driver, if there is one.
    pub(super) driven: Option<DriverState>,
    /// A generation counter. Incrementing it keeps all active faults from ending at their scheduled
    /// time.
    pub(super) era: u64,
    pub(super) faults: u64,
    pub(super) leader_crashed: bool,
    outputs: Vec<NodeOutput>,
    events: u64,
    done: bool,
}

impl SimEvent {
    /// Returns the host and incarnation that the event is restricted to, if any.
    const fn incarnation(&self) -> Option<(usize, u64)> {
        if let Self::Tick { host, incarnation }
        | Self::Turn { host, incarnation }
        | Self::Synced { host, incarnation, .. }
        | Self::SnapshotDone { host, incarnation, .. }
        | Self::Restore { host, incarnation, .. }
        | Self::Chunk { host, incarnation, .. }
        | Self::Work { host, incarnation, .. }
        | Self::Start { host, incarnation } = self
        {
            return Some((*host, *incarnation));
        }
        None
    }
}

impl<'a> World<'a> {
    /// Creates a world that has not started. Each event is written to `sink` as a line of text.
    #[must_use]
    pub fn new(plan: RunPlan, sink: Option<TextSink<'a>>) -> Self {
        let configuration = Configuration::first(plan.nodes);
        let all: Vec<_> = (1..=plan.all_nodes()).map(NodeId).collect();
        let rules = Rules::new(all.iter().copied(), plan.base_delay_us);
        let hosts: Vec<_> = all.iter().map(|id| Host::new(*id, &plan)).collect();
        let checker = Checker::with_spares(configuration, all.len(), plan.beyond_model);
        let checker = checker.with_bounds(&plan.options).with_sessions(plan.session_limits);
        Self {
            now_us: 0,
            queue: BinaryHeap::new(),
            slots: Vec::new(),
            free: Vec::new(),
            scheduled: 0,
            hosts,
            net: Faults::new(plan.rng(Stream::Network).next_u64(), rules),
            timing: plan.rng(Stream::Timing),
            checker,
            coverage: Coverage::default(),
            trace: Trace::new(sink),
            node_traces: None,
            reports: None,
            history: HistoryWriter::default(),
            workload: Workload::new(&plan),
            local_reads: LocalReads::new(&plan),
            former_leaders: FormerLeaders::new(&plan),
            message_faults: MessageFaults::new(&plan),
            healing: Healing::new(&plan),
            operations: Operations::default(),
            dir_replacement: DirReplacement::new(&plan),
            handshakes: plan.replaces_dir.then(|| Handshakes::new(all.len())),
            is_disaster: false,
            addresses: Addresses::new(&plan),
            armed: Vec::new(),
            stalls: Stalls::default(),
            interventions: Interventions::default(),
            driven: None,
            era: 0,
            faults: 0,
            leader_crashed: false,
            outputs: Vec::new(),
            events: 0,
            done: false,
            plan,
        }
    }

    /// Writes the history of client operations to `sink`.
    #[must_use]
    pub fn with_history(mut self, sink: HistorySink<'a>) -> Self {
        self.history = HistoryWriter::new(sink);
        self
    }

    /// Writes the trace of every node to `sink`, with its messages if `messages` is set.
    #[must_use]
    pub fn with_node_traces(mut self, messages: bool, sink: LineSink<'a>) -> Self {
        self.node_traces = Some(NodeTraces::new(messages, sink));
        self
    }

    /// Passes a node's report to `sink` each time the node has processed a batch of inputs.
    #[must_use]
    pub fn with_reports(mut self, sink: ReportSink<'a>) -> Self {
        self.reports = Some(sink);
        self
    }

    /// Installs a callback that suggests remedies when writes stall.
    #[must_use]
    pub fn with_stall_observer(mut self, observer: StallObserver<'a>) -> Self {
        self.stalls = Stalls::with_observer(observer);
        self
    }

    /// Installs a callback that acts on the cluster at random times and receives the results.
    #[must_use]
    pub fn with_interventions(mut self, callback: InterventionCallback<'a>) -> Self {
        self.interventions = Interventions::new(callback, self.plan.seed);
        self
    }

    /// Runs to the end, or to the first violation.
    #[must_use]
    pub fn run(mut self) -> RunReport {
        let verdict = self.run_events();
        self.flush_traces();
        self.history.close(self.now_us);
        self.count_session_events();
        let fingerprint = self.trace.fingerprint();
        let verdict = verdict.and_then(|()| self.run_disaster());
        let violation = verdict.err().map(|violation| (*violation, self.now_us));
        if let Some((violation, _)) = &violation {
            self.trace.line(self.now_us, || violation.to_string());
        }
        RunReport {
            seed: self.plan.seed,
            violation,
            events: self.events,
            faults: self.faults,
            virtual_us: self.now_us,
            answered: self.workload.answered(),
            fingerprint,
            coverage: self.coverage,
        }
    }

    fn run_events(&mut self) -> CheckResult {
        self.schedule_plan();
        while let Some(Reverse((at_us, number, slot))) = self.queue.pop() {
            self.run_event(at_us, number, slot)?;
            if self.done {
                break;
            }
        }
        Ok(())
    }

    /// Schedules the initial events: node starts, client operations, faults and periodic tasks.
    pub(super) fn schedule_plan(&mut self) {
        self.coverage.hit_if(Situation::SingleNodeCluster, self.plan.nodes == 1);
        self.coverage.hit_if(Situation::EvenCluster, self.plan.nodes.is_multiple_of(2));
        self.coverage.hit_if(Situation::BeyondModel, self.plan.beyond_model);
        for host in 0..self.hosts.len() {
            let wait_us = self.timing.below(20_000);
            self.schedule(wait_us, SimEvent::Start { host, incarnation: 0 });
        }
        for client in 0..self.plan.clients as usize {
            let wait_us = self.timing.below(300_000);
            self.schedule(wait_us, SimEvent::Invoke { client });
        }
        for fault_index in 0..self.plan.faults.len() {
            let at_us = self.plan.faults[fault_index].at_us;
            self.schedule(at_us, SimEvent::Fault { fault_index, involved: None });
        }
        self.schedule_upgrades();
        self.schedule_local_read();
        self.schedule_cpu_stall();
        self.schedule_stall_poll();
        self.schedule_interventions();
        self.schedule_dir_replacement();
        self.schedule_dialing();
        let mut rules = self.net.rules().clone();
        self.plan.baseline.apply_loss(&mut rules, &self.pairs(|_, _| true));
        self.net.set_rules(rules);
        self.schedule(self.plan.faults_us, SimEvent::EndOfFaults);
    }

    /// Runs the event in `slot`, if the slot is still occupied.
    fn run_event(&mut self, at_us: u64, number: u64, slot: u32) -> CheckResult {
        let Some(event) = self.slots[slot as usize].take() else { return Ok(()) };
        self.free.push(slot);
        self.now_us = at_us;
        self.events += 1;
        self.trace.add_to_fingerprint([at_us, number]);
        self.handle(event)?;
        self.flush_traces();
        Ok(())
    }

    /// Returns the time at which the next event is due.
    pub(super) fn next_us(&self) -> Option<u64> {
        self.queue.peek().map(|Reverse((at_us, ..))| *at_us)
    }

    /// Runs all events that are due by `now_us`, and advances the virtual time to it.
    pub(super) fn run_until(&mut self, now_us: u64) -> CheckResult {
        while !self.done && self.next_us().is_some_and(|at_us| at_us <= now_us) {
            let Some(Reverse((at_us, number, slot))) = self.queue.pop() else { break };
            self.run_event(at_us, number, slot)?;
        }
        self.now_us = now_us.max(self.now_us);
        Ok(())
    }

    fn flush_traces(&mut self) {
        if let Some(traces) = &mut self.node_traces {
            traces.flush();
        }
    }

    /// Returns whether the run has finished without a violation.
    pub(super) const fn is_over(&self) -> bool {
        self.done
    }

    /// Ends the run without a violation.
    pub(super) fn finish(&mut self) {
        self.done = true;
    }

    /// Returns the time by which all messages in flight, slow state machine work and failing
    /// snapshot writes will have completed.
    pub(super) fn last_disruption_us(&self) -> u64 {
        let is_disruptive = |slot: u32| match &self.slots[slot as usize] {
            Some(SimEvent::SnapshotDone { result, .. }) => *result != DiskStatus::Done,
            event => matches!(event, Some(SimEvent::Deliver { .. } | SimEvent::Work { .. })),
        };
        self.queue
            .iter()
            .filter(|Reverse((.., slot))| is_disruptive(*slot))
            .map(|Reverse((at_us, ..))| *at_us)
            .max()
            .unwrap_or(0)
    }

    /// Schedules an event to run after `wait_us`.
    pub(super) fn schedule(&mut self, wait_us: u64, event: SimEvent) {
        let slot = if let Some(slot) = self.free.pop() {
            self.slots[slot as usize] = Some(event);
            slot
        } else {
            self.slots.push(Some(event));
            self.slots.len() as u32 - 1
        };
        self.scheduled += 1;
        self.queue.push(Reverse((self.now_us + wait_us, self.scheduled, slot)));
    }

    fn handle(&mut self, event: SimEvent) -> CheckResult {
        if event.incarnation().is_some_and(|(host, incarnation)| self.hosts[host].incarnation != incarnation) {
            return Ok(());
        }
        match event {
            SimEvent::Tick { host, incarnation } => {
                let wait_us = self.hosts[host].clock.tick_us();
                self.schedule(wait_us, SimEvent::Tick { host, incarnation });
                self.send_input(host, NodeInput::Tick)
            }
            SimEvent::Deliver { envelope, receiver_incarnation } => self.deliver(envelope, receiver_incarnation),
            SimEvent::Turn { host, .. } => self.run_batched_turn(host),
            SimEvent::Synced { host, point, result, survives, .. } => self.finish_sync(host, point, result, survives),
            SimEvent::SnapshotDone { host, request, digest, frozen, result, .. } => {
                self.snapshot_done(host, request, digest, frozen, result)
            }
            SimEvent::Restore { host, meta, .. } => self.restore(host, meta),
            SimEvent::Chunk { host, request, .. } => self.read_snapshot_chunk(host, request),
            SimEvent::Work { host, machine, .. } => self.finish_work(host, machine),
            SimEvent::Start { host, .. } => self.start_node(host),
            SimEvent::Upgrade { host } => self.upgrade(host),
            SimEvent::Fault { fault_index, involved } => self.inject(fault_index, involved),
            SimEvent::RequestFromStranded { host } => self.request_from_stranded_leader(host),
            SimEvent::SecondFault { host } => self.second_fault(host),
            SimEvent::Dial => {
                self.dial_all();
                Ok(())
            }
            SimEvent::Heal { heal, era } if era == self.era => self.heal(heal),
            SimEvent::Invoke { client } => {
                self.invoke(client);
                Ok(())
            }
            SimEvent::LocalRead => self.local_read(),
            SimEvent::CpuStall => {
                self.stall_cpu();
                Ok(())
            }
            SimEvent::RequestArrives { operation, host } => self.arrive(operation, host),
            SimEvent::LateCopy { host, request } => self.late_copy(host, request),
            SimEvent::Respond { operation, response } => self.on_response(operation, response),
            SimEvent::GiveUp { operation } => self.give_up(operation),
            SimEvent::EndOfFaults if self.stalls.is_recovering() || self.interventions.is_in_progress() => {
                self.schedule(1_000_000, SimEvent::EndOfFaults);
                Ok(())
            }
            SimEvent::EndOfFaults if self.is_observed() => {
                self.finish();
                Ok(())
            }
            SimEvent::EndOfFaults => self.begin_healing(),
            SimEvent::PollStalls => self.poll_stalls(),
            SimEvent::Intervention => self.step_intervention(),
            SimEvent::Write => self.submit_background_write(),
            SimEvent::ReplaceDataDir => self.replace_data_dir(),
            SimEvent::CheckProgress => self.check_progress(),
            SimEvent::Heal { .. } => Ok(()),
        }
    }

    fn deliver(&mut self, envelope: Envelope, receiver_incarnation: u64) -> CheckResult {
        let sender = envelope.from.0 as usize - 1;
        let host = envelope.to.0 as usize - 1;
        if !self.hosts[host].is_up() || !self.is_admitted(sender, host) {
            return Ok(());
        }
        self.coverage.hit_if(Situation::MessageToNewIncarnation, self.hosts[host].incarnation != receiver_incarnation);
        self.record_peer_settings(sender, host);
        self.count_arrival(host, &envelope.message);
        self.record_received(&envelope);
        self.send_input(host, NodeInput::Receive(envelope))
    }

    /// Returns whether a stall observer or an intervention callback is installed. Such callbacks
    /// see only the nodes' reports, and must explain or predict the run from those.
    pub(super) const fn is_observed(&self) -> bool {
        self.stalls.has_observer() || self.interventions.are_enabled()
    }

    /// Hands a message to the network.
    pub(super) fn send(&mut self, mut envelope: Envelope) {
        let from = envelope.from;
        let to = envelope.to;
        let kind = envelope.message.kind();
        self.trace.add_to_fingerprint([from.0 << 32 | to.0, envelope.number, kind as u64]);
        if !self.translate(&mut envelope) || !self.try_connect(from, to) {
            return;
        }
        self.message_faults.save_for_replay(&envelope);
        let fate = self.net.decide(from, to, kind, self.now_us);
        match self.net.queue(from, to, envelope.message.cost_bytes(), self.now_us, fate) {
            Fate::Drop { reason } => {
                self.record_sent(&envelope, None);
                self.record_dropped(from, to, kind);
                match reason {
                    DropReason::Cut => {}
                    DropReason::CutKind => self.coverage.hit(Situation::KindCut),
                    DropReason::Loss => self.coverage.hit(Situation::MessageLost),
                    DropReason::Damage => self.record_damaged(to),
                }
                self.trace.line(self.now_us, || format!("{from} ⇥ {to} {}", envelope.message));
            }
            Fate::Deliver { due_us, again_us } => {
                self.trace.line(self.now_us, || &envelope);
                if self.try_hold(&envelope) {
                    return;
                }
                let due_us = self.apply_message_faults(&mut envelope, due_us);
                self.record_sent(&envelope, Some(due_us));
                let receiver_incarnation = self.hosts[to.0 as usize - 1].incarnation;
                if let Some(again_us) = again_us {
                    self.coverage.hit(Situation::MessageDuplicated);
                    let envelope = envelope.clone();
                    self.schedule(
                        again_us.saturating_sub(self.now_us),
                        SimEvent::Deliver { envelope, receiver_incarnation },
                    );
                }
                self.schedule(due_us.saturating_sub(self.now_us), SimEvent::Deliver { envelope, receiver_incarnation });
            }
        }
    }

    /// Returns an empty buffer for a node's outputs, reusing an earlier allocation.
    pub(super) fn take_outputs(&mut self) -> Vec<NodeOutput> {
        std::mem::take(&mut self.outputs)
    }

    pub(super) fn keep_outputs(&mut self, mut outputs: Vec<NodeOutput>) {
        outputs.clear();
        self.outputs = outputs;
    }

    /// Returns the id of a host's node.
    pub(super) fn id(host: usize) -> NodeId {
        NodeId(host as u64 + 1)
    }

    /// Returns the host of the running leader with the highest term.
    pub(super) fn leader(&self) -> Option<usize> {
        let leading = self.hosts.iter().enumerate().filter_map(|(index, host)| Some((host.leader_term()?, index)));
        leading.max().map(|(_, index)| index)
    }
}
