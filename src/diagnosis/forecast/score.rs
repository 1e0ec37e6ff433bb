//! Compares forecasts with the observed outcomes.
//!
//! Only one forecast is pending at a time. It is evaluated when the outcome is visible, or after a
//! timeout. The result is inconclusive if another change to the cluster interferes.

use std::sync::Arc;

use super::forecast;
use crate::diagnosis::evidence::Evidence;
use crate::diagnosis::verdict::{Verdict, verdict};
use crate::model::projection::project;
use crate::model::topology::Presence;
use crate::model::{
    ClusterEvent, ClusterEventKind, ClusterView, ExpectedWrites, Forecast, ForecastClaim, ForecastEvaluation,
    ForecastLog, InconclusiveReason, NodeView, ObservedOutcome, Operation, OperationId, PastForecast,
};
use crate::raft::{EventKind, NodeId, Term};
use crate::util::time::{ClusterDuration, ClusterTime};

/// The maximum number of past forecasts kept.
const FORECASTS_MAX: usize = 32;

/// The number of election timeouts to wait before concluding that a leader stayed or writes
/// stopped.
const SETTLE_TIMEOUTS: u64 = 4;

/// Compares a forecast with the observed outcome.
pub(crate) fn evaluate_forecast(forecast: &Forecast, observed: ObservedOutcome) -> ForecastEvaluation {
    let is_predicted = observed.leader.is_none_or(|(leader, _)| forecast.can_lead.contains(&leader));
    let stayed = observed.leader.is_some() && observed.leader == forecast.leader;
    let (leader, writes) = match forecast.writes {
        ExpectedWrites::Continue => (stayed, observed.commits),
        ExpectedWrites::Wait { .. } => (is_predicted, observed.commits && !stayed),
        ExpectedWrites::Stop => (true, !observed.commits),
        ExpectedWrites::Unsure => (is_predicted || !observed.commits, true),
    };
    let checks = [(leader, ForecastClaim::Leader), (writes, ForecastClaim::Writes)];
    let claims: Vec<_> = checks.into_iter().filter(|(holds, _)| !holds).map(|(_, claim)| claim).collect();
    match forecast.writes {
        _ if !claims.is_empty() => ForecastEvaluation::Wrong { observed, claims },
        ExpectedWrites::Unsure => ForecastEvaluation::Inconclusive(InconclusiveReason::Unsure),
        ExpectedWrites::Wait { min, max } => {
            ForecastEvaluation::Correct { observed, in_time: Some((min..=max).contains(&observed.waited)) }
        }
        ExpectedWrites::Continue | ExpectedWrites::Stop => ForecastEvaluation::Correct { observed, in_time: None },
    }
}

/// A forecast whose outcome is not yet known.
#[derive(Debug)]
struct PendingForecast {
    operation: OperationId,
    forecast: Forecast,
    began: ClusterTime,
    /// The expected cluster state after the operation.
    projected: ClusterView,
    /// The term and time of the first commit in a newer term.
    committed: Option<(Term, ClusterTime)>,
    /// The time of the most recent commit in any term.
    last_commit: ClusterTime,
}

/// Tracks a session's forecasts and their accuracy.
#[derive(Debug, Default)]
pub(crate) struct ForecastTracker {
    forecast_log: Arc<ForecastLog>,
    pending: Option<PendingForecast>,
    forecast_count: u64,
}

/// Whether the running nodes, voters and cut links match the projection. A mismatch means that
/// something else has changed the cluster.
fn matches_projection(now: &ClusterView, projected: &ClusterView) -> bool {
    let runs = |node: NodeId| projected.node(node).is_none_or(|node| !Evidence::of(projected).presence(node).is_gone());
    let matches_projection = |node: &NodeView| match Evidence::of(now).presence(node) {
        Presence::Up => runs(node.id),
        presence => !runs(node.id) || !presence.is_gone(),
    };
    let ids = || now.nodes.iter().map(|node| node.id).filter(|node| runs(*node));
    now.members.voters() == projected.members.voters()
        && now.nodes.iter().all(matches_projection)
        && ids().all(|from| ids().all(|to| now.is_cut_by_rule(from, to) == projected.is_cut_by_rule(from, to)))
}

impl ForecastTracker {
    /// Creates and records the forecast for an operation that is starting.
    pub(crate) fn start(&mut self, id: OperationId, view: &ClusterView, operation: &Operation) -> Option<PastForecast> {
        let forecast = forecast(view, operation)?;
        let projected = project(view, &forecast.operation)?;
        if self.pending.is_some() {
            self.close(ForecastEvaluation::Inconclusive(InconclusiveReason::Disturbed));
        }
        self.forecast_count += 1;
        let log = Arc::make_mut(&mut self.forecast_log);
        if log.forecasts.len() == FORECASTS_MAX {
            log.forecasts.remove(0);
        }
        let at = view.now;
        let past = PastForecast { number: self.forecast_count, at, forecast: forecast.clone(), result: None };
        log.forecasts.push(past.clone());
        self.pending =
            Some(PendingForecast { operation: id, forecast, began: at, projected, committed: None, last_commit: at });
        Some(past)
    }

    /// Discards the forecast for an operation that was refused.
    pub(crate) fn cancel(&mut self, id: OperationId) {
        if self.pending.take_if(|pending| pending.operation == id).is_some() {
            Arc::make_mut(&mut self.forecast_log).forecasts.pop();
        }
    }

