//! Sends client writes and reads to the leader, and retries them (Raft paper, §8).
//!
//! Nodes do not forward proposals, so the client finds the leader itself. Each submitted command is
//! applied at most once. A command with a sequence number in a client session is retried, across
//! leader changes, until it is answered or times out. A command without one is retried only if it
//! was definitely not appended.
//!
//! Rarely used futures are boxed to keep the request future small, because each calling layer
//! copies it.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;
use tokio::time::Instant;

use super::availability;
use super::safety::{self, SharedJudge};
use super::sessions::{ClientSessions, Numbered, Place};
use crate::check::history::EncodedCall;
use crate::check::live::Invocation;
use crate::machine::Translation;
use crate::machine::sessions::SessionRequest;
use crate::model::exchange::{NodeReply, RequestError};
use crate::model::request::ControlRequest;
use crate::model::{Answer, ClientsView, ClusterView, Level, Operation, RefusalCode, narrate, policy};
use crate::node::meters::{Rate, Samples};
use crate::node::{ClientOutcome, FailureReason};
use crate::raft::{Index, MemberChange, NodeId, SESSIONS_SINCE, Ticks};
use crate::session::clock::SessionClock;
use crate::session::member::{Answered, NodeHandle};
use crate::transport::net::BoxFuture;
use crate::transport::time::ClusterDuration;
use crate::util::sync::lock;

/// The delay before a client looks for a leader again, in microseconds of cluster time.
const LOOK_AGAIN_US: u64 = 20_000;

#[derive(Default)]
struct Seen {
    applied: Rate,
    not_applied: u64,
    unknown: u64,
    reads: u64,
    waiting: u64,
    latency: Samples,
}

struct Shared {
    clock: Arc<dyn SessionClock>,
    timeout_us: u64,
    /// The nodes that are currently connected.
    nodes: Mutex<BTreeMap<NodeId, Arc<dyn NodeHandle>>>,
    seen: Mutex<Seen>,
    sessions: ClientSessions,
    /// Whether the nodes must encode commands and decode replies, because the console does not know
    /// their state machine.
    translates: AtomicBool,
    /// The latest view of the cluster.
    view: watch::Receiver<Arc<ClusterView>>,
    /// Checks that the results seen by clients are consistent.
    judge: SharedJudge,
}

/// The deadline of a client request. An explicit timeout is measured in real time, and the default
/// timeout in cluster time.
#[derive(Clone, Copy)]
enum Deadline {
    Real(Instant),
    Cluster(u64),
}

impl Deadline {
    /// Returns the time of the next check: one interval from now, or a real-time deadline if that
    /// is sooner.
    fn look_again(self, now: Instant, every: Duration) -> Instant {
        match self {
            Self::Real(at) if at > now => at.min(now + every),
            Self::Real(_) | Self::Cluster(_) => now + every,
        }
    }

    fn is_over(self, clock: &dyn SessionClock) -> bool {
        match self {
            Self::Real(at) => clock.now() >= at,
            Self::Cluster(at_us) => clock.cluster_now().0 >= at_us,
        }
    }

    /// Returns whether the deadline and a short grace period have both passed.
    fn is_long_over(self, clock: &dyn SessionClock) -> bool {
        match self {
            Self::Real(at) => clock.now() >= at + Duration::from_micros(LOOK_AGAIN_US),
            Self::Cluster(at_us) => clock.cluster_now().0 >= at_us + LOOK_AGAIN_US,
        }
    }

    /// Sleeps until the deadline and a short grace period have both passed.
    fn passed(self, clock: &dyn SessionClock) -> BoxFuture<'static, ()> {
        match self {
            Self::Real(at) => clock.sleep_until(at + Duration::from_micros(LOOK_AGAIN_US)),
            Self::Cluster(at_us) => clock.cluster_sleep_until(at_us + LOOK_AGAIN_US),
        }
    }
}

/// The start time and deadline of a client request.
#[derive(Clone, Copy)]
struct Began {
    at_us: u64,
    deadline: Deadline,
}

/// Sends client requests to the cluster. Clones share their state.
#[derive(Clone)]
pub(super) struct Clients {
    shared: Arc<Shared>,
}

