//! Checks a node's handling of membership changes and leadership transfers (paper §6; thesis 3.10,
//! 4.2).
//!
//! A leader may only make a change that an open request asks for, exactly as requested. A refused
//! request must have no effect.

use std::collections::{BTreeMap, BTreeSet};

use super::leading::LeaderTerm;
use super::{NodeFacts, ROUNDING_TICKS, Step};
use crate::node::{ClientOutcome, FailureReason, NodeInput, NodeOutput};
use crate::raft::{
    Cause, Configuration, Envelope, EventKind, Index, MemberChange, Message, NodeId, Role, Ticket, TransferError,
};
use crate::safety::{CheckResult, Property};

const RULE: Property = Property::Answers;

/// An independent model of membership changes, against which the real configuration is checked.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Roles {
    voters: BTreeSet<NodeId>,
    learners: BTreeSet<NodeId>,
    addresses: BTreeMap<NodeId, String>,
    next_id: NodeId,
}

impl Roles {
    fn new(members: &Configuration) -> Self {
        Self {
            voters: members.voters().iter().copied().collect(),
            learners: members.learners().iter().copied().collect(),
            addresses: members.addresses().clone(),
            next_id: members.next_id(),
        }
    }

    /// Returns the members after applying `changes`, or `None` if any change is invalid.
    fn after(mut self, changes: &[MemberChange]) -> Option<Self> {
        for change in changes {
            let is_possible = match change {
                MemberChange::Add { node, .. } => {
                    std::mem::replace(&mut self.next_id, NodeId(node.0 + 1)) <= *node && self.learners.insert(*node)
                }
                MemberChange::Promote(node) => self.learners.remove(node) && self.voters.insert(*node),
                MemberChange::Demote(node) => self.voters.remove(node) && self.learners.insert(*node),
                MemberChange::Remove(node) => {
                    self.addresses.remove(node);
                    self.voters.remove(node) || self.learners.remove(node)
                }
                MemberChange::Move { node, .. } => self.voters.contains(node) || self.learners.contains(node),
            };
            if let MemberChange::Add { node, address } | MemberChange::Move { node, address } = change {
                self.addresses.insert(*node, address.clone());
                self.addresses.retain(|_, address| !address.is_empty());
            }
            is_possible.then_some(())?;
        }
        (!self.voters.is_empty()).then_some(self)
    }
}

/// An open membership change request.
struct Change {
    changes: Vec<MemberChange>,
    decided_on: Option<Index>,
    /// The leader's last index and heartbeat round when the request arrived. Before a learner is
    /// promoted, it must reach this index and answer a later round.
    goal: (Index, u64),
    /// The value of `NodeFacts::awake_us` when the request arrived.
    requested_us: u64,
    /// Whether the request arrived during a leadership transfer. Only set while the node processes
    /// the batch of inputs that contains the request.
    is_during_transfer: bool,
    /// The index of the configuration entry that implements the request, once appended.
    appended_at: Option<Index>,
    /// Whether the request was answered. If the answer was a timeout, the leader may still append
    /// the change later in this term.
    is_answered: bool,
}

#[derive(Clone, Copy)]
struct Transfer {
    ticket: Ticket,
    to: NodeId,
    began_us: u64,
    /// Whether the connection to `to` has closed, which must end the transfer at the next tick.
    is_closed: bool,
}

/// Tracks a node's pending requests for membership changes and leadership transfers.
#[derive(Default)]
pub(super) struct Changes {
    open: BTreeMap<Ticket, Change>,
    /// The open transfer requests, each with its requested target, if any.
    transfer_requests: BTreeMap<Ticket, Option<NodeId>>,
    transfer: Option<Transfer>,
}

/// Returns whether this outcome implies that the transfer was started rather than refused.
const fn has_started(outcome: Result<NodeId, TransferError>) -> bool {
    matches!(outcome, Ok(_) | Err(TransferError::TookTooLong(_)))
}

fn is_refusal(outcome: &ClientOutcome) -> bool {
    match outcome {
        ClientOutcome::NotApplied { reason } => *reason != FailureReason::Replaced,
        other => matches!(other, ClientOutcome::NotLeader { .. } | ClientOutcome::Busy { .. }),
    }
}

impl Changes {
    pub(super) const fn is_transferring(&self) -> bool {
        self.transfer.is_some()
    }

    pub(super) const fn record_closed_transfer(&mut self) {
        if let Some(transfer) = &mut self.transfer {
            transfer.is_closed = true;
        }
    }

    pub(super) fn input(&mut self, facts: &NodeFacts, leading: Option<&LeaderTerm>, input: &NodeInput) {
        match input {
            NodeInput::ChangeMembers { ticket, changes, decided_on } => {
                let change = Change {
                    changes: changes.clone(),
                    decided_on: *decided_on,
                    goal: leading.map_or((Index::ZERO, 0), |leading| (facts.before.last.index, leading.round())),
                    is_during_transfer: self.transfer.is_some() && facts.inputs.count == 1,
                    requested_us: facts.awake_us,
                    appended_at: None,
                    is_answered: false,
                };
                self.open.insert(*ticket, change);
            }
            NodeInput::Transfer { ticket, to } => {
                self.transfer_requests.insert(*ticket, *to);
            }
            _ => {}
        }
    }

