//! Records the leaders, outages, replication lag and timeline samples that a session observes.
//!
//! The session passes in every view and event, and the history is attached to each view. All lists
//! are bounded, and unobserved periods are left empty.

use std::collections::VecDeque;
use std::sync::Arc;

use super::diagnose::explain;
use super::evidence::Evidence;
use super::verdict::{Verdict, as_running, verdict};
use crate::model::journal::JournalPart;
use crate::model::{
    ClusterEvent, ClusterEventKind, ClusterHistory, ClusterView, EarlierEvent, Interruption, JournalHistory, Latency,
    OutagePhases, PastFault, PastLeader, PeakLag, RunState, TimelineSample,
};
use crate::raft::{EventKind, Index, NodeId};

const LEADERS_MAX: usize = 64;

const INTERRUPTIONS_MAX: usize = 16;

const MARKS_MAX: usize = 64;

/// A commit's time is recorded only if nothing was committed for this long before it.
const COMMIT_GAP_US: u64 = 100_000;

/// The shortest write pause that is recorded as an outage. Even a healthy new leader can take this
/// long to commit its first entry.
const OUTAGE_MIN_US: u64 = 50_000;

/// The cluster time covered by one timeline sample.
const SAMPLE_INTERVAL_US: u64 = 1_000_000;

/// The maximum number of timeline samples kept, which covers one hour.
const SAMPLES_MAX: usize = 3_600;

/// The maximum number of past faults kept.
const FAULTS_MAX: usize = 128;

/// The cluster time covered by the recent write statistics.
const RECENT_WINDOW_US: u64 = 60_000_000;

/// The maximum number of journal events kept. The oldest are dropped first.
const EVENTS_MAX: usize = 2_000;

/// Identical fault events within this interval count as one fault that reached several nodes.
const DUPLICATE_WINDOW_US: u64 = 1_000_000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mark {
    Campaigned,
    Elected,
    /// A commit after at least `COMMIT_GAP_US` without any commits.
    Committed,
}

/// Accumulates the history of a cluster during a session.
#[derive(Clone, Debug, Default)]
pub(crate) struct HistoryTracker {
    past: Arc<ClusterHistory>,
    marks: VecDeque<(u64, Mark)>,
    committed_us: u64,
}

fn push_bounded<T>(list: &mut Vec<T>, item: T, max: usize) {
    if list.len() == max {
        list.remove(0);
    }
    list.push(item);
}

