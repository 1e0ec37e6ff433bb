//! The clock of a simulated machine: it may run too fast or too slowly, and starts anew with its node.
//!
//! Kept true: it never falls while its node runs.
//! Not here: which clock is wrong when (`climate.rs`, `nemesis.rs`).

use crate::raft::TICK_US;

/// A clock, by how long a tick takes on it in thousandths of its usual length.
#[derive(Clone, Copy, Debug)]
pub(in crate::sim) struct LocalClock {
    permille: u64,
    /// What it showed at `since_us` of virtual time.
    at_us: u64,
    since_us: u64,
    /// The time that it showed at the ends of all earlier processes, added up.
    earlier_us: u64,
}

impl LocalClock {
    pub(super) const fn new(permille: u64) -> Self {
        Self { permille, at_us: 0, since_us: 0, earlier_us: 0 }
    }

    /// What it shows at a virtual time.
    pub(in crate::sim) const fn now_us(&self, virtual_us: u64) -> u64 {
        self.at_us + (virtual_us - self.since_us) * 1000 / self.permille
    }

    /// What it would show if it had never been restarted.
    pub(super) const fn uptime_us(&self, virtual_us: u64) -> u64 {
        self.earlier_us + self.now_us(virtual_us)
    }

    /// Virtual time that a tick takes.
    pub(in crate::sim) const fn tick_us(&self) -> u64 {
        TICK_US * self.permille / 1000
    }

    pub(in crate::sim) const fn set_pace(&mut self, permille: u64, virtual_us: u64) {
        *self = Self { permille, at_us: self.now_us(virtual_us), since_us: virtual_us, ..*self };
    }

    /// It jumps ahead by a tick.
    pub(in crate::sim) const fn skip_tick(&mut self) {
        self.at_us += TICK_US;
    }

    /// A process starts: its time begins at zero.
    pub(super) const fn restart(&mut self, virtual_us: u64) {
        (self.earlier_us, self.at_us, self.since_us) = (self.uptime_us(virtual_us), 0, virtual_us);
    }
}
