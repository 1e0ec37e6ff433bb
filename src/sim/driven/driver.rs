//! Collects the events for an external driver, and passes the driver's requests and their answers
//! to the safety checker.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::machine::kv::KvQuery;
use crate::machine::sessions::{SessionRequest, Stamp};
use crate::node::driver::HaltReason;
use crate::node::{ClientOutcome, FrozenState, NodeInput, NodeOutput};
use crate::raft::{Event, Index, NodeId, Ticket, TransferError};
use crate::safety::CheckResult;
use crate::sim::context::{Checked, Context};
use crate::sim::host::node_id;

/// Something that happened on a node.
#[derive(Debug)]
pub(crate) struct HostEvent {
    pub node: NodeId,
    /// Virtual time in microseconds.
    pub at_us: u64,
    pub kind: HostEventKind,
}

/// The kinds of event that a simulated host reports to the driver.
pub(crate) enum HostEventKind {
    /// The node has started.
    Started,
    /// The node crashed because of a planned fault.
    Crashed,
    /// The run's plan injected a fault. The string describes the fault.
    Planned(String),
    /// The node stopped itself for the given reason.
    Halted(String, HaltReason),
    Event(Event),
    /// The node applied a client's command.
    Applied(Index, Bytes),
    Answered(Ticket, ClientOutcome),
    /// The node captured its state for a client. The answer follows as a separate event.
    Frozen(Ticket, Box<FrozenState>),
    Transferred(Ticket, Result<NodeId, TransferError>),
}

impl std::fmt::Debug for HostEventKind {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Started => write!(f, "started"),
            Self::Crashed => write!(f, "crashed"),
            Self::Planned(description) => write!(f, "planned: {description}"),
            Self::Halted(reason, _) => write!(f, "halted: {reason}"),
            Self::Event(event) => write!(f, "{event:?}"),
            Self::Applied(index, _) => write!(f, "applied {index}"),
            Self::Answered(ticket, outcome) => write!(f, "{ticket:?}: {outcome:?}"),
            Self::Frozen(ticket, _) => write!(f, "{ticket:?}: frozen"),
            Self::Transferred(ticket, outcome) => write!(f, "{ticket:?}: {outcome:?}"),
        }
    }
}

/// An unanswered request, kept so that the safety checker can verify the answer.
enum PendingRequest {
    Command { operation: u64, command: Bytes },
    InSession { operation: u64, stamp: Stamp, command: Bytes },
    Query { operation: u64, query: KvQuery },
    LocalQuery(KvQuery),
    Other,
}

/// A session command, which its client may send to several nodes.
struct SessionCommand {
    operation: u64,
    /// Whether the client has received the command's outcome.
    is_answered: bool,
}

/// The extra state that a `World` needs when an external driver controls it.
#[derive(Default)]
pub(in crate::sim) struct Driver {
    events: Vec<HostEvent>,
    pending: BTreeMap<(usize, Ticket), PendingRequest>,
    /// The session commands, by session id and sequence number.
    session_commands: BTreeMap<(u64, u64), SessionCommand>,
    operations: u64,
    /// The host whose node most recently processed inputs.
    last_host: usize,
    /// Whether a seeded plan supplies clients and faults. The driver may still add its own.
    follows_plan: bool,
}

impl Driver {
    /// Creates the state for a driver that observes the clients and faults of a seeded plan.
    pub(super) fn following_plan() -> Self {
        // The safety checker identifies operations by number, so start the driver's numbers far
        // above any that the plan's clients use.
        Self { follows_plan: true, operations: 1 << 40, ..Self::default() }
    }

    pub(in crate::sim) const fn follows_plan(&self) -> bool {
        self.follows_plan
    }

    pub(super) const fn last_host(&self) -> usize {
        self.last_host
    }

    pub(in crate::sim) const fn set_last_host(&mut self, host: usize) {
        self.last_host = host;
    }

    pub(in crate::sim) fn notify(&mut self, ctx: &Context<'_>, host: usize, kind: HostEventKind) {
        self.events.push(HostEvent { node: node_id(host), at_us: ctx.now_us(), kind });
    }

    pub(in crate::sim) fn events(&self) -> &[HostEvent] {
        &self.events
    }

    pub(super) fn take_events(&mut self) -> Vec<HostEvent> {
        std::mem::take(&mut self.events)
    }

    /// Discards the driver's pending requests to a node that has crashed.
    pub(in crate::sim) fn drop_pending_requests(&mut self, host: usize) {
        self.pending.retain(|(owner, _), _| *owner != host);
    }

    fn new_operation(&mut self) -> u64 {
        self.operations += 1;
        self.operations
    }

