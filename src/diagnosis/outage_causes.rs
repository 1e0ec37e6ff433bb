//! Decides what caused a write outage.
//!
//! One view from early in an outage often shows only its first symptom. The incidents are confirmed
//! later, and dated back, so they are the better witness. An election is the remedy for a lost leader,
//! and never the cause.

use std::collections::BTreeSet;

use super::evidence::{Evidence, unreachable_problem};
use super::paper_rules;
use super::reasons::reason::{NodeProblem, Reason};
use super::verdict::is_electing;
use crate::model::kind::{Course, Kind, Role};
use crate::model::{ClusterHistory, ClusterView, FaultKind, Hosting, Incident, InjectedKind, Interruption, PastLeader};
use crate::raft::NodeId;
use crate::util::time::{ClusterDuration, ClusterTime};

/// By how much the beginning of an incident can be dated too late. Probes are sent once in this time.
const DATING_ERROR: ClusterDuration = ClusterDuration::from_secs(1);

/// What some incidents have cost a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Cost {
    /// Too few voters were left for a majority.
    Majority,
    /// The leader stopped working, or was replaced.
    Leader,
    /// The leader stayed, but it or every majority was slow.
    Time,
}

impl Cost {
    pub(super) const fn words(self) -> &'static str {
        match self {
            Self::Majority => "no majority was left",
            Self::Leader => "the leader was lost",
            Self::Time => "writes waited",
        }
    }
}

/// The incidents that an outage is due to.
pub(crate) struct Culprits<'a> {
    /// In the order of their beginnings. Alarms that only repeat one of them come last.
    pub incidents: Vec<&'a Incident>,
    pub cost: Cost,
}

/// Whether an incident can keep a member from leading.
fn impairs(incident: &Incident) -> bool {
    match incident.kind {
        // The node's own state is another incident.
        FaultKind::Injected(kind) => kind != InjectedKind::TimedCrash,
        FaultKind::Found(Kind::Restarts | Kind::RouteDown) => false,
        FaultKind::Found(Kind::Silent) => true,
        FaultKind::Found(kind) => kind.row().role == Role::Fault && !kind.is_about_writes(),
    }
}

/// Whether it takes a member out of the majority. One that is merely slow still counts.
fn disables(incident: &Incident) -> bool {
    incident.finding().is_none_or(|kind| kind.row().course == Course::Clear || kind == Kind::DiskStuck)
}

fn leader_before<'a>(past: &'a ClusterHistory, outage: &Interruption) -> Option<&'a PastLeader> {
    past.leaders.iter().rfind(|led| led.since <= outage.began)
}

/// Returns the leader with whose election an outage ended, if there was one.
pub(crate) fn leader_after<'a>(past: &'a ClusterHistory, outage: &Interruption) -> Option<&'a PastLeader> {
    // A polled leader is seen a little late, unless its election belongs to the next outage.
    let ended = outage.ended?;
    let next = past.interruptions.iter().map(|other| other.began).find(|began| *began >= ended);
    let until = (ended + DATING_ERROR).min(next.unwrap_or(ClusterTime::MAX));
    past.leaders.iter().rfind(|led| led.since > outage.began && led.since <= until)
}

/// Whether too few voters for a majority are free of these incidents. A link or a partition counts as
/// one member, because the others may continue.
fn leave_no_majority(incidents: &[&Incident], view: &ClusterView) -> bool {
    let affected: BTreeSet<NodeId> = incidents.iter().filter_map(|it| it.members.first().copied()).collect();
    view.knows_voters() && !view.members.is_majority(|voter| !affected.contains(&voter))
}

pub(crate) fn culprits<'a>(past: &'a ClusterHistory, outage: &Interruption) -> Culprits<'a> {
    let end = outage.ended.unwrap_or(ClusterTime::MAX);
    let mut overlapping: Vec<_> = past.incidents.iter().collect();
    overlapping.retain(|it| it.ended.is_none_or(|ended| ended >= outage.began));
    overlapping.retain(|it| it.began.saturating_sub(DATING_ERROR) <= end);
    overlapping.sort_by_key(|it| it.began);
    let impairing: Vec<_> = overlapping.iter().copied().filter(|it| impairs(it)).collect();

    let disabling: Vec<_> = impairing.iter().copied().filter(|it| disables(it) && it.began <= end).collect();
    if leave_no_majority(&disabling, &outage.view) {
        return Culprits { incidents: disabling, cost: Cost::Majority };
    }

    // The other members' faults had no part in a failover.
    let leader = leader_before(past, outage).map(|led| led.leader);
    let mut incidents = impairing.clone();
    incidents.retain(|it| leader.is_some_and(|leader| it.members.contains(&leader)));
    let is_replaced = outage.elected.is_some() || leader_after(past, outage).is_some();
    if is_replaced || incidents.iter().any(|it| disables(it)) {
        return Culprits { incidents, cost: Cost::Leader };
    }

    // A leader waits for slow followers only if it needs one of them.
    if leave_no_majority(&impairing, &outage.view) {
        incidents = impairing;
    }

    // A node raises an alarm of its own about a disk that has become slow.
    let slow_disks: Vec<_> = incidents.iter().copied().filter(|it| it.finding() == Some(Kind::SlowDisk)).collect();
    for alarm in overlapping.into_iter().filter(|it| it.finding() == Some(Kind::DiskAlarm)) {
        if slow_disks.iter().any(|disk| disk.members == alarm.members && disk.began <= alarm.began) {
            incidents.push(alarm);
        }
    }
    Culprits { incidents, cost: Cost::Time }
}

