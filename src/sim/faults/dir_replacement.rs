//! Restarts one node on an older copy of its data directory, or on an empty one.
//!
//! A run is eligible if it has node faults, more than two nodes and no membership changes. One in
//! six eligible runs has this fault.
//!
//! The copy is taken while the node is down. The node then restarts, and its peers record that
//! start. When the node later runs on the copy, the peers' handshakes detect the rollback and
//! refuse the node permanently. None of its votes or acknowledgements may count. The handshake uses
//! the real transport's rules (`PeerStoreRecord`).
//!
//! The directory is replaced only when every other node has seen the newest start and a majority
//! remains without the node. Nothing can protect a peer that never saw the newest start (see
//! `docs/internals/design.md`).

use crate::raft::rng::Rng;
use crate::sim::context::Context;
use crate::sim::coverage::Situation;
use crate::sim::events::{Action, SimEvent};
use crate::sim::host::{Hosts, node_id};
use crate::sim::network::{Network, PeerRecords};
use crate::sim::plan::{RunPlan, Stream};
use crate::storage::memory::MemoryDisk;

/// The delay before the replacement is attempted again, in virtual microseconds.
const RETRY_DELAY_US: u64 = 100_000;

/// The plan to replace one data directory.
pub(in crate::sim) struct DirReplacement {
    rng: Rng,
    victim: usize,
    /// Whether the data directory is wiped rather than replaced by an older copy.
    is_wiped: bool,
    /// An older copy of the victim's disk and peer records.
    copy: Option<(MemoryDisk, PeerRecords)>,
}

impl DirReplacement {
    /// Chooses the victim, or returns `None` if the plan replaces no data directory.
    pub(in crate::sim) fn new(plan: &RunPlan) -> Option<Self> {
        if !plan.replaces_dir {
            return None;
        }
        let mut rng = plan.rng(Stream::DirReplacement);
        let hosts = plan.all_nodes() as usize;
        Some(Self { victim: rng.below(hosts as u64) as usize, is_wiped: rng.chance(1, 3), copy: None, rng })
    }

    /// Returns the coverage counter for handshakes in which a peer refuses the replaced directory.
    pub(in crate::sim) const fn refusal_situation(&self) -> Situation {
        if self.is_wiped { Situation::WipedDirRefused } else { Situation::OlderCopyRefused }
    }

    pub(in crate::sim) fn schedule(&mut self, ctx: &mut Context<'_>) {
        if !ctx.observer.is_installed {
            ctx.schedule(self.rng.below(ctx.plan.faults_us), SimEvent::ReplaceDataDir);
        }
    }

    /// Sometimes saves a copy of the data directory of a node that is about to start.
    pub(in crate::sim) fn maybe_copy(&mut self, hosts: &Hosts, network: &Network, host: usize) {
        if host == self.victim && self.rng.chance(1, 2) {
            self.copy = Some((hosts[host].disk.copy(), network.handshakes().copy_records(host)));
        }
    }

    /// Returns an action that crashes the node, which must happen before `replace` is called. If
    /// replacing the directory is not yet safe, schedules a retry instead.
    pub(in crate::sim) fn crash_victim(
        &self,
        ctx: &mut Context<'_>,
        hosts: &Hosts,
        network: &Network,
    ) -> Option<Action> {
        if ctx.is_healing() {
            return None;
        }
        let host = self.victim;
        let is_ready = (self.is_wiped || self.copy.is_some())
            && network.handshakes().is_latest_start_known(host)
            && hosts[host].is_up_and_not_installing()
            && hosts.may_damage(ctx, host);
        if !is_ready {
            ctx.schedule(RETRY_DELAY_US, SimEvent::ReplaceDataDir);
            return None;
        }
        Some(Action::Crash { host, power: true, down_us: Some(10_000 + ctx.timing.below(200_000)) })
    }

    /// Replaces the data directory of the crashed node.
    pub(in crate::sim) fn replace(self, ctx: &mut Context<'_>, hosts: &mut Hosts, network: &mut Network) {
        let (disk, records) = self.copy.filter(|_| !self.is_wiped).unwrap_or_default();
        hosts[self.victim].replace_disk(disk);
        network.handshakes_mut().replace_records(self.victim, records);
        let description = if self.is_wiped { "an empty data directory" } else { "an older copy of its data directory" };
        ctx.log(|| format!("{} starts again on {description}", node_id(self.victim)));
    }
}
