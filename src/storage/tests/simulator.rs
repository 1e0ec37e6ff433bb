//! The store of a node on a simulated disk, under the real code of its writer thread: fence, mark, batches and snapshot
//! files together.
//!
//! An incarnation opens the store and makes groups of random writes durable. Whatever operation is the last, and
//! whatever becomes of the writes and names that were not synced (kept, lost, torn, in any order), the next incarnation
//! must find all that was promised by then, whole, and no reason to distrust itself. Then it goes on from there. One
//! flipped bit is found or harmless. An incarnation in quarantine that says how far the log was promised says it
//! exactly, even if the mark was not synced.
//!
//! `RAFT_TUI_DISKS=2000 tests/full.sh threads::storage_simulator --nocapture` tries that many disks;
//! `RAFT_TUI_DISK=17` repeats one.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::sync::mpsc;
use std::time::{Duration, Instant};

use crate::node::writer::{DiskAnswer, Job, run};
use crate::raft::rng::Rng;
use crate::raft::{Entry, Epoch, LogPosition, Persist, Recovered};
use crate::storage::fjall::{FjallOptions, FjallStorage};
use crate::storage::{Loaded, Snapshots, Storage, StorageError};
use tokio::sync::mpsc::UnboundedReceiver;

use crate::storage::contract::model::{Log, identity};
use crate::storage::tests::journals::Journals;
use crate::storage::tests::recorded_files::RecordedFiles;
use crate::support::folders::root_folder;
use crate::support::mutants;

/// Disks that every test run tries.
const DISKS: u64 = 8;
/// Incarnations of each disk.
const INCARNATIONS: usize = 3;
/// Groups of writes in an incarnation.
const GROUPS: u64 = 7;
/// Fates of unsynced operations that are tried at each crash point, at most.
const FATES_MAX: usize = 24;

thread_local! {
    static NOW: Cell<Option<Instant>> = const { Cell::new(None) };
}

/// The time of the store, which passes between groups.
fn now() -> Instant {
    NOW.get().unwrap_or_else(Instant::now)
}

/// What a node wants written, and what its log is afterwards.
struct Group {
    writes: Vec<Persist>,
    /// After each write.
    logs: Vec<Log>,
    /// Bodies that the node writes itself before it names them.
    bodies: Vec<(LogPosition, Vec<u8>)>,
    /// Time that passes before it.
    pause: Duration,
}

/// One incarnation on one disk: what was asked for and what was promised, with the number of operations by then.
#[derive(Default)]
struct History {
    /// The log after each write, the first is what the incarnation found.
    logs: Vec<Log>,
    /// Operations, and how many of `logs` the disk had been asked for by then.
    asked: Vec<(usize, usize)>,
    /// Operations, and the last of `logs` that was promised by then.
    promised: Vec<(usize, usize)>,
    /// Operations after which nothing was left to do for the last promise.
    settled: Vec<usize>,
    epoch: Epoch,
}

impl History {
    fn at(list: &[(usize, usize)], steps: usize) -> Option<usize> {
        list.iter().rev().find(|(at, _)| *at <= steps).map(|(_, count)| *count)
    }

    /// Whether an incarnation that begins after `steps` operations may find this.
    fn allows(&self, steps: usize, found: &Recovered) -> bool {
        let Some(promised) = Self::at(&self.promised, steps) else { return false };
        let asked = Self::at(&self.asked, steps).unwrap_or(promised).max(promised);
        (promised..=asked).any(|at| {
            let log = &self.logs[at];
            let is_log = (found.base, &found.entries, &found.snapshot) == (log.base, &log.entries, &log.snapshot);
            // Term and vote are written first.
            is_log && self.logs[at..=asked].iter().any(|later| later.hard_state == found.hard_state)
        })
    }
}

impl History {
    /// Whether nothing that was promised is missing. An older snapshot, with the entries that a newer one covers, is no loss.
    fn has_all(&self, steps: usize, found: &Recovered) -> bool {
        let Some(promised) = Self::at(&self.promised, steps).map(|last| &self.logs[last]) else { return false };
        let end = (promised.last(), promised.chain());
        let here = found.entries.iter().any(|entry| (entry.position(), entry.chain) == end);
        found.hard_state == promised.hard_state && (here || (found.base.position, found.base.chain) == end)
    }
}

