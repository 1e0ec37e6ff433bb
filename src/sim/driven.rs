//! A simulated cluster whose clients, operators and faults are controlled by an external driver.
//!
//! The driver advances time, sends requests, sets link and disk rules, and collects the events. The
//! seed determines only election timeouts and disk latencies.
//!
//! The safety checker sees every event, as it does in a seeded run, and the first violation stops
//! the cluster. The same seed and the same requests at the same times give the same events.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::baseline::Baseline;
use super::held_messages::HeldMessages;
use super::plan::RunPlan;
use super::world::World;
use crate::check::{CheckResult, Violation};
use crate::machine::kv::{KvCommand, KvQuery};
use crate::machine::sessions::{SessionLimits, SessionRequest, Stamp};
use crate::node::driver::HaltReason;
use crate::node::meters::{Histograms, LogFacts, Metrics};
use crate::node::{ClientOutcome, FrozenState, NodeInput, NodeOutput};
use crate::raft::{
    Entry, Envelope, Event, FixedLimits, Index, MessageKind, NodeId, Options, Status, Ticket, Ticks, TransferError,
};
use crate::storage::faults::{DiskRules, TornTail};
use crate::transport::faults::Rules;
use crate::transport::sent::{SENT_RETENTION_US, SentMessage};

/// The minimum latency and the maximum jitter of a healthy write or sync, in microseconds.
const DISK_US: (u64, u64) = (200, 600);

/// How long it takes to start a node, in microseconds.
const START_US: u64 = 50_000;

/// The configuration of an externally driven cluster.
#[derive(Clone, Debug)]
pub struct DrivenPlan {
    pub seed: u64,
    /// The number of initial members.
    pub nodes: u64,
    /// The number of extra nodes that can be started and added later.
    pub spares: u64,
    /// The Raft options of every node. Each node substitutes its own id.
    pub options: Options,
    /// The number of ticks after which a node tells a waiting client that the outcome is unknown.
    pub client_timeout_ticks: Ticks,
    /// How long each message takes, in microseconds.
    pub link_delay_us: u64,
}

/// Something that happened on a node.
#[derive(Debug)]
pub struct HostEvent {
    pub node: NodeId,
    /// Virtual time in microseconds.
    pub at_us: u64,
    pub kind: HostEventKind,
}

/// The kinds of event that a simulated host reports to the driver.
pub enum HostEventKind {
    /// The node has started.
    Started,
    /// The node crashed because of a planned fault.
    Crashed,
    /// The run's plan injected a fault. The string describes the fault.
    Planned(String),
    /// The node stopped itself for the given reason.
    Halted(String, HaltReason),
    Event(Event),
    /// The node applied a client's command.
    Applied(Index, Bytes),
    Answered(Ticket, ClientOutcome),
    /// The node captured its state for a client. The answer follows as a separate event.
    Frozen(Ticket, Box<FrozenState>),
    Transferred(Ticket, Result<NodeId, TransferError>),
}

impl std::fmt::Debug for HostEventKind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Started => write!(f, "started"),
            Self::Crashed => write!(f, "crashed"),
            Self::Planned(description) => write!(f, "planned: {description}"),
            Self::Halted(reason, _) => write!(f, "halted: {reason}"),
            Self::Event(event) => write!(f, "{event:?}"),
            Self::Applied(index, _) => write!(f, "applied {index}"),
            Self::Answered(ticket, outcome) => write!(f, "{ticket:?}: {outcome:?}"),
            Self::Frozen(ticket, _) => write!(f, "{ticket:?}: frozen"),
            Self::Transferred(ticket, outcome) => write!(f, "{ticket:?}: {outcome:?}"),
        }
    }
}

/// The status and metrics of a running node, as reported to the driver.
#[derive(Clone, Debug)]
pub struct DrivenReport {
    pub status: Status,
    pub metrics: Metrics,
    pub facts: LogFacts,
    pub tail: Vec<Entry>,
    pub(crate) histograms: Histograms,
    /// The number of clients that are waiting for an outcome.
    pub waiting: usize,
    pub present_version: u16,
    /// The store's notes about what it found on disk when the node started.
    pub notes: Arc<[String]>,
    /// The reason why the node cannot continue, if it has stopped itself.
    pub ended: Option<(String, HaltReason)>,
}

