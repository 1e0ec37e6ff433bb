//! Records the leaders, outages, replication lag and timeline samples that a session observes.
//!
//! The session passes in every view and event, and the history is attached to each view. All lists
//! are bounded, and unobserved periods are left empty.

use std::sync::Arc;
use std::time::Duration;

use super::evidence::{Evidence, is_known};
use super::incidents::Records;
use super::outages::OutageTracker;
use super::paper_rules;
use super::verdict::{Verdict, as_running, is_electing, verdict};
use crate::model::journal::{JournalPart, is_notable};
use crate::model::{
    ClusterEvent, ClusterEventKind, ClusterHistory, ClusterView, EarlierEvent, Hosting, Interruption, JournalHistory,
    Latency, PastLeader, PeakLag, TimelineSample, VerdictKind,
};
use crate::model::{Feature, JournalEnd};
use crate::raft::{EventKind, NodeId};
use crate::util::time::{ClusterDuration, ClusterTime, UnixTime};

const LEADERS_MAX: usize = 64;

const INTERRUPTIONS_MAX: usize = 64;

/// The cluster time covered by one timeline sample.
const SAMPLE_INTERVAL: ClusterDuration = ClusterDuration::from_secs(1);

/// The maximum number of timeline samples kept, which covers one hour.
const SAMPLES_MAX: usize = 3_600;

/// Beyond this number, the oldest incidents that have ended are dropped.
const INCIDENTS_MAX: usize = 512;

/// How many of the newest events are kept of each journal.
const LATEST_MAX: usize = 64;

/// The maximum number of journal events kept. The oldest are dropped first.
const EVENTS_MAX: usize = 2_000;

/// Identical fault events within this interval count as one fault that reached several nodes.
const DUPLICATE_WINDOW: Duration = Duration::from_secs(1);

/// Accumulates the history of a cluster during a session.
#[derive(Clone, Debug, Default)]
pub(crate) struct HistoryTracker {
    past: Arc<ClusterHistory>,
    outages: OutageTracker,
    incidents: Records,
    /// The lines that a recording of an earlier release lacks.
    missing_lines: Vec<ClusterEvent>,
    keeps_all: bool,
}

fn keep_newest<T>(list: &mut Vec<T>, max: usize) {
    list.drain(..list.len().saturating_sub(max));
}

impl HistoryTracker {
    /// Creates a tracker that keeps all leaders, outages and faults, since a recording is bounded.
    pub(crate) fn for_replay() -> Self {
        Self { keeps_all: true, ..Self::default() }
    }

    /// Records the times of elections, commits and crashes.
    pub(crate) fn record_event(&mut self, event: &ClusterEvent) {
        self.outages.record_event(event);
        self.incidents.record_event(event);
        match &event.kind {
            ClusterEventKind::Node { node, event: won } if won.kind == EventKind::BecameLeader => {
                let led = PastLeader { term: won.term, leader: *node, since: event.at };
                let leaders = &mut Arc::make_mut(&mut self.past).leaders;
                match leaders.binary_search_by_key(&led.term, |known| known.term) {
                    Ok(position) => leaders[position] = led,
                    Err(position) => leaders.insert(position, led),
                }
            }
            ClusterEventKind::Node { event: began, .. } if began.kind == EventKind::BecameCandidate => {
                let ClusterHistory { elections, transfers, .. } = Arc::make_mut(&mut self.past);
                if super::outages::is_transfer(began) {
                    transfers.push(began.term);
                    keep_newest(transfers, LEADERS_MAX);
                }
                elections.entry(began.term).or_insert(event.at);
                if elections.len() > 2 * LEADERS_MAX && !self.keeps_all {
                    elections.pop_first();
                }
            }
            ClusterEventKind::Node { node, event: ended }
                if matches!(ended.kind, EventKind::SteppedDown { .. } | EventKind::Started { .. }) =>
            {
                paper_rules::record_end_of_leadership(*node, ended, event.at, Arc::make_mut(&mut self.past));
            }
            _ => {}
        }
    }

    /// Records a view and attaches the history to it. Returns the outage that just ended, if any.
    pub(crate) fn record_view(&mut self, view: &mut ClusterView) -> Option<Interruption> {
        // Outages store views, which must not retain earlier ones.
        view.history = Arc::new(ClusterHistory { blind_at: self.blind_at(view), ..ClusterHistory::default() });
        self.record_leader(view);
        self.record_lags(view);
        self.record_sample(view);
        let past = Arc::make_mut(&mut self.past);
        past.blind_at = view.history.blind_at;
        self.missing_lines = self.incidents.record_view(view, &mut past.incidents);
        paper_rules::record_view(view, past);
        let ended = self.outages.record_view(&as_running(view), past);
        if !self.keeps_all {
            keep_newest(&mut past.leaders, LEADERS_MAX);
            keep_newest(&mut past.interruptions, INTERRUPTIONS_MAX);
            let mut too_many = past.incidents.len().saturating_sub(INCIDENTS_MAX);
            past.incidents.retain(|incident| {
                let is_dropped = too_many > 0 && incident.ended.is_some();
                too_many -= usize::from(is_dropped);
                !is_dropped
            });
        }
        view.history = Arc::clone(&self.past);
        ended
    }

