//! Maintenance operations, such as leadership transfers and membership changes, on a healed
//! cluster. Each must succeed promptly and without an election timeout.
//!
//! Refusals and unknown outcomes are acceptable during the fault phase, but are errors on a healthy
//! cluster. One client writes throughout. Runs with permanently slow disks or slow or lossy links
//! skip these operations, because timeouts are legitimate there.

use super::baseline::Baseline;
use super::coverage::Situation;
use super::fault::DiskFault;
use super::world::World;
use crate::check::{CheckResult, Property, Violation, broken};
use crate::node::{ClientOutcome, NodeInput};
use crate::raft::{Configuration, EventKind, Index, MemberChange, NodeId, TICK_US, Ticket};
use crate::storage::memory::MemoryDisk;

/// The time limit for one step of an operation, in virtual microseconds.
const STEP_TIMEOUT_US: u64 = 20_000_000;

/// A node with a shorter client timeout than this may answer "unknown" during a transfer.
const MIN_CLIENT_TIMEOUT_TICKS: u64 = 100;

/// One step of a maintenance operation, such as replacing a member. Its `Debug` output appears in
/// traces.
#[derive(Clone, Debug)]
enum Step {
    /// Waits until all members agree and have applied everything.
    Settle,
    /// Waits until another entry is committed.
    Write,
    Transfer(NodeId),
    /// Requests a membership change, and waits until it is complete.
    Change(MemberChange),
    /// Requests a promotion that cannot succeed, and does not wait for it.
    Attempt(NodeId),
    /// Waits until the leader should have abandoned a promotion that makes no progress.
    Outwait,
    StallDisk(usize),
    HealDisk(usize),
    /// Copies the disk of a running follower, like a volume snapshot.
    CopyDisk(usize),
    /// Restarts the follower from the copied disk. The disk is slow, so that heartbeats arrive
    /// while the follower catches up.
    RestoreDisk(usize),
}

/// The state of the maintenance operations, such as leadership transfers, at the end of a run.
#[derive(Default)]
pub(super) struct Operations {
    /// The remaining steps, in reverse order.
    steps: Vec<Step>,
    /// The step in progress, with its start time and the highest committed index at that time.
    current: Option<(Step, u64, Index)>,
    /// The host and ticket of the operator's request that must succeed.
    request: Option<(usize, Ticket)>,
    /// The number of client operations started before this maintenance operation. Those client
    /// operations are still allowed to time out.
    invoked_before: u64,
    copy: Option<MemoryDisk>,
    /// Whether the last transfer was refused because its target lacked entries. This is legitimate,
    /// because one entry can be larger than a small replication window.
    pub(super) was_transfer_target_behind: bool,
    /// How many more maintenance operations may start, or `None` before the first one.
    remaining: Option<u64>,
}

impl Operations {
    pub(super) const fn is_busy(&self) -> bool {
        self.current.is_some()
    }
}

