//! One run: virtual time, the queue of future events, and everything they act on.
//!
//! Time jumps from one event to the next. Events that are due at the same time happen in the order in which they were
//! scheduled, so a run is a function of its plan.
//!
//! Kept true: after every event the judge has checked the node that stepped; the first violation ends the run.
//! Not here: what nodes, clients, faults and healing do (`host/`, `workload.rs`, `nemesis.rs`, `liveness.rs`).

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::addresses::Addresses;
use super::copies::Copies;
use super::coverage::{Coverage, Situation};
use super::driven::Driven;
use super::former_leaders::FormerLeaders;
use super::handshakes::Handshakes;
use super::history::{HistorySink, HistoryWriter};
use super::host::Host;
use super::interventions::{Intervene, Interventions};
use super::liveness::Healing;
use super::local_reads::LocalReads;
use super::meddling::Meddling;
use super::nemesis::Heal;
use super::operations::Operations;
use super::plan::{RunPlan, Stream};
use super::stalls::{Onlooker, Stalls};
use super::trace::{LineSink, NodeTraces, ReportSink, TextSink, Trace};
use super::workload::{Response, Workload};
use crate::check::{CheckResult, Judge, Violation};
use crate::machine::Frozen;
use crate::machine::sessions::SessionRequest;
use crate::node::{Applier, NodeInput, NodeOutput};
use crate::raft::rng::Rng;
use crate::raft::{ChunkRequest, Configuration, Digest, Envelope, NodeId, SnapshotMeta, SnapshotRequest, SyncPoint};
use crate::storage::faults::{DiskVerdict, Survival};
use crate::transport::faults::{DropWhy, Fate, Faults, Rules};

/// An event of a run. A `host` is an index into the list of hosts. An event with an `incarnation` is void once that
/// incarnation is over.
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
        result: DiskVerdict,
        survives: Survival,
    },
    SnapshotDone {
        host: usize,
        incarnation: u64,
        request: SnapshotRequest,
        digest: Digest,
        frozen: Frozen,
        result: DiskVerdict,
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
    /// The node is started again with the newest version.
    Upgrade {
        host: usize,
    },
    /// `involved`: the node whose event a fault has waited for.
    Fault {
        place: usize,
        involved: Option<usize>,
    },
    /// An operator asks a leader that is cut off.
    AskStranded {
        host: usize,
    },
    /// This node has noticed damage in memory, and something else goes wrong.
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
    /// A command of a session that was given up for lost.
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
    /// Somebody looks at what nodes report.
    Look,
    /// Somebody does something, or is told what became of it.
    Intervention,
    /// A write that no client waits for.
    Write,
    /// The folder of a node is replaced.
    Folder,
}

/// How a run ended.
#[derive(Clone, Debug)]
pub struct RunReport {
    /// The seed it was drawn from.
    pub seed: u64,
    /// The broken property, and the virtual time in microseconds at which it was found.
    pub violation: Option<(Violation, u64)>,
    /// Events that happened.
    pub events: u64,
    /// Faults that happened.
    pub faults: u64,
    /// Virtual time that passed, in microseconds.
    pub virtual_us: u64,
    /// Operations that ended for their client.
    pub answered: u64,
    /// Hash of all events; equal runs have equal fingerprints.
    pub fingerprint: u64,
    /// How often each situation occurred.
    pub coverage: Coverage,
}

