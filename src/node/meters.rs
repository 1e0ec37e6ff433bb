//! Counters, rates and latencies of one node. The caller supplies the time, and memory use is
//! bounded.
//!
//! Percentiles cover the last [`SAMPLES_MAX`] samples, and rates cover the last two seconds of
//! cluster time.

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use super::histogram::Histogram;
use super::recent::Recent;
use crate::raft::message::AppendOutcome;
use crate::raft::{
    Cause, Digest, Envelope, Event, EventKind, Index, LogPosition, Message, MessageKind, NodeId, Role, Status, TICK_US,
    Ticks,
};

/// The maximum number of samples kept for percentiles.
pub(crate) const SAMPLES_MAX: usize = 1024;

/// The maximum number of entries whose latencies are tracked at the same time.
const TRACKED_MAX: usize = 4096;

/// The maximum number of append times kept to compute the age of uncommitted entries.
const MARKS_MAX: usize = 1024;

const RATE_WINDOW_US: u64 = 2_000_000;

/// How long a node is reported as busy after it rejects a command, in microseconds of cluster time.
const BUSY_US: u64 = 1_000_000;

/// Two percentiles in microseconds; `None` before the first sample.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Latency {
    /// Median.
    pub p50_us: Option<u64>,
    /// 99th percentile.
    pub p99_us: Option<u64>,
}

/// What a node has measured since it started.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Metrics {
    /// Messages received.
    pub messages_in: u64,
    /// Messages sent.
    pub messages_out: u64,
    /// The numbers of messages received and sent, for each message kind that has occurred.
    pub messages_by_kind: Vec<(MessageKind, u64, u64)>,
    /// The recent rate of received messages, per second of cluster time.
    pub in_per_second: f32,
    /// The recent rate of sent messages, per second of cluster time.
    pub out_per_second: f32,
    /// The number of elections in which the node was a candidate.
    pub elections: u64,
    /// The real time that the disk takes to write and sync a group of writes.
    pub sync: Latency,
    /// How long the oldest pending write has waited in real time, or `None` if all writes are
    /// durable.
    pub unsynced_us: Option<u64>,
    /// On a leader, the cluster time from proposing an entry until it is durable in the local log.
    pub durable_latency: Latency,
    /// On a leader, the cluster time from proposing an entry until it is committed.
    pub commit_latency: Latency,
    /// On a leader, the cluster time from proposing an entry until it is applied.
    pub apply_latency: Latency,
    /// On a leader, the recent rate of applied client commands, per second of cluster time.
    pub applied_per_second: f32,
    /// The age in cluster time of the oldest log entry that is not known to be committed, if any.
    pub uncommitted_us: Option<u64>,
    /// The cluster time since the node last heard from a leader or, if it is the leader, from a
    /// majority. If that has never happened, this is the time since the node started.
    pub since_leader_us: u64,
    pub recent: Recent,
}

/// A summary of a node's log, which lets an observer compare it with the logs of other nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogFacts {
    /// Cumulative hashes of the log up to a few selected entries.
    pub marks: Vec<(LogPosition, Digest)>,
    /// The last index that the node has acknowledged, with the term of the leader that received it.
    pub acknowledged: Option<LogPosition>,
}

impl LogFacts {
    /// Returns the indexes at which to hash the log: the last index, the commit index, and round
    /// numbers just below the commit index. The round numbers let nodes be compared even if their
    /// commit indexes differ slightly.
    pub(crate) fn mark_indexes(last: Index, commit: Index) -> impl Iterator<Item = Index> {
        let round = |to: u64| Index(commit.0 / to * to);
        let mut places = vec![last, commit, round(32), round(1_024)];
        places.dedup();
        places.into_iter()
    }
}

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

/// The recent samples of one latency in microseconds, and a histogram of all its samples.
#[derive(Clone, Debug, Default)]
pub(crate) struct Samples {
    ring: VecDeque<u64>,
    histogram: Histogram,
    /// The percentiles, cached until the next sample. An idle node reports the same values many
    /// times.
    latency: Option<Latency>,
}

impl Samples {
    /// Adds a sample, evicting the oldest one from the percentile window if that is full.
    pub(crate) fn add(&mut self, us: u64) {
        self.histogram.add(us);
        self.latency = None;
        if self.ring.len() == SAMPLES_MAX {
            self.ring.pop_front();
        }
        self.ring.push_back(us);
    }

    /// Returns the percentiles of the recent samples.
    pub(crate) fn latency(&mut self) -> Latency {
        if let Some(latency) = self.latency {
            return latency;
        }
        let mut samples: Vec<_> = self.ring.iter().copied().collect();
        let Some(last) = samples.len().checked_sub(1) else { return Latency::default() };
        // Use `select_nth_unstable`, because a full sort would cost more than the rest of the
        // report.
        let mut at = |percentile: usize| Some(*samples.select_nth_unstable(last * percentile / 100).1);
        *self.latency.insert(Latency { p50_us: at(50), p99_us: at(99) })
    }
}

/// A counter with its recent rate.
#[derive(Clone, Debug, Default)]
pub(crate) struct Rate {
    total: u64,
    marks: VecDeque<(u64, u64)>,
}

impl Rate {
    /// Adds to the counter.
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
        if self.marks.back().is_none_or(|(at_us, _)| now_us >= at_us + 100_000) {
            self.marks.push_back((now_us, self.total));
        }
        while self.marks.len() > 1 && self.marks[1].0 + RATE_WINDOW_US <= now_us {
            self.marks.pop_front();
        }
        match self.marks.front() {
            Some((at_us, total)) if now_us > *at_us => {
                ((self.total - total) as f64 * 1e6 / (now_us - at_us) as f64) as f32
            }
            Some(_) | None => 0.0,
        }
    }
}

