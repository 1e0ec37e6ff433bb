//! What makes a run, as a line of text.
//!
//! Kept true: a text is taken by the release that made it, and by no other: it may do something else with the same seed.
//! Not here: who carries a run out (`run.rs`).

use std::fmt;
use std::str::FromStr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::model::{Pace, grammar};
use crate::sim::{Limits, Profile, RunPlan};
use crate::util::codec;
use crate::util::text::sanitize_str;

/// Of the encoding below.
const FORMAT: u8 = 3;

/// Something that was asked.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct AskedAt {
    /// Milliseconds of real time since the run began.
    pub(super) at_ms: u64,
    pub(super) line: String,
    /// How long it was allowed to take.
    pub(super) within: Option<Duration>,
}

/// Clients and faults that a seed draws, as `raft-tui sim` runs them.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SeedPlan {
    pub profile: Profile,
    pub limits: Limits,
}

impl SeedPlan {
    pub(super) fn plan(&self, seed: u64) -> RunPlan {
        RunPlan::draw(seed, self.profile, &self.limits)
    }
}

/// What makes a run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RunScript {
    format: u8,
    /// The release of the program.
    program: String,
    pub seed: u64,
    pub nodes: u64,
    /// Cluster time and real time.
    pace: (u32, u32),
    /// Somebody else is at work in it, too.
    pub(super) drawn: Option<SeedPlan>,
    /// What was asked, the earliest first.
    pub(super) asked: Vec<AskedAt>,
    /// Where somebody goes on with it, if not after all that was asked.
    #[serde(skip)]
    from_ms: Option<u64>,
}

/// Why a text is no script for this program.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RunScriptError {
    #[error("invalid replay string: copy the whole line that `raft-tui sim --screen` printed on exit")]
    Unreadable,
    #[error("this run was recorded by release {0}, but this is {here}: replay it with that release", here = env!("CARGO_PKG_VERSION"))]
    OtherRelease(String),
}

impl RunScript {
    /// A run in which nothing was asked yet.
    #[must_use]
    pub fn new(seed: u64, nodes: u64, pace: Pace) -> Self {
        let program = env!("CARGO_PKG_VERSION").to_owned();
        let (pace, asked) = ((pace.cluster, pace.real), Vec::new());
        Self { format: FORMAT, program, seed, nodes, pace, drawn: None, asked, from_ms: None }
    }

    /// The run of a seed, with the clients and faults that it draws.
    #[must_use]
    pub fn of_seed(seed: u64, drawn: SeedPlan, pace: Pace) -> Self {
        let nodes = drawn.plan(seed).nodes;
        Self { drawn: Some(drawn), ..Self::new(seed, nodes, pace) }
    }

    /// The run as it was up to a moment, in real time since its beginning.
    #[must_use]
    pub fn until(mut self, at: Duration) -> Self {
        let from_ms = u64::try_from(at.as_millis()).unwrap_or(u64::MAX);
        self.from_ms = Some(from_ms);
        self.asked.retain(|asked| asked.at_ms < from_ms);
        self
    }

    /// The same cluster, of which this was asked.
    pub(super) fn with(&self, asked: Vec<AskedAt>) -> Self {
        Self { asked, from_ms: None, ..self.clone() }
    }

    /// From when on a console takes part: after all that is in the script, or at the moment that was chosen.
    pub(super) fn live_from_ms(&self) -> u64 {
        self.from_ms.unwrap_or_else(|| self.asked.last().map_or(0, |asked| asked.at_ms + 1))
    }

    /// How fast cluster time runs at first.
    #[must_use]
    pub const fn pace(&self) -> Pace {
        Pace { cluster: self.pace.0, real: self.pace.1 }
    }
}

impl fmt::Display for RunScript {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Numbers and short texts can be encoded.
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
        let is_whole = script.format == FORMAT && script.pace.0 > 0 && script.pace.1 > 0;
        let is_read = script.asked.iter().all(|asked| grammar::parse(&asked.line).is_ok());
        let is_sorted = script.asked.is_sorted_by_key(|asked| asked.at_ms);
        if is_whole && is_read && is_sorted { Ok(script) } else { Err(RunScriptError::Unreadable) }
    }
}
