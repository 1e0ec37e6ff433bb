//! Limits the number and duration of concurrent handshakes on a listener.
//!
//! Any client can connect and then send nothing, so handshakes have a timeout, a total limit and a
//! per-address limit. At a limit, the oldest handshake is evicted, preferring those that have sent
//! nothing valid yet. A node or console that sends its hello immediately therefore gets through,
//! however many other connections are silent.
//!
//! A port with many clients also calls `PendingHandshakes::wait_for_room`. Otherwise a crowd that
//! connects at once would evict each handshake before it completes.
//!
//! ```text
//! let handshake = pending.admit(from.ip());       // right after accepting the connection
//! let entered = handshake.run(async { … }).await; // in the task that serves the connection
//! ```

use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

use crate::util::sync::lock;

/// How long a full listener waits for handshakes to finish if none of them succeeds.
const PATIENCE_MAX: Duration = Duration::from_millis(500);
/// How much longer it waits for each handshake that succeeds.
const PATIENCE_PER_SUCCESS: Duration = Duration::from_millis(20);

/// Limits on the concurrent handshakes of one listener.
#[derive(Clone, Copy, Debug)]
pub struct HandshakeLimits {
    pub total: usize,
    /// The maximum number of concurrent handshakes from one IP address.
    pub per_address: usize,
    /// The timeout of a single handshake.
    pub duration: Duration,
}

/// The handshakes in progress on one listener.
#[derive(Debug)]
pub(crate) struct PendingHandshakes {
    limits: HandshakeLimits,
    /// The handshakes in progress, oldest first.
    pending: Mutex<Vec<PendingHandshake>>,
    next_id: AtomicU64,
    evicted: AtomicU64,
    patience: Mutex<Duration>,
    finished: Notify,
}

#[derive(Debug)]
struct PendingHandshake {
    id: u64,
    from: IpAddr,
    /// Whether the client has sent a valid message.
    is_valid: bool,
    evict: CancellationToken,
}

impl PendingHandshakes {
    pub(crate) const fn new(limits: HandshakeLimits) -> Self {
        Self {
            limits,
            pending: Mutex::new(Vec::new()),
            next_id: AtomicU64::new(0),
            evicted: AtomicU64::new(0),
            patience: Mutex::new(PATIENCE_MAX),
            finished: Notify::const_new(),
        }
    }

    /// Waits until a connection can be admitted without evicting another.
    ///
    /// Waiting uses up a budget that only successful handshakes refill. A crowd of real clients thus
    /// queues up, while a flood of useless connections soon gets evicted without delay.
    pub(crate) async fn wait_for_room(&self) {
        while self.count() >= self.limits.total {
            let budget = std::mem::take(&mut *lock(&self.patience)).min(PATIENCE_MAX);
            if budget.is_zero() {
                // Let the handshakes run, so that a flood does not evict them before their first step.
                return tokio::task::yield_now().await;
            }
            let started = Instant::now();
            let _ = timeout(budget, self.finished.notified()).await;
            *lock(&self.patience) += budget.saturating_sub(started.elapsed());
        }
    }

    /// Admits a connection from `from`, evicting an older handshake if a limit is reached.
    pub(crate) fn admit(self: &Arc<Self>, from: IpAddr) -> Handshake {
        let id = self.next_id.fetch_add(1, Relaxed);
        let evict = CancellationToken::new();
        let mut pending = lock(&self.pending);
        self.evict_if_full(&mut pending, from);
        pending.push(PendingHandshake { id, from, is_valid: false, evict: evict.clone() });
        Handshake { registry: Arc::clone(self), id, evicted: evict }
    }

    fn evict_if_full(&self, pending: &mut Vec<PendingHandshake>, from: IpAddr) {
        let from_same_address = pending.iter().filter(|entry| entry.from == from).count();
        let address_is_full = from_same_address >= self.limits.per_address;
        if !address_is_full && pending.len() < self.limits.total {
            return;
        }
        // An address that has over half of all handshakes gives way, so that it cannot evict the others.
        let crowding = if address_is_full { Some(from) } else { majority_address(pending) };
        let is_evictable = |entry: &PendingHandshake| crowding.is_none_or(|address| entry.from == address);
        let silent = pending.iter().position(|entry| is_evictable(entry) && !entry.is_valid);
        if let Some(oldest) = silent.or_else(|| pending.iter().position(is_evictable)) {
            pending.remove(oldest).evict.cancel();
            self.evicted.fetch_add(1, Relaxed);
        }
    }

