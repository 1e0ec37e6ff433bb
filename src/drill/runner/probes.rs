//! Runs the probes of the user's application throughout a drill, and passes their results to conditions and to the timeline.

use std::collections::BTreeMap;
use std::mem::discriminant;
use std::time::Duration;

use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::Runner;
use crate::drill::command::{self, CommandResult};
use crate::drill::probe::ProbeName;
use crate::drill::verdict::{DrillVerdict, Finding};
use crate::util::units::{counted, duration, exact_duration, or_dash};

pub(super) struct RunningProbes {
    _tasks: JoinSet<()>,
    /// Each result, with the time at which its run began.
    results: mpsc::UnboundedReceiver<(ProbeName, Instant, CommandResult)>,
    last: BTreeMap<ProbeName, CommandResult>,
    /// When each probe began to fail, in microseconds since the drill began.
    failures_us: BTreeMap<ProbeName, Vec<u64>>,
    /// A success counts only if its run began after this.
    valid_from: Instant,
}

impl Runner<'_> {
    pub(super) fn start_probes(&mut self) {
        let ((sender, results), mut tasks) = (mpsc::unbounded_channel(), JoinSet::new());
        for probe in self.drill.probes.clone() {
            let (sender, environment) = (sender.clone(), self.settings.environment.clone());
            tasks.spawn(async move {
                let late = |_| CommandResult::Failed(format!("no result within {}", exact_duration(probe.timeout_us)));
                loop {
                    let (began, run) = (Instant::now(), command::run(&probe.command, &environment));
                    let result = timeout(Duration::from_micros(probe.timeout_us), run).await.unwrap_or_else(late);
                    if sender.send((probe.name, began, result)).is_err() {
                        return;
                    }
                    sleep(Duration::from_micros(probe.every_us)).await;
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

    /// A fault has begun or ended, so earlier successes no longer show that the application works.
    pub(super) fn outdate_probes(&mut self) {
        self.context.probes.retain(|_, is_ok| !*is_ok);
        if let Some(probes) = &mut self.probes {
            probes.valid_from = Instant::now();
        }
    }

    /// A condition with `within` holds after one success, so the summary also mentions later failures.
    pub(super) fn note_probe_failures(&mut self) {
        for (name, times_us) in self.probes.iter().flat_map(|probes| &probes.failures_us) {
            let (count, last) =
                (counted(times_us.len(), "time", "times"), or_dash(times_us.last().copied().map(duration)));
            self.report.notes.push(format!("probe {name} started failing {count}, last at {last}"));
        }
    }

    /// Takes in new results. A probe that cannot run ends the drill, because an `abort_if` may depend on it.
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
                CommandResult::Failed(why) => (Some(false), format!("probe {name} failed: {why}")),
                CommandResult::CannotRun(why) => (None, format!("probe {name} cannot run: {why}")),
            };
            if is_new && is_ok == Some(false) {
                probes.failures_us.entry(name).or_default().push(self.started.elapsed().as_micros() as u64);
            }
            match is_ok {
                Some(is_ok) => self.context.probes.insert(name, is_ok),
                None => self.context.probes.remove(&name),
            };
            if is_new {
                self.tell(&text);
            }
            if matches!(result, CommandResult::CannotRun(_)) && !self.closes {
                return Err(Finding::new(DrillVerdict::Inconclusive, text));
            }
        }
        Ok(())
    }
}
