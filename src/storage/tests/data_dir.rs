//! Tests of a node directory's ownership checks, locking, and handling of a corrupt term and vote
//! file.

use std::fs;
use std::path::{Path, PathBuf};

use crate::node::driver::HaltReason;
use crate::raft::{Epoch, NodeId};
use crate::storage::fjall::{FjallOptions, FjallStorage};
use crate::storage::{Identity, StorageError};

use crate::storage::contract::model::{Log, identity, put};
use crate::support::node_dirs::{
    copy, created_dir, load_all, open, options, overwrite, populated_node_dir, recover, temp_root, tree, try_open,
    write_as_format,
};

// Tests of permissions, ownership and locking.

#[test]
fn node_files_are_accessible_only_to_owner() {
    use std::os::unix::fs::PermissionsExt;
    let root = temp_root();
    let (dir, _) = populated_node_dir(root.path());
    let mode = |path: PathBuf| fs::metadata(path).unwrap().permissions().mode() & 0o777;
    assert_eq!(mode(dir.clone()), 0o700);
    assert_eq!(mode(dir.join("snap")), 0o700);
    for name in ["fence", "mark", "lock"] {
        assert_eq!(mode(dir.join(name)), 0o600, "{name}");
    }
}

#[test]
fn directory_of_another_program_is_rejected_unmodified() {
    let root = temp_root();
    let dir = root.path().join("node-1");
    fs::create_dir(&dir).unwrap();
    fs::write(dir.join("thesis.tex"), "precious").unwrap();
    let before = tree(root.path());
    let error = try_open(&dir).unwrap_err();
    assert!(matches!(error, StorageError::Foreign { .. }), "{error}");
    assert!(error.to_string().contains("thesis.tex"), "{error}");
    assert_eq!(tree(root.path()), before);
}

#[test]
fn node_directory_may_be_symlink_but_not_regular_file() {
    let root = temp_root();
    let (dir, log) = populated_node_dir(root.path());
    let link = root.path().join("link");
    std::os::unix::fs::symlink(&dir, &link).unwrap();
    for path in [link.clone(), link.join("")] {
        let store = open(&path);
        assert!(
            matches!(try_open(&dir), Err(StorageError::Locked { .. })),
            "the link should share the directory's lock"
        );
        drop(store);
        log.assert_is(&recover(&path));
    }
    let file = root.path().join("file");
    fs::write(&file, "").unwrap();
    assert!(matches!(try_open(&file), Err(StorageError::Foreign { .. })));
}

#[test]
fn store_opens_in_empty_or_half_created_directory() {
    let root = temp_root();
    for names in [&[][..], &["lock"], &["lock", "fence.tmp"]] {
        let dir = root.path().join(format!("node-{}", names.len()));
        fs::create_dir(&dir).unwrap();
        for name in names {
            fs::write(dir.join(name), "torn").unwrap();
        }
        Log::default().assert_is(&recover(&dir));
    }
}

#[test]
fn locked_directory_is_rejected_unmodified() {
    let root = temp_root();
    let (dir, _) = populated_node_dir(root.path());
    let store = open(&dir);
    let before = tree(&dir);
    let error = try_open(&dir).unwrap_err();
    assert!(matches!(error, StorageError::Locked { .. }), "{error}");
    assert_eq!(tree(&dir), before);
    drop(store);

    // Take the lock directly, as another process would.
    let lock = fs::OpenOptions::new().write(true).open(dir.join("lock")).unwrap();
    lock.lock().unwrap();
    let before = tree(&dir);
    assert!(matches!(try_open(&dir), Err(StorageError::Locked { .. })));
    assert_eq!(tree(&dir), before);
    drop(lock);
    assert_eq!(recover(&dir).epoch, Epoch(3));
}

#[test]
fn directory_of_another_node_or_cluster_is_rejected_unmodified() {
    let root = temp_root();
    let (dir, _) = populated_node_dir(root.path());
    let before = tree(&dir);
    for other in [Identity { cluster: 5, ..identity() }, Identity { node: NodeId(2), ..identity() }] {
        let error = FjallStorage::open(&dir, &other, options()).unwrap_err();
        assert!(matches!(error, StorageError::WrongIdentity { .. }), "{error}");
        assert!(error.to_string().contains("n1"), "{error}");
        assert_eq!(tree(&dir), before);
    }
}

