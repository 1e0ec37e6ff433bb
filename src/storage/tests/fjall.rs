//! Tests of how the on-disk store recovers from corrupt logs and snapshots, and frees space.

use std::fs::{self, File};
use std::path::{Path, PathBuf};

use crate::raft::{Base, Entry, Index};
use crate::storage::contract::model::{Log, load, put, read_body, write_body};
use crate::storage::damage::flip_snapshot_byte;
use crate::storage::files::{Files, OsFiles};
use crate::storage::{Storage, StorageError};
use crate::support::node_dirs::{
    Form, assert_quarantined_then_healed, assert_takes_a_thousand_writes, copy, created_dir, find, journal,
    journal_bytes, load_all, open, overwrite, populated_node_dir, recover, temp_root, tree,
};
use crate::support::wait::until;
use crate::util::sweep::{sample, sweep};

// Tests of log corruption.

#[test]
fn store_with_truncated_journal_keeps_log_prefix_and_reports_data_loss() {
    let root = temp_root();
    let (dir, log) = populated_node_dir(root.path());
    let bytes = journal_bytes(&dir);
    // Truncate within the ninth batch, which leaves eight batches of two entries.
    let cut = find(&bytes, &log.entries[16].command);
    fs::write(journal(&dir), &bytes[..cut]).unwrap();
    assert_quarantined_then_healed(&dir, &log, 16, "it was promised up to 20@3");
    assert!(dir.join("db.broken-1").is_dir());
}

#[test]
fn store_with_zeroed_journal_sector_keeps_log_prefix_and_reports_data_loss() {
    for (cut, kept) in [(8, 8), (9, 8), (0, 0), (19, 18)] {
        let root = temp_root();
        let (dir, log) = populated_node_dir(root.path());
        let at = find(&journal_bytes(&dir), &log.entries[cut].command) as u64;
        overwrite(&journal(&dir), at + 20, &[0; 512]);
        assert_quarantined_then_healed(&dir, &log, kept, "promised up to 20@3");
    }
}

#[test]
fn store_with_flipped_journal_bit_keeps_log_prefix_and_reports_data_loss() {
    let root = temp_root();
    let (dir, log) = populated_node_dir(root.path());
    let bytes = journal_bytes(&dir);
    let at = find(&bytes, &log.entries[11].command) + 300;
    overwrite(&journal(&dir), at as u64, &[bytes[at] ^ 4]);
    assert_quarantined_then_healed(&dir, &log, 10, "promised up to 20@3");
    assert!(dir.join("db.broken-1").join("journal.aside").is_file(), "the original journal should be kept");
}

/// A power failure leaves the last batch with a valid frame but incomplete content, so fjall
/// refuses to open the database. The batch was never acknowledged, so nothing is lost.
#[test]
fn torn_unsynced_journal_tail_loses_no_acknowledged_entries() {
    let root = temp_root();
    let (dir, log) = populated_node_dir(root.path());
    let mut store = open(&dir);
    load(&mut store);
    let used = journal_bytes(&dir).len();
    let crashed = root.path().join("crashed");
    copy(&dir, &crashed);
    let mut next = log.clone();
    put(&mut store, &[next.append(3, 40, 600)]);
    let bytes = journal_bytes(&dir);
    assert!(bytes.len() > used + 24_000);
    for (name, torn) in [("page", 4096..8192), ("sector", 9000..9512), ("end", 20_000..24_000)] {
        let copied = root.path().join(name);
        copy(&crashed, &copied);
        let mut after = bytes.clone();
        after[used + torn.start..used + torn.end].fill(0);
        fs::write(journal(&copied), &after).unwrap();
        let loaded = load_all(&copied);
        log.assert_is(&loaded.recovered);
        assert!(loaded.notes.iter().any(|note| note.contains("did not close")), "{:?}", loaded.notes);
        assert!(!copied.join("journal.aside").exists());
        assert!(!copied.join("salvage.tmp").exists());
        assert_takes_a_thousand_writes(&copied, log.clone());
    }
    // Flip a bit inside an entry's command. fjall then cannot open the journal until it is
    // truncated.
    let copied = root.path().join("flip");
    copy(&crashed, &copied);
    let mut after = bytes.clone();
    let at = find(&bytes, &next.entries[40].command) + 100;
    after[at] ^= 1;
    fs::write(journal(&copied), &after).unwrap();
    let loaded = load_all(&copied);
    log.assert_is(&loaded.recovered);
    let whole_batch = format!("; {} bytes at the end of its journal", bytes.len() - used);
    assert!(loaded.notes.iter().any(|note| note.contains(&whole_batch)), "{whole_batch}: {:?}", loaded.notes);
    assert_takes_a_thousand_writes(&copied, log);
}

