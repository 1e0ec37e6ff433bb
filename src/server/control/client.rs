//! One node over a wire, as a console holds it: a line that connects, follows, asks, and connects again for ever.
//!
//! A request has a number, the same over all connections. When a connection breaks before the answer, the request goes
//! out again under its number to the same incarnation of the node, which acts once on it; another incarnation knows
//! nothing of it, so what had been sent may have acted, and the asker is told so.
//!
//! Kept true: a request acts at most once; what is said to be without effect was never sent.
//! Not here: the connection itself (`connection.rs`), who the members are and what they make together (`session/hub/`), what a node may say (`validate.rs`).

use std::fmt;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::sync::{Notify, mpsc, oneshot, watch};
use tokio::task::AbortHandle;
use tokio::time::{Instant, timeout};

use super::connection::ConnectionTask;
use super::protocol::{ControlReply, ControlRequest, FollowDetail, NodeState, Precondition, Welcome};
use super::tokens::Token;
pub use crate::model::exchange::{ConnectionState, NodeEvent, RequestError};
use crate::model::operation::Access;
use crate::transport::net::Net;
use crate::transport::tls::Tls;

/// How long a connection may take.
pub const CONNECT_WITHIN: Duration = Duration::from_secs(2);
/// How long the handshake may take then.
pub const HANDSHAKE_WITHIN: Duration = Duration::from_secs(2);
/// A node of which nothing whole was heard for so long is given up; it is asked every second.
pub const SILENT_MAX: Duration = Duration::from_secs(6);

/// What waits for whoever hears what happens.
const TOLD_MAX: usize = 4_096;
/// What waits to be asked.
const ASKS_MAX: usize = 2_048;

/// Where a line goes, and as whom.
#[derive(Clone)]
pub struct ConnectionSpec {
    /// What to dial with.
    pub net: Arc<dyn Net>,
    /// Where, `host:port`.
    pub address: String,
    /// What to ask for; where faults cannot be injected, a console for chaos is content with being an operator.
    pub access: Access,
    /// Who this console is.
    pub name: String,
    /// Its session, the same on all lines.
    pub session: u128,
    /// What proves it.
    pub token: Option<Arc<Token>>,
    /// A file from which to take a new token once `token` is no longer in it.
    pub token_file: Option<PathBuf>,
    /// Whom to trust; without it nothing is encrypted.
    pub tls: Option<Arc<Tls>>,
    /// What to follow at first.
    pub detail: FollowDetail,
}

impl fmt::Debug for ConnectionSpec {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ConnectionSpec")
            .field("address", &self.address)
            .field("name", &self.name)
            .finish_non_exhaustive()
    }
}

/// All that is known of a node.
#[derive(Clone, Debug)]
pub struct NodeSnapshot {
    /// Whether it is there.
    pub connection: ConnectionState,
    pub welcome: Option<Arc<Welcome>>,
    /// Its last state, of this incarnation or an earlier one.
    pub node_state: Option<Arc<NodeState>>,
    /// When anything was heard from it last.
    pub heard_at: Option<Instant>,
    /// `node_state` shows the node as it was at this moment or later.
    pub current_at: Option<Instant>,
    /// There is a connection in between; false for a node in this process.
    pub over_wire: bool,
    /// Real time from a question to its answer; `None` until one was answered.
    pub round_trip_us: Option<u64>,
    /// Read from it, over all connections.
    pub bytes_in: u64,
    pub bytes_out: u64,
}

/// A request on its way to the task that holds the connection.
pub(super) struct Outgoing {
    pub(super) request: ControlRequest,
    pub(super) if_unchanged: Option<Precondition>,
    pub(super) sent: Arc<AtomicBool>,
    pub(super) answer: oneshot::Sender<Result<ControlReply, RequestError>>,
}

/// Asks over a line; clones ask over the same.
#[derive(Clone)]
pub struct NodeClient {
    asks: mpsc::Sender<Outgoing>,
    heard: watch::Receiver<NodeSnapshot>,
}

/// A request that was made. It is ready with the answer, and has no timer: whoever waits for it gives up.
pub struct PendingReply {
    answered: oneshot::Receiver<Result<ControlReply, RequestError>>,
    sent: Arc<AtomicBool>,
    heard: watch::Receiver<NodeSnapshot>,
}

impl PendingReply {
    /// Whether the request is still waiting for a connection.
    #[must_use]
    pub fn is_unsent(&self) -> bool {
        !self.sent.load(Ordering::SeqCst)
    }

