//! Counters, rates and latencies of one node. The caller supplies the time, and memory use is
//! bounded.
//!
//! Percentiles cover the last [`SAMPLES_MAX`] samples, and rates cover the last two seconds of
//! cluster time.

use std::collections::{BTreeMap, VecDeque};

use crate::model::RecentActivity;
pub(crate) use crate::model::{Latency, LogFacts, Metrics};
use crate::raft::message::AppendOutcome;
use crate::raft::{
    Cause, Envelope, Event, EventKind, Index, LogPosition, Message, MessageKind, NodeId, Role, Status, TICK_US, Ticks,
};
use crate::util::time::ClusterDuration;
use crate::util::time::Span;

/// The maximum number of samples kept for percentiles.
pub(crate) const SAMPLES_MAX: usize = 1024;

/// The maximum number of entries whose latencies are tracked at the same time.
const TRACKED_MAX: usize = 4096;

/// The maximum number of append timestamps to keep. They are used to compute the age of uncommitted
/// entries.
const APPEND_TIMES_MAX: usize = 1024;

const RATE_WINDOW_US: u64 = 2_000_000;

/// How long a node is reported as busy after it rejects a command, in microseconds of cluster time.
const BUSY_US: u64 = 1_000_000;

/// Histograms of all latencies that a node has measured since it started.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Histograms {
    /// The real time that the disk takes to write and sync a group of writes.
    pub(crate) sync: Histogram,
    /// On a leader, the cluster time from proposing an entry until it is committed.
    pub(crate) commit: Histogram,
    /// On a leader, the cluster time from proposing an entry until it is applied.
    pub(crate) apply: Histogram,
    /// On a leader, the cluster time from sending a heartbeat until each follower replies.
    pub(crate) round_trip: BTreeMap<NodeId, Histogram>,
}

/// Measurements of one kind of latency, in microseconds. Holds the recent samples, and a histogram
/// of all samples.
#[derive(Clone, Debug, Default)]
pub(crate) struct Samples {
    ring: VecDeque<u64>,
    histogram: Histogram,
    /// The percentiles, cached until the next sample so that an idle node does not recompute them
    /// for each report.
    percentiles: Option<(u64, u64)>,
}

impl Samples {
    /// Adds a sample, evicting the oldest one from the percentile window if that is full.
    pub(crate) fn add(&mut self, us: u64) {
        self.histogram.add(us);
        self.percentiles = None;
        if self.ring.len() == SAMPLES_MAX {
            self.ring.pop_front();
        }
        self.ring.push_back(us);
    }

    /// Returns the percentiles of the recent samples.
    pub(crate) fn latency<S: Span>(&mut self) -> Latency<S> {
        if self.percentiles.is_none() && !self.ring.is_empty() {
            let mut samples: Vec<_> = self.ring.iter().copied().collect();
            let last = samples.len() - 1;
            // Use `select_nth_unstable`, because a full sort would cost more than the rest of the
            // report.
            let mut select = |percentile: usize| *samples.select_nth_unstable(last * percentile / 100).1;
            self.percentiles = Some((select(50), select(99)));
        }
        let (p50, p99) = self.percentiles.unzip();
        Latency { p50: p50.map(S::from_micros), p99: p99.map(S::from_micros) }
    }

    /// Like [`Self::latency`], but the 99th percentile of fewer than 100 samples is the slowest.
    /// Nodes leave that one out, so that a single slow sync raises no alarm.
    pub(crate) fn latency_with_slowest(&mut self) -> Latency {
        let latency: Latency = self.latency();
        if self.ring.len() < 100 {
            Latency { p99: self.ring.iter().copied().max().map(ClusterDuration::from_micros), ..latency }
        } else {
            latency
        }
    }
}

/// A counter with its recent rate.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rate {
    total: u64,
    /// Recent readings of the counter, as `(time in microseconds, total)`.
    samples: VecDeque<(u64, u64)>,
}

impl Rate {
    pub(crate) fn add(&mut self, count: u64) {
        self.total += count;
    }