/// Simulates power failures at various offsets of the journal's unacknowledged tail.
#[test]
fn truncating_unacknowledged_journal_tail_keeps_acknowledged_entries() {
    let root = temp_root();
    let (dir, log) = populated_node_dir(root.path());
    let mut store = open(&dir);
    let used = journal_bytes(&dir).len();
    let crashed = root.path().join("crashed");
    copy(&dir, &crashed);
    let mut next = log.clone();
    put(&mut store, &[next.append(3, 2, 50)]);
    let bytes = journal_bytes(&dir);
    for cut in (used..=bytes.len()).step_by(23).chain([bytes.len()]) {
        let copied = root.path().join(format!("cut-{cut}"));
        copy(&crashed, &copied);
        fs::write(journal(&copied), &bytes[..cut]).unwrap();
        let recovered = recover(&copied);
        if cut < bytes.len() { log.assert_is(&recovered) } else { next.assert_is(&recovered) }
    }
}

#[test]
fn store_with_deleted_keyspace_opens_with_empty_log_and_reports_data_loss() {
    for keyspace in ["1", "2"] {
        let root = temp_root();
        let (dir, log) = populated_node_dir(root.path());
        fs::remove_dir_all(dir.join("db/keyspaces").join(keyspace)).unwrap();
        assert_quarantined_then_healed(&dir, &log, 0, "is missing");
    }
}

#[test]
fn store_with_missing_or_empty_database_reports_data_loss() {
    for emptied in [false, true] {
        let root = temp_root();
        let (dir, log) = populated_node_dir(root.path());
        fs::remove_dir_all(dir.join("db")).unwrap();
        if emptied {
            fs::create_dir(dir.join("db")).unwrap();
        }
        let reason = if emptied { "the database has no version file" } else { "the log's database is missing" };
        assert_quarantined_then_healed(&dir, &log, 0, reason);
    }
}

#[test]
fn store_missing_any_database_file_recovers_fully_or_reports_data_loss() {
    let root = temp_root();
    let (dir, log) = populated_node_dir(root.path());
    let files: Vec<_> = tree(&dir.join("db")).into_iter().filter(|(path, _)| path.is_file()).collect();
    assert!(files.len() > 5);
    for (number, (path, _)) in sample(7, files.iter().enumerate()) {
        let copied = root.path().join(format!("copy-{number}"));
        copy(&dir, &copied);
        let gone = path.strip_prefix(&dir).unwrap();
        fs::remove_file(copied.join(gone)).unwrap();
        let recovered = recover(&copied);
        if recovered.quarantine.is_none() {
            log.assert_is(&recovered);
        }
        assert_eq!(recovered.hard_state, log.hard_state, "{}", gone.display());
    }
}

/// Replaces a node's database with one from a diverged copy of the node. Every entry verifies and
/// the log is long enough, but it isn't the log that the node acknowledged.
#[test]
fn store_reports_data_loss_if_log_differs_from_what_it_acknowledged() {
    let root = temp_root();
    let (dir, log) = populated_node_dir(root.path());
    let other = root.path().join("other");
    copy(&dir, &other);
    let mut mine = log.clone();
    let mut theirs = log;
    put(&mut open(&dir), &[mine.append(4, 2, 10)]);
    put(&mut open(&other), &[theirs.append(5, 9, 10)]);
    fs::remove_dir_all(dir.join("db")).unwrap();
    copy(&other.join("db"), &dir.join("db"));
    let recovered = recover(&dir);
    assert_eq!(recovered.quarantine.as_deref(), Some("the log differs from what was promised at 22@4"));
}

