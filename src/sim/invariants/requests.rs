//! Checks a node's answers to clients, and the memory it uses for them (paper §8; thesis 6.4).
//!
//! Every request must get exactly one answer by its deadline. A linearizable read may be answered
//! only after it was confirmed. A refusal or an unknown outcome must have a valid cause.

use std::collections::BTreeMap;

use super::leading::LeaderTerm;
use super::{NodeFacts, Step, Turn};
use crate::node::{ClientOutcome, NodeInput, NodeOutput};
use crate::raft::{Envelope, Epoch, Index, Message, NodeId, TICK_US, Term, Ticket};
use crate::safety::{CheckResult, LogBytes, Property};

const RULE: Property = Property::Answers;

/// A follower waits at least this long for its leader to confirm a read, in microseconds.
const FORWARDED_READ_TIMEOUT_US: u64 = 900_000;

/// The progress of confirming a linearizable read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Confirmation {
    /// Holds the leader's term and heartbeat round when the read arrived. A majority must reply to
    /// a later round. If the node was not the leader, the term is `None` and the round is zero.
    AfterRound(Option<Term>, u64),
    /// The read may be answered once this index is applied.
    At(Index),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RequestKind {
    Command,
    InSession,
    Read(Confirmation),
    Other,
}

#[derive(Clone, Copy, Debug)]
struct OpenRequest {
    kind: RequestKind,
    /// The node's clock when the request arrived.
    requested_us: u64,
    deadline_us: u64,
    /// Whether the node's state machine differed from the leader's when the request arrived.
    is_disputed: bool,
}

/// The total size of the commands that a leader holds back during a leadership transfer.
#[derive(Clone, Copy, Debug, Default)]
enum HeldBytes {
    #[default]
    NoTransfer,
    Exactly(u64),
    /// The size is unknown, because several inputs were processed together in an unknown order.
    Unknown,
}

/// Tracks the client requests that a node has not yet answered.
#[derive(Default)]
pub(super) struct Requests {
    open: BTreeMap<Ticket, OpenRequest>,
    /// Reads that followers have forwarded to this leader.
    forwarded: BTreeMap<(NodeId, Epoch, Ticket), Confirmation>,
    /// The size of the client command in the batch of inputs being processed, if there is one.
    command_bytes: Option<u64>,
    /// The number of open requests that are commands.
    commands: usize,
    /// Whether a read has failed that only the node's divergence excuses.
    pub(super) has_excused_read: bool,
    /// The total size of the commands that are held back until the current leadership transfer
    /// ends.
    held: HeldBytes,
    /// The log's size statistics before the node processed the current batch of inputs.
    bytes: Option<LogBytes>,
}

impl Confirmation {
    fn needed(leading: Option<&LeaderTerm>) -> Self {
        Self::AfterRound(leading.map(|leading| leading.term), leading.map_or(0, LeaderTerm::round))
    }

    fn update(&mut self, step: &Step<'_>, leading: &LeaderTerm) {
        if let Self::AfterRound(term, round) = *self
            && leading.is_confirmed_after(step, if term == Some(leading.term) { round } else { 0 })
        {
            *self = Self::At(Index::ZERO);
        }
    }
}

impl Requests {
    pub(super) fn input(
        &mut self,
        facts: &NodeFacts,
        leading: Option<&LeaderTerm>,
        timeout_us: u64,
        input: &NodeInput,
    ) {
        let (ticket, kind) = match input {
            NodeInput::Submit { ticket, command } => {
                self.record_command(command.len());
                (ticket, RequestKind::Command)
            }
            NodeInput::InSession { ticket, request } => {
                self.record_command(request.encode().len());
                (ticket, RequestKind::InSession)
            }
            NodeInput::Read { ticket, by_lease, .. } => {
                // The lease depends on the membership, which earlier inputs in this batch may have
                // changed. If there were any, assume that the leader has a lease.
                let has_lease = |leading: &LeaderTerm| {
                    leading.has_lease(facts, &facts.before.configuration) || facts.inputs.count > 1
                };
                let needed = if *by_lease && facts.options.leases && leading.is_some_and(has_lease) {
                    Confirmation::At(Index::ZERO)
                } else {
                    Confirmation::needed(leading)
                };
                (ticket, RequestKind::Read(needed))
            }
            NodeInput::Barrier(ticket) => (ticket, RequestKind::Read(Confirmation::needed(leading))),
            NodeInput::ChangeMembers { ticket, .. }
            | NodeInput::ReadLocal { ticket, .. }
            | NodeInput::Nudge(ticket, _)
            | NodeInput::Freeze(ticket) => (ticket, RequestKind::Other),
            _ => return,
        };
        let requested_us = facts.clock_us;
        let is_disputed = facts.disputed_in.is_some();
        self.open
            .insert(*ticket, OpenRequest { kind, requested_us, deadline_us: requested_us + timeout_us, is_disputed });
    }