impl Clients {
    pub(super) fn new(
        clock: Arc<dyn SessionClock>,
        timeout_ticks: Ticks,
        view: watch::Receiver<Arc<ClusterView>>,
        judge: SharedJudge,
    ) -> Self {
        let timeout_us = timeout_ticks * crate::raft::TICK_US;
        let (nodes, seen, sessions, translates) = Default::default();
        Self { shared: Arc::new(Shared { clock, timeout_us, nodes, seen, sessions, translates, view, judge }) }
    }

    /// Makes the nodes encode typed commands and decode replies from now on.
    pub(super) fn translate(&self) {
        self.shared.translates.store(true, Ordering::Relaxed);
    }

    /// Replaces the set of nodes that requests can be sent to.
    pub(super) fn set_nodes(&self, nodes: BTreeMap<NodeId, Arc<dyn NodeHandle>>) {
        *lock(&self.shared.nodes) = nodes;
    }

    /// Returns the handle of a connected node.
    pub(super) fn node(&self, node: NodeId) -> Option<Arc<dyn NodeHandle>> {
        lock(&self.shared.nodes).get(&node).cloned()
    }

    /// Returns whether the engine accepts writes and reads.
    fn can_serve(&self) -> bool {
        lock(&self.shared.nodes).values().next().is_none_or(|node| node.capabilities().clients)
    }

    /// Returns whether the engine can take backups.
    pub(super) fn can_back_up(&self) -> bool {
        lock(&self.shared.nodes).values().all(|node| node.capabilities().backups)
    }

    pub(super) fn clock(&self) -> &dyn SessionClock {
        &*self.shared.clock
    }

    pub(super) fn now_us(&self) -> u64 {
        self.shared.clock.cluster_now().0
    }

    /// Returns the node that claims leadership in the highest term.
    pub(super) fn leader(&self) -> Option<NodeId> {
        let nodes = lock(&self.shared.nodes);
        let leads = |(id, node): (&NodeId, &Arc<dyn NodeHandle>)| Some((node.leads()?, *id));
        nodes.iter().filter_map(leads).max().map(|(_, node)| node)
    }

    /// Submits a command to the leader. If `via` is set, the command is instead sent once to that
    /// node, without a client session. Dropping the future records an unknown outcome.
    pub(super) async fn submit(&self, command: Bytes, via: Option<NodeId>, within: Option<Duration>) -> Answer {
        let under_way = UnderWay::begin(self, &EncodedCall::Command(command.clone()));
        let answer =
            self.translated(command, via, within, |command, began| self.submit_once(command, via, began)).await;
        under_way.end(&answer);
        answer
    }

    async fn submit_once(&self, command: Bytes, via: Option<NodeId>, began: Began) -> Answer {
        loop {
            let numbered = match via {
                Some(_) => None,
                None => match self.shared.sessions.place(began.at_us) {
                    Place::Numbered(numbered) => Some(numbered),
                    Place::Without if !self.resume_sessions() => None,
                    Place::Without | Place::NotOpen => match Box::pin(self.number(began)).await {
                        Ok(numbered) => numbered,
                        Err(answer) => return answer,
                    },
                },
            };
            let Some(numbered) = numbered else {
                return self.ask(&ControlRequest::Submit { command }, via, began).await;
            };
            let mut answer = self.ask(&numbered.request(command.clone()), None, began).await;
            let Answer::Client { outcome: outcome @ ClientOutcome::SessionExpired, .. } = &mut answer else {
                return answer;
            };
            // No attempt was applied, so the command can be sent again in a new session.
            self.shared.sessions.expired(&numbered);
            if began.deadline.is_over(&*self.shared.clock) {
                *outcome = ClientOutcome::NotApplied {
                    reason: "the client's session was closed, and the request timed out".into(),
                };
                return answer;
            }
        }
    }

    /// Re-enables client sessions if the leader reports that all members now support them.
    fn resume_sessions(&self) -> bool {
        let view = self.shared.view.borrow();
        let status = view.leader().and_then(|leader| leader.status());
        let is_supported = status.is_some_and(|status| status.log_version.version >= SESSIONS_SINCE);
        if is_supported {
            self.shared.sessions.supported();
        }
        is_supported
    }

    /// Runs a client request. If the console does not know the state machine, a node first encodes
    /// the request and then decodes the reply.
    async fn translated(
        &self,
        request: Bytes,
        via: Option<NodeId>,
        within: Option<Duration>,
        ask: impl AsyncFnOnce(Bytes, Began) -> Answer,
    ) -> Answer {
        let began = self.begin(within);
        match self.shared.translates.load(Ordering::Relaxed).then(|| Translation::from_bytes(&request)).flatten() {
            Some(typed) => Box::pin(self.ask_typed(typed, via, began, ask)).await,
            None => ask(request, began).await,
        }
    }

