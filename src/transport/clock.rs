//! The cluster clock, which can be stopped, or run slower or faster than real time.
//!
//! Cluster time counts microseconds from 0. Ticks, link delays and client timeouts are all measured
//! in cluster time, so a cluster behaves the same at every pace and stops as a whole. As an
//! injected fault, one node's clock can run faster or slower than the others.
//!
//! Cluster time never decreases. While the clock is stopped, no sleeping task wakes up.

use std::sync::Arc;
use std::time::Duration;

use rustix::time::{ClockId, clock_gettime};
use tokio::sync::{Notify, watch};
use tokio::time::Instant;

use super::timer::Timer;
pub use crate::model::ClockRate;
use crate::util::time::{ClusterDuration, ClusterTime};

/// How long a periodic task waits for [`ClusterClock::idle_second`] before it runs anyway. The
/// signal is due once per second, but a sleeping node may send it late. The timeout allows 250 ms
/// for that.
pub(crate) const IDLE_SECOND_TIMEOUT_US: u64 = 1_250_000;

/// A point in real time, on either tokio's clock or the system's.
#[derive(Clone, Copy, Debug)]
enum Moment {
    /// A reading of tokio's clock, which tests can pause. That clock stops during system suspend.
    Tokio(Instant),
    /// The time since the system booted, including time spent suspended.
    SinceBoot(Duration),
}

impl Moment {
    /// Returns the current time on the same clock as `self`.
    fn now(self) -> Self {
        match self {
            Self::Tokio(_) => Self::Tokio(Instant::now()),
            Self::SinceBoot(_) => Self::SinceBoot(since_boot()),
        }
    }

    fn elapsed(self) -> Duration {
        match self {
            Self::Tokio(then) => then.elapsed(),
            Self::SinceBoot(then) => since_boot().saturating_sub(then),
        }
    }
}

fn since_boot() -> Duration {
    // On Linux, `Boottime` keeps running while the system is suspended, but `Monotonic` does not.
    // On other systems, use `Monotonic`, which may or may not include that time.
    #[cfg(target_os = "linux")]
    let clock = ClockId::Boottime;
    #[cfg(not(target_os = "linux"))]
    let clock = ClockId::Monotonic;
    let now = clock_gettime(clock);
    Duration::new(now.tv_sec.unsigned_abs(), u32::try_from(now.tv_nsec).unwrap_or_default())
}

#[derive(Clone, Copy, Debug)]
struct ClockState {
    /// The cluster time at the real time `since`.
    at_us: u64,
    since: Moment,
    /// The clock runs at `cluster / real` times real speed.
    cluster: u32,
    real: u32,
    is_stopped: bool,
}

impl ClockState {
    fn now_us(&self) -> u64 {
        if self.is_stopped {
            return self.at_us;
        }
        let elapsed_us = self.since.elapsed().as_micros() * u128::from(self.cluster) / u128::from(self.real);
        self.at_us.saturating_add(u64::try_from(elapsed_us).unwrap_or(u64::MAX))
    }

    /// Converts cluster time to real time, rounding up so that a sleep never ends too early.
    fn real_us(&self, cluster_us: u64) -> u64 {
        let real_us = (u128::from(cluster_us) * u128::from(self.real)).div_ceil(u128::from(self.cluster));
        u64::try_from(real_us).unwrap_or(u64::MAX)
    }
}

/// Maps cluster time to the time on one node's clock.
#[derive(Clone, Copy, Debug)]
struct Drift {
    /// What the node's clock read when `rate` took effect, in microseconds. `since_us` is the
    /// cluster time at that same moment.
    at_us: u64,
    since_us: u64,
    rate: ClockRate,
}

impl Drift {
    fn local_us(&self, cluster_us: u64) -> u64 {
        let elapsed = u128::from(cluster_us.saturating_sub(self.since_us)) * u128::from(self.rate.node);
        // Earlier rates are not stored. For a time before the last rate change, assume that the
        // clock ran at normal speed.
        let before_us = self.since_us.saturating_sub(cluster_us);
        let local_us = u64::try_from(elapsed / u128::from(self.rate.cluster)).unwrap_or(u64::MAX);
        self.at_us.saturating_add(local_us).saturating_sub(before_us)
    }
}

