//! Tests of the charts and the problem pane of an attached dashboard.

use std::sync::Arc;
use std::time::Duration;

use crate::diagnosis::HistoryTracker;
use crate::diagnosis::group_list::{GroupHealth, GroupList, GroupState};
use crate::diagnosis::trends::Metric;
use crate::model::grammar::Grammar;
use crate::model::{ClusterView, DatabaseSize, Figure, RunState};
use crate::raft::{Index, NodeId, Term};
use crate::recording::{Record, SessionRecorder};
use crate::support::screen::Screen;
use crate::support::views;
use crate::tui::panels::groups;
use crate::tui::replay::Replay;
use crate::tui::seek::Seek;
use crate::util::time::{ClusterDuration, ClusterTime, RealTime};

const SECOND: u64 = 1_000_000;

/// Returns the view at `second` of a cluster that commits 40 entries per second. n2 has one slow
/// sync at 10 s, a new term begins at 30 s, and n1 is down from 40 s on.
fn view_at(second: u64) -> ClusterView {
    let mut view = views::attached();
    view.now = ClusterTime::from_micros(second * SECOND);
    for node in &mut view.nodes {
        node.term = Some(Term(if second < 30 { 7 } else { 8 }));
        node.commit = Some(Index(40 * second));
        node.applied = node.commit;
        node.vitals.sync.p99 = Some(if (node.id, second) == (NodeId(2), 10) {
            Duration::from_millis(400)
        } else {
            Duration::from_millis(2)
        });
        node.vitals.database =
            Some(DatabaseSize { bytes: 1 << 29, in_use_bytes: None, quota_bytes: Some(2 << 30), growth: None });
        node.vitals.figures.insert(Figure::LeaderContact, 30_000.0);
    }
    if second >= 40 {
        view.nodes[0].run_state = RunState::Crashed { at: RealTime::ZERO };
    }
    view
}

fn watch(width: u16, height: u16, seconds: u64) -> Screen {
    let mut screen = Screen::new(width, height, view_at(0));
    let mut history = HistoryTracker::default();
    for mut view in (0..=seconds).map(view_at) {
        history.record_view(&mut view);
        screen.view(view);
    }
    screen
}

fn chart_rows(screen: &Screen) -> Vec<String> {
    let area = screen.state.areas().charts;
    screen.text().lines().skip(area.y.into()).take(area.height.into()).map(str::to_owned).collect()
}

/// Returns the titles of the charts, from the top.
fn titles(screen: &Screen) -> Vec<String> {
    let rows = chart_rows(screen);
    rows.iter()
        .filter_map(|row| Some(row.split_once("  0 to ")?.0.trim_start_matches(['│', '┃', ' ']).to_owned()))
        .collect()
}

#[test]
fn charts_stay_the_same_and_in_place_whatever_happens() {
    for (width, height) in [(80, 44), (120, 40), (200, 70)] {
        let place = watch(width, height, 0).state.areas().charts;
        for seconds in [0, 3, 20, 35, 50] {
            let screen = watch(width, height, seconds);
            assert_eq!(titles(&screen), ["commits", "write p99", "lag"], "{}", screen.text());
            assert_eq!(screen.state.areas().charts, place, "{}", screen.text());
            assert!(!screen.shows(&["raft-tui ─"]) && !screen.shows(&["values masked"]), "{}", screen.text());
        }
    }
    assert!(watch(80, 24, 20).shows(&["commits", "40/s", "write p99", "48ms", "lag"]));
}

#[test]
fn logs_appear_while_they_are_short_or_conflict_and_on_their_key() {
    for (width, height) in [(80, 24), (120, 40)] {
        let has_log = |screen: &Screen| !screen.state.areas().log.is_empty();
        let mut long = watch(width, height, 3);
        assert!(!has_log(&long), "{}", long.text());
        assert!(has_log(long.keys("<tab>")), "{}", long.text());

        let mut short = views::attached();
        for node in &mut short.nodes {
            views::change(node, |own| own.status.last.index = Index(9));
        }
        assert!(has_log(&Screen::new(width, height, short)));
    }
    let mut conflict = views::partitioned();
    conflict.session.hosting = crate::model::Hosting::Attached;
    assert!(crate::diagnosis::entries::find_anomalies(&conflict).iter().any(|anomaly| anomaly.is_conflict));
    assert!(!Screen::new(120, 50, conflict).state.areas().log.is_empty());
}

#[test]
fn layout_changes_at_most_every_five_seconds_and_never_shrinks_during_an_incident() {
    let mut screen = watch(120, 40, 3);
    let mut history = HistoryTracker::default();
    let mut changes = Vec::new();
    let mut before = screen.state.areas();
    for second in 4..90 {
        let mut view = view_at(second % 40);
        view.now = ClusterTime::from_micros(second * SECOND);
        // n1 fails and returns every other second. Then it stays down, while n2 does the same.
        let is_odd = second % 2 == 1;
        let down = if second < 40 { [is_odd, false] } else { [true, is_odd] };
        for (node, _) in view.nodes.iter_mut().zip(down).filter(|(_, is_down)| *is_down) {
            node.run_state = RunState::Crashed { at: RealTime::ZERO };
        }
        history.record_view(&mut view);
        screen.view(view);
        let areas = screen.state.areas();
        if (areas.problem, areas.log, areas.charts) != (before.problem, before.log, before.charts) {
            changes.push(second);
        }
        assert!(second < 40 || areas.problem.height >= before.problem.height, "at {second} s\n{}", screen.text());
        before = areas;
    }
    assert!(changes.len() > 2 && changes.windows(2).all(|pair| pair[1] - pair[0] >= 5), "{changes:?}");
}

