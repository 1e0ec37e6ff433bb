//! Decides whether a cluster accepts writes.
//!
//! The verdict depends on the commits of all clients, not on this console's contact with the
//! leader. The first matching case applies, where E is the longest election timeout.
//!
//! Unknown: no node has reported for one second or three polls, or the reports cannot distinguish
//! idle from stalled. If a majority is known to be stopped, the verdict is stalled instead.
//!
//! Stalled: no write can commit until something changes, an alarm blocks writes, an entry has
//! waited for more than 5 E, there has been no leader for more than 2 E, or the leader's state
//! machine is seconds behind.
//!
//! Slow: an entry has waited for more than E, there is no leader, or the leader has not yet
//! committed an entry.
//!
//! Idle: no entry is pending, and no command was applied in the last two seconds.
//!
//! Ok: none of the above applies.

use std::borrow::Cow;
use std::fmt;
use std::time::Duration;

use super::evidence::{Evidence, count_up};
use super::paper_rules::irreplaceable_leader;
use super::reasons::entries::{apply_lag, first_of_own_term};
use super::reasons::reason::NodeProblem;
use crate::model::timing::{COMMIT_STALL, LEADERLESS_STALL};
use crate::model::{
    AlarmKind, Backlog, Cause, ClusterView, Feature, Hosting, Latency, NodeView, Pace, ReadProbe, RunState, VerdictKind,
};
use crate::raft::NodeId;
use crate::util::time::{ClusterDuration, ClusterTime, Span};
use crate::util::units::{age, rate};

/// Durations shorter than this are not displayed.
const DISPLAYED_DURATION_MIN: ClusterDuration = ClusterDuration::from_millis(50);

/// Whether a cluster accepts writes.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Verdict {
    /// The reports do not show the current write status.
    Unknown {
        /// The time since the last report, if there was one.
        silence: Option<Duration>,
    },
    /// Writes cannot be committed.
    Stalled {
        /// The duration of the stall in cluster time, if known.
        lasted: Option<ClusterDuration>,
        /// Whether it began before the console could see it.
        is_lower_bound: bool,
    },
    /// Writes are delayed or are waiting for a new leader.
    Slow {
        /// The cluster time for which the oldest entry has waited or the cluster has had no leader.
        lasted: ClusterDuration,
    },
    /// The cluster can commit, but no client is writing.
    Idle,
    Ok {
        /// The commands applied per second of cluster time across all clients, if the leader
        /// reports that.
        per_second: Option<f32>,
        /// The cluster time from proposing a command to applying it.
        latency: Latency,
    },
}

impl Verdict {
    /// Returns the variant without its fields.
    pub(crate) const fn kind(self) -> VerdictKind {
        match self {
            Self::Unknown { .. } => VerdictKind::Unknown,
            Self::Stalled { .. } => VerdictKind::Stalled,
            Self::Slow { .. } => VerdictKind::Slow,
            Self::Idle => VerdictKind::Idle,
            Self::Ok { .. } => VerdictKind::Ok,
        }
    }

    /// Returns the name used in text and JSON output.
    #[must_use]
    pub const fn name(self) -> &'static str {
        self.kind().name()
    }

    /// Returns how long writes have been slow or stalled, unless that is unknown or negligible.
    pub(crate) fn waited(self) -> Option<ClusterDuration> {
        let lasted = match self {
            Self::Stalled { lasted, .. } => lasted,
            Self::Slow { lasted } => Some(lasted),
            Self::Unknown { .. } | Self::Idle | Self::Ok { .. } => None,
        };
        lasted.filter(|lasted| *lasted >= DISPLAYED_DURATION_MIN)
    }

    /// Returns the time to show after the verdict's name. It is real time for `Unknown`, and cluster
    /// time otherwise.
    pub(crate) fn displayed_us(self) -> Option<u64> {
        match self {
            Self::Unknown { silence } => {
                silence.map(Span::micros).filter(|us| *us >= DISPLAYED_DURATION_MIN.as_micros())
            }
            _ => self.waited().map(Span::micros),
        }
    }

    /// Whether a write submitted now is expected to succeed without delay.
    #[must_use]
    pub const fn is_healthy(self) -> bool {
        matches!(self, Self::Idle | Self::Ok { .. })
    }
}

