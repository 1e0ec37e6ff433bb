//! The readings of one row on one member, and what they amount to.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::model::DatabaseSize;
use crate::model::growth::Growth;
use crate::model::signal::{Aggregation, Form, Signal, Value};
use crate::util::time::{RealTime, Span, UnixTime, millis};

/// Levels and rates cover this time.
const RECENT: Duration = Duration::from_secs(10);
/// A member's last report still describes it for this long. Servers report every ten seconds.
const FRESH: Duration = Duration::from_secs(15);
/// Events are counted over this time. A reading that covers more cannot date them.
pub(super) const WINDOW: Duration = Duration::from_mins(10);
/// Growth is measured over this time.
pub(super) const GROWTH_WINDOW: Duration = Duration::from_hours(1);

/// Repeated events are over once none has happened for this many times their usual gap.
const QUIET_GAPS: f64 = 3.0;
pub(super) const QUIET_MIN: Duration = Duration::from_mins(1);
const QUIET_MAX: Duration = Duration::from_mins(5);

/// Events that are less far apart share a sample.
const MERGE_WITHIN: Duration = Duration::from_secs(5);
const GROWTH_STEP: Duration = Duration::from_secs(30);
const SAMPLES_MAX: usize = 128;
/// The number of reports that [`Form::Often`] looks at.
const OFTEN_OF: usize = 3;
/// One observation that is this many times the floor is suspicious by itself.
const STRIKING: f64 = 3.0;

/// The observations of the `span` before `at`. For a gauge with a limit, `count` is the limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Sample {
    #[serde(rename = "at_ms", with = "millis")]
    at: UnixTime,
    #[serde(rename = "span_ms", with = "millis")]
    span: Duration,
    sum: f64,
    count: f64,
}

