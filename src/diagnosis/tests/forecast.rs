//! Tests for forecasts and their evaluation.

use crate::diagnosis::{ForecastTracker, describe_expected_effect, evaluate_forecast, forecast};
use crate::model::{
    ActiveFault, ClusterEvent, ClusterEventKind, ClusterView, ExpectedWrites, Forecast, ForecastEvaluation,
    InconclusiveReason, ObservedOutcome, RunState, grammar,
};
use crate::raft::{Cause, Event, EventKind, Index, LogPosition, NodeId, Term, TermRun};
use crate::support::probes::{probe, silence};
use crate::support::views::{change, healthy, leader};
use crate::util::time::{ClusterDuration, ClusterTime, RealTime};

fn forecast_for(view: &ClusterView, line: &str) -> Option<Forecast> {
    forecast(view, &grammar::parse(line).expect("the operation should parse"))
}

fn names(nodes: &[NodeId]) -> String {
    nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}

fn crashed(mut view: ClusterView, nodes: &[usize]) -> ClusterView {
    for node in nodes {
        view.nodes[node - 1].run_state = RunState::Crashed { at: RealTime::ZERO };
    }
    view
}

#[test]
fn forecast_names_possible_leaders_write_impact_and_remedy_per_fault() {
    // The cluster has five nodes, and n3 is the leader.
    let view = healthy(5);
    for (line, writes, can_lead, remedy) in [
        ("crash leader", "wait", "n1 n2 n4 n5", "restart n3"),
        ("crash n1", "go-on", "n3", "restart n1"),
        ("crash all", "stop", "", "restart all"),
        ("pause leader", "wait", "n1 n2 n4 n5", "unpause n3"),
        ("isolate leader", "wait", "n1 n2 n4 n5", "heal"),
        ("partition 1,2/3,4,5", "go-on", "n3", "heal"),
        ("partition 3,1/2,4,5", "wait", "n2 n4 n5", "heal"),
        ("partition 1,2/3,4/5", "stop", "", "heal"),
        ("cut n3>n1", "go-on", "n3", "heal"),
        ("cut n3", "wait", "n1 n2 n4 n5", "heal"),
        ("delay n3 5ms", "go-on", "n3", "heal"),
        ("delay all 10s", "stop", "", "heal"),
        ("loss all 40%", "unsure", "n1 n2 n3 n4 n5", "heal"),
        ("slow-disk n1 400ms", "go-on", "n3", "heal"),
        ("slow-disk leader 400ms", "unsure", "n1 n2 n3 n4 n5", "heal"),
        ("transfer n1", "wait", "n1", ""),
        ("member remove n3", "wait", "n1 n2 n4 n5", ""),
        ("member remove n1", "go-on", "n3", ""),
    ] {
        let forecast = forecast_for(&view, line).unwrap_or_else(|| panic!("{line} changes something"));
        let undone = forecast.remedy.as_ref().map_or_default(grammar::print);
        let found = (forecast.writes.name(), names(&forecast.can_lead), undone);
        assert_eq!(found, (writes, can_lead.to_owned(), remedy.to_owned()), "{line}");
    }
    for line in ["submit SET a 1", "status", "heal", "restart n1", "unpause all", "transfer n3", "member remove n9"] {
        assert_eq!(forecast_for(&view, line), None, "{line} changes nothing, or is refused");
    }
}

#[test]
fn forecast_counts_already_crashed_nodes_against_the_majority() {
    let two_down = crashed(healthy(5), &[1, 2]);
    assert_eq!(forecast_for(&two_down, "crash n4").map(|forecast| forecast.writes), Some(ExpectedWrites::Stop));
    let mut three_down = crashed(healthy(5), &[1, 2, 3]);
    for node in &mut three_down.nodes {
        change(node, |report| (report.status.leader, report.metrics.since_leader_us) = (None, 4_000_000));
    }
    for (line, writes, can_lead) in [("restart n1", "wait", "n1 n4 n5"), ("isolate n4", "stop", "")] {
        let forecast = forecast_for(&three_down, line).expect("the operation should have a forecast");
        assert_eq!((forecast.writes.name(), names(&forecast.can_lead)), (writes, can_lead.to_owned()), "{line}");
    }
}

#[test]
fn forecast_of_leader_loss_lists_unreplicated_entries_as_at_risk() {
    let mut view = healthy(3);
    change(&mut view.nodes[2], |report| report.status.last = LogPosition::new(133, 7));
    let risk = |line: &str| {
        let at_risk = forecast_for(&view, line).expect("the operation should have a forecast").at_risk;
        at_risk.map(|at_risk| (at_risk.entries, at_risk.accepts_writes))
    };
    let entries = Some((Index(132), Index(133)));
    assert_eq!(risk("crash leader"), Some((entries, false)));
    assert_eq!(risk("isolate leader"), Some((entries, true)));
    assert_eq!(risk("crash n1"), None);
    let text = describe_expected_effect(&view, &grammar::parse("isolate leader").expect("the operation should parse"));
    assert_eq!(
        text,
        "one of n1 n2 takes over, writes wait for 100ms to 890ms; n3 will miss new writes; entries 132 to 133 of n3 can be \
         overwritten, and writes that n3 accepts before it steps down can be lost; to recover, run `heal`"
    );
}

