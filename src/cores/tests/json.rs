//! The sessions in `tests/golden/core/` and the examples of `docs/internals/core-harness.md`, through the interpreter of `raft-tui core`.
//!
//! `BLESS=1 cargo test --test it pure::formats_core` writes the answers anew; review the difference.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;
use std::path::{Path, PathBuf};

use crate::cores::json::Interpreter;
use crate::raft::rng::Rng;
use serde_json::Value;

fn root(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(name)
}

fn answer(interpreter: &mut Interpreter, line: &str) -> Option<String> {
    interpreter.run_line(line).map(|answer| {
        let text = serde_json::to_string(&answer.json).expect("it can be written");
        let read: Value = serde_json::from_str(&text).expect("an answer is JSON");
        assert_eq!(read.get("error").is_none(), answer.ok, "{text}");
        text
    })
}

/// Compares with what is in the file, or writes it there.
fn compare(path: &Path, now: &str) {
    let before = fs::read_to_string(path).unwrap_or_default();
    if before == now {
        return;
    }
    if std::env::var_os("BLESS").is_some() {
        return fs::write(path, now).expect("it can be written");
    }
    let place = before.lines().zip(now.lines()).take_while(|(a, b)| a == b).count();
    let was = before.lines().nth(place).unwrap_or("(the end)");
    let is = now.lines().nth(place).unwrap_or("(the end)");
    let same = was.chars().zip(is.chars()).take_while(|(a, b)| a == b).count();
    let around = |line: &str| line.chars().skip(same.saturating_sub(60)).take(160).collect::<String>();
    panic!(
        "{}: line {} differs after {same} characters\n- {}\n+ {}\nto accept: BLESS=1 cargo test --test it pure::formats_core",
        path.display(),
        place + 1,
        around(was),
        around(is)
    );
}

fn session(name: &str) {
    let commands = fs::read_to_string(root("tests/golden/core").join(format!("{name}.jsonl"))).expect("it is there");
    let mut interpreter = Interpreter::default();
    let mut answers = String::new();
    for line in commands.lines() {
        if let Some(answer) = answer(&mut interpreter, line) {
            answers.push_str(&answer);
            answers.push('\n');
        }
    }
    compare(&root("tests/golden/core").join(format!("{name}.answers.jsonl")), &answers);
}

macro_rules! sessions {
    ($($name:ident)*) => {
        $(
            #[test]
            fn $name() {
                session(stringify!($name));
            }
        )*

        #[test]
        fn every_session_is_checked() {
            let known = [$(stringify!($name)),*];
            for file in fs::read_dir(root("tests/golden/core")).expect("a folder") {
                let name = file.expect("a file").file_name().into_string().expect("text");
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

/// In blocks of `raft-tui core` a command begins with `> `, and its answer follows.
#[test]
fn the_examples_in_the_documentation_are_what_the_program_says() {
    let path = root("docs/internals/core-harness.md");
    let text = fs::read_to_string(&path).expect("it is there");
    let (mut now, mut interpreter, mut inside, mut commands) = (String::new(), Interpreter::default(), false, 0);
    for line in text.lines() {
        match line {
            "```core" => inside = true,
            "```" => inside = false,
            _ if inside && !line.starts_with("> ") && !line.starts_with('#') => continue,
            _ => {}
        }
        writeln!(now, "{line}").expect("it is text");
        if let Some(command) = line.strip_prefix("> ").filter(|_| inside) {
            let answer = answer(&mut interpreter, command).expect("a command is answered");
            writeln!(now, "{answer}").expect("it is text");
            commands += 1;
        }
    }
    assert!(commands > 20, "there are only {commands} examples");
    compare(&path, &now);
}

/// Whatever a line holds, it is answered; nothing panics, and the next line is answered too.
#[test]
fn damaged_commands_are_answered() {
    let mut rng = Rng::new(3);
    let mut lines = Vec::new();
    for name in ["disk", "errors", "figure_8", "messages", "snapshot"] {
        let text = fs::read_to_string(root("tests/golden/core").join(format!("{name}.jsonl"))).expect("it is there");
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
        // Time of its own is tried elsewhere; here it would only take long.
        let line = String::from_utf8_lossy(&bytes);
        if !line.contains("tick") {
            answer(&mut interpreter, &line);
        }
    }
    assert!(answer(&mut interpreter, r#"{"cmd":"nodes","n":3}"#).is_some());
}

#[test]
fn election_timeouts_come_from_the_whole_range_and_no_other() {
    let mut met = BTreeSet::new();
    for seed in 0..20 {
        let mut interpreter = Interpreter::default();
        let nodes = format!(r#"{{"cmd":"nodes","n":3,"election_timeout_ticks":[10,12],"seed":{seed}}}"#);
        interpreter.run_line(&nodes);
        let dump = answer(&mut interpreter, r#"{"cmd":"dump"}"#).expect("a command is answered");
        let dump: Value = serde_json::from_str(&dump).expect("an answer is JSON");
        met.extend(dump["nodes"].as_array().expect("nodes").iter().map(|node| node["election_timeout_ticks"].as_u64()));
    }
    assert_eq!(met, BTreeSet::from([Some(10), Some(11), Some(12)]));
}

#[test]
fn a_state_that_no_snapshot_can_hold_is_an_error() {
    let mut interpreter = Interpreter::default();
    interpreter.run_line(r#"{"cmd":"nodes","n":1}"#);
    interpreter.run_line(r#"{"cmd":"campaign","node":"n1"}"#);
    let command = format!(r#"{{"cmd":"propose","node":"n1","data":"{}"}}"#, "x".repeat(4 << 20));
    for _ in 0..17 {
        interpreter.run_line(&command);
    }
    let answer = answer(&mut interpreter, r#"{"cmd":"snapshot","node":"n1"}"#).expect("a command is answered");
    assert!(answer.contains(r#""code":"snapshot_too_large""#), "{answer}");
}

/// The codes that the session `errors` meets, and two that take long to meet, are those of the documentation.
#[test]
fn every_error_code_is_documented() {
    let text = fs::read_to_string(root("docs/internals/core-harness.md")).expect("it is there");
    let table = text.split("| code | when |").nth(1).and_then(|rest| rest.split("\n\n").next()).expect("a table");
    let rows = table.lines().filter_map(|row| row.strip_prefix("| `"));
    let codes = rows.flat_map(|row| row.split(" |").next().unwrap_or_default().split(", "));
    let documented: BTreeSet<_> = codes.map(|code| code.trim_matches('`').to_owned()).collect();
    let answers = fs::read_to_string(root("tests/golden/core/errors.answers.jsonl")).expect("it is there");
    let answers = answers.lines().map(|line| serde_json::from_str::<Value>(line).expect("an answer is JSON"));
    let mut met: BTreeSet<_> = answers.filter_map(|answer| Some(answer["code"].as_str()?.to_owned())).collect();
    met.extend(["snapshot_too_large", "not_stable"].map(str::to_owned));
    assert_eq!(documented, met);
}
