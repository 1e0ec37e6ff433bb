//! The basic types of the protocol (paper §5.1 and Figure 2).
//!
//! These are distinct types, so a term cannot be used as an index. They display as `n3` (a node),
//! `7` (a term or index) and `9@7` (index 9 in term 7).

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

/// Length of a tick in cluster time, in microseconds. All timers of the protocol count in ticks.
pub const TICK_US: u64 = 10_000;

/// Id of a member. It is printed as `n1`, and parsed from `n1` or `1`. Ids are never reused.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct NodeId(pub u64);

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match crate::util::labels::get(self.0) {
            Some(name) => f.pad(&name),
            None if f.width().is_none() && f.precision().is_none() => write!(f, "n{}", self.0),
            None => f.pad(&format!("n{}", self.0)),
        }
    }
}

/// Formats node IDs as a space-separated list, such as `n1 n3`.
#[doc(hidden)]
#[must_use]
pub fn format_node_ids<'a>(nodes: impl IntoIterator<Item = &'a NodeId>) -> String {
    nodes.into_iter().map(ToString::to_string).collect::<Vec<_>>().join(" ")
}

/// An error from parsing a node ID.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("`{0}` is not a node id: use a form such as n1 or 1; ids start at 1")]
pub struct InvalidNodeId(pub String);

impl FromStr for NodeId {
    type Err = InvalidNodeId;

    fn from_str(text: &str) -> Result<Self, InvalidNodeId> {
        let digits = text.strip_prefix(['n', 'N']).unwrap_or(text);
        match digits.parse::<u64>() {
            Ok(number) if number > 0 && digits.bytes().all(|b| b.is_ascii_digit()) => Ok(Self(number)),
            _ => Err(InvalidNodeId(text.to_owned())),
        }
    }
}

macro_rules! counter {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
        pub struct $name(pub u64);

        impl $name {
            /// Zero, which precedes the first real value.
            pub const ZERO: Self = Self(0);

            /// Returns the next value.
            #[must_use]
            pub const fn next(self) -> Self {
                Self(self.0.saturating_add(1))
            }

            /// Returns the previous value, saturating at zero.
            #[must_use]
            pub const fn previous(self) -> Self {
                Self(self.0.saturating_sub(1))
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                fmt::Display::fmt(&self.0, f)
            }
        }
    };
}

counter! {
    /// A period with at most one leader (paper §5.1).
    Term
}
counter! {
    /// The place of an entry in the log; the first entry has index 1 (paper Figure 2).
    Index
}
counter! {
    /// The number of times a node has started. The incremented count is durable before the node
    /// sends its first message.
    Epoch
}

/// Identifies one run of a node, from start to exit. Two copies of a data directory can have the
/// same start count (`epoch`), so a random value tells them apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Incarnation {
    /// The number of times the store has been opened, including this one.
    pub epoch: Epoch,
    /// A random value, generated each time the node starts.
    pub boot: u128,
}

/// A duration in ticks. One tick is 10 ms on the cluster's clock, which may be simulated.
pub type Ticks = u64;

/// An ID that matches a client request to its outcome. IDs may be reused after the node restarts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct Ticket(pub u64);

impl fmt::Display for Ticket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "#{}", self.0)
    }
}

/// Index and term of an entry. Positions are ordered as elections compare logs: by term, then by
/// index (paper §5.4.1).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct LogPosition {
    /// Index of the entry.
    pub index: Index,
    /// Term of the leader that created the entry.
    pub term: Term,
}

impl LogPosition {
    /// The position before the first entry.
    pub const ZERO: Self = Self { index: Index::ZERO, term: Term::ZERO };

    /// Creates a position from an index and a term.
    #[must_use]
    pub const fn new(index: u64, term: u64) -> Self {
        Self { index: Index(index), term: Term(term) }
    }
}

impl PartialOrd for LogPosition {
    fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for LogPosition {
    fn cmp(&self, other: &Self) -> std::cmp::Ordering {
        (self.term, self.index).cmp(&(other.term, other.index))
    }
}

impl fmt::Display for LogPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.index, self.term)
    }
}

/// Identifies a disk write. The caller returns it to the core once the write is durable.
///
/// An index alone is ambiguous because entries can be overwritten. Writes are numbered
/// consecutively from the node's start, and completing one also completes all earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SyncPoint {
    /// The write's sequence number. Numbering starts over when the node restarts.
    pub number: u64,
    /// The node's term when the write was requested.
    pub term: Term,
    /// Last index of the log after the write.
    pub index: Index,
}

/// The current term and vote (paper Figure 2, persistent state). They are written together, and
/// must be durable before a message that depends on them is sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct HardState {
    /// Latest term that the node has seen.
    pub current_term: Term,
    /// Candidate that got the node's vote in that term.
    pub voted_for: Option<NodeId>,
}

/// A 128-bit hash (xxh3) of a log up to an entry, of a snapshot, or of the state machine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Digest(pub u128);

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:08x}", self.0 >> 96)
    }
}

impl Index {
    /// Returns the index as a number, or `None` for zero, which is not the index of any entry.
    pub(crate) fn non_zero(self) -> Option<u64> {
        (self != Self::ZERO).then_some(self.0)
    }
}
