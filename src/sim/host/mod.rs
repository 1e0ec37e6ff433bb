//! A simulated host, which runs one node. In each *turn*, the node processes a batch of inputs and
//! returns its outputs.
//!
//! The node is the same [`Node`] that the tokio driver runs, and this module does the driver's work
//! in virtual time. Queued writes are written together and synced later (group commit). Snapshots
//! are written, read and restored in the background. Inputs that arrive while a host is paused are
//! processed as one batch when the host resumes.
//!
//! The safety checker sees each write before it sees the messages that depend on that write. A
//! crash may occur between any two outputs.

mod checks;
mod clock;
mod disk;
mod lifecycle;
mod report;
mod side_records;
mod situations;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use clock::LocalClock;
pub use report::{ProcessStatus, ReportedNode};
use side_records::SideRecords;

use super::coverage::Situation;
use super::invariants::{Invariants, VotingPromise};
use super::plan::{RunPlan, Stream};
use super::settings::Settings;
use super::world::{SimEvent, World};
use crate::check::{CheckResult, Property, broken};
use crate::machine::sessions::{SessionRequest, Stamp};
use crate::node::group::Group;
use crate::node::tracer::Tracer;
use crate::node::writer::Job;
use crate::node::{Applier, ClientOutcome, Node, NodeInput, NodeOutput};
use crate::raft::{
    Configuration, Epoch, EventKind, Index, NodeId, Options, Role, Status, TICK_US, Term, Ticket, TransferError,
};
use crate::storage::faults::{DiskFaults, DiskRequest};
use crate::storage::memory::{MemoryDisk, MemoryStorage};
use crate::storage::{Snapshots, Storage};

/// The state of a node from one start until the next crash or halt.
struct Incarnation {
    epoch: Epoch,
    node: Node,
    storage: MemoryStorage,
    snapshots: Arc<dyn Snapshots>,
    /// The storage jobs that are queued until the previous group of writes is synced.
    queue: Group,
    /// The group of writes that is being synced.
    storing: Group,
    records: SideRecords,
    /// The time since which a write has been waiting for the disk.
    unsynced_since_us: Option<u64>,
    /// Whether the disk has stopped completing requests.
    stalled: bool,
    /// Inputs that the node has not yet processed.
    inbox: Vec<NodeInput>,
    tick_due: bool,
    turn_scheduled: bool,
    paused: bool,
    tickets: BTreeMap<Ticket, u64>,
    /// The session commands that the node has not yet answered.
    stamps: BTreeMap<Ticket, Stamp>,
    role: Role,
    term: Term,
    commit: Index,
    /// The last index that the node knows to be durable.
    durable: Index,
    /// The newest configuration that the node has reported in an event.
    members: Configuration,
    /// The node's configuration after it last processed inputs.
    configuration: Configuration,
    invariants: Invariants,
    taking_snapshot: bool,
    installing: bool,
    /// Whether the node's current inputs include a state machine restored from a snapshot.
    restoring: bool,
    snapshot_progress: BTreeMap<NodeId, u64>,
    /// Writes the node's trace, if there is a sink for it.
    tracer: Option<Tracer>,
}

impl Incarnation {
    fn new(node: Node, storage: MemoryStorage, tracer: Option<Tracer>, invariants: Invariants) -> Self {
        let Status { epoch, hard_state, configuration, .. } = node.status();
        Self {
            epoch,
            node,
            snapshots: storage.snapshots(),
            storage,
            queue: Group::default(),
            storing: Group::default(),
            records: SideRecords::default(),
            unsynced_since_us: None,
            stalled: false,
            inbox: Vec::new(),
            tick_due: false,
            turn_scheduled: false,
            paused: false,
            tickets: BTreeMap::new(),
            stamps: BTreeMap::new(),
            role: Role::Follower,
            term: hard_state.current_term,
            commit: Index::ZERO,
            durable: Index::ZERO,
            members: configuration.clone(),
            configuration,
            invariants,
            taking_snapshot: false,
            installing: false,
            restoring: false,
            snapshot_progress: BTreeMap::new(),
            tracer,
        }
    }
}

