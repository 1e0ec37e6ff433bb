//! Decides whether a member takes part in its cluster.
//!
//! The launcher's knowledge of a process takes priority, then the leader's contact with the node,
//! then this console's connection. A node that responds to its leader is up even if the console
//! cannot reach it. A node that responds only to the console is not up.

use super::links::{PROBED_WITHIN, SILENCE_MAX};
use super::{Topology, report_age};
use crate::model::Hosting;
use crate::model::{
    AlarmKind, Cause, ClusterView, ConnectFailure, Feature, NodeView, PeerContact, ReadProbe, RunState,
};
use crate::raft::{Index, NodeId};
use crate::util::time::{ClusterDuration, ClusterTime};

/// A live node's traffic appears in its peers' byte counters within this time. It allows for up to
/// five seconds between readings of the counters.
const COUNTED_WITHIN: ClusterDuration = ClusterDuration::from_secs(11);

/// Whether a node participates in the cluster, and if not, the reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// The node is running and participating in Raft.
    Up,
    /// The node may be running, but has not responded to its leader for `lasted` of cluster time.
    Silent {
        lasted: ClusterDuration,
    },
    /// Neither this console nor a leader has recent information about the node.
    NoData,
    /// The node is opening its storage, or the console is connecting for the first time.
    Starting,
    /// The node was paused deliberately.
    Paused,
    Sealed,
    /// The node's process has exited.
    Down,
    Halted,
}

impl Presence {
    /// Returns the name used in text and JSON output.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Up => "up",
            Self::Silent { .. } => "silent",
            Self::NoData => "unheard",
            Self::Starting => "starting",
            Self::Paused => "paused",
            Self::Sealed => "sealed",
            Self::Down => "down",
            Self::Halted => "halted",
        }
    }

    /// Whether the node is known to be inactive, according to the launcher or to the node's last
    /// report.
    pub(crate) const fn is_gone(self) -> bool {
        matches!(self, Self::Paused | Self::Sealed | Self::Down | Self::Halted)
    }
}

/// How many members take part.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Attendance {
    pub members: usize,
    /// `None` if the reports are insufficient.
    pub up: Option<usize>,
    /// If a cut parts members that run, how many of them are on the largest side.
    pub connected: Option<usize>,
}

