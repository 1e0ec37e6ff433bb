//! Runs the real store and writer thread on a simulated disk, to test the fence, mark, batches and
//! snapshot files together.
//!
//! Each incarnation opens the store and persists batches of random writes. For every crash point,
//! and for any mix of kept, lost and torn unsynced operations, the next incarnation must recover
//! every acknowledged write without a quarantine. It then continues from that state. A flipped bit
//! must be detected or harmless. If a quarantined store reports its last acknowledged position,
//! that position must be exact even if the mark wasn't synced.
//!
//! Set `RAFT_TUI_DISKS=2000` to try that many seeds, or `RAFT_TUI_DISK=17` to repeat one seed.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use crate::node::writer::{DiskReply, Job, run};
use crate::raft::rng::Rng;
use crate::raft::{Entry, Epoch, LogPosition, Persist, Recovered};
use crate::storage::fjall::{FjallOptions, FjallStorage};
use crate::storage::{Loaded, Snapshots, Storage, StorageError};
use tokio::sync::mpsc::UnboundedReceiver;

use crate::storage::contract::model::{Log, identity};
use crate::storage::tests::journals::Journals;
use crate::storage::tests::recorded_files::RecordedFiles;
use crate::support::mutants;
use crate::support::node_dirs::temp_root;

/// The default number of simulated disks, each with its own seed.
const DISKS: u64 = 8;
/// The number of times that the store is restarted on each disk.
const INCARNATIONS: usize = 3;
/// The maximum number of write batches per incarnation.
const GROUPS: u64 = 7;
/// The maximum number of crash outcomes to try at each crash point.
const FATES_MAX: usize = 24;