#[test]
fn store_reports_data_loss_if_last_acked_index_is_unreadable() {
    for missing in [false, true] {
        let root = temp_root();
        let (dir, log) = populated_node_dir(root.path());
        if missing {
            fs::remove_file(dir.join("mark")).unwrap();
        } else {
            fs::write(dir.join("mark"), vec![1; 8192]).unwrap();
        }
        assert_quarantined_then_healed(&dir, &log, 20, "the mark is unreadable");
    }
}

/// After a bit flip anywhere in the synced journal, the store must be unaffected, repair itself or
/// enter quarantine.
#[test]
fn journal_bit_flip_never_causes_silent_data_loss() {
    let root = temp_root();
    let (dir, log) = populated_node_dir(root.path());
    let bytes = journal_bytes(&dir);
    let mut quarantined = 0;
    let count = sweep(2, 24);
    for number in 0..count {
        let copied = root.path().join(format!("rot-{number}"));
        copy(&dir, &copied);
        let mut corrupt = bytes.clone();
        let at = number * bytes.len() / count;
        corrupt[at] ^= 1 << (number % 8);
        fs::write(journal(&copied), &corrupt).unwrap();
        let recovered = recover(&copied);
        assert_eq!(recovered.hard_state, log.hard_state);
        assert!(log.entries.starts_with(&recovered.entries), "byte {at}: the recovered log is not a prefix");
        if recovered.quarantine.is_some() {
            quarantined += 1;
        } else {
            log.assert_is(&recovered);
        }
    }
    assert!(quarantined > count / 2, "{quarantined} of {count}");
}

// Tests of snapshots and compaction.

/// Creates a node directory with a snapshot at index 15 and a log compacted up to `compact_to`.
fn with_snapshot(root: &Path, form: Form, compact_to: u64) -> (PathBuf, Log) {
    let (dir, mut log) = populated_node_dir(root);
    let mut store = form.open(&dir);
    let meta = log.meta(15, b"the state at fifteen");
    write_body(&store, meta.last, b"the state at fifteen");
    put(&mut store, &[log.take_snapshot(&meta, compact_to)]);
    (dir, log)
}

fn body(dir: &Path) -> PathBuf {
    dir.join("snap").join(format!("{:020}-{:020}.snap", 3, 15))
}

#[test]
fn corrupt_snapshot_is_not_loaded() {
    for (form, missing) in [(Form::File, false), (Form::File, true), (Form::Database, false)] {
        let root = temp_root();
        let (dir, log) = with_snapshot(root.path(), form, 10);
        if missing {
            fs::remove_file(body(&dir)).unwrap();
        } else {
            flip_snapshot_byte(&dir).unwrap();
        }
        let loaded = load_all(&dir);
        let recovered = loaded.recovered;
        assert!(
            recovered.quarantine.expect("the store should be quarantined").contains("there is no snapshot before it")
        );
        assert_eq!((recovered.snapshot, recovered.base, recovered.entries), (None, Base::default(), Vec::new()));
        assert_eq!(recovered.hard_state, log.hard_state);
        assert!(loaded.notes.iter().any(|note| note.contains("snapshot 15@3")), "{:?}", loaded.notes);
        let kept = if form == Form::File { body(&dir).with_extension("snap.broken") } else { dir.join("db.broken-1") };
        assert_eq!(kept.exists(), !missing, "a corrupt body should be kept");

        // The node recovers by installing a snapshot from the leader.
        let mut theirs = populated_node_dir(&created_dir(root.path().join("theirs"))).1;
        theirs.append(3, 5, 10);
        let meta = theirs.meta(22, b"sent");
        let mut healed = Log { hard_state: log.hard_state, ..Log::default() };
        let mut store = open(&dir);
        put(&mut store, &[healed.install(&meta, b"sent"), healed.append(3, 1, 10)]);
        store.end_quarantine().unwrap();
        drop(store);
        let mut store = open(&dir);
        healed.assert_is(&load(&mut store));
        assert_eq!(read_body(&store, &meta), b"sent");
    }
}

