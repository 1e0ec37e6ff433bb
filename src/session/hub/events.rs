//! Numbers the events of a session, and sends them and the answers to the console.
//!
//! Events are dropped if the console falls behind, which leaves a gap in their numbers. Answers
//! wait for space instead.

use std::sync::Arc;

use tokio::sync::mpsc;
use tokio::sync::mpsc::error::TrySendError;

use super::Hub;
use crate::model::{Answer, ClusterEvent, ClusterEventKind, Observation, OperationId};
use crate::raft::Index;
use crate::util::time::ClusterTime;

/// The capacity of the channel that carries events and answers to the session.
const OBSERVATIONS_MAX: usize = 8_192;

/// The stream of events and answers from the hub to the console.
pub(super) struct EventStream {
    sender: mpsc::Sender<Observation>,
    /// The console's end of the stream, which is kept here until the session starts.
    receiver: Option<mpsc::Receiver<Observation>>,
    last_number: u64,
    /// The number of events that never reached the console.
    missed: u64,
    /// The log index of the last applied command that was emitted.
    last_applied: Index,
}

impl EventStream {
    pub(super) fn new() -> Self {
        let (sender, receiver) = mpsc::channel(OBSERVATIONS_MAX);
        Self { sender, receiver: Some(receiver), last_number: 0, missed: 0, last_applied: Index::ZERO }
    }

    pub(super) fn take_receiver(&mut self) -> mpsc::Receiver<Observation> {
        self.receiver.take().expect("a hub serves once")
    }

    pub(super) const fn missed(&self) -> u64 {
        self.missed
    }

    /// Counts lost events, and leaves a gap in the event numbers for them.
    pub(super) fn record_missed(&mut self, count: u64) {
        // A node could report any `count`. Limit it, so that the event numbers cannot overflow.
        let count = count.min(u64::from(u32::MAX));
        self.missed = self.missed.saturating_add(count);
        self.last_number = self.last_number.saturating_add(count);
    }

    /// Returns a handle with which another task can answer an operation.
    pub(super) fn responder(&self, id: OperationId) -> Responder {
        Responder { id, sender: self.sender.clone() }
    }

    /// Returns whether another task has yet to answer an operation.
    pub(super) fn has_responders(&self) -> bool {
        self.sender.strong_count() > 1
    }

    /// Sends the final answer of a session, unless the queue is full or closed.
    pub(super) fn try_answer(&self, id: OperationId, answer: Answer) {
        let _ = self.sender.try_send(Observation::Answered { id, answer });
    }

    fn send_event(&mut self, event: Arc<ClusterEvent>) {
        // Reserve a quarter of the queue for answers.
        let has_capacity = self.sender.capacity() > OBSERVATIONS_MAX / 4;
        if !has_capacity || self.sender.try_send(Observation::Event(event)).is_err() {
            self.missed += 1;
        }
    }
}

/// Answers one operation from outside the hub's task.
pub(super) struct Responder {
    id: OperationId,
    sender: mpsc::Sender<Observation>,
}

impl Responder {
    /// Spawns a task that awaits the answer and sends it to the console.
    pub(super) fn spawn(self, answer: impl Future<Output = Answer> + Send + 'static) {
        tokio::spawn(async move {
            let answer = answer.await;
            // Sending fails only if the session has been dropped.
            let _ = self.sender.send(Observation::Answered { id: self.id, answer }).await;
        });
    }
}

impl Hub {
    pub(super) fn on_event(&mut self, event: ClusterEvent) {
        self.safety.record_event(&event);
        let ClusterEvent { at, mut kind, .. } = event;
        let masks = self.masks_values();
        let commands = self.commands();
        if let ClusterEventKind::Applied { index, previous_index, command, .. } = &mut kind {
            // Skip commands that another node has already reported.
            if *index <= self.events.last_applied {
                return;
            }
            let previous = std::mem::replace(&mut self.events.last_applied, *index);
            if previous > Index::ZERO {
                // Count the commands that were applied while no node was reporting to the console.
                self.events.record_missed(previous_index.0.saturating_sub(previous.0));
            }
            if masks {
                // Mask values at the source, so that no screen or log can leak them.
                *command = commands.mask_values(command);
            }
        }
        // Counting votes needs the events of all nodes, which only the owner of a cluster has.
        if let ClusterEventKind::Node { node, event } = &kind
            && self.capabilities.owns_cluster
        {
            for lost in self.analysis.count_votes(*node, event, &self.publisher.latest().members) {
                self.emit_at(at, lost);
            }
        }
        self.emit_at(at, kind);
    }

    pub(super) fn emit(&mut self, kind: ClusterEventKind) {
        self.emit_at(self.clock.cluster_now().0, kind);
    }

    pub(super) fn emit_at(&mut self, at: ClusterTime, kind: ClusterEventKind) {
        self.events.last_number += 1;
        self.busy_at = self.clock.now();
        let event = Arc::new(ClusterEvent { number: self.events.last_number, at, kind });
        self.analysis.record_event(&event);
        self.record_early_event(&event);
        self.events.send_event(event);
    }

    pub(super) fn answer(&mut self, id: OperationId, answer: Answer) {
        if matches!(answer, Answer::Refused { .. }) {
            self.analysis.cancel_forecast(id);
        }
        let sent = self.events.sender.try_send(Observation::Answered { id, answer });
        if let Err(TrySendError::Full(Observation::Answered { answer, .. })) = sent {
            self.events.responder(id).spawn(std::future::ready(answer));
        }
    }
}
