//! Interrupts the on-disk store after each file operation, while opening and during every kind of
//! write. Recovery must yield the acknowledged writes, plus at most the write in progress. An
//! interruption must never look like data loss: if it causes a quarantine, the store writes its
//! files in the wrong order.

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, LazyLock, Mutex};
use std::time::Instant;
use std::{fs, io};

use crate::raft::{Persist, Recovered};
use crate::storage::contract::model::{Log, identity, put};
use crate::storage::files::{FileHandle, Files, OsFiles};
use crate::storage::fjall::{FjallOptions, FjallStorage};
use crate::storage::{Storage, StorageError};
use crate::support::node_dirs::{Form, copy, find_in, journal_bytes, options, recover, temp_root};
use crate::util::sweep::sample;

/// The number of file operations that succeed before a simulated power failure.
#[derive(Clone, Debug)]
struct Budget {
    remaining: Arc<AtomicI64>,
    /// Whether the failing write is torn rather than lost entirely.
    torn: bool,
}

impl Budget {
    fn new(changes: i64, torn: bool) -> Self {
        Self { remaining: Arc::new(AtomicI64::new(changes)), torn }
    }

    fn unlimited() -> Self {
        Self::new(1_000, false)
    }

    fn is_spent(&self) -> bool {
        self.remaining.load(Ordering::Relaxed) < 0
    }

    fn files(&self) -> GatedFiles {
        let remaining = Arc::clone(&self.remaining);
        let kind = if self.torn { io::ErrorKind::WriteZero } else { io::ErrorKind::Other };
        GatedFiles::new(move |_| if remaining.fetch_sub(1, Ordering::Relaxed) > 0 { Ok(()) } else { Err(kind.into()) })
    }
}

fn open_with(dir: &Path, budget: &Budget) -> Result<FjallStorage, StorageError> {
    FjallStorage::open(dir, &identity(), FjallOptions { files: Arc::new(budget.files()), ..options() })
}

/// Returns one write of each kind. Each tuple holds the snapshot body to write first (if any), the
/// write, and the expected log afterwards.
fn script() -> Vec<(Option<Vec<u8>>, Persist, Log)> {
    let mut log = Log::default();
    let mut steps = Vec::new();
    let mut step =
        |body: Option<&[u8]>, write: Persist, log: &Log| steps.push((body.map(<[u8]>::to_vec), write, log.clone()));
    let write = log.vote(1, Some(1));
    step(None, write, &log);
    let write = log.append(1, 12, 30);
    step(None, write, &log);
    let write = Persist { hard_state: log.vote(2, None).hard_state, ..log.replace(9, 2, 2) };
    step(None, write, &log);
    let write = log.replace(10, 2, 0);
    step(None, write, &log);
    let meta = log.meta(8, b"eight");
    let write = log.take_snapshot(&meta, 5);
    step(Some(b"eight"), write, &log);
    let write = log.append(2, 4, 30);
    step(None, write, &log);
    let mut leader_log = Log::default();
    leader_log.append(3, 30, 10);
    let meta = leader_log.meta(11, b"eleven");
    let write = Persist { hard_state: log.vote(3, None).hard_state, ..log.install(&meta, b"eleven") };
    step(None, write, &log);
    let write = log.append(3, 3, 30);
    step(None, write, &log);
    let meta = leader_log.meta(25, b"twenty-five");
    let write = log.install(&meta, b"twenty-five");
    step(None, write, &log);
    steps
}

/// Opens the store in `dir` and performs the writes from `script`. Stops early if `budget` runs out
/// of file operations, which simulates a power failure.
///
/// Returns two logs: one with only the acknowledged writes, and one that also has the interrupted
/// write. They are equal if no call to `persist` was interrupted.
fn run(dir: &Path, budget: &Budget, form: Form) -> (Log, Log) {
    let mut acknowledged = Log::default();
    let Ok(mut store) = open_with(dir, budget).map(|store| form.apply(store)) else {
        return (acknowledged.clone(), acknowledged);
    };
    for (body, write, after) in script() {
        if let (Some(body), Some(snapshot)) = (body, &write.snapshot) {
            let written = store.snapshots().write(snapshot.meta.last, Box::new(move |to| to.write_all(&body)));
            if written.is_err() {
                return (acknowledged.clone(), acknowledged);
            }
        }
        if store.persist(&[write]).is_err() {
            return (acknowledged, after);
        }
        acknowledged = after;
    }
    (acknowledged.clone(), acknowledged)
}

