//! The data types for predicted and observed effects of operations. All times are cluster time.

use super::operation::Operation;
use crate::raft::{Index, NodeId, Term};
use crate::util::time::{ClusterDuration, ClusterTime};

/// The predicted effect of an operation on writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ExpectedWrites {
    /// Writes continue under the same leader.
    Continue,
    /// Writes pause until a new leader commits. The bounds are measured from the operation's start.
    Wait { min: ClusterDuration, max: ClusterDuration },
    /// Writes stop until the cluster changes again.
    Stop,
    /// The effect is unpredictable because of degraded links or a slow disk.
    Unsure,
}

impl ExpectedWrites {
    /// Returns the name used in JSON output.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::Continue => "go-on",
            Self::Wait { .. } => "wait",
            Self::Stop => "stop",
            Self::Unsure => "unsure",
        }
    }
}

/// Entries that another leader may overwrite.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EntriesAtRisk {
    /// The node that holds the entries.
    pub node: NodeId,
    /// The first and last index at risk, or `None` if no existing entry is at risk.
    pub entries: Option<(Index, Index)>,
    /// Whether the old leader keeps accepting commands until it notices that it has been deposed.
    pub accepts_writes: bool,
}

/// The predicted effect of an operation.
#[derive(Clone, Debug, PartialEq)]
pub struct Forecast {
    /// The operation, with the target `leader` resolved to a node ID.
    pub operation: Operation,
    /// Whether the forecast is only an estimate. This is the case for remote nodes, whose state is
    /// known only from their reports.
    pub is_estimate: bool,
    /// The leader and its term before the operation.
    pub leader: Option<(NodeId, Term)>,
    /// The possible leaders after the operation, sorted by ID.
    pub can_lead: Vec<NodeId>,
    /// The members that can still replicate entries after the operation, sorted by ID.
    pub can_commit: Vec<NodeId>,
    pub writes: ExpectedWrites,
    pub at_risk: Option<EntriesAtRisk>,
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
    /// The length of the outage. If none was recorded, the time from the operation until writes
    /// resumed or the observation ended.
    pub waited: ClusterDuration,
}

/// One of the predictions in a forecast: who will lead, or what will happen to writes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ForecastClaim {
    Leader,
    Writes,
}

/// The reason why a forecast could not be verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum InconclusiveReason {
    /// Another change interfered before the outcome was visible.
    Disturbed,
    /// Too few nodes reported.
    NotObserved,
    /// The forecast made no definite prediction.
    Unsure,
    /// The predicted election took place, but random timeouts let an unexpected node win it.
    ChanceWinner(NodeId),
}

/// The result of comparing a forecast with the observed outcome.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ForecastEvaluation {
    /// The forecast was correct. `in_time` is whether a predicted pause stayed within its bounds.
    Correct {
        observed: ObservedOutcome,
        in_time: Option<bool>,
    },
    Wrong {
        observed: ObservedOutcome,
        claims: Vec<ForecastClaim>,
    },
    Inconclusive(InconclusiveReason),
}

impl ForecastEvaluation {
    /// Returns the name used in text and JSON output.
    pub(crate) const fn name(&self) -> &'static str {
        match self {
            Self::Correct { .. } => "right",
            Self::Wrong { .. } => "wrong",
            Self::Inconclusive(_) => "undecided",
        }
    }
}

/// A forecast that was made before an operation.
#[derive(Clone, Debug, PartialEq)]
pub struct PastForecast {
    /// The forecast's sequence number in this session, starting at 1.
    pub number: u64,
    pub at: ClusterTime,
    pub forecast: Forecast,
    /// The forecast's result, or `None` while the outcome is pending.
    pub result: Option<ForecastEvaluation>,
}

/// The accuracy statistics of a session's forecasts.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ForecastScore {
    pub correct: u64,
    pub wrong: u64,
    pub inconclusive: u64,
    /// The number of correct forecasts that predicted a write pause.
    pub pauses: u64,
    /// The number of write pauses that stayed within their predicted bounds.
    pub pauses_in_range: u64,
}

/// A session's forecasts and their results.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ForecastLog {
    /// The most recent forecasts, oldest first.
    pub forecasts: Vec<PastForecast>,
    /// The accuracy of all forecasts, including those no longer listed.
    pub score: ForecastScore,
}
