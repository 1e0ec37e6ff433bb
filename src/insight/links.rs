//! The links between nodes, as their probes (`transport/probes.rs`) or byte counters found them, beside what is done to them on purpose.
//!
//! Kept true: a link is called broken only where nothing explains the silence: both nodes are there, probes are due, and no
//! fault is in force on it; whatever was not measured is unknown.
//! Not here: faults (`model/impact.rs`), what follows for writes (`verdict.rs`).

use super::evidence::{Evidence, age_us};
use super::indirect::is_confirmed_by_peers;
use super::reason::{Hold, Reason};
use super::words::list;
use crate::model::{AlarmKind, ClusterView, LinkMeasurements, NodeView, ProbeLoss, RunState};
use crate::raft::{NodeId, Role};

/// A link on which no probe has come for so long passes nothing, in microseconds of cluster time: four in a row are lost.
const SILENT_US: u64 = 4_500_000;

/// A node that is there has been heard by a peer within this time, since probes come every second.
const PROBED_WITHIN_US: u64 = 1_500_000;

/// The same by byte counters, which may be read only every five seconds.
const COUNTED_WITHIN_US: u64 = 11_000_000;

/// So many probes of a node show that it has been there for a while.
const SHOWN: u8 = 5;

/// What probes say of a link in one direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reachability {
    /// Nobody can say: a node is not there or does not report, or has no probes.
    Unknown,
    /// Messages arrive, but for those that were lost.
    Open { lost: ProbeLoss },
    /// Nothing arrives.
    Closed {
        /// For so long, in microseconds of cluster time.
        for_us: u64,
    },
}

/// What was measured of the link from one node to another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MeasuredLink {
    pub reachability: Reachability,
    /// There and back, in microseconds of cluster time.
    pub round_trip_us: Option<u64>,
    /// Nothing passes, and no fault explains it.
    pub is_broken: bool,
}

/// What was measured of the link from one node to another.
#[must_use]
pub fn link(view: &ClusterView, from: NodeId, to: NodeId) -> MeasuredLink {
    let seen = Evidence::of(view);
    let round_trip_us = [(from, to), (to, from)].into_iter().find_map(|(one, other)| {
        let (probed, now_us) = seen.probed(view.node(one)?, other)?;
        let silent_for_us = now_us.saturating_sub(probed.heard_at_us?);
        probed.round_trip_us.filter(|_| silent_for_us < SILENT_US)
    });
    MeasuredLink { reachability: seen.reachability(from, to), round_trip_us, is_broken: seen.is_broken(from, to) }
}

/// The nodes that are there, in groups within which they reach each other: more than one is a partition.
#[must_use]
pub fn groups(view: &ClusterView) -> Vec<Vec<NodeId>> {
    let seen = Evidence::of(view);
    let mut groups: Vec<Vec<NodeId>> = Vec::new();
    for node in view.nodes.iter().filter(|node| !seen.presence(node).is_gone()).map(|node| node.id) {
        let reaches = |group: &mut Vec<NodeId>| group.iter().any(|other| seen.are_connected(node, *other));
        let joined: Vec<_> = groups.extract_if(.., reaches).flatten().chain([node]).collect();
        groups.push(joined);
    }
    for group in &mut groups {
        group.sort_unstable();
    }
    groups.sort_unstable();
    groups
}

/// What is to be said of the links on which nothing passes although no fault explains it; nothing where all are whole.
#[must_use]
pub fn broken_links(view: &ClusterView) -> String {
    list(&Evidence::of(view).broken(None))
}