/// A simulated machine with a disk, a clock and at most one running node.
pub(super) struct Host {
    pub(super) id: NodeId,
    /// A counter that increases with every start and every stop of the node.
    pub(super) incarnation: u64,
    running: Option<Incarnation>,
    pub(super) disk: MemoryDisk,
    pub(super) disk_faults: DiskFaults,
    pub(super) options: Options,
    pub(super) settings: Settings,
    /// The promise not to vote for another node that this node gave its leader before restarting.
    promise: Option<VotingPromise>,
    /// The maximum duration of a batch of state machine work, in microseconds. Zero makes the work
    /// instantaneous.
    pub(super) work_us: u64,
    seed: u64,
    pub(super) clock: LocalClock,
    last_ticket: u64,
    /// A planned crash: the number of outputs until it occurs, whether the host loses power, and
    /// the downtime in microseconds.
    pub(super) crash_after: Option<(u64, bool, u64)>,
    /// The target of the node's current leadership transfer.
    transfer_target: Option<NodeId>,
    /// Whether the node can never run again.
    pub(super) dead: bool,
    /// Whether the stored term and vote are lost, so that the next start will fail.
    pub(super) fence_lost: bool,
    /// Whether the disk was damaged and the log has not yet been repaired.
    pub(super) damaged: bool,
    /// Whether the snapshots were corrupted since the last start. Repairing the log does not repair
    /// them.
    pub(super) has_rotten_snapshots: bool,
    /// Whether an unsynced write has ever survived a crash of this host.
    pub(super) has_unsynced_survivors: bool,
    /// The store's notes about what it found when it was last opened.
    notes: Arc<[String]>,
}

impl Host {
    pub(super) fn new(id: NodeId, plan: &RunPlan) -> Self {
        let mut rng = plan.rng(Stream::Disk).fork(id.0);
        let mut disk_faults = DiskFaults::new(rng.next_u64());
        disk_faults.set_rules(plan.disk.clone());
        Self {
            id,
            incarnation: 0,
            running: None,
            disk: MemoryDisk::new(),
            disk_faults,
            options: plan.options_of(id),
            settings: Settings::default(),
            promise: None,
            work_us: plan.apply_us,
            seed: plan.rng(Stream::Nodes).fork(id.0).next_u64(),
            clock: LocalClock::new(plan.clock_permille(id.0 as usize - 1)),
            last_ticket: 0,
            crash_after: None,
            transfer_target: None,
            dead: false,
            fence_lost: false,
            damaged: false,
            has_rotten_snapshots: false,
            has_unsynced_survivors: false,
            notes: Arc::default(),
        }
    }

    /// Returns the node's longest election timeout, in virtual microseconds.
    pub(super) fn longest_election_timeout_us(&self) -> u64 {
        self.options.longest_election_timeout_ticks() * self.clock.tick_us()
    }

    pub(super) fn is_up(&self) -> bool {
        self.running.is_some()
    }

    /// Returns whether the node is running and not installing a snapshot.
    pub(super) fn is_settled(&self) -> bool {
        self.running.as_ref().is_some_and(|incarnation| !incarnation.installing)
    }

    pub(super) fn is_paused(&self) -> bool {
        self.running.as_ref().is_some_and(|incarnation| incarnation.paused)
    }

    /// Returns the node's term if it is the leader.
    pub(super) fn leader_term(&self) -> Option<Term> {
        self.running.as_ref().filter(|incarnation| incarnation.role == Role::Leader).map(|incarnation| incarnation.term)
    }

    /// Returns the node's current term if it is running.
    pub(super) fn term(&self) -> Option<Term> {
        self.running.as_ref().map(|incarnation| incarnation.term)
    }

