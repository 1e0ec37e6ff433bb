//! Data directories that earlier releases wrote open with all their content. `tests/fixtures/make.sh` made them.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use raft_tui::machine::kv::KvStore;
use raft_tui::machine::{ApplyContext, InSession, ReplicatedState};
use raft_tui::raft::{EntryKind, Recovered};
use raft_tui::server::control::{audit, journal};
use raft_tui::storage::files::OsFiles;
use raft_tui::storage::fjall::FjallStorage;
use raft_tui::storage::{Identity, Storage as _, fence};
use serde_json::json;

use super::{RELEASES, fixture};
use crate::support::node_dirs::options;
use crate::support::nodes::Nodes;
use crate::support::program::Program;
use crate::support::sweep::sweep;

/// Directories of 3286fd2 that 8ee281b quarantined when it opened them.
const QUARANTINED: &str = "3286fd2-opened-by-8ee281b";

/// The archives of a release whose names start with `prefix`. The default run opens one of them.
fn archives(release: &str, prefix: &str, count: usize) -> Vec<PathBuf> {
    let entries = fs::read_dir(fixture(release)).expect("the release has fixtures").flatten();
    let found = entries.filter(|entry| entry.file_name().to_string_lossy().starts_with(prefix));
    let found: Vec<_> = found.map(|entry| entry.path()).collect();
    assert_eq!(found.len(), count, "{found:?}");
    found.into_iter().filter(|path| path.to_string_lossy().contains(sweep("snapshot-killed", ""))).collect()
}

pub(super) fn unpack(archive: &Path, into: &Path) {
    let mut tar = Command::new("tar");
    tar.args(["--no-same-owner", "--strip-components=1", "-xzf"]).arg(archive).arg("-C").arg(into);
    assert!(tar.status().expect("tar is installed").success(), "{}", archive.display());
}

fn unpacked(archive: &Path) -> tempfile::TempDir {
    let directory = tempfile::tempdir().expect("a directory");
    unpack(archive, directory.path());
    directory
}

/// Opens the store in a node's directory.
fn open(node: &Path) -> (FjallStorage, Recovered) {
    let record = fence::peek(&OsFiles, &node.join("fence")).expect("it has a fence");
    let identity = Identity { cluster: record.cluster, node: record.node, configuration: record.configuration };
    let mut store = FjallStorage::open(node, &identity, options()).expect("it opens");
    let recovered = store.load().expect("it loads").recovered;
    (store, recovered)
}

/// How many databases were set aside in the node directories below `data`.
fn set_aside(data: &Path) -> usize {
    let list = |path: &Path| fs::read_dir(path).into_iter().flatten().flatten();
    let names = list(data).flat_map(|node| list(&node.path())).map(|entry| entry.file_name());
    names.filter(|name| name.to_string_lossy().starts_with("db.broken")).count()
}

/// Checks everything that `make.sh` wrote, on every node; then writes once more, for the next start to find.
fn check_content(console: &mut Program, start: u64) {
    console.all_good(&["wait leader", "wait converged"]);
    let status = console.good("status")["status"].clone();
    let members = status["nodes"].as_array().expect("a list").iter().filter(|node| node["run_state"] == "running");
    for node in members {
        assert_eq!(node["quarantined"], false, "{node}");
        let id = node["id"].as_str().expect("an id");
        assert_eq!(console.value(&format!("read local via {id} city")), "Oslo");
    }
    for key in (1..=30).filter(|key| *key != 7) {
        assert_eq!(console.value(&format!("read key{key}")), format!("value{key}"));
    }
    assert!(!console.value("read key7").contains("value7"), "it was deleted");
    assert_eq!(console.value("read visits"), (3 + start).to_string());
    console.good("submit INCR visits");
}

fn start_in_process(data: &Path) -> Program {
    let data = data.to_str().expect("a UTF-8 path");
    Program::start(&["--nodes", "3", "--pace", "real", "--election-timeout", "1s", "--data-dir", data])
}

fn opens_in_process(release: &str, count: usize) {
    for archive in archives(release, "lab-", count) {
        println!("{}", archive.display());
        let data = unpacked(&archive);
        let before = set_aside(data.path());
        for start in 0..2 {
            let mut console = start_in_process(data.path());
            check_content(&mut console, start);
            if archive.ends_with("lab-tables-killed.tar.gz") {
                assert!(console.value("read large").contains("0000000000"));
            }
            assert!(console.end().success());
        }
        assert_eq!(set_aside(data.path()), before);
    }
}

fn opens_as_processes(release: &str, count: usize) {
    for archive in archives(release, "nodes-", count) {
        println!("{}", archive.display());
        let mut nodes = Nodes::prepare(3, &[]);
        unpack(&archive, &nodes.path(""));
        let before = set_aside(&nodes.path(""));
        for start in 0..2 {
            nodes.start_all();
            check_content(&mut nodes.console(), start);
            for id in nodes.ids() {
                nodes.kill(id);
            }
        }
        assert_eq!(set_aside(&nodes.path("")), before);
        check_audit_log(&nodes.path("n1/audit.log"));
    }
}

/// New lines continue the hash chain of the old ones, and have all of their fields.
fn check_audit_log(path: &Path) {
    let text = fs::read_to_string(path).expect("the node keeps an audit log");
    assert_eq!(audit::verify(&text), Ok(text.lines().count()), "{text}");
    let parse = |line: Option<&str>| serde_json::from_str(line.expect("it has lines")).expect("a JSON object");
    let [old, new]: [serde_json::Map<_, _>; 2] = [text.lines().next(), text.lines().last()].map(parse);
    assert!(old.keys().all(|field| new.contains_key(field)), "{old:?} {new:?}");
}

