//! Counts the outcomes of a load and summarizes its latencies.
//!
//! Latencies cover only successful operations, and have three significant digits.

use std::time::Duration;

use anyhow::Context as _;
use hdrhistogram::Histogram;
use serde_json::{Value, json};

use crate::cli::commands::outcome::OperationOutcome;
use crate::diagnosis::report::VERSION;
use crate::util::units::latency;

/// The upper limit of the latency histograms, in microseconds.
const LATENCY_MAX_US: u64 = 3_600_000_000;
/// The percentiles in the summary.
const PERCENTILES: [(&str, f64); 4] = [("p50", 50.0), ("p90", 90.0), ("p99", 99.0), ("p99.9", 99.9)];

/// The outcome counts and latency histograms of a `load` run.
#[derive(Debug)]
pub(crate) struct Tally {
    writes: Histogram<u64>,
    reads: Histogram<u64>,
    failed: u64,
    unknown: u64,
    /// The reason for the first failed or unknown operation.
    first_error: Option<String>,
}

impl Tally {
    pub(crate) fn new() -> anyhow::Result<Self> {
        let empty = || Histogram::new_with_bounds(1, LATENCY_MAX_US, 3).context("creating histograms");
        Ok(Self { writes: empty()?, reads: empty()?, failed: 0, unknown: 0, first_error: None })
    }

    /// Adds a completed operation.
    pub(crate) fn add(&mut self, is_read: bool, outcome: &OperationOutcome, elapsed: Duration) {
        match outcome {
            OperationOutcome::Ok { .. } => {
                let us = u64::try_from(elapsed.as_micros()).unwrap_or(u64::MAX);
                let latencies = if is_read { &mut self.reads } else { &mut self.writes };
                latencies.saturating_record(us.max(1));
            }
            OperationOutcome::Fail { reason, .. } => {
                self.failed += 1;
                self.first_error.get_or_insert_with(|| format!("failed: {reason}"));
            }
            OperationOutcome::Info { reason, .. } => {
                self.unknown += 1;
                self.first_error.get_or_insert_with(|| format!("unknown: {reason}"));
            }
        }
    }

    /// Whether any operation has succeeded, or still may.
    pub(crate) fn may_have_effect(&self) -> bool {
        self.ok() + self.unknown > 0
    }

    /// Counts all operations without an outcome as unknown. `sent` is the total number sent.
    pub(crate) fn close(&mut self, sent: u64) {
        self.unknown = sent.saturating_sub(self.ok() + self.failed);
    }

    /// Number of successful operations.
    pub(crate) fn ok(&self) -> u64 {
        self.writes.len() + self.reads.len()
    }

    fn per_second(count: u64, elapsed: Duration) -> f64 {
        (count as f64 / elapsed.as_secs_f64().max(1e-6) * 10.0).round() / 10.0
    }

    /// Formats the progress line shown while the load runs.
    pub(crate) fn progress(&self, elapsed: Duration) -> String {
        let seconds = elapsed.as_secs_f64();
        let ok = self.ok();
        let rate = Self::per_second(ok, elapsed);
        format!("{seconds:6.1} s  {rate:>9.1}/s  ok {ok}  failed {}  unknown {}", self.failed, self.unknown)
    }

    /// Formats the summary as a table.
    pub(crate) fn table(&self, clients: u64, elapsed: Duration, interrupted: bool) -> String {
        let early = if interrupted { ", interrupted" } else { "" };
        let of = if clients == 1 { "client" } else { "clients" };
        let seconds = elapsed.as_secs_f64();
        let rate = Self::per_second(self.ok(), elapsed);
        let mut lines = vec![
            format!("{clients} {of}, {seconds:.1} s{early}: {rate:.1} operations per second"),
            row("", "count", "ops/s", PERCENTILES.map(|(name, _)| name.to_owned()), "max"),
        ];
        for (name, latencies) in [("writes", &self.writes), ("reads", &self.reads)] {
            let shown = |us| if latencies.is_empty() { "-".to_owned() } else { latency(us) };
            let count = latencies.len().to_string();
            let rate = Self::per_second(latencies.len(), elapsed);
            let percentiles = PERCENTILES.map(|(_, percentile)| shown(latencies.value_at_percentile(percentile)));
            lines.push(row(name, &count, &format!("{rate:.1}"), percentiles, &shown(latencies.max())));
        }
        lines.push(format!("ok {}, failed {}, unknown {}", self.ok(), self.failed, self.unknown));
        lines.extend(self.first_error.as_ref().map(|first_error| format!("for example {first_error}")));
        lines.join("\n")
    }

    /// Formats the summary as JSON.
    pub(crate) fn json(&self, clients: u64, elapsed: Duration, interrupted: bool) -> Value {
        let of = |latencies: &Histogram<u64>| {
            let at = |percentile| (!latencies.is_empty()).then(|| latencies.value_at_percentile(percentile));
            json!({
                "count": latencies.len(),
                "per_second": Self::per_second(latencies.len(), elapsed),
                "p50_us": at(50.0),
                "p90_us": at(90.0),
                "p99_us": at(99.0),
                "p99_9_us": at(99.9),
                "max_us": at(100.0),
            })
        };
        json!({
            "version": VERSION,
            "clients": clients,
            "seconds": (elapsed.as_secs_f64() * 1e3).round() / 1e3,
            "interrupted": interrupted,
            "ok": self.ok(),
            "failed": self.failed,
            "unknown": self.unknown,
            "per_second": Self::per_second(self.ok(), elapsed),
            "writes": of(&self.writes),
            "reads": of(&self.reads),
        })
    }
}

/// Formats a table row, which fits in 80 columns.
fn row(name: &str, count: &str, rate: &str, percentiles: [String; 4], max: &str) -> String {
    let [p50, p90, p99, p99_9] = percentiles;
    format!("{name:<7}{count:>9}{rate:>11}{p50:>9}{p90:>9}{p99:>9}{p99_9:>9}{max:>9}")
}
