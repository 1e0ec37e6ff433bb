//! Compares JSON output with `tests/golden/headless/`, using mock sessions for determinism.
//!
//! Run `BLESS=1 cargo test --lib cli::tests::golden` to update the files.

use crate::node::ClientOutcome;
use crate::session::{Channels, Session};
use crate::util::time::{ClusterDuration, ClusterTime, RealTime};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use crate::cli::commands::check::{CheckArguments, CheckOutput, CheckResult, evaluate};
use crate::cli::commands::ctl::{self, CtlArguments, Script};
use crate::cli::commands::load::tally::Tally;
use crate::cli::commands::outcome::OperationOutcome;
use crate::cli::commands::watch::{self, WatchArguments};
use crate::cli::commands::{Headless, ShutdownSignal};
use crate::cli::commands::{Output, OutputArguments};
use crate::cli::lines::LineFormat;
use crate::cli::plain::{PlainMode, run_plain};
use crate::cli::thresholds::Thresholds;
use crate::cli::{Arguments, Command, Exit};
use crate::diagnosis::report::VERSION;
use crate::machine::default_commands;
use crate::machine::kv::KvReply;
use crate::model::{Answer, ClusterEvent, ClusterEventKind, ClusterView, Observation, RefusalCode, Request, RunState};
use crate::raft::{Cause, Event, EventKind, NodeId, Term};
use clap::Parser as _;
use tokio::io::AsyncReadExt as _;
use tokio::sync::{mpsc, watch as latest};

use super::status::troubled;
use super::streams::SharedOutput;
use crate::support::views::{
    ALL, applied_answer, drill, healthy, leader_without_contact, partly_unreachable, value_answer,
};

/// Compares text with a golden file, or updates the file if `BLESS` is set.
fn compare(name: &str, actual: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/headless").join(name);
    if std::env::var_os("BLESS").is_some() {
        std::fs::write(&path, actual).expect("the file should be writable");
    }
    let expected = std::fs::read_to_string(&path).unwrap_or_default();
    assert_eq!(actual, expected, "{name}; if the change is intended, run with BLESS=1");
}

/// The cluster's side of a mock session.
struct MockCluster {
    requests: mpsc::Receiver<Request>,
    sender: mpsc::Sender<Observation>,
    view: latest::Sender<Arc<ClusterView>>,
}

fn mock_cluster(view: ClusterView) -> (Session, MockCluster) {
    let (operations, requests) = mpsc::channel(16);
    let (sender, observations) = mpsc::channel(64);
    let (published, view) = latest::channel(Arc::new(view));
    (
        Session::new(Channels { requests: operations, observations }, view, ALL, default_commands()),
        MockCluster { requests, sender, view: published },
    )
}

impl MockCluster {
    async fn send_event(&self, number: u64, kind: ClusterEventKind) {
        let happened = ClusterEvent { number, at: ClusterTime::from_micros(61_002_000 + number), kind };
        self.sender.send(Observation::Event(Arc::new(happened))).await.expect("the receiver should be open");
    }

    /// Responds to each request with the next of `answers`, and then with `Answer::Done`.
    async fn answers(mut self, answers: Vec<Answer>) {
        let mut answers = answers.into_iter();
        while let Some(Request { id, .. }) = self.requests.recv().await {
            let answer = answers.next().unwrap_or_else(|| Answer::Done("all nodes stopped".into()));
            // The command may already have dropped its session.
            let _ = self.sender.send(Observation::Answered { id, answer }).await;
        }
    }
}

fn leads() -> ClusterEventKind {
    let event = Event { term: Term(8), cause: Cause::Tick, kind: EventKind::BecameLeader };
    ClusterEventKind::Node { node: NodeId(3), event }
}

fn crashed() -> ClusterEventKind {
    ClusterEventKind::RunState { node: NodeId(1), run_state: RunState::Crashed { at: RealTime::from_secs(61) } }
}

fn applied() -> Answer {
    let reply = KvReply::Stored.encode();
    applied_answer(&reply, 31_000)
}

fn value() -> Answer {
    let reply = KvReply::Value(Some("Oslo".into())).encode();
    value_answer(&reply, 1_200)
}

