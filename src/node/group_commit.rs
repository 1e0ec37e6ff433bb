//! Decides which writes share one disk sync (group commit).
//!
//! When a sync takes milliseconds, clients tend to split into two halves: while the first few
//! writes are synced, all others queue up, and from then on each client waits for two syncs. To
//! avoid that, the writer waits briefly after a sync for the clients that it has just served, so
//! that their next writes share one sync with the queued ones.
//!
//! A write that contains a vote or a new term is never delayed. When only one client remains, it is
//! delayed at most once. If waiting brings no new writes, the writer backs off exponentially.

use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};

use super::writer::Job;
use crate::raft::{Base, Persist};
use crate::storage::{Storage, StorageError};

/// The writer only waits for more writes if syncs take at least this long.
const SLOW_SYNC: Duration = Duration::from_millis(2);
/// The number of consecutive slow syncs after which the writer starts to wait for more writes.
///
/// One slow sync does not prove that the disk is slow, because a large batch is slow on any disk.
/// Waiting would then keep the batches large and the syncs slow.
const SLOW_STREAK: u32 = 16;
/// The longest time that the writer waits for more writes.
const WAIT_MAX: Duration = Duration::from_millis(5);
/// The writer may delay a sync to batch more writes. If a delay gathers too few, the next syncs are
/// not delayed. The number of such undelayed syncs doubles at most this many times.
const BACKOFF_EXPONENT_MAX: u32 = 7;

/// A group of writes that share one sync.
#[derive(Debug, Default)]
pub(crate) struct Group {
    pub(crate) writes: Vec<Persist>,
    /// Whether to end the quarantine after `writes` are saved. A quarantine ends when the log has
    /// regained all the entries that it lost.
    ends_quarantine: bool,
    /// The reason that the log may have lost entries, if any. It must be saved before this group's
    /// writes.
    quarantine_reason: Option<String>,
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
                self.quarantine_reason = Some(reason);
                self.ends_quarantine = false;
            }
            Job::EndQuarantine => self.ends_quarantine = true,
        }
    }

    /// Returns the store calls for this group of writes, in order. A quarantine marks the log as
    /// having lost entries. It must begin before the writes, and may end only after them.
    pub(crate) fn calls(&self) -> impl Iterator<Item = StoreCall<'_>> {
        let calls = [
            self.quarantine_reason.as_deref().map(StoreCall::BeginQuarantine),
            self.committed.map(StoreCall::NoteCommitted),
            (!self.writes.is_empty()).then_some(StoreCall::Persist(&self.writes)),
            self.ends_quarantine.then_some(StoreCall::EndQuarantine),
        ];
        calls.into_iter().flatten()
    }

    pub(super) fn store(&self, storage: &mut dyn Storage) -> Result<(), StorageError> {
        self.calls().try_for_each(|call| call.apply(storage))
    }

    /// Whether to save this group immediately instead of waiting for more writes.
    ///
    /// An election may be waiting for a new term, a vote or the end of a quarantine, so those are
    /// urgent. A group without writes has nothing to gain from waiting.
    fn is_urgent(&self) -> bool {
        self.writes.is_empty() || self.ends_quarantine || self.writes.iter().any(|write| write.hard_state.is_some())
    }
}

fn count_entries(writes: &[Persist]) -> usize {
    writes.iter().map(|write| write.entries.len()).sum()
}

/// Decides whether the writer waits for more writes before a sync, based on statistics of recent
/// syncs.
#[derive(Debug, Default)]
pub(super) struct GroupCommitDelay {
    /// The number of log entries that the last disk sync covered.
    last_entries: usize,
    /// The time that it took to write and sync the last group of writes.
    sync_duration: Duration,
    /// How many more slow syncs it takes until the disk counts as slow.
    syncs_until_slow: u32,
    /// The number of consecutive waits during which too few new writes arrived.
    failed_waits: u32,
    /// The number of upcoming syncs for which the writer will not wait for more writes.
    waits_to_skip: u32,
}

impl GroupCommitDelay {
    /// Records how many entries the last disk sync covered, and how long it took.
    pub(super) fn record_write(&mut self, writes: &[Persist], sync_duration: Duration) {
        self.last_entries = count_entries(writes);
        self.sync_duration = sync_duration;
        self.syncs_until_slow =
            if sync_duration < SLOW_SYNC { SLOW_STREAK } else { self.syncs_until_slow.saturating_sub(1) };
    }

