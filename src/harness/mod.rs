//! A deterministic harness for stepping Raft cores one message or disk write at a time.
//!
//! Use it for teaching, testing and debugging. A [`Core`] combines a [`Raft`] with a simulated disk
//! and a state machine that records its commands. [`Cores`] holds a cluster of them and the
//! messages in flight. Nothing happens until you call a method. See `examples/core_by_hand.rs` to
//! get started, or [`json`] for a JSON interface.
//!
//! Writes are synced and entries are applied immediately unless the disk or state machine is paused
//! with [`Cores::hold_disk`] or [`Cores::hold_machine`].
//!
//! Invariants: a crash loses exactly the unsynced writes. A message is sent once the write it
//! depends on is synced (`OutgoingMessage::after`), and stays in flight until it is delivered or dropped.

mod disk;
#[doc(hidden)]
pub mod json;
mod machine;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

pub use disk::{Disk, Stored};
pub use machine::Machine;

use crate::raft::{
    ChangeMembers, Configuration, Effects, Entry, EntryKind, Envelope, Event, EventKind, Index, Input, LogPosition,
    MemberChange, NodeId, Options, Outcome, OutgoingMessage, Persist, Proposal, Raft, Recovered, SnapshotMeta, Status,
    TICK_US, Ticket, Ticks,
};

/// The number of deliveries after which [`Cores::stabilize`] gives up.
const DELIVERIES_MAX: usize = 100_000;

/// A Raft core with its simulated environment.
#[derive(Clone, Debug)]
pub struct Core {
    /// The options the node was started with.
    pub options: Options,
    /// The Raft core, or `None` while the node is crashed.
    pub raft: Option<Raft>,
    /// The node's clock, in microseconds. It advances only when the node receives a tick.
    pub clock_us: u64,
    /// The simulated disk.
    pub disk: Disk,
    /// The state machine.
    pub machine: Machine,
    /// Messages that wait for a write to be synced, oldest first.
    pub outbox: Vec<OutgoingMessage>,
    /// All responses to clients, oldest first.
    pub answers: Vec<(Ticket, Outcome)>,
    /// All events, oldest first.
    pub events: Vec<EventKind>,
    /// Whether the core's requests to take a snapshot are ignored.
    pub snapshots_held: bool,
    /// Whether installation is paused, so that a received snapshot is written to disk but not
    /// installed.
    pub installs_held: bool,
    installing: Option<SnapshotMeta>,
}

impl Core {
    fn new(options: Options) -> Self {
        Self {
            options,
            raft: None,
            clock_us: 0,
            disk: Disk::default(),
            machine: Machine::default(),
            outbox: Vec::new(),
            answers: Vec::new(),
            events: Vec::new(),
            snapshots_held: false,
            installs_held: false,
            installing: None,
        }
    }

    /// Returns the positions of the log entries. For a crashed node, they are read from its disk.
    #[must_use]
    pub fn log(&self) -> Vec<LogPosition> {
        let Some(raft) = &self.raft else {
            return self.disk.synced.entries.iter().map(Entry::position).collect();
        };
        let status = raft.status();
        let indexes = (status.first_index.0..=status.last.index.0).map(Index);
        indexes.filter_map(|index| raft.entry(index)).map(Entry::position).collect()
    }

    /// Discards all state except the synced contents of the disk.
    fn crash(&mut self) {
        self.raft = None;
        self.machine = Machine::default();
        self.disk.queue.clear();
        self.disk.held = false;
        self.outbox.clear();
        self.snapshots_held = false;
        self.installs_held = false;
        self.installing = None;
    }

    fn start(&mut self, seed: u64) {
        let synced = &mut self.disk.synced;
        synced.epoch = synced.epoch.next();
        if let Some((meta, body)) = &synced.snapshot {
            self.machine = Machine::restore(meta, body);
            self.disk.files.insert(meta.last, body.clone());
        }
        let quarantine = self.disk.lost.then(|| "the log is shorter than its mark".to_owned());
        let seed = seed.wrapping_add(synced.epoch.0 << 32);
        let recovered = Recovered { promised: self.disk.promised, ..synced.recovered(quarantine) };
        self.raft = Some(Raft::new(self.options.clone(), recovered, seed));
    }
}

