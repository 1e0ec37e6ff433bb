//! A cluster that somebody outside drives: its clients, operators and faults are asked for, not drawn.
//!
//! Whoever drives it says how far time has come, asks nodes, puts rules on links and disks, and takes what happened. Only what
//! machines do by themselves comes from the seed: election timeouts, and how long disks take.
//!
//! Kept true: the judge sees every event, as in a run from a seed; after a violation nothing happens any more; equal seeds and
//! equal requests at equal times give equal events.
//! Not here: who drives it (`engine/native/simulated/`).

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;

use super::climate::Climate;
use super::custody::Custody;
use super::plan::RunPlan;
use super::world::World;
use crate::check::{CheckResult, Violation};
use crate::machine::kv::{KvCommand, KvQuery};
use crate::machine::sessions::{SessionLimits, SessionRequest, Stamp};
use crate::node::driver::Trouble;
use crate::node::meters::{Histograms, LogFacts, Metrics};
use crate::node::{ClientOutcome, FrozenState, NodeInput, NodeOutput};
use crate::raft::{
    Entry, Envelope, Event, FixedLimits, Index, MessageKind, NodeId, Options, Status, Ticket, Ticks, TransferError,
};
use crate::storage::faults::{DiskRules, TornTail};
use crate::transport::faults::Rules;
use crate::transport::sent::{REMEMBERED_US, SentMessage};

/// How long a write takes without faults, and a sync, in microseconds: at least, and how much longer at most.
const DISK_US: (u64, u64) = (200, 600);

/// How long it takes to start a node, in microseconds.
const START_US: u64 = 50_000;

/// The cluster to be driven.
#[derive(Clone, Debug)]
pub struct DrivenPlan {
    pub seed: u64,
    /// Members at first.
    pub nodes: u64,
    /// Nodes that can be started and added later.
    pub spares: u64,
    /// Of every node, except for its id.
    pub options: Options,
    /// After how many ticks a node answers a waiting client that the outcome is unknown.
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
    pub what: HostEventKind,
}

/// See [`HostEvent`].
pub enum HostEventKind {
    /// It has started and takes part.
    Started,
    /// It ended because of a fault of the plan.
    Crashed,
    /// The plan does something, in words.
    Planned(String),
    /// It stopped itself, for a reason.
    Halted(String, Trouble),
    Event(Event),
    /// It applied a client's command.
    Applied(Index, Bytes),
    Answered(Ticket, ClientOutcome),
    /// The state that a client asked for; the answer follows.
    Frozen(Ticket, Box<FrozenState>),
    Transferred(Ticket, Result<NodeId, TransferError>),
}

impl std::fmt::Debug for HostEventKind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Started => write!(f, "started"),
            Self::Crashed => write!(f, "crashed"),
            Self::Planned(what) => write!(f, "planned: {what}"),
            Self::Halted(why, _) => write!(f, "halted: {why}"),
            Self::Event(event) => write!(f, "{event:?}"),
            Self::Applied(index, _) => write!(f, "applied {index}"),
            Self::Answered(ticket, outcome) => write!(f, "{ticket:?}: {outcome:?}"),
            Self::Frozen(ticket, _) => write!(f, "{ticket:?}: frozen"),
            Self::Transferred(ticket, outcome) => write!(f, "{ticket:?}: {outcome:?}"),
        }
    }
}

/// What a node that runs tells of itself.
#[derive(Clone, Debug)]
pub struct DrivenReport {
    pub status: Status,
    pub metrics: Metrics,
    pub facts: LogFacts,
    pub tail: Vec<Entry>,
    pub(crate) histograms: Histograms,
    /// Clients that wait for an outcome.
    pub waiting: usize,
    pub present_version: u16,
    /// What was found on its disk at its start.
    pub notes: Arc<[String]>,
    /// Why it cannot go on, if it cannot.
    pub ended: Option<(String, Trouble)>,
}

/// What a node was asked for, for the judge.
enum PendingRequest {
    Command { operation: u64, command: Bytes },
    InSession { operation: u64, stamp: Stamp, command: Bytes },
    Query { operation: u64, query: KvQuery },
    LocalQuery(KvQuery),
    Other,
}

/// A command of a session, which may be sent to several nodes.
struct Numbered {
    operation: u64,
    /// Its client was told the outcome.
    is_answered: bool,
}

