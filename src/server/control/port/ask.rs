//! A request of a console: whether it may, and what comes of it.
//!
//! Kept true: a request acts once, however often it is sent; what was decided on a state that has changed is refused.
//! Not here: which access a request takes (`policy.rs`), faults (`enforce.rs`).

use std::sync::Arc;
use std::time::Duration;

use super::handshake::Peer;
use super::reply::{ReplyTo, Waiter};
use super::requests::Coming;
use super::state::{ServerState, UNDER_WAY_BYTES_MAX};
use super::{NodeService, backup, words};
use crate::machine::sessions::SessionRequest;
use crate::model::policy;
use crate::model::policy::Forbidden;
use crate::model::refusal::{RefusalCode, Refused};
use crate::node::ClientOutcome;
use crate::raft::{Index, MemberChange, NodeId, Role};
use crate::server::control::access;
use crate::server::control::audit::AuditEntry;
use crate::server::control::protocol::{ControlReply, ControlRequest, FRAME_BYTES_MAX, Precondition};
use crate::util::text::{clip, sanitize_str};

/// How long the answer to "end" has to get out.
const LAST_WORDS: Duration = Duration::from_millis(50);

impl ServerState {
    /// A request comes in; `waiter` is told what it comes to. Must be called within a tokio runtime.
    pub(super) fn ask(
        self: &Arc<Self>,
        peer: &Peer,
        number: u64,
        if_unchanged: Option<Precondition>,
        request: ControlRequest,
        waiter: Waiter,
    ) {
        // A read changes nothing: asked again it is read again.
        if matches!(
            request,
            ControlRequest::Read { .. }
                | ControlRequest::Translate(_)
                | ControlRequest::BeginBackup
                | ControlRequest::ReadBackup { .. }
                | ControlRequest::Journal
        ) {
            return match self.may(peer, &request, if_unchanged) {
                Ok(()) => self.read(peer, request, waiter),
                Err(Refused { code, why }) => waiter.tell(ControlReply::Refused { code, why }),
            };
        }
        let coming = match self.lock().sessions.get_mut(&peer.session) {
            Some(session) => session.requests.come(number, waiter),
            None => Coming::TooOld(waiter),
        };
        match coming {
            Coming::Joined => return,
            Coming::Again(waiter, reply) => return waiter.tell(reply),
            Coming::TooOld(waiter) => {
                let why = "this request number is too old and its response was discarded: check the cluster's state before \
                 you try again";
                return waiter.tell(ControlReply::Client(ClientOutcome::Unknown { why: why.into() }));
            }
            Coming::New => {}
        }
        let may = self.may(peer, &request, if_unchanged);
        match (may, request) {
            (Ok(()), ControlRequest::Submit { command }) => {
                self.submit(peer, number, command.len(), |node, to| node.submit(command, to));
            }
            (Ok(()), ControlRequest::InSession(request)) => {
                let bytes = if let SessionRequest::Submit { command, .. } = &request { command.len() } else { 0 };
                self.submit(peer, number, bytes, |node, to| node.in_session(request, to));
            }
            (Ok(()), ControlRequest::Transfer { to }) => self.transfer(peer, number, to),
            (Ok(()), ControlRequest::ChangeMembers { changes, decided_on }) => {
                self.change_members(peer, number, changes, decided_on);
            }
            (may, request) => {
                let what = describe(&request);
                let audited = access::is_audited(&request);
                let result = may.and_then(|()| self.carry_out(peer, request));
                if audited {
                    let result = result.as_ref().map_or_else(|why| format!("refused: {why}"), Clone::clone);
                    self.tell(entry(peer, what, result));
                }
                let reply =
                    result.map_or_else(|Refused { code, why }| ControlReply::Refused { code, why }, ControlReply::Done);
                self.settle(peer.session, number, reply);
            }
        }
    }

    /// Carries out what changes nothing.
    fn read(self: &Arc<Self>, peer: &Peer, request: ControlRequest, waiter: Waiter) {
        match request {
            ControlRequest::Read { query, level } => match self.take_room(query.len()) {
                Some(room) => self.spec.node.read(query, level, ReplyTo::asker(waiter, room)),
                None => waiter.tell(busy()),
            },
            ControlRequest::Translate(translation) => waiter.tell(match translation.answer(self.spec.commands) {
                Ok(reply) => ControlReply::Client(ClientOutcome::Value { index: Index::ZERO, reply }),
                Err(why) => ControlReply::Refused { code: RefusalCode::Invalid, why },
            }),
            ControlRequest::Journal => self.read_journal(waiter),
            ControlRequest::ReadBackup { piece } => {
                self.carry_aside(backup::PIECE_BYTES, Arc::clone(self).read_backup(peer.session, piece), waiter);
            }
            request => {
                let entry = entry(peer, describe(&request), String::new());
                self.carry_aside(0, Arc::clone(self).begin_backup(entry), waiter);
            }
        }
    }