/// A cluster of cores. Methods that take a node ID panic if the node does not exist.
#[derive(Clone, Debug)]
pub struct Cores<O = ()> {
    /// All nodes, including crashed ones.
    pub nodes: BTreeMap<NodeId, Core>,
    /// Messages in flight, oldest first.
    pub wire: Vec<Envelope>,
    /// The links that drop every message, as pairs of sender and receiver.
    pub cuts: BTreeSet<(NodeId, NodeId)>,
    /// The observer that is notified of all activity.
    pub observer: O,
    seed: u64,
    last_ticket: u64,
}

impl Cores {
    /// Creates a cluster of `count` new nodes, numbered from 1.
    #[must_use]
    pub fn new(count: u64) -> Self {
        let configuration = Configuration::first(count);
        Self::observed((1..=count).map(|id| Options::new(NodeId(id), configuration.clone())), 1, ())
    }
}

impl<O: Observer> Cores<O> {
    /// Creates a cluster that reports its activity to `observer`, with one node per item of
    /// `options`. `seed` determines the election timeouts.
    pub fn observed(options: impl IntoIterator<Item = Options>, seed: u64, observer: O) -> Self {
        let nodes: BTreeMap<_, _> = options.into_iter().map(|options| (options.id, Core::new(options))).collect();
        let mut cores = Self { nodes, wire: Vec::new(), cuts: BTreeSet::new(), observer, seed, last_ticket: 0 };
        for id in cores.ids() {
            cores.restart(id);
        }
        cores
    }

    /// Returns all node IDs in ascending order.
    pub fn ids(&self) -> Vec<NodeId> {
        self.nodes.keys().copied().collect()
    }

    /// Returns a node, whether running or crashed.
    pub fn node(&self, id: NodeId) -> &Core {
        self.nodes.get(&id).unwrap_or_else(|| panic!("there is no {id}"))
    }

    /// Returns a mutable reference to a node.
    pub fn node_mut(&mut self, id: NodeId) -> &mut Core {
        self.nodes.get_mut(&id).unwrap_or_else(|| panic!("there is no {id}"))
    }

    /// Returns a node's core. Panics if the node has crashed.
    pub fn raft(&self, id: NodeId) -> &Raft {
        self.node(id).raft.as_ref().unwrap_or_else(|| panic!("{id} has crashed"))
    }

    /// Returns a node's status. Panics if the node has crashed.
    pub fn status(&self, id: NodeId) -> Status {
        self.raft(id).status()
    }

    /// Returns `true` if the node is running.
    pub fn is_up(&self, id: NodeId) -> bool {
        self.node(id).raft.is_some()
    }

    /// Returns the leader with the highest term, if any.
    pub fn leader(&self) -> Option<NodeId> {
        let leading = self.nodes.values().filter_map(|node| node.raft.as_ref()).filter(|raft| raft.is_leader());
        leading.max_by_key(|raft| raft.current_term()).map(Raft::id)
    }

    /// Returns the latest outcome of a client request.
    pub fn answer(&self, id: NodeId, ticket: Ticket) -> Option<&Outcome> {
        self.node(id).answers.iter().rev().find(|(other, _)| *other == ticket).map(|(_, outcome)| outcome)
    }
}

// Time and clients.
impl<O: Observer> Cores<O> {
    /// Passes an input to a node and performs its effects. A crashed node ignores the input.
    pub fn step(&mut self, id: NodeId, input: Input) {
        if self.is_up(id) {
            self.feed_input(id, input);
            self.run_until_idle(id);
            self.observe(id, Activity::Settled);
        }
    }

    /// Advances one node's clock.
    pub fn tick(&mut self, id: NodeId, ticks: Ticks) {
        for _ in 0..ticks {
            self.step(id, Input::Tick);
        }
    }

