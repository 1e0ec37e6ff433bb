//! The tokio task that drives a node. Each iteration of its loop processes all ticks, messages,
//! disk replies and client requests that are ready.
//!
//! Ticks never wait for the disk: writes go to the writer thread and snapshots to background
//! threads, and their results come back as inputs. While the cluster clock is stopped, all inputs
//! wait, including disk replies. This one task handles every input of its node, so there are no
//! out-of-band heartbeats.

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::PathBuf;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, Sleep};

use super::background::{Background, JobResult, join, panic_message};
use super::commit_notices::CommitNotices;
pub(crate) use super::disk_watch::{DiskWatch, slow_disk};
pub use super::halt_reason::HaltReason;
pub(crate) use super::handle::{ClientRequest, Handle, PendingRequest, PendingTransfer, Report, Responder};
pub use super::handle::{Ended, Observed, Stop};
use super::meters::Metrics;
use super::reply_windows::{Place, ReplyWindows, Submission, Verdict};
pub(crate) use super::resources::MeasureMemory;
use super::startup::{Opened, Starting, warn_if_too_large};
use super::store_notes::StoreNotes;
use super::ticker::Ticker;
use super::tracer::{NodeSink, Tracer};
use super::writer::{self, DiskReply, OpenStore, Writer};
use super::{FrozenState, Node, NodeInput, NodeOutput};
use crate::machine::StateMachine;
use crate::machine::sessions::SessionRequest;
use crate::model::{Message, TICK};
use crate::raft::{
    Conditions, Epoch, EventKind, Index, LogPosition, NodeId, Options, PeerResources, Raft, Remembered, TICK_US,
    Ticket, TransferError,
};
use crate::safety::trace::TraceRecord;
use crate::storage::faulty::FaultHandle;
use crate::transport::Link;
use crate::transport::alarm::{AlarmKind, Problem};
use crate::transport::clock::ClusterClock;
use crate::transport::timer::Timer;
use crate::util::queue_map::QueueMap;
use crate::util::time::ClusterTime;

/// A tick that is late by this much real time is logged.
const LATE_TICK_THRESHOLD: Duration = Duration::from_secs(1);

/// How long a fast state machine may run inline in one iteration of the node loop. This is a fifth
/// of the usual heartbeat interval. Remaining work moves to a background thread.
const INLINE_APPLY_BUDGET: Duration = Duration::from_millis(10);

/// The maximum number of inputs processed in one iteration of the node loop.
const TURN_INPUTS_MAX: usize = 1024;

/// How long a halting node waits for the writer thread when the disk is hung.
const HUNG_WRITER_TIMEOUT: Duration = Duration::from_secs(1);

/// How long the alarm about a damaged snapshot file lasts after the file was replaced.
const DAMAGE_ALARM_TTL: Duration = Duration::from_hours(1);

/// Disk writes slower than this are reported. Delaying a heartbeat by this much is just enough to
/// risk an election.
const SLOW_WRITE_THRESHOLD: Duration = Duration::from_millis(250);

/// The minimum real time between two reports of a slow write.
const SLOW_WRITE_REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// The real time between two status reports of a node.
pub(crate) const REPORT_INTERVAL: Duration = Duration::from_millis(33);

/// Creates an empty state machine.
pub type MachineFactory = Arc<dyn Fn() -> Box<dyn StateMachine> + Send + Sync>;

/// A tick that takes longer than this in real time is slow enough for users to see in the console.
/// This happens when the clock is slowed down.
const VISIBLE_TICK: Duration = Duration::from_millis(50);

