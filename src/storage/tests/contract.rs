//! Tests that run against both built-in stores, with and without injected disk faults, and tests of
//! the in-memory store's simulated crashes.

use std::io::{Cursor, Read};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

use crate::machine::Frozen;
use crate::raft::{Base, Configuration, Digest, Entry, Epoch, Index, LogPosition, Persist, SnapshotMeta};
use crate::storage::contract::model::{Log, identity, load, put, write_body};
use crate::storage::faults::{DiskRules, Failure, Kind, Stall, Survival, TornTail, When};
use crate::storage::faulty::{FaultHandle, Faulty};
use crate::storage::fjall::{FjallOptions, FjallStorage};
use crate::storage::memory::{MemoryDisk, MemoryStorage};
use crate::storage::{Identity, Loaded, Snapshots, Storage, StorageError, contract};

/// A location where a store can be opened repeatedly.
trait Fixture {
    fn open_as(&self, identity: &Identity) -> Result<Box<dyn Storage>, StorageError>;

    fn open(&self) -> Box<dyn Storage> {
        self.open_as(&identity()).unwrap()
    }
}

struct Memory(MemoryDisk);

impl Fixture for Memory {
    fn open_as(&self, identity: &Identity) -> Result<Box<dyn Storage>, StorageError> {
        Ok(Box::new(self.0.open(identity)?))
    }
}

struct OnDisk(tempfile::TempDir);

impl Fixture for OnDisk {
    fn open_as(&self, identity: &Identity) -> Result<Box<dyn Storage>, StorageError> {
        let options = FjallOptions { min_free_bytes: 0, ..FjallOptions::default() };
        Ok(Box::new(FjallStorage::open(&self.0.path().join("node-1"), identity, options)?))
    }
}

macro_rules! for_every_store {
    ($($test:ident),* $(,)?) => {
        mod memory {
            $(#[test]
            fn $test() {
                super::$test(&super::Memory(crate::storage::memory::MemoryDisk::new()));
            })*
        }
        mod fjall {
            $(#[test]
            fn $test() {
                super::$test(&super::OnDisk(crate::support::node_dirs::temp_root()));
            })*
        }
    };
}

for_every_store!(
    store_rejects_second_vote_in_same_term_and_decreasing_term,
    invalid_write_poisons_store,
    injected_error_poisons_store,
    different_membership_is_rejected,
    injected_failure_keeps_acknowledged_writes,
    full_disk_keeps_acknowledged_writes,
    stalled_write_resumes_when_healed,
);

fn store_rejects_second_vote_in_same_term_and_decreasing_term(fixture: &dyn Fixture) {
    let mut log = Log::default();
    let mut store = fixture.open();
    put(store.as_mut(), &[log.vote(5, Some(2))]);
    let kept = log.clone();
    assert!(store.persist(&[log.vote(5, Some(3))]).is_err());
    drop(store);
    kept.assert_is(&load(fixture.open().as_mut()));
    let mut store = fixture.open();
    assert!(store.persist(&[log.vote(4, None)]).is_err());
    drop(store);
    kept.assert_is(&load(fixture.open().as_mut()));
}

fn invalid_write_poisons_store(fixture: &dyn Fixture) {
    let mut log = Log::default();
    put(fixture.open().as_mut(), &[log.append(1, 5, 10)]);
    let mut gap = log.clone();
    gap.append(1, 1, 1);
    let mut other = Log::default();
    other.append(1, 4, 11);
    let no_such_snapshot = {
        let mut far = log.clone();
        far.append(1, 5, 1);
        let meta = far.meta(10, b"");
        far.take_snapshot(&meta, 5)
    };
    let beyond =
        Persist { compact_to: Some(Base { position: LogPosition::new(9, 1), ..Base::default() }), ..log.persist() };
    for (what, write) in [
        ("a gap", gap.append(1, 1, 1)),
        ("another history", other.append(1, 2, 1)),
        ("a falling term", log.clone().append(0, 1, 1)),
        ("a snapshot beyond the log", no_such_snapshot),
        ("compaction beyond the log", beyond),
    ] {
        let mut store = fixture.open();
        assert!(store.persist(&[write]).is_err(), "{what} is accepted");
        assert!(matches!(store.persist(&[log.clone().append(1, 1, 1)]), Err(StorageError::Poisoned(_))), "{what}");
        drop(store);
        log.assert_is(&load(fixture.open().as_mut()));
    }
}

