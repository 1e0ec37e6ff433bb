//! Maintenance operations, such as leadership transfers and membership changes, on a healed
//! cluster. Each must succeed promptly and without an election timeout.
//!
//! Refusals and unknown outcomes are acceptable during the fault phase, but are errors on a healthy
//! cluster. One client writes throughout. Runs with permanently slow disks or slow or lossy links
//! skip these operations, because timeouts are legitimate there.

use super::healed_nodes::HealedNodes;
use crate::node::{ClientOutcome, NodeInput};
use crate::raft::rng::Rng;
use crate::raft::{Configuration, EventKind, Index, MemberChange, NodeId, TICK_US, Ticket, TransferError};
use crate::safety::{CheckResult, Property, Violation};
use crate::sim::clients::Clients;
use crate::sim::context::{Checked, Context};
use crate::sim::coverage::Situation;
use crate::sim::events::Action;
use crate::sim::faults::DiskFault;
use crate::sim::host::{Host, Hosts, node_id};
use crate::sim::network::Network;
use crate::sim::plan::Baseline;
use crate::storage::memory::MemoryDisk;

/// The time limit for one step of an operation, in virtual microseconds.
const STEP_TIMEOUT_US: u64 = 20_000_000;

/// The shortest client timeout that outlasts a leadership transfer. With a shorter one, a node may
/// answer that a request's outcome is unknown.
const MIN_CLIENT_TIMEOUT_TICKS: u64 = 100;

/// One step of a maintenance operation. An operation such as replacing a member takes several
/// steps. A step's `Debug` output appears in traces.
#[derive(Clone, Debug)]
enum Step {
    /// Waits until all members agree and have applied everything.
    Settle,
    /// Waits until another entry is committed.
    Write,
    Transfer(NodeId),
    /// Requests a membership change, and waits until it is complete.
    Change(MemberChange),
    /// Requests a learner promotion that cannot succeed, and does not wait for the answer.
    Attempt(NodeId),
    /// Waits until the leader should have abandoned a promotion that makes no progress.
    Outwait,
    StallDisk(usize),
    HealDisk(usize),
    /// Copies the disk of a running follower, like a volume snapshot.
    CopyDisk(usize),
    /// Restarts the follower from the copy made by `CopyDisk`. Also slows down the disk, so that
    /// heartbeats arrive while the follower catches up.
    RestoreDisk(usize),
}

/// The state of the maintenance operations, such as leadership transfers, at the end of a run.
#[derive(Default)]
pub(super) struct Maintenance {
    /// The remaining steps, in reverse order.
    steps: Vec<Step>,
    /// The step in progress, with its start time and the highest committed index at that time.
    current: Option<(Step, u64, Index)>,
    /// The host and ticket (request id) of the operator's pending request. The request must
    /// succeed.
    request: Option<(usize, Ticket)>,
    /// The number of client operations started before this maintenance operation. Those client
    /// operations are still allowed to time out.
    invoked_before: u64,
    copy: Option<MemoryDisk>,
    /// The follower that this operation has restarted on a slow disk. If its copy is damaged, it must
    /// fetch the whole log, so a write that needs this follower may time out.
    restored: Option<NodeId>,
    /// Whether the last leadership transfer was refused because its target lacked entries. This is
    /// legitimate. A single entry can exceed a small replication window, so even a healthy target
    /// can count as behind.
    was_transfer_target_behind: bool,
    /// How many more maintenance operations may start. This is `None` until the first operation is
    /// planned.
    remaining: Option<u64>,
}

impl Maintenance {
    pub(super) const fn is_busy(&self) -> bool {
        self.current.is_some()
    }

    pub(super) const fn record_transfer(&mut self, outcome: Result<NodeId, TransferError>) {
        self.was_transfer_target_behind = matches!(outcome, Err(TransferError::Behind(_)));
    }

    /// Chooses the next maintenance operation, such as a leadership transfer. Returns false if
    /// there is none. Otherwise, the caller must start the operation with `next_step`.
    pub(super) fn plan_next(
        &mut self,
        ctx: &Context<'_>,
        hosts: &Hosts,
        network: &Network,
        clients: &Clients<'_>,
        healed: &HealedNodes,
        rng: &mut Rng,
    ) -> bool {
        let plan = &ctx.plan;
        let is_healthy = plan.baseline == Baseline::default() && healed.stalled().is_none();
        let remaining =
            *self.remaining.get_or_insert_with(|| if is_healthy && plan.has_operator { rng.below(4) } else { 0 });
        for remaining in (0..remaining).rev() {
            self.remaining = Some(remaining);
            if let Some(mut steps) = draw_operation(ctx, hosts, network, healed, rng) {
                steps.push(Step::Settle);
                steps.reverse();
                self.steps = steps;
                self.restored = None;
                self.invoked_before = clients.invoked();
                return true;
            }
        }
        false
    }