impl Evidence<'_> {
    /// What a node measured of its links with a peer, and its time now: of the same clock.
    fn probed<'b>(&self, node: &'b NodeView, peer: NodeId) -> Option<(&'b LinkMeasurements, u64)> {
        let probed = node.surroundings.links.iter().find(|link| link.peer == peer)?;
        self.reports(node).then(|| (probed, node.reported_us.saturating_add(self.behind_cluster_us(node))))
    }

    /// Whether a node sends: it says so itself, or a node other than `but` hears it.
    fn is_there(&self, node: &NodeView, but: NodeId) -> bool {
        let hears = |other: &NodeView| {
            let silent_for_us =
                self.probed(other, node.id).and_then(|(it, now_us)| Some(now_us - it.heard_at_us?.min(now_us)));
            other.id != but && silent_for_us.is_some_and(|us| us < SILENT_US)
        };
        !self.presence(node).is_gone() && (self.reports(node) || self.view.nodes.iter().any(hears))
    }

    /// Whether another node has heard this one lately, and since the console lost it.
    pub(super) fn is_heard_by_peers(&self, node: &NodeView) -> bool {
        let lost_us = match node.run_state {
            RunState::Unreachable { since_us, .. } => self.view.real_us.saturating_sub(since_us),
            _ => u64::MAX,
        };
        if is_confirmed_by_peers(node, lost_us) {
            return true;
        }
        self.reporting().filter(|other| other.id != node.id).any(|other| {
            let probed =
                self.probed(other, node.id).and_then(|(it, now_us)| Some(now_us.saturating_sub(it.heard_at_us?)));
            let counted = other.traffic_with(node.id).filter(|traffic| traffic.silent_us <= self.patience_us);
            let counted = counted.and_then(|traffic| Some(traffic.heard_within_us?.saturating_add(age_us(other))));
            probed.is_some_and(|us| us < lost_us.clamp(PROBED_WITHIN_US, SILENT_US))
                || counted.is_some_and(|us| us < lost_us.min(COUNTED_WITHIN_US))
        })
    }

    /// Whether the receiver's byte counter stands still although the sender must be sending. Followers send each other no
    /// messages, and a member whose disk hangs sends none at all.
    fn is_blocked(&self, sender: &NodeView, receiver: &NodeView) -> bool {
        let Some(here) = receiver.traffic_with(sender.id).filter(|here| here.silent_us > self.patience_us) else {
            return false;
        };
        if !self.reports(sender) || !self.reports(receiver) || self.slow_disk_us(sender).is_some() {
            return false;
        }
        let there = sender.traffic_with(receiver.id);
        let is_sending = there.is_some_and(|there| there.sending_us > self.patience_us);
        // A role explains only the part of the silence that came after it began.
        let read_ago_us = receiver.vitals.polling.as_ref().and_then(|polling| polling.counters_age_us).unwrap_or(0);
        let has_held = |node: &NodeView| {
            node.vitals.in_role_us.is_some_and(|us| us.saturating_sub(read_ago_us) > self.patience_us)
        };
        let has_held_role = has_held(sender);
        // A candidate asks again before its longest election timeout is over, so its silence needs a margin.
        let campaigns = matches!(sender.role, Some(Role::PreCandidate | Role::Candidate))
            && !receiver.is_learner
            && here.silent_us > self.patience_us + self.patience_us / 10
            && (has_held_role || receiver.role == Some(Role::Leader) && has_held(receiver));
        // Without its counters, a leader that serves no reads may be silent because its disk hangs.
        let may_hang = there.is_none() && self.fails_reads(sender);
        let leads =
            sender.role == Some(Role::Leader) && has_held_role && !may_hang && self.slow_disk_us(receiver).is_none();
        // A follower that still names a former leader has a hanging disk, and is silent for that reason.
        let follows = sender.leader == Some(receiver.id) && receiver.role == Some(Role::Leader);
        let answers = follows && has_held_role && there.is_some_and(|it| it.silent_us == 0);
        is_sending || campaigns || leads || answers
    }

    /// For how long nothing has arrived on a link, if it is closed.
    pub(super) fn closed_for_us(&self, from: NodeId, to: NodeId) -> Option<u64> {
        if let Reachability::Closed { for_us } = self.reachability(from, to) { Some(for_us) } else { None }
    }

    /// The hold for a link on which a fault is in force.
    pub(super) fn fault_hold(&self, from: NodeId, to: NodeId) -> Option<Hold> {
        Some(Hold::Link { from, to, rule: self.view.rules_on(from, to).next()? })
    }

    /// Whether messages to or from a node are often late. A link counts for the end that has more such links.
    pub(super) fn lateness(&self, node: NodeId) -> Option<Hold> {
        let alarms = || self.view.alarms.iter().filter(|alarm| alarm.kind == AlarmKind::LateMessages);
        let count = |node: NodeId| alarms().filter(|alarm| alarm.node == node || alarm.about == node).count();
        let is_inbound = alarms().any(|alarm| alarm.node == node && count(node) >= count(alarm.about));
        let is_outbound = alarms().any(|alarm| alarm.about == node && count(node) > count(alarm.node));
        (is_inbound || is_outbound).then_some(Hold::Late { is_inbound })
    }

    /// The hold for a broken link.
    pub(super) fn broken_hold(&self, from: NodeId, to: NodeId) -> Hold {
        let is_polled = self.view.node(to).is_some_and(|node| node.vitals.polling.is_some());
        if is_polled { Hold::Blocked { from, to } } else { Hold::Broken { from, to } }
    }

    fn reachability(&self, from: NodeId, to: NodeId) -> Reachability {
        let Some((sender, receiver)) = self.view.node(from).zip(self.view.node(to)) else {
            return Reachability::Unknown;
        };
        if let Some(traffic) = receiver.traffic_with(from).filter(|_| self.reports(receiver)) {
            return match traffic.heard_within_us {
                _ if self.is_blocked(sender, receiver) => Reachability::Closed { for_us: traffic.silent_us },
                Some(_) if traffic.silent_us == 0 => Reachability::Open { lost: ProbeLoss::default() },
                Some(_) | None => Reachability::Unknown,
            };
        }
        if !self.is_there(sender, to) || self.presence(receiver).is_gone() {
            return Reachability::Unknown;
        }
        if let Some((probed, now_us)) = self.probed(receiver, from) {
            let for_us = now_us.saturating_sub(probed.heard_at_us.unwrap_or(probed.due_since_us));
            return match probed.heard_at_us {
                _ if for_us >= SILENT_US => Reachability::Closed { for_us },
                Some(_) => Reachability::Open { lost: probed.lost_from },
                None => Reachability::Unknown,
            };
        }
        // The receiver does not report here, but may have told the sender.
        match self.probed(sender, to) {
            Some((LinkMeasurements { heard_at_us: Some(heard_at_us), lost_to: lost, .. }, now_us))
                if lost.lost < lost.total && now_us.saturating_sub(*heard_at_us) < SILENT_US =>
            {
                Reachability::Open { lost: *lost }
            }
            _ => Reachability::Unknown,
        }
    }

    /// Whether nothing passes from one node to another, and no fault explains it.
    pub(super) fn is_broken(&self, from: NodeId, to: NodeId) -> bool {
        let Some((sender, receiver)) = self.view.node(from).zip(self.view.node(to)) else { return false };
        let Some((here, now_us)) = self.probed(receiver, from) else { return self.is_blocked(sender, receiver) };
        // Most links are whole, and this is asked often.
        if now_us.saturating_sub(here.due_since_us.max(here.heard_at_us.unwrap_or(0))) < SILENT_US {
            return false;
        }
        // A sender that has just started has not sent much.
        let has_sent = match self.probed(sender, to) {
            Some((there, now_us)) => now_us.saturating_sub(there.due_since_us) >= SILENT_US,
            // It has restarted and sent no probe yet. A remote node may also lack probes because it cannot connect.
            None if self.reports(sender) && (sender.reach.is_none() || sender.reported_us < SILENT_US) => false,
            None => self.view.nodes.iter().any(|node| {
                let of_sender = self.probed(node, from).filter(|_| node.id != to);
                of_sender.is_some_and(|(it, _)| it.lost_from.total >= SHOWN)
            }),
        };
        has_sent
            && self.is_there(sender, to)
            && !self.presence(receiver).is_gone()
            && self.view.rules_on(from, to).next().is_none()
    }

    /// The broken links of a node, or all, as what holds up whoever should hear something.
    pub(super) fn broken(&self, node: Option<NodeId>) -> Vec<(NodeId, Hold)> {
        let ids = || self.view.nodes.iter().map(|node| node.id);
        let pairs = ids().flat_map(|from| ids().map(move |to| (from, to)));
        let concerned = |from, to| from != to && node.is_none_or(|node| node == from || node == to);
        let broken = pairs.filter(|(from, to)| concerned(*from, *to) && self.is_broken(*from, *to));
        // An alarm explains the silence of a node that its peers refuse.
        let is_explained = |node| self.exclusion(node).is_some() || self.disabling_cause(node).is_some();
        let unexplained = broken.filter(|(from, to)| !is_explained(*from) && !is_explained(*to));
        unexplained.map(|(from, to)| (to, self.broken_hold(from, to))).collect()
    }

    /// Whether two nodes can speak with each other, as far as faults and probes tell; a node can with itself.
    pub(super) fn are_connected(&self, one: NodeId, other: NodeId) -> bool {
        self.view.are_connected(one, other) && !(self.is_broken(one, other) || self.is_broken(other, one))
    }

    /// What is with a link; `None` where one of the nodes is not known.
    pub(super) fn why_link(&self, from: NodeId, to: NodeId) -> Option<Reason> {
        let (sender, receiver) = self.view.node(from).zip(self.view.node(to))?;
        let gone = [sender, receiver].into_iter().find_map(|node| Some((node.id, self.hold_of_presence(node)?)));
        let hold = match () {
            () if self.view.is_cut(from, to) => Some((to, Hold::Cut { from, to })),
            () if let Some(hold) = self.fault_hold(from, to) => Some((to, hold)),
            () if self.is_broken(from, to) => Some((to, self.broken_hold(from, to))),
            () => gone,
        };
        let round_trip_us = link(self.view, from, to).round_trip_us;
        let is_unknown = receiver.vitals.polling.is_some() && self.reachability(from, to) == Reachability::Unknown;
        let open =
            if is_unknown { Reason::LinkUnknown { from, to } } else { Reason::LinkOpen { from, to, round_trip_us } };
        Some(hold.map_or(open, |hold| Reason::NodeBehind { missing: vec![hold] }))
    }
}
