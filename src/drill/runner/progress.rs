//! Publishes the progress of a running drill to the dashboard.

use std::time::Duration;

use crate::drill::report::verdict::DrillVerdict;
use crate::drill::verify::watch::{ConditionWatch, LiveCondition};

/// The current state of a running drill.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DrillProgress {
    /// A short description of the current activity.
    pub activity: String,
    /// The verdict and reason of each finished step.
    pub steps: Vec<(DrillVerdict, String)>,
    /// The active faults.
    pub faults: Vec<String>,
    /// The time until the active faults are healed.
    pub remaining: Duration,
    /// The conditions that are being evaluated.
    pub conditions: Vec<LiveCondition>,
    /// The prompt that is waiting for a line of input from the user.
    pub question: Option<String>,
    /// The time since the drill started.
    pub at: Duration,
}

/// Collects the state of a running drill for publishing.
#[derive(Default)]
pub(super) struct ProgressTracker {
    progress: DrillProgress,
    faults_end: Duration,
}

impl ProgressTracker {
    pub(super) fn set_activity(&mut self, activity: &str) {
        activity.clone_into(&mut self.progress.activity);
    }

    pub(super) fn set_question(&mut self, question: Option<&str>) {
        self.progress.question = question.map(str::to_owned);
    }

    pub(super) const fn is_asking(&self) -> bool {
        self.progress.question.is_some()
    }

    pub(super) fn set_faults(&mut self, faults: Vec<String>, end: Duration) {
        self.progress.faults = faults;
        self.faults_end = end;
    }

    pub(super) fn clear_faults(&mut self) {
        self.progress.faults.clear();
    }

    pub(super) fn finish_step(&mut self, verdict: DrillVerdict, reason: String) {
        self.progress.steps.push((verdict, reason));
    }

    pub(super) fn snapshot(&self, at: Duration, watches: &[ConditionWatch]) -> DrillProgress {
        let conditions = watches.iter().map(ConditionWatch::live).collect();
        DrillProgress { remaining: self.faults_end.saturating_sub(at), conditions, at, ..self.progress.clone() }
    }
}
