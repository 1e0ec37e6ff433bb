//! Decides which writes share one disk sync (group commit).
//!
//! When a sync takes milliseconds, clients tend to split into two halves: while the first few
//! writes are synced, all others queue up, and from then on each client waits for two syncs. To
//! avoid that, the writer waits briefly after a sync for the clients that it has just served, so
//! that their next writes share one sync with the queued ones.
//!
//! A vote or a new term never waits. A lone client waits at most once, after the other clients have
//! left. If clients do not return, the writer backs off and waits less and less often.

use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};

use super::writer::Job;
use crate::raft::{Base, Persist};
use crate::storage::{Storage, StorageError};

/// The writer only waits for more writes if syncs take at least this long.
const SLOW_SYNC: Duration = Duration::from_millis(2);
/// The number of consecutive slow syncs after which a disk counts as slow. A fast disk also syncs
/// slowly when a batch is large, and waiting for more writes would keep its batches large.
const SLOW_STREAK: u32 = 16;
/// The longest time that the writer waits for more writes.
const WAIT_MAX: Duration = Duration::from_millis(5);
/// The maximum number of times that the backoff doubles. It doubles whenever waiting for more
/// writes does not pay off.
const BACKOFF_EXPONENT_MAX: u32 = 7;

/// A group of writes that share one sync.
#[derive(Debug, Default)]
pub(crate) struct Group {
    pub(crate) writes: Vec<Persist>,
    /// Whether these writes restore the log's missing entries, which ends the node's quarantine.
    log_complete: bool,
    /// If set, why the log may be missing entries. This must be stored before the writes.
    log_incomplete: Option<String>,
    committed: Option<Base>,
}

/// One call to the store.
#[derive(Clone, Copy, Debug)]
pub(crate) enum StoreCall<'a> {
    BeginQuarantine(&'a str),
    NoteCommitted(Base),
    Persist(&'a [Persist]),
    EndQuarantine,
}

impl StoreCall<'_> {
    pub(crate) fn apply(self, storage: &mut dyn Storage) -> Result<(), StorageError> {
        match self {
            Self::BeginQuarantine(reason) => storage.begin_quarantine(reason),
            Self::NoteCommitted(entry) => storage.note_committed(entry),
            Self::Persist(writes) => storage.persist(writes),
            Self::EndQuarantine => storage.end_quarantine(),
        }
    }
}

impl Group {
    /// Starts a group from the job `first` and all jobs that are already queued.
    pub(super) fn begin(first: Job, jobs: &Receiver<Job>) -> Self {
        let mut group = Self::default();
        for job in std::iter::once(first).chain(jobs.try_iter()) {
            group.add(job);
        }
        group
    }

    pub(crate) fn add(&mut self, job: Job) {
        match job {
            Job::Persist(persist) => self.writes.push(*persist),
            Job::Committed(entry) => self.committed = Some(entry),
            Job::BeginQuarantine(reason) => {
                self.log_incomplete = Some(reason);
                self.log_complete = false;
            }
            Job::EndQuarantine => self.log_complete = true,
        }
    }

    /// Returns the store calls for this group, in order. The log is marked as incomplete
    /// (quarantined) before the writes, and as complete after them.
    pub(crate) fn calls(&self) -> impl Iterator<Item = StoreCall<'_>> {
        let calls = [
            self.log_incomplete.as_deref().map(StoreCall::BeginQuarantine),
            self.committed.map(StoreCall::NoteCommitted),
            (!self.writes.is_empty()).then_some(StoreCall::Persist(&self.writes)),
            self.log_complete.then_some(StoreCall::EndQuarantine),
        ];
        calls.into_iter().flatten()
    }

    pub(super) fn store(&self, storage: &mut dyn Storage) -> Result<(), StorageError> {
        self.calls().try_for_each(|call| call.apply(storage))
    }

    /// Whether this group must be written without waiting for more writes. That is the case if an
    /// election depends on it, or if it contains nothing that could share a sync.
    fn is_urgent(&self) -> bool {
        self.writes.is_empty() || self.log_complete || self.writes.iter().any(|write| write.hard_state.is_some())
    }
}

fn entries(writes: &[Persist]) -> usize {
    writes.iter().map(|write| write.entries.len()).sum()
}

/// Statistics of recent write groups, which decide whether to wait for more writes.
#[derive(Debug, Default)]
pub(super) struct GroupPace {
    /// The number of entries in the last group.
    last_entries: usize,
    /// The time that writing and syncing the last group took.
    took: Duration,
    /// How many more slow syncs it takes until the disk counts as slow.
    until_slow: u32,
    /// The number of consecutive waits during which too few new writes arrived.
    failed_waits: u32,
    /// The number of upcoming groups to write without waiting.
    skip: u32,
}

