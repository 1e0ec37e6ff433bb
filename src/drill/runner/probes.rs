//! Runs application probes, which are commands that check the user's application throughout a
//! drill. Conditions can refer to their results, which also appear in the timeline.

use std::mem::discriminant;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::command::{self, CommandEnvironment, CommandResult, Quoted};
use super::elapsed;
use super::timeline::Noticed;
use crate::drill::report::measured::BlindSpot;
use crate::drill::report::probe::{ProbeReport, ProbeRun};
use crate::drill::spec::probe::{ApplicationProbe, ProbeName};
use crate::util::units::exact_duration;

/// A run hangs if it takes this much longer than twice the run before it.
const HANG_MARGIN: Duration = Duration::from_secs(2);

/// Runs a probe once.
pub(super) async fn run_once(probe: &ApplicationProbe, environment: &CommandEnvironment) -> CommandResult {
    match timeout(probe.timeout, command::run(&probe.command, environment, Quoted::ErrorsOnly)).await {
        Ok(result) => result,
        Err(_) => CommandResult::Failed(format!("no result within {}", exact_duration(probe.timeout))),
    }
}

pub(super) fn describe(name: ProbeName, result: &CommandResult) -> String {
    match result {
        CommandResult::Succeeded => format!("probe {name} is ok"),
        CommandResult::Failed(reason) => format!("probe {name} failed: {reason}"),
        CommandResult::CannotRun(reason) => format!("probe {name} cannot run: {reason}"),
    }
}

/// A probe that runs again and again until it is dropped.
pub(super) struct RunningProbe {
    pub(super) name: ProbeName,
    interval: Duration,
    _task: JoinSet<()>,
    results: mpsc::UnboundedReceiver<(ProbeRun, CommandResult)>,
    runs: Vec<ProbeRun>,
    last: Option<CommandResult>,
}

impl RunningProbe {
    /// Starts the probe. `started` is the start time of the drill.
    pub(super) fn start(probe: ApplicationProbe, environment: CommandEnvironment, started: Instant) -> Self {
        let ApplicationProbe { name, interval, .. } = probe;
        let (sender, results) = mpsc::unbounded_channel();
        let mut task = JoinSet::new();
        task.spawn(async move {
            loop {
                let began = elapsed(started);
                let result = run_once(&probe, &environment).await;
                let ended = elapsed(started);
                let run = ProbeRun { began, ended, is_ok: result == CommandResult::Succeeded };
                if sender.send((run, result)).is_err() {
                    return;
                }
                sleep(interval).await;
            }
        });
        Self { name, interval, _task: task, results, runs: Vec::new(), last: None }
    }

    /// Reads new results up to the first change, so that conditions see each one. Returns that
    /// change for the timeline.
    pub(super) fn next_change(&mut self) -> Option<Noticed> {
        loop {
            let (run, result) = self.results.try_recv().ok()?;
            if !matches!(result, CommandResult::CannotRun(_)) {
                self.runs.push(run);
            }
            let has_changed = self.last.as_ref().map(discriminant) != Some(discriminant(&result));
            let result = self.last.insert(result);
            if has_changed {
                return Some(Noticed { at: run.ended, text: describe(self.name, result) });
            }
        }
    }

    /// Says why the probe's command cannot run, if it cannot.
    pub(super) fn error(&self) -> Option<String> {
        match &self.last {
            Some(result @ CommandResult::CannotRun(_)) => Some(describe(self.name, result)),
            _ => None,
        }
    }

    /// Returns whether the application works now, or `None` if that is unknown. A success counts
    /// only if its run began at `valid_from` or later.
    pub(super) fn is_ok(&self, valid_from: Duration, now: Duration) -> Option<bool> {
        let last = self.runs.last()?;
        let hangs = now > last.ended + self.interval + 2 * last.took() + HANG_MARGIN;
        if self.error().is_some() || (last.is_ok && (hangs || last.began < valid_from)) {
            return None;
        }
        Some(last.is_ok)
    }

    pub(super) fn has_failed_since(&self, since: Duration) -> bool {
        self.runs.iter().any(|run| run.began >= since && !run.is_ok)
    }

    /// Returns whether the probe worked at `then`, and now fails or hangs.
    pub(super) fn is_worse_than(&self, then: Duration, now: Duration) -> bool {
        let was_ok = self.runs.iter().rfind(|run| run.ended <= then).is_some_and(|run| run.is_ok);
        was_ok && self.error().is_none() && self.is_ok(Duration::ZERO, now) != Some(true)
    }

    /// Summarizes the runs that have ended since `from`.
    pub(super) fn report(&self, from: Duration, now: Duration, blind_spots: &[BlindSpot]) -> ProbeReport {
        let runs = &self.runs[self.runs.partition_point(|run| run.ended < from)..];
        ProbeReport::new(self.name.to_string(), runs, blind_spots, self.is_ok(Duration::ZERO, now).is_none())
    }
}
