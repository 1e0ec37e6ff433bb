//! Runs one step of a drill: injects its faults, checks its conditions, and undoes the faults.
//!
//! Faults are verified with reports that the nodes produced after the injection. If a fault cannot
//! be verified, the step is inconclusive regardless of its conditions.

use std::sync::Arc;

use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::{Runner, describe_response};
use crate::drill::hooks::lease::HookLease;
use crate::drill::report::verdict::{DrillVerdict, Finding};
use crate::drill::report::{ForecastResult, StepForecast, StepReport};
use crate::drill::spec::condition::Metric;
use crate::drill::spec::fault::StepFault;
use crate::drill::spec::{Start, Step, names};
use crate::drill::verify::evaluate::highest_term;
use crate::drill::verify::proof::{FaultClaim, FaultProof, Measurements, take_readings};
use crate::drill::verify::watch::{ConditionResult, ConditionStatus, ConditionWatch};
use crate::insight;
use crate::model::grammar::{self, Grammar};
use crate::model::{Answer, ClusterView, ForecastEvaluation, Operation, PastForecast, RefusalCode};
use crate::raft::NodeId;
use crate::session::Reply;

/// The time within which a step's start condition must hold.
const START_TIMEOUT_US: u64 = 60_000_000;

/// The default time limit for the conditions that must hold after a fault is undone.
const RECOVERY_TIMEOUT_US: u64 = 30_000_000;

/// How long traffic is measured before a fault is injected.
const TRAFFIC_SAMPLE_US: u64 = 300_000;

/// The time allowed for in-flight messages to arrive after a fault is injected.
const IN_FLIGHT_GRACE_US: u64 = 100_000;

/// The injected faults of a step.
struct ActiveFaults {
    claims: Vec<FaultClaim>,
    texts: Vec<String>,
    /// The time at which the faults were injected.
    at_us: u64,
}

/// The operations that run in the background while a step's faults are active.
struct BackgroundOperations {
    texts: Vec<String>,
    answers: mpsc::UnboundedReceiver<Reply>,
    task: JoinSet<()>,
}

impl BackgroundOperations {
    /// Stops the operations and returns their results. Unfinished operations count as failed.
    async fn end(&mut self) -> Vec<ConditionResult> {
        self.task.abort_all();
        let mut all = Vec::new();
        for text in &self.texts {
            let answer = self.answers.recv().await;
            let is_done = matches!(&answer, Some(Ok(answer)) if answer.is_ok());
            let status = if is_done { ConditionStatus::Held } else { ConditionStatus::Failed };
            let observed =
                answer.map_or_else(|| "not finished in time".to_owned(), |answer| describe_response(&answer));
            all.push(ConditionResult { condition: text.clone(), status, observed, after_us: None, plain_words: None });
        }
        all
    }
}

fn refused(reason: String) -> Finding {
    Finding::new(DrillVerdict::Refused, reason)
}

