//! Tests of the cluster diagram: node placement, links and message animation.

use ratatui::layout::Rect;

use super::snapshot;
use crate::model::{ClusterView, LinkRule, LinkState, Links, Pace, RunState, SentMessage};
use crate::raft::{Index, MessageKind, NodeId};
use crate::support::screen::Screen;
use crate::support::views;
use crate::tui::panels::diagram::link::Link;
use crate::tui::panels::diagram::placement::{Placement, node_area, place_nodes};
use crate::tui::theme::Depth;
use crate::tui::view;
use crate::util::time::{ClusterTime, RealTime};

const N1: NodeId = NodeId(1);
const N3: NodeId = NodeId(3);

/// Returns a message sent at `sent_ms` of cluster time, which takes 20 ms if it arrives.
fn message(to: u64, kind: MessageKind, sent_ms: u64, arrives: bool) -> SentMessage {
    let sent_at = sent_ms * 1_000;
    let index = (kind == MessageKind::AppendEntries).then_some(Index(17));
    SentMessage {
        to: NodeId(to),
        kind,
        is_success: None,
        index,
        sent_at: ClusterTime::from_micros(sent_at),
        due_at: arrives.then_some(ClusterTime::from_micros(sent_at + 20_000)),
    }
}

fn slowed(nodes: u64) -> ClusterView {
    ClusterView { pace: Pace { cluster: 1, real: 50 }, ..views::healthy(nodes) }
}

fn leader(view: &ClusterView) -> NodeId {
    view.leader().expect("the cluster should have a leader").id
}

fn sends(view: &ClusterView, message: SentMessage) -> ClusterView {
    let mut view = view.clone();
    let from = leader(&view);
    view.nodes.iter_mut().find(|node| node.id == from).expect("the leader should be a member").sent.push(message);
    view
}