    /// Ends the wait: gives the answer if it has just come, and otherwise says whether the node may have acted.
    pub fn give_up(&mut self) -> Result<ControlReply, RequestError> {
        // First nobody can answer any more, then it is seen whether it was sent: the line looks the other way round.
        self.answered.close();
        if let Ok(answer) = self.answered.try_recv() {
            return answer;
        }
        let why = match &self.heard.borrow().connection {
            ConnectionState::Lost { why, .. } => why.clone(),
            ConnectionState::Connecting => "timed out connecting to the node".into(),
            ConnectionState::Live => "the node did not respond in time".into(),
        };
        Err(RequestError { maybe_acted: self.sent.load(Ordering::SeqCst), why })
    }
}

impl Future for PendingReply {
    type Output = Result<ControlReply, RequestError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        Pin::new(&mut self.answered).poll(context).map(|answer| answer.unwrap_or_else(|_| self.give_up()))
    }
}

impl NodeClient {
    /// Asks, over as many connections as it takes. Requests reach the node in the order of these calls, whichever answer is
    /// waited for first.
    pub fn send(&self, request: ControlRequest, if_unchanged: Option<Precondition>) -> PendingReply {
        let (answer, answered) = oneshot::channel();
        let sent = Arc::new(AtomicBool::new(false));
        if let Err(refused) = self.asks.try_send(Outgoing { request, if_unchanged, sent: Arc::clone(&sent), answer }) {
            let why = "too many requests are waiting for this node".into();
            // The receiver is here.
            let _ = refused.into_inner().answer.send(Err(RequestError { maybe_acted: false, why }));
        }
        PendingReply { answered, sent, heard: self.heard.clone() }
    }

    /// [`send`](Self::send), and waits for the answer at most so long.
    pub fn ask(
        &self,
        request: ControlRequest,
        if_unchanged: Option<Precondition>,
        within: Duration,
    ) -> impl Future<Output = Result<ControlReply, RequestError>> + Send + use<> {
        let mut pending = self.send(request, if_unchanged);
        async move { timeout(within, &mut pending).await.unwrap_or_else(|_| pending.give_up()) }
    }

    /// What is known of the node.
    #[must_use]
    pub const fn heard(&self) -> &watch::Receiver<NodeSnapshot> {
        &self.heard
    }
}

/// A line to one address. Closed when it is dropped.
pub struct Connection {
    asker: NodeClient,
    told: mpsc::Receiver<NodeEvent>,
    detail: watch::Sender<FollowDetail>,
    news: Arc<Notify>,
    task: AbortHandle,
}

impl Drop for Connection {
    fn drop(&mut self) {
        self.task.abort();
    }
}

impl Connection {
    /// Opens it; must be called within a tokio runtime. It connects by itself.
    #[must_use]
    pub fn open(spec: ConnectionSpec) -> Self {
        let (asks, asked) = mpsc::channel(ASKS_MAX);
        let (tell, told) = mpsc::channel(TOLD_MAX);
        let (heard, hears) = watch::channel(NodeSnapshot {
            connection: ConnectionState::Connecting,
            welcome: None,
            node_state: None,
            heard_at: None,
            current_at: None,
            over_wire: true,
            round_trip_us: None,
            bytes_in: 0,
            bytes_out: 0,
        });
        let (detail, wanted) = watch::channel(spec.detail);
        let talk = ConnectionTask::new(spec, wanted, heard, tell, asked);
        let news = Arc::clone(&talk.news);
        let task = tokio::spawn(talk.run()).abort_handle();
        Self { asker: NodeClient { asks, heard: hears }, told, detail, news, task }
    }

    /// Asks the node to send its state now.
    pub fn refresh(&self) {
        self.detail.send_modify(|_| {});
    }

    /// Ready when an event waits, or when the connection is lost after this call.
    pub fn news(&self) -> impl Future<Output = ()> + use<> {
        let (next, has_events) = (Arc::clone(&self.news).notified_owned(), !self.told.is_empty());
        async move {
            if !has_events {
                next.await;
            }
        }
    }

    /// Follows this from now on, over all connections.
    pub fn follow(&self, detail: FollowDetail) {
        self.detail.send_if_modified(|followed| std::mem::replace(followed, detail) != detail);
    }

    /// What is known of the node.
    #[must_use]
    pub fn heard(&self) -> watch::Receiver<NodeSnapshot> {
        self.asker.heard.clone()
    }

    /// What happens on it; what nobody takes is counted and dropped.
    pub const fn events(&mut self) -> &mut mpsc::Receiver<NodeEvent> {
        &mut self.told
    }

    /// Something to ask with, from any task.
    #[must_use]
    pub fn client(&self) -> NodeClient {
        self.asker.clone()
    }

    /// [`NodeClient::ask`].
    pub async fn ask(
        &self,
        request: ControlRequest,
        if_unchanged: Option<Precondition>,
        within: Duration,
    ) -> Result<ControlReply, RequestError> {
        self.asker.ask(request, if_unchanged, within).await
    }
}
