//! Tests of the Forecasts page.

use std::sync::Arc;

use crate::diagnosis::group_list::GroupList;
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

#[test]
fn details_of_a_member_give_no_yes_for_groups_that_were_not_checked() {
    let mut screen = Screen::new(120, 40, healthy(5));
    assert!(screen.keys("1<enter>").shows(&["may stop", "yes: writes continue"]), "{}", screen.text());
    for groups in [Ok(Arc::new(GroupList::of(Vec::new()))), Err("no answer".to_owned())] {
        screen.state.session.set_groups(groups);
        assert!(screen.shows(&["may stop", "unknown: this group can do without it"]), "{}", screen.text());
    }
}
