//! Tests that deliberately injected bugs (mutants) are detected by the integration tests, the
//! safety panel, the simulator and drills. Each mutant runs in a child process.

use std::process::Command;

use crate::support::mutants::{DETECTED_BY_INTEGRATION_TESTS, VARIANT, assert_detected};

#[test]
#[ignore = "slow"]
fn integration_tests_detect_their_mutants() {
    assert_detected(DETECTED_BY_INTEGRATION_TESTS);
}

/// The environment variable that sets the number of runs per mutant.
const RUNS_VARIABLE: &str = "RAFT_TUI_BOARD_RUNS";

#[test]
#[ignore = "slow"]
fn safety_panel_detects_mutants_within_a_minute() {
    let runs = std::env::var(RUNS_VARIABLE).map_or(1, |runs| runs.parse().expect("the number should parse"));
    for name in [
        "ack_before_sync",
        "commit_beyond_verified",
        "keep_conflicting_suffix",
        "read_without_quorum",
        "nondeterministic_apply",
    ] {
        for run in 1..=runs {
            let mut child = Command::new(std::env::current_exe().expect("the test binary should have a path"));
            child.args(["--exact", "threads::safety_board::the_chosen_bug_turns_the_board_red", "--ignored"]);
            let output = child.arg("--nocapture").env(VARIANT, name).output().expect("the command should run");
            let stdout = String::from_utf8_lossy(&output.stdout);
            assert!(stdout.contains("running 1 test"), "there is no such test:\n{stdout}");
            let stderr = String::from_utf8_lossy(&output.stderr);
            assert!(output.status.success(), "{name}, run {run} of {runs}:\n{stdout}\n{stderr}");
            for line in stdout.lines().filter(|line| line.starts_with(name)) {
                println!("{line}");
            }
        }
    }
}

#[test]
#[ignore = "slow"]
fn failing_seed_of_each_mutant_replays_in_dashboard() {
    for name in ["vote_for_stale_log", "ack_before_sync", "commit_beyond_verified", "read_without_quorum"] {
        let mut child = Command::new(std::env::current_exe().expect("the test binary should have a path"));
        let test = "simulated::exact::the_chosen_bug_is_reached_by_a_breakpoint_and_explained";
        child.args(["--exact", test, "--ignored", "--nocapture"]).env(VARIANT, name);
        let output = child.output().expect("the command should run");
        let stdout = String::from_utf8_lossy(&output.stdout);
        assert!(stdout.contains("running 1 test"), "there is no such test:\n{stdout}");
        assert!(output.status.success(), "{name}:\n{stdout}\n{}", String::from_utf8_lossy(&output.stderr));
        for line in stdout.lines().filter(|line| line.starts_with("seed ")) {
            println!("{name}: {line}");
        }
    }
}

/// Mutants, each with a drill that must detect it. Mutants that depend on memory addresses are left
/// out, because they do not show in every run.
const DETECTED_BY_DRILLS: [(&str, &str); 5] = [
    ("ack_before_sync", "kill-leader"),
    ("commit_beyond_verified", "minority-writes"),
    ("keep_conflicting_suffix", "minority-writes"),
    ("compact_before_snapshot_sync", "kill-follower"),
    ("reply_on_append", "kill-leader"),
];

#[test]
#[ignore = "slow"]
fn drills_report_mutants_as_safety_violations() {
    for (name, drill) in DETECTED_BY_DRILLS {
        for seed in ["1", "2", "3"] {
            let mut run = Command::new(env!("CARGO_BIN_EXE_raft-tui"));
            run.args(["drill", "run", drill, "--simulated", "--seed", seed]).env(VARIANT, name);
            let output = run.output().expect("the command should run");
            let stdout = String::from_utf8_lossy(&output.stdout);
            assert_eq!(output.status.code(), Some(70), "{name}, {drill}, seed {seed}: {stdout}");
            assert!(stdout.starts_with("VIOLATED"), "{stdout}");
        }
    }
}
