//! Tests for writing, reading and replaying recordings.

use std::assert_matches;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use proptest::prelude::*;

use crate::model::coverage::Coverage;
use crate::model::grammar::Grammar;
use crate::model::origin::Replacement;
use crate::model::{
    ActiveFault, Advice, Alarm, AlarmKind, Bounds, ClusterEvent, ClusterEventKind, ClusterView, ConnectionInfo,
    ElectionRules, EntryContent, HaltReason, InjectedKind, Limits, Lockout, LogEntry, Pace, PodTrouble, RefusalCode,
    RunState, message,
};
use crate::raft::{LogPosition, NodeId};
use crate::recording::file::{FORMAT, RecordingError};
use crate::recording::{Record, Recording, SessionRecorder, TimedRecord};
use crate::support::screen::Screen;
use crate::support::views;
use crate::tui::TuiOptions;
use crate::tui::branches::Branches;
use crate::tui::capture::Canvas;
use crate::tui::changes::is_worth_recording;
use crate::tui::event_log::EventLine;
use crate::tui::replay::Replay;
use crate::tui::seek::Seek;
use crate::tui::state::State;
use crate::util::time::{ClusterTime, RealTime};

/// Returns the view after `tenth` tenths of a second. The followers crash one by one: n1 after one
/// second, n2 after two, and so on.
fn at(tenth: u64) -> ClusterView {
    let mut view = views::healthy(5);
    view.now = ClusterTime::from_micros(tenth * 100_000);
    view.real_now = RealTime::from_micros(tenth * 100_000);
    view.version = tenth;
    for node in view.nodes.iter_mut().filter(|node| node.id.0 * 10 <= tenth && node.id != NodeId(3)) {
        node.run_state = RunState::Crashed { at: RealTime::from_micros(node.id.0 * 1_000_000) };
    }
    view
}

fn crash(node: u64) -> ClusterEvent {
    let kind = ClusterEventKind::Note { node: NodeId(node), note: format!("n{node} goes") };
    ClusterEvent { number: node, at: ClusterTime::from_micros(node * 1_000_000), kind }
}

/// Records `tenths` views, 100 ms apart. Also records up to five events, at 0.95 s, 1.95 s and so
/// on.
fn recorder(max_bytes: usize, tenths: u64) -> SessionRecorder {
    let mut recorder = SessionRecorder::new(max_bytes);
    for tenth in 0..tenths {
        if tenth % 10 == 0 && (1..6).contains(&(tenth / 10)) {
            recorder.record(tenth * 100 - 50, Record::Event(crash(tenth / 10)));
        }
        recorder.record(tenth * 100, Record::View(Box::new(at(tenth))));
    }
    recorder
}

fn records(recording: &Recording) -> Vec<TimedRecord> {
    recording.blocks.iter().flat_map(|block| block.records().expect("the block should decode")).collect()
}

fn bytes(recording: &Recording) -> Vec<u8> {
    let mut bytes = Vec::new();
    recording.write_to(&mut bytes).expect("writing to memory should succeed");
    bytes
}

#[test]
fn recording_round_trips() {
    let recording = recorder(1 << 20, 300).recording();
    assert!(recording.blocks.len() > 2, "{}", recording.blocks.len());
    let read = Recording::read(Path::new("x"), &bytes(&recording)).expect("the recording should parse");
    assert_eq!((read.damaged_bytes, &read.recording), (0, &recording));
    let records = records(&recording);
    assert_eq!(records.len(), 305);
    let views =
        records.into_iter().filter_map(|one| if let Record::View(view) = one.record { Some(*view) } else { None });
    assert_eq!(views.collect::<Vec<_>>(), (0..300).map(at).collect::<Vec<_>>());
}

