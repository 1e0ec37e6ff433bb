//! Attaches to a cluster that is already running, and discovers its members from any one node.
//!
//! The session is read-only until the user enables changes with the `arm` command. Even then, the
//! session cannot start, pause or kill processes, although it can ask a node to crash and to come back.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use super::dial::{Dialer, Kube};
use super::native::{kept, member};
use crate::machine::CommandSet;
use crate::model::signal::SignalTable;
use crate::model::{
    Access, Capabilities, ConnectFailure, EngineInfo, Hosting, Limits, Message, Pace, Supported, message,
};
use crate::raft::Ticks;
use crate::server::control::client::ConnectionSpec;
use crate::server::control::protocol::SubscriptionLevel;
use crate::server::control::tokens::{Token, random_session};
use crate::session::Silence;
use crate::session::clock::SessionClock;
#[cfg(feature = "console")]
use crate::session::groups::SurveyGroups;
use crate::session::hub::VIEW_INTERVAL;
use crate::session::hub::{FaultDuration, Hub, HubConfig};
use crate::session::launcher::{ClusterInfo, Launcher, Pods};
use crate::session::member::Dial;
use crate::session::past_file::PastFile;
use crate::session::{ClusterError, Guard, Session};
use crate::transport::clock::ClusterClock;
use crate::transport::net::{BoxFuture, Net};
use crate::transport::tls::Tls;

/// The capabilities of a session with a remote cluster.
pub const CAPABILITIES: Capabilities = Capabilities {
    crash: Supported::Yes,
    restart: Supported::Yes,
    pause: Supported::No("freeze a remote process on its own machine, with kill -STOP"),
    links: Supported::Yes,
    clock: Supported::No("the clock of a remote cluster cannot be stopped"),
    pace: Supported::No("the pace of a remote cluster cannot be changed"),
    disks: Supported::Yes,
    files: Supported::No("the files of a remote node are on its own machine"),
    arm: Supported::Yes,
    nudge: Supported::No("only the nodes that this console started can be made to time out or take a snapshot"),
    simulation: super::native::in_process::NOT_SIMULATED,
    clients: Supported::Yes,
    admin: Supported::Yes,
    owns_cluster: false,
};

/// The advice if no member responds where a cluster is known to be.
const OUTAGE_ADVICE: &str = "A cluster belongs there, so it is down or cut off from this machine. Start its members. \
    If they exit again, `raft-tui logs FILE` finds the cause in their logs";

/// `check` prints this too, and its line must not have the `|` of a complete command.
const PASS_LOGS: &str = "pass the servers' logs to `raft-tui logs`, which looks for the cause";

/// An external Raft implementation, such as etcd.
#[derive(Clone)]
pub struct ExternalEngine {
    pub info: EngineInfo,
    pub signals: &'static SignalTable,
    /// Starts watching one cluster. Must be called within a tokio runtime.
    pub connect: Arc<dyn Fn() -> Dial + Send + Sync>,
    /// Creates a reader of all Raft groups, if the engine has several per cluster.
    #[cfg(feature = "console")]
    pub groups: Option<Arc<dyn Fn() -> Box<dyn SurveyGroups> + Send + Sync>>,
    /// Set if the servers stream their logs.
    pub log: Option<LogListener>,
}

/// Listens to the log of the server at an address for some time. Gives `None` if it streams none.
pub type LogListener = Arc<dyn Fn(&str, Duration) -> BoxFuture<'static, Option<StreamedLog>> + Send + Sync>;

pub struct StreamedLog {
    pub lines: String,
    /// Whether the address may be a load balancer's, so that any member may have written the lines.
    pub may_be_shared: bool,
}

