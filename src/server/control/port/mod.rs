//! A node's control port: it lets consoles in, tells them what the node is and does, and carries their requests out.
//!
//! | file | what |
//! | --- | --- |
//! | `mod.rs` | the door: who may knock, how many at a time |
//! | `handshake.rs` | who it is, and what he may |
//! | `console.rs` | one console: what comes in, what goes out, at its own speed |
//! | `state.rs` | what all consoles share: connections, sessions, the newest state |
//! | `ask.rs` | a request: whether it may, and what comes of it |
//! | `enforce.rs` | faults in force on the node |
//! | `backup.rs` | the node's state, sent in pieces |
//! | `reply.rs`, `outbox.rs` | replies on their way to those who asked |
//! | `requests.rs` | each request acts once |
//! | `local.rs` | a console in the same process, without a wire |
//!
//! It runs on the node's runtime, so a request wakes no other thread; a busy console takes turns with the node. Whoever is too slow for
//! what it asked for loses details, and is told how many; the newest state takes the place of older ones.
//!
//! Kept true: consensus waits for no console; everything a console can make grow has a bound.
//! Not here: the node (`node/`), how its state is made (`server/host/service.rs`).

mod ask;
mod backup;
mod console;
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

/// Consoles at a time; of one address that is not this machine; and those whose handshake is not done yet.
pub const CONSOLES_MAX: usize = 64;
/// See [`CONSOLES_MAX`].
pub const CONSOLES_OF_ONE_ADDRESS_MAX: usize = 8;
/// See [`CONSOLES_MAX`].
pub const HANDSHAKES_MAX: usize = 64;

/// How long a handshake may take.
pub const HANDSHAKE: Duration = Duration::from_secs(2);

/// What happened and was not sent yet, for each console; the oldest gives way.
pub const NEWS_WAITING: usize = 4_096;

/// How long the door rests when the system has no more room for connections.
const REST: Duration = Duration::from_millis(50);

/// The node that is served. Nothing here may wait.
pub trait NodeService: Send + Sync + 'static {
    /// The facts on which people decide, and whom it believes to lead; `None` while it opens its store.
    fn standing(&self) -> Option<(Precondition, Option<NodeId>)>;

    /// When it reported itself last; what it is told to be now is not older. `None`: that is not known.
    fn reported_at(&self) -> Option<Instant> {
        None
    }

    /// What it is now. What the server knows better is filled in by it: faults, consoles, what they cost.
    fn node_state(&self) -> NodeState;

    /// All members as it knows them.
    fn members(&self) -> Vec<Member>;

    fn submit(&self, command: Bytes, to: ReplyTo);

    /// Opens a session, or replicates a command in one. Refused as unsupported where a member knows no sessions.
    fn in_session(&self, request: SessionRequest, to: ReplyTo);

    /// Changes the members, if the configuration is still the one at `decided_on`.
    fn change_members(&self, changes: Vec<MemberChange>, decided_on: Index) -> BoxFuture<'static, ControlReply>;

    fn read(&self, query: Bytes, level: Level, to: ReplyTo);

    /// Its state, with all that any client was told before.
    fn freeze(&self) -> BoxFuture<'static, Result<FrozenState, Refused>>;

    /// Hands leadership over, to `to` or to whoever is best prepared. Ready when another node leads, with who that is.
    fn transfer(&self, to: Option<NodeId>) -> BoxFuture<'static, Result<NodeId, Refused>>;

    /// What links, the disk and the clock do from now on.
    fn set_faults(&self, rules: Rules, disk: LeasedDisk, clock_rate: ClockRate);

    /// The next write of the disk fails.
    fn fail_disk(&self);

    /// What [`fail_disk`](Self::fail_disk) asked for and has not come yet will not come.
    fn spare_disk(&self);

    /// It ends as if killed.
    fn crash(&self);
}

/// What all leases do to a disk.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeasedDisk {
    /// Each group of writes takes so much longer, in microseconds of cluster time; the greatest number: it does not end.
    pub delay_us: Option<u64>,
    /// There is no space left.
    pub is_full: bool,
}

/// What happens on a node, for all who listen.
#[derive(Clone, Debug)]
pub struct EventBus(Arc<Subscribers>);

#[derive(Debug)]
struct Subscribers {
    told: broadcast::Sender<Arc<ClusterEvent>>,
    number: AtomicU64,
    /// Each who listens to commands has a clone of it.
    commands: Arc<()>,
    /// What stays for those who come later, where the node has a folder.
    journal: Mutex<Option<Journal>>,
    /// The node has begun or ceased to lead, or follows another leader.
    leadership: Notify,
}

impl Default for EventBus {
    fn default() -> Self {
        let told = broadcast::channel(NEWS_WAITING).0;
        Self(Arc::new(Subscribers {
            told,
            number: AtomicU64::new(0),
            commands: Arc::default(),
            journal: Mutex::default(),
            leadership: Notify::new(),
        }))
    }
}

impl EventBus {
    /// Tells whoever listens; nobody is waited for.
    pub fn tell(&self, at_us: u64, what: ClusterEventKind) {
        if milestones::is_milestone(&what) {
            self.write_down(at_us, what.clone(), false);
        }
        let number = self.0.number.fetch_add(1, Ordering::Relaxed) + 1;
        // Nobody may be listening.
        let _ = self.0.told.send(Arc::new(ClusterEvent { number, at_us, what }));
    }

    /// The node's role or leader has changed, and it has reported that: consoles are sent its state at once.
    pub fn tell_leadership(&self) {
        self.0.leadership.notify_waiters();
    }

