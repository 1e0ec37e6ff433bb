//! Rare situations in which a node, or one of the simulator's checks, was once wrong. Each has a seed that must still reach it.
//!
//! Any change to what seeds draw changes their runs. To get a new table, run
//! `cargo test --release --test it -- --ignored --nocapture simulated::regressions`.

use raft_tui::sim::swarm::run;
use raft_tui::sim::{Limits, Profile, Situation};

const SEEDS: [(Situation, u64); Situation::RARE.len()] = [
    (Situation::SnapshotTakenWhileInstalling, 3_108),
    (Situation::VoteRequestOvertaken, 6),
    (Situation::LateWinner, 498),
    (Situation::LateCommit, 531),
    (Situation::TruncatedForPastLeader, 124),
    (Situation::QuarantineResumed, 5_091_262_311),
    (Situation::OnlyVoterLost, 7_254),
    (Situation::DamageAfterUnsyncedSurvived, 21),
    (Situation::KeptForFollower, 2),
    (Situation::LeaderOutsideCore, 5_091_269_176),
];

#[test]
#[ignore = "slow"]
fn each_rare_situation_is_reached_and_breaks_no_rule() {
    assert_eq!(SEEDS.map(|(situation, _)| situation), Situation::RARE);
    for (situation, seed) in SEEDS {
        let ended = run(seed, Profile::Everything, &Limits::default());
        assert_eq!(ended.violation, None, "seed {seed}");
        assert!(
            ended.coverage.count(situation) > 0,
            "seed {seed} no longer reaches {situation:?}: see the top of this file"
        );
    }
}

#[test]
#[ignore = "searches for minutes, and only prints the table"]
fn find_a_seed_for_each_rare_situation() {
    let mut missing = Situation::RARE.to_vec();
    for seed in 1..=200_000 {
        let coverage = run(seed, Profile::Everything, &Limits::default()).coverage;
        for situation in missing.extract_if(.., |situation| coverage.count(*situation) > 0) {
            println!("    (Situation::{situation:?}, {seed}),");
        }
        if missing.is_empty() {
            return;
        }
    }
    panic!("never reached: {missing:?}");
}

#[test]
fn a_quarantine_may_end_without_the_commits_of_a_term_that_the_node_never_reached() {
    assert_eq!(run(444_243_070, Profile::Everything, &Limits::default()).violation, None);
}
