//! Tests for writing, reading and replaying recordings.

use std::path::Path;
use std::sync::Arc;

use proptest::prelude::*;
use raft_tui::model::grammar::Grammar;
use raft_tui::model::{ClusterEvent, ClusterEventKind, ClusterView, EntryContent, LogEntry, Pace, RunState};
use raft_tui::raft::{LogPosition, NodeId};
use raft_tui::recording::file::{FORMAT, RecordingError};
use raft_tui::recording::{Record, Recorded, Recording, SessionRecorder};
use raft_tui::tui::TuiOptions;
use raft_tui::tui::branches::Branches;
use raft_tui::tui::capture::Canvas;
use raft_tui::tui::changes::is_worth_recording;
use raft_tui::tui::event_log::EventLine;
use raft_tui::tui::replay::Replay;
use raft_tui::tui::seek::Seek;
use raft_tui::tui::state::State;

use crate::support::screen::Screen;
use crate::support::views;

/// Returns the cluster at `tenth` tenths of a second. Follower N crashes after N seconds.
fn at(tenth: u64) -> ClusterView {
    let mut view = views::healthy(5);
    (view.now_us, view.real_us, view.version) = (tenth * 100_000, tenth * 100_000, tenth);
    for node in view.nodes.iter_mut().filter(|node| node.id.0 * 10 <= tenth && node.id != NodeId(3)) {
        node.run_state = RunState::Crashed { at_us: node.id.0 * 1_000_000 };
    }
    view
}

fn crash(node: u64) -> ClusterEvent {
    let what = ClusterEventKind::Note { node: NodeId(node), note: format!("n{node} goes") };
    ClusterEvent { number: node, at_us: node * 1_000_000, what }
}

/// Records `tenths` views, with an event just before each of the first five full seconds.
fn recorder(most_bytes: usize, tenths: u64) -> SessionRecorder {
    let mut recorder = SessionRecorder::new(most_bytes);
    for tenth in 0..tenths {
        if tenth % 10 == 0 && (1..6).contains(&(tenth / 10)) {
            recorder.record(tenth * 100 - 50, Record::Event(crash(tenth / 10)));
        }
        recorder.record(tenth * 100, Record::View(Box::new(at(tenth))));
    }
    recorder
}

fn records(recording: &Recording) -> Vec<Recorded> {
    recording.blocks.iter().flat_map(|block| block.records().expect("it is whole")).collect()
}

fn bytes(recording: &Recording) -> Vec<u8> {
    let mut bytes = Vec::new();
    recording.write_to(&mut bytes).expect("memory takes it");
    bytes
}

#[test]
fn a_recording_is_read_as_it_was_written() {
    let recording = recorder(1 << 20, 300).recording();
    assert!(recording.blocks.len() > 2, "{}", recording.blocks.len());
    let read = Recording::read(Path::new("x"), &bytes(&recording)).expect("it is one");
    assert_eq!((read.damaged_bytes, &read.recording), (0, &recording));
    let records = records(&recording);
    assert_eq!(records.len(), 305);
    let views =
        records.into_iter().filter_map(|one| if let Record::View(view) = one.record { Some(*view) } else { None });
    assert_eq!(views.collect::<Vec<_>>(), (0..300).map(at).collect::<Vec<_>>());
}

#[test]
fn the_oldest_goes_when_there_is_too_much() {
    let whole = recorder(1 << 30, 3_000).recording();
    let bound = bytes(&whole).len() / 4;
    let kept = recorder(bound, 3_000).recording();
    assert!(bytes(&kept).len() < 2 * bound, "{} of {bound}", bytes(&kept).len());
    assert_eq!(kept.blocks.last(), whole.blocks.last());
    assert!(kept.span_ms().0 > whole.span_ms().0);
}

