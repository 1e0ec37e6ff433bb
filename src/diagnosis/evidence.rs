//! Determines which nodes are up and which node leads.
//!
//! The launcher's knowledge of a process takes priority, then the leader's contact with the node,
//! then this console's connection. A node that responds to its leader is up even if the console
//! cannot reach it. A node that responds only to the console is not up.
//!
//! Report ages are measured against the newest report, so that a console that loses its network
//! does not diagnose a cluster failure.

use std::cell::OnceCell;
use std::time::Duration;

use super::reasons::reason::{NodeProblem, Reason};
use super::verdict::Verdict;
use crate::model::TICK;
use crate::model::timing::{LONGEST_ELECTION, STOPPED_TIMER, Timeouts};
use crate::model::{
    Backlog, ClusterView, ConnectFailure, Hosting, NodeView, PeerContact, ReadProbe, RunState, STALLED, impact,
};
use crate::raft::{NodeId, Role, format_node_ids};
use crate::util::time::ClusterDuration;

/// The real-time age at which a report is outdated. Streaming nodes report every 50 ms.
const STALE_REPORT: Duration = Duration::from_secs(1);

/// The number of poll intervals after which a polled member's report is outdated.
const STALE_REPORT_POLLS: u32 = 3;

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
    pub(super) const fn is_gone(self) -> bool {
        matches!(self, Self::Paused | Self::Sealed | Self::Down | Self::Halted)
    }
}

/// A cluster view together with the time thresholds used to interpret its reports.
pub(super) struct Evidence<'a> {
    pub(super) view: &'a ClusterView,
    /// Real time since the newest report of any node; `None` before the first.
    pub(super) newest_report_age: Option<Duration>,
    /// The longest election timeout. A healthy cluster never goes longer without a leader or a
    /// commit.
    pub(super) max_election_timeout: ClusterDuration,
    /// The age at which a report is outdated.
    pub(super) stale_after: Duration,
    /// The verdict on writes and its reason. Each is decided once, when it is first needed.
    pub(super) verdict: OnceCell<Verdict>,
    pub(super) reason: OnceCell<Reason>,
}

pub(super) fn report_age(node: &NodeView) -> Duration {
    node.connection.as_ref().and_then(|connection| connection.age).unwrap_or_default()
}

impl<'a> Evidence<'a> {
    pub(super) fn of(view: &'a ClusterView) -> Self {
        let reported = view.nodes.iter().filter(|node| node.role.is_some() && may_run(node));
        let interval = view.nodes.iter().filter_map(|node| Some(node.vitals.polling.as_ref()?.interval)).max();
        Self {
            view,
            verdict: OnceCell::new(),
            reason: OnceCell::new(),
            stale_after: STALE_REPORT.max(STALE_REPORT_POLLS * interval.unwrap_or_default()),
            newest_report_age: reported.map(report_age).min(),
            max_election_timeout: LONGEST_ELECTION.of(impact::usual_election_timeout(&view.nodes) * TICK),
        }
    }

    /// Returns a multiple of the cluster's election timeout.
    pub(super) fn timeouts(&self, timeouts: Timeouts) -> ClusterDuration {
        timeouts.of(self.max_election_timeout / 2)
    }

    /// Whether the cluster's state is known: a node has reported recently, or all nodes are known
    /// to be stopped.
    pub(super) fn is_known(&self) -> bool {
        let all_are_gone = || self.view.nodes.iter().all(|node| self.presence(node).is_gone());
        self.newest_report_age
            .map_or_else(|| !self.view.nodes.is_empty() && all_are_gone(), |_| self.has_current_report())
    }

    pub(super) fn has_current_report(&self) -> bool {
        self.newest_report_age.is_some_and(|age| age < self.stale_after)
            && self.reporting().next().is_some()
            && !self.is_hidden_by_route()
            && !self.is_still_connecting()
            && !self.is_connecting_again()
            && self.view.session.lockout.is_none()
    }

