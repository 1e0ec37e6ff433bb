//! The simulated clients: their operations, choice of node, timeouts and responses (paper §8).
//!
//! Each client has one open operation at a time. Values and deltas are unique, so every response
//! identifies the write that it comes from. A client whose operation has an unknown outcome
//! continues under a new identity. An operation ends only once for its client, which ignores later
//! responses.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::coverage::Situation;
use super::plan::{RunPlan, Stream};
use super::sessions::InSession;
use super::world::{SimEvent, World};
use crate::check::wing_gong::{self, KeyEffect, SearchResult};
use crate::check::{CheckResult, Property, broken, history};
use crate::machine::kv::{KvCommand, KvQuery, KvReply};
use crate::machine::sessions::SessionRequest;
use crate::node::{ClientOutcome, Node, NodeInput};
use crate::raft::rng::Rng;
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
pub(super) enum Request {
    Command(KvCommand, Bytes),
    Query(KvQuery, Bytes),
    /// Opens a session.
    Open,
}

impl Request {
    /// Returns the key and call to record in a history, or `None` if the format cannot represent
    /// them.
    fn recorded(&self) -> Option<(Bytes, history::Call)> {
        match self {
            Self::Command(command, _) => Some(history::Call::of_command(command)),
            Self::Query(query, _) => history::Call::of_query(query),
            Self::Open => None,
        }
    }
}