#[test]
fn what_is_no_recording_says_what_to_do() {
    let read = |bytes: &[u8]| Recording::read(Path::new("x.rtd"), bytes).map(|_| ()).expect_err("it is none");
    assert!(matches!(read(b"hello"), RecordingError::NoRecording { .. }));
    let mut newer = bytes(&recorder(1 << 20, 20).recording());
    let place = "raft-tui recording\n".len();
    newer[place] = newer[place].wrapping_add(1);
    let why = read(&newer).to_string();
    assert!(why.contains(&format!("in format {}", FORMAT + 1)) && why.contains("open it with that release"), "{why}");
}

/// If this test fails, a recorded type has changed. Increase `FORMAT` and rerun with `BLESS=1`.
#[test]
fn recordings_of_this_format_can_be_read() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/recording.rtd");
    let recording = recorder(1 << 20, 60).recording();
    if std::env::var_os("BLESS").is_some() {
        std::fs::write(&path, bytes(&recording)).expect("it can be written");
    }
    let read = Recording::open(&path).expect("it is there");
    assert_eq!(records(&read.recording), records(&recording), "a type that is recorded has changed: raise FORMAT");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1_000))]

    /// Reading returns the intact blocks and never a corrupt one.
    #[test]
    fn damage_costs_what_is_damaged(place in any::<prop::sample::Index>(), length in 1_usize..200, with in any::<u8>(), cuts in any::<bool>()) {
        let whole = WHOLE.with(Clone::clone);
        let mut damaged = whole.1.clone();
        let at = place.index(damaged.len());
        if cuts {
            damaged.drain(at..(at + length).min(whole.1.len()));
        } else {
            damaged.iter_mut().skip(at).take(length).for_each(|byte| *byte ^= with | 1);
        }
        let Ok(read) = Recording::read(Path::new("x"), &damaged) else {
            prop_assert!(at < 40, "only damage of the beginning costs all");
            return Ok(());
        };
        prop_assert!(read.recording.blocks.iter().all(|block| whole.0.blocks.contains(block)));
        prop_assert!(read.recording.blocks.len() + 2 >= whole.0.blocks.len(), "200 bytes touch two blocks at most");
    }
}

thread_local! {
    static WHOLE: (Recording, Vec<u8>) = {
        let recording = recorder(1 << 20, 300).recording();
        let bytes = bytes(&recording);
        (recording, bytes)
    };
}

/// Returns the dashboard state at the replay's current position.
fn shown(replay: &Replay) -> State {
    let mut state = Screen::new(120, 40, views::healthy(5)).state;
    replay.show(&mut state);
    state
}

#[test]
fn each_moment_is_shown_as_it_was() {
    let mut replay = Replay::of_file(recorder(1 << 20, 300).recording(), Grammar::default());
    for tenth in [0_u64, 7, 10, 25, 59, 60, 123, 299, 3, 298, 11] {
        replay.seek(Seek::First);
        replay.seek(Seek::By((tenth * 100).cast_signed()));
        let state = shown(&replay);
        assert_eq!(state.view.nodes, at(tenth).nodes, "{tenth}");
        let told = state.events.lines.iter().filter(|line| line.text.contains("goes")).count() as u64;
        assert_eq!(told, (tenth / 10).min(5), "{tenth}: only what had happened");
        assert!(state.view.past.moments.iter().all(|moment| moment.at_us <= tenth * 100_000), "{tenth}");
        replay.seek(Seek::At(tenth * 100_000));
        assert_eq!(shown(&replay).view.nodes, at(tenth).nodes, "{tenth}, by cluster time");
    }
}

#[test]
fn steps_go_from_event_to_event_and_back() {
    let mut replay = Replay::of_file(recorder(1 << 20, 300).recording(), Grammar::default());
    let mut here = Vec::new();
    while replay.seek(Seek::Step { forward: true }) && here.len() < 9 {
        here.push(replay.view().version);
    }
    assert_eq!(here, [10, 20, 30, 40, 50, 299], "the last is the end");
    for expected in [50, 40, 30, 20, 10, 0, 0] {
        replay.seek(Seek::Step { forward: false });
        assert_eq!(replay.view().version, expected);
    }
}

