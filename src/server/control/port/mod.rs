//! A node's control port, which accepts consoles, streams the node's state and events to them, and
//! executes their requests.
//!
//! The port runs on the node's runtime, so a request wakes no other thread, and a busy console
//! takes turns with the node. Consensus never waits for a console, and every resource that a
//! console can consume is bounded. A slow console misses events and is sent the number missed;
//! newer states replace the ones it has not read.

mod backup;
mod console;
mod dispatch;
mod enforce;
mod handshake;
mod local;
mod outbox;
mod reply;
mod requests;
mod state;

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::futures::Notified;
use tokio::sync::{Notify, broadcast, oneshot};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::Instant;

use super::audit::Audit;
use super::journal::Journal;
use super::live_tokens::LiveTokens;
use super::protocol::{ControlReply, FollowDetail, Level, Member, NodeState, Precondition};
use crate::machine::CommandSet;
use crate::machine::sessions::SessionRequest;
use crate::model::event::{ClusterEvent, ClusterEventKind};
use crate::model::milestones;
use crate::model::milestones::JournalPart;
use crate::model::operation::{ClockRate, LinkRule, Links};
use crate::model::policy::ChaosKeys;
use crate::model::refusal::Refused;
use crate::node::FrozenState;
use crate::raft::{Index, MemberChange, NodeId};
use crate::transport::admission::{HandshakeLimits, PendingHandshakes};
use crate::transport::faults::Rules;
use crate::transport::net::{self, BoxFuture, Net, Wire};
use crate::util::sync::lock;
pub use local::LocalConsole;
pub use reply::ReplyTo;
pub use state::ServerState;

/// The maximum number of connected consoles.
pub const CONSOLES_MAX: usize = 64;
/// The maximum number of connections from one non-loopback address.
pub const CONSOLES_PER_ADDRESS_MAX: usize = 8;
/// The maximum number of concurrent handshakes.
pub const HANDSHAKES_MAX: usize = 64;

/// The timeout for a console's handshake.
pub const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);

/// The number of events buffered for each console. On overflow, the oldest events are dropped.
pub const EVENT_BUFFER_CAPACITY: usize = 4_096;

/// The delay after a failed accept, such as when the process is out of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// The interface through which the control port accesses its node. No method may block.
pub trait NodeService: Send + Sync + 'static {
    /// Returns the node's epoch, term and role, and the leader it knows of. Returns `None` while
    /// the node is opening its store.
    fn leadership(&self) -> Option<(Precondition, Option<NodeId>)>;

    /// Returns the time of the node's latest report, if known. The state returned by `node_state`
    /// is at least that recent.
    fn reported_at(&self) -> Option<Instant> {
        None
    }

    /// Returns the node's current state. The control server fills in the faults and the console
    /// statistics afterwards.
    fn node_state(&self) -> NodeState;

    /// Returns the cluster's members, as known to the node.
    fn members(&self) -> Vec<Member>;

    fn submit(&self, command: Bytes, to: ReplyTo);

    /// Opens a client session, or replicates a command within one. The request is refused as
    /// unsupported if any member does not support sessions.
    fn in_session(&self, request: SessionRequest, to: ReplyTo);

    /// Changes the membership, provided that the current configuration is still the one at log
    /// index `decided_on`.
    fn change_members(&self, changes: Vec<MemberChange>, decided_on: Index) -> BoxFuture<'static, ControlReply>;

    fn read(&self, query: Bytes, level: Level, to: ReplyTo);

    /// Freezes the state machine. The result includes every write acknowledged before this call.
    fn freeze(&self) -> BoxFuture<'static, Result<FrozenState, Refused>>;

    /// Transfers leadership to `to`, or to the best-prepared follower. Resolves to the new leader
    /// once another node has taken over.
    fn transfer(&self, to: Option<NodeId>) -> BoxFuture<'static, Result<NodeId, Refused>>;

    /// Replaces the active link, disk and clock faults.
    fn set_faults(&self, rules: Rules, disk: LeasedDisk, clock_rate: ClockRate);

    /// Makes the next disk write fail.
    fn fail_disk(&self);

    /// Cancels a pending failure requested by [`fail_disk`](Self::fail_disk).
    fn cancel_disk_failure(&self);

    /// Terminates the node as if it had been killed.
    fn crash(&self);
}

