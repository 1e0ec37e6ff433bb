//! Derives link activity and disk sync latency from successive counter samples of one process.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use super::keepalives::Keepalives;
use super::reading::{CounterSample, SyncHistogram};
use crate::model::process::Process;
use crate::model::{Latency, LinkTraffic};
use crate::raft::NodeId;
use crate::util::time::ClusterDuration;

/// Traffic above this rate shows that a link carries Raft messages and not just keepalives.
/// Keepalives take about 30 bytes per second, while even an idle leader sends about 500.
const SENDING_BYTES_PER_SECOND: u64 = 120;

/// The window for sync latency percentiles.
const SYNC_WINDOW_US: u64 = 15_000_000;

/// The median of recent disk sync latencies covers at least this much time.
const RECENT_US: u64 = 2_000_000;

/// The minimum number of disk syncs needed for a meaningful median latency.
const MEDIAN_SYNCS: u64 = 3;

/// How many ever longer windows are tried for a median. More would delay the news of a recovery.
const WINDOWS_MAX: usize = 3;

#[derive(Clone, Copy, Debug)]
struct Link {
    received: u64,
    sent: u64,
    /// The time of the first sample with the current value of `received`.
    unchanged_since_us: u64,
    /// The time of the sample just before the latest increase of `received`, or `None` if it has
    /// never increased.
    rose_after_us: Option<u64>,
    /// The time since which the link has continuously sent more than keepalives.
    sending_since_us: u64,
}

/// The counter history of one process. Timestamps come from the console's clock.
#[derive(Debug)]
pub(super) struct Counters {
    first_us: u64,
    pub(super) last_us: u64,
    pub(super) last: CounterSample,
    links: BTreeMap<String, Link>,
    pub(super) keepalives: Keepalives,
    syncs: VecDeque<(u64, SyncHistogram)>,
    /// When the count of disk syncs was first seen at its current value.
    syncs_unchanged_since_us: u64,
}

fn count(histogram: &SyncHistogram) -> u64 {
    histogram.buckets.last().map_or(0, |(_, count)| *count)
}

impl Counters {
    pub(super) fn new(at_us: u64, sample: CounterSample) -> Self {
        let link = |(received, sent): (u64, u64)| Link { received, sent, ..Self::unused_link(at_us) };
        let links = sample.traffic.iter().flatten().map(|(peer, bytes)| (peer.clone(), link(*bytes))).collect();
        let syncs = sample.syncs.iter().map(|syncs| (at_us, syncs.clone())).collect();
        Self {
            first_us: at_us,
            last_us: at_us,
            last: sample,
            links,
            keepalives: Keepalives::default(),
            syncs,
            syncs_unchanged_since_us: at_us,
        }
    }

    /// Returns a link with zero traffic. It stands in for a peer that is missing from the counters,
    /// because engines omit unused links.
    const fn unused_link(since_us: u64) -> Link {
        Link { received: 0, sent: 0, unchanged_since_us: since_us, rose_after_us: None, sending_since_us: since_us }
    }

    /// Returns whether the process has restarted since the previous sample.
    pub(super) fn is_restart(&self, sample: &CounterSample) -> bool {
        let fell = |(peer, (received, _)): (&String, &(u64, u64))| {
            self.links.get(peer).is_some_and(|link| *received < link.received)
        };
        let [now, was] = [sample, &self.last].map(|sample| sample.started_unix_ms.map(Process::started_at));
        let moved = now.zip(was).is_some_and(|(now, was)| now.differs_from(was));
        moved || sample.traffic.iter().flatten().any(fell)
    }

    pub(super) fn add(&mut self, at_us: u64, sample: CounterSample) {
        let before_us = self.last_us;
        let span_us = at_us.saturating_sub(self.last_us);
        let mut former = std::mem::take(&mut self.links);
        for (peer, (received, sent)) in sample.traffic.iter().flatten() {
            let mut link = former
                .remove(peer)
                .unwrap_or_else(|| Link { sending_since_us: before_us, ..Self::unused_link(self.first_us) });
            if *received != link.received {
                link.unchanged_since_us = at_us;
                link.rose_after_us = Some(before_us);
            }
            if sent.saturating_sub(link.sent).saturating_mul(1_000_000) <= SENDING_BYTES_PER_SECOND * span_us {
                link.sending_since_us = at_us;
            }
            self.links.insert(peer.clone(), Link { received: *received, sent: *sent, ..link });
        }
        if sample.syncs.as_ref().map(count) != self.last.syncs.as_ref().map(count) {
            self.syncs_unchanged_since_us = at_us;
        }
        self.syncs.extend(sample.syncs.iter().map(|syncs| (at_us, syncs.clone())));
        while self.syncs.len() > 2 && self.syncs[0].0 + SYNC_WINDOW_US < at_us {
            self.syncs.pop_front();
        }
        self.last_us = at_us;
        self.last = sample;
    }

    /// The time between the first sample and the last.
    pub(super) const fn span_us(&self) -> u64 {
        self.last_us - self.first_us
    }

