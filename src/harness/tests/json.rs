//! Runs the sessions in `tests/golden/core/` and the examples in `tests/core-examples.md`
//! through the interpreter of `raft-tui core`.
//!
//! `BLESS=1 cargo test --lib harness::tests::json` rewrites the expected responses. Review the diff.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use crate::harness::json::Interpreter;
use crate::raft::rng::Rng;
use serde_json::Value;

fn root(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(name)
}

fn respond(interpreter: &mut Interpreter, line: &str) -> Option<String> {
    interpreter.run_line(line).map(|response| {
        let text = serde_json::to_string(&response.json).unwrap();
        let read: Value = serde_json::from_str(&text).unwrap();
        assert_eq!(read.get("error").is_none(), response.ok, "{text}");
        text
    })
}

/// Compares `actual` with the contents of a file, or overwrites the file if `BLESS` is set.
fn compare(path: &Path, actual: &str) {
    let expected = fs::read_to_string(path).unwrap_or_default();
    if expected == actual {
        return;
    }
    if std::env::var_os("BLESS").is_some() {
        return fs::write(path, actual).unwrap();
    }
    let line_index = expected.lines().zip(actual.lines()).take_while(|(a, b)| a == b).count();
    let expected_line = expected.lines().nth(line_index).unwrap_or("(the end)");
    let actual_line = actual.lines().nth(line_index).unwrap_or("(the end)");
    let same = expected_line.chars().zip(actual_line.chars()).take_while(|(a, b)| a == b).count();
    let around = |line: &str| line.chars().skip(same.saturating_sub(60)).take(160).collect::<String>();
    panic!(
        "{}: line {} differs after {same} characters\n- {}\n+ {}\nto accept: BLESS=1 cargo test --lib harness::tests::json",
        path.display(),
        line_index + 1,
        around(expected_line),
        around(actual_line)
    );
}

fn check_session(name: &str) {
    let commands = fs::read_to_string(root("tests/golden/core").join(format!("{name}.jsonl"))).unwrap();
    let mut interpreter = Interpreter::default();
    let mut responses = String::new();
    for line in commands.lines() {
        if let Some(response) = respond(&mut interpreter, line) {
            responses.push_str(&response);
            responses.push('\n');
        }
    }
    compare(&root("tests/golden/core").join(format!("{name}.answers.jsonl")), &responses);
}

macro_rules! sessions {
    ($($name:ident)*) => {
        $(
            #[test]
            fn $name() {
                check_session(stringify!($name));
            }
        )*

        #[test]
        fn every_golden_session_file_has_a_test() {
            let known = [$(stringify!($name)),*];
            for file in fs::read_dir(root("tests/golden/core")).unwrap() {
                let name = file.unwrap().file_name().into_string().unwrap();
                let name = name.trim_end_matches(".jsonl").trim_end_matches(".answers");
                assert!(known.contains(&name), "{name} has no test");
            }
        }
    };
}

sessions! {
    disk
    errors
    figure_7
    figure_8
    leader_change
    members
    messages
    snapshot
}

/// In the documentation's `core` blocks, each command begins with `> ` and its response follows.
#[test]
fn harness_documentation_examples_match_actual_output() {
    let path = root("tests/core-examples.md");
    let text = fs::read_to_string(&path).unwrap();
    let mut actual = String::new();
    let mut interpreter = Interpreter::default();
    let mut inside = false;
    let mut commands = 0;
    for line in text.lines() {
        match line {
            "```core" => inside = true,
            "```" => inside = false,
            _ if inside && !line.starts_with("> ") && !line.starts_with('#') => continue,
            _ => {}
        }
        writeln!(actual, "{line}").unwrap();
        if let Some(command) = line.strip_prefix("> ").filter(|_| inside) {
            let response = respond(&mut interpreter, command).unwrap();
            writeln!(actual, "{response}").unwrap();
            commands += 1;
        }
    }
    assert!(commands > 10, "there are only {commands} examples");
    compare(&path, &actual);
}