    async fn ask_typed(
        &self,
        typed: Translation,
        via: Option<NodeId>,
        began: Began,
        ask: impl AsyncFnOnce(Bytes, Began) -> Answer,
    ) -> Answer {
        let request = match self.ask(&ControlRequest::Translate(typed), via, began).await {
            Answer::Client { outcome: ClientOutcome::Value { reply, .. }, .. } => reply,
            // Translation failed, because the text is invalid or no node responded.
            answer => return answer,
        };
        let mut answer = ask(request, Began { at_us: self.now_us(), ..began }).await;
        if let Answer::Client {
            outcome: ClientOutcome::Applied { reply, .. } | ClientOutcome::Value { reply, .. },
            ..
        } = &mut answer
        {
            let described = ControlRequest::Translate(Translation::Reply(reply.clone()));
            // If no node can decode the reply, it is shown as raw bytes.
            if let Answer::Client { outcome: ClientOutcome::Value { reply: described, .. }, .. } =
                self.ask(&described, via, began).await
            {
                *reply = described;
            }
        }
        answer
    }

    /// Returns the node after `last`, in round-robin order.
    fn anybody(&self, last: Option<NodeId>) -> Option<NodeId> {
        let nodes = lock(&self.shared.nodes);
        let later = nodes.keys().find(|node| last.is_none_or(|last| **node > last));
        later.or_else(|| nodes.keys().next()).copied()
    }

    /// Reads from the node `via`, or from the leader by default. A local read can fall back to any
    /// node.
    pub(super) async fn read(
        &self,
        query: Bytes,
        via: Option<NodeId>,
        level: Level,
        within: Option<Duration>,
    ) -> Answer {
        let read = async |query, began| self.ask(&ControlRequest::Read { query, level }, via, began).await;
        // A local read may be stale, so it is not checked for linearizability.
        let is_judged = level != Level::Local;
        let invoked = is_judged.then(|| lock(&self.shared.judge).invoked(&EncodedCall::Query(query.clone())));
        let answer = self.translated(query, via, within, read).await;
        if let Some(invoked) = invoked {
            safety::record_result(&self.shared.judge, invoked, &answer);
        }
        if matches!(answer, Answer::Client { outcome: ClientOutcome::Value { .. }, .. }) {
            lock(&self.shared.seen).reads += 1;
        }
        answer
    }

    /// Asks the leader to change the membership, provided that the current configuration is still
    /// the one at index `decided_on`.
    pub(super) async fn change_members(&self, changes: Vec<MemberChange>, decided_on: Index) -> Answer {
        self.ask(&ControlRequest::ChangeMembers { changes, decided_on }, None, self.begin(None)).await
    }

    /// Assigns a sequence number to a command, opening a client session if necessary. Returns
    /// `None` if the cluster does not support sessions. On failure, returns the answer for the
    /// unsent command.
    async fn number(&self, began: Began) -> Result<Option<Numbered>, Answer> {
        let sessions = &self.shared.sessions;
        loop {
            match sessions.place(self.now_us()) {
                Place::Numbered(numbered) => return Ok(Some(numbered)),
                Place::Without => return Ok(None),
                Place::NotOpen => {}
            }
            let _one_opens = tokio::select! {
                            biased;
                            opening = sessions.opening.lock() => opening,
                            () = began.deadline.passed(&*self.shared.clock) => {
                                let why = "no session could be opened in time; check the nodes with `status`".into();
            let outcome = ClientOutcome::NotApplied { reason: why };
            let took_us = self.now_us() - began.at_us;
                                return Err(Answer::Client { outcome, node: None, took_us });
                            }
                        };
            if !matches!(sessions.place(self.now_us()), Place::NotOpen) {
                continue;
            }
            match self.ask(&ControlRequest::InSession(SessionRequest::Open), None, began).await {
                Answer::Client { outcome: ClientOutcome::Applied { position, .. }, .. } => {
                    sessions.opened(position.index, self.now_us());
                }
                Answer::Refused { code: RefusalCode::Unsupported, .. } => sessions.unsupported(self.now_us()),
                Answer::Client {
                    outcome: ClientOutcome::NotApplied { reason: FailureReason::Unconfirmed },
                    node,
                    took_us,
                } => {
                    let why =
                        "no majority confirmed the client's new session in time, so the write was not sent".into();
                    return Err(Answer::Client { outcome: ClientOutcome::NotApplied { reason: why }, node, took_us });
                }
                answer => return Err(answer),
            }
        }
    }

