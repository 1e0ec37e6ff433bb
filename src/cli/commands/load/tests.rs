//! Tests `raft-tui load` against simulated clusters.

use std::time::Duration;

use clap::Parser as _;

use crate::cli::commands::load::mix::{Mix, Picker};
use crate::cli::commands::load::{self, LoadArguments};
use crate::cli::commands::{Headless, ShutdownSignal};
use crate::cli::{Arguments, Command, Exit};
use crate::model::{Operation, Target};
use crate::safety::clients::check_history;
use crate::safety::history::{self, Call, HistoryEvent, VALUE_MAX};
use crate::support::headless::started;
use crate::support::wait::with_timeout;

fn arguments(line: &[&str]) -> LoadArguments {
    let line = ["raft-tui", "load"].iter().chain(line);
    match Arguments::try_parse_from(line).expect("the arguments should parse").command {
        Some(Command::Headless(Headless::Load(arguments))) => arguments,
        other => panic!("{other:?}"),
    }
}

fn json(out: &[u8]) -> serde_json::Value {
    serde_json::from_slice(out).unwrap_or_else(|error| panic!("{}: {error}", String::from_utf8_lossy(out)))
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn history_is_linearizable_across_leader_crash() {
    let dir = tempfile::tempdir().expect("creating a temporary directory");
    let file = dir.path().join("history.jsonl");
    let path = file.to_str().expect("the text should be UTF-8");
    let (session, guard) = started(3, &["wait leader"]).await;
    let operator = session.clone();
    let line =
        ["--clients", "8", "--duration", "1200ms", "--keys", "2", "--value-size", "9", "--json", "--history", path];
    let arguments = arguments(&line);
    let mut out = Vec::new();
    let mut err = Vec::new();
    let mut view = session.view.clone();
    let crashing = async {
        for operation in [Operation::Crash(Target::Leader), Operation::Restart(Target::All)] {
            let before = view.borrow().clients.applied;
            with_timeout(view.wait_for(|view| view.clients.applied >= before + 20))
                .await
                .expect("the session should be open");
            operator.request(operation, None).await.expect("the session should be open");
        }
        drop(operator);
    };
    let end = ShutdownSignal::never();
    let (exit, ()) = tokio::join!(load::run(session, &arguments, false, &mut out, &mut err, &end), crashing);
    assert_eq!(exit.expect("the load should finish"), Exit::Success);
    guard.join().await;
    let records = history::read(&std::fs::read_to_string(&file).expect("the history file should exist"))
        .expect("the history should parse");
    let summary = check_history(&records).unwrap_or_else(|violation| panic!("{violation:?}"));
    let output = json(&out);
    assert_eq!(summary.ok, output["ok"].as_u64().expect("the field should be a number"), "{output} {summary:?}");
    assert_eq!(summary.fail, output["failed"].as_u64().expect("the field should be a number"), "{output} {summary:?}");
    assert_eq!(summary.info, output["unknown"].as_u64().expect("the field should be a number"), "{output} {summary:?}");
    assert!(summary.ok > 100 && summary.undecided.is_empty(), "{summary:?}");
    // No key may be used by more than 400 operations, and no value may be written twice.
    let mut uses = std::collections::BTreeMap::<_, u64>::new();
    let mut values = std::collections::BTreeSet::new();
    for record in &records {
        if let HistoryEvent::Invoke { key, call, .. } = &record.event {
            *uses.entry(key.clone()).or_default() += 1;
            if let Call::Set(value) | Call::Cas { new: value, .. } = call {
                assert!(values.insert(value.clone()), "{value:?} is written twice");
            }
        }
    }
    assert!(uses.values().all(|uses| *uses <= 400), "{uses:?}");
}

#[tokio::test(start_paused = true)]
async fn fixed_rate_sends_expected_number_of_operations() {
    let (session, guard) = started(1, &["wait leader"]).await;
    let arguments =
        arguments(&["--clients", "4", "--rate", "100/s", "--duration", "2s", "--json", "--mix", "set=1,get=1"]);
    let mut out = Vec::new();
    let mut err = Vec::new();
    let exit = load::run(session, &arguments, false, &mut out, &mut err, &ShutdownSignal::never())
        .await
        .expect("the load should finish");
    assert_eq!(exit, Exit::Success);
    let output = json(&out);
    assert_eq!(
        output["ok"].as_u64().zip(output["failed"].as_u64()).map(|(ok, failed)| ok + failed),
        Some(200),
        "{output}"
    );
    let both = [&output["writes"], &output["reads"]];
    for latencies in both {
        let at = |name: &str| latencies[name].as_u64().unwrap_or_else(|| panic!("{name}: {output}"));
        assert!(
            at("p50_us") <= at("p90_us") && at("p99_us") <= at("p99_9_us") && at("p99_9_us") <= at("max_us"),
            "{output}"
        );
    }
    guard.join().await;
}

#[tokio::test(start_paused = true)]
async fn latency_is_measured_from_scheduled_start() {
    // Stopping the cluster clock blocks the only client, so it sends its next operations behind
    // schedule. That delay must count toward their latency.
    let (session, guard) = started(1, &["wait leader"]).await;
    let operator = session.clone();
    let arguments = arguments(&["--clients", "1", "--rate", "100/s", "--duration", "2s", "--json", "--mix", "set=1"]);
    let mut out = Vec::new();
    let mut err = Vec::new();
    let stalling = async {
        tokio::time::sleep(Duration::from_millis(300)).await;
        operator.request(Operation::Stop, None).await.expect("the session should be open");
        tokio::time::sleep(Duration::from_secs(1)).await;
        operator.request(Operation::Resume, None).await.expect("the session should be open");
        drop(operator);
    };
    let end = ShutdownSignal::never();
    let (exit, ()) = tokio::join!(load::run(session, &arguments, false, &mut out, &mut err, &end), stalling);
    assert_eq!(exit.expect("the load should finish"), Exit::Success);
    let output = json(&out);
    // About 100 operations were scheduled during the one-second stall. Half of them waited over 500
    // ms, so the stall must show in the p90 latency.
    let p90 = output["writes"]["p90_us"].as_u64().expect("the field should be a number");
    assert!(p90 > 300_000, "a stall of a second shows in more than one operation: {output}");
    guard.join().await;
}

#[tokio::test(start_paused = true)]
async fn interrupted_load_prints_summary() {
    let (session, guard) = started(1, &["wait leader"]).await;
    let arguments = arguments(&["--clients", "2", "--duration", "10m"]);
    let mut out = Vec::new();
    let mut err = Vec::new();
    let (call, end) = ShutdownSignal::new();
    let mut view = session.view.clone();
    let calling = async {
        view.wait_for(|view| view.clients.applied > 10).await.expect("the session should be open");
        call.send_replace(true);
    };
    let (exit, ()) = tokio::join!(load::run(session, &arguments, false, &mut out, &mut err, &end), calling);
    assert_eq!(exit.expect("the load should finish"), Exit::Success);
    let text = String::from_utf8(out).expect("the text should be UTF-8");
    assert!(text.starts_with("2 clients, ") && text.contains("s, interrupted: "), "{text}");
    assert!(text.lines().all(|line| line.len() <= 80), "{text}");
    guard.join().await;
}

#[test]
fn operation_mix_rejects_unknown_operations_and_invalid_weights() {
    assert!("set=50,get=40,cas=5,incr=3,del=2".parse::<Mix>().is_ok());
    for invalid in ["", "set", "set=x", "jump=1", "set=0,get=0", "set=-1"] {
        let error = invalid.parse::<Mix>().expect_err(invalid);
        assert!(error.0.contains("is not a valid mix entry"), "{error}");
    }
}

#[test]
fn values_have_the_requested_size_and_do_not_compress() {
    for size in [256, VALUE_MAX] {
        let mut picker = Picker::new(&arguments(&["--mix", "set=1", "--value-size", &size.to_string()]));
        let Call::Set(value) = picker.pick().call else { panic!("the mix has only `set`") };
        assert_eq!(value.len(), size);
        assert!(value.iter().all(u8::is_ascii_graphic));
        assert!(lz4_flex::block::compress(&value).len() > size * 9 / 10);
    }
}

#[tokio::test(start_paused = true)]
async fn fixed_rate_load_ends_although_it_is_behind_schedule() {
    let spec = crate::cli::commands::drill::simulated(crate::cli::commands::drill::spec(3, 1));
    let (session, _guard) = crate::engine::native::start_simulated(&spec).unwrap();
    let arguments = arguments(&["--clients", "1", "--rate", "1000/s", "--duration", "2s", "--timeout", "1s"]);
    let crash = async {
        session.view.clone().wait_for(|view| view.clients.applied > 0).await.unwrap();
        session.request(Operation::Crash(Target::All), None).await.unwrap();
    };
    let (mut out, mut err, end) = (Vec::new(), Vec::new(), ShutdownSignal::never());
    let load = load::run(session.clone(), &arguments, false, &mut out, &mut err, &end);
    let ended = tokio::time::timeout(Duration::from_secs(8), async { tokio::join!(load, crash) }).await;

    // No node is left to remove the keys.
    assert_eq!(ended.expect("the load should end").0.unwrap(), Exit::Inconclusive);
    assert!(String::from_utf8_lossy(&err).contains("could not be removed"));
}

/// A second signal ends the process at once, which dropping the future stands for.
#[tokio::test(start_paused = true)]
async fn interrupted_load_prints_its_results_before_it_removes_its_keys() {
    let (session, guard) = started(3, &["wait leader"]).await;
    let operator = session.clone();
    let arguments = arguments(&["--clients", "2", "--duration", "10m"]);
    let mut out = Vec::new();
    let mut err = Vec::new();
    let (call, end) = ShutdownSignal::new();
    let mut view = session.view.clone();
    let interrupt_twice = async {
        view.wait_for(|view| view.clients.applied > 10).await.expect("the session should be open");
        let stall = crate::model::grammar::parse("stall-disk all").unwrap();
        operator.request(stall, None).await.expect("the session should be open");
        call.send_replace(true);
        tokio::time::sleep(load::SHUTDOWN_GRACE * 2).await;
    };
    tokio::select! {
        exit = load::run(session, &arguments, false, &mut out, &mut err, &end) => panic!("{exit:?}"),
        () = interrupt_twice => {}
    }

    assert!(String::from_utf8_lossy(&out).contains("s, interrupted: "));
    assert!(String::from_utf8_lossy(&err).contains("removing the keys"));
    drop(operator);
    guard.join().await;
}