/// The interpreter must survive arbitrarily corrupted lines, and still answer a valid one.
#[test]
fn json_interpreter_does_not_panic_on_corrupted_commands() {
    let mut rng = Rng::new(3);
    let mut lines = Vec::new();
    for name in ["disk", "errors", "figure_8", "messages", "snapshot"] {
        let text = fs::read_to_string(root("tests/golden/core").join(format!("{name}.jsonl"))).unwrap();
        lines.extend(text.lines().map(str::to_owned));
    }
    let mut interpreter = Interpreter::default();
    interpreter.run_line(r#"{"cmd":"nodes","n":3}"#);
    for _ in 0..4_000 {
        let line = &lines[rng.below(lines.len() as u64) as usize];
        let mut bytes = line.clone().into_bytes();
        for _ in 0..rng.below(4) {
            let at = rng.below(bytes.len().max(1) as u64) as usize;
            match rng.below(3) {
                0 => bytes.truncate(at),
                1 => bytes.insert(at, b"0123456789-[]{},\":n"[rng.below(19) as usize]),
                _ => {
                    let other = lines[rng.below(lines.len() as u64) as usize].as_bytes();
                    bytes.extend_from_slice(&other[other.len() / 2..]);
                }
            }
        }
        // Skip tick commands, which are tested elsewhere and would only slow this test down.
        let line = String::from_utf8_lossy(&bytes);
        if !line.contains("tick") {
            respond(&mut interpreter, &line);
        }
    }
    assert!(respond(&mut interpreter, r#"{"cmd":"nodes","n":3}"#).is_some());
}

#[test]
fn election_timeouts_cover_configured_range() {
    let mut seen = BTreeSet::new();
    for seed in 0..20 {
        let mut interpreter = Interpreter::default();
        let nodes = format!(r#"{{"cmd":"nodes","n":3,"election_timeout_ticks":[10,12],"seed":{seed}}}"#);
        interpreter.run_line(&nodes);
        let dump = respond(&mut interpreter, r#"{"cmd":"dump"}"#).unwrap();
        let dump: Value = serde_json::from_str(&dump).unwrap();
        seen.extend(dump["nodes"].as_array().unwrap().iter().map(|node| node["election_timeout_ticks"].as_u64()));
    }
    assert_eq!(seen, BTreeSet::from([Some(10), Some(11), Some(12)]));
}

#[test]
fn snapshot_command_fails_when_state_exceeds_size_limit() {
    let mut interpreter = Interpreter::default();
    interpreter.run_line(r#"{"cmd":"nodes","n":1}"#);
    interpreter.run_line(r#"{"cmd":"campaign","node":"n1"}"#);
    let command = format!(r#"{{"cmd":"propose","node":"n1","data":"{}"}}"#, "x".repeat(4 << 20));
    for _ in 0..17 {
        interpreter.run_line(&command);
    }
    let response = respond(&mut interpreter, r#"{"cmd":"snapshot","node":"n1"}"#).unwrap();
    assert!(response.contains(r#""code":"snapshot_too_large""#), "{response}");
}

/// The documentation must list every error code and no others. The `errors` golden session produces
/// all but two of them, which would take too long to trigger.
#[test]
fn every_json_command_error_code_is_documented() {
    let text = fs::read_to_string(root("docs/reference/core.md")).unwrap();
    let table = text.split("| code | when |").nth(1).and_then(|rest| rest.split("\n\n").next()).unwrap();
    let rows = table.lines().filter_map(|row| row.strip_prefix("| `"));
    let codes = rows.flat_map(|row| row.split(" |").next().unwrap_or_default().split(", "));
    let documented: BTreeSet<_> = codes.map(|code| code.trim_matches('`').to_owned()).collect();
    let responses = fs::read_to_string(root("tests/golden/core/errors.answers.jsonl")).unwrap();
    let responses = responses.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
    let mut seen: BTreeSet<_> = responses.filter_map(|response| Some(response["code"].as_str()?.to_owned())).collect();
    seen.extend(["snapshot_too_large", "not_stable"].map(str::to_owned));
    assert_eq!(documented, seen);
}
