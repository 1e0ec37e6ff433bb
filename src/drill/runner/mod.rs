//! Runs a drill over a session.
//!
//! The runner checks that the drill is permitted, starts the clients, waits for steady state,
//! measures a baseline, and runs the steps. Whatever the result, it then undoes the faults and
//! deletes its keys. Any fault that cannot be undone expires with the session.
//!
//! The runner uses only Tokio's clock, so it also works in virtual time.

mod abort;
mod admission;
mod alert;
mod clients;
pub mod command;
mod lock;
mod poll;
mod probes;
pub mod progress;
mod prompt;
mod recovery;
mod setup;
mod stats;
mod step;
mod timeline;

use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{broadcast, mpsc, watch};
use tokio::time::{Instant, timeout};

use super::hooks::Hooks;
use super::report::advice::{advise, without_earlier_losses};
use super::report::verdict::{DrillVerdict, Finding};
use super::report::{Baseline, DrillReport, ForecastScore};
use super::spec::Drill;
use super::verify::evaluate::StepContext;
use super::verify::ledger::{Ledger, PREFIX, run_prefix};
use super::verify::watch::{ConditionResult, ConditionStatus, ConditionWatch};
use crate::model::{Answer, ClusterEvent, ClusterView, Condition, Hosting, Operation};
use crate::recording::SessionRecorder;
use crate::session::{NoReply, Reply, Session};
use crate::util::text::utc;
use crate::util::units::counted;
use crate::{insight, machine};
use abort::AbortMonitor;
use admission::refused;
use alert::AlertWatch;
use clients::Clients;
use command::CommandEnvironment;
use lock::DrillLock;
use poll::SafetyMonitor;
use probes::RunningProbes;
use progress::{DrillProgress, ProgressTracker};
use recovery::UndoLog;
use setup::SessionSetup;
use stats::StepStats;
use timeline::Timeline;

pub(crate) use admission::{needed_access, uses_hooks};

/// The time within which the cluster must reach steady state, before and after the steps.
const STEADY_STATE_TIMEOUT_US: u64 = 30_000_000;

/// The maximum number of attempts to measure a steady baseline.
const MAX_BASELINE_ATTEMPTS: usize = 3;

/// A drill with fewer successful operations than this is inconclusive.
const MIN_OPERATIONS: u64 = 10;

/// The options for one run of a drill.
#[derive(Clone, Debug, Default)]
pub(crate) struct DrillSettings {
    /// The random seed, used unless the drill file sets one.
    pub seed: u64,
    /// The run id, which makes the clients' keys unique.
    pub run_id: u64,
    /// The reason recorded in the audit logs of an attached cluster.
    pub reason: String,
    /// Whether the user allows disruptive faults and membership changes on an attached cluster.
    pub confirmed: bool,
    /// The timeout for each request to the cluster.
    pub request_timeout: Duration,
    /// The lines that the user types, or `None` if there is no terminal.
    pub input_lines: Option<broadcast::Sender<String>>,
    /// The user's guess, if it was given in advance.
    pub guess: Option<String>,
    /// Records the cluster during the drill for later replay.
    pub recorder: Option<Arc<Mutex<SessionRecorder>>>,
    /// Receives the drill's progress after every poll.
    pub progress: Option<Arc<watch::Sender<DrillProgress>>>,
    /// The environment for alert and probe commands.
    pub environment: CommandEnvironment,
    /// The cluster is in production, so the user must confirm its name.
    pub is_production: bool,
    pub confirmed_name: Option<String>,
    pub hooks: Hooks,
    /// Receives the partial report before each timeline event is printed.
    pub partial: Option<Arc<watch::Sender<DrillReport>>>,
}

/// A future that completes when the user interrupts the drill.
pub type Interrupt = Pin<Box<dyn Future<Output = ()> + Send>>;

struct Runner<'a> {
    drill: &'a Drill,
    settings: &'a DrillSettings,
    session: Session,
    events: mpsc::Receiver<Arc<ClusterEvent>>,
    started: Instant,
    /// The view of the cluster before the first fault.
    before: Arc<ClusterView>,
    setup: SessionSetup,
    lock: Option<DrillLock>,
    clients: Clients,
    probes: Option<RunningProbes>,
    alert: Option<AlertWatch>,
    /// The conditions in the user's guess, which are watched during the first step.
    guesses: Vec<ConditionWatch>,
    abort: AbortMonitor,
    safety: SafetyMonitor,
    undo: UndoLog,
    context: StepContext,
    stats: StepStats,
    timeline: Timeline<'a>,
    progress: ProgressTracker,
    report: DrillReport,
}

