//! The handle through which consoles, drills and library clients use a cluster.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use tokio::sync::{Mutex, mpsc, watch};
use tokio::time::{self, Instant};

use super::ClusterError;
use super::hub::backups::Backups;
use super::hub::clients::Clients;
use super::hub::rollback::Audit;
use super::router::{Channels, Router};
use crate::machine::{CommandSet, default_commands};
use crate::model::exchange::ControlReply;
use crate::model::request::ControlRequest;
use crate::model::{
    Access, Answer, Capabilities, ClusterEvent, ClusterView, ConnectFailure, Lockout, NodeView, Operation, RefusalCode,
    Refused, RunState, SessionMode,
};
use crate::raft::NodeId;

/// How long [`Session::arm`] unlocks changes to a cluster.
const ARM_DURATION: Duration = Duration::from_mins(15);

/// How long a new session waits for a node before treating it as unreachable.
const CONNECT_GRACE: Duration = Duration::from_secs(1);

/// How much longer to wait after a write or read times out. This lets the hub report whether the
/// request was ever sent.
const REPLY_GRACE: Duration = Duration::from_millis(500);

/// The delay before `arm` is retried if it reached no node.
const ARM_RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// The result of [`Session::request`].
pub type Reply = Result<Answer, NoReply>;

/// Why a request got no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoReply {
    /// The request was sent, but it timed out or the session ended. It may still take effect.
    OutcomeUnknown,
    /// The session had already ended.
    NotSent,
}

/// The nodes whose journals the hub is asked to fetch again.
pub(super) type WantedJournals = Arc<std::sync::Mutex<std::collections::BTreeSet<NodeId>>>;

/// A connection to a cluster. Clones are cheap and can be used concurrently. The session ends when
/// all its clones and [`Channels`] have been dropped.
#[derive(Clone)]
pub struct Session {
    router: Arc<Router>,
    /// Lets only one task at a time send an `Arm` request.
    arm_lock: Arc<Mutex<()>>,
    /// A fast path for writes and reads. Without it, they go through the hub's task.
    clients: Option<Clients>,
    pub backups: Backups,
    wanted_journals: WantedJournals,
    /// The latest known state of the cluster.
    pub view: watch::Receiver<Arc<ClusterView>>,
    pub capabilities: Capabilities,
    /// Parses and formats the commands of the cluster's state machine.
    pub commands: &'static dyn CommandSet,
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Session").finish_non_exhaustive()
    }
}

impl Session {
    /// Creates a session whose requests are answered by the other end of `channels`. Must be called
    /// within a Tokio runtime.
    pub fn new(
        channels: Channels,
        view: watch::Receiver<Arc<ClusterView>>,
        capabilities: Capabilities,
        commands: &'static dyn CommandSet,
    ) -> Self {
        let router = Arc::new(Router::new(channels));
        Self {
            router,
            arm_lock: Arc::default(),
            clients: None,
            backups: Backups::default(),
            wanted_journals: WantedJournals::default(),
            view,
            capabilities,
            commands,
        }
    }

    pub(super) fn with_hub(self, clients: Clients, backups: Backups, wanted_journals: WantedJournals) -> Self {
        Self { clients: Some(clients), backups, wanted_journals, ..self }
    }

    /// Has a node's journal fetched again. A later view shows it.
    pub(crate) fn fetch_journal(&self, node: NodeId) {
        crate::util::sync::lock(&self.wanted_journals).insert(node);
    }

    /// Creates a session that has no cluster, so that every request fails.
    pub(crate) fn closed(capabilities: Capabilities) -> Self {
        let channels = Channels { requests: mpsc::channel(1).0, observations: mpsc::channel(1).1 };
        Self::new(channels, watch::channel(Arc::default()).1, capabilities, default_commands())
    }

    /// Subscribes to the cluster's events. If nothing has used the session yet, this includes all
    /// earlier events. A slow subscriber misses events, and sees a gap in their numbers.
    #[must_use]
    pub fn subscribe(&self) -> mpsc::Receiver<Arc<ClusterEvent>> {
        self.router.subscribe()
    }

    /// Opens channels for an event loop that needs answers and events in one ordered stream. The
    /// caller must keep reading that stream, because a full stream delays all users of the session.
    pub fn open_channels(&self) -> Channels {
        self.router.open_channels()
    }

    /// Like [`Self::open_channels`], but returns the hub's own channels if the session is unused
    /// and has no clones. This avoids a forwarding task, which would change the timing of a
    /// simulation.
    pub fn into_channels(self) -> Channels {
        self.router.into_channels()
    }

