//! Determines which nodes are up and which node leads.
//!
//! The launcher's knowledge of a process takes priority, then the leader's contact with the node,
//! then this console's connection. A node that responds to its leader is up even if the console
//! cannot reach it. A node that responds only to the console is not up.
//!
//! Report ages are measured against the newest report, so that a console that loses its network
//! does not diagnose a cluster failure.

use super::diagnose::reason::NodeProblem;
use crate::model::timing::{LONGEST_ELECTION, STOPPED_TIMER, Timeouts};
use crate::model::{
    Backlog, ClusterView, ConnectFailure, Hosting, NodeView, PeerContact, ReadProbe, RunState, STALLED_US, impact,
};
use crate::raft::{NodeId, Role, TICK_US, format_node_ids};

/// The real-time age at which a report is outdated. Streaming nodes report every 50 ms.
const STALE_REPORT_US: u64 = 1_000_000;

/// The number of poll intervals after which a polled member's report is outdated.
const STALE_REPORT_POLLS: u64 = 3;

/// A disk is slow if its median sync time reaches the election timeout divided by this value. That
/// threshold is about one heartbeat interval.
const SLOW_SYNC_FRACTION: u64 = 10;

/// The largest number of voters for which all combinations of failures are checked.
const EXHAUSTIVE_VOTERS_MAX: usize = 9;

/// Whether a node participates in the cluster, and if not, the reason.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Presence {
    /// The node is running and participating in Raft.
    Up,
    /// The node may be running, but has not responded to its leader for `for_us` of cluster time.
    Silent {
        for_us: u64,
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
    pub(super) const fn is_gone(self) -> bool {
        matches!(self, Self::Paused | Self::Sealed | Self::Down | Self::Halted)
    }
}

/// A cluster view together with the time thresholds used to interpret its reports.
pub(super) struct Evidence<'a> {
    pub(super) view: &'a ClusterView,
    /// Real time since the newest report of any node; `None` before the first.
    pub(super) silent_us: Option<u64>,
    /// The longest election timeout. A healthy cluster never goes longer without a leader or a
    /// commit.
    pub(super) max_election_timeout_us: u64,
    /// The age at which a report is outdated.
    pub(super) stale_after_us: u64,
}

pub(super) fn age_us(node: &NodeView) -> u64 {
    node.connection.as_ref().and_then(|connection| connection.age_us).unwrap_or(0)
}

impl<'a> Evidence<'a> {
    pub(super) fn of(view: &'a ClusterView) -> Self {
        let reported = view.nodes.iter().filter(|node| node.role.is_some() && may_run(node));
        let interval_us = view.nodes.iter().filter_map(|node| Some(node.vitals.polling.as_ref()?.interval_us)).max();
        Self {
            view,
            stale_after_us: STALE_REPORT_US.max(STALE_REPORT_POLLS.saturating_mul(interval_us.unwrap_or(0))),
            silent_us: reported.map(age_us).min(),
            max_election_timeout_us: LONGEST_ELECTION.of(impact::usual_election_timeout(&view.nodes) * TICK_US),
        }
    }

    /// Converts a multiple of the cluster's election timeout to microseconds.
    pub(super) const fn timeouts_us(&self, timeouts: Timeouts) -> u64 {
        timeouts.of(self.max_election_timeout_us / 2)
    }

    /// Whether the cluster's state is known: a node has reported recently, or all nodes are known
    /// to be stopped.
    pub(super) fn is_known(&self) -> bool {
        let all_are_gone = || self.view.nodes.iter().all(|node| self.presence(node).is_gone());
        self.silent_us.map_or_else(|| !self.view.nodes.is_empty() && all_are_gone(), |_| self.has_current_report())
    }

    pub(super) fn has_current_report(&self) -> bool {
        self.silent_us.is_some_and(|us| us < self.stale_after_us)
            && self.reporting().next().is_some()
            && !self.is_hidden_by_route()
            && !self.is_still_connecting()
            && self.view.session.lockout.is_none()
    }

