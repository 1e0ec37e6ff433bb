//! The members of a cluster, and what a majority of them is (paper §5.1 to §5.3, §6; thesis 4.2, 4.3).
//!
//! Voters elect leaders and commit entries. Learners only receive the log (thesis 4.2.1). While voters change, the
//! configuration is *joint*: every decision needs a majority of the former voters and one of the new voters, so that the
//! two can never decide differently.
//!
//! A configuration is an entry of the log. It has the entry's index, and the highest id of all members so far: ids are
//! never used again, because a node that comes back would have forgotten its votes. It also says what all members read
//! (`versions.rs`).
//!
//! Kept true: any two majorities of a configuration share a member, and so do those of two configurations that follow
//! each other.
//! Not here: which configuration is in force (`members.rs`), when it changes (`membership.rs`).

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

/// Longest address of a member in bytes.
pub(crate) const ADDRESS_BYTES_MAX: usize = 255;

/// The members of a cluster at one place in its log. Clones share their content.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Configuration(Arc<Content>);

/// All lists are sorted and without duplicates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Content {
    voters: Vec<NodeId>,
    /// While joint: the voters before the change. Otherwise empty.
    outgoing: Vec<NodeId>,
    /// Members that are not voters. While joint, a voter that becomes one is in `outgoing` too.
    learners: Vec<NodeId>,
    /// Index of its entry; zero for the members that a cluster started with.
    index: Index,
    /// Highest id of all members up to now; zero before the first.
    last_id: u64,
    /// Where peers reach members, as far as the log says it.
    addresses: BTreeMap<NodeId, String>,
    /// The newest version of entries that all members read; zero as long as no entry has said it.
    #[serde(skip)]
    log_version: u16,
    /// The entry that made these the members, if this one has only raised the version.
    #[serde(skip)]
    members_since: Option<Index>,
}

/// One change of the members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MemberChange {
    /// Adds a new member, which receives the log and does not vote.
    Add {
        /// Its id, above those of all members so far.
        node: NodeId,
        /// Where its peers reach it; empty if they need no address.
        address: String,
    },
    /// Makes a learner a voter.
    Promote(NodeId),
    /// Makes a voter a learner.
    Demote(NodeId),
    /// Removes a member. Its id is never used again.
    Remove(NodeId),
    /// Changes where the peers of a member reach it.
    Move {
        /// The member.
        node: NodeId,
        /// Its new address.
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

/// Why the members do not change. Nothing was written to the log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum ChangeRefusal {
    /// There is nothing to change.
    #[error("that changes nothing")]
    Nothing,
    /// The new member's id was used before.
    #[error("ids cannot be reused: a new member needs {next} or higher")]
    UsedId {
        /// Lowest id that is free.
        next: NodeId,
    },
    /// Somebody is not a member.
    #[error("{0} is not a member")]
    NotAMember(NodeId),
    /// Somebody is a voter already.
    #[error("{0} is already a voter")]
    IsVoter(NodeId),
    /// Somebody is a learner already.
    #[error("{0} is already a learner")]
    IsLearner(NodeId),
    /// Nobody could elect a leader.
    #[error("no voter would be left")]
    NoVoters,
    /// The address is too long.
    #[error("an address can be at most {ADDRESS_BYTES_MAX} bytes long")]
    Address,
    /// Only one change can be under way.
    #[error("another change of the members is under way: wait until it is complete")]
    UnderWay,
    /// The leader is handing over.
    #[error("leadership is being transferred: try again")]
    Transfer,
    /// The leader does not know yet which configuration is committed (the correction of 2015 to thesis 4.1).
    #[error("the leader has just been elected: try again")]
    NotReady,
    /// The members are not those that the request was made for.
    #[error("the membership has since changed, at entry {now}: review the members and try again")]
    Changed {
        /// Index of the configuration in force.
        now: Index,
    },
    /// A learner that is to be promoted does not answer.
    #[error("{0} is not responding, so it cannot become a voter")]
    Silent(NodeId),
    /// A member may not read entries with other members.
    #[error(
        "{0} is not connected, or runs an older version without membership changes: start it, upgrade \
         it, or remove it first"
    )]
    Unread(NodeId),
    /// A learner that is to be promoted receives the log too slowly.
    #[error("{node} is still behind in catch-up round {rounds}, so it cannot become a voter")]
    Behind {
        /// The learner.
        node: NodeId,
        /// Rounds that were given to it (thesis 4.2.1).
        rounds: u32,
    },
}

