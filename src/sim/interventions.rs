//! Lets a callback act on the cluster at random times, and reports the consequences. This is used
//! to test forecasts.
//!
//! While an intervention is being observed, no fault begins or ends, and writes are submitted
//! continuously so that any gap in commits is visible. Afterwards the cluster is repaired and the
//! planned faults resume.
//!
//! A run without interventions is unaffected by this module. A run with them ends when its fault
//! phase does.

use bytes::Bytes;

use super::fault::DiskFault;
use super::stalls::ReportedCluster;
use super::world::{SimEvent, World};
use crate::check::CheckResult;
use crate::machine::kv::KvCommand;
use crate::node::{Node, NodeInput};
use crate::raft::rng::Rng;
use crate::raft::{Index, MemberChange, NodeId, Role, Status, Term, Ticket};
use crate::storage::faults::Stall;
use crate::transport::faults::{LinkRule, Links};

/// The maximum interval between two interventions, in virtual microseconds.
const MAX_INTERVAL_US: u64 = 1_000_000;

/// The interval between two background writes, in virtual microseconds.
const WRITE_INTERVAL_US: u64 = 20_000;

/// The maximum number of uncommitted background writes.
const MAX_PENDING_WRITES: u64 = 4;

/// A cluster counts as stalled if it committed nothing for this long at the end of an observation,
/// in microseconds. A slow baseline extends the limit.
const STALL_THRESHOLD_US: u64 = 700_000;

/// The extra time allowed in runs with slow disks or links, as a number of disk writes and round
/// trips.
const SLACK_STEPS: u64 = 6;

/// An action that the callback can take on the cluster. Its `Debug` output appears in traces.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Intervention {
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
pub struct InterventionResult {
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
pub enum InterventionStage {
    /// The callback may start a new intervention.
    Ready,
    /// The observation of the last intervention has ended with this result.
    Finished(InterventionResult),
}

/// A callback that chooses an intervention and how long to observe it, in microseconds.
pub type InterventionCallback<'a> =
    &'a mut (dyn FnMut(&ReportedCluster, InterventionStage) -> Option<(Intervention, u64)> + Send);

/// The commit progress seen since the current intervention began.
#[derive(Clone, Copy, Debug)]
struct Observation {
    committed: Index,
    committed_us: u64,
    waited_us: u64,
}

#[derive(Default)]
pub(super) struct Interventions<'a> {
    callback: Option<InterventionCallback<'a>>,
    observation: Option<Observation>,
    /// The host and ticket of the intervention's unanswered request, if any.
    request: Option<(usize, Ticket)>,
    was_refused: bool,
    rng: Option<Rng>,
}

impl<'a> Interventions<'a> {
    pub(super) fn new(callback: InterventionCallback<'a>, seed: u64) -> Self {
        Self { callback: Some(callback), rng: Some(Rng::new(seed)), ..Self::default() }
    }

    pub(super) const fn are_enabled(&self) -> bool {
        self.callback.is_some()
    }

    /// Records whether the intervention's request succeeded, if this answer belongs to it.
    pub(super) fn answered(&mut self, host: usize, ticket: Ticket, is_done: bool) {
        if self.request.take_if(|request| *request == (host, ticket)).is_some() {
            self.was_refused = !is_done;
        }
    }

    /// Returns whether an intervention is being observed, during which no fault may begin or end.
    pub(super) const fn is_in_progress(&self) -> bool {
        self.observation.is_some()
    }
}