impl History {
    /// The last entry that was promised after `steps` operations, and that no leader has replaced since.
    fn owed(&self, steps: usize) -> LogPosition {
        let promised = Self::at(&self.promised, steps).expect("the incarnation has begun");
        let asked = Self::at(&self.asked, steps).unwrap_or(promised).max(promised);
        let log = &self.logs[promised];
        let is_kept = |entry: &&Entry| {
            self.logs[promised..=asked].iter().all(|later| {
                let (index, base) = (entry.index, &later.base);
                index < base.position.index
                    || (entry.position(), entry.chain) == (base.position, base.chain)
                    || later.entries.iter().any(|other| other == *entry)
            })
        };
        log.entries.iter().rfind(is_kept).map_or(log.base.position, Entry::position)
    }
}

/// Feeds the writer, one group after the other, and sees when it promises what.
struct Watched {
    store: FjallStorage,
    files: RecordedFiles,
    groups: std::vec::IntoIter<Group>,
    jobs: Option<mpsc::Sender<Job>>,
    answers: UnboundedReceiver<DiskAnswer>,
    history: Arc<std::sync::Mutex<History>>,
}

impl Watched {
    /// Notes answers that have come since the last operation.
    fn listen(&mut self) {
        let mut history = self.history.lock().expect("not poisoned");
        while let Ok(answer) = self.answers.try_recv() {
            match answer {
                DiskAnswer::Persisted { point, .. } => {
                    let place = history.logs.iter().rposition(|log| log.number == point.number).expect("it was asked");
                    history.promised.push((self.files.steps(), place));
                }
                DiskAnswer::Opened(..) => {}
                DiskAnswer::Failed(error) => panic!("a disk without faults fails: {error}"),
            }
        }
    }

    /// Asks for the next group; without one the writer ends.
    fn feed(&mut self) {
        let Some(Group { writes, logs, bodies, pause }) = self.groups.next() else {
            self.jobs = None;
            return;
        };
        NOW.set(Some(now() + pause));
        for (last, body) in bodies {
            self.store.snapshots().write(last, Box::new(move |to| to.write_all(&body))).expect("written");
        }
        self.history.lock().expect("not poisoned").logs.extend(logs);
        let jobs = self.jobs.as_ref().expect("there was a group");
        for write in writes {
            jobs.send(Job::Persist(Box::new(write))).expect("the writer listens");
        }
    }
}

impl Storage for Watched {
    fn load(&mut self) -> Result<Loaded, StorageError> {
        let loaded = self.store.load()?;
        let mut history = self.history.lock().expect("not poisoned");
        history.epoch = loaded.recovered.epoch;
        history.promised.push((self.files.steps(), 0));
        drop(history);
        self.feed();
        Ok(loaded)
    }

    fn persist(&mut self, writes: &[Persist]) -> Result<(), StorageError> {
        self.listen();
        let last = self.history.lock().expect("not poisoned").logs.len() - 1;
        self.history.lock().expect("not poisoned").asked.push((self.files.steps(), last));
        let persisted = self.store.persist(writes);
        self.listen();
        persisted
    }

