//! Rate-limits the applied commands that a node reports to its consoles.
//!
//! Formatting and sending every command slows a busy leader, and no user reads thousands per
//! second. After a burst of [`BURST`] commands, at most one is reported every [`INTERVAL_US`].
//! Below that rate, all commands are reported.

/// The time it takes to refill one token, in microseconds of cluster time.
const INTERVAL_US: u64 = 1_000;
/// The number of commands that can be reported at once after a quiet period.
const BURST: u64 = 2_000;

/// A token bucket for command events.
#[derive(Debug, Default)]
pub(super) struct CommandBudget {
    /// The cluster time at which the bucket will be full again, in microseconds.
    full_at_us: u64,
}

impl CommandBudget {
    /// Takes a token at cluster time `now_us`. Returns whether the command may be reported.
    pub(super) fn take(&mut self, now_us: u64) -> bool {
        let full_at_us = self.full_at_us.max(now_us) + INTERVAL_US;
        let has_token = full_at_us <= now_us + BURST * INTERVAL_US;
        if has_token {
            self.full_at_us = full_at_us;
        }
        has_token
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn command_event_limiter_allows_burst_then_thousand_per_second() {
        let mut budget = CommandBudget::default();
        let mut allowed = |now_us| (0..10_000).filter(|_| budget.take(now_us)).count();
        assert_eq!([allowed(0), allowed(0), allowed(1_000_000), allowed(60_000_000)], [2_000, 0, 1_000, 2_000]);
    }
}