    /// Returns the counter's total since the node started.
    #[must_use]
    pub(crate) fn total(&self) -> u64 {
        self.total
    }

    /// Returns the events per second of cluster time, over the last two seconds. Must be called
    /// regularly, because it also samples the counter.
    pub(crate) fn per_second(&mut self, now_us: u64) -> f32 {
        if self.samples.back().is_none_or(|(at_us, _)| now_us >= at_us + 100_000) {
            self.samples.push_back((now_us, self.total));
        }
        while self.samples.len() > 1 && self.samples[1].0 + RATE_WINDOW_US <= now_us {
            self.samples.pop_front();
        }
        match self.samples.front() {
            Some((at_us, total)) if now_us > *at_us => {
                ((self.total - total) as f64 * 1e6 / (now_us - at_us) as f64) as f32
            }
            Some(_) | None => 0.0,
        }
    }
}

/// A proposed entry whose latencies are being measured.
#[derive(Clone, Copy, Debug)]
struct TrackedEntry {
    index: Index,
    proposed_us: u64,
    durable: bool,
    committed: bool,
}

/// All measurements of one node since its start.
#[derive(Clone, Debug, Default)]
pub(crate) struct Meters {
    received: [u64; MessageKind::ALL.len()],
    sent: [u64; MessageKind::ALL.len()],
    /// Elections in which the node was a candidate; pre-votes do not count.
    pub(crate) elections: u64,
    /// The count and recent rate of received messages.
    pub(crate) in_rate: Rate,
    /// Messages sent.
    pub(crate) out_rate: Rate,
    /// The real time that the disk takes to write and sync a group of writes.
    pub(crate) sync: Samples,
    /// The cluster time from proposing an entry until it is durable on the leader's disk.
    pub(crate) durable_latency: Samples,
    /// The cluster time from proposing an entry until it is committed.
    pub(crate) commit_latency: Samples,
    /// The cluster time from proposing an entry until it is applied.
    pub(crate) apply_latency: Samples,
    /// The proposed entries whose latencies are being measured, in log order.
    tracked: VecDeque<TrackedEntry>,
    /// For each follower, the round number and send time of the newest heartbeat that it has not
    /// answered.
    heartbeats: BTreeMap<NodeId, (u64, u64)>,
    round_trip: BTreeMap<NodeId, Histogram>,
    /// Counts the client commands that this node has applied as leader.
    commands: Rate,
    /// The last index and append time of each batch of entries not yet known to be committed.
    uncommitted: VecDeque<(Index, u64)>,
    /// The cluster time of the last contact with a leader (or, on a leader, with a majority).
    leader_seen_at_us: Option<u64>,
    /// The highest log index that this node has acknowledged to a leader, paired with that leader's
    /// term.
    pub(crate) acknowledged: Option<LogPosition>,
    recent: RecentActivity,
    /// The time at which a command was last rejected because too many were pending.
    busy_at_us: Option<u64>,
}

/// Returns the ticks since a follower last heard from its leader, or since a leader last heard from
/// a majority. Returns `None` if the node knows no leader.
fn ticks_since_leader(status: &Status) -> Option<Ticks> {
    if status.role != Role::Leader {
        return status.leader.map(|_| status.election_elapsed);
    }
    let silence = |node| match status.peers.iter().find(|peer| peer.id == node) {
        Some(peer) => peer.silent_ticks,
        None if node == status.id => 0,
        None => Ticks::MAX,
    };
    let mut silences: Vec<_> = status.configuration.members().into_iter().map(silence).collect();
    silences.sort_unstable();
    silences.into_iter().find(|limit| status.configuration.is_majority(|node| silence(node) <= *limit))
}

impl Meters {
    /// Counts a received message.
    pub(crate) fn record_received(&mut self, envelope: &Envelope, now_us: u64) {
        self.received[envelope.message.kind() as usize] += 1;
        self.in_rate.add(1);
        if let Message::AppendEntriesReply(reply) = &envelope.message
            && let Some((_, sent_us)) =
                self.heartbeats.get(&envelope.from).copied().filter(|(round, _)| *round == reply.round)
        {
            self.heartbeats.remove(&envelope.from);
            self.round_trip.entry(envelope.from).or_default().add(now_us.saturating_sub(sent_us));
        }
    }

