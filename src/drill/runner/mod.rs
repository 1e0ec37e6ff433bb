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
pub(crate) mod dry_run;
mod failures;
mod lock;
mod measurable;
mod poll;
mod probes;
pub mod progress;
mod prompt;
mod recovery;
mod setup;
mod sight;
mod stats;
mod step;
mod step_report;
mod timeline;
mod undo;

use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{broadcast, mpsc, watch};
use tokio::time::{Instant, timeout};

use super::hooks::Hooks;
use super::report::advice::{advise, without_earlier_losses};
use super::report::measured::{BlindSpot, per_second};
use super::report::verdict::{DrillVerdict, Finding};
use super::report::{Baseline, DrillReport, ForecastScore, MemberInfo};
use super::spec::Drill;
use super::spec::probe::ApplicationProbe;
use super::verify::client_verdict::client_finding;
use super::verify::evaluate::StepContext;
use super::verify::ledger::{Ledger, PREFIX, run_prefix};
use super::verify::watch::{ConditionResult, ConditionStatus, ConditionWatch};
use crate::model::{Answer, ClusterEvent, ClusterView, Condition, Hosting, Operation};
use crate::recording::SessionRecorder;
use crate::session::{NoReply, Reply, Session};
use crate::util::text::sanitize_str;
use crate::util::time::{UnixTime, whole_micros};
use crate::util::units::counted;
use crate::{diagnosis, machine};
use abort::AbortMonitor;
use admission::refused;
use alert::AlertWatch;
use clients::Clients;
use command::CommandEnvironment;
use failures::FailureMonitor;
use lock::DrillLock;
use poll::SafetyMonitor;
use probes::RunningProbe;
use progress::{DrillProgress, ProgressTracker};
use setup::SessionSetup;
use sight::{PauseDetector, Sight};
use stats::StepStats;
use timeline::Timeline;
use undo::UndoLog;

pub(crate) use admission::{is_covered, needed_access, uses_hooks};

/// The time within which the cluster must reach steady state, before and after the steps.
const STEADY_STATE_TIMEOUT: Duration = Duration::from_secs(30);

/// The maximum number of attempts to measure a steady baseline.
const MAX_BASELINE_ATTEMPTS: usize = 3;

/// The options for one run of a drill.
#[derive(Clone, Debug, Default)]
pub(crate) struct DrillSettings {
    /// The random seed, used unless the drill file sets one.
    pub seed: u64,
    /// The run id, which makes the clients' keys unique.
    pub run_id: u64,
    /// The reason recorded in the audit logs of an attached cluster.
    pub reason: String,
    /// The user's own reason for the run, which the report shows.
    pub occasion: Option<String>,
    /// The name that the user has given to this console. The default is the login name.
    pub operator: Option<String>,
    /// The context through which the cluster is reached.
    pub context: Option<String>,
    /// The flags that point another command at an attached cluster, quoted for the shell.
    pub connection_flags: String,
    /// Whether the engine has no key-value store for the drill's clients.
    pub lacks_store: bool,
    /// The context's probes, which run beside the drill's own.
    pub probes: Vec<ApplicationProbe>,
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
    probes: Vec<RunningProbe>,
    /// A probe's success counts only if it began after the last fault started or ended.
    probes_valid_from: Duration,
    /// When the cluster reached its steady state.
    steady_at: Duration,
    /// The `expect` or `after` conditions of the current step.
    watches: Vec<ConditionWatch>,
    /// Whether the members' reports may be from before the step's faults.
    is_view_outdated: bool,
    /// When the reasons to abort were last checked.
    checked_at: Duration,
    sight: Sight,
    failures: FailureMonitor,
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
    // Lost writes are a drill's verdict, so it must be able to read what is left.
    let _audit = session.audit();
    let events = session.subscribe();
    let started = Instant::now();
    let (drill, notes) = adapt(drill, &session, settings).await;
    let pauses = Arc::new(PauseDetector::new(started));
    let mut runner = Runner::new(session, events, &drill, settings, log, interrupt, Arc::clone(&pauses));
    runner.report.notes.extend(notes);
    let running = Box::pin(async {
        let result = runner.execute().await;
        runner.finish(result).await
    });
    tokio::select! {
        biased;
        never = pauses.run() => match never {},
        report = running => report,
    }
}

