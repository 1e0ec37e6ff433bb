//! Tests of the charts and the problem pane of an attached dashboard.

use crate::insight::HistoryTracker;
use crate::insight::trends::Metric;
use crate::model::grammar::Grammar;
use crate::model::{ClusterView, DatabaseSize, Figure, RunState};
use crate::raft::{Index, NodeId, Term};
use crate::recording::{Record, SessionRecorder};
use crate::support::screen::Screen;
use crate::support::views;
use crate::tui::replay::Replay;
use crate::tui::seek::Seek;

const SECOND: u64 = 1_000_000;

/// Returns the view at `second` of a cluster that commits 40 entries per second. n2 has one slow
/// sync at 10 s, a new term begins at 30 s, and n1 is down from 40 s on.
fn view_at(second: u64) -> ClusterView {
    let mut view = views::attached();
    view.now_us = second * SECOND;
    for node in &mut view.nodes {
        node.term = Some(Term(if second < 30 { 7 } else { 8 }));
        node.commit = Some(Index(40 * second));
        node.applied = node.commit;
        node.vitals.sync.p99_us = Some(if (node.id, second) == (NodeId(2), 10) { 400_000 } else { 2_000 });
        node.vitals.database =
            Some(DatabaseSize { bytes: 1 << 29, in_use_bytes: None, quota_bytes: Some(2 << 30), growth: None });
        node.vitals.figures.insert(Figure::LeaderContact, 30_000.0);
    }
    if second >= 40 {
        view.nodes[0].run_state = RunState::Crashed { at_us: 0 };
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

#[test]
fn charts_show_current_values_and_scale_to_the_peak_or_quota() {
    for (width, height) in [(80, 24), (120, 40), (160, 50)] {
        let screen = watch(width, height, 20);
        for row in [["commits", "50/s", "40/s"], ["sync p99", "500ms", "2ms"], ["database", "2.0 GiB", "512.0 MiB 25%"]]
        {
            assert!(screen.shows(&row), "{row:?}\n{}", screen.text());
        }
        assert!(!screen.shows(&["What is wrong"]), "{}", screen.text());
    }
}

#[test]
fn election_is_marked_at_its_time_in_every_chart() {
    let marks = |seconds| -> Vec<_> {
        let rows = chart_rows(&watch(80, 24, seconds));
        rows[1..rows.len() - 2].iter().map(|row| row.chars().skip(20).position(|symbol| symbol == '│')).collect()
    };
    assert!(marks(29).iter().all(Option::is_none));
    // The charts are 41 columns wide and cover 60 s, of which 51 s precede the election.
    let marks = marks(39);
    assert!(marks.len() >= 4 && marks.iter().all(|column| *column == Some(41 * 51 / 60)), "{marks:?}");
}

#[test]
fn stopped_node_has_no_samples_and_is_named_as_the_cause() {
    let screen = watch(80, 24, 45);
    let sample = screen.state.panels.charts.trends.between(45 * SECOND, u64::MAX).next().unwrap();
    assert_eq!(Metric::ALL.map(|metric| sample.value(NodeId(1), metric)), [None; 7]);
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
    for second in [5, 35, 90] {
        let mut screen = Screen::new(120, 40, view_at(0));
        replay.seek(Seek::At(second * SECOND));
        replay.show(&mut screen.state);
        assert!(screen.shows(&["contact", "30ms"]), "{}", screen.text());
        assert_eq!(chart_rows(&screen), chart_rows(&watch(120, 40, second)));
    }
}

#[test]
fn time_span_grows_with_the_session_until_the_user_chooses_one() {
    assert!(watch(120, 40, 180).shows(&["Last 1 min"]));
    let mut screen = watch(120, 40, 181);
    assert!(screen.shows(&["Last 5 min"]));
    assert!(screen.keys("hhh").shows(&["Last 60 min"]) && screen.shows(&["sync p99", "500ms"]));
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
