//! Decides when the user's own limits abort a drill: `abort_if`, the time limit, or an interrupt.

use std::time::Duration;

use super::Interrupt;
use crate::drill::spec::Drill;
use crate::drill::verify::evaluate::Sample;
use crate::drill::verify::watch::ConditionWatch;
use crate::util::units::duration;

/// Tracks the reasons to abort a drill.
pub(super) struct AbortMonitor {
    interrupt: Interrupt,
    is_interrupted: bool,
    guards: Vec<ConditionWatch>,
    time_box: Duration,
    /// The time spent waiting for the user, which does not count toward the time limit.
    prompt_time: Duration,
    is_enabled: bool,
}

impl AbortMonitor {
    pub(super) fn new(drill: &Drill, interrupt: Interrupt) -> Self {
        Self {
            interrupt,
            is_interrupted: false,
            guards: drill.abort_if.iter().copied().map(ConditionWatch::guard).collect(),
            time_box: drill.time_box,
            prompt_time: Duration::ZERO,
            is_enabled: true,
        }
    }

    /// Waits for `delay`, but returns early when the interrupt arrives.
    pub(super) async fn wait(&mut self, delay: impl Future) {
        tokio::select! {
            _ = delay => {}
            () = &mut self.interrupt, if !self.is_interrupted => self.is_interrupted = true,
        }
    }

    /// Excludes time spent waiting for the user from the drill's time limit.
    pub(super) fn add_prompt_time(&mut self, time: Duration) {
        self.prompt_time += time;
    }

    /// Turns off aborting, so that a drill that has already ended early can clean up.
    pub(super) const fn disable(&mut self) {
        self.is_enabled = false;
    }

    pub(super) const fn is_enabled(&self) -> bool {
        self.is_enabled
    }

    pub(super) const fn is_interrupted(&self) -> bool {
        self.is_interrupted
    }

    pub(super) fn observe(&mut self, sample: &Sample<'_>) {
        for guard in &mut self.guards {
            guard.observe(sample);
        }
    }

    /// Returns why the drill must abort, if it must: an `abort_if` condition held, the time limit
    /// expired, or the drill was interrupted.
    pub(super) fn reason(&self, now: Duration) -> Option<String> {
        if let Some(guard) = self.guards.iter().find(|guard| guard.has_held()) {
            let result = guard.result();
            return Some(format!("abort_if `{}`: {}", result.condition, result.observed));
        }
        if now.saturating_sub(self.prompt_time) > self.time_box {
            return Some(format!("the time limit of {} (`time_box`) expired", duration(self.time_box)));
        }
        self.is_interrupted.then(|| "the drill was interrupted".to_owned())
    }
}
