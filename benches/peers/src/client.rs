//! Connects to each system through its usual client library.
//!
//! A write returns once it is acknowledged, and a read sees all previously acknowledged writes.

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context as _, ensure};
use async_nats::jetstream;
use bytes::Bytes;
use raft_tui::machine::kv::{KvCommand, KvQuery, KvReply};
use tokio::time::timeout;

use crate::probe::{self, ProbeClient};
use crate::systems::{Kind, Layout};

/// The number of keys that the clients cycle through.
pub(crate) const KEYS: u64 = 1_000;
/// The name of the NATS stream and of its subject.
const STREAM: &str = "peers";
/// The timeout for asking a node for the current leader.
const LEADER_QUERY_TIMEOUT: Duration = Duration::from_secs(2);

/// A connection to a system under test. Clones share the connection. The raft-tui client connects
/// to every node, but writes only to the leader.
#[derive(Clone)]
pub(crate) enum Connection {
    RaftTui(raft_tui::Client),
    Etcd(etcd_client::KvClient),
    Nats(jetstream::Context),
    Probe(ProbeClient),
}

impl Connection {
    /// Connects to one node. The raft-tui client discovers the other nodes.
    pub(crate) async fn open(kind: Kind, layout: &Layout, id: usize) -> anyhow::Result<Self> {
        let address = layout.client_address(id);
        Ok(match kind {
            Kind::RaftTui => Self::RaftTui(raft_tui::Client::connect(layout.client_addresses()).await?),
            Kind::Etcd => Self::Etcd(etcd_client::Client::connect([address], None).await?.kv_client()),
            Kind::Nats => Self::Nats(jetstream::new(nats(&address).await?)),
            Kind::Probe => Self::Probe(ProbeClient::connect(&address).await?),
        })
    }

    /// Writes, and waits for the acknowledgement.
    pub(crate) async fn write(&mut self, key: u64, value: Bytes) -> anyhow::Result<()> {
        match self {
            Self::RaftTui(client) => {
                let command = KvCommand::Set { key: name(key).into(), value };
                let applied = client.submit(command.encode()).await?;
                ensure!(KvReply::decode(&applied.reply)? == KvReply::Stored, "the value was not stored");
            }
            Self::Etcd(client) => {
                client.put(name(key), value.as_ref(), None).await?;
            }
            Self::Nats(context) => {
                context.publish(STREAM, value).await?.await?;
            }
            Self::Probe(client) => client.write(KvCommand::Set { key: name(key).into(), value }.encode()).await?,
        }
        Ok(())
    }

    /// Performs a linearizable read of an existing key.
    pub(crate) async fn read(&mut self, key: u64) -> anyhow::Result<()> {
        let is_there = match self {
            Self::RaftTui(client) => {
                let reply = client.read(KvQuery::Get { key: name(key).into() }.encode()).await?;
                matches!(KvReply::decode(&reply)?, KvReply::Value(Some(_)))
            }
            Self::Etcd(client) => !client.get(name(key), None).await?.kvs().is_empty(),
            Self::Nats(_) => anyhow::bail!("NATS has no linearizable reads"),
            Self::Probe(_) => anyhow::bail!("the probe has no reads"),
        };
        ensure!(is_there, "the key {} is missing", name(key));
        Ok(())
    }

    /// Performs a lease-based read of an existing key.
    pub(crate) async fn read_by_lease(&self, key: u64) -> anyhow::Result<()> {
        let Self::RaftTui(client) = self else { anyhow::bail!("only raft-tui is read by lease") };
        let reply = client.read_by_lease(KvQuery::Get { key: name(key).into() }.encode()).await?;
        ensure!(matches!(KvReply::decode(&reply)?, KvReply::Value(Some(_))), "the key {} is missing", name(key));
        Ok(())
    }
}

/// Performs a linearizable read of the first key on node `id`, using a new client.
pub(crate) async fn read_at(kind: Kind, program: &Path, layout: &Layout, id: usize) -> anyhow::Result<()> {
    if kind == Kind::RaftTui {
        // Use the command line, because the client library reads only from the leader.
        return run_raft_tui(program, &layout.client_address(id), &format!("read {} --via n{id}", name(0))).await;
    }
    Connection::open(kind, layout, id).await?.read(0).await
}

