//! Checks that the replay of a session on our own nodes says what the session said.

use std::sync::Arc;
use std::time::Duration;

use raft_tui::engine::native::{self, Spec};
use raft_tui::engine::{AttachSpec, attach};
use raft_tui::model::{Access, Bound, Bounds, ClusterView, Limits, RunEnd};
use raft_tui::server::control::tokens::Tokens;
use raft_tui::transport::net::Tcp;

use crate::support::command::{ChildGuard, clean_command, finish};
use crate::support::nodes::{FAILOVER, Nodes, PROGRAM};
use crate::support::replayed::Witness;
use crate::support::session::TestSession;
use crate::support::sweep::sweep;
use crate::support::wait::eventually;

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
    let names_kill = |view: &ClusterView| view.history.incidents.iter().any(|it| it.run_end == Some(RunEnd::Kill));
    cluster.until("the journal shows the kill", names_kill).await;
    let has_recovered = |view: &ClusterView| {
        raft_tui::diagnosis::verdict(view).is_healthy()
            && view.history.interruptions.iter().all(|it| it.ended.is_some())
    };
    cluster.until("the outage is over", has_recovered).await;

    witness.finish().await.check_replay(usize::MAX).unwrap_or_else(|error| panic!("{error}"));
}

#[test]
#[ignore = "starts a real cluster"]
fn watch_and_its_export_tell_a_shutdown_from_a_kill() {
    let mut nodes = Nodes::start(3, &[]);
    nodes.console().request_ok("wait healthy 3");
    let [log, recordings] = ["watch.log", "recordings"].map(|name| nodes.path(name));
    let mut watch = nodes.command("watch");
    watch.arg("--record").arg(&recordings).stdout(std::fs::File::create(&log).unwrap());
    let mut watch = ChildGuard(watch.spawn().unwrap());
    let has_printed = |text: &str| {
        let printed = || std::fs::read_to_string(&log).unwrap();
        eventually!(printed().contains(text), "no `{text}` in {}", printed());
    };
    has_printed("3 of 3 nodes up");

    nodes.terminate(1);
    has_printed("Z n1 is unreachable");
    nodes.restart(1);
    has_printed("the journal of n1 shows that it was shut down on request");

    nodes.kill(2);
    has_printed("Z n2 is unreachable");
    nodes.restart(2);
    has_printed("the journal of n2 shows that it was killed or lost power");

    let printed = std::fs::read_to_string(&log).unwrap();
    assert!(printed.lines().skip(1).all(|line| line.starts_with("20")), "each line should have a time: {printed}");

    let exported = || finish(clean_command(PROGRAM).arg("export").arg(&recordings).args(["--md", "-"]));
    let rows = [") n1 was shut down on request, then restarted", ") n2 was killed or lost power, then restarted |"];
    eventually!(exported().contains_all(&rows), "{:?}", exported());
    assert!(watch.0.try_wait().unwrap().is_none());
}
