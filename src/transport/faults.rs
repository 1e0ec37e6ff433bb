//! Network fault injection (paper §2: messages may be lost, delayed, reordered and duplicated, but
//! never altered). This module does no I/O.
//!
//! [`Rules`] describe the faults on each directed link. [`Faults`] combines them with a seeded
//! random generator to decide the [`Fate`] of each message. The in-process network, TCP and the
//! simulator all use this module, so a partition means the same everywhere.
//!
//! The same seed, rules and messages always give the same fates. Each link has its own random
//! stream and draws the same number of values whatever its rules are, so changing a rule never
//! affects other links. A link preserves message order unless a reorder rule fires or its rules
//! change.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::raft::rng::Rng;
use crate::raft::{MessageKind, NodeId};

/// A set of directed links.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Links {
    /// The link from one node to another, in that direction only.
    One {
        from: NodeId,
        to: NodeId,
    },
    /// Both directions between two nodes.
    Between(NodeId, NodeId),
    /// Every link from and to this node.
    Of(NodeId),
    All,
}

impl Links {
    /// Whether this set contains the link from `from` to `to`.
    pub(crate) fn covers(self, from: NodeId, to: NodeId) -> bool {
        match self {
            Self::One { from: one, to: other } => (one, other) == (from, to),
            Self::Between(one, other) => (one, other) == (from, to) || (other, one) == (from, to),
            Self::Of(node) => node == from || node == to,
            Self::All => true,
        }
    }
}

impl fmt::Display for Links {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::One { from, to } => write!(f, "{from}>{to}"),
            Self::Between(one, other) => write!(f, "{one}<>{other}"),
            Self::Of(node) => write!(f, "{node}"),
            Self::All => write!(f, "all"),
        }
    }
}

/// Matches messages by link and, optionally, by kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MessagePattern {
    pub links: Links,
    /// The message kind to match, or `None` for all kinds.
    pub kind: Option<MessageKind>,
}

impl MessagePattern {
    /// Whether a message matches this pattern.
    pub(crate) fn covers(self, from: NodeId, to: NodeId, kind: MessageKind) -> bool {
        self.links.covers(from, to) && self.kind.is_none_or(|wanted| wanted == kind)
    }
}

/// Formats the pattern in the syntax of console commands.
impl fmt::Display for MessagePattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            Some(kind) => write!(f, "{} type={kind}", self.links),
            None => write!(f, "{}", self.links),
        }
    }
}

/// A fault that a link applies to its messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum LinkRule {
    /// Drops all messages, or all messages of one kind.
    Cut {
        /// The message kind to drop, or `None` for all kinds.
        kind: Option<MessageKind>,
    },
    /// Delays every message.
    Delay {
        /// The fixed delay, in microseconds of cluster time.
        delay_us: u64,
        /// The maximum random delay that is added to the fixed delay.
        jitter_us: u64,
    },
    /// Messages are lost at random.
    Loss {
        /// The probability of losing a message, in parts per million.
        per_million: u32,
    },
    /// Messages arrive twice at random.
    Duplicate {
        /// The probability of duplicating a message, in parts per million.
        per_million: u32,
    },
    /// Messages are held back at random, so that later ones overtake them.
    Reorder {
        /// The probability of holding a message back, in parts per million.
        per_million: u32,
    },
    /// Messages are corrupted at random. The receiver detects this and discards them.
    Corrupt {
        /// The probability of corrupting a message, in parts per million.
        per_million: u32,
    },
    /// Limits the link's throughput, so that messages queue behind earlier ones.
    Bandwidth {
        /// The approximate bandwidth limit, in bytes per second of cluster time. Framing overhead
        /// is not counted.
        bytes_per_second: u64,
    },
}

/// A probability of 100%, in parts per million.
const ALWAYS: u32 = 1_000_000;

impl LinkRule {
    /// Whether the rule has no effect, such as a delay of zero. Setting such a rule removes an
    /// earlier rule of the same type.
    pub(crate) const fn is_noop(self) -> bool {
        match self {
            Self::Cut { .. } => false,
            Self::Bandwidth { bytes_per_second } => bytes_per_second == 0,
            Self::Delay { delay_us, jitter_us } => delay_us == 0 && jitter_us == 0,
            Self::Loss { per_million }
            | Self::Duplicate { per_million }
            | Self::Reorder { per_million }
            | Self::Corrupt { per_million } => per_million == 0,
        }
    }