    /// Briefly waits for more writes to add to `group`, if that is likely to save a sync. The
    /// clients served by the last sync are expected to write again, so this waits for as many
    /// entries as that sync covered.
    ///
    /// `was_queued` means that the writes already in `group` arrived during the last sync. They
    /// came from other clients, so they do not count toward the expected entries.
    pub(super) fn wait_for_more(&mut self, group: &mut Group, jobs: &Receiver<Job>, was_queued: bool) {
        if self.syncs_until_slow > 0 || self.last_entries == 0 || group.is_urgent() {
            return;
        }
        if self.waits_to_skip > 0 {
            self.waits_to_skip -= 1;
            return;
        }
        let deadline = Instant::now() + (self.sync_duration / 2).min(WAIT_MAX);
        let queued_entries = if was_queued { count_entries(&group.writes) } else { 0 };
        while count_entries(&group.writes) < queued_entries + self.last_entries && !group.is_urgent() {
            let Ok(job) = jobs.recv_timeout(deadline.saturating_duration_since(Instant::now())) else { break };
            group.add(job);
        }
        if 10 * (count_entries(&group.writes) - queued_entries) >= 9 * self.last_entries {
            self.failed_waits = 0;
        } else {
            self.failed_waits = (self.failed_waits + 1).min(BACKOFF_EXPONENT_MAX);
            self.waits_to_skip = 1 << self.failed_waits;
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

    /// Simulates a slow sync of `last_entries` writes, and returns how many writes share the next
    /// sync.
    ///
    /// `queued` is the number of writes that are already in the queue. `coming` is the number that
    /// arrive while the writer waits for more.
    fn next_group_size(delay: &mut GroupCommitDelay, last_entries: usize, queued: usize, coming: usize) -> usize {
        let (queue, jobs) = channel();
        let jobs_of = |count: usize| (0..count).map(|_| write(None));
        let mut last = Group::default();
        jobs_of(last_entries).for_each(|job| last.add(job));
        delay.record_write(&last.writes, Duration::from_mins(1));
        jobs_of(queued).for_each(|job| queue.send(job).expect("the queue should be open"));
        let first = jobs.try_recv().unwrap_or_else(|_| write(None));
        let mut group = Group::begin(first, &jobs);
        jobs_of(coming).for_each(|job| queue.send(job).expect("the queue should be open"));
        delay.wait_for_more(&mut group, &jobs, queued > 0);
        group.writes.len()
    }

    #[test]
    fn group_commit_waits_for_as_many_new_writes_as_the_last_sync_covered() {
        let mut delay = GroupCommitDelay::default();
        assert_eq!(next_group_size(&mut delay, 8, 0, 7), 8, "all clients return");
        assert_eq!(next_group_size(&mut delay, 8, 5, 8), 13, "returning clients join the queued writes");
        assert_eq!(next_group_size(&mut delay, 1, 0, 0), 1, "a lone client does not wait");
    }

    #[test]
    fn group_commit_waits_less_often_when_no_writes_arrive() {
        let mut delay = GroupCommitDelay::default();
        let waits = (0..100).filter(|_| {
            let skip_before = delay.waits_to_skip;
            next_group_size(&mut delay, 8, 1, 0);
            skip_before == 0
        });
        assert!((2..8).contains(&waits.count()));
    }

    #[test]
    fn group_commit_delay_starts_only_after_many_slow_syncs() {
        let mut delay = GroupCommitDelay::default();
        delay.record_write(&[], SLOW_SYNC / 2);
        for _ in 1..SLOW_STREAK {
            assert_eq!(next_group_size(&mut delay, 8, 0, 7), 1);
        }
        assert_eq!(next_group_size(&mut delay, 8, 0, 7), 8, "the disk has become slow");
    }

    #[test]
    fn term_and_vote_writes_skip_group_commit_delay() {
        let (_queue, jobs) = channel();
        let mut delay =
            GroupCommitDelay { last_entries: 8, sync_duration: Duration::from_mins(1), ..GroupCommitDelay::default() };
        let mut group = Group::begin(write(Some(HardState::default())), &jobs);
        delay.wait_for_more(&mut group, &jobs, true);
        assert_eq!((group.writes.len(), delay.failed_waits), (1, 0));
    }
}
