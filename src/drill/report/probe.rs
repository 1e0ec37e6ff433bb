//! Summarizes the runs of a probe.

use serde::Serialize;

use super::measured::{BlindSpot, Measured};

/// A report lists at most this many failures of one probe.
pub(super) const MAX_FAILURES: usize = 500;

#[derive(Clone, Copy, Debug)]
pub(crate) struct ProbeRun {
    pub began_us: u64,
    pub ended_us: u64,
    pub is_ok: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct Period {
    pub from_us: u64,
    pub to_us: u64,
}

/// What a probe saw during a drill or a step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(crate) struct ProbeReport {
    pub name: String,
    pub ok: u64,
    pub failed: u64,
    /// The failed runs that the console's own trouble may have caused.
    pub unknown: u64,
    pub longest_failure_us: Measured,
    /// The duration of the slowest successful run.
    pub slowest_us: Option<u64>,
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
            longest_failure_us: Measured::Unknown,
            slowest_us: None,
            still_failing: runs.last().is_some_and(|run| !run.is_ok),
            ran: ran.map(|(first, last)| Period { from_us: first.began_us, to_us: last.ended_us }),
            failures: Vec::new(),
        };
        let mut is_complete =
            !runs.is_empty() && !is_cut_short && !report.still_failing && !blind_spots.iter().any(BlindSpot::is_long);
        let mut is_failing = false;
        for run in runs {
            let took_us = run.ended_us.saturating_sub(run.began_us);
            report.ok += u64::from(run.is_ok);
            if blind_spots.iter().any(|spot| spot.overlaps(run.began_us, run.ended_us) && spot.distorts(took_us)) {
                report.unknown += u64::from(!run.is_ok);
                is_complete &= run.is_ok && !is_failing;
                is_failing = false;
                continue;
            }
            if is_failing && let Some(failure) = report.failures.last_mut() {
                failure.to_us = run.ended_us;
            } else if !run.is_ok {
                report.failures.push(Period { from_us: run.began_us, to_us: run.ended_us });
            }
            if run.is_ok {
                report.slowest_us = report.slowest_us.max(Some(took_us));
            } else {
                report.failed += 1;
            }
            is_failing = !run.is_ok;
        }
        let longest_us = report.failures.iter().map(|failure| failure.to_us - failure.from_us).max().unwrap_or(0);
        report.longest_failure_us =
            if is_complete { Measured::Exactly(longest_us) } else { Measured::partial(longest_us) };
        report.failures.truncate(MAX_FAILURES);
        report
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: u64 = 1_000_000;

    /// Each character is a run of one second, and `x` is a failed one.
    fn summary(results: &str, blind_spots: &[BlindSpot]) -> ProbeReport {
        let mut runs = Vec::new();
        for (at, result) in (0..).zip(results.chars()) {
            runs.push(ProbeRun { began_us: at * SECOND, ended_us: (at + 1) * SECOND, is_ok: result != 'x' });
        }
        ProbeReport::new("shop".into(), &runs, blind_spots, false)
    }

    #[test]
    fn failure_lasts_until_the_next_success() {
        let report = summary(".x.xxx..", &[]);
        assert_eq!((report.ok, report.failed, report.failures.len()), (4, 4, 2));
        assert_eq!(report.longest_failure_us, Measured::Exactly(4 * SECOND));
        assert_eq!(summary("...", &[]).longest_failure_us, Measured::Exactly(0));
        assert_eq!(summary(".xx", &[]).longest_failure_us, Measured::AtLeast(2 * SECOND));
        assert_eq!(summary("", &[]).longest_failure_us, Measured::Unknown);
    }

    #[test]
    fn failure_in_a_blind_spot_is_not_counted() {
        let report = summary(".xx.", &[BlindSpot { from_us: SECOND, to_us: 3 * SECOND, reason: String::new() }]);
        assert_eq!((report.failed, report.unknown, report.longest_failure_us), (0, 2, Measured::Unknown));
    }
}
