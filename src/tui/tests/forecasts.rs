//! Tests of the Forecasts page.

use std::sync::Arc;

use crate::diagnosis::{evaluate_forecast, forecast};
use crate::model::{ForecastLog, ForecastScore, ObservedOutcome, PastForecast, grammar};
use crate::support::screen::Screen;
use crate::support::views::healthy;
use crate::util::time::{ClusterDuration, ClusterTime};

#[test]
fn forecast_page_lists_results_and_enter_shows_details_of_wrong_one() {
    let mut view = healthy(5);
    let past = |number: u64, line: &str, commits: bool| {
        let forecast = forecast(&view, &grammar::parse(line).expect("the operation should parse"))
            .expect("the fault should have a forecast");
        let leader = forecast.leader.filter(|_| commits);
        let judged = evaluate_forecast(&forecast, ObservedOutcome { leader, commits, waited: ClusterDuration::ZERO });
        PastForecast { number, at: ClusterTime::from_micros(number * 1_000_000), forecast, result: Some(judged) }
    };
    let forecasts = vec![past(1, "crash n1", true), past(2, "crash n2", false), past(3, "isolate n4", true)];
    let score = ForecastScore { correct: 2, wrong: 1, ..ForecastScore::default() };
    view.forecast_log = Arc::new(ForecastLog { forecasts, score });
    let mut screen = Screen::new(120, 40, view);
    screen.keys("gf");
    for text in ["2 right, 1 wrong", "crash n1: as expected, n3 stayed leader", "crash n2: the forecast was WRONG"] {
        assert!(screen.shows(&[text]), "{text}:\n{}", screen.text());
    }
    screen.keys("<enter>");
    assert!(screen.shows(&["expected", "n3 stays leader, writes continue"]), "{}", screen.text());
    assert!(!screen.shows(&["isolate n4"]), "{}", screen.text());
    screen.keys("<enter>");
    assert!(screen.shows(&["2 right, 1 wrong"]), "{}", screen.text());
}
