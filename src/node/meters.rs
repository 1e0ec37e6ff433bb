//! Counters, rates and latencies of one node. Pure: callers pass the time.
//!
//! Percentiles are over the last [`SAMPLES_MAX`] samples, rates over the last two seconds of cluster time.
//!
//! Kept true: memory is bounded, whatever is measured.
//! Not here: how the numbers are shown (`tui/`, `cli/`).

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use super::histogram::Histogram;
use super::recent::Recent;
use crate::raft::message::AppendOutcome;
use crate::raft::{
    Cause, Digest, Envelope, Event, EventKind, Index, LogPosition, Message, MessageKind, NodeId, Role, Status, TICK_US,
    Ticks,
};

/// Most samples kept for percentiles.
pub(crate) const SAMPLES_MAX: usize = 1024;

/// Most entries whose latencies are measured at the same time.
const FOLLOWED_MAX: usize = 4096;

/// Most marks by which the age of an uncommitted entry is told.
const MARKS_MAX: usize = 1024;

const RATE_WINDOW_US: u64 = 2_000_000;

/// For how long a node that refused a command as busy is called so, in cluster time.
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
    /// Messages received and sent of each kind that has travelled.
    pub messages_by_kind: Vec<(MessageKind, u64, u64)>,
    /// Messages received a second of cluster time, lately.
    pub in_per_second: f32,
    /// Messages sent a second of cluster time, lately.
    pub out_per_second: f32,
    /// Elections in which it was a candidate.
    pub elections: u64,
    /// Real time that its disk takes for a group of writes.
    pub sync: Latency,
    /// Real time that the oldest write has been waiting for the disk; `None`: all are durable.
    pub unsynced_us: Option<u64>,
    /// Leader: cluster time from the proposal of an entry until it is durable in the leader's own log.
    pub durable_latency: Latency,
    /// Leader: cluster time from the proposal of an entry until it is committed.
    pub commit_latency: Latency,
    /// Leader: cluster time from the proposal of an entry until it is applied.
    pub apply_latency: Latency,
    /// Leader: clients' commands applied a second of cluster time, lately.
    pub applied_per_second: f32,
    /// Cluster time that the oldest entry of its log has waited, as far as it knows, to be committed; `None`: none waits.
    pub uncommitted_us: Option<u64>,
    /// Cluster time since there was a leader, as far as it knows: a leader asks when a majority last answered, the others
    /// when they last heard their leader. It counts from the node's start if there has been none since.
    pub since_leader_us: u64,
    pub recent: Recent,
}

/// What a node tells of its log, so that whoever watches the cluster can compare it with others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogFacts {
    /// Fingerprints of the log up to a few entries.
    pub marks: Vec<(LogPosition, Digest)>,
    /// The last entry that it has acknowledged, with the term of the leader to which it did.
    pub acknowledged: Option<LogPosition>,
}

impl LogFacts {
    /// Where a log is marked: at its end, at the commit index, and at round indexes just before it, where the marks of
    /// nodes meet that are not equally far.
    pub(crate) fn places(last: Index, commit: Index) -> impl Iterator<Item = Index> {
        let round = |to: u64| Index(commit.0 / to * to);
        let mut places = vec![last, commit, round(32), round(1_024)];
        places.dedup();
        places.into_iter()
    }
}

/// All latencies that a node has measured since it started, counted in buckets.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Histograms {
    /// Real time that its disk takes for a group of writes.
    pub(crate) sync: Histogram,
    /// Leader: cluster time from the proposal of an entry until it is committed.
    pub(crate) commit: Histogram,
    /// Leader: cluster time from the proposal of an entry until it is applied.
    pub(crate) apply: Histogram,
    /// Leader: cluster time from a heartbeat to the answer of each follower.
    pub(crate) round_trip: BTreeMap<NodeId, Histogram>,
}

/// The last samples of a latency in microseconds, and all of them in buckets.
#[derive(Clone, Debug, Default)]
pub(crate) struct Samples {
    ring: VecDeque<u64>,
    histogram: Histogram,
    /// Their percentiles, until the next sample: an idle node reports the same ones again and again.
    latency: Option<Latency>,
}

impl Samples {
    /// Adds a sample; of those for percentiles the oldest is dropped if there are too many.
    pub(crate) fn add(&mut self, us: u64) {
        self.histogram.add(us);
        self.latency = None;
        if self.ring.len() == SAMPLES_MAX {
            self.ring.pop_front();
        }
        self.ring.push_back(us);
    }

