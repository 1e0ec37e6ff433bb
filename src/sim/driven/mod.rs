//! A simulated cluster whose clients, operators and faults are controlled by an external driver.
//!
//! The driver advances time, sends requests, sets link and disk rules, and collects the events. The
//! seed determines only election timeouts and disk latencies.
//!
//! The safety checker sees every event, as it does in a seeded run, and the first violation stops
//! the cluster. The same seed and the same requests at the same times give the same events.

mod driver;

use std::collections::BTreeMap;

pub(super) use self::driver::Driver;
pub(crate) use self::driver::{HostEvent, HostEventKind};
use super::events::SimEvent;
use super::host::{DrivenReport, PlannedCrash, host_index, node_id};
use super::network::{MessageLabel, Received};
use super::plan::{Baseline, RunPlan};
use super::world::World;
use crate::machine::kv::KvCommand;
use crate::machine::sessions::{SessionLimits, SessionRequest};
use crate::model::sent::SentMessage;
use crate::node::{ClientOutcome, NodeInput};
use crate::raft::{FixedLimits, Index, MessageKind, NodeId, Options, Role, Term, Ticket, Ticks};
use crate::safety::{CheckResult, Violation};
use crate::storage::faults::{DiskRules, TornTail};
use crate::transport::faults::{MessagePattern, Rules};

/// The minimum latency and the maximum jitter of a healthy write or sync, in microseconds.
const DISK_US: (u64, u64) = (200, 600);

/// How long it takes to start a node, in microseconds.
const START_US: u64 = 50_000;

/// The configuration of an externally driven cluster.
#[derive(Clone, Debug)]
pub(crate) struct DrivenPlan {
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
            replaces_dir: false,
            fills_disks: false,
            has_operator: false,
            moves: false,
            beyond_model: false,
            faults: Vec::new(),
        }
    }
}

/// The role, term and commit index of a running node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct NodeProgress {
    pub role: Role,
    pub term: Term,
    pub commit: Index,
}

/// A simulated cluster that advances only when an external driver calls its methods.
pub(crate) struct DrivenWorld {
    world: World<'static>,
    violation: Option<(Violation, NodeId)>,
}

impl DrivenWorld {
    /// Creates a cluster at time 0 whose nodes are not yet running.
    pub(crate) fn new(plan: &DrivenPlan) -> Self {
        let mut world = World::new(plan.run_plan(), None);
        world.driver = Some(Driver::default());
        world.network.enable_tap();
        Self { world, violation: None }
    }

    /// Creates a cluster whose clients and faults come from a seeded plan. Unless the driver
    /// intervenes, the run is identical to [`World::run`] of that plan.
    pub(crate) fn from_plan(plan: RunPlan) -> Self {
        let mut world = World::new(plan, None);
        world.driver = Some(Driver::following_plan());
        world.network.enable_tap();
        world.schedule_plan();
        Self { world, violation: None }
    }

    /// Returns whether the faults, including the link rules, come from a seeded plan.
    pub(crate) fn follows_plan(&self) -> bool {
        self.world.driver.as_ref().is_some_and(Driver::follows_plan)
    }

    /// Returns whether a seeded run has finished, after which no more events occur.
    pub(crate) const fn is_over(&self) -> bool {
        self.world.ctx.is_over()
    }

    /// Returns the current link rules.
    pub(crate) const fn links(&self) -> &Rules {
        self.world.network.rules()
    }

    pub(crate) fn is_paused(&self, node: NodeId) -> bool {
        self.world.hosts[host_index(node)].is_paused()
    }

    /// Returns the first violation, if any, and the node that was the last to run before it.
    pub(crate) const fn violation(&self) -> Option<&(Violation, NodeId)> {
        self.violation.as_ref()
    }

    /// Returns the hash of all events so far.
    #[cfg(test)]
    pub(crate) fn fingerprint(&self) -> u64 {
        self.world.ctx.trace.fingerprint()
    }

    /// Returns the time of the next scheduled event, in virtual microseconds.
    pub(crate) fn next_us(&self) -> Option<u64> {
        self.world.ctx.queue.next_us().filter(|_| self.violation.is_none() && !self.world.ctx.is_over())
    }

    /// Runs all events that are due by `now_us`, and advances the virtual time to it.
    pub(crate) fn run_until(&mut self, now_us: u64) {
        self.change(|world| world.run_until(now_us));
    }

