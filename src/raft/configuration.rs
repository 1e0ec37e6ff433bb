//! Cluster membership and quorums (paper §5.1 to §5.3, §6; thesis 4.2, 4.3).
//!
//! Voters elect leaders and commit entries. Learners only receive the log (thesis 4.2.1). While
//! voters change, the configuration is *joint*: every decision needs a majority of the old voters
//! and a majority of the new voters, so that the two groups can never decide differently.
//!
//! A configuration is stored as a log entry. It records its index and the highest node ID so far.
//! IDs are never reused, because a new node with an old ID would not remember that ID's votes and
//! could vote twice in a term.
//!
//! Any two majorities of the same or consecutive configurations overlap.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;

use serde::de::{Error as _, SeqAccess, Visitor};
use serde::ser::SerializeTuple;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::entry::{Entry, EntryKind};
use super::types::{Index, NodeId};
use crate::util::codec;
use crate::util::mutants::mutant;

/// The maximum length of a member's address, in bytes.
pub(crate) const ADDRESS_BYTES_MAX: usize = 255;

/// The cluster membership at a log position. Clones share their contents.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Configuration(Arc<Content>);

/// The contents of a [`Configuration`]. All node lists are sorted and free of duplicates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Content {
    voters: Vec<NodeId>,
    /// The old voters of a joint configuration, or empty if the configuration is not joint.
    outgoing: Vec<NodeId>,
    /// The non-voting members. In a joint configuration, a demoted voter is also in `outgoing`.
    learners: Vec<NodeId>,
    /// The index of the configuration's log entry, or zero for the initial configuration.
    index: Index,
    /// The highest node ID ever used in the cluster, or zero if the membership is unknown.
    last_id: u64,
    /// The peer addresses that have been recorded in the log.
    addresses: BTreeMap<NodeId, String>,
    /// The log version that a leader of release 0.7.0 or earlier has recorded, or zero. Those
    /// leaders raise it with an entry of its own, and their peers rely on it.
    #[serde(skip)]
    log_version: u16,
    /// The log index at which the members last changed. Set only if this configuration just
    /// upgrades the log format. Otherwise the members changed at this configuration's own index.
    #[serde(skip)]
    members_since: Option<Index>,
}

/// A single membership change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub enum MemberChange {
    /// Adds a new member, which receives the log and does not vote.
    Add {
        /// The new member's ID, which must exceed all previous IDs.
        node: NodeId,
        /// The peer address, or empty if the transport does not need one.
        address: String,
    },
    /// Makes a learner a voter.
    Promote(NodeId),
    /// Makes a voter a learner.
    Demote(NodeId),
    /// Removes a member. Node IDs are never reused.
    Remove(NodeId),
    /// Changes a member's peer address.
    Move {
        /// The member whose address changes.
        node: NodeId,
        /// The new peer address.
        address: String,
    },
}

impl fmt::Display for MemberChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Add { node, address } if address.is_empty() => write!(f, "add {node}"),
            Self::Add { node, address } => write!(f, "add {node} at {address}"),
            Self::Promote(node) => write!(f, "promote {node}"),
            Self::Demote(node) => write!(f, "demote {node}"),
            Self::Remove(node) => write!(f, "remove {node}"),
            Self::Move { node, address } => write!(f, "move {node} to {address}"),
        }
    }
}

/// The reason a membership change was rejected. Nothing was written to the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[non_exhaustive]
pub enum ChangeRefusal {
    /// There is nothing to change.
    #[error("that changes nothing")]
    Nothing,
    /// The new member's id was used before.
    #[error("ids cannot be reused: a new member needs {next} or higher")]
    UsedId {
        /// The lowest unused node ID.
        next: NodeId,
    },
    /// The node is not a member.
    #[error("{0} is not a member")]
    NotAMember(NodeId),
    /// The node is already a voter.
    #[error("{0} is already a voter")]
    IsVoter(NodeId),
    /// The node is already a learner.
    #[error("{0} is already a learner")]
    IsLearner(NodeId),
    /// The change would leave no voters.
    #[error("no voter would be left")]
    NoVoters,
    /// The address is too long.
    #[error("an address can be at most {ADDRESS_BYTES_MAX} bytes long")]
    Address,
    /// Another membership change is in progress.
    #[error("another change of the members is under way: wait until it is complete")]
    UnderWay,
    /// A leadership transfer is in progress.
    #[error("leadership is being transferred: try again")]
    Transfer,
    /// The leader does not yet know which configuration is committed (see the 2015 erratum to
    /// thesis 4.1).
    #[error("the leader has just been elected: try again")]
    NotReady,
    /// The membership has changed since the request was created.
    #[error("the membership has since changed, at entry {now}: review the members and try again")]
    Changed {
        /// Index of the active configuration.
        now: Index,
    },
    /// The learner to be promoted is not responding.
    #[error("{0} is not responding, so it cannot become a voter")]
    Silent(NodeId),
    /// A learner is catching up too slowly to be promoted.
    #[error("{node} is still behind in catch-up round {rounds}, so it cannot become a voter")]
    Behind {
        /// The learner that is lagging.
        node: NodeId,
        /// The number of catch-up rounds attempted (thesis 4.2.1).
        rounds: u32,
    },
}

