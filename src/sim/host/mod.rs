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

mod clock;
mod disk;
mod lease_settings;
mod lifecycle;
mod situations;
mod turn;
mod volume;

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::sync::Arc;

use self::clock::LocalClock;
use self::disk::StoreRecords;
use self::lease_settings::LeaseSettings;
use super::context::Context;
use super::coverage::Situation;
use super::events::{Action, HostTask, SimEvent};
use super::invariants::{Invariants, VotingPromise};
use super::plan::{RunPlan, Stream};
use crate::machine::sessions::Stamp;
use crate::node::driver::HaltReason;
use crate::node::group_commit::Group;
use crate::node::meters::{Histograms, LogFacts, Metrics};
use crate::node::tracer::Tracer;
use crate::node::{Node, NodeInput};
use crate::raft::{Configuration, Entry, Envelope, Epoch, Index, NodeId, Options, Role, Status, Term, Ticket};
use crate::storage::Snapshots;
use crate::storage::Storage;
use crate::storage::faults::DiskFaults;
use crate::storage::memory::{MemoryDisk, MemoryStorage};

/// Returns the id of the node that runs on the host with this index.
pub(super) const fn node_id(host: usize) -> NodeId {
    NodeId(host as u64 + 1)
}

/// Returns the index of the host on which a node runs.
pub(super) const fn host_index(node: NodeId) -> usize {
    node.0 as usize - 1
}

/// The status and metrics of a running node, as reported to the driver.
#[derive(Clone, Debug)]
pub(crate) struct DrivenReport {
    pub status: Status,
    pub metrics: Metrics,
    pub facts: LogFacts,
    pub tail: Vec<Entry>,
    pub data: Option<crate::model::DataSample>,
    pub(crate) histograms: Histograms,
    pub sizes: crate::node::resources::Sizes,
    /// Diagnostic messages from opening the store when the node started.
    pub notes: Arc<[String]>,
    pub damage: Option<String>,
    /// The reason why the node cannot continue, if it has stopped itself.
    pub ended: Option<(String, HaltReason)>,
}

/// A crash that will occur between two outputs of a node.
#[derive(Clone, Copy)]
pub(super) struct PlannedCrash {
    /// The number of outputs that are still executed before the crash.
    pub(super) outputs_left: u64,
    /// Whether the host loses power, so that unsynced writes may be lost.
    pub(super) power: bool,
    pub(super) down_us: u64,
}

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
    records: StoreRecords,
    /// The time since which a write has been waiting for the disk.
    unsynced_since_us: Option<u64>,
    /// Inputs that the node has not yet processed.
    inbox: Vec<NodeInput>,
    tick_due: bool,
    turn_scheduled: bool,
    paused: bool,
    /// Maps each unanswered ticket (request id) to the id of its client operation.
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
            records: StoreRecords::default(),
            unsynced_since_us: None,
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
    id: NodeId,
    /// A counter that increases with every start and every stop of the node.
    incarnation: u64,
    running: Option<Incarnation>,
    pub(super) disk: MemoryDisk,
    disk_faults: DiskFaults,
    volume: volume::Volume,
    pub(super) options: Options,
    settings: LeaseSettings,
    /// The promise that this node gave its leader before restarting: not to vote for another node.
    promise: Option<VotingPromise>,
    /// The maximum duration of a batch of state machine work, in microseconds. Zero makes the work
    /// instantaneous.
    work_us: u64,
    seed: u64,
    pub(super) clock: LocalClock,
    last_ticket: u64,
    planned_crash: Option<PlannedCrash>,
    /// The target of the node's current leadership transfer.
    transfer_target: Option<NodeId>,
    /// Whether the node can never run again.
    is_permanently_down: bool,
    /// Whether the stored term and vote are lost, so that the next start will fail.
    has_lost_vote: bool,
    /// Whether the disk was damaged and the log has not yet been repaired.
    damaged: bool,
    /// Whether the snapshots were corrupted since the last start. Repairing the log does not repair
    /// them.
    has_corrupt_snapshots: bool,
    /// Whether an unsynced write has ever survived a crash of this host.
    has_unsynced_survivors: bool,
    /// Whether the data directory was replaced by an older or empty one, so peers refuse the node.
    is_replaced: bool,
    /// Whether the safety checker models this node. The checker cannot model a node after an
    /// operator has broken Raft's assumptions.
    is_checked: bool,
    /// Diagnostic messages from the last time that the store was opened.
    notes: Arc<[String]>,
    damage: Option<String>,
}

