//! A cluster whose nodes all run in this process.
//!
//! Kept true: an operation has taken effect when its method returns `Ok`.
//! Not here: the nodes (`engine/native/in_process.rs`), servers in processes of their own (`server.rs`).

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::broadcast;

use super::client::{CLIENT_TIMEOUT, ticks};
use super::{Client, ClusterAdmin, NodeError, Notification, Notifications};
use crate::engine::native;
use crate::engine::native::{Disks, Spec};
use crate::machine::StateMachine;
use crate::model::{Condition, MemberOperation, Operation, Target};
use crate::raft::NodeId;
use crate::session::{Guard, SessionHandle};

/// How long the first election may take.
const FIRST_LEADER_WITHIN: Duration = Duration::from_secs(30);

/// Notifications that wait for a slow program at most.
const NOTIFICATIONS_MAX: usize = 4_096;

/// A cluster in this process: for tests of your own machine, and for programs that need no second machine.
///
/// Its nodes are real ones with a log, elections and snapshots, over a network in memory. They are called 1, 2, 3 and so on.
/// The cluster runs until [`Cluster::shut_down`], or until it and all its clients are dropped.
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
/// // What was acknowledged survives the loss of any one node.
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
    /// Each [`Notifications`] has a clone.
    listeners: Arc<()>,
    guard: Guard,
}

/// Why an operation on a [`Cluster`] failed. The message says what to try.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum OperationError {
    /// It cannot be done, for example because no node has this id.
    #[error("{0}")]
    Refused(String),
    /// What was waited for did not happen in time.
    #[error("timed out: {0}")]
    TimedOut(String),
    /// A node stopped by itself: its disk failed, or a rule of Raft was broken.
    #[error("a node halted: {0}; see the log (`tracing`) for the cause")]
    Halted(String),
    /// The cluster has ended.
    #[error("the cluster has stopped; start another one")]
    Ended,
}

impl Cluster {
    /// Three nodes with the key-value store and logs in a temporary folder, until the builder is told otherwise.
    pub fn builder() -> ClusterBuilder {
        let spec = Spec::new(3).real_time();
        ClusterBuilder { spec }.client_timeout(CLIENT_TIMEOUT)
    }

    /// A client of this cluster.
    #[must_use]
    pub fn client(&self) -> Client {
        self.client.clone()
    }

    /// What happens from now on: elections, crashes, applied commands.
    #[must_use]
    pub fn events(&self) -> Notifications {
        Notifications { received: self.events.resubscribe(), _listening: Arc::clone(&self.listeners) }
    }

    /// The node that leads, as far as is known: an election may be under way.
    #[must_use]
    pub fn leader(&self) -> Option<u64> {
        self.client.session.now().leader().map(|node| node.id.0)
    }

    /// Waits at most so long until a node leads with a majority behind it, and gives its id.
    pub async fn wait_for_leader(&self, at_most: Duration) -> Result<u64, OperationError> {
        self.wait(Condition::Leader, at_most).await?;
        self.leader().ok_or_else(|| OperationError::TimedOut("the leader was lost again".to_owned()))
    }

    /// Waits at most so long until all running nodes have applied the same commands.
    pub async fn wait_for_equal_nodes(&self, at_most: Duration) -> Result<(), OperationError> {
        self.wait(Condition::Converged, at_most).await
    }

    async fn wait(&self, condition: Condition, at_most: Duration) -> Result<(), OperationError> {
        self.operate(Operation::Wait { condition, timeout_us: at_most.as_micros() as u64 }).await
    }

    /// Stops a node as if its power had failed: what it had not synced to its disk is lost.
    pub async fn crash(&self, node: u64) -> Result<(), OperationError> {
        self.operate(Operation::Crash(Target::Node(NodeId(node)))).await
    }

    /// Starts a crashed node again, from what is on its disk.
    pub async fn restart(&self, node: u64) -> Result<(), OperationError> {
        self.operate(Operation::Restart(Target::Node(NodeId(node)))).await
    }

