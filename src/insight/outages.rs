//! Decides when each write outage began and ended, and what caused it.
//!
//! An outage begins with the fault if the console injected it, and otherwise with the last sign of a
//! working leader. It ends with the next commit. Views only show that there is an outage: the times
//! come from events wherever the members send any.

use std::collections::VecDeque;
use std::sync::Arc;

use super::diagnose::explain;
use super::diagnose::reason::{NodeProblem, Reason};
use super::evidence::{Evidence, Presence, age_us, unreachable_problem};
use super::paper_rules;
use super::verdict::{Verdict, is_electing, verdict};
use crate::model::{
    ClusterEvent, ClusterEventKind, ClusterHistory, ClusterView, Hosting, Interruption, LoggedOutage, OutagePhases,
};
use crate::raft::{Cause, Event, EventKind, Index, MessageKind, NodeId, Term};

const MARKS_MAX: usize = 256;

/// Within a term, a commit's time is recorded only if nothing was committed for this long before it.
const COMMIT_GAP_US: u64 = 40_000;

/// The shortest write pause that is recorded as an outage. Even a healthy new leader can take this
/// long to commit its first entry.
const OUTAGE_MIN_US: u64 = 50_000;

/// How far a node's reports and its events may lag behind each other.
const REPORT_SKEW_US: u64 = 150_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mark {
    Campaigned,
    /// A node campaigned because the leader asked it to.
    Transferred,
    Elected,
    /// The first commit of a term, or the first after a gap.
    Committed,
}

/// The leader in the most recent view in which writes worked.
#[derive(Clone, Copy, Debug)]
struct WorkingLeader {
    id: NodeId,
    term: Option<Term>,
    /// The time of that view.
    seen_us: u64,
    /// The last time at which the leader is known to have been in contact with a majority.
    contact_us: u64,
}

/// An outage that is over, but whose last events may not have arrived yet.
#[derive(Clone, Debug)]
struct Recovery {
    /// The time of the first view in which writes worked again.
    seen_us: u64,
    has_election_events: bool,
    /// The outage, if it fell between two views and is therefore not in the history yet.
    missed: Option<Interruption>,
}

/// Maintains the list of a session's outages.
#[derive(Clone, Debug, Default)]
pub(super) struct OutageTracker {
    marks: VecDeque<(u64, Mark)>,
    last_commit: (Term, u64),
    leader: Option<WorkingLeader>,
    /// The time of the most recent view in which writes were slow or stalled.
    blocked_us: u64,
    recovery: Option<Recovery>,
    /// The end and the phases of the outages that events have reported since the last view.
    reported: Vec<(u64, OutagePhases)>,
    /// Likewise, the outages that logs show, with their starts.
    logged: Vec<(u64, LoggedOutage)>,
}

impl OutageTracker {
    pub(super) fn record_event(&mut self, event: &ClusterEvent) {
        let at_us = event.at_us;
        let event = match &event.kind {
            ClusterEventKind::Node { event, .. } => event,
            ClusterEventKind::Outage(phases) => return self.reported.push((at_us, *phases)),
            ClusterEventKind::LeaderGone { at_least_us, cause } if *at_least_us != Some(0) => {
                return self.logged.push((at_us, LoggedOutage { at_least_us: *at_least_us, cause: cause.clone() }));
            }
            _ => return,
        };
        let mark = match event.kind {
            EventKind::BecameCandidate if is_transfer(event) => Mark::Transferred,
            EventKind::BecamePreCandidate { .. } | EventKind::BecameCandidate => Mark::Campaigned,
            EventKind::BecameLeader => Mark::Elected,
            // A follower may only be learning what the previous leader committed.
            EventKind::Committed { .. } if !is_from_leader(event) => {
                let (term, before_us) = self.last_commit;
                self.last_commit = (term.max(event.term), at_us);
                if event.term <= term && at_us < before_us.saturating_add(COMMIT_GAP_US) {
                    return;
                }
                Mark::Committed
            }
            _ => return,
        };
        if self.marks.len() == MARKS_MAX {
            self.marks.pop_front();
        }
        self.marks.push_back((at_us, mark));
    }

