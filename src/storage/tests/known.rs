//! The file that remembers peers: what it refuses, and what crashes and rot may do to it.
#![allow(clippy::unwrap_used, reason = "a test that finds nothing there has failed")]

use std::collections::BTreeMap;
use std::path::Path;

use crate::raft::{Epoch, Incarnation, NodeId};
use crate::storage::StorageError;
use crate::storage::files::Files as _;
use crate::storage::known::{FILE_NAME, KnownStore, KnownStores};
use crate::util::codec::encode;

use xxhash_rust::xxh3::xxh3_128;

use crate::storage::tests::recorded_files::RecordedFiles;

const N2: NodeId = NodeId(2);
const N3: NodeId = NodeId(3);

fn folder() -> &'static Path {
    Path::new("node-1")
}

fn open(files: &RecordedFiles) -> Result<KnownStores, StorageError> {
    KnownStores::open_with(Box::new(files.clone()), folder())
}

fn met(store: u128, control: &str) -> KnownStore {
    KnownStore { store, control: control.to_owned(), incarnation: None }
}

fn started(epoch: u64) -> KnownStore {
    KnownStore { incarnation: Some(Incarnation { epoch: Epoch(epoch), boot: 7 }), ..met(20, "a:1") }
}

#[test]
fn the_first_store_of_a_peer_is_remembered_and_no_other_accepted() {
    let files = RecordedFiles::default();
    let known = open(&files).unwrap();
    assert!(known.list().is_empty());
    assert_eq!(known.remember(N2, &met(20, "a:1")).unwrap(), 20);
    assert_eq!(known.remember(N3, &met(30, "b:1")).unwrap(), 30);
    assert_eq!(known.remember(N2, &met(21, "a:2")).unwrap(), 20);
    assert_eq!(known.remember(N2, &met(20, "a:3")).unwrap(), 20);
    let wanted = [(N2, met(20, "a:3")), (N3, met(30, "b:1"))];
    assert_eq!(known.list(), wanted);
    assert_eq!(open(&files).unwrap().list(), wanted);
    assert_eq!(open(&files).unwrap().remember(N2, &met(21, "a:1")).unwrap(), 20);
}

#[test]
fn the_newest_start_of_a_peer_is_remembered() {
    let files = RecordedFiles::default();
    let known = open(&files).unwrap();
    for (epoch, newest) in [(3, 3), (2, 3), (5, 5)] {
        known.remember(N2, &started(epoch)).unwrap();
        assert_eq!(open(&files).unwrap().get(N2), Some(started(newest)));
    }
    known.remember(N2, &met(20, "a:1")).unwrap();
    assert_eq!(open(&files).unwrap().get(N2), Some(started(5)));
}

#[test]
fn the_last_starts_of_the_own_store_are_remembered() {
    let files = RecordedFiles::default();
    for epoch in 1..=40 {
        open(&files).unwrap().begin(Epoch(epoch)).unwrap();
    }
    let incarnations = open(&files).unwrap().incarnations();
    let epochs: Vec<_> = incarnations.iter().map(|incarnation| incarnation.epoch.0).collect();
    assert_eq!(epochs, (9..=40).collect::<Vec<_>>());
    assert_ne!(incarnations[0].boot, incarnations[1].boot);
}

/// A list of the format before starts were remembered.
#[test]
fn a_list_of_the_former_format_is_read() {
    let files = RecordedFiles::default();
    let list = encode(&BTreeMap::from([(N2, (20_u128, "a:1".to_owned()))])).unwrap();
    let mut bytes = [&b"RAFTPEE1"[..], &1_u32.to_le_bytes(), &(list.len() as u32).to_le_bytes(), &list].concat();
    bytes.extend(xxh3_128(&bytes).to_le_bytes());
    files.create(&folder().join(FILE_NAME)).unwrap().write_at(0, &bytes).unwrap();
    assert_eq!(open(&files).unwrap().list(), [(N2, met(20, "a:1"))]);
}

#[test]
fn a_peer_that_is_known_already_writes_nothing() {
    let files = RecordedFiles::default();
    let known = open(&files).unwrap();
    known.remember(N2, &met(20, "a:1")).unwrap();
    let before = files.steps();
    known.remember(N2, &met(20, "a:1")).unwrap();
    known.remember(N2, &met(21, "a:1")).unwrap();
    assert_eq!(files.steps(), before);
}

#[test]
fn a_crash_leaves_the_list_as_it_was_or_as_it_was_to_be_and_never_less_than_was_told() {
    let files = RecordedFiles::default();
    let known = open(&files).unwrap();
    // Steps after which the caller had been told, and what is known from then on.
    let mut told = vec![(0, known.list())];
    for (node, store) in [(N2, 20), (N3, 30), (NodeId(4), 40)] {
        known.remember(node, &met(store, "a:1")).unwrap();
        told.push((files.steps(), known.list()));
    }
    for steps in 0..=files.steps() {
        let at_least = told.iter().rposition(|(when, _)| *when <= steps).unwrap();
        let allowed: Vec<_> = told.iter().skip(at_least).take(2).map(|(_, list)| list.clone()).collect();
        for disk in files.crashes(steps) {
            let found = open(&disk).unwrap().list();
            assert!(allowed.contains(&found), "after {steps} steps: {found:?}");
        }
        // What a process found after the death of another stays, also when the power goes then.
        let dead = files.death(steps);
        let found = open(&dead).unwrap().list();
        for disk in dead.crashes(dead.steps()) {
            assert_eq!(open(&disk).unwrap().list(), found, "after {steps} steps");
        }
    }
}

#[test]
fn every_flipped_bit_is_noticed_and_told_with_what_to_do() {
    let files = RecordedFiles::default();
    open(&files).unwrap().remember(N2, &met(20, "a:1")).unwrap();
    let path = folder().join(FILE_NAME);
    let mut bytes = [0; 4096];
    let length = files.open(&path).unwrap().read_at(0, &mut bytes).unwrap();
    for offset in 0..length {
        files.rot(&path, offset);
        match open(&files).unwrap_err() {
            StorageError::Corrupt { why, .. } => {
                assert!(why.contains("restore it from a backup, or remove it"), "{why}");
            }
            StorageError::NewerFormat { .. } => assert!((8..12).contains(&offset), "{offset}"),
            error => panic!("{error}"),
        }
        files.rot(&path, offset);
    }
    assert_eq!(open(&files).unwrap().list().len(), 1);
}