#[derive(Clone, Debug)]
pub(super) struct Operation {
    pub(super) client: usize,
    pub(super) request: Request,
    invoked_us: u64,
    /// Whether the request has reached a running node.
    arrived: bool,
    /// The retry state, if the operation is a session command.
    pub(super) in_session: Option<InSession>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Client {
    open: Option<u64>,
    pub(super) leader: Option<usize>,
    /// The client's session id and the sequence number of its last command.
    pub(super) session: Option<(u64, u64)>,
}

/// All clients of a run.
pub(super) struct Workload {
    pub(super) rng: Rng,
    pub(super) clients: Vec<Client>,
    pub(super) operations: BTreeMap<u64, Operation>,
    /// The number of operations started so far, which is also the number of the newest one.
    invoked: u64,
    /// The number of operations that clients may still start.
    remaining: u64,
    answered: u64,
    /// The number of operations on each key slot so far.
    used: Vec<u64>,
    /// The last value that a client saw in each key.
    last_seen: BTreeMap<Bytes, Option<Bytes>>,
    /// The operations whose clients have timed out. Their nodes may still answer them.
    given_up: BTreeMap<u64, Request>,
    histories: BTreeMap<Bytes, Vec<wing_gong::KeyOperation>>,
    probe_answered: u64,
}

impl Workload {
    pub(super) fn new(plan: &RunPlan) -> Self {
        Self {
            rng: plan.rng(Stream::Clients),
            // Add one client that probes the cluster after healing, and one client per node that
            // reads from that node after a leader change.
            clients: vec![Client::default(); (plan.clients + 1 + plan.all_nodes()) as usize],
            operations: BTreeMap::new(),
            invoked: 0,
            remaining: plan.operations,
            answered: 0,
            used: vec![0; plan.keys as usize],
            last_seen: BTreeMap::new(),
            given_up: BTreeMap::new(),
            histories: BTreeMap::new(),
            probe_answered: 0,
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
    pub(super) fn key(&self, slot: u64, letter: char) -> Bytes {
        let generation = self.used[slot as usize] / OPERATIONS_PER_KEY;
        Bytes::from(format!("{letter}{slot}.{generation}"))
    }

    /// Returns the number of acknowledged writes of the client that probes the healed cluster.
    pub(super) fn probes_answered(&self) -> u64 {
        self.probe_answered
    }

    fn draw(&mut self, plan: &RunPlan) -> Request {
        let operation = self.invoked;
        let slot = self.rng.below(plan.keys);
        self.used[slot as usize] += 1;
        let number = self.rng.chance(1, 4);
        let key = self.key(slot, if number { 'c' } else { 'k' });
        let mut value = format!("v{operation}").into_bytes();
        if plan.value_bytes > 0 {
            value.resize(value.len().max(self.rng.below(plan.value_bytes) as usize), b'.');
        }
        let value = Bytes::from(value);
        let delta = operation.cast_signed();
        let last_seen = self.last_seen.get(&key).cloned().flatten();
        let command = match self.rng.below(20) {
            0..=5 if number => KvCommand::Incr { key, delta },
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
            Request::Query(KvQuery::List { .. }, _) | Request::Open => {}
        }
    }

    fn learn(&mut self, command: &KvCommand, reply: &KvReply) {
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
}

impl World<'_> {
    /// Starts a client's next operation, unless it already has one open.
    pub(super) fn invoke(&mut self, client: usize) {
        let is_probe = client as u64 == self.plan.clients;
        let workload = &mut self.workload;
        if (!is_probe && (self.healing.has_begun() || workload.remaining == 0))
            || workload.clients[client].open.is_some()
        {
            return;
        }
        workload.remaining = workload.remaining.saturating_sub(u64::from(!is_probe));
        workload.invoked += 1;
        let number = workload.invoked;
        let request = if is_probe {
            let command =
                KvCommand::Set { key: Bytes::from_static(b"probe"), value: Bytes::from(format!("p{number}")) };
            let bytes = command.encode();
            Request::Command(command, bytes)
        } else if workload.needs_session(client, &self.plan) {
            Request::Open
        } else {
            workload.draw(&self.plan)
        };
        let count = self.hosts.len() as u64;
        let random_host = workload.rng.below(count) as usize;
        let picks_random =
            workload.rng.chance(1, 4) || (matches!(request, Request::Query(..)) && workload.rng.chance(1, 2));
        let host = workload.clients[client].leader.filter(|_| !picks_random).unwrap_or(random_host);
        let host = if is_probe { self.healing.probe_target(&self.hosts).unwrap_or(host) } else { host };
        let wait_us = workload.rng.below(3_000);
        self.begin(client, request, host, wait_us);
    }

    /// Makes a client read `key` from `host` after `wait_us`. Returns false if the client already
    /// has an open operation.
    pub(super) fn read_at(&mut self, client: usize, key: &Bytes, host: usize, wait_us: u64) -> bool {
        if self.workload.clients[client].open.is_some() {
            return false;
        }
        self.workload.invoked += 1;
        let query = KvQuery::Get { key: key.clone() };
        let bytes = query.encode();
        self.begin(client, Request::Query(query, bytes), host, wait_us);
        true
    }

    /// Registers the newest operation, and schedules its arrival and its timeout.
    fn begin(&mut self, client: usize, request: Request, host: usize, wait_us: u64) {
        let workload = &mut self.workload;
        let number = workload.invoked;
        let command = match &request {
            Request::Command(_, bytes) => Some(bytes.clone()),
            Request::Query(..) | Request::Open => None,
        };
        let in_session = command.as_ref().and_then(|_| workload.next_session_command(client, host));
        self.history.invoked(self.now_us, client, Self::id(host), || request.recorded());
        workload.clients[client].open = Some(number);
        workload
            .operations
            .insert(number, Operation { client, request, invoked_us: self.now_us, arrived: false, in_session });
        if command.is_some() {
            self.stalls.write_begins(self.now_us);
        }
        self.checker.invoked(number, command.as_deref());
        self.schedule(wait_us, SimEvent::RequestArrives { operation: number, host });
        self.schedule(self.plan.response_timeout_us, SimEvent::GiveUp { operation: number });
    }

    /// Makes a client stop waiting for its open operation.
    pub(super) fn abandon(&mut self, client: usize) {
        self.workload.clients[client].open = None;
    }

    /// Delivers a client's request to a node.
    pub(super) fn arrive(&mut self, operation: u64, host: usize) -> CheckResult {
        let ticket = self.hosts[host].ticket(operation);
        let pending = self.workload.operations.get_mut(&operation);
        let (Some(ticket), Some(pending)) = (ticket, pending) else {
            // Either the node is down or the client has timed out, so the request has no effect.
            self.respond(operation, Response::Outcome(ClientOutcome::NotLeader { leader: None }));
            return Ok(());
        };
        pending.arrived = true;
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
                let by_lease = operation.is_multiple_of(2) && self.hosts[host].settings.agree();
                NodeInput::Read { by_lease, ticket, query: bytes.clone() }
            }
        };
        let is_new_leader = self.hosts[host].leader_term().is_some_and(|term| {
            self.checker.committed_term(self.checker.frontier()).is_none_or(|committed| committed < term)
        });
        self.coverage.hit_if(Situation::ReadBeforeOwnCommit, is_new_leader && matches!(input, NodeInput::Read { .. }));
        if matches!(input, NodeInput::Read { by_lease: true, .. }) && self.plan.options.leases {
            let holds_lease = self.hosts[host].node().is_some_and(Node::holds_lease);
            self.coverage.hit_if(Situation::ReadByLease, holds_lease);
            self.coverage.hit_if(Situation::ReadWithoutLease, !holds_lease && self.hosts[host].leader_term().is_some());
        }
        self.send_input(host, input)
    }

