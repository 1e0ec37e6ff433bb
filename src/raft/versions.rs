//! Which kinds of entries may be in the log while members run different versions of this program (rolling upgrades).
//!
//! A node that finds an entry of a kind that it does not know has to stop. So a newer kind gets into the log only after an
//! entry has said that every member reads it. That entry raises the *log version*, the newest version of entries that all
//! members read. It is a part of the configuration: so snapshots have it, and every later leader goes by it.
//!
//! Versions are those of the wire between nodes: whoever speaks one reads its entries. The wire may have newer ones, which
//! add nothing to the log.
//!
//! Kept true: the log version never falls; no member reads less.
//! Not here: how nodes tell each other what they read (`transport/tcp/handshake.rs`), what an older peer is sent
//! (`message.rs`).

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::configuration::{ChangeRefusal, Configuration};
use super::entry::{Entry, EntryKind};
use super::message::SnapshotMeta;
use super::types::NodeId;
use super::{Raft, RoleState};
use crate::util::mutants::mutant;

/// The highest supported version of messages, entries and snapshots.
pub const VERSION: u16 = 5;
/// The first version that supports membership changes.
pub const MEMBERS_SINCE: u16 = 3;
/// The first version that supports client sessions.
pub const SESSIONS_SINCE: u16 = 4;
/// The first version that records the log version in configurations.
pub const LOG_VERSION_SINCE: u16 = 5;

/// A node's view of the cluster's log version.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogVersion {
    /// The highest entry version that every member supports.
    pub version: u16,
    /// On a leader, the outdated or disconnected member that blocks a version upgrade, if any.
    pub waits_for: Option<NodeId>,
}

/// What a node knows of versions besides what its configuration says.
#[derive(Clone, Debug, Default)]
pub(super) struct Versions {
    /// What the others read, those that are connected.
    heard: BTreeMap<NodeId, u16>,
    /// What it takes to read the entries in the log. Whoever appended them knew that every member reads them.
    log: u16,
    /// What it takes to read the state, and all that was committed.
    state: u16,
}

impl Versions {
    /// Those of a node that starts.
    pub(super) fn recovered(log: &[Entry], snapshot: Option<&SnapshotMeta>) -> Self {
        let state = snapshot.map_or(1, |meta| meta.configuration.version());
        Self { heard: BTreeMap::new(), log: version_of(log), state }
    }
}

/// The version that it takes to read these entries.
pub(super) fn version_of<'a>(entries: impl IntoIterator<Item = &'a Entry>) -> u16 {
    entries.into_iter().map(Entry::version).max().unwrap_or(1)
}

impl Entry {
    /// Returns the minimum version required to read this value.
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
    /// Returns the minimum version required to read this value.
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
    /// Returns the highest entry version that all members are known to support. A leader never
    /// appends newer entries.
    #[must_use]
    pub fn log_version(&self) -> u16 {
        let decided = self.members.at(self.commit).log_version();
        decided.max(self.options.log_version).max(self.present_version())
    }

    /// Returns the minimum version required to read the current log and state.
    #[must_use]
    pub fn present_version(&self) -> u16 {
        self.versions.log.max(self.versions.state)
    }

    /// Records that the state already requires this version, so every member supports it.
    pub fn has_version(&mut self, version: u16) {
        self.versions.state = self.versions.state.max(version);
    }

    /// Entries were received. Their leader knew that every member reads them.
    pub(super) fn note_version(&mut self, entries: &[Entry]) {
        self.versions.log = self.versions.log.max(version_of(entries));
    }

    /// Entries were removed from the end of the log: perhaps all of a newer kind.
    pub(super) fn recount_version(&mut self) {
        self.versions.log = self.log.version();
    }

    /// What the others read, those that are connected.
    pub(super) fn on_versions(&mut self, heard: BTreeMap<NodeId, u16>) {
        self.versions.heard = heard;
        self.raise_log_version();
    }

    /// Returns `true` if this node is the leader and supports a version above the log version.
    #[must_use]
    pub fn wants_versions(&self) -> bool {
        self.is_leader() && self.log_version() < self.options.reads
    }

    /// Whether every member reads entries of this kind.
    pub(super) fn may_append(&self, kind: EntryKind) -> bool {
        kind != EntryKind::Session || mutant!("append_unsupported_entry", self.log_version() >= SESSIONS_SINCE, true)
    }

    /// Which of these members reads least, and how much that is; one that is not connected may read nothing.
    fn least(&self, members: &[NodeId]) -> Option<(NodeId, u16)> {
        let reads = |node: &NodeId| {
            if *node == self.options.id {
                self.options.reads
            } else {
                self.versions.heard.get(node).copied().unwrap_or_default()
            }
        };
        // What another one and this node speak together says nothing of the other one if this node is the older.
        members.iter().map(|node| (*node, reads(node))).min_by_key(|(node, reads)| (*reads, *node != self.options.id))
    }

    /// On a leader: appends the entry that raises the log version, once all members read a newer one.
    pub(super) fn raise_log_version(&mut self) {
        let RoleState::Leader(leader) = &self.role else { return };
        if !self.wants_versions() {
            return;
        }
        let current = self.members.current();
        let changes = current.is_joint() || current.index() > self.commit || leader.catch_up.is_some();
        let reads = self.least(&current.members()).map_or(0, |(_, reads)| reads);
        if changes
            || self.transfer.is_some()
            || !self.has_committed_own_term()
            || reads < LOG_VERSION_SINCE
            || reads <= self.log_version()
        {
            return;
        }
        let next = current.with_log_version(reads, true);
        self.append_configuration(&next);
    }

    /// A configuration as the members can read it. Where the log version is too old for it, it raises that itself: whoever
    /// leaves with it need not read it.
    pub(super) fn readable(&self, next: Configuration) -> Result<Configuration, ChangeRefusal> {
        if self.log_version() >= MEMBERS_SINCE {
            return Ok(next);
        }
        let current = self.members.current();
        let mut staying = next.after_joint().members();
        staying.retain(|node| current.is_member(*node));
        match self.least(&staying) {
            Some((node, reads)) if reads < LOG_VERSION_SINCE => Err(ChangeRefusal::Unread(node)),
            least => {
                let reads = least.map_or(self.options.reads, |(_, reads)| reads);
                Ok(next.with_log_version(reads, false))
            }
        }
    }

    pub(super) fn log_version_status(&self) -> LogVersion {
        let version = self.log_version();
        let is_behind = self.is_leader() && version < VERSION;
        let least = is_behind.then(|| self.least(&self.members.current().members())).flatten();
        let waits_for = least.filter(|(_, reads)| *reads < VERSION).map(|(node, _)| node);
        LogVersion { version, waits_for }
    }
}
