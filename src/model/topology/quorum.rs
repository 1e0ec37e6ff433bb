//! Decides whether a majority can store entries, now or after an operation.
//!
//! A majority remains if one voter has links in both directions to enough voters that can store
//! entries. A leader needs the replies, and followers pass nothing on.

use std::collections::{BTreeMap, BTreeSet};

use super::links::SILENCE_MAX;
use super::{Presence, Topology};
use crate::model::Feature;
use crate::model::timing::LEADERLESS_STALL;
use crate::model::{ConnectFailure, Hosting, NodeView, RunState, impact};
use crate::raft::{Configuration, NodeId};

/// The largest number of voters for which all combinations of failures are checked.
const EXHAUSTIVE_VOTERS_MAX: usize = 9;

/// What a member can do for a majority. The best is the greatest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Ability {
    /// It has stopped, or does not answer its peers.
    Absent,
    /// It runs, but stores no entries.
    Hindered,
    /// Nothing shows yet whether it takes part.
    InDoubt,
    Able,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Majority {
    Remains,
    /// It remains only if a member that is in doubt takes part.
    InDoubt,
    Lost,
}

/// How a set of voters compares with the majority that it needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct QuorumMargin {
    /// The number of voters that can store entries together.
    pub available: usize,
    /// How many more voters can fail, or `None` while writes do not work.
    pub spare: Option<usize>,
}

/// The members and links as far as a majority depends on them. Change a copy to try out an operation.
#[derive(Clone, Debug)]
pub(crate) struct Quorum {
    members: Configuration,
    abilities: BTreeMap<NodeId, Ability>,
    /// The directions that are cut, by a console or otherwise.
    injected: BTreeSet<(NodeId, NodeId)>,
    broken: BTreeSet<(NodeId, NodeId)>,
    leader: Option<NodeId>,
}

impl Quorum {
    /// Makes a member no better than `ability`.
    pub(crate) fn impair(&mut self, node: NodeId, ability: Ability) {
        self.abilities.insert(node, self.ability(node).min(ability));
    }

    pub(crate) fn cut(&mut self, from: NodeId, to: NodeId) {
        self.injected.insert((from, to));
    }

    /// Ends the cuts that a console has injected. The others stay.
    pub(crate) fn heal(&mut self) {
        self.injected.clear();
    }

    /// Replaces the members. A new node is taken to work, and to stand beside the best-connected voter.
    pub(crate) fn change_members(&mut self, members: Configuration, added: Option<NodeId>) {
        if let Some(new) = added {
            if let Some(neighbor) = self.best_connected() {
                let mut others: Vec<_> = self.abilities.keys().copied().collect();
                others.retain(|other| !self.are_connected(neighbor, *other));
                self.broken.extend(others.into_iter().map(|other| (new, other)));
            }
            self.abilities.insert(new, Ability::Able);
        }
        self.members = members;
    }

    pub(crate) fn ability(&self, node: NodeId) -> Ability {
        self.abilities.get(&node).copied().unwrap_or(Ability::InDoubt)
    }

    pub(crate) fn passes(&self, from: NodeId, to: NodeId) -> bool {
        !self.injected.contains(&(from, to)) && !self.broken.contains(&(from, to))
    }

    pub(crate) fn are_connected(&self, one: NodeId, other: NodeId) -> bool {
        self.passes(one, other) && self.passes(other, one)
    }

    /// Whether a node reaches a majority, if members count from the ability `least` upwards.
    pub(crate) fn reaches_majority(&self, node: NodeId, least: Ability) -> bool {
        let counts = |other| self.ability(other) >= least && self.are_connected(node, other);
        counts(node) && self.members.is_majority(counts)
    }

    /// Returns the voters that reach a majority.
    pub(crate) fn could_lead(&self, least: Ability) -> Vec<NodeId> {
        let mut voters = self.members.members();
        voters.retain(|node| self.members.is_voter(*node) && self.reaches_majority(*node, least));
        voters
    }

    pub(crate) fn majority(&self) -> Majority {
        if self.can_store(Ability::Able) {
            Majority::Remains
        } else if self.members.voters().is_empty() || self.can_store(Ability::InDoubt) {
            Majority::InDoubt
        } else {
            Majority::Lost
        }
    }

    fn can_store(&self, least: Ability) -> bool {
        // A leader stays while a majority answers its heartbeats, even if too few of them store entries.
        let stays =
            |leader: &NodeId| self.members.is_voter(*leader) && self.reaches_majority(*leader, Ability::Hindered);
        if let Some(leader) = self.leader.filter(stays)
            && !self.members.is_majority(|voter| self.ability(voter) >= least && self.are_connected(leader, voter))
        {
            return false;
        }
        !self.could_lead(least).is_empty()
    }

    /// Returns the voters that have exactly this ability.
    pub(crate) fn voters_with(&self, ability: Ability) -> Vec<NodeId> {
        self.members.voters().iter().copied().filter(|voter| self.ability(*voter) == ability).collect()
    }

