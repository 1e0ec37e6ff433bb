//! Tests of the cluster diagram: node placement, links and message animation.

use insta::assert_snapshot;
use raft_tui::model::{ClusterView, LinkRule, LinkState, Links, Pace, RunState, SentMessage};
use raft_tui::raft::{Index, MessageKind, NodeId};
use raft_tui::tui::places::{Places, path, places};
use raft_tui::tui::theme::Depth;
use ratatui::layout::Rect;

use crate::support::screen::Screen;
use crate::support::views;

const N1: NodeId = NodeId(1);
const N3: NodeId = NodeId(3);

/// Returns a message sent at `sent_ms` of cluster time, which takes 20 ms if it arrives.
fn message(to: u64, kind: MessageKind, sent_ms: u64, arrives: bool) -> SentMessage {
    let sent_us = sent_ms * 1_000;
    let index = (kind == MessageKind::AppendEntries).then_some(Index(17));
    SentMessage { to: NodeId(to), kind, is_success: None, index, sent_us, due_us: arrives.then_some(sent_us + 20_000) }
}

fn slowed(nodes: u64) -> ClusterView {
    ClusterView { pace: Pace { cluster: 1, real: 50 }, ..views::healthy(nodes) }
}

fn leader(view: &ClusterView) -> NodeId {
    view.leader().expect("one leads").id
}

fn sends(view: &ClusterView, message: SentMessage) -> ClusterView {
    let mut view = view.clone();
    let from = leader(&view);
    view.nodes.iter_mut().find(|node| node.id == from).expect("it is there").sent.push(message);
    view
}

#[test]
fn cards_stay_within_the_area_and_apart_and_up_to_nine_make_a_ring() {
    for (width, height) in [(78, 14), (80, 18), (118, 17), (90, 30), (200, 55), (40, 10), (12, 3), (1, 1)] {
        let area = Rect { x: 3, y: 2, width, height };
        for count in 1..=40 {
            let places = places(area, count);
            let is_ring = matches!(places, Places::Ring(_));
            assert!(is_ring || count > 7 || width < 80 || height < 17, "{count} nodes in {width}x{height}");
            let rects = places.all();
            assert!(!is_ring || rects.len() == count);
            for (at, rect) in rects.iter().enumerate() {
                assert_eq!(area.intersection(*rect), *rect, "{count} nodes in {width}x{height}: {rect:?}");
                assert!(rects[at + 1..].iter().all(|other| !rect.intersects(*other)), "{count} in {width}x{height}");
            }
        }
    }
}

#[test]
fn the_way_between_two_cards_is_whole_and_leads_from_one_to_the_other() {
    let Places::Ring(cards) = places(Rect::new(0, 0, 118, 17), 5) else { panic!("five fit") };
    for from in &cards {
        for to in cards.iter().filter(|to| *to != from) {
            let path = path(*from, *to);
            assert!(path.len() >= 3, "{from:?} {to:?}");
            assert!(path.windows(2).all(|two| two[0].x.abs_diff(two[1].x) <= 1 && two[0].y.abs_diff(two[1].y) <= 1));
            let near = |card: &Rect, at: usize| {
                let cell = path[at];
                cell.x + 1 >= card.x && cell.x <= card.right() && cell.y + 1 >= card.y && cell.y <= card.bottom()
            };
            assert!(near(from, 0) && near(to, path.len() - 1), "{from:?} {to:?} {path:?}");
        }
    }
}

#[test]
fn a_message_moves_from_its_sender_to_its_receiver() {
    let quiet = sends(&slowed(5), message(1, MessageKind::Heartbeat, 1, true));
    let mut screen = Screen::new(120, 40, quiet.clone());
    screen.keys("gc");
    screen.view(quiet.clone());
    assert!(!screen.picture().contains("entry 17"), "what was sent before is not drawn");
    screen.view(sends(&quiet, message(1, MessageKind::AppendEntries, 5, true)));
    let place = |screen: &Screen| {
        let picture = screen.picture();
        let line = picture.lines().position(|line| line.contains("entry 17"))?;
        Some((line, picture.lines().nth(line)?.find("entry 17")?))
    };
    let mut places = Vec::new();
    for now_ms in (0..=1_000).step_by(100) {
        screen.at(now_ms);
        places.extend(place(&screen));
    }
    places.dedup();
    assert!(places.len() >= 4, "it moves: {places:?}");
    let rising = places.windows(2).all(|two| two[0].0 >= two[1].0);
    assert!(rising, "n1 is at the top: {places:?}");
    screen.at(1_300);
    assert_eq!(place(&screen), None, "it has arrived");
}