    /// Whether a console that has just attached to our own nodes has yet to hear from the leader or
    /// from a majority. Over a slow route, the first connections take seconds.
    fn is_still_connecting(&self) -> bool {
        const CONNECTING_US_MAX: u64 = 20_000_000;
        let view = self.view;
        if view.session.hosting != Hosting::Attached || view.is_polled() || view.real_us > CONNECTING_US_MAX {
            return false;
        }
        let is_awaited = |id| {
            view.node(id).is_some_and(|node| {
                node.role.is_none() && matches!(node.run_state, RunState::Connecting | RunState::Starting)
            })
        };
        let awaits_majority = view.knows_voters() && !view.members.is_majority(|voter| !is_awaited(voter));
        awaits_majority || view.nodes.iter().filter_map(|node| node.leader).any(is_awaited)
    }

    /// Whether a failed route leaves too few members in sight to judge the cluster.
    fn is_hidden_by_route(&self) -> bool {
        let is_visible = |voter| self.view.node(voter).is_none_or(|node| route_error(node).is_none());
        route_failure(self.view).is_some() && !self.view.members.is_majority(is_visible)
    }

    /// Returns the real time between the node's report and the newest report of any node.
    fn report_lag_us(&self, node: &NodeView) -> u64 {
        age_us(node).saturating_sub(self.silent_us.unwrap_or(0))
    }

    /// Converts a duration from real time to cluster time.
    fn cluster_us(&self, real_us: u64) -> u64 {
        let pace = self.view.pace;
        real_us.saturating_mul(u64::from(pace.cluster)) / u64::from(pace.real).max(1)
    }

    /// Returns the cluster time between the node's report and the newest report of any node.
    pub(super) fn report_lag_cluster_us(&self, node: &NodeView) -> u64 {
        self.cluster_us(self.report_lag_us(node))
    }

    /// Whether a node's last report is current. A single failed poll invalidates a polled report.
    pub(super) fn is_reporting(&self, node: &NodeView) -> bool {
        let has_poll_failed = node.vitals.polling.is_some() && matches!(node.run_state, RunState::Unreachable { .. });
        node.role.is_some() && may_run(node) && !has_poll_failed && self.report_lag_us(node) < self.stale_after_us
    }

    pub(super) fn reporting(&self) -> impl Iterator<Item = &'a NodeView> + '_ {
        self.view.nodes.iter().filter(|node| self.is_reporting(node))
    }

