//! Runs a cluster of real processes in a temporary directory.
//!
//! Dropping the cluster kills the processes and removes the directory.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context as _, bail};
use bytes::Bytes;
use tokio::time::{sleep, timeout};

use crate::client::{self, Connection};
use crate::server::{Server, Tracing, free_ports};
use crate::systems::{self, Kind, Layout, Start};

/// The time within which a new cluster must accept writes.
const TIMEOUT: Duration = Duration::from_mins(1);
/// The timeout for each write attempt while the cluster starts.
const TRY_WITHIN: Duration = Duration::from_secs(5);
const TRY_AGAIN: Duration = Duration::from_millis(50);
/// The prefix of cluster directories. The benchmark's process id and a random suffix follow.
const DIR_PREFIX: &str = "raft-tui-peers-";

/// Removes the directories left behind by benchmark runs that were killed.
pub(crate) fn remove_left_over(data_dir: &Path) -> anyhow::Result<()> {
    for entry in std::fs::read_dir(data_dir)?.flatten() {
        let name = entry.file_name().to_string_lossy().into_owned();
        let maker = name.strip_prefix(DIR_PREFIX).and_then(|rest| rest.split('-').next()?.parse::<u32>().ok());
        if maker.is_some_and(|pid| !Path::new(&format!("/proc/{pid}")).exists()) {
            std::fs::remove_dir_all(entry.path())?;
        }
    }
    Ok(())
}

/// A system under test, and how load is generated for it.
#[derive(Clone, Debug)]
pub(crate) struct System {
    pub(crate) kind: Kind,
    pub(crate) program: PathBuf,
    /// The output of `--version`.
    pub(crate) version: String,
    /// Whether the load comes from `raft-tui load` instead of the benchmark's generator.
    pub(crate) own_load: bool,
    /// The name in the report, if this is a baseline build of raft-tui.
    pub(crate) baseline: Option<&'static str>,
    /// Additional flags for the nodes.
    pub(crate) flags: &'static [&'static str],
}

impl System {
    pub(crate) fn new(kind: Kind, program: &Path) -> anyhow::Result<Self> {
        // A bare file name would be looked up in PATH.
        let program = program.canonicalize()?;
        let output = Command::new(&program).arg("--version").output();
        let output = output.with_context(|| format!("starting {}", program.display()))?;
        let text = String::from_utf8_lossy(&output.stdout);
        let version = text.lines().next().unwrap_or("unknown").to_owned();
        if kind == Kind::RaftTui && !version.starts_with("raft-tui ") {
            bail!("{} is not a build of raft-tui: `--version` prints `{version}`", program.display());
        }
        Ok(Self { kind, program, version, own_load: false, baseline: None, flags: &[] })
    }

    /// Returns the system's name in the report.
    pub(crate) const fn name(&self) -> &'static str {
        match self.baseline {
            Some(name) => name,
            None if self.own_load => "raft-tui load",
            None => self.kind.name(),
        }
    }

    /// Whether this is the build under test, driven through the library's client.
    pub(crate) fn is_ours(&self) -> bool {
        self.kind == Kind::RaftTui && !self.own_load && self.baseline.is_none()
    }
}

/// The nodes of a system, each a process.
#[derive(Debug)]
pub(crate) struct Cluster {
    kind: Kind,
    program: PathBuf,
    flags: &'static [&'static str],
    tracing: Tracing,
    pub(crate) layout: Layout,
    // Declared before the directory, so that the servers stop writing before it is removed.
    servers: BTreeMap<usize, Server>,
    _dir: tempfile::TempDir,
}

impl Cluster {
    /// Starts a cluster and waits until it accepts writes.
    pub(crate) async fn start(system: &System, nodes: u64, data_dir: &Path, tracing: Tracing) -> anyhow::Result<Self> {
        let prefix = format!("{DIR_PREFIX}{}-", std::process::id());
        let dir = tempfile::Builder::new().prefix(&prefix).tempdir_in(data_dir)?;
        let layout = Layout { dir: dir.path().to_owned(), ports: free_ports(nodes)? };
        let kind = system.kind;
        let program = system.program.clone();
        let flags = system.flags;
        let mut cluster = Self { kind, program, flags, tracing, layout, servers: BTreeMap::new(), _dir: dir };
        for id in cluster.layout.ids() {
            if let Some(config) = systems::config(kind, &cluster.layout, id) {
                std::fs::write(cluster.layout.config_path(id), config)?;
            }
            cluster.start_node(id, Start::First)?;
        }
        cluster.wait_until_writes().await?;
        Ok(cluster)
    }

    /// Allocates ports for an additional node and returns its id.
    pub(crate) fn add_ports(&mut self) -> anyhow::Result<usize> {
        self.layout.ports.extend(free_ports(1)?);
        Ok(self.layout.ports.len())
    }

