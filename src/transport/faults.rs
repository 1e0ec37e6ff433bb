//! Network fault injection (paper §2: messages may be lost, delayed, reordered and duplicated, but
//! never altered). This module does no I/O.
//!
//! [`Rules`] describe the faults on each directed link. [`Faults`] combines them with a seeded
//! random generator to decide the `Fate` of each message. The in-process network, TCP and the
//! simulator all use this module, so a partition means the same everywhere.
//!
//! The same seed, rules and messages always give the same fates. Each link has its own random
//! stream and draws the same number of values whatever its rules are, so changing a rule never
//! affects other links. A link preserves message order unless a reorder rule fires or its rules
//! change.

use std::collections::BTreeMap;

use crate::model::faults::LinkFaults;
pub use crate::model::{LinkRule, Links, MessagePattern, Rules};
use crate::raft::rng::Rng;
use crate::raft::{MessageKind, NodeId};

/// The rule by which a message was dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum DropReason {
    /// The link is cut.
    Cut,
    /// The link is cut for this kind of message.
    CutKind,
    /// The link loses messages at random.
    Loss,
    /// The message arrives corrupted, and the receiver discards it.
    Damage,
}

/// Whether and when a message is delivered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fate {
    Deliver {
        /// The delivery time, in microseconds of cluster time.
        due_us: u64,
        /// The delivery time of a duplicate, if any. It is never before `due_us`.
        again_us: Option<u64>,
    },
    /// The message is dropped.
    Drop {
        /// The rule that dropped the message.
        reason: DropReason,
    },
}

impl Fate {
    fn not_before(self, at_us: u64) -> Self {
        match self {
            Self::Deliver { due_us, again_us } => {
                Self::Deliver { due_us: due_us.max(at_us), again_us: again_us.map(|us| us.max(at_us)) }
            }
            Self::Drop { .. } => self,
        }
    }
}

/// A reordered message is held back for up to this multiple of the link's usual delay.
const REORDER_DELAY_FACTOR: u64 = 4;
/// The minimum link delay to assume when reordering. A reordered message is held back in proportion
/// to the link's delay. Without this minimum, it would not be overtaken on a very fast link.
const REORDER_BASE_MIN_US: u64 = 5_000;

#[derive(Clone, Debug)]
struct LinkStream {
    rng: Rng,
    /// The delivery time of the last message that was not reordered. To preserve order, later
    /// messages are never delivered before this time.
    last_due_us: u64,
}

impl LinkStream {
    const fn new(rng: Rng) -> Self {
        Self { rng, last_due_us: 0 }
    }
}

/// Applies fault rules to messages, using seeded random numbers.
#[derive(Clone, Debug)]
pub struct Faults {
    rng: Rng,
    rules: Rules,
    streams: BTreeMap<(NodeId, NodeId), LinkStream>,
    /// Separate random streams for probes, so that sending probes does not change which messages
    /// are lost or delayed.
    probe_streams: BTreeMap<(NodeId, NodeId), LinkStream>,
    /// The random generators for corruption. Only links with a corruption rule draw from them.
    corruption_rngs: BTreeMap<(NodeId, NodeId), Rng>,
    /// The time at which each bandwidth-limited link finishes sending its queued messages.
    busy_until_us: BTreeMap<(NodeId, NodeId), u64>,
}

impl Faults {
    /// Applies `rules` with random numbers from `seed`.
    pub(crate) fn new(seed: u64, rules: Rules) -> Self {
        Self {
            rng: Rng::new(seed),
            rules,
            streams: BTreeMap::new(),
            probe_streams: BTreeMap::new(),
            corruption_rngs: BTreeMap::new(),
            busy_until_us: BTreeMap::new(),
        }
    }

    pub(crate) const fn rules(&self) -> &Rules {
        &self.rules
    }

    /// Replaces the rules. Messages in flight keep their delivery times. On a link whose rules
    /// changed, new messages may overtake older ones, so that removing a delay takes effect
    /// immediately.
    pub(crate) fn set_rules(&mut self, rules: Rules) {
        for (pair, stream) in self.streams.iter_mut().chain(&mut self.probe_streams) {
            if self.rules.base_delay_us() != rules.base_delay_us() || self.rules.link(*pair) != rules.link(*pair) {
                stream.last_due_us = 0;
            }
        }
        self.busy_until_us.retain(|pair, _| self.rules.link(*pair) == rules.link(*pair));
        self.rules = rules;
    }

