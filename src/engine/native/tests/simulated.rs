//! Tests sessions with simulated clusters in virtual time.

use std::time::Duration;

use crate::engine::native;
use crate::engine::native::Spec;
use crate::model::{Answer, Operation, RunState, grammar, narrate};
use crate::raft::NodeId;
use crate::server::Timing;
use crate::session::{Guard, Session};
use crate::util::time::RealTime;

fn spec(nodes: u64, seed: u64) -> Spec {
    Spec { seed, timing: Timing::PROCESS, link_delay_us: 200, ..Spec::new(nodes).real_time() }
}

/// Runs the operations in order, and asserts that each succeeds with the expected text.
async fn operate(session: &mut Session, lines: &[(&str, &str)]) {
    for (line, expected) in lines {
        let answer = session
            .request(grammar::parse(line).expect("the operation should parse"), None)
            .await
            .expect("the session should be open");
        let text = narrate::describe_answer(&answer);
        assert!(answer.is_ok() && text.contains(expected), "{line}: {text}");
    }
}

#[tokio::test(start_paused = true)]
async fn simulated_cluster_stays_safe_through_member_changes_crashes_and_pauses() {
    let (mut session, guard) = native::start_simulated(&spec(3, 2)).expect("the cluster should start");
    let lines = [
        ("wait leader", "leads"),
        ("submit SET k v", ""),
        ("read GET k", "v"),
        // Change the membership and the leader.
        ("member add n4", "n4 is a voter now"),
        ("transfer n4", "n4 leads now"),
        ("member remove n1", "n1 is removed"),
        // Crash and pause nodes.
        ("crash n2", "n2 crashed"),
        ("restart n2", "n2 is running"),
        ("pause n3", "n3 is frozen"),
        ("submit SET k w", ""),
        ("unpause n3", "n3 runs again"),
        // Inject link and disk faults.
        ("delay n2 20ms", "is active"),
        ("cut n2>n3", "is active"),
        ("isolate n3", "cut off"),
        ("slow-disk n4 10ms", "takes 10ms longer"),
        ("submit SET k x", ""),
        ("heal", "healed"),
        ("fail-disk n2", "will fail"),
        ("submit SET k y", ""),
        ("wait down n2", "halted"),
        ("restart n2", "n2 is running"),
        // Stop and resume the clock.
        ("stop", "stopped"),
        ("resume", "runs"),
        ("wait converged", "3 nodes"),
        ("read GET k", "y"),
    ];
    operate(&mut session, &lines).await;
    let Ok(Answer::Status(view)) = session.request(Operation::Status, None).await else { panic!("expected a status") };
    let states: Vec<_> = view.nodes.iter().map(|node| (node.id.0, node.run_state.clone())).collect();
    assert_eq!(states, [2, 3, 4].map(|node| (node, RunState::Running)));
    assert_eq!(view.safety.verdict().name(), "ok", "{:?}", view.safety);
    drop(session);
    assert_eq!(guard.join().await, None);
}