/// The combined effect of all fault leases on a node's disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeasedDisk {
    /// The extra delay for each batch of writes, in microseconds of cluster time. The maximum value
    /// stalls the disk indefinitely.
    pub delay_us: Option<u64>,
    /// Whether the disk has no space left.
    pub is_full: bool,
}

/// Broadcasts a node's events to subscribers, and writes the important ones to the on-disk journal.
#[derive(Clone, Debug)]
pub struct EventBus(Arc<Subscribers>);

#[derive(Debug)]
struct Subscribers {
    sender: broadcast::Sender<Arc<ClusterEvent>>,
    number: AtomicU64,
    /// Each subscriber to command events holds a clone of this `Arc`, so the reference count shows
    /// whether any such subscriber exists.
    commands: Arc<()>,
    /// The on-disk journal of important events, if the node has a data directory.
    journal: Mutex<Option<Journal>>,
    /// Notified when the node gains or loses leadership, or follows a different leader.
    leadership: Notify,
}

impl Default for EventBus {
    fn default() -> Self {
        let sender = broadcast::channel(EVENT_BUFFER_CAPACITY).0;
        Self(Arc::new(Subscribers {
            sender,
            number: AtomicU64::new(0),
            commands: Arc::default(),
            journal: Mutex::default(),
            leadership: Notify::new(),
        }))
    }
}

impl EventBus {
    /// Broadcasts an event to all subscribers without blocking.
    pub fn emit(&self, at_us: u64, what: ClusterEventKind) {
        if milestones::is_milestone(&what) {
            self.write_journal(at_us, what.clone(), false);
        }
        let number = self.0.number.fetch_add(1, Ordering::Relaxed) + 1;
        // Sending fails if there are no subscribers, which is fine.
        let _ = self.0.sender.send(Arc::new(ClusterEvent { number, at_us, what }));
    }

    /// Sends the node's state to consoles immediately. Call this after the node has published a
    /// report with a new role or leader.
    pub fn notify_leadership_change(&self) {
        self.0.leadership.notify_waiters();
    }

    /// Completes at the next [`notify_leadership_change`](Self::notify_leadership_change) after
    /// this call.
    fn next_leadership(&self) -> Notified<'_> {
        self.0.leadership.notified()
    }

    /// Opens or creates the journal in the node's data directory, unless it is already open.
    pub fn open_journal(&self, node: NodeId, dir: &Path) {
        let mut journal = lock(&self.0.journal);
        if journal.is_none() {
            match Journal::open(node, dir) {
                Ok(opened) => *journal = Some(opened),
                Err(error) => tracing::warn!(%node, %error, "the milestone journal is disabled"),
            }
        }
    }

    /// Writes an event to the journal, if there is one, without broadcasting it. `last` marks the
    /// end of the node's run.
    pub fn write_journal(&self, at_us: u64, what: ClusterEventKind, last: bool) {
        if let Some(journal) = &*lock(&self.0.journal) {
            journal.record(at_us, what, last);
        }
    }

    /// Waits until all queued journal entries are written, and closes the journal.
    pub fn close_journal(&self) {
        let journal = lock(&self.0.journal).take();
        if let Some(journal) = journal {
            journal.close();
        }
    }

    /// Returns an alarm message if the journal currently cannot be written.
    #[must_use]
    pub fn journal_alarm(&self) -> Option<String> {
        lock(&self.0.journal).as_ref()?.alarm()
    }

    /// Requests the newest journal entries. Returns `None` if there is no journal.
    fn journal(&self) -> Option<oneshot::Receiver<JournalPart>> {
        lock(&self.0.journal).as_ref().map(Journal::read)
    }

    #[must_use]
    pub fn has_subscribers(&self) -> bool {
        self.0.sender.receiver_count() > 0
    }

    /// Returns whether any subscriber wants an event for each applied command.
    #[must_use]
    pub fn wants_commands(&self) -> bool {
        Arc::strong_count(&self.0.commands) > 1
    }

    /// Returns a closure that calls [`wants_commands`](Self::wants_commands).
    #[must_use]
    pub fn commands_wanted(&self) -> Box<dyn Fn() -> bool + Send> {
        let bus = self.clone();
        Box::new(move || bus.wants_commands())
    }

    fn listen(&self, commands: bool) -> Listener {
        Listener { receiver: self.0.sender.subscribe(), commands: self.commands(commands) }
    }

    fn commands(&self, wanted: bool) -> Option<Arc<()>> {
        wanted.then(|| Arc::clone(&self.0.commands))
    }
}