/// Runs raft-tui with the space-separated arguments in `line`.
pub(crate) async fn run_raft_tui(program: &Path, endpoints: &str, line: &str) -> anyhow::Result<()> {
    let mut command = tokio::process::Command::new(program);
    command.args(line.split(' ')).args(["--endpoints", endpoints]);
    let output = command.stdin(Stdio::null()).kill_on_drop(true).output().await?;
    let said = [output.stdout, output.stderr].concat();
    ensure!(output.status.success(), "`raft-tui {line}` failed: {}", String::from_utf8_lossy(&said).trim());
    Ok(())
}

fn name(key: u64) -> String {
    format!("key-{key:08}")
}

/// Connects to one NATS server, ignoring the other servers that it advertises.
async fn nats(address: &str) -> anyhow::Result<async_nats::Client> {
    Ok(async_nats::ConnectOptions::new().ignore_discovered_servers().connect(address).await?)
}

/// Creates the NATS stream. The other systems need no setup.
pub(crate) async fn prepare(kind: Kind, layout: &Layout) -> anyhow::Result<()> {
    if kind != Kind::Nats {
        return Ok(());
    }
    let config = jetstream::stream::Config {
        name: STREAM.to_owned(),
        subjects: vec![STREAM.into()],
        num_replicas: layout.ports.len(),
        storage: jetstream::stream::StorageType::File,
        ..Default::default()
    };
    jetstream::new(nats(&layout.client_address(1)).await?).create_stream(config).await?;
    Ok(())
}

/// Asks the cluster for the id of its leader.
pub(crate) async fn leader(kind: Kind, program: &Path, layout: &Layout) -> anyhow::Result<usize> {
    let found = match kind {
        Kind::RaftTui => raft_tui_leader(program, layout).await?,
        Kind::Etcd => etcd_leader(layout).await,
        Kind::Nats => nats_leader(layout).await,
        Kind::Probe => Some(probe::LEADER),
    };
    found.context("no node leads")
}

async fn raft_tui_leader(program: &Path, layout: &Layout) -> anyhow::Result<Option<usize>> {
    let mut command = tokio::process::Command::new(program);
    command.args(["status", "-o", "json", "--endpoints", &layout.client_addresses().join(",")]);
    let output = command.stdin(Stdio::null()).kill_on_drop(true).output().await?;
    // Ignore the exit code, because `status` fails when there is no leader.
    let status: serde_json::Value = serde_json::from_slice(&output.stdout).unwrap_or_default();
    Ok(status["cluster"]["leader"].as_str().and_then(node_id))
}

async fn etcd_leader(layout: &Layout) -> Option<usize> {
    for id in layout.ids() {
        let asked = async {
            let mut client = etcd_client::Client::connect([layout.client_address(id)], None).await?;
            client.status().await
        };
        if let Ok(Ok(status)) = timeout(LEADER_QUERY_TIMEOUT, asked).await
            && status.leader() != 0
            && status.header().is_some_and(|header| header.member_id() == status.leader())
        {
            return Some(id);
        }
    }
    None
}

async fn nats_leader(layout: &Layout) -> Option<usize> {
    for id in layout.ids() {
        let asked = async {
            let context = jetstream::new(nats(&layout.client_address(id)).await?);
            let stream = context.get_stream(STREAM).await?;
            anyhow::Ok(stream.cached_info().cluster.as_ref().and_then(|cluster| node_id(cluster.leader.as_deref()?)))
        };
        if let Ok(Ok(Some(leader))) = timeout(LEADER_QUERY_TIMEOUT, asked).await {
            return Some(leader);
        }
    }
    None
}

/// Parses the ID from a node's name. All systems name their nodes `n1`, `n2` and so on.
fn node_id(name: &str) -> Option<usize> {
    name.strip_prefix('n')?.parse().ok()
}
