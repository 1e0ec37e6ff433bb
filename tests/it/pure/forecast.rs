//! Tests for forecasts and their evaluation.

use raft_tui::insight::{Scorekeeper, expected, forecast, judge};
use raft_tui::model::{
    ActiveFault, ClusterEvent, ClusterEventKind, ClusterView, ExpectedWrites, Forecast, Judgement, ObservedOutcome,
    RunState, Undecided, grammar,
};
use raft_tui::raft::{Cause, Event, EventKind, Index, LogPosition, NodeId, Term, TermRun};

use crate::support::probes::{probe, silence};
use crate::support::views::{change, healthy, leader};

fn of(view: &ClusterView, line: &str) -> Option<Forecast> {
    forecast(view, &grammar::parse(line).expect("it is one"))
}

fn names(nodes: &[NodeId]) -> String {
    nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}

fn crashed(mut view: ClusterView, nodes: &[usize]) -> ClusterView {
    for node in nodes {
        view.nodes[node - 1].run_state = RunState::Crashed { at_us: 0 };
    }
    view
}

#[test]
fn who_can_lead_and_whether_writes_go_on_is_known_beforehand() {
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
        let forecast = of(&view, line).unwrap_or_else(|| panic!("{line} changes something"));
        let undone = forecast.remedy.as_ref().map(grammar::print).unwrap_or_default();
        let found = (forecast.writes.name(), names(&forecast.can_lead), undone);
        assert_eq!(found, (writes, can_lead.to_owned(), remedy.to_owned()), "{line}");
    }
    for line in ["submit SET a 1", "status", "heal", "restart n1", "unpause all", "transfer n3", "member remove n9"] {
        assert_eq!(of(&view, line), None, "{line} changes nothing, or is refused");
    }
}

#[test]
fn faults_that_are_in_force_count() {
    let two_down = crashed(healthy(5), &[1, 2]);
    assert_eq!(of(&two_down, "crash n4").map(|forecast| forecast.writes), Some(ExpectedWrites::Stop));
    let mut three_down = crashed(healthy(5), &[1, 2, 3]);
    for node in &mut three_down.nodes {
        change(node, |own| (own.status.leader, own.metrics.since_leader_us) = (None, 4_000_000));
    }
    for (line, writes, can_lead) in [("restart n1", "wait", "n1 n4 n5"), ("isolate n4", "stop", "")] {
        let forecast = of(&three_down, line).expect("it changes something");
        assert_eq!((forecast.writes.name(), names(&forecast.can_lead)), (writes, can_lead.to_owned()), "{line}");
    }
}

#[test]
fn entries_that_only_the_old_leader_has_are_at_risk() {
    let mut view = healthy(3);
    change(&mut view.nodes[2], |own| own.status.last = LogPosition::new(133, 7));
    let risk = |line: &str| {
        let at_risk = of(&view, line).expect("it changes something").at_risk;
        at_risk.map(|at_risk| (at_risk.entries, at_risk.takes_more))
    };
    let entries = Some((Index(132), Index(133)));
    assert_eq!(risk("crash leader"), Some((entries, false)));
    assert_eq!(risk("isolate leader"), Some((entries, true)));
    assert_eq!(risk("crash n1"), None);
    let said = expected(&view, &grammar::parse("isolate leader").expect("it is one"));
    assert_eq!(
        said,
        "one of n1 n2 takes over, writes pause for 100ms to 890ms; n3 left behind; entries 132 to 133 of n3 can be \
         overwritten, and writes that n3 accepts before it steps down can be lost; remedy: `heal`"
    );
}

#[test]
fn a_forecast_is_judged_by_what_was_seen() {
    let view = healthy(5);
    let seen = |leader: Option<(u64, u64)>, commits, waited_us| ObservedOutcome {
        leader: leader.map(|(node, term)| (NodeId(node), Term(term))),
        commits,
        waited_us,
    };
    for (line, seen, name) in [
        ("crash leader", seen(Some((4, 8)), true, 200_000), "right"),
        ("crash leader", seen(None, false, 9_000_000), "wrong"),
        ("crash n1", seen(Some((3, 7)), true, 0), "right"),
        ("crash n1", seen(Some((4, 8)), true, 200_000), "wrong"),
        ("crash all", seen(None, false, 2_000_000), "right"),
        ("crash all", seen(Some((3, 7)), true, 0), "wrong"),
        ("loss all 40%", seen(None, false, 0), "undecided"),
    ] {
        let forecast = of(&view, line).expect("it changes something");
        assert_eq!(judge(&forecast, seen).name(), name, "{line}: {seen:?}");
    }
    let forecast = of(&view, "crash leader").expect("it changes something");
    let late = judge(&forecast, seen(Some((4, 8)), true, 4_000_000));
    assert!(matches!(late, Judgement::Right { in_time: Some(false), .. }), "{late:?}");
}