#[test]
fn size_limit_drops_oldest_blocks() {
    let intact = recorder(1 << 30, 3_000).recording();
    let bound = bytes(&intact).len() / 4;
    let kept = recorder(bound, 3_000).recording();
    assert!(bytes(&kept).len() < 2 * bound, "{} of {bound}", bytes(&kept).len());
    assert_eq!(kept.blocks.last(), intact.blocks.last());
    assert!(kept.span_ms().0 > intact.span_ms().0);
}

#[test]
fn invalid_file_and_newer_format_are_rejected() {
    let read =
        |bytes: &[u8]| Recording::read(Path::new("x.rtd"), bytes).map(|_| ()).expect_err("the file should be rejected");
    assert_matches!(read(b"hello"), RecordingError::NotARecording { .. });
    let mut newer = bytes(&recorder(1 << 20, 20).recording());
    let index = "raft-tui recording\n".len();
    newer[index] = newer[index].wrapping_add(1);
    let why = read(&newer).to_string();
    assert!(why.contains(&format!("in format {}", FORMAT + 1)) && why.contains("open it with that release"), "{why}");
}

/// Sets the fields that a view's own encoding leaves out.
fn with_facts(mut view: ClusterView) -> ClusterView {
    let advice = message!["see ", Advice::Status];
    let lag = Bounds { warning: Some(5), critical: None };
    view.rules = Some(ElectionRules::Paper);
    view.limits = Limits { members: Some(5), lag, ..Limits::default() };
    view.doubts.insert(Some(NodeId(2)), view.now);
    view.coverage = Some(Coverage { measured: vec!["disks".into()], ..Coverage::default() }.into());
    view.replacement = Some(Replacement::Stores);
    view.faults.push(ActiveFault {
        text: "isolate n3".into(),
        kind: InjectedKind::Isolation,
        ..ActiveFault::default()
    });
    let halt = AlarmKind::Halted { reason: "no room".into(), cause: Some(HaltReason::NoSpace) };
    view.alarms.push(Alarm::of_kind(NodeId(3), halt, "n2 halted".into()));
    view.session.lockout =
        Some(Lockout { code: RefusalCode::AccessDenied, message: advice.clone(), is_permanent: false });

    let node = &mut view.nodes[1];
    let pod = Some(PodTrouble { summary: "its pod is pending".into(), step: None });
    node.run_state = RunState::Halted { reason: advice, cause: Some(HaltReason::InjectedNoSpace) };
    node.connection = Some(ConnectionInfo { pod, is_waiting: true, ..ConnectionInfo::default() });
    node.native.as_mut().unwrap().damage = Some("a snapshot".into());
    node.is_unrecorded = true;
    view
}

#[test]
fn facts_of_a_view_round_trip() {
    let record = Record::View(Box::new(with_facts(at(0))));
    let mut recorder = SessionRecorder::new(1 << 20);
    recorder.record(0, record.clone());
    assert_eq!(records(&recorder.recording()), [TimedRecord { at_ms: 0, record }]);
}

#[test]
#[ignore = "slow"]
fn recording_of_each_release_is_saved_in_the_current_format_with_the_same_records() {
    for release in ["8ee281b", "ea9f5ac8", "89f5bcb1", "72dbb8d3", "7e6cfe02", "83a91678", "54f00ac6"] {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("tests/fixtures/{release}/recording.rtd"));
        let opened = Recording::open(&path).unwrap().recording;
        let saved = Recording::read(&path, &bytes(&opened)).unwrap().recording;
        assert!(records(&opened).len() > 20 && records(&saved) == records(&opened), "{release}");
    }
}