    /// Cuts the network between these groups of nodes, until [`Cluster::heal`]. A node that is in no group is alone.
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

    /// Returns the interface for other membership changes, leadership transfer and backups.
    #[must_use]
    pub fn admin(&self) -> ClusterAdmin {
        self.client.admin()
    }

    async fn operate(&self, operation: Operation) -> Result<(), OperationError> {
        super::admin::result_of(self.client.session.ask(operation, None).await)
    }

    /// Stops all nodes and closes their logs. Clients that are left get errors from then on.
    pub async fn shut_down(self) -> Result<(), OperationError> {
        let asked = self.operate(Operation::Quit).await;
        match self.guard.ended().await {
            Some(trouble) => Err(OperationError::Halted(format!("{trouble:?}"))),
            None => asked,
        }
    }
}

/// Starts a [`Cluster`].
#[derive(Clone)]
#[must_use = "the builder does nothing until you call `start`"]
pub struct ClusterBuilder {
    spec: Spec,
}

impl ClusterBuilder {
    /// How many nodes: 1 to 25.
    pub fn nodes(mut self, nodes: u64) -> Self {
        self.spec.nodes = nodes;
        self
    }

    /// Keeps the logs in memory. A crashed node still finds what it had synced.
    pub fn in_memory(mut self) -> Self {
        self.spec.disks = Disks::Memory;
        self
    }

    /// Keeps the logs in this folder, where the next start finds them. It is made if it is absent.
    pub fn data_dir(mut self, folder: impl Into<PathBuf>) -> Self {
        self.spec.disks = Disks::Folder(folder.into());
        self
    }

    /// Replicates another machine than the key-value store. `new` makes an empty one, for each start of a node.
    pub fn machine<M: StateMachine>(mut self, new: impl Fn() -> M + Send + Sync + 'static) -> Self {
        self.spec = self.spec.with_machine(new);
        self
    }

    /// How long a client waits for an answer at most; five seconds unless it is set. Rounded up to 10 ms.
    pub fn client_timeout(mut self, at_most: Duration) -> Self {
        self.spec.client_timeout_ticks = ticks(at_most);
        self
    }

    /// How long each message between nodes takes; no time unless it is set.
    pub fn link_delay(mut self, delay: Duration) -> Self {
        self.spec.link_delay_us = delay.as_micros() as u64;
        self
    }

    /// Lets leaders answer [`Client::read_by_lease`] without asking a majority each time, which trusts the machine's clock.
    pub fn lease_reads(mut self, allowed: bool) -> Self {
        self.spec.timing.lease_reads = allowed;
        self
    }

    /// Seed of election time-outs and faults; 0 unless it is set.
    pub fn seed(mut self, seed: u64) -> Self {
        self.spec.seed = seed;
        self
    }

    /// Starts the nodes and waits for their first leader. Must be called within a tokio runtime.
    pub async fn start(self) -> Result<Cluster, NodeError> {
        let (publish, events) = broadcast::channel(NOTIFICATIONS_MAX);
        let listeners = Arc::new(());
        let counted = Arc::downgrade(&listeners);
        let wants_commands = Arc::new(move || counted.strong_count() > 1);
        let (session, guard) = native::start(Spec { wants_commands: Some(wants_commands), ..self.spec })?;
        let (session, mut happened) = SessionHandle::listening(session);
        tokio::spawn(async move {
            while let Some(event) = happened.recv().await {
                // Nobody may be listening now.
                let _ = Notification::of(&event).map(|notification| publish.send(notification));
            }
        });
        let cluster = Cluster { client: Client { session }, events, listeners, guard };
        match cluster.wait_for_leader(FIRST_LEADER_WITHIN).await {
            Ok(_) => Ok(cluster),
            Err(error) => Err(NodeError::NoLeader(error.to_string())),
        }
    }
}