impl GroupPace {
    /// Records the size and duration of a completed group.
    pub(super) fn wrote(&mut self, writes: &[Persist], took: Duration) {
        self.last_entries = entries(writes);
        self.took = took;
        self.until_slow = if took < SLOW_SYNC { SLOW_STREAK } else { self.until_slow.saturating_sub(1) };
    }

    /// Waits for the clients served by the last sync to send their next writes, if that is likely
    /// to pay off. `was_queued` means that `group` arrived during the last sync, so it comes from
    /// different clients.
    pub(super) fn gather(&mut self, group: &mut Group, jobs: &Receiver<Job>, was_queued: bool) {
        if self.until_slow > 0 || self.last_entries == 0 || group.is_urgent() {
            return;
        }
        if self.skip > 0 {
            self.skip -= 1;
            return;
        }
        let until = Instant::now() + (self.took / 2).min(WAIT_MAX);
        let others = if was_queued { entries(&group.writes) } else { 0 };
        while entries(&group.writes) < others + self.last_entries && !group.is_urgent() {
            let Ok(job) = jobs.recv_timeout(until.saturating_duration_since(Instant::now())) else { break };
            group.add(job);
        }
        if 10 * (entries(&group.writes) - others) >= 9 * self.last_entries {
            self.failed_waits = 0;
        } else {
            self.failed_waits = (self.failed_waits + 1).min(BACKOFF_EXPONENT_MAX);
            self.skip = 1 << self.failed_waits;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;

    use super::*;
    use crate::raft::{Digest, Entry, EntryKind, HardState, LogPosition, SyncPoint, Term};

    fn write(hard_state: Option<HardState>) -> Job {
        let term = Term(1);
        let index = crate::raft::Index(1);
        let entry =
            Entry::chained(Digest::default(), LogPosition { index, term }, EntryKind::NoOp, 0, bytes::Bytes::new());
        Job::Persist(Box::new(Persist {
            point: SyncPoint { number: 1, term, index },
            hard_state,
            truncate_from: None,
            entries: vec![entry].into(),
            snapshot: None,
            compact_to: None,
            pieces: Vec::new(),
        }))
    }

    /// Returns the size of the next write group after a slow sync of `last_entries` writes.
    /// `queued` writes are already waiting, and `coming` more arrive while the writer waits.
    fn next_group_size(pace: &mut GroupPace, last_entries: usize, queued: usize, coming: usize) -> usize {
        let (queue, jobs) = channel();
        let jobs_of = |count: usize| (0..count).map(|_| write(None));
        let mut last = Group::default();
        jobs_of(last_entries).for_each(|job| last.add(job));
        pace.wrote(&last.writes, Duration::from_mins(1));
        jobs_of(queued).for_each(|job| queue.send(job).expect("the queue should be open"));
        let first = jobs.try_recv().unwrap_or_else(|_| write(None));
        let mut group = Group::begin(first, &jobs);
        jobs_of(coming).for_each(|job| queue.send(job).expect("the queue should be open"));
        pace.gather(&mut group, &jobs, queued > 0);
        group.writes.len()
    }

    #[test]
    fn group_commit_waits_for_next_writes_of_recent_clients() {
        let mut pace = GroupPace::default();
        assert_eq!(next_group_size(&mut pace, 8, 0, 7), 8, "all clients return");
        assert_eq!(next_group_size(&mut pace, 8, 5, 8), 13, "returning clients join the queued writes");
        assert_eq!(next_group_size(&mut pace, 1, 0, 0), 1, "a lone client does not wait");
    }

    #[test]
    fn group_commit_waits_less_often_when_no_writes_arrive() {
        let mut pace = GroupPace::default();
        let waits = (0..100).filter(|_| {
            let skip_before = pace.skip;
            next_group_size(&mut pace, 8, 1, 0);
            skip_before == 0
        });
        assert!((2..8).contains(&waits.count()));
    }

    #[test]
    fn few_slow_syncs_do_not_enable_group_commit_delay() {
        let mut pace = GroupPace::default();
        pace.wrote(&[], SLOW_SYNC / 2);
        for _ in 1..SLOW_STREAK {
            assert_eq!(next_group_size(&mut pace, 8, 0, 7), 1);
        }
        assert_eq!(next_group_size(&mut pace, 8, 0, 7), 8, "the disk has become slow");
    }

    #[test]
    fn term_and_vote_writes_skip_group_commit_delay() {
        let (_queue, jobs) = channel();
        let mut pace = GroupPace { last_entries: 8, took: Duration::from_mins(1), ..GroupPace::default() };
        let mut group = Group::begin(write(Some(HardState::default())), &jobs);
        pace.gather(&mut group, &jobs, true);
        assert_eq!((group.writes.len(), pace.failed_waits), (1, 0));
    }
}
