//! Tests of mouse input and of undo.

use crate::model::{Answer, Observation, Operation, RunState, Target};
use crate::raft::NodeId;
use crate::support::screen::Screen;
use crate::support::views;
use crate::tui::elements::{Detail, Pane};
use crate::tui::event::{Mouse, MouseAction, UiEvent};
use crate::tui::input::InputParser;
use crate::tui::layout;
use crate::tui::state::InputMode;
use crate::util::time::RealTime;

fn mouse(screen: &mut Screen, (column, row): (u16, u16), action: MouseAction) {
    screen.event(UiEvent::Mouse(Mouse { column, row, action }));
}

/// Returns the screen position of `text`.
fn position_of(screen: &Screen, text: &str) -> (u16, u16) {
    let rendered = screen.text();
    let (row, line) =
        rendered.lines().enumerate().find(|(_, line)| line.contains(text)).expect("the text should be on screen");
    let column = line.split(text).next().map_or(0, |before| before.chars().count());
    (
        u16::try_from(column).expect("the coordinate should fit in u16"),
        u16::try_from(row).expect("the coordinate should fit in u16"),
    )
}

#[test]
fn click_selects_node_and_second_click_opens_it() {
    for diagram in [false, true] {
        let mut screen = Screen::new(120, 40, views::healthy(5));
        screen.state.layout.show_diagram(diagram);
        let there = position_of(&screen, if diagram { "n4 ○" } else { "n4 " });
        mouse(&mut screen, there, MouseAction::Click);
        assert_eq!(screen.state.panels.nodes.selected(), NodeId(4), "{}", screen.text());
        assert!(matches!(screen.state.mode, InputMode::Browse));
        mouse(&mut screen, there, MouseAction::Click);
        assert!(matches!(screen.state.mode, InputMode::Detail { of: Detail::Node, .. }), "{}", screen.text());
        assert_eq!(screen.take_requests(), [], "nothing happens to the cluster");
    }
}

#[test]
fn right_click_on_node_opens_its_menu_and_click_outside_closes_it() {
    let mut screen = Screen::new(120, 40, views::healthy(5));
    let node = position_of(&screen, "n4 ");
    mouse(&mut screen, node, MouseAction::RightClick);
    mouse(&mut screen, (119, 0), MouseAction::Click);
    assert!(screen.state.menu.is_none() && screen.take_requests().is_empty(), "a click beside it only closes it");
    mouse(&mut screen, node, MouseAction::RightClick);
    let item = position_of(&screen, "i isolate");
    mouse(&mut screen, item, MouseAction::Click);
    assert_eq!(screen.take_requests(), [Operation::Isolate(Target::Node(NodeId(4)))]);
}

#[test]
fn dragging_moves_node_between_partition_groups() {
    let mut screen = Screen::new(80, 24, views::healthy(5));
    screen.keys("p");
    let (a, heading) = position_of(&screen, "A   B   C");
    mouse(&mut screen, (a, heading + 2), MouseAction::Click);
    mouse(&mut screen, (a + 8, heading + 3), MouseAction::Drag);
    mouse(&mut screen, (a + 4, heading + 4), MouseAction::Drag);
    mouse(&mut screen, (a + 4, heading + 5), MouseAction::Click);
    // A drag that starts outside the node rows moves no node.
    mouse(&mut screen, (0, 0), MouseAction::Click);
    mouse(&mut screen, (a + 8, heading + 1), MouseAction::Drag);
    assert_eq!(screen.take_requests(), []);
    let expected = crate::model::grammar::parse("partition 1,3,4/2,5").expect("the operation should parse");
    assert_eq!(screen.keys("<enter>").take_requests(), [expected]);
}

#[test]
fn wheel_scrolls_pane_under_pointer() {
    let mut screen = Screen::new(120, 40, views::busy()).with_sample_events();
    let areas = layout::areas(120, 40, &screen.state);
    let inside = (areas.events.x + 3, areas.events.y + 2);
    mouse(&mut screen, inside, MouseAction::Down);
    assert!(screen.state.layout.focus() == Pane::Events && screen.state.events.cursor.is_some());
    let log = (areas.log.x + areas.log_label_width(&screen.state) + 30, areas.log.y + 3);
    mouse(&mut screen, log, MouseAction::Click);
    assert!(
        screen.state.layout.focus() == Pane::Log && screen.state.panels.log.cursor().is_some(),
        "{}",
        screen.text()
    );
    // Mouse events outside the panes must not panic.
    for at in [(0, 0), (119, 39), (500, 500)] {
        for action in [MouseAction::Click, MouseAction::Up, MouseAction::Down] {
            mouse(&mut screen, at, action);
        }
    }
}

#[test]
fn sgr_mouse_reports_are_parsed() {
    let mut input = InputParser::default();
    let mut events = Vec::new();
    input.read(
        b"\x1b[<0;12;7M\x1b[<0;12;7m\x1b[<65;1;1M\x1b[<1;1;1M\x1b[<2;1;1M\x1b[<32;2;1M\x1b[<0;0;1M\x1b[<0;1M",
        RealTime::ZERO,
        &mut events,
    );
    let received: Vec<_> = events.into_iter().map(|event| format!("{event:?}")).collect();
    assert_eq!(
        received,
        [
            "Mouse(Mouse { column: 11, row: 6, action: Click })",
            "Mouse(Mouse { column: 0, row: 0, action: Down })",
            "Mouse(Mouse { column: 0, row: 0, action: RightClick })",
            "Mouse(Mouse { column: 1, row: 0, action: Drag })"
        ]
    );
}

/// Types an operation and delivers a successful answer.
fn run_command(screen: &mut Screen, line: &str) {
    screen.keys(&format!(":{line}<enter>"));
    assert_eq!(screen.take_requests().len(), 1, "{line}");
    let id = screen.state.requests.next_id() - 1;
    screen.observe(Observation::Answered { id, answer: Answer::Done(String::new()) });
}

#[test]
fn undo_reverts_newest_active_fault() {
    let mut view = views::partitioned();
    let mut screen = Screen::new(120, 40, view.clone());
    run_command(&mut screen, "crash leader");
    let leader = view.leader().expect("the cluster should have a leader").id;
    run_command(&mut screen, "delay n1 20ms");
    run_command(&mut screen, "pause n2");
    view.nodes.iter_mut().find(|node| node.id == leader).expect("the leader should be a member").run_state =
        RunState::Crashed { at: RealTime::ZERO };
    screen.view(view.clone());
    // n2 is not paused in this view, so there is no pause to undo. The first undo heals the delay,
    // and the second restarts the crashed former leader.
    screen.keys("u");
    assert_eq!(screen.take_requests(), [crate::model::grammar::parse("heal n1").expect("the operation should parse")]);
    screen.keys("u");
    assert_eq!(screen.take_requests(), [Operation::Restart(Target::Node(leader))]);
    screen.keys("u");
    assert!(screen.take_requests().is_empty() && screen.shows(&["nothing to undo"]), "{}", screen.text());
}