/// A handle to the cluster clock. Clones refer to the same clock.
#[derive(Clone, Debug)]
pub struct ClusterClock {
    state: Arc<watch::Sender<ClockState>>,
    drift: Arc<watch::Sender<Drift>>,
    /// Whether the node that owns this clock is frozen. Its time keeps passing.
    is_frozen: Arc<watch::Sender<bool>>,
    idle_second: Arc<Notify>,
}

impl ClusterClock {
    /// Creates a clock that starts at 0 and runs at `cluster / real` times real speed. The clock
    /// keeps running while the machine is suspended.
    ///
    /// # Panics
    /// If either argument is zero. To halt the clock, call `stop`.
    pub(crate) fn new(cluster: u32, real: u32) -> Self {
        Self::starting_at(Moment::SinceBoot(since_boot()), cluster, real)
    }

    /// Like [`Self::new`], but based on tokio's clock, which tests can pause.
    ///
    /// # Panics
    /// If either argument is zero.
    #[must_use]
    pub fn on_tokio_time(cluster: u32, real: u32) -> Self {
        Self::starting_at(Moment::Tokio(Instant::now()), cluster, real)
    }

    fn starting_at(since: Moment, cluster: u32, real: u32) -> Self {
        assert!(cluster > 0 && real > 0, "a pace of {cluster}/{real} is not possible; stop the clock instead");
        let state = ClockState { at_us: 0, since, cluster, real, is_stopped: false };
        let drift = Drift { at_us: 0, since_us: 0, rate: ClockRate::NORMAL };
        let state = Arc::new(watch::Sender::new(state));
        let drift = Arc::new(watch::Sender::new(drift));
        Self { state, drift, is_frozen: Arc::default(), idle_second: Arc::default() }
    }

    /// Returns a clock for one node. The new clock follows this clock's speed changes and stops,
    /// but can also be made to drift on its own.
    pub(crate) fn for_node(&self) -> Self {
        let drift = Arc::new(watch::Sender::new(*self.drift.borrow()));
        Self { state: Arc::clone(&self.state), drift, is_frozen: Arc::default(), idle_second: Arc::default() }
    }

    /// Whether this clock follows tokio's, which jumps ahead in a test whenever all tasks wait.
    pub(crate) fn is_virtual(&self) -> bool {
        matches!(self.state.borrow().since, Moment::Tokio(_))
    }

    /// Returns this clock's speed relative to cluster time.
    pub(crate) fn rate(&self) -> ClockRate {
        self.drift.borrow().rate
    }

    /// Sets how fast this node's clock runs relative to cluster time. Any drift accumulated so far
    /// remains.
    ///
    /// # Panics
    /// If `rate.own` or `rate.cluster` is zero.
    pub(crate) fn set_rate(&self, rate: ClockRate) {
        assert!(rate.node > 0 && rate.cluster > 0, "a clock cannot run at {rate:?}");
        self.drift.send_if_modified(|drift| {
            if drift.rate == rate {
                return false;
            }
            let since_us = self.state.borrow().now_us();
            *drift = Drift { at_us: drift.local_us(since_us), since_us, rate };
            true
        });
    }

    /// Converts a cluster time, past or future, to the time on this clock.
    pub(crate) fn to_local(&self, time: ClusterTime) -> ClusterTime {
        ClusterTime::from_micros(self.drift.borrow().local_us(time.as_micros()))
    }

    /// Returns the current time on this clock. It equals cluster time unless `set_rate` has made
    /// this clock drift.
    pub(crate) fn now(&self) -> ClusterTime {
        self.read().0
    }

    /// Returns the current time and whether the clock is stopped, both read atomically.
    pub(crate) fn read(&self) -> (ClusterTime, bool) {
        let state = *self.state.borrow();
        // `now_us` must read the cluster time before `to_local` reads this node's clock rate. In
        // the opposite order, a concurrent rate change could make time go backwards.
        (self.to_local(ClusterTime::from_micros(state.now_us())), state.is_stopped)
    }