/// Runs a drill, and calls `log` with one line for each timeline event.
pub(crate) async fn run(
    session: Session,
    drill: &Drill,
    settings: &DrillSettings,
    log: &mut (dyn FnMut(&str) + Send),
    interrupt: Interrupt,
) -> DrillReport {
    let events = session.subscribe();
    let started = Instant::now();
    let mut drill = drill.clone();
    let notes = drill.adapt_to(&*session.settled(settings.request_timeout).await);
    if !machine::is_default(session.commands) {
        drill.drop_clients();
    }
    let drill = &drill;
    let seed = drill.seed.unwrap_or(settings.seed);
    let ledger = Ledger::new(drill.clients as usize, &drill.name, settings.run_id, seed);
    let mut runner = Runner {
        drill,
        settings,
        events,
        started,
        before: session.latest(),
        setup: SessionSetup::new(needed_access(drill, &settings.hooks)),
        lock: None,
        clients: Clients::new(session.clone(), started, ledger),
        probes: None,
        alert: None,
        guesses: Vec::new(),
        abort: AbortMonitor::new(drill, interrupt),
        safety: SafetyMonitor::new(&session.latest()),
        undo: UndoLog::default(),
        context: StepContext::default(),
        stats: StepStats::default(),
        timeline: Timeline::new(log, settings.recorder.as_deref()),
        progress: ProgressTracker::default(),
        report: DrillReport::empty(drill, seed),
        session,
    };
    runner.report.notes.extend(notes);
    let result = runner.execute().await;
    Box::pin(runner.finish(result)).await
}

