//! Limits that are the same in every cluster.
//!
//! Real clusters reach them only under heavy load or with a large state. The simulator lowers them, so that its small clusters
//! reach them too.

use super::Raft;
use super::read::READS_WAITING_MAX;
use super::types::Ticks;

/// The limits that [`Options`](super::Options) does not have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FixedLimits {
    /// Most waiting reads of a node's own clients, and most waiting reads in a leader.
    pub(crate) reads_waiting: usize,
    /// Most digests of the state machine that are kept.
    pub(crate) digests: usize,
    /// Bounds `keep_entries`: the log is in memory, and a few thousand large commands are gigabytes.
    pub(crate) keep_bytes: u64,
    /// After a larger snapshot, the next one also waits for the log to grow by a quarter of its size.
    pub(crate) large_snapshot_bytes: u64,
    /// Bytes that may always be in flight to a follower.
    pub(crate) flow_bytes_min: u64,
    /// A promotion is refused when its learners make no progress for this long.
    pub(crate) promotion_stall_ticks: Ticks,
}

impl FixedLimits {
    pub(crate) const DEFAULT: Self = Self {
        reads_waiting: READS_WAITING_MAX,
        digests: 1024,
        keep_bytes: 32 << 20,
        large_snapshot_bytes: 32 << 20,
        // A quarter of a second on a link of 2 Mbit/s.
        flow_bytes_min: 64 << 10,
        // 30 s, enough to write or restore a large snapshot.
        promotion_stall_ticks: 3_000,
    };
}

impl Raft {
    /// The same node with other limits. To be called before its first step.
    pub(crate) fn with_limits(self, limits: FixedLimits) -> Self {
        Self { limits, ..self }
    }
}
