//! Schedules a node's ticks (paper §5.2, §5.6).
//!
//! A busy node wakes for each tick. An idle node sleeps from heartbeat to heartbeat and replays the
//! skipped ticks when it wakes, because a wake-up costs far more than a tick. The core receives the
//! same ticks, with the same times and before the same inputs, as if the node had not slept.

use crate::raft::{TICK_US, Ticks};

/// A node is idle after this many microseconds of cluster time with nothing but heartbeats.
const IDLE_AFTER_US: u64 = 1_000_000;
/// The maximum number of ticks that an idle node sleeps through, so that its status reports stay
/// fresh. Do not lower this value: when a timer is less than 64 ms away, tokio wakes the thread an
/// extra time to update its timer wheel.
const SLEEP_TICKS_MAX: Ticks = 12;

/// The ticks of one node. All times are cluster time in microseconds.
#[derive(Debug)]
pub(super) struct Ticker {
    next_us: u64,
    /// The number of upcoming ticks that the node will sleep through.
    ticks_to_skip: Ticks,
    busy_at_us: u64,
    /// The time of the node's last idle wake-up, in whole seconds of cluster time.
    idle_second: u64,
}

impl Ticker {
    pub(super) const fn new(now_us: u64) -> Self {
        Self { next_us: now_us + TICK_US, ticks_to_skip: 0, busy_at_us: now_us, idle_second: 0 }
    }

    /// Records that the node has done work other than heartbeats.
    pub(super) const fn mark_busy(&mut self, now_us: u64) {
        self.busy_at_us = now_us;
    }

    pub(super) const fn is_idle(&self) -> bool {
        self.next_us > self.busy_at_us + IDLE_AFTER_US
    }

    /// Returns true at most once per second, and only while the node is idle.
    pub(super) const fn begins_idle_second(&mut self, now_us: u64) -> bool {
        let second = now_us / 1_000_000;
        self.is_idle() && std::mem::replace(&mut self.idle_second, second) != second
    }

    /// Returns the time at which the node must wake. `idle_ticks` returns the number of ticks for
    /// which the Raft core has nothing to do.
    pub(super) fn wake_at_us(&mut self, idle_ticks: impl FnOnce() -> Ticks) -> u64 {
        self.ticks_to_skip = if self.is_idle() { idle_ticks().min(SLEEP_TICKS_MAX) } else { 0 };
        self.next_us + self.ticks_to_skip * TICK_US
    }

    /// Consumes the next tick that the node has slept through, and returns its time.
    pub(super) const fn take_skipped(&mut self, now_us: u64) -> Option<u64> {
        if self.ticks_to_skip == 0 || self.next_us > now_us {
            return None;
        }
        self.ticks_to_skip -= 1;
        self.next_us += TICK_US;
        Some(self.next_us - TICK_US)
    }

    /// Consumes the next tick if it is due, and returns how late it is. Several missed ticks
    /// collapse into one, because the Raft core tracks elapsed time itself.
    pub(super) fn take_due(&mut self, now_us: u64) -> Option<u64> {
        let late_us = now_us.checked_sub(self.next_us)?;
        self.next_us += (late_us / TICK_US + 1) * TICK_US;
        Some(late_us)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_node_signals_periodic_tasks_once_per_second() {
        let mut ticker = Ticker::new(0);
        let mut begins = |now_us| {
            ticker.take_due(now_us);
            ticker.begins_idle_second(now_us)
        };
        assert_eq!([1_000_000, 1_050_000, 1_990_000, 2_040_000].map(&mut begins), [true, false, false, true]);
        ticker.mark_busy(2_900_000);
        assert!(!ticker.begins_idle_second(3_000_000));
    }

    #[test]
    fn ticker_replays_ticks_after_idle_sleep_but_not_after_process_pause() {
        let mut ticker = Ticker::new(0);
        assert_eq!(ticker.wake_at_us(|| 4), TICK_US);
        let at = |ticks| IDLE_AFTER_US + ticks * TICK_US;
        let slept = |ticker: &mut Ticker, until| std::iter::from_fn(|| ticker.take_skipped(until)).collect::<Vec<_>>();
        ticker.take_due(at(0));
        assert_eq!(ticker.wake_at_us(|| 4), at(5));
        assert_eq!(slept(&mut ticker, at(2)), [at(1), at(2)], "a message wakes it early");
        assert_eq!(ticker.take_due(at(2)), None);
        assert_eq!(ticker.wake_at_us(|| 2), at(5));
        assert_eq!(slept(&mut ticker, at(100)), [at(3), at(4)], "the process was paused");
        assert_eq!(ticker.take_due(at(100)), Some(95 * TICK_US));
        ticker.mark_busy(at(100));
        assert_eq!(ticker.wake_at_us(|| 4), at(101));
    }
}