#[test]
fn store_drops_corrupt_snapshot_and_recovers_from_uncompacted_log() {
    for form in Form::BOTH {
        let root = temp_root();
        let (dir, mut log) = with_snapshot(root.path(), form, 0);
        flip_snapshot_byte(&dir).unwrap();
        log.snapshot = None;
        let loaded = load_all(&dir);
        log.assert_is(&loaded.recovered);
        assert!(!loaded.notes.is_empty());
        let loaded = load_all(&dir);
        log.assert_is(&loaded.recovered);
        assert_eq!(loaded.notes, Vec::<String>::new());
    }
}

#[test]
fn store_recovers_pre_snapshot_log_if_journal_loses_snapshot_record() {
    for form in Form::BOTH {
        let root = temp_root();
        let (dir, log) = with_snapshot(root.path(), form, 10);
        let bytes = journal_bytes(&dir);
        fs::write(journal(&dir), &bytes[..find(&bytes, &log.entry(19).command)]).unwrap();
        let recovered = recover(&dir);
        assert!(recovered.quarantine.expect("the store should be quarantined").contains("promised up to 20@3"));
        assert_eq!((recovered.snapshot, recovered.base), (None, Base::default()));
        assert_eq!(recovered.entries.len(), 18);
        assert_eq!(recovered.entries[10..], log.entries[..8]);
    }
}

#[test]
fn snapshot_body_not_matching_its_metadata_is_rejected() {
    let root = temp_root();
    let (dir, log) = populated_node_dir(root.path());
    let mut theirs = log.clone();
    theirs.append(3, 20, 10);
    let meta = theirs.meta(30, b"announced");
    let mut store = open(&dir);
    let error = store.persist(&[log.clone().install(&meta, b"delivered")]).unwrap_err();
    assert!(matches!(error, StorageError::Corrupt { .. }), "{error}");
    drop(store);
    log.assert_is(&recover(&dir));
    assert_eq!(fs::read_dir(dir.join("snap")).unwrap().count(), 0, "no body is left behind");
}

#[test]
fn compaction_frees_disk_space_and_keeps_later_entries() {
    let root = temp_root();
    let dir = root.path().join("node-1");
    let mut log = Log::default();
    let mut store = open(&dir);
    let tables = || {
        let keyspaces = fs::read_dir(dir.join("db/keyspaces")).unwrap().flatten();
        let files = keyspaces.flat_map(|keyspace| fs::read_dir(keyspace.path().join("tables"))).flatten().flatten();
        files.flat_map(|file| file.metadata()).map(|file| file.len()).sum::<u64>()
    };
    // Each round writes 1 MiB. Tables are written and removed in the background.
    while tables() < 40 << 20 {
        put(&mut store, &[log.append(1, 16, 64 << 10)]);
    }
    for round in 0.. {
        put(&mut store, &[log.append(1, 16, 64 << 10)]);
        let last = log.last().index.0;
        let meta = log.meta(last, b"all");
        write_body(&store, meta.last, b"all");
        put(&mut store, &[log.take_snapshot(&meta, last - 100)]);
        if tables() < 25 << 20 {
            break;
        }
        assert!(round < 200, "tables still take {} bytes", tables());
    }
    drop(store);
    log.assert_is(&recover(&dir));
}

#[test]
fn compacted_entries_do_not_reappear_after_restart() {
    let root = temp_root();
    let dir = root.path().join("node-1");
    let mut log = Log::default();
    let mut store = open(&dir);
    put(&mut store, &[log.append(1, 5_000, 4)]);
    let meta = log.meta(5_000, b"all");
    write_body(&store, meta.last, b"all");
    put(&mut store, &[log.take_snapshot(&meta, 5_000)]);
    drop(store);
    let mut store = open(&dir);
    log.assert_is(&load(&mut store));
    for _ in 0..3 {
        put(&mut store, &[log.append(1, 1, 4)]);
    }
    drop(store);
    log.assert_is(&recover(&dir));
}

