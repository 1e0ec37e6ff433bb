//! Optional node metadata, sent during the handshake in `PeerHello::metadata`.
//!
//! The encoding is a list of tagged fields, so that new releases can add fields. A writer omits
//! fields that would overflow the hello frame. A reader skips any field that it does not know or
//! cannot decode. The metadata alone never establishes a peer's identity.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::model::lineage::Predecessor;
use crate::model::{HaltReason, old_wording};
use crate::raft::{Configuration, Epoch, Incarnation, Index, NodeId};
use crate::util::codec;
use crate::util::text::sanitize_str;

// Each field of an encoded `NodeInfo` is identified by one of these tags. Never reuse a tag.
const INCARNATIONS: u8 = 1;
const SETTINGS: u8 = 2;
const PROGRAM: u8 = 3;
const MEMBERSHIP: u8 = 4;
const LISTENS: u8 = 5;
const VIOLATION: u8 = 6;
const HALTED: u8 = 7;
const COMMITTED_MEMBERS: u8 = 8;
const PREDECESSOR: u8 = 9;
const OUTLIVED: u8 = 10;
const HALT_CAUSE: u8 = 11;

/// The description of a safety violation is truncated to this many bytes.
const VIOLATION_BYTES_MAX: usize = 160;

/// The maximum length of `NodeInfo::halted`, in bytes.
const HALTED_BYTES_MAX: usize = 240;

/// The maximum size of an encoded `NodeInfo`, in bytes. It is small enough that a handshake hello
/// containing it always fits in one frame.
pub(crate) const BYTES_MAX: usize = 560;

/// Identifies one start of a node in few bytes: the start count, and the low 32 bits of the random
/// boot id. That is enough to tell two starts apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct ShortIncarnation(Epoch, u32);

impl ShortIncarnation {
    const fn of(incarnation: Incarnation) -> Self {
        Self(incarnation.epoch, incarnation.boot as u32)
    }
}

/// A node's claim to be a cluster member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Membership {
    /// The index of the newest configuration in the node's log, or zero for the initial members.
    pub index: Index,
    /// The node's peer address, as `host:port`.
    pub address: String,
}

/// The node ids of a configuration's members, without their roles and addresses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct MemberIds {
    members: Vec<NodeId>,
    next_id: NodeId,
}

impl MemberIds {
    pub(crate) fn of(configuration: &Configuration) -> Self {
        Self { members: configuration.members(), next_id: configuration.next_id() }
    }

    pub(super) fn has_removed(&self, node: NodeId) -> bool {
        node < self.next_id && !self.members.contains(&node)
    }
}

/// The metadata that a node sends about itself in a handshake.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct NodeInfo {
    /// The node's most recent runs on its current store, oldest first.
    incarnations: Vec<ShortIncarnation>,
    /// Settings that should be the same on all nodes, by name.
    pub settings: Vec<(String, String)>,
    /// The node's raft-tui version.
    pub program: String,
    /// The node's claim to be a cluster member. It is `None` if the node has never been a member,
    /// or runs a release that does not send this field.
    pub membership: Option<Membership>,
    /// The address that the node's peer port is bound to, which may differ from the one in
    /// `membership`.
    pub listens: Option<String>,
    /// A description of the safety violation that halted the node, if any.
    pub violation: Option<String>,
    /// Why the node has halted, if it has. A safety violation is reported in `violation` instead.
    pub halted: Option<String>,
    pub halt_cause: Option<HaltReason>,
    /// The newest membership that the node knows to be committed.
    pub committed_members: Option<MemberIds>,
    pub predecessor: Option<Predecessor>,
    /// The id of the newest successor beside which the cluster has gone on.
    pub outlived: Option<u128>,
}

impl NodeInfo {
    /// Creates the metadata of a node. `incarnations` must be ordered oldest first.
    pub(crate) fn new(incarnations: &[Incarnation], settings: Vec<(String, String)>, program: String) -> Self {
        Self {
            incarnations: incarnations.iter().copied().map(ShortIncarnation::of).collect(),
            settings,
            program,
            ..Self::default()
        }
    }

    /// Returns a copy with the given membership.
    pub(crate) fn with_membership(&self, membership: Option<Membership>) -> Self {
        Self { membership, ..self.clone() }
    }

    /// Whether the sender's list of its own starts conflicts with `incarnation`, a start of that
    /// node that was seen earlier.
    ///
    /// Each start increments a counter on disk (the epoch) and picks a random boot id. Two boot ids
    /// for one epoch therefore mean that the node was started from two copies of its data
    /// directory.
    pub(crate) fn contradicts(&self, incarnation: Incarnation) -> bool {
        let recorded = ShortIncarnation::of(incarnation);
        self.incarnations.iter().any(|ShortIncarnation(epoch, boot)| *epoch == recorded.0 && *boot != recorded.1)
    }

    /// Compares the settings received from `peer` with `ours`, and returns a warning for each
    /// difference.
    pub(super) fn settings_that_differ(&self, ours: &Self, peer: NodeId) -> Vec<String> {
        let differs = |(name, theirs): &(String, String)| {
            let (_, ours) = ours.settings.iter().find(|(recorded, ours)| recorded == name && ours != theirs)?;
            let name = sanitize_str(name);
            let theirs = sanitize_str(theirs);
            Some(format!("{peer} runs with {name} {theirs}, this node with {ours}: use the same value on all nodes"))
        };
        self.settings.iter().filter_map(differs).collect()
    }

