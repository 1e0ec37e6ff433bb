//! Lists every JSON field with its type, so that no change to one goes unnoticed.
//!
//! The current fields are collected from the golden files, which other tests keep up to date.
//! Commands without a golden file are run directly.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::Value;

use super::data_directories::unpack;
use super::{assert_interface, fixture, run};
use crate::support::recorded_nats::RecordedNats;

/// The name of each JSON format, with the path prefix of its golden files.
const GOLDEN: &[(&str, &str)] = &[
    ("status", "status/"),
    ("check", "headless/check"),
    ("load", "headless/load"),
    ("ctl", "headless/ctl"),
    ("session", "headless/session"),
    ("watch", "headless/watch"),
    ("client", "client/session.answers"),
    ("history", "sim/history"),
    ("trace", "sim/trace"),
    ("drill", "drill/report"),
];

/// The name of each JSON format, with a command that prints it.
const COMMANDS: &[(&str, &str)] = &[
    ("why", "why --endpoints lab:1 -o json"),
    ("forecast", "forecast crash leader --endpoints lab:1 -o json"),
    ("submit", "submit SET a 1 --endpoints lab:1 -o json"),
    ("sim", "sim --seeds 1 --json"),
    ("elections", "drill elections --trials 2 --seed 1 -o json"),
    ("backup", "snapshot inspect backup -o json"),
    ("read", "read a --endpoints lab:1 -o json"),
    ("members", "member list --endpoints lab:1 -o json"),
    ("journal", "journal --data-dir n1 -o json"),
    ("groups", "groups --endpoints NATS -o json"),
    ("replay", "replay fixtures/89f5bcb1/recorder -o jsonl"),
    ("logs", "logs fixtures/logs/etcd-3.5.30/n1.log.gz fixtures/logs/etcd-3.5.30/n2.log.gz -o json"),
];

/// The JSON fields that hold maps. Their keys are data, such as node IDs, and so do not count as
/// field names.
const MAPS: &[&str] = &["by_type", "by_peer", "marks"];

/// The fields that hold the record type in JSON Lines output.
const KINDS: &[&str] = &["e", "ev", "cmd"];

/// Adds the schema of `value` to `lines`, recursively. Each value adds two lines: `path` and `path:
/// type`. A null adds only the first.
fn describe(path: &str, value: &Value, lines: &mut BTreeSet<String>) {
    let kind = match value {
        Value::Null => None,
        Value::Bool(_) => Some("boolean"),
        Value::Number(_) => Some("number"),
        Value::String(_) => Some("string"),
        Value::Array(items) => {
            for item in items.iter().filter(|item| !item.is_null()) {
                describe(&format!("{path}[]"), item, lines);
            }
            Some("array")
        }
        Value::Object(fields) => {
            let is_map = MAPS.iter().any(|map| path.ends_with(map));
            for (name, field) in fields {
                describe(&format!("{path}.{}", if is_map { "*" } else { name }), field, lines);
            }
            Some("object")
        }
    };
    lines.insert(path.to_owned());
    lines.extend(kind.map(|kind| format!("{path}: {kind}")));
}

fn describe_all(format: &str, text: &str, lines: &mut BTreeSet<String>) {
    for document in serde_json::Deserializer::from_str(text).into_iter::<Value>() {
        let document = document.unwrap_or_else(|error| panic!("{format} is not JSON: {error}"));
        // Fields are normally listed separately for each record type. `raft-tui core` is the
        // exception, because all its answers have the same fields.
        let kind = KINDS.iter().find_map(|field| document[field].as_str()).filter(|_| format != "core");
        describe(&kind.map_or_else(|| format.to_owned(), |kind| format!("{format}({kind})")), &document, lines);
    }
}

/// The contents of the JSON files whose paths below `tests/golden` start with `prefix`.
fn golden_files(prefix: &str) -> Vec<String> {
    let golden = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden");
    let (directory, start) = prefix.split_once('/').expect("the prefix should name a directory");
    let entries = std::fs::read_dir(golden.join(directory)).into_iter().flatten().flatten();
    let is_wanted = |name: String| name.starts_with(start) && name.contains(".json");
    let matching = entries.filter(|entry| is_wanted(entry.file_name().to_string_lossy().into_owned()));
    matching.map(|entry| std::fs::read_to_string(entry.path()).expect("the output should be readable")).collect()
}

#[test]
fn json_fields_keep_their_names_and_types() {
    let directory = tempfile::tempdir().expect("the temp dir should be created");
    let mut lines = BTreeSet::new();
    for (format, prefix) in GOLDEN {
        for text in golden_files(prefix) {
            describe_all(format, &text, &mut lines);
        }
    }
    std::fs::copy(fixture("8ee281b/backup"), directory.path().join("backup")).expect("the fixture should exist");
    unpack(&fixture("ea9f5ac8/nodes-snapshot-closed.tar.gz"), directory.path());
    std::os::unix::fs::symlink(fixture(""), directory.path().join("fixtures")).expect("the link should be created");
    let nats = RecordedNats::start("follower-killed");
    for (format, command) in COMMANDS {
        let command = command.replace("NATS", &nats.endpoints());
        let output = run(directory.path(), &command.split(' ').collect::<Vec<_>>(), "");
        assert!(!output.stdout.is_empty(), "{command}: {output:?}");
        describe_all(format, &String::from_utf8_lossy(&output.stdout), &mut lines);
    }
    let core_session =
        std::fs::read_to_string(fixture("3286fd2/core-session.jsonl")).expect("the fixture should exist");
    let output = run(directory.path(), &["core"], &core_session);
    describe_all("core", &String::from_utf8_lossy(&output.stdout), &mut lines);
    assert_interface("json_fields.txt", &lines);
}

#[test]
#[cfg(target_os = "linux")]
#[ignore = "needs etcd"]
fn json_fields_of_etcd_operations_keep_their_names_and_types() {
    let Some(etcd) = crate::support::etcd::Etcd::start(&[]) else { return };
    let mut lines = BTreeSet::new();
    for (format, command) in [
        ("plan", "ctl defrag --dry-run"),
        ("defrag", "ctl defrag --yes"),
        ("backup", "snapshot save backup.db"),
        ("upgrade-check", "upgrade-check"),
    ] {
        let command = format!("{command} -o json --access operator --arm test --endpoints {}", etcd.endpoint(0));
        let output = run(etcd.directory.path(), &command.split(' ').collect::<Vec<_>>(), "");
        assert!(!output.stdout.is_empty(), "{command}: {output:?}");
        describe_all(format, &String::from_utf8_lossy(&output.stdout), &mut lines);
    }
    let output = run(etcd.directory.path(), &["snapshot", "inspect", "backup.db", "-o", "json"], "");
    describe_all("inspect", &String::from_utf8_lossy(&output.stdout), &mut lines);
    // Only a busy machine causes findings here. Their fields are listed with those of `check`.
    lines.retain(|line| !line.contains(".findings[]"));
    assert_interface("json_fields_etcd.txt", &lines);
}
