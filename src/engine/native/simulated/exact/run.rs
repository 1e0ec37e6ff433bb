//! Drives one simulated cluster in a runtime whose clock advances only on demand.
//!
//! The events depend only on the seed, the operations and their times. They do not depend on the
//! size of the steps in which time advances.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use tokio::runtime::Runtime;
use tokio::sync::mpsc::error::TryRecvError;
use tokio::sync::watch;
use tokio::time::Instant;

use super::super::hosts::Shared;
use super::super::{Simulated, serve};
use super::script::{RunScript, ScriptedOperation, SeedPlan};
use super::spawn_error;
use crate::engine::native::Spec;
use crate::machine::CommandSet;
use crate::model::{
    Answer, Breakpoint, Capabilities, ClusterEvent, ClusterEventKind, ClusterView, Observation, Operation, OperationId,
    RefusalCode, Release, Request, SimulationOperation, grammar,
};
use crate::node::driver::HaltReason;
use crate::raft::{NodeId, Role};
use crate::session::{Channels, ClusterError, Guard};
use crate::sim::MessageLabel;
use crate::util::sync::lock;
use crate::util::time::{ClusterDuration, ClusterTime};

/// Events are drained at least this often during a replay, so that their queue cannot overflow.
const STEP_MS: u64 = 10;

/// Replayed operations get IDs starting from this value. Their answers are discarded.
pub(super) const FIRST_REPLAY_ID: OperationId = 1 << 61;

/// The maximum number of events that are kept for comparing runs.
const EVENTS_MAX: usize = 20_000;

/// The time up to which a run is replayed.
#[derive(Clone, Copy, Debug)]
pub(super) enum Moment {
    /// Milliseconds of real time since the run began.
    Real(u64),
    /// Cluster time in microseconds.
    Cluster(u64),
}

/// One deterministic run of a simulated cluster.
pub(super) struct Run {
    runtime: Runtime,
    channels: Channels,
    pub(super) view: watch::Receiver<Arc<ClusterView>>,
    pub(super) commands: &'static dyn CommandSet,
    capabilities: Capabilities,
    guard: Guard,
    shared: Arc<Shared>,
    began: Instant,
    /// Milliseconds of real time since the run began.
    pub(super) at_ms: u64,
    pub(super) operations: Vec<ScriptedOperation>,
    /// The most recent events of the run, oldest first.
    pub(super) events: VecDeque<Arc<ClusterEvent>>,
    /// The number of older events that have been discarded.
    pub(super) discarded_events: usize,
}

