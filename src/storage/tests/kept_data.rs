//! Tests that opening a damaged store deletes nothing that could still be of use, and that leftovers
//! are deleted.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::interrupted::GatedFiles;
use crate::storage::StorageError;
use crate::storage::contract::model::{Log, identity, put, read_body, write_body};
use crate::storage::fjall::{FjallOptions, FjallStorage};
use crate::support::node_dirs::{
    Form, copy, find, find_in, journal, journal_bytes, load_all, open, options, overwrite, populated_node_dir,
    temp_root, tree, try_open,
};

const BODY: &[u8] = b"the only copy of the state";

/// Creates a node directory with a snapshot file, and with entries after it.
fn with_snapshot_file(root: &Path) -> (PathBuf, Log) {
    let (dir, mut log) = populated_node_dir(root);
    let mut store = Form::File.open(&dir);
    let meta = log.meta(15, BODY);
    write_body(&store, meta.last, BODY);
    put(&mut store, &[log.take_snapshot(&meta, 10)]);
    put(&mut store, &[log.append(3, 2, 100)]);
    (dir, log)
}

/// Returns the files below `dir` that contain `bytes`.
fn files_with(dir: &Path, bytes: &[u8]) -> Vec<PathBuf> {
    let mut files: Vec<_> = tree(dir).into_iter().map(|(path, _)| path).collect();
    files.retain(|path| path.is_file() && find_in(&fs::read(path).unwrap(), bytes).is_some());
    files
}

fn damage_manifests(dir: &Path) {
    for keyspace in fs::read_dir(dir.join("db/keyspaces")).unwrap() {
        fs::write(keyspace.unwrap().path().join("current"), "damaged\n").unwrap();
    }
}

fn remove_database(dir: &Path) {
    fs::remove_dir_all(dir.join("db")).unwrap();
}

fn cut_journal_before_snapshot(dir: &Path) {
    let bytes = journal_bytes(dir);
    fs::write(journal(dir), &bytes[..5_000]).unwrap();
}

#[test]
fn snapshot_is_kept_if_its_record_is_lost() {
    let root = temp_root();
    let (template, _) = with_snapshot_file(root.path());
    for (number, damage) in [damage_manifests, remove_database, cut_journal_before_snapshot].iter().enumerate() {
        let dir = root.path().join(number.to_string());
        copy(&template, &dir);
        damage(&dir);
        let loaded = load_all(&dir);
        assert!(loaded.recovered.quarantine.is_some() && loaded.recovered.snapshot.is_none(), "damage {number}");
        let kept = dir.join(format!("db.broken-1/{:020}-{:020}.snap", 3, 15));
        assert!(loaded.notes.iter().any(|note| note.ends_with(kept.to_str().unwrap())), "{:?}", loaded.notes);
        drop(open(&dir));
        assert_eq!(fs::read(kept).unwrap(), BODY, "damage {number}");
    }
}

/// The state has outgrown the database since the snapshot that the cut journal still has.
#[test]
fn snapshot_is_kept_if_the_log_refers_to_an_older_one() {
    let root = temp_root();
    let (dir, mut log) = populated_node_dir(root.path());
    let older = log.meta(5, b"small");
    let mut store = open(&dir);
    write_body(&store, older.last, b"small");
    put(&mut store, &[log.take_snapshot(&older, 5)]);
    let old_journal = journal_bytes(&dir);
    let mut store = store.with_snapshot_files();
    let newer = log.meta(15, BODY);
    write_body(&store, newer.last, BODY);
    put(&mut store, &[log.take_snapshot(&newer, 10), log.append(3, 2, 100)]);
    drop(store);
    fs::write(journal(&dir), old_journal).unwrap();
    assert_eq!(load_all(&dir).recovered.snapshot, Some(older));
    let kept = dir.join(format!("db.broken-1/{:020}-{:020}.snap", 3, 15));
    assert!(kept.with_added_extension("meta").exists());
    assert_eq!(files_with(&dir, BODY), [kept]);
}

fn snapshot_file(dir: &Path) -> PathBuf {
    dir.join(format!("snap/{:020}-{:020}.snap", 3, 15))
}

#[test]
fn snapshot_that_a_damaged_log_still_refers_to_stays_in_place() {
    let root = temp_root();
    let (dir, log) = with_snapshot_file(root.path());
    fs::remove_file(dir.join("mark")).unwrap();
    assert_eq!(read_body(&open(&dir), log.snapshot.as_ref().unwrap()), BODY);
    assert!(load_all(&dir).recovered.quarantine.is_some());
    assert_eq!(files_with(&dir, BODY), [snapshot_file(&dir)]);
}

