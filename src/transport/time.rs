//! Points and spans of cluster time.
//!
//! Cluster time can be stopped, slowed down and sped up, so it must not be mixed with real time.
//! Code that deals with both uses these types for cluster time, and `Instant` and `Duration` for
//! real time. `ClusterClock::to_real` converts between them.
//!
//! Wire and file formats hold plain microseconds. So does deterministic code such as the Raft core,
//! which never sees real time.

use std::ops::{Add, AddAssign, Div, Mul};

use crate::raft::TICK_US;

/// A reading of a cluster clock, which starts at zero.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct ClusterTime(u64);

impl ClusterTime {
    pub(crate) const ZERO: Self = Self(0);

    pub(crate) const fn from_micros(micros: u64) -> Self {
        Self(micros)
    }

    pub(crate) const fn as_micros(self) -> u64 {
        self.0
    }

    pub(crate) const fn as_secs(self) -> u64 {
        self.0 / 1_000_000
    }

    /// Returns the time elapsed since `earlier`, or `None` if `earlier` is in the future.
    pub(crate) fn checked_duration_since(self, earlier: Self) -> Option<ClusterDuration> {
        self.0.checked_sub(earlier.0).map(ClusterDuration)
    }

    /// Returns the first multiple of `period` that is later than this time.
    pub(crate) const fn next_boundary(self, period: ClusterDuration) -> Self {
        Self((self.0 + 1).next_multiple_of(period.0))
    }
}

impl Add<ClusterDuration> for ClusterTime {
    type Output = Self;

    fn add(self, duration: ClusterDuration) -> Self {
        Self(self.0 + duration.0)
    }
}

impl AddAssign<ClusterDuration> for ClusterTime {
    fn add_assign(&mut self, duration: ClusterDuration) {
        *self = *self + duration;
    }
}

/// A span of cluster time. How long it really takes depends on the speed of the cluster clock.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct ClusterDuration(u64);

impl ClusterDuration {
    /// The length of one tick of the Raft core.
    pub(crate) const TICK: Self = Self(TICK_US);

    pub(crate) const fn from_micros(micros: u64) -> Self {
        Self(micros)
    }

    pub(crate) const fn from_millis(millis: u64) -> Self {
        Self(millis * 1_000)
    }

    pub(crate) const fn as_micros(self) -> u64 {
        self.0
    }
}

impl Mul<u64> for ClusterDuration {
    type Output = Self;

    fn mul(self, factor: u64) -> Self {
        Self(self.0 * factor)
    }
}

impl Div for ClusterDuration {
    type Output = u64;

    fn div(self, divisor: Self) -> u64 {
        self.0 / divisor.0
    }
}