    /// Starts the timeout of a client request.
    fn begin(&self, within: Option<Duration>) -> Began {
        let at_us = self.now_us();
        let deadline = match within {
            Some(within) => Deadline::Real(self.shared.clock.now() + within),
            None => Deadline::Cluster(at_us + self.shared.timeout_us),
        };
        Began { at_us, deadline }
    }

    /// Sends a request to a suitable node, retrying until it is answered or the deadline passes.
    async fn ask(&self, request: &ControlRequest, via: Option<NodeId>, began: Began) -> Answer {
        let clock = &self.shared.clock;
        let deadline = began.deadline;
        let mut hint = None;
        let mut last = None;
        let is_local =
            matches!(request, ControlRequest::Read { level: Level::Local, .. } | ControlRequest::Translate(_));
        let mut standing = RequestState::new(request);
        let answer = |outcome, node| Answer::Client { outcome, node, took_us: self.now_us() - began.at_us };
        loop {
            let leads = self.leader();
            let node =
                via.or_else(|| hint.take()).or_else(|| leads.filter(|leader| !is_local || last != Some(*leader)));
            let node = node.or_else(|| if is_local { self.anybody(last) } else { None });
            last = node;
            if let Some((node, handle)) = node.and_then(|node| Some((node, self.node(node)?))) {
                let answered = self.ask_node(node, &*handle, request, via.is_none(), leads, deadline).await;
                if let Ok(NodeReply::Refused { code, why }) = &answered
                    && standing.told_by == Some(*code)
                {
                    return Answer::Refused { code: *code, why: why.clone() };
                }
                match standing.next(answered, node) {
                    Next::Answer(outcome) => return answer(outcome, Some(node)),
                    Next::Retry { because, .. } if via.is_some() && !standing.is_read => {
                        return answer(ClientOutcome::NotApplied { reason: because }, Some(node));
                    }
                    Next::Retry { at, because } => (hint, standing.why) = (at, because),
                }
            } else if let Some(gone) = self.is_hopeless(via) {
                standing.why = gone.into();
                return answer(standing.give_up(), via);
            } else if let Some(node) = via {
                standing.why = format!("{node} is not responding; run `status` for details").into();
            } else if let Some(why) = availability::refusal(&self.shared.view.borrow()) {
                standing.why = why.into();
            }
            if deadline.is_over(&**clock) {
                return answer(standing.give_up(), last);
            }
            if hint.is_none() {
                tokio::select! {
                    () = clock.cluster_sleep_until(self.now_us() + LOOK_AGAIN_US) => {}
                    () = deadline.passed(&**clock) => {}
                }
            }
        }
    }

    /// Sends a request to one node, without retrying.
    ///
    /// If `may_move` is set and a leader other than `before` is elected, this stops waiting,
    /// provided that the request is unsent or safe to repeat.
    async fn ask_node(
        &self,
        node: NodeId,
        handle: &dyn NodeHandle,
        request: &ControlRequest,
        may_move: bool,
        before: Option<NodeId>,
        deadline: Deadline,
    ) -> Answered {
        let clock = &self.shared.clock;
        let is_repeatable = matches!(request, ControlRequest::Read { .. } | ControlRequest::InSession(_));
        let is_new = |leader: NodeId| leader != node && Some(leader) != before;
        let every = clock.to_real(ClusterDuration::from_micros(LOOK_AGAIN_US));
        let silent = |why: String| Err(RequestError { maybe_acted: true, why });
        let mut asked = handle.send(request.clone(), None);
        loop {
            // One timer covers all the checks below, because most replies arrive before it fires.
            tokio::select! {
                biased;
                answered = &mut asked => return answered,
                () = clock.sleep_until(deadline.look_again(clock.now(), every)) => {}
            }
            // Let the connection report the timeout, because it knows whether the request was sent.
            if let Some(answered) = deadline.is_over(&**clock).then(|| asked.give_up()).flatten() {
                return answered;
            }
            if deadline.is_long_over(&**clock) {
                return silent(format!("{node} did not respond in time"));
            }
            if may_move && self.leader().is_some_and(is_new) {
                if is_repeatable {
                    return silent(format!("{node} did not respond, and is no longer the leader"));
                }
                if let Some(answered) = asked.is_unsent().then(|| asked.give_up()).flatten() {
                    return answered;
                }
            }
        }
    }

