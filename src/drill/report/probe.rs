//! Summarizes the runs of a probe.

use std::time::Duration;

use serde::Serialize;

use super::measured::{BlindSpot, Measured};
use crate::util::time::{micros, optional_micros};

/// A report lists at most this many failures of one probe.
pub(super) const MAX_FAILURES: usize = 500;

#[derive(Clone, Copy, Debug)]
pub(crate) struct ProbeRun {
    pub began: Duration,
    pub ended: Duration,
    pub is_ok: bool,
}

impl ProbeRun {
    pub(crate) const fn took(&self) -> Duration {
        self.ended.saturating_sub(self.began)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Period {
    #[serde(rename = "from_us", with = "micros")]
    pub from: Duration,
    #[serde(rename = "to_us", with = "micros")]
    pub to: Duration,
}

/// What a probe saw during a drill or a step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct ProbeReport {
    pub name: String,
    pub ok: u64,
    pub failed: u64,
    /// The failed runs that the console's own trouble may have caused.
    pub unknown: u64,
    #[serde(rename = "longest_failure_us")]
    pub longest_failure: Measured<Duration>,
    /// The duration of the slowest successful run.
    #[serde(rename = "slowest_us", with = "optional_micros")]
    pub slowest: Option<Duration>,
    /// Whether the last run failed, so that the last failure has no measured end.
    pub still_failing: bool,
    /// The time from the start of the first run to the end of the last.
    pub ran: Option<Period>,
    /// Each lasts from the start of a failed run to the end of the next successful one.
    pub failures: Vec<Period>,
}

impl ProbeReport {
    /// Summarizes `runs`. `is_cut_short` says that the probe hangs or cannot run any more.
    pub(crate) fn new(name: String, runs: &[ProbeRun], blind_spots: &[BlindSpot], is_cut_short: bool) -> Self {
        let ran = runs.first().zip(runs.last());
        let mut report = Self {
            name,
            ok: 0,
            failed: 0,
            unknown: 0,
            longest_failure: Measured::Unknown,
            slowest: None,
            still_failing: runs.last().is_some_and(|run| !run.is_ok),
            ran: ran.map(|(first, last)| Period { from: first.began, to: last.ended }),
            failures: Vec::new(),
        };
        let mut is_complete =
            !runs.is_empty() && !is_cut_short && !report.still_failing && !blind_spots.iter().any(BlindSpot::is_long);
        let mut is_failing = false;
        for run in runs {
            let took = run.took();
            report.ok += u64::from(run.is_ok);
            if blind_spots.iter().any(|spot| spot.overlaps(run.began, run.ended) && spot.distorts(took)) {
                report.unknown += u64::from(!run.is_ok);
                is_complete &= run.is_ok && !is_failing;
                is_failing = false;
                continue;
            }
            if is_failing && let Some(failure) = report.failures.last_mut() {
                failure.to = run.ended;
            } else if !run.is_ok {
                report.failures.push(Period { from: run.began, to: run.ended });
            }
            if run.is_ok {
                report.slowest = report.slowest.max(Some(took));
            } else {
                report.failed += 1;
            }
            is_failing = !run.is_ok;
        }
        let longest =
            report.failures.iter().map(|failure| failure.to.saturating_sub(failure.from)).max().unwrap_or_default();
        report.longest_failure = if is_complete { Measured::Exactly(longest) } else { Measured::partial(longest) };
        report.failures.truncate(MAX_FAILURES);
        report
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Each character is a run of one second, and `x` is a failed one.
    fn summary(results: &str, blind_spots: &[BlindSpot]) -> ProbeReport {
        let mut runs = Vec::new();
        for (at, result) in (0..).zip(results.chars()) {
            runs.push(ProbeRun { began: at * SECOND, ended: (at + 1) * SECOND, is_ok: result != 'x' });
        }
        ProbeReport::new("shop".into(), &runs, blind_spots, false)
    }

    #[test]
    fn failure_lasts_until_the_next_success() {
        let report = summary(".x.xxx..", &[]);
        assert_eq!((report.ok, report.failed, report.failures.len()), (4, 4, 2));
        assert_eq!(report.longest_failure, Measured::Exactly(4 * SECOND));
        assert_eq!(summary("...", &[]).longest_failure, Measured::Exactly(Duration::ZERO));
        assert_eq!(summary(".xx", &[]).longest_failure, Measured::AtLeast(2 * SECOND));
        assert_eq!(summary("", &[]).longest_failure, Measured::Unknown);
    }

    #[test]
    fn failure_in_a_blind_spot_is_not_counted() {
        let report = summary(".xx.", &[BlindSpot { from: SECOND, to: 3 * SECOND, reason: String::new() }]);
        assert_eq!((report.failed, report.unknown, report.longest_failure), (0, 2, Measured::Unknown));
    }
}
