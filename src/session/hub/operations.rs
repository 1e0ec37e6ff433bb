//! Dispatches the user's operations to the launcher and the nodes.
//!
//! Operations that change the cluster are refused until the user unlocks them with `arm`. An
//! operation is answered when it has taken effect, and not when it starts.

use crate::insight;
use crate::model::request::ControlRequest;
use crate::node::ClientOutcome;
use crate::util::mutants::mutant;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use tokio::time::Instant;

use super::conditions::{self, Wait};
use super::load::{Load, LoadCount};
use super::targets::Members;
use super::{ANSWER_WITHIN, Armed, Hub};
use crate::model::exchange::{NodeReply, Precondition};
use crate::model::grammar::Grammar;
use crate::model::narrate::{CLOCK_PACE, CLOCK_RUNS, CLOCK_STOPPED};
use crate::model::simulation::SimulationOperation;
use crate::model::{
    Access, Answer, Can, ClusterEventKind, Judgement, Operation, OperationId, Pace, PastForecast, RefusalCode, Refused,
    Request, RunState, Target, policy,
};
use crate::raft::{NodeId, format_node_ids};
use crate::session::member::Answered;
use crate::util::text::Untrusted;
use crate::util::units;

/// How long to wait for the remaining nodes after one has accepted an `Arm` request.
const OTHERS_WITHIN: Duration = Duration::from_millis(250);

/// The timeout for a leadership transfer. It is long because the leader measures its own deadline
/// in cluster time, which may be slowed down.
const TRANSFER_WITHIN: Duration = Duration::from_mins(1);

/// The timeout for a node to start or to exit.
const STARTS_WITHIN: Duration = Duration::from_mins(1);

/// The state of an operation immediately after it was started.
pub(super) enum Progress {
    /// The operation is complete, with this message for the user.
    Done(String),
    /// The operation is still running, and will be answered later.
    Later,
}

pub(super) type Begun = Result<Progress, Refused>;

pub(super) type Answers = Vec<(NodeId, Answered)>;

/// A request, with its target node and an optional precondition on that node's state.
pub(super) type Ask = (NodeId, ControlRequest, Option<Precondition>);

