//! What `raft-tui replay` prints for one moment, and for a directory.

use std::fs;
use std::path::Path;

use super::agreement::Console;
use super::logs::run;
use crate::cli::commands::Output;
use crate::cli::commands::status::write_status;
use crate::cli::moment::parse_position;
use crate::diagnosis::report::why::WhyDocument;
use crate::model::coverage::{Coverage, Suspicion};
use crate::model::grammar::Grammar;
use crate::model::{
    self, ClusterEvent, ClusterEventKind, ClusterHistory, ClusterView, EarlierEvent, Hosting, JournalHistory, Lockout,
    Pace, PodTrouble, PolledChange, RefusalCode, RunState, Topic,
};
use crate::raft::{Cause, Event, EventKind, Index, NodeId, Term};
use crate::recording::directory::DirectoryWriter;
use crate::recording::file::Loading;
use crate::recording::{Record, Recording, SessionRecorder, TimedRecord};
use crate::support::views;
use crate::tui::changes::record_view;
use crate::tui::replay::Replay;
use crate::tui::seek::Seek;
use crate::util::sweep::sweep;
use crate::util::time::{ClusterTime, UnixTime};
use crate::util::units::clock;

fn records(recording: &Recording) -> impl Iterator<Item = TimedRecord> {
    recording.blocks.iter().flat_map(|block| block.records().unwrap())
}

fn status(view: &ClusterView) -> String {
    let mut out = Vec::new();
    for output in [Output::Table, Output::Json] {
        write_status(view, output, &mut out).unwrap();
    }
    String::from_utf8(out).unwrap()
}

/// Gives each view a block of its own, so that `--at` sees as little as possible.
fn with_small_blocks(recording: &Recording) -> Recording {
    let mut recorder = SessionRecorder::new(usize::MAX);
    let mut blocks = Vec::new();
    for TimedRecord { at_ms, record } in records(recording) {
        let is_view = matches!(record, Record::View(_));
        recorder.record(at_ms, record);
        if is_view {
            blocks.extend(recorder.take_blocks());
        }
    }
    Recording { blocks }
}

/// Compares the status at `count` offsets, and at as many timestamps of events.
fn assert_agrees_with_full_replay(path: &Path, count: u64) {
    let whole = Recording::open(path).unwrap();
    let on_demand = Recording::open_with(path, Loading::OnDemand).unwrap();
    assert_eq!(on_demand, whole);
    let mut full = Replay::from_recording(whole.recording, Grammar::default());
    let lines = &full.events().lines;
    let events = lines.iter().step_by(lines.len().div_ceil(count as usize)).map(|line| clock(line.at));
    let offsets = (1..=count).map(|part| format!("{}ms", full.position().last_ms * part / count));
    let times: Vec<_> = events.chain(offsets).collect();
    for time in times {
        let at = parse_position(&time).unwrap();
        full.seek(Seek::First);
        full.seek(at);
        assert_eq!(status(&Replay::status_at(&on_demand.recording, at)), status(&full.view()), "at {time}");
    }
}

#[tokio::test(start_paused = true)]
#[ignore = "slow"]
async fn status_of_one_moment_equals_that_of_a_full_replay() {
    let mut console = Console::start(3).await;
    for (line, ms) in [("load 30/s", 1_000), ("crash leader", 1_000), ("partition n1,n2/n3,n4/n5", 3_000)] {
        console.run(line, ms).await;
    }
    // The last block suffices to tell the length of the outage.
    let mut end = with_small_blocks(&console.recorder.recording());
    end.blocks.drain(..end.blocks.len() - 1);
    let live = status(&console.view());
    assert!(live.contains("stalled for"), "{live}");
    assert_eq!(status(&Replay::status_at(&end, Seek::Last)), live);

    console.run("heal", 500).await;
    console.run("restart all", 1_000).await;
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("a.rtd");
    with_small_blocks(&console.recorder.recording()).save(&path).unwrap();
    assert_agrees_with_full_replay(&path, sweep(10, 30));

    let mut bytes = fs::read(&path).unwrap();
    bytes.truncate(bytes.len() - 100);
    bytes.iter_mut().skip(100).step_by(20_000).for_each(|byte| *byte ^= 1);
    fs::write(&path, bytes).unwrap();
    assert_agrees_with_full_replay(&path, sweep(4, 10));
}

