//! The simulated clients: their operations, choice of node, timeouts and responses (paper §8).
//!
//! Each client has one open operation at a time. Values and deltas are unique, so every response
//! identifies the write that it comes from. A client whose operation has an unknown outcome
//! continues under a new identity. An operation ends only once for its client, which ignores later
//! responses.

mod history;
mod local_reads;
mod sessions;

use std::collections::BTreeMap;

use bytes::Bytes;

pub(crate) use self::history::HistorySink;
use self::history::HistoryWriter;
pub(super) use self::local_reads::LocalReads;
use self::sessions::InSession;
use super::context::{Checked, Context};
use super::coverage::Situation;
use super::events::{Action, SimEvent};
use super::host::{Host, Hosts, host_index, node_id};
use super::plan::{RunPlan, Stream};
use crate::machine::kv::{KvCommand, KvQuery, KvReply};
use crate::machine::sessions::SessionRequest;
use crate::node::{ClientOutcome, Node, NodeInput, NodeOutput};
use crate::raft::rng::Rng;
use crate::raft::{LogPosition, NodeId};
use crate::safety::history::Call;
use crate::safety::wing_gong::{KeyEffect, SearchResult};
use crate::safety::{CheckResult, Property, Violation, violation, wing_gong};
use crate::util::mutants;

/// The number of operations on one key before clients move on to a new key.
const OPERATIONS_PER_KEY: u64 = 60;

/// The maximum number of steps in the linearizability search for one key.
const SEARCH_STEPS: usize = 100_000;

/// How an operation ends for its client.
#[derive(Clone, Debug)]
pub(super) enum Response {
    /// A node answered.
    Outcome(ClientOutcome),
    /// The client's timeout expired without a response.
    Timeout,
    /// The node crashed before it answered.
    Disconnected,
}

impl Response {
    /// Returns whether this response guarantees that the command had no effect and never will.
    const fn is_refusal(&self) -> bool {
        matches!(
            self,
            Self::Outcome(
                ClientOutcome::NotLeader { .. } | ClientOutcome::Busy { .. } | ClientOutcome::NotApplied { .. }
            )
        )
    }
}

#[derive(Clone, Debug)]
enum Request {
    Command(KvCommand, Bytes),
    Query(KvQuery, Bytes),
    /// Opens a session.
    Open,
}

impl Request {
    /// Returns the key and call to record in a history, or `None` if the format cannot represent
    /// them.
    fn recorded(&self) -> Option<(Bytes, Call)> {
        match self {
            Self::Command(command, _) => Some(Call::from_command(command)),
            Self::Query(query, _) => Call::from_query(query),
            Self::Open => None,
        }
    }
}

#[derive(Clone, Debug)]
struct Operation {
    client: usize,
    request: Request,
    invoked_us: u64,
    /// The retry state, if the operation is a session command.
    in_session: Option<InSession>,
}

#[derive(Clone, Debug, Default)]
struct Client {
    /// The id of the operation that the client is waiting for.
    open: Option<u64>,
    /// The host that the client believes to be the leader.
    leader: Option<usize>,
    /// The client's session id and the sequence number of its last command.
    session: Option<(u64, u64)>,
}

/// All clients of a run.
pub(super) struct Clients<'a> {
    rng: Rng,
    /// The random stream that chooses when to read from nodes that missed a leader change.
    stale_read_rng: Rng,
    states: Vec<Client>,
    operations: BTreeMap<u64, Operation>,
    /// The number of operations started so far. This is also the id of the newest operation.
    invoked: u64,
    /// The number of operations that clients may still start.
    remaining: u64,
    answered: u64,
    /// The number of operations so far on each slot of the key set. A slot moves on to a new key
    /// every `OPERATIONS_PER_KEY` operations.
    slot_uses: Vec<u64>,
    /// The last value that a client saw in each key.
    last_seen: BTreeMap<Bytes, Option<Bytes>>,
    /// The operations whose clients have timed out. Their nodes may still answer them.
    timed_out: BTreeMap<u64, Request>,
    /// The operations on each key, for the linearizability search at the end of the run.
    histories: BTreeMap<Bytes, Vec<wing_gong::KeyOperation>>,
    probes_answered: u64,
    history: HistoryWriter<'a>,
    /// The start time of the first write since the last call to `take_first_write_us`.
    #[cfg(test)]
    first_write_us: Option<u64>,
}

