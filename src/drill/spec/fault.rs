//! The fault that a drill step injects.
//!
//! Faults use the same syntax as the dashboard's `:` prompt. Only `overload` is specific to drills.

use crate::model::Operation;
use crate::model::grammar::Grammar;
use crate::util::text::sanitize_str;

const OVERLOAD: &str = "overload";

/// The largest factor by which an overload can multiply the number of clients.
const MAX_OVERLOAD_FACTOR: u64 = 50;

/// A cluster operation or a client overload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum StepFault {
    Operation(Operation),
    /// Multiplies the number of clients by this factor. The extra clients write at full speed.
    Overload(u64),
}

impl StepFault {
    /// Parses a fault in which roles have already been replaced by node ids.
    pub(crate) fn parse(text: &str, grammar: Grammar) -> Result<Self, String> {
        let lower = text.to_ascii_lowercase();
        let Some(factor) = lower.trim().strip_prefix(OVERLOAD) else {
            return grammar.parse(text).map(Self::Operation).map_err(|error| error.message);
        };
        let factor = factor
            .trim()
            .trim_end_matches('x')
            .parse()
            .ok()
            .filter(|factor| (2..=MAX_OVERLOAD_FACTOR).contains(factor));
        let invalid = || format!("`{}`: write `overload 10x`, from 2x to {MAX_OVERLOAD_FACTOR}x", sanitize_str(text));
        factor.map(Self::Overload).ok_or_else(invalid)
    }

    /// Formats the fault in the syntax of a drill file.
    pub(crate) fn print(&self, grammar: Grammar) -> String {
        match self {
            Self::Operation(operation) => grammar.print(operation),
            Self::Overload(factor) => format!("{OVERLOAD} {factor}x"),
        }
    }
}
