//! The data types for predicted and observed effects of operations. All times are cluster time.

use super::operation::Operation;
use crate::raft::{Index, NodeId, Term};

/// The predicted effect of an operation on writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpectedWrites {
    /// Writes continue under the same leader.
    GoOn,
    /// Writes pause until a new leader commits. The bounds are measured from the operation's start.
    Wait { least_us: u64, most_us: u64 },
    /// Writes stop until the cluster changes again.
    Stop,
    /// The effect is unpredictable because of degraded links or a slow disk.
    Unsure,
}

impl ExpectedWrites {
    /// Returns the name used in JSON output.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::GoOn => "go-on",
            Self::Wait { .. } => "wait",
            Self::Stop => "stop",
            Self::Unsure => "unsure",
        }
    }
}

/// Entries that another leader may overwrite.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AtRisk {
    /// The node that holds the entries.
    pub node: NodeId,
    /// The first and last index at risk, or `None` if no existing entry is at risk.
    pub entries: Option<(Index, Index)>,
    /// Whether the old leader keeps accepting commands until it notices that it has been deposed.
    pub takes_more: bool,
}

/// The predicted effect of an operation.
#[derive(Clone, Debug, PartialEq)]
pub struct Forecast {
    /// The operation, with the target `leader` resolved to a node ID.
    pub operation: Operation,
    /// Whether the nodes are remote, so that their state is known only from their reports.
    pub is_estimate: bool,
    /// The leader and its term before the operation.
    pub leader: Option<(NodeId, Term)>,
    /// The possible leaders after the operation, sorted by ID.
    pub can_lead: Vec<NodeId>,
    /// The members that can still replicate entries after the operation, sorted by ID.
    pub can_commit: Vec<NodeId>,
    pub writes: ExpectedWrites,
    pub at_risk: Option<AtRisk>,
    /// The operation that undoes the fault or restores writes.
    pub remedy: Option<Operation>,
}

/// The observed effect of an operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ObservedOutcome {
    /// The final leader and its term, if a majority followed it.
    pub leader: Option<(NodeId, Term)>,
    /// Whether the cluster could commit entries at the end of the observation.
    pub commits: bool,
    /// The time from the operation until writes resumed or the observation ended.
    pub waited_us: u64,
}

/// Part of a forecast that can be wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ForecastClaim {
    Leader,
    Writes,
}

/// The reason why a forecast could not be verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Undecided {
    /// Another change interfered before the outcome was visible.
    Disturbed,
    /// Too few nodes reported.
    Unseen,
    /// The forecast made no definite prediction.
    Unsure,
}

/// The result of comparing a forecast with the observed outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Judgement {
    /// The forecast was correct. `in_time` is whether a predicted pause stayed within its bounds.
    Right {
        seen: ObservedOutcome,
        in_time: Option<bool>,
    },
    Wrong {
        seen: ObservedOutcome,
        claims: Vec<ForecastClaim>,
    },
    Undecided(Undecided),
}

impl Judgement {
    /// Returns the name used in text and JSON output.
    #[must_use]
    pub const fn name(&self) -> &'static str {
        match self {
            Self::Right { .. } => "right",
            Self::Wrong { .. } => "wrong",
            Self::Undecided(_) => "undecided",
        }
    }
}

/// A forecast that was made before an operation.
#[derive(Clone, Debug, PartialEq)]
pub struct PastForecast {
    /// The forecast's sequence number in this session, starting at 1.
    pub number: u64,
    pub at_us: u64,
    pub forecast: Forecast,
    /// The forecast's result, or `None` while the outcome is pending.
    pub judged: Option<Judgement>,
}

/// The accuracy statistics of a session's forecasts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Score {
    pub right: u64,
    pub wrong: u64,
    pub undecided: u64,
    /// The number of correct forecasts that predicted a write pause.
    pub waits: u64,
    /// The number of write pauses that stayed within their predicted bounds.
    pub in_time: u64,
}

/// A session's forecasts and their results.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ForecastLog {
    /// The most recent forecasts, oldest first.
    pub forecasts: Vec<PastForecast>,
    /// The accuracy of all forecasts, including those no longer listed.
    pub score: Score,
}
