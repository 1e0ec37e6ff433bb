//! A standalone node that replicates any state machine.
//!
//! Creating a node requires an explicit setting such as [`ServerBuilder::bootstrap`]. Non-loopback
//! addresses require TLS and tokens by default.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use super::client::{CLIENT_TIMEOUT, ticks};
use super::failure::Failure;
use super::local::LocalNode;
use super::{Client, NodeError, ServerHandle};
use crate::machine::StateMachine;
use crate::raft::NodeId;
use crate::server::host::recovery::{self, RestoreOptions, Survivor};
use crate::server::host::{self, Ended, Host};
use crate::server::{NodeConfig, TlsFiles};
use crate::storage::{Identity, Storage, StorageError};
use crate::transport::address::{self, Purpose};
use crate::transport::clock::ClusterClock;
use crate::transport::in_process::ShortcutNet;
use crate::transport::net::Net;

/// A single cluster node that communicates over TCP and stores its log on disk.
///
/// It has a control port for [`Client`](crate::Client)s and `raft-tui attach`.
///
/// ```no_run
/// use raft_tui::Server;
/// use raft_tui::machine::DefaultMachine;
///
/// # async fn example() -> Result<(), raft_tui::NodeError> {
/// Server::builder()
///     .id(1)
///     .peers([(1, "10.0.0.1:7101"), (2, "10.0.0.2:7101"), (3, "10.0.0.3:7101")])
///     .control("10.0.0.1:7201")
///     .data_dir("/var/lib/my-service")
///     .tls("ca.pem", "n1.pem", "n1.key")
///     .token_file("tokens")
///     .machine(DefaultMachine::default)
///     .serve()
///     .await
/// # }
/// ```
///
/// The first start of each node also requires [`ServerBuilder::bootstrap`].
pub struct Server {
    host: Host,
    handle: ServerHandle,
    #[cfg(feature = "metrics")]
    monitoring: Option<host::Monitoring>,
}

impl Server {
    /// Returns a builder for a server, which runs the key-value store by default.
    ///
    /// An ID, a data directory, and either peers or addresses to join are required.
    pub fn builder() -> ServerBuilder {
        ServerBuilder {
            config: NodeConfig::default(),
            id: None,
            listen: None,
            data_dir: None,
            client_timeout: CLIENT_TIMEOUT,
            election_timeout: None,
            heartbeat: None,
        }
    }

    /// Returns the address that accepts peer connections.
    #[must_use]
    pub fn peer_address(&self) -> SocketAddr {
        self.host.peer_address()
    }

    /// Returns the address that accepts client and console connections.
    #[must_use]
    pub fn control_address(&self) -> SocketAddr {
        self.host.control_address()
    }

    /// Returns the address of the monitoring port, if [`ServerBuilder::metrics`] opened one.
    #[cfg(feature = "metrics")]
    #[must_use]
    pub fn metrics_address(&self) -> Option<SocketAddr> {
        self.monitoring.as_ref().map(host::Monitoring::address)
    }

    /// Returns a handle for reading the node's state, submitting requests, administering the
    /// cluster and stopping the node.
    #[must_use]
    pub fn handle(&self) -> ServerHandle {
        self.handle.clone()
    }

    /// Runs until [`ServerHandle::stop`] is called or the node halts. This is usually spawned as a
    /// task.
    pub async fn run(self) -> Result<(), NodeError> {
        self.run_until(std::future::pending()).await
    }

    /// Runs until `stop` completes, then transfers leadership if necessary and closes the log.
    ///
    /// Returns an error if the node halts or is removed from its cluster; see [`NodeError::kind`].
    pub async fn run_until(self, stop: impl Future<Output = ()>) -> Result<(), NodeError> {
        let mut stopped = self.handle.stop.subscribe();
        let stop = async {
            tokio::select! {
                () = stop => {}
                _ = stopped.wait_for(|stopped| *stopped) => {}
            }
        };
        match self.host.run(stop, std::future::pending()).await {
            Ended::Stopped => Ok(()),
            Ended::Halted { message, reason } => Err(NodeError::Halted(Failure::halted(reason, &message))),
        }
    }
}

