//! Tests that the simulator is deterministic: a seed always gives the same trace, byte for byte.

use crate::sim::swarm::{run, shrink};
use crate::sim::{Limits, Profile, RunPlan, RunReport, World};
use crate::util::sweep::sweep;

/// Runs a seed and returns its report and its text trace.
fn traced(seed: u64, profile: Profile) -> (RunReport, Vec<String>) {
    let mut lines = Vec::new();
    let mut sink = |line: &str| lines.push(line.to_owned());
    let report = World::new(RunPlan::draw(seed, profile, &Limits::default()), Some(&mut sink)).run();
    (report, lines)
}

#[test]
fn same_seed_gives_same_trace() {
    for seed in 0..sweep(1, 12) {
        let (first, lines) = traced(seed, Profile::Everything);
        let (second, again) = traced(seed, Profile::Everything);
        assert_eq!(lines, again, "seed {seed}");
        assert_eq!((first.fingerprint, first.events), (second.fingerprint, second.events), "seed {seed}");
        assert!(!lines.is_empty());
    }
}

#[test]
#[ignore = "slow"]
fn enabling_text_trace_does_not_change_run() {
    for seed in 0..sweep(1, 12) {
        let with_trace = traced(seed, Profile::Everything).0;
        let without_trace = run(seed, Profile::Everything, &Limits::default());
        assert_eq!(
            (with_trace.fingerprint, with_trace.events),
            (without_trace.fingerprint, without_trace.events),
            "seed {seed}"
        );
    }
}

#[test]
fn removing_faults_from_plan_leaves_other_faults_unchanged() {
    let all = RunPlan::draw(3, Profile::Everything, &Limits::default()).faults;
    let keep: Vec<usize> = all.iter().map(|fault| fault.number).filter(|number| number % 3 == 0).collect();
    let some = RunPlan::draw(3, Profile::Everything, &Limits { keep: Some(keep), ..Limits::default() }).faults;
    assert!(!some.is_empty());
    assert!(some.iter().all(|fault| all[fault.number] == *fault));
}

#[test]
fn shrinking_returns_nothing_for_seed_without_violation() {
    assert!(shrink(1, Profile::Quiet, &Limits::default(), 10).is_none());
}

mod sweeps {
    use super::*;

    #[test]
    #[ignore = "slow"]
    fn different_seeds_give_different_simulation_runs() {
        let fingerprints: std::collections::BTreeSet<u64> =
            (0..20).map(|seed| run(seed, Profile::Crash, &Limits::default()).fingerprint).collect();
        assert_eq!(fingerprints.len(), 20);
    }
}
