//! Lets the console step through a simulation, rewind it, and switch between the resulting
//! branches.
//!
//! Only the current branch runs, and the others stay frozen. Operations that are pending when the
//! console switches branches are answered with an error.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::mpsc::error::{TryRecvError, TrySendError};
use tokio::sync::{mpsc, watch};

use super::checkpoints::Checkpoints;
use super::run::{FIRST_REPLAY_ID, Moment, Run};
use super::script::RunScript;
use crate::engine::native::Spec;
use crate::model::narrate::describe_event;
use crate::model::{
    Answer, Breakpoint, ClusterEvent, ClusterEventKind, ClusterView, Observation, Operation, OperationId, RefusalCode,
    Request, SimulationOperation,
};
use crate::node::driver::HaltReason;
use crate::raft::{MessageKind, NodeId};
use crate::sim::MessageLabel;
use crate::util::sync::lock;
use crate::util::time::ClusterTime;
use crate::util::units::{clock, counted};

/// The milliseconds that the simulation advances between checks for console requests.
const STEP_MS: u64 = 10;

/// How long the simulation thread sleeps when the console's event queue is full.
const BACKPRESSURE_DELAY: Duration = Duration::from_millis(1);

/// The name of the initial branch.
const MAIN: &str = "main";

/// The maximum number of branches that are kept besides the current one.
const BRANCHES_MAX: usize = 8;

/// The maximum length of a `step`, in milliseconds of real time.
const STEP_TIMEOUT_MS: u64 = 60_000;

/// The name and replay script of each branch, starting with the current one.
pub type BranchScripts = Vec<(String, RunScript)>;

/// The channels between the simulation thread and the console.
pub(super) struct Console {
    pub(super) requests: mpsc::Receiver<Request>,
    pub(super) observer: mpsc::Sender<Observation>,
    pub(super) view: watch::Sender<Arc<ClusterView>>,
    pub(super) scripts: Arc<Mutex<BranchScripts>>,
}

impl Console {
    /// Sends an event or answer to the console. Returns `false` if the console has exited.
    fn send(&self, mut observation: Observation) -> bool {
        // Block the thread instead of awaiting, so that virtual time does not advance.
        while let Err(unsent) = self.observer.try_send(observation) {
            match unsent {
                TrySendError::Full(again) => observation = again,
                TrySendError::Closed(_) => return false,
            }
            std::thread::sleep(BACKPRESSURE_DELAY);
        }
        true
    }
}

struct Branch {
    name: String,
    run: Run,
}

/// All branches of a simulation, of which the console shows one.
pub(super) struct Branches {
    script: RunScript,
    console: Console,
    current: Branch,
    /// The inactive branches, with the most recently used one last.
    others: Vec<Branch>,
    breakpoint: Option<Breakpoint>,
    /// The operations that have not been answered yet.
    waiting: BTreeSet<OperationId>,
    /// The request that is being carried out.
    current_request: OperationId,
    checkpoints: Checkpoints,
}

impl Branches {
    pub(super) fn new(spec: Spec, script: RunScript, run: Run, console: Console) -> Self {
        let current = Branch { name: MAIN.to_owned(), run };
        let others = Vec::new();
        let waiting = BTreeSet::new();
        let checkpoints = Checkpoints::new(spec, script.seed_plan.clone());
        Self { script, console, current, others, breakpoint: None, waiting, current_request: 0, checkpoints }
    }

    /// Replays the script, and then runs in real time until the console exits or the cluster stops.
    pub(super) fn serve(mut self) -> Option<HaltReason> {
        let until = Moment::Real(self.script.live_from_ms());
        let operations = std::mem::take(&mut self.script.operations);
        let Self { current, console, .. } = &mut self;
        current.run.replay(&operations, until, &mut |observation| _ = console.send(observation));
        self.update_scripts();
        let mut due = std::time::Instant::now();
        while self.take_requests() && self.tick() {
            self.publish_view();
            self.checkpoints.build_next(&self.current.run);
            // If the simulation has fallen behind real time, do not speed up to compensate.
            let now = std::time::Instant::now();
            let step = Duration::from_millis(STEP_MS);
            due = (due + step).max(now.checked_sub(step).unwrap_or(now));
            std::thread::sleep(due.saturating_duration_since(now));
        }
        self.current.run.end()
    }

