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
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;
use tokio::time::Instant;

use super::availability;
use super::other_clusters::Witnesses;
use super::rollback::{Audit, Rollback};
use super::safety::{self, SharedChecker};
use super::sessions::{ClientSessions, Sequence};
use crate::machine::Translation;
use crate::machine::sessions::SessionRequest;
use crate::model::exchange::{ControlReply, RequestError};
use crate::model::request::ControlRequest;
use crate::model::{Access, Answer, ClientsView, ClusterView, Operation, ReadLevel, RefusalCode, narrate, policy};
use crate::model::{Advice, Message, TICK, message};
use crate::node::meters::{Rate, Samples};
use crate::node::{ClientOutcome, FailureReason};
use crate::raft::{Index, MemberChange, NodeId, Term, Ticks};
use crate::safety::history::EncodedCall;
use crate::safety::live::Invocation;
use crate::session::clock::SessionClock;
use crate::session::member::{NodeHandle, ReplyResult};
use crate::transport::net::BoxFuture;
use crate::util::sync::lock;
use crate::util::time::{ClusterDuration, ClusterTime};

/// The delay before a client looks for a leader again.
const RETRY_DELAY: ClusterDuration = ClusterDuration::from_millis(20);

/// The grace period after a deadline in real time. One in cluster time gets `RETRY_DELAY`.
const REAL_GRACE: Duration = Duration::from_millis(20);

/// How long an application's request waits for nothing but its reply.
const CLIENT_FIRST_CHECK: Duration = Duration::from_millis(100);
/// After that, the request is woken by each new view, so it needs to check only this often.
const CLIENT_CHECK_INTERVAL: Duration = Duration::from_millis(500);

/// A request that has waited this long for its reply makes the client check all its connections.
const SUSPICIOUS_AFTER: Duration = Duration::from_millis(500);

#[derive(Default)]
struct ClientStats {
    applied: Rate,
    not_applied: u64,
    unknown: u64,
    reads: u64,
    waiting: u64,
    latency: Samples,
}

/// The nodes that are currently connected.
#[derive(Default)]
struct Connected {
    handles: BTreeMap<NodeId, Arc<dyn NodeHandle>>,
    witnesses: Arc<Witnesses>,
    /// The leader that `witnesses` have last accepted, so that not every request has to ask them.
    accepted: Option<(Term, NodeId)>,
}

impl Connected {
    /// Checks the node's newest report, which the hub may not have seen yet.
    fn is_overruled(&self, node: NodeId) -> bool {
        self.handles.get(&node).is_some_and(|handle| self.witnesses.overrule(&handle.snapshot()))
    }
}

struct Shared {
    clock: Arc<dyn SessionClock>,
    timeout: ClusterDuration,
    nodes: Mutex<Connected>,
    stats: Mutex<ClientStats>,
    /// `None` if the engine has no client sessions.
    sessions: Option<ClientSessions>,
    /// Whether the nodes must encode commands and decode replies, because the console does not know
    /// their state machine.
    translates: AtomicBool,
    /// The latest view of the cluster.
    view: watch::Receiver<Arc<ClusterView>>,
    /// Checks that the results seen by a console are consistent. An application has no use for it.
    checker: Option<SharedChecker>,
    rollback: Arc<Rollback>,
}

/// The deadline of a client request. An explicit timeout is measured in real time, and the default
/// timeout in cluster time.
#[derive(Clone, Copy)]
enum Deadline {
    Real(Instant),
    Cluster(ClusterTime),
}

impl Deadline {
    /// Returns when to check this deadline next. That is after `interval`, or at the deadline
    /// itself if it is in real time and comes sooner.
    fn next_check(self, now: Instant, interval: Duration) -> Instant {
        match self {
            Self::Real(at) if at > now => at.min(now + interval),
            Self::Real(_) | Self::Cluster(_) => now + interval,
        }
    }

    fn has_passed(self, clock: &dyn SessionClock) -> bool {
        match self {
            Self::Real(at) => clock.now() >= at,
            Self::Cluster(at) => clock.cluster_now().0 >= at,
        }
    }

