//! The clients that read and write throughout a drill, using keys reserved for that run.
//!
//! Each checked operation is recorded in the ledger before it is sent. The keys are deleted when
//! the drill ends.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use tokio::time::{Instant, sleep, timeout};

use super::elapsed;
use crate::drill::verify::key_history::check_all;
use crate::drill::verify::ledger::Ledger;
use crate::drill::verify::markers::Markers;
use crate::drill::workload::{Generator, Pacing, Workload, concurrency, remove_keys};
use crate::machine::ReplyValue;
use crate::model::{Operation, ReadLevel};
use crate::raft::NodeId;
use crate::safety::Violation;
use crate::safety::history::{Call, CallResult, HistoryEvent};
use crate::session::Session;
use crate::session::outcome::{OperationOutcome, operation};
use crate::util::mutants::mutant;
use crate::util::sync::lock;
use crate::util::units::counted;

/// A request that takes longer than this has an unknown outcome.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// The pause between direct writes to a node that a fault targets.
const DIRECT_WRITE_INTERVAL: Duration = Duration::from_millis(50);

/// The time limit of a read from a fault's target. It is short, so that a frozen target always has
/// a recent read waiting for it.
const DIRECT_READ_TIMEOUT: Duration = Duration::from_secs(1);

/// The shortest pause between two markers, and the pause before a final read is repeated.
const MARKER_INTERVAL: Duration = Duration::from_millis(100);

/// The time limit for reading the keys' final values.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(20);

/// The maximum number of leftover keys to list at once.
const MAX_LEFTOVER_KEYS: u64 = 1_000;
/// That many lists cover all keys of the longest drill.
const MAX_LEFTOVER_LISTS: usize = 20;

/// The clients of one drill.
pub(super) struct Clients {
    session: Session,
    workload: Arc<CheckedWorkload>,
    regular: Generator,
    markers: Generator,
    direct: Generator,
    readers: Generator,
    target_reads: Option<Arc<TargetReads>>,
    overload: Generator,
}

impl Clients {
    /// Creates the clients without starting them. `started` is the start time of the drill.
    pub(super) fn new(session: Session, started: Instant, ledger: Ledger) -> Self {
        let workload =
            Arc::new(CheckedWorkload { started, ledger: Mutex::new(ledger), is_stopped: AtomicBool::new(false) });
        let generator = || Generator::new(session.clone(), REQUEST_TIMEOUT);
        let readers = Generator::new(session.clone(), DIRECT_READ_TIMEOUT);
        Self {
            regular: generator(),
            markers: generator(),
            readers,
            target_reads: None,
            direct: generator(),
            overload: generator(),
            workload,
            session,
        }
    }

