//! Tests that large files are freed gradually, and only after their last link is removed.

use std::fs::{self, File};

use crate::storage::Storage;
use crate::storage::files::{Files, OsFiles};

use crate::storage::contract::model::{Log, put, read_body, write_body};
use crate::support::node_dirs::{open, temp_root};
use crate::support::wait::until;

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
    put(&mut store, &[log.take(&old, 1)]);
    store.snapshots().read(&old, 0, 1).unwrap();
    let file = File::open(fs::read_dir(dir.join("snap")).unwrap().next().unwrap().unwrap().path()).unwrap();
    assert_eq!(file.metadata().unwrap().len(), old.size_bytes);

    write_body(&store, new.last, body);
    put(&mut store, &[log.take(&new, 2)]);
    assert!(store.snapshots().read(&old, 0, 1).is_err(), "the old snapshot should not be kept open");
    until("the old snapshot is freed", || (file.metadata().unwrap().len() == 0).then_some(()));
    assert_eq!(read_body(&store, &new).len(), LARGE_BYTES);
}
