//! Defines [`NodeHandle`], through which a session observes a member and sends requests to it.
//!
//! Every engine can be observed. Requests are optional: each member declares the kinds that it
//! supports in its [`MemberCapabilities`], which limit the capabilities of the session.

use std::future::ready;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use tokio::time::Instant;

use crate::model::exchange::{
    ConnectionState, ControlReply, FaultView, Member, NodeEvent, Precondition, RequestError, SubscriptionLevel,
};
use crate::model::provenance::Provenance;
use crate::model::request::ControlRequest;
use crate::model::split::Claim;
use crate::model::{
    Access, Alarm, Capabilities, DataSample, LinkState, LogEntry, MemberLabel, NativeReport, NodeEnvironment,
    NodeReport, PeerContact, RefusalCode, RunState, SentMessage, Supported,
};
use crate::raft::{Epoch, NodeId, Role, Term};
use crate::safety::revisions::RevisionSample;
use crate::transport::net::BoxFuture;
use crate::util::time::ClusterTime;

/// The error message for an attempt to change a read-only cluster.
pub(crate) const READ_ONLY: &str = "this cluster is read-only: changes need --access operator";

/// The error message for what an engine cannot do at any access level.
pub(crate) const NOT_ON_THIS_ENGINE: &str = "the console cannot do that on this engine";

const NO_FAULTS: Supported = Supported::No("faults on this cluster need a drill with hooks (docs/guide/drills.md)");

/// The error message for a membership change that a session cannot make on another engine.
pub(crate) const USE_CTL_MEMBER: &str = "change the members with the servers' own tools, or with `raft-tui member` if \
    docs/reference/engines.md lists that for this engine";

/// The properties of a member that stay fixed until it restarts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberIdentity {
    pub node: NodeId,
    /// The ID and name of the member's cluster.
    pub cluster: Option<(u128, String)>,
    pub epoch: Epoch,
    /// The member's software version, or empty if unknown.
    pub version: String,
    /// The name of the state machine's command set.
    pub machine: Option<String>,
    /// The access level that the member grants to the console.
    pub access: Access,
    /// Whether fault injection is enabled on the member.
    pub chaos: bool,
    /// Whether the cluster was created with fault injection allowed.
    pub chaos_allowed: bool,
    /// Unlike the other fields, this grows while the member runs.
    pub provenance: Provenance,
    pub members: Vec<Member>,
}

/// The latest state of a member.
#[derive(Clone, Debug, PartialEq)]
pub struct MemberState {
    pub id: NodeId,
    pub run_state: RunState,
    /// The member's Raft state, or `None` while the member is starting.
    pub report: Option<NodeReport>,
    pub native: Option<NativeReport>,
    /// The time on the member's own clock.
    pub now: ClusterTime,
    /// The injected faults that are active on the member.
    pub faults: Vec<FaultView>,
    pub links: Vec<LinkState>,
    pub alarms: Vec<Alarm>,
    /// The cluster's members as known to this member, including itself.
    pub members: Vec<Member>,
    /// The display names of the members, if the engine names them.
    pub labels: Vec<(NodeId, MemberLabel)>,
    /// Recent revisions of the member's data, newest first. Empty if the engine has no revisions.
    pub revisions: Vec<RevisionSample>,
    /// Additional state of an external engine's member, or `None` for native nodes.
    pub polled: Option<PolledState>,
    /// The number of events dropped because the member's observers were too slow.
    pub dropped_details: u64,
    pub environment: NodeEnvironment,
    pub sent: Vec<SentMessage>,
    pub tail: Arc<[LogEntry]>,
    pub data: Option<DataSample>,
}

/// The state that only members of external, polled engines have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PolledState {
    /// Identifies the Raft group. Two states with the same value come from the same group.
    pub group: u64,
    /// Whether the address may also lead to other members, for example through a load balancer.
    pub is_shared_address: bool,
    /// The members whose addresses were guessed instead of reported.
    pub guessed: Vec<NodeId>,
    pub peers: Vec<(NodeId, PeerContact)>,
    /// The name and the address with which the member lists itself.
    pub own_entry: Option<(String, Option<String>)>,
}