/// If this test fails, a recorded type has changed. Increase `FORMAT` and rerun with `BLESS=1`.
#[test]
fn golden_recording_is_readable() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/golden/recording.rtd");
    let mut recorder = recorder(1 << 20, 60);
    recorder.record(6_000, Record::View(Box::new(with_facts(at(60)))));
    let recording = recorder.recording();
    if std::env::var_os("BLESS").is_some() {
        std::fs::write(&path, bytes(&recording)).expect("the golden file should be writable");
    }
    let read = Recording::open(&path).expect("the golden file should be readable");
    assert_eq!(records(&read.recording), records(&recording), "a type that is recorded has changed: raise FORMAT");
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1_000))]

    /// Reading returns the intact blocks and never a corrupt one.
    #[test]
    fn corruption_loses_only_affected_blocks(index in any::<prop::sample::Index>(), length in 1_usize..200, with in any::<u8>(), cuts in any::<bool>()) {
        let intact = INTACT.with(Clone::clone);
        let mut damaged = intact.1.clone();
        let at = index.index(damaged.len());
        if cuts {
            damaged.drain(at..(at + length).min(intact.1.len()));
        } else {
            damaged.iter_mut().skip(at).take(length).for_each(|byte| *byte ^= with | 1);
        }
        let Ok(read) = Recording::read(Path::new("x"), &damaged) else {
            prop_assert!(at < 40, "only header corruption should lose the whole file");
            return Ok(());
        };
        prop_assert!(read.recording.blocks.iter().all(|block| intact.0.blocks.contains(block)));
        prop_assert!(read.recording.blocks.len() + 2 >= intact.0.blocks.len(), "200 bytes touch two blocks at most");
    }
}

