//! Checks each node's promises directly, from the inputs and outputs of its turns.
//!
//! `check/` looks at results: a stale read, a lost write. Many bugs reach such a result only when several rare faults coincide. A
//! leader that confirms a read with too few replies is wrong every time, however, so these checks report it the first time.
//!
//! | file | promises |
//! | --- | --- |
//! | `voting.rs` | when a node may vote, campaign or change its term |
//! | `leading.rs` | what a leader may conclude from replies: commits, reads, leases, keeping office |
//! | `sending.rs` | the content and size of messages |
//! | `promptness.rs` | rules that only save time |
//! | `requests.rs` | what clients are told, and what a node keeps for them |
//! | `changes.rs` | what operators are told about membership changes and transfers |
//!
//! The order of the inputs within one turn is not tracked. Rules that depend on it apply to turns with a single input, and the
//! others accept any order.

mod changes;
mod leading;
mod promptness;
mod requests;
mod sending;
mod voting;

use std::collections::{BTreeMap, VecDeque};

use changes::Changes;
use leading::Leading;
use requests::Requests;
use voting::Voting;
pub(super) use voting::VotingPromise;

use crate::check::{CheckResult, LogBytes, Property, broken};
use crate::node::inspection::Held;
use crate::node::{NodeInput, NodeOutput};
use crate::raft::{
    Configuration, Envelope, Epoch, Event, EventKind, FixedLimits, NodeId, Options, Role, Status, TICK_US, Term,
};

/// How far a node's count of ticks may differ from the time that it was awake, in ticks.
const ROUNDING_TICKS: u64 = 4;

/// What a node did in one turn, and its state afterwards.
pub(super) struct Turn<'a> {
    pub(super) outputs: &'a [NodeOutput],
    /// `None` if the turn was a tick without any output.
    pub(super) status: Option<&'a Status>,
    /// `None` if the judge has no model of the log.
    pub(super) bytes: Option<LogBytes>,
    /// It votes in its committed configuration, or in its newest one. False if that is not known.
    pub(super) may_lead: bool,
    /// A peer refuses its store.
    pub(super) is_excluded: bool,
    pub(super) holds_lease: bool,
    pub(super) held: Held,
}

/// The inputs of the current turn.
#[derive(Default)]
struct Inputs {
    count: usize,
    /// Those that do not come from an earlier incarnation of their sender.
    messages: Vec<Envelope>,
    has_tick: bool,
    has_persisted: bool,
    has_restored: bool,
}

/// What all checks know of the node.
struct Facts {
    options: Options,
    limits: FixedLimits,
    /// The node's clock in microseconds. Unlike the node's own, it continues across restarts.
    clock_us: u64,
    /// The time that its timers have counted: a pause counts as one heartbeat interval.
    awake_us: u64,
    inputs: Inputs,
    /// Its status before this turn.
    before: Status,
    /// Its unsynced writes: number, and `awake_us` at the request.
    unsynced: VecDeque<(u64, u64)>,
    /// The term in which it found that its state differs from its leader's.
    disputed_in: Option<Term>,
}

/// A turn, as the checks see it.
struct Step<'a> {
    facts: &'a Facts,
    before: &'a Status,
    after: &'a Status,
    outputs: &'a [NodeOutput],
}

/// The checks of one incarnation of a node.
pub(super) struct Conduct {
    facts: Facts,
    ticked_at_us: u64,
    epochs: BTreeMap<NodeId, Epoch>,
    voting: Voting,
    leading: Option<Leading>,
    sending: sending::Sending,
    promptness: promptness::Promptness,
    requests: Requests,
    changes: Changes,
}

impl Conduct {
    /// For a node that starts at `clock_us`. `promise` is what its previous incarnation left.
    pub(super) fn new(
        (options, limits): (Options, FixedLimits),
        status: Status,
        clock_us: u64,
        promise: Option<VotingPromise>,
    ) -> Self {
        Self {
            ticked_at_us: clock_us.saturating_sub(TICK_US),
            epochs: BTreeMap::new(),
            voting: Voting::new(&status, promise),
            leading: None,
            sending: sending::Sending::new(&status),
            promptness: promptness::Promptness::default(),
            requests: Requests::default(),
            changes: Changes::default(),
            facts: Facts {
                options,
                limits,
                clock_us,
                awake_us: 0,
                inputs: Inputs::default(),
                before: status,
                unsynced: VecDeque::new(),
                disputed_in: None,
            },
        }
    }

    /// The promise that must outlive this incarnation.
    pub(super) fn lasting_promise(&self) -> Option<VotingPromise> {
        self.voting.lasting_promise()
    }

    /// Whether the current turn has had only a tick so far.
    pub(super) const fn has_only_ticked(&self) -> bool {
        self.facts.inputs.has_tick && self.facts.inputs.count == 1
    }

    /// The node is about to process `input`. It answers a client within `timeout_us`.
    pub(super) fn input(&mut self, clock_us: u64, timeout_us: u64, input: &NodeInput) {
        let facts = &mut self.facts;
        facts.clock_us = clock_us;
        facts.inputs.count += 1;
        match input {
            NodeInput::Tick => {
                let gap_us = clock_us - std::mem::replace(&mut self.ticked_at_us, clock_us);
                facts.awake_us += gap_us.min(facts.options.heartbeat_ticks * TICK_US);
                facts.inputs.has_tick = true;
            }
            NodeInput::Receive(envelope) => return self.receive(envelope),
            NodeInput::Persisted(point) => {
                facts.inputs.has_persisted = true;
                facts.unsynced.retain(|(number, _)| *number > point.number);
            }
            NodeInput::Restored { .. } => facts.inputs.has_restored = true,
            _ => {}
        }
        self.requests.input(facts, self.leading.as_ref(), timeout_us, input);
        self.changes.input(facts, self.leading.as_ref(), input);
    }

