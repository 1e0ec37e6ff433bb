//! One node in a process of its own: its disk, its wire to its peers, its control port.
//!
//! The node, its wire and its control port run on the caller's runtime. Nothing is written into
//! the folder before the store has found it to be this node's.
//!
//! Kept true: a folder without a store is a new node only if that was said (`bootstrap`); nobody beyond this machine is
//! let in without proof and encryption, unless that was said too.
//! Not here: flags and files of settings (`cli/`), what consoles may (`model/`), several nodes at once (`engine/native/`).

mod address_book;
mod command_budget;
mod external_store;
mod founding;
mod joining;
mod lease_promise;
mod log_tail;
#[cfg(feature = "metrics")]
mod monitoring;
mod preflight;
pub mod rescue;
pub(crate) mod service;
mod space;

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;

use super::Timing;
use super::control::audit::{Audit, Writing};
use super::control::live_tokens::{Following, LiveTokens};
use super::control::port::{ControlServer, EventBus, Secure, ServerSpec};
use super::control::tokens::{TokenError, Tokens};
use crate::machine::CommandSet;
use crate::model::policy::ChaosKeys;
use crate::model::{ClusterEventKind, Pace, RunState};
use crate::node::driver::{self, MachineFactory, Observed, Stop};
pub use crate::node::driver::{Ended, Trouble};
use crate::node::tracer::TraceSink;
use crate::raft::{Configuration, NodeId, Options, Remembered, VERSION};
use crate::storage::faulty::{FaultHandle, Faulty};
use crate::storage::fjall::{FjallOptions, FjallStorage};
use crate::storage::known::KnownStores;
use crate::storage::preloaded::Preloaded;
use crate::storage::{Identity, Storage, StorageError};
use crate::transport::clock::{ClusterClock, IDLE_SECOND_WITHIN_US};
use crate::transport::cluster_id;
use crate::transport::faults::Rules;
use crate::transport::net::{Net, Tcp, instead_of};
use crate::transport::renewal::Renewal;
use crate::transport::tcp::{self, Peers, TcpError, TcpSpec};
use crate::transport::timer::Timer;
use crate::transport::tls::{Tls, TlsError};
use address_book::AddressBook;
use command_budget::CommandBudget;
pub use external_store::StorageFactory;
use lease_promise::LeasePromise;
#[cfg(feature = "metrics")]
pub use monitoring::Monitoring;
pub use preflight::{check, holds_node};
use service::{Asker, HostedNode, HostedNodeSpec};

/// How long a leader gets to hand over when it is asked to end.
const HAND_OVER_WITHIN: Duration = Duration::from_secs(2);

/// How long the node gets to close its store when it is asked to end.
const CLOSE_WITHIN: Duration = Duration::from_secs(5);

/// How long the control port and the audit log get then.
const FORGET_WITHIN: Duration = Duration::from_secs(1);

/// How long consoles are told that the node has halted before the process ends.
const LAST_WORDS: Duration = Duration::from_millis(400);

/// Real time between two rounds of [`keep_up`].
const UPKEEP_EVERY: Duration = Duration::from_secs(1);

/// What the node tells and was not taken yet.
const OBSERVED_MAX: usize = 8_192;

/// Certificates of the cluster and of this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// Of the cluster's CA.
    pub ca: PathBuf,
    /// Of this node.
    pub cert: PathBuf,
    pub key: PathBuf,
}

impl TlsFiles {
    /// Reads them, and refuses those of another node.
    fn load(&self, node: NodeId) -> Result<Arc<Tls>, TlsError> {
        let tls = Tls::load(&self.ca, &self.cert, &self.key)?;
        tls.check(node)?;
        Ok(Arc::new(tls))
    }
}

