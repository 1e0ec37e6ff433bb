//! A handle through which a program queries and controls the server that it embeds.

use std::sync::Arc;

use tokio::sync::{OnceCell, watch};

use super::{Client, ClientBuilder, ClusterAdmin, ConnectError};
use crate::node::driver::Report;
use crate::raft::{NodeId, Role};
use crate::transport::net::Net;

/// The status of one server, refreshed up to about 30 times per second.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ServerStatus {
    /// The ID of this node.
    pub id: u64,
    /// The node's Raft role.
    pub role: Role,
    /// The latest term that the node has seen.
    pub term: u64,
    /// The leader of the current term, if the node knows one.
    pub leader: Option<u64>,
    /// The index of the last entry in the node's log.
    pub last_index: u64,
    /// The index of the last entry that the node knows to be committed.
    pub commit_index: u64,
    /// The index of the last entry that the node's state machine has applied.
    pub applied_index: u64,
    /// Messages sent to peers since the node started.
    pub messages_sent: u64,
    /// Messages received from peers since the node started.
    pub messages_received: u64,
    /// The voters in the node's latest configuration. Empty while the node waits to be added.
    pub voters: Vec<u64>,
    /// The members that receive the log but do not vote.
    pub learners: Vec<u64>,
}

impl ServerStatus {
    fn of(Report { status, metrics, .. }: &Report) -> Self {
        let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect();
        Self {
            id: status.id.0,
            role: status.role,
            term: status.hard_state.current_term.0,
            leader: status.leader.map(|leader| leader.0),
            last_index: status.last.index.0,
            commit_index: status.commit.0,
            applied_index: status.applied.0,
            messages_sent: metrics.messages_out,
            messages_received: metrics.messages_in,
            voters: ids(status.configuration.voters()),
            learners: ids(status.configuration.learners()),
        }
    }

    /// Whether the node considers itself the leader.
    ///
    /// A partitioned or paused leader may not know yet that it was replaced, so two nodes can
    /// briefly both return true. If an action must happen only once, submit it as a command through
    /// the log.
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.role == Role::Leader
    }
}

/// A cloneable handle to a [`Server`](crate::Server), for use from any task.
#[derive(Clone)]
pub struct ServerHandle {
    reports: watch::Receiver<Option<Arc<Report>>>,
    pub(super) stop: watch::Sender<bool>,
    net: Arc<dyn Net>,
    builder: ClientBuilder,
    client: Arc<OnceCell<Client>>,
}

impl std::fmt::Debug for ServerHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("ServerHandle").field(&self.status()).finish()
    }
}

impl ServerHandle {
    pub(super) fn new(
        reports: watch::Receiver<Option<Arc<Report>>>,
        net: Arc<dyn Net>,
        builder: ClientBuilder,
    ) -> Self {
        Self { reports, stop: watch::Sender::new(false), net, builder, client: Arc::default() }
    }

    /// Returns the current state, or `None` once the server has stopped.
    #[must_use]
    pub fn status(&self) -> Option<ServerStatus> {
        self.reports.has_changed().ok()?;
        self.reports.borrow().as_deref().map(ServerStatus::of)
    }

    /// Whether the server is running and [considers itself the leader](ServerStatus::is_leader).
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.status().is_some_and(|status| status.is_leader())
    }

    /// Waits until the state meets a condition, and returns that state. Returns `None` if the
    /// server stops first.
    pub async fn wait_for(&self, mut condition: impl FnMut(&ServerStatus) -> bool) -> Option<ServerStatus> {
        let mut reports = self.reports.clone();
        loop {
            let status = self.status()?;
            if condition(&status) {
                return Some(status);
            }
            reports.changed().await.ok()?;
        }
    }

    /// Waits until the leader or the term differs from those in `since`. Returns `None` if the
    /// server stops first.
    pub async fn leadership_changed(&self, since: &ServerStatus) -> Option<ServerStatus> {
        self.wait_for(|now| (now.term, now.leader, now.is_leader()) != (since.term, since.leader, since.is_leader()))
            .await
    }

    /// Returns a client that reaches this node in memory, without TCP. All calls share one client.
    ///
    /// While another node leads, requests go to that node's [control
    /// port](crate::ServerBuilder::control).
    ///
    /// If the server has a token file, the client uses the first `operator` token in that file. If
    /// that token is removed, the client switches to the next one.
    pub async fn client(&self) -> Result<Client, ConnectError> {
        self.client.get_or_try_init(|| self.builder.clone().connect_on(Arc::clone(&self.net))).await.cloned()
    }

    /// Returns the interface for membership changes, leadership transfer and backups.
    pub async fn admin(&self) -> Result<ClusterAdmin, ConnectError> {
        Ok(self.client().await?.admin())
    }

    /// Asks the server to shut down. [`Server::run`](crate::Server::run) returns when it has.
    pub fn stop(&self) {
        self.stop.send_replace(true);
    }
}
