//! A node's control port, which accepts consoles, streams the node's state and events to them, and
//! executes their requests.
//!
//! The port runs on the node's runtime, so a request wakes no other thread, and a busy console
//! takes turns with the node. Consensus never waits for a console, and every resource that a
//! console can consume is bounded. A slow console misses events and is sent the number missed;
//! newer states replace the ones it has not read.

mod backup;
mod budget;
mod capacity;
mod console;
mod crashes;
mod dispatch;
mod events;
mod faults;
mod handshake;
mod inbox;
mod local;
mod local_users;
mod outbox;
mod reply;
mod requests;
mod routing;
mod state;

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::Instant;

use super::audit::Audit;
use super::live_tokens::LiveTokens;
use super::protocol::{ControlReply, Member, NodeState, Precondition, ReadLevel};
use super::traffic::Traffic;
use crate::machine::CommandSet;
use crate::machine::sessions::SessionRequest;
use crate::model::operation::{ClockRate, LinkRule, Links};
use crate::model::policy::ChaosFlags;
use crate::model::provenance::Provenance;
use crate::model::refusal::Refused;
use crate::node::FrozenState;
use crate::raft::{Index, MemberChange, NodeId};
use crate::transport::admission::{HandshakeLimits, PendingHandshakes};
use crate::transport::faults::Rules;
use crate::transport::net::{self, BoxFuture, Net, Wire};
pub use events::EventBus;
pub(crate) use local::LocalConsole;
pub use local_users::LocalUsers;
pub use reply::ReplyTo;
pub use state::ServerState;

/// The maximum number of concurrent handshakes.
pub(crate) const HANDSHAKES_MAX: usize = 64;

/// The timeout for each of the three steps of a console's handshake: TLS, hello and proof.
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);

/// The number of events buffered for each console. On overflow, the oldest events are dropped.
pub(crate) const EVENT_BUFFER_CAPACITY: usize = 4_096;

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

    /// Has the node report now. Resolves to `Reported` once `node_state` is newer than this call.
    fn report_now(&self) -> BoxFuture<'static, ControlReply> {
        Box::pin(std::future::ready(ControlReply::Reported))
    }

    /// Returns the node's current state. The control server fills in the faults and the console
    /// statistics afterwards.
    fn node_state(&self) -> NodeState;

    /// Returns the cluster's members, as known to the node.
    fn members(&self) -> Vec<Member>;

    fn provenance(&self) -> Provenance {
        Provenance::default()
    }

    fn submit(&self, command: Bytes, to: ReplyTo);

    /// Opens a client session, or replicates a command within one. The request is refused as
    /// unsupported if any member does not support sessions.
    fn in_session(&self, request: SessionRequest, to: ReplyTo);

    /// Changes the membership, provided that the current configuration is still the one at log
    /// index `decided_on`.
    fn change_members(&self, changes: Vec<MemberChange>, decided_on: Index) -> BoxFuture<'static, ControlReply>;

    fn read(&self, query: Bytes, level: ReadLevel, to: ReplyTo);

    /// Takes a point-in-time copy of the state machine. The copy includes every write acknowledged
    /// before this call.
    fn freeze(&self) -> BoxFuture<'static, Result<FrozenState, Refused>>;

    /// Transfers leadership to `to`, or to the most up-to-date follower if `to` is `None`. Resolves
    /// to the new leader's ID once another node has taken over.
    fn transfer(&self, to: Option<NodeId>) -> BoxFuture<'static, Result<NodeId, Refused>>;

    /// Replaces the active link, disk and clock faults.
    fn set_faults(&self, rules: Rules, disk: LeasedDisk, clock_rate: ClockRate);

    /// Makes the next disk write fail.
    fn fail_disk(&self);

    /// Cancels a pending failure requested by [`fail_disk`](Self::fail_disk).
    fn cancel_disk_failure(&self);

    /// Queues a forced election timeout or snapshot, which happens once the node's clock runs.
    fn nudge(&self, nudge: crate::model::request::Nudge);

    /// Stops or resumes the node's clock.
    fn set_clock_stopped(&self, is_stopped: bool);

    /// Fails unless the node could crash and then start again by itself.
    fn check_return(&self) -> BoxFuture<'static, Result<(), Refused>>;

    /// Terminates the node as if it had been killed.
    fn crash(&self);
}

