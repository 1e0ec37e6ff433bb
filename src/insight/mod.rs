//! Interprets node reports: whether the cluster accepts writes, why it does not, and how to fix it.
//!
//! All health information in the console comes from this module, so that no two outputs disagree.
//! The module does no I/O and never guesses a value that was not reported.

mod diagnose;
mod evidence;
mod forecast;
pub mod group_list;
mod history;
pub mod logs;
mod maintenance;
mod problem_tracker;
pub mod report;
#[cfg(test)]
mod tests;
mod text;
mod verdict;

pub use diagnose::elections::flapping;
pub use diagnose::integrity::{endpoints_disagree, second_clusters};
pub use diagnose::links::{MeasuredLink, Reachability, broken_links, connected_groups, link};
pub use diagnose::next_step::NextStep;
pub use diagnose::reason::{NodeProblem, Reason, VoterSet};
pub use diagnose::watch_time::{time_to_count_members, time_to_diagnose};
pub use diagnose::{Explanation, diagnose_topic, explain, node_warnings};
pub use evidence::{Presence, count_up, is_known, is_up_by_peers, presence, spare_voters, tolerated_failures};
pub use forecast::forecast;
pub use forecast::score::{ForecastTracker, evaluate_forecast};
pub use history::{HistoryTracker, WriteStats, recent_write_stats};
pub use maintenance::{
    MaintenanceLimits, MaintenanceMetrics, describe_database, engine_warnings, maintenance_metrics, missing_sources,
    mixed_versions, too_few_voters,
};
pub use problem_tracker::ProblemTracker;
pub use text::forecast::{
    brief_forecast, describe_expected_effect, describe_forecast, describe_forecast_result, describe_past_forecast,
    describe_score, forecast_without_times,
};
pub use text::reason::describe_step_down;
pub use text::{describe_membership, describe_writes, safety_scope, stable_summary, summary};
pub use verdict::{Verdict, as_running, is_electing, is_idle, is_quiet, verdict, waiting_us};