/// Messages from one node that have reached another.
#[derive(Clone, Copy, Debug, Default)]
pub struct Received {
    pub messages: u64,
    pub bytes: u64,
}

/// What is kept of a world that is driven.
#[derive(Default)]
pub(super) struct Driven {
    pub(super) happened: Vec<HostEvent>,
    /// The newest message of each kind on each link.
    sent: BTreeMap<(NodeId, NodeId, MessageKind), SentMessage>,
    /// Messages that reached each node, by sender and receiver.
    received: BTreeMap<(NodeId, NodeId), Received>,
    /// Messages that reached each node damaged.
    damaged: BTreeMap<NodeId, u64>,
    /// Messages that a rule dropped and that were not told yet.
    dropped: BTreeMap<(NodeId, NodeId, MessageKind), u64>,
    asked: BTreeMap<(usize, Ticket), PendingRequest>,
    /// By session and number.
    numbered: BTreeMap<(u64, u64), Numbered>,
    operations: u64,
    /// The node that did something last.
    last: usize,
    /// Clients and faults come from a seed; who drives it only looks on, or does more.
    follows_plan: bool,
    pub(super) custody: Custody,
}

impl Driven {
    fn new_operation(&mut self) -> u64 {
        self.operations += 1;
        self.operations
    }
}

/// See the module.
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
            climate: Climate::default(),
            client_timeout_ticks: self.client_timeout_ticks,
            session_clients: 0,
            session_limits: SessionLimits::DEFAULT,
            patience_us: u64::MAX,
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
            copies: false,
            operates: false,
            moves: false,
            beyond_model: false,
            faults: Vec::new(),
        }
    }
}

const fn place(node: NodeId) -> usize {
    node.0 as usize - 1
}

impl DrivenWorld {
    /// A cluster at time 0 whose nodes do not run yet.
    #[must_use]
    pub fn new(plan: &DrivenPlan) -> Self {
        let mut world = World::new(plan.run_plan(), None);
        world.driven = Some(Driven::default());
        Self { world, violation: None }
    }

    /// The run of a seed, with its clients and faults, for somebody who looks on. As long as nothing else is asked it is the
    /// same as [`World::run`] of that plan.
    #[must_use]
    pub fn of_plan(plan: RunPlan) -> Self {
        let mut world = World::new(plan, None);
        // The judge knows the operations of its clients by number.
        world.driven = Some(Driven { follows_plan: true, operations: 1 << 40, ..Driven::default() });
        world.schedule_plan();
        Self { world, violation: None }
    }

    /// Whether its faults come from a seed: then links are as they are there.
    #[must_use]
    pub fn follows_plan(&self) -> bool {
        self.world.driven.as_ref().is_some_and(|driven| driven.follows_plan)
    }

    /// Whether the run of a seed has come to its end; then nothing happens any more.
    #[must_use]
    pub const fn is_over(&self) -> bool {
        self.world.is_over()
    }

    /// What is done to links.
    #[must_use]
    pub const fn links(&self) -> &Rules {
        self.world.net.rules()
    }

    #[must_use]
    pub fn is_paused(&self, node: NodeId) -> bool {
        self.world.hosts[place(node)].is_paused()
    }

    /// The broken property, and the node that did something last.
    #[must_use]
    pub const fn violation(&self) -> Option<&(Violation, NodeId)> {
        self.violation.as_ref()
    }

    /// Hash of all events so far.
    #[must_use]
    pub fn fingerprint(&self) -> u64 {
        self.world.trace.fingerprint()
    }

    /// When something happens next by itself, in microseconds of virtual time.
    #[must_use]
    pub fn next_us(&self) -> Option<u64> {
        self.world.next_us().filter(|_| self.violation.is_none() && !self.world.is_over())
    }

    /// Lets all happen that is due; then it is `now_us`.
    pub fn run_until(&mut self, now_us: u64) {
        self.change(|world| world.run_until(now_us));
    }

