//! A handle through which a program queries and controls the server that it embeds.

use std::sync::Arc;

use bytes::Bytes;
use tokio::sync::{OnceCell, watch};

use super::local::LocalNode;
use super::{Client, ClientBuilder, ClusterAdmin, ConnectError, Notifications, ReadError};
use crate::node::driver::{ClientRequest, Report};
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
    pub(super) fn of(Report { status, metrics, .. }: &Report) -> Self {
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
    /// the log. A new leader may not have applied earlier commands yet; see
    /// [`ServerHandle::barrier`].
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.role == Role::Leader
    }
}

/// A cloneable handle to a [`Server`](crate::Server), for use from any task.
#[derive(Clone)]
pub struct ServerHandle {
    node: LocalNode,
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
    pub(super) fn new(node: LocalNode, net: Arc<dyn Net>, builder: ClientBuilder) -> Self {
        Self { node, stop: watch::Sender::new(false), net, builder, client: Arc::default() }
    }

    /// Returns the current state, or `None` once the server has stopped.
    #[must_use]
    pub fn status(&self) -> Option<ServerStatus> {
        self.node.status().ok()
    }

    /// Whether the server is running and [considers itself the leader](ServerStatus::is_leader).
    #[must_use]
    pub fn is_leader(&self) -> bool {
        self.status().is_some_and(|status| status.is_leader())
    }

    /// Waits until the state meets a condition, and returns that state. Returns `None` if the
    /// server stops first.
    pub async fn wait_for(&self, condition: impl FnMut(&ServerStatus) -> bool) -> Option<ServerStatus> {
        self.node.wait_for(condition).await
    }

    /// Waits until the leader or the term differs from those in `since`. Returns `None` if the
    /// server stops first.
    pub async fn leadership_changed(&self, since: &ServerStatus) -> Option<ServerStatus> {
        self.wait_for(|now| (now.term, now.leader, now.is_leader()) != (since.term, since.leader, since.is_leader()))
            .await
    }

    /// Waits until a majority has confirmed that this node leads, and its state machine has applied
    /// every command that was committed before the call. Nothing is written to the log.
    ///
    /// Call this on a new leader before acting on its state. Pass the returned status to
    /// [`leadership_changed`](Self::leadership_changed) to learn when to stop.
    ///
    /// Fails with [`NotLeader`](crate::ErrorKind::NotLeader) if the node does not lead or loses
    /// leadership, and with [`TimedOut`](crate::ErrorKind::TimedOut) after the
    /// [client timeout](crate::ServerBuilder::client_timeout).
    pub async fn barrier(&self) -> Result<ServerStatus, ReadError> {
        self.node.barrier().await.map_err(ReadError)
    }

    /// Queries this server's own state machine, in any role and without contacting another node.
    ///
    /// The reply reflects only committed commands, but may be stale. After a
    /// [`barrier`](Self::barrier), it reflects all that were committed before the barrier.
    ///
    /// Fails with [`NotReady`](crate::ErrorKind::NotReady) while this node's state differs from the
    /// leader's, and while it needs a leader to build its state, as after joining or damage.
    /// A new founder fails in that way until it has met the others.
    pub async fn read_local(&self, query: impl Into<Bytes>) -> Result<Bytes, ReadError> {
        let (_, reply) = self.node.read(ClientRequest::ReadLocal(query.into())).await.map_err(ReadError)?;
        Ok(reply)
    }

    /// Subscribes to what this server sees: elections, the commands that it applies, and its own halt.
    ///
    /// Notifications can be missed. Above 1,000 commands per second only some are announced, and those
    /// that arrive in a snapshot never are.
    #[must_use]
    pub fn events(&self) -> Notifications {
        self.node.events()
    }

    /// Returns a client that reaches this node in memory, without TCP. All calls share one client.
    ///
    /// While another node leads, requests go to that node's [control
    /// port](crate::ServerBuilder::control).
    ///
    /// If the server has a token file, the client uses the first `operator` token in that file. If
    /// that token is removed, the client switches to the next one.
    pub async fn client(&self) -> Result<Client, ConnectError> {
        let connect = || async {
            self.node.status().map_err(ConnectError::new)?;
            match self.builder.clone().connect_on(Arc::clone(&self.net)).await {
                Ok(client) => Ok(Client { local: Some(self.node.clone()), ..client }),
                Err(error) => Err(self.node.status().err().map_or(error, ConnectError::new)),
            }
        };
        self.client.get_or_try_init(connect).await.cloned()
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