/// Everything that a node needs to run.
pub(crate) struct NodeSpec {
    /// Node id, members and protocol settings.
    pub options: Options,
    /// Facts that survive a restart but are not part of the Raft state, such as whether the node
    /// has ever contacted a peer.
    pub remembered: Remembered,
    /// Seed of the random election timeouts.
    pub seed: u64,
    /// The number of ticks after which a client request times out with an unknown outcome.
    pub client_timeout_ticks: u64,
    /// Opens the node's store, on the writer thread.
    pub open: OpenStore,
    /// The node's data directory, for messages. `None` if the store is in memory.
    pub data_dir: Option<PathBuf>,
    /// Creates an empty state machine. Called at startup, and whenever the node receives a
    /// snapshot.
    pub machine: MachineFactory,
    /// The clock that drives ticks and timeouts. It can be stopped or slowed down.
    pub clock: ClusterClock,
    /// The timer that the node sleeps on while it is idle.
    pub idle_timer: Timer,
    /// Attaches the node to the network. Called with the epoch and store id once the store is open.
    pub connect: Box<dyn FnOnce(Epoch, u128) -> Link + Send>,
    /// Injects faults into disk requests.
    pub disk_faults: FaultHandle,
    /// Receives events and applied commands. They are dropped if this channel is full.
    pub observer: mpsc::Sender<Observed>,
    /// Decides whether a command applied at the given time is sent to the observer.
    pub wants_commands: Box<dyn FnMut(ClusterTime) -> bool + Send>,
    /// Status reports include the tail of the log and a sample of the data only while the last log
    /// index is at most this value.
    pub reports_tail_until: Index,
    /// Counts the notifications dropped because the observer's queue was full.
    pub dropped: Arc<AtomicU64>,
    /// Receives the node's trace.
    pub trace: Option<NodeSink>,
    /// Returns whether a connection to or from a peer is open.
    pub is_connected: Box<dyn Fn(NodeId) -> bool + Send>,
    /// Measures the memory of the process, given the size of the state. Called on each tick.
    pub measure_memory: MeasureMemory,
}

/// Starts a node.
pub(crate) fn start<A: Responder>(spec: NodeSpec) -> Handle<A> {
    let (requests, incoming) = mpsc::channel(4096);
    let (transfers, transfer_requests) = mpsc::channel(16);
    let (report, reports) = watch::channel(None);
    let (stop, stop_request) = oneshot::channel();
    let ended = tokio::spawn(run_node(spec, incoming, transfer_requests, report, stop_request));
    Handle { requests, transfers, report: reports, ended, stop: Some(stop) }
}

