//! The verdict of a drill.

use std::fmt;

use serde::Serialize;

/// The result of a drill or a step. The variants are ordered from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum DrillVerdict {
    /// The fault was verified and all expectations were met.
    Held,
    /// The drill is not permitted or not supported on this cluster.
    Refused,
    /// The fault was not verified, the cluster was not steady, or a condition was unknown.
    Inconclusive,
    /// The drill was stopped early, for example by an `abort_if` condition.
    Aborted,
    /// An expectation was not met.
    Broke,
    /// A Raft safety property was violated, or the client history is not linearizable.
    Violated,
}

impl DrillVerdict {
    /// Returns the verdict's name in lowercase.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Held => "held",
            Self::Refused => "refused",
            Self::Inconclusive => "inconclusive",
            Self::Aborted => "aborted",
            Self::Broke => "broke",
            Self::Violated => "violated",
        }
    }
}

impl fmt::Display for DrillVerdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.name().to_uppercase())
    }
}

/// A verdict with its reason.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Finding {
    pub verdict: DrillVerdict,
    pub reason: String,
}

impl Finding {
    pub(crate) fn new(verdict: DrillVerdict, reason: impl Into<String>) -> Self {
        Self { verdict, reason: reason.into() }
    }

    /// Returns the finding with the worse verdict, or `self` if the verdicts are equal.
    pub(crate) fn or_worse(self, other: Self) -> Self {
        if other.verdict > self.verdict { other } else { self }
    }
}