    /// Returns whether the deadline and a short grace period have both passed.
    fn is_past_grace(self, clock: &dyn SessionClock) -> bool {
        match self {
            Self::Real(at) => clock.now() >= at + REAL_GRACE,
            Self::Cluster(at) => clock.cluster_now().0 >= at + RETRY_DELAY,
        }
    }

    /// Sleeps until the deadline and a short grace period have both passed.
    fn sleep_past_grace(self, clock: &dyn SessionClock) -> BoxFuture<'static, ()> {
        match self {
            Self::Real(at) => clock.sleep_until(at + REAL_GRACE),
            Self::Cluster(at) => clock.cluster_sleep_until(at + RETRY_DELAY),
        }
    }
}

/// The start time and deadline of a client request.
#[derive(Clone, Copy)]
struct RequestTimer {
    at: ClusterTime,
    deadline: Deadline,
}

/// Where a request goes. By default, that is the leader, without a client session.
#[derive(Clone, Copy, Default)]
struct Route<'a> {
    via: Option<NodeId>,
    sequence: Option<&'a Sequence>,
}

impl Route<'_> {
    fn via(via: Option<NodeId>) -> Self {
        Self { via, sequence: None }
    }
}

/// Sends client requests to the cluster. Clones share their state.
#[derive(Clone)]
pub(in crate::session) struct Clients {
    shared: Arc<Shared>,
}

impl Clients {
    pub(super) fn new(
        clock: Arc<dyn SessionClock>,
        timeout_ticks: Ticks,
        view: watch::Receiver<Arc<ClusterView>>,
        checker: Option<SharedChecker>,
        rollback: Arc<Rollback>,
        has_sessions: bool,
    ) -> Self {
        let timeout = timeout_ticks * TICK;
        Self {
            shared: Arc::new(Shared {
                clock,
                timeout,
                nodes: Mutex::default(),
                stats: Mutex::default(),
                sessions: has_sessions.then(ClientSessions::default),
                translates: AtomicBool::new(false),
                view,
                checker,
                rollback,
            }),
        }
    }

    /// Makes the nodes, instead of this console, encode the user's commands and decode the replies.
    pub(super) fn enable_translation(&self) {
        self.shared.translates.store(true, Ordering::Relaxed);
    }

    /// Replaces the set of nodes that requests can be sent to.
    pub(super) fn set_nodes(&self, handles: BTreeMap<NodeId, Arc<dyn NodeHandle>>, witnesses: Arc<Witnesses>) {
        *lock(&self.shared.nodes) = Connected { handles, witnesses, accepted: None };
    }

    /// Returns the handle of a connected node.
    pub(in crate::session) fn node(&self, node: NodeId) -> Option<Arc<dyn NodeHandle>> {
        lock(&self.shared.nodes).handles.get(&node).cloned()
    }

    /// Returns whether the engine accepts writes and reads.
    fn can_serve(&self) -> bool {
        lock(&self.shared.nodes).handles.values().next().is_none_or(|node| node.capabilities().clients)
    }

    /// Returns whether the engine can take backups.
    pub(super) fn can_back_up(&self) -> bool {
        lock(&self.shared.nodes).handles.values().all(|node| node.capabilities().backups)
    }

    pub(super) fn rollback(&self) -> &Rollback {
        &self.shared.rollback
    }

    pub(in crate::session) fn audit(&self) -> Audit {
        self.shared.rollback.audit()
    }

    pub(super) fn clock(&self) -> &dyn SessionClock {
        &*self.shared.clock
    }

    pub(super) fn now(&self) -> ClusterTime {
        self.shared.clock.cluster_now().0
    }

    /// Returns the node of this cluster that claims leadership in the highest term.
    pub(super) fn leader(&self) -> Option<NodeId> {
        let mut nodes = lock(&self.shared.nodes);
        let claims = nodes.handles.iter().filter_map(|(id, node)| Some((node.leads()?, *id)));
        let best = claims.filter(|claim| nodes.accepted == Some(*claim) || !nodes.is_overruled(claim.1)).max();
        nodes.accepted = best;
        best.map(|(_, node)| node)
    }

