//! A node's writer thread, which implements group commit (thesis §10.2.1).
//!
//! The thread opens the store. It then repeatedly writes all queued writes as one group with one
//! sync, and replies with the last sync point, so groups grow under load. After an error the thread
//! exits, and the node halts.
//!
//! The thread also measures the free space. If something else has filled the disk, it waits.
//!
//! Only this thread uses the store. Once it has exited, the store is closed and its lock is
//! released.
//!
//! The writer pauses briefly after a slow sync, so that clients do not split into two alternating
//! groups. A hung disk returns no error, so a node exits after waiting 20 s of running time.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use tokio::sync::mpsc::UnboundedSender;

use super::group_commit::{Group, GroupCommitDelay};
use crate::raft::{Base, Persist, SyncPoint};
use crate::storage::faulty::{FaultHandle, Sleep};
use crate::storage::mark::SYNC_INTERVAL;
use crate::storage::{Loaded, Snapshots, Storage, StorageError};
use crate::util::mutants::mutant;
use crate::util::sync::lock;

/// A function that opens the store on the writer thread. Its argument is the sleep function to use
/// for injected disk delays.
pub(crate) type OpenStore = Box<dyn FnOnce(Sleep) -> Result<Box<dyn Storage>, StorageError> + Send>;

/// What the node needs from a store that has just been opened.
pub(crate) struct OpenedStore {
    pub(super) loaded: Loaded,
    pub(super) snapshots: Arc<dyn Snapshots>,
    pub(super) committed: Option<Base>,
    pub(super) damage: Option<String>,
}

/// An answer from the writer thread.
pub(crate) enum DiskReply {
    /// The store is open. Carries its contents, its snapshots, and its last known committed entry.
    Opened(Box<OpenedStore>),
    /// A group of writes is durable.
    Persisted {
        /// The last of the writes that became durable.
        point: SyncPoint,
        /// The real time that writing and syncing took.
        elapsed: Duration,
    },
    /// The store failed and will not be used again.
    Failed(StorageError),
}

/// A request to the writer thread.
pub(crate) enum Job {
    /// Make this write durable.
    Persist(Box<Persist>),
    /// Record that the log is committed up to this entry.
    Committed(Base),
    /// Record that the log may have lost entries. The string describes the cause.
    BeginQuarantine(String),
    /// Record that the log has regained all entries that it had lost.
    EndQuarantine,
}

/// How often the free space is measured while nothing is written.
const MEASURE_INTERVAL: Duration = Duration::from_secs(1);

/// The store's free space, as last measured by the writer thread.
#[derive(Default)]
pub(crate) struct FreeSpace {
    bytes: Mutex<Option<u64>>,
    /// Whether the node is stopping, and no longer waits for space.
    is_closing: AtomicBool,
}

impl FreeSpace {
    fn measure(&self, snapshots: &dyn Snapshots) -> Option<u64> {
        let bytes = snapshots.free_bytes();
        *lock(&self.bytes) = bytes;
        bytes
    }

    /// Waits while the store is full, because a failed write would halt the node.
    fn wait_for_some(&self, snapshots: &dyn Snapshots) {
        while self.measure(snapshots) == Some(0) && !self.is_closing.load(Ordering::Relaxed) {
            std::thread::sleep(SYNC_INTERVAL);
        }
    }
}

/// The writer thread of a running node. Dropping this handle discards the queued writes, as a crash
/// would.
pub(crate) struct Writer {
    queue: Option<mpsc::Sender<Job>>,
    has_crashed: Arc<AtomicBool>,
    space: Arc<FreeSpace>,
    faults: FaultHandle,
    thread: Option<JoinHandle<()>>,
}

impl Writer {
    /// Starts the writer thread. The first `DiskReply` that it sends is `Opened` or `Failed`.
    pub(crate) fn start(
        name: String,
        open: OpenStore,
        faults: FaultHandle,
        replies: UnboundedSender<DiskReply>,
    ) -> std::io::Result<Self> {
        faults.revive();
        let (queue, jobs) = mpsc::channel();
        let has_crashed = Arc::new(AtomicBool::new(false));
        let space = Arc::<FreeSpace>::default();
        let thread = std::thread::Builder::new().name(name).spawn({
            let has_crashed = Arc::clone(&has_crashed);
            let space = Arc::clone(&space);
            move || run(open, &jobs, &has_crashed, &space, &replies)
        })?;
        Ok(Self { queue: Some(queue), has_crashed, space, faults, thread: Some(thread) })
    }