#[test]
fn check_json_reports_lease_reads_on_any_node() {
    let mut view = healthy(3);
    view.nodes[1].environment.lease_reads = true;
    let mut out = Vec::new();
    evaluate(&view, &CheckArguments::default()).write(&printing(CheckOutput::Json), &mut out).unwrap();
    assert_eq!(serde_json::from_slice::<serde_json::Value>(&out).unwrap()["lease_reads"], true);
}

#[test]
fn check_json_matches_golden_files() {
    let plain = CheckArguments { expect: 5, ..CheckArguments::default() };
    let (lag, seen) = (Some(40), Some(ClusterDuration::from_secs(2)));
    let thresholds = Thresholds { lag_critical: lag, seen_critical: seen, ..Thresholds::default() };
    let bounds = CheckArguments { thresholds, ..plain.clone() };
    let thresholds = Thresholds { lag_warning: lag, seen_warning: seen, ..Thresholds::default() };
    let warned = CheckArguments { thresholds, ..plain.clone() };
    let verdicts = [
        ("check_ok", evaluate(&healthy(5), &bounds), Exit::Success),
        ("check_warning", evaluate(&troubled(), &warned), Exit::Failed),
        ("check_critical", evaluate(&leader_without_contact(), &plain), Exit::Critical),
        ("check_unknown", CheckResult::unknown("no node \u{1b}[31manswers", &bounds), Exit::UNKNOWN),
    ];
    for (name, verdict, exit) in verdicts {
        let mut out = Vec::new();
        assert_eq!(verdict.write(&printing(CheckOutput::Json), &mut out).expect("writing should succeed"), exit);
        let document: serde_json::Value = serde_json::from_slice(&out).expect("the JSON should be valid");
        assert_eq!((&document["version"], &document["exit"]), (&VERSION.into(), &(exit as u8).into()), "{document}");
        compare(&format!("{name}.json"), &String::from_utf8(out).expect("the output should be UTF-8"));
        let mut line = Vec::new();
        verdict.write(&printing(CheckOutput::Jsonl), &mut line).expect("writing should succeed");
        let line = String::from_utf8(line).expect("the output should be UTF-8");
        assert_eq!(line.lines().count(), 1);
        assert_eq!(serde_json::from_str::<serde_json::Value>(&line).expect("the JSON should be valid"), document);
    }
}

#[test]
fn load_json_matches_golden_files() {
    let shown = |tally: &Tally, interrupted| {
        let json = tally.json(4, Duration::from_millis(2_500), interrupted);
        assert_eq!(json["version"], VERSION, "{json}");
        serde_json::to_string_pretty(&json).expect("writing should succeed") + "\n"
    };
    let mut tally = Tally::new().expect("the histogram should be created");
    compare("load_nothing.json", &shown(&tally, true));
    let ok = OperationOutcome::from_result(Ok(applied()), default_commands());
    for number in 1..=1_000 {
        tally.add(false, &ok, Duration::from_micros(number * 10));
        tally.add(true, &ok, Duration::from_micros(number));
    }
    tally.add(false, &OperationOutcome::not_sent("nobody leads"), Duration::from_secs(1));
    tally.close(2_004);
    compare("load.json", &shown(&tally, false));
}