impl Runner<'_> {
    pub(super) async fn run_step(&mut self, step: &Step, steps_started_us: u64) -> Result<StepReport, Finding> {
        let long_before = take_readings(&*self.fresh_view().await?);
        let long_before_us = self.now_us();
        // Measure normal traffic first. Silence on a link proves that it was cut only if the link
        // was in use before.
        self.watch(self.now_us() + TRAFFIC_SAMPLE_US, &mut [], false).await?;
        self.wait_for_start(step, steps_started_us).await?;
        let mut view = self.fresh_view().await?;
        let roles = names::roles(&view);
        if !step.prepare.is_empty() {
            self.prepare(step, &roles).await?;
            view = self.fresh_view().await?;
        }
        let (queue_before, _) = self.stats.take_queue_samples();
        let baseline_duration_us = self.now_us().saturating_sub(long_before_us);
        let mut measured =
            Measurements { long_before, before: take_readings(&view), baseline_duration_us, ..Measurements::default() };
        let earlier = view.forecast_log.forecasts.last().map_or(0, |last| last.number);
        let members: Vec<_> = view.nodes.iter().map(|node| node.id).collect();
        let faults = self.inject(step, &roles, &view, &members).await?;
        self.watch_alert();
        self.watch_guess(faults.at_us);
        self.progress.set_faults(faults.texts.clone(), faults.at_us + step.ttl_us);
        self.stats.track_metrics(&step.metrics);
        self.watch(self.now_us() + IN_FLIGHT_GRACE_US, &mut [], false).await?;
        let early = self.fresh_view().await?;
        measured.early = take_readings(&early);
        let early_us = self.now_us();
        self.stats.clear_write_waits();
        let mut background = self.start_background(step, &roles, &early)?;
        let until_us = faults.at_us + step.ttl_us;
        let mut expect: Vec<_> =
            step.expect.iter().map(|condition| ConditionWatch::new(*condition, faults.at_us)).collect();
        self.watch(until_us, &mut expect, false).await?;
        let late = self.fresh_view().await?;
        measured.late = take_readings(&late);
        measured.cluster_us = late.now_us.saturating_sub(early.now_us);
        let (queue_during, was_busy) = self.stats.take_queue_samples();
        measured.queues = [queue_before, queue_during];
        measured.was_busy = was_busy;
        let ended_us = self.now_us();
        measured.slowdown_us = self.slowdown_us();
        let metrics = self.stats.take_ranges(self.report.baseline.as_ref());
        let forecasts = if self.drill.forecast { forecasts(&self.session.latest(), earlier) } else { Vec::new() };
        measured.duration_us = ended_us.saturating_sub(early_us);
        measured.write_waits_us = self.stats.take_write_waits();
        self.clients.write_to_targets(&[]);
        let done = background.end().await;
        self.score_guess();
        self.undo_faults().await;
        self.progress.clear_faults();
        self.log(&format!("healed: {}", faults.texts.join("; ")));
        let after = self.check_after(step, &faults).await?;
        measured.after = take_readings(&*self.fresh_view().await?);
        let mut proofs: Vec<_> = faults.claims.iter().map(|claim| claim.verify(&measured)).collect();
        proofs.extend(self.verify_healed(&faults.claims, &measured).await?);
        let mut expect: Vec<_> = expect.iter().map(ConditionWatch::result).collect();
        expect.extend(done);
        let lasted_us = ended_us.saturating_sub(faults.at_us);
        self.undo.finish_step();
        let report = self.completed_step_report(step, faults, lasted_us, combine_proofs(&proofs), expect, after);
        Ok(StepReport { forecasts, metrics, ..report })
    }

    /// Waits for the step's start time or start condition, and for Enter if the step is manual.
    async fn wait_for_start(&mut self, step: &Step, steps_started_us: u64) -> Result<(), Finding> {
        if step.manual {
            self.prompt(&format!("press Enter to continue: {}", step.note)).await?;
        }
        match step.start {
            Start::Now => Ok(()),
            Start::At(us) => self.watch(steps_started_us + us, &mut [], false).await,
            Start::When(condition) => {
                let now_us = self.now_us();
                let mut when = [ConditionWatch::within(condition, START_TIMEOUT_US, now_us)];
                self.watch(now_us + START_TIMEOUT_US, &mut when, true).await?;
                if when[0].has_held() {
                    return Ok(());
                }
                let reason = format!("the start condition `{condition}` was never met");
                Err(Finding::new(DrillVerdict::Inconclusive, reason))
            }
        }
    }

    /// Runs the step's `prepare` operations.
    async fn prepare(&mut self, step: &Step, roles: &[NodeId]) -> Result<(), Finding> {
        for text in &step.prepare {
            let (operation, text) = self.resolve_operation(text, roles, &self.session.latest())?;
            let session = self.session.clone();
            let response = self.poll_during(session.request(operation, None)).await?;
            let succeeded = matches!(&response, Ok(answer) if answer.is_ok());
            if !succeeded {
                let reason = format!("`{text}` failed: {}", describe_response(&response));
                return Err(Finding::new(DrillVerdict::Inconclusive, reason));
            }
            self.timeline.record_operation(self.now_us(), &text, &session.latest());
            self.log(&format!("{text}: {}", describe_response(&response)));
        }
        Ok(())
    }

    /// Parses an operation from a step's `prepare` or `meanwhile` list, replacing roles such as
    /// `leader` with nodes. Returns the operation and its resolved text. Membership changes are
    /// added to the undo log.
    fn resolve_operation(
        &mut self,
        text: &str,
        roles: &[NodeId],
        view: &ClusterView,
    ) -> Result<(Operation, String), Finding> {
        match self.resolve_fault(text, roles, names::new_member(view))? {
            StepFault::Operation(operation) => {
                let text = Grammar::new(self.session.commands).print(&operation);
                if let Operation::Members(change) = &operation {
                    self.undo.add_member_change(change.clone());
                }
                Ok((operation, text))
            }
            StepFault::Overload(_) => Err(refused(format!("`{text}` is a fault"))),
        }
    }

    /// Starts a background task that runs the step's `meanwhile` operations in order.
    fn start_background(
        &mut self,
        step: &Step,
        roles: &[NodeId],
        view: &ClusterView,
    ) -> Result<BackgroundOperations, Finding> {
        let operations = step.concurrent.iter().map(|text| self.resolve_operation(text, roles, view));
        let operations: Vec<_> = operations.collect::<Result<_, _>>()?;
        for (_, text) in &operations {
            self.timeline.record_operation(self.now_us(), text, &self.session.latest());
        }
        let texts = operations.iter().map(|(_, text)| text.clone()).collect();
        let session = self.session.clone();
        let (sender, answers) = mpsc::unbounded_channel();
        let mut task = JoinSet::new();
        task.spawn(async move {
            for (operation, _) in operations {
                // The receiver is gone if the step was aborted.
                let _ = sender.send(session.request(operation, None).await);
            }
        });
        Ok(BackgroundOperations { texts, answers, task })
    }

    /// Injects the step's faults in order, checking each against the current state of the cluster.
    async fn inject(
        &mut self,
        step: &Step,
        roles: &[NodeId],
        view: &Arc<ClusterView>,
        members: &[NodeId],
    ) -> Result<ActiveFaults, Finding> {
        let new = names::new_member(view);
        let faults: Vec<_> =
            step.faults.iter().map(|text| self.resolve_fault(text, roles, new)).collect::<Result<_, _>>()?;
        let mut targets: Vec<NodeId> = Vec::new();
        let targets_of = |fault: &StepFault| match fault {
            StepFault::Operation(operation) => FaultClaim::targets(operation, members),
            StepFault::Overload(_) => roles.first().copied().into_iter().collect(),
        };
        for node in faults.iter().flat_map(targets_of) {
            if !targets.contains(&node) {
                targets.push(node);
            }
        }
        let term_before = highest_term(view);
        let at_us = self.now_us();
        self.context.targets.clone_from(&targets);
        self.context.term_before = term_before;
        // Also watch the nodes that were running during the baseline measurement, so that a failure
        // since then is detected.
        let running =
            view.nodes.iter().chain(&self.before.nodes).filter(|node| node.is_running()).map(|node| node.id).collect();
        self.abort.watch_bystanders(running, targets.clone());
        self.stats.start(at_us, view);
        let grammar = Grammar::new(self.session.commands);
        let texts: Vec<_> = faults.iter().map(|fault| fault.print(grammar)).collect();
        let mut claims = Vec::new();
        for (index, (fault, text)) in faults.iter().zip(&texts).enumerate() {
            let now =
                if index == 0 { Arc::clone(view) } else { self.session.status(self.settings.request_timeout).await };
            self.check_allowed(&now, fault)?;
            let claim = FaultClaim::from_fault(fault, members).map_err(refused)?;
            if let StepFault::Operation(operation) = fault {
                self.abort.expect_fault(&now, operation, &claim, self.settings.hooks.covers(operation));
            }
            self.undo.begin_fault(text, claim.clone(), view, at_us);
            claims.push(claim);
            self.timeline.record_view(self.now_us(), &now);
            self.inject_fault(fault, text, step.ttl_us).await?;
            self.timeline.record_operation(self.now_us(), text, &now);
        }
        self.invalidate_probes();
        // A hook command may take seconds to inject its fault, so time the fault from now.
        let at_us = if self.undo.has_lease() { self.now_us() } else { at_us };
        self.log(&format!("{}: {}", step.note, texts.join("; ")));
        if step.expect.iter().any(|condition| condition.metric == Metric::TargetWrites) {
            self.clients.write_to_targets(&targets);
        }
        Ok(ActiveFaults { claims: FaultClaim::merged(claims), texts, at_us })
    }

    async fn inject_fault(&mut self, fault: &StepFault, text: &str, ttl_us: u64) -> Result<(), Finding> {
        let operation = match fault {
            StepFault::Operation(operation) => operation,
            StepFault::Overload(times) => {
                self.clients.overload((times - 1) * self.drill.clients);
                return Ok(());
            }
        };
        if let Some(call) = self.settings.hooks.call(operation, ttl_us).map_err(refused)? {
            let mut lease = HookLease::record(&call, &self.settings.hooks.journal).map_err(refused)?;
            let started = self.poll_during(lease.start()).await;
            self.undo.set_lease(lease);
            return started?.map_err(|reason| Finding::new(DrillVerdict::Inconclusive, reason));
        }
        // Register the undo first, because the fault may take effect even if the request times out.
        self.undo.add_fault(operation);
        match self.session.request(operation.clone(), Some(self.settings.request_timeout)).await {
            Ok(answer) if answer.is_ok() => Ok(()),
            Ok(Answer::Refused { code, message: reason }) if code != RefusalCode::Unreachable => {
                Err(refused(format!("`{text}`: {reason}")))
            }
            response => {
                let reason = format!("`{text}` could not be injected: {}", describe_response(&response));
                Err(Finding::new(DrillVerdict::Inconclusive, reason))
            }
        }
    }

    /// Checks the step's `after` conditions, and waits until stopped nodes are running again.
    async fn check_after(&mut self, step: &Step, faults: &ActiveFaults) -> Result<Vec<ConditionResult>, Finding> {
        let now_us = self.now_us();
        let mut after: Vec<_> = step
            .after
            .iter()
            .map(|condition| ConditionWatch::within(*condition, RECOVERY_TIMEOUT_US, now_us))
            .collect();
        self.watch(now_us + 2 * RECOVERY_TIMEOUT_US, &mut after, true).await?;
        self.wait_for_nodes(&faults.claims).await?;
        Ok(after.iter().map(ConditionWatch::result).collect())
    }

    fn completed_step_report(
        &mut self,
        step: &Step,
        faults: ActiveFaults,
        lasted_us: u64,
        proof: FaultProof,
        expect: Vec<ConditionResult>,
        after: Vec<ConditionResult>,
    ) -> StepReport {
        let first = |status: ConditionStatus| expect.iter().chain(&after).find(|result| result.status == status);
        let (verdict, reason) = if !proof.verified {
            (DrillVerdict::Inconclusive, format!("the fault could not be verified: {}", proof.evidence))
        } else if let Some(result) = first(ConditionStatus::Failed) {
            (DrillVerdict::Broke, format!("expected `{}`, but got {}", result.condition, result.observed))
        } else if let Some(result) = first(ConditionStatus::Unknown) {
            (DrillVerdict::Inconclusive, format!("`{}` could not be evaluated", result.condition))
        } else {
            (DrillVerdict::Held, "as expected".to_owned())
        };
        let report = self.base_step_report(step, faults.texts, faults.at_us, lasted_us);
        StepReport { verdict, reason, proof: Some(proof), expect, after, ..report }
    }

    /// Builds a step report that has the measurements but no verdict yet.
    pub(super) fn base_step_report(
        &mut self,
        step: &Step,
        faults: Vec<String>,
        at_us: u64,
        duration_us: u64,
    ) -> StepReport {
        let view = self.session.latest();
        let metrics = self.clients.ledger().metrics(self.stats.started_us(), self.now_us());
        let terms =
            highest_term(&view).zip(self.context.term_before).map(|(now, before)| now.0.saturating_sub(before.0));
        StepReport {
            note: step.note.clone(),
            targets: self.context.targets.iter().map(ToString::to_string).collect(),
            verdict: DrillVerdict::Inconclusive,
            reason: String::new(),
            faults,
            at_us,
            duration_us,
            proof: None,
            expect: Vec::new(),
            after: Vec::new(),
            longest_outage_us: (self.drill.clients > 0).then_some(metrics.outage_us),
            write_outage: self.stats.write_outage(&view),
            outage: self.stats.outage(&self.clients.ledger(), at_us, terms.unwrap_or(0)),
            elections: terms.unwrap_or(0),
            forecasts: Vec::new(),
            metrics: Vec::new(),
            worst: self.stats.take_worst_summary(),
        }
    }
}

