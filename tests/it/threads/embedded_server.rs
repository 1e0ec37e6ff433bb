//! The usual embedding, through the public API alone.

use std::path::Path;
use std::time::Duration;

use raft_tui::machine::kv::{KvCommand, KvQuery, KvReply};
use raft_tui::storage::fjall::{FjallOptions, FjallStorage};
use raft_tui::storage::memory::MemoryDisk;
use raft_tui::{Client, Cluster, NodeError, Server, ServerBuilder, ServerHandle, ServerStatus};
use tokio::task::JoinHandle;

use crate::support::http;
use crate::support::nodes::free_ports;
use crate::support::shell::Shell;
use crate::support::wait::{TIMEOUT, retry_async};

type Outcome<T = ()> = Result<T, Box<dyn std::error::Error>>;

fn builder(id: u64, directory: &Path) -> ServerBuilder {
    Server::builder().id(id).data_dir(directory).election_timeout(Duration::from_secs(1)).client_timeout(TIMEOUT)
}

async fn start(builder: ServerBuilder) -> Outcome<(ServerHandle, JoinHandle<Result<(), NodeError>>)> {
    let server = Box::pin(builder.start()).await?;
    Ok((server.handle(), tokio::spawn(server.run())))
}

async fn set(client: &Client, value: &'static str) -> Outcome<u64> {
    Ok(client.submit(KvCommand::Set { key: "k".into(), value: value.into() }.encode()).await?.index)
}

async fn assert_value(client: &Client, value: &'static str) -> Outcome {
    let reply = client.read(KvQuery::Get { key: "k".into() }.encode()).await?;
    assert_eq!(KvReply::decode(&reply)?, KvReply::Value(Some(value.into())));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_with_its_own_storage_joins_leads_restarts_and_is_backed_up() -> Outcome {
    let shell = Shell::new();
    shell.ok("raft-tui certs -o . -n 2; raft-tui token operator app --file tokens");
    let addresses: Vec<_> = free_ports(2).iter().map(|port| format!("127.0.0.1:{port}")).collect();
    let secured = |id| {
        let file = |ending| shell.path(&format!("n{id}{ending}"));
        builder(id, &file("")).tls(shell.path("ca.pem"), file(".pem"), file(".key")).token_file(shell.path("tokens"))
    };
    let (first, running) = start(secured(1).peers([(1, &addresses[0])]).bootstrap(true)).await?;
    let leading = first.wait_for(ServerStatus::is_leader).await.expect("it runs");
    set(&first.client().await?, "one").await?;
    assert!(
        shell.ok("raft-tui journal -d n1").contains("app from 127.0.0.1:0:"),
        "the client did not come through a socket"
    );

    let joining = |disk: MemoryDisk| {
        secured(2).listen(&addresses[1]).join([&addresses[0]]).storage(move |identity| disk.open(identity))
    };
    let disk = MemoryDisk::new();
    let (second, second_running) = start(joining(disk.clone())).await?;
    first.admin().await?.add_voter(2, &addresses[1]).await?;
    let index = set(&second.client().await?, "two").await?;
    let status = second.wait_for(|status| status.applied_index >= index).await.expect("it runs");
    assert!(status.voters == [1, 2] && status.messages_received > 0 && disk.durable().1.index.0 >= index, "{status:?}");

    let admin = second.admin().await?;
    admin.transfer_leadership(2).await?;
    assert!(!first.leadership_changed(&leading).await.expect("it runs").is_leader());
    admin.backup(shell.path("backup")).await?;
    admin.remove(1).await?;
    assert!(matches!(running.await?, Err(NodeError::Halted(_))));
    second.stop();
    second_running.await??;
    assert_eq!((second.status(), second.is_leader(), second.wait_for(|_| true).await), (None, false, None));

    let empty = shell.path("empty");
    let wiped =
        joining(disk.clone()).storage(move |identity| FjallStorage::open(&empty, identity, FjallOptions::default()));
    assert!(start(wiped).await.expect_err("its store was wiped").to_string().contains("another store"));
    let restored = builder(7, &shell.path("n7")).peers([(7, "127.0.0.1:0")]);
    restored.restore(shell.path("backup"))?;
    for builder in [joining(disk).listen("127.0.0.1:0"), restored] {
        let (node, running) = start(builder).await?;
        assert_value(&node.client().await?, "two").await?;
        node.stop();
        running.await??;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_server_has_timers_and_a_metrics_port() -> Outcome {
    let shell = Shell::new();
    let builder = builder(1, &shell.path("n1")).peers([(1, "127.0.0.1:0")]).bootstrap(true);
    assert!(matches!(builder.clone().heartbeat(Duration::from_secs(1)).start().await, Err(NodeError::Settings(_))));
    let server = builder.metrics("127.0.0.1:0").start().await?;
    let (address, node) = (server.metrics_address().expect("a port"), server.handle());
    let running = tokio::spawn(server.run());
    node.wait_for(ServerStatus::is_leader).await;
    let (status, metrics) = http::request(&address.to_string(), "GET", "/metrics")?;
    assert!(status == 200 && metrics.contains("raft_tui_is_leader{node=\"n1\",cluster=\"cluster\"} 1"), "{metrics}");
    node.stop();
    Ok(running.await??)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cluster_replaces_its_only_node() -> Outcome {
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
#[ignore = "slow"]
async fn the_servers_client_follows_a_rotated_token_and_others_learn_of_the_refusal() -> Outcome {
    let shell = Shell::new();
    shell
        .ok("raft-tui token operator old --file tokens; cp -p tokens copy; raft-tui token operator new --file rotated");
    let control = format!("127.0.0.1:{}", free_ports(1)[0]);
    let single = builder(1, &shell.path("n1")).peers([(1, "127.0.0.1:0")]).bootstrap(true).control(&control);
    let (node, running) = start(single.token_file(shell.path("tokens"))).await?;
    let own = node.client().await?;
    set(&own, "before").await?;
    let other = Client::builder([control]).token_file(shell.path("copy")).client_timeout(Duration::from_millis(200));
    let other = other.connect().await?;
    shell.ok("mv rotated tokens");
    retry_async(async || match assert_value(&other, "before").await {
        Err(error) if error.to_string().contains("refuses this client") => Ok(()),
        result => Err(format!("{result:?}")),
    })
    .await;
    set(&own, "after").await?;
    assert_value(&own, "after").await?;
    node.stop();
    Ok(running.await??)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_custom_store_that_lacks_committed_entries_does_not_serve() -> Outcome {
    let (shell, disk) = (Shell::new(), MemoryDisk::new());
    let on = |disk: MemoryDisk| {
        builder(1, &shell.path("n1"))
            .peers([(1, "127.0.0.1:0")])
            .bootstrap(true)
            .storage(move |identity| disk.open(identity))
    };
    let (node, running) = start(on(disk.clone())).await?;
    let older = disk.copy();
    older.crash(|_| raft_tui::storage::faults::Survival::Kept);
    set(&node.client().await?, "acknowledged").await?;
    node.stop();
    running.await??;
    assert!(start(on(older)).await.unwrap_err().to_string().contains("once had entry"));
    Ok(())
}
