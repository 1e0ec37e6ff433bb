//! Tests that the dashboard header, `status` and `check` agree on the correct health verdict during
//! faults. Most scenarios run on both in-process nodes and attached node processes.

use std::path::PathBuf;
use std::sync::Arc;

use raft_tui::cli::Exit;
use raft_tui::cli::commands::check::{CheckArguments, evaluate};
use raft_tui::diagnosis::report::table::table;
use raft_tui::diagnosis::{Presence, Reason, Verdict, count_up, diagnose, presence, spare_voters, verdict};
use raft_tui::engine::native::{Disks, Spec};
use raft_tui::engine::{AttachSpec, attach};
use raft_tui::model::{Access, Answer, ClusterView, NodeView, Operation, RunState, Topic};
use raft_tui::raft::NodeId;
use raft_tui::server::control::tokens::Tokens;
use raft_tui::storage::fjall::node_dir;
use raft_tui::transport::net::{Net, Tcp};

use crate::support::node_dirs::{find, journal, journal_bytes};
use crate::support::nodes::{FAILOVER, Nodes};
use crate::support::screen::Screen;
use crate::support::session::TestSession;
use crate::support::wait::retry_async;

fn in_process(nodes: u64) -> TestSession {
    TestSession::start(Spec { seed: 11, ..Spec::new(nodes).real_time().in_memory() })
}

async fn attached(nodes: &Nodes, net: Arc<dyn Net>) -> TestSession {
    let tokens = Tokens::read(&nodes.path("tokens")).expect("the file should be readable");
    let holder = tokens.for_access(Access::Chaos).expect("there should be a chaos token");
    let addresses = nodes.endpoints().split(',').map(str::to_owned).collect();
    let spec = || AttachSpec {
        access: Access::Chaos,
        token: Some(Arc::new(holder.token.clone())),
        ..AttachSpec::new(Arc::clone(&net), Vec::clone(&addresses))
    };
    // Retry, because the nodes may still be starting on a busy machine.
    let session = retry_async(async || attach(spec()).await).await;
    let mut console = TestSession::new(session);
    console.request_all_ok(&["wait leader", "arm drill 30m see what is said"]).await;
    console
}

/// Asserts that the dashboard header, `status` and `check` give the same verdict, and returns it.
fn agreed_verdict(view: &ClusterView) -> &'static str {
    let name = verdict(view).name();
    let header = Screen::new(120, 40, view.clone()).text();
    let in_header = match name {
        "ok" | "idle" => "writes work".to_owned(),
        _ if raft_tui::diagnosis::is_electing(view) => "writes wait".to_owned(),
        "stalled" => "WRITES STALLED".to_owned(),
        _ => format!("writes {name}"),
    };
    assert!(header.lines().take(2).any(|line| line.contains(&in_header)), "{name}:\n{header}");
    let status = table(view).join(" ");
    assert!(status.contains(&format!("writes {name}")), "{name}: {status}");
    let check = evaluate(view, &CheckArguments { expect: view.nodes.len() as u64, ..CheckArguments::default() });
    let exits: &[Exit] = match name {
        "unknown" => &[Exit::UNKNOWN],
        "stalled" => &[Exit::Critical],
        "slow" => &[Exit::Failed],
        _ => &[Exit::Success, Exit::Failed],
    };
    assert!(exits.contains(&check.exit), "{name}: {}", check.line);
    name
}

fn reason(view: &ClusterView) -> Option<Reason> {
    let diagnosis = diagnose(view, None);
    (!diagnosis.verdict.is_healthy()).then_some(diagnosis.reason)
}

fn is_healthy(view: &ClusterView) -> bool {
    verdict(view).is_healthy() && count_up(view) == Some(view.nodes.len())
}