    /// Starts the next step of the maintenance operation, if any remain.
    pub(super) fn next_step(&mut self, ctx: &mut Context<'_>, hosts: &mut Hosts) -> Checked<Vec<Action>> {
        let step = self.steps.pop();
        self.current = step.clone().map(|step| (step, ctx.now_us(), ctx.checker.commit_index()));
        let Some(step) = step else {
            ctx.coverage.hit(Situation::OperationDone);
            return Ok(Vec::new());
        };
        if let Step::RestoreDisk(host) = step {
            self.request = None;
            self.restored = Some(node_id(host));
            ctx.trace.end_before_damage();
        }
        self.was_transfer_target_behind = false;
        ctx.log(|| format!("operator: {step:?}"));
        Ok(match step {
            Step::Settle | Step::Write | Step::Outwait => Vec::new(),
            Step::Transfer(to) => {
                self.send_to_leader(hosts, false, |ticket| NodeInput::Transfer { ticket, to: Some(to) })?
            }
            Step::Change(change) => self.send_to_leader(hosts, true, |ticket| change_members(ticket, change))?,
            Step::Attempt(learner) => {
                ctx.coverage.hit(Situation::PromotionStuck);
                self.send_to_leader(hosts, false, |ticket| change_members(ticket, MemberChange::Promote(learner)))?
            }
            Step::StallDisk(host) => vec![Action::BreakDisk { host, fault: DiskFault::Stall }],
            Step::HealDisk(host) => vec![Action::HealDisk { host }],
            Step::CopyDisk(host) => {
                self.copy = Some(hosts[host].disk.copy_after_crash());
                Vec::new()
            }
            Step::RestoreDisk(host) => vec![
                Action::Crash { host, power: false, down_us: Some(10_000) },
                Action::RollBackDisk { host, copy: self.copy.take().unwrap_or_default() },
                Action::BreakDisk { host, fault: DiskFault::Slow { latency_us: 30_000 } },
            ],
        })
    }

    fn send_to_leader(
        &mut self,
        hosts: &mut Hosts,
        must_succeed: bool,
        request: impl FnOnce(Ticket) -> NodeInput,
    ) -> Checked<Vec<Action>> {
        let Some(leader) = hosts.leader() else { return self.fail("there is no leader") };
        let ticket = hosts[leader].new_ticket();
        self.request = must_succeed.then_some((leader, ticket));
        Ok(vec![Action::Input { host: leader, input: request(ticket) }])
    }

    /// Checks the step in progress, and starts the next if it is complete.
    pub(super) fn check_step(
        &mut self,
        ctx: &mut Context<'_>,
        hosts: &mut Hosts,
        clients: &Clients<'_>,
        healed: &HealedNodes,
    ) -> Checked<Vec<Action>> {
        let Some((step, began_us, committed)) = self.current.clone() else { return Ok(Vec::new()) };
        let waited_us = ctx.now_us() - began_us;
        let members = ctx.checker.members();
        let stall_us = ctx.plan.limits.promotion_stall_ticks * TICK_US;
        let longest_us = hosts.iter().map(Host::longest_election_timeout_us).max().unwrap_or(0);
        let outwait_us = stall_us.max(10 * longest_us) + 2_000_000;
        let has_leader = hosts.leader().is_some_and(|leader| members.is_voter(node_id(leader)));
        let is_done = match &step {
            Step::Settle => healed.why_not_recovered(ctx, hosts, clients).is_none(),
            Step::Write => ctx.checker.commit_index() > committed,
            Step::Transfer(to) => hosts.leader().map(node_id) == Some(*to),
            Step::Change(_) => members.index() > committed && !members.is_joint() && has_leader,
            Step::Outwait => waited_us > outwait_us,
            _ => true,
        };
        if is_done {
            if matches!(step, Step::Outwait) && hosts.leader().is_some_and(|it| hosts[it].is_promoting()) {
                return self.fail("the leader still waits for a learner that makes no progress");
            }
            return self.next_step(ctx, hosts);
        }
        if waited_us > STEP_TIMEOUT_US + outwait_us {
            return self.fail(
                &healed.why_not_recovered(ctx, hosts, clients).unwrap_or_else(|| "it takes too long".to_owned()),
            );
        }
        if let Step::Transfer(to) = step
            && std::mem::take(&mut self.was_transfer_target_behind)
        {
            return self.send_to_leader(hosts, false, |ticket| NodeInput::Transfer { ticket, to: Some(to) });
        }
        Ok(if matches!(step, Step::Settle | Step::Outwait) { Vec::new() } else { vec![Action::Probe] })
    }

