//! Hosts one node, together with its store, its peer connections and its control port.
//!
//! Everything runs on the caller's runtime. Nothing is written into the data directory until the
//! store has confirmed that the directory belongs to this node.
//!
//! An empty directory only becomes a new node if the operator asks for that (`bootstrap` or
//! `join`). Other machines can only connect with authentication and encryption, unless `insecure`
//! is set.

mod address_book;
mod bootstrap;
mod command_budget;
mod control_port;
mod crashed;
mod delays;
mod disk_space;
mod error;
mod external_store;
mod lease_promise;
pub(crate) mod memory;
#[cfg(feature = "metrics")]
mod monitoring;
mod permissions;
mod preflight;
pub mod recovery;
pub(crate) mod service;

use std::convert::Infallible;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::mpsc;

use super::NodeConfig;
use super::control::audit::AuditWriter;
use super::control::leases::SavedLeases;
use super::control::live_tokens::{LiveTokens, TokenFileWatcher};
use super::control::port::{ControlServer, EventBus};
use crate::model::{ClusterEventKind, RunState};
use crate::node::ClientOutcome;
use crate::node::driver::{self, ClientRequest, Observed, Stop};
pub use crate::node::driver::{Ended, HaltReason};
use crate::raft::{Options, Remembered, Term};
use crate::storage::faulty::Faulty;
use crate::storage::fjall::FjallStorage;
use crate::storage::peer_stores::PeerStores;
use crate::storage::preloaded::Preloaded;
use crate::storage::{Identity, Storage, holds_a_store};
use crate::transport::clock::IDLE_SECOND_TIMEOUT_US;
use crate::transport::net::{Net, Tcp};
use crate::transport::tcp::Halt;
use crate::transport::tcp::standing::MEETING_FILE;
use crate::transport::tcp::{self, Peers, TcpSpec};
use crate::transport::timer::Timer;
use crate::transport::tls::Tls;
use address_book::AddressBook;
use command_budget::CommandBudget;
use control_port::{ControlPort, Credentials, base_rules};
pub(crate) use crashed::{CrashedHost, Handover, NodeProcess};
pub(crate) use error::HostError;
use lease_promise::LeasePromise;
#[cfg(feature = "metrics")]
pub(crate) use monitoring::Monitoring;
pub(crate) use preflight::check;
use service::{Caller, HostedNode};

/// The time that a leader gets to transfer leadership on shutdown.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(2);

/// The time that the node gets to close its store on shutdown.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(5);

/// On shutdown, how long to wait for the control port, audit log and journal to close. The store is
/// already closed by then.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(1);

/// How long a halted node keeps running, so that consoles can learn why it halted.
const HALT_GRACE: Duration = Duration::from_millis(400);

/// The real time between two rounds of [`run_maintenance`].
const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);

/// The delay before a cluster without a leader tries again to prove that it runs.
const PROOF_RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// The capacity of the queue of events from the node's driver.
const EVENT_QUEUE_CAPACITY: usize = 8_192;

/// A running node.
pub(crate) struct Host {
    node: Arc<HostedNode>,
    peers: Peers,
    handle: driver::Handle<Caller>,
    server: ControlServer,
    audit_writer: AuditWriter,
    crashes: mpsc::Receiver<()>,
    observed: mpsc::Receiver<Observed>,
    files: SideFiles,
    #[cfg_attr(not(feature = "metrics"), expect(dead_code, reason = "only the monitoring port reads it"))]
    monitoring: MonitoringConfig,
}

/// The files, other than the store, that a running node updates or watches.
struct SideFiles {
    data_dir: PathBuf,
    addresses: AddressBook,
    lease: LeasePromise,
    token_file: Option<TokenFileWatcher>,
}

/// The credentials and settings that the monitoring port needs.
#[cfg_attr(not(feature = "metrics"), allow(dead_code, reason = "only the monitoring port reads it"))]
struct MonitoringConfig {
    address: Option<String>,
    /// The cluster name, used as a label on the metrics.
    cluster: String,
    tls: Option<Arc<Tls>>,
    tokens: Option<LiveTokens>,
}