impl fmt::Display for Configuration {
    /// `n1, n2, n3`; while joint `n1, n2, n3 → n1, n2, n4`; with learners `n1, n2, n3; learners n4`.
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
    /// The first configuration of a cluster, with these voters.
    ///
    /// # Panics
    /// If `voters` is empty.
    #[must_use]
    pub fn new(voters: impl IntoIterator<Item = NodeId>) -> Self {
        let voters = sorted(voters);
        let last_id = voters.last().expect("a configuration needs a voter").0;
        Self(Arc::new(Content { voters, last_id, ..Content::default() }))
    }

    /// The members that another Raft implementation reports. Other ids up to `last` count as removed.
    #[doc(hidden)]
    #[must_use]
    pub fn observed(voters: Vec<NodeId>, learners: Vec<NodeId>, last: NodeId, index: Index) -> Self {
        let (voters, learners) = (sorted(voters), sorted(learners));
        Self(Arc::new(Content { voters, learners, index, last_id: last.0, ..Content::default() }))
    }

    /// Voters `n1` to `n{count}`.
    #[must_use]
    pub fn first(count: u64) -> Self {
        Self::new((1..=count).map(NodeId))
    }

    /// The configuration of a node that joins a cluster: it knows nobody, and learns the members from the log.
    #[must_use]
    pub fn unknown() -> Self {
        Self(Arc::default())
    }

    /// The voters in rising order; while joint, those after the change.
    #[must_use]
    pub fn voters(&self) -> &[NodeId] {
        &self.0.voters
    }

    /// While joint: the voters before the change.
    #[must_use]
    pub fn outgoing(&self) -> &[NodeId] {
        &self.0.outgoing
    }

    /// The members that do not vote, or will not after the change.
    #[must_use]
    pub fn learners(&self) -> &[NodeId] {
        &self.0.learners
    }

    /// Index of its entry in the log; zero for the members that a cluster started with.
    #[must_use]
    pub fn index(&self) -> Index {
        self.0.index
    }

    /// Index of the entry that made these the members. Entries after it have raised the log version at most.
    #[must_use]
    pub fn members_since(&self) -> Index {
        self.0.members_since.unwrap_or(self.0.index)
    }

    /// The newest version of entries that all members read, if an entry has said it; otherwise zero.
    #[must_use]
    pub fn log_version(&self) -> u16 {
        self.0.log_version
    }

    /// The lowest id that a new member can get.
    #[must_use]
    pub fn next_id(&self) -> NodeId {
        NodeId(self.0.last_id + 1)
    }

    /// Where peers reach members, as far as the log says it.
    #[must_use]
    pub fn addresses(&self) -> &BTreeMap<NodeId, String> {
        &self.0.addresses
    }

    /// Whether voters are changing.
    #[must_use]
    pub fn is_joint(&self) -> bool {
        !self.0.outgoing.is_empty()
    }

    /// Everybody who receives the log, in rising order.
    #[must_use]
    pub fn members(&self) -> Vec<NodeId> {
        sorted(self.0.voters.iter().chain(&self.0.outgoing).chain(&self.0.learners).copied())
    }

    /// All members except `node`.
    pub(super) fn without(&self, node: NodeId) -> Arc<[NodeId]> {
        self.members().into_iter().filter(|member| *member != node).collect()
    }

    /// Whether `node` votes, before or after the change that is under way.
    #[must_use]
    pub fn is_voter(&self, node: NodeId) -> bool {
        has(&self.0.voters, node) || has(&self.0.outgoing, node)
    }

    /// Whether `node` receives the log.
    #[must_use]
    pub fn is_member(&self, node: NodeId) -> bool {
        self.is_voter(node) || has(&self.0.learners, node)
    }

    /// Whether `node` was a member once and is none any more.
    #[must_use]
    pub fn has_removed(&self, node: NodeId) -> bool {
        node.0 <= self.0.last_id && !self.is_member(node)
    }

    /// Number of voters in a majority of [`Self::voters`].
    #[must_use]
    pub fn majority(&self) -> usize {
        majority_of(self.0.voters.len())
    }

