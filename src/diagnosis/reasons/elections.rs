//! Analyzes past elections, restarts and outages, using the nodes' journals and the session
//! history.

use std::collections::BTreeMap;

use super::reason::{NodeProblem, Reason};
use crate::diagnosis::Kind;
use crate::diagnosis::evidence::Evidence;
use crate::diagnosis::outage_causes::outage_cause;
use crate::diagnosis::outages::is_transfer;
use crate::diagnosis::verdict::{Verdict, verdict};
use crate::model::journal::unplanned_restarts;
use crate::model::{
    ClusterEventKind, ClusterView, FaultKind, Feature, Hosting, InjectedKind, OutagePhases, SessionMode,
};
use crate::raft::event::StepDownReason;
use crate::raft::{Event, EventKind, NodeId, Term};
use crate::util::time::ClusterDuration;

/// Leader changes older than this, in cluster time, are ignored.
const RECENT_WINDOW: ClusterDuration = ClusterDuration::from_secs(120);

/// The window in which repeated elections or restarts are worth a warning.
pub(crate) const WARNING_WINDOW: ClusterDuration = ClusterDuration::from_secs(60);

/// The thresholds for warning that the leader changes too often. Each is a number of unplanned
/// elections and a window. The shorter window lets the warning clear sooner after a brief burst.
const FLAPPING: [(usize, ClusterDuration); 2] = [(5, WARNING_WINDOW), (4, ClusterDuration::from_secs(20))];

/// The number of restarts of one node within [`WARNING_WINDOW`] that triggers a warning.
const REPEATED_RESTARTS: usize = 3;

/// Leader changes count as frequent once a member's process has seen this many. They must also be
/// less than [`FREQUENT_INTERVAL`] apart on average.
const FREQUENT_CHANGES: u64 = 3;

const FREQUENT_INTERVAL: ClusterDuration = ClusterDuration::from_secs(600);

/// Members whose uptimes differ by less have seen the same elections.
const STARTED_TOGETHER: ClusterDuration = ClusterDuration::from_secs(10);

/// The winner and the age of one election.
#[derive(Clone, Copy)]
pub(super) struct Election {
    pub(super) leader: NodeId,
    pub(super) ago: ClusterDuration,
    /// False if the election preceded the session, in which case `ago` is a lower bound.
    is_exact: bool,
}

