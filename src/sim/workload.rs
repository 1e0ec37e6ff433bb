//! Clients: their operations, which node they request, when they give up, and the responses they get (paper §8).
//!
//! Every client has one open operation at a time. Values and deltas are unique, so every response shows which write it
//! comes from. A client that does not know the outcome of its operation continues under a new name.
//!
//! Kept true: an operation ends once for its client; later responses are dropped.
//! Not here: whether the responses are right (`check/`).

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

/// Operations on one key before clients move on to a new key.
const OPERATIONS_A_KEY: u64 = 60;

/// Most steps of the linearizability search for one key.
const SEARCH_STEPS: usize = 100_000;

/// How an operation ends for its client.
#[derive(Clone, Debug)]
pub(super) enum Response {
    /// A node answered.
    Outcome(ClientOutcome),
    /// No response for as long as the client waits.
    Timeout,
    /// The node crashed before it answered.
    Disconnected,
}

impl Response {
    /// Whether a command had no effect and never will.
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
    /// Its form in a history; `None` for what the format does not have.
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
    /// Whether a node has accepted it.
    arrived: bool,
    /// If it is a command of a session.
    pub(super) in_session: Option<InSession>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Client {
    open: Option<u64>,
    pub(super) leader: Option<usize>,
    /// The session, and the number of its last command.
    pub(super) session: Option<(u64, u64)>,
}

/// All clients of a run.
pub(super) struct Workload {
    pub(super) rng: Rng,
    pub(super) clients: Vec<Client>,
    pub(super) operations: BTreeMap<u64, Operation>,
    /// Operations started so far; the number of the newest.
    invoked: u64,
    /// Operations that clients may still start.
    left: u64,
    answered: u64,
    /// Operations on each key slot.
    used: Vec<u64>,
    /// The last value that a client saw in each key.
    known: BTreeMap<Bytes, Option<Bytes>>,
    /// Operations whose clients have given up. Their nodes may still answer.
    given_up: BTreeMap<u64, Request>,
    histories: BTreeMap<Bytes, Vec<wing_gong::KeyOperation>>,
    probe_answered: u64,
}

impl Workload {
    pub(super) fn new(plan: &RunPlan) -> Self {
        Self {
            rng: plan.rng(Stream::Clients),
            // One more client probes whether the cluster works again after healing; and each node has one that asks
            // there after a change of leaders.
            clients: vec![Client::default(); (plan.clients + 1 + plan.all_nodes()) as usize],
            operations: BTreeMap::new(),
            invoked: 0,
            left: plan.operations,
            answered: 0,
            used: vec![0; plan.keys as usize],
            known: BTreeMap::new(),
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

    /// The key in use at `slot`: counters have the letter `c`, other values `k`.
    pub(super) fn key(&self, slot: u64, letter: char) -> Bytes {
        let generation = self.used[slot as usize] / OPERATIONS_A_KEY;
        Bytes::from(format!("{letter}{slot}.{generation}"))
    }

    /// Acknowledged writes of the probing client.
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
        let (value, delta) = (Bytes::from(value), operation.cast_signed());
        let known = self.known.get(&key).cloned().flatten();
        let command = match self.rng.below(20) {
            0..=5 if number => KvCommand::Incr { key, delta },
            0..=5 => KvCommand::Set { key, value },
            6..=7 => KvCommand::Incr { key, delta },
            8..=10 => KvCommand::Cas { key, expected: known, new: value },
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

    fn note(&mut self, key: &Bytes, invoked_us: u64, returned: Option<u64>, effect: KeyEffect) {
        let operation = wing_gong::KeyOperation { invoked: invoked_us, returned, effect };
        self.histories.entry(key.clone()).or_default().push(operation);
    }

    /// Adds an operation to the history of its key; `returned` is `None` when its outcome stays unknown.
    fn record(&mut self, operation: &Operation, returned: Option<u64>, reply: Option<&KvReply>) {
        let at_us = operation.invoked_us;
        match &operation.request {
            Request::Command(command, _) => match command {
                KvCommand::Set { key, value } => self.note(key, at_us, returned, KeyEffect::Set(value.clone())),
                KvCommand::Delete { key } => {
                    let existed = reply.and_then(|reply| match reply {
                        KvReply::Deleted(existed) => Some(*existed),
                        _ => None,
                    });
                    self.note(key, at_us, returned, KeyEffect::Delete(existed));
                }
                KvCommand::Cas { key, expected, new } => {
                    let swapped = reply.and_then(|reply| match reply {
                        KvReply::Swapped { swapped, .. } => Some(*swapped),
                        _ => None,
                    });
                    let effect = KeyEffect::Cas { expected: expected.clone(), new: new.clone(), swapped };
                    self.note(key, at_us, returned, effect);
                }
                KvCommand::Incr { key, delta } => {
                    let sum = reply.map(|reply| match reply {
                        KvReply::Number(sum) => Some(*sum),
                        _ => None,
                    });
                    self.note(key, at_us, returned, KeyEffect::Incr { delta: *delta, sum });
                }
            },
            Request::Query(KvQuery::Get { key }, _) => {
                if let Some(KvReply::Value(value)) = reply {
                    self.known.insert(key.clone(), value.clone());
                    self.note(key, at_us, returned, KeyEffect::Get(value.clone()));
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
        self.known.insert(key.clone(), value);
    }
}

impl World<'_> {
    /// A client starts an operation, unless it has one open.
    pub(super) fn invoke(&mut self, client: usize) {
        let is_probe = client as u64 == self.plan.clients;
        let work = &mut self.workload;
        if !is_probe && (self.healing.has_begun() || work.left == 0) || work.clients[client].open.is_some() {
            return;
        }
        work.left = work.left.saturating_sub(u64::from(!is_probe));
        work.invoked += 1;
        let number = work.invoked;
        let request = if is_probe {
            let command =
                KvCommand::Set { key: Bytes::from_static(b"probe"), value: Bytes::from(format!("p{number}")) };
            let bytes = command.encode();
            Request::Command(command, bytes)
        } else if work.needs_session(client, &self.plan) {
            Request::Open
        } else {
            work.draw(&self.plan)
        };
        let count = self.hosts.len() as u64;
        let anybody = work.rng.below(count) as usize;
        let asks_any = work.rng.chance(1, 4) || (matches!(request, Request::Query(..)) && work.rng.chance(1, 2));
        let host = work.clients[client].leader.filter(|_| !asks_any).unwrap_or(anybody);
        let host = if is_probe { self.healing.node_to_ask(&self.hosts).unwrap_or(host) } else { host };
        let wait_us = work.rng.below(3_000);
        self.begin(client, request, host, wait_us);
    }

    /// Asks `host` for a key, `wait_us` from now. False if the client has an open operation.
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

    /// The newest operation is on its way.
    fn begin(&mut self, client: usize, request: Request, host: usize, wait_us: u64) {
        let work = &mut self.workload;
        let number = work.invoked;
        let command = match &request {
            Request::Command(_, bytes) => Some(bytes.clone()),
            Request::Query(..) | Request::Open => None,
        };
        let in_session = command.as_ref().and_then(|_| work.number(client, host));
        self.history.invoked(self.now_us, client, Self::id(host), || request.recorded());
        work.clients[client].open = Some(number);
        work.operations
            .insert(number, Operation { client, request, invoked_us: self.now_us, arrived: false, in_session });
        if command.is_some() {
            self.stalls.write_begins(self.now_us);
        }
        self.judge.invoked(number, command.as_deref());
        self.after(wait_us, SimEvent::RequestArrives { operation: number, host });
        self.after(self.plan.patience_us, SimEvent::GiveUp { operation: number });
    }

    /// A client no longer waits for its open operation.
    pub(super) fn abandon(&mut self, client: usize) {
        self.workload.clients[client].open = None;
    }

    /// A request reaches a node.
    pub(super) fn arrive(&mut self, operation: u64, host: usize) -> CheckResult {
        let ticket = self.hosts[host].ticket(operation);
        let known = self.workload.operations.get_mut(&operation);
        let (Some(ticket), Some(known)) = (ticket, known) else {
            // The node is down, so the request has no effect; or the client has given up.
            self.respond(operation, Response::Outcome(ClientOutcome::NotLeader { leader: None }));
            return Ok(());
        };
        known.arrived = true;
        let input = match &known.request {
            Request::Command(_, bytes) => match &known.in_session {
                Some(sent) if !mutants::on("retry_without_session") => {
                    NodeInput::InSession { ticket, request: sent.request(bytes) }
                }
                Some(_) | None => NodeInput::Submit { ticket, command: bytes.clone() },
            },
            Request::Open => NodeInput::InSession { ticket, request: SessionRequest::Open },
            // Half of them. Without leases there is no difference.
            Request::Query(_, bytes) => {
                let by_lease = operation.is_multiple_of(2) && self.hosts[host].settings.agree();
                NodeInput::Read { by_lease, ticket, query: bytes.clone() }
            }
        };
        let fresh = self.hosts[host].leads().is_some_and(|term| {
            self.judge.committed_term(self.judge.frontier()).is_none_or(|committed| committed < term)
        });
        self.coverage.hit_if(Situation::ReadBeforeOwnCommit, fresh && matches!(input, NodeInput::Read { .. }));
        if matches!(input, NodeInput::Read { by_lease: true, .. }) && self.plan.options.leases {
            let holds_lease = self.hosts[host].node().is_some_and(Node::holds_lease);
            self.coverage.hit_if(Situation::ReadByLease, holds_lease);
            self.coverage.hit_if(Situation::ReadWithoutLease, !holds_lease && self.hosts[host].leads().is_some());
        }
        self.give(host, input)
    }

    /// A node answers a client's request.
    pub(super) fn answer(&mut self, operation: u64, host: usize, outcome: ClientOutcome) {
        if matches!(outcome, ClientOutcome::Value { .. }) {
            let leads = self.hosts[host].leads().is_some();
            self.coverage.hit(if leads { Situation::ReadAtLeader } else { Situation::ReadAtFollower });
        }
        self.respond(operation, Response::Outcome(outcome));
    }

    /// Sends a response to a client.
    pub(super) fn respond(&mut self, operation: u64, response: Response) {
        // Some responses are lost; their clients will time out.
        if self.workload.rng.chance(1, 100) {
            return;
        }
        let wait_us = self.workload.rng.below(3_000);
        self.after(wait_us, SimEvent::Respond { operation, response });
    }

    /// A client has waited long enough.
    pub(super) fn give_up(&mut self, operation: u64) -> CheckResult {
        self.on_response(operation, Response::Timeout)
    }

    /// A response reaches its client, or the client's timeout does.
    pub(super) fn on_response(&mut self, operation: u64, response: Response) -> CheckResult {
        let Some(response) = self.go_on_in_session(operation, response)? else { return Ok(()) };
        let Some(known) = self.workload.operations.remove(&operation) else {
            return self.on_late_response(operation, &response);
        };
        let client = known.client;
        self.workload.clients[client].open = None;
        if self.is_damaged_in_memory() {
            return Ok(());
        }
        self.workload.answered += u64::from(!matches!(known.request, Request::Open));
        let now_us = self.now_us;
        self.trace.line(now_us, || format!("c{client} operation {operation}: {}", describe(&response)));
        self.history.ended(now_us, operation, &response);
        match (&known.request, response) {
            (Request::Command(command, bytes), Response::Outcome(ClientOutcome::Applied { position, reply })) => {
                self.coverage.hit(Situation::WriteAcknowledged);
                self.stalls.write_acknowledged();
                self.judge.write_returned(operation, bytes, position, &reply)?;
                let reply = decoded(operation, &reply)?;
                self.note_reply(&reply);
                self.workload.learn(command, &reply);
                let (KvCommand::Set { key, .. }
                | KvCommand::Delete { key }
                | KvCommand::Cas { key, .. }
                | KvCommand::Incr { key, .. }) = command;
                self.ask_former_leaders(position, key);
                self.workload.record(&known, Some(now_us), Some(&reply));
                self.workload.probe_answered += u64::from(client as u64 == self.plan.clients);
            }
            (Request::Query(query, _), Response::Outcome(ClientOutcome::Value { index, reply })) => {
                self.judge.read_returned(operation, query, index, &reply)?;
                let reply = decoded(operation, &reply)?;
                self.note_reply(&reply);
                self.workload.record(&known, Some(now_us), Some(&reply));
            }
            (Request::Command(_, bytes), response) if response.is_refusal() => {
                self.judge.refused(operation, Some(bytes))?;
                self.note_refusal(client, &response);
            }
            (Request::Open, response) => self.opened(operation, client, &response),
            (Request::Command(..), _) => {
                self.coverage.hit(Situation::WriteUnknown);
                self.judge.unknown(operation);
                self.workload.record(&known, None, None);
                // What is said of one of several attempts says nothing about the command.
                if known.in_session.is_none() {
                    self.workload.given_up.insert(operation, known.request);
                }
                self.workload.clients[client].leader = None;
            }
            (Request::Query(..), response) => {
                self.coverage.hit(Situation::ReadFailed);
                self.judge.refused(operation, None)?;
                if let Response::Outcome(ClientOutcome::NotLeader { leader }) = response {
                    self.workload.clients[client].leader = leader.map(|id| id.0 as usize - 1);
                }
                self.workload.given_up.insert(operation, known.request);
            }
        }
        let think_us = self.workload.rng.below(2 * self.plan.think_us) + 1;
        if (client as u64) < self.plan.clients {
            self.after(think_us, SimEvent::Invoke { client });
        }
        Ok(())
    }

    fn note_refusal(&mut self, client: usize, response: &Response) {
        match response {
            Response::Outcome(ClientOutcome::NotLeader { leader }) => {
                self.coverage.hit(Situation::WriteRefused);
                self.workload.clients[client].leader = leader.map(|id| id.0 as usize - 1);
            }
            Response::Outcome(ClientOutcome::Busy { .. }) => self.coverage.hit(Situation::WriteBusy),
            _ => self.coverage.hit(Situation::EntryReplaced),
        }
    }

    /// A node answers after the client has given up. What it says must be true all the same.
    fn on_late_response(&mut self, operation: u64, response: &Response) -> CheckResult {
        let Some(request) = self.workload.given_up.remove(&operation) else { return Ok(()) };
        match (request, response) {
            (Request::Command(..), Response::Outcome(ClientOutcome::Applied { .. })) => {
                self.coverage.hit(Situation::AnswerTooLate);
                self.coverage.hit(Situation::UnknownButCommitted);
                Ok(())
            }
            (Request::Command(_, bytes), response) if response.is_refusal() => self.judge.refused_late(&bytes),
            (Request::Query(query, _), Response::Outcome(ClientOutcome::Value { index, reply })) => {
                self.coverage.hit(Situation::AnswerTooLate);
                self.judge.read_returned_late(operation, &query, *index, reply)
            }
            _ => Ok(()),
        }
    }

    /// Counts situations that show in a reply.
    fn note_reply(&mut self, reply: &KvReply) {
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

    /// Searches the history of each key for a linearization, without trusting any index.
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
    KvReply::decode(reply).map_err(|why| {
        Box::new(crate::check::Violation {
            property: Property::Linearizability,
            evidence: format!("the reply to operation {operation} cannot be decoded: {why}"),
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
