//! A cluster that runs elsewhere: found from any of its nodes, watched, and changed only when armed.
//!
//! Kept true: nothing here starts, freezes or ends a node; one can only be asked to crash.
//! Not here: how nodes are found (`hub/nodes.rs`), connections (`server/control/client.rs`).

use std::path::PathBuf;
use std::sync::Arc;

use super::native::member;
use crate::machine::CommandSet;
use crate::model::{Access, Can, Capabilities, EngineInfo, Hosting};
use crate::raft::Ticks;
use crate::server::control::client::ConnectionSpec;
use crate::server::control::protocol::FollowDetail;
use crate::server::control::tokens::{Token, random_session};
use crate::session::clock::SessionClock;
use crate::session::groups::SurveyGroups;
use crate::session::hub::{FaultsLast, Hub, HubSpec};
use crate::session::launcher::{Launcher, Origin};
use crate::session::member::Dial;
use crate::session::{ClusterError, Guard, Session};
use crate::transport::clock::ClusterClock;
use crate::transport::net::{BoxFuture, Net};
use crate::transport::tls::Tls;

/// What can be done with a cluster that runs elsewhere.
pub const CAPABILITIES: Capabilities = Capabilities {
    crash: Can::Yes,
    restart: Can::No("start a remote process on its own machine"),
    pause: Can::No("pause a remote process on its own machine, with kill -STOP"),
    links: Can::Yes,
    clock: Can::No("the clock of a remote cluster cannot be stopped"),
    pace: Can::No("the pace of a remote cluster cannot be changed"),
    disks: Can::Yes,
    files: Can::No("the files of a remote node are on its own machine"),
    arm: Can::Yes,
    simulation: super::native::in_process::NOT_SIMULATED,
    clients: Can::Yes,
    admin: Can::Yes,
    is_own: false,
};

/// Another Raft implementation than raft-tui's own.
#[derive(Clone)]
pub struct ForeignEngine {
    pub info: EngineInfo,
    /// Starts watching one cluster. Must be called within a tokio runtime.
    pub connect: Arc<dyn Fn() -> Dial + Send + Sync>,
    /// Set if its clusters have many Raft groups.
    pub groups: Option<Arc<dyn Fn() -> Box<dyn SurveyGroups> + Send + Sync>>,
}

#[derive(Clone)]
pub struct AttachSpec {
    /// `None`: the addresses are those of raft-tui's own nodes.
    pub engine: Option<ForeignEngine>,
    /// What to dial with.
    pub net: Arc<dyn Net>,
    /// Control addresses of some nodes, `host:port`; one is enough.
    pub addresses: Vec<String>,
    /// Addresses to try if none of those works.
    pub fallback_addresses: Vec<String>,
    /// The most that may be armed.
    pub access: Access,
    /// What proves it.
    pub token: Option<Arc<Token>>,
    /// A file from which to take a new token once `token` is no longer in it.
    pub token_file: Option<PathBuf>,
    /// Which nodes to trust; without it nothing is encrypted.
    pub tls: Option<Arc<Tls>>,
    /// The console's name, shown where others see what it does.
    pub name: String,
    /// How long faults last.
    pub faults_last: FaultsLast,
    /// How long a client waits at most, in ticks of 10 ms.
    pub client_timeout_ticks: Ticks,
    /// Follow what happens on nodes. A program that only asks does better without.
    pub follow_events: bool,
    /// Read the journals of the nodes, even without following events.
    pub reads_journals: bool,
    /// Hide the values of commands in what happens; `None`: where any node is not on this machine.
    pub mask_values: Option<bool>,
    /// How commands are written and replies shown; `None`: as the machine of the cluster has it.
    pub commands: Option<&'static dyn CommandSet>,
    /// Fail if the addresses belong to different clusters, instead of raising an alarm.
    pub requires_one_cluster: bool,
}

impl AttachSpec {
    /// A reader of all Raft groups, if the engine has many.
    #[must_use]
    pub fn groups(&self) -> Option<Box<dyn SurveyGroups>> {
        Some(self.engine.as_ref()?.groups.as_ref()?())
    }