/// Starts a node, and returns once its store is open and both ports are listening. Must be called
/// within a Tokio runtime.
pub(crate) async fn start(config: NodeConfig) -> Result<Host, HostError> {
    start_on(Arc::new(Tcp), config).await
}

/// Like [`start`], but uses the given network instead of TCP.
pub(crate) async fn start_on(net: Arc<dyn Net>, config: NodeConfig) -> Result<Host, HostError> {
    let config = config.resolve_bootstrap_once();
    preflight::check_settings(&config)?;
    let credentials = Credentials::load(&config)?;
    let tls = credentials.tls.clone();
    let (cluster, configuration) = bootstrap::resolve_cluster(&*net, tls.as_deref(), &config).await?;
    let (observer, observed) = mpsc::channel(EVENT_QUEUE_CAPACITY);
    let options = config.raft_options(configuration.clone());
    let ControlPort { node, server, crashes, audit_queue, token_file, monitoring } =
        ControlPort::open(Arc::clone(&net), &config, cluster, &options, credentials).await?;
    let clock = node.spec.clock.clone();
    let lease = LeasePromise::read(&config.data_dir, &options, &clock)?;
    let control = config.advertise_control.clone().unwrap_or_else(|| server.address().to_string());
    node.set_control(control.clone());
    let known = Arc::new(PeerStores::open(&config.data_dir)?);
    let addresses = AddressBook::open(&config.data_dir);
    let peers = tcp::open(TcpSpec {
        net,
        clock,
        cluster,
        node: config.id,
        listen: config.listen.clone(),
        peers: config.peers.clone(),
        previous_addresses: addresses.addresses(),
        seeds: config.join.clone(),
        control,
        seed: config.seed,
        rules: base_rules(&config),
        tls,
        peer_records: Arc::clone(&known) as _,
        settings: preflight::common_settings(&config, &options, node.spec.commands.name()),
        release: env!("CARGO_PKG_VERSION").to_owned(),
    })
    .await?;
    node.set_network(Arc::new(peers.clone()));
    let files =
        NodeFiles { identity: Identity { cluster, node: config.id, configuration }, known, lease: lease.clone() };
    let mut handle = driver::start(driver_spec(&config, options, files, &node, &peers, observer));
    wait_until_open(&mut handle, &node, &peers).await?;
    let audit_writer = audit_queue.open(&config.data_dir);
    let audit_writer = audit_writer.map_err(|source| HostError::Audit { path: config.data_dir.clone(), source })?;
    let files = SideFiles { data_dir: config.data_dir, addresses, lease, token_file };
    Ok(Host { node, peers, handle, server, audit_writer, crashes, observed, files, monitoring })
}

/// The node's records in its data directory. They are checked or written when the store is opened.
struct NodeFiles {
    identity: Identity,
    known: Arc<PeerStores>,
    lease: LeasePromise,
}