impl<'a> Clients<'a> {
    pub(super) fn new(plan: &RunPlan) -> Self {
        Self {
            rng: plan.rng(Stream::Clients),
            stale_read_rng: plan.rng(Stream::FormerLeaders),
            // Add extra clients. One probes the cluster after healing. Each node also gets one,
            // which reads from the node after a leader change.
            states: vec![Client::default(); (plan.clients + 1 + plan.all_nodes()) as usize],
            operations: BTreeMap::new(),
            invoked: 0,
            remaining: plan.operations,
            answered: 0,
            slot_uses: vec![0; plan.keys as usize],
            last_seen: BTreeMap::new(),
            timed_out: BTreeMap::new(),
            histories: BTreeMap::new(),
            probes_answered: 0,
            history: HistoryWriter::default(),
            #[cfg(test)]
            first_write_us: None,
        }
    }

    pub(super) const fn invoked(&self) -> u64 {
        self.invoked
    }

    pub(super) fn answered(&self) -> u64 {
        self.answered
    }

    /// Returns the key that is currently in use at position `slot` of the key set. Counter keys
    /// begin with `c`, and other keys with `k`.
    fn key(&self, slot: u64, letter: char) -> Bytes {
        let generation = self.slot_uses[slot as usize] / OPERATIONS_PER_KEY;
        Bytes::from(format!("{letter}{slot}.{generation}"))
    }

    /// Returns the number of acknowledged probes. A probe is a write that tests whether the healed
    /// cluster makes progress.
    pub(super) fn probes_answered(&self) -> u64 {
        self.probes_answered
    }

    pub(super) fn enable_history(&mut self, sink: HistorySink<'a>) {
        self.history = HistoryWriter::new(sink);
    }

    #[cfg(test)]
    pub(super) const fn take_first_write_us(&mut self) -> Option<u64> {
        self.first_write_us.take()
    }

    /// Starts a client's next operation, unless it already has one open or the fault phase is over.
    pub(super) fn invoke(&mut self, ctx: &mut Context<'_>, client: usize) {
        if ctx.is_healing() || self.remaining == 0 || self.states[client].open.is_some() {
            return;
        }
        self.remaining -= 1;
        self.invoked += 1;
        let request = if self.needs_session(client, &ctx.plan) { Request::Open } else { self.draw_request(&ctx.plan) };
        let host = self.draw_host(&ctx.plan, client, &request);
        let wait_us = self.rng.below(3_000);
        self.begin(ctx, client, request, host, wait_us);
    }

    /// Starts a probe, which is a write that tests whether the healed cluster makes progress. Does
    /// nothing while the previous probe is open.
    pub(super) fn probe(&mut self, ctx: &mut Context<'_>, choose_host: impl FnOnce() -> Option<usize>) {
        let client = probe_client(&ctx.plan);
        if self.states[client].open.is_some() {
            return;
        }
        self.invoked += 1;
        let command =
            KvCommand::Set { key: Bytes::from_static(b"probe"), value: Bytes::from(format!("p{}", self.invoked)) };
        let bytes = command.encode();
        let request = Request::Command(command, bytes);
        let fallback = self.draw_host(&ctx.plan, client, &request);
        let wait_us = self.rng.below(3_000);
        self.begin(ctx, client, request, choose_host().unwrap_or(fallback), wait_us);
    }

    /// Stops waiting for the open probe write, so that another can start.
    pub(super) fn abandon_probe(&mut self, plan: &RunPlan) {
        self.states[probe_client(plan)].open = None;
    }

    fn draw_host(&mut self, plan: &RunPlan, client: usize, request: &Request) -> usize {
        let random_host = self.rng.below(plan.all_nodes()) as usize;
        let picks_random = self.rng.chance(1, 4) || (matches!(request, Request::Query(..)) && self.rng.chance(1, 2));
        self.states[client].leader.filter(|_| !picks_random).unwrap_or(random_host)
    }