/// Returns what caused an outage.
pub(crate) fn outage_cause(past: &ClusterHistory, outage: &Interruption) -> Reason {
    let Culprits { mut incidents, cost } = culprits(past, outage);
    if cost != Cost::Majority
        && let Some(handover) = handover(past, outage)
    {
        return handover;
    }

    // A console that runs the cluster has made each fault, and its views show them at once.
    let seen = cause_in_view(past, outage);
    if incidents.is_empty() || outage.view.session.hosting != Hosting::Attached {
        return seen;
    }

    // The view has the error with which the leader was lost. Only its return can tell more.
    let is_told_later = incidents.iter().any(|it| it.run_end.is_some() || it.is_same_process);
    let has_error = matches!(&seen, Reason::LeaderLost { problems, .. } if !problems.is_empty());
    if cost == Cost::Leader && has_error && !is_told_later {
        return seen;
    }

    incidents.retain(|it| impairs(it));
    Reason::Incidents { cost, texts: incidents.into_iter().map(Incident::describe).collect() }
}

fn handover(past: &ClusterHistory, outage: &Interruption) -> Option<Reason> {
    let (old, new) = leader_before(past, outage).zip(leader_after(past, outage))?;
    is_transfer(past, old, new).then_some(Reason::HandedOver { from: old.leader, to: new.leader })
}

fn is_transfer(past: &ClusterHistory, old: &PastLeader, new: &PastLeader) -> bool {
    new.term == old.term.next() && past.transfers.contains(&new.term)
}

/// Returns the member to which a leader handed over just before it stopped running.
pub(crate) fn successor_at_stop(past: &ClusterHistory, stop: &Incident) -> Option<NodeId> {
    let is_its_handover = |[old, new]: &&[PastLeader; 2]| {
        is_transfer(past, old, new) && stop.members == [old.leader] && new.since.abs_diff(stop.began) <= DATING_ERROR
    };
    let [_, new] = past.leaders.array_windows().find(is_its_handover)?;
    stop.is_run_state().then_some(new.leader)
}

fn cause_in_view(past: &ClusterHistory, outage: &Interruption) -> Reason {
    let view = &*outage.view;
    lasting_cause(view)
        .or_else(|| lost_leader(past, outage))
        .or_else(|| Evidence::of(view).obstacle().cloned())
        .unwrap_or(Reason::NoLeader { not_reporting: Vec::new() })
}

fn lost_leader(past: &ClusterHistory, outage: &Interruption) -> Option<Reason> {
    let view = &*outage.view;
    let led = leader_before(past, outage)?;
    let evidence = Evidence::of(view);
    if evidence.leader().is_some_and(|current| current.term == Some(led.term) && current.failure().is_none()) {
        return None;
    }
    if let Some(reason) = paper_rules::disruption(past, led.term) {
        return Some(reason);
    }

    // A new leader counts every node as up for its first election timeout.
    let leader = led.leader;
    let problem =
        view.node(leader).and_then(|node| evidence.presence_problem(node).or_else(|| unreachable_problem(node, None)));
    Some(Reason::LeaderLost { leader, problems: problem.map(|problem| (leader, problem)).into_iter().collect() })
}

/// Returns why writes are blocked, unless the view only shows a stage of an ordinary election.
pub(super) fn lasting_cause(view: &ClusterView) -> Option<Reason> {
    // As the last report of a dead leader ages, its followers appear to be the silent ones.
    let evidence = Evidence::of(view);
    if evidence.leader().is_some_and(|leader| leader.failure().is_some()) {
        return None;
    }
    let reason = evidence.obstacle()?.clone();
    let is_slow =
        |(_, problem): &(NodeId, NodeProblem)| matches!(problem, NodeProblem::Disk { .. } | NodeProblem::Link { .. });
    let awaits_first_commit = matches!(reason, Reason::NotReplicated { .. } | Reason::EarlierTerm { .. })
        && is_electing(view)
        && !reason.problems().iter().any(is_slow);
    (!reason.is_transient() && !awaits_first_commit).then_some(reason)
}
