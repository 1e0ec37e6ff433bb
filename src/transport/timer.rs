//! A timer that wakes its thread once.
//!
//! tokio keeps timers in slots of 64 ms, and wakes at the beginning of a slot to sort it. So a leader that sleeps from heartbeat to
//! heartbeat wakes nearly twice for each. A timer of the operating system does not.
//!
//! Kept true: it never ends late because of its kind, but may end early: callers look at their clock.
//! Not here: cluster time (`clock.rs`), for how long a node sleeps (`node/ticker.rs`).

use std::os::fd::OwnedFd;
use std::time::Duration;

use tokio::io::unix::AsyncFd;

/// For one sleeper at a time. The default is tokio's, which tests can pause.
#[derive(Debug, Default)]
pub struct Timer(Option<AsyncFd<OwnedFd>>);

impl Timer {
    /// One of the operating system if there is one, else tokio's. Must be called within a tokio runtime that has I/O.
    #[must_use]
    #[allow(
        deprecated,
        reason = "only a wrapper that changes its descriptor makes it unsound; its successor needs `unsafe`"
    )]
    pub fn of_system() -> Self {
        Self(system::create().and_then(|fd| AsyncFd::with_interest(fd, tokio::io::Interest::READABLE).ok()))
    }

    /// Returns after this real time, or earlier.
    pub(super) async fn sleep(&self, duration: Duration) {
        if let Some(fd) = &self.0
            && system::set(fd.get_ref(), duration)
            && let Ok(mut expired) = fd.readable().await
        {
            // Setting it again resets it, so it need not be read.
            return expired.clear_ready();
        }
        tokio::time::sleep(duration).await;
    }
}

#[cfg(target_os = "linux")]
mod system {
    use rustix::time::{
        Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags, Timespec, timerfd_create, timerfd_settime,
    };

    use super::{Duration, OwnedFd};

    pub(super) fn create() -> Option<OwnedFd> {
        timerfd_create(TimerfdClockId::Boottime, TimerfdFlags::NONBLOCK | TimerfdFlags::CLOEXEC).ok()
    }

    /// False if it will not expire: zero would switch it off.
    pub(super) fn set(fd: &OwnedFd, duration: Duration) -> bool {
        let Ok(it_value) = Timespec::try_from(duration) else { return false };
        let once = Itimerspec { it_interval: Timespec::default(), it_value };
        !duration.is_zero() && timerfd_settime(fd, TimerfdTimerFlags::empty(), &once).is_ok()
    }
}

#[cfg(not(target_os = "linux"))]
mod system {
    use super::{Duration, OwnedFd};

    pub(super) const fn create() -> Option<OwnedFd> {
        None
    }

    pub(super) const fn set(_: &OwnedFd, _: Duration) -> bool {
        false
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt as _;

    use super::*;
    use crate::transport::clock::ClusterClock;

    #[tokio::test]
    async fn a_clock_sleeps_on_it_again_and_again_whatever_was_given_up_before() {
        let (clock, timer) = (ClusterClock::new(1, 1), Timer::of_system());
        assert_eq!(timer.0.is_some(), cfg!(target_os = "linux"));
        for given_up in [Duration::ZERO, Duration::from_nanos(1), Duration::from_hours(1)] {
            let _ = timer.sleep(given_up).now_or_never();
            let at_us = clock.now_us() + 3_000;
            tokio::time::timeout(Duration::from_mins(1), clock.sleep_on(&timer, at_us)).await.expect("it expires");
            assert!(clock.now_us() >= at_us);
        }
    }
}
