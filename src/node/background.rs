//! A node's background work: running a slow state machine, and writing, reading and restoring
//! snapshots.
//!
//! A slow state machine gets its own thread. After each [`TIME_SLICE`], the thread finishes its
//! current command and hands the state machine back to the node, so that reads and snapshots can
//! proceed. All other work runs on tokio's blocking threads. Every result reaches the node as an
//! input.

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc as std_mpsc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use tokio::sync::mpsc;

use super::driver::MachineFactory;
use super::snapshot_throttle::SnapshotThrottle;
use super::startup::rebuild;
use super::{Applier, NodeInput, read_chunk, snapshot_guard};
use crate::machine::Frozen;
use crate::raft::{ChunkRequest, Digest, SnapshotMeta, SnapshotRequest};
use crate::storage::{Snapshots, StorageError};

/// How long the state machine runs on its background thread before it is handed back to the node. A
/// command in progress is always finished first.
///
/// The slice is long enough to make the cost of switching threads negligible, and short enough that
/// clients do not notice it.
const TIME_SLICE: Duration = Duration::from_millis(2);

/// How long a stopping node waits for the state machine to finish its current command.
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// Result of background work.
pub(super) enum JobResult {
    Input(NodeInput),
    Failed(StorageError),
    /// The state machine panicked with this message.
    Panicked(String),
}

/// The background work of one node.
pub(super) struct Background {
    name: String,
    snapshots: Arc<dyn Snapshots>,
    factory: MachineFactory,
    result_sender: mpsc::UnboundedSender<JobResult>,
    /// The state machine's thread, which is spawned on first use.
    machine_thread: Option<(std_mpsc::Sender<Box<Applier>>, JoinHandle<()>)>,
    is_stopping: Arc<AtomicBool>,
    pub(super) throttle: SnapshotThrottle,
}

impl Background {
    /// Creates the background worker of the named node. Results are sent to `result_sender`.
    pub(super) fn new(
        name: String,
        snapshots: Arc<dyn Snapshots>,
        factory: MachineFactory,
        result_sender: mpsc::UnboundedSender<JobResult>,
    ) -> Self {
        Self {
            name,
            snapshots,
            factory,
            result_sender,
            machine_thread: None,
            is_stopping: Arc::default(),
            throttle: SnapshotThrottle::default(),
        }
    }

    /// Sends the state machine to its thread, to run one time slice.
    pub(super) fn run_machine(&mut self, machine: Box<Applier>) {
        if self.machine_thread.is_none() {
            let (queue, machines) = std_mpsc::channel();
            let result_sender = self.result_sender.clone();
            let is_stopping = Arc::clone(&self.is_stopping);
            let thread = std::thread::Builder::new().name(format!("{}-machine", self.name));
            let work = move || {
                machines.iter().all(|machine| run_time_slice(machine, &is_stopping, &result_sender));
            };
            match thread.spawn(work) {
                Ok(thread) => self.machine_thread = Some((queue, thread)),
                Err(error) => {
                    let _ = self.result_sender.send(JobResult::Panicked(format!("cannot start a thread: {error}")));
                }
            }
        }
        if let Some((queue, _)) = &self.machine_thread {
            // If the thread has exited, it has already reported the reason.
            let _ = queue.send(machine);
        }
    }

    /// Writes a snapshot file on a blocking thread.
    pub(super) fn take_snapshot(&self, request: SnapshotRequest, digest: Digest, frozen: Frozen) {
        let snapshots = Arc::clone(&self.snapshots);
        let frozen = self.throttle.wrap(frozen);
        self.spawn_blocking(move || {
            let Some((size_bytes, checksum)) = snapshot_guard::write(&snapshots, request.last, frozen)? else {
                return Ok(NodeInput::SnapshotPostponed);
            };
            let SnapshotRequest { last, chain, configuration, proposed_at_us } = request;
            let meta = SnapshotMeta { last, chain, configuration, proposed_at_us, digest, size_bytes, checksum };
            Ok(NodeInput::SnapshotWritten(meta))
        });
    }

    /// Builds a new state machine from a snapshot.
    pub(super) fn restore(&self, meta: SnapshotMeta) {
        let snapshots = Arc::clone(&self.snapshots);
        let factory = Arc::clone(&self.factory);
        let result_sender = self.result_sender.clone();
        tokio::spawn(async move {
            let result = match rebuild(snapshots, meta.clone(), factory).await {
                Ok(state) => JobResult::Input(NodeInput::Restored { meta, state }),
                Err(error) => JobResult::Failed(error),
            };
            let _ = result_sender.send(result);
        });
    }

    /// Reads a snapshot chunk for a follower.
    pub(super) fn read_chunk(&self, request: ChunkRequest) {
        let snapshots = Arc::clone(&self.snapshots);
        self.spawn_blocking(move || Ok(read_chunk(&*snapshots, request)));
    }

    fn spawn_blocking(&self, work: impl FnOnce() -> Result<NodeInput, StorageError> + Send + 'static) {
        let result_sender = self.result_sender.clone();
        tokio::task::spawn_blocking(move || {
            let result = work().map_or_else(JobResult::Failed, JobResult::Input);
            let _ = result_sender.send(result);
        });
    }

    /// Stops the state machine's thread after its current command. If the command takes too long,
    /// the thread is abandoned, which is safe because the thread can no longer affect the node.
    pub(super) async fn stop(self) {
        self.is_stopping.store(true, Ordering::Relaxed);
        if let Some((queue, thread)) = self.machine_thread {
            drop(queue);
            let _ = tokio::time::timeout(STOP_TIMEOUT, join(Some(thread))).await;
        }
    }
}

/// Waits until a thread has ended.
pub(super) async fn join(thread: Option<JoinHandle<()>>) {
    if let Some(thread) = thread {
        // If the thread panicked, the panic hook has already reported it.
        let _ = tokio::task::spawn_blocking(move || thread.join()).await;
    }
}

/// Runs one time slice of the state machine. Returns false if the thread should exit.
fn run_time_slice(
    mut machine: Box<Applier>,
    is_stopping: &AtomicBool,
    result_sender: &mpsc::UnboundedSender<JobResult>,
) -> bool {
    let started = Instant::now();
    let mut is_first = true;
    let has_time = &mut || {
        let has_time = std::mem::take(&mut is_first) || started.elapsed() < TIME_SLICE;
        has_time && !is_stopping.load(Ordering::Relaxed)
    };
    let result = match catch_unwind(AssertUnwindSafe(|| machine.work(has_time))) {
        Ok(()) => JobResult::Input(NodeInput::Worked(machine)),
        Err(panic) => JobResult::Panicked(panic_message(&*panic).to_owned()),
    };
    let has_panicked = matches!(result, JobResult::Panicked(_));
    result_sender.send(result).is_ok() && !has_panicked
}

/// Extracts the message from a panic payload.
pub(super) fn panic_message(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("a panic without a message")
}
