//! Formats forecasts and their outcomes, briefly enough for one line of the event log where
//! possible.

use super::ASSUMED_LINKS;
use crate::diagnosis::forecast::forecast;
use crate::model::narrate::safe;
use crate::model::topology::Topology;
use crate::model::{
    ClusterView, EntriesAtRisk, ExpectedWrites, Feature, Forecast, ForecastClaim, ForecastEvaluation, ForecastScore,
    Hosting, InconclusiveReason, NodeView, ObservedOutcome, Operation, PastForecast, RunState, grammar,
};
use crate::raft::format_node_ids;
use crate::util::time::ClusterDuration;
use crate::util::units::duration;

fn interval(min: ClusterDuration, max: ClusterDuration) -> String {
    if min == ClusterDuration::ZERO {
        format!("for up to {}", duration(max))
    } else {
        format!("for {} to {}", duration(min), duration(max))
    }
}

/// Summarizes the predicted leader and the effect on writes.
pub(crate) fn forecast_without_times(forecast: &Forecast) -> String {
    let can_lead = format_node_ids(&forecast.can_lead);
    match (forecast.writes, forecast.can_lead.len()) {
        (ExpectedWrites::Continue, _) => format!("{can_lead} stays leader, writes continue"),
        (ExpectedWrites::Wait { .. }, 1) => format!("{can_lead} takes over"),
        (ExpectedWrites::Wait { .. }, ..=4) => format!("one of {can_lead} takes over"),
        (ExpectedWrites::Wait { .. }, count) => format!("one of {count} nodes takes over"),
        (ExpectedWrites::Stop, _) => "writes stop: no majority can store them".to_owned(),
        (ExpectedWrites::Unsure, _) => "the effect on writes is unknown".to_owned(),
    }
}

/// Summarizes a forecast, including the length of the write pause, within 80 columns.
pub(crate) fn brief_forecast(forecast: &Forecast) -> String {
    let outcome = forecast_without_times(forecast);
    let ExpectedWrites::Wait { min, max } = forecast.writes else { return outcome };
    format!("{outcome}, writes wait {}", interval(min, max))
}

/// Describes the entries that may be overwritten.
fn risk(at_risk: &EntriesAtRisk) -> String {
    let EntriesAtRisk { node, entries, accepts_writes } = at_risk;
    let more = format!("writes that {node} accepts before it steps down can be lost");
    match entries {
        None => more,
        Some((first, last)) => {
            let which = if first == last {
                format!("entry {first} of {node}")
            } else {
                format!("entries {first} to {last} of {node}")
            };
            let which = format!("{which} can be overwritten");
            if *accepts_writes { format!("{which}, and {more}") } else { which }
        }
    }
}

/// Formats a complete forecast as sanitized text.
pub(crate) fn describe_forecast(view: &ClusterView, forecast: &Forecast) -> String {
    let needs_election = matches!(forecast.writes, ExpectedWrites::Wait { .. });
    let prediction = describe_prediction(view, forecast);
    if needs_election && Topology::of(view).assumes_links() {
        format!("{prediction}; {ASSUMED_LINKS}")
    } else {
        prediction
    }
}

