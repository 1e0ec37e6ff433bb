//! A folder that is not what it was: one node starts on an older copy of its folder, or on an empty one.
//!
//! In one seed of six that has faults and does not change members. The copy was made while the node was down. By then the others
//! have met a newer start of it, so their handshakes refuse it for good: nothing that it votes or acknowledges may count. The
//! rules of the handshake are those of the wire ([`MetStore`]).
//!
//! Kept true: this happens only when every other node has met the newest start, and a majority can do without the node.
//! Not here: the handshake (`transport/tcp/`); a peer that never met the newest start, which nothing can protect
//! (`docs/internals/design-notes.md`).

use super::coverage::Situation;
use super::handshakes::{Handshakes, PeerRecords};
use super::plan::{Profile, RunPlan, Stream};
use super::world::{SimEvent, World};
use crate::check::CheckResult;
use crate::raft::rng::Rng;
use crate::storage::memory::MemoryDisk;
use crate::transport::tcp::MetStore;

/// Virtual time until it is tried again, in microseconds.
const AGAIN_US: u64 = 100_000;

/// The plan to replace one data directory.
pub(super) struct Copies {
    rng: Rng,
    victim: usize,
    /// The folder is emptied, not replaced by a copy.
    is_wiped: bool,
    /// An older copy of the victim's folder, with its disk.
    copy: Option<(MemoryDisk, PeerRecords)>,
    is_done: bool,
}

impl Copies {
    /// For a run whose plan has it.
    pub(super) fn new(plan: &RunPlan) -> Option<Self> {
        if !plan.copies {
            return None;
        }
        let mut rng = plan.rng(Stream::Copies);
        let hosts = plan.all_nodes() as usize;
        Some(Self {
            victim: rng.below(hosts as u64) as usize,
            is_wiped: rng.chance(1, 3),
            copy: None,
            is_done: false,
            rng,
        })
    }

    /// Whether the folder of this host was replaced: nobody counts on its node any more.
    pub(super) fn is_replaced(&self, host: usize) -> bool {
        self.is_done && self.victim == host
    }

    /// Whether all others have met the victim's current start, and a replacement exists.
    fn is_ready(&self, Handshakes { records, .. }: &Handshakes) -> bool {
        let newest = records[self.victim].starts.last().copied();
        let mut others = (0..records.len()).filter(|host| *host != self.victim);
        let have_met = others.all(|host| records[host].met.get(&self.victim).and_then(MetStore::newest) == newest);
        have_met && newest.is_some() && (self.is_wiped || self.copy.is_some())
    }
}

impl RunPlan {
    /// Whether the folder of a node is replaced in this run.
    pub(super) fn draw_copies(rng: &mut Rng, profile: Profile, nodes: u64, spares: u64) -> bool {
        !matches!(profile, Profile::Quiet | Profile::Network) && nodes > 2 && spares == 0 && rng.chance(1, 6)
    }
}

impl World<'_> {
    pub(super) fn schedule_folder(&mut self) {
        let is_watched = self.is_observed();
        let faults_us = self.plan.faults_us;
        if let Some(copies) = self.copies.as_mut().filter(|_| !is_watched) {
            let wait_us = copies.rng.below(faults_us);
            self.after(wait_us, SimEvent::Folder);
        }
    }

    /// Whether nobody counts on this host any more, because its folder was replaced.
    pub(super) fn is_replaced(&self, host: usize) -> bool {
        self.copies.as_ref().is_some_and(|copies| copies.is_replaced(host))
    }

    /// Records that a node starts, after possibly copying its data directory.
    pub(super) fn note_start(&mut self, host: usize) {
        let Some(handshakes) = &mut self.handshakes else { return };
        if let Some(copies) = &mut self.copies
            && host == copies.victim
            && !copies.is_done
            && copies.rng.chance(1, 2)
        {
            copies.copy = Some((self.hosts[host].disk.copy(), handshakes.records[host].clone()));
        }
        handshakes.record_start(host);
    }

    pub(super) fn note_refused_store(&mut self) {
        if let Some(copies) = &self.copies {
            self.coverage.hit(if copies.is_wiped {
                Situation::WipedFolderRefused
            } else {
                Situation::OlderCopyRefused
            });
        }
    }

    /// Crashes the node and replaces its folder, if the others can do without it.
    pub(super) fn replace_folder(&mut self) -> CheckResult {
        let Some(copies) = self.copies.as_ref().filter(|_| !self.healing.has_begun()) else { return Ok(()) };
        let host = copies.victim;
        if !self.handshakes.as_ref().is_some_and(|handshakes| copies.is_ready(handshakes))
            || !self.hosts[host].is_settled()
            || !self.may_damage(host)
        {
            self.after(AGAIN_US, SimEvent::Folder);
            return Ok(());
        }
        let down_us = 10_000 + self.timing.below(200_000);
        self.crash_for(host, true, Some(down_us))?;
        let (Some(copies), Some(handshakes)) = (&mut self.copies, &mut self.handshakes) else { return Ok(()) };
        copies.is_done = true;
        (self.hosts[host].disk, handshakes.records[host]) =
            copies.copy.take().filter(|_| !copies.is_wiped).unwrap_or_default();
        let what = if copies.is_wiped { "an empty data directory" } else { "an older copy of its data directory" };
        self.trace.line(self.now_us, || format!("{} starts again on {what}", Self::id(host)));
        Ok(())
    }
}