    fn receive(&mut self, envelope: &Envelope) {
        let known = self.epochs.entry(envelope.from).or_insert(envelope.epoch);
        if envelope.epoch < *known {
            return;
        }
        let has_restarted = std::mem::replace(known, envelope.epoch) < envelope.epoch;
        if let Some(leading) = &mut self.leading {
            leading.receive(&self.facts, envelope, has_restarted);
        }
        self.voting.receive(&self.facts, envelope);
        self.sending.receive(envelope);
        self.requests.receive(&self.facts, self.leading.as_ref(), envelope);
        self.facts.inputs.messages.push(envelope.clone());
    }

    /// Checks the turn that has just ended.
    pub(super) fn check(&mut self, turn: &Turn<'_>) -> CheckResult {
        for output in turn.outputs {
            if let NodeOutput::Persist(persist) = output {
                self.facts.unsynced.push_back((persist.point.number, self.facts.awake_us));
            }
        }
        let facts = &self.facts;
        let after = turn.status.unwrap_or(&facts.before);
        let step = Step { facts, before: &facts.before, after, outputs: turn.outputs };
        self.voting.check(&step, turn)?;
        if after.role == Role::Leader && self.leading.as_ref().is_none_or(|leading| leading.term != step.term()) {
            self.leading = Some(Leading::new(&step, self.voting.campaign_began_us()));
        }
        self.sending.check(&step)?;
        self.changes.check(&step, self.leading.as_ref())?;
        self.requests.check(&step, self.leading.as_ref(), turn, self.changes.is_transferring())?;
        if let Some(leading) = &mut self.leading {
            leading.check(&step, turn)?;
        }
        self.promptness.check(&step, turn.status.is_some())?;
        let disputed_in = step.open_dispute();
        self.leading.take_if(|_| after.role != Role::Leader);
        self.facts.disputed_in = disputed_in;
        if let Some(status) = turn.status {
            self.facts.before.clone_from(status);
        }
        let mut messages = std::mem::take(&mut self.facts.inputs.messages);
        messages.clear();
        self.facts.inputs = Inputs { messages, ..Inputs::default() };
        Ok(())
    }
}

impl Facts {
    /// Whole ticks that the node has been awake since `awake_us`.
    const fn ticks_since(&self, awake_us: u64) -> u64 {
        self.awake_us.saturating_sub(awake_us) / TICK_US
    }
}

impl Step<'_> {
    const fn term(&self) -> Term {
        self.after.hard_state.current_term
    }

    fn events(&self) -> impl Iterator<Item = &Event> {
        self.outputs.iter().filter_map(|output| if let NodeOutput::Event(event) = output { Some(event) } else { None })
    }

    fn sent(&self) -> impl Iterator<Item = &Envelope> {
        self.outputs.iter().filter_map(|output| if let NodeOutput::Send(sent) = output { Some(sent) } else { None })
    }

    /// The message, if it was the only input.
    fn only_message(&self) -> Option<&Envelope> {
        self.facts.inputs.messages.first().filter(|_| self.facts.inputs.count == 1)
    }

    /// Whether the node led one term from the start of the turn to its end.
    fn leads_throughout(&self) -> bool {
        let leads = |status: &Status| (status.role == Role::Leader).then_some(status.hard_state.current_term);
        leads(self.before).is_some() && leads(self.before) == leads(self.after)
    }

    /// Every configuration that was active at some time in the turn.
    fn configurations(&self) -> impl Iterator<Item = &Configuration> {
        let changed = self.events().filter_map(|event| match &event.kind {
            EventKind::MembersChanged { configuration } => Some(configuration),
            _ => None,
        });
        std::iter::once(&self.before.configuration).chain(changed)
    }

    /// The term of the node's dispute after this turn. It lasts until the node follows a later leader or installs a snapshot.
    fn open_dispute(&self) -> Option<Term> {
        let mut disputed_in = self.facts.disputed_in;
        for event in self.events() {
            match event.kind {
                EventKind::StateDisputed { .. } => disputed_in = Some(event.term),
                EventKind::SnapshotInstalled { .. }
                | EventKind::BecameLeader
                | EventKind::BecameFollower { leader: Some(_) } => disputed_in = None,
                _ => {}
            }
        }
        disputed_in
    }

    /// Whether the node's state differed from its leader's for the whole turn.
    fn disputes_throughout(&self) -> bool {
        self.facts.disputed_in.is_some() && self.facts.disputed_in == self.open_dispute()
    }

    /// Reports a violation of `property` unless `holds`. `what` continues a sentence that begins with the node's id.
    fn require(&self, property: Property, holds: bool, what: impl FnOnce() -> String) -> CheckResult {
        if holds { Ok(()) } else { broken(property, || format!("{} {}", self.after.id, what())) }
    }
}

/// Whether `agrees` holds for more than half of the voters, and in a joint configuration of both sets. The code under test has
/// its own count.
fn is_quorum(configuration: &Configuration, agrees: impl Fn(NodeId) -> bool) -> bool {
    let is_most = |half: &[NodeId]| 2 * half.iter().filter(|voter| agrees(**voter)).count() > half.len();
    is_most(configuration.voters()) && (configuration.outgoing().is_empty() || is_most(configuration.outgoing()))
}

/// Whether `status` shows a committed configuration that has removed `node`.
fn knows_removed(status: &Status, node: NodeId) -> bool {
    let members = &status.configuration;
    members.index() <= status.commit && node < members.next_id() && !members.is_member(node)
}
