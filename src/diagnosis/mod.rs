//! Interprets node reports: whether the cluster accepts writes, why it does not, and how to fix it.
//!
//! `diagnose` returns the one diagnosis from which every output prints. The module does no
//! I/O and never guesses a value that was not reported.

mod diagnose;
mod doubts;
mod evidence;
mod finding;
mod forecast;
pub(crate) mod gate;
pub mod group_list;
pub(crate) mod group_trends;
mod history;
mod incidents;

pub mod entries;
mod lost_elections;
mod maintenance;
mod member_changes;
mod no_service;
pub(crate) mod obstacles;
pub(crate) mod outage_causes;
mod outages;
pub(crate) mod paper_rules;
mod reasons;
pub mod report;
mod rules;
pub mod signals;
#[cfg(test)]
mod tests;
mod text;
pub(crate) mod trends;
mod verdict;

use crate::model::kind;
pub use crate::model::topology::Presence;
pub(crate) use crate::model::topology::members::route_failure;
pub use diagnose::{Diagnosis, diagnose};
pub use evidence::{count_up, presence, spare_voters};
pub(crate) use evidence::{is_known, quorum_margin, tolerated_failures};
pub(crate) use finding::with_remedy;
pub use finding::{Finding, Severity, Subject};
pub(crate) use forecast::forecast;
pub(crate) use forecast::score::ForecastTracker;
#[cfg(test)]
pub(crate) use forecast::score::evaluate_forecast;
pub(crate) use history::{HistoryTracker, state_during};
pub(crate) use incidents::IncidentTracker;
pub use kind::{Kind, Resource};
pub(crate) use lost_elections::LostElections;
pub(crate) use maintenance::{WorstFigures, describe_database, engine_warnings, unmeasured};
pub(crate) use member_changes::MemberChanges;
pub use no_service::NoService;
pub use outage_causes::Cost;
pub(crate) use outage_causes::outage_cause;
pub(crate) use reasons::elections::WARNING_WINDOW;
pub use reasons::next_step::NextStep;
pub(crate) use reasons::next_step::best_successor;
pub use reasons::reason::{NodeProblem, Reason, VoterSet};
pub(crate) use reasons::watch_time::wait_to_diagnose;
pub(crate) use text::forecast::{
    brief_forecast, describe_expected_effect, describe_forecast, describe_forecast_result, describe_past_forecast,
    describe_prediction, describe_score, forecast_without_times,
};
pub(crate) use text::gate::{describe_obstacles, describe_ruling, describe_stop};
pub(crate) use text::reason::describe_step_down;
pub(crate) use text::{describe_membership, safety_scope, stable_summary, standing};
pub use text::{describe_writes, summary};
pub use verdict::{Verdict, is_electing, is_idle, verdict};
pub(crate) use verdict::{as_running, is_quiet, unhealthy_us};