    /// Whether `says_yes` holds for a majority of the voters; while joint, for a majority of both.
    pub fn is_majority(&self, says_yes: impl Fn(NodeId) -> bool) -> bool {
        self.halves().all(|half| half.iter().filter(|voter| says_yes(**voter)).count() >= majority_of(half.len()))
    }

    /// The voters that are nearest to having no majority: while joint, the set that lacks more for it. `says_yes` as above.
    pub fn weakest(&self, says_yes: impl Fn(NodeId) -> bool) -> &[NodeId] {
        let spare = |half: &&[NodeId]| {
            let yes = half.iter().filter(|voter| says_yes(**voter)).count();
            yes.cast_signed() - majority_of(half.len()).cast_signed()
        };
        self.halves().min_by_key(spare).unwrap_or_default()
    }

    /// The highest index, or other number, that a majority has reached, and while joint a majority of both; `reached`
    /// returns that of each voter.
    pub fn reached_by_majority<T: Copy + Default + Ord>(&self, reached: impl Fn(NodeId) -> T) -> T {
        let reached_by_half = |half: &[NodeId]| {
            let mut all: Vec<_> = half.iter().map(|voter| reached(*voter)).collect();
            all.sort_unstable();
            let place = all.len().checked_sub(majority_of(all.len()))?;
            all.get(mutant!("M18", place, (place + 1).min(all.len() - 1))).copied()
        };
        self.halves().map(|half| reached_by_half(half).unwrap_or_default()).min().unwrap_or_default()
    }

    /// The sets of voters of which each needs a majority.
    fn halves(&self) -> impl Iterator<Item = &[NodeId]> {
        let outgoing = (!self.0.outgoing.is_empty()).then_some(&self.0.outgoing[..]);
        std::iter::once(&self.0.voters[..]).chain(mutant!("M34", outgoing, None))
    }

    /// The configuration after these changes. It is joint if voters change.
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

    /// The configuration after a joint one: only the new voters decide.
    #[must_use]
    pub fn after_joint(&self) -> Self {
        Self(Arc::new(Content { outgoing: Vec::new(), members_since: None, ..Content::clone(&self.0) }))
    }

    /// The same members, who all read this version of entries. `raises`: the entry does nothing else.
    pub(super) fn with_log_version(&self, log_version: u16, raises: bool) -> Self {
        let members_since = raises.then(|| self.members_since());
        Self(Arc::new(Content { log_version, members_since, ..Content::clone(&self.0) }))
    }

    /// The configuration of a cluster in which `node` goes on alone. The ids of the others stay used.
    #[must_use]
    pub fn only(&self, node: NodeId) -> Self {
        let (last_id, log_version) = (self.0.last_id.max(node.0), self.0.log_version);
        Self(Arc::new(Content { voters: vec![node], last_id, log_version, ..Content::default() }))
    }

    /// The same as the entry at `index`.
    #[must_use]
    pub fn at(&self, index: Index) -> Self {
        Self(Arc::new(Content { index, ..Content::clone(&self.0) }))
    }

    /// The configuration in an entry of the log; `None` for other entries, and if it does not decode.
    #[must_use]
    pub fn of(entry: &Entry) -> Option<Self> {
        match entry.kind {
            EntryKind::Configuration => {
                codec::decode::<Self>(&entry.command).ok().filter(|found| found.0.index == entry.index)
            }
            EntryKind::NoOp | EntryKind::Command | EntryKind::Session => None,
        }
    }

    /// Whether it is the first one of a cluster, so that its voters say everything. Only then can versions of this program
    /// read it that know no other.
    #[must_use]
    pub fn is_first(&self) -> bool {
        let (outgoing, learners) = (self.0.outgoing.is_empty(), self.0.learners.is_empty());
        let last_id = self.0.voters.last() == Some(&NodeId(self.0.last_id));
        let is_plain = self.0.addresses.is_empty() && self.0.log_version == 0;
        outgoing && learners && last_id && self.0.index == Index::ZERO && is_plain
    }

    /// Whether an encoded configuration says the log version, which older versions of this program cannot read.
    pub(super) fn is_versioned(encoded: &[u8]) -> bool {
        encoded.starts_with(&VERSIONED_BYTES)
    }
}

