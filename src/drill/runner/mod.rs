//! The course of a drill over a session: admission, clients, steady state, baseline, steps, steady state again, verdict.
//!
//! | file | what |
//! | --- | --- |
//! | `mod.rs` | the course |
//! | `admission.rs` | what is refused before anything moves |
//! | `step.rs` | one step: faults, proof, expectations, and the end of the faults |
//! | `alert.rs` | does monitoring notice |
//! | `probes.rs` | probes of the user's application |
//! | `bystanders.rs` | failures that the drill did not cause |
//! | `members.rs` | undoing changes of the members |
//! | `person.rs` | who presses Enter, and guesses what will happen |
//! | `record.rs` | what was seen over time |
//! | `ending.rs` | faults are taken back, and that is proved |
//! | `looks.rs` | looking at the cluster again and again; guards that end a drill |
//!
//! Kept true: whatever a drill comes to, its faults are taken back and its keys removed; what cannot be taken back any more
//! ends with the session.
//! Not here: who runs the nodes: a session is the same over tasks, processes and a cluster elsewhere. All time is taken in
//! `looks.rs`, so a session in virtual time needs nothing else.

mod admission;
mod alert;
mod bystanders;
mod ending;
mod looks;
mod members;
mod person;
mod probes;
mod record;
mod step;

use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::{broadcast, mpsc, watch};
use tokio::time::{Instant, timeout};

use super::advice::{advise, without_earlier_losses};
use super::clients::{self, Clients, Judged};
use super::command::CommandEnvironment;
use super::figures::StepContext;
use super::file::Drill;
use super::hooks::Hooks;
use super::hooks::lease::HookLease;
use super::ledger::run_prefix;
use super::lock::DrillLock;
use super::progress::DrillProgress;
use super::report::{Baseline, DrillReport, ForecastScore, RulesChecked};
use super::verdict::{DrillVerdict, Finding};
use super::watch::{ConditionWatch, Ruled};
use crate::model::{Access, Answer, ClusterEvent, ClusterView, Condition, Hosting, MemberOperation, Operation, Pace};
use crate::recording::SessionRecorder;
use crate::session::Session;
use crate::session::handle::{AskResult, SessionHandle};
use crate::util::text::utc;
use crate::util::units::counted;
use crate::{insight, machine};
use admission::refused;
pub use admission::{needed_access, uses_hooks};

/// How long a cluster gets to become steady, before and after the steps, in microseconds.
const STEADY_WITHIN_US: u64 = 30_000_000;

/// How often the baseline is measured again if it was not steady.
const BASELINES_MAX: usize = 3;

/// How long an attached session is armed anew after a person was waited for, in microseconds.
const ARMED_US: u64 = 15 * 60 * 1_000_000;

/// Fewer acknowledged writes than this in a whole drill say nothing.
const WRITES_MIN: u64 = 10;

/// How a drill is run.
#[derive(Clone, Debug, Default)]
pub struct DrillSettings {
    /// Of its random choices, where the file names none.
    pub seed: u64,
    /// Makes its keys unique.
    pub run: u64,
    /// Why, for the audit logs of an attached cluster.
    pub reason: String,
    /// It may take away the leader or the majority of a cluster that is not its own.
    pub confirmed: bool,
    /// How long any answer may take.
    pub patience: Duration,
    /// What somebody types, line by line; `None`: there is nobody.
    pub lines: Option<broadcast::Sender<String>>,
    /// What somebody has said already will happen.
    pub guess: Option<String>,
    /// Keeps what is seen meanwhile.
    pub recorder: Option<Arc<Mutex<SessionRecorder>>>,
    /// Is told how far the drill has come.
    pub progress: Option<Arc<watch::Sender<DrillProgress>>>,
    /// For the commands of alerts and probes.
    pub environment: CommandEnvironment,
    /// The cluster is in production, so the user must confirm its name.
    pub is_production: bool,
    pub confirmed_name: Option<String>,
    pub hooks: Hooks,
    /// Receives the report so far, before each line of the timeline.
    pub partial: Option<Arc<watch::Sender<DrillReport>>>,
}

