//! Helpers for creating, copying and corrupting node directories.

use std::fs;
use std::io::{Read, Seek, SeekFrom, Write};
use std::path::{Path, PathBuf};

use raft_tui::raft::{Persist, Recovered};
use raft_tui::storage::fjall::{FjallOptions, FjallStorage};
use raft_tui::storage::{Loaded, Storage, StorageError};
use raft_tui::util::sweep::sweep;
use xxhash_rust::xxh3::{xxh3_64, xxh3_128};

use raft_tui::storage::contract::model::{Log, identity, load, put};

/// The room that all tests together may need. A container usually has 64 MiB of `/dev/shm`.
const MEMORY_BYTES_MIN: u64 = 1 << 30;

/// Creates a temporary directory, in memory if there is room. These tests sync thousands of times and
/// don't depend on real durability.
pub fn temp_root() -> tempfile::TempDir {
    raft_tui::util::process::raise_open_file_limit();
    let free_bytes = rustix::fs::statvfs("/dev/shm").map_or(0, |stats| stats.f_bavail.saturating_mul(stats.f_frsize));
    if free_bytes >= MEMORY_BYTES_MIN
        && let Ok(directory) = tempfile::tempdir_in("/dev/shm")
    {
        return directory;
    }
    tempfile::tempdir().expect("a temporary directory should be created")
}

#[allow(clippy::field_reassign_with_default, reason = "other crates cannot write a literal of this type")]
pub fn options() -> FjallOptions {
    let mut options = FjallOptions::default();
    options.min_free_bytes = 0;
    options
}

pub fn try_open(dir: &Path) -> Result<FjallStorage, StorageError> {
    FjallStorage::open(dir, &identity(), options())
}

pub fn open(dir: &Path) -> FjallStorage {
    try_open(dir).expect("the store should open")
}

/// Where a store keeps the body of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Form {
    Database,
    File,
}

impl Form {
    pub const BOTH: [Self; 2] = [Self::Database, Self::File];
}

pub fn load_all(dir: &Path) -> Loaded {
    open(dir).load().expect("the store should load")
}

pub fn recover(dir: &Path) -> Recovered {
    load(&mut open(dir))
}

/// Creates a node directory that contains a vote and twenty entries, written in ten batches.
pub fn populated_node_dir(root: &Path) -> (PathBuf, Log) {
    let dir = root.join("node-1");
    let mut log = Log::default();
    let mut store = open(&dir);
    put(&mut store, &[log.vote(3, Some(2))]);
    for _ in 0..10 {
        put(&mut store, &[log.append(3, 2, 600)]);
    }
    (dir, log)
}

pub fn created_dir(path: PathBuf) -> PathBuf {
    fs::create_dir_all(&path).expect("the directory should be created");
    path
}

/// Lists every path below `dir`, with a hash of each file's contents.
pub fn tree(dir: &Path) -> Vec<(PathBuf, u64)> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).expect("the directory should be readable") {
        let path = entry.expect("the directory should be readable").path();
        if path.is_dir() {
            found.push((path.clone(), 0));
            found.extend(tree(&path));
        } else {
            let hash = xxh3_64(&fs::read(&path).expect("the file should be readable"));
            found.push((path, hash));
        }
    }
    found.sort();
    found
}

/// Recursively copies a directory, which may be in use. The copy includes unsynced writes.
pub fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).expect("the directory should be created");
    for entry in fs::read_dir(from).expect("the directory should be readable") {
        let path = entry.expect("the directory should be readable").path();
        let target = to.join(path.file_name().expect("the path should have a file name"));
        if path.is_dir() {
            copy(&path, &target);
        } else {
            // Journals are mostly preallocated zeros, so copy them as sparse files.
            let mut bytes = fs::read(&path).expect("the file should be readable");
            let length = bytes.len() as u64;
            bytes.truncate(used_len(&bytes));
            fs::write(&target, &bytes).expect("the file should be writable");
            fs::OpenOptions::new()
                .write(true)
                .open(&target)
                .and_then(|file| file.set_len(length))
                .expect("the copy should be resizable");
        }
    }
}

pub fn overwrite(path: &Path, offset: u64, bytes: &[u8]) {
    let mut file = fs::OpenOptions::new().write(true).open(path).expect("the file should open");
    file.seek(SeekFrom::Start(offset)).expect("the seek should succeed");
    file.write_all(bytes).expect("the file should be writable");
}

