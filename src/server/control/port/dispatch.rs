//! Authorizes and executes console requests.
//!
//! A request takes effect once, no matter how often it is sent. A request whose precondition no
//! longer holds is refused.

use std::sync::Arc;
use std::time::Duration;

use super::handshake::Peer;
use super::reply::{ReplyTo, Waiter, busy};
use super::requests::Lookup;
use super::state::ServerState;
use super::{NodeService, backup, describe_rules};
use crate::machine::sessions::SessionRequest;
use crate::model::exchange::WAITING_EPOCH;
use crate::model::policy;
use crate::model::policy::Forbidden;
use crate::model::refusal::{RefusalCode, Refused};
use crate::model::request::Nudge;
use crate::node::ClientOutcome;
use crate::raft::{Index, MemberChange, NodeId, Role};
use crate::server::control::access;
use crate::server::control::audit::AuditEntry;
use crate::server::control::protocol::{ControlReply, ControlRequest, FRAME_BYTES_MAX, Precondition};
use crate::util::text::{clip, sanitize_str};

/// The delay before a requested crash, which gives the reply time to reach the console.
const CRASH_DELAY: Duration = Duration::from_millis(50);

impl ServerState {
    /// Handles a request and sends its reply to `waiter`. Must be called within a Tokio runtime.
    pub(super) fn handle_request(
        self: &Arc<Self>,
        peer: &Peer,
        number: u64,
        if_unchanged: Option<Precondition>,
        request: ControlRequest,
        waiter: Waiter,
    ) {
        // Reads have no side effects, so a resent read is simply executed again.
        if matches!(
            request,
            ControlRequest::Read { .. }
                | ControlRequest::Translate(_)
                | ControlRequest::BeginBackup
                | ControlRequest::ReadBackup { .. }
                | ControlRequest::Journal
                | ControlRequest::CheckReturn
                | ControlRequest::Report
        ) {
            return match self.authorize(peer, &request, if_unchanged) {
                Ok(()) => self.read(peer, request, waiter),
                Err(Refused { code, message }) => waiter.reply(ControlReply::Refused { code, message }),
            };
        }
        let allowed = self.authorize(peer, &request, if_unchanged);

        // If each attempt is a new request, only the replicated session can deduplicate the command.
        // Caching its reply here would cost time and memory for nothing.
        let request = match request {
            ControlRequest::InSession(request) if !peer.resends_commands => {
                return match allowed {
                    Ok(()) => self.submit_uncached(request, waiter),
                    Err(Refused { code, message }) => waiter.reply(ControlReply::Refused { code, message }),
                };
            }
            request => request,
        };
        let lookup = match self.lock().sessions.get_mut(&peer.session) {
            Some(session) => session.requests.register(number, waiter),
            None => Lookup::TooOld(waiter),
        };
        match lookup {
            Lookup::InFlight => return,
            Lookup::Completed(waiter, reply) => return waiter.reply(reply),
            Lookup::TooOld(waiter) => {
                let message = "this request number is too old and its response was discarded: check the cluster's state before \
                 you try again";
                return waiter.reply(ControlReply::Client(ClientOutcome::Unknown { reason: message.into() }));
            }
            Lookup::New => {}
        }
        match (allowed, request) {
            (Ok(()), ControlRequest::Submit { command }) => {
                self.submit(peer, number, command.len(), |node, to| node.submit(command, to));
            }
            (Ok(()), ControlRequest::InSession(request)) => {
                self.submit(peer, number, command_bytes(&request), |node, to| node.in_session(request, to));
            }
            (Ok(()), ControlRequest::Transfer { to }) => self.transfer(peer, number, to),
            (Ok(()), ControlRequest::ChangeMembers { changes, decided_on }) => {
                self.change_members(peer, number, changes, decided_on);
            }
            (Ok(()), ControlRequest::CrashFor { fault, ttl_ms }) => {
                self.crash_for(peer, number, fault, ttl_ms, if_unchanged);
            }
            (allowed, request) => {
                let what = describe(&request);
                let audited = access::is_audited(&request);
                let result = allowed.and_then(|()| self.execute(peer, request));
                if audited {
                    let result = result.as_ref().map_or_else(|refusal| format!("refused: {refusal}"), Clone::clone);
                    self.audit(entry(peer, what, result));
                }
                let reply = result.map_or_else(
                    |Refused { code, message }| ControlReply::Refused { code, message },
                    ControlReply::Done,
                );
                self.complete(peer.session, number, reply);
            }
        }
    }

