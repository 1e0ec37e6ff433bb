//! Tests of what `recover` reads from a directory with several faults, or with files from elsewhere.
//! `tests/it/processes/damaged_directories.rs` tries every single fault.

use std::fs;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use crate::raft::{Configuration, Entry, LogPosition, Persist, SnapshotMeta};
use crate::storage::contract::model::{Log, identity, put, write_body};
use crate::storage::remains::{NoRemains, Remains, fingerprint};
use crate::storage::{Storage as _, StorageError};
use crate::support::node_dirs::{
    Form, copy, find_in, journal, journal_bytes, load_all, open, overwrite, populated_node_dir, temp_root, tree,
    write_as_format,
};
use crate::support::wait::until;

const BODY: &[u8] = b"the only copy of the state";

fn try_read(dir: &Path) -> Result<Remains, NoRemains> {
    let before = tree(dir);
    let remains = Remains::read(dir, temp_root().path());
    assert_eq!(tree(dir), before);
    remains
}

fn read(dir: &Path) -> Remains {
    try_read(dir).unwrap()
}

fn file(dir: &Path, last: LogPosition, suffix: &str) -> PathBuf {
    dir.join(format!("snap/{:020}-{:020}.{suffix}", last.term.0, last.index.0))
}

/// Takes a snapshot at `index` as a file, and drops all entries that it covers.
fn take_snapshot(dir: &Path, log: &mut Log, index: u64) -> SnapshotMeta {
    let mut store = Form::File.open(dir);
    let meta = log.meta(index, BODY);
    write_body(&store, meta.last, BODY);
    put(&mut store, &[log.take_snapshot(&meta, index)]);
    meta
}

/// Creates a node with twenty entries, and a snapshot file of the first fifteen.
fn with_snapshot_file(root: &Path) -> (PathBuf, Log, SnapshotMeta) {
    fs::create_dir_all(root).unwrap();
    let (dir, mut log) = populated_node_dir(root);
    let meta = take_snapshot(&dir, &mut log, 15);
    (dir, log, meta)
}

fn copy_snapshot(from: &Path, to: &Path, meta: &SnapshotMeta) {
    for suffix in ["snap", "snap.meta"] {
        fs::copy(file(from, meta.last, suffix), file(to, meta.last, suffix)).unwrap();
    }
}

fn remove(dir: &Path, names: &[&str]) {
    for path in names.iter().map(|name| dir.join(name)) {
        if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) }.unwrap();
    }
}

fn assert_keeps(remains: Remains, meta: &SnapshotMeta, entries: &[Entry]) {
    assert_eq!((remains.identity.cluster, remains.identity.node), (identity().cluster, identity().node));
    assert_eq!(remains.entries, entries);
    let mut snapshot = remains.snapshot.unwrap();
    let mut body = Vec::new();
    snapshot.body.read_to_end(&mut body).unwrap();
    assert_eq!((&snapshot.meta, &body[..]), (meta, BODY));
}

fn assert_warns(remains: &Remains, text: &str) {
    assert!(remains.warnings.iter().any(|warning| warning.contains(text)), "{text}: {:?}", remains.warnings);
}

fn assert_contradiction(dir: &Path, text: &str) {
    match try_read(dir) {
        Err(NoRemains::Contradiction { why, .. }) => assert!(why.contains(text), "{why}"),
        other => panic!("{:?}", other.map(|remains| remains.last())),
    }
}

#[test]
fn snapshot_file_and_its_record_are_enough() {
    let root = temp_root();
    let (dir, log, meta) = with_snapshot_file(root.path());
    assert_eq!(read(&dir).warnings, [""; 0]);
    remove(&dir, &["fence", "lock"]);
    assert_keeps(read(&dir), &meta, &log.entries);
    remove(&dir, &["db"]);
    assert_warns(&read(&dir), "entries 16 to 20 are left behind");
    remove(&dir, &["mark", "commit"]);
    assert_warns(&read(&dir), "unknown where the log should end");
    assert_eq!(read(&dir).term, meta.last.term);
    assert_keeps(read(&dir), &meta, &[]);
}

