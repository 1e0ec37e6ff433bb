//! Which configuration is in force (paper §6; thesis 4.1).
//!
//! A server uses the newest configuration in its log, whether or not it is committed. So the configuration is a function of
//! the log: it changes when an entry with a new one is appended, and goes back when that entry is truncated.
//!
//! Kept true: there is always one in force; the one at any applied index is known, for snapshots.
//! Not here: majorities (`configuration.rs`), changing the members (`membership.rs`).

use super::configuration::Configuration;
use super::entry::Entry;
use super::message::SnapshotMeta;
use super::types::{Index, NodeId};
use crate::util::mutants::mutant;

/// The configurations along the log, oldest first.
#[derive(Clone, Debug)]
pub(super) struct Members {
    /// The one before the first entry that may still be truncated or be part of a snapshot.
    oldest: Configuration,
    newer: Vec<Configuration>,
}

impl Members {
    /// Those of a node that starts. `first` are the members of the new cluster.
    pub(super) fn recovered(first: &Configuration, snapshot: Option<&SnapshotMeta>, log: &[Entry]) -> Self {
        let covered = snapshot.map_or(Index::ZERO, |meta| meta.last.index);
        let newer = log.iter().filter(|entry| entry.index > covered).filter_map(Configuration::of).collect();
        Self { oldest: snapshot.map_or(first, |meta| &meta.configuration).clone(), newer }
    }

    /// The one in force.
    pub(super) fn current(&self) -> &Configuration {
        self.newer.last().unwrap_or(&self.oldest)
    }

    /// The one in force after the entry at `index`.
    pub(super) fn at(&self, index: Index) -> &Configuration {
        self.newer.iter().rev().find(|newer| newer.index() <= index).unwrap_or(&self.oldest)
    }

    /// Whether `node` may be needed as a leader: it is a voter, or was one before changes that may not be committed. Otherwise a
    /// node with the newest log could neither lead nor let anybody else (thesis 4.2.2).
    pub(super) fn may_lead(&self, node: NodeId, commit: Index) -> bool {
        let committed = self.at(commit);
        let later = self.newer.iter().filter(|newer| newer.index() > commit);
        std::iter::once(committed).chain(later).any(|configuration| configuration.is_voter(node))
    }

    pub(super) fn append(&mut self, configuration: Configuration) {
        self.newer.push(configuration);
    }

    /// The entries from `from` on were removed. Returns whether another configuration is in force now.
    pub(super) fn truncate(&mut self, from: Index) -> bool {
        let before = self.newer.len();
        mutant!("keep_truncated_config", self.newer.retain(|newer| newer.index() < from));
        self.newer.len() != before
    }

    /// Nobody will ask for configurations before `index` any more.
    pub(super) fn forget_before(&mut self, index: Index) {
        self.oldest = self.at(index).clone();
        self.newer.retain(|newer| newer.index() > index);
    }
}
