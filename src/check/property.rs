//! The properties that the checkers verify. Their names appear in reports and must not change.

use std::fmt;

/// A property that must hold in every run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Property {
    /// At most one leader is elected in a term (I1).
    ElectionSafety,
    /// A leader never changes or removes entries in its own log (I2).
    LeaderAppendOnly,
    /// If two logs have an entry with the same index and term, they are identical up to it (I3).
    LogMatching,
    /// Leaders of higher terms have all committed entries (I4).
    LeaderCompleteness,
    /// All nodes apply the same commands in the same order (I5).
    StateMachineSafety,
    /// A leader commits an entry of its own term that is durable on a majority (I6).
    CommitOnQuorum,
    /// A committed entry is never removed (I7).
    CommittedImmutable,
    /// Terms, commit indexes and applied indexes never decrease (I8).
    Monotonic,
    /// A node's indexes are correctly ordered, for example `applied ≤ commit` (I9).
    Order,
    /// A message is only sent once the state it relies on is durable (I10).
    Promise,
    /// An acknowledged write is on the disks of a majority (I11).
    Durability,
    /// Clients observe a single store with a single order of operations (I12, I15).
    Linearizability,
    /// A local read returns a committed state that the node has applied (I15).
    LocalReads,
    /// A command reported as not applied never takes effect, and no command takes effect twice
    /// (I13, I14).
    Outcomes,
    /// A snapshot contains exactly the committed entries up to its last index (I17).
    Snapshots,
    /// The cluster makes progress again once a majority of its nodes can run and communicate (I20).
    Liveness,
    /// Logs, windows and queues stay within their bounds (I21).
    Bounds,
    /// No assertion fails in a node or its store.
    Assertion,
    /// A node never reports a safety violation that did not happen.
    Evidence,
    /// Corrupted data is always detected.
    Detection,
    /// Membership changes one step at a time, and every node uses the newest configuration in its
    /// log (I16).
    Members,
    /// A session command takes effect once, however often it is sent, and its reply never changes
    /// (I13).
    ExactlyOnce,
    /// Every member supports the version of every entry in the log.
    Versions,
    /// A node votes, campaigns, changes its term and steps down only when the protocol says so.
    Protocol,
    /// A majority confirms each read and each leader lease. Voters honor the leases that they have
    /// confirmed.
    Confirmation,
    /// Each request gets exactly one timely and truthful reply.
    Answers,
}

impl Property {
    /// All properties, in the order of their declaration.
    pub const ALL: [Self; 26] = [
        Self::ElectionSafety,
        Self::LeaderAppendOnly,
        Self::LogMatching,
        Self::LeaderCompleteness,
        Self::StateMachineSafety,
        Self::CommitOnQuorum,
        Self::CommittedImmutable,
        Self::Monotonic,
        Self::Order,
        Self::Promise,
        Self::Durability,
        Self::Linearizability,
        Self::LocalReads,
        Self::Outcomes,
        Self::Snapshots,
        Self::Liveness,
        Self::Bounds,
        Self::Assertion,
        Self::Evidence,
        Self::Detection,
        Self::Members,
        Self::ExactlyOnce,
        Self::Versions,
        Self::Protocol,
        Self::Confirmation,
        Self::Answers,
    ];

    /// Returns the property's name, as used in reports.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::ElectionSafety => "election safety",
            Self::LeaderAppendOnly => "leader append-only",
            Self::LogMatching => "log matching",
            Self::LeaderCompleteness => "leader completeness",
            Self::StateMachineSafety => "state machine safety",
            Self::CommitOnQuorum => "commit on a durable quorum",
            Self::CommittedImmutable => "committed entries stay",
            Self::Monotonic => "monotonic",
            Self::Order => "order",
            Self::Promise => "no promise before persistence",
            Self::Durability => "durability",
            Self::Linearizability => "linearizability",
            Self::LocalReads => "local reads",
            Self::Outcomes => "three outcomes",
            Self::Snapshots => "snapshots",
            Self::Liveness => "liveness",
            Self::Bounds => "bounded resources",
            Self::Assertion => "assertion",
            Self::Evidence => "evidence",
            Self::Detection => "damage is noticed",
            Self::Members => "members",
            Self::ExactlyOnce => "exactly once",
            Self::Versions => "every member reads the log",
            Self::Protocol => "protocol rules",
            Self::Confirmation => "confirmed reads and leases",
            Self::Answers => "true answers",
        }
    }
}

impl fmt::Display for Property {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.name())
    }
}
