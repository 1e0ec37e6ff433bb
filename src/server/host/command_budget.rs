//! Rate-limits the applied commands that a node reports to its consoles.
//!
//! Formatting and sending every command slows a busy leader, and no user reads thousands per
//! second. After a burst of [`BURST`] commands, at most one is reported every [`INTERVAL`].
//! Below that rate, all commands are reported.

use crate::util::time::{ClusterDuration, ClusterTime};

/// The time that it takes to add one token to the bucket.
const INTERVAL: ClusterDuration = ClusterDuration::from_millis(1);
/// The number of commands that can be reported at once after a quiet period.
const BURST: u64 = 2_000;

/// A token bucket that limits how many applied commands are reported to consoles.
#[derive(Debug, Default)]
pub(super) struct CommandBudget {
    /// The cluster time at which the token bucket will be full again.
    full_at: ClusterTime,
}

impl CommandBudget {
    /// Takes a token from the bucket. Returns `false` if it is empty, in which case the command
    /// must not be reported.
    pub(super) fn take(&mut self, now: ClusterTime) -> bool {
        let full_at = self.full_at.max(now) + INTERVAL;
        let has_token = full_at <= now + INTERVAL * BURST;
        if has_token {
            self.full_at = full_at;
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
        let mut allowed = |micros| (0..10_000).filter(|_| budget.take(ClusterTime::from_micros(micros))).count();
        assert_eq!([allowed(0), allowed(0), allowed(1_000_000), allowed(60_000_000)], [2_000, 0, 1_000, 2_000]);
    }
}