impl fmt::Display for Configuration {
    /// Formats as `n1, n2, n3`, as `n1, n2, n3 → n1, n2, n4` when joint, or as
    /// `n1, n2, n3; learners n4` with learners.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |nodes: &[NodeId]| nodes.iter().map(ToString::to_string).collect::<Vec<_>>().join(", ");
        if self.is_joint() {
            write!(f, "{} → ", list(&self.0.outgoing))?;
        }
        f.write_str(&list(&self.0.voters))?;
        if self.0.learners.is_empty() { Ok(()) } else { write!(f, "; learners {}", list(&self.0.learners)) }
    }
}

impl Configuration {
    /// Creates an initial configuration with the given voters.
    ///
    /// # Panics
    /// If `voters` is empty.
    #[must_use]
    pub fn new(voters: impl IntoIterator<Item = NodeId>) -> Self {
        let voters = sorted(voters);
        let last_id = voters.last().expect("a configuration needs a voter").0;
        Self(Arc::new(Content { voters, last_id, ..Content::default() }))
    }

    /// Creates a configuration from the members reported by an external Raft implementation.
    ///
    /// `last` is the highest node ID ever used. Any ID up to `last` that is not a member counts as
    /// removed.
    #[doc(hidden)]
    #[must_use]
    pub fn observed(voters: Vec<NodeId>, learners: Vec<NodeId>, last: NodeId, index: Index) -> Self {
        let voters = sorted(voters);
        let learners = sorted(learners);
        Self(Arc::new(Content { voters, learners, index, last_id: last.0, ..Content::default() }))
    }

    /// Creates an initial configuration with voters `n1` to `n{count}`.
    #[must_use]
    pub fn first(count: u64) -> Self {
        Self::new((1..=count).map(NodeId))
    }

    /// Creates an empty configuration for a joining node, which learns the membership from the log.
    #[must_use]
    pub fn unknown() -> Self {
        Self(Arc::default())
    }

    /// Returns the voters in ascending order. In a joint configuration, these are the new voters.
    #[must_use]
    pub fn voters(&self) -> &[NodeId] {
        &self.0.voters
    }

    /// Returns the old voters of a joint configuration.
    #[must_use]
    pub fn outgoing(&self) -> &[NodeId] {
        &self.0.outgoing
    }

    /// Returns the learners, including voters that are being demoted.
    #[must_use]
    pub fn learners(&self) -> &[NodeId] {
        &self.0.learners
    }

    /// Returns the index of this configuration's entry, or zero for the initial configuration.
    #[must_use]
    pub fn index(&self) -> Index {
        self.0.index
    }

    /// Returns the log index of the last membership change. Configuration entries that only raise
    /// the log format version do not count.
    #[must_use]
    pub fn members_since(&self) -> Index {
        self.0.members_since.unwrap_or(self.0.index)
    }

    /// Returns the log version that an earlier release has recorded, or zero.
    pub(crate) fn log_version(&self) -> u16 {
        self.0.log_version
    }

    /// Returns the lowest ID available to a new member.
    #[must_use]
    pub fn next_id(&self) -> NodeId {
        NodeId(self.0.last_id + 1)
    }

    /// Returns the peer addresses recorded in the log.
    #[must_use]
    pub fn addresses(&self) -> &BTreeMap<NodeId, String> {
        &self.0.addresses
    }