    /// Returns the number of handshakes in progress.
    pub(crate) fn count(&self) -> usize {
        lock(&self.pending).len()
    }

    /// Returns the total number of handshakes that were evicted.
    pub(crate) fn evicted(&self) -> u64 {
        self.evicted.load(Relaxed)
    }
}

fn majority_address(pending: &[PendingHandshake]) -> Option<IpAddr> {
    let mut addresses = pending.iter().map(|entry| entry.from);
    addresses.find(|address| 2 * pending.iter().filter(|entry| entry.from == *address).count() > pending.len())
}

/// A handshake in progress. It counts against the limits until it finishes or is dropped.
#[derive(Debug)]
pub(crate) struct Handshake {
    registry: Arc<PendingHandshakes>,
    id: u64,
    evicted: CancellationToken,
}

/// Why a handshake was aborted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum HandshakeAborted {
    /// The handshake took longer than [`HandshakeLimits::duration`].
    TimedOut,
    /// The handshake was evicted by a newer connection.
    Evicted,
}

impl Handshake {
    /// Records that the client sent a valid message, so that silent clients are evicted first.
    pub(crate) fn mark_valid(&self) {
        if let Some(entry) = lock(&self.registry.pending).iter_mut().find(|entry| entry.id == self.id) {
            entry.is_valid = true;
        }
    }

    /// Records that the client has authenticated. See [`PendingHandshakes::wait_for_room`].
    pub(crate) fn record_success(&self) {
        let mut patience = lock(&self.registry.patience);
        *patience = (*patience + PATIENCE_PER_SUCCESS).min(PATIENCE_MAX);
    }

    /// Runs the handshake's `steps` until they finish, time out or are evicted.
    pub(crate) async fn run<T>(&self, steps: impl Future<Output = T>) -> Result<T, HandshakeAborted> {
        let result = self.evicted.run_until_cancelled(timeout(self.registry.limits.duration, steps)).await;
        self.unregister();
        result.ok_or(HandshakeAborted::Evicted)?.map_err(|_| HandshakeAborted::TimedOut)
    }

    fn unregister(&self) {
        lock(&self.registry.pending).retain(|entry| entry.id != self.id);
        self.registry.finished.notify_one();
    }
}

impl Drop for Handshake {
    fn drop(&mut self) {
        self.unregister();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn listener() -> Arc<PendingHandshakes> {
        Arc::new(PendingHandshakes::new(HandshakeLimits {
            total: 64,
            per_address: 64,
            duration: Duration::from_secs(2),
        }))
    }

    #[tokio::test(start_paused = true)]
    async fn a_crowd_of_real_clients_evicts_nobody() {
        let pending = listener();
        for _ in 0..1_000 {
            pending.wait_for_room().await;
            let handshake = pending.admit([10, 0, 0, 1].into());
            tokio::spawn(async move {
                if handshake.run(tokio::time::sleep(Duration::from_millis(300))).await.is_ok() {
                    handshake.record_success();
                }
            });
            assert!(pending.count() <= 64);
        }
        assert_eq!(pending.evicted(), 0);
    }

    #[tokio::test(start_paused = true)]
    async fn a_flood_neither_holds_up_nor_evicts_another_address() {
        let pending = listener();
        let started = Instant::now();
        let operator = pending.admit([10, 0, 0, 1].into());
        let mut flood = Vec::new();
        for _ in 0..1_000 {
            pending.wait_for_room().await;
            flood.push(pending.admit([10, 0, 0, 2].into()));
        }
        assert_eq!((started.elapsed(), pending.count()), (PATIENCE_MAX, 64));
        assert_eq!(operator.run(async {}).await, Ok(()));
    }
}
