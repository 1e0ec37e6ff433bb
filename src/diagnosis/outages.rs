//! Decides when each write outage began and ended.
//!
//! An outage begins with the fault if the console injected it, and otherwise with the last sign of a
//! working leader. It ends with the next commit. Views only show that there is an outage: the times
//! come from events wherever the members send any.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use super::evidence::{Evidence, is_known};
use super::outage_causes::lasting_cause;
use super::verdict::{Verdict, verdict};
use crate::model::topology::Presence;
use crate::model::topology::report_age;
use crate::model::{
    ClusterEvent, ClusterEventKind, ClusterHistory, ClusterView, Feature, Hosting, Interruption, LoggedOutage,
    OutagePhases, TICK,
};
use crate::raft::{Cause, Event, EventKind, Index, MessageKind, NodeId, Term};
use crate::util::time::{ClusterDuration, ClusterTime};

const MARKS_MAX: usize = 256;

/// Within a term, a commit's time is recorded only if nothing was committed for this long before it.
const COMMIT_GAP: ClusterDuration = ClusterDuration::from_millis(40);

/// The shortest write pause that is recorded as an outage. Even a healthy new leader can take this
/// long to commit its first entry.
const OUTAGE_MIN: ClusterDuration = ClusterDuration::from_millis(50);

/// How far a node's reports and its events may lag behind each other.
const REPORT_SKEW: ClusterDuration = ClusterDuration::from_millis(150);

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
    seen: ClusterTime,
    /// The last time at which the leader is known to have been in contact with a majority.
    contact_at: ClusterTime,
}

/// An outage that is over, but whose last events may not have arrived yet.
#[derive(Clone, Debug)]
struct Recovery {
    /// The time of the first view in which writes worked again.
    seen: ClusterTime,
    has_election_events: bool,
    /// The outage, if it fell between two views and is therefore not in the history yet.
    missed: Option<Interruption>,
}

/// Maintains the list of a session's outages.
#[derive(Clone, Debug, Default)]
pub(super) struct OutageTracker {
    marks: VecDeque<(ClusterTime, Mark)>,
    last_commit: (Term, ClusterTime),
    leader: Option<WorkingLeader>,
    /// The time of the most recent view in which writes were slow or stalled.
    blocked_at: ClusterTime,
    /// Whether the console has lost sight of the cluster since then.
    was_blind: bool,
    is_attached: bool,
    recovery: Option<Recovery>,
    /// The end and the phases of the outages that events have reported since the last view.
    reported: Vec<(ClusterTime, OutagePhases)>,
    /// Likewise, the outages that logs show, with their starts.
    logged: Vec<(ClusterTime, LoggedOutage)>,
}

impl OutageTracker {
    pub(super) fn record_event(&mut self, event: &ClusterEvent) {
        let at = event.at;
        let event = match &event.kind {
            ClusterEventKind::Node { event, .. } => event,
            ClusterEventKind::Outage(phases) => return self.reported.push((at, *phases)),
            ClusterEventKind::LeaderGone { at_least, cause } if *at_least != Some(ClusterDuration::ZERO) => {
                return self.logged.push((at, LoggedOutage { at_least: *at_least, cause: cause.clone() }));
            }
            _ => return,
        };
        // An idle cluster is looked at only once a second. A follower knows when the heartbeats stopped.
        if let (EventKind::ElectionTimeout { waited_ticks }, Some(leader)) = (&event.kind, &mut self.leader)
            && self.is_attached
            && leader.contact_at <= leader.seen
        {
            leader.contact_at = leader.contact_at.max(at.saturating_sub(*waited_ticks * TICK));
        }
        let mark = match event.kind {
            EventKind::BecameCandidate if is_transfer(event) => Mark::Transferred,
            EventKind::BecamePreCandidate { .. } | EventKind::BecameCandidate => Mark::Campaigned,
            EventKind::BecameLeader => Mark::Elected,
            // A follower may only be learning what the previous leader committed.
            EventKind::Committed { .. } if !is_from_leader(event) => {
                let (term, before) = self.last_commit;
                self.last_commit = (term.max(event.term), at);
                if event.term <= term && at < before + COMMIT_GAP {
                    return;
                }
                Mark::Committed
            }
            _ => return,
        };
        if self.marks.len() == MARKS_MAX {
            self.marks.pop_front();
        }
        self.marks.push_back((at, mark));
    }

