//! What a node does beside the protocol: its state machine works, snapshots are written, read and restored.
//!
//! A machine that needs time has a thread of its own. It works there for [`WORK_FOR`] at most, or for one command if that takes
//! longer, and comes back: reads and snapshots wait no longer than that. Everything else runs on tokio's threads for blocking work.
//!
//! Kept true: a machine is in one place at a time; all that was done comes back as an input of the node.
//! Not here: writes of the log (`writer.rs`), what is done with the results (`mod.rs`).

use std::any::Any;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc as threads;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use tokio::sync::mpsc;

use super::driver::MachineFactory;
use super::opening::rebuild;
use super::paced::Pacer;
use super::{Applier, NodeInput, read_chunk};
use crate::machine::Frozen;
use crate::raft::{ChunkRequest, Digest, SnapshotMeta, SnapshotRequest};
use crate::storage::{Snapshots, StorageError};

/// How long a machine works elsewhere, but for its last command. Much longer than the way there and back takes, and shorter than
/// what a client notices.
const WORK_FOR: Duration = Duration::from_millis(2);

/// How long a node that stops waits for the command at which its machine is.
const LAST_COMMAND: Duration = Duration::from_secs(5);

/// Result of background work.
pub(super) enum Job {
    Input(NodeInput),
    Failed(StorageError),
    /// The state machine panicked, with these words.
    Panicked(String),
}

/// The background work of one node.
pub(super) struct Background {
    name: String,
    snapshots: Arc<dyn Snapshots>,
    factory: MachineFactory,
    done: mpsc::UnboundedSender<Job>,
    /// The machine's thread, once it was needed.
    machine: Option<(threads::Sender<Box<Applier>>, JoinHandle<()>)>,
    is_stopping: Arc<AtomicBool>,
    pub(super) pacer: Pacer,
}

impl Background {
    /// For the node of this name. Results go to `done`.
    pub(super) fn new(
        name: String,
        snapshots: Arc<dyn Snapshots>,
        factory: MachineFactory,
        done: mpsc::UnboundedSender<Job>,
    ) -> Self {
        Self { name, snapshots, factory, done, machine: None, is_stopping: Arc::default(), pacer: Pacer::default() }
    }

    /// Lets the machine work on its own thread.
    pub(super) fn work(&mut self, machine: Box<Applier>) {
        if self.machine.is_none() {
            let (queue, machines) = threads::channel();
            let (done, is_stopping) = (self.done.clone(), Arc::clone(&self.is_stopping));
            let thread = std::thread::Builder::new().name(format!("{}-machine", self.name));
            let work = move || {
                machines.iter().all(|machine| work(machine, &is_stopping, &done));
            };
            match thread.spawn(work) {
                Ok(thread) => self.machine = Some((queue, thread)),
                Err(error) => {
                    let _ = self.done.send(Job::Panicked(format!("cannot start a thread: {error}")));
                }
            }
        }
        if let Some((queue, _)) = &self.machine {
            // A thread that has ended has reported why.
            let _ = queue.send(machine);
        }
    }

    /// Writes a snapshot.
    pub(super) fn take_snapshot(&self, request: SnapshotRequest, digest: Digest, frozen: Frozen) {
        let (snapshots, frozen) = (Arc::clone(&self.snapshots), self.pacer.paced(frozen));
        self.run(move || {
            let (size_bytes, checksum) = snapshots.write(request.last, frozen)?;
            let SnapshotRequest { last, chain, configuration, proposed_at_us } = request;
            let meta = SnapshotMeta { last, chain, configuration, proposed_at_us, digest, size_bytes, checksum };
            Ok(NodeInput::SnapshotWritten(meta))
        });
    }

    /// Builds a new machine from a snapshot.
    pub(super) fn restore(&self, meta: SnapshotMeta) {
        let (snapshots, factory, done) = (Arc::clone(&self.snapshots), Arc::clone(&self.factory), self.done.clone());
        tokio::spawn(async move {
            let job = match rebuild(snapshots, meta.clone(), factory).await {
                Ok(state) => Job::Input(NodeInput::Restored { meta, state }),
                Err(error) => Job::Failed(error),
            };
            let _ = done.send(job);
        });
    }

    /// Reads a piece of a snapshot for a follower.
    pub(super) fn read_chunk(&self, request: ChunkRequest) {
        let snapshots = Arc::clone(&self.snapshots);
        self.run(move || Ok(read_chunk(&*snapshots, request)));
    }

    fn run(&self, work: impl FnOnce() -> Result<NodeInput, StorageError> + Send + 'static) {
        let done = self.done.clone();
        tokio::task::spawn_blocking(move || {
            let job = work().map_or_else(Job::Failed, Job::Input);
            let _ = done.send(job);
        });
    }

    /// Ends the machine's thread, after the command at which it is. One that takes too long is left alone: it has no part in the
    /// node any more.
    pub(super) async fn stop(self) {
        self.is_stopping.store(true, Ordering::Relaxed);
        if let Some((queue, thread)) = self.machine {
            drop(queue);
            let _ = tokio::time::timeout(LAST_COMMAND, join(Some(thread))).await;
        }
    }
}

/// Waits until a thread has ended.
pub(super) async fn join(thread: Option<JoinHandle<()>>) {
    if let Some(thread) = thread {
        // The panic hook has reported a panic of that thread.
        let _ = tokio::task::spawn_blocking(move || thread.join()).await;
    }
}

/// One turn of a machine on its thread. False if there will be no other.
fn work(mut machine: Box<Applier>, is_stopping: &AtomicBool, done: &mpsc::UnboundedSender<Job>) -> bool {
    let started = Instant::now();
    let mut is_first = true;
    let has_time = &mut || {
        let has_time = std::mem::take(&mut is_first) || started.elapsed() < WORK_FOR;
        has_time && !is_stopping.load(Ordering::Relaxed)
    };
    let job = match catch_unwind(AssertUnwindSafe(|| machine.work(has_time))) {
        Ok(()) => Job::Input(NodeInput::Worked(machine)),
        Err(panic) => Job::Panicked(words_of(&*panic).to_owned()),
    };
    let is_over = matches!(job, Job::Panicked(_));
    done.send(job).is_ok() && !is_over
}

/// What a panic said.
pub(super) fn words_of(panic: &(dyn Any + Send)) -> &str {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("a panic without a message")
}