impl HistoryTracker {
    /// Records the times of election and commit events.
    pub(crate) fn record_event(&mut self, event: &ClusterEvent) {
        let ClusterEventKind::Node { event: raft_event, .. } = &event.kind else { return };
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
    pub(crate) fn record_view(&mut self, view: &mut ClusterView) -> Option<OutagePhases> {
        self.record_leader(view);
        self.record_lags(view);
        let ended = self.record_writes(view);
        self.record_sample(view);
        self.record_faults(view);
        view.history = Arc::clone(&self.past);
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
                    lags.push(PeakLag { node, at_us: view.now_us, entries });
                }
            }
        }
    }

    fn record_writes(&mut self, view: &ClusterView) -> Option<OutagePhases> {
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
                    view: without_history(view),
                };
                push_bounded(&mut Arc::make_mut(&mut self.past).interruptions, opened, INTERRUPTIONS_MAX);
            }
        }
        None
    }

    /// Each outage stores a cluster view that explains it. Replaces the view of the current outage
    /// if `view` shows a lasting cause and the stored view does not.
    fn update_outage_cause(&mut self, view: &ClusterView) {
        let has_cause =
            |view: &ClusterView| explain(view).is_some_and(|explanation| !explanation.reason.is_transient());
        if self.past.interruptions.last().is_some_and(|open| !has_cause(&open.view)) && has_cause(view) {
            let interruptions = &mut Arc::make_mut(&mut self.past).interruptions;
            if let Some(open) = interruptions.last_mut() {
                open.view = without_history(view);
            }
        }
    }

    fn close(&mut self, now_us: u64) -> Option<OutagePhases> {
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
        if outage.duration_us < OUTAGE_MIN_US {
            Arc::make_mut(&mut self.past).interruptions.pop();
            return None;
        }
        Some(outage)
    }

    fn record_sample(&mut self, view: &ClusterView) {
        let now = sample(&as_running(view));
        let past = Arc::make_mut(&mut self.past);
        past.current_sample = match past.current_sample.take() {
            Some(open) if now.at_us / SAMPLE_INTERVAL_US <= open.at_us / SAMPLE_INTERVAL_US => Some(open.merge(&now)),
            Some(over) => {
                let samples = Arc::make_mut(&mut past.samples);
                if samples.len() == SAMPLES_MAX {
                    samples.pop_front();
                }
                samples.push_back(over);
                Some(now)
            }
            None => Some(now),
        };
    }

    /// Records when each injected fault and each node outage begins and ends.
    fn record_faults(&mut self, view: &ClusterView) {
        let texts = view.faults.iter().map(|fault| fault.text.clone());
        let gone = view.nodes.iter().filter_map(|node| match node.run_state {
            RunState::Crashed { .. }
            | RunState::Halted { .. }
            | RunState::Paused
            | RunState::Sealed
            | RunState::Unreachable { .. } => Some(format!("{} {}", node.id, node.run_state.name())),
            RunState::Connecting | RunState::Starting | RunState::Running => None,
        });
        let now: Vec<_> = texts.chain(gone).collect();
        let is_open = |fault: &&PastFault| fault.ended_us.is_none();
        let open: Vec<_> = self.past.faults.iter().filter(is_open).map(|fault| fault.text.clone()).collect();
        if now.iter().all(|text| open.contains(text)) && open.iter().all(|text| now.contains(text)) {
            return;
        }
        let faults = &mut Arc::make_mut(&mut self.past).faults;
        for fault in faults.iter_mut().filter(|fault| fault.ended_us.is_none() && !now.contains(&fault.text)) {
            fault.ended_us = Some(view.now_us);
        }
        for text in now.into_iter().filter(|text| !open.contains(text)) {
            push_bounded(faults, PastFault { text, began_us: view.now_us, ended_us: None }, FAULTS_MAX);
        }
    }

    /// Adds a node's journal, which was received at `now_unix_us`. The session started at
    /// `began_unix_us`. Later entries are skipped, because the session observed those directly.
    ///
    /// Clocks differ between machines, so `part` includes the node's current time. The difference
    /// from `now_unix_us` converts the journal's timestamps to the local clock.
    pub(crate) fn add_journal(&mut self, node: NodeId, part: JournalPart, now_unix_us: u64, began_unix_us: u64) {
        let JournalPart { now_unix_us: of_node, entries, missing } = part;
        let before = self.before();
        before.known.push(node);
        before.missing = before.missing.saturating_add(missing);
        for entry in entries {
            let unix_us = entry.unix_us.saturating_add(now_unix_us).saturating_sub(of_node);
            if unix_us < began_unix_us {
                let before_start_us = began_unix_us - unix_us;
                let event = ClusterEvent { number: 0, at_us: entry.at_us, kind: entry.kind };
                before.events.push(EarlierEvent { before_start_us, unix_us, is_last: entry.is_last, event });
            }
        }
        before.events.sort_by_key(|event| event.unix_us);
        dedup_faults(&mut before.events);
        let too_many = before.events.len().saturating_sub(EVENTS_MAX);
        before.events.drain(..too_many);
    }

    /// Records that a node keeps no journal, or runs a version without journals.
    pub(crate) fn mark_journal_missing(&mut self, node: NodeId) {
        self.before().unknown.push(node);
    }

    fn before(&mut self) -> &mut JournalHistory {
        Arc::make_mut(&mut Arc::make_mut(&mut self.past).journals)
    }
}