/// Formats the verdict, as in `ok, 50/s`, `idle` or `stalled for 4.2s`.
impl fmt::Display for Verdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())?;
        match self {
            Self::Ok { per_second: Some(per_second), .. } if *per_second > 0.0 => {
                write!(f, ", {}/s", rate(*per_second))
            }
            Self::Stalled { is_lower_bound: true, .. } => {
                self.displayed_us().map_or(Ok(()), |us| write!(f, " for at least {}", age(us)))
            }
            _ => self.displayed_us().map_or(Ok(()), |us| write!(f, " for {}", age(us))),
        }
    }
}

/// Decides whether the cluster accepts writes.
#[must_use]
pub fn verdict(view: &ClusterView) -> Verdict {
    Evidence::of(view).verdict()
}

fn verdict_from_reports(evidence: &Evidence<'_>) -> Verdict {
    let view = evidence.view;
    let since = evidence.since_leader();
    let is_lower_bound = view.history.outage_began().is_none_or(|began| evidence.is_before_sight(began))
        && view.session.hosting == Hosting::Attached;
    if evidence.is_known_stopped() {
        return Verdict::Stalled { lasted: since.filter(|_| !view.stopped), is_lower_bound };
    }
    if !evidence.has_current_report() {
        return Verdict::Unknown { silence: evidence.newest_report_age };
    }
    if view.engine.is_traced() && view.nodes.iter().all(|node| node.commit.is_none()) {
        // Logs show roles, and nothing about writes.
        return Verdict::Unknown { silence: None };
    }
    if view.alarms.iter().any(|alarm| alarm.kind.stops_writes())
        || evidence.leader_fails_requests()
        || evidence.stalled_leader().is_some()
    {
        return Verdict::Stalled { lasted: None, is_lower_bound };
    }
    // Treat an unknown waiting time as zero. This cannot make the cluster look healthy, because
    // `Idle` and `Ok` need further evidence below.
    let waited = evidence.uncommitted_for().unwrap_or_default();
    let has_leader = evidence.commit_source().is_some_and(|source| !is_given_up(evidence, source));
    let leaderless = since.unwrap_or_default();
    let max_election_timeout = evidence.max_election_timeout;
    if !evidence.could_commit()
        || evidence.lacks_disk_quorum()
        || evidence.absent_majority().is_some()
        || leaderless > evidence.timeouts(LEADERLESS_STALL)
        || waited > evidence.timeouts(COMMIT_STALL)
    {
        return Verdict::Stalled { lasted: Some(waited.max(leaderless)), is_lower_bound };
    }
    if view.lacks(Feature::Streaming) && !has_leader && since.is_none() {
        // No member reports whether it has a leader.
        return Verdict::Unknown { silence: None };
    }
    // A new leader is not known to work until it commits its first entry.
    let is_new = waited > ClusterDuration::ZERO
        && evidence.leader().is_some_and(|leader| first_of_own_term(leader) > leader.commit);
    let lacks_majority = |leader| !view.members.is_majority(|voter| evidence.can_acknowledge(leader, voter));
    let waits_for_start = view.nodes.iter().any(|node| node.run_state == RunState::Starting)
        && evidence.leader().is_some_and(lacks_majority);
    if !has_leader || is_new || waits_for_start || leaderless > max_election_timeout || waited > max_election_timeout {
        return Verdict::Slow { lasted: waited.max(leaderless) };
    }
    let Some(commit_source) = evidence.commit_source() else { return Verdict::Unknown { silence: None } };
    let vitals = &commit_source.vitals;
    // A native node counts applied commands only while it leads, so ignore the rate of a native
    // follower.
    let per_second = vitals.applied_per_second.filter(|_| vitals.polling.is_some() || evidence.leader().is_some());
    let is_written = per_second.is_some_and(|per_second| per_second > 0.0);
    let is_served = || evidence.reporting().any(|node| node.vitals.read_probe == Some(ReadProbe::Ok));
    // A leader of an older release raises no alarm about its backlog.
    if !is_written && evidence.leader().is_some_and(|leader| leader.native.is_some() && apply_lag(leader).is_some()) {
        return Verdict::Slow { lasted: ClusterDuration::ZERO };
    }
    // Without any index, writes cannot be seen, so the cluster must not be called idle.
    let has_polled_index =
        vitals.polling.is_some() && view.nodes.iter().any(|node| node.applied.or(node.commit).is_some());
    match (vitals.backlog, &vitals.read_probe) {
        (_, Some(ReadProbe::Waiting { lasted })) if !is_written && !is_served() => Verdict::Slow { lasted: *lasted },
        (Backlog::Unknown, _) if !is_written && !is_served() => Verdict::Unknown { silence: None },
        _ if waited == ClusterDuration::ZERO && !is_written && (per_second.is_some() || has_polled_index) => {
            Verdict::Idle
        }
        _ => Verdict::Ok { per_second, latency: vitals.apply_latency },
    }
}

