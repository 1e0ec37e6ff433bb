//! A cluster whose nodes all run in this process.
//!
//! An operation has taken effect by the time its method returns `Ok`.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::broadcast;

use super::client::{CLIENT_TIMEOUT, ticks};
use super::{Client, ClusterAdmin, NodeError, Notification, Notifications, OperationError};
use crate::engine::native;
use crate::engine::native::{Disks, Spec};
use crate::machine::StateMachine;
use crate::model::{Condition, MemberOperation, Operation, Target};
use crate::raft::NodeId;
use crate::session::Guard;

/// The timeout for the cluster's first election.
const FIRST_ELECTION_TIMEOUT: Duration = Duration::from_secs(30);

/// The maximum number of notifications buffered for a slow subscriber.
const NOTIFICATIONS_MAX: usize = 4_096;

/// An in-process cluster, for testing a state machine or running on a single host.
///
/// The nodes run the full protocol over an in-memory network and are numbered from 1. The cluster
/// runs until [`Cluster::shut_down`] is called, or until it and all its clients are dropped.
///
/// ```
/// use std::time::Duration;
///
/// use raft_tui::Cluster;
/// use raft_tui::machine::kv::{KvCommand, KvQuery, KvReply};
///
/// # #[tokio::main]
/// # async fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let cluster = Cluster::builder().nodes(3).in_memory().start().await?;
/// let client = cluster.client();
/// client.submit(KvCommand::Set { key: "city".into(), value: "Porto".into() }.encode()).await?;
///
/// // Acknowledged writes survive the loss of any one node.
/// let leader = cluster.wait_for_leader(Duration::from_secs(10)).await?;
/// cluster.crash(leader).await?;
/// cluster.wait_for_leader(Duration::from_secs(10)).await?;
/// let reply = client.read(KvQuery::Get { key: "city".into() }.encode()).await?;
/// assert_eq!(KvReply::decode(&reply)?, KvReply::Value(Some("Porto".into())));
/// cluster.shut_down().await?;
/// # Ok(())
/// # }
/// ```
pub struct Cluster {
    client: Client,
    events: broadcast::Receiver<Notification>,
    /// Each [`Notifications`] holds a clone, so the reference count shows whether there are
    /// subscribers.
    listeners: Arc<()>,
    guard: Guard,
}

impl Cluster {
    /// Returns a builder. The default is a three-node key-value store in a temporary directory.
    pub fn builder() -> ClusterBuilder {
        let spec = Spec::new(3).real_time();
        ClusterBuilder { spec }.client_timeout(CLIENT_TIMEOUT)
    }

    /// Returns a client for this cluster.
    #[must_use]
    pub fn client(&self) -> Client {
        self.client.clone()
    }

    /// Subscribes to future events, such as elections, crashes and applied commands.
    #[must_use]
    pub fn events(&self) -> Notifications {
        Notifications::new(self.events.resubscribe(), Arc::clone(&self.listeners))
    }

    /// Returns the ID of the leader, if one is known. The result may be stale during an election.
    #[must_use]
    pub fn leader(&self) -> Option<u64> {
        self.client.session.latest().leader().map(|node| node.id.0)
    }

    /// Waits up to `timeout` for a leader that can reach a majority, and returns its ID.
    pub async fn wait_for_leader(&self, timeout: Duration) -> Result<u64, OperationError> {
        self.wait(Condition::Leader, timeout).await?;
        self.leader().ok_or_else(|| OperationError::TimedOut("the leader was lost again".to_owned()))
    }

    /// Waits up to `timeout` until all running nodes have applied the same commands.
    pub async fn wait_for_convergence(&self, timeout: Duration) -> Result<(), OperationError> {
        self.wait(Condition::Converged, timeout).await
    }

    async fn wait(&self, condition: Condition, timeout: Duration) -> Result<(), OperationError> {
        self.operate(Operation::Wait { condition, timeout }).await
    }

    /// Crashes a node as in a power failure, discarding its unsynced writes.
    pub async fn crash(&self, node: u64) -> Result<(), OperationError> {
        self.operate(Operation::Crash(Target::Node(NodeId(node)))).await
    }

    /// Restarts a crashed node from its durable state.
    pub async fn restart(&self, node: u64) -> Result<(), OperationError> {
        self.operate(Operation::Restart(Target::Node(NodeId(node)))).await
    }

    /// Partitions the network into `groups` until [`Cluster::heal`] is called. Nodes that are not
    /// listed are isolated.
    ///
    /// `partition(&[&[1], &[2, 3]])` separates node 1 from the others.
    pub async fn partition(&self, groups: &[&[u64]]) -> Result<(), OperationError> {
        let group = |group: &&[u64]| group.iter().copied().map(NodeId).collect();
        self.operate(Operation::Partition(groups.iter().map(group).collect())).await
    }