    /// Returns `true` if this is a joint configuration.
    #[must_use]
    pub fn is_joint(&self) -> bool {
        !self.0.outgoing.is_empty()
    }

    /// Returns all voters and learners in ascending order.
    #[must_use]
    pub fn members(&self) -> Vec<NodeId> {
        sorted(self.0.voters.iter().chain(&self.0.outgoing).chain(&self.0.learners).copied())
    }

    /// Returns all members except `node`.
    pub(super) fn members_except(&self, node: NodeId) -> Arc<[NodeId]> {
        self.members().into_iter().filter(|member| *member != node).collect()
    }

    /// Returns `true` if `node` is in the old or the new voter set.
    #[must_use]
    pub fn is_voter(&self, node: NodeId) -> bool {
        contains(&self.0.voters, node) || contains(&self.0.outgoing, node)
    }

    /// Returns `true` if `node` is a voter or a learner.
    #[must_use]
    pub fn is_member(&self, node: NodeId) -> bool {
        self.is_voter(node) || contains(&self.0.learners, node)
    }

    /// Returns `true` if `node` has been removed from the cluster.
    #[must_use]
    pub fn has_removed(&self, node: NodeId) -> bool {
        node.0 <= self.0.last_id && !self.is_member(node)
    }

    /// Returns the size of a majority of [`Self::voters`].
    #[must_use]
    pub fn majority(&self) -> usize {
        majority_of(self.0.voters.len())
    }

    /// Returns `true` if `predicate` holds for a majority of each voter set.
    pub fn is_majority(&self, predicate: impl Fn(NodeId) -> bool) -> bool {
        self.voter_sets().all(|set| set.iter().filter(|voter| predicate(**voter)).count() >= majority_of(set.len()))
    }

    /// Counts the voters that satisfy `predicate` in the old and the new voter set. Returns the set
    /// whose count is lowest relative to its majority.
    pub fn weakest(&self, predicate: impl Fn(NodeId) -> bool) -> &[NodeId] {
        let margin = |set: &&[NodeId]| {
            let matching = set.iter().filter(|voter| predicate(**voter)).count();
            matching.cast_signed() - majority_of(set.len()).cast_signed()
        };
        self.voter_sets().min_by_key(margin).unwrap_or_default()
    }

    /// Returns the highest value, such as a match index, that a majority of the voters has reached.
    /// `reached` gives each voter's value. A joint configuration needs a majority of both voter
    /// sets.
    pub fn reached_by_majority<T: Copy + Default + Ord>(&self, reached: impl Fn(NodeId) -> T) -> T {
        let reached_by_set = |set: &[NodeId]| {
            let mut all: Vec<_> = set.iter().map(|voter| reached(*voter)).collect();
            all.sort_unstable();
            let position = all.len().checked_sub(majority_of(all.len()))?;
            all.get(mutant!("commit_without_quorum", position, (position + 1).min(all.len() - 1))).copied()
        };
        self.voter_sets().map(|set| reached_by_set(set).unwrap_or_default()).min().unwrap_or_default()
    }

    /// Returns the voter sets that each need a majority: two if joint, otherwise one.
    fn voter_sets(&self) -> impl Iterator<Item = &[NodeId]> {
        let outgoing = (!self.0.outgoing.is_empty()).then_some(&self.0.outgoing[..]);
        std::iter::once(&self.0.voters[..]).chain(mutant!("joint_counts_new_only", outgoing, None))
    }

    /// Returns the configuration after `changes`. It is joint if the voters change.
    pub fn changed(&self, changes: &[MemberChange]) -> Result<Self, ChangeRefusal> {
        if self.is_joint() {
            return Err(ChangeRefusal::UnderWay);
        }
        let mut next = Content::clone(&self.0);
        for change in changes {
            next.apply(change)?;
        }
        if next == *self.0 {
            return Err(ChangeRefusal::Nothing);
        }
        if next.voters.is_empty() {
            return Err(ChangeRefusal::NoVoters);
        }
        if next.voters != self.0.voters {
            next.outgoing.clone_from(&self.0.voters);
        }
        next.members_since = None;
        Ok(Self(Arc::new(next)))
    }

    /// Returns the configuration that follows a joint one, with only the new voters.
    #[must_use]
    pub fn after_joint(&self) -> Self {
        Self(Arc::new(Content { outgoing: Vec::new(), members_since: None, ..Content::clone(&self.0) }))
    }

