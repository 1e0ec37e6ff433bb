//! Tests the journal of notable events that a node keeps on disk, and how consoles read it.

use std::fs;
use std::path::Path;
use std::sync::Arc;

use crate::engine::native::{Disks, Spec};
use crate::engine::{AttachSpec, attach};
use crate::machine::kv::KvStore;
use crate::model::milestones::JournalPart;
use crate::model::narrate::sentence;
use crate::model::{ClusterEvent, ClusterEventKind, ClusterView, RefusalCode, RunState};
use crate::raft::{Cause, Configuration, Epoch, Event, EventKind, Index, LogPosition, NodeId, Term};
use crate::server::control::journal::{BYTES_MAX, ENTRIES_MAX, FILES, Journal, read_recent};
use crate::server::control::port::EventBus;
use crate::server::control::protocol::{ControlReply, ControlRequest};
use crate::support::scripted::{ScriptedNode, welcome};
use crate::support::served::Served;
use crate::support::session::Driven;
use crate::support::wait::{TIMEOUT, with_timeout};
use crate::transport::net::Tcp;
use crate::transport::time::ClusterTime;

const N1: NodeId = NodeId(1);

fn happened(term: u64, kind: EventKind) -> ClusterEventKind {
    ClusterEventKind::Node { node: N1, event: Event { term: Term(term), cause: Cause::Tick, kind } }
}

fn started(epoch: u64) -> ClusterEventKind {
    let last = LogPosition::new(7, 2);
    let snapshot = Index(3);
    happened(2, EventKind::Started { epoch: Epoch(epoch), last, snapshot, quarantined: false })
}

fn ended() -> ClusterEventKind {
    ClusterEventKind::Note { node: N1, note: "it is shutting down on request".into() }
}

/// Writes the journal of one node incarnation, optionally ending with a clean shutdown.
fn run(folder: &Path, what: impl IntoIterator<Item = ClusterEventKind>, ends: bool) {
    let journal = Journal::open(N1, folder).expect("the journal should be accessible");
    for (at_us, what) in (0..).zip(what) {
        journal.record(ClusterTime::from_micros(at_us), what, false);
    }
    if ends {
        journal.record(ClusterTime::from_micros(99), ended(), true);
    }
    journal.close();
}

fn sentences(part: &JournalPart) -> Vec<String> {
    let event = |what: &ClusterEventKind| ClusterEvent { number: 0, at_us: 0, what: what.clone() };
    part.entries.iter().filter_map(|entry| sentence(&event(&entry.what))).collect()
}

#[test]
fn journal_survives_restart_and_records_unclean_shutdown() {
    let folder = tempfile::tempdir().expect("a temporary directory should be created");
    let members = EventKind::MembersChanged { configuration: Configuration::first(3) };
    run(folder.path(), [started(1), happened(3, EventKind::BecameLeader), happened(3, members)], true);
    let first = read_recent(folder.path());
    assert_eq!((first.entries.len(), first.missing), (4, 0), "{first:#?}");
    assert!(first.entries.windows(2).all(|pair| pair[0].unix_us <= pair[1].unix_us), "{first:#?}");
    assert!(first.now_unix_us >= first.entries[3].unix_us);

    run(folder.path(), [started(2)], false);
    run(folder.path(), [started(3)], true);
    let all = sentences(&read_recent(folder.path()));
    let sudden: Vec<_> = (0..).zip(&all).filter(|(_, text)| text.contains("stopped unexpectedly")).collect();
    assert_eq!(sudden.len(), 1, "only the second run was killed: {all:#?}");
    assert_eq!(sudden[0].0, 5, "it is told when the next begins: {all:#?}");
}

/// A journal line in format version 1, which must stay readable.
const LINE: &str = r#"{"check":"fd0aa223","version":1,"unix_us":1790000000000000,"at_us":5,"text":"n1 leads term 3","event":"AAEDAQU="}"#;

#[test]
fn journal_skips_corrupt_and_torn_lines() {
    let folder = tempfile::tempdir().expect("a temporary directory should be created");
    let file = folder.path().join(FILES[0]);
    run(folder.path(), (1..=3).map(|term| happened(term, EventKind::BecameLeader)), false);
    let text = fs::read_to_string(&file).expect("the journal should be accessible");
    let mut lines: Vec<String> = text.lines().map(str::to_owned).collect();
    lines[1] = lines[1].replace("term 2", "term 9");
    lines.push(LINE.to_owned());
    lines.push("\u{1b}[2J no line at all".into());
    let torn: String = lines[0].chars().take(40).collect();
    fs::write(&file, lines.join("\n") + "\n" + &torn).expect("the journal should be writable");

    let part = read_recent(folder.path());
    assert_eq!((part.entries.len(), part.missing), (3, 3), "a changed term, a stranger, a torn end: {part:#?}");
    run(folder.path(), [happened(4, EventKind::BecameLeader)], true);
    let part = read_recent(folder.path());
    assert!(sentences(&part).iter().any(|text| text.contains("leads term 4")), "the torn line has an end now");
    assert_eq!(part.missing, 3);
}

#[test]
fn journal_skips_but_keeps_lines_in_newer_format() {
    let folder = tempfile::tempdir().expect("a temporary directory should be created");
    let file = folder.path().join(FILES[0]);
    run(folder.path(), [started(1)], false);
    let later = LINE.replace("\"version\":1", "\"version\":2");
    fs::write(&file, format!("{}{later}\n", fs::read_to_string(&file).expect("the journal should be accessible")))
        .expect("the journal should be writable");
    let part = read_recent(folder.path());
    assert_eq!((part.entries.len(), part.missing), (1, 1), "{part:#?}");
    run(folder.path(), [happened(4, EventKind::BecameLeader)], true);
    assert!(
        fs::read_to_string(&file).expect("the journal should be accessible").contains(&later),
        "a newer program may still want to read it"
    );
}