/// Fits a drill to the cluster, and also returns notes for the report.
async fn adapt(drill: &Drill, session: &Session, settings: &DrillSettings) -> (Drill, Vec<String>) {
    let mut drill = drill.clone();
    drill.add_probes(&settings.probes);
    if settings.lacks_store || !machine::is_default(session.commands) {
        drill.drop_clients();
    }
    let notes = drill.adapt_to(&*session.settled(settings.request_timeout).await);
    (drill, notes)
}

impl<'a> Runner<'a> {
    fn new(
        session: Session,
        events: mpsc::Receiver<Arc<ClusterEvent>>,
        drill: &'a Drill,
        settings: &'a DrillSettings,
        log: &'a mut (dyn FnMut(&str) + Send),
        interrupt: Interrupt,
        pauses: Arc<PauseDetector>,
    ) -> Self {
        let started = pauses.started;
        let view = session.latest();
        let seed = drill.seed.unwrap_or(settings.seed);
        let ledger = Ledger::new(drill.clients as usize, &drill.name, settings.run_id, seed);
        let started_unix = view.unix_time.checked_sub(elapsed(started)).filter(|at| *at > UnixTime::ZERO);
        let timeline = Timeline::new(log, settings.recorder.as_deref(), started_unix);
        let report = DrillReport {
            cluster: view.name.clone(),
            context: settings.context.clone(),
            engine: view.engine.name.clone(),
            hosting: view.session.hosting.name(),
            nodes: view.nodes.len(),
            members: view.nodes.iter().map(MemberInfo::of).collect(),
            operator: Some(settings.operator.clone().unwrap_or_else(login_name)),
            occasion: settings.occasion.clone(),
            at: timeline.clock_time(Duration::ZERO),
            ..DrillReport::empty(drill, seed)
        };
        Self {
            drill,
            settings,
            events,
            started,
            setup: SessionSetup::new(needed_access(drill, settings)),
            lock: None,
            clients: Clients::new(session.clone(), started, ledger),
            probes: Vec::new(),
            probes_valid_from: Duration::ZERO,
            steady_at: Duration::ZERO,
            watches: Vec::new(),
            is_view_outdated: false,
            checked_at: Duration::ZERO,
            sight: Sight::new(pauses, drill.clients > 0),
            failures: FailureMonitor::default(),
            alert: None,
            guesses: Vec::new(),
            abort: AbortMonitor::new(drill, interrupt),
            safety: SafetyMonitor::new(&view),
            undo: UndoLog::default(),
            context: StepContext::default(),
            stats: StepStats::default(),
            timeline,
            progress: ProgressTracker::default(),
            report,
            before: view,
            session,
        }
    }

