//! Fits a drill to a cluster on which the user's probes join or replace the drill's own clients.
//!
//! Conditions that the user wrote are never changed. If one needs the missing clients, the drill is
//! refused before it starts.

use std::time::Duration;

use super::condition::{Comparison, DrillCondition, Metric, Operand, Subject, TimeQualifier};
use super::probe::{ApplicationProbe, ProbeName};
use super::{Drill, Step, catalog, file};

/// The built-in drill that another drill is a copy of.
struct Original {
    name: &'static str,
    drill: Drill,
}

/// Adds the condition that a probe works, unless one of `conditions` already says what it does.
fn expect_success(conditions: &mut Vec<DrillCondition>, probe: ProbeName, timing: TimeQualifier) {
    if conditions.iter().any(|condition| condition.probe() == Some(probe)) {
        return;
    }
    conditions.push(DrillCondition {
        metric: Metric::Probe,
        subject: Some(Subject::Probe(probe)),
        comparison: Comparison::Equal,
        operand: Operand::Word("ok"),
        timing,
    });
}

/// Returns whether a condition fits any engine. Not all of them report terms, and some take a
/// member back as a learner.
const fn fits_any_engine(condition: &DrillCondition) -> bool {
    !condition.metric.is_client_metric() && !matches!(condition.metric, Metric::Elections | Metric::Role)
}

/// Returns a step without what people change in a copy: its note, pause, length and conditions on probes.
fn essence(step: &Step) -> Step {
    let mut step = Step { note: String::new(), manual: false, ttl: Duration::ZERO, ..step.clone() };
    step.expect.retain(|condition| condition.probe().is_none());
    step.after.retain(|condition| condition.probe().is_none());
    step
}

impl Drill {
    /// Returns the built-in drill that has the same steps.
    fn original(&self) -> Option<Original> {
        catalog::DRILLS.iter().find_map(|(name, text)| {
            let drill = file::parse(text).ok()?;
            let is_same = drill.steps.iter().map(essence).eq(self.steps.iter().map(essence));
            is_same.then_some(Original { name, drill })
        })
    }

    /// Adds a context's probes to the file's, and makes every probe count towards the verdict.
    pub(crate) fn add_probes(&mut self, of_context: &[ApplicationProbe]) {
        for probe in of_context {
            if self.probes.iter().all(|own| own.name != probe.name) {
                self.probes.push(probe.clone());
            }
        }
        if self.probes.is_empty() {
            return;
        }

        let is_copy = self.original().is_some();
        for name in self.probes.iter().map(|probe| probe.name) {
            expect_success(&mut self.steady_state, name, TimeQualifier::AtEnd);

            // A probe that fails in a healthy cluster is not going to work under a fault, or after it.
            if self.expects_steady_failure(name) {
                continue;
            }

            for step in &mut self.steps {
                expect_success(&mut step.after, name, TimeQualifier::AtEnd);

                // The author of a built-in drill could not name the probes, so they stand in for writes.
                let writes = step.expect.iter().copied().find(|condition| condition.metric == Metric::Writes);
                if is_copy && let Some(writes) = writes {
                    expect_success(&mut step.expect, name, writes.timing);
                }
            }
        }
    }

    /// Returns whether the steady state says that a probe fails.
    pub(crate) fn expects_steady_failure(&self, probe: ProbeName) -> bool {
        let mut on_probe = self.steady_state.iter().filter(|condition| condition.probe() == Some(probe));
        on_probe.any(|condition| !condition.expects_probe_to_work())
    }

    /// Disables the drill's clients, and removes the built-in conditions and claims that need them.
    pub(crate) fn drop_clients(&mut self) {
        self.clients = 0;
        if self.has_default_steady_state {
            self.steady_state.retain(fits_any_engine);
        }

        let Some(Original { name, drill: original }) = self.original() else { return };
        let Some(hypothesis) = catalog::hypothesis_without_clients(name) else { return };

        // Conditions go without a word only from the very steps for which that hypothesis was written.
        if !self.steps.iter().map(|step| step.ttl).eq(original.steps.iter().map(|step| step.ttl)) {
            return;
        }

        // What the user has added or reworded in a copy stays.
        if self.hypothesis == original.hypothesis {
            hypothesis.clone_into(&mut self.hypothesis);
        }
        if self.purpose == original.purpose {
            self.purpose = None;
        }
        self.abort_if.retain(|condition| fits_any_engine(condition) || !original.abort_if.contains(condition));

        for step in &mut self.steps {
            step.expect.retain(fits_any_engine);
            step.after.retain(fits_any_engine);
            step.metrics.clear();
        }
    }
}