#[test]
fn zoomed_charts_show_current_values_and_scale_to_the_peak_or_quota() {
    let mut screen = watch(120, 60, 20);
    screen.keys("<shift-tab>z");
    for row in [["commits", "0 to 50/s"], ["n2", "40/s"], ["sync p99", "0 to 500ms"], ["n2", "512.0 MiB 25%"]] {
        assert!(screen.shows(&row), "{row:?}\n{}", screen.text());
    }
}

#[test]
fn zoomed_charts_begin_with_those_that_are_high() {
    let mut screen = watch(120, 40, 20);
    screen.keys("<shift-tab>z");
    assert_eq!(titles(&screen)[0], "sync p99", "{}", screen.text());
}

#[test]
fn lag_beside_the_chart_is_that_of_the_table() {
    let mut screen = watch(120, 60, 20);
    let mut view = view_at(20);
    view.now += ClusterDuration::from_micros(SECOND / 2);
    view.nodes[1].applied = Some(Index(40 * 20 - 35));
    screen.view(view);
    screen.keys("<shift-tab>z");
    let rows = chart_rows(&screen);
    let mut lanes = rows.iter().skip_while(|row| !row.contains("lag  0 to"));
    assert!(lanes.find(|row| row.contains(" n2 ")).unwrap().contains(" 35 "), "{}", screen.text());
}

#[test]
fn election_is_marked_at_its_time() {
    let mark = |seconds| {
        let rows = chart_rows(watch(80, 24, seconds).keys("<shift-tab>"));
        rows.iter().find(|row| row.starts_with(" leader ")).unwrap().chars().skip(8).position(|symbol| symbol == '│')
    };
    assert_eq!(mark(29), None);
    // The charts are 56 columns wide and cover 60 s, of which 51 s precede the election.
    assert_eq!(mark(39), Some(56 * 51 / 60));
}

#[test]
fn stopped_node_has_no_samples_and_is_named_as_the_cause() {
    let screen = watch(80, 24, 45);
    let sample = screen
        .state
        .panels
        .charts
        .trends
        .between(ClusterTime::from_micros(45 * SECOND), ClusterTime::MAX)
        .next()
        .unwrap();
    assert_eq!(Metric::ALL.map(|metric| sample.value(NodeId(1), metric)), [None; 12]);
    assert_eq!(sample.value(NodeId(2), Metric::Commits), Some(40.0));
    assert!(screen.shows(&["cause", "n1 is down"]) && screen.shows(&["next", "n1"]), "{}", screen.text());
}

#[test]
fn replay_draws_the_charts_as_they_were_at_that_time() {
    let mut recorder = SessionRecorder::new(1 << 24);
    for second in 0..=90 {
        recorder.record(second * 1_000, Record::View(Box::new(view_at(second))));
    }
    let mut replay = Replay::from_recording(recorder.recording(), Grammar::default());
    for second in [5, 35, 55] {
        let mut screen = Screen::new(120, 40, view_at(0));
        replay.seek(Seek::At(ClusterTime::from_micros(second * SECOND)));
        replay.show(&mut screen.state);
        assert!(!titles(&screen).is_empty(), "{}", screen.text());
        assert_eq!(chart_rows(&screen), chart_rows(&watch(120, 40, second)));
    }
}

#[test]
fn time_span_grows_with_the_session_until_the_user_chooses_one() {
    assert!(watch(120, 40, 180).shows(&["Last 1 min"]));
    let mut screen = watch(120, 40, 181);
    assert!(screen.shows(&["Last 5 min"]));
    assert!(screen.keys("hhh").shows(&["Last 60 min"]) && screen.shows(&["-60m", "now"]), "{}", screen.text());
    assert!(screen.keys("llll").shows(&["Last 1 min"]));
}

#[test]
fn focused_pane_is_visible_at_every_size() {
    for (width, height) in [(40, 10), (60, 16), (80, 24), (100, 30), (200, 60)] {
        let mut screen = watch(width, height, 45);
        screen.state.display.set_ascii(true);
        for title in ["= Log", "= What happened", "= Last 1 min", "= Nodes"] {
            let text = screen.keys("<tab>").text();
            assert!(text.contains(title) && text.is_ascii(), "{title}\n{text}");
        }
    }
}

#[test]
fn charts_follow_the_groups_if_the_cluster_has_some() {
    let group = |name: &str, commit| GroupHealth {
        name: name.into(),
        state: GroupState::Ok,
        leader: None,
        term: None,
        commit: Some(commit),
        members: 3,
        up: Some(3),
        lag: Some(0),
        causes: Vec::new(),
    };
    let mut screen = watch(120, 50, 0);
    for second in [1, 11, 21] {
        screen.view(view_at(second));
        let list = GroupList::of(vec![group("_meta_", 5), group("ORDERS", 7 * second)]);
        groups::replace(&mut screen.state, Ok(Arc::new(list)));
    }
    assert!(screen.shows(&["ORDERS", "ok", "3/3"]), "the groups are listed without a key:\n{}", screen.text());
    screen.keys("<shift-tab>");
    assert!(titles(&screen).contains(&"commits of each group".into()), "{}", screen.text());
    assert!(screen.shows(&["ORDERS", "7.0/s"]) && screen.shows(&["_meta_", " 0/s"]), "{}", screen.text());
}