/// A node to be started.
#[derive(Clone)]
pub struct HostSpec {
    pub id: NodeId,
    pub cluster: String,
    /// All members with their peer addresses, this node too; none for a node that has joined a cluster.
    pub peers: BTreeMap<NodeId, String>,
    /// Peer addresses of some nodes of the cluster that a new node joins.
    pub join: Vec<String>,
    /// Where it listens to peers, `host:port`.
    pub listen: String,
    /// Where it listens to consoles, `host:port`.
    pub control: String,
    pub data_dir: PathBuf,
    /// How fast cluster time runs.
    pub pace: Pace,
    /// How long each message takes besides, in microseconds of cluster time.
    pub link_delay_us: u64,
    /// How long election timeouts are, and how often heartbeats are sent.
    pub timing: Timing,
    /// Of all randomness.
    pub seed: u64,
    /// Applied entries between two snapshots.
    pub snapshot_entries: u64,
    /// Entries kept in the log behind a snapshot.
    pub keep_entries: u64,
    /// How long a client waits at most, in ticks of 10 ms cluster time.
    pub client_timeout_ticks: u64,
    /// Makes the machine that is replicated.
    pub machine: MachineFactory,
    /// An empty folder becomes a new node.
    pub bootstrap: bool,
    /// The same, unless a member remembers this node. A node that is not in `peers` joins through them.
    pub bootstrap_once: bool,
    /// The control address that consoles should use, if it differs from the one that is bound.
    pub advertise_control: Option<String>,
    /// Replaces the built-in store.
    pub storage: Option<StorageFactory>,
    /// A new cluster allows fault injection, for good.
    pub chaos: bool,
    /// This process allows it.
    pub enable_chaos: bool,
    /// The cluster's number, where it is not made of its name and members.
    pub cluster_id: Option<u128>,
    pub token_file: Option<PathBuf>,
    pub tls: Option<TlsFiles>,
    /// Listen beyond this machine without proof and encryption.
    pub insecure: bool,
    /// Takes the lines of the node's trace, if they are wanted.
    pub trace: Option<TraceSink>,
    /// The newest version of the wire that it uses.
    pub wire_version: u16,
}

impl HostSpec {
    /// Turns `bootstrap_once` into founding or joining.
    fn decided(mut self) -> Self {
        if self.bootstrap_once && self.peers.contains_key(&self.id) {
            self.bootstrap = true;
        } else if self.bootstrap_once {
            self.join.extend(std::mem::take(&mut self.peers).into_values());
        }
        self
    }

    fn options(&self, configuration: Configuration) -> Options {
        let (snapshot_entries, keep_entries) = (self.snapshot_entries, self.keep_entries);
        // The other members may run an older version of this program.
        let (reads, log_version) = (self.wire_version.min(VERSION), 1);
        let options = Options::new(self.id, configuration);
        let options = Options { reads, log_version, snapshot_entries, keep_entries, ..options };
        self.timing.applied_to(options)
    }
}

