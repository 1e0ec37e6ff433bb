//! Tests the live safety checker on real nodes, under faults that expose five deliberate bugs.
//!
//! The checker must report a violation when one of the bugs is enabled, and none otherwise.
#![allow(clippy::print_stdout, reason = "the mutant tests print when each bug was detected")]

use crate::engine::native::Spec;
use crate::model::{ClusterView, Request, SafetyVerdict, grammar};
use crate::raft::NodeId;
use crate::support::session::TestSession;
#[cfg(feature = "mutants")]
use crate::util::time::ClusterDuration;

/// A fault scenario to run against the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scenario {
    /// A follower's disk is slow, which exposes acknowledgements of writes that are not yet
    /// durable.
    SlowDisks,
    /// An isolated leader rejoins with entries that conflict with the new leader's log.
    FormerLeader,
    /// An isolated leader receives reads before it learns of the new leader.
    StaleReads,
    /// The nodes restart one at a time, with writes in between.
    Restarts,
}

const ALL: [Scenario; 4] = [Scenario::SlowDisks, Scenario::FormerLeader, Scenario::StaleReads, Scenario::Restarts];

/// Starts three nodes with on-disk storage, running in real time.
fn start(seed: u64) -> TestSession {
    TestSession::start(Spec { seed, client_timeout_ticks: 100, ..Spec::new(3).real_time() })
}

fn leader(cluster: &TestSession) -> NodeId {
    cluster.view().leader().map_or(NodeId(1), |leader| leader.id)
}

/// Sends an operation without waiting for its answer, which may never come.
async fn send(cluster: &TestSession, line: &str) {
    let operation = grammar::parse(line).expect("the operation should parse");
    cluster.channels.requests.send(Request::new(0, operation)).await.expect("the session should accept requests");
}

/// Waits for a leader, but tolerates a timeout because a buggy cluster may never elect one.
async fn wait_for_a_leader(cluster: &mut TestSession) {
    cluster.request("wait leader timeout 5s").await;
}