    /// Registers a request with the safety checker before a node receives it.
    pub(super) fn record_request(&mut self, ctx: &mut Context<'_>, host: usize, ticket: Ticket, input: &NodeInput) {
        let pending = match input {
            NodeInput::Submit { command, .. } => {
                let operation = self.new_operation();
                ctx.checker.invoked(operation, Some(command));
                PendingRequest::Command { operation, command: command.clone() }
            }
            NodeInput::InSession { request: SessionRequest::Submit { stamp, command }, .. } => {
                // Forget this session's commands once the client has stopped waiting for them.
                self.session_commands
                    .retain(|(session, number), _| *session != stamp.session || *number >= stamp.unanswered);
                let key = (stamp.session, stamp.number);
                let known = self.session_commands.get(&key).map(|command| command.operation);
                let operation = known.unwrap_or_else(|| self.new_operation());
                if known.is_none() {
                    ctx.checker.invoked(operation, Some(command));
                    self.session_commands.insert(key, SessionCommand { operation, is_answered: false });
                }
                PendingRequest::InSession { operation, stamp: *stamp, command: command.clone() }
            }
            NodeInput::Read { query, .. } => match KvQuery::decode(query) {
                Ok(query) => {
                    let operation = self.new_operation();
                    ctx.checker.invoked(operation, None);
                    PendingRequest::Query { operation, query }
                }
                Err(_) => PendingRequest::Other,
            },
            NodeInput::ReadLocal { query, .. } => {
                KvQuery::decode(query).map_or(PendingRequest::Other, PendingRequest::LocalQuery)
            }
            _ => PendingRequest::Other,
        };
        self.pending.insert((host, ticket), pending);
    }

    /// Passes the answer to a driver's request to the safety checker.
    fn check_answer(
        &mut self,
        ctx: &mut Context<'_>,
        host: usize,
        ticket: Ticket,
        outcome: &ClientOutcome,
    ) -> CheckResult {
        let Some(pending) = self.pending.remove(&(host, ticket)) else { return Ok(()) };
        match (pending, outcome) {
            (PendingRequest::Command { operation, command }, ClientOutcome::Applied { position, reply }) => {
                ctx.checker.write_returned(operation, &command, *position, reply)
            }
            (
                PendingRequest::Command { operation, command },
                ClientOutcome::NotLeader { .. } | ClientOutcome::Busy { .. } | ClientOutcome::NotApplied { .. },
            ) => ctx.checker.refused(operation, Some(&command)),
            (PendingRequest::Command { operation, .. }, _) => {
                ctx.checker.outcome_unknown(operation);
                Ok(())
            }
            (PendingRequest::InSession { operation, stamp, command }, ClientOutcome::Applied { position, reply }) => {
                ctx.checker.replied_in_session(operation, *position, reply)?;
                let sent = self.session_commands.get_mut(&(stamp.session, stamp.number));
                match sent.filter(|sent| !sent.is_answered) {
                    Some(sent) => {
                        sent.is_answered = true;
                        ctx.checker.write_returned(operation, &command, *position, reply)
                    }
                    None => Ok(()),
                }
            }
            (PendingRequest::Query { operation, query }, ClientOutcome::Value { index, reply }) => {
                ctx.checker.read_returned(operation, &query, *index, reply)
            }
            (PendingRequest::Query { operation, .. }, _) => ctx.checker.refused(operation, None),
            (PendingRequest::LocalQuery(query), ClientOutcome::Value { index, reply }) => {
                ctx.checker.local_read(node_id(host), &query, *index, reply)
            }
            (PendingRequest::InSession { .. } | PendingRequest::LocalQuery(_) | PendingRequest::Other, _) => Ok(()),
        }
    }

    /// Reports a node's output to the driver. Returns the output if the simulator must still
    /// execute it.
    pub(in crate::sim) fn route_output(
        &mut self,
        ctx: &mut Context<'_>,
        host: usize,
        output: NodeOutput,
    ) -> Checked<Option<NodeOutput>> {
        if self.follows_plan
            && let NodeOutput::Answer(ticket, _) | NodeOutput::Frozen(ticket, _) | NodeOutput::Transferred(ticket, _) =
                &output
            && !self.pending.contains_key(&(host, *ticket))
        {
            // This answer is for one of the plan's simulated clients, not for the driver.
            return Ok(Some(output));
        }
        let kind = match output {
            NodeOutput::Answer(ticket, outcome) => {
                self.check_answer(ctx, host, ticket, &outcome)?;
                HostEventKind::Answered(ticket, outcome)
            }
            NodeOutput::Frozen(ticket, state) => HostEventKind::Frozen(ticket, state),
            NodeOutput::Transferred(ticket, outcome) => HostEventKind::Transferred(ticket, outcome),
            NodeOutput::Event(event) => {
                self.notify(ctx, host, HostEventKind::Event(event.clone()));
                return Ok(Some(NodeOutput::Event(event)));
            }
            NodeOutput::Applied { index, command } => {
                self.notify(ctx, host, HostEventKind::Applied(index, command.clone()));
                return Ok(Some(NodeOutput::Applied { index, command }));
            }
            output => return Ok(Some(output)),
        };
        self.notify(ctx, host, kind);
        Ok(None)
    }
}
