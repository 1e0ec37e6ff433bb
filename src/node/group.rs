//! Which writes go to the disk together (group commit).
//!
//! Where a sync takes milliseconds, clients would split into two halves: while the first few writes are being synced, all others
//! queue up, and from then on each client waits for two syncs. So after a sync the writer waits a moment for those whom it has
//! just answered: they come back with their next writes, and one sync serves them all.
//!
//! Kept true: a vote or a new term never waits; a client that is alone waits at most once, after the others have gone; where nobody
//! comes back, waits soon get rare.
//! Not here: the writer (`writer.rs`).

use std::sync::mpsc::Receiver;
use std::time::{Duration, Instant};

use super::writer::Job;
use crate::raft::{Base, Persist};
use crate::storage::{Storage, StorageError};

/// Syncs that take less are not worth waiting for.
const SLOW_SYNC: Duration = Duration::from_millis(2);
/// A disk is slow if so many groups in a row were. On a fast disk only large groups take long, and waiting would keep them large.
const SLOW_IN_A_ROW: u32 = 16;
/// The longest wait.
const WAIT_MAX: Duration = Duration::from_millis(5);
/// After this many waits in vain, each twice as rare as the one before, they get no rarer.
const IN_VAIN_MAX: u32 = 7;

/// Writes with one sync.
#[derive(Debug, Default)]
pub(crate) struct Group {
    pub(crate) writes: Vec<Persist>,
    /// The log is complete again with them.
    log_complete: bool,
    /// Why the log was incomplete before them, if the store does not know that yet.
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
            Self::BeginQuarantine(why) => storage.begin_quarantine(why),
            Self::NoteCommitted(entry) => storage.note_committed(entry),
            Self::Persist(writes) => storage.persist(writes),
            Self::EndQuarantine => storage.end_quarantine(),
        }
    }
}

impl Group {
    /// This job and all that are queued.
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
            Job::BeginQuarantine(why) => (self.log_incomplete, self.log_complete) = (Some(why), false),
            Job::EndQuarantine => self.log_complete = true,
        }
    }

    /// The calls that store this group, in order. A quarantine begins before the writes and ends after them.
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

    /// Whether an election waits for it, or it has no write that others could share a sync with.
    fn is_urgent(&self) -> bool {
        self.writes.is_empty() || self.log_complete || self.writes.iter().any(|write| write.hard_state.is_some())
    }
}

fn entries(writes: &[Persist]) -> usize {
    writes.iter().map(|write| write.entries.len()).sum()
}

/// What the last groups were like.
#[derive(Debug, Default)]
pub(super) struct GroupPace {
    /// Entries of the last group.
    answered: usize,
    /// How long it took.
    took: Duration,
    /// So many more slow groups it takes until the disk counts as slow.
    until_slow: u32,
    /// Waits in vain in a row.
    in_vain: u32,
    /// So many groups are not waited for now.
    skip: u32,
}

impl GroupPace {
    /// These writes took so long.
    pub(super) fn wrote(&mut self, writes: &[Persist], took: Duration) {
        (self.answered, self.took) = (entries(writes), took);
        self.until_slow = if took < SLOW_SYNC { SLOW_IN_A_ROW } else { self.until_slow.saturating_sub(1) };
    }

    /// Waits for those who were answered with the last group, if that pays. `was_queued`: this group came while that one was being
    /// written, so it is not theirs.
    pub(super) fn gather(&mut self, group: &mut Group, jobs: &Receiver<Job>, was_queued: bool) {
        if self.until_slow > 0 || self.answered == 0 || group.is_urgent() {
            return;
        }
        if self.skip > 0 {
            self.skip -= 1;
            return;
        }
        let until = Instant::now() + (self.took / 2).min(WAIT_MAX);
        let others = if was_queued { entries(&group.writes) } else { 0 };
        while entries(&group.writes) < others + self.answered && !group.is_urgent() {
            let Ok(job) = jobs.recv_timeout(until.saturating_duration_since(Instant::now())) else { break };
            group.add(job);
        }
        if 10 * (entries(&group.writes) - others) >= 9 * self.answered {
            self.in_vain = 0;
        } else {
            self.in_vain = (self.in_vain + 1).min(IN_VAIN_MAX);
            self.skip = 1 << self.in_vain;
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::mpsc::channel;

    use super::*;
    use crate::raft::{Digest, Entry, EntryKind, HardState, LogPosition, SyncPoint, Term};

    fn write(hard_state: Option<HardState>) -> Job {
        let (term, index) = (Term(1), crate::raft::Index(1));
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

    /// After a slow group of `answered` writes, with `queued` more and the rest of `coming` on their way; how many go to the disk
    /// together.
    fn together(pace: &mut GroupPace, answered: usize, queued: usize, coming: usize) -> usize {
        let (queue, jobs) = channel();
        let of = |count: usize| (0..count).map(|_| write(None));
        let mut last = Group::default();
        of(answered).for_each(|job| last.add(job));
        pace.wrote(&last.writes, Duration::from_mins(1));
        of(queued).for_each(|job| queue.send(job).expect("it is read"));
        let first = jobs.try_recv().unwrap_or_else(|_| write(None));
        let mut group = Group::begin(first, &jobs);
        of(coming).for_each(|job| queue.send(job).expect("it is read"));
        pace.gather(&mut group, &jobs, queued > 0);
        group.writes.len()
    }

    #[test]
    fn those_who_were_answered_share_the_next_sync() {
        let mut pace = GroupPace::default();
        assert_eq!(together(&mut pace, 8, 0, 7), 8, "all come back");
        assert_eq!(together(&mut pace, 8, 5, 8), 13, "with those who queued up meanwhile");
        assert_eq!(together(&mut pace, 1, 0, 0), 1, "a lone client waits for nobody");
    }

    #[test]
    fn where_nobody_comes_back_waiting_soon_gets_rare() {
        let mut pace = GroupPace::default();
        let waits = (0..100).filter(|_| {
            let begun = pace.skip;
            together(&mut pace, 8, 1, 0);
            begun == 0
        });
        assert!((2..8).contains(&waits.count()));
    }

    #[test]
    fn a_few_slow_groups_on_a_fast_disk_make_nobody_wait() {
        let mut pace = GroupPace::default();
        pace.wrote(&[], SLOW_SYNC / 2);
        for _ in 1..SLOW_IN_A_ROW {
            assert_eq!(together(&mut pace, 8, 0, 7), 1);
        }
        assert_eq!(together(&mut pace, 8, 0, 7), 8, "the disk has become slow");
    }

    #[test]
    fn an_election_never_waits() {
        let (_queue, jobs) = channel();
        let mut pace = GroupPace { answered: 8, took: Duration::from_mins(1), ..GroupPace::default() };
        let mut group = Group::begin(write(Some(HardState::default())), &jobs);
        pace.gather(&mut group, &jobs, true);
        assert_eq!((group.writes.len(), pace.in_vain), (1, 0));
    }
}