/// Reading the start of a process's memory fails as a bad sector does.
#[test]
#[cfg(target_os = "linux")]
fn unreadable_files_are_damaged_files() {
    let root = temp_root();
    let (dir, log, meta) = with_snapshot_file(root.path());
    for (name, entries) in [("fence", &log.entries[..]), ("commit", &log.entries), ("db/0.jnl", &[]), ("mark", &[])] {
        let _ = fs::remove_file(dir.join(name));
        std::os::unix::fs::symlink("/proc/self/mem", dir.join(name)).unwrap();
        let remains = Remains::read(&dir, temp_root().path()).unwrap();
        assert_warns(&remains, &format!("{name} cannot be read in full"));
        assert_keeps(remains, &meta, entries);
    }
}

#[test]
fn snapshot_file_without_any_record_is_named_but_not_used() {
    let root = temp_root();
    let (dir, log, meta) = with_snapshot_file(root.path());
    fs::remove_file(file(&dir, meta.last, "snap.meta")).unwrap();
    assert_keeps(read(&dir), &meta, &log.entries);
    remove(&dir, &["db"]);
    assert!(read(&dir).snapshot.is_none());
    assert_warns(&read(&dir), "up to entry 15@3, is left behind because no intact record");
}

#[test]
fn start_writes_a_record_that_is_missing_or_damaged() {
    let root = temp_root();
    let (dir, _, meta) = with_snapshot_file(root.path());
    let record = file(&dir, meta.last, "snap.meta");
    let bytes = fs::read(&record).unwrap();
    for damaged in [None, Some(&bytes[1..]), Some(&[&bytes[..], b"?"].concat()[..])] {
        match damaged {
            None => fs::remove_file(&record).unwrap(),
            Some(damaged) => fs::write(&record, damaged).unwrap(),
        }
        assert_eq!(load_all(&dir).recovered.quarantine, None);
        assert_eq!(fs::read(&record).unwrap(), bytes);
    }
}

#[test]
fn no_bit_of_a_record_can_flip_unnoticed() {
    let root = temp_root();
    let (dir, _, meta) = with_snapshot_file(root.path());
    let bytes = fs::read(file(&dir, meta.last, "snap.meta")).unwrap();
    for bit in 0..bytes.len() * 8 {
        let mut damaged = bytes.clone();
        damaged[bit / 8] ^= 1 << (bit % 8);
        assert!(crate::storage::records::SnapshotFileRecord::from_bytes(&damaged).is_err(), "bit {bit}");
    }
}

#[test]
fn entries_after_the_snapshot_are_read_past_damage_in_a_table() {
    let root = temp_root();
    let dir = root.path().join("node-1");
    let mut log = Log::default();
    let mut store = Form::File.open(&dir);
    put(&mut store, &[log.vote(1, None), log.append(1, 4, 40 << 10)]);
    let covered = log.entry(2).command.clone();
    let meta = log.meta(4, BODY);
    write_body(&store, meta.last, BODY);
    put(&mut store, &[log.take_snapshot(&meta, 0)]);
    until("a table", || {
        let position = LogPosition::new(log.last().index.0 + 1, 1);
        let entry = Entry::chained(log.chain(), position, log.entry(4).kind, 50, vec![1; 256 << 10].into());
        log.entries.push(entry.clone());
        put(&mut store, &[Persist { entries: vec![entry].into(), ..log.persist() }]);
        dir.join("db/keyspaces/1/v2").exists().then_some(())
    });
    drop(store);
    for table in fs::read_dir(dir.join("db/keyspaces/1/tables")).unwrap() {
        let table = table.unwrap().path();
        if let Some(offset) = find_in(&fs::read(&table).unwrap(), &covered) {
            overwrite(&table, offset as u64, b"damage");
        }
    }
    // Without its journal, the database has nothing but that table.
    fs::write(journal(&dir), "").unwrap();
    let remains = read(&dir);
    assert!(remains.entries.len() > 10 && log.entries[4..].starts_with(&remains.entries));
    // Without the snapshot, nothing leads past the damage.
    remove(&dir, &["snap"]);
    assert!(read(&dir).last().index.0 < 2);
}

