//! The interface between the hub and an engine: one [`NodeHandle`] for each member.
//!
//! Every engine can be observed. [`ServeClients`], [`Administer`], [`InjectFaults`], [`BackUp`] and [`KeepJournal`] are optional, and
//! the capabilities of a session follow from those that its members have.

use std::future::ready;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use tokio::time::{Instant, timeout};

use crate::check::revisions::RevisionSample;
use crate::machine::Translation;
use crate::machine::sessions::SessionRequest;
use crate::model::exchange::{
    ConnectionState, Fault, FaultView, FollowDetail, Member, NodeEvent, NodeReply, Precondition, RequestError,
};
use crate::model::{
    Access, Alarm, Can, Capabilities, Level, LinkState, Links, LogEntry, MemberLabel, NodeReport, OwnReport,
    PeerContact, RefusalCode, RunState, SentMessage, Surroundings,
};
use crate::raft::{Epoch, Index, MemberChange, NodeId, Role, Term};
use crate::transport::net::BoxFuture;

/// Why nothing can be changed in a cluster whose engine can only be observed.
pub const READ_ONLY: &str =
    "this cluster is read-only: changes need --access operator, and faults need a drill with hooks";

/// Why a session does not change the members of another engine.
pub const MEMBERS_BY_CTL: &str =
    "change the members of this cluster with `raft-tui ctl member`, which shows its plan first";

/// Who a member is. It stays the same until the member restarts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberIdentity {
    pub node: NodeId,
    /// The id and the name of its cluster.
    pub cluster: Option<(u128, String)>,
    pub epoch: Epoch,
    /// The version that it runs; empty if unknown.
    pub version: String,
    /// The name of its state machine's commands.
    pub machine: Option<String>,
    /// What the console may do there.
    pub access: Access,
    /// Whether it accepts faults.
    pub chaos: bool,
    /// Whether its cluster was created with fault injection allowed.
    pub chaos_allowed: bool,
    pub members: Vec<Member>,
}

/// The latest state of a member.
#[derive(Clone, Debug, PartialEq)]
pub struct MemberState {
    pub id: NodeId,
    pub run_state: RunState,
    /// `None` while it is starting.
    pub report: Option<NodeReport>,
    pub own: Option<OwnReport>,
    /// Its cluster time, in microseconds.
    pub now_us: u64,
    /// Injected faults, and what they do to links.
    pub faults: Vec<FaultView>,
    pub links: Vec<LinkState>,
    pub alarms: Vec<Alarm>,
    /// The members that it knows, itself included.
    pub members: Vec<Member>,
    /// Their names, if the engine has any.
    pub labels: Vec<(NodeId, MemberLabel)>,
    /// Recent revisions of its data, newest first, if the engine has any.
    pub revisions: Vec<RevisionSample>,
    /// `None` for raft-tui's own nodes.
    pub polled: Option<PolledState>,
    /// Events that its observers were too slow for.
    pub dropped_details: u64,
    pub surroundings: Surroundings,
    pub sent: Vec<SentMessage>,
    pub tail: Arc<[LogEntry]>,
}

/// The part of a member's state that only other engines have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PolledState {
    /// Equal values prove that two states come from one Raft group.
    pub group: u64,
    /// The address may also lead to other members, as that of a load balancer does.
    pub is_shared_address: bool,
    /// The members whose address is a guess.
    pub guessed: Vec<NodeId>,
    pub peers: Vec<(NodeId, PeerContact)>,
}

impl MemberState {
    /// What this member reports about its contact with another.
    #[must_use]
    pub fn contact_with(&self, peer: NodeId) -> Option<PeerContact> {
        self.polled.as_ref()?.peers.iter().find(|(id, _)| *id == peer).map(|(_, contact)| *contact)
    }
}

/// All that is known about a member at one moment.
#[derive(Clone, Debug)]
pub struct Sighting {
    pub connection: ConnectionState,
    pub identity: Option<Arc<MemberIdentity>>,
    /// Its last state, which may be from before a restart.
    pub state: Option<Arc<MemberState>>,
    /// When it last answered.
    pub heard_at: Option<Instant>,
    /// `state` shows the member as it was at this moment or later.
    pub current_at: Option<Instant>,
    /// False for a node in this process.
    pub is_remote: bool,
    pub round_trip_us: Option<u64>,
    /// Bytes exchanged with it so far.
    pub bytes: u64,
}