    /// Forwards a node's answer to the client.
    pub(super) fn answer(&mut self, operation: u64, host: usize, outcome: ClientOutcome) {
        if matches!(outcome, ClientOutcome::Value { .. }) {
            let leads = self.hosts[host].leader_term().is_some();
            self.coverage.hit(if leads { Situation::ReadAtLeader } else { Situation::ReadAtFollower });
        }
        self.respond(operation, Response::Outcome(outcome));
    }

    /// Sends a response to a client.
    pub(super) fn respond(&mut self, operation: u64, response: Response) {
        // Some responses are lost, so that their clients time out.
        if self.workload.rng.chance(1, 100) {
            return;
        }
        let wait_us = self.workload.rng.below(3_000);
        self.schedule(wait_us, SimEvent::Respond { operation, response });
    }

    /// Handles the expiry of a client's timeout.
    pub(super) fn give_up(&mut self, operation: u64) -> CheckResult {
        self.on_response(operation, Response::Timeout)
    }

    /// Handles a response or a timeout at the client.
    pub(super) fn on_response(&mut self, operation: u64, response: Response) -> CheckResult {
        let Some(response) = self.retry_in_session(operation, response)? else { return Ok(()) };
        let Some(pending) = self.workload.operations.remove(&operation) else {
            return self.on_late_response(operation, &response);
        };
        let client = pending.client;
        self.workload.clients[client].open = None;
        if self.is_damaged_in_memory() {
            return Ok(());
        }
        self.workload.answered += u64::from(!matches!(pending.request, Request::Open));
        let now_us = self.now_us;
        self.trace.line(now_us, || format!("c{client} operation {operation}: {}", describe(&response)));
        self.history.ended(now_us, operation, &response);
        match (&pending.request, response) {
            (Request::Command(command, bytes), Response::Outcome(ClientOutcome::Applied { position, reply })) => {
                self.coverage.hit(Situation::WriteAcknowledged);
                self.stalls.write_acknowledged();
                self.checker.write_returned(operation, bytes, position, &reply)?;
                let reply = decoded(operation, &reply)?;
                self.count_reply(&reply);
                self.workload.learn(command, &reply);
                let (KvCommand::Set { key, .. }
                | KvCommand::Delete { key }
                | KvCommand::Cas { key, .. }
                | KvCommand::Incr { key, .. }) = command;
                self.read_from_former_leaders(position, key);
                self.workload.record(&pending, Some(now_us), Some(&reply));
                self.workload.probe_answered += u64::from(client as u64 == self.plan.clients);
            }
            (Request::Query(query, _), Response::Outcome(ClientOutcome::Value { index, reply })) => {
                self.checker.read_returned(operation, query, index, &reply)?;
                let reply = decoded(operation, &reply)?;
                self.count_reply(&reply);
                self.workload.record(&pending, Some(now_us), Some(&reply));
            }
            (Request::Command(_, bytes), response) if response.is_refusal() => {
                self.checker.refused(operation, Some(bytes))?;
                self.on_refusal(client, &response);
            }
            (Request::Open, response) => self.on_open_response(operation, client, &response),
            (Request::Command(..), _) => {
                self.coverage.hit(Situation::WriteUnknown);
                self.checker.unknown(operation);
                self.workload.record(&pending, None, None);
                // For a retried command, a late answer to one attempt proves nothing about the
                // others.
                if pending.in_session.is_none() {
                    self.workload.given_up.insert(operation, pending.request);
                }
                self.workload.clients[client].leader = None;
            }
            (Request::Query(..), response) => {
                self.coverage.hit(Situation::ReadFailed);
                self.checker.refused(operation, None)?;
                if let Response::Outcome(ClientOutcome::NotLeader { leader }) = response {
                    self.workload.clients[client].leader = leader.map(|id| id.0 as usize - 1);
                }
                self.workload.given_up.insert(operation, pending.request);
            }
        }
        let think_us = self.workload.rng.below(2 * self.plan.think_us) + 1;
        if (client as u64) < self.plan.clients {
            self.schedule(think_us, SimEvent::Invoke { client });
        }
        Ok(())
    }

