//! Tests deterministic replay, branches, breakpoints and held messages in simulated clusters.
#![allow(clippy::print_stdout, reason = "the mutant tests print when each bug was detected")]

use std::collections::BTreeMap;
use std::time::Duration;

use crate::engine::native::{RunScript, RunScriptError, SeedPlan, Spec, start_replayable};
use crate::model::{Answer, ClusterView, Observation, Pace, Request, grammar};
use crate::raft::{NodeId, Term};
use crate::sim::{DrivenWorld, Limits, Profile, RunPlan, World};
use crate::support::session::TestSession;
use crate::support::wait::TIMEOUT;
use crate::util::sweep::sweep;
use crate::util::sync::lock;
use crate::util::time::{ClusterDuration, ClusterTime};

/// Runs are compared for this many microseconds of cluster time.
const COMPARED_US: u64 = 1_500_000;

/// Runs the operations in a simulation, and returns its early events and its replay script.
async fn watch(script: RunScript, lines: &[&str]) -> (Vec<String>, RunScript) {
    let (session, guard, run) = start_replayable(Spec::new(script.nodes), script).expect("the cluster should start");
    let mut view = session.view.clone();
    let mut channels = session.into_channels();
    let mut reported = Vec::new();
    let watched = async {
        for (line, id) in lines.iter().zip(1..) {
            let operation = grammar::parse(line).expect("the operation should parse");
            channels
                .requests
                .send(Request { timeout: Some(TIMEOUT), ..Request::new(id, operation) })
                .await
                .expect("the session should accept requests");
            loop {
                match channels.observations.recv().await.expect("the session should be open") {
                    Observation::Event(event) => reported.push(event),
                    Observation::Branch { name, .. } => panic!("unexpected switch to branch {name}"),
                    Observation::Answered { answer, .. } => break assert!(answer.is_ok(), "{line}: {answer:?}"),
                }
            }
        }
        while view.borrow().now < ClusterTime::from_micros(COMPARED_US + 100_000) {
            tokio::select! {
                seen = channels.observations.recv() => match seen.expect("the session should be open") {
                    Observation::Event(event) => reported.push(event),
                    other => panic!("unexpected observation: {other:?}"),
                },
                changed = view.changed() => changed.expect("the session should be open"),
            }
        }
    };
    tokio::time::timeout(TIMEOUT, watched).await.expect("the run should finish in time");
    while let Ok(Observation::Event(event)) = channels.observations.try_recv() {
        reported.push(event);
    }
    drop(channels);
    assert_eq!(guard.join().await, None);
    let run = lock(&run)[0].1.clone();
    let early = reported.iter().filter(|event| event.at < ClusterTime::from_micros(COMPARED_US));
    (early.map(|event| format!("{event:?}")).collect(), run)
}

#[tokio::test]
#[ignore = "slow"]
async fn replay_string_reproduces_every_event() {
    let done = ["wait leader", "submit SET a 1", "crash leader", "wait leader", "submit SET b 2"];
    let (first, run) = watch(RunScript::new(7, 5, Pace::REAL), &done).await;
    let again: RunScript = run.to_string().parse().expect("the replay string should parse");
    assert_eq!(again, run);
    let (second, _) = watch(again.clone(), &[]).await;
    let same = first.iter().zip(&second).take_while(|(one, other)| one == other).count();
    assert!(first == second, "{same}: {:#?} {:#?}", first.get(same), second.get(same));
    // A truncated script reproduces the start of the original run, but not the rest.
    let (other, _) = watch(again.until(Duration::from_millis(100)), &[]).await;
    let same = first.iter().zip(&other).take_while(|(one, other)| one == other).count();
    assert!(same >= 5 && first != other, "{same} events are the same: {other:#?}");
    let (others, _) = watch(RunScript::new(8, 5, Pace::REAL), &[]).await;
    assert_ne!(other, others, "the seed matters");
}