    /// Checks a node's answer to the operator or to a client during a maintenance operation.
    pub(super) fn check_answer(
        &mut self,
        ctx: &Context<'_>,
        hosts: &Hosts,
        healed: &HealedNodes,
        host: usize,
        ticket: Ticket,
        outcome: &ClientOutcome,
    ) -> CheckResult {
        if !self.is_busy() {
            return Ok(());
        }
        let is_operator = self.request.take_if(|request| *request == (host, ticket)).is_some();
        let is_wrong = match outcome {
            ClientOutcome::Unknown { .. } => {
                let must_complete = is_operator || hosts[host].operation_of(ticket) > Some(self.invoked_before);
                must_complete
                    && ctx.checker.members().is_majority(|voter| Some(voter) != self.restored)
                    && ctx.plan.client_timeout_ticks >= MIN_CLIENT_TIMEOUT_TICKS
                    && healed.working_members(ctx, hosts).contains(&host)
            }
            ClientOutcome::Applied { .. } => false,
            _ => is_operator,
        };
        if is_wrong { self.fail(&format!("{} answers {outcome:?}", node_id(host))) } else { Ok(()) }
    }

    /// Checks that no healthy voter's election timeout fires during a maintenance operation.
    pub(super) fn check_event(
        &self,
        ctx: &Context<'_>,
        hosts: &Hosts,
        healed: &HealedNodes,
        host: usize,
        event: &EventKind,
    ) -> CheckResult {
        let times_out = self.is_busy() && matches!(event, EventKind::ElectionTimeout { .. });
        if times_out && healed.working_voters(ctx, hosts).contains(&host) {
            return self.fail(&format!("{} has no leader for an election timeout", node_id(host)));
        }
        Ok(())
    }

    fn fail<T>(&self, reason: &str) -> Checked<T> {
        let step = self.current.as_ref().map_or_default(|(step, ..)| format!("{step:?}"));
        let evidence = format!("the cluster is healthy, but during the operator's {step} {reason}");
        Err(Box::new(Violation { property: Property::Liveness, evidence }))
    }
}

fn draw_operation(
    ctx: &Context<'_>,
    hosts: &Hosts,
    network: &Network,
    healed: &HealedNodes,
    rng: &mut Rng,
) -> Option<Vec<Step>> {
    let members = ctx.checker.members().clone();
    let working = healed.working_members(ctx, hosts);
    let leader = hosts.leader().filter(|leader| working.contains(leader))?;
    let has_current_members = |host: &usize| hosts[*host].members() == Some(&members);
    let has_highest_term = hosts.iter().all(|host| host.term() <= hosts[leader].term());
    if !working.iter().all(has_current_members) || !has_highest_term || hosts[leader].is_promoting() {
        return None;
    }
    let host = working[rng.below(working.len() as u64) as usize];
    let id = node_id(host);
    let spare = members.next_id();
    let add = MemberChange::Add { node: spare, address: network.address_of(spare) };
    let promote = MemberChange::Promote;
    let steps = match rng.below(8) {
        0 | 1 if host != leader && members.is_voter(id) => vec![Step::Transfer(id)],
        0..=2 if healed.members().any(|host| node_id(host) == spare) => {
            vec![Step::Change(add), Step::Settle, Step::Change(promote(spare))]
        }
        2 | 3 if host != leader && !ctx.plan.replaces_dir => {
            vec![
                Step::CopyDisk(host),
                Step::Write,
                Step::Settle,
                Step::RestoreDisk(host),
                Step::Write,
                Step::Settle,
                Step::HealDisk(host),
            ]
        }
        4 | 5 if host != leader => {
            let demote = members.is_voter(id).then_some([Step::Change(MemberChange::Demote(id)), Step::Settle]);
            let mut steps: Vec<_> = demote.into_iter().flatten().collect();
            steps.extend([Step::StallDisk(host), Step::Write, Step::Attempt(id)]);
            steps.extend(if rng.chance(1, 4) {
                vec![Step::Outwait, Step::HealDisk(host), Step::Settle, Step::Change(promote(id))]
            } else {
                vec![Step::Change(MemberChange::Remove(id)), Step::HealDisk(host)]
            });
            steps
        }
        6 => vec![Step::Change(MemberChange::Remove(node_id(leader)))],
        _ if members.is_voter(id) => vec![Step::Change(MemberChange::Demote(id))],
        _ => vec![Step::Change(promote(id))],
    };
    keeps_majority(members, &steps, |node| healed.members().any(|host| node_id(host) == node)).then_some(steps)
}

fn change_members(ticket: Ticket, change: MemberChange) -> NodeInput {
    NodeInput::ChangeMembers { ticket, changes: vec![change], decided_on: None }
}

/// Returns whether every membership change in `steps` is valid and leaves a healthy majority.
fn keeps_majority(mut members: Configuration, steps: &[Step], works: impl Fn(NodeId) -> bool) -> bool {
    for step in steps {
        let Step::Change(change) = step else { continue };
        match members.changed(std::slice::from_ref(change)) {
            Ok(next) if next.is_majority(&works) => members = next.after_joint(),
            _ => return false,
        }
    }
    true
}