impl MemberState {
    /// Returns what this member says about its cluster, once it knows its configuration.
    pub(crate) fn claim(&self) -> Option<Claim<'_>> {
        let report = self.report.as_ref()?;
        let configuration = report.configuration.as_ref()?;
        // A member without a term, as in Vault, has only the console's copy of the member list.
        // Two such copies differ in their age, which does not show a second cluster.
        report.term?;
        let leader = if report.role == Some(Role::Leader) { Some(self.id) } else { report.leader };
        // Other engines report neither the index of a configuration nor their former members.
        let is_native = self.polled.is_none();
        let is_committed = is_native && report.commit >= Some(configuration.index());
        Some(Claim { id: self.id, configuration, leader, knows_former_members: is_native, is_committed })
    }

    /// Returns what this member reports about its contact with `peer`.
    pub(crate) fn contact_with(&self, peer: NodeId) -> Option<PeerContact> {
        self.polled.as_ref()?.peers.iter().find(|(id, _)| *id == peer).map(|(_, contact)| *contact)
    }
}

/// A snapshot of everything that the console knows about a member.
#[derive(Clone, Debug)]
pub struct MemberSnapshot {
    pub connection: ConnectionState,
    pub identity: Option<Arc<MemberIdentity>>,
    /// The member's last reported state, which may predate a restart.
    pub state: Option<Arc<MemberState>>,
    /// The time at which the member last responded.
    pub last_seen_at: Option<Instant>,
    /// The member's reported state is at least as recent as this time.
    pub current_at: Option<Instant>,
    /// False for a node in this process.
    pub is_remote: bool,
    pub round_trip: Option<Duration>,
    /// The total number of bytes exchanged with the member.
    pub bytes: u64,
}

impl MemberSnapshot {
    /// Returns the member's latest report.
    pub(crate) fn report(&self) -> Option<&NodeReport> {
        self.state.as_ref()?.report.as_ref()
    }
}

/// A member's reply to a request, or the error that prevented a reply.
pub type ReplyResult = Result<ControlReply, RequestError>;

/// A future for the reply to an in-flight request.
pub trait ReplyFuture: Future<Output = ReplyResult> + Send + Unpin {
    /// Stops waiting for the reply, and returns what is known of the outcome. Returns `None`
    /// if the node enforces the timeout itself, in which case the caller should keep waiting.
    fn give_up(&mut self) -> Option<ReplyResult>;

    /// Whether the request is still waiting for a connection.
    fn is_unsent(&self) -> bool {
        false
    }

    /// Returns when a slow link last made progress toward the reply.
    fn progress_at(&self) -> Option<Instant> {
        None
    }
}

/// A handle for observing one member and sending requests to it. No method blocks.
pub trait NodeHandle: Send + Sync + 'static {
    fn snapshot(&self) -> MemberSnapshot;

    /// Returns the member's term if it is reachable and claims to be the leader.
    fn leads(&self) -> Option<Term> {
        let snapshot = self.snapshot();
        let report = snapshot.report().filter(|_| snapshot.connection == ConnectionState::Live)?;
        (report.role == Some(Role::Leader)).then_some(report.term.unwrap_or_default())
    }

    /// Returns the member's events since the previous call.
    fn take_events(&self) -> Vec<NodeEvent> {
        Vec::new()
    }

    /// Sets the level of detail that the member streams to the console.
    fn follow(&self, _detail: SubscriptionLevel) {}

    /// Returns a future that resolves when the member has a new event or disconnects. Returns
    /// `None` if the member must be polled for changes instead.
    fn changed(&self) -> Option<BoxFuture<'static, ()>> {
        None
    }

    /// Asks the member to report its current state immediately.
    fn refresh(&self) {}

    /// Makes an idle connection check now that it still works.
    fn check_alive(&self) {}

    /// Asks for more frequent readings during the next seconds, because something is suspicious.
    fn watch_closely(&self) {}

    /// Returns the kinds of request that the member supports.
    fn capabilities(&self) -> MemberCapabilities {
        MemberCapabilities::NONE
    }

    /// Sends a request without retrying. A native node refuses the request if the precondition
    /// `if_unchanged` no longer holds.
    fn send(&self, _request: ControlRequest, _if_unchanged: Option<Precondition>) -> Box<dyn ReplyFuture> {
        unsupported(READ_ONLY)
    }
}