#[test]
fn forecast_is_right_only_if_outcome_matches() {
    let view = healthy(5);
    let seen = |leader: Option<(u64, u64)>, commits, waited| ObservedOutcome {
        leader: leader.map(|(node, term)| (NodeId(node), Term(term))),
        commits,
        waited,
    };
    for (line, seen, name) in [
        ("crash leader", seen(Some((4, 8)), true, ClusterDuration::from_millis(200)), "right"),
        ("crash leader", seen(None, false, ClusterDuration::from_secs(9)), "wrong"),
        ("crash n1", seen(Some((3, 7)), true, ClusterDuration::ZERO), "right"),
        ("crash n1", seen(Some((4, 8)), true, ClusterDuration::from_millis(200)), "wrong"),
        ("crash all", seen(None, false, ClusterDuration::from_secs(2)), "right"),
        ("crash all", seen(Some((3, 7)), true, ClusterDuration::ZERO), "wrong"),
        ("loss all 40%", seen(None, false, ClusterDuration::ZERO), "undecided"),
    ] {
        let forecast = forecast_for(&view, line).expect("the operation should have a forecast");
        assert_eq!(evaluate_forecast(&forecast, seen).name(), name, "{line}: {seen:?}");
    }
    let forecast = forecast_for(&view, "crash leader").expect("the operation should have a forecast");
    let late = evaluate_forecast(&forecast, seen(Some((4, 8)), true, ClusterDuration::from_secs(4)));
    assert!(matches!(late, ForecastEvaluation::Correct { in_time: Some(false), .. }), "{late:?}");
}

/// Returns a cluster in which n3 has crashed, and n4 has won term 8 and committed its first entry.
fn after_failover() -> ClusterView {
    let mut view = crashed(healthy(5), &[3]);
    let mut next = leader(4, 5);
    change(&mut next, |report| {
        report.status.hard_state.current_term = Term(8);
        report.status.last = LogPosition::new(132, 8);
        report.status.commit = Index(132);
        report.status.terms.push(TermRun { first: Index(132), term: Term(8) });
    });
    view.nodes[3] = next;
    view.now += ClusterDuration::from_millis(400);
    view
}

fn committed(at: ClusterTime) -> ClusterEvent {
    let event = Event { term: Term(8), cause: Cause::Tick, kind: EventKind::Committed { index: Index(132) } };
    ClusterEvent { number: 1, at, kind: ClusterEventKind::Node { node: NodeId(4), event } }
}

#[test]
fn tracker_counts_right_wrong_and_inconclusive_forecasts() {
    let before = healthy(5);
    let crash = grammar::parse("crash leader").expect("the operation should parse");
    let mut tracker = ForecastTracker::default();
    assert!(tracker.start(1, &before, &crash).is_some());
    assert_eq!(tracker.record_view(&mut before.clone()), None, "the forecast should still be pending");
    tracker.record_event(&committed(before.now + ClusterDuration::from_millis(310)));
    let past = tracker.record_view(&mut after_failover()).expect("the forecast should be decided");
    let Some(ForecastEvaluation::Correct { observed, in_time: Some(true) }) = past.result else { panic!("{past:?}") };
    assert_eq!((observed.leader, observed.waited), (Some((NodeId(4), Term(8))), ClusterDuration::from_millis(310)));

    // The forecast is wrong if no new leader is ever elected.
    tracker.start(2, &before, &crash);
    let mut after = crashed(healthy(5), &[3]);
    after.now += ClusterDuration::from_secs(60);
    for node in &mut after.nodes {
        change(node, |report| report.status.leader = None);
    }
    let past = tracker.record_view(&mut after).expect("the forecast should be decided");
    assert!(matches!(past.result, Some(ForecastEvaluation::Wrong { .. })), "{past:?}");

    // The forecast is inconclusive if a second node crashes.
    tracker.start(3, &before, &crash);
    tracker.record_event(&committed(before.now + ClusterDuration::from_millis(310)));
    let past = tracker.record_view(&mut crashed(after_failover(), &[1])).expect("the forecast should be decided");
    assert_eq!(past.result, Some(ForecastEvaluation::Inconclusive(InconclusiveReason::Disturbed)));

    tracker.start(4, &before, &crash);
    tracker.cancel(4);
    let mut view = before.clone();
    assert_eq!(tracker.record_view(&mut view), None);
    let score = view.forecast_log.score;
    assert_eq!((score.correct, score.wrong, score.inconclusive, view.forecast_log.forecasts.len()), (1, 1, 1, 3));
    for id in 5..100 {
        tracker.start(id, &before, &crash);
    }
    tracker.record_view(&mut view);
    assert_eq!(view.forecast_log.forecasts.len(), 32);
    assert_eq!(view.forecast_log.score.inconclusive, 95);
}