#[test]
fn files_from_another_store_are_rejected() {
    let root = temp_root();
    let (dir, _) = populated_node_dir(root.path());
    let other_root = temp_root();
    let (other, _) = populated_node_dir(other_root.path());
    for name in ["mark", "db"] {
        let mixed = root.path().join(format!("mixed-{name}"));
        copy(&dir, &mixed);
        if name == "db" {
            fs::remove_dir_all(mixed.join("db")).unwrap();
            copy(&other.join("db"), &mixed.join("db"));
        } else {
            fs::copy(other.join(name), mixed.join(name)).unwrap();
        }
        let before = tree(&mixed);
        let error = try_open(&mixed).unwrap_err();
        assert!(matches!(error, StorageError::WrongIdentity { .. }), "{error}");
        assert_eq!(tree(&mixed), before);
    }
}

#[test]
fn directory_with_newer_format_is_rejected_unmodified() {
    let root = temp_root();
    for (name, newest) in [("fence", 1), ("mark", 2)] {
        let (dir, _) = populated_node_dir(&created_dir(root.path().join(name)));
        write_as_format(&dir.join(name), newest + 1);
        let before = tree(&dir);
        let error = try_open(&dir).unwrap_err();
        let StorageError::NewerFormat { found, supported, .. } = error else { panic!("{error}") };
        assert_eq!((found, supported), (newest + 1, newest));
        assert_eq!(tree(&dir), before);
    }
}

/// Rewrites the version byte of a database record.
fn write_as_version(dir: &Path, keyspace: &str, key: &[u8], version: impl Fn(u8) -> u8) {
    let database = fjall::Database::builder(dir.join("db")).open().unwrap();
    let keyspace = database.keyspace(keyspace, fjall::KeyspaceCreateOptions::default).unwrap();
    let mut record = keyspace.get(key).unwrap().unwrap().to_vec();
    record[0] = version(record[0]);
    keyspace.insert(key, record).unwrap();
    database.persist(fjall::PersistMode::SyncAll).unwrap();
}

/// An older release must not mistake newer records for corruption and move the database aside.
#[test]
fn database_with_newer_records_is_rejected_unmodified() {
    let root = temp_root();
    for (keyspace, key) in [("meta", &b"hard"[..]), ("meta", b"bounds"), ("log", &1_u64.to_be_bytes())] {
        let (dir, log) = populated_node_dir(&created_dir(root.path().join(format!("{keyspace}-{}", key.len()))));
        write_as_version(&dir, keyspace, key, |version| version + 1);
        for _ in 0..2 {
            let error = try_open(&dir).unwrap_err();
            assert!(matches!(error, StorageError::NewerData { .. }), "{error}");
            assert_eq!(HaltReason::from_storage_error(&error), HaltReason::Newer);
        }
        assert!(!dir.join("db.broken-1").exists());
        write_as_version(&dir, keyspace, key, |version| version - 1);
        let recovered = recover(&dir);
        assert_eq!(recovered.quarantine, None);
        log.assert_is(&recovered);
    }
}

#[test]
fn opening_store_on_full_disk_fails_without_modifying_it() {
    let root = temp_root();
    let (dir, mut log) = populated_node_dir(root.path());
    let before = tree(&dir);
    let greedy = FjallOptions { min_free_bytes: u64::MAX, ..options() };
    let error = FjallStorage::open(&dir, &identity(), greedy).unwrap_err();
    assert!(matches!(error, StorageError::NoSpace { needed_bytes: u64::MAX, .. }), "{error}");
    assert_eq!(tree(&dir), before);
    let mut store = open(&dir);
    put(&mut store, &[log.append(3, 1, 10)]);
    drop(store);
    log.assert_is(&recover(&dir));
}

