//! Safety checkers for simulated runs, live clusters, traces and client histories (paper Figure 3).
//! This module performs no I/O.
//!
//! - `Checker` checks a simulated run against every [`Property`] that concerns the whole cluster.
//!   It maintains a model of the cluster, built from disk writes, messages and events, and each
//!   call checks only what has changed.
//! - [`live`] checks a running cluster from its status reports.
//! - [`traces`] checks the trace files written by real nodes.
//! - [`clients`] checks a recorded client history for linearizability.
//!
//! Checkers never affect the system that they observe, and the same calls always give the same
//! result. The rules for a single node's behavior and the liveness checks are in the `sim` module.

pub mod history;
mod linearizability;
pub mod live;
mod model;
#[doc(hidden)]
pub mod revisions;
mod rules;
mod runs;
#[cfg(test)]
mod tests;
pub mod trace;
pub mod traces;

use std::fmt;

use crate::model::SafetyRule;

pub use linearizability::{clients, wing_gong};
pub(crate) use model::Checker;
pub(crate) use model::LogBytes;

/// A violated property and the evidence for it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{property}: {evidence}")]
pub struct Violation {
    pub property: Property,
    /// A one-sentence description of the violation.
    pub evidence: String,
}

/// The result of a check, which is an error if a property is violated.
pub(crate) type CheckResult = Result<(), Box<Violation>>;

/// Returns a [`Violation`] of `property` as an error.
pub(crate) fn violation(property: Property, evidence: impl FnOnce() -> String) -> CheckResult {
    Err(Box::new(Violation { property, evidence: evidence() }))
}

/// A property that must hold in every run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Property {
    /// At most one leader is elected in a term.
    ElectionSafety,
    /// A leader never changes or removes entries in its own log.
    LeaderAppendOnly,
    /// If two logs have an entry with the same index and term, they are identical up to it.
    LogMatching,
    /// An entry committed in one term is in the log of every leader of a later term.
    LeaderCompleteness,
    /// All nodes apply the same commands in the same order.
    StateMachineSafety,
    /// A leader only advances its commit index to an entry that is from its own term and is durable
    /// on a majority.
    CommitOnQuorum,
    /// A committed entry is never removed.
    CommittedImmutable,
    /// Terms, commit indexes and applied indexes never decrease.
    Monotonic,
    /// A node's indexes are correctly ordered, for example `applied ≤ commit`.
    Order,
    /// A message is only sent once the state it relies on is durable.
    Promise,
    /// An acknowledged write is on the disks of a majority.
    Durability,
    /// Clients observe a single store with a single order of operations.
    Linearizability,
    /// A local read returns a committed state that the node has applied.
    LocalReads,
    /// A command reported as not applied never takes effect, and no command takes effect twice.
    Outcomes,
    /// A snapshot contains exactly the committed entries up to its last index.
    Snapshots,
    /// The cluster makes progress again once a majority of its nodes can run and communicate.
    Liveness,
    /// Logs, in-flight messages and queues stay within their size limits.
    Bounds,
    /// No assertion fails in a node or its store.
    Assertion,
    /// A node never reports a safety violation that did not happen.
    Evidence,
    /// Corrupted data is always detected.
    Detection,
    /// Membership changes one step at a time, and every node uses the newest configuration in its
    /// log.
    Members,
    /// A session command takes effect once, however often it is sent, and its reply never changes.
    ExactlyOnce,
    /// A node votes, campaigns, changes its term and steps down only when the protocol says so.
    Protocol,
    /// A majority confirms each read and each leader lease. A voter that has confirmed a lease does
    /// not help elect another leader during that lease.
    Confirmation,
    /// Each client request gets exactly one reply, which arrives in time and reports what really
    /// happened.
    Answers,
}

impl Property {
    /// Returns the property's name. The names appear in reports and must not change.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::ElectionSafety => SafetyRule::ElectionSafety.name(),
            Self::LeaderAppendOnly => SafetyRule::LeaderAppendOnly.name(),
            Self::LogMatching => SafetyRule::LogMatching.name(),
            Self::LeaderCompleteness => SafetyRule::LeaderCompleteness.name(),
            Self::StateMachineSafety => SafetyRule::StateMachineSafety.name(),
            Self::CommitOnQuorum => "commit on a durable quorum",
            Self::CommittedImmutable => "committed entries stay",
            Self::Monotonic => SafetyRule::Monotonic.name(),
            Self::Order => "order",
            Self::Promise => "no promise before persistence",
            Self::Durability => SafetyRule::Durability.name(),
            Self::Linearizability => SafetyRule::Linearizability.name(),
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