    /// Whether the rule drops every message.
    pub(crate) const fn stops_all(self) -> bool {
        matches!(
            self,
            Self::Cut { kind: None } | Self::Loss { per_million: ALWAYS.. } | Self::Corrupt { per_million: ALWAYS.. }
        )
    }
}

/// The combined faults on one directed link.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct LinkFaults {
    cut: bool,
    cut_kinds: BTreeSet<MessageKind>,
    delay_us: u64,
    jitter_us: u64,
    loss: u32,
    duplicate: u32,
    reorder: u32,
    corrupt: u32,
    /// The bandwidth limit, or 0 for unlimited.
    bytes_per_second: u64,
}

impl LinkFaults {
    fn set(&mut self, rule: LinkRule) {
        match rule {
            LinkRule::Cut { kind: None } => self.cut = true,
            LinkRule::Cut { kind: Some(kind) } => {
                self.cut_kinds.insert(kind);
            }
            LinkRule::Delay { delay_us, jitter_us } => (self.delay_us, self.jitter_us) = (delay_us, jitter_us),
            LinkRule::Loss { per_million } => self.loss = per_million,
            LinkRule::Duplicate { per_million } => self.duplicate = per_million,
            LinkRule::Reorder { per_million } => self.reorder = per_million,
            LinkRule::Corrupt { per_million } => self.corrupt = per_million,
            LinkRule::Bandwidth { bytes_per_second } => self.bytes_per_second = bytes_per_second,
        }
    }

    fn rules(&self) -> Vec<LinkRule> {
        let mut rules = Vec::new();
        if self.cut {
            rules.push(LinkRule::Cut { kind: None });
        }
        rules.extend(self.cut_kinds.iter().map(|kind| LinkRule::Cut { kind: Some(*kind) }));
        if self.delay_us > 0 || self.jitter_us > 0 {
            rules.push(LinkRule::Delay { delay_us: self.delay_us, jitter_us: self.jitter_us });
        }
        if self.loss > 0 {
            rules.push(LinkRule::Loss { per_million: self.loss });
        }
        if self.duplicate > 0 {
            rules.push(LinkRule::Duplicate { per_million: self.duplicate });
        }
        if self.reorder > 0 {
            rules.push(LinkRule::Reorder { per_million: self.reorder });
        }
        if self.corrupt > 0 {
            rules.push(LinkRule::Corrupt { per_million: self.corrupt });
        }
        if self.bytes_per_second > 0 {
            rules.push(LinkRule::Bandwidth { bytes_per_second: self.bytes_per_second });
        }
        rules
    }
}

/// The fault rules of all directed links between the members of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rules {
    base_delay_us: u64,
    members: BTreeSet<NodeId>,
    links: BTreeMap<(NodeId, NodeId), LinkFaults>,
}

impl Rules {
    /// Creates fault-free links between the members, with a latency of `base_delay_us` microseconds
    /// of cluster time.
    #[must_use]
    pub fn new(members: impl IntoIterator<Item = NodeId>, base_delay_us: u64) -> Self {
        Self { base_delay_us, members: members.into_iter().collect(), links: BTreeMap::new() }
    }

    /// Returns the nodes whose links these rules cover.
    pub(crate) fn members(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.members.iter().copied()
    }

    /// Returns the latency of a fault-free link, in microseconds of cluster time.
    pub(crate) const fn base_delay_us(&self) -> u64 {
        self.base_delay_us
    }

    /// Sets a rule on the given links, replacing any earlier rule of the same type. Cuts of
    /// different message kinds accumulate. A probability or delay of zero removes the rule.
    pub(crate) fn set(&mut self, links: Links, rule: LinkRule) {
        for pair in self.matching_pairs(links) {
            let link = self.links.entry(pair).or_default();
            link.set(rule);
            if *link == LinkFaults::default() {
                self.links.remove(&pair);
            }
        }
    }

    /// Cuts every link between nodes in different groups, and isolates members that are in no
    /// group. Earlier cuts remain.
    pub(crate) fn partition(&mut self, groups: &[Vec<NodeId>]) {
        let group_of = |node: NodeId| groups.iter().position(|group| group.contains(&node));
        for (from, to) in self.matching_pairs(Links::All) {
            if group_of(from).is_none() || group_of(from) != group_of(to) {
                self.set(Links::One { from, to }, LinkRule::Cut { kind: None });
            }
        }
    }

    /// Removes all rules of these links.
    pub(crate) fn heal(&mut self, links: Links) {
        self.links.retain(|(from, to), _| !links.covers(*from, *to));
    }