    /// Returns the node's commit index if it is running.
    pub(super) fn commit(&self) -> Option<Index> {
        self.running.as_ref().map(|incarnation| incarnation.commit)
    }

    /// Returns the newest configuration in the node's log if the node is running.
    pub(super) fn members(&self) -> Option<&Configuration> {
        self.running.as_ref().map(|incarnation| &incarnation.configuration)
    }

    /// Returns whether the node is waiting for a learner to catch up before promoting it.
    pub(super) fn is_promoting(&self) -> bool {
        self.node().is_some_and(Node::is_promoting)
    }

    /// Returns the number of the client operation that was sent with this ticket (request id).
    pub(super) fn operation_of(&self, ticket: Ticket) -> Option<u64> {
        self.running.as_ref()?.tickets.get(&ticket).copied()
    }

    pub(super) fn role(&self) -> Option<Role> {
        self.running.as_ref().map(|incarnation| incarnation.role)
    }

    pub(super) fn node(&self) -> Option<&Node> {
        self.running.as_ref().map(|incarnation| &incarnation.node)
    }

    pub(super) fn node_mut(&mut self) -> Option<&mut Node> {
        self.running.as_mut().map(|incarnation| &mut incarnation.node)
    }

    /// Allocates a ticket (request id) for a client operation. Returns `None` if the node is down.
    pub(super) fn ticket(&mut self, operation: u64) -> Option<Ticket> {
        let incarnation = self.running.as_mut()?;
        self.last_ticket += 1;
        let ticket = Ticket(self.last_ticket);
        incarnation.tickets.insert(ticket, operation);
        Some(ticket)
    }

    /// Allocates a ticket (request id) for a request that does not come from a simulated client.
    pub(super) fn new_ticket(&mut self) -> Ticket {
        self.last_ticket += 1;
        Ticket(self.last_ticket)
    }

    pub(super) fn set_paused(&mut self, paused: bool) {
        if let Some(incarnation) = &mut self.running {
            incarnation.paused = paused;
        }
    }
}