impl Runner<'_> {
    async fn execute(&mut self) -> Result<(), Finding> {
        let view = self.session.latest();
        self.report.cluster.clone_from(&view.name);
        self.report.hosting = view.session.hosting.name();
        self.report.nodes = view.nodes.len();
        let unix_us = view.unix_us;
        self.report.at = (unix_us > 0).then(|| utc(Duration::from_micros(unix_us)));
        self.progress.set_activity("checking prerequisites");
        self.admit().await?;
        self.setup.apply(&self.session, self.settings).await?;
        if self.drill.clients > 0 {
            self.acquire_lock().await?;
            self.clients.start(self.drill.clients, self.drill.rate);
        }
        self.start_probes();
        self.progress.set_activity("waiting for steady state");
        let early = |finding: Finding| Finding::new(finding.verdict, format!("{}, before any fault", finding.reason));
        let (is_steady, results) = self.wait_for_steady_state(STEADY_STATE_TIMEOUT_US).await.map_err(early)?;
        self.report.steady_before = results;
        if !is_steady {
            let reason = format!(
                "the cluster was not steady before the drill: {}",
                self.describe_unmet(&self.report.steady_before)
            );
            return Err(Finding::new(DrillVerdict::Inconclusive, reason));
        }
        self.progress.set_activity("measuring the baseline");
        self.measure_baseline().await?;
        // Refresh `before`, so that the report's advice reflects the nodes and disks under the
        // baseline load.
        self.before =
            Arc::new(without_earlier_losses(&self.before, &*self.session.status(self.settings.request_timeout).await));
        self.check_no_alert().await?;
        self.prompt_for_guess().await?;
        let steps_started_us = self.now_us();
        for step in &self.drill.steps {
            self.progress.set_activity(&step.note);
            let step = match self.run_step(step, steps_started_us).await {
                Ok(step) => step,
                Err(finding) => {
                    let partial = self.aborted_step_report(step, &finding);
                    self.report.steps.extend(partial);
                    return Err(Finding::new(finding.verdict, format!("{}: {}", step.note, finding.reason)));
                }
            };
            let verdict = step.verdict;
            let reason = format!("{}: {}", step.note, step.reason);
            self.log(&format!("{verdict} {reason}"));
            self.progress.finish_step(verdict, reason.clone());
            self.report.steps.push(step);
            if verdict != DrillVerdict::Held {
                // Stop here, because later steps depend on this step.
                return Err(Finding::new(verdict, reason));
            }
        }
        self.wait_for_alert().await
    }

    /// Acquires the drill lock, and deletes any keys that an interrupted drill left behind.
    async fn acquire_lock(&mut self) -> Result<(), Finding> {
        let taking = DrillLock::take(self.session.clone(), &self.drill.name, self.settings.run_id);
        let taken = self.poll_during(timeout(Duration::from_micros(STEADY_STATE_TIMEOUT_US), taking)).await?;
        match taken {
            Ok(Ok(lock)) => self.lock = Some(lock),
            Ok(Err(reason)) => return refused(reason),
            Err(_) => {
                let reason = format!(
                    "the cluster was not steady before the drill: {}",
                    insight::summary(&self.session.latest())
                );
                return Err(Finding::new(DrillVerdict::Inconclusive, reason));
            }
        }
        let Some((name, run)) = self.lock.as_mut().and_then(|lock| lock.interrupted.take()) else { return Ok(()) };
        let keys = clients::leftovers(&self.session, &run_prefix(&name, run)).await;
        if !keys.is_empty() {
            let count = counted(keys.len(), "key", "keys");
            let remaining = clients::remove(&self.session, keys).await;
            let now =
                if remaining == 0 { "now removed".to_owned() } else { format!("{remaining} could not be removed") };
            self.report.notes.push(format!("the drill `{name}` was interrupted and left {count} behind: {now}"));
        }
        Ok(())
    }

    /// Describes the conditions that were not met, followed by the state of the cluster.
    fn describe_unmet(&self, results: &[ConditionResult]) -> String {
        let unmet = results.iter().filter(|result| result.status != ConditionStatus::Held);
        let details: Vec<_> = unmet.map(|result| format!("`{}` ({})", result.condition, result.observed)).collect();
        let list = if details.is_empty() {
            "the conditions never all held at the same time".to_owned()
        } else {
            details.join(", ")
        };
        format!("{list}; {}", insight::summary(&self.session.latest()))
    }

    /// Waits up to `within_us` for all steady-state conditions to hold at the same time.
    async fn wait_for_steady_state(&mut self, within_us: u64) -> Result<(bool, Vec<ConditionResult>), Finding> {
        let began_us = self.now_us();
        let mut watches: Vec<_> =
            self.drill.steady_state.iter().map(|condition| ConditionWatch::new(*condition, began_us)).collect();
        let mut is_steady = false;
        while !is_steady && self.now_us() < began_us + within_us {
            self.poll(&mut watches)?;
            is_steady = watches.iter().all(ConditionWatch::is_met);
            if !is_steady {
                self.sleep().await;
            }
        }
        Ok((is_steady, watches.iter().map(ConditionWatch::result).collect()))
    }

    async fn measure_baseline(&mut self) -> Result<(), Finding> {
        if self.drill.clients == 0 {
            return self.watch(self.now_us() + self.drill.baseline_us, &mut [], false).await;
        }
        let mut details = String::new();
        for _ in 0..MAX_BASELINE_ATTEMPTS {
            let began_us = self.now_us();
            let half_us = began_us + self.drill.baseline_us / 2;
            let until_us = began_us + self.drill.baseline_us;
            self.watch(until_us, &mut [], false).await?;
            let now_us = self.now_us();
            let (first, second, metrics) = {
                let ledger = self.clients.ledger();
                let half = |from_us, to_us| ledger.writes_between(from_us, to_us).0;
                let metrics = ledger.metrics_in_window(began_us, began_us, now_us);
                (half(began_us, half_us), half(half_us + 1, until_us), metrics)
            };
            let took_us = now_us.saturating_sub(began_us).max(1);
            self.report.baseline = Some(Baseline {
                writes_per_second: metrics.writes.unwrap_or(0) * 1_000_000 / took_us,
                p50_us: metrics.p50_us,
                p99_us: metrics.p99_us,
            });
            if metrics.failed_writes == 0 && first.min(second) > 0 && first.max(second) <= 4 * first.min(second) {
                return Ok(());
            }
            details =
                format!("{first} writes in its first half, {second} in the second, {} failed", metrics.failed_writes);
        }
        Err(Finding::new(DrillVerdict::Inconclusive, format!("the baseline was not steady: {details}")))
    }

    /// Undoes all changes, checks the client history, and completes the report.
    async fn finish(mut self, result: Result<(), Finding>) -> DrillReport {
        let was_admitted = self.clients.ledger().totals().ok > 0 || !self.report.steady_before.is_empty();
        self.progress.set_question(None);
        self.undo_faults().await;
        self.restore_members().await;
        self.report_alert().await;
        self.progress.set_activity("checking recovery and the client history");
        let mut finding = match result {
            Ok(()) => Finding::new(DrillVerdict::Held, self.drill.hypothesis.clone()),
            Err(finding) => finding,
        };
        if let Some(reason) = self.undo.take_hook_failure() {
            self.report.notes.push(reason);
            finding = finding.or_worse(Finding::new(DrillVerdict::Inconclusive, "the `undo` command of a hook failed"));
        }
        let is_complete = matches!(finding.verdict, DrillVerdict::Held | DrillVerdict::Broke);
        if !is_complete {
            self.abort.disable();
        }
        if was_admitted {
            if !self.report.steps.is_empty() {
                if let Err(worse) = self.verify_aborted_step_healed().await {
                    finding = finding.or_worse(worse);
                }
                let check_recovery = self.check_recovery(&finding).await;
                finding = finding.or_worse(check_recovery);
            }
            finding = finding.or_worse(self.check_clients().await);
        }
        if let Some(lock) = self.lock.take() {
            lock.release().await;
        }
        if was_admitted && is_complete {
            finding = finding.or_worse(self.check_convergence().await);
        }
        if let Some(violation) = self.safety.violation() {
            finding = finding.or_worse(violation);
        }
        self.setup.restore_pace(&self.session, self.settings).await;
        self.note_probe_failures();
        let view = self.session.latest();
        let load = self.clients.ledger().curve(self.now_us());
        let report = &mut self.report;
        report.load = load;
        self.timeline.copy_to(report);
        report.verdict = finding.verdict;
        report.reason = finding.reason;
        report.forecasts = ForecastScore::from_steps(&report.steps);
        report.safety = was_admitted.then(|| self.safety.coverage(&view));
        if report.baseline.is_some() && !self.abort.has_unrelated_failure() {
            report.advice = advise(&self.before, report);
        }
        report.duration_us = self.started.elapsed().as_micros() as u64;
        self.setup.disarm(&self.session, self.settings).await;
        self.report
    }

    async fn check_clients(&mut self) -> Finding {
        if self.drill.clients == 0 {
            return Finding::new(DrillVerdict::Held, "");
        }
        let linearizability = self.clients.close().await;
        let remaining = self.clients.delete_keys().await;
        if remaining > 0 {
            // Drop the lock without releasing it. The next drill then sees that this one did not
            // finish cleanly, and deletes the remaining keys.
            self.lock = None;
            let keys = counted(remaining, "key", "keys");
            self.report.notes.push(format!("{keys} under `{PREFIX}` could not be removed"));
        }
        let totals = self.clients.ledger().totals();
        self.report.clients = totals;
        self.report.linearizable = Some(linearizability.is_ok());
        let violated = |reason: String| Finding::new(DrillVerdict::Violated, reason);
        match linearizability {
            Err(violation) => return violated(violation.to_string()),
            Ok(0) => {}
            Ok(keys) => {
                let keys = counted(keys, "key", "keys");
                self.report.notes.push(format!("the linearizability check timed out for {keys}"));
            }
        }
        if totals.lost_writes > 0 {
            return violated(format!("{} acknowledged writes were lost", totals.lost_writes));
        }
        if totals.stale_reads > 0 {
            return violated(format!("{} reads missed a previously acknowledged write", totals.stale_reads));
        }
        if totals.ok < MIN_OPERATIONS {
            return Finding::new(DrillVerdict::Inconclusive, format!("only {} operations succeeded", totals.ok));
        }
        Finding::new(DrillVerdict::Held, "")
    }

    /// Checks that all nodes reach the same state. Attached clusters are skipped, because other
    /// clients may still be writing.
    async fn check_convergence(&mut self) -> Finding {
        let held = Finding::new(DrillVerdict::Held, "");
        if self.session.latest().session.hosting == Hosting::Attached {
            return held;
        }
        let wait = Operation::Wait { condition: Condition::Converged, timeout_us: STEADY_STATE_TIMEOUT_US };
        match self.session.request(wait, None).await {
            Ok(Answer::Done(_)) => held,
            response => {
                let reason = format!("the nodes did not converge: {}", describe_response(&response));
                Finding::new(DrillVerdict::Broke, reason)
            }
        }
    }
}

/// Formats the response to a request for display.
fn describe_response(response: &Reply) -> String {
    match response {
        Ok(answer) => crate::model::narrate::describe_answer(answer),
        Err(NoReply::OutcomeUnknown) => "the request timed out".to_owned(),
        Err(NoReply::NotSent) => "the cluster has stopped".to_owned(),
    }
}