/// An unanswered request, kept so that the safety checker can verify the answer.
enum PendingRequest {
    Command { operation: u64, command: Bytes },
    InSession { operation: u64, stamp: Stamp, command: Bytes },
    Query { operation: u64, query: KvQuery },
    LocalQuery(KvQuery),
    Other,
}

/// A session command, which its client may send to several nodes.
struct SessionCommand {
    operation: u64,
    /// Whether the client has received the command's outcome.
    is_answered: bool,
}

/// Counts the messages that one node has received from another.
#[derive(Clone, Copy, Debug, Default)]
pub struct Received {
    pub messages: u64,
    pub bytes: u64,
}

/// The extra state that a `World` needs when an external driver controls it.
#[derive(Default)]
pub(super) struct DriverState {
    pub(super) events: Vec<HostEvent>,
    /// The newest message of each kind on each link.
    sent: BTreeMap<(NodeId, NodeId, MessageKind), SentMessage>,
    /// The counts of delivered messages, by sender and receiver.
    received: BTreeMap<(NodeId, NodeId), Received>,
    /// The number of corrupted messages that reached each node.
    damaged: BTreeMap<NodeId, u64>,
    /// The number of messages dropped by link rules since the driver last collected the counts.
    dropped: BTreeMap<(NodeId, NodeId, MessageKind), u64>,
    pending: BTreeMap<(usize, Ticket), PendingRequest>,
    /// The session commands, by session id and sequence number.
    session_commands: BTreeMap<(u64, u64), SessionCommand>,
    operations: u64,
    /// The host whose node most recently processed inputs.
    last_host: usize,
    /// Whether a seeded plan supplies clients and faults. The driver may still add its own.
    follows_plan: bool,
    pub(super) held_messages: HeldMessages,
}

impl DriverState {
    fn new_operation(&mut self) -> u64 {
        self.operations += 1;
        self.operations
    }
}

/// A simulated cluster that advances only when an external driver calls its methods.
pub struct DrivenWorld {
    pub(super) world: World<'static>,
    violation: Option<(Violation, NodeId)>,
}

impl DrivenPlan {
    pub(super) fn run_plan(&self) -> RunPlan {
        RunPlan {
            seed: self.seed,
            nodes: self.nodes,
            spares: self.spares,
            clients: 0,
            operations: 0,
            faults_us: u64::MAX,
            options: self.options.clone(),
            limits: FixedLimits::DEFAULT,
            mixed: false,
            baseline: Baseline::default(),
            client_timeout_ticks: self.client_timeout_ticks,
            session_clients: 0,
            session_limits: SessionLimits::DEFAULT,
            response_timeout_us: u64::MAX,
            think_us: 1,
            keys: 1,
            value_bytes: 0,
            base_delay_us: self.link_delay_us,
            disk: DiskRules {
                latency_us: DISK_US.0,
                jitter_us: DISK_US.1,
                torn_tail: TornTail { lost_per_million: 500_000, torn_per_million: 100_000 },
                ..DiskRules::default()
            },
            batch_us: 0,
            snapshot_us: 30_000,
            apply_us: 0,
            replays: false,
            upgrades: false,
            replaces_dir: false,
            has_operator: false,
            moves: false,
            beyond_model: false,
            faults: Vec::new(),
        }
    }
}

const fn host_index(node: NodeId) -> usize {
    node.0 as usize - 1
}

impl DrivenWorld {
    /// Creates a cluster at time 0 whose nodes are not yet running.
    #[must_use]
    pub fn new(plan: &DrivenPlan) -> Self {
        let mut world = World::new(plan.run_plan(), None);
        world.driven = Some(DriverState::default());
        Self { world, violation: None }
    }