    async fn execute(&mut self) -> Result<(), Finding> {
        self.progress.set_activity("checking prerequisites");
        self.admit().await?;
        self.setup.apply(&self.session, self.settings).await?;
        if self.drill.clients > 0 {
            self.acquire_lock().await?;
            self.clients.start(self.drill.clients, self.drill.rate);
        }
        for probe in &self.drill.probes {
            self.probes.push(RunningProbe::start(probe.clone(), self.settings.environment.clone(), self.started));
        }
        self.progress.set_activity("waiting for steady state");
        let early = |finding: Finding| Finding::new(finding.verdict, format!("{}, before any fault", finding.reason));
        let (is_steady, results) = self.wait_for_steady_state(STEADY_STATE_TIMEOUT).await.map_err(early)?;
        self.report.steady_before = results;
        if !is_steady {
            let reason = format!(
                "the cluster was not steady before the drill: {}",
                self.describe_unmet(&self.report.steady_before)
            );
            return Err(Finding::new(DrillVerdict::Inconclusive, reason));
        }
        self.steady_at = self.now();
        self.failures.watch(&self.session.latest());
        self.progress.set_activity("measuring the baseline");
        self.measure_baseline().await?;
        // Refresh `before`, so that the report's advice reflects the nodes and disks under the
        // baseline load.
        self.before =
            Arc::new(without_earlier_losses(&self.before, &*self.session.status(self.settings.request_timeout).await));
        self.check_no_alert().await?;
        self.prompt_for_guess().await?;
        let steps_started = self.now();
        for step in &self.drill.steps {
            self.progress.set_activity(&step.note);
            let step = match self.run_step(step, steps_started).await {
                Ok(step) => step,
                Err(finding) => {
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
        let taken = self.poll_during(timeout(STEADY_STATE_TIMEOUT, taking)).await?;
        match taken {
            Ok(Ok(lock)) => self.lock = Some(lock),
            Ok(Err(reason)) => return refused(reason),
            Err(_) => {
                let reason = format!(
                    "the cluster was not steady before the drill: {}",
                    diagnosis::summary(&self.session.latest())
                );
                return Err(Finding::new(DrillVerdict::Inconclusive, reason));
            }
        }
        let Some((name, run)) = self.lock.as_mut().and_then(|lock| lock.interrupted.take()) else { return Ok(()) };
        if let Some(left) = clients::remove_leftovers(&self.session, &run_prefix(&name, run)).await {
            self.report.notes.push(format!("the drill `{name}` was interrupted and left {left}"));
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
        format!("{list}; {}", diagnosis::summary(&self.session.latest()))
    }

    /// Waits up to `within` for all steady-state conditions to hold at the same time.
    async fn wait_for_steady_state(&mut self, within: Duration) -> Result<(bool, Vec<ConditionResult>), Finding> {
        let began = self.now();
        let mut watches: Vec<_> =
            self.drill.steady_state.iter().map(|condition| ConditionWatch::new(*condition, began)).collect();
        let mut is_steady = false;
        while !is_steady && self.now() < began + within {
            self.poll(&mut watches)?;
            is_steady = watches.iter().all(ConditionWatch::is_met);
            if !is_steady {
                self.sleep().await;
            }
        }
        Ok((is_steady, watches.iter().map(ConditionWatch::result).collect()))
    }

    async fn measure_baseline(&mut self) -> Result<(), Finding> {
        let mut details = String::new();
        for _ in 0..MAX_BASELINE_ATTEMPTS {
            let began = self.now();
            self.watch(began + self.drill.baseline, &mut [], false).await?;

            let unsteady = self.unsteady_clients(began).or_else(|| self.unsteady_probe(began));
            let Some(reason) = unsteady else { return Ok(()) };
            details = reason;
        }
        Err(Finding::new(DrillVerdict::Inconclusive, format!("the baseline was not steady: {details}")))
    }

    /// Records the clients' baseline since `began`. Says why it is not steady, if it is not.
    fn unsteady_clients(&mut self, began: Duration) -> Option<String> {
        if self.drill.clients == 0 {
            return None;
        }
        if let Some(spot) = self.sight.blind_spots_since(began).into_iter().find(BlindSpot::is_long) {
            return Some(spot.reason);
        }

        let now = self.now();
        let middle = began + whole_micros(self.drill.baseline / 2);
        let ledger = self.clients.ledger();
        let first = ledger.writes_between(began, middle).0;
        let second = ledger.writes_between(middle + Duration::from_micros(1), began + self.drill.baseline).0;
        let metrics = ledger.metrics_in_window(began, began, now);
        drop(ledger);
        self.report.baseline = Some(Baseline {
            writes_per_second: per_second(metrics.writes.unwrap_or(0), now.saturating_sub(began)),
            p50: metrics.p50,
            p99: metrics.p99,
        });

        let is_even = first.min(second) > 0 && first.max(second) <= 4 * first.min(second);
        if is_even && metrics.failed_writes == 0 {
            return None;
        }
        Some(format!("{first} writes in its first half, {second} in the second, {} failed", metrics.failed_writes))
    }

    /// Names a probe that has failed since `began`. Its later failures could not be put down to a fault.
    fn unsteady_probe(&self, began: Duration) -> Option<String> {
        let mut must_work = self.probes.iter().filter(|probe| !self.drill.expects_steady_failure(probe.name));
        let failed = must_work.find(|probe| probe.has_failed_since(began))?;
        Some(format!("probe {} failed without any fault", failed.name))
    }

    /// Undoes all changes, checks the client history, and completes the report.
    async fn finish(mut self, result: Result<(), Finding>) -> DrillReport {
        let was_admitted = self.clients.ledger().totals().ok > 0 || !self.report.steady_before.is_empty();
        self.progress.set_question(None);
        self.send_undo_operations().await;
        let restored = self.restore_members().await;
        self.report_alert().await;
        self.progress.set_activity("checking recovery and the client history");
        let mut finding = match result {
            Ok(()) => Finding::new(DrillVerdict::Held, self.drill.hypothesis.clone()),
            Err(finding) => finding,
        };
        let is_complete = matches!(finding.verdict, DrillVerdict::Held | DrillVerdict::Broke);
        finding = finding.or_worse(restored);
        if !is_complete {
            self.abort.disable();
        }
        if was_admitted {
            if !self.report.steps.is_empty() {
                let check_recovery = self.check_recovery(&finding).await;
                finding = finding.or_worse(check_recovery);
            }
            self.report.probes = self.current_report().probes;
            self.probes.clear();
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
        self.setup.restore_demo(&self.session, self.settings).await;
        let mut report = DrillReport { verdict: finding.verdict, reason: finding.reason, ..self.current_report() };
        if was_admitted {
            let rest = self.drill.steps.iter().skip(report.steps.len());
            report.steps_not_run = rest.map(|step| format!("{} ({})", step.note, step.faults.join("; "))).collect();
        }
        report.forecasts = ForecastScore::from_steps(&report.steps);
        report.safety = was_admitted.then(|| self.safety.coverage(&self.session.latest()));
        let was_disturbed = self.failures.has_found_failure() || report.blind_spots.iter().any(BlindSpot::is_long);
        if (report.baseline.is_some() || report.has_injected) && !was_disturbed {
            report.advice = advise(&self.before, &report);
        }
        self.setup.disarm(&self.session, self.settings).await;
        report
    }

    /// Returns the report with everything that has been measured so far.
    fn current_report(&self) -> DrillReport {
        let now = self.now();
        let mut report = self.report.clone();
        report.duration = now;
        report.blind_spots = self.sight.blind_spots_since(Duration::ZERO);
        report.load = self.clients.ledger().curve(now, &report.blind_spots);
        let blind_spots = self.sight.blind_spots_since(self.steady_at);
        report.probes.extend(self.probes.iter().map(|probe| probe.report(self.steady_at, now, &blind_spots)));
        self.timeline.copy_to(&mut report);
        report
    }

    /// Stops the clients, looks for lost writes and stale reads, and deletes the drill's keys.
    async fn check_clients(&mut self) -> Finding {
        if self.drill.clients == 0 {
            return Finding::new(DrillVerdict::Held, "");
        }
        self.clients.stop().await;
        let remaining = if self.sight.lost_contact().is_some() {
            self.clients.ledger().keys().len()
        } else {
            self.clients.read_back().await;
            self.clients.delete_keys().await
        };
        if remaining > 0 {
            // Drop the lock without releasing it. The next drill then sees that this one did not
            // finish cleanly, and deletes the remaining keys.
            self.lock = None;
            let keys = counted(remaining, "key", "keys");
            self.report.notes.push(format!("{keys} under `{PREFIX}` could not be removed; the next drill does that"));
        }
        let history = self.clients.check_history().await;
        self.report.clients = self.clients.ledger().totals();
        client_finding(&mut self.report, history.as_ref().copied())
    }

    /// Checks that all nodes reach the same state. Attached clusters are skipped, because other
    /// clients may still be writing.
    async fn check_convergence(&mut self) -> Finding {
        let held = Finding::new(DrillVerdict::Held, "");
        if self.session.latest().session.hosting == Hosting::Attached {
            return held;
        }
        let wait = Operation::Wait { condition: Condition::Converged, timeout: STEADY_STATE_TIMEOUT };
        match self.session.request(wait, None).await {
            Ok(Answer::Done(_)) => held,
            response => {
                let reason = format!("the nodes did not converge: {}", describe_response(&response));
                Finding::new(DrillVerdict::Broke, reason)
            }
        }
    }
}

/// Returns the time since `started` in whole microseconds, so that the times in a report add up.
fn elapsed(started: Instant) -> Duration {
    whole_micros(started.elapsed())
}

fn login_name() -> String {
    let name = ["SUDO_USER", "USER", "LOGNAME"].into_iter().find_map(|variable| std::env::var(variable).ok());
    name.map_or_else(|| format!("user {}", rustix::process::getuid().as_raw()), |name| sanitize_str(&name))
}

/// Formats the response to a request for display.
fn describe_response(response: &Reply) -> String {
    match response {
        Ok(answer) => crate::model::narrate::describe_answer(answer),
        Err(NoReply::OutcomeUnknown) => "the request timed out".to_owned(),
        Err(NoReply::NotSent) => "the cluster has stopped".to_owned(),
    }
}
