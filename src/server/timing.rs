//! The operator's timing settings: the election timeout, the heartbeat interval and lease reads.
//!
//! The election timeout spans at least three heartbeats, so one or two lost heartbeats do not
//! trigger an election.

use crate::raft::TICK_US;
use crate::raft::{Options, Ticks};

/// The maximum election timeout or heartbeat interval: one minute of cluster time.
const TIME_MAX_US: u64 = 60_000_000;
/// The minimum number of heartbeat intervals in the shortest election timeout.
const HEARTBEATS_MIN: u64 = 3;

/// The election timeout and heartbeat interval of a node, in cluster time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    /// The minimum election timeout. The randomized timeout is up to almost twice as long.
    pub election_timeout_ticks: Ticks,
    /// The interval between heartbeats.
    pub heartbeat_ticks: Ticks,
    /// Whether a leader may serve reads from its lease, without contacting a majority.
    pub lease_reads: bool,
}

impl Timing {
    /// The Raft paper's election timeout of 150 to 300 ms, with heartbeats every 50 ms. Used for
    /// nodes that share a process.
    pub const PAPER: Self = Self { election_timeout_ticks: 15, heartbeat_ticks: 5, lease_reads: false };
    /// An election timeout of 300 to 600 ms, with heartbeats every 50 ms. A leader whose process
    /// gets no CPU for 200 ms stays the leader.
    pub const PROCESS: Self = Self { election_timeout_ticks: 30, heartbeat_ticks: 5, lease_reads: false };

    /// Overrides the election timeout or the heartbeat interval, given in microseconds, and
    /// validates the result.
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

    /// Extracts the timing settings from Raft options.
    #[must_use]
    pub const fn from_options(options: &Options) -> Self {
        Self {
            election_timeout_ticks: options.election_timeout_ticks,
            heartbeat_ticks: options.heartbeat_ticks,
            lease_reads: options.leases,
        }
    }

    /// Returns `options` with these timing settings applied.
    #[must_use]
    pub fn applied_to(self, options: Options) -> Options {
        let Self { election_timeout_ticks, heartbeat_ticks, lease_reads } = self;
        Options { election_timeout_ticks, heartbeat_ticks, leases: lease_reads, ..options }
    }
}
