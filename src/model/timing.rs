//! How long the console waits before it concludes something.
//!
//! Some of these times only work together. Their order is checked when the program is compiled.

use crate::util::time::ClusterDuration;

/// A multiple of a cluster's shortest election timeout, in tenths.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Timeouts(u64);

impl Timeouts {
    pub(crate) fn of(self, election_timeout: ClusterDuration) -> ClusterDuration {
        election_timeout * self.0 / 10
    }
}

/// The longest election timeout. A healthy cluster never goes longer without a leader or a commit.
pub(crate) const LONGEST_ELECTION: Timeouts = Timeouts(20);

/// A link from a candidate is blocked after this much silence. A candidate may say nothing for a
/// whole election timeout between two requests for votes.
pub(crate) const BLOCKED_LINK: Timeouts = Timeouts(22);

/// The samples of a member must span this time before a command reports on it.
pub(crate) const WARM_UP: Timeouts = Timeouts(23);

/// The interval between samples of the counters just after a change in the cluster.
pub(crate) const FAST_POLL: Timeouts = Timeouts(8);

/// How long the counters are sampled at that interval.
pub(crate) const FAST_POLL_PERIOD: Timeouts = Timeouts(60);

/// The interval between samples of the counters while some member has a problem.
pub(crate) const SUSPECT_POLL: Timeouts = Timeouts(25);

/// The longest time for which a command waits for the samples.
pub(crate) const WARM_UP_LIMIT: Timeouts = Timeouts(30);

/// A member that keeps its role through this much silence has a stopped timer. A leader checks its
/// quorum only once in each election timeout.
pub(crate) const STOPPED_TIMER: Timeouts = Timeouts(30);

/// How long a command waits to see whether a member finds a leader again.
pub(crate) const FINDING_LEADER: Timeouts = Timeouts(30);

/// Writes are stalled after this time without a leader.
pub(crate) const LEADERLESS_STALL: Timeouts = Timeouts(40);

/// Writes are stalled once an entry has waited for this time.
pub(crate) const COMMIT_STALL: Timeouts = Timeouts(100);

/// How long a command waits to see whether slow writes recover or stall.
pub(crate) const SLOW_WRITES: Timeouts = Timeouts(120);

/// How long a suspicion must last if a race between two readings could have produced it.
pub(crate) const SECOND_LOOK: ClusterDuration = ClusterDuration::from_secs(2);

/// A member is stuck if it stays at one entry for this long while the leader is ahead.
pub(crate) const STUCK_TIME: ClusterDuration = ClusterDuration::from_secs(4);

/// A polled engine shows a new fault within this time, unless its elections take longer. Autopilot is the
/// slowest source: it misses a server after seven seconds, in a report that is three seconds old.
pub(crate) const POLLED_CUT: ClusterDuration = ClusterDuration::from_secs(12);

/// A command times the members' responses for this long, but waits only a little for that alone.
pub(crate) const FIRST_LOOK: ClusterDuration = ClusterDuration::from_millis(1_800);
pub(crate) const FIRST_LOOK_EXTRA: ClusterDuration = ClusterDuration::from_millis(750);

/// How long `check` watches if something is suspicious. Monitoring systems often allow ten seconds.
pub(crate) const CHECK_WATCH: ClusterDuration = ClusterDuration::from_secs(6);

/// How long `why` watches if something is suspicious. It covers two periods of telemetry.
pub(crate) const WHY_WATCH: ClusterDuration = ClusterDuration::from_secs(25);

const _: () = {
    assert!(LONGEST_ELECTION.0 < BLOCKED_LINK.0, "an election must not look like a blocked link");
    assert!(BLOCKED_LINK.0 < WARM_UP.0, "the first samples must be able to show a blocked link");
    assert!(WARM_UP.0 < 3 * FAST_POLL.0, "four samples must be enough");
    assert!(3 * FAST_POLL.0 < WARM_UP_LIMIT.0, "a command must wait for those four");
    assert!(WARM_UP_LIMIT.0 <= FAST_POLL_PERIOD.0, "polling must stay fast while a command waits");
    assert!(BLOCKED_LINK.0 < SUSPECT_POLL.0, "two samples must be able to show a blocked link");
    assert!(LONGEST_ELECTION.0 < FINDING_LEADER.0 && LONGEST_ELECTION.0 < STOPPED_TIMER.0);
    assert!(LEADERLESS_STALL.0 <= COMMIT_STALL.0 && COMMIT_STALL.0 < SLOW_WRITES.0, "a command must see the stall");
};