impl World<'_> {
    /// Begins the next maintenance operation, such as a leadership transfer. Returns false if there
    /// is none.
    pub(super) fn try_operation(&mut self) -> Result<bool, Box<Violation>> {
        let Self { plan, healing, operations, .. } = self;
        let is_healthy = plan.baseline == Baseline::default() && !plan.upgrades && !healing.has_stalled_disk();
        let remaining = *operations
            .remaining
            .get_or_insert_with(|| if is_healthy && plan.has_operator { healing.rng.below(4) } else { 0 });
        for remaining in (0..remaining).rev() {
            self.operations.remaining = Some(remaining);
            if let Some(mut steps) = self.draw_operation() {
                steps.push(Step::Settle);
                steps.reverse();
                self.operations.steps = steps;
                self.operations.invoked_before = self.workload.invoked();
                return self.next_step();
            }
        }
        Ok(false)
    }

    fn draw_operation(&mut self) -> Option<Vec<Step>> {
        let members = self.checker.members().clone();
        let working = self.working_members();
        let leader = self.leader().filter(|leader| working.contains(leader))?;
        let is_known = |host: &usize| self.hosts[*host].members() == Some(&members);
        let has_highest_term = self.hosts.iter().all(|host| host.term() <= self.hosts[leader].term());
        if !working.iter().all(is_known) || !has_highest_term || self.hosts[leader].is_promoting() {
            return None;
        }
        let host = working[self.healing.rng.below(working.len() as u64) as usize];
        let id = Self::id(host);
        let spare = members.next_id();
        let add = MemberChange::Add { node: spare, address: self.address_of(spare) };
        let promote = MemberChange::Promote;
        let steps = match self.healing.rng.below(8) {
            0 | 1 if host != leader && members.is_voter(id) => vec![Step::Transfer(id)],
            0..=2 if self.healing.members().any(|host| Self::id(host) == spare) => {
                vec![Step::Change(add), Step::Settle, Step::Change(promote(spare))]
            }
            2 | 3 if host != leader && self.dir_replacement.is_none() => {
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
                steps.extend(if self.healing.rng.chance(1, 4) {
                    vec![Step::Outwait, Step::HealDisk(host), Step::Settle, Step::Change(promote(id))]
                } else {
                    vec![Step::Change(MemberChange::Remove(id)), Step::HealDisk(host)]
                });
                steps
            }
            6 => vec![Step::Change(MemberChange::Remove(Self::id(leader)))],
            _ if members.is_voter(id) => vec![Step::Change(MemberChange::Demote(id))],
            _ => vec![Step::Change(promote(id))],
        };
        keeps_majority(members, &steps, |node| self.healing.members().any(|host| Self::id(host) == node))
            .then_some(steps)
    }

    /// Starts the next step of the operation. Returns false if the operation is complete.
    fn next_step(&mut self) -> Result<bool, Box<Violation>> {
        let step = self.operations.steps.pop();
        self.operations.current = step.clone().map(|step| (step, self.now_us, self.checker.frontier()));
        let Some(step) = step else {
            self.coverage.hit(Situation::OperationDone);
            return Ok(false);
        };
        self.operations.request.take_if(|_| matches!(step, Step::RestoreDisk(_)));
        self.operations.was_transfer_target_behind = false;
        self.trace.line(self.now_us, || format!("operator: {step:?}"));
        match step {
            Step::Settle | Step::Write | Step::Outwait => {}
            Step::Transfer(to) => self.send_to_leader(false, |ticket| NodeInput::Transfer { ticket, to: Some(to) })?,
            Step::Change(change) => self.send_to_leader(true, |ticket| change_members(ticket, change))?,
            Step::Attempt(learner) => {
                self.coverage.hit(Situation::PromotionStuck);
                self.send_to_leader(false, |ticket| change_members(ticket, MemberChange::Promote(learner)))?;
            }
            Step::StallDisk(host) => self.break_disk(host, DiskFault::Stall),
            Step::HealDisk(host) => self.heal_disk(host)?,
            Step::CopyDisk(host) => self.operations.copy = Some(self.hosts[host].disk.copy_after_crash()),
            Step::RestoreDisk(host) => {
                self.crash_for(host, false, Some(10_000))?;
                self.hosts[host].disk = self.operations.copy.take().unwrap_or_default();
                self.coverage.hit(Situation::DiskRestored);
                self.checker.rolled_back(Self::id(host));
                self.break_disk(host, DiskFault::Slow { latency_us: 30_000 });
            }
        }
        Ok(true)
    }

    fn send_to_leader(&mut self, must_succeed: bool, request: impl FnOnce(Ticket) -> NodeInput) -> CheckResult {
        let Some(leader) = self.leader() else { return self.fail("there is no leader") };
        let ticket = self.hosts[leader].new_ticket();
        self.operations.request = must_succeed.then_some((leader, ticket));
        self.send_input(leader, request(ticket))
    }

    /// Checks the step in progress, and starts the next if it is complete.
    pub(super) fn check_operation(&mut self) -> CheckResult {
        let Some((step, began_us, committed)) = self.operations.current.clone() else { return Ok(()) };
        let waited_us = self.now_us - began_us;
        let members = self.checker.members();
        let stall_us = self.plan.limits.promotion_stall_ticks * TICK_US;
        let longest_us = self.hosts.iter().map(super::host::Host::longest_election_timeout_us).max().unwrap_or(0);
        let outwait_us = stall_us.max(10 * longest_us) + 2_000_000;
        let has_leader = self.leader().is_some_and(|leader| members.is_voter(Self::id(leader)));
        let is_done = match &step {
            Step::Settle => self.why_not_working().is_none(),
            Step::Write => self.checker.frontier() > committed,
            Step::Transfer(to) => self.leader().map(Self::id) == Some(*to),
            Step::Change(_) => members.index() > committed && !members.is_joint() && has_leader,
            Step::Outwait => waited_us > outwait_us,
            _ => true,
        };
        if is_done {
            if matches!(step, Step::Outwait) && self.leader().is_some_and(|it| self.hosts[it].is_promoting()) {
                return self.fail("the leader still waits for a learner that makes no progress");
            }
            return self.next_step().map(drop);
        }
        if waited_us > STEP_TIMEOUT_US + outwait_us {
            return self.fail(&self.why_not_working().unwrap_or_else(|| "it takes too long".to_owned()));
        }
        if let Step::Transfer(to) = step
            && std::mem::take(&mut self.operations.was_transfer_target_behind)
        {
            return self.send_to_leader(false, |ticket| NodeInput::Transfer { ticket, to: Some(to) });
        }
        if !matches!(step, Step::Settle | Step::Outwait) {
            self.invoke(self.plan.clients as usize);
        }
        Ok(())
    }

    /// Checks a node's answer to the operator or to a client during a maintenance operation.
    pub(super) fn check_operation_answer(
        &mut self,
        host: usize,
        ticket: Ticket,
        outcome: &ClientOutcome,
    ) -> CheckResult {
        if !self.operations.is_busy() {
            return Ok(());
        }
        let is_operator = self.operations.request.take_if(|request| *request == (host, ticket)).is_some();
        let is_wrong = match outcome {
            ClientOutcome::Unknown { .. } => {
                let is_expected =
                    is_operator || self.hosts[host].operation_of(ticket) > Some(self.operations.invoked_before);
                is_expected
                    && self.plan.client_timeout_ticks >= MIN_CLIENT_TIMEOUT_TICKS
                    && self.working_members().contains(&host)
            }
            ClientOutcome::Applied { .. } => false,
            _ => is_operator,
        };
        if is_wrong { self.fail(&format!("{} answers {outcome:?}", Self::id(host))) } else { Ok(()) }
    }

    /// Checks that no healthy voter's election timeout fires during a maintenance operation.
    pub(super) fn check_operation_event(&mut self, host: usize, event: &EventKind) -> CheckResult {
        let times_out = self.operations.is_busy() && matches!(event, EventKind::ElectionTimeout { .. });
        if times_out && self.working_voters().contains(&host) {
            return self.fail(&format!("{} has no leader for an election timeout", Self::id(host)));
        }
        Ok(())
    }

    fn fail(&self, reason: &str) -> CheckResult {
        let step = self.operations.current.as_ref().map(|(step, ..)| format!("{step:?}")).unwrap_or_default();
        broken(Property::Liveness, || format!("the cluster is healthy, but during the operator's {step} {reason}"))
    }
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