    /// Executes a read-only request.
    fn read(self: &Arc<Self>, peer: &Peer, request: ControlRequest, mut waiter: Waiter) {
        match request {
            ControlRequest::Read { query, level } => match self.budget.reserve(query.len()) {
                Some(budget) if waiter.reserve_for_read() => {
                    self.spec.node.read(query, level, ReplyTo::direct(waiter, budget));
                }
                Some(_) | None => waiter.reply(busy()),
            },
            ControlRequest::Translate(translation) => waiter.reply(match translation.translate(self.spec.commands) {
                Ok(reply) => ControlReply::Client(ClientOutcome::Value { index: Index::ZERO, reply }),
                Err(message) => ControlReply::Refused { code: RefusalCode::Invalid, message: message.into() },
            }),
            ControlRequest::Journal => self.read_journal(waiter),
            ControlRequest::Report => self.spawn_reply(0, self.spec.node.report_now(), waiter),
            ControlRequest::CheckReturn => {
                let checked = self.spec.node.check_return();
                let reply = async move {
                    match checked.await {
                        Ok(()) => ControlReply::Done("it would come back".into()),
                        Err(Refused { code, message }) => ControlReply::Refused { code, message },
                    }
                };
                self.spawn_reply(0, reply, waiter);
            }
            ControlRequest::ReadBackup { piece } => {
                self.spawn_reply(backup::PIECE_BYTES, Arc::clone(self).read_backup(peer.session, piece), waiter);
            }
            request => {
                let entry = entry(peer, describe(&request), String::new());
                self.spawn_reply(0, Arc::clone(self).begin_backup(entry), waiter);
            }
        }
    }

    fn read_journal(self: &Arc<Self>, waiter: Waiter) {
        let Some(part) = self.spec.events.journal() else {
            let message = "this node has no data directory, so it has no journal".into();
            return waiter.reply(ControlReply::Refused { code: RefusalCode::Unsupported, message });
        };
        // If the journal's queue is full, `part` closes without a value. Tell the console to retry.
        let busy = || {
            let message = "the journal cannot be read right now: try again".into();
            ControlReply::Refused { code: RefusalCode::NotReady, message }
        };
        let reply = async move { part.await.map_or_else(|_| busy(), |part| ControlReply::Journal(Box::new(part))) };
        self.spawn_reply(FRAME_BYTES_MAX, reply, waiter);
    }

    /// Submits a command of size `bytes` to the node, unless too many bytes are already in flight.
    /// The reply is stored in the session, so that a client can get it after reconnecting.
    fn submit(
        self: &Arc<Self>,
        peer: &Peer,
        number: u64,
        bytes: usize,
        submit: impl FnOnce(&dyn NodeService, ReplyTo),
    ) {
        match self.budget.reserve(bytes) {
            Some(budget) => submit(&*self.spec.node, self.reply_to(peer.session, number, budget)),
            None => self.reject_busy(peer.session, number),
        }
    }

    fn submit_uncached(&self, request: SessionRequest, waiter: Waiter) {
        match self.budget.reserve(command_bytes(&request)) {
            Some(budget) => self.spec.node.in_session(request, ReplyTo::uncached(waiter, budget)),
            None => waiter.reply(busy()),
        }
    }

