//! Waits for the first responses when attaching to a remote cluster.

use std::sync::Arc;
use std::time::Duration;

use super::{Hub, nodes, other_clusters, requests};
use crate::model::ConnectFailure;
use crate::model::exchange::ConnectionState;
use crate::session::ClusterError;
use crate::session::Silence;
use crate::session::analysis::NoService;

/// How long to retry while nothing listens at any address, in case the nodes are just starting.
const NO_LISTENER_TIMEOUT: Duration = Duration::from_secs(1);

/// The timeout for the first response from any address.
const FIRST_RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);

/// How long to wait for the other endpoints after the first responds.
const STRAGGLER_TIMEOUT: Duration = Duration::from_millis(300);

/// How long to wait for the other endpoints if the first node to respond lists fewer members than
/// there are endpoints. That node may have been restored as a separate cluster.
const UNLISTED_TIMEOUT: Duration = Duration::from_secs(3);

/// The interval at which the connections are checked for a response.
const LOOK_INTERVAL: Duration = Duration::from_millis(2);

impl Hub {
    /// Waits briefly for any existing connection to report the membership. If none does, connects
    /// to the `fallback` addresses.
    pub(crate) async fn fall_back_to(&mut self, fallback: &[String]) {
        while !fallback.is_empty() && self.clock.now() < self.started + STRAGGLER_TIMEOUT {
            self.clock.sleep_until(self.clock.now() + LOOK_INTERVAL).await;
            self.nodes.read_snapshots();
            if self.nodes.all().iter().any(|node| node.configuration().is_some()) {
                return;
            }
        }
        for address in fallback {
            self.nodes.open(address);
        }
    }

    /// Waits until any node responds. Fails immediately if all nodes reject the console, after one
    /// second if nothing is listening, and otherwise after five seconds. `extra_time` is what
    /// each connection and call may take longer than usual.
    pub(crate) async fn wait_for_first_response(&mut self, extra_time: Duration) -> Result<(), ClusterError> {
        loop {
            self.nodes.read_snapshots();
            if self.nodes.all().iter().any(nodes::Node::is_live) {
                self.choose_cluster().await;
                return Ok(());
            }
            let states: Vec<_> =
                self.nodes.all().iter().map(|node| (&node.address, &node.snapshot.connection)).collect();
            let refused = states.iter().all(|(_, state)| matches!(state, ConnectionState::Lost { refused: true, .. }));
            let no_listener = states.iter().all(|(_, state)| state.has_failed());
            let waited = self.clock.now().saturating_duration_since(self.started);
            let is_full = states.iter().any(|(_, state)| state.failure() == Some(ConnectFailure::FULL));
            if refused
                || (no_listener && is_full)
                || (no_listener && waited > NO_LISTENER_TIMEOUT)
                || waited > FIRST_RESPONSE_TIMEOUT + 3 * extra_time
            {
                let reason = requests::group_by_message(states.iter().filter_map(|(address, state)| match state {
                    ConnectionState::Lost { message: reason, .. } => Some(((*address).clone(), reason.clone())),
                    ConnectionState::Connecting => Some(((*address).clone(), "no response".into())),
                    ConnectionState::Live => None,
                }));
                if refused {
                    return Err(ClusterError::AccessDenied { reason });
                }
                if is_full {
                    return Err(ClusterError::Full { reason });
                }
                if states.iter().any(|(_, state)| matches!(state.failure(), Some(ConnectFailure::Reported(_)))) {
                    let outage = self.no_service(reason.to_string()).map(Box::new);
                    return Err(ClusterError::NoRaftState { reason: reason.into(), outage });
                }
                return Err(ClusterError::Unreachable { reason, silence: Silence::Unexplained });
            }
            self.clock.sleep_until(self.clock.now() + LOOK_INTERVAL).await;
        }
    }

