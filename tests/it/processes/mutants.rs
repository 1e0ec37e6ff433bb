//! Broken variants in processes of their own. Those of what is below the simulator's disks turn a named test red, and that
//! test is green without them; five others turn the board of a console red that watches real nodes.

use std::process::Command;

use crate::support::mutants::{DETECTED_BY_INTEGRATION_TESTS, VARIANT, assert_detected};

#[test]
#[ignore = "slow"]
fn integration_tests_detect_their_mutants() {
    assert_detected(DETECTED_BY_INTEGRATION_TESTS);
}

/// How often each bug is tried.
const RUNS: &str = "RAFT_TUI_BOARD_RUNS";

#[test]
#[ignore = "slow"]
fn five_bugs_turn_the_board_red_within_a_minute() {
    let runs = std::env::var(RUNS).map_or(1, |runs| runs.parse().expect("it is a number"));
    for name in [
        "ack_before_sync",
        "commit_beyond_verified",
        "keep_conflicting_suffix",
        "read_without_quorum",
        "nondeterministic_apply",
    ] {
        for run in 1..=runs {
            let mut alone = Command::new(std::env::current_exe().expect("this is a program"));
            alone.args(["--exact", "threads::safety_board::the_chosen_bug_turns_the_board_red", "--ignored"]);
            let done = alone.arg("--nocapture").env(VARIANT, name).output().expect("it runs");
            let told = String::from_utf8_lossy(&done.stdout);
            assert!(told.contains("running 1 test"), "there is no such test:\n{told}");
            let errors = String::from_utf8_lossy(&done.stderr);
            assert!(done.status.success(), "{name}, run {run} of {runs}:\n{told}\n{errors}");
            for line in told.lines().filter(|line| line.starts_with(name)) {
                println!("{line}");
            }
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_seed_that_finds_a_bug_is_opened_on_the_screen() {
    for name in ["vote_for_stale_log", "ack_before_sync", "commit_beyond_verified", "read_without_quorum"] {
        let mut alone = Command::new(std::env::current_exe().expect("this is a program"));
        let test = "simulated::exact::the_chosen_bug_is_reached_by_a_breakpoint_and_explained";
        alone.args(["--exact", test, "--ignored", "--nocapture"]).env(VARIANT, name);
        let done = alone.output().expect("it runs");
        let told = String::from_utf8_lossy(&done.stdout);
        assert!(told.contains("running 1 test"), "there is no such test:\n{told}");
        assert!(done.status.success(), "{name}:\n{told}\n{}", String::from_utf8_lossy(&done.stderr));
        for line in told.lines().filter(|line| line.starts_with("seed ")) {
            println!("{name}: {line}");
        }
    }
}

/// Bugs, each with a drill that must see it. All of them show in every run: what depends on a memory address may not.
const SEEN_BY_DRILLS: [(&str, &str); 5] = [
    ("ack_before_sync", "kill-leader"),
    ("commit_beyond_verified", "minority-writes"),
    ("keep_conflicting_suffix", "minority-writes"),
    ("compact_before_snapshot_sync", "kill-follower"),
    ("reply_on_append", "kill-leader"),
];

#[test]
#[ignore = "slow"]
fn a_drill_never_holds_over_a_bug_that_it_should_see() {
    for (name, drill) in SEEN_BY_DRILLS {
        for seed in ["1", "2", "3"] {
            let mut run = Command::new(env!("CARGO_BIN_EXE_raft-tui"));
            run.args(["drill", "run", drill, "--simulated", "--seed", seed]).env(VARIANT, name);
            let done = run.output().expect("it starts");
            let told = String::from_utf8_lossy(&done.stdout);
            assert_eq!(done.status.code(), Some(70), "{name}, {drill}, seed {seed}: {told}");
            assert!(told.starts_with("VIOLATED"), "{told}");
        }
    }
}