/// The last totals of a counter, or the ID of the last period.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Last {
    #[serde(rename = "at_ms", with = "millis")]
    at: UnixTime,
    sum: f64,
    count: f64,
    period: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum State {
    /// There are too few observations to tell.
    Early,
    Passed,
    /// Only totals that cannot be dated speak against it.
    Doubtful,
    Suspect,
    Failed,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct Measured {
    pub state: State,
    pub value: f64,
    /// The time over which events were counted.
    pub within: Option<Duration>,
}

impl Measured {
    const fn new(state: State, value: f64) -> Self {
        Self { state, value, within: None }
    }
}

/// Events that happened lately.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Events {
    pub count: f64,
    /// The time since the first of them.
    pub within: Duration,
    /// Whether the quiet time has not passed yet.
    pub go_on: bool,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Series {
    samples: Vec<Sample>,
    last: Option<Last>,
    /// The totals of a time that is too long, or began with the process. It is not stored, because
    /// the next run can tell what has happened since.
    #[serde(skip)]
    undated: Option<Sample>,
}

impl Series {
    /// Adds a reading. `started` is when the member's process started, if that is known.
    pub(super) fn add(&mut self, signal: &Signal, value: Value, now: UnixTime, started: Option<UnixTime>) {
        let before = self.last.replace(Last { at: now, ..Last::default() });
        let sample = |span, sum, count| Sample { at: now, span, sum, count };
        match value {
            Value::Gauge(value) => self.push(signal.form, sample(Duration::ZERO, value, 1.0)),
            Value::Limited { value, limit } if signal.form == Form::TimeToLimit => {
                self.push(signal.form, sample(Duration::ZERO, value, limit));
            }
            Value::Limited { value, limit } => self.push(signal.form, sample(Duration::ZERO, value / limit, 1.0)),
            Value::Period { sum, count, span, id } => {
                self.last = Some(Last { at: now, period: id, ..Last::default() });
                if before.is_none_or(|before| before.period != id) {
                    // A period describes the member by itself, so an older one must not dilute it.
                    if !matches!(signal.form, Form::Total | Form::Often) {
                        self.samples.clear();
                    }
                    self.push(signal.form, sample(span, sum, count));
                }
            }
            Value::Totals { sum, count } => {
                self.last = Some(Last { at: now, sum, count, period: 0 });
                let is_same_process =
                    |before: &Last| before.sum <= sum && before.count <= count && started < Some(before.at);
                if let Some(before) = before.filter(is_same_process) {
                    let since = sample(now.since(before.at), sum - before.sum, count - before.count);
                    self.add_difference(signal, since, false);
                } else {
                    let uptime = started.map_or(Duration::MAX, |started| now.since(started));
                    self.add_difference(signal, sample(uptime, sum, count), true);
                }
            }
        }
    }

    fn add_difference(&mut self, signal: &Signal, sample: Sample, is_since_start: bool) {
        if signal.source.aggregation == Aggregation::SparseMean {
            match self.samples.last_mut() {
                Some(newest) if sample.count == 0.0 => newest.at = sample.at,
                _ => self.samples = vec![sample],
            }
        } else if sample.span > WINDOW || (is_since_start && signal.form != Form::Total) {
            self.undated = Some(sample);
        } else {
            self.push(signal.form, sample);
        }
    }

    /// Adds events, or any other amount that is summed over the window.
    pub(super) fn add_events(&mut self, now: UnixTime, count: f64) {
        self.push(Form::Total, Sample { at: now, span: Duration::ZERO, sum: count, count: 1.0 });
    }

    fn push(&mut self, form: Form, sample: Sample) {
        let now = sample.at;
        let retention = match form {
            Form::Level(_) | Form::Rate | Form::Shortfall => RECENT,
            Form::Total | Form::Often => WINDOW,
            Form::TimeToLimit => GROWTH_WINDOW,
        };
        self.samples.retain(|old| old.at <= now && now.since(old.at) <= retention);
        match (form, self.samples.last_mut()) {
            (Form::Total, _) if sample.sum <= 0.0 => {}
            (Form::Total, Some(newest)) if newest.span < MERGE_WITHIN && now.since(newest.at) < MERGE_WITHIN => {
                newest.span += now.since(newest.at);
                newest.at = now;
                newest.sum += sample.sum;
            }
            (Form::TimeToLimit, Some(newest)) if now.since(newest.at) < GROWTH_STEP => {}
            _ => self.samples.push(sample),
        }
        let most = if form == Form::Often { OFTEN_OF } else { SAMPLES_MAX };
        self.samples.drain(..self.samples.len().saturating_sub(most));
    }

    /// Forgets what was observed. The last totals stay, so that they are not counted again.
    pub(super) fn forget_samples(&mut self) {
        self.samples.clear();
        self.undated = None;
    }

    pub(super) fn is_read_since(&self, since: UnixTime) -> bool {
        self.last.is_some_and(|last| last.at >= since)
    }

    /// Whether the series can be forgotten.
    pub(super) fn is_outdated(&self, now: UnixTime) -> bool {
        let newest = self.last.map(|last| last.at).max(self.samples.last().map(|sample| sample.at));
        newest.is_none_or(|at| at > now || now.since(at) > GROWTH_WINDOW)
    }

    fn within(&self, now: UnixTime, window: Duration) -> impl DoubleEndedIterator<Item = &Sample> + Clone {
        self.samples.iter().filter(move |sample| sample.at <= now && now.since(sample.at) <= window)
    }

    pub(super) fn events(&self, now: UnixTime) -> Events {
        let samples = self.within(now, WINDOW);
        let (Some(first), Some(last)) = (samples.clone().next(), samples.clone().next_back()) else {
            return Events::default();
        };
        let count: f64 = samples.map(|sample| sample.sum).sum();
        let began = first.at.saturating_sub(first.span);
        let gap_ms = last.at.since(began).as_millis() as f64 / count;
        let quiet = Duration::from_millis((gap_ms * QUIET_GAPS) as u64).clamp(QUIET_MIN, QUIET_MAX);
        Events { count, within: now.since(began), go_on: now.since(last.at) <= quiet }
    }

    /// Compares the readings with `floor`. Returns `None` if nothing was measured lately.
    pub(super) fn measure(&self, form: Form, floor: f64, now: UnixTime) -> Option<Measured> {
        match form {
            Form::Level(observations) => self.level(observations.into(), floor, now),
            Form::Rate => self.rate(floor, now),
            Form::Total => self.total(floor, now),
            Form::Often => self.often(floor, now),
            Form::Shortfall => {
                self.within(now, FRESH).next_back().map(|newest| Measured::new(State::Passed, newest.sum))
            }
            Form::TimeToLimit => self.time_to_limit(floor, now),
        }
    }

    fn level(&self, observations: f64, floor: f64, now: UnixTime) -> Option<Measured> {
        let mut sum = 0.0;
        let mut count = 0.0;
        let mut above = 0.0;
        let mut peak = 0.0;
        // A level that needs one observation is a state, such as a running defragmentation.
        let newest_first = self.within(now, FRESH).rev().filter(|sample| sample.count > 0.0);
        for sample in newest_first.take(if observations > 1.0 { SAMPLES_MAX } else { 1 }) {
            sum += sample.sum;
            count += sample.count;
            peak = f64::max(peak, sample.sum / sample.count);
            if sample.sum >= floor * sample.count {
                above += sample.count;
            }
        }
        let mean = sum / count;
        let undated = self.undated.map(|sample| sample.sum / sample.count);
        Some(match undated {
            _ if above >= observations && mean >= floor => Measured::new(State::Failed, mean),
            // The peak of a share is one observation that counted, which would read as 100%.
            _ if above >= 2.0 || peak >= floor * STRIKING => {
                Measured::new(State::Suspect, if peak <= 1.0 { mean } else { peak })
            }
            Some(undated) if undated >= floor => Measured::new(State::Doubtful, undated),
            _ if count == 0.0 => return None,
            _ if count < observations || above > 0.0 => Measured::new(State::Early, mean),
            _ => Measured::new(State::Passed, mean),
        })
    }

    fn rate(&self, floor: f64, now: UnixTime) -> Option<Measured> {
        let per_second = |sum: f64, span: Duration| sum * 1e3 / span.as_millis().max(1) as f64;
        let samples = self.within(now, FRESH);
        let span = samples.clone().map(|it| it.span).fold(Duration::ZERO, Duration::saturating_add);
        let rate = per_second(samples.clone().map(|it| it.sum).sum(), span);
        let is_period = self.last?.period != 0;
        // One burst is not a rate, so a counter must have risen twice.
        let rises = samples.clone().rev().take(3).filter(|sample| sample.sum > 0.0).count();
        let undated = self.undated.map(|sample| per_second(sample.sum, sample.span));
        Some(match undated {
            _ if rate >= floor && (is_period || rises >= 2) => Measured::new(State::Failed, rate),
            _ if rate >= floor => Measured::new(State::Suspect, rate),
            Some(undated) if undated >= floor => Measured::new(State::Doubtful, undated),
            _ if samples.count() == 0 && undated.is_none() => return None,
            _ => Measured::new(State::Passed, rate),
        })
    }

    fn total(&self, floor: f64, now: UnixTime) -> Option<Measured> {
        self.last.filter(|last| now.since(last.at) <= WINDOW)?;
        let events = self.events(now);
        let (state, value, within) = match self.undated {
            _ if events.go_on && events.count >= floor => (State::Failed, events.count, events.within),
            _ if events.go_on => (State::Suspect, events.count, events.within),
            Some(undated) if undated.sum >= floor => (State::Doubtful, undated.sum, undated.span),
            _ => (State::Passed, events.count, events.within),
        };
        Some(Measured { state, value, within: Some(within).filter(|within| *within < Duration::MAX) })
    }

    fn often(&self, floor: f64, now: UnixTime) -> Option<Measured> {
        self.last.filter(|last| now.since(last.at) <= FRESH)?;
        let count = self.within(now, QUIET_MAX).filter(|sample| sample.sum > 0.0).count() as f64;
        let state = match count {
            0.0 => State::Passed,
            _ if count >= floor => State::Failed,
            _ => State::Suspect,
        };
        Some(Measured::new(state, count))
    }

    fn time_to_limit(&self, longest_us: f64, now: UnixTime) -> Option<Measured> {
        let newest = self.within(now, 2 * GROWTH_STEP).next_back()?;
        let mut growth = Growth::default();
        for sample in self.within(now, GROWTH_WINDOW) {
            growth.add(RealTime::after(sample.at.since_start()), sample.sum as u64);
        }
        let bytes = newest.sum as u64;
        let growth = growth.sustained(RealTime::after(newest.at.since_start()), bytes);
        let size = DatabaseSize { bytes, in_use_bytes: None, quota_bytes: Some(newest.count as u64), growth };
        Some(match size.time_to_quota().map(Span::micros) {
            Some(us) if us as f64 <= longest_us => Measured::new(State::Failed, us as f64),
            _ => Measured::new(State::Passed, 0.0),
        })
    }
}
