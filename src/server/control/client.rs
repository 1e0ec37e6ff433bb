//! The client side of the control protocol: a connection to one node that reconnects automatically.
//!
//! A request takes effect at most once. Each request keeps its number across reconnections. If the
//! connection breaks before the reply arrives, the request is resent to the same incarnation of the
//! node, which deduplicates by number. A restarted node has no record of the request, so the caller
//! gets an error saying that it may have taken effect. A request is only reported as having had no
//! effect if it was never sent.

use std::fmt;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout};

use super::connection::ConnectionTask;
use super::protocol::{ControlReply, ControlRequest, NodeState, Precondition, SubscriptionLevel, Welcome};
use super::tokens::Token;
pub use crate::model::exchange::{ConnectionState, NodeEvent, RequestError};
use crate::model::operation::Access;
use crate::transport::net::Net;
use crate::transport::tls::Tls;
use crate::util::sync::lock;

/// The timeout for establishing a connection to a node.
pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The timeout for each round trip of the handshake.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);
/// The connection is dropped if a node that owes an answer sends nothing for this long.
pub(crate) const SILENCE_TIMEOUT: Duration = Duration::from_secs(6);

/// The capacity of the queue of received events.
const EVENT_QUEUE_CAPACITY: usize = 4_096;
/// The capacity of the queue of outgoing requests.
const REQUEST_QUEUE_CAPACITY: usize = 2_048;

/// The address and credentials for a connection to a node.
#[derive(Clone)]
pub struct ConnectionSpec {
    /// The network used to dial the node.
    pub net: Arc<dyn Net>,
    /// The node's control address, as `host:port`.
    pub address: String,
    /// The access level to request. If the node has fault injection disabled, `Access::Chaos` falls
    /// back to `Access::Operator`.
    pub access: Access,
    /// The name of this console.
    pub name: String,
    /// The console's session ID, shared by all its connections.
    pub session: u128,
    /// The token that authenticates the console.
    pub token: Option<Arc<Token>>,
    /// The token file. If `token` is removed from this file, the client switches to another token
    /// from the file.
    pub token_file: Option<PathBuf>,
    /// The TLS configuration. Without it, the connection is unencrypted.
    pub tls: Option<Arc<Tls>>,
    /// The initial level of detail to subscribe to. With `Leadership`, the connection is a client's.
    pub detail: SubscriptionLevel,
}

impl fmt::Debug for ConnectionSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConnectionSpec")
            .field("address", &self.address)
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

/// The client's latest knowledge of a node and of the connection to it.
#[derive(Clone, Debug)]
pub struct NodeSnapshot {
    pub connection: ConnectionState,
    pub welcome: Option<Arc<Welcome>>,
    /// The last state received from the node. The node may have restarted since.
    pub node_state: Option<Arc<NodeState>>,
    /// The time at which a message, or a part of a large one, was last received from the node.
    pub last_seen_at: Option<Instant>,
    /// A bound on the age of `node_state`: it was up to date at this time or later.
    pub current_at: Option<Instant>,
    /// Whether the node is reached over the network, as opposed to running in this process.
    pub is_remote: bool,
    /// The latest ping round-trip time. `None` until the first ping is answered.
    pub round_trip: Option<Duration>,
    /// The total number of bytes received from the node, across reconnections.
    pub bytes_in: u64,
    pub bytes_out: u64,
}

/// A request queued for the connection task.
pub(super) struct Outgoing {
    pub(super) request: ControlRequest,
    pub(super) if_unchanged: Option<Precondition>,
    pub(super) delivery: Arc<Delivery>,
    pub(super) reply_tx: oneshot::Sender<Result<ControlReply, RequestError>>,
}

/// What the connection task tells the caller about a request that has no reply yet.
#[derive(Default)]
pub(super) struct Delivery {
    pub(super) sent: AtomicBool,
    /// When the link was last seen working through a backlog, which may hold the request or its reply.
    pub(super) progress_at: Mutex<Option<Instant>>,
}

/// A handle for sending requests to a node. Clones share the connection.
#[derive(Clone)]
pub struct NodeClient {
    requests: mpsc::Sender<Outgoing>,
    snapshot: watch::Receiver<NodeSnapshot>,
}

/// A future that resolves to the reply to a request. The caller must apply its own timeout.
pub(crate) struct PendingReply {
    reply_rx: oneshot::Receiver<Result<ControlReply, RequestError>>,
    delivery: Arc<Delivery>,
    snapshot: watch::Receiver<NodeSnapshot>,
}

impl PendingReply {
    /// Returns whether the request is still waiting for a connection.
    pub(crate) fn is_unsent(&self) -> bool {
        !self.delivery.sent.load(Ordering::SeqCst)
    }

    /// Returns when a slow link last made progress toward the reply.
    pub(crate) fn progress_at(&self) -> Option<Instant> {
        *lock(&self.delivery.progress_at)
    }

    /// Stops waiting. Returns the reply if it has just arrived, or else an error that says whether
    /// the request may have taken effect.
    pub(crate) fn give_up(&mut self) -> Result<ControlReply, RequestError> {
        // Close `reply_rx` before reading `sent`. The connection task works in the opposite order:
        // it sets `sent`, then drops the request if the channel is closed. So if `sent` is false
        // below, the request will never be sent.
        self.reply_rx.close();
        if let Ok(reply) = self.reply_rx.try_recv() {
            return reply;
        }
        let message = match &self.snapshot.borrow().connection {
            ConnectionState::Lost { message, .. } => message.clone(),
            ConnectionState::Connecting => "timed out connecting to the node".into(),
            ConnectionState::Live => "the node did not respond in time".into(),
        };
        Err(RequestError { was_sent: !self.is_unsent(), message })
    }
}

