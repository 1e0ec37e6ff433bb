//! Tests of the timeline's rendering and navigation.

use super::past::view_with_history;
use super::snapshot;
use crate::support::screen::Screen;
use crate::tui::elements::Pane;
use crate::tui::panels::timeline::Timeline;
use crate::tui::state::InputMode;
use crate::tui::theme::Depth;
use crate::util::time::ClusterTime;

fn opened(width: u16, height: u16, keys: &str) -> Screen {
    let mut screen = Screen::new(width, height, view_with_history());
    screen.view(view_with_history());
    screen.keys("gt").keys(keys);
    screen
}

fn timeline(screen: &Screen) -> Timeline {
    let InputMode::Timeline(open) = screen.state.mode else { panic!("{:?}", screen.state.mode) };
    open
}

#[test]
fn timeline_matches_snapshots() {
    for (width, height) in [(80, 24), (120, 40), (200, 60)] {
        snapshot(&format!("timeline_{width}x{height}"), &opened(width, height, "").text());
    }
    let mut ascii = Screen::new(80, 24, view_with_history()).theme("default", Depth::Mono);
    ascii.keys("oggt");
    snapshot("timeline_80x24_mono_ascii", &ascii.text_with_styles());
    assert!(ascii.text().is_ascii(), "{}", ascii.text());
    let mut light = Screen::new(80, 24, view_with_history()).theme("light", Depth::True);
    light.view(view_with_history());
    light.keys("gt");
    snapshot("timeline_80x24_light", &light.text_with_styles());
    snapshot("timeline_before_120x40", &opened(120, 40, "-<pgup><pgup>m").text());
}

#[test]
fn lanes_show_terms_faults_and_outages() {
    let screen = opened(200, 60, "");
    for texts in [
        &["term", "t7", "t8"][..],
        &["n1 ", "down"],
        &["n2 ", "slow-disk"],
        &["cluster ", "delay"],
        &["verdict", "ok", "ok"],
        &["marks", "waited"],
        &["now", "n3 leads term 8", "writes ok"],
    ] {
        assert!(screen.shows(texts), "{texts:?}\n{}", screen.text());
    }
}

#[test]
fn no_incident_is_dropped_however_many_there_are() {
    use crate::model::{FaultKind, Incident};
    for (nodes, height) in [(3, 40), (9, 24), (25, 24)] {
        let mut view = crate::support::views::healthy(nodes);
        let began = |number: u64| ClusterTime::from_secs(2 + number * 3);
        let incidents = (0..12).map(|number| {
            let member = crate::raft::NodeId(nodes - number % nodes);
            let kind = FaultKind::Found(crate::diagnosis::Kind::Down);
            Incident { ended: Some(began(number)), ..Incident::new(vec![member], kind, String::new(), began(number)) }
        });
        std::sync::Arc::make_mut(&mut view.history).incidents = incidents.collect();
        let mut screen = Screen::new(80, height, view);
        screen.keys("gt");
        assert_eq!(screen.text().matches('█').count(), 12, "{}", screen.text());
    }
}

#[test]
fn timeline_keys_move_cursor_set_marks_and_jump_to_events() {
    let mut screen = opened(120, 40, "");
    assert_eq!(timeline(&screen).at_us, None, "it follows the present");
    screen.keys("<left><left>");
    assert_eq!(timeline(&screen).at_us, Some(290_000_000), "a step is a sixtieth of five minutes");
    screen.keys("+<left>");
    assert_eq!(timeline(&screen).at_us, Some(289_000_000), "and of a minute");
    screen.keys("m<right>m");
    assert_eq!(screen.state.panels.timeline.marks(), [(1, 289_000_000), (2, 290_000_000)]);
    assert!(screen.shows(&["marks", "m1"]), "{}", screen.text());
    screen.keys("--<pgup>");
    let (from, to) = timeline(&screen).window(ClusterTime::from_secs(300));
    let at = timeline(&screen).at_us.expect("the cursor should be set");
    assert!(from <= at && at <= to && to - from == 900_000_000, "{from} {at} {to}");
    assert!(screen.shows(&["before attaching"]), "{}", screen.text());
    screen.keys("<pgup><pgup><pgup>");
    assert_eq!(timeline(&screen).at_us, Some(-90_000_000), "nothing is known of the time before");
    assert!(!screen.shows(&["n1 starts an election for term 6"]), "only milestones should be listed");
    screen.keys("<enter>");
    assert_eq!(screen.state.layout.focus(), Pane::Events);
    let selected = screen.state.events.cursor.and_then(|at| screen.state.events.line(at.selected));
    assert!(
        selected.is_some_and(|line| line.is_from_journal && line.text.contains("starts an election")),
        "{selected:?}"
    );
    screen.keys("gt<left>F");
    assert_eq!(timeline(&screen).at_us, None);
    screen.keys("<esc>");
    assert!(matches!(screen.state.mode, InputMode::Browse));
}

#[test]
fn keys_of_the_main_screen_work_from_the_timeline() {
    let mut screen = opened(80, 24, "");
    screen.keys("w");
    assert!(matches!(screen.state.mode, InputMode::Detail { .. }), "{:?}", screen.state.mode);
}
