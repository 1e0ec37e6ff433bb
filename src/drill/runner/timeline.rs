//! Records the course of a drill for its report and for replay.

use std::sync::Mutex;
use std::time::Duration;

use crate::drill::report::{DrillReport, LeaderChange, TimelineEvent};
use crate::drill::verify::evaluate::{Sample, highest_term, majority_leader};
use crate::model::{ClusterEvent, ClusterView};
use crate::raft::{NodeId, Term};
use crate::recording::{Record, SessionRecorder};
use crate::util::sync::lock;
use crate::util::text::utc;
use crate::util::time::{ClusterDuration, UnixTime};
use crate::util::units::duration;

/// A report has at most this many events and at most this many leader changes.
const MAX_ENTRIES: usize = 500;

/// Something that happened at the given time, which may be well before the drill noticed it.
pub(super) struct Noticed {
    pub(super) at: Duration,
    pub(super) text: String,
}

pub(super) struct Timeline<'a> {
    output: &'a mut (dyn FnMut(&str) + Send),
    recorder: Option<&'a Mutex<SessionRecorder>>,
    /// The calendar time at which the drill began, if the cluster runs in real time.
    started_unix: Option<UnixTime>,
    /// The version of the last view in the recording.
    recorded_version: u64,
    events: Vec<TimelineEvent>,
    /// The leader and term that were last announced in an event.
    announced_leader: Option<(NodeId, Option<Term>)>,
    leaders: Vec<LeaderChange>,
    /// The leader and highest term of the last entry in `leaders`.
    last_change: Option<(Option<NodeId>, Option<Term>)>,
}

impl<'a> Timeline<'a> {
    pub(super) fn new(
        output: &'a mut (dyn FnMut(&str) + Send),
        recorder: Option<&'a Mutex<SessionRecorder>>,
        started_unix: Option<UnixTime>,
    ) -> Self {
        Self {
            output,
            recorder,
            started_unix,
            recorded_version: 0,
            events: Vec::new(),
            announced_leader: None,
            leaders: Vec::new(),
            last_change: None,
        }
    }

    /// Converts a time since the start of the drill to UTC.
    pub(super) fn clock_time(&self, at: Duration) -> Option<String> {
        Some(utc((self.started_unix? + at).since_start()))
    }

    /// Adds an event, which may be older than others because it took time to verify.
    pub(super) fn insert(&mut self, at: Duration, text: &str) {
        if self.events.len() < MAX_ENTRIES {
            let place = self.events.partition_point(|event| event.elapsed <= at);
            self.events.insert(place, TimelineEvent { elapsed: at, at: self.clock_time(at), text: text.to_owned() });
        }
    }

    pub(super) fn print(&mut self, at: Duration, text: &str) {
        (self.output)(&format!("{:>7} {text}", duration(at)));
    }

    pub(super) fn copy_to(&self, report: &mut DrillReport) {
        report.timeline.clone_from(&self.events);
        report.leaders.clone_from(&self.leaders);
    }

    /// Records a change of leader or term for the chart.
    pub(super) fn observe(&mut self, sample: &Sample<'_>) {
        let now = (majority_leader(sample.view).map(|leader| leader.id), highest_term(sample.view));
        if self.last_change != Some(now) && self.leaders.len() < MAX_ENTRIES {
            self.last_change = Some(now);
            let leader = now.0.map(|node| node.to_string());
            let term = now.1.map(|term| term.0);
            self.leaders.push(LeaderChange { at: sample.at, leader, term });
        }
    }

    /// Returns a line for the timeline if the leader or its term has changed since the previous
    /// call.
    pub(super) fn describe_leader_change(&mut self, view: &ClusterView) -> Option<String> {
        let leader = majority_leader(view).map(|leader| (leader.id, leader.term));
        if leader == self.announced_leader {
            return None;
        }
        self.announced_leader = leader;
        let text = match leader {
            Some((leader, Some(term))) => format!("{leader} leads term {term}"),
            Some((leader, None)) => format!("{leader} leads"),
            None => "the console sees no leader with a majority".to_owned(),
        };
        Some(text)
    }

    pub(super) fn record_event(&self, at: Duration, event: &ClusterEvent) {
        self.record(at, || Record::Event(event.clone()));
    }

    /// Adds a view to the recording, unless it is unchanged.
    pub(super) fn record_view(&mut self, at: Duration, view: &ClusterView) {
        if self.recorded_version != view.version {
            self.record(at, || Record::View(Box::new(view.clone())));
            self.recorded_version = view.version;
        }
    }

    /// Adds an operation to the recording, so that `export --script` can reproduce it.
    pub(super) fn record_operation(&self, at: Duration, text: &str, before: &ClusterView) {
        let result = Some("run by the drill".to_owned());
        let just_after = before.now + ClusterDuration::from_micros(1);
        self.record(at, || Record::Answer {
            at: just_after,
            command: text.to_owned(),
            result,
            is_ok: true,
            is_milestone: false,
        });
    }

    fn record(&self, at: Duration, record: impl FnOnce() -> Record) {
        if let Some(recorder) = self.recorder {
            lock(recorder).record(at.as_millis() as u64, record());
        }
    }
}
