//! Single messages of a driven cluster: the next one of a kind is kept until somebody releases it, or is only watched for.
//!
//! Kept true: a message that is kept arrives when it is released, and never before; all others are as without it.
//! Not here: rules of links (`transport/faults.rs`), who asks for it (`engine/native/simulated/exact/`).

use std::collections::VecDeque;

use super::driven::{DrivenWorld, HostEventKind};
use super::world::{SimEvent, World};
use crate::node::NodeInput;
use crate::raft::{Envelope, Index, MessageKind, NodeId, Role, Term};
use crate::transport::faults::MessagePattern;

/// A message, in a few words.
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

/// What is kept, and what is watched for.
#[derive(Debug, Default)]
pub(super) struct Custody {
    /// The next message of each is kept.
    wanted: Vec<MessagePattern>,
    /// The oldest first.
    kept: VecDeque<Envelope>,
    /// Those that were kept since this was asked last.
    news: Vec<MessageLabel>,
    watched: Option<MessagePattern>,
    was_seen: bool,
    /// The messages that arrived, if somebody wants to know.
    arrived: Option<Vec<MessageLabel>>,
}

/// How far a node has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Standing {
    pub role: Role,
    pub term: Term,
    pub commit: Index,
}

impl DrivenWorld {
    /// Keeps the next message of this kind.
    pub fn hold_next(&mut self, pattern: MessagePattern) {
        self.custody(|custody| custody.wanted.push(pattern));
    }

    /// Lets the message go that has been kept for the longest time, in so many copies; `None`: there is none.
    pub fn release(&mut self, copies: usize) -> Option<MessageLabel> {
        let envelope = self.custody(|custody| custody.kept.pop_front())??;
        let label = MessageLabel::of(&envelope);
        let receiver_incarnation = self.world.hosts[envelope.to.0 as usize - 1].incarnation;
        for envelope in std::iter::repeat_n(envelope, copies) {
            // Not at this very moment: the clock may stand still.
            self.world.after(1, SimEvent::Deliver { envelope, receiver_incarnation });
        }
        Some(label)
    }

    /// Messages that were kept since this was asked last.
    pub fn take_kept(&mut self) -> Vec<MessageLabel> {
        self.custody(|custody| std::mem::take(&mut custody.news)).unwrap_or_default()
    }

    /// Watches for a message; `None`: no more.
    pub fn watch_for(&mut self, pattern: Option<MessagePattern>) {
        self.custody(|custody| (custody.watched, custody.was_seen) = (pattern, false));
    }

    /// Whether such a message was sent since it is watched for.
    pub fn was_seen(&mut self) -> bool {
        self.custody(|custody| custody.was_seen).unwrap_or(false)
    }

    /// Messages that arrived since this was asked last; from the first time on they are noted.
    pub fn take_arrived(&mut self) -> Vec<MessageLabel> {
        self.custody(|custody| custody.arrived.replace(Vec::new())).flatten().unwrap_or_default()
    }

    /// Notes no more messages that arrive.
    pub fn ignore_arrivals(&mut self) {
        self.custody(|custody| custody.arrived = None);
    }

    /// Ends a node in the middle of its work: after so many more effects, which are writes, messages and answers. False: it does
    /// not run.
    pub fn crash_after(&mut self, node: NodeId, effects: u64) -> bool {
        let host = &mut self.world.hosts[node.0 as usize - 1];
        host.crash_after = host.is_up().then_some((effects, false, 0));
        host.is_up()
    }

    /// How far a node has come; `None` while it does not run.
    #[must_use]
    pub fn standing(&self, node: NodeId) -> Option<Standing> {
        let host = self.world.hosts.get(node.0 as usize - 1)?;
        Some(Standing { role: host.role()?, term: host.term()?, commit: host.commit()? })
    }

    /// Lets the election timeout of a node run out now: its clock goes on as far as it takes. An error says why it has none.
    pub fn campaign(&mut self, node: NodeId) -> Result<(), &'static str> {
        let host = node.0 as usize - 1;
        match self.standing(node).map(|standing| standing.role) {
            None => return Err("is not running"),
            Some(_) if self.world.hosts[host].is_paused() => return Err("is paused"),
            Some(Role::Leader) => return Err("is the leader, so it has no election timer"),
            Some(Role::PreCandidate | Role::Candidate) => return Err("is already campaigning"),
            Some(Role::Follower) => {}
        }
        let longest = self.world.plan.options.longest_election_timeout_after(u32::MAX);
        for _ in 0..=longest {
            self.world.hosts[host].clock.skip_tick();
            self.change(|world| world.give(host, NodeInput::Tick));
            if self.standing(node).is_none_or(|standing| standing.role != Role::Follower) {
                return Ok(());
            }
        }
        Err("cannot campaign: it is not a voter, or is not eligible to lead right now")
    }

    fn custody<T>(&mut self, ask: impl FnOnce(&mut Custody) -> T) -> Option<T> {
        self.world.driven.as_mut().map(|driven| ask(&mut driven.custody))
    }
}

impl World<'_> {
    /// A node has ended in the middle of its work, and nobody outside knows yet.
    pub(super) fn note_cut_off(&mut self, host: usize) {
        if self.is_driven() {
            self.tell_driver(host, HostEventKind::Crashed);
        }
    }

    /// Whether a message waits until it is released, and so does not arrive by itself.
    pub(super) fn keeps(&mut self, envelope: &Envelope) -> bool {
        let Some(driven) = &mut self.driven else { return false };
        let label = MessageLabel::of(envelope);
        let is_meant = |pattern: &MessagePattern| pattern.covers(label.from, label.to, label.kind);
        let custody = &mut driven.custody;
        custody.was_seen |= custody.watched.as_ref().is_some_and(is_meant);
        let Some(place) = custody.wanted.iter().position(is_meant) else { return false };
        custody.wanted.remove(place);
        custody.kept.push_back(envelope.clone());
        custody.news.push(label);
        true
    }

    pub(super) fn note_arrived(&mut self, envelope: &Envelope) {
        if let Some(arrived) = self.driven.as_mut().and_then(|driven| driven.custody.arrived.as_mut()) {
            arrived.push(MessageLabel::of(envelope));
        }
    }
}