impl Future for PendingReply {
    type Output = Result<ControlReply, RequestError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.reply_rx).poll(context).map(|reply| reply.unwrap_or_else(|_| self.give_up()))
    }
}

impl NodeClient {
    /// Sends a request, resending it after reconnections if necessary. Requests reach the node in
    /// the order of these calls, regardless of which reply is awaited first.
    pub(crate) fn send(&self, request: ControlRequest, if_unchanged: Option<Precondition>) -> PendingReply {
        let (reply_tx, reply_rx) = oneshot::channel();
        let delivery = Arc::new(Delivery::default());
        if let Err(error) =
            self.requests.try_send(Outgoing { request, if_unchanged, delivery: Arc::clone(&delivery), reply_tx })
        {
            let message = "too many requests are waiting for this node".into();
            // This send cannot fail, because `reply_rx` is still in scope.
            let _ = error.into_inner().reply_tx.send(Err(RequestError { was_sent: false, message }));
        }
        PendingReply { reply_rx, delivery, snapshot: self.snapshot.clone() }
    }

    /// Like [`send`](Self::send), but gives up waiting for the reply after `time_limit`.
    pub fn request(
        &self,
        request: ControlRequest,
        if_unchanged: Option<Precondition>,
        time_limit: Duration,
    ) -> impl Future<Output = Result<ControlReply, RequestError>> + Send + use<> {
        let mut pending = self.send(request, if_unchanged);
        async move { timeout(time_limit, &mut pending).await.unwrap_or_else(|_| pending.give_up()) }
    }

    /// Returns a watch channel with the latest `NodeSnapshot`.
    pub(crate) const fn snapshot(&self) -> &watch::Receiver<NodeSnapshot> {
        &self.snapshot
    }
}

/// A reconnecting connection to one node. Dropping it closes the connection.
pub struct Connection {
    client: NodeClient,
    events: mpsc::Receiver<NodeEvent>,
    detail: watch::Sender<SubscriptionLevel>,
    changed: Arc<Notify>,
    check_alive: Arc<Notify>,
    task: AbortHandle,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Connection {
    /// Starts connecting in the background. Must be called within a Tokio runtime.
    #[must_use]
    pub fn open(spec: ConnectionSpec) -> Self {
        let (requests, request_rx) = mpsc::channel(REQUEST_QUEUE_CAPACITY);
        let (event_tx, events) = mpsc::channel(EVENT_QUEUE_CAPACITY);
        let (snapshot, snapshot_rx) = watch::channel(NodeSnapshot {
            connection: ConnectionState::Connecting,
            welcome: None,
            node_state: None,
            last_seen_at: None,
            current_at: None,
            is_remote: true,
            round_trip: None,
            bytes_in: 0,
            bytes_out: 0,
        });
        let (detail, detail_rx) = watch::channel(spec.detail);
        let task = ConnectionTask::new(spec, detail_rx, snapshot, event_tx, request_rx);
        let changed = Arc::clone(&task.changed);
        let check_alive = Arc::clone(&task.check_alive);
        let task = tokio::spawn(task.run()).abort_handle();
        Self { client: NodeClient { requests, snapshot: snapshot_rx }, events, detail, changed, check_alive, task }
    }

    /// Asks the node to send its state now.
    pub(crate) fn refresh(&self) {
        self.detail.send_modify(|_| {});
    }

    /// Makes an idle connection check now that it still works.
    pub(crate) fn check_alive(&self) {
        self.check_alive.notify_waiters();
    }

    /// Completes when an event is queued, the connection is lost, or a client receives a state.
    pub(crate) fn changed(&self) -> impl Future<Output = ()> + use<> {
        let next = Arc::clone(&self.changed).notified_owned();
        let has_events = !self.events.is_empty();
        async move {
            if !has_events {
                next.await;
            }
        }
    }

    /// Changes the subscription's level of detail. The setting persists across reconnections.
    pub(crate) fn follow(&self, detail: SubscriptionLevel) {
        self.detail.send_if_modified(|followed| std::mem::replace(followed, detail) != detail);
    }

    /// Returns a watch channel with the latest `NodeSnapshot`.
    #[must_use]
    pub fn snapshot(&self) -> watch::Receiver<NodeSnapshot> {
        self.client.snapshot.clone()
    }

    /// Returns the queue of the node's events. Events that overflow it are counted and dropped.
    pub const fn events(&mut self) -> &mut mpsc::Receiver<NodeEvent> {
        &mut self.events
    }

    /// Returns a handle that can send requests from any task.
    #[must_use]
    pub fn client(&self) -> NodeClient {
        self.client.clone()
    }

    /// Sends a request and waits for the reply. See [`NodeClient::request`].
    #[cfg(test)]
    pub(crate) async fn request(
        &self,
        request: ControlRequest,
        if_unchanged: Option<Precondition>,
        time_limit: Duration,
    ) -> Result<ControlReply, RequestError> {
        self.client.request(request, if_unchanged, time_limit).await
    }
}