    /// Submits a command to the leader. If `via` is set, the command is instead sent once to that
    /// node, without a client session. Dropping the future records an unknown outcome.
    pub(super) async fn submit(&self, command: Bytes, via: Option<NodeId>, timeout: Option<Duration>) -> Answer {
        let in_flight = InFlightWrite::begin(self, &EncodedCall::Command(command.clone()));
        let mut answer =
            self.with_translation(command, via, timeout, |command, timer| self.submit_once(command, via, timer)).await;
        in_flight.end(&mut answer);
        answer
    }

    async fn submit_once(&self, command: Bytes, via: Option<NodeId>, timer: RequestTimer) -> Answer {
        let (Some(sessions), None) = (&self.shared.sessions, via) else {
            return self.send_with_retries(ControlRequest::Submit { command }, Route::via(via), timer).await;
        };
        loop {
            let sequence = match sessions.assign(timer.at) {
                Some(sequence) => sequence,
                None => match Box::pin(self.open_and_assign(sessions, timer)).await {
                    Ok(sequence) => sequence,
                    Err(answer) => return answer,
                },
            };
            let in_session = Route { via: None, sequence: Some(&sequence) };
            let mut answer = self.send_with_retries(sequence.request(command.clone()), in_session, timer).await;
            let Answer::Client { outcome: outcome @ ClientOutcome::SessionExpired, .. } = &mut answer else {
                return answer;
            };
            // No attempt was applied, so the command can be sent again in a new session.
            sessions.expired(&sequence);
            if timer.deadline.has_passed(&*self.shared.clock) {
                *outcome = ClientOutcome::NotApplied {
                    reason: timed_out("the client's session was closed, and the request timed out"),
                };
                return answer;
            }
        }
    }

    /// Runs a client request. If the console does not know the state machine, a node first encodes
    /// the request and then decodes the reply.
    async fn with_translation(
        &self,
        request: Bytes,
        via: Option<NodeId>,
        timeout: Option<Duration>,
        send: impl AsyncFnOnce(Bytes, RequestTimer) -> Answer,
    ) -> Answer {
        let timer = self.begin(timeout);
        match self.shared.translates.load(Ordering::Relaxed).then(|| Translation::from_bytes(&request)).flatten() {
            Some(typed) => Box::pin(self.send_translated(typed, via, timer, send)).await,
            None => send(request, timer).await,
        }
    }

    async fn send_translated(
        &self,
        typed: Translation,
        via: Option<NodeId>,
        timer: RequestTimer,
        send: impl AsyncFnOnce(Bytes, RequestTimer) -> Answer,
    ) -> Answer {
        let request = match self.send_with_retries(ControlRequest::Translate(typed), Route::via(via), timer).await {
            Answer::Client { outcome: ClientOutcome::Value { reply, .. }, .. } => reply,
            // Translation failed, because the text is invalid or no node responded.
            answer => return answer,
        };
        let mut answer = send(request, RequestTimer { at: self.now(), ..timer }).await;
        if let Answer::Client {
            outcome: ClientOutcome::Applied { reply, .. } | ClientOutcome::Value { reply, .. },
            ..
        } = &mut answer
        {
            let described = ControlRequest::Translate(Translation::Reply(reply.clone()));
            // If no node can decode the reply, it is shown as raw bytes.
            if let Answer::Client { outcome: ClientOutcome::Value { reply: described, .. }, .. } =
                self.send_with_retries(described, Route::via(via), timer).await
            {
                *reply = described;
            }
        }
        answer
    }

    /// Returns the node after `last`, in round-robin order.
    fn next_node(&self, last: Option<NodeId>) -> Option<NodeId> {
        let nodes = lock(&self.shared.nodes);
        let credible = || nodes.handles.keys().copied().filter(|node| !nodes.is_overruled(*node));
        credible().find(|node| last.is_none_or(|last| *node > last)).or_else(|| credible().next())
    }

