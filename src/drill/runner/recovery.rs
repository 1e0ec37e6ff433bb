//! Waits for the evidence that a step's faults have ended, and that the cluster has recovered.
//!
//! The waits continue after an abort, because the outage that a fault caused is measured to its end.

use std::time::Duration;

use super::failures::{describe_absence, member_fault};
use super::sight::silent_for;
use super::step::StepRun;
use super::{Runner, STEADY_STATE_TIMEOUT};
use crate::drill::report::verdict::{DrillVerdict, Finding};
use crate::drill::verify::proof::{FaultClaim, Measurements, take_readings};
use crate::drill::verify::watch::{ConditionStatus, ConditionWatch};
use crate::model::{Feature, Hosting};
use crate::util::units::duration;

/// The duration of each measurement that checks whether a fault has healed. It exceeds the
/// one-second interval between link probes.
const MEASUREMENT_TIME: Duration = Duration::from_millis(1_500);

/// The shorter wait that applies when the operator has something more urgent to do.
const URGENT_TIMEOUT: Duration = Duration::from_secs(10);

const RECOVERY_TIMEOUT: Duration = Duration::from_secs(30);

impl Runner<'_> {
    /// Records why the step ends early, unless it already has a worse reason.
    pub(super) fn stop(&mut self, run: &mut StepRun, finding: Finding) {
        self.abort.disable();
        self.watches.iter_mut().for_each(ConditionWatch::cut_short);
        run.stopped = Some(match run.stopped.take() {
            Some(earlier) => earlier.or_worse(finding),
            None => finding,
        });
    }

    /// Takes one sample, and sleeps until the next is due. A reason to abort is only recorded.
    pub(super) async fn keep_observing(&mut self, run: &mut StepRun) {
        if let Err(finding) = self.poll(&mut []) {
            self.stop(run, finding);
        }
        self.sleep().await;
    }

    /// Returns the time allowed for a fault to heal, and by default for the `after` conditions.
    pub(super) fn recovery_timeout(&self) -> Duration {
        // An engine without a store may drop a dead member, and promote it again only after a while.
        if self.settings.lacks_store { 2 * RECOVERY_TIMEOUT } else { RECOVERY_TIMEOUT }
    }

    fn since_undo(&self) -> Duration {
        self.now().saturating_sub(self.undo.done_at)
    }

    /// Returns whether the drill has waited long enough since the faults were undone.
    fn is_recovery_overdue(&self) -> bool {
        let limit =
            if self.abort.is_interrupted() || self.undo.has_failed { URGENT_TIMEOUT } else { self.recovery_timeout() };
        self.since_undo() >= limit || self.session.is_closed()
    }

    /// Returns whether a write was acknowledged after the undo, and writes have not stopped again.
    pub(super) fn have_writes_resumed(&self) -> bool {
        self.clients.ledger().is_writing(self.undo.done_at, self.now())
    }

    pub(super) async fn wait_for_recovery(&mut self, run: &mut StepRun) {
        self.progress.set_activity("verifying that the faults are healed");
        run.remains = self.wait_until_healed(run).await;
        let faults = run.faults.join("; ");
        match &run.remains {
            None => {
                self.failures.note_healed(&self.session.latest());
                run.removed.iter().for_each(|node| self.failures.forget(*node));
                if self.undo.has_failed {
                    self.log(&format!("`{faults}` shows no effect now, although its `undo` failed"));
                } else {
                    // A link, disk or clock is healed by the undo, and the measurement only confirms that.
                    // A member that was stopped is healed when it is back.
                    let was_measured = run.claims.iter().any(FaultClaim::needs_heal_check);
                    let at = if was_measured { self.undo.done_at } else { self.now() };
                    self.log_at(at, &format!("healed: {faults}"));
                }
            }
            Some(_) if self.undo.has_failed => {}
            // The console has started this node itself, so it is the node that fails to return.
            Some(remains) if !run.is_hooked && !run.claims.iter().any(FaultClaim::needs_heal_check) => {
                self.log(&format!("`{faults}` was undone, but {remains}"));
            }
            Some(remains) => self.warn(format!("`{faults}` may still be active: {remains}")),
        }
        if run.remains.is_some() {
            self.watches.iter_mut().for_each(ConditionWatch::cut_short);
        }
        let until = self.undo.done_at + 2 * RECOVERY_TIMEOUT;
        while self.watches.iter().any(|watch| watch.is_open(until, self.now())) {
            self.keep_observing(run).await;
        }
        match self.fresh_view().await {
            Ok(view) => run.measured.after = take_readings(&view),
            Err(finding) => self.stop(run, finding),
        }
        self.keep_observing(run).await;
        while self.are_users_waiting() && !self.is_recovery_overdue() {
            self.keep_observing(run).await;
        }
    }

    fn are_users_waiting(&self) -> bool {
        (self.drill.clients > 0 && !self.have_writes_resumed())
            || self.probes.iter().any(|probe| probe.is_worse_than(self.stats.started(), self.now()))
    }

    /// Returns `None` on evidence that the faults have ended, and otherwise what is missing.
    async fn wait_until_healed(&mut self, run: &mut StepRun) -> Option<String> {
        let mut is_announced = false;
        loop {
            self.keep_observing(run).await;
            let remains = match self.absent_target(run) {
                Some(absent) => absent,
                None => match self.remaining_effect(run).await {
                    Ok(effect) => effect.or_else(|| self.absent_target(run))?,
                    Err(finding) => {
                        self.stop(run, finding);
                        "the check was interrupted".to_owned()
                    }
                },
            };
            if self.is_recovery_overdue() {
                return Some(remains);
            }
            if !is_announced && self.since_undo() >= URGENT_TIMEOUT / 2 {
                is_announced = true;
                self.log(&format!("waiting for the fault to end: {remains}"));
            }
        }
    }

    /// Describes a target that has not been seen to work since the undo, if there is one.
    fn absent_target(&self, run: &StepRun) -> Option<String> {
        if let Some(lost) = self.sight.lost_contact() {
            return Some(lost.reason.clone());
        }
        let view = self.session.latest();
        for id in self.context.targets.iter().filter(|id| !run.removed.contains(id)) {
            let Some(node) = view.node(*id) else { return Some(format!("{id} has not joined the cluster again")) };
            if let Some(absence) = describe_absence(node) {
                return Some(absence);
            }
            if silent_for(node) > self.since_undo() {
                return Some(format!("{id} has not reported since"));
            }
            // Some engines drop a dead member, and make it a voter again only after a while.
            if view.lacks(Feature::Streaming) && view.session.hosting == Hosting::Attached {
                if self.before.members.is_voter(*id) && !view.members.is_voter(*id) {
                    return Some(format!("{id} is not a voter yet"));
                }
                if let Some(fault) = member_fault(&view, node) {
                    return Some(fault);
                }
            }
        }
        None
    }

    /// Measures the links, disks and clocks that the faults affected.
    async fn remaining_effect(&mut self, run: &StepRun) -> Result<Option<String>, Finding> {
        if !run.claims.iter().any(FaultClaim::needs_heal_check) {
            return Ok(None);
        }
        let early = self.fresh_view().await?;
        let early_at = self.now();
        self.stats.clear_write_waits();
        self.watch(early_at + MEASUREMENT_TIME, &mut [], false).await?;
        let late = self.fresh_view().await?;
        let after = Measurements {
            before: run.measured.before.clone(),
            slowdown: self.slowdown(),
            early: take_readings(&early),
            late: take_readings(&late),
            duration: self.now().saturating_sub(early_at),
            cluster_duration: late.now.since(early.now),
            write_waits: self.stats.take_write_waits(),
            ..Measurements::default()
        };
        Ok(run.claims.iter().find_map(|claim| claim.remaining_effect(&after)))
    }

    /// Returns whether something other than the cluster could explain a missing recovery.
    fn is_recovery_disturbed(&self) -> bool {
        self.abort.is_interrupted()
            || self.failures.has_found_failure()
            || self.report.warning.is_some()
            || self.sight.blind_spots_since(self.stats.started()).iter().any(super::poll::ends_drill)
    }

    /// Checks that the cluster returns to steady state. `so_far` is the drill's result so far.
    pub(super) async fn check_recovery(&mut self, so_far: &Finding) -> Finding {
        let held = Finding::new(DrillVerdict::Held, "");
        if self.sight.lost_contact().is_some() && !self.abort.is_enabled() {
            return held;
        }
        let within = if self.is_recovery_disturbed() { URGENT_TIMEOUT } else { STEADY_STATE_TIMEOUT };
        let (is_steady, results) = match self.wait_for_steady_state(within).await {
            Ok(steady) => steady,
            Err(finding) => return finding,
        };
        self.report.steady_after = results;
        if is_steady {
            return held;
        }
        let reason = self.describe_unmet(&self.report.steady_after);
        let message = format!("the cluster did not return to steady state within {}: {reason}", duration(within));
        let statuses: Vec<_> = self.report.steady_after.iter().map(|result| result.status).collect();
        let is_unknown = statuses.contains(&ConditionStatus::Unknown) && !statuses.contains(&ConditionStatus::Failed);
        if self.is_recovery_disturbed() || is_unknown {
            self.report.notes.push(message.clone());
            return Finding::new(DrillVerdict::Inconclusive, message);
        }
        let before =
            if so_far.verdict == DrillVerdict::Held { String::new() } else { format!("{}; then ", so_far.reason) };
        Finding::new(DrillVerdict::Broke, before + &message)
    }
}
