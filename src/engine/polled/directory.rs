//! Gives the members of one cluster their `NodeId`s, names and addresses.

use std::collections::BTreeMap;

use xxhash_rust::xxh3::xxh3_64;

use super::addresses::MemberAddresses;
use super::reading::ListedMember;
use crate::engine::EngineOptions;
use crate::model::MemberLabel;
use crate::raft::NodeId;
use crate::util::labels::{self, LABELED};
use crate::util::text::{clip, sanitize_str};

/// The maximum number of members that a session tracks, including former members.
const MEMBERS_MAX: usize = 4_096;

/// The maximum display width of a name, which is the length limit of a DNS label.
const NAME_CELLS: usize = 63;

/// The low bits of a `NodeId` hold a hash of the ID that the engine uses for the member. This is
/// the number of those bits. The remaining bits hold a counter, so that `NodeId`s sort in order of
/// discovery.
const HASH_BITS: u32 = 48;

#[derive(Debug, Default)]
pub struct Directory {
    members: BTreeMap<String, (NodeId, MemberLabel)>,
    /// The highest `NodeId` seen in any member list. IDs increase in order of discovery. If a
    /// member with a lower ID is missing from the current list, it has therefore been removed.
    last_listed: Option<NodeId>,
    pub(super) addresses: MemberAddresses,
    /// The newest commit index that a leader has reported.
    pub(super) leader_commit: Option<LeaderCommit>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct LeaderCommit {
    pub(super) group: u64,
    pub(super) index: u64,
    pub(super) read_us: u64,
}

/// Sanitizes a name for display, and replaces separators so that it is one word.
pub(in crate::engine) fn sanitize_name(name: &str) -> String {
    let is_separator = |c: char| c.is_whitespace() || ",/>".contains(c);
    clip(&sanitize_str(&name.replace(is_separator, "_")), NAME_CELLS)
}

impl Directory {
    /// Creates a directory. Members that the console launched itself already have node IDs, such as
    /// `n1`, and are registered under those.
    pub(crate) fn new(options: &EngineOptions) -> Self {
        let entry = |(native_id, id): &(String, NodeId)| {
            (
                native_id.clone(),
                (
                    *id,
                    MemberLabel {
                        name: id.to_string(),
                        native_id: native_id.clone(),
                        pending_address: None,
                        verbatim: None,
                    },
                ),
            )
        };
        Self {
            members: options.launched_members.iter().map(entry).collect(),
            addresses: MemberAddresses::new(options),
            ..Self::default()
        }
    }

    /// Returns a member's `NodeId`, and assigns one if needed. Returns `None` if the directory is
    /// full.
    pub(crate) fn id(&mut self, native_id: &str) -> Option<NodeId> {
        if let Some((id, _)) = self.members.get(native_id) {
            return Some(*id);
        }
        let position = Some(self.members.len()).filter(|position| *position < MEMBERS_MAX)? as u64;
        let id = NodeId(LABELED | position << HASH_BITS | xxh3_64(native_id.as_bytes()) >> (64 - HASH_BITS));
        let verbatim = Some((native_id.to_owned(), String::new()));
        let label = MemberLabel {
            name: sanitize_name(native_id),
            native_id: sanitize_name(native_id),
            pending_address: None,
            verbatim,
        };
        labels::set(id.0, &label.name);
        self.members.insert(native_id.to_owned(), (id, label));
        Some(id)
    }

    /// Returns whether a member has a name that differs from its ID.
    pub(crate) fn is_named(&self, native_id: &str) -> bool {
        self.members.get(native_id).is_some_and(|(_, label)| label.name != label.native_id)
    }

    /// Sets a member's name. Pass `is_shared` if another member has the same name. The first four
    /// characters of `native_id` are then appended to make the name unique.
    pub(crate) fn set_name(&mut self, native_id: &str, name: &str, is_shared: bool) {
        let verbatim = Some((native_id.to_owned(), name.to_owned()));
        let suffix: String = native_id.chars().take(4).collect();
        let name = sanitize_name(&if is_shared { format!("{name}-{suffix}") } else { name.to_owned() });
        self.id(native_id);
        if let Some((id, label)) = self.members.get_mut(native_id).filter(|_| !name.is_empty()) {
            labels::set(id.0, &name);
            label.name = name;
            label.pending_address = None;
            label.verbatim = verbatim;
        }
    }

    /// Whether some member has this name.
    pub(crate) fn has_name(&self, name: &str) -> bool {
        self.members.values().any(|(_, label)| label.name == name)
    }

    /// Registers a member list. New members get their IDs in name order.
    pub(crate) fn register(&mut self, members: &[ListedMember]) {
        let mut sorted: Vec<_> = members.iter().collect();
        // Sort names by length before comparing them, so that `node-10` follows `node-9`.
        sorted.sort_by_key(|member| (member.name.is_empty(), member.name.len(), &member.name));
        for member in sorted {
            let is_shared = !member.name.is_empty() && members.iter().filter(|it| it.name == member.name).count() > 1;
            self.set_name(&member.id, &member.name, is_shared);
            let is_new = member.has_never_started && !self.is_named(&member.id);
            if let Some((_, label)) = self.members.get_mut(&member.id).filter(|_| is_new) {
                label.pending_address = Some(clip(&sanitize_str(&member.peer_address), 2 * NAME_CELLS));
            }
            self.last_listed = self.last_listed.max(self.id(&member.id));
        }
    }

    pub(crate) const fn last_listed(&self) -> Option<NodeId> {
        self.last_listed
    }

    pub(crate) fn label(&self, native_id: &str) -> Option<(NodeId, MemberLabel)> {
        self.members.get(native_id).cloned()
    }
}