/// The kinds of request that a member supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberCapabilities {
    /// Whether the member serves writes and reads.
    pub clients: bool,
    /// Whether writes can go into a client session, which applies a retried one once.
    pub sessions: bool,
    /// Whether the member accepts administrative requests, such as leadership transfers.
    pub admin: bool,
    /// Whether faults can be injected through the member.
    pub faults: bool,
    /// Whether the member can stream a backup of its state.
    pub backups: bool,
}

impl MemberCapabilities {
    pub(crate) const NONE: Self = Self { clients: false, sessions: false, admin: false, faults: false, backups: false };
    pub(crate) const ALL: Self = Self { clients: true, sessions: true, admin: true, faults: true, backups: true };
}

/// Opens a handle for the member at an address.
pub type Dial = Arc<dyn Fn(&str) -> Arc<dyn NodeHandle> + Send + Sync>;

/// A reply future for a request that is assumed to have reached the member.
struct Sent(BoxFuture<'static, ReplyResult>);

impl Future for Sent {
    type Output = ReplyResult;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<ReplyResult> {
        self.0.as_mut().poll(context)
    }
}

impl ReplyFuture for Sent {
    fn give_up(&mut self) -> Option<ReplyResult> {
        Some(Err(RequestError { was_sent: true, message: "no response in time".into() }))
    }
}

/// Wraps a future as a pending reply. If the caller gives up, the outcome is unknown.
pub(crate) fn reply_with(reply: impl Future<Output = ReplyResult> + Send + 'static) -> Box<dyn ReplyFuture> {
    Box::new(Sent(Box::pin(reply)))
}

/// Returns a reply that succeeds immediately.
pub(crate) fn done() -> Box<dyn ReplyFuture> {
    reply_with(ready(Ok(ControlReply::Done(String::new()))))
}

/// Returns a reply that refuses the request as unsupported.
pub(crate) fn unsupported(reason: &str) -> Box<dyn ReplyFuture> {
    reply_with(ready(Ok(ControlReply::Refused { code: RefusalCode::Unsupported, message: reason.into() })))
}

impl dyn NodeHandle {
    /// Sends a request once, and gives up after `timeout` without a reply or progress toward one.
    pub(super) fn send_with_timeout(
        &self,
        request: ControlRequest,
        if_unchanged: Option<Precondition>,
        timeout: Duration,
    ) -> BoxFuture<'static, ReplyResult> {
        let mut sent = self.send(request, if_unchanged);
        Box::pin(async move {
            let mut wait = timeout;
            loop {
                if let Ok(answered) = tokio::time::timeout(wait, &mut sent).await {
                    return answered;
                }
                match sent.progress_at().map(|at| at.elapsed()) {
                    Some(quiet) if quiet < timeout => wait = timeout.saturating_sub(quiet),
                    Some(_) | None => break,
                }
            }
            match sent.give_up() {
                Some(answered) => answered,
                None => sent.await,
            }
        })
    }

    /// Disables the session capabilities that this member does not support.
    pub(super) fn restrict(&self, mut capabilities: Capabilities) -> Capabilities {
        const NO: Supported = Supported::No(READ_ONLY);
        let supported = self.capabilities();
        if !supported.clients {
            capabilities.clients = Supported::No(
                "this cluster is read-only: reading keys, where an engine has them, needs --access operator",
            );
        }
        if !supported.admin {
            capabilities.admin = NO;
            capabilities.arm = NO;
        }
        if !supported.faults {
            capabilities.crash = NO_FAULTS;
            capabilities.restart = Supported::No("start a remote process on its own machine");
            capabilities.links = NO_FAULTS;
            capabilities.disks = NO_FAULTS;
        }
        capabilities
    }
}
