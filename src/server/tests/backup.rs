//! Tests of the backup file format, and of creating a data directory from existing state.

use std::fs;
use std::io::Read as _;
use std::path::Path;

use crate::model::lineage::{Ancestor, Ancestry};
use crate::raft::{Configuration, Digest, HardState, LogPosition, NodeId, SnapshotMeta, Term};
use crate::server::host::recovery::{Survivor, read_backup};
use crate::storage::backup::{Backup, BackupLabel, BackupWriter};
use crate::storage::fjall::FjallStorage;
use crate::storage::founding::{InitialState, create_node_dir, is_unused};
use crate::storage::{Storage as _, StorageError};
use xxhash_rust::xxh3::xxh3_128;

use crate::storage::contract::model::identity;
use crate::support::node_dirs::{load_all, options, populated_node_dir, temp_root, tree};

const STATE: &[u8] = b"what a machine wrote";

const GOLDEN: &str = "\
    5241465442414b310100000001000000776861742061206d616368696e652077726f74650c0464656d6f01026b760531206b\
    657905302e312e300124010d9705e04428d34e28030103010203020314feffa8e2a047af3e397bbc472c6e6cd6803c000000\
    73b9f05fbd4abf4a61fc371ae32e392f";

fn label() -> BackupLabel {
    BackupLabel {
        cluster: 12,
        name: "demo".into(),
        node: NodeId(1),
        machine: "kv".into(),
        summary: "1 key".into(),
        program: "0.1.0".into(),
        taken_at_s: 1,
    }
}

fn covers() -> SnapshotMeta {
    SnapshotMeta {
        last: LogPosition::new(40, 3),
        chain: Digest(1),
        configuration: Configuration::first(3),
        proposed_at_us: 2,
        digest: Digest(3),
        size_bytes: STATE.len() as u64,
        checksum: Digest(xxh3_128(STATE)),
    }
}

fn write(path: &Path, replaces: bool) -> Result<Backup, StorageError> {
    let mut writer = BackupWriter::new(path)?;
    STATE.chunks(7).try_for_each(|some| writer.write(some))?;
    writer.finish(label(), covers(), Ancestry::default(), replaces)
}

/// Backups are kept for years. If this test fails, add a new format version instead of updating the
/// expected bytes.
#[test]
fn backup_file_matches_golden_bytes_and_reads_back() {
    let root = temp_root();
    let path = root.path().join("a.backup");
    let written = write(&path, false).unwrap();
    let hex = fs::read(&path).unwrap().iter().fold(String::new(), |hex, byte| hex + &format!("{byte:02x}"));
    assert_eq!(hex, GOLDEN);
    assert_eq!(Backup::open(&path).unwrap(), written);
}

fn ancestry() -> Ancestry {
    let ancestor = Ancestor { cluster: 5, created_at_us: Some(6), last: Some(LogPosition::new(7, 2)) };
    Ancestry { created_at_us: 9, ancestors: vec![ancestor], has_had_leader: true }
}

#[test]
fn backup_of_a_restored_cluster_has_its_ancestry_in_format_2() {
    let root = temp_root();
    let path = root.path().join("a.backup");
    let mut writer = BackupWriter::new(&path).unwrap();
    writer.write(STATE).unwrap();
    writer.finish(label(), covers(), ancestry(), false).unwrap();
    let bytes = fs::read(&path).unwrap();
    assert_eq!(bytes[8..16], [2, 0, 0, 0, 2, 0, 0, 0]);
    assert!(bytes[..bytes.len() - 20].ends_with(&[9, 1, 5, 1, 6, 1, 7, 2, 1]));
    assert_eq!(Backup::open(&path).unwrap().ancestry, ancestry());
}

#[test]
fn damaged_or_truncated_backup_is_refused() {
    let root = temp_root();
    let path = root.path().join("a.backup");
    write(&path, false).unwrap();
    let whole = fs::read(&path).unwrap();
    let is_refused = |bytes: &[u8]| {
        fs::write(&path, bytes).unwrap();
        matches!(Backup::open(&path), Err(StorageError::Corrupt { .. }))
    };
    for at in 0..whole.len() {
        let mut damaged = whole.clone();
        damaged[at] ^= 0x10;
        assert!(is_refused(&damaged), "byte {at} of {}", whole.len());
        assert!(is_refused(&whole[..at]), "cut at {at} of {}", whole.len());
    }
    assert!(is_refused(&[&whole[..], b"x"].concat()), "trailing bytes should be refused");
    fs::write(&path, &whole).unwrap();
    assert!(Backup::open(&path).is_ok());
}

