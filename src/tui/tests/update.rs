//! Tests of how cluster events update the state and trigger redraws.

use std::sync::Arc;
use std::time::Duration;

use crate::machine::StateMachine as _;
use crate::model::grammar::Grammar;
use crate::model::{
    Answer, ClusterEvent, ClusterEventKind, ClusterView, Hosting, Observation, Operation, Pace, RefusalCode, RunState,
};
use crate::raft::{self, Cause, EventKind, Index, NodeId, Term};
use crate::support::screen::Screen;
use crate::support::second_machine::Ledger;
use crate::support::views;
use crate::tui::command::{line, next_pace, usage};
use crate::tui::event::UiEvent;
use crate::tui::event_log::MAX_EVENTS;
use crate::tui::update::update;
use crate::util::time::{ClusterDuration, ClusterTime};

fn applied(number: u64, at: ClusterTime) -> Observation {
    let kind = ClusterEventKind::Applied {
        node: NodeId(3),
        index: Index(number),
        previous_index: Index::ZERO,
        command: format!("SET k{number} v"),
    };
    Observation::Event(Arc::new(ClusterEvent { number, at, kind }))
}

fn fault_event(number: u64, kind: &str) -> Observation {
    let kind = ClusterEventKind::Faults { message: kind.to_owned() };
    Observation::Event(Arc::new(ClusterEvent { number, at: ClusterTime::from_micros(number * 1_000_000), kind }))
}

#[test]
fn idle_cluster_is_not_redrawn() {
    let mut screen = Screen::new(80, 24, views::healthy(5));
    screen.state.display.mark_drawn();
    let mut later = views::healthy(5);
    later.version += 1;
    later.real_now += Duration::from_millis(40);
    later.now += ClusterDuration::from_millis(8);
    screen.view(later.clone());
    assert!(!screen.state.display.is_dirty(), "nothing that is drawn has changed");
    screen.tick(400);
    assert!(!screen.state.display.is_dirty());
    screen.tick(3_001);
    assert!(screen.state.display.is_dirty(), "without new views, the ages on the screen still advance");
    screen.state.display.mark_drawn();
    views::change(&mut later.nodes[0], |own| own.status.election_elapsed += 1);
    screen.view(later.clone());
    assert!(screen.state.display.is_dirty(), "timers trigger a redraw in slow motion");

    later.pace = Pace::REAL;
    screen.view(later.clone());
    screen.state.display.mark_drawn();
    views::change(&mut later.nodes[0], |own| own.status.election_elapsed += 1);
    screen.view(later.clone());
    assert!(!screen.state.display.is_dirty(), "timers at real pace wait for the next second");
    views::change(&mut later.nodes[0], |own| own.status.last.index.0 += 1);
    screen.view(later);
    assert!(screen.state.display.is_dirty());
}

#[test]
fn attached_console_defers_steady_writes_but_not_changes() {
    let view = |at_ms: u64| {
        let mut view =
            ClusterView { now: ClusterTime::from_micros(at_ms * 1_000), pace: Pace::REAL, ..views::healthy(5) };
        view.session.hosting = Hosting::Attached;
        view.dropped_details = at_ms;
        views::change(&mut view.nodes[2], |report| {
            report.metrics.applied_per_second = 100.0;
            report.status.last.index.0 += at_ms / 50;
        });
        view
    };
    let mut screen = Screen::new(80, 24, view(0));
    let mut redraws = |event| {
        screen.state.display.mark_drawn();
        update(&mut screen.state, event);
        screen.state.display.is_dirty()
    };
    redraws(UiEvent::View(view(0).into()));
    let drawn: Vec<_> = (50..=550).step_by(50).filter(|at_ms| redraws(UiEvent::View(view(*at_ms).into()))).collect();
    assert_eq!(drawn, [250, 500]);
    assert!(!redraws(UiEvent::Observed(applied(1, ClusterTime::from_millis(560)))));
    assert!(redraws(UiEvent::Observed(fault_event(2, "cut n1 n2"))));
    let mut paused = view(600);
    paused.nodes[0].run_state = RunState::Paused;
    assert!(redraws(UiEvent::View(paused.into())));
}