    /// Advances every node's clock.
    pub fn tick_all(&mut self, ticks: Ticks) {
        for _ in 0..ticks {
            for id in self.ids() {
                self.step(id, Input::Tick);
            }
        }
    }

    /// Advances every node's clock, delivering all messages after each tick.
    pub fn run(&mut self, ticks: Ticks) {
        for _ in 0..ticks {
            self.tick_all(1);
            self.stabilize();
        }
    }

    /// Advances a node's clock until it starts an election or a pre-vote.
    ///
    /// Returns the elapsed ticks, or `None` if it does not campaign within three times its maximum
    /// election timeout.
    pub fn campaign(&mut self, id: NodeId) -> Option<Ticks> {
        let seen = self.node(id).events.len();
        let ticks_max = 3 * self.node(id).options.longest_election_timeout_after(u32::MAX);
        (1..=ticks_max).find(|_| {
            self.tick(id, 1);
            let new = self.node(id).events.get(seen..).unwrap_or_default();
            new.iter().any(|event| matches!(event, EventKind::ElectionTimeout { .. }))
        })
    }

    /// Asks a node to replicate a command.
    pub fn propose(&mut self, id: NodeId, command: impl AsRef<[u8]>) -> Ticket {
        let ticket = self.next_ticket();
        let command = Bytes::copy_from_slice(command.as_ref());
        self.step(id, Input::Propose(Proposal { ticket, kind: EntryKind::Command, command, proposed_at_us: 0 }));
        ticket
    }

    /// Asks a node to change the membership, based on that node's current configuration.
    pub fn change_members(&mut self, id: NodeId, changes: impl IntoIterator<Item = MemberChange>) -> Ticket {
        let ticket = self.next_ticket();
        let changes = changes.into_iter().collect();
        let decided_on = Some(self.status(id).configuration.index());
        self.step(id, Input::ChangeMembers(ChangeMembers { ticket, changes, decided_on }));
        ticket
    }

    /// Starts a new node with an empty configuration.
    pub fn join(&mut self, options: &Options) {
        let id = options.id;
        self.nodes.insert(id, Core::new(Options { configuration: Configuration::unknown(), ..options.clone() }));
        self.restart(id);
    }

    /// Asks a node for a linearizable read.
    pub fn read(&mut self, id: NodeId) -> Ticket {
        let ticket = self.next_ticket();
        self.step(id, Input::Read(ticket));
        ticket
    }

    /// Requests a leadership transfer to `to`, or to the best candidate if `to` is `None`.
    pub fn transfer(&mut self, id: NodeId, to: Option<NodeId>) -> Ticket {
        let ticket = self.next_ticket();
        self.step(id, Input::Transfer { ticket, to });
        ticket
    }

    fn next_ticket(&mut self) -> Ticket {
        self.last_ticket += 1;
        Ticket(self.last_ticket)
    }
}

// Crashes, disks and state machines.
impl<O: Observer> Cores<O> {
    /// Crashes a node, discarding its unsynced writes.
    pub fn crash(&mut self, id: NodeId) {
        self.node_mut(id).crash();
    }

    /// Restarts a node from its disk, crashing it first if it is running.
    pub fn restart(&mut self, id: NodeId) {
        let seed = self.seed;
        let node = self.node_mut(id);
        node.crash();
        node.start(seed);
        self.run_until_idle(id);
    }

    /// Replaces a node's disk contents with `stored`, and restarts it. Only the start count
    /// (`epoch`) is kept from the old disk.
    pub fn start_from(&mut self, id: NodeId, stored: Stored) {
        let disk = &mut self.node_mut(id).disk;
        let epoch = disk.synced.epoch;
        *disk = Disk { synced: Stored { epoch, ..stored }, ..Disk::default() };
        self.restart(id);
    }

    /// Queues a node's writes until [`Cores::sync`] or [`Cores::release_disk`] is called.
    pub fn hold_disk(&mut self, id: NodeId) {
        self.node_mut(id).disk.held = true;
    }