    /// Reads from the node `via`, or from the leader by default. A local read can fall back to any
    /// node.
    pub(super) async fn read(
        &self,
        query: Bytes,
        via: Option<NodeId>,
        level: ReadLevel,
        timeout: Option<Duration>,
    ) -> Answer {
        let read = async |query, timer| {
            self.send_with_retries(ControlRequest::Read { query, level }, Route::via(via), timer).await
        };
        // A local read may be stale, so it is not checked for linearizability.
        let is_checked = level != ReadLevel::Local;
        let invoked = if is_checked { self.record_call(&EncodedCall::Query(query.clone())) } else { None };
        let mut answer = self.with_translation(query, via, timeout, read).await;
        self.record_result(invoked, &mut answer);
        if matches!(answer, Answer::Client { outcome: ClientOutcome::Value { .. }, .. }) {
            lock(&self.shared.stats).reads += 1;
        }
        answer
    }

    /// Asks the leader to change the membership, provided that the current configuration is still
    /// the one at index `decided_on`.
    pub(super) async fn change_members(&self, changes: Vec<MemberChange>, decided_on: Index) -> Answer {
        let request = ControlRequest::ChangeMembers { changes, decided_on };
        let mut answer = self.send_with_retries(request, Route::default(), self.begin(None)).await;
        self.rollback().withhold(&mut answer);
        answer
    }

    /// Assigns a sequence number to a command, opening a client session if necessary. On failure,
    /// the command is not sent, and the error holds the answer for the client.
    async fn open_and_assign(&self, sessions: &ClientSessions, timer: RequestTimer) -> Result<Sequence, Answer> {
        let _guard = tokio::select! {
            biased;
            opening = sessions.opening.lock() => opening,
            () = timer.deadline.sleep_past_grace(&*self.shared.clock) => {
                let symptom = message!["no session could be opened in time; check the nodes with ", Advice::Status];
                let reason = self.explain(timed_out(symptom));
                let outcome = ClientOutcome::NotApplied { reason };
                return Err(Answer::Client { outcome, node: None, elapsed: self.now().since(timer.at) });
            }
        };
        loop {
            // Another command may have opened one meanwhile.
            if let Some(sequence) = sessions.assign(self.now()) {
                return Ok(sequence);
            }
            let mut answer =
                self.send_with_retries(ControlRequest::InSession(SessionRequest::Open), Route::default(), timer).await;
            self.rollback().withhold(&mut answer);
            match answer {
                Answer::Client { outcome: ClientOutcome::Applied { position, .. }, .. } => {
                    sessions.opened(position.index, self.now());
                }
                Answer::Client {
                    outcome: ClientOutcome::NotApplied { reason: FailureReason::Unconfirmed },
                    node,
                    elapsed,
                } => {
                    let reason =
                        timed_out("no majority confirmed the client's new session in time, so the write was not sent");
                    return Err(Answer::Client { outcome: ClientOutcome::NotApplied { reason }, node, elapsed });
                }
                answer => return Err(answer),
            }
        }
    }

    fn record_call(&self, call: &EncodedCall) -> Option<Invocation> {
        Some(lock(self.shared.checker.as_ref()?).invoked(call))
    }

    /// The checker sees the result as the node gave it, even if the caller must not.
    fn record_result(&self, invoked: Option<Invocation>, answer: &mut Answer) {
        if let (Some(checker), Some(invoked)) = (&self.shared.checker, invoked) {
            safety::record_result(checker, invoked, answer);
        }
        self.rollback().withhold(answer);
    }

    /// Makes the idle connections ping. One of them may lead to the new leader, and be dead unnoticed.
    fn check_connections(&self) {
        for handle in lock(&self.shared.nodes).handles.values() {
            handle.check_alive();
        }
    }