#[test]
fn downtime_of_crashed_node_keeps_counting_without_cluster_updates() {
    let mut view = views::busy();
    view.session.hosting = Hosting::Attached;
    let mut screen = Screen::new(80, 24, view);
    assert!(screen.shows(&["n5", "DOWN 12s"]));
    screen.tick(3_000);
    assert!(screen.shows(&["n5", "DOWN 15s"]), "{}", screen.text());
}

#[test]
fn load_events_merge_into_one_line() {
    let mut screen = Screen::new(80, 24, views::healthy(5));
    screen.observe(fault_event(1, "n3>n2 is delayed"));
    for number in 0..500 {
        screen.observe(applied(number, ClusterTime::from_micros(1_000_000 + number * 50_000)));
    }
    assert_eq!(screen.state.events.lines.len(), 2);
    assert!(!screen.shows(&["entry 499"]), "a routine event is not a milestone");
    assert!(screen.keys("E").shows(&["entry 499", "x500"]) && screen.shows(&["n3>n2 is delayed"]), "{}", screen.text());
    screen.observe(applied(500, ClusterTime::from_secs(60)));
    assert_eq!(screen.state.events.lines.len(), 3, "a single command has its own line");
}

#[test]
fn full_event_log_drops_oldest_lines() {
    let mut screen = Screen::new(80, 24, views::healthy(5));
    for number in 0..MAX_EVENTS as u64 + 10 {
        screen.observe(fault_event(number, "something"));
    }
    assert_eq!(screen.state.events.lines.len(), MAX_EVENTS);
    assert_eq!(screen.state.events.lines.front().map(|line| line.serial), Some(10));
    assert_eq!(screen.state.events.line(10).map(|line| line.serial), Some(10));
    assert_eq!(screen.state.events.line(9), None);
}

#[test]
fn refused_request_shows_its_reason_and_is_no_longer_pending() {
    let mut screen = Screen::new(80, 24, views::healthy(5));
    screen.keys("1r");
    let message = String::from("n1 runs already");
    screen.observe(Observation::Answered {
        id: 1,
        answer: Answer::Refused { code: RefusalCode::Invalid, message: message.into() },
    });
    assert!(screen.shows(&["restart n1", "refused", "n1 runs already"]), "{}", screen.text());
    assert!(screen.state.requests.pending().is_empty());
}

#[test]
fn answer_to_unknown_request_is_ignored() {
    let mut screen = Screen::new(80, 24, views::healthy(5));
    screen.observe(views::applied());
    assert!(screen.state.events.lines.is_empty());
}

#[test]
fn header_shows_cluster_ended_after_session_ends() {
    let mut screen = Screen::new(80, 24, views::healthy(5));
    screen.event(UiEvent::SessionEnded);
    assert!(screen.shows(&["CLUSTER ENDED"]), "{}", screen.text());
}

#[test]
fn header_shows_paused_for_stopped_clock_and_speed_for_slowed_clock() {
    assert!(Screen::new(80, 24, views::stopped()).shows(&["PAUSED"]));
    assert!(Screen::new(80, 24, views::busy()).shows(&["1/5 speed"]));
}

#[test]
fn clock_speed_steps_between_one_hundredth_and_real_time() {
    use crate::model::Pace;
    let mut pace = Pace::REAL;
    let mut steps = Vec::new();
    while let Some(slower) = next_pace(pace, false) {
        steps.push(slower.real);
        pace = slower;
    }
    assert_eq!(steps, [2, 5, 10, 25, 50, 100]);
    assert_eq!(next_pace(Pace { cluster: 1, real: 7 }, true), Some(Pace { cluster: 1, real: 5 }));
    assert_eq!(next_pace(Pace { cluster: 2, real: 1 }, true), None);
}

#[test]
fn submit_prompt_uses_state_machines_syntax() {
    let mut screen = Screen::new(80, 24, views::healthy(3));
    screen.state.session.set_grammar(Grammar::new(Ledger::default().commands()));
    screen.keys("s");
    assert!(screen.shows(&["-30"]), "{}", screen.text());
    screen.keys("12<enter>");
    let command = bytes::Bytes::copy_from_slice(&12_i64.to_le_bytes());
    assert_eq!(screen.take_requests(), [Operation::Submit { command, via: None }]);
}