    /// Returns the leader with the highest term among the nodes with a current report.
    pub(super) fn leader(&self) -> Option<&'a NodeView> {
        self.reporting().filter(|node| node.role == Some(Role::Leader)).max_by_key(|node| node.term)
    }

    /// Returns the best source for the commit index: the leader, or the most advanced follower if
    /// the leader has no current report.
    pub(super) fn commit_source(&self) -> Option<&'a NodeView> {
        // Use a follower only if its leader may still be leading. A leader that has stopped is not.
        // Neither is one that reports, because `self.leader()` would have returned it.
        let leads = |leader| match self.view.node(leader) {
            Some(leader) => may_run(leader) && !self.is_reporting(leader),
            None => !self.view.members.has_removed(leader),
        };
        let follows = |node: &&NodeView| node.leader.is_some_and(leads);
        self.leader().or_else(|| self.reporting().filter(follows).max_by_key(|node| (node.term, node.commit)))
    }

    /// Returns the cluster time since the leader last received a message from `node`, if known.
    pub(super) fn silence_us(&self, node: NodeId) -> Option<u64> {
        let leader = self.leader()?;
        let silent_us = leader.follower(node)?.silent_us?;
        // Add the time since the leader's report, unless the leader is polled. Messages may have
        // arrived since the last poll.
        let since_us = if leader.vitals.polling.is_some() { 0 } else { self.report_lag_cluster_us(leader) };
        Some(silent_us.saturating_add(since_us))
    }

    /// Returns the cluster time since a leader was last in contact with a majority, if known.
    pub(super) fn since_leader_us(&self) -> Option<u64> {
        let since = |node: &NodeView| {
            let since_us = node.vitals.since_leader_us?;
            Some(since_us.saturating_add(self.report_lag_cluster_us(node)))
        };
        // For a follower, use the report of its leader if possible. That report is more accurate,
        // even if the leader has since stepped down.
        let best = |node: &'a NodeView| {
            let leader = node.leader.and_then(|leader| self.view.node(leader));
            leader.filter(|leader| leader.term == node.term && self.is_reporting(leader)).unwrap_or(node)
        };
        self.reporting().map(best).filter_map(since).min()
    }

    /// Returns the age of the oldest uncommitted entry, in cluster time.
    pub(super) fn uncommitted_us(&self) -> Option<u64> {
        let commit_source = self.commit_source()?;
        let Backlog::Waiting(since_us) = commit_source.vitals.backlog else { return None };
        Some(since_us.saturating_add(self.report_lag_cluster_us(commit_source)))
    }

    pub(super) fn presence(&self, node: &NodeView) -> Presence {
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
        match self.silence_us(node.id) {
            Some(for_us) if for_us > self.max_election_timeout_us => Presence::Silent { for_us },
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

    /// Whether a leader has closed its port, and no follower has heard from it since. Followers go
    /// on naming a dead leader until their election timeouts expire.
    fn may_have_just_stopped(&self, node: &NodeView) -> bool {
        let RunState::Unreachable { since_us, .. } = node.run_state else { return false };
        let is_closed = matches!(node.failure(), Some(ConnectFailure::Refused | ConnectFailure::Other));
        if !is_closed || node.indirect().is_out_of_reach || !self.is_followed(node.id) {
            return false;
        }
        let lost_us = self.view.real_us.saturating_sub(since_us);
        let timeout_us = self.max_election_timeout_us;
        let has_heard = |follower: &NodeView| {
            if follower.vitals.polling.is_some() {
                return lost_us > timeout_us + age_us(follower).min(timeout_us / 4);
            }
            // A console that has just started must allow for the time between two heartbeats.
            let limit_us = if node.role.is_some() { lost_us } else { lost_us.max(timeout_us / 4) };
            follower.vitals.since_leader_us.is_some_and(|us| us.saturating_add(age_us(follower)) < limit_us)
        };
        !self.reporting().any(|other| other.id != node.id && other.leader == Some(node.id) && has_heard(other))
    }

    /// Whether a member was added to the configuration but has never made contact.
    pub(super) fn has_not_joined(&self, node: &NodeView) -> bool {
        node.label.as_ref().is_some_and(|label| label.pending_address.is_some())
            && !self.is_reporting(node)
            && !self.has_peer_contact(node)
    }

    /// Whether a polled member has been without a leader for longer than an election takes.
    pub(super) fn is_leaderless(&self, node: &NodeView) -> bool {
        let is_overdue = node.vitals.since_leader_us.is_some_and(|us| us > self.max_election_timeout_us);
        node.vitals.polling.is_some() && self.is_reporting(node) && is_overdue
    }

    /// Whether reads through a member fail or get no answer.
    pub(super) fn fails_reads(&self, node: &NodeView) -> bool {
        self.is_reporting(node)
            && matches!(node.vitals.read_probe, Some(ReadProbe::Waiting { .. } | ReadProbe::Failed { .. }))
    }

    /// Returns a problem if a disk write on `node` takes longer than the election timeout, or if
    /// its syncs are slow.
    pub(super) fn disk_problem(&self, node: &NodeView) -> Option<NodeProblem> {
        self.blocked_disk_problem(node).or_else(|| self.slow_syncs(node))
    }

    /// Decides whether a disk is slow. The user's threshold, if there is one, decides alone.
    pub(super) fn slow_syncs(&self, node: &NodeView) -> Option<NodeProblem> {
        let limits = &self.view.limits;
        if !self.is_reporting(node) {
            return None;
        }
        if limits.sync_us.is_none()
            && let Some(us) = self.slow_median_us(node)
        {
            return Some(NodeProblem::SlowSync { us, is_p99: false });
        }
        let us = node.vitals.sync.p99_us.filter(|us| *us > limits.max_sync_us())?;
        Some(NodeProblem::SlowSync { us, is_p99: true })
    }

    /// Returns the median time of a member's recent syncs, if it is too long for its election timeout.
    pub(super) fn slow_median_us(&self, node: &NodeView) -> Option<u64> {
        node.vitals.recent_sync_us.filter(|us| *us >= self.max_election_timeout_us / 2 / SLOW_SYNC_FRACTION)
    }

    /// Returns a problem if a disk write on the node takes longer than the election timeout.
    pub(super) fn blocked_disk_problem(&self, node: &NodeView) -> Option<NodeProblem> {
        let duration_us = self.slow_disk_us(node)?;
        Some(if node.vitals.polling.is_some() {
            NodeProblem::DiskStuck { duration_us }
        } else {
            NodeProblem::Disk { duration_us, is_stalled: self.is_disk_stalled(node.id) }
        })
    }

    /// Whether an injected fault blocks all writes to a node's disk.
    pub(super) fn is_disk_stalled(&self, node: NodeId) -> bool {
        self.view.faults.iter().any(|fault| fault.disk_delay_us == Some(STALLED_US) && fault.nodes.contains(&node))
    }

    /// Whether another node follows `leader` and has had recent contact with it.
    fn is_followed(&self, leader: NodeId) -> bool {
        let has_contact = |node: &NodeView| {
            let since_us = node.vitals.since_leader_us;
            node.leader == Some(leader) && since_us.is_some_and(|since_us| since_us <= self.max_election_timeout_us)
        };
        self.reporting().any(|node| node.id != leader && has_contact(node))
    }

    /// Whether a node counts toward the leader's quorum: it is not stopped, disconnected or
    /// quarantined.
    pub(super) fn counts_toward_quorum(&self, leader: &NodeView, node: NodeId) -> bool {
        let is_gone = self.view.node(node).is_some_and(|node| self.presence(node).is_gone());
        !is_gone && self.are_connected(leader.id, node) && !self.is_quarantined(leader, node)
    }

    /// Whether a node is quarantined, according to its own report or the leader's.
    pub(super) fn is_quarantined(&self, leader: &NodeView, node: NodeId) -> bool {
        self.view.node(node).is_some_and(NodeView::is_quarantined)
            || leader.follower(node).is_some_and(|follower| !follower.counted)
    }

    /// Whether a voter can acknowledge entries of this leader.
    pub(super) fn can_acknowledge(&self, leader: &NodeView, voter: NodeId) -> bool {
        let works = |node: &NodeView| {
            self.presence(node) == Presence::Up
                && self.slow_disk_us(node).is_none()
                && !self.is_leaderless(node)
                && self.lost_entries(node).is_none()
                && self.view.hindrance(voter).is_none()
        };
        self.counts_toward_quorum(leader, voter) && self.view.node(voter).is_some_and(works)
    }

    /// Whether some node could still reach a majority if the nodes in `lost` failed.
    pub(super) fn survives(&self, leader: &NodeView, lost: &[NodeId]) -> bool {
        let rest = |voter: NodeId| !lost.contains(&voter) && self.can_acknowledge(leader, voter);
        let leads = |one: NodeId| self.view.members.is_majority(|other| rest(other) && self.are_connected(one, other));
        self.view.nodes.iter().map(|node| node.id).any(|one| rest(one) && leads(one))
    }

    /// Returns a node's disk write latency in cluster time, if it exceeds the shortest election
    /// timeout.
    pub(super) fn slow_disk_us(&self, node: &NodeView) -> Option<u64> {
        let waits_us = node.vitals.unsynced_us.map(|us| self.cluster_us(us));
        let waits_us = waits_us.filter(|_| node.vitals.polling.is_none() || self.is_reporting(node));
        let of_node = self.view.faults.iter().filter(|fault| fault.nodes.contains(&node.id));
        // A stalled disk has no finite delay. Substitute the longest election timeout, which passes
        // the filter below.
        let length_us = |us| if us == STALLED_US { self.max_election_timeout_us } else { us };
        let injected_us = of_node.filter_map(|fault| fault.disk_delay_us).map(length_us).max();
        waits_us.max(injected_us).max(self.stopped_timers_us(node)).filter(|us| *us > self.max_election_timeout_us / 2)
    }

    /// Returns a lower bound on how long a member's election timer has been blocked.
    ///
    /// The member runs its timer and waits for disk writes in the same loop. A blocked timer
    /// therefore reveals a hung disk, even when no entry can be committed.
    fn stopped_timers_us(&self, node: &NodeView) -> Option<u64> {
        let vitals = &node.vitals;
        // Only polled members with a database report both syncs and traffic.
        let is_measured = vitals.polling.is_some() && vitals.database.is_some();
        if !is_measured || node.is_learner || !self.is_reporting(node) {
            return None;
        }
        let limit_us = self.timeouts_us(STOPPED_TIMER);
        let is_silent = |peer| node.traffic_with(peer).is_some_and(|link| link.silent_us > limit_us);
        let leader = self.view.node(node.leader?).filter(|leader| self.is_reporting(leader))?;
        let is_overdue = if leader.id == node.id {
            // The member list can be stale, and a leader does not wait for members it does not track.
            let is_awaited = |voter| node.followers.is_none() || node.follower(voter).is_some();
            self.view.knows_voters() && !self.view.members.is_majority(|voter| !(is_awaited(voter) && is_silent(voter)))
        } else {
            is_silent(leader.id) || (!leader.is_leader() && leader.vitals.in_role_us? > limit_us)
        };
        (is_overdue && vitals.in_role_us? > limit_us).then_some(limit_us)
    }

    /// Whether the reports of a polled cluster are inconsistent: it has a leader, but no majority
    /// is up.
    pub(super) fn leads_without_majority(&self) -> bool {
        let is_up = |voter| self.view.node(voter).is_some_and(|node| self.presence(node) == Presence::Up);
        self.view.is_polled()
            && self.view.knows_voters()
            && self.commit_source().is_some()
            && !self.view.members.is_majority(is_up)
    }

    /// Whether the console cannot tell if a polled member is up or down.
    pub(super) fn is_state_unknown(&self, node: &NodeView) -> bool {
        (node.label.is_some() || route_error(node).is_some())
            && self.presence(node) == Presence::NoData
            && !is_lost_by_peers(node)
            && !matches!(node.failure(), Some(ConnectFailure::Reported(_)))
            && (node.indirect().is_out_of_reach
                || route_error(node).is_some()
                || is_rejected(node)
                || self.leads_without_majority())
    }

    pub(super) fn unknown_members(&self) -> Vec<NodeId> {
        self.view.nodes.iter().filter(|node| self.is_state_unknown(node)).map(|node| node.id).collect()
    }
}

/// Whether the node is running or may be running.
const fn may_run(node: &NodeView) -> bool {
    matches!(node.run_state, RunState::Running | RunState::Unreachable { .. } | RunState::Connecting)
}

/// Determines whether a node participates in the cluster.
#[must_use]
pub fn presence(view: &ClusterView, node: &NodeView) -> Presence {
    Evidence::of(view).presence(node)
}

/// Whether anything is known about the present state of the cluster.
pub(crate) fn is_known(view: &ClusterView) -> bool {
    Evidence::of(view).is_known()
}

/// Returns the number of nodes that are up, or `None` if the reports are insufficient.
#[must_use]
pub fn count_up(view: &ClusterView) -> Option<usize> {
    let evidence = Evidence::of(view);
    let is_up = |node: &&NodeView| evidence.presence(node) == Presence::Up;
    (evidence.is_known() && evidence.unknown_members().is_empty()).then(|| view.nodes.iter().filter(is_up).count())
}

/// Returns how many more nodes can fail without stopping writes, or `None` if the reports do not
/// show this.
pub(crate) fn tolerated_failures(view: &ClusterView) -> Option<usize> {
    (view.knows_voters() && count_up(view).is_some()).then(|| spare_voters(view))
}

/// Returns how many more nodes can fail, in the worst case, without stopping writes. Returns 0 if
/// there is no leader.
#[must_use]
pub fn spare_voters(view: &ClusterView) -> usize {
    let evidence = Evidence::of(view);
    let followed = || view.node(view.unreachable_leader()?.0).filter(|leader| evidence.is_followed(leader.id));
    let Some(leader) = evidence.leader().or_else(followed) else { return 0 };
    let able = |voter| evidence.can_acknowledge(leader, voter) && !evidence.has_diverged(voter);
    let voters = view.members.weakest(able);
    let by_number = voters.iter().filter(|voter| able(**voter)).count().saturating_sub(voters.len() / 2 + 1);
    // Counting voters is enough if they are all connected. If links are cut, it matters which
    // voters fail, so try the combinations.
    let is_connected = |one: NodeId, other: NodeId| evidence.are_connected(one, other) || !able(one) || !able(other);
    let is_fully_connected = voters.iter().all(|one| voters.iter().all(|other| is_connected(*one, *other)));
    if is_fully_connected || voters.len() > EXHAUSTIVE_VOTERS_MAX {
        return by_number;
    }
    let stops = |lost: &[NodeId]| !evidence.survives(leader, lost);
    (0..by_number).find(|spare| any_subset(voters, spare + 1, &mut Vec::new(), &stops)).unwrap_or(by_number)
}

/// How a set of voters compares with the majority that it needs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct QuorumMargin {
    /// The number of voters that can store entries together.
    pub available: usize,
    /// How many more voters can fail, or `None` while writes do not work.
    pub spare: Option<usize>,
}