/// Ready when the drill is to end early.
pub type Interrupt = Pin<Box<dyn Future<Output = ()> + Send>>;

struct Runner<'a> {
    drill: &'a Drill,
    settings: &'a DrillSettings,
    tell: &'a mut (dyn FnMut(&str) + Send),
    interrupt: Interrupt,
    interrupted: bool,
    /// The drill has its verdict: only a broken rule changes it.
    closes: bool,
    hand: SessionHandle,
    events: mpsc::Receiver<Arc<ClusterEvent>>,
    clients: Clients,
    started: Instant,
    /// How long a person was waited for: that does not count in the time box.
    waited_us: u64,
    /// When the steps began.
    steps_us: u64,
    guards: Vec<ConditionWatch>,
    context: StepContext,
    /// When the present step began.
    since_us: u64,
    seen: looks::Seen,
    recorder: record::Recorder,
    alert: Option<alert::AlertWatch>,
    progress: DrillProgress,
    /// When the faults that are in force end.
    until_us: u64,
    /// What somebody guessed of the first step.
    guesses: Vec<ConditionWatch>,
    /// The pace of the cluster before the drill changed it.
    pace: Pace,
    /// The session was armed before the drill.
    was_armed: bool,
    /// What takes back the faults that are in force.
    undo: Vec<Operation>,
    /// The fault that a hook has made.
    lease: Option<HookLease>,
    undo_failure: Option<String>,
    /// What must keep working while the faults are in force.
    bystanders: Option<bystanders::Bystanders>,
    /// Something failed that the drill did not break.
    was_disturbed: bool,
    member_changes: Vec<MemberOperation>,
    probes: Option<probes::RunningProbes>,
    /// The access that its faults need.
    access: Access,
    /// The faults of the present step.
    begun: Option<ending::Begun>,
    /// Keeps other drills away.
    lock: Option<DrillLock>,
    /// How often rules had been checked before, and whether one was broken.
    rules_before: (u64, bool),
    /// As it was before the first fault.
    before: Arc<ClusterView>,
    report: DrillReport,
}

/// Runs a drill. `tell` gets a line for each thing that happens.
pub async fn run(
    session: Session,
    drill: &Drill,
    settings: &DrillSettings,
    tell: &mut (dyn FnMut(&str) + Send),
    interrupt: Interrupt,
) -> DrillReport {
    let (hand, events) = SessionHandle::listening(session);
    let started = Instant::now();
    let mut drill = drill.clone();
    let notes = drill.adapt_to(&*hand.settled(settings.patience).await);
    if !machine::is_default(hand.commands) {
        drill.drop_clients();
    }
    let drill = &drill;
    let seed = drill.seed.unwrap_or(settings.seed);
    let clients = Clients::new(hand.clone(), started, drill, settings.run, seed);
    let guards = drill.abort_if.iter().copied().map(ConditionWatch::guard).collect();
    let mut runner = Runner {
        drill,
        settings,
        tell,
        interrupt,
        interrupted: false,
        closes: false,
        rules_before: (hand.now().safety.checks(), hand.now().safety.violations().next().is_some()),
        before: hand.now(),
        hand,
        events,
        clients,
        started,
        waited_us: 0,
        steps_us: 0,
        guards,
        context: StepContext::default(),
        since_us: 0,
        seen: looks::Seen::default(),
        recorder: record::Recorder::default(),
        alert: None,
        progress: DrillProgress::default(),
        until_us: 0,
        guesses: Vec::new(),
        pace: Pace::REAL,
        was_armed: false,
        undo: Vec::new(),
        lease: None,
        undo_failure: None,
        bystanders: None,
        was_disturbed: false,
        member_changes: Vec::new(),
        probes: None,
        access: needed_access(drill, &settings.hooks),
        begun: None,
        lock: None,
        report: DrillReport::blank(drill, seed),
    };
    runner.report.notes.extend(notes);
    let went = runner.go().await;
    runner.finish(went).await
}

