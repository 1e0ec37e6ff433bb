//! Nodes that restart with another election timeout, or with lease reads turned on or off.
//!
//! Two things protect leases from that in a real node, and both are modeled here. A leader uses its lease only while every peer
//! that it has heard runs with its own settings. A node stores how long it may have promised not to vote, and waits that long
//! after a start.

use std::collections::BTreeMap;

use super::coverage::Situation;
use super::world::World;
use crate::check::CheckResult;
use crate::raft::{NodeId, Options, TICK_US, Ticks};

/// How long a node promises its leader not to vote; zero without lease reads.
const fn promised_ticks(options: &Options) -> Ticks {
    if options.leases { options.election_timeout_ticks } else { 0 }
}

/// What a host knows of its own settings and those of its peers.
#[derive(Clone, Debug, Default)]
pub(super) struct Settings {
    /// The promise of the running node.
    current_ticks: Ticks,
    /// The stored promise, and the host's clock when it may be replaced by the current one.
    stored: (Ticks, u64),
    /// The promise of each peer when it was last heard.
    heard: BTreeMap<NodeId, Ticks>,
}

impl Settings {
    /// A node starts at `clock_us`. Returns what it may have promised before.
    pub(super) fn start(&mut self, options: &Options, clock_us: u64) -> Ticks {
        let (previous_ticks, _) = self.stored;
        self.current_ticks = promised_ticks(options);
        self.stored = (previous_ticks.max(self.current_ticks), clock_us + previous_ticks * TICK_US);
        self.heard.clear();
        previous_ticks
    }

    /// The node stops at `clock_us`.
    pub(super) const fn stop(&mut self, clock_us: u64) {
        if clock_us >= self.stored.1 {
            self.stored.0 = self.current_ticks;
        }
    }

    /// Whether every peer that the node has heard has its own settings.
    pub(super) fn agree(&self) -> bool {
        self.heard.values().all(|ticks| *ticks == self.current_ticks)
    }
}

impl World<'_> {
    /// Restarts a node with other settings.
    pub(super) fn reconfigure(&mut self, host: usize, timeout_ticks: Ticks, leases: bool, down_us: u64) -> CheckResult {
        let options = &mut self.hosts[host].options;
        let before = promised_ticks(options);
        options.election_timeout_ticks = timeout_ticks;
        // Without leases in the plan, clocks may drift too much for them.
        options.leases = leases && self.plan.options.leases;
        self.coverage.hit_if(Situation::PromiseShortened, promised_ticks(options) < before);
        self.crash_for(host, false, Some(down_us))
    }

    /// A message arrives, so a handshake has told its receiver the sender's settings.
    pub(super) fn hear_settings(&mut self, from: usize, to: usize) {
        if self.plan.options.leases {
            let ticks = self.hosts[from].settings.current_ticks;
            self.hosts[to].settings.heard.insert(Self::id(from), ticks);
        }
    }
}