/// A crash, restart or leadership transfer that has not completed yet.
pub(super) struct Pending {
    id: OperationId,
    nodes: Vec<NodeId>,
    wanted: Wanted,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Wanted {
    /// The launcher is killing the nodes, which must exit by this deadline.
    Down(Instant),
    /// The nodes have acknowledged a crash request, and must disconnect by this deadline.
    Gone(Instant),
    /// The launcher is starting the nodes, which must be running by this deadline.
    Up(Instant),
    /// The leader has confirmed the transfer. The new leader's report is awaited until this
    /// deadline.
    Succeeded(Instant),
    /// The leader has not confirmed the transfer, but a new leader may still appear by this
    /// deadline.
    PerhapsSucceeded(Instant),
}

/// Returns the nodes whose requests failed, with their errors.
pub(super) fn refusals(answers: &Answers) -> Vec<(NodeId, Refused)> {
    let refusal = |(node, answer): &(NodeId, Answered)| {
        let refused = match answer {
            Ok(NodeReply::Done(_)) => return None,
            Ok(NodeReply::Refused { code, why }) => Refused::new(*code, why.clone()),
            Ok(NodeReply::Client(ClientOutcome::NotApplied { reason: why })) => {
                Refused::new(RefusalCode::Unreachable, why.to_string())
            }
            Ok(NodeReply::Client(ClientOutcome::Unknown { reason: why })) => Refused::unknown(why.to_string()),
            Ok(_) => Refused::new(RefusalCode::Invalid, "it sent an unexpected response"),
            Err(error) if error.maybe_acted => Refused::unknown(error.why.clone()),
            Err(error) => Refused::new(RefusalCode::Unreachable, error.why.clone()),
        };
        Some((*node, refused))
    };
    answers.iter().filter_map(refusal).collect()
}

/// Formats `(source, message)` pairs as one line, grouping the sources that have the same message.
pub(super) fn each_once(said: impl IntoIterator<Item = (String, String)>) -> String {
    let mut reasons: Vec<(String, String)> = Vec::new();
    for (who, why) in said {
        match reasons.iter_mut().find(|(_, known)| *known == why) {
            Some((all, _)) => *all = format!("{all}, {who}"),
            None => reasons.push((who, why)),
        }
    }
    reasons.iter().map(|(who, why)| format!("{who}: {why}")).collect::<Vec<_>>().join("; ")
}

/// Combines the nodes' errors into one, using the first error's code. If any request may have taken
/// effect, the combined outcome is unknown.
pub(super) fn together(refusals: &[(NodeId, Refused)]) -> Refused {
    let decisive = refusals.iter().find(|(_, refused)| refused.may_take_effect()).or_else(|| refusals.first());
    let code = decisive.map_or(RefusalCode::Unreachable, |(_, refused)| refused.code);
    Refused::new(code, each_once(refusals.iter().map(|(node, refused)| (node.to_string(), refused.why.clone()))))
}

impl From<Refused> for Answer {
    fn from(refused: Refused) -> Self {
        if refused.may_take_effect() {
            Self::TimedOut { why: refused.why }
        } else {
            Self::Refused { code: refused.code, why: refused.why }
        }
    }
}

impl Hub {
    pub(super) fn operate(&mut self, request: Request) {
        let Request { id, operation, within } = request;
        let is_client = matches!(operation, Operation::Submit { .. } | Operation::Read { .. });
        if !is_client || tracing::enabled!(tracing::Level::DEBUG) {
            tracing::info!(operation = %Grammar::new(self.commands()).print(&operation), "asked");
        }
        let allowed = self.allowed(&operation);
        // Scoring a forecast requires node events, which external engines do not report.
        if allowed.is_ok() && !is_client && !self.published.borrow().is_polled() {
            let expected = self.score.begins(id, &self.published.borrow(), &operation);
            if let Some(past) = expected {
                self.tell_forecast(&past);
            }
        }
        let begun = allowed.and_then(|()| self.begin(id, operation, within));
        match begun {
            Ok(Progress::Later) => {}
            Ok(Progress::Done(done)) => {
                self.publish();
                self.answer(id, Answer::Done(done));
            }
            Err(refused) => self.answer(id, refused.into()),
        }
    }

    /// Emits an event with the forecast for an operation, or with whether the forecast was right.
    pub(super) fn tell_forecast(&mut self, past: &PastForecast) {
        let was_right = match past.judged {
            Some(Judgement::Right { .. }) => Some(true),
            Some(Judgement::Wrong { .. }) => Some(false),
            Some(Judgement::Undecided(_)) | None => None,
        };
        self.tell(ClusterEventKind::Forecast { what: insight::judged(past), was_right });
    }

    fn allowed(&self, operation: &Operation) -> Result<(), Refused> {
        if let Can::No(why) = policy::can(operation, &self.capabilities) {
            return Err(Refused::new(RefusalCode::Unsupported, why));
        }
        let needed = policy::of(operation).armed_for();
        if self.mode().allows(needed) {
            return Ok(());
        }
        let word = if needed == Access::Chaos { "drill" } else { "operate" };
        let why = format!("read-only: arm first, for example `arm {word} 15m reason`");
        Err(Refused::new(RefusalCode::NotArmed, why))
    }

