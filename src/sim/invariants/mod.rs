//! Checks each node's protocol invariants directly, after every batch of inputs that the node
//! processes (a `Turn`).
//!
//! The `safety` module detects only consequences, such as a stale read or a lost write, and many
//! bugs cause those only when several rare faults coincide. The checks here catch the mistake
//! itself the first time it happens, such as a leader confirming a read with too few replies.
//!
//! The order of the inputs within a batch is not tracked. Rules that depend on the order apply only
//! to batches with a single input, and the other rules accept any order.

mod changes;
mod leading;
mod promptness;
mod requests;
mod sending;
mod voting;

use std::collections::{BTreeMap, VecDeque};

use changes::Changes;
use leading::LeaderTerm;
use requests::Requests;
use voting::Voting;
pub(super) use voting::VotingPromise;

use crate::node::inspection::CollectionSizes;
use crate::node::{NodeInput, NodeOutput};
use crate::raft::{
    Configuration, Envelope, Epoch, Event, EventKind, FixedLimits, NodeId, Options, Role, Status, TICK_US, Term,
};
use crate::safety::{CheckResult, LogBytes, Property, violation};

/// The maximum rounding difference between a node's tick count and `NodeFacts::awake_us`, in ticks.
const ROUNDING_TICKS: u64 = 4;

/// A node's outputs for one batch of inputs, and the node's state afterwards.
pub(super) struct Turn<'a> {
    pub(super) outputs: &'a [NodeOutput],
    /// The node's new status, or `None` if the only input was a tick that produced no output.
    pub(super) status: Option<&'a Status>,
    /// The size statistics of the node's log, or `None` if the safety checker does not track this
    /// node.
    pub(super) bytes: Option<LogBytes>,
    /// Whether the node may become the leader. This requires that its latest configuration or its
    /// committed configuration lists it as a voter.
    pub(super) may_lead: bool,
    /// Whether a peer has refused this node's store in a handshake.
    pub(super) is_excluded: bool,
    pub(super) holds_lease: bool,
    /// Whether the node refuses commands for lack of disk space.
    pub(super) is_short_of_space: bool,
    pub(super) held: CollectionSizes,
}

/// The batch of inputs that the node is processing.
#[derive(Default)]
struct Inputs {
    count: usize,
    /// The received messages, except those that were sent before their sender's last restart.
    messages: Vec<Envelope>,
    has_tick: bool,
    has_persisted: bool,
    has_restored: bool,
}

/// The facts about a node that all invariant checks share.
struct NodeFacts {
    options: Options,
    limits: FixedLimits,
    /// The host's clock in microseconds. It keeps counting across restarts, whereas the time that
    /// the node sees is reset.
    clock_us: u64,
    /// The time that the node's timers have counted, in microseconds. A pause of the node counts as
    /// only one heartbeat interval.
    awake_us: u64,
    inputs: Inputs,
    /// The node's status before it processed the current inputs.
    before: Status,
    /// The unsynced disk writes. Each pair holds the write's sequence number and the value of
    /// `awake_us` when it was requested.
    unsynced: VecDeque<(u64, u64)>,
    /// The term in which the node found that its state machine differs from its leader's.
    disputed_in: Option<Term>,
}

/// The argument of each check: one batch of a node's inputs and outputs, with the node's status
/// before and after.
struct Step<'a> {
    facts: &'a NodeFacts,
    before: &'a Status,
    after: &'a Status,
    outputs: &'a [NodeOutput],
}

/// The invariant checks for one incarnation of a node, which lasts from a start until the next
/// stop.
pub(super) struct Invariants {
    facts: NodeFacts,
    ticked_at_us: u64,
    epochs: BTreeMap<NodeId, Epoch>,
    voting: Voting,
    leading: Option<LeaderTerm>,
    sending: sending::Sending,
    promptness: promptness::Promptness,
    requests: Requests,
    changes: Changes,
}

impl Invariants {
    /// Returns whether, since the last call, a read has failed that only the node's divergence excuses.
    pub(super) fn take_excused_read(&mut self) -> bool {
        std::mem::take(&mut self.requests.has_excused_read)
    }

    /// Creates the checks for a node that starts at `clock_us`. If the node promised not to vote
    /// before it restarted, `promise` holds that promise.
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
            facts: NodeFacts {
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

    /// Returns the node's promise not to vote, if it must still hold after a restart.
    pub(super) fn lasting_promise(&self) -> Option<VotingPromise> {
        self.voting.lasting_promise()
    }

    /// Records that the connection to the target of the node's leadership transfer has closed.
    pub(super) const fn record_closed_transfer(&mut self) {
        self.changes.record_closed_transfer();
    }

    /// Returns whether the current batch of inputs so far consists only of a tick.
    pub(super) const fn has_only_ticked(&self) -> bool {
        self.facts.inputs.has_tick && self.facts.inputs.count == 1
    }

    /// Records an input that the node is about to process. The node must answer a client request
    /// within `timeout_us`.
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

    /// Checks the node's outputs for the batch of inputs that it has just processed.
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
            self.leading = Some(LeaderTerm::new(&step, self.voting.campaign_began_us()));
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

impl NodeFacts {
    /// Returns the number of whole ticks that the node's timers have counted since `awake_us`.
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

    /// Returns the received message if it was the only input in the batch.
    fn only_message(&self) -> Option<&Envelope> {
        self.facts.inputs.messages.first().filter(|_| self.facts.inputs.count == 1)
    }

    /// Returns whether the node was leader in the same term before and after this batch of inputs.
    fn leads_throughout(&self) -> bool {
        let leads = |status: &Status| (status.role == Role::Leader).then_some(status.hard_state.current_term);
        leads(self.before).is_some() && leads(self.before) == leads(self.after)
    }

    /// Returns every configuration that was active while the node processed the inputs.
    fn configurations(&self) -> impl Iterator<Item = &Configuration> {
        let changed = self.events().filter_map(|event| match &event.kind {
            EventKind::MembersChanged { configuration } => Some(configuration),
            _ => None,
        });
        std::iter::once(&self.before.configuration).chain(changed)
    }

    /// Returns the term in which the node found that its state machine differs from the leader's,
    /// or `None` if there is no such dispute now. A dispute ends when the node follows a new
    /// leader, becomes the leader or installs a snapshot.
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

    /// Returns whether the node's state machine differed from the leader's throughout this batch of
    /// inputs.
    fn disputes_throughout(&self) -> bool {
        self.facts.disputed_in.is_some() && self.facts.disputed_in == self.open_dispute()
    }

    /// Reports a violation of `property` unless `holds` is true. The message is the node's id
    /// followed by the result of `describe`.
    fn require(&self, property: Property, holds: bool, describe: impl FnOnce() -> String) -> CheckResult {
        if holds { Ok(()) } else { violation(property, || format!("{} {}", self.after.id, describe())) }
    }
}

/// Returns whether `agrees` holds for a majority of the voters, or of both voter sets in a joint
/// configuration. This is deliberately independent of the quorum code under test.
fn is_quorum(configuration: &Configuration, agrees: impl Fn(NodeId) -> bool) -> bool {
    let is_majority = |voters_in_set: &[NodeId]| {
        2 * voters_in_set.iter().filter(|voter| agrees(**voter)).count() > voters_in_set.len()
    };
    is_majority(configuration.voters())
        && (configuration.outgoing().is_empty() || is_majority(configuration.outgoing()))
}

/// Returns whether `status` shows a committed configuration that has removed `node`.
fn knows_removed(status: &Status, node: NodeId) -> bool {
    let members = &status.configuration;
    members.index() <= status.commit && node < members.next_id() && !members.is_member(node)
}
