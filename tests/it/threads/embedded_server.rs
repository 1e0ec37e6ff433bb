//! Tests embedded servers through the public API only.

use std::path::Path;
use std::time::Duration;

use raft_tui::machine::kv::{KvCommand, KvQuery, KvReply};
use raft_tui::storage::fjall::{FjallOptions, FjallStorage};
use raft_tui::storage::memory::MemoryDisk;
use raft_tui::{Client, Cluster, NodeError, Server, ServerBuilder, ServerHandle, ServerStatus};
use tokio::task::JoinHandle;

use crate::support::http;
use crate::support::ports::free_ports;
use crate::support::shell::Shell;
use crate::support::wait::{TIMEOUT, retry_async};

pub(super) type TestResult<T = ()> = Result<T, Box<dyn std::error::Error>>;

pub(super) fn builder(id: u64, directory: &Path) -> ServerBuilder {
    Server::builder().id(id).data_dir(directory).election_timeout(Duration::from_secs(1)).client_timeout(TIMEOUT)
}

pub(super) async fn start(builder: ServerBuilder) -> TestResult<(ServerHandle, JoinHandle<Result<(), NodeError>>)> {
    let server = Box::pin(builder.start()).await?;
    Ok((server.handle(), tokio::spawn(server.run())))
}

pub(super) async fn set(client: &Client, value: &'static str) -> TestResult<u64> {
    Ok(client.submit(KvCommand::Set { key: "k".into(), value: value.into() }.encode()).await?.index)
}

pub(super) async fn assert_value(client: &Client, value: &'static str) -> TestResult {
    let reply = client.read(KvQuery::Get { key: "k".into() }.encode()).await?;
    assert_eq!(KvReply::decode(&reply)?, KvReply::Value(Some(value.into())));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn server_with_custom_storage_can_join_lead_restart_and_back_up() -> TestResult {
    let shell = Shell::new();
    shell.ok("raft-tui certs --out . -n 2; raft-tui token operator app --file tokens");
    let addresses: Vec<_> = free_ports(2).iter().map(|port| format!("127.0.0.1:{port}")).collect();
    let secured = |id| {
        let file = |suffix| shell.path(&format!("n{id}{suffix}"));
        builder(id, &file("")).tls(shell.path("ca.pem"), file(".pem"), file(".key")).token_file(shell.path("tokens"))
    };
    let (first, running) = start(secured(1).peers([(1, &addresses[0])]).bootstrap(true)).await?;
    let leading = first.wait_for(ServerStatus::is_leader).await.expect("the server should be running");
    set(&first.client().await?, "one").await?;

    let joining = |disk: MemoryDisk| {
        secured(2).listen(&addresses[1]).join([&addresses[0]]).storage(move |identity| disk.open(identity))
    };
    let disk = MemoryDisk::new();
    let (second, second_running) = start(joining(disk.clone())).await?;
    first.admin().await?.add_voter(2, &addresses[1]).await?;
    assert!(
        shell.ok("raft-tui journal -d n1").contains("app from 127.0.0.1:0:"),
        "the local client should not use a socket"
    );
    let index = set(&second.client().await?, "two").await?;
    let status = second.wait_for(|status| status.applied_index >= index).await.expect("the server should be running");
    assert!(status.voters == [1, 2] && status.messages_received > 0 && disk.durable().1.index.0 >= index, "{status:?}");

    let admin = second.admin().await?;
    admin.transfer_leadership(2).await?;
    assert!(!first.leadership_changed(&leading).await.expect("the server should be running").is_leader());
    admin.backup(shell.path("backup")).await?;
    admin.remove(1).await?;
    assert!(matches!(running.await?, Err(NodeError::Halted(_))));
    second.stop();
    second_running.await??;
    assert_eq!((second.status(), second.is_leader(), second.wait_for(|_| true).await), (None, false, None));

    let empty = shell.path("empty");
    let wiped =
        joining(disk.clone()).storage(move |identity| FjallStorage::open(&empty, identity, FjallOptions::default()));
    assert!(start(wiped).await.expect_err("a wiped store should be refused").to_string().contains("another store"));
    let restored = builder(7, &shell.path("n7")).peers([(7, "127.0.0.1:0")]);
    restored.restore(shell.path("backup"))?;
    let recovered = builder(2, &shell.path("recovered")).peers([(2, "127.0.0.1:0")]);
    recovered.recover(&joining(disk.clone()))?;
    for builder in [joining(disk).listen("127.0.0.1:0"), restored, recovered] {
        let (node, running) = start(builder).await?;
        assert_value(&node.client().await?, "two").await?;
        node.stop();
        running.await??;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn server_validates_timers_and_serves_metrics() -> TestResult {
    let shell = Shell::new();
    let builder = builder(1, &shell.path("n1")).peers([(1, "127.0.0.1:0")]).bootstrap(true);
    assert!(matches!(builder.clone().heartbeat(Duration::from_secs(1)).start().await, Err(NodeError::Settings(_))));
    let server = builder.metrics("127.0.0.1:0").start().await?;
    let address = server.metrics_address().expect("the metrics port should be open");
    let node = server.handle();
    let running = tokio::spawn(server.run());
    node.wait_for(ServerStatus::is_leader).await;
    let (status, metrics) = http::request(&address.to_string(), "GET", "/metrics")?;
    assert!(status == 200 && metrics.contains("raft_tui_is_leader{node=\"n1\",cluster=\"cluster\"} 1"), "{metrics}");
    node.stop();
    Ok(running.await??)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn cluster_keeps_data_when_its_only_node_is_replaced() -> TestResult {
    let cluster = Cluster::builder().nodes(1).in_memory().client_timeout(TIMEOUT).start().await?;
    set(&cluster.client(), "kept").await?;
    assert_eq!(cluster.add_node().await?, 2);
    cluster.admin().transfer_leadership(2).await?;
    cluster.admin().remove(1).await?;
    assert_eq!(cluster.wait_for_leader(TIMEOUT).await?, 2);
    assert_value(&cluster.client(), "kept").await?;
    Ok(cluster.shut_down().await?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "real time"]
async fn token_rotation_keeps_local_client_and_refuses_old_token() -> TestResult {
    let shell = Shell::new();
    shell
        .ok("raft-tui token operator old --file tokens; cp -p tokens copy; raft-tui token operator new --file rotated");
    let control = format!("127.0.0.1:{}", free_ports(1)[0]);
    let single = builder(1, &shell.path("n1")).peers([(1, "127.0.0.1:0")]).bootstrap(true).control(&control);
    let (node, running) = start(single.token_file(shell.path("tokens"))).await?;
    let local_client = node.client().await?;
    set(&local_client, "before").await?;
    let other = Client::builder([control]).token_file(shell.path("copy")).client_timeout(Duration::from_millis(200));
    let other = other.connect().await?;
    shell.ok("mv rotated tokens");
    retry_async(async || match assert_value(&other, "before").await {
        Err(error) if error.to_string().contains("refuses this client") => Ok(()),
        result => Err(format!("{result:?}")),
    })
    .await;
    set(&local_client, "after").await?;
    assert_value(&local_client, "after").await?;
    node.stop();
    Ok(running.await??)
}
