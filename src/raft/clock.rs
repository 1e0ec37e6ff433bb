//! Time as the core knows it: a clock that its caller reads, and ticks that all timers count.
//!
//! The clock goes on while the node or its machine is suspended, and leases count by it. Timers that judge the silence of
//! others count only a heartbeat interval of such a gap: who did not run could not hear anybody.
//!
//! Kept true: neither falls.
//! Not here: the length of cluster time against real time (`transport/clock.rs`).

use super::types::{TICK_US, Ticks};
use crate::mutants::mutant;

/// The clock at the newest input.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Clock {
    /// Cluster time in microseconds.
    pub(super) now_us: u64,
    /// Up to where ticks were counted; `None` before the first.
    counted_to_us: Option<u64>,
}

impl Clock {
    /// An input was taken at `now_us`.
    pub(super) fn read(&mut self, now_us: u64) {
        let awake_us = now_us.saturating_sub(self.now_us).min(TICK_US);
        self.now_us = mutant!("M23", self.now_us.max(now_us), self.now_us + awake_us);
    }

    /// Of the time up to now, at most one more tick will be counted.
    pub(super) fn forget_gap(&mut self) {
        self.counted_to_us = self.counted_to_us.map(|us| us.max(self.now_us.saturating_sub(TICK_US)));
    }

    /// Ticks since the last call, but at most `most`.
    pub(super) fn count_ticks(&mut self, most: Ticks) -> Ticks {
        let counted_to_us = self.counted_to_us.unwrap_or_else(|| self.now_us.saturating_sub(TICK_US));
        // To the nearest tick, because inputs come a little early or late.
        let ticks = (self.now_us.saturating_sub(counted_to_us) + TICK_US / 2) / TICK_US;
        self.counted_to_us = Some(counted_to_us + ticks * TICK_US);
        mutant!("T01", ticks.min(most), ticks)
    }
}