    fn begin(&mut self, id: OperationId, operation: Operation, within: Option<Duration>) -> Begun {
        match operation {
            Operation::Submit { command, via } => {
                self.members().known(via)?;
                let clients = self.clients.clone();
                self.answer_later(id, async move { clients.submit(command, via, within).await });
            }
            Operation::Read { query, via, level } => {
                self.members().known(via)?;
                let clients = self.clients.clone();
                self.answer_later(id, async move { clients.read(query, via, level, within).await });
            }
            Operation::Crash(target) => {
                return mutant!("skip_crash", self.crash(id, target), Ok(Progress::Done("nothing was done".into())));
            }
            Operation::Restart(target) => return self.restart(id, target),
            Operation::Pause(target) => return self.pause(target, true),
            Operation::Unpause(target) => return self.pause(target, false),
            Operation::Isolate(target) => return self.isolate(id, target),
            Operation::Partition(groups) => return self.partition(id, &groups),
            Operation::Link { links, rule } => return self.set_link(id, links, rule),
            Operation::Heal => self.heal(id),
            Operation::HealLinks(links) => return self.heal_links(id, links),
            Operation::SlowDisk { node, delay_us } => return self.slow_disk(id, node, delay_us),
            Operation::FillDisk(target) => return self.fill_disk(id, target),
            Operation::FailDisk(target) => return self.fail_disk(id, target),
            Operation::SkewClock { node, rate } => return self.skew_clock(id, node, rate),
            Operation::FlipByte { node, file } => return self.flip_byte(node, file),
            Operation::Transfer(to) => return self.transfer(id, to),
            Operation::Members(operation) => return self.change_members(id, &operation),
            Operation::Load { per_second, duration_us } => return Ok(self.start_load(id, per_second, duration_us)),
            Operation::LoadStop => {
                let ran = self.end_load();
                return Ok(Progress::Done(if ran { "the load has stopped" } else { "no load was running" }.into()));
            }
            Operation::Wait { condition, timeout_us } => {
                self.publish();
                if let Some(refused) = conditions::never(condition, &self.published.borrow()) {
                    return Err(refused);
                }
                let timeout = Duration::from_micros(timeout_us);
                self.waits.push(Wait { id, condition, started: self.clock.now(), timeout });
            }
            Operation::Status => self.statuses.push((id, self.clock.now(), None)),
            Operation::Why(topic) => self.statuses.push((id, self.clock.now(), Some(topic))),
            Operation::Stop => return Ok(self.set_stopped(true)),
            Operation::Resume => return Ok(self.set_stopped(false)),
            Operation::Pace(pace) => return self.set_pace(pace),
            Operation::Arm { access, duration_us, reason } => return self.arm(id, access, duration_us, reason),
            Operation::Disarm => return Ok(self.disarm(id)),
            Operation::Simulation(SimulationOperation::Step) => self.begin_step(id),
            // In a simulation, these operations are handled before they reach the hub.
            Operation::Simulation(_) => {
                return Err(Refused::new(RefusalCode::Unsupported, "this operation requires a simulated cluster"));
            }
            // The main loop handles `Quit`.
            Operation::Quit => {}
        }
        Ok(Progress::Later)
    }

    /// Sends requests to nodes concurrently. Requests to disconnected nodes fail immediately.
    pub(super) fn ask_nodes(&self, asks: Vec<Ask>, within: Duration) -> impl Future<Output = Answers> + Send + use<> {
        let asked = asks.into_iter().map(|(node, request, if_unchanged)| {
            let answer = self.nodes.live(node).map(|live| live.handle.ask(request, if_unchanged, within));
            async move {
                let gone =
                    || crate::model::exchange::RequestError { maybe_acted: false, why: "it is not responding".into() };
                let answer = match answer {
                    Some(answer) => answer.await,
                    None => Err(gone()),
                };
                (node, answer)
            }
        });
        join_all(asked.collect::<Vec<_>>())
    }

    /// Sends requests to nodes concurrently, and waits only briefly for the rest once one succeeds.
    /// `keep_armed` later resends the request to slower nodes.
    fn ask_first_nodes(&self, asks: Vec<Ask>) -> impl Future<Output = Answers> + Send + use<> {
        let ids: Vec<_> = asks.iter().map(|(node, ..)| *node).collect();
        let mut asked: FuturesUnordered<_> =
            asks.into_iter().map(|ask| self.ask_nodes(vec![ask], ANSWER_WITHIN)).collect();
        let clock = Arc::clone(&self.clock);
        async move {
            let (mut answers, mut over) = (Answers::new(), None);
            loop {
                let enough = async {
                    match over {
                        Some(at) => clock.sleep_until(at).await,
                        None => std::future::pending().await,
                    }
                };
                tokio::select! {
                    biased;
                    answer = asked.next() => match answer {
                        Some(answer) => answers.extend(answer),
                        None => break,
                    },
                    () = enough => break,
                }
                if over.is_none() && refusals(&answers).len() < answers.len() {
                    over = Some(clock.now() + OTHERS_WITHIN);
                }
            }
            for node in ids {
                if !answers.iter().any(|(answered, _)| *answered == node) {
                    let why = "it has not responded yet, and will be updated when it does".into();
                    answers.push((node, Err(crate::model::exchange::RequestError { maybe_acted: true, why })));
                }
            }
            answers
        }
    }

