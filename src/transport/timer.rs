//! A timer that wakes its thread only once per sleep.
//!
//! tokio keeps timers in 64 ms slots, and wakes at the start of a slot to sort it. A leader that
//! sleeps from heartbeat to heartbeat therefore wakes nearly twice per heartbeat. An operating
//! system timer avoids the extra wake-up.
//!
//! A sleep may end early, so callers must check their clock afterwards.

use std::os::fd::OwnedFd;
use std::time::Duration;

use tokio::io::unix::AsyncFd;

/// A timer that one task at a time can sleep on. The default uses tokio's clock, which tests can
/// pause.
#[derive(Debug, Default)]
pub(crate) struct Timer(Option<AsyncFd<OwnedFd>>);

impl Timer {
    /// Creates an operating system timer, falling back to tokio's. Must be called within a tokio
    /// runtime that has I/O enabled.
    #[must_use]
    #[allow(
        deprecated,
        reason = "only a wrapper that changes its descriptor makes it unsound; its successor needs `unsafe`"
    )]
    pub(crate) fn system() -> Self {
        Self(system::create().and_then(|fd| AsyncFd::with_interest(fd, tokio::io::Interest::READABLE).ok()))
    }

    /// Sleeps for `duration` of real time. May return early.
    pub(super) async fn sleep(&self, duration: Duration) {
        if let Some(fd) = &self.0
            && system::set(fd.get_ref(), duration)
            && let Ok(mut expired) = fd.readable().await
        {
            // A timerfd is normally read to clear its expiry. That is unnecessary here, because the
            // next `set` clears it too.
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

    /// Arms the timer. Returns false on failure. Also returns false for a zero duration, because
    /// zero would disarm a timerfd.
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
    use crate::util::time::ClusterDuration;

    #[tokio::test]
    async fn timer_is_reusable_after_cancelled_sleep() {
        let clock = ClusterClock::new(1, 1);
        let timer = Timer::system();
        assert_eq!(timer.0.is_some(), cfg!(target_os = "linux"));
        for cancelled in [Duration::ZERO, Duration::from_nanos(1), Duration::from_hours(1)] {
            let _ = timer.sleep(cancelled).now_or_never();
            let deadline = clock.now() + ClusterDuration::from_millis(3);
            tokio::time::timeout(Duration::from_mins(1), clock.sleep_on(&timer, deadline)).await.unwrap();
            assert!(clock.now() >= deadline);
        }
    }
}