    /// Updates the outages in `past`, whose leaders and faults must already reflect `view`. Returns
    /// the outage that just ended, if any.
    pub(super) fn record_view(&mut self, view: &ClusterView, past: &mut ClusterHistory) -> Option<Interruption> {
        for (ended_us, phases) in std::mem::take(&mut self.reported) {
            self.adopt(ended_us, phases, view, &mut past.interruptions);
        }
        for (began_us, logged) in self.logged.drain(..) {
            let ended_us = Some(began_us.saturating_add(logged.at_least_us.unwrap_or(0)));
            past.interruptions.push(Interruption { ended_us, logged: Some(logged), ..opened(began_us, view) });
        }
        match verdict(view) {
            Verdict::Unknown { .. } => None,
            Verdict::Idle | Verdict::Ok { .. } => self.record_working(view, past),
            status @ (Verdict::Slow { .. } | Verdict::Stalled { .. }) => {
                if self.awaits_first_commit(view, past) {
                    // The new leader looked healthy only because its first entry had not waited yet.
                    let missed = self.recovery.take().and_then(|recovery| recovery.missed);
                    past.interruptions.extend(missed.filter(|outage| self.is_failover(outage.began_us)));
                }
                let ended = self.close(view, past);
                // The time before the cluster's first leader and first commit is not an outage.
                let has_committed = view.nodes.iter().any(|node| node.commit > Some(Index::ZERO));
                if past.ongoing_outage().is_some() || (has_committed && !past.leaders.is_empty()) {
                    self.record_blocked(view, status.for_us().unwrap_or(0), past);
                }
                ended
            }
        }
    }

    fn times(&self, wanted: Mark, from_us: u64) -> impl Iterator<Item = u64> {
        self.marks.iter().filter(move |(at_us, mark)| *at_us >= from_us && *mark == wanted).map(|(at_us, _)| *at_us)
    }

    /// Whether a node has campaigned since `from_us`, and no leader has asked for that.
    fn is_failover(&self, from_us: u64) -> bool {
        self.times(Mark::Campaigned, from_us).next().is_some()
            && self.times(Mark::Transferred, from_us).next().is_none()
    }

    /// Returns the last working leader, unless the console has lost sight of the cluster since.
    fn recent_leader(&self, evidence: &Evidence<'_>) -> Option<WorkingLeader> {
        let limit_us = evidence.stale_after_us + 2 * evidence.max_election_timeout_us;
        self.leader.filter(|leader| evidence.view.now_us.saturating_sub(leader.seen_us) <= limit_us)
    }

    fn record_blocked(&mut self, view: &ClusterView, waited_us: u64, past: &mut ClusterHistory) {
        let evidence = Evidence::of(view);
        let is_attached = view.session.hosting == Hosting::Attached;
        let earliest_us = last_end_us(past);
        let reported_us = view.now_us.saturating_sub(waited_us);
        self.blocked_us = view.now_us;
        let leader = self.recent_leader(&evidence);
        // Polled members do not report how long they have waited for their leader, and the others
        // stop doing so once they have a new one.
        let lost = leader.filter(|old| {
            if view.is_polled() {
                return past.ongoing_outage().is_none() && is_lost(&evidence, old.id);
            }
            let is_unreachable = view.node(old.id).is_some_and(|node| node.failure().is_some());
            view.nodes.iter().any(|node| node.term > old.term) && (is_unreachable || self.is_failover(old.contact_us))
        });
        let estimate_us = lost.map_or(reported_us, |leader| leader.contact_us.min(reported_us));
        if past.ongoing_outage().is_none() {
            let from_us = leader.map_or(estimate_us, |leader| leader.seen_us.min(estimate_us));
            let faults = past.faults.iter().filter(|fault| !is_attached && fault.ended_us.is_none());
            let fault_us = faults.map(|fault| fault.began_us).filter(|us| *us >= from_us).max();
            past.interruptions.push(opened(fault_us.unwrap_or(estimate_us).max(earliest_us), view));
        }
        let Some(open) = past.interruptions.last_mut() else { return };
        if is_attached {
            // A member that reports later than the others may know of a longer wait.
            open.began_us = open.began_us.min(estimate_us).max(earliest_us);
        }
        open.noticed_us = open.noticed_us.or_else(|| self.times(Mark::Campaigned, open.began_us).min());
        if lasting_cause(&open.view).is_none() && lasting_cause(view).is_some() {
            open.view = Arc::new(view.clone());
        }
    }