    /// Creates a cluster whose clients and faults come from a seeded plan. Unless the driver
    /// intervenes, the run is identical to [`World::run`] of that plan.
    #[must_use]
    pub fn from_plan(plan: RunPlan) -> Self {
        let mut world = World::new(plan, None);
        // The safety checker identifies operations by number, so start the driver's numbers far
        // above any that the plan's clients use.
        world.driven = Some(DriverState { follows_plan: true, operations: 1 << 40, ..DriverState::default() });
        world.schedule_plan();
        Self { world, violation: None }
    }

    /// Returns whether the faults, including the link rules, come from a seeded plan.
    #[must_use]
    pub fn follows_plan(&self) -> bool {
        self.world.driven.as_ref().is_some_and(|driven| driven.follows_plan)
    }

    /// Returns whether a seeded run has finished, after which no more events occur.
    #[must_use]
    pub const fn is_over(&self) -> bool {
        self.world.is_over()
    }

    /// Returns the current link rules.
    #[must_use]
    pub const fn links(&self) -> &Rules {
        self.world.net.rules()
    }

    #[must_use]
    pub fn is_paused(&self, node: NodeId) -> bool {
        self.world.hosts[host_index(node)].is_paused()
    }

    /// Returns the first violation, if any, and the node that was the last to run before it.
    #[must_use]
    pub const fn violation(&self) -> Option<&(Violation, NodeId)> {
        self.violation.as_ref()
    }

    /// Returns the hash of all events so far.
    #[must_use]
    pub fn fingerprint(&self) -> u64 {
        self.world.trace.fingerprint()
    }

    /// Returns the time of the next scheduled event, in virtual microseconds.
    #[must_use]
    pub fn next_us(&self) -> Option<u64> {
        self.world.next_us().filter(|_| self.violation.is_none() && !self.world.is_over())
    }

    /// Runs all events that are due by `now_us`, and advances the virtual time to it.
    pub fn run_until(&mut self, now_us: u64) {
        self.change(|world| world.run_until(now_us));
    }

