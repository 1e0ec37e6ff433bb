//! Opens the control port of a node, whether the node is about to run or a fault keeps it down.

use std::sync::Arc;

use rustix::process::{Resource, getrlimit};
use tokio::sync::mpsc;

use super::service::{HostedNode, HostedNodeSpec};
use super::{HostError, MonitoringConfig, preflight};
use crate::model::Setting;
use crate::model::policy::ChaosFlags;
use crate::raft::Options;
use crate::server::control::audit::{Audit, AuditQueue};
use crate::server::control::live_tokens::{LiveTokens, TokenFileWatcher};
use crate::server::control::port::{ControlConfig, ControlServer, LocalUsers, TlsAcceptor};
use crate::server::control::tokens::{TokenError, Tokens};
use crate::server::{NodeConfig, Timing};
use crate::storage::faulty::FaultHandle;
use crate::transport::clock::ClusterClock;
use crate::transport::cluster_id;
use crate::transport::faults::Rules;
use crate::transport::net::Net;
use crate::transport::renewal::Renewal;
use crate::transport::tls::Tls;

/// What protects the ports of a node.
pub(super) struct Credentials {
    tokens: Option<LiveTokens>,
    pub(super) tls: Option<Arc<Tls>>,
    /// Whether other machines can connect without authentication or encryption.
    insecure: bool,
}

impl Credentials {
    pub(super) fn load(config: &NodeConfig) -> Result<Self, HostError> {
        let insecure = preflight::check_exposure(config)?;
        let tokens = config.token_file.as_deref().map(Tokens::read).transpose()?.map(LiveTokens::from);
        let tls = config.tls.as_ref().map(|files| files.load(config.id)).transpose()?;
        Ok(Self { tokens, tls, insecure })
    }
}

/// An open control port, whose node has no store and no peers yet.
pub(super) struct ControlPort {
    pub(super) node: Arc<HostedNode>,
    pub(super) server: ControlServer,
    /// Gets a message when a console asks to kill the process.
    pub(super) crashes: mpsc::Receiver<()>,
    pub(super) audit_queue: AuditQueue,
    pub(super) token_file: Option<TokenFileWatcher>,
    pub(super) monitoring: MonitoringConfig,
}

impl ControlPort {
    pub(super) async fn open(
        net: Arc<dyn Net>,
        config: &NodeConfig,
        cluster: u128,
        options: &Options,
        Credentials { tokens, tls, insecure }: Credentials,
    ) -> Result<Self, HostError> {
        let (crash_tx, crashes) = mpsc::channel(1);
        let node = Arc::new(HostedNode::new(HostedNodeSpec {
            id: config.id,
            commands: (config.machine)().commands(),
            members: config.peers.iter().map(|(id, address)| (*id, address.clone())).collect(),
            clock: config.clock.clone().unwrap_or_else(|| ClusterClock::new(config.pace.cluster, config.pace.real)),
            timing: Timing::from_options(options),
            disk: FaultHandle::new(config.seed ^ config.id.0),
            crashes: crash_tx,
            insecure,
            renewal: tls.as_ref().map(|tls| Arc::new(Renewal::new(Arc::clone(tls), config.id))),
            data_dir: Some(config.data_dir.clone()),
        }));
        let (audit, audit_queue) = Audit::deferred();
        let token_file = watch_token_file(config, tokens.as_ref(), &node, &audit)?;
        let monitoring = MonitoringConfig {
            address: config.metrics.clone(),
            cluster: config.cluster.clone(),
            tls: tls.clone(),
            tokens: tokens.clone(),
        };
        // Such a port is on the loopback address, which every user of the machine can reach.
        let is_unprotected = tokens.is_none() && !config.insecure;
        let local_users = (is_unprotected && cfg!(target_os = "linux")).then(LocalUsers::of_this_machine);
        let server = ControlConfig {
            node: Arc::clone(&node) as _,
            id: config.id,
            cluster,
            name: config.cluster.clone(),
            commands: node.spec.commands,
            base_rules: base_rules(config),
            keys: ChaosFlags { cluster: cluster_id::allows_faults(cluster), node: config.enable_chaos },
            tokens,
            local_users,
            tls_acceptor: tls.map(tls_acceptor),
            insecure,
            open_files: getrlimit(Resource::Nofile).current,
            audit,
            events: node.events.clone(),
        };
        let server = ControlServer::start(net, config.control.clone(), server).await;
        let server = server.map_err(|source| HostError::Listen {
            address: config.control.clone(),
            setting: Setting::Control,
            source,
        })?;
        Ok(Self { node, server, crashes, audit_queue, token_file, monitoring })
    }
}

/// Returns the link rules that apply when no fault is active.
pub(super) fn base_rules(config: &NodeConfig) -> Rules {
    Rules::new(config.peers.keys().copied(), config.link_delay_us)
}

fn watch_token_file(
    config: &NodeConfig,
    tokens: Option<&LiveTokens>,
    node: &HostedNode,
    audit: &Audit,
) -> Result<Option<TokenFileWatcher>, TokenError> {
    let Some((tokens, path)) = tokens.zip(config.token_file.as_ref()) else { return Ok(None) };
    node.set_tokens(tokens.clone());
    tokens
        .watch_file(path.clone(), audit.clone())
        .map(Some)
        .map_err(|source| TokenError::Io { path: path.clone(), source })
}

fn tls_acceptor(tls: Arc<Tls>) -> TlsAcceptor {
    Arc::new(move |wire| {
        let tls = Arc::clone(&tls);
        Box::pin(async move { tls.accept_console(wire).await })
    })
}