    /// Sends requests to nodes, and answers the operation with `done` and a list of any failures.
    /// The operation is refused if all requests fail.
    pub(super) fn ask_and_answer(&self, id: OperationId, asks: Vec<Ask>, done: String) {
        let asked = self.ask_nodes(asks, ANSWER_WITHIN);
        self.later(asked, move |hub, answers: Answers| {
            let refused = refusals(&answers);
            let answer = match refused.len() {
                0 => Answer::Done(done),
                some if some < answers.len() => Answer::Done(format!("{done}; failed on {}", together(&refused))),
                _ => together(&refused).into(),
            };
            hub.publish();
            hub.answer(id, answer);
        });
    }

    /// Answers the operation when the future resolves.
    fn answer_later(&self, id: OperationId, answer: impl Future<Output = Answer> + Send + 'static) {
        let observations = self.observations.clone();
        tokio::spawn(async move {
            let answer = answer.await;
            // Sending fails only if the session has been dropped.
            let _ = observations.send(crate::model::Observation::Answered { id, answer }).await;
        });
    }

    /// Awaits `ready` in the background, and then runs `then` on the hub's task.
    pub(super) fn later<T: Send + 'static>(
        &self,
        ready: impl Future<Output = T> + Send + 'static,
        then: impl FnOnce(&mut Self, T) + Send + 'static,
    ) {
        let continuations = self.continuations.clone();
        tokio::spawn(async move {
            let ready = ready.await;
            // Sending fails only if the hub has shut down.
            let _ = continuations.send(Box::new(move |hub| then(hub, ready)));
        });
    }

    pub(super) fn members(&self) -> Members {
        let own = self.launcher.nodes();
        let ids = if own.is_empty() { self.nodes.ids() } else { own };
        Members::new(ids, self.nodes.leader(), self.published.borrow().members.clone())
    }

    /// Returns preconditions on the current state of the target nodes. None are needed for the
    /// target `all`, or in a cluster that only this console changes.
    pub(super) fn preconditions(&self, target: Target, nodes: &[NodeId]) -> BTreeMap<NodeId, Precondition> {
        let nodes = if target == Target::All || self.capabilities.is_own { &[] } else { nodes };
        nodes.iter().filter_map(|node| Some((*node, self.nodes.precondition(*node)?))).collect()
    }

    fn run_state(&self, node: NodeId) -> Option<RunState> {
        self.published.borrow().node(node).map(|view| view.run_state.clone())
    }

    fn crash(&mut self, id: OperationId, target: Target) -> Begun {
        self.publish();
        let is_down = |state| matches!(state, Some(RunState::Crashed { .. } | RunState::Halted { .. }));
        let mut nodes = self.members().targets(target)?;
        nodes.retain(|node| !is_down(self.run_state(*node)));
        if nodes.is_empty() {
            return Err(Refused::new(RefusalCode::NotRunning, format!("{target} is not running; restart it first")));
        }
        let preconditions = self.preconditions(target, &nodes);
        if let Some(processes) = self.launcher.process_control() {
            for node in &nodes {
                processes.kill(*node);
            }
            self.pending.push(Pending { id, nodes, wanted: Wanted::Down(self.clock.now() + STARTS_WITHIN) });
            self.publish();
            return Ok(Progress::Later);
        }
        let asks = nodes.iter().map(|node| (*node, ControlRequest::Crash, preconditions.get(node).copied()));
        let asked = self.ask_nodes(asks.collect(), ANSWER_WITHIN);
        self.later(asked, move |hub, answers| {
            // A node may crash before it can send its reply.
            let crashed = |answer: &Answered| match answer {
                Ok(reply) => matches!(reply, NodeReply::Done(_)),
                Err(error) => error.maybe_acted,
            };
            let now = hub.clock.now();
            let (gone, not): (Answers, Answers) = answers.into_iter().partition(|(_, answer)| crashed(answer));
            for (node, _) in &gone {
                hub.nodes.confirm_crash(*node, now);
            }
            let refused = together(&refusals(&not));
            let nodes: Vec<_> = gone.iter().map(|(node, _)| *node).collect();
            match (nodes.is_empty(), not.is_empty()) {
                (true, _) => hub.answer(id, refused.into()),
                (false, true) => {
                    hub.pending.push(Pending { id, nodes, wanted: Wanted::Gone(now + ANSWER_WITHIN) });
                }
                (false, false) => {
                    hub.answer(id, Answer::Done(format!("{} crashed; failed on {refused}", format_node_ids(&nodes))));
                }
            }
        });
        Ok(Progress::Later)
    }

