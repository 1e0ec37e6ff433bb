//! Tests the journal of notable events that a node keeps on disk, and how consoles read it.

use std::fs;
use std::net::TcpListener;
use std::path::Path;
use std::sync::Arc;

use crate::Server;
use crate::engine::native::{Disks, Spec};
use crate::engine::{AttachSpec, attach};
use crate::machine::kv::KvStore;
use crate::model::journal::JournalPart;
use crate::model::narrate::describe_event;
use crate::model::{ClusterEvent, ClusterEventKind, ClusterView, HaltReason, RunEnd, RunState};
use crate::raft::{Cause, Configuration, Epoch, Event, EventKind, Index, LogPosition, NodeId, Term};
use crate::server::control::journal::{BYTES_MAX, ENTRIES_MAX, FILES, Journal, read_recent};
use crate::server::control::port::EventBus;
use crate::support::session::TestSession;
use crate::transport::net::Tcp;
use crate::util::time::{ClusterTime, RealTime};

const N1: NodeId = NodeId(1);

fn node_event(term: u64, kind: EventKind) -> ClusterEventKind {
    ClusterEventKind::Node { node: N1, event: Event { term: Term(term), cause: Cause::Tick, kind } }
}

fn started(epoch: u64) -> ClusterEventKind {
    let last = LogPosition::new(7, 2);
    let snapshot = Index(3);
    node_event(2, EventKind::Started { epoch: Epoch(epoch), last, snapshot, quarantined: false })
}

fn ended() -> ClusterEventKind {
    ClusterEventKind::ShuttingDown { node: N1 }
}

/// Writes the journal of one node incarnation, optionally ending with a clean shutdown.
fn run(dir: &Path, kind: impl IntoIterator<Item = ClusterEventKind>, ends: bool) {
    let journal = Journal::open(N1, dir).expect("the journal should be accessible");
    for (at_us, kind) in (0..).zip(kind) {
        journal.record(ClusterTime::from_micros(at_us), kind, false);
    }
    if ends {
        journal.record(ClusterTime::from_micros(99), ended(), true);
    }
    journal.close();
}

fn descriptions(part: &JournalPart) -> Vec<String> {
    let event = |kind: &ClusterEventKind| ClusterEvent { number: 0, at: ClusterTime::ZERO, kind: kind.clone() };
    part.entries.iter().filter_map(|entry| describe_event(&event(&entry.kind))).collect()
}

#[test]
fn journal_survives_restart_and_records_unclean_shutdown() {
    let dir = tempfile::tempdir().expect("a temporary directory should be created");
    let members = EventKind::MembersChanged { configuration: Configuration::first(3) };
    run(dir.path(), [started(1), node_event(3, EventKind::BecameLeader), node_event(3, members)], true);
    let first = read_recent(dir.path());
    assert_eq!((first.entries.len(), first.missing), (4, 0), "{first:#?}");
    assert!(first.entries.windows(2).all(|pair| pair[0].unix_us <= pair[1].unix_us), "{first:#?}");
    assert!(first.now_unix_us >= first.entries[3].unix_us);

    run(dir.path(), [started(2)], false);
    run(dir.path(), [started(3)], true);
    let all = descriptions(&read_recent(dir.path()));
    let sudden: Vec<_> = (0..).zip(&all).filter(|(_, text)| text.contains("stopped unexpectedly")).collect();
    assert_eq!(sudden.len(), 1, "only the second run was killed: {all:#?}");
    assert_eq!(sudden[0].0, 5, "the crash should be recorded at the next start: {all:#?}");
}

#[test]
fn journal_tells_how_the_previous_run_ended_whatever_came_before() {
    let stopped = |run_state| ClusterEventKind::RunState { node: N1, run_state };
    let endings = [
        (Some(ended()), Some(RunEnd::Shutdown)),
        (
            Some(stopped(RunState::Halted { reason: "the disk failed".to_owned().into(), cause: None })),
            Some(RunEnd::Halt),
        ),
        (Some(stopped(RunState::Crashed { at: RealTime::ZERO })), None),
        (None, Some(RunEnd::Kill)),
    ];
    for (earlier, _) in &endings {
        for (previous, expected) in &endings {
            let dir = tempfile::tempdir().expect("a temporary directory should be created");
            for (epoch, last) in [(1, earlier), (2, previous)] {
                let journal = Journal::open(N1, dir.path()).expect("the journal should be accessible");
                journal.record(ClusterTime::ZERO, started(epoch), false);
                if let Some(last) = last {
                    journal.record(ClusterTime::from_micros(1), last.clone(), true);
                }
                journal.close();
            }
            run(dir.path(), [started(3)], false);
            assert_eq!(read_recent(dir.path()).end_of_previous_run(), *expected, "{earlier:?}, then {previous:?}");
        }
    }
}

