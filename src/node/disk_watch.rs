//! Detects a slow or hung disk. The caller supplies the time.
//!
//! A write that stays pending for long raises an alarm. A disk that completes no pending write for
//! [`DEAD_AFTER`] is considered failed even though it reports no error, and the node halts because
//! it can no longer make anything durable. Time during which this process was paused does not
//! count.

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

use crate::transport::alarm::{AlarmKind, Problem};

/// A write that has been pending for this long raises an alarm.
const SLOW_AFTER: Duration = Duration::from_secs(1);
/// The disk is considered dead if writes are pending and none completes for this long.
const DEAD_AFTER: Duration = Duration::from_secs(20);
/// At most this much of the time between two checks counts as a disk stall. A longer gap means that
/// this process was paused, which is not the disk's fault.
const CHECK_GAP_MAX: Duration = Duration::from_millis(500);

/// Returns an alarm if the disk is slow. `age` is how long the oldest pending write has
/// waited.
pub(crate) fn slow_disk(age: Duration) -> Option<Problem> {
    if age < SLOW_AFTER {
        return None;
    }
    let text = format!("the disk is slow or stalled: a write has been waiting for {} s", age.as_secs());
    Some(Problem::local(AlarmKind::Disk, text))
}

/// Tracks the writes that the disk has not completed yet.
#[derive(Debug)]
pub(crate) struct DiskWatch {
    pending: VecDeque<(u64, Instant)>,
    /// How long the disk has made no progress, excluding pauses of this process.
    stalled_for: Duration,
    checked_at: Instant,
}

impl DiskWatch {
    pub(crate) fn new(now: Instant) -> Self {
        Self { pending: VecDeque::new(), stalled_for: Duration::ZERO, checked_at: now }
    }

    /// Records that write `number` was submitted to the disk.
    pub(crate) fn record_submitted(&mut self, number: u64, now: Instant) {
        self.pending.push_back((number, now));
    }

    /// Records that write `number` and all earlier writes are durable.
    pub(crate) fn record_durable(&mut self, number: u64) {
        while self.pending.front().is_some_and(|(pending, _)| *pending <= number) {
            self.pending.pop_front();
        }
        self.stalled_for = Duration::ZERO;
    }

    /// Age of the oldest write that is not durable yet.
    pub(crate) fn oldest(&self, now: Instant) -> Option<Duration> {
        self.pending.front().map(|(_, submitted_at)| now.duration_since(*submitted_at))
    }

    /// Whether the disk has stopped completing writes. Must be called regularly.
    pub(crate) fn is_dead(&mut self, now: Instant) -> bool {
        let elapsed = now.duration_since(self.checked_at).min(CHECK_GAP_MAX);
        self.checked_at = now;
        self.stalled_for = if self.pending.is_empty() { Duration::ZERO } else { self.stalled_for + elapsed };
        self.stalled_for >= DEAD_AFTER
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const STEP: Duration = Duration::from_millis(100);

    fn steps(watch: &mut DiskWatch, now: &mut Instant, count: u32) -> bool {
        (0..count).any(|_| {
            *now += STEP;
            watch.is_dead(*now)
        })
    }

    #[test]
    fn stalled_disk_is_declared_dead_after_20_seconds() {
        let mut now = Instant::now();
        let mut watch = DiskWatch::new(now);
        assert!(!steps(&mut watch, &mut now, 1_000), "no write is pending");
        for number in 1..10 {
            watch.record_submitted(number, now);
            watch.record_submitted(number + 1, now);
            assert!(!steps(&mut watch, &mut now, 190), "a write completes every 19 s");
            assert!(watch.oldest(now) >= Some(190 * STEP));
            watch.record_durable(number);
        }
        assert!(!steps(&mut watch, &mut now, 199));
        assert!(steps(&mut watch, &mut now, 1));
    }

    #[test]
    fn process_pause_does_not_count_as_disk_stall() {
        let mut now = Instant::now();
        let mut watch = DiskWatch::new(now);
        watch.record_submitted(1, now);
        now += Duration::from_hours(1);
        assert!(!watch.is_dead(now));
        assert!(!steps(&mut watch, &mut now, 194));
        assert!(steps(&mut watch, &mut now, 2));
    }
}