    fn record_working(&mut self, view: &ClusterView, past: &mut ClusterHistory) -> Option<Interruption> {
        let evidence = Evidence::of(view);
        let current = view.known_leader();
        let is_replaced = |old: &WorkingLeader| {
            current.is_some_and(|(id, term)| term.zip(old.term).map_or(id != old.id, |(new, old)| new > old))
        };
        if self.recovery.is_none() {
            let has_election_events = !view.is_polled() && self.leader.as_ref().is_some_and(is_replaced);
            let recovery = |missed| Recovery { seen_us: view.now_us, has_election_events, missed };
            self.recovery = if past.ongoing_outage().is_some() {
                Some(recovery(None))
            } else {
                // Without events, a failover differs from a transfer only in that the leader is gone.
                let old = self.recent_leader(&evidence).filter(is_replaced);
                old.filter(|old| {
                    (has_election_events || is_lost(&evidence, old.id)) && old.seen_us >= last_end_us(past)
                })
                .map(|old| recovery(Some(opened(old.contact_us.max(last_end_us(past)), view))))
            };
        }
        if let Some((id, term)) = current {
            let node = view.node(id).filter(|node| node.role.is_some());
            let silent_us = node.map_or(0, age_us).max(evidence.since_leader_us().unwrap_or(0));
            let contact_us = view.now_us.saturating_sub(silent_us.min(evidence.max_election_timeout_us));
            self.leader = Some(WorkingLeader { id, term, seen_us: view.now_us, contact_us });
        }
        if self.awaits_first_commit(view, past) { None } else { self.close(view, past) }
    }

    /// Whether a new leader has just appeared to work, but no event has confirmed that yet.
    fn awaits_first_commit(&self, view: &ClusterView, past: &ClusterHistory) -> bool {
        let Some(recovery) = &self.recovery else { return false };
        let began_us = recovery.missed.as_ref().or_else(|| past.ongoing_outage()).map_or(0, |outage| outage.began_us);
        let elected_us = self.times(Mark::Elected, began_us).max();
        recovery.has_election_events
            && elected_us.is_none_or(|us| self.times(Mark::Committed, us).next().is_none())
            && view.now_us < recovery.seen_us.saturating_add(REPORT_SKEW_US)
    }

    /// Ends the outage from which the cluster has recovered, if there is one.
    fn close(&mut self, view: &ClusterView, past: &mut ClusterHistory) -> Option<Interruption> {
        let Recovery { seen_us, has_election_events, missed } = self.recovery.take()?;
        let was_missed = missed.is_some();
        let mut outage = missed.or_else(|| past.interruptions.pop_if(|last| last.ended_us.is_none()))?;
        let campaign_us = outage.noticed_us.or_else(|| self.times(Mark::Campaigned, outage.began_us).min());
        outage.elected_us = self.times(Mark::Elected, outage.began_us).max();
        // The phases are unknown if the winner's campaign began before the outage, as in a transfer.
        outage.noticed_us = campaign_us.filter(|us| Some(*us) <= outage.elected_us);
        let from_us = outage.elected_us.unwrap_or(outage.began_us).max(self.blocked_us.saturating_sub(REPORT_SKEW_US));
        // Without an election, a commit while writes were still slow does not end the outage.
        let from_us = if outage.elected_us.is_some() { from_us } else { from_us.max(self.blocked_us) };
        let ended_us = self.times(Mark::Committed, from_us).min().unwrap_or(seen_us).max(from_us);
        outage.ended_us = Some(ended_us);
        let mut shortest_us = OUTAGE_MIN_US;
        if was_missed {
            let is_planned = campaign_us.is_none() || self.times(Mark::Transferred, outage.began_us).next().is_some();
            if has_election_events && is_planned {
                return None;
            }
            // A node campaigns after a random election timeout, which bounds the outage both ways.
            let timeout_us = Evidence::of(view).max_election_timeout_us;
            outage.began_us =
                outage.began_us.max(outage.noticed_us.or(outage.elected_us).unwrap_or(0).saturating_sub(timeout_us));
            shortest_us = shortest_us.max(timeout_us / 2);
        }
        if ended_us.saturating_sub(outage.began_us) < shortest_us {
            return None;
        }
        past.interruptions.push(outage.clone());
        Some(outage)
    }

