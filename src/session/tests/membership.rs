//! Tests membership changes on a running cluster.

use std::assert_matches;

use crate::engine::native::{Disks, Spec};
use crate::model::{Answer, RefusalCode};
use crate::raft::NodeId;
use crate::support::headless::started;
use crate::support::session::{TestSession, calm_cluster};

fn voters(cluster: &TestSession) -> Vec<u64> {
    cluster.view().members.voters().iter().map(|voter| voter.0).collect()
}

async fn refusal(cluster: &mut TestSession, line: &str) -> (RefusalCode, String) {
    match cluster.request(line).await {
        Answer::Refused { code, message: reason } => (code, reason.into()),
        other => panic!("`{line}` is not refused: {other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn added_and_replacement_nodes_receive_the_data() {
    let mut cluster = TestSession::start(calm_cluster(3));
    cluster.request_all_ok(&["wait leader", "submit SET a 1"]).await;
    let Answer::Done(message) = cluster.request_ok("member add n4").await else { panic!("expected a success message") };
    assert_eq!(message, "n4 is a voter now; 4 voters tolerate 1 failure, as 3 did");
    cluster.request_ok("wait converged").await;
    assert_eq!(cluster.value("read via n4 a").await, "1");
    cluster.request_all_ok(&["member replace n1 n5", "submit SET a 2", "wait converged"]).await;
    assert_eq!(voters(&cluster), [2, 3, 4, 5]);
    assert!(cluster.view().node(NodeId(1)).is_none(), "the replaced node should leave the view");
    assert_eq!(cluster.value("read via n5 a").await, "2");
    let (code, reason) = refusal(&mut cluster, "member add n1").await;
    assert_eq!(
        (code, reason.as_str()),
        (RefusalCode::Invalid, "ids cannot be reused: a new member needs n6 or higher")
    );
    cluster.finish().await;
}

#[tokio::test(start_paused = true)]
async fn learner_replicates_without_voting() {
    let mut cluster = TestSession::new(started(3, &[]).await);
    cluster.request_all_ok(&["wait leader", "submit SET a 1", "member add n4 learner", "wait converged"]).await;
    assert_eq!(cluster.value("read local via n4 a").await, "1");
    assert_eq!((voters(&cluster), cluster.view().quorum()), (vec![1, 2, 3], 2));
    cluster.request_all_ok(&["member promote n4", "member demote n4", "member remove n4"]).await;
    assert_eq!(voters(&cluster), [1, 2, 3]);
    cluster.finish().await;
}

#[tokio::test(start_paused = true)]
async fn leader_can_remove_itself() {
    let mut cluster = TestSession::new(started(3, &[]).await);
    cluster.request_all_ok(&["wait leader", "submit SET a 1"]).await;
    let leader = cluster.view().leader().expect("there should be a leader").id;
    cluster.request_all_ok(&[&format!("member remove {leader}"), "wait leader", "submit SET a 2"]).await;
    assert!(!voters(&cluster).contains(&leader.0));
    assert_eq!(cluster.value("read a").await, "2");
    cluster.finish().await;
}

#[tokio::test(start_paused = true)]
async fn removal_that_loses_quorum_is_refused() {
    let mut cluster = TestSession::new(started(3, &[]).await);
    cluster.request_all_ok(&["wait leader", "crash n3", "wait leader"]).await;
    let (code, reason) = refusal(&mut cluster, "member remove n2").await;
    assert_eq!(code, RefusalCode::NotReady);
    assert!(
        reason.starts_with("only 1 of the 2 voters would be running, and a majority is 2: restart some first"),
        "{reason}"
    );
    assert!(reason.contains("`member force remove n2`"), "{reason}");
    let (code, _) = refusal(&mut cluster, "member remove n9").await;
    assert_eq!(code, RefusalCode::UnknownNode);
    // Removing the crashed node is allowed, because a majority keeps running.
    cluster.request_all_ok(&["member remove n3", "submit SET a 1"]).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn membership_changes_survive_cluster_restart() {
    let dir = tempfile::tempdir().unwrap();
    let spec = Spec { disks: Disks::Directory(dir.path().join("data")), ..calm_cluster(3) };
    let mut cluster = TestSession::start(spec.clone());
    cluster
        .request_all_ok(&["wait leader", "member add n4", "member remove n1", "submit SET a 1", "wait converged"])
        .await;
    cluster.finish().await;
    let mut cluster = TestSession::start(spec);
    cluster.request_all_ok(&["wait leader", "submit SET a 2", "wait converged"]).await;
    assert_eq!(voters(&cluster), [2, 3, 4]);
    assert_eq!(cluster.value("read via n4 a").await, "2");
    cluster.finish().await;
}

#[tokio::test(start_paused = true)]
async fn failed_change_is_unknown_only_if_a_leader_may_have_stored_it() {
    let mut cluster = TestSession::new(started(3, &[]).await);
    cluster.request_all_ok(&["wait leader", "wait converged"]).await;
    let leader = cluster.view().leader().expect("there should be a leader").id;
    let change = format!("member force demote n{}", leader.0 % 3 + 1);

    // The leader stores the change before it notices that it is alone.
    cluster.request_ok("isolate all").await;
    let answer = cluster.request(&change).await;
    let Answer::TimedOut { message } = answer else { panic!("the outcome should be unknown: {answer:?}") };
    assert!(message.to_string().contains("may still take effect"), "{message}");

    // The old leader's log shows the change, but that does not make it done.
    assert_matches!(cluster.request(&change).await, Answer::TimedOut { .. });

    // Now there is no leader that could store another change.
    let (code, reason) = refusal(&mut cluster, &format!("member force demote {leader}")).await;
    assert!(code == RefusalCode::NotReady && !reason.contains("may still"), "{code:?}: {reason}");
}
