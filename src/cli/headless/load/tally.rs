//! Results of a load: counts and latency percentiles.
//!
//! Kept true: latencies are those of successful operations, exact to three digits.
//! Not here: when an operation should have begun (`mod.rs`).

use std::time::Duration;

use anyhow::Context as _;
use hdrhistogram::Histogram;
use serde_json::{Value, json};

use crate::cli::headless::outcome::OperationOutcome;
use crate::insight::report::VERSION;
use crate::util::units::latency;

/// Longest latency that is recorded exactly, in microseconds.
const LATENCY_MAX_US: u64 = 3_600_000_000;
/// The percentiles in the summary.
const PERCENTILES: [(&str, f64); 4] = [("p50", 50.0), ("p90", 90.0), ("p99", 99.0), ("p99.9", 99.9)];

/// Counts and latencies.
#[derive(Debug)]
pub struct Tally {
    writes: Histogram<u64>,
    reads: Histogram<u64>,
    failed: u64,
    unknown: u64,
    /// Why the first of them failed or is unknown.
    example: Option<String>,
}

impl Tally {
    /// An empty one.
    pub fn new() -> anyhow::Result<Self> {
        let empty = || Histogram::new_with_bounds(1, LATENCY_MAX_US, 3).context("creating histograms");
        Ok(Self { writes: empty()?, reads: empty()?, failed: 0, unknown: 0, example: None })
    }

    /// Adds a completed operation.
    pub fn add(&mut self, is_read: bool, outcome: &OperationOutcome, took: Duration) {
        match outcome {
            OperationOutcome::Ok { .. } => {
                let us = u64::try_from(took.as_micros()).unwrap_or(u64::MAX);
                let latencies = if is_read { &mut self.reads } else { &mut self.writes };
                latencies.saturating_record(us.max(1));
            }
            OperationOutcome::Fail { why, .. } => {
                self.failed += 1;
                self.example.get_or_insert_with(|| format!("failed: {why}"));
            }
            OperationOutcome::Info { why, .. } => {
                self.unknown += 1;
                self.example.get_or_insert_with(|| format!("unknown: {why}"));
            }
        }
    }

    /// Ends the load: of the `begun` operations, those without an outcome are unknown.
    pub fn close(&mut self, begun: u64) {
        self.unknown = begun.saturating_sub(self.ok() + self.failed);
    }

    /// Number of successful operations.
    #[must_use]
    pub fn ok(&self) -> u64 {
        self.writes.len() + self.reads.len()
    }

    fn per_second(count: u64, took: Duration) -> f64 {
        (count as f64 / took.as_secs_f64().max(1e-6) * 10.0).round() / 10.0
    }

    /// One line while it runs.
    #[must_use]
    pub fn progress(&self, took: Duration) -> String {
        let (seconds, ok) = (took.as_secs_f64(), self.ok());
        let rate = Self::per_second(ok, took);
        format!("{seconds:6.1} s  {rate:>9.1}/s  ok {ok}  failed {}  unknown {}", self.failed, self.unknown)
    }

    /// The summary for people.
    #[must_use]
    pub fn table(&self, clients: u64, took: Duration, interrupted: bool) -> String {
        let early = if interrupted { ", interrupted" } else { "" };
        let of = if clients == 1 { "client" } else { "clients" };
        let seconds = took.as_secs_f64();
        let rate = Self::per_second(self.ok(), took);
        let mut lines = vec![
            format!("{clients} {of}, {seconds:.1} s{early}: {rate:.1} operations per second"),
            row("", "count", "ops/s", PERCENTILES.map(|(name, _)| name.to_owned()), "max"),
        ];
        for (name, latencies) in [("writes", &self.writes), ("reads", &self.reads)] {
            let shown = |us| if latencies.is_empty() { "-".to_owned() } else { latency(us) };
            let (count, rate) = (latencies.len().to_string(), Self::per_second(latencies.len(), took));
            let percentiles = PERCENTILES.map(|(_, percentile)| shown(latencies.value_at_percentile(percentile)));
            lines.push(row(name, &count, &format!("{rate:.1}"), percentiles, &shown(latencies.max())));
        }
        lines.push(format!("ok {}, failed {}, unknown {}", self.ok(), self.failed, self.unknown));
        lines.extend(self.example.as_ref().map(|example| format!("for example {example}")));
        lines.join("\n")
    }

    /// The summary for programs.
    #[must_use]
    pub fn json(&self, clients: u64, took: Duration, interrupted: bool) -> Value {
        let of = |latencies: &Histogram<u64>| {
            let at = |percentile| (!latencies.is_empty()).then(|| latencies.value_at_percentile(percentile));
            json!({
                "count": latencies.len(),
                "per_second": Self::per_second(latencies.len(), took),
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
            "seconds": (took.as_secs_f64() * 1e3).round() / 1e3,
            "interrupted": interrupted,
            "ok": self.ok(),
            "failed": self.failed,
            "unknown": self.unknown,
            "per_second": Self::per_second(self.ok(), took),
            "writes": of(&self.writes),
            "reads": of(&self.reads),
        })
    }
}

/// A line of the table: at most 80 columns.
fn row(name: &str, count: &str, rate: &str, percentiles: [String; 4], max: &str) -> String {
    let [p50, p90, p99, p99_9] = percentiles;
    format!("{name:<7}{count:>9}{rate:>11}{p50:>9}{p90:>9}{p99:>9}{p99_9:>9}{max:>9}")
}