/// Evaluates the current voters or a planned set, in which `added` is assumed to work. Returns
/// `None` if the reports are insufficient.
///
/// Only voters that one leader can reach store entries together, so what counts is the largest
/// such group.
pub(crate) fn quorum_margin(view: &ClusterView, voters: &[NodeId], added: Option<NodeId>) -> Option<QuorumMargin> {
    let tolerated = tolerated_failures(view)?;
    let evidence = Evidence::of(view);
    let is_healthy = super::verdict(view).is_healthy();
    let leader = if is_healthy { evidence.leader() } else { None };
    let mut able = voters.to_vec();
    able.retain(|voter| added == Some(*voter) || can_store(&evidence, leader, *voter));
    let available = largest_group(&evidence, &able, added, &[]);
    let majority = voters.len() / 2 + 1;
    if !is_healthy || available < majority {
        return Some(QuorumMargin { available, spare: None });
    }
    // For the present voters, a plan gives the same figure as the status line.
    if voters == view.members.voters() || voters == view.members.outgoing() {
        return Some(QuorumMargin { available, spare: Some(tolerated) });
    }
    // If links are cut, it matters which voters fail, so try the combinations.
    let stops_writes = |lost: &[NodeId]| largest_group(&evidence, &able, added, lost) < majority;
    let mut spare = 0;
    while spare < available - majority {
        if able.len() <= EXHAUSTIVE_VOTERS_MAX && any_subset(&able, spare + 1, &mut Vec::new(), &stops_writes) {
            break;
        }
        spare += 1;
    }
    Some(QuorumMargin { available, spare: Some(spare) })
}

