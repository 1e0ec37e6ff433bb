//! The one model of a cluster's members and links: who is up, who reaches whom, and whether a
//! majority remains. Guards, forecasts, waits, drills, incidents and all outputs ask here.
//!
//! | file | what it decides |
//! | --- | --- |
//! | this one | which reports are current, and who leads |
//! | `members.rs` | whether a member takes part, since when it does not, and how many do |
//! | `disks.rs` | whether a member's disk keeps it from storing entries |
//! | `links.rs` | whether each direction of a link works, and whether a console has cut it |
//! | `keepalives.rs` | the same between followers, on an engine that counts keepalives |
//! | `progress.rs` | whether a member keeps up with its leader |
//! | `confirmation.rs` | whether members and links were seen to work since some moment |
//! | `quorum.rs` | whether a majority remains, now or after an operation |
//!
//! Report ages are measured against the newest report, so that a console that loses its network
//! does not diagnose a cluster failure.

mod confirmation;
mod disks;
mod keepalives;
pub(crate) mod links;
pub(crate) mod members;
mod progress;
pub(crate) mod quorum;

use std::time::Duration;

pub use self::members::Presence;
use self::members::{route_error, route_failure};
use super::timing::{LONGEST_ELECTION, Timeouts};
use super::{Backlog, ClusterView, ConnectFailure, Hosting, NodeView, RunState, TICK, impact};
use crate::model::Feature;
use crate::raft::{NodeId, Role};
use crate::util::time::ClusterDuration;

/// The real-time age at which a report is outdated. Streaming nodes report every 50 ms.
const STALE_REPORT: Duration = Duration::from_secs(1);

/// The number of poll intervals after which a polled member's report is outdated.
const STALE_REPORT_POLLS: u32 = 3;

/// What a view shows of the members and their links.
pub(crate) struct Topology<'a> {
    pub view: &'a ClusterView,
    /// Real time since the newest report of any node; `None` before the first.
    pub newest_report_age: Option<Duration>,
    /// The longest election timeout. A healthy cluster never goes longer without a leader or a
    /// commit.
    pub max_election_timeout: ClusterDuration,
    /// The age at which a report is outdated.
    pub stale_after: Duration,
    leader: Option<&'a NodeView>,
}

pub(crate) fn report_age(node: &NodeView) -> Duration {
    node.connection.as_ref().and_then(|connection| connection.age).unwrap_or_default()
}

/// Whether the node is running or may be running.
pub(crate) const fn may_run(node: &NodeView) -> bool {
    matches!(node.run_state, RunState::Running | RunState::Unreachable { .. } | RunState::Connecting)
}

impl<'a> Topology<'a> {
    pub(crate) fn of(view: &'a ClusterView) -> Self {
        let reported = view.nodes.iter().filter(|node| node.role.is_some() && may_run(node));
        let interval = view.nodes.iter().filter_map(|node| Some(node.vitals.polling.as_ref()?.interval)).max();
        let mut topology = Self {
            view,
            stale_after: STALE_REPORT.max(STALE_REPORT_POLLS * interval.unwrap_or_default()),
            newest_report_age: reported.map(report_age).min(),
            max_election_timeout: LONGEST_ELECTION.of(impact::usual_election_timeout(&view.nodes) * TICK),
            leader: None,
        };

        // Nearly every question depends on the leader, so it is found once.
        let leaders = topology.reporting().filter(|node| node.role == Some(Role::Leader));
        topology.leader = leaders.max_by_key(|node| node.term);
        topology
    }

    /// Returns a multiple of the cluster's election timeout.
    pub(crate) fn timeouts(&self, timeouts: Timeouts) -> ClusterDuration {
        timeouts.of(self.max_election_timeout / 2)
    }

    /// Whether the cluster's state is known: a node has reported recently, or all nodes are known
    /// to be stopped.
    pub(crate) fn is_known(&self) -> bool {
        let all_are_gone = || self.view.nodes.iter().all(|node| self.presence(node).is_gone());
        self.newest_report_age
            .map_or_else(|| !self.view.nodes.is_empty() && all_are_gone(), |_| self.has_current_report())
    }

    pub(crate) fn has_current_report(&self) -> bool {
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
            || view.lacks(Feature::Streaming)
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
    pub(crate) fn to_cluster(&self, real: Duration) -> ClusterDuration {
        self.view.pace.to_cluster(real)
    }

    /// Returns the cluster time between the node's report and the newest report of any node.
    pub(crate) fn report_lag(&self, node: &NodeView) -> ClusterDuration {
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
    pub(crate) fn is_reporting(&self, node: &NodeView) -> bool {
        let has_poll_failed = node.vitals.polling.is_some() && matches!(node.run_state, RunState::Unreachable { .. });
        node.role.is_some() && may_run(node) && !has_poll_failed && self.real_report_lag(node) < self.stale_after
    }

    pub(crate) fn reporting(&self) -> impl Iterator<Item = &'a NodeView> + '_ {
        self.view.nodes.iter().filter(|node| self.is_reporting(node))
    }

    /// Returns the leader with the highest term among the nodes with a current report.
    pub(crate) const fn leader(&self) -> Option<&'a NodeView> {
        self.leader
    }

    /// Returns the best source for the commit index: the leader, or the most advanced follower if
    /// the leader has no current report.
    pub(crate) fn commit_source(&self) -> Option<&'a NodeView> {
        // Use a follower only if its leader may still be leading. A leader that has stopped is not.
        // Neither is one that reports, because `self.leader()` would have returned it, nor one that
        // an injected fault has cut off from the majority.
        // Measured links cannot be asked here, because they depend on who is up, and that on this.
        let has_majority = |leader| self.view.members.is_majority(|voter| !self.view.is_parted_by_rule(leader, voter));
        let is_cut_off = |leader| !self.view.links.is_empty() && !has_majority(leader);
        let leads = |leader| match self.view.node(leader) {
            Some(leader) => may_run(leader) && !self.is_reporting(leader) && !is_cut_off(leader.id),
            None => !self.view.members.has_removed(leader),
        };
        let follows = |node: &&NodeView| node.leader.is_some_and(leads);
        self.leader().or_else(|| self.reporting().filter(follows).max_by_key(|node| (node.term, node.commit)))
    }

    /// Returns the cluster time since the leader last received a message from `node`, if known.
    pub(crate) fn silence(&self, node: NodeId) -> Option<ClusterDuration> {
        let leader = self.leader()?;
        let silence = leader.follower(node)?.silence?;

        // Messages may have arrived since a polled leader was read.
        if leader.vitals.polling.is_some() {
            return Some(silence);
        }

        // The silence has gone on since the leader's report. But if the follower has reported
        // meanwhile, it is the leader that is silent.
        let mut since = self.unheard_lag(leader);
        if let Some(follower) = self.view.node(node).filter(|it| self.is_reporting(it)) {
            since = since.min(self.report_lag(follower));
        }
        Some(silence + since)
    }

    /// Returns the cluster time since a leader was last in contact with a majority, if known.
    pub(crate) fn since_leader(&self) -> Option<ClusterDuration> {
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
    pub(crate) fn uncommitted_for(&self) -> Option<ClusterDuration> {
        let commit_source = self.commit_source()?;
        let Backlog::Waiting(since) = commit_source.vitals.backlog else { return None };
        Some(since + self.unheard_lag(commit_source))
    }
}
