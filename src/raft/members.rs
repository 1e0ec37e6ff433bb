//! Tracks the configurations in the log, and which one is active (paper §6; thesis 4.1).
//!
//! A node uses the latest configuration in its log, whether or not it is committed. The active
//! configuration therefore changes when a configuration entry is appended, and reverts when that
//! entry is truncated. The configuration as of the applied index is also kept, for snapshots.

use super::configuration::Configuration;
use super::entry::Entry;
use super::message::SnapshotMeta;
use super::types::{Index, NodeId};
use crate::util::mutants::mutant;

/// The configurations in the log, oldest first.
#[derive(Clone, Debug)]
pub(super) struct Members {
    /// The oldest configuration still needed. It precedes all entries that a truncation could
    /// remove or a future snapshot could end at.
    oldest: Configuration,
    newer: Vec<Configuration>,
}

impl Members {
    /// Recovers the configurations at startup. `first` is the cluster's initial configuration.
    pub(super) fn recovered(first: &Configuration, snapshot: Option<&SnapshotMeta>, log: &[Entry]) -> Self {
        let covered = snapshot.map_or(Index::ZERO, |meta| meta.last.index);
        let newer = log.iter().filter(|entry| entry.index > covered).filter_map(Configuration::of).collect();
        Self { oldest: snapshot.map_or(first, |meta| &meta.configuration).clone(), newer }
    }

    /// Returns the active configuration.
    pub(super) fn current(&self) -> &Configuration {
        self.newer.last().unwrap_or(&self.oldest)
    }

    /// Returns the configuration that was active after the entry at `index`.
    pub(super) fn at(&self, index: Index) -> &Configuration {
        self.newer.iter().rev().find(|newer| newer.index() <= index).unwrap_or(&self.oldest)
    }

    /// Returns whether `node` may campaign: it is a voter in the last committed configuration or in
    /// any later one. Otherwise a node with the most up-to-date log could block every other
    /// candidate while being unable to lead (thesis 4.2.2).
    pub(super) fn may_lead(&self, node: NodeId, commit: Index) -> bool {
        let committed = self.at(commit);
        let later = self.newer.iter().filter(|newer| newer.index() > commit);
        std::iter::once(committed).chain(later).any(|configuration| configuration.is_voter(node))
    }

    pub(super) fn append(&mut self, configuration: Configuration) {
        self.newer.push(configuration);
    }

    /// Removes the configurations at and after index `from`. Returns whether the active
    /// configuration changed.
    pub(super) fn truncate(&mut self, from: Index) -> bool {
        let before = self.newer.len();
        mutant!("keep_truncated_config", self.newer.retain(|newer| newer.index() < from));
        self.newer.len() != before
    }

    /// Drops the configurations that were superseded at or before `index`.
    pub(super) fn forget_before(&mut self, index: Index) {
        self.oldest = self.at(index).clone();
        self.newer.retain(|newer| newer.index() > index);
    }
}
