//! What a node tells its peers of itself besides who it is, in [`PeerHello::more`](super::handshake::PeerHello::more).
//!
//! A list of numbered parts, so that each version can add some: a reader skips what it does not know, and what it cannot
//! decode.
//!
//! Kept true: no part decides alone whether a peer is who it claims to be; a hello with all of them fits its frame.
//! Not here: what follows from them (`incarnation.rs`, `peer.rs`).

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::raft::{Configuration, Epoch, Incarnation, Index, NodeId};
use crate::util::codec;
use crate::util::text::sanitize_str;

/// Numbers of the parts. They are never used for anything else.
const INCARNATIONS: u8 = 1;
const SETTINGS: u8 = 2;
const PROGRAM: u8 = 3;
const MEMBERSHIP: u8 = 4;
const LISTENS: u8 = 5;
const VIOLATION: u8 = 6;
const HALTED: u8 = 7;
const COMMITTED_MEMBERS: u8 = 8;

/// So much of the evidence of a violation is told, in bytes.
const VIOLATION_BYTES_MAX: usize = 160;

/// The same for the reason of any other halt.
const HALTED_BYTES_MAX: usize = 240;

/// Longest encoded form, in bytes: the longest hello has room for it.
const BYTES_MAX: usize = 560;

/// A start of a store, with the lower half of a quarter of its random number: enough to tell two starts apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct ShortIncarnation(Epoch, u32);

impl ShortIncarnation {
    const fn of(incarnation: Incarnation) -> Self {
        Self(incarnation.epoch, incarnation.boot as u32)
    }
}

/// By what a node is a member.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Membership {
    /// Index of the newest configuration in its log; zero for the members that the cluster started with.
    pub index: Index,
    /// Where it listens to its peers, `host:port`.
    pub address: String,
}

/// The ids in a configuration, without its roles and addresses.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberIds {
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

/// What a node tells of itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct About {
    /// The last starts of its store, oldest first.
    incarnations: Vec<ShortIncarnation>,
    /// Settings that should be the same on all nodes, by name.
    pub settings: Vec<(String, String)>,
    /// Version of the program.
    pub program: String,
    /// `None`: it is no member as far as it knows, or runs a version that does not tell it.
    pub membership: Option<Membership>,
    /// The address that its peer port is bound to, which may differ from the one in `membership`.
    pub listens: Option<String>,
    /// The evidence, if it has halted on a safety violation.
    pub violation: Option<String>,
    /// The reason, if it has halted for another cause.
    pub halted: Option<String>,
    /// The newest membership that it knows to be committed.
    pub committed_members: Option<MemberIds>,
}

impl About {
    /// With these starts, oldest first.
    #[must_use]
    pub fn new(incarnations: &[Incarnation], settings: Vec<(String, String)>, program: String) -> Self {
        Self {
            incarnations: incarnations.iter().copied().map(ShortIncarnation::of).collect(),
            settings,
            program,
            ..Self::default()
        }
    }

    /// The same of a node with this membership.
    #[must_use]
    pub fn with(&self, membership: Option<Membership>) -> Self {
        Self { membership, ..self.clone() }
    }

    /// Whether the store had another start than `incarnation` in the same epoch: it is a copy, and `incarnation` was
    /// that of another one.
    #[must_use]
    pub fn contradicts(&self, incarnation: Incarnation) -> bool {
        let known = ShortIncarnation::of(incarnation);
        self.incarnations.iter().any(|ShortIncarnation(epoch, boot)| *epoch == known.0 && *boot != known.1)
    }

    /// A sentence for each setting that `peer`, who told this, has other than `ours`.
    pub(super) fn settings_that_differ(&self, ours: &Self, peer: NodeId) -> Vec<String> {
        let differs = |(name, theirs): &(String, String)| {
            let (_, ours) = ours.settings.iter().find(|(known, ours)| known == name && ours != theirs)?;
            let (name, theirs) = (sanitize_str(name), sanitize_str(theirs));
            Some(format!("{peer} runs with {name} {theirs}, this node with {ours}: use the same value on all nodes"))
        };
        self.settings.iter().filter_map(differs).collect()
    }