impl Sighting {
    /// What it reported last.
    #[must_use]
    pub fn report(&self) -> Option<&NodeReport> {
        self.state.as_ref()?.report.as_ref()
    }
}

/// The reply to a request, or why there is none.
pub type Answered = Result<NodeReply, RequestError>;

/// A request that is under way.
pub trait Asked: Future<Output = Answered> + Send + Unpin {
    /// Ends the wait, and says what is known by then. `None`: the node answers by itself when time is up, so wait for that.
    fn give_up(&mut self) -> Option<Answered>;

    /// Whether the request is still waiting for a connection.
    fn is_unsent(&self) -> bool {
        false
    }
}

/// Observing a member. No method blocks.
pub trait NodeHandle: Send + Sync + 'static {
    fn sighting(&self) -> Sighting;

    /// The term in which it calls itself leader, if it does and is reachable.
    fn leads(&self) -> Option<Term> {
        let sighting = self.sighting();
        let report = sighting.report().filter(|_| sighting.connection == ConnectionState::Live)?;
        (report.role == Some(Role::Leader)).then_some(report.term.unwrap_or_default())
    }

    /// What has happened on it since the last call.
    fn take_events(&self) -> Vec<NodeEvent> {
        Vec::new()
    }

    /// Sets how much it should stream.
    fn follow(&self, _detail: FollowDetail) {}

    /// Ready when something happens on it, or it is lost; `None` if the hub has to keep looking.
    fn news(&self) -> Option<BoxFuture<'static, ()>> {
        None
    }

    /// Asks for its present state, where a sighting may be older.
    fn refresh(&self) {}

    fn clients(&self) -> Option<&dyn ServeClients> {
        None
    }

    fn admin(&self) -> Option<&dyn Administer> {
        None
    }

    fn faults(&self) -> Option<&dyn InjectFaults> {
        None
    }

    fn backups(&self) -> Option<&dyn BackUp> {
        None
    }

    fn journal(&self) -> Option<&dyn KeepJournal> {
        None
    }
}

/// Writing and reading through a member.
pub trait ServeClients {
    fn submit(&self, command: Bytes) -> Box<dyn Asked>;
    fn read(&self, query: Bytes, level: Level) -> Box<dyn Asked>;
    /// Opens a client session, or submits a command that acts once in it.
    fn in_session(&self, request: SessionRequest) -> Box<dyn Asked>;
    /// Translates between text and the bytes of the state machine.
    fn translate(&self, translation: Translation) -> Box<dyn Asked>;
}

/// Changing the leader and the members. With a [`Precondition`], the member refuses if it has changed since.
pub trait Administer {
    fn arm(&self, access: Access, duration_ms: u64, reason: String) -> Box<dyn Asked>;
    fn disarm(&self) -> Box<dyn Asked>;
    fn transfer(&self, to: Option<NodeId>, if_unchanged: Option<Precondition>) -> Box<dyn Asked>;
    fn change_members(&self, changes: Vec<MemberChange>, decided_on: Index) -> Box<dyn Asked>;
}

/// Injecting and healing faults.
pub trait InjectFaults {
    fn inject(&self, fault: Fault, if_unchanged: Option<Precondition>) -> Box<dyn Asked>;
    fn heal(&self, fault: u64) -> Box<dyn Asked>;
    fn heal_all(&self) -> Box<dyn Asked>;
    fn heal_links(&self, links: Links) -> Box<dyn Asked>;
    fn fail_disk(&self, if_unchanged: Option<Precondition>) -> Box<dyn Asked>;
    fn crash(&self, if_unchanged: Option<Precondition>) -> Box<dyn Asked>;
}

/// Reading the whole state in pieces.
pub trait BackUp {
    fn begin_backup(&self) -> Box<dyn Asked>;
    fn read_backup(&self, piece: u64) -> Box<dyn Asked>;
}

/// Reading what happened before the console connected.
pub trait KeepJournal {
    fn read_journal(&self) -> Box<dyn Asked>;
}

/// Opens a handle for the member at an address.
pub type Dial = Arc<dyn Fn(&str) -> Arc<dyn NodeHandle> + Send + Sync>;

