//! Regression tests for rare situations in which a node or a simulator check once had a bug. A
//! table lists a seed that reaches each situation.
//!
//! Any change to the simulator's random draws changes these runs. To regenerate the table, run
//! `cargo test --release --lib -- --ignored --nocapture sim::tests::regressions`.

use crate::sim::plan::RunPlan;
use crate::sim::world::World;
use crate::sim::{Limits, Profile, RunReport, Situation, swarm};

const SEEDS: [(Situation, u64); Situation::RARE.len()] = [
    (Situation::SnapshotTakenWhileInstalling, 3_108),
    (Situation::VoteRequestOvertaken, 6),
    (Situation::LateWinner, 498),
    (Situation::LateCommit, 531),
    (Situation::TruncatedForPastLeader, 124),
    (Situation::QuarantineResumed, 116),
    (Situation::OnlyVoterLost, 7_254),
    (Situation::DamageAfterUnsyncedSurvived, 21),
    (Situation::KeptForFollower, 9),
    (Situation::LeaderOutsideCore, 5_091_269_176),
    (Situation::DivergedNodeRefusesRead, 19_420),
    (Situation::LossBeyondMark, 22_552),
];

/// Runs a seed without small disks, which steer some away from their situation.
fn run(seed: u64) -> RunReport {
    let plan = RunPlan::draw(seed, Profile::Everything, &Limits::default());
    World::new(RunPlan { fills_disks: false, ..plan }, None).run()
}

#[test]
#[ignore = "slow"]
fn each_regression_seed_reaches_its_listed_situation_without_violation() {
    assert_eq!(SEEDS.map(|(situation, _)| situation), Situation::RARE);
    for (situation, seed) in SEEDS {
        // This situation is so rare that its seed was kept, with a number of operations that reaches it.
        let operations = (situation == Situation::LeaderOutsideCore).then_some(94);
        let reports = [run(seed), swarm::run(seed, Profile::Everything, &Limits { operations, ..Limits::default() })];
        for report in &reports {
            assert_eq!(report.violation, None, "seed {seed}");
        }
        assert!(
            reports.iter().any(|report| report.coverage.count(situation) > 0),
            "seed {seed} no longer reaches {situation:?}: see the top of this file"
        );
    }
}

mod helpers {
    use super::*;

    #[test]
    #[ignore = "searches for minutes, and only prints the table"]
    #[allow(clippy::print_stdout, reason = "the table is the result")]
    fn find_a_seed_for_each_rare_situation() {
        let mut missing = Situation::RARE.to_vec();
        for seed in 1..=200_000 {
            let coverage = run(seed).coverage;
            for situation in missing.extract_if(.., |situation| coverage.count(*situation) > 0) {
                println!("    (Situation::{situation:?}, {seed}),");
            }
            if missing.is_empty() {
                return;
            }
        }
        panic!("never reached: {missing:?}");
    }
}