impl Host {
    fn new(id: NodeId, plan: &RunPlan) -> Self {
        let mut rng = plan.rng(Stream::Disk).fork(id.0);
        let mut disk_faults = DiskFaults::new(rng.next_u64());
        disk_faults.set_rules(plan.disk.clone());
        Self {
            id,
            incarnation: 0,
            running: None,
            disk: MemoryDisk::new(),
            volume: volume::Volume::new(plan, id),
            disk_faults,
            options: plan.options_of(id),
            settings: LeaseSettings::default(),
            promise: None,
            work_us: plan.apply_us,
            seed: plan.rng(Stream::Nodes).fork(id.0).next_u64(),
            clock: LocalClock::new(plan.clock_permille(host_index(id))),
            last_ticket: 0,
            planned_crash: None,
            transfer_target: None,
            is_permanently_down: false,
            has_lost_vote: false,
            damaged: false,
            has_corrupt_snapshots: false,
            has_unsynced_survivors: false,
            is_replaced: false,
            is_checked: true,
            notes: Arc::default(),
            damage: None,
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
    pub(super) fn is_up_and_not_installing(&self) -> bool {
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

    pub(super) const fn incarnation(&self) -> u64 {
        self.incarnation
    }

    pub(super) const fn is_permanently_down(&self) -> bool {
        self.is_permanently_down
    }

    /// Returns whether any future attempt to start the node will fail.
    pub(super) const fn cannot_restart(&self) -> bool {
        self.is_permanently_down || self.has_lost_vote
    }

    /// Returns whether the data directory was replaced, which makes the node unusable.
    pub(super) const fn is_replaced(&self) -> bool {
        self.is_replaced
    }

    /// Returns whether a node is unreliable: it is permanently down, or its disk may have lost data
    /// that it acknowledged.
    pub(super) fn is_unreliable(&self, ctx: &Context<'_>) -> bool {
        self.is_permanently_down || self.damaged || self.is_replaced() || ctx.checker.is_quarantined(self.id)
    }

    /// Returns whether the safety checker currently verifies this node's outputs.
    pub(super) fn is_modeled(&self, ctx: &Context<'_>) -> bool {
        self.is_checked && !ctx.is_memory_corrupted()
    }

    /// Stops passing this node's activity to the safety checker.
    pub(super) const fn disable_checker(&mut self) {
        self.is_checked = false;
    }

    /// Returns whether every known peer has the same lease settings as this node.
    pub(super) fn lease_settings_agree(&self) -> bool {
        self.settings.agree()
    }

    /// Sets the maximum duration of a batch of state machine work.
    pub(super) const fn set_work_us(&mut self, work_us: u64) {
        self.work_us = work_us;
    }

    /// Ends any clock fault.
    pub(super) fn heal_clock(&mut self, ctx: &Context<'_>) {
        self.clock.set_tick_length(ctx.plan.clock_permille(self.index()), ctx.now_us());
    }

    /// Returns an action that sends this node a request with a new ticket (request id).
    pub(super) fn request(&mut self, build: impl FnOnce(Ticket) -> NodeInput) -> Action {
        let input = build(self.new_ticket());
        self.input(input)
    }

    const fn input(&self, input: NodeInput) -> Action {
        Action::Input { host: self.index(), input }
    }

    const fn index(&self) -> usize {
        host_index(self.id)
    }

    fn schedule(&self, ctx: &mut Context<'_>, wait_us: u64, task: HostTask) {
        ctx.schedule(wait_us, SimEvent::Host { host: self.index(), incarnation: self.incarnation, task });
    }

    pub(super) fn schedule_tick(&self, ctx: &mut Context<'_>) {
        self.schedule(ctx, self.clock.tick_us(), HostTask::Tick);
    }

    /// Returns the node's status and metrics, or `None` if the node is not running.
    pub(super) fn status_and_metrics(&mut self, now_us: u64) -> Option<(Status, Metrics)> {
        let clock_us = self.clock.now_us(now_us);
        let incarnation = self.running.as_mut()?;
        let node = &mut incarnation.node;
        let status = node.status();
        let unsynced_us = incarnation.unsynced_since_us.map(|since_us| now_us.saturating_sub(since_us));
        let metrics = Metrics { unsynced_us, ..node.meters().metrics(clock_us, &status) };
        Some((status, metrics))
    }

    /// Returns the node's report for an external driver, or `None` if the node is not running.
    pub(super) fn driven_report(&mut self, now_us: u64) -> Option<DrivenReport> {
        let (status, metrics) = self.status_and_metrics(now_us)?;
        let node = &mut self.running.as_mut()?.node;
        Some(DrivenReport {
            metrics,
            facts: node.log_facts(&status),
            tail: node.tail(status.last.index),
            data: node.data_sample(),
            histograms: node.meters().histograms(),
            sizes: node.sizes(),
            notes: Arc::clone(&self.notes),
            damage: self.damage.clone(),
            ended: node.halt_reason(),
            status,
        })
    }
}

/// All hosts of a run, in order of their node ids.
pub(super) struct Hosts {
    hosts: Vec<Host>,
    /// Whether a leader has crashed since the last election.
    leader_crashed: bool,
}

impl Deref for Hosts {
    type Target = [Host];

    fn deref(&self) -> &[Host] {
        &self.hosts
    }
}

impl DerefMut for Hosts {
    fn deref_mut(&mut self) -> &mut [Host] {
        &mut self.hosts
    }
}

impl Hosts {
    pub(super) fn new(plan: &RunPlan) -> Self {
        Self { hosts: (1..=plan.all_nodes()).map(|id| Host::new(NodeId(id), plan)).collect(), leader_crashed: false }
    }

    /// Returns the host of the running leader with the highest term.
    pub(super) fn leader(&self) -> Option<usize> {
        let leading = self.hosts.iter().enumerate().filter_map(|(index, host)| Some((host.leader_term()?, index)));
        leading.max().map(|(_, index)| index)
    }

    /// Returns the nodes that are permanently down or may have lost acknowledged data.
    pub(super) fn unreliable(&self, ctx: &Context<'_>) -> Vec<NodeId> {
        (0..self.hosts.len()).filter(|host| self.hosts[*host].is_unreliable(ctx)).map(node_id).collect()
    }

    /// Returns whether this host's disk can be damaged without exceeding the number of damaged
    /// disks that the cluster tolerates.
    pub(super) fn may_damage(&self, ctx: &Context<'_>, host: usize) -> bool {
        let mut unreliable = self.unreliable(ctx);
        unreliable.push(node_id(host));
        ctx.plan.beyond_model || can_spare(ctx, &unreliable)
    }

    /// Returns whether the reliable nodes are a majority of every configuration that may take
    /// effect.
    pub(super) fn has_reliable_majority(&self, ctx: &Context<'_>) -> bool {
        can_spare(ctx, &self.unreliable(ctx))
    }

    /// Updates the coverage counters for a delivered message. Also tells the receiver the sender's
    /// lease settings, as a real handshake would.
    pub(super) fn record_arrival(&mut self, ctx: &mut Context<'_>, envelope: &Envelope, receiver_incarnation: u64) {
        let promised_ticks = self.hosts[host_index(envelope.from)].settings.current_ticks();
        let receiver = &mut self.hosts[host_index(envelope.to)];
        if ctx.plan.options.leases {
            receiver.settings.record_peer(envelope.from, promised_ticks);
        }
        ctx.coverage.hit_if(Situation::MessageToNewIncarnation, receiver.incarnation != receiver_incarnation);
        receiver.count_arrival(ctx, &envelope.message);
    }
}

/// Returns whether every configuration that may take effect has a majority without `nodes`.
fn can_spare(ctx: &Context<'_>, nodes: &[NodeId]) -> bool {
    ctx.checker.possible_members().all(|configuration| configuration.is_majority(|voter| !nodes.contains(&voter)))
}
