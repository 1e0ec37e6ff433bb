//! Where a cluster comes from, and which of two related clusters has replaced the other.
//!
//! `transport/tcp/standing/mod.rs` says what a node does about a successor.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::raft::LogPosition;

/// With more ancestors, an [`Ancestry`] might not fit into a frame of the handshake.
const ANCESTORS_MAX: usize = 16;

/// A cluster from which another one was restored or recovered, directly or not.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ancestor {
    pub cluster: u128,
    /// Its own [`Ancestry::created_at_us`], if known. Restoring one backup twice gives two clusters
    /// with one id, which only this tells apart.
    pub created_at_us: Option<u64>,
    /// The last entry that was taken over from it. Release 0.8.0 did not record that.
    pub last: Option<LogPosition>,
}

/// How a cluster came to be. The default is that of a cluster that was founded empty.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ancestry {
    /// When it was restored or recovered, in microseconds of Unix time.
    pub created_at_us: u64,
    /// Its predecessor comes first. A copy for drills has none.
    pub ancestors: Vec<Ancestor>,
    /// Whether it has had a leader since it was restored or recovered, or is a sole voter.
    pub has_had_leader: bool,
}

impl Ancestry {
    /// The file in a data directory that holds this, as JSON.
    pub(crate) const FILE: &str = "ancestry";

    /// Reads the files of a data directory, whose text `read` returns. Release 0.8.0 wrote only
    /// [`Predecessor::FILE`].
    pub(crate) fn read(read: impl Fn(&str) -> Option<String>) -> Self {
        if let Some(Ok(ancestry)) = read(Self::FILE).as_deref().map(serde_json::from_str) {
            return ancestry;
        }
        Self::of(read(Predecessor::FILE).as_deref().and_then(Predecessor::parse))
    }

    /// Returns the name and the text of the files that [`Self::read`] reads. `None` means that the
    /// file should not exist.
    pub(crate) fn files(&self) -> [(&'static str, Option<String>); 2] {
        let json = if self.is_founded() { None } else { serde_json::to_string(self).ok() };
        [(Predecessor::FILE, self.predecessor().map(|it| it.to_string())), (Self::FILE, json)]
    }

    /// Returns what is known about a cluster that announces no more than its predecessor.
    pub(crate) fn of(predecessor: Option<Predecessor>) -> Self {
        let Some(Predecessor { cluster, replaced_at_us }) = predecessor else { return Self::default() };
        let ancestors = vec![Ancestor { cluster, created_at_us: None, last: None }];
        Self { created_at_us: replaced_at_us, ancestors, has_had_leader: true }
    }

    /// Returns the predecessor to announce. Without a leader, a cluster has no write to protect.
    pub(crate) fn predecessor(&self) -> Option<Predecessor> {
        if !self.has_had_leader {
            return None;
        }
        Some(Predecessor { cluster: self.ancestors.first()?.cluster, replaced_at_us: self.created_at_us })
    }

    pub(crate) const fn is_founded(&self) -> bool {
        self.created_at_us == 0
    }

    /// Whether the cluster was restored, and has had no leader since.
    pub(crate) const fn is_unused_restore(&self) -> bool {
        !self.is_founded() && !self.has_had_leader
    }

    /// Adopts what another member knows. Each member was restored at its own time, and in this way
    /// all come to agree on that of their first leader.
    pub(crate) fn learn_from(&mut self, other: &Self) {
        let rank = |it: &Self| (it.has_had_leader, it.created_at_us, it.ancestors.len());
        if rank(other) > rank(self) && other.ancestors.len() <= ANCESTORS_MAX {
            self.clone_from(other);
        }
    }
}

/// A cluster's id and ancestry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Lineage {
    pub cluster: u128,
    pub ancestry: Ancestry,
}

impl Lineage {
    /// Returns the ancestors of a new cluster that takes over this one's log up to `last`.
    pub(crate) fn as_ancestors(&self, last: LogPosition) -> Vec<Ancestor> {
        // A backup that says nothing about its ancestry may still be of a restored cluster.
        let created_at_us = if self.ancestry.is_founded() { None } else { Some(self.ancestry.created_at_us) };
        let mut ancestors = vec![Ancestor { cluster: self.cluster, created_at_us, last: Some(last) }];
        ancestors.extend(&self.ancestry.ancestors);

        // The founders are the likeliest to be forgotten on some host, so they stay.
        if ancestors.len() > ANCESTORS_MAX {
            ancestors.drain(ANCESTORS_MAX - 1..ancestors.len() - 1);
        }
        ancestors
    }

    /// Whether this cluster has replaced `other`.
    pub(crate) fn succeeds(&self, other: &Self) -> bool {
        // The lowest bit of an id says that the cluster is for drills.
        let is_same_kind = self.cluster & 1 == other.cluster & 1;
        if self.ancestry.predecessor().is_none() || self.cluster == other.cluster || !is_same_kind {
            return false;
        }
        if self.descends_from(other) || other.descends_from(self) {
            return self.descends_from(other);
        }

        // Two restores of one cluster's backups know nothing of each other, so only the clocks are left.
        let shares_name = self.names().any(|name| other.names().any(|theirs| theirs == name));
        shares_name && self.ancestry.created_at_us > other.ancestry.created_at_us
    }

    pub(crate) fn descends_from(&self, other: &Self) -> bool {
        self.ancestor(other).is_some()
    }

    fn ancestor(&self, other: &Self) -> Option<&Ancestor> {
        self.ancestry.ancestors.iter().find(|ancestor| {
            let is_restored_again = ancestor.created_at_us.is_some_and(|at| at < other.ancestry.created_at_us);
            ancestor.cluster == other.cluster && !is_restored_again
        })
    }