    /// Applies `change` to the world and records any violation. Does nothing after a violation.
    pub(super) fn change(&mut self, change: impl FnOnce(&mut World<'static>) -> CheckResult) {
        if self.violation.is_some() {
            return;
        }
        if let Err(violation) = change(&mut self.world) {
            let last_host = self.world.driven.as_ref().map_or(0, |driven| driven.last_host);
            self.violation = Some((*violation, World::id(last_host)));
        }
    }

    /// Returns the events since the last call.
    pub fn take_events(&mut self) -> Vec<HostEvent> {
        self.world.driven.as_mut().map(|driven| std::mem::take(&mut driven.events)).unwrap_or_default()
    }

    #[must_use]
    pub fn received(&self, from: NodeId, to: NodeId) -> Received {
        self.world.driven.as_ref().and_then(|driven| driven.received.get(&(from, to)).copied()).unwrap_or_default()
    }

    /// Returns a node's recently sent messages: the newest of each kind on each link.
    #[must_use]
    pub fn sent(&self, node: NodeId) -> Vec<SentMessage> {
        let all = self.world.driven.iter().flat_map(|driven| &driven.sent);
        let of_node = all.filter(|((from, ..), _)| *from == node).map(|(_, message)| *message);
        // A delayed message is remembered until it has arrived.
        of_node
            .filter(|message| message.due_us.unwrap_or(message.sent_us) + SENT_RETENTION_US >= self.world.now_us)
            .collect()
    }

    /// Returns the number of corrupted messages that reached a node.
    #[must_use]
    pub fn damaged(&self, node: NodeId) -> u64 {
        self.world.driven.as_ref().and_then(|driven| driven.damaged.get(&node).copied()).unwrap_or(0)
    }

    /// Returns how many messages link rules dropped since the last call, by sender, receiver and
    /// kind.
    pub fn take_dropped(&mut self) -> BTreeMap<(NodeId, NodeId, MessageKind), u64> {
        self.world.driven.as_mut().map(|driven| std::mem::take(&mut driven.dropped)).unwrap_or_default()
    }

    /// Builds a request by calling `input` with a new ticket (request id), and sends it to a node.
    /// Returns the ticket, or `None` if the node is not running or a violation has stopped the
    /// cluster.
    pub fn request(&mut self, node: NodeId, input: impl FnOnce(Ticket) -> NodeInput) -> Option<Ticket> {
        let host = host_index(node);
        if self.violation.is_some() || !self.world.hosts[host].is_up() {
            return None;
        }
        let ticket = self.world.hosts[host].new_ticket();
        let input = input(ticket);
        if let NodeInput::Submit { command, .. }
        | NodeInput::InSession { request: SessionRequest::Submit { command, .. }, .. } = &input
            && let Err(why) = KvCommand::decode(command)
        {
            // Reject the command here, because the safety checker could not model it.
            let why = format!("it is not a valid command for the simulated state machine: {why}").into();
            self.world.notify_driver(host, HostEventKind::Answered(ticket, ClientOutcome::NotApplied { why }));
            return Some(ticket);
        }
        self.change(|world| {
            world.record_request(host, ticket, &input);
            world.send_input(host, input)
        });
        Some(ticket)
    }

    /// Starts a stopped node after a short startup delay.
    pub fn start(&mut self, node: NodeId) {
        self.world.start_later(host_index(node), START_US);
    }

    /// Crashes a node as if its process were killed.
    pub fn crash(&mut self, node: NodeId) {
        self.change(|world| world.crash_for(host_index(node), false, None));
    }

    /// Pauses or resumes a node. Inputs are queued while the node is paused.
    pub fn set_paused(&mut self, node: NodeId, paused: bool) {
        let host = host_index(node);
        if paused {
            self.world.hosts[host].set_paused(true);
        } else {
            self.change(|world| world.resume(host));
        }
    }

    /// Replaces all link rules.
    pub fn set_links(&mut self, rules: Rules) {
        self.world.net.set_rules(rules);
    }

    /// Returns link rules without any faults.
    #[must_use]
    pub fn clean_links(&self) -> Rules {
        Rules::new(self.world.hosts.iter().map(|host| host.id), self.world.plan.base_delay_us)
    }

    /// Sets the faults of a node's disk. Their latencies add to the disk's normal latency.
    pub fn set_disk(&mut self, node: NodeId, faults: DiskRules) {
        let normal = &self.world.plan.disk;
        let rules = DiskRules {
            latency_us: normal.latency_us + faults.latency_us,
            jitter_us: normal.jitter_us + faults.jitter_us,
            torn_tail: normal.torn_tail,
            ..faults
        };
        let host = host_index(node);
        self.world.hosts[host].disk_faults.set_rules(rules);
        self.change(|world| world.start_writing(host));
    }

    /// Sets the length of a node's tick, in thousandths of the normal length.
    pub fn set_clock(&mut self, node: NodeId, permille: u64) {
        let now_us = self.world.now_us;
        self.world.hosts[host_index(node)].clock.set_pace(permille, now_us);
    }

    /// Corrupts a byte in the log or snapshot of a stopped node, and returns a description of the
    /// location.
    pub fn flip_byte(&mut self, node: NodeId, check_snapshot: bool) -> Result<String, String> {
        let host = host_index(node);
        if !self.world.may_damage(host) {
            return Err("the cluster cannot tolerate another damaged disk".to_owned());
        }
        let disk = self.world.hosts[host].disk.clone();
        let flipped = if check_snapshot { disk.flip_snapshot_byte()? } else { disk.flip_log_byte()? };
        self.world.checker.damaged(node);
        self.world.hosts[host].damaged = true;
        Ok(flipped)
    }

    /// Removes all entries from a stopped node's disk without notifying the safety checker.
    #[cfg(test)]
    pub(crate) fn lose_log(&mut self, node: NodeId) {
        self.world.hosts[host_index(node)].disk.lose_synced_from(Index(1));
    }

    /// Returns a node's status and metrics, or `None` if it is not running.
    pub fn report(&mut self, node: NodeId) -> Option<DrivenReport> {
        let now_us = self.world.now_us;
        self.world.hosts[host_index(node)].driven_report(now_us)
    }
}

// Hooks that report the world's activity to an external driver.
impl World<'_> {
    pub(super) fn notify_driver(&mut self, host: usize, event_kind: HostEventKind) {
        let node = Self::id(host);
        let at_us = self.now_us;
        if let Some(driven) = &mut self.driven {
            driven.events.push(HostEvent { node, at_us, kind: event_kind });
        }
    }

