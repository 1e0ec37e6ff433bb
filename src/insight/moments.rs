//! How it went, second by second: what the timeline is drawn from.
//!
//! Kept true: bounded; what was not seen has no moment.
//! Not here: how moments are drawn (`tui/view/timeline.rs`).

use std::sync::Arc;

use super::history::{History, push_bounded};
use super::verdict::{Verdict, as_running, verdict};
use crate::model::{ClusterView, Latency, PastFault, PastMoment, RunState};

/// The cluster time covered by one timeline sample.
const SAMPLE_INTERVAL_US: u64 = 1_000_000;

/// The maximum number of timeline samples kept, which covers one hour.
const SAMPLES_MAX: usize = 3_600;

/// The maximum number of past faults kept.
const FAULTS_MAX: usize = 128;

impl History {
    pub(super) fn record_sample(&mut self, view: &ClusterView) {
        let now = sample(&as_running(view));
        let past = Arc::make_mut(&mut self.past);
        past.now = match past.now.take() {
            Some(open) if now.at_us / SAMPLE_INTERVAL_US <= open.at_us / SAMPLE_INTERVAL_US => Some(open.joined(&now)),
            Some(over) => {
                let moments = Arc::make_mut(&mut past.moments);
                if moments.len() == SAMPLES_MAX {
                    moments.pop_front();
                }
                moments.push_back(over);
                Some(now)
            }
            None => Some(now),
        };
    }

    /// Records when each injected fault and each node outage begins and ends.
    pub(super) fn record_faults(&mut self, view: &ClusterView) {
        let texts = view.faults.iter().map(|fault| fault.text.clone());
        let gone = view.nodes.iter().filter_map(|node| match node.run_state {
            RunState::Crashed { .. }
            | RunState::Halted { .. }
            | RunState::Paused
            | RunState::Sealed
            | RunState::Unreachable { .. } => Some(format!("{} {}", node.id, node.run_state.name())),
            RunState::Connecting | RunState::Starting | RunState::Running => None,
        });
        let now: Vec<_> = texts.chain(gone).collect();
        let is_open = |fault: &&PastFault| fault.ended_us.is_none();
        let open: Vec<_> = self.past.faults.iter().filter(is_open).map(|fault| fault.text.clone()).collect();
        if now.iter().all(|text| open.contains(text)) && open.iter().all(|text| now.contains(text)) {
            return;
        }
        let faults = &mut Arc::make_mut(&mut self.past).faults;
        for fault in faults.iter_mut().filter(|fault| fault.ended_us.is_none() && !now.contains(&fault.text)) {
            fault.ended_us = Some(view.now_us);
        }
        for text in now.into_iter().filter(|text| !open.contains(text)) {
            push_bounded(faults, PastFault { text, began_us: view.now_us, ended_us: None }, FAULTS_MAX);
        }
    }
}

fn sample(view: &ClusterView) -> PastMoment {
    let leader = view.leader();
    let verdict = verdict(view);
    let (per_second, latency) = match verdict {
        Verdict::Ok { per_second, latency } => (per_second, Some(latency)),
        Verdict::Idle => (Some(0.0), None),
        Verdict::Unknown { .. } | Verdict::Stalled { .. } | Verdict::Slow { .. } => (None, None),
    };
    let is_written = per_second.is_some_and(|per_second| per_second > 0.0);
    // Without current writes, the reported latency is outdated.
    let latency = latency.filter(|_| is_written).unwrap_or_default();
    PastMoment {
        at_us: view.now_us,
        unix_us: view.unix_us,
        writes: verdict.word(),
        term: view.nodes.iter().filter_map(|node| node.term).max(),
        leader: leader.map(|leader| leader.id),
        per_second,
        latency,
    }
}

/// The cluster time covered by the recent write statistics.
const RECENT_WINDOW_US: u64 = 60_000_000;

/// Recent write statistics across all clients.
#[derive(Clone, Debug, PartialEq)]
pub struct Lately {
    /// The average number of commands applied per second.
    pub per_second: f32,
    /// The median of the per-second p50 latencies, and the maximum of the per-second p99 latencies.
    pub latency: Latency,
    /// The write rate of each observed second, oldest first.
    pub rates: Vec<f32>,
}

/// Returns write statistics for the last minute of cluster time, or `None` if there were no writes.
#[must_use]
pub fn lately(view: &ClusterView) -> Option<Lately> {
    let from_us = view.now_us.saturating_sub(RECENT_WINDOW_US);
    let moments = view.past.moments.iter().rev().take_while(|sample| sample.at_us >= from_us);
    let mut moments: Vec<_> = view.past.now.iter().chain(moments).collect();
    moments.reverse();
    // Samples taken during a stall have no rate and count as zero.
    let rates: Vec<_> = moments.iter().map(|sample| sample.per_second.unwrap_or(0.0)).collect();
    let per_second = rates.iter().sum::<f32>() / rates.len().max(1) as f32;
    let mut usual: Vec<_> = moments.iter().filter_map(|sample| sample.latency.p50_us).collect();
    usual.sort_unstable();
    let p50_us = usual.get(usual.len() / 2).copied();
    let p99_us = moments.iter().filter_map(|sample| sample.latency.p99_us).max();
    (per_second > 0.0).then_some(Lately { per_second, latency: Latency { p50_us, p99_us }, rates })
}