    fn restart(&mut self, id: OperationId, target: Target) -> Begun {
        let mut nodes = self.members().targets(target)?;
        let is_down = |state| matches!(state, Some(RunState::Crashed { .. } | RunState::Halted { .. }));
        nodes.retain(|node| is_down(self.run_state(*node)));
        if nodes.is_empty() {
            return match target {
                Target::All => Ok(Progress::Done("all nodes are already running".into())),
                Target::Node(_) | Target::Leader => {
                    Err(Refused::new(RefusalCode::AlreadyRunning, format!("{target} is running; crash it first")))
                }
            };
        }
        // Answer pending crashes of these nodes now. Otherwise, they would see the nodes running
        // again and time out.
        let is_overtaken = |pending: &mut Pending| {
            matches!(pending.wanted, Wanted::Down(_)) && pending.nodes.iter().any(|node| nodes.contains(node))
        };
        for crash in self.pending.extract_if(.., is_overtaken).collect::<Vec<_>>() {
            self.answer(crash.id, Answer::Done(format!("{} crashed", format_node_ids(&crash.nodes))));
        }
        for node in &nodes {
            let identity = self.nodes.get(*node).and_then(|node| node.sighting.identity.as_ref());
            let epoch = identity.map(|identity| identity.epoch);
            if let Some(processes) = self.launcher.process_control() {
                processes.restart(*node, epoch);
            }
        }
        self.pending.push(Pending { id, nodes, wanted: Wanted::Up(self.clock.now() + STARTS_WITHIN) });
        self.publish();
        Ok(Progress::Later)
    }