    fn read_journal(self: &Arc<Self>, waiter: Waiter) {
        let Some(part) = self.spec.events.journal() else {
            let why = "this node has no data directory, so it has no journal".into();
            return waiter.tell(ControlReply::Refused { code: RefusalCode::Unsupported, why });
        };
        // The journal's thread may have too much to write.
        let busy = || {
            let why = "the journal cannot be read right now: try again".into();
            ControlReply::Refused { code: RefusalCode::NotReady, why }
        };
        let reply = async move { part.await.map_or_else(|_| busy(), |part| ControlReply::Journal(Box::new(part))) };
        self.carry_aside(FRAME_BYTES_MAX, reply, waiter);
    }

    /// Gives a command of so many bytes to the node, if there is room. Its answer is wanted also by who comes back over another
    /// connection.
    fn submit(
        self: &Arc<Self>,
        peer: &Peer,
        number: u64,
        bytes: usize,
        submit: impl FnOnce(&dyn NodeService, ReplyTo),
    ) {
        match self.take_room(bytes) {
            Some(room) => submit(&*self.spec.node, self.reply_to(peer.session, number, room)),
            None => self.turn_away(peer.session, number),
        }
    }

    /// Hands leadership over, and answers when that is done.
    fn transfer(self: &Arc<Self>, peer: &Peer, number: u64, to: Option<NodeId>) {
        let transferred = self.spec.node.transfer(to);
        let mut entry = entry(peer, describe(&ControlRequest::Transfer { to }), String::new());
        let (state, session) = (Arc::clone(self), peer.session);
        tokio::spawn(async move {
            let result = transferred.await.map(|leader| format!("{leader} leads now"));
            let failed =
                |why: &Refused| format!("{}: {why}", if why.may_take_effect() { "unknown" } else { "refused" });
            entry.result = result.as_ref().map_or_else(failed, Clone::clone);
            state.tell(entry);
            let refused = |Refused { code, why }| ControlReply::Refused { code, why };
            state.settle(session, number, result.map_or_else(refused, ControlReply::Done));
        });
    }

    /// Changes the members, and answers when that is committed.
    fn change_members(self: &Arc<Self>, peer: &Peer, number: u64, changes: Vec<MemberChange>, decided_on: Index) {
        let what = describe(&ControlRequest::ChangeMembers { changes: changes.clone(), decided_on });
        let changed = self.spec.node.change_members(changes, decided_on);
        let mut entry = entry(peer, what, String::new());
        let (state, session) = (Arc::clone(self), peer.session);
        tokio::spawn(async move {
            let reply = changed.await;
            entry.result = match &reply {
                ControlReply::Client(ClientOutcome::Applied { position, .. }) => {
                    format!("committed as entry {position}")
                }
                ControlReply::Client(ClientOutcome::NotApplied { why }) => format!("refused: {why}"),
                ControlReply::Client(ClientOutcome::Unknown { why }) => format!("unknown: {why}"),
                _ => "refused: this node is not the leader".to_owned(),
            };
            state.tell(entry);
            state.settle(session, number, reply);
        });
    }

    fn carry_aside(
        self: &Arc<Self>,
        bytes: usize,
        reply: impl Future<Output = ControlReply> + Send + 'static,
        waiter: Waiter,
    ) {
        let Some(room) = self.take_room(bytes) else { return waiter.tell(busy()) };
        tokio::spawn(async move {
            let reply = reply.await;
            drop(room);
            waiter.tell(reply);
        });
    }

    /// It was not begun and may be asked again under the same number.
    fn turn_away(&self, session: u128, number: u64) {
        let waiting = self.lock().sessions.get_mut(&session).and_then(|session| session.requests.forget(number));
        for waiter in waiting.into_iter().flatten() {
            waiter.tell(busy());
        }
    }

    /// Whether it is allowed, and was decided on what still holds.
    fn may(&self, peer: &Peer, request: &ControlRequest, if_unchanged: Option<Precondition>) -> Result<(), Refused> {
        let now_ms = self.now_ms();
        let inner = self.lock();
        let armed = inner.sessions.get(&peer.session).and_then(|session| session.armed.as_ref());
        access::check(request, peer.access, self.spec.keys, armed, now_ms).map_err(|error| forbidden(&error))?;
        drop(inner);
        let Some(if_unchanged) = if_unchanged else { return Ok(()) };
        match self.spec.node.standing() {
            Some((now, leader)) if !if_unchanged.holds(now) => {
                Err(Refused::new(RefusalCode::Changed, changed(self.spec.id, if_unchanged, now, leader)))
            }
            Some(_) => Ok(()),
            None => {
                let why = format!("{} is still opening its store; try again", self.spec.id);
                Err(Refused::new(RefusalCode::NotRunning, why))
            }
        }
    }