    /// Applies the link's bandwidth limit, delaying a message of `bytes` bytes behind earlier ones.
    pub(crate) fn limit_bandwidth(&mut self, from: NodeId, to: NodeId, bytes: u64, now_us: u64, fate: Fate) -> Fate {
        let per_second = self.rules.link((from, to)).map_or(0, |link| link.bytes_per_second);
        let Some(duration_us) = bytes.saturating_mul(1_000_000).checked_div(per_second) else { return fate };
        let busy_until_us = self.busy_until_us.entry((from, to)).or_default();
        *busy_until_us = now_us.max(*busy_until_us).saturating_add(duration_us);
        fate.not_before(*busy_until_us)
    }

    /// Decides whether and when a message sent at `now_us` is delivered. A corrupted message counts
    /// as dropped.
    pub(crate) fn decide(&mut self, from: NodeId, to: NodeId, kind: MessageKind, now_us: u64) -> Fate {
        if self.decide_corruption(from, to) {
            Fate::Drop { reason: DropReason::Damage }
        } else {
            self.decide_intact(from, to, kind, now_us)
        }
    }

    /// Decides whether the next message on a link is corrupted.
    pub(super) fn decide_corruption(&mut self, from: NodeId, to: NodeId) -> bool {
        let corrupt = self.rules.link((from, to)).map_or(0, |link| link.corrupt);
        let root = &self.rng;
        let label = from.0.rotate_left(16) ^ to.0.rotate_left(48);
        corrupt > 0
            && self.corruption_rngs.entry((from, to)).or_insert_with(|| root.fork(label)).chance_per_million(corrupt)
    }

    /// Like [`Self::decide`], for a message that is known not to be corrupted.
    pub(super) fn decide_intact(&mut self, from: NodeId, to: NodeId, kind: MessageKind, now_us: u64) -> Fate {
        let root = &self.rng;
        let label = from.0.rotate_left(32) ^ to.0;
        let stream = self.streams.entry((from, to)).or_insert_with(|| LinkStream::new(root.fork(label)));
        decide_fate(&self.rules, (from, to), Some(kind), stream, now_us)
    }

    /// Decides whether and when a link probe is delivered. Rules for a single message kind do not
    /// apply to probes.
    pub(crate) fn decide_probe(&mut self, from: NodeId, to: NodeId, now_us: u64) -> Fate {
        let root = &self.rng;
        let label = !(from.0.rotate_left(32) ^ to.0);
        let stream = self.probe_streams.entry((from, to)).or_insert_with(|| LinkStream::new(root.fork(label)));
        let fate = decide_fate(&self.rules, (from, to), None, stream, now_us);
        fate.not_before(self.busy_until_us.get(&(from, to)).copied().unwrap_or(0))
    }
}

fn decide_fate(
    rules: &Rules,
    pair: (NodeId, NodeId),
    kind: Option<MessageKind>,
    stream: &mut LinkStream,
    now_us: u64,
) -> Fate {
    let clean = LinkFaults::default();
    let link = rules.link(pair).unwrap_or(&clean);

    // Draw every random value even if it is unused, so that the sequence does not depend on
    // which rules are set.
    let is_lost = stream.rng.chance_per_million(link.loss);
    let jitter_us = stream.rng.below(link.jitter_us.saturating_add(1));
    let is_duplicated = stream.rng.chance_per_million(link.duplicate);
    let again_jitter_us = stream.rng.below(link.jitter_us.saturating_add(1));
    let is_reordered = stream.rng.chance_per_million(link.reorder);
    let usual_us = rules.base_delay_us().saturating_add(link.delay_us).saturating_add(link.jitter_us);
    let held_us =
        stream.rng.below(usual_us.max(REORDER_BASE_MIN_US).saturating_mul(REORDER_DELAY_FACTOR)).saturating_add(1);

    if link.cut {
        return Fate::Drop { reason: DropReason::Cut };
    }
    if kind.is_some_and(|kind| link.cut_kinds.contains(&kind)) {
        return Fate::Drop { reason: DropReason::CutKind };
    }
    if is_lost {
        return Fate::Drop { reason: DropReason::Loss };
    }
    let earliest_us = now_us.saturating_add(rules.base_delay_us()).saturating_add(link.delay_us);
    let in_order_us = earliest_us.saturating_add(jitter_us).max(stream.last_due_us);
    let due_us = if is_reordered {
        in_order_us.saturating_add(held_us)
    } else {
        stream.last_due_us = in_order_us;
        in_order_us
    };
    // The duplicate may arrive after later messages, as a real retransmission would.
    let again_us = is_duplicated.then(|| earliest_us.saturating_add(again_jitter_us).max(due_us));
    Fate::Deliver { due_us, again_us }
}