#[test]
fn journal_keeps_the_cause_of_a_halt_whatever_its_text_says() {
    for cause in [HaltReason::Disk, HaltReason::NoSpace, HaltReason::Corrupt, HaltReason::Violation] {
        let dir = tempfile::tempdir().expect("a temporary directory should be created");
        let run_state = RunState::Halted { reason: "it stopped".to_owned().into(), cause: Some(cause) };
        run(dir.path(), [ClusterEventKind::RunState { node: N1, run_state }], false);

        let read = read_recent(dir.path()).entries.remove(0).kind;
        let ClusterEventKind::RunState { run_state, .. } = read else { panic!("{read:?}") };
        assert_eq!(run_state.halt_cause(), Some(cause));
    }
}

/// A journal line in format version 1, which must stay readable.
const LINE: &str = r#"{"check":"fd0aa223","version":1,"unix_us":1790000000000000,"at_us":5,"text":"n1 leads term 3","event":"AAEDAQU="}"#;

#[test]
fn journal_skips_corrupt_and_torn_lines() {
    let dir = tempfile::tempdir().expect("a temporary directory should be created");
    let file = dir.path().join(FILES[0]);
    run(dir.path(), (1..=3).map(|term| node_event(term, EventKind::BecameLeader)), false);
    let text = fs::read_to_string(&file).expect("the journal should be accessible");
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
    lines[1] = lines[1].replace("term 2", "term 9");
    lines.push(LINE.to_owned());
    lines.push("\u{1b}[2J no line at all".into());
    let torn: String = lines[0].chars().take(40).collect();
    fs::write(&file, lines.join("\n") + "\n" + &torn).expect("the journal should be writable");

    let part = read_recent(dir.path());
    assert_eq!(
        (part.entries.len(), part.missing),
        (3, 3),
        "the altered, invalid and torn lines should be skipped: {part:#?}"
    );
    run(dir.path(), [node_event(4, EventKind::BecameLeader)], true);
    let part = read_recent(dir.path());
    assert!(
        descriptions(&part).iter().any(|text| text.contains("leads term 4")),
        "entries after a torn line should be readable"
    );
    assert_eq!(part.missing, 3);
}

#[test]
fn journal_skips_but_keeps_lines_in_newer_format() {
    let dir = tempfile::tempdir().expect("a temporary directory should be created");
    let file = dir.path().join(FILES[0]);
    run(dir.path(), [started(1)], false);
    let later = LINE.replace("\"version\":1", "\"version\":2");
    fs::write(&file, format!("{}{later}\n", fs::read_to_string(&file).expect("the journal should be accessible")))
        .expect("the journal should be writable");
    let part = read_recent(dir.path());
    assert_eq!((part.entries.len(), part.missing), (1, 1), "{part:#?}");
    run(dir.path(), [node_event(4, EventKind::BecameLeader)], true);
    assert!(
        fs::read_to_string(&file).expect("the journal should be accessible").contains(&later),
        "a newer program may still want to read it"
    );
}

#[test]
fn full_journal_drops_oldest_entries() {
    let dir = tempfile::tempdir().expect("a temporary directory should be created");
    // Write twice the journal's capacity, in lines of about 300 bytes.
    let note = |number: u64| ClusterEventKind::Note { node: N1, note: format!("{number} {}", "x".repeat(200)) };
    let journal = Journal::open(N1, dir.path()).expect("the journal should be accessible");
    for number in 0..2 * BYTES_MAX / 300 {
        journal.record(ClusterTime::from_micros(number), note(number), false);
        if number % 500 == 0 {
            // Wait for the writer to catch up, because its bounded queue would otherwise drop
            // lines.
            assert!(journal.read().blocking_recv().is_ok());
        }
    }
    journal.close();
    let sizes: Vec<u64> = FILES
        .iter()
        .map(|name| fs::metadata(dir.path().join(name)).expect("both journal files should exist").len())
        .collect();
    assert!(sizes.iter().sum::<u64>() <= BYTES_MAX, "{sizes:?}");
    let part = read_recent(dir.path());
    assert!(part.entries.len() > 500 && part.entries.len() <= ENTRIES_MAX, "{}", part.entries.len());
    assert_eq!(part.entries.last().map(|entry| entry.at_us), Some(2 * BYTES_MAX / 300 - 1));
}