    /// Returns the reason why waiting for the node `via`, or for any leader, is known to be futile.
    fn is_hopeless(&self, via: Option<NodeId>) -> Option<String> {
        let view = self.shared.view.borrow();
        match via {
            Some(node) => availability::is_gone(&view, node),
            None => availability::cannot_lead(&view),
        }
    }

    pub(super) fn view(&self, now_us: u64) -> ClientsView {
        let mut seen = lock(&self.shared.seen);
        ClientsView {
            applied: seen.applied.total(),
            not_applied: seen.not_applied,
            unknown: seen.unknown,
            reads: seen.reads,
            waiting: seen.waiting,
            applied_per_second: seen.applied.per_second(now_us),
            latency: seen.latency.latency(),
        }
    }
}

/// Tracks an in-flight write, and records an unknown outcome if it is dropped early.
struct UnderWay<'a> {
    clients: &'a Clients,
    invoked: Option<Invocation>,
}

impl<'a> UnderWay<'a> {
    fn begin(clients: &'a Clients, call: &EncodedCall) -> Self {
        lock(&clients.shared.seen).waiting += 1;
        Self { clients, invoked: Some(lock(&clients.shared.judge).invoked(call)) }
    }

    fn end(mut self, answer: &Answer) {
        self.count(answer);
    }

    fn count(&mut self, answer: &Answer) {
        let Some(invoked) = self.invoked.take() else { return };
        let shared = &self.clients.shared;
        safety::record_result(&shared.judge, invoked, answer);
        let now_us = self.clients.now_us();
        let mut seen = lock(&shared.seen);
        seen.waiting -= 1;
        match answer {
            Answer::Client { outcome: ClientOutcome::Applied { .. }, took_us, .. } => {
                seen.applied.add(1);
                seen.latency.add(*took_us);
            }
            Answer::Client { outcome: ClientOutcome::Unknown { .. }, .. } => seen.unknown += 1,
            _ => seen.not_applied += 1,
        }
        seen.applied.per_second(now_us);
    }
}

impl Drop for UnderWay<'_> {
    fn drop(&mut self) {
        let outcome = ClientOutcome::Unknown { reason: "the request was canceled before a response arrived".into() };
        self.count(&Answer::Client { outcome, node: None, took_us: 0 });
    }
}

/// A fast path for writes and reads that bypasses the hub's task. The default value disables the
/// fast path.
#[derive(Clone, Default)]
pub struct SessionClients(pub(super) Option<Clients>);

impl fmt::Debug for SessionClients {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SessionClients").finish_non_exhaustive()
    }
}

impl SessionClients {
    /// Returns whether the operation is a permitted write or read that can bypass the hub's task.
    pub(crate) fn take(&self, operation: &Operation) -> bool {
        let (Operation::Submit { via, .. } | Operation::Read { via, .. }) = operation else { return false };
        let Some(clients) = &self.0 else { return false };
        let view = clients.shared.view.borrow();
        clients.can_serve()
            && via.is_none_or(|node| view.node(node).is_some())
            && view.session.mode.allows(policy::of(operation).armed_for())
    }

    /// Executes a write or a read. Returns `None` for any other operation.
    pub(crate) async fn ask(&self, operation: Operation, within: Option<Duration>) -> Option<Answer> {
        let clients = self.0.as_ref()?;
        match operation {
            Operation::Submit { command, via } => Some(clients.submit(command, via, within).await),
            Operation::Read { query, via, level } => Some(clients.read(query, via, level, within).await),
            _ => None,
        }
    }
}

/// The state of a client request across its retries.
struct RequestState {
    is_read: bool,
    /// Whether the request is safe to resend even if an earlier attempt took effect. This holds for
    /// commands with a sequence number, and for opening a session.
    is_repeatable: bool,
    /// Whether the request opens a client session. An unknown outcome is harmless in that case.
    is_opening: bool,
    /// The refusal code that is returned to the caller unchanged, because it concerns the request
    /// itself.
    told_by: Option<RefusalCode>,
    /// The reason why the latest attempt failed.
    why: FailureReason,
    /// The error of an earlier attempt that may have taken effect, if there was one.
    maybe_acted: Option<FailureReason>,
}

