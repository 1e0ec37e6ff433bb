//! Fits a drill to a cluster on which the user's probes join or replace the drill's own clients.
//!
//! Conditions that the user wrote are never changed. If one needs the missing clients, the drill is
//! refused before it starts.

use super::condition::{Comparison, DrillCondition, Metric, Operand, Subject, TimeQualifier};
use super::probe::ApplicationProbe;
use super::{Drill, catalog};

fn succeeds(probe: &ApplicationProbe, timing: TimeQualifier) -> DrillCondition {
    let subject = Some(Subject::Probe(probe.name));
    DrillCondition {
        metric: Metric::Probe,
        subject,
        comparison: Comparison::Equal,
        operand: Operand::Word("ok"),
        timing,
    }
}

/// Returns whether a condition fits any engine. Not all of them report terms, and some take a
/// member back as a learner.
const fn fits_any_engine(condition: &DrillCondition) -> bool {
    !condition.metric.is_client_metric() && !matches!(condition.metric, Metric::Elections | Metric::Role)
}

impl Drill {
    /// Adds a context's probes, unless the drill has its own. A built-in drill then expects them to
    /// succeed whenever it expects writes to.
    pub(crate) fn add_probes(&mut self, probes: &[ApplicationProbe]) {
        if !self.probes.is_empty() {
            return;
        }
        self.probes = probes.to_vec();
        if catalog::name_of(&self.source).is_none() {
            return;
        }
        self.require_steady_probes();
        for step in &mut self.steps {
            if let Some(writes) = step.expect.iter().copied().find(|condition| condition.metric == Metric::Writes) {
                step.expect.extend(probes.iter().map(|probe| succeeds(probe, writes.timing)));
            }
        }
    }

    /// Adds the success of each probe to the steady state, unless the user has defined that.
    pub(crate) fn require_steady_probes(&mut self) {
        for probe in &self.probes {
            let condition = succeeds(probe, TimeQualifier::AtEnd);
            if self.has_default_steady_state && !self.steady_state.contains(&condition) {
                self.steady_state.push(condition);
            }
        }
    }

    /// Disables the drill's clients, and removes the built-in conditions and claims that need them.
    pub(crate) fn drop_clients(&mut self) {
        self.clients = 0;
        if self.has_default_steady_state {
            self.steady_state.retain(fits_any_engine);
        }
        let Some(hypothesis) = catalog::name_of(&self.source).and_then(catalog::hypothesis_without_clients) else {
            return;
        };
        hypothesis.clone_into(&mut self.hypothesis);
        self.purpose = None;
        self.abort_if.retain(fits_any_engine);
        for step in &mut self.steps {
            step.expect.retain(fits_any_engine);
            step.after.retain(fits_any_engine);
            step.metrics.clear();
        }
    }
}