#[test]
fn entries_that_the_node_discarded_stay_discarded() {
    let root = temp_root();
    let (dir, mut log) = populated_node_dir(root.path());
    put(&mut open(&dir), &[log.replace(20, 3, 0)]);
    assert!(find_in(&journal_bytes(&dir), &log.entry(19).command).is_some());
    assert_eq!(read(&dir).entries, log.entries);

    // A leader replaces the whole log by its snapshot, which is then lost.
    let mut leader = log.clone();
    leader.replace(11, 4, 5);
    let meta = leader.meta(15, BODY);
    put(&mut Form::File.open(&dir), &[log.vote(4, None), log.install(&meta, BODY)]);
    remove(&dir, &["snap"]);
    assert_eq!(read(&dir).last(), LogPosition::ZERO);
}

#[test]
fn leaders_snapshot_overrules_an_older_log_that_differs() {
    let root = temp_root();
    let (dir, mut log) = populated_node_dir(root.path());
    let old_journal = journal_bytes(&dir);
    let mut leader = log.clone();
    leader.replace(11, 4, 5);
    let meta = leader.meta(15, BODY);
    put(&mut Form::File.open(&dir), &[log.vote(4, None), log.install(&meta, BODY)]);
    fs::write(journal(&dir), old_journal).unwrap();
    assert_keeps(read(&dir), &meta, &[]);
}

#[test]
fn database_that_was_set_aside_counts_only_while_it_is_newer() {
    let root = temp_root();
    let (dir, mut log) = populated_node_dir(root.path());
    fs::write(dir.join("db/version"), "").unwrap();
    assert_eq!(load_all(&dir).recovered.entries, []);
    assert_eq!(read(&dir).entries, log.entries);

    log.replace(11, 4, 2);
    let mut store = open(&dir);
    put(&mut store, &[log.vote(4, None), Persist { entries: log.entries.clone().into(), ..log.persist() }]);
    store.end_quarantine().unwrap();
    drop(store);
    let remains = read(&dir);
    assert_eq!((remains.entries, remains.warnings), (log.entries, Vec::new()));
}

#[test]
fn snapshot_of_another_store_is_ignored_or_refused() {
    let root = temp_root();
    let (other, mut log, _) = with_snapshot_file(&root.path().join("other"));
    let newer = take_snapshot(&other, &mut log, 20);
    for lost in [&[][..], &["db"], &["fence"], &["fence", "db"]] {
        let (dir, _, meta) = with_snapshot_file(&root.path().join(lost.concat()).join("ours"));
        copy_snapshot(&other, &dir, &newer);
        remove(&dir, lost);
        if lost.len() < 2 {
            assert_warns(&read(&dir), "belongs to another node or cluster");
            assert_eq!(read(&dir).snapshot.unwrap().meta, meta);
            continue;
        }
        assert_contradiction(&dir, "different nodes");
        // Now only the mark shows that the snapshot is foreign.
        fs::remove_file(file(&dir, meta.last, "snap.meta")).unwrap();
        assert_contradiction(&dir, "different nodes");
    }
}

#[test]
fn fence_and_database_of_different_stores_are_refused() {
    let root = temp_root();
    let (dir, ..) = with_snapshot_file(&root.path().join("ours"));
    let (other, ..) = with_snapshot_file(&root.path().join("other"));
    remove(&dir, &["db"]);
    copy(&other.join("db"), &dir.join("db.broken-1"));
    assert_warns(&read(&dir), "db.broken-1 belongs to another");
    assert_eq!(read(&dir).entries, []);
    copy(&other.join("db"), &dir.join("db"));
    assert_contradiction(&dir, "different nodes");
}

