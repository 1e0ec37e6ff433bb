//! Tracks a condition over a series of samples, and applies its time qualifier.
//!
//! The result depends only on the samples. A condition is unknown if it could not be evaluated at
//! the times that decide it.

use std::time::Duration;

use serde::Serialize;

use super::evaluate::Sample;
use crate::drill::report::measured::BlindSpot;
use crate::drill::spec::condition::{Comparison, DrillCondition, Metric, Operand, Subject, TimeQualifier};
use crate::util::time::optional_micros;
use crate::util::units::duration;

/// A value says nothing about the time more than this long after it was sampled.
pub(crate) const MAX_GAP: Duration = Duration::from_secs(2);

/// Whether a condition was met.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum ConditionStatus {
    Held,
    Failed,
    /// The condition could not be evaluated when it mattered.
    Unknown,
}

impl ConditionStatus {
    /// Returns the label shown next to a condition in reports.
    pub(crate) const fn label(self) -> &'static str {
        match self {
            Self::Held => "ok",
            Self::Failed => "FAILED",
            Self::Unknown => "unknown",
        }
    }
}

/// The final result of a condition, as shown in reports.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct ConditionResult {
    pub condition: String,
    #[serde(rename = "ruling")]
    pub status: ConditionStatus,
    /// A short description of the observed value.
    #[serde(rename = "seen")]
    pub observed: String,
    /// How long it took to decide the condition, or `None` if it was still undecided when watching
    /// ended.
    #[serde(rename = "after_us", with = "optional_micros")]
    pub after: Option<Duration>,
    /// What reports show in place of `condition` and `observed`, if those would mislead.
    #[serde(skip)]
    pub plain_words: Option<[String; 2]>,
}

/// The current state of a condition that is being watched.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LiveCondition {
    pub condition: String,
    /// The final status, or `None` while later samples can still change it.
    pub status: Option<ConditionStatus>,
    /// Whether the condition was true in the latest sample.
    pub is_true: bool,
    /// A short description of the latest observed value.
    pub observed: String,
}

/// A condition that is being watched.
#[derive(Clone, Debug)]
pub(crate) struct ConditionWatch {
    condition: DrillCondition,
    started: Duration,
    /// The time since which the condition has been continuously true.
    true_since: Option<Duration>,
    decided: Option<(ConditionStatus, Duration)>,
    /// The metric's last known value as text, and whether that value satisfied the condition.
    last: Option<(String, bool)>,
    /// The time of the value in `last`.
    evaluated_at: Duration,
    sampled_at: Duration,
    /// Whether the metric has been unknown for more than [`MAX_GAP`] since its first value.
    has_gap: bool,
    /// Whether a `within` condition must also stay true after its deadline.
    must_last: bool,
    /// The metric's value before the fault, if the condition did not hold then either.
    unmet_before: Option<String>,
}

impl ConditionWatch {
    pub(crate) const fn new(condition: DrillCondition, started: Duration) -> Self {
        Self {
            condition,
            started,
            true_since: None,
            decided: None,
            last: None,
            evaluated_at: started,
            sampled_at: started,
            has_gap: false,
            must_last: false,
            unmet_before: None,
        }
    }

    /// Watches a condition of `expect`. A probe that must work again by a deadline may not relapse.
    pub(crate) fn expectation(condition: DrillCondition, started: Duration) -> Self {
        let must_last = condition.expects_probe_to_work() && matches!(condition.timing, TimeQualifier::Within(_));
        Self { must_last, ..Self::new(condition, started) }
    }

    /// Notes whether a limit was already missed before the fault, which then is not what broke it. Other
    /// conditions describe the fault's effect, and are not meant to hold before it.
    pub(crate) fn with_state_before(mut self, before: &Sample<'_>) -> Self {
        let DrillCondition { metric, comparison, operand, .. } = self.condition;
        let is_limit = match comparison {
            Comparison::Less | Comparison::AtMost => true,
            Comparison::Greater | Comparison::AtLeast => metric.is_client_metric(),
            Comparison::Equal => metric == Metric::Probe && operand == Operand::Word("ok"),
            Comparison::NotEqual => false,
        };
        if is_limit && let Some((false, value)) = before.evaluate(&self.condition) {
            self.unmet_before = Some(value.display(metric.unit()));
        }
        self
    }

