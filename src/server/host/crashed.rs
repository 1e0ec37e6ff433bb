//! A crash that a console can undo.
//!
//! The node's process replaces itself with a new run of raft-tui. Like a killed process, it loses its
//! memory, its connections and its unwritten data. But it keeps its process ID, so no supervisor steps
//! in. The new run opens only the control and monitoring ports, waits until the lease of the fault has
//! ended, and then starts as usual.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::service::HostedNode;
use super::{ControlPort, Credentials, HaltReason, HostError, MonitoringConfig, close_services};
use super::{disk_space, lease_promise, preflight};
use crate::model::{Message, RunState};
use crate::raft::Configuration;
use crate::server::NodeConfig;
use crate::server::control::audit::AuditWriter;
use crate::server::control::leases::SavedLeases;
use crate::server::control::live_tokens::TokenFileWatcher;
use crate::server::control::port::{ControlServer, NodeService as _};
use crate::server::control::protocol::Member;
use crate::storage::peer_stores::PeerStores;
use crate::storage::{DirectoryLock, lock_directory};
use crate::transport::net::Tcp;
use crate::util::facts::Facts;
use crate::util::time::RealTime;

/// The time that a reply and a new run state get to reach the consoles, before their connections close.
const ANNOUNCEMENT_TIME: Duration = Duration::from_millis(50);

/// The process that runs a node and nothing else.
pub(crate) trait NodeProcess: Send + Sync {
    /// Returns the settings that a new run would have, or why that run might fail. This reads files.
    fn next_config(&self) -> Result<NodeConfig, String>;

    /// Replaces the process with a new run, and returns only if that fails.
    fn replace(&self, handover: Handover) -> io::Error;

    /// Whether the console that started the process restarts it after a halt.
    fn belongs_to_console(&self) -> bool;
}

/// What the new run of a process learns from the old one. Every viewer may know all of it.
#[derive(Serialize, Deserialize)]
pub(crate) struct Handover {
    run_state: RunState,
    /// The facts of `run_state`.
    #[serde(default)]
    facts: Facts,
    members: Vec<Member>,
    pub(crate) leases: SavedLeases,
}

/// Makes the checks of a start in advance. `members` is the node's present configuration.
pub(super) fn check_return(process: &dyn NodeProcess, members: Configuration) -> Result<(), String> {
    let config = process.next_config()?;
    preflight::check(&config).map_err(|error| error.to_string())?;
    let NodeConfig { data_dir, peers, .. } = config.resolve_bootstrap_once();
    let identity = preflight::identity(&data_dir).ok_or("its data directory has been moved or damaged")?;
    let listed: Vec<_> = peers.into_keys().collect();
    preflight::check_listed_members(&data_dir, &listed, &identity.configuration, members)
        .map_err(|error| error.to_string())?;
    lease_promise::read_promised_ms(&data_dir).map_err(|error| error.to_string())?;
    PeerStores::open(&data_dir).map_err(|error| error.to_string())?;
    let space = rustix::fs::statvfs(&data_dir).map_err(|error| format!("its free space is unknown: {error}"))?;
    disk_space::check_room_to_start(&space)
}

/// Ends the process permanently, once the journal has had its time to note that this was requested.
pub(super) async fn kill(node: &HostedNode) -> ! {
    node.journal_run_state(RunState::Crashed { at: RealTime::ZERO });
    tokio::time::sleep(ANNOUNCEMENT_TIME).await;
    preflight::kill_process()
}

/// Crashes the running node. Returns only if that fails, and the node then keeps running.
pub(super) async fn crash(node: &HostedNode, server: &ControlServer) {
    let run_state = RunState::Crashed { at: RealTime::ZERO };
    node.journal_run_state(run_state.clone());
    let error = replace_process(node, server, run_state).await;
    tracing::error!(%error, "the node cannot crash as requested, and keeps running");
    node.set_run_state(RunState::Running);
    server.state().cancel_crash(&error.to_string());
}

/// Keeps a node down that an injected disk fault has halted. Returns only if the node has to exit instead.
pub(super) async fn wait_after_halt(node: &HostedNode, server: &ControlServer, reason: &Message, cause: HaltReason) {
    if node.process().is_none_or(|process| process.belongs_to_console()) {
        return;
    }
    if let Err(refused) = node.check_return().await {
        return tracing::warn!("the node exits after an injected fault: {refused}");
    }
    tracing::error!(node = %node.spec.id, why = %reason, "the node halted");
    let run_state = RunState::Halted { reason: reason.clone(), cause: Some(cause) };
    node.journal_run_state(run_state.clone());
    server.state().hold_after_halt();
    let error = replace_process(node, server, run_state).await;
    tracing::warn!(%error, "the node exits after an injected fault");
}

async fn replace_process(node: &HostedNode, server: &ControlServer, mut run_state: RunState) -> io::Error {
    let Some(process) = node.process() else { return io::ErrorKind::Unsupported.into() };
    announce(node, server, run_state.clone()).await;
    let facts = Facts::of(&mut run_state);
    process.replace(Handover { run_state, facts, members: node.members(), leases: server.state().save_leases() })
}

