//! The drill's own clients: they write and read all the time, at a rate, under keys of their own.
//!
//! Latency counts from when an operation should have begun, so a cluster that stalls cannot hide it by slowing its clients.
//!
//! Kept true: an operation is in the ledger before it is sent; when the drill is over, its keys are gone, also those that an
//! earlier drill has left.
//! Not here: what is written, read and made of it (`ledger.rs`).

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::file::Drill;
use super::key_history::check_all;
use super::ledger::{Ledger, ToSend};
use crate::check::history::{Call, CallResult, HistoryEvent};
use crate::machine::ReplyValue;
use crate::model::{Level, Operation};
use crate::raft::NodeId;
use crate::session::handle::SessionHandle;
use crate::session::outcome::{OperationOutcome, operation};
use crate::util::mutants::mutant;

/// How long a client waits for an answer: then it is unknown.
const PATIENCE: Duration = Duration::from_secs(5);

/// How long a client waits after a failure, so that it does not spin.
const AFTER_FAILURE: Duration = Duration::from_millis(10);

/// How often a node of a fault is asked by itself.
const TARGET_EVERY: Duration = Duration::from_millis(50);

/// How long the last reads and the removal of keys may take in all.
const CLOSING: Duration = Duration::from_secs(20);

/// Keys of earlier drills that are looked for.
const LIST_MAX: u64 = 1_000;

/// The clients of one drill.
pub(super) struct Clients {
    shared: Arc<Shared>,
    tasks: JoinSet<()>,
    target_tasks: JoinSet<()>,
    /// Those of an overload.
    more_tasks: JoinSet<()>,
}

struct Shared {
    hand: SessionHandle,
    /// Since when times count.
    started: Instant,
    ledger: Mutex<Ledger>,
    issued: AtomicU64,
    rate: u32,
    over: AtomicBool,
}

/// What the history of all clients says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Judged {
    /// One store could have answered all of it; how many keys took too long to judge.
    Linearizable(usize),
    /// None could have; the evidence.
    Broken(String),
}

impl Clients {
    /// They begin with [`Clients::start`].
    pub(super) fn new(hand: SessionHandle, started: Instant, drill: &Drill, run: u64, seed: u64) -> Self {
        let (clients, rate) = (drill.clients as usize, drill.rate);
        let ledger = Mutex::new(Ledger::new(clients, &drill.name, run, seed));
        let (issued, over) = (AtomicU64::new(0), AtomicBool::new(false));
        let shared = Arc::new(Shared { hand, started, ledger, issued, rate, over });
        Self { shared, tasks: JoinSet::new(), target_tasks: JoinSet::new(), more_tasks: JoinSet::new() }
    }

    pub(super) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        crate::util::sync::lock(&self.shared.ledger)
    }

    pub(super) fn start(&mut self, clients: u64) {
        let began = Instant::now();
        for client in 0..clients as usize {
            let shared = Arc::clone(&self.shared);
            self.tasks.spawn(async move { shared.drive(client, began).await });
        }
    }

    /// Writes to these nodes, and to no others, until this is called again; what they acknowledge is counted.
    pub(super) fn ask_target(&mut self, nodes: &[NodeId]) {
        self.target_tasks.abort_all();
        self.ledger().ask_target(!nodes.is_empty());
        for node in nodes {
            let (shared, node) = (Arc::clone(&self.shared), *node);
            self.target_tasks.spawn(async move { shared.ask_node(node).await });
        }
    }

    /// So many clients more write at the same time, each as fast as it is answered, until this is called again.
    pub(super) fn overload(&mut self, clients: u64) {
        self.more_tasks.abort_all();
        for client in 0..mutant!("skip_overload", clients, 0) {
            let shared = Arc::clone(&self.shared);
            self.more_tasks.spawn(async move { shared.write_on(client).await });
        }
    }

    /// Ends them, reads what is left of what they wrote, and judges all of it.
    pub(super) async fn close(&mut self) -> Judged {
        self.ask_target(&[]);
        self.overload(0);
        self.shared.over.store(true, Ordering::Relaxed);
        let last = async { while self.tasks.join_next().await.is_some() {} };
        let _ = timeout(PATIENCE, last).await;
        self.tasks.shutdown().await;
        let now_us = self.shared.now_us();
        let reads = self.ledger().last_reads(now_us);
        let (shared, at_once) = (&self.shared, concurrency(reads.len()));
        let reading = stream::iter(reads).for_each_concurrent(at_once, |read| async move {
            let key = read.key.clone();
            if let Some(value) = shared.send(read).await {
                shared.ledger().found(&key, value.as_ref());
            }
        });
        let _ = timeout(CLOSING, reading).await;
        let histories = self.ledger().take_histories();
        // A search of many steps must not hold the threads that nodes of this process run on.
        let judged = tokio::task::spawn_blocking(move || check_all(histories)).await;
        match judged.expect("judging a history never panics") {
            Ok(undecided) => Judged::Linearizable(undecided),
            Err(violation) => Judged::Broken(violation.to_string()),
        }
    }

    /// Removes all keys of the drill; gives how many are left.
    pub(super) async fn clean(&self) -> usize {
        let keys = self.ledger().keys();
        remove(&self.shared.hand, keys).await
    }
}

