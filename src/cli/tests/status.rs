//! Tests `status`, `check` and `watch` on constructed views and on simulated clusters.

use std::path::{Path, PathBuf};
use std::time::Duration;

use super::streams::SharedOutput;
use crate::cli::Exit;
use crate::cli::commands::check::{CheckArguments, CheckResult, evaluate};
use crate::cli::commands::status::StatusArguments;
use crate::cli::commands::watch::{self, WatchArguments};
use crate::cli::commands::{Output, OutputArguments, ShutdownSignal, status};
use crate::diagnosis::report::VERSION;
use crate::diagnosis::report::status::StatusDocument;
use crate::diagnosis::report::table::{COLUMNS, table};
use crate::model::{
    ActiveFault, Alarm, ClusterView, ConnectionInfo, Dropped, Hosting, InjectedKind, NodeView, Operation, PeerTraffic,
    RunState, SessionMode, Target, Traffic,
};
use crate::raft::{Index, NodeId, Term};
use crate::support::headless::started;
use crate::support::mutants;
use crate::support::views::{change, healthy, leader, leader_without_contact};
use crate::util::text::width;
use crate::util::time::{ClusterDuration, ClusterTime, RealTime};

/// Returns a five-node view in which n1 is a stale leader, n2 is unreachable, n4 lags, and n5 has
/// never responded.
pub(super) fn troubled() -> ClusterView {
    let mut view = ClusterView { name: "prod".into(), ..healthy(5) };
    view.session.hosting = Hosting::Attached;
    view.session.mode = SessionMode::Observe;
    for node in &mut view.nodes {
        node.connection = Some(ConnectionInfo {
            pod: None,
            is_waiting: false,
            process_id: None,
            indirect: crate::model::IndirectEvidence::default(),
            peer_address: String::new(),
            address: format!("10.0.0.{}:7101", node.id.0),
            age: Some(Duration::from_millis(120)),
            round_trip: Some(Duration::from_micros(850)),
            failure: None,
            version: "0.1.0".into(),
            chaos: Some(node.id.0 != 4),
        });
    }
    let reach = view.nodes[0].connection.take();
    view.nodes[0] = NodeView { connection: reach, ..leader(1, 5) };
    change(&mut view.nodes[0], |own| own.status.hard_state.current_term = Term(6));
    view.nodes[1].run_state =
        RunState::Unreachable { since: RealTime::from_secs(180), reason: "connection refused".into() };
    change(&mut view.nodes[3], |own| (own.status.last.index, own.status.applied) = (Index(90), Index(90)));
    let unreachable = RunState::Unreachable { since: RealTime::ZERO, reason: "no route to host".into() };
    view.nodes[4] = NodeView {
        connection: Some(ConnectionInfo { address: "10.0.0.5:7101".into(), ..ConnectionInfo::default() }),
        ..NodeView::new(NodeId(5), unreachable, None)
    };
    let peer = |id, bytes, dropped| PeerTraffic { id: NodeId(id), bytes: Some(bytes), received: 0, dropped };
    let cut = Dropped { by_rule: 40, by_age: 2, ..Dropped::default() };
    let stranger = Dropped::default();
    let traffic = Traffic {
        peers: vec![peer(2, (0, 0), stranger), peer(4, (1_200, 96_000), cut)],
        rejected: 7,
        malformed: 3,
        ..Traffic::default()
    };
    change(&mut view.nodes[2], |own| {
        own.traffic = Some(traffic);
        for follower in own.status.peers.iter_mut().filter(|follower| follower.id == NodeId(4)) {
            follower.match_index = Index(90);
            follower.silent_ticks = 250;
        }
    });
    view.faults = vec![ActiveFault {
        number: 1,
        text: "cut n3>n4".into(),
        kind: InjectedKind::Other,
        nodes: vec![NodeId(3), NodeId(4)],
        disk_delay: None,
        disk_full: false,
        since: ClusterTime::from_micros(1),
        remaining: Some(Duration::from_millis(9_500)),
        injected_by: Some("ann".into()),
        is_ours: false,
    }];
    view.alarms = vec![Alarm::new(view.nodes[2].id, "n4 came back with another store\u{1b}[31m".into())];
    view
}

fn golden(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/status").join(name)
}

