//! Checks that a command reported as not applied never takes effect (paper §8). The other two
//! possible outcomes are applied and unknown.
//!
//! A command may be committed at most as often as it was submitted and not refused. A workload's
//! commands are unique, so each is committed at most once. The check runs on both commit and
//! refusal, so whichever comes later detects the violation.

use std::collections::BTreeMap;

use xxhash_rust::xxh3::xxh3_128;

use super::{CheckResult, Property, broken};
use crate::raft::Index;

#[derive(Clone, Copy, Debug, Default)]
struct Counts {
    submitted: u32,
    refused: u32,
    committed: u32,
    at: Index,
}

/// How often each command was submitted, refused and committed, keyed by the command's hash.
#[derive(Clone, Debug, Default)]
pub(super) struct Outcomes {
    commands: BTreeMap<u128, Counts>,
}

impl Outcomes {
    pub(super) fn submitted(&mut self, command: &[u8]) {
        self.commands.entry(xxh3_128(command)).or_default().submitted += 1;
    }

    /// Records that a command was reported as not applied, and checks that it was not committed.
    pub(super) fn refused(&mut self, command: &[u8]) -> CheckResult {
        let counts = self.commands.entry(xxh3_128(command)).or_default();
        counts.refused += 1;
        counts.check()
    }

    pub(super) fn committed(&mut self, index: Index, command: &[u8]) -> CheckResult {
        let counts = self.commands.entry(xxh3_128(command)).or_default();
        counts.committed += 1;
        counts.at = index;
        counts.check()
    }
}

impl Counts {
    fn check(self) -> CheckResult {
        if self.committed + self.refused <= self.submitted {
            return Ok(());
        }
        broken(Property::Outcomes, || {
            format!(
                "the command at {} was submitted {} times, refused {} times and committed {} times",
                self.at, self.submitted, self.refused, self.committed
            )
        })
    }
}