/// Whether both the console and the members that it still reaches have lost a leader whose last
/// report is recent.
fn is_given_up(evidence: &Evidence<'_>, leader: &NodeView) -> bool {
    leader.failure().is_some()
        && !evidence.is_followed(leader.id)
        && evidence.reporting().any(|node| node.failure().is_none())
}

/// Returns the view as if the cluster's clock were running. This keeps the dashboard from showing a
/// stopped clock as an outage.
pub(crate) fn as_running(view: &ClusterView) -> Cow<'_, ClusterView> {
    if !view.stopped {
        return Cow::Borrowed(view);
    }
    let mut view = ClusterView { stopped: false, ..view.clone() };
    // Nodes do not change while the clock is stopped, so their last reports are still current.
    for connection in view.nodes.iter_mut().filter(|node| node.is_running()).filter_map(|node| node.connection.as_mut())
    {
        connection.age = connection.age.and(Some(Duration::ZERO));
    }
    Cow::Owned(view)
}

/// Whether writes are merely waiting for a normal election to finish.
#[must_use]
pub fn is_electing(view: &ClusterView) -> bool {
    let evidence = Evidence::of(view);
    let is_in_time = match verdict_from_reports(&evidence) {
        Verdict::Slow { .. } => true,
        // In a cluster that the console started, it knows all faults. It can therefore predict that
        // an election will succeed, even if writes have already stalled.
        Verdict::Stalled { lasted: Some(lasted), .. } => {
            view.session.hosting != Hosting::Attached && lasted <= evidence.timeouts(COMMIT_STALL)
        }
        _ => false,
    };
    is_in_time
        && match evidence.leader().filter(|_| evidence.could_commit()) {
            Some(leader) => !evidence.lacks_disk_quorum() && first_of_own_term(leader) > leader.commit,
            None if irreplaceable_leader(view).is_some() => false,
            None => view.unreachable_leader().is_none() && view.nodes.iter().any(|node| evidence.can_win(node.id)),
        }
}