    /// Returns the store's free space, if it knows that.
    pub(crate) fn free_bytes(&self) -> Option<u64> {
        *lock(&self.space.bytes)
    }

    pub(crate) fn persist(&self, persist: Persist) {
        self.send(Job::Persist(Box::new(persist)));
    }

    pub(crate) fn send(&self, job: Job) {
        if let Some(queue) = &self.queue {
            // If the thread has exited, it has already reported the reason.
            let _ = queue.send(job);
        }
    }

    /// Discards the queued writes, and returns the thread's handle for the caller to join.
    #[must_use]
    pub(crate) fn crash(mut self) -> Option<JoinHandle<()>> {
        self.mark_crashed();
        self.queue = None;
        self.thread.take()
    }

    /// Lets the thread finish the queued writes, and returns its handle for the caller to join.
    #[must_use]
    pub(crate) fn finish(mut self) -> Option<JoinHandle<()>> {
        self.queue = None;
        self.thread.take()
    }

    fn mark_crashed(&self) {
        self.has_crashed.store(true, Ordering::Relaxed);
        self.faults.abandon();
    }
}

impl Drop for Writer {
    fn drop(&mut self) {
        self.space.is_closing.store(true, Ordering::Relaxed);
        if self.queue.is_some() {
            self.mark_crashed();
        }
    }
}

/// The body of the writer thread: opens the store, then executes jobs until the queue closes or the
/// store fails.
pub(crate) fn run(
    open: OpenStore,
    jobs: &mpsc::Receiver<Job>,
    has_crashed: &Arc<AtomicBool>,
    space: &FreeSpace,
    replies: &UnboundedSender<DiskReply>,
) {
    let opened = open(sleep_while_alive(Arc::clone(has_crashed))).and_then(|mut storage| {
        let loaded = storage.load()?;
        Ok((storage, loaded))
    });
    let (mut storage, snapshots) = match opened {
        Ok((storage, loaded)) => {
            let snapshots = storage.snapshots();
            space.measure(&*snapshots);
            let opened = OpenedStore {
                loaded,
                snapshots: Arc::clone(&snapshots),
                committed: storage.committed(),
                damage: storage.damage(),
            };
            let _ = replies.send(DiskReply::Opened(Box::new(opened)));
            (storage, snapshots)
        }
        Err(error) => {
            let _ = replies.send(DiskReply::Failed(error));
            return;
        }
    };
    let mut was_idle = true;
    let mut delay = GroupCommitDelay::default();
    loop {
        let queued = jobs.try_recv().ok();
        let was_queued = queued.is_some();
        let next = queued.map_or_else(
            || next_job(jobs, &mut *storage, was_idle, || space.measure(&*snapshots)),
            |job| Ok(Some(job)),
        );
        let first = match next {
            Ok(Some(first)) => first,
            Ok(None) => return,
            Err(error) => {
                let _ = replies.send(DiskReply::Failed(error));
                return;
            }
        };
        was_idle = false;
        let mut group = Group::begin(first, jobs);
        delay.wait_for_more(&mut group, jobs, was_queued);
        if !group.writes.is_empty() {
            space.wait_for_some(&*snapshots);
        }
        let started = Instant::now();
        mutant!("ack_before_write", (), {
            if let Some(last) = group.writes.last() {
                let _ = replies.send(DiskReply::Persisted { point: last.point, elapsed: Duration::ZERO });
            }
        });
        let result = group.store(&mut *storage);
        if has_crashed.load(Ordering::Relaxed) {
            return;
        }
        if !group.writes.is_empty() {
            delay.record_write(&group.writes, started.elapsed());
        }
        match (result, group.writes.last()) {
            (Ok(()), Some(last)) => {
                let elapsed = started.elapsed();
                let _ = replies.send(DiskReply::Persisted { point: last.point, elapsed });
                if let Err(error) = storage.settle() {
                    let _ = replies.send(DiskReply::Failed(error));
                    return;
                }
            }
            (Ok(()), None) => {}
            (Err(error), _) => {
                let _ = replies.send(DiskReply::Failed(error));
                return;
            }
        }
    }
}