    /// Returns whether the owner of this clock must wait, because the clock is stopped or the owner
    /// is frozen.
    pub(crate) fn is_stopped(&self) -> bool {
        self.state.borrow().is_stopped || self.is_frozen()
    }

    pub(crate) fn is_frozen(&self) -> bool {
        *self.is_frozen.borrow()
    }

    /// Freezes or thaws the node that owns this clock. As after SIGSTOP, its timers fire late.
    pub(crate) fn set_frozen(&self, is_frozen: bool) {
        self.is_frozen.send_replace(is_frozen);
    }

    /// Stops the clock, if it is running.
    pub fn stop(&self) {
        self.update(|state| state.is_stopped = true);
    }

    /// Restarts the clock from the time at which it stopped.
    pub fn resume(&self) {
        self.update(|state| state.is_stopped = false);
    }

    /// Sets the clock's speed to `cluster / real` times real speed.
    ///
    /// # Panics
    /// If either argument is zero.
    pub(crate) fn set_pace(&self, cluster: u32, real: u32) {
        assert!(cluster > 0 && real > 0, "a pace of {cluster}/{real} is not possible; stop the clock instead");
        self.update(|state| (state.cluster, state.real) = (cluster, real));
    }

    /// Returns the pace as a ratio of cluster time to real time.
    pub(crate) fn pace(&self) -> (u32, u32) {
        let state = self.state.borrow();
        (state.cluster, state.real)
    }

    /// Converts a duration from cluster time to real time at the current pace, as if the clock were
    /// running.
    pub(crate) fn to_real(&self, duration: ClusterDuration) -> Duration {
        Duration::from_micros(self.state.borrow().real_us(duration.as_micros()))
    }

    /// Waits until the clock is running and has reached `deadline`, even if its pace changes
    /// meanwhile.
    pub(crate) async fn sleep_until(&self, deadline: ClusterTime) {
        self.sleep_on(&Timer::default(), deadline).await;
    }

    /// Like [`Self::sleep_until`], but sleeps on the given timer.
    pub(crate) async fn sleep_on(&self, timer: &Timer, deadline: ClusterTime) {
        let at_us = deadline.as_micros();
        let mut changes = self.state.subscribe();
        let mut drifts = self.drift.subscribe();
        loop {
            let state = *changes.borrow_and_update();
            if state.is_stopped {
                // The sender lives as long as `self`, so the channel is never closed.
                let _ = changes.changed().await;
                continue;
            }
            let drift = *drifts.borrow_and_update();
            let now_us = drift.local_us(state.now_us());
            if now_us >= at_us {
                return;
            }
            let left = u128::from(at_us - now_us) * u128::from(drift.rate.cluster);
            let left_us = u64::try_from(left.div_ceil(u128::from(drift.rate.node))).unwrap_or(u64::MAX);
            let left = Duration::from_micros(state.real_us(left_us));
            tokio::select! {
                biased;
                () = timer.sleep(left) => {}
                _ = changes.changed() => {}
                _ = drifts.changed() => {}
            }
        }
    }

    /// Waits for the signal that a node sends once per second while it is idle. Periodic tasks wait
    /// for this signal instead of their own timers, so that the process wakes up less often.
    pub(crate) async fn idle_second(&self) {
        self.idle_second.notified().await;
    }

    /// Wakes all tasks that are waiting in [`Self::idle_second`].
    pub(crate) fn notify_idle_second(&self) {
        self.idle_second.notify_waiters();
    }

    /// Waits until the clock is running and its owner is not frozen.
    pub(crate) async fn running(&self) {
        while self.is_stopped() {
            // The senders live as long as `self`, so the channels are never closed.
            let _ = self.state.subscribe().wait_for(|state| !state.is_stopped).await;
            let _ = self.is_frozen.subscribe().wait_for(|is_frozen| !is_frozen).await;
        }
    }

    fn update(&self, change: impl FnOnce(&mut ClockState)) {
        self.state.send_modify(|state| {
            state.at_us = state.now_us();
            state.since = state.since.now();
            change(state);
        });
    }
}
