//! Refuses a drill with a condition that nothing would measure.
//!
//! Such a condition stays unknown. In `abort_if`, it would leave the drill without its guard, and
//! elsewhere the fault would be injected for nothing.

use std::time::Duration;

use super::Runner;
use super::admission::refused;
use crate::drill::report::verdict::Finding;
use crate::drill::spec::Drill;
use crate::drill::spec::condition::{DrillCondition, Metric, Operand, Subject};
use crate::drill::verify::evaluate::{Sample, StepContext, highest_term, majority_leader};
use crate::model::ClusterView;
use crate::util::text::nearest;

/// The time within which a cluster has reported everything that it ever reports.
const FIRST_REPORTS: Duration = Duration::from_secs(5);

/// Checks that the file or the context defines each probe that the drill names.
pub(super) fn check_probes(drill: &Drill) -> Result<(), Finding> {
    let in_figures = drill.steps.iter().flat_map(|step| &step.metrics).map(|figure| figure.subject);
    for subject in drill.conditions().map(|condition| condition.subject).chain(in_figures) {
        let Some(Subject::Probe(name)) = subject else { continue };
        if drill.probes.iter().any(|probe| probe.name == name) {
            continue;
        }

        let known: Vec<_> = drill.probes.iter().map(|probe| probe.name.to_string()).collect();
        let known: Vec<_> = known.iter().map(String::as_str).collect();
        let remedy = match nearest(&name.to_string(), &known) {
            Some(similar) => format!("did you mean `{similar}`?"),
            None => format!("define it under [probe.{name}], in the drill file or the context"),
        };
        return refused(format!("there is no probe `{name}`: {remedy}"));
    }
    Ok(())
}

/// Returns whether the members' reports give a value for a condition, for at least one member.
fn is_reported(condition: &DrillCondition, view: &ClusterView) -> bool {
    // The drill takes these measurements itself.
    if condition.metric.is_client_metric() || condition.metric == Metric::Probe {
        return true;
    }

    // Every engine names its leader, so a new cluster need not wait for its first election here.
    if condition.metric == Metric::Leader {
        return true;
    }

    let step = StepContext { term_before: highest_term(view), ..StepContext::default() };
    if matches!(condition.operand, Operand::TermBefore(_)) && step.term_before.is_none() {
        return false;
    }

    let sample = Sample { at: Duration::ZERO, view, clients: None, step: &step };
    view.nodes.iter().any(|node| sample.value(condition.metric, Some(Subject::Node(node.id))).is_some())
}

impl Runner<'_> {
    /// Refuses a condition on something that the members of this cluster do not report.
    pub(super) async fn check_reported(&mut self) -> Result<(), Finding> {
        let drill = self.drill;
        let unreported = |view: &ClusterView| drill.conditions().find(|condition| !is_reported(condition, view));
        self.poll_until(FIRST_REPORTS, |view| unreported(view).is_none()).await?;

        // Without a leader, much is unknown that the engine does report. The steady state deals with that.
        let view = self.session.latest();
        if majority_leader(&view).is_none() {
            return Ok(());
        }
        match unreported(&view) {
            Some(condition) => refused(format!(
                "`{condition}` cannot be measured, because these {} members do not report it: remove the condition",
                view.engine.name
            )),
            None => Ok(()),
        }
    }
}