    /// Their percentiles.
    pub(crate) fn latency(&mut self) -> Latency {
        if let Some(latency) = self.latency {
            return latency;
        }
        let mut samples: Vec<_> = self.ring.iter().copied().collect();
        let Some(last) = samples.len().checked_sub(1) else { return Latency::default() };
        // Sorting all of them for each report would cost more than all else in it.
        let mut at = |hundredths: usize| Some(*samples.select_nth_unstable(last * hundredths / 100).1);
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

    /// The count since the start.
    #[must_use]
    pub(crate) fn total(&self) -> u64 {
        self.total
    }

    /// Events per second of cluster time, over the last two seconds. It must be called regularly, because it takes the
    /// samples.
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
    /// In the order of the log.
    followed: VecDeque<Stages>,
    /// The newest round of heartbeats that was sent to each follower and not answered, and when.
    heartbeats: BTreeMap<NodeId, (u64, u64)>,
    round_trip: BTreeMap<NodeId, Histogram>,
    /// Clients' commands that this leader has applied.
    commands: Rate,
    /// Entries that are not known to be committed: the last of those that came together, and when.
    uncommitted: VecDeque<(Index, u64)>,
    /// When there was a leader, in cluster time.
    led_at_us: Option<u64>,
    /// See [`LogFacts`].
    pub(crate) acknowledged: Option<LogPosition>,
    recent: Recent,
    /// When a command was refused because too many wait.
    busy_at_us: Option<u64>,
}

/// How many ticks ago a node knew that there was a leader; `None` where it knows of none.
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

    /// All latencies since the start, in buckets.
    #[must_use]
    pub(crate) fn histograms(&self) -> Histograms {
        Histograms {
            sync: self.sync.histogram.clone(),
            commit: self.to_commit.histogram.clone(),
            apply: self.to_apply.histogram.clone(),
            round_trip: self.round_trip.clone(),
        }
    }

    /// All that was measured; rates and ages are those at `now_us`, in cluster time, when the core's status was this.
    pub(crate) fn metrics(&mut self, now_us: u64, status: &Status) -> Metrics {
        self.round_trip.retain(|peer, _| status.configuration.is_member(*peer));
        let seen = leader_seen(status).map(|ticks| now_us.saturating_sub(ticks.saturating_mul(TICK_US)));
        let led_at_us = seen.max(self.led_at_us).unwrap_or(now_us);
        self.led_at_us = Some(led_at_us);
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
            since_leader_us: now_us.saturating_sub(led_at_us),
            recent: Recent {
                is_busy: self.busy_at_us.is_some_and(|at_us| now_us.saturating_sub(at_us) < BUSY_US),
                ..self.recent.clone()
            },
        }
    }

    /// A command was refused because too many wait.
    pub(crate) fn busy(&mut self, now_us: u64) {
        self.busy_at_us = Some(now_us);
    }

    /// Updates the measurements that depend on events of the protocol.
    pub(crate) fn event(&mut self, event: &Event, now_us: u64) {
        self.mark(&event.kind, now_us);
        self.recent.event(event);
        match (&event.kind, event.cause) {
            (EventKind::Appended { last, .. }, Cause::Client(_)) if self.followed.len() < FOLLOWED_MAX => {
                self.followed.push_back(Stages {
                    index: last.index,
                    proposed_us: now_us,
                    durable: false,
                    committed: false,
                });
            }
            (EventKind::Committed { index }, _) => {
                for stages in self.followed.iter_mut().take_while(|stages| stages.index <= *index) {
                    if !std::mem::replace(&mut stages.committed, true) {
                        self.to_commit.add(now_us.saturating_sub(stages.proposed_us));
                    }
                }
            }
            (EventKind::BecameCandidate, _) => self.elections += 1,
            (EventKind::SteppedDown { .. }, _) => {
                self.followed.clear();
                self.heartbeats.clear();
            }
            _ => {}
        }
    }

    /// Remembers since when entries wait to be committed.
    fn mark(&mut self, kind: &EventKind, now_us: u64) {
        match kind {
            // The oldest is what matters: later ones share the newest mark where there are too many.
            EventKind::Appended { last, .. } => {
                let is_full = self.uncommitted.len() >= MARKS_MAX;
                match self.uncommitted.back_mut().filter(|_| is_full) {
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

    /// The log is durable up to `index`.
    pub(crate) fn durable(&mut self, index: Index, now_us: u64) {
        for stages in self.followed.iter_mut().take_while(|stages| stages.index <= index) {
            if !std::mem::replace(&mut stages.durable, true) {
                self.to_durable.add(now_us.saturating_sub(stages.proposed_us));
            }
        }
    }

    /// The entry at `index` was applied.
    pub(crate) fn applied(&mut self, index: Index, now_us: u64) {
        while let Some(stages) = self.followed.pop_front_if(|stages| stages.index <= index) {
            self.to_apply.add(now_us.saturating_sub(stages.proposed_us));
            self.commands.add(1);
        }
    }
}