#[test]
fn a_message_that_a_fault_stops_ends_half_way() {
    let quiet = sends(&slowed(5), message(1, MessageKind::Heartbeat, 1, true));
    let mut screen = Screen::new(120, 40, quiet.clone());
    screen.keys("gc");
    screen.view(quiet.clone());
    let before = screen.picture().matches('✗').count();
    screen.view(sends(&quiet, message(1, MessageKind::AppendEntries, 5, false)));

    screen.at(600);
    assert_eq!(screen.picture().matches('✗').count(), before + 1, "{}", screen.picture());
}

/// Returns the dashboard after `script`, while the leader sends an entry to n1 over a link with
/// `rule`.
fn sending(script: &str, rule: Option<LinkRule>, arrives: bool) -> Screen {
    let links = rule.map(|rule| LinkState { links: Links::One { from: N3, to: N1 }, rule }).into_iter().collect();
    let quiet = sends(&ClusterView { links, ..slowed(5) }, message(1, MessageKind::Heartbeat, 1, true));
    let mut screen = Screen::new(120, 40, quiet.clone());
    screen.keys(script).view(quiet.clone());
    screen.view(sends(&quiet, message(1, MessageKind::AppendEntries, 5, arrives)));
    screen
}

#[test]
fn the_fault_of_a_link_is_written_on_it() {
    for (rule, arrives, fate) in [
        (LinkRule::Cut { kind: None }, false, "✗"),
        (LinkRule::Loss { per_million: 200_000 }, false, "20%"),
        (LinkRule::Delay { delay_us: 80_000, jitter_us: 0 }, true, "+80ms"),
    ] {
        let screen = sending("gc", Some(rule), arrives);
        assert!(screen.shows(&[fate]), "{}", screen.picture());
    }
    assert!(!sending("gc", None, true).shows(&["+80ms"]));
}

#[test]
fn without_motion_a_message_is_an_arrow_that_stands_still() {
    let mut screen = sending("gcom", None, true);
    let first = screen.picture();
    assert!(first.contains("‹ entry 17"), "{first}");
    screen.at(600);
    assert_eq!(screen.picture(), first);
}

#[test]
fn both_majorities_are_shown_while_voters_change() {
    let mut view = views::replacing(true);
    for node in &mut view.nodes[..2] {
        node.run_state = RunState::Crashed { at_us: 0 };
    }
    let mut screen = Screen::new(80, 24, view);
    assert!(screen.keys("gc").shows(&["✗ before 2/4 up, needs 3", "✓ after 3/4 up, needs 3"]), "{}", screen.picture());
}

/// 200 nodes: n63 is down, and n88 lags.
fn two_hundred() -> ClusterView {
    let mut view = views::healthy(200);
    view.nodes[62].run_state = RunState::Crashed { at_us: 0 };
    views::change(&mut view.nodes[87], |own| own.status.applied = Index(11));
    view
}

#[test]
fn pictures_of_zoom_joint_voters_and_two_hundred_nodes() {
    insta::with_settings!({ snapshot_path => "../../snapshots", prepend_module_to_snapshot => false, omit_expression => true }, {
        assert_snapshot!("picture_heat_80x24", Screen::new(80, 24, two_hundred()).keys("gc").picture());
        assert_snapshot!("picture_joint_120x40", Screen::new(120, 40, views::replacing(true)).keys("gc").picture());
        assert_snapshot!("zoomed_picture_120x40", Screen::new(120, 40, views::busy()).keys("gcz").picture());
        assert_snapshot!("zoomed_nodes_120x40", Screen::new(120, 40, views::busy()).keys("z").picture());
    });
}

#[test]
fn nothing_moves_while_the_clock_stands_still_or_at_real_pace() {
    let quiet = sends(&slowed(5), message(1, MessageKind::Heartbeat, 1, true));
    let mut screen = Screen::new(120, 40, quiet.clone());
    screen.keys("gc");
    screen.view(quiet.clone());
    let moving = sends(&quiet, message(1, MessageKind::AppendEntries, 5, true));
    screen.view(moving.clone());
    assert!(screen.state.is_moving());
    screen.view(ClusterView { stopped: true, ..moving.clone() });
    assert!(!screen.state.is_moving());
    screen.view(ClusterView { pace: Pace::REAL, ..moving });
    assert!(!screen.state.is_moving());
}

