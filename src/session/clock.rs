//! Time as a session measures it: real time for time-outs and states, cluster time for what clients wait for.
//!
//! Everything above a launcher asks this clock and no other, so that a launcher can run a cluster in virtual time.
//!
//! Kept true: neither time ever falls.
//! Not here: how cluster time is stopped and paced (`launcher.rs`), what a tick is (`node/`).

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use tokio::time::Instant;

use crate::transport::clock::ClusterClock;
use crate::transport::net::BoxFuture;
use crate::transport::time::{ClusterDuration, ClusterTime};

/// The clocks of a session.
pub trait SessionClock: Send + Sync + 'static {
    /// Real time.
    fn now(&self) -> Instant;

    /// The time of day: microseconds since 1970.
    fn unix_us(&self) -> u64;

    /// Ready when real time has reached `at`.
    fn sleep_until(&self, at: Instant) -> BoxFuture<'static, ()>;

    /// Cluster time in microseconds, and whether it is stopped.
    fn cluster_now(&self) -> (u64, bool);

    /// Ready when cluster time runs and has reached `at_us` microseconds.
    fn cluster_sleep_until(&self, at_us: u64) -> BoxFuture<'static, ()>;

    /// Converts a duration from cluster time to real time at the current pace.
    fn to_real(&self, duration: ClusterDuration) -> Duration;
}

/// Real time is the machine's, cluster time runs as its clock says.
impl SessionClock for ClusterClock {
    fn now(&self) -> Instant {
        Instant::now()
    }

    fn unix_us(&self) -> u64 {
        SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_micros() as u64
    }

    fn sleep_until(&self, at: Instant) -> BoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep_until(at))
    }

    fn cluster_now(&self) -> (u64, bool) {
        let (now, is_stopped) = self.read();
        (now.as_micros(), is_stopped)
    }

    fn cluster_sleep_until(&self, at_us: u64) -> BoxFuture<'static, ()> {
        let clock = self.clone();
        Box::pin(async move { Self::sleep_until(&clock, ClusterTime::from_micros(at_us)).await })
    }

    fn to_real(&self, duration: ClusterDuration) -> Duration {
        Self::to_real(self, duration)
    }
}
