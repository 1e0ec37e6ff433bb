//! Tests of what a live demonstration needs: a visible diagram, complete text and few keys.

use crate::support::screen::Screen;
use crate::support::views;

#[test]
fn popups_leave_every_node_of_the_diagram_visible() {
    for (width, height) in [(80, 24), (120, 36), (120, 40), (160, 50)] {
        for (keys, title) in [("pp", " Partition "), ("w", " Why "), ("M", " Members "), ("gF", " Faults ")] {
            let text = Screen::new(width, height, views::healthy(5)).keys("gc").keys(keys).text();
            let (above, _) = text.split_once(title).expect("the pop-up should be open");
            let diagram = above.split("Nodes and their logs").next().unwrap_or_default();
            assert_eq!(diagram.matches("○ follower").count(), 4, "{text}");
            assert!(diagram.contains("n3 ★ LEADER"), "{text}");
        }
    }
}

#[test]
fn docked_popups_keep_their_frame_at_any_height() {
    for (width, height) in [40, 100, 150].into_iter().flat_map(|width| (10..50).map(move |height| (width, height))) {
        for keys in ["gcp0000", "gcw", "gcghp"] {
            let text = Screen::new(width, height, views::healthy(5)).keys(keys).text();
            let rows = text.lines().skip_while(|row| !row.starts_with("┏━ Partition") && !row.starts_with("┏━ Why"));
            let after = rows.skip(1).find(|row| !row.starts_with('┃'));
            assert!(after.is_some_and(|row| row.starts_with('┗')), "{text}");
        }
    }
}

#[test]
fn large_screen_gives_its_extra_rows_to_events_and_entries() {
    let areas = Screen::new(160, 50, views::healthy(5)).keys("gc").state.areas();
    assert!(areas.event_rows() >= 14 && areas.contents.height == areas.events.height, "{areas:?}");
}
