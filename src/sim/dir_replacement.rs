//! Restarts one node on an older copy of its data directory, or on an empty one.
//!
//! This happens in one of six eligible seeds: those with node faults, more than two nodes and no
//! membership changes. The copy is taken while the node is down. Its peers have since seen a newer
//! start of the node, so their handshakes refuse it permanently, and none of its votes or
//! acknowledgements may count. The handshake uses the real transport's rules ([`PeerStoreRecord`]).
//!
//! The directory is replaced only when every other node has seen the newest start and a majority
//! remains without the node. Nothing can protect a peer that never saw the newest start (see
//! `docs/internals/design-notes.md`).

use super::coverage::Situation;
use super::handshakes::{Handshakes, PeerRecords};
use super::plan::{Profile, RunPlan, Stream};
use super::world::{SimEvent, World};
use crate::check::CheckResult;
use crate::raft::rng::Rng;
use crate::storage::memory::MemoryDisk;
use crate::transport::tcp::PeerStoreRecord;

/// The delay before the replacement is attempted again, in virtual microseconds.
const RETRY_DELAY_US: u64 = 100_000;

/// The plan to replace one data directory.
pub(super) struct DirReplacement {
    rng: Rng,
    victim: usize,
    /// Whether the data directory is wiped rather than replaced by an older copy.
    is_wiped: bool,
    /// An older copy of the victim's disk and peer records.
    copy: Option<(MemoryDisk, PeerRecords)>,
    is_done: bool,
}

impl DirReplacement {
    /// Chooses the victim, or returns `None` if the plan replaces no data directory.
    pub(super) fn new(plan: &RunPlan) -> Option<Self> {
        if !plan.replaces_dir {
            return None;
        }
        let mut rng = plan.rng(Stream::DirReplacement);
        let hosts = plan.all_nodes() as usize;
        Some(Self {
            victim: rng.below(hosts as u64) as usize,
            is_wiped: rng.chance(1, 3),
            copy: None,
            is_done: false,
            rng,
        })
    }

    /// Returns whether this host's data directory was replaced, which makes its node unusable.
    pub(super) fn is_replaced(&self, host: usize) -> bool {
        self.is_done && self.victim == host
    }

    /// Returns whether every peer has seen the victim's latest start, and a replacement directory
    /// is available.
    fn is_ready(&self, Handshakes { records, .. }: &Handshakes) -> bool {
        let newest = records[self.victim].starts.last().copied();
        let mut others = (0..records.len()).filter(|host| *host != self.victim);
        let have_met =
            others.all(|host| records[host].met.get(&self.victim).and_then(PeerStoreRecord::newest) == newest);
        have_met && newest.is_some() && (self.is_wiped || self.copy.is_some())
    }
}

impl RunPlan {
    /// Randomly decides whether a node's data directory is replaced in this run.
    pub(super) fn draw_replaces_dir(rng: &mut Rng, profile: Profile, nodes: u64, spares: u64) -> bool {
        !matches!(profile, Profile::Quiet | Profile::Network) && nodes > 2 && spares == 0 && rng.chance(1, 6)
    }
}

impl World<'_> {
    pub(super) fn schedule_dir_replacement(&mut self) {
        let is_observed = self.is_observed();
        let faults_us = self.plan.faults_us;
        if let Some(copies) = self.dir_replacement.as_mut().filter(|_| !is_observed) {
            let wait_us = copies.rng.below(faults_us);
            self.schedule(wait_us, SimEvent::ReplaceDataDir);
        }
    }

    /// Returns whether this host's data directory was replaced, which makes its node unusable.
    pub(super) fn is_replaced(&self, host: usize) -> bool {
        self.dir_replacement.as_ref().is_some_and(|copies| copies.is_replaced(host))
    }

    /// Records a node's start. May first save a copy of the node's data directory.
    pub(super) fn record_store_start(&mut self, host: usize) {
        let Some(handshakes) = &mut self.handshakes else { return };
        if let Some(copies) = &mut self.dir_replacement
            && host == copies.victim
            && !copies.is_done
            && copies.rng.chance(1, 2)
        {
            copies.copy = Some((self.hosts[host].disk.copy(), handshakes.records[host].clone()));
        }
        handshakes.record_start(host);
    }

    pub(super) fn count_refused_store(&mut self) {
        if let Some(copies) = &self.dir_replacement {
            self.coverage.hit(if copies.is_wiped { Situation::WipedDirRefused } else { Situation::OlderCopyRefused });
        }
    }

    /// Crashes the victim and replaces its data directory, or retries later if that is not yet
    /// safe.
    pub(super) fn replace_data_dir(&mut self) -> CheckResult {
        let Some(copies) = self.dir_replacement.as_ref().filter(|_| !self.healing.has_begun()) else { return Ok(()) };
        let host = copies.victim;
        if !self.handshakes.as_ref().is_some_and(|handshakes| copies.is_ready(handshakes))
            || !self.hosts[host].is_settled()
            || !self.may_damage(host)
        {
            self.schedule(RETRY_DELAY_US, SimEvent::ReplaceDataDir);
            return Ok(());
        }
        let down_us = 10_000 + self.timing.below(200_000);
        self.crash_for(host, true, Some(down_us))?;
        let (Some(copies), Some(handshakes)) = (&mut self.dir_replacement, &mut self.handshakes) else { return Ok(()) };
        copies.is_done = true;
        (self.hosts[host].disk, handshakes.records[host]) =
            copies.copy.take().filter(|_| !copies.is_wiped).unwrap_or_default();
        let description =
            if copies.is_wiped { "an empty data directory" } else { "an older copy of its data directory" };
        self.trace.line(self.now_us, || format!("{} starts again on {description}", Self::id(host)));
        Ok(())
    }
}