async fn run_scenario(cluster: &mut TestSession, scenario: Scenario, number: u64) {
    wait_for_a_leader(cluster).await;
    cluster.request(&format!("submit SET a {number}")).await;
    let old_leader = leader(cluster);
    match scenario {
        Scenario::SlowDisks => {
            let follower = if old_leader == NodeId(1) { 2 } else { 1 };
            cluster.request(&format!("slow-disk n{follower} 200ms")).await;
            for value in 0..4 {
                cluster.request(&format!("submit SET b {value}")).await;
            }
            cluster.request("wait converged timeout 5s").await;
            cluster.request(&format!("slow-disk n{follower} 0ms")).await;
        }
        Scenario::FormerLeader => {
            cluster.request(&format!("isolate {old_leader}")).await;
            // Write more entries to the old leader than the new leader will append. Every entry of
            // the new leader then conflicts with one of these.
            for value in 0..9 {
                send(cluster, &format!("submit via {old_leader} SET lost {value}")).await;
            }
            wait_for_a_leader(cluster).await;
            for value in 0..4 {
                cluster.request(&format!("submit SET c {value}")).await;
            }
            cluster.request("heal").await;
            cluster.request("wait converged timeout 5s").await;
        }
        Scenario::StaleReads => {
            // The reads must reach the old leader after the new leader's write, but before the old
            // leader steps down. Slow the clock to widen that window.
            cluster.request("pace 1/10").await;
            cluster.request(&format!("isolate {old_leader}")).await;
            wait_for_a_leader(cluster).await;
            cluster.request(&format!("submit SET a {number}x")).await;
            for _ in 0..4 {
                send(cluster, &format!("read via {old_leader} a")).await;
            }
            cluster.request("pace real").await;
            cluster.request("heal").await;
            cluster.request("wait converged timeout 5s").await;
        }
        Scenario::Restarts => {
            for node in 1..=3 {
                cluster.request(&format!("crash n{node}")).await;
                cluster.request(&format!("restart n{node}")).await;
                wait_for_a_leader(cluster).await;
                cluster.request(&format!("submit SET d {number}{node}")).await;
            }
            cluster.request("wait converged timeout 5s").await;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real time"]
async fn correct_nodes_pass_safety_checks_under_faults() {
    let mut cluster = start(1);
    for scenario in ALL {
        for number in 0..2 {
            run_scenario(&mut cluster, scenario, number).await;
        }
        let verdicts = cluster.view().safety.clone();
        assert_eq!(verdicts.violations().count(), 0, "{scenario:?}: {verdicts:#?}");
    }
    cluster.request_all_ok(&["wait leader", "wait converged", "submit SET e 1"]).await;
    assert_eq!(cluster.value("read e").await, "1");
    let all_hold = |view: &ClusterView| view.safety.rules.iter().all(|line| line.verdict == SafetyVerdict::Ok);
    let safety = cluster.until("all rules hold", all_hold).await.safety.clone();
    assert!(safety.rules.iter().all(|line| line.checks > 0), "{safety:#?}");
    assert_eq!((safety.covered, safety.members), (3, 3));
    cluster.finish().await;
}

/// Each deliberate bug, with the scenario that exposes it.
#[cfg(feature = "mutants")]
const BUGS: [(&str, Scenario); 5] = [
    ("ack_before_sync", Scenario::SlowDisks),
    ("commit_beyond_verified", Scenario::FormerLeader),
    ("keep_conflicting_suffix", Scenario::FormerLeader),
    ("read_without_quorum", Scenario::StaleReads),
    ("nondeterministic_apply", Scenario::Restarts),
];

/// Each bug must be detected within one minute of cluster time.
#[cfg(feature = "mutants")]
const DETECTION_TIMEOUT: ClusterDuration = ClusterDuration::from_secs(60);

/// The environment variable that sets the number of runs per mutant.
#[cfg(feature = "mutants")]
const RUNS_VARIABLE: &str = "RAFT_TUI_BOARD_RUNS";

#[cfg(feature = "mutants")]
#[test]
#[ignore = "slow"]
fn safety_panel_detects_mutants_within_a_minute() {
    let runs = std::env::var(RUNS_VARIABLE).map_or(1, |runs| runs.parse().expect("the number should parse"));
    for (name, _) in BUGS {
        for run in 1..=runs {
            let mut child =
                std::process::Command::new(std::env::current_exe().expect("the test binary should have a path"));
            child.args([
                "--exact",
                "session::tests::safety::helpers::enabled_mutant_violates_a_safety_rule",
                "--ignored",
            ]);
            let output = child
                .arg("--nocapture")
                .env(crate::support::mutants::VARIANT, name)
                .output()
                .expect("the command should run");
            let stdout = String::from_utf8_lossy(&output.stdout);
            assert!(stdout.contains("running 1 test"), "there is no such test:\n{stdout}");
            let stderr = String::from_utf8_lossy(&output.stderr);
            assert!(output.status.success(), "{name}, run {run} of {runs}:\n{stdout}\n{stderr}");
            for line in stdout.lines().filter(|line| line.starts_with(name)) {
                println!("{line}");
            }
        }
    }
}

#[cfg(feature = "mutants")]
mod helpers {
    use super::*;

    /// Enabling a mutant affects the whole process, so this test must run in its own process.
    #[tokio::test(flavor = "multi_thread")]
    #[ignore = "needs a separate process and the name of a mutant"]
    async fn enabled_mutant_violates_a_safety_rule() {
        let name = std::env::var(crate::support::mutants::VARIANT).expect("the environment should name a mutant");
        let (_, scenario) = BUGS.into_iter().find(|(bug, _)| *bug == name).expect("the mutant should have a scenario");
        crate::support::mutants::activate_from_env();
        let mut cluster = start(u64::from(std::process::id()));
        let mut number = 0;
        loop {
            let view = cluster.view();
            if let Some(line) = view.safety.violations().next() {
                println!(
                    "{name} after {:.1} s: {}: {}",
                    view.now.since_start().as_secs_f64(),
                    line.rule.name(),
                    line.verdict
                );
                break;
            }
            assert!(view.now.since_start() < DETECTION_TIMEOUT, "{name} is not seen: {:#?}", view.safety);
            run_scenario(&mut cluster, scenario, number).await;
            number += 1;
        }
    }
}
