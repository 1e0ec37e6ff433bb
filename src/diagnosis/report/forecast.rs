//! The JSON document for a forecast (`docs/reference/formats.md`, "Forecast").

use serde::Serialize;

use super::{Number, VERSION};
use crate::diagnosis;
use crate::diagnosis::gate::Ruling;
use crate::diagnosis::obstacles::Obstacle;
use crate::model::narrate::safe;
use crate::model::{ClusterView, EntriesAtRisk, ExpectedWrites, Forecast, grammar};
use crate::raft::NodeId;

/// The predicted effect of an operation, in its JSON form.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct ForecastDocument {
    version: u32,
    operation: String,
    /// Whether the forecast relies only on reports from remote nodes.
    estimate: bool,
    leader: Option<String>,
    can_lead: Vec<String>,
    can_commit: Vec<String>,
    /// The predicted effect on writes: `go-on`, `wait`, `stop` or `unsure`.
    writes: &'static str,
    /// The minimum and maximum write pause, in cluster time.
    wait_us: Option<[u64; 2]>,
    at_risk: Option<RiskDocument>,
    /// The command that undoes the operation.
    remedy: Option<String>,
    text: String,
}

/// Entries that another leader may overwrite.
#[derive(Clone, Debug, Serialize)]
struct RiskDocument {
    node: String,
    first: Option<Number>,
    last: Option<Number>,
    takes_more: bool,
}

impl ForecastDocument {
    pub(crate) fn of(view: &ClusterView, forecast: &Forecast) -> Self {
        let names = |nodes: &[NodeId]| nodes.iter().map(ToString::to_string).collect();
        let wait_us = match forecast.writes {
            ExpectedWrites::Wait { min, max } => Some([min.as_micros(), max.as_micros()]),
            ExpectedWrites::Continue | ExpectedWrites::Stop | ExpectedWrites::Unsure => None,
        };
        let at_risk = forecast.at_risk.as_ref().map(|EntriesAtRisk { node, entries, accepts_writes }| RiskDocument {
            node: node.to_string(),
            first: entries.map(|(first, _)| Number(first.0)),
            last: entries.map(|(_, last)| Number(last.0)),
            takes_more: *accepts_writes,
        });
        Self {
            version: VERSION,
            operation: safe(&grammar::print(&forecast.operation)),
            estimate: forecast.is_estimate,
            leader: forecast.leader.map(|(leader, _)| leader.to_string()),
            can_lead: names(&forecast.can_lead),
            can_commit: names(&forecast.can_commit),
            writes: forecast.writes.name(),
            wait_us,
            at_risk,
            remedy: forecast.remedy.as_ref().map(|remedy| safe(&grammar::print(remedy))),
            text: diagnosis::describe_forecast(view, forecast),
        }
    }
}

/// What `forecast` prints: the answer, and the fields of the forecast.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct RulingDocument {
    #[serde(flatten)]
    forecast: ForecastDocument,
    /// `yes`, `no` or `unknown`.
    answer: &'static str,
    obstacles: Vec<ObstacleDocument>,
    groups: Vec<String>,
    next_step: Option<String>,
    assumes_links: bool,
    unreplicated: Vec<String>,
}

#[derive(Clone, Debug, Serialize)]
struct ObstacleDocument {
    kind: &'static str,
    members: Vec<String>,
    text: String,
}

impl RulingDocument {
    pub(crate) fn of(view: &ClusterView, ruling: &Ruling, unreplicated: &[String]) -> Self {
        let obstacle = |obstacle: &Obstacle| ObstacleDocument {
            kind: obstacle.name(),
            members: obstacle.members().iter().map(ToString::to_string).collect(),
            text: safe(&obstacle.to_string()),
        };
        Self {
            forecast: ForecastDocument::of(view, &ruling.forecast),
            answer: ruling.permission.name(),
            obstacles: ruling.obstacles.iter().map(obstacle).collect(),
            groups: ruling.groups.clone(),
            next_step: ruling.first_step(view),
            assumes_links: ruling.assumes_links,
            unreplicated: unreplicated.to_vec(),
        }
    }
}
