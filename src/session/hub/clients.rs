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
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;
use tokio::time::Instant;

use super::attempts::{Next, RequestState, timed_out};
use super::availability;
use super::connected::Connected;
use super::other_clusters::Witnesses;
use super::rollback::{Audit, Rollback};
use super::safety::{self, SharedChecker};
use super::sessions::{ClientSessions, Sequence};
use crate::machine::Translation;
use crate::machine::sessions::SessionRequest;
use crate::model::exchange::{ControlReply, RequestError};
use crate::model::request::ControlRequest;
use crate::model::{Access, Answer, ClientsView, ClusterView, Operation, ReadLevel, RefusalCode, policy};
use crate::model::{Advice, Message, TICK, message};
use crate::node::meters::{Rate, Samples};
use crate::node::{ClientOutcome, FailureReason};
use crate::raft::{Index, MemberChange, NodeId, Ticks};
use crate::safety::history::EncodedCall;
use crate::safety::live::Invocation;
use crate::session::clock::SessionClock;
use crate::session::member::{NodeHandle, ReplyResult};
use crate::session::{NoReply, Reply};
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
    latency: Samples,
}

struct Shared {
    clock: Arc<dyn SessionClock>,
    timeout: ClusterDuration,
    nodes: Mutex<Connected>,
    /// Whether the engine accepts writes and reads.
    can_serve: AtomicBool,
    stats: Mutex<ClientStats>,
    /// The number of writes in flight.
    waiting: AtomicU64,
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

/// One attempt of a request.
#[derive(Clone, Copy)]
struct Attempt {
    node: NodeId,
    /// Whether to stop waiting when a new leader appears, if the request is still unsent or is safe to repeat.
    may_redirect: bool,
    /// The leader when the attempt began. Neither it nor `node` counts as new.
    leader: Option<NodeId>,
    sent_at: Instant,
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
                can_serve: AtomicBool::new(true),
                stats: Mutex::default(),
                waiting: AtomicU64::new(0),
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
        let can_serve = handles.values().next().is_none_or(|node| node.capabilities().clients);
        self.shared.can_serve.store(can_serve, Ordering::Relaxed);
        *lock(&self.shared.nodes) = Connected::new(handles, witnesses);
    }

    /// Returns the handle of a connected node.
    pub(in crate::session) fn node(&self, node: NodeId) -> Option<Arc<dyn NodeHandle>> {
        lock(&self.shared.nodes).handles.get(&node).cloned()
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
        lock(&self.shared.nodes).leader()
    }

