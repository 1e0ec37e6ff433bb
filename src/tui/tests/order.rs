//! Tests of sorting, filtering and pinning nodes and events.

use crate::model::{ClusterView, RunState};
use crate::raft::NodeId;
use crate::support::screen::Screen;
use crate::support::views::{busy, change, healthy};
use crate::tui::Column;
use crate::tui::panels::nodes::{NodeOrder, sorted_nodes, visible_nodes};
use crate::tui::state::InputMode;
use crate::util::time::RealTime;

fn ids(screen: &Screen) -> Vec<u64> {
    sorted_nodes(&screen.state).iter().map(|node| node.id.0).collect()
}

/// n3 leads, n2 has not applied everything, n5 is down.
fn troubled() -> ClusterView {
    let mut view = healthy(5);
    change(&mut view.nodes[1], |own| own.status.applied.0 -= 9);
    view.nodes[1].applied = view.nodes[1].status().map(|status| status.applied);
    view.nodes[4].run_state = RunState::Crashed { at: RealTime::ZERO };
    view
}

#[test]
fn sort_key_cycles_through_id_health_and_lag() {
    let mut screen = Screen::new(120, 40, troubled());
    assert_eq!(ids(&screen), [1, 2, 3, 4, 5]);
    screen.keys("os");
    assert_eq!((screen.state.panels.nodes.order(), ids(&screen)), (NodeOrder::Health, vec![3, 5, 1, 2, 4]));
    assert!(screen.shows(&["Nodes", "by health"]), "{}", screen.text());
    screen.keys("ggj");
    assert_eq!(screen.state.panels.nodes.selected(), NodeId(5), "keys follow the order that is shown");
    screen.keys("os");
    assert_eq!(ids(&screen)[0], 2);
    screen.keys("os");
    assert_eq!(ids(&screen), [1, 2, 3, 4, 5]);
}

#[test]
fn leader_row_is_always_visible() {
    let mut screen = Screen::new(80, 24, healthy(25));
    for selected in [1, 2, 3, 4, 12, 24, 25] {
        screen.state.panels.nodes.select(NodeId(selected));
        for rows in 2..12 {
            let shown: Vec<_> = visible_nodes(&screen.state, rows).iter().map(|node| node.id.0).collect();
            assert!(shown.contains(&3) && shown.contains(&selected), "{selected} in {rows} rows: {shown:?}");
            assert_eq!(shown.len(), rows);
        }
    }
    screen.keys("G");
    assert!(screen.shows(&["n3", "LEADER"]) && screen.shows(&["n25"]), "{}", screen.text());
}

#[test]
fn node_filter_applies_while_typing_and_esc_clears_it() {
    let mut screen = Screen::new(120, 40, troubled());
    screen.keys("/down");
    assert_eq!(ids(&screen), [5]);
    screen.keys("<enter>j");
    assert_eq!((ids(&screen), screen.state.panels.nodes.selected()), (vec![5], NodeId(5)));
    assert!(screen.shows(&["Nodes", "/down", "1 of 5"]), "{}", screen.text());
    screen.keys("<esc>");
    assert_eq!(ids(&screen).len(), 5);
    screen.keys("/follower<esc>");
    assert!(matches!(screen.state.mode, InputMode::Browse));
    assert_eq!(ids(&screen).len(), 5, "a filter that was given up does nothing");
}

#[test]
fn cursor_in_filtered_event_list_visits_only_matching_events() {
    let mut screen = Screen::new(120, 40, busy()).with_sample_events();
    let all = screen.state.events.lines.len();
    screen.keys("E<tab><tab>/APPLIES k9<enter>");
    assert!(screen.shows(&["What happened", "/APPLIES k9"]), "{}", screen.text());
    assert!(screen.shows(&["SET k9 v9"]) && !screen.shows(&["SET k8 v8"]) && !screen.shows(&["commits up to"]));
    screen.keys("<esc>/applies<enter>jjj<enter>");
    let InputMode::Detail { .. } = screen.state.mode else { panic!("{:?}", screen.state.mode) };
    assert!(screen.shows(&["applies entry 129"]), "the third that is shown: {}", screen.text());
    screen.keys("<esc>GG");
    let at = screen.state.events.cursor.expect("an event should be selected");
    assert!(screen.state.events.line(at.selected).is_some_and(|line| line.text.contains("applies")));
    screen.keys("<esc><esc>");
    assert_eq!((screen.state.events.lines.len(), screen.state.panels.events.filter()), (all, ""));
}

#[test]
fn chosen_columns_appear_in_given_order() {
    use clap::ValueEnum as _;

    let heading = |width: u16, columns: &[&str]| {
        let mut screen = Screen::new(width, 24, crate::support::views::attached());
        screen
            .state
            .panels
            .nodes
            .set_columns(columns.iter().map(|name| Column::from_str(name, false).unwrap()).collect());
        let line = screen.text().lines().nth(3).expect("there is a heading").replace('/', " ");
        line.split_whitespace().skip(2).collect::<Vec<_>>().join("-").replace("-per-s", "").replace("timeout", "timer")
    };
    assert_eq!(heading(80, &["lag", "sync-p99", "term"]), "lag-sync-p99-term");
    // The `database` and `reads` columns exist only for external engines, and `pid` for own processes.
    let names: Vec<_> = Column::value_variants().iter().filter_map(Column::to_possible_value).collect();
    let mut all: Vec<_> = names.iter().map(clap::builder::PossibleValue::get_name).collect();
    all.retain(|name| !["database", "reads", "pid"].contains(name));
    assert_eq!(heading(80, &["log", "apply"]), "last-applied", "settings files may have the former names");
    assert_eq!(heading(300, &all), all.join("-"));
    assert_eq!(heading(300, &[]), all.join("-").replace("data-", ""), "no column lacks a name");
    assert!(all.join("-").starts_with(&heading(80, &all)), "the last ones are left out first");
}

#[test]
fn pinned_nodes_and_events_stay_visible_when_scrolling_or_filtering() {
    let mut screen = Screen::new(120, 40, healthy(25)).with_sample_events();
    let rows = |screen: &Screen| visible_nodes(&screen.state, 4).iter().map(|node| node.id.0).collect::<Vec<_>>();
    screen.keys("7*G");
    assert_eq!(rows(&screen), [7, 3, 24, 25]);
    screen.keys("/n12<enter>");
    assert_eq!(rows(&screen), [7, 12]);
    assert!(screen.shows(&["pinned n7"]), "{}", screen.text());
    screen.state.panels.nodes.select(NodeId(7));
    assert_eq!(rows(screen.keys("*")), [12]);

    screen.keys("E<tab><tab>*/nothing-has-this<enter>");
    let pinned: String =
        screen.state.events.lines.back().expect("the event log should not be empty").text.chars().take(20).collect();
    assert!(screen.shows(&[&pinned]), "{}", screen.text());
    assert!(!screen.keys("*").shows(&[&pinned]));
}