fn log_matches(log: &Log, recovered: &Recovered) -> bool {
    recovered.base == log.base && recovered.entries == log.entries && recovered.snapshot == log.snapshot
}

/// Creates an initialized node directory with an empty log.
fn fresh(root: &Path) -> PathBuf {
    let dir = root.join("fresh");
    drop(open_with(&dir, &Budget::unlimited()).unwrap());
    dir
}

#[test]
fn interrupted_store_creation_starts_over_on_next_open() {
    let root = temp_root();
    for changes in sample(15, 0..) {
        let dir = root.path().join(format!("node-{changes}"));
        let budget = Budget::new(changes, changes % 2 == 0);
        let opened = open_with(&dir, &budget).map(drop).is_ok();
        Log::default().assert_is(&recover(&dir));
        if opened && !budget.is_spent() {
            assert!(changes > 15, "{changes}");
            break;
        }
    }
}

#[test]
fn interrupted_write_leaves_log_intact() {
    let root = temp_root();
    let fresh = fresh(root.path());
    let cases = [(Form::Database, true), (Form::Database, false), (Form::File, false), (Form::File, true)];
    for (form, torn) in cases {
        for changes in sample(29, 4..) {
            let dir = root.path().join(format!("node-{form:?}-{torn}-{changes}"));
            copy(&fresh, &dir);
            let budget = Budget::new(changes, torn);
            let (acknowledged, pending) = run(&dir, &budget, form);
            let recovered = recover(&dir);
            assert_eq!(recovered.quarantine, None, "after {changes} changes");
            assert!(
                log_matches(&acknowledged, &recovered) || log_matches(&pending, &recovered),
                "after {changes} changes: {recovered:?} is neither {acknowledged:?} nor {pending:?}"
            );
            assert!([acknowledged.hard_state, pending.hard_state].contains(&recovered.hard_state), "{changes} changes");
            if !budget.is_spent() {
                assert!(log_matches(&pending, &recovered));
                assert!(changes > 50, "{changes}");
                break;
            }
            fs::remove_dir_all(&dir).unwrap();
        }
    }
}

/// Interrupts the store while it is opening. This is tested both with an intact database and with a
/// deleted one.
#[test]
fn store_recovers_same_state_after_interrupted_open() {
    for form in Form::BOTH {
        check_interrupted_open(form);
    }
}

fn check_interrupted_open(form: Form) {
    let root = temp_root();
    let template = fresh(root.path());
    let (log, _) = run(&template, &Budget::unlimited(), form);
    for lost in [false, true] {
        for changes in sample(15, 0..) {
            let dir = root.path().join(format!("node-{lost}-{changes}"));
            copy(&template, &dir);
            if lost {
                fs::remove_dir_all(dir.join("db")).unwrap();
            }
            let budget = Budget::new(changes, changes % 2 == 0);
            let opened = open_with(&dir, &budget).is_ok();
            let recovered = recover(&dir);
            assert_eq!(recovered.quarantine.is_some(), lost, "after {changes} changes");
            assert_eq!(recovered.hard_state, log.hard_state);
            assert!(lost || log_matches(&log, &recovered), "after {changes} changes");
            if opened && !budget.is_spent() {
                break;
            }
            fs::remove_dir_all(&dir).unwrap();
        }
    }
}

