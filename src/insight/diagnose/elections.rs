//! Analyzes past elections, restarts and outages, using the nodes' journals and the session
//! history.

use std::collections::BTreeMap;

use super::explain;
use super::reason::{NodeProblem, Reason};
use crate::insight::evidence::Evidence;
use crate::insight::outages::{is_transfer, outage_cause};
use crate::insight::verdict::{Verdict, verdict};
use crate::model::journal::unplanned_restarts;
use crate::model::{ClusterEventKind, ClusterView, FaultKind, Hosting, OutagePhases, SessionMode};
use crate::raft::event::StepDownReason;
use crate::raft::{Event, EventKind, NodeId, Term};

/// Leader changes older than this, in cluster time, are ignored.
const RECENT_WINDOW_US: u64 = 120_000_000;

/// The window in which repeated elections or restarts are worth a warning.
const WARNING_WINDOW_US: u64 = 60_000_000;

/// The thresholds for warning that the leader changes too often. Each is a number of unplanned
/// elections and a window in microseconds. The shorter window lets the warning clear sooner after a
/// brief burst.
const FLAPPING: [(usize, u64); 2] = [(5, WARNING_WINDOW_US), (4, 20_000_000)];

/// The number of restarts of one node within [`WARNING_WINDOW_US`] that triggers a warning.
const REPEATED_RESTARTS: usize = 3;

/// Leader changes count as frequent once a member's process has seen this many. They must also be
/// less than [`FREQUENT_INTERVAL_US`] apart on average.
const FREQUENT_CHANGES: u64 = 3;

const FREQUENT_INTERVAL_US: u64 = 600_000_000;

/// Members whose uptimes differ by less have seen the same elections.
const TOGETHER_US: u64 = 10_000_000;

/// The winner and the age of one election.
#[derive(Clone, Copy)]
pub(super) struct Election {
    pub(super) leader: NodeId,
    pub(super) ago_us: u64,
    /// False if the election preceded the session, in which case `ago_us` is a lower bound.
    is_exact: bool,
}

