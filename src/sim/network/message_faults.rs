//! Message faults that link rules cannot express: long delays for one kind of message, corrupted
//! entries, and duplicates that arrive after a restart or several terms later.
//!
//! A held message eventually arrives unless its link is cut. Only log entries are corrupted,
//! because their hash chain must reveal the corruption.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::raft::rng::Rng;
use crate::raft::{Envelope, Message, MessageKind, NodeId, Term};
use crate::sim::context::Context;
use crate::sim::coverage::Situation;
use crate::sim::events::SimEvent;
use crate::sim::host::node_id;
use crate::sim::plan::{RunPlan, Stream};

/// The number of recent messages kept for replay after a restart.
const RECENT_MAX: usize = 48;

/// The number of messages of each kind kept for replay in later terms.
const ARCHIVED_MAX: usize = 12;

/// A fault that delays one kind of message to or from a node until `until_us`.
#[derive(Clone, Copy, Debug)]
pub(in crate::sim) struct Hold {
    pub(in crate::sim) node: NodeId,
    pub(in crate::sim) kind: MessageKind,
    /// Whether the fault delays messages to the node, rather than messages from it.
    pub(in crate::sim) inward: bool,
    pub(in crate::sim) until_us: u64,
}

/// The active message faults, and the messages saved for replay.
#[derive(Clone, Debug, Default)]
pub(in crate::sim) struct MessageFaults {
    holds: Vec<Hold>,
    /// The nodes whose next outgoing entry will be corrupted.
    garbled: Vec<NodeId>,
    /// The most recent messages, which are replayed after a restart if the plan enables replays.
    recent: Option<VecDeque<Envelope>>,
    /// A random sample of older messages of each kind. A message may be replayed when its sender or
    /// receiver becomes a candidate or leader in a later term.
    archive: Option<(Rng, Vec<Vec<Envelope>>)>,
}

impl MessageFaults {
    pub(super) fn new(plan: &RunPlan) -> Self {
        let archive = plan.replays.then(|| (plan.rng(Stream::MessageFaults), vec![Vec::new(); MessageKind::ALL.len()]));
        Self { recent: plan.replays.then(VecDeque::new), archive, ..Self::default() }
    }

    /// Saves a sent message for possible replay.
    pub(super) fn save_for_replay(&mut self, envelope: &Envelope) {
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

    pub(in crate::sim) fn hold(&mut self, hold: Hold) {
        self.holds.push(hold);
    }

    pub(in crate::sim) fn corrupt_next_entry(&mut self, sender: NodeId) {
        self.garbled.push(sender);
    }

    /// Ends all message faults. Messages that are already delayed keep their delivery time.
    pub(in crate::sim) fn end(&mut self) {
        *self = Self::default();
    }

    fn held_until(&self, envelope: &Envelope) -> Option<u64> {
        let kind = envelope.message.kind();
        let held =
            |hold: &&Hold| hold.kind == kind && hold.node == if hold.inward { envelope.to } else { envelope.from };
        self.holds.iter().filter(held).map(|hold| hold.until_us).max()
    }

    /// Flips a bit in a message's last entry if a fault calls for corrupting this sender's next
    /// entry. Returns true if a bit was flipped. The sender's copy of the entry is unaffected.
    fn corrupt(&mut self, envelope: &mut Envelope) -> bool {
        let Some(position) = self.garbled.iter().position(|sender| *sender == envelope.from) else { return false };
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
        self.garbled.swap_remove(position);
        true
    }

    /// Replays some recent messages to and from the previous incarnation of a restarted node.
    pub(super) fn replay_after_restart(&self, ctx: &mut Context<'_>, host: usize) {
        let id = node_id(host);
        let Some(recent) = &self.recent else { return };
        let involves_node = |envelope: &&Envelope| envelope.from == id || envelope.to == id;
        let late: Vec<Envelope> = recent.iter().filter(involves_node).cloned().collect();
        // Favor short delays, so that most replayed messages arrive before the restarted node has
        // sent any new ones.
        let within_us = 5_000 << ctx.timing.below(7);
        for envelope in late {
            if ctx.timing.chance(1, 2) {
                let wait_us = ctx.timing.below(within_us);
                ctx.schedule(wait_us, SimEvent::Deliver { envelope, receiver_incarnation: 0 });
            }
        }
    }

    /// Replays some messages from earlier terms to and from a new candidate or leader.
    pub(in crate::sim) fn replay_earlier_terms(&mut self, ctx: &mut Context<'_>, id: NodeId, term: Option<Term>) {
        let Some((rng, archive)) = &mut self.archive else { return };
        let is_old = |it: &&Envelope| (it.from == id || it.to == id) && Some(it.term) < term;
        let within_us = 5_000 << rng.below(7);
        let drawn = |envelope: &Envelope| rng.chance(1, 4).then(|| (rng.below(within_us), envelope.clone()));
        let late: Vec<_> = archive.iter().flatten().filter(is_old).filter_map(drawn).collect();
        ctx.coverage.hit_if(Situation::MessageOfEarlierTerm, !late.is_empty());
        for (wait_us, envelope) in late {
            ctx.schedule(wait_us, SimEvent::Deliver { envelope, receiver_incarnation: 0 });
        }
    }

    /// Applies the message faults to a message that is due at `due_us`, and returns its new
    /// delivery time.
    pub(super) fn apply(&mut self, ctx: &mut Context<'_>, envelope: &mut Envelope, due_us: u64) -> u64 {
        if self.corrupt(envelope) {
            ctx.coverage.hit(Situation::EntryGarbled);
        }
        // Sometimes deliver a late duplicate. Skip `AppendEntries` and its reply: they are so
        // common that link rules already duplicate them often enough.
        let is_rare = !matches!(envelope.message, Message::AppendEntries(_) | Message::AppendEntriesReply(_));
        if let Some((rng, _)) = self.archive.as_mut().filter(|_| is_rare)
            && rng.chance(1, 16)
        {
            let within_us = 20_000 << rng.below(7);
            let wait_us = rng.below(within_us);
            ctx.schedule(wait_us, SimEvent::Deliver { envelope: envelope.clone(), receiver_incarnation: 0 });
        }
        let Some(until_us) = self.held_until(envelope) else { return due_us };
        ctx.coverage.hit_if(Situation::MessageHeld, until_us > due_us + 150_000);
        until_us.max(due_us)
    }
}