fn no_sleep() -> crate::storage::faulty::Sleep {
    Arc::new(|_| {})
}

fn failing(kind: Kind, nth: u64) -> DiskRules {
    DiskRules { failures: vec![Failure { kind, when: When::Nth(nth) }], ..DiskRules::default() }
}

struct Boxed(Box<dyn Storage>);

impl Storage for Boxed {
    fn load(&mut self) -> Result<Loaded, StorageError> {
        self.0.load()
    }
    fn persist(&mut self, writes: &[Persist]) -> Result<(), StorageError> {
        self.0.persist(writes)
    }
    fn end_quarantine(&mut self) -> Result<(), StorageError> {
        self.0.end_quarantine()
    }
    fn snapshots(&self) -> Arc<dyn Snapshots> {
        self.0.snapshots()
    }
}

fn injected_error_poisons_store(fixture: &dyn Fixture) {
    let mut log = Log::default();
    let faults = FaultHandle::new(1);
    let mut store = Faulty::new(Boxed(fixture.open()), faults.clone(), no_sleep());
    put(&mut store, &[log.append(1, 1, 10)]);
    faults.set_rules(failing(Kind::Sync, 1));
    assert!(matches!(store.persist(&[log.clone().append(1, 1, 10)]), Err(StorageError::Injected(_))));
    faults.heal();
    assert!(matches!(store.persist(&[log.clone().append(1, 1, 10)]), Err(StorageError::Poisoned(_))));
    assert!(store.end_quarantine().is_err());
}

/// Opening a store with a different membership must fail. Nodes that disagree about the membership
/// could elect two leaders.
fn different_membership_is_rejected(fixture: &dyn Fixture) {
    drop(fixture.open());
    for members in [&[1][..], &[1, 2], &[1, 2, 4], &[1, 2, 3, 4]] {
        let configuration = Configuration::new(members.iter().map(|id| crate::raft::NodeId(*id)));
        match fixture.open_as(&Identity { configuration, ..identity() }).err() {
            Some(error @ StorageError::OtherMembers { .. }) => {
                assert!(error.to_string().contains("n1, n2, n3"), "{error}");
            }
            other => panic!("{members:?}: {other:?}"),
        }
    }
    assert_eq!(load(fixture.open().as_mut()).epoch, Epoch(2), "a rejected open must not increment the epoch");
}

/// Appends entries until the disk fails, then checks that recovery yields the acknowledged entries
/// and at most one more.
fn write_until_failure(fixture: &dyn Fixture, rules: DiskRules, seed: u64) {
    let faults = FaultHandle::new(seed);
    let mut store = Faulty::new(Boxed(fixture.open()), faults.clone(), no_sleep());
    let found = load(&mut store);
    let mut log = Log { entries: found.entries, hard_state: found.hard_state, ..Log::default() };
    faults.set_rules(rules);
    let mut acknowledged = log.clone();
    loop {
        let write = log.append(1, 1, 100);
        if store.persist(&[write]).is_err() {
            break;
        }
        acknowledged = log.clone();
        assert!(log.entries.len() < 500, "the fault was never triggered");
    }
    drop(store);
    let recovered = load(fixture.open().as_mut());
    if recovered.entries.len() == acknowledged.entries.len() {
        acknowledged.assert_is(&recovered);
    } else {
        log.assert_is(&recovered);
    }
}

fn injected_failure_keeps_acknowledged_writes(fixture: &dyn Fixture) {
    for (seed, kind) in [(1, Kind::Write), (2, Kind::Sync), (3, Kind::Sync), (4, Kind::Sync)] {
        write_until_failure(fixture, failing(kind, 3 + seed), seed);
    }
    let rare = Failure { kind: Kind::Sync, when: When::PerMillion(100_000) };
    write_until_failure(fixture, DiskRules { failures: vec![rare], ..DiskRules::default() }, 9);
}

fn full_disk_keeps_acknowledged_writes(fixture: &dyn Fixture) {
    write_until_failure(fixture, DiskRules { space_bytes: Some(5_000), ..DiskRules::default() }, 1);
}

