//! The queue of messages for one console, and the count of its in-flight requests.
//!
//! Both are bounded. The server stops handling the requests of a console that does not read its
//! replies; see [`Outbox::has_capacity`].

use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::{Notify, mpsc};
use tokio::time::Instant;

use super::budget::{Budget, Charge, OVERHEAD_BYTES, SMALL_BYTES};
use crate::node::ClientOutcome;
use crate::server::control::pings;
use crate::server::control::protocol::{BackupPart, ControlReply, FromNode, SubscriptionLevel};
use crate::util::sync::lock;

/// The maximum number of in-flight requests per connection.
const IN_FLIGHT_MAX: usize = 1_024;

/// The size of queued and expected replies at which the server stops handling a console's requests.
const QUEUED_BYTES_MAX: usize = 4 << 20;

/// An instruction for a connection's write loop.
pub(super) enum OutboxItem {
    Send(FromNode, Charge),
    Follow(SubscriptionLevel),
}

/// The sending side of a console's message queue, shared by everything that replies to it.
pub(super) struct Outbox {
    queue: mpsc::UnboundedSender<OutboxItem>,
    budget: Budget,
    /// The size of the queued messages, and of the room that is kept for replies.
    queued_bytes: AtomicUsize,
    /// The size of the last value that was read, if it was large.
    expected_bytes: AtomicUsize,
    in_flight: AtomicUsize,
    drained: Notify,
    /// Until this time, the console counts as reading even if no write completes.
    reads_until: Mutex<Instant>,
}

impl Outbox {
    pub(super) fn new(budget: Budget) -> (Self, mpsc::UnboundedReceiver<OutboxItem>) {
        let (queue, receiver) = mpsc::unbounded_channel();
        let outbox = Self {
            queue,
            budget,
            queued_bytes: AtomicUsize::new(0),
            expected_bytes: AtomicUsize::new(0),
            in_flight: AtomicUsize::new(0),
            drained: Notify::new(),
            reads_until: Mutex::new(Instant::now()),
        };
        (outbox, receiver)
    }

    pub(super) fn send(&self, message: FromNode) {
        let charge = self.charge(size(&message));
        // Sending fails if the connection has closed, in which case the message is not needed.
        let _ = self.queue.send(OutboxItem::Send(message, charge));
    }

    fn charge(&self, bytes: usize) -> Charge {
        self.queued_bytes.fetch_add(bytes, Ordering::Relaxed);
        self.budget.charge(bytes)
    }

    /// Keeps room for the reply to a read, unless there is none.
    ///
    /// Only the state machine knows the size of a reply, so this expects the size of the last one. Without
    /// that guess, the machine would answer every retry of a client, only for the answer to be dropped.
    pub(super) fn reserve_for_read(&self) -> Option<Charge> {
        let expected = self.expected_bytes.load(Ordering::Relaxed);
        self.budget.admits_read(expected).then(|| self.charge(expected))
    }

    /// Decides whether a value that was read may be queued, given the room that was kept for it.
    pub(super) fn admit_value(&self, bytes: usize, reserved: Option<&Charge>) -> bool {
        let is_small = bytes <= SMALL_BYTES;
        self.expected_bytes.store(if is_small { 0 } else { bytes }, Ordering::Relaxed);
        let reserved = reserved.map_or(0, Charge::bytes);
        if is_small || bytes <= reserved {
            return true;
        }
        let others = self.queued_bytes.load(Ordering::Relaxed) - reserved;
        others < QUEUED_BYTES_MAX && self.budget.admits_read(bytes - reserved)
    }

    pub(super) fn follow(&self, detail: SubscriptionLevel) {
        let _ = self.queue.send(OutboxItem::Follow(detail));
    }

    /// Stops counting a charge toward the queue's size limit. It counts toward the budget until it is
    /// dropped.
    pub(super) fn release(&self, charge: &Charge) {
        let before = self.queued_bytes.fetch_sub(charge.bytes(), Ordering::Relaxed);
        let after = before - charge.bytes();
        if [SMALL_BYTES, QUEUED_BYTES_MAX].iter().any(|limit| before >= *limit && after < *limit) {
            self.drained.notify_one();
        }
    }

    /// Returns whether the queued messages are below the size limit, which is low while the budget is tight.
    pub(super) fn has_capacity(&self) -> bool {
        let queued = self.queued_bytes.load(Ordering::Relaxed);
        queued < SMALL_BYTES || (queued < QUEUED_BYTES_MAX && !self.budget.is_tight())
    }

    /// Completes when the total size of the queued messages has fallen below one of the limits.
    pub(super) async fn drained(&self) {
        self.drained.notified().await;
    }

    /// Records that the console is reading, which holds until its next ping is due.
    pub(super) fn confirm_reading(&self) {
        *lock(&self.reads_until) = Instant::now() + pings::INTERVAL;
    }

