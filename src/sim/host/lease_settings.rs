//! Keeps lease reads safe when a node restarts with a different election timeout or lease setting.
//!
//! A leader's lease relies on its followers' promise not to vote for some time. Real nodes have two
//! safeguards against changed settings, and both are modeled here:
//! - A leader uses its lease only while every peer that it has connected to has the same settings.
//! - A node stores the duration of its promise. After a restart, it waits that long before voting.

use std::collections::BTreeMap;

use crate::raft::{NodeId, Options, TICK_US, Ticks};

/// Returns how long a node promises its leader not to vote, which is zero without lease reads.
pub(super) const fn promised_ticks(options: &Options) -> Ticks {
    if options.leases { options.election_timeout_ticks } else { 0 }
}

/// The lease settings of a host and of its peers. With lease reads, a node promises its leader not
/// to vote for some time. Each setting is the duration of that promise.
#[derive(Clone, Debug, Default)]
pub(super) struct LeaseSettings {
    /// How long the running node promises not to vote.
    current_ticks: Ticks,
    /// The duration stored on disk for the promise not to vote, and the host's clock time at which
    /// any promise from before the restart expires. From then on, `current_ticks` may replace the
    /// stored duration.
    stored: (Ticks, u64),
    /// How long each peer promises not to vote, as last announced by that peer.
    peer_ticks: BTreeMap<NodeId, Ticks>,
}

impl LeaseSettings {
    /// Records that the node starts at `clock_us`. Before this start, the node may have promised
    /// not to vote. Returns the duration of that promise.
    pub(super) fn start(&mut self, options: &Options, clock_us: u64) -> Ticks {
        let (previous_ticks, _) = self.stored;
        self.current_ticks = promised_ticks(options);
        self.stored = (previous_ticks.max(self.current_ticks), clock_us + previous_ticks * TICK_US);
        self.peer_ticks.clear();
        previous_ticks
    }

    /// Records that the node stops at `clock_us`.
    pub(super) const fn stop(&mut self, clock_us: u64) {
        if clock_us >= self.stored.1 {
            self.stored.0 = self.current_ticks;
        }
    }

    pub(super) const fn current_ticks(&self) -> Ticks {
        self.current_ticks
    }

    pub(super) fn record_peer(&mut self, peer: NodeId, ticks: Ticks) {
        self.peer_ticks.insert(peer, ticks);
    }

    /// Returns whether every known peer has the same lease settings as this node.
    pub(super) fn agree(&self) -> bool {
        self.peer_ticks.values().all(|ticks| *ticks == self.current_ticks)
    }
}