    /// Transfers leadership, and replies when the transfer has finished.
    fn transfer(self: &Arc<Self>, peer: &Peer, number: u64, to: Option<NodeId>) {
        let transferred = self.spec.node.transfer(to);
        let mut entry = entry(peer, describe(&ControlRequest::Transfer { to }), String::new());
        let state = Arc::clone(self);
        let session = peer.session;
        tokio::spawn(async move {
            let result = transferred.await.map(|leader| format!("{leader} leads now"));
            let failed = |refusal: &Refused| {
                format!("{}: {refusal}", if refusal.may_take_effect() { "unknown" } else { "refused" })
            };
            entry.result = result.as_ref().map_or_else(failed, Clone::clone);
            state.audit(entry);
            let refused = |Refused { code, message }| ControlReply::Refused { code, message };
            state.complete(session, number, result.map_or_else(refused, ControlReply::Done));
        });
    }

    /// Changes the membership, and replies when the change is committed.
    fn change_members(self: &Arc<Self>, peer: &Peer, number: u64, changes: Vec<MemberChange>, decided_on: Index) {
        let what = describe(&ControlRequest::ChangeMembers { changes: changes.clone(), decided_on });
        let changed = self.spec.node.change_members(changes, decided_on);
        let mut entry = entry(peer, what, String::new());
        let state = Arc::clone(self);
        let session = peer.session;
        tokio::spawn(async move {
            let reply = changed.await;
            entry.result = match &reply {
                ControlReply::Client(ClientOutcome::Applied { position, .. }) => {
                    format!("committed as entry {position}")
                }
                ControlReply::Client(ClientOutcome::NotApplied { reason }) => format!("refused: {reason}"),
                ControlReply::Client(ClientOutcome::Unknown { reason }) => format!("unknown: {reason}"),
                _ => "refused: this node is not the leader".to_owned(),
            };
            state.audit(entry);
            state.complete(session, number, reply);
        });
    }

    fn spawn_reply(
        self: &Arc<Self>,
        bytes: usize,
        reply: impl Future<Output = ControlReply> + Send + 'static,
        waiter: Waiter,
    ) {
        let Some(budget) = self.budget.reserve(bytes) else { return waiter.reply(busy()) };
        tokio::spawn(async move {
            let reply = reply.await;
            drop(budget);
            waiter.reply(reply);
        });
    }

    /// Rejects a request as "busy" without executing it. The client may retry with the same request
    /// number.
    fn reject_busy(&self, session: u128, number: u64) {
        let waiting = self.lock().sessions.get_mut(&session).and_then(|session| session.requests.forget(number));
        for waiter in waiting.into_iter().flatten() {
            waiter.reply(busy());
        }
    }

    /// Checks that the request is allowed and that its precondition still holds.
    fn authorize(
        &self,
        peer: &Peer,
        request: &ControlRequest,
        if_unchanged: Option<Precondition>,
    ) -> Result<(), Refused> {
        // Writes and reads need no arming, so they need not take the lock or read the clock.
        let checked = if access::required_arming(request).is_some() {
            let now_ms = self.now_ms();
            let inner = self.lock();
            let armed = inner.sessions.get(&peer.session).and_then(|session| session.armed.as_ref());
            access::check(request, peer.access, self.spec.keys, armed, now_ms)
        } else {
            access::check(request, peer.access, self.spec.keys, None, 0)
        };
        checked.map_err(|error| forbidden(&error))?;

        if needs_running_node(request) && self.spec.node.leadership().is_some_and(|(now, _)| now.epoch == WAITING_EPOCH)
        {
            return Err(Refused::new(RefusalCode::NotRunning, "it is down by a fault: restart it first"));
        }
        self.check_precondition(if_unchanged)
    }