#[test]
fn full_journal_drops_oldest_entries() {
    let folder = tempfile::tempdir().expect("a temporary directory should be created");
    // Write twice the journal's capacity, in lines of about 300 bytes.
    let note = |number: u64| ClusterEventKind::Note { node: N1, note: format!("{number} {}", "x".repeat(200)) };
    let journal = Journal::open(N1, folder.path()).expect("the journal should be accessible");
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
        .map(|name| fs::metadata(folder.path().join(name)).expect("both journal files should exist").len())
        .collect();
    assert!(sizes.iter().sum::<u64>() <= BYTES_MAX, "{sizes:?}");
    let part = read_recent(folder.path());
    assert!(part.entries.len() > 500 && part.entries.len() <= ENTRIES_MAX, "{}", part.entries.len());
    assert_eq!(part.entries.last().map(|entry| entry.at_us), Some(2 * BYTES_MAX / 300 - 1));
}

#[test]
fn unwritable_journal_raises_alarm() {
    let folder = tempfile::tempdir().expect("a temporary directory should be created");
    fs::create_dir(folder.path().join(FILES[0])).expect("the blocking directory should be created");
    let journal = Journal::open(N1, folder.path()).expect("the journal thread should start");
    journal.record(ClusterTime::from_micros(1), started(1), false);
    assert_eq!(journal.read().blocking_recv().map(|part| part.entries.len()), Ok(0));
    assert!(journal.alarm().is_some_and(|text| text.contains("cannot write")));
    journal.close();
}

#[tokio::test(flavor = "multi_thread")]
async fn journal_request_is_not_sent_to_older_node() {
    let mut node = ScriptedNode::new().await;
    let line = crate::server::control::client::Connection::open(node.spec());
    let mut talk = node.accept_as(3, &welcome(1)).await;
    let refused = with_timeout(line.request(ControlRequest::Journal, None, TIMEOUT))
        .await
        .expect("the request should be answered");
    assert!(matches!(refused, ControlReply::Refused { code: RefusalCode::Unsupported, .. }), "{refused:?}");
    let said = talk.until_alive().await;
    assert!(!said.iter().any(|said| format!("{said:?}").contains("Journal")), "{said:?}");
}

#[test]
fn journal_omits_client_commands() {
    let folder = tempfile::tempdir().expect("a temporary directory should be created");
    let events = EventBus::default();
    events.open_journal(N1, folder.path());
    let command =
        ClusterEventKind::Applied { node: N1, index: Index(8), after: Index(7), command: "SET secret 1".into() };
    events.emit(ClusterTime::from_micros(1), command);
    events.emit(ClusterTime::from_micros(2), happened(4, EventKind::Committed { index: Index(8) }));
    events.emit(
        ClusterTime::from_micros(3),
        ClusterEventKind::RunState { node: N1, run_state: RunState::Halted { why: "its disk failed".into() } },
    );
    events.close_journal();
    let text = fs::read_to_string(folder.path().join(FILES[0])).expect("the journal should be accessible");
    assert_eq!(text.lines().count(), 1, "{text}");
    assert!(text.contains("its disk failed") && !text.contains("secret"), "{text}");
}

fn was_before(view: &ClusterView) -> Vec<String> {
    view.past.before.events.iter().filter_map(|event| sentence(&event.happened)).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn restarted_console_shows_earlier_events() {
    let folder = tempfile::tempdir().expect("a temporary directory should be created");
    let disks = Disks::Folder(folder.path().join("data"));
    let spec = Spec { seed: 7, disks, ..Spec::new(3).real_time() };
    let mut cluster = Driven::start(spec.clone());
    cluster
        .all_good(&["wait leader", "submit SET a 1", "delay n1>n2 1ms", "crash n3", "restart n3", "wait converged"])
        .await;
    assert_eq!(cluster.view().past.before.events, [], "nothing was before the first session");
    cluster.end().await;

    let mut cluster = Driven::start(spec);
    let view = cluster.until("all journals", |view| view.past.before.known.len() == 3).await;
    let told = was_before(&view);
    assert!(told.iter().any(|text| text.contains("leads term")), "{told:#?}");
    for wanted in ["n3 crashed", "delay n1>n2 1ms", "n2: it is shutting down on request"] {
        assert_eq!(told.iter().filter(|text| text.contains(wanted)).count(), 1, "{wanted}: {told:#?}");
    }
    assert!(!told.iter().any(|text| text.contains("SET a") || text.contains("stopped unexpectedly")), "{told:#?}");
    assert!(view.past.before.events.windows(2).all(|pair| pair[0].unix_us <= pair[1].unix_us));
    cluster.end().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn attached_console_reads_remote_journal() {
    let folder = tempfile::tempdir().expect("a temporary directory should be created");
    let data = folder.path().join("n1");
    let node = Served::start(data.clone(), KvStore::default).await;
    let attach = || attach(AttachSpec::new(Arc::new(Tcp), vec![node.control.clone()]));
    // Wait for an election, so that the journal has an event for the second console to read.
    let mut first = Driven::over(attach().await.expect("attaching should succeed"));
    first.good("wait leader").await;
    first.end().await;
    let mut second = Driven::over(attach().await.expect("attaching should succeed"));
    let view = second.until("the journal", |view| view.past.before.known == [N1]).await;
    assert!(was_before(&view).iter().any(|text| text.contains("n1 leads term 1")), "{:#?}", was_before(&view));
    second.end().await;
    node.stop().await;
    assert!(read_recent(&data).entries.last().is_some_and(|entry| entry.last), "it says that it ended");
}
