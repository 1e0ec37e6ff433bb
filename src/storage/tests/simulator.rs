//! Runs the real store and writer thread on a simulated disk, to test the crash safety of all of
//! the store's files together.
//!
//! Each run opens the store and persists batches of random writes. For every crash point, and for
//! any mix of kept, lost and torn unsynced operations, the next run must recover every acknowledged
//! write without a quarantine. That run then continues from the recovered state. A flipped bit must
//! be detected or harmless. If a quarantined store reports its last acknowledged position, that
//! position must be exact even if it wasn't synced.
//!
//! Set `RAFT_TUI_DISKS=2000` to try that many seeds, or `RAFT_TUI_DISK=17` to repeat one seed.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, mpsc};
use std::time::{Duration, Instant};

use tokio::sync::mpsc::UnboundedReceiver;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::node::writer::{DiskReply, FreeSpace, Job, run};
use crate::raft::rng::Rng;
use crate::raft::{Entry, Epoch, LogPosition, Persist, Recovered};
use crate::storage::contract::model::{Log, identity};
use crate::storage::files::{FileHandle, Files};
use crate::storage::fjall::{EachEntry, Engine, EngineError, FjallOptions, FjallStorage, KeyValues, Space, WriteBatch};
use crate::storage::tests::recorded_files::RecordedFiles;
use crate::storage::{Loaded, Snapshots, Storage, StorageError};
use crate::support::mutants;
use crate::support::node_dirs::{Form, temp_root};
use crate::util::codec;

/// The default number of simulated disks, each with its own seed.
const DISKS: u64 = 8;
/// The number of times that the store is restarted on each disk.
const INCARNATIONS: usize = 3;
/// The maximum number of write batches between two restarts.
const GROUPS_MAX: u64 = 7;
/// The maximum number of crash outcomes to try at each crash point.
const OUTCOMES_MAX: usize = 24;