    /// Returns the traffic to and from a peer, or `None` if the engine has no traffic counters.
    pub(super) fn traffic(&self, native_id: &str, peer: NodeId, now_us: u64) -> Option<LinkTraffic> {
        self.last.traffic.as_ref()?;
        let unused = || Link { sending_since_us: self.last_us, ..Self::unused_link(self.first_us) };
        let link = self.links.get(native_id).copied().unwrap_or_else(unused);
        Some(LinkTraffic {
            peer,
            received_bytes: link.received,
            sent_bytes: link.sent,
            silence: ClusterDuration::from_micros(self.last_us - link.unchanged_since_us),
            received_within: link.rose_after_us.map(|at_us| ClusterDuration::from_micros(now_us.saturating_sub(at_us))),
            sending_for: ClusterDuration::from_micros(self.last_us - link.sending_since_us),
        })
    }

    /// Returns how long the member has gone without completing a disk sync. Time before `since_us`
    /// is not counted.
    pub(super) fn without_sync_us(&self, since_us: u64) -> Option<u64> {
        self.last.syncs.as_ref()?;
        self.last_us.checked_sub(self.syncs_unchanged_since_us.max(since_us)).filter(|us| *us > 0)
    }

    pub(super) fn sync_latency(&self) -> Latency<Duration> {
        let window = self.syncs.front().zip(self.syncs.back()).and_then(|(old, new)| difference(&old.1, &new.1));
        let at = |fraction| window.as_ref().and_then(|window| percentile(window, fraction));
        Latency { p50: at(0.5).map(Duration::from_micros), p99: at(0.99).map(Duration::from_micros) }
    }

    /// Whether several of all its syncs, and one in a hundred, took longer than a healthy disk needs.
    pub(super) fn has_had_slow_syncs(&self) -> bool {
        const SLOW_SECONDS: f64 = 0.064;
        let Some(syncs) = &self.last.syncs else { return false };
        let quick = syncs.buckets.iter().rfind(|(bound, _)| *bound <= SLOW_SECONDS).map_or(0, |(_, up_to)| *up_to);
        let slow = count(syncs).saturating_sub(quick);
        slow >= 3 && slow >= count(syncs) / 100
    }

    pub(super) fn recent_sync_us(&self) -> Option<u64> {
        let (_, new) = self.syncs.back()?;
        // A slow disk completes few syncs, so look back until there are enough for a median.
        let older = self.syncs.iter().rev().filter(|(at_us, _)| at_us + RECENT_US <= self.last_us);
        let window = older
            .take(WINDOWS_MAX)
            .filter_map(|(_, old)| difference(old, new))
            .find(|window| count(window) >= MEDIAN_SYNCS)?;
        percentile(&window, 0.5)
    }
}

/// Returns the histogram of the disk syncs between `old` and `new`. Returns `None` if the number of
/// buckets differs or a count has decreased.
fn difference(old: &SyncHistogram, new: &SyncHistogram) -> Option<SyncHistogram> {
    let pairs = old.buckets.iter().zip(&new.buckets);
    let buckets: Option<Vec<_>> = pairs.map(|((_, was), (bound, is))| Some((*bound, is.checked_sub(*was)?))).collect();
    let sum_seconds = new.sum_seconds - old.sum_seconds;
    buckets.filter(|_| old.buckets.len() == new.buckets.len()).map(|buckets| SyncHistogram { buckets, sum_seconds })
}

/// Estimates a percentile in microseconds, by interpolating within its bucket.
///
/// Each bucket is twice as wide as the previous one, so interpolation is least precise in the
/// highest non-empty bucket. If the percentile falls there, the result is that bucket's mean, which
/// is derived from the histogram's sum.
fn percentile(histogram: &SyncHistogram, fraction: f64) -> Option<u64> {
    let all = Some(count(histogram)).filter(|all| *all > 0)?;
    let rank = (all as f64 * fraction).ceil();
    let mut lower = 0.0;
    let mut below = 0;
    let mut sum_below = 0.0;
    for (upper, up_to) in histogram.buckets.iter().copied() {
        let inside = up_to.saturating_sub(below) as f64;
        if up_to as f64 >= rank && inside > 0.0 {
            let seconds = if up_to == all {
                (histogram.sum_seconds - sum_below) / inside
            } else {
                lower + (upper - lower) * (rank - below as f64) / inside
            };
            return Some((seconds.max(lower).min(upper) * 1e6) as u64);
        }
        sum_below += inside * f64::midpoint(lower, upper);
        lower = upper;
        below = up_to;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_sample_shows_a_disk_that_has_been_slow_more_than_rarely() {
        for (quick, slow, expected) in [(8, 2, false), (8, 3, true), (10_000, 50, false), (10_000, 200, true)] {
            let buckets = vec![(0.064, quick), (f64::INFINITY, quick + slow)];
            let sample =
                CounterSample { syncs: Some(SyncHistogram { buckets, sum_seconds: 1.0 }), ..Default::default() };
            assert_eq!(Counters::new(0, sample).has_had_slow_syncs(), expected, "{slow} beside {quick}");
        }
    }

    #[test]
    fn median_of_a_disk_with_one_sync_per_second_stays_known() {
        let sample = |syncs: u64| CounterSample {
            syncs: Some(SyncHistogram {
                buckets: vec![(1.0, syncs), (f64::INFINITY, syncs)],
                sum_seconds: syncs as f64 / 2.0,
            }),
            ..CounterSample::default()
        };
        let mut counters = Counters::new(0, sample(0));
        for second in 1..10 {
            counters.add(second * 1_000_000, sample(second));
            assert_eq!(counters.recent_sync_us(), (second >= 3).then_some(500_000));
        }
    }
}
