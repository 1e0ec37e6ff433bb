//! Tests `client`, `submit`, `read` and `ctl` on simulated clusters.

use std::assert_matches;
use std::future::ready;
use std::path::Path;
use std::time::Duration;

use crate::cli::Exit;
use crate::cli::commands::client::{self, ClientArguments};
use crate::cli::commands::ctl::{self, CtlArguments, Script};
use crate::cli::commands::submit::{self, ReadArguments, SubmitArguments};
use crate::cli::commands::{Output, OutputArguments, ShutdownSignal};
use crate::cli::errors::NotAllowed;
use crate::machine::default_commands;
use crate::machine::kv::KvCommand;
use crate::model::{Operation, ReadLevel, grammar};
use crate::raft::NodeId;
use crate::session::Session;
use serde_json::{Value, json};
use tokio::io::BufReader;

use super::streams::{ChannelInput, SharedOutput};
use crate::support::headless::started;

fn words(line: &str) -> Vec<String> {
    line.split(' ').map(str::to_owned).collect()
}

#[tokio::test(start_paused = true)]
async fn client_responses_match_golden_file() {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/client");
    let requests = std::fs::read_to_string(dir.join("session.jsonl")).expect("the file should exist");
    let expected = std::fs::read_to_string(dir.join("session.answers.jsonl")).unwrap_or_default();
    let (session, guard) = started(1, &["wait leader"]).await;
    let (sender, typed) = ChannelInput::new();
    let mut out = SharedOutput::default();
    let written = out.clone();
    let typing = async {
        // Send one request at a time, so that the order of the responses is deterministic.
        for (number, line) in requests.lines().enumerate() {
            sender.send(line.to_owned()).expect("the receiver should be open");
            let answered = async {
                while written.lines().len() <= number {
                    tokio::time::sleep(Duration::from_millis(1)).await;
                }
            };
            tokio::time::timeout(Duration::from_secs(30), answered).await.unwrap_or_else(|_| panic!("{line}"));
        }
        drop(sender);
    };
    let arguments = ClientArguments::default();
    let end = ShutdownSignal::never();
    let mut err = Vec::new();
    let (exit, ()) = tokio::join!(
        client::run(
            ready(Ok(session)),
            tokio::sync::watch::channel(None).1,
            &arguments,
            BufReader::new(typed),
            &mut out,
            &mut err,
            &end
        ),
        typing
    );
    assert_eq!(exit.expect("writing should succeed"), Exit::Failed, "the input contains invalid lines");
    let count = |kind: &str| written.text().matches(&format!(r#""e":"{kind}""#)).count();
    let summary = format!("({} failed, 0 unknown, {} invalid)", count("fail"), count("error"));
    assert!(String::from_utf8_lossy(&err).contains(&summary), "{}", String::from_utf8_lossy(&err));
    if std::env::var_os("BLESS").is_some() {
        std::fs::write(dir.join("session.answers.jsonl"), written.text()).expect("the file should be writable");
    }
    assert_eq!(written.text(), expected, "if the change is intended, run with BLESS=1");
    guard.join().await;
}

/// Runs `client` to the end of its input, and returns its exit code and responses.
async fn run_client(session: Session, arguments: &ClientArguments, input: String) -> (Exit, Vec<Value>) {
    let mut out = Vec::new();
    let exit = client::run(
        ready(Ok(session)),
        tokio::sync::watch::channel(None).1,
        arguments,
        std::io::Cursor::new(input.into_bytes()),
        &mut out,
        &mut Vec::new(),
        &ShutdownSignal::never(),
    )
    .await
    .expect("the command should run");

    let text = String::from_utf8(out).expect("the output should be UTF-8");
    let parse = |line| serde_json::from_str(line).unwrap_or_else(|error| panic!("{line}: {error}"));
    (exit, text.lines().map(parse).collect())
}

/// Returns `count` lines that each add 1 to `key`, and are numbered from 1.
fn increments(key: &str, count: u64, timeout_ms: u64) -> String {
    let line = |op| json!({"op": op, "f": "incr", "k": key, "a": 1, "timeout_ms": timeout_ms}).to_string() + "\n";
    (1..=count).map(line).collect()
}

#[tokio::test(start_paused = true)]
async fn client_finishes_pending_requests_after_input_ends() {
    let (session, guard) = started(3, &["wait leader"]).await;
    let arguments = ClientArguments { unordered: true, ..ClientArguments::default() };
    let (exit, answers) = run_client(session, &arguments, increments("n", 3_000, 5_000)).await;
    assert_eq!(exit, Exit::Success);

    let mut sums: Vec<u64> = answers.iter().filter_map(|answer| answer["r"].as_u64()).collect();
    sums.sort_unstable();
    assert!(sums.into_iter().eq(1..=3_000), "each increment should give another sum");
    guard.join().await;
}

#[tokio::test(start_paused = true)]
async fn timeout_of_a_line_starts_at_its_turn() {
    let (session, guard) = started(3, &["wait leader", "delay all 20ms"]).await;
    let began = tokio::time::Instant::now();
    let (exit, answers) = run_client(session, &ClientArguments::default(), increments("n", 100, 1_000)).await;
    assert!(began.elapsed() > Duration::from_secs(1), "the last line should wait for longer than its timeout");

    assert_eq!((exit, answers.len()), (Exit::Success, 100));
    assert!(answers.iter().all(|answer| answer["r"] == answer["op"]), "{answers:?}");
    guard.join().await;
}

#[tokio::test(start_paused = true)]
async fn lines_that_wait_behind_a_timeout_fail_unsent() {
    let (session, guard) = started(3, &["wait leader", "submit SET n 0", "delay all 100ms"]).await;
    let input = increments("n", 1, 20) + &increments("n", 3, 60_000) + &increments("other", 1, 60_000);
    let (exit, answers) = run_client(session.clone(), &ClientArguments::default(), input).await;
    assert_eq!(exit, Exit::Failed);

    let kinds: Vec<_> = answers.iter().map(|answer| answer["e"].as_str().unwrap()).collect();
    assert!(matches!(kinds[..], ["info" | "fail", "fail", "fail", "fail", "ok"]), "{answers:?}");

    // At most the first line has changed the key.
    let (_, read) = run_client(session, &ClientArguments::default(), r#"{"op":1,"f":"get","k":"n"}"#.into()).await;
    assert!(read[0]["r"] == "0" || read[0]["r"] == "1", "{read:?}");
    guard.join().await;
}

#[tokio::test(start_paused = true)]
async fn client_prints_replies_that_arrive_together_in_one_write() {
    struct Writes(Vec<usize>);

    impl std::io::Write for Writes {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            self.0.push(String::from_utf8_lossy(bytes).lines().count());
            Ok(bytes.len())
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    let (session, guard) = started(3, &["wait leader"]).await;
    let input: String = (0..500).map(|key| increments(&key.to_string(), 1, 60_000)).collect();
    let mut writes = Writes(Vec::new());
    let exit = client::run(
        ready(Ok(session)),
        tokio::sync::watch::channel(None).1,
        &ClientArguments::default(),
        std::io::Cursor::new(input.into_bytes()),
        &mut writes,
        &mut Vec::new(),
        &ShutdownSignal::never(),
    )
    .await;

    assert_eq!(exit.unwrap(), Exit::Success);
    assert_eq!(writes.0.iter().sum::<usize>(), 500);
    assert!(writes.0.len() < 100, "{:?}", writes.0);
    guard.join().await;
}

#[test]
fn joining_command_words_quotes_only_those_that_need_it() {
    let line = |words: &[&str]| {
        default_commands().join_words(&words.iter().map(|word| (*word).to_owned()).collect::<Vec<_>>())
    };
    assert_eq!(line(&["SET city Oslo"]), "SET city Oslo");
    assert_eq!(line(&["SET", "city", "New York"]), "SET city \"New York\"");
    assert_eq!(line(&["SET", "a", ""]), "SET a \"\"");
    assert_eq!(line(&["CAS", "a", "\"NONE\"", "b"]), r#"CAS a "\"NONE\"" b"#);
    assert_eq!(line(&["CAS", "a", "NONE", "b"]), "CAS a NONE b");
    assert_eq!(line(&["cas", "list", "none", "b"]), r#"cas "list" "none" b"#);
    assert_eq!(line(&["read", "via", "n2", "get", "get"]), r#"read via n2 get "get""#);
    assert_eq!(line(&["SET", "a", "say \"hi\" now"]), "SET a \"say \\\"hi\\\" now\"");
}

#[test]
fn every_short_argument_is_stored_as_it_is() {
    let symbols = ["", "a", "'", "\"", "\\", " ", "#", "é"];
    for first in symbols {
        for second in symbols {
            for third in symbols {
                let value = [first, second, third].concat();
                let line = default_commands().join_words(&["SET".to_owned(), "key".to_owned(), value.clone()]);
                let expected = KvCommand::Set { key: "key".into(), value: value.into() };
                let operation = grammar::parse(&format!("submit {line}")).expect(&line);
                assert_matches!(operation, Operation::Submit { command, .. } if command == expected.encode(), "{line}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn read_prints_raw_bytes_and_submit_prints_json() {
    let (session, guard) = started(1, &["wait leader", "submit SET city \"New\\nYork\""]).await;
    let mut out = Vec::new();
    let mut err = Vec::new();
    let arguments = ReadArguments { query: words("city"), raw: true, ..ReadArguments::default() };
    let exit = submit::read(session, &arguments, false, &mut out, &mut err).await.expect("the command should run");
    assert_eq!((exit, out.as_slice(), err.as_slice()), (Exit::Success, &b"New\nYork"[..], &b""[..]));
    guard.join().await;

    let (session, guard) = started(1, &["wait leader"]).await;
    let mut out = Vec::new();
    let mut err = Vec::new();
    let output = OutputArguments { output: Output::Json };
    let arguments = SubmitArguments { command: words("INCR n 7"), output, ..SubmitArguments::default() };
    let exit = submit::submit(session, &arguments, &mut out, &mut err).await.expect("the command should run");
    assert_eq!(exit, Exit::Success);
    assert_eq!(String::from_utf8_lossy(&out), "{\"version\":2,\"op\":1,\"e\":\"ok\",\"r\":7,\"term\":1,\"i\":3}\n");
    guard.join().await;
}

#[tokio::test(start_paused = true)]
async fn only_local_reads_succeed_without_quorum() {
    for (level, via, answered) in [
        (ReadLevel::Local, Some(NodeId(2)), true),
        (ReadLevel::Local, None, true),
        (ReadLevel::Linearizable, Some(NodeId(2)), false),
        (ReadLevel::Linearizable, None, false),
    ] {
        let lines = ["wait leader", "submit SET city Oslo", "wait converged", "isolate all"];
        let (session, guard) = started(3, &lines).await;
        let mut out = Vec::new();
        let mut err = Vec::new();
        let mut arguments = ReadArguments { query: words("city"), level, via, ..ReadArguments::default() };
        arguments.endpoints.timeout = Some(Duration::from_secs(if answered { 30 } else { 1 }));
        let exit = submit::read(session, &arguments, false, &mut out, &mut err).await.expect("the command should run");
        let expected = if answered { (Exit::Success, &b"Oslo\n"[..]) } else { (Exit::Unreachable, &b""[..]) };
        assert_eq!((exit, out.as_slice()), expected, "{level:?} via {via:?}: {}", String::from_utf8_lossy(&err));
        guard.join().await;
    }
}

#[tokio::test(start_paused = true)]
async fn submit_distinguishes_failure_from_unknown_outcome() {
    // The state machine rejects this command, so it certainly has no effect.
    let (session, guard) = started(1, &["wait leader", "submit SET a text"]).await;
    let mut out = Vec::new();
    let mut err = Vec::new();
    let arguments = SubmitArguments { command: words("INCR a"), ..SubmitArguments::default() };
    let exit = submit::submit(session, &arguments, &mut out, &mut err).await.expect("the command should run");
    assert_eq!((exit, out.as_slice()), (Exit::Failed, &b""[..]));
    assert!(String::from_utf8_lossy(&err).starts_with("failed without any effect"), "{err:?}");
    guard.join().await;

    // An isolated leader accepts this command but cannot commit it, so the outcome is unknown.
    let (session, guard) = started(3, &["wait leader", "isolate all"]).await;
    let mut out = Vec::new();
    let mut err = Vec::new();
    let via = session.view.borrow().leader().map(|leader| leader.id);
    let mut arguments = SubmitArguments { command: words("SET a 1"), via, ..SubmitArguments::default() };
    arguments.endpoints.timeout = Some(Duration::from_millis(50));
    let exit = submit::submit(session, &arguments, &mut out, &mut err).await.expect("the command should run");
    assert_eq!((exit, out.as_slice()), (Exit::Inconclusive, &b""[..]));
    assert!(String::from_utf8_lossy(&err).starts_with("outcome unknown, it may still be applied"), "{err:?}");
    guard.join().await;
}

fn plan(script: &str) -> anyhow::Result<Script> {
    let arguments = CtlArguments { script: Some("-".into()), ..CtlArguments::default() };
    let file = tempfile::NamedTempFile::new()?;
    std::fs::write(&file, script)?;
    Script::read(&CtlArguments { script: arguments.script.as_ref().map(|_| file.path().to_owned()), ..arguments })
}

#[tokio::test(start_paused = true)]
async fn script_runs_in_order_and_stops_at_first_failure() {
    let (session, guard) = started(3, &["wait leader"]).await;
    let mut out = Vec::new();
    let mut err = Vec::new();
    let arguments = CtlArguments { yes: true, ..CtlArguments::default() };
    let script = "# a drill\nsubmit SET a 1\n\ncrash leader\nwait leader\nread a\ncrash n9\nsubmit SET a 2\n";
    let plan = plan(script).expect("the script should parse");
    let exit = ctl::run(session, &arguments, &plan, &mut out, &mut err, &ShutdownSignal::never())
        .await
        .expect("the command should run");
    assert_eq!(exit, Exit::Failed);
    let text = String::from_utf8(out).expect("the output should be UTF-8");
    let marks: String = text.lines().filter_map(|line| line.chars().next()).collect();
    assert_eq!(marks, "====!", "{text}");
    assert!(text.contains("= read a: 1 "), "{text}");
    guard.join().await;
}

#[tokio::test(start_paused = true)]
async fn script_that_crashes_leader_requires_yes() {
    let (session, guard) = started(3, &["wait leader"]).await;
    let view = session.view.clone();
    let mut out = Vec::new();
    let mut err = Vec::new();
    let plan = plan("submit SET a 1\ncrash leader\n").expect("the script should parse");
    let arguments = CtlArguments::default();
    let result = ctl::run(session, &arguments, &plan, &mut out, &mut err, &ShutdownSignal::never()).await;
    let error = result.expect_err("the script should need confirmation");
    assert!(error.is::<NotAllowed>() && Exit::from_error(&error) == Exit::Refused, "{error}");
    // The leader's term is not checked, because a split vote may have increased it.
    let mentions = |what| error.to_string().contains(what);
    assert!(mentions("which leads term ") && mentions("; 1 of 3 nodes would stop counting"), "{error}");
    assert!(out.is_empty(), "nothing was begun");
    assert_eq!(view.borrow().clients.applied, 0);
    guard.join().await;
}

#[tokio::test(start_paused = true)]
async fn forced_member_removal_requires_cluster_name() {
    let (session, guard) = started(3, &["wait leader", "crash n3", "wait leader"]).await;
    let name = session.view.borrow().name.clone();
    let view = session.view.clone();
    let plan = plan("member force remove n2").expect("the script should parse");
    let arguments = CtlArguments { yes: true, ..CtlArguments::default() };
    let result = ctl::run(session, &arguments, &plan, &mut Vec::new(), &mut Vec::new(), &ShutdownSignal::never()).await;
    let error = result.expect_err("the script should need confirmation");
    assert!(Exit::from_error(&error) == Exit::Refused, "{error}");
    assert!(error.to_string().ends_with(&format!("Add --confirm {name} to proceed")), "{error}");
    assert_eq!(view.borrow().members.voters().len(), 3);
    guard.join().await;
}

#[test]
fn invalid_script_is_rejected_with_line_number() {
    let error = plan("status\nfrobnicate n1\n").expect_err("the script should be rejected");
    assert!(error.to_string().starts_with("line 2: `frobnicate`"), "{error}");
    assert_eq!(Exit::from_error(&error), Exit::Usage);
}

#[tokio::test(start_paused = true)]
async fn dry_run_refuses_what_a_real_run_refuses() {
    let (session, guard) = started(3, &["wait leader", "crash n3", "wait leader"]).await;
    let run = async |script: &str, dry_run: bool| {
        let output = OutputArguments { output: Output::Jsonl };
        let arguments = CtlArguments { dry_run, yes: true, output, ..CtlArguments::default() };
        let script = Script::Lines(script.to_owned());
        let mut out = Vec::new();
        let exit = ctl::run(session.clone(), &arguments, &script, &mut out, &mut Vec::new(), &ShutdownSignal::never())
            .await
            .expect("the command should run");
        let last = serde_json::Deserializer::from_slice(&out).into_iter::<Value>().flatten().last();
        (exit, last.expect("there should be a JSON line"))
    };
    for line in [
        "crash n9",
        "crash n3",
        "restart n1",
        "pause n9",
        "isolate n9",
        "cut n1>n9",
        "partition 1/9",
        "transfer n9",
        "slow-disk n9 1ms",
        "submit via n9 SET a 1",
        "wait down n9",
        "member promote n9",
        "member remove n1",
        "member move n1 host:7001",
        "campaign n9",
        "rewind 1s",
    ] {
        let (exit, predicted) = run(line, true).await;
        assert_eq!(exit, Exit::Failed, "{predicted}");
        assert_eq!(predicted["code"], run(line, false).await.1["code"], "{line}");
    }
    for script in ["crash n1\nrestart n1", "member add n4\ntransfer n4", "restart n3\ncrash leader\ncrash leader"] {
        assert_eq!(run(script, true).await.0, Exit::Success, "{script}");
    }
    assert_eq!(run("why n9", true).await.0, Exit::Failed);
    assert_eq!(run("member remove n3\nrestart n3", true).await.0, Exit::Failed);
    assert!(run("crash n1", true).await.1["forecast"].is_object());
    assert_eq!(session.latest().nodes.iter().filter(|node| node.is_running()).count(), 2);
    drop(session);
    guard.join().await;
}
