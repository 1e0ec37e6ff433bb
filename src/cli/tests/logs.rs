//! `raft-tui logs`, from the command line to the recording.

use std::fs;

use crate::cli::Arguments;
use crate::cli::Command;
use crate::cli::commands::export::markdown;
use crate::cli::commands::logs;
use crate::cli::commands::replay;
use crate::model::grammar::Grammar;
use crate::recording::Recording;

pub(super) fn run(words: &[&str]) -> String {
    let mut out = Vec::new();
    match Arguments::read(["raft-tui"].iter().chain(words)).unwrap().command {
        Some(Command::Logs(arguments)) => logs::run(&arguments, &mut out).unwrap(),
        Some(Command::Replay(arguments)) => replay::run(&arguments, &mut out).unwrap(),
        other => panic!("unexpected command {other:?}"),
    };
    String::from_utf8(out).unwrap()
}

#[test]
fn a_saved_incident_replays_with_its_causes_and_without_keys() {
    let directory = tempfile::tempdir().unwrap();
    let [extra, saved] = ["extra.log", "incident.rtd"].map(|name| directory.path().join(name).display().to_string());
    fs::write(
        &extra,
        r#"{"ts":"2026-12-28T01:25:40.3Z","msg":"apply request took too long","request":"key:\"hunter2\""}"#,
    )
    .unwrap();
    let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/logs/etcd-3.5.30");
    let json = run(&["logs", fixture, &extra, "-o", "json", "--save", &saved]);
    let report: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert_eq!(report["version"], 2);
    assert_eq!(report["leaderships"][0]["end"]["cause"], "crash");
    let events = run(&["replay", &saved, "--plain"]);
    assert!(events.contains("for a disk sync"), "{events}");
    assert!(!json.contains("hunter2") && !events.contains("hunter2"));
}

#[test]
fn an_export_of_logs_does_not_suggest_that_a_lost_majority_works() {
    let directory = tempfile::tempdir().unwrap();
    let saved = directory.path().join("incident.rtd");
    let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/log-histories/vault-2.0.1");
    // Names are global, so the members must not be named like the nodes of other tests.
    for member in 1..=3 {
        fs::copy(format!("{fixture}/n{member}.log.gz"), directory.path().join(format!("lost{member}"))).unwrap();
    }
    run(&[
        "logs",
        directory.path().to_str().unwrap(),
        "--until",
        "2027-01-02 08:34:31",
        "--save",
        saved.to_str().unwrap(),
    ]);
    let page = markdown::page(Recording::open(&saved).unwrap().recording, Grammar::default());
    assert_eq!(page.matches("| until the end |").count(), 2, "{page}");
    assert!(!page.contains("may be working") && !page.contains("steps down"), "{page}");
}

#[test]
fn an_export_of_logs_ends_a_downtime_with_the_complaints_about_it() {
    let directory = tempfile::tempdir().unwrap();
    let saved = directory.path().join("incident.rtd");
    let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/log-histories/vault-replaced");
    for member in 1..=3 {
        fs::copy(format!("{fixture}/n{member}.log.gz"), directory.path().join(format!("replaced{member}"))).unwrap();
    }
    run(&["logs", directory.path().to_str().unwrap(), "--save", saved.to_str().unwrap()]);
    let page = markdown::page(Recording::open(&saved).unwrap().recording, Grammar::default());
    assert!(page.contains("| (1) replaced3 unreachable |") && !page.contains("| until the end |"), "{page}");
}