    /// Applies `change` to the world and records any violation. Does nothing after a violation.
    fn change(&mut self, change: impl FnOnce(&mut World<'static>) -> CheckResult) {
        if self.violation.is_some() {
            return;
        }
        if let Err(violation) = change(&mut self.world) {
            let last_host = self.world.driver.as_ref().map_or(0, Driver::last_host);
            self.violation = Some((*violation, node_id(last_host)));
        }
    }

    /// Returns the events since the last call.
    pub(crate) fn take_events(&mut self) -> Vec<HostEvent> {
        self.world.driver.as_mut().map_or_default(Driver::take_events)
    }

    pub(crate) fn received(&self, from: NodeId, to: NodeId) -> Received {
        self.world.network.tap().received(from, to)
    }

    /// Returns a node's recently sent messages: the newest of each kind on each link.
    pub(crate) fn sent(&self, node: NodeId) -> Vec<SentMessage> {
        self.world.network.tap().sent(node, self.world.ctx.now_us())
    }

    /// Returns the number of corrupted messages that reached a node.
    pub(crate) fn damaged(&self, node: NodeId) -> u64 {
        self.world.network.tap().damaged(node)
    }

    /// Returns how many messages link rules dropped since the last call, by sender, receiver and
    /// kind.
    pub(crate) fn take_dropped(&mut self) -> BTreeMap<(NodeId, NodeId, MessageKind), u64> {
        self.world.network.tap_mut().take_dropped()
    }

    /// Builds a request by calling `input` with a new ticket (request id), and sends it to a node.
    /// Returns the ticket, or `None` if the node is not running or a violation has stopped the
    /// cluster.
    pub(crate) fn request(&mut self, node: NodeId, input: impl FnOnce(Ticket) -> NodeInput) -> Option<Ticket> {
        let host = host_index(node);
        if self.violation.is_some() || !self.world.hosts[host].is_up() {
            return None;
        }
        let ticket = self.world.hosts[host].new_ticket();
        let input = input(ticket);
        if let NodeInput::Submit { command, .. }
        | NodeInput::InSession { request: SessionRequest::Submit { command, .. }, .. } = &input
            && let Err(reason) = KvCommand::decode(command)
        {
            // Reject an invalid command before it reaches the node, because the safety checker can
            // only model valid commands.
            let reason = format!("it is not a valid command for the simulated state machine: {reason}").into();
            self.world.notify_driver(host, HostEventKind::Answered(ticket, ClientOutcome::NotApplied { reason }));
            return Some(ticket);
        }
        self.change(|world| {
            if let Some(driver) = &mut world.driver {
                driver.record_request(&mut world.ctx, host, ticket, &input);
            }
            world.send_input(host, input)
        });
        Some(ticket)
    }

    /// Starts a stopped node after a short startup delay.
    pub(crate) fn start(&mut self, node: NodeId) {
        self.world.hosts[host_index(node)].start_later(&mut self.world.ctx, START_US);
    }

    /// Crashes a node as if its process were killed.
    pub(crate) fn crash(&mut self, node: NodeId) {
        self.change(|world| world.crash(host_index(node), false, None));
    }

    /// Pauses or resumes a node. Inputs are queued while the node is paused.
    pub(crate) fn set_paused(&mut self, node: NodeId, paused: bool) {
        let host = host_index(node);
        if paused {
            self.world.hosts[host].set_paused(true);
        } else {
            self.change(|world| world.resume(host));
        }
    }

    /// Replaces all link rules.
    pub(crate) fn set_links(&mut self, rules: Rules) {
        self.world.network.set_rules(rules);
    }

    /// Returns the link rules of a fault-free network.
    pub(crate) fn clean_links(&self) -> Rules {
        self.world.network.clean_rules()
    }

    /// Sets the faults of a node's disk. Their latencies add to the disk's normal latency.
    pub(crate) fn set_disk(&mut self, node: NodeId, faults: DiskRules) {
        let normal = &self.world.ctx.plan.disk;
        let rules = DiskRules {
            latency_us: normal.latency_us + faults.latency_us,
            jitter_us: normal.jitter_us + faults.jitter_us,
            torn_tail: normal.torn_tail,
            ..faults
        };
        let host = host_index(node);
        self.world.hosts[host].set_disk_rules(rules);
        self.change(|world| world.hosts[host].start_writing(&mut world.ctx));
    }

    /// Sets the length of a node's tick, in thousandths of the normal length.
    pub(crate) fn set_clock(&mut self, node: NodeId, permille: u64) {
        let now_us = self.world.ctx.now_us();
        self.world.hosts[host_index(node)].clock.set_tick_length(permille, now_us);
    }

    /// Corrupts a byte in the log or snapshot of a stopped node, and returns a description of the
    /// location.
    pub(crate) fn flip_byte(&mut self, node: NodeId, in_snapshot: bool) -> Result<String, String> {
        let host = host_index(node);
        if !self.world.hosts.may_damage(&self.world.ctx, host) {
            return Err("the cluster cannot tolerate another damaged disk".to_owned());
        }
        let disk = self.world.hosts[host].disk.clone();
        let flipped = if in_snapshot { disk.flip_snapshot_byte()? } else { disk.flip_log_byte()? };
        self.world.hosts[host].mark_damaged(&mut self.world.ctx);
        Ok(flipped)
    }

    /// Removes all entries from a stopped node's disk without notifying the safety checker.
    #[cfg(test)]
    pub(crate) fn lose_log(&mut self, node: NodeId) {
        self.world.hosts[host_index(node)].disk.lose_synced_from(Index(1));
    }

    /// Returns a node's status and metrics, or `None` if it is not running.
    pub(crate) fn report(&mut self, node: NodeId) -> Option<DrivenReport> {
        let now_us = self.world.ctx.now_us();
        self.world.hosts[host_index(node)].driven_report(now_us)
    }
}

// Control over individual messages and protocol steps.
impl DrivenWorld {
    /// Holds back the next message that matches `pattern`, until `release` delivers the message.
    pub(crate) fn hold_next(&mut self, pattern: MessagePattern) {
        self.world.network.tap_mut().hold_next(pattern);
    }