// Passing inputs to nodes and executing their outputs.
impl World<'_> {
    /// Passes an input to a node. The input is queued if the node is paused or the plan batches
    /// inputs, and is processed immediately otherwise.
    pub(super) fn send_input(&mut self, host: usize, input: NodeInput) -> CheckResult {
        let batch_us = self.plan.batch_us;
        let Some(incarnation) = &mut self.hosts[host].running else { return Ok(()) };
        if !incarnation.paused && batch_us == 0 {
            return self.turn(host, std::iter::once(input));
        }
        match input {
            // Missed ticks are merged into one, rather than delivered in a burst.
            NodeInput::Tick => incarnation.tick_due = true,
            input => incarnation.inbox.push(input),
        }
        if !incarnation.paused && !incarnation.turn_scheduled {
            incarnation.turn_scheduled = true;
            let wait_us = self.timing.below(batch_us);
            let incarnation = self.hosts[host].incarnation;
            self.schedule(wait_us, SimEvent::Turn { host, incarnation });
        }
        Ok(())
    }

    /// Makes a node process all its queued inputs as one batch.
    pub(super) fn run_batched_turn(&mut self, host: usize) -> CheckResult {
        let Some(incarnation) = &mut self.hosts[host].running else { return Ok(()) };
        incarnation.turn_scheduled = false;
        if incarnation.paused {
            return Ok(());
        }
        let mut inputs = std::mem::take(&mut incarnation.inbox);
        if std::mem::take(&mut incarnation.tick_due) {
            inputs.push(NodeInput::Tick);
        }
        self.coverage.hit_if(Situation::ManyInputsInATurn, inputs.len() > 3);
        self.turn(host, inputs)
    }

    fn turn(&mut self, host: usize, inputs: impl IntoIterator<Item = NodeInput>) -> CheckResult {
        let led_before = self.hosts[host].role() == Some(Role::Leader);
        self.record_turn(host);
        let mut outputs = self.take_outputs();
        self.run_node(host, inputs, &mut outputs)?;
        self.check_turn(host, led_before, &outputs).inspect_err(|_| self.record_last_answers(host, &outputs))?;
        if outputs.is_empty() {
            self.keep_outputs(outputs);
            return self.start_writing(host);
        }
        self.carry_out_all(host, &mut outputs)?;
        self.keep_outputs(outputs);
        self.end_if_removed(host)?;
        self.start_writing(host)
    }

    /// Completes a batch of background state machine work, and returns the machine to its node.
    pub(super) fn finish_work(&mut self, host: usize, mut machine: Box<Applier>) -> CheckResult {
        let mut is_first = true;
        let timing = &mut self.timing;
        machine.work(&mut || std::mem::take(&mut is_first) || timing.chance(2, 3));
        self.send_input(host, NodeInput::Worked(machine))
    }

    /// Runs the node on one batch of inputs and writes its trace. A panic is reported as a
    /// violation.
    fn run_node(
        &mut self,
        host: usize,
        inputs: impl IntoIterator<Item = NodeInput>,
        outputs: &mut Vec<NodeOutput>,
    ) -> CheckResult {
        let now_us = self.now_us;
        let clock_us = self.hosts[host].clock.now_us(self.now_us);
        let crash_after = self.hosts[host].crash_after.map(|(outputs_left, ..)| outputs_left);
        let is_slow = self.hosts[host].work_us > 0;
        let uptime_us = self.hosts[host].clock.uptime_us(now_us);
        let timeout_us = self.plan.client_timeout_ticks * TICK_US;
        let is_excluded = self.is_excluded(host);
        let timing = &mut self.timing;
        let Some(incarnation) = &mut self.hosts[host].running else { return Ok(()) };
        let Incarnation { node, tracer, invariants, stamps, .. } = incarnation;
        node.set_excluded(is_excluded);
        let inputs = inputs.into_iter().inspect(|input| {
            invariants.input(uptime_us, timeout_us, input);
            if let NodeInput::InSession { ticket, request: SessionRequest::Submit { stamp, .. } } = input {
                stamps.insert(*ticket, *stamp);
            }
            if let Some(tracer) = tracer.as_mut() {
                tracer.inputs(now_us, std::slice::from_ref(input));
            }
        });
        let result = catch_unwind(AssertUnwindSafe(|| {
            let has_time = &mut || !is_slow || timing.chance(2, 3);
            node.turn_within(clock_us, inputs, has_time, &mut |output| outputs.push(output));
        }));
        if let Err(panic) = result {
            let message = panic.downcast_ref::<String>().map(String::as_str);
            let message =
                message.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("a panic without a message");
            return broken(Property::Assertion, || format!("{}: {message}", Self::id(host)));
        }
        incarnation.queue_records(uptime_us);
        if let Some(tracer) = incarnation.tracer.as_mut().filter(|_| !outputs.is_empty()) {
            // Do not trace the outputs after a planned crash, because they are never carried out.
            let surviving = crash_after.map_or(outputs.len(), |left| outputs.len().min(left as usize));
            tracer.outputs(now_us, incarnation.node.causes(), outputs.get(..surviving).unwrap_or_default());
        }
        Ok(())
    }

    /// Executes a node's outputs in order, stopping early if a planned crash occurs.
    fn carry_out_all(&mut self, host: usize, outputs: &mut Vec<NodeOutput>) -> CheckResult {
        let incarnation = self.hosts[host].incarnation;
        for (position, output) in outputs.drain(..).enumerate() {
            if let Some((outputs_left, power, down_us)) = &mut self.hosts[host].crash_after {
                if let Some(left) = outputs_left.checked_sub(1) {
                    *outputs_left = left;
                } else {
                    let power = *power;
                    let down_us = *down_us;
                    self.coverage.hit_if(Situation::CrashBetweenOutputs, position > 0);
                    let down_us = (!self.is_driven()).then_some(down_us);
                    self.crash_for(host, power, down_us)?;
                    self.report_mid_turn_crash(host);
                    return Ok(());
                }
            }
            self.carry_out(host, output)?;
            if self.hosts[host].incarnation != incarnation {
                break;
            }
        }
        Ok(())
    }

    fn carry_out(&mut self, host: usize, output: NodeOutput) -> CheckResult {
        let incarnation_number = self.hosts[host].incarnation;
        let Some(output) = self.route_to_driver(host, output)? else { return Ok(()) };
        if let NodeOutput::Answer(ticket, outcome) = &output {
            self.check_operation_answer(host, *ticket, outcome)?;
        }
        let Some(incarnation) = &mut self.hosts[host].running else { return Ok(()) };
        match output {
            NodeOutput::Send(envelope) => self.send(envelope),
            NodeOutput::Persist(persist) => {
                incarnation.unsynced_since_us.get_or_insert(self.now_us);
                incarnation.queue.add(Job::Persist(Box::new(persist)));
            }
            NodeOutput::TakeSnapshot { request, digest, frozen } => {
                incarnation.taking_snapshot = true;
                self.coverage.hit_if(Situation::SnapshotOfJoint, request.configuration.is_joint());
                let fate = self.hosts[host].disk_faults.decide(DiskRequest::SnapshotWrite { bytes: 512 });
                // On a stalled disk, use a fixed delay, because nothing waits for this write.
                let wait_us = fate.delay_us.unwrap_or(500_000) + self.timing.below(self.plan.snapshot_us);
                let result = fate.result;
                let done =
                    SimEvent::SnapshotDone { host, incarnation: incarnation_number, request, digest, frozen, result };
                self.schedule(wait_us, done);
            }
            NodeOutput::Work(machine) => {
                self.coverage.hit(Situation::MachineWorks);
                let wait_us = 1 + self.timing.below(self.hosts[host].work_us.max(1));
                self.schedule(wait_us, SimEvent::Work { host, incarnation: incarnation_number, machine });
            }
            // The safety checker has already verified the frozen state.
            NodeOutput::Frozen(..) => {}
            NodeOutput::Restore(meta) => {
                incarnation.installing = true;
                let wait_us = self.timing.below(self.plan.snapshot_us);
                self.schedule(wait_us, SimEvent::Restore { host, incarnation: incarnation_number, meta });
            }
            NodeOutput::ReadChunk(request) => {
                let wait_us = self.timing.below(3_000);
                self.schedule(wait_us, SimEvent::Chunk { host, incarnation: incarnation_number, request });
            }
            NodeOutput::Answer(ticket, outcome) => {
                let unknown = matches!(outcome, ClientOutcome::Unknown { .. });
                self.interventions.answered(host, ticket, matches!(outcome, ClientOutcome::Applied { .. }));
                self.coverage.hit_if(Situation::SnapshotCoversWaiting, incarnation.restoring && unknown);
                if let Some(operation) = incarnation.tickets.remove(&ticket) {
                    self.answer(operation, host, outcome);
                }
            }
            NodeOutput::Transferred(ticket, outcome) => {
                self.interventions.answered(host, ticket, outcome.is_ok());
                self.coverage.hit(match outcome {
                    Ok(_) => Situation::TransferDone,
                    Err(TransferError::TookTooLong(_)) => Situation::TransferFailed,
                    Err(_) => Situation::TransferRefused,
                });
                self.operations.was_transfer_target_behind = matches!(outcome, Err(TransferError::Behind(_)));
            }
            NodeOutput::Event(event) => {
                self.trace.add_to_fingerprint([event.term.0]);
                if event.kind == EventKind::QuarantineLeft {
                    incarnation.queue.add(Job::EndQuarantine);
                }
            }
            NodeOutput::Applied { index, .. } => self.trace.add_to_fingerprint([index.0]),
        }
        Ok(())
    }
}