    /// Updates the outages in `past`, whose leaders and faults must already reflect `view`. Returns
    /// the outage that just ended, if any.
    pub(super) fn record_view(&mut self, view: &ClusterView, past: &mut ClusterHistory) -> Option<Interruption> {
        self.is_attached = view.session.hosting == Hosting::Attached;
        for (ended, phases) in std::mem::take(&mut self.reported) {
            self.adopt(ended, phases, view, &mut past.interruptions);
        }
        for (began, logged) in self.logged.drain(..) {
            let ended = Some(began + logged.at_least.unwrap_or_default());
            past.interruptions.push(Interruption { ended, logged: Some(logged), ..opened(began, view) });
        }
        match verdict(view) {
            Verdict::Unknown { .. } => {
                self.was_blind |= self.is_attached && !is_known(view);
                None
            }
            Verdict::Idle | Verdict::Ok { .. } => self.record_working(view, past),
            status @ (Verdict::Slow { .. } | Verdict::Stalled { .. }) => {
                if self.awaits_first_commit(view, past) {
                    // The new leader looked healthy only because its first entry had not waited yet.
                    let missed = self.recovery.take().and_then(|recovery| recovery.missed);
                    past.interruptions.extend(missed.filter(|outage| self.is_failover(outage.began)));
                }
                let ended = self.close(view, past);
                // The time before the cluster's first leader and first commit is not an outage.
                let has_committed = view.nodes.iter().any(|node| node.commit > Some(Index::ZERO));
                if past.ongoing_outage().is_some() || (has_committed && !past.leaders.is_empty()) {
                    self.record_blocked(view, status.waited().unwrap_or_default(), past);
                }
                ended
            }
        }
    }

    fn times(&self, wanted: Mark, from: ClusterTime) -> impl Iterator<Item = ClusterTime> {
        self.marks.iter().filter(move |(at, mark)| *at >= from && *mark == wanted).map(|(at, _)| *at)
    }

    /// Whether a node has campaigned since `from`, and no leader has asked for that.
    fn is_failover(&self, from: ClusterTime) -> bool {
        self.times(Mark::Campaigned, from).next().is_some() && self.times(Mark::Transferred, from).next().is_none()
    }

    /// Returns the last working leader, unless the console has lost sight of the cluster since.
    fn recent_leader(&self, evidence: &Evidence<'_>) -> Option<WorkingLeader> {
        let limit = evidence.to_cluster(evidence.stale_after) + 2 * evidence.max_election_timeout;
        self.leader.filter(|leader| evidence.view.now.since(leader.seen) <= limit)
    }

    fn record_blocked(&mut self, view: &ClusterView, waited: ClusterDuration, past: &mut ClusterHistory) {
        let evidence = Evidence::of(view);
        let is_attached = self.is_attached;
        let earliest = last_end(past);
        let reported_at = view.now.saturating_sub(waited);
        self.blocked_at = view.now;
        self.was_blind = false;
        let leader = self.recent_leader(&evidence);
        // Polled members do not report how long they have waited for their leader, and the others
        // stop doing so once they have a new one.
        let lost = leader.filter(|old| {
            if view.lacks(Feature::Events) {
                return past.ongoing_outage().is_none() && is_lost(&evidence, old.id);
            }
            let is_unreachable = view.node(old.id).is_some_and(|node| node.failure().is_some());
            view.nodes.iter().any(|node| node.term > old.term) && (is_unreachable || self.is_failover(old.contact_at))
        });
        let mut estimate = lost.map_or(reported_at, |leader| leader.contact_at.min(reported_at));

        // A polled leader looks healthy until it steps down, up to two timeouts after it lost its followers.
        if view.lacks(Feature::Events)
            && let Some(lost_at) = majority_lost_at(&evidence)
        {
            estimate = lost_at.clamp(estimate.saturating_sub(2 * evidence.max_election_timeout), estimate);
        }
        if past.ongoing_outage().is_none() {
            let from = leader.map_or(estimate, |leader| leader.seen.min(estimate));
            let faults = past.faults().filter(|fault| !is_attached && fault.ended.is_none());
            let fault = faults.map(|fault| fault.began).filter(|began| *began >= from).max();
            past.interruptions.push(opened(fault.unwrap_or(estimate).max(earliest), view));
        }
        let Some(open) = past.interruptions.last_mut() else { return };
        if is_attached {
            // A member that reports later than the others may know of a longer wait.
            open.began = open.began.min(estimate).max(earliest);
            open.is_lower_bound = evidence.is_before_sight(open.began);
        }
        open.noticed = open.noticed.or_else(|| self.times(Mark::Campaigned, open.began).min());
        if lasting_cause(&open.view).is_none() && lasting_cause(view).is_some() {
            open.view = Arc::new(view.clone());
        }
    }