    /// Submits a command to the leader. If `via` is set, the command is instead sent once to that
    /// node, without a client session. Dropping the future records an unknown outcome.
    pub(super) async fn submit(&self, command: Bytes, via: Option<NodeId>, timeout: Option<Duration>) -> Answer {
        let timer = self.begin(timeout);
        let in_flight = InFlightWrite::begin(self, &command, timer.at);
        let mut answer =
            self.with_translation(command, via, timer, |command, timer| self.submit_once(command, via, timer)).await;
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
        timer: RequestTimer,
        send: impl AsyncFnOnce(Bytes, RequestTimer) -> Answer,
    ) -> Answer {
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
        let invoked = if is_checked { self.record_call(|| EncodedCall::Query(query.clone())) } else { None };
        let mut answer = self.with_translation(query, via, self.begin(timeout), read).await;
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

    fn record_call(&self, call: impl FnOnce() -> EncodedCall) -> Option<Invocation> {
        Some(lock(self.shared.checker.as_ref()?).invoked(&call()))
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
        let mut now = clock.now();
        let mut leads = lock(&self.shared.nodes).recent_leader(now);
        loop {
            if let Some(reason) = self.rollback().reason() {
                state.last_error = reason;
                return answer(state.give_up(), last);
            }
            let node =
                via.or_else(|| hint.take()).or_else(|| leads.filter(|leader| !is_local || last != Some(*leader)));
            let node = node.or_else(|| if is_local { lock(&self.shared.nodes).next_after(last) } else { None });
            last = node;
            if let Some((node, handle)) = node.and_then(|node| Some((node, self.node(node)?))) {
                let attempt = Attempt { node, may_redirect: via.is_none(), leader: leads, sent_at: now };
                let answered = self.send_once(attempt, &*handle, &request, deadline).await;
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
            if deadline.has_passed(&**clock) || self.has_session_ended() {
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
            now = clock.now();
            leads = self.leader();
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
            // The cluster clock may never run again.
            () = self.session_ended() => {}
        }
    }

    /// Whether the hub has exited. Requests check this only when they wait for longer, because
    /// watching for it would cost each of them two locks.
    fn has_session_ended(&self) -> bool {
        self.shared.view.has_changed().is_err()
    }

    async fn session_ended(&self) {
        let mut views = self.shared.view.clone();
        while views.changed().await.is_ok() {}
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
            _ = views.changed() => {}
            () = clock.sleep_until(deadline.next_check(clock.now(), CLIENT_CHECK_INTERVAL)) => {}
            () = deadline.sleep_past_grace(clock) => {}
        }
    }

    /// Sends a request to one node, without retrying.
    async fn send_once(
        &self,
        attempt: Attempt,
        handle: &dyn NodeHandle,
        request: &ControlRequest,
        deadline: Deadline,
    ) -> ReplyResult {
        let Attempt { node, may_redirect, leader: before, sent_at } = attempt;
        let clock = &self.shared.clock;
        let is_repeatable = matches!(request, ControlRequest::Read { .. } | ControlRequest::InSession(_));
        let is_new = |leader: NodeId| leader != node && Some(leader) != before;
        let interval = if self.is_client() { CLIENT_FIRST_CHECK } else { clock.to_real(RETRY_DELAY) };
        let silent = |reason: String| Err(RequestError { was_sent: true, message: reason.into() });
        let mut pending = handle.send(request.clone(), None);
        let mut now = sent_at;
        let mut views = None;
        loop {
            // Most replies arrive before any of the checks below is due, so the checks share one timer.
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
            if deadline.is_past_grace(&**clock) || self.has_session_ended() {
                return silent(format!("{node} did not respond in time"));
            }
            now = clock.now();
            if now >= sent_at + SUSPICIOUS_AFTER {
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
            waiting: self.shared.waiting.load(Ordering::Relaxed),
            applied_per_second: stats.applied.per_second(now.as_micros()),
            latency: stats.latency.latency_with_slowest(),
        }
    }
}

/// Tracks an in-flight write, and records an unknown outcome if it is dropped early.
struct InFlightWrite<'a> {
    clients: &'a Clients,
    invoked: Option<Invocation>,
    began_at: ClusterTime,
    has_ended: bool,
}

impl<'a> InFlightWrite<'a> {
    fn begin(clients: &'a Clients, command: &Bytes, began_at: ClusterTime) -> Self {
        clients.shared.waiting.fetch_add(1, Ordering::Relaxed);
        let invoked = clients.record_call(|| EncodedCall::Command(command.clone()));
        Self { clients, invoked, began_at, has_ended: false }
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
        shared.waiting.fetch_sub(1, Ordering::Relaxed);
        let mut stats = lock(&shared.stats);
        match answer {
            Answer::Client { outcome: ClientOutcome::Applied { .. }, elapsed, .. } => {
                stats.applied.add(1);
                stats.latency.add(elapsed.as_micros());
                // The rate needs samples even while no view is built.
                stats.applied.per_second((self.began_at + *elapsed).as_micros());
            }
            Answer::Client { outcome: ClientOutcome::Unknown { .. }, .. } => stats.unknown += 1,
            _ => stats.not_applied += 1,
        }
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
        self.shared.can_serve.load(Ordering::Relaxed)
            && via.is_none_or(|node| view.node(node).is_some())
            && (self.is_writing_client(&view) || view.session.mode.allows(policy::required_for(operation).armed_for()))
    }

    /// Executes a write or a read. Any other operation is not sent.
    pub(in crate::session) async fn submit_or_read(&self, operation: Operation, timeout: Option<Duration>) -> Reply {
        if self.has_session_ended() {
            return Err(NoReply::NotSent);
        }

        let answer = match operation {
            Operation::Submit { command, via } => self.submit(command, via, timeout).await,
            Operation::Read { query, via, level } => self.read(query, via, level, timeout).await,
            _ => return Err(NoReply::NotSent),
        };
        match answer {
            Answer::Client { outcome: ClientOutcome::Applied { .. } | ClientOutcome::Value { .. }, .. } => Ok(answer),
            // The request was cut short, so its error says nothing about the cluster.
            _ if self.has_session_ended() => Err(NoReply::OutcomeUnknown),
            _ => Ok(answer),
        }
    }
}