#[test]
fn invalid_replay_string_is_rejected() {
    for invalid in ["", "a", "AAAA", "BTAuMS4w"] {
        assert_eq!(invalid.parse::<RunScript>(), Err(RunScriptError::Unreadable), "{invalid}");
    }
}

fn simulated(seed: u64) -> TestSession {
    let script = RunScript::new(seed, 5, Pace::REAL);
    let (session, guard, _) = start_replayable(Spec::new(5), script).expect("the cluster should start");
    TestSession::new((session, guard))
}

/// Returns the message in an answer.
fn message(answer: &Answer) -> &str {
    match answer {
        Answer::Done(message) => message.as_str(),
        Answer::Refused { message, .. } => message.as_str(),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn rewind_creates_an_independent_branch() {
    let mut cluster = simulated(3);
    cluster.request_all_ok(&["wait leader", "submit SET a 1"]).await;
    let before = cluster.until("a write is applied", |view| view.clients.applied == 1).await.now;
    cluster.request_all_ok(&["submit SET a 2", "wait converged"]).await;
    let back = cluster.request_ok(&format!("rewind {}us other", before.as_micros())).await;
    assert!(message(&back).contains("on other") && message(&back).contains("main is kept"), "{back:?}");
    let view = cluster.until("the other branch is seen", |view| view.branch == "other").await;
    assert!(view.now < before + ClusterDuration::from_secs(1), "{:?} {before:?}", view.now);
    assert_eq!(cluster.value("read a").await, "1");
    cluster.request_all_ok(&["submit SET a 3", "wait converged"]).await;
    cluster.until("the events are reported", |view| view.now > before + ClusterDuration::from_millis(500)).await;
    let compared = cluster.request_ok("compare main").await;
    let expected = ["events are the same", "on other at", "on main at"];
    assert!(expected.iter().all(|word| message(&compared).contains(word)), "{compared:?}");
    cluster.request_ok("branch main").await;
    assert_eq!(cluster.value("read a").await, "2");
    cluster.request_ok("branch other").await;
    assert_eq!(cluster.value("read a").await, "3");
    for (invalid, expected) in [
        ("rewind 10h", "specify an earlier time"),
        ("rewind 0s main", "branch main already exists"),
        ("branch nowhere", "there is no branch nowhere"),
        ("compare other", "is the current branch"),
    ] {
        let refused = cluster.request(invalid).await;
        assert!(!refused.is_ok() && message(&refused).contains(expected), "{invalid}: {refused:?}");
    }
    cluster.finish().await;
}

#[tokio::test]
async fn switching_branches_fails_pending_operations() {
    let mut cluster = simulated(6);
    cluster.request_ok("wait leader").await;
    for (id, line) in [(1_001, "wait down n5"), (1_002, "rewind 0s")] {
        let request = Request::new(id, grammar::parse(line).expect("the operation should parse"));
        cluster.channels.requests.send(request).await.expect("the session should accept requests");
    }
    let mut answers = BTreeMap::new();
    while answers.len() < 2 {
        let observation = tokio::time::timeout(TIMEOUT, cluster.channels.observations.recv())
            .await
            .expect("an answer should arrive in time");
        if let Observation::Answered { id, answer } = observation.expect("the session should be open") {
            answers.insert(id, answer);
        }
    }
    assert!(
        matches!(&answers[&1_001], Answer::TimedOut { message: reason } if reason.contains("switched branches")),
        "{answers:?}"
    );
    assert!(answers[&1_002].is_ok(), "{answers:?}");
    cluster.finish().await;
}

#[tokio::test]
async fn breakpoint_stops_the_clock_and_step_advances_it() {
    let mut cluster = simulated(4);
    cluster.request_all_ok(&["wait leader", "break n9 becomes leader", "break term>=2", "crash leader"]).await;
    let view = cluster.until("the clock is stopped", |view| view.stopped).await;
    let terms = |view: &ClusterView| view.nodes.iter().filter_map(|node| node.term).max();
    assert_eq!(terms(&view), Some(Term(2)), "{view:#?}");
    assert!(view.leader().is_none_or(|leader| !leader.is_running()), "the election should be undecided");
    let mut votes = 0;
    for _ in 0..40 {
        let before = cluster.view().now;
        let step = cluster.request_ok("step").await;
        assert!(message(&step).starts_with("stopped at"), "{step:?}");
        votes += u64::from(message(&step).contains("RequestVote"));
        assert!(cluster.view().now <= before + ClusterDuration::from_secs(1), "a step is short");
    }
    assert!(votes >= 2, "the steps should show a vote request and its reply");
    assert!(
        cluster.events.iter().any(|line| line.contains("the clock stopped at a breakpoint: term>=2")),
        "{:?}",
        cluster.events
    );
    cluster.request_all_ok(&["resume", "wait leader"]).await;
    cluster.request_ok("break message all type=AppendEntries").await;
    let refused = cluster.request("break term>=2").await;
    assert!(message(&refused).contains("is already true"), "{refused:?}");
    cluster.request_ok("load 10/s").await;
    cluster.until("the earlier breakpoint stops the clock", |view| view.stopped).await;
    cluster.finish().await;
}

#[tokio::test]
async fn held_message_can_be_delivered_dropped_or_duplicated() {
    let mut cluster = simulated(5);
    let leader = cluster
        .until("there is a leader", |view| view.leader().is_some())
        .await
        .leader()
        .expect("there should be a leader")
        .id;
    let refused = cluster.request("release").await;
    assert!(message(&refused).contains("no message is being held"), "{refused:?}");
    for (release, text) in [("release", "arrives now"), ("release drop", "is lost"), ("release twice", "twice")] {
        cluster.request_ok(&format!("hold {leader} type=AppendEntries")).await;
        // The write commits despite the held message, because the other followers form a majority.
        cluster.request_ok("submit SET a 1").await;
        let released = cluster.request_ok(release).await;
        assert!(message(&released).contains(&format!("AppendEntries from {leader}")), "{released:?}");
        assert!(message(&released).contains(text), "{released:?}");
        assert!(cluster.events.iter().any(|line| line.contains("is being held: use release")), "{:?}", cluster.events);
        cluster.request_ok("wait converged").await;
    }
    let follower = (1..=5).map(NodeId).find(|node| *node != leader).expect("there should be a follower");
    cluster
        .request_all_ok(&[&format!("crash-after {follower} 3"), "submit SET b 1", &format!("wait down {follower}")])
        .await;
    let refused = cluster.request(&format!("crash-after {follower} 1")).await;
    assert!(message(&refused).contains("is not running"), "{refused:?}");
    cluster.request_all_ok(&[&format!("restart {follower}"), "wait converged"]).await;
    let ran_out = cluster.request_ok(&format!("campaign {follower}")).await;
    assert!(message(&ran_out).contains("expired"), "{ran_out:?}");
    let refused = cluster.request(&format!("campaign {leader}")).await;
    assert!(message(&refused).contains("is the leader"), "{refused:?}");
    assert!(cluster.events.iter().any(|line| line.contains("BecamePreCandidate")), "{:?}", cluster.events);
    cluster.finish().await;
}

#[test]
fn observing_a_simulation_keeps_its_fingerprint() {
    for seed in 1..=sweep(2, 24) {
        let plan = || RunPlan::draw(seed, Profile::Everything, &Limits { events: Some(3_000), ..Limits::default() });
        let ran = World::new(plan(), None).run();
        assert_eq!(ran.violation, None, "seed {seed}");
        let mut observed = DrivenWorld::from_plan(plan());
        let mut events = 0;
        for part in 1..=50 {
            observed.run_until(ran.virtual_us * part / 50);
            events += observed.take_events().len();
            assert!(observed.violation().is_none(), "seed {seed}");
        }
        assert!(events > 0, "seed {seed}: the observer saw no events");
        assert_eq!(observed.fingerprint(), ran.fingerprint, "seed {seed}");
    }
}

#[tokio::test]
async fn replay_of_simulator_seed_shows_its_writes_and_faults_then_stops() {
    let plan = SeedPlan { profile: Profile::Crash, limits: Limits { nodes: Some(3), ..Limits::default() } };
    let script = RunScript::from_seed(5, plan, Pace { cluster: 10, real: 1 });
    let again: RunScript = script.to_string().parse().expect("the replay string should parse");
    assert_eq!((&again, again.nodes), (&script, 3));
    let (session, guard, _) = start_replayable(Spec::new(3), again).expect("the cluster should start");
    let mut cluster = TestSession::new((session, guard));
    cluster.until("a node is down", |view| view.running_count() < 3).await;
    let is_written = |view: &ClusterView| view.nodes.iter().any(|node| node.applied.is_some_and(|index| index.0 > 5));
    cluster.until("its clients write", is_written).await;
    cluster.until("its end is reached", |view| view.stopped).await;
    cluster.request_ok("why").await;
    assert!(
        cluster.events.iter().any(|line| line.contains("the run of this seed has finished")),
        "{:#?}",
        cluster.events
    );
    assert!(cluster.events.iter().any(|line| line.contains("fault injected by the seed: [")), "{:#?}", cluster.events);
    cluster.finish().await;
}

#[cfg(feature = "mutants")]
#[test]
#[ignore = "slow"]
fn failing_seed_of_each_mutant_replays_in_dashboard() {
    for name in ["vote_for_stale_log", "ack_before_sync", "commit_beyond_verified", "read_without_quorum"] {
        let mut child =
            std::process::Command::new(std::env::current_exe().expect("the test binary should have a path"));
        let test =
            "engine::native::tests::replay::helpers::replay_with_mutant_enabled_stops_at_time_of_safety_violation";
        child.args(["--exact", test, "--ignored", "--nocapture"]).env(crate::support::mutants::VARIANT, name);
        let output = child.output().expect("the command should run");
        let stdout = String::from_utf8_lossy(&output.stdout);
        assert!(stdout.contains("running 1 test"), "there is no such test:\n{stdout}");
        assert!(output.status.success(), "{name}:\n{stdout}\n{}", String::from_utf8_lossy(&output.stderr));
        for line in stdout.lines().filter(|line| line.starts_with("seed ")) {
            println!("{name}: {line}");
        }
    }
}

#[cfg(feature = "mutants")]
mod helpers {
    use super::*;

    /// This test enables a mutant, which is a deliberate bug. Mutants are process-wide, so the test
    /// must run in its own process.
    #[tokio::test]
    #[ignore = "needs a separate process and the name of a mutant"]
    async fn replay_with_mutant_enabled_stops_at_time_of_safety_violation() {
        crate::support::mutants::activate_from_env();
        let failing = (1..).find_map(|seed| {
            let ran = crate::sim::swarm::run(seed, Profile::Everything, &Limits::default());
            ran.violation.map(|(violation, at_us)| (seed, violation.to_string(), at_us))
        });
        let (seed, violation, at_us) = failing.expect("some seed should find the bug");
        let plan = SeedPlan { profile: Profile::Everything, limits: Limits::default() };
        let script = RunScript::from_seed(seed, plan, Pace { cluster: 10, real: 1 });
        let (session, guard, _) = start_replayable(Spec::new(script.nodes), script).expect("the cluster should start");
        let mut cluster = TestSession::new((session, guard));
        cluster.request_ok("break violation").await;
        let view = cluster.until("the clock is stopped", |view| view.stopped).await;
        // The console's own checker may list the same conflict under another rule.
        let reported: Vec<_> = view.safety.violations().map(|rule| rule.verdict.to_string()).collect();
        println!("seed {seed} at {at_us} us: {violation}; on the screen at {:?}: {reported:?}", view.now);
        assert!(
            view.now.abs_diff(ClusterTime::from_micros(at_us)) < ClusterDuration::from_millis(20),
            "{:?} {at_us}",
            view.now
        );
        assert!(reported.iter().any(|reported| reported.contains(&violation)), "{violation}: {:#?}", view.safety);
    }
}
