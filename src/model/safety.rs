//! The results of the Raft safety checks on a running cluster.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::raft::NodeId;
use crate::util::time::ClusterTime;

/// A safety rule that is checked on a running cluster. The console shows one row per rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum SafetyRule {
    ElectionSafety,
    LeaderAppendOnly,
    LogMatching,
    LeaderCompleteness,
    StateMachineSafety,
    /// State machines that have applied the same entries are equal.
    EqualStates,
    Monotonic,
    Promise,
    /// Writes acknowledged to this console's clients are never lost.
    Durability,
    Linearizability,
    /// No node has halted because of a safety violation that it detected itself.
    #[serde(rename = "OwnChecks")]
    NodeChecks,
}

impl SafetyRule {
    /// All rules, in display order.
    pub const ALL: [Self; 11] = [
        Self::ElectionSafety,
        Self::LeaderAppendOnly,
        Self::LogMatching,
        Self::LeaderCompleteness,
        Self::StateMachineSafety,
        Self::EqualStates,
        Self::Monotonic,
        Self::Promise,
        Self::Durability,
        Self::Linearizability,
        Self::NodeChecks,
    ];

    /// Returns the rule's name, as used in both human-readable and machine-readable output.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::ElectionSafety => "election safety",
            Self::LeaderAppendOnly => "leader append-only",
            Self::LogMatching => "log matching",
            Self::LeaderCompleteness => "leader completeness",
            Self::StateMachineSafety => "state machine safety",
            Self::EqualStates => "equal states",
            Self::Monotonic => "monotonic",
            Self::Promise => "synced before acknowledged",
            Self::Durability => "durability",
            Self::Linearizability => "linearizability",
            Self::NodeChecks => "checks of the nodes",
        }
    }

    /// Returns a short description of the rule.
    pub(crate) const fn description(self) -> &'static str {
        match self {
            Self::ElectionSafety => "each term has at most one leader and one vote per voter",
            Self::LeaderAppendOnly => "leaders only append to their logs",
            Self::LogMatching => "logs that share an entry are identical up to it",
            Self::LeaderCompleteness => "new leaders have all committed entries",
            Self::StateMachineSafety => "all nodes commit the same entries",
            Self::EqualStates => "after the same entry, all nodes have the same state",
            Self::Monotonic => "terms, commit and applied indexes never decrease",
            Self::Promise => "nodes acknowledge only what is on their disks",
            Self::Durability => "no write acknowledged to this console is lost",
            Self::Linearizability => "clients of this console see each other's writes in order",
            Self::NodeChecks => "no node has halted on a safety violation",
        }
    }

    /// Returns whether checking the rule requires node reports, and not only client replies.
    pub(crate) const fn needs_reports(self) -> bool {
        !matches!(self, Self::Linearizability)
    }
}

/// The result of checking a safety rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SafetyVerdict {
    /// The rule has held in every check so far.
    Ok,
    /// The rule was violated. This verdict is permanent.
    Violated {
        /// A one-sentence description of the violation.
        evidence: String,
        /// The node on which the violation was observed, if any.
        node: Option<NodeId>,
        /// The cluster time at which the violation was detected.
        #[serde(rename = "at_us")]
        at: ClusterTime,
    },
    /// There is currently not enough data to check the rule.
    Unknown {
        /// A short description of the missing data.
        #[serde(rename = "why")]
        reason: String,
    },
}

impl SafetyVerdict {
    /// Returns the verdict's name, as used in both human-readable and machine-readable output.
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Ok => "ok",
            Self::Violated { .. } => "violated",
            Self::Unknown { .. } => "unknown",
        }
    }
}

/// The status of one safety rule.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RuleView {
    pub rule: SafetyRule,
    pub verdict: SafetyVerdict,
    /// The number of times that the rule was checked.
    pub checks: u64,
}

/// The results of all safety checks, which show whether the cluster is safe as far as this console
/// can observe.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SafetyView {
    /// The status of each rule. Empty before the first check.
    pub rules: Vec<RuleView>,
    /// Describes any missing data that prevents checking the whole cluster.
    pub missing: Option<String>,
    /// The number of members that are either reporting or known to be stopped.
    pub covered: usize,
    /// The total number of members.
    pub members: usize,
    /// The number of node events that were dropped before they reached the checker, for example
    /// because the console read them too slowly.
    pub missed: u64,
}

impl SafetyView {
    /// Returns the worst verdict across all rules. Rules that have nothing to check yet, such as
    /// linearizability before the first write, are ignored.
    pub(crate) fn verdict(&self) -> SafetyVerdict {
        let violated = self.violations().next().map(|rule| rule.verdict.clone());
        let unknown = || {
            let reason = self
                .missing
                .clone()
                .or_else(|| (self.checks() == 0).then(|| "no node has reported its term".to_owned()));
            reason.map(|reason| SafetyVerdict::Unknown { reason })
        };
        violated.or_else(unknown).unwrap_or(SafetyVerdict::Ok)
    }

    /// Returns the rules that were violated.
    pub(crate) fn violations(&self) -> impl Iterator<Item = &RuleView> {
        self.rules.iter().filter(|rule| matches!(rule.verdict, SafetyVerdict::Violated { .. }))
    }

    /// Returns the total number of checks across all rules.
    pub(crate) fn checks(&self) -> u64 {
        self.rules.iter().map(|rule| rule.checks).fold(0, u64::saturating_add)
    }
}

/// Formats a verdict as, for example, `ok`, `VIOLATED: n1 and n3 both lead term 4` or
/// `unknown: no reports from n5 for 12s`.
impl fmt::Display for SafetyVerdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ok => f.write_str("ok"),
            Self::Violated { evidence, .. } => write!(f, "VIOLATED: {evidence}"),
            Self::Unknown { reason } => write!(f, "unknown: {reason}"),
        }
    }
}
