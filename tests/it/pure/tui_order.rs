//! Tests of sorting, filtering and pinning nodes and events.

use raft_tui::model::{ClusterView, RunState};
use raft_tui::raft::NodeId;
use raft_tui::tui::filters::NodeOrder;
use raft_tui::tui::order::{node_rows, nodes};
use raft_tui::tui::state::InputMode;

use crate::support::past;
use crate::support::screen::Screen;
use crate::support::views::{busy, change, healthy};

fn ids(screen: &Screen) -> Vec<u64> {
    nodes(&screen.state).iter().map(|node| node.id.0).collect()
}

/// n3 leads, n2 has not applied everything, n5 is down.
fn troubled() -> ClusterView {
    let mut view = healthy(5);
    change(&mut view.nodes[1], |own| own.status.applied.0 -= 9);
    view.nodes[1].applied = view.nodes[1].status().map(|status| status.applied);
    view.nodes[4].run_state = RunState::Crashed { at_us: 0 };
    view
}

#[test]
fn nodes_stand_by_id_then_trouble_first_then_by_lag() {
    let mut screen = Screen::new(120, 40, troubled());
    assert_eq!(ids(&screen), [1, 2, 3, 4, 5]);
    screen.keys("os");
    assert_eq!((screen.state.order, ids(&screen)), (NodeOrder::TroubleFirst, vec![3, 5, 1, 2, 4]));
    assert!(screen.shows(&["Nodes", "by health"]), "{}", screen.picture());
    screen.keys("ggj");
    assert_eq!(screen.state.selected, NodeId(5), "keys follow the order that is shown");
    screen.keys("os");
    assert_eq!(ids(&screen)[0], 2);
    screen.keys("os");
    assert_eq!(ids(&screen), [1, 2, 3, 4, 5]);
}

#[test]
fn the_leader_is_never_the_row_that_does_not_fit() {
    let mut screen = Screen::new(80, 24, healthy(25));
    for selected in [1, 2, 3, 4, 12, 24, 25] {
        screen.state.selected = NodeId(selected);
        for rows in 2..12 {
            let shown: Vec<_> = node_rows(&screen.state, rows).iter().map(|node| node.id.0).collect();
            assert!(shown.contains(&3) && shown.contains(&selected), "{selected} in {rows} rows: {shown:?}");
            assert_eq!(shown.len(), rows);
        }
    }
    screen.keys("G");
    assert!(screen.shows(&["n3", "LEADER"]) && screen.shows(&["n25"]), "{}", screen.picture());
}

#[test]
fn a_filter_shows_only_what_fits_while_it_is_typed_and_esc_shows_all() {
    let mut screen = Screen::new(120, 40, troubled());
    screen.keys("/down");
    assert_eq!(ids(&screen), [5]);
    screen.keys("<enter>j");
    assert_eq!((ids(&screen), screen.state.selected), (vec![5], NodeId(5)));
    assert!(screen.shows(&["Nodes", "/down", "1 of 5"]), "{}", screen.picture());
    screen.keys("<esc>");
    assert_eq!(ids(&screen).len(), 5);
    screen.keys("/follower<esc>");
    assert!(matches!(screen.state.mode, InputMode::Browse));
    assert_eq!(ids(&screen).len(), 5, "a filter that was given up does nothing");
}

#[test]
fn events_are_filtered_and_walked_through_as_they_are_shown() {
    let mut screen = Screen::new(120, 40, busy()).story();
    let all = screen.state.events.lines.len();
    screen.keys("E<tab><tab>/APPLIES k9<enter>");
    assert!(screen.shows(&["What happened", "/APPLIES k9"]), "{}", screen.picture());
    assert!(screen.shows(&["SET k9 v9"]) && !screen.shows(&["SET k8 v8"]) && !screen.shows(&["commits up to"]));
    screen.keys("<esc>/applies<enter>jjj<enter>");
    let InputMode::Detail { .. } = screen.state.mode else { panic!("{:?}", screen.state.mode) };
    assert!(screen.shows(&["applies entry 129"]), "the third that is shown: {}", screen.picture());
    screen.keys("<esc>GG");
    let at = screen.state.events.at.expect("a place");
    assert!(screen.state.events.line(at.selected).is_some_and(|line| line.text.contains("applies")));
    screen.keys("<esc><esc>");
    assert_eq!((screen.state.events.lines.len(), screen.state.filters.events.as_str()), (all, ""));
}

#[test]
fn the_last_minute_of_all_clients_stands_where_there_is_room() {
    let mut view = past::lived();
    view.session.hosting = raft_tui::model::Hosting::Attached;
    let wide = Screen::new(200, 60, view.clone());
    assert!(wide.shows(&["writes work", "last 60 s ", "/s p50 31ms p99 48ms"]), "{}", wide.picture());
    let small = Screen::new(80, 24, view);
    assert!(!small.shows(&["last 60 s"]), "{}", small.picture());
    assert!(!Screen::new(200, 60, crate::support::views::attached()).shows(&["last 60 s"]), "nothing was seen yet");
}

#[test]
fn chosen_columns_stand_in_their_order_and_each_can_be_chosen() {
    let heading = |width: u16, columns: &[&str]| {
        let mut screen = Screen::new(width, 24, crate::support::views::attached());
        screen.state.columns = columns.iter().map(ToString::to_string).collect();
        let line = screen.picture().lines().nth(3).expect("there is a heading").replace('/', " ");
        line.split_whitespace()
            .skip(2)
            .collect::<Vec<_>>()
            .join("-")
            .replace("applied", "apply")
            .replace("-per-s", "")
            .replace("timeout", "timer")
    };
    assert_eq!(heading(80, &["lag", "sync-p99", "term"]), "lag-sync-p99-term");
    // The last two exist only for other engines.
    let [all @ .., "database", "reads"] = raft_tui::tui::filters::COLUMNS else { panic!("the columns have changed") };
    assert_eq!(heading(300, &all), all.join("-"));
    assert_eq!(heading(300, &[]), all.join("-"), "no column lacks a name");
    assert!(all.join("-").starts_with(&heading(80, &all)), "the last ones are left out first");
}

#[test]
fn what_is_pinned_stays_on_top_through_scrolling_and_filters() {
    let mut screen = Screen::new(120, 40, healthy(25)).story();
    let rows = |screen: &Screen| node_rows(&screen.state, 4).iter().map(|node| node.id.0).collect::<Vec<_>>();
    screen.keys("7*G");
    assert_eq!(rows(&screen), [7, 3, 24, 25]);
    screen.keys("/n12<enter>");
    assert_eq!(rows(&screen), [7, 12]);
    assert!(screen.shows(&["pinned n7"]), "{}", screen.picture());
    screen.state.selected = NodeId(7);
    assert_eq!(rows(screen.keys("*")), [12]);

    screen.keys("E<tab><tab>*/nothing-has-this<enter>");
    let pinned: String = screen.state.events.lines.back().expect("something happened").text.chars().take(20).collect();
    assert!(screen.shows(&[&pinned]), "{}", screen.picture());
    assert!(!screen.keys("*").shows(&[&pinned]));
}
