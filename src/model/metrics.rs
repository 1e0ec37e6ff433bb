//! The measurements that a node reports about its log, disk and network links.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::recent::RecentActivity;
use crate::raft::{Digest, Index, LogPosition, MessageKind, NodeId};
use crate::util::time::{ClusterDuration, ClusterTime, Span, optional_micros};

/// The median and 99th percentile of a latency. Both are `None` before the first sample.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(bound = "S: Span")]
pub struct Latency<S = ClusterDuration> {
    #[serde(rename = "p50_us", default, with = "optional_micros")]
    pub p50: Option<S>,
    #[serde(rename = "p99_us", default, with = "optional_micros")]
    pub p99: Option<S>,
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
    pub sync: Latency<Duration>,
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
    /// The cluster time since the node last heard from a leader. A leader reports the time since it
    /// last heard from a majority. Before any such contact, this is the time since the node
    /// started.
    pub since_leader_us: u64,
    pub recent: RecentActivity,
}

/// A summary of a node's log, which lets an observer compare it with the logs of other nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogFacts {
    /// Pairs of a log position and the hash of all entries up to it. Only a few positions are
    /// included.
    #[serde(rename = "marks")]
    pub hashes: Vec<(LogPosition, Digest)>,
    /// The highest log index that this node has acknowledged to a leader, paired with that leader's
    /// term.
    pub acknowledged: Option<LogPosition>,
}

impl LogFacts {
    /// Returns the indexes at which to hash the log: the last index, the commit index, and the
    /// commit index rounded down to multiples of 32 and 1,024. The rounded indexes let nodes be
    /// compared even if their commit indexes differ slightly.
    pub(crate) fn hash_indexes(last: Index, commit: Index) -> impl Iterator<Item = Index> {
        let round = |to: u64| Index(commit.0 / to * to);
        let mut indexes = vec![last, commit, round(32), round(1_024)];
        indexes.dedup();
        indexes.into_iter()
    }
}

/// Counts the dropped messages between a node and one of its peers, by reason.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dropped {
    /// Messages dropped by a fault rule at either end of the link.
    pub by_rule: u64,
    /// Messages dropped because the queue to the peer was full.
    pub by_queue: u64,
    /// Messages dropped because they waited too long for a connection.
    pub by_age: u64,
    /// Messages dropped because this node was too slow to drain its inbox.
    pub by_inbox: u64,
    /// Messages dropped because the peer was not attached to the network.
    #[serde(rename = "by_death")]
    pub by_detach: u64,
    /// Outgoing messages dropped because they were too long for a frame, or had the wrong sender id
    /// or epoch (start count).
    #[serde(rename = "unfit")]
    pub invalid: u64,
    /// The number of incoming messages whose node ids or epoch (start count) differed from those in
    /// the connection's handshake.
    pub forged: u64,
}

/// The number of recent probes that were lost in one direction of a link.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeLoss {
    pub lost: u8,
    /// The number of recent probes over which `lost` was counted, or 0 if there is no data yet.
    #[serde(rename = "of")]
    pub total: u8,
}

/// An estimate of how far a peer's clock is ahead of this node's.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockOffset {
    /// The offset in microseconds, which is negative if the peer's clock is behind.
    pub ahead_us: i64,
    /// The maximum error of `ahead_us`, positive or negative. It equals half the round-trip time.
    pub error_us: u64,
}

/// Monotonic counters for the probes from one peer, since this node started.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ProbeCounts {
    /// The number of probes that the peer has sent, inferred from their sequence numbers.
    pub sent: u64,
    pub arrived: u64,
    /// The number of duplicate probes received.
    #[serde(rename = "twice")]
    pub duplicated: u64,
    /// The number of probes that arrived out of order.
    #[serde(rename = "overtaken")]
    pub reordered: u64,
    /// The number of round trips measured.
    pub round_trips: u64,
    /// The sum of all measured round-trip times, in microseconds.
    pub round_trips_us: u64,
    /// The approximate size of all Raft messages received from the peer.
    pub message_bytes: u64,
}

/// A node's measurements of the links to and from one peer. Times are on the node's clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkMeasurements {
    pub peer: NodeId,
    /// The time at which this node began to expect probes from the peer. It is reset when this node
    /// resumes from a pause, and repeatedly while a fault rule on this node cuts the link.
    #[serde(rename = "due_since_us")]
    pub due_since: ClusterTime,
    /// The time at which the peer's newest probe arrived.
    #[serde(rename = "heard_at_us")]
    pub last_received: Option<ClusterTime>,
    /// The loss on the link from the peer.
    pub lost_from: ProbeLoss,
    /// The loss on the link to the peer, as last reported by the peer.
    pub lost_to: ProbeLoss,
    /// The round-trip time, excluding the time spent at the peer.
    #[serde(rename = "round_trip_us")]
    pub round_trip: Option<ClusterDuration>,
    /// The peer's clock offset, or `None` if it is unknown or both nodes share a clock.
    pub clock: Option<ClockOffset>,
    pub counts: ProbeCounts,
}