    /// Returns whether the condition is about what the members report.
    pub(crate) fn needs_reports(&self) -> bool {
        !self.condition.metric.is_client_metric() && self.condition.metric != Metric::Probe
    }

    /// Watches a condition, with `within default` as the time qualifier if it has none.
    pub(crate) fn within(condition: DrillCondition, default: Duration, started: Duration) -> Self {
        let timing =
            if condition.timing == TimeQualifier::AtEnd { TimeQualifier::Within(default) } else { condition.timing };
        Self::new(DrillCondition { timing, ..condition }, started)
    }

    /// Watches an `abort_if` condition, which has no deadline.
    pub(crate) fn guard(condition: DrillCondition) -> Self {
        Self::within(condition, Duration::MAX, Duration::ZERO)
    }

    /// Updates the state of the condition with a new sample.
    pub(crate) fn observe(&mut self, sample: &Sample<'_>) {
        if self.decided.is_some() {
            return;
        }
        let elapsed = sample.at.saturating_sub(self.started);
        let evaluated = sample.evaluate(&self.condition);
        let had_value = self.last.is_some();
        self.sampled_at = sample.at;
        // A slow probe ends as a success or a failure, which covers the time that it took.
        self.has_gap |= had_value && !self.is_current() && self.condition.metric != Metric::Probe;
        if let Some((holds, value)) = evaluated {
            self.evaluated_at = sample.at;
            self.last = Some((value.display(self.condition.metric.unit()), holds));
        }
        let holds = evaluated.is_some_and(|(holds, _)| holds);
        let since = *self.true_since.get_or_insert(sample.at);
        if !holds {
            self.true_since = None;
        }
        let lasted = sample.at.saturating_sub(since);
        self.decided = match self.condition.timing {
            // The first value came too late to tell whether the condition held in time.
            TimeQualifier::Within(within) if elapsed > within && !had_value && (holds || evaluated.is_none()) => {
                Some((ConditionStatus::Unknown, elapsed))
            }
            TimeQualifier::Within(within) if self.must_last => {
                let has_failed = elapsed >= within && evaluated.is_some() && !holds;
                has_failed.then_some((ConditionStatus::Failed, elapsed))
            }
            TimeQualifier::Within(within) if holds && elapsed <= within => Some((ConditionStatus::Held, elapsed)),
            TimeQualifier::Within(within) if elapsed > within => Some((ConditionStatus::Failed, elapsed)),
            TimeQualifier::For(span) if holds && lasted >= span => Some((ConditionStatus::Held, elapsed)),
            TimeQualifier::Always if evaluated.is_some() && !holds => Some((ConditionStatus::Failed, elapsed)),
            TimeQualifier::AtEnd | TimeQualifier::Within(_) | TimeQualifier::For(_) | TimeQualifier::Always => None,
        };
    }

    /// Returns whether the last known value still describes the present.
    fn is_current(&self) -> bool {
        self.sampled_at <= self.evaluated_at + MAX_GAP
    }

    /// Makes the condition unknown unless it is decided, because watching ends early.
    pub(crate) fn cut_short(&mut self) {
        self.decided.get_or_insert_with(|| (ConditionStatus::Unknown, self.sampled_at.saturating_sub(self.started)));
    }

    /// Makes the condition unknown if the console's own trouble may have made it fail.
    pub(crate) fn discount(&mut self, blind_spot: &BlindSpot) {
        let is_affected = blind_spot.is_long() || !self.needs_reports();
        if is_affected && blind_spot.from <= self.sampled_at && self.result().status == ConditionStatus::Failed {
            self.decided = None;
            self.cut_short();
        }
    }

    /// Returns whether the status is final.
    pub(crate) const fn is_decided(&self) -> bool {
        self.decided.is_some()
    }

    /// Returns whether to keep watching. `until` is the limit for a `for` condition to begin.
    pub(crate) fn is_open(&self, until: Duration, now: Duration) -> bool {
        let has_deadline = matches!(self.condition.timing, TimeQualifier::Within(_));
        !self.is_decided() && (has_deadline || now < until || self.true_since.is_some())
    }

    /// Returns whether the final status is `Held`.
    pub(crate) const fn has_held(&self) -> bool {
        matches!(self.decided, Some((ConditionStatus::Held, _)))
    }