    fn record_working(&mut self, view: &ClusterView, past: &mut ClusterHistory) -> Option<Interruption> {
        // Writes have resumed at some time at which the console could not see it.
        if self.was_blind
            && let Some(open) = past.interruptions.last_mut().filter(|last| last.ended.is_none())
        {
            open.ended = Some(self.blocked_at.max(open.began));
            open.is_lower_bound = true;
        }

        let evidence = Evidence::of(view);
        let current = view.known_leader();
        let is_replaced = |old: &WorkingLeader| {
            current.is_some_and(|(id, term)| term.zip(old.term).map_or(id != old.id, |(new, old)| new > old))
        };
        if self.recovery.is_none() {
            let has_election_events = view.has(Feature::Events) && self.leader.as_ref().is_some_and(is_replaced);
            let recovery = |missed| Recovery { seen: view.now, has_election_events, missed };
            self.recovery = if past.ongoing_outage().is_some() {
                Some(recovery(None))
            } else {
                // Without events, a failover differs from a transfer only in that the leader is gone.
                let old = self.recent_leader(&evidence).filter(is_replaced);
                old.filter(|old| (has_election_events || is_lost(&evidence, old.id)) && old.seen >= last_end(past))
                    .map(|old| recovery(Some(opened(old.contact_at.max(last_end(past)), view))))
            };
        }
        if let Some((id, term)) = current {
            let node = view.node(id).filter(|node| node.role.is_some());
            let age = evidence.to_cluster(node.map_or(Duration::ZERO, report_age));
            let silence = age.max(evidence.since_leader().unwrap_or_default());
            let contact_at = view.now.saturating_sub(silence.min(evidence.max_election_timeout));
            self.leader = Some(WorkingLeader { id, term, seen: view.now, contact_at });
        }
        if self.awaits_first_commit(view, past) { None } else { self.close(view, past) }
    }

    /// Whether a new leader has just appeared to work, but no event has confirmed that yet.
    fn awaits_first_commit(&self, view: &ClusterView, past: &ClusterHistory) -> bool {
        let Some(recovery) = &self.recovery else { return false };
        let began =
            recovery.missed.as_ref().or_else(|| past.ongoing_outage()).map_or(ClusterTime::ZERO, |outage| outage.began);
        let elected = self.times(Mark::Elected, began).max();
        recovery.has_election_events
            && elected.is_none_or(|elected| self.times(Mark::Committed, elected).next().is_none())
            && view.now < recovery.seen + REPORT_SKEW
    }