#[test]
fn it_plays_at_the_wanted_speed_and_stops_at_the_end() {
    let mut replay = Replay::of_file(recorder(1 << 20, 300).recording(), Grammar::default());
    replay.seek(Seek::Play);
    assert!(replay.play(1_000));
    assert_eq!(replay.view().version, 10);
    replay.seek(Seek::Speed { faster: true });
    assert!(replay.play(1_000));
    assert_eq!(replay.view().version, 30, "twice as fast");
    assert!(!replay.play(1_000_000));
    assert_eq!(replay.view().version, 299);
    replay.seek(Seek::Play);
    assert_eq!(replay.view().version, 0, "from the end it begins again");
}

#[test]
fn nothing_can_be_done_to_the_past() {
    let replay = Replay::of_file(recorder(1 << 20, 60).recording(), Grammar::default());
    let mut screen = Screen::new(120, 40, views::healthy(5));
    replay.show(&mut screen.state);
    for keys in ["c", "H", "ssSET a 1<enter>", ":crash n1<enter>", "D", "i", "T"] {
        screen.keys(keys);
        assert_eq!(screen.asked(), [], "{keys}");
    }
    assert!(screen.shows(&["RECORDING 00:00 of 00:05"]), "{}", screen.picture());
}

#[test]
fn what_came_after_a_moment_is_forgotten_and_it_goes_on_from_there() {
    for moment in [0, 1, 99, 100, 101, 250, 299, 400] {
        let mut recorder = recorder(1 << 20, 300);
        recorder.forget_after(moment * 100_000 + 50_000);
        let seen = |recorder: &SessionRecorder| {
            let of = |one: Recorded| if let Record::View(view) = one.record { Some(view.version) } else { None };
            records(&recorder.recording()).into_iter().filter_map(of).collect::<Vec<_>>()
        };
        let left: Vec<_> = (0..=moment.min(299)).collect();
        assert_eq!(seen(&recorder), left, "{moment}");
        recorder.record(60_000, Record::View(Box::new(at(moment + 1))));
        assert_eq!(seen(&recorder), [left, vec![moment + 1]].concat(), "{moment}");
    }
}

#[test]
fn each_branch_of_a_simulation_keeps_what_was_told_of_it() {
    let (mut recorder, mut branches) = (recorder(1 << 20, 60), Branches::default());
    let mut state = Screen::new(120, 40, views::healthy(5)).story().state;
    let branch = |state: &mut State, name: &str| {
        let view = ClusterView { branch: name.into(), ..ClusterView::clone(&state.view) };
        state.view = Arc::new(view);
    };
    branch(&mut state, "main");
    let (all, last) = (state.events.lines.len(), recorder.recording().span_ms().1);
    let middle_us = state.events.lines[all / 2].at_us;
    assert!(branches.accept("main"));
    branches.go_to("other".into(), middle_us, &mut state, &mut recorder);
    assert!(branches.accept("other") && !branches.accept("main"), "a late view of the other is no news");
    branch(&mut state, "other");
    assert!((1..all).contains(&state.events.lines.len()));
    assert!(state.events.lines.iter().all(|line| line.at_us <= middle_us));
    // Lines are found by their serial numbers, which now have a gap.
    let line = state.events.lines[0].clone();
    state.events.push(EventLine { routine: None, ..line });
    assert!(state.events.lines.iter().all(|line| state.events.line(line.serial) == Some(line)));
    branches.go_to("main".into(), 0, &mut state, &mut recorder);
    assert_eq!((state.events.lines.len(), recorder.recording().span_ms().1), (all, last));
}

/// Renders a recording in which the cluster idles for `seconds`, loses n1 without an event, and
/// then idles for the same time.
fn cast(seconds: u64) -> Vec<(u64, String)> {
    let mut recorder = SessionRecorder::new(1 << 30);
    for second in 0..=2 * seconds {
        let (now_us, view) = (second * 1_000_000, at(if second < seconds { 0 } else { 10 }));
        recorder.record(second * 1_000, Record::View(Box::new(ClusterView { now_us, real_us: now_us, ..view })));
    }
    let mut replay = Replay::of_file(recorder.recording(), Grammar::default());
    Canvas::new(&TuiOptions::default(), (120, 24)).expect("the default theme").play(&mut replay, 100)
}

