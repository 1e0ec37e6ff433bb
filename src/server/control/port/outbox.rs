//! The queue of messages for one console, and the count of its in-flight requests.
//!
//! Both are bounded. The server stops reading requests from a console that does not read its
//! replies; see [`Outbox::has_capacity`].

use std::sync::atomic::{AtomicUsize, Ordering};

use tokio::sync::{Notify, mpsc};

use crate::node::ClientOutcome;
use crate::server::control::protocol::{BackupPart, ControlReply, FromNode, SubscriptionLevel};

/// The maximum number of in-flight requests per connection.
const IN_FLIGHT_MAX: usize = 1_024;

/// The size of queued replies at which the server stops reading from a console.
const QUEUED_BYTES_MAX: usize = 4 << 20;

/// An instruction for a connection's write loop.
pub(super) enum OutboxItem {
    Send(FromNode),
    Follow(SubscriptionLevel),
}

/// The sending side of a console's message queue, shared by everything that replies to it.
pub(super) struct Outbox {
    queue: mpsc::UnboundedSender<OutboxItem>,
    queued_bytes: AtomicUsize,
    in_flight: AtomicUsize,
    drained: Notify,
}

impl Outbox {
    pub(super) fn new() -> (Self, mpsc::UnboundedReceiver<OutboxItem>) {
        let (queue, receiver) = mpsc::unbounded_channel();
        let outbox =
            Self { queue, queued_bytes: AtomicUsize::new(0), in_flight: AtomicUsize::new(0), drained: Notify::new() };
        (outbox, receiver)
    }

    pub(super) fn send(&self, message: FromNode) {
        self.queued_bytes.fetch_add(size(&message), Ordering::Relaxed);
        // Sending fails if the connection has closed, in which case the message is not needed.
        let _ = self.queue.send(OutboxItem::Send(message));
    }

    pub(super) fn follow(&self, detail: SubscriptionLevel) {
        let _ = self.queue.send(OutboxItem::Follow(detail));
    }

    /// Stops counting `message` toward the queue's size limit. Called just before the message is
    /// written.
    pub(super) fn release(&self, message: &FromNode) {
        let size = size(message);
        let before = self.queued_bytes.fetch_sub(size, Ordering::Relaxed);
        if before >= QUEUED_BYTES_MAX && before - size < QUEUED_BYTES_MAX {
            self.drained.notify_one();
        }
    }

    /// Returns whether the queued messages are below the size limit.
    pub(super) fn has_capacity(&self) -> bool {
        self.queued_bytes.load(Ordering::Relaxed) < QUEUED_BYTES_MAX
    }

    /// Completes when the total size of the queued messages is below the limit again.
    pub(super) async fn drained(&self) {
        self.drained.notified().await;
    }

    /// Counts a request as in flight.
    pub(super) fn begin(&self) {
        self.in_flight.fetch_add(1, Ordering::Relaxed);
    }

    /// Counts an in-flight request as completed.
    pub(super) fn end(&self) {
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
        } => 64 + reply.len(),
        FromNode::Reply { reply: ControlReply::Backup(BackupPart::Piece(bytes)), .. } => 64 + bytes.len(),
        FromNode::Reply { reply: ControlReply::Journal(part), .. } => 64 + 128 * part.entries.len(),
        _ => 64,
    }
}