    fn record_command(&mut self, bytes: usize) {
        self.command_bytes = Some(bytes as u64);
        self.commands += 1;
    }

    pub(super) fn receive(&mut self, facts: &NodeFacts, leading: Option<&LeaderTerm>, envelope: &Envelope) {
        match envelope.message {
            Message::ReadIndex { ticket } => {
                self.forwarded
                    .entry((envelope.from, envelope.epoch, ticket))
                    .or_insert_with(|| Confirmation::needed(leading));
            }
            Message::ReadIndexReply { ticket, your_epoch, index } if your_epoch == facts.before.epoch => {
                if let Some(OpenRequest { kind: RequestKind::Read(confirmation), .. }) = self.open.get_mut(&ticket) {
                    *confirmation = match *confirmation {
                        Confirmation::At(earlier) => Confirmation::At(earlier.min(index)),
                        Confirmation::AfterRound(..) => Confirmation::At(index),
                    };
                }
            }
            _ => {}
        }
    }

    pub(super) fn check(
        &mut self,
        step: &Step<'_>,
        leading: Option<&LeaderTerm>,
        turn: &Turn<'_>,
        is_transferring: bool,
    ) -> CheckResult {
        if let Some(leading) = leading.filter(|_| turn.status.is_some()) {
            let direct = self.open.values_mut().filter_map(|open| match &mut open.kind {
                RequestKind::Read(confirmation) => Some(confirmation),
                RequestKind::Command | RequestKind::InSession | RequestKind::Other => None,
            });
            direct.chain(self.forwarded.values_mut()).for_each(|confirmation| confirmation.update(step, leading));
        }
        self.check_forwarded(step, leading)?;
        if turn.is_short_of_space {
            // The backlog is then not the only reason to refuse a command.
            self.command_bytes = None;
            if is_transferring {
                self.held = HeldBytes::Unknown;
            }
        }
        self.check_admission(step)?;
        for output in step.outputs {
            match output {
                NodeOutput::Answer(ticket, outcome) => self.check_answer(step, *ticket, outcome)?,
                NodeOutput::TakeSnapshot { .. } => {
                    step.require(Property::Protocol, !step.disputes_throughout(), || {
                        "takes a snapshot of a state that differs from its leader's".to_owned()
                    })?;
                }
                _ => {}
            }
        }
        self.held = match self.held {
            _ if !is_transferring => HeldBytes::NoTransfer,
            _ if step.facts.inputs.count > 1 => HeldBytes::Unknown,
            HeldBytes::NoTransfer => HeldBytes::Exactly(0),
            held => held,
        };
        let is_placed = is_transferring || turn.held.positions >= self.commands;
        step.require(RULE, is_placed, || "has a command that is neither answered nor in its log".to_owned())?;
        if turn.status.is_some() {
            self.bytes = turn.bytes;
        }
        self.check_memory(step, turn)
    }

    fn check_forwarded(&mut self, step: &Step<'_>, leading: Option<&LeaderTerm>) -> CheckResult {
        let mut answered = Vec::new();
        for sent in step.sent() {
            let Message::ReadIndexReply { ticket, your_epoch, .. } = sent.message else { continue };
            let key = (sent.to, your_epoch, ticket);
            let is_confirmed = matches!(self.forwarded.get(&key), Some(Confirmation::At(_)));
            step.require(Property::Confirmation, is_confirmed, || {
                format!("sends `{sent}`, but no majority has answered a heartbeat since that read arrived")
            })?;
            answered.push(key);
        }
        // A forwarded read may arrive twice and be answered twice. Keep the entries in `forwarded`
        // until the leader has no pending reads.
        if leading.is_none() || (!answered.is_empty() && step.after.pending_reads == 0) {
            self.forwarded.clear();
        }
        Ok(())
    }

    /// Checks that a leader accepts a command if and only if its backlog is within the limits.
    fn check_admission(&mut self, step: &Step<'_>) -> CheckResult {
        let (Some(command_bytes), Some(bytes), 1) = (self.command_bytes.take(), self.bytes, step.facts.inputs.count)
        else {
            return Ok(());
        };
        let options = &step.facts.options;
        let before = step.before;
        let mark_window_full = bytes.last - bytes.applied >= options.uncommitted_bytes_max
            || before.commit.min(before.durable).0.saturating_sub(before.applied.0) >= options.unapplied_entries_max;
        let is_busy =
            step.outputs.iter().any(|output| matches!(output, NodeOutput::Answer(_, ClientOutcome::Busy { .. })));
        match &mut self.held {
            HeldBytes::Unknown => return Ok(()),
            HeldBytes::Exactly(held) => {
                let backlog = before.uncommitted_bytes + *held;
                *held += if is_busy { 0 } else { command_bytes };
                return step.require(Property::Bounds, is_busy == (backlog >= options.uncommitted_bytes_max), || {
                    format!("holds {backlog} bytes during a transfer, and is busy: {is_busy}")
                });
            }
            HeldBytes::NoTransfer => {}
        }
        step.require(RULE, mark_window_full || !is_busy, || "refuses a command as busy, but is not".to_owned())?;
        let is_appended = step.after.last.index > before.last.index;
        step.require(Property::Bounds, !(is_appended && mark_window_full), || {
            format!(
                "accepts a command with a backlog of {} bytes after entry {}",
                bytes.last - bytes.applied,
                before.applied
            )
        })
    }