    /// Encodes this metadata for the handshake's hello message. Fields are added in priority order.
    /// A field that would exceed the size limit is skipped.
    pub(crate) fn encode(&self) -> Bytes {
        let mut parts = Vec::new();
        let mut bytes = Vec::new();
        let violation =
            self.violation.as_ref().and_then(|reason| reason.get(..reason.floor_char_boundary(VIOLATION_BYTES_MAX)));
        let halted = self.halted.as_ref().and_then(|reason| reason.get(..reason.floor_char_boundary(HALTED_BYTES_MAX)));
        let all = [
            (INCARNATIONS, Some(codec::encode(&self.incarnations))),
            (MEMBERSHIP, Some(codec::encode(&self.membership))),
            (VIOLATION, violation.map(|reason| codec::encode(&reason))),
            (HALT_CAUSE, self.halt_cause.as_ref().map(codec::encode)),
            (HALTED, halted.map(|reason| codec::encode(&reason))),
            (PREDECESSOR, self.predecessor.as_ref().map(codec::encode)),
            (OUTLIVED, self.outlived.as_ref().map(codec::encode)),
            (SETTINGS, Some(codec::encode(&self.settings))),
            (PROGRAM, Some(codec::encode(&self.program))),
            (LISTENS, self.listens.as_ref().map(codec::encode)),
            (COMMITTED_MEMBERS, self.committed_members.as_ref().map(codec::encode)),
        ];
        for (tag, part) in all {
            let Some(Ok(part)) = part else { continue };
            parts.push((tag, part));
            match codec::encode(&parts) {
                Ok(more) if more.len() <= BYTES_MAX => bytes = more,
                Ok(_) | Err(_) => {
                    parts.pop();
                }
            }
        }
        bytes.into()
    }

    /// Decodes the metadata of a hello, ignoring unknown and malformed parts.
    pub(crate) fn decode(more: &[u8]) -> Self {
        let parts: Vec<(u8, Vec<u8>)> = codec::decode(more).unwrap_or_default();
        let mut info = Self::default();
        for (tag, part) in parts {
            match tag {
                INCARNATIONS => info.incarnations = codec::decode(&part).unwrap_or_default(),
                SETTINGS => info.settings = codec::decode(&part).unwrap_or_default(),
                PROGRAM => info.program = codec::decode(&part).unwrap_or_default(),
                MEMBERSHIP => info.membership = codec::decode(&part).unwrap_or_default(),
                LISTENS => info.listens = codec::decode(&part).ok(),
                VIOLATION => info.violation = codec::decode(&part).ok(),
                HALTED => info.halted = codec::decode(&part).ok(),
                HALT_CAUSE => info.halt_cause = codec::decode(&part).ok(),
                COMMITTED_MEMBERS => info.committed_members = codec::decode(&part).ok(),
                PREDECESSOR => info.predecessor = codec::decode(&part).ok(),
                OUTLIVED => info.outlived = codec::decode(&part).ok(),
                _ => {}
            }
        }

        // Release 0.8.0 sends no cause.
        if let (Some(reason), None) = (&info.halted, info.halt_cause) {
            info.halt_cause = old_wording::cause_of_halt(reason);
        }
        info
    }
}

#[cfg(test)]
mod tests {
    use super::{BYTES_MAX, Membership, NodeInfo};
    use crate::raft::{Epoch, Incarnation, Index};
    use crate::util::codec;

    const fn incarnation(epoch: u64, boot: u128) -> Incarnation {
        Incarnation { epoch: Epoch(epoch), boot }
    }

    #[test]
    fn node_info_round_trips_and_skips_unknown_parts() {
        let settings = vec![("--pace".to_owned(), "real".to_owned())];
        let membership = Some(Membership { index: Index(7), address: "127.0.0.1:7101".to_owned() });
        let info = NodeInfo::new(&[incarnation(1, 10), incarnation(2, 20)], settings, "0.1.0".to_owned());
        let info = NodeInfo {
            listens: Some("[::]:1".to_owned()),
            violation: Some("why".to_owned()),
            ..info.with_membership(membership)
        };
        assert_eq!(NodeInfo::decode(&info.encode()), info);
        let mut parts: Vec<(u8, Vec<u8>)> = codec::decode(&info.encode()).unwrap();
        parts.insert(0, (200, vec![1, 2, 3]));
        assert_eq!(NodeInfo::decode(&codec::encode(&parts).unwrap()), info);
        assert_eq!(NodeInfo::decode(b"later"), NodeInfo::default());
        assert_eq!(NodeInfo::decode(b""), NodeInfo::default());
    }

    #[test]
    fn same_start_count_with_different_boot_id_is_reported_as_conflict() {
        let info = NodeInfo::new(&[incarnation(1, 10), incarnation(3, 30)], Vec::new(), String::new());
        assert!(info.contradicts(incarnation(1, 11)) && !info.contradicts(incarnation(1, 10)));
        assert!(!info.contradicts(incarnation(2, 11)), "an unlisted epoch is no contradiction");
    }

    #[test]
    fn node_info_encoding_drops_settings_that_exceed_size_limit() {
        let incarnations: Vec<_> = (0..32).map(|epoch| incarnation(u64::MAX - epoch, u128::MAX)).collect();
        let info = NodeInfo::new(&incarnations, vec![("--x".repeat(100), "y".repeat(200))], "0.1.0".to_owned());
        let encoded = info.encode();
        assert!(encoded.len() <= BYTES_MAX);
        let read = NodeInfo::decode(&encoded);
        assert_eq!((read.incarnations, read.settings.len(), read.program), (info.incarnations, 0, info.program));
    }
}