    /// Returns whether the external driver is the only source of requests and faults.
    pub(super) fn is_driven(&self) -> bool {
        self.driven.as_ref().is_some_and(|driven| !driven.follows_plan)
    }

    /// Reports an event caused by the seeded plan, if a driver is observing that plan.
    pub(super) fn report_planned(&mut self, host: usize, event: impl FnOnce() -> HostEventKind) {
        if self.driven.as_ref().is_some_and(|driven| driven.follows_plan) {
            self.notify_driver(host, event());
        }
    }

    pub(super) fn record_turn(&mut self, host: usize) {
        if let Some(driven) = &mut self.driven {
            driven.last_host = host;
        }
    }

    pub(super) fn record_received(&mut self, envelope: &Envelope) {
        self.record_delivery(envelope);
        let Envelope { from, to, message, .. } = envelope;
        if let Some(driven) = &mut self.driven {
            let received = driven.received.entry((*from, *to)).or_default();
            received.messages += 1;
            received.bytes += message.cost_bytes();
        }
    }

    pub(super) fn record_sent(&mut self, envelope: &Envelope, due_us: Option<u64>) {
        if let Some(driven) = &mut self.driven {
            let sent = SentMessage::new(envelope, self.now_us, due_us);
            driven.sent.insert((envelope.from, sent.to, sent.kind), sent);
        }
    }

    pub(super) fn record_damaged(&mut self, to: NodeId) {
        if let Some(driven) = &mut self.driven {
            *driven.damaged.entry(to).or_default() += 1;
        }
    }

    pub(super) fn record_dropped(&mut self, from: NodeId, to: NodeId, kind: MessageKind) {
        if let Some(driven) = &mut self.driven {
            *driven.dropped.entry((from, to, kind)).or_default() += 1;
        }
    }

    pub(super) fn report_started(&mut self, host: usize) {
        self.notify_driver(host, HostEventKind::Started);
    }

    pub(super) fn report_halted(&mut self, host: usize, reason: &str, halt_reason: HaltReason) {
        self.notify_driver(host, HostEventKind::Halted(reason.to_owned(), halt_reason));
    }

    /// Discards the driver's pending requests to a node that has crashed.
    pub(super) fn drop_pending_requests(&mut self, host: usize) {
        if let Some(driven) = &mut self.driven {
            driven.pending.retain(|(owner, _), _| *owner != host);
        }
    }

    /// Registers a request with the safety checker before a node receives it.
    fn record_request(&mut self, host: usize, ticket: Ticket, input: &NodeInput) {
        let Some(driven) = &mut self.driven else { return };
        let pending = match input {
            NodeInput::Submit { command, .. } => {
                let operation = driven.new_operation();
                self.checker.invoked(operation, Some(command));
                PendingRequest::Command { operation, command: command.clone() }
            }
            NodeInput::InSession { request: SessionRequest::Submit { stamp, command }, .. } => {
                // Forget the commands of this session that the client no longer waits for.
                driven
                    .session_commands
                    .retain(|(session, number), _| *session != stamp.session || *number >= stamp.unanswered);
                let key = (stamp.session, stamp.number);
                let known = driven.session_commands.get(&key).map(|session_commands| session_commands.operation);
                let operation = known.unwrap_or_else(|| driven.new_operation());
                if known.is_none() {
                    self.checker.invoked(operation, Some(command));
                    driven.session_commands.insert(key, SessionCommand { operation, is_answered: false });
                }
                PendingRequest::InSession { operation, stamp: *stamp, command: command.clone() }
            }
            NodeInput::Read { query, .. } => match KvQuery::decode(query) {
                Ok(query) => {
                    let operation = driven.new_operation();
                    self.checker.invoked(operation, None);
                    PendingRequest::Query { operation, query }
                }
                Err(_) => PendingRequest::Other,
            },
            NodeInput::ReadLocal { query, .. } => {
                KvQuery::decode(query).map_or(PendingRequest::Other, PendingRequest::LocalQuery)
            }
            _ => PendingRequest::Other,
        };
        driven.pending.insert((host, ticket), pending);
    }

