//! The successors that a node has found, and those that its cluster has outlived.
//! [`standing`](super::standing) has the rules.

use std::collections::{BTreeMap, BTreeSet};
use std::time::UNIX_EPOCH;

use serde::{Deserialize, Serialize};

use crate::model::lineage::Lineage;
use crate::model::provenance::SUPERSEDED_FILE;
use crate::model::succession::{Occupant, Sighting};
use crate::raft::{LogPosition, NodeId};

/// The file with a [`Record`], as JSON.
const RECORD_FILE: &str = "successors";

pub(crate) fn unix_us() -> u64 {
    UNIX_EPOCH.elapsed().unwrap_or_default().as_micros() as u64
}

/// Identifies a successor. Its cluster id is not enough, since a trial and a later restore of the
/// same backup share that.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct SuccessorId {
    pub(super) cluster: u128,
    /// `None` stands for any time, because release 0.8.0 knows only the id.
    pub(super) created_at_us: Option<u64>,
}

impl SuccessorId {
    const fn of(lineage: &Lineage) -> Self {
        Self { cluster: lineage.cluster, created_at_us: Some(lineage.ancestry.created_at_us) }
    }

    pub(super) const fn any_with(cluster: u128) -> Self {
        Self { cluster, created_at_us: None }
    }

    fn covers(self, other: Self) -> bool {
        self == other || self == Self::any_with(other.cluster)
    }
}

/// A successor at the address of a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Found {
    id: SuccessorId,
    address: String,
    member: Option<NodeId>,
    shared: Option<LogPosition>,
}

#[derive(Default, Serialize, Deserialize)]
struct Record {
    /// The successors that hold the node. Once the operator has deleted [`SUPERSEDED_FILE`], they
    /// count as outlived.
    holding: Vec<Found>,
    outlived: BTreeSet<SuccessorId>,
}