    /// As it stands in a hello; parts that do not fit are left out, the last ones first.
    #[must_use]
    pub fn encode(&self) -> Bytes {
        let mut parts = Vec::new();
        let mut bytes = Vec::new();
        let violation = self.violation.as_ref().and_then(|why| why.get(..why.floor_char_boundary(VIOLATION_BYTES_MAX)));
        let halted = self.halted.as_ref().and_then(|why| why.get(..why.floor_char_boundary(HALTED_BYTES_MAX)));
        let all = [
            (INCARNATIONS, Some(codec::encode(&self.incarnations))),
            (MEMBERSHIP, Some(codec::encode(&self.membership))),
            (VIOLATION, violation.map(|why| codec::encode(&why))),
            (HALTED, halted.map(|why| codec::encode(&why))),
            (SETTINGS, Some(codec::encode(&self.settings))),
            (PROGRAM, Some(codec::encode(&self.program))),
            (LISTENS, self.listens.as_ref().map(codec::encode)),
            (COMMITTED_MEMBERS, self.committed_members.as_ref().map(codec::encode)),
        ];
        for (number, part) in all {
            let Some(Ok(part)) = part else { continue };
            parts.push((number, part));
            match codec::encode(&parts) {
                Ok(more) if more.len() <= BYTES_MAX => bytes = more,
                Ok(_) | Err(_) => {
                    parts.pop();
                }
            }
        }
        bytes.into()
    }

    /// Reads it from a hello.
    #[must_use]
    pub fn decode(more: &[u8]) -> Self {
        let parts: Vec<(u8, Vec<u8>)> = codec::decode(more).unwrap_or_default();
        let mut about = Self::default();
        for (number, part) in parts {
            match number {
                INCARNATIONS => about.incarnations = codec::decode(&part).unwrap_or_default(),
                SETTINGS => about.settings = codec::decode(&part).unwrap_or_default(),
                PROGRAM => about.program = codec::decode(&part).unwrap_or_default(),
                MEMBERSHIP => about.membership = codec::decode(&part).unwrap_or_default(),
                LISTENS => about.listens = codec::decode(&part).ok(),
                VIOLATION => about.violation = codec::decode(&part).ok(),
                HALTED => about.halted = codec::decode(&part).ok(),
                COMMITTED_MEMBERS => about.committed_members = codec::decode(&part).ok(),
                _ => {}
            }
        }
        about
    }
}

#[cfg(test)]
mod tests {
    use super::{About, BYTES_MAX, Membership};
    use crate::raft::{Epoch, Incarnation, Index};
    use crate::util::codec;

    const fn incarnation(epoch: u64, boot: u128) -> Incarnation {
        Incarnation { epoch: Epoch(epoch), boot }
    }

    #[test]
    fn what_is_told_is_read_and_what_is_unknown_is_skipped() {
        let settings = vec![("--pace".to_owned(), "real".to_owned())];
        let membership = Some(Membership { index: Index(7), address: "127.0.0.1:7101".to_owned() });
        let about = About::new(&[incarnation(1, 10), incarnation(2, 20)], settings, "0.1.0".to_owned());
        let about =
            About { listens: Some("[::]:1".to_owned()), violation: Some("why".to_owned()), ..about.with(membership) };
        assert_eq!(About::decode(&about.encode()), about);
        let mut parts: Vec<(u8, Vec<u8>)> = codec::decode(&about.encode()).unwrap();
        parts.insert(0, (200, vec![1, 2, 3]));
        assert_eq!(About::decode(&codec::encode(&parts).unwrap()), about);
        assert_eq!(About::decode(b"later"), About::default());
        assert_eq!(About::decode(b""), About::default());
    }

    #[test]
    fn a_copy_has_another_start_in_the_same_epoch() {
        let about = About::new(&[incarnation(1, 10), incarnation(3, 30)], Vec::new(), String::new());
        assert!(about.contradicts(incarnation(1, 11)) && !about.contradicts(incarnation(1, 10)));
        assert!(!about.contradicts(incarnation(2, 11)), "it says nothing about that epoch");
    }

    #[test]
    fn what_does_not_fit_is_left_out() {
        let incarnations: Vec<_> = (0..32).map(|epoch| incarnation(u64::MAX - epoch, u128::MAX)).collect();
        let about = About::new(&incarnations, vec![("--x".repeat(100), "y".repeat(200))], "0.1.0".to_owned());
        let encoded = about.encode();
        assert!(encoded.len() <= BYTES_MAX);
        let read = About::decode(&encoded);
        assert_eq!((read.incarnations, read.settings.len(), read.program), (about.incarnations, 0, about.program));
    }
}
