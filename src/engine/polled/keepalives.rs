//! Works out from one counter of all keepalives how many peers a member hears.
//!
//! Each peer sends a round of keepalives once in a period. In any window, the number of its rounds is
//! therefore the number of periods, rounded up or down, and that bounds the number of peers.

use std::collections::VecDeque;

use super::reading::KeepaliveCount;
use crate::model::PeersHeard;
use crate::util::time::ClusterDuration;

/// How long samples are kept. Telling six peers from five takes about this long.
const KEPT_US: u64 = 30_000_000;

/// How late a busy peer may send without the peer being missed.
const LATENESS_US: u64 = 400_000;

/// A peer is missed only after this many periods, because a single round may be lost in a pause.
const PERIODS_MIN: u64 = 2;

/// The member has read its counter at some time between the request and the reply.
#[derive(Clone, Copy, Debug)]
struct Sample {
    asked_us: u64,
    answered_us: u64,
    count: KeepaliveCount,
}

#[derive(Debug, Default)]
pub(super) struct Keepalives {
    samples: VecDeque<Sample>,
}

impl Keepalives {
    pub(super) fn add(&mut self, asked_us: u64, answered_us: u64, count: Option<KeepaliveCount>) {
        self.samples.retain(|then| count.is_some() && then.answered_us + KEPT_US >= answered_us);
        self.samples.extend(count.map(|count| Sample { asked_us, answered_us, count }));
    }

    /// Returns the bounds from the shortest recent window in which they meet, or else from the longest.
    pub(super) fn heard(&self, peers: usize) -> Option<PeersHeard> {
        let now = self.samples.back()?;
        let KeepaliveCount { per_round, period_us, .. } = now.count;
        let mut heard = PeersHeard { at_least: 0, at_most: peers, within: ClusterDuration::ZERO };
        for then in self.samples.iter().rev().skip(1) {
            let longest_us = now.answered_us.saturating_sub(then.asked_us).max(1);
            let shortest_us = now.asked_us.saturating_sub(then.answered_us);
            let received = now.count.received.checked_sub(then.count.received)?;
            let most_of_one = per_round * longest_us.div_ceil(period_us);
            let periods = shortest_us.saturating_sub(LATENESS_US) / period_us;

            let at_most = if periods < PERIODS_MIN { peers } else { (received / (per_round * periods)) as usize };
            let at_least = (received.div_ceil(most_of_one) as usize).min(peers);
            let within = ClusterDuration::from_micros(now.answered_us.saturating_sub(then.answered_us));
            heard = PeersHeard { at_least, at_most: at_most.clamp(at_least, peers), within };
            if heard.at_least == heard.at_most {
                break;
            }
        }
        Some(heard)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::rng::Rng;

    const PERIOD_US: u64 = 1_666_666;

    #[test]
    fn bounds_hold_whatever_the_phases_and_meet_in_time() {
        for seed in 0..2_000 {
            let mut rng = Rng::new(seed);
            let peers = 2 + rng.below(3) as usize;
            let sending = peers - rng.below(2) as usize;
            let phases: Vec<_> = (0..2 * sending).map(|_| rng.below(PERIOD_US)).collect();
            let interval_us = [800_000, 2_500_000, 5_000_000][rng.below(3) as usize];

            let mut keepalives = Keepalives::default();
            let mut has_met = false;
            for at_us in (0..=KEPT_US).step_by(interval_us) {
                let received = phases.iter().map(|phase| (at_us + phase) / PERIOD_US).sum();
                keepalives.add(at_us, at_us, Some(KeepaliveCount { received, per_round: 2, period_us: PERIOD_US }));
                let heard = keepalives.heard(peers).unwrap();
                assert!((heard.at_least..=heard.at_most).contains(&sending), "seed {seed}: {heard:?} of {sending}");
                has_met |= heard.at_least == heard.at_most && at_us <= 10_000_000;
            }
            assert!(has_met, "seed {seed}: {sending} of {peers}, every {interval_us} us");
        }
    }

    #[test]
    fn bounds_hold_however_slowly_the_member_replies() {
        for seed in 0..2_000 {
            let mut rng = Rng::new(seed);
            let sending = 1 + rng.below(2) as usize;
            let phases: Vec<_> = (0..2 * sending).map(|_| rng.below(PERIOD_US)).collect();

            let mut keepalives = Keepalives::default();
            let mut asked_us = 0;
            while asked_us < KEPT_US {
                let took_us = if rng.below(4) == 0 { 1 + rng.below(2_000_000) } else { 5_000 };
                let read_us = asked_us + rng.below(took_us);
                let received = phases.iter().map(|phase| (read_us + phase) / PERIOD_US).sum();
                let count = KeepaliveCount { received, per_round: 2, period_us: PERIOD_US };
                keepalives.add(asked_us, asked_us + took_us, Some(count));

                let heard = keepalives.heard(2).unwrap();
                assert!((heard.at_least..=heard.at_most).contains(&sending), "seed {seed}: {heard:?} of {sending}");
                asked_us += took_us.max(800_000);
            }
        }
    }
}
