//! The clock of a simulated host, which may run fast or slow.
//!
//! The clock resets to zero each time the node starts. Otherwise it never goes backwards.

use crate::raft::TICK_US;

/// A host's clock. `permille` is the length of its tick in thousandths of the normal length.
#[derive(Clone, Copy, Debug)]
pub(in crate::sim) struct LocalClock {
    permille: u64,
    /// The clock's reading at the virtual time `since_us`.
    at_us: u64,
    since_us: u64,
    /// The total time that this clock counted before its last restart.
    earlier_us: u64,
}

impl LocalClock {
    pub(super) const fn new(permille: u64) -> Self {
        Self { permille, at_us: 0, since_us: 0, earlier_us: 0 }
    }

    /// Returns the clock's reading at the given virtual time.
    pub(in crate::sim) const fn now_us(&self, virtual_us: u64) -> u64 {
        self.at_us + (virtual_us - self.since_us) * 1000 / self.permille
    }

    /// Returns the reading that the clock would have if it had never been restarted.
    pub(super) const fn uptime_us(&self, virtual_us: u64) -> u64 {
        self.earlier_us + self.now_us(virtual_us)
    }

    /// Returns the length of one tick in virtual time.
    pub(in crate::sim) const fn tick_us(&self) -> u64 {
        TICK_US * self.permille / 1000
    }

    pub(in crate::sim) const fn set_tick_length(&mut self, permille: u64, virtual_us: u64) {
        *self = Self { permille, at_us: self.now_us(virtual_us), since_us: virtual_us, ..*self };
    }

    /// Moves the clock forward by one tick.
    pub(in crate::sim) const fn skip_tick(&mut self) {
        self.at_us += TICK_US;
    }

    /// Resets the clock to zero for a new incarnation of the node.
    pub(super) const fn restart(&mut self, virtual_us: u64) {
        self.earlier_us = self.uptime_us(virtual_us);
        self.at_us = 0;
        self.since_us = virtual_us;
    }
}