    /// Returns the voter that reaches the most others. In a tie, that is the leader.
    pub(crate) fn best_connected(&self) -> Option<NodeId> {
        let voters = self.members.voters();
        let rank = |voter: &NodeId| (self.reach(*voter, voters, Ability::Hindered), Some(*voter) == self.leader);
        voters.iter().copied().max_by_key(rank)
    }

    /// Counts the `voters` that `center` reaches, itself included.
    fn reach(&self, center: NodeId, voters: &[NodeId], least: Ability) -> usize {
        if self.ability(center) < least {
            return 0;
        }
        voters.iter().filter(|voter| self.ability(**voter) >= least && self.are_connected(center, **voter)).count()
    }

    /// Returns the most of these `voters` that can store entries together, under one leader.
    pub(crate) fn largest_group(&self, voters: &[NodeId], least: Ability) -> usize {
        voters.iter().map(|center| self.reach(*center, voters, least)).max().unwrap_or(0)
    }

    /// Whether a majority remains if these members fail.
    pub(crate) fn survives(&self, lost: &[NodeId]) -> bool {
        let mut after = self.clone();
        for node in lost {
            after.impair(*node, Ability::Absent);
        }
        after.majority() == Majority::Remains
    }

    /// Returns how many more voters can fail, in the worst case.
    pub(crate) fn spare(&self) -> usize {
        let is_able = |voter| self.ability(voter) == Ability::Able;
        let voters = self.members.weakest(is_able);
        let able: Vec<_> = voters.iter().copied().filter(|voter| is_able(*voter)).collect();
        let by_number = able.len().saturating_sub(voters.len() / 2 + 1);

        // Counting voters is enough if they are all connected. If links are cut, it matters which
        // voters fail, so try the combinations.
        let is_fully_connected = able.iter().all(|one| able.iter().all(|other| self.are_connected(*one, *other)));
        if is_fully_connected || voters.len() > EXHAUSTIVE_VOTERS_MAX {
            return by_number;
        }
        let stops = |lost: &[NodeId]| !self.survives(lost);
        (0..by_number).find(|spare| any_subset(&able, spare + 1, &mut Vec::new(), &stops)).unwrap_or(by_number)
    }
}

/// Tries each way to add `more` of the `nodes` to `chosen`. Returns whether any resulting set
/// passes `test`.
fn any_subset(nodes: &[NodeId], more: usize, chosen: &mut Vec<NodeId>, test: &impl Fn(&[NodeId]) -> bool) -> bool {
    if more == 0 {
        return test(chosen);
    }
    (0..nodes.len()).any(|position| {
        let first = nodes[position];
        let rest = &nodes[position + 1..];
        chosen.push(first);
        let found = any_subset(rest, more - 1, chosen, test);
        chosen.pop();
        found
    })
}

