//! The configuration of a node. Command-line flags, the settings file and `ServerBuilder` all
//! produce a [`NodeConfig`], which `host::start` runs.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use crate::machine::DefaultMachine;
use crate::model::Pace;
use crate::node::driver::MachineFactory;
use crate::node::tracer::TraceSink;
use crate::raft::{Configuration, NodeId, Options, TICK_US, Ticks};
use crate::storage::{Identity, Storage, StorageError};
use crate::transport::clock::ClusterClock;
use crate::transport::tls::{Tls, TlsError};

/// The default number of applied entries between snapshots.
const SNAPSHOT_ENTRIES: u64 = 50_000;
/// The node's default timeout for client requests: one minute. Clients enforce shorter timeouts of
/// their own. This one only cleans up requests left behind by disconnected clients.
const CLIENT_TIMEOUT_TICKS: Ticks = 6_000;
/// The maximum election timeout or heartbeat interval: one minute of cluster time.
const TIME_MAX_US: u64 = 60_000_000;
/// The shortest election timeout must span at least this many heartbeat intervals. One or two lost
/// heartbeats then do not trigger an election.
const HEARTBEATS_MIN: u64 = 3;

/// Opens or creates the store of a node.
pub(crate) type StorageFactory = Arc<dyn Fn(&Identity) -> Result<Box<dyn Storage>, StorageError> + Send + Sync>;

/// The configuration for starting a node.
#[derive(Clone)]
pub(crate) struct NodeConfig {
    pub id: NodeId,
    pub cluster: String,
    /// The peer addresses of all members, including this node. Empty for a node that joins an
    /// existing cluster.
    pub peers: BTreeMap<NodeId, String>,
    /// The peer addresses of some nodes of the cluster to join.
    pub join: Vec<String>,
    /// The `host:port` on which the node listens for peers.
    pub listen: String,
    /// The `host:port` on which the node listens for consoles.
    pub control: String,
    /// The `host:port` on which the node serves metrics and health checks.
    pub metrics: Option<String>,
    pub data_dir: PathBuf,
    /// The speed of cluster time relative to real time.
    pub pace: Pace,
    /// An artificial delay added to each peer message, in microseconds of cluster time.
    pub link_delay_us: u64,
    /// The election timeout and heartbeat interval.
    pub timing: Timing,
    /// The seed for the node's random number generators.
    pub seed: u64,
    /// The number of applied entries between snapshots.
    pub snapshot_entries: u64,
    /// The maximum number of entries that stay in the log after a snapshot has covered them.
    pub keep_entries_max: u64,
    /// The timeout for client requests, in ticks of 10 ms of cluster time.
    pub client_timeout_ticks: u64,
    /// Creates the replicated state machine.
    pub machine: MachineFactory,
    /// Whether to create a new node if the data directory is empty.
    pub bootstrap: bool,
    /// Like `bootstrap`, but fails if another member has seen this node before. If this node is not
    /// listed in `peers`, it joins the cluster of those peers instead.
    pub bootstrap_once: bool,
    /// The control address that consoles should use, if it differs from the one that is bound.
    pub advertise_control: Option<String>,
    /// A custom store to use instead of the built-in one.
    pub storage: Option<StorageFactory>,
    /// Whether a newly created cluster allows fault injection. This cannot be changed later.
    pub chaos: bool,
    /// Whether this process allows fault injection.
    pub enable_chaos: bool,
    /// An explicit cluster ID. By default, the ID is derived from the cluster's name and members.
    pub cluster_id: Option<u128>,
    pub token_file: Option<PathBuf>,
    pub tls: Option<TlsFiles>,
    /// Whether other machines may connect without authentication and encryption.
    pub insecure: bool,
    /// The destination of the node's trace, if tracing is enabled.
    pub trace: Option<TraceSink>,
    /// A clock to use instead of the machine's, for tests in virtual time.
    pub clock: Option<ClusterClock>,
}

impl Default for NodeConfig {
    /// Returns the defaults of all optional settings. The caller must still set the node ID, the
    /// peer addresses and the data directory.
    fn default() -> Self {
        Self {
            id: NodeId(0),
            cluster: "cluster".to_owned(),
            peers: BTreeMap::new(),
            join: Vec::new(),
            listen: String::new(),
            control: "127.0.0.1:0".to_owned(),
            metrics: None,
            data_dir: PathBuf::new(),
            pace: Pace::REAL,
            link_delay_us: 0,
            timing: Timing::PROCESS,
            seed: 0,
            snapshot_entries: SNAPSHOT_ENTRIES,
            keep_entries_max: u64::MAX,
            client_timeout_ticks: CLIENT_TIMEOUT_TICKS,
            machine: Arc::new(|| Box::new(DefaultMachine::default())),
            bootstrap: false,
            bootstrap_once: false,
            advertise_control: None,
            storage: None,
            chaos: false,
            enable_chaos: false,
            cluster_id: None,
            token_file: None,
            tls: None,
            insecure: false,
            trace: None,
            clock: None,
        }
    }
}