/// Some backup tools skip lock files, empty files and empty directories.
#[test]
fn opening_store_recreates_missing_empty_files() {
    let root = temp_root();
    let (dir, log) = populated_node_dir(root.path());
    let mut removed = Vec::new();
    for (path, _) in tree(&dir).into_iter().rev() {
        let is_empty_dir = || fs::read_dir(&path).is_ok_and(|mut found| found.next().is_none());
        if path.is_file() && fs::metadata(&path).unwrap().len() == 0 {
            fs::remove_file(&path).unwrap();
        } else if is_empty_dir() {
            fs::remove_dir(&path).unwrap();
        } else {
            continue;
        }
        removed.push(path);
    }
    assert!(removed.contains(&dir.join("db/lock")) && removed.contains(&dir.join("snap")), "{removed:?}");
    let loaded = load_all(&dir);
    assert_eq!((loaded.recovered.quarantine.as_deref(), &loaded.notes[..]), (None, &[][..]));
    log.assert_is(&loaded.recovered);
}

// Tests of a corrupt, missing or outdated `fence` file, which holds the term and vote.

#[test]
fn corrupt_slot_in_vote_file_is_repaired() {
    let root = temp_root();
    let (dir, log) = populated_node_dir(root.path());
    for (incarnation, slot) in [(2, 0), (4, 1)] {
        overwrite(&dir.join("fence"), slot * 4096 + 40, &[0xAA; 8]);
        let loaded = load_all(&dir);
        log.assert_is(&loaded.recovered);
        assert_eq!(loaded.recovered.epoch, Epoch(incarnation));
        assert!(
            loaded.notes.iter().any(|note| note.contains(&format!("slot {slot} of the fence"))),
            "{:?}",
            loaded.notes
        );
        assert!(load_all(&dir).notes.is_empty(), "the slot should have been repaired");
    }
}

#[test]
fn store_with_corrupt_vote_file_refuses_to_open() {
    let root = temp_root();
    let (dir, _) = populated_node_dir(root.path());
    for slot in 0..2 {
        overwrite(&dir.join("fence"), slot * 4096 + 40, &[0xAA; 8]);
    }
    let before = tree(&dir);
    let error = try_open(&dir).unwrap_err();
    assert!(matches!(error, StorageError::Amnesia { .. }), "{error}");
    assert!(error.to_string().contains("must not vote again"), "{error}");
    assert_eq!(tree(&dir), before);
}

#[test]
fn store_with_missing_vote_file_refuses_to_open() {
    let root = temp_root();
    let (dir, _) = populated_node_dir(root.path());
    fs::remove_file(dir.join("fence")).unwrap();
    let before = tree(&dir);
    assert!(matches!(try_open(&dir), Err(StorageError::Amnesia { .. })));
    assert_eq!(tree(&dir), before);
}

#[test]
fn directory_with_peers_file_but_no_vote_file_is_rejected() {
    let root = temp_root();
    let dir = created_dir(root.path().join("node-1"));
    fs::write(dir.join("peers"), "").unwrap();
    let before = tree(&dir);
    assert!(matches!(try_open(&dir), Err(StorageError::Amnesia { .. })));
    assert_eq!(tree(&dir), before);
}

/// The term and vote go to the `fence` file before the database. If that file is behind the
/// database, it must be an old copy, and may be missing later votes.
#[test]
fn vote_file_older_than_database_is_rejected() {
    let root = temp_root();
    let (dir, mut log) = populated_node_dir(root.path());
    let old = fs::read(dir.join("fence")).unwrap();
    put(&mut open(&dir), &[log.vote(4, None), log.append(4, 1, 9)]);
    fs::write(dir.join("fence"), &old).unwrap();
    let error = try_open(&dir).unwrap_err();
    assert!(matches!(error, StorageError::Amnesia { .. }), "{error}");
    assert!(error.to_string().contains("the fence was at term 3, the database at 4"), "{error}");
}

#[test]
fn two_stored_votes_in_one_term_are_reported_as_corruption() {
    let root = temp_root();
    let (dir, mut log) = populated_node_dir(root.path());
    let other = root.path().join("other");
    copy(&dir, &other);
    put(&mut open(&dir), &[log.vote(4, Some(1)), log.append(4, 1, 9)]);
    put(&mut open(&other), &[log.vote(4, Some(3))]);
    fs::copy(other.join("fence"), dir.join("fence")).unwrap();
    let error = try_open(&dir).unwrap_err();
    assert!(matches!(error, StorageError::Corrupt { .. }), "{error}");
}