impl Run {
    /// Starts a new run. If a plan is given, the run includes clients and faults generated from the
    /// seed.
    pub(super) fn start(spec: &Spec, seed_plan: Option<&SeedPlan>) -> Result<Self, ClusterError> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().start_paused(true).build();
        let runtime = runtime.map_err(spawn_error)?;
        let (session, guard, shared, began) = runtime.block_on(async {
            let simulated = match seed_plan {
                Some(seed_plan) => Simulated::from_plan(spec, seed_plan.plan(spec.seed)),
                None => Simulated::started(spec),
            };
            let shared = Arc::clone(&simulated.shared);
            let (session, guard) = serve(spec, simulated);
            (session, guard, shared, Instant::now())
        });
        let operations = Vec::new();
        let events = VecDeque::new();
        Ok(Self {
            runtime,
            view: session.view.clone(),
            capabilities: session.capabilities,
            commands: session.commands,
            channels: session.into_channels(),
            guard,
            shared,
            began,
            at_ms: 0,
            operations,
            events,
            discarded_events: 0,
        })
    }

    pub(super) const fn capabilities(&self) -> Capabilities {
        Capabilities { simulation: crate::model::Supported::Yes, ..self.capabilities }
    }

    /// Returns the total number of events so far.
    pub(super) fn event_count(&self) -> usize {
        self.discarded_events + self.events.len()
    }

    /// Returns the cluster time in microseconds.
    pub(super) fn now_us(&self) -> u64 {
        self.clock().0
    }

    pub(super) fn now(&self) -> ClusterTime {
        ClusterTime::from_micros(self.now_us())
    }

    pub(super) fn is_stopped(&self) -> bool {
        self.clock().1
    }

    /// Returns the cluster time, and whether the clock is stopped.
    fn clock(&self) -> (u64, bool) {
        // Enter the run's runtime, because the cluster clock reads tokio's virtual time.
        let _here = self.runtime.enter();
        let (now, is_stopped) = self.shared.clock.read();
        (now.as_micros(), is_stopped)
    }

    /// Records and submits a request. Returns the answer if it is available immediately.
    pub(super) fn submit(&mut self, request: Request) -> Option<Answer> {
        // `Quit` is not recorded, because a replay should keep running.
        if request.operation != Operation::Quit {
            let line = grammar::print(&request.operation);
            let timeout = request.timeout;
            self.operations.push(ScriptedOperation { at_ms: self.at_ms, line, timeout });
        }
        if let Operation::Simulation(operation) = request.operation {
            return Some(self.apply_to_simulator(&operation));
        }
        // Sending fails only if the cluster has shut down. Ignore the error, because the next read
        // of the cluster's events detects the shutdown.
        let _ = self.runtime.block_on(self.channels.requests.send(request));
        None
    }

    /// Returns whether this run has executed exactly the operations that `script` has up to the
    /// run's current time.
    pub(super) fn is_prefix_of(&self, script: &[ScriptedOperation]) -> bool {
        let next = script.get(self.operations.len());
        script.starts_with(&self.operations) && next.is_none_or(|next| next.at_ms >= self.at_ms)
    }

    /// Advances the run to `to_ms`. Returns `false` if the cluster has shut down.
    pub(super) fn advance(&mut self, to_ms: u64, observe: &mut dyn FnMut(Observation)) -> bool {
        self.at_ms = to_ms;
        let until = self.began + Duration::from_millis(to_ms);
        self.runtime.block_on(async { tokio::time::sleep_until(until).await });
        let planned = std::mem::take(&mut lock(&self.shared.inner).planned);
        for (at_us, fault) in planned {
            let number = self.events.back().map_or(0, |last| last.number);
            let text =
                ClusterEventKind::Clock { message: format!("fault injected by the seed: {fault}"), is_setting: false };
            observe(Observation::Event(Arc::new(ClusterEvent {
                number,
                at: ClusterTime::from_micros(at_us),
                kind: text,
            })));
        }
        loop {
            match self.channels.observations.try_recv() {
                Ok(Observation::Answered { id, .. }) if id >> 61 == 1 => {}
                Ok(observation) => {
                    if let Observation::Event(event) = &observation
                        // `events` is used to compare runs. Omit clock and forecast events, which
                        // come from the console and not from the cluster.
                        && !matches!(event.kind, ClusterEventKind::Clock { .. } | ClusterEventKind::Forecast { .. })
                    {
                        self.events.push_back(Arc::clone(event));
                        if self.events.len() > EVENTS_MAX {
                            self.events.pop_front();
                            self.discarded_events += 1;
                        }
                    }
                    observe(observation);
                }
                Err(TryRecvError::Empty) => return true,
                Err(TryRecvError::Disconnected) => return false,
            }
        }
    }

    /// Replays the operations in `script` up to the time `until`.
    pub(super) fn replay(&mut self, script: &[ScriptedOperation], until: Moment, observe: &mut dyn FnMut(Observation)) {
        let mut script = script.iter().zip(FIRST_REPLAY_ID..).peekable();
        loop {
            let left_ms = match until {
                Moment::Real(ms) => ms.saturating_sub(self.at_ms),
                Moment::Cluster(us) => self.left_ms(us),
            };
            if left_ms == 0 {
                return;
            }
            while let Some((entry, id)) = script.next_if(|(entry, _)| entry.at_ms <= self.at_ms) {
                // The line was validated when the script was loaded.
                if let Ok(operation) = grammar::parse(&entry.line) {
                    self.submit(Request { timeout: entry.timeout, ..Request::new(id, operation) });
                }
            }
            let next_ms = script.peek().map_or(u64::MAX, |(entry, _)| entry.at_ms);
            let to_ms = (self.at_ms + left_ms.min(STEP_MS)).min(next_ms);
            if !self.advance(to_ms, observe) {
                return;
            }
        }
    }

    /// Returns the milliseconds of real time until cluster time reaches `us`. Returns `STEP_MS`
    /// while the clock is stopped, because a later operation may resume the clock.
    fn left_ms(&self, us: u64) -> u64 {
        let (now_us, is_stopped) = self.clock();
        match us.saturating_sub(now_us) {
            0 => 0,
            _ if is_stopped => STEP_MS,
            left_us => (self.shared.clock.to_real(ClusterDuration::from_micros(left_us)).as_micros() as u64)
                .div_ceil(1_000)
                .max(1),
        }
    }

    /// Returns a script that replays the run so far.
    pub(super) fn script(&self, template: &RunScript) -> RunScript {
        template.with(self.operations.clone())
    }

    /// Applies an operation directly to the simulator.
    fn apply_to_simulator(&self, operation: &SimulationOperation) -> Answer {
        // Run inside the runtime, so that events are stamped with its virtual time.
        self.runtime.block_on(async {
            let mut inner = self.shared.lock();
            let done = match operation {
                SimulationOperation::Campaign(node) if node.0 == 0 || !inner.hosts.contains_key(node) => {
                    Err(format!("there is no {node}"))
                }
                SimulationOperation::Campaign(node) => match inner.world.campaign(*node) {
                    Ok(()) => Ok(format!("the election timeout of {node} expired")),
                    Err(reason) => Err(format!("{node} {reason}")),
                },
                SimulationOperation::CrashAfter { node, effects } => {
                    let is_running = inner.hosts.contains_key(node) && inner.world.crash_after(*node, *effects);
                    if is_running {
                        Ok(format!("{node} will crash after {effects} more effects"))
                    } else {
                        Err(format!("{node} is not running"))
                    }
                }
                SimulationOperation::Hold(pattern) => {
                    inner.world.hold_next(*pattern);
                    Ok(format!("the next message on {pattern} will be held until it is released"))
                }
                SimulationOperation::Release(release) => {
                    let (copies, text) = match release {
                        Release::Deliver => (1, "arrives now"),
                        Release::Drop => (0, "is lost"),
                        Release::Twice => (2, "arrives now, twice"),
                    };
                    let released = inner.world.release(copies);
                    let message = released
                        .map(|MessageLabel { from, to, kind }| format!("the {kind} from {from} to {to} {text}"));
                    message.ok_or_else(|| {
                        "no message is being held: hold one first, as in hold n2>n4 type=RequestVote".to_owned()
                    })
                }
                SimulationOperation::Step
                | SimulationOperation::Rewind { .. }
                | SimulationOperation::Branch(_)
                | SimulationOperation::Compare(_)
                | SimulationOperation::Break(_) => {
                    Err("this operation applies to branches, not to a single run".to_owned())
                }
            };
            inner.dispatch_events();
            match done {
                Ok(done) => Answer::Done(done),
                Err(reason) => Answer::Refused { code: RefusalCode::OutOfBounds, message: reason.into() },
            }
        })
    }

    /// Returns whether the scenario generated from the seed has finished without a violation.
    pub(super) fn is_over(&self) -> bool {
        lock(&self.shared.inner).world.is_over()
    }

    /// Returns the messages that were delivered since the previous call.
    pub(super) fn take_arrived(&self) -> Vec<MessageLabel> {
        lock(&self.shared.inner).world.take_arrived()
    }

    pub(super) fn ignore_arrivals(&self) {
        lock(&self.shared.inner).world.ignore_arrivals();
    }

    /// Sets or clears the message pattern that triggers a breakpoint.
    pub(super) fn watch_for(&self, breakpoint: Option<Breakpoint>) {
        let pattern = if let Some(Breakpoint::Message(pattern)) = breakpoint { Some(pattern) } else { None };
        lock(&self.shared.inner).world.watch_for(pattern);
    }

    /// Returns whether the breakpoint's condition currently holds.
    pub(super) fn is_reached(&self, breakpoint: Breakpoint) -> bool {
        let mut inner = lock(&self.shared.inner);
        let nodes: Vec<NodeId> = inner.hosts.keys().copied().collect();
        let mut progress = nodes.iter().filter_map(|node| inner.world.progress(*node));
        match breakpoint {
            Breakpoint::LeadersOver(count) => {
                progress.filter(|progress| progress.role == Role::Leader).count() as u64 > count
            }
            Breakpoint::Term(term) => progress.any(|progress| progress.term.0 >= term),
            Breakpoint::Commit(index) => progress.any(|progress| progress.commit.0 >= index),
            Breakpoint::Becomes { node, role } => {
                nodes.contains(&node) && inner.world.progress(node).is_some_and(|progress| progress.role == role)
            }
            Breakpoint::Message(_) => inner.world.was_seen(),
            Breakpoint::Violation => inner.world.violation().is_some(),
        }
    }

    /// Returns a hash of all simulator events so far.
    #[cfg(test)]
    pub(super) fn fingerprint(&self) -> u64 {
        lock(&self.shared.inner).world.fingerprint()
    }

    /// Shuts the run down, and returns the most severe reason for which a node halted.
    pub(super) fn end(self) -> Option<HaltReason> {
        let Self { runtime, channels, guard, .. } = self;
        drop(channels);
        runtime.block_on(guard.join())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::native::simulated::exact::checkpoints::Checkpoints;
    use crate::model::Pace;
    use crate::raft::rng::Rng;

    fn spec(seed: u64) -> Spec {
        Spec { seed, pace: Pace::INTERACTIVE, ..Spec::new(5) }
    }

    fn submit(run: &mut Run, line: &str) {
        let operation = grammar::parse(line).expect("the operation should parse");
        run.submit(Request::new(FIRST_REPLAY_ID, operation));
    }

    #[test]
    #[ignore = "slow"]
    fn simulation_replayed_to_any_time_matches_original_state_and_outcome() {
        for seed in 1..=crate::util::sweep::sweep(1, 4) {
            let mut run = Run::start(&spec(seed), None).expect("the cluster should start");
            let mut rng = Rng::new(seed);
            let lines = [
                "load 20/s",
                "crash leader",
                "hold all type=AppendEntries",
                "restart all",
                "isolate n2",
                "release",
                "campaign n3",
                "heal",
                "pace 1/10",
                "submit SET a 1",
            ];
            let mut samples = Vec::new();
            for line in lines {
                for _ in 0..8 {
                    run.advance(run.at_ms + 1 + rng.below(250), &mut |_| ());
                    samples.push((run.at_ms, run.now_us(), run.fingerprint()));
                }
                submit(&mut run, line);
            }
            run.advance(run.at_ms + 500, &mut |_| ());
            let end = (run.at_ms, run.fingerprint());
            let mut checkpoints = Checkpoints::new(spec(seed), None);
            for _ in 0..100 {
                checkpoints.build_next(&run);
                std::thread::sleep(Duration::from_millis(2));
            }
            for _ in 0..6 {
                let (at_ms, now_us, fingerprint) = samples[rng.below(samples.len() as u64) as usize];
                let mut replayed = Run::start(&spec(seed), None).expect("the cluster should start");
                replayed.replay(&run.operations, Moment::Real(at_ms), &mut |_| ());
                assert_eq!(
                    (replayed.now_us(), replayed.fingerprint()),
                    (now_us, fingerprint),
                    "seed {seed}, {at_ms} ms"
                );
                let by_time =
                    checkpoints.run_at(&run.operations, Moment::Cluster(now_us)).expect("the cluster should start");
                assert_eq!((by_time.at_ms, by_time.fingerprint()), (at_ms, fingerprint), "seed {seed}, {now_us} us");
                // Replaying the remaining operations must lead to the same final state.
                let rest: Vec<_> = run.operations[replayed.operations.len()..].to_vec();
                replayed.replay(&rest, Moment::Real(end.0), &mut |_| ());
                assert_eq!((replayed.at_ms, replayed.fingerprint()), end, "seed {seed}, from {at_ms} ms");
            }
        }
    }
}