impl NodeConfig {
    /// Resolves `bootstrap_once` into either bootstrapping or joining.
    pub(super) fn resolve_bootstrap_once(mut self) -> Self {
        if self.bootstrap_once && self.peers.contains_key(&self.id) {
            self.bootstrap = true;
        } else if self.bootstrap_once {
            self.join.extend(std::mem::take(&mut self.peers).into_values());
        }
        self
    }

    pub(super) fn raft_options(&self, configuration: Configuration) -> Options {
        let options = Options {
            snapshot_entries: self.snapshot_entries,
            // Keep some entries, so that a follower that lags slightly does not need the snapshot.
            keep_entries: (self.snapshot_entries / 10).min(self.keep_entries_max),
            ..Options::new(self.id, configuration)
        };
        self.timing.applied_to(options)
    }
}

/// The paths of a node's TLS files.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct TlsFiles {
    /// The certificate of the cluster's CA.
    pub ca: PathBuf,
    /// The certificate of this node.
    pub cert: PathBuf,
    pub key: PathBuf,
}

impl TlsFiles {
    /// Loads the TLS files, and checks that the certificate was issued for `node`.
    pub(super) fn load(&self, node: NodeId) -> Result<Arc<Tls>, TlsError> {
        let tls = Tls::load(&self.ca, &self.cert, &self.key)?;
        tls.check(node)?;
        Ok(Arc::new(tls))
    }
}

/// The election timeout and heartbeat interval of a node, in cluster time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// The minimum election timeout. The actual timeout is random, from this value to just under
    /// twice this value.
    pub election_timeout_ticks: Ticks,
    /// The interval between heartbeats.
    pub heartbeat_ticks: Ticks,
    /// Whether a leader may serve reads from its lease, without contacting a majority.
    pub lease_reads: bool,
}

impl Timing {
    /// The Raft paper's election timeout of 150 to 300 ms, with heartbeats every 50 ms. Used for
    /// nodes that share a process.
    pub(crate) const PAPER: Self = Self { election_timeout_ticks: 15, heartbeat_ticks: 5, lease_reads: false };
    /// An election timeout of 300 to 600 ms, with heartbeats every 50 ms. A leader whose process
    /// gets no CPU for 200 ms stays the leader.
    pub(crate) const PROCESS: Self = Self { election_timeout_ticks: 30, heartbeat_ticks: 5, lease_reads: false };

    /// Overrides the election timeout or the heartbeat interval, given in microseconds, and
    /// validates the result.
    pub(crate) fn with(self, election_timeout_us: Option<u64>, heartbeat_us: Option<u64>) -> Result<Self, String> {
        let ticks = |us: Option<u64>, default: Ticks| match us {
            None => Ok(default),
            Some(us) if us == 0 || us % TICK_US != 0 || us > TIME_MAX_US => {
                Err("must be a multiple of 10ms, from 10ms to 60s".to_owned())
            }
            Some(us) => Ok(us / TICK_US),
        };
        let election_timeout_ticks = ticks(election_timeout_us, self.election_timeout_ticks)?;
        let heartbeat_ticks = ticks(heartbeat_us, self.heartbeat_ticks)?;
        if election_timeout_ticks < HEARTBEATS_MIN * heartbeat_ticks {
            return Err(format!(
                "an election timeout of {}ms is too short for heartbeats every {}ms: it must be at least three \
                 times as long, so that one lost heartbeat does not trigger an election",
                election_timeout_ticks * 10,
                heartbeat_ticks * 10
            ));
        }
        Ok(Self { election_timeout_ticks, heartbeat_ticks, ..self })
    }

    /// Extracts the timing settings from Raft options.
    pub(crate) const fn from_options(options: &Options) -> Self {
        Self {
            election_timeout_ticks: options.election_timeout_ticks,
            heartbeat_ticks: options.heartbeat_ticks,
            lease_reads: options.leases,
        }
    }

    /// Returns `options` with these timing settings applied.
    pub(crate) fn applied_to(self, options: Options) -> Options {
        let Self { election_timeout_ticks, heartbeat_ticks, lease_reads } = self;
        Options { election_timeout_ticks, heartbeat_ticks, leases: lease_reads, ..options }
    }
}