/// Compares text with a golden file, or updates the file if `BLESS` is set.
fn compare(name: &str, found: &str) {
    let path = golden(name);
    if std::env::var_os("BLESS").is_some() {
        std::fs::write(&path, found).expect("the file should be writable");
    }
    let expected = std::fs::read_to_string(&path).expect("the file should exist");
    assert_eq!(found, expected, "{name}; if the change is intended, run with BLESS=1");
}

#[test]
fn status_json_matches_golden_files() {
    for (name, view) in [("healthy.json", healthy(3)), ("troubled.json", troubled())] {
        let text = serde_json::to_string_pretty(&StatusDocument::of(&view)).expect("writing should succeed") + "\n";
        compare(name, &text);
    }
}

#[test]
fn status_table_fits_80_columns_and_matches_golden_files() {
    mutants::activate_from_env();
    for (name, view) in [("healthy.txt", healthy(5)), ("troubled.txt", troubled())] {
        let lines = table(&view);
        for line in &lines {
            assert!(width(line) <= COLUMNS, "{line}");
            assert!(!line.contains('\u{1b}'), "{line}");
        }
        compare(name, &(lines.join("\n") + "\n"));
    }
}

/// Extracts the text about fault injection from the status table.
fn fault_summary(view: &ClusterView) -> Option<String> {
    let text = table(view).join(" ").split_whitespace().collect::<Vec<_>>().join(" ");
    let (_, from) = text.split_once("fault injection is allowed: ")?;
    Some(from.split_once(" active").expect("the summary should end with `active`").0.to_owned())
}

#[test]
fn status_shows_which_nodes_have_fault_injection_enabled() {
    let with = |on: [Option<bool>; 3], allowed: bool| {
        let mut view = healthy(3);
        view.session.hosting = Hosting::Attached;
        view.session.chaos_allowed = allowed;
        view.session.chaos = on.contains(&Some(true));
        for (node, chaos) in view.nodes.iter_mut().zip(on) {
            node.connection =
                Some(ConnectionInfo { age: Some(Duration::from_micros(1)), chaos, ..ConnectionInfo::default() });
        }
        view
    };
    let [yes, no, unknown] = [Some(true), Some(false), None];
    let reports = |on, allowed| fault_summary(&with(on, allowed));
    assert_eq!(reports([no, no, no], false), None);
    assert_eq!(fault_summary(&healthy(3)), None, "simulated clusters always allow faults");
    assert_eq!(reports([yes, yes, yes], true), Some("enabled on n1 n2 n3; no faults".into()));
    assert_eq!(
        reports([no, yes, unknown], true),
        Some("enabled on n2, disabled on n1, unknown on n3; no faults".into())
    );
    assert_eq!(reports([no, no, no], true), Some("disabled on n1 n2 n3; no faults".into()));
    let document =
        serde_json::to_value(StatusDocument::of(&with([no, yes, unknown], true))).expect("writing should succeed");
    assert_eq!((&document["cluster"]["chaos"], &document["cluster"]["chaos_allowed"]), (&true.into(), &true.into()));
    let of_nodes: Vec<_> = (0..3).map(|node| document["nodes"][node]["chaos"].as_bool()).collect();
    assert_eq!(of_nodes, [no, yes, unknown]);
}

fn run_check(view: &ClusterView, change: impl FnOnce(&mut CheckArguments)) -> CheckResult {
    let mut arguments = CheckArguments { expect: 5, ..CheckArguments::default() };
    change(&mut arguments);
    evaluate(view, &arguments)
}

#[test]
fn check_reports_ok_for_healthy_cluster() {
    let verdict = run_check(&healthy(5), |arguments| arguments.thresholds.lag_critical = Some(100));
    assert_eq!(verdict.exit, Exit::Success);
    assert_eq!(
        verdict.line,
        "OK - no problem found: n3 leads, 5 of 5 up, 2 may fail | lag=0;;100 nodes=5;;;0;5 seen=0.030s;; term=7 sync=0.0046s;0.5"
    );
}