fn stalled_write_resumes_when_healed(fixture: &dyn Fixture) {
    let mut log = Log::default();
    let faults = FaultHandle::new(1);
    let handle = faults.clone();
    let slept = Arc::new(std::sync::Mutex::new(Vec::new()));
    let sleeps = Arc::clone(&slept);
    let sleep = Arc::new(move |time: Duration| {
        let mut sleeps = sleeps.lock().unwrap();
        sleeps.push(time);
        if sleeps.len() == 10 {
            handle.set_rules(DiskRules { latency_us: 7, stall: Some(Stall::OnceUs(100)), ..DiskRules::default() });
        }
    });
    let mut store = Faulty::new(Boxed(fixture.open()), faults.clone(), sleep);
    faults.set_rules(DiskRules { stall: Some(Stall::UntilHealed), ..DiskRules::default() });
    put(&mut store, &[log.append(1, 1, 10)]);
    let slept = slept.lock().unwrap().clone();
    assert_eq!(slept[10..], [Duration::from_micros(107), Duration::from_micros(7)], "a write, then a sync");

    faults.set_rules(DiskRules { stall: Some(Stall::UntilHealed), ..DiskRules::default() });
    faults.abandon();
    assert!(matches!(store.persist(&[log.clone().append(1, 1, 10)]), Err(StorageError::Injected(_))));
    drop(store);
    log.assert_is(&load(fixture.open().as_mut()));
}

#[test]
fn memory_disk_crash_loses_unsynced_writes() {
    let disk = MemoryDisk::new();
    let mut log = Log::default();
    let mut store = disk.open(&identity()).unwrap();
    put(&mut store, &[log.vote(1, Some(1)), log.append(1, 2, 10)]);
    let synced = log.clone();
    let writes = [log.append(1, 1, 10), log.vote(2, Some(3)), log.append(2, 1, 10)];
    for write in &writes {
        store.write(std::slice::from_ref(write)).unwrap();
    }
    assert_eq!(disk.unsynced(), 3);

    disk.crash(|_| Survival::Lost);
    assert!(
        matches!(store.persist(&[log.append(2, 1, 10)]), Err(StorageError::Poisoned(_))),
        "the handle should be unusable after the crash"
    );
    drop(store);
    let mut store = disk.open(&identity()).unwrap();
    synced.assert_is(&load(&mut store));

    // The first write survives. The second is torn, so only its vote survives. The third is lost
    // because it follows a torn write.
    for write in &writes {
        store.write(std::slice::from_ref(write)).unwrap();
    }
    disk.crash(|position| [Survival::Kept, Survival::Torn, Survival::Kept][position]);
    let recovered = load(&mut disk.open(&identity()).unwrap());
    let mut expected = synced;
    expected.append(1, 1, 10);
    expected.vote(2, Some(3));
    expected.assert_is(&recovered);
}

#[test]
fn memory_store_recovers_prefix_of_writes_after_crash() {
    let rules = DiskRules {
        torn_tail: TornTail { lost_per_million: 200_000, torn_per_million: 200_000 },
        ..DiskRules::default()
    };
    for seed in 0..200 {
        let mut faults = crate::storage::faults::DiskFaults::new(seed);
        faults.set_rules(rules.clone());
        let disk = MemoryDisk::new();
        let mut store = disk.open(&identity()).unwrap();
        let mut log = Log::default();
        let mut states = vec![log.clone()];
        let mut acknowledged = 0;
        for step in 0..12 {
            let write = if step % 5 == 4 { log.replace(log.last().index.0, step, 1) } else { log.append(step, 2, 8) };
            store.write(&[write]).unwrap();
            states.push(log.clone());
            if (seed + step) % 3 == 0 {
                store.sync().unwrap();
                acknowledged = states.len() - 1;
            }
        }
        let outcomes = faults.crash(disk.unsynced());
        disk.crash(|position| outcomes[position]);
        let recovered = load(&mut disk.open(&identity()).unwrap());
        let survived = acknowledged + outcomes.iter().take_while(|outcome| **outcome == Survival::Kept).count();
        states[survived].assert_is(&recovered);
    }
}