impl Runner<'_> {
    async fn go(&mut self) -> Result<(), Finding> {
        let view = self.hand.now();
        self.report.cluster.clone_from(&view.name);
        (self.report.hosting, self.report.nodes) = (view.session.hosting.name(), view.nodes.len());
        let unix_us = view.unix_us;
        self.report.at = (unix_us > 0).then(|| utc(Duration::from_micros(unix_us)));
        self.doing("checking prerequisites");
        self.admit().await?;
        self.was_armed = self.hand.now().session.mode.allows(self.access);
        let arming = self.hand.arm(self.access, &self.settings.reason, self.settings.patience).await;
        arming.map_err(|refused| Finding::new(DrillVerdict::Refused, refused.why))?;
        self.pace = self.hand.now().pace;
        self.set_pace(Pace::REAL).await;
        if self.drill.clients > 0 {
            self.take_over().await?;
            self.clients.start(self.drill.clients);
        }
        self.start_probes();
        self.doing("waiting for steady state");
        let early = |it: Finding| Finding::new(it.verdict, format!("{}, before any fault", it.why));
        let (is_steady, ruled) = self.steady(STEADY_WITHIN_US).await.map_err(early)?;
        self.report.steady_before = ruled;
        if !is_steady {
            let why =
                format!("the cluster was not steady before the drill: {}", self.failed(&self.report.steady_before));
            return Err(Finding::new(DrillVerdict::Inconclusive, why));
        }
        self.doing("measuring the baseline");
        self.baseline().await?;
        // Disks and nodes as they are under this load, for advice.
        self.before = Arc::new(without_earlier_losses(&self.before, &*self.hand.status(self.settings.patience).await));
        self.no_alert_yet().await?;
        self.ask_for_a_guess().await?;
        self.steps_us = self.now_us();
        for number in 0..self.drill.steps.len() {
            self.doing(&self.drill.steps[number].note);
            let step = match self.step(number).await {
                Ok(step) => step,
                Err(finding) => {
                    let step = &self.drill.steps[number];
                    let cut_short = self.cut_short(step, &finding);
                    self.report.steps.extend(cut_short);
                    return Err(Finding::new(finding.verdict, format!("{}: {}", step.note, finding.why)));
                }
            };
            let (verdict, why) = (step.verdict, format!("{}: {}", step.note, step.reason));
            self.tell(&format!("{verdict} {why}"));
            self.progress.steps.push((verdict, why.clone()));
            self.report.steps.push(step);
            if verdict != DrillVerdict::Held {
                // Later steps build on this one.
                return Err(Finding::new(verdict, why));
            }
        }
        self.alerted().await
    }

    fn doing(&mut self, what: &str) {
        what.clone_into(&mut self.progress.doing);
    }

    /// Lets cluster time run so fast. Whoever cannot has real time anyway.
    async fn set_pace(&mut self, pace: Pace) {
        if self.hand.now().pace != pace && self.hand.capabilities.pace.is_yes() {
            let _ = self.hand.ask(Operation::Pace(pace), Some(self.settings.patience)).await;
        }
    }

    /// Waits until no other drill runs here; then names what an interrupted one has left, and removes it.
    async fn take_over(&mut self) -> Result<(), Finding> {
        let taking = DrillLock::take(self.hand.clone(), &self.drill.name, self.settings.run);
        let taken = self.looking(timeout(Duration::from_micros(STEADY_WITHIN_US), taking)).await?;
        match taken {
            Ok(Ok(lock)) => self.lock = Some(lock),
            Ok(Err(why)) => return refused(why),
            Err(_) => {
                let why =
                    format!("the cluster was not steady before the drill: {}", insight::summary(&self.hand.now()));
                return Err(Finding::new(DrillVerdict::Inconclusive, why));
            }
        }
        let Some((name, run)) = self.lock.as_mut().and_then(|lock| lock.interrupted.take()) else { return Ok(()) };
        let keys = clients::leftovers(&self.hand, &run_prefix(&name, run)).await;
        if !keys.is_empty() {
            let count = counted(keys.len(), "key", "keys");
            let left = clients::remove(&self.hand, keys).await;
            let now = if left == 0 { "now removed".to_owned() } else { format!("{left} could not be removed") };
            self.report.notes.push(format!("the drill `{name}` was interrupted and left {count} behind: {now}"));
        }
        Ok(())
    }

    /// What was not as it should be.
    fn failed(&self, ruled: &[Ruled]) -> String {
        let wrong = ruled.iter().filter(|ruled| ruled.ruling != super::watch::Ruling::Held);
        let said: Vec<_> = wrong.map(|ruled| format!("`{}` ({})", ruled.condition, ruled.seen)).collect();
        let list =
            if said.is_empty() { "the conditions never all held at the same time".to_owned() } else { said.join(", ") };
        format!("{list}; {}", insight::summary(&self.hand.now()))
    }

    /// Waits so long until all of the steady state holds at once.
    async fn steady(&mut self, within_us: u64) -> Result<(bool, Vec<Ruled>), Finding> {
        let began_us = self.now_us();
        let mut watches: Vec<_> =
            self.drill.steady_state.iter().map(|condition| ConditionWatch::new(*condition, began_us)).collect();
        let mut is_steady = false;
        while !is_steady && self.now_us() < began_us + within_us {
            self.look(&mut watches)?;
            is_steady = watches.iter().all(ConditionWatch::is_met);
            if !is_steady {
                self.rest().await;
            }
        }
        Ok((is_steady, watches.iter().map(ConditionWatch::end).collect()))
    }

    async fn baseline(&mut self) -> Result<(), Finding> {
        if self.drill.clients == 0 {
            return self.watch(self.now_us() + self.drill.baseline_us, &mut [], false).await;
        }
        let mut said = String::new();
        for _ in 0..BASELINES_MAX {
            let began_us = self.now_us();
            let half_us = began_us + self.drill.baseline_us / 2;
            let until_us = began_us + self.drill.baseline_us;
            self.watch(until_us, &mut [], false).await?;
            let now_us = self.now_us();
            let (first, second, figures) = {
                let ledger = self.clients.ledger();
                let half = |from_us, to_us| ledger.writes_between(from_us, to_us).0;
                let figures = ledger.figures_over(began_us, began_us, now_us);
                (half(began_us, half_us), half(half_us + 1, until_us), figures)
            };
            let took_us = now_us.saturating_sub(began_us).max(1);
            self.report.baseline = Some(Baseline {
                writes_per_second: figures.writes.unwrap_or(0) * 1_000_000 / took_us,
                p50_us: figures.p50_us,
                p99_us: figures.p99_us,
            });
            if figures.failed_writes == 0 && first.min(second) > 0 && first.max(second) <= 4 * first.min(second) {
                return Ok(());
            }
            said =
                format!("{first} writes in its first half, {second} in the second, {} failed", figures.failed_writes);
        }
        Err(Finding::new(DrillVerdict::Inconclusive, format!("the baseline was not steady: {said}")))
    }

    /// Takes everything back, judges what the clients saw, and says what came of it.
    async fn finish(mut self, went: Result<(), Finding>) -> DrillReport {
        let was_admitted = self.clients.ledger().totals().ok > 0 || !self.report.steady_before.is_empty();
        (self.progress.question, self.progress.conditions) = (None, Vec::new());
        self.take_back().await;
        self.restore_members().await;
        self.report_alert().await;
        self.doing("checking recovery and the client history");
        let mut finding = match went {
            Ok(()) => Finding::new(DrillVerdict::Held, self.drill.hypothesis.clone()),
            Err(finding) => finding,
        };
        if let Some(why) = self.undo_failure.take() {
            self.report.notes.push(why);
            finding = finding.or_worse(Finding::new(DrillVerdict::Inconclusive, "the `undo` command of a hook failed"));
        }
        let is_over = matches!(finding.verdict, DrillVerdict::Held | DrillVerdict::Broke);
        self.closes = !is_over;
        if was_admitted {
            if !self.report.steps.is_empty() {
                if let Err(worse) = self.ended_early().await {
                    finding = finding.or_worse(worse);
                }
                let recovered = self.recovered(&finding).await;
                finding = finding.or_worse(recovered);
            }
            finding = finding.or_worse(self.judge_clients().await);
        }
        if let Some(lock) = self.lock.take() {
            lock.release().await;
        }
        if was_admitted && is_over {
            finding = finding.or_worse(self.converged().await);
        }
        if let Some(evidence) = self.seen.violation.take() {
            finding = finding.or_worse(Finding::new(DrillVerdict::Violated, evidence));
        }
        if self.pace != Pace::REAL {
            self.set_pace(self.pace).await;
        }
        self.note_probe_failures();
        let view = self.hand.now();
        let load = self.clients.ledger().curve(self.now_us());
        let report = &mut self.report;
        (report.load, report.leaders) = (load, std::mem::take(&mut self.recorder.leaders));
        (report.verdict, report.reason) = (finding.verdict, finding.why);
        report.forecasts = ForecastScore::of(&report.steps);
        report.rules = was_admitted.then(|| RulesChecked {
            checks: view.safety.checks().saturating_sub(self.rules_before.0),
            covered: view.safety.covered,
            members: view.safety.members,
        });
        if report.baseline.is_some() && !self.was_disturbed {
            report.advice = advise(&self.before, report);
        }
        report.timeline = std::mem::take(&mut self.seen.timeline);
        report.took_us = self.started.elapsed().as_micros() as u64;
        if view.session.hosting == Hosting::Attached && !self.was_armed {
            let _ = self.hand.ask(Operation::Disarm, Some(self.settings.patience)).await;
        }
        self.report
    }

    async fn judge_clients(&mut self) -> Finding {
        if self.drill.clients == 0 {
            return Finding::new(DrillVerdict::Held, "");
        }
        let judged = self.clients.close().await;
        let left = self.clients.clean().await;
        if left > 0 {
            // The lock's key stays as the record of this run, so that the next drill removes them.
            self.lock = None;
            let keys = counted(left, "key", "keys");
            self.report.notes.push(format!("{keys} under `{}` could not be removed", super::ledger::PREFIX));
        }
        let totals = self.clients.ledger().totals();
        self.report.clients = totals;
        self.report.linearizable = Some(matches!(judged, Judged::Linearizable(_)));
        let violated = |why: String| Finding::new(DrillVerdict::Violated, why);
        match judged {
            Judged::Broken(evidence) => return violated(evidence),
            Judged::Linearizable(0) => {}
            Judged::Linearizable(keys) => {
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
        if totals.ok < WRITES_MIN {
            return Finding::new(DrillVerdict::Inconclusive, format!("only {} operations succeeded", totals.ok));
        }
        Finding::new(DrillVerdict::Held, "")
    }

    /// In a cluster of its own nobody writes any more, so all nodes must come to the same state.
    async fn converged(&mut self) -> Finding {
        let fine = Finding::new(DrillVerdict::Held, "");
        if self.hand.now().session.hosting == Hosting::Attached {
            return fine;
        }
        let wait = Operation::Wait { condition: Condition::Converged, timeout_us: STEADY_WITHIN_US };
        match self.hand.ask(wait, None).await {
            AskResult::Answered(Answer::Done(_)) => fine,
            asked => {
                let why = format!("the nodes did not converge: {}", said(&asked));
                Finding::new(DrillVerdict::Broke, why)
            }
        }
    }
}

/// What asking came to, in words.
fn said(asked: &AskResult) -> String {
    match asked {
        AskResult::Answered(answer) => crate::model::narrate::answer(answer),
        AskResult::NoAnswer => "the request timed out".to_owned(),
        AskResult::NotTaken => "the cluster has stopped".to_owned(),
    }
}