    /// Records commit times for the pending forecast.
    pub(crate) fn record_event(&mut self, event: &ClusterEvent) {
        let (Some(pending), ClusterEventKind::Node { event: raft_event, .. }) = (&mut self.pending, &event.kind) else {
            return;
        };
        if matches!(raft_event.kind, EventKind::Committed { .. }) {
            pending.last_commit = pending.last_commit.max(event.at);
        }
        let is_later = pending.forecast.leader.is_none_or(|(_, term)| raft_event.term > term);
        if matches!(raft_event.kind, EventKind::Committed { .. }) && is_later && event.at >= pending.began {
            pending.committed.get_or_insert((raft_event.term, event.at));
        }
    }

    /// Attaches the forecast log to a view. Returns the pending forecast if the view decides its
    /// outcome.
    pub(crate) fn record_view(&mut self, view: &mut ClusterView) -> Option<PastForecast> {
        let judgement = self.pending.as_ref().and_then(|pending| pending.evaluate(view));
        let decided = judgement.and_then(|judgement| self.close(judgement));
        view.forecast_log = Arc::clone(&self.forecast_log);
        decided
    }

    fn close(&mut self, judgement: ForecastEvaluation) -> Option<PastForecast> {
        self.pending = None;
        let log = Arc::make_mut(&mut self.forecast_log);
        let score = &mut log.score;
        match &judgement {
            ForecastEvaluation::Correct { in_time, .. } => {
                score.correct += 1;
                score.pauses += u64::from(in_time.is_some());
                score.pauses_in_range += u64::from(*in_time == Some(true));
            }
            ForecastEvaluation::Wrong { .. } => score.wrong += 1,
            ForecastEvaluation::Inconclusive(_) => score.inconclusive += 1,
        }
        let last = log.forecasts.last_mut()?;
        last.result = Some(judgement);
        Some(last.clone())
    }
}

impl PendingForecast {
    /// Evaluates the forecast against a view. Returns `None` if it is too early to decide.
    fn evaluate(&self, view: &ClusterView) -> Option<ForecastEvaluation> {
        let evidence = Evidence::of(view);
        let passed = view.now.since(self.began);
        let leader = evidence.leader().filter(|leader| evidence.is_followed_by_majority(leader));
        let leader = leader.and_then(|leader| Some((leader.id, leader.term?)));
        // The leader may have committed entries before writes became blocked. Those commits do not
        // show that it can still commit.
        let waits = matches!(verdict(view), Verdict::Stalled { .. } | Verdict::Slow { .. })
            && view.now.since(self.last_commit) > evidence.max_election_timeout;
        let commits = leader.is_some() && !waits && view.nodes.iter().any(|node| has_committed(node, leader));
        let shown = SETTLE_TIMEOUTS * evidence.max_election_timeout;
        let is_over = match self.forecast.writes {
            ExpectedWrites::Wait { max, .. } => {
                // The event for the new leader's first commit may arrive before `view` shows that
                // leader. Wait for both.
                let is_led = self.committed.is_some()
                    && commits
                    && leader != self.forecast.leader
                    && view.history.ongoing_outage().is_none();
                is_led || passed > 2 * max + shown
            }
            ExpectedWrites::Continue | ExpectedWrites::Stop | ExpectedWrites::Unsure => passed > shown,
        };
        if !is_over {
            return None;
        }
        if matches!(verdict(view), Verdict::Unknown { .. }) {
            return Some(ForecastEvaluation::Inconclusive(InconclusiveReason::NotObserved));
        }
        // Without any writes, a predicted stall cannot be verified.
        let is_idle = matches!(verdict(view), Verdict::Idle) && leader.is_some() && leader == self.forecast.leader;
        if self.forecast.writes == ExpectedWrites::Stop && is_idle {
            return Some(ForecastEvaluation::Inconclusive(InconclusiveReason::NotObserved));
        }
        if !matches_projection(view, &self.projected) {
            return Some(ForecastEvaluation::Inconclusive(InconclusiveReason::Disturbed));
        }
        let waited = self.committed.map_or(passed, |(_, at)| at.since(self.began));
        let waited = if leader.is_some() && leader == self.forecast.leader { ClusterDuration::ZERO } else { waited };
        let mut result = evaluate_forecast(&self.forecast, ObservedOutcome { leader, commits, waited });
        if let (ForecastEvaluation::Wrong { claims, .. }, Some((winner, _))) = (&result, leader)
            && *claims == [ForecastClaim::Leader]
            && self.forecast.writes != ExpectedWrites::Continue
        {
            return Some(ForecastEvaluation::Inconclusive(InconclusiveReason::ChanceWinner(winner)));
        }
        // The bounds of a forecast count from the operation, but the pause is that of the outage.
        if let ForecastEvaluation::Correct { observed, .. } | ForecastEvaluation::Wrong { observed, .. } = &mut result
            && let Some(outage) = view.history.outages_since(self.began).last()
        {
            observed.waited = outage.outage(view.now).duration;
        }
        Some(result)
    }
}

/// Whether `node` is the given leader and has committed an entry in its term.
fn has_committed(node: &NodeView, leader: Option<(NodeId, Term)>) -> bool {
    leader.is_some_and(|(id, term)| {
        node.id == id && node.commit.and_then(|commit| node.term_at(commit)).is_none_or(|committed| committed == term)
    })
}