#[test]
fn memory_store_reports_lost_entries_corrupt_entries_and_lost_vote() {
    let filled = || {
        let disk = MemoryDisk::new();
        let mut log = Log::default();
        put(&mut disk.open(&identity()).unwrap(), &[log.vote(1, None), log.append(1, 9, 10)]);
        (disk, log)
    };
    let reload = |disk: &MemoryDisk| load(&mut disk.open(&identity()).unwrap());

    let (disk, log) = filled();
    disk.lose_synced_from(Index(6));
    let recovered = reload(&disk);
    assert_eq!(recovered.entries, log.entries[..5]);
    assert_eq!(recovered.quarantine.as_deref(), Some("the log ends at 5@1, it was promised up to 9@1"));
    let mut store = disk.open(&identity()).unwrap();
    let recovered = load(&mut store);
    assert!(recovered.quarantine.is_some(), "a restart should not end the quarantine");
    put(&mut store, &[Persist { entries: log.entries[5..].to_vec().into(), ..log.clone().persist() }]);
    store.end_quarantine().unwrap();
    drop(store);
    log.assert_is(&reload(&disk));

    let (disk, log) = filled();
    disk.rot_entry(Index(3));
    let recovered = reload(&disk);
    assert_eq!(recovered.entries, log.entries[..2]);
    assert!(recovered.quarantine.is_some_and(|reason| reason.contains("the chain breaks at entry 3@1")));

    let (disk, _) = filled();
    disk.lose_fence();
    assert!(matches!(disk.open(&identity()), Err(StorageError::Amnesia { .. })));
}

#[test]
fn memory_store_rejects_corrupt_snapshot() {
    let disk = MemoryDisk::new();
    let mut log = Log::default();
    let mut store = disk.open(&identity()).unwrap();
    put(&mut store, &[log.append(1, 9, 10)]);
    let meta = log.meta(5, b"body");
    write_body(&store, meta.last, b"body");
    put(&mut store, &[log.take_snapshot(&meta, 5)]);
    disk.rot_snapshots();
    assert!(store.snapshots().open(&meta).is_err());
    drop(store);
    let recovered = load(&mut disk.open(&identity()).unwrap());
    assert_eq!((recovered.snapshot, recovered.entries), (None, Vec::<Entry>::new()));
    assert!(recovered.quarantine.is_some());
}

#[test]
fn memory_store_passes_storage_contract_tests() {
    contract::check(MemoryDisk::new, MemoryDisk::open);
}

#[test]
#[ignore = "slow"]
fn fjall_store_passes_storage_contract_tests() {
    let options = || FjallOptions { min_free_bytes: 0, ..FjallOptions::default() };
    for form in crate::support::node_dirs::Form::BOTH {
        contract::check(crate::support::node_dirs::temp_root, |root, identity| {
            Ok(form.apply(FjallStorage::open(&root.path().join("node"), identity, options())?))
        });
    }
}

#[test]
#[should_panic = "assertion"]
fn non_persistent_store_fails_storage_contract_tests() {
    contract::check(|| (), |(), identity| MemoryDisk::new().open(identity));
}

/// A deliberately flawed store. With `Some(id)`, it always reports that store ID. With `None`, it
/// skips the verification of snapshots.
struct Flawed(MemoryStorage, Option<u128>);

struct Unverified(Arc<dyn Snapshots>);

impl Storage for Flawed {
    fn load(&mut self) -> Result<Loaded, StorageError> {
        self.0.load().map(|loaded| Loaded { store: self.1.unwrap_or(loaded.store), ..loaded })
    }

    fn persist(&mut self, writes: &[Persist]) -> Result<(), StorageError> {
        self.0.persist(writes)
    }

    fn end_quarantine(&mut self) -> Result<(), StorageError> {
        self.0.end_quarantine()
    }

    fn snapshots(&self) -> Arc<dyn Snapshots> {
        if self.1.is_some() { self.0.snapshots() } else { Arc::new(Unverified(self.0.snapshots())) }
    }
}

impl Snapshots for Unverified {
    fn write(&self, last: LogPosition, body: Frozen) -> Result<(u64, Digest), StorageError> {
        self.0.write(last, body)
    }

    fn read(&self, meta: &SnapshotMeta, offset: u64, length: usize) -> Result<Bytes, StorageError> {
        self.0.read(meta, offset, length)
    }

    fn open(&self, meta: &SnapshotMeta) -> Result<Box<dyn Read + Send>, StorageError> {
        Ok(Box::new(Cursor::new(self.read(meta, 0, usize::MAX)?)))
    }
}

#[test]
#[should_panic(expected = "random ID")]
fn store_with_non_random_id_fails_contract_tests() {
    contract::check(MemoryDisk::new, |disk, identity| Ok(Flawed(disk.open(identity)?, Some(7))));
}

#[test]
#[should_panic(expected = "checksum does not match")]
fn store_that_skips_snapshot_verification_fails_contract_tests() {
    contract::check(MemoryDisk::new, |disk, identity| Ok(Flawed(disk.open(identity)?, None)));
}