    /// Passes the answer to a driver's request to the safety checker.
    fn check_answer(&mut self, host: usize, ticket: Ticket, outcome: &ClientOutcome) -> CheckResult {
        let Some(driven) = &mut self.driven else { return Ok(()) };
        let Some(pending) = driven.pending.remove(&(host, ticket)) else { return Ok(()) };
        match (pending, outcome) {
            (PendingRequest::Command { operation, command }, ClientOutcome::Applied { position, reply }) => {
                self.checker.write_returned(operation, &command, *position, reply)
            }
            (
                PendingRequest::Command { operation, command },
                ClientOutcome::NotLeader { .. } | ClientOutcome::Busy { .. } | ClientOutcome::NotApplied { .. },
            ) => self.checker.refused(operation, Some(&command)),
            (PendingRequest::Command { operation, .. }, _) => {
                self.checker.unknown(operation);
                Ok(())
            }
            (PendingRequest::InSession { operation, stamp, command }, ClientOutcome::Applied { position, reply }) => {
                self.checker.replied_in_session(operation, *position, reply)?;
                let session_commands = driven.session_commands.get_mut(&(stamp.session, stamp.number));
                match session_commands.filter(|session_commands| !session_commands.is_answered) {
                    Some(session_commands) => {
                        session_commands.is_answered = true;
                        self.checker.write_returned(operation, &command, *position, reply)
                    }
                    None => Ok(()),
                }
            }
            (PendingRequest::Query { operation, query }, ClientOutcome::Value { index, reply }) => {
                self.checker.read_returned(operation, &query, *index, reply)
            }
            (PendingRequest::Query { operation, .. }, _) => self.checker.refused(operation, None),
            (PendingRequest::LocalQuery(query), ClientOutcome::Value { index, reply }) => {
                self.checker.local_read(Self::id(host), &query, *index, reply)
            }
            (PendingRequest::InSession { .. } | PendingRequest::LocalQuery(_) | PendingRequest::Other, _) => Ok(()),
        }
    }

    /// Reports a node's output to the driver. Returns the output if the simulator must still
    /// execute it.
    pub(super) fn route_to_driver(
        &mut self,
        host: usize,
        output: NodeOutput,
    ) -> Result<Option<NodeOutput>, Box<Violation>> {
        let Some(driven) = &self.driven else { return Ok(Some(output)) };
        if driven.follows_plan
            && let NodeOutput::Answer(ticket, _) | NodeOutput::Frozen(ticket, _) | NodeOutput::Transferred(ticket, _) =
                &output
            && !driven.pending.contains_key(&(host, *ticket))
        {
            // This answer is for one of the plan's simulated clients, not for the driver.
            return Ok(Some(output));
        }
        let kind = match output {
            NodeOutput::Answer(ticket, outcome) => {
                self.check_answer(host, ticket, &outcome)?;
                HostEventKind::Answered(ticket, outcome)
            }
            NodeOutput::Frozen(ticket, state) => HostEventKind::Frozen(ticket, state),
            NodeOutput::Transferred(ticket, outcome) => HostEventKind::Transferred(ticket, outcome),
            NodeOutput::Event(event) => {
                self.notify_driver(host, HostEventKind::Event(event.clone()));
                return Ok(Some(NodeOutput::Event(event)));
            }
            NodeOutput::Applied { index, command } => {
                self.notify_driver(host, HostEventKind::Applied(index, command.clone()));
                return Ok(Some(NodeOutput::Applied { index, command }));
            }
            output => return Ok(Some(output)),
        };
        self.notify_driver(host, kind);
        Ok(None)
    }
}