    fn draw_request(&mut self, plan: &RunPlan) -> Request {
        let operation = self.invoked;
        let slot = self.rng.below(plan.keys);
        self.slot_uses[slot as usize] += 1;
        let is_counter = self.rng.chance(1, 4);
        let key = self.key(slot, if is_counter { 'c' } else { 'k' });
        let mut value = format!("v{operation}").into_bytes();
        if plan.value_bytes > 0 {
            value.resize(value.len().max(self.rng.below(plan.value_bytes) as usize), b'.');
        }
        let value = Bytes::from(value);
        let delta = operation.cast_signed();
        let last_seen = self.last_seen.get(&key).cloned().flatten();
        let command = match self.rng.below(20) {
            0..=5 if is_counter => KvCommand::Incr { key, delta },
            0..=5 => KvCommand::Set { key, value },
            6..=7 => KvCommand::Incr { key, delta },
            8..=10 => KvCommand::Cas { key, expected: last_seen, new: value },
            11 => KvCommand::Cas { key, expected: None, new: value },
            12..=13 => KvCommand::Delete { key },
            14 => {
                let limit = 1 + self.rng.below(6);
                let prefix = Bytes::from(format!("k{slot}"));
                let query = KvQuery::List { prefix, limit };
                let bytes = query.encode();
                return Request::Query(query, bytes);
            }
            _ => {
                let query = KvQuery::Get { key };
                let bytes = query.encode();
                return Request::Query(query, bytes);
            }
        };
        let bytes = command.encode();
        Request::Command(command, bytes)
    }

    /// Reads `key` from `host` after `wait_us`. Each host has one client for such reads. Returns
    /// false if that client already has an open operation.
    pub(super) fn read_from(&mut self, ctx: &mut Context<'_>, key: &Bytes, host: usize, wait_us: u64) -> bool {
        let client = probe_client(&ctx.plan) + 1 + host;
        if self.states[client].open.is_some() {
            return false;
        }
        self.invoked += 1;
        let query = KvQuery::Get { key: key.clone() };
        let bytes = query.encode();
        self.begin(ctx, client, Request::Query(query, bytes), host, wait_us);
        true
    }

    /// Reads `key` from outdated nodes after a write to it was acknowledged at `position`. Also
    /// reads from some nodes that have not yet applied the write.
    ///
    /// A node is outdated if it still leads an earlier term or follows such a leader. Its result
    /// must not be older than the write (paper §8, thesis 6.4). Ordinary clients almost never reach
    /// such a node at the right time.
    fn read_from_stale_nodes(&mut self, ctx: &mut Context<'_>, hosts: &Hosts, position: LogPosition, key: &Bytes) {
        let LogPosition { index, term } = position;
        for host in 0..hosts.len() {
            let Some(status) = hosts[host].node().map(Node::status) else { continue };
            let leader: Option<NodeId> = status.leader;
            let is_outdated = status.hard_state.current_term < term && leader.is_some();
            let is_behind = status.applied < index && leader.is_some();
            if !(is_outdated || (is_behind && self.stale_read_rng.chance(1, 8))) {
                continue;
            }
            // Delay some reads, so that they arrive just as the node learns of the new leader.
            let wait_us = self.stale_read_rng.below(2) * self.stale_read_rng.below(60_000);
            if self.read_from(ctx, key, host, wait_us) && is_outdated {
                let leads = leader == Some(node_id(host));
                ctx.coverage.hit(if leads { Situation::ReadAtFormerLeader } else { Situation::ReadAtFormerFollower });
            }
        }
    }

    /// Registers the newest operation, and schedules its arrival and its timeout.
    fn begin(&mut self, ctx: &mut Context<'_>, client: usize, request: Request, host: usize, wait_us: u64) {
        let number = self.invoked;
        let command = match &request {
            Request::Command(_, bytes) => Some(bytes.clone()),
            Request::Query(..) | Request::Open => None,
        };
        let in_session = command.as_ref().and_then(|_| self.next_session_command(client, host));
        self.history.invoked(ctx.now_us(), client, node_id(host), || request.recorded());
        self.states[client].open = Some(number);
        self.operations.insert(number, Operation { client, request, invoked_us: ctx.now_us(), in_session });
        #[cfg(test)]
        if command.is_some() {
            self.first_write_us.get_or_insert_with(|| ctx.now_us());
        }
        ctx.checker.invoked(number, command.as_deref());
        ctx.schedule(wait_us, SimEvent::RequestArrives { operation: number, host });
        ctx.schedule(ctx.plan.response_timeout_us, SimEvent::ClientTimeout { operation: number });
    }

