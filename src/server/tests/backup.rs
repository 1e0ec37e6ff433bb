//! The file of a backup, and folders that begin with a state.

use std::fs;
use std::io::Read as _;
use std::path::Path;

use crate::raft::{Configuration, Digest, HardState, LogPosition, NodeId, SnapshotMeta, Term};
use crate::server::host::rescue::Survivor;
use crate::storage::backup::{Backup, BackupLabel, BackupWriter};
use crate::storage::fjall::FjallStorage;
use crate::storage::founding::{InitialState, found, is_free};
use crate::storage::{Storage as _, StorageError};
use xxhash_rust::xxh3::xxh3_128;

use crate::storage::contract::model::identity;
use crate::support::folders::{lived, load_all, options, root_folder, tree};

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
    writer.finish(label(), covers(), replaces)
}

/// Backups are kept for years: a change here is a new format, not a new expectation.
#[test]
fn the_bytes_of_a_backup_stay_as_they_are() {
    let root = root_folder();
    let path = root.path().join("a.backup");
    let written = write(&path, false).expect("written");
    let hex = fs::read(&path).expect("read").iter().fold(String::new(), |hex, byte| hex + &format!("{byte:02x}"));
    assert_eq!(hex, GOLDEN);
    assert_eq!(Backup::open(&path).expect("whole"), written);
}

#[test]
fn a_backup_that_is_damaged_or_cut_anywhere_is_refused() {
    let root = root_folder();
    let path = root.path().join("a.backup");
    write(&path, false).expect("written");
    let whole = fs::read(&path).expect("read");
    let is_refused = |bytes: &[u8]| {
        fs::write(&path, bytes).expect("written");
        matches!(Backup::open(&path), Err(StorageError::Corrupt { .. }))
    };
    for at in 0..whole.len() {
        let mut damaged = whole.clone();
        damaged[at] ^= 0x10;
        assert!(is_refused(&damaged), "byte {at} of {}", whole.len());
        assert!(is_refused(&whole[..at]), "cut at {at} of {}", whole.len());
    }
    assert!(is_refused(&[&whole[..], b"x"].concat()), "something follows");
    fs::write(&path, &whole).expect("written");
    assert!(Backup::open(&path).is_ok());
}

#[test]
fn a_file_is_replaced_only_if_that_was_said_and_half_of_one_is_never_there() {
    let root = root_folder();
    let path = root.path().join("a.backup");
    fs::write(&path, "mine").expect("written");
    assert!(matches!(write(&path, false), Err(StorageError::Io { .. })));
    assert_eq!(fs::read(&path).expect("read"), b"mine");
    let mut abandoned = BackupWriter::new(&path).expect("begun");
    abandoned.write(STATE).expect("written");
    drop(abandoned);
    // The node announced more than came.
    let mut cut = BackupWriter::new(&path).expect("begun");
    cut.write(&STATE[1..]).expect("written");
    assert!(matches!(cut.finish(label(), covers(), true), Err(StorageError::Corrupt { .. })));
    assert_eq!(fs::read_dir(root.path()).expect("listed").count(), 1, "nothing else is left");
    assert_eq!(fs::read(&path).expect("read"), b"mine");
    assert!(write(&path, true).is_ok());
}

fn initial() -> InitialState {
    InitialState {
        origin: String::new(),
        hard_state: HardState { current_term: Term(3), voted_for: None },
        snapshot: Some((covers(), Box::new(STATE))),
        entries: Vec::new(),
    }
}

#[test]
fn a_folder_begins_with_the_state_that_it_was_given() {
    let root = root_folder();
    let dir = root.path().join("new");
    found(&dir, &identity(), initial(), options()).expect("founded");
    let loaded = load_all(&dir);
    assert_eq!(loaded.recovered.snapshot, Some(covers()));
    assert_eq!((loaded.recovered.base.position, loaded.recovered.quarantine), (covers().last, None));
    let store = FjallStorage::open(&dir, &identity(), options()).expect("opened");
    let mut body = Vec::new();
    store.snapshots().open(&covers()).expect("whole").read_to_end(&mut body).expect("read");
    assert_eq!(body, STATE);
    drop(store);

    let before = tree(&dir);
    assert!(found(&dir, &identity(), initial(), options()).is_err(), "it is not empty");
    assert_eq!(tree(&dir), before);
}

#[test]
fn a_survivor_is_read_without_changing_it_and_refused_when_nothing_is_left() {
    let root = tempfile::tempdir().expect("a folder");
    let (dir, _) = lived(root.path());
    let (before, to) = (tree(&dir), root.path().join("new"));
    let survivor = Survivor::open(&dir, &to).expect("whole");
    assert_eq!((survivor.last(), survivor.doubts()), (LogPosition::new(20, 3), Vec::new()));
    assert!(Survivor::open(&dir, &root.path().join("other")).is_err(), "it is locked");
    drop(survivor);
    assert!(tree(&dir) == before && !to.exists());

    fs::remove_dir_all(dir.join("db")).expect("removed");
    let why = Survivor::open(&dir, &to).err().expect("nothing is left").to_string();
    assert!(why.contains("restore a backup"), "{why}");
    assert!(!to.exists());
}

/// A crash between any two steps leaves a folder that is free, or one that no node starts in.
#[test]
fn half_a_folder_is_never_started() {
    let root = root_folder();
    let whole = root.path().join("whole");
    found(&whole, &identity(), initial(), options()).expect("founded");
    for placed in 0..4 {
        let dir = root.path().join(format!("crashed-{placed}"));
        crate::support::folders::copy(&whole, &dir.join("founding.tmp"));
        for part in ["snap", "db", "mark", "fence"].iter().take(placed) {
            fs::rename(dir.join("founding.tmp").join(part), dir.join(part)).expect("moved");
        }
        assert!(is_free(&dir));
        let opened = FjallStorage::open(&dir, &identity(), options());
        assert!(opened.is_err(), "{placed} parts are in place");
        found(&dir, &identity(), initial(), options()).expect("it starts over");
    }
}