impl Evidence<'_> {
    /// The events of the nodes' journals, with how long ago each happened.
    pub(crate) fn journal(&self) -> impl Iterator<Item = (NodeId, &Event, u64)> {
        self.view.history.journals.events.iter().filter_map(|earlier| match &earlier.event.kind {
            ClusterEventKind::Node { node, event } => {
                Some((*node, event, earlier.before_start_us.saturating_add(self.view.now_us)))
            }
            _ => None,
        })
    }

    /// All known elections, by term.
    pub(super) fn elections(&self) -> BTreeMap<Term, Election> {
        let view = self.view;
        let observed = view.history.leaders.iter().enumerate().map(|(position, led)| {
            let is_exact = position > 0 || view.session.hosting != Hosting::Attached;
            (led.term, Election { leader: led.leader, ago_us: view.now_us.saturating_sub(led.since_us), is_exact })
        });
        let won = self.journal().filter(|(_, event, _)| event.kind == EventKind::BecameLeader);
        observed
            .chain(won.map(|(leader, event, ago_us)| (event.term, Election { leader, ago_us, is_exact: true })))
            .collect()
    }

    /// Returns the leader changes in the last `window_us` that this console did not see somebody
    /// provoke. The first known election does not count as a change.
    fn changes_within(&self, window_us: u64) -> BTreeMap<Term, Election> {
        let mut changes = self.elections();
        changes.pop_first();
        changes.retain(|term, election| election.ago_us < window_us && !self.is_provoked(*term));
        changes
    }

    /// Whether an election that this console saw follows from a command.
    ///
    /// A crash, a freeze or a partition explains one election when it begins, and one when it ends.
    /// Further elections are still worth a warning. A demo has no real faults, so there all elections
    /// are provoked unless an injected fault is active.
    fn is_provoked(&self, term: Term) -> bool {
        let view = self.view;
        let history = &view.history;
        let Some([previous, elected]) = history.leaders.windows(2).find(|pair| pair[1].term == term) else {
            return false;
        };
        let is_owner = view.session.mode == SessionMode::Owner;
        let between = previous.since_us..=elected.since_us;
        let mut is_impaired = false;
        for fault in &history.faults {
            let splits = matches!(fault.kind, FaultKind::Partition | FaultKind::Isolation);
            let stops = matches!(fault.kind, FaultKind::Crash | FaultKind::Freeze(_));
            if splits || (stops && (is_owner || !view.is_polled())) {
                if between.contains(&fault.began_us) || fault.ended_us.is_some_and(|us| between.contains(&us)) {
                    return true;
                }
            } else if fault.began_us <= elected.since_us && fault.ended_us.is_none_or(|us| us >= previous.since_us) {
                is_impaired = true;
            }
        }
        history.transfers.contains(&term) || (view.is_demo() && !is_impaired)
    }

    /// Each member counts the leader changes since its process started. Returns the highest count,
    /// and that member's uptime in microseconds. A member also counts a change when it finds the
    /// same leader again, so its count is limited by those of members that have run as long.
    fn counted_changes(&self) -> Option<(u64, u64)> {
        let counts: Vec<_> = self.view.nodes.iter().filter_map(|node| node.vitals.leaders_seen).collect();
        let mut highest = None;
        for (_, uptime_us) in &counts {
            let as_old = counts.iter().filter(|(_, other_us)| other_us.saturating_add(TOGETHER_US) >= *uptime_us);
            let leaders = as_old.map(|(leaders, _)| *leaders).min()?;
            highest = highest.max(Some((leaders.saturating_sub(1), *uptime_us)));
        }
        highest
    }

    /// Explains recent leader changes, or reports a stable leader. Returns `None` if neither
    /// applies.
    pub(crate) fn explain_leaders_change(&self) -> Option<Reason> {
        let recent = self.changes_within(RECENT_WINDOW_US);
        let counted = self.counted_changes();
        let frequent = counted.filter(|(times, us)| *times >= FREQUENT_CHANGES && us / times < FREQUENT_INTERVAL_US);
        let (times, within_us) = match frequent {
            _ if recent.len() >= 2 => (recent.len(), recent.values().map(|election| election.ago_us).max()?),
            Some((times, within_us)) => (times as usize, within_us),
            None => {
                let (term, last) = self.elections().pop_last()?;
                let leads = self.leader().is_some_and(|leader| leader.id == last.leader);
                let leader = last.leader;
                let for_us = last.ago_us;
                let at_least = !last.is_exact;
                let handover = self.handover(term);
                return leads.then_some(Reason::LeaderStable { leader, for_us, at_least, counted, handover });
            }
        };
        let handovers: Vec<_> = recent.keys().filter_map(|term| self.handover(*term)).collect();
        if handovers.len() == times {
            return Some(Reason::LeaderFlapping { times, within_us, cause: None, problems: Vec::new(), handovers });
        }
        let cause = self.lost_terms().first().map(|(_, _, cause)| *cause);
        let problems = cause.map_or_else(|| self.election_triggers(), |cause| self.step_down_causes(cause));
        Some(Reason::LeaderFlapping { times, within_us, cause, problems, handovers })
    }

    /// Returns the link and disk problems that can trigger elections.
    fn election_triggers(&self) -> Vec<(NodeId, NodeProblem)> {
        let disks = self.view.nodes.iter().filter_map(|node| Some((node.id, self.disk_problem(node)?)));
        disks.chain(self.broken_links(None)).collect()
    }

    /// Returns a problem if the node has restarted unexpectedly several times in the last minute.
    pub(super) fn restarts(&self, node: NodeId) -> Option<NodeProblem> {
        let events = self.view.history.journals.events.iter();
        let ages_us = events.map(|it| (&it.event.kind, it.before_start_us.saturating_add(self.view.now_us)));
        let times = unplanned_restarts(node, ages_us).into_iter().filter(|ago_us| *ago_us < WARNING_WINDOW_US).count();
        (times >= REPEATED_RESTARTS).then_some(NodeProblem::Restarts { times })
    }

    pub(super) fn explain_interrupted(&self) -> Reason {
        let view = self.view;
        if let Some(last) = view.history.interruptions.last() {
            if let Some(logged) = &last.logged {
                return Reason::LoggedOutage(logged.clone());
            }
            let mut outage = last.outage(view.now_us);
            if let (None, status @ (Verdict::Slow { .. } | Verdict::Stalled { .. })) = (last.ended_us, verdict(view)) {
                outage.duration_us = status.for_us().unwrap_or(outage.duration_us);
            }
            return Reason::Interrupted { outage, cause: Box::new(outage_cause(&view.history, last)) };
        }
        // The session records no outage until it has seen a leader, so the current stall may be
        // missing from `interruptions`.
        if let (Verdict::Stalled { for_us }, false) = (verdict(view), view.stopped) {
            let for_us = for_us.unwrap_or(view.now_us);
            return interrupted(
                OutagePhases { duration_us: for_us, detect_us: None, elect_us: None, commit_us: None },
                view,
            );
        }
        let earlier = self.leaderships().windows(2).rev().find_map(|pair| self.outage_between(pair[0], pair[1]));
        earlier.unwrap_or(Reason::NeverInterrupted {
            for_us: view.now_us,
            has_journals: !view.history.journals.known.is_empty(),
        })
    }

    /// Returns all known leaders, oldest first. Followers' journals are also used, because a
    /// leader's own journal may be unavailable.
    fn leaderships(&self) -> Vec<Leadership> {
        let mut by_term = BTreeMap::new();
        for (node, event, ago_us) in self.journal() {
            let leader = match event.kind {
                EventKind::BecameLeader
                | EventKind::SteppedDown { why: StepDownReason::LostQuorum | StepDownReason::DiskStalled } => node,
                EventKind::BecameFollower { leader: Some(leader) } => leader,
                _ => continue,
            };
            by_term.entry(event.term).or_insert(Leadership { leader, term: event.term, ago_us });
        }
        if let Some(observed) = self.view.history.leaders.first() {
            let ago_us = self.view.now_us.saturating_sub(observed.since_us);
            by_term.entry(observed.term).or_insert(Leadership { leader: observed.leader, term: observed.term, ago_us });
        }
        by_term.into_values().collect()
    }

    /// Returns the outage between two consecutive leaders, or `None` for a leadership transfer.
    fn outage_between(&self, old: Leadership, new: Leadership) -> Option<Reason> {
        let mut began_ago_us = new.ago_us;
        let mut cause = None;
        for (node, event, ago_us) in self.journal().filter(|(_, event, _)| (old.term..=new.term).contains(&event.term))
        {
            let is_old_leader = node == old.leader && ago_us <= old.ago_us;
            // Writes may have stopped some time before this event. Estimate how much earlier.
            let earlier_us = match event.kind {
                EventKind::SteppedDown { why: StepDownReason::HandedOver }
                    if is_old_leader && (event.term, new.term) == (old.term.next(), old.term.next()) =>
                {
                    return None;
                }
                EventKind::BecameCandidate if is_transfer(event) && event.term == new.term => return None,
                EventKind::SteppedDown { why: reason @ (StepDownReason::LostQuorum | StepDownReason::DiskStalled) }
                    if is_old_leader && event.term == old.term =>
                {
                    cause = Some(reason);
                    if reason == StepDownReason::LostQuorum { self.max_election_timeout_us } else { 0 }
                }
                EventKind::Started { .. } if is_old_leader => 0,
                EventKind::BecameCandidate if event.term > old.term && !is_transfer(event) => {
                    self.max_election_timeout_us / 2
                }
                _ => continue,
            };
            began_ago_us = began_ago_us.max(ago_us.saturating_add(earlier_us));
        }
        Some(Reason::InterruptedEarlier {
            at_least_us: began_ago_us - new.ago_us,
            ended_ago_us: new.ago_us,
            old_leader: old.leader,
            cause,
            new_leader: new.leader,
            term: new.term,
        })
    }
}

/// Returns the number of recent unplanned elections, if it reaches a flapping threshold.
pub(crate) fn flapping(view: &ClusterView) -> Option<usize> {
    let evidence = Evidence::of(view);
    FLAPPING.into_iter().find_map(|(limit, window_us)| {
        let unplanned =
            evidence.changes_within(window_us).keys().filter(|term| evidence.handover(**term).is_none()).count();
        let counted = evidence.counted_changes().filter(|(_, within_us)| *within_us < window_us);
        Some(unplanned.max(counted.map_or(0, |(times, _)| times as usize))).filter(|times| *times >= limit)
    })
}

/// The start of one leader's term.
#[derive(Clone, Copy)]
struct Leadership {
    leader: NodeId,
    term: Term,
    ago_us: u64,
}

fn interrupted(outage: OutagePhases, view: &ClusterView) -> Reason {
    let explanation =
        explain(view).map_or(Reason::NoLeader { not_reporting: Vec::new() }, |explanation| explanation.reason);
    Reason::Interrupted { outage, cause: Box::new(explanation) }
}