impl Shared {
    fn now_us(&self) -> u64 {
        self.started.elapsed().as_micros() as u64
    }

    fn ledger(&self) -> MutexGuard<'_, Ledger> {
        crate::util::sync::lock(&self.ledger)
    }

    /// One client, from first to last.
    async fn drive(&self, client: usize, began: Instant) {
        while !self.over.load(Ordering::Relaxed) {
            let number = self.issued.fetch_add(1, Ordering::Relaxed);
            let due = began + Duration::from_nanos((u128::from(number) * 1_000_000_000 / u128::from(self.rate)) as u64);
            sleep_until(due).await;
            if self.over.load(Ordering::Relaxed) {
                return;
            }
            let due_us = due.saturating_duration_since(self.started).as_micros() as u64;
            let Some(next) = self.ledger().begin(client, due_us, self.now_us()) else { return };
            if self.send(next).await.is_none() {
                sleep(AFTER_FAILURE).await;
            }
        }
    }

    /// Sends an operation and books its end. Gives what a read has found; `None`: it was not answered as it should.
    async fn send(&self, next: ToSend) -> Option<Option<Bytes>> {
        let asked = self.hand.ask(operation(next.key, next.call, None), Some(PATIENCE)).await;
        let event = OperationOutcome::of(asked, self.hand.commands).what();
        let found = match &event {
            HistoryEvent::Ok { result: CallResult::Value(value), .. } => Some(value.clone()),
            HistoryEvent::Ok { .. } => Some(None),
            _ => None,
        };
        self.ledger().end(next.op, self.now_us(), event);
        found
    }

    async fn write_on(&self, client: u64) {
        let key = self.ledger().target_key();
        for number in 0_u64.. {
            let call = Call::Set(format!("{client}.{number}").into());
            let asked = self.hand.ask(operation(key.clone(), call, None), Some(PATIENCE)).await;
            if !matches!(OperationOutcome::of(asked, self.hand.commands), OperationOutcome::Ok { .. }) {
                sleep(AFTER_FAILURE).await;
            }
        }
    }

    async fn ask_node(&self, node: NodeId) {
        let key = self.ledger().target_key();
        for number in 0_u64.. {
            let call = Call::Set(format!("{node}.{number}").into());
            let asked = self.hand.ask(operation(key.clone(), call, Some(node)), Some(PATIENCE)).await;
            if matches!(OperationOutcome::of(asked, self.hand.commands), OperationOutcome::Ok { .. }) {
                self.ledger().target_wrote();
            }
            sleep(TARGET_EVERY).await;
        }
    }
}

/// How many keys to read or remove at once, so that the thousands of a long drill fit into [`CLOSING`].
fn concurrency(keys: usize) -> usize {
    1 + keys / 128
}

/// Removes keys; gives how many are left.
pub(super) async fn remove(hand: &SessionHandle, keys: Vec<Bytes>) -> usize {
    let mut left = keys.len();
    let requests = stream::iter(keys).map(|key| hand.ask(operation(key, Call::Del, None), Some(PATIENCE)));
    let mut answers = requests.buffer_unordered(concurrency(left));
    let removing = async {
        while let Some(asked) = answers.next().await {
            left -= usize::from(matches!(OperationOutcome::of(asked, hand.commands), OperationOutcome::Ok { .. }));
        }
    };
    let _ = timeout(CLOSING, removing).await;
    left
}

/// The keys that the run with this prefix has left.
pub(super) async fn leftovers(hand: &SessionHandle, prefix: &str) -> Vec<Bytes> {
    let Ok(query) = hand.commands.parse_query(&format!("LIST {prefix}- {LIST_MAX}")) else { return Vec::new() };
    let read = Operation::Read { query, via: None, level: Level::Linearizable };
    let entries = match OperationOutcome::of(hand.ask(read, Some(PATIENCE)).await, hand.commands) {
        OperationOutcome::Ok { value: ReplyValue::Entries { entries, .. }, .. } => entries,
        _ => Vec::new(),
    };
    entries.into_iter().map(|(key, _)| key).collect()
}