impl Topology<'_> {
    pub(crate) fn presence(&self, node: &NodeView) -> Presence {
        match &node.run_state {
            RunState::Crashed { .. } | RunState::Stopped => return Presence::Down,
            RunState::Halted { .. } => return Presence::Halted,
            RunState::Sealed => return Presence::Sealed,
            RunState::Paused => return Presence::Paused,
            RunState::Starting => return Presence::Starting,
            RunState::Connecting if node.role.is_none() => return Presence::Starting,
            RunState::Connecting | RunState::Running | RunState::Unreachable { .. } => {}
        }
        if self.has_not_joined(node) {
            return Presence::Down;
        }
        if self.may_have_just_stopped(node) {
            return Presence::NoData;
        }
        match self.silence(node.id) {
            Some(lasted) if lasted > self.max_election_timeout && self.has_just_been_repaired(lasted) => Presence::Up,
            Some(lasted) if lasted > self.max_election_timeout => Presence::Silent { lasted },
            // The leader has heard from the node recently. Do not rely on this if the console polls
            // the leader, because polled counters are slow to reveal a lost member.
            Some(_) if self.leader().is_some_and(|leader| leader.vitals.polling.is_none()) => Presence::Up,
            _ if self.is_reporting(node) || self.is_followed(node.id) => Presence::Up,
            _ if (self.commit_source().is_some() || node.indirect().is_out_of_reach) && self.has_peer_contact(node) => {
                Presence::Up
            }
            _ => Presence::NoData,
        }
    }

    /// Whether a silence of this length was due to faults that are all over. In one process, nothing
    /// else can keep a member from answering the next heartbeat.
    fn has_just_been_repaired(&self, silence: ClusterDuration) -> bool {
        let began = self.view.now.saturating_sub(silence);
        self.view.session.hosting == Hosting::InProcess
            && self.view.links.is_empty()
            && self.view.history.incidents.iter().any(|incident| incident.ended > Some(began))
    }

    /// Whether a leader has closed its port, and no follower has heard from it since. Followers go
    /// on naming a dead leader until their election timeouts expire.
    fn may_have_just_stopped(&self, node: &NodeView) -> bool {
        let RunState::Unreachable { since, .. } = node.run_state else { return false };
        let is_closed = matches!(node.failure(), Some(ConnectFailure::Refused | ConnectFailure::Other));
        if !is_closed || node.indirect().is_out_of_reach || !self.is_followed(node.id) {
            return false;
        }
        let lost = self.to_cluster(self.view.real_now.since(since));
        let timeout = self.max_election_timeout;
        let has_heard = |follower: &NodeView| {
            let age = self.to_cluster(report_age(follower));
            if follower.vitals.polling.is_some() {
                return lost > timeout + age.min(timeout / 4);
            }
            // A console that has just started must allow for the time between two heartbeats. Any
            // other must not take the last message of a dying leader for a later one.
            let limit = if node.role.is_some() { lost.saturating_sub(timeout / 4) } else { lost.max(timeout / 4) };
            follower.vitals.since_leader.is_some_and(|since_leader| since_leader + age < limit)
        };
        !self.reporting().any(|other| other.id != node.id && other.leader == Some(node.id) && has_heard(other))
    }

    /// Whether a member was added to the configuration but has never made contact.
    pub(crate) fn has_not_joined(&self, node: &NodeView) -> bool {
        node.label.as_ref().is_some_and(|label| label.pending_address.is_some())
            && !self.is_reporting(node)
            && !self.has_peer_contact(node)
    }

    /// Whether a polled member has been without a leader for longer than an election takes.
    pub(crate) fn is_leaderless(&self, node: &NodeView) -> bool {
        let is_overdue = node.vitals.since_leader.is_some_and(|since| since > self.max_election_timeout);
        node.vitals.polling.is_some() && self.is_reporting(node) && is_overdue
    }

    /// Whether reads through a member fail or get no answer.
    pub(crate) fn fails_reads(&self, node: &NodeView) -> bool {
        self.is_reporting(node)
            && matches!(node.vitals.read_probe, Some(ReadProbe::Waiting { .. } | ReadProbe::Failed { .. }))
    }

    /// Whether another node follows `leader` and has had recent contact with it.
    pub(crate) fn is_followed(&self, leader: NodeId) -> bool {
        let has_contact = |node: &NodeView| {
            let since = node.vitals.since_leader;
            node.leader == Some(leader) && since.is_some_and(|since| since <= self.max_election_timeout)
        };
        self.reporting().any(|node| node.id != leader && has_contact(node))
    }

    /// Whether a node is quarantined, according to its own report or the leader's.
    pub(crate) fn is_quarantined(&self, leader: &NodeView, node: NodeId) -> bool {
        self.view.node(node).is_some_and(NodeView::is_quarantined)
            || leader.follower(node).is_some_and(|follower| !follower.counted)
    }

    /// Whether the reports of a polled cluster are inconsistent: it has a leader, but no majority
    /// is up.
    pub(crate) fn leads_without_majority(&self) -> bool {
        let is_up = |voter| self.view.node(voter).is_some_and(|node| self.presence(node) == Presence::Up);
        self.view.lacks(Feature::Streaming)
            && self.view.knows_voters()
            && self.commit_source().is_some()
            && !self.view.members.is_majority(is_up)
    }

    /// Whether the console cannot tell if a polled member is up or down.
    pub(crate) fn is_state_unknown(&self, node: &NodeView) -> bool {
        (node.label.is_some() || route_error(node).is_some())
            && self.presence(node) == Presence::NoData
            && !is_lost_by_peers(node)
            && !matches!(node.failure(), Some(ConnectFailure::Reported(_)))
            && (node.indirect().is_out_of_reach
                || route_error(node).is_some()
                || is_rejected(node)
                || self.leads_without_majority())
    }

    pub(crate) fn unknown_members(&self) -> Vec<NodeId> {
        self.view.nodes.iter().filter(|node| self.is_state_unknown(node)).map(|node| node.id).collect()
    }

    pub(crate) fn has_diverged(&self, node: NodeId) -> bool {
        self.view.has_alarm(node, &AlarmKind::Diverged { is_outlier: true })
    }

    /// Returns the last index and the commit index of a polled member whose log ends too early. That is
    /// normal only while it copies a snapshot. Our own nodes halt or go into quarantine instead.
    pub(crate) fn lost_entries(&self, node: &NodeView) -> Option<(Index, Index)> {
        if node.vitals.polling.is_none() || !self.is_reporting(node) || self.is_copying_from_leader(node) {
            return None;
        }
        let (last, commit) = (node.last?.index, node.commit?);
        (last < commit).then_some((last, commit))
    }

    /// Whether a peer has had recent contact with `node`. Contact from before the console lost the
    /// node may be from before a crash, so it does not count.
    pub(crate) fn has_peer_contact(&self, node: &NodeView) -> bool {
        let lost_ago = match node.run_state {
            RunState::Unreachable { since, .. } => self.to_cluster(self.view.real_now.since(since)),
            _ => ClusterDuration::MAX,
        };
        // etcd still reports a frozen peer as active, so believe a leader that receives nothing from it.
        let mut silence = self.silence(node.id);

        // A new leader counts that only from its election, which is too short for a member that hangs.
        if node.failure() == Some(ConnectFailure::NoAnswer) {
            silence = silence.max(self.leader().and_then(|leader| Some(leader.traffic_with(node.id)?.silence)));
        }
        let is_silent = silence.is_some_and(|silence| silence > self.max_election_timeout);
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
    pub(crate) fn last_heard(&self, node: NodeId) -> Option<ClusterDuration> {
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

    /// Whether a member says that it is copying entries or a snapshot.
    pub(crate) fn is_copying_from_leader(&self, node: &NodeView) -> bool {
        if let Some(ConnectFailure::Reported(cause)) = node.failure() {
            return cause == Cause::CatchingUp;
        }
        self.view.alarms.iter().any(|alarm| alarm.about == node.id && alarm.kind.cause() == Some(Cause::CatchingUp))
    }

    /// Returns when a member made its last report.
    pub(crate) fn reported_at(&self, node: &NodeView) -> ClusterTime {
        self.view.now.saturating_sub(self.to_cluster(report_age(node)))
    }

    /// Returns a member's last sign of life, to this console or to a peer. An absence counts from then.
    pub(crate) fn last_contact_at(&self, node: &NodeView) -> Option<ClusterTime> {
        let by_peers = self.last_heard(node.id).map(|ago| self.view.now.saturating_sub(ago));
        let by_report = if node.role.is_some() { Some(self.reported_at(node)) } else { None };
        by_peers.max(by_report)
    }

    /// Whether a member has stopped, or neither this console nor any peer hears from it.
    pub(crate) fn is_absent(&self, node: &NodeView) -> bool {
        let presence = self.presence(node);
        if presence.is_gone() {
            return true;
        }
        let answers = node.is_running() && self.is_reporting(node);
        if matches!(presence, Presence::Up | Presence::Starting) || answers {
            return false;
        }

        if self.is_state_unknown(node) || self.has_peer_contact(node) {
            return false;
        }

        // A closed port is the word of the host. Silence may be this console's own fault, so it needs the
        // word of the leader, or a cluster that has been without one for longer than an election takes.
        let is_overdue = self.commit_source().is_none() && self.since_leader() > Some(self.max_election_timeout);
        let is_missed = is_lost_by_peers(node) && (is_overdue || self.commit_source().is_some());
        let is_lost = match node.failure() {
            Some(ConnectFailure::Refused) => true,
            Some(ConnectFailure::Reported(cause)) => cause.can_disable() || is_overdue || is_missed,
            Some(ConnectFailure::Timeout | ConnectFailure::NoAnswer | ConnectFailure::Other) => is_overdue || is_missed,
            None | Some(ConnectFailure::Route) => is_missed,
            Some(ConnectFailure::Tls | ConnectFailure::Expired { .. } | ConnectFailure::Denied) => false,
        };
        is_lost || self.have_probes_stopped(node.id)
    }

    /// Whether peers expect probes from a node, and none of them gets any.
    fn have_probes_stopped(&self, node: NodeId) -> bool {
        let silence = |peer| {
            let (measured, now) = self.link_measurements(peer, node)?;
            Some(now.since(measured.last_received.unwrap_or(measured.due_since)))
        };
        self.reporting().filter_map(silence).min().is_some_and(|silence| silence >= SILENCE_MAX)
    }

    /// Returns the number of nodes that are up, or `None` if the reports are insufficient.
    pub(crate) fn count_up(&self) -> Option<usize> {
        if !self.is_known() || !self.unknown_members().is_empty() {
            return None;
        }
        let is_up = |node: &&NodeView| self.presence(node) == Presence::Up && !self.view.is_outsider(node.id);
        Some(self.view.nodes.iter().filter(is_up).count())
    }

    /// Like [`Self::count_up`], but also returns `None` if there may be members that nobody has named.
    pub(crate) fn count_known_up(&self) -> Option<usize> {
        if self.view.may_have_unknown_members() { None } else { self.count_up() }
    }

    pub(crate) fn attendance(&self) -> Attendance {
        let members = self.view.nodes.iter().filter(|node| !self.view.is_outsider(node.id)).count();
        let runs = |id: &&NodeId| self.view.node(**id).is_some_and(NodeView::is_running);
        let mut sides: Vec<_> = self.connected_groups().iter().map(|side| side.iter().filter(runs).count()).collect();
        sides.retain(|count| *count > 0);

        // A single link can cut a member off from its leader without dividing the cluster.
        let cut_off = self.cut_off().len();
        let connected = match sides[..] {
            [all] if cut_off > 0 => Some(all.saturating_sub(cut_off)),
            [] | [_] => None,
            _ => sides.into_iter().max(),
        };
        Attendance { members, up: self.count_up(), connected }
    }

    /// Returns the word for a member's state in a list. A member that is `running` has a role too.
    pub(crate) fn state_name(&self, node: &NodeView) -> &'static str {
        match self.presence(node) {
            silent @ Presence::Silent { .. } if node.is_running() => silent.name(),
            up @ Presence::Up if node.indirect().is_out_of_reach => up.name(),
            _ if node.indirect().is_out_of_reach && self.is_state_unknown(node) => "unknown",
            _ => node.run_state.name(),
        }
    }
}