#[derive(Clone)]
pub struct AttachSpec {
    /// What a long `--timeout` adds to each time limit, for a slow route.
    pub extra_time: Duration,
    /// The external engine to attach to, or `None` for native nodes.
    pub engine: Option<ExternalEngine>,
    /// The network that is used to connect to the nodes.
    pub net: Arc<dyn Net>,
    /// The route that `net` takes.
    pub route: Dialer,
    /// The control addresses of one or more nodes, as `host:port`.
    pub addresses: Vec<String>,
    /// The addresses to try if none of the primary addresses works.
    pub fallback_addresses: Vec<String>,
    /// The highest access level that the session may request.
    pub access: Access,
    /// The token that authenticates the console.
    pub token: Option<Arc<Token>>,
    /// The file from which the token is reloaded after it has been rotated.
    pub token_file: Option<PathBuf>,
    /// The TLS settings, or `None` for unencrypted connections.
    pub tls: Option<Arc<Tls>>,
    /// The name under which other users see this console's actions.
    pub name: String,
    pub fault_duration: FaultDuration,
    /// The timeout for client requests, in ticks of 10 ms.
    pub client_timeout_ticks: Ticks,
    /// Whether the session is for writes and reads. It then follows only the leader and the members.
    pub is_client: bool,
    /// Whether to subscribe to node events.
    pub follow_events: bool,
    /// Starts the session's clock. By default, that keeps running while the machine is suspended.
    pub clock: fn() -> ClusterClock,
    /// Whether to read the nodes' journals even if `follow_events` is off.
    pub reads_journals: bool,
    /// Whether to mask the values of commands in events. `None` masks them unless `token_file`
    /// shows that a demo started the nodes.
    pub mask_values: Option<bool>,
    /// The syntax of commands and replies, or `None` to use that of the cluster's state machine.
    pub commands: Option<&'static dyn CommandSet>,
    /// Whether attaching fails if the addresses belong to different clusters. If false, this only
    /// raises an alarm.
    pub requires_one_cluster: bool,
    /// Whether another engine's certificates are accepted without verification.
    pub is_unverified: bool,
    /// The thresholds for the findings in the event log and on the dashboard.
    pub limits: Limits,
    /// Where the readings are kept from one run to the next.
    pub past_file: Option<PastFile>,
    /// Whether the addresses come from a preset, and so are not in doubt.
    pub is_preset: bool,
    /// Whether the user has marked the cluster as being in production.
    pub is_production: bool,
}

impl AttachSpec {
    /// Returns a reader of all Raft groups, if the engine has several per cluster.
    #[cfg(feature = "console")]
    #[must_use]
    pub fn groups(&self) -> Option<Box<dyn SurveyGroups>> {
        Some(self.engine.as_ref()?.groups.as_ref()?())
    }

    /// Resolves the host names, and returns when the first lookup completes. The other lookups
    /// continue.
    pub(crate) async fn resolve_hosts(&self) {
        self.route.prepare(&self.addresses).await;
        if !self.addresses.is_empty() {
            futures_util::future::select_all(self.addresses.iter().map(|address| self.net.look_up(address))).await;
        }
    }

    /// Returns the default settings, with operator access and no token.
    #[must_use]
    pub fn new(net: Arc<dyn Net>, addresses: Vec<String>) -> Self {
        Self {
            engine: None,
            is_unverified: false,
            limits: Limits::default(),
            past_file: None,
            is_preset: false,
            is_production: false,
            net,
            route: Dialer::Direct,
            addresses,
            fallback_addresses: Vec::new(),
            access: Access::Operator,
            token: None,
            token_file: None,
            tls: None,
            name: "console".into(),
            fault_duration: FaultDuration::Default,
            extra_time: Duration::ZERO,
            client_timeout_ticks: 200,
            is_client: false,
            follow_events: true,
            clock: || ClusterClock::new(1, 1),
            reads_journals: false,
            mask_values: None,
            commands: None,
            requires_one_cluster: false,
        }
    }

    /// Returns the default settings for a cluster that is reached through `route`.
    #[must_use]
    pub fn through(route: Dialer, addresses: Vec<String>) -> Self {
        Self { route: route.clone(), ..Self::new(Arc::new(route), addresses) }
    }

    /// Returns the hub's configuration and a function for connecting to nodes. The two share a new
    /// session ID.
    pub(super) fn dialer_and_config(&self) -> (Dial, HubConfig) {
        let session = random_session();
        let is_client = self.is_client && self.engine.is_none();
        let dial = member::dialer(ConnectionSpec {
            net: Arc::clone(&self.net),
            address: String::new(),
            access: self.access,
            name: self.name.clone(),
            session,
            token: self.token.clone(),
            token_file: self.token_file.clone(),
            tls: self.tls.clone(),
            // A console's hub sets its own level right after connecting.
            detail: if is_client {
                SubscriptionLevel::Leadership
            } else {
                SubscriptionLevel::States { interval_ms: 1_000 }
            },
        });
        let hub = HubConfig {
            session,
            view_interval: VIEW_INTERVAL,
            access: self.access,
            fault_duration: self.fault_duration,
            client_timeout_ticks: self.client_timeout_ticks,
            is_client,
            rules: crate::session::hub::RuleChoice::None,
            follow_events: self.follow_events,
            reads_journals: self.follow_events || self.reads_journals,
            mask_values: self.mask_values,
            holds_users_keys: self.is_production || self.engine.is_some(),
            demo_cluster: self.token_file.as_deref().and_then(kept::cluster_of_token),
            engine: Arc::new(self.engine.as_ref().map_or_else(EngineInfo::native, |engine| engine.info.clone())),
            commands: self.commands,
            limits: self.limits,
            signals: self.engine.as_ref().map_or(&super::native::signals::TABLE, |engine| engine.signals),
            past_file: self.past_file.clone(),
            outlives_session: true,
        };
        (self.route.supervise(self.engine.as_ref().map_or(dial, |engine| (engine.connect)())), hub)
    }
}