    pub(super) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        lock(&self.workload.ledger)
    }

    pub(super) fn start(&mut self, clients: u64, rate: u32) {
        self.ledger().set_rate(rate);
        self.regular.start(&self.workload, clients as usize, Pacing::AtMostPerSecond(rate), None);
        let pause = MARKER_INTERVAL.max(Duration::from_secs(2) / rate);
        self.markers.start(&Arc::new(MarkerWrites(Arc::clone(&self.workload))), 1, Pacing::Pause(pause), None);
    }

    /// Starts a reader pinned to each of `nodes`, which looks for stale reads. The readers run until
    /// this method is called again.
    pub(super) fn read_from_targets(&mut self, nodes: &[NodeId]) {
        let checked = Arc::clone(&self.workload);
        let reads = Arc::new(TargetReads { checked, nodes: nodes.to_vec(), answered: AtomicU64::new(0) });
        self.readers.start(&reads, nodes.len(), Pacing::Pause(DIRECT_WRITE_INTERVAL), None);
        self.target_reads = (!nodes.is_empty()).then_some(reads);
    }

    /// Returns how many reads the targets have answered, or `None` if no reader runs.
    pub(super) fn target_reads(&self) -> Option<u64> {
        Some(self.target_reads.as_ref()?.answered.load(Ordering::Relaxed))
    }

    /// Starts a writer pinned to each of `nodes`, and counts their acknowledged writes. The writers
    /// run until this method is called again.
    pub(super) fn write_to_targets(&mut self, nodes: &[NodeId]) {
        self.ledger().count_target_writes(!nodes.is_empty());
        let writes = ExtraWrites::new(&self.workload, nodes.iter().copied().map(Some));
        self.direct.start(&Arc::new(writes), nodes.len(), Pacing::Pause(DIRECT_WRITE_INTERVAL), None);
    }

    /// Starts `clients` extra writers at full speed, replacing any from a previous call. Pass 0 to
    /// stop the overload.
    pub(super) fn overload(&mut self, clients: u64) {
        let clients = mutant!("skip_overload", clients, 0) as usize;
        let writes = ExtraWrites::new(&self.workload, std::iter::repeat_n(None, clients));
        self.overload.start(&Arc::new(writes), clients, Pacing::Unlimited, None);
    }

    pub(super) async fn stop(&mut self) {
        self.workload.is_stopped.store(true, Ordering::Relaxed);
        tokio::join!(biased; self.regular.shutdown(REQUEST_TIMEOUT), self.markers.shutdown(REQUEST_TIMEOUT));
    }

    /// Reads every key once more, to find lost writes.
    pub(super) async fn read_back(&self) {
        let regular = self.ledger().final_reads(self.workload.now());
        let mut reads: Vec<_> =
            regular.into_iter().map(|read| self.read_final_value(read.key, Some(read.op))).collect();
        reads.extend(self.ledger().markers.acknowledged().iter().map(|key| self.read_final_value(key.clone(), None)));
        let limit = concurrency(reads.len());
        let _ = timeout(CLEANUP_TIMEOUT, stream::iter(reads).buffer_unordered(limit).count()).await;
    }

    /// Checks the history for linearizability. Returns the number of keys for which the check
    /// reached its search limit.
    pub(super) async fn check_history(&self) -> Result<usize, Violation> {
        let histories = self.ledger().take_histories();
        // The linearizability check can be slow. Run it on a blocking thread, because the nodes may
        // share this runtime.
        tokio::task::spawn_blocking(move || check_all(histories)).await.expect("the history check should not panic")
    }

    /// Repeats a read until it succeeds. `op` is its id in the history, unless it reads a marker.
    async fn read_final_value(&self, key: Bytes, op: Option<u64>) {
        loop {
            let response = self.session.request(operation(key.clone(), Call::Get, None), Some(REQUEST_TIMEOUT)).await;
            let outcome = OperationOutcome::from_result(response, self.session.commands);
            if let HistoryEvent::Ok { result, .. } = outcome.to_history_event() {
                if let Some(op) = op {
                    self.workload.end(op, &outcome);
                }
                let value = if let CallResult::Value(value) = result { value } else { None };
                return self.ledger().check_final_value(&key, value.as_ref());
            }
            sleep(MARKER_INTERVAL).await;
        }
    }

    /// Deletes all keys of the drill. Returns the number of keys that could not be deleted.
    pub(super) async fn delete_keys(&self) -> usize {
        let keys = self.ledger().keys();
        remove_keys(&self.session, keys, REQUEST_TIMEOUT).await
    }
}

/// The reads and writes whose history is checked for linearizability.
struct CheckedWorkload {
    started: Instant,
    ledger: Mutex<Ledger>,
    is_stopped: AtomicBool,
}

impl CheckedWorkload {
    fn now(&self) -> Duration {
        elapsed(self.started)
    }
}

impl Workload for CheckedWorkload {
    /// The id of the operation in the ledger.
    type Pending = u64;

    fn begin(&self, client: usize, _due: Instant) -> Option<(Operation, u64)> {
        let request = lock(&self.ledger).begin(client, self.now())?;
        Some((operation(request.key, request.call, None), request.op))
    }

    fn end(&self, op: u64, outcome: &OperationOutcome) {
        lock(&self.ledger).end(op, self.now(), outcome.to_history_event());
    }

    fn is_stopped(&self) -> bool {
        self.is_stopped.load(Ordering::Relaxed)
    }
}

/// Writes one new marker after another.
struct MarkerWrites(Arc<CheckedWorkload>);

impl Workload for MarkerWrites {
    type Pending = Bytes;