    pub(super) fn reads_until(&self) -> Instant {
        *lock(&self.reads_until)
    }

    /// Counts a request as in flight.
    pub(super) fn begin(&self) {
        self.in_flight.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts an in-flight request as completed, and frees the room that was kept for its reply.
    pub(super) fn end(&self, reserved: Option<Charge>) {
        if let Some(reserved) = reserved {
            self.release(&reserved);
        }
        self.in_flight.fetch_sub(1, Ordering::Relaxed);
    }

    pub(super) fn is_busy(&self) -> bool {
        self.in_flight.load(Ordering::Relaxed) >= IN_FLIGHT_MAX
    }
}

/// Estimates the memory used by a queued message, in bytes.
fn size(message: &FromNode) -> usize {
    match message {
        FromNode::Reply {
            reply: ControlReply::Client(ClientOutcome::Applied { reply, .. } | ClientOutcome::Value { reply, .. }),
            ..
        } => OVERHEAD_BYTES + reply.len(),
        FromNode::Reply { reply: ControlReply::Backup(BackupPart::Piece(bytes)), .. } => OVERHEAD_BYTES + bytes.len(),
        FromNode::Reply { reply: ControlReply::Journal(part), .. } => OVERHEAD_BYTES + 128 * part.entries.len(),
        _ => OVERHEAD_BYTES,
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::super::budget::BYTES_MAX;
    use super::*;

    const MIB: usize = 1 << 20;

    /// Returns an outbox whose last read has had a value of this size.
    fn after_reading(bytes: usize, budget: &Budget) -> Outbox {
        let outbox = Outbox::new(budget.clone()).0;
        assert!(outbox.admit_value(bytes, None));
        outbox
    }

    #[test]
    fn room_of_the_last_large_value_is_kept_for_a_read_until_it_ends() {
        let outbox = after_reading(QUEUED_BYTES_MAX, &Budget::default());
        outbox.begin();
        let reserved = outbox.reserve_for_read();
        assert!(!outbox.has_capacity());
        outbox.end(reserved);
        assert!(outbox.has_capacity());
    }

    #[test]
    fn small_reads_keep_no_room_and_are_never_refused() {
        let budget = Budget::default();
        let outbox = after_reading(MIB, &budget);
        let _others = budget.charge(BYTES_MAX);
        assert!(outbox.reserve_for_read().is_none());
        assert!(outbox.admit_value(SMALL_BYTES, None));
        assert_eq!(outbox.reserve_for_read().map(|room| room.bytes()), Some(0));
    }

    #[test]
    fn value_that_fits_its_reservation_is_admitted_whatever_is_queued() {
        let outbox = after_reading(MIB, &Budget::default());
        let reserved = outbox.reserve_for_read();
        let _queued = outbox.charge(BYTES_MAX);
        assert!(outbox.admit_value(MIB, reserved.as_ref()));
        assert!(!outbox.admit_value(MIB + 1, reserved.as_ref()));
    }

    #[test]
    fn reservation_is_not_counted_twice_for_a_value_that_outgrows_it() {
        let budget = Budget::default();
        let outbox = after_reading(QUEUED_BYTES_MAX, &budget);
        let reserved = outbox.reserve_for_read();
        let _others = budget.charge(43 * MIB);
        assert!(outbox.admit_value(5 * MIB, reserved.as_ref()));
        assert!(!outbox.admit_value(5 * MIB + 1, reserved.as_ref()));
    }

    #[test]
    fn reader_is_woken_when_the_queue_falls_below_the_limit_that_stopped_it() {
        for (others_bytes, limit) in [(0, QUEUED_BYTES_MAX), (BYTES_MAX, SMALL_BYTES)] {
            let budget = Budget::default();
            let _others = budget.charge(others_bytes);
            let outbox = Outbox::new(budget).0;
            let _rest = outbox.charge(limit - 1);
            let last = outbox.charge(1);
            assert!(!outbox.has_capacity() && outbox.drained().now_or_never().is_none());
            outbox.release(&last);
            assert!(outbox.has_capacity() && outbox.drained().now_or_never().is_some(), "{limit}");
        }
    }

    /// Reads that were admitted together, before the size of their replies was known, all arrive at once.
    #[test]
    fn values_without_a_reservation_are_admitted_up_to_the_share_of_one_connection() {
        let (outbox, _queue) = Outbox::new(Budget::default());
        let reply =
            ControlReply::Client(ClientOutcome::Value { index: crate::raft::Index(1), reply: vec![0; 1 << 20].into() });
        for id in 0..4 {
            assert!(outbox.admit_value(1 << 20, None));
            outbox.send(FromNode::Reply { id, reply: reply.clone() });
        }
        assert!(!outbox.admit_value(1 << 20, None) && outbox.admit_value(SMALL_BYTES, None));
    }
}