/// An interrupted `end_quarantine` must either take full effect or none.
#[test]
fn crash_while_clearing_data_loss_flag_keeps_restored_log_intact() {
    let root = temp_root();
    let template = fresh(root.path());
    put(&mut open_with(&template, &Budget::unlimited()).unwrap(), &[Log::default().append(1, 5, 10)]);
    for changes in sample(7, 0..) {
        let dir = root.path().join(format!("node-{changes}"));
        copy(&template, &dir);
        fs::remove_dir_all(dir.join("db")).unwrap();
        let budget = Budget::unlimited();
        let mut store = open_with(&dir, &budget).unwrap();
        // The log may be shorter after the quarantine than before, since the leader need not resend
        // uncommitted entries.
        let mut log = Log::default();
        put(&mut store, &[log.append(2, 3, 10)]);
        budget.remaining.store(changes, Ordering::Relaxed);
        let ended = store.end_quarantine().is_ok();
        drop(store);
        let recovered = recover(&dir);
        assert!(log_matches(&log, &recovered));
        match recovered.quarantine {
            None => {}
            Some(reason) => assert_eq!(reason, "the log's database is missing", "after {changes} changes"),
        }
        if ended {
            log.assert_is(&recover(&dir));
            return;
        }
        assert!(changes < 20);
    }
}

/// Prevents the periodic sync of the previous acknowledged position, which may overlap any batch.
fn stopped_clock() -> Instant {
    static NOW: LazyLock<Instant> = LazyLock::new(Instant::now);
    *NOW
}

/// The term, vote and snapshot body must be written before the database batch. The last
/// acknowledged position must be written after the batch.
#[test]
fn store_writes_vote_then_entries_then_acknowledged_position() {
    let root = temp_root();
    let dir = root.path().join("node-1");
    let expected: Arc<Mutex<Option<Vec<u8>>>> = Arc::default();
    let seen: Arc<Mutex<Vec<&str>>> = Arc::default();
    let files = {
        let dir = dir.clone();
        let expected = Arc::clone(&expected);
        let seen = Arc::clone(&seen);
        GatedFiles::new(move |path| {
            let Some(needle) = expected.lock().unwrap().clone() else { return Ok(()) };
            let is_in_log = find_in(&journal_bytes(&dir), &needle).is_some();
            let mut seen = seen.lock().unwrap();
            let in_order = match path.strip_prefix(&dir).ok().and_then(|path| path.iter().next()?.to_str()) {
                Some("fence") => !is_in_log,
                // The `snap` directory may change at two points: before the write reaches the log
                // (to add the new snapshot), or after the `mark` file has recorded the log's new
                // end (to delete old snapshots).
                Some("snap") => !is_in_log || seen.contains(&"mark"),
                Some("mark") => is_in_log,
                _ => false,
            };
            let name = path.strip_prefix(&dir).ok().and_then(|path| path.iter().next()?.to_str()).unwrap_or("?");
            seen.push(
                ["fence", "snap", "mark"]
                    .into_iter()
                    .find(|known| *known == name && in_order)
                    .unwrap_or("too early or late"),
            );
            Ok(())
        })
    };
    let options = FjallOptions { files: Arc::new(files), now: stopped_clock, ..options() };
    let mut store = FjallStorage::open(&dir, &identity(), options).unwrap();
    let mut log = Log::default();
    let put = |store: &mut FjallStorage, needle: &[u8], write: Persist| {
        seen.lock().unwrap().clear();
        *expected.lock().unwrap() = Some(needle.to_vec());
        store.persist(&[write]).unwrap();
        *expected.lock().unwrap() = None;
        let mut seen = seen.lock().unwrap().clone();
        seen.dedup();
        seen
    };
    let write = Persist { hard_state: log.vote(2, Some(1)).hard_state, ..log.append(2, 2, 64) };
    assert_eq!(put(&mut store, &log.entry(2).command.clone(), write), ["fence", "mark"]);
    let write = log.append(2, 1, 64);
    assert_eq!(put(&mut store, &log.entry(3).command.clone(), write), ["mark"]);
    let mut leader_log = Log::default();
    leader_log.append(2, 9, 9);
    let meta = leader_log.meta(9, b"body");
    let write = log.install(&meta, b"body");
    let pointer = meta.checksum.0.to_le_bytes();
    let order = put(&mut store, &pointer, write);
    assert_eq!(order[..2], ["snap", "mark"]);
}