    /// Starts the timeout of a client request.
    fn begin(&self, timeout: Option<Duration>) -> RequestTimer {
        let at = self.now();
        let deadline = match timeout {
            Some(timeout) => Deadline::Real(self.shared.clock.now() + timeout),
            None => Deadline::Cluster(at + self.shared.timeout),
        };
        RequestTimer { at, deadline }
    }

    /// Sends a request to a suitable node, retrying until it is answered or the deadline passes.
    async fn send_with_retries(&self, mut request: ControlRequest, to: Route<'_>, timer: RequestTimer) -> Answer {
        let Route { via, sequence } = to;
        let clock = &self.shared.clock;
        let deadline = timer.deadline;
        let mut hint = None;
        let mut last = None;
        let is_local =
            matches!(request, ControlRequest::Read { level: ReadLevel::Local, .. } | ControlRequest::Translate(_));
        let mut state = RequestState::new(&request);
        let mut views = None;
        let answer = |outcome, node| Answer::Client { outcome, node, elapsed: self.now().since(timer.at) };
        let floor = self.rollback().floor();
        loop {
            if let Some(reason) = self.rollback().reason() {
                state.last_error = reason;
                return answer(state.give_up(), last);
            }
            let leads = self.leader();
            let node =
                via.or_else(|| hint.take()).or_else(|| leads.filter(|leader| !is_local || last != Some(*leader)));
            let node = node.or_else(|| if is_local { self.next_node(last) } else { None });
            last = node;
            if let Some((node, handle)) = node.and_then(|node| Some((node, self.node(node)?))) {
                let answered = self.send_once(node, &*handle, &request, via.is_none(), leads, deadline).await;
                if let Ok(ControlReply::Refused { code, message: reason }) = &answered
                    && state.final_refusal == Some(*code)
                {
                    return Answer::Refused { code: *code, message: reason.clone() };
                }
                match state.next(answered, node) {
                    // A membership change has overtaken the `Arm` that the hub sends to each node.
                    Next::Answer(ClientOutcome::NotApplied { reason })
                        if reason.code() == Some(RefusalCode::NotArmed) && self.is_armed_client() =>
                    {
                        state.last_error = timed_out(format!("{node} did not respond in time"));
                    }
                    Next::Answer(outcome) => {
                        self.rollback().check(&request, floor, &outcome);
                        return answer(outcome, Some(node));
                    }
                    Next::Retry { cause, .. } if via.is_some() && !state.is_read => {
                        return answer(ClientOutcome::NotApplied { reason: cause }, Some(node));
                    }
                    Next::Retry { at, cause } => {
                        hint = at.filter(|leader| !lock(&self.shared.nodes).is_overruled(*leader));
                        state.last_error = cause;
                    }
                }
            } else if state.maybe_acted.is_none()
                && let Some(reason) = availability::is_full(&self.shared.view.borrow(), via)
            {
                state.last_error = FailureReason::Coded(RefusalCode::Busy, reason);
                return answer(state.give_up(), via);
            } else if self.is_locked_out() {
                state.last_error = self.explain(state.last_error);
                return answer(state.give_up(), via);
            } else if let Some(gone) = self.unavailable_reason(via) {
                let code = if via.is_some() { RefusalCode::Unreachable } else { RefusalCode::NoLeader };
                state.last_error = FailureReason::Coded(code, gone);
                return answer(state.give_up(), via);
            } else if let Some(node) = via {
                state.last_error = message!["{node} is not responding; run ", Advice::Status, " for details"].into();
            }
            if deadline.has_passed(&**clock) {
                if via.is_none() {
                    state.last_error = self.explain(state.last_error);
                }
                return answer(state.give_up(), last);
            }
            if last.is_none() && self.is_client() {
                self.check_connections();
                Box::pin(self.next_view(&mut views, deadline)).await;
            } else if hint.is_none() {
                Box::pin(self.wait_before_retry(&request, sequence, deadline)).await;
            }
            if let Some(renewed) = sequence.and_then(|sequence| sequence.renewed(&request)) {
                request = renewed;
            }
        }
    }

