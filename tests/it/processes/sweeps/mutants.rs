//! Tests that deliberately injected bugs (mutants) are detected by the integration tests and by
//! drills. Each mutant runs in a child process.

use crate::support::command::clean_command;
use crate::support::mutants::{DETECTED_BY_INTEGRATION_TESTS, VARIANT, assert_detected};
use crate::support::nodes::PROGRAM;

#[test]
#[ignore = "slow"]
fn integration_tests_detect_their_mutants() {
    assert_detected(DETECTED_BY_INTEGRATION_TESTS);
}

/// Pairs each mutant (a deliberate bug) with a drill that must detect it. Mutants whose effect
/// depends on memory addresses are omitted, because they do not cause a failure in every run.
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
            let mut run = clean_command(PROGRAM);
            run.args(["drill", "run", drill, "--simulated", "--seed", seed]).env(VARIANT, name);
            let output = run.output().expect("the command should run");
            let stdout = String::from_utf8_lossy(&output.stdout);
            assert_eq!(output.status.code(), Some(70), "{name}, {drill}, seed {seed}: {stdout}");
            assert!(stdout.starts_with("VIOLATED"), "{stdout}");
        }
    }
}
