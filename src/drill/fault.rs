//! The fault of a step: an operation of the cluster, or many more clients than usual. PURE.
//!
//! Kept true: a fault is written as after `:` in the dashboard; `overload` alone belongs to drills, whose clients it is about.
//! Not here: the grammar of operations (`model/grammar/`), what proves a fault (`proof.rs`).

use crate::model::Operation;
use crate::model::grammar::Grammar;
use crate::util::text::sanitize_str;

/// The first word of an overload.
const OVERLOAD: &str = "overload";

/// So many times the usual clients at most.
const TIMES_MAX: u64 = 50;

/// What is done to a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StepFault {
    /// An operator does this.
    Operation(Operation),
    /// So many times the clients of the drill write, each as fast as it is answered.
    Overload(u64),
}

impl StepFault {
    /// Reads one, with nodes in it.
    pub fn parse(text: &str, grammar: Grammar) -> Result<Self, String> {
        let lower = text.to_ascii_lowercase();
        let Some(times) = lower.trim().strip_prefix(OVERLOAD) else {
            return grammar.parse(text).map(Self::Operation).map_err(|error| error.sentence);
        };
        let times = times.trim().trim_end_matches('x').parse().ok().filter(|times| (2..=TIMES_MAX).contains(times));
        let wrong = || format!("`{}`: write `overload 10x`, from 2x to {TIMES_MAX}x", sanitize_str(text));
        times.map(Self::Overload).ok_or_else(wrong)
    }

    /// As it is written.
    #[must_use]
    pub fn print(&self, grammar: Grammar) -> String {
        match self {
            Self::Operation(operation) => grammar.print(operation),
            Self::Overload(times) => format!("{OVERLOAD} {times}x"),
        }
    }
}