    /// Whether a console that has just attached to our own nodes has yet to hear from the leader or
    /// from a majority. Over a slow route, the first connections take seconds.
    fn is_still_connecting(&self) -> bool {
        const CONNECTING_TIME_MAX: Duration = Duration::from_secs(20);
        let view = self.view;
        if view.session.hosting != Hosting::Attached
            || view.is_polled()
            || view.real_now.since_start() > CONNECTING_TIME_MAX
        {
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

    /// Whether a console that had lost all members has heard again from only a minority. Those may be
    /// the ones that are cut off, and connections come back one by one.
    fn is_connecting_again(&self) -> bool {
        const RECONNECTING_TIME: ClusterDuration = ClusterDuration::from_secs(6);
        let view = self.view;
        let is_known = |node: &NodeView| self.is_reporting(node) || node.failure() == Some(ConnectFailure::Refused);
        view.history.blind_at.is_some_and(|at| view.now < at + RECONNECTING_TIME)
            && !view.members.is_majority(|voter| view.node(voter).is_some_and(is_known))
    }

    /// Whether a failed route leaves too few members in sight to judge the cluster.
    fn is_hidden_by_route(&self) -> bool {
        let is_visible = |voter| self.view.node(voter).is_none_or(|node| route_error(node).is_none());
        route_failure(self.view).is_some() && !self.view.members.is_majority(is_visible)
    }

    /// Returns the real time between the node's report and the newest report of any node.
    fn real_report_lag(&self, node: &NodeView) -> Duration {
        report_age(node).saturating_sub(self.newest_report_age.unwrap_or_default())
    }

    /// Converts a duration from real time to cluster time.
    pub(super) fn to_cluster(&self, real: Duration) -> ClusterDuration {
        self.view.pace.to_cluster(real)
    }

    /// Returns the cluster time between the node's report and the newest report of any node.
    pub(super) fn report_lag(&self, node: &NodeView) -> ClusterDuration {
        self.to_cluster(self.real_report_lag(node))
    }

    /// Like [`Self::report_lag`], but only since a follower last heard from the node. If one has, it is
    /// the report that is late, and not the node.
    fn unheard_lag(&self, node: &NodeView) -> ClusterDuration {
        let mut lag = self.report_lag(node);
        for follower in self.view.nodes.iter().filter(|it| it.id != node.id && it.leader == Some(node.id)) {
            if let (Some(since), None) = (follower.vitals.since_leader, &follower.vitals.polling) {
                lag = lag.min(since + self.report_lag(follower));
            }
        }
        lag
    }

    /// Whether a node's last report is current. A single failed poll invalidates a polled report.
    pub(super) fn is_reporting(&self, node: &NodeView) -> bool {
        let has_poll_failed = node.vitals.polling.is_some() && matches!(node.run_state, RunState::Unreachable { .. });
        node.role.is_some() && may_run(node) && !has_poll_failed && self.real_report_lag(node) < self.stale_after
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
        // Neither is one that reports, because `self.leader()` would have returned it, nor one that
        // an injected fault has cut off from the majority.
        let has_majority = |leader| self.view.members.is_majority(|voter| self.view.are_connected(leader, voter));
        let is_cut_off = |leader| !self.view.links.is_empty() && !has_majority(leader);
        let leads = |leader| match self.view.node(leader) {
            Some(leader) => may_run(leader) && !self.is_reporting(leader) && !is_cut_off(leader.id),
            None => !self.view.members.has_removed(leader),
        };
        let follows = |node: &&NodeView| node.leader.is_some_and(leads);
        self.leader().or_else(|| self.reporting().filter(follows).max_by_key(|node| (node.term, node.commit)))
    }

    /// Returns the cluster time since the leader last received a message from `node`, if known.
    pub(super) fn silence(&self, node: NodeId) -> Option<ClusterDuration> {
        let leader = self.leader()?;
        let silence = leader.follower(node)?.silence?;
        // Add the time since the leader's report, unless the leader is polled. Messages may have
        // arrived since the last poll.
        let since = if leader.vitals.polling.is_some() { ClusterDuration::ZERO } else { self.unheard_lag(leader) };
        Some(silence + since)
    }

    /// Returns the cluster time since a leader was last in contact with a majority, if known.
    pub(super) fn since_leader(&self) -> Option<ClusterDuration> {
        let since = |node: &NodeView| {
            let since = node.vitals.since_leader?;
            Some(since + self.unheard_lag(node))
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
    pub(super) fn uncommitted_for(&self) -> Option<ClusterDuration> {
        let commit_source = self.commit_source()?;
        let Backlog::Waiting(since) = commit_source.vitals.backlog else { return None };
        Some(since + self.unheard_lag(commit_source))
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
        match self.silence(node.id) {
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
    pub(super) fn has_not_joined(&self, node: &NodeView) -> bool {
        node.label.as_ref().is_some_and(|label| label.pending_address.is_some())
            && !self.is_reporting(node)
            && !self.has_peer_contact(node)
    }

    /// Whether a polled member has been without a leader for longer than an election takes.
    pub(super) fn is_leaderless(&self, node: &NodeView) -> bool {
        let is_overdue = node.vitals.since_leader.is_some_and(|since| since > self.max_election_timeout);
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
        if limits.sync.is_none()
            && let Some(latency) = self.slow_median(node)
        {
            return Some(NodeProblem::SlowSync { latency, is_p99: false });
        }
        let latency = node.vitals.sync.p99.filter(|p99| *p99 > limits.max_sync())?;
        Some(NodeProblem::SlowSync { latency, is_p99: true })
    }

    /// Returns the median time of a member's recent syncs, if it is too long for its election timeout.
    pub(super) fn slow_median(&self, node: &NodeView) -> Option<Duration> {
        node.vitals
            .recent_sync
            .filter(|median| self.to_cluster(*median) >= self.max_election_timeout / 2 / SLOW_SYNC_FRACTION)
    }

    /// Returns a problem if a disk write on the node takes longer than the election timeout.
    pub(super) fn blocked_disk_problem(&self, node: &NodeView) -> Option<NodeProblem> {
        let duration = self.slow_disk_latency(node)?;
        Some(if node.vitals.polling.is_some() {
            NodeProblem::DiskStuck { duration }
        } else {
            NodeProblem::Disk { duration, is_stalled: self.is_disk_stalled(node.id) }
        })
    }

    /// Whether an injected fault blocks all writes to a node's disk.
    pub(super) fn is_disk_stalled(&self, node: NodeId) -> bool {
        self.view.faults.iter().any(|fault| fault.disk_delay == Some(STALLED) && fault.nodes.contains(&node))
    }

    /// Whether another node follows `leader` and has had recent contact with it.
    fn is_followed(&self, leader: NodeId) -> bool {
        let has_contact = |node: &NodeView| {
            let since = node.vitals.since_leader;
            node.leader == Some(leader) && since.is_some_and(|since| since <= self.max_election_timeout)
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
                && self.slow_disk_latency(node).is_none()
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
    pub(super) fn slow_disk_latency(&self, node: &NodeView) -> Option<ClusterDuration> {
        let waited = node.vitals.unsynced_for.map(|real| self.to_cluster(real));
        let waited = waited.filter(|_| node.vitals.polling.is_none() || self.is_reporting(node));
        let of_node = self.view.faults.iter().filter(|fault| fault.nodes.contains(&node.id));
        // A stalled disk has no finite delay. Substitute the longest election timeout, which passes
        // the filter below.
        let length = |delay| if delay == STALLED { self.max_election_timeout } else { delay };
        let injected = of_node.filter_map(|fault| fault.disk_delay).map(length).max();
        waited
            .max(injected)
            .max(self.timers_stopped_for(node))
            .filter(|latency| *latency > self.max_election_timeout / 2)
    }

    /// Returns a lower bound on how long a member's election timer has been blocked.
    ///
    /// The member runs its timer and waits for disk writes in the same loop. A blocked timer
    /// therefore reveals a hung disk, even when no entry can be committed.
    fn timers_stopped_for(&self, node: &NodeView) -> Option<ClusterDuration> {
        let vitals = &node.vitals;
        // Only polled members with a database report both syncs and traffic.
        let is_measured = vitals.polling.is_some() && vitals.database.is_some();
        if !is_measured || node.is_learner || !self.is_reporting(node) {
            return None;
        }
        let limit = self.timeouts(STOPPED_TIMER);
        let is_silent = |peer| node.traffic_with(peer).is_some_and(|link| link.silence > limit);
        let leader = self.view.node(node.leader?).filter(|leader| self.is_reporting(leader))?;
        let is_overdue = if leader.id == node.id {
            // The member list can be stale, and a leader does not wait for members it does not track.
            let is_awaited = |voter| node.followers.is_none() || node.follower(voter).is_some();
            self.view.knows_voters() && !self.view.members.is_majority(|voter| !(is_awaited(voter) && is_silent(voter)))
        } else {
            is_silent(leader.id) || (!leader.is_leader() && leader.vitals.in_role_for? > limit)
        };
        (is_overdue && vitals.in_role_for? > limit).then_some(limit)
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
    if !view.knows_voters() || count_up(view).is_none() {
        return None;
    }
    // The leader hears from a voter that this console cannot read, but the other voters may not.
    let evidence = Evidence::of(view);
    let is_unread = |node: &NodeView| evidence.presence(node) == Presence::Up && !evidence.is_reporting(node);
    let spare = spare_voters(view);
    (spare == 0 || !view.nodes.iter().any(|node| !node.is_learner && is_unread(node))).then_some(spare)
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
    let is_healthy = evidence.verdict().is_healthy();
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

/// Whether a peer reports contact with `node`. Normally the contact must be less than `lost`
/// old. Any age counts if the console does not expect to reach `node`, or if `node` rejects the
/// console.
pub(super) fn is_confirmed_by_peers(node: &NodeView, lost: ClusterDuration) -> bool {
    let evidence = node.indirect();
    match evidence.peers {
        Some(PeerContact::Within(within)) => evidence.is_out_of_reach || is_rejected(node) || within < lost,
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
pub(super) fn unreachable_problem(node: &NodeView, silence: Option<ClusterDuration>) -> Option<NodeProblem> {
    match node.failure() {
        Some(ConnectFailure::Reported(cause)) => Some(NodeProblem::Reported(cause)),
        None | Some(ConnectFailure::Route) => is_lost_by_peers(node).then_some(NodeProblem::Lost),
        Some(failure) => Some(NodeProblem::Unreachable { failure, silence }),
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