pub(crate) fn is_lost_by_peers(node: &NodeView) -> bool {
    node.indirect().peers == Some(PeerContact::Lost)
}

/// Whether a peer reports contact with `node`. Normally the contact must be less than `lost`
/// old. Any age counts if the console does not expect to reach `node`, or if `node` rejects the
/// console.
pub(crate) fn is_confirmed_by_peers(node: &NodeView, lost: ClusterDuration) -> bool {
    let evidence = node.indirect();
    match evidence.peers {
        Some(PeerContact::Within(within)) => evidence.is_out_of_reach || is_rejected(node) || within < lost,
        Some(PeerContact::Connected) => evidence.is_out_of_reach || is_rejected(node),
        Some(PeerContact::Pending | PeerContact::Lost) | None => false,
    }
}

/// Returns the error of the route to `node`, unless its peers have lost the node too.
pub(crate) fn route_error(node: &NodeView) -> Option<&str> {
    let RunState::Unreachable { reason, .. } = &node.run_state else { return None };
    (node.failure() == Some(ConnectFailure::Route) && !is_lost_by_peers(node)).then_some(reason)
}

/// Returns a member that a failed proxy or port forward hides, and the error.
pub(crate) fn route_failure(view: &ClusterView) -> Option<(NodeId, &str)> {
    view.nodes.iter().find_map(|node| Some((node.id, route_error(node)?)))
}

/// Whether a member responds, but TLS or the credentials fail.
pub(crate) fn is_rejected(node: &NodeView) -> bool {
    node.failure().is_some_and(ConnectFailure::is_rejection)
}
