//! Limits the number and duration of concurrent handshakes on a listener.
//!
//! Any client can connect and then send nothing, so handshakes have a timeout, a total limit and a
//! per-address limit. At a limit, the oldest handshake is evicted, preferring those that have sent
//! nothing valid yet. A node or console that sends its hello immediately therefore gets through,
//! however many other connections are silent.
//!
//! ```text
//! let handshake = pending.admit(from.ip());       // right after accepting the connection
//! let entered = handshake.run(async { … }).await; // in the task that serves the connection
//! ```

use std::net::IpAddr;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::util::sync::lock;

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
        Self { limits, pending: Mutex::new(Vec::new()), next_id: AtomicU64::new(0), evicted: AtomicU64::new(0) }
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
        let is_evictable = |entry: &PendingHandshake| !address_is_full || entry.from == from;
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

    /// Runs the handshake's `steps` until they finish, time out or are evicted.
    pub(crate) async fn run<T>(&self, steps: impl Future<Output = T>) -> Result<T, HandshakeAborted> {
        let result = self.evicted.run_until_cancelled(timeout(self.registry.limits.duration, steps)).await;
        self.unregister();
        result.ok_or(HandshakeAborted::Evicted)?.map_err(|_| HandshakeAborted::TimedOut)
    }

    fn unregister(&self) {
        lock(&self.registry.pending).retain(|entry| entry.id != self.id);
    }
}

impl Drop for Handshake {
    fn drop(&mut self) {
        self.unregister();
    }
}
