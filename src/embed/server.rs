//! One node in a process of its own, with any machine.
//!
//! Kept true: nothing has a default that could lose data or let strangers in: a new node takes
//! [`ServerBuilder::bootstrap`], addresses that other machines reach take TLS and tokens.
//! Not here: the node (`server/host/`), the same by flags (`cli/node.rs`).

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::NodeError;
use super::client::{CLIENT_TIMEOUT, ticks};
use crate::machine::{DefaultMachine, StateMachine};
use crate::model::Pace;
use crate::node::driver::MachineFactory;
use crate::raft::NodeId;
use crate::server::Timing;
use crate::server::host::{self, Ended, Host, HostSpec, TlsFiles};
use crate::transport::address::{self, Purpose};
use crate::transport::tcp::handshake::VERSIONS;

/// Applied entries between two snapshots, unless it is set.
const SNAPSHOT_ENTRIES: u64 = 50_000;

/// Of so many entries in a log, one is kept behind a snapshot, for followers that lag a little.
const KEEP_ONE_IN: u64 = 10;

/// One node of a cluster, in a process of its own: over TCP, with its log on disk, and a control port for
/// [`Client`](crate::Client)s and for `raft-tui attach`.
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
/// The first start of each node takes [`ServerBuilder::bootstrap`] too.
pub struct Server {
    host: Host,
}

impl Server {
    /// A server with the key-value store. It needs at least an id, peers and a folder.
    pub fn builder() -> ServerBuilder {
        ServerBuilder {
            id: None,
            cluster: "cluster".to_owned(),
            peers: BTreeMap::new(),
            listen: None,
            control: "127.0.0.1:0".to_owned(),
            data_dir: None,
            machine: Arc::new(|| Box::new(DefaultMachine::default())),
            bootstrap: false,
            chaos: false,
            insecure: false,
            token_file: None,
            tls: None,
            snapshot_entries: SNAPSHOT_ENTRIES,
            client_timeout: CLIENT_TIMEOUT,
            lease_reads: false,
        }
    }

    /// Where it listens to its peers.
    #[must_use]
    pub fn peer_address(&self) -> SocketAddr {
        self.host.peer_address()
    }

    /// Where it listens to clients and consoles.
    #[must_use]
    pub fn control_address(&self) -> SocketAddr {
        self.host.control_address()
    }

    /// Runs until `stop` is ready, then hands leadership over if it leads, and closes the log. An error says why the node
    /// stopped by itself.
    pub async fn run_until(self, stop: impl Future<Output = ()>) -> Result<(), NodeError> {
        match self.host.run(stop, std::future::pending()).await {
            Ended::Stopped => Ok(()),
            Ended::Halted { why, .. } => Err(NodeError::Halted(why)),
        }
    }
}

/// Starts a [`Server`]. Its methods are the flags of `raft-tui node`.
#[derive(Clone)]
#[must_use = "the builder does nothing until you call `start` or `serve`"]
pub struct ServerBuilder {
    id: Option<u64>,
    cluster: String,
    peers: BTreeMap<NodeId, String>,
    listen: Option<String>,
    control: String,
    data_dir: Option<PathBuf>,
    machine: MachineFactory,
    bootstrap: bool,
    chaos: bool,
    insecure: bool,
    token_file: Option<PathBuf>,
    tls: Option<TlsFiles>,
    snapshot_entries: u64,
    client_timeout: Duration,
    lease_reads: bool,
}

impl ServerBuilder {
    /// Which member this node is. Required; at least 1.
    pub fn id(mut self, id: u64) -> Self {
        self.id = Some(id);
        self
    }

    /// All members and their addresses (`host:port`), this node too. Required, and the same on all nodes.
    pub fn peers<A: Into<String>>(mut self, peers: impl IntoIterator<Item = (u64, A)>) -> Self {
        self.peers = peers.into_iter().map(|(id, address)| (NodeId(id), address.into())).collect();
        self
    }

    /// The folder of this node's log. Required; it is made if it is absent.
    pub fn data_dir(mut self, folder: impl Into<PathBuf>) -> Self {
        self.data_dir = Some(folder.into());
        self
    }

    /// Replicates another machine than the key-value store; the same on all nodes. `new` makes an empty one.
    pub fn machine<M: StateMachine>(mut self, new: impl Fn() -> M + Send + Sync + 'static) -> Self {
        self.machine = Arc::new(move || Box::new(new()));
        self
    }

    /// Makes a new node where the folder is empty. Say it at the first start only: a node that has lost its disk must not
    /// come back under its old id, because it has forgotten its votes.
    pub fn bootstrap(mut self, bootstrap: bool) -> Self {
        self.bootstrap = bootstrap;
        self
    }

