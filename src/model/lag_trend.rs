//! Tells a replica that falls ever further behind from one that is busy, stuck or catching up.
//!
//! A lag in entries says little, because a busy leader commits thousands between two readings. A
//! replica falls behind if it advances, still lacks what was committed seconds ago, and lags by more
//! than it did then.

use super::timing::STUCK_TIME;
use crate::util::time::ClusterTime;

/// A smaller lag is not followed.
pub(crate) const LAG_MIN: u64 = 100;

/// The commit indices of a replica and its leader at one moment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Positions {
    pub at: ClusterTime,
    pub own: u64,
    pub leader: u64,
}

impl Positions {
    const fn lag(self) -> u64 {
        self.leader.saturating_sub(self.own)
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct LagTrend {
    earlier: Positions,
    is_growing: bool,
}

impl LagTrend {
    /// Continues a trend with a new reading. Returns `None` if the replica keeps up.
    pub(crate) fn follow(trend: Option<Self>, now: Positions) -> Option<Self> {
        if now.lag() < LAG_MIN {
            return None;
        }
        match trend {
            Some(Self { earlier, .. }) if now.own < earlier.leader => {
                if now.at < earlier.at + STUCK_TIME {
                    return trend;
                }
                Some(Self { earlier: now, is_growing: now.own > earlier.own && now.lag() > earlier.lag() })
            }
            Some(_) | None => Some(Self { earlier: now, is_growing: false }),
        }
    }

    /// Returns the time of the reading with which the next ones are compared.
    pub(crate) const fn since(self) -> ClusterTime {
        self.earlier.at
    }

    /// Returns the evidence if the replica is falling behind.
    pub(crate) fn evidence(self) -> Option<String> {
        self.is_growing.then(|| format!("its lag has grown to {} entries", self.earlier.lag()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_replica_that_advances_too_slowly_falls_behind() {
        for (lag, own_rate, leader_rate, falls) in [
            (500, 5, 20, true),
            (500, 0, 20, false),
            (500, 40, 20, false),
            (500, 9_000, 9_010, false),
            (10, 5, 9, false),
        ] {
            let mut trend = None;
            for second in 0..10 {
                trend = LagTrend::follow(
                    trend,
                    Positions {
                        at: ClusterTime::from_micros(second * 1_000_000),
                        own: second * own_rate,
                        leader: lag + second * leader_rate,
                    },
                );
                assert_eq!(
                    trend.and_then(LagTrend::evidence).is_some(),
                    falls && second >= 4,
                    "{own_rate}/s after {second}s"
                );
            }
        }
    }
}