    /// Handles the console's queued requests. Returns `false` if the console has exited.
    fn take_requests(&mut self) -> bool {
        loop {
            let request = match self.console.requests.try_recv() {
                Ok(request) => request,
                Err(TryRecvError::Empty) => return true,
                Err(TryRecvError::Disconnected) => return false,
            };
            let id = request.id;
            self.waiting.insert(id);
            self.current_request = id;
            let answer = match &request.operation {
                Operation::Simulation(operation) => match self.navigate(&operation.clone()) {
                    Some(answer) => Some(answer),
                    None => self.current.run.submit(request),
                },
                _ => self.current.run.submit(request),
            };
            self.update_scripts();
            if let Some(answer) = answer {
                self.answer(id, answer);
            }
        }
    }

    fn answer(&mut self, id: OperationId, answer: Answer) {
        if self.waiting.remove(&id) {
            self.console.send(Observation::Answered { id, answer });
        }
    }

    /// Advances the simulation by one step, or until a breakpoint. Returns `false` if the cluster
    /// has shut down.
    fn tick(&mut self) -> bool {
        if self.current.run.is_over() && !self.current.run.is_stopped() {
            self.submit(Operation::Stop);
            self.notify("the run of this seed has finished with no violations: rewind or quit".to_owned());
        }
        let Some(breakpoint) = self.breakpoint else { return self.advance(STEP_MS) };
        for _ in 0..STEP_MS {
            if !self.advance(1) {
                return false;
            }
            if self.current.run.is_reached(breakpoint) {
                self.breakpoint = None;
                self.current.run.watch_for(None);
                self.submit(Operation::Stop);
                self.notify(format!("the clock stopped at a breakpoint: {breakpoint}"));
                break;
            }
        }
        true
    }

    fn advance(&mut self, ms: u64) -> bool {
        let Self { current, console, waiting, .. } = self;
        let to_ms = current.run.at_ms + ms;
        current.run.advance(to_ms, &mut |observation| {
            let is_wanted = match &observation {
                Observation::Answered { id, .. } => waiting.remove(id),
                Observation::Event(_) | Observation::Branch { .. } => true,
            };
            if is_wanted {
                console.send(observation);
            }
        })
    }

    /// Executes an operation and records it in the replay script, discarding its answer.
    fn submit(&mut self, operation: Operation) {
        self.current.run.submit(Request::new(FIRST_REPLAY_ID, operation));
        self.update_scripts();
    }

    /// Shows a message on the console without recording it as an event of the run.
    fn notify(&self, text: String) {
        let number = self.current.run.events.back().map_or(0, |last| last.number);
        let event = ClusterEvent {
            number,
            at: self.current.run.now(),
            kind: ClusterEventKind::Clock { message: text, is_setting: false },
        };
        self.console.send(Observation::Event(Arc::new(event)));
    }

    /// Forwards the latest view to the console.
    fn publish_view(&mut self) {
        let view = &mut self.current.run.view;
        if view.has_changed().unwrap_or(false) {
            let mut seen = view.borrow_and_update().clone();
            Arc::make_mut(&mut seen).branch.clone_from(&self.current.name);
            self.console.view.send_replace(seen);
        }
    }

    fn update_scripts(&self) {
        let all = std::iter::once(&self.current).chain(self.others.iter().rev());
        *lock(&self.console.scripts) =
            all.map(|branch| (branch.name.clone(), branch.run.script(&self.script))).collect();
    }

