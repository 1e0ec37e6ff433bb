//! The readings of one row on one member, and what they amount to.

use serde::{Deserialize, Serialize};

use crate::model::DatabaseSize;
use crate::model::growth::Growth;
use crate::model::signal::{Aggregation, Form, Signal, Value};
use crate::util::time::{RealTime, Span};

/// Levels and rates cover this time.
const RECENT_MS: u64 = 10_000;
/// A member's last report still describes it for this long. Servers report every ten seconds.
const FRESH_MS: u64 = 15_000;
/// Events are counted over this time. A reading that covers more cannot date them.
pub(super) const WINDOW_MS: u64 = 600_000;
/// Growth is measured over this time.
pub(super) const GROWTH_MS: u64 = 3_600_000;

/// Repeated events are over once none has happened for this many times their usual gap.
const QUIET_GAPS: f64 = 3.0;
pub(super) const QUIET_MIN_MS: u64 = 60_000;
const QUIET_MAX_MS: u64 = 300_000;

/// Events that are less far apart share a sample.
const MERGE_MS: u64 = 5_000;
const GROWTH_STEP_MS: u64 = 30_000;
const SAMPLES_MAX: usize = 128;
/// The number of reports that [`Form::Often`] looks at.
const OFTEN_OF: usize = 3;
/// One observation that is this many times the floor is suspicious by itself.
const STRIKING: f64 = 3.0;

/// The observations of the `span_ms` before `at_ms`. For a gauge with a limit, `count` is the limit.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Sample {
    at_ms: u64,
    span_ms: u64,
    sum: f64,
    count: f64,
}

/// The last totals of a counter, or the ID of the last period.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
struct Last {
    at_ms: u64,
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
    pub within_ms: Option<u64>,
}

impl Measured {
    const fn new(state: State, value: f64) -> Self {
        Self { state, value, within_ms: None }
    }
}