#[test]
fn a_cast_skips_idle_time_and_shows_each_change_when_it_happens() {
    let (short, long) = (cast(60), cast(600));
    assert!(long.len() < 2 * short.len(), "{} and {} frames", short.len(), long.len());
    let mut terminal = vt100::Parser::new(24.try_into().expect("rows"), 120.try_into().expect("columns"), 0);
    let crash = long.iter().find(|(_, output)| {
        terminal.process(output.as_bytes());
        terminal.screen().contents().contains("DOWN")
    });
    assert!(crash.is_some_and(|(at_ms, _)| (600_000..600_100).contains(at_ms)), "{crash:?}");
    assert_eq!(long.last().map(|(at_ms, _)| *at_ms), Some(1_200_000));
}

#[test]
fn only_an_idle_cluster_in_real_time_is_recorded_once_a_second() {
    let mut idle = ClusterView { pace: Pace::REAL, ..at(0) };
    views::change(&mut idle.nodes[2], |own| own.metrics.applied_per_second = 0.0);
    let later = |view: &ClusterView, now_us| ClusterView { now_us, ..view.clone() };
    assert!(raft_tui::insight::is_idle(&idle));
    assert!(!is_worth_recording(&idle, &later(&idle, 50_000)));
    assert!(is_worth_recording(&later(&idle, 990_000), &later(&idle, 1_040_000)));
    let crashed = ClusterView { nodes: at(10).nodes, ..idle.clone() };
    let stopped = ClusterView { stopped: true, ..idle.clone() };
    let slow = ClusterView { pace: Pace::PEOPLE, ..idle.clone() };
    for view in [crashed, stopped, slow] {
        assert!(is_worth_recording(&idle, &view) && is_worth_recording(&view, &later(&view, 50_000)));
    }
}

#[test]
fn log_entries_from_a_file_are_made_short_and_safe() {
    for (label, shown) in
        [("Oslo", "Oslo"), ("0123456789abc", "0123456789a…"), ("東京東京東京東", "東京東京東…"), ("a\nb", "a\\x0ab")]
    {
        let (mut view, mut recorder) = (at(0), SessionRecorder::new(1 << 20));
        let content = EntryContent::Command { label: label.into(), text: "SET".into() };
        view.nodes[0].tail = [LogEntry { position: LogPosition::new(1, 1), content }].into();
        recorder.record(0, Record::View(Box::new(view)));
        let view = Replay::of_file(recorder.recording(), Grammar::default()).view();
        assert_eq!(view.nodes[0].tail[0].content.value(), Some(shown));
    }
}

#[test]
fn idle_views_are_kept_on_both_sides_of_an_event() {
    let mut recorder = SessionRecorder::new(1 << 20);
    for tenth in 0..10 {
        recorder.record_idle(tenth * 100, &at(tenth));
        if tenth == 5 {
            recorder.record(550, Record::Event(crash(1)));
        }
    }
    let times: Vec<_> = records(&recorder.recording()).iter().map(|record| record.at_ms).collect();
    assert_eq!(times, [0, 500, 550, 600]);
}

#[test]
fn an_exported_script_does_not_wait_while_the_clock_is_stopped() {
    let mut recorder = recorder(1 << 20, 2);
    for operation in ["stop", "crash n1", "resume", "heal"] {
        let line = format!("$ {operation}: done");
        recorder.record(200, Record::Answer { at_us: 200_000, line, is_good: true, is_milestone: false });
    }
    let script = raft_tui::cli::export::script::script(recorder.recording(), Grammar::default());
    let lines: Vec<_> = script.lines().filter(|line| !line.starts_with('#')).collect();
    assert_eq!(lines, ["wait leader", "stop", "crash n1", "resume", "wait leader", "heal"]);
}