thread_local! {
    static INTACT: (Recording, Vec<u8>) = {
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
fn seeking_in_replay_shows_nodes_and_events_as_of_that_time() {
    let mut replay = Replay::from_recording(recorder(1 << 20, 300).recording(), Grammar::default());
    for tenth in [0_u64, 7, 10, 25, 59, 60, 123, 299, 3, 298, 11] {
        replay.seek(Seek::First);
        replay.seek(Seek::By((tenth * 100).cast_signed()));
        let state = shown(&replay);
        assert_eq!(state.view.nodes, at(tenth).nodes, "{tenth}");
        let event_count = state.events.lines.iter().filter(|line| line.text.contains("goes")).count() as u64;
        assert_eq!(event_count, (tenth / 10).min(5), "{tenth}: only what had happened");
        assert!(
            state.view.history.samples.iter().all(|moment| moment.at <= ClusterTime::from_micros(tenth * 100_000)),
            "{tenth}"
        );
        replay.seek(Seek::At(ClusterTime::from_micros(tenth * 100_000)));
        assert_eq!(shown(&replay).view.nodes, at(tenth).nodes, "{tenth}, by cluster time");
    }
}

#[test]
fn stepping_a_replay_jumps_to_next_or_previous_event() {
    let mut replay = Replay::from_recording(recorder(1 << 20, 300).recording(), Grammar::default());
    let mut versions = Vec::new();
    while replay.seek(Seek::Step { forward: true }) && versions.len() < 9 {
        versions.push(replay.view().version);
    }
    assert_eq!(versions, [10, 20, 30, 40, 50, 299], "the last is the end");
    for expected in [50, 40, 30, 20, 10, 0, 0] {
        replay.seek(Seek::Step { forward: false });
        assert_eq!(replay.view().version, expected);
    }
}

#[test]
fn playback_follows_speed_and_stops_at_end() {
    let mut replay = Replay::from_recording(recorder(1 << 20, 300).recording(), Grammar::default());
    replay.seek(Seek::Play);
    assert!(replay.play(Duration::from_secs(1)));
    assert_eq!(replay.view().version, 10);
    replay.seek(Seek::Speed { faster: true });
    assert!(replay.play(Duration::from_secs(1)));
    assert_eq!(replay.view().version, 30, "twice as fast");
    assert!(!replay.play(Duration::from_secs(1_000)));
    assert_eq!(replay.view().version, 299);
    replay.seek(Seek::Play);
    assert_eq!(replay.view().version, 0, "from the end it begins again");
}

#[test]
fn fault_and_write_keys_send_no_requests_while_replaying_a_recording() {
    let replay = Replay::from_recording(recorder(1 << 20, 60).recording(), Grammar::default());
    let mut screen = Screen::new(120, 40, views::healthy(5));
    replay.show(&mut screen.state);
    for keys in ["c", "H", "ssSET a 1<enter>", ":crash n1<enter>", "D", "i", "T"] {
        screen.keys(keys);
        assert_eq!(screen.take_requests(), [], "{keys}");
    }
    assert!(screen.shows(&["REPLAY 00:00.0 of 00:05.9"]) && screen.shows(&["q quit"]), "{}", screen.text());
}

#[test]
fn truncating_recorder_drops_later_records_and_accepts_new_ones() {
    for moment in [0, 1, 99, 100, 101, 250, 299, 400] {
        let mut recorder = recorder(1 << 20, 300);
        recorder.truncate_after(ClusterTime::from_micros(moment * 100_000 + 50_000));
        let seen = |recorder: &SessionRecorder| {
            let of = |one: TimedRecord| if let Record::View(view) = one.record { Some(view.version) } else { None };
            records(&recorder.recording()).into_iter().filter_map(of).collect::<Vec<_>>()
        };
        let left: Vec<_> = (0..=moment.min(299)).collect();
        assert_eq!(seen(&recorder), left, "{moment}");
        recorder.record(60_000, Record::View(Box::new(at(moment + 1))));
        assert_eq!(seen(&recorder), [left, vec![moment + 1]].concat(), "{moment}");
    }
}

#[test]
fn each_simulation_branch_keeps_its_events() {
    let mut recorder = recorder(1 << 20, 60);
    let mut branches = Branches::default();
    let mut state = Screen::new(120, 40, views::healthy(5)).with_sample_events().state;
    let branch = |state: &mut State, name: &str| {
        let view = ClusterView { branch: name.into(), ..ClusterView::clone(&state.view) };
        state.view = Arc::new(view);
    };
    branch(&mut state, "main");
    let all = state.events.lines.len();
    let last = recorder.recording().span_ms().1;
    let middle = state.events.lines[all / 2].at;
    assert!(branches.accept("main"));
    branches.switch_to("other".into(), middle, &mut state, &mut recorder);
    assert!(branches.accept("other") && !branches.accept("main"), "late views of the old branch should be ignored");
    branch(&mut state, "other");
    assert!((1..all).contains(&state.events.lines.len()));
    assert!(state.events.lines.iter().all(|line| line.at <= middle));
    // The branch switch removed event lines, so the serial number of the next line follows a gap.
    // Lookup by serial number must still work.
    let line = state.events.lines[0].clone();
    state.events.push(EventLine { routine: None, ..line });
    assert!(state.events.lines.iter().all(|line| state.events.line(line.serial) == Some(line)));
    branches.switch_to("main".into(), ClusterTime::ZERO, &mut state, &mut recorder);
    assert_eq!((state.events.lines.len(), recorder.recording().span_ms().1), (all, last));
}

/// Renders a recording as timed frames. The cluster idles for `seconds`, loses n1, and idles for
/// `seconds` again. The recording has only views and no events.
fn cast(seconds: u64, frames_max: usize) -> Vec<(u64, String)> {
    let mut recorder = SessionRecorder::new(1 << 30);
    for second in 0..=2 * seconds {
        let now = second * 1_000_000;
        let view = at(if second < seconds { 0 } else { 10 });
        recorder.record(
            second * 1_000,
            Record::View(Box::new(ClusterView {
                now: ClusterTime::from_micros(now),
                real_now: RealTime::from_micros(now),
                ..view
            })),
        );
    }
    let mut replay = Replay::from_recording(recorder.recording(), Grammar::default());
    Canvas::new(&TuiOptions::default(), (120, 24)).expect("the default theme should load").play(
        &mut replay,
        100,
        frames_max,
    )
}

#[test]
#[ignore = "slow"]
fn cast_export_skips_idle_frames_and_keeps_timing() {
    let short = cast(60, usize::MAX);
    let long = cast(600, usize::MAX);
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
fn long_cast_has_a_limited_number_of_frames_and_keeps_its_end() {
    let frames = cast(600, 10);
    // The first clears the screen, and the last is always drawn.
    assert!((5..=12).contains(&frames.len()), "{}", frames.len());
    assert_eq!(frames.last().map(|(at_ms, _)| *at_ms), Some(1_200_000));
}

#[test]
fn only_idle_real_time_views_are_rate_limited() {
    let mut idle = ClusterView { pace: Pace::REAL, ..at(0) };
    views::change(&mut idle.nodes[2], |report| report.metrics.applied_per_second = 0.0);
    let later = |view: &ClusterView, now| ClusterView { now, ..view.clone() };
    assert!(crate::diagnosis::is_idle(&idle));
    assert!(!is_worth_recording(&idle, &later(&idle, ClusterTime::from_millis(50))));
    assert!(is_worth_recording(
        &later(&idle, ClusterTime::from_millis(990)),
        &later(&idle, ClusterTime::from_millis(1_040))
    ));
    let crashed = ClusterView { nodes: at(10).nodes, ..idle.clone() };
    let stopped = ClusterView { stopped: true, ..idle.clone() };
    let slow = ClusterView { pace: Pace::INTERACTIVE, ..idle.clone() };
    for view in [crashed, stopped, slow] {
        assert!(
            is_worth_recording(&idle, &view) && is_worth_recording(&view, &later(&view, ClusterTime::from_millis(50)))
        );
    }
}

#[test]
fn loaded_log_entries_are_truncated_and_sanitized() {
    for (label, shown) in
        [("Oslo", "Oslo"), ("0123456789abc", "0123456789a…"), ("東京東京東京東", "東京東京東…"), ("a\nb", "a\\x0ab")]
    {
        let mut view = at(0);
        let mut recorder = SessionRecorder::new(1 << 20);
        let content = EntryContent::Command { label: label.into(), text: "SET".into() };
        view.nodes[0].tail = [LogEntry { position: LogPosition::new(1, 1), content }].into();
        recorder.record(0, Record::View(Box::new(view)));
        let view = Replay::from_recording(recorder.recording(), Grammar::default()).view();
        assert_eq!(view.nodes[0].tail[0].content.value(), Some(shown));
    }
}

#[test]
fn recorder_keeps_idle_views_just_before_and_after_an_event() {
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
fn exported_script_keeps_clock_running_and_says_so() {
    let mut recorder = recorder(1 << 20, 2);
    for operation in ["stop", "crash n1", "resume", "heal"] {
        let (command, result) = (operation.to_owned(), Some("done".to_owned()));
        recorder.record(
            200,
            Record::Answer { at: ClusterTime::from_millis(200), command, result, is_ok: true, is_milestone: false },
        );
    }
    let script = crate::cli::commands::export::script::script(&recorder.recording(), Grammar::default());
    let lines: Vec<_> = script.lines().filter(|line| !line.starts_with('#')).collect();
    assert_eq!(lines, ["wait converged", "try transfer n3", "wait converged", "crash n1", "heal"]);
    assert!(script.contains("# differs: `stop` is left out"), "{script}");
}

#[test]
fn each_view_keeps_its_election_rules() {
    let all = [Some(ElectionRules::Paper), None, Some(ElectionRules::Production)];
    let mut recorder = SessionRecorder::new(1 << 20);
    for (second, rules) in (0..).zip(all) {
        let view = ClusterView { now: ClusterTime::from_micros(second * 1_000_000), rules, ..views::healthy(3) };
        recorder.record(second * 1_000, Record::View(Box::new(view)));
    }
    let mut replay = Replay::from_recording(recorder.recording(), Grammar::default());
    for (second, rules) in (0..).zip(all) {
        replay.seek(Seek::At(ClusterTime::from_micros(second * 1_000_000)));
        assert_eq!(replay.view().rules, rules);
    }
}
