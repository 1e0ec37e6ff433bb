//! `raft-tui sim` through the real binary: what it writes down is the same in every process, and has not changed since it
//! was looked at last. `BLESS=1 cargo test --test it processes::sim` writes it anew; review the difference.

use std::fs;
use std::path::Path;
use std::process::Command;

use raft_tui::check::clients::check_history;
use raft_tui::check::history;

/// A small run with crashes, several leaders and operations of unknown outcome.
const SEED: &[&str] = &["--seed", "9", "--nodes", "3", "--profile", "crash", "--events", "100", "--operations", "60"];

/// Runs it: exit code, standard output, standard error.
fn sim(arguments: &[&str]) -> (Option<i32>, String, String) {
    let done = Command::new(env!("CARGO_BIN_EXE_raft-tui")).arg("sim").args(arguments).output().expect("it runs");
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    (done.status.code(), text(&done.stdout), text(&done.stderr))
}

/// What a run writes into the file of `flag`.
fn written(flag: &str, arguments: &[&str]) -> String {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("lines.jsonl");
    let (code, out, err) = sim(&[SEED, &[flag, file.to_str().expect("text")], arguments].concat());
    assert_eq!((code, err.as_str()), (Some(0), ""), "{out}");
    assert!(out.contains("0 seeds failed"), "{out}");
    fs::read_to_string(file).expect("it is there")
}

fn is_golden(name: &str, text: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/sim").join(name);
    if std::env::var_os("BLESS").is_some() {
        fs::write(&path, text).expect("written");
    }
    let golden = fs::read_to_string(&path).unwrap_or_default();
    let differs = text.lines().zip(golden.lines()).position(|(new, old)| new != old);
    assert!(
        text == golden,
        "{} differs from line {:?} on; to accept: BLESS=1 cargo test --test it processes::sim",
        path.display(),
        differs.map(|line| line + 1)
    );
}

#[test]
fn the_history_of_a_seed_is_the_golden_one() {
    let text = written("--history", &[]);
    is_golden("history.jsonl", &text);
    assert_eq!(text, written("--history", &[]), "another process, another history");
    let records = history::read(&text).expect("it is a history");
    let summary = check_history(&records).expect("it is right");
    assert!(summary.ok > 10 && summary.info > 0 && summary.undecided.is_empty(), "{summary:?}");
}

#[test]
fn the_trace_of_a_seed_is_the_golden_one() {
    let text = written("--trace", &[]);
    is_golden("trace.jsonl", &text);
    assert!(!text.contains(r#""ev":"send""#));
    let messages = written("--trace", &["--trace-messages"]);
    assert!(messages.contains(r#""ev":"send""#) && messages.contains(r#""ev":"recv""#));
    assert_eq!(messages, written("--trace", &["--trace-messages"]), "another process, another trace");
}

#[test]
fn without_a_file_the_trace_is_lines_for_people_and_a_history_may_go_beside_it() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("history.jsonl");
    let (code, out, err) = sim(&[SEED, &["--history", file.to_str().expect("text"), "--trace"]].concat());
    assert_eq!((code, err.as_str()), (Some(0), ""));
    assert!(out.contains("became") || out.contains("leader"), "{out}");
    assert!(out.lines().last().is_some_and(|line| line.starts_with("fingerprint ")), "{out}");
    assert_eq!(fs::read_to_string(file).expect("it is there"), written("--history", &[]));
}

#[test]
fn what_cannot_be_written_down_is_told() {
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

/// A name that is left out would make a run that proves nothing look like a proof.
#[test]
fn variants_that_do_not_exist_are_refused() {
    for (names, wanted) in [
        ("M01,M999", "unknown mutant: did you mean `M"),
        ("M01, m02x", "unknown mutant: did you mean `M02`?"),
        ("everything", "unknown mutant: expected one of M01, M02, "),
        ("M01,", "unknown mutant"),
    ] {
        let (code, out, err) = sim(&["--mutants", names]);
        assert!(code == Some(64) && out.is_empty() && err.contains(wanted), "{names}: {code:?} {out} {err}");
    }
    // Blanks are no part of a name.
    let (code, out, err) = sim(&["--mutants", "M01, M02", "--seeds", "1", "--trace"]);
    assert!(code == Some(64) && err.contains("at most one mutant"), "{code:?} {out} {err}");
}

/// Nodes that answer reads before they have applied what is read: what clients saw is enough to find them out. (The run
/// ends at the first read that its own judge finds wrong; not every one of these shows from outside.)
#[cfg(feature = "mutants")]
#[test]
fn the_history_of_a_variant_with_stale_reads_is_caught() {
    let folder = tempfile::tempdir().expect("a folder");
    let file = folder.path().join("history.jsonl");
    let caught = (1..400).find(|seed| {
        let seed = seed.to_string();
        sim(&["--mutants", "M22", "--seed", &seed, "--history", file.to_str().expect("text")]);
        let text = fs::read_to_string(&file).expect("it is there");
        check_history(&history::read(&text).expect("it is a history")).is_err()
    });
    assert!(caught.is_some(), "400 runs with stale reads look right");
}
