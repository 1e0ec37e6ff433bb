//! The services that all parts of a simulated run share, such as virtual time and the trace.

use std::fmt::Display;

use super::coverage::{Coverage, Situation};
use super::events::{EventQueue, SimEvent};
use super::plan::{RunPlan, Stream};
use super::trace::{TextSink, Trace};
use crate::raft::Configuration;
use crate::raft::rng::Rng;
use crate::safety::{Checker, Violation};

/// A value, or the violation that ends the run.
pub(super) type Checked<T> = Result<T, Box<Violation>>;

/// The phases of a run, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// The planned faults are being injected.
    Faults,
    /// A majority of the nodes has been healed and must make progress.
    Healing,
    /// One node was deliberately corrupted in memory, and the cluster must detect the corruption.
    MemoryCorrupted,
}

/// How a test's observer callback restricts the run. Without an observer, all flags are false.
#[derive(Default)]
pub(super) struct ObserverFlags {
    /// Whether the run has an observer. An observer sees only the nodes' reports, so the run skips
    /// faults that no report would show.
    pub(super) is_installed: bool,
    /// Whether planned faults are being skipped while the observer waits for a result.
    pub(super) suspends_faults: bool,
    /// If set, a node is not restarted after a disk failure.
    pub(super) suspends_restarts: bool,
}

/// The plan, event queue and recorders of a run. It gives no access to hosts, links or clients.
pub(super) struct Context<'a> {
    pub(super) plan: RunPlan,
    pub(super) queue: EventQueue,
    /// The random stream for delays, such as the time until a crashed node restarts.
    pub(super) timing: Rng,
    pub(super) checker: Checker,
    pub(super) coverage: Coverage,
    pub(super) trace: Trace<'a>,
    pub(super) observer: ObserverFlags,
    phase: Phase,
    is_over: bool,
}

impl<'a> Context<'a> {
    pub(super) fn new(plan: RunPlan, sink: Option<TextSink<'a>>) -> Self {
        let checker =
            Checker::with_spares(Configuration::first(plan.nodes), plan.all_nodes() as usize, plan.beyond_model);
        Self {
            queue: EventQueue::default(),
            timing: plan.rng(Stream::Timing),
            checker: checker.with_bounds(&plan.options).with_sessions(plan.session_limits),
            coverage: Coverage::default(),
            trace: Trace::new(sink),
            observer: ObserverFlags::default(),
            phase: Phase::Faults,
            is_over: false,
            plan,
        }
    }

    pub(super) const fn now_us(&self) -> u64 {
        self.queue.now_us()
    }

    /// Schedules an event to run after `wait_us`.
    pub(super) fn schedule(&mut self, wait_us: u64, event: SimEvent) {
        self.queue.push(wait_us, event);
    }

    /// Writes a line to the text trace. The line is formatted only if the trace is enabled.
    pub(super) fn log<D: Display>(&mut self, text: impl FnOnce() -> D) {
        self.trace.line(self.queue.now_us(), text);
    }

    pub(super) const fn enter(&mut self, phase: Phase) {
        self.phase = phase;
    }

    /// Returns whether the fault phase has ended.
    pub(super) fn is_healing(&self) -> bool {
        self.phase != Phase::Faults
    }

    /// Returns whether a node's memory was deliberately corrupted. If so, clients may get wrong
    /// results, and the checks of those results don't apply.
    pub(super) fn is_memory_corrupted(&self) -> bool {
        self.phase == Phase::MemoryCorrupted
    }

    /// Ends the run successfully, because the in-memory corruption was detected or repaired.
    pub(super) fn corruption_detected(&mut self) {
        self.coverage.hit(Situation::DamageNoticed);
        self.finish();
    }

    /// Ends the run without a violation.
    pub(super) fn finish(&mut self) {
        self.is_over = true;
    }

    /// Returns whether the run has finished without a violation.
    pub(super) const fn is_over(&self) -> bool {
        self.is_over
    }
}
