//! Tests the library's public API from the point of view of an application.

use raft_tui::machine::kv::{KvCommand, KvQuery, KvReply};
use raft_tui::raft::{Configuration, MemberChange, NodeId};
use raft_tui::{Client, Cluster, NodeError, NotificationKind, OperationError, Server, SubmitError};

use crate::support::nodes::write_secret;
use crate::support::ports::free_ports;
use crate::support::second_machine::Ledger;
use crate::support::wait::TIMEOUT;

fn set(key: &str, value: &str) -> Vec<u8> {
    KvCommand::Set { key: key.to_owned().into(), value: value.to_owned().into() }.encode().to_vec()
}

async fn get(client: &Client, key: &str) -> KvReply {
    let query = KvQuery::Get { key: key.to_owned().into() }.encode();
    KvReply::decode(&client.read(query).await.expect("the read should succeed")).expect("the reply should decode")
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_writes_survive_leader_crash() {
    let cluster =
        Cluster::builder().nodes(3).in_memory().client_timeout(TIMEOUT).start().await.expect("startup should succeed");
    let mut tasks = tokio::task::JoinSet::new();
    for number in 0..20 {
        let client = cluster.client();
        tasks.spawn(async move { (number, client.submit(set(&format!("k{number}"), "v")).await) });
    }
    let leader = cluster.wait_for_leader(TIMEOUT).await.expect("there should be a leader");
    cluster.crash(leader).await.expect("the node should crash");
    while let Some(joined) = tasks.join_next().await {
        let (number, submitted) = joined.expect("the task should not panic");
        submitted.expect("the write should succeed");
        let read = get(&cluster.client(), &format!("k{number}")).await;
        assert_eq!(read, KvReply::Value(Some("v".into())), "k{number} should not be lost");
    }
    assert_ne!(cluster.wait_for_leader(TIMEOUT).await.expect("there should be a leader"), leader);
    cluster.restart(leader).await.expect("the node should restart");
    cluster.wait_for_convergence(TIMEOUT).await.expect("the nodes should converge");
    cluster.shut_down().await.expect("the cluster should shut down");
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "real time"]
async fn partition_elects_new_leader_and_cluster_converges_after_heal() {
    let cluster = Cluster::builder().in_memory().client_timeout(TIMEOUT).start().await.expect("startup should succeed");
    let client = cluster.client();
    let mut events = cluster.events();
    let old = cluster.wait_for_leader(TIMEOUT).await.expect("there should be a leader");
    let others: Vec<_> = (1..=3).filter(|node| *node != old).collect();
    cluster.partition(&[&[old], &others]).await.expect("the partition should be injected");
    let elected = async {
        loop {
            let event = events.next().await.expect("the cluster should be running");
            // Skip the notification of the first election, which may arrive late.
            if let NotificationKind::Elected { node, .. } = event.kind
                && node != old
            {
                assert!(event.to_string().contains(&format!("n{node}")), "{event}");
                return node;
            }
        }
    };
    let new = tokio::time::timeout(TIMEOUT, elected).await.expect("the majority should elect a leader");
    assert!(others.contains(&new));
    client.submit(set("a", "1")).await.expect("the write should succeed");
    cluster.heal().await.expect("the partition should heal");
    cluster.wait_for_convergence(TIMEOUT).await.expect("the nodes should converge");
    let refused = cluster.crash(9).await.expect_err("there is no node 9");
    assert!(matches!(refused, OperationError::Refused(_)), "{refused:?}");
    cluster.shut_down().await.expect("the cluster should shut down");
    assert!(matches!(client.submit(set("a", "2")).await, Err(SubmitError::NotApplied(_))));
    assert!(client.read("").await.is_err());
    while events.next().await.is_some() {}
}

#[tokio::test(flavor = "multi_thread")]
async fn server_with_custom_state_machine_serves_clients() {
    let dir = tempfile::tempdir().expect("the temp dir should be created");
    let ports = free_ports(2);
    let builder = Server::builder()
        .id(1)
        .peers([(1, format!("127.0.0.1:{}", ports[0]))])
        .control(format!("127.0.0.1:{}", ports[1]))
        .data_dir(dir.path().join("n1"))
        .machine(Ledger::default);
    let new = builder.clone().start().await.err().expect("a new node should need bootstrap()");
    assert!(matches!(&new, NodeError::Settings(message) if message.contains("bootstrap()")), "{new}");
    let server = builder.bootstrap(true).start().await.expect("startup should succeed");
    let control = server.control_address().to_string();
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let running = tokio::spawn(server.run_until(async {
        let _ = stopped.await;
    }));
    let client =
        Client::builder([control]).client_timeout(TIMEOUT).connect().await.expect("the connection should succeed");
    let applied = client.submit(40_i64.to_le_bytes().to_vec()).await.expect("the write should succeed");
    assert_eq!(applied.reply, 1_u64.to_le_bytes().to_vec());
    assert_eq!(client.read("").await.expect("the read should succeed"), 40_i64.to_le_bytes().to_vec());
    assert_eq!(client.read_stale("").await.expect("the read should succeed"), 40_i64.to_le_bytes().to_vec());
    stop.send(()).expect("the server should be running");
    running.await.expect("the task should not panic").expect("the server should stop cleanly");
}

#[tokio::test]
async fn invalid_settings_are_refused_with_builder_method_hints() {
    let assert_refused = |error: Option<NodeError>, expected: &str| {
        let error = error.expect("the settings should be refused");
        assert!(matches!(error, NodeError::Settings(_)) && error.to_string().contains(expected), "{error}");
        assert!(!error.to_string().contains("--"), "library errors should not mention flags: {error}");
    };
    assert_refused(Cluster::builder().nodes(26).start().await.err(), "1 to 25");
    assert_refused(Server::builder().start().await.err(), "id()");
    assert_refused(Server::builder().id(1).start().await.err(), "peers()");
    let server = || Server::builder().id(1).data_dir("never-made");
    let unlisted = || server().peers([(2, "127.0.0.1:1")]).listen("127.0.0.1:1");
    assert_refused(unlisted().start().await.err(), "bootstrap()");
    assert_refused(unlisted().bootstrap(true).start().await.err(), "peers()");
    assert_refused(server().peers([(1, "127.0.0.1")]).start().await.err(), "HOST:PORT");
    assert_refused(server().peers([(1, "0.0.0.0:1")]).start().await.err(), "tls() and token_file()");
    assert!(Client::connect(["127.0.0.1:1"]).await.is_err());
}

#[tokio::test(flavor = "multi_thread")]
async fn errors_name_methods_and_leave_paths_and_shell_commands_alone() {
    let root = tempfile::tempdir().unwrap();
    let path = |name: &str| root.path().join(name);
    let [peer, control] = [0, 1].map(|_| format!("127.0.0.1:{}", free_ports(1)[0]));
    let server = |dir: &str| Server::builder().id(1).peers([(1, &peer)]).control(&control).data_dir(path(dir));
    let assert_says = |error: &dyn std::error::Error, expected: &str| {
        assert!(error.to_string().contains(expected), "no `{expected}` in: {error}");
    };

    std::fs::write(path("a --file"), "").unwrap();
    let error = server("a --file").bootstrap(true).start().await.err().unwrap();
    assert_says(&error, "a --file is not a directory: choose another data_dir()");
    assert_says(
        &server("empty").start().await.err().unwrap(),
        "call replace(). Only for a new cluster, pass bootstrap()",
    );

    write_secret(&path("tokens"), &format!("operator ann {}\n", "ab".repeat(32)));
    write_secret(&path("other-tokens"), &format!("operator ann {}\n", "cd".repeat(32)));
    let running = server("n1").bootstrap(true).token_file(path("tokens")).start().await.unwrap();
    assert_says(&server("n2").bootstrap(true).start().await.err().unwrap(), "choose a free port with control()");
    assert_says(&Client::connect([&control]).await.unwrap_err(), "pass yours with token_file()");
    let stranger = Client::builder([&control]).token_file(path("other-tokens"));
    assert_says(&stranger.connect().await.unwrap_err(), "pass another one with token_file()");
    running.run_until(async {}).await.unwrap();

    std::fs::write(path("n1/halted"), "the evidence").unwrap();
    assert_says(&server("n1").start().await.err().unwrap(), "`raft-tui unblock halted --data-dir ");
}

/// A custom store must serialize the configuration in each snapshot's metadata.
#[test]
fn configuration_round_trips_through_json() {
    let initial = Configuration::new((1..=5).map(NodeId));
    let grown = initial.changed(&[MemberChange::Add { node: NodeId(6), address: "n6:7001".into() }]).unwrap();
    let joint = grown.changed(&[MemberChange::Promote(NodeId(6))]).unwrap();
    for configuration in [Configuration::new([NodeId(1)]), initial, grown, joint] {
        let json = serde_json::to_string(&configuration).unwrap();
        assert_eq!(serde_json::from_str::<Configuration>(&json).unwrap(), configuration, "{json}");
    }
}