    pub(super) fn check(&mut self, step: &Step<'_>, leading: Option<&LeaderTerm>) -> CheckResult {
        self.check_transfers(step, leading)?;
        let answers = step.outputs.iter().filter_map(|output| match output {
            NodeOutput::Answer(ticket, outcome) => Some((ticket, outcome)),
            _ => None,
        });
        for (ticket, outcome) in answers.clone().filter(|(_, outcome)| is_refusal(outcome)) {
            let appended_at = self.open.remove(ticket).and_then(|change| change.appended_at);
            step.require(RULE, appended_at.is_none(), || {
                format!("answers {outcome:?} to a change that is in its log")
            })?;
        }
        self.check_configurations(step, leading)?;
        for (ticket, outcome) in answers {
            let Some(change) = self.open.get_mut(ticket) else { continue };
            change.is_answered = true;
            if let ClientOutcome::Applied { position, .. } = outcome {
                step.require(RULE, change.appended_at == Some(position.index), || {
                    format!("reports {:?} as done by entry {position}, which does something else", change.changes)
                })?;
            }
        }
        let leads = step.after.role == Role::Leader;
        self.open.retain(|_, change| {
            change.is_during_transfer = false;
            !change.is_answered || (leads && change.appended_at.is_none())
        });
        self.open.values().try_for_each(|change| check_waiting(step, leading, change))
    }

