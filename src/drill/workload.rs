//! The load generator behind drills and `raft-tui load`.
//!
//! Each client has one operation in flight. At a fixed rate, every operation has a scheduled start
//! time from which its latency is measured. A stalled cluster therefore cannot hide its latency by
//! slowing the clients down (coordinated omission).

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use crate::model::Operation;
use crate::safety::history::Call;
use crate::session::Session;
use crate::session::outcome::{OperationOutcome, operation};

/// The pause after a failed operation, which keeps a client from spinning.
const FAILURE_BACKOFF: Duration = Duration::from_millis(10);

/// The removal of keys is given up once none has been deleted for this long.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(20);

/// Chooses the operations of a load and records their outcomes.
pub(crate) trait Workload: Send + Sync + 'static {
    /// The state kept while an operation is in flight.
    type Pending: Send;

    /// Returns the next operation for `client`, or `None` to stop that client. `due` is the
    /// operation's scheduled start time.
    fn begin(&self, client: usize, due: Instant) -> Option<(Operation, Self::Pending)>;

    /// Records the outcome of an operation.
    fn end(&self, pending: Self::Pending, outcome: &OperationOutcome);

    /// Returns whether the clients should stop sending new operations.
    fn is_stopped(&self) -> bool {
        false
    }

    /// Completes when idle clients should exit without waiting for their next scheduled start.
    fn interrupted(&self) -> impl Future<Output = ()> + Send {
        std::future::pending()
    }
}

/// Determines when a client sends its next operation.
#[derive(Clone, Copy)]
pub(crate) enum Pacing {
    /// Each client sends as fast as the cluster responds.
    Unlimited,
    /// All clients together send this many operations per second.
    PerSecond(u32),
    /// Like `PerSecond`, but operations for which no client is free are left out, so that no
    /// backlog builds up.
    AtMostPerSecond(u32),
    /// Each client pauses for this long after every response.
    Pause(Duration),
}

/// A pool of client tasks, which are aborted when the generator is dropped.
pub(crate) struct Generator {
    session: Session,
    request_timeout: Duration,
    clients: JoinSet<()>,
}

impl Generator {
    pub(crate) fn new(session: Session, request_timeout: Duration) -> Self {
        Self { session, request_timeout, clients: JoinSet::new() }
    }

    /// Replaces any running clients with `clients` new ones, which stop after `duration` if given.
    pub(crate) fn start<W: Workload>(
        &mut self,
        workload: &Arc<W>,
        clients: usize,
        pacing: Pacing,
        duration: Option<Duration>,
    ) {
        self.clients.abort_all();
        let run = Arc::new(Run {
            session: self.session.clone(),
            request_timeout: self.request_timeout,
            workload: Arc::clone(workload),
            pacing,
            started: Instant::now(),
            duration,
            scheduled: AtomicU64::new(0),
        });
        for client in 0..clients {
            let run = Arc::clone(&run);
            self.clients.spawn(async move { run.drive_client(client).await });
        }
    }

    /// Waits until all clients have exited. This method is cancel safe.
    pub(crate) async fn join(&mut self) {
        while self.clients.join_next().await.is_some() {}
    }

    /// Waits up to `grace` for the clients to exit, and then aborts the remaining ones.
    pub(crate) async fn shutdown(&mut self, grace: Duration) {
        let _ = timeout(grace, self.join()).await;
        self.clients.shutdown().await;
    }
}

/// The state shared by the clients that were started together.
struct Run<W> {
    session: Session,
    request_timeout: Duration,
    workload: Arc<W>,
    pacing: Pacing,
    started: Instant,
    duration: Option<Duration>,
    scheduled: AtomicU64,
}

impl<W: Workload> Run<W> {
    /// Reserves the start time of the next operation, or returns `None` if the load is over.
    fn next_due(&self) -> Option<Instant> {
        let due = match self.pacing {
            Pacing::Unlimited | Pacing::Pause(_) => Instant::now(),
            Pacing::PerSecond(rate) | Pacing::AtMostPerSecond(rate) => {
                if matches!(self.pacing, Pacing::AtMostPerSecond(_)) {
                    let current = self.started.elapsed().as_micros() as u64 * u64::from(rate) / 1_000_000;
                    self.scheduled.fetch_max(current, Ordering::Relaxed);
                }
                let number = self.scheduled.fetch_add(1, Ordering::Relaxed);
                self.started + Duration::from_nanos((u128::from(number) * 1_000_000_000 / u128::from(rate)) as u64)
            }
        };
        // Clients that are behind schedule get one request timeout to catch up.
        let is_expired = self.duration.is_some_and(|duration| {
            due >= self.started + duration || self.started.elapsed() >= duration.saturating_add(self.request_timeout)
        });
        (!is_expired && !self.workload.is_stopped()).then_some(due)
    }

    async fn drive_client(&self, client: usize) {
        while let Some(due) = self.next_due() {
            if due > Instant::now() {
                tokio::select! {
                    biased;
                    () = sleep_until(due) => {}
                    () = self.workload.interrupted() => return,
                }
            }
            if self.workload.is_stopped() {
                return;
            }
            let Some((operation, pending)) = self.workload.begin(client, due) else { return };
            let response = self.session.request(operation, Some(self.request_timeout)).await;
            let outcome = OperationOutcome::from_result(response, self.session.commands);
            self.workload.end(pending, &outcome);
            if let Pacing::Pause(pause) = self.pacing {
                sleep(pause).await;
            } else if !matches!(outcome, OperationOutcome::Ok { .. }) {
                sleep(FAILURE_BACKOFF).await;
            }
        }
    }
}

/// Returns how many keys to read or delete at once, so that even thousands take only seconds.
pub(crate) fn concurrency(keys: usize) -> usize {
    (8 + keys / 64).min(256)
}

/// Deletes the keys of a load that has ended. Returns how many could not be deleted.
pub(crate) async fn remove_keys(session: &Session, keys: Vec<Bytes>, request_timeout: Duration) -> usize {
    let mut remaining = keys.len();
    let requests =
        stream::iter(keys).map(|key| session.request(operation(key, Call::Del, None), Some(request_timeout)));
    let mut answers = requests.buffer_unordered(concurrency(remaining));

    let mut deadline = Instant::now() + REMOVAL_TIMEOUT;
    while let Ok(Some(answer)) = timeout_at(deadline, answers.next()).await {
        if let OperationOutcome::Ok { .. } = OperationOutcome::from_result(answer, session.commands) {
            remaining -= 1;
            deadline = Instant::now() + REMOVAL_TIMEOUT;
        }
    }
    remaining
}