    /// Sends an operation and waits for its answer.
    pub async fn request(&self, operation: Operation, timeout: Option<Duration>) -> Reply {
        self.router.start();
        if let Some(clients) = self.clients.as_ref().filter(|clients| clients.can_bypass_hub(&operation)) {
            return clients.submit_or_read(operation, timeout).await;
        }
        Box::pin(self.request_through_hub(operation, timeout)).await
    }

    /// Injects a fault into an attached cluster, where it expires after `ttl`.
    pub(crate) async fn request_fault(&self, operation: Operation, ttl: Duration, timeout: Duration) -> Reply {
        self.router.start();
        let operation = crate::model::impact::undoable(operation, ttl);
        let reply = self.router.request(operation, Some(timeout), Some(ttl));
        time::timeout(timeout, reply).await.unwrap_or(Err(NoReply::OutcomeUnknown))
    }

    /// Asks a node whether it would come back after a timed crash, and returns the reason if it says no.
    pub(crate) async fn obstacle_to_return(&self, node: NodeId, timeout: Duration) -> Option<String> {
        let handle = self.clients.as_ref()?.node(node)?;
        match handle.send_with_timeout(ControlRequest::CheckReturn, None, timeout).await {
            Ok(ControlReply::Refused { code: RefusalCode::Unsupported, message }) => Some(message.into()),
            _ => None,
        }
    }

    async fn request_through_hub(&self, operation: Operation, timeout: Option<Duration>) -> Reply {
        let is_client = matches!(operation, Operation::Submit { .. } | Operation::Read { .. });
        let grace = if is_client { REPLY_GRACE } else { Duration::ZERO };
        let reply = self.router.request(operation, timeout, None);
        match timeout {
            Some(timeout) => time::timeout(timeout + grace, reply).await.unwrap_or(Err(NoReply::OutcomeUnknown)),
            None => reply.await,
        }
    }

    /// Returns the latest known state of the cluster, without waiting.
    pub fn latest(&self) -> Arc<ClusterView> {
        self.view.borrow().clone()
    }

    /// Waits until every node has reported or is known to be unreachable. On timeout, returns the
    /// incomplete view.
    pub(crate) async fn answered(&self, timeout: Duration) -> Arc<ClusterView> {
        let _ = time::timeout(timeout, self.view.clone().wait_for(|view| has_answered(view))).await;
        self.latest()
    }

    /// Waits until every node has reported or is known to be unreachable, and until polled members have been
    /// sampled for long enough to be judged. On timeout, returns the incomplete view.
    pub async fn settled(&self, timeout: Duration) -> Arc<ClusterView> {
        let mut view = self.view.clone();
        if time::timeout(timeout, view.wait_for(|view| is_settled(view))).await.is_err() {
            let _ = time::timeout(warm_up(&self.latest()), view.wait_for(|view| is_settled(view))).await;
        }
        self.latest()
    }

    /// Like [`Self::settled`], but if any node follows a leader, also waits for that leader's
    /// report.
    pub(crate) async fn settled_with_leader(&self, timeout: Duration) -> Arc<ClusterView> {
        let is_leader_missing = |view: &ClusterView| {
            view.leader().is_none() && view.nodes.iter().any(|node| node.is_running() && node.leader.is_some())
        };
        let mut view = self.view.clone();
        let _ = time::timeout(timeout, view.wait_for(|view| is_settled(view) && !is_leader_missing(view))).await;
        self.latest()
    }

    /// Fetches a fresh view, which reflects every operation that completed before this call.
    pub async fn status(&self, timeout: Duration) -> Arc<ClusterView> {
        let settled = self.settled(timeout).await;
        match self.request(Operation::Status, Some(timeout)).await {
            Ok(Answer::Status(view)) => view,
            Ok(_) | Err(_) => settled,
        }
    }

    /// Sends a write. It is preceded by arming, which every node puts in its audit log, only if the user
    /// has given a `reason` or the session demands it.
    pub(crate) async fn write(&self, operation: Operation, reason: Option<&str>, timeout: Duration) -> Reply {
        if reason.is_none() {
            match self.request(operation.clone(), Some(timeout)).await {
                Ok(Answer::Refused { code: RefusalCode::NotArmed, .. }) => {}
                reply => return reply,
            }
        }
        self.request_armed(operation, reason.unwrap_or("a write"), timeout).await
    }