#[test]
fn a_one_way_link_is_drawn_otherwise_than_one_that_is_cut() {
    let cut = |from, to| LinkState { links: Links::One { from, to }, rule: LinkRule::Cut { kind: None } };
    let crosses = |links: Vec<LinkState>| {
        let view = ClusterView { links, ..slowed(3) };
        let mut screen = Screen::new(120, 40, view);
        screen.keys("gc");
        screen.picture()
    };
    let (whole, there, back) = (crosses(Vec::new()), crosses(vec![cut(N1, N3)]), crosses(vec![cut(N3, N1)]));
    let both = crosses(vec![cut(N1, N3), cut(N3, N1)]);
    assert_eq!(whole.matches('✗').count(), 0, "{whole}");
    for one in [&there, &back, &both] {
        assert_eq!(one.matches('✗').count(), 1, "{one}");
    }
    assert!(there != back && back != both && there != both);
}

#[test]
fn the_picture_at_three_sizes() {
    insta::with_settings!({ snapshot_path => "../../snapshots", prepend_module_to_snapshot => false, omit_expression => true }, {
        for (name, view) in [("busy", views::busy()), ("partitioned", views::partitioned()), ("many", views::healthy(25))] {
            for (width, height) in [(80, 24), (120, 40), (200, 60)] {
                let mut screen = Screen::new(width, height, view.clone()).story();
                screen.keys("gc");
                assert_snapshot!(format!("picture_{name}_{width}x{height}"), screen.picture());
            }
        }
        let mut screen = Screen::new(80, 24, views::partitioned()).story().theme("default", Depth::Mono);
        screen.keys("gc");
        assert_snapshot!("picture_partitioned_80x24_mono", screen.picture_and_styles());
    });
}

#[test]
fn a_link_shows_only_its_newest_message() {
    let mut screen = sending("gc", None, true);
    let next = SentMessage { index: Some(Index(18)), ..message(1, MessageKind::AppendEntries, 6, true) };
    screen.view(sends(&screen.state.view.clone(), next));
    screen.at(500);
    let picture = screen.picture();
    assert!(picture.contains("‹ entry 18") && !picture.contains("entry 17"), "{picture}");
}

#[test]
fn an_idle_cluster_has_its_header_drawn_each_second_and_its_panels_every_fifth() {
    let mut idle = ClusterView { pace: Pace::REAL, now_us: 0, ..views::healthy(3) };
    idle.nodes.iter_mut().for_each(|node| views::change(node, |own| own.metrics.applied_per_second = 0.0));
    let mut screen = Screen::new(120, 40, idle.clone());
    for second in 1..=5 {
        let last = screen.buffer();
        (screen.state.dirty, screen.state.header_dirty) = (false, false);
        screen.view(ClusterView { now_us: second * 1_000_000, ..idle.clone() });
        assert_eq!((screen.state.header_dirty, screen.state.dirty), (true, second == 5));
        let mut drawn = ratatui::buffer::Buffer::empty(last.area);
        raft_tui::tui::view::draw_header(&screen.state, &screen.theme, &last, &mut drawn);
        assert!(drawn != last && drawn == screen.buffer(), "only the clock has moved");
    }
}

fn cut_off(minority: [u64; 2]) -> ClusterView {
    let pairs = (1..=5).flat_map(|from| (1..=5).map(move |to| (from, to)));
    let cut = pairs.filter(|(from, to)| minority.contains(from) != minority.contains(to)).map(|(from, to)| LinkState {
        links: Links::One { from: NodeId(from), to: NodeId(to) },
        rule: LinkRule::Cut { kind: None },
    });
    ClusterView { links: cut.collect(), ..slowed(5) }
}

#[test]
fn a_wall_divides_groups_only_where_each_stands_together() {
    let has_wall = |minority| Screen::new(120, 40, cut_off(minority)).keys("gc").shows(&["░"]);
    assert!(has_wall([1, 2]) && has_wall([5, 1]) && !has_wall([1, 3]));
}

#[test]
fn a_message_to_the_other_group_ends_at_the_wall() {
    for to in [1, 4, 5] {
        let quiet = sends(&cut_off([2, 3]), message(2, MessageKind::Heartbeat, 1, true));
        let mut screen = Screen::new(120, 40, quiet.clone());
        screen.keys("gc").view(quiet.clone());
        let before = screen.picture();
        screen.view(sends(&quiet, message(to, MessageKind::AppendEntries, 5, false)));
        screen.at(600);
        let after = screen.picture();
        let mut cells = before.lines().zip(after.lines()).flat_map(|(before, after)| before.chars().zip(after.chars()));
        assert!(cells.any(|cell| cell == ('░', '✗')), "to n{to}:\n{after}");
    }
}