    /// Changes something, unless a rule was broken before.
    pub(super) fn change(&mut self, change: impl FnOnce(&mut World<'static>) -> CheckResult) {
        if self.violation.is_some() {
            return;
        }
        if let Err(violation) = change(&mut self.world) {
            let last = self.world.driven.as_ref().map_or(0, |driven| driven.last);
            self.violation = Some((*violation, World::id(last)));
        }
    }

    /// What happened since this was asked last.
    pub fn take_happened(&mut self) -> Vec<HostEvent> {
        self.world.driven.as_mut().map(|driven| std::mem::take(&mut driven.happened)).unwrap_or_default()
    }

    #[must_use]
    pub fn received(&self, from: NodeId, to: NodeId) -> Received {
        self.world.driven.as_ref().and_then(|driven| driven.received.get(&(from, to)).copied()).unwrap_or_default()
    }

    /// The messages that a node has sent recently: the newest of each kind on each link.
    #[must_use]
    pub fn sent(&self, node: NodeId) -> Vec<SentMessage> {
        let all = self.world.driven.iter().flat_map(|driven| &driven.sent);
        let of_node = all.filter(|((from, ..), _)| *from == node).map(|(_, message)| *message);
        // A delayed message is remembered until it has arrived.
        of_node
            .filter(|message| message.due_us.unwrap_or(message.sent_us) + REMEMBERED_US >= self.world.now_us)
            .collect()
    }

    /// Messages that reached a node damaged.
    #[must_use]
    pub fn damaged(&self, node: NodeId) -> u64 {
        self.world.driven.as_ref().and_then(|driven| driven.damaged.get(&node).copied()).unwrap_or(0)
    }

    /// Messages that rules dropped since this was asked last, by sender, receiver and kind.
    pub fn take_dropped(&mut self) -> BTreeMap<(NodeId, NodeId, MessageKind), u64> {
        self.world.driven.as_mut().map(|driven| std::mem::take(&mut driven.dropped)).unwrap_or_default()
    }

    /// Asks a node; `input` gets the ticket of the answer. `None`: it does not run.
    pub fn ask(&mut self, node: NodeId, input: impl FnOnce(Ticket) -> NodeInput) -> Option<Ticket> {
        let host = place(node);
        if self.violation.is_some() || !self.world.hosts[host].is_up() {
            return None;
        }
        let ticket = self.world.hosts[host].new_ticket();
        let input = input(ticket);
        if let NodeInput::Submit { command, .. }
        | NodeInput::InSession { request: SessionRequest::Submit { command, .. }, .. } = &input
            && let Err(why) = KvCommand::decode(command)
        {
            // The judge could not follow it.
            let why = format!("it is not a valid command for the simulated state machine: {why}").into();
            self.world.tell_driver(host, HostEventKind::Answered(ticket, ClientOutcome::NotApplied { why }));
            return Some(ticket);
        }
        self.change(|world| {
            world.note_asked(host, ticket, &input);
            world.give(host, input)
        });
        Some(ticket)
    }

    /// Starts a node that does not run; a moment later it does.
    pub fn start(&mut self, node: NodeId) {
        self.world.start_later(place(node), START_US);
    }

    /// Ends a node as if its process were killed.
    pub fn crash(&mut self, node: NodeId) {
        self.change(|world| world.crash_for(place(node), false, None));
    }

    /// Freezes a node, or lets it go on. What reaches it meanwhile waits.
    pub fn set_paused(&mut self, node: NodeId, paused: bool) {
        let host = place(node);
        if paused {
            self.world.hosts[host].set_paused(true);
        } else {
            self.change(|world| world.resume(host));
        }
    }

    /// Puts these rules on links, in the place of all others.
    pub fn set_links(&mut self, rules: Rules) {
        self.world.net.set_rules(rules);
    }

    /// Links without faults between all nodes.
    #[must_use]
    pub fn clean_links(&self) -> Rules {
        Rules::new(self.world.hosts.iter().map(|host| host.id), self.world.plan.base_delay_us)
    }

    /// Does this to a disk, beyond what it is like without faults.
    pub fn set_disk(&mut self, node: NodeId, faults: DiskRules) {
        let usual = &self.world.plan.disk;
        let rules = DiskRules {
            latency_us: usual.latency_us + faults.latency_us,
            jitter_us: usual.jitter_us + faults.jitter_us,
            torn_tail: usual.torn_tail,
            ..faults
        };
        let host = place(node);
        self.world.hosts[host].disk_faults.set_rules(rules);
        self.change(|world| world.start_writing(host));
    }

    /// Lets the clock of a node run so that a tick takes so many thousandths of its usual length.
    pub fn set_clock(&mut self, node: NodeId, permille: u64) {
        let now_us = self.world.now_us;
        self.world.hosts[place(node)].clock.set_pace(permille, now_us);
    }

    /// Flips a byte on the disk of a node that does not run, in its log or in its snapshot; says where.
    pub fn flip_byte(&mut self, node: NodeId, in_snapshot: bool) -> Result<String, String> {
        let host = place(node);
        if !self.world.may_damage(host) {
            return Err("the cluster cannot tolerate another damaged disk".to_owned());
        }
        let disk = self.world.hosts[host].disk.clone();
        let flipped = if in_snapshot { disk.flip_snapshot_byte()? } else { disk.flip_log_byte()? };
        self.world.judge.damaged(node);
        self.world.hosts[host].damaged = true;
        Ok(flipped)
    }

    /// Removes all entries from the disk of a node that does not run, and does not tell the judge.
    #[cfg(test)]
    pub(crate) fn lose_log(&mut self, node: NodeId) {
        self.world.hosts[place(node)].disk.lose_synced_from(Index(1));
    }

    /// What a node tells of itself; `None` while it does not run.
    pub fn report(&mut self, node: NodeId) -> Option<DrivenReport> {
        let now_us = self.world.now_us;
        self.world.hosts[place(node)].driven_report(now_us)
    }
}

// What a world tells whoever drives it.
impl World<'_> {
    pub(super) fn tell_driver(&mut self, host: usize, what: HostEventKind) {
        let (node, at_us) = (Self::id(host), self.now_us);
        if let Some(driven) = &mut self.driven {
            driven.happened.push(HostEvent { node, at_us, what });
        }
    }

