//! Schedules a node's ticks (paper §5.2, §5.6).
//!
//! A busy node wakes for each tick. An idle node sleeps from heartbeat to heartbeat and replays the
//! skipped ticks when it wakes, because a wake-up costs far more than a tick. The core receives the
//! same ticks, with the same times and before the same inputs, as if the node had not slept.

use crate::model::TICK;
use crate::raft::Ticks;
use crate::util::time::{ClusterDuration, ClusterTime};

/// A node counts as idle once it has handled only heartbeats for this long.
const IDLE_AFTER: ClusterDuration = ClusterDuration::from_millis(1_000);
/// The maximum number of ticks that an idle node sleeps through. The limit keeps its status reports
/// fresh.
///
/// Do not lower this value. When a timer is less than 64 ms away, tokio wakes the thread an extra
/// time to update its timer wheel.
const SLEEP_TICKS_MAX: Ticks = 12;

/// Schedules the ticks of one node.
#[derive(Debug)]
pub(super) struct Ticker {
    next_tick: ClusterTime,
    /// The number of upcoming ticks that the node will sleep through.
    ticks_to_skip: Ticks,
    busy_at: ClusterTime,
    /// The second of cluster time in which `begins_idle_second` last returned true.
    idle_second: u64,
}

impl Ticker {
    pub(super) fn new(now: ClusterTime) -> Self {
        Self { next_tick: now + TICK, ticks_to_skip: 0, busy_at: now, idle_second: 0 }
    }

    /// Records that the node has done work other than heartbeats.
    pub(super) fn mark_busy(&mut self, now: ClusterTime) {
        self.busy_at = now;
    }

    pub(super) fn is_idle(&self) -> bool {
        self.next_tick > self.busy_at + IDLE_AFTER
    }

    /// Whether the node is idle and a new second has begun since this method last returned true.
    pub(super) fn begins_idle_second(&mut self, now: ClusterTime) -> bool {
        let second = now.as_secs();
        self.is_idle() && std::mem::replace(&mut self.idle_second, second) != second
    }

    /// Returns the time at which the node must wake. `idle_ticks` returns the number of ticks for
    /// which the Raft core has nothing to do.
    pub(super) fn wake_at(&mut self, idle_ticks: impl FnOnce() -> Ticks) -> ClusterTime {
        self.ticks_to_skip = if self.is_idle() { idle_ticks().min(SLEEP_TICKS_MAX) } else { 0 };
        self.next_tick + TICK * self.ticks_to_skip
    }

    /// Consumes the next tick that the node has slept through, and returns its time.
    pub(super) fn take_skipped(&mut self, now: ClusterTime) -> Option<ClusterTime> {
        if self.ticks_to_skip == 0 || self.next_tick > now {
            return None;
        }
        self.ticks_to_skip -= 1;
        let skipped = self.next_tick;
        self.next_tick += TICK;
        Some(skipped)
    }

    /// Consumes the next tick if it is due, and returns how late it is. If several ticks were
    /// missed, they are delivered as one. The Raft core works out from the clock how far to advance
    /// its timers.
    pub(super) fn take_due(&mut self, now: ClusterTime) -> Option<ClusterDuration> {
        let late = now.checked_since(self.next_tick)?;
        self.next_tick += TICK * (late / TICK + 1);
        Some(late)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ticker_reports_each_new_second_once_and_only_while_node_is_idle() {
        let mut ticker = Ticker::new(ClusterTime::ZERO);
        let mut begins = |now| {
            ticker.take_due(now);
            ticker.begins_idle_second(now)
        };
        assert_eq!(
            [1_000_000, 1_050_000, 1_990_000, 2_040_000].map(ClusterTime::from_micros).map(&mut begins),
            [true, false, false, true]
        );
        ticker.mark_busy(ClusterTime::from_micros(2_900_000));
        assert!(!ticker.begins_idle_second(ClusterTime::from_micros(3_000_000)));
    }

    #[test]
    fn ticker_replays_ticks_after_idle_sleep_but_not_after_process_pause() {
        let mut ticker = Ticker::new(ClusterTime::ZERO);
        assert_eq!(ticker.wake_at(|| 4), ClusterTime::ZERO + TICK);
        let at = |ticks| ClusterTime::ZERO + IDLE_AFTER + TICK * ticks;
        let slept = |ticker: &mut Ticker, until| std::iter::from_fn(|| ticker.take_skipped(until)).collect::<Vec<_>>();
        ticker.take_due(at(0));
        assert_eq!(ticker.wake_at(|| 4), at(5));
        assert_eq!(slept(&mut ticker, at(2)), [at(1), at(2)], "a message wakes it early");
        assert_eq!(ticker.take_due(at(2)), None);
        assert_eq!(ticker.wake_at(|| 2), at(5));
        assert_eq!(slept(&mut ticker, at(100)), [at(3), at(4)], "the process was paused");
        assert_eq!(ticker.take_due(at(100)), Some(TICK * 95));
        ticker.mark_busy(at(100));
        assert_eq!(ticker.wake_at(|| 4), at(101));
    }
}