impl World<'_> {
    pub(super) fn schedule_interventions(&mut self) {
        if self.interventions.are_enabled() {
            self.schedule(WRITE_INTERVAL_US, SimEvent::Write);
            self.schedule_intervention();
        }
    }

    fn schedule_intervention(&mut self) {
        let wait_us = self.interventions.rng.as_mut().map_or(0, |rng| rng.below(MAX_INTERVAL_US));
        self.schedule(wait_us + 1, SimEvent::Intervention);
    }

    /// Records the commit progress, and submits a background write to every leader.
    pub(super) fn submit_background_write(&mut self) -> CheckResult {
        self.schedule(WRITE_INTERVAL_US, SimEvent::Write);
        let committed = self.checker.frontier();
        let now_us = self.now_us;
        if let Some(observation) =
            self.interventions.observation.as_mut().filter(|observation| committed > observation.committed)
        {
            observation.waited_us = observation.waited_us.max(now_us - observation.committed_us);
            observation.committed = committed;
            observation.committed_us = now_us;
        }
        let command = KvCommand::Set { key: "forecast".into(), value: Bytes::new() }.encode();
        // Like real clients, limit the number of writes in flight.
        let accepts_writes =
            |status: Status| status.role == Role::Leader && status.last.index.0 < status.commit.0 + MAX_PENDING_WRITES;
        let hosts = self.hosts.iter().enumerate();
        let leaders = hosts.filter(|(_, host)| host.node().is_some_and(|node| accepts_writes(node.status())));
        for host in leaders.map(|(index, _)| index).collect::<Vec<_>>() {
            // No client waits for this write, so register its outcome as unknown.
            self.checker.invoked(u64::MAX, Some(&command));
            self.checker.unknown(u64::MAX);
            let ticket = self.hosts[host].new_ticket();
            self.send_input(host, NodeInput::Submit { ticket, command: command.clone() })?;
        }
        Ok(())
    }

    /// Calls the callback, either to start an intervention or to report the last one's result.
    pub(super) fn step_intervention(&mut self) -> CheckResult {
        let Some(callback) = self.interventions.callback.take() else { return Ok(()) };
        let result = match self.interventions.observation.take() {
            Some(observation) => {
                let outcome = self.outcome(&observation);
                let _ = callback(&self.reported(), InterventionStage::Finished(outcome));
                self.schedule_intervention();
                self.repair_cluster()
            }
            None => self.end_hidden_faults().and_then(|()| {
                if let Some((intervention, for_us)) = callback(&self.reported(), InterventionStage::Ready) {
                    return self.begin_intervention(&intervention, for_us);
                }
                self.schedule_intervention();
                self.repair_cluster()
            }),
        };
        self.interventions.callback = Some(callback);
        result
    }

    fn begin_intervention(&mut self, intervention: &Intervention, for_us: u64) -> CheckResult {
        let for_us = for_us + STALL_THRESHOLD_US + self.plan.baseline.slack_us(SLACK_STEPS);
        let committed = self.checker.frontier();
        self.interventions.observation = Some(Observation { committed, committed_us: self.now_us, waited_us: 0 });
        self.interventions.request = None;
        self.interventions.was_refused = false;
        self.schedule(for_us, SimEvent::Intervention);
        self.trace.line(self.now_us, || format!("{intervention:?}"));
        self.carry_out_intervention(intervention)
    }

    fn carry_out_intervention(&mut self, intervention: &Intervention) -> CheckResult {
        let host_of = |node: &NodeId| node.0 as usize - 1;
        match intervention {
            Intervention::Crash(node) => self.crash_for(host_of(node), false, None),
            Intervention::Restart(node) => self.start(host_of(node)),
            Intervention::Pause(node) => {
                self.hosts[host_of(node)].set_paused(true);
                Ok(())
            }
            Intervention::Unpause(node) => self.resume(host_of(node)),
            Intervention::FailDisk(node) => {
                self.break_disk(host_of(node), DiskFault::FailWrite);
                Ok(())
            }
            Intervention::SlowDisk(node, latency_us) => {
                self.break_disk(host_of(node), DiskFault::Slow { latency_us: *latency_us });
                Ok(())
            }
            Intervention::SetLinks(links) => {
                let mut rules = self.net.rules().clone();
                rules.heal(Links::All);
                self.plan.baseline.apply_loss(&mut rules, &self.pairs(|_, _| true));
                for (links, rule) in links {
                    rules.set(*links, *rule);
                }
                self.net.set_rules(rules);
                Ok(())
            }
            Intervention::Heal => self.heal_all(),
            Intervention::Transfer(to) => {
                let Some(leader) = self.leader() else { return Ok(()) };
                let ticket = self.hosts[leader].new_ticket();
                self.interventions.request = Some((leader, ticket));
                self.send_input(leader, NodeInput::Transfer { ticket, to: *to })
            }
            Intervention::ChangeMembers(changes) => {
                let Some(leader) = self.leader() else { return Ok(()) };
                let ticket = self.hosts[leader].new_ticket();
                self.interventions.request = Some((leader, ticket));
                self.send_input(leader, NodeInput::ChangeMembers { ticket, changes: changes.clone(), decided_on: None })
            }
        }
    }

    /// Keeps the active faults from expiring, and cancels pending disk faults that would not show
    /// in any node's report.
    fn end_hidden_faults(&mut self) -> CheckResult {
        self.freeze_faults();
        for host in 0..self.hosts.len() {
            let rules = self.hosts[host].disk_faults.rules();
            let is_once = matches!(rules.stall, Some(Stall::OnceUs(_)));
            if is_once || !rules.failures.is_empty() || rules.space_bytes.is_some() {
                self.heal_disk(host)?;
            }
        }
        Ok(())
    }

    /// Starts a node unless it is already running.
    fn start(&mut self, host: usize) -> CheckResult {
        if self.hosts[host].is_up() {
            return Ok(());
        }
        self.start_node(host)
    }

    /// Heals all links and disks and brings every node up, so that later faults hit a working
    /// cluster.
    fn repair_cluster(&mut self) -> CheckResult {
        self.heal_all()?;
        for host in 0..self.hosts.len() {
            self.start(host)?;
            if self.hosts[host].is_paused() {
                self.resume(host)?;
            }
        }
        Ok(())
    }

    fn outcome(&self, observation: &Observation) -> InterventionResult {
        let quiet_us = self.now_us - observation.committed_us;
        let members = self.checker.members();
        let is_followed = |leader: usize| {
            let term = self.hosts[leader].term();
            members.is_majority(|voter| {
                let host = &self.hosts[voter.0 as usize - 1];
                let known = host.node().and_then(|node: &Node| node.status().leader);
                !host.is_paused() && known == Some(Self::id(leader)) && host.term() == term
            })
        };
        let leader = self.leader().filter(|leader| self.hosts[*leader].role() == Some(Role::Leader));
        let leader = leader.filter(|leader| !self.hosts[*leader].is_paused() && is_followed(*leader));
        let commits = quiet_us < STALL_THRESHOLD_US + self.plan.baseline.slack_us(SLACK_STEPS);
        InterventionResult {
            leader: leader.and_then(|leader| Some((Self::id(leader), self.hosts[leader].term()?))),
            commits,
            waited_us: observation.waited_us.max(if commits { 0 } else { quiet_us }),
            was_refused: self.interventions.was_refused,
        }
    }
}