thread_local! {
    static NOW: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// The store's simulated clock, which advances between batches.
fn now() -> Instant {
    NOW.get().unwrap_or_else(Instant::now)
}

/// A batch of writes and the logs that result from them.
struct WriteGroup {
    writes: Vec<Persist>,
    /// The expected log after each write.
    logs: Vec<Log>,
    /// The bodies of snapshots that the node took itself. They must be written before `writes`,
    /// which refer to them.
    bodies: Vec<(LogPosition, Vec<u8>)>,
    /// The simulated time that passes before the batch.
    pause: Duration,
}

/// The writes that were requested and acknowledged during one run of the store. Time is measured in
/// disk operations.
#[derive(Default)]
struct History {
    /// The log as recovered at startup, followed by the log after each write.
    logs: Vec<Log>,
    /// Pairs `(steps, i)`: after `steps` disk operations, the writes up to `logs[i]` had been
    /// requested.
    requested: Vec<(usize, usize)>,
    /// Pairs `(steps, i)`: after `steps` disk operations, the writes up to `logs[i]` had been
    /// acknowledged.
    acknowledgments: Vec<(usize, usize)>,
    /// The times, counted in disk operations, at which writes settled. A write has settled once the
    /// store has also finished the work that follows the acknowledgment.
    settled: Vec<usize>,
    epoch: Epoch,
}

impl History {
    fn at(list: &[(usize, usize)], steps: usize) -> Option<usize> {
        list.iter().rev().find(|(at, _)| *at <= steps).map(|(_, count)| *count)
    }

    /// Returns whether `found` is a valid state to recover after a crash at operation `steps`.
    fn allows(&self, steps: usize, found: &Recovered) -> bool {
        let Some(promised) = Self::at(&self.acknowledgments, steps) else { return false };
        let requested = Self::at(&self.requested, steps).unwrap_or(promised).max(promised);
        (promised..=requested).any(|at| {
            let log = &self.logs[at];
            let is_log = (found.base, &found.entries, &found.snapshot) == (log.base, &log.entries, &log.snapshot);
            // The term and vote are written before the entries, so they may come from a later write
            // than the recovered log does.
            is_log && self.logs[at..=requested].iter().any(|later| later.hard_state == found.hard_state)
        })
    }

    /// Returns whether `found` contains every acknowledged write. An older snapshot is acceptable
    /// if the log still has the entries that the newer one covers.
    fn has_acknowledged_writes(&self, steps: usize, found: &Recovered) -> bool {
        let Some(promised) = Self::at(&self.acknowledgments, steps).map(|last| &self.logs[last]) else { return false };
        let end = (promised.last(), promised.chain());
        let has_last_entry = found.entries.iter().any(|entry| (entry.position(), entry.chain) == end);
        found.hard_state == promised.hard_state && (has_last_entry || (found.base.position, found.base.chain) == end)
    }

    /// Returns the last entry that had been acknowledged after `steps` disk operations, ignoring
    /// entries that were being overwritten.
    fn acknowledged(&self, steps: usize) -> LogPosition {
        let promised = Self::at(&self.acknowledgments, steps).unwrap();
        let requested = Self::at(&self.requested, steps).unwrap_or(promised).max(promised);
        let log = &self.logs[promised];
        let is_kept = |entry: &&Entry| {
            self.logs[promised..=requested].iter().all(|later| {
                let base = &later.base;
                entry.index < base.position.index
                    || (entry.position(), entry.chain) == (base.position, base.chain)
                    || later.entries.iter().any(|other| other == *entry)
            })
        };
        log.entries.iter().rfind(is_kept).map_or(log.base.position, Entry::position)
    }
}

/// A store wrapper that feeds batches to the writer and records when each is acknowledged.
struct ObservedStore {
    store: FjallStorage,
    files: RecordedFiles,
    groups: std::vec::IntoIter<WriteGroup>,
    jobs: Option<mpsc::Sender<Job>>,
    replies: UnboundedReceiver<DiskReply>,
    history: Arc<Mutex<History>>,
}

impl ObservedStore {
    /// Records the acknowledgments that have arrived since the last operation.
    fn record_replies(&mut self) {
        let mut history = self.history.lock().unwrap();
        while let Ok(reply) = self.replies.try_recv() {
            match reply {
                DiskReply::Persisted { point, .. } => {
                    let position = history.logs.iter().rposition(|log| log.number == point.number).unwrap();
                    history.acknowledgments.push((self.files.steps(), position));
                }
                DiskReply::Opened(..) => {}
                DiskReply::Failed(error) => panic!("a disk without faults should not fail: {error}"),
            }
        }
    }

    /// Submits the next batch, or closes the job channel to stop the writer if none is left.
    fn submit_next_group(&mut self) {
        let Some(WriteGroup { writes, logs, bodies, pause }) = self.groups.next() else {
            self.jobs = None;
            return;
        };
        NOW.set(Some(now() + pause));
        for (last, body) in bodies {
            self.store.snapshots().write(last, Box::new(move |to| to.write_all(&body))).unwrap();
        }
        self.history.lock().unwrap().logs.extend(logs);
        let jobs = self.jobs.as_ref().unwrap();
        for write in writes {
            jobs.send(Job::Persist(Box::new(write))).unwrap();
        }
    }
}

impl Storage for ObservedStore {
    fn load(&mut self) -> Result<Loaded, StorageError> {
        let loaded = self.store.load()?;
        let mut history = self.history.lock().unwrap();
        history.epoch = loaded.recovered.epoch;
        history.acknowledgments.push((self.files.steps(), 0));
        drop(history);
        self.submit_next_group();
        Ok(loaded)
    }

    fn persist(&mut self, writes: &[Persist]) -> Result<(), StorageError> {
        self.record_replies();
        let last = self.history.lock().unwrap().logs.len() - 1;
        self.history.lock().unwrap().requested.push((self.files.steps(), last));
        let persisted = self.store.persist(writes);
        self.record_replies();
        persisted
    }

    fn settle(&mut self) -> Result<(), StorageError> {
        self.record_replies();
        self.store.settle()?;
        self.history.lock().unwrap().settled.push(self.files.steps());
        self.submit_next_group();
        Ok(())
    }

    fn end_quarantine(&mut self) -> Result<(), StorageError> {
        self.store.end_quarantine()
    }

    fn snapshots(&self) -> Arc<dyn Snapshots> {
        self.store.snapshots()
    }
}

/// Generates a random batch of writes that a follower or leader could issue.
fn group(rng: &mut Rng, log: &mut Log) -> WriteGroup {
    let pause = Duration::from_millis(rng.below(40));
    let mut group = WriteGroup { writes: Vec::new(), logs: Vec::new(), bodies: Vec::new(), pause };
    for _ in 0..=rng.below(3) {
        let first = log.base.position.index.0 + 1;
        let last = log.last().index.0;
        let term = log.hard_state.current_term.0;
        // Entries covered by a snapshot are committed, so they are never replaced.
        let open = log.snapshot.as_ref().map_or(0, |newest| newest.last.index.0 + 1).max(first);
        let write = match rng.below(12) {
            0 | 1 => log.vote(term + 1, rng.chance(1, 2).then_some(2)),
            2 if log.hard_state.voted_for.is_none() => log.vote(term, Some(3)),
            3 | 4 if last >= open => {
                let from = open + rng.below(last - open + 1);
                let newer = log.vote(term + 1, None).hard_state;
                // Raft only truncates the log when it appends conflicting entries.
                Persist { hard_state: newer, ..log.replace(from, term + 1, 1 + rng.below(3) as usize) }
            }
            5 if last >= first && group.bodies.is_empty() => {
                let at = first + rng.below(last - first + 1);
                let body = vec![at as u8; 40 + rng.below(900) as usize];
                let meta = log.meta(at, &body);
                if log.snapshot.as_ref().is_some_and(|newest| newest.last.index >= meta.last.index) {
                    log.append(term, 1, 30)
                } else {
                    group.bodies.push((meta.last, body));
                    log.take_snapshot(&meta, first - 1 + rng.below(at - first + 2))
                }
            }
            6 => {
                let mut leader_log = Log::default();
                leader_log.append(term, last as usize + 1 + rng.below(4) as usize, 9);
                let body = vec![last as u8; 40 + rng.below(900) as usize];
                log.install(&leader_log.meta(leader_log.last().index.0, &body), &body)
            }
            _ => log.append(term, 1 + rng.below(3) as usize, 20 + rng.below(600) as usize),
        };
        group.writes.push(write);
        group.logs.push(log.clone());
    }
    group
}

fn recovered_log(recovered: &Recovered, number: u64) -> Log {
    let Recovered { hard_state, snapshot, base, entries, .. } = recovered.clone();
    Log { base, entries, hard_state, snapshot, number }
}

/// A simulated disk, with a real temporary directory for the lock file.
struct Disk {
    dir: tempfile::TempDir,
    stats: Stats,
}

/// Counts the cases that the simulation has covered.
#[derive(Debug, Default)]
struct Stats {
    crash_points: u64,
    /// The number of distinct post-crash disk states that were checked.
    disks: u64,
    flipped_bits: u64,
    detected: u64,
    harmless: u64,
    /// The number of recoveries that ended in quarantine with the last acknowledged position known
    /// exactly. `inexact` counts the other quarantines.
    exact: u64,
    inexact: u64,
}

impl Disk {
    fn open(&self, files: &RecordedFiles) -> Result<FjallStorage, StorageError> {
        let engine = Some(Arc::new(Journals(files.clone())) as Arc<_>);
        let options = FjallOptions { min_free_bytes: 0, files: Arc::new(files.clone()), former: None, engine, now };
        FjallStorage::open(self.dir.path(), &identity(), options)
    }

    /// Recovers the state from a copy of the disk, leaving the original unchanged.
    fn recover(&self, files: &RecordedFiles) -> Result<Recovered, StorageError> {
        self.open(&files.copy()).and_then(|mut store| store.load()).map(|loaded| loaded.recovered)
    }

    /// Simulates one run of a node: opens the store and performs random writes, without crashing.
    fn run_incarnation(&self, files: &RecordedFiles, form: Form, rng: &mut Rng) -> History {
        let found = self.recover(files).expect("the previous incarnation should leave a valid disk");
        let mut log = recovered_log(&found, 0);
        let history = Arc::new(Mutex::new(History { logs: vec![log.clone()], ..History::default() }));
        let groups: Vec<_> = (0..=rng.below(GROUPS_MAX)).map(|_| group(rng, &mut log)).collect();
        let (jobs, queue) = mpsc::channel();
        let (reply, replies) = tokio::sync::mpsc::unbounded_channel();
        let store = self.open(files).map(|store| form.apply(store)).unwrap();
        let groups = groups.into_iter();
        let observed = files.clone();
        let seen = Arc::clone(&history);
        let open = move |_| {
            let history = Arc::clone(&seen);
            let observed = ObservedStore { store, files: observed, groups, jobs: Some(jobs), replies, history };
            Ok(Box::new(observed) as Box<dyn Storage>)
        };
        run(Box::new(open), &queue, &Arc::new(AtomicBool::new(false)), &FreeSpace::default(), &reply);
        Arc::try_unwrap(history).unwrap_or_else(|_| panic!("the writer should have exited")).into_inner().unwrap()
    }

    /// Checks recovery from a crash at every point in one run of the store. Returns one of the
    /// crashed disks at random.
    fn check_crashes(
        &mut self,
        files: &RecordedFiles,
        before: usize,
        history: &History,
        rng: &mut Rng,
    ) -> RecordedFiles {
        let loaded_at = history.acknowledgments[0].0;
        let next = loaded_at + rng.below((files.steps() - loaded_at + 1) as u64) as usize;
        let mut crashed_disk = None;
        for steps in before..=files.steps() {
            self.stats.crash_points += 1;
            let crashes = files.crashes_at_most(steps, OUTCOMES_MAX, rng);
            for crashed in &crashes {
                self.stats.disks += 1;
                let found = self.recover(crashed).unwrap_or_else(|error| panic!("after {steps} operations: {error}"));
                assert_eq!(found.quarantine, None, "after {steps} operations");
                // If the crash interrupts loading, recovery must give the same state as the
                // uninterrupted load did.
                let steps = steps.max(loaded_at);
                assert!(
                    history.allows(steps, &found),
                    "after {steps} operations: {}",
                    describe(history, steps, &found)
                );
                assert!(
                    found.epoch > history.epoch || steps == loaded_at,
                    "after {steps} operations: an epoch was reused"
                );
                if steps > loaded_at {
                    self.check_acknowledged_position(crashed, history.acknowledged(steps), rng);
                }
            }
            if steps == next {
                crashed_disk = Some(crashes[rng.below(crashes.len() as u64) as usize].clone());
            }
        }
        crashed_disk.unwrap()
    }

    /// Flips a bit on a crashed disk and recovers the store. A quarantined store may then report
    /// the last position that it acknowledged. If so, checks that the position is at least
    /// `acknowledged`, and that it survives further writes and crashes.
    fn check_acknowledged_position(&mut self, crashed_disk: &RecordedFiles, acknowledged: LogPosition, rng: &mut Rng) {
        let files = crashed_disk.copy();
        files.flip_random_bit(rng);
        let Ok(found) = self.recover(&files) else { return };
        let Some(promised) = found.promised else {
            self.stats.inexact += u64::from(found.quarantine.is_some());
            return;
        };
        assert!(promised >= acknowledged, "{acknowledged} was acknowledged, but the store reports {promised}");
        self.stats.exact += 1;
        let mut store = self.open(&files).unwrap();
        let mut log = recovered_log(&store.load().unwrap().recovered, 0);
        let write = log.append(found.hard_state.current_term.0.max(1), 1 + rng.below(3) as usize, 20);
        store.persist(&[write]).unwrap();
        let steps = files.steps();
        drop(store);
        for crashed in files.crashes_at_most(steps, 2, rng) {
            let again = self.recover(&crashed).unwrap();
            let is_known = again.promised.is_some_and(|known| known >= promised.max(log.last()));
            assert!(
                is_known,
                "acknowledged {promised} and then {}, but the store reports {:?}",
                log.last(),
                again.promised
            );
        }
    }

    /// Checks that single bit flips are either detected or harmless. Simulates a process crash
    /// after each fully completed write, and flips bits on the resulting disk.
    fn check_bit_flips(&mut self, files: &RecordedFiles, history: &History, rng: &mut Rng) {
        for &steps in &history.settled {
            self.check_acknowledged_position(&files.process_crash(steps), history.acknowledged(steps), rng);
            for _ in 0..4 {
                let corrupt = files.process_crash(steps);
                let (path, at) = corrupt.flip_random_bit(rng);
                let path = path.display();
                self.stats.flipped_bits += 1;
                match self.recover(&corrupt) {
                    Ok(found) if found.quarantine.is_none() => {
                        self.stats.harmless += 1;
                        let describe = || describe(history, steps, &found);
                        assert!(
                            history.has_acknowledged_writes(steps, &found),
                            "undetected corruption at byte {at} of {path} after {steps}: {}",
                            describe()
                        );
                    }
                    Ok(_) | Err(StorageError::Corrupt { .. } | StorageError::Amnesia { .. }) => {
                        self.stats.detected += 1;
                    }
                    Err(error) => panic!("byte {at} of {path}: {error}"),
                }
            }
        }
    }
}

fn describe(history: &History, steps: usize, found: &Recovered) -> String {
    let promised = History::at(&history.acknowledgments, steps);
    let requested = History::at(&history.requested, steps);
    let log = &history.logs[promised.unwrap_or(0)];
    format!(
        "expected writes {promised:?} to {requested:?}, acknowledged {} with {:?}; recovered {:?} with {:?}, snapshot {:?}",
        log.last(),
        log.hard_state,
        found.entries.last().map_or(found.base.position, Entry::position),
        found.hard_state,
        found.snapshot.as_ref().map(|meta| meta.last),
    )
}

fn run_seed(seed: u64, forms: [Form; INCARNATIONS], stats: &mut Stats) {
    let mut rng = Rng::new(seed);
    let mut disk = Disk { dir: temp_root(), stats: std::mem::take(stats) };
    let mut files = RecordedFiles::default();
    drop(disk.open(&files).unwrap());
    files = files.copy();
    for form in forms {
        let before = files.steps();
        let history = disk.run_incarnation(&files, form, &mut rng);
        disk.check_bit_flips(&files, &history, &mut rng);
        files = if rng.below(3) == 0 {
            files.process_crash(files.steps())
        } else {
            disk.check_crashes(&files, before, &history, &mut rng)
        };
    }
    *stats = disk.stats;
}

#[test]
#[expect(clippy::print_stdout, clippy::print_stderr, reason = "prints coverage and the seed of a failure")]
#[ignore = "slow"]
fn acknowledged_writes_survive_any_crash() {
    mutants::activate_from_env();
    let number = |name| {
        std::env::var(name).ok().map(|text| text.parse::<u64>().expect("the environment variable should be a number"))
    };
    let seeds = match number("RAFT_TUI_DISK") {
        Some(seed) => seed..seed + 1,
        None => 0..number("RAFT_TUI_DISKS").unwrap_or(DISKS),
    };
    let mut stats = Stats::default();
    for seed in seeds {
        let disk = std::panic::AssertUnwindSafe(|| {
            run_seed(seed, [Form::File; INCARNATIONS], &mut stats);
            run_seed(seed, [Form::Database, Form::Database, Form::File], &mut stats);
        });
        if let Err(panic) = std::panic::catch_unwind(disk) {
            eprintln!("to repeat it: RAFT_TUI_DISK={seed} tests/full.sh storage::tests::simulator");
            std::panic::resume_unwind(panic);
        }
    }
    println!("{stats:?}");
    assert!(stats.crash_points > 0 && stats.detected > 0 && stats.harmless > 0);
    assert!(stats.exact > 0 && stats.inexact > 0);
}

/// A minimal database for simulated disks: a single journal of batches with chained checksums.
///
/// Like fjall, this database silently truncates its journal at the first record that it cannot
/// parse. The store must detect any resulting loss of entries.
#[derive(Clone, Debug)]
struct Journals(RecordedFiles);

struct Journal {
    path: PathBuf,
    handle: Box<dyn FileHandle>,
    state: Mutex<JournalState>,
}

#[derive(Default)]
struct JournalState {
    end: u64,
    checksum: u64,
    content: BTreeMap<(Space, Vec<u8>), Vec<u8>>,
}

const HEADER_BYTES: usize = 12;

impl JournalState {
    /// Applies the record at the start of `bytes`. Returns `false` if it is incomplete or corrupt.
    fn replay(&mut self, bytes: &[u8]) -> bool {
        let Some((length, rest)) = bytes.split_first_chunk::<4>() else { return false };
        let Some((checksum, rest)) = rest.split_first_chunk::<8>() else { return false };
        let Some(payload) = rest.get(..u32::from_le_bytes(*length) as usize) else { return false };
        let found = xxh3_64_with_seed(payload, self.checksum);
        if payload.is_empty() || found != u64::from_le_bytes(*checksum) {
            return false;
        }
        let batch: Vec<(bool, Vec<u8>, Option<Vec<u8>>)> = codec::decode(payload).unwrap();
        for (is_log, key, value) in batch {
            let key = (if is_log { Space::Log } else { Space::Meta }, key);
            match value {
                Some(value) => self.content.insert(key, value),
                None => self.content.remove(&key),
            };
        }
        self.checksum = found;
        self.end += (HEADER_BYTES + payload.len()) as u64;
        true
    }
}

fn journal_path(path: &Path) -> PathBuf {
    path.join("journal")
}

fn write_error(path: &Path) -> impl Fn(std::io::Error) -> StorageError {
    move |source| StorageError::Io { doing: "writing", path: path.to_owned(), source }
}

impl Engine for Journals {
    fn create(&self, path: &Path) -> Result<Box<dyn KeyValues>, StorageError> {
        let path = journal_path(path);
        let new = path.with_extension("new");
        let handle = self.0.create(&new).map_err(write_error(&path))?;
        self.0.rename(&new, &path).map_err(write_error(&path))?;
        self.0.sync_dir(path.parent().unwrap()).map_err(write_error(&path))?;
        Ok(Box::new(Journal { path, handle, state: Mutex::default() }))
    }

    fn open(&self, path: &Path) -> Result<Result<Box<dyn KeyValues>, String>, StorageError> {
        let path = journal_path(path);
        let Ok(handle) = self.0.open(&path) else { return Ok(Err("the log's database is missing".to_owned())) };
        let mut bytes = vec![0; 1 << 20];
        let length = handle.read_at(0, &mut bytes).map_err(write_error(&path))?;
        let mut state = JournalState::default();
        while state.replay(&bytes[state.end as usize..length]) {}
        Ok(Ok(Box::new(Journal { path, handle, state: Mutex::new(state) })))
    }
}

impl KeyValues for Journal {
    fn commit(&self, batch: WriteBatch) -> Result<(), StorageError> {
        let mut state = self.state.lock().unwrap();
        let batch: Vec<_> =
            batch.iter().map(|(space, key, value)| (*space == Space::Log, &key[..], value.as_deref())).collect();
        let payload = codec::encode(&batch).unwrap();
        let checksum = xxh3_64_with_seed(&payload, state.checksum);
        let record = [&(payload.len() as u32).to_le_bytes()[..], &checksum.to_le_bytes(), &payload].concat();
        self.handle.write_at(state.end, &record).map_err(write_error(&self.path))?;
        self.handle.sync().map_err(write_error(&self.path))?;
        assert!(state.replay(&record), "the record just written should be valid");
        Ok(())
    }

    /// Does nothing, since this journal is never compacted.
    fn discard(&self, _: u64) -> Result<(), StorageError> {
        Ok(())
    }

    fn meta(&self, key: &str) -> Result<Option<Vec<u8>>, EngineError> {
        let state = self.state.lock().unwrap();
        Ok(state.content.get(&(Space::Meta, key.as_bytes().to_vec())).cloned())
    }

    fn log(&self, first: u64, last: u64, each: &mut EachEntry<'_>) {
        let state = self.state.lock().unwrap();
        let [first, last] = [first, last].map(|index| (Space::Log, index.to_be_bytes().to_vec()));
        for ((_, key), value) in state.content.range(first..=last) {
            if !each(Ok((key, value))) {
                return;
            }
        }
    }
}