/// A simulated cluster with its clients, faults and judge.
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
    pub(super) judge: Judge,
    pub(super) coverage: Coverage,
    pub(super) trace: Trace<'a>,
    pub(super) node_traces: Option<NodeTraces<'a>>,
    pub(super) reports: Option<ReportSink<'a>>,
    pub(super) history: HistoryWriter<'a>,
    pub(super) workload: Workload,
    pub(super) local_reads: LocalReads,
    pub(super) former_leaders: FormerLeaders,
    pub(super) meddling: Meddling,
    pub(super) healing: Healing,
    pub(super) operations: Operations,
    pub(super) copies: Option<Copies>,
    pub(super) handshakes: Option<Handshakes>,
    /// A script of `disasters/` drives this world and checks the results, instead of the safety checker.
    pub(super) is_disaster: bool,
    pub(super) addresses: Option<Addresses>,
    /// Places in the plan of the faults that wait for their moment.
    pub(super) armed: Vec<usize>,
    pub(super) stalls: Stalls<'a>,
    pub(super) interventions: Interventions<'a>,
    /// What is kept for whoever drives it, if somebody does.
    pub(super) driven: Option<Driven>,
    /// Rises when healing ends all faults at once, which makes the scheduled end of each of them void.
    pub(super) era: u64,
    pub(super) faults: u64,
    pub(super) leader_crashed: bool,
    outputs: Vec<NodeOutput>,
    events: u64,
    done: bool,
}

