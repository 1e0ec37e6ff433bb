//! Accumulates the measurements for the current step of a drill.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::diagnosis;
use crate::drill::PACE;
use crate::drill::report::{Baseline, MetricRange, Outage};
use crate::drill::spec::condition::{Metric, MetricRef};
use crate::drill::verify::evaluate::{Sample, Value, highest_term};
use crate::drill::verify::ledger::Ledger;
use crate::drill::verify::proof;
use crate::model::{ClusterEvent, ClusterEventKind, ClusterView, ConnectFailure, OutagePhases};
use crate::raft::{EventKind, NodeId, Term};
use crate::util::time::{ClusterDuration, ClusterTime, Span as _};

#[derive(Debug, Default)]
pub(super) struct StepStats {
    /// The time at which the step's faults were injected, relative to the start of the drill.
    started: Duration,
    /// The cluster time and the term at which the step's faults were injected.
    fault: Option<(ClusterTime, Term)>,
    /// The cluster time at which the first election after the faults started.
    campaign: Option<ClusterTime>,
    /// The cluster time at which the first new leader after the faults was elected.
    elected: Option<ClusterTime>,
    /// For each node, samples of the age of its oldest unsynced write.
    write_waits: BTreeMap<NodeId, Vec<Duration>>,
    queue_lengths: Vec<u64>,
    was_busy: bool,
    /// The duration of the longest write stall, and the cluster summary at that time.
    worst: Option<(ClusterDuration, String)>,
    /// The lowest, highest and last value of each tracked metric.
    metrics: Vec<(MetricRef, Option<[Value; 3]>)>,
    /// The nodes that have refused a connection since the faults began.
    closed_ports: BTreeSet<NodeId>,
}

impl StepStats {
    /// Marks the injection of a step's faults. `view` must be fresh, because it supplies the
    /// cluster time.
    pub(super) fn start(&mut self, at: Duration, view: &ClusterView) {
        self.started = at;
        self.fault = highest_term(view).map(|term| (view.now, term));
        self.campaign = None;
        self.elected = None;
        self.worst = None;
        self.closed_ports.clear();
    }

    pub(super) const fn started(&self) -> Duration {
        self.started
    }

    pub(super) fn observe_event(&mut self, event: &ClusterEvent) {
        let at = event.at;
        let ClusterEventKind::Node { event, .. } = &event.kind else { return };
        let Some((began, term)) = self.fault else { return };
        if at < began {
            return;
        }
        match event.kind {
            EventKind::BecamePreCandidate { .. } | EventKind::BecameCandidate => {
                self.campaign.get_or_insert(at);
            }
            EventKind::BecameLeader if event.term > term => {
                self.elected.get_or_insert(at);
            }
            _ => {}
        }
    }

    /// Saves the cluster summary if the current write stall is the longest so far.
    pub(super) fn observe_stall(&mut self, view: &ClusterView) {
        let verdict = diagnosis::verdict(view);
        // A drill runs in real time, so the times of all verdicts can be compared.
        let waited = verdict.displayed_us().map_or_default(ClusterDuration::from_micros);
        // The later stages of an election end the stall, and say nothing about its cause.
        let is_worse = self.worst.as_ref().is_none_or(|(worst, _)| waited >= *worst && !diagnosis::is_electing(view));
        if !verdict.is_healthy() && is_worse {
            self.worst = Some((waited, diagnosis::summary(view)));
        }
    }

    pub(super) fn observe(&mut self, sample: &Sample<'_>) {
        let view = sample.view;
        for node in &view.nodes {
            let wait =
                node.native.as_ref().map(|native| Duration::from_micros(native.metrics.unsynced_us.unwrap_or(0)));
            self.write_waits.entry(node.id).or_default().extend(wait);
            if node.failure() == Some(ConnectFailure::Refused) {
                self.closed_ports.insert(node.id);
            }
        }
        if let Some((queue, is_busy)) = proof::leader_queue(view) {
            self.queue_lengths.push(queue);
            self.was_busy |= is_busy;
        }
        for (tracked, range) in &mut self.metrics {
            let Some(value) = sample.value(tracked.metric, tracked.subject) else { continue };
            let [lowest, highest, _] = range.unwrap_or([value; 3]);
            *range = Some([lowest.min(value), highest.max(value), value]);
        }
    }