#[test]
fn echoed_operation_parses_back_and_partial_command_gets_usage_hint() {
    let grammar = Grammar::default();
    let echoed = |operation: &Operation| line(grammar, operation);
    let partition = echoed(&Operation::Partition(vec![vec![NodeId(1), NodeId(2)], vec![NodeId(3)]]));
    assert_eq!(grammar.parse(&partition).ok().as_ref().map(echoed), Some(partition));
    assert_eq!(usage(grammar, "load st").map(|(syntax, _)| syntax), Some("load stop"));
    assert_eq!(usage(grammar, ""), None);
}

#[test]
fn repeated_election_attempts_merge_into_one_line() {
    let of = |node, number: u64, at, cause, kind| {
        let what = ClusterEventKind::Node { node: NodeId(node), event: raft::Event { term: Term(7), cause, kind } };
        Observation::Event(Arc::new(ClusterEvent { number, at, kind: what }))
    };
    let mut screen = Screen::new(120, 40, views::healthy(5));
    for number in 0..14 {
        let at = 3_000_000 + number * 200_000;
        let asks = EventKind::BecamePreCandidate { campaign_term: Term(8) };
        screen.observe(of(
            4,
            number,
            ClusterTime::from_micros(at),
            Cause::Tick,
            EventKind::ElectionTimeout { waited_ticks: 20 + number },
        ));
        screen.observe(of(4, number, ClusterTime::from_micros(at), Cause::Tick, asks.clone()));
        screen.observe(of(5, number, ClusterTime::from_micros(at), Cause::Tick, asks));
        // Meanwhile, the leader keeps applying entries.
        screen.observe(applied(number + 1, ClusterTime::from_micros(at + 10_000)));
    }
    let lines = &screen.keys("E").state.events.lines.clone();
    let attempts: Vec<_> = lines.iter().filter(|line| line.node != Some(NodeId(3))).collect();
    let reported: Vec<_> = attempts.iter().map(|line| (line.node, line.count, line.at, line.last_at)).collect();
    let of_all = |node| (Some(NodeId(node)), 14, ClusterTime::from_secs(3), ClusterTime::from_millis(5_600));
    assert_eq!(reported, [of_all(4), of_all(4), of_all(5)]);
    assert!(screen.shows(&["n4 asks whether it could win term", "x14 in 2.6s"]), "{}", screen.text());
    assert!(lines.iter().zip(lines.iter().skip(1)).all(|(one, next)| one.at <= next.at), "in their order");

    // A different event or a long pause starts a new line.
    screen.observe(of(4, 90, ClusterTime::from_millis(5_700), Cause::Tick, EventKind::BecameCandidate));
    screen.observe(of(
        4,
        91,
        ClusterTime::from_millis(5_800),
        Cause::Tick,
        EventKind::BecamePreCandidate { campaign_term: Term(8) },
    ));
    screen.observe(of(
        4,
        92,
        ClusterTime::from_millis(7_800),
        Cause::Tick,
        EventKind::BecamePreCandidate { campaign_term: Term(8) },
    ));
    assert!(screen.state.events.lines.iter().rev().take(3).all(|line| line.count == 1));
}

#[test]
fn idle_attached_cluster_redraws_once_per_second() {
    for reports in [true, false] {
        let mut view = views::attached();
        let mut screen = Screen::new(120, 40, view.clone());
        let mut frames = 0;
        for now_ms in (50..=10_000).step_by(50) {
            screen.state.display.mark_drawn();
            screen.tick(now_ms);
            if reports {
                view.now += ClusterDuration::from_millis(50);
                screen.view(view.clone());
            }
            frames += u32::from(screen.state.display.is_dirty());
        }
        // Without reports, nothing is redrawn in the first second, because the dashboard is still
        // waiting for one.
        assert_eq!(frames, if reports { 10 } else { 9 }, "with reports: {reports}");
    }
}