    /// Counts a sent message.
    pub(crate) fn record_sent(&mut self, envelope: &Envelope, now_us: u64) {
        self.sent[envelope.message.kind() as usize] += 1;
        self.out_rate.add(1);
        if let (MessageKind::Heartbeat, Message::AppendEntries(heartbeat)) =
            (envelope.message.kind(), &envelope.message)
        {
            self.heartbeats.insert(envelope.to, (heartbeat.round, now_us));
        }
        if let Message::AppendEntriesReply(reply) = &envelope.message
            && let AppendOutcome::Accepted { match_index: index } | AppendOutcome::Disputed { match_index: index, .. } =
                reply.outcome
        {
            let previous =
                self.acknowledged.filter(|previous| previous.term == envelope.term).map(|previous| previous.index);
            let index = previous.map_or(index, |previous| previous.max(index));
            self.acknowledged = Some(LogPosition { index, term: envelope.term });
        }
    }

    /// Returns histograms of all latencies since the node started.
    #[must_use]
    pub(crate) fn histograms(&self) -> Histograms {
        Histograms {
            sync: self.sync.histogram.clone(),
            commit: self.commit_latency.histogram.clone(),
            apply: self.apply_latency.histogram.clone(),
            round_trip: self.round_trip.clone(),
        }
    }

    /// Returns all metrics as of cluster time `now_us`, given the core's current `status`.
    pub(crate) fn metrics(&mut self, now_us: u64, status: &Status) -> Metrics {
        self.round_trip.retain(|peer, _| status.configuration.is_member(*peer));
        let seen = ticks_since_leader(status).map(|ticks| now_us.saturating_sub(ticks.saturating_mul(TICK_US)));
        let leader_seen_at_us = seen.max(self.leader_seen_at_us).unwrap_or(now_us);
        self.leader_seen_at_us = Some(leader_seen_at_us);
        let by_kind = MessageKind::ALL.map(|kind| (kind, self.received[kind as usize], self.sent[kind as usize]));
        Metrics {
            messages_in: self.in_rate.total(),
            messages_out: self.out_rate.total(),
            messages_by_kind: by_kind.into_iter().filter(|(_, received, sent)| received + sent > 0).collect(),
            in_per_second: self.in_rate.per_second(now_us),
            out_per_second: self.out_rate.per_second(now_us),
            elections: self.elections,
            sync: self.sync.latency(),
            unsynced_us: None,
            durable_latency: self.durable_latency.latency(),
            commit_latency: self.commit_latency.latency(),
            apply_latency: self.apply_latency.latency(),
            applied_per_second: self.commands.per_second(now_us),
            uncommitted_us: self.uncommitted.front().map(|(_, since_us)| now_us.saturating_sub(*since_us)),
            since_leader_us: now_us.saturating_sub(leader_seen_at_us),
            recent: RecentActivity {
                is_busy: self.busy_at_us.is_some_and(|at_us| now_us.saturating_sub(at_us) < BUSY_US),
                ..self.recent.clone()
            },
        }
    }

    /// Records that a command was rejected because too many are pending.
    pub(crate) fn record_busy(&mut self, now_us: u64) {
        self.busy_at_us = Some(now_us);
    }

    /// Updates the measurements that depend on events of the protocol.
    pub(crate) fn record_event(&mut self, event: &Event, now_us: u64) {
        self.track_uncommitted(&event.kind, now_us);
        self.recent.record_event(event);
        match (&event.kind, event.cause) {
            (EventKind::Appended { last, .. }, Cause::Client(_)) if self.tracked.len() < TRACKED_MAX => {
                self.tracked.push_back(TrackedEntry {
                    index: last.index,
                    proposed_us: now_us,
                    durable: false,
                    committed: false,
                });
            }
            (EventKind::Committed { index }, _) => {
                for entry in self.tracked.iter_mut().take_while(|entry| entry.index <= *index) {
                    if !std::mem::replace(&mut entry.committed, true) {
                        self.commit_latency.add(now_us.saturating_sub(entry.proposed_us));
                    }
                }
            }
            (EventKind::BecameCandidate, _) => self.elections += 1,
            (EventKind::SteppedDown { .. }, _) => {
                self.tracked.clear();
                self.heartbeats.clear();
            }
            _ => {}
        }
    }