    /// Ready at the next [`tell_leadership`](Self::tell_leadership) after this call.
    fn next_leadership(&self) -> Notified<'_> {
        self.0.leadership.notified()
    }

    /// Keeps a journal in the node's folder from now on, and goes on with the one that is there.
    pub fn keep_journal(&self, node: NodeId, folder: &Path) {
        let mut journal = lock(&self.0.journal);
        if journal.is_none() {
            match Journal::open(node, folder) {
                Ok(opened) => *journal = Some(opened),
                Err(error) => tracing::warn!(%node, %error, "the milestone journal is disabled"),
            }
        }
    }

    /// Writes into the journal, if there is one, and tells nobody. With the `last` line a run of the node ends.
    pub fn write_down(&self, at_us: u64, what: ClusterEventKind, last: bool) {
        if let Some(journal) = &*lock(&self.0.journal) {
            journal.tell(at_us, what, last);
        }
    }

    /// Waits until all of the journal is written; nothing is added to it any more.
    pub fn close_journal(&self) {
        let journal = lock(&self.0.journal).take();
        if let Some(journal) = journal {
            journal.close();
        }
    }

    /// What is wrong with the journal, in a sentence.
    #[must_use]
    pub fn journal_alarm(&self) -> Option<String> {
        lock(&self.0.journal).as_ref()?.alarm()
    }

    /// The newest entries of the journal, as soon as they are read; `None` where there is none.
    fn journal(&self) -> Option<oneshot::Receiver<JournalPart>> {
        lock(&self.0.journal).as_ref().map(Journal::read)
    }

    #[must_use]
    pub fn has_subscribers(&self) -> bool {
        self.0.told.receiver_count() > 0
    }

    /// Whether anybody listens to clients' commands.
    #[must_use]
    pub fn wants_commands(&self) -> bool {
        Arc::strong_count(&self.0.commands) > 1
    }

    /// The same question, for whoever asks often.
    #[must_use]
    pub fn commands_wanted(&self) -> Box<dyn Fn() -> bool + Send> {
        let bus = self.clone();
        Box::new(move || bus.wants_commands())
    }

    fn listen(&self, commands: bool) -> Listener {
        Listener { told: self.0.told.subscribe(), commands: self.commands(commands) }
    }

    fn commands(&self, wanted: bool) -> Option<Arc<()>> {
        wanted.then(|| Arc::clone(&self.0.commands))
    }
}

/// Somebody who listens to what happens.
struct Listener {
    told: broadcast::Receiver<Arc<ClusterEvent>>,
    /// He wants to hear of clients' commands.
    commands: Option<Arc<()>>,
}

/// Whether a console that follows in this detail is told what happens.
const fn events_wanted(detail: FollowDetail) -> bool {
    matches!(detail, FollowDetail::Events { .. } | FollowDetail::Everything { .. })
}

/// Whether it is told of each command too.
const fn commands_wanted(detail: FollowDetail) -> bool {
    matches!(detail, FollowDetail::Everything { .. })
}

/// Puts encryption on a wire that came in.
pub type Secure = Arc<dyn Fn(Wire) -> BoxFuture<'static, io::Result<Wire>> + Send + Sync>;

/// All that a server is.
pub struct ServerSpec {
    pub node: Arc<dyn NodeService>,
    pub id: NodeId,
    pub cluster: u128,
    pub name: String,
    /// How the commands of its machine are written.
    pub commands: &'static dyn CommandSet,
    /// Links as they are without any fault.
    pub clean: Rules,
    /// Whether faults can be injected.
    pub keys: ChaosKeys,
    /// Who may what; `None`: whoever comes may watch and submit.
    pub tokens: Option<LiveTokens>,
    pub secure: Option<Secure>,
    /// It is open beyond this machine without proof or encryption.
    pub insecure: bool,
    pub audit: Audit,
    pub events: EventBus,
}

/// A server on the caller's runtime. It ends when this is dropped.
#[derive(Debug)]
pub struct ControlServer {
    address: SocketAddr,
    task: AbortHandle,
}

impl ControlServer {
    /// Takes the place `address` and serves there.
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

/// Serves everyone who connects to `listener`, forever.
pub async fn serve(mut listener: Box<dyn net::Listener>, state: Arc<ServerState>) {
    let mut consoles = JoinSet::new();
    let leases = Arc::clone(&state);
    consoles.spawn(async move { leases.end_leases().await });
    let limits = HandshakeLimits { total: HANDSHAKES_MAX, per_address: HANDSHAKES_MAX, duration: HANDSHAKE };
    let pending = Arc::new(PendingHandshakes::new(limits));
    loop {
        let (wire, from) = tokio::select! {
            accepted = listener.accept() => match accepted {
                Ok(accepted) => accepted,
                Err(error) => {
                    tracing::debug!(%error, "a console could not be let in");
                    tokio::time::sleep(REST).await;
                    continue;
                }
            },
            // Who has left is forgotten at once, not when the next comes.
            Some(_) = consoles.join_next() => continue,
        };
        let Some(permit) = state.admit(from) else { continue };
        let handshake = pending.admit(from.ip());
        let state = Arc::clone(&state);
        consoles.spawn(async move {
            if let Ok(Some((peer, reader, writer))) = handshake.run(handshake::enter(&state, wire, from)).await {
                console::serve(state, peer, reader, writer).await;
            }
            drop(permit);
        });
    }
}

/// Whether an address is of this machine.
fn is_here(ip: IpAddr) -> bool {
    ip.to_canonical().is_loopback()
}

/// The words for a fault's rules, for the log, when the console gave none.
fn words(links: &[(Links, LinkRule)]) -> String {
    use crate::model::grammar;
    use crate::model::operation::Operation;
    let rule = |(links, rule): &(Links, LinkRule)| grammar::print(&Operation::Link { links: *links, rule: *rule });
    links.iter().take(4).map(rule).collect::<Vec<_>>().join("; ")
}