    /// Returns the entry with which a leader of an earlier release raises the log version.
    #[cfg(test)]
    pub(super) fn with_log_version(&self, log_version: u16) -> Self {
        let members_since = Some(self.members_since());
        Self(Arc::new(Content { log_version, members_since, ..Content::clone(&self.0) }))
    }

    /// Returns a configuration with `node` as its only member. The IDs of the former members still
    /// cannot be reused.
    #[must_use]
    pub fn only(&self, node: NodeId) -> Self {
        let last_id = self.0.last_id.max(node.0);
        let log_version = self.0.log_version;
        Self(Arc::new(Content { voters: vec![node], last_id, log_version, ..Content::default() }))
    }

    /// Returns a copy of this configuration with its log index set to `index`.
    #[must_use]
    pub fn at(&self, index: Index) -> Self {
        Self(Arc::new(Content { index, ..Content::clone(&self.0) }))
    }

    /// Decodes the configuration in `entry`. Returns `None` if the entry is malformed or is not a
    /// configuration entry.
    #[must_use]
    pub fn of(entry: &Entry) -> Option<Self> {
        match entry.kind {
            EntryKind::Configuration => {
                codec::decode::<Self>(&entry.command).ok().filter(|found| found.0.index == entry.index)
            }
            EntryKind::NoOp | EntryKind::Command | EntryKind::Session => None,
        }
    }

    /// Returns `true` for a cluster's initial configuration, which is just a list of voters.
    #[must_use]
    pub fn is_first(&self) -> bool {
        let only_voters = self.0.outgoing.is_empty() && self.0.learners.is_empty();
        let last_id_is_voter = self.0.voters.last() == Some(&NodeId(self.0.last_id));
        let is_plain = self.0.addresses.is_empty() && self.0.log_version == 0;
        only_voters && last_id_is_voter && self.0.index == Index::ZERO && is_plain
    }

    /// Returns whether an encoded configuration includes a log format version.
    pub(crate) fn is_versioned(encoded: &[u8]) -> bool {
        encoded.starts_with(&VERSIONED_BYTES)
    }
}

impl Content {
    fn apply(&mut self, change: &MemberChange) -> Result<(), ChangeRefusal> {
        let require_member = |node: &NodeId| {
            let is_member = contains(&self.voters, *node) || contains(&self.learners, *node);
            if is_member { Ok(()) } else { Err(ChangeRefusal::NotAMember(*node)) }
        };
        match change {
            MemberChange::Add { address, .. } | MemberChange::Move { address, .. }
                if address.len() > ADDRESS_BYTES_MAX =>
            {
                return Err(ChangeRefusal::Address);
            }
            MemberChange::Add { node, address } => {
                if node.0 <= mutant!("reuse_removed_id", self.last_id, 0) {
                    return Err(ChangeRefusal::UsedId { next: NodeId(self.last_id + 1) });
                }
                insert(&mut self.learners, *node);
                self.last_id = node.0.max(self.last_id);
                self.set_address(*node, address);
            }
            MemberChange::Promote(node) => {
                require_member(node)?;
                if contains(&self.voters, *node) {
                    return Err(ChangeRefusal::IsVoter(*node));
                }
                remove(&mut self.learners, *node);
                insert(&mut self.voters, *node);
            }
            MemberChange::Demote(node) => {
                require_member(node)?;
                if contains(&self.learners, *node) {
                    return Err(ChangeRefusal::IsLearner(*node));
                }
                remove(&mut self.voters, *node);
                insert(&mut self.learners, *node);
            }
            MemberChange::Remove(node) => {
                require_member(node)?;
                remove(&mut self.voters, *node);
                remove(&mut self.learners, *node);
                self.addresses.remove(node);
            }
            MemberChange::Move { node, address } => {
                require_member(node)?;
                self.set_address(*node, address);
            }
        }
        Ok(())
    }

    fn set_address(&mut self, node: NodeId, address: &str) {
        if address.is_empty() {
            self.addresses.remove(&node);
        } else {
            self.addresses.insert(node, address.to_owned());
        }
    }
}

fn sorted(nodes: impl IntoIterator<Item = NodeId>) -> Vec<NodeId> {
    let mut nodes: Vec<_> = nodes.into_iter().collect();
    nodes.sort_unstable();
    nodes.dedup();
    nodes
}