    /// Executes `operation` if it steps, rewinds, manages branches or sets a breakpoint. Otherwise,
    /// returns `None`.
    fn navigate(&mut self, operation: &SimulationOperation) -> Option<Answer> {
        let done = match operation {
            SimulationOperation::Step => Ok(self.step()),
            SimulationOperation::Rewind { to, branch } => self.rewind(to.as_micros(), branch.as_deref()),
            SimulationOperation::Branch(None) => Ok(self.list()),
            SimulationOperation::Branch(Some(name)) => self.switch_to_named(name),
            SimulationOperation::Compare(name) => self.compare(name),
            SimulationOperation::Break(breakpoint) => self.set_breakpoint(*breakpoint),
            SimulationOperation::Campaign(_)
            | SimulationOperation::CrashAfter { .. }
            | SimulationOperation::Hold(_)
            | SimulationOperation::Release(_) => return None,
        };
        Some(match done {
            Ok(done) => Answer::Done(done),
            Err(reason) => Answer::Refused { code: RefusalCode::OutOfBounds, message: reason.into() },
        })
    }

    fn set_breakpoint(&mut self, breakpoint: Option<Breakpoint>) -> Result<String, String> {
        if let Some(breakpoint) = breakpoint.filter(|breakpoint| self.current.run.is_reached(*breakpoint)) {
            return Err(format!("{breakpoint} is already true"));
        }
        self.current.run.watch_for(breakpoint);
        self.breakpoint = breakpoint;
        Ok(match breakpoint {
            Some(breakpoint) => format!("the clock will stop at {breakpoint}"),
            None => "there is no breakpoint".to_owned(),
        })
    }

    /// Advances until a message is delivered or an event is emitted, and then stops the clock.
    fn step(&mut self) -> String {
        self.current.run.take_arrived();
        if self.current.run.is_stopped() {
            self.submit(Operation::Resume);
        }
        let before = self.current.run.event_count();
        let until_ms = self.current.run.at_ms + STEP_TIMEOUT_MS;
        let mut arrived = Vec::new();
        while arrived.is_empty() && self.current.run.event_count() == before && self.current.run.at_ms < until_ms {
            if !self.advance(1) {
                break;
            }
            arrived = self.current.run.take_arrived();
        }
        self.current.run.ignore_arrivals();
        self.submit(Operation::Stop);
        // Let `Stop` take effect now, so that the clock is already stopped if the user steps again
        // immediately.
        self.advance(1);
        let now = clock(self.current.run.now());
        if arrived.is_empty() {
            format!("stopped at {now}")
        } else {
            format!("stopped at {now}: {}", arrivals(&arrived))
        }
    }

    /// Switches to another branch, and fails the operations that are pending on the old one.
    fn switch_to(&mut self, branch: Branch) {
        let left = std::mem::replace(&mut self.current, branch);
        self.others.push(left);
        let oldest = self.others.iter().position(|branch| branch.name != MAIN);
        if let Some(oldest) = oldest.filter(|_| self.others.len() > BRANCHES_MAX) {
            self.checkpoints.park(self.others.remove(oldest).run);
        }
        self.breakpoint = None;
        let current_request = self.current_request;
        let waiting = std::mem::take(&mut self.waiting);
        self.waiting = waiting.iter().copied().filter(|id| *id == current_request).collect();
        for id in waiting.into_iter().filter(|id| *id != current_request) {
            let reason = "the console switched branches before the operation finished".to_owned();
            self.console.send(Observation::Answered { id, answer: Answer::TimedOut { message: reason.into() } });
        }
        self.update_scripts();
        let name = self.current.name.clone();
        let at = self.current.run.now();
        self.console.send(Observation::Branch { name, at });
        // Republish the branch's view even if it has not changed.
        self.current.run.view.mark_changed();
    }

    fn find_branch(&self, name: &str) -> Result<usize, String> {
        let found = self.others.iter().position(|branch| branch.name == name);
        found.ok_or_else(|| {
            if self.current.name == name {
                format!("{name} is the current branch")
            } else {
                format!("there is no branch {name}; {}", self.list())
            }
        })
    }

