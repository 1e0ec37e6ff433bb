//! A node's folder: whose it is, who may open it, and what becomes of a damaged fence.

use std::fs;
use std::path::{Path, PathBuf};

use crate::node::driver::Trouble;
use crate::raft::{Epoch, NodeId};
use crate::storage::fjall::{FjallOptions, FjallStorage};
use crate::storage::{Identity, StorageError};

use crate::storage::contract::model::{Log, identity, put};
use crate::support::folders::{
    copy, lived, load_all, made, open, options, overwrite, recover, root_folder, tree, try_open, write_as_format,
};

// Whose it is.

#[test]
fn files_are_private() {
    use std::os::unix::fs::PermissionsExt;
    let root = root_folder();
    let (dir, _) = lived(root.path());
    let mode = |path: PathBuf| fs::metadata(path).expect("there").permissions().mode() & 0o777;
    assert_eq!(mode(dir.clone()), 0o700);
    assert_eq!(mode(dir.join("snap")), 0o700);
    for name in ["fence", "mark", "lock"] {
        assert_eq!(mode(dir.join(name)), 0o600, "{name}");
    }
}

#[test]
fn a_foreign_folder_is_refused_unchanged() {
    let root = root_folder();
    let dir = root.path().join("node-1");
    fs::create_dir(&dir).expect("made");
    fs::write(dir.join("thesis.tex"), "precious").expect("written");
    let before = tree(root.path());
    let error = try_open(&dir).expect_err("refused");
    assert!(matches!(error, StorageError::Foreign { .. }), "{error}");
    assert!(error.to_string().contains("thesis.tex"), "{error}");
    assert_eq!(tree(root.path()), before);
}

#[test]
fn a_symbolic_link_is_the_folder_that_it_names_and_a_file_is_refused() {
    let root = root_folder();
    let (dir, log) = lived(root.path());
    let link = root.path().join("link");
    std::os::unix::fs::symlink(&dir, &link).expect("linked");
    for path in [link.clone(), link.join("")] {
        let store = open(&path);
        assert!(matches!(try_open(&dir), Err(StorageError::Locked { .. })), "it is the same folder");
        drop(store);
        log.assert_is(&recover(&path));
    }
    let file = root.path().join("file");
    fs::write(&file, "").expect("written");
    assert!(matches!(try_open(&file), Err(StorageError::Foreign { .. })));
}

#[test]
fn an_empty_folder_and_an_interrupted_beginning_are_taken() {
    let root = root_folder();
    for names in [&[][..], &["lock"], &["lock", "fence.tmp"]] {
        let dir = root.path().join(format!("node-{}", names.len()));
        fs::create_dir(&dir).expect("made");
        for name in names {
            fs::write(dir.join(name), "torn").expect("written");
        }
        Log::default().assert_is(&recover(&dir));
    }
}

#[test]
fn a_folder_in_use_is_refused_unchanged() {
    let root = root_folder();
    let (dir, _) = lived(root.path());
    let store = open(&dir);
    let before = tree(&dir);
    let error = try_open(&dir).expect_err("refused");
    assert!(matches!(error, StorageError::Locked { .. }), "{error}");
    assert_eq!(tree(&dir), before);
    drop(store);

    // As another process would hold it.
    let lock = fs::OpenOptions::new().write(true).open(dir.join("lock")).expect("opened");
    lock.lock().expect("locked");
    let before = tree(&dir);
    assert!(matches!(try_open(&dir), Err(StorageError::Locked { .. })));
    assert_eq!(tree(&dir), before);
    drop(lock);
    assert_eq!(recover(&dir).epoch, Epoch(3));
}

#[test]
fn another_cluster_and_another_node_are_refused_unchanged() {
    let root = root_folder();
    let (dir, _) = lived(root.path());
    let before = tree(&dir);
    for other in [Identity { cluster: 5, ..identity() }, Identity { node: NodeId(2), ..identity() }] {
        let error = FjallStorage::open(&dir, &other, options()).expect_err("refused");
        assert!(matches!(error, StorageError::WrongIdentity { .. }), "{error}");
        assert!(error.to_string().contains("n1"), "{error}");
        assert_eq!(tree(&dir), before);
    }
}

#[test]
fn files_of_another_store_are_refused_unchanged() {
    let root = root_folder();
    let (dir, _) = lived(root.path());
    let other_root = root_folder();
    let (other, _) = lived(other_root.path());
    for name in ["mark", "db"] {
        let mixed = root.path().join(format!("mixed-{name}"));
        copy(&dir, &mixed);
        if name == "db" {
            fs::remove_dir_all(mixed.join("db")).expect("removed");
            copy(&other.join("db"), &mixed.join("db"));
        } else {
            fs::copy(other.join(name), mixed.join(name)).expect("copied");
        }
        let before = tree(&mixed);
        let error = try_open(&mixed).expect_err("refused");
        assert!(matches!(error, StorageError::WrongIdentity { .. }), "{error}");
        assert_eq!(tree(&mixed), before);
    }
}

#[test]
fn a_newer_format_is_refused_unchanged() {
    let root = root_folder();
    for (name, newest) in [("fence", 1), ("mark", 2)] {
        let (dir, _) = lived(&made(root.path().join(name)));
        write_as_format(&dir.join(name), newest + 1);
        let before = tree(&dir);
        let error = try_open(&dir).expect_err("refused");
        let StorageError::NewerFormat { found, supported, .. } = error else { panic!("{error}") };
        assert_eq!((found, supported), (newest + 1, newest));
        assert_eq!(tree(&dir), before);
    }
}

