//! Encodes a simulation run as a line of text, from which it can be replayed.
//!
//! Only the release that recorded a script accepts it, because another release may behave
//! differently with the same seed.

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::model::{Pace, grammar};
use crate::sim::{EVENTS_MAX, Limits, Profile, RunPlan};
use crate::util::codec;
use crate::util::text::sanitize_str;

/// The version of the script encoding.
const FORMAT: u8 = 3;

/// A recorded operation and the time at which it was submitted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ScriptedOperation {
    /// Milliseconds of real time since the run began.
    pub(super) at_ms: u64,
    pub(super) line: String,
    /// The operation's timeout.
    pub(super) timeout: Option<Duration>,
}

/// The settings for generating clients and faults from a seed, as `raft-tui sim` does.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct SeedPlan {
    pub profile: Profile,
    pub limits: Limits,
}

impl SeedPlan {
    pub(super) fn plan(&self, seed: u64) -> RunPlan {
        RunPlan::draw(seed, self.profile, &self.limits)
    }
}

/// Everything that is needed to replay a simulation run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunScript {
    format: u8,
    /// The release that recorded the script.
    program: String,
    pub seed: u64,
    pub nodes: u64,
    /// The initial ratio of cluster time to real time.
    pace: (u32, u32),
    /// The settings for generated clients and faults, if the run has any.
    pub(super) seed_plan: Option<SeedPlan>,
    /// The user's operations, oldest first.
    pub(super) operations: Vec<ScriptedOperation>,
    /// The time at which the replay stops. `None` replays all operations.
    #[serde(skip)]
    from_ms: Option<u64>,
}

/// An error from parsing a replay script.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RunScriptError {
    #[error("invalid replay string: copy the whole line that `raft-tui sim --screen` printed on exit")]
    Unreadable,
    #[error("this run was recorded by release {0}, but this is {here}: replay it with that release", here = env!("CARGO_PKG_VERSION"))]
    OtherRelease(String),
}

impl RunScript {
    /// Creates a script with no operations.
    #[must_use]
    pub fn new(seed: u64, nodes: u64, pace: Pace) -> Self {
        let program = env!("CARGO_PKG_VERSION").to_owned();
        let pace = (pace.cluster, pace.real);
        let operations = Vec::new();
        Self { format: FORMAT, program, seed, nodes, pace, seed_plan: None, operations, from_ms: None }
    }

    /// Creates a script whose clients and faults are generated from the seed.
    pub(crate) fn from_seed(seed: u64, seed_plan: SeedPlan, pace: Pace) -> Self {
        let nodes = seed_plan.plan(seed).nodes;
        Self { seed_plan: Some(seed_plan), ..Self::new(seed, nodes, pace) }
    }

    /// Truncates the script at `at`, measured in real time since the run began.
    pub(crate) fn until(mut self, at: Duration) -> Self {
        let from_ms = u64::try_from(at.as_millis()).unwrap_or(u64::MAX);
        self.from_ms = Some(from_ms);
        self.operations.retain(|entry| entry.at_ms < from_ms);
        self
    }

    /// Returns a copy of the script with a different list of operations.
    pub(super) fn with(&self, operations: Vec<ScriptedOperation>) -> Self {
        Self { operations, from_ms: None, ..self.clone() }
    }

    /// Returns the time at which the replay ends and the user takes over.
    pub(super) fn live_from_ms(&self) -> u64 {
        self.from_ms.unwrap_or_else(|| self.operations.last().map_or(0, |entry| entry.at_ms + 1))
    }

    /// Returns the initial speed of cluster time.
    pub(crate) const fn pace(&self) -> Pace {
        Pace { cluster: self.pace.0, real: self.pace.1 }
    }
}

impl fmt::Display for RunScript {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Encoding cannot fail, because a script contains only numbers and short strings.
        f.write_str(&codec::base64(&codec::encode(self).unwrap_or_default()))
    }
}

impl FromStr for RunScript {
    type Err = RunScriptError;

    fn from_str(text: &str) -> Result<Self, RunScriptError> {
        let bytes = codec::from_base64(text.trim()).ok_or(RunScriptError::Unreadable)?;
        let script: Self = codec::decode(&bytes).map_err(|_| RunScriptError::Unreadable)?;
        if script.program != env!("CARGO_PKG_VERSION") {
            return Err(RunScriptError::OtherRelease(sanitize_str(&script.program)));
        }
        let events = script.seed_plan.as_ref().and_then(|plan| plan.limits.events);
        let is_valid = script.format == FORMAT && script.pace.0 > 0 && script.pace.1 > 0 && events <= Some(EVENTS_MAX);
        let is_parsable = script.operations.iter().all(|entry| grammar::parse(&entry.line).is_ok());
        let is_sorted = script.operations.is_sorted_by_key(|entry| entry.at_ms);
        if is_valid && is_parsable && is_sorted { Ok(script) } else { Err(RunScriptError::Unreadable) }
    }
}
