//! The messages and link probes that wait to be written to one peer's connection.
//!
//! The queue is bounded in both messages and bytes, and drops what does not fit.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::Duration;

use tokio::sync::Notify;
use tokio::time::Instant;

use crate::raft::Envelope;
use crate::transport::delay_line::Undelivered;
use crate::transport::probes::Probe;
use crate::util::sync::lock;

/// The maximum number of messages queued for one peer.
pub(crate) const QUEUE_MESSAGES_MAX: usize = 4_096;
/// The approximate maximum size of the messages queued for one peer.
pub(crate) const QUEUE_BYTES_MAX: u64 = 32 << 20;
/// The maximum number of probes queued for one peer.
const PROBES_MAX: usize = 64;
/// Messages that wait longer than this for a connection are dropped, since Raft has sent newer ones
/// by then.
const STALE_AFTER: Duration = Duration::from_secs(2);

#[derive(Debug, Default)]
struct Messages {
    waiting: VecDeque<(Instant, Envelope)>,
    bytes: u64,
}

#[derive(Debug, Default)]
pub(super) struct SendQueue {
    messages: Mutex<Messages>,
    /// The probes waiting to be sent. When the queue is full, the oldest is dropped.
    probes: Mutex<VecDeque<Probe>>,
    /// A message that a fault rule has chosen to corrupt, and that has not been sent yet.
    corrupted: Mutex<Option<Envelope>>,
    pushed: Notify,
}

impl SendQueue {
    /// Puts a message at the end of the queue.
    pub(super) fn push(&self, envelope: Envelope) -> Result<(), Undelivered> {
        let cost = envelope.message.cost_bytes();
        let mut messages = lock(&self.messages);
        if messages.waiting.len() >= QUEUE_MESSAGES_MAX || messages.bytes + cost > QUEUE_BYTES_MAX {
            return Err(Undelivered::QueueFull);
        }
        messages.bytes += cost;
        messages.waiting.push_back((Instant::now(), envelope));
        drop(messages);
        self.pushed.notify_one();
        Ok(())
    }

    /// Dequeues messages until their total size reaches `bytes_max` or the queue is empty.
    pub(super) fn take_batch(&self, bytes_max: u64) -> Vec<Envelope> {
        let mut messages = lock(&self.messages);
        let mut batch = Vec::new();
        let mut bytes = 0;
        while bytes < bytes_max
            && let Some((_, envelope)) = messages.waiting.pop_front()
        {
            bytes += envelope.message.cost_bytes();
            batch.push(envelope);
        }
        messages.bytes -= bytes;
        batch
    }

    pub(super) fn push_probe(&self, probe: Probe) {
        let mut probes = lock(&self.probes);
        if probes.len() == PROBES_MAX {
            probes.pop_front();
        }
        probes.push_back(probe);
        drop(probes);
        self.pushed.notify_one();
    }

    pub(super) fn take_probes(&self) -> VecDeque<Probe> {
        std::mem::take(&mut *lock(&self.probes))
    }

    pub(super) fn push_corrupted(&self, envelope: Envelope) {
        *lock(&self.corrupted) = Some(envelope);
        self.pushed.notify_one();
    }

    pub(super) fn take_corrupted(&self) -> Option<Envelope> {
        lock(&self.corrupted).take()
    }

    /// Drops messages older than [`STALE_AFTER`], and returns their number. Also drops all queued
    /// probes, because their time in the queue would distort the measurements.
    pub(super) fn drop_stale(&self) -> u64 {
        self.take_probes();
        let mut messages = lock(&self.messages);
        let now = Instant::now();
        let mut dropped = 0;
        while let Some((queued_at, envelope)) = messages.waiting.front()
            && now.duration_since(*queued_at) > STALE_AFTER
        {
            let cost = envelope.message.cost_bytes();
            messages.bytes -= cost;
            messages.waiting.pop_front();
            dropped += 1;
        }
        dropped
    }

    /// Waits until a message or probe is queued.
    pub(super) async fn wait_for_push(&self) {
        self.pushed.notified().await;
    }

    pub(super) fn message_count(&self) -> usize {
        lock(&self.messages).waiting.len()
    }

    pub(super) fn clear(&self) {
        *lock(&self.messages) = Messages::default();
        self.take_corrupted();
        self.take_probes();
    }
}