impl Evidence<'_> {
    /// The events of the nodes' journals, with how long ago each happened.
    pub(crate) fn journal(&self) -> impl Iterator<Item = (NodeId, &Event, ClusterDuration)> {
        self.view.history.journals.events.iter().filter_map(|earlier| match &earlier.event.kind {
            ClusterEventKind::Node { node, event } => Some((*node, event, earlier.ago(self.view.now))),
            _ => None,
        })
    }

    /// All known elections, by term.
    pub(super) fn elections(&self) -> BTreeMap<Term, Election> {
        let view = self.view;
        let observed = view.history.leaders.iter().enumerate().map(|(position, led)| {
            let is_exact = position > 0 || view.session.hosting != Hosting::Attached;
            (led.term, Election { leader: led.leader, ago: view.now.since(led.since), is_exact })
        });
        let won = self.journal().filter(|(_, event, _)| event.kind == EventKind::BecameLeader);
        observed.chain(won.map(|(leader, event, ago)| (event.term, Election { leader, ago, is_exact: true }))).collect()
    }

    /// Returns the leader changes in the last `window` that this console did not see somebody
    /// provoke. The first known election does not count as a change.
    fn changes_within(&self, window: ClusterDuration) -> BTreeMap<Term, Election> {
        let mut changes = self.elections();
        changes.pop_first();
        changes.retain(|term, election| election.ago < window && !self.is_provoked(*term));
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
        let between = previous.since..=elected.since;
        let mut is_impaired = false;
        for fault in history.faults() {
            let splits = matches!(fault.kind, FaultKind::Injected(InjectedKind::Partition | InjectedKind::Isolation));
            let stops = matches!(fault.kind, FaultKind::Found(Kind::Down | Kind::Paused));
            if splits || (stops && (is_owner || view.has(Feature::Events))) {
                if between.contains(&fault.began) || fault.ended.is_some_and(|ended| between.contains(&ended)) {
                    return true;
                }
            } else if fault.began <= elected.since && fault.ended.is_none_or(|ended| ended >= previous.since) {
                is_impaired = true;
            }
        }
        history.transfers.contains(&term) || (view.is_demo() && !is_impaired)
    }

    /// Each member counts the leader changes since its process started. Returns the highest count,
    /// and that member's uptime. A member also counts a change when it finds the same leader again,
    /// so its count is limited by those of members that have run as long.
    fn counted_changes(&self) -> Option<(u64, ClusterDuration)> {
        let counts: Vec<_> = self.view.nodes.iter().filter_map(|node| node.vitals.leaders_seen).collect();
        let mut highest = None;
        for (_, uptime) in &counts {
            let as_old = counts.iter().filter(|(_, other)| *other + STARTED_TOGETHER >= *uptime);
            let leaders = as_old.map(|(leaders, _)| *leaders).min()?;
            highest = highest.max(Some((leaders.saturating_sub(1), *uptime)));
        }
        highest
    }

    /// Explains recent leader changes, or reports a stable leader. Returns `None` if neither
    /// applies.
    pub(crate) fn explain_leaders_change(&self) -> Option<Reason> {
        let recent = self.changes_within(RECENT_WINDOW);
        let counted = self.counted_changes();
        let frequent =
            counted.filter(|(times, within)| *times >= FREQUENT_CHANGES && *within / *times < FREQUENT_INTERVAL);
        let (times, within) = match frequent {
            _ if recent.len() >= 2 => (recent.len(), recent.values().map(|election| election.ago).max()?),
            Some((times, within)) => (times as usize, within),
            None => {
                let (term, last) = self.elections().pop_last()?;
                let leads = self.leader().is_some_and(|leader| leader.id == last.leader);
                let leader = last.leader;
                let lasted = last.ago;
                let at_least = !last.is_exact;
                let handover = self.handover(term);
                return leads.then_some(Reason::LeaderStable { leader, lasted, at_least, counted, handover });
            }
        };
        let handovers: Vec<_> = recent.keys().filter_map(|term| self.handover(*term)).collect();
        if handovers.len() == times {
            return Some(Reason::LeaderFlapping { times, within, cause: None, problems: Vec::new(), handovers });
        }
        let cause = self.lost_terms().first().map(|(_, _, cause)| *cause);
        let problems = cause.map_or_else(|| self.election_triggers(), |cause| self.step_down_causes(cause));
        Some(Reason::LeaderFlapping { times, within, cause, problems, handovers })
    }

    /// Returns the link and disk problems that can trigger elections.
    fn election_triggers(&self) -> Vec<(NodeId, NodeProblem)> {
        let disks = self.view.nodes.iter().filter_map(|node| Some((node.id, self.disk_problem(node)?)));
        disks.chain(self.broken_links(None)).collect()
    }

    /// Returns a problem if the node has restarted unexpectedly several times in the last minute.
    pub(super) fn restarts(&self, node: NodeId) -> Option<NodeProblem> {
        let events = self.view.history.journals.events.iter();
        let ages = events.map(|it| (&it.event.kind, it.ago(self.view.now)));
        let times = unplanned_restarts(node, ages).into_iter().filter(|ago| *ago < WARNING_WINDOW).count();
        (times >= REPEATED_RESTARTS).then_some(NodeProblem::Restarts { times })
    }

    pub(super) fn explain_interrupted(&self) -> Reason {
        let view = self.view;
        if let Some(last) = view.history.interruptions.last() {
            if let Some(logged) = &last.logged {
                return Reason::LoggedOutage(logged.clone());
            }
            let mut outage = last.outage(view.now);
            if let (None, status @ (Verdict::Slow { .. } | Verdict::Stalled { .. })) = (last.ended, verdict(view)) {
                outage.duration = status.waited().unwrap_or(outage.duration);
            }
            let cause = Box::new(outage_cause(&view.history, last));
            return Reason::Interrupted { outage, cause, is_lower_bound: last.is_lower_bound };
        }
        // The session records no outage until it has seen a leader, so the current stall may be
        // missing from `interruptions`.
        if let (Verdict::Stalled { lasted, .. }, false) = (verdict(view), view.stopped) {
            let lasted = lasted.unwrap_or_else(|| view.now.since_start());
            return interrupted(OutagePhases { duration: lasted, detect: None, elect: None, commit: None }, view);
        }
        let earlier = self.leaderships().windows(2).rev().find_map(|pair| self.outage_between(pair[0], pair[1]));
        earlier.unwrap_or_else(|| Reason::NeverInterrupted {
            lasted: view.now.since_start(),
            has_journals: !view.history.journals.known.is_empty(),
        })
    }

    /// Returns all known leaders, oldest first. Followers' journals are also used, because a
    /// leader's own journal may be unavailable.
    fn leaderships(&self) -> Vec<Leadership> {
        let mut by_term = BTreeMap::new();
        for (node, event, ago) in self.journal() {
            let leader = match event.kind {
                EventKind::BecameLeader
                | EventKind::SteppedDown { why: StepDownReason::LostQuorum | StepDownReason::DiskStalled } => node,
                EventKind::BecameFollower { leader: Some(leader) } => leader,
                _ => continue,
            };
            by_term.entry(event.term).or_insert(Leadership { leader, term: event.term, ago });
        }
        if let Some(observed) = self.view.history.leaders.first() {
            let ago = self.view.now.since(observed.since);
            by_term.entry(observed.term).or_insert(Leadership { leader: observed.leader, term: observed.term, ago });
        }
        by_term.into_values().collect()
    }

    /// Returns the outage between two consecutive leaders, or `None` for a leadership transfer.
    fn outage_between(&self, old: Leadership, new: Leadership) -> Option<Reason> {
        let mut began_ago = new.ago;
        let mut cause = None;
        for (node, event, ago) in self.journal().filter(|(_, event, _)| (old.term..=new.term).contains(&event.term)) {
            let is_old_leader = node == old.leader && ago <= old.ago;
            // Writes may have stopped some time before this event. Estimate how much earlier.
            let earlier = match event.kind {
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
                    if reason == StepDownReason::LostQuorum { self.max_election_timeout } else { ClusterDuration::ZERO }
                }
                EventKind::Started { .. } if is_old_leader => ClusterDuration::ZERO,
                EventKind::BecameCandidate if event.term > old.term && !is_transfer(event) => {
                    self.max_election_timeout / 2
                }
                _ => continue,
            };
            began_ago = began_ago.max(ago + earlier);
        }
        Some(Reason::InterruptedEarlier {
            at_least: began_ago.saturating_sub(new.ago),
            ended_ago: new.ago,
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
    FLAPPING.into_iter().find_map(|(limit, window)| {
        let unplanned =
            evidence.changes_within(window).keys().filter(|term| evidence.handover(**term).is_none()).count();
        let counted = evidence.counted_changes().filter(|(_, within)| *within < window);
        Some(unplanned.max(counted.map_or(0, |(times, _)| times as usize))).filter(|times| *times >= limit)
    })
}

/// The start of one leader's term.
#[derive(Clone, Copy)]
struct Leadership {
    leader: NodeId,
    term: Term,
    ago: ClusterDuration,
}

fn interrupted(outage: OutagePhases, view: &ClusterView) -> Reason {
    let explanation = Evidence::of(view).obstacle().cloned().unwrap_or(Reason::NoLeader { not_reporting: Vec::new() });
    Reason::Interrupted {
        outage,
        cause: Box::new(explanation),
        is_lower_bound: view.session.hosting == Hosting::Attached,
    }
}
