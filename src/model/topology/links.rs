//! Decides whether each direction of a link works, from probes, byte counters and injected faults.
//!
//! A link is broken only if nothing else explains its silence: both nodes are up, and something is
//! due on it. A link without measurements is unknown, and counts as working.

use super::{Presence, Topology};
use crate::model::timing::BLOCKED_LINK;
use crate::model::{AlarmKind, Feature, Hosting, LinkMeasurements, NodeView, ProbeLoss, RunState};
use crate::raft::{NodeId, Role};
use crate::util::time::{ClusterDuration, ClusterTime};

/// A link counts as closed if no probe arrives for this long, in cluster time. Probes are sent
/// every second, so four in a row have then been lost.
pub(crate) const SILENCE_MAX: ClusterDuration = ClusterDuration::from_millis(4_500);

/// A live node's probe reaches its peers within this time, because probes are sent every second.
pub(crate) const PROBED_WITHIN: ClusterDuration = ClusterDuration::from_millis(1_500);

/// A node counts as newly started until it has sent this many probes.
const PROBES_MIN: u8 = 5;

/// The state of a link in one direction.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reachability {
    /// There is no measurement, because a node is down, does not report or sends no probes.
    Unknown,
    /// Messages arrive, possibly with some loss.
    Open { lost: ProbeLoss },
    /// An injected fault drops all messages, whatever the last probe showed.
    Cut,
    /// No messages arrive.
    Closed {
        /// The cluster time since the last message arrived.
        lasted: ClusterDuration,
    },
}

impl Reachability {
    pub(crate) const fn is_blocked(self) -> bool {
        matches!(self, Self::Cut | Self::Closed { .. })
    }
}

/// The measurements of a directed link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct MeasuredLink {
    pub reachability: Reachability,
    /// The round-trip time, in cluster time.
    pub round_trip: Option<ClusterDuration>,
    /// Whether the link drops all messages although no fault is injected.
    pub is_broken: bool,
}

/// One direction of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Link {
    Working,
    Broken {
        /// Whether a console has cut it, and so can heal it.
        is_injected: bool,
    },
    Unknown,
}