#[tokio::test(start_paused = true)]
async fn paused_node_stops_reporting_and_invalid_command_is_refused() {
    let (mut session, guard) = native::start_simulated(&spec(3, 3)).expect("the cluster should start");
    operate(&mut session, &[("wait leader", "leads"), ("pause n1", "frozen"), ("load 10/s 5s", "applied")]).await;
    let view = session.view.borrow().clone();
    let paused = view.node(NodeId(1)).expect("the node should be a member");
    let age_us = paused.connection.as_ref().and_then(|reach| reach.age);
    assert!(paused.run_state == RunState::Paused && age_us > Some(Duration::from_secs(4)), "{age_us:?}");
    let garbage = Operation::Submit { command: bytes::Bytes::from_static(b"\xff\xff"), via: None };
    let answer = session.request(garbage, None).await.expect("the session should be open");
    assert!(
        !answer.is_ok()
            && narrate::describe_answer(&answer).contains("not a valid command for the simulated state machine"),
        "{answer:?}"
    );
    drop(session);
    assert_eq!(guard.join().await, None);
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn clock_skew_changes_heartbeat_rate() {
    let (mut session, guard) = native::start_simulated(&spec(3, 4)).expect("the cluster should start");
    operate(&mut session, &[("wait leader", "leads")]).await;
    let mut sent = Vec::new();
    for rate in ["real", "2", "1/2"] {
        let skew = grammar::parse(&format!("skew-clock leader {rate}")).expect("the operation should parse");
        assert!(session.request(skew, None).await.is_ok_and(|answer| answer.is_ok()), "{rate}");
        let count = async || {
            let Ok(Answer::Status(view)) = session.request(Operation::Status, None).await else {
                panic!("expected a status")
            };
            let leader = view.leader().expect("there should still be a leader");
            leader.native.as_ref().expect("the node should have a report").metrics.messages_out
        };
        let before = count().await;
        tokio::time::sleep(Duration::from_secs(20)).await;
        sent.push(count().await - before);
    }
    let [usual, fast, slow] = sent[..] else { panic!("{sent:?}") };
    assert!(fast.abs_diff(2 * usual) < usual / 5 && slow.abs_diff(usual / 2) < usual / 5, "{sent:?}");
    operate(&mut session, &[("skew-clock all real", "back to normal speed")]).await;
    drop(session);
    assert_eq!(guard.join().await, None);
}

#[tokio::test(start_paused = true)]
async fn byte_flip_requires_stopped_node_which_then_recovers() {
    let (mut session, guard) = native::start_simulated(&spec(3, 5)).expect("the cluster should start");
    operate(&mut session, &[("wait leader", "leads"), ("load 100/s 2s", "applied")]).await;
    let refused = session
        .request(grammar::parse("flip-byte n2 log").expect("the operation should parse"), None)
        .await
        .expect("the session should be open");
    assert!(narrate::describe_answer(&refused).contains("crash it first"), "{refused:?}");
    let lines = [
        ("crash n2", "n2 crashed"),
        ("flip-byte n2 log", "is flipped"),
        ("restart n2", "n2 is running"),
        ("wait converged", "3 nodes"),
    ];
    operate(&mut session, &lines).await;
    let Ok(Answer::Status(view)) = session.request(Operation::Status, None).await else { panic!("expected a status") };
    let node = view.node(NodeId(2)).expect("the node should be a member");
    let notes = &node.native.as_ref().expect("the node should have a report").notes;
    assert!(notes.iter().any(|note| note.contains("damaged")) && !node.is_quarantined(), "{notes:?}");
    drop(session);
    assert_eq!(guard.join().await, None);
}

/// Starts a cluster in which the given disk fault keeps learner n4 from storing the last entry.
async fn with_a_slow_learner(fault: &str) -> (Session, Guard) {
    let (mut session, guard) = native::start_simulated(&spec(3, 1)).expect("the cluster should start");
    let lines = [("wait leader", ""), ("member add n4 learner", ""), ("wait converged", ""), (fault, "")];
    operate(&mut session, &lines).await;
    operate(&mut session, &[("submit SET a 1", "")]).await;
    (session, guard)
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn promotion_waits_for_slow_learner() {
    let (mut session, _guard) = with_a_slow_learner("slow-disk n4 45s").await;
    let began = tokio::time::Instant::now();
    operate(&mut session, &[("member promote n4", "n4 is a voter now")]).await;
    assert!(began.elapsed() > Duration::from_secs(40), "the learner was not slow");
}

#[tokio::test(start_paused = true)]
async fn healing_removes_the_entry_that_only_a_minority_had() {
    let (mut session, guard) = native::start_simulated(&spec(5, 1)).expect("the cluster should start");
    operate(&mut session, &[("wait leader", "leads"), ("submit SET a before", ""), ("wait converged", "")]).await;
    let old = session.view.borrow().leader().expect("there should be a leader").id;
    let others: Vec<_> = (1..=5).map(NodeId).filter(|node| *node != old).map(|node| node.to_string()).collect();
    operate(&mut session, &[(&format!("partition {old},{}/{}", others[0], others[1..].join(",")), "")]).await;
    let lost = grammar::parse(&format!("submit via {old} SET a lost")).expect("the operation should parse");
    assert!(!session.request(lost, None).await.expect("the session should be open").is_ok());
    let node = session.view.borrow().node(old).expect("the node should be a member").clone();
    assert!(node.last.map(|last| last.index) > node.commit, "the old leader should have accepted the command");
    operate(&mut session, &[("wait leader", "leads"), ("heal", "healed"), ("wait converged", "5 nodes")]).await;
    operate(&mut session, &[(&format!("read local via {old} GET a"), "before")]).await;
    drop(session);
    assert_eq!(guard.join().await, None);
}

mod sweeps {
    use super::*;

    #[tokio::test(start_paused = true)]
    #[ignore = "slow"]
    async fn timed_out_promotion_reports_unknown_outcome() {
        let (session, _guard) = with_a_slow_learner("stall-disk n4").await;
        let answer = session
            .request(grammar::parse("member promote n4").unwrap(), None)
            .await
            .expect("the session should be open");
        let text = narrate::describe_answer(&answer);
        assert!(!answer.is_ok() && text.contains("the change may still complete"), "{text}");
    }

    #[tokio::test(start_paused = true)]
    #[ignore = "slow"]
    async fn simulation_runs_faster_than_real_time() {
        let began = std::time::Instant::now();
        let (mut session, guard) = native::start_simulated(&spec(3, 1)).expect("the cluster should start");
        let load = ("load 5/s 1m", "300 applied, 0 not applied, 0 unknown");
        operate(&mut session, &[("wait leader", "leads term"), load]).await;
        let before = session.view.borrow().leader().map(|leader| leader.id);
        operate(&mut session, &[("crash leader", "crashed"), ("wait leader", "leads term")]).await;
        let view = session.view.borrow().clone();
        assert_ne!(view.leader().map(|leader| leader.id), before);
        assert!(view.real_now > RealTime::from_secs(60), "a minute has passed for the session");
        assert!(began.elapsed().as_secs() < 60, "less than a minute of real time should pass");
        drop(session);
        assert_eq!(guard.join().await, None);
    }
}