impl Content {
    fn apply(&mut self, change: &MemberChange) -> Result<(), ChangeRefusal> {
        let known = |node: &NodeId| {
            let is_member = has(&self.voters, *node) || has(&self.learners, *node);
            if is_member { Ok(()) } else { Err(ChangeRefusal::NotAMember(*node)) }
        };
        match change {
            MemberChange::Add { address, .. } | MemberChange::Move { address, .. }
                if address.len() > ADDRESS_BYTES_MAX =>
            {
                return Err(ChangeRefusal::Address);
            }
            MemberChange::Add { node, address } => {
                if node.0 <= mutant!("M39", self.last_id, 0) {
                    return Err(ChangeRefusal::UsedId { next: NodeId(self.last_id + 1) });
                }
                insert(&mut self.learners, *node);
                self.last_id = node.0.max(self.last_id);
                self.set_address(*node, address);
            }
            MemberChange::Promote(node) => {
                known(node)?;
                if has(&self.voters, *node) {
                    return Err(ChangeRefusal::IsVoter(*node));
                }
                remove(&mut self.learners, *node);
                insert(&mut self.voters, *node);
            }
            MemberChange::Demote(node) => {
                known(node)?;
                if has(&self.learners, *node) {
                    return Err(ChangeRefusal::IsLearner(*node));
                }
                remove(&mut self.voters, *node);
                insert(&mut self.learners, *node);
            }
            MemberChange::Remove(node) => {
                known(node)?;
                remove(&mut self.voters, *node);
                remove(&mut self.learners, *node);
                self.addresses.remove(node);
            }
            MemberChange::Move { node, address } => {
                known(node)?;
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

fn has(nodes: &[NodeId], node: NodeId) -> bool {
    nodes.binary_search(&node).is_ok()
}

fn insert(nodes: &mut Vec<NodeId>, node: NodeId) {
    if let Err(place) = nodes.binary_search(&node) {
        nodes.insert(place, node);
    }
}

fn remove(nodes: &mut Vec<NodeId>, node: NodeId) {
    nodes.retain(|other| *other != node);
}

fn majority_of(voters: usize) -> usize {
    mutant!("M05", voters / 2 + 1, voters.div_ceil(2))
}

/// No cluster has these voters: what follows is a configuration with its log version.
const VERSIONED: [NodeId; 1] = [NodeId(0)];
/// The same, encoded.
const VERSIONED_BYTES: [u8; 2] = [1, 0];

/// The first configuration of a cluster is encoded as the list of its voters, as it was before members could change.
/// For others, that list is empty, or `VERSIONED`, and everything follows.
impl Serialize for Configuration {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.is_first() {
            return self.0.voters.serialize(serializer);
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
        deserializer.deserialize_tuple(3, ConfigurationVisitor)
    }
}

struct ConfigurationVisitor;

impl<'de> Visitor<'de> for ConfigurationVisitor {
    type Value = Configuration;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the members of a cluster")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut parts: A) -> Result<Configuration, A::Error> {
        let missing = || A::Error::custom("a configuration without members");
        let first: Vec<NodeId> = parts.next_element()?.ok_or_else(missing)?;
        let is_versioned = first == VERSIONED;
        if !first.is_empty() && !is_versioned {
            return Ok(Configuration::new(first));
        }
        let mut found: Content = parts.next_element()?.ok_or_else(missing)?;
        if is_versioned {
            (found.log_version, found.members_since) = parts.next_element()?.ok_or_else(missing)?;
        }
        let lists = [&found.voters, &found.outgoing, &found.learners];
        let is_sorted = lists.iter().all(|list| list.is_sorted_by(|one, next| one < next));
        let is_known = found == Content::default() || !found.voters.is_empty();
        let is_learner_only = !found.learners.iter().any(|learner| has(&found.voters, *learner));
        let says_version = !is_versioned || found.log_version > 0 && !found.voters.is_empty();
        let is_below_last_id = lists.iter().all(|list| list.last().is_none_or(|highest| highest.0 <= found.last_id));
        if is_sorted && is_known && is_learner_only && is_below_last_id && says_version {
            Ok(Configuration(Arc::new(found)))
        } else {
            Err(A::Error::custom("a configuration that contradicts itself"))
        }
    }
}