/// Stopped nodes send no probes, which must not be mistaken for broken links.
#[test]
fn restart_forecast_ignores_probes_missed_while_down() {
    let mut view = crashed(healthy(5), &[1, 2, 3]);
    probe(&mut view);
    for (from, to) in (1..=3).flat_map(|from| (1..=5).map(move |to| (from, to))).filter(|(from, to)| from != to) {
        silence(&mut view, from, to, 20_000_000);
    }
    for node in &mut view.nodes {
        change(node, |report| (report.status.leader, report.metrics.since_leader_us) = (None, 20_000_000));
    }
    let forecast = forecast_for(&view, "restart n1").expect("the operation should have a forecast");
    assert_eq!((forecast.writes.name(), names(&forecast.can_lead)), ("wait", "n1 n4 n5".to_owned()));
}

/// When all disks stall, the leader keeps its role. Its commits from before the stall must not be
/// taken as a sign that writes continue.
#[test]
fn forecast_that_stalling_all_disks_stops_writes_is_scored_correct() {
    let before = healthy(3);
    let stall = grammar::parse("stall-disk all").expect("the operation should parse");
    let mut tracker = ForecastTracker::default();
    let text = forecast(&before, &stall).expect("the operation should have a forecast");
    assert_eq!(text.writes, ExpectedWrites::Stop);
    assert!(describe_expected_effect(&before, &stall).contains("writes stop: no majority can store them"));
    assert!(tracker.start(1, &before, &stall).is_some());
    let mut stalled = before.clone();
    stalled.now += ClusterDuration::from_secs(9);
    stalled.faults = vec![ActiveFault {
        number: 1,
        text: "stall-disk all".into(),
        nodes: before.nodes.iter().map(|node| node.id).collect(),
        disk_delay: Some(ClusterDuration::MAX),
        is_ours: true,
        ..ActiveFault::default()
    }];
    for node in &mut stalled.nodes {
        change(node, |report| {
            report.metrics.unsynced_us = Some(8_000_000);
            report.metrics.uncommitted_us = Some(8_000_000);
            report.status.last = LogPosition::new(140, 7);
        });
    }
    for remedy in ["heal", "slow-disk all 0ms"] {
        let healed = forecast(&stalled, &grammar::parse(remedy).expect("the operation should parse"))
            .expect("the operation should have a forecast");
        assert_ne!(healed.writes, ExpectedWrites::Stop, "{remedy}");
    }
    let past = tracker.record_view(&mut stalled).expect("the forecast should be decided");
    assert!(matches!(past.result, Some(ForecastEvaluation::Correct { .. })), "{past:?}");
}

#[test]
fn unexpected_election_winner_leaves_forecast_undecided() {
    let mut before = healthy(5);
    change(&mut before.nodes[3], |report| report.status.last = LogPosition::new(100, 7));
    before.nodes[2].followers.iter_mut().flatten().for_each(|follower| follower.next_index = Some(Index(101)));
    let mut tracker = ForecastTracker::default();
    let started = tracker.start(1, &before, &grammar::parse("crash leader").unwrap()).unwrap();
    assert_eq!(names(&started.forecast.can_lead), "n1 n2 n5");
    tracker.record_event(&committed(before.now + ClusterDuration::from_millis(310)));
    let past = tracker.record_view(&mut after_failover()).expect("the forecast should be decided");
    assert_eq!(past.result, Some(ForecastEvaluation::Inconclusive(InconclusiveReason::ChanceWinner(NodeId(4)))));
}

#[test]
fn member_that_refuses_the_console_and_is_silent_to_its_leader_counts_as_down() {
    use crate::model::ConnectFailure;

    for (failure, writes) in
        [(ConnectFailure::Refused, ExpectedWrites::Stop), (ConnectFailure::Timeout, ExpectedWrites::Unsure)]
    {
        // n3 leads five nodes.
        let mut view = crate::support::views::attached();
        for node in &mut view.nodes[..2] {
            node.run_state = RunState::Unreachable { since: RealTime::ZERO, reason: "".into() };
            node.connection.as_mut().unwrap().failure = Some(failure);
        }
        for follower in view.nodes[2].followers.iter_mut().flatten().filter(|it| it.id <= NodeId(2)) {
            follower.silence = Some(ClusterDuration::from_secs(10));
        }
        assert_eq!(forecast_for(&view, "crash leader").unwrap().writes, writes);
    }
}