// Tests of restarts.

#[test]
fn copy_of_open_store_has_all_acknowledged_writes() {
    let root = temp_root();
    let (dir, mut log) = populated_node_dir(root.path());
    let mut store = open(&dir);
    for round in 0..sweep(3, 10_u64) {
        put(&mut store, &[log.append(4 + round, 3, 100), log.vote(4 + round, Some(1))]);
        if round % 3 == 2 {
            let from = log.last().index.0;
            put(&mut store, &[log.replace(from, 4 + round, 2)]);
        }
        let copied = root.path().join(format!("copy-{round}"));
        copy(&dir, &copied);
        log.assert_is(&recover(&copied));
    }
    drop(store);
    let recovered = recover(&dir);
    log.assert_is(&recovered);
    assert_takes_a_thousand_writes(&dir, log);
}

#[test]
fn reopening_store_repeatedly_leaves_no_extra_files() {
    let root = temp_root();
    let (dir, _) = populated_node_dir(root.path());
    for _ in 0..5 {
        let recovered = recover(&dir);
        assert_eq!(recovered.entries.last().map(|entry: &Entry| entry.index), Some(Index(20)));
    }
    let mut names: Vec<_> = fs::read_dir(&dir).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    names.sort();
    assert_eq!(names, ["commit", "db", "fence", "lock", "mark", "snap"]);
}

#[test]
fn data_loss_reported_by_leader_is_still_flagged_after_restart() {
    let root = temp_root();
    let (dir, _) = populated_node_dir(root.path());
    open(&dir).begin_quarantine("the leader says so").unwrap();
    for _ in 0..2 {
        let recovered = recover(&dir);
        assert_eq!((recovered.quarantine.as_deref(), recovered.promised), (Some("the leader says so"), None));
        assert_eq!(recovered.entries.last().map(|entry: &Entry| entry.index), Some(Index(20)));
    }
}

// Tests that large files are freed gradually, and only after their last link is removed.

/// A file size that takes more than one step to free.
const LARGE_BYTES: usize = 5 << 20;

#[test]
fn file_space_is_freed_only_after_last_link_is_removed() {
    let root = temp_root();
    let path = root.path().join("file");
    let link = root.path().join("link");
    let file = OsFiles.create(&path).unwrap();
    file.write_at(LARGE_BYTES as u64, b"x").unwrap();
    fs::hard_link(&path, &link).unwrap();
    for (name, left) in [(path, 1), (link, 0)] {
        OsFiles.remove(&name).unwrap();
        file.free_if_removed().unwrap();
        for offset in [0, LARGE_BYTES as u64] {
            assert_eq!(file.read_at(offset, &mut [0]).unwrap(), left);
        }
    }
}

#[test]
fn space_of_superseded_large_snapshot_is_freed() {
    let root = temp_root();
    let dir = root.path().join("node-1");
    let mut store = open(&dir);
    let mut log = Log::default();
    let body: &'static [u8] = vec![7; LARGE_BYTES].leak();
    put(&mut store, &[log.append(1, 2, 10)]);
    let old = log.meta(1, body);
    let new = log.meta(2, body);
    write_body(&store, old.last, body);
    put(&mut store, &[log.take_snapshot(&old, 1)]);
    store.snapshots().read(&old, 0, 1).unwrap();
    let file = File::open(dir.join(format!("snap/{:020}-{:020}.snap", 1, 1))).unwrap();
    assert_eq!(file.metadata().unwrap().len(), old.size_bytes);

    write_body(&store, new.last, body);
    put(&mut store, &[log.take_snapshot(&new, 2)]);
    assert!(store.snapshots().read(&old, 0, 1).is_err(), "the old snapshot should not be kept open");
    until("the old snapshot is freed", || (file.metadata().unwrap().len() == 0).then_some(()));
    assert_eq!(read_body(&store, &new).len(), LARGE_BYTES);
}
