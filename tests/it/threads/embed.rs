//! The library's interface, used as a program of its own would use it.

use raft_tui::machine::kv::{KvCommand, KvQuery, KvReply};
use raft_tui::{Client, Cluster, NodeError, NotificationKind, OperationError, Server, SubmitError};

use crate::support::nodes::free_ports;
use crate::support::second_machine::Ledger;
use crate::support::wait::TIMEOUT;

fn set(key: &str, value: &str) -> Vec<u8> {
    KvCommand::Set { key: key.to_owned().into(), value: value.to_owned().into() }.encode().to_vec()
}

async fn get(client: &Client, key: &str) -> KvReply {
    let query = KvQuery::Get { key: key.to_owned().into() }.encode();
    KvReply::decode(&client.read(query).await.expect("a majority runs")).expect("it is a reply")
}

#[tokio::test(flavor = "multi_thread")]
async fn many_tasks_submit_while_the_leader_crashes() {
    let cluster = Cluster::builder().nodes(3).in_memory().client_timeout(TIMEOUT).start().await.expect("it starts");
    let mut tasks = tokio::task::JoinSet::new();
    for number in 0..20 {
        let client = cluster.client();
        tasks.spawn(async move { (number, client.submit(set(&format!("k{number}"), "v")).await) });
    }
    let leader = cluster.wait_for_leader(TIMEOUT).await.expect("a leader");
    cluster.crash(leader).await.expect("it crashes");
    while let Some(done) = tasks.join_next().await {
        let (number, submitted) = done.expect("no task panics");
        submitted.expect("it is sent again until it is answered");
        let read = get(&cluster.client(), &format!("k{number}")).await;
        assert_eq!(read, KvReply::Value(Some("v".into())), "k{number} was acknowledged");
    }
    assert_ne!(cluster.wait_for_leader(TIMEOUT).await.expect("a leader"), leader);
    cluster.restart(leader).await.expect("it restarts");
    cluster.wait_for_equal_nodes(TIMEOUT).await.expect("it catches up");
    cluster.shut_down().await.expect("all stop");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_partition_is_seen_and_healed() {
    let cluster = Cluster::builder().in_memory().client_timeout(TIMEOUT).start().await.expect("it starts");
    let client = cluster.client();
    let mut events = cluster.events();
    let old = cluster.wait_for_leader(TIMEOUT).await.expect("a leader");
    let others: Vec<_> = (1..=3).filter(|node| *node != old).collect();
    cluster.partition(&[&[old], &others]).await.expect("it is cut off");
    let elected = async {
        loop {
            let event = events.next().await.expect("the cluster runs");
            // News of the first election may still be under way.
            if let NotificationKind::Elected { node, .. } = event.kind
                && node != old
            {
                assert!(event.to_string().contains(&format!("n{node}")), "{event}");
                return node;
            }
        }
    };
    let new = tokio::time::timeout(TIMEOUT, elected).await.expect("the majority elects");
    assert!(others.contains(&new));
    client.submit(set("a", "1")).await.expect("the majority commits");
    cluster.heal().await.expect("it is healed");
    cluster.wait_for_equal_nodes(TIMEOUT).await.expect("it catches up");
    let refused = cluster.crash(9).await.expect_err("there is no node 9");
    assert!(matches!(refused, OperationError::Refused(_)), "{refused:?}");
    cluster.shut_down().await.expect("all stop");
    assert!(matches!(client.submit(set("a", "2")).await, Err(SubmitError::NotApplied(_))));
    assert!(client.read("").await.is_err());
    while events.next().await.is_some() {}
}

#[tokio::test(flavor = "multi_thread")]
async fn a_server_runs_any_machine_and_clients_find_it() {
    let folder = tempfile::tempdir().expect("a folder");
    let ports = free_ports(2);
    let builder = Server::builder()
        .id(1)
        .peers([(1, format!("127.0.0.1:{}", ports[0]))])
        .control(format!("127.0.0.1:{}", ports[1]))
        .data_dir(folder.path().join("n1"))
        .machine(Ledger::default);
    let new = builder.clone().start().await.err().expect("nobody said that it is new");
    assert!(matches!(&new, NodeError::Settings(why) if why.contains("bootstrap()")), "{new}");
    let server = builder.bootstrap(true).start().await.expect("it starts");
    let control = server.control_address().to_string();
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let running = tokio::spawn(server.run_until(async {
        let _ = stopped.await;
    }));
    let client = Client::builder([control]).client_timeout(TIMEOUT).connect().await.expect("it answers");
    let applied = client.submit(40_i64.to_le_bytes().to_vec()).await.expect("it elects itself");
    assert_eq!(applied.reply, 1_u64.to_le_bytes().to_vec());
    assert_eq!(client.read("").await.expect("it reads"), 40_i64.to_le_bytes().to_vec());
    assert_eq!(client.read_stale("").await.expect("it reads"), 40_i64.to_le_bytes().to_vec());
    stop.send(()).expect("it runs");
    running.await.expect("it does not panic").expect("it stops cleanly");
}

#[tokio::test]
async fn settings_that_cannot_work_are_refused_with_what_to_try() {
    let wrong = |error: Option<NodeError>, words: &str| {
        let error = error.expect("it is refused");
        assert!(matches!(error, NodeError::Settings(_)) && error.to_string().contains(words), "{error}");
        assert!(!error.to_string().contains("--"), "a library has no flags: {error}");
    };
    wrong(Cluster::builder().nodes(26).start().await.err(), "1 to 25");
    wrong(Server::builder().start().await.err(), "id()");
    wrong(Server::builder().id(1).start().await.err(), "peers()");
    let server = || Server::builder().id(1).data_dir("never-made");
    wrong(server().peers([(2, "127.0.0.1:1")]).listen("127.0.0.1:1").start().await.err(), "peers()");
    wrong(server().peers([(1, "127.0.0.1")]).start().await.err(), "HOST:PORT");
    wrong(server().peers([(1, "0.0.0.0:1")]).start().await.err(), "tls() and token_file()");
    assert!(Client::connect(["127.0.0.1:1"]).await.is_err());
}