/// Changes the first byte of a record in the database, its version.
fn write_as_version(dir: &Path, keyspace: &str, key: &[u8], version: impl Fn(u8) -> u8) {
    let database = fjall::Database::builder(dir.join("db")).open().expect("opened");
    let keyspace = database.keyspace(keyspace, fjall::KeyspaceCreateOptions::default).expect("it is there");
    let mut record = keyspace.get(key).expect("read").expect("it is there").to_vec();
    record[0] = version(record[0]);
    keyspace.insert(key, record).expect("written");
    database.persist(fjall::PersistMode::SyncAll).expect("synced");
}

/// An older program must not take what it does not know for damage, and put it aside.
#[test]
fn a_database_with_records_of_a_newer_version_is_refused_and_left_whole() {
    let root = root_folder();
    for (keyspace, key) in [("meta", &b"hard"[..]), ("meta", b"bounds"), ("log", &1_u64.to_be_bytes())] {
        let (dir, log) = lived(&made(root.path().join(format!("{keyspace}-{}", key.len()))));
        write_as_version(&dir, keyspace, key, |version| version + 1);
        for _ in 0..2 {
            let error = try_open(&dir).expect_err("refused");
            assert!(matches!(error, StorageError::NewerData { .. }), "{error}");
            assert_eq!(Trouble::of(&error), Trouble::Newer);
        }
        assert!(!dir.join("db.broken-1").exists());
        write_as_version(&dir, keyspace, key, |version| version - 1);
        let recovered = recover(&dir);
        assert_eq!(recovered.quarantine, None);
        log.assert_is(&recovered);
    }
}

#[test]
fn a_full_disk_is_refused_unchanged_and_ends_a_store() {
    let root = root_folder();
    let (dir, mut log) = lived(root.path());
    let before = tree(&dir);
    let greedy = FjallOptions { min_free_bytes: u64::MAX, ..options() };
    let error = FjallStorage::open(&dir, &identity(), greedy).expect_err("refused");
    assert!(matches!(error, StorageError::NoSpace { needed_bytes: u64::MAX, .. }), "{error}");
    assert_eq!(tree(&dir), before);
    let mut store = open(&dir);
    put(&mut store, &[log.append(3, 1, 10)]);
    drop(store);
    log.assert_is(&recover(&dir));
}

/// Some backups leave out lock files, empty files and empty folders.
#[test]
fn what_is_empty_may_be_missing() {
    let root = root_folder();
    let (dir, log) = lived(root.path());
    let mut removed = Vec::new();
    for (path, _) in tree(&dir).into_iter().rev() {
        let is_empty_folder = || fs::read_dir(&path).is_ok_and(|mut found| found.next().is_none());
        if path.is_file() && fs::metadata(&path).expect("there").len() == 0 {
            fs::remove_file(&path).expect("removed");
        } else if is_empty_folder() {
            fs::remove_dir(&path).expect("removed");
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

// Fence.

#[test]
fn a_rotten_slot_of_the_fence_is_written_again() {
    let root = root_folder();
    let (dir, log) = lived(root.path());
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
        assert!(load_all(&dir).notes.is_empty(), "it was repaired");
    }
}

#[test]
fn a_rotten_fence_is_amnesia() {
    let root = root_folder();
    let (dir, _) = lived(root.path());
    for slot in 0..2 {
        overwrite(&dir.join("fence"), slot * 4096 + 40, &[0xAA; 8]);
    }
    let before = tree(&dir);
    let error = try_open(&dir).expect_err("refused");
    assert!(matches!(error, StorageError::Amnesia { .. }), "{error}");
    assert!(error.to_string().contains("must not vote again"), "{error}");
    assert_eq!(tree(&dir), before);
}

#[test]
fn a_missing_fence_is_amnesia() {
    let root = root_folder();
    let (dir, _) = lived(root.path());
    fs::remove_file(dir.join("fence")).expect("removed");
    let before = tree(&dir);
    assert!(matches!(try_open(&dir), Err(StorageError::Amnesia { .. })));
    assert_eq!(tree(&dir), before);
}

#[test]
fn a_folder_of_which_only_the_list_of_peers_is_left_is_amnesia() {
    let root = root_folder();
    let dir = made(root.path().join("node-1"));
    fs::write(dir.join("peers"), "").expect("written");
    let before = tree(&dir);
    assert!(matches!(try_open(&dir), Err(StorageError::Amnesia { .. })));
    assert_eq!(tree(&dir), before);
}

/// The fence is written first. If it is behind, then it is an older copy, and later votes may be forgotten.
#[test]
fn a_fence_behind_the_database_is_amnesia() {
    let root = root_folder();
    let (dir, mut log) = lived(root.path());
    let old = fs::read(dir.join("fence")).expect("read");
    put(&mut open(&dir), &[log.vote(4, None), log.append(4, 1, 9)]);
    fs::write(dir.join("fence"), &old).expect("written");
    let error = try_open(&dir).expect_err("refused");
    assert!(matches!(error, StorageError::Amnesia { .. }), "{error}");
    assert!(error.to_string().contains("the fence was at term 3, the database at 4"), "{error}");
}

#[test]
fn two_votes_in_a_term_are_corruption() {
    let root = root_folder();
    let (dir, mut log) = lived(root.path());
    let other = root.path().join("other");
    copy(&dir, &other);
    put(&mut open(&dir), &[log.vote(4, Some(1)), log.append(4, 1, 9)]);
    put(&mut open(&other), &[log.vote(4, Some(3))]);
    fs::copy(other.join("fence"), dir.join("fence")).expect("copied");
    let error = try_open(&dir).expect_err("refused");
    assert!(matches!(error, StorageError::Corrupt { .. }), "{error}");
}
