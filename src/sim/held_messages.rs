//! Holds, releases and watches for individual messages in an externally driven cluster.
//!
//! A held message is delivered when it is released, and never before. Other messages are
//! unaffected.

use std::collections::VecDeque;

use super::driven::{DrivenWorld, HostEventKind};
use super::world::{SimEvent, World};
use crate::node::NodeInput;
use crate::raft::{Envelope, Index, MessageKind, NodeId, Role, Term};
use crate::transport::faults::MessagePattern;

/// The sender, receiver and kind of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MessageLabel {
    pub from: NodeId,
    pub to: NodeId,
    pub kind: MessageKind,
}

impl MessageLabel {
    fn of(envelope: &Envelope) -> Self {
        Self { from: envelope.from, to: envelope.to, kind: envelope.message.kind() }
    }
}

/// The messages that are being held or watched for.
#[derive(Debug, Default)]
pub(super) struct HeldMessages {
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

/// The role, term and commit index of a running node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeProgress {
    pub role: Role,
    pub term: Term,
    pub commit: Index,
}

impl DrivenWorld {
    /// Holds back the next message that matches `pattern`, until `release` delivers the message.
    pub fn hold_next(&mut self, pattern: MessagePattern) {
        self.with_held_messages(|state| state.patterns.push(pattern));
    }

    /// Delivers the oldest held message `copies` times. Returns `None` if no message is held.
    pub fn release(&mut self, copies: usize) -> Option<MessageLabel> {
        let envelope = self.with_held_messages(|state| state.held.pop_front())??;
        let label = MessageLabel::of(&envelope);
        let receiver_incarnation = self.world.hosts[envelope.to.0 as usize - 1].incarnation;
        for envelope in std::iter::repeat_n(envelope, copies) {
            // Deliver a microsecond later, because the simulation may be paused at the current
            // time.
            self.world.schedule(1, SimEvent::Deliver { envelope, receiver_incarnation });
        }
        Some(label)
    }

    /// Returns the messages that were held since the last call.
    pub fn take_newly_held(&mut self) -> Vec<MessageLabel> {
        self.with_held_messages(|state| std::mem::take(&mut state.newly_held)).unwrap_or_default()
    }

    /// Starts watching for a message that matches `pattern`, or stops watching if it is `None`.
    pub fn watch_for(&mut self, pattern: Option<MessagePattern>) {
        self.with_held_messages(|state| (state.watched, state.was_seen) = (pattern, false));
    }

    /// Returns whether a matching message was sent since the last call to `watch_for`.
    pub fn was_seen(&mut self) -> bool {
        self.with_held_messages(|state| state.was_seen).unwrap_or(false)
    }

    /// Returns the messages that were delivered since the last call. The first call starts
    /// recording.
    pub fn take_arrived(&mut self) -> Vec<MessageLabel> {
        self.with_held_messages(|state| state.arrived.replace(Vec::new())).flatten().unwrap_or_default()
    }

    /// Stops recording delivered messages.
    pub fn ignore_arrivals(&mut self) {
        self.with_held_messages(|state| state.arrived = None);
    }

    /// Schedules a node to crash after `effects` more outputs, such as writes, messages and
    /// answers. Returns false if the node is not running.
    pub fn crash_after(&mut self, node: NodeId, effects: u64) -> bool {
        let host = &mut self.world.hosts[node.0 as usize - 1];
        host.crash_after = host.is_up().then_some((effects, false, 0));
        host.is_up()
    }

    /// Returns a node's role, term and commit index, or `None` if it is not running.
    #[must_use]
    pub fn progress(&self, node: NodeId) -> Option<NodeProgress> {
        let host = self.world.hosts.get(node.0 as usize - 1)?;
        Some(NodeProgress { role: host.role()?, term: host.term()?, commit: host.commit()? })
    }

    /// Advances a node's clock until its election timeout fires. Returns the reason as an error if
    /// the node cannot campaign.
    pub fn campaign(&mut self, node: NodeId) -> Result<(), &'static str> {
        let host = node.0 as usize - 1;
        match self.progress(node).map(|standing| standing.role) {
            None => return Err("is not running"),
            Some(_) if self.world.hosts[host].is_paused() => return Err("is paused"),
            Some(Role::Leader) => return Err("is the leader, so it has no election timer"),
            Some(Role::PreCandidate | Role::Candidate) => return Err("is already campaigning"),
            Some(Role::Follower) => {}
        }
        let longest = self.world.plan.options.longest_election_timeout_after(u32::MAX);
        for _ in 0..=longest {
            self.world.hosts[host].clock.skip_tick();
            self.change(|world| world.send_input(host, NodeInput::Tick));
            if self.progress(node).is_none_or(|standing| standing.role != Role::Follower) {
                return Ok(());
            }
        }
        Err("cannot campaign: it is not a voter, or is not eligible to lead right now")
    }

    fn with_held_messages<T>(&mut self, f: impl FnOnce(&mut HeldMessages) -> T) -> Option<T> {
        self.world.driven.as_mut().map(|driven| f(&mut driven.held_messages))
    }
}

impl World<'_> {
    /// Notifies the driver that a node has crashed between two outputs.
    pub(super) fn report_mid_turn_crash(&mut self, host: usize) {
        if self.is_driven() {
            self.notify_driver(host, HostEventKind::Crashed);
        }
    }

    /// Holds back a message if it matches a pending pattern. Returns true if the message was held.
    pub(super) fn try_hold(&mut self, envelope: &Envelope) -> bool {
        let Some(driven) = &mut self.driven else { return false };
        let label = MessageLabel::of(envelope);
        let is_match = |pattern: &MessagePattern| pattern.covers(label.from, label.to, label.kind);
        let held_messages = &mut driven.held_messages;
        held_messages.was_seen |= held_messages.watched.as_ref().is_some_and(is_match);
        let Some(position) = held_messages.patterns.iter().position(is_match) else { return false };
        held_messages.patterns.remove(position);
        held_messages.held.push_back(envelope.clone());
        held_messages.newly_held.push(label);
        true
    }

    pub(super) fn record_delivery(&mut self, envelope: &Envelope) {
        if let Some(arrived) = self.driven.as_mut().and_then(|driven| driven.held_messages.arrived.as_mut()) {
            arrived.push(MessageLabel::of(envelope));
        }
    }
}