/// Stalls every disk, so that nothing commits although all nodes can reach the leader.
async fn check_stalled_disks(mut cluster: TestSession) {
    cluster.request_all_ok(&["submit SET a 1", "load 20/s", "slow-disk all 10s"]).await;
    let is_stalled = |view: &ClusterView| matches!(verdict(view), Verdict::Stalled { lasted: Some(lasted), .. } if lasted.as_secs() >= 1);
    let view = cluster.until("writes are stalled", is_stalled).await;
    assert_eq!(agreed_verdict(&view), "stalled");
    let explanation = diagnose(&view, None);
    assert!(matches!(explanation.reason, Reason::NotReplicated { .. } | Reason::Electing { .. }), "{explanation:?}");
    cluster.request_ok("heal").await;
    let view = cluster.until("writes succeed again", |view| matches!(verdict(view), Verdict::Ok { .. })).await;
    agreed_verdict(&view);
    cluster.finish().await;
}

/// Isolates every node, so that no election can succeed.
async fn check_full_partition(mut cluster: TestSession) {
    cluster.request_all_ok(&["submit SET a 1", "partition 1/2/3"]).await;
    let is_apart = |view: &ClusterView| matches!(reason(view), Some(Reason::Partitioned { .. }));
    let view = cluster.until("no two nodes are connected", is_apart).await;
    assert_eq!(agreed_verdict(&view), "stalled");
    assert_eq!(diagnose(&view, None).remedy, Some(Operation::Heal));
    let explanation = cluster.request_ok("why").await;
    assert!(
        matches!(&explanation, Answer::Done(explanation) if explanation.contains("no 2 nodes are connected")),
        "{explanation:?}"
    );
    cluster.request_ok("heal").await;
    cluster.until("a healthy cluster", is_healthy).await;
    cluster.finish().await;
}

/// Isolates the leader. Writes must not be reported as healthy until another node leads.
async fn check_isolated_leader(mut cluster: TestSession) {
    let view = cluster.until("a healthy cluster", is_healthy).await;
    let old = view.leader().expect("there should be a leader").id;
    cluster.request_ok("isolate leader").await;
    let view = cluster.until("the cut is reported", |view| !view.links.is_empty()).await;
    if view.leader().is_none_or(|leader| leader.id == old) {
        assert!(["slow", "stalled"].contains(&agreed_verdict(&view)), "{:?}", verdict(&view));
    }
    let is_replaced = |view: &ClusterView| {
        view.leader().is_some_and(|leader| leader.id != old) && verdict(view).is_healthy() && count_up(view) == Some(2)
    };
    let view = cluster.until("another node leads", is_replaced).await;
    assert!(["idle", "ok"].contains(&agreed_verdict(&view)));
    assert_eq!(spare_voters(&view), 0);
    cluster.finish().await;
}

/// Puts the leader on the minority side of a partition, where it cannot commit writes.
async fn check_leader_in_minority(mut cluster: TestSession) {
    let old = cluster.until("a healthy cluster", is_healthy).await.leader().expect("there should be a leader").id;
    let others: Vec<_> = (1..=5).map(NodeId).filter(|node| *node != old).collect();
    cluster
        .request_all_ok(&[
            "load 20/s",
            &format!("partition {old},{}/{},{},{}", others[0], others[1], others[2], others[3]),
        ])
        .await;
    let majority_has_leader = |view: &ClusterView| {
        let is_old = view.leader().is_none_or(|leader| leader.id == old);
        let is_cut = others[1..].iter().all(|other| view.is_parted_by_rule(old, *other));
        // After the partition, no view may report healthy writes under the old leader.
        // A follower may report the new leader before that leader does.
        let has_successor = !is_old || view.nodes.iter().any(|node| node.leader.is_some_and(|leader| leader != old));
        assert!(!is_cut || has_successor || !["ok", "idle"].contains(&agreed_verdict(view)), "{:?}", verdict(view));
        !is_old && verdict(view).is_healthy() && count_up(view) == Some(3)
    };
    let view = cluster.until("the larger side has a leader", majority_has_leader).await;
    assert!(["ok", "idle"].contains(&agreed_verdict(&view)), "{:?}", verdict(&view));
    assert_eq!(spare_voters(&view), 0);
    let explanation = cluster.request_ok("why leader").await;
    assert!(
        matches!(&explanation, Answer::Done(explanation) if explanation.contains("leads") || explanation.contains("every entry")),
        "{explanation:?}"
    );
    cluster.request_ok("heal").await;
    let view = cluster.until("a healthy cluster", is_healthy).await;
    let Reason::Interrupted { outage, .. } = diagnose(&view, None).about(&view, Topic::Outage).reason else {
        panic!("{:?}", view.history.interruptions)
    };
    assert!(outage.elect.is_some(), "{outage:?}");
    cluster.finish().await;
}