thread_local! {
    static NOW: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// The store's simulated clock, which advances between batches.
fn now() -> Instant {
    NOW.get().unwrap_or_else(Instant::now)
}

/// A batch of writes and the logs that result from them.
struct Group {
    writes: Vec<Persist>,
    /// The expected log after each write.
    logs: Vec<Log>,
    /// Local snapshot bodies to write before the batch that refers to them.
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
    promised: Vec<(usize, usize)>,
    /// The points, counted in disk operations, at which the store had finished all work deferred
    /// from acknowledged writes.
    settled: Vec<usize>,
    epoch: Epoch,
}

impl History {
    fn at(list: &[(usize, usize)], steps: usize) -> Option<usize> {
        list.iter().rev().find(|(at, _)| *at <= steps).map(|(_, count)| *count)
    }

    /// Returns whether `found` is a valid state to recover after a crash at operation `steps`.
    fn allows(&self, steps: usize, found: &Recovered) -> bool {
        let Some(promised) = Self::at(&self.promised, steps) else { return false };
        let requested = Self::at(&self.requested, steps).unwrap_or(promised).max(promised);
        (promised..=requested).any(|at| {
            let log = &self.logs[at];
            let is_log = (found.base, &found.entries, &found.snapshot) == (log.base, &log.entries, &log.snapshot);
            // The term and vote are written first, so they may be ahead of the log.
            is_log && self.logs[at..=requested].iter().any(|later| later.hard_state == found.hard_state)
        })
    }
}

impl History {
    /// Returns whether `found` contains every acknowledged write. An older snapshot is acceptable
    /// if the log still has the entries that the newer one covers.
    fn has_all(&self, steps: usize, found: &Recovered) -> bool {
        let Some(promised) = Self::at(&self.promised, steps).map(|last| &self.logs[last]) else { return false };
        let end = (promised.last(), promised.chain());
        let here = found.entries.iter().any(|entry| (entry.position(), entry.chain) == end);
        found.hard_state == promised.hard_state && (here || (found.base.position, found.base.chain) == end)
    }
}

impl History {
    /// Returns the last entry that had been acknowledged after `steps` disk operations, ignoring
    /// entries that were being overwritten.
    fn acknowledged(&self, steps: usize) -> LogPosition {
        let promised = Self::at(&self.promised, steps).unwrap();
        let requested = Self::at(&self.requested, steps).unwrap_or(promised).max(promised);
        let log = &self.logs[promised];
        let is_kept = |entry: &&Entry| {
            self.logs[promised..=requested].iter().all(|later| {
                let (index, base) = (entry.index, &later.base);
                index < base.position.index
                    || (entry.position(), entry.chain) == (base.position, base.chain)
                    || later.entries.iter().any(|other| other == *entry)
            })
        };
        log.entries.iter().rfind(is_kept).map_or(log.base.position, Entry::position)
    }
}

/// A store wrapper that feeds batches to the writer and records when each is acknowledged.
struct Watched {
    store: FjallStorage,
    files: RecordedFiles,
    groups: std::vec::IntoIter<Group>,
    jobs: Option<mpsc::Sender<Job>>,
    answers: UnboundedReceiver<DiskReply>,
    history: Arc<std::sync::Mutex<History>>,
}

impl Watched {
    /// Records the acknowledgments that have arrived since the last operation.
    fn listen(&mut self) {
        let mut history = self.history.lock().unwrap();
        while let Ok(answer) = self.answers.try_recv() {
            match answer {
                DiskReply::Persisted { point, .. } => {
                    let place = history.logs.iter().rposition(|log| log.number == point.number).unwrap();
                    history.promised.push((self.files.steps(), place));
                }
                DiskReply::Opened(..) => {}
                DiskReply::Failed(error) => panic!("a disk without faults should not fail: {error}"),
            }
        }
    }

    /// Submits the next batch, or closes the job channel to stop the writer if none is left.
    fn feed(&mut self) {
        let Some(Group { writes, logs, bodies, pause }) = self.groups.next() else {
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

impl Storage for Watched {
    fn load(&mut self) -> Result<Loaded, StorageError> {
        let loaded = self.store.load()?;
        let mut history = self.history.lock().unwrap();
        history.epoch = loaded.recovered.epoch;
        history.promised.push((self.files.steps(), 0));
        drop(history);
        self.feed();
        Ok(loaded)
    }

    fn persist(&mut self, writes: &[Persist]) -> Result<(), StorageError> {
        self.listen();
        let last = self.history.lock().unwrap().logs.len() - 1;
        self.history.lock().unwrap().requested.push((self.files.steps(), last));
        let persisted = self.store.persist(writes);
        self.listen();
        persisted
    }

    fn settle(&mut self) -> Result<(), StorageError> {
        self.listen();
        self.store.settle()?;
        self.history.lock().unwrap().settled.push(self.files.steps());
        self.feed();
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
fn group(rng: &mut Rng, log: &mut Log) -> Group {
    let pause = Duration::from_millis(rng.below(40));
    let mut group = Group { writes: Vec::new(), logs: Vec::new(), bodies: Vec::new(), pause };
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
                    log.take(&meta, first - 1 + rng.below(at - first + 2))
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

fn log_of(recovered: &Recovered, number: u64) -> Log {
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
    found: u64,
    harmless: u64,
    /// The number of quarantined disks that knew their last acknowledged position exactly.
    /// `inexact` counts the other quarantined disks.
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

    /// Opens the store and performs one run of random writes, without crashing.
    fn run_incarnation(&self, files: &RecordedFiles, rng: &mut Rng) -> History {
        let found = self.recover(files).expect("the previous incarnation should leave a valid disk");
        let mut log = log_of(&found, 0);
        let history = Arc::new(std::sync::Mutex::new(History { logs: vec![log.clone()], ..History::default() }));
        let groups: Vec<_> = (0..=rng.below(GROUPS)).map(|_| group(rng, &mut log)).collect();
        let (jobs, queue) = mpsc::channel();
        let (answer, answers) = tokio::sync::mpsc::unbounded_channel();
        let store = self.open(files).unwrap();
        let groups = groups.into_iter();
        let watched = files.clone();
        let seen = Arc::clone(&history);
        let open = move |_| {
            let history = Arc::clone(&seen);
            let watched = Watched { store, files: watched, groups, jobs: Some(jobs), answers, history };
            Ok(Box::new(watched) as Box<dyn Storage>)
        };
        run(Box::new(open), &queue, &Arc::new(AtomicBool::new(false)), &answer);
        Arc::try_unwrap(history).unwrap_or_else(|_| panic!("the writer should have exited")).into_inner().unwrap()
    }

    /// Checks recovery from a crash at every point in one run of the store. Returns one of the
    /// crashed disks at random.
    fn crash(&mut self, files: &RecordedFiles, before: usize, history: &History, rng: &mut Rng) -> RecordedFiles {
        let loaded_at = history.promised[0].0;
        let next = loaded_at + rng.below((files.steps() - loaded_at + 1) as u64) as usize;
        let mut left = None;
        for steps in before..=files.steps() {
            self.stats.crash_points += 1;
            let crashes = files.crashes_at_most(steps, FATES_MAX, rng);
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
                    self.check_mark(crashed, history.acknowledged(steps), rng);
                }
            }
            if steps == next {
                left = Some(crashes[rng.below(crashes.len() as u64) as usize].clone());
            }
        }
        left.unwrap()
    }

    /// Flips a bit on a crashed disk. If the store then reports a last acknowledged position, that
    /// position must be at least `acknowledged`, and must survive more writes and crashes during
    /// the quarantine.
    fn check_mark(&mut self, left: &RecordedFiles, acknowledged: LogPosition, rng: &mut Rng) {
        let files = left.copy();
        files.flip(rng);
        let Ok(found) = self.recover(&files) else { return };
        let Some(promised) = found.promised else {
            self.stats.inexact += u64::from(found.quarantine.is_some());
            return;
        };
        assert!(promised >= acknowledged, "{acknowledged} was acknowledged, but the store reports {promised}");
        self.stats.exact += 1;
        let mut store = self.open(&files).unwrap();
        let mut log = log_of(&store.load().unwrap().recovered, 0);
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

    /// Checks that single bit flips are detected or harmless. The flips are applied to the disk as
    /// a process crash would leave it after each fully completed write.
    fn rot(&mut self, files: &RecordedFiles, history: &History, rng: &mut Rng) {
        for &steps in &history.settled {
            self.check_mark(&files.process_crash(steps), history.acknowledged(steps), rng);
            for _ in 0..4 {
                let corrupt = files.process_crash(steps);
                let (path, at) = corrupt.flip(rng);
                let path = path.display();
                self.stats.flipped_bits += 1;
                match self.recover(&corrupt) {
                    Ok(found) if found.quarantine.is_none() => {
                        self.stats.harmless += 1;
                        let describe = || describe(history, steps, &found);
                        assert!(
                            history.has_all(steps, &found),
                            "undetected corruption at byte {at} of {path} after {steps}: {}",
                            describe()
                        );
                    }
                    Ok(_) | Err(StorageError::Corrupt { .. } | StorageError::Amnesia { .. }) => self.stats.found += 1,
                    Err(error) => panic!("byte {at} of {path}: {error}"),
                }
            }
        }
    }
}

fn describe(history: &History, steps: usize, found: &Recovered) -> String {
    let promised = History::at(&history.promised, steps);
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

fn try_disk(seed: u64, stats: &mut Stats) {
    let mut rng = Rng::new(seed);
    let mut disk = Disk { dir: temp_root(), stats: std::mem::take(stats) };
    let mut files = RecordedFiles::default();
    drop(disk.open(&files).unwrap());
    files = files.copy();
    for _ in 0..INCARNATIONS {
        let before = files.steps();
        let history = disk.run_incarnation(&files, &mut rng);
        disk.rot(&files, &history, &mut rng);
        files = if rng.below(3) == 0 {
            files.process_crash(files.steps())
        } else {
            disk.crash(&files, before, &history, &mut rng)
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
        let disk = std::panic::AssertUnwindSafe(|| try_disk(seed, &mut stats));
        if let Err(panic) = std::panic::catch_unwind(disk) {
            eprintln!("to repeat it: RAFT_TUI_DISK={seed} tests/full.sh storage::tests::simulator");
            std::panic::resume_unwind(panic);
        }
    }
    println!("{stats:?}");
    assert!(stats.crash_points > 0 && stats.found > 0 && stats.harmless > 0);
    assert!(stats.exact > 0 && stats.inexact > 0);
}
