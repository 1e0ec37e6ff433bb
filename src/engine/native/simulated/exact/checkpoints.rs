//! Keeps frozen copies of a run at earlier times, so that a rewind need not replay from the start.
//!
//! A run cannot be cloned, so a background thread builds each checkpoint by replaying the script. A
//! checkpoint is used only if its operations are a prefix of the script being replayed.

use std::collections::BTreeSet;
use std::sync::mpsc::{Receiver, TryRecvError, channel};

use super::run::{Moment, Run};
use super::script::{ScriptedOperation, SeedPlan};
use crate::engine::native::Spec;

/// The initial interval between checkpoints, in microseconds of cluster time. It doubles when there
/// are too many checkpoints.
const INITIAL_INTERVAL_US: u64 = 2_000_000;

/// The maximum number of checkpoints. Each takes less than a megabyte.
const PARKED_MAX: usize = 64;

/// Copies of the simulation, paused at earlier times. A rewind can resume from one instead of
/// replaying from the start.
pub(super) struct Checkpoints {
    spec: Spec,
    seed_plan: Option<SeedPlan>,
    /// The checkpoints, each with the cluster time that it was built for.
    parked: Vec<(u64, Run)>,
    /// Receives the checkpoint that a background thread is building.
    building: Option<Receiver<(u64, Run)>>,
    interval_us: u64,
}

impl Checkpoints {
    pub(super) const fn new(spec: Spec, seed_plan: Option<SeedPlan>) -> Self {
        Self { spec, seed_plan, parked: Vec::new(), building: None, interval_us: INITIAL_INTERVAL_US }
    }

    /// Keeps the run of a discarded branch as a checkpoint.
    pub(super) fn park(&mut self, run: Run) {
        self.parked.push((run.now_us(), run));
    }

    /// Replays `script` up to `until`, starting from the nearest checkpoint. Returns `None` if a
    /// new cluster cannot be started.
    pub(super) fn run_at(&mut self, script: &[ScriptedOperation], until: Moment) -> Option<Run> {
        let is_before = |run: &Run| match until {
            Moment::Real(ms) => run.at_ms <= ms,
            Moment::Cluster(us) => run.now_us() <= us,
        };
        let fits = |(_, (_, run)): &(usize, &(u64, Run))| run.is_prefix_of(script) && is_before(run);
        let nearest = self.parked.iter().enumerate().filter(fits).max_by_key(|(_, (_, run))| run.at_ms);
        let nearest = nearest.map(|(index, _)| index);
        let mut run = match nearest {
            Some(index) => self.parked.swap_remove(index).1,
            None => Run::start(&self.spec, self.seed_plan.as_ref()).ok()?,
        };
        let rest = script.get(run.operations.len()..).unwrap_or_default().to_vec();
        run.replay(&rest, until, &mut |_| ());
        Some(run)
    }

    /// Starts building the earliest missing checkpoint of the current run, unless one is being
    /// built.
    pub(super) fn build_next(&mut self, current: &Run) {
        match self.building.as_ref().map(Receiver::try_recv) {
            Some(Err(TryRecvError::Empty)) => return,
            Some(Ok(run)) => self.parked.push(run),
            // No checkpoint is being built, or the thread that was building one has failed.
            Some(Err(TryRecvError::Disconnected)) | None => {}
        }
        self.building = None;
        while self.parked.len() >= PARKED_MAX {
            let interval_us = self.interval_us;
            let before = self.parked.len();
            let mut kept = BTreeSet::new();
            self.parked.retain(|(at_us, run)| {
                at_us.is_multiple_of(interval_us) && run.is_prefix_of(&current.operations) && kept.insert(*at_us)
            });
            self.interval_us *= if self.parked.len() == before { 2 } else { 1 };
        }
        let now_us = current.now_us();
        let has =
            |at_us: u64| self.parked.iter().any(|(of, run)| *of == at_us && run.is_prefix_of(&current.operations));
        let mut wanted = (1..=now_us / self.interval_us).map(|count| count * self.interval_us);
        let Some(at_us) = wanted.find(|at_us| !has(*at_us)) else { return };
        let spec = self.spec.clone();
        let seed_plan = self.seed_plan.clone();
        let operations = current.operations.clone();
        let (sender, building) = channel();
        let thread = std::thread::Builder::new().name("checkpoint".into()).spawn(move || {
            if let Ok(mut run) = Run::start(&spec, seed_plan.as_ref()) {
                run.replay(&operations, Moment::Cluster(at_us), &mut |_| ());
                // The console may have exited in the meantime.
                let _ = sender.send((at_us, run));
            }
        });
        // If the thread cannot be spawned, rewinding is slower but still works.
        self.building = thread.is_ok().then_some(building);
    }
}