impl Topology<'_> {
    pub(crate) fn quorum(&self) -> Quorum {
        let view = self.view;
        let mut quorum = Quorum {
            members: view.members.clone(),
            abilities: view.nodes.iter().map(|node| (node.id, self.ability(node))).collect(),
            injected: BTreeSet::new(),
            broken: BTreeSet::new(),
            leader: self.leader().map(|leader| leader.id).or_else(|| Some(view.unreachable_leader()?.0)),
        };
        for from in view.nodes.iter().map(|node| node.id) {
            for to in view.nodes.iter().map(|node| node.id).filter(|to| *to != from) {
                if view.rules_on(from, to).any(|rule| impact::severs(view, rule)) {
                    quorum.injected.insert((from, to));
                } else if self.is_broken(from, to) {
                    quorum.broken.insert((from, to));
                }
            }
        }
        for node in view.nodes.iter().filter(|node| self.is_heard_only_by_followers(node)) {
            quorum.broken.extend(quorum.leader.map(|leader| (node.id, leader)));
        }
        quorum
    }

    fn ability(&self, node: &NodeView) -> Ability {
        if self.is_absent(node) || self.may_have_just_exited(node) {
            return Ability::Absent;
        }
        if self.hindrance(node).is_some() {
            return Ability::Hindered;
        }

        // A cut from the leader says nothing against the member. In one process, only faults cut links.
        let is_parted = self
            .leader()
            .is_some_and(|leader| !self.are_connected(leader.id, node.id) || self.is_heard_only_by_followers(node));
        let is_explained = is_parted || self.view.session.hosting == Hosting::InProcess;

        // Others may hear a member that this console cannot read, but only autopilot knows more of it.
        let is_known = node.is_running() || self.vouched_for(node).is_some();
        let best = if is_known { Ability::Able } else { Ability::InDoubt };
        match self.presence(node) {
            Presence::Silent { .. } if is_explained => best,
            Presence::Silent { lasted } if lasted > self.timeouts(LEADERLESS_STALL) => Ability::Absent,
            Presence::Up if is_explained || !self.is_leaderless(node) => best,
            _ => Ability::InDoubt,
        }
    }

    /// Whether the leader misses a member that still sends probes to others. If this console cannot read
    /// that member, nothing else may show that their link has failed.
    pub(crate) fn is_heard_only_by_followers(&self, node: &NodeView) -> bool {
        self.view.has(Feature::Probes)
            && !self.is_reporting(node)
            && matches!(self.presence(node), Presence::Silent { lasted } if lasted > SILENCE_MAX)
            && self.has_peer_contact(node)
    }

    /// Whether a member has closed its port, and nobody has heard from it since. Its leader takes an
    /// election timeout to miss it.
    fn may_have_just_exited(&self, node: &NodeView) -> bool {
        let RunState::Unreachable { since, .. } = node.run_state else { return false };
        let closed_for = self.to_cluster(self.view.real_now.since(since));
        node.failure() == Some(ConnectFailure::Refused) && self.last_heard(node.id).is_some_and(|ago| ago >= closed_for)
    }

    /// Returns the words that say why a member that runs stores no entries, if that is so.
    pub(crate) fn hindrance(&self, node: &NodeView) -> Option<&'static str> {
        if let Some(hindrance) = self.view.hindrance(node.id) {
            Some(hindrance.description())
        } else if self.has_stuck_disk(node) {
            Some("has a stalled disk")
        } else if self.has_diverged(node.id) || self.lost_entries(node).is_some() {
            Some("has damaged data")
        } else {
            None
        }
    }

    /// Whether a node that is not absent is connected to a majority of others that are not.
    pub(crate) fn reaches_majority(&self, node: NodeId) -> bool {
        let is_there = |id| self.view.node(id).is_some_and(|node| !self.is_absent(node));
        is_there(node) && self.view.members.is_majority(|other| is_there(other) && self.are_connected(node, other))
    }

    /// Whether a node counts toward the leader's quorum: it is not stopped, disconnected or
    /// quarantined.
    pub(crate) fn counts_toward_quorum(&self, leader: &NodeView, node: NodeId) -> bool {
        let is_gone = self.view.node(node).is_some_and(|node| self.presence(node).is_gone());
        !is_gone && self.are_connected(leader.id, node) && !self.is_quarantined(leader, node)
    }

    /// Whether a voter can acknowledge entries of this leader.
    pub(crate) fn can_acknowledge(&self, leader: &NodeView, voter: NodeId) -> bool {
        let works = |node: &NodeView| {
            self.presence(node) == Presence::Up
                && self.slow_disk_latency(node).is_none()
                && !self.is_leaderless(node)
                && self.lost_entries(node).is_none()
                && self.view.hindrance(voter).is_none()
        };
        self.counts_toward_quorum(leader, voter) && self.view.node(voter).is_some_and(works)
    }

    /// Returns the quorum in which only those count that acknowledge the entries of this leader now.
    pub(crate) fn quorum_under(&self, leader: &NodeView) -> Quorum {
        let mut quorum = self.quorum();
        for node in &self.view.nodes {
            let is_able = self.can_acknowledge(leader, node.id) && !self.has_diverged(node.id);
            quorum.abilities.insert(node.id, if is_able { Ability::Able } else { Ability::Hindered });
        }
        quorum
    }

    /// Returns how many more nodes can fail, in the worst case, without stopping writes. Returns 0 if
    /// there is no leader.
    pub(crate) fn spare_voters(&self) -> usize {
        let followed = || self.view.node(self.view.unreachable_leader()?.0).filter(|it| self.is_followed(it.id));
        self.leader().or_else(followed).map_or(0, |leader| self.quorum_under(leader).spare())
    }

    /// Like [`Self::spare_voters`], but returns `None` if the reports do not show it.
    pub(crate) fn tolerated_failures(&self) -> Option<usize> {
        if !self.view.knows_voters() || self.count_up().is_none() {
            return None;
        }

        // The leader hears from a voter that this console cannot read, but the other voters may not.
        let is_unread = |node: &NodeView| self.presence(node) == Presence::Up && !self.is_reporting(node);
        let spare = self.spare_voters();
        (spare == 0 || !self.view.nodes.iter().any(|node| !node.is_learner && is_unread(node))).then_some(spare)
    }

    /// Evaluates the current voters or a planned set, in which `added` is assumed to work. Returns
    /// `None` if the reports are insufficient.
    pub(crate) fn margin(
        &self,
        voters: &[NodeId],
        added: Option<NodeId>,
        do_writes_work: bool,
    ) -> Option<QuorumMargin> {
        let tolerated = self.tolerated_failures()?;

        // While writes work, the leader knows best who stores them.
        let mut quorum = match self.leader() {
            Some(leader) if do_writes_work => self.quorum_under(leader),
            _ => self.quorum(),
        };
        quorum.change_members(Configuration::new(voters.iter().copied()), added);
        let available = quorum.largest_group(voters, Ability::InDoubt);
        if !do_writes_work || available <= voters.len() / 2 {
            return Some(QuorumMargin { available, spare: None });
        }

        // For the present voters, a plan gives the same figure as the status line.
        let is_present = voters == self.view.members.voters() || voters == self.view.members.outgoing();
        Some(QuorumMargin { available, spare: Some(if is_present { tolerated } else { quorum.spare() }) })
    }
}
