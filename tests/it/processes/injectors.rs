//! Tests that a drill verifies each injected fault, and never passes if the fault had no effect.
//!
//! `docs/reference/drill-files.md` lists the faults. Each mutant (deliberate bug) in `INJECTORS`
//! silently skips the injection of one kind of fault.

use std::path::Path;

use crate::support::command::clean_command;
use crate::support::nodes::PROGRAM;

/// Runs a drill with `faults` on a new cluster, and returns the verdict and the output.
fn verdict(dir: &Path, faults: &[&str], extra_args: &[&str], mutant: Option<&str>) -> (String, String) {
    let all: Vec<_> = faults.iter().map(|fault| format!("\"{fault}\"")).collect();
    let text = format!(
        "[drill]\nname = \"injector\"\nhypothesis = \"it is in force\"\nmax_faults = 2\n[baseline]\nfor = \"500ms\"\n\
         [[step]]\nfault = [{}]\nttl = \"4s\"\nexpect = [\"leaders == 1 within 4s\"]\n",
        all.join(", ")
    );
    let file = dir.join("injector.toml");
    std::fs::write(&file, text).expect("the file should be writable");
    let mut command = clean_command(PROGRAM);
    command.args(["drill", "run"]).arg(&file).args(["-n", "3", "-o", "json"]).args(extra_args);
    if let Some(mutant) = mutant {
        command.env("RAFT_TUI_VARIANT", mutant);
    }
    let output = command.output().expect("the command should run");
    let printed = format!("{}{}", String::from_utf8_lossy(&output.stderr), String::from_utf8_lossy(&output.stdout));
    let report: serde_json::Value =
        serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{faults:?}: {printed}"));
    (report["verdict"].as_str().unwrap_or_default().to_owned(), printed)
}

fn assert_verified(faults: &[&str]) {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let (verdict, printed) = verdict(dir.path(), faults, &["--simulated", "--seed", "5"], None);
    assert_eq!(verdict, "held", "{faults:?}: {printed}");
}

/// Pairs of (mutant, faults). Each mutant is a deliberate bug that skips the injection of those
/// faults.
#[cfg(feature = "mutants")]
const INJECTORS: &[(&str, &[&[&str]])] = &[
    ("skip_crash", &[&["crash follower"]]),
    ("skip_pause", &[&["pause follower"]]),
    (
        "skip_link_fault",
        &[
            &["isolate follower"],
            &["delay leader 80ms"],
            &["loss all 10%"],
            &["duplicate all 10%"],
            &["reorder all 10%"],
            &["corrupt all 5%"],
            &["bandwidth all 4kB/s"],
        ],
    ),
    ("skip_disk_fault", &[&["slow-disk leader 400ms"], &["stall-disk follower"], &["fill-disk follower"]]),
    ("skip_write_failure", &[&["fail-disk follower"]]),
    ("skip_clock_fault", &[&["skew-clock follower 2"]]),
    ("skip_byte_flip", &[&["crash follower", "flip-byte follower log"]]),
    ("skip_overload", &[&["overload 10x"]]),
];

#[test]
fn drill_verifies_crash() {
    assert_verified(&["crash follower"]);
}

#[test]
#[ignore = "slow"]
fn drill_verifies_pause() {
    assert_verified(&["pause follower"]);
}

#[test]
#[ignore = "slow"]
fn drill_verifies_link_fault() {
    assert_verified(&["isolate follower"]);
}

#[test]
#[ignore = "slow"]
fn drill_verifies_disk_fault() {
    assert_verified(&["fill-disk follower"]);
}

#[test]
#[ignore = "slow"]
fn drill_verifies_write_failure() {
    assert_verified(&["fail-disk follower"]);
}

#[test]
#[ignore = "slow"]
fn drill_verifies_clock_skew() {
    assert_verified(&["skew-clock follower 2"]);
}

#[test]
#[ignore = "slow"]
fn drill_verifies_flipped_byte() {
    assert_verified(&["crash follower", "flip-byte follower log"]);
}

#[test]
#[ignore = "slow, long"]
fn drill_verifies_overload() {
    assert_verified(&["overload 4x"]);
}

#[cfg(feature = "mutants")]
mod sweeps {
    use super::*;

    /// `INJECTOR_SEEDS` sets the number of seeds that are tried for each fault.
    #[test]
    #[ignore = "slow"]
    fn disabled_injector_makes_simulated_drill_inconclusive() {
        let seeds = std::env::var("INJECTOR_SEEDS").map_or(1, |seeds| seeds.parse().expect("the number should parse"));
        let dir = tempfile::tempdir().expect("the temp dir should be created");
        for (mutant, faults) in
            INJECTORS.iter().flat_map(|(mutant, all)| all.iter().map(move |faults| (mutant, faults)))
        {
            for seed in 1..=seeds {
                let seed = format!("{seed}");
                let (verdict, printed) = verdict(dir.path(), faults, &["--simulated", "--seed", &seed], Some(mutant));
                assert!(
                    verdict == "inconclusive" && printed.contains("could not be verified"),
                    "{mutant} {faults:?}, seed {seed}: {printed}"
                );
            }
            println!("{mutant} {faults:?}: inconclusive, {seeds} of {seeds} simulated");
        }
    }
}

#[cfg(feature = "mutants")]
mod nightly {
    use super::*;

    #[test]
    #[ignore = "takes minutes; runs nightly"]
    fn disabled_injector_makes_process_drill_inconclusive() {
        let dir = tempfile::tempdir().expect("the temp dir should be created");
        for (mutant, faults) in
            INJECTORS.iter().flat_map(|(mutant, all)| all.iter().map(move |faults| (mutant, faults)))
        {
            let (verdict, printed) = verdict(dir.path(), faults, &["--processes"], Some(mutant));
            assert!(
                verdict == "inconclusive" && printed.contains("could not be verified"),
                "{mutant} {faults:?}: {printed}"
            );
            println!("{mutant} {faults:?}: inconclusive on processes");
        }
    }
}