    fn settle(&mut self) -> Result<(), StorageError> {
        self.listen();
        self.store.settle()?;
        self.history.lock().expect("not poisoned").settled.push(self.files.steps());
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

/// A random group: what a follower or leader may ask for at once.
fn group(rng: &mut Rng, log: &mut Log) -> Group {
    let pause = Duration::from_millis(rng.below(40));
    let mut group = Group { writes: Vec::new(), logs: Vec::new(), bodies: Vec::new(), pause };
    for _ in 0..=rng.below(3) {
        let (first, last, term) = (log.base.position.index.0 + 1, log.last().index.0, log.hard_state.current_term.0);
        // What a snapshot covers is committed, and never replaced.
        let open = log.snapshot.as_ref().map_or(0, |newest| newest.last.index.0 + 1).max(first);
        let write = match rng.below(12) {
            0 | 1 => log.vote(term + 1, rng.chance(1, 2).then_some(2)),
            2 if log.hard_state.voted_for.is_none() => log.vote(term, Some(3)),
            3 | 4 if last >= open => {
                let from = open + rng.below(last - open + 1);
                let newer = log.vote(term + 1, None).hard_state;
                // Entries are removed only to make room for others.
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
                let mut theirs = Log::default();
                theirs.append(term, last as usize + 1 + rng.below(4) as usize, 9);
                let body = vec![last as u8; 40 + rng.below(900) as usize];
                log.install(&theirs.meta(theirs.last().index.0, &body), &body)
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

/// A place in the operating system's own files, for the lock.
struct Disk {
    folder: tempfile::TempDir,
    tried: Tried,
}

/// What was tried.
#[derive(Debug, Default)]
struct Tried {
    crash_points: u64,
    /// Disks that crashes left: each another fate or order of what was not synced.
    disks: u64,
    flipped_bits: u64,
    found: u64,
    harmless: u64,
    /// Disks in quarantine that know how far their log was promised, and that do not.
    exact: u64,
    doubtful: u64,
}

impl Disk {
    fn open(&self, files: &RecordedFiles) -> Result<FjallStorage, StorageError> {
        let engine = Some(Arc::new(Journals(files.clone())) as Arc<_>);
        let options = FjallOptions { min_free_bytes: 0, files: Arc::new(files.clone()), former: None, engine, now };
        FjallStorage::open(self.folder.path(), &identity(), options)
    }

    /// What an incarnation would find, without leaving a trace.
    fn look(&self, files: &RecordedFiles) -> Result<Recovered, StorageError> {
        self.open(&files.copy()).and_then(|mut store| store.load()).map(|loaded| loaded.recovered)
    }

    /// One incarnation, to its end.
    fn live(&self, files: &RecordedFiles, rng: &mut Rng) -> History {
        let found = self.look(files).expect("the last incarnation left a sound disk");
        let mut log = log_of(&found, 0);
        let history = Arc::new(std::sync::Mutex::new(History { logs: vec![log.clone()], ..History::default() }));
        let groups: Vec<_> = (0..=rng.below(GROUPS)).map(|_| group(rng, &mut log)).collect();
        let (jobs, queue) = mpsc::channel();
        let (answer, answers) = tokio::sync::mpsc::unbounded_channel();
        let store = self.open(files).expect("opened");
        let groups = groups.into_iter();
        let (watched, seen) = (files.clone(), Arc::clone(&history));
        let open = move |_| {
            let history = Arc::clone(&seen);
            let watched = Watched { store, files: watched, groups, jobs: Some(jobs), answers, history };
            Ok(Box::new(watched) as Box<dyn Storage>)
        };
        run(Box::new(open), &queue, &Arc::new(AtomicBool::new(false)), &answer);
        Arc::try_unwrap(history).unwrap_or_else(|_| panic!("the writer has ended")).into_inner().expect("not poisoned")
    }

    /// All crash points of an incarnation; returns one of the disks that they left.
    fn crash(&mut self, files: &RecordedFiles, before: usize, history: &History, rng: &mut Rng) -> RecordedFiles {
        let shown = history.promised[0].0;
        let next = shown + rng.below((files.steps() - shown + 1) as u64) as usize;
        let mut left = None;
        for steps in before..=files.steps() {
            self.tried.crash_points += 1;
            let crashes = files.crashes_at_most(steps, FATES_MAX, rng);
            for crashed in &crashes {
                self.tried.disks += 1;
                let found = self.look(crashed).unwrap_or_else(|error| panic!("after {steps} operations: {error}"));
                assert_eq!(found.quarantine, None, "after {steps} operations");
                // Until the incarnation has looked, it is what the one before left; and that is what it found.
                let steps = steps.max(shown);
                assert!(history.allows(steps, &found), "after {steps} operations: {}", told(history, steps, &found));
                assert!(
                    found.epoch > history.epoch || steps == shown,
                    "after {steps} operations an incarnation is repeated"
                );
                if steps > shown {
                    self.doubt(crashed, history.owed(steps), rng);
                }
            }
            if steps == next {
                left = Some(crashes[rng.below(crashes.len() as u64) as usize].clone());
            }
        }
        left.expect("there is a next incarnation")
    }

    /// A disk that crashed, or whose process died, is damaged too. If it still knows how far the log was promised, that is no less
    /// than it owes; and it knows that in all incarnations that follow in quarantine, whatever is written and lost there.
    fn doubt(&mut self, left: &RecordedFiles, owed: LogPosition, rng: &mut Rng) {
        let files = left.copy();
        files.flip(rng);
        let Ok(found) = self.look(&files) else { return };
        let Some(promised) = found.promised else {
            self.tried.doubtful += u64::from(found.quarantine.is_some());
            return;
        };
        assert!(promised >= owed, "{owed} was promised, and it says {promised}");
        self.tried.exact += 1;
        let mut store = self.open(&files).expect("it opened before");
        let mut log = log_of(&store.load().expect("loaded").recovered, 0);
        let write = log.append(found.hard_state.current_term.0.max(1), 1 + rng.below(3) as usize, 20);
        store.persist(&[write]).expect("persisted");
        let steps = files.steps();
        drop(store);
        for crashed in files.crashes_at_most(steps, 2, rng) {
            let again = self.look(&crashed).expect("it opened before");
            let is_known = again.promised.is_some_and(|known| known >= promised.max(log.last()));
            assert!(is_known, "{promised} was promised, then {}, and it says {:?}", log.last(), again.promised);
        }
    }

    /// One flipped bit anywhere, in a disk that a dead process left after all was settled.
    fn rot(&mut self, files: &RecordedFiles, history: &History, rng: &mut Rng) {
        for &steps in &history.settled {
            self.doubt(&files.death(steps), history.owed(steps), rng);
            for _ in 0..4 {
                let rotten = files.death(steps);
                let (path, at) = rotten.flip(rng);
                let path = path.display();
                self.tried.flipped_bits += 1;
                match self.look(&rotten) {
                    Ok(found) if found.quarantine.is_none() => {
                        self.tried.harmless += 1;
                        let told = || told(history, steps, &found);
                        assert!(
                            history.has_all(steps, &found),
                            "silent: byte {at} of {path} after {steps}: {}",
                            told()
                        );
                    }
                    Ok(_) | Err(StorageError::Corrupt { .. } | StorageError::Amnesia { .. }) => self.tried.found += 1,
                    Err(error) => panic!("byte {at} of {path}: {error}"),
                }
            }
        }
    }
}

fn told(history: &History, steps: usize, found: &Recovered) -> String {
    let (promised, asked) = (History::at(&history.promised, steps), History::at(&history.asked, steps));
    let log = &history.logs[promised.unwrap_or(0)];
    format!(
        "writes {promised:?} to {asked:?} may be there, {} of {:?} were promised; found are {:?} of {:?}, snapshot {:?}",
        log.last(),
        log.hard_state,
        found.entries.last().map_or(found.base.position, Entry::position),
        found.hard_state,
        found.snapshot.as_ref().map(|meta| meta.last),
    )
}

fn try_disk(seed: u64, tried: &mut Tried) {
    let mut rng = Rng::new(seed);
    let mut disk = Disk { folder: root_folder(), tried: std::mem::take(tried) };
    let mut files = RecordedFiles::default();
    drop(disk.open(&files).expect("formed"));
    files = files.copy();
    for _ in 0..INCARNATIONS {
        let before = files.steps();
        let history = disk.live(&files, &mut rng);
        disk.rot(&files, &history, &mut rng);
        files =
            if rng.below(3) == 0 { files.death(files.steps()) } else { disk.crash(&files, before, &history, &mut rng) };
    }
    *tried = disk.tried;
}

#[test]
#[expect(clippy::print_stdout, clippy::print_stderr, reason = "what was tried, and how to repeat what failed")]
#[ignore = "slow"]
fn whatever_a_crash_leaves_of_a_disk_all_that_was_promised_is_there() {
    mutants::activate_from_env();
    let number = |name| std::env::var(name).ok().map(|text| text.parse::<u64>().expect("a number"));
    let seeds = match number("RAFT_TUI_DISK") {
        Some(seed) => seed..seed + 1,
        None => 0..number("RAFT_TUI_DISKS").unwrap_or(DISKS),
    };
    let mut tried = Tried::default();
    for seed in seeds {
        let disk = std::panic::AssertUnwindSafe(|| try_disk(seed, &mut tried));
        if let Err(why) = std::panic::catch_unwind(disk) {
            eprintln!("to repeat it: RAFT_TUI_DISK={seed} tests/full.sh threads::storage_simulator");
            std::panic::resume_unwind(why);
        }
    }
    println!("{tried:?}");
    assert!(tried.crash_points > 0 && tried.found > 0 && tried.harmless > 0);
    assert!(tried.exact > 0 && tried.doubtful > 0);
}
