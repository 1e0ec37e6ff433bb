//! Undoes a drill's faults and membership changes, and verifies that the cluster recovers.
//!
//! The effects of a fault are reported even if its step was aborted.

use std::collections::BTreeMap;

use super::{Runner, STEADY_STATE_TIMEOUT_US, describe_response};
use crate::drill::hooks::lease::HookLease;
use crate::drill::report::StepReport;
use crate::drill::report::verdict::{DrillVerdict, Finding};
use crate::drill::spec::Step;
use crate::drill::verify::proof::{FaultClaim, FaultProof, Measurements, Reading, take_readings};
use crate::model::{ClusterView, Hosting, MemberOperation, NodeView, Operation, Target, grammar, impact};
use crate::raft::{Configuration, NodeId};
use crate::util::units::duration;

/// The duration of each measurement that checks whether a fault has healed. It exceeds the
/// one-second interval between link probes.
const MEASUREMENT_US: u64 = 1_500_000;

/// The time within which the effects of an undone fault must disappear.
const HEAL_TIMEOUT_US: u64 = 10_000_000;

/// The time within which stopped nodes must be running again after a fault is undone.
const RESTART_TIMEOUT_US: u64 = 30_000_000;

/// The shorter recovery timeout that applies after an interrupt or an unrelated failure.
const URGENT_TIMEOUT_US: u64 = 10_000_000;

/// The faults injected so far in the current step, kept in case the step is aborted.
#[derive(Clone, Debug)]
struct OpenStep {
    texts: Vec<String>,
    claims: Vec<FaultClaim>,
    /// The readings just before the first fault was injected.
    before: BTreeMap<NodeId, Reading>,
    at_us: u64,
    /// How long the faults lasted, or `None` until they are undone.
    lasted_us: Option<u64>,
}

/// The changes that the drill has made to the cluster and still has to undo.
#[derive(Default)]
pub(super) struct UndoLog {
    /// The operations that undo the active faults.
    operations: Vec<Operation>,
    lease: Option<HookLease>,
    hook_failure: Option<String>,
    member_changes: Vec<MemberOperation>,
    open_step: Option<OpenStep>,
}

impl UndoLog {
    /// Adds a fault to the current step. `view` and `at_us` are from before the step's first fault.
    pub(super) fn begin_fault(&mut self, text: &str, claim: FaultClaim, view: &ClusterView, at_us: u64) {
        let step = self.open_step.get_or_insert_with(|| OpenStep {
            texts: Vec::new(),
            claims: Vec::new(),
            before: take_readings(view),
            at_us,
            lasted_us: None,
        });
        step.texts.push(text.to_owned());
        step.claims.push(claim);
    }

    pub(super) const fn has_open_step(&self) -> bool {
        self.open_step.is_some()
    }

    pub(super) fn finish_step(&mut self) {
        self.open_step = None;
    }

    pub(super) fn add_fault(&mut self, fault: &Operation) {
        self.operations.extend(impact::undo_all(fault));
    }

    pub(super) fn add_member_change(&mut self, change: MemberOperation) {
        self.member_changes.push(change);
    }

    pub(super) fn set_lease(&mut self, lease: HookLease) {
        self.lease = Some(lease);
    }

    pub(super) const fn has_lease(&self) -> bool {
        self.lease.is_some()
    }

    /// Takes the error message of a hook whose `undo` command failed.
    pub(super) const fn take_hook_failure(&mut self) -> Option<String> {
        self.hook_failure.take()
    }
}