    /// Removes all network faults.
    pub async fn heal(&self) -> Result<(), OperationError> {
        self.operate(Operation::Heal).await
    }

    /// Starts one more node, adds it as a voter, and returns its id.
    pub async fn add_node(&self) -> Result<u64, OperationError> {
        let node = self.client.session.status(CLIENT_TIMEOUT).await.members.next_id();
        self.admin().change(MemberOperation::Add { node, address: None, learner: false }).await.map(|()| node.0)
    }

    /// Returns the admin interface, for leadership transfer, backups, and membership changes that
    /// `Cluster` has no method for.
    #[must_use]
    pub fn admin(&self) -> ClusterAdmin {
        self.client.admin()
    }

    async fn operate(&self, operation: Operation) -> Result<(), OperationError> {
        self.admin().result_of(self.client.session.request(operation, None).await)
    }

    /// Stops all nodes and closes their logs. Later requests from remaining clients fail.
    pub async fn shut_down(self) -> Result<(), OperationError> {
        let result = self.operate(Operation::Quit).await;
        match self.guard.join().await {
            Some(reason) => Err(OperationError::Halted(reason.describe().to_owned())),
            None => result,
        }
    }
}

/// A builder for a [`Cluster`].
#[derive(Clone)]
#[must_use = "the builder does nothing until you call `start`"]
pub struct ClusterBuilder {
    spec: Spec,
}

impl ClusterBuilder {
    /// Sets the number of nodes, from 1 to 25. The default is 3.
    pub fn nodes(mut self, nodes: u64) -> Self {
        self.spec.nodes = nodes;
        self
    }

    /// Stores the logs in memory. Synced writes still survive [`Cluster::crash`].
    pub fn in_memory(mut self) -> Self {
        self.spec.disks = Disks::Memory;
        self
    }

    /// Stores the logs in a directory that persists across runs. It is created if necessary.
    pub fn data_dir(mut self, dir: impl Into<PathBuf>) -> Self {
        self.spec.disks = Disks::Directory(dir.into());
        self
    }

    /// Sets the state machine. The default is the key-value store.
    ///
    /// `new` creates an empty instance each time a node starts.
    pub fn machine<M: StateMachine>(mut self, new: impl Fn() -> M + Send + Sync + 'static) -> Self {
        self.spec = self.spec.with_machine(new);
        self
    }

    /// Sets the client request timeout, rounded up to a multiple of 10 ms. The default is 5 s.
    pub fn client_timeout(mut self, timeout: Duration) -> Self {
        self.spec.client_timeout_ticks = ticks(timeout);
        self
    }

    /// Sets the one-way delay of messages between nodes. The default is zero.
    pub fn link_delay(mut self, delay: Duration) -> Self {
        self.spec.link_delay_us = delay.as_micros() as u64;
        self
    }

    /// Allows the leader to serve [`Client::read_by_lease`] without contacting a majority for each
    /// read. This relies on the host's clock.
    pub fn lease_reads(mut self, allowed: bool) -> Self {
        self.spec.timing.lease_reads = allowed;
        self
    }

    /// Sets the random seed for election timeouts and faults. The default is 0.
    pub fn seed(mut self, seed: u64) -> Self {
        self.spec.seed = seed;
        self
    }

    /// Starts the nodes and waits until they elect a leader. Must be called within a Tokio runtime.
    pub async fn start(self) -> Result<Cluster, NodeError> {
        let (publish, events) = broadcast::channel(NOTIFICATIONS_MAX);
        let listeners = Arc::new(());
        let weak_listeners = Arc::downgrade(&listeners);
        let wants_commands = Arc::new(move || weak_listeners.strong_count() > 1);
        let (session, guard) = native::start(Spec { wants_commands: Some(wants_commands), ..self.spec })?;
        let mut cluster_events = session.subscribe();
        tokio::spawn(async move {
            while let Some(event) = cluster_events.recv().await {
                // Sending fails if there are no subscribers, which is fine.
                let _ = Notification::from_event(&event).map(|notification| publish.send(notification));
            }
        });
        let cluster = Cluster { client: Client { session, local: None }, events, listeners, guard };
        match cluster.wait_for_leader(FIRST_ELECTION_TIMEOUT).await {
            Ok(_) => Ok(cluster),
            Err(error) => Err(NodeError::NoLeader(error.to_string())),
        }
    }
}
