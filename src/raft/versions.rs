//! Log versioning, which limits the kinds of entries in the log during a rolling upgrade.
//!
//! A node must stop if it finds an entry of an unknown kind. So a newer kind is appended only after
//! an entry has raised the *log version*, the highest entry version that all members support. The
//! log version is part of the configuration, so snapshots include it and later leaders respect it.
//! It never decreases.
//!
//! Log versions share their numbering with the peer protocol: a node that speaks a protocol version
//! can read that version's entries. The protocol may have newer versions that add no entry kinds.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::configuration::{ChangeRefusal, Configuration};
use super::entry::{Entry, EntryKind};
use super::message::SnapshotMeta;
use super::types::NodeId;
use super::{Raft, RoleState};
use crate::util::mutants::mutant;

/// The highest format version that this build supports for messages, entries and snapshots.
pub const VERSION: u16 = 5;
/// The first log format version that supports membership changes.
pub const MEMBERS_SINCE: u16 = 3;
/// The first log format version that supports client sessions.
pub const SESSIONS_SINCE: u16 = 4;
/// The first log format version in which configurations have a `log_version` field.
pub const LOG_VERSION_SINCE: u16 = 5;

/// What a node knows about the cluster's log format version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogVersion {
    /// The highest log format version that every member supports.
    pub version: u16,
    /// On a leader, the member that blocks a log format upgrade, if any. It is disconnected or runs
    /// an older release.
    pub waits_for: Option<NodeId>,
}

/// The log format versions that peers support, and those that this node's data requires.
#[derive(Clone, Debug, Default)]
pub(super) struct Versions {
    /// The highest log format version that each connected peer supports.
    peers: BTreeMap<NodeId, u16>,
    /// The minimum format version required to read the log. Every member supports this version,
    /// because a leader checks that before appending an entry.
    log: u16,
    /// The minimum format version required to read the state machine's state and all committed
    /// entries.
    state: u16,
}

impl Versions {
    /// Computes the format versions needed to read the log and snapshot that were recovered at
    /// startup.
    pub(super) fn recovered(log: &[Entry], snapshot: Option<&SnapshotMeta>) -> Self {
        let state = snapshot.map_or(1, |meta| meta.configuration.version());
        Self { peers: BTreeMap::new(), log: version_of(log), state }
    }
}

/// Returns the minimum format version required to read `entries`.
pub(super) fn version_of<'a>(entries: impl IntoIterator<Item = &'a Entry>) -> u16 {
    entries.into_iter().map(Entry::version).max().unwrap_or(1)
}

impl Entry {
    /// Returns the minimum format version required to read this entry.
    #[must_use]
    pub fn version(&self) -> u16 {
        match self.kind {
            EntryKind::NoOp | EntryKind::Command => 1,
            EntryKind::Configuration if Configuration::is_versioned(&self.command) => LOG_VERSION_SINCE,
            EntryKind::Configuration => MEMBERS_SINCE,
            EntryKind::Session => SESSIONS_SINCE,
        }
    }
}

impl Configuration {
    /// Returns the minimum format version required to read this configuration.
    #[must_use]
    pub fn version(&self) -> u16 {
        if self.log_version() > 0 {
            LOG_VERSION_SINCE
        } else if self.is_first() {
            1
        } else {
            MEMBERS_SINCE
        }
    }
}

impl Raft {
    /// Returns the highest log format version that all members are known to support. A leader never
    /// appends entries in a newer format.
    #[must_use]
    pub fn log_version(&self) -> u16 {
        let committed = self.members.at(self.commit).log_version();
        committed.max(self.options.log_version).max(self.present_version())
    }

    /// Returns the minimum format version required to read the current log and state machine.
    #[must_use]
    pub fn present_version(&self) -> u16 {
        self.versions.log.max(self.versions.state)
    }

    /// Records that the state machine contains data of log format `version`. Such data is written
    /// only once every member supports that version.
    pub fn has_version(&mut self, version: u16) {
        self.versions.state = self.versions.state.max(version);
    }

