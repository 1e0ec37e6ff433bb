//! The Faults page, which lists active faults and alarms, then forecasts and their outcomes.
//!
//! The page also shows an accuracy score, which includes older forecasts that are no longer listed.

use super::page::labeled;
use super::side;
use crate::diagnosis;
use crate::model::{ClusterView, ForecastEvaluation, PastForecast};
use crate::tui::command;
use crate::tui::state::State;
use crate::tui::theme::{Slot, Theme};
use crate::tui::widgets::text::{Span, span, wrap_lines};
use crate::util::text::safe;

/// The maximum width of the page.
pub(crate) const WIDTH: u16 = 116;

/// Returns whether the forecast turned out to be wrong.
pub(crate) fn is_wrong(past: &PastForecast) -> bool {
    matches!(past.result, Some(ForecastEvaluation::Wrong { .. }))
}

/// Returns the number of the newest wrong forecast that is older than `shown`.
pub(crate) fn previous_wrong(view: &ClusterView, shown: Option<u64>) -> Option<u64> {
    let wrong = view.forecast_log.forecasts.iter().rev().filter(|past| is_wrong(past));
    wrong.map(|past| past.number).find(|number| shown.is_none_or(|shown| *number < shown))
}

const fn slot(judged: Option<&ForecastEvaluation>) -> Slot {
    match judged {
        Some(ForecastEvaluation::Correct { .. }) => Slot::Ok,
        Some(ForecastEvaluation::Wrong { .. }) => Slot::Bad,
        Some(ForecastEvaluation::Inconclusive(_)) | None => Slot::Muted,
    }
}

fn outcome_name(past: &PastForecast) -> &'static str {
    past.result.as_ref().map_or("open", ForecastEvaluation::name)
}

/// Lists the active faults and alarms.
pub(crate) fn fault_lines(state: &State, theme: &Theme, columns: u16) -> Vec<Vec<Span>> {
    wrap_lines(side::fault_lines(state, theme, columns, u16::MAX), columns)
}

/// Returns the lines for the forecast numbered `shown`, or else for the whole page.
pub(crate) fn lines(state: &State, theme: &Theme, columns: u16, shown: Option<u64>) -> Vec<Vec<Span>> {
    let forecasts = &state.view.forecast_log.forecasts;
    let muted = theme.style(Slot::Muted);
    if let Some(past) = forecasts.iter().find(|past| Some(past.number) == shown) {
        return forecast_lines(state, past, theme, columns);
    }
    let mut lines = fault_lines(state, theme, columns);
    if forecasts.is_empty() {
        return lines;
    }
    let score = diagnosis::describe_score(&state.view.forecast_log.score);
    lines.push(Vec::new());
    lines.extend(labeled("forecasts", &score, Slot::Title, theme, columns));
    for past in forecasts.iter().rev() {
        let mut entry = labeled(
            outcome_name(past),
            &safe(&diagnosis::describe_past_forecast(past)),
            slot(past.result.as_ref()),
            theme,
            columns,
        );
        lines.append(&mut entry);
    }
    if forecasts.iter().any(is_wrong) {
        lines.extend([Vec::new(), vec![span("Enter opens the last one that was wrong", muted)]]);
    }
    lines
}

fn forecast_lines(state: &State, past: &PastForecast, theme: &Theme, columns: u16) -> Vec<Vec<Span>> {
    let forecast = &past.forecast;
    let mut lines = Vec::new();
    let mut push_field =
        |word: &str, value: &str, slot: Slot| lines.extend(labeled(word, &safe(value), slot, theme, columns));
    push_field("did", &command::line(state.session.grammar(), &forecast.operation), Slot::Text);
    push_field("when", &state.time_of(past.at), Slot::Text);
    push_field("expected", &diagnosis::describe_forecast(&state.view, forecast), Slot::Text);
    push_field(outcome_name(past), &diagnosis::describe_forecast_result(past), slot(past.result.as_ref()));
    lines
}
