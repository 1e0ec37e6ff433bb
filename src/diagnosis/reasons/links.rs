//! Diagnoses the links between nodes from probes, byte counters and injected faults.
//!
//! A link is broken only if nothing else explains its silence: both nodes are up, probes are due,
//! and no fault is injected. A link without measurements is unknown.

use super::reason::{NodeProblem, Reason};
use crate::diagnosis::evidence::{Evidence, is_confirmed_by_peers, report_age};
use crate::model::timing::BLOCKED_LINK;
use crate::model::{
    ActiveFault, AlarmKind, Cause, ClusterView, Hosting, LinkMeasurements, NodeView, ProbeLoss, RunState,
};
use crate::raft::{Index, NodeId, Role};
use crate::util::time::{ClusterDuration, ClusterTime};

/// A link counts as closed if no probe arrives for this long, in cluster time. Probes are sent
/// every second, so four in a row have then been lost.
const SILENCE_MAX: ClusterDuration = ClusterDuration::from_millis(4_500);

/// A live node's probe reaches its peers within this time, because probes are sent every second.
pub(in crate::diagnosis) const PROBED_WITHIN: ClusterDuration = ClusterDuration::from_millis(1_500);

/// A live node's traffic appears in its peers' byte counters within this time. It allows for up to
/// five seconds between readings of the counters.
const COUNTED_WITHIN: ClusterDuration = ClusterDuration::from_secs(11);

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