    /// Tracks the append times of uncommitted entries.
    fn track_uncommitted(&mut self, kind: &EventKind, now_us: u64) {
        match kind {
            // If the queue is full, extend its last batch to cover the new entries. Little accuracy
            // is lost, because only the oldest append time is reported.
            EventKind::Appended { last, .. } => {
                let is_full = self.uncommitted.len() >= APPEND_TIMES_MAX;
                match self.uncommitted.back_mut().filter(|_| is_full) {
                    Some((index, _)) => *index = last.index,
                    None => self.uncommitted.push_back((last.index, now_us)),
                }
            }
            EventKind::Committed { index } => self.record_committed(*index),
            EventKind::SnapshotInstalled { last } => self.record_committed(last.index),
            EventKind::Truncated { from, .. } => {
                while self.uncommitted.pop_back_if(|(index, _)| *index >= *from).is_some() {}
            }
            _ => {}
        }
    }

    fn record_committed(&mut self, last: Index) {
        while self.uncommitted.pop_front_if(|(index, _)| *index <= last).is_some() {}
    }

    /// Records that the log is durable up to `index`.
    pub(crate) fn record_durable(&mut self, index: Index, now_us: u64) {
        for entry in self.tracked.iter_mut().take_while(|entry| entry.index <= index) {
            if !std::mem::replace(&mut entry.durable, true) {
                self.durable_latency.add(now_us.saturating_sub(entry.proposed_us));
            }
        }
    }

    /// Records that the entry at `index` was applied.
    pub(crate) fn record_applied(&mut self, index: Index, now_us: u64) {
        while let Some(entry) = self.tracked.pop_front_if(|entry| entry.index <= index) {
            self.apply_latency.add(now_us.saturating_sub(entry.proposed_us));
            self.commands.add(1);
        }
    }
}

/// The upper bounds of the latency histogram's buckets, in microseconds. They cover everything from
/// a fast disk sync to an election that takes several terms.
const BUCKET_BOUNDS_US: [u64; 16] = [
    100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000, 2_500_000,
    5_000_000, 10_000_000,
];

/// A latency histogram with fixed buckets, for export to monitoring systems. The last bucket has no
/// upper bound.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Histogram {
    counts: [u64; BUCKET_BOUNDS_US.len() + 1],
    sum_us: u64,
}

impl Histogram {
    /// Adds a sample in microseconds.
    pub(crate) fn add(&mut self, us: u64) {
        self.counts[BUCKET_BOUNDS_US.partition_point(|bound_us| *bound_us < us)] += 1;
        self.sum_us = self.sum_us.saturating_add(us);
    }

    /// Sum of all samples in microseconds.
    #[must_use]
    pub(crate) const fn sum_us(&self) -> u64 {
        self.sum_us
    }

    /// Returns each bucket's upper bound in microseconds (`None` for the last) and its
    /// non-cumulative count.
    pub(crate) fn buckets(&self) -> impl Iterator<Item = (Option<u64>, u64)> {
        BUCKET_BOUNDS_US.into_iter().map(Some).chain([None]).zip(self.counts)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn histogram_sample_goes_into_smallest_fitting_bucket() {
        let mut histogram = Histogram::default();
        for us in [0, 100, 101, 10_000_000, 10_000_001] {
            histogram.add(us);
        }
        let filled: Vec<_> = histogram.buckets().filter(|(_, count)| *count > 0).collect();
        assert_eq!(filled, [(Some(100), 2), (Some(250), 1), (Some(10_000_000), 1), (None, 1)]);
        assert_eq!(histogram.sum_us(), 20_000_202);
    }
}