/// Why a node cannot be started.
#[derive(Debug, thiserror::Error)]
pub enum HostError {
    /// The members make no cluster.
    #[error("{0}")]
    Members(String),
    /// It would be open to everybody.
    #[error(
        "{address} can be reached from other machines, but {missing}: pass --tls-ca, --tls-cert, \
         --tls-key and --token-file, or listen on 127.0.0.1 (--insecure-i-know allows anyone to connect)"
    )]
    Open {
        /// Where it would listen.
        address: String,
        missing: &'static str,
    },
    /// The folder cannot be used.
    #[error("{path} {why}")]
    Folder {
        path: PathBuf,
        /// What is wrong, and what to try.
        why: String,
    },
    /// There is no node in the folder.
    #[error(
        "{path} contains no node data: pass --bootstrap to create a new node there. If this node was a \
         member before, its data is lost and it must not rejoin under its old id"
    )]
    NotBootstrapped { path: PathBuf },
    /// The directory is empty, but the cluster has been running.
    #[error(
        "{path} is empty, but {by} shows that this cluster was founded before. If the data of {node} is lost, start this node \
             with a new id and run `member replace`; otherwise check --data-dir and --peers"
    )]
    DataLost { path: PathBuf, node: NodeId, by: NodeId },
    /// No node of the cluster that it is to join answers.
    #[error("cannot reach any node to join: {why}; check that --join, or else --peers, names a running member")]
    NobodyToJoin {
        /// What became of each attempt.
        why: String,
    },
    /// The folder is that of a node of another cluster.
    #[error("{path} does not belong to cluster {name}: check --cluster and --data-dir; nothing was changed")]
    OtherCluster {
        path: PathBuf,
        /// Name of the cluster that was asked for.
        name: String,
    },
    /// What was decided at bootstrap cannot be changed.
    #[error("the cluster in {path} was bootstrapped without --chaos, which cannot be changed: omit --chaos")]
    NoChaos { path: PathBuf },
    /// The tokens cannot be used.
    #[error(transparent)]
    Tokens(#[from] TokenError),
    /// The certificates cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// The place for peers cannot be had.
    #[error(transparent)]
    Peers(#[from] TcpError),
    /// The place for consoles, or for monitoring, cannot be had.
    #[error("listening on {address}: {source}; {} with {flag}", instead_of(.source))]
    Listen {
        address: String,
        /// The flag that chooses another.
        flag: &'static str,
        #[source]
        source: std::io::Error,
    },
    /// The audit log cannot be written.
    #[error("opening the audit log in {path}: {source}")]
    Audit {
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    /// The node ended while it was opened.
    #[error("{why}")]
    Halted {
        /// Why, and what to do.
        why: String,
        /// What kind of trouble it is.
        trouble: Trouble,
    },
}

impl From<StorageError> for HostError {
    fn from(error: StorageError) -> Self {
        Self::Halted { why: error.to_string(), trouble: Trouble::of(&error) }
    }
}

/// A node that runs.
pub struct Host {
    node: Arc<HostedNode>,
    peers: Peers,
    handle: driver::Handle<Asker>,
    server: ControlServer,
    writing: Writing,
    crashes: mpsc::Receiver<()>,
    observed: mpsc::Receiver<Observed>,
    files: SideFiles,
    #[cfg_attr(not(feature = "metrics"), expect(dead_code, reason = "only the port for monitoring is opened later"))]
    guard: Guard,
}

/// The files that are kept up to date beside the store while the node runs.
struct SideFiles {
    data_dir: PathBuf,
    addresses: AddressBook,
    lease: LeasePromise,
    token_file: Option<Following>,
}

/// Who is let in.
#[cfg_attr(not(feature = "metrics"), allow(dead_code, reason = "only the port for monitoring is opened later"))]
struct Guard {
    /// The name of the cluster, which labels the metrics.
    cluster: String,
    tls: Option<Arc<Tls>>,
    tokens: Option<LiveTokens>,
}

/// Starts a node; it is there when its store is open and both of its ports listen. Must be called within a tokio runtime.
pub async fn start(spec: HostSpec) -> Result<Host, HostError> {
    start_on(Arc::new(Tcp), spec).await
}

/// The same on another network.
pub async fn start_on(net: Arc<dyn Net>, spec: HostSpec) -> Result<Host, HostError> {
    let spec = spec.decided();
    preflight::check_members(&spec)?;
    let insecure = preflight::check_doors(&spec)?;
    let tokens = spec.token_file.as_deref().map(Tokens::read).transpose()?.map(LiveTokens::from);
    let tls = spec.tls.as_ref().map(|files| files.load(spec.id)).transpose()?;
    let (cluster, configuration) = joining::settle(&*net, tls.as_deref(), &spec).await?;
    let keys = ChaosKeys { cluster: cluster_id::allows_faults(cluster), node: spec.enable_chaos };
    let clean = Rules::new(spec.peers.keys().copied(), spec.link_delay_us);
    let clock = ClusterClock::new(spec.pace.cluster, spec.pace.real);
    let renewal = tls.as_ref().map(|tls| Arc::new(Renewal::new(Arc::clone(tls), spec.id)));
    let (observer, observed) = mpsc::channel(OBSERVED_MAX);
    let options = spec.options(configuration.clone());
    let lease = LeasePromise::read(&spec.data_dir, &options, &clock)?;
    let commands = (spec.machine)().commands();
    let (node, crashes) = hosted(&spec, commands, &clock, Timing::of(&options), insecure, renewal);
    let (audit, waiting) = Audit::waiting();
    let token_file = follow_token_file(&spec, tokens.as_ref(), &node, &audit)?;
    let guard = Guard { cluster: spec.cluster.clone(), tls: tls.clone(), tokens: tokens.clone() };
    let server = ServerSpec {
        node: Arc::clone(&node) as _,
        id: spec.id,
        cluster,
        name: spec.cluster.clone(),
        commands,
        clean: clean.clone(),
        keys,
        tokens,
        secure: tls.clone().map(console_door),
        insecure,
        audit,
        events: node.events.clone(),
    };
    let server = ControlServer::start(Arc::clone(&net), spec.control.clone(), server).await;
    let server =
        server.map_err(|source| HostError::Listen { address: spec.control.clone(), flag: "--control", source })?;
    let control = spec.advertise_control.clone().unwrap_or_else(|| server.address().to_string());
    node.set_control(control.clone());
    let known = Arc::new(KnownStores::open(&spec.data_dir)?);
    let addresses = AddressBook::open(&spec.data_dir);
    let peers = tcp::open(TcpSpec {
        net,
        clock,
        cluster,
        node: spec.id,
        listen: spec.listen.clone(),
        peers: spec.peers.clone(),
        heard: addresses.addresses(),
        seeds: spec.join.clone(),
        control,
        seed: spec.seed,
        rules: clean,
        tls,
        known: Arc::clone(&known) as _,
        settings: preflight::common_settings(&spec, &options, commands.name()),
        program: env!("CARGO_PKG_VERSION").to_owned(),
        version: spec.wire_version,
    })
    .await?;
    node.set_network(Arc::new(peers.clone()));
    let files = NodeFiles { identity: Identity { cluster, node: spec.id, configuration }, known, lease: lease.clone() };
    let mut handle = driver::start(driver_spec(&spec, options, files, &node, &peers, observer));
    opened(&mut handle, &node, &peers).await?;
    let writing = waiting.open(&spec.data_dir);
    let writing = writing.map_err(|source| HostError::Audit { path: spec.data_dir.clone(), source })?;
    let files = SideFiles { data_dir: spec.data_dir, addresses, lease, token_file };
    Ok(Host { node, peers, handle, server, writing, crashes, observed, files, guard })
}

fn follow_token_file(
    spec: &HostSpec,
    tokens: Option<&LiveTokens>,
    node: &HostedNode,
    audit: &Audit,
) -> Result<Option<Following>, TokenError> {
    let Some((tokens, path)) = tokens.zip(spec.token_file.as_ref()) else { return Ok(None) };
    node.set_tokens(tokens.clone());
    tokens.follow(path.clone(), audit.clone()).map(Some).map_err(|source| TokenError::Io { path: path.clone(), source })
}

/// The node as its consoles see it, and what asks for its crash.
fn hosted(
    spec: &HostSpec,
    commands: &'static dyn CommandSet,
    clock: &ClusterClock,
    timing: Timing,
    insecure: bool,
    renewal: Option<Arc<Renewal>>,
) -> (Arc<HostedNode>, mpsc::Receiver<()>) {
    let (ask_crash, crashes) = mpsc::channel(1);
    let node = HostedNode::new(HostedNodeSpec {
        id: spec.id,
        commands,
        members: spec.peers.iter().map(|(id, address)| (*id, address.clone())).collect(),
        clock: clock.clone(),
        timing,
        disk: FaultHandle::new(spec.seed ^ spec.id.0),
        crashes: ask_crash,
        insecure,
        renewal,
        folder: Some(spec.data_dir.clone()),
    });
    (Arc::new(node), crashes)
}

/// What is checked or written in the data directory when the store is opened.
struct NodeFiles {
    identity: Identity,
    known: Arc<KnownStores>,
    lease: LeasePromise,
}

/// Everything that the node's task needs.
fn driver_spec(
    spec: &HostSpec,
    options: Options,
    NodeFiles { identity, known, lease }: NodeFiles,
    node: &HostedNode,
    peers: &Peers,
    observer: mpsc::Sender<Observed>,
) -> driver::NodeSpec {
    let (network, dir, faults) = (peers.clone(), spec.data_dir.clone(), node.spec.disk.clone());
    let named: Vec<_> = spec.peers.keys().copied().collect();
    let (to_follow, connected, wire_version) = (peers.clone(), peers.clone(), spec.wire_version);
    let (id, events) = (spec.id, node.events.clone());
    let (is_followed, mut commands) = (node.events.commands_wanted(), CommandBudget::default());
    let (has_met_peers, storage) = (!known.list().is_empty(), spec.storage.clone());
    driver::NodeSpec {
        options,
        remembered: Remembered { committed: None, lease_ticks: lease.previous_ticks(), has_met_peers },
        seed: spec.seed,
        client_timeout_ticks: spec.client_timeout_ticks,
        open: Box::new(move |sleep| {
            let store = match &storage {
                Some(factory) => external_store::open(factory, &dir, &identity)?,
                None => Preloaded::new(Box::new(FjallStorage::open(&dir, &identity, FjallOptions::default())?))?,
            };
            let recovered = &store.loaded().expect("it was just loaded").recovered;
            let configuration = recovered.configuration(&identity.configuration);
            // A damaged log may have lost the entries that added the other members.
            if !(has_met_peers && recovered.quarantine.is_some()) {
                preflight::check_named(&dir, &named, &identity.configuration, configuration.clone())?;
            }
            // Before it connects: it has to tell by which entry it is a member, and to know who the others are.

            preflight::check_version(&dir, wire_version, &configuration)?;
            to_follow.follow(&configuration);
            // Durable before any peer hears of this start.
            known.begin(recovered.epoch)?;
            lease.extend()?;
            // From here on the folder is known to be ours.
            events.keep_journal(id, &dir);
            Ok(Box::new(Faulty::new(store, faults, sleep)) as Box<dyn Storage>)
        }),
        machine: Arc::clone(&spec.machine),
        clock: node.spec.clock.clone(),
        // Enough for a demo. A cluster in real use does not pay for it.
        reports_tail_until: crate::raft::Index(crate::node::TAIL_ENTRIES),
        idle_timer: Timer::of_system(),
        connect: Box::new(move |epoch, store| network.attach(epoch, store)),
        disk_faults: node.spec.disk.clone(),
        observer,
        wants_commands: Box::new(move |now_us| is_followed() && commands.take(now_us)),
        dropped: Arc::clone(&node.dropped),
        trace: spec.trace.as_ref().map(|sink| sink.of(spec.id)),
        versions: Box::new(move || connected.versions()),
    }
}

fn console_door(tls: Arc<Tls>) -> Secure {
    Arc::new(move |wire| {
        let tls = Arc::clone(&tls);
        Box::pin(async move { tls.accept_console(wire).await })
    })
}

/// Waits until the store is open; then the node takes part.
async fn opened(handle: &mut driver::Handle<Asker>, node: &HostedNode, peers: &Peers) -> Result<(), HostError> {
    let mut report = handle.report.clone();
    let ended = tokio::select! {
        seen = report.wait_for(Option::is_some) => match seen.map(drop) {
            Ok(()) => {
                node.opened(handle);
                node.follow(peers);
                return Ok(());
            }
            Err(_) => (&mut handle.ended).await,
        },
        ended = &mut handle.ended => ended,
    };
    Err(match end_of(ended) {
        Ended::Halted { why, trouble } => HostError::Halted { why, trouble },
        Ended::Stopped => HostError::Halted { why: "the node stopped".into(), trouble: Trouble::Violation },
    })
}

fn end_of(ended: Result<Ended, tokio::task::JoinError>) -> Ended {
    ended.unwrap_or_else(|panic| Ended::Halted {
        why: format!("the node's task failed: {panic}"),
        trouble: Trouble::Violation,
    })
}

impl Host {
    /// The node's reports. The channel closes when the node stops.
    pub(crate) fn reports(&self) -> tokio::sync::watch::Receiver<Option<Arc<driver::Report>>> {
        self.handle.report.clone()
    }

    /// Where it listens to peers.
    #[must_use]
    pub fn peer_address(&self) -> SocketAddr {
        self.peers.address()
    }

    /// Where it listens to consoles.
    #[must_use]
    pub fn control_address(&self) -> SocketAddr {
        self.server.address()
    }

    /// What is wrong for as long as the node runs; sentences for people.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        self.node.own_alarms().map(|problem| problem.text).collect()
    }

    /// What is to be done for a node that knows no members yet; a sentence for people.
    #[must_use]
    pub fn to_be_added(&self) -> Option<String> {
        let is_new = self.node.report()?.status.configuration.members().is_empty();
        let (id, address) = (self.node.spec.id, self.peers.address());
        let host = if address.ip().is_unspecified() { "HOST".to_owned() } else { address.ip().to_string() };
        let place = format!("{host}:{}", address.port());
        is_new.then(|| {
            format!(
                "{id} is waiting to be added: run `member add {id} {place}` on a console of its cluster, or \
                 `member replace` if it replaces a member"
            )
        })
    }

    /// Runs until `stop` is ready, a console crashes the node, or it ends by itself; then the store is closed. A leader that
    /// is stopped hands over first, unless `at_once` is ready.
    pub async fn run(self, stop: impl Future<Output = ()>, at_once: impl Future<Output = ()>) -> Ended {
        let Self { node, peers, mut handle, server, writing, mut crashes, mut observed, files, .. } = self;
        let SideFiles { data_dir, addresses, lease, token_file } = files;
        let id = node.spec.id;
        node.tell(ClusterEventKind::RunState { node: id, run_state: RunState::Running });
        node.tell_notes();
        let mut upkeep = std::pin::pin!(keep_up(&node, &peers, addresses));
        let mut shortening = std::pin::pin!(lease.shorten());
        let renewal = node.spec.renewal.clone();
        let mut watching = std::pin::pin!(async move {
            match renewal {
                Some(renewal) => renewal.watch().await,
                None => std::future::pending().await,
            }
        });
        let mut stop = std::pin::pin!(async {
            stop.await;
            tokio::select! {
                () = at_once => {}
                _ = tokio::time::timeout(HAND_OVER_WITHIN, node.hand_over()) => {}
            }
        });
        let mut report = handle.report.clone();
        let mut batch = Vec::new();
        let by_itself = loop {
            tokio::select! {
                () = &mut stop => break None,
                Some(()) = crashes.recv() => preflight::kill_ourselves(),
                ended = &mut handle.ended => break Some(end_of(ended)),
                count = observed.recv_many(&mut batch, 256) => if count > 0 {
                    for one in batch.drain(..) {
                        node.observed(one);
                    }
                },
                never = &mut watching => match never {},
                Ok(()) = report.changed() => node.follow(&peers),
                never = &mut upkeep => match never {},
                never = &mut shortening => match never {},
            }
        };
        while let Ok(one) = observed.try_recv() {
            node.observed(one);
        }
        let ended = if let Some(ended) = by_itself {
            last_words(&node, &peers, &data_dir, &ended).await;
            ended
        } else {
            node.write_down_end();
            handle.stop(Stop::Shutdown);
            let ended = tokio::time::timeout(CLOSE_WITHIN, &mut handle.ended).await;
            peers.detach();
            let late = || Ended::Halted {
                why: "the disk did not finish its writes in time; they may be lost, as after a crash".into(),
                trouble: Trouble::Disk,
            };
            ended.map_or_else(|_| late(), end_of)
        };
        drop(token_file);
        put_away(server, writing, node.events.clone()).await;
        ended
    }
}

/// Once a second: follows the members, writes their addresses down, and tells what was dropped.
async fn keep_up(node: &HostedNode, peers: &Peers, mut addresses: AddressBook) -> Infallible {
    let mut within = UPKEEP_EVERY;
    loop {
        node.follow(peers);
        addresses.keep(peers.addresses());
        // A command that connects only briefly must find a recent measurement.
        node.data_bytes();
        for (from, to, kind, count) in peers.take_drops() {
            node.tell(ClusterEventKind::Dropped { from, to, kind, count });
        }
        within = match tokio::time::timeout(within, node.spec.clock.idle_second()).await {
            Ok(()) => Duration::from_micros(IDLE_SECOND_WITHIN_US),
            Err(_) => UPKEEP_EVERY,
        };
    }
}

/// Ends what writes and listens beside the node.
async fn put_away(server: ControlServer, writing: Writing, events: EventBus) {
    // The audit log ends when the last task of the control port has.
    drop(server);
    let close = tokio::task::spawn_blocking(move || {
        writing.finish();
        events.close_journal();
    });
    let _ = tokio::time::timeout(FORGET_WITHIN, close).await;
}

/// Tells why a node ended by itself, for as long as it takes to be heard.
async fn last_words(node: &HostedNode, peers: &Peers, data_dir: &Path, ended: &Ended) {
    let Ended::Halted { why, trouble } = ended else { return peers.detach() };
    let id = node.spec.id;
    let is_violation = node.violation().is_some_and(|evidence| evidence == *why);
    if is_violation {
        preflight::note_violation(data_dir, why);
    }
    tracing::error!(node = %id, %why, "the node halted");
    let run_state = RunState::Halted { why: why.clone() };
    node.set_run_state(run_state.clone());
    node.tell(ClusterEventKind::RunState { node: id, run_state });
    if *trouble != Trouble::Removed {
        peers.announce_halt(why, is_violation).await;
    }
    if *trouble == Trouble::Removed {
        preflight::note_removal(data_dir, why);
    } else {
        // A leader that was removed has asked another node to lead: only that may still arrive.
        peers.detach();
    }
    tokio::time::sleep(LAST_WORDS).await;
    peers.detach();
}

/// Whether there is a node in the folder that has joined its cluster: it learns its members from the log.
#[must_use]
pub fn has_joined(data_dir: &Path) -> bool {
    preflight::identity(data_dir).is_some_and(|record| record.configuration.members().is_empty())
}

/// Whether the node in the folder was removed from its cluster.
#[must_use]
pub fn was_removed(data_dir: &Path) -> bool {
    data_dir.join(preflight::REMOVED).exists()
}

/// The log of a node, in its folder.
#[must_use]
pub fn log_file(data_dir: &Path) -> PathBuf {
    data_dir.join("raft-tui.log")
}