    fn on_refusal(&mut self, client: usize, response: &Response) {
        match response {
            Response::Outcome(ClientOutcome::NotLeader { leader }) => {
                self.coverage.hit(Situation::WriteRefused);
                self.workload.clients[client].leader = leader.map(|id| id.0 as usize - 1);
            }
            Response::Outcome(ClientOutcome::Busy { .. }) => self.coverage.hit(Situation::WriteBusy),
            _ => self.coverage.hit(Situation::EntryReplaced),
        }
    }

    /// Checks an answer that arrives after its client has timed out, which must still be correct.
    fn on_late_response(&mut self, operation: u64, response: &Response) -> CheckResult {
        let Some(request) = self.workload.given_up.remove(&operation) else { return Ok(()) };
        match (request, response) {
            (Request::Command(..), Response::Outcome(ClientOutcome::Applied { .. })) => {
                self.coverage.hit(Situation::AnswerTooLate);
                self.coverage.hit(Situation::UnknownButCommitted);
                Ok(())
            }
            (Request::Command(_, bytes), response) if response.is_refusal() => self.checker.refused_late(&bytes),
            (Request::Query(query, _), Response::Outcome(ClientOutcome::Value { index, reply })) => {
                self.coverage.hit(Situation::AnswerTooLate);
                self.checker.read_returned_late(operation, &query, *index, reply)
            }
            _ => Ok(()),
        }
    }

    /// Updates the coverage counters from a key-value reply.
    fn count_reply(&mut self, reply: &KvReply) {
        let situation = match reply {
            KvReply::Swapped { swapped: true, .. } => Situation::CasSwapped,
            KvReply::Swapped { .. } => Situation::CasNotSwapped,
            KvReply::Number(_) => Situation::IncrCounted,
            KvReply::Deleted(true) => Situation::DeleteFound,
            KvReply::Entries(..) => Situation::ListAnswered,
            _ => return,
        };
        self.coverage.hit(situation);
    }

    /// Searches each key's history for a linearization, without relying on the reported log
    /// indexes.
    pub(super) fn search_histories(&mut self) -> CheckResult {
        for (_, operation) in std::mem::take(&mut self.workload.operations) {
            self.workload.record(&operation, None, None);
        }
        for (key, operations) in &self.workload.histories {
            match wing_gong::search(operations, SEARCH_STEPS) {
                SearchResult::Linearizable => self.coverage.hit(Situation::SearchDecided),
                SearchResult::Undecided => {}
                SearchResult::Impossible(stuck) => {
                    return broken(Property::Linearizability, || {
                        format!(
                            "no order of the operations on {key:?} explains what clients saw; stuck before {stuck:?}"
                        )
                    });
                }
            }
        }
        Ok(())
    }
}

fn decoded(operation: u64, reply: &[u8]) -> Result<KvReply, Box<crate::check::Violation>> {
    KvReply::decode(reply).map_err(|error| {
        Box::new(crate::check::Violation {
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