/// The client's next action after an attempt.
enum Next {
    /// Return this outcome to the caller.
    Answer(ClientOutcome),
    /// Retry the request, at the given node if the leader is known.
    Retry { at: Option<NodeId>, because: FailureReason },
}

impl RequestState {
    fn new(request: &ControlRequest) -> Self {
        Self {
            is_read: matches!(request, ControlRequest::Read { .. } | ControlRequest::Translate(_)),
            is_repeatable: matches!(request, ControlRequest::InSession(_)),
            is_opening: matches!(request, ControlRequest::InSession(SessionRequest::Open)),
            told_by: match request {
                ControlRequest::InSession(SessionRequest::Open) => Some(RefusalCode::Unsupported),
                ControlRequest::Translate(_) => Some(RefusalCode::Invalid),
                _ => None,
            },
            why: "no leader was found in time; check the nodes with `status`".into(),
            maybe_acted: None,
        }
    }

    /// Returns the outcome of a request that will not be retried any more.
    fn give_up(self) -> ClientOutcome {
        match self {
            Self { maybe_acted: Some(why), .. } => ClientOutcome::Unknown { reason: why },
            Self { is_read: true, why, .. } => ClientOutcome::ReadFailed { reason: why },
            Self { why, .. } => ClientOutcome::NotApplied { reason: why },
        }
    }

    /// Converts a node's reply, or a transport error, into the outcome of one attempt.
    fn outcome(&self, answered: Answered) -> ClientOutcome {
        match answered {
            Ok(NodeReply::Client(outcome)) => outcome,
            Ok(NodeReply::Refused { why, .. }) => ClientOutcome::NotApplied { reason: why.into() },
            // `Done` is not a valid reply to a client request, so the outcome is unknown.
            Ok(NodeReply::Done(what)) => {
                ClientOutcome::Unknown { reason: format!("the node responded without a result: {what}").into() }
            }
            Ok(NodeReply::Backup(_) | NodeReply::Journal(_)) => {
                ClientOutcome::Unknown { reason: "the node sent an unexpected response".into() }
            }
            Err(error) if error.maybe_acted && !self.is_read => ClientOutcome::Unknown { reason: error.why.into() },
            // The request definitely had no effect, so even a write can be retried like a failed
            // read.
            Err(error) => ClientOutcome::ReadFailed { reason: error.why.into() },
        }
    }

    fn next(&mut self, answered: Answered, node: NodeId) -> Next {
        let outcome = self.outcome(answered);
        let (at, because) = match outcome {
            ClientOutcome::Unknown { reason: why } if self.is_repeatable => {
                self.maybe_acted = Some(why.clone()).filter(|_| !self.is_opening);
                (None, why)
            }
            ClientOutcome::SessionExpired if self.maybe_acted.is_some() => {
                // Retrying in a new session could apply the command twice.
                return Next::Answer(ClientOutcome::Unknown { reason: narrate::SESSION_EXPIRED.into() });
            }
            // `NotApplied` covers only this attempt. An earlier attempt may still have been
            // applied.
            ClientOutcome::NotApplied { reason: why } if self.maybe_acted.is_some() || why.is_transient() => {
                (None, why)
            }
            ClientOutcome::Applied { .. }
            | ClientOutcome::Value { .. }
            | ClientOutcome::Unknown { .. }
            | ClientOutcome::SessionExpired
            | ClientOutcome::NotApplied { .. } => return Next::Answer(outcome),
            ClientOutcome::NotLeader { leader: Some(leader) } => {
                (Some(leader).filter(|leader| *leader != node), format!("{node} is not the leader, {leader} is").into())
            }
            ClientOutcome::NotLeader { leader: None } => {
                (None, format!("{node} is not the leader and does not know of one").into())
            }
            ClientOutcome::Busy { uncommitted_bytes } => (
                None,
                format!("{node} is busy: {uncommitted_bytes} bytes are waiting to be committed or applied").into(),
            ),
            ClientOutcome::ReadFailed { reason: why } => (None, why),
        };
        Next::Retry { at, because }
    }
}
