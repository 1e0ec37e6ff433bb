//! Faults of single messages, which the rules of links (`transport/faults.rs`) do not have: kinds that are held back for
//! long, entries with flipped bits, and copies that arrive after a restart or several terms later.
//!
//! Kept true: a message that is held arrives in the end, unless its link is cut; only entries are altered, because their
//! chain must show it.
//! Not here: cuts, delays, loss (`nemesis.rs`).

use std::collections::VecDeque;

use bytes::Bytes;

use super::coverage::Situation;
use super::plan::{RunPlan, Stream};
use super::world::{SimEvent, World};
use crate::raft::rng::Rng;
use crate::raft::{Envelope, Message, MessageKind, NodeId};

/// Messages of one kind that wait.
#[derive(Clone, Copy, Debug)]
pub(super) struct Hold {
    pub(super) node: NodeId,
    pub(super) kind: MessageKind,
    /// Those to the node; otherwise those from it.
    pub(super) inward: bool,
    pub(super) until_us: u64,
}

/// The messages that are meddled with.
#[derive(Clone, Debug, Default)]
pub(super) struct Meddling {
    holds: Vec<Hold>,
    /// Senders whose next entries are garbled.
    garbled: Vec<NodeId>,
    /// The newest messages, if they are to come again after a restart.
    recent: Option<VecDeque<Envelope>>,
    /// A sample of older messages of each kind, if they are to come again when their node campaigns or leads again.
    archive: Option<(Rng, Vec<Vec<Envelope>>)>,
}

/// Messages that may come again.
const RECENT_MAX: usize = 48;

/// Messages of each kind that are kept for later terms.
const ARCHIVED_MAX: usize = 12;

impl Meddling {
    pub(super) fn new(plan: &RunPlan) -> Self {
        let archive = plan.replays.then(|| (plan.rng(Stream::Meddling), vec![Vec::new(); MessageKind::ALL.len()]));
        Self { recent: plan.replays.then(VecDeque::new), archive, ..Self::default() }
    }

    /// A message was sent.
    pub(super) fn note(&mut self, envelope: &Envelope) {
        if let Some((rng, archive)) = &mut self.archive {
            let kept = &mut archive[envelope.message.kind() as usize];
            if kept.len() < ARCHIVED_MAX {
                kept.push(envelope.clone());
            } else if let Some(replaced) = kept.get_mut(rng.below(8 * ARCHIVED_MAX as u64) as usize) {
                replaced.clone_from(envelope);
            }
        }
        let Some(recent) = &mut self.recent else { return };
        if recent.len() == RECENT_MAX {
            recent.pop_front();
        }
        recent.push_back(envelope.clone());
    }

    pub(super) fn hold(&mut self, hold: Hold) {
        self.holds.push(hold);
    }

    pub(super) fn garble(&mut self, sender: NodeId) {
        self.garbled.push(sender);
    }

    /// Ends all of it. What is held already arrives when it would have.
    pub(super) fn end(&mut self) {
        *self = Self::default();
    }

    fn held_until(&self, envelope: &Envelope) -> Option<u64> {
        let kind = envelope.message.kind();
        let held =
            |hold: &&Hold| hold.kind == kind && hold.node == if hold.inward { envelope.to } else { envelope.from };
        self.holds.iter().filter(held).map(|hold| hold.until_us).max()
    }

    /// Flips a bit in the last entry of a message, if its sender's turn has come. The envelope is not the sender's own.
    fn alter(&mut self, envelope: &mut Envelope) -> bool {
        let Some(place) = self.garbled.iter().position(|sender| *sender == envelope.from) else { return false };
        let Message::AppendEntries(append) = &mut envelope.message else { return false };
        let mut entries = append.entries.to_vec();
        let Some(entry) = entries.last_mut() else { return false };
        let mut command = entry.command.to_vec();
        match command.last_mut() {
            Some(byte) => *byte ^= 1,
            None => entry.proposed_at_us ^= 1,
        }
        entry.command = Bytes::from(command);
        append.entries = entries.into();
        self.garbled.swap_remove(place);
        true
    }
}

impl World<'_> {
    /// A node has started: some messages from and to its former incarnation arrive now, or again.
    pub(super) fn replay_former_incarnation(&mut self, host: usize) {
        let id = Self::id(host);
        let Some(recent) = &self.meddling.recent else { return };
        let mine = |envelope: &&Envelope| envelope.from == id || envelope.to == id;
        let late: Vec<Envelope> = recent.iter().filter(mine).cloned().collect();
        // Most arrive soon, when the node has hardly said anything yet.
        let within_us = 5_000 << self.timing.below(7);
        for envelope in late {
            if self.timing.chance(1, 2) {
                let wait_us = self.timing.below(within_us);
                self.after(wait_us, SimEvent::Deliver { envelope, receiver_incarnation: 0 });
            }
        }
    }

    /// A node campaigns or leads: some messages of earlier terms from and to it arrive now.
    pub(super) fn replay_earlier_terms(&mut self, host: usize) {
        let (id, term) = (Self::id(host), self.hosts[host].term());
        let Some((rng, archive)) = &mut self.meddling.archive else { return };
        let is_old = |it: &&Envelope| (it.from == id || it.to == id) && Some(it.term) < term;
        let within_us = 5_000 << rng.below(7);
        let drawn = |envelope: &Envelope| rng.chance(1, 4).then(|| (rng.below(within_us), envelope.clone()));
        let late: Vec<_> = archive.iter().flatten().filter(is_old).filter_map(drawn).collect();
        self.coverage.hit_if(Situation::MessageOfEarlierTerm, !late.is_empty());
        for (wait_us, envelope) in late {
            self.after(wait_us, SimEvent::Deliver { envelope, receiver_incarnation: 0 });
        }
    }

    /// Meddles with a message on its way; returns when it arrives, which was to be at `due_us`.
    pub(super) fn meddle(&mut self, envelope: &mut Envelope, due_us: u64) -> u64 {
        if self.meddling.alter(envelope) {
            self.coverage.hit(Situation::EntryGarbled);
        }
        // Common kinds have their share of duplicates from the rules of links.
        let is_rare = !matches!(envelope.message, Message::AppendEntries(_) | Message::AppendEntriesReply(_));
        if let Some((rng, _)) = self.meddling.archive.as_mut().filter(|_| is_rare)
            && rng.chance(1, 16)
        {
            let within_us = 20_000 << rng.below(7);
            let wait_us = rng.below(within_us);
            self.after(wait_us, SimEvent::Deliver { envelope: envelope.clone(), receiver_incarnation: 0 });
        }
        let Some(until_us) = self.meddling.held_until(envelope) else { return due_us };
        self.coverage.hit_if(Situation::MessageHeld, until_us > due_us + 150_000);
        until_us.max(due_us)
    }
}