/// Builds the configuration of the node's driver task.
fn driver_spec(
    config: &NodeConfig,
    options: Options,
    NodeFiles { identity, known, lease }: NodeFiles,
    node: &HostedNode,
    peers: &Peers,
    observer: mpsc::Sender<Observed>,
) -> driver::NodeSpec {
    let network = peers.clone();
    let dir = config.data_dir.clone();
    let faults = node.spec.disk.clone();
    let listed: Vec<_> = config.peers.keys().copied().collect();
    let membership = peers.clone();
    let connected = peers.clone();
    let id = config.id;
    let events = node.events.clone();
    let commands_wanted = node.events.commands_wanted();
    let mut commands = CommandBudget::default();
    let has_met_peers = !known.list().is_empty();
    let storage = config.storage.clone();
    driver::NodeSpec {
        options,
        remembered: Remembered { committed: None, lease_ticks: lease.previous_ticks(), has_met_peers },
        seed: config.seed,
        client_timeout_ticks: config.client_timeout_ticks,
        open: Box::new(move |sleep| {
            let store = match &storage {
                Some(factory) => external_store::open(factory, &dir, &identity)?,
                None => Preloaded::new(Box::new(FjallStorage::open_for_node(&dir, &identity, None)?))?,
            };
            let recovered = &store.loaded().expect("it was just loaded").recovered;
            let configuration = recovered.configuration(&identity.configuration);
            // Skip the `--peers` check if the log is damaged and the node has had peers. The log
            // may have lost the entries that added them, so a mismatch would prove nothing.
            if !(has_met_peers && recovered.quarantine.is_some()) {
                preflight::check_listed_members(&dir, &listed, &identity.configuration, configuration.clone())?;
            }
            // The transport needs the member list before the node connects, and announces the
            // configuration's log index in its handshakes.
            membership.apply_configuration(&configuration);
            // A node that has a term has met the others, even if it could not delete the file.
            if recovered.hard_state.current_term > Term::ZERO {
                known.write_file(MEETING_FILE, None)?;
            } else if known.incarnations().is_empty() && configuration.members().len() > 1 {
                known.write_file(MEETING_FILE, Some(""))?;
            }
            // The node's new epoch (start count) must be durable before any peer sees it.
            known.record_incarnation(recovered.epoch)?;
            lease.extend()?;
            // From here on, the data directory is known to belong to this node.
            events.open_journal(id, &dir);
            Ok(Box::new(Faulty::new(store, faults, sleep)) as Box<dyn Storage>)
        }),
        data_dir: Some(config.data_dir.clone()),
        machine: Arc::clone(&config.machine),
        clock: node.spec.clock.clone(),
        // Only demos display the newest log entries. Report them only in slow motion or while the
        // log is short, so that a production cluster avoids the cost.
        reports_tail_until: crate::raft::Index(if config.pace.is_slow() {
            u64::MAX
        } else {
            crate::node::TAIL_ENTRIES
        }),
        idle_timer: if node.spec.clock.is_virtual() { Timer::default() } else { Timer::system() },
        connect: Box::new(move |epoch, store| network.attach(epoch, store)),
        disk_faults: node.spec.disk.clone(),
        observer,
        wants_commands: Box::new(move |now| commands_wanted() && commands.take(now)),
        dropped: Arc::clone(&node.dropped),
        trace: config.trace.as_ref().map(|sink| sink.for_node(config.id)),
        is_connected: Box::new(move |peer| connected.is_connected(peer)),
        measure_memory: Box::new(memory::for_guard()),
    }
}

/// Waits until the node has opened its store, then attaches the node to its control port and peers.
async fn wait_until_open(
    handle: &mut driver::Handle<Caller>,
    node: &HostedNode,
    peers: &Peers,
) -> Result<(), HostError> {
    let mut report = handle.report.clone();
    let ended = tokio::select! {
        // A node may halt right after it has opened its store, for example because it was removed.
        // It still counts as open, so that `Host::run` records why it halted.
        biased;
        seen = report.wait_for(Option::is_some) => match seen.map(drop) {
            Ok(()) => {
                node.mark_open(handle);
                node.update_peers(peers);
                return Ok(());
            }
            Err(_) => (&mut handle.ended).await,
        },
        ended = &mut handle.ended => ended,
    };
    Err(match into_ended(ended) {
        Ended::Halted { message, reason } => HostError::Halted { message, reason },
        Ended::Stopped => HostError::Halted { message: "the node stopped".into(), reason: HaltReason::Violation },
    })
}

fn into_ended(ended: Result<Ended, tokio::task::JoinError>) -> Ended {
    ended.unwrap_or_else(|panic| Ended::Halted {
        message: format!("the node's task failed: {panic}").into(),
        reason: HaltReason::Violation,
    })
}

impl Host {
    pub(crate) const fn node(&self) -> &Arc<HostedNode> {
        &self.node
    }

    /// The node's reports. The channel closes when the node stops.
    pub(crate) fn reports(&self) -> tokio::sync::watch::Receiver<Option<Arc<driver::Report>>> {
        self.handle.report.clone()
    }

    /// Returns the address on which the node listens for peers.
    pub(crate) fn peer_address(&self) -> SocketAddr {
        self.peers.address()
    }

    /// Returns the address on which the node listens for consoles.
    pub(crate) fn control_address(&self) -> SocketAddr {
        self.server.address()
    }

    /// Continues the faults that were active before a timed crash.
    pub(crate) fn restore_leases(&self, leases: SavedLeases) {
        self.server.state().restore_leases(leases);
    }