impl Runner<'_> {
    /// Undoes all active faults.
    pub(super) async fn undo_faults(&mut self) {
        self.clients.overload(0);
        self.abort.unwatch_bystanders();
        if let Some(lease) = self.undo.lease.take()
            && let Err(reason) = lease.undo().await
        {
            let context = self.settings.hooks.journal.file_stem().unwrap_or_default().display();
            self.undo.hook_failure = Some(format!(
                "the fault may still be active: {reason}. Retry with `raft-tui drill undo --context {context}`"
            ));
        }
        let mut undo = std::mem::take(&mut self.undo.operations);
        undo.dedup();
        let view = self.session.latest();
        // A node that was removed during the fault cannot be restarted.
        let is_gone = |operation: &Operation| match operation {
            Operation::Restart(Target::Node(node)) => view.node(*node).is_none(),
            _ => false,
        };
        undo.retain(|operation| !is_gone(operation));
        for operation in undo {
            let response = self.session.request(operation.clone(), Some(self.settings.request_timeout)).await;
            let succeeded = matches!(&response, Ok(answer) if answer.is_ok());
            let text = grammar::print(&operation);
            if succeeded {
                self.timeline.record_operation(self.now_us(), &text, &view);
            } else {
                self.report.notes.push(format!(
                    "`{text}` failed: {}; faults expire when this session closes",
                    describe_response(&response)
                ));
            }
        }
        self.invalidate_probes();
        let now_us = self.now_us();
        if let Some(open_step) = &mut self.undo.open_step {
            open_step.lasted_us.get_or_insert_with(|| now_us.saturating_sub(open_step.at_us));
        }
    }

    /// Waits until the effects of the faults disappear. Returns a failed proof if they persist.
    pub(super) async fn verify_healed(
        &mut self,
        claims: &[FaultClaim],
        measured: &Measurements,
    ) -> Result<Option<FaultProof>, Finding> {
        self.progress.set_activity("verifying that the faults are healed");
        let to_verify: Vec<_> = claims.iter().filter(|claim| claim.needs_heal_check()).collect();
        let until_us = self.now_us() + HEAL_TIMEOUT_US;
        while !to_verify.is_empty() {
            let early = self.fresh_view().await?;
            let early_us = self.now_us();
            self.stats.clear_write_waits();
            self.watch(early_us + MEASUREMENT_US, &mut [], false).await?;
            let late = self.fresh_view().await?;
            let after = Measurements {
                before: measured.before.clone(),
                slowdown_us: self.slowdown_us(),
                early: take_readings(&early),
                late: take_readings(&late),
                duration_us: self.now_us().saturating_sub(early_us),
                cluster_us: late.now_us.saturating_sub(early.now_us),
                write_waits_us: self.stats.take_write_waits(),
                ..Measurements::default()
            };
            let Some(reason) = to_verify.iter().find_map(|claim| claim.remaining_effect(&after)) else { break };
            if self.now_us() >= until_us {
                let evidence = format!("the fault persisted after it was undone: {reason}");
                return Ok(Some(FaultProof { verified: false, evidence }));
            }
        }
        Ok(None)
    }

    /// Waits for the nodes that the faults stopped, and returns whether all are running again.
    pub(super) async fn wait_for_nodes(&mut self, claims: &[FaultClaim]) -> Result<bool, Finding> {
        let stopped: Vec<_> = claims.iter().flat_map(FaultClaim::stopped).copied().collect();
        let within_us = if self.abort.is_urgent() { URGENT_TIMEOUT_US } else { RESTART_TIMEOUT_US };
        // Do not wait for a node that has been removed.
        let run = |view: &ClusterView| stopped.iter().all(|node| view.node(*node).is_none_or(NodeView::is_running));
        self.poll_until(within_us, run).await
    }

    /// Verifies that the faults of an aborted step have ended.
    pub(super) async fn verify_aborted_step_healed(&mut self) -> Result<(), Finding> {
        let Some(open_step) = self.undo.open_step.take() else { return Ok(()) };
        let faults = open_step.texts.join("; ");
        let before = Measurements { before: open_step.before, ..Measurements::default() };
        let runs = self.wait_for_nodes(&open_step.claims).await?;
        match self.verify_healed(&FaultClaim::merged(open_step.claims), &before).await? {
            Some(remains) => self.report.notes.push(format!("`{faults}`: {}", remains.evidence)),
            None if runs => self.log(&format!("healed: {faults}")),
            None => self.report.notes.push(format!("`{faults}` was undone, but some nodes are still not running")),
        }
        Ok(())
    }

    /// Returns the partial report of an aborted step, or `None` if it injected no fault.
    pub(super) fn aborted_step_report(&mut self, step: &Step, finding: &Finding) -> Option<StepReport> {
        let open_step = self.undo.open_step.clone()?;
        let lasted_us = open_step.lasted_us.unwrap_or_else(|| self.now_us().saturating_sub(open_step.at_us));
        let report = self.base_step_report(step, open_step.texts, open_step.at_us, lasted_us);
        let metrics = self.stats.take_ranges(self.report.baseline.as_ref());
        let expect = self.stats.take_aborted_results();
        Some(StepReport { verdict: finding.verdict, reason: finding.reason.clone(), metrics, expect, ..report })
    }

    /// Checks that the cluster returns to steady state. `so_far` is the drill's result so far.
    pub(super) async fn check_recovery(&mut self, so_far: &Finding) -> Finding {
        let within_us = if self.abort.is_urgent() { URGENT_TIMEOUT_US } else { STEADY_STATE_TIMEOUT_US };
        let (is_steady, results) = match self.wait_for_steady_state(within_us).await {
            Ok(steady) => steady,
            Err(finding) => return finding,
        };
        self.report.steady_after = results;
        if is_steady {
            return Finding::new(DrillVerdict::Held, "");
        }
        let within = duration(within_us);
        let reason = self.describe_unmet(&self.report.steady_after);
        let message = format!("the cluster did not return to steady state within {within}: {reason}");
        if self.abort.is_urgent() {
            // An urgent abort waits only briefly for recovery. That does not prove that the cluster
            // is broken, so only add a note.
            self.report.notes.push(message);
            return Finding::new(DrillVerdict::Held, "");
        }
        let before =
            if so_far.verdict == DrillVerdict::Held { String::new() } else { format!("{}; then ", so_far.reason) };
        Finding::new(DrillVerdict::Broke, before + &message)
    }
}

