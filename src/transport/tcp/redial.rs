//! Decides when a node dials a peer again, and so how long a first start has to listen for members.
//! The transport and the simulator share these rules.

use std::time::Duration;

use crate::raft::rng::Rng;
use crate::util::mutants::mutant;

pub(crate) const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
pub(crate) const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(2);

/// The pause before the first new attempt. It doubles after each failure.
const PAUSE_FIRST: Duration = Duration::from_millis(100);
/// The longest pause, before jitter. It also applies after a refusal: a node that the members have
/// refused is the very one that an operator will wipe and start again.
pub(super) const PAUSE_MAX: Duration = Duration::from_secs(3);
/// Pauses vary by this much, so that nodes that were disconnected together do not all dial at once.
const JITTER_PERCENT: u32 = 25;

/// The time for a connection and its hello to arrive.
const ARRIVAL_TIME: Duration = Duration::from_millis(250);

/// How long a node listens for members before it bootstraps a new cluster. Every running member
/// dials it within that time, even one that has just begun an attempt that hangs in both steps, and
/// then takes the longest pause.
pub(crate) fn listen_for_members() -> Duration {
    let longest_pause = PAUSE_MAX * (100 + JITTER_PERCENT) / 100;
    let failed_attempt = CONNECT_TIMEOUT + HANDSHAKE_TIMEOUT;
    mutant!("first_start_window_is_one_pause", failed_attempt + longest_pause, PAUSE_MAX) + ARRIVAL_TIME
}

/// How an attempt to dial a peer has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Attempt {
    /// A connection worked for a while, and was then lost.
    WasStable,
    Failed,
    /// One side refused the other, which an operator has to fix.
    Refused,
}

/// The pauses between the attempts to dial one peer.
pub(crate) struct Backoff {
    next: Duration,
}

impl Backoff {
    pub(crate) const fn new() -> Self {
        Self { next: PAUSE_FIRST }
    }

    pub(crate) fn pause_after(&mut self, attempt: Attempt, rng: &mut Rng) -> Duration {
        let pause = match attempt {
            Attempt::WasStable => {
                self.next = PAUSE_FIRST;
                PAUSE_FIRST
            }
            Attempt::Failed => {
                let pause = self.next;
                self.next = PAUSE_MAX.min(pause * 2);
                pause
            }
            Attempt::Refused => mutant!("long_pause_after_refusal", PAUSE_MAX, Duration::from_secs(30)),
        };
        let per_mille = 10 * (100 - JITTER_PERCENT) + rng.below(u64::from(20 * JITTER_PERCENT)) as u32;
        pause * per_mille / 1_000
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::tcp::dialer::SILENCE_TIMEOUT;

    #[test]
    fn first_start_outlasts_every_pause_and_ends_within_ten_seconds() {
        let mut rng = Rng::new(1);
        let mut backoff = Backoff::new();
        for attempt in [Attempt::WasStable, Attempt::Failed, Attempt::Refused] {
            for _ in 0..1_000 {
                let pause = backoff.pause_after(attempt, &mut rng);
                assert!(CONNECT_TIMEOUT + HANDSHAKE_TIMEOUT + pause < listen_for_members(), "{attempt:?}: {pause:?}");
            }
        }
        // A member may still take the connection to the node's former process for open.
        assert!(SILENCE_TIMEOUT + 2 * PAUSE_FIRST + CONNECT_TIMEOUT < listen_for_members());
        assert!(listen_for_members() < Duration::from_secs(10));
    }
}