impl Evidence<'_> {
    pub(super) fn verdict(&self) -> Verdict {
        *self.verdict.get_or_init(|| {
            // The nodes' timers restart with each leader, so take the duration from the outage. Only the
            // nodes know the length of an outage that began before the session.
            let began = self.view.history.outage_began().filter(|began| *began > ClusterTime::ZERO);
            match (verdict_from_reports(self), began.map(|began| self.view.now.since(began))) {
                (Verdict::Slow { .. }, Some(lasted)) => Verdict::Slow { lasted },
                (Verdict::Stalled { lasted: Some(_), is_lower_bound }, lasted @ Some(_)) => {
                    Verdict::Stalled { lasted, is_lower_bound }
                }
                (verdict, _) => verdict,
            }
        })
    }

    /// Whether an attached console had its first reports only at about this time, or later.
    pub(super) fn is_before_sight(&self, at: ClusterTime) -> bool {
        self.view.session.hosting == Hosting::Attached && at.since_start() <= self.to_cluster(self.stale_after)
    }

    /// Returns the leader if its state machine is so far behind that clients time out.
    pub(super) fn stalled_leader(&self) -> Option<&NodeView> {
        self.leader()
            .filter(|leader| leader.applied < leader.commit && self.has_alarm(leader.id, &AlarmKind::Unapplied))
    }

    /// Whether client requests to the leader fail. Raft replication may still work.
    pub(super) fn leader_fails_requests(&self) -> bool {
        let is_leader = |node| self.leader().is_some_and(|leader| leader.id == node);
        self.view
            .alarms
            .iter()
            .any(|alarm| alarm.kind == AlarmKind::Reported(Cause::RequestsFail) && is_leader(alarm.about))
    }

    /// Whether stalled disks leave the leader without a majority.
    pub(super) fn lacks_disk_quorum(&self) -> bool {
        let hangs = |id| {
            let is_stuck = |node: &NodeView| {
                node.vitals.polling.is_some() && self.slow_disk_latency(node) > Some(self.max_election_timeout)
            };
            self.is_disk_stalled(id) || self.view.node(id).is_some_and(is_stuck)
        };
        let can_write = |leader: &NodeView| {
            let counts = |voter| voter == leader.id || self.counts_toward_quorum(leader, voter);
            self.view.members.is_majority(|voter| counts(voter) && !hangs(voter))
        };
        self.view.nodes.iter().any(|node| hangs(node.id))
            && self.view.knows_voters()
            && self.leader().is_some_and(|leader| !can_write(leader))
    }

    /// Whether commits are certainly impossible, because the clock is stopped or too few nodes run.
    pub(super) fn is_known_stopped(&self) -> bool {
        let has_ended = |node| self.view.node(node).is_some_and(|node| self.presence(node).is_gone());
        self.view.stopped
            || (!self.view.members.voters().is_empty() && !self.view.members.is_majority(|node| !has_ended(node)))
    }

    /// Returns the absent voters if there is no leader and no reachable majority. The list is empty
    /// if the console does not know which members vote.
    pub(super) fn absent_majority(&self) -> Option<Vec<(NodeId, NodeProblem)>> {
        if self.commit_source().is_some() {
            return None;
        }
        let is_overdue = self.since_leader().is_some_and(|since| since > self.max_election_timeout);
        if !self.view.knows_voters() {
            return is_overdue.then(Vec::new);
        }
        let voters = self.view.nodes.iter().filter(|node| !node.is_learner && self.is_absent(node));
        let absent: Vec<_> = voters.filter_map(|member| Some((member.id, self.presence_problem(member)?))).collect();
        (!self.view.members.is_majority(|voter| absent.iter().all(|(node, _)| *node != voter))).then_some(absent)
    }

    /// Whether a majority of the voters count toward the leader's quorum. Without a leader, returns
    /// whether any active node is connected to a majority.
    pub(super) fn could_commit(&self) -> bool {
        let members = &self.view.members;
        match self.leader() {
            _ if !self.view.knows_voters() => true,
            Some(leader) => members.is_majority(|voter| voter == leader.id || self.counts_toward_quorum(leader, voter)),
            None => self.view.nodes.iter().any(|node| self.reaches_majority(node.id)),
        }
    }
}

/// Like [`Verdict::displayed_us`], but falls back on the session history.
pub(crate) fn unhealthy_us(view: &ClusterView) -> Option<u64> {
    let status = verdict(view);
    let began = view.history.outage_began().filter(|_| !status.is_healthy());
    status.displayed_us().or_else(|| began.map(|began| view.now.since(began).as_micros()))
}

/// Whether the cluster is healthy, has no client activity and runs in real time.
#[must_use]
pub fn is_idle(view: &ClusterView) -> bool {
    view.pace == Pace::REAL && is_quiet(view)
}

/// Whether the cluster is healthy and inactive, so that only timers and heartbeat counts change.
pub(crate) fn is_quiet(view: &ClusterView) -> bool {
    view.is_still() && verdict(view) == Verdict::Idle && count_up(view) == Some(view.nodes.len())
}