/// The combined effect of all active disk faults on one node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeasedDisk {
    /// The extra delay for each batch of writes, in microseconds of cluster time. The maximum value
    /// stalls the disk indefinitely.
    pub delay_us: Option<u64>,
    /// Whether the disk has no space left.
    pub is_full: bool,
}

/// A function that performs the TLS handshake on an accepted connection.
pub type TlsAcceptor = Arc<dyn Fn(Wire) -> BoxFuture<'static, io::Result<Wire>> + Send + Sync>;

/// The configuration of a control server.
pub struct ControlConfig {
    pub node: Arc<dyn NodeService>,
    pub id: NodeId,
    pub cluster: u128,
    pub name: String,
    /// The command syntax of the node's state machine.
    pub commands: &'static dyn CommandSet,
    /// The link rules that apply when no fault is active.
    pub base_rules: Rules,
    /// Whether the cluster and this node allow fault injection.
    pub keys: ChaosFlags,
    /// The accepted tokens. If `None`, a console needs none for viewer or operator access.
    pub tokens: Option<LiveTokens>,
    /// Set if only the node's own user and root may connect.
    pub local_users: Option<LocalUsers>,
    pub tls_acceptor: Option<TlsAcceptor>,
    /// Whether other machines can connect without authentication or encryption.
    pub insecure: bool,
    /// How many files the process may open, if that limits the connections.
    pub open_files: Option<u64>,
    pub audit: Audit,
    pub events: EventBus,
}

/// A control server running on the caller's runtime. Dropping it stops the server.
pub(crate) struct ControlServer {
    address: SocketAddr,
    state: Arc<ServerState>,
    task: JoinHandle<()>,
}

impl ControlServer {
    /// Binds to `address` and starts serving.
    pub(crate) async fn start(net: Arc<dyn Net>, address: String, spec: ControlConfig) -> io::Result<Self> {
        let listener = net.listen(&address).await?;
        let address = listener.address();
        let state = ServerState::new(spec);
        Ok(Self { address, task: tokio::spawn(serve(listener, Arc::clone(&state))), state })
    }

    pub(crate) fn state(&self) -> &ServerState {
        &self.state
    }

    /// Stops the server, and returns once its address is free.
    pub(crate) async fn close(mut self) {
        self.task.abort();
        let _ = (&mut self.task).await;
    }

    pub(crate) const fn address(&self) -> SocketAddr {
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
    let routing = Arc::clone(&state);
    consoles.spawn(async move { routing.watch_routing().await });
    let limits =
        HandshakeLimits { total: HANDSHAKES_MAX, per_address: HANDSHAKES_MAX, duration: 3 * HANDSHAKE_TIMEOUT };
    let pending = Arc::new(PendingHandshakes::new(limits));
    let address = listener.address();
    loop {
        let (wire, from) = tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::debug!(%error, "cannot accept a console connection");
                    tokio::time::sleep(ACCEPT_BACKOFF).await;
                    continue;
                }
            },
            // Reap closed connections now, not on the next accept.
            Some(_) = consoles.join_next() => continue,
        };
        pending.wait_for_room().await;
        let handshake = pending.admit(from.ip());
        let state = Arc::clone(&state);
        consoles.spawn(async move {
            let traffic = Traffic::new();
            let wire = traffic.record(wire);
            if let Ok(Some((peer, reader, writer))) =
                handshake.run(handshake::accept(&state, wire, address, from)).await
            {
                handshake.record_success();
                console::serve(state, peer, &traffic, reader, writer).await;
            }
        });
    }
}

/// Describes a fault's link rules for the log. Used when the console supplied no description.
fn describe_rules(links: &[(Links, LinkRule)]) -> String {
    use crate::model::grammar;
    use crate::model::operation::Operation;
    let rule = |(links, rule): &(Links, LinkRule)| grammar::print(&Operation::Link { links: *links, rule: *rule });
    links.iter().take(4).map(rule).collect::<Vec<_>>().join("; ")
}