/// Waits for the next job, or returns `None` if the queue is closed. If no job arrives for a while,
/// calls the store's `idle` method so that it can sync deferred writes.
fn next_job(
    jobs: &mpsc::Receiver<Job>,
    storage: &mut dyn Storage,
    was_idle: bool,
    measure: impl Fn() -> Option<u64>,
) -> Result<Option<Job>, StorageError> {
    if !was_idle {
        match jobs.recv_timeout(SYNC_INTERVAL) {
            Ok(job) => return Ok(Some(job)),
            Err(RecvTimeoutError::Disconnected) => return Ok(None),
            Err(RecvTimeoutError::Timeout) => storage.idle()?,
        }
    }
    while measure().is_some() {
        match jobs.recv_timeout(MEASURE_INTERVAL) {
            Err(RecvTimeoutError::Timeout) => {}
            received => return Ok(received.ok()),
        }
    }
    Ok(jobs.recv().ok())
}

/// Sleeps in small steps, so that a crash of the node ends the sleep.
fn sleep_while_alive(has_crashed: Arc<AtomicBool>) -> Sleep {
    Arc::new(move |duration: Duration| {
        let started = Instant::now();
        while !has_crashed.load(Ordering::Relaxed) {
            let Some(left) = duration.checked_sub(started.elapsed()).filter(|left| !left.is_zero()) else { return };
            std::thread::sleep(left.min(Duration::from_millis(5)));
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::machine::Frozen;
    use crate::raft::{Digest, Index, LogPosition, SnapshotMeta, Term};

    /// A store that signals each call to `idle`.
    struct IdleSignalingStore(mpsc::Sender<()>);

    impl Storage for IdleSignalingStore {
        fn load(&mut self) -> Result<Loaded, StorageError> {
            Ok(Loaded { recovered: crate::raft::Recovered::default(), notes: Vec::new(), store: 0 })
        }

        fn persist(&mut self, _: &[Persist]) -> Result<(), StorageError> {
            Ok(())
        }

        fn idle(&mut self) -> Result<(), StorageError> {
            let _ = self.0.send(());
            Ok(())
        }

        fn end_quarantine(&mut self) -> Result<(), StorageError> {
            Ok(())
        }

        fn snapshots(&self) -> Arc<dyn Snapshots> {
            crate::storage::memory::MemoryDisk::new().open(&identity()).expect("the store should open").snapshots()
        }
    }

    fn identity() -> crate::storage::Identity {
        let configuration = crate::raft::Configuration::first(1);
        crate::storage::Identity { cluster: 1, node: crate::raft::NodeId(1), configuration }
    }

    /// Snapshots on a disk that is full until it has been measured three times.
    struct FullAtFirst(std::sync::atomic::AtomicU64);

    impl Snapshots for FullAtFirst {
        fn write(&self, _: LogPosition, _: Frozen) -> Result<(u64, Digest), StorageError> {
            unreachable!("only the space is measured")
        }

        fn read(&self, _: &SnapshotMeta, _: u64, _: usize) -> Result<bytes::Bytes, StorageError> {
            unreachable!("only the space is measured")
        }

        fn open(&self, _: &SnapshotMeta) -> Result<Box<dyn std::io::Read + Send>, StorageError> {
            unreachable!("only the space is measured")
        }

        fn free_bytes(&self) -> Option<u64> {
            Some(self.0.fetch_add(1, Ordering::Relaxed).saturating_sub(2))
        }
    }

    #[test]
    fn writer_waits_for_space_unless_the_node_is_stopping() {
        for (is_closing, free_bytes) in [(false, 1), (true, 0)] {
            let space = FreeSpace { is_closing: is_closing.into(), ..FreeSpace::default() };
            space.wait_for_some(&FullAtFirst(0.into()));
            assert_eq!(*lock(&space.bytes), Some(free_bytes));
        }
    }

    #[test]
    fn writer_calls_store_idle_hook_once_after_last_write() {
        let (idle_sender, idle) = mpsc::channel();
        let (replies, _receiver) = tokio::sync::mpsc::unbounded_channel();
        let open: OpenStore = Box::new(|_| Ok(Box::new(IdleSignalingStore(idle_sender))));
        let writer = Writer::start("writer".to_owned(), open, FaultHandle::new(1), replies).unwrap();
        assert_eq!(idle.recv_timeout(3 * SYNC_INTERVAL), Err(RecvTimeoutError::Timeout), "nothing was written");
        let point = SyncPoint { number: 1, term: Term(0), index: Index(0) };
        writer.persist(Persist {
            point,
            hard_state: None,
            truncate_from: None,
            entries: Vec::new().into(),
            snapshot: None,
            compact_to: None,
            pieces: Vec::new(),
        });
        idle.recv().expect("the writer should call `idle`");
        assert_eq!(
            idle.recv_timeout(3 * SYNC_INTERVAL),
            Err(RecvTimeoutError::Timeout),
            "everything is already synced"
        );
    }
}