    /// Whether nothing is done to it but what is asked for.
    pub(super) fn is_driven(&self) -> bool {
        self.driven.as_ref().is_some_and(|driven| !driven.follows_plan)
    }

    /// Tells who looks on what the plan does.
    pub(super) fn note_planned(&mut self, host: usize, what: impl FnOnce() -> HostEventKind) {
        if self.driven.as_ref().is_some_and(|driven| driven.follows_plan) {
            self.tell_driver(host, what());
        }
    }

    pub(super) fn note_stepped(&mut self, host: usize) {
        if let Some(driven) = &mut self.driven {
            driven.last = host;
        }
    }

    pub(super) fn note_received(&mut self, envelope: &Envelope) {
        self.note_arrived(envelope);
        let Envelope { from, to, message, .. } = envelope;
        if let Some(driven) = &mut self.driven {
            let received = driven.received.entry((*from, *to)).or_default();
            received.messages += 1;
            received.bytes += message.cost_bytes();
        }
    }

    pub(super) fn note_sent(&mut self, envelope: &Envelope, due_us: Option<u64>) {
        if let Some(driven) = &mut self.driven {
            let sent = SentMessage::new(envelope, self.now_us, due_us);
            driven.sent.insert((envelope.from, sent.to, sent.kind), sent);
        }
    }

    pub(super) fn note_damaged(&mut self, to: NodeId) {
        if let Some(driven) = &mut self.driven {
            *driven.damaged.entry(to).or_default() += 1;
        }
    }

    pub(super) fn note_dropped(&mut self, from: NodeId, to: NodeId, kind: MessageKind) {
        if let Some(driven) = &mut self.driven {
            *driven.dropped.entry((from, to, kind)).or_default() += 1;
        }
    }

    pub(super) fn note_started(&mut self, host: usize) {
        self.tell_driver(host, HostEventKind::Started);
    }

    pub(super) fn note_halted(&mut self, host: usize, why: &str, trouble: Trouble) {
        self.tell_driver(host, HostEventKind::Halted(why.to_owned(), trouble));
    }

    /// What nobody waits for any more, as the node is gone.
    pub(super) fn forget_asked(&mut self, host: usize) {
        if let Some(driven) = &mut self.driven {
            driven.asked.retain(|(of, _), _| *of != host);
        }
    }

