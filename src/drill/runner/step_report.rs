//! Turns the measurements of a step into its verdict and its report.
//!
//! If the console had a blind spot during the step, whatever that may have caused is unknown.

use std::time::Duration;

use super::Runner;
use super::step::StepRun;
use crate::diagnosis;
use crate::drill::report::measured::{BlindSpot, Measured, per_second};
use crate::drill::report::verdict::{DrillVerdict, Finding};
use crate::drill::report::{ForecastResult, RequestRate, StepForecast, StepReport, real_duration};
use crate::drill::spec::Step;
use crate::drill::verify::evaluate::highest_term;
use crate::drill::verify::proof::FaultProof;
use crate::drill::verify::watch::{ConditionStatus, ConditionWatch};
use crate::model::{ClusterView, Feature, ForecastEvaluation, OutagePhases, PastForecast, grammar};

/// An outage that was estimated by polling may exceed the clients' wait by this much.
const POLLING_ERROR: Duration = Duration::from_millis(500);

impl Runner<'_> {
    pub(super) fn step_report(&mut self, step: &Step, mut run: StepRun) -> StepReport {
        let view = self.session.latest();
        let started = self.stats.started();
        let now = self.now();
        let mut blind_spots = self.sight.blind_spots_since(started);
        let probes = self.probes.iter().map(|probe| probe.report(started, now, &blind_spots)).collect();
        let gap = self.clients.ledger().metrics(started, now).outage;
        blind_spots.retain(|spot| spot.distorts(gap));
        for spot in &blind_spots {
            run.expect.iter_mut().chain(&mut run.after).for_each(|watch| watch.discount(spot));
        }
        let terms = highest_term(&view).zip(self.context.term_before);
        let elections = match terms.map(|(after, before)| after.0.saturating_sub(before.0)) {
            Some(count) if self.sight.lost_contact().is_some() => Measured::partial(count),
            count => count.into(),
        };
        let mut report = StepReport {
            note: step.note.clone(),
            targets: self.context.targets.iter().map(ToString::to_string).collect(),
            verdict: DrillVerdict::Inconclusive,
            reason: String::new(),
            proof: proof(&run),
            healed: run.remains.is_none() && !self.undo.has_failed,
            faults: run.faults,
            at: run.at,
            duration: run.lasted,
            expect: run.expect.iter().map(ConditionWatch::result).chain(run.operations).collect(),
            after: run.after.iter().map(ConditionWatch::result).collect(),
            probes,
            longest_outage: Measured::Unknown,
            writes_resumed: None,
            write_outage: None,
            outage: None,
            elections,
            rate: None,
            target_reads: run.target_reads,
            forecasts: run.forecasts,
            metrics: run.metrics,
            worst: None,
        };
        if blind_spots.is_empty() {
            if self.drill.clients > 0 {
                let have_resumed = self.have_writes_resumed();
                report.writes_resumed = Some(have_resumed);
                report.longest_outage = if have_resumed { Measured::Exactly(gap) } else { Measured::AtLeast(gap) };
                if !run.lasted.is_zero() {
                    let reached = per_second(run.requests, run.lasted);
                    report.rate = Some(RequestRate { requested: self.drill.rate.into(), reached });
                }
            }
            report.write_outage = self.write_outage(&view, report.longest_outage);
            report.outage = elections.lower_bound().and_then(|terms| self.stats.outage(&self.clients.ledger(), terms));
            // The members of the other engines know less about writes than the probes do.
            if !self.settings.lacks_store {
                report.worst = self.stats.take_worst_summary();
            }
        } else {
            report.forget_measurements();
        }
        let finding = run.stopped.unwrap_or_else(|| verdict(&report, &blind_spots));
        StepReport { verdict: finding.verdict, reason: finding.reason, ..report }
    }

    /// Returns the step's longest outage according to the members. Polling can be seconds off, so
    /// its estimate counts only if the clients confirm it.
    fn write_outage(&self, view: &ClusterView, clients_waited: Measured<Duration>) -> Option<OutagePhases> {
        let outage = self.stats.write_outage(view)?;
        if view.lacks(Feature::Streaming) && real_duration(outage) > clients_waited.lower_bound()? + POLLING_ERROR {
            return None;
        }
        Some(outage)
    }
}

/// Verifies the faults of a step that ran to its end.
fn proof(run: &StepRun) -> Option<FaultProof> {
    if run.stopped.is_some() {
        return None;
    }
    if let Some(remains) = &run.remains {
        return Some(FaultProof::missing(format!("the fault persisted after it was undone: {remains}")));
    }
    let proofs: Vec<_> = run.claims.iter().map(|claim| claim.verify(&run.measured)).collect();
    let mut proof = combine_proofs(&proofs);
    if run.is_hooked && !proof.verified {
        proof.evidence.push_str(". Check `members` and the hook in the context");
    }
    Some(proof)
}

fn verdict(report: &StepReport, blind_spots: &[BlindSpot]) -> Finding {
    if let Some(proof) = report.proof.as_ref().filter(|proof| !proof.verified) {
        let prefix = if report.healed { "the fault could not be verified: " } else { "" };
        return Finding::new(DrillVerdict::Inconclusive, format!("{prefix}{}", proof.evidence));
    }
    let mut results = report.expect.iter().chain(&report.after);
    if let Some(result) = results.clone().find(|result| result.status == ConditionStatus::Failed) {
        return Finding::new(
            DrillVerdict::Broke,
            format!("expected `{}`, but got {}", result.condition, result.observed),
        );
    }
    if let Some(result) = results.find(|result| result.status == ConditionStatus::Unknown) {
        let cause = blind_spots.first().map_or_default(|spot| format!(": {}", spot.reason));
        return Finding::new(
            DrillVerdict::Inconclusive,
            format!("`{}` could not be evaluated{cause}", result.condition),
        );
    }
    if report.writes_resumed == Some(false) {
        return Finding::new(DrillVerdict::Broke, "writes did not work again after the faults had healed");
    }
    if report.target_reads == Some(0) {
        return Finding::new(DrillVerdict::Inconclusive, "the target answered no read, so none could be found stale");
    }
    Finding::new(DrillVerdict::Held, "as expected")
}

/// Returns the forecasts made after forecast number `since`, with their results so far.
pub(super) fn forecasts(view: &ClusterView, since: u64) -> Vec<StepForecast> {
    let new = view.forecast_log.forecasts.iter().filter(|past| past.number > since);
    let convert = |past: &PastForecast| StepForecast {
        fault: grammar::print(&past.forecast.operation),
        expected: diagnosis::describe_forecast(view, &past.forecast),
        result: match &past.result {
            Some(ForecastEvaluation::Correct { .. }) => ForecastResult::Right,
            Some(ForecastEvaluation::Wrong { .. }) => ForecastResult::Wrong,
            Some(ForecastEvaluation::Inconclusive(_)) | None => ForecastResult::Undecided,
        },
        actual: diagnosis::describe_forecast_result(past),
    };
    new.map(convert).collect()
}

/// Combines several proofs into one, which succeeds only if all of them do.
fn combine_proofs(proofs: &[FaultProof]) -> FaultProof {
    let unproved: Vec<_> = proofs.iter().filter(|proof| !proof.verified).collect();
    let shown = if unproved.is_empty() { proofs.iter().collect() } else { unproved };
    let evidence: Vec<_> = shown.iter().map(|proof| proof.evidence.clone()).collect();
    FaultProof { verified: proofs.iter().all(|proof| proof.verified), evidence: evidence.join("; ") }
}