impl SimEvent {
    /// The incarnation of a node that it belongs to, if it does; it does not happen to a later one.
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
    /// A run that has not started. Each event is written to `sink` as a line of text.
    #[must_use]
    pub fn new(plan: RunPlan, sink: Option<TextSink<'a>>) -> Self {
        let configuration = Configuration::first(plan.nodes);
        let all: Vec<_> = (1..=plan.all_nodes()).map(NodeId).collect();
        let rules = Rules::new(all.iter().copied(), plan.base_delay_us);
        let hosts: Vec<_> = all.iter().map(|id| Host::new(*id, &plan)).collect();
        let judge = Judge::with_spares(configuration, all.len(), plan.beyond_model);
        let judge = judge.with_bounds(&plan.options).with_sessions(plan.session_limits);
        Self {
            now_us: 0,
            queue: BinaryHeap::new(),
            slots: Vec::new(),
            free: Vec::new(),
            scheduled: 0,
            hosts,
            net: Faults::new(plan.rng(Stream::Network).next_u64(), rules),
            timing: plan.rng(Stream::Timing),
            judge,
            coverage: Coverage::default(),
            trace: Trace::new(sink),
            node_traces: None,
            reports: None,
            history: HistoryWriter::default(),
            workload: Workload::new(&plan),
            local_reads: LocalReads::new(&plan),
            former_leaders: FormerLeaders::new(&plan),
            meddling: Meddling::new(&plan),
            healing: Healing::new(&plan),
            operations: Operations::default(),
            copies: Copies::new(&plan),
            handshakes: plan.copies.then(|| Handshakes::new(all.len())),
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

    /// Tells `sink` what each node could report after every turn.
    #[must_use]
    pub fn with_reports(mut self, sink: ReportSink<'a>) -> Self {
        self.reports = Some(sink);
        self
    }

    /// Lets somebody look on, who says what is to be done when writes stall.
    #[must_use]
    pub fn with_onlooker(mut self, onlooker: Onlooker<'a>) -> Self {
        self.stalls = Stalls::watched_by(onlooker);
        self
    }

    /// Lets `intervene` change something at random moments, and tells it what followed.
    #[must_use]
    pub fn with_interventions(mut self, intervene: Intervene<'a>) -> Self {
        self.interventions = Interventions::of(intervene, self.plan.seed);
        self
    }

    /// Runs to the end, or to the first violation.
    #[must_use]
    pub fn run(mut self) -> RunReport {
        let verdict = self.run_events();
        self.flush_traces();
        self.history.close(self.now_us);
        self.note_sessions();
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
            self.happen(at_us, number, slot)?;
            if self.done {
                break;
            }
        }
        Ok(())
    }

    /// Plans what happens without a cause: starts, clients, faults.
    pub(super) fn schedule_plan(&mut self) {
        self.coverage.hit_if(Situation::SingleNodeCluster, self.plan.nodes == 1);
        self.coverage.hit_if(Situation::EvenCluster, self.plan.nodes.is_multiple_of(2));
        self.coverage.hit_if(Situation::BeyondModel, self.plan.beyond_model);
        for host in 0..self.hosts.len() {
            let wait_us = self.timing.below(20_000);
            self.after(wait_us, SimEvent::Start { host, incarnation: 0 });
        }
        for client in 0..self.plan.clients as usize {
            let wait_us = self.timing.below(300_000);
            self.after(wait_us, SimEvent::Invoke { client });
        }
        for place in 0..self.plan.faults.len() {
            let at_us = self.plan.faults[place].at_us;
            self.after(at_us, SimEvent::Fault { place, involved: None });
        }
        self.schedule_upgrades();
        self.schedule_local_read();
        self.schedule_cpu_stall();
        self.schedule_look();
        self.schedule_interventions();
        self.schedule_folder();
        self.schedule_dialing();
        let mut rules = self.net.rules().clone();
        self.plan.climate.settle(&mut rules, &self.pairs(|_, _| true));
        self.net.set_rules(rules);
        self.after(self.plan.faults_us, SimEvent::EndOfFaults);
    }

    /// The event in this slot happens, if it was not taken back.
    fn happen(&mut self, at_us: u64, number: u64, slot: u32) -> CheckResult {
        let Some(event) = self.slots[slot as usize].take() else { return Ok(()) };
        self.free.push(slot);
        self.now_us = at_us;
        self.events += 1;
        self.trace.note([at_us, number]);
        self.handle(event)?;
        self.flush_traces();
        Ok(())
    }

    /// When the next event is due.
    pub(super) fn next_us(&self) -> Option<u64> {
        self.queue.peek().map(|Reverse((at_us, ..))| *at_us)
    }

    /// All events happen that are due by then.
    pub(super) fn run_until(&mut self, now_us: u64) -> CheckResult {
        while !self.done && self.next_us().is_some_and(|at_us| at_us <= now_us) {
            let Some(Reverse((at_us, number, slot))) = self.queue.pop() else { break };
            self.happen(at_us, number, slot)?;
        }
        self.now_us = now_us.max(self.now_us);
        Ok(())
    }

    fn flush_traces(&mut self) {
        if let Some(traces) = &mut self.node_traces {
            traces.flush();
        }
    }

    /// Whether the plan was carried out, and nothing was wrong.
    pub(super) const fn is_over(&self) -> bool {
        self.done
    }

    /// Ends the run without a violation.
    pub(super) fn finish(&mut self) {
        self.done = true;
    }

    /// When the last message in flight arrives, the last slow state machine is back, and the last snapshot that fails has failed.
    pub(super) fn last_trouble_us(&self) -> u64 {
        let is_trouble = |slot: u32| match &self.slots[slot as usize] {
            Some(SimEvent::SnapshotDone { result, .. }) => *result != DiskVerdict::Done,
            event => matches!(event, Some(SimEvent::Deliver { .. } | SimEvent::Work { .. })),
        };
        self.queue
            .iter()
            .filter(|Reverse((.., slot))| is_trouble(*slot))
            .map(|Reverse((at_us, ..))| *at_us)
            .max()
            .unwrap_or(0)
    }

    /// Schedules an event.
    pub(super) fn after(&mut self, wait_us: u64, event: SimEvent) {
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
                self.after(wait_us, SimEvent::Tick { host, incarnation });
                self.give(host, NodeInput::Tick)
            }
            SimEvent::Deliver { envelope, receiver_incarnation } => self.deliver(envelope, receiver_incarnation),
            SimEvent::Turn { host, .. } => self.turn_of_batch(host),
            SimEvent::Synced { host, point, result, survives, .. } => self.synced(host, point, result, survives),
            SimEvent::SnapshotDone { host, request, digest, frozen, result, .. } => {
                self.snapshot_done(host, request, digest, frozen, result)
            }
            SimEvent::Restore { host, meta, .. } => self.restore(host, meta),
            SimEvent::Chunk { host, request, .. } => self.chunk(host, request),
            SimEvent::Work { host, machine, .. } => self.work(host, machine),
            SimEvent::Start { host, .. } => self.start_node(host),
            SimEvent::Upgrade { host } => self.upgrade(host),
            SimEvent::Fault { place, involved } => self.inject(place, involved),
            SimEvent::AskStranded { host } => self.ask_stranded(host),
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
            SimEvent::EndOfFaults if self.stalls.is_treated() || self.interventions.is_watched() => {
                self.after(1_000_000, SimEvent::EndOfFaults);
                Ok(())
            }
            SimEvent::EndOfFaults if self.is_observed() => {
                self.finish();
                Ok(())
            }
            SimEvent::EndOfFaults => self.begin_healing(),
            SimEvent::Look => self.look(),
            SimEvent::Intervention => self.intervention(),
            SimEvent::Write => self.write(),
            SimEvent::Folder => self.replace_folder(),
            SimEvent::CheckProgress => self.check_progress(),
            SimEvent::Heal { .. } => Ok(()),
        }
    }

    fn deliver(&mut self, envelope: Envelope, receiver_incarnation: u64) -> CheckResult {
        let (sender, host) = (envelope.from.0 as usize - 1, envelope.to.0 as usize - 1);
        if !self.hosts[host].is_up() || !self.is_admitted(sender, host) {
            return Ok(());
        }
        self.coverage.hit_if(Situation::MessageToNewIncarnation, self.hosts[host].incarnation != receiver_incarnation);
        self.hear_settings(sender, host);
        self.note_arrival(host, &envelope.message);
        self.note_received(&envelope);
        self.give(host, NodeInput::Receive(envelope))
    }

    /// Whether an onlooker must explain the run from what nodes report, or predict it.
    pub(super) const fn is_observed(&self) -> bool {
        self.stalls.is_watched() || self.interventions.are_enabled()
    }

    /// Hands a message to the network.
    pub(super) fn send(&mut self, mut envelope: Envelope) {
        let (from, to, kind) = (envelope.from, envelope.to, envelope.message.kind());
        self.trace.note([from.0 << 32 | to.0, envelope.number, kind as u64]);
        if !self.translate(&mut envelope) || !self.reaches(from, to) {
            return;
        }
        self.meddling.note(&envelope);
        let fate = self.net.decide(from, to, kind, self.now_us);
        match self.net.queue(from, to, envelope.message.cost_bytes(), self.now_us, fate) {
            Fate::Drop { why } => {
                self.note_sent(&envelope, None);
                self.note_dropped(from, to, kind);
                match why {
                    DropWhy::Cut => {}
                    DropWhy::CutKind => self.coverage.hit(Situation::KindCut),
                    DropWhy::Loss => self.coverage.hit(Situation::MessageLost),
                    DropWhy::Damage => self.note_damaged(to),
                }
                self.trace.line(self.now_us, || format!("{from} ⇥ {to} {}", envelope.message));
            }
            Fate::Deliver { due_us, again_us } => {
                self.trace.line(self.now_us, || &envelope);
                if self.keeps(&envelope) {
                    return;
                }
                let due_us = self.meddle(&mut envelope, due_us);
                self.note_sent(&envelope, Some(due_us));
                let receiver_incarnation = self.hosts[to.0 as usize - 1].incarnation;
                if let Some(again_us) = again_us {
                    self.coverage.hit(Situation::MessageDuplicated);
                    let envelope = envelope.clone();
                    self.after(
                        again_us.saturating_sub(self.now_us),
                        SimEvent::Deliver { envelope, receiver_incarnation },
                    );
                }
                self.after(due_us.saturating_sub(self.now_us), SimEvent::Deliver { envelope, receiver_incarnation });
            }
        }
    }

    /// An empty list for outputs; its memory is reused between turns.
    pub(super) fn take_outputs(&mut self) -> Vec<NodeOutput> {
        std::mem::take(&mut self.outputs)
    }

    pub(super) fn keep_outputs(&mut self, mut outputs: Vec<NodeOutput>) {
        outputs.clear();
        self.outputs = outputs;
    }

    /// The id of a host's node.
    pub(super) fn id(host: usize) -> NodeId {
        NodeId(host as u64 + 1)
    }

    /// The running leader of the highest term.
    pub(super) fn leader(&self) -> Option<usize> {
        let leading = self.hosts.iter().enumerate().filter_map(|(place, host)| Some((host.leads()?, place)));
        leading.max().map(|(_, place)| place)
    }
}
