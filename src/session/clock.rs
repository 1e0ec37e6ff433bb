//! The clocks of a session: real time for most timeouts, and cluster time for client requests.
//!
//! A session reads time only from the clock that its launcher supplies, so a launcher can run a
//! cluster in virtual time. Both clocks are monotonic.

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::time::Instant;

use crate::transport::clock::ClusterClock;
use crate::transport::net::BoxFuture;
use crate::util::time::{ClusterDuration, ClusterTime, UnixTime};

/// The clocks of a session.
pub(crate) trait SessionClock: Send + Sync + 'static {
    /// Returns the current real time.
    fn now(&self) -> Instant;

    /// Returns the wall-clock time.
    fn unix_time(&self) -> UnixTime;

    /// Sleeps until real time reaches `at`.
    fn sleep_until(&self, at: Instant) -> BoxFuture<'static, ()>;

    /// Returns the cluster time, and whether the cluster clock is stopped.
    fn cluster_now(&self) -> (ClusterTime, bool);

    /// Sleeps until the cluster clock is running and has reached `at`.
    fn cluster_sleep_until(&self, at: ClusterTime) -> BoxFuture<'static, ()>;

    /// Converts a duration from cluster time to real time at the current pace.
    fn to_real(&self, duration: ClusterDuration) -> Duration;
}

/// Takes real time from the operating system, and cluster time from the `ClusterClock`.
impl SessionClock for ClusterClock {
    fn now(&self) -> Instant {
        Instant::now()
    }

    fn unix_time(&self) -> UnixTime {
        UnixTime::ZERO + SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
    }

    fn sleep_until(&self, at: Instant) -> BoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep_until(at))
    }

    fn cluster_now(&self) -> (ClusterTime, bool) {
        let (now, is_stopped) = self.read();
        (now, is_stopped)
    }

    fn cluster_sleep_until(&self, at: ClusterTime) -> BoxFuture<'static, ()> {
        let clock = self.clone();
        Box::pin(async move { Self::sleep_until(&clock, at).await })
    }

    fn to_real(&self, duration: ClusterDuration) -> Duration {
        Self::to_real(self, duration)
    }
}
