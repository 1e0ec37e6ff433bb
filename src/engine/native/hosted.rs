//! Sets up nodes that run in this process, for both in-process and simulated clusters.
//!
//! Such a node has the same server state as `raft-tui node`. The session is its only console, and
//! calls it directly instead of over a connection.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use tokio::sync::mpsc;

use super::Spec;
use super::member::Direct;
use crate::machine::CommandSet;
use crate::model::policy::ChaosFlags;
use crate::model::{Access, ElectionRules, EngineInfo, LinkMeasurements};
use crate::raft::NodeId;
use crate::server::Timing;
use crate::server::control::audit::Audit;
use crate::server::control::port::{ControlConfig, LocalConsole, ServerState};
use crate::server::host::service::{HostedNode, HostedNodeSpec, Network};
use crate::session::hub::VIEW_INTERVAL;
use crate::session::hub::{FaultDuration, HubConfig, RuleChoice};
use crate::storage::faulty::FaultHandle;
use crate::transport::clock::ClusterClock;
use crate::transport::faults::{LinkRule, Links, Rules};

/// The configuration of a node that runs in this process.
pub(super) struct LocalNodeConfig<'a> {
    pub(super) id: NodeId,
    pub(super) cluster: u128,
    /// The name of the cluster.
    pub(super) name: &'static str,
    pub(super) seed: u64,
    pub(super) timing: Timing,
    /// The node's clock, which a fault can skew.
    pub(super) clock: ClusterClock,
    pub(super) commands: &'static dyn CommandSet,
    /// The link rules without any faults.
    pub(super) base_rules: &'a Rules,
    /// The data directory, or `None` for in-memory storage.
    pub(super) data_dir: Option<PathBuf>,
}

impl LocalNodeConfig<'_> {
    /// Creates the node without starting it, and returns it with its control port.
    pub(super) fn create_node(self, network: Arc<dyn Network>) -> (Arc<HostedNode>, Arc<ServerState>) {
        let Self { id, cluster, name, seed, timing, clock, commands, base_rules, data_dir } = self;
        let (crashes, _) = mpsc::channel(1);
        let service = Arc::new(HostedNode::new(HostedNodeSpec {
            id,
            members: base_rules.members().map(|id| (id, id.to_string())).collect(),
            commands,
            clock,
            timing,
            disk: FaultHandle::new(seed ^ id.0),
            crashes,
            insecure: false,
            renewal: None,
            data_dir,
        }));
        service.set_network(network);
        let server = ServerState::new(ControlConfig {
            node: Arc::clone(&service) as _,
            id,
            cluster,
            name: name.into(),
            commands,
            base_rules: base_rules.clone(),
            keys: ChaosFlags { cluster: true, node: true },
            tokens: None,
            local_users: None,
            tls_acceptor: None,
            insecure: false,
            open_files: None,
            audit: Audit::disabled(),
            events: service.events.clone(),
        });
        (service, server)
    }
}

/// Connects a session to the control port of a node in this process.
pub(super) fn connect(server: Arc<ServerState>, session: u128) -> Direct {
    Direct::new(LocalConsole::new(server, session, "console").expect("a node has room for its owner's consoles"))
}

/// Converts the timestamps of link measurements from the shared cluster clock to a node's clock.
pub(super) fn to_node_time(clock: &ClusterClock, probed: Vec<LinkMeasurements>) -> Vec<LinkMeasurements> {
    let one = |link: LinkMeasurements| LinkMeasurements {
        due_since: clock.to_local(link.due_since),
        last_received: link.last_received.map(|at| clock.to_local(at)),
        ..link
    };
    probed.into_iter().map(one).collect()
}

/// Adds the link rules that each node has set to `base_rules`. A node can set any rule on its
/// outgoing links, but can only cut its incoming links.
pub(super) fn merge_rules(rules: &BTreeMap<NodeId, Rules>, base_rules: Rules) -> Rules {
    let mut all = base_rules;
    for (node, node_rules) in rules {
        all.add_members(node_rules.members());
        for (links, rule) in node_rules.list() {
            let sends = matches!(links, Links::One { from, .. } if from == *node);
            let receives = matches!(links, Links::One { to, .. } if to == *node);
            if sends || (receives && matches!(rule, LinkRule::Cut { .. })) {
                all.set(links, rule);
            }
        }
    }
    all
}

/// Returns the session settings for a cluster that runs in this process.
pub(super) fn hub_config(spec: &Spec, session: u128, commands: &'static dyn CommandSet) -> HubConfig {
    HubConfig {
        session,
        view_interval: VIEW_INTERVAL,
        access: Access::Chaos,
        fault_duration: FaultDuration::Default,
        client_timeout_ticks: spec.client_timeout_ticks,
        is_client: false,
        rules: if spec.rules == ElectionRules::Paper { RuleChoice::Fixed(spec.rules) } else { RuleChoice::None },
        follow_events: spec.follow_events,
        reads_journals: spec.follow_events,
        mask_values: Some(false),
        holds_users_keys: false,
        demo_cluster: None,
        limits: crate::model::Limits::default(),
        signals: &crate::model::signal::SignalTable::EMPTY,
        past_file: None,
        engine: Arc::new(EngineInfo::native()),
        commands: Some(commands),
        outlives_session: false,
    }
}
