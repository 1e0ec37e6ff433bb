//! Interprets node reports: whether the cluster accepts writes, why it does not, and how to fix it.
//!
//! All health information in the console comes from this module, so that no two outputs disagree.
//! The module does no I/O and never guesses a value that was not reported.

mod attention;
mod diagnose;
mod evidence;
mod forecast;
pub mod group_list;
mod history;
pub mod logs;
mod maintenance;
mod outages;
mod problem_tracker;
pub mod report;
#[cfg(test)]
mod tests;
mod text;
pub(crate) mod trends;
mod verdict;

pub(crate) use attention::{add_groups, attention, cluster_warnings, other_alarms};
pub(crate) use diagnose::elections::flapping;
pub(crate) use diagnose::integrity::{endpoints_disagree, second_clusters};
pub(crate) use diagnose::links::{MeasuredLink, Reachability, broken_links, connected_groups, link};
pub use diagnose::next_step::NextStep;
pub(crate) use diagnose::node_warnings;
pub use diagnose::reason::{NodeProblem, Reason, VoterSet};
pub(crate) use diagnose::watch_time::{time_to_count_members, time_to_diagnose};
pub use diagnose::{Explanation, diagnose_topic, explain};
pub use evidence::{Presence, count_up, presence, spare_voters};
pub(crate) use evidence::{is_known, is_up_by_peers, quorum_margin, route_failure, tolerated_failures};
pub(crate) use forecast::forecast;
pub(crate) use forecast::score::ForecastTracker;
#[cfg(test)]
pub(crate) use forecast::score::evaluate_forecast;
pub(crate) use history::{HistoryTracker, state_during};
pub(crate) use maintenance::{
    MaintenanceLimits, MaintenanceMetrics, describe_database, engine_warnings, maintenance_metrics, missing_sources,
    mixed_versions, too_few_voters,
};
pub(crate) use outages::outage_cause;
pub(crate) use problem_tracker::ProblemTracker;
pub(crate) use text::forecast::{
    brief_forecast, describe_expected_effect, describe_forecast, describe_forecast_result, describe_past_forecast,
    describe_score, forecast_without_times,
};
pub(crate) use text::reason::describe_step_down;
pub(crate) use text::{describe_membership, safety_scope, stable_summary};
pub use text::{describe_writes, summary};
pub use verdict::{Verdict, is_electing, is_idle, verdict};
pub(crate) use verdict::{as_running, is_quiet, waiting_us};