#[test]
fn cards_stay_within_area_without_overlap() {
    for (width, height) in [(78, 14), (80, 18), (118, 17), (90, 30), (200, 55), (40, 10), (12, 3), (1, 1)] {
        let area = Rect { x: 3, y: 2, width, height };
        for count in 1..=40 {
            let places = place_nodes(area, count);
            let is_ring = matches!(places, Placement::Ring(_));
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
fn path_between_cards_is_continuous() {
    let Placement::Ring(cards) = place_nodes(Rect::new(0, 0, 118, 17), 5) else { panic!("five fit") };
    for from in &cards {
        for to in cards.iter().filter(|to| *to != from) {
            let path = Link::between(*from, *to).path();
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
fn animated_message_moves_toward_receiver_and_disappears_on_arrival() {
    let quiet = sends(&slowed(5), message(1, MessageKind::Heartbeat, 1, true));
    let mut screen = Screen::new(120, 40, quiet.clone());
    screen.keys("gc");
    screen.view(quiet.clone());
    assert!(!screen.text().contains("entry 17"), "what was sent before is not drawn");
    screen.view(sends(&quiet, message(1, MessageKind::AppendEntries, 5, true)));
    let place = |screen: &Screen| {
        let rendered = screen.text();
        let line = rendered.lines().position(|line| line.contains("entry 17"))?;
        Some((line, rendered.lines().nth(line)?.find("entry 17")?))
    };
    let mut places = Vec::new();
    for now_ms in (0..=1_000).step_by(100) {
        screen.tick(now_ms);
        places.extend(place(&screen));
    }
    places.dedup();
    assert!(places.len() >= 4, "it moves: {places:?}");
    let rising = places.windows(2).all(|two| two[0].0 >= two[1].0);
    assert!(rising, "n1 is at the top: {places:?}");
    screen.tick(1_300);
    assert_eq!(place(&screen), None, "it has arrived");
}

#[test]
fn dropped_message_is_drawn_as_a_cross_on_its_link() {
    let quiet = sends(&slowed(5), message(1, MessageKind::Heartbeat, 1, true));
    let mut screen = Screen::new(120, 40, quiet.clone());
    screen.keys("gc");
    screen.view(quiet.clone());
    let before = screen.text().matches('✗').count();
    screen.view(sends(&quiet, message(1, MessageKind::AppendEntries, 5, false)));

    screen.tick(600);
    assert_eq!(screen.text().matches('✗').count(), before + 1, "{}", screen.text());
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
fn link_is_labeled_with_its_fault() {
    for (rule, arrives, fate) in [
        (LinkRule::Cut { kind: None }, false, "✗"),
        (LinkRule::Loss { per_million: 200_000 }, false, "20%"),
        (LinkRule::Delay { delay_us: 80_000, jitter_us: 0 }, true, "+80ms"),
    ] {
        let screen = sending("gc", Some(rule), arrives);
        assert!(screen.shows(&[fate]), "{}", screen.text());
    }
    assert!(!sending("gc", None, true).shows(&["+80ms"]));
}

#[test]
fn message_label_stays_in_place_when_animation_is_off() {
    let mut screen = sending("gcom", None, true);
    let first = screen.text();
    assert!(first.contains("‹ entry 17"), "{first}");
    screen.tick(600);
    assert_eq!(screen.text(), first);
}

#[test]
fn both_majorities_are_shown_while_voters_change() {
    let mut view = views::replacing(true);
    for node in &mut view.nodes[..2] {
        node.run_state = RunState::Crashed { at: RealTime::ZERO };
    }
    let mut screen = Screen::new(80, 24, view);
    assert!(screen.keys("gc").shows(&["✗ before 2/4 up, needs 3", "✓ after 3/4 up, needs 3"]), "{}", screen.text());
}

/// 200 nodes: n63 is down, and n88 lags.
fn two_hundred() -> ClusterView {
    let mut view = views::healthy(200);
    view.nodes[62].run_state = RunState::Crashed { at: RealTime::ZERO };
    views::change(&mut view.nodes[87], |own| own.status.applied = Index(11));
    view
}

#[test]
fn zoomed_joint_and_heat_diagrams_match_snapshots() {
    snapshot("picture_heat_80x24", &Screen::new(80, 24, two_hundred()).keys("gc").text());
    snapshot("picture_joint_120x40", &Screen::new(120, 40, views::replacing(true)).keys("gc").text());
    snapshot("zoomed_picture_120x40", &Screen::new(120, 40, views::busy()).keys("gcz").text());
    snapshot("zoomed_nodes_120x40", &Screen::new(120, 40, views::busy()).keys("z").text());
}

#[test]
fn animation_stops_when_paused_or_at_real_time() {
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
fn one_way_and_two_way_cuts_look_different() {
    let cut = |from, to| LinkState { links: Links::One { from, to }, rule: LinkRule::Cut { kind: None } };
    let crosses = |links: Vec<LinkState>| {
        let view = ClusterView { links, ..slowed(3) };
        let mut screen = Screen::new(120, 40, view);
        screen.keys("gc");
        screen.text()
    };
    let whole = crosses(Vec::new());
    let there = crosses(vec![cut(N1, N3)]);
    let back = crosses(vec![cut(N3, N1)]);
    let both = crosses(vec![cut(N1, N3), cut(N3, N1)]);
    assert_eq!(whole.matches('✗').count(), 0, "{whole}");
    for one in [&there, &back, &both] {
        assert_eq!(one.matches('✗').count(), 1, "{one}");
    }
    assert!(there != back && back != both && there != both);
}

#[test]
fn diagram_matches_snapshots() {
    for (name, view) in [("busy", views::busy()), ("partitioned", views::partitioned()), ("many", views::healthy(25))] {
        for (width, height) in [(80, 24), (120, 40), (200, 60)] {
            let mut screen = Screen::new(width, height, view.clone()).with_sample_events();
            screen.keys("gc");
            snapshot(&format!("picture_{name}_{width}x{height}"), &screen.text());
        }
    }
    let mut screen = Screen::new(80, 24, views::partitioned()).with_sample_events().theme("default", Depth::Mono);
    screen.keys("gc");
    snapshot("picture_partitioned_80x24_mono", &screen.text_with_styles());
}

#[test]
fn link_with_two_messages_in_flight_shows_only_the_newest() {
    let mut screen = sending("gc", None, true);
    let next = SentMessage { index: Some(Index(18)), ..message(1, MessageKind::AppendEntries, 6, true) };
    screen.view(sends(&screen.state.view.clone(), next));
    screen.tick(500);
    let rendered = screen.text();
    assert!(rendered.contains("‹ entry 18") && !rendered.contains("entry 17"), "{rendered}");
}

#[test]
fn idle_cluster_redraws_header_every_second_and_full_screen_every_fifth() {
    let mut idle = ClusterView { pace: Pace::REAL, now: ClusterTime::ZERO, ..views::healthy(3) };
    idle.nodes.iter_mut().for_each(|node| views::change(node, |own| own.metrics.applied_per_second = 0.0));
    let mut screen = Screen::new(120, 40, idle.clone());
    for second in 1..=5 {
        let last = screen.buffer();
        screen.state.display.mark_drawn();
        screen.view(ClusterView { now: ClusterTime::from_micros(second * 1_000_000), ..idle.clone() });
        assert_eq!((screen.state.display.is_header_dirty(), screen.state.display.is_dirty()), (true, second == 5));
        let mut drawn = ratatui::buffer::Buffer::empty(last.area);
        view::draw_header(&screen.state, &screen.theme, &last, &mut drawn);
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
fn partition_wall_is_drawn_only_for_contiguous_groups() {
    let has_wall = |minority| Screen::new(120, 40, cut_off(minority)).keys("gc").shows(&["░"]);
    assert!(has_wall([1, 2]) && has_wall([5, 1]) && !has_wall([1, 3]));
}

#[test]
fn message_dropped_by_partition_is_drawn_as_a_cross_on_the_boundary() {
    for to in [1, 4, 5] {
        let quiet = sends(&cut_off([2, 3]), message(2, MessageKind::Heartbeat, 1, true));
        let mut screen = Screen::new(120, 40, quiet.clone());
        screen.keys("gc").view(quiet.clone());
        let before = screen.text();
        screen.view(sends(&quiet, message(to, MessageKind::AppendEntries, 5, false)));
        screen.tick(600);
        let after = screen.text();
        let mut cells = before.lines().zip(after.lines()).flat_map(|(before, after)| before.chars().zip(after.chars()));
        assert!(cells.any(|cell| cell == ('░', '✗')), "to n{to}:\n{after}");
    }
}

#[test]
fn lines_touch_the_cards_of_the_leader_and_each_follower() {
    for (width, height, count) in [(80, 24, 3), (80, 24, 5), (120, 40, 4), (120, 40, 7), (160, 50, 9)] {
        let mut screen = Screen::new(width, height, slowed(count));
        let buffer = screen.keys("gc").buffer();
        let areas = screen.state.areas();
        let places = place_nodes(node_area(areas.inner(areas.diagram)), count as usize);
        let leader = places.all()[leader(&screen.state.view).0 as usize - 1];
        for follower in places.all().iter().filter(|card| **card != leader) {
            let path = Link::between(leader, *follower).path();
            for end in [path[0], path[path.len() - 1]] {
                assert!(("⠁"..="⣿").contains(&buffer[end].symbol()), "{end}:\n{}", screen.text());
            }
        }
        assert!(screen.keys("og").text().is_ascii());
    }
}