/// What has answered a dial.
pub(super) enum Answer<'a> {
    Stranger(&'a Lineage),
    Known(Occupant),
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Successors {
    /// Those that this node has found itself, and that are not outlived yet.
    found: Vec<Found>,
    /// Those that do not hold this node, but may hold another member until they are outlived.
    reported: BTreeSet<SuccessorId>,
    outlived: BTreeSet<SuccessorId>,
    /// What is at the address of each found one now.
    occupants: BTreeMap<(SuccessorId, String), Occupant>,
}

impl Successors {
    /// Reads the files of a data directory, whose text `read` returns.
    pub(crate) fn read(read: impl Fn(&str) -> Option<String>) -> Self {
        let record = read(RECORD_FILE).and_then(|text| serde_json::from_str(&text).ok());
        let Record { holding, outlived } = record.unwrap_or_default();
        let mut successors = Self { found: holding, outlived, ..Self::default() };

        let Some(text) = read(SUPERSEDED_FILE) else {
            successors.outlive_found();
            return successors;
        };

        // Release 0.8.0 wrote only this file. Even an unreadable one holds the node.
        if successors.found.is_empty() {
            let (address, cluster) = text.trim().split_once(' ').unwrap_or_default();
            let id = SuccessorId::any_with(u128::from_str_radix(cluster, 16).unwrap_or(0));
            successors.found.push(Found { id, address: address.to_owned(), member: None, shared: None });
        }
        successors
    }

    /// Returns the name and the text of the files that [`Self::read`] reads, in the order in which
    /// they must be written. `None` means that the file should not exist.
    pub(super) fn files(&self, is_held: bool) -> [(&'static str, Option<String>); 2] {
        let holding = if is_held { self.found.clone() } else { Vec::new() };
        let mark = holding.first().map(|found| format!("{} {:032x}\n", found.address, found.id.cluster));
        let is_empty = holding.is_empty() && self.outlived.is_empty();
        let record = Record { holding, outlived: self.outlived.clone() };
        [(SUPERSEDED_FILE, mark), (RECORD_FILE, if is_empty { None } else { serde_json::to_string(&record).ok() })]
    }

    pub(super) fn has_found_any(&self) -> bool {
        !self.found.is_empty()
    }

    fn is_outlived(&self, id: SuccessorId) -> bool {
        self.outlived.contains(&id) || self.outlived.contains(&SuccessorId::any_with(id.cluster))
    }

    pub(super) const fn outlived(&self) -> &BTreeSet<SuccessorId> {
        &self.outlived
    }

    /// Returns those beside which the cluster has yet to prove that it runs.
    pub(super) fn unproven(&self) -> BTreeSet<SuccessorId> {
        self.found.iter().map(|found| found.id).chain(self.reported.iter().copied()).collect()
    }

    /// Returns when the newest one was created, or zero.
    pub(crate) fn latest_us(&self) -> u64 {
        self.unproven().iter().chain(&self.outlived).filter_map(|id| id.created_at_us).max().unwrap_or(0)
    }

    /// Records that the cluster `theirs` has answered at the address of `member` itself.
    pub(super) fn meet(&mut self, ours: &Lineage, theirs: &Lineage, member: NodeId, address: &str, now_us: u64) {
        let id = SuccessorId::of(theirs);
        if !theirs.succeeds(ours) {
            return;
        }

        // Nothing can have replaced a restore that is starting now, except by a wrong clock.
        let is_from_future = theirs.ancestry.created_at_us > now_us;
        if is_from_future && ours.ancestry.is_unused_restore() && !theirs.descends_from(ours) {
            return self.report([id]);
        }

        let is_known = self.found.iter().any(|found| found.id == id && found.address == address);
        if !is_known && !self.is_outlived(id) {
            let shared = theirs.last_shared_with(ours);
            self.found.push(Found { id, address: address.to_owned(), member: Some(member), shared });
        }
    }

    pub(super) fn record_answer(&mut self, address: &str, answer: &Answer<'_>) {
        for found in self.found.iter().filter(|found| found.address == address) {
            let occupant = match answer {
                Answer::Stranger(theirs) if found.id.covers(SuccessorId::of(theirs)) => Occupant::Successor,
                Answer::Stranger(_) => Occupant::Other,
                Answer::Known(occupant) => *occupant,
            };
            self.occupants.insert((found.id, found.address.clone()), occupant);
        }
    }

    /// Forgets the successors that were found in place of `member`.
    pub(super) fn forget_at(&mut self, member: NodeId) {
        self.found.retain(|found| found.member.is_some_and(|other| other != member));
    }

    pub(super) fn report(&mut self, ids: impl IntoIterator<Item = SuccessorId>) {
        for id in ids {
            if !self.is_outlived(id) {
                self.reported.insert(id);
            }
        }
    }

    pub(super) fn outlive(&mut self, ids: impl IntoIterator<Item = SuccessorId>) {
        for id in ids {
            self.outlived.insert(id);
            self.found.retain(|found| !id.covers(found.id));
            self.reported.retain(|reported| !id.covers(*reported));
        }
    }

    pub(super) fn outlive_found(&mut self) {
        let found: Vec<_> = self.found.iter().map(|found| found.id).collect();
        self.outlive(found);
    }

    /// Returns the found successor that matters most: one that answers, or else the last one found.
    pub(crate) fn sighting(&self) -> Option<Sighting> {
        let sightings = self.found.iter().map(|found| Sighting {
            address: found.address.clone(),
            occupant: self.occupants.get(&(found.id, found.address.clone())).copied().unwrap_or_default(),
            shared: found.shared,
        });
        sightings.max_by_key(|sighting| sighting.occupant == Occupant::Successor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::lineage::Ancestry;

    #[test]
    fn mark_of_0_8_0_that_was_deleted_covers_its_successor_and_no_other() {
        let ours = Lineage { cluster: 0x10, ancestry: Ancestry::default() };
        let successor = |cluster| {
            let ancestors = ours.as_ancestors(LogPosition::new(5, 1));
            Lineage { cluster, ancestry: Ancestry { created_at_us: 100, ancestors, has_had_leader: true } }
        };
        let marked = Successors::read(|name| (name == SUPERSEDED_FILE).then(|| format!("host:1 {:032x}", 0x20)));
        assert!(marked.has_found_any());

        // The node has saved its record, and the operator deletes the mark.
        let [_, (_, record)] = marked.files(true);
        let mut unblocked = Successors::read(|name| if name == RECORD_FILE { record.clone() } else { None });
        unblocked.meet(&ours, &successor(0x20), NodeId(2), "host:1", 200);
        assert!(!unblocked.has_found_any());
        unblocked.meet(&ours, &successor(0x30), NodeId(2), "host:1", 200);
        assert!(unblocked.has_found_any());
    }
}
