//! Undoes a drill's faults and membership changes, and announces at once if that fails.

use std::pin::pin;
use std::time::Duration;

use super::step::StepRun;
use super::{Runner, describe_response};
use crate::drill::hooks::lease::HookLease;
use crate::drill::report::verdict::{DrillVerdict, Finding};
use crate::model::{Answer, Hosting, MemberOperation, Operation, RefusalCode, Target, grammar, impact};
use crate::raft::{Configuration, NodeId};
use crate::util::units::duration;

/// The changes that the drill has made to the cluster and still has to undo.
#[derive(Default)]
pub(super) struct UndoLog {
    /// The operations that undo the active faults.
    operations: Vec<Operation>,
    lease: Option<HookLease>,
    /// When the hook's own timer ends its fault.
    timer_ends: Duration,
    member_changes: Vec<MemberOperation>,
    /// When the last faults were undone.
    pub(super) done_at: Duration,
    pub(super) has_failed: bool,
}

impl UndoLog {
    pub(super) fn add_fault(&mut self, fault: &Operation) {
        self.operations.extend(impact::undo_all(fault));
    }

    pub(super) fn add_member_change(&mut self, change: MemberOperation) {
        self.member_changes.push(change);
    }

    pub(super) fn set_lease(&mut self, lease: HookLease, timer_ends: Duration) {
        self.lease = Some(lease);
        self.timer_ends = timer_ends;
    }
}

impl Runner<'_> {
    /// Undoes all active faults.
    pub(super) async fn undo_faults(&mut self, run: &mut StepRun) {
        self.clients.overload(0);
        self.failures.note_undo();
        if let Some(lease) = self.undo.lease.take() {
            self.undo_hook(lease, run).await;
        }
        self.send_undo_operations().await;
        self.undo.done_at = self.now();
        self.probes_valid_from = self.undo.done_at;
    }

    pub(super) async fn send_undo_operations(&mut self) {
        let mut undo = std::mem::take(&mut self.undo.operations);
        undo.dedup();
        let view = self.session.latest();
        for operation in undo {
            // A node that was removed during the fault cannot be restarted.
            if matches!(operation, Operation::Restart(Target::Node(node)) if view.node(node).is_none()) {
                continue;
            }
            let response = self.session.request(operation.clone(), Some(self.settings.request_timeout)).await;
            let text = grammar::print(&operation);
            if matches!(&response, Ok(answer) if answer.is_ok()) {
                self.timeline.record_operation(self.now(), &text, &view);
            } else if !matches!(response, Ok(Answer::Refused { code: RefusalCode::AlreadyRunning, .. })) {
                let note = format!(
                    "`{text}` failed: {}; faults expire when this session closes",
                    describe_response(&response)
                );
                self.log(&note);
                self.report.notes.push(note);
            }
        }
    }

    async fn undo_hook(&mut self, mut lease: HookLease, run: &mut StepRun) {
        let fault = lease.call.fault.clone();
        let timer = if self.sight.lost_contact().is_some() { self.describe_timer() } else { String::new() };
        self.log(&format!("undoing {fault}{timer}"));
        if !self.observe_during(lease.release(), run).await {
            // The hook hangs, so undo the fault now. The hook may still act until it exits, so
            // `undo` runs again below and only that result counts.
            if let Err(error) = self.observe_during(lease.run_undo(), run).await {
                self.log(&format!("{}; trying once more", self.describe_failure(&fault, &error)));
            }
            self.observe_during(lease.end_hook(), run).await;
        }
        if let Err(error) = self.observe_during(lease.undo(), run).await {
            self.undo.has_failed = true;
            self.warn(self.describe_failure(&fault, &error));
            self.stop(run, Finding::new(DrillVerdict::Inconclusive, "the `undo` command of a hook failed"));
        }
    }

    fn describe_failure(&self, fault: &str, error: &str) -> String {
        let repair = &self.settings.hooks.undo_command;
        format!("`{fault}` may still be active: {error}. Repair it with `{repair}`{}", self.describe_timer())
    }

    fn describe_timer(&self) -> String {
        let ends = self.undo.timer_ends;
        let time = self.timeline.clock_time(ends).unwrap_or_else(|| duration(ends));
        format!("; the hook's own timer expires at {time}, but does not run `undo`")
    }

    /// Polls the cluster until `future` completes. Unlike [`Self::poll_during`], it never cancels it.
    async fn observe_during<T>(&mut self, future: impl Future<Output = T>, run: &mut StepRun) -> T {
        let mut future = pin!(future);
        loop {
            tokio::select! {
                biased;
                done = &mut future => return done,
                () = self.keep_observing(run) => {}
            }
        }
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

/// Returns whether any part of an irreversible change has taken effect.
fn has_begun(change: &MemberOperation, before: &Configuration, now: &Configuration) -> bool {
    match change {
        MemberOperation::Remove(node) => now.has_removed(*node),
        MemberOperation::Replace { old, new, .. } => now.has_removed(*old) || now.is_member(*new),
        MemberOperation::Forced(change) => has_begun(change, before, now),
        _ => before.addresses() != now.addresses(),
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
    pub(super) async fn restore_members(&mut self) -> Finding {
        let mut finding = Finding::new(DrillVerdict::Held, "");
        if self.before.session.hosting != Hosting::Attached {
            return finding;
        }
        while let Some(change) = self.undo.member_changes.pop() {
            let members = self.session.status(self.settings.request_timeout).await.members.clone();
            let Some(undo) = reverse(&change) else {
                if !has_begun(&change, &self.before.members, &members) {
                    continue;
                }
                // This change cannot be undone, so leave the changes before it in place too. For
                // example, a `remove` may have relied on the `add` before it.
                self.report.notes.push(format!("`member {change}` cannot be undone, so the membership change remains"));
                break;
            };
            if !restores(&undo, &self.before.members, &members) {
                continue;
            }
            if let MemberOperation::Remove(node) = undo {
                self.failures.forget(node);
            }
            let undo = Operation::Members(undo);
            let text = grammar::print(&undo);
            let response = self.session.request(undo, None).await;
            if matches!(&response, Ok(answer) if answer.is_ok()) {
                self.log(&format!("{text}: {}", describe_response(&response)));
            } else {
                self.report.notes.push(format!(
                    "the membership was not restored: run `raft-tui ctl {text} {} --arm repair` ({})",
                    self.settings.connection_flags,
                    describe_response(&response)
                ));
                finding = Finding::new(
                    DrillVerdict::Inconclusive,
                    format!("`{text}` failed, which undoes a change of the drill"),
                );
            }
        }
        finding
    }
}