impl Topology<'_> {
    pub(crate) fn link(&self, from: NodeId, to: NodeId) -> Link {
        // The last probes of a member outlive it by seconds.
        let are_up =
            [from, to].iter().all(|id| self.view.node(*id).is_some_and(|it| self.presence(it) == Presence::Up));
        if self.view.is_cut_by_rule(from, to) {
            Link::Broken { is_injected: true }
        } else if self.is_broken(from, to) {
            Link::Broken { is_injected: false }
        } else if are_up && (self.delivers(from, to) || self.carries_entries(from, to)) {
            Link::Working
        } else {
            Link::Unknown
        }
    }

    /// Whether one of two members leads, and the other is not known to follow another.
    fn carries_entries(&self, one: NodeId, other: NodeId) -> bool {
        let Some(leader) = self.leader().filter(|leader| [one, other].contains(&leader.id)) else { return false };
        let Some(follower) = self.view.node(if leader.id == one { other } else { one }) else { return false };
        !self.is_reporting(follower) || follower.leader == Some(leader.id)
    }

    /// Whether the engine would show this link even if neither of its ends leads.
    pub(crate) fn shows_link(&self, one: &NodeView, other: &NodeView) -> bool {
        let counts_peers = |node: &NodeView| node.vitals.polling.as_ref().is_some_and(|it| it.peers_heard.is_some());
        self.view.has(Feature::Probes) || (counts_peers(one) && counts_peers(other))
    }

    /// Whether a link is known to drop all messages, with or without an injected fault.
    pub(crate) fn is_cut(&self, from: NodeId, to: NodeId) -> bool {
        from != to && (self.view.is_cut_by_rule(from, to) || self.is_broken(from, to))
    }

    /// Whether neither direction between two nodes is known to be cut. A node is connected to itself.
    pub(crate) fn are_connected(&self, one: NodeId, other: NodeId) -> bool {
        !self.is_cut(one, other) && !self.is_cut(other, one)
    }

    /// Whether this console runs our own nodes, and so has made every fault that there is.
    pub(super) fn knows_all_faults(&self) -> bool {
        self.view.session.hosting != Hosting::Attached && self.view.has(Feature::Probes)
    }

    /// Whether there are links between voters that work only by assumption, because nothing shows them.
    pub(crate) fn assumes_links(&self) -> bool {
        if self.knows_all_faults() {
            return false;
        }

        let mut voters = self.view.members.voters().to_vec();
        voters.retain(|voter| self.view.node(*voter).is_some_and(|node| !self.is_absent(node)));
        voters.retain(|voter| self.leader().is_none_or(|leader| leader.id != *voter));
        let is_unknown = |from, to| from != to && self.measured_link(from, to).reachability == Reachability::Unknown;
        voters.iter().any(|from| voters.iter().any(|to| is_unknown(*from, *to)))
    }

    /// Returns the state of the link from one node to another.
    pub(crate) fn measured_link(&self, from: NodeId, to: NodeId) -> MeasuredLink {
        let view = self.view;
        let round_trip = [(from, to), (to, from)].into_iter().find_map(|(one, other)| {
            let (probed, now) = self.link_measurements(view.node(one)?, other)?;
            let silence = now.since(probed.last_received?);
            probed.round_trip.filter(|_| silence < SILENCE_MAX)
        });
        let is_broken = self.is_broken(from, to);
        // A fault that has since been healed explains the probes that were lost, which are sent once per
        // second. Only the console that started the cluster knows all faults.
        let was_healed_within = |window: ClusterDuration| {
            view.session.hosting != Hosting::Attached
                && view.rules_on(from, to).next().is_none()
                && view.history.faults().any(|fault| fault.ended > Some(view.now.saturating_sub(window)))
        };
        let is_running = |id| view.node(id).is_some_and(NodeView::is_running);
        let is_in_memory = view.session.hosting == Hosting::InProcess
            && view.rules_on(from, to).next().is_none()
            && is_running(from)
            && is_running(to);
        let reachability = match self.reachability(from, to) {
            _ if view.is_cut_by_rule(from, to) => Reachability::Cut,
            // In one process, only a fault can close a link. So the slow probes need not be awaited.
            Reachability::Unknown | Reachability::Closed { .. } if is_in_memory && !is_broken => {
                Reachability::Open { lost: ProbeLoss::default() }
            }
            Reachability::Closed { .. } if !is_broken && was_healed_within(SILENCE_MAX) => Reachability::Unknown,
            Reachability::Open { lost }
                if lost.lost > 0 && was_healed_within(ClusterDuration::from_secs(lost.total.into())) =>
            {
                Reachability::Open { lost: ProbeLoss::default() }
            }
            measured => measured,
        };
        let round_trip = if view.is_parted_by_rule(from, to) { None } else { round_trip };
        MeasuredLink { reachability, round_trip, is_broken }
    }

    /// Groups the live nodes into connected components. More than one group indicates a partition.
    pub(crate) fn connected_groups(&self) -> Vec<Vec<NodeId>> {
        let view = self.view;
        let mut groups: Vec<Vec<NodeId>> = Vec::new();
        // Nothing is known of the links of a node that starts, joins or is absent. It must not join two sides.
        let is_live = |node: &&NodeView| {
            node.run_state != RunState::Starting && !view.is_outsider(node.id) && !self.is_absent(node)
        };
        for node in view.nodes.iter().filter(is_live).map(|node| node.id) {
            let reaches = |group: &mut Vec<NodeId>| group.iter().any(|other| self.are_connected(node, *other));
            let joined: Vec<_> = groups.extract_if(.., reaches).flatten().chain([node]).collect();
            groups.push(joined);
        }
        for group in &mut groups {
            group.sort_unstable();
        }
        groups.sort_unstable();
        groups
    }

    /// Returns the members that run and answer, but that a cut keeps from the majority or from their
    /// leader. An injected cut and a measured one count alike.
    pub(crate) fn cut_off(&self) -> Vec<NodeId> {
        let view = self.view;
        let answers = |id: &NodeId| view.node(*id).is_some_and(|node| self.is_reporting(node));
        let mut sides = self.connected_groups();
        sides.retain(|side| side.iter().any(answers));
        let is_divided = sides.len() > 1;
        let leader = view.leader().map(|leader| leader.id).filter(answers);
        let mut members = Vec::new();
        for side in sides {
            if is_divided && !view.members.is_majority(|voter| side.contains(&voter)) {
                members.extend(side);
            } else if let Some(leader) = leader.filter(|leader| side.contains(leader)) {
                members.extend(side.into_iter().filter(|member| !self.are_connected(leader, *member)));
            }
        }
        members.retain(answers);
        members
    }

    /// Returns a node's measurements of its link to `peer`, and the current time on that node's
    /// clock.
    pub(crate) fn link_measurements<'b>(
        &self,
        node: &'b NodeView,
        peer: NodeId,
    ) -> Option<(&'b LinkMeasurements, ClusterTime)> {
        let probed = node.environment.links.iter().find(|link| link.peer == peer)?;
        self.is_reporting(node).then(|| (probed, node.reported_at + self.report_lag(node)))
    }

    /// Whether a node is alive, according to its own report or to a peer other than `except`.
    pub(crate) fn is_alive(&self, node: &NodeView, except: NodeId) -> bool {
        let has_contact = |other: &NodeView| {
            let silence = self
                .link_measurements(other, node.id)
                .and_then(|(measured, now)| Some(now.since(measured.last_received?)));
            other.id != except && silence.is_some_and(|silence| silence < SILENCE_MAX)
        };
        !self.presence(node).is_gone() && (self.is_reporting(node) || self.view.nodes.iter().any(has_contact))
    }

    /// Whether `receiver` gets no bytes from `sender`, although `sender` should be sending.
    ///
    /// Silence alone does not show a blocked link. Followers send each other no messages, and a
    /// member whose disk hangs sends none at all.
    pub(super) fn is_blocked(&self, sender: &NodeView, receiver: &NodeView) -> bool {
        let Some(inbound) =
            receiver.traffic_with(sender.id).filter(|inbound| inbound.silence > self.max_election_timeout)
        else {
            return false;
        };
        if !self.is_reporting(sender) || !self.is_reporting(receiver) || self.slow_disk_latency(sender).is_some() {
            return false;
        }
        // The receiver's counters may be from just before a recovery. It has heard from the sender
        // if it began to follow the sender since then.
        let read_ago = receiver.vitals.polling.as_ref().and_then(|polling| polling.counters_age).unwrap_or_default();
        if receiver.leader == Some(sender.id) && receiver.vitals.in_role_for.is_some_and(|held| held < read_ago) {
            return false;
        }
        // A sync that has just ended explains a silence of about the same length.
        if sender.vitals.sync.p99.is_some_and(|p99| self.to_cluster(p99) > inbound.silence / 2) {
            return false;
        }
        let outbound = sender.traffic_with(receiver.id);
        let is_sending = outbound.is_some_and(|outbound| outbound.sending_for > self.max_election_timeout);
        // The checks below infer from a node's role that it should be sending. This is valid only
        // if it already had that role one election timeout before the counters were read.
        let has_held = |node: &NodeView| {
            node.vitals.in_role_for.is_some_and(|held| held.saturating_sub(read_ago) > self.max_election_timeout)
        };
        let has_held_role = has_held(sender);
        let campaigns = matches!(sender.role, Some(Role::PreCandidate | Role::Candidate))
            && !receiver.is_learner
            && inbound.silence > self.timeouts(BLOCKED_LINK)
            && (has_held_role || (receiver.role == Some(Role::Leader) && has_held(receiver)));
        // If reads through a leader fail and it reports no counters, its silence may be due to a
        // hung disk instead of the link.
        let may_hang = outbound.is_none() && self.fails_reads(sender);
        let leads = sender.role == Some(Role::Leader)
            && has_held_role
            && !may_hang
            && self.slow_disk_latency(receiver).is_none();
        // Expect replies from a follower only if `receiver` is still the leader. If a silent
        // follower still follows a former leader, the likely cause is a hung disk, not a blocked
        // link.
        let follows = sender.leader == Some(receiver.id) && receiver.role == Some(Role::Leader);
        let answers =
            follows && has_held_role && outbound.is_some_and(|measured| measured.silence == ClusterDuration::ZERO);
        is_sending || campaigns || leads || answers
    }

    /// Whether messages are seen to arrive on a link.
    pub(crate) fn delivers(&self, from: NodeId, to: NodeId) -> bool {
        matches!(self.reachability(from, to), Reachability::Open { .. })
    }

    /// Returns how long a link has been silent, if the link is closed.
    pub(crate) fn closed_for(&self, from: NodeId, to: NodeId) -> Option<ClusterDuration> {
        if let Reachability::Closed { lasted } = self.reachability(from, to) { Some(lasted) } else { None }
    }

    pub(crate) fn reachability(&self, from: NodeId, to: NodeId) -> Reachability {
        let Some((sender, receiver)) = self.view.node(from).zip(self.view.node(to)) else {
            return Reachability::Unknown;
        };
        if let Some(lasted) = self.misses_keepalives(sender, receiver) {
            return Reachability::Closed { lasted };
        }
        if let Some(traffic) = receiver.traffic_with(from).filter(|_| self.is_reporting(receiver)) {
            return match traffic.received_within {
                _ if self.is_blocked(sender, receiver) => Reachability::Closed { lasted: traffic.silence },
                Some(_) if traffic.silence == ClusterDuration::ZERO => {
                    Reachability::Open { lost: ProbeLoss::default() }
                }
                _ if self.gets_keepalives(sender, receiver) => Reachability::Open { lost: ProbeLoss::default() },
                Some(_) | None => Reachability::Unknown,
            };
        }
        if !self.is_alive(sender, to) || self.presence(receiver).is_gone() {
            return Reachability::Unknown;
        }
        if let Some((probed, now)) = self.link_measurements(receiver, from) {
            let lasted = now.since(probed.last_received.unwrap_or(probed.due_since));
            return match probed.last_received {
                _ if lasted >= SILENCE_MAX => Reachability::Closed { lasted },
                Some(_) => Reachability::Open { lost: probed.lost_from },
                None => Reachability::Unknown,
            };
        }
        // The receiver's own measurements are unavailable. However, the receiver sends its loss
        // statistics back to the sender, so use the sender's copy.
        match self.link_measurements(sender, to) {
            Some((LinkMeasurements { last_received: Some(heard_at), lost_to: lost, .. }, now))
                if lost.lost < lost.total && now.since(*heard_at) < SILENCE_MAX =>
            {
                Reachability::Open { lost: *lost }
            }
            _ => Reachability::Unknown,
        }
    }

    /// Whether a link drops all messages although no fault is injected.
    pub(crate) fn is_broken(&self, from: NodeId, to: NodeId) -> bool {
        let Some((sender, receiver)) = self.view.node(from).zip(self.view.node(to)) else { return false };
        let Some((inbound, now)) = self.link_measurements(receiver, from) else {
            return self.is_blocked(sender, receiver)
                || self.lacks_connection(from, to)
                || self.misses_keepalives(sender, receiver).is_some();
        };
        // Return early for a healthy link, because this function is called often.
        if now.since(inbound.due_since.max(inbound.last_received.unwrap_or_default())) < SILENCE_MAX {
            return false;
        }
        // A sender that has just started has sent too few probes to show that the link is broken.
        let has_sent = match self.link_measurements(sender, to) {
            Some((outbound, now)) => now.since(outbound.due_since) >= SILENCE_MAX,
            // The sender has no measurements of this link, so assume that it has restarted and sent
            // no probe yet. A remote sender may also lack them because it cannot connect. For a
            // remote sender, assume a restart only if its uptime is short.
            None if self.is_reporting(sender)
                && (sender.connection.is_none() || sender.reported_at.since_start() < SILENCE_MAX) =>
            {
                false
            }
            None => self.view.nodes.iter().any(|node| {
                let of_sender = self.link_measurements(node, from).filter(|_| node.id != to);
                of_sender.is_some_and(|(measured, _)| measured.lost_from.total >= PROBES_MIN)
            }),
        };
        has_sent
            && self.is_alive(sender, to)
            && !self.presence(receiver).is_gone()
            && self.view.rules_on(from, to).next().is_none()
    }

    pub(crate) fn lacks_connection(&self, from: NodeId, to: NodeId) -> bool {
        self.view
            .alarms
            .iter()
            .any(|alarm| alarm.kind == AlarmKind::NoConnection && (alarm.node, alarm.about) == (from, to))
    }
}