    /// Answers the crashes, restarts and leadership transfers that have completed or timed out.
    pub(super) fn settle_pending(&mut self) {
        if self.pending.is_empty() {
            return;
        }
        let view = self.published.borrow().clone();
        let mut answers = Vec::new();
        let (launcher, nodes, now) = (&self.launcher, &self.nodes, self.clock.now());
        self.pending.retain(|pending| {
            let states = || pending.nodes.iter().map(|node| (*node, view.node(*node).map(|node| &node.run_state)));
            let names = format_node_ids(&pending.nodes);
            let is_down =
                |state: Option<&RunState>| matches!(state, Some(RunState::Crashed { .. } | RunState::Halted { .. }));
            let has_ended = |(node, state): (NodeId, Option<&RunState>)| is_down(state) && !launcher.is_alive(node);
            let answer = match pending.wanted {
                Wanted::Down(_) if states().all(has_ended) => Answer::Done(format!("{names} crashed")),
                Wanted::Gone(_) if pending.nodes.iter().all(|node| nodes.has_crashed(*node)) => {
                    Answer::Done(format!("{names} crashed"))
                }
                Wanted::Gone(until) if now >= until => {
                    let why = format!("{names} confirmed the crash but is still responding");
                    Refused::new(RefusalCode::AlreadyRunning, why).into()
                }
                // The processes have exited, although the view does not show it.
                Wanted::Down(until) if now >= until && pending.nodes.iter().all(|node| !launcher.is_alive(*node)) => {
                    Answer::Done(format!("{names} crashed"))
                }
                Wanted::Down(until) if now >= until => Answer::TimedOut { why: format!("{names} has not exited yet") },
                Wanted::Down(_) | Wanted::Gone(_) => return true,
                Wanted::Succeeded(until) | Wanted::PerhapsSucceeded(until) => match nodes.leader() {
                    Some(leader) if !pending.nodes.contains(&leader) => Answer::Done(format!("{leader} leads now")),
                    _ if now < until => return true,
                    _ if pending.wanted == Wanted::PerhapsSucceeded(until) => Answer::TimedOut {
                        why: format!(
                            "no node has taken over from {names} yet, but the transfer may still complete; see `status`"
                        ),
                    },
                    _ => Answer::Done(format!("{names} has transferred leadership")),
                },
                Wanted::Up(until) => {
                    let failed = states().filter(|(node, _)| !launcher.is_alive(*node));
                    let failed = failed.filter_map(|(node, state)| match state {
                        Some(RunState::Halted { why }) => Some((node, why.clone())),
                        Some(RunState::Crashed { .. }) => Some((node, "its process exited immediately".to_owned())),
                        _ => None,
                    });
                    if let Some((node, why)) = failed.into_iter().next() {
                        Refused::new(RefusalCode::Halted, format!("{node} halted: {why}")).into()
                    } else if states().all(|(_, state)| state == Some(&RunState::Running)) {
                        let verb = if pending.nodes.len() == 1 { "is" } else { "are" };
                        Answer::Done(format!("{names} {verb} running"))
                    } else if now >= until {
                        let slow = states().filter(|(_, state)| *state != Some(&RunState::Running));
                        let slow: Vec<_> = slow.map(|(node, _)| node).collect();
                        Answer::TimedOut {
                            why: format!("no response from {} yet: see its log", format_node_ids(&slow)),
                        }
                    } else {
                        return true;
                    }
                }
            };
            answers.push((pending.id, answer));
            false
        });
        for (id, answer) in answers {
            self.answer(id, answer);
        }
    }

    fn pause(&mut self, target: Target, pause: bool) -> Begun {
        let mut nodes = self.members().targets(target)?;
        nodes.retain(|node| self.launcher.is_alive(*node));
        if nodes.is_empty() {
            return Err(Refused::new(RefusalCode::NotRunning, format!("{target} is not running; restart it first")));
        }
        if let Some(processes) = self.launcher.process_control() {
            for node in &nodes {
                mutant!("skip_pause", processes.pause(*node, pause));
            }
        }
        let names = format_node_ids(&nodes);
        if pause {
            return Ok(Progress::Done(format!("{names} is paused")));
        }
        // The nodes' fault leases may have expired during the pause.
        self.own.put_again(|node| nodes.contains(&node));
        Ok(Progress::Done(format!("{names} resumes")))
    }

    /// Starts a leadership transfer. The leader replies when another node has taken over, or when
    /// its deadline expires.
    fn transfer(&mut self, id: OperationId, to: Option<NodeId>) -> Begun {
        self.members().known(to)?;
        let asks: Vec<Ask> = self
            .members()
            .targets(Target::Leader)?
            .into_iter()
            .map(|leader| (leader, ControlRequest::Transfer { to }, self.nodes.precondition(leader)))
            .collect();
        let asked = self.ask_nodes(asks, TRANSFER_WITHIN);
        self.later(asked, move |hub, answers: Answers| {
            let refused = refusals(&answers);
            let until = hub.clock.now() + ANSWER_WITHIN;
            let wanted = match together(&refused) {
                _ if refused.is_empty() => Wanted::Succeeded(until),
                unconfirmed if unconfirmed.may_take_effect() => Wanted::PerhapsSucceeded(until),
                refused => return hub.answer(id, refused.into()),
            };
            hub.pending.push(Pending { id, nodes: answers.iter().map(|(node, _)| *node).collect(), wanted });
            hub.publish();
        });
        Ok(Progress::Later)
    }

    fn set_stopped(&mut self, stopped: bool) -> Progress {
        self.stop_clock(stopped);
        let what = if stopped { CLOCK_STOPPED } else { CLOCK_RUNS };
        self.tell(ClusterEventKind::Clock { what: what.into() });
        Progress::Done(what.into())
    }

