//! Tests in-process clusters through their sessions.

use std::fs;
use std::io::{self, Read};
use std::time::Duration;

use crate::engine::native::{Disks, Spec};
use crate::machine::kv::KvStore;
use crate::machine::{ApplyContext, Bytes, CommandSet, Frozen, StateMachine};
use crate::model::{Answer, ClusterView, Observation, Request, grammar};
use crate::node::ClientOutcome;
use crate::raft::MessageKind;
use crate::support::node_dirs::copy;
use crate::support::session::{TestSession, calm_cluster};

/// Returns a cluster with the usual election timeout, for tests of failover.
fn fast(nodes: u64) -> Spec {
    Spec { seed: 7, ..Spec::new(nodes).real_time().in_memory() }
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_elects_leader_and_applies_writes() {
    let mut cluster = TestSession::start(calm_cluster(5));
    cluster.request_all_ok(&["wait leader", "submit SET a 1", "submit INCR n 5"]).await;
    assert_eq!(cluster.value("read a").await, "1");
    assert_eq!(cluster.value("read n").await, "5");
    cluster.request_ok("wait converged").await;
    let events = cluster.finish().await;
    assert!(!events.iter().any(|text| text.contains("Crashed")), "nodes that are shut down did not crash: {events:#?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn status_and_wait_reflect_the_write_just_before_them() {
    let mut cluster = TestSession::start(calm_cluster(3));
    cluster.request_all_ok(&["wait leader", "submit SET a 0", "wait converged"]).await;
    for _ in 0..10 {
        let applied = |view: &ClusterView| view.nodes.iter().map(|node| node.applied).collect::<Vec<_>>();
        let before = applied(&cluster.session.latest())[0];
        cluster.request_ok("submit INCR a 1").await;
        let status = cluster.session.status(Duration::from_secs(30)).await;
        assert!(status.leader().unwrap().applied > before, "{:?}", applied(&status));

        cluster.request_all_ok(&["submit INCR a 1", "wait converged"]).await;
        let written = before.map(|index| index.next().next());
        assert!(applied(&cluster.session.latest()).iter().all(|index| *index >= written));
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn crashed_leader_is_replaced_and_catches_up() {
    let mut cluster = TestSession::start(fast(5));
    cluster.request_all_ok(&["wait leader", "submit SET a 1", "crash leader", "wait leader", "submit SET a 2"]).await;
    cluster.request_all_ok(&["restart all", "wait converged"]).await;
    assert_eq!(cluster.value("read a").await, "2");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn crash_request_reports_success_even_if_restart_follows_immediately() {
    let mut cluster = TestSession::start(calm_cluster(3));
    cluster.request_all_ok(&["wait leader", "wait converged"]).await;
    for (id, line) in [(100, "crash n2"), (101, "restart n2")] {
        let request = Request::new(id, grammar::parse(line).expect("the operation should parse"));
        cluster.channels.requests.send(request).await.expect("the session should accept requests");
    }
    let answer = loop {
        if let Observation::Answered { id: 100, answer } =
            cluster.channels.observations.recv().await.expect("the session should be open")
        {
            break answer;
        }
    };
    assert!(answer.is_ok(), "{answer:?}");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn data_survives_restart_of_all_nodes() {
    let dir = tempfile::tempdir().unwrap();
    let spec = Spec { disks: Disks::Directory(dir.path().join("data")), ..calm_cluster(3) };
    let mut cluster = TestSession::start(spec.clone());
    cluster.request_all_ok(&["wait leader", "submit SET a 1", "crash all", "restart all", "wait leader"]).await;
    assert_eq!(cluster.value("read a").await, "1");
    cluster.finish().await;
    let mut cluster = TestSession::start(spec);
    cluster.request_ok("wait leader").await;
    assert_eq!(cluster.value("read a").await, "1");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn majority_commits_while_old_leader_is_isolated() {
    let mut cluster = TestSession::start(fast(5));
    cluster.request_all_ok(&["wait leader", "submit SET a 1", "isolate leader"]).await;
    cluster.request_all_ok(&["wait leader", "submit SET a 2", "heal", "wait converged"]).await;
    assert_eq!(cluster.value("read a").await, "2");
    let answer = cluster.request("crash n9").await;
    assert!(matches!(answer, Answer::Refused { .. }), "{answer:?}");
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn isolated_leader_serves_reads_during_its_lease() {
    let mut spec = fast(3);
    spec.timing.lease_reads = true;
    let mut cluster = TestSession::start(spec);
    // The lease lasts only 112 ms of cluster time. Slow the clock, so that the lease is still valid
    // when the isolated leader is read.
    cluster.request_all_ok(&["wait leader", "submit SET a 1", "pace 1/500", "isolate leader"]).await;
    assert_eq!(cluster.value("read lease a").await, "1");
    cluster.request_all_ok(&["pace real", "wait leader", "submit SET a 2"]).await;
    assert_eq!(cluster.value("read lease a").await, "2");
    cluster.finish().await;
}

/// A key-value store that takes 100 ms to apply each command.
#[derive(Default)]
struct Slow(KvStore);

impl StateMachine for Slow {
    fn apply(&mut self, command: &[u8], context: ApplyContext) -> Bytes {
        std::thread::sleep(Duration::from_millis(100));
        self.0.apply(command, context)
    }

    fn query(&self, query: &[u8]) -> Bytes {
        self.0.query(query)
    }

    fn snapshot(&self) -> Frozen {
        self.0.snapshot()
    }

    fn restore(&mut self, body: &mut dyn Read) -> io::Result<()> {
        self.0.restore(body)
    }

    fn digest(&self) -> u128 {
        self.0.digest()
    }

    fn commands(&self) -> &'static dyn CommandSet {
        self.0.commands()
    }
}

fn heartbeats_sent(view: &ClusterView) -> u64 {
    let leader = view.leader().expect("there should be a leader");
    let counts = &leader.native.as_ref().expect("the node should have a report").metrics.messages_by_kind;
    counts.iter().find(|(kind, ..)| *kind == MessageKind::Heartbeat).map_or(0, |(_, _, sent)| *sent)
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real time"]
async fn slow_state_machine_does_not_delay_heartbeats() {
    let mut spec = fast(3).with_machine(Slow::default);
    // The election timeout is long enough for a busy test host, but much shorter than the time
    // needed to apply all commands.
    spec.timing.election_timeout_ticks = 150;
    spec.timing.heartbeat_ticks = 2;
    spec.client_timeout_ticks = 6_000;
    let mut cluster = TestSession::start(spec);
    cluster.request_ok("wait leader").await;
    let leads = |view: &ClusterView| {
        view.leader().map(|leader| (leader.id, leader.status().map(|status| status.hard_state.current_term)))
    };
    let view = cluster.until("a leader is reported", |view| view.leader().is_some()).await;
    let led = leads(&view);
    let sent = heartbeats_sent(&view);
    cluster.request_all_ok(&["load 100/s 500ms", "submit SET a 1", "wait converged"]).await;
    let view = cluster.view();
    assert_eq!(leads(&view), led, "no election");
    // Applying one command takes five heartbeat intervals. If applying blocked Raft, each follower
    // would get only one heartbeat per command instead of five.
    let commands =
        view.leader().and_then(|leader| leader.applied).expect("the leader should report its applied index").0;
    let sent = heartbeats_sent(&view) - sent;
    assert!(sent > 5 * commands, "{sent} heartbeats to two followers during {commands} commands");
    assert_eq!(cluster.value("read a").await, "1");
    cluster.finish().await;
}

/// A node that has lost data must not vote, or it could elect a leader that lacks acknowledged
/// writes.
#[tokio::test(flavor = "multi_thread")]
async fn wiped_or_rolled_back_node_refuses_to_start() {
    let root = tempfile::tempdir().unwrap();
    let data = root.path().join("data");
    let spec = Spec { disks: Disks::Directory(data.clone()), ..calm_cluster(3) };
    let mut cluster = TestSession::start(spec.clone());
    cluster.request_all_ok(&["wait leader", "submit SET a 1", "wait converged"]).await;
    cluster.finish().await;
    let backup = root.path().join("backup");
    copy(&data.join("node-3"), &backup);
    let mut cluster = TestSession::start(spec.clone());
    cluster.request_all_ok(&["wait leader", "crash n2", "wait leader", "submit SET a 2"]).await;
    cluster.finish().await;

    // Imitate a `cluster.toml` from an earlier release, which lacks the `made` list of initialized
    // nodes.
    let toml = data.join("cluster.toml");
    let text = fs::read_to_string(&toml).unwrap();
    assert!(text.contains("made = [1, 2, 3]"), "{text}");
    fs::write(&toml, text.replace("made = [1, 2, 3]", "")).unwrap();

    fs::remove_dir_all(data.join("node-3")).unwrap();
    for restored in [false, true] {
        if restored {
            assert!(!data.join("node-3").exists(), "the missing directory should not be recreated");
            copy(&backup, &data.join("node-3"));
        }
        let mut cluster = TestSession::start(spec.clone());
        cluster.request_all_ok(&["wait leader", "submit SET b 1"]).await;
        assert_eq!(cluster.value("read a").await, "2");
        let message = if restored {
            "is an older copy of the node's data directory"
        } else {
            "is empty, but previously held this node's data"
        };
        match cluster.request("restart n3").await {
            Answer::Refused { message: actual, .. } => assert!(actual.contains(message), "{actual}"),
            other => panic!("{other:?}"),
        }
        cluster.request_ok("quit").await;
    }

    // The wiped node must be detected even if the `peers` file is lost.
    fs::write(&toml, text).unwrap();
    fs::remove_dir_all(data.join("node-3")).unwrap();
    fs::remove_file(data.join("peers")).unwrap();
    let mut cluster = TestSession::start(spec);
    cluster.request_ok("wait leader").await;
    let answer = cluster.request("restart n3").await;
    assert!(
        matches!(&answer, Answer::Refused { message, .. } if message.contains("previously held this node's data")),
        "{answer:?}"
    );
    assert_eq!(cluster.value("read b").await, "1");
    cluster.request_ok("quit").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn wait_for_unreachable_condition_is_refused_before_its_timeout() {
    let mut cluster = TestSession::start(calm_cluster(3));
    // Waiting for a condition that is already true succeeds even while the clock is stopped.
    cluster.request_all_ok(&["wait leader", "wait converged", "stop", "wait applied n1 1", "resume"]).await;
    // Each `wait` gets a timeout longer than the test's own, so the test passes only if the `wait`
    // is refused early.
    let mut refused = async |before: &str, line: &str, expected: &str| {
        cluster.request_ok(before).await;
        let answer = cluster.request(&format!("{line} timeout 10m")).await;
        assert!(matches!(&answer, Answer::Refused { message, .. } if message.contains(expected)), "{line}: {answer:?}");
    };
    refused("status", "wait applied n9 1", "there is no n9").await;
    refused("status", "wait down n9", "there is no n9").await;
    refused("stop", "wait leader", "clock is stopped").await;
    refused("status", "wait applied n1 9", "clock is stopped").await;
    refused("resume", "wait applied n9 1", "there is no n9").await;
    refused("isolate all", "wait converged", "heal first").await;
    refused("heal", "wait down n9", "there is no n9").await;
    refused("loss all 100%", "wait leader", "heal first").await;
    refused("heal", "wait down n9", "there is no n9").await;
    refused("crash n2", "wait down n9", "there is no n9").await;
    refused("crash n3", "wait applied n1 99", "no node has entry 99").await;
    refused("crash all", "wait leader", "restart first").await;
    refused("status", "wait applied n1 5", "restart it first").await;
    cluster.request_all_ok(&["restart all", "wait leader"]).await;
    cluster.finish().await;
}

/// Stale reports must not make the console treat healed links as still cut.
#[tokio::test(flavor = "multi_thread")]
async fn operations_succeed_immediately_after_heal() {
    let mut cluster = TestSession::start(fast(3));
    cluster.request_ok("wait leader").await;
    for (fault, heal, line) in [
        ("isolate all", "heal", "wait leader"),
        ("partition n1/n2/n3", "heal", "submit SET a 1"),
        ("loss all 100%", "loss all 0%", "read a"),
        ("partition n1/n2/n3", "partition n1,n2/n3", "submit SET a 2"),
        ("isolate all", "heal all", "wait leader"),
    ] {
        cluster.request_all_ok(&["heal", "wait converged", fault]).await;
        cluster.until("there is no leader", |view| view.leader().is_none()).await;
        cluster.request_all_ok(&[heal, line]).await;
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn status_includes_acknowledged_writes() {
    let mut cluster = TestSession::start(calm_cluster(3));
    cluster.request_ok("wait leader").await;
    for value in 0..20 {
        let Answer::Client { outcome: ClientOutcome::Applied { position, .. }, .. } =
            cluster.request_ok(&format!("submit SET a {value}")).await
        else {
            panic!("the write should be applied")
        };
        let Answer::Status(view) = cluster.request_ok("status").await else { panic!("expected a status") };
        let newest = view.nodes.iter().filter_map(|node| node.commit).max();
        assert!(newest >= Some(position.index), "{newest:?} is older than {position}");
    }
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stepping_a_stopped_clock_after_leader_crash_elects_new_leader() {
    let mut cluster = TestSession::start(fast(3));
    cluster.request_all_ok(&["wait leader", "wait converged", "crash leader", "stop"]).await;
    for _ in 0..200 {
        let before = cluster.view().now;
        cluster.request_ok("step").await;
        let view = cluster.view();
        assert!(view.stopped && view.now >= before);
        if view.leader().is_some() {
            cluster.finish().await;
            return;
        }
    }
    panic!("no leader was elected");
}