    pub(crate) fn start_node(&mut self, id: usize, start: Start) -> anyhow::Result<()> {
        let mut arguments = systems::arguments(self.kind, &self.layout, id, start);
        arguments.extend(self.flags.iter().copied().map(str::to_owned));
        let log = self.layout.dir.join(format!("n{id}.log"));
        self.servers.insert(id, Server::start(&self.program, &arguments, &self.tracing, log)?);
        Ok(())
    }

    /// Retries a write until it is acknowledged.
    pub(crate) async fn wait_until_writes(&mut self) -> anyhow::Result<()> {
        let started = Instant::now();
        loop {
            let tried = async {
                client::prepare(self.kind, &self.layout).await?;
                self.connections(1).await?[0].write(0, Bytes::from_static(b"first")).await
            };
            let error = match timeout(TRY_WITHIN, tried).await {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(error)) => error,
                Err(_) => anyhow::anyhow!("no answer"),
            };
            self.check()?;
            if started.elapsed() > TIMEOUT {
                let said: Vec<_> = self.servers.values().map(Server::last_lines).collect();
                bail!("the cluster takes no writes: {error:#}; its nodes said last: {}", said.join(" || "));
            }
            sleep(TRY_AGAIN).await;
        }
    }

    /// Fails if a node has exited unexpectedly.
    pub(crate) fn check(&mut self) -> anyhow::Result<()> {
        self.servers.values_mut().try_for_each(Server::check)
    }

    pub(crate) async fn leader(&self) -> anyhow::Result<usize> {
        client::leader(self.kind, &self.program, &self.layout).await
    }

    /// Returns the id of any follower.
    pub(crate) async fn follower(&self) -> anyhow::Result<usize> {
        Ok(if self.leader().await? == 1 { 2 } else { 1 })
    }

    /// Opens `count` connections to the leader, so that no system has to forward writes.
    pub(crate) async fn connections(&self, count: u64) -> anyhow::Result<Vec<Connection>> {
        // The raft-tui client finds the leader from any node.
        let id = if self.kind == Kind::RaftTui { 1 } else { self.leader().await? };
        let mut connections = Vec::new();
        for _ in 0..count {
            connections.push(Connection::open(self.kind, &self.layout, id).await?);
        }
        Ok(connections)
    }

    /// Opens one connection to each running node.
    pub(crate) async fn connections_to_all(&self) -> anyhow::Result<Vec<Connection>> {
        let mut connections = Vec::new();
        for id in self.servers.keys() {
            connections.push(Connection::open(self.kind, &self.layout, *id).await?);
        }
        Ok(connections)
    }

    pub(crate) fn process_id(&self, id: usize) -> anyhow::Result<u32> {
        self.servers.get(&id).map(Server::process_id).context("the node does not run")
    }

    /// Kills a node with SIGKILL.
    pub(crate) fn kill(&mut self, id: usize) {
        // Dropping the server kills its process.
        self.servers.remove(&id);
    }

    /// Kills all nodes with SIGKILL.
    pub(crate) fn kill_all(&mut self) {
        self.servers.clear();
    }

    /// Restarts all nodes with their existing data.
    pub(crate) fn start_again(&mut self) -> anyhow::Result<()> {
        self.layout.ids().try_for_each(|id| self.start_node(id, Start::Again))
    }

    /// The CPU time of all nodes, in microseconds.
    pub(crate) fn cpu_us(&self) -> f64 {
        self.servers.values().map(Server::cpu_us).sum()
    }

    /// Returns the highest peak memory usage of any node.
    pub(crate) fn peak_memory_kib(&self) -> u64 {
        self.servers.values().map(Server::peak_memory_kib).max().unwrap_or(0)
    }

    /// Returns the highest current memory usage of any node.
    pub(crate) fn memory_kib(&self) -> u64 {
        self.servers.values().map(Server::memory_kib).max().unwrap_or(0)
    }

    /// Counts each node's syncs between two Unix times.
    pub(crate) fn syncs(&self, from: f64, to: f64) -> anyhow::Result<BTreeMap<usize, usize>> {
        self.servers.iter().map(|(id, server)| Ok((*id, server.syncs(from, to)?))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cleanup_removes_only_directories_of_exited_benchmarks() {
        let data_dir = tempfile::tempdir().expect("creating a temporary directory");
        let make = |name: &str| std::fs::create_dir(data_dir.path().join(name)).expect("creating a directory");
        let running = format!("{DIR_PREFIX}{}-a", std::process::id());
        // No running process can have the id 4000000000.
        [&running, "raft-tui-peers-4000000000-b", "raft-tui-peers-x", "other"].into_iter().for_each(make);
        remove_left_over(data_dir.path()).expect("it may");
        let left = std::fs::read_dir(data_dir.path()).expect("it is there").flatten();
        let left: std::collections::BTreeSet<_> =
            left.map(|entry| entry.file_name().into_string().expect("text")).collect();
        assert_eq!(left, [running, "raft-tui-peers-x".to_owned(), "other".to_owned()].into());
    }
}