/// Returns the state of the link from one node to another.
pub(crate) fn link(view: &ClusterView, from: NodeId, to: NodeId) -> MeasuredLink {
    let evidence = Evidence::of(view);
    let round_trip = [(from, to), (to, from)].into_iter().find_map(|(one, other)| {
        let (probed, now) = evidence.link_measurements(view.node(one)?, other)?;
        let silence = now.since(probed.last_received?);
        probed.round_trip.filter(|_| silence < SILENCE_MAX)
    });
    let is_broken = evidence.is_broken(from, to);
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
    let reachability = match evidence.reachability(from, to) {
        _ if view.is_cut(from, to) => Reachability::Cut,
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
    MeasuredLink { reachability, round_trip: round_trip.filter(|_| view.are_connected(from, to)), is_broken }
}

/// Groups the live nodes into connected components. More than one group indicates a partition.
pub(crate) fn connected_groups(view: &ClusterView) -> Vec<Vec<NodeId>> {
    let evidence = Evidence::of(view);
    let mut groups: Vec<Vec<NodeId>> = Vec::new();
    // A node that is still starting or joining has no links yet, so it must not join two sides.
    let is_live = |node: &&NodeView| {
        node.run_state != RunState::Starting && !view.is_outsider(node.id) && !evidence.presence(node).is_gone()
    };
    for node in view.nodes.iter().filter(is_live).map(|node| node.id) {
        let reaches = |group: &mut Vec<NodeId>| group.iter().any(|other| evidence.are_connected(node, *other));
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
pub(crate) fn cut_off(view: &ClusterView) -> Vec<NodeId> {
    let evidence = Evidence::of(view);
    let answers = |id: &NodeId| view.node(*id).is_some_and(|node| evidence.is_reporting(node));
    let mut sides = connected_groups(view);
    sides.retain(|side| side.iter().any(answers));
    let is_divided = sides.len() > 1;
    let leader = view.leader().map(|leader| leader.id).filter(answers);
    let mut members = Vec::new();
    for side in sides {
        if is_divided && !view.members.is_majority(|voter| side.contains(&voter)) {
            members.extend(side);
        } else if let Some(leader) = leader.filter(|leader| side.contains(leader)) {
            members.extend(side.into_iter().filter(|member| !evidence.are_connected(leader, *member)));
        }
    }
    members.retain(answers);
    members
}

impl Evidence<'_> {
    /// Returns a node's measurements of its link to `peer`, and the current time on that node's
    /// clock.
    fn link_measurements<'b>(&self, node: &'b NodeView, peer: NodeId) -> Option<(&'b LinkMeasurements, ClusterTime)> {
        let probed = node.environment.links.iter().find(|link| link.peer == peer)?;
        self.is_reporting(node).then(|| (probed, node.reported_at + self.report_lag(node)))
    }

    /// Whether a node is alive, according to its own report or to a peer other than `except`.
    fn is_alive(&self, node: &NodeView, except: NodeId) -> bool {
        let has_contact = |other: &NodeView| {
            let silence = self
                .link_measurements(other, node.id)
                .and_then(|(measured, now)| Some(now.since(measured.last_received?)));
            other.id != except && silence.is_some_and(|silence| silence < SILENCE_MAX)
        };
        !self.presence(node).is_gone() && (self.is_reporting(node) || self.view.nodes.iter().any(has_contact))
    }

    /// Whether a peer has had recent contact with `node`. Contact from before the console lost the
    /// node may be from before a crash, so it does not count.
    pub(crate) fn has_peer_contact(&self, node: &NodeView) -> bool {
        let lost_ago = match node.run_state {
            RunState::Unreachable { since, .. } => self.to_cluster(self.view.real_now.since(since)),
            _ => ClusterDuration::MAX,
        };
        // etcd still reports a frozen peer as active, so believe a leader that receives nothing from it.
        let is_silent = self.silence(node.id).is_some_and(|silence| silence > self.max_election_timeout);
        if !is_silent && is_confirmed_by_peers(node, lost_ago) {
            return true;
        }
        // Right after the loss, the next probe is not due yet, so the last one still counts.
        let probe_limit = lost_ago.clamp(PROBED_WITHIN, SILENCE_MAX);
        // Counters are read too rarely for such an allowance: a dead node would seem alive for seconds.
        let counter_limit = lost_ago.min(COUNTED_WITHIN);
        for peer in self.reporting().filter(|peer| peer.id != node.id) {
            if let Some((measured, now)) = self.link_measurements(peer, node.id)
                && let Some(received) = measured.last_received
                && now.since(received) < probe_limit
            {
                return true;
            }
            // A counter that has since stood still for an election timeout shows that the contact has ended.
            if let Some(traffic) = peer.traffic_with(node.id)
                && traffic.silence <= self.max_election_timeout
                && let Some(within) = traffic.received_within
                && within + self.to_cluster(report_age(peer)) < counter_limit
            {
                return true;
            }
        }
        false
    }

    /// Returns how long ago another node last heard from one of our own nodes.
    pub(in crate::diagnosis) fn last_heard(&self, node: NodeId) -> Option<ClusterDuration> {
        let of_peer = |peer: &NodeView| {
            let probe =
                peer.environment.links.iter().find(|link| link.peer == node).and_then(|link| link.last_received);
            let as_leader = if peer.leader == Some(node) { peer.vitals.since_leader } else { None };
            // A new leader counts the silence from its election, until the follower has answered.
            let as_follower = peer.follower(node).filter(|it| it.match_index > Some(Index::ZERO));
            let ages = [probe.map(|at| peer.reported_at.since(at)), as_leader, as_follower.and_then(|it| it.silence)];
            Some(ages.into_iter().flatten().min()? + self.to_cluster(report_age(peer)))
        };
        self.reporting().filter(|peer| peer.id != node && peer.native.is_some()).filter_map(of_peer).min()
    }

    /// Whether `receiver` gets no bytes from `sender`, although `sender` should be sending.
    ///
    /// Silence alone does not show a blocked link. Followers send each other no messages, and a
    /// member whose disk hangs sends none at all.
    fn is_blocked(&self, sender: &NodeView, receiver: &NodeView) -> bool {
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
    pub(super) fn delivers(&self, from: NodeId, to: NodeId) -> bool {
        matches!(self.reachability(from, to), Reachability::Open { .. })
    }

    /// Returns how long a link has been silent, if the link is closed.
    pub(in crate::diagnosis) fn closed_for(&self, from: NodeId, to: NodeId) -> Option<ClusterDuration> {
        if let Reachability::Closed { lasted } = self.reachability(from, to) { Some(lasted) } else { None }
    }

    /// Returns the problem for a link that has an injected fault.
    pub(super) fn link_fault_problem(&self, from: NodeId, to: NodeId) -> Option<NodeProblem> {
        Some(NodeProblem::Link { from, to, rule: self.view.rules_on(from, to).next()? })
    }

    /// Returns `NodeProblem::Late` if messages to or from `node` are often late. Each slow link is
    /// blamed on only one of its ends: the node that has more slow links, or else the receiver,
    /// unless the sender's other links look bad too.
    pub(super) fn lateness(&self, node: NodeId) -> Option<NodeProblem> {
        let alarms = || self.view.alarms.iter().filter(|alarm| alarm.kind == AlarmKind::LateMessages);
        let count = |node: NodeId| alarms().filter(|alarm| alarm.node == node || alarm.about == node).count();
        let is_blamed_for = |sender| count(node) >= count(sender) && !self.seems_lossy(sender);
        let is_inbound = alarms().any(|alarm| alarm.node == node && is_blamed_for(alarm.about));
        let is_outbound = alarms().any(|alarm| alarm.about == node && count(node) > count(alarm.node));
        (is_inbound || is_outbound).then_some(NodeProblem::Late { is_inbound })
    }

    /// Whether a signal blames or suspects the network of `node`.
    pub(in crate::diagnosis) fn seems_lossy(&self, node: NodeId) -> bool {
        let mut suspicions = self.view.coverage.iter().flat_map(|coverage| &coverage.suspicions);
        suspicions.any(|it| (it.member, it.cause) == (node, Cause::LossyNetwork) && !it.is_faint)
            || self.view.alarms.iter().any(|it| (it.about, it.kind.cause()) == (node, Some(Cause::LossyNetwork)))
    }

    /// Returns the problem for a link that carries nothing without an injected fault.
    pub(super) fn broken_link_problem(&self, from: NodeId, to: NodeId) -> NodeProblem {
        if let Some(alarm) = self.refusal(from, to) {
            return NodeProblem::Excluded { kind: alarm.kind.clone(), by: vec![from] };
        }
        let is_polled = self.view.node(to).is_some_and(|node| node.vitals.polling.is_some());
        if is_polled { NodeProblem::Blocked { from, to } } else { NodeProblem::Broken { from, to } }
    }

    fn reachability(&self, from: NodeId, to: NodeId) -> Reachability {
        let Some((sender, receiver)) = self.view.node(from).zip(self.view.node(to)) else {
            return Reachability::Unknown;
        };
        if let Some(traffic) = receiver.traffic_with(from).filter(|_| self.is_reporting(receiver)) {
            return match traffic.received_within {
                _ if self.is_blocked(sender, receiver) => Reachability::Closed { lasted: traffic.silence },
                Some(_) if traffic.silence == ClusterDuration::ZERO => {
                    Reachability::Open { lost: ProbeLoss::default() }
                }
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
    pub(super) fn is_broken(&self, from: NodeId, to: NodeId) -> bool {
        let Some((sender, receiver)) = self.view.node(from).zip(self.view.node(to)) else { return false };
        let Some((inbound, now)) = self.link_measurements(receiver, from) else {
            return self.is_blocked(sender, receiver) || self.lacks_connection(from, to);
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

    pub(in crate::diagnosis) fn lacks_connection(&self, from: NodeId, to: NodeId) -> bool {
        self.view
            .alarms
            .iter()
            .any(|alarm| alarm.kind == AlarmKind::NoConnection && (alarm.node, alarm.about) == (from, to))
    }

    /// Returns what a node or its peers say keeps it from using its links.
    fn reported_obstacle(&self, node: NodeId) -> Option<NodeProblem> {
        self.disabling_cause(node).or_else(|| self.exclusion_problem(node))
    }

    /// Returns the broken links to or from `node`, or all broken links if `node` is `None`. Each
    /// link is paired with its receiver's ID.
    pub(super) fn broken_links(&self, node: Option<NodeId>) -> Vec<(NodeId, NodeProblem)> {
        let ids = || self.view.nodes.iter().map(|node| node.id);
        let pairs = ids().flat_map(|from| ids().map(move |to| (from, to)));
        let concerned = |from, to| from != to && node.is_none_or(|node| node == from || node == to);
        let broken = pairs.filter(|(from, to)| concerned(*from, *to) && self.is_broken(*from, *to));
        // Skip the links of a node whose silence is already explained by an alarm.
        let is_explained = |node| self.reported_obstacle(node).is_some();
        let unexplained = broken
            .filter(|(from, to)| !is_explained(*from) && !is_explained(*to) && self.refusal(*from, *to).is_none());
        unexplained.map(|(from, to)| (to, self.broken_link_problem(from, to))).collect()
    }

    /// Whether two nodes can communicate, according to faults and probes. A node is connected to
    /// itself.
    pub(crate) fn are_connected(&self, one: NodeId, other: NodeId) -> bool {
        self.view.are_connected(one, other) && !(self.is_broken(one, other) || self.is_broken(other, one))
    }

    /// Describes a link that an injected fault has cut.
    pub(super) fn cut_problem(&self, from: NodeId, to: NodeId) -> NodeProblem {
        let affects_an_end = |fault: &&ActiveFault| fault.nodes.contains(&from) || fault.nodes.contains(&to);
        let suspects: Vec<_> = self.view.faults.iter().filter(affects_an_end).collect();
        let fault = if let [only] = suspects[..] { Some(only.text.clone()) } else { None };
        NodeProblem::Cut { from, to, is_two_way: self.view.is_cut(to, from), fault }
    }

    /// Diagnoses one link. Returns `None` if either node is unknown.
    pub(super) fn explain_link(&self, from: NodeId, to: NodeId) -> Option<Reason> {
        let (sender, receiver) = self.view.node(from).zip(self.view.node(to))?;
        let gone = [sender, receiver].into_iter().find_map(|node| Some((node.id, self.presence_problem(node)?)));
        let problem = if self.view.is_cut(from, to) {
            Some((to, self.cut_problem(from, to)))
        } else if let Some(problem) = self.link_fault_problem(from, to) {
            Some((to, problem))
        } else if self.is_broken(from, to) {
            let reported = [to, from].into_iter().find_map(|end| Some((end, self.reported_obstacle(end)?)));
            Some(reported.unwrap_or_else(|| (to, self.broken_link_problem(from, to))))
        } else {
            gone
        };
        let round_trip = link(self.view, from, to).round_trip;
        let is_unknown = receiver.vitals.polling.is_some() && self.reachability(from, to) == Reachability::Unknown;
        let open =
            if is_unknown { Reason::LinkUnknown { from, to } } else { Reason::LinkOpen { from, to, round_trip } };
        Some(problem.map_or(open, |problem| Reason::NodeBehind { problems: vec![problem] }))
    }
}