/// A builder for a [`Server`].
///
/// Its methods correspond to the flags of `raft-tui node`. There are no methods for the demo flags
/// (pace, link delay and seed), or for log and trace files. A server logs through `tracing`
/// instead.
#[derive(Clone)]
#[must_use = "the builder does nothing until you call `start` or `serve`"]
pub struct ServerBuilder {
    config: NodeConfig,
    // `build` validates the fields below and copies them into `config`.
    id: Option<u64>,
    listen: Option<String>,
    data_dir: Option<PathBuf>,
    client_timeout: Duration,
    election_timeout: Option<Duration>,
    heartbeat: Option<Duration>,
}

impl ServerBuilder {
    /// Sets the node ID, which is required and must be at least 1.
    pub fn id(mut self, id: u64) -> Self {
        self.id = Some(id);
        self
    }

    /// Sets the IDs and peer addresses (`host:port`) of all members, including this node.
    ///
    /// The list must be the same on all nodes. It is required unless [`join`](Self::join) is set.
    pub fn peers<A: Into<String>>(mut self, peers: impl IntoIterator<Item = (u64, A)>) -> Self {
        self.config.peers = peers.into_iter().map(|(id, address)| (NodeId(id), address.into())).collect();
        self
    }

    /// Sets the data directory, which is required. It is created if it does not exist.
    pub fn data_dir(mut self, dir: impl Into<PathBuf>) -> Self {
        self.data_dir = Some(dir.into());
        self
    }

    /// Sets the state machine, which must be the same on all nodes.
    ///
    /// `new` creates an empty instance. The default is the key-value store.
    pub fn machine<M: StateMachine>(mut self, new: impl Fn() -> M + Send + Sync + 'static) -> Self {
        self.config.machine = Arc::new(move || Box::new(new()));
        self
    }

    /// Sets whether to create a new node if the data directory is empty.
    ///
    /// Enable this for the first start only. A node that has lost its disk has also lost its votes,
    /// so it must not rejoin under its old ID. A new cluster elects no leader until all its
    /// [`peers`](Self::peers) have started.
    pub fn bootstrap(mut self, bootstrap: bool) -> Self {
        self.config.bootstrap = bootstrap;
        self
    }

    /// Sets the listen address (`host:port`) for peers. The default is this node's address in
    /// [`ServerBuilder::peers`].
    pub fn listen(mut self, address: impl Into<String>) -> Self {
        self.listen = Some(address.into());
        self
    }

    /// Sets the listen address (`host:port`) for clients and consoles. The default is a free local
    /// port.
    pub fn control(mut self, address: impl Into<String>) -> Self {
        self.config.control = address.into();
        self
    }

    /// Sets the cluster name, which must be the same on all nodes. The default is `cluster`,
    /// whereas that of `raft-tui node` is `demo`.
    pub fn cluster(mut self, name: impl Into<String>) -> Self {
        self.config.cluster = name.into();
        self
    }

    /// Enables TLS 1.3 for peer and control connections.
    ///
    /// The arguments are PEM files with the cluster's CA certificate, this node's certificate and
    /// its private key. `raft-tui certs` creates them.
    pub fn tls(mut self, ca: impl Into<PathBuf>, cert: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        self.config.tls = Some(TlsFiles { ca: ca.into(), cert: cert.into(), key: key.into() });
        self
    }

    /// Requires clients and consoles to authenticate with a token from `file`. Create the file with
    /// `raft-tui token`.
    pub fn token_file(mut self, file: impl Into<PathBuf>) -> Self {
        self.config.token_file = Some(file.into());
        self
    }

    /// Allows listening on non-loopback addresses without TLS or tokens. Anyone who can reach the
    /// ports then has full access.
    pub fn insecure(mut self, insecure: bool) -> Self {
        self.config.insecure = insecure;
        self
    }

    /// Allows consoles with a `chaos` token to inject faults, such as crashes and partitions. A
    /// cluster that was bootstrapped without this setting never allows them.
    pub fn chaos(mut self, chaos: bool) -> Self {
        self.config.chaos = chaos;
        self.config.enable_chaos = chaos;
        self
    }

    /// Sets the number of applied entries after which the node takes a snapshot and compacts its
    /// log. The default is 50,000.
    pub fn snapshot_entries(mut self, entries: u64) -> Self {
        self.config.snapshot_entries = entries;
        self
    }

    /// Allows the leader to serve [`Client::read_by_lease`](crate::Client::read_by_lease) without
    /// contacting a majority for each read.
    ///
    /// This relies on bounded clock drift. Use the same setting on all nodes.
    pub fn lease_reads(mut self, allowed: bool) -> Self {
        self.config.timing.lease_reads = allowed;
        self
    }