    /// Syncs all queued writes and resumes automatic syncing.
    pub fn release_disk(&mut self, id: NodeId) {
        self.node_mut(id).disk.held = false;
        self.sync(id, usize::MAX);
    }

    /// Syncs the oldest `count` queued writes together, like a single fsync.
    pub fn sync(&mut self, id: NodeId, count: usize) {
        for input in self.sync_writes(id, count) {
            self.step(id, input);
        }
    }

    /// Pauses a node's state machine.
    pub fn hold_machine(&mut self, id: NodeId) {
        self.node_mut(id).machine.held = true;
    }

    /// Resumes a node's state machine and applies the queued entries.
    pub fn release_machine(&mut self, id: NodeId) {
        self.node_mut(id).machine.held = false;
        if let Some(input) = self.apply_queue(id) {
            self.step(id, input);
        }
    }

    /// Installs the pending snapshot and resumes automatic installation.
    pub fn release_install(&mut self, id: NodeId) {
        self.node_mut(id).installs_held = false;
        if let Some(input) = self.install(id) {
            self.step(id, input);
        }
    }

    /// Takes a snapshot as of entry `at`. Panics if that entry is unapplied or compacted.
    pub fn snapshot(&mut self, id: NodeId, at: Index) {
        let last = self.raft(id).entry(at).unwrap_or_else(|| panic!("entry {at} is not in the log of {id}"));
        let node = self.node(id);
        let request = disk::request_at(last, self.raft(id).configuration_at(at).clone());
        let (meta, body) = node.machine.at(at).snapshot(request);
        self.node_mut(id).disk.files.insert(meta.last, body);
        self.step(id, Input::SnapshotTaken(meta));
    }
}

// Messages.
impl<O: Observer> Cores<O> {
    /// Delivers the in-flight message at index `position` of [`Cores::wire`].
    pub fn deliver_at(&mut self, position: usize) {
        let envelope = self.wire.remove(position);
        self.deliver_message(envelope);
    }

    /// Delivers an arbitrary message. It is lost if the link is cut or the receiver has crashed.
    pub fn deliver_message(&mut self, envelope: Envelope) {
        let to = envelope.to;
        if self.cuts.contains(&(envelope.from, to)) {
            self.report_lost(&envelope, LossReason::Cut);
        } else if self.is_up(to) {
            self.step(to, Input::Receive(envelope));
        } else {
            self.report_lost(&envelope, LossReason::ReceiverCrashed);
        }
    }

    /// Drops the in-flight message at index `position` of [`Cores::wire`].
    pub fn drop_at(&mut self, position: usize) {
        let envelope = self.wire.remove(position);
        self.report_lost(&envelope, LossReason::Dropped);
    }

    /// Removes and returns the matching in-flight messages.
    pub fn take_where(&mut self, wanted: impl Fn(&Envelope) -> bool) -> Vec<Envelope> {
        let (taken, left) = std::mem::take(&mut self.wire).into_iter().partition(wanted);
        self.wire = left;
        taken
    }

    /// Delivers the matching messages that are already in flight, and returns their count.
    pub fn deliver_where(&mut self, wanted: impl Fn(&Envelope) -> bool) -> usize {
        let messages = self.take_where(wanted);
        let count = messages.len();
        for envelope in messages {
            self.deliver_message(envelope);
        }
        count
    }

    /// Drops the matching in-flight messages and returns their count.
    pub fn drop_where(&mut self, wanted: impl Fn(&Envelope) -> bool) -> usize {
        let messages = self.take_where(wanted);
        for envelope in &messages {
            self.report_lost(envelope, LossReason::Dropped);
        }
        messages.len()
    }

    /// Delivers messages until none remain. Panics if the nodes never stop sending.
    pub fn stabilize(&mut self) {
        let is_stable = self.stabilize_among(&self.ids());
        let next = self.wire.iter().take(5).map(Envelope::to_string).collect::<Vec<_>>().join("\n");
        assert!(is_stable, "{DELIVERIES_MAX} messages were delivered and there are always new ones:\n{next}");
    }