fn contains(nodes: &[NodeId], node: NodeId) -> bool {
    nodes.binary_search(&node).is_ok()
}

fn insert(nodes: &mut Vec<NodeId>, node: NodeId) {
    if let Err(position) = nodes.binary_search(&node) {
        nodes.insert(position, node);
    }
}

fn remove(nodes: &mut Vec<NodeId>, node: NodeId) {
    nodes.retain(|other| *other != node);
}

fn majority_of(voters: usize) -> usize {
    mutant!("half_is_majority", voters / 2 + 1, voters.div_ceil(2))
}

/// Marks an encoded configuration as including a log format version. It comes first, where an
/// initial configuration has its voter list. Node ID 0 is invalid, so the two cannot be confused.
const VERSIONED: [NodeId; 1] = [NodeId(0)];
/// The encoding of [`VERSIONED`].
const VERSIONED_BYTES: [u8; 2] = [1, 0];

/// For backward compatibility, an initial configuration is encoded as just its voter list. Any
/// other configuration is encoded as an empty list or `VERSIONED`, followed by its full contents.
impl Serialize for Configuration {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.is_first() {
            // The decoder expects a tuple. In bincode, the tuple adds no bytes.
            let voters = &self.0.voters;
            return if serializer.is_human_readable() {
                voters.serialize(serializer)
            } else {
                (voters,).serialize(serializer)
            };
        }
        if self.0.log_version == 0 {
            let mut both = serializer.serialize_tuple(2)?;
            both.serialize_element(&Vec::<NodeId>::new())?;
            both.serialize_element(&*self.0)?;
            return both.end();
        }
        let mut parts = serializer.serialize_tuple(3)?;
        parts.serialize_element(&VERSIONED.to_vec())?;
        parts.serialize_element(&*self.0)?;
        parts.serialize_element(&(self.0.log_version, self.0.members_since))?;
        parts.end()
    }
}

impl<'de> Deserialize<'de> for Configuration {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let is_text = deserializer.is_human_readable();
        deserializer.deserialize_tuple(3, ConfigurationVisitor { is_text })
    }
}

/// The first element of a configuration in a text format such as JSON. Unlike bincode, such a
/// format distinguishes a list of voters from a tuple that starts with one.
#[derive(Deserialize)]
#[serde(untagged)]
enum FirstElement {
    Voter(NodeId),
    List(Vec<NodeId>),
}

struct ConfigurationVisitor {
    is_text: bool,
}

impl<'de> Visitor<'de> for ConfigurationVisitor {
    type Value = Configuration;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the members of a cluster")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut parts: A) -> Result<Configuration, A::Error> {
        let missing = || A::Error::custom("a configuration without members");
        let first = if self.is_text { parts.next_element()? } else { parts.next_element()?.map(FirstElement::List) };
        let first = match first.ok_or_else(missing)? {
            FirstElement::List(list) => list,
            FirstElement::Voter(voter) => {
                let mut voters = vec![voter];
                while let Some(voter) = parts.next_element()? {
                    voters.push(voter);
                }
                voters
            }
        };
        let is_versioned = first == VERSIONED;
        if !first.is_empty() && !is_versioned {
            return Ok(Configuration::new(first));
        }
        let mut content: Content = parts.next_element()?.ok_or_else(missing)?;
        if is_versioned {
            (content.log_version, content.members_since) = parts.next_element()?.ok_or_else(missing)?;
        }
        let lists = [&content.voters, &content.outgoing, &content.learners];
        let is_sorted = lists.iter().all(|list| list.is_sorted_by(|one, next| one < next));
        let has_valid_voters = content == Content::default() || !content.voters.is_empty();
        let is_learner_only = !content.learners.iter().any(|learner| contains(&content.voters, *learner));
        let has_valid_version = !is_versioned || (content.log_version > 0 && !content.voters.is_empty());
        let is_below_last_id = lists.iter().all(|list| list.last().is_none_or(|highest| highest.0 <= content.last_id));
        if is_sorted && has_valid_voters && is_learner_only && is_below_last_id && has_valid_version {
            Ok(Configuration(Arc::new(content)))
        } else {
            Err(A::Error::custom("a configuration that contradicts itself"))
        }
    }
}
