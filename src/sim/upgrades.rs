//! Simulates a rolling upgrade, in which some nodes start with an older version and are later
//! restarted with the newest.
//!
//! This happens in one of eight seeds with faults. An older node runs the same code, but announces
//! a lower format version and receives only messages of that version. No node is ever downgraded,
//! and all upgrades are scheduled within the fault phase.

use std::collections::BTreeMap;

use super::fault::DiskFault;
use super::plan::{RunPlan, Stream};
use super::world::{SimEvent, World};
use crate::check::CheckResult;
use crate::node::NodeInput;
use crate::raft::{Envelope, MEMBERS_SINCE, NodeId, Options, SESSIONS_SINCE, VERSION};

impl RunPlan {
    /// Lowers the format versions in a node's options if the node starts with an older version.
    pub(super) fn apply_initial_version(&self, options: &mut Options) {
        if !self.upgrades {
            return;
        }
        let oldest = [1, 1, MEMBERS_SINCE, SESSIONS_SINCE][self.rng(Stream::Upgrades).fork(0).below(4) as usize];
        options.log_version = oldest;
        let mut rng = self.rng(Stream::Upgrades).fork(options.id.0);
        if options.id.0 <= self.nodes && rng.chance(1, 2) {
            options.reads = oldest + rng.below(u64::from(VERSION - oldest)) as u16;
        }
    }
}

impl World<'_> {
    /// Returns whether the cluster started with an older log version.
    fn has_upgrades(&self) -> bool {
        self.hosts.first().is_some_and(|host| host.options.log_version < VERSION)
    }

    /// Schedules the upgrade of each older node at a random time.
    pub(super) fn schedule_upgrades(&mut self) {
        let older = (0..self.hosts.len()).filter(|host| self.hosts[*host].options.reads < VERSION);
        for host in older.collect::<Vec<_>>() {
            let mut rng = self.plan.rng(Stream::Upgrades).fork(1_000 + host as u64);
            self.schedule(rng.below(self.plan.faults_us), SimEvent::Upgrade { host });
        }
    }

    /// Stops a node without losing writes, and restarts it with the newest version.
    pub(super) fn upgrade(&mut self, host: usize) -> CheckResult {
        if self.interventions.is_in_progress() {
            self.schedule(1_000_000, SimEvent::Upgrade { host });
            return Ok(());
        }
        self.trace.line(self.now_us, || format!("{} is upgraded", Self::id(host)));
        self.hosts[host].options.reads = VERSION;
        let down_us = 10_000 + self.timing.below(200_000);
        self.crash_for(host, false, Some(down_us))
    }

    /// Starts a node and connects it to the others.
    pub(super) fn start_node(&mut self, host: usize) -> CheckResult {
        self.boot(host)?;
        if self.healing.stalls(host) {
            self.break_disk(host, DiskFault::Stall);
        }
        self.exchange_versions(host)
    }

    /// Exchanges the supported format versions among all running nodes after one has started.
    fn exchange_versions(&mut self, host: usize) -> CheckResult {
        if !self.has_upgrades() {
            return Ok(());
        }
        self.checker.set_log_version(Self::id(host), self.hosts[host].options.reads);
        let up: Vec<usize> = (0..self.hosts.len()).filter(|host| self.hosts[*host].is_up()).collect();
        let versions: BTreeMap<_, _> =
            up.iter().map(|host| (Self::id(*host), self.hosts[*host].options.reads)).collect();
        for host in up {
            self.send_input(host, NodeInput::Versions(versions.clone()))?;
        }
        Ok(())
    }

    /// Converts a message to the newest version that both ends support. Returns false if the
    /// message has no equivalent in that version.
    pub(super) fn translate(&self, envelope: &mut Envelope) -> bool {
        if !self.has_upgrades() {
            return true;
        }
        let reads = |node: NodeId| self.hosts[node.0 as usize - 1].options.reads;
        match envelope.message.clone().for_version(reads(envelope.from).min(reads(envelope.to))) {
            Some(message) => envelope.message = message,
            None => return false,
        }
        true
    }
}