    /// Returns the samples of the leader's queue length, and whether the leader refused any request
    /// as busy. Resets both.
    pub(super) fn take_queue_samples(&mut self) -> (Vec<u64>, bool) {
        (std::mem::take(&mut self.queue_lengths), std::mem::take(&mut self.was_busy))
    }

    pub(super) fn clear_write_waits(&mut self) {
        self.write_waits.clear();
    }

    pub(super) fn take_write_waits(&mut self) -> BTreeMap<NodeId, Vec<Duration>> {
        std::mem::take(&mut self.write_waits)
    }

    pub(super) fn take_worst_summary(&mut self) -> Option<String> {
        self.worst.take().map(|(_, summary)| summary)
    }

    pub(super) const fn closed_ports(&self) -> &BTreeSet<NodeId> {
        &self.closed_ports
    }

    /// Returns the longest outage that the session has recorded since the step's faults.
    pub(super) fn write_outage(&self, view: &ClusterView) -> Option<OutagePhases> {
        let outages = view.history.outages_since(self.fault?.0);
        outages.map(|outage| outage.outage(view.now)).max_by_key(|outage| outage.duration)
    }

    /// Returns the phases of the step's outage, if a new leader was elected.
    pub(super) fn outage(&self, ledger: &Ledger, terms: u64) -> Option<Outage> {
        let ((fault, _), elected) = self.fault.zip(self.elected)?;
        // If the start of the election was not observed, count the election as instantaneous. In a
        // leadership transfer, for example, the successor campaigns immediately.
        let campaign = self.campaign.unwrap_or(elected).min(elected);
        let elected_in_drill = self.started + PACE.to_real(elected.since(fault));
        let (_, first_write) = ledger.writes_between(elected_in_drill, Duration::MAX);
        Some(Outage {
            detect: PACE.to_real(campaign.since(fault)),
            elect: PACE.to_real(elected.since(campaign)),
            first_commit: first_write?.saturating_sub(elected_in_drill),
            terms,
        })
    }

    /// Starts tracking the given metrics, by default the clients' write rate and p99 latency.
    pub(super) fn track_metrics(&mut self, metrics: &[MetricRef], has_clients: bool) {
        let defaults = [Metric::Writes, Metric::P99].map(|metric| MetricRef { metric, subject: None });
        let metrics = if metrics.is_empty() && has_clients { &defaults } else { metrics };
        self.metrics = metrics.iter().map(|metric| (*metric, None)).collect();
    }

    /// Stops tracking metrics and returns their ranges, with baseline values where available.
    pub(super) fn take_ranges(&mut self, before: Option<&Baseline>) -> Vec<MetricRange> {
        let baseline = |metric: Metric| {
            let value = match metric {
                Metric::Writes => before.map(|before| before.writes_per_second),
                Metric::P50 => before.and_then(|before| before.p50).map(Duration::micros),
                Metric::P99 => before.and_then(|before| before.p99).map(Duration::micros),
                _ => None,
            };
            value.map_or_else(String::new, |value| format!("; {} before", Value::Number(value).display(metric.unit())))
        };
        let range = |(tracked, range): (MetricRef, Option<[Value; 3]>)| {
            let unit = tracked.metric.unit();
            let text = range.map_or_else(
                || "unknown".to_owned(),
                |[lowest, highest, last]| {
                    let [lowest, highest, last] = [lowest, highest, last].map(|value| value.display(unit));
                    if lowest == highest { last } else { format!("{lowest} to {highest}, {last} at the end") }
                },
            );
            let [lowest, highest, last] = range.map_or([None; 3], |range| range.map(Some));
            let is_total = tracked.metric == Metric::Writes && range.is_some();
            let note = if is_total { " (totals per second, which hide shorter pauses)" } else { "" };
            let text = text + &baseline(tracked.metric) + note;
            MetricRange { metric: tracked.to_string(), lowest, highest, last, text }
        };
        std::mem::take(&mut self.metrics).into_iter().map(range).collect()
    }
}