#[test]
fn directories_of_3286fd2_open_in_one_process() {
    opens_in_process("3286fd2", 5);
}

#[test]
fn directories_of_3286fd2_open_as_processes() {
    opens_as_processes("3286fd2", 4);
}

#[test]
fn directories_of_8ee281b_open_in_one_process() {
    opens_in_process("8ee281b", 6);
}

#[test]
fn directories_of_8ee281b_open_as_processes() {
    opens_as_processes("8ee281b", 4);
}

#[test]
fn directories_of_ea9f5ac8_open_in_one_process() {
    opens_in_process("ea9f5ac8", 6);
}

#[test]
fn directories_of_ea9f5ac8_open_as_processes() {
    opens_as_processes("ea9f5ac8", 4);
}

#[test]
fn directories_that_8ee281b_quarantined_by_mistake_get_their_logs_back() {
    opens_in_process(QUARANTINED, 2);
    opens_as_processes(QUARANTINED, 2);
}

/// A node directory of a quarantined fixture, and the directory that holds it.
fn quarantined_node() -> (tempfile::TempDir, PathBuf) {
    let data = unpacked(&fixture(QUARANTINED).join("nodes-snapshot-killed.tar.gz"));
    let node = data.path().join("n1");
    (data, node)
}

#[test]
fn a_restored_log_is_the_one_that_was_set_aside() {
    let original = unpacked(&fixture("3286fd2/nodes-snapshot-killed.tar.gz"));
    let (_, original) = open(&original.path().join("n1"));
    let (_data, node) = quarantined_node();
    let (_, restored) = open(&node);
    assert_eq!((&restored.quarantine, &restored.snapshot), (&None, &original.snapshot));
    assert!(!restored.entries.is_empty() && original.entries.ends_with(&restored.entries));
    fs::remove_dir_all(node.join("db.broken-1")).expect("it is no longer needed");
    let (_, again) = open(&node);
    assert_eq!((again.quarantine, again.entries), (None, restored.entries));
}

#[test]
fn a_database_that_was_moved_back_by_hand_ends_the_quarantine() {
    let (_data, node) = quarantined_node();
    fs::remove_dir_all(node.join("db")).expect("it exists");
    fs::rename(node.join("db.broken-1"), node.join("db")).expect("it exists");
    assert_eq!(open(&node).1.quarantine, None);
}

#[test]
fn the_quarantine_stays_if_the_old_database_is_missing_incomplete_or_of_another_node() {
    let cut_journal = |aside: &Path| {
        let journal = fs::File::options().write(true).open(aside.join("0.jnl")).expect("it exists");
        journal.set_len(journal.metadata().expect("it exists").len() - 400).expect("it is cut");
    };
    let remove = |aside: &Path| fs::remove_dir_all(aside).expect("it exists");
    let swap = |aside: &Path| {
        remove(aside);
        fs::rename(aside.with_file_name("../n2/db.broken-1"), aside).expect("it exists");
    };
    for damage in [&cut_journal as &dyn Fn(&Path), &remove, &swap] {
        let (_data, node) = quarantined_node();
        damage(&node.join("db.broken-1"));
        let (_, recovered) = open(&node);
        assert!(recovered.quarantine.is_some() && recovered.entries.is_empty(), "{recovered:?}");
    }
}

#[test]
fn changed_members_of_each_release_are_kept() {
    for release in RELEASES {
        println!("release {release}");
        let data = unpacked(&fixture(&format!("{release}/lab-members-closed.tar.gz")));
        let mut console = start_in_process(data.path());
        console.all_good(&["wait leader", "wait converged"]);
        let cluster = console.good("status")["status"]["cluster"].clone();
        assert_eq!((&cluster["voters"], &cluster["learners"]), (&json!(["n2", "n3", "n4"]), &json!(["n5"])));
    }
}

#[test]
fn every_line_of_a_journal_of_each_release_is_read() {
    for release in RELEASES {
        println!("release {release}");
        let data = unpacked(&fixture(&format!("{release}/lab-members-closed.tar.gz")));
        let node = data.path().join("node-4");
        let lines = fs::read_to_string(node.join("milestones.jsonl")).expect("it has a journal").lines().count();
        let journal = journal::read_recent(&node);
        assert_eq!((journal.entries.len(), journal.missing), (lines, 0));
        let entries = format!("{:?}", journal.entries);
        assert!(entries.contains("Snapshot"), "{entries}");
    }
}

#[test]
fn client_sessions_of_each_release_still_apply_a_command_only_once() {
    for release in RELEASES {
        println!("release {release}");
        let data = unpacked(&fixture(&format!("{release}/lab-members-closed.tar.gz")));
        let (store, recovered) = open(&data.path().join("node-4"));
        let snapshot = recovered.snapshot.expect("it has a snapshot");
        let mut state = ReplicatedState::new(Box::new(KvStore::default()));
        state.restore(&mut store.snapshots().open(&snapshot).expect("it opens")).expect("it is restored");
        assert_eq!((state.sessions().len(), state.digest()), (1, snapshot.digest.0));
        let last = recovered.entries.iter().find(|entry| entry.index == snapshot.last.index).expect("the log keeps it");
        assert_eq!(last.kind, EntryKind::Session);
        let time = Duration::from_micros(last.proposed_at_us);
        let context = ApplyContext::new(last.index.0 + 1, last.term.0, time);
        let repeated = state.apply_in_session(&last.command, context);
        assert!(matches!(repeated, InSession::Repeated(_)), "{repeated:?}");
    }
}
