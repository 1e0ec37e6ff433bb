//! Tests for an implementation of [`Storage`].
//!
//! They write logs, votes and snapshots, reopen the store, and compare what it loads. They also
//! check store IDs, epochs, locking, ownership and the verification of snapshot bodies.
//!
//! These tests cannot cut the power or damage your files, so test two things yourself. Writes must
//! survive a power failure once `persist` returns. A store that has lost entries must report a
//! quarantine on every load until `end_quarantine` is called.
//!
//! ```
//! use raft_tui::storage::memory::MemoryDisk;
//!
//! raft_tui::storage::contract::check(MemoryDisk::new, |disk, identity| disk.open(identity));
//! ```

#[doc(hidden)]
pub mod model;

use super::preloaded::Preloaded;
use super::{Identity, Storage, StorageError};
use crate::raft::rng::Rng;
use crate::raft::{Base, Digest, Epoch, Index, LogPosition, SnapshotMeta};
use model::{Log, identity, load, put, read_body, write_body};

/// Runs all tests. For each, `create` makes an empty location such as a temporary directory, and
/// `open` opens the store there, creating it the first time.
///
/// # Panics
///
/// Panics at the first violation of the contract.
pub fn check<L, S: Storage + 'static>(create: impl Fn() -> L, open: impl Fn(&L, &Identity) -> Result<S, StorageError>) {
    for case in CASES {
        let location = create();
        case(&Fixture(&|identity| Preloaded::new(Box::new(open(&location, identity)?))));
    }
    let [first, second] = [create(), create()].map(|location| {
        open(&location, &identity()).and_then(|mut store| store.load()).expect("a new store should load").store
    });
    assert_ne!(first, second, "each new store must get a random ID");
}

struct Fixture<'a>(&'a dyn Fn(&Identity) -> Result<Preloaded, StorageError>);

impl Fixture<'_> {
    fn open_as(&self, identity: &Identity) -> Result<Preloaded, StorageError> {
        self.0(identity)
    }

    fn open(&self) -> Box<dyn Storage> {
        Box::new(self.open_as(&identity()).expect("the store should open"))
    }
}