    /// Looks up the host names, and waits for the first answer. The other lookups continue.
    pub async fn look_up(&self) {
        if !self.addresses.is_empty() {
            futures_util::future::select_all(self.addresses.iter().map(|address| self.net.look_up(address))).await;
        }
    }

    /// As an operator at most, without a token.
    #[must_use]
    pub fn new(net: Arc<dyn Net>, addresses: Vec<String>) -> Self {
        Self {
            engine: None,
            net,
            addresses,
            fallback_addresses: Vec::new(),
            access: Access::Operator,
            token: None,
            token_file: None,
            tls: None,
            name: "console".into(),
            faults_last: FaultsLast::Usual,
            client_timeout_ticks: 200,
            follow_events: true,
            reads_journals: false,
            mask_values: None,
            commands: None,
            requires_one_cluster: false,
        }
    }

    /// The way to its nodes, and how the hub behaves; both know the same session.
    pub(super) fn split(&self) -> (Dial, HubSpec) {
        let session = random_session();
        let dial = member::wire(ConnectionSpec {
            net: Arc::clone(&self.net),
            address: String::new(),
            access: self.access,
            name: self.name.clone(),
            session,
            token: self.token.clone(),
            token_file: self.token_file.clone(),
            tls: self.tls.clone(),
            // The hub says what it follows when it has dialled.
            detail: FollowDetail::States { every_ms: 1_000 },
        });
        let hub = HubSpec {
            session,
            access: self.access,
            faults_last: self.faults_last,
            client_timeout_ticks: self.client_timeout_ticks,
            follow_events: self.follow_events,
            reads_journals: self.follow_events || self.reads_journals,
            mask_values: self.mask_values,
        };
        (self.engine.as_ref().map_or(dial, |engine| (engine.connect)()), hub)
    }
}

/// Attaches; fails at once where all addresses refuse this console, after a second where nobody is there, and when none
/// answers within five seconds. Must be called within a tokio runtime.
pub async fn attach(spec: AttachSpec) -> Result<(Session, Guard), ClusterError> {
    spec.look_up().await;
    let (dial, hub) = spec.split();
    let advice = if spec.engine.is_some() {
        "Check that a member is running there, and that this is its API address. List several \
         members, in case one is down"
    } else {
        "Check that a node is running there, and that this is its control address. For etcd, use \
         etcd://HOST:PORT"
    };
    let engine = spec.engine.map_or_else(EngineInfo::native, |engine| engine.info);
    let launcher =
        Elsewhere { engine, dial, addresses: spec.addresses, clock: ClusterClock::new(1, 1), commands: spec.commands };
    let mut hub = Hub::new(hub, Box::new(launcher));
    hub.fall_back_to(&spec.fallback_addresses).await;
    hub.reached().await.map_err(|error| match error {
        ClusterError::NoAnswer { why } => ClusterError::NoAnswer { why: format!("{why}. {advice}") },
        other => other,
    })?;
    if spec.requires_one_cluster {
        hub.check_one_cluster().await?;
    }
    Ok(hub.serve())
}

struct Elsewhere {
    engine: EngineInfo,
    dial: Dial,
    addresses: Vec<String>,
    clock: ClusterClock,
    commands: Option<&'static dyn CommandSet>,
}

impl Launcher for Elsewhere {
    fn capabilities(&self) -> Capabilities {
        CAPABILITIES
    }

    fn origin(&self) -> Origin {
        Origin { name: String::new(), hosting: Hosting::Attached, seed: 0, data_dir: self.addresses.join(", ") }
    }

    fn engine(&self) -> EngineInfo {
        self.engine.clone()
    }

    fn commands(&self) -> Option<&'static dyn CommandSet> {
        self.commands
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

    fn end(&mut self) -> BoxFuture<'_, String> {
        Box::pin(std::future::ready("detached from the cluster; faults injected by this console are healed".to_owned()))
    }
}