    /// Checks that a leader appends a configuration entry only when it has a valid reason, such as
    /// a membership change request.
    fn check_configurations(&mut self, step: &Step<'_>, leading: Option<&LeaderTerm>) -> CheckResult {
        let mut leads = step.before.role == Role::Leader;
        let mut before = &step.before.configuration;
        for event in step.events() {
            match &event.kind {
                EventKind::BecameLeader => leads = true,
                EventKind::SteppedDown { .. } => leads = false,
                // An installed snapshot replaces the configuration without a `MembersChanged`
                // event.
                EventKind::SnapshotInstalled { .. } => return Ok(()),
                EventKind::MembersChanged { configuration } => {
                    if leads {
                        self.check_configuration(step, leading, before, configuration)?;
                    }
                    before = configuration;
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn check_configuration(
        &mut self,
        step: &Step<'_>,
        leading: Option<&LeaderTerm>,
        before: &Configuration,
        next: &Configuration,
    ) -> CheckResult {
        let describe = |reason: &str| format!("appends `{next}` after `{before}`, but {reason}");
        let old = Roles::new(before);
        let new = Roles::new(next);
        if old == new {
            return step.require(RULE, before.is_joint(), || describe("that changes nothing"));
        }
        let is_matching = |change: &&mut Change| {
            change.appended_at.is_none() && old.clone().after(&change.changes).as_ref() == Some(&new)
        };
        let Some(change) = self.open.values_mut().rev().find(is_matching) else {
            return step.require(RULE, false, || describe("no open request asks for that"));
        };
        change.appended_at = Some(next.index());
        let is_current = change.decided_on.is_none_or(|at| (before.members_since()..=before.index()).contains(&at));
        step.require(RULE, is_current, || describe("the request was made for other members"))?;
        let is_transferring = change.is_during_transfer && self.transfer.is_some();
        step.require(RULE, !is_transferring, || describe("it is transferring its leadership"))?;
        for promoted in new.voters.difference(&old.voters) {
            let learner = leading.and_then(|leading| leading.follower(*promoted));
            let has_caught_up = learner.is_some_and(|it| it.counted >= change.goal.0 && it.round > change.goal.1);
            step.require(RULE, has_caught_up, || describe(&format!("{promoted} has not caught up")))?;
        }
        Ok(())
    }

    fn check_transfers(&mut self, step: &Step<'_>, leading: Option<&LeaderTerm>) -> CheckResult {
        let earlier = self.transfer;
        let mut targets: Vec<NodeId> = earlier.iter().map(|transfer| transfer.to).collect();
        let mut started: Vec<Transfer> = earlier.into_iter().collect();
        for event in step.events() {
            let (EventKind::TransferStarted { to }, Cause::Client(ticket)) = (&event.kind, event.cause) else {
                continue;
            };
            let is_named =
                self.transfer_requests.get(&ticket).is_some_and(|named| named.is_none_or(|named| named == *to));
            let follower = leading.and_then(|leading| leading.follower(*to));
            let is_fit = step.before.configuration.is_voter(*to)
                && follower.is_none_or(|follower| !follower.is_quarantined && !follower.disputes);
            step.require(RULE, is_named && (is_fit || step.facts.inputs.count > 1), || {
                format!("transfers its leadership to {to}, which was not asked for or is not fit to lead")
            })?;
            targets.push(*to);
            started.push(Transfer { ticket, to: *to, began_us: step.facts.awake_us, is_closed: false });
        }
        for output in step.outputs {
            if let NodeOutput::Transferred(ticket, outcome) = output {
                let transfer = started.extract_if(.., |transfer| transfer.ticket == *ticket).next();
                let is_open = self.transfer_requests.remove(ticket).is_some();
                step.require(RULE, is_open && is_accurate(step, transfer, *outcome), || {
                    format!("answers request {ticket} for a transfer with {outcome:?}, which is not what happened")
                })?;
            }
        }
        step.require(RULE, started.len() <= 1 && self.transfer_requests.len() == started.len(), || {
            "has a request for a transfer that is neither answered nor the one in progress".to_owned()
        })?;
        self.transfer = started.pop();
        let waits_in_vain = step.facts.inputs.has_tick && self.transfer.is_some_and(|transfer| transfer.is_closed);
        step.require(RULE, !waits_in_vain, || "goes on with a transfer whose connection has closed".to_owned())?;
        let is_frozen = earlier.is_some() && earlier.map(|it| it.ticket) == self.transfer.map(|it| it.ticket);
        let is_leaving = step.leads_throughout() && !step.before.configuration.is_voter(step.after.id);
        let appends = |output: &NodeOutput| match output {
            NodeOutput::Persist(write) => write.entries.iter().any(|entry| entry.kind.is_from_client()),
            _ => false,
        };
        let must_not_append = step.leads_throughout() && (is_frozen || is_leaving);
        step.require(Property::Protocol, !(must_not_append && step.outputs.iter().any(appends)), || {
            "appends a command while it hands over its leadership".to_owned()
        })?;
        step.sent().try_for_each(|sent| check_timeout_now(step, leading, &targets, sent))
    }
}

/// Checks that a leader has a valid reason to delay a membership change. The only valid reason is
/// waiting for responsive learners to catch up before their promotion.
fn check_waiting(step: &Step<'_>, leading: Option<&LeaderTerm>, change: &Change) -> CheckResult {
    if change.is_answered || change.appended_at.is_some() {
        return Ok(());
    }
    let Some(leading) = leading.filter(|_| step.after.role == Role::Leader) else {
        return step.require(RULE, false, || format!("does not lead, but has not answered {:?}", change.changes));
    };
    let max_ticks = step.facts.options.longest_election_timeout_ticks() + 3 * ROUNDING_TICKS;
    let after = Roles::new(&step.after.configuration).after(&change.changes);
    let promoted = after.iter().flat_map(|after| &after.voters).filter(|it| !step.after.configuration.is_voter(**it));
    let silent = promoted
        .copied()
        .find(|it| step.facts.ticks_since(leading.silent_since_us(*it).max(change.requested_us)) > max_ticks);
    step.require(RULE, silent.is_none(), || format!("still waits to promote {silent:?}, which does not reply"))
}

/// Returns whether the outcome of a transfer request matches what happened. `transfer` is the
/// transfer that the request started, if any.
fn is_accurate(step: &Step<'_>, transfer: Option<Transfer>, outcome: Result<NodeId, TransferError>) -> bool {
    let has_event = |wanted: EventKind| step.events().any(|event| event.kind == wanted);
    match (transfer, outcome) {
        (Some(_), Ok(leader)) => has_event(EventKind::BecameFollower { leader: Some(leader) }),
        (Some(transfer), Err(TransferError::TookTooLong(to))) => {
            let options = &step.facts.options;
            let waited = step.facts.ticks_since(transfer.began_us) + ROUNDING_TICKS + options.heartbeat_ticks;
            to == transfer.to
                && (transfer.is_closed
                    || waited >= options.election_timeout_ticks
                    || has_event(EventKind::BecameLeader))
        }
        (None, Err(TransferError::NotLeader { .. })) => !step.leads_throughout(),
        (Some(_), Err(_)) => false,
        (None, outcome) => !has_started(outcome),
    }
}

/// Checks that a leader sends `TimeoutNow` only to its transfer target, and only once the target
/// has the whole log. A leader that is no longer a voter may choose any voter.
fn check_timeout_now(
    step: &Step<'_>,
    leading: Option<&LeaderTerm>,
    targets: &[NodeId],
    sent: &Envelope,
) -> CheckResult {
    let Message::TimeoutNow { last } = sent.message else { return Ok(()) };
    let members = &step.after.configuration;
    let follower = leading.and_then(|leading| leading.follower(sent.to));
    let has_whole_log = follower.is_some_and(|it| it.is_quarantined || it.counted >= last.index);
    let is_leaving = !members.is_voter(step.after.id) && members.is_voter(sent.to);
    step.require(RULE, is_leaving || (targets.contains(&sent.to) && has_whole_log), || {
        format!("sends `{sent}`, but is not transferring its leadership to a node that has the whole log")
    })
}