    /// Returns the events that the last view has shown a recording to lack.
    pub(crate) fn take_missing_lines(&mut self) -> Vec<ClusterEvent> {
        std::mem::take(&mut self.missing_lines)
    }

    fn blind_at(&self, view: &ClusterView) -> Option<ClusterTime> {
        let evidence = Evidence::of(view);
        let is_blind = evidence.newest_report_age.is_some_and(|age| age >= evidence.stale_after);
        if is_blind && view.session.hosting == Hosting::Attached { Some(view.now) } else { self.past.blind_at }
    }

    fn record_leader(&mut self, view: &ClusterView) {
        let Some((leader, term)) = view.leader().and_then(|leader| Some((leader.id, leader.term?))) else { return };
        if self.past.leaders.last().is_none_or(|last| last.term < term) {
            let led = PastLeader { term, leader, since: view.now };
            Arc::make_mut(&mut self.past).leaders.push(led);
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
                    lags.push(PeakLag { node, at: view.now, entries });
                }
            }
        }
    }

    fn record_sample(&mut self, view: &ClusterView) {
        let now = sample(&as_running(view));
        let past = Arc::make_mut(&mut self.past);
        past.current_sample = match past.current_sample.take() {
            Some(open) if now.at.periods(SAMPLE_INTERVAL) <= open.at.periods(SAMPLE_INTERVAL) => Some(open.merge(&now)),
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

    /// Adds a node's journal, which was received at `received`. The session started at
    /// `began`. Later entries are skipped, because the session observed those directly.
    ///
    /// Clocks differ between machines, so `part` includes the node's current time. The difference
    /// from `received` converts the journal's timestamps to the local clock.
    pub(crate) fn add_journal(&mut self, node: NodeId, part: JournalPart, received: UnixTime, began: UnixTime) {
        let JournalPart { now_unix_us: of_node, entries, missing } = part;
        let before = self.before();
        let local = |us: u64| UnixTime::from_micros(us.saturating_add(received.as_micros()).saturating_sub(of_node));
        let events = entries.iter().map(|entry| (&entry.kind, local(entry.unix_us)));
        before.unplanned_restarts.insert(node, crate::model::journal::unplanned_restarts(node, events));
        let mut events = Vec::new();
        for entry in entries.iter().filter(|entry| is_notable(&entry.kind)) {
            let event = ClusterEvent { number: 0, at: ClusterTime::from_micros(entry.at_us), kind: entry.kind.clone() };
            events.push((local(entry.unix_us), event));
        }
        events.drain(..events.len().saturating_sub(LATEST_MAX));
        before.latest.insert(node, Arc::new(JournalEnd { fetched_at: received, events }));
        if before.known.contains(&node) {
            return;
        }
        before.known.push(node);
        before.missing = before.missing.saturating_add(missing);
        for entry in entries {
            let unix_time = local(entry.unix_us);
            if unix_time < began {
                let before_start = began.since(unix_time);
                let event = ClusterEvent { number: 0, at: ClusterTime::from_micros(entry.at_us), kind: entry.kind };
                before.events.push(EarlierEvent { before_start, unix_time, is_last: entry.is_last, event });
            }
        }
        before.events.sort_by_key(|event| event.unix_time);
        dedup_faults(&mut before.events);
        let too_many = before.events.len().saturating_sub(EVENTS_MAX);
        before.events.drain(..too_many);
    }

    /// Takes the journals of a recorded view, if it has any.
    pub(crate) fn adopt_journals(&mut self, journals: &Arc<JournalHistory>) {
        if !journals.is_empty() {
            Arc::make_mut(&mut self.past).journals = Arc::clone(journals);
        }
    }

    /// Records that a node keeps no journal, or runs a version without journals.
    pub(crate) fn mark_journal_missing(&mut self, node: NodeId) {
        if !self.past.journals.unknown.contains(&node) {
            self.before().unknown.push(node);
        }
    }

    pub(crate) fn so_far(&self) -> Arc<ClusterHistory> {
        Arc::clone(&self.past)
    }

    fn before(&mut self) -> &mut JournalHistory {
        Arc::make_mut(&mut Arc::make_mut(&mut self.past).journals)
    }
}

/// Returns the term, leader and write status from `from` to `to`. `sample` covers that time,
/// but holds the worst status of a whole second, so the times of elections and outages correct it.
pub(crate) fn state_during(
    view: &ClusterView,
    sample: TimelineSample,
    from: ClusterTime,
    to: ClusterTime,
) -> TimelineSample {
    let past = &view.history;
    let at = from.midpoint(to);
    let is_dropped = (past.leaders.len() >= LEADERS_MAX && at < past.leaders[0].since)
        || (past.interruptions.len() >= INTERRUPTIONS_MAX && at < past.interruptions[0].began);
    // A demo's reports are late only for the instant in which its clock resumes.
    if is_dropped || (sample.writes == VerdictKind::Unknown && !view.is_demo()) {
        return sample;
    }
    let (earlier, later) = past.leaders.split_at(past.leaders.partition_point(|led| led.since <= at));
    let unmeasured = TimelineSample { per_second: None, latency: Latency::default(), ..sample };
    let Some(led) = earlier.last() else {
        let Some(first) = later.first() else { return sample };
        // Writes may have worked under a leader that this console could not reach.
        let sample = if sample.writes > VerdictKind::Idle { unmeasured } else { sample };
        return TimelineSample { leader: None, term: sample.term.filter(|term| *term < first.term), ..sample };
    };
    let outage = past.interruptions.iter().rfind(|outage| {
        let ended = outage.ended.unwrap_or(ClusterTime::MAX);
        // An outage that is shorter than the period must not disappear.
        let is_brief = ended.since(outage.began) <= to.since(from);
        (outage.began..ended).contains(&at) || (is_brief && (from..to).contains(&outage.began))
    });
    let is_replaced = outage.is_some_and(|outage| {
        let is_during = |next: &PastLeader| outage.ended.is_none_or(|ended| next.since <= ended);
        later.first().map_or_else(|| outage.ended.is_none() && view.known_leader().is_none(), is_during)
    });
    let has_committed = view.nodes.iter().any(|node| node.commit.is_some_and(|commit| commit.0 > 0));
    let writes = match outage {
        Some(_) => sample.writes.max(VerdictKind::Slow),
        None if sample.writes <= VerdictKind::Idle || !has_committed => sample.writes,
        None if sample.per_second.is_some_and(|per_second| per_second > 0.0) => VerdictKind::Ok,
        None => VerdictKind::Idle,
    };
    let sample = if outage.is_some() { unmeasured } else { sample };
    // The leader of a newer term may be one that this console cannot reach.
    let sees_all_nodes =
        view.session.hosting != Hosting::Attached && view.has(Feature::Events) && !view.engine.is_traced();
    if later.is_empty() && sample.term > Some(led.term) && !sees_all_nodes {
        return TimelineSample { writes, leader: None, ..sample };
    }
    // The same node may lead again after an outage in which no member knew of a leader.
    let is_leaderless = is_replaced || (outage.is_some() && sample.leader.is_none());
    if !is_leaderless {
        return TimelineSample { writes, term: Some(led.term), leader: Some(led.leader), ..sample };
    }
    let election = past.elections.range(led.term..).rfind(|(_, began)| **began <= at);
    TimelineSample { writes, term: Some(election.map_or(led.term, |(term, _)| *term)), leader: None, ..sample }
}

impl Evidence<'_> {
    /// Estimates the cluster time that a lagging node needs to catch up.
    pub(super) fn catches_up_in(&self, node: NodeId, entries: u64) -> Option<ClusterDuration> {
        let most = self.view.history.peak_lag(node)?;
        let elapsed = self.view.now.since(most.at);
        let done = most.entries.checked_sub(entries).filter(|done| *done > 0)?;
        let micros = u128::from(elapsed.as_micros()) * u128::from(entries) / u128::from(done);
        Some(u64::try_from(micros).map_or(ClusterDuration::MAX, ClusterDuration::from_micros))
    }
}

fn sample(view: &ClusterView) -> TimelineSample {
    // Old reports say nothing about this second.
    let is_blind = view.session.hosting == Hosting::Attached && !is_known(view);
    let leader = if is_blind { None } else { view.leader() };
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
        at: view.now,
        unix_time: view.unix_time,
        writes: if verdict.kind() == VerdictKind::Stalled && is_electing(view) {
            VerdictKind::Slow
        } else {
            verdict.kind()
        },
        term: if is_blind { None } else { view.nodes.iter().filter_map(|node| node.term).max() },
        leader: leader.map(|leader| leader.id),
        per_second,
        latency,
    }
}

fn dedup_faults(events: &mut Vec<EarlierEvent>) {
    let mut recent: Vec<(UnixTime, String)> = Vec::new();
    events.retain(|event| {
        let ClusterEventKind::Faults { message: text } = &event.event.kind else { return true };
        recent.retain(|(at, _)| event.unix_time.since(*at) < DUPLICATE_WINDOW);
        let is_new = !recent.iter().any(|(_, known)| known == text);
        if is_new {
            recent.push((event.unix_time, text.clone()));
        }
        is_new
    });
}