    /// Carries out what is allowed and is done at once.
    fn carry_out(self: &Arc<Self>, peer: &Peer, request: ControlRequest) -> Result<String, Refused> {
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
            ControlRequest::Fault(fault) => self.put_fault(peer, fault),
            ControlRequest::HealFault { fault } => Ok(self.heal_fault(peer, fault)),
            ControlRequest::HealAll => Ok(self.heal_all(peer)),
            ControlRequest::HealLinks(links) => Ok(self.heal_links(peer, links)),
            ControlRequest::FailDisk => Ok(self.fail_disk(peer)),
            ControlRequest::Crash => {
                let node = Arc::clone(&self.spec.node);
                tokio::spawn(async move {
                    tokio::time::sleep(LAST_WORDS).await;
                    node.crash();
                });
                Ok(format!("{id} is crashing"))
            }
            // They are not done at once, and do not come here.
            ControlRequest::Submit { .. }
            | ControlRequest::InSession(_)
            | ControlRequest::Read { .. }
            | ControlRequest::Translate(_)
            | ControlRequest::Transfer { .. }
            | ControlRequest::ChangeMembers { .. }
            | ControlRequest::BeginBackup
            | ControlRequest::ReadBackup { .. }
            | ControlRequest::Journal => {
                Err(Refused::new(RefusalCode::Invalid, "a node does not support this request"))
            }
        }
    }
}

const fn busy() -> ControlReply {
    ControlReply::Client(ClientOutcome::Busy { uncommitted_bytes: UNDER_WAY_BYTES_MAX })
}

fn entry(peer: &Peer, what: String, result: String) -> AuditEntry {
    AuditEntry {
        who: peer.who.clone(),
        address: peer.from.to_string(),
        access: peer.access.to_string(),
        session: peer.session,
        what,
        result,
    }
}

/// A request in words, for the audit log; what a stranger wrote is cut short.
fn describe(request: &ControlRequest) -> String {
    let short = |text: &str| clip(&sanitize_str(text), 200);
    match request {
        ControlRequest::Submit { .. } | ControlRequest::InSession(_) => "submit".into(),
        ControlRequest::Read { .. } => "read".into(),
        ControlRequest::Translate(_) => "translate a command".into(),
        ControlRequest::Journal => "read the journal".into(),
        ControlRequest::Arm { access, duration_ms, reason } => {
            format!("arm {access} for {} s: {}", duration_ms / 1_000, short(reason))
        }
        ControlRequest::Disarm => "disarm".into(),
        ControlRequest::Fault(fault) => {
            let text = if fault.text.trim().is_empty() { words(&fault.links) } else { fault.text.clone() };
            format!("fault {} for {} ms: {}", fault.number, fault.ttl_ms, short(&text))
        }
        ControlRequest::HealFault { fault } => format!("heal fault {fault}"),
        ControlRequest::HealAll => "heal".into(),
        ControlRequest::HealLinks(links) => format!("heal {links}"),
        ControlRequest::FailDisk => "fail-disk".into(),
        ControlRequest::Crash => "crash".into(),
        ControlRequest::Transfer { to: Some(to) } => format!("transfer {to}"),
        ControlRequest::Transfer { to: None } => "step-down".into(),
        ControlRequest::BeginBackup => "take a backup".into(),
        ControlRequest::ReadBackup { piece } => format!("read piece {piece} of a backup"),
        ControlRequest::ChangeMembers { changes, .. } => {
            short(&changes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "))
        }
    }
}

fn forbidden(error: &Forbidden) -> Refused {
    Refused::new(error.code(), error.to_string())
}

/// What differs from the facts on which something was decided.
fn changed(id: NodeId, was: Precondition, now: Precondition, leader: Option<NodeId>) -> String {
    if was.epoch != now.epoch {
        return format!(
            "{id} has restarted in the meantime (now in epoch {}): check its state and try again",
            now.epoch
        );
    }
    let is = match (now.role, leader) {
        (Role::Leader, _) => "it is now the leader".to_owned(),
        (Role::Follower, Some(leader)) => format!("it follows {leader}"),
        (Role::Follower, None) => "it has no leader".to_owned(),
        (Role::PreCandidate | Role::Candidate, _) => "it is campaigning".to_owned(),
    };
    let since = match (was.role, now.role) {
        (Role::Leader, Role::Leader) => format!("now leads term {}, not term {}", now.term, was.term),
        (Role::Leader, _) => format!("no longer leads: {is} in term {}", now.term),
        _ => format!("has changed: {is} in term {}", now.term),
    };
    format!("{id} {since}")
}
