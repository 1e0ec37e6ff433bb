//! Analyzes past elections, restarts and outages, using the nodes' journals and the session
//! history.

use std::collections::BTreeMap;

use super::evidence::Evidence;
use super::reason::{Hold, Reason};
use crate::model::{ClusterEventKind, ClusterView, Hosting};
use crate::raft::event::StepDownReason;
use crate::raft::{EventKind, NodeId, Term};

/// Leader changes older than this, in cluster time, are ignored.
const RECENT_WINDOW_US: u64 = 120_000_000;

/// The window in which repeated elections or restarts are worth a warning.
const WARNING_WINDOW_US: u64 = 60_000_000;

/// The thresholds for a flapping warning, as (unplanned elections, window). The shorter window lets
/// the warning clear sooner after a brief burst.
const FLAPPING: [(usize, u64); 2] = [(5, WARNING_WINDOW_US), (4, 20_000_000)];

/// The number of restarts of one node within [`WARNING_WINDOW_US`] that triggers a warning.
const REPEATED_RESTARTS: usize = 3;

/// Leader changes are frequent if a process has seen at least this many, on average less than
/// [`FREQUENT_INTERVAL_US`] apart.
const FREQUENT_CHANGES: u64 = 3;
const FREQUENT_INTERVAL_US: u64 = 600_000_000;

/// The winner and the age of one election.
#[derive(Clone, Copy)]
pub(super) struct Election {
    leader: NodeId,
    pub(super) ago_us: u64,
    /// False if the election preceded the session, in which case `ago_us` is a lower bound.
    is_exact: bool,
}

impl Evidence<'_> {
    /// The events of the nodes' journals, with how long ago each happened.
    pub(super) fn journal(&self) -> impl Iterator<Item = (NodeId, &crate::raft::Event, u64)> {
        self.view.past.before.events.iter().filter_map(|earlier| match &earlier.happened.what {
            ClusterEventKind::Node { node, event } => {
                Some((*node, event, earlier.since_us.saturating_add(self.view.now_us)))
            }
            _ => None,
        })
    }

    /// All known elections, by term.
    pub(super) fn elections(&self) -> BTreeMap<Term, Election> {
        let view = self.view;
        let observed = view.past.leaders.iter().enumerate().map(|(position, led)| {
            let is_exact = position > 0 || view.session.hosting != Hosting::Attached;
            (led.term, Election { leader: led.leader, ago_us: view.now_us.saturating_sub(led.since_us), is_exact })
        });
        let won = self.journal().filter(|(_, event, _)| event.kind == EventKind::BecameLeader);
        observed
            .chain(won.map(|(leader, event, ago_us)| (event.term, Election { leader, ago_us, is_exact: true })))
            .collect()
    }

    /// Returns the age of each leader change in the window. The first known election is not a
    /// change.
    fn changes_within(&self, window_us: u64) -> Vec<u64> {
        self.elections().values().skip(1).map(|election| election.ago_us).filter(|us| *us < window_us).collect()
    }

    /// Returns the highest number of leader changes counted by any process, and that process's
    /// uptime.
    fn counted_changes(&self) -> Option<(u64, u64)> {
        let counts = self.view.nodes.iter().filter_map(|node| node.vitals.leaders_seen);
        counts.max().map(|(leaders, within_us)| (leaders.saturating_sub(1), within_us))
    }

    /// Explains recent leader changes, or reports a stable leader. Returns `None` if neither
    /// applies.
    pub(super) fn explain_leaders_change(&self) -> Option<Reason> {
        let recent = self.changes_within(RECENT_WINDOW_US);
        let counted = self.counted_changes();
        let frequent = counted.filter(|(times, us)| *times >= FREQUENT_CHANGES && us / times < FREQUENT_INTERVAL_US);
        let (times, within_us) = match frequent {
            _ if recent.len() >= 2 => (recent.len(), recent.iter().copied().max()?),
            Some((times, within_us)) => (times as usize, within_us),
            None => {
                let (_, last) = self.elections().pop_last()?;
                let leads = self.leader().is_some_and(|leader| leader.id == last.leader);
                let leader = last.leader;
                let for_us = last.ago_us;
                let at_least = !last.is_exact;
                return leads.then_some(Reason::LeaderStays { leader, for_us, at_least, counted });
            }
        };
        let reason = self.lost_terms().first().map(|(_, _, reason)| *reason);
        let missing = reason.map_or_else(|| self.election_triggers(), |reason| self.step_down_causes(reason));
        Some(Reason::LeadersChange { times, within_us, why: reason, missing })
    }

    /// Returns the link and disk problems that can trigger elections.
    fn election_triggers(&self) -> Vec<(NodeId, Hold)> {
        let disks = self.view.nodes.iter().filter_map(|node| Some((node.id, self.disk_problem(node)?)));
        disks.chain(self.broken_links(None)).collect()
    }

    /// Returns a problem if the node has restarted several times in the last minute.
    pub(super) fn restarts(&self, node: NodeId) -> Option<Hold> {
        let started = self.journal().filter(|(.., ago_us)| *ago_us < WARNING_WINDOW_US);
        let mut epochs: Vec<_> = started
            .filter_map(|(source, event, _)| match event.kind {
                EventKind::Started { epoch, .. } if source == node && epoch.0 > 1 => Some(epoch),
                EventKind::PeerRestarted { peer, epoch } if peer == node => Some(epoch),
                _ => None,
            })
            .collect();
        epochs.sort_unstable();
        epochs.dedup();
        (epochs.len() >= REPEATED_RESTARTS).then_some(Hold::Restarts { times: epochs.len() })
    }
}

/// Returns the number of recent unplanned elections, if it reaches a flapping threshold.
#[must_use]
pub fn flapping(view: &ClusterView) -> Option<usize> {
    let evidence = Evidence::of(view);
    let handed_over = EventKind::SteppedDown { why: StepDownReason::HandedOver };
    FLAPPING.into_iter().find_map(|(limit, window_us)| {
        let planned = evidence.journal().filter(|(_, event, ago_us)| event.kind == handed_over && *ago_us < window_us);
        let unplanned = evidence.changes_within(window_us).len().saturating_sub(planned.count());
        let counted = evidence.counted_changes().filter(|(_, within_us)| *within_us < window_us);
        Some(unplanned.max(counted.map_or(0, |(times, _)| times as usize))).filter(|times| *times >= limit)
    })
}