/// Like [`describe_forecast`], but without what it assumes.
pub(crate) fn describe_prediction(view: &ClusterView, forecast: &Forecast) -> String {
    let list_nodes = |wanted: &dyn Fn(&NodeView) -> bool| {
        let nodes: Vec<_> = view.nodes.iter().filter(|node| wanted(node)).map(|node| node.id).collect();
        (!nodes.is_empty()).then(|| format_node_ids(&nodes))
    };
    let counts = |node: &NodeView| forecast.can_commit.contains(&node.id);
    let behind = list_nodes(&|node| !counts(node)).filter(|_| !forecast.can_commit.is_empty());
    let topology = Topology::of(view);
    let is_unread = |node: &NodeView| {
        matches!(node.run_state, RunState::Unreachable { .. }) && topology.vouched_for(node).is_none()
    };
    let silent = list_nodes(&|node| counts(node) && is_unread(node));
    let parts = [
        Some(brief_forecast(forecast)),
        behind.map(|behind| format!("{behind} will miss new writes")),
        silent.map(|silent| format!("possibly down: {silent}")),
        forecast.at_risk.as_ref().map(risk),
        forecast.remedy.as_ref().map(|remedy| match remedy {
            Operation::Restart(node) if view.session.hosting == Hosting::Attached && view.lacks(Feature::Control) => {
                format!("this console cannot restart {node}: a service manager may do so within seconds, or else start it on its host")
            }
            Operation::Restart(node) if view.session.hosting == Hosting::Attached && matches!(forecast.operation, Operation::Crash(_)) => {
                format!("only its host can start {node} again, whereas `restart` undoes `crash {node} for 1m`")
            }
            _ => format!("to recover, run `{}`", grammar::print(remedy)),
        }),
    ];
    let parts = safe(&parts.into_iter().flatten().collect::<Vec<_>>().join("; "));
    if forecast.is_estimate { format!("estimate: {parts}") } else { parts }
}

/// Predicts and describes the effect of an operation. The text is empty if nothing would change.
pub(crate) fn describe_expected_effect(view: &ClusterView, operation: &Operation) -> String {
    forecast(view, operation).map_or_default(|forecast| describe_forecast(view, &forecast))
}

fn describe_observation(observed: &ObservedOutcome, forecast: &Forecast) -> String {
    match observed.leader {
        Some((leader, _)) if observed.commits && observed.leader == forecast.leader => {
            format!("{leader} stayed leader")
        }
        Some((leader, _)) if observed.commits => {
            format!("{leader} took over, writes waited {}", duration(observed.waited))
        }
        Some((leader, _)) => format!("{leader} led, but writes stopped"),
        None => "no leader, writes stopped".to_owned(),
    }
}

/// Describes the outcome of a forecast, without naming the operation.
pub(crate) fn describe_forecast_result(past: &PastForecast) -> String {
    let forecast = &past.forecast;
    match &past.result {
        None => format!("expected: {}", brief_forecast(forecast)),
        Some(ForecastEvaluation::Correct { observed, in_time }) => {
            let late = match (in_time, forecast.writes) {
                (Some(false), ExpectedWrites::Wait { min, max }) => {
                    format!(", expected {}", interval(min, max))
                }
                _ => String::new(),
            };
            format!("as expected, {}{late}", describe_observation(observed, forecast))
        }
        Some(ForecastEvaluation::Wrong { observed, claims }) => {
            let of = match claims.as_slice() {
                [ForecastClaim::Leader] => " for the leader",
                [ForecastClaim::Writes] => " for writes",
                _ => "",
            };
            format!(
                "the forecast{of} was WRONG: {}; expected: {}",
                describe_observation(observed, forecast),
                brief_forecast(forecast)
            )
        }
        Some(ForecastEvaluation::Inconclusive(reason)) => {
            let reason = match reason {
                InconclusiveReason::Disturbed => "another event interfered",
                InconclusiveReason::NotObserved => "too few nodes reported",
                InconclusiveReason::Unsure => "it depended on a slow or silent node or link",
                InconclusiveReason::ChanceWinner(winner) => &format!("{winner} won the election by chance"),
            };
            format!("the forecast is undecided: {reason}")
        }
    }
}

/// Formats an operation followed by its forecast or its outcome, as sanitized text.
pub(crate) fn describe_past_forecast(past: &PastForecast) -> String {
    format!("{}: {}", safe(&grammar::print(&past.forecast.operation)), describe_forecast_result(past))
}

/// Formats the forecast accuracy statistics.
pub(crate) fn describe_score(score: &ForecastScore) -> String {
    let ForecastScore { correct, wrong, inconclusive, pauses: waits, pauses_in_range } = score;
    let pauses =
        if *waits == 0 { String::new() } else { format!("; {pauses_in_range} of {waits} waits in the expected range") };
    format!("{correct} right, {wrong} wrong, {inconclusive} undecided{pauses}")
}
