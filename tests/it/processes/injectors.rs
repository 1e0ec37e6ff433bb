//! Each injector does what a drill can prove; where it does nothing, the drill never counts as survived.
//!
//! `docs/reference/drill-files.md` has the faults. The bugs I01 to I08 of the museum switch their injectors off.

use std::path::Path;
use std::process::Command;

/// The verdict of a drill with these faults on a new cluster, by the binary.
fn verdict(folder: &Path, faults: &[&str], more: &[&str], variant: Option<&str>) -> (String, String) {
    let all: Vec<_> = faults.iter().map(|fault| format!("\"{fault}\"")).collect();
    let text = format!(
        "[drill]\nname = \"injector\"\nhypothesis = \"it is in force\"\nmax_faults = 2\n[baseline]\nfor = \"500ms\"\n\
         [[step]]\nfault = [{}]\nttl = \"4s\"\nexpect = [\"leaders == 1 within 4s\"]\n",
        all.join(", ")
    );
    let file = folder.join("injector.toml");
    std::fs::write(&file, text).expect("it is written");
    let mut command = Command::new(env!("CARGO_BIN_EXE_raft-tui"));
    command.args(["drill", "run"]).arg(&file).args(["-n", "3", "-o", "json"]).args(more);
    if let Some(variant) = variant {
        command.env("RAFT_TUI_VARIANT", variant);
    }
    let ended = command.output().expect("it starts");
    let said = format!("{}{}", String::from_utf8_lossy(&ended.stderr), String::from_utf8_lossy(&ended.stdout));
    let report: serde_json::Value =
        serde_json::from_slice(&ended.stdout).unwrap_or_else(|_| panic!("{faults:?}: {said}"));
    (report["verdict"].as_str().unwrap_or_default().to_owned(), said)
}

fn is_proved(faults: &[&str]) {
    let folder = tempfile::tempdir().expect("a folder");
    let (verdict, said) = verdict(folder.path(), faults, &["--simulated", "--seed", "5"], None);
    assert_eq!(verdict, "held", "{faults:?}: {said}");
}

/// Injectors by their bug, with all faults that each puts in force.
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
fn crashes_are_proved() {
    is_proved(&["crash follower"]);
}

#[test]
fn pauses_are_proved() {
    is_proved(&["pause follower"]);
}

#[test]
fn links_are_proved() {
    is_proved(&["isolate follower"]);
}

#[test]
fn disks_are_proved() {
    is_proved(&["fill-disk follower"]);
}

#[test]
fn failed_writes_are_proved() {
    is_proved(&["fail-disk follower"]);
}

#[test]
#[ignore = "slow"]
fn clocks_are_proved() {
    is_proved(&["skew-clock follower 2"]);
}

#[test]
#[ignore = "slow"]
fn flipped_bytes_are_proved() {
    is_proved(&["crash follower", "flip-byte follower log"]);
}

#[test]
#[ignore = "slow"]
fn overloads_are_proved() {
    is_proved(&["overload 4x"]);
}

/// `INJECTOR_SEEDS=20` tries each of them so often.
#[cfg(feature = "mutants")]
#[test]
#[ignore = "slow"]
fn a_fault_whose_injector_does_nothing_is_never_survived() {
    let seeds = std::env::var("INJECTOR_SEEDS").map_or(1, |seeds| seeds.parse().expect("it is a number"));
    let folder = tempfile::tempdir().expect("a folder");
    for (variant, faults) in INJECTORS.iter().flat_map(|(variant, all)| all.iter().map(move |faults| (variant, faults)))
    {
        for seed in 1..=seeds {
            let seed = format!("{seed}");
            let (verdict, said) = verdict(folder.path(), faults, &["--simulated", "--seed", &seed], Some(variant));
            assert!(
                verdict == "inconclusive" && said.contains("could not be verified"),
                "{variant} {faults:?}, seed {seed}: {said}"
            );
        }
        println!("{variant} {faults:?}: inconclusive, {seeds} of {seeds} simulated");
    }
}

#[cfg(feature = "mutants")]
#[test]
#[ignore = "takes minutes; runs nightly"]
fn nor_is_it_on_processes() {
    let folder = tempfile::tempdir().expect("a folder");
    for (variant, faults) in INJECTORS.iter().flat_map(|(variant, all)| all.iter().map(move |faults| (variant, faults)))
    {
        let (verdict, said) = verdict(folder.path(), faults, &["--processes"], Some(variant));
        assert!(verdict == "inconclusive" && said.contains("could not be verified"), "{variant} {faults:?}: {said}");
        println!("{variant} {faults:?}: inconclusive on processes");
    }
}
