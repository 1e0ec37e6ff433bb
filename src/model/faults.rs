//! The rules that describe injected network and clock faults.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use serde::{Deserialize, Serialize};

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
    /// Returns the nodes that this set names.
    pub(crate) fn named_nodes(self) -> Vec<NodeId> {
        match self {
            Self::One { from, to } => vec![from, to],
            Self::Between(one, other) => vec![one, other],
            Self::Of(node) => vec![node],
            Self::All => Vec::new(),
        }
    }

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
pub(crate) struct LinkFaults {
    pub cut: bool,
    pub cut_kinds: BTreeSet<MessageKind>,
    pub delay_us: u64,
    pub jitter_us: u64,
    pub loss: u32,
    pub duplicate: u32,
    pub reorder: u32,
    pub corrupt: u32,
    /// The bandwidth limit, or 0 for unlimited.
    pub bytes_per_second: u64,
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

    /// Extends the rules to more nodes, whose links have no faults.
    pub(crate) fn add_members(&mut self, members: impl IntoIterator<Item = NodeId>) {
        self.members.extend(members);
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
    pub(crate) fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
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
        if let Links::One { from, to } = links {
            let is_link = from != to && self.members.contains(&from) && self.members.contains(&to);
            return if is_link { vec![(from, to)] } else { Vec::new() };
        }
        let pairs = self.members.iter().flat_map(|from| self.members.iter().map(move |to| (*from, *to)));
        pairs.filter(|(from, to)| from != to && links.covers(*from, *to)).collect()
    }

    /// Returns the faults on a directed link, or `None` if the link is healthy.
    pub(crate) fn link(&self, pair: (NodeId, NodeId)) -> Option<&LinkFaults> {
        self.links.get(&pair)
    }
}

/// The speed of one node's clock relative to the cluster clock, as the fraction `own / cluster`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockRate {
    #[serde(rename = "own")]
    pub node: u32,
    pub cluster: u32,
}

impl ClockRate {
    /// The rate of a clock that follows cluster time exactly.
    pub(crate) const NORMAL: Self = Self { node: 1, cluster: 1 };

    pub(crate) const fn is_normal(self) -> bool {
        self.node == self.cluster
    }
}