pub fn journal(dir: &Path) -> PathBuf {
    let mut journals: Vec<_> = fs::read_dir(dir.join("db"))
        .expect("the directory should be readable")
        .map(|entry| entry.expect("the directory should be readable").path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "jnl"))
        .collect();
    journals.sort();
    journals.pop().expect("the database should have a journal")
}

/// Returns the length of `bytes` without trailing zeros, skipping long runs of them quickly.
pub fn used_len(bytes: &[u8]) -> usize {
    let zeros = [0; 4096];
    let mut end = bytes.len();
    while end >= zeros.len() && bytes[end - zeros.len()..end] == zeros {
        end -= zeros.len();
    }
    bytes[..end].iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1)
}

/// Reads the active journal, without its trailing zeros.
pub fn journal_bytes(dir: &Path) -> Vec<u8> {
    let mut bytes = Vec::new();
    fs::File::open(journal(dir))
        .expect("the file should open")
        .read_to_end(&mut bytes)
        .expect("the file should be readable");
    bytes.truncate(used_len(&bytes));
    bytes
}

pub fn find_in(haystack: &[u8], needle: &[u8]) -> Option<usize> {
    haystack.windows(needle.len()).position(|window| window == needle)
}

pub fn find(haystack: &[u8], needle: &[u8]) -> usize {
    find_in(haystack, needle).expect("the byte sequence should be present")
}

/// Asserts that the damaged store in `dir` goes through these stages:
///
/// - It opens in quarantine, with its vote and the first `kept` entries of `log`.
/// - It accepts writes, and stays quarantined across restarts.
/// - It is healthy after `end_quarantine`.
pub fn assert_quarantined_then_healed(dir: &Path, log: &Log, kept: usize, expected_reason: &str) {
    let loaded = load_all(dir);
    let recovered = loaded.recovered;
    let reason = recovered.quarantine.clone().expect("the store should be quarantined");
    assert!(reason.contains(expected_reason), "`{reason}` should contain `{expected_reason}`");
    assert_eq!(recovered.entries, log.entries[..kept]);
    assert_eq!(recovered.hard_state, log.hard_state);
    let broken = fs::read_dir(dir).expect("the directory should be readable").filter(|entry| {
        entry
            .as_ref()
            .expect("the directory should be readable")
            .file_name()
            .to_string_lossy()
            .starts_with("db.broken-")
    });
    assert!(broken.count() <= 1);

    let mut store = open(dir);
    let again = load(&mut store);
    assert_eq!(again.quarantine, Some(reason), "a restart should not end the quarantine");
    assert_eq!(again.entries, log.entries[..kept]);
    let mut healed = Log { base: again.base, snapshot: again.snapshot, ..log.clone() };
    put(&mut store, &[Persist { entries: log.entries[kept..].to_vec().into(), ..healed.persist() }]);
    drop(store);
    let mut store = open(dir);
    assert!(load(&mut store).quarantine.is_some(), "restoring the entries should not end the quarantine");
    store.end_quarantine().expect("the quarantine should end");
    drop(store);
    healed.assert_is(&recover(dir));
    assert_takes_a_thousand_writes(dir, healed);
}

pub fn assert_takes_a_thousand_writes(dir: &Path, mut log: Log) {
    let mut store = open(dir);
    let groups = sweep(2, 100);
    for _ in 0..groups {
        let group: Vec<_> = (0..1_000 / groups).map(|_| log.append(99, 1, 40)).collect();
        put(&mut store, &group);
    }
    drop(store);
    log.assert_is(&recover(dir));
}

/// Sets the format version of the vote file (`fence`) or the high-water mark file (`mark`). Both of
/// the file's slots are rewritten, with valid checksums.
pub fn write_as_format(path: &Path, format: u32) {
    let mut bytes = fs::read(path).expect("the file should be readable");
    for slot in bytes.as_chunks_mut::<4096>().0 {
        let (content, checksum) = slot.split_at_mut(4096 - 16);
        content[8..12].copy_from_slice(&format.to_le_bytes());
        content[12..16].copy_from_slice(&format.to_le_bytes());
        checksum.copy_from_slice(&xxh3_128(content).to_le_bytes());
    }
    fs::write(path, bytes).expect("the file should be writable");
}