/// A subscription to an [`EventBus`].
struct Listener {
    receiver: broadcast::Receiver<Arc<ClusterEvent>>,
    /// Set if the subscriber wants an event for each applied command.
    commands: Option<Arc<()>>,
}

/// Returns whether the level of detail includes events.
const fn events_wanted(detail: FollowDetail) -> bool {
    matches!(detail, FollowDetail::Events { .. } | FollowDetail::Everything { .. })
}

/// Returns whether the level of detail includes an event for each applied command.
const fn commands_wanted(detail: FollowDetail) -> bool {
    matches!(detail, FollowDetail::Everything { .. })
}

/// A function that performs the TLS handshake on an accepted connection.
pub type TlsAcceptor = Arc<dyn Fn(Wire) -> BoxFuture<'static, io::Result<Wire>> + Send + Sync>;

/// The configuration of a control server.
pub struct ServerSpec {
    pub node: Arc<dyn NodeService>,
    pub id: NodeId,
    pub cluster: u128,
    pub name: String,
    /// The command syntax of the node's state machine.
    pub commands: &'static dyn CommandSet,
    /// The link rules that apply when no fault is active.
    pub base_rules: Rules,
    /// Whether the cluster and this node allow fault injection.
    pub keys: ChaosKeys,
    /// The accepted tokens. If `None`, anyone may connect with viewer or operator access.
    pub tokens: Option<LiveTokens>,
    pub tls_acceptor: Option<TlsAcceptor>,
    /// Whether other machines can connect without authentication or encryption.
    pub insecure: bool,
    pub audit: Audit,
    pub events: EventBus,
}

/// A control server running on the caller's runtime. Dropping it stops the server.
#[derive(Debug)]
pub struct ControlServer {
    address: SocketAddr,
    task: AbortHandle,
}

impl ControlServer {
    /// Binds to `address` and starts serving.
    pub async fn start(net: Arc<dyn Net>, address: String, spec: ServerSpec) -> io::Result<Self> {
        let listener = net.listen(&address).await?;
        let address = listener.address();
        Ok(Self { address, task: tokio::spawn(serve(listener, ServerState::new(spec))).abort_handle() })
    }

    #[must_use]
    pub const fn address(&self) -> SocketAddr {
        self.address
    }
}

impl Drop for ControlServer {
    fn drop(&mut self) {
        self.task.abort();
    }
}

/// Serves every console that connects to `listener`. Never returns.
pub async fn serve(mut listener: Box<dyn net::Listener>, state: Arc<ServerState>) {
    let mut consoles = JoinSet::new();
    let leases = Arc::clone(&state);
    consoles.spawn(async move { leases.run_expiry().await });
    let limits = HandshakeLimits { total: HANDSHAKES_MAX, per_address: HANDSHAKES_MAX, duration: HANDSHAKE_TIMEOUT };
    let pending = Arc::new(PendingHandshakes::new(limits));
    loop {
        let (wire, from) = tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::debug!(%error, "a console could not be let in");
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                    continue;
                }
            },
            // Reap closed connections now, not on the next accept.
            Some(_) = consoles.join_next() => continue,
        };
        let Some(permit) = state.admit(from) else { continue };
        let handshake = pending.admit(from.ip());
        let state = Arc::clone(&state);
        consoles.spawn(async move {
            if let Ok(Some((peer, reader, writer))) = handshake.run(handshake::accept(&state, wire, from)).await {
                console::serve(state, peer, reader, writer).await;
            }
            drop(permit);
        });
    }
}

/// Returns whether the IP address is a loopback address, including IPv4-mapped ones.
fn is_local(ip: IpAddr) -> bool {
    ip.to_canonical().is_loopback()
}

/// Describes a fault's link rules for the log. Used when the console supplied no description.
fn describe_rules(links: &[(Links, LinkRule)]) -> String {
    use crate::model::grammar;
    use crate::model::operation::Operation;
    let rule = |(links, rule): &(Links, LinkRule)| grammar::print(&Operation::Link { links: *links, rule: *rule });
    links.iter().take(4).map(rule).collect::<Vec<_>>().join("; ")
}