    fn rewind(&mut self, to_us: u64, name: Option<&str>) -> Result<String, String> {
        let now_us = self.current.run.now_us();
        if to_us > now_us {
            return Err(format!(
                "the current time is {}: specify an earlier time",
                clock(ClusterTime::from_micros(now_us))
            ));
        }
        let is_taken = |name: &str| self.current.name == name || self.others.iter().any(|branch| branch.name == name);
        let name = match name {
            Some(name) if is_taken(name) => return Err(format!("branch {name} already exists")),
            Some(name) => name.to_owned(),
            // The range has more numbers than there can be branches, so one name is always free.
            None => (2..=BRANCHES_MAX + 3)
                .map(|number| format!("branch-{number}"))
                .find(|name| !is_taken(name))
                .unwrap_or_default(),
        };
        let run = self.checkpoints.run_at(&self.current.run.operations, Moment::Cluster(to_us));
        let run = run.ok_or_else(|| "cannot start another simulated cluster".to_owned())?;
        let left = self.current.name.clone();
        self.switch_to(Branch { name: name.clone(), run });
        Ok(format!(
            "back at {} on {name}; {left} is kept at {}: use compare {left} or branch {left}",
            clock(self.current.run.now()),
            clock(ClusterTime::from_micros(now_us))
        ))
    }

    fn switch_to_named(&mut self, name: &str) -> Result<String, String> {
        let branch = self.others.remove(self.find_branch(name)?);
        self.switch_to(branch);
        Ok(format!("on {name}, at {}", clock(self.current.run.now())))
    }

    fn list(&self) -> String {
        let line = |branch: &Branch| format!("{} at {}", branch.name, clock(branch.run.now()));
        let others: Vec<_> = self.others.iter().rev().map(line).collect();
        if others.is_empty() {
            return format!("there is one branch, {}: use rewind to create another", line(&self.current));
        }
        format!("current branch: {}; other branches: {}", line(&self.current), others.join(", "))
    }

    /// Describes the first event at which the current branch and the named branch differ.
    fn compare(&self, name: &str) -> Result<String, String> {
        let here = &self.current;
        let there = &self.others[self.find_branch(name)?];
        let event = |branch: &Branch, number: usize| {
            number.checked_sub(branch.run.discarded_events).and_then(|index| branch.run.events.get(index).cloned())
        };
        let first = here.run.discarded_events.max(there.run.discarded_events);
        let mut same = 0;
        for number in first.. {
            match (event(here, number), event(there, number)) {
                (Some(one), Some(other)) if one.kind == other.kind && one.at == other.at => same += 1,
                (None, None) => break,
                (one, other) => {
                    let describe = |branch: &Branch, event: Option<Arc<ClusterEvent>>| {
                        let text = event.map(|event| {
                            let text = describe_event(&event).unwrap_or_else(|| "a node reports an event".to_owned());
                            format!("at {} {text}", clock(event.at))
                        });
                        format!(
                            "on {} {}",
                            branch.name,
                            text.unwrap_or_else(|| "nothing more has happened yet".to_owned())
                        )
                    };
                    let same = counted(same, "event is the same", "events are the same");
                    return Ok(format!("{same}; then {}, and {}", describe(here, one), describe(there, other)));
                }
            }
        }
        Ok(format!("{} and {name} are the same so far", here.name))
    }
}

/// Describes delivered messages, for example `n3's Heartbeat reaches n1 n2 n4 n5`.
fn arrivals(arrived: &[MessageLabel]) -> String {
    let mut receivers: BTreeMap<(NodeId, MessageKind), Vec<String>> = BTreeMap::new();
    for MessageLabel { from, to, kind } in arrived {
        receivers.entry((*from, *kind)).or_default().push(to.to_string());
    }
    let text = receivers.into_iter().map(|((from, kind), to)| format!("{from}'s {kind} reaches {}", to.join(" ")));
    text.collect::<Vec<_>>().join(", ")
}
