//! Runs one step of a drill: injects its faults, checks its conditions, and undoes the faults.
//!
//! Faults are verified with reports that the nodes produced after the injection. If a fault cannot
//! be verified, the step is inconclusive regardless of its conditions.

use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::sight::silent_for;
use super::{Runner, describe_response};
use crate::drill::hooks::{self, lease::HookLease};
use crate::drill::report::verdict::{DrillVerdict, Finding};
use crate::drill::report::{MetricRange, StepForecast, StepReport};
use crate::drill::spec::condition::{DrillCondition, Metric};
use crate::drill::spec::fault::StepFault;
use crate::drill::spec::{Start, Step, names};
use crate::drill::verify::evaluate::{Sample, highest_term};
use crate::drill::verify::proof::{FaultClaim, Measurements, take_readings};
use crate::drill::verify::watch::{ConditionResult, ConditionStatus, ConditionWatch};
use crate::model::grammar::Grammar;
use crate::model::policy::TTL_MS_MAX;
use crate::model::{Answer, ClusterView, Hosting, MemberOperation, Operation, RefusalCode};
use crate::raft::NodeId;
use crate::session::Reply;
use crate::util::units::exact_duration;

/// The time within which a step's start condition must hold.
const START_TIMEOUT: Duration = Duration::from_mins(1);

/// How long traffic is measured before a fault is injected.
const TRAFFIC_SAMPLE: Duration = Duration::from_millis(300);

/// The clients' figures from before a fault cover at most this time.
const STATE_BEFORE: Duration = Duration::from_secs(2);

/// The time allowed for in-flight messages to arrive after a fault is injected.
const IN_FLIGHT_GRACE: Duration = Duration::from_millis(100);

/// If the target of a hook's crash or pause still responds after this long, the hook has missed.
const HOOK_EFFECT_TIMEOUT: Duration = Duration::from_secs(5);

/// The nodes of a running cluster end a fault by themselves this long after its TTL. The step needs
/// that time for its last readings.
const TTL_MARGIN: Duration = Duration::from_millis(1_500);

/// What has happened in a step so far.
#[derive(Default)]
pub(super) struct StepRun {
    pub(super) faults: Vec<String>,
    pub(super) claims: Vec<FaultClaim>,
    pub(super) is_hooked: bool,
    /// The members that the step removes on purpose.
    pub(super) removed: Vec<NodeId>,
    /// The time at which the faults were injected.
    pub(super) at: Duration,
    pub(super) lasted: Duration,
    pub(super) measured: Measurements,
    pub(super) expect: Vec<ConditionWatch>,
    pub(super) after: Vec<ConditionWatch>,
    /// The results of the `meanwhile` operations.
    pub(super) operations: Vec<ConditionResult>,
    pub(super) forecasts: Vec<StepForecast>,
    pub(super) metrics: Vec<MetricRange>,
    /// The number of client requests that ended while the faults were active.
    pub(super) requests: u64,
    /// The number of reads that the targets answered after the faults.
    pub(super) target_reads: Option<u64>,
    /// Why the step ended early, if it did.
    pub(super) stopped: Option<Finding>,
    /// What remains of the faults after they were undone.
    pub(super) remains: Option<String>,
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
            all.push(ConditionResult { condition: text.clone(), status, observed, after: None, plain_words: None });
        }
        all
    }
}

fn removed_by(change: &MemberOperation) -> Option<NodeId> {
    match change {
        MemberOperation::Remove(node) | MemberOperation::Replace { old: node, .. } => Some(*node),
        MemberOperation::Forced(change) => removed_by(change),
        _ => None,
    }
}

fn refused(reason: String) -> Finding {
    Finding::new(DrillVerdict::Refused, reason)
}