#[test]
fn unwritable_journal_raises_alarm() {
    let dir = tempfile::tempdir().expect("a temporary directory should be created");
    fs::create_dir(dir.path().join(FILES[0])).expect("the blocking directory should be created");
    let journal = Journal::open(N1, dir.path()).expect("the journal thread should start");
    journal.record(ClusterTime::from_micros(1), started(1), false);
    assert_eq!(journal.read().blocking_recv().map(|part| part.entries.len()), Ok(0));
    assert!(journal.alarm().is_some_and(|text| text.contains("cannot write")));
    journal.close();
}

#[test]
fn journal_omits_client_commands() {
    let dir = tempfile::tempdir().expect("a temporary directory should be created");
    let events = EventBus::default();
    events.open_journal(N1, dir.path());
    let command = ClusterEventKind::Applied {
        node: N1,
        index: Index(8),
        previous_index: Index(7),
        command: "SET secret 1".into(),
    };
    events.emit(ClusterTime::from_micros(1), command);
    events.emit(ClusterTime::from_micros(2), node_event(4, EventKind::Committed { index: Index(8) }));
    events.emit(
        ClusterTime::from_micros(3),
        ClusterEventKind::RunState {
            node: N1,
            run_state: RunState::Halted { reason: "its disk failed".into(), cause: None },
        },
    );
    events.close_journal();
    let text = fs::read_to_string(dir.path().join(FILES[0])).expect("the journal should be accessible");
    assert_eq!(text.lines().count(), 1, "{text}");
    assert!(text.contains("its disk failed") && !text.contains("secret"), "{text}");
}

fn earlier_events(view: &ClusterView) -> Vec<String> {
    view.history.journals.events.iter().filter_map(|event| describe_event(&event.event)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn restarted_console_shows_earlier_events() {
    let dir = tempfile::tempdir().expect("a temporary directory should be created");
    let disks = Disks::Directory(dir.path().join("data"));
    let spec = Spec { seed: 7, disks, ..Spec::new(3).real_time() };
    let mut cluster = TestSession::start(spec.clone());
    cluster
        .request_all_ok(&[
            "wait leader",
            "submit SET a 1",
            "delay n1>n2 1ms",
            "crash n3",
            "restart n3",
            "wait converged",
        ])
        .await;
    assert_eq!(cluster.view().history.journals.events, [], "the first session should have no earlier events");
    cluster.finish().await;

    let mut cluster = TestSession::start(spec);
    let view = cluster.until("all journals", |view| view.history.journals.known.len() == 3).await;
    let messages = earlier_events(&view);
    assert!(messages.iter().any(|text| text.contains("leads term")), "{messages:#?}");
    for wanted in ["n3 crashed", "delay n1>n2 1ms", "n2: it is shutting down on request"] {
        assert_eq!(messages.iter().filter(|text| text.contains(wanted)).count(), 1, "{wanted}: {messages:#?}");
    }
    assert!(
        !messages.iter().any(|text| text.contains("SET a") || text.contains("stopped unexpectedly")),
        "{messages:#?}"
    );
    assert!(view.history.journals.events.windows(2).all(|pair| pair[0].unix_time <= pair[1].unix_time));
    cluster.finish().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn attached_console_reads_remote_journal() {
    let dir = tempfile::tempdir().expect("a temporary directory should be created");
    let data = dir.path().join("n1");
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port should be free");
    let peer_address = listener.local_addr().expect("the listener should be bound").to_string();
    drop(listener);
    let builder = Server::builder().id(1).peers([(1, peer_address)]).data_dir(data.clone()).machine(KvStore::default);
    let server = builder.bootstrap(true).start().await.expect("the server should start");
    let control_address = server.control_address().to_string();
    let (stop, stopped) = tokio::sync::oneshot::channel::<()>();
    let running = tokio::spawn(server.run_until(async { _ = stopped.await }));
    let attach = || attach(AttachSpec::new(Arc::new(Tcp), vec![control_address.clone()]));
    // Wait for an election, so that the journal has an event for the second console to read.
    let mut first = TestSession::new(attach().await.expect("attaching should succeed"));
    first.request_ok("wait leader").await;
    first.finish().await;
    let mut second = TestSession::new(attach().await.expect("attaching should succeed"));
    let view = second.until("the journal", |view| view.history.journals.known == [N1]).await;
    assert!(earlier_events(&view).iter().any(|text| text.contains("n1 leads term 1")), "{:#?}", earlier_events(&view));
    second.finish().await;
    stop.send(()).expect("the server should be running");
    running.await.expect("the server should not panic").expect("the server should stop cleanly");
    assert!(read_recent(&data).entries.last().is_some_and(|entry| entry.is_last), "the shutdown should be recorded");
}
