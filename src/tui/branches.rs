//! Keeps a separate event history for each branch of a simulation.
//!
//! A new branch inherits only the history from before its branch point.

use std::collections::BTreeMap;

use super::entry_history::EntryHistory;
use super::event_log::{EventLog, event_time_us};
use super::flights::Flights;
use super::panels::comparison::BranchComparison;
use super::state::State;
use crate::recording::SessionRecorder;
use crate::util::time::ClusterTime;

/// The saved history of an inactive branch.
#[derive(Clone, Debug)]
struct BranchHistory {
    events: EventLog,
    entries: EntryHistory,
    recorder: SessionRecorder,
}

#[derive(Debug, Default)]
pub(crate) struct Branches {
    /// The name of the displayed branch. Empty until the first view arrives.
    current: String,
    inactive: BTreeMap<String, BranchHistory>,
}

impl Branches {
    /// Returns whether a view of `branch` should be displayed, which requires that it is the
    /// current branch. Views and notices of a branch switch use separate channels, so a view of
    /// another branch can arrive around a switch.
    pub(crate) fn accept(&mut self, branch: &str) -> bool {
        if self.current.is_empty() {
            branch.clone_into(&mut self.current);
        }
        self.current == branch
    }

    /// Compares the branch on the screen with another.
    pub(crate) fn compare(&self, other: String, state: &State) -> Option<BranchComparison> {
        let theirs = &self.inactive.get(&other)?.events;
        Some(BranchComparison::of([self.current.clone(), other], [&state.events, theirs]))
    }

    /// Switches to `branch` at cluster time `at`, saving the history of the current branch.
    pub(crate) fn switch_to(
        &mut self,
        branch: String,
        at: ClusterTime,
        state: &mut State,
        recorder: &mut SessionRecorder,
    ) {
        let saved = BranchHistory {
            events: state.events.clone(),
            entries: state.entry_history.clone(),
            recorder: recorder.clone(),
        };
        let new = self.inactive.remove(&branch).unwrap_or_else(|| saved.clone().until(at));
        self.inactive.insert(std::mem::replace(&mut self.current, branch), saved);
        state.events = new.events;
        state.entry_history = new.entries;
        *recorder = new.recorder;
        state.panels.diagram.set_flights(Flights::default());
        // The reply to `rewind` takes its timestamp from the view, and can arrive before the new
        // branch's first view. So update the time here.
        std::sync::Arc::make_mut(&mut state.view).now = at;
        state.display.invalidate();
    }
}

impl BranchHistory {
    fn until(mut self, at: ClusterTime) -> Self {
        self.events.lines.retain(|line| event_time_us(line) <= at.as_signed_micros());
        self.events.cursor = None;
        self.entries = self.entries.until(at);
        self.recorder.truncate_after(at);
        self
    }
}
