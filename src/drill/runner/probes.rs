//! Runs application probes, which are commands that check the user's application throughout a
//! drill. Conditions can refer to their results, which also appear in the timeline.

use std::collections::BTreeMap;
use std::mem::discriminant;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::Runner;
use super::command::{self, CommandResult};
use crate::drill::report::verdict::{DrillVerdict, Finding};
use crate::drill::spec::probe::ProbeName;
use crate::util::units::{counted, duration, exact_duration, or_dash};

pub(super) struct RunningProbes {
    _tasks: JoinSet<()>,
    /// Receives the probe name, start time and result of each probe run.
    results: mpsc::UnboundedReceiver<(ProbeName, Instant, CommandResult)>,
    last: BTreeMap<ProbeName, CommandResult>,
    /// When each probe began to fail, in microseconds since the drill began.
    failures_us: BTreeMap<ProbeName, Vec<u64>>,
    /// A successful probe counts only if it started at or after this time.
    valid_from: Instant,
}

impl Runner<'_> {
    pub(super) fn start_probes(&mut self) {
        let (sender, results) = mpsc::unbounded_channel();
        let mut tasks = JoinSet::new();
        for probe in self.drill.probes.clone() {
            let sender = sender.clone();
            let environment = self.settings.environment.clone();
            tasks.spawn(async move {
                let late = |_| CommandResult::Failed(format!("no result within {}", exact_duration(probe.timeout_us)));
                loop {
                    let began = Instant::now();
                    let run = command::run(&probe.command, &environment);
                    let result = timeout(Duration::from_micros(probe.timeout_us), run).await.unwrap_or_else(late);
                    if sender.send((probe.name, began, result)).is_err() {
                        return;
                    }
                    sleep(Duration::from_micros(probe.interval_us)).await;
                }
            });
        }
        self.probes = Some(RunningProbes {
            _tasks: tasks,
            results,
            last: BTreeMap::new(),
            failures_us: BTreeMap::new(),
            valid_from: Instant::now(),
        });
    }

    /// Discards earlier successful probe results. Called when a fault starts or ends.
    pub(super) fn invalidate_probes(&mut self) {
        self.context.probes.retain(|_, is_ok| !*is_ok);
        if let Some(probes) = &mut self.probes {
            probes.valid_from = Instant::now();
        }
    }

    /// Adds a note to the report for each probe that failed. Conditions alone can miss failures: a
    /// `within` condition passes at the probe's first success, and ignores later results.
    pub(super) fn note_probe_failures(&mut self) {
        for (name, times_us) in self.probes.iter().flat_map(|probes| &probes.failures_us) {
            let count = counted(times_us.len(), "time", "times");
            let last = or_dash(times_us.last().copied().map(duration));
            self.report.notes.push(format!("probe {name} started failing {count}, last at {last}"));
        }
    }

    /// Processes new probe results. A probe that cannot run ends the drill, because an `abort_if`
    /// condition may depend on it.
    pub(super) fn read_probes(&mut self) -> Result<(), Finding> {
        while let Some(probes) = &mut self.probes
            && let Ok((name, began, result)) = probes.results.try_recv()
        {
            let is_new =
                probes.last.insert(name, result.clone()).as_ref().map(discriminant) != Some(discriminant(&result));
            let (is_ok, text) = match &result {
                CommandResult::Succeeded => {
                    ((began >= probes.valid_from).then_some(true), format!("probe {name} is ok"))
                }
                CommandResult::Failed(reason) => (Some(false), format!("probe {name} failed: {reason}")),
                CommandResult::CannotRun(reason) => (None, format!("probe {name} cannot run: {reason}")),
            };
            if is_new && is_ok == Some(false) {
                probes.failures_us.entry(name).or_default().push(self.started.elapsed().as_micros() as u64);
            }
            match is_ok {
                Some(is_ok) => self.context.probes.insert(name, is_ok),
                None => self.context.probes.remove(&name),
            };
            if is_new {
                self.log(&text);
            }
            if matches!(result, CommandResult::CannotRun(_)) && self.abort.is_enabled() {
                return Err(Finding::new(DrillVerdict::Inconclusive, text));
            }
        }
        Ok(())
    }
}