#[test]
fn check_warns_about_missing_or_lagging_nodes() {
    let reports = |view: &ClusterView, change: fn(&mut CheckArguments), expected: &str| {
        let verdict = run_check(view, change);
        assert_eq!(verdict.exit, Exit::Failed, "{}", verdict.line);
        assert!(
            verdict.line.starts_with("WARNING - ") && verdict.line.contains(expected),
            "{expected}: {}",
            verdict.line
        );
    };
    reports(&healthy(5), |arguments| arguments.expect = 7, "5 members, 7 expected");
    let mut view = healthy(5);
    view.nodes[0].run_state = RunState::Crashed { at: RealTime::from_micros(1) };
    reports(&view, |_| {}, "n1 is down, n3 leads, 4 of 5 up");
    let mut view = healthy(5);
    change(&mut view.nodes[0], |own| own.status.quarantined = true);
    reports(&view, |_| {}, "n1 is in quarantine");
    let mut view = healthy(5);
    view.alarms = vec![Alarm::new(view.nodes[0].id, "wrong | store".into())];
    reports(&view, |_| {}, "alarm on n1: wrong / store");
    let mut view = healthy(5);
    view.nodes[0] = leader(1, 5);
    change(&mut view.nodes[0], |own| own.status.hard_state.current_term = Term(6));
    reports(&view, |_| {}, "n1 still acts as the leader of term 6");
    reports(&troubled(), |arguments| arguments.thresholds.lag_warning = Some(40), "n4 lags 41 entries");
    reports(
        &troubled(),
        |arguments| arguments.thresholds.seen_warning = Some(ClusterDuration::from_secs(2)),
        "n4 was last seen 2.5s ago",
    );
    let bounds = |arguments: &mut CheckArguments| {
        arguments.thresholds.lag_warning = Some(41);
        arguments.thresholds.seen_warning = Some(ClusterDuration::from_millis(2_500));
    };
    let verdict = run_check(&troubled(), bounds);
    assert!(
        !verdict.line.contains("n4 lags") && !verdict.line.contains("n4 was"),
        "a value at the threshold should pass: {}",
        verdict.line
    );
}

#[test]
fn check_is_critical_when_lag_exceeds_warning_and_critical_thresholds() {
    let verdict = run_check(&troubled(), |arguments| {
        (arguments.thresholds.lag_warning, arguments.thresholds.lag_critical) = (Some(9), Some(40));
    });
    assert_eq!(verdict.exit, Exit::Critical);
    assert!(verdict.line.contains("lag=41;9;40"), "{}", verdict.line);
}

#[test]
fn check_is_critical_when_stalled_and_unknown_when_unreachable() {
    let mut view = healthy(5);
    for node in view.nodes.iter_mut().skip(2) {
        node.run_state = RunState::Crashed { at: RealTime::from_micros(1) };
    }
    let verdict = run_check(&view, |_| {});
    assert_eq!(verdict.exit, Exit::Critical);
    assert!(
        verdict.line.starts_with(
            "CRITICAL - writes stalled: 2 of 5 nodes running, 3 needed: n3 n4 n5 are down; try `restart n3`"
        ),
        "{}",
        verdict.line
    );
    let verdict = run_check(&leader_without_contact(), |_| {});
    assert_eq!(verdict.exit, Exit::Critical);
    assert!(
        verdict.line.contains(
            "writes stalled for 5.0s: leader n3 reaches only 1 node and needs 3: n1 n2 n4 n5 have been silent for 5.0s"
        ),
        "{}",
        verdict.line
    );
    let mut view = healthy(3);
    for node in &mut view.nodes {
        node.run_state = RunState::Unreachable { since: RealTime::ZERO, reason: "refused".into() };
    }
    let verdict = run_check(&view, |_| {});
    assert_eq!(verdict.exit, Exit::UNKNOWN);
    assert!(verdict.line.starts_with("UNKNOWN - "), "{}", verdict.line);
}

#[tokio::test(start_paused = true)]
async fn status_reports_every_node() {
    let (session, guard) = started(3, &["wait leader", "submit SET a 1", "crash n2"]).await;
    let output = OutputArguments { output: Output::Jsonl };
    let arguments = StatusArguments { output, ..StatusArguments::default() };
    let mut out = Vec::new();
    let exit = status::run(session, None, &arguments, &mut out).await.expect("the command should run");
    assert_eq!(exit, Exit::Success);
    let status: serde_json::Value = serde_json::from_slice(&out).expect("the JSON should be valid");
    assert_eq!(status["version"], VERSION, "{status}");
    assert_eq!(status["nodes"].as_array().expect("`nodes` should be an array").len(), 3, "{status}");
    assert_eq!(status["nodes"][1]["run_state"], "crashed", "{status}");
    let sent = |node: &serde_json::Value| node["messages"]["by_type"]["RequestVote"]["sent"].as_u64().unwrap_or(0);
    let nodes = status["nodes"].as_array().expect("`nodes` should be an array");
    assert!(nodes.iter().any(|node| sent(node) > 0 && node["elections"].as_u64() > Some(0)), "{status}");
    guard.join().await;
}

