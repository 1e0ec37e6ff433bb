//! Lets an external driver count, watch for and hold back individual messages.
//!
//! A held message is delivered when it is released, and never before. Other messages are
//! unaffected.

use std::collections::{BTreeMap, VecDeque};

use crate::model::sent::{SENT_RETENTION, SentMessage};
use crate::raft::{Envelope, MessageKind, NodeId};
use crate::transport::faults::{DropReason, MessagePattern};
use crate::util::time::ClusterTime;

/// The sender, receiver and kind of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MessageLabel {
    pub from: NodeId,
    pub to: NodeId,
    pub kind: MessageKind,
}

impl MessageLabel {
    pub(in crate::sim) fn new(envelope: &Envelope) -> Self {
        Self { from: envelope.from, to: envelope.to, kind: envelope.message.kind() }
    }
}

/// Counts the messages that one node has received from another.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Received {
    pub messages: u64,
    pub bytes: u64,
}

/// The traffic counters of all links, and the messages that are being held or watched for.
#[derive(Default)]
pub(in crate::sim) struct Tap {
    /// The newest message of each kind on each link.
    sent: BTreeMap<(NodeId, NodeId, MessageKind), SentMessage>,
    /// The counts of delivered messages, by sender and receiver.
    received: BTreeMap<(NodeId, NodeId), Received>,
    /// The number of corrupted messages that reached each node.
    damaged: BTreeMap<NodeId, u64>,
    /// The number of messages dropped by link rules since the driver last collected the counts.
    dropped: BTreeMap<(NodeId, NodeId, MessageKind), u64>,
    /// The patterns of the messages to hold back. Each pattern applies only to its next match.
    patterns: Vec<MessagePattern>,
    /// The held messages, oldest first.
    held: VecDeque<Envelope>,
    /// The messages that were held since the last call to `take_newly_held`.
    newly_held: Vec<MessageLabel>,
    watched: Option<MessagePattern>,
    was_seen: bool,
    /// The delivered messages, or `None` if deliveries are not being recorded.
    arrived: Option<Vec<MessageLabel>>,
}

impl Tap {
    pub(super) fn record_sent(&mut self, envelope: &Envelope, now_us: u64, due_us: Option<u64>) {
        let sent = SentMessage::new(envelope, ClusterTime::from_micros(now_us), due_us.map(ClusterTime::from_micros));
        self.sent.insert((envelope.from, sent.to, sent.kind), sent);
    }

    pub(super) fn record_dropped(&mut self, envelope: &Envelope, now_us: u64, reason: DropReason) {
        self.record_sent(envelope, now_us, None);
        *self.dropped.entry((envelope.from, envelope.to, envelope.message.kind())).or_default() += 1;
        if matches!(reason, DropReason::Damage) {
            *self.damaged.entry(envelope.to).or_default() += 1;
        }
    }

    pub(super) fn record_received(&mut self, envelope: &Envelope) {
        if let Some(arrived) = &mut self.arrived {
            arrived.push(MessageLabel::new(envelope));
        }
        let received = self.received.entry((envelope.from, envelope.to)).or_default();
        received.messages += 1;
        received.bytes += envelope.message.cost_bytes();
    }

    /// Holds back a message if it matches one of `patterns`, and removes that pattern. Returns true
    /// if the message was held.
    pub(super) fn try_hold(&mut self, envelope: &Envelope) -> bool {
        let label = MessageLabel::new(envelope);
        let is_match = |pattern: &MessagePattern| pattern.covers(label.from, label.to, label.kind);
        self.was_seen |= self.watched.as_ref().is_some_and(is_match);
        let Some(position) = self.patterns.iter().position(is_match) else { return false };
        self.patterns.remove(position);
        self.held.push_back(envelope.clone());
        self.newly_held.push(label);
        true
    }

    /// Returns a node's recently sent messages: the newest of each kind on each link.
    pub(in crate::sim) fn sent(&self, node: NodeId, now_us: u64) -> Vec<SentMessage> {
        let of_node = self.sent.iter().filter(|((from, ..), _)| *from == node).map(|(_, message)| *message);
        // A delayed message is remembered until it has arrived.
        of_node
            .filter(|message| {
                message.due_at.unwrap_or(message.sent_at) + SENT_RETENTION >= ClusterTime::from_micros(now_us)
            })
            .collect()
    }

    pub(in crate::sim) fn received(&self, from: NodeId, to: NodeId) -> Received {
        self.received.get(&(from, to)).copied().unwrap_or_default()
    }

    pub(in crate::sim) fn damaged(&self, node: NodeId) -> u64 {
        self.damaged.get(&node).copied().unwrap_or(0)
    }

    pub(in crate::sim) fn take_dropped(&mut self) -> BTreeMap<(NodeId, NodeId, MessageKind), u64> {
        std::mem::take(&mut self.dropped)
    }

    pub(in crate::sim) fn hold_next(&mut self, pattern: MessagePattern) {
        self.patterns.push(pattern);
    }

    pub(in crate::sim) fn take_oldest_held(&mut self) -> Option<Envelope> {
        self.held.pop_front()
    }

    pub(in crate::sim) fn take_newly_held(&mut self) -> Vec<MessageLabel> {
        std::mem::take(&mut self.newly_held)
    }

    pub(in crate::sim) fn watch_for(&mut self, pattern: Option<MessagePattern>) {
        self.watched = pattern;
        self.was_seen = false;
    }

    pub(in crate::sim) const fn was_seen(&self) -> bool {
        self.was_seen
    }

    pub(in crate::sim) fn take_arrived(&mut self) -> Vec<MessageLabel> {
        self.arrived.replace(Vec::new()).unwrap_or_default()
    }

    pub(in crate::sim) fn ignore_arrivals(&mut self) {
        self.arrived = None;
    }
}