/// Returns the inverse of a membership change, or `None` for a removal, replacement or move. A
/// removal is irreversible because a removed ID can never be added again.
pub(super) fn reverse(change: &MemberOperation) -> Option<MemberOperation> {
    match change {
        MemberOperation::Add { node, .. } => Some(MemberOperation::Remove(*node)),
        MemberOperation::Promote(node) => Some(MemberOperation::Demote(*node)),
        MemberOperation::Demote(node) => Some(MemberOperation::Promote(*node)),
        MemberOperation::Forced(change) => reverse(change),
        MemberOperation::Remove(_) | MemberOperation::Replace { .. } | MemberOperation::Move { .. } => None,
    }
}

/// Returns whether `undo` moves the membership back toward its state before the drill.
fn restores(undo: &MemberOperation, before: &Configuration, now: &Configuration) -> bool {
    let differs = |node: NodeId| before.is_voter(node) != now.is_voter(node);
    match *undo {
        MemberOperation::Remove(node) => !before.is_member(node) && now.is_member(node),
        MemberOperation::Promote(node) => differs(node) && before.is_voter(node),
        MemberOperation::Demote(node) => differs(node) && now.is_voter(node),
        _ => false,
    }
}

impl Runner<'_> {
    /// Restores the membership that an attached cluster had before the drill.
    pub(super) async fn restore_members(&mut self) {
        if self.before.session.hosting != Hosting::Attached {
            return;
        }
        while let Some(change) = self.undo.member_changes.pop() {
            let Some(undo) = reverse(&change) else {
                // This change cannot be undone, so leave the changes before it in place too. For
                // example, a `remove` may have relied on the `add` before it.
                return self
                    .report
                    .notes
                    .push(format!("`member {change}` cannot be undone, so the membership change remains"));
            };
            if !restores(&undo, &self.before.members, &self.session.status(self.settings.request_timeout).await.members)
            {
                continue;
            }
            let undo = Operation::Members(undo);
            let text = grammar::print(&undo);
            let response = self.session.request(undo, None).await;
            if matches!(&response, Ok(answer) if answer.is_ok()) {
                self.log(&format!("{text}: {}", describe_response(&response)));
            } else {
                self.report.notes.push(format!(
                    "the membership was not restored: run `raft-tui ctl {text}` ({})",
                    describe_response(&response)
                ));
            }
        }
    }
}