    /// Returns the node's alarms about its own configuration, as messages for the operator.
    pub(crate) fn warnings(&self) -> Vec<String> {
        self.node.local_alarms().map(|problem| problem.text.into()).collect()
    }

    /// Returns instructions for adding this node to its cluster, if it does not know any members
    /// yet.
    pub(crate) fn join_instructions(&self) -> Option<String> {
        let is_new = self.node.report()?.status.configuration.members().is_empty();
        let id = self.node.spec.id;
        let address = self.peers.address();
        let host = if address.ip().is_unspecified() { "HOST".to_owned() } else { address.ip().to_string() };
        let endpoint = format!("{host}:{}", address.port());
        is_new.then(|| {
            format!(
                "{id} is waiting to be added: run `member add {id} {endpoint}` on a console of its cluster, or \
                 `member replace` if it replaces a member"
            )
        })
    }

    /// Runs until `stop` completes, a console crashes the node, or the node halts, and then closes
    /// the store. After `stop`, a leader first transfers leadership. If `immediate` completes, the
    /// node stops without waiting for the transfer.
    pub(crate) async fn run(self, stop: impl Future<Output = ()>, immediate: impl Future<Output = ()>) -> Ended {
        let Self { node, peers, mut handle, server, audit_writer, mut crashes, mut observed, files, .. } = self;
        let SideFiles { data_dir, addresses, lease, token_file } = files;
        let id = node.spec.id;
        node.emit(ClusterEventKind::RunState { node: id, run_state: RunState::Running });
        node.emit_store_notes();
        let mut maintenance = std::pin::pin!(run_maintenance(&node, &peers, addresses));
        let mut proofs = std::pin::pin!(outlive_successors(&node, &peers));
        let mut last_index = None;
        let mut delay_meter = std::pin::pin!(node.delays.run());
        let mut lease_shortening = std::pin::pin!(lease.shorten());
        let mut certificate_watch = std::pin::pin!(node.watch_certificates());
        let mut stop = std::pin::pin!(async {
            stop.await;
            tokio::select! {
                () = immediate => {}
                _ = tokio::time::timeout(TRANSFER_TIMEOUT, node.step_down()) => {}
            }
        });
        let mut report = handle.report.clone();
        let mut batch = Vec::new();
        let halted = loop {
            tokio::select! {
                () = &mut stop => break None,
                Some(()) = crashes.recv() => crashed::kill(&node).await,
                () = server.state().crash_is_due() => crashed::crash(&node, &server).await,
                ended = &mut handle.ended => break Some(into_ended(ended)),
                count = observed.recv_many(&mut batch, 256) => if count > 0 {
                    for observation in batch.drain(..) {
                        node.forward_event(observation);
                    }
                },
                never = &mut certificate_watch => match never {},
                Ok(()) = report.changed() => {
                    node.update_peers(&peers);
                    let last = report.borrow().as_ref().map(|report| report.status.last.index);
                    if std::mem::replace(&mut last_index, last) != last {
                        node.delays.keep_running();
                    }
                }
                never = &mut maintenance => match never {},
                never = &mut proofs => match never {},
                never = &mut delay_meter => match never {},
                never = &mut lease_shortening => match never {},
            }
        };
        while let Ok(observation) = observed.try_recv() {
            node.forward_event(observation);
        }
        let ended = if let Some(ended) = halted {
            if let Ended::Halted { message, reason } = &ended
                && reason.is_injected()
            {
                crashed::wait_after_halt(&node, &server, message, *reason).await;
            }
            report_halt(&node, &peers, &data_dir, &ended).await;
            ended
        } else {
            node.journal_shutdown();
            handle.stop(Stop::Shutdown);
            let ended = tokio::time::timeout(CLOSE_TIMEOUT, &mut handle.ended).await;
            peers.detach();
            let timed_out = || Ended::Halted {
                message: "the disk did not finish its writes in time; they may be lost, as after a crash".into(),
                reason: HaltReason::Disk,
            };
            ended.map_or_else(|_| timed_out(), into_ended)
        };
        drop(token_file);
        close_services(server, audit_writer, node.events.clone()).await;
        ended
    }
}