#[tokio::test(start_paused = true)]
async fn watch_prints_leader_change_and_stops_on_shutdown() {
    let (session, guard) = started(3, &["wait leader"]).await;
    let operator = session.clone();
    let mut view = session.view.clone();
    let (call, end) = ShutdownSignal::new();
    let old = view.borrow().leader().map(|leader| leader.id).expect("there should be a leader");
    let mut out = SharedOutput::default();
    let written = out.clone();
    let arguments = WatchArguments { output: OutputArguments { output: Output::Jsonl }, ..WatchArguments::default() };
    let driven = async {
        let reports = |what: &str| written.text().contains(what);
        let timeout = Duration::from_secs(30);
        let waited = async {
            while !reports("\"e\":\"status\"") {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
            let crash = Operation::Crash(Target::Leader);
            operator.request(crash, None).await.expect("the receiver should be open");
            let next = |view: &ClusterView| {
                let leader = view.leader().filter(|leader| leader.id != old)?;
                Some(format!("{} leads term {}: a majority voted for it", leader.id, leader.term?))
            };
            // Read the new term from the view. After a split vote, it is more than one above the
            // old term.
            let won = next(&view.wait_for(|view| next(view).is_some()).await.expect("the session should stay open"))
                .expect("there should be a leader");
            while !reports(&won) {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(timeout, waited).await.unwrap_or_else(|_| panic!("{}", written.text()));
        // Wait for `watch` to print a second status line.
        while written.lines().iter().filter(|line| line.starts_with("{\"e\":\"status\"")).count() < 2 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        call.send_replace(true);
    };
    let (exit, ()) = tokio::join!(watch::run(session, &arguments, &mut out, &end), driven);
    assert_eq!(exit.expect("writing should succeed"), Exit::Success);
    for line in written.lines() {
        let value: serde_json::Value = serde_json::from_str(&line).unwrap_or_else(|error| panic!("{line}: {error}"));
        assert!(
            ["status", "event", "missed"].contains(&value["e"].as_str().expect("the line should have an `e` field")),
            "{line}"
        );
    }
    drop(operator);
    guard.join().await;
}

#[tokio::test(start_paused = true)]
async fn watch_stops_after_given_duration() {
    let (session, guard) = started(1, &["wait leader", "wait converged"]).await;
    let arguments = WatchArguments { span: Some(Duration::from_millis(50)), ..WatchArguments::default() };
    let mut out = Vec::new();
    let exit =
        watch::run(session, &arguments, &mut out, &ShutdownSignal::never()).await.expect("the command should run");
    assert_eq!(exit, Exit::Success);
    let text = String::from_utf8(out).expect("the output should be UTF-8");
    // Do not check the verdict that follows "writes". It depends on whether the first entry has
    // been synced yet.
    assert!(text.starts_with("= n1 leads term 1, 1 of 1 nodes up, writes "), "{text}");
    guard.join().await;
}

#[test]
fn check_warns_about_leaderless_node_and_unknown_lag() {
    let mut view = healthy(5);
    view.nodes[0].leader = None;
    let verdict = run_check(&view, |_| {});
    assert!(verdict.exit == Exit::Failed && verdict.line.contains("n1 follows no leader"), "{}", verdict.line);
    let mut view = healthy(5);
    change(&mut view.nodes[2], |own| own.status.peers[0].silent_ticks = 500);
    let verdict = run_check(&view, |_| {});
    assert!(verdict.exit == Exit::Failed && verdict.line.contains("n1 has been silent for 5"), "{}", verdict.line);
    let mut view = healthy(5);
    view.nodes[0].applied = None;
    let verdict = run_check(&view, |arguments| arguments.thresholds.lag_critical = Some(1_000));
    assert!(verdict.exit == Exit::Failed && verdict.line.contains("the lag of n1 is unknown"), "{}", verdict.line);
    assert!(verdict.line.contains("lag=U;;1000"), "{}", verdict.line);
    let codes =
        run_check(&view, |arguments| (arguments.sysexits, arguments.thresholds.lag_critical) = (true, Some(1_000)));
    assert_eq!(codes.exit, Exit::Degraded, "the codes of the other subcommands");
}
