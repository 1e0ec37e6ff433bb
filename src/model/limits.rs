//! The thresholds that a user can give. They apply to every output of a session.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::util::time::ClusterDuration;

/// The values above which a figure is a warning, or critical.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bounds<T> {
    pub warning: Option<T>,
    pub critical: Option<T>,
}

impl<T: Copy> Bounds<T> {
    pub(crate) const fn is_given(self) -> bool {
        self.warning.is_some() || self.critical.is_some()
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Limits {
    /// The number of members that the cluster should have.
    pub members: Option<u64>,
    /// For a member's lag, in entries.
    pub lag: Bounds<u64>,
    /// For the time since a member was last heard from.
    pub seen: Bounds<ClusterDuration>,
    /// The least remaining validity of a certificate. Without it, the member's own alarm is used,
    /// whose threshold depends on the certificate's lifetime.
    pub certificate_days: Option<i64>,
    /// The highest p99 latency of disk syncs. If it is given, no other test calls a disk slow.
    pub sync: Option<Duration>,
    pub free_bytes: Option<u64>,
    /// The largest offset between a node's clock and those of its peers.
    pub clock: Option<Duration>,
}

impl Limits {
    pub(crate) fn max_sync(&self) -> Duration {
        self.sync.unwrap_or(Duration::from_millis(500))
    }

    pub(crate) fn min_free_bytes(&self) -> u64 {
        self.free_bytes.unwrap_or(1 << 30)
    }

    pub(crate) fn max_clock(&self) -> Duration {
        self.clock.unwrap_or(Duration::from_millis(500))
    }
}