    async fn wait_before_retry(&self, request: &ControlRequest, sequence: Option<&Sequence>, deadline: Deadline) {
        let clock = &*self.shared.clock;
        let comes_first = async {
            match sequence {
                Some(sequence) => sequence.comes_first(request).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            () = clock.cluster_sleep_until(self.now() + RETRY_DELAY) => {}
            () = deadline.sleep_past_grace(clock) => {}
            () = comes_first => {}
        }
    }

    fn is_locked_out(&self) -> bool {
        self.shared.view.borrow().session.lockout.as_ref().is_some_and(|lockout| lockout.is_permanent)
    }

    /// Returns what keeps this client from a leader, if it has none and the cause is known.
    pub(super) fn obstacle(&self) -> Option<crate::model::Refused> {
        if self.leader().is_some() { None } else { availability::obstacle(&self.shared.view.borrow()) }
    }

    fn explain(&self, symptom: FailureReason) -> FailureReason {
        self.obstacle().map_or(symptom, |cause| FailureReason::Coded(cause.code, cause.message))
    }

    /// Whether this is an application and not a console.
    fn is_client(&self) -> bool {
        self.shared.checker.is_none()
    }

    /// Whether this is an application that may write, which it does without arming.
    fn is_writing_client(&self, view: &ClusterView) -> bool {
        self.is_client() && view.session.max_access >= Access::Operator
    }

    fn is_armed_client(&self) -> bool {
        self.is_client() && self.shared.view.borrow().session.mode.allows(Access::Operator)
    }

    /// Waits for a view that `views` has not seen, for a short while at most.
    async fn next_view(&self, views: &mut Option<watch::Receiver<Arc<ClusterView>>>, deadline: Deadline) {
        let clock = &*self.shared.clock;
        let views = views.get_or_insert_with(|| self.shared.view.clone());
        tokio::select! {
            Ok(()) = views.changed() => {}
            () = clock.sleep_until(deadline.next_check(clock.now(), CLIENT_CHECK_INTERVAL)) => {}
            () = deadline.sleep_past_grace(clock) => {}
        }
    }

    /// Sends a request to one node, without retrying.
    ///
    /// If `may_redirect` is set, stops waiting for the reply when a new leader appears. A leader is
    /// new if it is neither `node` nor `before`. The wait ends early only if the request is still
    /// unsent or is safe to repeat.
    async fn send_once(
        &self,
        node: NodeId,
        handle: &dyn NodeHandle,
        request: &ControlRequest,
        may_redirect: bool,
        before: Option<NodeId>,
        deadline: Deadline,
    ) -> ReplyResult {
        let clock = &self.shared.clock;
        let is_repeatable = matches!(request, ControlRequest::Read { .. } | ControlRequest::InSession(_));
        let is_new = |leader: NodeId| leader != node && Some(leader) != before;
        let interval = if self.is_client() { CLIENT_FIRST_CHECK } else { clock.to_real(RETRY_DELAY) };
        let silent = |reason: String| Err(RequestError { was_sent: true, message: reason.into() });
        let mut pending = handle.send(request.clone(), None);
        let sent_at = clock.now();
        let mut views = None;
        loop {
            // Most replies arrive before any of the checks below is due, so the checks share one timer.
            let now = clock.now();
            let next_check: BoxFuture<'_, ()> = if self.is_client() && now >= sent_at + interval {
                Box::pin(self.next_view(&mut views, deadline))
            } else {
                clock.sleep_until(deadline.next_check(now, interval))
            };
            tokio::select! {
                biased;
                answered = &mut pending => return answered,
                () = next_check => {}
            }
            // Let the connection report the timeout, because it knows whether the request was sent.
            if let Some(answered) = deadline.has_passed(&**clock).then(|| pending.give_up()).flatten() {
                return answered;
            }
            if deadline.is_past_grace(&**clock) {
                return silent(format!("{node} did not respond in time"));
            }
            if clock.now() >= sent_at + SUSPICIOUS_AFTER {
                self.check_connections();
            }
            if may_redirect && self.leader().is_some_and(is_new) {
                if is_repeatable {
                    return silent(format!("{node} did not respond, and is no longer the leader"));
                }
                if let Some(answered) = pending.is_unsent().then(|| pending.give_up()).flatten() {
                    return answered;
                }
            }
        }
    }