/// Events that happened lately.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct Events {
    pub count: f64,
    /// The time since the first of them.
    pub within_ms: u64,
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
    /// Adds a reading. `started_ms` is when the member's process started, if that is known.
    pub(super) fn add(&mut self, signal: &Signal, value: Value, now_ms: u64, started_ms: Option<u64>) {
        let before = self.last.replace(Last { at_ms: now_ms, ..Last::default() });
        let sample = |span_ms, sum, count| Sample { at_ms: now_ms, span_ms, sum, count };
        match value {
            Value::Gauge(value) => self.push(signal.form, sample(0, value, 1.0)),
            Value::Limited { value, limit } if signal.form == Form::TimeToLimit => {
                self.push(signal.form, sample(0, value, limit));
            }
            Value::Limited { value, limit } => self.push(signal.form, sample(0, value / limit, 1.0)),
            Value::Period { sum, count, span_ms, id } => {
                self.last = Some(Last { at_ms: now_ms, period: id, ..Last::default() });
                if before.is_none_or(|before| before.period != id) {
                    // A period describes the member by itself, so an older one must not dilute it.
                    if !matches!(signal.form, Form::Total | Form::Often) {
                        self.samples.clear();
                    }
                    self.push(signal.form, sample(span_ms, sum, count));
                }
            }
            Value::Totals { sum, count } => {
                self.last = Some(Last { at_ms: now_ms, sum, count, period: 0 });
                let is_same_process =
                    |before: &Last| before.sum <= sum && before.count <= count && started_ms < Some(before.at_ms);
                if let Some(before) = before.filter(is_same_process) {
                    let since = sample(now_ms.saturating_sub(before.at_ms), sum - before.sum, count - before.count);
                    self.add_difference(signal, since, false);
                } else {
                    let uptime_ms = started_ms.map_or(u64::MAX, |started_ms| now_ms.saturating_sub(started_ms));
                    self.add_difference(signal, sample(uptime_ms, sum, count), true);
                }
            }
        }
    }

    fn add_difference(&mut self, signal: &Signal, sample: Sample, is_since_start: bool) {
        if signal.source.aggregation == Aggregation::SparseMean {
            match self.samples.last_mut() {
                Some(newest) if sample.count == 0.0 => newest.at_ms = sample.at_ms,
                _ => self.samples = vec![sample],
            }
        } else if sample.span_ms > WINDOW_MS || (is_since_start && signal.form != Form::Total) {
            self.undated = Some(sample);
        } else {
            self.push(signal.form, sample);
        }
    }

    /// Adds events, or any other amount that is summed over the window.
    pub(super) fn add_events(&mut self, now_ms: u64, count: f64) {
        self.push(Form::Total, Sample { at_ms: now_ms, span_ms: 0, sum: count, count: 1.0 });
    }

    fn push(&mut self, form: Form, sample: Sample) {
        let now_ms = sample.at_ms;
        let keep_ms = match form {
            Form::Level(_) | Form::Rate | Form::Shortfall => RECENT_MS,
            Form::Total | Form::Often => WINDOW_MS,
            Form::TimeToLimit => GROWTH_MS,
        };
        self.samples.retain(|old| old.at_ms <= now_ms && now_ms - old.at_ms <= keep_ms);
        match (form, self.samples.last_mut()) {
            (Form::Total, _) if sample.sum <= 0.0 => {}
            (Form::Total, Some(newest)) if newest.span_ms < MERGE_MS && now_ms - newest.at_ms < MERGE_MS => {
                newest.span_ms += now_ms - newest.at_ms;
                newest.at_ms = now_ms;
                newest.sum += sample.sum;
            }
            (Form::TimeToLimit, Some(newest)) if now_ms - newest.at_ms < GROWTH_STEP_MS => {}
            _ => self.samples.push(sample),
        }
        let most = if form == Form::Often { OFTEN_OF } else { SAMPLES_MAX };
        self.samples.drain(..self.samples.len().saturating_sub(most));
    }

    pub(super) fn is_read_since(&self, since_ms: u64) -> bool {
        self.last.is_some_and(|last| last.at_ms >= since_ms)
    }

    /// Whether the series can be forgotten.
    pub(super) fn is_outdated(&self, now_ms: u64) -> bool {
        let newest_ms = self.last.map(|last| last.at_ms).max(self.samples.last().map(|sample| sample.at_ms));
        newest_ms.is_none_or(|at_ms| at_ms > now_ms || now_ms - at_ms > GROWTH_MS)
    }

    fn within(&self, now_ms: u64, window_ms: u64) -> impl DoubleEndedIterator<Item = &Sample> + Clone {
        self.samples.iter().filter(move |sample| sample.at_ms <= now_ms && now_ms - sample.at_ms <= window_ms)
    }

    pub(super) fn events(&self, now_ms: u64) -> Events {
        let samples = self.within(now_ms, WINDOW_MS);
        let (Some(first), Some(last)) = (samples.clone().next(), samples.clone().next_back()) else {
            return Events::default();
        };
        let count: f64 = samples.map(|sample| sample.sum).sum();
        let began_ms = first.at_ms.saturating_sub(first.span_ms);
        let gap_ms = last.at_ms.saturating_sub(began_ms) as f64 / count;
        let quiet_ms = ((gap_ms * QUIET_GAPS) as u64).clamp(QUIET_MIN_MS, QUIET_MAX_MS);
        Events { count, within_ms: now_ms - began_ms, go_on: now_ms - last.at_ms <= quiet_ms }
    }

    /// Compares the readings with `floor`. Returns `None` if nothing was measured lately.
    pub(super) fn measure(&self, form: Form, floor: f64, now_ms: u64) -> Option<Measured> {
        match form {
            Form::Level(observations) => self.level(observations.into(), floor, now_ms),
            Form::Rate => self.rate(floor, now_ms),
            Form::Total => self.total(floor, now_ms),
            Form::Often => self.often(floor, now_ms),
            Form::Shortfall => {
                self.within(now_ms, FRESH_MS).next_back().map(|newest| Measured::new(State::Passed, newest.sum))
            }
            Form::TimeToLimit => self.time_to_limit(floor, now_ms),
        }
    }

    fn level(&self, observations: f64, floor: f64, now_ms: u64) -> Option<Measured> {
        let mut sum = 0.0;
        let mut count = 0.0;
        let mut above = 0.0;
        let mut peak = 0.0;
        // A level that needs one observation is a state, such as a running defragmentation.
        let newest_first = self.within(now_ms, FRESH_MS).rev().filter(|sample| sample.count > 0.0);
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

    fn rate(&self, floor: f64, now_ms: u64) -> Option<Measured> {
        let per_second = |sum: f64, span_ms: u64| sum * 1e3 / span_ms.max(1) as f64;
        let samples = self.within(now_ms, FRESH_MS);
        let span_ms = samples.clone().map(|it| it.span_ms).fold(0, u64::saturating_add);
        let rate = per_second(samples.clone().map(|it| it.sum).sum(), span_ms);
        let is_period = self.last?.period != 0;
        // One burst is not a rate, so a counter must have risen twice.
        let rises = samples.clone().rev().take(3).filter(|sample| sample.sum > 0.0).count();
        let undated = self.undated.map(|sample| per_second(sample.sum, sample.span_ms));
        Some(match undated {
            _ if rate >= floor && (is_period || rises >= 2) => Measured::new(State::Failed, rate),
            _ if rate >= floor => Measured::new(State::Suspect, rate),
            Some(undated) if undated >= floor => Measured::new(State::Doubtful, undated),
            _ if samples.count() == 0 && undated.is_none() => return None,
            _ => Measured::new(State::Passed, rate),
        })
    }

    fn total(&self, floor: f64, now_ms: u64) -> Option<Measured> {
        self.last.filter(|last| now_ms.saturating_sub(last.at_ms) <= WINDOW_MS)?;
        let events = self.events(now_ms);
        let (state, value, within_ms) = match self.undated {
            _ if events.go_on && events.count >= floor => (State::Failed, events.count, events.within_ms),
            _ if events.go_on => (State::Suspect, events.count, events.within_ms),
            Some(undated) if undated.sum >= floor => (State::Doubtful, undated.sum, undated.span_ms),
            _ => (State::Passed, events.count, events.within_ms),
        };
        Some(Measured { state, value, within_ms: Some(within_ms).filter(|ms| *ms < u64::MAX) })
    }

    fn often(&self, floor: f64, now_ms: u64) -> Option<Measured> {
        self.last.filter(|last| now_ms.saturating_sub(last.at_ms) <= FRESH_MS)?;
        let count = self.within(now_ms, QUIET_MAX_MS).filter(|sample| sample.sum > 0.0).count() as f64;
        let state = match count {
            0.0 => State::Passed,
            _ if count >= floor => State::Failed,
            _ => State::Suspect,
        };
        Some(Measured::new(state, count))
    }

    fn time_to_limit(&self, longest_us: f64, now_ms: u64) -> Option<Measured> {
        let newest = self.within(now_ms, 2 * GROWTH_STEP_MS).next_back()?;
        let mut growth = Growth::default();
        for sample in self.within(now_ms, GROWTH_MS) {
            growth.add(RealTime::from_millis(sample.at_ms), sample.sum as u64);
        }
        let bytes = newest.sum as u64;
        let growth = growth.sustained(RealTime::from_millis(newest.at_ms), bytes);
        let size = DatabaseSize { bytes, in_use_bytes: None, quota_bytes: Some(newest.count as u64), growth };
        Some(match size.time_to_quota().map(Span::micros) {
            Some(us) if us as f64 <= longest_us => Measured::new(State::Failed, us as f64),
            _ => Measured::new(State::Passed, 0.0),
        })
    }
}