    /// Delivers a client's request to a node.
    pub(super) fn deliver_request(
        &mut self,
        ctx: &mut Context<'_>,
        hosts: &mut Hosts,
        operation: u64,
        host: usize,
    ) -> Option<Action> {
        let ticket = hosts[host].ticket(operation);
        let pending = self.operations.get(&operation);
        let (Some(ticket), Some(pending)) = (ticket, pending) else {
            // Either the node is down or the client has timed out, so the request has no effect.
            self.respond(ctx, operation, Response::Outcome(ClientOutcome::NotLeader { leader: None }));
            return None;
        };
        let input = match &pending.request {
            Request::Command(_, bytes) => match &pending.in_session {
                Some(sent) if !mutants::on("retry_without_session") => {
                    NodeInput::InSession { ticket, request: sent.request(bytes) }
                }
                Some(_) | None => NodeInput::Submit { ticket, command: bytes.clone() },
            },
            Request::Open => NodeInput::InSession { ticket, request: SessionRequest::Open },
            // Half of the reads ask to use the lease, which has no effect if leases are disabled.
            Request::Query(_, bytes) => {
                let by_lease = operation.is_multiple_of(2) && hosts[host].lease_settings_agree();
                NodeInput::Read { by_lease, ticket, query: bytes.clone() }
            }
        };
        let is_new_leader = hosts[host].leader_term().is_some_and(|term| {
            ctx.checker.committed_term(ctx.checker.commit_index()).is_none_or(|committed| committed < term)
        });
        ctx.coverage.hit_if(Situation::ReadBeforeOwnCommit, is_new_leader && matches!(input, NodeInput::Read { .. }));
        if matches!(input, NodeInput::Read { by_lease: true, .. }) && ctx.plan.options.leases {
            let holds_lease = hosts[host].node().is_some_and(Node::holds_lease);
            ctx.coverage.hit_if(Situation::ReadByLease, holds_lease);
            ctx.coverage.hit_if(Situation::ReadWithoutLease, !holds_lease && hosts[host].leader_term().is_some());
        }
        Some(Action::Input { host, input })
    }

    /// Sends a response to a client.
    pub(super) fn respond(&mut self, ctx: &mut Context<'_>, operation: u64, response: Response) {
        // Some responses are lost, so that their clients time out.
        if self.rng.chance(1, 100) {
            return;
        }
        let wait_us = self.rng.below(3_000);
        ctx.schedule(wait_us, SimEvent::Respond { operation, response });
    }

    /// Handles a response or a timeout at the client.
    pub(super) fn on_response(
        &mut self,
        ctx: &mut Context<'_>,
        hosts: &Hosts,
        operation: u64,
        response: Response,
    ) -> CheckResult {
        let Some(response) = self.retry_in_session(ctx, operation, response)? else { return Ok(()) };
        let Some(pending) = self.operations.remove(&operation) else {
            return self.on_late_response(ctx, operation, &response);
        };
        let client = pending.client;
        self.states[client].open = None;
        if ctx.is_memory_corrupted() {
            return Ok(());
        }
        self.answered += u64::from(!matches!(pending.request, Request::Open));
        let now_us = ctx.now_us();
        ctx.log(|| format!("c{client} operation {operation}: {}", describe(&response)));
        self.history.ended(now_us, operation, &response);
        match (&pending.request, response) {
            (Request::Command(command, bytes), Response::Outcome(ClientOutcome::Applied { position, reply })) => {
                ctx.coverage.hit(Situation::WriteAcknowledged);
                ctx.checker.write_returned(operation, bytes, position, &reply)?;
                let reply = decode_reply(operation, &reply)?;
                count_reply(ctx, &reply);
                self.remember_value(command, &reply);
                let (KvCommand::Set { key, .. }
                | KvCommand::Delete { key }
                | KvCommand::Cas { key, .. }
                | KvCommand::Incr { key, .. }) = command;
                self.read_from_stale_nodes(ctx, hosts, position, key);
                self.record(&pending, Some(now_us), Some(&reply));
                self.probes_answered += u64::from(client == probe_client(&ctx.plan));
            }
            (Request::Query(query, _), Response::Outcome(ClientOutcome::Value { index, reply })) => {
                ctx.checker.read_returned(operation, query, index, &reply)?;
                let reply = decode_reply(operation, &reply)?;
                count_reply(ctx, &reply);
                self.record(&pending, Some(now_us), Some(&reply));
            }
            (Request::Command(_, bytes), response) if response.is_refusal() => {
                ctx.checker.refused(operation, Some(bytes))?;
                self.on_refusal(ctx, client, &response);
            }
            (Request::Open, response) => self.on_open_response(ctx, operation, client, &response),
            (Request::Command(..), _) => {
                ctx.coverage.hit(Situation::WriteUnknown);
                ctx.checker.outcome_unknown(operation);
                self.record(&pending, None, None);
                // Keep the request so that a late answer can be checked. Skip session commands:
                // they are retried, and an answer to one attempt proves nothing about the others.
                if pending.in_session.is_none() {
                    self.timed_out.insert(operation, pending.request);
                }
                self.states[client].leader = None;
            }
            (Request::Query(..), response) => {
                ctx.coverage.hit(Situation::ReadFailed);
                ctx.checker.refused(operation, None)?;
                if let Response::Outcome(ClientOutcome::NotLeader { leader }) = response {
                    self.states[client].leader = leader.map(host_index);
                }
                self.timed_out.insert(operation, pending.request);
            }
        }
        let think_us = self.rng.below(2 * ctx.plan.think_us) + 1;
        if (client as u64) < ctx.plan.clients {
            ctx.schedule(think_us, SimEvent::Invoke { client });
        }
        Ok(())
    }