/// Attaches to a cluster. Fails immediately if all nodes reject the console, after one second if
/// nothing is listening, and after five seconds without a response. Must be called within a tokio
/// runtime.
pub async fn attach(spec: AttachSpec) -> Result<(Session, Guard), ClusterError> {
    spec.resolve_hosts().await;
    let (dial, hub) = spec.dialer_and_config();
    let addresses = spec.addresses.clone();
    let launcher = RemoteCluster { dial, route: spec.route.clone(), addresses, clock: (spec.clock)() };
    let mut hub = Hub::new(hub, Box::new(launcher));
    hub.fall_back_to(&spec.fallback_addresses).await;

    hub.wait_for_first_response(spec.extra_time).await.map_err(|error| match error {
        ClusterError::Unreachable { reason, .. } => explain_silence(&spec, &hub, reason),
        ClusterError::NoRaftState { reason, outage: outage @ Some(_) } => {
            ClusterError::NoRaftState { reason: format!("{reason}. `raft-tui why` has the next step"), outage }
        }
        other => other,
    })?;

    if spec.requires_one_cluster {
        hub.check_one_cluster(spec.is_client).await?;
    }
    Ok(hub.serve())
}

/// Adds to the errors of the connections what they mean, and what to do.
fn explain_silence(spec: &AttachSpec, hub: &Hub, errors: Message) -> ClusterError {
    // The errors of a proxy say nothing about the members.
    if let Some(cause) = hub.route_failure() {
        let reason = message!["{cause}. The cluster may be working"];
        return ClusterError::Unreachable { reason, silence: Silence::Unexplained };
    }

    let was_there = spec.is_preset || spec.past_file.as_ref().is_some_and(PastFile::exists);
    let is_external = spec.engine.is_some();
    let mut silence = Silence::Unexplained;
    let remark = if hub.has_failure(ConnectFailure::Tls) || hub.has_failure(ConnectFailure::Denied) {
        silence = Silence::ServerResponds;
        "A server runs there, so the cluster may be working".to_owned()
    } else if let Some(trouble) = spec.route.kube().and_then(Kube::describe_stopped) {
        trouble
    } else if was_there && hub.has_failure(ConnectFailure::NoAnswer) {
        let step = if is_external { PASS_LOGS } else { "the server is frozen or overloaded" };
        format!("If the route is not too slow, {step}")
    } else if was_there {
        silence = Silence::Outage;
        OUTAGE_ADVICE.to_owned()
    } else if is_external {
        format!(
            "Check that this is a member's API address, and list several members, in case one is down. If they \
             should be running, {PASS_LOGS}"
        )
    } else {
        "Check that a node is running there, and that this is its control address".to_owned()
    };
    ClusterError::Unreachable { reason: message![errors, ". {remark}"], silence }
}

/// Implements `Launcher` for a cluster that is already running, so it has nothing to launch.
struct RemoteCluster {
    dial: Dial,
    route: Dialer,
    addresses: Vec<String>,
    clock: ClusterClock,
}

impl Launcher for RemoteCluster {
    fn capabilities(&self) -> Capabilities {
        CAPABILITIES
    }

    fn info(&self) -> ClusterInfo {
        ClusterInfo {
            name: String::new(),
            hosting: Hosting::Attached,
            seed: 0,
            data_dir: self.addresses.join(", "),
            pace: Pace::REAL,
        }
    }

    fn clock(&self) -> Arc<dyn SessionClock> {
        Arc::new(self.clock.clone())
    }

    fn dial(&self) -> Dial {
        Arc::clone(&self.dial)
    }

    fn addresses(&self) -> Vec<String> {
        self.addresses.clone()
    }

    fn pods(&self) -> Option<Arc<dyn Pods>> {
        let Dialer::Kube(kube) = &self.route else { return None };
        Some(Arc::<Kube>::clone(kube))
    }

    fn shutdown(&mut self) -> BoxFuture<'_, String> {
        Box::pin(std::future::ready("detached from the cluster; faults injected by this console are healed".to_owned()))
    }
}
