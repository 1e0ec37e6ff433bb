//! Lets a callback act on the cluster at random times, and reports the consequences. This is used
//! to test forecasts.
//!
//! While an intervention is being observed, no fault begins or ends, and writes are submitted
//! continuously so that any gap in commits is visible. Afterwards the cluster is repaired and the
//! planned faults resume.

use bytes::Bytes;

use super::{ObserverEvent, ReportedCluster};
use super::{freeze_faults, heal_all};
use crate::machine::kv::KvCommand;
use crate::node::{Node, NodeInput};
use crate::raft::rng::Rng;
use crate::raft::{Index, MemberChange, NodeId, Role, Status, Term, Ticket};
use crate::safety::CheckResult;
use crate::sim::context::{Checked, Context};
use crate::sim::events::{Action, SimEvent};
use crate::sim::faults::{DiskFault, Nemesis};
use crate::sim::host::{Hosts, host_index, node_id};
use crate::sim::network::Network;
use crate::storage::faults::Stall;
use crate::transport::faults::{LinkRule, Links};

/// The maximum interval between two interventions, in virtual microseconds.
const MAX_INTERVAL_US: u64 = 1_000_000;

/// The interval between two background writes, in virtual microseconds.
const WRITE_INTERVAL_US: u64 = 20_000;

/// The maximum number of uncommitted background writes.
const MAX_PENDING_WRITES: u64 = 4;

/// The cluster counts as stalled if an observation ends with this many microseconds without a
/// commit. Runs with slow disks or links get extra time.
const STALL_THRESHOLD_US: u64 = 700_000;

/// The extra time allowed in runs with slow disks or links, in steps. A step is one disk write plus
/// one round trip.
const SLACK_STEPS: u64 = 6;

/// An action that the callback can take on the cluster. Its `Debug` output appears in traces.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Intervention {
    Crash(NodeId),
    Restart(NodeId),
    Pause(NodeId),
    Unpause(NodeId),
    /// Makes the node's next disk write fail.
    FailDisk(NodeId),
    /// Adds this many microseconds to each of the node's disk writes.
    SlowDisk(NodeId, u64),
    /// Replaces all link rules.
    SetLinks(Vec<(Links, LinkRule)>),
    /// Ends all link and disk faults.
    Heal,
    Transfer(Option<NodeId>),
    ChangeMembers(Vec<MemberChange>),
}

/// The observed result of an intervention.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct InterventionResult {
    /// The leader that a majority follows at the end of the observation, and its term.
    pub leader: Option<(NodeId, Term)>,
    /// Whether the cluster was committing entries at the end of the observation.
    pub commits: bool,
    /// The longest time without a commit, in microseconds.
    pub waited_us: u64,
    /// Whether the cluster refused or abandoned the requested transfer or membership change.
    pub was_refused: bool,
}

/// The reason why the intervention callback is being called.
#[derive(Clone, Copy, Debug)]
pub(crate) enum InterventionStage {
    /// The callback may start a new intervention.
    Ready,
    /// The observation of the last intervention has ended with this result.
    Finished(InterventionResult),
}

/// A callback that chooses an intervention and how long to observe it, in microseconds.
pub(crate) type InterventionCallback<'a> =
    &'a mut (dyn FnMut(&ReportedCluster, InterventionStage) -> Option<(Intervention, u64)> + Send);

/// The commit progress seen since the current intervention began.
#[derive(Clone, Copy, Debug)]
struct Observation {
    committed: Index,
    committed_us: u64,
    waited_us: u64,
}

pub(in crate::sim) struct Interventions<'a> {
    callback: InterventionCallback<'a>,
    observation: Option<Observation>,
    /// The host and ticket of the intervention's unanswered request, if any.
    request: Option<(usize, Ticket)>,
    was_refused: bool,
    rng: Rng,
}

impl<'a> Interventions<'a> {
    pub(super) fn new(callback: InterventionCallback<'a>, seed: u64) -> Self {
        Self { callback, observation: None, request: None, was_refused: false, rng: Rng::new(seed) }
    }

