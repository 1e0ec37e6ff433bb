//! Tests that the output of `raft-tui sim` is deterministic and matches the golden files.
//!
//! To update the files, run `BLESS=1 cargo test --test it processes::sim` and review the diff.

use std::fs;
use std::path::Path;

use raft_tui::safety::clients::check_history;
use raft_tui::safety::history;

use crate::support::command::clean_command;
use crate::support::nodes::PROGRAM;

/// The arguments of a short simulation with crashes, several leaders and unknown outcomes.
const SHORT_RUN: &[&str] =
    &["--seed", "9", "--nodes", "3", "--profile", "crash", "--events", "100", "--operations", "60"];

/// Runs `raft-tui sim`, and returns its exit code, standard output and standard error.
fn sim(arguments: &[&str]) -> (Option<i32>, String, String) {
    let output = clean_command(PROGRAM).arg("sim").args(arguments).output().expect("the command should run");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (output.status.code(), text(&output.stdout), text(&output.stderr))
}

/// Runs the simulation with `flag` set to an output file, and returns that file's contents.
fn output_file(flag: &str, arguments: &[&str]) -> String {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let file = dir.path().join("lines.jsonl");
    let (code, out, err) =
        sim(&[SHORT_RUN, &[flag, file.to_str().expect("the path should be UTF-8")], arguments].concat());
    assert_eq!((code, err.as_str()), (Some(0), ""), "{out}");
    assert!(out.contains("0 seeds failed"), "{out}");
    fs::read_to_string(file).expect("the file should be readable")
}

fn assert_golden(name: &str, text: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/sim").join(name);
    if std::env::var_os("BLESS").is_some() {
        fs::write(&path, text).expect("the file should be writable");
    }
    let golden = fs::read_to_string(&path).unwrap_or_default();
    let differs = text.lines().zip(golden.lines()).position(|(new, old)| new != old);
    assert!(
        text == golden,
        "{} differs at line {:?}; to accept: BLESS=1 cargo test --test it processes::sim",
        path.display(),
        differs.map(|line| line + 1)
    );
}

#[test]
fn sim_history_matches_golden_file() {
    let text = output_file("--history", &[]);
    assert_golden("history.jsonl", &text);
    assert_eq!(text, output_file("--history", &[]), "the history should be deterministic");
    let records = history::read(&text).expect("the history should parse");
    let summary = check_history(&records).expect("the history should be linearizable");
    assert!(summary.ok > 10 && summary.info > 0 && summary.undecided.is_empty(), "{summary:?}");
}

#[test]
fn sim_trace_matches_golden_file() {
    let text = output_file("--trace", &[]);
    assert_golden("trace.jsonl", &text);
    assert!(!text.contains(r#""ev":"send""#));
    let messages = output_file("--trace", &["--trace-messages"]);
    assert!(messages.contains(r#""ev":"send""#) && messages.contains(r#""ev":"recv""#));
    assert_eq!(messages, output_file("--trace", &["--trace-messages"]), "the trace should be deterministic");
}

#[test]
fn sim_prints_text_trace_while_writing_history_file() {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let file = dir.path().join("history.jsonl");
    let (code, out, err) =
        sim(&[SHORT_RUN, &["--history", file.to_str().expect("the path should be UTF-8"), "--trace"]].concat());
    assert_eq!((code, err.as_str()), (Some(0), ""));
    assert!(out.contains("became") || out.contains("leader"), "{out}");
    assert!(out.lines().last().is_some_and(|line| line.starts_with("fingerprint ")), "{out}");
    assert_eq!(fs::read_to_string(file).expect("the file should be readable"), output_file("--history", &[]));
}

#[test]
fn sim_reports_invalid_or_unwritable_outputs() {
    let one_run = "raft-tui: --trace and --history record one run: use --seed without --seeds or --shrink, and at \
     most one mutant\n";
    for arguments in [
        &["--seeds", "2", "--history", "/dev/null"][..],
        &["--seeds", "2", "--trace"],
        &["--shrink", "--trace", "/dev/null"],
        &["--mutants", "M20,M21", "--trace", "/dev/null"],
    ] {
        assert_eq!(sim(arguments), (Some(64), String::new(), one_run.to_owned()), "{arguments:?}");
    }
    let (code, _, err) = sim(&["--trace", "--trace-messages"]);
    assert_eq!((code, err.as_str()), (Some(64), "raft-tui: --trace-messages needs a file: add --trace FILE\n"));
    let (code, _, err) = sim(&["--history", "/nowhere/history.jsonl"]);
    assert_eq!(code, Some(74), "{err}");
    assert!(err.starts_with("raft-tui: cannot write /nowhere/history.jsonl (--history): "), "{err}");
    #[cfg(target_os = "linux")]
    {
        let (code, _, err) = sim(&["--history", "/dev/full"]);
        assert_eq!(code, Some(75), "{err}");
        assert!(err.starts_with("raft-tui: writing the history /dev/full: "), "{err}");
    }
}

/// If a misspelled mutant were ignored, the run would pass without testing that mutant.
#[test]
fn unknown_mutant_names_are_refused() {
    for (names, expected) in [
        ("M01,M999", "unknown mutant: did you mean `M"),
        ("M01, m02x", "unknown mutant: did you mean `M02`?"),
        ("everything", "unknown mutant: expected one of M01, M02, "),
        ("M01,", "unknown mutant"),
    ] {
        let (code, out, err) = sim(&["--mutants", names]);
        assert!(code == Some(64) && out.is_empty() && err.contains(expected), "{names}: {code:?} {out} {err}");
    }
    // Spaces around mutant names are ignored.
    let (code, out, err) = sim(&["--mutants", "M01, M02", "--seeds", "1", "--trace"]);
    assert!(code == Some(64) && err.contains("at most one mutant"), "{code:?} {out} {err}");
}

/// The history is one that the next test found. A default build has no mutants to produce it.
#[test]
fn history_check_detects_recorded_stale_read() {
    let file = flate2::read::GzDecoder::new(&include_bytes!("../../fixtures/stale-read.jsonl.gz")[..]);
    let text = std::io::read_to_string(file).expect("the fixture should be readable");
    let violation = check_history(&history::read(&text).expect("the history should parse")).unwrap_err();
    assert_eq!(violation.property, raft_tui::safety::Property::Linearizability, "{violation}");
}

/// The linearizability check must detect stale reads without help from the simulator's own checks.
/// The simulator stops at the first stale read, when the history may still be linearizable, so the
/// test tries several seeds.
#[cfg(feature = "mutants")]
#[test]
fn history_check_detects_stale_read_mutant() {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let file = dir.path().join("history.jsonl");
    let caught = (1..400).find(|seed| {
        let seed = seed.to_string();
        sim(&["--mutants", "M22", "--seed", &seed, "--history", file.to_str().expect("the path should be UTF-8")]);
        let text = fs::read_to_string(&file).expect("the file should be readable");
        check_history(&history::read(&text).expect("the history should parse")).is_err()
    });
    assert!(caught.is_some(), "no history revealed a stale read");
}