    /// Sets the client request timeout, rounded up to a multiple of 10 ms. The default is 5 s.
    pub fn client_timeout(mut self, timeout: Duration) -> Self {
        self.client_timeout = timeout;
        self
    }

    /// Joins a running cluster through the peer addresses of some of its nodes, instead of founding
    /// one with [`peers`](Self::peers). This needs [`listen`](Self::listen). The node then waits
    /// for [`ClusterAdmin::add_voter`](crate::ClusterAdmin::add_voter). Later starts may repeat
    /// this setting.
    pub fn join<A: Into<String>>(mut self, addresses: impl IntoIterator<Item = A>) -> Self {
        self.config.join = addresses.into_iter().map(Into::into).collect();
        self
    }

    /// Like [`bootstrap`](Self::bootstrap), but checks first that the node is really new. If the
    /// data directory is empty, the node looks for running members for a few seconds, and fails to
    /// start if any of them has seen it before. If this node is not listed in `peers`, it joins
    /// those peers instead.
    ///
    /// Set this only for the first start. If all `peers` lose their data while no later member is
    /// reachable, they create a second, empty cluster.
    pub fn bootstrap_once(mut self, once: bool) -> Self {
        self.config.bootstrap_once = once;
        self
    }

    /// Sets the control address to advertise to clients, for use behind port forwarding.
    pub fn advertise_control(mut self, address: impl Into<String>) -> Self {
        self.config.advertise_control = Some(address.into());
        self
    }

    /// Sets the minimum election timeout; the maximum is twice that. The default is 300 ms. Use the
    /// same on all nodes.
    pub fn election_timeout(mut self, timeout: Duration) -> Self {
        self.election_timeout = Some(timeout);
        self
    }

    /// Sets the heartbeat interval, at most a third of the election timeout. The default is 50 ms.
    pub fn heartbeat(mut self, interval: Duration) -> Self {
        self.heartbeat = Some(interval);
        self
    }

    /// Serves `/metrics`, `/livez` and `/readyz` on this address (`host:port`).
    #[cfg(feature = "metrics")]
    pub fn metrics(mut self, address: impl Into<String>) -> Self {
        self.config.metrics = Some(address.into());
        self
    }