/// Lets two copies of one directory run on their own, and moves the snapshot of the second into the first.
fn mix_two_copies(ours: fn(&Path, &mut Log), theirs: fn(&Path, &mut Log) -> SnapshotMeta, expected: &str) {
    let root = temp_root();
    let (dir, log) = populated_node_dir(root.path());
    let other = root.path().join("other");
    copy(&dir, &other);
    ours(&dir, &mut log.clone());
    let meta = theirs(&other, &mut log.clone());
    copy_snapshot(&other, &dir, &meta);
    assert_contradiction(&dir, expected);
}

fn snapshot_in_term_4(dir: &Path, log: &mut Log) -> SnapshotMeta {
    put(&mut open(dir), &[log.vote(4, None), log.append(4, 5, 7)]);
    take_snapshot(dir, log, 25)
}

#[test]
fn snapshot_of_a_term_that_the_node_never_reached_is_refused() {
    mix_two_copies(|_, _| {}, snapshot_in_term_4, "never reached term 4");
}

#[test]
fn snapshot_that_differs_from_an_entry_of_its_own_term_is_refused() {
    let ours = |dir: &Path, log: &mut Log| put(&mut open(dir), &[log.vote(4, None), log.append(4, 9, 8)]);
    mix_two_copies(ours, snapshot_in_term_4, "differ at entry 25");
}

#[test]
fn snapshot_that_differs_from_a_committed_entry_is_refused() {
    let ours = |dir: &Path, log: &mut Log| {
        let mut store = open(dir);
        put(&mut store, &[log.vote(5, None), log.append(5, 9, 8)]);
        store.note_committed(crate::raft::Base { position: log.last(), chain: log.chain() }).unwrap();
    };
    mix_two_copies(ours, snapshot_in_term_4, "differ at entry 25");
}

#[test]
fn snapshots_that_no_log_could_contain_together_are_refused() {
    let ours = |dir: &Path, log: &mut Log| {
        put(&mut open(dir), &[log.vote(5, None), log.append(5, 2, 8)]);
        take_snapshot(dir, log, 22);
    };
    mix_two_copies(ours, snapshot_in_term_4, "no log has both");
}

#[test]
fn snapshot_beyond_the_intact_log_of_a_single_node_is_refused() {
    let theirs = |dir: &Path, log: &mut Log| {
        let mut store = Form::File.open(dir);
        put(&mut store, &[log.append(3, 5, 7)]);
        let meta = SnapshotMeta { configuration: Configuration::first(1), ..log.meta(25, BODY) };
        write_body(&store, meta.last, BODY);
        put(&mut store, &[log.take_snapshot(&meta, 25)]);
        meta
    };
    mix_two_copies(|_, _| {}, theirs, "the log is intact");
}

#[test]
fn directory_of_a_newer_release_is_refused() {
    let root = temp_root();
    let (dir, ..) = with_snapshot_file(root.path());
    write_as_format(&dir.join("fence"), 99);
    assert!(matches!(try_read(&dir), Err(NoRemains::Failed(StorageError::NewerFormat { .. }))));
}

#[test]
fn stray_files_in_the_database_cost_nothing() {
    let root = temp_root();
    let (dir, log, meta) = with_snapshot_file(root.path());
    fs::write(dir.join("db/keyspaces/1/tables/notes.txt"), "").unwrap();
    fs::copy(journal(&dir), dir.join("db/copy of 0.jnl")).unwrap();
    assert_eq!(read(&dir).warnings, [""; 0]);
    assert_keeps(read(&dir), &meta, &log.entries);
}

#[test]
fn fingerprint_changes_when_a_file_is_put_back() {
    let root = temp_root();
    let (dir, _, meta) = with_snapshot_file(root.path());
    let whole = fingerprint(&dir);
    fs::rename(file(&dir, meta.last, "snap"), root.path().join("away")).unwrap();
    assert_ne!(fingerprint(&dir), whole);
    fs::rename(root.path().join("away"), file(&dir, meta.last, "snap")).unwrap();
    assert_eq!(fingerprint(&dir), whole);
}