    fn check_answer(&mut self, step: &Step<'_>, ticket: Ticket, outcome: &ClientOutcome) -> CheckResult {
        let describe = |reason: &str| format!("answers request {ticket} with {outcome:?}, but {reason}");
        let Some(open) = self.open.remove(&ticket) else {
            return step.require(RULE, false, || describe("has answered it before"));
        };
        self.commands -= usize::from(matches!(open.kind, RequestKind::Command | RequestKind::InSession));
        let facts = step.facts;
        let before = step.before;
        let after = step.after;
        let is_early = facts.clock_us < open.deadline_us;
        match (open.kind, outcome) {
            (RequestKind::Read(confirmation), ClientOutcome::Value { index, .. }) => {
                let is_confirmed = matches!(confirmation, Confirmation::At(min_index) if min_index <= *index);
                step.require(Property::Confirmation, is_confirmed, || describe("no majority has confirmed that read"))?;
                let is_disputed = open.is_disputed && step.disputes_throughout();
                step.require(Property::Protocol, !is_disputed, || describe("its state differs from its leader's"))
            }
            (RequestKind::Read(_), ClientOutcome::ReadFailed { .. }) => {
                let keeps_leader = before.leader.is_some() && before.leader == after.leader && facts.inputs.count == 1;
                let has_capacity = before.pending_reads < facts.limits.reads_waiting;
                let is_recent = is_early && facts.clock_us < open.requested_us + FORWARDED_READ_TIMEOUT_US / 2;
                let is_needless = keeps_leader && has_capacity && is_recent && before.hard_state == after.hard_state;
                let has_diverged = facts.disputed_in.is_some() || step.open_dispute().is_some();
                self.has_excused_read |= is_needless && has_diverged;
                step.require(RULE, !is_needless || has_diverged, || describe("it has a leader and there is time"))
            }
            (RequestKind::Command, ClientOutcome::Unknown { .. }) => {
                step.require(RULE, !is_early || facts.inputs.has_restored, || describe("its time is not up"))
            }
            (_, ClientOutcome::NotLeader { .. }) => {
                let leads = step.leads_throughout() && after.configuration.is_voter(after.id);
                step.require(RULE, !leads, || describe("it is the leader"))
            }
            _ => Ok(()),
        }
    }

    fn check_memory(&self, step: &Step<'_>, turn: &Turn<'_>) -> CheckResult {
        let facts = step.facts;
        let held = turn.held;
        if let Some((ticket, open)) = self.open.first_key_value().filter(|_| facts.inputs.has_tick) {
            step.require(RULE, facts.clock_us < open.deadline_us + TICK_US, || {
                format!("has not answered request {ticket} by its deadline")
            })?;
        }
        step.require(RULE, held.first_position.is_none_or(|index| index > step.after.applied), || {
            format!("has applied {}, but a client still waits for an earlier entry", step.after.applied)
        })?;
        let before = step.before.pending_reads;
        let after = step.after.pending_reads;
        let is_direct_read = facts.inputs.count == 1 && facts.inputs.messages.is_empty();
        step.require(
            Property::Bounds,
            !(is_direct_read && before >= facts.limits.reads_waiting && after > before),
            || format!("accepts a read while {before} are waiting"),
        )?;
        let counts = [
            ("waiting clients", held.clients, self.open.len()),
            ("positions of waiting commands", held.positions, self.open.len()),
            ("messages that wait for a write", held.outbox, if facts.unsynced.is_empty() { 0 } else { usize::MAX }),
            ("digests", held.digests, facts.limits.digests),
            // Allow twice the limit, because the node applies it separately to its own clients'
            // reads and to reads forwarded by followers.
            ("waiting reads", step.after.pending_reads, 2 * facts.limits.reads_waiting),
        ];
        counts.into_iter().try_for_each(|(name, count, max)| {
            step.require(Property::Bounds, count <= max, || format!("keeps {count} {name}, but may keep {max}"))
        })
    }
}
