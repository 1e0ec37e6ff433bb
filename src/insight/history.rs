//! Records the leaders, outages, replication lag and timeline samples that a session observes.
//!
//! The session passes in every view and event, and the history is attached to each view. All lists
//! are bounded, and unobserved periods are left empty.

use std::collections::VecDeque;
use std::sync::Arc;

use super::evidence::Evidence;
use super::explain::explain;
use super::verdict::{Verdict, verdict};
use crate::model::{ClusterEvent, ClusterEventKind, ClusterView, Interruption, OutageParts, Past, PastLag, PastLeader};
use crate::raft::{EventKind, Index};

const LEADERS_MAX: usize = 64;
const INTERRUPTIONS_MAX: usize = 16;
const MARKS_MAX: usize = 64;

/// A commit's time is recorded if no other commit occurred in this preceding interval.
const COMMIT_GAP_US: u64 = 100_000;

/// Shorter write pauses are not recorded as outages. A new leader's first commit takes this long.
const OUTAGE_MIN_US: u64 = 50_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mark {
    Campaigned,
    Elected,
    /// The first commit after a while without one.
    Committed,
}

/// Accumulates the history of a cluster during a session.
#[derive(Clone, Debug, Default)]
pub struct History {
    pub(super) past: Arc<Past>,
    marks: VecDeque<(u64, Mark)>,
    committed_us: u64,
}

pub(super) fn push_bounded<T>(list: &mut Vec<T>, item: T, max: usize) {
    if list.len() == max {
        list.remove(0);
    }
    list.push(item);
}

impl History {
    /// Records the times of election and commit events.
    pub fn event(&mut self, event: &ClusterEvent) {
        let ClusterEventKind::Node { event: raft_event, .. } = &event.what else { return };
        let mark = match raft_event.kind {
            EventKind::BecamePreCandidate { .. } | EventKind::BecameCandidate => Mark::Campaigned,
            EventKind::BecameLeader => Mark::Elected,
            EventKind::Committed { .. } => {
                let before_us = std::mem::replace(&mut self.committed_us, event.at_us);
                let is_elected = self.marks.back().is_some_and(|(_, mark)| *mark == Mark::Elected);
                if !is_elected && event.at_us < before_us.saturating_add(COMMIT_GAP_US) {
                    return;
                }
                Mark::Committed
            }
            _ => return,
        };
        if self.marks.len() == MARKS_MAX {
            self.marks.pop_front();
        }
        self.marks.push_back((event.at_us, mark));
    }

    /// Records a view and attaches the history to it. Returns the outage that just ended, if any.
    pub fn see(&mut self, view: &mut ClusterView) -> Option<OutageParts> {
        self.record_leader(view);
        self.record_lags(view);
        let ended = self.record_writes(view);
        self.record_sample(view);
        self.record_faults(view);
        view.past = Arc::clone(&self.past);
        ended
    }

    fn record_leader(&mut self, view: &ClusterView) {
        let Some((leader, term)) = view.leader().and_then(|leader| Some((leader.id, leader.term?))) else { return };
        if self.past.leaders.last().is_none_or(|last| last.term < term) {
            let led = PastLeader { term, leader, since_us: view.now_us };
            push_bounded(&mut Arc::make_mut(&mut self.past).leaders, led, LEADERS_MAX);
        }
    }

    fn record_lags(&mut self, view: &ClusterView) {
        let Some(leader) = view.leader() else { return };
        let last = leader.last.map_or(0, |last| last.index.0);
        let lags =
            leader.followers.iter().flatten().filter_map(|one| Some((one.id, last.saturating_sub(one.match_index?.0))));
        for (node, entries) in lags {
            let known = self.past.lags.iter().position(|lag| lag.node == node);
            let most = known.and_then(|position| self.past.lags.get(position)).map_or(0, |lag| lag.entries);
            if (entries == 0 && known.is_some()) || entries > most {
                let lags = &mut Arc::make_mut(&mut self.past).lags;
                lags.retain(|lag| lag.node != node);
                if entries > 0 {
                    lags.push(PastLag { node, at_us: view.now_us, entries });
                }
            }
        }
    }