#[test]
fn snapshot_that_cannot_be_opened_for_another_reason_than_damage_stays_in_use() {
    let root = temp_root();
    let (dir, log) = with_snapshot_file(root.path());
    let moved = root.path().join("moved");
    fs::rename(snapshot_file(&dir), &moved).unwrap();
    std::os::unix::fs::symlink(&moved, snapshot_file(&dir)).unwrap();
    assert!(matches!(try_open(&dir), Err(StorageError::Io { .. })));
    fs::rename(&moved, snapshot_file(&dir)).unwrap();
    log.assert_is(&load_all(&dir).recovered);
}

#[test]
fn store_opens_without_room_for_the_record_of_its_snapshot() {
    let root = temp_root();
    let (dir, log) = with_snapshot_file(root.path());
    fs::remove_file(snapshot_file(&dir).with_added_extension("meta")).unwrap();
    let snapshots = dir.join("snap");
    let files =
        GatedFiles::new(
            move |path| {
                if path.parent() == Some(&snapshots) { Err(ErrorKind::StorageFull.into()) } else { Ok(()) }
            },
        );
    let store = FjallStorage::open(&dir, &identity(), FjallOptions { files: Arc::new(files), ..options() }).unwrap();
    assert_eq!(read_body(&store, log.snapshot.as_ref().unwrap()), BODY);
}

/// The leftover may be what has filled the disk.
#[test]
fn intact_store_deletes_its_leftovers_before_it_checks_the_free_space() {
    let root = temp_root();
    let (dir, _) = populated_node_dir(root.path());
    for leftover in ["snap/3-18.snap", "snap/3-18.0.tmp", "journal.aside"] {
        fs::write(dir.join(leftover), BODY).unwrap();
        let opened = FjallStorage::open(&dir, &identity(), FjallOptions { min_free_bytes: u64::MAX, ..options() });
        assert!(matches!(opened, Err(StorageError::NoSpace { .. })), "{opened:?}");
        assert!(files_with(&dir, BODY).is_empty() && !dir.join(leftover).exists(), "{leftover}");
    }
}

#[test]
fn snapshot_is_kept_if_the_repair_is_interrupted() {
    let root = temp_root();
    let (template, _) = with_snapshot_file(root.path());
    damage_manifests(&template);
    for operations in 0.. {
        let dir = root.path().join(operations.to_string());
        copy(&template, &dir);
        let files = Arc::new(GatedFiles::failing_after(operations));
        let is_open = FjallStorage::open(&dir, &identity(), FjallOptions { files, ..options() }).is_ok();
        drop(open(&dir));
        assert_eq!(files_with(&dir, BODY).len(), 1, "after {operations} operations");
        if is_open {
            return;
        }
        fs::remove_dir_all(&dir).unwrap();
    }
}

/// fjall cuts its journal at a record that it cannot parse, even after a clean stop.
#[test]
fn entries_behind_a_damaged_record_are_kept() {
    let root = temp_root();
    let (template, log) = populated_node_dir(root.path());
    overwrite(&journal(&template), find(&journal_bytes(&template), &log.entry(5).command) as u64, &[0; 2_000]);
    for operations in 0.. {
        let dir = root.path().join(operations.to_string());
        copy(&template, &dir);
        let files = Arc::new(GatedFiles::failing_after(operations));
        let is_open = FjallStorage::open(&dir, &identity(), FjallOptions { files, ..options() }).is_ok();
        assert!(load_all(&dir).recovered.quarantine.is_some());
        let kept = files_with(&dir, &log.entry(20).command);
        assert_eq!(kept, [dir.join("db.broken-1/journal.aside")], "after {operations} operations");
        if is_open {
            return;
        }
        fs::remove_dir_all(&dir).unwrap();
    }
}

/// fjall deletes the keyspaces that are not listed in keyspace 0.
#[test]
fn keyspaces_are_kept_if_their_list_is_lost() {
    let root = temp_root();
    let (dir, _) = populated_node_dir(root.path());
    fs::remove_dir_all(dir.join("db/keyspaces/0")).unwrap();
    assert!(load_all(&dir).recovered.quarantine.is_some());
    assert!(dir.join("db.broken-1/keyspaces/1/current").is_file());
}

#[test]
fn failed_start_leaves_no_temporary_files() {
    let root = temp_root();
    let (template, _) = populated_node_dir(root.path());
    damage_manifests(&template);
    fs::write(template.join("journal.aside"), &journal_bytes(&template)[..100]).unwrap();
    let mut has_failed_late = false;
    for operations in 0.. {
        let dir = root.path().join(operations.to_string());
        copy(&template, &dir);
        let files = Arc::new(GatedFiles::failing_after(operations));
        let is_open = FjallStorage::open(&dir, &identity(), FjallOptions { files, ..options() }).is_ok();
        assert!(!dir.join("salvage.tmp").exists(), "after {operations} operations");
        if is_open {
            break;
        }
        has_failed_late |= !dir.join("journal.aside").exists() && !dir.join("db.broken-1").exists();
    }
    assert!(has_failed_late, "no start failed between reading the log and replacing it");
}
