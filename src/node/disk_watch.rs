//! Watches a disk that owes answers. Pure: callers pass the time.
//!
//! A write that waits for long is told to operators. A disk that has answered nothing for [`DEAD_AFTER`] while something was
//! waiting has failed, although it reports no error: its node halts, since it can promise nothing any more.
//!
//! Kept true: time in which this process did not run does not count against the disk.
//! Not here: a leader that steps down because its disk is slow (`raft/election.rs`).

use std::collections::VecDeque;
use std::time::Duration;

use tokio::time::Instant;

/// From this age on an unanswered write is an alarm.
const SLOW_AFTER: Duration = Duration::from_secs(1);
/// A disk that answers nothing for so long has failed.
const DEAD_AFTER: Duration = Duration::from_secs(20);
/// Most time that counts between two looks: more than that was a pause of this process.
const LOOK_MAX: Duration = Duration::from_millis(500);

/// What is said of a disk whose oldest write has been waiting for so long, if that is too long.
pub(crate) fn slow_disk(age: Duration) -> Option<String> {
    (age >= SLOW_AFTER)
        .then(|| format!("the disk is slow or stalled: a write has been waiting for {} s", age.as_secs()))
}

/// The writes that a disk has not answered yet.
#[derive(Debug)]
pub(crate) struct DiskWatch {
    asked: VecDeque<(u64, Instant)>,
    /// How long it has answered nothing, as far as this process ran.
    silent: Duration,
    looked_at: Instant,
}

impl DiskWatch {
    pub(crate) fn new(now: Instant) -> Self {
        Self { asked: VecDeque::new(), silent: Duration::ZERO, looked_at: now }
    }

    /// The disk was asked to make write `number` durable.
    pub(crate) fn asked(&mut self, number: u64, now: Instant) {
        self.asked.push_back((number, now));
    }

    /// The disk has made write `number` and all before it durable.
    pub(crate) fn answered(&mut self, number: u64) {
        while self.asked.front().is_some_and(|(asked, _)| *asked <= number) {
            self.asked.pop_front();
        }
        self.silent = Duration::ZERO;
    }

    /// Age of the oldest write that is not durable yet.
    pub(crate) fn oldest(&self, now: Instant) -> Option<Duration> {
        self.asked.front().map(|(_, asked_at)| now.duration_since(*asked_at))
    }

    /// Whether the disk has failed without a word. To be called all the time.
    pub(crate) fn is_dead(&mut self, now: Instant) -> bool {
        let passed = now.duration_since(self.looked_at).min(LOOK_MAX);
        self.looked_at = now;
        self.silent = if self.asked.is_empty() { Duration::ZERO } else { self.silent + passed };
        self.silent >= DEAD_AFTER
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
    fn a_disk_that_answers_nothing_for_20_s_is_dead_and_a_slow_one_is_not() {
        let mut now = Instant::now();
        let mut watch = DiskWatch::new(now);
        assert!(!steps(&mut watch, &mut now, 1_000), "nothing was asked");
        for number in 1..10 {
            watch.asked(number, now);
            watch.asked(number + 1, now);
            assert!(!steps(&mut watch, &mut now, 190), "it answers every 19 s");
            assert!(watch.oldest(now) >= Some(190 * STEP));
            watch.answered(number);
        }
        assert!(!steps(&mut watch, &mut now, 199));
        assert!(steps(&mut watch, &mut now, 1));
    }

    #[test]
    fn a_pause_of_the_process_is_not_held_against_the_disk() {
        let mut now = Instant::now();
        let mut watch = DiskWatch::new(now);
        watch.asked(1, now);
        now += Duration::from_hours(1);
        assert!(!watch.is_dead(now));
        assert!(!steps(&mut watch, &mut now, 194));
        assert!(steps(&mut watch, &mut now, 2));
    }
}