    pub(super) fn start(&mut self, ctx: &mut Context<'_>) {
        ctx.schedule(WRITE_INTERVAL_US, SimEvent::Observer(ObserverEvent::BackgroundWrite));
        self.schedule_poll(ctx);
    }

    fn schedule_poll(&mut self, ctx: &mut Context<'_>) {
        let wait_us = self.rng.below(MAX_INTERVAL_US);
        ctx.schedule(wait_us + 1, SimEvent::Observer(ObserverEvent::Poll));
    }

    /// Records whether the intervention's request succeeded, if this answer belongs to it.
    pub(super) fn record_answer(&mut self, host: usize, ticket: Ticket, is_done: bool) {
        if self.request.take_if(|request| *request == (host, ticket)).is_some() {
            self.was_refused = !is_done;
        }
    }

    /// Records the commit progress, and submits a background write to every leader.
    pub(super) fn submit_background_write(&mut self, ctx: &mut Context<'_>, hosts: &mut Hosts) -> Vec<Action> {
        ctx.schedule(WRITE_INTERVAL_US, SimEvent::Observer(ObserverEvent::BackgroundWrite));
        let committed = ctx.checker.commit_index();
        let now_us = ctx.now_us();
        if let Some(observation) = self.observation.as_mut().filter(|observation| committed > observation.committed) {
            observation.waited_us = observation.waited_us.max(now_us - observation.committed_us);
            observation.committed = committed;
            observation.committed_us = now_us;
        }
        let command = KvCommand::Set { key: "forecast".into(), value: Bytes::new() }.encode();
        // Like real clients, limit the number of writes in flight.
        let accepts_writes =
            |status: Status| status.role == Role::Leader && status.last.index.0 < status.commit.0 + MAX_PENDING_WRITES;
        let mut actions = Vec::new();
        for host in hosts.iter_mut().filter(|host| host.node().is_some_and(|node| accepts_writes(node.status()))) {
            // No client waits for this write, so register its outcome as unknown.
            ctx.checker.invoked(u64::MAX, Some(&command));
            ctx.checker.outcome_unknown(u64::MAX);
            actions.push(host.request(|ticket| NodeInput::Submit { ticket, command: command.clone() }));
        }
        actions
    }

    /// Asks the test's callback for a new intervention, or gives it the result of the previous one.
    pub(super) fn poll(
        &mut self,
        ctx: &mut Context<'_>,
        hosts: &mut Hosts,
        network: &mut Network,
        nemesis: &mut Nemesis,
    ) -> Checked<Vec<Action>> {
        if let Some(observation) = self.observation.take() {
            ctx.observer.suspends_faults = false;
            ctx.observer.suspends_restarts = false;
            let outcome = self.outcome(ctx, hosts, &observation);
            (self.callback)(&ReportedCluster::new(ctx, hosts, network), InterventionStage::Finished(outcome));
        } else {
            freeze_faults(ctx, hosts, network, nemesis);
            end_hidden_disk_faults(ctx, hosts)?;
            let cluster = ReportedCluster::new(ctx, hosts, network);
            if let Some((intervention, for_us)) = (self.callback)(&cluster, InterventionStage::Ready) {
                return Ok(self.begin(ctx, hosts, network, intervention, for_us));
            }
        }
        self.schedule_poll(ctx);
        Ok(repair_cluster(hosts, network))
    }