    /// Ends the outage from which the cluster has recovered, if there is one.
    fn close(&mut self, view: &ClusterView, past: &mut ClusterHistory) -> Option<Interruption> {
        let Recovery { seen, has_election_events, missed } = self.recovery.take()?;
        let was_missed = missed.is_some();
        let mut outage = missed.or_else(|| past.interruptions.pop_if(|last| last.ended.is_none()))?;
        let campaign = outage.noticed.or_else(|| self.times(Mark::Campaigned, outage.began).min());
        outage.elected = self.times(Mark::Elected, outage.began).max();
        // The phases are unknown if the winner's campaign began before the outage, as in a transfer.
        outage.noticed = campaign.filter(|began| Some(*began) <= outage.elected);
        let from = outage.elected.unwrap_or(outage.began).max(self.blocked_at.saturating_sub(REPORT_SKEW));
        // Without an election, a commit while writes were still slow does not end the outage.
        let from = if outage.elected.is_some() { from } else { from.max(self.blocked_at) };
        let ended = self.times(Mark::Committed, from).min().unwrap_or(seen).max(from);
        outage.ended = Some(ended);
        let mut shortest = OUTAGE_MIN;
        if was_missed {
            let is_planned = campaign.is_none() || self.times(Mark::Transferred, outage.began).next().is_some();
            if has_election_events && is_planned {
                return None;
            }
            // A node campaigns after a random election timeout, which bounds the outage both ways.
            let timeout = Evidence::of(view).max_election_timeout;
            outage.began =
                outage.began.max(outage.noticed.or(outage.elected).unwrap_or_default().saturating_sub(timeout));
            shortest = shortest.max(timeout / 2);
        }
        if ended.since(outage.began) < shortest {
            return None;
        }
        past.interruptions.push(outage.clone());
        // The event of an outage states an exact length.
        (!outage.is_lower_bound).then_some(outage)
    }

    /// Makes `outages` agree with an outage event. A recording lacks some of the session's views,
    /// so a replay could otherwise arrive at another length than the session did.
    fn adopt(&mut self, ended: ClusterTime, phases: OutagePhases, view: &ClusterView, outages: &mut Vec<Interruption>) {
        let began = ended.saturating_sub(phases.duration);
        let overlaps = |own: &mut Interruption| own.began < ended && own.ended.is_none_or(|own_end| own_end > began);
        let own: Vec<_> = outages.extract_if(.., overlaps).collect();
        self.recovery.take_if(|recovery| recovery.missed.as_ref().is_some_and(|own| own.began < ended));
        let outage = Interruption {
            began,
            noticed: phases.detect.map(|detect| began + detect),
            elected: phases.commit.map(|commit| ended.saturating_sub(commit)),
            ended: Some(ended),
            view: own.into_iter().next().map_or_else(|| Arc::new(view.clone()), |own| own.view),
            is_lower_bound: false,
            logged: None,
        };
        outages.insert(outages.partition_point(|other| other.began < began), outage);
    }
}

fn opened(began: ClusterTime, view: &ClusterView) -> Interruption {
    Interruption {
        began,
        noticed: None,
        elected: None,
        ended: None,
        view: Arc::new(view.clone()),
        is_lower_bound: false,
        logged: None,
    }
}

fn last_end(past: &ClusterHistory) -> ClusterTime {
    past.interruptions.iter().rev().find_map(|outage| outage.ended).unwrap_or_default()
}

/// Returns the last sign of life of any absent voter, if the others are not a majority.
fn majority_lost_at(evidence: &Evidence<'_>) -> Option<ClusterTime> {
    let absent = evidence.absent_majority()?;
    absent.iter().filter_map(|(id, _)| evidence.last_contact_at(evidence.view.node(*id)?)).max()
}

/// Whether a former leader has stopped, or has dropped out of the cluster.
fn is_lost(evidence: &Evidence<'_>, leader: NodeId) -> bool {
    evidence.view.node(leader).is_some_and(|node| {
        let has_stopped_reporting = node.role.is_some() && !evidence.is_reporting(node);

        // A frozen leader is replaced before a call to it times out. One that hands over answers the next poll.
        let is_overdue = node.vitals.polling.as_ref().is_some_and(|polling| {
            let limit = evidence.to_cluster(polling.interval * 3 / 2).max(evidence.max_election_timeout / 2);
            node.is_leader() && evidence.to_cluster(report_age(node)) >= limit
        });
        has_stopped_reporting || is_overdue || evidence.presence(node) != Presence::Up
    })
}

/// Whether a leader's message caused the event.
const fn is_from_leader(event: &Event) -> bool {
    matches!(event.cause, Cause::Message { kind: MessageKind::AppendEntries | MessageKind::Heartbeat, .. })
}

pub(super) const fn is_transfer(event: &Event) -> bool {
    matches!(event.cause, Cause::Message { kind: MessageKind::TimeoutNow, .. })
}