    /// Records the format version of entries received from a leader. The leader has already checked
    /// that every member supports that version.
    pub(super) fn record_entry_versions(&mut self, entries: &[Entry]) {
        self.versions.log = self.versions.log.max(version_of(entries));
    }

    /// Recomputes the format version needed to read the log. A truncation can lower it by removing
    /// the entries that used a newer format.
    pub(super) fn recompute_required_version(&mut self) {
        self.versions.log = self.log.version();
    }

    /// Records the highest log format version that each connected peer supports.
    pub(super) fn on_versions(&mut self, peers: BTreeMap<NodeId, u16>) {
        self.versions.peers = peers;
        self.raise_log_version();
    }

    /// Returns `true` if this node is the leader and could upgrade the log format. The caller
    /// should then report the peers' versions with `Input::Versions`.
    #[must_use]
    pub fn wants_versions(&self) -> bool {
        self.is_leader() && self.log_version() < self.options.reads
    }

    /// Returns whether every member supports entries of this kind.
    pub(super) fn may_append(&self, kind: EntryKind) -> bool {
        kind != EntryKind::Session || mutant!("append_unsupported_entry", self.log_version() >= SESSIONS_SINCE, true)
    }

    /// Returns the member whose supported log format version is lowest, and that version. A
    /// disconnected member counts as version zero.
    fn lowest_version_member(&self, members: &[NodeId]) -> Option<(NodeId, u16)> {
        let supported = |node: &NodeId| {
            if *node == self.options.id {
                self.options.reads
            } else {
                self.versions.peers.get(node).copied().unwrap_or_default()
            }
        };
        // On a tie, report this node rather than a peer. A peer's version is negotiated when it
        // connects, and is capped at this node's. The peer may therefore support a newer one.
        members
            .iter()
            .map(|node| (*node, supported(node)))
            .min_by_key(|(node, supported)| (*supported, *node != self.options.id))
    }

    /// Upgrades the log format once all members support a newer version. The leader does this by
    /// appending an entry.
    pub(super) fn raise_log_version(&mut self) {
        let RoleState::Leader(leader) = &self.role else { return };
        if !self.wants_versions() {
            return;
        }
        let current = self.members.current();
        let is_changing = current.is_joint() || current.index() > self.commit || leader.catch_up.is_some();
        let supported = self.lowest_version_member(&current.members()).map_or(0, |(_, supported)| supported);
        if is_changing
            || self.transfer.is_some()
            || !self.has_committed_own_term()
            || supported < LOG_VERSION_SINCE
            || supported <= self.log_version()
        {
            return;
        }
        let next = current.with_log_version(supported, true);
        self.append_configuration(&next);
    }

    /// Checks that the members that stay in the cluster can read the configuration `next`.
    ///
    /// Returns the configuration to append. This is `next`, plus a log format upgrade if the
    /// current format is too old for membership changes.
    pub(super) fn ensure_readable(&self, next: Configuration) -> Result<Configuration, ChangeRefusal> {
        if self.log_version() >= MEMBERS_SINCE {
            return Ok(next);
        }
        let current = self.members.current();
        let mut staying = next.after_joint().members();
        staying.retain(|node| current.is_member(*node));
        match self.lowest_version_member(&staying) {
            Some((node, supported)) if supported < LOG_VERSION_SINCE => Err(ChangeRefusal::Unread(node)),
            lowest_version_member => {
                let supported = lowest_version_member.map_or(self.options.reads, |(_, supported)| supported);
                Ok(next.with_log_version(supported, false))
            }
        }
    }

    pub(super) fn log_version_status(&self) -> LogVersion {
        let version = self.log_version();
        let is_behind = self.is_leader() && version < VERSION;
        let lowest_version_member =
            is_behind.then(|| self.lowest_version_member(&self.members.current().members())).flatten();
        let waits_for = lowest_version_member.filter(|(_, supported)| *supported < VERSION).map(|(node, _)| node);
        LogVersion { version, waits_for }
    }
}
