//! Limits that are the same in every cluster.
//!
//! Real clusters reach these limits only under heavy load or with a large state. The simulator
//! lowers them so that its small clusters reach them too.

use super::Raft;
use super::read::READS_WAITING_MAX;
use super::types::Ticks;

/// Limits that cannot be configured through [`Options`](super::Options).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FixedLimits {
    /// The maximum number of pending reads, applied separately to local clients and to a leader's
    /// queue.
    pub(crate) reads_waiting: usize,
    /// The maximum number of state machine digests to keep.
    pub(crate) digests: usize,
    /// The maximum size of the entries retained by `keep_entries`. The log is in memory, and a few
    /// thousand large commands would take gigabytes.
    pub(crate) keep_bytes: u64,
    /// After a snapshot larger than this, the next snapshot is delayed until the log has grown by a
    /// quarter of the previous snapshot's size.
    pub(crate) large_snapshot_bytes: u64,
    /// The minimum size of a follower's flow control window.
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
        // 64 KiB takes a quarter of a second to send at 2 Mbit/s.
        flow_bytes_min: 64 << 10,
        // 30 s, enough to write or restore a large snapshot.
        promotion_stall_ticks: 3_000,
    };
}

impl Raft {
    /// Overrides the limits. Must be called before the first step.
    pub(crate) fn with_limits(self, limits: FixedLimits) -> Self {
        Self { limits, ..self }
    }
}