/// Progress of an entry that a client proposed on this node.
#[derive(Clone, Copy, Debug)]
struct Stages {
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
    /// Messages received.
    pub(crate) in_rate: Rate,
    /// Messages sent.
    pub(crate) out_rate: Rate,
    /// Duration of a group of disk writes with its sync, in real time.
    pub(crate) sync: Samples,
    /// From the proposal until the entry is durable on the leader's disk, in cluster time.
    pub(crate) to_durable: Samples,
    /// From the proposal until the entry is committed, in cluster time.
    pub(crate) to_commit: Samples,
    /// From the proposal until the entry is applied, in cluster time.
    pub(crate) to_apply: Samples,
    /// The proposed entries whose latencies are being measured, in log order.
    tracked: VecDeque<Stages>,
    /// The round and send time of the newest unanswered heartbeat to each follower.
    heartbeats: BTreeMap<NodeId, (u64, u64)>,
    round_trip: BTreeMap<NodeId, Histogram>,
    /// Counts the client commands that this node has applied as leader.
    commands: Rate,
    /// The last index and append time of each batch of entries not yet known to be committed.
    uncommitted: VecDeque<(Index, u64)>,
    /// The cluster time at which this node last had evidence of a leader.
    leader_seen_at_us: Option<u64>,
    /// See [`LogFacts::acknowledged`].
    pub(crate) acknowledged: Option<LogPosition>,
    recent: Recent,
    /// The time at which a command was last rejected because too many were pending.
    busy_at_us: Option<u64>,
}

/// Returns the ticks since the node last had evidence of a leader, or `None` if it knows no leader.
fn leader_seen(status: &Status) -> Option<Ticks> {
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
    silences.into_iter().find(|most| status.configuration.is_majority(|node| silence(node) <= *most))
}

impl Meters {
    /// Counts a received message.
    pub(crate) fn received(&mut self, envelope: &Envelope, now_us: u64) {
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
    pub(crate) fn sent(&mut self, envelope: &Envelope, now_us: u64) {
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
            let before = self.acknowledged.filter(|before| before.term == envelope.term).map(|before| before.index);
            let index = before.map_or(index, |before| before.max(index));
            self.acknowledged = Some(LogPosition { index, term: envelope.term });
        }
    }

    /// Returns histograms of all latencies since the node started.
    #[must_use]
    pub(crate) fn histograms(&self) -> Histograms {
        Histograms {
            sync: self.sync.histogram.clone(),
            commit: self.to_commit.histogram.clone(),
            apply: self.to_apply.histogram.clone(),
            round_trip: self.round_trip.clone(),
        }
    }

    /// Returns all metrics as of cluster time `now_us`, given the core's current `status`.
    pub(crate) fn metrics(&mut self, now_us: u64, status: &Status) -> Metrics {
        self.round_trip.retain(|peer, _| status.configuration.is_member(*peer));
        let seen = leader_seen(status).map(|ticks| now_us.saturating_sub(ticks.saturating_mul(TICK_US)));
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
            durable_latency: self.to_durable.latency(),
            commit_latency: self.to_commit.latency(),
            apply_latency: self.to_apply.latency(),
            applied_per_second: self.commands.per_second(now_us),
            uncommitted_us: self.uncommitted.front().map(|(_, since_us)| now_us.saturating_sub(*since_us)),
            since_leader_us: now_us.saturating_sub(leader_seen_at_us),
            recent: Recent {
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
    pub(crate) fn event(&mut self, event: &Event, now_us: u64) {
        self.track_uncommitted(&event.kind, now_us);
        self.recent.event(event);
        match (&event.kind, event.cause) {
            (EventKind::Appended { last, .. }, Cause::Client(_)) if self.tracked.len() < TRACKED_MAX => {
                self.tracked.push_back(Stages {
                    index: last.index,
                    proposed_us: now_us,
                    durable: false,
                    committed: false,
                });
            }
            (EventKind::Committed { index }, _) => {
                for stages in self.tracked.iter_mut().take_while(|stages| stages.index <= *index) {
                    if !std::mem::replace(&mut stages.committed, true) {
                        self.to_commit.add(now_us.saturating_sub(stages.proposed_us));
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
            // Only the oldest append time is reported, so when the queue is full, merge new entries
            // into its last item.
            EventKind::Appended { last, .. } => {
                let mark_window_full = self.uncommitted.len() >= MARKS_MAX;
                match self.uncommitted.back_mut().filter(|_| mark_window_full) {
                    Some((index, _)) => *index = last.index,
                    None => self.uncommitted.push_back((last.index, now_us)),
                }
            }
            EventKind::Committed { index } => self.committed(*index),
            EventKind::SnapshotInstalled { last } => self.committed(last.index),
            EventKind::Truncated { from, .. } => {
                while self.uncommitted.pop_back_if(|(index, _)| *index >= *from).is_some() {}
            }
            _ => {}
        }
    }

    fn committed(&mut self, last: Index) {
        while self.uncommitted.pop_front_if(|(index, _)| *index <= last).is_some() {}
    }

    /// Records that the log is durable up to `index`.
    pub(crate) fn durable(&mut self, index: Index, now_us: u64) {
        for stages in self.tracked.iter_mut().take_while(|stages| stages.index <= index) {
            if !std::mem::replace(&mut stages.durable, true) {
                self.to_durable.add(now_us.saturating_sub(stages.proposed_us));
            }
        }
    }

    /// Records that the entry at `index` was applied.
    pub(crate) fn applied(&mut self, index: Index, now_us: u64) {
        while let Some(stages) = self.tracked.pop_front_if(|stages| stages.index <= index) {
            self.to_apply.add(now_us.saturating_sub(stages.proposed_us));
            self.commands.add(1);
        }
    }
}