const CASES: &[fn(&Fixture<'_>)] = &[
    store_id_is_stable,
    new_store_is_empty,
    entries_survive_reopen,
    batch_is_applied_in_order,
    log_suffix_is_replaced,
    term_and_vote_survive_reopen,
    snapshot_compacts_log,
    local_snapshot_overrides_partial_transfer,
    installed_snapshot_replaces_log,
    installed_snapshot_drops_later_entries,
    epoch_increments_on_open,
    open_store_is_locked,
    wrong_identity_is_rejected,
    body_is_read_in_chunks,
    open_verifies_body,
    body_spans_several_writes,
    ending_quarantine_keeps_data,
    random_history_survives_reopen,
];

fn new_store_is_empty(fixture: &Fixture<'_>) {
    let recovered = load(fixture.open().as_mut());
    Log::default().assert_is(&recovered);
    assert_eq!(recovered.epoch, Epoch(1));
}

fn entries_survive_reopen(fixture: &Fixture<'_>) {
    let mut log = Log::default();
    let mut store = fixture.open();
    load(store.as_mut());
    put(store.as_mut(), &[log.vote(1, Some(1))]);
    put(store.as_mut(), &[log.append(1, 3, 100)]);
    put(store.as_mut(), &[log.append(1, 1, 0)]);
    put(store.as_mut(), &[]);
    drop(store);
    let mut store = fixture.open();
    log.assert_is(&load(store.as_mut()));
    put(store.as_mut(), &[log.append(2, 2, 70_000)]);
    drop(store);
    log.assert_is(&load(fixture.open().as_mut()));
}

fn batch_is_applied_in_order(fixture: &Fixture<'_>) {
    let mut log = Log::default();
    let mut store = fixture.open();
    let group = [
        log.vote(1, None),
        log.append(1, 4, 10),
        log.replace(3, 2, 1),
        log.vote(2, Some(2)),
        log.replace(2, 3, 5),
        log.append(3, 1, 5),
    ];
    put(store.as_mut(), &group);
    drop(store);
    log.assert_is(&load(fixture.open().as_mut()));
}

fn log_suffix_is_replaced(fixture: &Fixture<'_>) {
    let mut log = Log::default();
    let mut store = fixture.open();
    put(store.as_mut(), &[log.append(1, 9, 10)]);
    put(store.as_mut(), &[log.replace(4, 2, 2)]);
    drop(store);
    let mut store = fixture.open();
    log.assert_is(&load(store.as_mut()));
    assert_eq!(log.last().index, Index(5));
    let write = log.replace(3, 2, 0);
    put(store.as_mut(), &[write]);
    drop(store);
    let mut store = fixture.open();
    let recovered = load(store.as_mut());
    log.assert_is(&recovered);
    assert_eq!(recovered.entries.len(), 2);
}

fn term_and_vote_survive_reopen(fixture: &Fixture<'_>) {
    let mut log = Log::default();
    for (term, vote) in [(1, None), (1, Some(3)), (4, None), (5, Some(1))] {
        let mut store = fixture.open();
        load(store.as_mut());
        put(store.as_mut(), &[log.vote(term, vote)]);
        drop(store);
        log.assert_is(&load(fixture.open().as_mut()));
    }
}

fn snapshot_compacts_log(fixture: &Fixture<'_>) {
    let mut log = Log::default();
    let mut store = fixture.open();
    put(store.as_mut(), &[log.append(1, 20, 10)]);
    let meta = log.meta(15, b"first body");
    assert_eq!(write_body(store.as_ref(), meta.last, b"first body"), (meta.size_bytes, meta.checksum));
    put(store.as_mut(), &[log.take_snapshot(&meta, 10)]);
    drop(store);

    let mut store = fixture.open();
    let recovered = load(store.as_mut());
    log.assert_is(&recovered);
    assert_eq!(recovered.entries.first().map(|entry| entry.index), Some(Index(11)), "the tail is kept");
    assert_eq!(read_body(store.as_ref(), &meta), b"first body");

    put(store.as_mut(), &[log.append(2, 10, 10)]);
    let newer = log.meta(30, b"second");
    write_body(store.as_ref(), newer.last, b"second");
    put(store.as_mut(), &[log.take_snapshot(&newer, 30)]);
    drop(store);
    let mut store = fixture.open();
    let recovered = load(store.as_mut());
    log.assert_is(&recovered);
    assert_eq!(recovered.entries, []);
    assert_eq!(read_body(store.as_ref(), &newer), b"second");
    assert!(store.snapshots().open(&meta).is_err(), "the older body is gone");
    put(store.as_mut(), &[log.append(2, 3, 10)]);
    drop(store);
    log.assert_is(&load(fixture.open().as_mut()));
}

fn local_snapshot_overrides_partial_transfer(fixture: &Fixture<'_>) {
    let mut log = Log::default();
    let mut store = fixture.open();
    load(store.as_mut());
    put(store.as_mut(), &[log.append(1, 10, 10)]);
    let meta = log.meta(10, b"all of it");
    put(store.as_mut(), &[log.receive(meta.last, b"all")]);
    write_body(store.as_ref(), meta.last, b"all of it");
    put(store.as_mut(), &[log.take_snapshot(&meta, 5)]);
    assert_eq!(read_body(store.as_ref(), &meta), b"all of it");
    drop(store);
    let mut store = fixture.open();
    log.assert_is(&load(store.as_mut()));
    assert_eq!(read_body(store.as_ref(), &meta), b"all of it");
}

fn installed_snapshot_replaces_log(fixture: &Fixture<'_>) {
    let mut leader_log = Log::default();
    leader_log.append(3, 50, 10);
    let meta = leader_log.meta(40, b"theirs");
    let mut log = Log::default();
    let mut store = fixture.open();
    put(store.as_mut(), &[log.append(1, 10, 10)]);
    put(store.as_mut(), &[log.install(&meta, b"theirs")]);
    put(store.as_mut(), &[log.append(3, 2, 10)]);
    drop(store);
    let mut store = fixture.open();
    log.assert_is(&load(store.as_mut()));
    assert_eq!(read_body(store.as_ref(), &meta), b"theirs");
}

fn installed_snapshot_drops_later_entries(fixture: &Fixture<'_>) {
    let mut leader_log = Log::default();
    leader_log.append(3, 50, 10);
    let meta = leader_log.meta(5, b"theirs");
    let mut log = Log::default();
    let mut store = fixture.open();
    put(store.as_mut(), &[log.append(1, 10, 10)]);
    put(store.as_mut(), &[log.install(&meta, b"theirs")]);
    drop(store);
    let mut store = fixture.open();
    log.assert_is(&load(store.as_mut()));
    put(store.as_mut(), &[log.append(3, 1, 10)]);
    drop(store);
    log.assert_is(&load(fixture.open().as_mut()));
}

fn epoch_increments_on_open(fixture: &Fixture<'_>) {
    for incarnation in 1..=4 {
        assert_eq!(load(fixture.open().as_mut()).epoch, Epoch(incarnation));
    }
}

fn open_store_is_locked(fixture: &Fixture<'_>) {
    let store = fixture.open();
    assert!(matches!(fixture.open_as(&identity()), Err(StorageError::Locked { .. })));
    drop(store);
    assert!(fixture.open_as(&identity()).is_ok());
}

fn wrong_identity_is_rejected(fixture: &Fixture<'_>) {
    let mut log = Log::default();
    put(fixture.open().as_mut(), &[log.append(1, 1, 10)]);
    let other_node = Identity { node: crate::raft::NodeId(2), ..identity() };
    let other_cluster = Identity { cluster: 2, ..identity() };
    for other in [other_node, other_cluster] {
        assert!(matches!(fixture.open_as(&other), Err(StorageError::WrongIdentity { .. })));
    }
    let recovered = load(fixture.open().as_mut());
    log.assert_is(&recovered);
    assert_eq!(recovered.epoch, Epoch(2), "a rejected open must not increment the epoch");
}

fn body_is_read_in_chunks(fixture: &Fixture<'_>) {
    let mut log = Log::default();
    let mut store = fixture.open();
    put(store.as_mut(), &[log.append(1, 2, 10)]);
    let meta = log.meta(2, b"0123456789");
    write_body(store.as_ref(), meta.last, b"0123456789");
    put(store.as_mut(), &[log.take_snapshot(&meta, 2)]);
    let snapshots = store.snapshots();
    let read = |offset, length| snapshots.read(&meta, offset, length).expect("the body should be readable");
    assert_eq!(read(0, 4), "0123");
    assert_eq!(read(4, 100), "456789");
    assert_eq!(read(10, 5), "");
    assert_eq!(read(99, 5), "");
    // Writing a newer snapshot must not interrupt the transfer of an older one to a follower.
    put(store.as_mut(), &[log.append(1, 1, 10)]);
    let newer = log.meta(3, b"x");
    write_body(store.as_ref(), newer.last, b"x");
    assert_eq!(read(4, 1), "4");
}

/// Writes a seeded random history of appends, truncations, votes, snapshots and snapshot installs,
/// and reopens the store at random points to check what it loads.
fn random_history_survives_reopen(fixture: &Fixture<'_>) {
    let mut log = Log::default();
    let mut rng = Rng::new(20_261_122);
    let mut term = 1;
    let mut store = fixture.open();
    for step in 0..300 {
        let mut group = Vec::new();
        let mut bodies = Vec::new();
        for _ in 0..=rng.below(3) {
            let length = log.entries.len() as u64;
            group.push(match rng.below(10) {
                0..5 => log.append(term, 1 + rng.below(6) as usize, rng.below(300) as usize),
                5 if length > 2 => {
                    term += 1;
                    let from = log.last().index.0 - rng.below(length.min(5));
                    log.replace(from, term, rng.below(4) as usize)
                }
                6 => {
                    term += 1;
                    log.vote(term, rng.chance(1, 2).then_some(2))
                }
                7 if length > 4 => {
                    let at = log.entries[rng.below(length) as usize].index.0;
                    let newest = log.snapshot.as_ref().map_or(0, |meta| meta.last.index.0);
                    if at <= newest {
                        continue;
                    }
                    let meta = log.meta(at, b"ours");
                    bodies.push(meta.last);
                    let compact_to = log.base.position.index.0 + rng.below(at - log.base.position.index.0) + 1;
                    log.take_snapshot(&meta, compact_to)
                }
                8 if rng.chance(1, 4) => {
                    term += 1;
                    let ahead = log.last().index.0.saturating_sub(3) + rng.below(9);
                    let newest = log.snapshot.as_ref().map_or(0, |meta| meta.last.index.0);
                    let mut leader_log = Log {
                        base: Base { position: LogPosition::new(ahead.max(newest), term), ..log.base },
                        ..Log::default()
                    };
                    leader_log.append(term, 1, 1);
                    let meta = leader_log.meta(ahead.max(newest) + 1, b"theirs");
                    log.install(&meta, b"theirs")
                }
                _ => log.vote(log.hard_state.current_term.0 + 1, None),
            });
            term = term.max(log.hard_state.current_term.0);
        }
        for last in bodies {
            write_body(store.as_ref(), last, b"ours");
        }
        put(store.as_mut(), &group);
        if rng.chance(1, 10) {
            drop(store);
            store = fixture.open();
            let loaded = store.load().expect("the store should load");
            log.assert_is(&loaded.recovered);
            assert!(loaded.notes.is_empty(), "step {step}: {:?}", loaded.notes);
        }
    }
    assert!(log.base.position.index.0 > 100, "{}", log.base.position);
}

fn store_id_is_stable(fixture: &Fixture<'_>) {
    let id = || fixture.open().load().expect("the store should load").store;
    assert_eq!(id(), id(), "the store ID must survive reopening");
    assert_ne!(id(), 0, "the store ID must not be zero");
}

fn open_verifies_body(fixture: &Fixture<'_>) {
    let mut log = Log::default();
    let mut store = fixture.open();
    put(store.as_mut(), &[log.append(1, 3, 10)]);
    let meta = log.meta(2, b"body");
    let missing = log.meta(3, b"body");
    write_body(store.as_ref(), meta.last, b"body");
    put(store.as_mut(), &[log.take_snapshot(&meta, 1)]);
    for (field, wrong) in [
        ("checksum", SnapshotMeta { checksum: Digest(meta.checksum.0 ^ 1), ..meta.clone() }),
        ("size", SnapshotMeta { size_bytes: meta.size_bytes + 1, ..meta.clone() }),
        ("size", SnapshotMeta { size_bytes: meta.size_bytes - 1, ..meta.clone() }),
    ] {
        let is_refused = matches!(store.snapshots().open(&wrong), Err(StorageError::Corrupt { .. }));
        assert!(is_refused, "`Snapshots::open` must return `Corrupt` if the {field} does not match");
    }
    assert!(store.snapshots().open(&missing).is_err(), "`Snapshots::open` must fail if the body is missing");
    write_body(store.as_ref(), missing.last, b"newer");
    assert_eq!(read_body(store.as_ref(), &meta), b"body", "writing a body must keep the previous one");
}

fn body_spans_several_writes(fixture: &Fixture<'_>) {
    let mut leader_log = Log::default();
    leader_log.append(1, 5, 10);
    let meta = leader_log.meta(5, b"theirs");
    let mut log = Log::default();
    let mut store = fixture.open();
    put(store.as_mut(), &[log.receive(meta.last, b"an abandoned attempt")]);
    put(store.as_mut(), &[log.receive(meta.last, b"the")]);
    let mut rest = log.install(&meta, b"theirs");
    rest.pieces.remove(0);
    put(store.as_mut(), &[rest]);
    assert_eq!(read_body(store.as_ref(), &meta), b"theirs", "offset 0 must start a new body");
}

fn ending_quarantine_keeps_data(fixture: &Fixture<'_>) {
    let mut log = Log::default();
    let mut store = fixture.open();
    put(store.as_mut(), &[log.vote(1, Some(1)), log.append(1, 3, 10)]);
    store.settle().and_then(|()| store.idle()).expect("`settle` and `idle` should succeed");
    store.end_quarantine().expect("`end_quarantine` should succeed on an undamaged store");
    put(store.as_mut(), &[log.append(1, 1, 10)]);
    drop(store);
    log.assert_is(&load(fixture.open().as_mut()));
}