    pub(super) fn check_precondition(&self, if_unchanged: Option<Precondition>) -> Result<(), Refused> {
        let Some(if_unchanged) = if_unchanged else { return Ok(()) };
        match self.spec.node.leadership() {
            Some((now, leader)) if !if_unchanged.holds(now) => {
                Err(Refused::new(RefusalCode::Changed, describe_change(self.spec.id, if_unchanged, now, leader)))
            }
            Some(_) => Ok(()),
            None => {
                let why = format!("{} is still opening its store; try again", self.spec.id);
                Err(Refused::new(RefusalCode::NotRunning, why))
            }
        }
    }

    /// Executes an authorized request that completes immediately.
    fn execute(self: &Arc<Self>, peer: &Peer, request: ControlRequest) -> Result<String, Refused> {
        let id = self.spec.id;
        let now_ms = self.now_ms();
        match request {
            ControlRequest::Arm { access, duration_ms, reason } => {
                let armed = policy::arm(access, duration_ms, &reason, peer.access, self.spec.keys, now_ms)
                    .map_err(|error| forbidden(&error))?;
                if let Some(session) = self.lock().sessions.get_mut(&peer.session) {
                    session.armed = Some(armed);
                }
                Ok(format!("armed for {access} on {id}, for {} s", duration_ms / 1_000))
            }
            ControlRequest::Disarm => {
                if let Some(session) = self.lock().sessions.get_mut(&peer.session) {
                    session.armed = None;
                }
                Ok(format!("disarmed on {id}"))
            }
            ControlRequest::Fault(fault) => self.activate_fault(peer, fault),
            ControlRequest::HealFault { fault } => Ok(self.heal_fault(peer, fault)),
            ControlRequest::HealAll => Ok(self.heal_all(peer)),
            ControlRequest::HealLinks(links) => Ok(self.heal_links(peer, links)),
            ControlRequest::FailDisk => Ok(self.fail_disk(peer, None)),
            ControlRequest::FailDiskFor { ttl_ms } => Ok(self.fail_disk(peer, Some(ttl_ms))),
            ControlRequest::Restart => Ok(self.restart()),
            ControlRequest::Nudge(nudge) => {
                self.spec.node.nudge(nudge);
                Ok(format!("{id} has queued the request"))
            }
            ControlRequest::SetClock { is_stopped } => {
                self.spec.node.set_clock_stopped(is_stopped);
                Ok(format!("the clock of {id} {}", if is_stopped { "is paused" } else { "runs" }))
            }
            ControlRequest::Crash => {
                let node = Arc::clone(&self.spec.node);
                tokio::spawn(async move {
                    tokio::time::sleep(CRASH_DELAY).await;
                    node.crash();
                });
                Ok(format!("{id} is crashing"))
            }
            // These requests complete asynchronously and never reach this function.
            ControlRequest::Submit { .. }
            | ControlRequest::InSession(_)
            | ControlRequest::Read { .. }
            | ControlRequest::Translate(_)
            | ControlRequest::Transfer { .. }
            | ControlRequest::ChangeMembers { .. }
            | ControlRequest::BeginBackup
            | ControlRequest::ReadBackup { .. }
            | ControlRequest::CrashFor { .. }
            | ControlRequest::CheckReturn
            | ControlRequest::Report
            | ControlRequest::Journal => {
                Err(Refused::new(RefusalCode::Invalid, "a node does not support this request"))
            }
        }
    }
}

/// Whether a node that a fault keeps down refuses the request. It answers those of clients like a node that is starting.
const fn needs_running_node(request: &ControlRequest) -> bool {
    matches!(
        request,
        ControlRequest::Crash
            | ControlRequest::CrashFor { .. }
            | ControlRequest::FailDisk
            | ControlRequest::FailDiskFor { .. }
            | ControlRequest::Nudge(_)
            | ControlRequest::Journal
    )
}

fn command_bytes(request: &SessionRequest) -> usize {
    match request {
        SessionRequest::Submit { command, .. } => command.len(),
        SessionRequest::Open => 0,
    }
}