async fn announce(node: &HostedNode, server: &ControlServer, run_state: RunState) {
    node.set_run_state(run_state);
    server.state().publish_now();
    tokio::time::sleep(ANNOUNCEMENT_TIME).await;
}

/// A node that a fault keeps down.
pub(crate) struct CrashedHost {
    pub(super) node: Arc<HostedNode>,
    #[cfg_attr(not(feature = "metrics"), expect(dead_code, reason = "only the monitoring port reads it"))]
    pub(super) monitoring: MonitoringConfig,
    server: ControlServer,
    audit_writer: AuditWriter,
    token_file: Option<TokenFileWatcher>,
    _lock: DirectoryLock,
}

impl CrashedHost {
    /// Locks the data directory and opens the control port. It leaves the store as the crash has left it.
    pub(crate) async fn start(config: &NodeConfig, handover: Handover) -> Result<Self, HostError> {
        let path = &config.data_dir;
        let lock = lock_directory(path).map_err(|error| HostError::Halted {
            message: error.to_string().into(),
            reason: HaltReason::from_storage_error(&error),
        })?;
        let identity = preflight::identity(path).ok_or_else(|| HostError::NotBootstrapped { path: path.clone() })?;
        let options = config.raft_options(identity.configuration);
        let ControlPort { node, server, audit_queue, token_file, monitoring, .. } =
            ControlPort::open(Arc::new(Tcp), config, identity.cluster, &options, Credentials::load(config)?).await?;
        let audit_writer = audit_queue.open(path).map_err(|source| HostError::Audit { path: path.clone(), source })?;
        server.state().restore_leases(handover.leases);
        let mut run_state = handover.run_state;
        handover.facts.restore(&mut run_state);
        node.set_run_state(run_state);
        node.mark_waiting(handover.members);
        Ok(Self { node, monitoring, server, audit_writer, token_file, _lock: lock })
    }

    /// Serves consoles until no fault keeps the node down. Returns the faults that are still active.
    pub(crate) async fn wait(self) -> SavedLeases {
        tokio::select! {
            () = self.server.state().released() => {}
            never = self.node.watch_certificates() => match never {},
        }
        announce(&self.node, &self.server, RunState::Starting).await;
        let leases = self.server.state().save_leases();
        drop(self.token_file);
        close_services(self.server, self.audit_writer, self.node.events.clone()).await;
        leases
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use tempfile::TempDir;

    use super::*;
    use crate::raft::NodeId;
    use crate::storage::Identity;
    use crate::storage::fence::Fence;
    use crate::storage::files::OsFiles;
    use crate::transport::cluster_id;

    /// A process whose next run would have these settings.
    struct NextRun(NodeConfig);

    impl NodeProcess for NextRun {
        fn next_config(&self) -> Result<NodeConfig, String> {
            Ok(self.0.clone())
        }

        fn replace(&self, _: Handover) -> io::Error {
            io::ErrorKind::Unsupported.into()
        }

        fn belongs_to_console(&self) -> bool {
            false
        }
    }

    /// Returns the directory and the settings of a single node that would come back.
    fn single_node() -> (TempDir, NodeConfig) {
        let dir = tempfile::tempdir().unwrap();
        let config = NodeConfig {
            id: NodeId(1),
            peers: [(NodeId(1), "127.0.0.1:1".to_owned())].into(),
            listen: "127.0.0.1:0".to_owned(),
            data_dir: dir.path().to_owned(),
            bootstrap_once: true,
            ..NodeConfig::default()
        };
        let configuration = Configuration::first(1);
        let cluster = cluster_id::derive(&config.cluster, &configuration, false);
        let identity = Identity { cluster, node: config.id, configuration };
        Fence::create(&OsFiles, &dir.path().join("fence"), &identity, 1).unwrap();
        assert_eq!(check_return(&NextRun(config.clone()), Configuration::first(1)), Ok(()));
        (dir, config)
    }

    #[track_caller]
    fn assert_refused(config: NodeConfig, reason: &str) {
        let refusal = check_return(&NextRun(config), Configuration::first(1)).unwrap_err();
        assert!(refusal.contains(reason), "{refusal}");
    }

    #[test]
    fn crash_is_refused_if_the_settings_no_longer_fit_the_data() {
        let (_dir, config) = single_node();
        assert_refused(NodeConfig { cluster: "other".to_owned(), ..config.clone() }, "does not belong to cluster");
        let peers = [1, 2].map(|id| (NodeId(id), format!("127.0.0.1:{id}"))).into();
        assert_refused(NodeConfig { peers, ..config }, "initial or current members");
    }

    #[test]
    fn crash_is_refused_if_the_node_would_be_founded_again() {
        let (dir, config) = single_node();
        fs::remove_file(dir.path().join("fence")).unwrap();
        assert_refused(config, "moved or damaged");
    }

    #[test]
    fn crash_is_refused_if_a_file_that_only_a_start_reads_is_damaged() {
        for name in ["lease", "peers"] {
            let (dir, config) = single_node();
            let path = dir.path().join(name);
            fs::write(&path, "damaged").unwrap();
            assert_refused(config, path.to_str().unwrap());
        }
    }
}