    fn record_writes(&mut self, view: &ClusterView) -> Option<OutageParts> {
        let is_open = self.past.interruptions.last().is_some_and(|last| last.ended_us.is_none());
        match verdict(view) {
            // Neither a stopped clock nor the time before the first leader counts as an outage.
            _ if view.stopped || self.past.leaders.is_empty() => {}
            Verdict::Unknown { .. } => {}
            Verdict::Idle | Verdict::Ok { .. } => {
                if is_open {
                    return self.close(view.now_us);
                }
            }
            Verdict::Slow { .. } | Verdict::Stalled { .. } if is_open => self.update_outage_cause(view),
            // The time before the cluster's first commit is not an outage.
            Verdict::Slow { .. } | Verdict::Stalled { .. } if !has_committed(view) => {}
            status @ (Verdict::Slow { .. } | Verdict::Stalled { .. }) => {
                let began_us = view.now_us.saturating_sub(status.for_us().unwrap_or(0));
                let opened = Interruption {
                    began_us,
                    noticed_us: None,
                    elected_us: None,
                    ended_us: None,
                    seen: without_history(view),
                };
                push_bounded(&mut Arc::make_mut(&mut self.past).interruptions, opened, INTERRUPTIONS_MAX);
            }
        }
        None
    }

    /// Replaces the view saved for the current outage if the new view shows a lasting cause.
    fn update_outage_cause(&mut self, view: &ClusterView) {
        let has_cause = |view: &ClusterView| explain(view).is_some_and(|explanation| !explanation.reason.is_passing());
        if self.past.interruptions.last().is_some_and(|open| !has_cause(&open.seen)) && has_cause(view) {
            let interruptions = &mut Arc::make_mut(&mut self.past).interruptions;
            if let Some(open) = interruptions.last_mut() {
                open.seen = without_history(view);
            }
        }
    }

    fn close(&mut self, now_us: u64) -> Option<OutageParts> {
        let marks = &self.marks;
        let open = Arc::make_mut(&mut self.past).interruptions.last_mut()?;
        let since = |from_us: u64, wanted: Mark| {
            let found = marks.iter().filter(move |(at_us, mark)| *at_us >= from_us && *mark == wanted);
            found.map(|(at_us, _)| *at_us)
        };
        open.noticed_us = since(open.began_us, Mark::Campaigned).next();
        open.elected_us = since(open.began_us, Mark::Elected).next_back();
        let from_us = open.elected_us.unwrap_or(open.began_us);
        open.ended_us = Some(since(from_us, Mark::Committed).next().unwrap_or(now_us));
        let outage = open.outage(now_us);
        if outage.for_us < OUTAGE_MIN_US {
            Arc::make_mut(&mut self.past).interruptions.pop();
            return None;
        }
        Some(outage)
    }
}

/// Whether any node has committed anything since it started.
fn has_committed(view: &ClusterView) -> bool {
    view.nodes.iter().any(|node| node.commit > Some(Index::ZERO))
}

/// Clones a view without its history, so that saved views do not retain earlier ones.
fn without_history(view: &ClusterView) -> Arc<ClusterView> {
    Arc::new(ClusterView { past: Arc::default(), ..view.clone() })
}

impl Evidence<'_> {
    /// Estimates the cluster time that a lagging node needs to catch up.
    pub(super) fn catches_up_in_us(&self, node: crate::raft::NodeId, entries: u64) -> Option<u64> {
        let most = self.view.past.lags.iter().find(|lag| lag.node == node)?;
        let took_us = self.view.now_us.saturating_sub(most.at_us);
        let done = most.entries.checked_sub(entries).filter(|done| *done > 0)?;
        Some(u64::try_from(u128::from(took_us) * u128::from(entries) / u128::from(done)).unwrap_or(u64::MAX))
    }
}