    fn no_service(&self, replies: String) -> Option<NoService> {
        let mut endpoints = Vec::new();
        for node in self.nodes.all() {
            let failure = match &node.snapshot.connection {
                ConnectionState::Lost { failure, .. } => (*failure)?,
                ConnectionState::Connecting | ConnectionState::Live => ConnectFailure::Timeout,
            };
            endpoints.push((node.address.clone(), failure));
        }
        NoService::of(Arc::clone(&self.config.engine), endpoints, replies)
    }

    /// Whether the connection to any address has failed in this way.
    pub(crate) fn has_failure(&self, failure: ConnectFailure) -> bool {
        self.nodes.all().iter().any(|node| node.snapshot.connection.failure() == Some(failure))
    }

    /// Returns the error of the proxy or port forward, if every connection has failed there.
    pub(crate) fn route_failure(&self) -> Option<String> {
        let errors = self.nodes.all().iter().map(|node| match &node.snapshot.connection {
            ConnectionState::Lost { failure: Some(ConnectFailure::Route), message, .. } => Some(message),
            _ => None,
        });
        Some(format!("{}: {}", self.nodes.listed().join(", "), errors.reduce(Option::and)??))
    }

    /// Waits briefly until most endpoints report the same cluster. Otherwise the fastest endpoint
    /// would decide which cluster is shown.
    async fn choose_cluster(&mut self) {
        let given = self.launcher.addresses();
        let began = self.clock.now();
        while self.nodes.is_connecting(&given) {
            let all = self.nodes.all();
            let (agreeing, listed) =
                all.iter().map(|node| other_clusters::support(node, all)).max().unwrap_or_default();
            let limit = if listed < all.len() { UNLISTED_TIMEOUT } else { STRAGGLER_TIMEOUT };
            // With more endpoints than members, some polled servers may not be members. An alarm
            // about such a server can be raised only after it responds. Wait for it here, because
            // from now on the session waits only for members.
            let awaits_outsider = listed < all.len() && all.iter().any(|node| node.polled().is_some());
            if (agreeing > all.len() / 2 && !awaits_outsider) || self.clock.now() >= began + limit {
                break;
            }
            self.clock.sleep_until(self.clock.now() + LOOK_INTERVAL).await;
            self.nodes.read_snapshots();
        }
        self.nodes.poll(self.clock.now());
    }

    /// Fails if the endpoints belong to different clusters. Without this check, a command would go
    /// to whichever cluster responded first.
    ///
    /// A client does not wait long for a member that a working majority does without.
    pub(crate) async fn check_one_cluster(&mut self, is_client: bool) -> Result<(), ClusterError> {
        let given = self.launcher.addresses();
        let mut until = self.clock.now() + STRAGGLER_TIMEOUT;
        while self.nodes.is_connecting(&given) && self.clock.now() < until {
            // A stranger at a member's address would answer about as fast as the others have.
            if is_client && other_clusters::only_spare_members_are_silent(self.nodes.all(), &given) {
                until = until.min(self.clock.now() + self.clock.now().saturating_duration_since(self.started));
            }
            self.clock.sleep_until(self.clock.now() + LOOK_INTERVAL).await;
            self.nodes.poll(self.clock.now());
        }
        if let Some(alarm) = other_clusters::too_small(self.nodes.all(), &given) {
            return Err(ClusterError::UncertainCluster { reason: alarm.text });
        }
        let foreign = self.nodes.foreign_among(&given);
        if foreign.is_empty() {
            return Ok(());
        }
        let is_ours = |node: &&nodes::Node| node.is_live() && given.contains(&node.address);
        let ours: Vec<_> = self.nodes.all().iter().filter(is_ours).map(|node| node.address.as_str()).collect();

        // Old nodes that no longer serve must not keep clients from the cluster that has replaced them.
        if 2 * ours.len() > given.len() && self.nodes.have_all_given_way(&foreign) {
            return Ok(());
        }
        Err(ClusterError::SeveralClusters { one: ours.join(", "), other: foreign.join(", ") })
    }
}