    /// Returns why a request cannot be served, if that is already known. With `via`, checks whether
    /// that node is gone. Otherwise, checks whether a leader can be elected.
    fn unavailable_reason(&self, via: Option<NodeId>) -> Option<Message> {
        let view = self.shared.view.borrow();
        match via {
            Some(node) => availability::is_gone(&view, node),
            None => availability::cannot_lead(&view).map(Message::from),
        }
    }

    pub(super) fn view(&self, now: ClusterTime) -> ClientsView {
        let mut stats = lock(&self.shared.stats);
        ClientsView {
            applied: stats.applied.total(),
            not_applied: stats.not_applied,
            unknown: stats.unknown,
            reads: stats.reads,
            waiting: stats.waiting,
            applied_per_second: stats.applied.per_second(now.as_micros()),
            latency: stats.latency.latency_with_slowest(),
        }
    }
}

fn timed_out(reason: impl Into<FailureReason>) -> FailureReason {
    reason.into().or_code(RefusalCode::TimedOut)
}

/// Tracks an in-flight write, and records an unknown outcome if it is dropped early.
struct InFlightWrite<'a> {
    clients: &'a Clients,
    invoked: Option<Invocation>,
    has_ended: bool,
}

impl<'a> InFlightWrite<'a> {
    fn begin(clients: &'a Clients, call: &EncodedCall) -> Self {
        lock(&clients.shared.stats).waiting += 1;
        Self { clients, invoked: clients.record_call(call), has_ended: false }
    }

    fn end(mut self, answer: &mut Answer) {
        self.count(answer);
    }

    fn count(&mut self, answer: &mut Answer) {
        if std::mem::replace(&mut self.has_ended, true) {
            return;
        }
        let shared = &self.clients.shared;
        self.clients.record_result(self.invoked.take(), answer);
        let now = self.clients.now();
        let mut stats = lock(&shared.stats);
        stats.waiting -= 1;
        match answer {
            Answer::Client { outcome: ClientOutcome::Applied { .. }, elapsed, .. } => {
                stats.applied.add(1);
                stats.latency.add(elapsed.as_micros());
            }
            Answer::Client { outcome: ClientOutcome::Unknown { .. }, .. } => stats.unknown += 1,
            _ => stats.not_applied += 1,
        }
        stats.applied.per_second(now.as_micros());
    }
}

impl Drop for InFlightWrite<'_> {
    fn drop(&mut self) {
        let outcome = ClientOutcome::Unknown { reason: "the request was canceled before a response arrived".into() };
        self.count(&mut Answer::Client { outcome, node: None, elapsed: ClusterDuration::ZERO });
    }
}

impl Clients {
    /// Returns whether the operation is a permitted write or read, which can bypass the hub's task.
    pub(in crate::session) fn can_bypass_hub(&self, operation: &Operation) -> bool {
        let (Operation::Submit { via, .. } | Operation::Read { via, .. }) = operation else { return false };
        let view = self.shared.view.borrow();
        self.can_serve()
            && via.is_none_or(|node| view.node(node).is_some())
            && (self.is_writing_client(&view) || view.session.mode.allows(policy::required_for(operation).armed_for()))
    }