#[tokio::test(start_paused = true)]
async fn watch_json_matches_golden_file() {
    let (session, mock_cluster) = mock_cluster(healthy(3));
    let (call, end) = ShutdownSignal::new();
    let mut out = SharedOutput::default();
    let written = out.clone();
    let lines = async |count: usize| {
        let reached = async {
            while written.lines().len() < count {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::time::timeout(Duration::from_secs(30), reached).await.unwrap_or_else(|_| panic!("{}", written.text()));
    };
    let task = async {
        lines(1).await;
        mock_cluster.send_event(1, leads()).await;
        lines(2).await;
        mock_cluster.send_event(2, crashed()).await;
        lines(3).await;
        mock_cluster.send_event(9, ClusterEventKind::Faults { message: "cut n3>n2".into() }).await;
        lines(5).await;
        mock_cluster.view.send_replace(Arc::new(troubled()));
        lines(6).await;
        call.send_replace(true);
    };
    let arguments = WatchArguments { output: OutputArguments { output: Output::Jsonl }, ..WatchArguments::default() };
    let (exit, ()) = tokio::join!(watch::run(session, &arguments, &mut out, &end), task);
    assert_eq!(exit.expect("writing should succeed"), Exit::Success);
    compare("watch.jsonl", &written.text());
}

fn ctl_arguments(line: &[&str]) -> CtlArguments {
    let line = ["raft-tui", "ctl"].iter().chain(line);
    match Arguments::try_parse_from(line).expect("the arguments should parse").command {
        Some(Command::Headless(Headless::Ctl(arguments))) => arguments,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn ctl_json_matches_golden_file() {
    let (session, mock_cluster) = mock_cluster(healthy(3));
    let arguments = ctl_arguments(&["--script", "-", "-o", "json"]);
    let script = "wait leader\n# a comment\nsubmit SET city Oslo\nread city\nstatus\nrestart n1\nheal\n";
    let plan = Script::Lines(script.to_owned());
    let answers = vec![
        Answer::Done("n3 leads term 7".into()),
        applied(),
        value(),
        Answer::Status(Arc::new(partly_unreachable())),
        Answer::Refused { code: RefusalCode::Invalid, message: "n1 runs".into() },
    ];
    let task = tokio::spawn(mock_cluster.answers(answers));
    let mut out = Vec::new();
    let mut err = Vec::new();
    let exit = ctl::run(session, &arguments, &plan, &mut out, &mut err, &ShutdownSignal::never())
        .await
        .expect("the command should run");
    assert_eq!(exit, Exit::Failed, "a script ends at the first that fails");
    assert!(err.is_empty());
    task.await.expect("the task should not panic");
    compare("ctl.jsonl", &String::from_utf8(out).expect("the output should be UTF-8"));
}

#[tokio::test(start_paused = true)]
async fn plain_json_matches_golden_file() {
    let (session, mock_cluster) = mock_cluster(healthy(3));
    let script = "wait leader\nsubmit SET city Oslo\nread city\nstatus\nsubmit SET a b\nsubmit SET c d\nisolate n1\n\
                  wait converged\ncrsh \u{7}\n";
    let answers = vec![
        Answer::Done("n3 leads term 7".into()),
        applied(),
        value(),
        Answer::Status(Arc::new(drill())),
        Answer::Client {
            outcome: ClientOutcome::Unknown { reason: "n3 was lost before it answered".into() },
            node: None,
            elapsed: ClusterDuration::ZERO,
        },
        Answer::Client {
            outcome: ClientOutcome::NotApplied { reason: "n3 does not lead any more".into() },
            node: None,
            elapsed: ClusterDuration::ZERO,
        },
        Answer::Refused { code: RefusalCode::Invalid, message: "arm first".into() },
        Answer::TimedOut { message: "n1 lacks 12 entries".into() },
    ];
    // Queue the events before the first response. The gap in their numbers simulates dropped
    // events.
    mock_cluster.send_event(1, leads()).await;
    mock_cluster.send_event(2, crashed()).await;
    mock_cluster
        .send_event(9, ClusterEventKind::Clock { message: "the clock stands still".into(), is_setting: false })
        .await;
    let task = tokio::spawn(mock_cluster.answers(answers));
    let (output, mut taken) = tokio::io::duplex(1 << 20);
    let never = std::future::pending();
    let exit = run_plain(session, script.as_bytes(), output, LineFormat::Json, PlainMode::Requested, never).await;
    assert_eq!(exit, Exit::Inconclusive);
    task.await.expect("the task should not panic");
    let mut text = String::new();
    taken.read_to_string(&mut text).await.expect("the output should be UTF-8");
    let program = format!("\"program\":\"{}\"", env!("CARGO_PKG_VERSION"));
    assert!(text.contains(&program), "{text}");
    let text = text.replacen(&program, "\"program\":\"(its version)\"", 1);
    // Events and responses may interleave in any order, so move the responses to the end.
    let mut lines: Vec<_> = text.lines().collect();
    lines.sort_by_key(|line| line.starts_with("{\"e\":\"answer\""));
    compare("session.jsonl", &(lines.join("\n") + "\n"));
}

fn printing(output: CheckOutput) -> CheckArguments {
    CheckArguments { output, ..CheckArguments::default() }
}