/// Drops either all messages from the leader or all messages to the leader.
async fn check_one_way_isolation(mut cluster: TestSession, from_leader: bool) {
    let direction = if from_leader { "messages from the leader are lost" } else { "messages to the leader are lost" };
    let old = cluster.until("a healthy cluster", is_healthy).await.leader().expect("there should be a leader").id;
    for other in (1..=3).map(NodeId).filter(|node| *node != old) {
        let (from, to) = if from_leader { (old, other) } else { (other, old) };
        cluster.request_ok(&format!("cut {from}>{to}")).await;
    }
    let is_replaced = |view: &ClusterView| {
        view.leader().is_some_and(|leader| leader.id != old) && verdict(view).is_healthy() && count_up(view) == Some(2)
    };
    let view = cluster.until(direction, is_replaced).await;
    agreed_verdict(&view);
    assert_eq!(spare_voters(&view), 0, "{direction}");
    cluster.finish().await;
}

/// Stalls a follower's disk, so that the follower answers heartbeats but acknowledges no entries.
async fn check_stalled_follower(mut cluster: TestSession) {
    let is_ready = |view: &ClusterView| is_healthy(view) && view.nodes.iter().all(NodeView::is_running);
    let view = cluster.until("a healthy cluster", is_ready).await;
    assert_eq!(spare_voters(&view), 1);
    let leader = view.leader().expect("there should be a leader").id;
    let other = view.nodes.iter().map(|node| node.id).find(|node| *node != leader).expect("there should be a follower");
    cluster.request_all_ok(&["load 20/s", &format!("slow-disk {other} 10s")]).await;
    let view =
        cluster.until("no failure is tolerated", |view| verdict(view).is_healthy() && spare_voters(view) == 0).await;
    assert!(["idle", "ok"].contains(&agreed_verdict(&view)));
    assert_eq!(count_up(&view), Some(3));
    cluster.finish().await;
}

/// Cuts the link between the two followers, so that they could not elect a leader on their own.
async fn check_cut_between_followers(mut cluster: TestSession) {
    let view = cluster.until("a healthy cluster", is_healthy).await;
    assert_eq!(spare_voters(&view), 1);
    let leader = view.leader().expect("there should be a leader").id;
    let followers: Vec<_> = (1..=3).map(NodeId).filter(|node| *node != leader).collect();
    cluster.request_ok(&format!("cut {}>{}", followers[0], followers[1])).await;
    let view = cluster.until("the cut is reported", |view| !view.links.is_empty() && spare_voters(view) == 0).await;
    assert!(["ok", "idle"].contains(&agreed_verdict(&view)), "{:?}", verdict(&view));
    assert_eq!(count_up(&view), Some(3));
    assert_eq!(
        diagnose(&view, None).about(&view, Topic::Failures).reason,
        Reason::FaultTolerance { spare: 0, critical: vec![leader] }
    );
    cluster.finish().await;
}