    /// Whether no link has a rule.
    #[must_use]
    pub fn is_clean(&self) -> bool {
        self.links.is_empty()
    }

    /// Whether the link from `from` to `to` drops every message.
    #[must_use]
    pub fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        self.links.get(&(from, to)).is_some_and(|link| link.cut || link.loss.max(link.corrupt) >= ALWAYS)
    }

    /// Whether the link from `from` to `to` has a delay, bandwidth, loss, duplication or reordering
    /// rule. Returns false if the link drops every message.
    pub(crate) fn is_degraded(&self, from: NodeId, to: NodeId) -> bool {
        let is_faulty = |link: &LinkFaults| {
            link.delay_us.max(link.jitter_us).max(link.bytes_per_second) > 0
                || link.loss.max(link.duplicate).max(link.reorder) > 0
        };
        self.links.get(&(from, to)).is_some_and(is_faulty) && !self.is_cut(from, to)
    }

    /// Whether messages of `kind` can travel from `from` to `to` without being blocked by a cut.
    pub(crate) fn passes(&self, from: NodeId, to: NodeId, kind: MessageKind) -> bool {
        self.links.get(&(from, to)).is_none_or(|link| !link.cut && !link.cut_kinds.contains(&kind))
    }

    /// Lists all active rules per directed link, ordered by sender and receiver.
    pub(crate) fn list(&self) -> impl Iterator<Item = (Links, LinkRule)> + '_ {
        self.links.iter().flat_map(|((from, to), link)| {
            let links = Links::One { from: *from, to: *to };
            link.rules().into_iter().map(move |rule| (links, rule))
        })
    }

    fn matching_pairs(&self, links: Links) -> Vec<(NodeId, NodeId)> {
        let pairs = self.members.iter().flat_map(|from| self.members.iter().map(move |to| (*from, *to)));
        pairs.filter(|(from, to)| from != to && links.covers(*from, *to)).collect()
    }
}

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
            if self.rules.base_delay_us != rules.base_delay_us || self.rules.links.get(pair) != rules.links.get(pair) {
                stream.last_due_us = 0;
            }
        }
        self.busy_until_us.retain(|pair, _| self.rules.links.get(pair) == rules.links.get(pair));
        self.rules = rules;
    }

    /// Applies the link's bandwidth limit, delaying a message of `bytes` bytes behind earlier ones.
    pub(crate) fn limit_bandwidth(&mut self, from: NodeId, to: NodeId, bytes: u64, now_us: u64, fate: Fate) -> Fate {
        let per_second = self.rules.links.get(&(from, to)).map_or(0, |link| link.bytes_per_second);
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
        let corrupt = self.rules.links.get(&(from, to)).map_or(0, |link| link.corrupt);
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
        self.rules.decide((from, to), Some(kind), stream, now_us)
    }

    /// Decides whether and when a link probe is delivered. Rules for a single message kind do not
    /// apply to probes.
    pub(crate) fn decide_probe(&mut self, from: NodeId, to: NodeId, now_us: u64) -> Fate {
        let root = &self.rng;
        let label = !(from.0.rotate_left(32) ^ to.0);
        let stream = self.probe_streams.entry((from, to)).or_insert_with(|| LinkStream::new(root.fork(label)));
        let fate = self.rules.decide((from, to), None, stream, now_us);
        fate.not_before(self.busy_until_us.get(&(from, to)).copied().unwrap_or(0))
    }
}

impl Rules {
    fn decide(&self, pair: (NodeId, NodeId), kind: Option<MessageKind>, stream: &mut LinkStream, now_us: u64) -> Fate {
        let clean = LinkFaults::default();
        let link = self.links.get(&pair).unwrap_or(&clean);

        // Draw every random value even if it is unused, so that the sequence does not depend on
        // which rules are set.
        let is_lost = stream.rng.chance_per_million(link.loss);
        let jitter_us = stream.rng.below(link.jitter_us.saturating_add(1));
        let is_duplicated = stream.rng.chance_per_million(link.duplicate);
        let again_jitter_us = stream.rng.below(link.jitter_us.saturating_add(1));
        let is_reordered = stream.rng.chance_per_million(link.reorder);
        let usual_us = self.base_delay_us.saturating_add(link.delay_us).saturating_add(link.jitter_us);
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
        let earliest_us = now_us.saturating_add(self.base_delay_us).saturating_add(link.delay_us);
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
}