    /// Returns the last entry that this cluster has in common with an `older` one, if that is known.
    pub(crate) fn last_shared_with(&self, older: &Self) -> Option<LogPosition> {
        if let Some(ancestor) = self.ancestor(older) {
            return ancestor.last;
        }
        for ours in &self.ancestry.ancestors {
            if let Some(theirs) = older.ancestry.ancestors.iter().find(|theirs| theirs.cluster == ours.cluster) {
                return Some(ours.last?.min(theirs.last?));
            }
        }
        None
    }

    /// The upper half of an id is a hash of the cluster's name.
    fn names(&self) -> impl Iterator<Item = u128> {
        let ancestors = self.ancestry.ancestors.iter().map(|ancestor| ancestor.cluster);
        ancestors.chain([self.cluster]).map(|id| id >> 64)
    }
}

/// The part of an [`Ancestry`] that release 0.8.0 stores and sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Predecessor {
    pub cluster: u128,
    pub replaced_at_us: u64,
}

impl Predecessor {
    /// The file in a data directory that holds this, as `Display` writes it.
    pub(crate) const FILE: &str = "predecessor";

    fn parse(text: &str) -> Option<Self> {
        let (cluster, replaced_at_us) = text.trim().split_once(' ')?;
        Some(Self { cluster: u128::from_str_radix(cluster, 16).ok()?, replaced_at_us: replaced_at_us.parse().ok()? })
    }
}

impl fmt::Display for Predecessor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:032x} {}", self.cluster, self.replaced_at_us)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::transport::tcp::handshake::HELLO_BYTES_MAX;

    fn founded(name: u128) -> Lineage {
        Lineage { cluster: name << 64, ancestry: Ancestry::default() }
    }

    /// The new cluster takes over as many entries as its `number` says.
    fn restored(from: &Lineage, name: u128, number: u64, created_at_us: u64) -> Lineage {
        let ancestors = from.as_ancestors(LogPosition::new(number, 1));
        let ancestry = Ancestry { created_at_us, ancestors, has_had_leader: true };
        Lineage { cluster: name << 64 | u128::from(number) << 1, ancestry }
    }

    fn assert_in_order(family: &[&Lineage]) {
        for (position, one) in family.iter().enumerate() {
            for (other_position, other) in family.iter().enumerate() {
                assert_eq!(one.succeeds(other), position > other_position, "{position} and {other_position}");
            }
        }
    }

    #[test]
    fn each_restored_cluster_succeeds_its_earlier_relatives_and_no_other() {
        let first = founded(1);
        let second = restored(&first, 1, 2, 20);
        let family = [&first, &second, &restored(&second, 1, 3, 30), &restored(&first, 2, 4, 40)];
        assert_in_order(&family);
        for stranger in [founded(9), restored(&founded(9), 9, 5, 25)] {
            assert!(family.iter().all(|one| !one.succeeds(&stranger) && !stranger.succeeds(one)));
        }
    }

    #[test]
    fn descendant_succeeds_whatever_the_clocks_and_the_names() {
        let first = founded(1);
        let second = restored(&first, 2, 2, 900);
        let third = restored(&second, 3, 3, 500);
        assert_in_order(&[&first, &second, &third, &restored(&third, 4, 4, 100)]);
    }

    #[test]
    fn backup_that_is_restored_again_succeeds_what_came_of_its_first_restore() {
        let first = founded(1);
        let recovered = restored(&restored(&first, 1, 2, 20), 1, 3, 30);
        assert_in_order(&[&first, &recovered, &restored(&first, 1, 2, 40)]);
    }

    #[test]
    fn neither_a_restore_without_a_leader_nor_a_copy_for_drills_succeeds() {
        let first = founded(1);
        let mut unused = restored(&first, 1, 2, 20);
        unused.ancestry.has_had_leader = false;
        assert!(!unused.succeeds(&first) && unused.ancestry.predecessor().is_none());

        // Release 0.8.0 recorded a predecessor for such a copy.
        let predecessor = Predecessor { cluster: first.cluster, replaced_at_us: 20 };
        assert!(Lineage { cluster: 2 << 64, ancestry: Ancestry::of(Some(predecessor)) }.succeeds(&first));
        assert!(!Lineage { cluster: 2 << 64 | 1, ancestry: Ancestry::of(Some(predecessor)) }.succeeds(&first));
    }

    #[test]
    fn relatives_share_the_entries_up_to_the_earlier_fork() {
        let first = founded(1);
        let second = restored(&first, 1, 20, 20);
        let third = restored(&second, 1, 30, 30);
        let shared = |newer: &Lineage, older| newer.last_shared_with(older).map(|last| last.index.0);
        assert_eq!([shared(&third, &second), shared(&third, &first)], [Some(30), Some(20)]);
        assert_eq!(shared(&restored(&first, 1, 10, 40), &third), Some(10));
        assert_eq!(shared(&restored(&first, 1, 25, 40), &third), Some(20));
        assert_eq!(shared(&third, &founded(9)), None);
    }

    #[test]
    fn longest_ancestry_has_the_founders_and_fits_in_a_handshake_frame() {
        let first = founded(u128::from(u64::MAX));
        let mut last = first.clone();
        for number in 1..40 {
            last = restored(&last, u128::from(u64::MAX - number), u64::MAX - number, u64::MAX);
        }
        assert!(last.succeeds(&first));
        assert!(crate::util::codec::encode(&last.ancestry).unwrap().len() < HELLO_BYTES_MAX - 200);
    }
}