    fn on_refusal(&mut self, ctx: &mut Context<'_>, client: usize, response: &Response) {
        match response {
            Response::Outcome(ClientOutcome::NotLeader { leader }) => {
                ctx.coverage.hit(Situation::WriteRefused);
                self.states[client].leader = leader.map(host_index);
            }
            Response::Outcome(ClientOutcome::Busy { .. }) => ctx.coverage.hit(Situation::WriteBusy),
            _ => ctx.coverage.hit(Situation::EntryReplaced),
        }
    }

    /// Checks an answer that arrives after its client has timed out. Even a late answer must be
    /// correct.
    fn on_late_response(&mut self, ctx: &mut Context<'_>, operation: u64, response: &Response) -> CheckResult {
        let Some(request) = self.timed_out.remove(&operation) else { return Ok(()) };
        match (request, response) {
            (Request::Command(..), Response::Outcome(ClientOutcome::Applied { .. })) => {
                ctx.coverage.hit(Situation::AnswerTooLate);
                ctx.coverage.hit(Situation::UnknownButCommitted);
                Ok(())
            }
            (Request::Command(_, bytes), response) if response.is_refusal() => ctx.checker.refused_late(&bytes),
            (Request::Query(query, _), Response::Outcome(ClientOutcome::Value { index, reply })) => {
                ctx.coverage.hit(Situation::AnswerTooLate);
                ctx.checker.read_returned_late(operation, &query, *index, reply)
            }
            _ => Ok(()),
        }
    }

    fn remember_value(&mut self, command: &KvCommand, reply: &KvReply) {
        let (key, value) = match (command, reply) {
            (KvCommand::Set { key, value }, _) => (key, Some(value.clone())),
            (KvCommand::Delete { key }, _) => (key, None),
            (KvCommand::Cas { key, new, .. }, KvReply::Swapped { swapped: true, .. }) => (key, Some(new.clone())),
            (KvCommand::Cas { key, .. }, KvReply::Swapped { current, .. }) => (key, current.clone()),
            (KvCommand::Incr { key, .. }, KvReply::Number(sum)) => (key, Some(Bytes::from(sum.to_string()))),
            _ => return,
        };
        self.last_seen.insert(key.clone(), value);
    }

    fn push_history(&mut self, key: &Bytes, invoked_us: u64, returned: Option<u64>, effect: KeyEffect) {
        let operation = wing_gong::KeyOperation { invoked: invoked_us, returned, effect };
        self.histories.entry(key.clone()).or_default().push(operation);
    }

    /// Adds an operation to its key's history. `returned` is `None` if the outcome is unknown.
    fn record(&mut self, operation: &Operation, returned: Option<u64>, reply: Option<&KvReply>) {
        let at_us = operation.invoked_us;
        match &operation.request {
            Request::Command(command, _) => match command {
                KvCommand::Set { key, value } => self.push_history(key, at_us, returned, KeyEffect::Set(value.clone())),
                KvCommand::Delete { key } => {
                    let existed = reply.and_then(|reply| match reply {
                        KvReply::Deleted(existed) => Some(*existed),
                        _ => None,
                    });
                    self.push_history(key, at_us, returned, KeyEffect::Delete(existed));
                }
                KvCommand::Cas { key, expected, new } => {
                    let swapped = reply.and_then(|reply| match reply {
                        KvReply::Swapped { swapped, .. } => Some(*swapped),
                        _ => None,
                    });
                    let effect = KeyEffect::Cas { expected: expected.clone(), new: new.clone(), swapped };
                    self.push_history(key, at_us, returned, effect);
                }
                KvCommand::Incr { key, delta } => {
                    let sum = reply.map(|reply| match reply {
                        KvReply::Number(sum) => Some(*sum),
                        _ => None,
                    });
                    self.push_history(key, at_us, returned, KeyEffect::Incr { delta: *delta, sum });
                }
            },
            Request::Query(KvQuery::Get { key }, _) => {
                if let Some(KvReply::Value(value)) = reply {
                    self.last_seen.insert(key.clone(), value.clone());
                    self.push_history(key, at_us, returned, KeyEffect::Get(value.clone()));
                }
            }
            Request::Query(KvQuery::List { .. } | KvQuery::Page(_), _) | Request::Open => {}
        }
    }

