//! Tests of where snapshot bodies are stored: small ones in the database, and large ones in files.

use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::Path;

use crate::raft::SnapshotMeta;
use crate::storage::contract::model::{Log, load, put, read_body, write_body};
use crate::storage::fjall::{DATABASE_BODY_BYTES_MAX, FjallStorage};
use crate::storage::{Storage, StorageError};
use crate::support::node_dirs::{copy, find, journal, journal_bytes, open, overwrite, temp_root};
use crate::util::sweep::sweep;

const LIMIT: usize = DATABASE_BODY_BYTES_MAX as usize;

/// Counts the bodies that are files.
fn count_files(dir: &Path) -> usize {
    let names: Vec<_> = fs::read_dir(dir.join("snap")).unwrap().map(|file| file.unwrap().path()).collect();
    let bodies: Vec<_> = names.iter().filter(|path| path.extension().unwrap() == "snap").collect();
    let has_records = bodies.iter().all(|body| names.contains(&body.with_added_extension("meta")));
    assert!(has_records && names.len() == 2 * bodies.len(), "each body needs its record: {names:?}");
    bodies.len()
}

/// Appends an entry, and writes the body of a snapshot that ends with it.
fn stage(store: &mut FjallStorage, log: &mut Log, body: &[u8]) -> SnapshotMeta {
    put(store, &[log.append(1, 1, 10)]);
    let meta = log.meta(log.last().index.0, body);
    let body = body.to_vec();
    store.snapshots().write(meta.last, Box::new(move |to| to.write_all(&body))).unwrap();
    meta
}

fn take(store: &mut FjallStorage, log: &mut Log, body: &[u8]) -> SnapshotMeta {
    let meta = stage(store, log, body);
    put(store, &[log.take_snapshot(&meta, meta.last.index.0)]);
    meta
}

fn receive(store: &mut FjallStorage, log: &mut Log, body: &[u8]) -> SnapshotMeta {
    let mut leader_log = log.clone();
    leader_log.append(1, 3, 10);
    let meta = leader_log.meta(leader_log.last().index.0, body);
    put(store, &[log.install(&meta, body)]);
    meta
}

#[test]
fn state_crosses_the_limit_in_both_directions() {
    for record in [take, receive] {
        let root = temp_root();
        let dir = root.path().join("node-1");
        let mut log = Log::default();
        let mut store = open(&dir);
        for (size, files) in [(LIMIT, 0), (LIMIT + 1, 1), (0, 0)] {
            let body: Vec<u8> = (0..size).map(|at| (at % 251) as u8).collect();
            let meta = record(&mut store, &mut log, &body);
            for _ in ["before a restart", "after it"] {
                assert_eq!(count_files(&dir), files, "{size}");
                assert!(read_body(&store, &meta) == body, "{size}");
                assert!(store.snapshots().read(&meta, size as u64 / 2, size).unwrap() == body[size / 2..], "{size}");
                assert!(store.snapshots().read(&meta, size as u64 + 1, 1).unwrap().is_empty());
                drop(store);
                store = open(&dir);
                log.assert_is(&load(&mut store));
            }
        }
    }
}

#[test]
fn reader_continues_while_the_body_moves_into_the_database() {
    let root = temp_root();
    let mut log = Log::default();
    let mut store = open(&root.path().join("node-1"));
    let meta = stage(&mut store, &mut log, b"one, two");
    let snapshots = store.snapshots();
    assert_eq!(snapshots.read(&meta, 0, 3).unwrap(), "one");
    put(&mut store, &[log.take_snapshot(&meta, 1)]);
    assert_eq!(snapshots.read(&meta, 5, 3).unwrap(), "two");
    // The reader outlives the store, and must not keep it from being opened again.
    drop(store);
    log.assert_is(&load(&mut open(&root.path().join("node-1"))));
}

#[test]
fn body_that_was_damaged_while_it_was_staged_does_not_replace_the_log() {
    let root = temp_root();
    let dir = root.path().join("node-1");
    let mut log = Log::default();
    let mut store = open(&dir);
    let meta = stage(&mut store, &mut log, b"state");
    overwrite(&fs::read_dir(dir.join("snap")).unwrap().next().unwrap().unwrap().path(), 2, b"?");
    let error = store.persist(&[log.clone().take_snapshot(&meta, 1)]).unwrap_err();
    assert!(matches!(error, StorageError::Corrupt { .. }), "{error}");
    drop(store);
    log.assert_is(&load(&mut open(&dir)));
}