    /// Where it listens to its peers (`host:port`), if not at its own address in [`ServerBuilder::peers`].
    pub fn listen(mut self, address: impl Into<String>) -> Self {
        self.listen = Some(address.into());
        self
    }

    /// Where it listens to clients and consoles (`host:port`); a free port of this machine unless it is set.
    pub fn control(mut self, address: impl Into<String>) -> Self {
        self.control = address.into();
        self
    }

    /// The cluster's name, the same on all nodes; `cluster` unless it is set.
    pub fn cluster(mut self, name: impl Into<String>) -> Self {
        self.cluster = name.into();
        self
    }

    /// Encrypts all connections with TLS 1.3: PEM files of the cluster's CA, of this node's certificate and of its key.
    /// `raft-tui certs` creates them for development.
    pub fn tls(mut self, ca: impl Into<PathBuf>, cert: impl Into<PathBuf>, key: impl Into<PathBuf>) -> Self {
        self.tls = Some(TlsFiles { ca: ca.into(), cert: cert.into(), key: key.into() });
        self
    }

    /// Lets only those clients and consoles in that prove a token of this file. `raft-tui token` writes such files.
    pub fn token_file(mut self, file: impl Into<PathBuf>) -> Self {
        self.token_file = Some(file.into());
        self
    }

    /// Listens beyond this machine without TLS or tokens: everybody who reaches the ports can do everything.
    pub fn insecure(mut self, insecure: bool) -> Self {
        self.insecure = insecure;
        self
    }

    /// Lets consoles with a `chaos` token crash this node and cut its links. A cluster that was bootstrapped without this
    /// never allows it.
    pub fn chaos(mut self, chaos: bool) -> Self {
        self.chaos = chaos;
        self
    }

    /// Takes a snapshot each time so many entries were applied, and shortens the log; 50,000 unless it is set.
    pub fn snapshot_entries(mut self, entries: u64) -> Self {
        self.snapshot_entries = entries;
        self
    }

    /// Lets a leader answer [`Client::read_by_lease`](crate::Client::read_by_lease) without asking a majority each time. This
    /// trusts the clocks of all members; set the same on each.
    pub fn lease_reads(mut self, allowed: bool) -> Self {
        self.lease_reads = allowed;
        self
    }

    /// How long a client waits for an answer at most; five seconds unless it is set. Rounded up to 10 ms.
    pub fn client_timeout(mut self, at_most: Duration) -> Self {
        self.client_timeout = at_most;
        self
    }

    fn spec(self) -> Result<HostSpec, NodeError> {
        let missing = |method: &str| NodeError::Settings(format!("{method}() is missing: a server needs it"));
        let id = NodeId(self.id.ok_or_else(|| missing("id"))?);
        if self.peers.is_empty() {
            return Err(missing("peers"));
        }
        let listen = self.listen.or_else(|| self.peers.get(&id).cloned()).unwrap_or_default();
        if id.0 == 0 || self.peers.contains_key(&NodeId(0)) {
            return Err(NodeError::Settings("0 is not a valid node id: ids start at 1".to_owned()));
        }
        if self.snapshot_entries == 0 {
            return Err(NodeError::Settings("snapshot_entries() must be at least 1".to_owned()));
        }
        for address in self.peers.values().chain([&listen, &self.control]) {
            address::check(address, Purpose::Listen).map_err(|error| NodeError::Settings(error.to_string()))?;
        }
        Ok(HostSpec {
            id,
            cluster: self.cluster,
            peers: self.peers,
            join: Vec::new(),
            listen,
            control: self.control,
            data_dir: self.data_dir.ok_or_else(|| missing("data_dir"))?,
            pace: Pace::REAL,
            link_delay_us: 0,
            timing: Timing { lease_reads: self.lease_reads, ..Timing::PROCESS },
            seed: u64::from_le_bytes(crate::util::random::bytes()),
            snapshot_entries: self.snapshot_entries,
            keep_entries: self.snapshot_entries / KEEP_ONE_IN,
            client_timeout_ticks: ticks(self.client_timeout),
            machine: self.machine,
            bootstrap: self.bootstrap,
            chaos: self.chaos,
            enable_chaos: self.chaos,
            cluster_id: None,
            token_file: self.token_file,
            tls: self.tls,
            insecure: self.insecure,
            trace: None,
            wire_version: VERSIONS.1,
        })
    }

    /// Starts the node: its log is open, both of its ports listen, and it takes part in elections. Call
    /// [`Server::run_until`] right after. Must be called within a tokio runtime.
    pub async fn start(self) -> Result<Server, NodeError> {
        Ok(Server { host: host::start(self.spec()?).await? })
    }

    /// Starts the node and runs it until it stops by itself. Ending the process is safe at any time: what was acknowledged
    /// is on disk.
    pub async fn serve(self) -> Result<(), NodeError> {
        self.start().await?.run_until(std::future::pending()).await
    }
}
