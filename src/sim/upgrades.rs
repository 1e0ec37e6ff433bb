//! A rolling upgrade: some nodes begin with an older version of the program, and each is started again with the newest.
//!
//! In one seed of eight that has faults. An older program is the same one, but says that it reads less, and is sent nothing else.
//!
//! Kept true: nobody goes back to an older version; when healing begins, all run the newest.
//! Not here: what may be in the log meanwhile (`raft/versions.rs`).

use std::collections::BTreeMap;

use super::fault::DiskFault;
use super::plan::{RunPlan, Stream};
use super::world::{SimEvent, World};
use crate::check::CheckResult;
use crate::node::NodeInput;
use crate::raft::{Envelope, MEMBERS_SINCE, NodeId, Options, SESSIONS_SINCE, VERSION};

impl RunPlan {
    /// Makes the options of a node those of an older program, if it has one at first.
    pub(super) fn may_be_older(&self, options: &mut Options) {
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
    /// Whether some nodes ran an older version at first.
    fn has_upgrades(&self) -> bool {
        self.hosts.first().is_some_and(|host| host.options.log_version < VERSION)
    }

    /// Draws when each older node is upgraded.
    pub(super) fn schedule_upgrades(&mut self) {
        let older = (0..self.hosts.len()).filter(|host| self.hosts[*host].options.reads < VERSION);
        for host in older.collect::<Vec<_>>() {
            let mut rng = self.plan.rng(Stream::Upgrades).fork(1_000 + host as u64);
            self.after(rng.below(self.plan.faults_us), SimEvent::Upgrade { host });
        }
    }

    /// The node ends in order and starts again with the newest version.
    pub(super) fn upgrade(&mut self, host: usize) -> CheckResult {
        if self.interventions.is_watched() {
            self.after(1_000_000, SimEvent::Upgrade { host });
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
        self.greet(host)
    }

    /// A node has started: the others hear what it reads, and it hears what they read.
    fn greet(&mut self, host: usize) -> CheckResult {
        if !self.has_upgrades() {
            return Ok(());
        }
        self.judge.runs(Self::id(host), self.hosts[host].options.reads);
        let up: Vec<usize> = (0..self.hosts.len()).filter(|host| self.hosts[*host].is_up()).collect();
        let read: BTreeMap<_, _> = up.iter().map(|host| (Self::id(*host), self.hosts[*host].options.reads)).collect();
        for host in up {
            self.give(host, NodeInput::Versions(read.clone()))?;
        }
        Ok(())
    }

    /// Whether the receiver of a message can read it. If there are other words for it, it gets those.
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