pub(super) fn entry(peer: &Peer, action: String, result: String) -> AuditEntry {
    AuditEntry {
        actor: peer.name.clone(),
        address: peer.address.to_string(),
        access: peer.access.to_string(),
        session: peer.session,
        action,
        result,
    }
}

/// Describes a request for the audit log. Text supplied by the client is sanitized and truncated.
fn describe(request: &ControlRequest) -> String {
    let sanitize = |text: &str| clip(&sanitize_str(text), 200);
    match request {
        ControlRequest::Submit { .. } | ControlRequest::InSession(_) => "submit".into(),
        ControlRequest::Read { .. } => "read".into(),
        ControlRequest::Translate(_) => "translate a command".into(),
        ControlRequest::Journal => "read the journal".into(),
        ControlRequest::Arm { access, duration_ms, reason } => {
            format!("arm {access} for {} s: {}", duration_ms / 1_000, sanitize(reason))
        }
        ControlRequest::Disarm => "disarm".into(),
        ControlRequest::Fault(fault) => {
            let text = if fault.text.trim().is_empty() { describe_rules(&fault.links) } else { fault.text.clone() };
            format!("fault {} for {} ms: {}", fault.number, fault.ttl_ms, sanitize(&text))
        }
        ControlRequest::HealFault { fault } => format!("heal fault {fault}"),
        ControlRequest::HealAll => "heal".into(),
        ControlRequest::HealLinks(links) => format!("heal {links}"),
        ControlRequest::FailDisk | ControlRequest::FailDiskFor { .. } => "fail-disk".into(),
        ControlRequest::CrashFor { ttl_ms, .. } => format!("crash for {ttl_ms} ms"),
        ControlRequest::Report => "report the state".into(),
        ControlRequest::CheckReturn => "check whether the node would come back".into(),
        ControlRequest::Restart => "restart".into(),
        ControlRequest::Crash => "crash".into(),
        ControlRequest::Nudge(Nudge::Timeout) => "campaign".into(),
        ControlRequest::Nudge(Nudge::Snapshot) => "snapshot".into(),
        ControlRequest::Nudge(Nudge::Rules(rules)) => format!("rules {}", rules.name()),
        ControlRequest::SetClock { is_stopped: true } => "stop".into(),
        ControlRequest::SetClock { is_stopped: false } => "resume".into(),
        ControlRequest::Transfer { to: Some(to) } => format!("transfer {to}"),
        ControlRequest::Transfer { to: None } => "step-down".into(),
        ControlRequest::BeginBackup => "take a backup".into(),
        ControlRequest::ReadBackup { piece } => format!("read piece {piece} of a backup"),
        ControlRequest::ChangeMembers { changes, .. } => {
            sanitize(&changes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "))
        }
    }
}

fn forbidden(error: &Forbidden) -> Refused {
    Refused::new(error.code(), error.to_string())
}

/// Describes how the node's state differs from a request's precondition.
fn describe_change(id: NodeId, expected: Precondition, now: Precondition, leader: Option<NodeId>) -> String {
    if expected.epoch != now.epoch {
        return format!(
            "{id} has restarted in the meantime (now in epoch {}): check its state and try again",
            now.epoch
        );
    }
    let current = match (now.role, leader) {
        (Role::Leader, _) => "it is now the leader".to_owned(),
        (Role::Follower, Some(leader)) => format!("it follows {leader}"),
        (Role::Follower, None) => "it has no leader".to_owned(),
        (Role::PreCandidate | Role::Candidate, _) => "it is campaigning".to_owned(),
    };
    let change = match (expected.role, now.role) {
        (Role::Leader, Role::Leader) => format!("now leads term {}, not term {}", now.term, expected.term),
        (Role::Leader, _) => format!("no longer leads: {current} in term {}", now.term),
        _ => format!("has changed: {current} in term {}", now.term),
    };
    format!("{id} {change}")
}
