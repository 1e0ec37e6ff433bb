//! Runs many seeds, and shrinks a failing run by delta debugging.
//!
//! A shrunk run violates the same property as the original. It is described by a seed and a set of
//! `Limits`, so it can be reproduced from the command line.

use super::coverage::Coverage;
use super::plan::{Limits, Profile, RunPlan};
use super::world::{RunReport, World};
use crate::safety::Property;

/// Runs one seed.
#[must_use]
pub fn run(seed: u64, profile: Profile, limits: &Limits) -> RunReport {
    World::new(RunPlan::draw(seed, profile, limits), None).run()
}

/// Totals over many runs.
#[derive(Clone, Debug, Default)]
pub struct SwarmTotals {
    /// The number of runs.
    pub seeds: u64,
    /// The total number of events.
    pub events: u64,
    /// The total number of injected faults.
    pub faults: u64,
    /// The total virtual time, in microseconds.
    pub virtual_us: u64,
    /// The total number of client operations that ended.
    pub answered: u64,
    /// How often each situation occurred.
    pub coverage: Coverage,
    /// The reports of the runs that violated a property.
    pub failed: Vec<RunReport>,
}

impl SwarmTotals {
    /// Adds the report of one run to the totals.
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
pub(crate) struct Shrunk {
    /// The limits that reproduce the failure.
    pub limits: Limits,
    /// The number of faults left in the plan after shrinking.
    pub faults: usize,
    /// The number of runs that shrinking took.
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

/// Removes the faults, nodes, clients and operations that a seed does not need in order to fail.
/// Returns `None` if the seed does not fail.
pub(crate) fn shrink(seed: u64, profile: Profile, limits: &Limits, runs_max: u64) -> Option<Shrunk> {
    let first = run(seed, profile, limits);
    let property = first.violation.as_ref()?.0.property;
    let failed_at_us = first.virtual_us;
    let mut shrinker = Shrinker { seed, profile, property, runs: 1, runs_max };
    let mut best = limits.clone();
    let mut report = first;
    // Faults that are due after the failure cannot have caused it.
    let plan = RunPlan::draw(seed, profile, limits);
    let mut keep: Vec<usize> =
        plan.faults.iter().filter(|fault| fault.at_us <= failed_at_us).map(|fault| fault.number).collect();
    let mut pieces = 1;
    while !keep.is_empty() && pieces <= keep.len() {
        let size = keep.len().div_ceil(pieces);
        let smaller = keep.chunks(size).enumerate().find_map(|(chunk, _)| {
            let without: Vec<usize> =
                keep.iter().enumerate().filter(|(at, _)| at / size != chunk).map(|(_, number)| *number).collect();
            let tried = Limits { keep: Some(without.clone()), ..best.clone() };
            shrinker.fails(&tried).map(|report| (without, tried, report))
        });
        match smaller {
            Some((without, tried, found)) => {
                keep = without;
                best = tried;
                report = found;
                pieces = pieces.saturating_sub(1).max(1);
            }
            None if pieces == keep.len() => break,
            None => pieces = (pieces * 2).min(keep.len()),
        }
    }
    for nodes in 1..plan.nodes {
        let tried = Limits { nodes: Some(nodes), ..best.clone() };
        if let Some(found) = shrinker.fails(&tried) {
            best = tried;
            report = found;
            break;
        }
    }
    for clients in 1..plan.clients {
        let tried = Limits { clients: Some(clients), ..best.clone() };
        if let Some(found) = shrinker.fails(&tried) {
            best = tried;
            report = found;
            break;
        }
    }
    let mut operations_max = report.answered;
    while operations_max > 0 {
        let tried = Limits { operations: Some(operations_max / 2), ..best.clone() };
        let Some(found) = shrinker.fails(&tried) else { break };
        best = tried;
        report = found;
        operations_max /= 2;
    }
    Some(Shrunk { faults: keep.len(), limits: best, runs: shrinker.runs, report })
}