#[test]
fn write_fails_if_acknowledged_position_cannot_be_synced() {
    let root = temp_root();
    let on_mark_thread = || std::thread::current().name() == Some("mark");
    let files = GatedFiles::new(move |_| if on_mark_thread() { Err(io::Error::other("no sync")) } else { Ok(()) });
    let options = FjallOptions { files: Arc::new(files), ..options() };
    let mut store = FjallStorage::open(&root.path().join("node"), &identity(), options).unwrap();
    let mut log = Log::default();
    store.persist(&[log.vote(1, Some(1))]).expect("a vote should not touch the mark");
    let began = Instant::now();
    let error = loop {
        assert!(began.elapsed().as_secs() < 60, "the mark was never synced concurrently with a write");
        if let Err(error) = store.persist(&[log.append(1, 1, 10)]) {
            break error;
        }
    };
    assert!(error.to_string().contains("no sync"), "{error}");
    assert!(matches!(store.persist(&[log.append(1, 1, 10)]), Err(StorageError::Poisoned(_))));
}

/// A hook that runs before each file modification. If the hook returns an error, the modification
/// fails. A `WriteZero` error leaves a partial write.
type Gate = Arc<dyn Fn(&Path) -> io::Result<()> + Send + Sync>;

/// A wrapper around the real file system that lets a test observe or fail every modification.
#[derive(Clone)]
pub(super) struct GatedFiles {
    gate: Gate,
}

impl std::fmt::Debug for GatedFiles {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("GatedFiles")
    }
}

impl GatedFiles {
    pub(super) fn new(gate: impl Fn(&Path) -> io::Result<()> + Send + Sync + 'static) -> Self {
        Self { gate: Arc::new(gate) }
    }

    /// Returns files that allow this many modifications, and fail all later ones.
    pub(super) fn failing_after(modifications: i64) -> Self {
        Budget::new(modifications, false).files()
    }

    fn wrap(&self, path: &Path, handle: Box<dyn FileHandle>) -> Box<dyn FileHandle> {
        Box::new(GatedHandle { handle, path: path.to_owned(), gate: Arc::clone(&self.gate) })
    }
}

impl Files for GatedFiles {
    fn open(&self, path: &Path) -> io::Result<Box<dyn FileHandle>> {
        Ok(self.wrap(path, OsFiles.open(path)?))
    }
    fn create(&self, path: &Path) -> io::Result<Box<dyn FileHandle>> {
        (self.gate)(path)?;
        Ok(self.wrap(path, OsFiles.create(path)?))
    }
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        (self.gate)(to)?;
        OsFiles.rename(from, to)
    }
    fn remove(&self, path: &Path) -> io::Result<()> {
        (self.gate)(path)?;
        OsFiles.remove(path)
    }
    fn sync_dir(&self, path: &Path) -> io::Result<()> {
        (self.gate)(path)?;
        OsFiles.sync_dir(path)
    }
    fn create_dir(&self, path: &Path) -> io::Result<()> {
        (self.gate)(path)?;
        OsFiles.create_dir(path)
    }
    fn list(&self, path: &Path) -> io::Result<Vec<String>> {
        OsFiles.list(path)
    }
}

struct GatedHandle {
    handle: Box<dyn FileHandle>,
    path: PathBuf,
    gate: Gate,
}

impl std::fmt::Debug for GatedHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_tuple("GatedHandle").field(&self.path).finish()
    }
}

impl FileHandle for GatedHandle {
    fn read_at(&self, offset: u64, buffer: &mut [u8]) -> io::Result<usize> {
        self.handle.read_at(offset, buffer)
    }
    fn write_at(&self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        if let Err(error) = (self.gate)(&self.path) {
            if error.kind() == io::ErrorKind::WriteZero {
                self.handle.write_at(offset, &bytes[..bytes.len() / 3])?;
            }
            return Err(error);
        }
        self.handle.write_at(offset, bytes)
    }
    fn sync(&self) -> io::Result<()> {
        (self.gate)(&self.path)?;
        self.handle.sync()
    }
}