    /// Executes a write or a read. Returns `None` for any other operation.
    pub(in crate::session) async fn submit_or_read(
        &self,
        operation: Operation,
        timeout: Option<Duration>,
    ) -> Option<Answer> {
        match operation {
            Operation::Submit { command, via } => Some(self.submit(command, via, timeout).await),
            Operation::Read { query, via, level } => Some(self.read(query, via, level, timeout).await),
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
    final_refusal: Option<RefusalCode>,
    /// The reason why the latest attempt failed.
    last_error: FailureReason,
    /// The error of an earlier attempt that may have taken effect, if there was one.
    maybe_acted: Option<FailureReason>,
}

/// The client's next action after an attempt.
enum Next {
    /// Return this outcome to the caller.
    Answer(ClientOutcome),
    /// Retry the request, at the given node if the leader is known.
    Retry { at: Option<NodeId>, cause: FailureReason },
}

impl RequestState {
    fn new(request: &ControlRequest) -> Self {
        Self {
            is_read: matches!(request, ControlRequest::Read { .. } | ControlRequest::Translate(_)),
            is_repeatable: matches!(request, ControlRequest::InSession(_)),
            is_opening: matches!(request, ControlRequest::InSession(SessionRequest::Open)),
            final_refusal: match request {
                ControlRequest::Translate(_) => Some(RefusalCode::Invalid),
                _ => None,
            },
            last_error: FailureReason::NoLeaderInTime,
            maybe_acted: None,
        }
    }

    /// Returns the outcome of a request that will not be retried any more.
    fn give_up(self) -> ClientOutcome {
        let code = self.last_error.code().unwrap_or(RefusalCode::TimedOut);
        match self.maybe_acted {
            Some(reason) => ClientOutcome::Unknown { reason: reason.or_code(code) },
            None if self.is_read => ClientOutcome::ReadFailed { reason: self.last_error.or_code(code) },
            None => ClientOutcome::NotApplied { reason: self.last_error.or_code(code) },
        }
    }

    /// Converts a node's reply, or a transport error, into the outcome of one attempt.
    fn outcome(&self, answered: ReplyResult) -> ClientOutcome {
        match answered {
            Ok(ControlReply::Client(outcome)) => outcome,
            Ok(ControlReply::Refused { code, message }) => {
                ClientOutcome::NotApplied { reason: FailureReason::Coded(code, message) }
            }
            // `Done` is not a valid reply to a client request, so the outcome is unknown.
            Ok(ControlReply::Done(text)) => {
                ClientOutcome::Unknown { reason: format!("the node responded without a result: {text}").into() }
            }
            Ok(ControlReply::Backup(_) | ControlReply::Journal(_) | ControlReply::Reported) => {
                ClientOutcome::Unknown { reason: "the node sent an unexpected response".into() }
            }
            Err(error) if error.was_sent && !self.is_read => {
                ClientOutcome::Unknown { reason: timed_out(error.message) }
            }
            // The request was a read or was never sent, so it had no effect. `ReadFailed` marks it
            // as safe to retry, even if it is a write.
            Err(error) => ClientOutcome::ReadFailed { reason: error.message.into() },
        }
    }

    fn next(&mut self, answered: ReplyResult, node: NodeId) -> Next {
        let outcome = self.outcome(answered);
        let (at, cause) = match outcome {
            ClientOutcome::Unknown { reason: FailureReason::ReplyTooLarge }
            | ClientOutcome::ReadFailed { reason: FailureReason::ValueTooLarge } => return Next::Answer(outcome),
            ClientOutcome::Unknown { reason } if self.is_repeatable => {
                self.maybe_acted = if self.is_opening { None } else { Some(reason.clone()) };
                (None, reason)
            }
            ClientOutcome::SessionExpired if self.maybe_acted.is_some() => {
                // Retrying in a new session could apply the command twice.
                return Next::Answer(ClientOutcome::Unknown { reason: narrate::SESSION_EXPIRED.into() });
            }
            // `NotApplied` covers only this attempt. An earlier attempt may still have been
            // applied.
            ClientOutcome::NotApplied { reason } if self.maybe_acted.is_some() || reason.is_transient() => {
                (None, reason)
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
                format!("{node} is busy: {uncommitted_bytes} bytes are waiting to be committed, applied or read")
                    .into(),
            ),
            ClientOutcome::ReadFailed { reason } => (None, reason),
        };
        Next::Retry { at, cause }
    }
}