    /// Tells the judge of a request that a node is about to get.
    fn note_asked(&mut self, host: usize, ticket: Ticket, input: &NodeInput) {
        let Some(driven) = &mut self.driven else { return };
        let asked = match input {
            NodeInput::Submit { command, .. } => {
                let operation = driven.new_operation();
                self.judge.invoked(operation, Some(command));
                PendingRequest::Command { operation, command: command.clone() }
            }
            NodeInput::InSession { request: SessionRequest::Submit { stamp, command }, .. } => {
                // What the client does not wait for any more.
                driven.numbered.retain(|(session, number), _| *session != stamp.session || *number >= stamp.unanswered);
                let key = (stamp.session, stamp.number);
                let known = driven.numbered.get(&key).map(|numbered| numbered.operation);
                let operation = known.unwrap_or_else(|| driven.new_operation());
                if known.is_none() {
                    self.judge.invoked(operation, Some(command));
                    driven.numbered.insert(key, Numbered { operation, is_answered: false });
                }
                PendingRequest::InSession { operation, stamp: *stamp, command: command.clone() }
            }
            NodeInput::Read { query, .. } => match KvQuery::decode(query) {
                Ok(query) => {
                    let operation = driven.new_operation();
                    self.judge.invoked(operation, None);
                    PendingRequest::Query { operation, query }
                }
                Err(_) => PendingRequest::Other,
            },
            NodeInput::ReadLocal { query, .. } => {
                KvQuery::decode(query).map_or(PendingRequest::Other, PendingRequest::LocalQuery)
            }
            _ => PendingRequest::Other,
        };
        driven.asked.insert((host, ticket), asked);
    }

    /// Judges what a client is told.
    fn judge_answer(&mut self, host: usize, ticket: Ticket, outcome: &ClientOutcome) -> CheckResult {
        let Some(driven) = &mut self.driven else { return Ok(()) };
        let Some(asked) = driven.asked.remove(&(host, ticket)) else { return Ok(()) };
        match (asked, outcome) {
            (PendingRequest::Command { operation, command }, ClientOutcome::Applied { position, reply }) => {
                self.judge.write_returned(operation, &command, *position, reply)
            }
            (
                PendingRequest::Command { operation, command },
                ClientOutcome::NotLeader { .. } | ClientOutcome::Busy { .. } | ClientOutcome::NotApplied { .. },
            ) => self.judge.refused(operation, Some(&command)),
            (PendingRequest::Command { operation, .. }, _) => {
                self.judge.unknown(operation);
                Ok(())
            }
            (PendingRequest::InSession { operation, stamp, command }, ClientOutcome::Applied { position, reply }) => {
                self.judge.replied_in_session(operation, *position, reply)?;
                let numbered = driven.numbered.get_mut(&(stamp.session, stamp.number));
                match numbered.filter(|numbered| !numbered.is_answered) {
                    Some(numbered) => {
                        numbered.is_answered = true;
                        self.judge.write_returned(operation, &command, *position, reply)
                    }
                    None => Ok(()),
                }
            }
            (PendingRequest::Query { operation, query }, ClientOutcome::Value { index, reply }) => {
                self.judge.read_returned(operation, &query, *index, reply)
            }
            (PendingRequest::Query { operation, .. }, _) => self.judge.refused(operation, None),
            (PendingRequest::LocalQuery(query), ClientOutcome::Value { index, reply }) => {
                self.judge.local_read(Self::id(host), &query, *index, reply)
            }
            (PendingRequest::InSession { .. } | PendingRequest::LocalQuery(_) | PendingRequest::Other, _) => Ok(()),
        }
    }

    /// Takes the outputs that are for whoever drives the world; gives what the world has to carry out itself.
    pub(super) fn for_driver(&mut self, host: usize, output: NodeOutput) -> Result<Option<NodeOutput>, Box<Violation>> {
        let Some(driven) = &self.driven else { return Ok(Some(output)) };
        if driven.follows_plan
            && let NodeOutput::Answer(ticket, _) | NodeOutput::Frozen(ticket, _) | NodeOutput::Transferred(ticket, _) =
                &output
            && !driven.asked.contains_key(&(host, *ticket))
        {
            // The world's own clients asked for it.
            return Ok(Some(output));
        }
        let what = match output {
            NodeOutput::Answer(ticket, outcome) => {
                self.judge_answer(host, ticket, &outcome)?;
                HostEventKind::Answered(ticket, outcome)
            }
            NodeOutput::Frozen(ticket, state) => HostEventKind::Frozen(ticket, state),
            NodeOutput::Transferred(ticket, outcome) => HostEventKind::Transferred(ticket, outcome),
            NodeOutput::Event(event) => {
                self.tell_driver(host, HostEventKind::Event(event.clone()));
                return Ok(Some(NodeOutput::Event(event)));
            }
            NodeOutput::Applied { index, command } => {
                self.tell_driver(host, HostEventKind::Applied(index, command.clone()));
                return Ok(Some(NodeOutput::Applied { index, command }));
            }
            output => return Ok(Some(output)),
        };
        self.tell_driver(host, what);
        Ok(None)
    }
}
