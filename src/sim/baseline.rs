//! The baseline conditions of a run: slow disks, long round trips, message loss, a skewed clock and
//! CPU stalls.
//!
//! These conditions are not faults, so they persist after the cluster is healed. A connected
//! majority must still make progress under them, and the liveness check extends its deadlines
//! accordingly. Half of the seeds use the default baseline, where everything takes milliseconds.

use super::plan::Profile;
use super::world::{SimEvent, World};
use crate::raft::NodeId;
use crate::raft::rng::Rng;
use crate::transport::faults::{LinkRule, Links, Rules};

/// The maximum extra latency of a disk write or a round trip, in microseconds.
const MAX_EXTRA_LATENCY_US: u64 = 400_000;

/// Adverse conditions that last for a whole run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Baseline {
    /// The extra latency of a durable write on every disk, in microseconds.
    pub disk_us: u64,
    /// The extra latency of a round trip on every link, in microseconds.
    pub round_trip_us: u64,
    /// The message loss rate, in parts per million.
    pub loss_per_million: u32,
    /// The host with a skewed clock, and its tick length in thousandths of the normal length.
    pub clock: Option<(usize, u64)>,
    /// The maximum duration of an occasional CPU stall, in microseconds.
    pub stall_us: u64,
}

impl Baseline {
    pub(super) fn draw(rng: &mut Rng, profile: Profile, nodes: u64) -> Self {
        if profile == Profile::Quiet || rng.chance(1, 2) {
            return Self::default();
        }
        let mut maybe_draw = |max: u64| if rng.chance(1, 2) { 1 + rng.below(max) } else { 0 };
        let disk_us = maybe_draw(MAX_EXTRA_LATENCY_US);
        let round_trip_us = maybe_draw(MAX_EXTRA_LATENCY_US);
        // A stall must be too short to delay a heartbeat past the election timeout.
        let stall_us = maybe_draw(40_000);
        Self {
            disk_us,
            round_trip_us,
            loss_per_million: if rng.chance(1, 4) { 50_000 } else { 0 },
            clock: rng.chance(1, 4).then(|| (rng.below(nodes) as usize, [800, 1200][rng.below(2) as usize])),
            stall_us,
        }
    }

    /// Returns the extra time needed for `steps` steps of one disk write and one round trip each.
    pub(super) fn slack_us(&self, steps: u64) -> u64 {
        steps * (self.disk_us + self.round_trip_us)
    }

    /// Returns whether the network loses no messages, so that a healthy leader is never deposed.
    pub(super) fn is_lossless(&self) -> bool {
        self.loss_per_million == 0
    }

    /// Returns a host's tick length when no clock fault is active, in thousandths of the normal
    /// length.
    pub(super) fn clock_permille(&self, host: usize) -> u64 {
        self.clock.filter(|(skewed, _)| *skewed == host).map_or(1000, |(_, permille)| permille)
    }

    /// Applies the baseline message loss to the given links, which must have no other rules.
    pub(super) fn apply_loss(&self, rules: &mut Rules, pairs: &[(NodeId, NodeId)]) {
        if self.loss_per_million > 0 {
            for (from, to) in pairs {
                let loss = LinkRule::Loss { per_million: self.loss_per_million };
                rules.set(Links::One { from: *from, to: *to }, loss);
            }
        }
    }
}

impl World<'_> {
    pub(super) fn schedule_cpu_stall(&mut self) {
        if self.plan.baseline.stall_us > 0 {
            let wait_us = 1 + self.timing.below(500_000);
            self.schedule(wait_us, SimEvent::CpuStall);
        }
    }

    /// Briefly pauses a random node, as if it were starved of CPU time.
    pub(super) fn stall_cpu(&mut self) {
        self.schedule_cpu_stall();
        let host = self.timing.below(self.hosts.len() as u64) as usize;
        if !self.hosts[host].is_paused() {
            let stall_us = 1 + self.timing.below(self.plan.baseline.stall_us);
            self.pause(host, stall_us);
        }
    }
}