/// Updates the peer set, saves the peer addresses and reports dropped messages, once per second.
async fn run_maintenance(node: &HostedNode, peers: &Peers, mut addresses: AddressBook) -> Infallible {
    let mut interval = MAINTENANCE_INTERVAL;
    loop {
        node.update_peers(peers);
        addresses.save(peers.addresses());
        // This call refreshes the cached size of the data directory. Without it, a CLI command that
        // connects only briefly would see an outdated size.
        node.data_bytes();
        for (from, to, kind, count) in peers.take_drops() {
            node.emit(ClusterEventKind::Dropped { from, to, kind, count });
        }
        interval = match tokio::time::timeout(interval, node.spec.clock.idle_second()).await {
            Ok(()) => Duration::from_micros(IDLE_SECOND_TIMEOUT_US),
            Err(_) => MAINTENANCE_INTERVAL,
        };
    }
}

/// Proves that the cluster runs, whenever a member has found a successor of it.
async fn outlive_successors(node: &HostedNode, peers: &Peers) -> Infallible {
    loop {
        let successors = peers.unproven_successors().await;

        // A barrier passes once a majority has answered heartbeats that were sent after it began.
        if let Ok(ClientOutcome::Value { .. }) = node.request(ClientRequest::Barrier).await {
            peers.outlive(successors);
        } else {
            tokio::time::sleep(PROOF_RETRY_INTERVAL).await;
        }
    }
}

/// Stops the control server, and closes the audit log and the journal.
async fn close_services(server: ControlServer, audit_writer: AuditWriter, events: EventBus) {
    // The audit writer exits once the last control port task has dropped its handle.
    server.close().await;
    let close = tokio::task::spawn_blocking(move || {
        audit_writer.finish();
        events.close_journal();
    });
    let _ = tokio::time::timeout(CLEANUP_TIMEOUT, close).await;
}

/// Reports why the node halted to peers and consoles, and waits briefly so that they receive it.
async fn report_halt(node: &HostedNode, peers: &Peers, data_dir: &Path, ended: &Ended) {
    let Ended::Halted { message: why, reason } = ended else { return peers.detach() };
    let id = node.spec.id;
    let is_violation = *reason == HaltReason::Violation && node.violation().is_some();
    if is_violation {
        preflight::record_violation(data_dir, why);
    }
    tracing::error!(node = %id, %why, "the node halted");
    let run_state = RunState::Halted { reason: why.clone(), cause: Some(*reason) };
    node.set_run_state(run_state.clone());
    node.emit(ClusterEventKind::RunState { node: id, run_state });
    if *reason != HaltReason::Removed {
        peers.announce_halt(Halt { message: why.to_string(), cause: *reason, is_violation }).await;
    }
    if *reason == HaltReason::Removed {
        preflight::record_removal(data_dir, why);
    } else {
        // Disconnect from the peers now. A removed node stays connected until after the sleep
        // below. If it was the leader, its `TimeoutNow` must still reach its successor.
        peers.detach();
    }
    tokio::time::sleep(HALT_GRACE).await;
    peers.detach();
}

/// Returns whether the data directory holds a node that joined an existing cluster, and therefore
/// learns the membership from the log.
pub(crate) fn has_joined(data_dir: &Path) -> bool {
    preflight::identity(data_dir).is_some_and(|record| record.configuration.members().is_empty())
}

/// Returns whether a node with this data directory must be given a list of peers.
pub(crate) fn needs_peers(data_dir: &Path) -> bool {
    if preflight::identity(data_dir).is_some() {
        return !has_joined(data_dir);
    }
    // If a directory has a node's files, or may have them, but does not show whose they are, the
    // start fails because of the directory. Asking for peers would hide that.
    let is_hidden = data_dir.join("fence").try_exists().is_err();
    !is_hidden && !holds_a_store(data_dir)
}

/// Returns whether the node in the data directory was removed from its cluster.
pub(crate) fn was_removed(data_dir: &Path) -> bool {
    data_dir.join(preflight::REMOVED).exists()
}

/// Returns the path of the diagnostic log file in a data directory.
pub(crate) fn log_file(data_dir: &Path) -> PathBuf {
    data_dir.join("raft-tui.log")
}