#[test]
#[ignore = "slow, long"]
fn status_of_one_moment_equals_that_of_a_full_replay_without_stored_history() {
    for name in [
        "8ee281b/recording.rtd",
        "ea9f5ac8/recording.rtd",
        "89f5bcb1/recording.rtd",
        "72dbb8d3/recording.rtd",
        "49663cdf/recording.rtd",
        "7e6cfe02/recording.rtd",
        "83a91678/recording.rtd",
        "54f00ac6/recording.rtd",
    ] {
        assert_agrees_with_full_replay(&Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures").join(name), 3);
    }
}

#[test]
fn steady_load_keeps_every_event_and_the_views_near_a_change() {
    let recorded_views = |pace| {
        let mut recorder = SessionRecorder::new(usize::MAX);
        let mut old = ClusterView::default();
        for at_ms in (0..=1_500).step_by(50) {
            let mut view = ClusterView { now: ClusterTime::from_micros(at_ms * 1_000), pace, ..views::healthy(5) };
            views::change(&mut view.nodes[2], |report| report.metrics.applied_per_second = 100.0);
            if at_ms >= 1_400 {
                view.nodes[0].run_state = RunState::Paused;
            }
            let node = NodeId(3);
            let kind = if at_ms == 650 {
                ClusterEventKind::Note { node, note: "repaired".into() }
            } else {
                ClusterEventKind::Applied { node, index: Index(2), previous_index: Index(1), command: "SET a 1".into() }
            };
            recorder.record(at_ms, Record::Event(ClusterEvent { number: 0, at: view.now, kind }));
            record_view(&mut recorder, at_ms, &old, &view);
            old = view;
        }
        let (views, events): (Vec<_>, Vec<_>) =
            records(&recorder.recording()).partition(|timed| matches!(timed.record, Record::View(_)));
        assert_eq!(events.len(), 31);
        views.iter().map(|view| view.at_ms).collect::<Vec<_>>()
    };
    assert_eq!(
        recorded_views(Pace::REAL),
        [0, 250, 500, 600, 650, 700, 750, 800, 850, 900, 1_000, 1_250, 1_400, 1_500]
    );
    assert_eq!(recorded_views(Pace::INTERACTIVE).len(), 31);
}

#[test]
fn directory_listing_marks_gaps_and_states_each_leader_once() {
    let view = |second: u64, term: Option<u64>| {
        let now_us = second * 1_000_000;
        let mut view = ClusterView {
            now: ClusterTime::from_micros(now_us),
            unix_time: UnixTime::from_micros(now_us),
            pace: Pace::REAL,
            ..views::healthy(5)
        };
        view.session.hosting = Hosting::Attached;
        for node in &mut view.nodes {
            node.term = term.map(Term);
            node.run_state = if term.is_some() { RunState::Running } else { RunState::Connecting };
        }
        (second, Record::View(Box::new(view)))
    };
    let won = |second: u64, term: u64| {
        let kind =
            ClusterEventKind::Polled { node: NodeId(3), change: PolledChange::Elected { term: Some(Term(term)) } };
        (second, Record::Event(ClusterEvent { number: 0, at: ClusterTime::from_micros(second * 1_000_000), kind }))
    };
    let runs = [
        vec![view(1, Some(2)), won(2, 3), view(2, Some(3)), view(3, Some(4)), won(3, 4), view(4, Some(4))],
        vec![view(6, Some(5)), view(7, None), view(8, Some(5)), view(20, Some(6))],
    ];
    let directory = tempfile::tempdir().unwrap();
    let mut writer = DirectoryWriter::open(directory.path(), 1 << 20).unwrap();
    for records in runs {
        writer.begin_run();
        let mut recorder = SessionRecorder::new(usize::MAX);
        for (second, record) in records {
            recorder.record(second * 1_000, record);
        }
        for block in recorder.take_blocks() {
            writer.append(&block, block.first_ms).unwrap();
        }
    }
    let listing = run(&["replay", directory.path().to_str().unwrap(), "--plain"]).replace("1970-01-01T00:00:", "");
    let expected = [
        "01.000Z n3 is the leader in term 2 (election not seen)",
        "02.000Z n3 is the leader in term 3 (seen between two polls)",
        "03.000Z n3 is the leader in term 4 (seen between two polls)",
        "04.000Z nothing was recorded until 06.000Z (2s)",
        "06.000Z n3 is the leader in term 5 (election not seen)",
        "08.000Z n3 is the leader in term 5 (election not seen)",
        "08.000Z nothing was recorded until 20.000Z (12s)",
        "20.000Z n3 is the leader in term 6 (election not seen)",
    ];
    assert_eq!(listing.lines().collect::<Vec<_>>(), expected);
}

/// Records a run that attaches at `second` to a cluster that n3 leads. Its journal arrives with the
/// second view, and has an election at each of the `elections`, the last of them in term 2.
fn run_with_journal(second: u64, elections: &[u64]) -> SessionRecorder {
    let began = UnixTime::from_micros(second * 1_000_000);
    let mut view = ClusterView { now: ClusterTime::ZERO, unix_time: began, pace: Pace::REAL, ..views::healthy(3) };
    view.session.hosting = Hosting::Attached;
    view.nodes.iter_mut().for_each(|node| node.term = Some(Term(2)));
    let mut recorder = SessionRecorder::new(usize::MAX);
    recorder.record(0, Record::View(Box::new(view.clone())));

    let mut journals = JournalHistory { known: vec![NodeId(3)], ..JournalHistory::default() };
    for (term, at) in (3 - elections.len() as u64..).zip(elections) {
        let event = Event { term: Term(term), cause: Cause::Tick, kind: EventKind::BecameLeader };
        let event =
            ClusterEvent { number: 0, at: ClusterTime::ZERO, kind: ClusterEventKind::Node { node: NodeId(3), event } };
        let unix_time = UnixTime::from_micros(at * 1_000_000);
        journals.events.push(EarlierEvent { before_start: began.since(unix_time), unix_time, is_last: false, event });
    }
    view.version += 1;
    view.history = ClusterHistory { journals: journals.into(), ..ClusterHistory::default() }.into();
    recorder.record(1, Record::View(Box::new(view)));
    recorder
}

/// Returns each line up to its first colon after the time.
fn listed(path: &Path) -> Vec<String> {
    let listing = run(&["replay", path.to_str().unwrap(), "--plain"]).replace("1970-01-01T00:00:", "");
    listing.lines().map(|line| line.split(": ").next().unwrap().to_owned()).collect()
}

#[test]
fn event_from_a_journal_is_listed_once_and_before_the_session() {
    let directory = tempfile::tempdir().unwrap();
    let file = directory.path().join("session.rtd");
    run_with_journal(10, &[4]).recording().save(&file).unwrap();
    assert_eq!(listed(&file), ["-00:06.000 n3 leads term 2"]);

    let runs = directory.path().join("runs");
    let mut writer = DirectoryWriter::open(&runs, 1 << 20).unwrap();
    for (second, elections) in [(10, &[4][..]), (30, &[4, 20])] {
        writer.begin_run();
        for block in run_with_journal(second, elections).take_blocks() {
            writer.append(&block, second * 1_000).unwrap();
        }
    }
    let gap = "10.000Z nothing was recorded until 30.000Z (20s)";
    assert_eq!(listed(&runs), ["04.000Z n3 leads term 2", gap, "20.000Z n3 leads term 2"]);
}

#[test]
fn texts_in_the_facts_of_a_file_cannot_control_the_terminal() {
    let text = || "\u{1b}[2J\u{9b}2J".to_owned();
    let suspicion = Suspicion { member: NodeId(1), cause: model::Cause::Restarts, text: text(), is_faint: false };
    let coverage = Coverage {
        measured: vec![text()],
        not_checked: vec![text()],
        avoidable: vec![text()],
        notes: vec![text()],
        suspicions: vec![suspicion],
        ..Coverage::default()
    };
    let healthy = ClusterView { coverage: Some(coverage.into()), ..views::healthy(3) };
    let mut with_pods = views::attached();
    for connection in with_pods.nodes.iter_mut().filter_map(|node| node.connection.as_mut()) {
        connection.pod = Some(PodTrouble { summary: text(), step: Some(text()) });
    }
    let mut locked_out = views::attached();
    locked_out.session.lockout =
        Some(Lockout { code: RefusalCode::AccessDenied, message: text().into(), is_permanent: true });

    for view in [healthy, with_pods, locked_out] {
        let mut recorder = SessionRecorder::new(usize::MAX);
        recorder.record(0, Record::View(Box::new(view)));
        let view = Replay::from_recording(recorder.recording(), Grammar::default()).view();
        let shown = status(&view) + &WhyDocument::of(&view, Topic::Writes).line();
        assert!(!shown.contains(['\u{1b}', '\u{9b}']), "{shown:?}");
    }
}
