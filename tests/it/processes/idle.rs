//! Tests that the nodes of an idle cluster rarely wake up. A console polls such a cluster only once
//! a second, but must still notice changes.

use std::sync::Arc;
use std::time::Duration;

use raft_tui::diagnosis;
use raft_tui::engine::{AttachSpec, attach};
use raft_tui::model::Access;
use raft_tui::server::control::tokens::Tokens;
use raft_tui::transport::net::Tcp;

use crate::support::nodes::Nodes;
use crate::support::session::TestSession;
use crate::support::wait::TIMEOUT;

/// Waits for three views in a row that are about a second apart, and that all have fresh reports.
async fn until_idle(cluster: &mut TestSession) {
    let started = std::time::Instant::now();
    let mut in_a_row = 0;
    while in_a_row < 3 {
        assert!(started.elapsed() < TIMEOUT, "never idle: {}", diagnosis::summary(&cluster.view()));
        let last = cluster.view();
        let next = cluster.until("another view", |view| view.version > last.version).await;
        let is_rare = next.version == last.version + 1 && next.real_now > last.real_now + Duration::from_millis(700);
        let is_fresh = next.nodes.iter().zip(&last.nodes).all(|(new, old)| new.reported_at > old.reported_at);
        in_a_row = if is_rare && is_fresh && diagnosis::is_idle(&next) { in_a_row + 1 } else { 0 };
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real time"]
async fn idle_cluster_accepts_writes_and_replaces_hung_leader() {
    let nodes = Nodes::start(3, &["--election-timeout", "1s"]);
    let tokens = Tokens::read(&nodes.path("tokens")).expect("the file should be readable");
    let token = Some(Arc::new(tokens.holders()[0].token.clone()));
    let spec = AttachSpec { token, access: Access::Chaos, ..AttachSpec::new(Arc::new(Tcp), vec![nodes.control(1)]) };
    let mut cluster = TestSession::new(attach(spec).await.expect("the connection should succeed"));
    until_idle(&mut cluster).await;
    cluster.request_all_ok(&["arm drill 10m test", "submit SET a 1", "wait converged"]).await;
    until_idle(&mut cluster).await;
    let old_leader =
        cluster.until("a leader", |view| view.leader().is_some()).await.leader().expect("there should be a leader").id;
    nodes.pause(old_leader.0);
    cluster.until("another leader", |view| view.leader().is_some_and(|leader| leader.id != old_leader)).await;
    assert_eq!(cluster.value("read a").await, "1");
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "needs strace"]
fn idle_nodes_rarely_wake_except_for_heartbeats() {
    use crate::support::{
        require::{Need, require},
        wait::until,
    };
    if !require(&[Need::Strace]) {
        return;
    }
    let nodes = Nodes::start_with(3, &["--election-timeout", "2s"], true);
    // Write once, to check that a cached client reply does not keep the nodes busy. The leader
    // caches the reply for two minutes.
    until("a client has written and left", || {
        let written = nodes.command("submit").arg("SET a 1").output().expect("the command should run");
        written.status.success().then_some(())
    });
    let is_quiet = |id| {
        let calls = std::fs::read_to_string(nodes.path(&format!("n{id}.calls"))).unwrap_or_default();
        let newest: Vec<_> = calls.lines().rev().take(600).collect();
        let writes = newest.iter().filter(|call| call.contains(" writev(")).count();
        // A blocking epoll call that returns 0 was woken by a tokio timer.
        let is_timeout = |call: &&&str| call.contains("epoll_") && call.ends_with("= 0") && !call.contains(", 0)");
        writes >= 100 && newest.iter().filter(is_timeout).count() * 15 < writes
    };
    until("all nodes are quiet", || nodes.ids().into_iter().all(is_quiet).then_some(()));
}