/// Returns a cluster in which n3 has crashed, and n4 has won term 8 and committed its first entry.
fn succeeded() -> ClusterView {
    let mut view = crashed(healthy(5), &[3]);
    let mut next = leader(4, 5);
    change(&mut next, |own| {
        own.status.hard_state.current_term = Term(8);
        (own.status.last, own.status.commit) = (LogPosition::new(132, 8), Index(132));
        own.status.terms.push(TermRun { first: Index(132), term: Term(8) });
    });
    view.nodes[3] = next;
    view.now_us += 400_000;
    view
}

fn committed(at_us: u64) -> ClusterEvent {
    let event = Event { term: Term(8), cause: Cause::Tick, kind: EventKind::Committed { index: Index(132) } };
    ClusterEvent { number: 1, at_us, what: ClusterEventKind::Node { node: NodeId(4), event } }
}

#[test]
fn the_score_is_kept_from_what_a_session_sees() {
    let (before, crash) = (healthy(5), grammar::parse("crash leader").expect("it is one"));
    let mut keeper = Scorekeeper::default();
    assert!(keeper.begins(1, &before, &crash).is_some());
    assert_eq!(keeper.see(&mut before.clone()), None, "it does not show yet");
    keeper.event(&committed(before.now_us + 310_000));
    let past = keeper.see(&mut succeeded()).expect("it shows");
    let Some(Judgement::Right { seen, in_time: Some(true) }) = past.judged else { panic!("{past:?}") };
    assert_eq!((seen.leader, seen.waited_us), (Some((NodeId(4), Term(8))), 310_000));

    // The forecast is wrong if no new leader is ever elected.
    keeper.begins(2, &before, &crash);
    let mut after = crashed(healthy(5), &[3]);
    after.now_us += 60_000_000;
    for node in &mut after.nodes {
        change(node, |own| own.status.leader = None);
    }
    let past = keeper.see(&mut after).expect("it shows");
    assert!(matches!(past.judged, Some(Judgement::Wrong { .. })), "{past:?}");

    // The forecast is inconclusive if a second node crashes.
    keeper.begins(3, &before, &crash);
    keeper.event(&committed(before.now_us + 310_000));
    let past = keeper.see(&mut crashed(succeeded(), &[1])).expect("it shows");
    assert_eq!(past.judged, Some(Judgement::Undecided(Undecided::Disturbed)));

    keeper.begins(4, &before, &crash);
    keeper.refused(4);
    let mut view = before.clone();
    assert_eq!(keeper.see(&mut view), None);
    let score = view.forecast_log.score;
    assert_eq!((score.right, score.wrong, score.undecided, view.forecast_log.forecasts.len()), (1, 1, 1, 3));
    for id in 5..100 {
        keeper.begins(id, &before, &crash);
    }
    keeper.see(&mut view);
    assert_eq!(view.forecast_log.forecasts.len(), 32);
    assert_eq!(view.forecast_log.score.undecided, 95);
}

/// Stopped nodes send no probes, which must not be mistaken for broken links.
#[test]
fn a_restart_is_forecast_after_a_long_time_too() {
    let mut view = crashed(healthy(5), &[1, 2, 3]);
    probe(&mut view);
    for (from, to) in (1..=3).flat_map(|from| (1..=5).map(move |to| (from, to))).filter(|(from, to)| from != to) {
        silence(&mut view, from, to, 20_000_000);
    }
    for node in &mut view.nodes {
        change(node, |own| (own.status.leader, own.metrics.since_leader_us) = (None, 20_000_000));
    }
    let forecast = of(&view, "restart n1").expect("it changes something");
    assert_eq!((forecast.writes.name(), names(&forecast.can_lead)), ("wait", "n1 n4 n5".to_owned()));
}

/// The leader keeps its role when all disks stall, so earlier commits must not count as progress.
#[test]
fn writes_that_stop_under_the_same_leader_have_stopped() {
    let (before, stall) = (healthy(3), grammar::parse("stall-disk all").expect("it is one"));
    let mut keeper = Scorekeeper::default();
    let said = forecast(&before, &stall).expect("it changes something");
    assert_eq!(said.writes, ExpectedWrites::Stop);
    assert!(expected(&before, &stall).contains("writes stop: no majority can store them"));
    assert!(keeper.begins(1, &before, &stall).is_some());
    let mut stalled = before.clone();
    stalled.now_us += 9_000_000;
    stalled.faults = vec![ActiveFault {
        number: 1,
        text: "stall-disk all".into(),
        nodes: before.nodes.iter().map(|node| node.id).collect(),
        disk_delay_us: Some(u64::MAX),
        own: true,
        ..ActiveFault::default()
    }];
    for node in &mut stalled.nodes {
        change(node, |own| {
            own.metrics.unsynced_us = Some(8_000_000);
            own.metrics.uncommitted_us = Some(8_000_000);
            own.status.last = LogPosition::new(140, 7);
        });
    }
    for remedy in ["heal", "slow-disk all 0ms"] {
        let healed = forecast(&stalled, &grammar::parse(remedy).expect("it is one")).expect("it changes something");
        assert_ne!(healed.writes, ExpectedWrites::Stop, "{remedy}");
    }
    let past = keeper.see(&mut stalled).expect("it shows");
    assert!(matches!(past.judged, Some(Judgement::Right { .. })), "{past:?}");
}
