//! How long election timeouts are, how often a leader sends heartbeats, and whether clocks are trusted, as an operator sets it.
//!
//! Kept true: a follower waits for at least three heartbeats before it campaigns, so one or two may be lost.
//! Not here: what the core does with them (`raft/`).

use crate::raft::TICK_US;
use crate::raft::{Options, Ticks};

/// Longest setting: a minute of cluster time.
const TIME_MAX_US: u64 = 60_000_000;
/// Heartbeats in the shortest election timeout, at least.
const HEARTBEATS_MIN: u64 = 3;

/// Election timeout and heartbeat of a node, in cluster time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// Shortest election timeout; the longest is nearly twice as long.
    pub election_timeout_ticks: Ticks,
    /// Time between two heartbeats.
    pub heartbeat_ticks: Ticks,
    /// Whether a leader may answer reads by its lease.
    pub lease_reads: bool,
}

impl Timing {
    /// The paper's: 150 to 300 ms, with heartbeats every 50 ms. For nodes that share a process.
    pub const PAPER: Self = Self { election_timeout_ticks: 15, heartbeat_ticks: 5, lease_reads: false };
    /// 300 to 600 ms, with heartbeats every 50 ms: a leader whose process gets no CPU for 200 ms stays leader.
    pub const PROCESS: Self = Self { election_timeout_ticks: 30, heartbeat_ticks: 5, lease_reads: false };

    /// The same with another election timeout or heartbeat, in microseconds.
    pub fn with(self, election_timeout_us: Option<u64>, heartbeat_us: Option<u64>) -> Result<Self, String> {
        let ticks = |us: Option<u64>, default: Ticks| match us {
            None => Ok(default),
            Some(us) if us == 0 || us % TICK_US != 0 || us > TIME_MAX_US => {
                Err("must be a multiple of 10ms, from 10ms to 60s".to_owned())
            }
            Some(us) => Ok(us / TICK_US),
        };
        let election_timeout_ticks = ticks(election_timeout_us, self.election_timeout_ticks)?;
        let heartbeat_ticks = ticks(heartbeat_us, self.heartbeat_ticks)?;
        if election_timeout_ticks < HEARTBEATS_MIN * heartbeat_ticks {
            return Err(format!(
                "an election timeout of {}ms is too short for heartbeats every {}ms: it must be at least three \
                 times as long, so that one lost heartbeat does not trigger an election",
                election_timeout_ticks * 10,
                heartbeat_ticks * 10
            ));
        }
        Ok(Self { election_timeout_ticks, heartbeat_ticks, ..self })
    }

    /// That of a node with these options.
    #[must_use]
    pub const fn of(options: &Options) -> Self {
        Self {
            election_timeout_ticks: options.election_timeout_ticks,
            heartbeat_ticks: options.heartbeat_ticks,
            lease_reads: options.leases,
        }
    }

    /// These options with this timing.
    #[must_use]
    pub fn applied_to(self, options: Options) -> Options {
        let Self { election_timeout_ticks, heartbeat_ticks, lease_reads } = self;
        Options { election_timeout_ticks, heartbeat_ticks, leases: lease_reads, ..options }
    }
}
