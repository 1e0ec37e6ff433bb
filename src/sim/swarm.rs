//! Runs many seeds, and shrinks a failing run (delta debugging).
//!
//! Kept true: a shrunk run breaks the same property as the first one; its limits fit on a command line.
//! Not here: threads and progress bars (`cli/sim.rs`).

use super::coverage::Coverage;
use super::plan::{Limits, Profile, RunPlan};
use super::world::{RunReport, World};
use crate::check::Property;

/// Runs one seed.
#[must_use]
pub fn run(seed: u64, profile: Profile, limits: &Limits) -> RunReport {
    World::new(RunPlan::draw(seed, profile, limits), None).run()
}

/// Totals over many runs.
#[derive(Clone, Debug, Default)]
pub struct SwarmTotals {
    /// Number of runs.
    pub seeds: u64,
    /// Events of all runs.
    pub events: u64,
    /// Faults of all runs.
    pub faults: u64,
    /// Virtual time of all runs, in microseconds.
    pub virtual_us: u64,
    /// Operations that report for their client.
    pub answered: u64,
    /// How often each situation occurred.
    pub coverage: Coverage,
    /// The runs that broke a property.
    pub failed: Vec<RunReport>,
}

impl SwarmTotals {
    /// Adds a run.
    pub fn add(&mut self, report: RunReport) {
        self.seeds += 1;
        self.events += report.events;
        self.faults += report.faults;
        self.virtual_us += report.virtual_us;
        self.answered += report.answered;
        self.coverage.add(&report.coverage);
        if report.violation.is_some() {
            self.failed.push(report);
        }
    }
}

/// A failing run after shrinking.
#[derive(Clone, Debug)]
pub struct Shrunk {
    /// The limits that reproduce it.
    pub limits: Limits,
    /// Number of faults left.
    pub faults: usize,
    /// Number of runs that shrinking took.
    pub runs: u64,
    /// The report of the shrunk run.
    pub report: RunReport,
}

struct Shrinker {
    seed: u64,
    profile: Profile,
    property: Property,
    runs: u64,
    runs_max: u64,
}

impl Shrinker {
    fn fails(&mut self, limits: &Limits) -> Option<RunReport> {
        if self.runs >= self.runs_max {
            return None;
        }
        self.runs += 1;
        let report = run(self.seed, self.profile, limits);
        report.violation.as_ref().is_some_and(|(violation, _)| violation.property == self.property).then_some(report)
    }
}

/// Removes faults, nodes, clients and operations that a failing seed does not need. `None` if the seed does not fail.
#[must_use]
pub fn shrink(seed: u64, profile: Profile, limits: &Limits, runs_max: u64) -> Option<Shrunk> {
    let first = run(seed, profile, limits);
    let property = first.violation.as_ref()?.0.property;
    let failed_at_us = first.virtual_us;
    let mut shrinker = Shrinker { seed, profile, property, runs: 1, runs_max };
    let mut best = limits.clone();
    let mut report = first;
    // Faults after the failure have no part in it.
    let plan = RunPlan::draw(seed, profile, limits);
    let mut keep: Vec<usize> =
        plan.faults.iter().filter(|fault| fault.at_us <= failed_at_us).map(|fault| fault.number).collect();
    let mut pieces = 1;
    while !keep.is_empty() && pieces <= keep.len() {
        let size = keep.len().div_ceil(pieces);
        let smaller = keep.chunks(size).enumerate().find_map(|(place, _)| {
            let without: Vec<usize> =
                keep.iter().enumerate().filter(|(at, _)| at / size != place).map(|(_, number)| *number).collect();
            let tried = Limits { keep: Some(without.clone()), ..best.clone() };
            shrinker.fails(&tried).map(|report| (without, tried, report))
        });
        match smaller {
            Some((without, tried, found)) => {
                (keep, best, report) = (without, tried, found);
                pieces = pieces.saturating_sub(1).max(1);
            }
            None if pieces == keep.len() => break,
            None => pieces = (pieces * 2).min(keep.len()),
        }
    }
    for nodes in 1..plan.nodes {
        let tried = Limits { nodes: Some(nodes), ..best.clone() };
        if let Some(found) = shrinker.fails(&tried) {
            (best, report) = (tried, found);
            break;
        }
    }
    for clients in 1..plan.clients {
        let tried = Limits { clients: Some(clients), ..best.clone() };
        if let Some(found) = shrinker.fails(&tried) {
            (best, report) = (tried, found);
            break;
        }
    }
    let mut most = report.answered;
    while most > 0 {
        let tried = Limits { operations: Some(most / 2), ..best.clone() };
        let Some(found) = shrinker.fails(&tried) else { break };
        (best, report) = (tried, found);
        most /= 2;
    }
    Some(Shrunk { faults: keep.len(), limits: best, runs: shrinker.runs, report })
}