/// A call of one of the optional traits, as a value that the hub can queue and repeat.
#[derive(Clone, Debug)]
pub(super) enum NodeRequest {
    Submit { command: Bytes },
    Read { query: Bytes, level: Level },
    InSession(SessionRequest),
    Translate(Translation),
    Arm { access: Access, duration_ms: u64, reason: String },
    Disarm,
    Transfer { to: Option<NodeId> },
    ChangeMembers { changes: Vec<MemberChange>, decided_on: Index },
    Fault(Fault),
    HealFault { fault: u64 },
    HealAll,
    HealLinks(Links),
    FailDisk,
    Crash,
    BeginBackup,
    ReadBackup { piece: u64 },
    Journal,
}

/// A request that counts as sent from the start.
struct Sent(BoxFuture<'static, Answered>);

impl Future for Sent {
    type Output = Answered;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Answered> {
        self.0.as_mut().poll(context)
    }
}

impl Asked for Sent {
    fn give_up(&mut self) -> Option<Answered> {
        Some(Err(RequestError { maybe_acted: true, why: "no response in time".into() }))
    }
}

pub fn asked(reply: impl Future<Output = Answered> + Send + 'static) -> Box<dyn Asked> {
    Box::new(Sent(Box::pin(reply)))
}

#[must_use]
pub fn done() -> Box<dyn Asked> {
    asked(ready(Ok(NodeReply::Done(String::new()))))
}

#[must_use]
pub fn unsupported(why: &str) -> Box<dyn Asked> {
    asked(ready(Ok(NodeReply::Refused { code: RefusalCode::Unsupported, why: why.to_owned() })))
}

impl dyn NodeHandle {
    /// Sends a request once.
    pub(super) fn send(&self, request: NodeRequest, if_unchanged: Option<Precondition>) -> Box<dyn Asked> {
        let asked = match request {
            NodeRequest::Submit { command } => self.clients().map(|it| it.submit(command)),
            NodeRequest::Read { query, level } => self.clients().map(|it| it.read(query, level)),
            NodeRequest::InSession(request) => self.clients().map(|it| it.in_session(request)),
            NodeRequest::Translate(translation) => self.clients().map(|it| it.translate(translation)),
            NodeRequest::Arm { access, duration_ms, reason } => {
                self.admin().map(|it| it.arm(access, duration_ms, reason))
            }
            NodeRequest::Disarm => self.admin().map(Administer::disarm),
            NodeRequest::Transfer { to } => self.admin().map(|it| it.transfer(to, if_unchanged)),
            NodeRequest::ChangeMembers { changes, decided_on } => {
                self.admin().map(|it| it.change_members(changes, decided_on))
            }
            NodeRequest::Fault(fault) => self.faults().map(|it| it.inject(fault, if_unchanged)),
            NodeRequest::HealFault { fault } => self.faults().map(|it| it.heal(fault)),
            NodeRequest::HealAll => self.faults().map(InjectFaults::heal_all),
            NodeRequest::HealLinks(links) => self.faults().map(|it| it.heal_links(links)),
            NodeRequest::FailDisk => self.faults().map(|it| it.fail_disk(if_unchanged)),
            NodeRequest::Crash => self.faults().map(|it| it.crash(if_unchanged)),
            NodeRequest::BeginBackup => self.backups().map(BackUp::begin_backup),
            NodeRequest::ReadBackup { piece } => self.backups().map(|it| it.read_backup(piece)),
            NodeRequest::Journal => self.journal().map(KeepJournal::read_journal),
        };
        asked.unwrap_or_else(|| unsupported(READ_ONLY))
    }

    /// Sends a request once, and gives up after `within`.
    pub(super) fn ask(
        &self,
        request: NodeRequest,
        if_unchanged: Option<Precondition>,
        within: Duration,
    ) -> BoxFuture<'static, Answered> {
        let mut asked = self.send(request, if_unchanged);
        Box::pin(async move {
            match timeout(within, &mut asked).await.ok().or_else(|| asked.give_up()) {
                Some(answered) => answered,
                None => asked.await,
            }
        })
    }

    /// A launcher's capabilities, without those for which this member lacks a trait.
    pub(super) fn restrict(&self, mut capabilities: Capabilities) -> Capabilities {
        const NO: Can = Can::No(READ_ONLY);
        if self.clients().is_none() {
            capabilities.clients = NO;
        }
        if self.admin().is_none() {
            (capabilities.admin, capabilities.arm) = (NO, NO);
        }
        if self.faults().is_none() {
            (capabilities.crash, capabilities.links, capabilities.disks) = (NO, NO, NO);
        }
        capabilities
    }
}