#[test]
fn rebuilt_database_keeps_an_intact_body() {
    let root = temp_root();
    let dir = root.path().join("node-1");
    let mut log = Log::default();
    let mut store = open(&dir);
    let meta = take(&mut store, &mut log, b"state");
    put(&mut store, &[log.append(1, 1, 100)]);
    drop(store);
    let bytes = journal_bytes(&dir);
    fs::write(journal(&dir), &bytes[..find(&bytes, &log.entry(2).command)]).unwrap();
    for _ in ["when it is rebuilt", "at the next start"] {
        let mut store = open(&dir);
        let recovered = load(&mut store);
        assert!(recovered.quarantine.is_some() && dir.join("db.broken-1").exists());
        assert_eq!((recovered.snapshot.as_ref(), count_files(&dir)), (Some(&meta), 0));
        assert_eq!(read_body(&store, &meta), b"state");
    }
}

#[test]
fn file_that_a_crash_has_left_beside_the_recorded_body_is_removed() {
    let root = temp_root();
    let dir = root.path().join("node-1");
    let mut log = Log::default();
    let mut store = open(&dir);
    let meta = stage(&mut store, &mut log, b"state");
    copy(&dir.join("snap"), &root.path().join("staged"));
    put(&mut store, &[log.take_snapshot(&meta, 1)]);
    drop(store);
    copy(&root.path().join("staged"), &dir.join("snap"));
    assert_eq!(read_body(&open(&dir), &meta), b"state");
    assert_eq!(count_files(&dir), 0);
}

#[test]
fn small_snapshot_file_of_an_earlier_release_opens_and_the_next_goes_to_the_database() {
    let root = temp_root();
    let dir = root.path().join("node-1");
    let mut log = Log::default();
    let meta = take(&mut open(&dir).with_snapshot_files(), &mut log, b"first");
    let mut store = open(&dir);
    assert_eq!((count_files(&dir), read_body(&store, &meta)), (1, b"first".to_vec()));
    let meta = take(&mut store, &mut log, b"second");
    assert_eq!((count_files(&dir), read_body(&store, &meta)), (0, b"second".to_vec()));
}

#[test]
fn recording_a_snapshot_spares_a_newer_one_that_is_staged() {
    let root = temp_root();
    let mut log = Log::default();
    let mut store = open(&root.path().join("node-1"));
    let older = stage(&mut store, &mut log, b"older");
    let newer = stage(&mut store, &mut log, b"newer");
    put(&mut store, &[log.take_snapshot(&older, 1)]);
    assert_eq!(read_body(&store, &newer), b"newer");
}

#[test]
fn body_in_the_database_is_replaced_by_another_for_the_same_entry() {
    let root = temp_root();
    let dir = root.path().join("node-1");
    let mut log = Log::default();
    let mut store = open(&dir);
    let first = stage(&mut store, &mut log, b"first");
    put(&mut store, &[log.take_snapshot(&first, 0)]);
    // The same snapshot can be recorded again, although it has no file any more.
    put(&mut store, &[log.take_snapshot(&first, 0)]);
    let second = log.meta(1, b"second");
    assert!(matches!(store.snapshots().open(&second).err(), Some(StorageError::Corrupt { .. })));
    write_body(&store, second.last, b"second");
    assert_eq!((read_body(&store, &first), read_body(&store, &second)), (b"first".into(), b"second".into()));
    put(&mut store, &[log.take_snapshot(&second, 0)]);
    drop(store);
    put(&mut open(&dir), &[log.take_snapshot(&second, 0)]);
    assert_eq!(count_files(&dir), 0);
    assert_eq!(read_body(&open(&dir), &second), b"second");
}

fn allocated_bytes(dir: &Path) -> u64 {
    let mut bytes = 0;
    // The database removes files in the background.
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let Ok(file) = entry.metadata() else { continue };
        bytes += if file.is_dir() { allocated_bytes(&entry.path()) } else { file.blocks() * 512 };
    }
    bytes
}

#[test]
#[ignore = "slow"]
fn disk_use_is_bounded_over_ten_thousand_snapshots() {
    let root = temp_root();
    let dir = root.path().join("node-1");
    let mut log = Log::default();
    let mut store = open(&dir);
    let body = vec![7; sweep(48 << 10, LIMIT)];
    for number in 0..10_000 {
        take(&mut store, &mut log, &body);
        if number % 20 == 0 {
            // This is two full journals, and the tables that wait to be merged.
            let bytes = allocated_bytes(&dir);
            assert!(bytes < 200 << 20, "{bytes} bytes after {number} snapshots");
        }
    }
    drop(store);
    log.assert_is(&load(&mut open(&dir)));
}