    /// Searches each key's history for a linearization, without relying on the reported log
    /// indexes.
    pub(super) fn search_histories(&mut self, ctx: &mut Context<'_>) -> CheckResult {
        for (_, operation) in std::mem::take(&mut self.operations) {
            self.record(&operation, None, None);
        }
        for (key, operations) in &self.histories {
            match wing_gong::search(operations, SEARCH_STEPS) {
                SearchResult::Linearizable => ctx.coverage.hit(Situation::SearchDecided),
                SearchResult::Undecided => {}
                SearchResult::Impossible(stuck) => {
                    return violation(Property::Linearizability, || {
                        format!(
                            "no order of the operations on {key:?} explains what clients saw; stuck before {stuck:?}"
                        )
                    });
                }
            }
        }
        Ok(())
    }

    /// Adds the read results in `outputs` to the history. These are a node's last outputs before a
    /// violation, so one of the results may be the evidence for it.
    pub(super) fn record_last_answers(&mut self, ctx: &Context<'_>, host: &Host, outputs: &[NodeOutput]) {
        for output in outputs {
            if let NodeOutput::Answer(ticket, outcome @ ClientOutcome::Value { .. }) = output
                && let Some(operation) = host.operation_of(*ticket)
            {
                self.history.ended(ctx.now_us(), operation, &Response::Outcome(outcome.clone()));
            }
        }
    }

    /// Closes the history at the end of a run, and adds the run's session events to the coverage.
    pub(super) fn finish(&mut self, ctx: &mut Context<'_>) {
        self.history.close(ctx.now_us());
        let seen = ctx.checker.session_stats();
        ctx.coverage.hit_if(Situation::CommandRepeated, seen.repeated > 0);
        ctx.coverage.hit_if(Situation::SessionExpired, seen.expired > 0);
        ctx.coverage.hit_if(Situation::SessionReplaced, seen.replaced > 0);
    }
}

/// Returns the index of the client that writes to the healed cluster.
const fn probe_client(plan: &RunPlan) -> usize {
    plan.clients as usize
}

/// Updates the coverage counters from a key-value reply.
fn count_reply(ctx: &mut Context<'_>, reply: &KvReply) {
    let situation = match reply {
        KvReply::Swapped { swapped: true, .. } => Situation::CasSwapped,
        KvReply::Swapped { .. } => Situation::CasNotSwapped,
        KvReply::Number(_) => Situation::IncrCounted,
        KvReply::Deleted(true) => Situation::DeleteFound,
        KvReply::Entries(..) => Situation::ListAnswered,
        _ => return,
    };
    ctx.coverage.hit(situation);
}

fn decode_reply(operation: u64, reply: &[u8]) -> Checked<KvReply> {
    KvReply::decode(reply).map_err(|error| {
        Box::new(Violation {
            property: Property::Linearizability,
            evidence: format!("the reply to operation {operation} cannot be decoded: {error}"),
        })
    })
}

fn describe(response: &Response) -> String {
    match response {
        Response::Outcome(ClientOutcome::Applied { position, .. }) => format!("applied at {position}"),
        Response::Outcome(ClientOutcome::Value { index, .. }) => format!("read at {index}"),
        Response::Outcome(ClientOutcome::NotLeader { leader: Some(leader) }) => format!("not the leader, {leader} is"),
        Response::Outcome(ClientOutcome::NotLeader { leader: None }) => "not the leader".to_owned(),
        Response::Outcome(ClientOutcome::Busy { .. }) => "busy".to_owned(),
        Response::Outcome(ClientOutcome::NotApplied { .. }) => "not applied".to_owned(),
        Response::Outcome(ClientOutcome::Unknown { .. }) => "unknown".to_owned(),
        Response::Outcome(ClientOutcome::SessionExpired) => "the session has expired".to_owned(),
        Response::Outcome(ClientOutcome::ReadFailed { .. }) => "read failed".to_owned(),
        Response::Timeout => "timeout".to_owned(),
        Response::Disconnected => "the node crashed".to_owned(),
    }
}
