//! The speed of cluster time, and the conversion between it and real time.

use std::fmt;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::raft::TICK_US;
use crate::util::time::{ClusterDuration, Span};

/// The length of one tick of the Raft core.
pub(crate) const TICK: ClusterDuration = ClusterDuration::from_micros(TICK_US);

/// The ratio of cluster time to real time. For example, `1/5` runs five times slower than real
/// time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pace {
    /// The cluster time that passes in `real` units of real time.
    pub cluster: u32,
    /// The real time in which `cluster` units of cluster time pass.
    pub real: u32,
}

impl Pace {
    /// Cluster time runs like real time.
    pub const REAL: Self = Self { cluster: 1, real: 1 };
    /// The pace of the demo, at which a message takes about half a second.
    pub const DEMO: Self = Self { cluster: 1, real: 25 };
    /// The default for scenes, scripts and separate processes.
    pub const INTERACTIVE: Self = Self { cluster: 1, real: 5 };

    /// Whether cluster time runs slower than real time.
    pub(crate) const fn is_slow(self) -> bool {
        self.cluster < self.real
    }

    /// Returns the cluster time that passes in a span of real time, rounded down.
    pub fn to_cluster(self, real: Duration) -> ClusterDuration {
        ClusterDuration::from_micros(scale(real.micros(), self.cluster, self.real))
    }

    /// Returns the real time in which a span of cluster time passes, rounded down.
    pub fn to_real(self, cluster: ClusterDuration) -> Duration {
        Duration::from_micros(scale(cluster.as_micros(), self.real, self.cluster))
    }
}

impl fmt::Display for Pace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.real == 1 { write!(f, "{}x", self.cluster) } else { write!(f, "{}/{}x", self.cluster, self.real) }
    }
}

/// A recording may hold any pace, so this neither overflows nor divides by zero.
fn scale(micros: u64, numerator: u32, denominator: u32) -> u64 {
    let scaled = u128::from(micros) * u128::from(numerator) / u128::from(denominator.max(1));
    u64::try_from(scaled).unwrap_or(u64::MAX)
}
