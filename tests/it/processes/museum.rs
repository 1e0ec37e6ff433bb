//! Broken variants in processes of their own. Those of what is below the simulator's disks turn a named test red, and that
//! test is green without them; five others turn the board of a console red that watches real nodes.

use std::process::Command;

use raft_tui::sim::museum::BY_TESTS;

use crate::support::museum::VARIANT;

/// Whether the test passes, in a process of its own.
fn passes(test: &str, variant: Option<&str>) -> bool {
    let mut alone = Command::new(std::env::current_exe().expect("this is a program"));
    alone.args(["--include-ignored", "--exact", test]).env_remove(VARIANT);
    if let Some(name) = variant {
        alone.env(VARIANT, name);
    }
    let done = alone.output().expect("it runs");
    let told = String::from_utf8_lossy(&done.stdout);
    assert!(told.contains("running 1 test"), "there is no test {test}:\n{told}");
    done.status.success()
}

#[test]
#[ignore = "slow"]
fn every_broken_variant_of_files_is_found_by_the_test_that_was_named() {
    let mut checked = std::collections::BTreeSet::new();
    for variant in BY_TESTS {
        assert!(!variant.found_by.is_empty());
        for test in variant.found_by {
            if checked.insert(test) {
                assert!(passes(test, None), "{test} fails without any variant");
            }
            assert!(!passes(test, Some(variant.name)), "{test} does not see {}: {}", variant.name, variant.what);
        }
    }
}

/// How often each bug is tried.
const RUNS: &str = "RAFT_TUI_BOARD_RUNS";

#[test]
#[ignore = "slow"]
fn five_bugs_turn_the_board_red_within_a_minute() {
    let runs = std::env::var(RUNS).map_or(1, |runs| runs.parse().expect("it is a number"));
    for name in ["M07", "M09", "M11", "M20", "M46"] {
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
    for name in ["M02", "M07", "M09", "M20"] {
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
    ("M07", "kill-leader"),
    ("M09", "minority-writes"),
    ("M11", "minority-writes"),
    ("M43", "kill-follower"),
    ("M48", "kill-leader"),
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