    /// Keeps the log and snapshots in your own store. `open` creates or reopens it, and may block.
    ///
    /// Test the store with [`storage::contract`](crate::storage::contract). The
    /// [`data_dir`](Self::data_dir) is still required.
    pub fn storage<S: Storage + 'static>(
        mut self,
        open: impl Fn(&Identity) -> Result<S, StorageError> + Send + Sync + 'static,
    ) -> Self {
        self.config.storage = Some(Arc::new(move |identity| Ok(Box::new(open(identity)?))));
        self
    }

    /// Creates the data directory from a backup, making this node a member of a new cluster that
    /// consists of the [`peers`](Self::peers). Restore the same file on every peer, then start them
    /// all. The directory must be missing or empty, and a [store of your own](Self::storage) must be
    /// new. This call blocks on disk I/O, and can be repeated after a failure.
    pub fn restore(&self, backup: impl AsRef<Path>) -> Result<(), NodeError> {
        let NodeConfig { data_dir, id, peers, cluster, storage, chaos, .. } = self.build()?;
        if peers.is_empty() {
            return Err(NodeError::Settings("restore() needs peers()".to_owned()));
        }
        let options = RestoreOptions {
            storage,
            data_dir,
            id,
            members: peers.into_keys().collect(),
            cluster: Some(cluster),
            chaos,
        };
        recovery::restore(&recovery::read_backup(backup.as_ref())?, &options)?;
        Ok(())
    }

    /// Creates this node from the data of a stopped `survivor`, whose cluster has lost its majority
    /// permanently. It becomes the only member of a new cluster, which the old nodes cannot join.
    ///
    /// `survivor` is the builder with which that node ran; its data is kept. This builder needs the
    /// same [`id`](Self::id), only itself in [`peers`](Self::peers), a new data directory and, if it
    /// has a [store of your own](Self::storage), a new one. Then [`start`](Self::start) it.
    ///
    /// **Writes that had not reached the survivor are lost,** and unacknowledged ones that had may take
    /// effect. Returns a warning for each known reason why more may be missing. This call blocks on
    /// disk I/O, and can be repeated after a failure.
    pub fn recover(&self, survivor: &Self) -> Result<Vec<String>, NodeError> {
        let new = self.build()?;
        let old = survivor.build()?;
        let survivor = match &old.storage {
            Some(factory) => Survivor::open_external(factory, &old.data_dir, &new.data_dir)?,
            None => Survivor::open(&old.data_dir, &new.data_dir)?,
        };
        let id = survivor.id();
        if new.id != id || !new.peers.keys().eq([&id]) {
            return Err(NodeError::Settings(format!("recover() needs id({}), and only that node in peers()", id.0)));
        }
        let warnings = survivor.warnings();
        survivor.create_cluster(Some(&new.cluster), new.storage.as_ref())?;
        Ok(warnings)
    }

    /// Validates the settings and returns the node's configuration.
    fn build(&self) -> Result<NodeConfig, NodeError> {
        let missing = |method: &str| NodeError::Settings(format!("{method}() is missing: a server needs it"));
        let NodeConfig { peers, join, control, advertise_control, .. } = &self.config;
        let id = NodeId(self.id.ok_or_else(|| missing("id"))?);
        if !join.is_empty() && (self.config.bootstrap || !peers.is_empty()) {
            return Err(NodeError::Settings("join() cannot be combined with peers() or bootstrap()".to_owned()));
        }
        let micros = |duration: Duration| u64::try_from(duration.as_micros()).unwrap_or(u64::MAX);
        let timing = self
            .config
            .timing
            .with(self.election_timeout.map(micros), self.heartbeat.map(micros))
            .map_err(NodeError::Settings)?;
        if peers.is_empty() {
            if join.is_empty() && self.data_dir.as_deref().is_none_or(host::needs_peers) {
                return Err(missing("peers"));
            }
            if self.listen.is_none() {
                return Err(missing("listen"));
            }
        }
        let listen = self.listen.as_ref().or_else(|| peers.get(&id)).cloned().unwrap_or_default();
        if id.0 == 0 || peers.contains_key(&NodeId(0)) {
            return Err(NodeError::Settings("0 is not a valid node id: ids start at 1".to_owned()));
        }
        if self.config.snapshot_entries == 0 {
            return Err(NodeError::Settings("snapshot_entries() must be at least 1".to_owned()));
        }
        for address in peers.values().chain([&listen, control]).chain(join).chain(advertise_control) {
            address::check(address, Purpose::Listen).map_err(|error| NodeError::Settings(error.to_string()))?;
        }
        Ok(NodeConfig {
            id,
            listen,
            data_dir: self.data_dir.clone().ok_or_else(|| missing("data_dir"))?,
            timing,
            seed: u64::from_le_bytes(crate::util::random::bytes()),
            client_timeout_ticks: ticks(self.client_timeout),
            ..self.config.clone()
        })
    }

    /// Opens the log, binds the ports and starts the node.
    ///
    /// Call [`Server::run`] or [`Server::run_until`] immediately afterward. Must be called within a
    /// Tokio runtime.
    pub async fn start(self) -> Result<Server, NodeError> {
        let net = Arc::new(ShortcutNet::default());
        let host = host::start_on(Arc::clone(&net) as _, self.build()?).await?;
        #[cfg(feature = "metrics")]
        let (host, monitoring) = host.with_monitoring().await?;
        if let Some(name) = self.config.advertise_control {
            net.alias(name, host.control_address());
        }
        let mut client = Client::builder([host.control_address().to_string()]).client_timeout(self.client_timeout);
        if let Some(file) = self.config.token_file {
            client = client.token_file(file);
        }
        if let Some(files) = self.config.tls {
            client = client.tls_ca(files.ca);
        }
        let handle = ServerHandle::new(LocalNode::new(&host), net, client);
        Ok(Server {
            host,
            handle,
            #[cfg(feature = "metrics")]
            monitoring,
        })
    }

    /// Starts the node on a test's network and clock. The result runs it until `stop` completes.
    #[doc(hidden)]
    pub async fn start_simulated(
        self,
        net: Arc<dyn Net>,
        clock: ClusterClock,
        seed: u64,
        stop: impl Future<Output = ()>,
    ) -> Result<impl Future<Output = Ended>, NodeError> {
        let config = NodeConfig { clock: Some(clock), seed, ..self.build()? };
        let host = host::start_on(net, config).await?;
        Ok(host.run(stop, std::future::ready(())))
    }

    /// Starts the node and runs it until it halts.
    ///
    /// It is safe to kill the process at any time, because acknowledged writes are durable.
    pub async fn serve(self) -> Result<(), NodeError> {
        self.start().await?.run_until(std::future::pending()).await
    }
}