    fn begin(
        &mut self,
        ctx: &mut Context<'_>,
        hosts: &mut Hosts,
        network: &mut Network,
        intervention: Intervention,
        for_us: u64,
    ) -> Vec<Action> {
        let for_us = for_us + STALL_THRESHOLD_US + ctx.plan.baseline.slack_us(SLACK_STEPS);
        let committed = ctx.checker.commit_index();
        self.observation = Some(Observation { committed, committed_us: ctx.now_us(), waited_us: 0 });
        self.request = None;
        self.was_refused = false;
        ctx.observer.suspends_faults = true;
        ctx.observer.suspends_restarts = true;
        ctx.schedule(for_us, SimEvent::Observer(ObserverEvent::Poll));
        ctx.log(|| format!("{intervention:?}"));
        match intervention {
            Intervention::Crash(node) => vec![Action::Crash { host: host_index(node), power: false, down_us: None }],
            Intervention::Restart(node) if hosts[host_index(node)].is_up() => Vec::new(),
            Intervention::Restart(node) => vec![Action::Start { host: host_index(node) }],
            Intervention::Pause(node) => {
                hosts[host_index(node)].set_paused(true);
                Vec::new()
            }
            Intervention::Unpause(node) => vec![Action::Resume { host: host_index(node) }],
            Intervention::FailDisk(node) => {
                vec![Action::BreakDisk { host: host_index(node), fault: DiskFault::FailWrite }]
            }
            Intervention::SlowDisk(node, latency_us) => {
                vec![Action::BreakDisk { host: host_index(node), fault: DiskFault::Slow { latency_us } }]
            }
            Intervention::SetLinks(links) => {
                let mut rules = network.baseline_rules();
                for (links, rule) in links {
                    rules.set(links, rule);
                }
                network.set_rules(rules);
                Vec::new()
            }
            Intervention::Heal => heal_all(hosts, network),
            Intervention::Transfer(to) => self.send_to_leader(hosts, |ticket| NodeInput::Transfer { ticket, to }),
            Intervention::ChangeMembers(changes) => {
                self.send_to_leader(hosts, |ticket| NodeInput::ChangeMembers { ticket, changes, decided_on: None })
            }
        }
    }

    fn send_to_leader(&mut self, hosts: &mut Hosts, request: impl FnOnce(Ticket) -> NodeInput) -> Vec<Action> {
        let Some(leader) = hosts.leader() else { return Vec::new() };
        let ticket = hosts[leader].new_ticket();
        self.request = Some((leader, ticket));
        vec![Action::Input { host: leader, input: request(ticket) }]
    }

    fn outcome(&self, ctx: &Context<'_>, hosts: &Hosts, observation: &Observation) -> InterventionResult {
        let quiet_us = ctx.now_us() - observation.committed_us;
        let members = ctx.checker.members();
        let is_followed = |leader: usize| {
            let term = hosts[leader].term();
            members.is_majority(|voter| {
                let host = &hosts[host_index(voter)];
                let known = host.node().and_then(|node: &Node| node.status().leader);
                !host.is_paused() && known == Some(node_id(leader)) && host.term() == term
            })
        };
        let leader = hosts.leader().filter(|leader| hosts[*leader].role() == Some(Role::Leader));
        let leader = leader.filter(|leader| !hosts[*leader].is_paused() && is_followed(*leader));
        let commits = quiet_us < STALL_THRESHOLD_US + ctx.plan.baseline.slack_us(SLACK_STEPS);
        InterventionResult {
            leader: leader.and_then(|leader| Some((node_id(leader), hosts[leader].term()?))),
            commits,
            waited_us: observation.waited_us.max(if commits { 0 } else { quiet_us }),
            was_refused: self.was_refused,
        }
    }
}

/// Cancels the pending disk faults that would not show in any node's report.
fn end_hidden_disk_faults(ctx: &mut Context<'_>, hosts: &mut Hosts) -> CheckResult {
    for host in hosts.iter_mut() {
        let rules = host.disk_faults().rules();
        let is_once = matches!(rules.stall, Some(Stall::OnceUs(_)));
        if is_once || !rules.failures.is_empty() || rules.space_bytes.is_some() {
            host.heal_disk(ctx)?;
        }
    }
    Ok(())
}

/// Heals all links and disks and brings every node up, so that later faults hit a working
/// cluster.
fn repair_cluster(hosts: &Hosts, network: &mut Network) -> Vec<Action> {
    let mut actions = heal_all(hosts, network);
    for host in 0..hosts.len() {
        if !hosts[host].is_up() {
            actions.push(Action::Start { host });
        } else if hosts[host].is_paused() {
            actions.push(Action::Resume { host });
        }
    }
    actions
}