    /// Unlocks changes with [`Self::arm`] if necessary, and then sends the operation. Retries while
    /// no node is reachable. `timeout` covers both the unlocking and the operation.
    async fn request_armed(&self, operation: Operation, reason: &str, timeout: Duration) -> Reply {
        let deadline = Instant::now() + timeout;
        let remaining = || deadline.saturating_duration_since(Instant::now());
        loop {
            let armed = time::timeout_at(deadline, async {
                let _guard = self.arm_lock.lock().await;
                self.arm(Access::Operator, reason, remaining()).await
            });
            let refused = match armed.await {
                Ok(Ok(())) => match self.request(operation.clone(), Some(remaining())).await {
                    // The access granted by `arm` expired before the operation arrived. Arm again.
                    Ok(Answer::Refused { code: RefusalCode::NotArmed, .. }) => continue,
                    reply => return reply,
                },
                Ok(Err(refused)) => refused,
                Err(_) => Refused::new(RefusalCode::Unreachable, "no node responded in time"),
            };
            if refused.code != RefusalCode::Unreachable || Instant::now() >= deadline {
                return Ok(refused.into());
            }
            time::sleep_until(deadline.min(Instant::now() + ARM_RETRY_INTERVAL)).await;
        }
    }

    /// Unlocks operations of the given access level. A session that attaches to a running cluster
    /// is read-only until then.
    pub async fn arm(&self, access: Access, reason: &str, timeout: Duration) -> Result<(), Refused> {
        let view = self.latest();
        if view.session.mode.allows(access) || matches!(view.session.mode, SessionMode::Owner) {
            return Ok(());
        }
        let operation = Operation::Arm { access, duration: ARM_DURATION, reason: reason.to_owned() };
        match self.request(operation, Some(timeout)).await {
            Ok(Answer::Done(_)) => Ok(()),
            Ok(Answer::Refused { code, message }) => Err(Refused::new(code, message)),
            Ok(answer) => Err(Refused::new(RefusalCode::Invalid, crate::model::narrate::describe_answer(&answer))),
            Err(_) => Err(Refused::new(RefusalCode::Unreachable, "the request to arm timed out")),
        }
    }

    /// Completes if the session has lost its cluster permanently. An outage never does that.
    pub(crate) async fn locked_out(&self) -> ClusterError {
        let mut view = self.view.clone();
        loop {
            let lockout = view.borrow_and_update().session.lockout.clone();
            match lockout {
                Some(Lockout { code: RefusalCode::AccessDenied, message: reason, is_permanent: true }) => {
                    return ClusterError::AccessDenied { reason };
                }
                Some(Lockout { message: reason, is_permanent: true, .. }) => {
                    return ClusterError::UncertainCluster { reason: reason.into() };
                }
                _ => {}
            }
            if view.changed().await.is_err() {
                return std::future::pending().await;
            }
        }
    }

    /// Keeps the session working even if the cluster's history goes backward, until the result is dropped.
    pub(crate) fn audit(&self) -> Option<Audit> {
        self.clients.as_ref().map(Clients::audit)
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.view.has_changed().is_err()
    }

    pub(crate) async fn wait_until_closed(&self) {
        let mut view = self.view.clone();
        while view.changed().await.is_ok() {}
    }
}

/// Returns how much longer to wait for the state of polled members. The console must sample a
/// member's counters for two election timeouts before it can tell whether the member makes
/// progress.
fn warm_up(view: &ClusterView) -> Duration {
    let cold = view.nodes.iter().filter(|node| node.is_warming_up());
    let election_timeout = cold.filter_map(|node| node.vitals.election_timeout).max().unwrap_or_default();
    view.pace.to_real(crate::model::timing::WARM_UP_LIMIT.of(election_timeout))
}

/// Returns whether every node has reported or is known to be unreachable.
pub(crate) fn has_answered(view: &ClusterView) -> bool {
    let known = |node: &NodeView| match &node.run_state {
        RunState::Unreachable { .. } if node.failure() == Some(ConnectFailure::Refused) => true,
        // A node also appears unreachable while the first connection is still being made.
        RunState::Unreachable { .. } => view.real_now.since_start() >= CONNECT_GRACE,
        state => *state != RunState::Starting && node.connection.as_ref().is_none_or(|reach| reach.age.is_some()),
    };
    !view.nodes.is_empty() && view.nodes.iter().all(known)
}

/// Returns whether, besides that, the polled members have been sampled for long enough to be judged.
pub(crate) fn is_settled(view: &ClusterView) -> bool {
    let is_cold = |node: &NodeView| node.is_warming_up() && !matches!(node.run_state, RunState::Unreachable { .. });

    // A node that refuses connections may be about to start, which is not a fault.
    let is_unreachable = |node: &NodeView| matches!(node.run_state, RunState::Unreachable { .. });
    let may_start = view.real_now.since_start() < CONNECT_GRACE && view.nodes.iter().any(is_unreachable);
    has_answered(view) && !may_start && !view.nodes.iter().any(is_cold)
}

/// Returns whether any node of the cluster has responded.
pub(crate) fn is_reached(view: &ClusterView) -> bool {
    let has_responded = |node: &NodeView| match &node.run_state {
        RunState::Unreachable { .. } => false,
        _ => node.connection.as_ref().is_none_or(|reach| reach.age.is_some()),
    };
    view.nodes.iter().any(has_responded)
}