    /// Delivers messages among the given nodes, and returns `true` if they become idle.
    ///
    /// Messages to other nodes are dropped, and messages from other nodes stay in flight.
    pub fn stabilize_among(&mut self, ids: &[NodeId]) -> bool {
        for _ in 0..DELIVERIES_MAX {
            let moves = |envelope: &Envelope| ids.contains(&envelope.from) || !ids.contains(&envelope.to);
            let Some(position) = self.wire.iter().position(moves) else { return true };
            if ids.contains(&self.wire[position].to) { self.deliver_at(position) } else { self.drop_at(position) }
        }
        false
    }

    /// Cuts all links between nodes of different sides.
    pub fn partition(&mut self, sides: &[Vec<NodeId>]) {
        for (position, side) in sides.iter().enumerate() {
            for (a, b) in side.iter().flat_map(|a| sides[position + 1..].iter().flatten().map(move |b| (*a, *b))) {
                self.cuts.extend([(a, b), (b, a)]);
            }
        }
    }

    /// Cuts all links of a node.
    pub fn isolate(&mut self, id: NodeId) {
        let others = self.ids().into_iter().filter(|other| *other != id).collect();
        self.partition(&[vec![id], others]);
    }

    /// Restores all links.
    pub fn heal(&mut self) {
        self.cuts.clear();
    }

    fn report_lost(&mut self, envelope: &Envelope, reason: LossReason) {
        self.observe(envelope.from, Activity::Lost(envelope, reason));
    }
}

// Performing the effects of a core.
impl<O: Observer> Cores<O> {
    fn observe(&mut self, id: NodeId, activity: Activity<'_>) {
        self.observer.observe(id, activity, &self.nodes);
    }

    fn feed_input(&mut self, id: NodeId, input: Input) {
        self.observe(id, Activity::Input(&input));
        let node = self.node_mut(id);
        if input == Input::Tick {
            node.clock_us += TICK_US;
        }
        if let Some(raft) = &mut node.raft {
            raft.step(node.clock_us, input);
        }
    }

    /// Performs a core's effects until it produces no more.
    fn run_until_idle(&mut self, id: NodeId) {
        while let Some(raft) = &mut self.node_mut(id).raft {
            let effects = raft.take_effects();
            if effects == Effects::default() {
                return;
            }
            for input in self.perform_effects(id, effects) {
                self.feed_input(id, input);
            }
        }
    }

    /// Performs one batch of effects, and returns the inputs that report their completion.
    fn perform_effects(&mut self, id: NodeId, effects: Effects) -> Vec<Input> {
        let Effects { sends, persist, apply, replies, events, take_snapshot, read_chunks } = effects;
        for event in events {
            self.observe(id, Activity::Event(&event));
            let node = self.node_mut(id);
            if event.kind == EventKind::QuarantineLeft {
                node.disk.lost = false;
                node.disk.promised = None;
            }
            node.events.push(event.kind);
        }
        for (ticket, outcome) in replies {
            self.observe(id, Activity::Answer(ticket, &outcome));
            self.node_mut(id).answers.push((ticket, outcome));
        }
        if let Some(write) = persist {
            self.observe(id, Activity::Write(&write));
            self.node_mut(id).disk.queue.push_back(write);
        }
        let node = self.node_mut(id);
        node.outbox.extend(sends);
        let count = if node.disk.held { 0 } else { usize::MAX };
        let mut inputs = self.sync_writes(id, count);
        let node = self.node_mut(id);
        if let Some(request) = take_snapshot.filter(|_| !node.snapshots_held) {
            let (meta, body) = node.machine.snapshot(request);
            node.disk.files.insert(meta.last, body);
            inputs.push(Input::SnapshotTaken(meta));
        }
        node.machine.queue.extend(apply.iter().cloned());
        if !node.machine.held {
            inputs.extend(self.apply_queue(id));
        }
        inputs.extend(read_chunks.into_iter().map(|request| self.node(id).disk.read_chunk(request)));
        inputs
    }