/// Returns the forecasts made after forecast number `since`, with their results so far.
fn forecasts(view: &ClusterView, since: u64) -> Vec<StepForecast> {
    let new = view.forecast_log.forecasts.iter().filter(|past| past.number > since);
    let convert = |past: &PastForecast| StepForecast {
        fault: grammar::print(&past.forecast.operation),
        expected: insight::describe_forecast(view, &past.forecast),
        result: match &past.result {
            Some(ForecastEvaluation::Correct { .. }) => ForecastResult::Right,
            Some(ForecastEvaluation::Wrong { .. }) => ForecastResult::Wrong,
            Some(ForecastEvaluation::Inconclusive(_)) | None => ForecastResult::Undecided,
        },
        actual: insight::describe_forecast_result(past),
    };
    new.map(convert).collect()
}

/// Combines several proofs into one, which succeeds only if all of them do.
fn combine_proofs(proofs: &[FaultProof]) -> FaultProof {
    let unproved: Vec<_> = proofs.iter().filter(|proof| !proof.verified).collect();
    let shown = if unproved.is_empty() { proofs.iter().collect() } else { unproved };
    let evidence: Vec<_> = shown.iter().map(|proof| proof.evidence.clone()).collect();
    FaultProof { verified: proofs.iter().all(|proof| proof.verified), evidence: evidence.join("; ") }
}