    /// Returns whether the condition's final status is `Held`. A condition without a time qualifier
    /// also counts as met while it is true.
    pub(crate) fn is_met(&self) -> bool {
        let is_true = self.last.as_ref().is_some_and(|(_, holds)| *holds);
        self.has_held() || (self.condition.timing == TimeQualifier::AtEnd && is_true && self.is_current())
    }

    /// Returns the current state for display.
    pub(crate) fn live(&self) -> LiveCondition {
        let ConditionResult { condition, observed, plain_words, .. } = self.result();
        // While a step runs, nothing else shows the length of its outage.
        let [condition, observed] = match plain_words {
            Some(words) if self.condition.metric != Metric::Outage => words,
            _ => [condition, observed],
        };
        let status = self.decided.map(|(status, _)| status);
        let is_true = self.last.as_ref().is_some_and(|(_, holds)| *holds);
        LiveCondition { condition, status, is_true, observed }
    }

    /// Returns the result, assuming that no more samples follow.
    pub(crate) fn result(&self) -> ConditionResult {
        let at_end = match (self.condition.timing, &self.last) {
            (_, None) => ConditionStatus::Unknown,
            (_, Some((_, true))) if !self.is_current() => ConditionStatus::Unknown,
            (TimeQualifier::Always, Some((_, true))) if self.has_gap => ConditionStatus::Unknown,
            (TimeQualifier::AtEnd | TimeQualifier::Always, Some((_, true))) => ConditionStatus::Held,
            (_, Some((_, true))) if self.must_last => ConditionStatus::Held,
            (_, Some(_)) => ConditionStatus::Failed,
        };
        let (status, after) = match self.decided {
            Some((ConditionStatus::Unknown, _)) => (ConditionStatus::Unknown, None),
            Some((status, after)) => (status, Some(after)),
            None if self.must_last => (at_end, self.true_since.map(|since| since.saturating_sub(self.started))),
            None => (at_end, None),
        };
        let value = self.last.as_ref().map_or("unknown", |(value, _)| value);
        let mut observed = match (status, after) {
            (ConditionStatus::Unknown, _) => "unknown".to_owned(),
            (_, Some(after)) if after < Duration::from_millis(1) => format!("{value} immediately"),
            (_, Some(after)) => format!("{value} after {}", duration(after)),
            (_, None) => value.to_owned(),
        };
        if let (ConditionStatus::Failed, Some(before)) = (status, &self.unmet_before) {
            observed = format!("{observed}; with {before}, it did not hold before the fault either");
        }
        let mut condition = self.condition;
        if condition.timing == TimeQualifier::Within(Duration::MAX) {
            condition.timing = TimeQualifier::AtEnd;
        }
        ConditionResult {
            condition: condition.to_string(),
            status,
            observed,
            after,
            plain_words: self.plain_words(status),
        }
    }

    /// Rewords the conditions about an outage. The value or the time with which a sample met them is
    /// left out, because it would read as another length of that outage.
    fn plain_words(&self, status: ConditionStatus) -> Option<[String; 2]> {
        let DrillCondition { metric, comparison, operand, timing, .. } = self.condition;
        if metric == Metric::Outage {
            let observed = match (status, &self.last) {
                (ConditionStatus::Held, _) => "met".to_owned(),
                (ConditionStatus::Failed, Some((waited, _))) => format!("the drill's clients waited {waited}"),
                _ => return None,
            };
            return Some([self.condition.to_string(), observed]);
        }

        let TimeQualifier::Within(limit) = timing else { return None };
        let (goal, verb) = match (metric, comparison, operand) {
            (Metric::Leader, Comparison::NotEqual, Operand::Node(Subject::Target)) => ("a new leader", "took over"),
            (Metric::Writes, Comparison::Greater, Operand::Number(0)) => ("successful writes", "per second"),
            _ => return None,
        };
        let observed = match &self.last {
            Some((value, true)) if self.has_held() => format!("{value} {verb}"),
            Some((_, true)) if status == ConditionStatus::Failed => "too late".to_owned(),
            Some((_, false)) if status == ConditionStatus::Failed => "none".to_owned(),
            _ => "unknown".to_owned(),
        };
        (limit < Duration::MAX).then(|| [format!("{goal} within {}", duration(limit)), observed])
    }
}