/// Whether a voter can store entries. While writes work, the `leader` knows that best. Otherwise
/// nobody acknowledges anything, and it is enough that the voter reports or its peers hear from it.
fn can_store(evidence: &Evidence<'_>, leader: Option<&NodeView>, voter: NodeId) -> bool {
    let Some(node) = evidence.view.node(voter) else { return false };
    if let Some(leader) = leader {
        return evidence.can_acknowledge(leader, voter) && !evidence.has_diverged(voter);
    }
    let is_up = evidence.is_reporting(node) || evidence.presence(node) == Presence::Up;
    is_up && evidence.view.hindrance(voter).is_none() && !evidence.is_disk_stalled(voter)
}

/// Returns the most voters that any one of the `able` reaches, itself included, once the `lost` have failed.
fn largest_group(evidence: &Evidence<'_>, able: &[NodeId], added: Option<NodeId>, lost: &[NodeId]) -> usize {
    let mut rest = able.to_vec();
    rest.retain(|voter| !lost.contains(voter));
    let mut largest = 0;
    for center in &rest {
        // No link of the new node is cut yet, so it would seem to join the sides of a partition.
        if added == Some(*center) && able.len() > 1 {
            continue;
        }
        largest = largest.max(rest.iter().filter(|other| evidence.are_connected(*center, **other)).count());
    }
    largest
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

pub(super) fn is_lost_by_peers(node: &NodeView) -> bool {
    node.indirect().peers == Some(PeerContact::Lost)
}

/// Whether a peer reports contact with `node`. Normally the contact must be less than `lost_us`
/// old. Any age counts if the console does not expect to reach `node`, or if `node` rejects the
/// console.
pub(super) fn is_confirmed_by_peers(node: &NodeView, lost_us: u64) -> bool {
    let evidence = node.indirect();
    match evidence.peers {
        Some(PeerContact::Within(us)) => evidence.is_out_of_reach || is_rejected(node) || us < lost_us,
        Some(PeerContact::Connected) => evidence.is_out_of_reach || is_rejected(node),
        Some(PeerContact::Pending | PeerContact::Lost) | None => false,
    }
}

/// Returns the error of the route to `node`, unless its peers have lost the node too.
fn route_error(node: &NodeView) -> Option<&str> {
    let RunState::Unreachable { reason, .. } = &node.run_state else { return None };
    (node.failure() == Some(ConnectFailure::Route) && !is_lost_by_peers(node)).then_some(reason)
}

/// Returns a member that a failed proxy or port forward hides, and the error.
pub(crate) fn route_failure(view: &ClusterView) -> Option<(NodeId, &str)> {
    view.nodes.iter().find_map(|node| Some((node.id, route_error(node)?)))
}

/// Whether a member responds, but TLS or the credentials fail.
fn is_rejected(node: &NodeView) -> bool {
    node.failure().is_some_and(ConnectFailure::is_rejection)
}

/// Classifies an unreachable member by its connection error or by its peers' reports.
pub(super) fn unreachable_problem(node: &NodeView, silent_us: Option<u64>) -> Option<NodeProblem> {
    match node.failure() {
        Some(ConnectFailure::Reported(cause)) => Some(NodeProblem::Reported(cause)),
        None | Some(ConnectFailure::Route) => is_lost_by_peers(node).then_some(NodeProblem::Lost),
        Some(failure) => Some(NodeProblem::Unreachable { failure, silent_us }),
    }
}

/// Whether a member is out of this console's reach, but is up according to its peers.
pub(crate) fn is_up_by_peers(view: &ClusterView, node: &NodeView) -> bool {
    node.indirect().is_out_of_reach && Evidence::of(view).presence(node) == Presence::Up
}

/// Returns a note that names the members that are up only according to their peers.
pub(super) fn indirect_evidence_note(view: &ClusterView) -> Option<String> {
    let nodes: Vec<_> = view.nodes.iter().filter(|node| is_up_by_peers(view, node)).map(|node| node.id).collect();
    let rejection = nodes.iter().filter_map(|id| view.node(*id)).find_map(|node| match &node.run_state {
        RunState::Unreachable { reason, .. } if is_rejected(node) => {
            Some(format!(" ({}: {})", node.id, crate::util::text::safe(reason)))
        }
        _ => None,
    });
    let names = format_node_ids(&nodes);
    (!nodes.is_empty()).then(|| {
        format!(
            "only the other members confirm {names}, which this console cannot ask{}",
            rejection.unwrap_or_default()
        )
    })
}