    /// Makes `outages` agree with an outage event. A recording lacks some of the session's views,
    /// so a replay could otherwise arrive at another length than the session did.
    fn adopt(&mut self, ended_us: u64, phases: OutagePhases, view: &ClusterView, outages: &mut Vec<Interruption>) {
        let began_us = ended_us.saturating_sub(phases.duration_us);
        let overlaps = |own: &mut Interruption| own.began_us < ended_us && own.ended_us.is_none_or(|us| us > began_us);
        let own: Vec<_> = outages.extract_if(.., overlaps).collect();
        self.recovery.take_if(|recovery| recovery.missed.as_ref().is_some_and(|own| own.began_us < ended_us));
        let outage = Interruption {
            began_us,
            noticed_us: phases.detect_us.map(|us| began_us.saturating_add(us)),
            elected_us: phases.commit_us.map(|us| ended_us.saturating_sub(us)),
            ended_us: Some(ended_us),
            view: own.into_iter().next().map_or_else(|| Arc::new(view.clone()), |own| own.view),
            logged: None,
        };
        outages.insert(outages.partition_point(|other| other.began_us < began_us), outage);
    }
}

fn opened(began_us: u64, view: &ClusterView) -> Interruption {
    Interruption {
        began_us,
        noticed_us: None,
        elected_us: None,
        ended_us: None,
        view: Arc::new(view.clone()),
        logged: None,
    }
}

fn last_end_us(past: &ClusterHistory) -> u64 {
    past.interruptions.iter().rev().find_map(|outage| outage.ended_us).unwrap_or(0)
}

/// Whether a former leader has stopped, or has dropped out of the cluster.
fn is_lost(evidence: &Evidence<'_>, leader: NodeId) -> bool {
    evidence.view.node(leader).is_some_and(|node| {
        let has_stopped_reporting = node.role.is_some() && !evidence.is_reporting(node);
        has_stopped_reporting || evidence.presence(node) != Presence::Up
    })
}

/// Whether a leader's message caused the event.
const fn is_from_leader(event: &Event) -> bool {
    matches!(event.cause, Cause::Message { kind: MessageKind::AppendEntries | MessageKind::Heartbeat, .. })
}

pub(super) const fn is_transfer(event: &Event) -> bool {
    matches!(event.cause, Cause::Message { kind: MessageKind::TimeoutNow, .. })
}

/// Returns why writes are blocked, unless the view only shows a stage of an ordinary election.
fn lasting_cause(view: &ClusterView) -> Option<Reason> {
    // As the last report of a dead leader ages, its followers appear to be the silent ones.
    if Evidence::of(view).leader().is_some_and(|leader| leader.failure().is_some()) {
        return None;
    }
    let reason = explain(view)?.reason;
    let is_slow =
        |(_, problem): &(NodeId, NodeProblem)| matches!(problem, NodeProblem::Disk { .. } | NodeProblem::Link { .. });
    let awaits_first_commit = matches!(reason, Reason::NotReplicated { .. } | Reason::EarlierTerm { .. })
        && is_electing(view)
        && !reason.problems().iter().any(is_slow);
    (!reason.is_transient() && !awaits_first_commit).then_some(reason)
}

/// Returns what caused an outage. An election is the remedy for a lost leader, and never the cause.
pub(crate) fn outage_cause(past: &ClusterHistory, outage: &Interruption) -> Reason {
    let view = &*outage.view;
    let lost_leader = || {
        let leader = past.leaders.iter().rfind(|led| led.since_us <= outage.began_us)?;
        let evidence = Evidence::of(view);
        if evidence.leader().is_some_and(|current| current.term == Some(leader.term) && current.failure().is_none()) {
            return None;
        }
        if let Some(reason) = paper_rules::disruption(past, leader.term) {
            return Some(reason);
        }
        let leader = leader.leader;
        // A new leader counts every node as up for its first election timeout.
        let problem = view
            .node(leader)
            .and_then(|node| evidence.presence_problem(node).or_else(|| unreachable_problem(node, None)));
        Some(Reason::LeaderLost { leader, problems: problem.map(|problem| (leader, problem)).into_iter().collect() })
    };
    lasting_cause(view)
        .or_else(lost_leader)
        .or_else(|| Some(explain(view)?.reason))
        .unwrap_or(Reason::NoLeader { not_reporting: Vec::new() })
}