    fn begin(&self, _client: usize, _due: Instant) -> Option<(Operation, Bytes)> {
        let key = lock(&self.0.ledger).markers.begin();
        Some((operation(key.clone(), Call::Set(Markers::VALUE), None), key))
    }

    fn end(&self, key: Bytes, outcome: &OperationOutcome) {
        if matches!(outcome, OperationOutcome::Ok { .. }) {
            lock(&self.0.ledger).markers.acknowledge(key);
        }
    }

    fn is_stopped(&self) -> bool {
        self.0.is_stopped()
    }
}

/// Asks the targets of a fault for the newest marker. The regular clients follow the leader, so
/// they never read from a deposed one.
struct TargetReads {
    checked: Arc<CheckedWorkload>,
    nodes: Vec<NodeId>,
    answered: AtomicU64,
}

impl Workload for TargetReads {
    type Pending = ();

    fn begin(&self, client: usize, _due: Instant) -> Option<(Operation, ())> {
        let key = lock(&self.checked.ledger).markers.acknowledged().last()?.clone();
        Some((operation(key, Call::Get, Some(*self.nodes.get(client)?)), ()))
    }

    fn end(&self, (): (), outcome: &OperationOutcome) {
        let OperationOutcome::Ok { value, .. } = outcome else { return };
        self.answered.fetch_add(1, Ordering::Relaxed);
        if *value == ReplyValue::Missing {
            lock(&self.checked.ledger).record_stale_read();
        }
    }
}

/// A workload that writes to a separate key. These writes are excluded from the linearizability
/// check.
struct ExtraWrites {
    checked: Arc<CheckedWorkload>,
    key: Bytes,
    /// For each client, the node that it is pinned to, if any, and the number of writes sent.
    clients: Vec<(Option<NodeId>, AtomicU64)>,
}

impl ExtraWrites {
    fn new(checked: &Arc<CheckedWorkload>, nodes: impl Iterator<Item = Option<NodeId>>) -> Self {
        let key = lock(&checked.ledger).target_key();
        Self { checked: Arc::clone(checked), key, clients: nodes.map(|node| (node, AtomicU64::new(0))).collect() }
    }
}

impl Workload for ExtraWrites {
    type Pending = Option<NodeId>;

    fn begin(&self, client: usize, _due: Instant) -> Option<(Operation, Option<NodeId>)> {
        let (via, sent) = self.clients.get(client)?;
        let writer = via.map_or_else(|| client.to_string(), |node| node.to_string());
        let value = format!("{writer}.{}", sent.fetch_add(1, Ordering::Relaxed));
        Some((operation(self.key.clone(), Call::Set(value.into()), *via), *via))
    }

    fn end(&self, via: Option<NodeId>, outcome: &OperationOutcome) {
        if via.is_some() && matches!(outcome, OperationOutcome::Ok { .. }) {
            lock(&self.checked.ledger).record_target_write();
        }
    }
}

/// Deletes the keys that an earlier run left under `prefix`, and describes the result if it found
/// any.
pub(super) async fn remove_leftovers(session: &Session, prefix: &str) -> Option<String> {
    let mut found = 0;
    for _ in 0..MAX_LEFTOVER_LISTS {
        let keys = leftovers(session, prefix).await;
        if keys.is_empty() {
            break;
        }
        found += keys.len();
        let remaining = remove_keys(session, keys, REQUEST_TIMEOUT).await;
        if remaining > 0 {
            return Some(format!("{} behind: {remaining} could not be removed", counted(found, "key", "keys")));
        }
    }
    (found > 0).then(|| format!("{} behind: now removed", counted(found, "key", "keys")))
}

async fn leftovers(session: &Session, prefix: &str) -> Vec<Bytes> {
    let Ok(query) = session.commands.parse_query(&format!("LIST {prefix}- {MAX_LEFTOVER_KEYS}")) else {
        return Vec::new();
    };
    let read = Operation::Read { query, via: None, level: ReadLevel::Linearizable };
    let entries =
        match OperationOutcome::from_result(session.request(read, Some(REQUEST_TIMEOUT)).await, session.commands) {
            OperationOutcome::Ok { value: ReplyValue::Entries { entries, .. }, .. } => entries,
            _ => Vec::new(),
        };
    entries.into_iter().map(|(key, _)| key).collect()
}
