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
use super::plan::{Profile, RunPlan, Stream};
use super::world::{SimEvent, World};
use crate::check::CheckResult;
use crate::raft::rng::Rng;
use crate::raft::{Epoch, Incarnation};
use crate::storage::memory::MemoryDisk;
use crate::transport::tcp::MetStore;

/// Virtual time until it is tried again, in microseconds.
const AGAIN_US: u64 = 100_000;

/// What a folder holds besides log, term and vote.
#[derive(Clone, Debug)]
struct Folder {
    /// Id of the store.
    store: u128,
    /// Its starts, oldest first.
    starts: Vec<Incarnation>,
    /// The other nodes as their newest starts were met, by host.
    met: Vec<MetStore>,
}

impl Folder {
    fn new(store: u128, hosts: usize) -> Self {
        Self { store, starts: Vec::new(), met: vec![MetStore::default(); hosts] }
    }
}

/// Two hosts have shaken hands: their incarnations then, and whether both were admitted.
type Handshake = (u64, u64, bool);

/// Folders of all hosts, in a run that replaces one of them.
pub(super) struct Copies {
    rng: Rng,
    victim: usize,
    /// The folder is emptied, not replaced by a copy.
    is_wiped: bool,
    folders: Vec<Folder>,
    handshakes: Vec<Vec<Option<Handshake>>>,
    /// An older copy of the victim's folder, with its disk.
    copy: Option<(MemoryDisk, Folder)>,
    starts: u128,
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
            folders: (0..hosts).map(|host| Folder::new(host as u128 + 1, hosts)).collect(),
            handshakes: vec![vec![None; hosts]; hosts],
            copy: None,
            starts: 0,
            is_done: false,
            rng,
        })
    }

    /// Whether the folder of this host was replaced: nobody counts on its node any more.
    pub(super) fn is_replaced(&self, host: usize) -> bool {
        self.is_done && self.victim == host
    }

    /// A node is about to start on this disk.
    fn start(&mut self, host: usize, disk: &MemoryDisk) {
        if host == self.victim && !self.is_done && self.rng.chance(1, 2) {
            self.copy = Some((disk.copy(), self.folders[host].clone()));
        }
        self.starts += 1;
        let starts = &mut self.folders[host].starts;
        let epoch = starts.last().map_or(Epoch::ZERO, |last| last.epoch).next();
        starts.push(Incarnation { epoch, boot: self.starts });
    }

    /// Whether both hosts admit each other, in these incarnations.
    fn admits(&mut self, (from, to): (usize, usize), incarnations: (u64, u64)) -> bool {
        if let Some((here, there, admitted)) = self.handshakes[from][to]
            && (here, there) == incarnations
        {
            return admitted;
        }
        let mut meets = |one: usize, other: usize| {
            let Folder { store, starts, .. } = self.folders[other].clone();
            self.folders[one].met[other].meet(store, &starts)
        };
        let admitted = meets(to, from) && meets(from, to);
        self.handshakes[from][to] = Some((incarnations.0, incarnations.1, admitted));
        admitted
    }

    /// Whether all others have met the victim's present start, and there is something to put in place of its folder.
    fn is_ready(&self) -> bool {
        let newest = self.folders[self.victim].starts.last().copied();
        let others = (0..self.folders.len()).filter(|host| *host != self.victim);
        let have_met = others.map(|host| self.folders[host].met[self.victim].newest()).all(|met| met == newest);
        have_met && newest.is_some() && (self.is_wiped || self.copy.is_some())
    }

    /// Replaces the victim's folder; gives the disk.
    fn replace(&mut self) -> MemoryDisk {
        self.is_done = true;
        let hosts = self.folders.len();
        let copy = self.copy.take().filter(|_| !self.is_wiped);
        let (disk, folder) =
            copy.unwrap_or_else(|| (MemoryDisk::new(), Folder::new((self.victim + 1 + hosts) as u128, hosts)));
        self.folders[self.victim] = folder;
        disk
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

    /// A node is about to start.
    pub(super) fn note_start(&mut self, host: usize) {
        if let Some(copies) = &mut self.copies {
            copies.start(host, &self.hosts[host].disk);
        }
    }

    /// Whether a message passes the handshake of its connection.
    pub(super) fn is_admitted(&mut self, from: usize, to: usize) -> bool {
        let incarnations = (self.hosts[from].incarnation, self.hosts[to].incarnation);
        let Some(copies) = &mut self.copies else { return true };
        let admitted = copies.admits((from, to), incarnations);
        if !admitted {
            let mark = if copies.is_wiped { Situation::WipedFolderRefused } else { Situation::OlderCopyRefused };
            self.coverage.hit(mark);
        }
        admitted
    }

    /// Crashes the node and replaces its folder, if the others can do without it.
    pub(super) fn replace_folder(&mut self) -> CheckResult {
        let Some(copies) = self.copies.as_ref().filter(|_| !self.healing.has_begun()) else { return Ok(()) };
        let host = copies.victim;
        if !copies.is_ready() || !self.hosts[host].is_settled() || !self.may_damage(host) {
            self.after(AGAIN_US, SimEvent::Folder);
            return Ok(());
        }
        let down_us = 10_000 + self.timing.below(200_000);
        self.crash_for(host, true, Some(down_us))?;
        let Some(copies) = &mut self.copies else { return Ok(()) };
        self.hosts[host].restore_disk(copies.replace());
        let what = if copies.is_wiped { "an empty data directory" } else { "an older copy of its data directory" };
        self.trace.line(self.now_us, || format!("{} starts again on {what}", Self::id(host)));
        Ok(())
    }
}
