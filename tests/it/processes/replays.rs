//! Checks that the replay of a session on our own nodes says what the session said.

use std::sync::Arc;
use std::time::Duration;

use raft_tui::engine::native::{self, Spec};
use raft_tui::engine::{AttachSpec, attach};
use raft_tui::model::{Access, Bound, Bounds, ClusterView, Limits};
use raft_tui::server::control::tokens::Tokens;
use raft_tui::transport::net::Tcp;

use crate::support::command::finish;
use crate::support::nodes::{FAILOVER, Nodes};
use crate::support::replayed::Witness;
use crate::support::session::TestSession;
use crate::support::sweep::sweep;

#[tokio::test(start_paused = true)]
async fn replay_of_a_simulated_cluster_equals_its_session() {
    for seed in 0..sweep(1, 8) {
        let spec = Spec { seed, link_delay_us: 500, ..Spec::new(5).real_time() };
        let mut cluster = TestSession::new(native::start_simulated(&spec).unwrap());
        let witness = Witness::of(&cluster.session);
        cluster.request_all_ok(&["wait leader", "submit SET a 1"]).await;

        for (fault, repair) in [
            ("isolate leader", "heal"),
            ("partition 1,2/3,4/5", "heal"),
            ("crash leader", "restart all"),
            ("fill-disk n2", "heal"),
            ("fail-disk n3", "restart all"),
            ("pause n4", "thaw n4"),
        ] {
            cluster.request_all_ok(&["wait leader", fault]).await;
            tokio::time::sleep(Duration::from_millis(1_500)).await;

            // A disk fails only when it is written to. Some faults leave no majority for that.
            cluster.request("submit SET a 2").await;
            cluster.request_ok(repair).await;
            tokio::time::sleep(Duration::from_millis(1_500)).await;
        }

        let recorded = witness.finish().await;
        assert!(recorded.views.last().unwrap().history.incidents.len() >= 6);
        recorded.check_replay(sweep(100, 10_000)).unwrap_or_else(|error| panic!("seed {seed}: {error}"));
    }
}

/// Only an attached session has journals, thresholds, and restarts that it did not cause.
#[tokio::test(flavor = "multi_thread")]
#[ignore = "starts a real cluster"]
async fn replay_of_an_attached_cluster_equals_its_session() {
    let mut nodes = Nodes::start(3, FAILOVER);
    for line in ["wait converged", "submit SET a 1", "transfer n1", "transfer n2", "wait converged"] {
        let output = finish(nodes.command("ctl").args(["--arm", "test"]).args(line.split(' ')));
        // The first transfer is refused if that node leads already.
        assert!(output.code == 0 || line == "transfer n1", "{output:?}");
    }

    let limits = Limits { members: Some(4), lag: Bounds { warning: Some(0), critical: None }, ..Limits::default() };
    let token = Some(Arc::new(Tokens::read(&nodes.path("tokens")).unwrap().holders()[0].token.clone()));
    let spec = AttachSpec::new(Arc::new(Tcp), vec![nodes.control(1)]);
    let spec = AttachSpec { access: Access::Viewer, token, limits, follow_events: true, ..spec };
    let mut cluster = TestSession::new(attach(spec).await.unwrap());
    let witness = Witness::of(&cluster.session);
    let view = cluster.until("the journals are read", |view| view.history.journals.known.len() == 3).await;
    assert!(!view.history.journals.events.is_empty());

    // A console takes what it finds in its first seconds for older than itself, and cannot measure that.
    cluster.until("the console has watched for a while", |view| view.watched().as_micros() > 3_000_000).await;
    let leader = cluster.until("a leader is known", |view| view.leader().is_some()).await.leader().unwrap().id;
    nodes.kill(leader.0);
    cluster
        .until("the death is an incident", |view| view.history.incidents.iter().any(|it| it.members == [leader]))
        .await;
    nodes.restart(leader.0);
    let has_restarted =
        |view: &ClusterView| view.history.incidents.iter().any(|it| it.is_restart && it.bound != Bound::AtLeast);
    cluster.until("the restart ends the incident", has_restarted).await;
    let has_recovered = |view: &ClusterView| {
        raft_tui::diagnosis::verdict(view).is_healthy()
            && view.history.interruptions.iter().all(|it| it.ended.is_some())
    };
    cluster.until("the outage is over", has_recovered).await;

    witness.finish().await.check_replay(usize::MAX).unwrap_or_else(|error| panic!("{error}"));
}