async fn run_node<A: Responder>(
    mut spec: NodeSpec,
    requests: mpsc::Receiver<PendingRequest<A>>,
    transfers: mpsc::Receiver<PendingTransfer>,
    report: watch::Sender<Option<Arc<Report>>>,
    mut stop_request: oneshot::Receiver<Stop>,
) -> Ended {
    let (disk_sender, mut disk_replies) = mpsc::unbounded_channel();
    let name = format!("{}-writer", spec.options.id);
    let writer = match Writer::start(name, spec.open, spec.disk_faults, disk_sender) {
        Ok(writer) => writer,
        Err(error) => {
            return Ended::Halted {
                message: format!("cannot start the disk thread: {error}; raise the limit on threads or memory").into(),
                reason: HaltReason::Disk,
            };
        }
    };
    let starting = Starting {
        options: &spec.options,
        remembered: spec.remembered,
        machine: &spec.machine,
        data_dir: spec.data_dir.as_deref(),
        memory: (spec.measure_memory)(0),
    };
    let opened = match starting.wait_for_store(&mut disk_replies, &mut stop_request).await {
        Ok(opened) => opened,
        Err(ended) => {
            join(writer.crash()).await;
            return ended;
        }
    };
    let Opened { recovered, remembered, store, notes, damage, snapshots, state } = opened;
    let epoch = recovered.epoch;
    let id = spec.options.id;
    let now = spec.clock.now();
    let tracer = spec.trace.map(|sink| Tracer::boot(sink, now.as_micros(), &spec.options.configuration, &recovered));
    // Mix the node's start count into the seed, so that each restart gets different election
    // timeouts.
    let seed = spec.seed.wrapping_add(epoch.0.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    let is_quick = state.machine().is_quick();
    let node = Node::new(Raft::resume(spec.options, recovered, remembered, seed), state, spec.client_timeout_ticks);
    let (result_sender, job_results) = mpsc::unbounded_channel();
    let link = (spec.connect)(epoch, store);
    let mut conditions = link.conditions.subscribe();
    conditions.mark_changed();
    let mut driver = Driver {
        id,
        node,
        outputs: Vec::new(),
        is_quick,
        ticker: Ticker::new(now),
        clock: spec.clock,
        link,
        conditions,
        announced: None,
        background: Background::new(id.to_string(), snapshots, spec.machine, result_sender),
        writer,
        store_notes: StoreNotes::default(),
        disk_replies,
        requests,
        transfers,
        job_results,
        observer: spec.observer,
        wants_commands: spec.wants_commands,
        reports_tail_until: spec.reports_tail_until,
        last_command: None,
        notices: CommitNotices::default(),
        dropped: spec.dropped,
        responders: Responders::new(),
        windows: ReplyWindows::new(now),
        report,
        reported_at: None,
        has_unreported_changes: false,
        notes,
        damage,
        tracer,
        disk_watch: DiskWatch::new(Instant::now()),
        slow_write_reported_at: None,
        snapshot_damaged: None,
        is_connected: spec.is_connected,
        measure_memory: spec.measure_memory,
    };
    let exit = driver.run(&spec.idle_timer, &mut stop_request).await;
    driver.release_notices();
    driver.publish_final(&exit);
    driver.close(exit).await
}

const DISK_HUNG: &str = "its disk has not responded for 20 s; check the disk, then restart the node";

enum ExitReason {
    Requested(Stop),
    Halted(String, HaltReason),
    /// The disk is hung, so the writer thread will not exit either.
    DiskHung,
}

fn job_input(job: JobResult) -> Result<NodeInput, ExitReason> {
    match job {
        JobResult::Input(input) => Ok(input),
        JobResult::Failed(error) => Err(ExitReason::Halted(error.to_string(), HaltReason::from_storage_error(&error))),
        JobResult::Panicked(message) => Err(failed_assertion(&message)),
    }
}

fn failed_assertion(message: &str) -> ExitReason {
    ExitReason::Halted(format!("an assertion of this node failed: {message}"), HaltReason::Violation)
}

struct Driver<A> {
    id: NodeId,
    node: Node,
    /// A reusable buffer for the outputs of one iteration of the node loop.
    outputs: Vec<NodeOutput>,
    /// Whether the state machine is fast enough to apply small batches inline on the node's task.
    is_quick: bool,
    clock: ClusterClock,
    ticker: Ticker,
    link: Link,
    conditions: watch::Receiver<Conditions>,
    /// The condition that the peers were last told.
    announced: Option<PeerResources>,
    notices: CommitNotices,
    background: Background,
    writer: Writer,
    store_notes: StoreNotes,
    disk_replies: mpsc::UnboundedReceiver<DiskReply>,
    requests: mpsc::Receiver<PendingRequest<A>>,
    transfers: mpsc::Receiver<PendingTransfer>,
    job_results: mpsc::UnboundedReceiver<JobResult>,
    observer: mpsc::Sender<Observed>,
    wants_commands: Box<dyn FnMut(ClusterTime) -> bool + Send>,
    reports_tail_until: Index,
    last_command: Option<Index>,
    dropped: Arc<AtomicU64>,
    responders: Responders<A>,
    windows: ReplyWindows<A>,
    report: watch::Sender<Option<Arc<Report>>>,
    reported_at: Option<Instant>,
    has_unreported_changes: bool,
    notes: Arc<[String]>,
    damage: Option<String>,
    tracer: Option<Tracer>,
    disk_watch: DiskWatch,
    /// The time at which a slow write was last reported.
    slow_write_reported_at: Option<Instant>,
    /// The last snapshot whose file was found damaged, and the time of the discovery.
    snapshot_damaged: Option<(LogPosition, Instant)>,
    is_connected: Box<dyn Fn(NodeId) -> bool + Send>,
    measure_memory: MeasureMemory,
}

impl<A: Responder> Driver<A> {
    async fn run(&mut self, idle_timer: &Timer, stop_request: &mut oneshot::Receiver<Stop>) -> ExitReason {
        let mut inputs = Vec::new();
        self.node.measure_memory(&mut self.measure_memory);
        // Run the node once without inputs, so that it reports what was found on disk.
        if let Err(exit) = self.turn(self.clock.now(), &mut inputs) {
            return exit;
        }
        // Reuse both timers, because creating one costs about as much as a short iteration of this
        // loop.
        let clock = self.clock.clone();
        let mut wake_at = ClusterTime::ZERO;
        let busy_timer = Timer::default();
        let sleep = |is_idle, at| clock.sleep_on(if is_idle { idle_timer } else { &busy_timer }, at);
        let mut tick_due = pin!(sleep(false, wake_at));
        let mut report_due = pin!(tokio::time::sleep(REPORT_INTERVAL));
        let is_time_virtual = clock.is_virtual();
        loop {
            if is_time_virtual {
                self.block_until_written();
            }
            if self.has_unreported_changes && self.reported_at.is_none_or(|at| at.elapsed() >= REPORT_INTERVAL) {
                self.publish();
            }
            if clock.is_stopped() {
                if self.has_unreported_changes {
                    self.publish();
                }
                // While the cluster clock is stopped, handle nothing except a request to shut down
                // the node.
                tokio::select! {
                    biased;
                    mode = &mut *stop_request => return ExitReason::Requested(mode.unwrap_or(Stop::Crash)),
                    () = clock.running() => {}
                }
            }
            if inputs.is_empty() {
                if std::mem::replace(&mut wake_at, self.wake_at()) != wake_at {
                    tick_due.set(sleep(self.ticker.is_idle(), wake_at));
                }
                let wants_report = self.set_report_timer(report_due.as_mut());
                tokio::select! {
                    biased;
                    mode = &mut *stop_request => return ExitReason::Requested(mode.unwrap_or(Stop::Crash)),
                    () = &mut tick_due => tick_due.set(sleep(false, wake_at)),
                    // Wake up to report the last change, even if no further input arrives.
                    () = &mut report_due, if wants_report => continue,
                    Some(reply) = self.disk_replies.recv() => match self.disk_input(reply) {
                        Ok(input) => inputs.push(input),
                        Err(exit) => return exit,
                    },
                    Some(job) = self.job_results.recv() => match job_input(job) {
                        Ok(input) => inputs.push(input),
                        Err(exit) => return exit,
                    },
                    Some(envelope) = self.link.incoming.recv() => inputs.push(NodeInput::Receive(envelope)),
                    Some(request) = self.requests.recv() => self.accept_request(request, &mut inputs),
                    Some(transfer) = self.transfers.recv() => inputs.push(self.responders.add_transfer(transfer)),
                }
                if self.clock.is_stopped() {
                    continue;
                }
            }
            if let Err(exit) = self.process_ready(&mut inputs) {
                return exit;
            }
        }
    }

    /// Virtual time would race ahead while the writer thread works, and the disk would seem to hang.
    fn block_until_written(&self) {
        let is_writing = self.disk_watch.oldest(Instant::now()).is_some();
        while is_writing && self.disk_replies.is_empty() && !self.disk_replies.is_closed() {
            std::thread::yield_now();
        }
    }

    /// Returns the next wake-up time. When the cluster runs in slow motion, an idle node wakes at
    /// least every two ticks, so that the console shows all nodes' timers advancing together.
    fn wake_at(&mut self) -> ClusterTime {
        let real_tick = self.clock.to_real(TICK);
        let due = self.ticker.wake_at(|| if real_tick > VISIBLE_TICK { 0 } else { self.node.idle_ticks() });
        let is_slowed_and_idle = self.ticker.is_idle() && real_tick > Duration::from_micros(TICK_US);
        if is_slowed_and_idle { due.min(self.clock.now().next_boundary(TICK * 2)) } else { due }
    }

    /// Arms the status report timer if there is an unreported change, and returns whether it was
    /// armed.
    ///
    /// An idle node normally skips the timer, because it reports on its next wake-up anyway. But if
    /// the cluster clock is slowed down a lot, users would notice that delay. An idle node then
    /// uses the timer too.
    fn set_report_timer(&self, timer: Pin<&mut Sleep>) -> bool {
        if !self.has_unreported_changes || (self.ticker.is_idle() && self.clock.to_real(TICK) <= VISIBLE_TICK) {
            return false;
        }
        if let Some(due) = self.reported_at.map(|at| at + REPORT_INTERVAL).filter(|due| *due != timer.deadline()) {
            timer.reset(due);
        }
        true
    }

    /// Runs one iteration of the node loop with the given inputs, all other ready inputs, and the
    /// tick if it is due. Leaves in `inputs` the held commands for which that has made room.
    fn process_ready(&mut self, inputs: &mut Vec<NodeInput>) -> Result<(), ExitReason> {
        self.drain(inputs)?;
        // A full disk is no dead one: the writer waits for space.
        if self.writer.free_bytes() != Some(0) && self.disk_watch.is_dead(Instant::now()) {
            return Err(ExitReason::DiskHung);
        }
        let now = self.clock.now();
        if self.ticker.begins_idle_second(now) {
            self.clock.notify_idle_second();
        }
        while let Some(at) = self.ticker.take_skipped(now) {
            self.turn(at, &mut vec![NodeInput::Tick])?;
        }
        if let Some(late) = self.ticker.take_due(now) {
            let late = self.clock.to_real(late);
            if late >= LATE_TICK_THRESHOLD {
                tracing::warn!("{} was paused for {:.1} s, or the machine is overloaded", self.id, late.as_secs_f64());
            }
            self.release_notices();
            self.node.abandon_transfer_if_disconnected(&self.is_connected);
            self.node.measure_memory(&mut self.measure_memory);
            inputs.push(NodeInput::Tick);
        }
        self.turn(now, inputs)?;
        self.windows.resume(now, self.node.leaders_table_bytes());
        self.execute_verdicts(inputs);
        Ok(())
    }

    /// Collects all ready inputs, up to `TURN_INPUTS_MAX`.
    fn drain(&mut self, inputs: &mut Vec<NodeInput>) -> Result<(), ExitReason> {
        while inputs.len() < TURN_INPUTS_MAX {
            if let Ok(reply) = self.disk_replies.try_recv() {
                inputs.push(self.disk_input(reply)?);
            } else if let Ok(envelope) = self.link.incoming.try_recv() {
                inputs.push(NodeInput::Receive(envelope));
            } else if let Ok(request) = self.requests.try_recv() {
                self.accept_request(request, inputs);
            } else if let Ok(job) = self.job_results.try_recv() {
                inputs.push(job_input(job)?);
            } else if let Ok(transfer) = self.transfers.try_recv() {
                inputs.push(self.responders.add_transfer(transfer));
            } else {
                break;
            }
        }
        Ok(())
    }

    fn disk_input(&mut self, reply: DiskReply) -> Result<NodeInput, ExitReason> {
        match reply {
            DiskReply::Persisted { point, elapsed } => {
                self.node.meters().sync.add(elapsed.as_micros() as u64);
                self.disk_watch.record_durable(point.number);
                let may_report =
                    || self.slow_write_reported_at.is_none_or(|at| at.elapsed() >= SLOW_WRITE_REPORT_INTERVAL);
                if elapsed >= SLOW_WRITE_THRESHOLD && may_report() {
                    self.slow_write_reported_at = Some(Instant::now());
                    self.notify(Observed::SlowWrite { node: self.id, at: self.clock.now(), elapsed });
                }
                Ok(NodeInput::Persisted(point))
            }
            DiskReply::Failed(error) => {
                Err(ExitReason::Halted(error.to_string(), HaltReason::from_storage_error(&error)))
            }
            DiskReply::Opened(_) => Err(ExitReason::Halted("the store was opened twice".into(), HaltReason::Violation)),
        }
    }

    fn accept_request(&mut self, pending: PendingRequest<A>, inputs: &mut Vec<NodeInput>) {
        let PendingRequest { request, responder } = pending;
        if let ClientRequest::ReadLocal(query) = &request
            && let Some(outcome) = self.is_quick.then(|| self.node.read_local(query)).flatten()
        {
            return responder.answer(outcome);
        }
        if matches!(request, ClientRequest::Report) {
            self.publish();
            return responder.answer(super::ClientOutcome::Value { index: Index::ZERO, reply: bytes::Bytes::new() });
        }
        let ClientRequest::InSession(SessionRequest::Submit { stamp, command }) = request else {
            return inputs.push(self.responders.add_request(request, responder, None));
        };
        let has_reply = || self.node.has_reply(stamp);
        self.windows.offer(Submission { stamp, command, responder }, has_reply, self.node.leaders_table_bytes());
        self.execute_verdicts(inputs);
    }

    /// Adds the commands that the windows have admitted to `inputs`, and answers the refused ones.
    fn execute_verdicts(&mut self, inputs: &mut Vec<NodeInput>) {
        for verdict in self.windows.take_verdicts() {
            match verdict {
                Verdict::Admit(Submission { stamp, command, responder }, place) => {
                    let request = ClientRequest::InSession(SessionRequest::Submit { stamp, command });
                    inputs.push(self.responders.add_request(request, responder, Some(place)));
                }
                Verdict::Refuse(responder, outcome) => responder.answer(outcome),
            }
        }
    }

    fn turn(&mut self, now: ClusterTime, inputs: &mut Vec<NodeInput>) -> Result<(), ExitReason> {
        let mut outputs = std::mem::take(&mut self.outputs);
        self.node.set_rejected_by_peer(self.link.is_excluded());
        self.update_conditions(inputs);
        let node = &mut self.node;
        let is_quick = self.is_quick;
        if let Some(tracer) = &mut self.tracer {
            tracer.inputs(now.as_micros(), inputs);
        }
        // Catch panics, so that a failed assertion stops only this node and not others in the
        // process.
        let result = catch_unwind(AssertUnwindSafe(|| {
            let started = Instant::now();
            let has_time = &mut || is_quick && started.elapsed() < INLINE_APPLY_BUDGET;
            node.turn_within(now.as_micros(), inputs.drain(..), has_time, &mut |output| outputs.push(output));
        }));
        inputs.clear();
        if let Some(tracer) = &mut self.tracer {
            tracer.outputs(now.as_micros(), self.node.causes(), &outputs);
        }
        let is_leadership_event =
            |output: &NodeOutput| matches!(output, NodeOutput::Event(event) if event.kind.is_about_leadership());
        if result.is_ok() && outputs.iter().any(is_leadership_event) {
            self.publish();
        }
        if !outputs.iter().all(|output| matches!(output, NodeOutput::Send(_))) {
            self.ticker.mark_busy(now);
        }
        if result.is_ok() {
            self.store_notes.after_turn(now.as_micros(), &mut self.node, &mut |job| self.writer.send(job));
        }
        outputs.drain(..).for_each(|output| self.handle_output(now, output));
        self.outputs = outputs;
        if let Err(panic) = result {
            return Err(failed_assertion(panic_message(&*panic)));
        }
        if let Some((message, reason)) = self.node.halt_reason() {
            return Err(ExitReason::Halted(message, reason));
        }
        self.has_unreported_changes = true;
        Ok(())
    }

    /// Tells the node about its disk and its peers, and the peers about the node. If one of them is
    /// fitter to lead, puts the transfer before the other `inputs`.
    fn update_conditions(&mut self, inputs: &mut Vec<NodeInput>) {
        self.node.set_free_bytes(self.writer.free_bytes());
        if self.conditions.has_changed().unwrap_or(false) {
            self.node.set_conditions(self.conditions.borrow_and_update().clone());
        }
        let condition = self.node.condition();
        if self.announced.replace(condition) != Some(condition) {
            self.link.conditions.send_modify(|all| {
                all.insert(self.id, condition);
            });
        }
        if let Some(to) = self.node.take_handover() {
            tracing::warn!(node = %self.id, "handing the leadership to {to}, which has more room or less to apply");
            inputs.insert(0, NodeInput::Transfer { ticket: self.responders.next_ticket(), to: Some(to) });
        }
    }

    fn handle_output(&mut self, now: ClusterTime, output: NodeOutput) {
        match output {
            NodeOutput::Send(envelope) => self.notices.send_or_hold(envelope, |envelope| self.link.send(envelope)),
            NodeOutput::Persist(persist) => {
                let submitted_at = Instant::now();
                self.disk_watch.record_submitted(persist.point.number, submitted_at);
                self.background.throttle.record_log_write(submitted_at.into_std());
                self.writer.persist(persist);
            }
            NodeOutput::Work(machine) => self.background.run_machine(machine),
            NodeOutput::TakeSnapshot { request, digest, frozen } => {
                self.background.take_snapshot(request, digest, frozen);
            }
            NodeOutput::Restore(meta) => {
                warn_if_too_large(&meta, self.node.measure_memory(&mut self.measure_memory));
                self.background.restore(meta);
            }
            NodeOutput::ReadChunk(request) => self.background.read_chunk(request),
            NodeOutput::Frozen(ticket, state) => self.responders.send_backup(ticket, *state),
            NodeOutput::Answer(ticket, outcome) => {
                let Some(Waiter { responder, place }) = self.responders.clients.remove(ticket) else { return };
                if let Some(place) = place {
                    self.windows.record_answer(place, &outcome);
                }
                responder.answer(outcome);
            }
            NodeOutput::Transferred(ticket, outcome) => self.responders.answer_transfer(ticket, outcome),
            NodeOutput::Event(event) => {
                tracing::debug!(node = %self.id, term = event.term.0, "{}", event.kind);
                if event.kind == EventKind::QuarantineLeft {
                    self.writer.send(writer::Job::EndQuarantine);
                }
                if let EventKind::SnapshotDamaged { last } = event.kind {
                    self.snapshot_damaged = Some((last, Instant::now()));
                }
                // Do not forward the per-entry events listed here, because no observer displays
                // them.
                if !matches!(
                    event.kind,
                    EventKind::Appended { .. } | EventKind::Durable { .. } | EventKind::Applied { .. }
                ) {
                    self.notify(Observed::Event { node: self.id, at: now, event });
                }
            }
            NodeOutput::Applied { index, command } => {
                let after = self.last_command.replace(index);
                if (self.wants_commands)(now) {
                    self.notify(Observed::Applied { node: self.id, at: now, index, after, command });
                }
            }
        }
    }

    fn release_notices(&mut self) {
        self.notices.release(|envelope| self.link.send(envelope));
    }

    /// Stops the node's threads, then finishes its trace.
    async fn close(mut self, exit: ExitReason) -> Ended {
        if matches!(exit, ExitReason::Requested(Stop::Shutdown)) {
            self.store_notes.record_commit(&self.node, &mut |job| self.writer.send(job));
        }
        let ended_at = self.clock.now();
        let is_disk_hung = matches!(exit, ExitReason::DiskHung);
        let (thread, last, ended) = match exit {
            ExitReason::Requested(Stop::Shutdown) => (self.writer.finish(), TraceRecord::Stop, Ended::Stopped),
            ExitReason::Requested(Stop::Crash) => {
                (self.writer.crash(), TraceRecord::Crash { reason: None }, Ended::Stopped)
            }
            ExitReason::Halted(message, reason) => (
                self.writer.crash(),
                TraceRecord::Crash { reason: Some(message.clone()) },
                Ended::Halted { message: message.into(), reason },
            ),
            ExitReason::DiskHung => {
                let message = DISK_HUNG.to_owned();
                let record = TraceRecord::Crash { reason: Some(message.clone()) };
                (self.writer.crash(), record, Ended::Halted { message: message.into(), reason: HaltReason::Disk })
            }
        };
        // Limit the wait if the disk is hung, because the writer thread may be stuck in a system
        // call forever.
        let _ =
            tokio::time::timeout(if is_disk_hung { HUNG_WRITER_TIMEOUT } else { Duration::MAX }, join(thread)).await;
        self.background.stop().await;
        if let Some(tracer) = self.tracer {
            tracer.finish(ended_at.as_micros(), last);
        }
        ended
    }

    fn notify(&self, observed: Observed) {
        if self.observer.try_send(observed).is_err() {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Logs the alarms that have begun or ended since the last report.
    fn log_changes(&self, alarms: &[Problem]) {
        let report = self.report.borrow().clone();
        let before = report.as_ref().map_or(&[][..], |report| &report.alarms);
        for alarm in alarms.iter().filter(|alarm| before.iter().all(|old| old.kind != alarm.kind)) {
            tracing::warn!(node = %self.id, "{}", alarm.text);
        }
        for old in before.iter().filter(|old| alarms.iter().all(|alarm| old.kind != alarm.kind)) {
            tracing::info!(node = %self.id, "the alarm {} is over", old.kind.name());
        }
    }

    fn alarms(&self, now: Instant) -> Vec<Problem> {
        let slow = self.disk_watch.oldest(now).and_then(slow_disk);
        let damaged =
            self.snapshot_damaged.filter(|(_, at)| now.duration_since(*at) < DAMAGE_ALARM_TTL).map(|(last, _)| {
                format!("the file of snapshot {last} was damaged, and a new snapshot was taken; check the disk")
            });
        let damaged = damaged.map(|text| Problem::local(AlarmKind::Disk, text));
        slow.into_iter().chain(damaged).chain(self.node.alarms()).collect()
    }

    /// Publishes the node's last status report before it stops. A panic is reported as a safety
    /// violation.
    fn publish_final(&mut self, exit: &ExitReason) {
        self.publish_with(match exit {
            ExitReason::Halted(message, reason) => Some((message.as_str().into(), *reason)),
            ExitReason::DiskHung => Some((DISK_HUNG.into(), HaltReason::Disk)),
            ExitReason::Requested(_) => None,
        });
    }

    fn publish(&mut self) {
        self.publish_with(None);
    }

    fn publish_with(&mut self, halt: Option<(Message, HaltReason)>) {
        let now = self.clock.now();
        let mut status = self.node.status();
        status.leader = self.node.recently_seen_leader();
        let violation = status.halted.clone();
        if let Some((message, HaltReason::Violation)) = &halt {
            status.halted.get_or_insert_with(|| message.to_string());
        }
        let made_at = Instant::now();
        let unsynced = self.disk_watch.oldest(made_at);
        let unsynced_us = unsynced.map(|age| age.as_micros() as u64);
        let metrics = Metrics { unsynced_us, ..self.node.meters().metrics(now.as_micros(), &status) };
        let histograms = self.node.meters().histograms();
        let notes = Arc::clone(&self.notes);
        let alarms = self.alarms(made_at);
        self.log_changes(&alarms);
        let sizes = self.node.sizes();
        let facts = self.node.log_facts(&status);
        let last = status.last.index;
        let (tail, data) = if last <= self.reports_tail_until {
            (self.node.tail(last), self.node.data_sample())
        } else {
            Default::default()
        };
        let report = Report {
            status,
            metrics,
            facts,
            tail,
            data,
            histograms,
            notes,
            damage: self.damage.clone(),
            violation,
            alarms,
            sizes,
            hindered: self.node.hindered_nodes(),
            made_at,
            halt,
        };
        self.reported_at = Some(report.made_at);
        self.has_unreported_changes = false;
        // Always store the report. While the node is idle, only heartbeats change the report, so do
        // not wake its subscribers.
        self.report.send_if_modified(|newest| newest.replace(Arc::new(report)).is_none() || !self.ticker.is_idle());
    }
}

struct Waiter<A> {
    responder: A,
    /// The place of a session's command in its window.
    place: Option<Place>,
}

/// Assigns a ticket to each request, and routes the node's reply back to the request's sender.
struct Responders<A> {
    last_ticket: u64,
    clients: QueueMap<Ticket, Waiter<A>>,
    /// Clients that are waiting for a point-in-time copy of the state.
    backups: Vec<(Ticket, mpsc::Sender<FrozenState>)>,
    /// The reply channels of pending leadership transfers.
    transfers: BTreeMap<Ticket, oneshot::Sender<Result<NodeId, TransferError>>>,
}

impl<A: Responder> Responders<A> {
    fn new() -> Self {
        Self { last_ticket: 0, clients: QueueMap::default(), backups: Vec::new(), transfers: BTreeMap::new() }
    }

    fn next_ticket(&mut self) -> Ticket {
        self.last_ticket += 1;
        Ticket(self.last_ticket)
    }

    fn add_request(&mut self, request: ClientRequest, responder: A, place: Option<Place>) -> NodeInput {
        let ticket = self.next_ticket();
        let (input, backup_sender) = request.input(ticket);
        if let Some(sender) = backup_sender {
            self.backups.retain(|(_, sender)| !sender.is_closed());
            self.backups.push((ticket, sender));
        }
        self.clients.insert(ticket, Waiter { responder, place });
        input
    }

    fn add_transfer(&mut self, transfer: PendingTransfer) -> NodeInput {
        let ticket = self.next_ticket();
        self.transfers.insert(ticket, transfer.answer);
        NodeInput::Transfer { ticket, to: transfer.to }
    }

    fn send_backup(&mut self, ticket: Ticket, state: FrozenState) {
        if let Some(position) = self.backups.iter().position(|(pending, _)| *pending == ticket) {
            // Ignore a failed send, because the client may have disconnected.
            let _ = self.backups.swap_remove(position).1.try_send(state);
        }
    }

    fn answer_transfer(&mut self, ticket: Ticket, outcome: Result<NodeId, TransferError>) {
        if let Some(sender) = self.transfers.remove(&ticket) {
            // Ignore a failed send, because the operator may have disconnected.
            let _ = sender.send(outcome);
        }
    }
}