    /// Syncs the oldest `count` writes as one group, and sends the messages that waited for them.
    fn sync_writes(&mut self, id: NodeId, count: usize) -> Vec<Input> {
        let mut synced = None;
        for _ in 0..count {
            let node = self.node_mut(id);
            let Some(write) = node.disk.sync_one() else { break };
            if let Some(snapshot) = write.snapshot.as_ref().filter(|snapshot| snapshot.discard_log) {
                let held = node.machine.held;
                let body = node.disk.files.get(&snapshot.meta.last).cloned().unwrap_or_default();
                node.machine = Machine { held, ..Machine::restore(&snapshot.meta, &body) };
                node.installing = Some(snapshot.meta.clone());
            }
            self.observe(id, Activity::Synced(&write));
            synced = Some(Input::Persisted(write.point));
        }
        self.flush_outbox(id);
        synced.into_iter().chain(self.install(id)).collect()
    }

    /// Sends each message in the outbox if the disk write that it waits for is synced.
    fn flush_outbox(&mut self, id: NodeId) {
        let node = self.node_mut(id);
        if node.outbox.is_empty() {
            return;
        }
        let unsynced = node.disk.queue.front().map_or(u64::MAX, |write| write.point.number);
        let (ready, waiting): (Vec<_>, Vec<_>) = std::mem::take(&mut node.outbox)
            .into_iter()
            .partition(|send| send.after.is_none_or(|after| after < unsynced));
        node.outbox = waiting;
        for send in ready {
            self.observe(id, Activity::Sent(&send));
            if self.cuts.contains(&(id, send.envelope.to)) {
                self.report_lost(&send.envelope, LossReason::Cut);
            } else {
                self.wire.push(send.envelope);
            }
        }
    }

    fn install(&mut self, id: NodeId) -> Option<Input> {
        let node = self.node_mut(id);
        if node.installs_held { None } else { node.installing.take().map(Input::SnapshotInstalled) }
    }

    fn apply_queue(&mut self, id: NodeId) -> Option<Input> {
        let node = self.node_mut(id);
        let durable = node.disk.synced.last().index;
        let mut applied = Vec::new();
        for entry in std::mem::take(&mut node.machine.queue) {
            assert!(entry.index <= durable, "{id} applies {} and only {durable} is durable", entry.index);
            node.machine.apply(&entry);
            applied.push((entry.index, node.machine.digest));
        }
        (!applied.is_empty()).then_some(Input::Applied(applied))
    }
}

/// Something that happened on one node. It is reported to an [`Observer`].
#[derive(Clone, Copy, Debug)]
#[non_exhaustive]
pub enum Activity<'a> {
    /// The core is about to process this input, which may be an incoming message.
    Input(&'a Input),
    /// All effects of an input have been performed.
    Settled,
    /// The core emitted an event.
    Event(&'a Event),
    /// The core responded to a client request.
    Answer(Ticket, &'a Outcome),
    /// The core requested this write.
    Write(&'a Persist),
    /// The node's disk has synced this write.
    Synced(&'a Persist),
    /// The node sent this message.
    Sent(&'a OutgoingMessage),
    /// A message from the node was lost.
    Lost(&'a Envelope, LossReason),
}

/// The reason a message was lost.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum LossReason {
    /// The message was explicitly dropped.
    Dropped,
    /// The link to the receiver is cut.
    Cut,
    /// The receiver has crashed.
    ReceiverCrashed,
}

/// Receives all activity in a cluster, in order. The implementation for `()` ignores it.
///
/// The observer sees each node's state at the time of the activity. For example, when a message is
/// sent, the observer can check that the write it depends on is already on disk.
pub trait Observer {
    /// Reports `activity` on `node`. `nodes` holds the current state of every node.
    fn observe(&mut self, node: NodeId, activity: Activity<'_>, nodes: &BTreeMap<NodeId, Core>);
}

impl Observer for () {
    fn observe(&mut self, _node: NodeId, _activity: Activity<'_>, _nodes: &BTreeMap<NodeId, Core>) {}
}
