//! Tests of the `peers` file, including crashes and corruption.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use std::collections::BTreeMap;
use std::path::Path;

use crate::raft::{Epoch, Incarnation, NodeId};
use crate::storage::StorageError;
use crate::storage::files::Files as _;
use crate::storage::peer_stores::{FILE_NAME, PeerStore, PeerStores};
use crate::util::codec::encode;

use xxhash_rust::xxh3::xxh3_128;

use crate::storage::tests::recorded_files::RecordedFiles;

const N2: NodeId = NodeId(2);
const N3: NodeId = NodeId(3);

fn node_dir() -> &'static Path {
    Path::new("node-1")
}

fn open(files: &RecordedFiles) -> Result<PeerStores, StorageError> {
    PeerStores::open_with(Box::new(files.clone()), node_dir())
}

fn peer_store(store: u128, control: &str) -> PeerStore {
    PeerStore { store, control: control.to_owned(), incarnation: None }
}

fn started(epoch: u64) -> PeerStore {
    PeerStore { incarnation: Some(Incarnation { epoch: Epoch(epoch), boot: 7 }), ..peer_store(20, "a:1") }
}

#[test]
fn only_first_store_id_of_each_peer_is_accepted() {
    let files = RecordedFiles::default();
    let known = open(&files).unwrap();
    assert!(known.list().is_empty());
    assert_eq!(known.remember(N2, &peer_store(20, "a:1")).unwrap(), 20);
    assert_eq!(known.remember(N3, &peer_store(30, "b:1")).unwrap(), 30);
    assert_eq!(known.remember(N2, &peer_store(21, "a:2")).unwrap(), 20);
    assert_eq!(known.remember(N2, &peer_store(20, "a:3")).unwrap(), 20);
    let wanted = [(N2, peer_store(20, "a:3")), (N3, peer_store(30, "b:1"))];
    assert_eq!(known.list(), wanted);
    assert_eq!(open(&files).unwrap().list(), wanted);
    assert_eq!(open(&files).unwrap().remember(N2, &peer_store(21, "a:1")).unwrap(), 20);
}

#[test]
fn peers_file_keeps_highest_start_count_seen_for_a_peer() {
    let files = RecordedFiles::default();
    let known = open(&files).unwrap();
    for (epoch, newest) in [(3, 3), (2, 3), (5, 5)] {
        known.remember(N2, &started(epoch)).unwrap();
        assert_eq!(open(&files).unwrap().get(N2), Some(started(newest)));
    }
    known.remember(N2, &peer_store(20, "a:1")).unwrap();
    assert_eq!(open(&files).unwrap().get(N2), Some(started(5)));
}

#[test]
fn peers_file_keeps_last_32_starts_of_its_own_node() {
    let files = RecordedFiles::default();
    for epoch in 1..=40 {
        open(&files).unwrap().record_incarnation(Epoch(epoch)).unwrap();
    }
    let incarnations = open(&files).unwrap().incarnations();
    let epochs: Vec<_> = incarnations.iter().map(|incarnation| incarnation.epoch.0).collect();
    assert_eq!(epochs, (9..=40).collect::<Vec<_>>());
    assert_ne!(incarnations[0].boot, incarnations[1].boot);
}

/// Format 1 recorded only each peer's store ID and address.
#[test]
fn peers_file_in_format_1_is_readable() {
    let files = RecordedFiles::default();
    let list = encode(&BTreeMap::from([(N2, (20_u128, "a:1".to_owned()))])).unwrap();
    let mut bytes = [&b"RAFTPEE1"[..], &1_u32.to_le_bytes(), &(list.len() as u32).to_le_bytes(), &list].concat();
    bytes.extend(xxh3_128(&bytes).to_le_bytes());
    files.create(&node_dir().join(FILE_NAME)).unwrap().write_at(0, &bytes).unwrap();
    assert_eq!(open(&files).unwrap().list(), [(N2, peer_store(20, "a:1"))]);
}

#[test]
fn recording_already_known_peer_writes_nothing_to_disk() {
    let files = RecordedFiles::default();
    let known = open(&files).unwrap();
    known.remember(N2, &peer_store(20, "a:1")).unwrap();
    let before = files.steps();
    known.remember(N2, &peer_store(20, "a:1")).unwrap();
    known.remember(N2, &peer_store(21, "a:1")).unwrap();
    assert_eq!(files.steps(), before);
}

#[test]
fn peers_file_update_is_atomic_and_durable() {
    let files = RecordedFiles::default();
    let known = open(&files).unwrap();
    // The step at which each update was acknowledged, and the resulting list of peers.
    let mut acknowledged = vec![(0, known.list())];
    for (node, store) in [(N2, 20), (N3, 30), (NodeId(4), 40)] {
        known.remember(node, &peer_store(store, "a:1")).unwrap();
        acknowledged.push((files.steps(), known.list()));
    }
    for steps in 0..=files.steps() {
        let at_least = acknowledged.iter().rposition(|(when, _)| *when <= steps).unwrap();
        let allowed: Vec<_> = acknowledged.iter().skip(at_least).take(2).map(|(_, list)| list.clone()).collect();
        for disk in files.crashes(steps) {
            let found = open(&disk).unwrap().list();
            assert!(allowed.contains(&found), "after {steps} steps: {found:?}");
        }
        // Once a restarted process has read the peer list, that list must survive a power failure.
        let restarted = files.process_crash(steps);
        let found = open(&restarted).unwrap().list();
        for disk in restarted.crashes(restarted.steps()) {
            assert_eq!(open(&disk).unwrap().list(), found, "after {steps} steps");
        }
    }
}

#[test]
fn corrupt_peers_file_error_suggests_a_fix() {
    let files = RecordedFiles::default();
    open(&files).unwrap().remember(N2, &peer_store(20, "a:1")).unwrap();
    let path = node_dir().join(FILE_NAME);
    let mut bytes = [0; 4096];
    let length = files.open(&path).unwrap().read_at(0, &mut bytes).unwrap();
    for offset in 0..length {
        files.flip_bit(&path, offset);
        match open(&files).unwrap_err() {
            StorageError::Corrupt { why, .. } => {
                assert!(why.contains("Then run `raft-tui unblock peers --data-dir "), "{why}");
            }
            error => panic!("{error}"),
        }
        files.flip_bit(&path, offset);
    }
    assert_eq!(open(&files).unwrap().list().len(), 1);
}