    /// Delivers the oldest held message `copies` times. Returns `None` if no message is held.
    pub(crate) fn release(&mut self, copies: usize) -> Option<MessageLabel> {
        let envelope = self.world.network.tap_mut().take_oldest_held()?;
        let label = MessageLabel::new(&envelope);
        let receiver_incarnation = self.world.hosts[host_index(envelope.to)].incarnation();
        for envelope in std::iter::repeat_n(envelope, copies) {
            // Schedule the delivery a microsecond ahead. If the simulation is paused, the message
            // then arrives only when time advances again.
            self.world.ctx.schedule(1, SimEvent::Deliver { envelope, receiver_incarnation });
        }
        Some(label)
    }

    /// Returns the messages that were held since the last call.
    pub(crate) fn take_newly_held(&mut self) -> Vec<MessageLabel> {
        self.world.network.tap_mut().take_newly_held()
    }

    /// Starts watching for a message that matches `pattern`, or stops watching if it is `None`.
    pub(crate) fn watch_for(&mut self, pattern: Option<MessagePattern>) {
        self.world.network.tap_mut().watch_for(pattern);
    }

    /// Returns whether a matching message was sent since the last call to `watch_for`.
    pub(crate) fn was_seen(&mut self) -> bool {
        self.world.network.tap_mut().was_seen()
    }

    /// Returns the messages that were delivered since the last call. The first call starts
    /// recording.
    pub(crate) fn take_arrived(&mut self) -> Vec<MessageLabel> {
        self.world.network.tap_mut().take_arrived()
    }

    /// Stops recording delivered messages.
    pub(crate) fn ignore_arrivals(&mut self) {
        self.world.network.tap_mut().ignore_arrivals();
    }

    /// Schedules a node to crash after `outputs` more outputs, such as writes, messages and
    /// answers. Returns false if the node is not running.
    pub(crate) fn crash_after(&mut self, node: NodeId, outputs: u64) -> bool {
        let host = &mut self.world.hosts[host_index(node)];
        host.set_planned_crash(host.is_up().then_some(PlannedCrash {
            outputs_left: outputs,
            power: false,
            down_us: 0,
        }));
        host.is_up()
    }

    /// Returns a node's role, term and commit index, or `None` if it is not running.
    pub(crate) fn progress(&self, node: NodeId) -> Option<NodeProgress> {
        let host = self.world.hosts.get(host_index(node))?;
        Some(NodeProgress { role: host.role()?, term: host.term()?, commit: host.commit()? })
    }

    /// Advances a node's clock until its election timeout fires. Returns the reason as an error if
    /// the node cannot campaign.
    pub(crate) fn campaign(&mut self, node: NodeId) -> Result<(), &'static str> {
        let host = host_index(node);
        match self.progress(node).map(|progress| progress.role) {
            None => return Err("is not running"),
            Some(_) if self.world.hosts[host].is_paused() => return Err("is frozen"),
            Some(Role::Leader) => return Err("is the leader, so it has no election timer"),
            Some(Role::PreCandidate | Role::Candidate) => return Err("is already campaigning"),
            Some(Role::Follower) => {}
        }
        let longest = self.world.ctx.plan.options.longest_election_timeout_after(u32::MAX);
        for _ in 0..=longest {
            self.world.hosts[host].clock.skip_tick();
            self.world.ctx.checker.skip_time(crate::raft::TICK_US);
            self.change(|world| world.send_input(host, NodeInput::Tick));
            if self.progress(node).is_none_or(|progress| progress.role != Role::Follower) {
                return Ok(());
            }
        }
        Err("cannot campaign: it is not a voter, or is not eligible to lead right now")
    }
}