    fn set_pace(&mut self, pace: Pace) -> Begun {
        if let Some(clock) = self.launcher.clock_control() {
            clock.set_pace(pace).map_err(|why| Refused::new(RefusalCode::OutOfBounds, why))?;
        }
        let what = format!("{CLOCK_PACE} {pace}");
        self.tell(ClusterEventKind::Clock { what: what.clone() });
        Ok(Progress::Done(what))
    }

    fn start_load(&mut self, id: OperationId, per_second: u32, duration_us: Option<u64>) -> Progress {
        let observations = self.observations.clone();
        let finished = move |count: LoadCount| {
            if duration_us.is_some() {
                let answer = Answer::Done(count.to_string());
                tokio::spawn(async move {
                    let _ = observations.send(crate::model::Observation::Answered { id, answer }).await;
                });
            }
        };
        // A new load generator replaces the running one.
        self.end_load();
        let load = Load::start(self.clients.clone(), self.commands(), per_second, duration_us, finished);
        self.load = Some((duration_us.map(|_| id), load));
        match duration_us {
            Some(_) => Progress::Later,
            None => Progress::Done(format!("a load of {per_second}/s runs until `load stop`")),
        }
    }

    /// Stops the load generator early. Returns whether there was one.
    pub(super) fn end_load(&mut self) -> bool {
        let Some((waiting, load)) = self.load.take() else { return false };
        if let Some(id) = waiting.filter(|_| load.view(0).is_some()) {
            self.answer(id, Answer::Done("the load was stopped early".into()));
        }
        true
    }

    fn arm(&mut self, id: OperationId, access: Access, duration_us: u64, reason: String) -> Begun {
        if let Can::No(why) = self.capabilities.arm {
            return Ok(Progress::Done(why.into()));
        }
        if access > self.spec.access {
            let has = self.spec.access;
            let why = format!("this console has only {has} access: attach with a token for {access}");
            return Err(Refused::new(RefusalCode::AccessDenied, why));
        }
        let request = ControlRequest::Arm { access, duration_ms: duration_us / 1000, reason: reason.clone() };
        let asks = self.nodes.ids().into_iter().map(|node| (node, request.clone(), None)).collect();
        let asked = self.ask_first_nodes(asks);
        self.later(asked, move |hub, answers: Answers| {
            let refused = refusals(&answers);
            if refused.len() == answers.len() {
                // Report a definite failure. The session stays read-only even if an unresponsive
                // node accepted the request.
                let refused = together(&refused);
                let code = if refused.may_take_effect() { RefusalCode::Unreachable } else { refused.code };
                return hub.answer(id, Refused { code, ..refused }.into());
            }
            let now = hub.clock.now();
            for (node, _) in answers.iter().filter(|(_, answer)| answer.is_ok()) {
                if let Some(epoch) = hub.nodes.greeted(*node) {
                    hub.armed_nodes.insert(*node, (epoch, now));
                }
            }
            let shown = Untrusted::from(reason.as_str()).display_max(200);
            let mut done = format!("armed for {access}, {}: {shown}", units::exact_duration(duration_us));
            if !refused.is_empty() {
                done = format!("{done}; failed on {}", together(&refused));
            }
            hub.armed = Some(Armed { access, until: now + Duration::from_micros(duration_us), reason: shown });
            hub.publish();
            hub.answer(id, Answer::Done(done));
        });
        Ok(Progress::Later)
    }

    fn disarm(&mut self, id: OperationId) -> Progress {
        if let Can::No(why) = self.capabilities.arm {
            return Progress::Done(why.into());
        }
        self.end_load();
        self.armed = None;
        self.armed_nodes.clear();
        let numbers: Vec<_> = self.own.all.iter().map(|fault| fault.number).collect();
        let healed = self.heal_own(&numbers);
        let asks = self.nodes.ids().into_iter().map(|node| (node, ControlRequest::Disarm, None)).collect();
        let disarmed = self.ask_nodes(asks, ANSWER_WITHIN);
        let both = async move { (healed.await, disarmed.await) };
        self.later(both, move |hub, _| {
            hub.publish();
            hub.answer(id, Answer::Done("disarmed; the faults of this console are healed".into()));
        });
        Progress::Later
    }
}