impl Runner<'_> {
    /// Runs a step. Once a fault has begun, the step gets a report, however it ends.
    pub(super) async fn run_step(&mut self, step: &Step, steps_started: Duration) -> Result<StepReport, Finding> {
        let mut run = StepRun::default();
        run.stopped = self.run_faults(step, steps_started, &mut run).await.err();
        if let Some(finding) = &run.stopped {
            if run.faults.is_empty() {
                return Err(finding.clone());
            }
            self.abort.disable();
            self.watches.iter_mut().chain(&mut self.guesses).for_each(ConditionWatch::cut_short);
        }
        run.claims = FaultClaim::merged(std::mem::take(&mut run.claims));
        run.expect = std::mem::take(&mut self.watches);
        run.lasted = self.now().saturating_sub(run.at);
        run.requests = self.clients.ledger().operations_since(run.at);
        run.metrics = self.stats.take_ranges(self.report.baseline.as_ref());
        self.clients.write_to_targets(&[]);
        self.score_guess();

        let reads_before = self.clients.target_reads();
        self.undo_faults(&mut run).await;
        self.progress.clear_faults();
        if run.stopped.is_none() {
            let now = self.now();
            self.watches =
                step.after.iter().map(|it| ConditionWatch::within(*it, self.recovery_timeout(), now)).collect();
        }
        self.wait_for_recovery(&mut run).await;
        run.after = std::mem::take(&mut self.watches);
        run.target_reads = self.clients.target_reads().zip(reads_before).map(|(now, before)| now - before);
        self.clients.read_from_targets(&[]);
        Ok(self.step_report(step, run))
    }

    /// Injects the step's faults when their time has come, and watches the cluster until they expire.
    async fn run_faults(&mut self, step: &Step, steps_started: Duration, run: &mut StepRun) -> Result<(), Finding> {
        run.measured.long_before = take_readings(&*self.fresh_view().await?);
        let long_before_at = self.now();
        // Measure normal traffic first. Silence on a link proves that it was cut only if the link
        // was in use before.
        self.watch(self.now() + TRAFFIC_SAMPLE, &mut [], false).await?;
        self.wait_for_start(step, steps_started).await?;
        if let Some(fault) = self.lasting_cluster_fault().await? {
            return Err(Finding::new(DrillVerdict::Aborted, format!("{fault}, so the fault was not injected")));
        }
        let mut view = self.fresh_view().await?;
        let roles = names::roles(&view);
        if !step.prepare.is_empty() {
            self.prepare(step, &roles, run).await?;
            view = self.fresh_view().await?;
        }
        let (queue_before, _) = self.stats.take_queue_samples();
        run.measured.baseline_duration = self.now().saturating_sub(long_before_at);
        run.measured.before = take_readings(&view);
        let before_at = self.now();
        let clients_before = self.clients.ledger().metrics(before_at.saturating_sub(STATE_BEFORE), before_at);
        self.inject(step, &roles, &view, run).await?;
        self.watch_alert();
        self.watch_guess(run.at);
        self.progress.set_faults(run.faults.clone(), run.at + step.ttl);
        self.stats.track_metrics(&step.metrics, self.drill.clients > 0);
        let clients = if self.drill.clients > 0 { Some(&clients_before) } else { None };
        let before = Sample { at: before_at, view: &view, clients, step: &self.context };
        let watch =
            |condition: &DrillCondition| ConditionWatch::expectation(*condition, run.at).with_state_before(&before);
        self.watches = step.expect.iter().map(watch).collect();
        self.is_view_outdated = true;
        self.watch(self.now() + IN_FLIGHT_GRACE, &mut [], false).await?;
        let early = self.fresh_view().await?;
        self.is_view_outdated = false;
        run.measured.early = take_readings(&early);
        let early_at = self.now();
        self.stats.clear_write_waits();
        let mut background = self.start_background(step, &roles, &early, run)?;
        self.hold(run, step.ttl).await?;

        // The last readings take time, which the conditions must not get in addition.
        let expect = std::mem::take(&mut self.watches);
        let late = self.fresh_view().await;
        self.watches = expect;
        let late = late?;
        let (queue_during, was_busy) = self.stats.take_queue_samples();
        let measured = &mut run.measured;
        measured.late = take_readings(&late);
        measured.cluster_duration = late.now.since(early.now);
        measured.queues = [queue_before, queue_during];
        measured.was_busy = was_busy;
        measured.slowdown = self.slowdown();
        measured.duration = self.now().saturating_sub(early_at);
        measured.write_waits = self.stats.take_write_waits();
        measured.closed.clone_from(self.stats.closed_ports());
        if self.drill.forecast {
            let earlier = view.forecast_log.forecasts.last().map_or(0, |last| last.number);
            run.forecasts = super::step_report::forecasts(&self.session.latest(), earlier);
        }
        run.operations = background.end().await;
        Ok(())
    }

    /// Polls until the faults expire. A hook whose target keeps running may have hit something
    /// else, so that ends the step early.
    async fn hold(&mut self, run: &StepRun, ttl: Duration) -> Result<(), Finding> {
        let mut was_stopped = false;
        loop {
            self.poll(&mut [])?;
            let lasted = self.now().saturating_sub(run.at);
            if lasted >= ttl {
                return Ok(());
            }
            let view = self.session.latest();
            if run.is_hooked
                && let Some(target) = run.claims.iter().flat_map(FaultClaim::stopped).find_map(|id| view.node(*id))
            {
                was_stopped |= !target.is_running() || target.is_stale();
                if target.is_running() && lasted.saturating_sub(silent_for(target)) > HOOK_EFFECT_TIMEOUT {
                    let problem = if was_stopped {
                        "came back while the fault was active: a supervisor may have restarted it, or the hook ended"
                            .to_owned()
                    } else {
                        format!(
                            "still responds after {}: check `members` and the hook in the context",
                            exact_duration(HOOK_EFFECT_TIMEOUT)
                        )
                    };
                    let reason = format!("the fault could not be verified: {} {problem}", target.id);
                    return Err(Finding::new(DrillVerdict::Inconclusive, reason));
                }
            }
            self.sleep().await;
        }
    }

    /// Waits for the step's start time or start condition, and for Enter if the step is manual.
    async fn wait_for_start(&mut self, step: &Step, steps_started: Duration) -> Result<(), Finding> {
        if step.manual {
            self.prompt(&format!("press Enter to continue: {}", step.note)).await?;
        }
        match step.start {
            Start::Now => Ok(()),
            Start::At(offset) => self.watch(steps_started + offset, &mut [], false).await,
            Start::When(condition) => {
                let now = self.now();
                let mut when = [ConditionWatch::within(condition, START_TIMEOUT, now)];
                self.watch(now + START_TIMEOUT, &mut when, true).await?;
                if when[0].has_held() {
                    return Ok(());
                }
                let reason = format!("the start condition `{condition}` was never met");
                Err(Finding::new(DrillVerdict::Inconclusive, reason))
            }
        }
    }

    /// Runs the step's `prepare` operations.
    async fn prepare(&mut self, step: &Step, roles: &[NodeId], run: &mut StepRun) -> Result<(), Finding> {
        for text in &step.prepare {
            let (operation, text) = self.resolve_operation(text, roles, &self.session.latest(), run)?;
            let session = self.session.clone();
            let response = self.poll_during(session.request(operation, None)).await?;
            let succeeded = matches!(&response, Ok(answer) if answer.is_ok());
            if !succeeded {
                let reason = format!("`{text}` failed: {}", describe_response(&response));
                return Err(Finding::new(DrillVerdict::Inconclusive, reason));
            }
            self.timeline.record_operation(self.now(), &text, &session.latest());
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
        run: &mut StepRun,
    ) -> Result<(Operation, String), Finding> {
        match self.resolve_fault(text, roles, names::new_member(view))? {
            StepFault::Operation(operation) => {
                let text = Grammar::new(self.session.commands).print(&operation);
                if let Operation::Members(change) = &operation {
                    self.undo.add_member_change(change.clone());
                    if let Some(node) = removed_by(change) {
                        self.failures.forget(node);
                        run.removed.push(node);
                    }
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
        run: &mut StepRun,
    ) -> Result<BackgroundOperations, Finding> {
        let operations = step.concurrent.iter().map(|text| self.resolve_operation(text, roles, view, run));
        let operations: Vec<_> = operations.collect::<Result<_, _>>()?;
        for (_, text) in &operations {
            self.timeline.record_operation(self.now(), text, &self.session.latest());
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
        run: &mut StepRun,
    ) -> Result<(), Finding> {
        let members = &view.nodes.iter().map(|node| node.id).collect::<Vec<_>>();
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
        let at = self.now();
        self.context.targets.clone_from(&targets);
        self.context.term_before = term_before;
        self.failures.begin_step(targets.clone());
        self.stats.start(at, view);
        run.at = at;
        let grammar = Grammar::new(self.session.commands);
        for (index, fault) in faults.iter().enumerate() {
            let text = fault.print(grammar);
            let now =
                if index == 0 { Arc::clone(view) } else { self.session.status(self.settings.request_timeout).await };
            self.check_allowed(&now, fault, self.settings.confirmed)?;
            let claim = FaultClaim::from_fault(fault, members).map_err(refused)?;
            if let StepFault::Operation(operation) = fault {
                run.is_hooked = self.settings.hooks.covers(operation);
                self.failures.expect(&now, operation, &claim, run.is_hooked);
            }
            self.timeline.record_view(self.now(), &now);
            let injected = self.inject_fault(fault, &text, step.ttl).await;
            // A fault that was not confirmed may still have taken effect.
            if !injected.as_ref().is_err_and(|finding| finding.verdict == DrillVerdict::Refused) {
                self.report.has_injected = true;
                run.claims.push(claim);
                run.faults.push(text.clone());
            }
            injected?;
            self.timeline.record_operation(self.now(), &text, &now);
        }
        self.probes_valid_from = self.now();
        self.clients.ledger().note_fault(self.now());
        if run.is_hooked {
            // A hook command may take seconds to inject its fault, so time the fault from now.
            run.at = self.now();
            self.clients.ledger().restart_rates(run.at);
        }
        self.log_at(run.at, &format!("{}: {}", step.note, run.faults.join("; ")));
        if step.expect.iter().any(|condition| condition.metric == Metric::TargetWrites) {
            self.clients.write_to_targets(&targets);
        }
        if step.expect.iter().chain(&step.after).any(|condition| condition.metric == Metric::StaleReads) {
            self.clients.read_from_targets(&targets);
        }
        Ok(())
    }

    async fn inject_fault(&mut self, fault: &StepFault, text: &str, ttl: Duration) -> Result<(), Finding> {
        let operation = match fault {
            StepFault::Operation(operation) => operation,
            StepFault::Overload(times) => {
                let clients = (times - 1) * self.drill.clients;
                self.clients.overload(clients);
                self.report.notes.push(format!(
                    "the requests of the {clients} clients that cause the overload are neither counted nor checked"
                ));
                return Ok(());
            }
        };
        if let Some(call) = self.settings.hooks.call(operation, ttl).map_err(refused)? {
            let mut lease = HookLease::record(&call, &self.settings.hooks.journal).map_err(refused)?;
            self.report.has_injected = true;
            self.log(&format!("running the hook for {text}"));
            let started = self.poll_during(lease.start()).await;
            self.undo.set_lease(lease, self.now() + hooks::timer(ttl));
            return started?.map_err(|reason| Finding::new(DrillVerdict::Inconclusive, reason));
        }
        // Register the undo first, because the fault may take effect even if the request times out.
        self.undo.add_fault(operation);
        let timeout = self.settings.request_timeout;
        let response = if self.before.session.hosting == Hosting::Attached {
            let ttl = (ttl + TTL_MARGIN).min(Duration::from_millis(TTL_MS_MAX));
            self.session.request_fault(operation.clone(), ttl, timeout).await
        } else {
            self.session.request(operation.clone(), Some(timeout)).await
        };
        match response {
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
}