/// Truncates a follower's log on disk, and checks that the follower stays quarantined until the
/// leader has repaired the log. If `processes` is given, it is used to restart the follower.
/// Otherwise, the console restarts it.
async fn check_truncated_log(
    mut cluster: TestSession,
    dir: impl Fn(NodeId) -> PathBuf,
    mut processes: Option<&mut Nodes>,
) {
    for number in 0..12 {
        cluster.request_ok(&format!("submit SET lost-{number} soon")).await;
    }
    let view = cluster.until("a healthy cluster", is_healthy).await;
    let leader = view.leader().expect("there should be a leader").id;
    let node = (1..=3).map(NodeId).find(|node| *node != leader).expect("there should be a follower");
    cluster.request_all_ok(&["wait converged", &format!("isolate {node}")]).await;
    match &mut processes {
        Some(nodes) => nodes.kill(node.0),
        None => cluster.request_all_ok(&[&format!("crash {node}"), &format!("wait down {node}")]).await,
    }
    let dir = dir(node);
    let bytes = journal_bytes(&dir);
    std::fs::write(journal(&dir), &bytes[..find(&bytes, b"lost-6")]).expect("the file should be writable");
    match processes {
        Some(nodes) => nodes.restart(node.0),
        None => cluster.request_all_ok(&[&format!("restart {node}")]).await,
    }
    let is_quarantined = |view: &ClusterView| view.node(node).is_some_and(NodeView::is_quarantined);
    let view = cluster.until("the node is quarantined", is_quarantined).await;
    assert!(["ok", "idle"].contains(&agreed_verdict(&view)), "{:?}", verdict(&view));
    assert_eq!(spare_voters(&view), 0);
    let check = evaluate(&view, &CheckArguments { expect: 3, ..CheckArguments::default() });
    assert!(check.line.contains(&format!("{node} is in quarantine")), "{}", check.line);
    cluster.request_ok("heal").await;
    cluster.until("the log is repaired", is_healthy).await;
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real time"]
async fn stalled_disks_are_reported_as_stalled_writes() {
    check_stalled_disks(in_process(3)).await;
    let nodes = Nodes::start(3, FAILOVER);
    check_stalled_disks(attached(&nodes, Arc::new(Tcp)).await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real time"]
async fn full_partition_is_reported_as_stalled_writes() {
    check_full_partition(in_process(3)).await;
    let nodes = Nodes::start(3, FAILOVER);
    check_full_partition(attached(&nodes, Arc::new(Tcp)).await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real time"]
async fn isolated_leader_is_not_reported_as_writable() {
    check_isolated_leader(in_process(3)).await;
    let nodes = Nodes::start(3, FAILOVER);
    check_isolated_leader(attached(&nodes, Arc::new(Tcp)).await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real time"]
async fn leader_in_minority_is_not_reported_as_writable() {
    check_leader_in_minority(in_process(5)).await;
    let nodes = Nodes::start(5, FAILOVER);
    check_leader_in_minority(attached(&nodes, Arc::new(Tcp)).await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real time"]
async fn one_way_isolated_leader_is_replaced_and_not_counted_as_up() {
    for from_leader in [true, false] {
        check_one_way_isolation(in_process(3), from_leader).await;
        let nodes = Nodes::start(3, FAILOVER);
        check_one_way_isolation(attached(&nodes, Arc::new(Tcp)).await, from_leader).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real time"]
async fn follower_with_stalled_disk_is_up_but_reduces_fault_tolerance() {
    check_stalled_follower(in_process(3)).await;
    let nodes = Nodes::start(3, FAILOVER);
    check_stalled_follower(attached(&nodes, Arc::new(Tcp)).await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real time"]
async fn cut_between_followers_makes_leader_single_point_of_failure() {
    check_cut_between_followers(in_process(3)).await;
    let nodes = Nodes::start(3, FAILOVER);
    check_cut_between_followers(attached(&nodes, Arc::new(Tcp)).await).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real time"]
async fn quarantined_node_is_reported_and_reduces_fault_tolerance() {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let disks = Disks::Directory(dir.path().to_owned());
    let tasks = TestSession::start(Spec { seed: 11, disks, ..Spec::new(3).real_time() });
    check_truncated_log(tasks, |node| node_dir(dir.path(), node), None).await;
    let mut nodes = Nodes::start(3, FAILOVER);
    let console = attached(&nodes, Arc::new(Tcp)).await;
    let root = nodes.path("");
    check_truncated_log(console, |node| root.join(format!("n{}", node.0)), Some(&mut nodes)).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real time"]
async fn hung_node_with_open_connection_is_not_counted_as_up() {
    let nodes = Nodes::start(3, FAILOVER);
    let mut console = attached(&nodes, Arc::new(Tcp)).await;
    let view = console.until("a healthy cluster", is_healthy).await;
    assert_eq!((count_up(&view), spare_voters(&view)), (Some(3), 1));
    let leader = view.leader().expect("there should be a leader").id;
    nodes.pause(leader.0);
    let is_replaced = |view: &ClusterView| {
        view.leader().is_some_and(|now| now.id != leader) && verdict(view).is_healthy() && count_up(view) == Some(2)
    };
    let view = console.until("another node leads, and the paused node is down", is_replaced).await;
    assert_eq!(spare_voters(&view), 0);
    assert_ne!(presence(&view, view.node(leader).expect("the node should exist")), Presence::Up);
    agreed_verdict(&view);
    nodes.unpause(leader.0);
    console.until("a healthy cluster", is_healthy).await;
    console.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real time"]
async fn disconnected_console_reports_unknown_verdict() {
    use crate::support::unplugged::Cable;
    let nodes = Nodes::start(3, FAILOVER);
    let cable = Cable::new();
    let mut console = attached(&nodes, Arc::clone(&cable) as Arc<dyn Net>).await;
    console.until("a healthy cluster", is_healthy).await;
    cable.set_plugged(false);
    let is_good_or_unknown = |view: &ClusterView| {
        let name = agreed_verdict(view);
        assert!(["idle", "ok", "unknown"].contains(&name), "the cluster should never appear unhealthy: {name}");
        name == "unknown"
    };
    console.until("an unknown verdict", is_good_or_unknown).await;
    // The verdict must stay unknown after the connections time out.
    let is_lost = |view: &ClusterView| view.running_count() == 0;
    let view = console.until("the connections are lost", is_lost).await;
    assert_eq!(agreed_verdict(&view), "unknown");
    cable.set_plugged(true);
    console.until("a healthy cluster", is_healthy).await;
    console.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real time"]
async fn reported_write_rate_includes_writes_sent_by_other_consoles() {
    let nodes = Nodes::start(3, FAILOVER);
    let mut writer = attached(&nodes, Arc::new(Tcp)).await;
    let mut watcher = attached(&nodes, Arc::new(Tcp)).await;
    writer.request_ok("load 50/s").await;
    let writes = |view: &ClusterView| matches!(verdict(view), Verdict::Ok { per_second: Some(10.0..), .. });
    let view = watcher.until("the writes of another console", writes).await;
    assert_eq!((agreed_verdict(&view), view.clients.applied), ("ok", 0));
    watcher.finish().await;
    writer.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real time"]
async fn consoles_count_same_nodes_up_when_one_cannot_reach_a_follower() {
    use crate::support::unplugged::Cable;
    let nodes = Nodes::start(3, FAILOVER);
    let mut connected = attached(&nodes, Arc::new(Tcp)).await;
    let view = connected.until("a healthy cluster", is_healthy).await;
    let leader = view.leader().expect("there should be a leader").id;
    let follower =
        view.nodes.iter().map(|node| node.id).find(|node| *node != leader).expect("there should be a follower");
    let cable = Cable::without(nodes.control(follower.0));
    let mut partial = attached(&nodes, cable).await;
    let is_up_but_unreachable = |view: &ClusterView| {
        let state = view.node(follower).map(|node| node.run_state.clone());
        verdict(view).is_healthy() && matches!(state, Some(RunState::Unreachable { .. })) && count_up(view) == Some(3)
    };
    // The follower counts as up because the leader reaches it, although this console cannot.
    let seen = partial.until("the unreachable follower counts as up", is_up_but_unreachable).await;
    let view = connected.until("a healthy cluster", is_healthy).await;
    // Compare node counts instead of verdicts. The views were taken at different times, so one
    // verdict may be `ok` and the other `idle`.
    assert_eq!((count_up(&seen), spare_voters(&seen)), (count_up(&view), spare_voters(&view)));
    partial.finish().await;
    connected.finish().await;
}