/// Whether any node has committed anything since it started.
fn has_committed(view: &ClusterView) -> bool {
    view.nodes.iter().any(|node| node.commit > Some(Index::ZERO))
}

/// Clones a view without its history, so that saved views do not retain earlier ones.
fn without_history(view: &ClusterView) -> Arc<ClusterView> {
    Arc::new(ClusterView { history: Arc::default(), ..view.clone() })
}

impl Evidence<'_> {
    /// Estimates the cluster time that a lagging node needs to catch up.
    pub(super) fn catches_up_in_us(&self, node: NodeId, entries: u64) -> Option<u64> {
        let most = self.view.history.lags.iter().find(|lag| lag.node == node)?;
        let elapsed_us = self.view.now_us.saturating_sub(most.at_us);
        let done = most.entries.checked_sub(entries).filter(|done| *done > 0)?;
        Some(u64::try_from(u128::from(elapsed_us) * u128::from(entries) / u128::from(done)).unwrap_or(u64::MAX))
    }
}

fn sample(view: &ClusterView) -> TimelineSample {
    let leader = view.leader();
    let verdict = verdict(view);
    let (per_second, latency) = match verdict {
        Verdict::Ok { per_second, latency } => (per_second, Some(latency)),
        Verdict::Idle => (Some(0.0), None),
        Verdict::Unknown { .. } | Verdict::Stalled { .. } | Verdict::Slow { .. } => (None, None),
    };
    let is_written = per_second.is_some_and(|per_second| per_second > 0.0);
    // Ignore the reported latency if nothing is being written, because it then describes earlier
    // writes.
    let latency = latency.filter(|_| is_written).unwrap_or_default();
    TimelineSample {
        at_us: view.now_us,
        unix_us: view.unix_us,
        writes: verdict.kind(),
        term: view.nodes.iter().filter_map(|node| node.term).max(),
        leader: leader.map(|leader| leader.id),
        per_second,
        latency,
    }
}

/// Recent write statistics across all clients.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct WriteStats {
    /// The average number of commands applied per second.
    pub per_second: f32,
    /// The median of the per-second p50 latencies, and the maximum of the per-second p99 latencies.
    pub latency: Latency,
    /// The write rate of each observed second, oldest first.
    pub rates: Vec<f32>,
}

/// Returns write statistics for the last minute of cluster time, or `None` if there were no writes.
pub(crate) fn recent_write_stats(view: &ClusterView) -> Option<WriteStats> {
    let from_us = view.now_us.saturating_sub(RECENT_WINDOW_US);
    let samples = view.history.samples.iter().rev().take_while(|sample| sample.at_us >= from_us);
    let mut samples: Vec<_> = view.history.current_sample.iter().chain(samples).collect();
    samples.reverse();
    // Samples taken during a stall have no rate and count as zero.
    let rates: Vec<_> = samples.iter().map(|sample| sample.per_second.unwrap_or(0.0)).collect();
    let per_second = rates.iter().sum::<f32>() / rates.len().max(1) as f32;
    let mut usual: Vec<_> = samples.iter().filter_map(|sample| sample.latency.p50_us).collect();
    usual.sort_unstable();
    let p50_us = usual.get(usual.len() / 2).copied();
    let p99_us = samples.iter().filter_map(|sample| sample.latency.p99_us).max();
    (per_second > 0.0).then_some(WriteStats { per_second, latency: Latency { p50_us, p99_us }, rates })
}

fn dedup_faults(events: &mut Vec<EarlierEvent>) {
    let mut recent: Vec<(u64, String)> = Vec::new();
    events.retain(|event| {
        let ClusterEventKind::Faults { message: text } = &event.event.kind else { return true };
        recent.retain(|(at, _)| event.unix_us.saturating_sub(*at) < DUPLICATE_WINDOW_US);
        let is_new = !recent.iter().any(|(_, known)| known == text);
        if is_new {
            recent.push((event.unix_us, text.clone()));
        }
        is_new
    });
}