#[test]
fn existing_file_is_replaced_only_by_complete_backup_with_overwrite() {
    let root = temp_root();
    let path = root.path().join("a.backup");
    fs::write(&path, "mine").unwrap();
    assert!(matches!(write(&path, false), Err(StorageError::Io { .. })));
    assert_eq!(fs::read(&path).unwrap(), b"mine");
    let mut abandoned = BackupWriter::new(&path).unwrap();
    abandoned.write(STATE).unwrap();
    drop(abandoned);
    // The backup is shorter than the size that the node announced.
    let mut cut = BackupWriter::new(&path).unwrap();
    cut.write(&STATE[1..]).unwrap();
    assert!(matches!(cut.finish(label(), covers(), Ancestry::default(), true), Err(StorageError::Corrupt { .. })));
    assert_eq!(fs::read_dir(root.path()).unwrap().count(), 1, "no temporary file should remain");
    assert_eq!(fs::read(&path).unwrap(), b"mine");
    assert!(write(&path, true).is_ok());
}

fn initial() -> InitialState {
    InitialState {
        ancestry: ancestry(),
        origin: String::new(),
        hard_state: HardState { current_term: Term(3), voted_for: None },
        snapshot: Some((covers(), Box::new(STATE))),
        entries: Vec::new(),
    }
}

#[test]
fn created_data_dir_contains_the_given_snapshot() {
    let root = temp_root();
    let dir = root.path().join("new");
    create_node_dir(&dir, &identity(), initial(), options()).unwrap();
    let loaded = load_all(&dir);
    assert_eq!(loaded.recovered.snapshot, Some(covers()));
    assert_eq!((loaded.recovered.base.position, loaded.recovered.quarantine), (covers().last, None));
    let store = FjallStorage::open(&dir, &identity(), options()).unwrap();
    let mut body = Vec::new();
    store.snapshots().open(&covers()).unwrap().read_to_end(&mut body).unwrap();
    assert_eq!(body, STATE);
    drop(store);

    let before = tree(&dir);
    assert!(
        create_node_dir(&dir, &identity(), initial(), options()).is_err(),
        "a non-empty directory should be refused"
    );
    assert_eq!(tree(&dir), before);
}

#[test]
fn recovery_keeps_old_data_dir_intact_and_fails_without_database() {
    let root = tempfile::tempdir().unwrap();
    let (dir, _) = populated_node_dir(root.path());
    let before = tree(&dir);
    let to = root.path().join("new");
    let survivor = Survivor::open(&dir, &to).unwrap();
    assert_eq!((survivor.last(), survivor.warnings()), (LogPosition::new(20, 3), Vec::new()));
    assert!(Survivor::open(&dir, &root.path().join("other")).is_err(), "the directory should be locked");
    drop(survivor);
    assert!(tree(&dir) == before && !to.exists());

    fs::remove_dir_all(dir.join("db")).unwrap();
    let message = Survivor::open(&dir, &to).err().unwrap().to_string();
    assert!(message.contains("restore a backup"), "{message}");
    assert!(!to.exists());
}

#[test]
fn each_recovery_records_the_last_entry_that_it_took_over() {
    let root = temp_root();
    let (mut dir, _) = populated_node_dir(root.path());
    let mut taken_over = Vec::new();
    for name in ["first", "second"] {
        let to = root.path().join(name);
        let survivor = Survivor::open(&dir, &to).unwrap();
        taken_over.insert(0, Some(survivor.last()));
        survivor.create_cluster(None, None).unwrap();

        let ancestry = Ancestry::read(|file| fs::read_to_string(to.join(file)).ok());
        assert_eq!(ancestry.ancestors.iter().map(|ancestor| ancestor.last).collect::<Vec<_>>(), taken_over);
        dir = to;
    }
}

#[test]
fn snapshot_of_a_node_is_not_called_a_damaged_backup() {
    let root = tempfile::tempdir().unwrap();
    let file = root.path().join("3-15.snap");
    fs::write(&file, STATE).unwrap();
    let message = read_backup(&file).err().unwrap().to_string();
    assert!(message.contains("run `raft-tui recover`") && !message.contains("damaged"), "{message}");
}

/// If creating a data directory is interrupted at any step, no node can start in it, but the
/// creation can be repeated.
#[test]
fn partially_created_data_dir_cannot_be_opened() {
    let root = temp_root();
    let whole = root.path().join("whole");
    create_node_dir(&whole, &identity(), initial(), options()).unwrap();
    for placed in 0..4 {
        let dir = root.path().join(format!("crashed-{placed}"));
        crate::support::node_dirs::copy(&whole, &dir.join("founding.tmp"));
        for part in ["snap", "db", "mark", "fence"].iter().take(placed) {
            fs::rename(dir.join("founding.tmp").join(part), dir.join(part)).unwrap();
        }
        assert!(is_unused(&dir));
        let opened = FjallStorage::open(&dir, &identity(), options());
        assert!(opened.is_err(), "{placed} parts are in place");
        create_node_dir(&dir, &identity(), initial(), options()).unwrap();
    }
}
